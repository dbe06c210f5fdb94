// Answers questions about a partition's log with single fetches, whose records kdr does not keep: whether an offset is
// readable, where readable data begins again, and whether the log cleaner may have touched a range.

import { onKdrError } from '../../errors.ts'
import type { BatchView } from '../../model/batches/batch.ts'
import type { TopicPartition } from '../../ports/kafka.ts'
import type { KafkaBackupReader, RawFetchOptions } from '../../ports/kafka-backup.ts'
import { MIB } from '../../units.ts'
import { SLOW_FETCH_WAIT_MS } from '../continuation/stored-batches.ts'
import { validateFetchedBatches } from '../format/fetched-batches.ts'
import { minOffset } from '../format/offsets.ts'

interface LogProbe {
  readonly backup: Pick<KafkaBackupReader, 'fetchRaw'>
  readonly at: TopicPartition
  readonly signal: AbortSignal
}

type BatchRange = Pick<BatchView, 'baseOffset' | 'lastOffset' | 'count'>

/**
 * Fetches once from this offset, and returns the offset ranges of the valid batches, with the high watermark. The list
 * is empty if the fetch fails.
 */
const fetchRanges = async (
  { backup, at, signal }: LogProbe,
  offset: bigint,
  options: Omit<RawFetchOptions, 'rack'>,
): Promise<{ readonly batches: readonly BatchRange[]; readonly highWatermark: bigint }> => {
  const fetch = await backup
    .fetchRaw(at, offset, { ...options, rack: null }, signal)
    .catch(onKdrError(signal, () => null))
  if (fetch === null) return { batches: [], highWatermark: -1n }
  const { highWatermark } = fetch
  const { valid } = validateFetchedBatches(fetch.batches, offset, highWatermark)
  const batches = valid.map(({ baseOffset, lastOffset, count }) => ({ baseOffset, lastOffset, count }))
  fetch.release()
  return { batches, highWatermark }
}

export const isOffsetReadable = async (probe: LogProbe, offset: bigint): Promise<boolean> =>
  (await fetchRanges(probe, offset, { maxBytes: 1, wait: SLOW_FETCH_WAIT_MS, once: true })).batches.length > 0

/**
 * Searches for the first readable offset after the unreadable offset `from`. Returns `end` if the offset just before
 * `end` is unreadable too. Each step goes only half as far again as the range that is known to be bad, so that the
 * search cannot jump over a readable log segment of a similar length.
 */
export const findNextReadableOffset = async (probe: LogProbe, from: bigint, end: bigint): Promise<bigint> => {
  let [bad, good] = [from, end - 1n]
  if (good <= bad || !(await isOffsetReadable(probe, good))) return end
  while (good - bad > 1n) {
    const next = minOffset(bad + 1n + (bad - from) / 2n, (bad + good) / 2n)
    if (await isOffsetReadable(probe, next)) good = next
    else bad = next
  }
  return good
}

/**
 * Returns whether this offset is in the log's active segment, which the log cleaner never changes. A fetch response has
 * batches of one segment only. So kdr starts each fetch at the last batch of the previous one, and reaches the high
 * watermark in this way only if no segment ends before it.
 */
export const isInActiveSegment = async (probe: LogProbe, offset: bigint): Promise<boolean> => {
  let end: bigint | undefined
  for (let position = offset; ;) {
    const { batches, highWatermark } = await fetchRanges(probe, position, { maxBytes: 4 * MIB, uncommitted: true })
    // The first high watermark is the goal, so that producers cannot keep the loop going.
    end ??= highWatermark
    const [first, last] = [batches[0], batches.at(-1)]
    if (first === undefined || last === undefined || first.baseOffset > position) return false
    if (last.lastOffset + 1n >= end) return true
    if (last === first) return false
    position = last.baseOffset
  }
}

/**
 * Returns whether each offset from `from` up to `end` has a record or a transaction marker: the log cleaner has removed
 * none.
 */
export const hasEveryOffset = async (probe: LogProbe, from: bigint, end: bigint): Promise<boolean> => {
  for (let position = from; position < end;) {
    const { batches } = await fetchRanges(probe, position, { maxBytes: 4 * MIB, uncommitted: true })
    if (batches.length === 0) return false
    for (const { baseOffset, lastOffset, count } of batches) {
      // An offset is missing before this batch, or the batch has fewer records than offsets.
      if (baseOffset > position || BigInt(count) <= lastOffset - baseOffset) return false
      position = lastOffset + 1n
    }
  }
  return true
}
