// Notices a backup store that hangs. A request to such a store fails only after all its retries, which takes over a
// minute, and a request to a hung network folder never fails. The duration of a backup proves nothing, because an
// upload may just be slow. So while a backup is late, kdr asks the store a small question, and times the answer.
import type { Message } from '../../model/advice.ts'
import type { BackupStoreReader } from '../../ports/backup-store.ts'
import type { Clock } from '../../ports/clock.ts'
import { formatDuration, type Millis, seconds } from '../../units.ts'
import { repeatEvery, withOwnSignal } from './protector.ts'
import type { ProtectStatus } from './status.ts'

/** A backup is late this long after it was due. */
const LATE_AFTER_MS = seconds(5)
const ANSWER_TIMEOUT_MS = seconds(10)
/** No object has this name. Any answer will do, also an error. */
const PROBE_NAME = 'kdr-protect-probe'

interface StoreWatchSetup {
  readonly store: Pick<BackupStoreReader, 'location' | 'head'>
  readonly clock: Clock
  /** The time between two backups. */
  readonly every: Millis
}

/** Asks the store once, and keeps the problem `store` up to date until it answers. */
const probeStore = async ({ store, clock }: StoreWatchSetup, status: ProtectStatus, answered: AbortController) => {
  const { signal } = answered
  const stopWaiting = () => answered.abort()
  store.head(PROBE_NAME, signal).then(stopWaiting, stopWaiting)

  // An error of the store says more than its silence, so the watch neither replaces nor clears one.
  let ownProblem: Message | undefined
  const hasOtherProblem = () => ![undefined, ownProblem].includes(status.problems.get('store')?.text)
  for (let waited = ANSWER_TIMEOUT_MS; ; waited += ANSWER_TIMEOUT_MS) {
    await clock.sleep(ANSWER_TIMEOUT_MS, signal).catch(() => {})
    if (signal.aborted) return { mayClear: !hasOtherProblem() }
    if (hasOtherProblem()) continue
    ownProblem = `${store.location} has not answered for ${formatDuration(waited)}`
    status.setProblem('store', ownProblem)
  }
}

/** Watches the store until the signal aborts. It sends no request while the backups are on time. */
export const watchStore = async (setup: StoreWatchSetup, status: ProtectStatus, signal: AbortSignal): Promise<void> => {
  const { clock, every } = setup
  const isLate = () => status.moment === null || clock.now() - status.moment.at > every + LATE_AFTER_MS
  const probe = async (): Promise<void> => {
    const { mayClear } = await withOwnSignal(signal, (own) => probeStore(setup, status, own))
    if (mayClear && !signal.aborted) status.clearProblem('store')
  }
  await repeatEvery(clock, ANSWER_TIMEOUT_MS, probe, signal, isLate).catch((error: unknown) => {
    if (!signal.aborted) throw error
  })
}
