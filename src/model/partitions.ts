// Holds the partitions of a cluster in a table of typed arrays, without an object for each replica, so that 50,000
// partitions stay small and fast. A row object is created only on demand. This file also has Kafka's rules for min ISR
// and for which replica may lead.
import { isKnownFalse, isUnknownBecause, type Known, known, mapKnown, unknown } from './known.ts'

export const MIN_ISR_KEY = 'min.insync.replicas'
export const UNCLEAN_ELECTION_KEY = 'unclean.leader.election.enable'
/** The settings for which it matters which node acts on them. */
export const NODE_DEFAULT_KEYS = [MIN_ISR_KEY, UNCLEAN_ELECTION_KEY]

/** A node of the tree in which lists of broker ids are looked up. `list` is the number of the list that ends here. */
interface IdTrieNode {
  list: number | null
  readonly next: Map<number, IdTrieNode>
}

const createTrieNode = (): IdTrieNode => ({ list: null, next: new Map() })

/**
 * Stores each different list of broker ids once. Every partition has four such lists, but a cluster has only few
 * different ones.
 */
class BrokerIdListPool {
  readonly #all: (readonly number[])[] = []
  readonly #root = createTrieNode()

  /** Stores a list unless it is already there, and returns its number. */
  put(ids: readonly number[]): number {
    let node = this.#root
    for (const id of ids) {
      let next = node.next.get(id)
      if (next === undefined) {
        next = createTrieNode()
        node.next.set(id, next)
      }
      node = next
    }
    // Frozen, because many rows share it.
    node.list ??= this.#all.push(Object.freeze([...ids])) - 1
    return node.list
  }

  get(list: number): readonly number[] | undefined {
    return this.#all[list]
  }
}

export interface TopicInfo {
  readonly name: string
  /** Topic id (KIP-516) as a UUID string; null before 2.8, or not known. */
  readonly id: string | null
  readonly internal: boolean
  /** The effective value of the topic, never that of a broker's file (4.x with ELR ignores the file). */
  readonly minIsr: Known<number>
  /**
   * Kafka 3.7 and later never need more replicas in sync than the partition has (KAFKA-15583). Omitted: an older Kafka,
   * which does.
   */
  readonly minIsrCapped?: boolean
  /** Each broker's own min ISR, by its id. Omitted unless the topic leaves it to the brokers, and they differ. */
  readonly minIsrByBroker?: Readonly<Record<number, number>>
  /** In a survey, this is the value of the nodes that elect leaders. See src/survey/node-defaults.ts. */
  readonly uncleanElection: Known<boolean>
  /**
   * The keys of those two settings that neither the topic nor a dynamic default sets, so that each node has its own.
   */
  readonly leftToNodes?: readonly string[]
  /** cleanup.policy: `delete`, `compact` or both, separated by a comma. */
  readonly cleanupPolicy: Known<string>
  /** remote.storage.enable (KIP-405). Omitted: not known, or a Kafka without that setting. */
  readonly isTiered?: boolean
  /** max.message.bytes. Omitted if it is not known. */
  readonly maxMessageBytes?: number
  /** segment.bytes. Omitted if it is not known. */
  readonly segmentBytes?: number
  /** The topic has the marker that a restore sets while it loads the records. */
  readonly isLoading?: true
}

/** A view of one partition. `leader` is -1 if it has none. */
export interface PartitionRow extends PartitionMapKey {
  readonly leader: number
  readonly leaderEpoch: number
  readonly replicas: readonly number[]
  /** From the controller: through Metadata if there is a quorum, from znodes for partitions without a leader. */
  readonly isr: readonly number[]
  /** Eligible leader replicas (KIP-966); empty if the cluster does not support them; null if they could not be read. */
  readonly elr: readonly number[] | null
  readonly lastKnownElr: readonly number[] | null
}

/**
 * A partition that is moving (KIP-455). `replicas` are all current ones, including those that are added and removed.
 */
export interface OngoingReassignment extends PartitionMapKey {
  readonly replicas: readonly number[]
  readonly adding: readonly number[]
  readonly removing: readonly number[]
}

