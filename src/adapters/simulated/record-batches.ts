// Stores and fetches raw record batches in the simulated logs. A batch is accepted by the rules of a real leader, and
// returned unchanged. Records that were appended without a batch are packed into new batches for a fetch.
import { KdrError } from '../../errors.ts'
import {
  BATCH_FIELD_OFFSET,
  type BatchView,
  hasOffsetGaps,
  hasValidBatchCrc,
  walkBatches,
} from '../../model/batches/batch.ts'
import { type DecodedRecord, decodeRecords, encodeBatches, SEQUENCE_MODULUS } from '../../model/batches/records.ts'
import { formatPartition } from '../../model/partitions.ts'
import type { TopicPartition } from '../../ports/kafka.ts'
import type { RawFetchResult, RawProduceBatch, RawProduceResult } from '../../ports/kafka-backup.ts'
import type { SimCluster } from './cluster.ts'
import { getSimHighWatermark, getSimMinIsr, replicateToIsr } from './controller.ts'
import { connectToBroker, getSimLastStable, waitForAppend, waitForSimState } from './kafka-client.ts'
import type { ReplicaLog, SimBatch, SimPartition, SimRecord } from './state.ts'

/** Kafka's default of message.max.bytes. */
const MAX_MESSAGE_BYTES = 1_048_588
/** message.timestamp.after.max.ms of Kafka 4 (KIP-1030). */
const MAX_TIMESTAMP_AHEAD_MS = 3_600_000
/** A leader remembers this many batches of each producer, to recognise duplicates. */
const PRODUCER_BATCHES_KEPT = 5

const getNumericConfig = (partition: SimPartition, key: string, fallback: number): number =>
  Number(partition.topic.configs.get(key) ?? fallback)

/** Parses bytes that must contain exactly one batch. Returns null if they do not. */
const parseSingleBatch = (bytes: Buffer): BatchView | null => {
  try {
    const [first, ...more] = walkBatches(bytes)
    return first === undefined || more.length > 0 || first.bytes.length !== bytes.length ? null : first
  } catch {
    return null
  }
}

/**
 * Checks a batch's timestamps. Kafka 3.5 (ZooKeeper mode) refuses a batch that claims log append time. Kafka 4 (KRaft)
 * refuses a timestamp that is too far in the future.
 */
const hasValidTimestamps = (cluster: SimCluster, partition: SimPartition, batch: BatchView): boolean => {
  if (cluster.mode === 'zookeeper') return !batch.logAppendTime
  return (
    batch.maxTimestamp <=
    cluster.now + getNumericConfig(partition, 'message.timestamp.after.max.ms', MAX_TIMESTAMP_AHEAD_MS)
  )
}

/** Returns Kafka's error name if a leader would refuse the batch, and null otherwise. */
const validateBatch = (
  cluster: SimCluster,
  partition: SimPartition,
  bytes: Buffer,
  batch: BatchView,
): string | null => {
  if (!hasValidBatchCrc(bytes)) return 'CORRUPT_MESSAGE'
  if (batch.transactional) return 'TRANSACTIONAL_ID_AUTHORIZATION_FAILED'
  if (batch.control || batch.baseOffset !== 0n || batch.count < 1 || hasOffsetGaps(batch)) return 'INVALID_RECORD'
  if (bytes.length > getNumericConfig(partition, 'max.message.bytes', MAX_MESSAGE_BYTES)) return 'MESSAGE_TOO_LARGE'
  if (!hasValidTimestamps(cluster, partition, batch)) return 'INVALID_TIMESTAMP'
  return partition.isr.length < getSimMinIsr(partition) ? 'NOT_ENOUGH_REPLICAS' : null
}

/** Decodes a batch's records. Returns null if they are malformed, or if one lacks a key in a compacted topic. */
const decodeValidRecords = (partition: SimPartition, batch: BatchView): readonly DecodedRecord[] | null => {
  try {
    const records = decodeRecords(batch)
    const compacted = partition.topic.configs.get('cleanup.policy')?.includes('compact') === true
    return compacted && records.some(({ key }) => key === null) ? null : records
  } catch {
    return null
  }
}

/**
 * Checks the sequence of an idempotent producer's batch. Returns null if it is the next one, the earlier batch if it is
 * a duplicate, and otherwise Kafka's error name. An unknown producer may begin with any sequence.
 */
const validateSequence = (log: ReplicaLog, batch: SimBatch): SimBatch | string | null => {
  // A producer that is not idempotent has the id -1.
  if (batch.producerId < 0n) return null
  const earlierBatches = log.producers.get(batch.producerId) ?? []
  const last = earlierBatches.at(-1)
  if (last === undefined) return null
  if (batch.epoch < last.epoch) return 'INVALID_PRODUCER_EPOCH'
  if (batch.epoch > last.epoch) return batch.sequence === 0 ? null : 'OUT_OF_ORDER_SEQUENCE_NUMBER'
  const repeated = earlierBatches.find(({ sequence, count }) => sequence === batch.sequence && count === batch.count)
  if (repeated !== undefined) return repeated
  return batch.sequence === (last.sequence + last.count) % SEQUENCE_MODULUS ? null : 'OUT_OF_ORDER_SEQUENCE_NUMBER'
}

