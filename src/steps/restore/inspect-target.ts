import { sumOverSegment } from '../../backup/read/segment-parts.ts'
import {
  computePreservedBaseOffset,
  computeRaisedBaseOffset,
  findSourceEnd,
  type StoredPartition,
} from '../../backup/read/stored-partitions.ts'
import { readBackupRecord, readRestoreCheckpoint, readTargetRecord } from '../../backup/restore/checkpoint.ts'
import type { RestoreOptions } from '../../backup/restore/options.ts'
import type { PartitionRestoreFacts } from '../../backup/restore/plan.ts'
import type { TopicToRestore } from '../../backup/restore/select-topics.ts'
import { walkBatches } from '../../model/batches/batch.ts'
import { decodeRecords, isSameRecordContent } from '../../model/batches/records.ts'
import { countRecordsUpTo } from '../../model/batches/time-limit.ts'
import { type ClusterContents, hasLoadModeConfigs, type OffsetExtent } from '../../model/contents.ts'
import { mapConcurrently } from '../../ports/async.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { computeCompareConcurrency, getStoredPartition, type indexStoredPartitions, restoresData } from './context.ts'

/**
 * Counts the records of a partition whose timestamps are at most `toTime`. In the result, `tail` is true if all records
 * that are left out come after them, so that the restored offsets have no gaps. No kept record lies at `end` or later.
 */
const computeTimeCut = async (
  stored: StoredPartition,
  toTime: number,
  signal: AbortSignal,
): Promise<{ readonly records: number; readonly tail: boolean; readonly end: bigint }> => {
  let records = 0
  let end = 0n
  let hasLeftOut = false
  let tail = true
  for (const { archive, partition, segment } of stored.segments) {
    const isAllKept = segment.maxTimestamp <= toTime
    let kept = segment.records
    if (!isAllKept) {
      const { bytes, release } = await archive.segment(partition, segment, signal)
      try {
        kept = await sumOverSegment(bytes, (batches) => countRecordsUpTo(batches, toTime))
        // Records left out in the middle of a segment leave gaps, unless all kept records come first in the segment.
        if (kept > 0 && kept < segment.records) tail &&= isKeptPrefix(bytes, toTime, kept)
      } finally {
        release()
      }
    }
    if (hasLeftOut && kept > 0) tail = false
    if (kept < segment.records) hasLeftOut = true
    if (kept > 0) end = BigInt(segment.lastOffset) + 1n
    records += kept
  }
  return { records, tail, end }
}

/** Whether the `kept` records are the first ones of the segment, with no younger record between them. */
const isKeptPrefix = (bytes: Buffer, toTime: number, kept: number): boolean => {
  let count = 0
  for (const batch of walkBatches(bytes)) {
    if (batch.maxTimestamp <= toTime) {
      count += batch.count
      continue
    }
    const records = decodeRecords(batch)
    const firstYounger = records.findIndex(({ timestamp }) => timestamp > toTime)
    return count + (firstYounger < 0 ? records.length : firstYounger) === kept
  }
  return count === kept
}

/** What kdr needs to compare the cluster with the backup. */
interface TargetInspection {
  readonly world: ReadWorld
  readonly options: RestoreOptions
  readonly contents: ClusterContents
  readonly signal: AbortSignal
}

/**
 * Returns how many `records` a partition gets, the offset for its first one (`preserve` or `raise`), and how far an
 * earlier restore has loaded it (`checkpoint`). `stored` is the partition in the backup.
 */
