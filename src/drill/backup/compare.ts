// Compares a backup with the lab into which a drill has restored it. For each partition, kdr reads the backup and the
// lab side by side, and checks three things:
// 1. Both have the same records in the same order, with the same key, value, headers and timestamp.
// 2. Each record has its original offset. This is skipped where compaction or transactions have left holes in the
//    offsets, because a restore then assigns new ones.
// 3. Each consumer group points to the record that it would have read next. kdr finds that record while it reads, and
//    does not rely on the restore's own translation of offsets.

import { isExpiredGap, listGroupsWithOffsets } from '../../backup/format/manifest.ts'
import { maxOffset } from '../../backup/format/offsets.ts'
import { withBorrowedBuffer } from '../../backup/read/read-entries.ts'
import { splitByExpandedSize } from '../../backup/read/segment-parts.ts'
import {
  computePreservedBaseOffset,
  listStoredPartitions,
  readStoredSegment,
  type StoredPartition,
} from '../../backup/read/stored-partitions.ts'
import { MAX_FILLED_OFFSETS } from '../../backup/restore/costs.ts'
import type { RestoreArchive } from '../../backup/restore/options.ts'
import { sumBy, unique } from '../../collections.ts'
import { KdrError } from '../../errors.ts'
import { walkBatches } from '../../model/batches/batch.ts'
import { type DecodedRecord, decodeRecords, isSameRecordContent } from '../../model/batches/records.ts'
import { SHARE_GROUP_PROTOCOL } from '../../model/contents.ts'
import { valueOrSafeChoice } from '../../model/known.ts'
import { formatPartition, PartitionMap } from '../../model/partitions.ts'
import { mapConcurrently } from '../../ports/async.ts'
import type { TopicPartition } from '../../ports/kafka.ts'
import type { KafkaBackupReader } from '../../ports/kafka-backup.ts'
import { computeCompareConcurrency } from '../../steps/restore/context.ts'
import { MIB, plural } from '../../units.ts'

type RestoredClusterReader = Pick<KafkaBackupReader, 'fetchRaw' | 'groupOffsets' | 'shareGroupOffsets'>

export interface LabComparison {
  readonly partitions: number
  /** The number of partitions whose records have new offsets, because no restore could keep the original ones. */
  readonly renumbered: number
  /** The number of records that match the backup. */
  readonly records: number
  /** The number of groups whose offsets were compared. */
  readonly groups: number
  /** The first difference of each partition and of each group. No line quotes the content of a record. */
  readonly differences: readonly string[]
}

interface PartitionComparison {
  readonly records: number
  readonly keepsOffsets: boolean
  readonly difference: string | null
  /** For each offset of a group in the backup, the offset of the same position in the cluster. */
  readonly positions: ReadonlyMap<bigint, bigint>
}

const COMPARISON_FETCH_BYTES = MIB
const MAX_PARALLEL_PARTITIONS = 8

const notComparedError = (at: TopicPartition, offset: bigint, why: string): KdrError =>
  new KdrError(`kdr could not read ${formatPartition(at)} at offset ${offset} from the lab: ${why}`, {
    code: 'not-compared',
    exit: 'unknown',
  })

