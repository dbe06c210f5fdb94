// Writes an archive as a stream directly to the store: the provisional manifest, the entries in the order of the calls, and the
// final manifest. The manifest file beside the archive comes last: without it, the archive is not a backup.
import { createHash } from 'node:crypto'
import { passing } from '../../model/slabs.ts'
import type { BackupStoreWriter } from '../../ports/backup-store.ts'
import { sidecarName } from '../format/backup-manifest.ts'
import { gzipContent, zstdContent } from '../format/compression.ts'
import { deflatedStream } from '../format/deflated-stream.ts'
import { sha256 } from '../format/digest.ts'
import type { Sealer } from '../format/encryption.ts'
import { deflatedMember, storedMember } from '../format/gzip-member.ts'
import { isEntryPath } from '../format/layout.ts'
import { type Compression, MANIFEST, type Manifest, type ManifestEntry, type PartFile, type Sidecar } from '../format/manifest.ts'
import { manifestText, sidecarOf, sidecarText } from '../format/manifest-text.ts'
import { entryRows } from '../format/rows/manifest-rows.ts'
import { mtimeOf, paddingOf, tarHead } from '../format/tar-head.ts'
import { checkSidecarText, readOwn } from '../verify/check-own.ts'
import { openPartFiles, type PartRange } from './part-files.ts'

export interface ArchiveWriter {
  /** Adds a small entry. Deflates it by default. */
  add(path: string, content: Buffer, how?: { readonly compression?: Exclude<Compression, 'zstd'> }): Promise<ManifestEntry>
  /** Adds an entry of any size, deflated. `pieces` makes its text twice, so that it need not fit in memory. */
  addText(path: string, pieces: () => Iterable<Buffer>): Promise<ManifestEntry>
  /**
   * Adds a segment with batches in order. The caller may reuse `pieces` when the promise resolves. Calls may overlap; kdr writes
   * them in their order. The path of the entry is `path`, with `.zst` or `.gz` for compressed content.
   */
  addSegment(path: string, pieces: readonly Buffer[], how: { readonly compression: Compression }): Promise<ManifestEntry>
  /**
   * Finishes the backup. Replaces `entries` of the given manifest by the written ones. Throws `archive-unreadable` if kdr's own
   * reader rejects the result. `check` gets the text of the backup manifest when all parts are stored; if it throws, there is no backup.
   */
  finish(manifest: Manifest, check?: (text: string) => Promise<void>): Promise<Sidecar>
  /** Ends the parts of one of several writers. Another one finishes the backup. */
  hand(): Promise<Written & { readonly entries: readonly ManifestEntry[] }>
  /** Deletes an unfinished archive. Does nothing after `finish`. */
  abandon(reason: Error): Promise<void>
  /** The size of the archive so far. */
  readonly written: number
}

export interface ArchiveOptions {
  readonly store: BackupStoreWriter
  readonly name: string
  readonly provisional: Manifest
  readonly encryption: Sealer | null
  /** If several write one archive: the parts of this writer; all of them if omitted. */
  readonly parts?: PartRange
  /** What others have written before, in the order of the parts. */
  readonly before?: Written
}

/** What one of several writers has added to an archive. */
interface Written {
  readonly parts: readonly PartFile[]
  readonly entries: Iterable<ManifestEntry>
}

interface Content {
  readonly path: string
  readonly pieces: readonly Buffer[]
  readonly encrypted: boolean
  /** Whether the gzip member compresses the content. */
  readonly deflate: boolean
}

const bytesOf = (pieces: readonly Buffer[]): number => pieces.reduce((sum, { length }) => sum + length, 0)

/** The content of a segment in the tar. Encrypted bytes cannot be compressed, so kdr compresses first. */
const segmentContent = async (path: string, pieces: readonly Buffer[], compression: Compression, sealer: Sealer | null): Promise<Content> => {
  if (compression === 'none' && sealer === null) return { path, pieces, encrypted: false, deflate: false }
  if (compression === 'gzip' && sealer === null) return { path, pieces, encrypted: false, deflate: true }
  const plain = Buffer.concat(pieces)
  const small = compression === 'zstd' ? await zstdContent(plain) : compression === 'gzip' ? await gzipContent(plain) : plain
  const ending = compression === 'zstd' ? '.zst' : compression === 'gzip' ? '.gz' : ''
  const content = sealer === null ? small : await sealer.seal(small)
  return { path: `${path}${ending}`, pieces: [content], encrypted: sealer !== null, deflate: false }
}

const memberOf = async (content: Content, mtime: number): Promise<Iterable<Buffer>> => {
  const bytes = bytesOf(content.pieces)
  const tar = [...tarOf(content.path, bytes, mtime, content.pieces)]
  return content.deflate ? await deflatedMember(tar) : storedMember(tar)
}

/** An entry as it lies in the tar. */
function* tarOf(path: string, bytes: number, mtime: number, content: Iterable<Buffer>): Generator<Buffer> {
  yield tarHead(path, bytes, mtime)
  yield* content
  yield Buffer.alloc(paddingOf(bytes))
}

async function* once(text: string): AsyncGenerator<Buffer> {
  yield Buffer.from(text)
}

const ALL: PartRange = { first: 1, count: null }

