// Opens the archive of a backup. It reads the small manifest file beside the archive, then the large manifest inside
// it, which is its table of contents, and then single tar entries on demand. Everything is checked before any data is
// returned, so that a restore cannot bring back damaged records. Each entry is compressed as a gzip member of its own,
// and a large archive is split into files called parts.
//
// The manifest in the archive is streamed, so that its size does not matter. kdr uses none of it before its last byte
// has arrived and all checksums match.
import { createHash } from 'node:crypto'
import { hasCode, KdrError } from '../../errors.ts'
import { advise, kdrNext } from '../../model/advice.ts'
import type { BackupStoreReader, ByteRange, StoredObject } from '../../ports/backup-store.ts'
import { MIB, TAR_BLOCK_BYTES } from '../../units.ts'
import { MAX_MANIFEST_FILE_BYTES, parseBackupManifest, toManifestFileName } from '../format/backup-manifest.ts'
import type { ArchiveKeyring } from '../format/encryption.ts'
import { ArchiveDamageError, type ArchiveProblem, addDamageLocation, corruptArchiveError } from '../format/errors.ts'
import { inflateMemberStream } from '../format/gzip-member.ts'
import { computeMaxManifestBytes, decodeJsonText } from '../format/json.ts'
import {
  BACKUP_NAME_PATTERN,
  computeTarPadding,
  findTarHeaderProblem,
  METADATA_ENTRY_PATHS,
  readTarEntrySize,
  toPartFileName,
  toTarMtime,
} from '../format/layout.ts'
import {
  type ArchiveManifest,
  type ArchiveSegment,
  type BackupManifest,
  type BackupMetadata,
  type HashedManifest,
  MANIFEST_ENTRY_PATH,
  type PartitionBackup,
} from '../format/manifest.ts'
import type { ManifestIndex } from '../format/manifest-index.ts'
import { ArchiveManifestParser, parseBackupMetadata } from '../format/manifest-json.ts'
import { ManifestTables } from '../format/manifest-tables.ts'
import { hasObject, readWholeObject } from '../store/small-objects.ts'
import { checkManifestConsistency, findBackupNameProblems } from './check-manifest.ts'
import {
  type ArchiveEntryReader,
  type BorrowedBuffer,
  type IndexedManifestPair,
  openEntryReader,
  withBorrowedBuffer,
} from './read-entries.ts'

type ManifestDigest = Pick<HashedManifest, 'bytes' | 'sha256'>

/** Up to this size, one request for the whole member is faster than a stream. */
const MAX_SINGLE_READ_BYTES = 8 * MIB

async function* readRangeChunks(
  store: BackupStoreReader,
  part: string,
  range: ByteRange,
  signal: AbortSignal,
): AsyncGenerator<Buffer> {
  if (range.end - range.start <= MAX_SINGLE_READ_BYTES) yield await store.read(part, range, signal)
  else yield* store.stream(part, range, signal)
}

const clamp = (value: number, min: number, max: number): number => Math.max(min, Math.min(value, max))

/** Parses the tar entry of a manifest piece by piece: its header, its text and its padding. */
class ManifestEntryParser {
  readonly #reader: ArchiveManifestParser
  readonly #digest = createHash('sha256')
  readonly #head = Buffer.alloc(TAR_BLOCK_BYTES)
  #position = 0
  /**
   * The first error in the manifest's text. It is thrown only after the checksums have been compared, because a wrong
   * checksum is the better explanation.
   */
  #firstError: { readonly error: unknown } | null = null
  /** The size of the text; undefined before its tar header has arrived, null if it is the header of another entry. */
  bytes: number | null | undefined

  constructor(where: string, tables?: ManifestTables) {
    this.#reader = new ArchiveManifestParser(where, tables)
  }

