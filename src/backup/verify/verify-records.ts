// Decodes every batch of a backup's archive, and compares its records with the manifest, the archive's table of
// contents. Checksums only prove that the archive has not changed; this also proves that kdr wrote it correctly.

import { pushToGroup, sumBy } from '../../collections.ts'
import { errorMessage, KdrError, MissingLibraryError } from '../../errors.ts'
import { type BatchView, getBatchTimeRange, hasValidBatchCrc, walkBatches } from '../../model/batches/batch.ts'
import { type DecodedRecord, decodeRecords, getRecordTimeRange } from '../../model/batches/records.ts'
import { formatPartition } from '../../model/partitions.ts'
import { SCHEMA_HEADER_BYTES } from '../../model/schema-registry.ts'
import { type ArchiveProblem, createProblemList, toArchiveProblems } from '../format/errors.ts'
import type { ArchiveSegment, BackupMetadata, PartitionBackup } from '../format/manifest.ts'
import { findGroupsWithoutOffsets, findMetadataProblems } from '../read/check-manifest.ts'
import type { BackupArchive } from '../read/read-archive.ts'
import { withBorrowedBuffer } from '../read/read-entries.ts'
import { splitByExpandedSize } from '../read/segment-parts.ts'
import type { PartitionFindings } from '../read/verifications.ts'

/** The most problems to report for a partition. After them comes the number of the others. */
const MAX_PROBLEMS_PER_PARTITION = 20

/** A committed offset of a consumer group in the backup. */
interface GroupOffsetToVerify {
  readonly group: string
  readonly offset: bigint
  /** How many records of this archive lie before the offset, as the backup has stored it. It may be null. */
  readonly archivedIndex: number | null
}

/** Counts the contents of one partition from its records, and collects its problems. */
class PartitionScan {
  readonly #problems = createProblemList<ArchiveProblem>(MAX_PROBLEMS_PER_PARTITION)
  /** How many keys and values seem to use each schema id. */
  readonly schemaIds = new Map<number, number>()
  readonly #where: string
  /** The committed offsets, sorted like the records, so that one pass is enough. */
  readonly #positions: readonly GroupOffsetToVerify[]
  /** For each of the `#positions` that the scan has passed, the number of records before it. */
  readonly #before: number[] = []
  records = 0
  bytes = 0
  /** The offsets without a record since the first batch, counted as kdr backup create does. */
  holes = 0n
  /** Whether the scan has seen a batch yet. */
  begun = false
  /** The offset after the last batch so far. */
  next: bigint
  minTimestamp = -1
  maxTimestamp = -1
  largestBatch = 0

  constructor(where: string, start: bigint, positions: readonly GroupOffsetToVerify[]) {
    this.#where = where
    this.#positions = [...positions].sort((one, other) => (one.offset < other.offset ? -1 : 1))
    this.next = start
  }

  report(what: string, where = this.#where): void {
    this.#problems.add({ what, where })
  }

  get problems(): readonly ArchiveProblem[] {
    return this.#problems.summarize((what) => ({ what, where: this.#where }))
  }

  /** Counts one record and its schema ids. The records must come in the order of their offsets. */
  record(record: DecodedRecord): void {
    for (
      let next = this.#positions[this.#before.length];
      next !== undefined && next.offset <= record.offset;
      next = this.#positions[this.#before.length]
    )
      this.#before.push(this.records)
    this.records += 1
    for (const field of [record.key, record.value]) {
      if (field === null || field.length < SCHEMA_HEADER_BYTES || field[0] !== 0) continue
      const id = field.readInt32BE(1)
      if (id > 0) this.schemaIds.set(id, (this.schemaIds.get(id) ?? 0) + 1)
    }
  }

  addTimestamps(min: number, max: number): void {
    if (min >= 0) this.minTimestamp = this.minTimestamp < 0 ? min : Math.min(this.minTimestamp, min)
    this.maxTimestamp = Math.max(this.maxTimestamp, max)
  }

