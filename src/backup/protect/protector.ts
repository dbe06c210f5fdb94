// The main loop of kdr protect. It waits for its lease, which lets only one such process work on a backup store. Then
// it runs its tasks side by side until it is stopped or loses the lease. No error of the cluster or the store ends the
// loop: the task is reported as failing, and tried again. Only a wrong set-up does, such as a missing key.

import { setMaxListeners } from 'node:events'
import { errorMessage, errorText, hasCode } from '../../errors.ts'
import type { StoreLease } from '../../ports/backup-store.ts'
import type { Clock } from '../../ports/clock.ts'
import { poll } from '../../ports/retry.ts'
import { type Millis, minutes, seconds } from '../../units.ts'
import { cleanUpKilledBackups } from '../create/create-backup.ts'
import type { BackupEvent } from '../create/options.ts'
import { updateStoreIndex } from '../read/catalog.ts'
import { writeSavedSurvey } from '../store/saved-surveys.ts'
import { PROTECT_LEASE_KEY } from '../store/store-lock.ts'
import { BackupRounds } from './backup-rounds.ts'
import { createCachedStore } from './cached-store.ts'
import { OpenedTopicsBackup } from './opened-topics.ts'
import { ChainRenewer } from './renew-chain.ts'
import { createStandbyCheck } from './standby.ts'
import type { ProtectSetup, ProtectStatus, ProtectTask } from './status.ts'
import { hasElapsed } from './status.ts'
import { ProtectedStoreView } from './store-view.ts'
import { StoreUpkeep } from './upkeep.ts'
import { ChainVerifier } from './verify-chain.ts'

/**
 * The limits for the duration of the lease, which is otherwise twice the interval between backups. After a kill, a kdr
 * protect on another machine has to wait that long.
 */
const MIN_LEASE_MS = seconds(12)
const MAX_LEASE_MS = seconds(20)
const STANDBY_POLL_MS = seconds(1)
/**
 * Matches the files of the backups that kdr protect writes. It does not match merged archives, because the merge code
 * removes its own leftovers.
 */
const OWN_FILE_PATTERN = /^(?:full|incremental)_backup_\d{8}_\d{9}\./

/** Creates the tasks of one process, which share one cached view of the store. */
export const createProtectTasks = (given: ProtectSetup, status: ProtectStatus) => {
  const store = createCachedStore(given.ports.store, given.ports.clock)
  const setup = { ...given, ports: { ...given.ports, store } }
  const view = new ProtectedStoreView(store, setup.options.encryption)
  const rounds = new BackupRounds(setup, status, view)

  return {
    setup,
    status,
    view,
    rounds,
    opened: new OpenedTopicsBackup(setup, status),
    verifier: new ChainVerifier(setup, status, view),
    renewer: new ChainRenewer(setup, status, view),
    upkeep: new StoreUpkeep(setup, status, view, () => rounds.clusterId),
  }
}

type ProtectorContext = ReturnType<typeof createProtectTasks>

/**
 * Runs `work` with a new signal that is aborted when `parent` is. The parent signal lives for months, so using it
 * directly would keep everything in memory that was ever derived from it.
 */
export const withOwnSignal = async <T>(parent: AbortSignal, work: (own: AbortController) => Promise<T>): Promise<T> => {
  parent.throwIfAborted()
  const own = new AbortController()
  setMaxListeners(0, own.signal)
  const onAbort = () => own.abort(parent.reason)
  parent.addEventListener('abort', onAbort, { once: true })
  return work(own).finally(() => parent.removeEventListener('abort', onAbort))
}

/**
 * Runs a task once, records its outcome in `status`, and returns whether it worked. Throws only the signal's reason.
 */
export const attemptTask = async (
  status: ProtectStatus,
  task: ProtectTask,
  work: (signal: AbortSignal) => Promise<unknown>,
  signal: AbortSignal,
): Promise<boolean> => {
  try {
    await withOwnSignal(signal, (own) => work(own.signal))
    status.clearProblem(task)
    return true
  } catch (error) {
    signal.throwIfAborted()
    status.setProblem(task, errorText(error))
    return false
  }
}

