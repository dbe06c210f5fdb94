// Throttles replication while replicas move (KIP-73). kdr keeps throttles that the operator has set. At the end it
// removes its own and restores the old values. If kdr crashes before that, a later run removes them.

import {
  act,
  type Decision,
  nothingUnless,
  type Task,
  type TaskProgress,
  type WriteTaskSpec,
} from '../../engine/task.ts'
import { joinTruncated } from '../../judgement/findings.ts'
import { hasQuorumGuard } from '../../judgement/guards/start-stop.ts'
import type { ReplicaRepairPlan } from '../../judgement/plans/replica-repairs.ts'
import { planThrottleRemoval, type ThrottleRemoval } from '../../judgement/plans/stalled-replicas.ts'
import { explainUnread, hasFacts, type SurveyWith } from '../../model/facts.ts'
import { formatAlterConfigCommand } from '../../model/kafka-tools.ts'
import { isKnownTrue } from '../../model/known.ts'
import { ALL_REPLICAS, isKdrThrottle, THROTTLE_BYTES_PER_SECOND } from '../../model/left-changes.ts'
import type { ReplicationThrottle } from '../../model/survey.ts'
import { THROTTLE_KEYS } from '../../survey/replica-details.ts'
import { formatBytes, minutes, seconds } from '../../units.ts'

/** The timeout of a throttle task. Each topic takes one request, and there may be thousands of topics. */
const THROTTLE_TASK_TIMEOUT_MS = minutes(20)

type ThrottleValues = ReplicationThrottle['values']

type ThrottledResource = Pick<ReplicationThrottle, 'type' | 'name'>

/** A broker or topic that kdr throttles. */
export interface PlannedThrottle extends ThrottledResource {
  /** The values that an operator or another tool had set before. */
  readonly before: ThrottleValues
}

/** The planned moves, and the throttles that are on during them. */
interface ThrottledMovePlan {
  readonly moves: readonly unknown[]
  readonly throttled: readonly PlannedThrottle[]
}

type ThrottleTaskTarget = Pick<ThrottledMovePlan, 'throttled'>

const getThrottleKeys = ({ type }: ThrottledResource): readonly string[] => THROTTLE_KEYS[type]

const getThrottleValues = (all: readonly ReplicationThrottle[], { type, name }: ThrottledResource): ThrottleValues =>
  all.find((each) => each.type === type && each.name === name)?.values ?? {}

/**
 * Returns the throttles that an unfinished run has left. kdr recognises them by its special rate on a broker. If no
 * broker has that rate, it assumes that the topics' throttle settings were made by the operator too.
 */
const findAbandonedThrottles = (all: readonly ReplicationThrottle[]): readonly PlannedThrottle[] => {
  const hasKdrRate = all.some(
    (each) => each.type === 'broker' && Object.values(each.values).includes(THROTTLE_BYTES_PER_SECOND),
  )
  const found = hasKdrRate ? all.map(({ type, name }): PlannedThrottle => ({ type, name, before: {} })) : []
  return found.filter((each) =>
    getThrottleKeys(each).some((key) => isKdrThrottle(each, key, getThrottleValues(all, each)[key])),
  )
}

/** Plans a throttle for every live broker and for these topics. */
export const planThrottles = (
  now: SurveyWith<'throttles' | 'brokers'>,
  topics: readonly string[],
): readonly PlannedThrottle[] => {
  const all = now.throttles.value
  const abandoned = findAbandonedThrottles(all)
  const brokers = now.brokers.value.filter(({ registered }) => isKnownTrue(registered))
  const resources = [
    ...brokers.map(({ id }) => ({ type: 'broker' as const, name: String(id) })),
    ...topics.map((name) => ({ type: 'topic' as const, name })),
  ]

  return resources.map(({ type, name }) => {
    // The values that an unfinished run has left must not count as the operator's, or kdr would restore them at the
    // end.
    const leftover = abandoned.find((each) => each.type === type && each.name === name)
    const values = Object.entries(getThrottleValues(all, { type, name })).filter(
      ([key, value]) => leftover === undefined || !isKdrThrottle(leftover, key, value),
    )
    return { type, name, before: Object.fromEntries(values) }
  })
}

