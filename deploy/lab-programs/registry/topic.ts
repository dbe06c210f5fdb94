// The `_schemas` topic. The registry creates it if missing, refuses settings that would lose schemas, reads it from
// its beginning as long as it runs, and writes one record at a time (storage/KafkaStore, KafkaStoreReaderThread).
import { listPartitionOffsets } from '../../../src/adapters/kafka/admin/offsets.ts'
import { createCanaryTopic } from '../../../src/adapters/kafka/admin/topics.ts'
import type { ClusterClient } from '../../../src/adapters/kafka/connection/cluster.ts'
import { fetchCommittedRecords, produceRecords, RecordLeaderCache } from '../../../src/adapters/kafka/data/records.ts'
import { DescribeConfigs } from '../../../src/adapters/kafka/messages/configs.ts'
import { throwOnKafkaError } from '../../../src/adapters/kafka/protocol/error-codes.ts'
import { systemClock } from '../../../src/adapters/system/clock.ts'
import { errorMessage, hasCode, isAuthorizationError, KdrError } from '../../../src/errors.ts'
import { retry } from '../../../src/ports/retry.ts'
import { MIB, type Millis } from '../../../src/units.ts'
import type { LabRegistrySettings } from './settings.ts'
import { decodeStoreEntry, encodeStoreEntry, type StoreEntry } from './store.ts'

const CLEANUP_POLICY_KEY = 'cleanup.policy'
const FETCH_LIMITS = { maxBytes: MIB, maxWait: 500 }
const RETRY_BACKOFF_MS: Millis = 500
/** How long kdr's own requests wait for one answer. */
const PRODUCE_TIMEOUT_MS: Millis = 3000

type RegistryLog = (line: string) => void

interface SchemasTopicDependencies {
  readonly cluster: ClusterClient
  readonly settings: LabRegistrySettings
  readonly apply: (entry: StoreEntry) => void
  readonly log: RegistryLog
}

/**
 * Throws `schemas-topic-unfit`, for which Confluent's registry also refuses to start: retention would
 * delete schemas, and their order needs one partition.
 */
const verifyTopic = async (
  { cluster, settings: { topic, replicationFactor }, log }: SchemasTopicDependencies,
  signal: AbortSignal,
): Promise<boolean> => {
  const { answer, by } = await cluster.metadata([topic], signal)
  const found = answer.topics.find((each) => each.name === topic && each.partitions.length > 0)
  if (found === undefined) return false
  const unfit = (why: string) => new KdrError(why, { code: 'schemas-topic-unfit' })
  if (found.partitions.length !== 1)
    throw unfit(`The schema topic ${topic} should have only 1 partition but has ${found.partitions.length}`)
  const replicas = found.partitions[0]?.replicas.length ?? 0
  if (replicas < replicationFactor)
    log(`WARN The replication factor of ${topic} is ${replicas}, less than ${replicationFactor}`)
  const [configs] = await cluster.request(
    by,
    'configs',
    DescribeConfigs,
    { type: 'topic', names: [topic], keys: [CLEANUP_POLICY_KEY] },
    signal,
  )
  throwOnKafkaError(`DescribeConfigs of ${topic}`, configs?.error ?? -1, configs?.message ?? null)
  const policy = configs?.values.get(CLEANUP_POLICY_KEY)
  if (policy !== 'compact')
    throw unfit(
      `The retention policy of the schema topic ${topic} is incorrect: ` +
        `${CLEANUP_POLICY_KEY} is ${policy} and must be compact`,
    )
  return true
}

const createTopic = async (
  { cluster, settings, log }: SchemasTopicDependencies,
  signal: AbortSignal,
): Promise<void> => {
  const ids = [...(await cluster.brokerEndpoints(signal)).keys()].sort((a, b) => a - b)
  const replicas = ids.slice(0, settings.replicationFactor)
  if (replicas.length < settings.replicationFactor)
    throw new KdrError(`only ${ids.length} brokers are registered`, { code: 'too-few-brokers' })
  log(`INFO Creating schemas topic ${settings.topic}`)
  await createCanaryTopic(
    cluster,
    settings.topic,
    [replicas],
    { [CLEANUP_POLICY_KEY]: 'compact', 'min.insync.replicas': String(settings.minInSync) },
    signal,
  )
}

export class SchemasTopicClient {
  readonly #dependencies: SchemasTopicDependencies
  readonly #leaders: RecordLeaderCache
  /** The next offset to read. */
  #nextOffset = 0n
  #isReaderDead = false
  /** Offset of this registry's last write; null: another instance may have written since. */
  #lastWriteOffset: bigint | null = null
  #waiting: { readonly offset: bigint; readonly resolve: () => void }[] = []

  constructor(dependencies: SchemasTopicDependencies) {
    this.#dependencies = dependencies
    this.#leaders = new RecordLeaderCache(dependencies.cluster)
  }

  get #partition() {
    return { topic: this.#dependencies.settings.topic, partition: 0 }
  }

