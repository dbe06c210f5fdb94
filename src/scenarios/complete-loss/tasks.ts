// Builds the tasks of the complete-loss recovery, which steps.ts arranges into numbered steps. There are two variants:
// `wireRebuildAndRestore` rebuilds the cluster and restores a backup, and `wireKeptVolumes` starts it again on volumes
// that have survived.
//
// In this file:
// - The `first` stages have the urgent topics, and the `main` stage has the rest.
// - To "unmanage" a topic is to tell a Kubernetes operator, such as Strimzi's, to leave it alone during the restore.
import { DEFAULT_RESTORE_OPTIONS, type RestoreOptions } from '../../backup/restore/options.ts'
import type { Tasks } from '../../engine/outline.ts'
import type { RunbookPart, Task } from '../../engine/task.ts'
import { stillStoppedGuard } from '../../judgement/guards/still-stopped.ts'
import { checkQuorumHealth } from '../../judgement/quorum/status.ts'
import { explainUnread, hasFacts } from '../../model/facts.ts'
import type { Survey } from '../../model/survey.ts'
import {
  discoverApplications,
  findApplicationSkipReason,
  startApplications,
  stopApplications,
} from '../../steps/applications/applications.ts'
import { planOtherApplications } from '../../steps/applications/other-applications.ts'
import {
  type ApplicationProblems,
  checkApplicationHealth,
  findSwitchedOffAt,
  listExpectedApplications,
  requireApplicationsBack,
  sendTestEvent,
} from '../../steps/applications/verify-applications.ts'
import { sendCanaryRecords } from '../../steps/canary.ts'
import { createUnknownLossMeter, type LossMeter } from '../../steps/checks/loss-meter.ts'
import { checkStability, verifyRecovery } from '../../steps/checks/verify-recovery.ts'
import { findNewerFolders } from '../../steps/rebuild/backups.ts'
import {
  acceptLossSinceBackup,
  checkBackupCoverage,
  checkCompleteLoss,
  createPriorRestoreCheck,
  createStillLostCheck,
} from '../../steps/rebuild/complete-loss.ts'
import { applyDeployment, recordNewBrokers, waitForNewBrokers, waitForNewQuorum } from '../../steps/rebuild/deploy.ts'
import { checkKeptVolumes, createKeptVolumesLossMeter, startOnKeptVolumes } from '../../steps/rebuild/kept-volumes.ts'
import { inspectLeftClaims, setOldDisksAside } from '../../steps/rebuild/old-disks.ts'
import { startOtherServices } from '../../steps/rebuild/other-services.ts'
import { checkRebuiltProtection } from '../../steps/rebuild/protection.ts'
import { planRegistryRebuild } from '../../steps/rebuild/registry.ts'
import { checkStillStopped } from '../../steps/rebuild/still-stopped.ts'
import { confirmEmptyStreamsState } from '../../steps/rebuild/streams-state.ts'
import { restoreBrokerSettings, restoreScramUsers } from '../../steps/rebuild/users-and-configs.ts'
import { showClientNeeds } from '../../steps/restore/client-needs.ts'
import { restoreClientSettings } from '../../steps/restore/client-settings.ts'
import { findRunningClients } from '../../steps/restore/clients.ts'
import { createRestoreComparison } from '../../steps/restore/comparison.ts'
import { confirmConnectStopped } from '../../steps/restore/connect.ts'
import { commitGroupOffsets, repairGroupOffsets } from '../../steps/restore/consumer-groups.ts'
import { cacheChainOpener, type RestoreContext } from '../../steps/restore/context.ts'
import { manageKeptTopics, manageTopics, unmanageTopics } from '../../steps/restore/declared-topics.ts'
import { waitForOperators } from '../../steps/restore/declared-users.ts'
import { noteTopicIds } from '../../steps/restore/earlier-restores.ts'
import { compareFeatureLevels } from '../../steps/restore/features.ts'
import { deleteReturnedFiller, loadRecords, preserveOffsets } from '../../steps/restore/load.ts'
import { noteFinishedRestore } from '../../steps/restore/note-restore.ts'
import {
  explainClosedSchemas,
  letConnectRead,
  liftFence,
  liftLastFence,
  openTopics,
  requireGroupsOpen,
  requireTopicsOpen,
  resetEarlyGroups,
} from '../../steps/restore/opening.ts'
import { decideRestoreOrder, fenceUnrestoredTopics } from '../../steps/restore/order.ts'
import { checkRestorePermissions, restoreAcls } from '../../steps/restore/permissions.ts'
import { checkRestoreTarget, chooseBackupChain } from '../../steps/restore/plan.ts'
import { restoreQuotas } from '../../steps/restore/quotas.ts'
import { replaceWrittenTopics, saveWrittenTopics } from '../../steps/restore/replace-written.ts'
import { planSchemaIdSkip, type SchemaIdSkip } from '../../steps/restore/schema-ids.ts'
import { stopEarlierLoadsFirst } from '../../steps/restore/shards/coordinator.ts'
import type { WatchedStage } from '../../steps/restore/stage.ts'
import { forEachFirstStage, planWatchedStages } from '../../steps/restore/stages.ts'
import { enterLoadMode, expireOldRecords, restoreTopicConfigs } from '../../steps/restore/topic-configs.ts'
import { createRestoredTopics, deleteReplacedTopics } from '../../steps/restore/topics.ts'
import { createTopicsWithoutRecords, noteDeferredTopics } from '../../steps/restore/topics-without-records.ts'
import { restoreUnknownConfigs } from '../../steps/restore/unknown-configs.ts'
import { compareRestoredRecords, reportRestore, verifyRestoredTopics } from '../../steps/restore/verify.ts'
import { parseInstant } from '../../units.ts'
import type { RecoveryOptions, ScenarioSources } from '../shared/scenario.ts'