  /**
   * Compares the number of records before each group's offset with the count that the backup has stored. A restore uses
   * that count to translate the offset.
   */
  checkGroupOffsets(): void {
    for (const [at, position] of this.#positions.entries()) {
      const counted = this.#before[at] ?? this.records
      if (position.archivedIndex !== null && position.archivedIndex !== counted)
        this.report(
          `group ${position.group} should have ${position.archivedIndex} records before its offset ` +
            `${position.offset}, but there are ${counted}`,
        )
    }
  }
}

const decodeOrReport = (scan: PartitionScan, batch: BatchView, where: string): readonly DecodedRecord[] => {
  try {
    return decodeRecords(batch)
  } catch (error) {
    if (error instanceof MissingLibraryError) throw error
    scan.report(`kdr cannot decode the batch at offset ${batch.baseOffset}: ${errorMessage(error)}`, where)
    return []
  }
}

/** Compares the header of a batch with its records. */
const checkBatch = (scan: PartitionScan, batch: BatchView, where: string): void => {
  const at = `the batch at offset ${batch.baseOffset}`
  if (batch.baseOffset < scan.next) scan.report(`${at} begins before ${scan.next}, the end of the batch before`, where)
  if (!hasValidBatchCrc(batch.bytes)) scan.report(`${at} has a wrong CRC-32C`, where)
  if (batch.control) scan.report(`${at} is a control batch, which a restore cannot write`, where)
  const records = decodeOrReport(scan, batch, where)
  if (records.length !== batch.count)
    scan.report(`${at} should have ${batch.count} records, but has ${records.length}`, where)
  let previousOffset = batch.baseOffset - 1n

  for (const record of records) {
    if (record.offset <= previousOffset || record.offset > batch.lastOffset)
      scan.report(`${at} has a record at offset ${record.offset}, out of order`, where)
    previousOffset = record.offset
    scan.record(record)
  }

  const holesInBatch = batch.lastOffset - batch.baseOffset + 1n - BigInt(records.length)
  scan.holes += holesInBatch + (scan.begun ? batch.baseOffset - scan.next : 0n)
  scan.begun = true
  scan.largestBatch = Math.max(scan.largestBatch, batch.bytes.length)
  scan.bytes += batch.bytes.length
  scan.next = batch.lastOffset + 1n
}

const reportMismatch = (
  scan: PartitionScan,
  where: string,
  what: string,
  expected: number | bigint,
  found: number | bigint,
): void => {
  if (BigInt(expected) !== BigInt(found))
    scan.report(`the manifest says ${expected} ${what}, but kdr found ${found}`, where)
}

/** Returns the earlier of two timestamps, where -1 means none. */
const pickEarlier = (earliest: number, time: number): number =>
  time >= 0 && (earliest < 0 || time < earliest) ? time : earliest

/** Checks the batches of a segment, and compares their counts, offsets and timestamps with its row in the manifest. */
const checkSegment = async (scan: PartitionScan, segment: ArchiveSegment, bytes: Buffer): Promise<void> => {
  const [recordsBefore, size] = [scan.records, scan.bytes]
  let batches = 0
  let [min, headerMin, max] = [-1, -1, -1]
  let firstOffset: bigint | null = null
  for await (const part of splitByExpandedSize(bytes))
    for (const batch of walkBatches(part)) {
      batches += 1
      firstOffset ??= batch.baseOffset
      const times = getRecordTimeRange(batch)
      min = pickEarlier(min, times.min)
      headerMin = pickEarlier(headerMin, getBatchTimeRange(batch).min)
      max = Math.max(max, times.max)
      checkBatch(scan, batch, segment.path)
    }

  // Accept the earliest timestamp of an older kdr, which took it from the batch header. In a compacted batch, that
  // field may hold the delete horizon instead.
  if (segment.minTimestamp === headerMin) min = headerMin
  if (scan.bytes - size !== bytes.length)
    scan.report(`the last ${bytes.length - (scan.bytes - size)} bytes are not a complete batch`, segment.path)
  reportMismatch(scan, segment.path, 'records', segment.records, scan.records - recordsBefore)
  reportMismatch(scan, segment.path, 'batches', segment.batches, batches)
  reportMismatch(scan, segment.path, 'as its earliest timestamp', segment.minTimestamp, min)
  reportMismatch(scan, segment.path, 'as its latest timestamp', segment.maxTimestamp, max)
  if (firstOffset !== null)
    reportMismatch(scan, segment.path, 'as its first offset', BigInt(segment.baseOffset), firstOffset)
  if (batches > 0) reportMismatch(scan, segment.path, 'as its last offset', BigInt(segment.lastOffset), scan.next - 1n)
  scan.addTimestamps(min, max)
}

