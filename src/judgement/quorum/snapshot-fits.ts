// Whether older metadata may be restored next to the brokers' disks: what it lacks, what has changed since, which stale replicas it would
// let become leaders, and in which start order none of them does.
import { partitionName } from '../../model/partitions.ts'
import type { ReplicaOnDisk } from '../../model/replicas.ts'
import { few } from '../diagnosis/evidence.ts'

interface RecordedPartition {
  readonly replicas: readonly number[]
  /** The replicas that may be elected by this metadata. */
  readonly isr: readonly number[]
  readonly leaderEpoch: number
}

/** ZooKeeper's metadata of Kafka, as far as it can be compared with disks. */
export interface KafkaRecord {
  readonly clusterId: string | null
  /** Topics by name. */
  readonly topics: ReadonlyMap<string, { readonly id: string | null; readonly partitions: ReadonlyMap<number, RecordedPartition> }>
  /** The last producer id of the newest allocated block; null: none was allocated. */
  readonly producerIds: bigint | null
}

const json = (data: Buffer | undefined): Record<string, unknown> => {
  if (data === undefined || data.length === 0) return {}
  const value: unknown = JSON.parse(data.toString('utf8'))
  return typeof value === 'object' && value !== null ? (value as Record<string, unknown>) : {}
}

const numbers = (value: unknown): readonly number[] => (Array.isArray(value) ? value.map(Number) : [])

const TOPIC = /^\/brokers\/topics\/([^/]+)$/

/** Paths and JSON as in kafka.zk.ZkData. Throws SyntaxError for invalid JSON. */
export const recordOf = (data: ReadonlyMap<string, Buffer>): KafkaRecord => {
  const topics = [...data].flatMap(([path, own]) => {
    const name = TOPIC.exec(path)?.[1]
    if (name === undefined) return []
    const { partitions, topic_id: id } = json(own)
    const rows = Object.entries((partitions ?? {}) as Record<string, unknown>).map(([index, replicas]): [number, RecordedPartition] => {
      const { isr, leader_epoch: epoch } = json(data.get(`${path}/partitions/${index}/state`))
      return [Number(index), { replicas: numbers(replicas), isr: numbers(isr), leaderEpoch: typeof epoch === 'number' ? epoch : -1 }]
    })
    return [[name, { id: typeof id === 'string' ? id : null, partitions: new Map(rows) }] as const]
  })
  const clusterId = json(data.get('/cluster/id'))['id']
  const block = json(data.get('/latest_producer_id_block'))['block_end']
  return {
    clusterId: typeof clusterId === 'string' ? clusterId : null,
    topics: new Map(topics),
    producerIds: block === undefined ? null : BigInt(String(block)),
  }
}

/** Replicas by broker id. */
export type Disks = ReadonlyMap<number, readonly ReplicaOnDisk[]>

export interface JudgedRestore {
  /** Reasons against the restore, one a line; empty: it is allowed. */
  readonly problems: readonly string[]
  /** A start order in which no broker is elected that has fewer records than another. */
  readonly order: readonly number[]
  /** Brokers in an ISR of the snapshot that lack records: they start after the brokers that have them. */
  readonly late: readonly number[]
  /** Topics of the snapshot that no disk has: they come back empty. */
  readonly revived: readonly string[]
}

interface Copies {
  readonly topic: string
  readonly partition: number
  readonly committed: number
  readonly epoch: number
  readonly topicId: string | null
  readonly ends: ReadonlyMap<number, number>
}

const byPartition = (disks: Disks): ReadonlyMap<string, Copies> => {
  const found = new Map<string, Copies>()
  for (const [broker, replicas] of disks)
    for (const replica of replicas) {
      const before = found.get(partitionName(replica))
      found.set(partitionName(replica), {
        topic: replica.topic,
        partition: replica.partition,
        committed: Math.max(before?.committed ?? 0, replica.highWatermark ?? 0),
        epoch: Math.max(before?.epoch ?? -1, replica.epoch ?? -1),
        topicId: before?.topicId ?? replica.topicId,
        ends: new Map([...(before?.ends ?? []), [broker, replica.end]]),
      })
    }
  return found
}

/** One line for all partitions with the same problem, with some of their names. */
const said = (names: readonly string[], what: string): readonly string[] => (names.length === 0 ? [] : [`${few(names)}: ${what}`])

