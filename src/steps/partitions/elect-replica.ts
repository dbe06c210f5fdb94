// Elects a replica of kdr's choice as leader, even from outside the last known ISR. Kafka has no request for that: a
// one-time unclean election (KIP-460) always takes the first live replica. So kdr:
// 1. cancels any reassignment of the partition, because it would prevent step 2;
// 2. puts the chosen replica first in the replica order;
// 3. requests the election, while the topic's unclean.leader.election.enable stays off;
// 4. restores the old order.
//
// `disks` has what the run has read of the replicas on the brokers' disks (see replica-disks.ts). A partition is
// "endangered" if a broker would lead it without all its records.

import { compact, inChunks, sumBy } from '../../collections.ts'
import {
  act,
  forEach,
  type Guard,
  nothingUnless,
  type RunbookPart,
  type Task,
  type TaskResolution,
} from '../../engine/task.ts'
import { KdrError } from '../../errors.ts'
import { isOutOfService } from '../../judgement/brokers/status.ts'
import { buildRefusal, buildUnknownRefusal, joinTruncated, joinTruncatedBy, sortIds } from '../../judgement/findings.ts'
import { defineGuard } from '../../judgement/guards/define.ts'
import { listCoStartedBrokers } from '../../judgement/guards/replicas.ts'
import { hasQuorumGuard } from '../../judgement/guards/start-stop.ts'
import { compareReplicas, describeIncompleteReplica } from '../../judgement/loss/compare-replicas.ts'
import { countElectionLoss } from '../../judgement/loss/elected-copy.ts'
import { lacksTieredEpochs } from '../../judgement/loss/tiering.ts'
import { listLiveReplicas } from '../../judgement/plans/unclean-election.ts'
import { findUnread, findUnreadForComparison } from '../../judgement/unread-facts.ts'
import { advise, asNext, kdr, type Message, shellLine } from '../../model/advice.ts'
import { nameBrokers } from '../../model/broker-names.ts'
import { hasFacts } from '../../model/facts.ts'
import { BLANK_DISK_GUARD } from '../../model/guards.ts'
import { formatPartition, type PartitionRow } from '../../model/partitions.ts'
import type { Survey } from '../../model/survey.ts'
import { askForRecordLoss } from '../../model/typed-answers.ts'
import type { TopicPartition } from '../../ports/kafka.ts'
import type { PlatformCommands } from '../../ports/platform.ts'
import { poll } from '../../ports/retry.ts'
import type { ReadWorld, WriteWorld } from '../../ports/world.ts'
import { projectElectedLeaders, projectReplicaOrders } from '../../survey/projection.ts'
import { minutes, plural, seconds } from '../../units.ts'
import type { BrokerStartInputs } from '../brokers/stop.ts'
import { surveyUntil } from '../polling.ts'
import type { ReplicaDisks } from '../replicas/replica-disks.ts'
import { describeKafkaRefusals, formatElectionCommand, formatReassignCommand } from '../tool-commands.ts'
import { cancelMovesBeforeElection, MAX_PARTITIONS_PER_REQUEST, noReassignmentGuard } from './reassign.ts'
import { formatLossTable, MAX_EXAMPLES } from './unclean-question.ts'

interface ChosenLeader extends TopicPartition {
  /** The replicas with the chosen one first, or null if the controller would elect it anyway. */
  readonly reordered: readonly number[] | null
}

interface ReplicaOrder extends TopicPartition {
  readonly replicas: readonly number[]
}

export const findPartitionRow = ({ partitions }: Survey, at: TopicPartition): PartitionRow | undefined =>
  partitions.known ? partitions.value.find(at) : undefined

const listReorderings = (choices: readonly ChosenLeader[]): readonly ReplicaOrder[] =>
  choices.flatMap(({ topic, partition, reordered }) =>
    reordered === null ? [] : [{ topic, partition, replicas: reordered }],
  )

