// Handles the records in a chain that retention or DeleteRecords has since removed from Kafka. A restore brings them
// back, because a wrong retention is a disaster too. This file counts them, and hides them from a restore with
// --retained-only.

import { joinTruncated, sumBy } from '../../collections.ts'
import { walkBatches } from '../../model/batches/batch.ts'
import { PartitionMap } from '../../model/partitions.ts'
import { forEachConcurrently } from '../../ports/async.ts'
import { formatBytes, parseInstant, plural } from '../../units.ts'
import { trimBatch } from '../create/batches.ts'
import type { ArchiveSegment, PartitionBackup } from '../format/manifest.ts'
import { createLazyArray } from '../format/packed-rows.ts'
import { decodeGap } from '../format/stored-reasons.ts'
import { withBorrowedBuffer } from '../read/read-entries.ts'
import type { DeletedRecords, RestoreArchive, RestoreChain, RestoreOptions } from './options.ts'
import {
  type ArchivePartitionRef,
  indexArchivePartitions,
  iterateSegments,
  readStoredSegment,
  type StoredSegment,
} from './stored-partitions.ts'

/**
 * Returns a partition's log start offset as the last backup up to `toTime` saw it. Backups in which the partition did
 * not answer are skipped.
 */
const findLogStart = (parts: readonly ArchivePartitionRef[], toTime: RestoreOptions['toTime']): bigint => {
  for (const { archive, at } of parts.toReversed()) {
    if (toTime !== null && parseInstant(archive.manifest.backup_date) > toTime) continue
    const { logStart, gaps } = archive.manifest.partitions[at] as PartitionBackup
    if (!gaps.some((gap) => decodeGap(gap) === 'unread')) return BigInt(logStart)
  }
  return 0n
}

/** Returns a copy of the batches from this offset on. */
const readFrom = (stored: StoredSegment, from: bigint, signal: AbortSignal): Promise<Buffer> =>
  withBorrowedBuffer(readStoredSegment(stored, signal), (bytes) =>
    Buffer.concat(
      [...walkBatches(bytes)]
        .filter(({ lastOffset }) => lastOffset >= from)
        .flatMap((batch) => (batch.baseOffset >= from ? [batch] : trimBatch(batch, from, batch.lastOffset + 1n)))
        .map((batch) => batch.bytes),
    ),
  )

const PARALLEL_CUTS = 8

interface LogStartCut {
  readonly logStart: bigint
  /** What stays of the segment in which the log begins. */
  readonly rest: { readonly segment: ArchiveSegment; readonly largestBatch: number } | undefined
}

/** Describes what remains of a segment from offset `from` on. */
const measureRest = async (stored: StoredSegment, from: bigint, signal: AbortSignal) => {
  const bytes = await readFrom(stored, from, signal)
  const batches = [...walkBatches(bytes)]
  const segment = {
    ...stored.segment,
    baseOffset: String(batches[0]?.baseOffset ?? from),
    records: sumBy(batches, ({ count }) => count),
    batches: batches.length,
    bytes: bytes.length,
  }
  return { segment, largestBatch: batches.reduce((most, batch) => Math.max(most, batch.bytes.length), 0) }
}

/** Returns a partition's row of the manifest, without the records before its log start offset. */
const cutRow = (row: PartitionBackup, cut: LogStartCut | undefined): PartitionBackup => {
  if (cut === undefined) return row
  const { logStart, rest } = cut
  const segments = row.segments.flatMap((segment) => {
    if (segment.path === rest?.segment.path) return [rest.segment]
    return BigInt(segment.baseOffset) >= logStart ? [segment] : []
  })

  return {
    ...row,
    segments,
    records: sumBy(segments, ({ records }) => records),
    bytes: sumBy(segments, ({ bytes }) => bytes),
    largestBatch: Math.max(row.largestBatch, rest?.largestBatch ?? 0),
  }
}

