// The tasks of a restore for topics that a Kubernetes topic operator manages, such as Strimzi's. Such a topic is
// "declared" in a resource, and the operator would reset it to the declared settings while kdr loads its records. So:
// 1. `unmanageTopics` tells the operator to leave these topics alone. They keep every record from then on.
// 2. `manageTopics` returns them to the operator after the load. If a topic's declared settings would delete restored
//    records, kdr first asks for approval.
//
// In this file, "operator" always means that program, and its "turn" is one reconciliation.

import type { NotRestoredItem } from '../../backup/restore/options.ts'
import { getUnknownConfigs, type TopicRestorePlan } from '../../backup/restore/plan.ts'
import { findDeclaredLoss } from '../../backup/restore/topic-configs.ts'
import { compact, sumBy } from '../../collections.ts'
import { act, type Task, type TaskProgress, type TaskResolution, type WriteTaskSpec } from '../../engine/task.ts'
import { KdrError } from '../../errors.ts'
import { joinTruncated } from '../../judgement/findings.ts'
import { advise, adviseOnUnknown, kdr, shellLine } from '../../model/advice.ts'
import {
  type DeclaredTopics,
  findBrokerDefaults,
  formatManageCommand,
  listTopicResources,
  listUnmanagedTopics,
} from '../../model/contents.ts'
import { known } from '../../model/known.ts'
import { formatPartition } from '../../model/partitions.ts'
import type { Survey } from '../../model/survey.ts'
import { askForRecordLoss } from '../../model/typed-answers.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { minutes, plural } from '../../units.ts'
import {
  findDeclaredTopic,
  findTargetExtent,
  findTopicOverrides,
  getDeclaredTopics,
  getStoredPartition,
  indexTopicPlans,
  isFullyLoaded,
  needsReplacement,
  openStoredPartitions,
  protectTask,
  type RestoreContext,
  startsBeforeBaseOffset,
  toTaskId,
} from './context.ts'

interface ManageTarget {
  readonly topics: readonly string[]
  readonly resources: readonly string[]
  readonly operator: string
  readonly command: string
}

const ASPECTS = ['partitions', 'contents', 'declarations'] as const
const UNREADABLE = 'kdr cannot tell whether an operator manages the topics'

const toTarget = (declared: DeclaredTopics, managed: boolean, topics: readonly string[]): ManageTarget => ({
  topics,
  resources: listTopicResources(declared, topics),
  operator: declared.operator,
  command: formatManageCommand(declared, managed ? 'manage' : 'unmanage', topics),
})

/** Wraps a task's `resolve`, so that it runs only if an operator manages topics, and retries while that is unknown. */
const resolveDeclared =
  <T>(resolve: (now: Survey, declared: DeclaredTopics, world: ReadWorld) => Promise<TaskResolution<T>>) =>
  async (world: ReadWorld): Promise<TaskResolution<T>> => {
    const nothing = 'no operator manages the topics'
    if (world.platform.declarations === undefined) return { nothing }
    const now = await world.survey(ASPECTS)
    if (now.declarations?.known === false)
      return { unknown: `${UNREADABLE}: ${now.declarations.why}`, hint: adviseOnUnknown(now.declarations) }
    const declared = getDeclaredTopics(now)
    return declared === null ? { nothing } : resolve(now, declared, world)
  }

/** Returns the fields that the three tasks of this file share. */
const buildManageParts = (managed: boolean) =>
  ({
    recheckOnResume: true,
    aspects: ASPECTS,
    guards: [],
    budget: { expected: minutes(1), deadline: minutes(10) },
    act: async ({ change }, { resources }, signal) => {
      await change.platform.setTopicsManaged?.(resources, managed, signal)
    },
    expect: (now, { topics }) => {
      const declared = getDeclaredTopics(now)
      if (declared === null) return now
      const changed = topics.flatMap((name) => {
        const topic = declared.topics.get(name)
        return topic === undefined ? [] : [[name, { ...topic, isManaged: managed, isObserved: true }] as const]
      })
      const after = { ...declared, topics: new Map([...declared.topics, ...changed]) }
      return { ...now, declarations: known(after, 'projected') }
    },
  }) satisfies Partial<WriteTaskSpec<ManageTarget>>

