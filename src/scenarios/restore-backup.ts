// Restores topics from a backup: kdr checks everything before it creates anything, loads records while retention and
// limits are suspended, restores the settings, and verifies the result. `kdr backup restore` runs it.

import { RESTORE_RTO_MS } from '../backup/restore/forecast.ts'
import type { ArchiveSource, RestoreOptions } from '../backup/restore/options.ts'
import type { ShardedLoadSetup } from '../backup/restore/shard-markers.ts'
import { omitUndefined } from '../collections.ts'
import { phase, type Runbook } from '../engine/step.ts'
import type { ReadWorld } from '../ports/world.ts'
import { restoreClientSettings } from '../steps/restore/client-settings.ts'
import { findRunningClients, refuseRunningClients } from '../steps/restore/clients.ts'
import { commitGroupOffsets } from '../steps/restore/consumer-groups.ts'
import { cacheChainOpener, restoresData, trackRestoreTopics } from '../steps/restore/context.ts'
import { manageTopics, unmanageTopics } from '../steps/restore/declared-topics.ts'
import { waitForOperators } from '../steps/restore/declared-users.ts'
import { compareFeatureLevels } from '../steps/restore/features.ts'
import { liftLeftoverFence } from '../steps/restore/fence.ts'
import { loadRecords, preserveOffsets } from '../steps/restore/load.ts'
import { openTopics } from '../steps/restore/opening.ts'
import { decideRestoreOrder } from '../steps/restore/order.ts'
import { checkRestorePermissions, restoreAcls, restoreQuotas } from '../steps/restore/permissions.ts'
import { checkRestoreTarget, chooseBackupChain } from '../steps/restore/plan.ts'
import { listPlannedTopics } from '../steps/restore/plan-views.ts'
import { checkSchemasOfRestore, restoreSchemas } from '../steps/restore/schemas.ts'
import { forEachFirstStage, planStages } from '../steps/restore/stages.ts'
import { enterLoadMode, restoreTopicConfigs } from '../steps/restore/topic-configs.ts'
import { createRestoredTopics, deleteReplacedTopics } from '../steps/restore/topics.ts'
import { createTopicsWithoutRecords, noteDeferredTopics } from '../steps/restore/topics-without-records.ts'
import { tryTarget } from '../steps/restore/trial.ts'
import { compareRestoredRecords, reportRestore, verifyRestoredTopics } from '../steps/restore/verify.ts'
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
      const protection = { guards: [refuseRunningClients(from, clients)], precaution: stopEarlierLoadsFirst(sharing) }
      const guarded = { ...from, protection }
      topics = () => tracker.topics(from.plan.valueOrNull())
      const order = decideRestoreOrder(from, null)
      const stages = planStages(guarded, { order, clients })
      const { main } = stages
      // The main stage is verified with the whole restore.
      const nextOfAll = (world: ReadWorld) =>
        stages.next(world, { to: 'verified', topics: restoresData(from) ? listPlannedTopics(from) : [] })
      return [
        phase(
          'look',
          'Look before touching anything',
          from.chosen.step,
          trial.step,
          from.plan.step,
          checkRestorePermissions(from),
          clients.step,
          order.step,
          ...(sharing?.loaders === undefined ? [] : [startLoaderPods(main, sharing.loaders)]),
        ),
        phase(
          'metadata',
          'Topics, ACLs and quotas',
          unmanageTopics(guarded),
          deleteReplacedTopics(guarded),
          createRestoredTopics(guarded),
          enterLoadMode(main),
          createTopicsWithoutRecords(guarded),
          restoreAcls(guarded),
          restoreQuotas(guarded),
          restoreClientSettings(guarded),
        ),
        phase(
          'data',
          'Records',
          forEachFirstStage(stages, (stage) => [
            enterLoadMode(stage),
            preserveOffsets(stage),
            loadRecords(stage),
            compareRestoredRecords(stage),
            restoreTopicConfigs(stage),
            stage.groups.step,
            commitGroupOffsets(stage.groups, stage),
            stage.verified.step,
            liftLeftoverFence('first-lift-fence', (world) => stages.next(world).usable),
            openTopics(stage, stages.next),
          ]),
          preserveOffsets(main),
          loadRecords(main),
          compareRestoredRecords(main),
        ),
        phase(
          'finish',
          'Settings and consumer groups',
          restoreTopicConfigs(main),
          main.groups.step,
          commitGroupOffsets(main.groups),
          ...manageTopics(from),
        ),
        phase(
          'verify',
          'Verify',
          compareFeatureLevels(from),
          noteDeferredTopics(from),
          waitForOperators(from),
          verifyRestoredTopics(from),
          ...(options.ignoresSchemas ? [] : [...restoreSchemas(from), checkSchemasOfRestore(from)]),
          liftLeftoverFence('lift-fence', (world) => nextOfAll(world).usable),
          openTopics(main, nextOfAll),
          reportRestore(from, stages.groups),
        ),
      ]
    },
  }
}
