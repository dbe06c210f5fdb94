// Pauses the workers of a sharded load while the run's lock is expired. The engine holds back only the requests of its
// own process, so the coordinator passes the pause on through the store.
import type { ClaimedRestoreShard, LoadWriteLease } from '../../../backup/restore/shard-lease.ts'
import { suppressUnhandledRejection } from '../../../ports/async.ts'
import type { WriteWorld } from '../../../ports/world.ts'
import { seconds } from '../../../units.ts'

const PAUSE_CHECK_INTERVAL_MS = seconds(1)

/**
 * Runs `work`, and meanwhile keeps the load paused exactly while the lock is expired. That also ends a pause which an
 * earlier process of the run has left. If the lock is lost or stays expired, this aborts `work` and throws.
 */
export const pauseWorkersWithLock = async (
  { clock, lock }: WriteWorld,
  lease: LoadWriteLease,
  claim: ClaimedRestoreShard,
  signal: AbortSignal,
  work: (signal: AbortSignal) => Promise<unknown>,
): Promise<void> => {
  if (lock === undefined) return void (await work(signal))
  const [finished, failed] = [new AbortController(), new AbortController()]
  const follow = async (): Promise<void> => {
    // The lease may not show a new marker, because its renewal needs the brokers too.
    let hasPaused = false
    for (;;) {
      lock.waitForRenewal().catch((error: unknown) => failed.abort(error))
      const isExpired = lock.isExpired()
      const isPaused: boolean = hasPaused || lease.load.pause?.isOn === true
      if (isExpired !== isPaused && (await claim.setPaused(isExpired))) hasPaused = isExpired
      await clock.sleep(PAUSE_CHECK_INTERVAL_MS, finished.signal)
    }
  }
  const following = suppressUnhandledRejection(follow())
  try {
    await work(AbortSignal.any([signal, failed.signal]))
  } catch (error) {
    failed.signal.throwIfAborted()
    throw error
  } finally {
    finished.abort()
    await following.catch(() => {})
  }
}
