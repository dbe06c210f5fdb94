// Reads and writes the files of a directory store, and translates file system errors into errors that name the folder
// and say what to do.
import { randomBytes } from 'node:crypto'
import { constants } from 'node:fs'
import { type FileHandle, link, lstat, open, rename, unlink } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { omitUndefined } from '../../collections.ts'
import { errorMessage, KdrError } from '../../errors.ts'
import { shellQuote } from '../../model/escaping.ts'
import { type ByteRange, type ChunkSource, PAGE_PADDING_BYTES } from '../../ports/backup-store.ts'
import { iterateUntilAborted } from '../stores/objects.ts'

const DENIED_HINTS: Readonly<Record<string, string>> = {
  EACCES: 'give the user that runs kdr access to it, or choose another --store',
  EPERM: 'check its owner, and whether it is immutable (lsattr)',
  EROFS: 'its file system is mounted read-only: remount it writable, or choose another --store',
}

const DISK_FULL_HINTS: Readonly<Record<string, string>> = {
  ENOSPC: 'free some space (kdr backup prune), or choose another --store',
  EDQUOT: "this user's quota is used up: ask for a larger one, or choose another --store",
  EFBIG: 'files cannot become that large here (ulimit -f, or a limit of the file system): choose another --store',
}

export const getSyscallErrorCode = (error: unknown): string | undefined =>
  error instanceof Error && 'code' in error && typeof error.code === 'string' && 'syscall' in error ? error.code : undefined

export const noSuchFolderError = (path: string, why = 'there is no such folder'): KdrError =>
  new KdrError(`no backup store at ${path}: ${why}`, { code: 'no-such-store', exit: 'noSuchStore', hint: 'check --store, and whether its volume is mounted' })

export const noSuchFileError = (where: string, name: string): KdrError =>
  new KdrError(`there is no ${name} in ${where}`, { code: 'no-such-object', exit: 'noSuchStore', hint: `kdr backup list --store ${shellQuote(where)}` })

/** Returns errors that are not from the file system unchanged. `action`: `write`, `list`, … */
export const toDirectoryStoreError = (error: unknown, path: string, action: string): unknown => {
  const code = getSyscallErrorCode(error)
  if (code === undefined) return error
  if (code === 'ENOTDIR') return noSuchFolderError(path, 'it is not a folder')
  const [kind, hint] =
    DENIED_HINTS[code] !== undefined
      ? ['store-denied', DENIED_HINTS[code]]
      : DISK_FULL_HINTS[code] !== undefined
        ? ['store-full', DISK_FULL_HINTS[code]]
        : ['store-failed', undefined]
  return new KdrError(`cannot ${action} ${path}: ${errorMessage(error)}`, { code: kind, cause: error, ...omitUndefined({ hint }) })
}

/** Runs `operation` and translates its errors. */
export const withDirectoryErrors = async <T>(path: string, action: string, operation: () => Promise<T>): Promise<T> => {
  try {
    return await operation()
  } catch (error) {
    throw toDirectoryStoreError(error, path, action)
  }
}

// Direct I/O (O_DIRECT) bypasses the page cache. A backup is rarely read soon after, and kdr may run on a broker's machine, where Kafka needs that cache.
// Filling the cache also costs more than all other work on a byte. Where the file system, the operating system or the memory does not support it, files are
// read and written normally.

/** File offsets, lengths and memory must be multiples of this. 512 would do for most disks, 4096 for all. */
const DIRECT_IO_ALIGN_BYTES = 4096

const isDirectIoUnsupported = (error: unknown): boolean => ['EINVAL', 'ENOTSUP', 'EOPNOTSUPP'].includes(getSyscallErrorCode(error) ?? '')

/** null: not supported here. Throws what `open` throws. */
const openDirectIo = async (path: string, flags: number): Promise<FileHandle | null> => {
  const { O_DIRECT } = constants as { readonly O_DIRECT?: number }
  if (O_DIRECT === undefined) return null
  try {
    return await open(path, flags | O_DIRECT)
  } catch (error) {
    if (isDirectIoUnsupported(error)) return null
    throw error
  }
}

