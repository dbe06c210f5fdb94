// Moves the replicas of brokers that are gone for good to other brokers (KIP-455), with a throttle (throttle.ts). It
// also handles reassignments that were already running: kdr waits for those that move replicas off a lost broker, and
// cancels or replaces those that can never end.
//
// `gone` lists the brokers that the operator has given up, which the texts also call lost.

import { unique } from '../../collections.ts'
import {
  act,
  type Decision,
  decide,
  type Guard,
  type Task,
  type TaskProgress,
  type TaskResolution,
  type WriteTaskSpec,
  waitFor,
} from '../../engine/task.ts'
import { KdrError } from '../../errors.ts'
import {
  type GoneBrokers,
  listStillGone,
  resolveStillGone,
  stillGoneGuard,
} from '../../judgement/brokers/gone-brokers.ts'
import { findMissedFact, findUnknownStatus } from '../../judgement/brokers/status.ts'
import { buildRefusal, joinTruncated, joinTruncatedBy } from '../../judgement/findings.ts'
import { defineGuard } from '../../judgement/guards/define.ts'
import { hasQuorumGuard } from '../../judgement/guards/start-stop.ts'
import { createGrowingLagReporter } from '../../judgement/plans/growing-lag.ts'
import {
  adviseOnRunningMoves,
  formatReplicaMove,
  isSafeToCancel,
  listRunningMovesAway,
  planReassignment,
  type ReplicaMove,
} from '../../judgement/plans/reassignment.ts'
import { createStallDetector, type ReplicaStall, reportStalls } from '../../judgement/plans/stalled-replicas.ts'
import { advise, type Message, shellLine } from '../../model/advice.ts'
import {
  explainUnread,
  hasFacts,
  listAllBrokerIds,
  listAllPartitions,
  listIdlessStoppedNodes,
  type SurveyWith,
} from '../../model/facts.ts'
import { mapKnown, valueOrSafeChoice } from '../../model/known.ts'
import { formatPartition, getTargetReplicas, type OngoingReassignment } from '../../model/partitions.ts'
import type { Survey } from '../../model/survey.ts'
import type { TopicPartition } from '../../ports/kafka.ts'
import type { PlatformCommands } from '../../ports/platform.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { isProjected, projectCancelledMoves, projectReassigned } from '../../survey/projection.ts'
import { countRecordsToCopy } from '../../survey/replica-details.ts'
import type { Millis } from '../../units.ts'
import { minutes, seconds } from '../../units.ts'
import type { BrokerOutage } from '../outage/dead-brokers.ts'
import { describeKafkaRefusals, formatReassignCommand } from '../tool-commands.ts'
import { type PlannedThrottle, planThrottles } from './throttle.ts'

export interface ReplicaMovePlan {
  readonly moves: readonly ReplicaMove[]
  /** Brokers and topics that get the throttle, with their settings before it. */
  readonly throttled: readonly PlannedThrottle[]
  /** Partitions without another replica: they cannot move, and their records are lost with the brokers. */
  readonly lost: readonly string[]
}

/** The most partitions in one request. A KRaft controller refuses a request that changes more than 10,000. */
export const MAX_PARTITIONS_PER_REQUEST = 1000

const MOVE_ASPECTS = ['members', 'brokers', 'coordination', 'partitions', 'reassigning', 'throttles'] as const
export const RUNNING_MOVE_ASPECTS = MOVE_ASPECTS.filter((aspect) => aspect !== 'throttles')

const listMovingPartitions = (running: readonly OngoingReassignment[]): ReadonlySet<string> =>
  new Set(running.map(formatPartition))

export const toPlannedAssignment = ({ topic, partition, after }: ReplicaMove) => ({ topic, partition, replicas: after })

export const surveyStillGone = async (world: ReadWorld, declared: GoneBrokers) =>
  resolveStillGone(await world.survey(RUNNING_MOVE_ASPECTS), declared)