/**
 * Changes the order of replicas, and waits until the brokers show it. A new order of the same replicas takes effect at
 * once, even without an ISR (KIP-455; ReplicationControlManager.changePartitionReassignment). Returns Kafka's error
 * for each partition that it has refused.
 */
export const reorderReplicas = async (
  world: WriteWorld,
  requested: readonly ReplicaOrder[],
  signal: AbortSignal,
): Promise<ReadonlyMap<string, string>> => {
  if (requested.length === 0) return new Map()
  const refused = await world.change.kafka.reassign(requested, signal)
  const orders = requested.filter((order) => !refused.has(formatPartition(order)))

  const hasNewOrder = async (): Promise<boolean> => {
    const { partitions } = await world.kafka.metadata(signal)
    // While a reassignment runs, the replicas that it removes follow the new ones.
    return orders.every((order) => order.replicas.every((id, at) => partitions.find(order)?.replicas[at] === id))
  }
  if (await poll(world.clock, hasNewOrder, { until: (yes) => yes, every: seconds(0.2), attempts: 50, signal }))
    return refused

  const names = joinTruncatedBy(orders, formatPartition)
  throw new KdrError(`the replicas of ${names} did not get their new order: kdr has elected no leader`, {
    code: 'not-reordered',
  })
}

/**
 * Explains a refusal of orders that have a broker which is not live. KRaft accepts a fenced broker in an assignment,
 * but none that was unregistered (validateManualPartitionAssignment). The brokers' metadata lists neither.
 */
const adviseOnUnregisteredBroker = async (
  world: WriteWorld,
  orders: readonly ReplicaOrder[],
  refused: ReadonlyMap<string, string>,
  signal: AbortSignal,
): Promise<{ readonly hint?: Message }> => {
  const invalid = orders.filter((order) => refused.get(formatPartition(order))?.includes('INVALID_REPLICA_ASSIGNMENT'))
  if (invalid.length === 0) return {}
  const { brokers, partitions } = await world.kafka.metadata(signal)
  const isLive = (id: number) => brokers.some((broker) => broker.id === id)
  const stuck = invalid.filter((order) =>
    order.replicas.some((id) => !isLive(id) && partitions.find(order)?.replicas.includes(id)),
  )
  if (stuck.length === 0) return {}

  const absent = sortIds(new Set(stuck.flatMap(({ replicas }) => replicas.filter((id) => !isLive(id)))))
  // A live broker takes the place of each absent one, so that the replication factor stays.
  const others = stuck.map(({ replicas, ...at }) => {
    const spare = brokers.flatMap(({ id }) => (replicas.includes(id) ? [] : id))
    return { ...at, replicas: [...replicas.filter(isLive), ...spare].slice(0, replicas.length) }
  })
  const newRun = kdr('recover', 'multi-broker', '--gone', absent.join(','))
  return {
    hint: advise`KRaft refuses every assignment with a broker that was unregistered, as ${nameBrokers(absent)} may be. If
      no disk is left there, assign the partitions to live brokers, in this order:
      ${shellLine(formatReassignCommand(world.platform.commands, others))}; then start a new run, which elects the first
      replica: ${asNext(newRun)}`,
  }
}

/** Throws if this batch must not go on. `elected` has the choices that are elected so far. */
type BatchCheck<Choice> = (batch: readonly Choice[], elected: readonly Choice[]) => Promise<void>

interface BatchChecks<Choice> {
  /** Runs before each batch but the first, which the engine has just checked. */
  readonly beforeBatch?: BatchCheck<Choice>
  /** Runs between the reassignment and the election of each batch. */
  readonly beforeElection?: BatchCheck<Choice>
}

/**
 * Reorders the replicas where needed, and requests the unclean elections in batches. If Kafka refuses some partitions,
 * this elects the others, and then throws `not-reordered` or `not-elected`.
 */
