// Partitions stored in columns, without an object per replica, so that 50,000 of them stay small and fast. Rows are views, created on demand.
import { IdLists } from './id-lists.ts'
import { type Known, mapKnown, unknown } from './known.ts'

export interface TopicInfo {
  readonly name: string
  /** Topic id (KIP-516) as a UUID string; null before 2.8, or not known. */
  readonly id: string | null
  readonly internal: boolean
  /** The effective value of the topic, never that of a broker's file (4.x with ELR ignores the file). */
  readonly minIsr: Known<number>
  /** Kafka 3.7 and later never need more replicas in sync than the partition has (KAFKA-15583). Omitted: an older Kafka, which does. */
  readonly minIsrCapped?: boolean
  readonly uncleanElection: Known<boolean>
  /** cleanup.policy: `delete`, `compact` or both, separated by a comma. */
  readonly cleanupPolicy: Known<string>
}

/** A view of one partition. `leader` is -1 if it has none. */
export interface PartitionRow {
  readonly topic: string
  readonly partition: number
  readonly leader: number
  readonly leaderEpoch: number
  readonly replicas: readonly number[]
  /** From the controller: through Metadata if there is a quorum, from znodes for partitions without a leader. */
  readonly isr: readonly number[]
  /** Eligible leader replicas (KIP-966); empty if the cluster does not support them; null if they could not be read. */
  readonly elr: readonly number[] | null
  readonly lastKnownElr: readonly number[] | null
}

/** A partition that is moving (KIP-455). `replicas` are all current ones, including those that are added and removed. */
export interface Reassigning {
  readonly topic: string
  readonly partition: number
  readonly replicas: readonly number[]
  readonly adding: readonly number[]
  readonly removing: readonly number[]
}

/** The replicas after the move, preferred leader first. */
export const targetOf = ({ replicas, removing }: Reassigning): readonly number[] => replicas.filter((id) => !removing.includes(id))

/** Stands for the number of a list that could not be read. */
const UNREAD = -1

/** One value for each partition; for a list, its number in `IdLists`. */
const columnsOf = (size: number) => ({
  topic: new Int32Array(size),
  partition: new Int32Array(size),
  leader: new Int32Array(size),
  epoch: new Int32Array(size),
  replicas: new Int32Array(size),
  isr: new Int32Array(size),
  elr: new Int32Array(size),
  lastKnownElr: new Int32Array(size),
})

/** The rows of each topic. The last entry has those of missing topics. */
const groupsOf = (topics: readonly TopicInfo[], rows: readonly PartitionRow[]): readonly (readonly PartitionRow[])[] => {
  const numbers = new Map(topics.map(({ name }, number) => [name, number]))
  const groups: PartitionRow[][] = Array.from({ length: topics.length + 1 }, () => [])
  for (const row of rows) groups[numbers.get(row.topic) ?? topics.length]?.push(row)
  return groups
}

/** Indexes of the topics in order of their names. */
const byName = (topics: readonly TopicInfo[]): readonly number[] =>
  topics
    .map(({ name }, at) => ({ name, at }))
    .sort((a, b) => (a.name < b.name ? -1 : 1))
    .map(({ at }) => at)

export class PartitionTable {
  readonly topics: readonly TopicInfo[]
  readonly size: number
  readonly #columns: ReturnType<typeof columnsOf>
  readonly #lists = new IdLists()
  readonly #topicIndex: ReadonlyMap<string, number>
  /** The first row of each topic. */
  readonly #first: Int32Array

  private constructor(topics: readonly TopicInfo[], size: number, rowsOf: (topic: number) => readonly PartitionRow[]) {
    this.topics = topics
    this.size = size
    this.#topicIndex = new Map(topics.map((topic, index) => [topic.name, index]))
    this.#first = new Int32Array(topics.length + 1)
    const columns = columnsOf(size)
    let at = 0
    for (const topic of [topics.length, ...byName(topics)]) {
      this.#first[topic] = at
      const rows = [...rowsOf(topic)].sort((a, b) => a.partition - b.partition)
      for (const { partition, leader, leaderEpoch, replicas, isr, elr, lastKnownElr } of rows) {
        columns.topic[at] = topic
        columns.partition[at] = partition
        columns.leader[at] = leader
        columns.epoch[at] = leaderEpoch
        columns.replicas[at] = this.#lists.put(replicas)
        columns.isr[at] = this.#lists.put(isr)
        columns.elr[at] = elr === null ? UNREAD : this.#lists.put(elr)
        columns.lastKnownElr[at] = elr === null ? UNREAD : this.#lists.put(lastKnownElr ?? [])
        at += 1
      }
    }
    this.#columns = columns
  }

