// Decides from which archive a window of time takes each offset, so that it has every record once.
//
// A log is one sequence of records in a partition. A recreated, restored or truncated topic begins another log, which
// may have other records at the same offsets, or the same records at other offsets. Each offset of a log comes from the
// oldest archive that has read it, because compaction may have removed the record from later ones.
import { pushToGroup } from '../../collections.ts'
import { walkBatches } from '../../model/batches/batch.ts'
import { copyRecord, decodeRecords, isSameRecordContent } from '../../model/batches/records.ts'
import type { OffsetExtent } from '../../model/contents.ts'
import type { Instant } from '../../units.ts'
import { createNextStartFinder, type PartitionBackup } from '../format/manifest.ts'
import { intersectExtents, maxOffset, minOffset, subtractExtent } from '../format/offsets.ts'
import { withBorrowedBuffer } from '../read/read-entries.ts'
import { readStoredSegment, type StoredSegment } from '../read/stored-partitions.ts'
import type { RestoreArchive } from '../restore/options.ts'

/** Both ends are included. An open end is infinite. */
export interface TimeWindow {
  readonly from: Instant
  readonly to: Instant
}

const ALL_OFFSETS: OffsetExtent = { start: 0n, end: 2n ** 63n }

/** A partition in one archive. */
export interface WindowRow {
  readonly archive: RestoreArchive
  readonly partition: PartitionBackup
  /** From this offset on, the archive lacks the transactions that committed too late for it. */
  readonly nextStart: bigint
}

/** Returns the rows of the chosen topics in the order of the archives, by topic. */
export const indexWindowRows = (
  archives: readonly RestoreArchive[],
  isChosen: (topic: string) => boolean,
): ReadonlyMap<string, readonly WindowRow[]> => {
  const rows = new Map<string, WindowRow[]>()
  for (const archive of archives) {
    const findNextStart = createNextStartFinder(archive.manifest)
    for (const partition of archive.manifest.partitions)
      if (isChosen(partition.topic))
        pushToGroup(rows, partition.topic, { archive, partition, nextStart: BigInt(findNextStart(partition)) })
  }
  return rows
}

/** Returns the offsets of which the archive has every record. */
export const listReadRanges = ({ partition, nextStart }: WindowRow): readonly OffsetExtent[] => {
  const { start, logStart, segments, gaps } = partition
  const first = minOffset(maxOffset(BigInt(start), BigInt(logStart)), BigInt(segments[0]?.baseOffset ?? nextStart))
  const unread = gaps.flatMap(({ from, to }) => (from === to ? [] : { start: BigInt(from), end: BigInt(to) }))
  return unread.reduce(subtractExtent, first < nextStart ? [{ start: first, end: nextStart }] : [])
}

/** The offsets of one segment that belong to the window, if their records have the right timestamps. */
export interface WindowPart extends StoredSegment, OffsetExtent {}

const listSegmentParts = ({ archive, partition }: WindowRow, ranges: readonly OffsetExtent[]): readonly WindowPart[] =>
  (ranges.length === 0 ? [] : partition.segments).flatMap((segment) =>
    intersectExtents(ranges, { start: BigInt(segment.baseOffset), end: BigInt(segment.lastOffset) + 1n }).map(
      (range) => ({ archive, partition, segment, ...range }),
    ),
  )

/** Only the latest timestamp of a segment is a bound: any batch may have older records after its first one. */
const mayReachWindow = ({ segment }: StoredSegment, { from }: TimeWindow): boolean =>
  segment.records > 0 && segment.maxTimestamp >= from

/** Returns the last record of a part, or null if it has none. */
const readLastRecord = (part: WindowPart, signal: AbortSignal) =>
  withBorrowedBuffer(readStoredSegment(part, signal), (bytes) => {
    const batch = [...walkBatches(bytes)].findLast(({ baseOffset }) => baseOffset < part.end)
    return copyRecord(batch && decodeRecords(batch).findLast(({ offset }) => offset >= part.start && offset < part.end))
  })

interface GrowingLog {
  readonly first: WindowRow
  readonly rows: WindowRow[]
  readonly parts: WindowPart[]
  /** The offsets that none of its archives has read. */
  unread: readonly OffsetExtent[]
}

const claimOffsets = (log: GrowingLog, row: WindowRow, ranges: readonly OffsetExtent[]): void => {
  const claimed = ranges.flatMap((range) => intersectExtents(log.unread, range))
  for (const part of listSegmentParts(row, claimed)) log.parts.push(part)
  log.unread = claimed.reduce(subtractExtent, log.unread)
}

/**
 * Returns whether a row may leave to the log the offsets that both have read. A truncation changes all later records, so
 * the last shared one proves that.
 */
const isRowOfLog = async (log: GrowingLog, row: WindowRow, window: TimeWindow, signal: AbortSignal) => {
  const shared = listSegmentParts(row, log.unread.reduce(subtractExtent, [ALL_OFFSETS]))
  if (!shared.some((part) => mayReachWindow(part, window))) return true
  const later = await readLastRecord(shared.at(-1) as WindowPart, signal)
  const part = later && log.parts.find(({ start, end }) => start <= later.offset && later.offset < end)
  if (!later || !part) return false
  const earlier = await readLastRecord({ ...part, start: later.offset, end: later.offset + 1n }, signal)
  return earlier !== null && isSameRecordContent(earlier, later)
}

export interface WindowLog {
  /** The parts that may have records of the window, in the order of their offsets. */
  readonly parts: readonly WindowPart[]
  /** The segments of earlier logs, from which this one may have been restored. Those of its partition come first. */
  readonly earlier: readonly StoredSegment[]
}

/**
 * Lists the logs of a partition, oldest first. `topic` has the rows of all partitions, and `own` those of this one.
 * Where two archives have the same offsets, it reads one segment of each.
 */
export const listWindowLogs = async (
  { topic, own }: Record<'topic' | 'own', readonly WindowRow[]>,
  window: TimeWindow,
  signal: AbortSignal,
): Promise<readonly WindowLog[]> => {
  const logs: GrowingLog[] = []
  for (const row of own) {
    let log = logs.findLast(({ first }) => first.partition.topicId === row.partition.topicId)
    if (log === undefined || !(await isRowOfLog(log, row, window, signal))) {
      log = { first: row, rows: [], parts: [], unread: [ALL_OFFSETS] }
      logs.push(log)
    }
    log.rows.push(row)
    claimOffsets(log, row, listReadRanges(row))
  }

  return logs.map((log) => {
    // The offsets that an archive has without their late transactions count only if no other one has read them.
    for (const row of log.rows.toReversed())
      claimOffsets(log, row, [{ start: row.nextStart, end: BigInt(row.partition.end) }])
    const { archive, partition: first } = log.first
    const before = topic.slice(
      0,
      topic.findIndex((row) => row.archive === archive),
    )
    const isOwn = ({ partition }: WindowRow) => partition.partition === first.partition
    const earlier = [
      ...before.filter(isOwn),
      ...before.filter((row) => !isOwn(row) && row.partition.topicId !== first.topicId),
    ]
    return {
      parts: log.parts
        .filter((part) => mayReachWindow(part, window))
        .sort((one, other) => Number(one.start - other.start)),
      earlier: earlier
        .flatMap((row) => listSegmentParts(row, [ALL_OFFSETS]))
        .filter((one) => mayReachWindow(one, window)),
    }
  })
}