export const electChosenLeaders = async <Choice extends ChosenLeader>(
  world: WriteWorld,
  choices: readonly Choice[],
  signal: AbortSignal,
  { beforeBatch, beforeElection }: BatchChecks<Choice> = {},
): Promise<void> => {
  const [unordered, unelected] = [new Map<string, string>(), new Map<string, string>()]
  const elected: Choice[] = []
  for (const [index, batch] of [...inChunks(choices, MAX_PARTITIONS_PER_REQUEST)].entries()) {
    if (index > 0) await beforeBatch?.(batch, elected)
    for (const [name, error] of await reorderReplicas(world, listReorderings(batch), signal)) unordered.set(name, error)
    const ordered = batch.filter((choice) => !unordered.has(formatPartition(choice)))
    if (ordered.length === 0) continue
    await beforeElection?.(ordered, elected)
    const partitions = ordered.map(({ topic, partition }) => ({ topic, partition }))
    for (const [name, error] of await world.change.kafka.electLeaders('unclean', partitions, signal))
      unelected.set(name, error)
    elected.push(...ordered.filter((choice) => !unelected.has(formatPartition(choice))))
  }

  if (unordered.size > 0)
    throw new KdrError(`Kafka refused the new replica order of ${describeKafkaRefusals(unordered)}`, {
      code: 'not-reordered',
      ...(await adviseOnUnregisteredBroker(world, listReorderings(choices), unordered, signal)),
    })
  if (unelected.size > 0)
    throw new KdrError(`Kafka elected no leader for ${describeKafkaRefusals(unelected)}`, { code: 'not-elected' })
}

/** Returns the commands of Kafka's own tools that do the same as `electChosenLeaders`. */
export const formatElectionCommands = (
  commands: PlatformCommands,
  choices: readonly ChosenLeader[],
): readonly string[] => {
  const orders = listReorderings(choices)
  const [only, ...others] = choices
  return compact([
    orders.length > 0 && formatReassignCommand(commands, orders),
    only !== undefined && others.length === 0
      ? commands.kafka('kafka-leader-election', [
          '--election-type',
          'unclean',
          '--topic',
          only.topic,
          '--partition',
          `${only.partition}`,
        ])
      : formatElectionCommand(commands, 'unclean', choices),
  ])
}

const hasSameReplicas = (a: readonly number[], b: readonly number[]): boolean =>
  a.length === b.length && a.every((id) => b.includes(id))

const describeReplicaOrder = (order: ReplicaOrder): string =>
  `${formatPartition(order)} to [${order.replicas.join(',')}]`

/**
 * Builds the task that gives each partition its original replica order (`assigned`) back after an election. It skips a
 * partition whose set of replicas has changed since.
 */
export const restoreReplicaOrder = (
  partitions: readonly (TopicPartition & { readonly assigned: readonly number[] })[],
): Task =>
  act<{ readonly orders: readonly ReplicaOrder[] }>({
    id: 'restore-order',
    title: 'Restore the replica order of the partition',
    why:
      'The first replica is the preferred leader. ' +
      'The order was changed only to elect the replica with the most records.',
    effect: 'change',
    aspects: ['partitions'],
    budget: { expected: seconds(3) },
    guards: [hasQuorumGuard(), noReassignmentGuard(({ orders }) => orders.map(formatPartition))],
    resolve: async (world) => {
      const now = await world.survey()
      if (!now.partitions.known) return { unknown: `the partitions could not be read: ${now.partitions.why}` }
      const orders = partitions.flatMap(({ topic, partition, assigned }): ReplicaOrder[] => {
        const order = findPartitionRow(now, { topic, partition })?.replicas ?? []
        return hasSameReplicas(order, assigned) && order.join() !== assigned.join()
          ? [{ topic, partition, replicas: assigned }]
          : []
      })
      return orders.length === 0 ? { nothing: 'the replicas already have their own order' } : { target: { orders } }
    },
    preview: ({ orders }, commands) => ({
      sentence: `assign ${joinTruncated(orders.map(describeReplicaOrder), 3)} again, in this order`,
      changes: ['no data is copied or moved'],
      commands: [formatReassignCommand(commands, orders)],
    }),
    act: async (world, { orders }, signal) => {
      for (const batch of inChunks(orders, MAX_PARTITIONS_PER_REQUEST)) {
        const refused = await world.change.kafka.reassign(batch, signal)
        if (refused.size > 0)
          throw new KdrError(`Kafka refused the replica order of ${describeKafkaRefusals(refused)}`, {
            code: 'reassignment-refused',
          })
      }
    },
    expect: (now, { orders }) => projectReplicaOrders(now, orders),
    done: (now, { orders }) => {
      if (!now.partitions.known)
        return { state: 'unknown', detail: `the partitions could not be read: ${now.partitions.why}` }
      const left = orders.filter((order) => findPartitionRow(now, order)?.replicas.join() !== order.replicas.join())
      if (left.length > 0)
        return {
          state: 'not-started',
          detail: `${joinTruncated(left.map(formatPartition))} still has the order of the election`,
        }
      return { state: 'done', detail: `assigned ${joinTruncated(orders.map(describeReplicaOrder), 3)}` }
    },
  })