/** Plans the moves off the brokers that are still gone. */
export const resolveReplicaMoves = async (
  world: ReadWorld,
  declared: GoneBrokers,
): Promise<TaskResolution<ReplicaMovePlan>> => {
  const now = await world.survey([...MOVE_ASPECTS, 'log-dirs'])
  const needed = ['partitions', 'throttles', 'members', 'brokers', 'reassigning'] as const
  if (!hasFacts(now, ...needed)) return explainUnread(now, ...needed)
  const stillGone = resolveStillGone(now, declared)
  if (!('target' in stillGone)) return stillGone
  const gone = stillGone.target
  // A live broker that the plan leaves out could cost a partition a replica.
  const unread = findUnknownStatus(
    now,
    listAllBrokerIds(now).filter((id) => !gone.includes(id)),
  )
  if (unread !== null) return unread

  const { moves, stuck, lost } = planReassignment(now, gone)
  // Do not refuse in a dry run. It only guesses the future leaders, and an earlier task has already reported partitions
  // that would have none.
  if (stuck.length > 0 && !isProjected(now)) {
    const reasons = joinTruncatedBy(stuck, ({ name, because }) => `${name}: ${because}`, 3)
    return {
      blocked: `${stuck.length} partitions cannot be moved: ${reasons}`,
      hint: 'add a broker or bring one back, then resume',
    }
  }
  return { target: { moves, throttled: planThrottles(now, unique(moves.map(({ topic }) => topic))), lost } }
}

export const planReplicaMoves = (outage: Decision<BrokerOutage>): Decision<ReplicaMovePlan> =>
  decide<ReplicaMovePlan>({
    id: 'plan-moves',
    title: 'Plan where the replicas of lost brokers go',
    why: 'The plan shows each partition before and after. It respects racks and min.insync.replicas.',
    budget: { expected: seconds(3) },
    resolve: async (world) =>
      outage.value().gone.length === 0
        ? { nothing: 'no broker is given up' }
        : resolveReplicaMoves(world, outage.value()),
    preview: ({ moves, lost }) => ({
      sentence: `move ${moves.length} partitions`,
      changes: [...moves.slice(0, 50).map(formatReplicaMove), ...describeUnmovable(lost)],
    }),
    summary: ({ moves, lost }) =>
      [
        moves.length === 0 ? 'no partition has to move' : joinTruncated(moves.map(formatReplicaMove), 20),
        ...describeUnmovable(lost),
      ].join('; '),
    // Journals of older releases do not have the field `lost`: those releases ended the run earlier if a partition was
    // lost.
    migrate: (journalled) => ({ lost: [], ...journalled }),
  })

const describeUnmovable = (lost: readonly string[]): readonly string[] =>
  lost.length === 0 ? [] : [`${joinTruncated(lost)} had no other replica to copy from`]

/** Omits the running reassignments that these moves take the place of, because they wait for a broker in `gone`. */
const omitReplacedMoves = (now: Survey, { moves }: ReplicaMovePlan, gone: readonly number[]): Survey => {
  const planned = new Map(moves.map((move) => [formatPartition(move), move.after]))
  const isReplaced = (running: OngoingReassignment) =>
    getTargetReplicas(running).some(
      (id) => gone.includes(id) && planned.get(formatPartition(running))?.includes(id) === false,
    )
  return { ...now, reassigning: mapKnown(now.reassigning, (all) => all.filter((each) => !isReplaced(each))) }
}

/** Counts the moves by state. One is done when exactly the planned replicas are in sync and no reassignment runs. */
const computeMoveProgress = (now: Survey, { moves }: ReplicaMovePlan) => {
  if (!hasFacts(now, 'partitions', 'reassigning')) return null
  const table = now.partitions.value
  const running = listMovingPartitions(now.reassigning.value)
  const idle = moves.filter((move) => !running.has(formatPartition(move)))
  const isAssigned = (move: ReplicaMove) => (table.find(move)?.replicas ?? []).join() === move.after.join()

  // A partition that is neither being moved nor at its destination had its reassignment refused or cancelled.
  const untouched = idle.filter((move) => !isAssigned(move)).map(formatPartition)
  const done = idle.filter(
    (move) => isAssigned(move) && move.after.every((id) => table.find(move)?.isr.includes(id)),
  ).length
  return { moving: moves.length - idle.length, untouched, done }
}

/**
 * Returns the guard that refuses while these partitions are being reassigned: a new request would replace that move.
 */
export const noReassignmentGuard = <T>(getPartitionNames: (target: T) => readonly string[]): Guard<T> =>
  defineGuard({
    name: 'MOVING',
    needs: ['reassigning'],
    protects: getPartitionNames,
    appliesTo: (target) => getPartitionNames(target).length > 0,
    check: (now, target) => {
      const names = new Set(getPartitionNames(target))
      const moves = now.reassigning.value.filter((move) => names.has(formatPartition(move)))
      if (moves.length === 0) return null
      const instead = adviseOnRunningMoves(now, moves)
      return buildRefusal('MOVING', 'a reassignment is already running for them', moves.map(formatPartition), instead)
    },
  })