const updateProducerState = (log: ReplicaLog, batch: SimBatch): void => {
  if (batch.producerId < 0n) return
  const earlierBatches = (log.producers.get(batch.producerId) ?? []).filter(({ epoch }) => epoch === batch.epoch)
  log.producers.set(batch.producerId, [...earlierBatches, batch].slice(-PRODUCER_BATCHES_KEPT))
}

/** The result of an append. `base` is the batch's first offset. `fresh` is false if the batch was a duplicate. */
type SimAppendResult =
  | { readonly error: string }
  | { readonly base: number; readonly records: readonly SimRecord[]; readonly fresh: boolean }

/** Appends the batch to the leader's log. For a repeated batch, returns where it was stored first. */
const appendBatch = (cluster: SimCluster, partition: SimPartition, sent: Buffer): SimAppendResult => {
  // A copy, because the sender reuses its memory.
  const bytes = Buffer.from(sent)
  const view = parseSingleBatch(bytes)
  if (view === null) return { error: 'INVALID_RECORD' }
  const error = validateBatch(cluster, partition, bytes, view)
  if (error !== null) return { error }

  const log = cluster.getLog(partition.leader, partition)
  const batch: SimBatch = {
    bytes,
    base: log.end,
    count: view.count,
    producerId: view.producerId,
    epoch: bytes.readInt16BE(BATCH_FIELD_OFFSET.producerEpoch),
    sequence: bytes.readInt32BE(BATCH_FIELD_OFFSET.baseSequence),
  }
  const duplicateOrError = validateSequence(log, batch)
  if (typeof duplicateOrError === 'string') return { error: duplicateOrError }
  if (duplicateOrError !== null)
    return {
      base: duplicateOrError.base,
      records: log.records.slice(duplicateOrError.base, duplicateOrError.base + duplicateOrError.count),
      fresh: false,
    }

  const records = decodeValidRecords(partition, view)
  if (records === null) return { error: 'INVALID_RECORD' }
  const { epoch } = partition
  const appended = records.map(({ timestamp, key, value }, at) => ({
    offset: batch.base + at,
    epoch,
    timestamp: Number(timestamp),
    key,
    value,
    batch,
  }))
  for (const record of appended) log.records.push(record)
  updateProducerState(log, batch)
  return { base: batch.base, records: appended, fresh: true }
}

const UNCOMPRESSED_BATCH = { codec: 0, maxBytes: 64 * 1024 }

/** Returns the batch as a leader stores it, with its base offset and leader epoch. The checksum covers neither. */
const toStoredBatch = (bytes: Buffer, base: number, epoch: number): Buffer => {
  const copy = Buffer.from(bytes)
  copy.writeBigInt64BE(BigInt(base), BATCH_FIELD_OFFSET.baseOffset)
  copy.writeInt32BE(epoch, BATCH_FIELD_OFFSET.leaderEpoch)
  return copy
}

/**
 * Lists the record at offset `from` and the following records of the same batch. Records that were appended without a
 * batch are grouped by their leader epoch.
 */
const listBatchRecords = (records: readonly SimRecord[], from: number, end: number): readonly SimRecord[] => {
  const first = records[from] as SimRecord
  const batchRecords = [first]
  for (let offset = from + 1; offset < end; offset += 1) {
    const record = records[offset] as SimRecord
    if (record.batch !== first.batch || record.epoch !== first.epoch) break
    batchRecords.push(record)
  }
  return batchRecords
}

/** Returns the original batch of these records, or packs them into new batches if they have none. */
const toBatches = (batchRecords: readonly SimRecord[]): readonly Buffer[] => {
  const first = batchRecords[0] as SimRecord
  if (first.batch !== undefined) return [toStoredBatch(first.batch.bytes, first.batch.base, first.epoch)]
  const records = batchRecords.map(({ offset, timestamp, key, value }) => ({
    offset: BigInt(offset),
    // Virtual time has fractions of a millisecond.
    timestamp: Math.floor(timestamp),
    key,
    value,
    headers: [],
  }))
  return encodeBatches(records, UNCOMPRESSED_BATCH).map(({ batch, baseOffset }) =>
    toStoredBatch(batch, Number(baseOffset), first.epoch),
  )
}

/** Reads complete batches up to `maxBytes`. The first batch is returned even if it is larger. */
const readBatches = (cluster: SimCluster, partition: SimPartition, from: number, maxBytes: number): Buffer => {
  const { records } = cluster.getLog(partition.leader, partition)
  const end = getSimLastStable(cluster, partition)
  const batches: Buffer[] = []
  let bytes = 0
  // Begin at the start of the batch that contains `from`, because Kafka returns only whole batches.
  for (let offset = records[from]?.batch?.base ?? from; offset < end;) {
    // Records without a batch are packed only now. A probe of one offset must not see that its batch has grown.
    const isProbe = maxBytes === 1 && records[offset]?.batch === undefined
    const batchRecords = listBatchRecords(records, offset, isProbe ? offset + 1 : end)
    for (const batch of toBatches(batchRecords)) {
      bytes += batch.length
      if (bytes > maxBytes && batches.length > 0) return Buffer.concat(batches)
      batches.push(batch)
    }
    offset += batchRecords.length
  }
  return Buffer.concat(batches)
}

