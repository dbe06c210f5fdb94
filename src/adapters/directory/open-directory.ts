// Makes a folder usable as a backup store: each object is a file of the same name. Files whose names begin with a dot,
// such as temporary files, are not objects.
import { constants, type Dirent } from 'node:fs'
import { chmod, mkdir, readdir, stat, unlink } from 'node:fs/promises'
import { basename, dirname, join, resolve } from 'node:path'
import { compact, inChunks } from '../../collections.ts'
import { hasCode, KdrError, onCode } from '../../errors.ts'
import type { BackupStore, StoredObject } from '../../ports/backup-store.ts'
import { GIB, MIB, type Millis } from '../../units.ts'
import {
  allocateRangeBuffer,
  compareBytewise,
  isValidObjectName,
  lockAfterLeases,
  noSuchObjectError,
  requireObjectName,
  requirePrefixFolder,
  type UnfinishedWrites,
} from '../stores/objects.ts'
import {
  fsyncDirectory,
  type GroupAccess,
  noSuchFolderError,
  onFileError,
  openRegularFile,
  parseTemporaryName,
  readFileExactly,
  readRangeDirect,
  streamFileRange,
  writeObjectAtomically,
} from './file-io.ts'
import { createDirectoryLocks } from './lock.ts'

interface DirectoryStoreOptions {
  /** The path as the user typed it. */
  readonly path: string
  /** Whether the first write may create the folder; if not, it must exist. */
  readonly create?: boolean
  /** Whether new files and folders get the group permissions of the store's folder even if that is not setgid. */
  readonly forGroup?: boolean
  /** Whether the folder lies directly in another store, whose permissions it gets when kdr creates it. */
  readonly isInStore?: boolean
}

/** The size limit of one file of a backup. File systems allow 2 TiB (ext3), 16 TiB (ext4) or more. */
const MAX_DIRECTORY_PART_BYTES = 1024 * GIB
/** The size of one write. With direct I/O, larger writes are hardly faster. */
const WRITE_CHUNK_BYTES = 8 * MIB

/** How many files kdr stats at once. On a network file system, each stat takes a while. */
const STAT_CONCURRENCY = 64

/** New files in a folder with this bit get the group of that folder. */
const SETGID = 0o2000
/** With this id, chown leaves a file in the group that it has. */
const OWN_GROUP = -1

const statObject = async (path: string, name: string): Promise<StoredObject | null> => {
  const found = await stat(path).catch(onCode(null, 'ENOENT', 'ELOOP'))
  return found?.isFile() === true ? { name, bytes: found.size, modified: found.mtimeMs } : null
}

class StoreDirectory {
  readonly path: string
  readonly #create: boolean
  readonly #isInStore: boolean

  constructor(path: string, create: boolean, isInStore = false) {
    this.path = resolve(path)
    this.#create = create
    this.#isInStore = isInStore
  }

  /** Returns the path of an object's file. */
  at(name: string): string {
    return join(this.path, requireObjectName(name))
  }