const staleness = (record: KafkaRecord, copies: ReadonlyMap<string, Copies>, disks: Disks): readonly string[] => {
  const lacking: string[] = []
  const other: string[] = []
  const older: string[] = []
  for (const [name, { topic, partition, epoch, topicId }] of copies) {
    const recorded = record.topics.get(topic)
    const row = recorded?.partitions.get(partition)
    if (row === undefined) lacking.push(name)
    else if (topicId !== null && recorded?.id !== null && recorded?.id !== topicId) other.push(name)
    else if (row.leaderEpoch < epoch) older.push(name)
  }
  const highest = [...disks.values()].flat().reduce<bigint>((most, { producerId }) => (producerId !== null && producerId > most ? producerId : most), -1n)
  return [
    ...said(lacking, 'the snapshot does not have this partition: no broker would serve it'),
    ...said(other, 'the topic was recreated after the snapshot, with another id: brokers would refuse it (INCONSISTENT_TOPIC_ID)'),
    ...said(
      older,
      'leaders were elected after the snapshot: its leader epochs are lower than those on the disks, and followers could not align their logs (KIP-101)',
    ),
    ...(highest > (record.producerIds ?? -1n)
      ? [`producer id ${highest} was allocated after the snapshot. If it is allocated again, brokers may drop new records as duplicates (KIP-98)`]
      : []),
  ]
}

interface Election {
  readonly name: string
  /** Replicas in the ISR of the snapshot that have every committed record. */
  readonly fit: readonly number[]
  /** Replicas in the ISR of the snapshot that lack committed records. */
  readonly behind: readonly number[]
}

/** A follower in sync always has the high watermark, and a checkpoint is never ahead of it. */
const electionsOf = (record: KafkaRecord, copies: ReadonlyMap<string, Copies>): readonly Election[] =>
  [...copies].flatMap(([name, { topic, partition, committed, ends }]) => {
    const isr = record.topics.get(topic)?.partitions.get(partition)?.isr ?? []
    const reaches = (broker: number) => (ends.get(broker) ?? 0) >= committed
    return [{ name, fit: isr.filter(reaches), behind: isr.filter((broker) => !reaches(broker)) }]
  })

/** Whether the platform can start this broker next, after those that it has started. */
export type MayFollow = (started: readonly number[], next: number) => boolean

/** A broker that lacks records waits until a complete replica leads. Of the others, first the one for which most partitions wait, then the one in sync most often. */
const orderFrom = (first: number | null, brokers: readonly number[], elections: readonly Election[], mayFollow: MayFollow): readonly number[] => {
  const order: number[] = []
  const waits = (broker: number) => elections.some(({ fit, behind }) => behind.includes(broker) && !fit.some((id) => order.includes(id)))
  const unlocks = (broker: number) => elections.filter(({ fit }) => fit.includes(broker) && !fit.some((id) => order.includes(id))).length
  const fits = (broker: number) => elections.filter(({ fit }) => fit.includes(broker)).length
  for (let left = [...brokers].sort((a, b) => a - b); left.length > 0; ) {
    const [next] = left
      .filter((broker) => !waits(broker) && mayFollow(order, broker) && (order.length > 0 || broker === (first ?? broker)))
      .sort((a, b) => unlocks(b) - unlocks(a) || fits(b) - fits(a))
    if (next === undefined) return order
    order.push(next)
    left = left.filter((broker) => broker !== next)
  }
  return order
}

const anybody: MayFollow = () => true

/** The first broker decides which ones can follow: if the best one leads to no complete order, another one may. Returns all brokers, or as many as can be ordered. */
const orderOf = (brokers: readonly number[], elections: readonly Election[], mayFollow: MayFollow): readonly number[] => {
  const best = orderFrom(null, brokers, elections, mayFollow)
  if (best.length === brokers.length || mayFollow === anybody) return best
  for (const first of brokers) {
    const order = orderFrom(first, brokers, elections, mayFollow)
    if (order.length === brokers.length) return order
  }
  return best
}

/** Pure. Source of the risks: kafka-operations.md §1.4 (4c), KIP-101, KIP-98, KIP-516. */
export const judgeRestore = (record: KafkaRecord, disks: Disks, mayFollow = anybody): JudgedRestore => {
  const copies = byPartition(disks)
  const elections = electionsOf(record, copies)
  const brokers = [...disks.keys()]
  const safe = orderOf(brokers, elections, anybody)
  const order = orderOf(brokers, elections, mayFollow)
  const left = brokers.filter((broker) => !safe.includes(broker))
  const apart = left.length === 0 && order.length < brokers.length
  const hopeless = elections.filter(({ fit, behind }) => fit.length === 0 && behind.length > 0).map(({ name }) => name)
  const crossed = left.length > 0 && hopeless.length === 0
  const topics = new Set([...copies.values()].map(({ topic }) => topic))
  return {
    problems: [
      ...staleness(record, copies, disks),
      ...said(hopeless, 'no replica that the snapshot would elect has the records that were committed since'),
      ...(apart ? [`the only safe start order is broker ${safe.join(', then ')}, but a StatefulSet can only start an unbroken range of ordinals`] : []),
      ...(crossed ? [`broker ${few(left)}: each one lacks records that another one has, so every start order loses some`] : []),
    ],
    order,
    late: brokers.filter((broker) => elections.some(({ behind }) => behind.includes(broker))),
    revived: [...record.topics.keys()].filter((topic) => !topics.has(topic)),
  }
}
