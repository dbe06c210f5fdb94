// Builds the tasks that recover topics, which steps.ts arranges into numbered steps. Most are the tasks of a restore.
// Their "backup" is made in memory, from the old records of each topic and those that it has now.

import { listLifeLines } from '../../backup/recover/describe-lives.ts'
import { describeRecoveryOrigin, findOriginalBackup } from '../../backup/recover/recipe.ts'
import type { TopicLoad } from '../../backup/resets/loaded-topics.ts'
import { DEFAULT_RESTORE_OPTIONS, type RestoreOptions } from '../../backup/restore/options.ts'
import { createReceipt } from '../../engine/task.ts'
import { cacheTopicCombiner, combineTopicRecords, type RecoveredTopic } from '../../steps/data/combine-records.ts'
import { omitObstructed } from '../../steps/data/each-topic.ts'
import { findTopicIncidents } from '../../steps/data/find-topic.ts'
import { findJumpedGroups } from '../../steps/data/jumped-groups.ts'
import {
  listLeftOutWarnings,
  planTopicRestore,
  replaceLiveTopics,
  saveLiveTopics,
} from '../../steps/data/replace-live-topics.ts'
import { reportTopicRecovery } from '../../steps/data/report-topics.ts'
import { findTakenTopics, stopForWrittenTopics } from '../../steps/data/unfinished-topics.ts'
import {
  type DataRecoveryOptions,
  listNamedTopics,
  NO_DATA_OPTIONS,
  type TopicObstacle,
} from '../../steps/data-context.ts'
import { tryAclsOnKdr } from '../../steps/restore/check-acls.ts'
import { watchClientWrites } from '../../steps/restore/client-writes.ts'
import { findRunningClients, refuseRunningClients } from '../../steps/restore/clients.ts'
import { createRestoreComparison } from '../../steps/restore/comparison.ts'
import { commitGroupOffsets, translateGroupOffsets } from '../../steps/restore/consumer-groups.ts'
import type { RestoreContext } from '../../steps/restore/context.ts'
import { manageTopics, unmanageTopics } from '../../steps/restore/declared-topics.ts'
import { waitForOperators } from '../../steps/restore/declared-users.ts'
import { noteTopicIds } from '../../steps/restore/earlier-restores.ts'
import { createClientFence } from '../../steps/restore/fence.ts'
import { deleteReturnedFiller, loadRecords, preserveOffsets } from '../../steps/restore/load.ts'
import { noteLoadedRecords, noteTopicRestore } from '../../steps/restore/note-topic-restore.ts'
import { checkRestorePermissions, restoreAcls, restoreAclsAfterLoad } from '../../steps/restore/permissions.ts'
import { chooseBackupChain } from '../../steps/restore/plan.ts'
import { deriveDecision, listPlannedTopics, narrowPlan } from '../../steps/restore/plan-views.ts'
import { listReplaceObstacles, type ReplaceResult, type SaveResult } from '../../steps/restore/replace-topic.ts'
import { planSchemaIdSkip } from '../../steps/restore/schema-ids.ts'
import { checkSchemasOfRestore } from '../../steps/restore/schemas.ts'
import { createRefusalFinder, decideTopicAcls } from '../../steps/restore/topic-acls.ts'
import { enterLoadMode, expireOldRecords, restoreTopicConfigs } from '../../steps/restore/topic-configs.ts'
import { createRestoredTopics } from '../../steps/restore/topics.ts'
import { tryTarget } from '../../steps/restore/trial.ts'
import { restoreUnknownConfigs } from '../../steps/restore/unknown-configs.ts'
import { compareRestoredRecords, reportRestore, verifyRestoredTopics } from '../../steps/restore/verify.ts'
import { refuseWiderCopy } from '../../steps/restore/wider-access.ts'
import type { RecoveryOptions, ScenarioSources } from '../shared/scenario.ts'

export type TopicTasks = ReturnType<ReturnType<typeof wireTopic>>

type Combiner = ReturnType<typeof cacheTopicCombiner>

const NO_TOPICS: readonly string[] = []

/**
 * Builds the tasks that decide what each topic gets. Each of them may leave out topics, and so may the replacement and
 * the load. `restore` has the topics that are still part of the run, and `planned` those that were before the
 * replacement. `watched` is `restore` with the check for writes of clients.
 */
