// Builds what a run needs to be shared with colleagues. A worker process uploads the run's journal to the backup store,
// so that a colleague can watch or resume the run on another machine. A `Team` is one such store, and a "view" is the
// runs and locks that kdr has last read from it.
import { createRunSharing, observeAndLock } from '../../backup/runs/sharing.ts'
import { hasCode, KdrError } from '../../errors.ts'
import { advise, type Message } from '../../model/advice.ts'
import type { RunOperator } from '../../operations/ports.ts'
import type { World } from '../../operations/world.ts'
import { createSharedSignal } from '../../ports/async.ts'
import type { RunLock } from '../../ports/run-store.ts'
import type { RunSummary } from '../../report/history.ts'
import type { Invocation } from '../invocation.ts'
import { printWrapped } from '../output/text.ts'
import { openTeamOfCluster, type Team } from '../wiring/team.ts'
import { loadLocalProcesses, openLocalState } from '../wiring/world.ts'
import { isContinuedElsewhere, mergeRunHistory, openRunHistory, type RunHistory, readTeamView } from './team-history.ts'

/** A run to resume, and the history of local and shared runs in which it was found. */
export interface ResumedRun {
  readonly past: RunSummary
  readonly history: RunHistory
}

/**
 * Finds the store that shares this run, or returns null if there is none, as in a drill. The error of a wrongly
 * configured store goes to `onError`, because it must not block the recovery of a broker.
 */
export const findTeamOfRun = (
  invocation: Invocation,
  cluster: Pick<World, 'name' | 'kind'>,
  past: RunSummary | undefined,
  onError: (error: KdrError) => void,
): Team | null => {
  if (past?.started?.mode === 'drill') return null
  const lastSharedIn = past?.lines.flatMap((line) => ('sharedIn' in line ? (line.sharedIn ?? []) : [])).at(-1)
  try {
    return openTeamOfCluster(invocation, cluster, lastSharedIn)
  } catch (error) {
    if (!(error instanceof KdrError)) throw error
    onError(error)
    return null
  }
}

/**
 * Wraps a lock so that a stale one does not block a new run. A lock is stale if a killed run has left it on this
 * machine, and a colleague has since continued that run elsewhere, or the run was abandoned.
 */
const takeOverStaleLock = (lock: RunLock, readHistory: () => Promise<RunHistory>): RunLock => ({
  covers: lock.covers,
  inspect: (target) => lock.inspect(target),
  acquire: (target, run, takeOver) =>
    lock.acquire(target, run, takeOver).catch(async (error: unknown) => {
      const lockState = hasCode(error, 'locked') ? await lock.inspect(target) : null
      if (lockState?.alive !== false || !isContinuedElsewhere(await readHistory(), lockState.holder.run)) throw error
      return lock.acquire(target, run, lockState.holder.run)
    }),
})

/**
 * Starts the worker, and returns the dependencies that share the run. Call it early, so that the worker loads while kdr
 * checks its permissions.
 */
export const buildTeamDeps = async (
  invocation: Invocation,
  world: World,
  resumed: ResumedRun | undefined,
  takeOver: string | null,
): Promise<Pick<RunOperator, 'store' | 'lock' | 'sharing' | 'observe' | 'interrupt' | 'readRuns'>> => {
  const { terminal, interruption } = invocation
  const { lock, ports } = world
  const warn = (text: Message): void => printWrapped(terminal, advise`note: ${text}`)
  const { views = [], store } = resumed?.history ?? {}
  const team =
    views.find((view) => view.team.where === resumed?.past.shared?.store)?.team ??
    findTeamOfRun(invocation, world, resumed?.past, ({ message }) => warn(`this run is local: ${message}`))
  if (team === null) {
    // Look for the store that a real cluster (the kind `found`) would use, only to tell the operator that it is unused.
    const unused =
      world.kind === 'lab' && !resumed && findTeamOfRun(invocation, { ...world, kind: 'found' }, undefined, () => {})
    if (unused) warn(`a run on a lab is not shared in ${unused.where}; --store shares it`)
    return {
      lock: takeOverStaleLock(lock, async () => mergeRunHistory((await openLocalState(invocation.env)).store, [])),
    }
  }

  const worker = team.startWorker()
  const reading = { clock: ports.clock, signal: interruption.signal }
  const sharing = createRunSharing({
    team,
    worker,
    clock: ports.clock,
    process: (await loadLocalProcesses()).own,
    takeOver,
    isSilent: views.some((view) => view.team.folder === team.folder && view.problem !== null),
    warn,
  })

  return {
    ...(store && { store }),
    readRuns: async (local, quick) =>
      store ?? mergeRunHistory(local, [await readTeamView(team, worker, { ...reading, quick })]).store,
    lock: takeOverStaleLock(lock, () => openRunHistory(invocation, { quick: true, also: team })),
    sharing,
    observe: observeAndLock(world.observe, sharing),
    // The run also stops when it has lost its lock in the store.
    interrupt: { signal: createSharedSignal(interruption.signal, sharing.lost), cause: () => interruption.cause() },
  }
}
