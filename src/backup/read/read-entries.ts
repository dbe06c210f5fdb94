// Reads the entries of an archive: checks, decrypts and decompresses them. Returns content only after the tar header,
// the lengths, the CRC-32 and the SHA-256 match the manifest. Throws ArchiveDamageError without a location; the caller
// adds it.
//
// Each entry is stored as a gzip member of its own, and the archive's manifest gives its position, size and SHA-256.
import { AlignedBufferPool, freeBuffer, limitHeapGrowth, type Slab, SlabPool } from '../../model/memory.ts'
import { type BackupStoreReader, type ByteRange, PAGE_PADDING_BYTES } from '../../ports/backup-store.ts'
import { KIB, MIB } from '../../units.ts'
import { decompressJson, decompressSegment } from '../format/compression.ts'
import { computeSha256InWorker } from '../format/crypto-threads.ts'
import { type ArchiveKeyring, type EntryDecrypter, missingArchiveKeyError } from '../format/encryption.ts'
import { ArchiveDamageError, addDamageLocation, CorruptArchiveError } from '../format/errors.ts'
import { type GzipReadOptions, peekGzipMember, readGzipMember } from '../format/gzip-member.ts'
import {
  computeTarEntryBytes,
  computeTarHeaderBytes,
  findTarHeaderProblem,
  IDENTITY_ENTRY_PATH,
  parseSegmentPath,
  toPartFileName,
  toTarMtime,
} from '../format/layout.ts'
import type { ArchiveManifest, ArchivePartFile, BackupManifest, ManifestEntry } from '../format/manifest.ts'
import type { IndexedEntry, ManifestIndex } from '../format/manifest-index.ts'

/**
 * Checks that the tar header is exactly the one that kdr writes for this entry. `mtime` is in seconds. Throws
 * ArchiveDamageError.
 */
const checkTarHeader = (tar: Buffer, { path, bytes }: ManifestEntry, mtime: number): void => {
  const problem = findTarHeaderProblem(tar.subarray(0, computeTarHeaderBytes(path)), path, bytes, mtime)
  if (problem !== null) throw new ArchiveDamageError(problem)
}

/**
 * Unpacks an entry's gzip member, checks it against the manifest, and returns the content. `how.into` may supply the
 * memory for it. Throws ArchiveDamageError.
 */
const extractEntry = async (
  member: Buffer,
  entry: ManifestEntry,
  mtime: number,
  how: GzipReadOptions,
): Promise<Buffer> => {
  const { path, bytes, sha256 } = entry
  const tar = await readGzipMember(member, computeTarEntryBytes(path, bytes), how)
  checkTarHeader(tar, entry, mtime)
  const headerBytes = computeTarHeaderBytes(path)
  if (tar.subarray(headerBytes + bytes).some((byte) => byte !== 0))
    throw new ArchiveDamageError('there is data after its content')
  const content = tar.subarray(headerBytes, headerBytes + bytes)
  const actualSha256 = await computeSha256InWorker([content])
  if (actualSha256 !== sha256)
    throw new ArchiveDamageError(`its SHA-256 is ${actualSha256}; the manifest says ${sha256}`)
  return content
}

/**
 * Checks by the tar header and the CRC-32 that the member belongs to this entry. That is fast, without the digest and
 * without inflating, and finds accidental damage but not manipulation. Throws ArchiveDamageError.
 */
const checkEntryCrc = async (member: Buffer, entry: ManifestEntry, mtime: number): Promise<void> =>
  checkTarHeader(
    await peekGzipMember(member, computeTarEntryBytes(entry.path, entry.bytes), computeTarHeaderBytes(entry.path)),
    entry,
    mtime,
  )

// Read-ahead: reads many small entries of an archive with few requests. Each partition has at least one entry, and a
// request to a store takes as long for 1 KB as for 100 KB. So kdr also reads what follows a small entry, because the
// next entries are probably needed too.

/** The largest entry that causes a read-ahead. Larger ones are read alone. */
const MAX_SMALL_ENTRY_BYTES = 32 * KIB
const ENTRY_READ_AHEAD_BYTES = 256 * KIB
/** The most ranges to keep. kdr reads the partitions of several brokers at the same time. */
const MAX_CACHED_RANGES = 16