const planRecovery = (data: DataRecoveryOptions, openStore: ScenarioSources['openStore'], combiner: Combiner) => {
  const incidents = findTopicIncidents(data, openStore)
  const [saveResult, replaceResult] = [createReceipt<SaveResult>(), createReceipt<ReplaceResult>()]
  const records = combineTopicRecords(data, { incidents, saveResult, combiner })
  const combined = deriveDecision(
    records,
    () => [incidents.value(), records.value()],
    ({ topics }, counted): readonly RecoveredTopic[] =>
      counted.topics.map(
        (each) => ({ ...topics.find(({ topic }) => topic === each.topic), ...each }) as RecoveredTopic,
      ),
  )

  const options: RestoreOptions = {
    ...DEFAULT_RESTORE_OPTIONS,
    store: data.store,
    name: data.backup ?? 'latest',
    isTopicRecovery: true,
    ...(data.restoreRetention && { restoreRetention: true }),
    ...(data.leftRetention && { leftRetention: data.leftRetention }),
    ...(data.fence === false && { fence: false }),
    get topics() {
      const all = combined.valueOrNull()
      return all === null ? listNamedTopics(data) : listTopics().map(({ topic }) => topic)
    },
  }
  // The restore's tasks read their archives through `open`, which here gives them the backup that is made in memory.
  const open: RestoreContext['open'] = (world, signal) =>
    combiner.openChain(world, combined.value(), data.toTime, signal)
  const chosen = chooseBackupChain(options, open)
  const trial = tryTarget({ options, open, chosen })
  const findBackup = (topic: string) => {
    const sources = combined.value().find((each) => each.topic === topic)?.sources
    return { name: (sources && findOriginalBackup(sources)) ?? options.name, toTime: data.toTime }
  }
  const aclSources = { options, open, chosen, openStore, findBackup }
  const whole = planTopicRestore(combined.value, { options, open }, trial, createRefusalFinder(aclSources))

  const listObstacles = (): readonly TopicObstacle[] => [
    ...(incidents.valueOrNull()?.obstacles ?? []),
    ...(records.valueOrNull()?.obstacles ?? []),
    ...(whole.valueOrNull()?.obstacles ?? []),
    ...(taken.valueOrNull()?.obstacles ?? []),
    ...listReplaceObstacles(replaceResult),
    ...listWritten().map((topic) => ({ topic, why: 'a client wrote to it before its old records were loaded' })),
  ]
  const taken = findTakenTopics(data, { plan: whole }, { isResumed: whole.isRestored, listObstacles })
  const listTaken = () => taken.valueOrNull()?.topics ?? NO_TOPICS
  const plan = narrowPlan(whole, listTaken, 'except')
  const listOwn = () => combined.value().filter(({ topic }) => !listTaken().includes(topic))
  const listTopics = (): readonly RecoveredTopic[] => omitObstructed(listOwn(), listObstacles())
  const unreplaced = deriveDecision(
    plan,
    () => [replaceResult.value],
    (value) => listReplaceObstacles({ value }).map(({ topic }) => topic),
  )
  const replaced = { options, open, chosen, plan: narrowPlan(plan, unreplaced.value, 'except') }
  const { restore: watched, written } = watchClientWrites(replaced)
  const listWritten = (): readonly string[] => written.valueOrNull()?.topics ?? []
  // The tasks after the load get no `watch`: with it, they would leave running groups to a later task.
  const restore = { ...replaced, plan: watched.plan }
  return {
    incidents,
    records,
    trial,
    saveResult,
    replaceResult,
    planned: { options, open, chosen, plan },
    restore: { ...restore, acls: decideTopicAcls({ ...aclSources, plan: restore.plan }) },
    watched,
    taken,
    written,
    listPlanned: () => omitObstructed(listOwn(), whole.value().obstacles),
    listTopics,
    listWritten,
    listObstacles,
    listRefused: () => whole.value().refused.map(({ topic }) => topic),
    listIntact: () => [
      ...incidents.value().intact,
      ...listTaken().filter((name) => !taken.value().obstacles.some(({ topic }) => topic === name)),
    ],
  }
}