/** Returns the progress of making the topics managed or, if `managed` is false, unmanaged. */
const checkManaged = (now: Survey, { topics, operator }: ManageTarget, managed: boolean): TaskProgress => {
  if (now.declarations?.known === false) return { state: 'unknown', detail: `${UNREADABLE}: ${now.declarations.why}` }
  const unchanged = topics.filter((topic) => findDeclaredTopic(now, topic)?.isManaged === !managed)
  const state = managed ? 'managed' : 'unmanaged'
  if (unchanged.length > 0) return { state: 'not-started', detail: `not ${state} yet: ${joinTruncated(unchanged, 3)}` }

  // Wait for the operator to confirm the change, because a reconciliation that is already running may still reset a
  // topic. If the operator is not running, there is no need to wait: it will read the change when it starts.
  const unconfirmed = topics.filter((topic) => findDeclaredTopic(now, topic)?.isObserved === false)
  if (managed || unconfirmed.length === 0 || getDeclaredTopics(now)?.state !== 'running')
    return { state: 'done', detail: `${plural(topics.length, 'topic is', 'topics are')} ${state}` }

  const measure = { done: topics.length - unconfirmed.length, total: topics.length, unit: 'topics' }
  return {
    state: 'under-way',
    detail: `${operator} has not confirmed it for ${joinTruncated(unconfirmed, 3)}`,
    measure,
  }
}

/** Whether the restore still has to delete, create or load a topic. */
const hasTopicsToWrite = ({ plan }: RestoreContext, now: Survey): boolean =>
  plan.value().topics.some((topic) => needsReplacement(now, topic) || findTopicOverrides(now, topic.target) === null) ||
  plan.value().partitions.some((each) => !isFullyLoaded(now, each) || startsBeforeBaseOffset(now, each))

/**
 * Builds the task that tells the operator to stop managing the planned topics. Pass `closes` if a resumed run must not
 * repeat this task, because it starts a new attempt with tasks of its own.
 */
export const unmanageTopics = (restore: RestoreContext, options: Pick<Task, 'closes'> = {}): Task =>
  act<ManageTarget>({
    ...buildManageParts(false),
    ...protectTask(restore),
    ...options,
    id: toTaskId(restore, 'unmanage-topics'),
    title: 'Take declared topics from their operator',
    why: 'An operator would recreate them, and reset their retention while kdr loads old records.',
    effect: 'change',
    resolve: resolveDeclared(async (now, declared) => {
      const topics = [...indexTopicPlans(restore.plan.value()).keys()].filter((name) => declared.topics.has(name))
      if (topics.length === 0) return { nothing: `${declared.operator} manages none of these topics` }
      if (!hasTopicsToWrite(restore, now)) return { nothing: 'every record is already loaded' }
      const { cannotUnmanage } = declared
      if (cannotUnmanage !== undefined) return { blocked: cannotUnmanage.why, hint: cannotUnmanage.instead }
      const target = toTarget(declared, false, topics)
      return checkManaged(now, target, false).state === 'done' ? { nothing: 'they are already unmanaged' } : { target }
    }),
    preview: ({ topics, operator, command }) => ({
      sentence: `tell ${operator} to leave ${plural(topics.length, 'topic')} alone: ${joinTruncated(topics, 10)}`,
      changes: [advise`kdr gives them back after the load; until then ${kdr('diagnose')} lists them`],
      commands: [command],
    }),
    done: (now, target) =>
      hasTopicsToWrite(restore, now)
        ? checkManaged(now, target, false)
        : { state: 'done', detail: 'every record is already loaded' },
  })

interface DeclaredLoss {
  readonly topic: string
  readonly partitions: readonly number[]
  /** The number of all restored records in these partitions. */
  readonly records: number
  /** Which declared setting would delete the records. */
  readonly because: string
}

/**
 * Lists the topics to return to their operator. Each has in `loss` the records that its declared settings would delete.
 */
type ReturnPlanner = (
  now: Survey,
  declared: DeclaredTopics,
  world: ReadWorld,
) => Promise<readonly { readonly topic: string; readonly loss: Omit<DeclaredLoss, 'topic'> | null }[]>

/**
 * Plans the return to the operator of a topic that was not restored. Its current settings may be newer than its
 * declaration. Returns null if kdr cannot read those settings.
 */
const planLiveReturn = (now: Survey, declared: DeclaredTopics, topic: string) => {
  if (!now.contents.known) return null
  const live = now.contents.value.topics.get(topic)
  // A topic that does not exist loses nothing. But kdr knows that it does not exist only if it can see all topics.
  if (live === undefined) return now.contents.value.complete.known ? { topic, loss: null } : null
  if (!live.overrides.known) return null

  const former = Object.fromEntries([...live.overrides.value].map(([key, value]) => [key, value ?? '']))
  const partitions = live.partitions.map((extent, partition) => {
    // A partition whose offsets cannot be read counts as one record, so that it does not pass as empty.
    return {
      partition,
      records: extent.known ? Number(extent.value.end - extent.value.start) : 1,
      bytes: 0,
      segments: [],
    }
  })
  const settings = {
    declared: declared.topics.get(topic)?.configs ?? {},
    former,
    defaults: findBrokerDefaults(now.contents),
  }
  return { topic, loss: findDeclaredLoss(settings, partitions, now.takenAt) }
}

