// Writes the partitions of a merged archive. Each gets the segments that a restore would read from the members, the
// archives that are being merged. Small segments are joined into larger ones.
import { sumBy } from '../../collections.ts'
import { walkBatches } from '../../model/batches/batch.ts'
import { formatPartition } from '../../model/partitions.ts'
import { MIB } from '../../units.ts'
import { chooseCompression, type RequestedCompression } from '../format/compression.ts'
import { buildSegmentPath } from '../format/layout.ts'
import {
  type ArchiveSegment,
  createNextStartFinder,
  formatOffsetGap,
  isGapBackupFault,
  isPostponedGap,
  type OffsetGap,
  type PartitionBackup,
} from '../format/manifest.ts'
import { PartitionBackupRows } from '../format/packed-rows.ts'
import { isMendedBy } from '../read/links.ts'
import type { IndexedArchive } from '../read/read-archive.ts'
import { withBorrowedBuffer } from '../read/read-entries.ts'
import { type ArchivePartitionRef, indexArchivePartitions, iterateSegments } from '../read/stored-partitions.ts'
import type { ArchiveWriter } from '../write/write-archive.ts'

/** The size up to which segments are joined. It is about that of a segment in a backup from the cluster. */
const JOINED_SEGMENT_BYTES = 4 * MIB

export interface PartitionMerge {
  /** The archives to merge, oldest first. */
  readonly members: readonly IndexedArchive[]
  readonly writer: ArchiveWriter
  /** How to compress joined segments. It is null if kdr cannot decrypt the segments, and must copy each as it is. */
  readonly compression: RequestedCompression | null
  readonly signal: AbortSignal
}

interface MemberSegment {
  readonly archive: IndexedArchive
  readonly partition: PartitionBackup
  readonly segment: ArchiveSegment
}

const sumUp = (segments: readonly ArchiveSegment[]) => {
  const times = { minTimestamp: -1, maxTimestamp: -1 }
  for (const { minTimestamp: min, maxTimestamp: max } of segments) {
    if (min >= 0 && (times.minTimestamp < 0 || min < times.minTimestamp)) times.minTimestamp = min
    times.maxTimestamp = Math.max(times.maxTimestamp, max)
  }
  return { records: sumBy(segments, (one) => one.records), bytes: sumBy(segments, (one) => one.bytes), ...times }
}

/**
 * Groups neighbouring segments that can be joined into one. `nextStart` is the offset from which the next backup reads
 * the partition again and replaces the segments. So no group has segments from both sides of it.
 */
function* groupSegments(segments: readonly MemberSegment[], nextStart: bigint): Generator<readonly MemberSegment[]> {
  let group: MemberSegment[] = []
  let [bytes, wasReadAgain] = [0, false]
  for (const one of segments) {
    const isReadAgain = BigInt(one.segment.baseOffset) >= nextStart
    if (group.length > 0 && (bytes + one.segment.bytes > JOINED_SEGMENT_BYTES || isReadAgain !== wasReadAgain)) {
      yield group
      ;[group, bytes] = [[], 0]
    }
    group.push(one)
    bytes += one.segment.bytes
    wasReadAgain = isReadAgain
  }

  if (group.length > 0) yield group
}

/** Writes the segments of a group as one segment, and returns its row for the manifest. */
const joinSegments = async (
  { writer, signal }: PartitionMerge,
  requested: RequestedCompression,
  group: readonly MemberSegment[],
): Promise<ArchiveSegment> => {
  const segments = group.map(({ segment }) => segment)
  const [first, totals] = [group[0] as MemberSegment, sumUp(segments)]
  const content = Buffer.allocUnsafe(totals.bytes)
  let used = 0
  for (const { archive, partition, segment } of group)
    used += await withBorrowedBuffer(archive.segment(partition, segment, signal), (bytes) => bytes.copy(content, used))
  const bytesByCodec: number[] = []
  for (const { codec, bytes } of walkBatches(content)) bytesByCodec[codec] = (bytesByCodec[codec] ?? 0) + bytes.length
  const { baseOffset } = first.segment
  const compression = chooseCompression(requested, bytesByCodec)
  const path = buildSegmentPath(first.partition.topic, first.partition.partition, BigInt(baseOffset))
  const entry = await writer.addSegment(path, [content], { compression })

  const { lastOffset } = segments.at(-1) as ArchiveSegment
  return { path: entry.path, baseOffset, lastOffset, batches: sumBy(segments, (one) => one.batches), ...totals }
}

