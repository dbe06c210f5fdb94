// Checks every byte of a backup: the gzip members must follow each other without a gap to the last byte, each must
// match the manifest, and segments must contain valid batches (checksums, order, offsets, number). Reports all
// problems.
//
// An archive consists of one or more files, called parts, in which each tar entry is a gzip member of its own.
import { compact } from '../../collections.ts'
import { errorMessage, hasCode, KdrError } from '../../errors.ts'
import { hasValidBatchCrc, walkBatches } from '../../model/batches/batch.ts'
import { forEachConcurrently, mapConcurrently } from '../../ports/async.ts'
import type { BackupStoreReader } from '../../ports/backup-store.ts'
import { MIB, TAR_BLOCK_BYTES } from '../../units.ts'
import { toManifestFileName } from '../format/backup-manifest.ts'
import type { ArchiveKeyring } from '../format/encryption.ts'
import { ArchiveDamageError, type ArchiveProblem, CorruptArchiveError, toArchiveProblems } from '../format/errors.ts'
import { readGzipMember } from '../format/gzip-member.ts'
import { buildTarHeader, findTarHeaderProblem, readTarEntrySize, toTarMtime } from '../format/layout.ts'
import {
  type ArchiveManifest,
  type ArchiveSegment,
  type BackupManifest,
  MANIFEST_ENTRY_PATH,
  type ManifestEntry,
} from '../format/manifest.ts'
import type { IndexedEntry } from '../format/manifest-index.ts'
import { parseArchiveManifest } from '../format/manifest-json.ts'
import { buildPartEnd, PART_END_BYTES } from './check-manifest.ts'
import { createJoinedReader, type FileRange, type JoinedReader, joinAdjacentRanges } from './joined-reads.ts'
import { loadManifestPair } from './read-archive.ts'
import { type IndexedManifestPair, openEntryReader, withBorrowedBuffer } from './read-entries.ts'

/** Returns the problems of a segment, one line each. */
export const findSegmentProblems = (bytes: Buffer, segment: ArchiveSegment): readonly string[] => {
  const problems: string[] = []
  const found = { bytes: 0, batches: 0, records: 0, last: -1n }

  try {
    for (const batch of walkBatches(bytes)) {
      const at = `the batch at offset ${batch.baseOffset}`
      if (!hasValidBatchCrc(batch.bytes)) problems.push(`${at} has a wrong CRC-32C`)
      if (batch.control) problems.push(`${at} is a control batch`)
      if (batch.baseOffset <= found.last) problems.push(`${at} is out of order`)
      if (batch.baseOffset < BigInt(segment.baseOffset) || batch.lastOffset > BigInt(segment.lastOffset))
        problems.push(`${at} is outside of the segment`)
      found.bytes += batch.bytes.length
      found.batches += 1
      found.records += batch.count
      found.last = batch.lastOffset
    }
  } catch (error) {
    if (error instanceof KdrError) return [error.message]
    throw error
  }

  if (found.bytes !== bytes.length) problems.push(`its last batch is cut off after ${bytes.length - found.bytes} bytes`)
  if (found.batches !== segment.batches)
    problems.push(`it has ${found.batches} batches; the manifest says ${segment.batches}`)
  if (found.records !== segment.records)
    problems.push(`it has ${found.records} records; the manifest says ${segment.records}`)
  return problems
}

/** The number of members to check in parallel, so that reading, hashing and inflating overlap. */
const CHECK_CONCURRENCY = 3
/**
 * The number of members to check in parallel if only their CRCs are checked. It is higher, because that check keeps no
 * content and mostly waits for the store.
 */
const CRC_CHECK_CONCURRENCY = 8
const MAX_PROVISIONAL_BYTES = 64 * MIB

/** Reports the bytes read so far and the total. */
export type VerifyProgressListener = (bytesRead: number, total: number) => void

/** The check of one gzip member, with the member's place in its part file. */
interface GzipMemberCheck extends FileRange {
  readonly where: string
  /** Returns the problems of the member, one line each. Throws ArchiveDamageError. */
  check(): Promise<readonly string[]>
}

/**
 * Checks the provisional manifest, with which every part begins. The final manifest does not list it, so its size comes
 * from its own gzip member and tar header. Throws ArchiveDamageError.
 */
