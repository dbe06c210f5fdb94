// Checks every byte of a backup: the gzip members must follow each other without a gap to the last byte, each must match
// the manifest, and segments must contain valid batches (checksums, order, offsets, number). Reports all problems.
import { compact } from '../../collections.ts'
import { KdrError } from '../../errors.ts'
import { hasValidBatchCrc, walkBatches } from '../../model/batches/batch.ts'
import type { BackupStoreReader } from '../../ports/backup-store.ts'
import { toManifestFileName } from '../format/backup-manifest.ts'
import type { ArchiveKeyring } from '../format/encryption.ts'
import { ArchiveDamageError, type ArchiveProblem, CorruptArchiveError } from '../format/errors.ts'
import { readGzipMember } from '../format/gzip-member.ts'
import { buildTarHeader, findTarHeaderProblem, readTarEntrySize, TAR_BLOCK_BYTES, toTarMtime } from '../format/layout.ts'
import { type ArchiveManifest, type ArchiveSegment, type BackupManifest, MANIFEST_ENTRY_PATH, type ManifestEntry } from '../format/manifest.ts'
import type { IndexedEntry } from '../format/manifest-index.ts'
import { parseArchiveManifest } from '../format/manifest-json.ts'
import { type LoadedManifests, loadBackupManifests } from '../read/read-archive.ts'
import { type ArchiveEntryReader, openEntryReader } from '../read/read-entries.ts'
import { PART_END_MEMBER } from './check-manifest.ts'

interface SegmentScanTotals {
  bytes: number
  batches: number
  records: number
  last: bigint
}

const findBatchProblems = (bytes: Buffer, segment: ArchiveSegment, totals: SegmentScanTotals): string[] => {
  const problems: string[] = []
  for (const batch of walkBatches(bytes)) {
    const at = `the batch at offset ${batch.baseOffset}`
    if (!hasValidBatchCrc(batch.bytes)) problems.push(`${at} has a wrong CRC-32C`)
    if (batch.control) problems.push(`${at} is a control batch`)
    if (batch.baseOffset <= totals.last) problems.push(`${at} is out of order`)
    if (batch.baseOffset < BigInt(segment.baseOffset) || batch.lastOffset > BigInt(segment.lastOffset)) problems.push(`${at} is outside of the segment`)
    totals.bytes += batch.bytes.length
    totals.batches += 1
    totals.records += batch.count
    totals.last = batch.lastOffset
  }
  return problems
}

/** The problems of a segment, one line each. */
export const findSegmentProblems = (bytes: Buffer, segment: ArchiveSegment): readonly string[] => {
  const totals: SegmentScanTotals = { bytes: 0, batches: 0, records: 0, last: -1n }
  try {
    const problems = findBatchProblems(bytes, segment, totals)
    if (totals.bytes !== bytes.length) problems.push(`its last batch is cut off after ${bytes.length - totals.bytes} bytes`)
    if (totals.batches !== segment.batches) problems.push(`it has ${totals.batches} batches; the manifest says ${segment.batches}`)
    if (totals.records !== segment.records) problems.push(`it has ${totals.records} records; the manifest says ${segment.records}`)
    return problems
  } catch (error) {
    if (error instanceof KdrError) return [error.message]
    throw error
  }
}

/** The number of members to check in parallel, so that reading, hashing and inflating overlap. */
const CHECK_CONCURRENCY = 3
const MAX_PROVISIONAL_BYTES = 64 << 20

/** Reports the bytes read so far and the total. */
export type VerifyProgressListener = (seen: number, total: number) => void

interface GzipMemberCheck {
  readonly where: string
  readonly length: number
  /** The problems of the member, one line each. Throws ArchiveDamageError. */
  check(signal: AbortSignal): Promise<readonly string[]>
}

