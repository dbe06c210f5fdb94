// Reads the logs of one cluster of a pair: their bounds, the settings that change their records, and the committed
// records themselves.
import { hash } from 'node:crypto'
import { unique } from '../../collections.ts'
import { KdrError } from '../../errors.ts'
import { walkBatches } from '../../model/batches/batch.ts'
import { selectCommittedBatches } from '../../model/batches/read-committed.ts'
import { type DecodedRecord, decodeRecords } from '../../model/batches/records.ts'
import { type Known, known, listKnownValues, unknown } from '../../model/known.ts'
import { type MirrorRoute, type MirrorSettings, REPLAYED_HEADER } from '../../model/pair/mirror.ts'
import { formatPartition, PartitionMap } from '../../model/partitions.ts'
import type { Clock } from '../../ports/clock.ts'
import type { KafkaReader, TopicPartition } from '../../ports/kafka.ts'
import type { KafkaBackupReader, TopicMetadata } from '../../ports/kafka-backup.ts'
import { type Instant, KIB, MAX_INSTANT, MIB, type Millis } from '../../units.ts'

/** The clients that kdr needs to read one cluster of a pair. */
export interface MirrorSide {
  readonly kafka: Pick<KafkaReader, 'offsets' | 'configs'>
  readonly backup: Pick<KafkaBackupReader, 'topics' | 'groupOffsets' | 'fetchRaw'>
}

/** The mirror from one cluster to the other, with the clients for both. */
export interface MirrorLink {
  readonly source: MirrorSide
  readonly target: MirrorSide
  readonly route: MirrorRoute
  /** The mirror's settings, or null if they are not known. */
  readonly settings: MirrorSettings | null
  readonly clock: Clock
}

export interface MirrorOffset extends TopicPartition {
  readonly offset: bigint
}

/** How many partitions kdr reads at a time. */
export const MIRROR_READ_CONCURRENCY = 64

/** The bounds of one partition's log, and the settings of its topic that change its records. */
export interface MirrorLog extends TopicPartition {
  readonly start: bigint
  /** The last stable offset. */
  readonly end: bigint
  /** The high watermark. It is read before `end`, so it is higher only if a transaction is open. */
  readonly highWatermark: bigint
  /** Whether kdr could read the topic's settings. */
  readonly hasSettings: boolean
  /** Whether the log is compacted. This is also true if the settings could not be read. */
  readonly compacted: boolean
  /** Whether the brokers replace the timestamps (LogAppendTime). */
  readonly appendTime: boolean
  /** The retention time. Null if records do not expire, or if it is not known. */
  readonly retention: Millis | null
}

/** Limits an offset to the range from the start to the end of the log. */
export const clampOffset = (offset: bigint, { start, end }: MirrorLog): bigint => {
  if (offset < start) return start
  return offset < end ? offset : end
}

export const listTopicPartitions = (topics: readonly TopicMetadata[]): TopicPartition[] =>
  topics.flatMap(({ name, partitions }) => partitions.map(({ partition }) => ({ topic: name, partition })))

const LOG_CONFIGS = ['cleanup.policy', 'message.timestamp.type', 'retention.ms']

/** Reads the bounds and settings of these partitions, which must exist. */
export const describeMirrorLogs = async (
  { kafka }: MirrorSide,
  partitions: readonly TopicPartition[],
  signal: AbortSignal,
): Promise<PartitionMap<Known<MirrorLog>>> => {
  if (partitions.length === 0) return new PartitionMap()

  const [configs, starts, highWatermarks] = await Promise.all([
    kafka.configs('topic', unique(partitions.map(({ topic }) => topic)), LOG_CONFIGS, signal),
    kafka.offsets({ kind: 'log-start' }, partitions, signal),
    kafka.offsets({ kind: 'high-watermark' }, partitions, signal),
  ])

  // The last stable offset is read last. A record that arrives in between must not look like an open transaction.
  const bounds = [starts, await kafka.offsets({ kind: 'last-stable' }, partitions, signal), highWatermarks]
  const toLog = ({ topic, partition }: TopicPartition, index: number): Known<MirrorLog> => {
    const offsets = bounds.map((rows) => rows[index]?.offset ?? unknown<bigint>('no answer', 'ListOffsets'))
    const failed = offsets.find((offset) => !offset.known)
    if (failed !== undefined) return failed

    const [start = 0n, end = 0n, highWatermark = 0n] = listKnownValues(offsets)
    const values = configs.get(topic)
    const config = values?.known ? values.value : null
    const policy = config === null ? 'compact' : (config.get('cleanup.policy') ?? 'delete')
    const retention = Number(config?.get('retention.ms') ?? -1)
    const settings = {
      hasSettings: config !== null,
      compacted: policy.includes('compact'),
      appendTime: config?.get('message.timestamp.type') === 'LogAppendTime',
      retention: retention >= 0 && policy.includes('delete') ? retention : null,
    }
    return known({ topic, partition, start, end, highWatermark, ...settings }, 'ListOffsets')
  }
  return new PartitionMap(partitions.map((at, index) => [at, toLog(at, index)]))
}

