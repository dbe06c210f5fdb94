// A cluster in memory for the ports of a backup. Tests build the batches themselves, so that they control every byte
// and every fetch.
import {
  BATCH_ATTRIBUTE,
  BATCH_FIELD_OFFSET,
  crc32c,
  getBatchTimeRange,
  walkBatches,
} from '../../src/model/batches/batch.ts'
import { encodeBatches } from '../../src/model/batches/records.ts'
import { type Known, known } from '../../src/model/known.ts'
import type { OffsetQuery, ProducerState, TopicPartition, TransactionState } from '../../src/ports/kafka.ts'
import type {
  AbortedTransaction,
  GroupOffsets,
  RawFetchOptions,
  RawFetchResult,
  TopicListing,
} from '../../src/ports/kafka-backup.ts'

interface FakeBatchOptions {
  readonly codec?: number
  readonly attributes?: number
  readonly producerId?: bigint
  readonly epoch?: number
  readonly value?: Buffer
  readonly timestamp?: number | bigint
}

export const resealBatch = (batch: Buffer): Buffer => {
  batch.writeUInt32BE(crc32c(batch.subarray(BATCH_FIELD_OFFSET.attributes)), BATCH_FIELD_OFFSET.crc)
  return batch
}

/** A batch with the offsets from `from` up to, not including, `to`. */
export const makeBatch = (from: number, to: number, options: FakeBatchOptions = {}): Buffer => {
  const records = Array.from({ length: to - from }, (_, at) => ({
    offset: BigInt(from + at),
    timestamp: options.timestamp ?? 1_000 + from + at,
    key: Buffer.from(`key ${from + at}`),
    value: options.value ?? Buffer.from(`value ${from + at}`),
    headers: [],
  }))
  const [created] = encodeBatches(records, { codec: options.codec ?? 0, maxBytes: 1 << 30 })
  const batch = created?.batch ?? Buffer.alloc(0)
  batch.writeBigInt64BE(BigInt(from), BATCH_FIELD_OFFSET.baseOffset)
  batch.writeInt32BE(options.epoch ?? 0, BATCH_FIELD_OFFSET.leaderEpoch)
  batch.writeInt16BE(
    batch.readInt16BE(BATCH_FIELD_OFFSET.attributes) | (options.attributes ?? 0),
    BATCH_FIELD_OFFSET.attributes,
  )
  batch.writeBigInt64BE(options.producerId ?? -1n, BATCH_FIELD_OFFSET.producerId)
  return resealBatch(batch)
}

/** A batch after compaction: it had `from` to `to` and still has `offsets`. */
export const makeCompactedBatch = (from: number, to: number, offsets: readonly number[]): Buffer => {
  const batch = makeBatch(from, from + offsets.length)
  // The offset delta is a zigzag varint after length, attributes and timestamp delta. Each has one byte here.
  for (let at: number = BATCH_FIELD_OFFSET.records, index = 0; index < offsets.length; index += 1) {
    const length = batch.readUInt8(at) >> 1
    batch.writeUInt8(((offsets[index] as number) - from) << 1, at + 3)
    at += 1 + length
  }
  batch.writeInt32BE(to - 1 - from, BATCH_FIELD_OFFSET.lastOffsetDelta)
  return resealBatch(batch)
}

export const TRANSACTIONAL_BIT = BATCH_ATTRIBUTE.transactional

export const makeTransactionMarker = (offset: number, producerId: bigint, commit: boolean): Buffer => {
  const key = Buffer.from([0, 0, 0, commit ? 1 : 0])
  const [created] = encodeBatches(
    [{ offset: BigInt(offset), timestamp: 1, key, value: Buffer.alloc(6), headers: [] }],
    { codec: 0, maxBytes: 1000 },
  )
  const batch = created?.batch ?? Buffer.alloc(0)
  batch.writeBigInt64BE(BigInt(offset), BATCH_FIELD_OFFSET.baseOffset)
  batch.writeInt16BE(BATCH_ATTRIBUTE.control | BATCH_ATTRIBUTE.transactional, BATCH_FIELD_OFFSET.attributes)
  batch.writeBigInt64BE(producerId, BATCH_FIELD_OFFSET.producerId)
  return resealBatch(batch)
}

