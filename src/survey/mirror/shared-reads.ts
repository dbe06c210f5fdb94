// Reduces the requests when kdr searches a cluster's logs for the positions of thousands of consumer groups. It sends
// one ListOffsets for all partitions that are searched for the same timestamp, and one fetch for all searches near the
// same offset.
import { walkBatches } from '../../model/batches/batch.ts'
import { formatPartition } from '../../model/partitions.ts'
import { createSerialQueue } from '../../ports/async.ts'
import type { OffsetResult, TopicPartition } from '../../ports/kafka.ts'
import type { RawFetchResult } from '../../ports/kafka-backup.ts'
import { type Instant, MIB } from '../../units.ts'
import type { MirrorSide } from './records.ts'

const MAX_SHARED_READ_BYTES = 32 * MIB

interface TimeQuestion extends TopicPartition {
  readonly time: Instant
  readonly answer: (result: Promise<readonly OffsetResult[]>) => void
}

/** Batches lookups of offsets by time. Those that come while a request is under way go into the next requests. */
const shareTimeQueries = ({ kafka }: MirrorSide): MirrorSide['kafka']['offsets'] => {
  const answers = new Map<string, Promise<readonly OffsetResult[]>>()
  const enqueue = createSerialQueue()
  const waiting: TimeQuestion[] = []

  const askWaiting = (signal: AbortSignal) =>
    Promise.allSettled(
      Array.from(
        Map.groupBy(waiting.splice(0), ({ time }) => time),
        ([time, questions]) => {
          const places = questions.map(({ topic, partition }) => ({ topic, partition }))
          const rows = kafka.offsets({ kind: 'since', time }, places, signal)
          for (const [at, { answer }] of questions.entries()) answer(rows.then((all) => all.slice(at, at + 1)))
          return rows
        },
      ),
    )

  return (query, partitions, signal) => {
    const [at, ...others] = partitions
    if (query.kind !== 'since' || at === undefined || others.length > 0) return kafka.offsets(query, partitions, signal)
    const key = `${formatPartition(at)} ${query.time}`
    const result =
      answers.get(key) ??
      new Promise<readonly OffsetResult[]>((answer) => {
        waiting.push({ topic: at.topic, partition: at.partition, time: query.time, answer })
        void enqueue(() => askWaiting(signal))
      })
    answers.set(key, result)
    return result
  }
}

/** A fetch whose batches cover the offsets from `from` up to, but not including, `next`. */
interface CachedFetch {
  readonly from: bigint
  readonly next: bigint
  readonly result: RawFetchResult
}

/** Caches fetches, so that a later fetch of an offset in the same batches needs no request. */
const shareFetches = ({ backup }: MirrorSide): MirrorSide['backup']['fetchRaw'] => {
  const queues = new Map<string, ReturnType<typeof createSerialQueue>>()
  const cached = new Map<string, CachedFetch[]>()
  let bytes = 0

  return (at, from, options, signal) => {
    const name = formatPartition(at)
    const enqueue = queues.get(name) ?? createSerialQueue()
    queues.set(name, enqueue)

    // The fetches of one partition run one after another, so that each can use the result of the one before.
    return enqueue(async () => {
      const found = cached.get(name)?.find((each) => each.from <= from && from < each.next)
      if (found !== undefined) return found.result
      const fetched = await backup.fetchRaw(at, from, options, signal)
      const result = { ...fetched, batches: Buffer.from(fetched.batches), release: () => {} }
      fetched.release()
      bytes += result.batches.length
      if (bytes > MAX_SHARED_READ_BYTES) {
        cached.clear()
        bytes = result.batches.length
      }
      const next = ([...walkBatches(result.batches)].at(-1)?.lastOffset ?? -1n) + 1n
      cached.set(name, [...(cached.get(name) ?? []), { from, next, result }])
      return result
    })
  }
}

/**
 * Wraps the clients of a cluster so that they share and cache their reads. Use the result for one task with one signal.
 * Read the end offsets of the logs before their records, because cached fetches do not have later records.
 */
export const shareReads = (side: MirrorSide): MirrorSide => ({
  kafka: { configs: side.kafka.configs, offsets: shareTimeQueries(side) },
  backup: { topics: side.backup.topics, groupOffsets: side.backup.groupOffsets, fetchRaw: shareFetches(side) },
})