const checkProvisionalManifest = async (member: Buffer, manifest: ArchiveManifest): Promise<readonly string[]> => {
  // The last 4 bytes of a gzip member give the size of its content.
  const length = member.length < 4 ? 0 : member.readUInt32LE(member.length - 4)
  if (length < TAR_BLOCK_BYTES || length > MAX_PROVISIONAL_BYTES)
    throw new ArchiveDamageError('its gzip member is corrupted')

  const tar = await readGzipMember(member, length)
  const bytes = readTarEntrySize(tar, MANIFEST_ENTRY_PATH) ?? 0
  const headerBytes = buildTarHeader(MANIFEST_ENTRY_PATH, bytes, 0).length
  const problem = findTarHeaderProblem(
    tar.subarray(0, headerBytes),
    MANIFEST_ENTRY_PATH,
    bytes,
    toTarMtime(manifest.backup_date),
  )
  if (problem !== null) return [problem]
  if (tar.subarray(headerBytes + bytes).some((byte) => byte !== 0)) return ['there is data after its content']

  const found = parseArchiveManifest(tar.subarray(headerBytes, headerBytes + bytes), MANIFEST_ENTRY_PATH)
  const differing = (['name', 'backup_date', 'backup_type', 'chain'] as const).filter(
    (key) => JSON.stringify(found[key]) !== JSON.stringify(manifest[key]),
  )

  return compact([
    found.status !== 'in-progress' && `its status is ${found.status}`,
    ...differing.map((key) => `its ${key} differs from the final manifest`),
  ])
}

/** Returns the problems of one entry, one line each. Throws ArchiveDamageError. */
type ArchiveEntryCheck = (found: IndexedEntry) => Promise<readonly string[]>

/**
 * Yields a check for each member of all parts, in order. It leaves out the entries that `isWanted` rejects, and the
 * final manifest, which kdr has already read.
 */
function* listMemberChecks(
  store: JoinedReader,
  archive: IndexedManifestPair,
  checkEntry: ArchiveEntryCheck,
  signal: AbortSignal,
  isWanted: (found: IndexedEntry) => boolean = () => true,
): Generator<GzipMemberCheck> {
  const { backupManifest, manifest, index } = archive
  const rows = manifest.entries[Symbol.iterator]()
  let row = rows.next()
  for (const [partIndex, { name, bytes }] of backupManifest.parts.entries()) {
    const read = (start: number, end: number): Promise<Buffer> => store.read(name, { start, end }, signal)
    const endOffset = bytes - PART_END_BYTES
    // The provisional manifest reaches up to the part's first entry. In a part without entries, it reaches up to the
    // final manifest or the end of the tar.
    const entriesEnd = partIndex + 1 === backupManifest.parts.length ? backupManifest.manifest.offset : endOffset
    const provisionalEnd = row.done !== true && row.value.part === partIndex + 1 ? row.value.offset : entriesEnd
    yield {
      where: `${name}: provisional ${MANIFEST_ENTRY_PATH}`,
      file: name,
      start: 0,
      end: provisionalEnd,
      check: async () => checkProvisionalManifest(await read(0, provisionalEnd), manifest),
    }
    for (; row.done !== true && row.value.part === partIndex + 1; row = rows.next()) {
      const entry: ManifestEntry = row.value
      const found = index.find(entry.path) ?? { entry, segment: null }
      if (!isWanted(found)) continue
      yield {
        where: `${name}: ${entry.path}`,
        file: name,
        start: entry.offset,
        end: entry.offset + entry.length,
        check: () => checkEntry(found),
      }
    }
    const checkEnd = async () =>
      (await read(endOffset, bytes)).equals(buildPartEnd()) ? [] : ['it does not end like a tar']
    yield { where: `${name}: end`, file: name, start: endOffset, end: bytes, check: checkEnd }
  }
}

/** A range of bytes, counted over all members one after the other. Each of several workers verifies one such span. */
interface VerifyByteSpan {
  readonly from: number
  readonly to: number
}

const WHOLE_SPAN: VerifyByteSpan = { from: 0, to: Number.POSITIVE_INFINITY }

/** Yields the members that begin in the span, so that each member belongs to exactly one of several spans. */
function* filterBySpan(members: Iterable<GzipMemberCheck>, { from, to }: VerifyByteSpan): Generator<GzipMemberCheck> {
  let position = 0
  for (const member of members) {
    if (position >= to) return
    if (position >= from) yield member
    position += member.end - member.start
  }
}

/** Returns the bytes of all members except the final manifest, which is checked when the archive is opened. */
export const countVerifiableBytes = ({ bytes, manifest }: BackupManifest): number => bytes - manifest.length

/** Turns an error about the backup into a problem. Throws any other error. */
const toArchiveProblem = (error: unknown, where: string): ArchiveProblem => {
  if (error instanceof ArchiveDamageError) return { what: error.message, where }
  if (error instanceof CorruptArchiveError) return error.problem
  if (hasCode(error, 'archive-corrupt', 'format-unknown')) return { what: errorMessage(error), where }
  throw error
}

