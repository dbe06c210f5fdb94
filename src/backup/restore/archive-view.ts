// Views of an archive that hide some records: those before an offset, or outside a window of time. The manifest of a
// view counts only the remaining records, so a restore plans, reads and verifies it like any other archive.
import { sumBy } from '../../collections.ts'
import { type BatchView, walkBatches } from '../../model/batches/batch.ts'
import { type DecodedRecord, decodeRecords } from '../../model/batches/records.ts'
import { PartitionMap } from '../../model/partitions.ts'
import { forEachConcurrently } from '../../ports/async.ts'
import type { Instant } from '../../units.ts'
import { filterBatch } from '../format/fetched-batches.ts'
import type { ArchiveSegment, PartitionBackup } from '../format/manifest.ts'
import { createLazyArray } from '../format/packed-rows.ts'
import { withBorrowedBuffer } from '../read/read-entries.ts'
import { readStoredSegment, type StoredSegment } from '../read/stored-partitions.ts'
import type { RestoreArchive } from './options.ts'

interface RecordFilter {
  /** Says by the manifest which records of a segment stay. kdr reads it only if `some` do. */
  readonly keeps: (segment: ArchiveSegment) => 'all' | 'some' | 'none'
  readonly trim: (batch: BatchView) => readonly BatchView[]
}

export const keepFromOffset = (from: bigint): RecordFilter => ({
  keeps: ({ baseOffset, lastOffset }) => {
    if (BigInt(baseOffset) >= from) return 'all'
    return BigInt(lastOffset) >= from ? 'some' : 'none'
  },
  trim: (batch) => {
    if (batch.baseOffset >= from) return [batch]
    return batch.lastOffset >= from ? filterBatch(batch, ({ offset }) => offset >= from) : []
  },
})

/** Of the records after `to`, this hides only whole segments. The load leaves out the others, as for every --to-time. */
export const keepTimeWindow = (from: Instant, to: Instant | null): RecordFilter => ({
  keeps: ({ minTimestamp, maxTimestamp }) => {
    if (maxTimestamp < from || (to !== null && minTimestamp > to)) return 'none'
    return minTimestamp >= from ? 'all' : 'some'
  },
  trim: (batch) => {
    if (batch.maxTimestamp < from) return []
    const isKept = ({ timestamp }: DecodedRecord) => timestamp >= from
    return decodeRecords(batch).every(isKept) ? [batch] : filterBatch(batch, isKept)
  },
})

/** Returns a copy of the batches that the filter keeps. */
const readFiltered = (stored: StoredSegment, { trim }: RecordFilter, signal: AbortSignal): Promise<Buffer> =>
  withBorrowedBuffer(readStoredSegment(stored, signal), (bytes) =>
    Buffer.concat([...walkBatches(bytes)].flatMap(trim).map((batch) => batch.bytes)),
  )

/** Describes what the filter keeps of a segment. */
export const measureRest = async (stored: StoredSegment, filter: RecordFilter, signal: AbortSignal) => {
  const bytes = await readFiltered(stored, filter, signal)
  const batches = [...walkBatches(bytes)]
  const segment = {
    ...stored.segment,
    baseOffset: String(batches[0]?.baseOffset ?? stored.segment.lastOffset),
    records: sumBy(batches, ({ count }) => count),
    batches: batches.length,
    bytes: bytes.length,
  }
  return { segment, largestBatch: batches.reduce((most, batch) => Math.max(most, batch.bytes.length), 0) }
}

export interface PartitionCut {
  readonly filter: RecordFilter
  /** What stays of each segment that the filter divides. */
  readonly rests: readonly Awaited<ReturnType<typeof measureRest>>[]
}

const findRest = ({ rests }: PartitionCut, { path }: ArchiveSegment): ArchiveSegment | undefined =>
  rests.find(({ segment }) => segment.path === path)?.segment

/** Returns a partition's row of the manifest, without the hidden records. */
const cutRow = (row: PartitionBackup, cut: PartitionCut | undefined): PartitionBackup => {
  if (cut === undefined) return row
  const segments = row.segments.flatMap((segment) => {
    const kept = cut.filter.keeps(segment)
    if (kept === 'all') return segment
    return (kept === 'some' && findRest(cut, segment)) || []
  })

  return {
    ...row,
    segments,
    records: sumBy(segments, ({ records }) => records),
    bytes: sumBy(segments, ({ bytes }) => bytes),
    largestBatch: Math.max(row.largestBatch, ...cut.rests.map(({ largestBatch }) => largestBatch)),
  }
}

/** Returns a view of the archive in which each partition of `cuts` has only the records that its filter keeps. */
export const cutArchive = (archive: RestoreArchive, cuts: PartitionMap<PartitionCut> | undefined): RestoreArchive => {
  if (cuts === undefined || [...cuts.values()].length === 0) return archive
  const { partitions } = archive.manifest

  const rowAt = (at: number): PartitionBackup => {
    const row = partitions[at] as PartitionBackup
    return cutRow(row, cuts.get(row))
  }

  return {
    ...archive,
    manifest: { ...archive.manifest, partitions: createLazyArray(partitions.length, rowAt) },
    segment: async (partition, segment, signal) => {
      const cut = cuts.get(partition)
      if (cut === undefined || findRest(cut, segment) === undefined) return archive.segment(partition, segment, signal)
      return { bytes: await readFiltered({ archive, partition, segment }, cut.filter, signal), release: () => {} }
    },
    // The backup's counts of the records before each group's offset include the hidden records, so clear them. The
    // restore then counts again.
    metadata: async (signal) => {
      const metadata = await archive.metadata(signal)
      const groups = metadata.groups.map((group) => ({
        ...group,
        offsets: group.offsets.map((row) => (cuts.get(row) === undefined ? row : { ...row, archivedIndex: null })),
      }))
      return { ...metadata, groups }
    },
  }
}

export const PARALLEL_CUTS = 8

/** Returns a view of the archive with a filter for some partitions. It reads the segments that the filters divide. */
export const filterArchive = async (
  archive: RestoreArchive,
  getFilter: (row: PartitionBackup) => RecordFilter | undefined,
  signal: AbortSignal,
): Promise<RestoreArchive> => {
  const cuts = new PartitionMap<PartitionCut>()
  await forEachConcurrently(archive.manifest.partitions, PARALLEL_CUTS, async (partition) => {
    const filter = getFilter(partition)
    if (filter === undefined) return
    const rests = []
    for (const segment of partition.segments)
      if (filter.keeps(segment) === 'some')
        rests.push(await measureRest({ archive, partition, segment }, filter, signal))
    cuts.set(partition, { filter, rests })
  })
  return cutArchive(archive, cuts)
}
