// Reads and writes the files of a backup store that is a folder. Errors of the file system are translated into errors
// that name the folder and say what to do.

import { randomBytes } from 'node:crypto'
import { constants } from 'node:fs'
import { type FileHandle, link, lstat, open, rename, writeFile } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { errorCode, errorMessage, hasCode, KdrError, onCode } from '../../errors.ts'
import { advise, kdr, type Message } from '../../model/advice.ts'
import { nameBackupOfFile } from '../../model/backup-name.ts'
import { suppressUnhandledRejection } from '../../ports/async.ts'
import { type ByteRange, type ChunkSource, PAGE_PADDING_BYTES } from '../../ports/backup-store.ts'
import { retry } from '../../ports/retry.ts'
import { KIB, MIB, seconds } from '../../units.ts'
import { iterateUntilAborted, objectExistsError } from '../stores/objects.ts'
import { systemClock } from '../system/clock.ts'
import { NO_HARD_LINK_CODES, unlinkQuietly } from '../system/lock-file.ts'

const DENIED_HINTS: Readonly<Record<string, string>> = {
  EACCES: 'give the user that runs kdr access to it, or choose another --store',
  EPERM: 'check its owner, and whether it is immutable (lsattr)',
  EROFS: 'its file system is mounted read-only: remount it writable, or choose another --store',
}

const listDiskFullHints = (): Readonly<Record<string, Message>> => ({
  ENOSPC: advise`free some space (${kdr('backup', 'prune')}), or choose another --store`,
  EDQUOT: "this user's quota is used up: ask for a larger one, or choose another --store",
  EFBIG: 'files cannot become that large here (ulimit -f, or a limit of the file system): choose another --store',
})

export const noSuchFolderError = (path: string, why = 'there is no such folder'): KdrError =>
  new KdrError(`no backup store at ${path}: ${why}`, {
    code: 'no-such-store',
    exit: 'noSuchStore',
    hint: 'check --store, and whether its volume is mounted',
  })

/**
 * Returns a handler for `catch` that translates errors of the file system, and rethrows all others unchanged. `action`
 * is the verb for the message, such as `write` or `list`.
 */
export const onFileError =
  (path: string, action: string) =>
  (error: unknown): never => {
    const code = error instanceof Error && 'syscall' in error ? errorCode(error) : undefined
    if (code === undefined) throw error
    if (code === 'ENOTDIR') throw noSuchFolderError(path, 'it is not a folder')
    const message = `cannot ${action} ${path}: ${errorMessage(error)}`
    if (DENIED_HINTS[code] !== undefined)
      throw new KdrError(message, { code: 'store-denied', cause: error, hint: DENIED_HINTS[code] })
    const hint = listDiskFullHints()[code]
    if (hint !== undefined) throw new KdrError(message, { code: 'store-full', cause: error, hint })
    throw new KdrError(message, { code: 'store-failed', cause: error })
  }

// Direct I/O (O_DIRECT) bypasses the page cache. kdr uses it because a backup is rarely read soon after it is written,
// and because kdr may run on a broker's machine, where Kafka needs that cache. Copying data into the cache also costs
// more CPU than everything else that kdr does with it. Where direct I/O is not possible, kdr reads and writes normally.

/**
 * Direct I/O needs file offsets, lengths and memory addresses that are multiples of this size. 512 would do for most
 * disks, but 4096 does for all.
 */
const DIRECT_IO_ALIGN_BYTES = 4096

const onNoDirectIo = onCode(null, 'EINVAL', 'ENOTSUP', 'EOPNOTSUPP')

/** Opens a file for direct I/O. Returns null if the system or the file system does not support that. */
const openDirectIo = async (path: string, flags: number): Promise<FileHandle | null> => {
  const { O_DIRECT } = constants as { readonly O_DIRECT?: number }
  return O_DIRECT === undefined ? null : open(path, flags | O_DIRECT).catch(onNoDirectIo)
}

// Reading a file. A range is either read into the caller's buffer, or streamed. A stream has two buffers, and fills one
// while the caller uses the other.

const READ_CHUNK_BYTES = MIB