/**
 * Runs `work` with `interval` from one start to the next, and pauses while `isDue` is false. Only the signal ends it.
 */
export const repeatEvery = (
  clock: Clock,
  interval: Millis,
  work: () => Promise<unknown>,
  signal: AbortSignal,
  isDue = () => true,
) => {
  const pass = async (): Promise<Millis> => {
    if (!isDue()) return Math.min(interval, seconds(1))
    const began = clock.monotonic()
    await work()
    return interval - (clock.monotonic() - began)
  }
  return poll(clock, pass, { until: () => false, every: (_, pause) => Math.max(0, pause), signal })
}

/**
 * Waits until this process has the lease. Meanwhile, it reads from the store how recent the last good backup is, for
 * the health check. Throws `store-unfit` if kdr cannot work with this store, and `store-locked` if the holder of the
 * lease protects another cluster.
 */
const waitForLease = async ({ setup, status, rounds, view }: ProtectorContext, signal: AbortSignal) => {
  const { ports, options, schedule } = setup
  const requireSameCluster = createStandbyCheck(setup, view)
  const { store, clock } = ports
  const leaseDuration = Math.min(MAX_LEASE_MS, Math.max(MIN_LEASE_MS, 2 * schedule.every))
  let observedAt = Number.NEGATIVE_INFINITY

  const tryLease = async (): Promise<StoreLease | null> => {
    let refusal: unknown
    try {
      return await withOwnSignal(signal, (own) =>
        store.lease(PROTECT_LEASE_KEY, options.holder, leaseDuration, own.signal),
      )
    } catch (error) {
      if (signal.aborted || hasCode(error, 'store-unfit')) throw error
      if (!hasCode(error, 'store-locked')) {
        status.moment = null
        status.setProblem('store', errorText(error))
        return null
      }
      refusal = error
    }
    if (status.state !== 'standby') status.log('info', `waiting to take over: ${errorMessage(refusal)}`)
    status.state = 'standby'
    if (clock.monotonic() - observedAt < schedule.every) return null

    observedAt = clock.monotonic()
    await attemptTask(status, 'store', (own) => rounds.observeStore(own), signal)
    await withOwnSignal(signal, (own) => requireSameCluster(refusal, own.signal))
    return null
  }

  return (await poll(clock, tryLease, {
    until: (lease) => lease !== null,
    every: STANDBY_POLL_MS,
    signal,
  })) as StoreLease
}

