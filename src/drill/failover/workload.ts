// The producers and consumers of a failover drill, which moves them from a primary cluster to its standby and back.
//
// Three producers write 1,000 records a second in all, to a plain, a transactional and a compacted topic. The ledger
// lists every record that they send. Of two consumer groups, the live one keeps up. The idle one lags behind, and is
// not running during a failover.
import { hasCode } from '../../errors.ts'
import type { Clock } from '../../ports/clock.ts'
import type { DrillClients, DrillConsumer, DrillMessage } from '../../ports/drill-clients.ts'
import { poll } from '../../ports/retry.ts'
import { type Millis, minutes, seconds } from '../../units.ts'
import type { LedgerRecord } from './score.ts'

const TOPIC_KINDS = [
  { kind: 'plain', partitions: 3, perSecond: 700, configs: {} },
  { kind: 'transactional', partitions: 2, perSecond: 200, configs: {} },
  {
    kind: 'compacted',
    partitions: 2,
    perSecond: 100,
    configs: { 'cleanup.policy': 'compact', 'segment.ms': '5000', 'min.cleanable.dirty.ratio': '0.01' },
  },
] as const

type DrillTopic = (typeof TOPIC_KINDS)[number] & { readonly name: string }

const WORKLOAD_WRITE_INTERVAL_MS: Millis = 250
/** A producer that has fallen behind catches up on at most this much time in one send. */
const MAX_BACKLOG_MS: Millis = seconds(2)
/** One in this many transactions is followed by an aborted one. */
const ABORT_EVERY = 5
const ABORTED_RECORDS = 10
const HOT_KEYS = 20
const IDLE_READ_TIMEOUT_MS: Millis = minutes(2)

/**
 * Chooses the key of a record. In the compacted topic, half of the records go to a few keys, again and again. Its other
 * keys get four records and then no more.
 */
const chooseKey = ({ kind }: DrillTopic, count: number): number => {
  if (kind !== 'compacted') return count
  return count % 2 === 0 ? (count / 2) % HOT_KEYS : HOT_KEYS + (count >> 3)
}

/** A cluster as the applications know it. */
export interface WorkloadCluster {
  readonly alias: string
  readonly clients: DrillClients
  /** The prefix that MirrorMaker adds to the topics that it copies to this cluster; empty if it keeps their names. */
  readonly prefix: string
}

interface WorkloadGroup {
  readonly name: string
  readonly idle: boolean
  /** The ids that it has read, in that order, repeats included. */
  readonly read: number[]
}

interface TopicWriter {
  readonly kind: DrillTopic['kind']
  readonly stop: AbortController
  readonly ended: Promise<void>
}

export class PairWorkload {
  readonly topics: readonly DrillTopic[]
  /** Every record that was sent. The value of a record is its index here, and no record is sent twice. */
  readonly ledger: LedgerRecord[] = []
  readonly live: WorkloadGroup
  readonly idle: WorkloadGroup
  readonly #clock: Clock
  readonly #counts = new Map<DrillTopic, number>()
  /** Has an entry `ALIAS TOPIC` for each cluster and topic with an acknowledged write. */
  readonly #written = new Set<string>()
  #writers: readonly TopicWriter[] = []
  #consumer: DrillConsumer | null = null

  constructor(clock: Clock) {
    const prefix = `drill-${clock.randomHex(2)}`
    this.#clock = clock
    this.topics = TOPIC_KINDS.map((each) => ({ ...each, name: `${prefix}-${each.kind}` }))
    this.live = { name: `${prefix}-live`, idle: false, read: [] }
    this.idle = { name: `${prefix}-idle`, idle: true, read: [] }
  }

  /** Sends `count` records and enters them in the ledger. Throws the client's error. */
  async #send(cluster: WorkloadCluster, topic: DrillTopic, count: number, aborts = false): Promise<void> {
    const { alias, clients, prefix } = cluster
    const first = this.#counts.get(topic) ?? 0
    this.#counts.set(topic, first + count)
    const rows = Array.from({ length: count }, (_, at) => {
      const number = chooseKey(topic, first + at)
      const [key, partition] = [`key-${number}`, number % topic.partitions]
      const record: LedgerRecord = {
        id: this.ledger.length,
        cluster: alias,
        topic: topic.name,
        // If the mirror renames topics, each cluster's records have their own log. A group reads the two in any order.
        compactedKey: topic.kind === 'compacted' ? `${prefix}${key}` : null,
        state: aborts ? 'aborted' : 'unanswered',
      }
      this.ledger.push(record)
      return { record, message: { topic: topic.name, partition, key, value: `${record.id}` } }
    })