/** Runs the checks in parallel, and returns the problems in the order of the members. */
const runMemberChecks = async (
  reader: JoinedReader,
  members: Iterable<GzipMemberCheck>,
  { backupManifest }: IndexedManifestPair,
  progress: VerifyProgressListener,
  signal: AbortSignal,
  concurrency = CHECK_CONCURRENCY,
) => {
  const found: { readonly at: number; readonly problems: readonly ArchiveProblem[] }[] = []
  let bytesRead = 0

  const checkMember = async ({ where, start, end, check }: GzipMemberCheck) => {
    signal.throwIfAborted()
    const problems = await check().then(
      (faults) => toArchiveProblems(where, faults),
      (error: unknown) => [toArchiveProblem(error, where)],
    )
    bytesRead += end - start
    progress(bytesRead, countVerifiableBytes(backupManifest))
    return problems
  }

  await forEachConcurrently(joinAdjacentRanges(members), concurrency, (run, at) =>
    reader.withRanges(run, signal, async () => {
      const problems = (await mapConcurrently(run, CHECK_CONCURRENCY, checkMember)).flat()
      if (problems.length > 0) found.push({ at, problems })
    }),
  )
  return found.sort((one, other) => one.at - other.at).flatMap(({ problems }) => problems)
}

/**
 * Verifies one archive, and returns all problems in their order. If `keyring` is null, encrypted entries are checked
 * only by their SHA-256. With `span`, only the manifests and the members in it are checked. Throws `no-such-backup`
 * (exit 23), `wrong-key` (exit 22), and the store's errors.
 */
export const verifyArchiveFiles = async (
  store: BackupStoreReader,
  name: string,
  keyring: ArchiveKeyring | null,
  progress: VerifyProgressListener,
  signal: AbortSignal,
  span = WHOLE_SPAN,
): Promise<readonly ArchiveProblem[]> => {
  const archive = await loadManifestPair(store, name, signal).catch((error: unknown) =>
    toArchiveProblem(error, toManifestFileName(name)),
  )
  // Only a problem has the field `what`: kdr could not load the manifests.
  if ('what' in archive) return [archive]
  // If the manifest is inconsistent, its offsets cannot be trusted to find the entries, so stop here.
  if (archive.problems.length > 0) return archive.problems

  const reader = createJoinedReader(store)
  const entries = openEntryReader(store, archive, keyring, true, reader.read)

  const checkDigest: ArchiveEntryCheck = (found) => {
    const { entry, segment } = found
    if (entry.encrypted && keyring === null) return withBorrowedBuffer(entries.readRaw(entry, signal), () => [])
    return withBorrowedBuffer(entries.readDecoded(found, signal), (bytes) =>
      segment === null ? [] : findSegmentProblems(bytes, segment),
    )
  }

  return runMemberChecks(
    reader,
    filterBySpan(listMemberChecks(reader, archive, checkDigest, signal), span),
    archive,
    progress,
    signal,
  )
}

/**
 * Checks only the first and the last member of each part. That is enough to notice a part that belongs to another
 * backup, or that was not written to its end.
 */
export const checkPartBoundaries = (
  store: BackupStoreReader,
  archive: IndexedManifestPair,
  signal: AbortSignal,
): Promise<readonly ArchiveProblem[]> => {
  const reader = createJoinedReader(store)
  // No entry is wanted, so only the provisional manifests and the ends of the parts remain to be checked.
  const members = listMemberChecks(
    reader,
    archive,
    async () => [],
    signal,
    () => false,
  )
  return runMemberChecks(reader, members, archive, () => {}, signal)
}

/**
 * Checks an open archive like `verifyArchiveFiles`, but only by tar headers and CRC-32. This finds all accidental
 * damage, as fast as kdr can read the store. With `segments`, it leaves out the segments with other paths.
 */
export const checkArchiveCrcs = (
  store: BackupStoreReader,
  archive: IndexedManifestPair,
  progress: VerifyProgressListener,
  signal: AbortSignal,
  segments?: ReadonlySet<string>,
) => {
  const reader = createJoinedReader(store)
  const entries = openEntryReader(store, archive, null, true, reader.read)
  const isWanted = ({ entry, segment }: IndexedEntry): boolean =>
    segment === null || (segments?.has(entry.path) ?? true)
  const checkCrc: ArchiveEntryCheck = ({ entry }) => entries.checkCrc(entry, signal).then(() => [])

  return runMemberChecks(
    reader,
    listMemberChecks(reader, archive, checkCrc, signal, isWanted),
    archive,
    progress,
    signal,
    CRC_CHECK_CONCURRENCY,
  )
}