/** Returns the function that builds the tasks for the options of a run. */
export const wireTopic = ({ openStore, noteLosses }: ScenarioSources) => {
  const combiner = cacheTopicCombiner(openStore)
  return ({ data = NO_DATA_OPTIONS }: RecoveryOptions) => {
    const recovery = planRecovery(data, openStore, combiner)
    const { incidents, records, trial, planned, restore, watched, listTopics, listWritten } = recovery
    const clients = findRunningClients(restore)
    // The tasks that get `guarded` refuse while clients use the topics.
    const protection = { guards: [refuseRunningClients(restore, clients), refuseWiderCopy(restore)] }
    const guarded = { ...restore, protection }
    // Once the old topics are gone, a producer must not stop the load of the others.
    const guards = [refuseRunningClients(watched, clients), refuseWiderCopy(restore)]
    const loading = { ...restore, ...watched, protection: { guards } }
    const stop = stopForWrittenTopics(data, listWritten, recovery)
    // Groups are not fenced, because they may also read other topics.
    const listFenced = () => ({
      topics: listPlannedTopics(planned).filter((topic) => !listWritten().includes(topic)),
      groups: [],
    })
    const fence = createClientFence({ ...guarded, names: async () => listFenced() })
    const groups = translateGroupOffsets(restore, clients)
    const schemaIds = planSchemaIdSkip(restore)
    const comparison = createRestoreComparison(restore, groups)
    const describeOrigin = (each: RecoveredTopic) =>
      [each.topic, describeRecoveryOrigin({ ...each, toTime: data.toTime }, each.saved?.name ?? null)] as const
    const noteLoad =
      noteLosses &&
      ((loaded: TopicLoad) => noteLosses({ ...loaded, origins: new Map(listTopics().map(describeOrigin)) }))
    const replace = replaceLiveTopics(
      { ...planned, protection },
      {
        listTopics: recovery.listPlanned,
        receipt: recovery.replaceResult,
        isKeptOut: (now, topic) => fence.describe(now, topic).isFenced,
        toTime: data.toTime,
        openStore,
      },
    )

    return {
      findIncident: incidents.step,
      saveLiveTopic: saveLiveTopics(incidents, recovery.saveResult, openStore),
      combineRecords: [records.step, restore.chosen.step],
      checkTarget: [
        trial.step,
        restore.plan.step,
        recovery.taken.step,
        restore.acls.step,
        checkRestorePermissions(restore),
        tryAclsOnKdr(restore, restore.acls),
        schemaIds.note,
      ],
      findClients: clients.step,

      keepClientsOut: fence.steps,
      deleteTopic: [unmanageTopics(guarded), replace],
      createTopic: [
        createRestoredTopics(loading, {
          allowsMismatch: true,
          listWarnings: () => [...listTopics().flatMap(listLifeLines), ...listLeftOutWarnings(listTopics())],
        }),
        enterLoadMode(loading),
        noteTopicIds(restore),
        restoreAcls(loading),
      ],
      loadRecords: [
        preserveOffsets(loading),
        loadRecords(loading),
        recovery.written.step,
        stop.afterLoad,
        deleteReturnedFiller(loading),
        ...noteLoadedRecords(restore, noteLoad, data.toTime),
      ],
      compareRecords: compareRestoredRecords(restore),

      restoreSettings: [restoreTopicConfigs(restore), schemaIds.skip(restore), restoreUnknownConfigs(restore)],
      restoreGroupOffsets: [
        groups.step,
        commitGroupOffsets(groups),
        findJumpedGroups(restore, { listTopics, groups, openStore }),
      ],
      restoreLastAcls: restoreAclsAfterLoad(restore.acls),
      handBackToOperator: manageTopics(restore),

      verify: [
        waitForOperators(restore),
        verifyRestoredTopics(restore),
        checkSchemasOfRestore(restore),
        comparison.step,
      ],
      openTopic: fence.lift('lift-fence', listFenced),
      report: [
        expireOldRecords(restore),
        reportRestore(restore, groups, comparison),
        reportTopicRecovery(data, recovery),
        ...noteTopicRestore(restore, comparison, noteLoad, data.toTime),
        stop.atEnd,
      ],
    }
  }
}