/** Returns a view of the archive in which each partition of `cuts` begins at its log start offset. */
const cutArchive = (archive: RestoreArchive, cuts: PartitionMap<LogStartCut> | undefined): RestoreArchive => {
  if (cuts === undefined) return archive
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
      if (cut === undefined || cut.rest?.segment.path !== segment.path)
        return archive.segment(partition, segment, signal)
      return { bytes: await readFrom({ archive, partition, segment }, cut.logStart, signal), release: () => {} }
    },
    // The backup's counts of the records before each group's offset include the deleted records, so clear them. The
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

/** Returns a view of the archive without the records before these offsets. It reads the segments that they divide. */
export const omitRecordsBefore = async (
  archive: RestoreArchive,
  offsets: PartitionMap<bigint>,
  signal: AbortSignal,
): Promise<RestoreArchive> => {
  if ([...offsets.values()].length === 0) return archive
  const cuts = new PartitionMap<LogStartCut>()
  await forEachConcurrently(archive.manifest.partitions, PARALLEL_CUTS, async (partition) => {
    const from = offsets.get(partition)
    if (from === undefined) return
    const segment = partition.segments.find((one) => BigInt(one.baseOffset) < from && BigInt(one.lastOffset) >= from)
    const rest = segment && (await measureRest({ archive, partition, segment }, from, signal))
    cuts.set(partition, { logStart: from, rest })
  })
  return cutArchive(archive, cuts)
}

/**
 * Counts the records that lie before each partition's log start offset, and so were deleted in Kafka. With
 * `retainedOnly`, the archives in the result no longer have these records. For that, it reads at most one segment of
 * each partition.
 */
export const applyLogStarts = async (
  archives: readonly RestoreArchive[],
  topics: ReadonlySet<string>,
  { toTime, retainedOnly }: Pick<RestoreOptions, 'toTime' | 'retainedOnly'>,
  signal: AbortSignal,
): Promise<Pick<RestoreChain, 'archives' | 'deleted'>> => {
  const cuts = new Map<RestoreArchive, PartitionMap<LogStartCut>>()
  const deleted = { topics: new Set<string>(), records: 0, bytes: 0, isExact: true }

  /** Counts the deleted records of a segment that begins before `logStart`, and with `retainedOnly` notes the cut. */
  const cutSegment = async (stored: StoredSegment, logStart: bigint): Promise<void> => {
    const { archive, partition, segment } = stored
    const span = Number(BigInt(segment.lastOffset) - BigInt(segment.baseOffset)) + 1
    const deletedShare = Math.min(1, Number(logStart - BigInt(segment.baseOffset)) / span)
    const rest = deletedShare < 1 && retainedOnly ? await measureRest(stored, logStart, signal) : undefined
    deleted.topics.add(partition.topic)
    deleted.records +=
      rest === undefined ? Math.round(deletedShare * segment.records) : segment.records - rest.segment.records
    deleted.bytes += Math.round(deletedShare * segment.bytes)
    deleted.isExact &&= deletedShare === 1 || rest !== undefined || span === segment.records
    if (!retainedOnly) return
    if (!cuts.has(archive)) cuts.set(archive, new PartitionMap())
    cuts.get(archive)?.set(partition, { logStart, rest })
  }

  for (const rows of indexArchivePartitions(archives, topics).values())
    for (const parts of rows.values()) {
      const logStart = findLogStart(parts, toTime)
      for (const stored of logStart === 0n ? [] : iterateSegments(parts)) {
        if (BigInt(stored.segment.baseOffset) >= logStart) break
        await cutSegment(stored, logStart)
      }
    }
  if (deleted.topics.size === 0) return { archives }

  return {
    archives: archives.map((archive) => cutArchive(archive, cuts.get(archive))),
    deleted: { ...deleted, topics: [...deleted.topics] },
  }
}

export const describeDeletedRecords = (
  { topics, records, bytes, isExact }: DeletedRecords,
  { retainedOnly }: Pick<RestoreOptions, 'retainedOnly'>,
): string =>
  `Kafka had already deleted ${isExact ? '' : 'about '}${plural(records, 'record')} (${formatBytes(bytes)}) ` +
  `of ${joinTruncated(topics)}: ` +
  (retainedOnly ? 'kdr leaves them out' : 'they come back, unless you add --retained-only')