/** Checks the provisional manifest. Only its own header has its size. Throws ArchiveDamageError. */
const checkProvisionalManifest = async (member: Buffer, manifest: ArchiveManifest): Promise<readonly string[]> => {
  const length = member.length < 4 ? 0 : member.readUInt32LE(member.length - 4)
  if (length < TAR_BLOCK_BYTES || length > MAX_PROVISIONAL_BYTES) throw new ArchiveDamageError('its gzip member is damaged')
  const tar = await readGzipMember(member, length)
  const bytes = readTarEntrySize(tar, MANIFEST_ENTRY_PATH) ?? 0
  const head = buildTarHeader(MANIFEST_ENTRY_PATH, bytes, 0).length
  const problem = findTarHeaderProblem(tar.subarray(0, head), MANIFEST_ENTRY_PATH, bytes, toTarMtime(manifest.backup_date))
  if (problem !== null) return [problem]
  if (tar.subarray(head + bytes).some((byte) => byte !== 0)) return ['there is data after its content']
  const found = parseArchiveManifest(tar.subarray(head, head + bytes), MANIFEST_ENTRY_PATH)
  const differing = (['name', 'backup_date', 'backup_type', 'chain'] as const).filter((key) => JSON.stringify(found[key]) !== JSON.stringify(manifest[key]))
  return compact([found.status !== 'in-progress' && `its status is ${found.status}`, ...differing.map((key) => `its ${key} differs from the final manifest`)])
}

/** Returns the problems of one entry, one line each. Throws ArchiveDamageError. */
type ArchiveEntryCheck = (entries: ArchiveEntryReader, found: IndexedEntry, signal: AbortSignal) => Promise<readonly string[]>

const createDigestCheck =
  (readable: boolean): ArchiveEntryCheck =>
  async (entries, found, signal) => {
    const { entry, segment } = found
    const staysEncrypted = entry.encrypted && !readable
    const { bytes, release } = await (staysEncrypted ? entries.readRaw(entry, signal) : entries.readDecoded(found, signal))
    try {
      return segment === null || staysEncrypted ? [] : findSegmentProblems(bytes, segment)
    } finally {
      release()
    }
  }

const checkByCrc: ArchiveEntryCheck = async (entries, { entry }, signal) => {
  await entries.checkCrc(entry, signal)
  return []
}

/** The members of all parts, in order, without the final manifest, which kdr has already read. */
function* listMemberChecks(
  store: BackupStoreReader,
  { backupManifest, manifest, index }: IndexedManifests,
  checkEntry: (found: IndexedEntry, signal: AbortSignal) => Promise<readonly string[]>,
): Generator<GzipMemberCheck> {
  const rows = manifest.entries[Symbol.iterator]()
  let row = rows.next()
  for (const [partIndex, { name, bytes }] of backupManifest.parts.entries()) {
    const read = (start: number, length: number, signal: AbortSignal): Promise<Buffer> => store.read(name, { start, end: start + length }, signal)
    const rest = partIndex + 1 === backupManifest.parts.length ? backupManifest.manifest.offset : bytes - PART_END_MEMBER.length
    const begin = row.done !== true && row.value.part === partIndex + 1 ? row.value.offset : rest
    yield {
      where: `${name}: provisional ${MANIFEST_ENTRY_PATH}`,
      length: begin,
      check: async (signal) => checkProvisionalManifest(await read(0, begin, signal), manifest),
    }
    for (; row.done !== true && row.value.part === partIndex + 1; row = rows.next()) {
      const entry: ManifestEntry = row.value
      const check = (signal: AbortSignal): Promise<readonly string[]> => checkEntry(index.find(entry.path) ?? { entry, segment: null }, signal)
      yield { where: `${name}: ${entry.path}`, length: entry.length, check }
    }
    yield {
      where: `${name}: end`,
      length: PART_END_MEMBER.length,
      check: async (signal) =>
        (await read(bytes - PART_END_MEMBER.length, PART_END_MEMBER.length, signal)).equals(PART_END_MEMBER) ? [] : ['it does not end like a tar'],
    }
  }
}

/** A range of bytes, counted over all members one after the other. */
interface VerifyByteSpan {
  readonly from: number
  readonly to: number
}

const WHOLE_SPAN: VerifyByteSpan = { from: 0, to: Number.POSITIVE_INFINITY }

/** The members that begin in the span, so that each member belongs to exactly one of several spans. */
function* filterBySpan(members: Iterable<GzipMemberCheck>, { from, to }: VerifyByteSpan): Generator<GzipMemberCheck> {
  let at = 0
  for (const member of members) {
    if (at >= to) return
    if (at >= from) yield member
    at += member.length
  }
}