// The rest of this file has the "protective" elections before a broker starts. If Kafka would elect that broker
// although it lacks records, kdr first elects a running broker that has them. The other broker then starts as a
// follower, and copies what it lacks.

interface ProtectiveElection extends ChosenLeader {
  readonly name: string
  readonly leader: number
  /** The leader epoch when the election was planned. A later epoch means that a leader has been elected since. */
  readonly leaderEpoch: number
  /** Says which broker lacks which records, and so makes the election necessary. */
  readonly because: string
  /** How many acknowledged records the new leader lacks at least, or null if kdr cannot tell. */
  readonly lost: number | null
  /** More records may be on a disk that kdr could not read, or in a folder that lacks the topic's id. */
  readonly mayBeBehind: boolean
  /** The log end offset of the new leader. */
  readonly logEnd: number
}

interface ProtectiveElectionsTarget {
  readonly elections: readonly ProtectiveElection[]
}

const ELECTION_TITLES = {
  'elect-whole': 'Elect the replicas that have every record',
  'elect-furthest': 'Elect the replicas that have the most records, and lose the rest',
  'elect-longer': 'Elect the replicas whose last records may have been acknowledged',
} as const

type ElectionTaskId = keyof typeof ELECTION_TITLES

/**
 * Returns the id of the task that makes an election, or null if kdr makes none. `harmful` means that the election
 * protects records which were probably acknowledged. Without a sign of that, kdr offers the election as optional if it
 * provably loses nothing, and makes none if another replica may have more.
 */
const chooseElectionTask = (harmful: boolean, lost: number | null, mayBeBehind: boolean): ElectionTaskId | null => {
  if (lost === 0) return harmful ? 'elect-whole' : 'elect-longer'
  return harmful || !mayBeBehind ? 'elect-furthest' : null
}

/**
 * Plans the elections that belong to `step`. They include those that are needed before `broker` starts, and those that
 * will be needed for other brokers and can already be made.
 */