/** Compares the totals of a finished scan with the partition's row in the manifest. */
const checkPartitionTotals = (
  scan: PartitionScan,
  partition: PartitionBackup,
  where: string,
  merged: boolean,
): void => {
  reportMismatch(scan, where, 'records', partition.records, scan.records)
  reportMismatch(scan, where, 'bytes of record data', partition.bytes, scan.bytes)
  reportMismatch(scan, where, 'as its earliest timestamp', partition.minTimestamp, scan.minTimestamp)
  reportMismatch(scan, where, 'as its latest timestamp', partition.maxTimestamp, scan.maxTimestamp)
  // A merged archive may name a larger batch than it has, because the merge may have left out the largest batch of its
  // members.
  if (!merged || scan.largestBatch > partition.largestBatch)
    reportMismatch(scan, where, 'bytes in its largest batch', partition.largestBatch, scan.largestBatch)

  // A wrong number would make a restore preserve offsets incorrectly, or would hide lost offsets.
  reportMismatch(scan, where, 'offsets without a record', partition.holes, scan.holes)
  if (scan.next > BigInt(partition.end))
    scan.report(`its last offset is ${scan.next - 1n}, after its end ${partition.end}`)
  // A restore does not use the counts in a merged archive.
  if (!merged) scan.checkGroupOffsets()
}

/** The part of an archive that one of several workers verifies. */
interface RecordVerifyScope {
  /** Returns whether this worker checks the partition with this index in the manifest. */
  has(at: number): boolean
  /** Whether this worker also checks that the archive's lists of topics and groups agree. */
  readonly lists: boolean
}

const WHOLE_ARCHIVE: RecordVerifyScope = { has: () => true, lists: true }

/** Reports the bytes of record batches read so far, after every segment. */
type RecordProgressListener = (bytes: number) => void

/** Returns the offsets of all groups, by partition. */
const indexGroupOffsets = ({ groups }: BackupMetadata): ReadonlyMap<string, readonly GroupOffsetToVerify[]> => {
  const byPartition = new Map<string, GroupOffsetToVerify[]>()
  for (const { group, offsets } of groups)
    for (const { offset, archivedIndex, ...at } of offsets)
      pushToGroup(byPartition, formatPartition(at), { group, offset: BigInt(offset), archivedIndex })
  return byPartition
}

/** Returns the schema ids in the backup, or null if it has no schemas. */
const collectSchemaIds = (schemas: unknown): ReadonlySet<number> | null => {
  if (typeof schemas !== 'object' || schemas === null || !('versions' in schemas) || !Array.isArray(schemas.versions))
    return null
  return new Set(schemas.versions.map((version: { readonly id?: unknown }) => Number(version.id)))
}

const describeOffsetsAfterEnd = (
  positions: readonly GroupOffsetToVerify[],
  { end }: PartitionBackup,
): readonly string[] =>
  positions
    .filter(({ offset }) => offset > BigInt(end))
    .map(
      ({ group, offset }) =>
        `group ${group} has committed offset ${offset}, after the end of the log at ${end}: ` +
        'the cluster had lost records before this backup',
    )

