// Selects the records that a read_committed reader sees: no transaction markers and no records of aborted transactions.
import { errorMessage, KdrError } from '../../errors.ts'
import { type BatchView, hasOffsetGaps } from './batch.ts'
import { decodeRecords } from './records.ts'

/** An aborted transaction from the answer to a fetch. It lasts from its first offset to its marker. */
interface AbortedRange {
  readonly producerId: bigint
  readonly firstOffset: bigint
}

const ABORT_MARKER_TYPE = 0

/** Whether a control batch ends its transaction with an abort. Its key has a version, then the type of the marker. */
export const isAbortMarker = (marker: BatchView): boolean => {
  const key = decodeRecords(marker)[0]?.key
  return key != null && key.length >= 4 && key.readInt16BE(2) === ABORT_MARKER_TYPE
}

/**
 * Returns a filter that accepts only committed data batches, which must be given in order. Like Kafka's consumer, it
 * tracks each aborted transaction from its first offset to its abort marker.
 */
export const createCommittedFilter = (aborted: readonly AbortedRange[]): ((batch: BatchView) => boolean) => {
  const byFirstOffset = [...aborted].sort((a, b) => (a.firstOffset < b.firstOffset ? -1 : 1))
  const abortingProducers = new Set<bigint>()
  let nextIndex = 0
  return (batch) => {
    for (
      let next = byFirstOffset[nextIndex];
      next !== undefined && next.firstOffset <= batch.lastOffset;
      next = byFirstOffset[nextIndex]
    ) {
      abortingProducers.add(next.producerId)
      nextIndex += 1
    }
    if (batch.control) {
      if (abortingProducers.has(batch.producerId) && isAbortMarker(batch)) abortingProducers.delete(batch.producerId)
      return false
    }
    return !batch.transactional || !abortingProducers.has(batch.producerId)
  }
}

export interface CommittedBatches {
  readonly batches: BatchView[]
  readonly next: bigint
  readonly hasGaps: boolean
  /**
   * Set if the selection stopped at a transaction marker that cannot be read. Its `next` is the offset after that
   * marker, from which the rest must be fetched again.
   */
  readonly unreadable: { readonly next: bigint; readonly why: string } | null
}

/**
 * Selects the batches that have committed records at `from` or later. The first may begin before `from`. The selection
 * stops before a transaction marker that cannot be read.
 *
 * In the result, `next` is the offset after the last batch that was read, whether or not it was selected. `hasGaps` is
 * true if compaction has removed records before `next`.
 */
export const selectCommittedBatches = (
  validBatches: Iterable<BatchView>,
  aborted: readonly AbortedRange[],
  from: bigint,
): CommittedBatches => {
  const isCommitted = createCommittedFilter(aborted)
  const batches: BatchView[] = []
  let next = from
  let hasGaps = false
  for (const batch of validBatches) {
    let isKept: boolean
    try {
      isKept = isCommitted(batch)
    } catch (error) {
      if (!(error instanceof KdrError)) throw error
      return { batches, next, hasGaps, unreadable: { next: batch.lastOffset + 1n, why: errorMessage(error) } }
    }
    if (batch.baseOffset > next || hasOffsetGaps(batch)) hasGaps = true
    if (isKept && batch.lastOffset >= from && batch.count > 0) batches.push(batch)
    if (batch.lastOffset >= next) next = batch.lastOffset + 1n
  }
  return { batches, next, hasGaps, unreadable: null }
}
