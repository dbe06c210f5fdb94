// Repairs replicas on running brokers, with Kafka's own requests and without stopping a broker. The three tasks:
// - `moveLeadersOffDamage` gives the leadership to a replica whose copy is not damaged.
// - `restartDeadCleaners` makes a broker start its log cleaner again.
// - `fetchReplicasAgain` removes a replica from a partition and adds it back, so that the broker copies it again.
//
// A "copy" is the log that one broker has of a partition, and a "refetch" is the planned deletion of such copies.

import { compact } from '../../collections.ts'
import type { WriteTaskSpec } from '../../engine/task/kinds.ts'
import {
  act,
  type Decision,
  doneWith,
  type Guard,
  nothingUnless,
  type Task,
  type TaskResolution,
} from '../../engine/task.ts'
import { errorMessage, KdrError } from '../../errors.ts'
import { isBrokerUp } from '../../judgement/brokers/status.ts'
import { buildRefusal, buildUnknownRefusal, joinTruncated, joinTruncatedBy } from '../../judgement/findings.ts'
import { defineGuard } from '../../judgement/guards/define.ts'
import { hasQuorumGuard } from '../../judgement/guards/start-stop.ts'
import { toEpochKey } from '../../judgement/loss/measure.ts'
import { describeTrimmedReplica } from '../../judgement/loss/removed-segments.ts'
import {
  doesCoordinatorServe,
  findCoordinatorState,
  isLoadConfirmedByLog,
} from '../../judgement/plans/failed-coordinators.ts'
import { createLinkWatch } from '../../judgement/plans/link-progress.ts'
import {
  createDeletionCheck,
  type LeaderChange,
  type ReplicaRefetch,
  type ReplicaRepairPlan,
} from '../../judgement/plans/replica-repairs.ts'
import { adviseNetworkCheck, adviseOnStalledLinks } from '../../judgement/plans/stalled-links.ts'
import {
  describeStallFindings,
  findRow,
  listDeadCleaners,
  type ReplicaStall,
} from '../../judgement/plans/stalled-replicas.ts'
import { findUnreadLog } from '../../judgement/unread-facts.ts'
import { kdr } from '../../model/advice.ts'
import { nameBrokers } from '../../model/broker-names.ts'
import { findCoordinatorKind } from '../../model/coordinators.ts'
import { explainUnread, hasFacts, listAllBrokerIds } from '../../model/facts.ts'
import { MIN_ISR_GUARD } from '../../model/guards.ts'
import { formatAlterConfigCommand } from '../../model/kafka-tools.ts'
import { CLEANER_BACKOFF } from '../../model/left-changes.ts'
import { ELR_ERASURE_WARNING, formatPartition, getEffectiveMinIsr } from '../../model/partitions.ts'
import { findBrokerNode, STANDARD_ASPECTS, type Survey } from '../../model/survey.ts'
import { callWithin } from '../../ports/async.ts'
import type { TopicPartition } from '../../ports/kafka.ts'
import { poll } from '../../ports/retry.ts'
import type { ReadWorld, WriteWorld } from '../../ports/world.ts'
import {
  isProjected,
  projectNode,
  projectPreferredLeaders,
  projectReassigned,
  projectReplicaOrders,
} from '../../survey/projection.ts'
import { checkLeaderRecords } from '../../survey/stalls.ts'
import { minutes, plural, seconds } from '../../units.ts'
import { surveyUntil } from '../polling.ts'
import { createLeaderStarts } from '../replicas/log-starts.ts'
import { readLeaderEpochEndOffsets } from '../replicas/replica-disks.ts'
import { describeKafkaRefusals, formatElectionCommand, formatReassignCommand } from '../tool-commands.ts'
import { reorderReplicas } from './elect-replica.ts'
import { electInBatches } from './preferred-leaders.ts'
import { noReassignmentGuard } from './reassign.ts'

/** How long brokers may take to act on a change of the controller. */
const PROPAGATION = { every: seconds(0.2), timeout: seconds(30) }
/** The most partitions that a question to the operator lists. */
const MAX_LISTED = 20

export type ReplicaAssignment = TopicPartition & { readonly replicas: readonly number[] }

const toAssignment = ({ topic, partition }: TopicPartition, replicas: readonly number[]): ReplicaAssignment => ({
  topic,
  partition,
  replicas,
})

const without = (ids: readonly number[], removed: readonly number[]): readonly number[] =>
  ids.filter((id) => !removed.includes(id))