/** Avoids an unhandled rejection. Callers that do not await the promise get the error from `finish`. */
const heard = <T>(promise: Promise<T>): Promise<T> => {
  promise.catch(() => {})
  return promise
}

/**
 * Throws the store's errors, `zstd-unsupported` and the signal's reason. After an error, the caller must call `abandon` to delete
 * the archive. `finish` does this itself.
 */
export const openArchiveWriter = ({ store, name, provisional, encryption, parts = ALL, before }: ArchiveOptions, signal: AbortSignal): ArchiveWriter => {
  const mtime = mtimeOf(provisional.backup_date)
  /** In the order of the calls, which is that of the archive. */
  const entries = entryRows()
  for (const entry of before?.entries ?? []) entries.push(entry)
  let added = entries.length
  let finished = false
  const plain = (path: string, pieces: readonly Buffer[], deflate: boolean): Content => ({ path, pieces, encrypted: false, deflate })
  const begun = plain(MANIFEST, [...manifestText({ ...provisional, status: 'in-progress' })], true)
  const files = openPartFiles(store, name, () => memberOf(begun, mtime), parts, signal)
  const stopped = (): void => files.fail(signal.reason)
  if (signal.aborted) stopped()
  signal.addEventListener('abort', stopped, { once: true })

  const write = async (making: Promise<Content>) => {
    const digesting = making.then(({ pieces }) => sha256(pieces))
    digesting.catch(() => {})
    const place = await files.push(making.then((content) => memberOf(content, mtime)))
    return { ...place, content: await making, digest: await digesting }
  }
  const addWhen = async (making: Promise<Content>): Promise<ManifestEntry> => {
    const index = added++
    const { content, digest, part, offset, length } = await write(making)
    const entry: ManifestEntry = { path: content.path, part, offset, length, bytes: bytesOf(content.pieces), sha256: digest, encrypted: content.encrypted }
    entries.set(index, entry)
    return entry
  }
  const addContent = (making: Promise<Content>): Promise<ManifestEntry> => heard(addWhen(making))
  const sealed = async (path: string, content: Buffer, sealer: Sealer): Promise<Content> => ({
    path,
    pieces: [await sealer.seal(content)],
    encrypted: true,
    deflate: false,
  })
  const pathProblem = (path: string): Error | null => (isEntryPath(path) ? null : new Error(`an archive cannot have an entry ${path}`))

  const addPieces = async (path: string, pieces: () => Iterable<Buffer>): Promise<ManifestEntry> => {
    const index = added++
    const digest = createHash('sha256')
    let bytes = 0
    for (const piece of passing(pieces())) {
      digest.update(piece)
      bytes += piece.length
    }
    const place = await files.push(deflatedStream(tarOf(path, bytes, mtime, passing(pieces()))))
    const entry: ManifestEntry = { path, ...place, bytes, sha256: digest.digest('hex'), encrypted: false }
    entries.set(index, entry)
    return entry
  }

  for (const { path, content } of encryption?.keys ?? []) void addContent(Promise.resolve(plain(path, [content], false)))

  const finish: ArchiveWriter['finish'] = async (manifest, check) => {
    if (manifest.name !== name || manifest.backup_date !== provisional.backup_date)
      throw new Error('the manifest belongs to another backup than the provisional one')
    const final: Manifest = { ...manifest, entries: entries.list() }
    const own = await readOwn(name, passing(manifestText(final)))
    const { bytes, sha256: digest } = own
    const { offset, length } = await files.push(deflatedStream(tarOf(MANIFEST, bytes, mtime, passing(manifestText(final)))))
    const sidecar = sidecarOf(final, [...(before?.parts ?? []), ...(await files.close())], { offset, length, bytes, sha256: digest })
    const marker = sidecarText(sidecar)
    checkSidecarText(name, marker, own)
    await check?.(marker)
    await store.put(sidecarName(name), once(marker), signal)
    finished = true
    return sidecar
  }
  const abandon = async (reason: unknown): Promise<void> => {
    if (finished) return
    files.fail(reason)
    await files.remove()
  }
  return {
    add: (path, content, how = {}) => {
      const problem = pathProblem(path)
      if (problem !== null) return Promise.reject(problem)
      return addContent(encryption === null ? Promise.resolve(plain(path, [content], how.compression !== 'none')) : sealed(path, content, encryption))
    },
    addText: (path, pieces) => {
      const problem = pathProblem(path)
      if (problem !== null) return Promise.reject(problem)
      return encryption === null ? heard(addPieces(path, pieces)) : addContent(sealed(path, Buffer.concat([...pieces()]), encryption))
    },
    addSegment: (path, pieces, { compression }) => {
      const problem = pathProblem(path)
      if (problem !== null) return Promise.reject(problem)
      return addContent(segmentContent(path, pieces, compression, encryption))
    },
    finish: async (manifest, check) => {
      try {
        return await finish(manifest, check)
      } catch (thrown) {
        await abandon(thrown).catch(() => {})
        throw thrown
      } finally {
        signal.removeEventListener('abort', stopped)
      }
    },
    hand: async () => {
      const ended = await files.close()
      finished = true
      signal.removeEventListener('abort', stopped)
      return { parts: ended, entries: entries.list() }
    },
    abandon,
    get written() {
      return files.written
    },
  }
}