/** The restore options for `kdr show`, which lists the tasks without having chosen a backup. */
const NO_BACKUP: RestoreOptions = { ...DEFAULT_RESTORE_OPTIONS, store: '', name: '', topics: [] }

/** Builds the tasks for a cluster that is gone while all its volumes are kept. They restore and delete nothing. */
const wireKeptVolumes = (
  { thresholds, stability, rebuild }: RecoveryOptions,
  loss: LossMeter,
  openStore: ScenarioSources['openStore'],
): Partial<CompleteLossTasks> => {
  const newBrokers = recordNewBrokers()
  // The criteria by which the recovery is verified. `through` lists the brokers that kdr's test records must pass
  // through, and `before` gives the state of the cluster before the recovery, if there is one to compare with.
  const criteria = {
    through: () => newBrokers.value().brokers,
    before: () => null,
    thresholds,
    extraChecks: checkQuorumHealth,
    extraAspects: ['contents', 'zookeeper-trees'] as const,
    loss,
  }

  return {
    checkLoss: checkKeptVolumes(),
    deploy: startOnKeptVolumes(rebuild?.movedFrom),
    waitForQuorum: waitForNewQuorum(),
    waitForBrokers: waitForNewBrokers(),
    checkNewCluster: [newBrokers.step, ...manageKeptTopics()],
    verifyCluster: [
      sendCanaryRecords(criteria),
      verifyRecovery(criteria),
      checkStability({ ...criteria, interval: stability }),
    ],
    verifyApplications: checkRebuiltProtection(openStore),
  }
}

export type CompleteLossTasks = Record<keyof ReturnType<typeof wireRebuildAndRestore>, Tasks>