/** Reassigns the partitions. Throws `reassignment-refused` if Kafka refuses any. */
export const assignReplicas = async (world: WriteWorld, all: readonly ReplicaAssignment[], signal: AbortSignal) => {
  const refused = await world.change.kafka.reassign(all, signal)
  if (refused.size > 0) throw new KdrError(describeKafkaRefusals(refused), { code: 'reassignment-refused' })
}

const unreadablePartitions = (why: string) => ({ unknown: `the partitions could not be read: ${why}` })

interface OrderedLeaderMove extends LeaderChange {
  /** The replica order before the move. */
  readonly replicas: readonly number[]
  /** The new replica order. The old leader comes last, so that no election prefers it. */
  readonly order: readonly number[]
}

interface LeaderMoveSpec extends Pick<WriteTaskSpec<unknown>, 'id' | 'title' | 'why' | 'requires'> {
  readonly planMoves: (world: ReadWorld) => Promise<TaskResolution<readonly LeaderChange[]>>
  /** What the operator should know before the answer. */
  readonly listNotes: (moves: readonly LeaderChange[]) => readonly string[]
}

/** Builds a task that puts the old leader last in the order of the replicas, and elects the new one. */
export const buildLeaderMoveTask = ({ planMoves, listNotes, ...spec }: LeaderMoveSpec): Task =>
  act<{ readonly moves: readonly OrderedLeaderMove[] }>({
    ...spec,
    effect: 'change',
    aspects: ['partitions'],
    budget: { expected: seconds(5) },
    guards: [hasQuorumGuard(), noReassignmentGuard(({ moves }) => moves.map(formatPartition))],
    resolve: async (world) => {
      const planned = await planMoves(world)
      if (!('target' in planned)) return planned
      const now = await world.survey()
      if (!hasFacts(now, 'partitions')) return explainUnread(now, 'partitions')
      const moves = planned.target.flatMap((move) => {
        const { replicas = [], leader } = findRow(now, move) ?? {}
        // The move is needed while the old leader leads, or is the preferred leader.
        if (leader !== move.from && replicas[0] !== move.from) return []
        const order = [move.to, ...without(replicas, [move.to, move.from]), move.from]
        return replicas.includes(move.to) ? [{ ...move, replicas, order }] : []
      })
      if (moves.length === 0) return { nothing: 'other brokers lead already' }

      const successors = isProjected(now)
        ? []
        : moves.map(({ topic, partition, to }) => ({ topic, partition, broker: to }))
      const trimmed = await createLeaderStarts().findRunning(world, now, successors)
      if (!trimmed.known) return { unknown: `kdr could not read where the logs begin: ${trimmed.why}` }
      if (trimmed.value.length === 0) return { target: { moves } }
      return {
        blocked: `${joinTruncatedBy(trimmed.value, describeTrimmedReplica, 3)}. As leader, it would delete them everywhere`,
        hint: "keep a copy of the leader's folder, then elect a leader with kafka-leader-election yourself",
      }
    },
    preview: ({ moves }, commands) => ({
      sentence: `make ${joinTruncatedBy(moves, (each) => `broker ${each.to} leader of ${formatPartition(each)}`, 3)}`,
      changes: [...listNotes(moves), 'clients follow within seconds'],
      commands: [
        formatReassignCommand(
          commands,
          moves.map((each) => toAssignment(each, each.order)),
        ),
        formatElectionCommand(commands, 'preferred', moves),
      ],
    }),
    act: async (world, { moves }, signal) => {
      const orders = moves.map((each) => toAssignment(each, each.order))
      const refused = await reorderReplicas(world, orders, signal)
      if (refused.size > 0) throw new KdrError(describeKafkaRefusals(refused), { code: 'reassignment-refused' })
      // Repeat the election, because it has no effect until the controller has finished the reassignment.
      let pending = moves
      const elect = async () => {
        await electInBatches(world, pending, signal)
        const now = await world.survey(['partitions'])
        pending = pending.filter((each) => findRow(now, each)?.leader === each.from)
        return pending.length === 0
      }
      await poll(world.clock, elect, { ...PROPAGATION, until: Boolean, signal })
    },
    expect: (now, { moves }) => {
      const orders = moves.map((each) => toAssignment(each, each.order))
      return projectPreferredLeaders(projectReplicaOrders(now, orders), moves)
    },
    done: (now, { moves }) => {
      if (!now.partitions.known) return { state: 'unknown', detail: unreadablePartitions(now.partitions.why).unknown }
      const left = moves.filter((each) => {
        const row = findRow(now, each)
        return row !== undefined && [row.leader, row.replicas[0]].includes(each.from)
      })
      return left.length === 0
        ? { state: 'done', detail: `${joinTruncatedBy(moves, formatPartition)}: another replica leads` }
        : { state: 'not-started', detail: `the old leader still leads ${joinTruncatedBy(left, formatPartition)}` }
    },
  })