  /** Returns whether the folder exists. If it is missing and kdr may not create it, throws `no-such-store`. */
  async exists(): Promise<boolean> {
    const found = await stat(this.path).catch(onCode(null, 'ENOENT')).catch(onFileError(this.path, 'look into'))
    if (found?.isDirectory() === true) return true
    if (found !== null) throw noSuchFolderError(this.path, 'it is not a folder')
    if (this.#create) return false
    throw noSuchFolderError(this.path)
  }

  /** Creates the store's folder if it is missing. */
  async make(): Promise<void> {
    if (await this.exists()) return
    if (this.#isInStore)
      await new StoreDirectory(dirname(this.path), false)
        .makeSubfolders(`${basename(this.path)}/`, false)
        .catch(onFileError(this.path, 'create'))
    const firstCreated = await mkdir(this.path, { recursive: true, mode: 0o700 }).catch(
      onFileError(this.path, 'create'),
    )
    if (firstCreated !== undefined)
      await fsyncDirectory(dirname(firstCreated)).catch(onFileError(dirname(firstCreated), 'write to'))
  }

  /**
   * Creates the subfolders that `name` needs, and returns who may read the file itself. If the store's folder is setgid
   * and its group may read it, they get that group's permissions. Otherwise only their owner has access.
   */
  async makeSubfolders(name: string, forGroup: boolean): Promise<GroupAccess | null> {
    const { mode, gid } = await stat(this.path)
    const isSetgid = (mode & SETGID) !== 0
    const isReadable = (mode & constants.S_IRGRP) !== 0
    const folderMode = forGroup || (isSetgid && isReadable) ? 0o700 | (mode & (SETGID | constants.S_IRWXG)) : 0o700
    // A user outside the group would clear the inherited setgid bit by changing the mode.
    const maySetMode = !isSetgid || process.getuid?.() === 0 || process.getgroups?.().includes(gid)
    let folder = this.path
    for (const part of name.split('/').slice(0, -1)) {
      folder = join(folder, part)
      if ((await mkdir(folder, { mode: folderMode }).catch(onCode(null, 'EEXIST'))) === null) continue
      // Set the mode again, because the umask may have removed some of its bits.
      if (maySetMode) await chmod(folder, folderMode).catch(() => {})
      await fsyncDirectory(dirname(folder))
    }
    return (folderMode & constants.S_IRGRP) === 0 ? null : { gid: isSetgid ? gid : OWN_GROUP }
  }

  /** Lists a subfolder of the store. The list is empty if the subfolder does not exist. */
  async entries(folder: string): Promise<readonly Dirent[]> {
    if (!(await this.exists())) return []
    return readdir(join(this.path, folder), { withFileTypes: true })
      .catch(onCode([], 'ENOENT'))
      .catch(onFileError(this.path, 'list'))
  }
}

async function* listObjects(
  folder: StoreDirectory,
  { prefix = '', after = '' },
  signal: AbortSignal,
): AsyncGenerator<StoredObject> {
  const subfolder = requirePrefixFolder(prefix)
  const entries = await folder.entries(subfolder)
  const names = entries
    .filter((entry) => entry.isFile() || entry.isSymbolicLink())
    .map((entry) => `${subfolder}${entry.name}`)
    .filter((name) => name.startsWith(prefix) && compareBytewise(name, after) > 0 && isValidObjectName(name))
    .sort(compareBytewise)
  for (const chunk of inChunks(names, STAT_CONCURRENCY)) {
    signal.throwIfAborted()
    const stats = chunk.map((name) => statObject(join(folder.path, name), name))
    yield* compact(await Promise.all(stats).catch(onFileError(folder.path, 'list')))
  }
}

/**
 * Opens an object's file. Throws `no-such-object` if the file is missing, or `no-such-store` if the whole folder is.
 */
const openObject = async (folder: StoreDirectory, where: string, name: string) => {
  const path = folder.at(name)
  const handle = await openRegularFile(path).catch(onCode(null, 'ENOENT')).catch(onFileError(path, 'read'))
  if (handle !== null) return { handle, path }
  await folder.exists()
  throw noSuchObjectError(where, name)
}

const removeObject = async (folder: StoreDirectory, name: string): Promise<void> => {
  const path = folder.at(name)
  try {
    await unlink(path)
  } catch (error) {
    // A missing file is no error, but `exists` throws if the whole store is missing.
    if (hasCode(error, 'ENOENT')) return void (await folder.exists())
    if (!hasCode(error, 'EPERM')) onFileError(path, 'remove')(error)
    throw new KdrError(`${path} cannot be removed: it is immutable, or belongs to another user`, {
      code: 'object-locked',
      exit: 'refused',
      hint: 'check its attributes (lsattr) and its owner',
      cause: error,
    })
  }
  // Sync each removal, so that a crash cannot bring this file back while a file that was removed later stays gone.
  await fsyncDirectory(dirname(path)).catch(onFileError(path, 'remove'))
}

/**
 * Removes the temporary files that unfinished writes have left, and returns their number. It takes only those that were
 * last written before `olderThan`, and whose final name matches `ours`.
 */
const removeTemporaryFiles = async (
  folder: StoreDirectory,
  { olderThan, ours }: UnfinishedWrites,
  signal: AbortSignal,
): Promise<number> => {
  let cleared = 0
  for (const { name } of await folder.entries('')) {
    signal.throwIfAborted()
    const path = join(folder.path, name)
    const finalName = parseTemporaryName(name)
    const found =
      finalName !== null && ours.test(finalName)
        ? await statObject(path, name).catch(onFileError(path, 'look at'))
        : null
    if (found === null || found.modified >= olderThan) continue
    await unlink(path).catch(onFileError(path, 'remove'))
    cleared += 1
  }
  return cleared
}

/** Opens a folder as a backup store. No file is touched until a method is called. */
export const openDirectoryStore = (options: DirectoryStoreOptions): BackupStore => {
  const { path, create = false, forGroup = false, isInStore = false } = options
  const folder = new StoreDirectory(path, create, isInStore)
  const locks = createDirectoryLocks(folder.path, () => folder.exists())
  const takeLock = async (key: string, holder: string, signal: AbortSignal, lease?: Millis) => {
    signal.throwIfAborted()
    await folder.make()
    return locks.take(key, holder, lease)
  }
  return {
    location: path,
    partLimit: MAX_DIRECTORY_PART_BYTES,
    chunkBytes: WRITE_CHUNK_BYTES,
    list: (query, signal) => listObjects(folder, query, signal),
    head: async (name, signal) => {
      signal.throwIfAborted()
      const filePath = folder.at(name)
      const found = await statObject(filePath, name).catch(onFileError(filePath, 'look at'))
      // `exists` throws if the whole store is missing, and not only this file.
      if (found === null) await folder.exists()
      return found
    },
    read: async (name, range, signal, into) => {
      signal.throwIfAborted()
      // Try direct I/O first. If it fails, the normal read below either works or gives a better error.
      const pages = await readRangeDirect(folder.at(name), range, into).catch(() => null)
      if (pages !== null) return pages
      const { handle, path: filePath } = await openObject(folder, path, name)
      return readFileExactly(handle, filePath, allocateRangeBuffer(range, into), range.start).finally(() =>
        handle.close(),
      )
    },
    stream: async function* (name, range, signal) {
      signal.throwIfAborted()
      const { handle, path: filePath } = await openObject(folder, path, name)
      try {
        yield* streamFileRange(handle, filePath, range, signal)
      } finally {
        await handle.close()
      }
    },
    close: async () => {},
    put: async (name, source, signal) => {
      signal.throwIfAborted()
      await locks.check()
      const filePath = folder.at(name)
      await folder.make()
      const readers = await folder.makeSubfolders(name, forGroup).catch(onFileError(path, 'write to'))
      return writeObjectAtomically(filePath, source, signal, readers)
    },
    remove: async (names, signal) => {
      for (const name of names) {
        signal.throwIfAborted()
        await locks.check()
        await removeObject(folder, name)
      }
    },
    removeUnfinished: (what, signal) => removeTemporaryFiles(folder, what, signal),
    lock: (key, holder, signal) => lockAfterLeases(() => takeLock(key, holder, signal), signal),
    lease: (key, holder, length, signal) => takeLock(key, holder, signal, length),
    isLeased: locks.isLeased,
  }
}
