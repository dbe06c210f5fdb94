// The calls that kdr makes to its worker process. That process copies the lock and the journal of a recovery to the
// backup store, so that colleagues can follow it. It is a separate process so that a slow store cannot block the
// recovery. Each call to the store has a timeout. Arguments and results are JSON.
import { hasCode, KdrError } from '../../errors.ts'
import { callWithin } from '../../ports/async.ts'
import { retry } from '../../ports/retry.ts'
import { formatDuration, type Millis, minutes, seconds } from '../../units.ts'
import type { RunTurn } from './journal-copy.ts'
import { SharedRun } from './shared-run.ts'
import { TeamStore, type TeamStoreParts } from './team-store.ts'

const TEAM_LOCK_CALL_TIMEOUT_MS: Millis = seconds(20)
const JOURNAL_TIMEOUT_MS: Millis = minutes(2)
const END_RETRY_MS: Millis = seconds(2)

export type TeamCalls = ReturnType<typeof createTeamCalls>['calls']

/** Creates the worker's side of the calls. */
export const createTeamCalls = (parts: TeamStoreParts) => {
  const { clock, store } = parts
  const team = new TeamStore(parts)
  let run: SharedRun | null = null
  let isEnded = false

  const askStore = <T>(timeout: Millis, work: (signal: AbortSignal) => Promise<T>): Promise<T> => {
    const message = `${store.location} did not answer within ${formatDuration(timeout)}`
    return callWithin(clock, timeout, work, { buildError: () => new KdrError(message, { code: 'store-unreachable' }) })
  }

  const calls = {
    listLocks: () => askStore(TEAM_LOCK_CALL_TIMEOUT_MS, (signal) => team.listLocks(signal)),
    fetchJournals: () => askStore(JOURNAL_TIMEOUT_MS, (signal) => team.fetchJournals(signal)),
    catchUp: () => askStore(JOURNAL_TIMEOUT_MS, (signal) => team.catchUp(signal)),
    begin: async (turn: RunTurn): Promise<void> => {
      if (run === null) run = new SharedRun(team, turn)
      else run.update(turn)
    },
    hold: (isChanging: boolean) =>
      askStore(TEAM_LOCK_CALL_TIMEOUT_MS, async (signal) => run?.hold(isChanging, signal) ?? null),
    send: () => askStore(JOURNAL_TIMEOUT_MS, async (signal) => run?.send(signal) ?? null),
    end: async (): Promise<void> => {
      await askStore(JOURNAL_TIMEOUT_MS, async (signal) => run?.end(signal))
      isEnded = true
    },
  }

  /**
   * Sends the last lines of the journal and releases the locks, after the main kdr process has exited or was killed. It
   * retries for as long as the worker lives.
   */
  const finish = (): Promise<void> =>
    retry(clock, () => (isEnded ? undefined : calls.end()), {
      when: (error) => hasCode(error, 'store-unreachable', 'store-failed'),
      every: END_RETRY_MS,
    })
  return { calls, finish }
}

export interface TeamWorker {
  /** Resolves when the worker has started, which needs no answer from the store. */
  readonly ready: Promise<unknown>
  readonly calls: TeamCalls
  /** Lets the worker finish its calls and its run, and then exit. */
  close(): void
}