/** The replicas after the move, preferred leader first. */
export const getTargetReplicas = ({ replicas, removing }: OngoingReassignment): readonly number[] =>
  replicas.filter((id) => !removing.includes(id))

/** Stands for the number of a list that could not be read. */
const UNREAD_LIST = -1

/** One value for each partition; for a list, its number in `BrokerIdListPool`. */
const allocateColumns = (size: number) => ({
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
const groupRowsByTopicNumber = (
  topics: readonly TopicInfo[],
  rows: readonly PartitionRow[],
): readonly (readonly PartitionRow[])[] => {
  const numbers = new Map(topics.map(({ name }, number) => [name, number]))
  const groups: PartitionRow[][] = Array.from({ length: topics.length + 1 }, () => [])
  for (const row of rows) groups[numbers.get(row.topic) ?? topics.length]?.push(row)
  return groups
}

/** Indexes of the topics in order of their names. */
const sortIndexesByName = (topics: readonly TopicInfo[]): readonly number[] =>
  topics
    .map(({ name }, at) => ({ name, at }))
    .sort((a, b) => (a.name < b.name ? -1 : 1))
    .map(({ at }) => at)

export class PartitionTable {
  readonly topics: readonly TopicInfo[]
  readonly size: number
  readonly #columns: ReturnType<typeof allocateColumns>
  readonly #lists = new BrokerIdListPool()
  readonly #topicIndex: ReadonlyMap<string, number>
  /** The first row of each topic. */
  readonly #first: Int32Array

  private constructor(topics: readonly TopicInfo[], size: number, rowsOf: (topic: number) => readonly PartitionRow[]) {
    this.topics = topics
    this.size = size
    this.#topicIndex = new Map(topics.map((topic, index) => [topic.name, index]))
    this.#first = new Int32Array(topics.length + 1)
    const columns = allocateColumns(size)
    let at = 0
    // The index `topics.length` stands for the rows whose topic is not in `topics`.
    for (const topic of [topics.length, ...sortIndexesByName(topics)]) {
      this.#first[topic] = at
      const rows = [...rowsOf(topic)].sort((a, b) => a.partition - b.partition)
      for (const { partition, leader, leaderEpoch, replicas, isr, elr, lastKnownElr } of rows) {
        columns.topic[at] = topic
        columns.partition[at] = partition
        columns.leader[at] = leader
        columns.epoch[at] = leaderEpoch
        columns.replicas[at] = this.#lists.put(replicas)
        columns.isr[at] = this.#lists.put(isr)
        columns.elr[at] = elr === null ? UNREAD_LIST : this.#lists.put(elr)
        columns.lastKnownElr[at] = elr === null ? UNREAD_LIST : this.#lists.put(lastKnownElr ?? [])
        at += 1
      }
    }
    this.#columns = columns
  }

  /** Rows are sorted by topic and partition. `topics` must have the topic of every row. */
  static of(topics: readonly TopicInfo[], rows: readonly PartitionRow[]): PartitionTable {
    const groups = groupRowsByTopicNumber(topics, rows)
    return new PartitionTable(topics, rows.length, (topic) => groups[topic] ?? [])
  }

  /** Builds a table from the rows of each topic, by the topic's index, without ever holding a list of all rows. */
  static byTopic(
    topics: readonly TopicInfo[],
    size: number,
    rowsOf: (topic: number) => readonly PartitionRow[],
  ): PartitionTable {
    return new PartitionTable(topics, size, (topic) => (topic < topics.length ? rowsOf(topic) : []))
  }

  topic(name: string): TopicInfo | undefined {
    const at = this.#topicIndex.get(name)
    return at === undefined ? undefined : this.topics[at]
  }

  /** Returns the row at an index. Its lists are shared with the table, so nothing is copied. */
  row(at: number): PartitionRow {
    const { topic, partition, leader, epoch, replicas, isr, elr, lastKnownElr } = this.#columns
    return {
      topic: this.topics[topic[at] ?? -1]?.name ?? '',
      partition: partition[at] ?? -1,
      leader: leader[at] ?? -1,
      leaderEpoch: epoch[at] ?? -1,
      replicas: this.#lists.get(replicas[at] ?? UNREAD_LIST) ?? [],
      isr: this.#lists.get(isr[at] ?? UNREAD_LIST) ?? [],
      elr: this.#lists.get(elr[at] ?? UNREAD_LIST) ?? null,
      lastKnownElr: this.#lists.get(lastKnownElr[at] ?? UNREAD_LIST) ?? null,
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
    const matches = (at: number): boolean =>
      this.#columns.topic[at] === topic && this.#columns.partition[at] === partition
    // Kafka numbers partitions without gaps. A gap means that some are missing in the table.
    if (matches(first + partition)) return this.row(first + partition)
    for (let at = first; this.#columns.topic[at] === topic; at += 1) if (matches(at)) return this.row(at)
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

  /** A table with the same rows, in which `change` has replaced every topic. It must keep their names. */
  mapTopics(change: (topic: TopicInfo) => TopicInfo): PartitionTable {
    const topics = this.topics.map(change)
    return PartitionTable.byTopic(topics, this.size, (at) => [...this.rowsOf(topics[at]?.name ?? '')])
  }
}

/**
 * The number of replicas in sync that acks=all needs for this partition. This is the only place with Kafka's rule
 * (Partition.effectiveMinIsr).
 *
 * Each leader enforces its own value. If the brokers differ, `which` chooses among those of the replicas: the `highest`
 * is what a stop must leave, and the `lowest` is on how many disks an acknowledged record certainly was.
 */
export const getEffectiveMinIsr = (
  table: PartitionTable,
  { topic, replicas, leader = -1 }: Pick<PartitionRow, 'topic' | 'replicas'> & { readonly leader?: number },
  which: 'leader' | 'highest' | 'lowest' = 'leader',
): Known<number> => {
  const info = table.topic(topic)
  if (info === undefined) return unknown(`topic ${topic} could not be read`, 'partition table')
  const { minIsrByBroker: byBroker } = info
  const brokers = which === 'leader' && leader >= 0 ? [leader] : replicas
  const own = byBroker === undefined ? [] : brokers.flatMap((id) => byBroker[id] ?? [])
  const pickValue = which === 'lowest' ? Math.min : Math.max
  const minIsr = own.length === 0 ? info.minIsr : known(pickValue(...own), 'settings of the brokers')
  return info.minIsrCapped === true ? mapKnown(minIsr, (value) => Math.min(value, replicas.length)) : minIsr
}

/**
 * Whether unclean election is off as far as kdr has read. A node whose default is unread matters only for the start of
 * a stale replica, so this is for all other judgements.
 */
export const isUncleanOffWhereRead = ({ uncleanElection }: TopicInfo): boolean =>
  isKnownFalse(uncleanElection) || isUnknownBecause(uncleanElection, 'node-unread')

/** Belongs to every advice to change min.insync.replicas. */
export const ELR_ERASURE_WARNING =
  'Change it only while all partitions of the topic have a leader: ' +
  'Kafka 4 erases their eligible leader replicas at that change'

/** `orders-3`, as in Kafka's own tools and log directories. */
export const formatPartition = (row: { topic: string; partition: number }): string => `${row.topic}-${row.partition}`

/** The reverse of `formatPartition`. */
export const parsePartition = (name: string): PartitionMapKey => {
  const dash = name.lastIndexOf('-')
  return { topic: name.slice(0, dash), partition: Number(name.slice(dash + 1)) }
}

export const isUnderReplicated = ({ replicas, isr }: PartitionRow): boolean => replicas.some((id) => !isr.includes(id))

/** Tells whether a topic is one of kdr's own, such as the test topics that it creates and deletes all the time. */
export const isProbeTopic = (name: string): boolean => name.startsWith('__kdr_')

// Which replicas may lead a partition without loss, by Kafka's own records: ISR, ELR and last leader.

/**
 * Returns the last leader of a partition with an empty ISR and ELR, or null. The controller uses LastKnownElr only if
 * it has a single entry (PartitionChangeBuilder.canElectLastKnownLeader).
 */
const findLastKnownLeader = ({ leader, isr, elr, lastKnownElr }: PartitionRow): number | null => {
  const [lastLeader, ...others] = lastKnownElr ?? []
  return leader < 0 && isr.length === 0 && elr?.length === 0 && lastLeader !== undefined && others.length === 0
    ? lastLeader
    : null
}

/**
 * Returns the replicas that may lead without loss, which are the ISR and the eligible leader replicas (ELR) together.
 * Returns null if there is none, or they could not be read. Kafka 4.x shows an empty ISR once its last member has died
 * (KIP-966). The only replica of a partition has every record, so it counts even if the ELR is empty. The ELR can still
 * list a broker that a reassignment has removed, which Kafka never elects.
 */
export const getLastKnownIsr = (row: PartitionRow): readonly number[] | null => {
  if (row.elr === null) return row.isr.length > 0 && row.leader >= 0 ? row.isr : null
  const union = [...new Set([...row.isr, ...row.elr.filter((id) => row.replicas.includes(id))])]
  if (union.length > 0) return union
  return row.replicas.length === 1 && findLastKnownLeader(row) === row.replicas[0] ? row.replicas : null
}

/**
 * The last leader of a partition whose replicas all crashed; otherwise null. The controller elects it as soon as it is
 * back, whatever `unclean.leader.election.enable` says. Kafka calls that unclean, because the leader may lack unflushed
 * records (PartitionChangeBuilder.electAnyLeader, KIP-966).
 */
export const findCrashedLastLeader = (row: PartitionRow): number | null =>
  getLastKnownIsr(row) === null ? findLastKnownLeader(row) : null

/**
 * Whether Kafka will elect no replica by itself, whichever of them runs. A change of min.insync.replicas erases the ELR
 * and the last leader (ClearElrRecord), and a partition without a leader has an empty ISR. An ELR of former replicas
 * has the same effect.
 */
export const hasNoElectableReplica = (row: PartitionRow): boolean =>
  row.leader < 0 &&
  row.isr.length === 0 &&
  row.elr?.some((id) => row.replicas.includes(id)) === false &&
  !row.replicas.includes(findLastKnownLeader(row) ?? -1)

/**
 * Replicas that the controller may elect while unclean election is off: the last known ISR, otherwise the last leader.
 * The list is empty if Kafka has erased both, and null if they could not be read.
 */
export const listElectableReplicas = (row: PartitionRow): readonly number[] | null => {
  if (hasNoElectableReplica(row)) return []
  const lastLeader = findCrashedLastLeader(row)
  return lastLeader === null ? getLastKnownIsr(row) : [lastLeader]
}

// The following map holds one value for each partition. It nests maps by topic and number, because a string key for
// each of 50,000 partitions would take more memory than the values.

export interface PartitionMapKey {
  readonly topic: string
  readonly partition: number
}

export interface ReadonlyPartitionMap<V> extends Iterable<readonly [at: PartitionMapKey, value: V]> {
  get(at: PartitionMapKey): V | undefined
  values(): Iterable<V>
}

export class PartitionMap<V> implements ReadonlyPartitionMap<V> {
  readonly #topics = new Map<string, Map<number, V>>()

  constructor(entries: Iterable<readonly [at: PartitionMapKey, value: V]> = []) {
    for (const [at, value] of entries) this.set(at, value)
  }

  get({ topic, partition }: PartitionMapKey): V | undefined {
    return this.#topics.get(topic)?.get(partition)
  }

  set({ topic, partition }: PartitionMapKey, value: V): void {
    const values = this.#topics.get(topic)
    if (values === undefined) this.#topics.set(topic, new Map([[partition, value]]))
    else values.set(partition, value)
  }

  *values(): Generator<V> {
    for (const values of this.#topics.values()) yield* values.values()
  }

  *[Symbol.iterator](): Generator<readonly [at: PartitionMapKey, value: V]> {
    for (const [topic, values] of this.#topics)
      for (const [partition, value] of values) yield [{ topic, partition }, value]
  }
}

/** Coordinators create this topic for the first transaction. */
export const TRANSACTION_STATE_TOPIC = '__transaction_state'

/** The prefix of the topics that kdr creates to test writes. */
export const CANARY_TOPIC_PREFIX = '__kdr_canary_'
