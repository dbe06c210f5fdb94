// Decides whether an older ZooKeeper snapshot may be used with the brokers' disks. `planSnapshotRestore` does this:
//
// 1. It rejects a snapshot that lacks partitions, topic ids, leader epochs or producer ids that the disks have.
// 2. It finds the replicas that the snapshot calls in sync, although they lack committed records.
// 3. It looks for a start order in which none of these replicas becomes leader.
import { compact } from '../../collections.ts'
import { nameBrokers } from '../../model/broker-names.ts'
import type { ReplicaOnDisk } from '../../model/disks.ts'
import { listAllBrokerIds, type SurveyWith } from '../../model/facts.ts'
import { parsePodOrdinal } from '../../model/node.ts'
import { formatPartition } from '../../model/partitions.ts'
import { findBrokerNode, type LogEndOffsets, type Survey } from '../../model/survey.ts'
import { joinTruncated } from '../findings.ts'

interface SnapshotPartition {
  readonly replicas: readonly number[]
  /** The replicas that may be elected by this metadata. */
  readonly isr: readonly number[]
  readonly leaderEpoch: number
}

/** ZooKeeper's metadata of Kafka, as far as it can be compared with disks. */
export interface ZooKeeperMetadata {
  readonly clusterId: string | null
  /** Topics by name. */
  readonly topics: ReadonlyMap<
    string,
    { readonly id: string | null; readonly partitions: ReadonlyMap<number, SnapshotPartition> }
  >
  /** The last producer id of the newest allocated block, or null if none was allocated. */
  readonly producerIds: bigint | null
}

const parseOptionalZnodeJson = (data: Buffer | undefined): Record<string, unknown> => {
  if (data === undefined || data.length === 0) return {}
  const value: unknown = JSON.parse(data.toString('utf8'))
  return typeof value === 'object' && value !== null ? (value as Record<string, unknown>) : {}
}

const toNumbers = (value: unknown): readonly number[] => (Array.isArray(value) ? value.map(Number) : [])

const TOPIC_PATH_PATTERN = /^\/brokers\/topics\/([^/]+)$/

/** Parses Kafka's znodes, with paths and JSON as in kafka.zk.ZkData. Throws SyntaxError for invalid JSON. */
export const parseZooKeeperMetadata = (data: ReadonlyMap<string, Buffer>): ZooKeeperMetadata => {
  const topics = [...data].flatMap(([path, znode]) => {
    const name = TOPIC_PATH_PATTERN.exec(path)?.[1]
    if (name === undefined) return []
    const { partitions, topic_id: id } = parseOptionalZnodeJson(znode)
    const rows = Object.entries((partitions ?? {}) as Record<string, unknown>).map(
      ([index, replicas]): [number, SnapshotPartition] => {
        const { isr, leader_epoch: epoch } = parseOptionalZnodeJson(data.get(`${path}/partitions/${index}/state`))
        return [
          Number(index),
          { replicas: toNumbers(replicas), isr: toNumbers(isr), leaderEpoch: typeof epoch === 'number' ? epoch : -1 },
        ]
      },
    )
    return [[name, { id: typeof id === 'string' ? id : null, partitions: new Map(rows) }] as const]
  })

  const clusterId = parseOptionalZnodeJson(data.get('/cluster/id'))['id']
  const block = parseOptionalZnodeJson(data.get('/latest_producer_id_block'))['block_end']
  return {
    clusterId: typeof clusterId === 'string' ? clusterId : null,
    topics: new Map(topics),
    producerIds: block === undefined ? null : BigInt(String(block)),
  }
}

/** Replicas by broker id. */
export type ReplicasByBroker = ReadonlyMap<number, readonly ReplicaOnDisk[]>

export interface SnapshotRestorePlan {
  /** The reasons against the restore. The restore is allowed if there are none. */
  readonly problems: readonly string[]
  /** A start order in which no broker is elected that has fewer records than another. */
  readonly order: readonly number[]
  /** Brokers in an ISR of the snapshot that lack records: they start after the brokers that have them. */
  readonly late: readonly number[]
  /** Topics of the snapshot that no disk has: they come back empty. */
  readonly revived: readonly string[]
}

/** One partition on all disks: its highest checkpointed high watermark and leader epoch, and each broker's log end. */
interface PartitionOnDisks {
  readonly topic: string
  readonly partition: number
  readonly committed: number
  readonly epoch: number
  readonly topicId: string | null
  readonly ends: ReadonlyMap<number, number>
}

const groupByPartition = (disks: ReplicasByBroker): ReadonlyMap<string, PartitionOnDisks> => {
  const partitions = new Map<string, PartitionOnDisks>()
  for (const [broker, replicas] of disks)
    for (const replica of replicas) {
      const soFar = partitions.get(formatPartition(replica))
      partitions.set(formatPartition(replica), {
        topic: replica.topic,
        partition: replica.partition,
        committed: Math.max(soFar?.committed ?? 0, replica.highWatermark ?? 0),
        epoch: Math.max(soFar?.epoch ?? -1, replica.epoch ?? -1),
        topicId: soFar?.topicId ?? replica.topicId,
        ends: new Map([...(soFar?.ends ?? []), [broker, replica.end]]),
      })
    }
  return partitions
}

