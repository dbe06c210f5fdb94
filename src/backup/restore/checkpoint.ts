// Finds out how far an earlier, interrupted restore of a partition has come. kdr keeps no checkpoint file for that. It
// compares the last record in the target cluster with the record that the backup has for that position. If they differ,
// another program has written to the partition.

import { compact } from '../../collections.ts'
import { KdrError } from '../../errors.ts'
import { advise, kdr } from '../../model/advice.ts'
import { findEdgeBatch, walkBatches } from '../../model/batches/batch.ts'
import { copyRecord, type DecodedRecord, decodeRecords, isSameRecordContent } from '../../model/batches/records.ts'
import { DATED_FILLER_TIMESTAMP } from '../../model/batches/rewrite.ts'
import { decodeRecordsUpTo, hasRecordsAfter } from '../../model/batches/time-limit.ts'
import type { OffsetExtent } from '../../model/contents.ts'
import { formatPartition } from '../../model/partitions.ts'
import { isIdPlaceholder } from '../../model/schema-registry.ts'
import { parseSchemaRecord } from '../../model/schemas/records.ts'
import type { TopicPartition } from '../../ports/kafka.ts'
import type { KafkaBackupReader } from '../../ports/kafka-backup.ts'
import { type Instant, KIB } from '../../units.ts'
import { createLazyArray } from '../format/packed-rows.ts'
import { splitByExpandedSize } from '../read/segment-parts.ts'
import {
  locateRecordInSegments,
  readStoredSegment,
  type StoredPartition,
  type StoredSegment,
} from '../read/stored-partitions.ts'
import { decodeRecordInThread } from './repack-threads.ts'

/** The size of one fetch. The broker sends a larger batch completely. */
const CHECKPOINT_FETCH_BYTES = 64 * KIB

/**
 * The first and the last record of each partition that this process has loaded, by their position in the partition,
 * counted from 0.
 */
const boundaryRecords = new WeakMap<StoredPartition, ReadonlyMap<number, DecodedRecord>>()
const MAX_KEPT_VALUE_BYTES = 64 * KIB

/**
 * Wraps a partition's segments, so that reading them caches its first and last record. The comparison after the load
 * then need not read them again.
 */
export const keepBoundaryRecords = (stored: StoredPartition): Pick<StoredPartition, 'segments'> => {
  const [{ segments }, kept] = [stored, new Map<number, DecodedRecord>()]
  boundaryRecords.set(stored, kept)
  /** Wraps the first segment (0) or the last one (-1). The same index picks the record in the batch. */
  const wrap = (original: StoredSegment, edge: 0 | -1): StoredSegment => {
    const segment: StoredSegment['archive']['segment'] = async (...args) => {
      const content = await original.archive.segment(...args)
      const batch = findEdgeBatch(content.bytes, edge === 0 ? 'first' : 'last')
      const record = copyRecord(batch && decodeRecords(batch).at(edge))
      if (record !== null && (record.value?.length ?? 0) <= MAX_KEPT_VALUE_BYTES)
        kept.set(edge === 0 ? 0 : stored.records - 1, record)
      return content
    }
    return { ...original, archive: { ...original.archive, segment } }
  }
  const segmentAt = (at: number): StoredSegment => {
    const original = segments[at] as StoredSegment
    const one = at === 0 ? wrap(original, 0) : original
    return at === segments.length - 1 ? wrap(one, -1) : one
  }
  return { segments: createLazyArray(segments.length, segmentAt) }
}

/**
 * Returns the backup's record at position `index` of a partition, counting only the records up to `toTime`. Returns
 * null if the partition has fewer.
 */
export const readBackupRecord = async (
  stored: StoredPartition,
  index: number,
  toTime: Instant | null,
  signal: AbortSignal,
): Promise<DecodedRecord | null> => {
  const cached = boundaryRecords.get(stored)?.get(index)
  // The cache counts all records, so its positions are wrong if `toTime` leaves some out.
  if (cached !== undefined && (toTime === null || stored.maxTimestamp <= toTime)) return cached

  const location = locateRecordInSegments(stored.segments, index, toTime)
  if (location === null) return null

  let toSkip = location.within
  for (const segment of location.rest) {
    const { bytes, release } = await readStoredSegment(segment, signal)
    try {
      for await (const part of splitByExpandedSize(bytes))
        for (const batch of walkBatches(part)) {
          const kept = hasRecordsAfter(batch, toTime) ? decodeRecordsUpTo(batch, toTime) : null
          const count = kept?.length ?? batch.count
          if (toSkip < count) return copyRecord((kept ?? decodeRecords(batch))[toSkip])
          toSkip -= count
        }
    } finally {
      release()
    }
  }
  return null
}

const OUT_OF_RANGE_ERROR = 'OFFSET_OUT_OF_RANGE'

const recordNotReadError = (partition: TopicPartition, offset: bigint, why: string): KdrError =>
  new KdrError(`kdr could not read ${formatPartition(partition)} at offset ${offset}: ${why}`, {
    code: 'record-not-read',
    exit: 'unknown',
    hint: advise`check the leader of this partition (${kdr('diagnose')}), then run the same command again: the loaded records stay`,
  })

