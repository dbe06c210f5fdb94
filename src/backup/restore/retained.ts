// Handles the records in a chain that retention or DeleteRecords had removed from Kafka by the restored moment. A restore
// leaves them out, unless it has --restore-purged. This file finds them, and hides them from the restore.

import { compact, sumBy, unique } from '../../collections.ts'
import { PartitionMap } from '../../model/partitions.ts'
import { forEachConcurrently } from '../../ports/async.ts'
import { parseInstant } from '../../units.ts'
import type { ArchiveSegment, PartitionBackup } from '../format/manifest.ts'
import { decodeGap } from '../format/stored-reasons.ts'
import {
  type ArchivePartitionRef,
  indexArchivePartitions,
  iterateSegments,
  type StoredSegment,
} from '../read/stored-partitions.ts'
import { cutArchive, keepFromOffset, measureRest, PARALLEL_CUTS, type PartitionCut } from './archive-view.ts'
import type { DeletedRange, DeletedRecords, RestoreArchive, RestoreChain, RestoreOptions } from './options.ts'

/**
 * Returns a partition's log start offset as the last backup up to `toTime` saw it. Backups in which the partition did
 * not answer are skipped.
 */
const findLogStart = (parts: readonly ArchivePartitionRef[], toTime: RestoreOptions['toTime']): bigint => {
  for (let part = parts.length - 1; part >= 0; part -= 1) {
    const { archive, at } = parts[part] as ArchivePartitionRef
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
  Math.min(1, Number(logStart - BigInt(segment.baseOffset)) / countSegmentOffsets(segment))

/** Yields each partition that has records before its log start offset, with the segments that have them. */
function* iterateDeleted(archives: readonly RestoreArchive[], topics: ReadonlySet<string>, toTime: number | null) {
  for (const [topic, rows] of indexArchivePartitions(archives, topics))
    for (const [partition, parts] of rows) {
      const logStart = findLogStart(parts, toTime)
      const deleted: StoredSegment[] = []
      for (const stored of logStart === 0n ? [] : iterateSegments(parts)) {
        if (BigInt(stored.segment.baseOffset) >= logStart) break
        deleted.push(stored)
      }
      const last = deleted.at(-1)?.segment
      if (last === undefined) continue
      const share = computeDeletedShare(last, logStart)
      const sum = (field: 'records' | 'bytes') =>
        sumBy(deleted, ({ segment }) => segment[field]) - Math.round((1 - share) * last[field])
      const range: DeletedRange = {
        topic,
        partition,
        end: share < 1 ? logStart : BigInt(last.lastOffset) + 1n,
        records: sum('records'),
        bytes: sum('bytes'),
        isExact: share === 1 || countSegmentOffsets(last) === last.records,
        maxTimestamp: deleted.reduce((latest, { segment }) => Math.max(latest, segment.maxTimestamp), -1),
      }
      yield { range, deleted }
    }
}

/** Finds the records of a chain that Kafka had deleted by its last backup. It reads only the manifests. */
export const mapDeletedRanges = (archives: readonly RestoreArchive[], topics: readonly string[]) =>
  new PartitionMap(Array.from(iterateDeleted(archives, new Set(topics), null), ({ range }) => [range, range]))

export const sumDeletedRanges = (ranges: readonly DeletedRange[]): DeletedRecords => ({
  topics: unique(ranges.map(({ topic }) => topic)),
  records: sumBy(ranges, ({ records }) => records),
  bytes: sumBy(ranges, ({ bytes }) => bytes),
  isExact: ranges.every(({ isExact }) => isExact),
})

/**
 * Finds the records that lie before each partition's log start offset. With `retainedOnly`, the archives in the result
 * no longer have these records. For that, it reads at most one segment of each partition.
 */
export const applyLogStarts = async (
  archives: readonly RestoreArchive[],
  topics: ReadonlySet<string>,
  { toTime, retainedOnly }: Pick<RestoreOptions, 'toTime' | 'retainedOnly'>,
  signal: AbortSignal,
): Promise<Required<Pick<RestoreChain, 'archives' | 'deleted'>>> => {
  const cuts = new Map<RestoreArchive, PartitionMap<PartitionCut>>()
  const ranges: DeletedRange[] = []
  await forEachConcurrently(iterateDeleted(archives, topics, toTime), PARALLEL_CUTS, async ({ range, deleted }, at) => {
    ranges[at] = range
    const filter = keepFromOffset(range.end)
    for (const stored of retainedOnly ? deleted : []) {
      const rest = filter.keeps(stored.segment) === 'some' && (await measureRest(stored, filter, signal))
      cuts.getOrInsertComputed(stored.archive, () => new PartitionMap()).set(range, { filter, rests: compact([rest]) })
      if (!rest) continue
      const records = sumBy(deleted, ({ segment }) => segment.records) - rest.segment.records
      ranges[at] = { ...range, records, isExact: true }
    }
  })
  return {
    archives: cuts.size === 0 ? archives : archives.map((archive) => cutArchive(archive, cuts.get(archive))),
    deleted: ranges.filter(({ records }) => records > 0),
  }
}

/**
 * Lists the earlier chains from which --restore-purged takes records that were deleted early, oldest first, by their
 * last backup and with their topics. A restore to a time has chains of its own, and takes none.
 */
export const listRescuedChains = ({ earlyDeletions = [], retainedOnly, toTime }: RestoreOptions) => {
  const parts = earlyDeletions.flatMap(({ topic, earlier }) => earlier.map((part) => ({ ...part, topic })))
  const byChain = Map.groupBy(
    retainedOnly || toTime !== null ? [] : parts.toSorted((a, b) => a.at - b.at),
    ({ backup }) => backup,
  )
  return new Map(Array.from(byChain, ([backup, own]) => [backup, new Set(own.map(({ topic }) => topic))]))
}
