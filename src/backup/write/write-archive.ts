// Writes an archive as a stream directly to the store: the provisional manifest, the entries in the order of the calls,
// and the final manifest. The manifest file beside the archive comes last: without it, the archive is not a backup.
//
// The final manifest is the archive's table of contents, and the provisional one only says which backup the file
// belongs to.
import { createHash } from 'node:crypto'
import { countBytes } from '../../collections.ts'
import { freeBuffer, freeEachAfterUse, type Slab, SlabPool, transformJoined } from '../../model/memory.ts'
import { suppressUnhandledRejection } from '../../ports/async.ts'
import type { BackupStoreWriter } from '../../ports/backup-store.ts'
import { MIB } from '../../units.ts'
import { buildBackupManifest, serializeBackupManifest, toManifestFileName } from '../format/backup-manifest.ts'
import { compressGzip, compressZstd } from '../format/compression.ts'
import { computeSha256InWorker, MAX_INLINE_CRYPTO_BYTES } from '../format/crypto-threads.ts'
import type { ArchiveEncrypter } from '../format/encryption.ts'
import { buildDeflatedMember, buildStoredMember, deflateMemberStream } from '../format/gzip-member.ts'
import { computeMaxJsonBytes } from '../format/json.ts'
import {
  buildTarHeader,
  computeTarPadding,
  IDENTITY_ENTRY_PATH,
  isArchiveEntryPath,
  toTarMtime,
} from '../format/layout.ts'
import {
  type ArchiveCompression,
  type ArchiveManifest,
  type ArchivePartFile,
  type BackupManifest,
  MANIFEST_ENTRY_PATH,
  type ManifestEntry,
} from '../format/manifest.ts'
import { serializeArchiveManifest } from '../format/manifest-json.ts'
import { createEntryRows } from '../format/packed-rows.ts'
import { checkNewManifestFile, readBackNewManifest, UnreadableArchiveError } from '../read/check-manifest.ts'
import { putSmallObject } from '../store/small-objects.ts'
import { type ArchivePartRange, openPartFileWriter } from './archive-stream.ts'

export interface ArchiveWriter {
  /** Adds a small entry. Deflates it by default. If it is then encrypted, its path gets the ending `.gz`. */
  add(
    path: string,
    content: Buffer,
    how?: { readonly compression?: Exclude<ArchiveCompression, 'zstd'> },
  ): Promise<ManifestEntry>
  /**
   * Adds an entry of any size, deflated. `pieces` is called twice and must yield the same text each time, so that the
   * text need not fit in memory.
   */
  addText(path: string, pieces: () => Iterable<Buffer>): Promise<ManifestEntry>
  /**
   * Adds a segment with batches in order. The caller may reuse `pieces` when the promise resolves. Calls may overlap;
   * kdr writes them in their order. The path of the entry is `path`, with `.zst` or `.gz` for compressed content.
   */
  addSegment(
    path: string,
    pieces: readonly Buffer[],
    how: { readonly compression: ArchiveCompression },
  ): Promise<ManifestEntry>
  /** Adds an entry that is already compressed and encrypted, such as one from another archive with the same keys. */
  addRaw(path: string, content: Buffer): Promise<ManifestEntry>
  /**
   * Finishes the backup: writes the final manifest, with the entries that were added, and then the manifest file. If
   * `publish` is given, it gets the text of the manifest file once all parts are stored, and must store it. If it
   * throws, there is no backup. Throws `archive-unreadable` if kdr's own reader rejects the result.
   */
  finish(manifest: ArchiveManifest, publish?: (text: string) => Promise<void>): Promise<BackupManifest>
  /** Ends this writer's parts, if several processes write one archive. Another process then finishes the backup. */
  finishParts(): Promise<WrittenArchiveParts & { readonly entries: readonly ManifestEntry[] }>
  /** Deletes an unfinished archive. Does nothing after `finish`. */
  abandon(reason: unknown): Promise<void>
}

interface ArchiveWriterOptions {
  readonly store: BackupStoreWriter
  readonly name: string
  readonly provisional: ArchiveManifest
  readonly encryption: ArchiveEncrypter | null
  /** The parts of this writer, if several write one archive. By default, it writes all of them. */
  readonly parts?: ArchivePartRange
  /** The parts that other writers have written before, in order. */
  readonly before?: WrittenArchiveParts
}

/** What one of several writers has added to an archive. */
interface WrittenArchiveParts {
  readonly parts: readonly ArchivePartFile[]
  readonly entries: Iterable<ManifestEntry>
}

