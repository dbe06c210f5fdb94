// Handles the records in a chain that retention or DeleteRecords has since removed from Kafka. A restore brings them
// back, because a wrong retention is a disaster too. This file counts them, and hides them from a restore with
// --retained-only.

import { compact, joinTruncated, sumBy } from '../../collections.ts'
import { PartitionMap } from '../../model/partitions.ts'
import type { TopicPartition } from '../../ports/kafka.ts'
import { formatBytes, parseInstant, plural } from '../../units.ts'
import type { ArchiveSegment, PartitionBackup } from '../format/manifest.ts'
import { decodeGap } from '../format/stored-reasons.ts'
import { cutArchive, keepFromOffset, measureRest, type PartitionCut } from './archive-view.ts'
import type { DeletedRecords, RestoreArchive, RestoreChain, RestoreOptions } from './options.ts'
import {
  type ArchivePartitionRef,
  indexArchivePartitions,
  iterateSegments,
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

const countSegmentOffsets = ({ baseOffset, lastOffset }: ArchiveSegment): number =>
  Number(BigInt(lastOffset) - BigInt(baseOffset)) + 1

/** Returns the share of a segment's offsets that lie before `logStart`. */
const computeDeletedShare = (segment: ArchiveSegment, logStart: bigint): number =>
  Math.max(0, Math.min(1, Number(logStart - BigInt(segment.baseOffset)) / countSegmentOffsets(segment)))

/** Returns an estimator of how many records of a partition Kafka had deleted by the restored moment. */
export const createDeletedCounter = (
  archives: readonly RestoreArchive[],
  topics: ReadonlySet<string>,
  toTime: RestoreOptions['toTime'],
) => {
  let index: ReturnType<typeof indexArchivePartitions<RestoreArchive>> | undefined
  return ({ topic, partition }: TopicPartition): number => {
    index ??= indexArchivePartitions(archives, topics)
    const parts = index.get(topic)?.get(partition) ?? []
    const logStart = findLogStart(parts, toTime)
    const countIn = ({ segment }: StoredSegment) => computeDeletedShare(segment, logStart) * segment.records
    return Math.round(sumBy(iterateSegments(parts), countIn))
  }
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
  const cuts = new Map<RestoreArchive, PartitionMap<PartitionCut>>()
  const deleted = { topics: new Set<string>(), records: 0, bytes: 0, isExact: true }

  /** Counts the deleted records of a segment that begins before `logStart`, and with `retainedOnly` notes the cut. */
  const cutSegment = async (stored: StoredSegment, logStart: bigint): Promise<void> => {
    const { archive, partition, segment } = stored
    const deletedShare = computeDeletedShare(segment, logStart)
    const filter = keepFromOffset(logStart)
    const rest = deletedShare < 1 && retainedOnly ? await measureRest(stored, filter, signal) : undefined
    deleted.topics.add(partition.topic)
    deleted.records +=
      rest === undefined ? Math.round(deletedShare * segment.records) : segment.records - rest.segment.records
    deleted.bytes += Math.round(deletedShare * segment.bytes)
    deleted.isExact &&= deletedShare === 1 || rest !== undefined || countSegmentOffsets(segment) === segment.records
    if (!retainedOnly) return
    if (!cuts.has(archive)) cuts.set(archive, new PartitionMap())
    cuts.get(archive)?.set(partition, { filter, rests: compact([rest]) })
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