const planProtectiveElections = (
  now: Survey,
  disks: ReplicaDisks,
  broker: number,
  step: ElectionTaskId,
): readonly ProtectiveElection[] => {
  if (!hasFacts(now, 'partitions')) return []
  const [facts, starting] = [disks.facts(), listCoStartedBrokers(now, broker)]
  const rows = new Map(disks.endangered().map((at) => [formatPartition(at), findPartitionRow(now, at)]))
  return [...rows.values()].flatMap((row): ProtectiveElection[] => {
    if (row === undefined || (row.leader >= 0 && !isOutOfService(now, row.leader))) return []

    const compared = compareReplicas(now, facts, row)
    // A "copy" is one broker's log of the partition. The `whole` copies have every record of any disk. Those that are
    // `behind` lack records although Kafka may elect them: their brokers are among the `eligible` ones. `crashed` means
    // that all replicas crashed, so that Kafka waits for the last leader. `unread` lists the brokers whose disks kdr
    // could not read.
    const { name, copies, behind, whole, eligible, crashed, unread } = compared
    const live = listLiveReplicas(now, row)
    // A copy of a tiered topic must not lead if it lacks its leader epochs, because it would delete the remote
    // segments.
    const leader = live.find((id) => whole.some((copy) => copy.broker === id && !lacksTieredEpochs(now, copy)))
    const harmful = behind.filter((each) => each.harmful)

    // If a broker that Kafka may elect has every record, Kafka elects it by itself when it is back.
    const kafkaCanElectWhole = !crashed && whole.some((copy) => eligible?.includes(copy.broker))
    // The `cause` is the incomplete copy that makes the election necessary. The first choice is a harmful copy on a
    // broker that starts now, then a harmful one on another broker, and last any copy that starts now and may lead.
    const cause =
      harmful.find(({ copy }) => starting.includes(copy.broker)) ??
      (kafkaCanElectWhole ? undefined : harmful[0]) ??
      behind.find(({ copy, mayLead }) => mayLead && starting.includes(copy.broker))
    if (leader === undefined || cause === undefined || (kafkaCanElectWhole && eligible?.includes(leader))) return []

    const reordered = live[0] === leader ? null : [leader, ...row.replicas.filter((id) => id !== leader)]
    const { topic, partition, leaderEpoch } = row
    // A folder without the right topic id may still belong to this topic. If it has more records (`foreignRecords`)
    // than the whole copies, kdr cannot tell how many are lost.
    const furthestEnd = Math.max(...whole.map(({ end }) => end))
    const mayBeBehind =
      unread.length > 0 ||
      copies.some(({ broker: id, foreignRecords }) => foreignRecords > furthestEnd && eligible?.includes(id))
    const logEnd = whole.find((copy) => copy.broker === leader)?.end ?? furthestEnd
    const lost = mayBeBehind ? null : countElectionLoss(now, facts, compared, { row, logs: copies, end: logEnd })
    if (chooseElectionTask(cause.harmful, lost, mayBeBehind) !== step) return []

    const because = describeIncompleteReplica(name, cause)
    return [{ topic, partition, name, leader, leaderEpoch, reordered, because, lost, mayBeBehind, logEnd }]
  })
}

/** Refuses unless the partitions still have no leader and the chosen brokers would win. It cannot be forced. */
const stillLeaderlessGuard: Guard<ProtectiveElectionsTarget> = defineGuard({
  name: BLANK_DISK_GUARD,
  needs: ['partitions', 'brokers'],
  check: (now, { elections }) => {
    for (const election of elections) {
      const { name, leader, reordered } = election
      const row = findPartitionRow(now, election)
      if (row === undefined) return buildUnknownRefusal(BLANK_DISK_GUARD, 'the partition could not be read', [name])
      if (row.leader >= 0) {
        const because = `broker ${row.leader} still counts as the leader`
        return buildUnknownRefusal(
          BLANK_DISK_GUARD,
          because,
          [name],
          'run this again when its registration has expired',
        )
      }

      const [first] = listLiveReplicas(now, { ...row, replicas: reordered ?? row.replicas })
      if (first !== leader) {
        const because = `the controller would not elect broker ${leader}, which has the records`
        return buildRefusal(BLANK_DISK_GUARD, because, [name], 'run this again')
      }
    }
    return null
  },
})

/**
 * Plans the elections. If a dead broker is still the leader of one of their partitions, it waits up to a minute for
 * that broker's session to expire.
 */