export const unreadableLogError = (at: TopicPartition, why: string): KdrError =>
  new KdrError(`kdr cannot read ${formatPartition(at)}: ${why}`, { code: 'partition-unreadable', exit: 'unknown' })

/** Returns the log of a partition, or throws `partition-unreadable` (exit 7). */
export const requireMirrorLog = (logs: PartitionMap<Known<MirrorLog>>, at: TopicPartition): MirrorLog => {
  const log = logs.get(at)
  if (log?.known !== true) throw unreadableLogError(at, log?.why ?? 'it does not exist')
  return log.value
}

/** Returns the offset of the first record of that time or later, or the end of the log if there is none. */
export const findOffsetSince = async (side: MirrorSide, log: MirrorLog, time: Instant, signal: AbortSignal) => {
  // Kafka gives negative times other meanings.
  if (time <= 0) return log.start
  const [row] = await side.kafka.offsets({ kind: 'since', time: Math.min(time, MAX_INSTANT) }, [log], signal)
  if (row?.offset.known !== true) throw unreadableLogError(log, row?.offset.why ?? 'no answer')
  return row.offset.value < 0n ? log.end : row.offset.value
}

/**
 * Yields the committed records from `from` on and before `to`, in lists that are not empty. It begins with small
 * fetches, because most callers need few records. With `since`, it may leave out older records. Throws
 * `partition-unreadable`.
 */
export async function* readCommitted(
  { backup }: MirrorSide,
  { topic, partition }: TopicPartition,
  from: bigint,
  to: bigint,
  signal: AbortSignal,
  since: Instant = Number.NEGATIVE_INFINITY,
): AsyncGenerator<DecodedRecord[]> {
  const at = { topic, partition }
  for (let next = from, maxBytes = 16 * KIB; next < to; maxBytes = Math.min(4 * maxBytes, MIB)) {
    const first = next
    const fetched = await backup.fetchRaw(at, first, { maxBytes, rack: null }, signal)
    const bytes = Buffer.from(fetched.batches)
    fetched.release()
    if (fetched.error !== null) throw unreadableLogError(at, fetched.error)
    if (bytes.length === 0 && first >= fetched.lastStable) return
    const selected = selectCommittedBatches(walkBatches(bytes), fetched.aborted, first)
    if (selected.next === first) throw unreadableLogError(at, selected.unreadable?.why ?? `no batch at offset ${first}`)
    next = selected.next
    const records = selected.batches
      .filter(({ baseOffset, maxTimestamp }) => baseOffset < to && maxTimestamp >= since)
      .flatMap(decodeRecords)
      .filter(({ offset }) => offset >= first && offset < to)
    if (records.length > 0) yield records
  }
}

/** Reads a log backwards from `end`, in steps of growing size, until `isEnough` or the start of the log. */
export const readRecordsBefore = async (
  side: MirrorSide,
  log: MirrorLog,
  end: bigint,
  isEnough: (records: readonly DecodedRecord[]) => boolean | Promise<boolean>,
  signal: AbortSignal,
): Promise<readonly DecodedRecord[]> => {
  let records: DecodedRecord[] = []
  for (
    let to = end, span = 32n;
    to > log.start && !(await isEnough(records));
    span = span < 16_384n ? span * 8n : span
  ) {
    const from = clampOffset(to - span, log)
    const lists: DecodedRecord[][] = []
    for await (const list of readCommitted(side, log, from, to, signal)) lists.push(list)
    records = lists.flat().concat(records)
    to = from
  }
  return records
}

/** Returns a hash of 66 bits from key and value. Headers do not count, because a mirror may add some. */
export const hashKeyAndValue = ({ key, value }: DecodedRecord): string => {
  // The lengths keep the key apart from the value, and a null apart from an empty buffer.
  const lengths = Buffer.from(`${key?.length} ${value?.length} `)
  return hash('sha256', Buffer.concat([lengths, key ?? lengths, value ?? lengths]), 'base64url').slice(0, 11)
}

/** Returns a text that is equal for a record and its copy: the hash, and the timestamp unless it is ignored. */
export const toRecordFingerprint = (record: DecodedRecord, ignoreTime: boolean): string =>
  ignoreTime ? hashKeyAndValue(record) : `${record.timestamp} ${hashKeyAndValue(record)}`

/** Whether kdr itself has written this record in a failback, because the mirror had missed it before the failover. */
export const isReplayedRecord = ({ headers }: DecodedRecord): boolean =>
  headers.some(({ key }) => key.length === REPLAYED_HEADER.length && key.toString() === REPLAYED_HEADER)