    const messages = rows.map(({ message }) => message)
    if (aborts) return clients.send(messages, 'abort')
    await clients.send(messages, topic.kind === 'transactional' ? 'commit' : undefined)
    for (const { record } of rows) record.state = 'acknowledged'
    this.#written.add(`${alias} ${topic.name}`)
  }

  /** Runs the producer of one topic at its rate, until the signal is aborted. */
  async #write(cluster: WorkloadCluster, topic: DrillTopic, signal: AbortSignal): Promise<void> {
    let last = this.#clock.monotonic()
    for (let round = 0; ; round += 1) {
      await this.#clock.sleep(WORKLOAD_WRITE_INTERVAL_MS, signal).catch(() => {})
      if (signal.aborted) return
      const now = this.#clock.monotonic()
      const count = Math.ceil((Math.min(now - last, MAX_BACKLOG_MS) * topic.perSecond) / 1000)
      last = now
      // Ignore a failed send, and go on with the next records, as an application would.
      await this.#send(cluster, topic, count).catch(() => {})
      if (topic.kind === 'transactional' && round % ABORT_EVERY === 0)
        await this.#send(cluster, topic, ABORTED_RECORDS, true).catch(() => {})
    }
  }

  /** Lists the topics in which this cluster has not acknowledged a record. */
  listUnwrittenTopics({ alias }: WorkloadCluster): readonly string[] {
    return this.topics.map(({ name }) => name).filter((name) => !this.#written.has(`${alias} ${name}`))
  }

  /** Lists the topic names under which a consumer finds the records on this cluster. */
  listTopicNames({ prefix }: WorkloadCluster, { name }: DrillTopic): readonly string[] {
    return prefix === '' ? [name] : [`${prefix}${name}`, name]
  }

  /**
   * Moves the producers and the live group to this cluster. It does not wait for the old clients to stop, because their
   * cluster may be dead.
   */
  moveTo(cluster: WorkloadCluster): void {
    void this.stopWriting()
    void this.stopReading()
    this.#writers = this.topics.map((topic) => {
      const stop = new AbortController()
      return { kind: topic.kind, stop, ended: this.#write(cluster, topic, stop.signal) }
    })
    this.#consumer = this.startGroup(cluster, this.live)
  }

  /** Starts a consumer of the group. `accepts` says whether the group reads this record now. */
  startGroup(cluster: WorkloadCluster, group: WorkloadGroup, accepts = (_: DrillMessage) => true): DrillConsumer {
    const topics = this.topics.flatMap((topic) => this.listTopicNames(cluster, topic))
    return cluster.clients.consume(group.name, topics, (message) => {
      const isTaken = accepts(message)
      if (isTaken) group.read.push(Number(message.value))
      return isTaken
    })
  }

  /**
   * Lets the idle group read every partition up to the record with this id, commit, and leave. Returns false if that
   * took too long.
   */
  async advanceIdleGroup(cluster: WorkloadCluster, id: number, signal: AbortSignal): Promise<boolean> {
    const reached = new Set<string>()
    const consumer = this.startGroup(cluster, this.idle, ({ topic, partition, value }) => {
      // If the mirror renames topics, only the renamed copies have the old records, so only they count.
      if (Number(value) >= id && topic.startsWith(cluster.prefix)) reached.add(`${topic}-${partition}`)
      return Number(value) < id
    })
    const all = this.topics.reduce((sum, { partitions }) => sum + partitions, 0)
    const schedule = { until: Boolean, every: 200, timeout: IDLE_READ_TIMEOUT_MS, signal }
    return poll(this.#clock, () => reached.size === all, schedule).finally(() => consumer.stop())
  }

  /**
   * Tests that the failover has blocked writes to this cluster, by sending a record. Returns null if an ACL refuses the
   * record, and otherwise a text that says what happened.
   */
  async testWriteBlock(cluster: WorkloadCluster): Promise<string | null> {
    const [plain] = this.topics
    return this.#send(cluster, plain as DrillTopic, 1).then(
      () => 'it took a record',
      (error: Error) => (hasCode(error, 'write-denied') ? null : error.message),
    )
  }

  /** Stops all producers, or the one of this kind. Resolves when none of their records is in flight. */
  async stopWriting(only?: DrillTopic['kind']): Promise<void> {
    const writers = this.#writers.filter(({ kind }) => only === undefined || kind === only)
    for (const { stop } of writers) stop.abort()
    await Promise.all(writers.map(({ ended }) => ended))
  }

  async stopReading(): Promise<void> {
    await this.#consumer?.stop()
  }
}