// Reads one object: by position into the caller's memory, or as a stream with two chunks of its own, one
// of which is filled while the caller uses the other.

const READ_CHUNK_BYTES = 1024 * 1024

const truncatedFileError = (path: string, end: number): KdrError =>
  new KdrError(`${path} ends before byte ${end}`, { code: 'store-failed', hint: 'the file was cut: kdr backup verify shows what is left' })

/** Reads exactly these bytes. Throws `store-failed` where the file ends before. */
const readExactly = async (handle: FileHandle, path: string, into: Buffer, start: number): Promise<Buffer> => {
  for (let at = 0; at < into.length; ) {
    const { bytesRead } = await withDirectoryErrors(path, 'read', () => handle.read(into, at, into.length - at, start + at))
    if (bytesRead === 0) throw truncatedFileError(path, start + into.length)
    at += bytesRead
  }
  return into
}

/** null for anything but a file. Opens without blocking, because a pipe in place of a file would wait for its writer. */
export const openRegularFile = async (path: string): Promise<FileHandle | null> => {
  const handle = await open(path, constants.O_RDONLY | constants.O_NONBLOCK)
  if ((await handle.stat()).isFile()) return handle
  await handle.close()
  return null
}

/** For less, opening the file a second time does not pay off. */
const MIN_DIRECT_READ_BYTES = 256 * 1024

/**
 * Reads the whole pages that contain the range, directly from the disk: an archive is read once or
 * twice, and brokers need the page cache. null: not possible here. Throws the file system's errors.
 */
export const readRangeDirect = async (path: string, { start, end }: ByteRange, into: Buffer | undefined): Promise<Buffer | null> => {
  if (into === undefined || end - start < MIN_DIRECT_READ_BYTES || into.length < end - start + PAGE_PADDING_BYTES) return null
  const from = Math.floor(start / DIRECT_IO_ALIGN_BYTES) * DIRECT_IO_ALIGN_BYTES
  const to = Math.ceil(end / DIRECT_IO_ALIGN_BYTES) * DIRECT_IO_ALIGN_BYTES
  const direct = await openDirectIo(path, constants.O_RDONLY | constants.O_NONBLOCK)
  if (direct === null) return null
  try {
    for (let at = from; at < end; ) {
      const { bytesRead } = await direct.read(into, at - from, to - at, at)
      at += bytesRead
      // Only the last page of a file may be incomplete. In all other cases, the normal read reports the error.
      if (at < end && (bytesRead === 0 || at % DIRECT_IO_ALIGN_BYTES !== 0)) return null
    }
    return into.subarray(start - from, end - from)
  } finally {
    await direct.close()
  }
}

/** Reads exactly the range, into `into` where that is long enough. Throws `store-failed` where the file ends before. */
export const readFileRange = (handle: FileHandle, path: string, { start, end }: ByteRange, into: Buffer | undefined): Promise<Buffer> => {
  const length = Math.max(0, end - start)
  const target = into !== undefined && into.length >= length ? into.subarray(0, length) : Buffer.allocUnsafe(length)
  return readExactly(handle, path, target, start)
}

/** A chunk is valid only until the caller asks for the next one. */
export async function* streamFileRange(handle: FileHandle, path: string, range: ByteRange | null, signal: AbortSignal): AsyncGenerator<Buffer> {
  const end = range?.end ?? (await withDirectoryErrors(path, 'read', () => handle.stat())).size
  let at = range?.start ?? 0
  let [filling, other] = [
    Buffer.allocUnsafe(Math.min(READ_CHUNK_BYTES, Math.max(0, end - at))),
    Buffer.allocUnsafe(Math.min(READ_CHUNK_BYTES, Math.max(0, end - at - READ_CHUNK_BYTES))),
  ]
  const fetch = (): Promise<Buffer> | null => {
    if (at >= end) return null
    const chunk = filling.subarray(0, Math.min(filling.length, end - at))
    const reading = readExactly(handle, path, chunk, at)
    reading.catch(() => {}) // `ahead` is awaited later and gives the error
    at += chunk.length
    ;[filling, other] = [other, filling]
    return reading
  }
  let ahead = fetch()
  try {
    while (ahead !== null) {
      signal.throwIfAborted()
      const chunk = await ahead
      ahead = fetch()
      yield chunk
    }
  } finally {
    // The read still uses the memory and the handle.
    await ahead?.catch(() => {})
  }
}

