// A folder as a backup store: each object is a file of the same name. Names with a leading dot belong to the store itself.
import type { Dirent } from 'node:fs'
import { mkdir, readdir, stat, unlink } from 'node:fs/promises'
import { dirname, join, resolve } from 'node:path'
import { KdrError } from '../../errors.ts'
import type { BackupStore, StoredObject } from '../../ports/backup-store.ts'
import type { Instant } from '../../units.ts'
import { isValidObjectName, requireObjectName } from '../stores/objects.ts'
import {
  fsyncDirectory,
  getSyscallErrorCode,
  noSuchFileError,
  noSuchFolderError,
  openRegularFile,
  parseTemporaryName,
  readFileRange,
  readRangeDirect,
  streamFileRange,
  toDirectoryStoreError,
  withDirectoryErrors,
  writeObjectAtomically,
} from './file-io.ts'
import { lockDirectoryStore } from './lock.ts'

export interface DirectoryStoreOptions {
  /** The path as the user typed it. */
  readonly path: string
  /** Whether the first write may create the folder; if not, it must exist. */
  readonly create?: boolean
}

const MIB = 1024 * 1024

/** File systems allow 2 TiB (ext3), 16 TiB (ext4) or more for a file. */
const MAX_PART_BYTES = 1024 * 1024 * MIB
/** Larger direct I/O writes are hardly faster. */
const WRITE_CHUNK_BYTES = 8 * MIB

/** Over a network, each stat takes a while. */
const STAT_CONCURRENCY = 64

const compareBytewise = (one: string, other: string): number => Buffer.compare(Buffer.from(one), Buffer.from(other))

const statObject = async (path: string, name: string): Promise<StoredObject | null> => {
  try {
    const found = await stat(path)
    return found.isFile() ? { name, bytes: found.size, modified: found.mtimeMs } : null
  } catch (error) {
    if (getSyscallErrorCode(error) === 'ENOENT' || getSyscallErrorCode(error) === 'ELOOP') return null
    throw error
  }
}

class StoreDirectory {
  readonly path: string
  readonly #create: boolean

  constructor(path: string, create: boolean) {
    this.path = resolve(path)
    this.#create = create
  }

  at(name: string): string {
    return join(this.path, requireObjectName(name))
  }

