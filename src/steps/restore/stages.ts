// Splits a restore into stages, and tracks its progress across them. The order is:
// 1. Up to two early stages: the topics that `--first` names, and then the other topics that their groups read. Each of
//    these stages is opened before the next begins.
// 2. The main stage, with all other topics. Only this stage can be shared with other kdr processes, and its task ids
//    have no prefix.
//
// If clients may run, each stage is followed by "attempts" to restore the topics that clients wrote to too early
// (replace-written.ts). A resumed run reads the results of the tasks from its journal in the same order.
// topic-states.ts derives from them what is left to do.

import { compact } from '../../collections.ts'
import { createReceipt, type Decision, forEach, type RunbookPart, SAMPLE_NAME } from '../../engine/task.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { watchClientWrites } from './client-writes.ts'
import type { GroupOffsetsToRestore, GroupRestorePlan } from './consumer-groups.ts'
import { indexTopicPlans, type RestoreContext } from './context.ts'
import type { LiveClients } from './order.ts'
import {
  deriveDecision,
  joinGroupOffsets,
  joinGroupPlans,
  listPlannedTopics,
  narrowPlan,
  overridePlan,
} from './plan-views.ts'
import { type Attempt, createAttempt, omitWorkers } from './replace-written.ts'
import { createStage, listStageTransitions, type Stage, type StageSources, type WatchedStage } from './stage.ts'
import { findNextWork, type TopicTransition } from './topic-states.ts'

const NO_TOPICS: readonly string[] = []

/** Returns the context of each stage, with its part of the plan. There are at most two stages before the main one. */
const splitRestore = (restore: RestoreContext, { order }: StageSources) => {
  const firstTopics = deriveDecision(
    order,
    () => [order.value()],
    ({ first }) => first.flat(),
  )
  const first = [0, 1].map(
    (index): RestoreContext => ({
      ...restore,
      idPrefix: 'first-',
      options: omitWorkers(restore.options),
      sharing: undefined,
      plan: narrowPlan(restore.plan, () => order.value().first[index] ?? NO_TOPICS),
    }),
  )
  return { first, main: { ...restore, plan: narrowPlan(restore.plan, firstTopics.value, 'except') } }
}

/**
 * Joins the results of all stages and attempts into one view of the restore's progress. The caller adds to `attempts`
 * during the run.
 */
const trackProgress = (
  restore: RestoreContext,
  { order }: StageSources,
  stages: readonly (Stage & Partial<WatchedStage>)[],
  attempts: readonly Attempt[] = [],
) => {
  const listVerifiedAttempts = () => attempts.flatMap(({ stage }) => (stage.verified.valueOrNull() ? [stage] : []))
  const listStages = () => [...stages, ...listVerifiedAttempts()]
  const readPlans = () => [restore.plan.value(), ...listVerifiedAttempts().map(({ plan }) => plan.value())] as const
  const groups: Pick<Decision<GroupRestorePlan>, 'value'> = {
    value: () => joinGroupPlans(compact(listStages().map((stage) => stage.groups.valueOrNull()))),
  }
  /** Returns the groups whose consumers started before kdr had set their offsets. */
  const listEarlyGroups = (): GroupOffsetsToRestore =>
    joinGroupOffsets(listStages().flatMap(({ verified }) => verified.valueOrNull()?.waiting ?? []))
  /** The result of the task that sets the offsets of those groups later. */
  const resetGroups = createReceipt<{ readonly groups: readonly string[]; readonly refusals: readonly string[] }>()
  /**
   * The result of the task in which the operator confirms that the Kafka Connect workers are stopped. It lists the
   * offsets topics that a worker has written to, and is undefined until that confirmation.
   */
  const connectStopped = createReceipt<readonly string[]>()
  const listWritten = () => stages.flatMap(({ written }) => written?.valueOrNull()?.topics ?? [])

  /**
   * Returns which topics and groups to work on or open next. `assumed` adds changes of topic state that no task has
   * journalled.
   */
  const next = (world: Pick<ReadWorld, 'listOpened'>, ...assumed: readonly TopicTransition[]) => {
    const { behind, groups: groupsWithOffsets } = groups.value()
    return findNextWork({
      order: order.value(),
      transitions: [
        { to: 'planned', topics: listPlannedTopics(restore) },
        ...stages.flatMap((stage) => listStageTransitions(stage)),
        { to: 'written', topics: connectStopped.value ?? [] },
        ...attempts.flatMap((attempt) => attempt.listTransitions()),
        ...assumed,
      ],
      opened: world.listOpened(),
      tried: attempts.flatMap((attempt) => attempt.listTried()),
      unconfirmed: connectStopped.value === undefined ? order.value().connect.closed : [],
      earlyGroups: listEarlyGroups().map(({ group }) => group),
      resetGroups: resetGroups.value?.groups ?? [],
      // A group that is `behind` the backup's offsets stays closed if no stage has planned offsets for it.
      misplacedGroups: behind.filter((name) => !groupsWithOffsets.some(({ group }) => group === name)),
    })
  }

  /** The whole restore as it has turned out, for the tasks after the last stage. */
  const result: RestoreContext = { ...restore, plan: deriveDecision(restore.plan, readPlans, overridePlan) }
  return { order, result, groups, listEarlyGroups, listWritten, resetGroups, connectStopped, next }
}