/** How long a client looks for a leader that answers. */
const LEADER_WAIT_MS = 8000
const EMPTY_FETCH = {
  logStart: -1n,
  lastStable: -1n,
  highWatermark: -1n,
  aborted: [],
  batches: Buffer.alloc(0),
  release: () => {},
}

/**
 * Fetches batches from the partition's leader. Throws `no-leader` if none answers in time. A missing topic is reported
 * in the result's `error`.
 */
export const fetchSimBatches = async (
  cluster: SimCluster,
  at: TopicPartition,
  offset: bigint,
  maxBytes: number,
  signal: AbortSignal,
): Promise<RawFetchResult> => {
  const hasLeader = () => cluster.isUp(cluster.partition(at.topic, at.partition)?.leader ?? -1)
  const isLeaderUp = await waitForSimState(cluster, LEADER_WAIT_MS, signal, hasLeader)
  const partition = cluster.partition(at.topic, at.partition)
  if (partition === undefined) return { ...EMPTY_FETCH, error: 'UNKNOWN_TOPIC_OR_PARTITION' }
  if (!isLeaderUp) {
    const why = partition.leader < 0 ? 'the partition has no leader' : `broker ${partition.leader} does not answer`
    throw new KdrError(`${formatPartition(at)}: ${why}`, { code: 'no-leader' })
  }

  const log = cluster.getLog(partition.leader, partition)
  const isInRange = offset >= BigInt(log.start) && offset <= BigInt(log.end)
  if (isInRange && offset === BigInt(log.corruptAt ?? -1)) return { ...EMPTY_FETCH, error: 'CORRUPT_MESSAGE' }

  // The real adapter reuses a fetch's memory after `release`. The simulation only checks that it is not released twice.
  let isInUse = true
  return {
    error: isInRange ? null : 'OFFSET_OUT_OF_RANGE',
    logStart: BigInt(log.start),
    lastStable: BigInt(getSimLastStable(cluster, partition)),
    highWatermark: BigInt(getSimHighWatermark(cluster, partition)),
    aborted: [],
    batches: isInRange ? readBatches(cluster, partition, Number(offset), maxBytes) : Buffer.alloc(0),
    release: () => {
      if (!isInUse) throw new Error('a fetch was released twice')
      isInUse = false
    },
  }
}

/** Turns a code such as `kafka-not-controller` back into Kafka's error name. Any other error is thrown. */
const toKafkaErrorName = (error: KdrError): string => {
  if (!error.code.startsWith('kafka-')) throw error
  return error.code.slice('kafka-'.length).toUpperCase().replaceAll('-', '_')
}

const produceBatch = async (
  cluster: SimCluster,
  row: RawProduceBatch,
  signal: AbortSignal,
): Promise<RawProduceResult> => {
  const at = { topic: row.topic, partition: row.partition }
  const toFailure = (error: string): RawProduceResult => ({ ...at, error, message: null, baseOffset: -1n })
  const partition = cluster.partition(at.topic, at.partition)
  // Without a leader, nothing is sent.
  if (partition === undefined || partition.leader < 0) return toFailure('LEADER_NOT_AVAILABLE')
  await connectToBroker(cluster, partition.leader, `cannot produce to ${formatPartition(at)}`, signal)

  const appended = appendBatch(cluster, partition, row.batch)
  if ('error' in appended) return toFailure(appended.error)
  replicateToIsr(cluster, partition)
  cluster.notifyWatchers()

  const status = await waitForAppend(
    cluster,
    { partition, leader: partition.leader, records: appended.records },
    signal,
  )
  if (status === 'waiting') return toFailure('REQUEST_TIMED_OUT')
  if (status !== 'acknowledged') return toFailure(toKafkaErrorName(status))
  // The records of a duplicate are not added to the acknowledged ones a second time.
  cluster.acknowledge(partition, appended.fresh ? appended.records : [])
  return { ...at, error: null, message: null, baseOffset: BigInt(appended.base) }
}

/**
 * Writes batches to their leaders. These accept and refuse batches as measured on real brokers: Kafka 3.5 in ZooKeeper
 * mode, and Kafka 4 in KRaft mode (LogValidator, ProduceRequest, ProducerAppendInfo).
 *
 * If a leader is silent or gone, this rejects after all requests have ended. That leader's batches may or may not have
 * been stored.
 */
export const produceSimBatches = async (
  cluster: SimCluster,
  rows: readonly RawProduceBatch[],
  signal: AbortSignal,
): Promise<readonly RawProduceResult[]> => {
  const settled = await Promise.allSettled(rows.map((row) => produceBatch(cluster, row, signal)))
  return settled.map((one) => {
    if (one.status === 'rejected') throw one.reason
    return one.value
  })
}