export const moveLeadersOffDamage = (plan: Decision<ReplicaRepairPlan>): Task =>
  buildLeaderMoveTask({
    id: 'leave-damaged-copies',
    title: 'Move leadership off damaged copies',
    why: 'Followers and consumers cannot read past the damage. Another replica in sync has the same records.',
    planMoves: async () =>
      plan.value().moves.length === 0 ? { nothing: 'no leader has a damaged copy' } : { target: plan.value().moves },
    listNotes: (moves) => moves.slice(0, MAX_LISTED).map(({ because }) => because),
  })

/** Restarts a broker's cleaner threads by changing a setting of the cleaner, and then changing it back. */
const restartLogCleaner = async (world: WriteWorld, broker: number, signal: AbortSignal): Promise<void> => {
  const { key, defaultValue } = CLEANER_BACKOFF
  const resource = { type: 'broker', name: String(broker) } as const
  const readValue = async () => {
    const configs = (await world.kafka.configs('broker', [resource.name], [key], signal)).get(resource.name)
    if (configs?.known !== true) throw new Error(`${key} of broker ${broker} could not be read: ${configs?.why}`)
    return configs.value.get(key) ?? defaultValue
  }

  const dynamicSettings = await world.backup.brokerSettings(signal)
  if (!dynamicSettings.known)
    throw new Error(`the settings of broker ${broker} could not be read: ${dynamicSettings.why}`)
  const brokerOverride = dynamicSettings.value.find((each) => each.broker === broker)?.configs[key] ?? null
  const before = await readValue()
  const changed = String(Number(before) + 1)
  // Each pair has the value to set, and the value that the broker should then report. Setting null removes the
  // override, if the broker had none before.
  for (const [value, effective] of [
    [changed, changed],
    [brokerOverride, before],
  ] as const) {
    await world.change.kafka.alterConfigs(resource, { [key]: value }, signal)
    await poll(world.clock, readValue, { ...PROPAGATION, until: (current) => current === effective, signal })
  }
}

export const restartDeadCleaners = (): Task =>
  act<{ readonly brokers: readonly number[]; readonly because: string }>({
    id: 'restart-cleaners',
    title: 'Start dead log cleaners again',
    brief: true,
    why: 'Without its cleaner a broker compacts nothing. Its disk fills, and consumer groups take long to load.',
    effect: 'change',
    aspects: ['members', 'brokers', 'partitions', 'all-signals'],
    budget: { expected: seconds(5) },
    guards: [hasQuorumGuard()],
    resolve: async (world) => {
      const now = await world.survey()
      if (!hasFacts(now, 'members', 'brokers')) return explainUnread(now, 'members', 'brokers')
      // `instead` is the advice for a cleaner that a restart cannot repair. It is null if a restart may help.
      const dead = listDeadCleaners(now).filter(({ instead }) => instead === null)
      if (dead.length === 0)
        return nothingUnless(
          findUnreadLog(now, listAllBrokerIds(now)),
          'no log shows a cleaner that a new start could help',
        )
      return { target: { brokers: dead.map(({ broker }) => broker), because: describeStallFindings(dead) } }
    },
    preview: ({ brokers, because }, commands) => ({
      sentence: `start the log cleaner of ${nameBrokers(brokers)} again`,
      changes: [because, `kdr changes ${CLEANER_BACKOFF.key} by 1 ms, and back; the broker keeps serving`],
      // The commands are for a broker with the default value. kdr itself puts a broker's own value back.
      commands: brokers.flatMap((id) =>
        ['15001', null].map((value) =>
          formatAlterConfigCommand(commands, { type: 'broker', name: `${id}` }, { [CLEANER_BACKOFF.key]: value }),
        ),
      ),
    }),
    act: async (world, { brokers }, signal) => {
      for (const broker of brokers) await restartLogCleaner(world, broker, signal)
    },
    expect: (now, { brokers }) =>
      compact(brokers.map((id) => findBrokerNode(now, id))).reduce(
        (after, { name, replicaEvents = [] }) =>
          projectNode(after, name, { replicaEvents: replicaEvents.filter(({ kind }) => kind !== 'cleaner-died') }),
        now,
      ),
    done: doneWith(['brokers'], (now, { brokers }) => {
      const unread = brokers.filter((id) => findBrokerNode(now, id)?.replicaEvents === undefined)
      if (unread.length > 0) return { state: 'unknown', detail: `the log of ${nameBrokers(unread)} could not be read` }
      const dead = listDeadCleaners(now).filter(({ broker, instead }) => brokers.includes(broker) && instead === null)
      // If the cleaner dies again and a restart cannot help, this task passes. A later check reports that cleaner.
      return dead.length === 0
        ? { state: 'done', detail: `${nameBrokers(brokers, 'has', 'have')} started a new cleaner` }
        : { state: 'not-started', detail: describeStallFindings(dead) }
    }),
  })

