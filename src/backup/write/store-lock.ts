// The lock of a backup store, and waiting for a lock: that of a killed kdr outlives it by minutes.
import { KdrError } from '../../errors.ts'
import { formatDuration, type Millis, minutes, seconds } from '../../units.ts'
import type { BackupEventListener, CreateBackupPorts } from '../create/options.ts'

/** The lock of a store, for creating and deleting backups. */
export const BACKUP_STORE_LOCK_KEY = 'backups'

export const STALE_LOCK_TIMEOUT_MS: Millis = minutes(3)
const RETRY_DELAY_MS: Millis = seconds(5)

interface StoreLockRequest {
  readonly key: string
  readonly holder: string
  readonly timeout: Millis
}

/** Throws `store-locked` after the timeout. */
export const waitForStoreLock = async (
  { store, clock }: Pick<CreateBackupPorts, 'store' | 'clock'>,
  { key, holder, timeout }: StoreLockRequest,
  report: BackupEventListener,
  signal: AbortSignal,
) => {
  const deadline = clock.monotonic() + timeout
  for (let reported = false; ; reported = true) {
    try {
      return await store.lock(key, holder, signal)
    } catch (error) {
      if (!(error instanceof KdrError) || error.code !== 'store-locked' || clock.monotonic() >= deadline) throw error
      if (!reported) report({ type: 'note', text: `${error.message}; kdr waits up to ${formatDuration(timeout)}` })
      await clock.sleep(RETRY_DELAY_MS, signal)
    }
  }
}