const truncatedFileError = (path: string, end: number): KdrError =>
  new KdrError(`${path} ends before byte ${end}`, {
    code: 'store-failed',
    hint: advise`the file was cut: ${kdr('backup', 'verify', nameBackupOfFile(path))} shows what is left`,
  })

/** Fills `into` with the file's bytes from position `start` on. Throws `store-failed` if the file is too short. */
export const readFileExactly = async (
  handle: FileHandle,
  path: string,
  into: Buffer,
  start: number,
): Promise<Buffer> => {
  for (let at = 0; at < into.length;) {
    const { bytesRead } = await handle.read(into, at, into.length - at, start + at).catch(onFileError(path, 'read'))
    if (bytesRead === 0) throw truncatedFileError(path, start + into.length)
    at += bytesRead
  }
  return into
}

/**
 * Opens a regular file for reading, and returns null for anything else. It opens without blocking, because a named pipe
 * would wait for its writer.
 */
export const openRegularFile = async (path: string): Promise<FileHandle | null> => {
  const handle = await open(path, constants.O_RDONLY | constants.O_NONBLOCK)
  if ((await handle.stat()).isFile()) return handle
  await handle.close()
  return null
}

/** A shorter range is read normally, because opening the file again for direct I/O would cost more than it saves. */
const MIN_DIRECT_READ_BYTES = 256 * KIB

/**
 * Reads a range with direct I/O, which leaves the page cache to the brokers. It reads the whole pages that contain the
 * range into `into`, and returns the range's part of them. Returns null if direct I/O is not possible or not
 * worthwhile, and the caller must read normally. Throws the file system's errors.
 */
export const readRangeDirect = async (
  path: string,
  { start, end }: ByteRange,
  into: Buffer | undefined,
): Promise<Buffer | null> => {
  if (into === undefined || end - start < MIN_DIRECT_READ_BYTES || into.length < end - start + PAGE_PADDING_BYTES)
    return null

  const pagesStart = Math.floor(start / DIRECT_IO_ALIGN_BYTES) * DIRECT_IO_ALIGN_BYTES
  const pagesEnd = Math.ceil(end / DIRECT_IO_ALIGN_BYTES) * DIRECT_IO_ALIGN_BYTES
  const direct = await openDirectIo(path, constants.O_RDONLY | constants.O_NONBLOCK)
  if (direct === null) return null
  try {
    for (let position = pagesStart; position < end;) {
      const { bytesRead } = await direct.read(into, position - pagesStart, pagesEnd - position, position)
      position += bytesRead
      // A short read is only expected at the end of the range. Otherwise give up, and let the normal read report the
      // error.
      if (position < end && (bytesRead === 0 || position % DIRECT_IO_ALIGN_BYTES !== 0)) return null
    }
    return into.subarray(start - pagesStart, end - pagesStart)
  } finally {
    await direct.close()
  }
}

/**
 * Streams a range of a file, or all of it if `range` is null. A chunk is valid only until the caller asks for the next
 * one.
 */
export async function* streamFileRange(
  handle: FileHandle,
  path: string,
  range: ByteRange | null,
  signal: AbortSignal,
): AsyncGenerator<Buffer> {
  const end = range?.end ?? (await handle.stat().catch(onFileError(path, 'read'))).size
  let position = range?.start ?? 0
  let [filling, inUse] = [
    Buffer.allocUnsafe(Math.min(READ_CHUNK_BYTES, Math.max(0, end - position))),
    Buffer.allocUnsafe(Math.min(READ_CHUNK_BYTES, Math.max(0, end - position - READ_CHUNK_BYTES))),
  ]

  const readNextChunk = (): Promise<Buffer> | null => {
    if (position >= end) return null
    const chunk = filling.subarray(0, Math.min(filling.length, end - position))
    const reading = suppressUnhandledRejection(readFileExactly(handle, path, chunk, position))
    position += chunk.length
    ;[filling, inUse] = [inUse, filling]
    return reading
  }

  let ahead = readNextChunk()
  try {
    while (ahead !== null) {
      signal.throwIfAborted()
      const chunk = await ahead
      ahead = readNextChunk()
      yield chunk
    }
  } finally {
    // Wait for the read-ahead, which still uses the buffer and the file handle.
    await ahead?.catch(() => {})
  }
}