interface PlannedRefetch extends ReplicaRefetch {
  /** The replicas that keep their copies. */
  readonly kept: readonly number[]
}

interface RefetchTarget {
  readonly refetches: readonly PlannedRefetch[]
}

/**
 * Refuses to delete a replica unless the remaining ones are in sync, include the leader, and satisfy
 * min.insync.replicas.
 */
const keptCopiesGuard: Guard<RefetchTarget> = defineGuard({
  name: MIN_ISR_GUARD,
  needs: ['partitions', 'brokers'],
  protects: ({ refetches }) => refetches.map(formatPartition),
  check: (now, { refetches }) => {
    const { partitions } = now
    for (const { brokers, kept, ...at } of refetches) {
      const [row, name] = [findRow(now, at), formatPartition(at)]
      if (
        row === undefined ||
        !kept.includes(row.leader) ||
        !kept.every((id) => row.isr.includes(id) && isBrokerUp(now, id))
      )
        return buildRefusal(
          MIN_ISR_GUARD,
          `${nameBrokers(kept)} must lead ${name} and be in sync`,
          [name],
          kdr('diagnose'),
        )

      // Kafka may refuse to assign a replica to a broker that is down.
      const down = brokers.filter((id) => row.replicas.includes(id) && !isBrokerUp(now, id))
      if (down.length > 0)
        return buildUnknownRefusal(MIN_ISR_GUARD, `${nameBrokers(down)} must be up to fetch ${name} again`, [name])

      // Deleting replicas that are not in sync does not shrink the ISR.
      if (!brokers.some((id) => row.isr.includes(id))) continue

      const minIsr = getEffectiveMinIsr(partitions.value, row, 'highest')
      if (!minIsr.known)
        return buildUnknownRefusal(MIN_ISR_GUARD, `min.insync.replicas could not be read: ${minIsr.why}`, [name])
      if (kept.length < minIsr.value) {
        const because = `without ${nameBrokers(brokers)} the ISR would be below min.insync.replicas`
        const instead = `lower its min.insync.replicas for now, then resume. ${ELR_ERASURE_WARNING}`
        return buildRefusal(MIN_ISR_GUARD, because, [name], instead)
      }
    }
    return null
  },
})

const REPAIR_REQUEST_TIMEOUT_MS = seconds(30)

/** Reads the leader's whole copy. Returns why it cannot be relied on, or null if every batch is intact. */
const findDoubtAboutLeader = async (world: ReadWorld, at: TopicPartition): Promise<string | null> => {
  const call = <T>(request: (signal: AbortSignal) => Promise<T>) =>
    callWithin(world.clock, REPAIR_REQUEST_TIMEOUT_MS, request)
  const readOffset = async (kind: 'log-start' | 'high-watermark') => {
    const [answer] = await call((signal) => world.kafka.offsets({ kind }, [at], signal))
    if (answer?.offset.known !== true) throw new Error(answer?.offset.why)
    return answer.offset.value
  }
  try {
    const [start, end] = [await readOffset('log-start'), await readOffset('high-watermark')]
    for (let offset = start; offset < end;) {
      const measure = { done: Number(offset - start), total: Number(end - start), unit: 'records' }
      world.reportProgress({ detail: `checking the leader's copy of ${formatPartition(at)}`, measure })
      const result = await call((signal) => checkLeaderRecords(world.backup, at, offset, signal))
      if ('damage' in result) return result.damage
      if (result.next <= offset) return `it has no record at offset ${offset}`
      offset = result.next
    }
    return null
  } catch (error) {
    return `kdr cannot read it: ${errorMessage(error)}`
  }
}

