// Functions that narrow, override and join the plan of a restore, which lists its topics and partitions. A restore can
// run in several stages. Each stage gets a view of the plan that has only its own topics, and the tasks work on that
// view as they would on the whole plan.

import type { RestorePlan } from '../../backup/restore/plan.ts'
import { sumBy, unique } from '../../collections.ts'
import { type Decision, UndecidedError } from '../../engine/task.ts'
import { advise, spellCommands } from '../../model/advice.ts'
import type { GroupOffsetsToRestore, GroupRestorePlan } from './consumer-groups.ts'
import { indexTopicPlans, type RestoreContext } from './context.ts'

/**
 * Returns a `Decision` whose value is computed from other results. The value is cached until one of those changes,
 * because tasks ask for their plan once for each topic.
 */
export const deriveDecision = <const Sources extends readonly unknown[], T>(
  { step }: Pick<Decision<unknown>, 'step'>,
  readSources: () => Sources,
  derive: (...sources: Sources) => T,
): Decision<T> => {
  let cached: { readonly sources: Sources; readonly value: T } | null = null
  const value = (): T => {
    const sources = readSources()
    if (cached?.sources.length !== sources.length || cached.sources.some((source, at) => source !== sources[at]))
      cached = { sources, value: derive(...sources) }
    return cached.value
  }

  const valueOrNull = (): T | null => {
    try {
      return value()
    } catch (error) {
      if (error instanceof UndecidedError) return null
      throw error
    }
  }

  return { step, value, valueOrNull }
}

/**
 * Returns the plan for some of its topics. `bytes` is estimated from their share of the records. `beyond` lists the
 * topics whose restored records are beyond their retention.
 */
const filterPlan = (plan: RestorePlan, includes: (topic: string) => boolean): RestorePlan => {
  const topics = plan.topics.filter(({ target }) => includes(target))
  if (topics.length === plan.topics.length) return plan
  const partitions = plan.partitions.filter(({ target }) => includes(target))
  const records = sumBy(partitions, (each) => each.records)
  const bytes = Math.round((plan.bytes * records) / Math.max(1, plan.records))
  return { ...plan, topics, partitions, records, bytes, beyond: plan.beyond.filter(({ topic }) => includes(topic)) }
}

/**
 * Returns a view of the plan with `only` the listed topics, or with all `except` them. For the cache to work, `list`
 * must return the same object until its contents change.
 */
export const narrowPlan = (
  plan: Decision<RestorePlan>,
  list: () => Iterable<string>,
  selection: 'only' | 'except' = 'only',
): Decision<RestorePlan> =>
  deriveDecision(
    plan,
    () => [plan.value(), list()],
    (whole, topics) => {
      const listed = new Set(topics)
      return filterPlan(whole, (topic) => listed.has(topic) === (selection === 'only'))
    },
  )

export const listPlannedTopics = ({ plan }: Pick<RestoreContext, 'plan'>): readonly string[] => [
  ...indexTopicPlans(plan.value()).keys(),
]

/** Returns the whole plan, with the entries of the `later` plans in place of its own for the same topics. */
export const overridePlan = (whole: RestorePlan, ...later: readonly RestorePlan[]): RestorePlan => {
  if (later.length === 0) return whole
  const parts = [filterPlan(whole, (topic) => !later.some((plan) => indexTopicPlans(plan).has(topic))), ...later]
  return {
    ...whole,
    topics: parts.flatMap(({ topics }) => topics),
    partitions: parts.flatMap(({ partitions }) => partitions),
    beyond: parts.flatMap(({ beyond }) => beyond),
    records: sumBy(parts, ({ records }) => records),
  }
}

/**
 * Joins the planned consumer group offsets of several stages into one plan. The groups that were `running` in their
 * stage count like the others, and a report item that several stages have appears once.
 */
export const joinGroupPlans = (plans: readonly GroupRestorePlan[]): GroupRestorePlan => ({
  run: plans[0]?.run ?? null,
  left: plans.flatMap(({ left }) => left),
  staleCommits: plans.flatMap(({ staleCommits }) => staleCommits),
  groups: joinGroupOffsets(plans.flatMap(({ groups, running }) => [...groups, ...running])),
  notRestored: [
    ...new Map(
      plans
        .flatMap(({ notRestored }) => notRestored)
        .map((item) => [spellCommands(advise`${item.what} ${item.why}`), item]),
    ).values(),
  ],
  behind: unique(plans.flatMap(({ behind }) => behind)),
  unset: unique(plans.flatMap(({ unset }) => unset)),
  shareGroups: unique(plans.flatMap(({ shareGroups }) => shareGroups)),
  running: [],
})

/** Merges the offsets of each group into one entry. */
export const joinGroupOffsets = (groups: GroupOffsetsToRestore): GroupOffsetsToRestore =>
  Array.from(
    Map.groupBy(groups, ({ group }) => group),
    ([group, same]) => ({ group, offsets: same.flatMap(({ offsets }) => offsets) }),
  )