  /** Whether the folder exists. Throws `no-such-store` unless it may be created. */
  async exists(): Promise<boolean> {
    const found = await withDirectoryErrors(this.path, 'look into', () =>
      stat(this.path).catch((error: unknown) => {
        if (getSyscallErrorCode(error) === 'ENOENT') return null
        throw error
      }),
    )
    if (found?.isDirectory() === true) return true
    if (found !== null) throw noSuchFolderError(this.path, 'it is not a folder')
    if (this.#create) return false
    throw noSuchFolderError(this.path)
  }

  /** Creates the store's folder if missing, and the folder inside it for `name`. */
  async make(name: string): Promise<void> {
    const folder = dirname(this.at(name))
    if ((await this.exists()) && folder === this.path) return
    const first = await withDirectoryErrors(this.path, 'create', () => mkdir(folder, { recursive: true, mode: 0o700 }))
    if (first !== undefined) await withDirectoryErrors(dirname(first), 'write to', () => fsyncDirectory(dirname(first)))
  }

  /** Entries of one folder inside it; empty where that does not exist. */
  async entries(folder: string): Promise<readonly Dirent[]> {
    if (!(await this.exists())) return []
    try {
      return await readdir(join(this.path, folder), { withFileTypes: true })
    } catch (error) {
      if (getSyscallErrorCode(error) === 'ENOENT') return []
      throw toDirectoryStoreError(error, this.path, 'list')
    }
  }
}

async function* listObjects(folder: StoreDirectory, prefix: string, signal: AbortSignal): AsyncGenerator<StoredObject> {
  const inside = prefix.slice(0, prefix.lastIndexOf('/') + 1)
  if (inside !== '') requireObjectName(inside.slice(0, -1))
  const entries = await folder.entries(inside)
  const names = entries
    .filter((entry) => entry.isFile() || entry.isSymbolicLink())
    .map((entry) => `${inside}${entry.name}`)
    .filter((name) => name.startsWith(prefix) && isValidObjectName(name))
    .sort(compareBytewise)
  for (let at = 0; at < names.length; at += STAT_CONCURRENCY) {
    signal.throwIfAborted()
    const found = await withDirectoryErrors(folder.path, 'list', () =>
      Promise.all(names.slice(at, at + STAT_CONCURRENCY).map((name) => statObject(join(folder.path, name), name))),
    )
    for (const each of found) if (each !== null) yield each
  }
}

/** Throws `no-such-object` where there is no such file, `no-such-store` where there is no folder at all. */
const openObject = async (folder: StoreDirectory, where: string, name: string) => {
  const path = folder.at(name)
  const handle = await openRegularFile(path).catch((error: unknown) => {
    if (getSyscallErrorCode(error) === 'ENOENT') return null
    throw toDirectoryStoreError(error, path, 'read')
  })
  if (handle !== null) return { handle, path }
  await folder.exists()
  throw noSuchFileError(where, name)
}

const removeObject = async (folder: StoreDirectory, name: string): Promise<void> => {
  const path = folder.at(name)
  try {
    await unlink(path)
  } catch (error) {
    if (getSyscallErrorCode(error) === 'ENOENT') return void (await folder.exists())
    if (getSyscallErrorCode(error) !== 'EPERM') throw toDirectoryStoreError(error, path, 'remove')
    throw new KdrError(`${path} cannot be removed: it is immutable, or belongs to another user`, {
      code: 'object-locked',
      exit: 'refused',
      hint: 'check its attributes (lsattr) and its owner',
      cause: error,
    })
  }
  // So that after a crash, files come back only in the reverse order of their removal.
  await withDirectoryErrors(path, 'remove', () => fsyncDirectory(dirname(path)))
}

const clearTemporaryFiles = async (
  folder: StoreDirectory,
  { olderThan, ours }: { readonly olderThan: Instant; readonly ours: RegExp },
  signal: AbortSignal,
): Promise<number> => {
  let cleared = 0
  for (const { name } of await folder.entries('')) {
    signal.throwIfAborted()
    const path = join(folder.path, name)
    const finalName = parseTemporaryName(name)
    const found = finalName !== null && ours.test(finalName) ? await withDirectoryErrors(path, 'look at', () => statObject(path, name)) : null
    if (found === null || found.modified >= olderThan) continue
    await withDirectoryErrors(path, 'remove', () => unlink(path))
    cleared += 1
  }
  return cleared
}

/** Touches no file until a method is called. */
export const openDirectoryStore = ({ path, create = false }: DirectoryStoreOptions): BackupStore => {
  const folder = new StoreDirectory(path, create)
  return {
    location: path,
    partLimit: MAX_PART_BYTES,
    chunkBytes: WRITE_CHUNK_BYTES,
    list: ({ prefix = '' }, signal) => listObjects(folder, prefix, signal),
    head: async (name, signal) => {
      signal.throwIfAborted()
      const at = folder.at(name)
      const found = await withDirectoryErrors(at, 'look at', () => statObject(at, name))
      if (found === null) await folder.exists()
      return found
    },
    read: async (name, range, signal, into) => {
      signal.throwIfAborted()
      // After any error here, the normal read below reports it better.
      const pages = await readRangeDirect(folder.at(name), range, into).catch(() => null)
      if (pages !== null) return pages
      const { handle, path: at } = await openObject(folder, path, name)
      return readFileRange(handle, at, range, into).finally(() => handle.close())
    },
    stream: async function* (name, range, signal) {
      signal.throwIfAborted()
      const { handle, path: at } = await openObject(folder, path, name)
      try {
        yield* streamFileRange(handle, at, range, signal)
      } finally {
        await handle.close()
      }
    },
    close: async () => {},
    put: async (name, source, signal) => {
      signal.throwIfAborted()
      await folder.make(name)
      return writeObjectAtomically(folder.at(name), source, signal)
    },
    remove: async (names, signal) => {
      for (const name of names) {
        signal.throwIfAborted()
        await removeObject(folder, name)
      }
    },
    removeUnfinished: (what, signal) => clearTemporaryFiles(folder, what, signal),
    lock: async (key, holder, signal) => {
      signal.throwIfAborted()
      await folder.make('lock')
      return lockDirectoryStore(folder.path, key, holder)
    },
  }
}