/**
 * Checks that the leader has every record of the replicas that kdr would delete. After an unclean election, a follower
 * that failed to truncate its log may have the only copy of some records. Returns null if the leader has them all.
 * Otherwise it returns a sentence about what the leader lacks, or why kdr cannot tell.
 */
const findRecordsLeaderLacks = async (
  world: ReadWorld,
  { topic, partition, brokers }: ReplicaRefetch,
  leaderEpoch: number,
) => {
  const at = { topic, partition }
  for (const broker of brokers) {
    const ask = async (kind: 'local-end' | 'local-epoch') =>
      (
        await callWithin(world.clock, REPAIR_REQUEST_TIMEOUT_MS, (signal) =>
          world.kafka.offsets({ kind, broker }, [at], signal),
        )
      )[0]

    // An empty copy reports no epoch, nor does any copy before Kafka 3.0. Use the leader's current epoch then.
    const [end, epoch] = [(await ask('local-end'))?.offset, (await ask('local-epoch'))?.leaderEpoch ?? leaderEpoch]
    if (end?.known !== true) return `kdr cannot compare it: ${end?.why}`

    const ends = await readLeaderEpochEndOffsets(world, [{ ...at, epoch }], 3)
    const leaderEpochEnd = ends.get(toEpochKey(formatPartition(at), epoch))?.end ?? -1
    if (leaderEpochEnd < 0) return `it does not say where leader epoch ${epoch} ends`
    if (leaderEpochEnd < end.value)
      return `it may lack offsets ${leaderEpochEnd} to ${end.value - 1n} of leader epoch ${epoch}`
  }
  return null
}

/**
 * Waits until the brokers have dropped the removed replicas. If kdr added a replica back too soon, its broker could
 * learn of both changes at once, and would keep the old folder.
 */
const waitUntilRemoved = async (world: WriteWorld, refetches: readonly PlannedRefetch[], signal: AbortSignal) => {
  const listNotRemoved = async () => {
    const now = await world.survey(['partitions', 'reassigning'])
    if (!hasFacts(now, 'partitions', 'reassigning')) return refetches.map(formatPartition)
    const moving = new Set(now.reassigning.value.map(formatPartition))
    const notRemoved: string[] = []
    for (const broker of new Set(refetches.flatMap(({ brokers }) => brokers))) {
      const ofBroker = refetches.filter(({ brokers }) => brokers.includes(broker))
      // A broker that still reports a log end offset still has the replica.
      for (const { offset, ...at } of await world.kafka.offsets({ kind: 'local-end', broker }, ofBroker, signal))
        if (offset.known || moving.has(formatPartition(at)) || findRow(now, at)?.replicas.includes(broker) !== false)
          notRemoved.push(`${formatPartition(at)} on broker ${broker}`)
    }
    return notRemoved
  }
  const notRemoved = await poll(world.clock, listNotRemoved, {
    ...PROPAGATION,
    until: (left) => left.length === 0,
    signal,
  })
  if (notRemoved.length > 0)
    throw new KdrError(`${joinTruncated(notRemoved)} was not removed`, { code: 'replica-not-removed' })
}

/**
 * Checks a planned refetch against the current state, and adds the replicas that stay. Returns null if it is no longer
 * needed, because the replicas have caught up or the partition was reassigned.
 */
const toPlannedRefetch = (now: Survey, refetch: ReplicaRefetch): PlannedRefetch | null => {
  const { replicas: current = [], isr = [] } = findRow(now, refetch) ?? {}
  if (refetch.cause === 'behind' && without(refetch.brokers, isr).length === 0) return null
  const kept = without(current, refetch.brokers)
  const planned = without(refetch.replicas, refetch.brokers)
  // The other replicas must still be exactly those of the plan.
  return kept.length > 0 && kept.length === planned.length && without(kept, planned).length === 0
    ? { ...refetch, kept }
    : null
}

/**
 * Watches throttled replicas for up to a minute. Returns those whose broker has copied no records at all from their
 * leader in that time.
 */