const resolveProtectiveElections = async (
  world: ReadWorld,
  disks: ReplicaDisks,
  broker: number,
  step: ElectionTaskId,
) => {
  let elections: readonly ProtectiveElection[] = []
  const areLeaderless = async (now: Survey): Promise<boolean> => {
    await disks.refresh(world, now, listCoStartedBrokers(now, broker))
    elections = planProtectiveElections(now, disks, broker, step)
    return now.partitions.known && elections.every((election) => findPartitionRow(now, election)?.leader === -1)
  }
  await disks.readSavedReplicas(world)
  const now = await surveyUntil(world, areLeaderless, { timeout: minutes(1) })
  return elections.length === 0
    ? nothingUnless(
        findUnread('the partitions', [now.partitions]) ?? findUnreadForComparison(now, disks.facts()),
        'no partition needs this election now',
      )
    : { target: { elections } }
}

const describeProtectiveLoss = ({ name, leader, lost, mayBeBehind }: ProtectiveElection): string => {
  if (mayBeBehind)
    return `${name}: a disk that kdr could not read, or a folder without the id of the topic, may have more records`
  const loss =
    lost === null
      ? `broker ${leader} is outside the ISR, and nothing proves that it has every acknowledged record`
      : `the disks lack at least ${plural(lost, 'acknowledged record')}`
  return `${name}: ${loss}. If a folder was only moved, answer no and put it back`
}

interface ElectionTaskSpec extends Pick<Task, 'id' | 'title' | 'why'> {
  readonly resolve: (world: ReadWorld) => Promise<TaskResolution<ProtectiveElectionsTarget>>
  /** Says what one election loses. Omitted if the task loses no record. */
  readonly describeLoss?: (election: ProtectiveElection) => string
  readonly optional?: true
}

/** Sums up many losses in a table, with the reasons of a few as examples. */
const summarizeLossesByTopic = (
  elections: readonly ProtectiveElection[],
  describeLoss: (election: ProtectiveElection) => string,
) => {
  const losses = elections.map(({ topic, lost }) => ({
    topic,
    acknowledged: { atLeast: lost ?? 0, atMost: null },
    unacknowledged: { atLeast: 0, atMost: null },
  }))
  const examples = compact([elections.find(({ lost }) => lost === null), elections.find(({ lost }) => lost !== null)])
  return {
    statement: [...formatLossTable(losses), ...examples.map((each) => `for example, ${describeLoss(each)}`)],
    // `lost` is a lower limit.
    details: elections.map((each) => ({ partition: each.name, maxRecords: null, text: describeLoss(each) })),
  }
}

const summarizeElectionLoss = (
  { elections }: ProtectiveElectionsTarget,
  describeLoss: (election: ProtectiveElection) => string,
) => ({
  headline: `Acknowledged records of ${joinTruncatedBy(elections, ({ name }) => name)} ${elections.some(({ lost }) => lost !== null) ? 'will' : 'may'} be lost.`,
  partitions: elections.map(({ name }) => name),
  ...(elections.length > MAX_EXAMPLES
    ? summarizeLossesByTopic(elections, describeLoss)
    : { statement: elections.map(describeLoss) }),
  ...askForRecordLoss(elections.some(({ lost }) => lost === null) ? null : sumBy(elections, ({ lost }) => lost ?? 0)),
  logEnds: Object.fromEntries(elections.map(({ name, logEnd }) => [name, logEnd])),
})