/** Runs all tasks side by side, until `stop` is aborted: by the caller, the loss of the lease, or a missing key. */
const protectUnderLease = async (
  context: ProtectorContext,
  lease: StoreLease,
  stop: AbortController,
): Promise<void> => {
  const { setup, status, rounds, opened, verifier, renewer, upkeep } = context
  const { ports, options, schedule } = setup
  const { signal } = stop
  let [isTidy, mayMaintain, indexedAt] = [false, false, 0]
  const upkeepInterval = Math.min(minutes(1), 6 * schedule.every)

  /** Checks that this process still has the lease, cleans up after killed backups if needed, and reads the store. */
  const checkStore = async (taskSignal: AbortSignal): Promise<void> => {
    await lease.check().catch((error: unknown) => {
      status.moment = null
      if (hasCode(error, 'store-locked')) stop.abort(error)
      throw error
    })
    const report = (event: BackupEvent) => event.type === 'note' && status.log('info', event.text)

    // Do not clean up while the full backup of a new chain is running, because its files look like those of a killed
    // backup.
    if (!isTidy && !renewer.isRunning) {
      ports.store.forgetListing()
      await cleanUpKilledBackups({ options, ports, report, signal: taskSignal }, OWN_FILE_PATTERN)
      isTidy = true
    }

    await rounds.observeStore(taskSignal)
    if (!hasElapsed(ports.clock, indexedAt, upkeepInterval)) return
    indexedAt = ports.clock.now()
    await updateStoreIndex(ports.store, [], taskSignal)
  }

  const backUp = (taskSignal: AbortSignal): Promise<void> =>
    rounds.backUp(taskSignal).catch((error: unknown) => {
      if (hasCode(error, 'no-key')) stop.abort(error)
      throw error
    })

  const runRound = async (): Promise<void> => {
    const isStoreWorking = await attemptTask(status, 'store', checkStore, signal)
    // If the store has failed, an interrupted write may have left a file behind, so clean up again once it works.
    isTidy &&= isStoreWorking
    if (isStoreWorking) await attemptTask(status, 'backup', backUp, signal)
    mayMaintain = isStoreWorking && rounds.seesClusterData
  }

  // `repeatMaintenance` repeats a task, but only while the last round has seen the cluster with its data. Otherwise a
  // recovery may be reading the store, so kdr leaves it exactly as it is.
  const repeatMaintenance = (
    task: ProtectTask,
    interval: Millis,
    work: (taskSignal: AbortSignal) => Promise<unknown>,
  ) =>
    repeatEvery(
      ports.clock,
      interval,
      () => attemptTask(status, task, work, signal),
      signal,
      () => mayMaintain,
    )

  // Merges and deletions run less often, because each pass takes a lock, which costs more requests than the work
  // itself.
  const batchInterval = Math.min(minutes(5), 30 * schedule.every)
  const backUpOpened = () =>
    attemptTask(
      status,
      'backup of the opened topics',
      (taskSignal) => opened.backUp(rounds.openedTopics, taskSignal),
      signal,
    )
  // They take turns, because a prune would take the archive of a running merge for a damaged one.
  const mergeThenDelete = async (): Promise<void> => {
    const checkThenMerge = async (taskSignal: AbortSignal) => {
      await upkeep.checkListing(taskSignal)
      await upkeep.merge(rounds.clusterId, taskSignal)
    }
    await attemptTask(status, 'merge', checkThenMerge, signal)
    if (mayMaintain) await attemptTask(status, 'delete', (taskSignal) => upkeep.remove(taskSignal), signal)
  }
  await Promise.allSettled([
    repeatEvery(ports.clock, schedule.every, runRound, signal),
    repeatEvery(ports.clock, upkeepInterval, backUpOpened, signal),
    repeatMaintenance('survey', schedule.survey, async (taskSignal) =>
      writeSavedSurvey(
        ports.store,
        { ...(await setup.takeSurvey(taskSignal)), restorable: status.moment ?? undefined },
        taskSignal,
      ),
    ),
    repeatMaintenance('verify', upkeepInterval, (taskSignal) => verifier.verify(rounds.clusterId, taskSignal)),
    repeatMaintenance('renew', upkeepInterval, (taskSignal) => renewer.renew(rounds, taskSignal)),
    repeatEvery(ports.clock, batchInterval, mergeThenDelete, signal, () => mayMaintain),
  ])
}

/**
 * Runs kdr protect. Resolves once the signal is aborted and nothing is being written. Throws `no-key`, and the errors
 * of `waitForLease`.
 */
export const runProtector = async (setup: ProtectSetup, status: ProtectStatus, signal: AbortSignal): Promise<void> => {
  const context = createProtectTasks(setup, status)
  try {
    for (;;) {
      const lease = await waitForLease(context, signal)
      if (status.state === 'standby') status.log('info', 'taking over')
      status.state = 'active'
      const protect = async (stop: AbortController): Promise<void> => {
        await protectUnderLease(context, lease, stop)
        if (hasCode(stop.signal.reason, 'no-key')) throw stop.signal.reason
        if (!signal.aborted) status.log('warning', errorMessage(stop.signal.reason))
      }
      await withOwnSignal(signal, protect).finally(() => lease.release().catch(() => {}))
    }
  } catch (error) {
    if (!signal.aborted) throw error
  }
}