interface ReadAheadRange extends ByteRange {
  readonly name: string
  readonly bytes: Promise<Buffer>
}

/** Returns a `read` function that reads ahead. `files` has the files that may be read, with their sizes. */
export const createReadAhead = (
  store: Pick<BackupStoreReader, 'read'>,
  files: readonly ArchivePartFile[],
): BackupStoreReader['read'] => {
  const sizes = new Map(files.map(({ name, bytes }) => [name, bytes]))
  let cache: readonly ReadAheadRange[] = []

  const getCachedRange = (name: string, { start, end }: ByteRange, signal: AbortSignal): ReadAheadRange => {
    const found = cache.find((cached) => cached.name === name && cached.start <= start && end <= cached.end)
    if (found !== undefined) return found
    const range = { start, end: Math.max(end, Math.min(start + ENTRY_READ_AHEAD_BYTES, sizes.get(name) ?? end)) }
    const cached = { name, ...range, bytes: store.read(name, range, signal) }
    cache = [cached, ...cache.slice(0, MAX_CACHED_RANGES - 1)]
    cached.bytes.catch(() => {
      cache = cache.filter((other) => other !== cached)
    })
    return cached
  }

  return async (name, range, signal, into) => {
    if (range.end - range.start > MAX_SMALL_ENTRY_BYTES) return store.read(name, range, signal, into)
    const cached = getCachedRange(name, range, signal)
    // If the shared read-ahead has failed, read directly. It may have been aborted by the signal of another caller.
    const bytes = await cached.bytes.catch(() => null)
    signal.throwIfAborted()
    return bytes === null
      ? store.read(name, range, signal, into)
      : bytes.subarray(range.start - cached.start, range.end - cached.start)
  }
}

export interface BorrowedBuffer {
  readonly bytes: Buffer
  /** Frees the memory. The caller must call it once. */
  release(): void
}

/** Passes borrowed bytes to `use`, and frees their memory afterwards. */
export const withBorrowedBuffer = async <T>(
  borrowing: Promise<BorrowedBuffer>,
  use: (bytes: Buffer) => T | Promise<T>,
): Promise<T> => {
  const borrowed = await borrowing
  try {
    return await use(borrowed.bytes)
  } finally {
    borrowed.release()
  }
}

export interface ArchiveEntryReader {
  /** Returns the place of an entry for errors, such as `data-1.tar.gz: path`. */
  formatLocation(entry: ManifestEntry): string
  /** Checks every byte by a CRC-32 only. Throws ArchiveDamageError. */
  checkCrc(entry: ManifestEntry, signal: AbortSignal): Promise<void>
  /** Reads the content as it lies in the tar, checked by its SHA-256. Throws ArchiveDamageError. */
  readRaw(entry: ManifestEntry, signal: AbortSignal): Promise<BorrowedBuffer>
  /** Reads the content, decrypted and decompressed. Throws ArchiveDamageError and `wrong-key`. */
  readDecoded(found: IndexedEntry, signal: AbortSignal): Promise<BorrowedBuffer>
}

/** Reusable memory for contents, shared by all archives, because kdr reads one archive of a chain at a time. */
const contentBuffers = new SlabPool(96 * MIB)
/** Memory for reading members, if possible without the page cache. Eight reads at once hide a bucket's delay. */
const readBuffers = new AlignedBufferPool(40 * MIB, 5 * MIB)

/** Replaces the bytes by the result of `work`. Frees their memory at once if it fails or does not use them. */
const transformBorrowed = async (
  borrowed: BorrowedBuffer,
  work: (bytes: Buffer) => Promise<Buffer>,
): Promise<BorrowedBuffer> => {
  try {
    const content = await work(borrowed.bytes)
    if (content.buffer === borrowed.bytes.buffer) return { bytes: content, release: borrowed.release }
    borrowed.release()
    return { bytes: content, release: () => freeBuffer(content) }
  } catch (error) {
    borrowed.release()
    throw error
  }
}