/**
 * Creates the planner for restored topics. With `isRebuilt`, it also covers the topics that the backup lacks, because
 * the rebuild of a lost cluster creates all topics as unmanaged.
 */
const planRestoredReturns =
  (restore: RestoreContext, isRebuilt: boolean): ReturnPlanner =>
  async (now, declared, world) => {
    const backupPartitions = await openStoredPartitions(restore, world, world.clock.deadline(minutes(10)))
    const rescued = new Set(restore.plan.value().beyond.flatMap((each) => (each.rescued ? each.topic : [])))
    return listUnmanagedTopics(declared).flatMap((target) => {
      const plan = indexTopicPlans(restore.plan.value()).get(target)
      if (plan === undefined) return compact([isRebuilt && planLiveReturn(now, declared, target)])
      const nonEmptyPartitions = Array.from({ length: plan.partitions }, (_, partition) => partition).flatMap(
        (partition) => {
          const extent = findTargetExtent(now, { target, partition })
          const isEmpty = extent !== null && extent.start === extent.end
          return isEmpty ? [] : [getStoredPartition(backupPartitions, { topic: plan.topic, partition })]
        },
      )
      const configs = declared.topics.get(target)?.configs ?? {}
      const settings = { declared: configs, former: plan.final, defaults: findBrokerDefaults(now.contents) }
      const loss = findDeclaredLoss(settings, nonEmptyPartitions, now.takenAt)
      // The declared retention may be the one that has deleted the records which the run has brought back.
      return loss !== null && rescued.has(target) ? [] : [{ topic: target, loss }]
    })
  }

/** Returns the test that chooses topics in one survey. */
type TopicSelector = (now: Survey) => (topic: string) => boolean

/** Plans the return of topics by their present settings. Throws `not-seen` if those cannot be read. */
const planKeptReturns =
  (select: TopicSelector): ReturnPlanner =>
  async (now, declared) =>
    listUnmanagedTopics(declared)
      .filter(select(now))
      .map((topic) => {
        const planned = planLiveReturn(now, declared, topic)
        if (planned === null) throw new KdrError(`the settings of ${topic} could not be read`, { code: 'not-seen' })
        return planned
      })

/** Builds the task that returns the topics whose declared settings delete no record. */
const manageHarmlessTopics = (id: string, planReturns: ReturnPlanner): Task =>
  act<ManageTarget>({
    ...buildManageParts(true),
    id,
    title: 'Give the topics back to their operator',
    why: 'Their declared settings apply again. None of these settings deletes a record early.',
    effect: 'change',
    resolve: resolveDeclared<ManageTarget>(async (now, declared, world) => {
      const topics = (await planReturns(now, declared, world)).flatMap(({ topic, loss }) =>
        loss === null ? [topic] : [],
      )
      return topics.length === 0 ? { nothing: 'no topic to give back' } : { target: toTarget(declared, true, topics) }
    }),
    preview: ({ topics, operator, command }) => ({
      sentence: `let ${operator} manage ${plural(topics.length, 'topic')} again: ${joinTruncated(topics, 10)}`,
      changes: ['the declared settings replace the present ones'],
      commands: [command],
    }),
    done: (now, target) => checkManaged(now, target, true),
  })

/**
 * Builds the task that returns the topics whose declared settings would delete restored records. The user must accept
 * that loss. `--accept-loss all` is enough for that only with `isExpiryWanted`, which --restore-retention sets.
 */
const manageExpiringTopics = (id: string, planReturns: ReturnPlanner, isExpiryWanted = false): Task =>
  act<ManageTarget & { readonly losses: readonly DeclaredLoss[] }>({
    ...buildManageParts(true),
    id,
    title: 'Give back the topics whose declared settings delete records',
    why: 'The operator applies these settings at once. Kafka then deletes records that kdr has just restored.',
    effect: 'lose-data',
    optional: true,
    losses: ({ losses }) => ({
      headline: `Kafka will delete up to ${plural(
        sumBy(losses, ({ records }) => records),
        'restored record',
      )}.`,
      partitions: losses.flatMap(({ topic, partitions }) =>
        partitions.map((partition) => formatPartition({ topic, partition })),
      ),
      ...(isExpiryWanted && { allPartitions: true }),
      statement: losses.map(
        ({ topic, records, because }) => `${topic}: up to ${plural(records, 'record')}; ${because}`,
      ),
      ...askForRecordLoss(sumBy(losses, ({ records }) => records)),
    }),
    resolve: resolveDeclared(async (now, declared, world) => {
      const losses = (await planReturns(now, declared, world)).flatMap(({ topic, loss }) =>
        loss === null ? [] : [{ topic, ...loss }],
      )
      if (losses.length === 0) return { nothing: 'no declared setting deletes a restored record' }
      const topics = losses.map(({ topic }) => topic)
      return { target: { ...toTarget(declared, true, topics), losses } }
    }),
    preview: ({ topics, operator, command }) => ({
      sentence: `let ${operator} manage ${joinTruncated(topics)} again, and let Kafka delete restored records`,
      changes: ['if you decline, these topics stay unmanaged and keep every record'],
      commands: [command],
    }),
    done: (now, target) => checkManaged(now, target, true),
  })