const MOVE_WAIT_ASPECTS = ['members', 'brokers', 'partitions', 'reassigning', 'lagging', 'stalls'] as const

/** Returns a function that adds the new replicas which do not catch up, and their causes, to a task's progress. */
const createMoveStallReporter = (timeout: Millis) => {
  const reportGrowingLag = createGrowingLagReporter(timeout)
  // `false` means that the run was not started for stuck replicas, so a replica gets more time to make progress.
  const detectStalls = createStallDetector(false)
  return (now: Survey, moves: readonly ReplicaMove[], progress: TaskProgress): TaskProgress => {
    const names = new Set(moves.map(formatPartition))
    const isAwaited = ({ row }: ReplicaStall) => names.has(formatPartition(row))
    // A throttle is expected during these moves, so it counts as a stall only if the replica has copied nothing for too
    // long.
    const isStalled = ({ cause, timedOutAfter }: ReplicaStall) => cause !== 'throttle' || timedOutAfter !== undefined
    const stalls = detectStalls(now).filter((stall) => isAwaited(stall) && isStalled(stall))
    return reportGrowingLag(now, reportStalls(now, progress, stalls, isAwaited))
  }
}

interface MoveOptions {
  /** Resolves to the plan as it applies now, if the reason for some of its moves may be gone. */
  readonly revise?: (world: ReadWorld) => Promise<TaskResolution<ReplicaMovePlan>>
  readonly guards?: readonly Guard<ReplicaMovePlan>[]
  readonly gone?: readonly number[]
}

export const moveReplicas = (
  plan: Decision<ReplicaMovePlan>,
  { revise, guards = [], gone = [] }: MoveOptions = {},
): Task => {
  /** The partitions that the controller has refused to move in this process, with its errors. */
  let refused: ReadonlyMap<string, string> = new Map()
  const deadline = minutes(600)
  const addStalls = createMoveStallReporter(deadline)
  const notMoving = noReassignmentGuard<ReplicaMovePlan>(({ moves }) => moves.map(formatPartition))
  return act<ReplicaMovePlan>({
    id: 'move-replicas',
    title: 'Move the replicas',
    brief: true,
    why: 'Until every partition has all its replicas again, the next failure can lose records.',
    effect: 'change',
    aspects: MOVE_WAIT_ASPECTS,
    budget: { expected: minutes(10), deadline },
    guards: [
      hasQuorumGuard(),
      { ...notMoving, check: (now, target) => notMoving.check(omitReplacedMoves(now, target, gone), target) },
      ...guards,
    ],
    resolve: async (world) => {
      const now = await world.survey(MOVE_ASPECTS)
      const progress = computeMoveProgress(now, plan.value())
      if (plan.value().moves.length === 0 || progress?.done === plan.value().moves.length)
        return { nothing: 'every replica is already on its new broker' }
      return revise?.(world) ?? { target: plan.value() }
    },
    preview: ({ moves }, commands) => ({
      sentence: `reassign ${moves.length} partitions`,
      changes: moves.slice(0, 50).map(formatReplicaMove),
      commands: [formatReassignCommand(commands, moves.map(toPlannedAssignment))],
    }),
    act: async (world, { moves }, signal) => {
      refused = await world.change.kafka.reassign(moves.map(toPlannedAssignment), signal)
      if (refused.size > 0) throw new KdrError(describeRefusedMoves(refused), { code: 'reassignment-refused' })
    },
    expect: (now, { moves }) => projectReassigned(now, moves),
    done: (now, target) => {
      const progress = computeMoveProgress(omitReplacedMoves(now, target, gone), target)
      if (progress === null)
        return { state: 'unknown', detail: 'the partitions or their reassignments could not be read' }

      const measure = { done: progress.done, total: target.moves.length, unit: 'partitions moved' }
      if (progress.done === target.moves.length)
        return { state: 'done', detail: `${progress.done} partitions moved`, measure }

      // If no move runs although some are not made, the state is `not-started`, so that a retry requests them again. If
      // the controller has refused all of those, waiting cannot help.
      const isStalled = progress.moving === 0 && progress.untouched.length > 0
      const moved = `${progress.done} of ${target.moves.length} partitions moved`
      const detail = isStalled ? `${moved}, ${progress.untouched.length} are not moving` : moved
      const failure =
        isStalled && progress.untouched.every((name) => refused.has(name))
          ? { fatalReason: `${detail}; ${describeRefusedMoves(refused)}` }
          : {}

      const names = new Set(target.moves.map(formatPartition))
      const recordsLeft = countRecordsToCopy(now, ({ partition }) => names.has(partition))
      const state = isStalled ? 'not-started' : 'under-way'
      return addStalls(now, target.moves, { state, detail, measure, ...recordsLeft, ...failure })
    },
  })
}