const inspectTargetPartition = async (
  { world, options, contents, signal }: TargetInspection,
  { name, source }: TopicToRestore,
  stored: StoredPartition,
) => {
  const toTime = restoresData({ options }) ? options.toTime : null
  const timeCut = toTime !== null && stored.maxTimestamp > toTime ? await computeTimeCut(stored, toTime, signal) : null
  const records = timeCut?.records ?? stored.records
  const preserve =
    options.offsets === 'auto' && timeCut?.tail !== false ? computePreservedBaseOffset(stored, records) : null
  const raise =
    options.offsets === 'auto' && preserve === null
      ? computeRaisedBaseOffset(timeCut?.end ?? findSourceEnd(stored), records)
      : null
  const existing = contents.topics.get(name)
  const extent = existing?.partitions[stored.partition]
  const expected = { stored, records, preserve, raise }
  if (!restoresData({ options }) || existing?.partitions.length !== source.partitions || extent?.known !== true)
    return { ...expected, checkpoint: null }

  const isLoading = existing.overrides.known && hasLoadModeConfigs(existing.overrides.value)
  const targetPartition = { topic: name, partition: stored.partition }
  return {
    ...expected,
    checkpoint: await readRestoreCheckpoint(
      world.backup,
      targetPartition,
      extent.value,
      { ...expected, toTime },
      isLoading,
      signal,
    ),
  }
}

// The next two functions find the topics that are restored and that applications have written to since, where no
// journal says so. The backup's records come before the new ones there, so the restore leaves these topics as they are.

/**
 * Compares a partition in the cluster with the backup. Returns `whole` if it has exactly the backup's records, `past`
 * if it has them and later ones, and `other` if it has different ones. The test is whether the backup's last record is
 * at its planned offset. If that record has expired and cannot be compared, the result is `past`.
 */
const classifyRestoredPartition = async (
  { world, options, signal }: TargetInspection,
  topic: string,
  { start, end }: OffsetExtent,
  { stored, records, preserve, raise, checkpoint }: PartitionRestoreFacts,
) => {
  if (checkpoint?.state === 'whole') return 'whole'
  // `purged` means that the partition ends at the planned offset, and that Kafka has deleted all its records.
  if (checkpoint?.state === 'purged') return 'past'
  if (records === 0) return end > (preserve ?? 0n) ? 'past' : 'whole'

  const expected = await readBackupRecord(stored, records - 1, options.toTime, signal)
  // The earlier restore may have written filler, or have begun at offset 0.
  for (const base of new Set([preserve ?? raise ?? 0n, 0n])) {
    const last = base + BigInt(records) - 1n
    if (end <= last) continue
    if (last < start) return 'past'
    const found = await readTargetRecord(world.backup, { topic, partition: stored.partition }, last, signal)
    if (expected !== null && found !== null && isSameRecordContent(expected, found)) return 'past'
  }
  return 'other'
}

/** Returns the target names of the topics that are already restored and have newer records. */
export const findTopicsWrittenSince = async (
  inspection: TargetInspection,
  selected: readonly TopicToRestore[],
  partitions: ReadonlyMap<string, readonly PartitionRestoreFacts[]>,
): Promise<ReadonlySet<string>> => {
  const writtenSince = new Set<string>()
  for (const { name, source } of selected) {
    const existing = inspection.contents.topics.get(name)
    const facts = partitions.get(source.name) ?? []
    if (
      existing === undefined ||
      existing.partitions.length !== facts.length ||
      !existing.overrides.known ||
      hasLoadModeConfigs(existing.overrides.value)
    )
      continue

    // Without records to compare, only the settings tell a restored topic from one that a client has created.
    const lacksSettings = existing.overrides.value.size === 0 && Object.keys(source.configs ?? {}).length > 0
    if (lacksSettings && facts.every(({ records }) => records === 0)) continue

    const classes = await Promise.all(
      facts.map((one) => {
        const extent = existing.partitions[one.stored.partition]
        return extent?.known === true ? classifyRestoredPartition(inspection, name, extent.value, one) : 'other'
      }),
    )
    if (classes.includes('past') && !classes.includes('other')) writtenSince.add(name)
  }
  return writtenSince
}

/** Compares each partition of the chosen topics with the cluster. `stored` has these partitions in the backup. */
export const inspectChosenPartitions = (
  inspection: TargetInspection,
  chosen: readonly TopicToRestore[],
  stored: ReturnType<typeof indexStoredPartitions>,
) =>
  mapConcurrently(
    chosen.flatMap((topic) =>
      Array.from({ length: topic.source.partitions }, (_, partition) => ({ topic, partition })),
    ),
    computeCompareConcurrency(stored.values()),
    ({ topic, partition }) =>
      inspectTargetPartition(inspection, topic, getStoredPartition(stored, { topic: topic.source.name, partition })),
  )