/** Returns the value that a key has during the moves. A rate that the operator has set is kept. */
const getDesiredValue = ({ type, before }: PlannedThrottle, key: string): string =>
  type === 'broker' ? (before[key] ?? THROTTLE_BYTES_PER_SECOND) : ALL_REPLICAS

/** Returns the throttle settings that are not set yet, by key. */
const computeMissingConfigs = (
  all: readonly ReplicationThrottle[],
  each: PlannedThrottle,
): Readonly<Record<string, string>> =>
  Object.fromEntries(
    getThrottleKeys(each).flatMap((key) =>
      getThrottleValues(all, each)[key] === getDesiredValue(each, key) ? [] : [[key, getDesiredValue(each, key)]],
    ),
  )

/** Returns the changes that undo kdr's settings, by key: the old value, or null to delete the key. */
const computeRevertConfigs = (
  all: readonly ReplicationThrottle[],
  each: PlannedThrottle,
): Readonly<Record<string, string | null>> =>
  Object.fromEntries(
    getThrottleKeys(each).flatMap((key) =>
      isKdrThrottle(each, key, getThrottleValues(all, each)[key]) ? [[key, each.before[key] ?? null]] : [],
    ),
  )

const hasEntries = (changes: object): boolean => Object.keys(changes).length > 0
const formatResource = ({ type, name }: ThrottledResource): string => `${type} ${name}`

interface ThrottleTaskSpec
  extends Pick<WriteTaskSpec<ThrottleTaskTarget>, 'id' | 'title' | 'why' | 'resolve' | 'preview'> {
  readonly computeChanges: typeof computeRevertConfigs
  /**
   * Returns the progress when `left` of `total` brokers and topics still need their changes. Until all have them, the
   * state must be `not-started`, so that kdr offers the task again after a crash.
   */
  readonly done: (left: number, total: number) => TaskProgress
}

const buildThrottleTask = ({ computeChanges, done, ...spec }: ThrottleTaskSpec): Task =>
  act<ThrottleTaskTarget>({
    ...spec,
    brief: true,
    effect: 'change',
    aspects: ['brokers', 'throttles'],
    budget: { expected: seconds(10), deadline: THROTTLE_TASK_TIMEOUT_MS },
    guards: [hasQuorumGuard()],
    act: async (world, { throttled }, signal) => {
      const { throttles } = await world.survey(['brokers', 'partitions', 'throttles'])
      if (!throttles.known) throw new Error(`the throttles could not be read: ${throttles.why}`)
      for (const each of throttled) {
        const changes = computeChanges(throttles.value, each)
        if (hasEntries(changes)) await world.change.kafka.alterConfigs(each, changes, signal)
      }
    },
    expect: (now) => now,
    done: ({ throttles }, { throttled }) => {
      if (!throttles.known) return { state: 'unknown', detail: 'the throttles could not be read' }
      return done(
        throttled.filter((each) => hasEntries(computeChanges(throttles.value, each))).length,
        throttled.length,
      )
    },
  })

export const setReplicationThrottle = (plan: Decision<ThrottledMovePlan>): Task =>
  buildThrottleTask({
    id: 'lay-throttle',
    title: 'Throttle replication before replicas move',
    why: 'Without a throttle, copying takes the disks and the network that clients need.',
    resolve: async () =>
      plan.value().moves.length === 0
        ? { nothing: 'no replicas move' }
        : { target: { throttled: plan.value().throttled } },
    preview: ({ throttled }, commands) => {
      const withOwnRate = throttled.filter(({ type, before }) => type === 'broker' && hasEntries(before))
      return {
        sentence:
          `throttle replication to ${formatBytes(Number(THROTTLE_BYTES_PER_SECOND))}/s on ` +
          `${throttled.filter(({ type }) => type === 'broker').length} brokers`,
        changes: [
          `on ${joinTruncated(throttled.map(formatResource))}, until every replica has moved`,
          ...withOwnRate.map(
            (each) => `${formatResource(each)} keeps its own rate (${Object.values(each.before).join(', ')})`,
          ),
        ],
        commands: throttled
          .map((each) => ({ each, changes: computeMissingConfigs([{ ...each, values: each.before }], each) }))
          .filter(({ changes }) => hasEntries(changes))
          .slice(0, 4)
          .map(({ each, changes }) => formatAlterConfigCommand(commands, each, changes)),
      }
    },
    computeChanges: computeMissingConfigs,
    done: (left, total) => {
      const measure = { done: total - left, total, unit: 'throttles' }
      if (left === 0) return { state: 'done', detail: `${total} throttles are set`, measure }
      return { state: 'not-started', detail: `${measure.done} of ${total} throttles are set`, measure }
    },
  })