// Writes chunks to one file while the caller prepares the next ones. Whole pages bypass the page cache where possible;
// other chunks are written normally, with a sync from time to time.

/** Regular syncs leave little for the last one to write, and do not flood the page cache. */
const SYNC_INTERVAL_BYTES = 32 * MIB

const writeFully = async (handle: FileHandle, chunk: Uint8Array, position: number): Promise<void> => {
  for (let at = 0; at < chunk.length;) {
    const { bytesWritten } = await handle.write(chunk, at, chunk.length - at, position + at)
    if (bytesWritten === 0) throw new Error('the file system accepts no more bytes and gives no reason')
    at += bytesWritten
  }
}

/** Returns the functions that write chunks to an open file. `temporary` is the path of that file. */
const createChunkWriter = (handle: FileHandle, temporary: string) => {
  /**
   * The file's handle for direct I/O. It is undefined until the first attempt, and resolves to null if direct I/O does
   * not work.
   */
  let opening: Promise<FileHandle | null> | undefined
  let syncedBytes = 0
  /** Writes a chunk with direct I/O, and returns whether that worked. After one failure, it does not try again. */
  const tryWriteDirect = async (chunk: Uint8Array, position: number): Promise<boolean> => {
    opening ??= openDirectIo(temporary, constants.O_WRONLY).catch(() => null)
    const direct = await opening
    if (direct === null) return false
    if ((await direct.write(chunk, 0, chunk.length, position).catch(onNoDirectIo))?.bytesWritten === chunk.length)
      return true
    opening = Promise.resolve(null)
    await direct.close().catch(() => {})
    return false
  }
  return {
    write: async (chunk: Uint8Array, position: number): Promise<void> => {
      const aligned = position % DIRECT_IO_ALIGN_BYTES === 0 && chunk.length % DIRECT_IO_ALIGN_BYTES === 0
      if (aligned && (await tryWriteDirect(chunk, position))) return
      await writeFully(handle, chunk, position)
      const end = position + chunk.length
      if (end - syncedBytes < SYNC_INTERVAL_BYTES) return
      syncedBytes = end
      await handle.datasync()
    },
    // An error here does not matter: the last sync has proved that the data is on the disk.
    close: async () => (await opening)?.close().catch(() => {}),
  }
}

/**
 * Writes all chunks of `source`, syncs them to disk, and returns the number of bytes. `path` is the file's final path,
 * which errors name.
 */
const writeSource = async (
  handle: FileHandle,
  temporary: string,
  path: string,
  source: ChunkSource,
  signal: AbortSignal,
): Promise<number> => {
  const writer = createChunkWriter(handle, temporary)
  /**
   * The writes in progress, oldest first. The source reuses its buffers, so at most `source.lasting` writes may be in
   * progress.
   */
  const writing: Promise<void>[] = []
  let bytes = 0
  try {
    for await (const chunk of iterateUntilAborted(source, signal)) {
      while (writing.length >= (source.lasting ?? 1)) await writing.shift()
      writing.push(suppressUnhandledRejection(writer.write(chunk, bytes).catch(onFileError(path, 'write'))))
      bytes += chunk.length
    }
    while (writing.length > 0) await writing.shift()
    await handle.sync().catch(onFileError(path, 'write'))
    return bytes
  } finally {
    await Promise.allSettled(writing)
    await writer.close()
  }
}

// Writes one object to a temporary name and links it when every byte is on the disk. So the name appears
// with the whole content or not at all, and never replaces another object.

const buildHiddenPartialPath = (path: string, id: Buffer = randomBytes(6)): string =>
  join(dirname(path), `.${basename(path)}.partial-${id.toString('hex')}`)
/** Returns the final name that a temporary file will get, or null if `name` is not that of a temporary file. */
export const parseTemporaryName = (name: string): string | null =>
  /^\.(.+)\.partial-[0-9a-f]{12}$/.exec(name)?.[1] ?? null

