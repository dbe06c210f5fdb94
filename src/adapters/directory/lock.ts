// Lock files for a backup store that is a folder, so that only one kdr changes it at a time.
//
// Many machines may share the folder. So kdr takes over an ordinary lock only if the owner's process ran on this
// machine and has ended. A lease is a lock with a duration, which its owner renews by touching the file. kdr also takes
// over a lease whose file has not been touched for that duration. The waiting kdr measures this time itself, so the
// clocks of the machines need not agree.
import { randomBytes } from 'node:crypto'
import { stat, utimes } from 'node:fs/promises'
import { join } from 'node:path'
import * as v from 'valibot'
import { onCode } from '../../errors.ts'
import type { StoreLease } from '../../ports/backup-store.ts'
import type { Millis } from '../../units.ts'
import { lockLostError, RENEWALS_PER_LEASE, storeLockedError, toLockName } from '../stores/objects.ts'
import { openLockFile } from '../system/lock-file.ts'
import { openSystemProcesses } from '../system/process-mark.ts'
import { onFileError } from './file-io.ts'

const ownerSchema = v.object({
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
  lease: v.optional(v.number()),
})
type DirectoryLockOwner = v.InferOutput<typeof ownerSchema>

const openStoreLockFile = (path: string) =>
  openLockFile(path, {
    schema: ownerSchema,
    identity: 'id',
    worksWithoutLinks: true,
    unreadable: { code: 'store-locked', hint: 'make sure that no kdr works on this store, then remove that file' },
    lockedError: (owner) =>
      storeLockedError('the store', owner, `wait for it; once you are sure that it no longer runs, remove ${path}`),
  })

/**
 * Returns the functions that take and check the locks of one store. `requireFolder` must throw if the folder is gone.
 */
export const createDirectoryLocks = (folder: string, requireFolder: () => Promise<unknown>) => {
  const leases = new Set<StoreLease>()
  /** For each lock file, its last renewal and when this kdr first saw that. */
  const watched = new Map<string, { readonly renewal: string; readonly since: Millis }>()

  const locate = (key: string): string => join(folder, `.kdr-${toLockName(key)}.lock`)

  /** Returns the id of the lock's owner if its lease has run out, and null otherwise. */
  const findExpiredOwner = async (path: string): Promise<string | null> => {
    const owner = await openStoreLockFile(path).read()
    if (owner?.lease === undefined) return null
    // This text changes whenever the lease is renewed or gets another owner.
    const renewal = `${owner.id} ${(await stat(path).catch(onCode(null, 'ENOENT')))?.mtimeMs}`
    const previous = watched.get(path)
    if (previous?.renewal === renewal) return performance.now() - previous.since > owner.lease ? owner.id : null
    watched.set(path, { renewal, since: performance.now() })
    return null
  }

  /** Touches the lock file. Throws `store-locked` if the file is gone or names another owner. */
  const renew = async (path: string, { id }: DirectoryLockOwner): Promise<void> => {
    const owner = await openStoreLockFile(path).read().catch(onFileError(folder, 'lock'))
    if (owner?.id === id) return utimes(path, new Date(), new Date()).catch(onFileError(folder, 'lock'))
    await requireFolder()
    throw lockLostError(owner === null ? `${path} is gone` : storeLockedError('the store', owner, '').message)
  }

  return {
    /** Throws `store-locked` if this process has lost one of its leases. */
    check: async (): Promise<void> => {
      for (const lease of leases) await lease.check()
    },
    /** Goes by the clock of the owner's machine, which is good enough for an answer that takes no lock. */
    isLeased: async (key: string): Promise<boolean> => {
      const owner = await openStoreLockFile(locate(key)).read().catch(onFileError(folder, 'read'))
      if (owner?.lease === undefined || openSystemProcesses().isGone(owner)) return false
      const file = await stat(locate(key)).catch(onCode(null, 'ENOENT'))
      return file !== null && Date.now() - file.mtimeMs <= owner.lease
    },
    /**
     * Takes a lock. With `lease`, the lock is a lease of that duration and is renewed in the background. Throws
     * `store-locked` (exit 8) with the current holder's name, `store-denied` or `store-full`.
     */
    take: async (key: string, holder: string, lease?: Millis): Promise<StoreLease> => {
      const path = locate(key)
      const file = openStoreLockFile(path)
      const processes = openSystemProcesses()
      const id = randomBytes(6).toString('hex')
      const expiredOwnerId = await findExpiredOwner(path).catch(onFileError(folder, 'lock'))
      const owner = await file
        .acquire(
          (previous) => previous.id === expiredOwnerId || processes.isGone(previous),
          () => ({ id, holder, ...processes.own, since: Date.now(), lease }),
        )
        .catch(onFileError(folder, 'lock'))

      const check = () => renew(path, owner)
      const timer =
        lease === undefined ? undefined : setInterval(() => check().catch(() => {}), lease / RENEWALS_PER_LEASE).unref()
      const lock: StoreLease = {
        check,
        release: () => {
          clearInterval(timer)
          leases.delete(lock)
          return file.release(owner).catch(onFileError(folder, 'unlock'))
        },
      }
      if (lease !== undefined) leases.add(lock)
      return lock
    },
  }
}
