// Judges the znode /migration, which a migration from ZooKeeper to KRaft writes. kdr changes no cluster that has it.
import { isKnownTrue } from '../../model/known.ts'
import type { Survey } from '../../model/survey.ts'
import { getZooKeeperView } from '../survey-views.ts'

/** Recognises the znode after a rollback, which keeps it (KAFKA-17146). A broker is the controller again then. */
export const findMigrationLeftover = (now: Survey) => {
  const view = getZooKeeperView(now)
  if (view === null || !isKnownTrue(view.migrating) || view.migrationLeftover !== true) return null
  const znode = `${view.chroot ?? ''}/migration`
  return {
    znode,
    because: `the znode ${znode} is left from a migration to KRaft that was rolled back, and no recovery runs while it exists`,
    cure: `if no KRaft controller runs any more and no broker has zookeeper.metadata.migration.enable, delete the znode (in zookeeper-shell: delete ${znode})`,
  }
}

/** Refuses a recovery during a migration, in which neither quorum knows everything. Returns null if there is none. */
export const refuseDuringMigration = (now: Survey) => {
  const view = getZooKeeperView(now)
  if (view === null || !isKnownTrue(view.migrating)) return null
  const leftover = findMigrationLeftover(now)
  return {
    blocked: leftover?.because ?? 'the cluster is being migrated from ZooKeeper to KRaft',
    hint: leftover?.cure ?? 'finish or roll back the migration first',
  }
}
