// Allows one holder at a time for changes to a folder, with a lock file that is created whole and exclusively. Age alone never
// frees a lock, because many machines may share the folder. It is free only if its process ran on this machine and is gone.
import { createHash, randomBytes } from 'node:crypto'
import { constants } from 'node:fs'
import { copyFile, link, open, readFile, rename, unlink } from 'node:fs/promises'
import { join } from 'node:path'
import * as v from 'valibot'
import { KdrError } from '../../errors.ts'
import { formatInstant } from '../../units.ts'
import { openSystemProcesses } from '../system/process-mark.ts'
import { getSyscallErrorCode, NO_HARD_LINK_CODES, withDirectoryErrors } from './file-io.ts'

const DirectoryLockOwner = v.object({
  id: v.string(),
  holder: v.string(),
  user: v.string(),
  host: v.string(),
  machine: v.string(),
  namespace: v.string(),
  boot: v.string(),
  pid: v.number(),
  processStart: v.string(),
  since: v.number(),
})
type DirectoryLockOwner = v.InferOutput<typeof DirectoryLockOwner>

const readLockFile = async (path: string): Promise<DirectoryLockOwner | null> => {
  const text = await readFile(path, 'utf8').catch((error: unknown) => {
    if (getSyscallErrorCode(error) === 'ENOENT') return null
    throw error
  })
  if (text === null) return null
  try {
    const parsed = v.safeParse(DirectoryLockOwner, JSON.parse(text))
    if (parsed.success) return parsed.output
  } catch {
    // Continues below: an unreadable lock is still a lock.
  }
  throw new KdrError(`the lock file ${path} cannot be read`, {
    code: 'store-locked',
    exit: 'locked',
    hint: 'make sure that no kdr works on this store, then remove that file',
  })
}

const storeLockedError = (path: string, holder: DirectoryLockOwner): KdrError =>
  new KdrError(`the store is locked by ${holder.holder} (${holder.user}@${holder.host}, pid ${holder.pid}, since ${formatInstant(holder.since)})`, {
    code: 'store-locked',
    exit: 'locked',
    hint: `wait for it; once you are sure that it no longer runs, remove ${path}`,
  })

const createRandomId = (): string => randomBytes(6).toString('hex')

const writeLockFile = async (path: string, holder: DirectoryLockOwner): Promise<void> => {
  const handle = await open(path, 'wx', 0o600)
  await handle.writeFile(JSON.stringify(holder)).finally(() => handle.close())
}

/**
 * The file is whole when its name appears. Without hard links it may be seen half-written, but a half lock also makes others
 * refuse. Its temporary name has the ending of other temporary files, so that leftovers of a crash are removed with those.
 */
const tryCreateLockFile = async (path: string, holder: DirectoryLockOwner): Promise<boolean> => {
  const temporary = `${path}.partial-${createRandomId()}`
  try {
    await writeLockFile(temporary, holder)
    await link(temporary, path).catch((error: unknown) => {
      if (!NO_HARD_LINK_CODES.has(getSyscallErrorCode(error) ?? '')) throw error
      return writeLockFile(path, holder)
    })
    return true
  } catch (error) {
    if (getSyscallErrorCode(error) === 'EEXIST') return false
    throw error
  } finally {
    await unlink(temporary).catch(() => {})
  }
}

/** Renames the stale lock, which only one of several kdr processes can do. If the renamed file is another lock, kdr puts it back. */
const removeStaleLock = async (path: string, stale: DirectoryLockOwner): Promise<void> => {
  const aside = `${path}.partial-${createRandomId()}`
  try {
    await rename(path, aside)
  } catch (error) {
    if (getSyscallErrorCode(error) === 'ENOENT') return
    throw error
  }
  // A half-written lock also has an owner. Without hard links, kdr copies it back, and never over another lock.
  const found = await readLockFile(aside).catch(() => null)
  if (found?.id !== stale.id)
    await link(aside, path).catch(async (error: unknown) => {
      // Another kdr took the name in between: report the former holder, which may still run.
      if (getSyscallErrorCode(error) === 'EEXIST') throw storeLockedError(path, found ?? stale)
      await copyFile(aside, path, constants.COPYFILE_EXCL)
    })
  await unlink(aside)
}

const acquireLockFile = async (path: string, owner: DirectoryLockOwner): Promise<void> => {
  const before = await readLockFile(path)
  if (before !== null && !openSystemProcesses().isGone(before)) throw storeLockedError(path, before)
  if (before !== null) await removeStaleLock(path, before)
  if (!(await tryCreateLockFile(path, owner))) throw storeLockedError(path, (await readLockFile(path)) ?? before ?? owner)
}

/**
 * Throws `store-locked` (exit 8) with the holder's name, `store-denied`, `store-full`. Needs no renewal:
 * the process itself proves that the lock is held.
 */
export const lockDirectoryStore = async (folder: string, key: string, holder: string): Promise<{ release(): Promise<void> }> => {
  const plain = /^\w[\w.-]{0,99}$/.test(key) ? key : createHash('sha256').update(key).digest('hex').slice(0, 32)
  const path = join(folder, `.kdr-${plain}.lock`)
  const owner: DirectoryLockOwner = { id: createRandomId(), holder, ...openSystemProcesses().own, since: Date.now() }
  await withDirectoryErrors(folder, 'lock', () => acquireLockFile(path, owner))
  const release = async (): Promise<void> => {
    if ((await readLockFile(path))?.id === owner.id) await unlink(path)
  }
  return { release: () => withDirectoryErrors(folder, 'unlock', release) }
}