export const describeRefusedMoves = (refused: ReadonlyMap<string, string>): string =>
  `${refused.size} partitions were refused: ${describeKafkaRefusals(refused)}`

/** Returns a function that removes the brokers that are still gone from a survey, so that only the rest is verified. */
export const excludeGoneBrokers =
  (outage: Decision<BrokerOutage>) =>
  (now: Survey): Survey => {
    const gone = listStillGone(now, outage.valueOrNull()?.gone ?? [])
    if (gone.length === 0) return now
    // Unread brokers stay unread in the result.
    const brokers = valueOrSafeChoice(now.brokers, [])
    // Also remove the nodes whose broker id is unknown. Once their replicas have moved, kdr can no longer match them to
    // a broker.
    const idless = new Set(hasFacts(now, 'members') ? listIdlessStoppedNodes(now).map(({ name }) => name) : [])
    const goneNodes = new Set([
      ...brokers.flatMap(({ id, member }) => (gone.includes(id) && member.known ? [member.value] : [])),
      ...outage
        .value()
        .dead.flatMap(({ broker, member }) => (gone.includes(broker) && idless.has(member) ? [member] : [])),
    ])

    return {
      ...now,
      brokers: mapKnown(now.brokers, (all) => all.filter(({ id }) => !gone.includes(id))),
      members: mapKnown(now.members, (all) => all.filter(({ name }) => !goneNodes.has(name))),
    }
  }

// The next task waits for reassignments that were already moving replicas off a lost broker. They restore the lost
// replicas, so kdr does not replace them.

/**
 * Returns the progress of these reassignments. One that has ended with a replica still on a lost broker was cancelled,
 * and fails the task.
 */
const checkMovesEnded = (now: Survey, moves: readonly ReplicaMove[], gone: readonly number[]): TaskProgress => {
  if (!hasFacts(now, 'partitions', 'reassigning'))
    return { state: 'unknown', detail: 'the partitions or their reassignments could not be read' }
  const running = listMovingPartitions(now.reassigning.value)
  const names = new Set(moves.map(formatPartition))
  const left = moves.filter((move) => running.has(formatPartition(move))).length
  const measure = { done: moves.length - left, total: moves.length, unit: 'partitions moved' }
  const detail = `${measure.done} of ${moves.length} reassignments have ended`
  if (left > 0)
    return { state: 'under-way', detail, measure, ...countRecordsToCopy(now, ({ partition }) => names.has(partition)) }

  const cancelled = listAllPartitions(now).filter(
    (row) => names.has(formatPartition(row)) && row.replicas.some((id) => gone.includes(id)),
  )
  if (cancelled.length === 0) return { state: 'done', detail, measure }

  const text = `${joinTruncatedBy(cancelled, formatPartition)} did not move: its reassignment was cancelled`
  return { state: 'not-started', detail: text, fatalReason: `${text}; start a new run with --gone ${gone.join(',')}` }
}