export interface IndexedManifestPair {
  readonly backupManifest: BackupManifest
  readonly manifest: ArchiveManifest
  readonly index: ManifestIndex
}

/**
 * Returns the reader for the entries of one archive. With `verifyCrc`, it also checks the CRC-32 of each gzip member.
 * kdr backup verify does this, to find damage in every byte, even outside of the contents.
 */
export const openEntryReader = (
  store: BackupStoreReader,
  manifests: IndexedManifestPair,
  keyring: ArchiveKeyring | null,
  verifyCrc: boolean,
  read = createReadAhead(store, manifests.backupManifest.parts),
): ArchiveEntryReader => {
  const { manifest, index } = manifests
  const mtime = toTarMtime(manifest.backup_date)
  const formatLocation = ({ part, path }: ManifestEntry): string => `${toPartFileName(manifest.name, part)}: ${path}`

  /** Runs `work` on the member. Its memory is reused afterwards. */
  const withMember = <T>(
    { part, offset, length }: ManifestEntry,
    signal: AbortSignal,
    work: (member: Buffer) => Promise<T>,
  ): Promise<T> => {
    if (length > MIB) limitHeapGrowth()
    return readBuffers.withBuffer(length + PAGE_PADDING_BYTES, async (memory) =>
      work(await read(toPartFileName(manifest.name, part), { start: offset, end: offset + length }, signal, memory)),
    )
  }

  const readRaw = async (entry: ManifestEntry, signal: AbortSignal): Promise<BorrowedBuffer> =>
    withMember(entry, signal, async (member) => {
      const taken: Slab[] = []
      const into = (bytes: number): Buffer => {
        const slab = contentBuffers.take(bytes)
        taken.push(slab)
        return slab.bytes
      }

      const release = (): void => {
        for (const slab of taken) slab.release()
      }

      try {
        return { bytes: await extractEntry(member, entry, mtime, { into, verifyCrc }), release }
      } catch (error) {
        release()
        throw error
      }
    })

  const checkCrc = (entry: ManifestEntry, signal: AbortSignal): Promise<void> =>
    withMember(entry, signal, (member) => checkEntryCrc(member, entry, mtime))

  let unlocking: Promise<EntryDecrypter> | null = null

  /** Opens the archive's key. An archive with a passphrase has its own private key (identity) as an entry. */
  const unlock = async (signal: AbortSignal): Promise<EntryDecrypter> => {
    if (keyring === null) throw missingArchiveKeyError(manifest.name, manifest.encryption?.recipients ?? [])
    const identity = index.find(IDENTITY_ENTRY_PATH)?.entry
    if (identity === undefined) return keyring.unlock(null)
    return withBorrowedBuffer(readRaw(identity, signal), (bytes) =>
      keyring.unlock(bytes).catch((error: unknown) => {
        throw addDamageLocation(error, formatLocation(identity))
      }),
    )
  }

  const decryptContent = async (content: Buffer, signal: AbortSignal): Promise<Buffer> => {
    unlocking ??= unlock(signal)
    const keys = await unlocking.catch((error: unknown) => {
      // After an interruption, the next call tries again to unlock the archive's key. After damage it does not, because
      // the result would be the same, and each try takes 1 s.
      if (!(error instanceof CorruptArchiveError)) unlocking = null
      throw error
    })
    const plain = await keys.decrypt(content)
    if (plain === null) throw new ArchiveDamageError('it cannot be decrypted, although the key is right')
    return plain
  }

  const readDecoded = async ({ entry, segment }: IndexedEntry, signal: AbortSignal): Promise<BorrowedBuffer> =>
    transformBorrowed(await readRaw(entry, signal), async (content) => {
      const plain = entry.encrypted ? await decryptContent(content, signal) : content
      if (segment === null) return entry.path.endsWith('.gz') ? decompressJson(plain) : plain
      const { bytes } = segment
      const batches = await decompressSegment(parseSegmentPath(entry.path)?.codec ?? null, plain, bytes)
      if (batches.length !== bytes)
        throw new ArchiveDamageError(`it has ${batches.length} bytes of record data; the manifest says ${bytes}`)
      return batches
    })
  return { formatLocation, checkCrc, readRaw, readDecoded }
}