const describeMissingSchemas = (
  countsById: ReadonlyMap<number, number>,
  known: ReadonlySet<number> | null,
): readonly string[] => {
  const missing = known === null ? [] : [...countsById].filter(([id]) => !known.has(id))
  // If over 100 different ids are missing, the values only happen to look like schema ids, so give no warning.
  if (missing.length === 0 || missing.length > 100) return []
  const records = sumBy(missing, ([, count]) => count)
  const ids = missing.map(([id]) => id).sort((a, b) => a - b)
  const listed = `${ids.slice(0, 10).join(', ')}${ids.length > 10 ? ', …' : ''}`
  return [`${records} keys or values seem to use schemas that the backup does not have: ${listed}`]
}

/** Decodes the segments of one partition. Reports their bytes one by one. */
const scanPartition = async (
  archive: BackupArchive,
  partition: PartitionBackup,
  scan: PartitionScan,
  onBytesRead: (bytes: number) => void,
  signal: AbortSignal,
) => {
  for (const segment of partition.segments) {
    signal.throwIfAborted()
    try {
      await withBorrowedBuffer(archive.segment(partition, segment, signal), async (bytes) => {
        await checkSegment(scan, { ...segment, path: `${archive.backupManifest.name}: ${segment.path}` }, bytes)
        onBytesRead(bytes.length)
      })
    } catch (error) {
      if (!(error instanceof KdrError && error.exit === 'corrupt')) throw error
      scan.report(errorMessage(error))
      onBytesRead(0)
    }
  }
}

/**
 * Checks one archive, or a part of it. For a chain, call it for each archive. Throws errors of the store and the key,
 * and the signal's reason.
 */
export const verifyArchiveRecords = async (
  archive: BackupArchive,
  progress: RecordProgressListener,
  signal: AbortSignal,
  scope = WHOLE_ARCHIVE,
) => {
  const { manifest, backupManifest } = archive
  const metadata = await archive.metadata(signal)
  const savedSchemaIds = collectSchemaIds(metadata.schemas)
  const byPartition = indexGroupOffsets(metadata)
  /** The findings of the partitions with a problem or a warning. With only a warning, the archive itself is good. */
  const found: PartitionFindings[] = []

  const addFindings = (at: number, problems: readonly ArchiveProblem[], warnings: readonly ArchiveProblem[]): void => {
    if (problems.length + warnings.length > 0) found.push({ at, problems, warnings })
  }

  if (scope.lists) {
    // These findings are about the metadata, for which the index -1 stands.
    const groupWarnings = findGroupsWithoutOffsets(manifest, metadata).map(
      (group) => `the backup has no offsets of group ${group}`,
    )
    addFindings(-1, findMetadataProblems(manifest, metadata), toArchiveProblems(backupManifest.name, groupWarnings))
  }

  let [partitions, records, bytes] = [0, 0, 0]
  const addBytesRead = (more: number): void => {
    bytes += more
    progress(bytes)
  }

  for (const [at, partition] of manifest.partitions.entries()) {
    if (!scope.has(at)) continue
    const where = `${backupManifest.name}: ${formatPartition(partition)}`
    const positions = byPartition.get(formatPartition(partition)) ?? []
    const scan = new PartitionScan(where, BigInt(partition.start), positions)
    await scanPartition(archive, partition, scan, addBytesRead, signal)
    checkPartitionTotals(scan, partition, where, manifest.merged !== undefined)
    partitions += 1
    records += scan.records
    const warnings = [
      ...describeOffsetsAfterEnd(positions, partition),
      ...describeMissingSchemas(scan.schemaIds, savedSchemaIds),
    ]
    addFindings(at, scan.problems, toArchiveProblems(where, warnings))
  }
  return { found, partitions, records }
}