/** Reads the records of a partition one by one, from its log start. Throws `not-compared`. */
const openPartitionReader = (kafka: RestoredClusterReader, at: TopicPartition, first: bigint, signal: AbortSignal) => {
  let records: DecodedRecord[] = []
  let batches: Iterator<Parameters<typeof decodeRecords>[0]> = [].values()
  let next = first

  /** Fetches the next batches. Returns false at the end of the log. */
  const fetchMore = async (): Promise<boolean> => {
    const fetched = await kafka.fetchRaw(at, next, { maxBytes: COMPARISON_FETCH_BYTES, rack: null }, signal)
    const bytes = Buffer.from(fetched.batches)
    fetched.release()

    if (fetched.error !== null) throw notComparedError(at, next, fetched.error)
    if (bytes.length === 0 && next < fetched.highWatermark) throw notComparedError(at, next, 'it returned no records')
    batches = walkBatches(bytes)
    return bytes.length > 0
  }

  /** Decodes one batch at a time: decompressed, a whole fetch may be very large. */
  const refill = async (): Promise<DecodedRecord | undefined> => {
    while (records.length === 0) {
      const batch = batches.next()
      if (batch.done) {
        if (await fetchMore()) continue
        return undefined
      }
      // The list is reversed, so that `pop` returns the records in order.
      records = decodeRecords(batch.value)
        .filter(({ offset }) => offset >= next)
        .reverse()
      next = batch.value.lastOffset + 1n
    }
    return records.pop()
  }

  return {
    /** Returns the next record, or undefined after the last. For speed, it returns a promise only when it must. */
    read: (): DecodedRecord | Promise<DecodedRecord | undefined> => records.pop() ?? refill(),
    /** The log end offset, once `read` has reached it. */
    end: (): bigint => next,
  }
}

/**
 * Returns the original offset from which on a restore keeps the records' offsets, or null if it keeps none. If
 * retention deleted a range before it was backed up, a restore shifts the earlier records up to close the gap. So only
 * the records after the last such gap keep their offsets.
 */
const findKeptOffsetsStart = (stored: StoredPartition): bigint | null => {
  const base = computePreservedBaseOffset(stored, stored.records)
  // To keep offsets, a restore fills the partition with empty records up to `base`, but only up to a limit.
  if (base === null || base > MAX_FILLED_OFFSETS) return null
  return stored.gaps.filter(isExpiredGap).reduce((start, { to }) => maxOffset(start, BigInt(to)), 0n)
}

const comparePartition = async (
  { kafka, readLogStart, onProgress, signal }: ComparisonRequest,
  stored: StoredPartition,
  groupOffsets: readonly bigint[],
): Promise<PartitionComparison> => {
  // `stored` is the partition in the backup.
  const at = { topic: stored.topic, partition: stored.partition }
  const reader = openPartitionReader(kafka, at, await readLogStart(at), signal)
  const keptFrom = findKeptOffsetsStart(stored)
  // These are the groups' offsets that the comparison has not reached yet, with the lowest one last.
  const pendingOffsets = groupOffsets.toSorted((a, b) => (a < b ? 1 : -1))
  const positions = new Map<bigint, bigint>()
  let records = 0

  /** Compares one segment (a stored piece of the partition) with the lab. Returns the first difference, or null. */
  const compareSegment = async (bytes: Buffer): Promise<string | null> => {
    for await (const part of splitByExpandedSize(bytes))
      for (const batch of walkBatches(part))
        for (const expected of decodeRecords(batch)) {
          const reading = reader.read()
          const found = reading instanceof Promise ? await reading : reading
          if (found === undefined) return `the lab has only ${records} of ${plural(stored.records, 'record')}`
          if (!isSameRecordContent(expected, found)) return `the record of offset ${expected.offset} differs`
          if (keptFrom !== null && expected.offset >= keptFrom && found.offset !== expected.offset)
            return `the record of offset ${expected.offset} is at offset ${found.offset}`

          while (pendingOffsets.length > 0 && (pendingOffsets.at(-1) as bigint) <= expected.offset)
            positions.set(pendingOffsets.pop() as bigint, found.offset)
          records += 1
        }
    return null
  }

  const findDifference = async (): Promise<string | null> => {
    for (const segment of stored.segments) {
      const difference = await withBorrowedBuffer(readStoredSegment(segment, signal), compareSegment)
      if (difference !== null) return difference
      onProgress(segment.segment.bytes)
    }

    const extra = await reader.read()
    if (extra !== undefined) return `the lab has a record at offset ${extra.offset} that the backup does not have`
    // A group that had read every record must point to the end of the log.
    for (const offset of pendingOffsets) positions.set(offset, reader.end())

    const end = (computePreservedBaseOffset(stored, stored.records) ?? 0n) + BigInt(stored.records)
    return keptFrom === null || reader.end() === end ? null : `the log ends at offset ${reader.end()}, not at ${end}`
  }

  const difference = await findDifference()
  return {
    records,
    keepsOffsets: keptFrom !== null,
    difference: difference && `${formatPartition(at)}: ${difference}`,
    positions,
  }
}