/** Returns the function that builds the tasks for the options of a run. */
export const wireCompleteLoss = (sources: ScenarioSources) => {
  // The tasks are built more than once for a run, because kdr makes dry runs to look ahead. The cache lets them share
  // one reading of the archives.
  const getChainOpener = cacheChainOpener(sources.archives)
  return (recoveryOptions: RecoveryOptions): Partial<CompleteLossTasks> => {
    const backup = recoveryOptions.rebuild?.backup ?? NO_BACKUP
    return recoveryOptions.rebuild?.fromBackup === 'kept'
      ? wireKeptVolumes(recoveryOptions, createKeptVolumesLossMeter(sources.openStore, backup.name), sources.openStore)
      : wireRebuildAndRestore(recoveryOptions, sources, backup, getChainOpener(backup))
  }
}

/** Returns the tasks that load the records of a stage, compare them, and give the topics their final settings. */
const loadStage = (stage: WatchedStage, schemaIds: SchemaIdSkip): readonly Task[] => [
  preserveOffsets(stage),
  loadRecords(stage),
  stage.written.step,
  deleteReturnedFiller(stage),
  compareRestoredRecords(stage),
  restoreTopicConfigs(stage),
  schemaIds.skip(stage),
  restoreUnknownConfigs(stage),
]

const restoreGroupsOfStage = (stage: WatchedStage): readonly Task[] => [
  stage.groups.step,
  commitGroupOffsets(stage.groups, stage),
]

/** Returns the functions that build the tasks of one stage: load its topics, and open them to clients. */
const wireStages = (
  stages: ReturnType<typeof planWatchedStages>,
  schemaIds: SchemaIdSkip,
  fenceInputs: Parameters<typeof liftFence>[2],
) => {
  const openStage = (stage: WatchedStage) => [
    stage.verified.step,
    liftFence(stage, stages, fenceInputs),
    openTopics(stage, stages.next),
  ]
  const loadAndOpen = (stage: WatchedStage) => [
    ...loadStage(stage, schemaIds),
    ...restoreGroupsOfStage(stage),
    ...openStage(stage),
  ]
  // A topic that a client has written to too early is saved, recreated and loaded again.
  const restoreWrittenTopics = (stage: WatchedStage): RunbookPart =>
    stages.forEachAttempt(stage, (attempt) => ({
      choose: [attempt.silent.step],
      recreate: [
        saveWrittenTopics(attempt),
        attempt.replacement.step,
        unmanageTopics(attempt.combined, { closes: 'itself' }),
        replaceWrittenTopics(attempt),
        attempt.recreated.step,
      ],
      load: loadAndOpen(attempt.stage),
    }))

  return { openStage, loadAndOpen, restoreWrittenTopics }
}

/** Builds the decision that the cluster is lost, and the check that repeats it before each destructive task. */
const wireLossCheck = (
  { gone, rebuild }: RecoveryOptions,
  openStore: ScenarioSources['openStore'],
  options: RestoreOptions,
  open: RestoreContext['open'],
) => {
  // The operator has declared these brokers and nodes lost for good.
  const declaredLosses = { gone, goneNodes: rebuild?.goneNodes ?? [] }
  const oldDisks =
    rebuild?.compareDisks === undefined ? null : { declared: declaredLosses, openStore, backup: options.name }

  // The first decision says `how` kdr has found the cluster: `lost` with nothing left, already `built` again, or with
  // `old` disks whose records are all in the backup.
  const lossCheck = checkCompleteLoss(
    declaredLosses,
    rebuild?.backup ?? null,
    createPriorRestoreCheck(options, open, rebuild?.backupOf ?? null),
    oldDisks,
    rebuild?.stopEvidence,
  )
  const checkStillLost = createStillLostCheck(lossCheck, declaredLosses)
  return { declaredLosses, oldDisks, lossCheck, checkStillLost }
}

/**
 * Builds the tasks that rebuild the cluster and restore a backup into it. `open` has the key of encrypted archives, and
 * `passwordOf` the passwords of SCRAM users. They are not among the options, because the options are written to the
 * journal.
 */