const listUnmoved = async (world: ReadWorld, first: Survey, throttled: readonly ReplicaStall[]) => {
  if (throttled.length === 0) return []
  // A "link" is the connection over which one broker copies from one leader.
  const watchLinks = createLinkWatch()
  const listStillUnmoved = (now: Survey) => {
    const hasMoved = watchLinks(now)
    return throttled.filter(({ broker, row }) => !hasMoved(broker, row.leader))
  }

  // The first survey is the starting point against which the later ones show progress.
  watchLinks(first)
  const last = await surveyUntil(world, (now) => listStillUnmoved(now).length === 0, {
    aspects: [...STANDARD_ASPECTS, 'lagging'],
    every: seconds(2),
    timeout: minutes(1),
    onWait: () => world.reportProgress({ detail: 'watching whether throttled replicas make progress' }),
  })

  // A dry run gets the same survey each time, so it cannot see progress, and must not report a stall.
  return last === first ? [] : listStillUnmoved(last)
}

const describeRefetch = (each: PlannedRefetch): string => `${formatPartition(each)} on ${nameBrokers(each.brokers)}`

const isCoordinatorCopy = ({ topic, cause }: ReplicaRefetch): boolean =>
  cause !== 'behind' && findCoordinatorKind(topic) !== undefined

const describePostponed = (count: number): readonly string[] =>
  count === 0 ? [] : [`kdr deletes ${plural(count, 'more copy', 'more copies')} only after records have arrived here`]

/**
 * Builds the task that deletes replicas and has their brokers fetch them again. Before it deletes one, it checks that:
 * 1. a broker's log still shows that the problem lies in that replica itself;
 * 2. the broker can copy from the leader, so that the replica will come back;
 * 3. the leader has all records of that replica, and that the leader's copy is intact if it is the only other one;
 * 4. the new coordinator answers, if the damaged copy is that of a former one. Its log or its records must also show
 *    that it could load everything.
 *
 * The same task removes the replica and adds it back, so that kdr never waits for an answer in between. The assignment
 * is the same before and after, so it cannot show whether the task has run. After a crash, kdr therefore offers the
 * task again for the replicas that still need it.
 */