/** Reads the committed offsets of the cluster's groups, by group. */
const readLabGroupOffsets = async (kafka: RestoredClusterReader, hasShareGroups: boolean, signal: AbortSignal) => {
  const consumers = (await kafka.groupOffsets(null, signal)).map(({ group, offsets }) => [group, offsets] as const)
  const shareGroups = hasShareGroups ? [...(await kafka.shareGroupOffsets(signal))] : []
  // The drill fails for a share group whose offsets are unread, as for one without offsets.
  const all = [...consumers, ...shareGroups.map(([group, offsets]) => [group, valueOrSafeChoice(offsets, [])] as const)]
  return new Map(all.map(([group, offsets]) => [group, new PartitionMap(offsets.map((row) => [row, row]))]))
}

export interface ComparisonRequest {
  /** The archives of the backup: the full backup first, then the incremental ones. */
  readonly archives: readonly RestoreArchive[]
  readonly topics: readonly string[]
  readonly kafka: RestoredClusterReader
  readonly readLogStart: (at: TopicPartition) => Promise<bigint>
  /** Gets the bytes of each segment of the backup that has been compared. */
  readonly onProgress: (bytes: number) => void
  readonly signal: AbortSignal
}

/** Compares the lab with the backup. Throws `not-compared` (exit 7), and the errors of the archives and of Kafka. */
export const compareLabWithBackup = async (request: ComparisonRequest): Promise<LabComparison> => {
  const { archives, topics, kafka, signal } = request
  const metadata = await (archives.at(-1) as RestoreArchive).metadata(signal)
  const chosen = new Set(topics)
  const groupPositions = listGroupsWithOffsets(metadata).flatMap(({ group, protocolType, offsets }) =>
    offsets.filter(({ topic }) => chosen.has(topic)).map((row) => ({ ...row, group, protocolType })),
  )
  const byPartition = Map.groupBy(groupPositions, formatPartition)

  const stored = listStoredPartitions(archives, topics)
  const parallel = Math.min(MAX_PARALLEL_PARTITIONS, computeCompareConcurrency(stored))
  const compared = await mapConcurrently(stored, parallel, async (partition) => {
    const offsets = (byPartition.get(formatPartition(partition)) ?? []).map(({ offset }) => BigInt(offset))
    return [partition, await comparePartition(request, partition, offsets)] as const
  })
  const results = new PartitionMap(compared)

  const hasShareGroups = groupPositions.some(({ protocolType }) => protocolType === SHARE_GROUP_PROTOCOL)
  const committed = groupPositions.length === 0 ? null : await readLabGroupOffsets(kafka, hasShareGroups, signal)
  const describeMisplaced = (position: (typeof groupPositions)[number]): readonly string[] => {
    // `expected` is undefined if the partition differs and was not read to its end. That difference is reported
    // already.
    const expected = results.get(position)?.positions.get(BigInt(position.offset))
    const found = committed?.get(position.group)?.get(position)?.offset
    if (expected === undefined || found === expected) return []
    const state = found === undefined ? 'has no offset' : `is at offset ${found}`
    return [`group ${position.group} ${state} in ${formatPartition(position)}, but its next record is at ${expected}`]
  }
  const misplaced = [...Map.groupBy(groupPositions, ({ group }) => group).values()].flatMap((ofGroup) =>
    ofGroup.flatMap(describeMisplaced).slice(0, 1),
  )

  const partitions = compared.map(([, result]) => result)
  return {
    partitions: partitions.length,
    renumbered: partitions.filter(({ keepsOffsets }) => !keepsOffsets).length,
    records: sumBy(partitions, ({ records }) => records),
    groups: unique(groupPositions.map(({ group }) => group)).length,
    differences: [...partitions.flatMap(({ difference }) => difference ?? []), ...misplaced],
  }
}