/** Says why there is no throttle to remove, and names the throttles that kdr keeps because it did not set them. */
const describeNothingToRemove = (all: readonly ReplicationThrottle[], hasSetThrottle: boolean): string => {
  const others =
    all.length === 0 ? '' : `; ${joinTruncated(all.map(formatResource))}: kdr keeps throttles that it did not set`
  return `${hasSetThrottle ? 'no throttle of this run is left' : 'this run set no throttle'}${others}`
}

/**
 * Builds the task that removes the throttles of this run and of unfinished ones. It runs after every outcome, because a
 * forgotten throttle slows down replication for good.
 */
export const removeReplicationThrottle = (plan: Pick<Decision<ThrottledMovePlan>, 'valueOrNull'>): Task =>
  buildThrottleTask({
    id: 'lift-throttle',
    title: 'Remove the throttle',
    why: 'With the throttle on, followers fall out of sync under normal load.',
    resolve: async (world) => {
      const ofThisRun = plan.valueOrNull()?.throttled ?? []
      const now = await world.survey(['brokers', 'partitions', 'throttles'])
      if (!now.throttles.known) {
        if (ofThisRun.length === 0)
          return {
            nothing: `this run set no throttle; kdr cannot tell whether an earlier run left one: ${now.throttles.why}`,
            warning: { toDo: 'check with kafka-configs that no replication throttle is left' },
          }
        return { unknown: `kdr cannot tell whether a throttle is left: ${now.throttles.why}` }
      }

      const all = now.throttles.value
      const abandoned = findAbandonedThrottles(all).filter(
        (each) => !ofThisRun.some(({ type, name }) => type === each.type && name === each.name),
      )
      const throttled = [...ofThisRun, ...abandoned].filter((each) => hasEntries(computeRevertConfigs(all, each)))
      return throttled.length === 0
        ? { nothing: describeNothingToRemove(all, ofThisRun.length > 0) }
        : { target: { throttled: sortBrokersLast(throttled) } }
    },
    preview: ({ throttled }, commands) => ({
      sentence: `remove kdr's replication throttle from ${joinTruncated(throttled.map(formatResource))}`,
      changes: throttled.flatMap((each) =>
        hasEntries(each.before)
          ? [`${formatResource(each)} gets its old value back: ${Object.values(each.before).join(', ')}`]
          : [],
      ),
      commands: throttled.slice(0, 4).map((each) => {
        const applied = Object.fromEntries(getThrottleKeys(each).map((key) => [key, getDesiredValue(each, key)]))
        return formatAlterConfigCommand(commands, each, computeRevertConfigs([{ ...each, values: applied }], each))
      }),
    }),
    computeChanges: computeRevertConfigs,
    done: (left) =>
      left === 0
        ? { state: 'done', detail: "kdr's throttles are removed" }
        : { state: 'not-started', detail: `${left} throttles are left` },
  })

/**
 * Sorts the brokers after the topics. If kdr crashes halfway, a broker then still has kdr's special rate, from which a
 * later run knows that the topics' throttle settings are kdr's too.
 */
const sortBrokersLast = (all: readonly PlannedThrottle[]): readonly PlannedThrottle[] =>
  [...all].sort((a, b) => Number(a.type === 'broker') - Number(b.type === 'broker'))

interface ThrottleLiftTarget {
  readonly removals: readonly ThrottleRemoval[]
}