/** The bytes of all members. */
export const countVerifiableBytes = ({ bytes, manifest }: BackupManifest): number => bytes - manifest.length

/** Turns an error about the backup into a problem. Throws any other error. */
const toProblem = (error: unknown, where: string): ArchiveProblem => {
  if (error instanceof ArchiveDamageError) return { what: error.message, where }
  if (error instanceof CorruptArchiveError) return error.problem
  if (error instanceof KdrError && (error.code === 'archive-corrupt' || error.code === 'format-unknown')) return { what: error.message, where }
  throw error
}

/** The problems in the order of the members. */
const runMemberChecks = async (
  members: Generator<GzipMemberCheck>,
  progress: (seen: number) => void,
  signal: AbortSignal,
): Promise<readonly ArchiveProblem[]> => {
  const found: { readonly at: number; readonly problems: readonly ArchiveProblem[] }[] = []
  let [next, seen] = [0, 0]
  const worker = async (): Promise<void> => {
    for (let member = members.next(); member.done !== true; member = members.next()) {
      const { where, length, check } = member.value
      const at = next++
      signal.throwIfAborted()
      const problems = await check(signal).then(
        (all) => all.map((what) => ({ what, where })),
        (error: unknown) => [toProblem(error, where)],
      )
      if (problems.length > 0) found.push({ at, problems })
      seen += length
      progress(seen)
    }
  }
  await Promise.all(Array.from({ length: CHECK_CONCURRENCY }, worker))
  return found.sort((one, other) => one.at - other.at).flatMap(({ problems }) => problems)
}

type IndexedManifests = Omit<LoadedManifests, 'problems'>

const checkEntries = (
  store: BackupStoreReader,
  manifests: IndexedManifests,
  keyring: ArchiveKeyring | null,
  { check, span = WHOLE_SPAN }: { readonly check: ArchiveEntryCheck; readonly span?: VerifyByteSpan },
  progress: VerifyProgressListener,
  signal: AbortSignal,
): Promise<readonly ArchiveProblem[]> => {
  const entries = openEntryReader(store, manifests, keyring, { verifyCrc: true })
  const members = listMemberChecks(store, manifests, (found, checkSignal) => check(entries, found, checkSignal))
  return runMemberChecks(filterBySpan(members, span), (seen) => progress(seen, countVerifiableBytes(manifests.backupManifest)), signal)
}

/**
 * All problems, in the order of the archive. Without a key (`keyring` null), checks encrypted entries only by their SHA-256. With `span`, checks only the
 * manifests and the members in it.
 * Throws `no-such-backup` (exit 23), `wrong-key` (exit 22), and the store's errors.
 */
export const verifyArchiveFiles = async (
  store: BackupStoreReader,
  name: string,
  keyring: ArchiveKeyring | null,
  progress: VerifyProgressListener,
  signal: AbortSignal,
  span?: VerifyByteSpan,
): Promise<readonly ArchiveProblem[]> => {
  let manifests: LoadedManifests
  try {
    manifests = await loadBackupManifests(store, name, signal)
  } catch (error) {
    return [toProblem(error, toManifestFileName(name))]
  }
  // With wrong offsets in the manifest, kdr cannot separate the entries.
  if (manifests.problems.length > 0) return manifests.problems
  return checkEntries(store, manifests, keyring, { check: createDigestCheck(keyring !== null), ...(span && { span }) }, progress, signal)
}

/** Checks only the first and the last member of each part: they show a part of another backup, and one that was not written to its end. */
export const checkPartBoundaries = (store: BackupStoreReader, archive: IndexedManifests, signal: AbortSignal): Promise<readonly ArchiveProblem[]> =>
  runMemberChecks(
    listMemberChecks(store, archive, async () => []),
    () => {},
    signal,
  )

/**
 * Checks an open archive like `verifyArchiveFiles`, but only by tar headers and CRC-32. This finds all accidental damage, as fast as kdr can read the store.
 */
export const checkArchiveCrcs = (
  store: BackupStoreReader,
  archive: IndexedManifests,
  progress: VerifyProgressListener,
  signal: AbortSignal,
): Promise<readonly ArchiveProblem[]> => checkEntries(store, archive, null, { check: checkByCrc }, progress, signal)
