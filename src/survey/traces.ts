// Takes a closer look at partitions that may have lost records since a saved survey: up to which offset their log is still the same.
import { partitionName } from '../model/partitions.ts'
import { isRecreated, type SavedPartition, type SavedSurvey, savedPartitions } from '../model/saved-survey.ts'
import type { EpochAnswer, KafkaReader, TopicPartition } from '../ports/kafka.ts'
import { type Instant, minutes, seconds } from '../units.ts'
import { each } from './reading.ts'

export interface Trace {
  /** The next offset after the last earlier record; null: not known. */
  readonly end: bigint | null
  /** Timestamp of that record; null: it was not read. */
  readonly until: Instant | null
  /** Why `end` is null. */
  readonly why: string | null
}

/** The number of partitions whose last earlier record is read. Each one costs a request. */
const READ = 2000
const WIDTH = 16

interface Pair extends TopicPartition {
  readonly was: SavedPartition
  readonly now: SavedPartition
}

/** With the same leader epoch, a log that is not shorter has lost nothing. */
export const isUnbroken = ({ was, now }: Pick<Pair, 'was' | 'now'>): boolean =>
  was.leaderEpoch !== null && was.leaderEpoch === now.leaderEpoch && (now.highWatermark ?? -1n) >= (was.highWatermark ?? 0n)

const pairsOf = (was: SavedSurvey, now: SavedSurvey): readonly Pair[] => {
  const there = new Map(Array.from(savedPartitions(now), (row) => [partitionName({ topic: row.topic.name, partition: row.partition }), row]))
  return Array.from(savedPartitions(was)).flatMap((row): Pair[] => {
    const at = { topic: row.topic.name, partition: row.partition }
    const found = there.get(partitionName(at))
    return found === undefined || row.highWatermark === null || found.highWatermark === null ? [] : [{ ...at, was: row, now: found }]
  })
}

/**
 * OffsetForLeaderEpoch returns the earlier epoch, or the next lower one, with its end offset. Records that a later leader lacked were deleted
 * there, even if the log has grown past that offset since (KIP-101).
 */
const byEpoch = async (kafka: KafkaReader, pairs: readonly Pair[], signal: AbortSignal): Promise<readonly Trace[]> => {
  const asked = pairs.filter(({ was }) => was.leaderEpoch !== null)
  const answers =
    asked.length === 0
      ? []
      : await kafka.endOfEpoch(
          asked.map(({ topic, partition, was }) => ({ topic, partition, epoch: was.leaderEpoch ?? 0 })),
          signal,
        )
  const found = new Map(answers.map((answer): [string, EpochAnswer] => [partitionName(answer), answer]))
  return pairs.map((pair) => {
    const { endOffset: end, epoch = null } = found.get(partitionName(pair)) ?? {}
    // A lower epoch ended at or before the earlier log end. If it reaches further in this log, its last records are other ones.
    if (end?.known === true && epoch !== null && epoch < (pair.was.leaderEpoch ?? 0) && end.value > (pair.was.highWatermark ?? 0n))
      return { end: null, until: null, why: `the log has no record of leader epoch ${pair.was.leaderEpoch}, and more records of epoch ${epoch} than it had` }
    if (end?.known === true) return { end: end.value, until: null, why: null }
    return { end: null, until: null, why: end?.why ?? 'the leader epoch could not be read' }
  })
}

/** Records written while a survey or a backup is taken also count as earlier ones. A time further ahead is a producer's error. */
const TAKING = minutes(10)

const lastOf = ({ takenAt, columns }: SavedSurvey): Instant =>
  columns.lastTimestamp.reduce<Instant>((latest, at) => (at !== null && at > latest && at < takenAt + TAKING ? at : latest), takenAt)

/** In a recreated topic only the timestamps show which records are the earlier ones. */
const byTime = async (kafka: KafkaReader, pairs: readonly Pair[], last: Instant, signal: AbortSignal): Promise<readonly Trace[]> => {
  const answers = pairs.length === 0 ? [] : await kafka.offsets({ ask: 'since', time: last + 1 }, pairs, signal)
  return pairs.map(({ now }, at) => {
    const offset = answers[at]?.offset
    if (offset?.known !== true) return { end: null, until: null, why: offset?.why ?? 'no answer' }
    return { end: offset.value < 0n ? now.highWatermark : offset.value, until: null, why: null }
  })
}

const lastKept = async (kafka: KafkaReader, { topic, partition, now }: Pair, end: bigint, signal: AbortSignal): Promise<Instant | null> => {
  if (end <= (now.logStart ?? 0n)) return null
  if (end === now.highWatermark) return now.lastTimestamp
  const { records } = await kafka.fetch({ topic, partition }, end - 1n, { maxBytes: 1, maxWait: seconds(1) }, signal).catch(() => {
    // If the time cannot be read, it stays unknown. Nothing else depends on it.
    signal.throwIfAborted()
    return { records: [] }
  })
  return records.find(({ offset }) => offset === end - 1n)?.timestamp ?? null
}

/** Traces by partition name. Partitions that cannot have lost anything have none. Throws `no-broker-answered`. */
export const readTraces = async (kafka: KafkaReader, was: SavedSurvey, now: SavedSurvey, signal: AbortSignal): Promise<ReadonlyMap<string, Trace>> => {
  const pairs = pairsOf(was, now)
  const recreated = pairs.filter((pair) => isRecreated(pair.was, pair.now))
  const led = pairs.filter((pair) => !isRecreated(pair.was, pair.now) && !isUnbroken(pair))
  const [ends, times] = await Promise.all([byEpoch(kafka, led, signal), byTime(kafka, recreated, lastOf(was), signal)])
  const all = [...led.map((pair, at) => ({ pair, trace: ends[at] })), ...recreated.map((pair, at) => ({ pair, trace: times[at] }))]
  const short = all.filter(({ pair, trace }) => trace?.end != null && (trace.end < (pair.was.highWatermark ?? 0n) || isRecreated(pair.was, pair.now)))
  const until = new Map<Pair, Instant | null>()
  await each(short.slice(0, READ), WIDTH, async ({ pair, trace }) => {
    until.set(pair, await lastKept(kafka, pair, trace?.end ?? 0n, signal))
  })
  return new Map(all.flatMap(({ pair, trace }) => (trace === undefined ? [] : [[partitionName(pair), { ...trace, until: until.get(pair) ?? null }] as const])))
}
