// Notices a backup store that hangs. A request to such a store fails only after all its retries, which takes over a
// minute, and a request to a hung network folder never fails. The duration of a backup proves nothing, because an
// upload may just be slow. So while a backup is late, kdr asks the store a small question, and times the answer.
import { errorText } from '../../errors.ts'
import type { Message } from '../../model/advice.ts'
import type { BackupStoreReader } from '../../ports/backup-store.ts'
import type { Clock } from '../../ports/clock.ts'
import { formatDuration, type Millis, seconds } from '../../units.ts'
import { repeatEvery, withOwnSignal } from './protector.ts'
import type { ProtectStatus } from './status.ts'

/** A backup is late this long after it was due. */
const LATE_AFTER_MS = seconds(5)
const STORE_ANSWER_TIMEOUT_MS = seconds(10)
/** No object has this name. */
const PROBE_NAME = 'kdr-protect-probe'

interface StoreWatchSetup {
  readonly store: Pick<BackupStoreReader, 'location' | 'head'>
  readonly clock: Clock
  /** The time between two backups. */
  readonly every: Millis
}

/** Asks the store once, and calls `onSilence` now and then until it answers. Returns the request's error, or null. */
const pingStore = async (
  { store, clock }: StoreWatchSetup,
  onSilence: (text: Message) => void,
  ended: AbortController,
): Promise<Message | null> => {
  const { signal } = ended
  let failure: Message | null = null
  store
    .head(PROBE_NAME, signal)
    .catch((error: unknown) => {
      failure = errorText(error)
    })
    .finally(() => ended.abort())

  for (let waited = STORE_ANSWER_TIMEOUT_MS; ; waited += STORE_ANSWER_TIMEOUT_MS) {
    await clock.sleep(STORE_ANSWER_TIMEOUT_MS, signal).catch(() => {})
    if (signal.aborted) return failure
    onSilence(`${store.location} has not answered for ${formatDuration(waited)}`)
  }
}

/** Watches the store until the signal aborts. It sends no request while the backups are on time. */
export const watchStore = async (setup: StoreWatchSetup, status: ProtectStatus, signal: AbortSignal): Promise<void> => {
  const { clock, every } = setup
  const isLate = () => status.moment === null || clock.now() - status.moment.at > every + LATE_AFTER_MS

  // An error that another task has met says more than silence, so the watch neither replaces nor clears one.
  let ownProblem: Message | null = null
  const hasOwnProblem = () => status.problems.get('store')?.text === ownProblem
  const report = (text: Message): void => {
    if (status.problems.has('store') && !hasOwnProblem()) return
    ownProblem = text
    status.setProblem('store', text)
  }

  // Only a request that has worked, or a new backup, shows that the store works again.
  const check = async (): Promise<void> => {
    const failure = isLate() ? await withOwnSignal(signal, (own) => pingStore(setup, report, own)) : null
    if (signal.aborted || !hasOwnProblem()) return
    if (failure === null) status.clearProblem('store')
    else report(failure)
  }
  await repeatEvery(clock, STORE_ANSWER_TIMEOUT_MS, check, signal, () => isLate() || hasOwnProblem()).catch(
    (error: unknown) => {
      if (!signal.aborted) throw error
    },
  )
}