/** Copies an entry of a member into the merged archive as it is, without decompressing or decrypting it. */
export const copyEntry = (
  { writer, signal }: Pick<PartitionMerge, 'writer' | 'signal'>,
  archive: IndexedArchive,
  path: string,
) => withBorrowedBuffer(archive.rawEntry(path, signal), (bytes) => writer.addRaw(path, bytes))

/** Writes the segments of one partition, joined where that is possible, and returns their rows for the manifest. */
const writeSegments = async (merge: PartitionMerge, segments: readonly MemberSegment[], nextStart: bigint) => {
  const { compression } = merge
  const written: ArchiveSegment[] = []
  for (const group of groupSegments(segments, nextStart)) {
    // A single unencrypted segment that is already compressed with zstd is copied, because compressing it again would
    // gain nothing.
    const isSingleUnencrypted = group.length === 1 && group[0]?.archive.manifest.encryption === null
    if (compression !== null && !(isSingleUnencrypted && group[0]?.segment.path.endsWith('.zst')))
      written.push(await joinSegments(merge, compression, group))
    else
      for (const { archive, segment } of group) {
        await copyEntry(merge, archive, segment.path)
        written.push(segment)
      }
  }
  return written
}

/** Writes one partition. Returns its row for the manifest, and the gaps of earlier members that make it incomplete. */
const mergePartition = async (
  merge: PartitionMerge,
  parts: readonly ArchivePartitionRef<IndexedArchive>[],
  findNextStart: (row: PartitionBackup) => string,
) => {
  const rows = parts.map(({ archive, at }) => archive.manifest.partitions[at] as PartitionBackup)
  const [first, last] = [rows[0] as PartitionBackup, rows.at(-1) as PartitionBackup]
  const segments = await writeSegments(merge, [...iterateSegments(parts)], BigInt(findNextStart(last)))
  const earlierGaps = parts.slice(0, -1).flatMap(({ archive }, at) => {
    const mended = isMendedBy(archive.manifest, parts[at + 1]?.archive.manifest)
    // A gap does not count if it only postponed a read that the next member has made, or if it lies before the start.
    const isStillMissing = (gap: OffsetGap): boolean =>
      !(mended && isPostponedGap(gap)) && BigInt(gap.to) >= BigInt(first.start)
    return rows[at]?.gaps.filter(isStillMissing) ?? []
  })

  const totals = sumUp(segments)
  // This is the number of offsets that the segments cover. The defaults make it 0 if there is no segment.
  const span = BigInt(segments.at(-1)?.lastOffset ?? -1) - BigInt(segments[0]?.baseOffset ?? 0) + 1n
  const row: PartitionBackup = {
    ...last,
    ...totals,
    start: first.start,
    largestBatch: rows.reduce((most, { largestBatch }) => Math.max(most, largestBatch), 0),
    holes: Number(span) - totals.records,
    gaps: [...earlierGaps, ...last.gaps],
    segments,
  }
  return { row, faults: earlierGaps.filter(isGapBackupFault) }
}

/**
 * Writes all partitions of the merged archive, which are those that the last member has. Returns their rows for the
 * manifest, and what the earlier members lack. Throws the errors of reading the members, and those of the writer.
 */
export const mergePartitions = async (merge: PartitionMerge) => {
  const { manifest } = merge.members.at(-1) as IndexedArchive
  const byTopic = indexArchivePartitions(merge.members, new Set(manifest.topics))
  const findNextStart = createNextStartFinder(manifest)
  const rows = new PartitionBackupRows()
  /** What the members before the last one lack, one line for each partition. */
  const earlierGaps: string[] = []
  for (const { topic, partition } of manifest.partitions) {
    merge.signal.throwIfAborted()
    const { row, faults } = await mergePartition(merge, byTopic.get(topic)?.get(partition) ?? [], findNextStart)
    rows.push(row)
    if (faults.length > 0) earlierGaps.push(`${formatPartition(row)}: ${faults.map(formatOffsetGap).join('; ')}`)
  }
  return { partitions: rows.list(), earlierGaps }
}