/** Builds the task that waits for the reassignments which were already moving replicas off the brokers in `gone`. */
export const waitForRunningMoves = (gone: readonly number[]): Task => {
  const deadline = minutes(60)
  const addStalls = createMoveStallReporter(deadline)
  return waitFor<Pick<ReplicaMovePlan, 'moves'>>({
    id: 'await-moves',
    title: 'Wait for reassignments that were already under way',
    why: 'These reassignments already move replicas off the lost brokers. kdr does not replace them.',
    aspects: MOVE_WAIT_ASPECTS,
    budget: { expected: minutes(10), deadline },
    resolve: async (world) => {
      if (gone.length === 0) return { nothing: 'no broker is given up' }
      const now = await world.survey(RUNNING_MOVE_ASPECTS)
      if (!hasFacts(now, 'partitions', 'reassigning')) return explainUnread(now, 'partitions', 'reassigning')
      const moves = listRunningMovesAway(now, gone)
      return moves.length === 0 ? { nothing: 'no other reassignment is under way' } : { target: { moves } }
    },
    preview: ({ moves }, commands) => ({
      sentence: `wait until ${joinTruncated(moves.map(formatPartition))} has moved`,
      commands: [commands.kafka('kafka-reassign-partitions', ['--list'])],
    }),
    expect: (now, { moves }) => projectReassigned(now, moves),
    done: (now, { moves }) => addStalls(now, moves, checkMovesEnded(now, moves, gone)),
  })
}

/**
 * Returns the running reassignments that include a broker which is still gone, and so can never end. Those that only
 * move replicas off that broker are left out. So are those whose added replicas have the only complete log: the
 * planned moves, an election or the empty start end them.
 */
const listStuckReassignments = (
  now: SurveyWith<'partitions' | 'reassigning'>,
  declared: readonly number[],
): readonly OngoingReassignment[] => {
  const gone = listStillGone(now, declared)
  const leaving = new Set(listRunningMovesAway(now, gone).map(formatPartition))
  return now.reassigning.value.filter(
    (each) =>
      each.replicas.some((id) => gone.includes(id)) &&
      !leaving.has(formatPartition(each)) &&
      isSafeToCancel(now.partitions.value, each, gone),
  )
}

interface CancelTarget {
  readonly partitions: readonly TopicPartition[]
}

/** Another reassignment of a partition, with which its planned election works too. */
interface AlternativeMove extends TopicPartition {
  readonly replicas: readonly number[]
}

/** KRaft cancels no reassignment that leaves the ISR empty (PartitionReassignmentRevert), but accepts a new order. */
const adviseOnRefusedCancellations = (
  commands: PlatformCommands,
  alternatives: readonly AlternativeMove[],
  errors: ReadonlyMap<string, string>,
): { readonly hint?: Message } => {
  const refused = alternatives.filter((each) =>
    errors.get(formatPartition(each))?.includes('INVALID_REPLICA_ASSIGNMENT'),
  )
  if (refused.length === 0) return {}
  return {
    hint: advise`KRaft cancels no reassignment of a partition without an ISR. Put the replica with the most records first
      instead: ${shellLine(formatReassignCommand(commands, refused, '--execute --additional'))};
      then repeat this recovery, which elects that replica`,
  }
}

interface CancelTaskSpec extends Pick<WriteTaskSpec<CancelTarget>, 'id' | 'title' | 'why' | 'resolve'> {
  readonly listAlternatives?: () => readonly AlternativeMove[]
}

const buildCancelTask = (
  { listAlternatives = () => [], ...spec }: CancelTaskSpec,
  guards: readonly Guard<CancelTarget>[] = [],
): Task =>
  act<CancelTarget>({
    ...spec,
    effect: 'change',
    aspects: ['partitions', 'reassigning'],
    budget: { expected: seconds(3) },
    guards: [hasQuorumGuard(), ...guards],
    preview: ({ partitions }, commands) => {
      const cancellations = partitions.map((each) => ({ ...each, replicas: [] }))
      return {
        sentence: `cancel the reassignment of ${joinTruncated(partitions.map(formatPartition))}`,
        changes: ['their replicas are assigned as before the reassignment', 'Kafka deletes the added replicas'],
        commands: [formatReassignCommand(commands, cancellations, '--cancel')],
      }
    },
    act: async (world, { partitions }, signal) => {
      // A reassignment without replicas cancels the one that is running.
      const cancellations = partitions.map((each) => ({ ...each, replicas: null }))
      const errors = [...(await world.change.kafka.reassign(cancellations, signal))].filter(
        ([, error]) => error !== 'NO_REASSIGNMENT_IN_PROGRESS',
      )
      if (errors.length > 0)
        throw new KdrError(`${errors.length} reassignments could not be cancelled: ${describeKafkaRefusals(errors)}`, {
          code: 'reassignment-refused',
          ...adviseOnRefusedCancellations(world.platform.commands, listAlternatives(), new Map(errors)),
        })
    },
    expect: (now, { partitions }) => projectCancelledMoves(now, partitions),
    done: (now, { partitions }) => {
      if (!now.reassigning.known)
        return { state: 'unknown', detail: `running reassignments could not be read: ${now.reassigning.why}` }
      const running = listMovingPartitions(now.reassigning.value)
      const left = partitions.filter((each) => running.has(formatPartition(each))).length
      return left === 0
        ? { state: 'done', detail: `${partitions.length} cancelled` }
        : { state: 'not-started', detail: `${left} are still running` }
    },
  })