  /** Reads the next bytes of the entry. Throws ArchiveDamageError. */
  push(piece: Buffer): void {
    const pieceStart = this.#position
    this.#position += piece.length
    // A piece may have the rest of the tar header, then text, then padding.
    const headerBytes = clamp(TAR_BLOCK_BYTES - pieceStart, 0, piece.length)
    if (headerBytes > 0) piece.copy(this.#head, pieceStart, 0, headerBytes)
    if (this.#position < TAR_BLOCK_BYTES) return

    if (headerBytes > 0) this.bytes = readTarEntrySize(this.#head, MANIFEST_ENTRY_PATH)
    if (typeof this.bytes !== 'number') return
    if (this.#position > TAR_BLOCK_BYTES + this.bytes + computeTarPadding(this.bytes))
      throw new ArchiveDamageError(`its gzip member has more than the ${this.bytes} bytes in its tar header`)

    const textEnd = clamp(TAR_BLOCK_BYTES + this.bytes - pieceStart, headerBytes, piece.length)
    if (piece.subarray(textEnd).some((byte) => byte !== 0))
      throw new ArchiveDamageError('there is data after its content')

    this.#pushText(piece.subarray(headerBytes, textEnd))
  }

  #pushText(text: Buffer): void {
    this.#digest.update(text)
    if (this.#firstError !== null) return
    try {
      this.#reader.push(text)
    } catch (error) {
      this.#firstError = { error }
    }
  }

  /**
   * Checks the size, the digest and the header, and returns the manifest. Throws ArchiveDamageError and the errors of
   * `ArchiveManifestParser`.
   */
  end(expected: ManifestDigest | null): HashedManifest {
    const bytes = this.bytes ?? 0
    if (this.#position !== TAR_BLOCK_BYTES + bytes + computeTarPadding(bytes))
      throw new ArchiveDamageError(`its gzip member has fewer than the ${bytes} bytes in its tar header`)

    const sha256 = this.#digest.digest('hex')
    if (expected !== null && bytes !== expected.bytes)
      throw new ArchiveDamageError(`its tar header says ${bytes} bytes; the manifest file says ${expected.bytes}`)
    if (expected !== null && sha256 !== expected.sha256)
      throw new ArchiveDamageError(`its SHA-256 is ${sha256}; the manifest file says ${expected.sha256}`)
    if (this.#firstError !== null) throw this.#firstError.error

    const manifest = this.#reader.end()
    const problem = findTarHeaderProblem(this.#head, MANIFEST_ENTRY_PATH, bytes, toTarMtime(manifest.backup_date))
    if (problem !== null) throw new ArchiveDamageError(problem)
    return { manifest, bytes, sha256 }
  }
}

/**
 * Returns the manifest in the deflated member at this range of a part, or null if it is another entry. `expected` is
 * what the manifest file says about its text, if there is one. Throws ArchiveDamageError, `archive-corrupt`,
 * `format-unknown`, and the store's errors.
 */
export const readArchiveManifestInRange = async (
  store: BackupStoreReader,
  part: string,
  range: ByteRange,
  expected: ManifestDigest | null,
  signal: AbortSignal,
  tables?: ManifestTables,
) => {
  const length = range.end - range.start
  const entry = new ManifestEntryParser(`${part}: ${MANIFEST_ENTRY_PATH}`, tables)
  for await (const piece of inflateMemberStream(readRangeChunks(store, part, range, signal), length)) {
    entry.push(piece)
    if (entry.bytes === null) return null
    if ((entry.bytes ?? 0) > computeMaxManifestBytes(length))
      throw new ArchiveDamageError(
        `it claims ${entry.bytes} bytes in ${length} compressed ones, which is not plausible`,
      )
  }
  return entry.end(expected)
}

/** An opened archive. It was written by kdr, or by its predecessor kafka-backup-script.sh. */
export interface BackupArchive {
  /** What the archive lacks by itself, if its manifest counts as complete because the next backup has all of that. */
  readonly mended?: readonly string[]
  readonly backupManifest: BackupManifest
  readonly manifest: ArchiveManifest
  /**
   * Reads an entry, decrypted and decompressed. Throws `archive-corrupt` (exit 21), `wrong-key` (exit 22), and the
   * store's errors.
   */
  entry(path: string, signal: AbortSignal): Promise<Buffer>
  /**
   * Reads the record batches of a segment, in order. The caller must call `release` once, to free the memory. Throws
   * the errors of `entry`.
   */
  segment(partition: PartitionBackup, segment: ArchiveSegment, signal: AbortSignal): Promise<BorrowedBuffer>
  metadata(signal: AbortSignal): Promise<BackupMetadata>
}

/** An archive that kdr wrote. */
export interface IndexedArchive extends BackupArchive {
  readonly index: ManifestIndex
  /** Reads an entry as it lies in the tar, checked by its SHA-256. Throws `archive-corrupt` and the store's errors. */
  rawEntry(path: string, signal: AbortSignal): Promise<BorrowedBuffer>
}

/** The parts of the metadata that an archive may lack. */
const OPTIONAL_METADATA_KEYS: ReadonlySet<keyof BackupMetadata> = new Set([
  'brokerSettings',
  'inheritedSettings',
  'shareGroups',
  'clientSettings',
  'delegationTokens',
  'excludedTopics',
  'featureLevels',
  'runningServices',
  'projectFolder',
  'deployedNodes',
  'deployment',
])

/**
 * Returns the store's object for the manifest file of a backup. If that is missing, it says whether the store has at
 * least the archive.
 */
export const headManifestFile = async (
  store: BackupStoreReader,
  name: string,
  signal: AbortSignal,
): Promise<StoredObject | 'archive only' | 'nothing'> => {
  if (!BACKUP_NAME_PATTERN.test(name)) return 'nothing'
  return (
    (await store.head(toManifestFileName(name), signal)) ??
    ((await hasObject(store, toPartFileName(name), signal)) ? 'archive only' : 'nothing')
  )
}

const missingArchiveError = (store: BackupStoreReader, what: string): KdrError =>
  new KdrError(`${store.location}: ${what}`, {
    code: 'no-such-backup',
    exit: 'noSuchStore',
    hint: advise`${kdrNext('backup', 'list')} shows the backups`,
  })

/**
 * Returns the text of the manifest file. Throws `no-such-backup` (exit 23), which says whether there is an archive
 * without this file.
 */
const readManifestFileText = async (store: BackupStoreReader, name: string, signal: AbortSignal): Promise<string> => {
  const object = await headManifestFile(store, name, signal)
  if (object === 'nothing') throw missingArchiveError(store, `there is no backup ${name}`)
  if (object === 'archive only')
    throw missingArchiveError(
      store,
      `${name} has no ${toManifestFileName(name)}, so it is not a backup: ` +
        'it is still running, was interrupted, or lost this file',
    )
  if (object.bytes > MAX_MANIFEST_FILE_BYTES)
    throw corruptArchiveError({ where: toManifestFileName(name), what: `it has ${object.bytes} bytes` })
  return String(await readWholeObject(store, object, signal))
}

/** Checks that every part exists and has its original size. */
const checkPartSizes = async (
  store: BackupStoreReader,
  backupManifest: BackupManifest,
  signal: AbortSignal,
): Promise<readonly ArchiveProblem[]> => {
  const problems: ArchiveProblem[] = []
  for (const { name, bytes } of backupManifest.parts) {
    const object = await store.head(name, signal)
    if (object === null) problems.push({ where: name, what: 'it is missing' })
    else if (object.bytes !== bytes)
      problems.push({
        where: name,
        what: `it has ${object.bytes} bytes; ${toManifestFileName(backupManifest.name)} says ${bytes}`,
      })
  }
  return problems
}

/** Returns the final manifest, checked against the manifest file. Throws `archive-corrupt`. */
const readFinalManifest = async (
  store: BackupStoreReader,
  backupManifest: BackupManifest,
  signal: AbortSignal,
  tables?: ManifestTables,
): Promise<ArchiveManifest> => {
  const part = backupManifest.parts.at(-1)
  const { offset, length } = backupManifest.manifest
  const where = `${part?.name}: ${MANIFEST_ENTRY_PATH}`
  if (part === undefined || offset + length > part.bytes)
    throw corruptArchiveError({
      where,
      what: `it is not at the place that ${toManifestFileName(backupManifest.name)} names`,
    })

  try {
    const found = await readArchiveManifestInRange(
      store,
      part.name,
      { start: offset, end: offset + length },
      backupManifest.manifest,
      signal,
      tables,
    )
    if (found === null) throw new ArchiveDamageError('another entry is in its place')
    return found.manifest
  } catch (error) {
    throw addDamageLocation(error, where)
  }
}

/** Like `loadManifestPair`, but without the search for contradictions, which is slow with many partitions. */
export const readManifestPair = async (store: BackupStoreReader, name: string, signal: AbortSignal) => {
  const where = toManifestFileName(name)
  const text = await readManifestFileText(store, name, signal)
  const backupManifest = parseBackupManifest(text, where)
  for (const what of findBackupNameProblems(backupManifest, name)) throw corruptArchiveError({ where, what })
  const sizeProblems = await checkPartSizes(store, backupManifest, signal)
  // The manifest is at the end of the last part, so it is unreadable if that part is cut off. In that case, report the
  // wrong size, which is the better explanation.
  const manifest = await readFinalManifest(store, backupManifest, signal).catch((error: unknown) => {
    throw sizeProblems[0] === undefined ? error : corruptArchiveError(sizeProblems[0], error)
  })
  return { text, backupManifest, manifest, sizeProblems }
}

export interface CheckedManifestPair extends IndexedManifestPair {
  /** Contradictions between the manifest file, the sizes of the parts and the manifest. */
  readonly problems: readonly ArchiveProblem[]
}

/**
 * Reads both manifests of a backup, the file and the one in the archive, and lists their contradictions. Throws
 * `no-such-backup`, `archive-corrupt` or `format-unknown` if it cannot read one at all.
 */
export const loadManifestPair = async (
  store: BackupStoreReader,
  name: string,
  signal: AbortSignal,
): Promise<CheckedManifestPair> => {
  const { text, backupManifest, manifest, sizeProblems } = await readManifestPair(store, name, signal)
  const { index, problems } = checkManifestConsistency(text, backupManifest, manifest)
  return { backupManifest, manifest, index, problems: [...sizeProblems, ...problems] }
}

/**
 * Reads the manifest of a listed backup with one request. Returns null if anything is wrong with the archive: the
 * listing may be out of date, so only `loadManifestPair` can say what.
 */
const loadListedManifest = async (
  store: BackupStoreReader,
  backupManifest: BackupManifest,
  tables: ManifestTables,
  signal: AbortSignal,
): Promise<IndexedManifestPair | null> => {
  // The request proves only that the last part exists.
  if (backupManifest.parts.length > 1 || findBackupNameProblems(backupManifest, backupManifest.name).length > 0)
    return null
  try {
    const read = await readFinalManifest(store, backupManifest, signal, tables)
    const { index, problems } = checkManifestConsistency(null, backupManifest, read, { tables })
    // The check has shown that these fields are equal, so one copy of them is enough.
    const { name, date, chain } = backupManifest
    return problems.length > 0 ? null : { backupManifest, index, manifest: { ...read, name, backup_date: date, chain } }
  } catch (error) {
    if (hasCode(error, 'no-such-object', 'archive-corrupt', 'store-failed')) return null
    throw error
  }
}

type EntryReaderLookup = (manifests: IndexedManifestPair) => ArchiveEntryReader

/** The most archives of a chain that keep their key and what was read ahead. A merged chain has fewer. */
const MAX_ENTRY_READERS = 256

const cacheEntryReaders = (store: BackupStoreReader, keyring: ArchiveKeyring | null): EntryReaderLookup => {
  /** The one that was used last is the last. */
  const readers = new Map<IndexedManifestPair, ArchiveEntryReader>()
  return (manifests) => {
    const reader = readers.get(manifests) ?? openEntryReader(store, manifests, keyring, false)
    readers.delete(manifests)
    const [oldest] = readers.size < MAX_ENTRY_READERS ? [] : readers.keys()
    if (oldest !== undefined) readers.delete(oldest)
    readers.set(manifests, reader)
    return reader
  }
}

const borrowEntry = async (
  manifests: IndexedManifestPair,
  entries: ArchiveEntryReader,
  path: string,
  signal: AbortSignal,
  raw = false,
): Promise<BorrowedBuffer> => {
  const found = manifests.index.find(path)
  if (found === undefined)
    throw corruptArchiveError({ where: `${manifests.manifest.name}: ${path}`, what: 'this entry does not exist' })
  return (raw ? entries.readRaw(found.entry, signal) : entries.readDecoded(found, signal)).catch((error: unknown) => {
    throw addDamageLocation(error, entries.formatLocation(found.entry))
  })
}

const readMetadata = async (
  manifests: IndexedManifestPair,
  entries: ArchiveEntryReader,
  signal: AbortSignal,
): Promise<BackupMetadata> => {
  const { manifest, index } = manifests
  const readText = (path: string): Promise<string> =>
    withBorrowedBuffer(borrowEntry(manifests, entries, path, signal), decodeJsonText).catch((error: unknown) => {
      throw addDamageLocation(error, `${manifest.name}: ${path}`)
    })
  const keys = (Object.keys(METADATA_ENTRY_PATHS) as (keyof BackupMetadata)[]).filter(
    (key) => !OPTIONAL_METADATA_KEYS.has(key) || index.find(METADATA_ENTRY_PATHS[key]) !== undefined,
  )
  const texts = await Promise.all(keys.map(async (key) => [key, await readText(METADATA_ENTRY_PATHS[key])]))
  // An archive without the entry for the brokers' settings gets the JSON value null for them.
  return parseBackupMetadata({ brokerSettings: 'null', ...Object.fromEntries(texts) }, manifest.name)
}

const toArchive = (manifests: IndexedManifestPair, getReader: EntryReaderLookup): IndexedArchive => {
  const { backupManifest, manifest, index } = manifests
  /** The metadata is cached, because most steps of a restore need it. */
  let metadata: BackupMetadata | null = null
  return {
    backupManifest,
    manifest,
    index,
    entry: (path, signal) =>
      withBorrowedBuffer(borrowEntry(manifests, getReader(manifests), path, signal), (bytes) => Buffer.from(bytes)),
    rawEntry: (path, signal) => borrowEntry(manifests, getReader(manifests), path, signal, true),
    segment: (_partition, { path }, signal) => borrowEntry(manifests, getReader(manifests), path, signal),
    metadata: async (signal) => {
      metadata ??= await readMetadata(manifests, getReader(manifests), signal)
      return metadata
    },
  }
}

/**
 * Returns a function that opens archives like `openArchive`, with little memory for each. If it gets the backup's row
 * of a listing, it needs one request instead of four.
 */
export const createArchiveOpener = (store: BackupStoreReader, keyring: ArchiveKeyring | null) => {
  const getReader = cacheEntryReaders(store, keyring)
  const idleTables: ManifestTables[] = []
  const lastValues = new Map<string, unknown>()
  return async (name: string, signal: AbortSignal, listed?: BackupManifest): Promise<IndexedArchive> => {
    if (listed !== undefined) {
      const tables = idleTables.pop() ?? new ManifestTables(lastValues)
      const manifests = await loadListedManifest(store, listed, tables, signal)
      if (manifests !== null) {
        idleTables.push(tables)
        return toArchive(manifests, getReader)
      }
    }
    const manifests = await loadManifestPair(store, name, signal)
    for (const problem of manifests.problems) throw corruptArchiveError(problem)
    return toArchive(manifests, getReader)
  }
}

/**
 * Opens an archive after checking its manifests. The key is used only when an entry needs it. Throws `no-such-backup`
 * (exit 23), `archive-corrupt` (exit 21) and `format-unknown`.
 */
export const openArchive = (
  store: BackupStoreReader,
  name: string,
  keyring: ArchiveKeyring | null,
  signal: AbortSignal,
): Promise<IndexedArchive> => createArchiveOpener(store, keyring)(name, signal)