export interface FakePartition {
  batches: Buffer[]
  logStart: bigint
  highWatermark: bigint
  lastStable: bigint
  epoch: number
  /** The end offset of each leader epoch. */
  epochEnds: Map<number, bigint>
  aborted: AbortedTransaction[]
  producers: Known<readonly ProducerState[]>
  /** The error to return instead of batches. */
  error: string | null
}

const getEndOffset = (batch: Buffer): bigint =>
  batch.readBigInt64BE(BATCH_FIELD_OFFSET.baseOffset) +
  BigInt(batch.readInt32BE(BATCH_FIELD_OFFSET.lastOffsetDelta)) +
  1n

export const makeFakePartition = (...batches: Buffer[]): FakePartition => {
  const last = batches.at(-1)
  const end = last === undefined ? 0n : getEndOffset(last)
  return {
    batches,
    logStart: 0n,
    highWatermark: end,
    lastStable: end,
    epoch: 0,
    epochEnds: new Map([[0, end]]),
    aborted: [],
    producers: known([], 'fake'),
    error: null,
  }
}

export interface FakeTopic {
  id: string
  configs: Record<string, string>
  readonly partitions: FakePartition[]
}

export class FakeCluster {
  clusterId: string | null = 'cluster-1'
  endpoint = 'one:9092'
  complete: Known<true> = known(true, 'fake')
  readonly topics = new Map<string, FakeTopic>()
  groups: GroupOffsets[] = []
  transactions: TransactionState[] = []
  /** The number of fetches whose memory is not released. */
  unreleased = 0
  largestUnreleased = 0
  fetched = 0
  connections = 1
  /** Called before the answer to each fetch. */
  onFetch: (at: TopicPartition, offset: bigint, options: RawFetchOptions) => unknown = () => {}

  topic(name: string, ...partitions: FakePartition[]): FakeTopic {
    const topic = { id: `id of ${name}`, configs: {}, partitions }
    this.topics.set(name, topic)
    return topic
  }

  getPartition({ topic, partition }: TopicPartition): FakePartition | undefined {
    return this.topics.get(topic)?.partitions[partition]
  }

  findByTime(row: TopicPartition, time: number) {
    const log = this.getPartition(row)
    const found = [...walkBatches(Buffer.concat(log?.batches ?? []))].find(
      (batch) => batch.baseOffset >= (log?.logStart ?? 0n) && getBatchTimeRange(batch).max >= time,
    )
    return {
      offset: known(found?.baseOffset ?? -1n, 'fake'),
      ...(found && { timestamp: getBatchTimeRange(found).max }),
    }
  }

