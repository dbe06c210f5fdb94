// Builds the runbook of `kdr backup restore`, which restores topics from a backup. kdr checks everything before it
// creates anything, loads the records while retention and size limits are suspended, restores the settings, and
// verifies the result.
//
// In this file:
// - The first stages have the urgent topics, and the `main` stage has the rest.
// - "Load mode" is the temporary settings that a topic has while it is loaded.
// - This restore sets no fence, but lifts one that an abandoned recovery has left.
// - To "unmanage" a topic is to tell a Kubernetes operator, such as Strimzi's, to leave it alone during the restore.

import { RESTORE_RTO_MS } from '../../backup/restore/forecast.ts'
import type { ArchiveSource, RestoreOptions } from '../../backup/restore/options.ts'
import { refuseSupersededRun } from '../../backup/restore/past-restores.ts'
import { restoresNoTopic } from '../../backup/restore/select-topics.ts'
import type { ShardedLoadSetup } from '../../backup/restore/shard-markers.ts'
import { compact, omitUndefined } from '../../collections.ts'
import { arrangeTasks, defineNumberedSteps, toOutline } from '../../engine/outline.ts'
import type { Runbook } from '../../engine/task.ts'
import type { ReadWorld } from '../../ports/world.ts'
import type { RecoveryStoreOpener } from '../../steps/data-context.ts'
import { reportRegistryState } from '../../steps/registry/report-state.ts'
import { saveRegistryMemory } from '../../steps/registry/save-memory.ts'
import { tryAclsOnKdr } from '../../steps/restore/check-acls.ts'
import { restoreClientSettings } from '../../steps/restore/client-settings.ts'
import { findRunningClients, refuseRunningClients } from '../../steps/restore/clients.ts'
import { createRestoreComparison } from '../../steps/restore/comparison.ts'
import { commitGroupOffsets } from '../../steps/restore/consumer-groups.ts'
import { cacheChainOpener, type RestoreContext, restoresData, trackRestoreTopics } from '../../steps/restore/context.ts'
import { manageTopics, unmanageTopics } from '../../steps/restore/declared-topics.ts'
import { waitForOperators } from '../../steps/restore/declared-users.ts'
import { offerDeletedTopics } from '../../steps/restore/deleted-topics.ts'
import { noteTopicIds } from '../../steps/restore/earlier-restores.ts'
import { compareFeatureLevels } from '../../steps/restore/features.ts'
import { liftLeftoverFence } from '../../steps/restore/fence.ts'
import { loadRecords, preserveOffsets } from '../../steps/restore/load.ts'
import { restoreLiveSettings, verifyAclsAndQuotas } from '../../steps/restore/metadata-only.ts'
import { noteCopiedTopics } from '../../steps/restore/note-copies.ts'
import { noteFinishedRestore } from '../../steps/restore/note-restore.ts'
import { noteLoadedRecords, noteTopicRestore, type TopicRestoreNoter } from '../../steps/restore/note-topic-restore.ts'
import { openTopics } from '../../steps/restore/opening.ts'
import { decideRestoreOrder } from '../../steps/restore/order.ts'
import { findRestoreOutage } from '../../steps/restore/outage.ts'
import { checkRestorePermissions, restoreAcls, restoreAclsAfterLoad } from '../../steps/restore/permissions.ts'
import { checkRestoreTarget, chooseBackupChain } from '../../steps/restore/plan.ts'
import { listPlannedTopics } from '../../steps/restore/plan-views.ts'
import { restoreQuotas } from '../../steps/restore/quotas.ts'
import { planSchemaIdSkip } from '../../steps/restore/schema-ids.ts'
import {
  bringsSchemasBack,
  checkSchemasOfRestore,
  loadBackupSchemas,
  restoreSchemas,
} from '../../steps/restore/schemas.ts'
import { startLoaderPods, stopEarlierLoadsFirst } from '../../steps/restore/shards/coordinator.ts'
import { forEachFirstStage, planStages } from '../../steps/restore/stages.ts'
import { createRefusalFinder, decideTopicAcls, isWholeRestore } from '../../steps/restore/topic-acls.ts'
import { enterLoadMode, expireOldRecords, restoreTopicConfigs } from '../../steps/restore/topic-configs.ts'
import { createRestoredTopics, deleteReplacedTopics } from '../../steps/restore/topics.ts'
import { createTopicsWithoutRecords, noteDeferredTopics } from '../../steps/restore/topics-without-records.ts'
import { tryTarget } from '../../steps/restore/trial.ts'
import { restoreUnknownConfigs } from '../../steps/restore/unknown-configs.ts'
import { protectUnknownRecords } from '../../steps/restore/unknown-records.ts'
import { compareRestoredRecords, reportRestore, verifyRestoredTopics } from '../../steps/restore/verify.ts'
import { refuseWiderCopy } from '../../steps/restore/wider-access.ts'
import { LOOK, VERIFY } from '../shared/phases.ts'
import { NO_SCENARIO_SOURCES } from '../shared/scenario.ts'