export type ProgressTracker = ReturnType<typeof trackProgress>

/** Repeats tasks for each stage that comes before the main one. */
export const forEachFirstStage = <S extends Stage>(
  { first, order }: Pick<StageSources, 'order'> & { readonly first: readonly S[] },
  listSteps: (stage: S) => readonly RunbookPart[],
): RunbookPart => {
  const items = first.map((stage, index) => ({
    key: `${index + 1}`,
    title: `stage ${index + 1}`,
    parts: listSteps(stage),
  }))
  return forEach({
    id: 'first-topics',
    title: 'for the topics that come first',
    isRare: true,
    items: () => items.slice(0, order.valueOrNull()?.first.length ?? 0),
    sample: () => items[0]?.parts ?? [],
  })
}

/** Creates the stages of a restore in which a client that comes too early ends the run. */
export const planStages = (restore: RestoreContext, sources: StageSources) => {
  const split = splitRestore(restore, sources)
  const [first, main] = [split.first.map((each) => createStage(each, sources)), createStage(split.main, sources)]
  return { ...trackProgress(restore, sources, [...first, main]), first, main }
}

/** The tasks of an attempt, in three parts. Each part runs only if the previous one has left a topic to work on. */
type AttemptTasks = Readonly<Record<'choose' | 'recreate' | 'load', readonly RunbookPart[]>>

/** Creates the stages of a restore that continues while clients run. */
export const planWatchedStages = (restore: RestoreContext, sources: StageSources, live: LiveClients) => {
  const watch = (planned: RestoreContext): WatchedStage => {
    const watched = watchClientWrites(
      planned,
      // Clients had already used these topics when the restore was planned, or before an earlier run saved them.
      ({ was, target }) => was === 'written' || sources.order.value().saved.includes(target),
    )
    return { ...createStage(watched.restore, sources), planned, written: watched.written }
  }

  const split = splitRestore(restore, sources)
  const [first, main] = [split.first.map(watch), watch(split.main)]
  const attempts: Attempt[] = []
  const tracker = trackProgress(restore, sources, [...first, main], attempts)

  /** Repeats attempts while the stage has client-written topics that this process has not tried to replace. */
  const forEachAttempt = (stage: WatchedStage, listSteps: (attempt: Attempt) => AttemptTasks): RunbookPart => {
    const create = (topics: readonly string[]) => createAttempt(restore, sources.order, live, topics)
    const stageAttempts: { readonly attempt: Attempt; readonly steps: AttemptTasks }[] = []
    // The engine calls this again and again. Once all attempts are over, it begins a new one if topics are left.
    const listItems = () => {
      const planned = stage.planned.plan.valueOrNull()
      if (planned !== null && stageAttempts.every(({ attempt }) => attempt.isOver())) {
        // Which topics are open has no effect on `toReplace`, so an empty list will do.
        const topics = tracker
          .next({ listOpened: () => [] })
          .toReplace.filter((topic) => indexTopicPlans(planned).has(topic))
        if (topics.length > 0) {
          const attempt = create(topics)
          attempts.push(attempt)
          stageAttempts.push({ attempt, steps: listSteps(attempt) })
        }
      }
      return stageAttempts.flatMap(({ attempt, steps }, index) =>
        compact([steps.choose, attempt.hasChosen() && steps.recreate, attempt.hasRecreated() && steps.load]).map(
          (parts, part) => ({ key: `${index + 1}.${part + 1}`, title: `attempt ${index + 1}`, parts }),
        ),
      )
    }

    return forEach({
      id: 'written-topics',
      title: 'for the topics that clients have used too early',
      isRare: true,
      items: listItems,
      // The sample is for printing the tasks without a run. It shows an attempt only once, after the main stage.
      sample: () => (stage === main ? Object.values(listSteps(create([SAMPLE_NAME]))).flat() : []),
    })
  }

  return { ...tracker, first, main, forEachAttempt }
}