  readonly backup = {
    countConnections: () => this.connections,
    authorizedOperations: () => Promise.reject(new Error('this cluster has no ACLs, and so no fence')),
    topics: async (names: readonly string[] | null): Promise<TopicListing> => ({
      clusterId: this.clusterId,
      brokers: [{ id: 1, endpoint: this.endpoint, rack: null }],
      topics: [...this.topics]
        .filter(([name]) => names === null || names.includes(name))
        .map(([name, { id, partitions }]) => ({
          name,
          id,
          internal: name.startsWith('__consumer'),
          partitions: partitions.map(({ epoch }, partition) => ({
            partition,
            replicas: [1],
            leader: 1,
            leaderEpoch: epoch,
          })),
        })),
      missing: [],
      complete: this.complete,
    }),
    topicOverrides: async (names: readonly string[]) =>
      new Map(
        names.map((name) => [name, known(new Map(Object.entries(this.topics.get(name)?.configs ?? {})), 'fake')]),
      ),
    acls: async () => known([], 'fake'),
    quotas: async () => known([], 'fake'),
    scramUsers: async () => known([], 'fake'),
    brokerSettings: async () => known([], 'fake'),
    groupOffsets: async () => this.groups,
    shareGroupOffsets: async () => new Map(),
    clientSettings: async () => known([], 'fake'),
    delegationTokens: async () => known([], 'fake'),
    features: async () => known({ levels: {}, newestMetadataVersion: null }, 'fake'),
    groupNames: async () => this.groups.map(({ group }) => group),
    fetchRaw: async (at: TopicPartition, offset: bigint, options: RawFetchOptions): Promise<RawFetchResult> => {
      const { maxBytes } = options
      await this.onFetch(at, offset, options)
      const partition = this.getPartition(at)
      if (partition === undefined) return this.#answer('UNKNOWN_TOPIC_OR_PARTITION', null, [])
      if (partition.error !== null) return this.#answer(partition.error, partition, [])
      if (offset < partition.logStart || offset > partition.highWatermark)
        return this.#answer('OFFSET_OUT_OF_RANGE', null, [])
      const end = options.uncommitted === true ? partition.highWatermark : partition.lastStable
      const found = partition.batches.filter(
        (batch) => getEndOffset(batch) > offset && batch.readBigInt64BE(BATCH_FIELD_OFFSET.baseOffset) < end,
      )
      const sent: Buffer[] = []
      for (let bytes = 0; sent.length < found.length;) {
        const next = found[sent.length] as Buffer
        if (sent.length > 0 && bytes + next.length > maxBytes) break
        bytes += next.length
        sent.push(next)
      }
      const answer = this.#answer(null, partition, sent)
      return options.uncommitted === true ? { ...answer, aborted: [] } : answer
    },
  }

  readonly kafka = {
    offsets: async ({ kind }: OffsetQuery, rows: readonly TopicPartition[]) =>
      rows.map((row) => {
        const partition = this.getPartition(row)
        const end = kind === 'last-stable' ? partition?.lastStable : partition?.highWatermark
        const value = kind === 'log-start' ? partition?.logStart : end
        const offset: Known<bigint> =
          value === undefined ? { known: false, why: 'no leader', by: 'fake' } : known(value, 'fake')
        return { topic: row.topic, partition: row.partition, offset, leaderEpoch: partition?.epoch ?? null }
      }),
    endOfEpoch: async (rows: readonly (TopicPartition & { readonly epoch: number })[]) =>
      rows.map(({ topic, partition, epoch }) => ({
        topic,
        partition,
        endOffset: known(this.getPartition({ topic, partition })?.epochEnds.get(epoch) ?? -1n, 'fake'),
        epoch,
      })),
    producers: async (rows: readonly TopicPartition[]) =>
      rows.map(({ topic, partition }) => ({
        topic,
        partition,
        producers: this.getPartition({ topic, partition })?.producers ?? known([], 'fake'),
      })),
    transactions: async () => this.transactions,
    configs: async (_: 'topic' | 'broker', names: readonly string[], keys: readonly string[]) =>
      new Map(
        names.map((name) => [
          name,
          known(
            new Map(
              keys.map((key) => [key, this.topics.get(name)?.configs[key] ?? DEFAULT_TOPIC_CONFIGS[key] ?? null]),
            ),
            'fake',
          ),
        ]),
      ),
  }

  #answer(error: string | null, partition: FakePartition | null, sent: readonly Buffer[]): RawFetchResult {
    const batches = Buffer.concat(sent)
    this.unreleased += batches.length
    this.largestUnreleased = Math.max(this.largestUnreleased, this.unreleased)
    this.fetched += batches.length
    let released = false
    return {
      error,
      logStart: partition?.logStart ?? -1n,
      lastStable: partition?.lastStable ?? -1n,
      highWatermark: partition?.highWatermark ?? -1n,
      aborted: partition?.aborted ?? [],
      batches,
      release: () => {
        if (released) throw new Error('released twice')
        released = true
        this.unreleased -= batches.length
        // Overwrites the released memory, so that a later read fails.
        batches.fill(0xff)
      },
    }
  }
}

const DEFAULT_TOPIC_CONFIGS: Readonly<Record<string, string>> = {
  'cleanup.policy': 'delete',
  'delete.retention.ms': '86400000',
}