export const manageTopics = (restore: RestoreContext, { isRebuilt = false } = {}): readonly Task[] => [
  manageHarmlessTopics('manage-topics', planRestoredReturns(restore, isRebuilt)),
  manageExpiringTopics(
    'manage-expiring-topics',
    planRestoredReturns(restore, isRebuilt),
    restore.options.restoreRetention,
  ),
]

/**
 * Returns the tasks that give topics back to their operator as they are: after a cluster was rebuilt on its surviving
 * volumes, or when a restore is abandoned.
 */
export const manageKeptTopics = (idPrefix = '', select: TopicSelector = () => () => true): readonly Task[] => [
  manageHarmlessTopics(`${idPrefix}manage-kept-topics`, planKeptReturns(select)),
  manageExpiringTopics(`${idPrefix}manage-kept-expiring-topics`, planKeptReturns(select)),
]

/** Returns the planned topics that their operator manages again but has not reconciled yet. */
export const listUnobservedTopics = ({ plan }: RestoreContext, now: Survey): readonly string[] =>
  plan.value().topics.flatMap(({ target }) => {
    const declared = findDeclaredTopic(now, target)
    if (declared?.isManaged !== true) return []
    // If the operator was down during the whole restore, the resource still shows its status from before. Then look at
    // the topic itself: a setting that is not declared shows that it was not reconciled.
    const hasUndeclared = () =>
      [...(findTopicOverrides(now, target)?.keys() ?? [])].some((key) => !(key in declared.configs))
    return !declared.isObserved || (getDeclaredTopics(now)?.state !== 'running' && hasUndeclared()) ? [target] : []
  })

/** Lists how a topic differs from the backup after the operator has reconciled it. */
const listDeclaredTopicDifferences = (now: Survey, plan: TopicRestorePlan): readonly string[] => {
  const { target, partitions } = plan
  const final = { ...getUnknownConfigs(plan), ...plan.final }
  const current = findTopicOverrides(now, target)
  if (current === null) return ['settings that kdr could not read']
  const count = now.contents.known ? now.contents.value.topics.get(target)?.partitions.length : undefined
  return compact([
    count !== undefined && count !== partitions && `${plural(count, 'partition')} instead of ${partitions}`,
    ...[...new Set([...Object.keys(final), ...current.keys()])].map((key) => {
      const [actual, backedUp] = [current.get(key) ?? 'default', final[key] ?? 'default']
      return actual !== backedUp && `${key}=${actual} instead of ${backedUp}`
    }),
  ])
}

/** Returns the operator's changes for the report. `lost` items make the restore incomplete; `changed` items do not. */
export const listOperatorChanges = (
  restore: RestoreContext,
  now: Survey,
): Record<'lost' | 'changed', readonly NotRestoredItem[]> => {
  const what = 'the declared settings of the topics'
  if (now.declarations?.known === false)
    return { lost: [{ what, why: `not checked: ${now.declarations.why}` }], changed: [] }

  const declared = getDeclaredTopics(now)
  if (declared === null) return { lost: [], changed: [] }
  const { operator, kind, state } = declared
  const unobserved = listUnobservedTopics(restore, now)

  const changed = restore.plan.value().topics.flatMap((plan) => {
    const topic = declared.topics.get(plan.target)
    if (topic === undefined || unobserved.includes(plan.target)) return []
    const differences = listDeclaredTopicDifferences(now, plan)
    const resource = `${kind} ${topic.resources.join(', ')}`
    const why = topic.isManaged
      ? compact([
          differences.length > 0 && `${operator} follows ${resource}: ${differences.join(', ')}`,
          topic.problem !== null && `${resource} is not ready: ${topic.problem}`,
        ]).join('; ')
      : advise`it stays UNMANAGED, without a retention, because ${resource} would delete restored records.
          Change that, or accept the loss; then: ${shellLine(formatManageCommand(declared, 'manage', [plan.target]))}`
    return why === '' ? [] : [{ what: `topic ${plan.target}: settings`, why }]
  })

  const reason = state === 'running' ? 'has not reported' : 'does not run, and has had no turn'
  const why = `not checked: ${operator} ${reason} for ${joinTruncated(unobserved)}`
  return { lost: unobserved.length === 0 ? [] : [{ what, why }], changed }
}