export const RESTORE_RUNBOOK_ID = 'restore-backup'

const METADATA = { id: 'metadata', title: 'Topics, ACLs and quotas' }
const DATA = { id: 'data', title: 'Records' }
const FINISH = { id: 'finish', title: 'Settings and consumer groups' }

const step = defineNumberedSteps<ReturnType<typeof wireRestore>['tasks']>()

export const RESTORE_STEPS = [
  step('choose-backup', 'Verify the backup', LOOK, (t) => [t.chooseBackup]),
  step('plan-restore', 'Check that the restore can work', LOOK, (t) => [t.checkTarget, t.findClients, t.planLoad]),
  step('create-topics', 'Create the topics', METADATA, (t) => [t.deleteReplacedTopics, t.createTopics]),
  step('restore-settings', 'Restore ACLs and quotas', METADATA, (t) => [t.restoreAclsAndQuotas]),
  step('restore-first-topics', 'Restore the topics that are needed first', DATA, (t) => [t.restoreFirstTopics]),
  step('restore-records', 'Restore the records', DATA, (t) => [t.loadRecords, t.compareRecords]),
  step('restore-groups', 'Restore topic settings and consumer groups', FINISH, (t) => [
    t.restoreTopicSettings,
    t.restoreGroupOffsets,
    t.restoreOwnLimits,
    t.handBackToOperator,
  ]),
  step('verify', 'Verify the restore', VERIFY, (t) => [t.verify, t.checkSchemas, t.compare, t.openTopics, t.report]),
]

/**
 * Builds the runbook of a restore. `source` opens the archives and has their encryption key. It is not among the
 * options, because those are written to the journal. `sharing` says how worker processes take part in the load.
 * `openStore` opens the store in which the finished restore is recorded, and records of unknown origin are saved.
 */
export const buildRestoreRunbook = (
  source: ArchiveSource,
  sharing?: ShardedLoadSetup,
  openStore?: RecoveryStoreOpener,
  noteLosses?: TopicRestoreNoter,
): Runbook<RestoreOptions> => {
  // The tasks are built more than once for a run, because kdr makes dry runs to look ahead. The cache lets them share
  // one reading of the archives.
  const getChainOpener = cacheChainOpener(source)
  // kdr reads only the state of the topics that the restore needs. They are known only once `steps` has been called.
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
    checkOtherRuns: refuseSupersededRun,
    outageWatch: { find: findRestoreOutage },
    outline: toOutline(RESTORE_STEPS),
    steps: (options) => {
      const tracker = trackRestoreTopics(options, getChainOpener(options))
      const { plan, tasks } = wireRestore(options, tracker.open, sharing, openStore, noteLosses)
      topics = () => tracker.topics(plan.valueOrNull())
      return arrangeTasks(RESTORE_STEPS, tasks)
    },
  }
}