// Writes chunks to one file while the caller prepares the next ones. Whole pages bypass the page cache where possible; other chunks
// are written normally, with a sync from time to time.

/** Regular syncs leave little for the last one to write, and do not flood the page cache. */
const SYNC_INTERVAL_BYTES = 32 * 1024 * 1024

const writeFully = async (handle: FileHandle, chunk: Uint8Array, position: number): Promise<void> => {
  for (let at = 0; at < chunk.length; ) {
    const { bytesWritten } = await handle.write(chunk, at, chunk.length - at, position + at)
    if (bytesWritten === 0) throw new Error('the file system accepts no more bytes and gives no reason')
    at += bytesWritten
  }
}

class ChunkedFileWriter {
  readonly #handle: FileHandle
  readonly #temporary: string
  /** The file's final path, for errors. */
  readonly #path: string
  readonly #atOnce: number
  /** undefined: not tried yet; null: not possible here. */
  #direct: Promise<FileHandle | null> | undefined
  #at = 0
  #synced = 0
  /** The writes in progress, the oldest first. */
  readonly #writing: Promise<void>[] = []

  /** `temporary`: the path that `handle` writes to. `concurrency`: how many chunks it may write at the same time. */
  constructor(handle: FileHandle, temporary: string, path: string, concurrency: number) {
    this.#handle = handle
    this.#temporary = temporary
    this.#path = path
    this.#atOnce = concurrency
  }

