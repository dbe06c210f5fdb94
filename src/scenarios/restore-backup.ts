// Restores topics from a backup: kdr checks everything before it creates anything, loads records while retention and
// limits are suspended, restores the settings, and verifies the result. `kdr backup restore` runs it.

import { RESTORE_RTO_MS } from '../backup/restore/forecast.ts'
import type { ArchiveSource, RestoreOptions } from '../backup/restore/options.ts'
import type { ShardedLoadSetup } from '../backup/restore/shard-markers.ts'
import { omitUndefined } from '../collections.ts'
import { phase, type Runbook, type Step } from '../engine/step.ts'
import { RestoreSequence } from '../steps/batches/sequence.ts'
import { restoreClientSettings } from '../steps/restore/client-settings.ts'
import { findRunningClients, refuseRunningClients } from '../steps/restore/clients.ts'
import { cacheChainOpener, trackRestoreTopics } from '../steps/restore/context.ts'
import { manageTopics, unmanageTopics } from '../steps/restore/declared-topics.ts'
import { waitForOperators } from '../steps/restore/declared-users.ts'
import { checkRestorePermissions, restoreAcls, restoreQuotas } from '../steps/restore/permissions.ts'
import { checkRestoreTarget, chooseBackupChain } from '../steps/restore/plan.ts'
import { checkSchemasOfRestore, restoreSchemas } from '../steps/restore/schemas.ts'
import { createRestoredTopics, deleteReplacedTopics } from '../steps/restore/topics.ts'
import { createTopicsWithoutRecords, noteDeferredTopics } from '../steps/restore/topics-without-records.ts'
import { tryTarget } from '../steps/restore/trial.ts'
import { reportRestore, verifyRestoredTopics } from '../steps/restore/verify.ts'
import { startLoaderPods, stopEarlierLoadsFirst } from '../steps/shards/coordinator.ts'

export const RESTORE_RUNBOOK_ID = 'restore-backup'

/**
 * `source` has the key of encrypted archives, which no journal may have: a resumed run opens it again through
 * `options.store`. `sharing`: how workers take part.
 */
export const buildRestoreRunbook = (source: ArchiveSource, sharing?: ShardedLoadSetup): Runbook<RestoreOptions> => {
  // A plan and its run read the archives only once.
  const opening = cacheChainOpener(source)
  let topics: () => readonly string[] | null = () => null
  return {
    id: RESTORE_RUNBOOK_ID,
    title: 'Restore a backup',
    verdict: 'complete-loss',
    symptoms: ['Topics or records are lost, and there is a backup of them'],
    // The objectives of a complete cluster loss, because the restore is its longest part.
    objectives: { rto: RESTORE_RTO_MS, rpoRecords: 0 },
    aspects: ['contents', 'rights', 'clients', 'declarations'],
    topics: () => topics(),
    steps: (options) => {
      const tracker = trackRestoreTopics(options, opening(options))
      const { open } = tracker
      const chosen = chooseBackupChain(options, open)
      const trial = tryTarget({ options, open, chosen })
      const from = {
        options,
        open,
        chosen,
        plan: checkRestoreTarget(options, open, trial),
        ...omitUndefined({ sharing }),
      }
      const clients = findRunningClients(from)
      const withoutClients = refuseRunningClients(from, clients)
      const withoutOtherLoads = stopEarlierLoadsFirst(sharing)
      const exclusively = (step: Step) => withoutClients(withoutOtherLoads(step))
      topics = () => tracker.topics(from.plan.valueOrNull())
      const batches = new RestoreSequence({ restore: from, clients, live: null, guard: exclusively })
      const { main } = batches
      return [
        phase(
          'look',
          'Look before touching anything',
          from.chosen.step,
          trial.step,
          from.plan.step,
          checkRestorePermissions(from),
          clients.step,
          batches.order.step,
          ...(sharing?.loaders === undefined ? [] : [withoutClients(startLoaderPods(main.restore, sharing.loaders))]),
        ),
        phase(
          'metadata',
          'Topics, ACLs and quotas',
          ...[
            unmanageTopics(from),
            deleteReplacedTopics(from),
            createRestoredTopics(from),
            batches.enterLoadMode(),
            createTopicsWithoutRecords(from),
            restoreAcls(from),
            restoreQuotas(from),
            restoreClientSettings(from),
          ].map(exclusively),
        ),
        phase('data', 'Records', batches.restoreFirstTopics(), ...main.load.map(exclusively), main.compare),
        phase('finish', 'Settings and consumer groups', ...main.finish, ...manageTopics(from)),
        phase(
          'verify',
          'Verify',
          noteDeferredTopics(from),
          waitForOperators(from),
          verifyRestoredTopics(from),
          ...(options.ignoresSchemas ? [] : [...restoreSchemas(from), checkSchemasOfRestore(from)]),
          ...batches.openAll(),
          reportRestore(from, batches.groups),
        ),
      ]
    },
  }
}
