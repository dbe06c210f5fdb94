// Shares a run with the team while it goes on: its lock and its journal go to the backup store, through a worker
// process. This file decides how long the run may wait for the store, because a slow store must not delay a recovery.
//
// A run waits for the store only as long as the store answers promptly. The exception is the first answer about the
// lock, without which kdr could never refuse a second run on the same cluster. The run waits up to a second for that
// answer, while it makes its first checks of the cluster.

import type { ErrorCode } from '../../error-codes.ts'
import { errorMessage, KdrError } from '../../errors.ts'
import { advise, kdr, type Message } from '../../model/advice.ts'
import { shellQuote } from '../../model/escaping.ts'
import { createSharedSignal, raceAbort } from '../../ports/async.ts'
import type { Clock } from '../../ports/clock.ts'
import { poll } from '../../ports/retry.ts'
import type { RunSharing, TeamLock } from '../../ports/run-store.ts'
import type { ProcessIdentity } from '../../ports/workers.ts'
import type { SurveyTaker } from '../../survey/observe.ts'
import { type Millis, seconds } from '../../units.ts'
import { findLastTurn, type RunTurn, toTurnFileName } from './journal-copy.ts'
import type { RunConflict } from './shared-run.ts'
import { describeTeamLock } from './team-lock.ts'
import type { TeamWorker } from './worker-calls.ts'

/** The store counts as prompt if one of its last three answers took less than this. */
const PROMPT_MS: Millis = 300
/**
 * How long the run waits for the worker to start, for an answer about the lock, and for the last upload. `beforeNote`
 * is the further time after which kdr tells the operator that the store does not answer.
 */
const WAIT_MS = { worker: seconds(10), lock: seconds(1), end: seconds(2), beforeNote: seconds(4) } as const
const INTERVAL_MS = { lock: seconds(1), journal: seconds(0.5), afterFailure: seconds(3) } as const

/**
 * Waits at most `limit` for `work`, and returns whether it has ended in that time, successfully or not. The work is not
 * cancelled.
 */
export const endsWithin = (
  clock: Clock,
  work: Promise<unknown>,
  limit: Millis,
  signal?: AbortSignal,
): Promise<boolean> =>
  raceAbort(
    work.catch(() => {}),
    clock.deadline(limit, signal),
  ).then(
    () => true,
    () => false,
  )

/** Returns the command that resumes a run. It adds --take-over if the lock's holder is not proven to be gone. */
export const formatResumeWithLock = (run: string, lock: Pick<TeamLock, 'alive'> | null | undefined): Message =>
  kdr('runs', 'resume', run, ...(lock?.alive === 'unknown' ? ['--take-over', run] : []))

export const teamLockedError = (lock: TeamLock, code: ErrorCode = 'locked'): KdrError => {
  const { run, user } = lock.holder
  const takeOver = `--take-over ${shellQuote(run)}`
  const verb = lock.alive === false ? 'continue that run' : `make sure that the kdr of ${user} has stopped, then`
  const hint =
    lock.alive === true
      ? advise`follow it: ${kdr('runs', 'show', run, '--follow')}; to stop it instead, repeat your command with ${takeOver}`
      : advise`${verb}: ${formatResumeWithLock(run, lock)}; or start a new run with ${takeOver}`
  return new KdrError(describeTeamLock(lock), { code, exit: 'locked', hint })
}

/** Returns the error for a run that has lost its lock. */
const toLostError = (conflict: RunConflict, run: string): KdrError => {
  if ('lock' in conflict) return teamLockedError(conflict.lock, 'lock-lost')
  const other = conflict.kind === 'taken-over' ? conflict.run : run
  const why =
    other === run
      ? `${conflict.by} has taken this run over`
      : `run ${other} (${conflict.by}) has taken the cluster over`
  return new KdrError(why, { code: 'lock-lost', hint: kdr('runs', 'show', other, '--follow') })
}

