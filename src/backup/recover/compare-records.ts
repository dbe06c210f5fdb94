// Compares the records of two incarnations of a topic, which have the same name but different ids, by their content.
// This shows whether the later one was restored from the earlier one, and which of its records an interrupted restore
// has loaded.
import { crc32 } from 'node:zlib'
import { walkBatches } from '../../model/batches/batch.ts'
import { type DecodedRecord, decodeRecords, isSameRecordContent } from '../../model/batches/records.ts'
import { MAX_INSTANT } from '../../units.ts'
import { withBorrowedBuffer } from '../read/read-entries.ts'
import { readStoredSegment, type StoredPartition } from '../read/stored-partitions.ts'
import { isFillerRecord, readBackupRecord } from '../restore/checkpoint.ts'
import { type CombinedSegment, toUnchangedSegment } from './route-records.ts'

interface StoredRecords {
  readonly partitions: readonly StoredPartition[]
}

/** The first record of a partition. */
export interface FirstRecord {
  readonly partition: number
  readonly record: DecodedRecord
}

/** How many partitions kdr compares to see whether a topic was restored from an earlier one. */
export const MAX_COMPARED_PARTITIONS = 8

/** Reads the first record of up to `MAX_COMPARED_PARTITIONS` partitions that have any. */
export const readFirstRecords = async (
  { partitions }: StoredRecords,
  signal: AbortSignal,
): Promise<readonly FirstRecord[]> => {
  const found: FirstRecord[] = []
  for (const stored of partitions.filter(({ records }) => records > 0).slice(0, MAX_COMPARED_PARTITIONS)) {
    const record = await readBackupRecord(stored, 0, null, signal)
    if (record !== null) found.push({ partition: stored.partition, record })
  }
  return found
}

const hashRecord = ({ timestamp, key, value }: DecodedRecord): string =>
  `${timestamp} ${crc32(key ?? '')} ${crc32(value ?? '')}`

/** Returns a search for these records in segments. Each record of a segment can match only one of them. */
export const createRecordSearch = (records: readonly DecodedRecord[]) => {
  // Equal records are matched in their order. Each list is reversed, so that a match is removed from its end.
  const missing = new Map(Array.from(Map.groupBy(records, hashRecord), ([hash, same]) => [hash, same.toReversed()]))
  const listMissing = () => [...missing.values()].flat()
  const findEarliest = () =>
    listMissing().reduce((least, { timestamp }) => Math.min(least, Number(timestamp), MAX_INSTANT), Infinity)
  let earliest = findEarliest()

  /** Removes one equal record from those that are still sought, and returns whether there was one. */
  const markFound = (record: DecodedRecord): boolean => {
    const same = missing.get(hashRecord(record)) ?? []
    const at = same.findLastIndex((other) => isSameRecordContent(record, other))
    if (at >= 0) same.splice(at, 1)
    return at >= 0
  }

  /**
   * Searches one segment, and returns whether it has one of the records that are still sought. A segment is skipped
   * only by its `maxTimestamp`, because its `minTimestamp` is no true lower bound (see `ArchiveSegment`).
   */
  const searchIn = async ({ segment, read }: CombinedSegment, signal: AbortSignal): Promise<boolean> => {
    if (segment.maxTimestamp < earliest) return false
    const found = await withBorrowedBuffer(read(signal), (bytes) =>
      [...walkBatches(bytes)]
        .filter(({ maxTimestamp }) => maxTimestamp >= earliest)
        .map((batch) => decodeRecords(batch).filter(markFound).length)
        .some((count) => count > 0),
    )
    if (found) earliest = findEarliest()
    return found
  }
  return { searchIn, listMissing, isOver: () => earliest === Infinity }
}

/**
 * Returns whether the earlier topic has one of `firsts`, the first records of the later topic. If so, the later topic
 * was restored from it. All partitions are searched, because a recovery may have moved records to other partitions.
 */
export const hasAnyRecord = async (earlier: StoredRecords, firsts: readonly FirstRecord[], signal: AbortSignal) => {
  const search = createRecordSearch(firsts.map(({ record }) => record).filter((record) => !isFillerRecord(record)))
  const all = earlier.partitions.flatMap(({ segments }) => segments)
  // Begin with the segments in which a record would lie if it had kept its partition.
  const likely = all.filter(({ partition: { partition }, segment }) =>
    firsts.some((first) => first.partition === partition && segment.minTimestamp <= first.record.timestamp),
  )
  for (const stored of new Set([...likely, ...all]))
    if (await search.searchIn(toUnchangedSegment(stored), signal)) return true
  return false
}

/**
 * Finds the records of a partition that an interrupted restore wrote: filler records, and those that are also in
 * `loadable`. Timestamps cannot tell them from the records of a producer.
 */
export const findLoadedRecords = async (
  source: StoredPartition,
  loadable: readonly CombinedSegment[],
  signal: AbortSignal,
): Promise<{ readonly count: number; has(offset: bigint): boolean }> => {
  const ranges: { readonly from: bigint; to: bigint }[] = []
  // A restore keeps the order of the records, so each search begins at the segment in which the last one found a match.
  let [count, resumeAt] = [0, 0]
  for (const stored of source.segments) {
    const bytes = await withBorrowedBuffer(readStoredSegment(stored, signal), (borrowed) => Buffer.from(borrowed))
    const records = [...walkBatches(bytes)].flatMap(decodeRecords)
    const search = createRecordSearch(records.filter((record) => !isFillerRecord(record)))
    for (let step = 0, first = resumeAt; step < loadable.length; step += 1) {
      const at = (first + step) % loadable.length
      if (await search.searchIn(loadable[at] as CombinedSegment, signal)) resumeAt = at
    }
    const notLoaded = new Set(search.listMissing())
    for (const { offset } of records.filter((record) => !notLoaded.has(record))) {
      const last = ranges.at(-1)
      if (last?.to === offset) last.to += 1n
      else ranges.push({ from: offset, to: offset + 1n })
      count += 1
    }
  }
  return { count, has: (offset) => ranges.some(({ from, to }) => from <= offset && offset < to) }
}
