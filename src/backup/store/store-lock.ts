// Takes the locks of a backup store, and waits for them. The lock of a killed kdr outlives it by minutes. A store has
// these locks:
//
// - `backups` is taken to create or delete backups, and is the only lock that an older kdr knows. Its holder also
//   removes unfinished files, but only those whose name has a time in whole seconds: `full_backup_20261123_031500`.
// - `protect` is the lease of kdr protect. The names of its archives have milliseconds, so a holder of `backups` never
//   uses or removes them. That lets kdr protect write while another kdr makes a full backup or deletes old ones.
// - To delete, kdr protect also takes `backups`, as a lease. It never waits for that lock, but other commands do.
// - `merges` is the lease of a merge, whose archives have a number after the time in their names. A merge also takes
//   `backups` to write the manifest file that makes its archive a backup.
import { errorMessage, hasCode, onCode } from '../../errors.ts'
import type { BackupStore } from '../../ports/backup-store.ts'
import type { Clock } from '../../ports/clock.ts'
import { firstTimeOnly, retry } from '../../ports/retry.ts'
import { formatDuration, formatInstant, type Instant, type Millis, minutes, seconds } from '../../units.ts'

/** The lock of a store, for creating and deleting backups. */
export const BACKUP_STORE_LOCK_KEY = 'backups'

export const PROTECT_LEASE_KEY = 'protect'

/** Returns the name for a backup of kdr protect, such as `incremental_backup_20261123_031500123`. */
export const buildProtectBackupName = (type: 'full' | 'incremental', at: Instant): string =>
  `${type}_backup_${formatInstant(at)
    .replaceAll(/[-:.Z]/g, '')
    .replace('T', '_')}`

export const STALE_LOCK_TIMEOUT_MS: Millis = minutes(3)
const STORE_LOCK_RETRY_DELAY_MS: Millis = seconds(5)

interface LockWaitNote {
  readonly type: 'note'
  readonly text: string
}

export interface StoreLockRequest {
  readonly holder: string
  /** The lock to take. The default is the lock of the whole store. */
  readonly key?: string
  /** Takes the lock as a lease of this length. */
  readonly lease?: Millis
  /** Makes kdr wait for another holder, instead of failing. The default timeout outlasts the lock of a killed kdr. */
  readonly wait?: { readonly clock: Clock; readonly report: (note: LockWaitNote) => void; readonly timeout?: Millis }
}

const acquireStoreLock = (
  store: BackupStore,
  { holder, key = BACKUP_STORE_LOCK_KEY, lease, wait }: StoreLockRequest,
  signal: AbortSignal,
) => {
  const lock = () => (lease === undefined ? store.lock(key, holder, signal) : store.lease(key, holder, lease, signal))
  if (wait === undefined) return lock()

  const { clock, report, timeout = STALE_LOCK_TIMEOUT_MS } = wait
  const onWait = firstTimeOnly((error) =>
    report({ type: 'note', text: `${errorMessage(error)}; kdr waits up to ${formatDuration(timeout)}` }),
  )

  return retry(clock, lock, {
    when: (error) => hasCode(error, 'store-locked'),
    every: STORE_LOCK_RETRY_DELAY_MS,
    timeout,
    signal,
    onWait,
  })
}

/** Runs `work` under the lock. Throws `store-locked` (exit 8). */
export const withStoreLock = async <T>(
  store: BackupStore,
  request: StoreLockRequest,
  signal: AbortSignal,
  work: () => Promise<T>,
): Promise<T> => {
  const lock = await acquireStoreLock(store, request, signal)
  return work().finally(() => lock.release())
}

/**
 * Runs `work`, which must only delete, under the lock of the store, and passes it the store object that it must use. A
 * full store has no room for the lock file, but then no other kdr can take the lock either. The deletions then begin
 * without the lock, and take it as soon as they have made room.
 */
export const withDeletionLock = async <T>(
  store: BackupStore,
  request: StoreLockRequest,
  signal: AbortSignal,
  work: (store: BackupStore) => Promise<T>,
): Promise<T> => {
  const tryLock = (stop: AbortSignal) => acquireStoreLock(store, request, stop).catch(onCode(null, 'store-full'))
  let lock = await tryLock(signal)
  const remove: BackupStore['remove'] = async (names, stop, how) => {
    lock ??= await tryLock(stop)
    return store.remove(names, stop, how)
  }
  return work({ ...store, remove }).finally(() => lock?.release())
}