  /** When it resolves, the caller may reuse the memory of the chunk that came `concurrency` chunks before. Throws the error of that chunk. */
  async add(chunk: Uint8Array): Promise<void> {
    while (this.#writing.length >= this.#atOnce) await this.#writing.shift()
    const position = this.#at
    this.#at += chunk.length
    const writing = withDirectoryErrors(this.#path, 'write', () => this.#write(chunk, position))
    writing.catch(() => {}) // a later call awaits it and gets the error
    this.#writing.push(writing)
  }

  /** Resolves when everything is on the disk, with the number of bytes. */
  async end(): Promise<number> {
    while (this.#writing.length > 0) await this.#writing.shift()
    await withDirectoryErrors(this.#path, 'write', () => this.#handle.sync())
    return this.#at
  }

  /** Resolves when no write is in progress. */
  async close(): Promise<void> {
    await Promise.allSettled(this.#writing)
    // An error here does not matter: the last sync has proved that the data is on the disk.
    await (await this.#direct)?.close().catch(() => {})
  }

  async #write(chunk: Uint8Array, position: number): Promise<void> {
    if (position % DIRECT_IO_ALIGN_BYTES === 0 && chunk.length % DIRECT_IO_ALIGN_BYTES === 0 && (await this.#pages(chunk, position))) return
    await writeFully(this.#handle, chunk, position)
    const end = position + chunk.length
    if (end - this.#synced < SYNC_INTERVAL_BYTES) return
    this.#synced = end
    await this.#handle.datasync()
  }

  /** False: this file system cannot bypass the cache, so it is not tried again. */
  async #pages(chunk: Uint8Array, position: number): Promise<boolean> {
    this.#direct ??= openDirectIo(this.#temporary, constants.O_WRONLY).catch(() => null)
    const direct = await this.#direct
    if (direct === null) return false
    try {
      const { bytesWritten } = await direct.write(chunk, 0, chunk.length, position)
      if (bytesWritten === chunk.length) return true
    } catch (error) {
      if (!isDirectIoUnsupported(error)) throw error
    }
    this.#direct = Promise.resolve(null)
    await direct.close().catch(() => {})
    return false
  }
}

// Writes one object to a temporary name and links it when every byte is on the disk. So the name appears
// with the whole content or not at all, and never replaces another object.

/** Errors of file systems without hard links, such as SMB and exFAT. */
export const NO_HARD_LINK_CODES = new Set(['EPERM', 'ENOTSUP', 'EOPNOTSUPP', 'ENOSYS', 'EMLINK', 'EINVAL'])

const buildTemporaryPath = (path: string): string => join(dirname(path), `.${basename(path)}.partial-${randomBytes(6).toString('hex')}`)
/** The final name of a temporary file; null if the file is not temporary. */
export const parseTemporaryName = (name: string): string | null => /^\.(.+)\.partial-[0-9a-f]{12}$/.exec(name)?.[1] ?? null

/** A new or removed name is durable only after its folder has been synced. */
export const fsyncDirectory = async (path: string): Promise<void> => {
  const handle = await open(path, 'r')
  try {
    await handle.sync()
  } catch (error) {
    // Some network file systems do not support this, and do not need it.
    if (!['EINVAL', 'ENOTSUP', 'EBADF'].includes(getSyscallErrorCode(error) ?? '')) throw error
  } finally {
    await handle.close()
  }
}

const fileExistsError = (path: string): KdrError =>
  new KdrError(`${path} already exists, and kdr never overwrites a backup`, { code: 'object-exists', exit: 'refused', hint: 'choose another name' })

const writeSource = async (handle: FileHandle, temporary: string, path: string, source: ChunkSource, signal: AbortSignal): Promise<number> => {
  const blocks = new ChunkedFileWriter(handle, temporary, path, source.lasting ?? 1)
  try {
    for await (const chunk of iterateUntilAborted(source, signal)) await blocks.add(chunk)
    return await blocks.end()
  } finally {
    await blocks.close()
  }
}

const isSameFile = async (one: string, other: string): Promise<boolean> => {
  const [first, second] = await Promise.all([lstat(one), lstat(other).catch(() => null)])
  return second !== null && first.ino === second.ino && first.dev === second.dev
}

/** Gives the file its final name. NFS may repeat a successful link and then answer EEXIST. */
const linkToFinalName = async (temporary: string, path: string): Promise<void> => {
  try {
    await link(temporary, path)
  } catch (error) {
    const code = getSyscallErrorCode(error) ?? ''
    if (code === 'EEXIST' && !(await isSameFile(temporary, path))) throw fileExistsError(path)
    if (code !== 'EEXIST' && !NO_HARD_LINK_CODES.has(code)) throw error
    if (code === 'EEXIST') return
    if ((await lstat(path).catch(() => null)) !== null) throw fileExistsError(path)
    await rename(temporary, path)
  }
}

const unlinkQuietly = (path: string): Promise<void> => unlink(path).catch(() => {})

/** Throws `object-exists`, `store-denied`, `store-full`, `store-failed`, the errors of `source`, and the signal's reason. */
export const writeObjectAtomically = async (path: string, source: ChunkSource, signal: AbortSignal): Promise<{ readonly bytes: number }> => {
  const folder = dirname(path)
  if ((await withDirectoryErrors(folder, 'look into', () => lstat(path)).catch(() => null)) !== null) throw fileExistsError(path)
  const temporary = buildTemporaryPath(path)
  const handle = await withDirectoryErrors(folder, 'write to', () => open(temporary, 'wx', 0o600))
  try {
    const bytes = await writeSource(handle, temporary, path, source, signal).finally(() => handle.close())
    signal.throwIfAborted()
    await withDirectoryErrors(path, 'write', () => linkToFinalName(temporary, path))
    await unlinkQuietly(temporary)
    await withDirectoryErrors(folder, 'write to', () => fsyncDirectory(folder)).catch(async (error: unknown) => {
      await unlinkQuietly(path)
      throw error
    })
    return { bytes }
  } catch (error) {
    await unlinkQuietly(temporary)
    throw error
  }
}