/** Builds the tasks of a restore. */
const wireRestore = (
  options: RestoreOptions,
  open: RestoreContext['open'],
  sharing?: ShardedLoadSetup,
  openStore?: RecoveryStoreOpener,
  noteLosses?: TopicRestoreNoter,
) => {
  const chosenBackup = chooseBackupChain(options, open)
  const trial = tryTarget({ options, open, chosen: chosenBackup })

  const planned = {
    options,
    open,
    chosen: chosenBackup,
    plan: checkRestoreTarget(
      options,
      open,
      trial,
      createRefusalFinder({ options, open, chosen: chosenBackup, openStore }),
    ),
    ...omitUndefined({ sharing }),
  }
  const acls = isWholeRestore(planned) ? undefined : decideTopicAcls({ ...planned, openStore })
  // The inputs that the following tasks share.
  const restore = { ...planned, acls }

  const clients = findRunningClients(restore)
  // The tasks that get `guarded` refuse while clients use the topics. Before the first of them acts, kdr stops any load
  // that an earlier run has left running.
  const protection = {
    guards: [refuseRunningClients(restore, clients), refuseWiderCopy(restore)],
    precaution: stopEarlierLoadsFirst(sharing),
  }
  const guarded = { ...restore, protection }
  const order = decideRestoreOrder(restore, null)
  const stages = planStages(guarded, { order, clients })
  const { main } = stages
  const quotas = restoreQuotas(guarded)
  const schemaIds = planSchemaIdSkip(restore)
  const memory = saveRegistryMemory(loadBackupSchemas(restore))

  // The main stage has no verification of its own. The final verification covers it, and then all planned topics count
  // as verified.
  const advanceAllToVerified = (world: ReadWorld) =>
    stages.next(world, { to: 'verified', topics: restoresData(restore) ? listPlannedTopics(restore) : [] })
  const unknownRecords = protectUnknownRecords(guarded, openStore ?? NO_SCENARIO_SOURCES.openStore)
  const comparison = createRestoreComparison(restore, stages.groups)

  const tasks = {
    chooseBackup: chosenBackup.step,
    checkTarget: compact([
      trial.step,
      offerDeletedTopics(restore.plan.step, options, openStore),
      acls?.step,
      checkRestorePermissions(restore),
      acls && tryAclsOnKdr(restore, acls),
      schemaIds.note,
    ]),
    findClients: [...(options.ignoresSchemas ? [] : [memory.step]), clients.step],
    planLoad: [order.step, ...(sharing?.loaders === undefined ? [] : [startLoaderPods(main, sharing.loaders)])],

    deleteReplacedTopics: [
      unknownRecords.save,
      unmanageTopics(guarded),
      deleteReplacedTopics(guarded, unknownRecords.requireSaved),
    ],
    createTopics: [
      createRestoredTopics(guarded),
      enterLoadMode(main),
      createTopicsWithoutRecords(guarded),
      noteTopicIds(restore),
    ],
    restoreAclsAndQuotas: [restoreAcls(guarded), ...quotas.beforeLoad, restoreClientSettings(guarded)],

    restoreFirstTopics: forEachFirstStage(stages, (stage) => [
      enterLoadMode(stage),
      preserveOffsets(stage),
      loadRecords(stage),
      compareRestoredRecords(stage),
      restoreTopicConfigs(stage),
      schemaIds.skip(stage),
      restoreUnknownConfigs(stage),
      stage.groups.step,
      commitGroupOffsets(stage.groups, stage),
      stage.verified.step,
      liftLeftoverFence('first-lift-fence', (world) => stages.next(world).usable),
      openTopics(stage, stages.next),
    ]),
    loadRecords: [preserveOffsets(main), loadRecords(main), ...noteLoadedRecords(restore, noteLosses)],
    compareRecords: compareRestoredRecords(main),

    restoreTopicSettings: restoresData(restore)
      ? [restoreTopicConfigs(main), schemaIds.skip(main), restoreUnknownConfigs(main)]
      : [...restoreLiveSettings(restore), restoreUnknownConfigs(restore)],
    restoreGroupOffsets: [main.groups.step, commitGroupOffsets(main.groups)],
    restoreOwnLimits: compact([quotas.afterLoad, acls && restoreAclsAfterLoad(acls)]),
    handBackToOperator: manageTopics(restore),

    verify: [
      compareFeatureLevels(restore),
      noteDeferredTopics(restore),
      waitForOperators(restore),
      restoresNoTopic(options) ? verifyAclsAndQuotas(restore) : verifyRestoredTopics(restore),
    ],
    checkSchemas: options.ignoresSchemas
      ? []
      : [
          ...restoreSchemas(restore, memory),
          checkSchemasOfRestore(restore),
          reportRegistryState({ memory, applies: (world) => bringsSchemasBack(restore, world) }),
        ],
    compare: comparison.step,
    openTopics: [
      liftLeftoverFence('lift-fence', (world) => advanceAllToVerified(world).usable),
      openTopics(main, advanceAllToVerified),
    ],
    report: [
      expireOldRecords(restore),
      reportRestore(restore, stages.groups, comparison),
      ...noteTopicRestore(restore, comparison, noteLosses),
      ...noteCopiedTopics(restore, openStore),
      noteFinishedRestore(restore, comparison, openStore).step,
    ],
  }
  return { plan: restore.plan, tasks }
}