/** Builds a task that lifts a throttle which an operator or another tool has set. The operator may decline it. */
const buildLiftTask = (spec: Pick<WriteTaskSpec<ThrottleLiftTarget>, 'id' | 'title' | 'resolve'>): Task =>
  act<ThrottleLiftTarget>({
    ...spec,
    brief: true,
    why: 'A throttle stays after its reassignment until it is removed. It limits every replica outside the ISR.',
    effect: 'change',
    optional: true,
    aspects: ['brokers', 'reassigning', 'throttles'],
    budget: { expected: seconds(5), deadline: THROTTLE_TASK_TIMEOUT_MS },
    guards: [hasQuorumGuard()],
    preview: ({ removals }, commands) => ({
      sentence: `remove the replication throttle from ${joinTruncated(removals.map(formatResource))}`,
      changes: ['the replicas copy at full speed, and share disks and network with clients'],
      commands: removals.slice(0, 4).map((each) => formatAlterConfigCommand(commands, each, each.changes)),
    }),
    act: async (world, { removals }, signal) => {
      for (const { type, name, changes } of removals)
        await world.change.kafka.alterConfigs({ type, name }, changes, signal)
    },
    expect: (now) => now,
    done: ({ throttles }, { removals }) => {
      if (!throttles.known) return { state: 'unknown', detail: 'the throttles could not be read' }
      // Check only the topics. A rate that is set as the default for all brokers stays, but it limits nothing once no
      // topic lists throttled replicas.
      const left = removals.filter(
        (each) =>
          each.type === 'topic' &&
          Object.entries(each.changes).some(
            ([key, value]) => (getThrottleValues(throttles.value, each)[key] ?? null) !== value,
          ),
      )
      return left.length === 0
        ? { state: 'done', detail: 'the throttle is lifted' }
        : { state: 'not-started', detail: `${joinTruncated(left.map(formatResource))} is still throttled` }
    },
  })

/** Builds the task that lifts any throttle which delays a replica, unless a running reassignment needs it. */
export const liftLeftoverThrottle = (plan: Decision<ReplicaRepairPlan>): Task =>
  buildLiftTask({
    id: 'lift-leftover-throttle',
    title: 'Lift a throttle that no reassignment needs',
    resolve: async (world) => {
      const { throttled } = plan.value()
      if (throttled.length === 0) return { nothing: 'no throttle holds a replica back' }
      const now = await world.survey(['brokers', 'partitions', 'reassigning', 'throttles'])
      if (!hasFacts(now, 'throttles', 'reassigning')) return explainUnread(now, 'throttles', 'reassigning')
      const removals = planThrottleRemoval(now, throttled)
      return removals.some(({ type }) => type === 'topic')
        ? { target: { removals } }
        : { nothing: 'the throttle is gone, or a reassignment needs it' }
    },
  })

/** Lists the topics whose throttled replicas (`partition:broker,…`) include one of these brokers. */
const listTopicsThrottling = (all: readonly ReplicationThrottle[], brokers: readonly number[]): readonly string[] => {
  const namesBroker = (list: string) => list.split(',').some((entry) => brokers.includes(Number(entry.split(':')[1])))
  return all.flatMap(({ type, name, values }) =>
    type === 'topic' && Object.values(values).some(namesBroker) ? [name] : [],
  )
}

/**
 * Builds the task that lifts the throttle of the reassignments which kdr has cancelled, as Kafka's own tool does. It
 * finds them by the lost brokers in the throttle's lists, so a resumed run needs no record of them.
 */
export const liftCancelledThrottle = (gone: readonly number[]): Task =>
  buildLiftTask({
    id: 'lift-cancelled-throttle',
    title: 'Lift the throttle of reassignments that included a lost broker',
    resolve: async (world) => {
      const now = await world.survey(['brokers', 'partitions', 'reassigning', 'throttles'])
      const nothing = 'no reassignment has left a throttle for a lost broker'
      if (!hasFacts(now, 'throttles', 'reassigning'))
        return nothingUnless(explainUnread(now, 'throttles', 'reassigning'), nothing)
      const topics = listTopicsThrottling(now.throttles.value, gone)
      const removals = topics.length === 0 ? [] : planThrottleRemoval(now, topics)
      return removals.some(({ type }) => type === 'topic') ? { target: { removals } } : { nothing }
    },
  })