/**
 * Lists the brokers on whose absence these cancellations rely. A reassignment that still waits for one lost broker does
 * not rely on another that has returned.
 */
const listAwaitedByCancelled = (now: Survey, { partitions }: CancelTarget, gone: readonly number[]) => {
  if (!hasFacts(now, 'partitions', 'reassigning')) return gone
  const stillGone = listStillGone(now, gone)
  const stuck = listMovingPartitions(listStuckReassignments(now, gone))
  const names = new Set(partitions.map(formatPartition))
  return now.reassigning.value
    .filter((each) => names.has(formatPartition(each)))
    .flatMap((each) => each.replicas.filter((id) => stillGone.includes(id) || !stuck.has(formatPartition(each))))
}

/** Builds the task that cancels the reassignments which wait for a broker that is still gone. */
export const cancelStuckMoves = (lost: Pick<Decision<GoneBrokers>, 'value'>): Task =>
  buildCancelTask(
    {
      id: 'cancel-moves',
      title: 'Cancel reassignments that wait for a lost broker',
      why: 'These reassignments can never end. kdr cancels them, then moves the partitions to live brokers.',
      resolve: async (world) => {
        if (lost.value().gone.length === 0) return { nothing: 'no broker is given up' }
        const now = await world.survey(RUNNING_MOVE_ASPECTS)
        if (!now.reassigning.known && isProjected(now))
          return { nothing: 'kdr reads the reassignments once a broker answers' }
        if (!hasFacts(now, 'reassigning', 'partitions')) return explainUnread(now, 'reassigning', 'partitions')
        const gone = resolveStillGone(now, lost.value())
        if (!('target' in gone)) return gone

        const partitions = listStuckReassignments(now, lost.value().gone).map(({ topic, partition }) => ({
          topic,
          partition,
        }))
        return partitions.length === 0
          ? { nothing: 'no reassignment waits for a lost broker' }
          : { target: { partitions } }
      },
    },
    [stillGoneGuard(lost.value, (target, now) => listAwaitedByCancelled(now, target, lost.value().gone))],
  )

interface PlannedLeader {
  readonly name: string
  readonly leader: number
  /** The replica order that the election needs, or null if it needs no change, and so no reassignment is in its way. */
  readonly reordered: readonly number[] | null
}

/**
 * Builds the task that cancels the reassignments which prevent the planned elections. Cancelling deletes the replicas
 * that a reassignment has added, so the task keeps a reassignment if the planned leader is one of those.
 */
export const cancelMovesBeforeElection = (plan: (world: ReadWorld) => Promise<readonly PlannedLeader[]>): Task => {
  let alternatives: readonly AlternativeMove[] = []
  return buildCancelTask({
    id: 'cancel-leaderless-moves',
    title: 'Cancel reassignments that prevent an election',
    why: 'Without a leader they never end, and Kafka would elect a replica that lacks records. Start them again later.',
    listAlternatives: () => alternatives,
    resolve: async (world) => {
      const now = await world.survey(RUNNING_MOVE_ASPECTS)
      if (!now.reassigning.known)
        return findMissedFact(now, 'reassigning') ?? { nothing: 'kdr reads the reassignments once a broker answers' }
      const moves = now.reassigning.value
      const elections = moves.length === 0 ? [] : await plan(world)
      const leaders = new Map(
        elections.filter(({ reordered }) => reordered !== null).map(({ name, leader }) => [name, leader]),
      )
      alternatives = moves.flatMap((move) => {
        const { topic, partition, adding } = move
        const leader = leaders.get(formatPartition(move))
        if (leader === undefined || adding.includes(leader)) return []
        return { topic, partition, replicas: unique([leader, ...getTargetReplicas(move)]) }
      })
      if (alternatives.length === 0) return { nothing: 'no reassignment prevents an election' }
      return { target: { partitions: alternatives.map(({ topic, partition }) => ({ topic, partition })) } }
    },
  })
}