/** Returns one line for all partitions with the same problem, with some of their names. Null if there are none. */
const describeProblem = (names: readonly string[], what: string): string | null =>
  names.length === 0 ? null : `${joinTruncated(names)}: ${what}`

/** Lists the ways in which the snapshot is older than the disks. */
const listStalenessProblems = (
  metadata: ZooKeeperMetadata,
  copies: ReadonlyMap<string, PartitionOnDisks>,
  disks: ReplicasByBroker,
): readonly string[] => {
  const notInSnapshot: string[] = []
  const withOtherTopicId: string[] = []
  const withLaterEpoch: string[] = []
  for (const [name, { topic, partition, epoch, topicId }] of copies) {
    const recorded = metadata.topics.get(topic)
    const row = recorded?.partitions.get(partition)
    if (row === undefined) notInSnapshot.push(name)
    else if (topicId !== null && recorded?.id !== null && recorded?.id !== topicId) withOtherTopicId.push(name)
    else if (row.leaderEpoch < epoch) withLaterEpoch.push(name)
  }

  const highestProducerId = [...disks.values()]
    .flat()
    .reduce<bigint>((most, { producerId }) => (producerId !== null && producerId > most ? producerId : most), -1n)

  return compact([
    describeProblem(notInSnapshot, 'the snapshot does not have this partition: no broker would serve it'),
    describeProblem(
      withOtherTopicId,
      'the topic was recreated after the snapshot, with another id: brokers would refuse it (INCONSISTENT_TOPIC_ID)',
    ),
    describeProblem(
      withLaterEpoch,
      'leaders were elected after the snapshot: ' +
        'its leader epochs are lower than those on the disks, and followers could not align their logs (KIP-101)',
    ),
    highestProducerId > (metadata.producerIds ?? -1n) &&
      `producer id ${highestProducerId} was allocated after the snapshot. ` +
        'If it is allocated again, brokers may drop new records as duplicates (KIP-98)',
  ])
}

interface SnapshotElection {
  readonly name: string
  /** Replicas in the ISR of the snapshot that have every committed record. */
  readonly fit: readonly number[]
  /** Replicas in the ISR of the snapshot that lack committed records. */
  readonly behind: readonly number[]
}

/**
 * Splits each ISR of the snapshot into fit replicas and those that are behind. The checkpoints decide: an in-sync
 * follower always has the high watermark, and a checkpoint is never ahead of it.
 */
const predictElections = (
  metadata: ZooKeeperMetadata,
  copies: ReadonlyMap<string, PartitionOnDisks>,
): readonly SnapshotElection[] =>
  [...copies].flatMap(([name, { topic, partition, committed, ends }]) => {
    const isr = metadata.topics.get(topic)?.partitions.get(partition)?.isr ?? []
    const reaches = (broker: number) => (ends.get(broker) ?? 0) >= committed
    return [{ name, fit: isr.filter(reaches), behind: isr.filter((broker) => !reaches(broker)) }]
  })

/** Whether the platform can start this broker next, after those that it has started. */
export type StartConstraint = (started: readonly number[], next: number) => boolean

/**
 * Builds a start order that begins with `first`, or with the best broker if that is null. A broker that lacks records
 * waits until a complete replica leads. Of the others, the one for which most partitions wait comes first, then the one
 * that is in sync most often.
 */
const buildOrderFrom = (
  first: number | null,
  brokers: readonly number[],
  elections: readonly SnapshotElection[],
  canStartNext: StartConstraint,
) => {
  const order: number[] = []
  const mustWait = (broker: number) =>
    elections.some(({ fit, behind }) => behind.includes(broker) && !fit.some((id) => order.includes(id)))
  const countUnlocked = (broker: number) =>
    elections.filter(({ fit }) => fit.includes(broker) && !fit.some((id) => order.includes(id))).length
  const countFit = (broker: number) => elections.filter(({ fit }) => fit.includes(broker)).length

  for (let remaining = [...brokers].sort((a, b) => a - b); remaining.length > 0;) {
    const [next] = remaining
      .filter(
        (broker) =>
          !mustWait(broker) && canStartNext(order, broker) && (order.length > 0 || broker === (first ?? broker)),
      )
      .sort((a, b) => countUnlocked(b) - countUnlocked(a) || countFit(b) - countFit(a))
    if (next === undefined) return order
    order.push(next)
    remaining = remaining.filter((broker) => broker !== next)
  }
  return order
}

const allowAnyOrder: StartConstraint = () => true

/**
 * Returns a safe start order of all brokers, or of as many as can be ordered. The first broker decides which ones can
 * follow, so if the best one leads to no complete order, the others are tried.
 */
const findStartOrder = (
  brokers: readonly number[],
  elections: readonly SnapshotElection[],
  canStartNext: StartConstraint,
): readonly number[] => {
  const best = buildOrderFrom(null, brokers, elections, canStartNext)
  if (best.length === brokers.length || canStartNext === allowAnyOrder) return best
  for (const first of brokers) {
    const order = buildOrderFrom(first, brokers, elections, canStartNext)
    if (order.length === brokers.length) return order
  }
  return best
}