interface EntryContent {
  readonly path: string
  readonly pieces: readonly Buffer[]
  readonly encrypted: boolean
  /** Whether the gzip member compresses the content. */
  readonly deflate: boolean
  /** Frees the memory of the pieces, if they do not belong to the caller. */
  readonly release?: () => void
}

const plainContent = (path: string, pieces: readonly Buffer[], deflate: boolean): EntryContent => ({
  path,
  pieces,
  encrypted: false,
  deflate,
})

const encryptedBuffers = new SlabPool(64 * MIB)

const encryptContent = async (
  path: string,
  pieces: readonly Buffer[],
  encrypter: ArchiveEncrypter,
): Promise<EntryContent> => {
  let slab: Slab | undefined
  const file = await encrypter.encrypt(pieces, (bytes) => {
    if (bytes > MAX_INLINE_CRYPTO_BYTES) slab = encryptedBuffers.take(bytes)
    return slab?.bytes ?? Buffer.alloc(bytes)
  })
  return { path, pieces: [file], encrypted: true, deflate: false, release: () => slab?.release() }
}

const ENTRY_CODECS = {
  gzip: { ending: '.gz', compress: compressGzip },
  zstd: { ending: '.zst', compress: compressZstd },
}

/** Returns the content of an entry in the tar. Encrypted bytes cannot be compressed, so kdr compresses first. */
const encodeContent = async (
  path: string,
  pieces: readonly Buffer[],
  compression: ArchiveCompression,
  encrypter: ArchiveEncrypter | null,
) => {
  if (compression === 'none')
    return encrypter === null ? plainContent(path, pieces, false) : encryptContent(path, pieces, encrypter)
  // The entry's own gzip member does this compression, so the content stays plain.
  if (compression === 'gzip' && encrypter === null) return plainContent(path, pieces, true)
  const { ending, compress } = ENTRY_CODECS[compression]
  const content = await transformJoined(pieces, compress)
  const release = () => freeBuffer(content)
  return encrypter === null
    ? { ...plainContent(`${path}${ending}`, [content], false), release }
    : encryptContent(`${path}${ending}`, [content], encrypter).finally(release)
}

const buildEntryMember = async ({ path, pieces, deflate }: EntryContent, mtime: number): Promise<Iterable<Buffer>> => {
  const tar = [...buildTarEntry(path, countBytes(pieces), mtime, pieces)]
  return deflate ? await buildDeflatedMember(tar) : buildStoredMember(tar)
}

/** Yields an entry with its tar header and padding. */
function* buildTarEntry(path: string, bytes: number, mtime: number, content: Iterable<Buffer>): Generator<Buffer> {
  yield buildTarHeader(path, bytes, mtime)
  yield* content
  yield Buffer.alloc(computeTarPadding(bytes))
}

const ALL_PARTS: ArchivePartRange = { first: 1, count: null }

/**
 * Begins a new archive in the store. Throws the store's errors and the signal's reason. After an
 * error, the caller must call `abandon` to delete the archive. `finish` does this itself.
 */