const wireRebuildAndRestore = (
  recovery: RecoveryOptions,
  { passwordOf, openStore, sharing }: ScenarioSources,
  options: RestoreOptions,
  open: RestoreContext['open'],
) => {
  const { rebuild, thresholds, stability } = recovery
  const { declaredLosses, oldDisks, lossCheck, checkStillLost } = wireLossCheck(recovery, openStore, options, open)
  const applicationOrder = rebuild?.applications ?? []
  const health = new Map(applicationOrder.map((each) => [each.name, each.health]))

  // The decisions about the backup, the applications and the new cluster.
  const chosenBackup = chooseBackupChain(options, open)
  const coverage = checkBackupCoverage(options, open)
  const newerFolders = findNewerFolders(options.name, openStore)
  const applications = discoverApplications(applicationOrder.map(({ name }) => name))
  const progress = { isRestored: () => coverage.value().whole, checkStillLost }
  const others = planOtherApplications(applications, progress)
  const newBrokers = recordNewBrokers()

  // The inputs that the following tasks share.
  const restore = {
    options,
    open,
    chosen: chosenBackup,
    sharing,
    plan: checkRestoreTarget(options, open, (now) => now.contents),
  }

  // Applications that kdr cannot stop reconnect by themselves. kdr names them, and the restore's fence keeps them away
  // from the topics that are not restored yet.
  const clients = findRunningClients(restore)
  const fence = fenceUnrestoredTopics(restore, coverage)
  const fenceInputs = {
    fence,
    openStore,
    lostAt: () => (lossCheck.value().how === 'built' ? null : parseInstant(lossCheck.value().before)),
  }

  // The tasks that get `guarded` refuse if an application has started again. Before the first of them acts, kdr stops
  // any load that an earlier run has left running.
  const protection = { guards: [stillStoppedGuard((now) => now)], precaution: stopEarlierLoadsFirst(sharing) }
  const guarded = { ...restore, protection }
  const topicOrder = decideRestoreOrder(restore, fenceInputs)
  const stages = planWatchedStages(guarded, { order: topicOrder, clients }, fenceInputs)
  const { main, result } = stages
  const quotas = restoreQuotas(restore)
  const schemaIds = planSchemaIdSkip(restore)
  const comparison = createRestoreComparison(result, stages.groups, { isRebuild: true })
  const restoreNote = noteFinishedRestore(result, comparison, openStore)

  const { openStage, loadAndOpen, restoreWrittenTopics } = wireStages(stages, schemaIds, fenceInputs)

  // The applications of the first topics need their schemas, so the registry may start after the very first stage.
  const startRegistryEarly = startApplications('schema-registry', applications, health, {
    early: { id: 'first-start-registry', findObstacle: (world) => explainClosedSchemas(stages, world) },
  })

  const problems: ApplicationProblems = new Map()
  const registry = planRegistryRebuild(restore, applications, health)
  const criteria = {
    through: () => newBrokers.value().brokers,
    before: () => null,
    thresholds,
    extraChecks: (now: Survey) => [...checkQuorumHealth(now), ...registry.checkHealth(now)],
    extraAspects: ['registry', 'schemas'] as const,
    loss: createUnknownLossMeter('records written after the backup cannot be counted', 'backup'),
  }

  return {
    checkLoss: [...(rebuild?.compareDisks === 'all' ? [inspectLeftClaims()] : []), lossCheck.step],
    chooseBackup: chosenBackup.step,
    checkCoverage: [coverage.step, newerFolders.step],
    acceptLoss: acceptLossSinceBackup({
      lost: lossCheck,
      chosen: chosenBackup,
      coverage,
      newerFolders,
      toTime: options.toTime,
      restorableAt: rebuild?.restorableAt,
      checkStillLost,
    }),

    findApplications: [applications.step, others.find],
    stopApplications: [
      registry.memory.step,
      stopApplications(applications, { ...progress, memory: registry.memory }),
      others.stop,
    ],
    setOldDisksAside: oldDisks === null ? [] : [setOldDisksAside(oldDisks, () => lossCheck.value().how === 'old')],
    deploy: applyDeployment(rebuild?.deployment ?? [], declaredLosses, rebuild?.movedFrom),
    waitForQuorum: waitForNewQuorum(),
    waitForBrokers: waitForNewBrokers(),
    keepClientsOut: fence.steps,
    checkNewCluster: [newBrokers.step, sendCanaryRecords({ ...criteria, id: 'canary-when-built' })],
    planRestore: [restore.plan.step, checkRestorePermissions(restore), schemaIds.note],
    restoreUsersAndSettings: [
      restoreScramUsers(restore, passwordOf),
      createTopicsWithoutRecords(restore),
      restoreAcls(restore),
      ...quotas.beforeLoad,
      restoreBrokerSettings(restore),
      restoreClientSettings(restore),
      compareFeatureLevels(restore),
    ],

    planTopicOrder: [clients.step, topicOrder.step, showClientNeeds('before-load', stages, fenceInputs)],
    createTopics: [
      unmanageTopics(restore),
      deleteReplacedTopics(guarded),
      createRestoredTopics(restore, { allowsMismatch: true }),
      // Give the topics their temporary settings for the load. This also marks the topics that clients have created, so
      // that a scheduled backup does not take them for complete.
      enterLoadMode({ ...main.planned, protection: undefined }),
      noteTopicIds(restore),
    ],
    restoreFirstTopics: forEachFirstStage(stages, (stage) => [
      enterLoadMode(stage.planned),
      ...loadAndOpen(stage),
      restoreWrittenTopics(stage),
      ...(stage === stages.first[0] ? [startRegistryEarly] : []),
    ]),
    loadRecords: loadStage(main, schemaIds),
    restoreGroupOffsets: restoreGroupsOfStage(main),
    openTopics: [...openStage(main), confirmConnectStopped(stages), letConnectRead(stages, fenceInputs)],
    repairWhatClientsUsedEarly: [restoreWrittenTopics(main), resetEarlyGroups(stages)],
    openRemainingTopics: [
      liftLastFence(stages, fenceInputs),
      openTopics({ idPrefix: 'last-' }, stages.next),
      showClientNeeds('after-load', stages, fenceInputs),
      requireTopicsOpen(stages, fenceInputs),
    ],
    finishRestore: [
      quotas.afterLoad,
      ...manageTopics(result, { isRebuilt: true }),
      noteDeferredTopics(restore),
      waitForOperators(result),
      verifyRestoredTopics(result, (now) => findApplicationSkipReason(now, applications)),
      reportRestore(result, stages.groups, comparison),
      restoreNote.step,
      expireOldRecords(result),
      checkStillStopped(),
    ],

    repairGroupOffsets: repairGroupOffsets(),
    startSchemaRegistry: registry.start,
    startConnect: startApplications('connect', applications, health),
    startApplications: [
      ...confirmEmptyStreamsState(result, applications),
      startApplications('application', applications, health),
      startOtherServices(),
      others.report,
    ],
    sendTestEvent: sendTestEvent(rebuild?.event ?? null, problems, (url, now) =>
      findSwitchedOffAt(url, applications, health, now),
    ),

    verifyCluster: [
      sendCanaryRecords(criteria),
      verifyRecovery(criteria),
      checkStability({ ...criteria, interval: stability }),
    ],
    verifyApplications: [
      checkApplicationHealth(
        (now) =>
          hasFacts(now, 'applications')
            ? listExpectedApplications(applications.value(), now)
            : explainUnread(now, 'applications'),
        health,
        problems,
      ),
      comparison.step,
      ...checkRebuiltProtection(openStore, { restore, note: restoreNote, formerId: rebuild?.backupOf ?? null }),
      showClientNeeds('at-end', stages, fenceInputs),
      requireGroupsOpen(stages),
      requireApplicationsBack(applications, problems),
    ],
  }
}