/** Returns the record at this offset of the target, or null only if there is none. Throws `record-not-read`. */
export const readTargetRecord = async (
  backup: KafkaBackupReader,
  partition: TopicPartition,
  offset: bigint,
  signal: AbortSignal,
): Promise<DecodedRecord | null> => {
  const fetched = await backup.fetchRaw(partition, offset, { maxBytes: CHECKPOINT_FETCH_BYTES, rack: null }, signal)
  try {
    if (fetched.error === OUT_OF_RANGE_ERROR) return null
    if (fetched.error !== null) throw recordNotReadError(partition, offset, fetched.error)
    if (fetched.batches.length === 0 && offset < fetched.lastStable)
      throw recordNotReadError(
        partition,
        offset,
        `the broker returned no records, although the log ends at ${fetched.lastStable}`,
      )
    for (const batch of walkBatches(fetched.batches)) {
      if (batch.control || batch.lastOffset < offset) continue
      const found = await decodeRecordInThread(batch, offset)
      if (found !== null) return found.offset === offset ? found : null
    }
    return null
  } finally {
    fetched.release()
  }
}

/** What a complete restore of a partition would look like. */
interface ExpectedRestore {
  readonly stored: StoredPartition
  /** The number of records after a complete restore. */
  readonly records: number
  /** The offset for the first record if kdr can preserve the offsets, else null. */
  readonly preserve: bigint | null
  /** Otherwise the offset for the first record at which none gets a lower offset than it had. */
  readonly raise?: bigint | null
  readonly toTime: Instant | null
}

/**
 * The state of a partition in the target:
 * - `empty`: it has no records.
 * - `filling`: an earlier restore was filling it up to the offset of the first record.
 * - `partial`: it has the first records of the backup.
 * - `whole`: it ends at the right offset. Kafka has deleted `gone` of its records since (retention, DeleteRecords).
 *   They may be followed by `placeholders`, the records with which kdr has skipped schema ids after the load.
 * - `purged`: it ends at the right offset but has no records, so kdr cannot tell whether it had those of the backup.
 * - `foreign`: it has other records.
 *
 * `base` is the offset of the first restored record, and `restored` counts the restored records. `how` says whether
 * they have their original offsets (`preserved`) or new ones (`mapped`).
 */
export type RestoreCheckpoint =
  | { readonly state: 'empty' | 'filling' | 'purged' }
  | {
      readonly state: 'partial'
      readonly how: 'preserved' | 'mapped'
      readonly base: bigint
      readonly restored: number
    }
  | {
      readonly state: 'whole'
      readonly how: 'preserved' | 'mapped'
      readonly base: bigint
      readonly restored: number
      readonly gone: number
      readonly placeholders?: number
    }
  | { readonly state: 'foreign'; readonly because: string }

/** Returns whether this is a filler record, as src/model/batches/rewrite.ts builds them. */
export const isFillerRecord = ({ timestamp, key, value }: DecodedRecord): boolean =>
  timestamp <= DATED_FILLER_TIMESTAMP && key === null && value === null

/**
 * Finds the state of a partition in the target. For each offset at which a restore may have put the first record, it
 * checks whether the partition's last record is then the right one. `loading` says that the topic still has the
 * temporary settings of a restore, as after an interruption.
 */
export const readRestoreCheckpoint = async (
  backup: KafkaBackupReader,
  partition: TopicPartition,
  { start, end }: OffsetExtent,
  restore: ExpectedRestore,
  loading: boolean,
  signal: AbortSignal,
): Promise<RestoreCheckpoint> => {
  const { stored, records, preserve, raise = null, toTime } = restore
  // The first record may be after filler, or at the log start offset. After a finished restore, retention may have
  // moved the log start, so offset 0 is possible too.
  const bases = compact([
    preserve !== null && { how: 'preserved' as const, base: preserve },
    raise !== null && { how: 'mapped' as const, base: raise },
    { how: 'mapped' as const, base: start },
    !loading && { how: 'mapped' as const, base: 0n },
  ])
  if (start === end) {
    const purged = !loading && records > 0 && bases.some(({ base }) => end === base + BigInt(records))
    return { state: purged ? 'purged' : 'empty' }
  }

  const last = await readTargetRecord(backup, partition, end - 1n, signal)
  if (last === null) return { state: 'foreign', because: `kdr could not read its last record, at offset ${end - 1n}` }

  for (const { how, base } of bases) {
    const restored = Number(end - base)
    // Deleted filler records may come back: a broker that dies can forget deletions of the last minute.
    const hasReturnedFiller = start < base
    // Retention is off during a load, so the log must then still start at the first record.
    if (restored <= 0 || restored > records || (loading && base !== start && !hasReturnedFiller)) continue
    // A topic that has its final settings must have all records.
    if (!loading && restored !== records) continue
    const expected = await readBackupRecord(stored, restored - 1, toTime, signal)
    if (expected === null || !isSameRecordContent(expected, last)) continue
    if (hasReturnedFiller) {
      const first = await readTargetRecord(backup, partition, start, signal)
      const isFiller = first !== null && isFillerRecord(first)
      // Records can be equal, so a load without filler may have matched by chance.
      if (!isFiller && how === 'mapped') continue
      if (!isFiller)
        return { state: 'foreign', because: `its records from offset ${start} to ${base} do not come from this backup` }
    }
    return restored === records
      ? { state: 'whole', how, base, restored, gone: start > base ? Number(start - base) : 0 }
      : { state: 'partial', how, base, restored }
  }

  // A partition without records in the backup ends with filler records even after its load.
  const fillerEnd = preserve ?? raise
  if (fillerEnd !== null && isFillerRecord(last) && (loading ? end <= fillerEnd : records === 0 && end === fillerEnd))
    return { state: 'filling' }

  // The backup may itself end with a placeholder, so leave out one at a time.
  if (isIdPlaceholder(parseSchemaRecord(last))) {
    const before = await readRestoreCheckpoint(backup, partition, { start, end: end - 1n }, restore, loading, signal)
    if (before.state === 'whole') return { ...before, placeholders: (before.placeholders ?? 0) + 1 }
  }
  return { state: 'foreign', because: `its last record, at offset ${end - 1n}, does not come from this backup` }
}