/** Builds a task that elects the replicas that `resolve` has chosen. */
export const buildElectionTask = ({ describeLoss, ...spec }: ElectionTaskSpec): Task =>
  act<ProtectiveElectionsTarget>({
    ...spec,
    brief: true,
    effect: describeLoss === undefined ? 'change' : 'lose-data',
    aspects: ['partitions'],
    budget: { expected: seconds(5), deadline: minutes(20) },
    guards: [
      hasQuorumGuard(),
      stillLeaderlessGuard,
      noReassignmentGuard(({ elections }) =>
        elections.filter(({ reordered }) => reordered !== null).map(({ name }) => name),
      ),
    ],
    ...(describeLoss && { losses: (target: ProtectiveElectionsTarget) => summarizeElectionLoss(target, describeLoss) }),
    preview: ({ elections }, commands) => ({
      sentence: `elect ${joinTruncatedBy(elections, ({ name, leader }) => `broker ${leader} for ${name}`, 3)}`,
      changes: [
        joinTruncatedBy(elections, ({ because }) => because),
        'the other replicas copy what they lack from the new leader',
      ],
      commands: formatElectionCommands(commands, elections),
    }),
    act: (world, { elections }, signal) => electChosenLeaders(world, elections, signal),
    expect: (now, { elections }) => projectElectedLeaders(now, elections),
    done: (now, { elections }) => {
      if (!now.partitions.known)
        return { state: 'unknown', detail: `the partitions could not be read: ${now.partitions.why}` }
      const left = elections.filter((election) => {
        const row = findPartitionRow(now, election)
        return row !== undefined && (row.leader < 0 || row.leaderEpoch <= election.leaderEpoch)
      })
      if (left.length > 0)
        return { state: 'not-started', detail: `no leader yet: ${joinTruncated(left.map(({ name }) => name))}` }

      return {
        state: 'done',
        detail: joinTruncated(
          elections.map((election) => `broker ${findPartitionRow(now, election)?.leader} leads ${election.name}`),
        ),
      }
    },
  })

/** Builds one of the three protective tasks. Each makes the elections that `chooseElectionTask` assigns to its id. */
const electFullestReplicas = (disks: ReplicaDisks, broker: number, id: ElectionTaskId): Task =>
  buildElectionTask({
    id,
    title: ELECTION_TITLES[id],
    why: 'Kafka would elect a broker that lacks records, and the other replicas would delete theirs.',
    ...(id === 'elect-furthest' && { describeLoss: describeProtectiveLoss }),
    ...(id === 'elect-longer' && { optional: true }),
    resolve: (world) => resolveProtectiveElections(world, disks, broker, id),
  })

/**
 * Returns the tasks of the protective elections before `broker` starts: cancel reassignments, elect, and restore the
 * replica order.
 */
export const buildElections = (
  disks: ReplicaDisks,
  broker: number,
  endangered: ReturnType<ReplicaDisks['endangered']>,
) => [
  cancelMovesBeforeElection(async (world) => {
    const now = await world.survey()
    await disks.refresh(world, now, listCoStartedBrokers(now, broker))
    const steps = Object.keys(ELECTION_TITLES) as ElectionTaskId[]
    // Cancelling deletes the replicas that a reassignment has added. So skip an election if such a replica may have
    // more records than the new leader.
    return steps.flatMap((id) => planProtectiveElections(now, disks, broker, id)).filter((each) => !each.mayBeBehind)
  }),
  electFullestReplicas(disks, broker, 'elect-whole'),
  electFullestReplicas(disks, broker, 'elect-furthest'),
  electFullestReplicas(disks, broker, 'elect-longer'),
  restoreReplicaOrder(endangered),
]

/**
 * Returns the protective elections before `broker` starts. The list is empty if the comparison of the disks found no
 * partition that a broker would lead without all its records.
 */
export const electBeforeBrokerStart = (disks: ReplicaDisks, broker: number): readonly RunbookPart[] => {
  const endangered = disks.endangered()
  return endangered.length === 0 ? [] : buildElections(disks, broker, endangered)
}

/** Returns the tasks of a single-broker run that read the stopped broker's disk and make the protective elections. */
export const compareReplicasAndElect = ({ from: failedBroker, disks }: BrokerStartInputs): readonly RunbookPart[] => [
  disks.record('compare-replicas').step,
  forEach({
    id: 'endangered',
    title: 'If the broker would lead without records of other replicas',
    sample: () => buildElections(disks, 0, []),
    items: () => {
      const broker = failedBroker.valueOrNull()?.broker
      const parts = broker === undefined ? [] : electBeforeBrokerStart(disks, broker)
      return parts.length === 0 ? [] : [{ key: `${broker}`, title: `broker ${broker}`, parts }]
    },
  }),
]