  /** Throws `schemas-topic-unfit`, or Kafka's last error when the time is up. */
  async ready(signal: AbortSignal): Promise<void> {
    const ensureTopic = async () => {
      if (!(await verifyTopic(this.#dependencies, signal))) await createTopic(this.#dependencies, signal)
    }
    const when = (error: unknown) => !hasCode(error, 'schemas-topic-unfit')
    await retry(systemClock, ensureTopic, {
      when,
      every: RETRY_BACKOFF_MS,
      timeout: this.#dependencies.settings.initTimeout,
      signal,
    })
  }

  /** Applies every record in order until the signal aborts. It tries again after any error but a refused permission. */
  follow(signal: AbortSignal): void {
    this.#read(signal).catch((error) =>
      this.#dependencies.log(`ERROR Reading ${this.#partition.topic} has ended: ${errorMessage(error)}`),
    )
  }

  /** Ends the reading for good, as an exception ends Confluent's reader thread. Reads still work, and writes fail. */
  killReader(why: string): void {
    this.#isReaderDead = true
    this.#dependencies.log(`ERROR KafkaStoreReader thread has died: ${why}`)
  }

  async #read(signal: AbortSignal): Promise<void> {
    let lastMessage = ''
    while (!signal.aborted && !this.#isReaderDead) {
      try {
        const { records, next } = await fetchCommittedRecords(
          this.#dependencies.cluster,
          this.#leaders,
          this.#partition,
          this.#nextOffset,
          FETCH_LIMITS,
          signal,
        )
        if (this.#isReaderDead) return
        for (const record of records) this.#apply(record)
        this.#nextOffset = next
        for (const each of this.#waiting.filter(({ offset }) => offset < next)) each.resolve()
        this.#waiting = this.#waiting.filter(({ offset }) => offset >= next)
        lastMessage = ''
      } catch (error) {
        if (signal.aborted) return
        const message = errorMessage(error)
        if (isAuthorizationError(error)) return this.killReader(message)
        if (message !== lastMessage) this.#dependencies.log(`WARN Reading ${this.#partition.topic}: ${message}`)
        lastMessage = message
        if (hasCode(error, 'kafka-offset-out-of-range')) await this.#resetOffset(signal)
        await systemClock.sleep(RETRY_BACKOFF_MS, signal).catch(() => {})
      }
    }
  }

  #apply(record: Parameters<typeof decodeStoreEntry>[0]): void {
    const entry = decodeStoreEntry(record)
    if (entry !== null) this.#dependencies.apply(entry)
  }

  /** Like `auto.offset.reset=earliest`: the topic was deleted and recreated. The store keeps its schemas. */
  async #resetOffset(signal: AbortSignal): Promise<void> {
    const [start] = await listPartitionOffsets(
      this.#dependencies.cluster,
      { kind: 'log-start' },
      [this.#partition],
      signal,
    ).catch(() => [])
    if (start?.offset.known) this.#nextOffset = start.offset.value
  }

  /** Another instance may have written, so the registry must read everything before its next write. */
  markStale(): void {
    this.#lastWriteOffset = null
  }

  /** Reads up to the end of the topic, which it marks with a NOOP. Throws what `put` throws. */
  async sync(limit: Millis, signal: AbortSignal): Promise<void> {
    if (this.#lastWriteOffset === null) await this.put({ type: 'noop' }, limit, signal)
  }

  /** Writes with acks=all and waits until the record is read back, within `limit`. Throws `store-timeout`. */
  async put(entry: StoreEntry, limit: Millis, signal: AbortSignal): Promise<void> {
    if (this.#isReaderDead) throw new Error('the reader thread has died')
    const deadline = performance.now() + limit
    this.#lastWriteOffset = null
    const base = await this.#produce(entry, limit, signal)
    await this.#waitUntilRead(base, deadline, signal)
    this.#lastWriteOffset = base
  }

  /** If the answer to a successful write is lost, the record is written twice, which changes nothing. */
  #produce(entry: StoreEntry, timeout: Millis, signal: AbortSignal): Promise<bigint> {
    const produce = () =>
      produceRecords(
        this.#dependencies.cluster,
        this.#leaders,
        this.#partition,
        [encodeStoreEntry(entry)],
        PRODUCE_TIMEOUT_MS,
        signal,
      )
    return retry(systemClock, produce, { every: 200, timeout, signal }).catch((cause: unknown) => {
      signal.throwIfAborted()
      throw new KdrError(`Kafka did not confirm the write: ${errorMessage(cause)}`, { code: 'store-timeout', cause })
    })
  }

  async #waitUntilRead(offset: bigint, deadline: number, signal: AbortSignal): Promise<void> {
    if (offset < this.#nextOffset) return
    const timeoutController = new AbortController()
    const timer = setTimeout(
      () =>
        timeoutController.abort(
          new KdrError(`the registry did not read offset ${offset} back in time`, { code: 'store-timeout' }),
        ),
      Math.max(1000, deadline - performance.now()),
    )
    const combinedSignal = AbortSignal.any([signal, timeoutController.signal])
    try {
      await new Promise<void>((resolve, reject) => {
        combinedSignal.addEventListener('abort', () => reject(combinedSignal.reason), { once: true })
        this.#waiting.push({ offset, resolve })
      })
    } finally {
      clearTimeout(timer)
    }
  }
}