/** Syncs a folder to disk. A file's creation or removal survives a crash only after that. */
export const fsyncDirectory = async (path: string): Promise<void> => {
  const handle = await open(path, 'r')
  // Some network file systems do not support this, and do not need it.
  const syncing = handle.sync().catch(onCode(null, 'EINVAL', 'ENOTSUP', 'EBADF'))
  await syncing.finally(() => handle.close())
}

const storedFileExistsError = (path: string): KdrError => objectExistsError(`${path} already exists`)

const requireNoFile = async (path: string): Promise<void> => {
  if ((await lstat(path).catch(() => null)) !== null) throw storedFileExistsError(path)
}

const isSameFile = async (one: string, other: string): Promise<boolean> => {
  const [first, second] = await Promise.all([lstat(one), lstat(other).catch(() => null)])
  return second !== null && first.ino === second.ino && first.dev === second.dev
}

/** A claim file (see `renameIfAbsent`) that exists for this long was left behind by a killed kdr. */
const CLAIM_TIMEOUT_MS = seconds(10)

/**
 * Renames a file unless its new name exists, on file systems without hard links. A rename would replace an existing
 * file. So kdr first creates an empty claim file for that name, which keeps other kdr processes out while it checks and
 * renames.
 */
const renameIfAbsent = async (temporary: string, path: string): Promise<void> => {
  // The id is all zeros, so that every kdr uses the same claim file for this name.
  const claim = buildHiddenPartialPath(path, Buffer.alloc(6))
  const schedule = { when: (error: unknown) => hasCode(error, 'EEXIST'), every: 20, timeout: CLAIM_TIMEOUT_MS }
  // After the timeout, go on despite the claim file, because its owner was killed.
  await retry(systemClock, () => writeFile(claim, '', { flag: 'wx' }), schedule).catch(onCode(null, 'EEXIST'))
  try {
    await requireNoFile(path)
    await rename(temporary, path)
  } finally {
    await unlinkQuietly(claim)
  }
}

/**
 * Gives the temporary file its final name, or throws `object-exists`. NFS may repeat a link that has succeeded and then
 * answer EEXIST, so that error counts only if the name belongs to another file.
 */
const linkToFinalName = async (temporary: string, path: string): Promise<void> => {
  try {
    await link(temporary, path)
  } catch (error) {
    if (hasCode(error, 'EEXIST')) {
      if (await isSameFile(temporary, path)) return
      throw storedFileExistsError(path)
    }
    if (!hasCode(error, ...NO_HARD_LINK_CODES)) throw error
    await renameIfAbsent(temporary, path)
  }
}

/** The group that may read a new file. */
export interface GroupAccess {
  readonly gid: number
}

/**
 * Writes a new file that appears completely or not at all. Throws `object-exists`, `store-denied`, `store-full`,
 * `store-failed`, the errors of `source`, and the signal's reason.
 */
export const writeObjectAtomically = async (
  path: string,
  source: ChunkSource,
  signal: AbortSignal,
  readers: GroupAccess | null,
): Promise<{ readonly bytes: number }> => {
  const folder = dirname(path)
  await requireNoFile(path)

  const temporary = buildHiddenPartialPath(path)
  const handle = await open(temporary, 'wx', 0o600).catch(onFileError(folder, 'write to'))
  try {
    // A subfolder may give the file another group, which must not read it. After a failure the file stays private, and
    // some network file systems have no file permissions at all.
    if (readers !== null)
      await handle
        .chown(-1, readers.gid)
        .then(() => handle.chmod(0o640))
        .catch(() => {})
    const bytes = await writeSource(handle, temporary, path, source, signal).finally(() => handle.close())
    signal.throwIfAborted()
    await linkToFinalName(temporary, path).catch(onFileError(path, 'write'))
    await unlinkQuietly(temporary)
    // If the name might not survive a crash, the write fails, and so must leave no file.
    await fsyncDirectory(folder).catch(async (error: unknown) => {
      await unlinkQuietly(path)
      onFileError(folder, 'write to')(error)
    })
    return { bytes }
  } catch (error) {
    await unlinkQuietly(temporary)
    throw error
  }
}