interface RunSharingSetup {
  /**
   * `where` is the store's location. `owed` keeps the turns whose journal the store may still lack. A turn is the part
   * of a run that one process performs.
   */
  readonly team: { readonly where: string; readonly owed: { write(name: string, turn: RunTurn): void } }
  readonly worker: TeamWorker
  readonly clock: Clock
  readonly process: ProcessIdentity
  readonly takeOver: string | null
  /**
   * Whether the store has already failed to answer during this command. The run then does not wait for the first
   * answer.
   */
  readonly isSilent: boolean
  /** Prints a note after the last line of the journal. */
  readonly warn: (text: Message) => void
}

/** Creates the sharing of one run. From `begin` on, it keeps renewing the locks and sending the journal. */
export const createRunSharing = (setup: RunSharingSetup): RunSharing => {
  const { team, worker, clock } = setup
  const { calls } = worker
  const [lost, ended] = [new AbortController(), new AbortController()]
  const stopped = AbortSignal.any([lost.signal, ended.signal])
  let begun: { readonly run: string; readonly note: (text: string) => void } | null = null
  let firstAnswer: Promise<unknown> = Promise.resolve()
  let turn: RunTurn | null = null
  /** Whether the run has begun to change the cluster. */
  let isChanging = false

  /** How long the last answers about the lock took; empty after a failure or a silence. */
  let answerTimes: readonly Millis[] = []
  const isPrompt = (): boolean => answerTimes.some((time) => time < PROMPT_MS)
  const problems = new Map<'lock' | 'journal', string>()
  /** The other run whose stale lock kdr has already reported. */
  let staleRun: string | null = null

  /**
   * Records whether the lock or the journal could be sent. It tells the operator when colleagues can no longer follow
   * the run, and when they can again.
   */
  const report = (part: 'lock' | 'journal', problem: string | null): void => {
    const wasLocal = problems.size > 0
    if (problem === null) problems.delete(part)
    else problems.set(part, problem)
    // Print a note only when the run becomes local, or stops being local.
    if (stopped.aborted || wasLocal === problems.size > 0) return
    const local = `this run is local, and colleagues cannot follow it until kdr catches up: ${problem}`
    begun?.note(wasLocal ? `${team.where} answers: colleagues can follow this run` : local)
  }

  /** Stops the run for a conflict. A lock that is no longer renewed only causes a note, once changes have begun. */
  const onConflict = (conflict: RunConflict | null): void => {
    if (conflict === null || begun === null || stopped.aborted) return
    if (conflict.kind !== 'stale-lock' || !isChanging) lost.abort(toLostError(conflict, begun.run))
    else if (staleRun !== conflict.lock.holder.run) {
      staleRun = conflict.lock.holder.run
      begun.note(`${describeTeamLock(conflict.lock)}; this run continues without the lock in ${team.where}`)
    }
  }

  const holdLock = async (): Promise<void> => {
    const asked = clock.monotonic()
    try {
      onConflict(await calls.hold(isChanging))
      answerTimes = [...answerTimes.slice(-2), clock.monotonic() - asked]
      report('lock', null)
    } catch (error) {
      answerTimes = []
      report('lock', errorMessage(error))
    }
  }

  /** Waits briefly for an answer about the lock, and returns whether it came. Without one, the store is not prompt. */
  const awaitAnswer = async (asking: Promise<void>): Promise<boolean> => {
    const hasAnswered = await endsWithin(clock, asking, WAIT_MS.lock)
    if (!hasAnswered) answerTimes = []
    return hasAnswered
  }

  /** Waits for one answer about the lock, and reports a store that takes too long. */
  const watchLock = async (asking = holdLock()): Promise<void> => {
    if (!(await awaitAnswer(asking)) && !(await endsWithin(clock, asking, WAIT_MS.beforeNote)))
      report('lock', `${team.where} does not answer`)
    await asking
  }

  const sendJournal = async (): Promise<void> => {
    const problem = await calls.send().then((conflict) => void onConflict(conflict), errorMessage)
    report('journal', problem ?? null)
  }

  const repeat = (work: (attempt: number) => Promise<void>, part: 'lock' | 'journal'): void => {
    const every = () => INTERVAL_MS[problems.has(part) ? 'afterFailure' : part]
    poll(clock, work, { until: () => stopped.aborted, every, signal: stopped }).catch(() => {})
  }

  /** Saves the record of the turn on this machine, and passes it to the worker. */
  const sendTurn = (next: RunTurn): void => {
    turn = next
    try {
      team.owed.write(toTurnFileName(turn), turn)
    } catch {
      // Ignore a failure to save the turn locally, because a full disk must not stop the run. The only cost is that a
      // later command cannot upload the journal for it.
    }
    calls.begin(turn).catch(() => {})
  }

  const lockClusterIds: RunSharing['lockClusterIds'] = ({ target: surveyed, clusterId, pair }) => {
    // A failover works on two clusters, and its survey has that of the source cluster too.
    if (pair !== undefined) lockClusterIds(pair.source)
    if (turn === null || !clusterId.known || stopped.aborted) return
    const { targets, clusterIds = [] } = turn
    const target = targets.find(({ identity }) => identity === surveyed.identity)
    if (target === undefined || clusterIds.some(({ id }) => id === clusterId.value)) return
    sendTurn({ ...turn, clusterIds: [...clusterIds, { target, id: clusterId.value }] })
    // If the store is prompt, claim the new lock at once. A run that has not started yet waits for that answer too.
    firstAnswer = firstAnswer.then(() => isPrompt() && awaitAnswer(holdLock()))
  }

  /** Claims the locks, and starts the loops that renew them and send the journal. */
  const start = async (): Promise<void> => {
    await endsWithin(clock, worker.ready, WAIT_MS.worker)
    const claiming = holdLock()
    repeat((attempt) => watchLock(attempt === 1 ? claiming : undefined), 'lock')
    void claiming.then(() => {
      repeat(sendJournal, 'journal')
      if (!stopped.aborted) calls.catchUp().catch(() => {})
    })
    // The claim of a lock takes several requests. If it has finished in time, the store counts as prompt, however long
    // it took.
    if ((await awaitAnswer(claiming)) && answerTimes.length > 0) answerTimes = [0]
  }

  return {
    store: team.where,
    lost: createSharedSignal(lost.signal),
    begin: (folder, targets, note) => {
      const { process, takeOver } = setup
      begun = { run: folder.id, note }
      sendTurn({ run: folder.id, process, begins: findLastTurn(folder.read().lines), targets, takeOver })
      firstAnswer = start()
    },
    lockClusterIds,
    confirm: async (before) => {
      if (before === 'start' && !setup.isSilent) await firstAnswer
      else if (before === 'change' && isPrompt()) await awaitAnswer(holdLock())
      lost.signal.throwIfAborted()
      isChanging ||= before === 'change'
    },
    end: async () => {
      ended.abort()
      let isSent = false
      const ending = calls.end().then(() => {
        isSent = true
      })

      // Wait briefly for the last upload, because in a container the worker is killed when this process ends.
      if (isPrompt()) await endsWithin(clock, ending, WAIT_MS.end)
      else ending.catch(() => {})
      worker.close()
      if (begun !== null && !isSent && !lost.signal.aborted)
        setup.warn(
          advise`${team.where} lacks the end of this run. kdr keeps trying for 30 s; to send it later: ${kdr('runs', 'sync')}`,
        )
    },
  }
}

/** Wraps the function that takes a survey, so that the run locks each cluster id as soon as it sees it. */
export const observeAndLock =
  (observe: SurveyTaker, sharing: RunSharing): SurveyTaker =>
  async (...asked) => {
    const survey = await observe(...asked)
    sharing.lockClusterIds(survey)
    return survey
  }