export const fetchReplicasAgain = (plan: Decision<ReplicaRepairPlan>): Task => {
  /** The partitions, each with its leader, that have passed the checks. kdr does not read their records again. */
  const checkedLeaders = new Set<string>()
  let hasActed = false
  return act<RefetchTarget>({
    id: 'fetch-again',
    title: 'Fetch replicas again',
    brief: true,
    why: 'The broker deletes a copy that is damaged or that it has given up, and copies the partition from its leader.',
    effect: 'delete',
    optional: true,
    aspects: ['partitions', 'reassigning'],
    budget: { expected: seconds(10) },
    guards: [hasQuorumGuard(), noReassignmentGuard(({ refetches }) => refetches.map(formatPartition)), keptCopiesGuard],
    resolve: async (world) => {
      if (plan.value().refetches.length === 0) return { nothing: 'no replica has to be fetched again' }
      const coordinators = plan.value().refetches.some(isCoordinatorCopy) ? (['coordinators'] as const) : []
      const now = await world.survey([...STANDARD_ASPECTS, 'lagging', 'stalls', 'all-signals', ...coordinators])
      if (!hasFacts(now, 'partitions', 'reassigning', 'members', 'brokers'))
        return explainUnread(now, 'partitions', 'reassigning', 'members', 'brokers')

      // Leave out the refetches whose replicas a running reassignment is already adding back.
      const beingAdded = new Set(
        now.reassigning.value.flatMap((each) => each.adding.map((id) => `${formatPartition(each)} ${id}`)),
      )
      const planned = compact(plan.value().refetches.map((each) => toPlannedRefetch(now, each))).filter(
        (each) => !each.brokers.every((id) => beingAdded.has(`${formatPartition(each)} ${id}`)),
      )
      if (planned.length === 0) return { nothing: 'these replicas have caught up, or were reassigned' }
      // A dry run cannot predict logs and offsets.
      if (isProjected(now)) return { target: { refetches: planned } }
      if (!hasFacts(now, 'lagging')) return explainUnread(now, 'lagging')

      const checkDeletion = createDeletionCheck(now)
      const refetches = planned.filter((each) => checkDeletion(each).hasCause)
      if (refetches.length === 0)
        return nothingUnless(
          findUnreadLog(
            now,
            planned.flatMap(({ brokers }) => brokers),
          ),
          'no log shows a cause within these replicas any more',
        )

      const unmoved = await listUnmoved(
        world,
        now,
        refetches.flatMap((each) => checkDeletion(each).throttled),
      )
      if (unmoved.length > 0)
        return {
          blocked: `kdr deletes no replica while throttled ones from the same leader copy nothing: ${describeStallFindings(unmoved)}`,
          hint: `${adviseNetworkCheck(unmoved)}. If the network works, raise the throttle, or let these replicas catch up first`,
        }

      for (const each of refetches) {
        const row = findRow(now, each)
        // An interrupted run has already removed this replica, so there is nothing left to protect.
        if (row?.replicas.length === each.kept.length) continue
        // If kdr may not ask the coordinator, the plan has this copy only for a cause that needs no answer.
        const needsAnswer = isCoordinatorCopy(each) && findCoordinatorState(now, each)?.status !== 'not-checked'
        if (needsAnswer && !doesCoordinatorServe(now, each))
          return {
            unknown: `kdr keeps ${describeRefetch(each)} until the new coordinator answers`,
            hint: kdr('diagnose'),
          }
        const { stalled } = checkDeletion(each)
        if (stalled.length > 0)
          return {
            blocked: `kdr keeps ${describeRefetch(each)}, which it may be unable to fetch again: ${describeStallFindings(stalled)}`,
            hint: adviseOnStalledLinks(stalled),
          }

        const key = `${formatPartition(each)} ${row?.leader}`
        const isOnlyCopy = without(each.kept, each.damaged).length <= 1
        const mustRead = (isOnlyCopy || (needsAnswer && !isLoadConfirmedByLog(now, each))) && !checkedLeaders.has(key)
        const leaderProblem =
          (each.cause === 'behind' ? await findRecordsLeaderLacks(world, each, row?.leaderEpoch ?? -1) : null) ??
          (mustRead ? await findDoubtAboutLeader(world, each) : null)
        if (leaderProblem !== null)
          return {
            blocked: `${describeRefetch(each)} may have the last intact records; the leader's copy: ${leaderProblem}`,
            hint: `copy its folder to a safe place, then restart ${nameBrokers(each.brokers)}`,
          }
        checkedLeaders.add(key)
      }
      return { target: { refetches } }
    },
    challenge: ({ refetches }) => refetches.slice(0, 1).map(formatPartition).join(),
    preview: ({ refetches }, commands) => ({
      sentence: `delete ${joinTruncatedBy(refetches, describeRefetch, 3)}, and fetch it again`,
      changes: [
        ...refetches
          .slice(0, MAX_LISTED)
          .flatMap((each) => [each.because, `${formatPartition(each)} stays in sync on ${nameBrokers(each.kept)}`]),
        ...describePostponed(plan.valueOrNull()?.postponed ?? 0),
      ],
      commands: (['kept', 'replicas'] as const).map((list) =>
        formatReassignCommand(
          commands,
          refetches.map((each) => toAssignment(each, each[list])),
        ),
      ),
    }),
    act: async (world, { refetches }, signal) => {
      const assign = (list: 'kept' | 'replicas') =>
        assignReplicas(
          world,
          refetches.map((each) => toAssignment(each, each[list])),
          signal,
        )
      try {
        await assign('kept')
        await waitUntilRemoved(world, refetches, signal)
        // A cleaner forgets an uncleanable partition only if it restarts while the partition is removed.
        for (const broker of new Set(
          refetches.flatMap(({ brokers, cause }) => (cause === 'uncleanable' ? brokers : [])),
        ))
          await restartLogCleaner(world, broker, signal)
      } finally {
        // Assign the full list again even after an error, so that no partition stays without these replicas.
        await assign('replicas')
      }
      hasActed = true
    },
    expect: (now, { refetches }) =>
      projectReassigned(
        now,
        refetches.map((each) => ({ ...each, after: each.replicas })),
      ),
    done: (now, { refetches }) => {
      if (!now.partitions.known) return { state: 'unknown', detail: unreadablePartitions(now.partitions.why).unknown }
      if (!hasActed) return { state: 'not-started', detail: 'kdr has not seen the replicas leave and come back' }
      const left = refetches.filter(
        (each) => without(each.brokers, findRow(now, each)?.replicas ?? each.brokers).length > 0,
      )
      return left.length === 0
        ? { state: 'done', detail: `${plural(refetches.length, 'partition is', 'partitions are')} being fetched again` }
        : { state: 'under-way', detail: `${joinTruncatedBy(left, describeRefetch)} is not assigned again yet` }
    },
  })
}