/** Plans the restore of a snapshot, in the steps of the header. KIP-101, KIP-98 and KIP-516 describe the risks. */
export const planSnapshotRestore = (
  metadata: ZooKeeperMetadata,
  disks: ReplicasByBroker,
  canStartNext = allowAnyOrder,
): SnapshotRestorePlan => {
  const copies = groupByPartition(disks)
  const elections = predictElections(metadata, copies)
  const brokers = [...disks.keys()]
  // The order is planned with and without the platform's constraint, to tell whether the records or the platform
  // prevent a safe order.
  const unconstrainedOrder = findStartOrder(brokers, elections, allowAnyOrder)
  const order = findStartOrder(brokers, elections, canStartNext)
  const unordered = brokers.filter((broker) => !unconstrainedOrder.includes(broker))
  const hasOrdinalGap = unordered.length === 0 && order.length < brokers.length
  const withoutFitReplica = elections
    .filter(({ fit, behind }) => fit.length === 0 && behind.length > 0)
    .map(({ name }) => name)
  const waitForEachOther = unordered.length > 0 && withoutFitReplica.length === 0
  const topicsOnDisks = new Set([...copies.values()].map(({ topic }) => topic))

  return {
    problems: compact([
      ...listStalenessProblems(metadata, copies, disks),
      describeProblem(
        withoutFitReplica,
        'no replica that the snapshot would elect has the records that were committed since',
      ),
      hasOrdinalGap &&
        `the only safe start order is broker ${unconstrainedOrder.join(', then ')}, ` +
          'but a StatefulSet can only start an unbroken range of ordinals',
      waitForEachOther &&
        `${nameBrokers(unordered)}: each one lacks records that another one has, so every start order loses some`,
    ]),
    order,
    late: brokers.filter((broker) => elections.some(({ behind }) => behind.includes(broker))),
    revived: [...metadata.topics.keys()].filter((topic) => !topicsOnDisks.has(topic)),
  }
}

// The next part says which pods a StatefulSet can create next. Its ordinals are an unbroken range, given by its first
// ordinal and its replicas (KEP-3335).

const findPodOrdinal = (
  now: Survey,
  broker: number,
): { readonly statefulSet: string; readonly ordinal: number } | null => {
  const node = findBrokerNode(now, broker)
  if (node?.workload.known !== true || node.workload.value?.kind !== 'StatefulSet') return null
  return { statefulSet: node.workload.value.name, ordinal: parsePodOrdinal(node.name) }
}

/**
 * Returns the constraint that StatefulSets put on the start order. A StatefulSet without pods may begin at any ordinal,
 * and then grows at both ends. Brokers without a StatefulSet can start in any order.
 */
export const buildOrdinalConstraint = (now: SurveyWith<'brokers'>): StartConstraint => {
  const ordinals = new Map(listAllBrokerIds(now).map((id) => [id, findPodOrdinal(now, id)]))
  return (started, next) => {
    const nextPod = ordinals.get(next) ?? null
    if (nextPod === null) return true
    const startedOrdinals = started.flatMap((id) => {
      const pod = ordinals.get(id) ?? null
      return pod?.statefulSet === nextPod.statefulSet ? [pod.ordinal] : []
    })
    return (
      startedOrdinals.length === 0 ||
      startedOrdinals.includes(nextPod.ordinal - 1) ||
      startedOrdinals.includes(nextPod.ordinal + 1)
    )
  }
}

// The last part checks that the metadata that came back is as recent as what the brokers last knew. A node that had
// fallen behind before the others lost their disks brings back older metadata. A replica that it elects may lack
// records.

/** The highest leader epoch known to brokers or their logs, by partition name. */
export const getHighestLeaderEpochs = (ends: ReadonlyMap<string, LogEndOffsets>): Readonly<Record<string, number>> =>
  Object.fromEntries(
    [...ends].map(([name, { leaderEpoch, local }]) => [
      name,
      Math.max(leaderEpoch, ...local.map(({ epoch }) => epoch ?? -1)),
    ]),
  )

/**
 * Lists the partitions that have elected a leader since `before`, the leader epochs that the brokers knew. For these
 * partitions, the epochs can no longer show whether the recovered metadata was outdated.
 */
export const listRaisedEpochs = (
  before: Readonly<Record<string, number>>,
  storedEpochs: ReadonlyMap<string, number>,
): readonly string[] =>
  Object.entries(before).flatMap(([name, epoch]) => ((storedEpochs.get(name) ?? -1) > epoch ? [name] : []))

/**
 * Lists the partitions whose stored leader epoch is missing, or lower than the one that the brokers knew `before`.
 * Their metadata is outdated, because a leader epoch only rises (KIP-101). The next election can hide this, so kdr
 * compares as soon as a node serves the metadata.
 */
export const listStaleEpochs = (
  before: Readonly<Record<string, number>>,
  storedEpochs: ReadonlyMap<string, number>,
): readonly string[] =>
  Object.entries(before).flatMap(([name, epoch]) => ((storedEpochs.get(name) ?? -1) < epoch ? [name] : []))