export const openArchiveWriter = (options: ArchiveWriterOptions, signal: AbortSignal): ArchiveWriter => {
  const { store, name, provisional, encryption, parts = ALL_PARTS, before: earlierWriters } = options
  const mtime = toTarMtime(provisional.backup_date)
  /** The entries in the order of the calls, which is that of the archive. */
  const entries = createEntryRows()
  for (const entry of earlierWriters?.entries ?? []) entries.push(entry)
  let entryCount = entries.length
  let finished = false
  const provisionalContent = plainContent(
    MANIFEST_ENTRY_PATH,
    [...serializeArchiveManifest({ ...provisional, status: 'in-progress' })],
    true,
  )

  const files = openPartFileWriter(store, name, () => buildEntryMember(provisionalContent, mtime), parts, signal)
  const onAbort = (): void => files.fail(signal.reason)
  if (signal.aborted) onAbort()
  signal.addEventListener('abort', onAbort, { once: true })

  /** Reserves the next place among the entries. Callers that do not await the promise get the error from `finish`. */
  const addEntry = (path: string, write: () => Promise<ManifestEntry>): Promise<ManifestEntry> => {
    if (!isArchiveEntryPath(path)) return Promise.reject(new Error(`an archive cannot have an entry ${path}`))
    const index = entryCount++
    const record = (entry: ManifestEntry): ManifestEntry => {
      entries.set(index, entry)
      return entry
    }
    return suppressUnhandledRejection(write().then(record))
  }

  /**
   * Writes an entry while its SHA-256 is computed. Its place in the archive is taken at once, before the content is
   * ready, so that the entries keep the order of the calls.
   */
  const writeContent = async (content: EntryContent | Promise<EntryContent>): Promise<ManifestEntry> => {
    const pending = Promise.resolve(content)
    const digesting = suppressUnhandledRejection(pending.then(({ pieces }) => computeSha256InWorker(pieces)))
    const { part, offset, length } = await files.push(pending.then((ready) => buildEntryMember(ready, mtime)))
    const { path, pieces, encrypted, release } = await pending
    const entry = { path, part, offset, length, bytes: countBytes(pieces), sha256: await digesting, encrypted }
    release?.()
    return entry
  }

  /** The manifest lacks the size of JSON that is compressed and then encrypted, so this checks the reader's limit. */
  const encodeJson = async (path: string, pieces: readonly Buffer[], compression: ArchiveCompression) => {
    const [bytes, content] = [countBytes(pieces), await encodeContent(path, pieces, compression, encryption)]
    if (bytes <= computeMaxJsonBytes(countBytes(content.pieces))) return content
    throw new UnreadableArchiveError(name, `${path} is too large: ${bytes} bytes`)
  }

  const pushText = (path: string, bytes: number, text: Iterable<Buffer>) =>
    files.push(deflateMemberStream(buildTarEntry(path, bytes, mtime, freeEachAfterUse(text))))

  /** Writes an entry from text in pieces. A first pass measures the text, because the tar header needs its size. */
  const writeText = async (path: string, pieces: () => Iterable<Buffer>): Promise<ManifestEntry> => {
    if (encryption !== null) return writeContent(encodeJson(path, [...pieces()], 'gzip'))
    const digest = createHash('sha256')
    let bytes = 0
    for (const piece of freeEachAfterUse(pieces())) {
      digest.update(piece)
      bytes += piece.length
    }
    return { path, ...(await pushText(path, bytes, pieces())), bytes, sha256: digest.digest('hex'), encrypted: false }
  }

  for (const { path, content } of encryption?.keys ?? [])
    void addEntry(path, () => writeContent(plainContent(path, [content], false)))

  const finish: ArchiveWriter['finish'] = async (manifest, publish) => {
    if (manifest.name !== name || manifest.backup_date !== provisional.backup_date)
      throw new Error('the manifest belongs to another backup than the provisional one')

    const final: ArchiveManifest = { ...manifest, entries: entries.list() }
    // Parsing the manifest proves that kdr can read it again, and gives its size and its SHA-256.
    const readBack = await readBackNewManifest(name, freeEachAfterUse(serializeArchiveManifest(final)))
    const location = await pushText(MANIFEST_ENTRY_PATH, readBack.bytes, serializeArchiveManifest(final))
    const backupManifest = buildBackupManifest(final, [...(earlierWriters?.parts ?? []), ...(await files.close())], {
      ...location,
      ...readBack,
    })
    const manifestJson = serializeBackupManifest(backupManifest)
    checkNewManifestFile(name, manifestJson, readBack)
    await (publish?.(manifestJson) ?? putSmallObject(store, toManifestFileName(name), manifestJson, signal))
    finished = true
    return backupManifest
  }

  const abandon = async (reason: unknown): Promise<void> => {
    if (finished) return
    files.fail(reason)
    await files.remove()
  }

  return {
    add: (path, content, { compression = 'gzip' } = {}) =>
      addEntry(path, () => writeContent(encodeJson(path, [content], compression))),
    addText: (path, pieces) => addEntry(path, () => writeText(path, pieces)),
    addSegment: (path, pieces, { compression }) =>
      addEntry(path, () => writeContent(encodeContent(path, pieces, compression, encryption))),
    addRaw: (path, content) => {
      const encrypted = provisional.encryption !== null && path !== IDENTITY_ENTRY_PATH
      return addEntry(path, () => writeContent({ path, pieces: [content], encrypted, deflate: false }))
    },
    finish: async (manifest, publish) => {
      try {
        return await finish(manifest, publish)
      } catch (error) {
        await abandon(error).catch(() => {})
        throw error
      } finally {
        signal.removeEventListener('abort', onAbort)
      }
    },
    finishParts: async () => {
      const ended = await files.close()
      finished = true
      signal.removeEventListener('abort', onAbort)
      return { parts: ended, entries: entries.list() }
    },
    abandon,
  }
}
