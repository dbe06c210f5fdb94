// Reads the records of a window of time, one segment after the other. Every record is judged by its own timestamp. One
// that an earlier log has too, with the same timestamp, key, value and headers, was restored from there, and is left out.
import { sumBy } from '../../collections.ts'
import { type BatchView, walkBatches } from '../../model/batches/batch.ts'
import { type DecodedRecord, decodeRecords } from '../../model/batches/records.ts'
import { MIB } from '../../units.ts'
import { withBorrowedBuffer } from '../read/read-entries.ts'
import { splitByExpandedSize } from '../read/segment-parts.ts'
import { readStoredSegment, type StoredSegment } from '../read/stored-partitions.ts'
import { createRecordSearch } from '../recover/compare-records.ts'
import { toUnchangedSegment } from '../recover/route-records.ts'
import type { TimeWindow, WindowLog, WindowPart } from './parts.ts'

/** A stored batch, and those of its records that the window has. */
export interface WindowBatch {
  readonly batch: BatchView
  readonly records: readonly DecodedRecord[]
}

function* selectBatches(bytes: Buffer, { start, end }: WindowPart, { from, to }: TimeWindow): Generator<WindowBatch> {
  const isInside = ({ offset, timestamp }: DecodedRecord) =>
    timestamp >= from && timestamp <= to && offset >= start && offset < end
  for (const batch of walkBatches(bytes))
    if (batch.maxTimestamp >= from && batch.lastOffset >= start && batch.baseOffset < end)
      yield { batch, records: decodeRecords(batch).filter(isInside) }
}

const oldestTimestamps = new WeakMap<StoredSegment, Promise<number>>()

/** Returns the earliest timestamp of a segment's records, which its manifest does not know. It reads a segment once. */
const readOldestTimestamp = (stored: StoredSegment, signal: AbortSignal): Promise<number> =>
  oldestTimestamps.getOrInsertComputed(stored, () =>
    withBorrowedBuffer(readStoredSegment(stored, signal), (bytes) =>
      walkBatches(bytes)
        .flatMap(decodeRecords)
        .reduce((least, { timestamp }) => Math.min(least, Number(timestamp)), Infinity),
    ),
  )

const omitRestoredRecords = async (
  batches: readonly WindowBatch[],
  earlier: readonly StoredSegment[],
  signal: AbortSignal,
): Promise<readonly WindowBatch[]> => {
  const sought = batches.flatMap(({ records }) => records)
  if (sought.length === 0) return []
  const latest = sought.reduce((most, { timestamp }) => Math.max(most, Number(timestamp)), -Infinity)
  const search = createRecordSearch(sought)
  for (const stored of earlier) {
    if (search.isOver()) break
    if (stored.segment.minTimestamp <= latest || (await readOldestTimestamp(stored, signal)) <= latest)
      await search.searchIn(toUnchangedSegment(stored), signal)
  }
  const fresh = new Set(search.listMissing())
  return batches.map(({ batch, records }) => ({ batch, records: records.filter((record) => fresh.has(record)) }))
}

/** Each comparison reads segments of the earlier logs, so it takes as many records as fit into this much memory. */
const MAX_COMPARED_BYTES = 16 * MIB

const estimateRecordMemory = ({ key, value, headers }: DecodedRecord): number =>
  (key?.length ?? 0) +
  (value?.length ?? 0) +
  sumBy(headers, (one) => one.value?.length ?? 0) +
  200 * (1 + headers.length)

/** Yields the batches of a part, a few MB at a time. They are valid until the caller asks for the next ones. */
export async function* readWindowPart(
  part: WindowPart,
  { earlier }: WindowLog,
  window: TimeWindow,
  signal: AbortSignal,
): AsyncGenerator<Iterable<WindowBatch>> {
  const { bytes, release } = await readStoredSegment(part, signal)
  try {
    let [held, size]: [WindowBatch[], number] = [[], 0]
    for await (const piece of splitByExpandedSize(bytes)) {
      const batches = selectBatches(piece, part, window)
      if (earlier.length === 0) yield batches
      else
        for (const one of batches) {
          held.push(one)
          size += sumBy(one.records, estimateRecordMemory)
        }
      if (size < MAX_COMPARED_BYTES) continue
      yield await omitRestoredRecords(held, earlier, signal)
      ;[held, size] = [[], 0]
    }
    if (held.length > 0) yield await omitRestoredRecords(held, earlier, signal)
  } finally {
    release()
  }
}