  /** Rows are sorted by topic and partition. `topics` must have the topic of every row. */
  static of(topics: readonly TopicInfo[], rows: readonly PartitionRow[]): PartitionTable {
    const groups = groupsOf(topics, rows)
    return new PartitionTable(topics, rows.length, (topic) => groups[topic] ?? [])
  }

  /** The same from the rows of each topic, by its index. So there is never a list of all rows. */
  static byTopic(topics: readonly TopicInfo[], size: number, rowsOf: (topic: number) => readonly PartitionRow[]): PartitionTable {
    return new PartitionTable(topics, size, (topic) => (topic < topics.length ? rowsOf(topic) : []))
  }

  topic(name: string): TopicInfo | undefined {
    const at = this.#topicIndex.get(name)
    return at === undefined ? undefined : this.topics[at]
  }

  /** Its lists are those of the table: making a row copies nothing. */
  row(at: number): PartitionRow {
    const { topic, partition, leader, epoch, replicas, isr, elr, lastKnownElr } = this.#columns
    return {
      topic: this.topics[topic[at] ?? -1]?.name ?? '',
      partition: partition[at] ?? -1,
      leader: leader[at] ?? -1,
      leaderEpoch: epoch[at] ?? -1,
      replicas: this.#lists.get(replicas[at] ?? UNREAD) ?? [],
      isr: this.#lists.get(isr[at] ?? UNREAD) ?? [],
      elr: this.#lists.get(elr[at] ?? UNREAD) ?? null,
      lastKnownElr: this.#lists.get(lastKnownElr[at] ?? UNREAD) ?? null,
    }
  }

  *rows(): IterableIterator<PartitionRow> {
    for (let at = 0; at < this.size; at += 1) yield this.row(at)
  }

  /** The rows of one topic; none if it does not exist. */
  *rowsOf(name: string): IterableIterator<PartitionRow> {
    const topic = this.#topicIndex.get(name)
    if (topic === undefined) return
    for (let at = this.#first[topic] ?? this.size; this.#columns.topic[at] === topic; at += 1) yield this.row(at)
  }

  /** The row of this partition; undefined if it does not exist. */
  find({ topic: name, partition }: Pick<PartitionRow, 'topic' | 'partition'>): PartitionRow | undefined {
    const topic = this.#topicIndex.get(name)
    if (topic === undefined) return undefined
    const first = this.#first[topic] ?? this.size
    const isIt = (at: number): boolean => this.#columns.topic[at] === topic && this.#columns.partition[at] === partition
    // Kafka numbers partitions without gaps. A gap means that some are missing in the table.
    if (isIt(first + partition)) return this.row(first + partition)
    for (let at = first; this.#columns.topic[at] === topic; at += 1) if (isIt(at)) return this.row(at)
    return undefined
  }

  /** Brokers that have a replica. */
  hosts(): ReadonlySet<number> {
    return new Set([...new Set(this.#columns.replicas)].flatMap((list) => this.#lists.get(list) ?? []))
  }

  /** A table in which `change` has replaced every row; this one if it has changed none. */
  map(change: (row: PartitionRow) => PartitionRow): PartitionTable {
    let same = true
    const rows = Array.from(this.rows(), (row) => {
      const next = change(row)
      same &&= next === row
      return next
    })
    return same ? this : PartitionTable.of(this.topics, rows)
  }
}

/** The number of replicas in sync that acks=all needs for this partition. This is the only place with Kafka's rule (Partition.effectiveMinIsr). */
export const minIsrOf = (table: PartitionTable, { topic, replicas }: Pick<PartitionRow, 'topic' | 'replicas'>): Known<number> => {
  const info = table.topic(topic)
  if (info === undefined) return unknown(`topic ${topic} could not be read`, 'partition table')
  return info.minIsrCapped === true ? mapKnown(info.minIsr, (value) => Math.min(value, replicas.length)) : info.minIsr
}

/** `orders-3`, as in Kafka's own tools and log directories. */
export const partitionName = (row: { topic: string; partition: number }): string => `${row.topic}-${row.partition}`

/** kdr's probes create and delete such topics all the time. */
export const isProbeTopic = (name: string): boolean => name.startsWith('__kdr_')
