// Merges the runs of this machine with those that colleagues have shared, into one history.
//
// A run is shared by copying its journal and its lock to a backup store. A `Team` is one such store, and a worker
// process makes all requests to it. If a run is both here and in the store, kdr uses the journal that is further ahead.
// If the two journals have diverged, it uses the one in the store.
import { compareJournalWithCopy, readLocalLines } from '../../backup/runs/journal-copy.ts'
import { endsWithin, formatResumeWithLock } from '../../backup/runs/sharing.ts'
import { toTeamLockName } from '../../backup/runs/team-lock.ts'
import type { CachedJournal } from '../../backup/runs/team-store.ts'
import type { TeamWorker } from '../../backup/runs/worker-calls.ts'
import { compact, unique } from '../../collections.ts'
import { findAbandonment } from '../../engine/abandonment.ts'
import { EXIT_CODES, errorMessage, KdrError } from '../../errors.ts'
import { advise, fromAdviceRecord, kdr, type Message, spellCommands } from '../../model/advice.ts'
import { readRunLocation } from '../../model/location.ts'
import { isPairRunKind } from '../../model/pair/pair.ts'
import type { KnownRuns } from '../../operations/requests.ts'
import type { Clock } from '../../ports/clock.ts'
import type { RunFolder, RunStore, SharedRunInfo, TeamLock } from '../../ports/run-store.ts'
import { isFromColleague, type RunSummary } from '../../report/history.ts'
import { type Millis, plural, seconds } from '../../units.ts'
import { type Invocation, readRequestedCluster } from '../invocation.ts'
import { openBusyLine } from '../output/progress.ts'
import { loadTextStyle, printWrapped } from '../output/text.ts'
import { refineSelection } from '../terminal.ts'
import { hasClusterFlags, withClusterOfRun } from '../wiring/cluster-names.ts'
import { openTeams, type Team } from '../wiring/team.ts'
import { openLocalState } from '../wiring/world.ts'

/** How long kdr waits for the first answer of a store, which lists the locks, and then for its journals. */
const STORE_TIMEOUTS_MS = {
  usual: { locks: seconds(5), journals: seconds(60) },
  quick: { locks: seconds(1), journals: seconds(3) },
} as const
const WORKER_START_MS: Millis = seconds(10)

/** The shared runs and locks of one backup store, as it last answered. */
export interface TeamView {
  readonly team: Team
  readonly locks: readonly TeamLock[]
  /** Why the cached journals may be out of date, or null if they are current. */
  readonly problem: KdrError | null
  /** The ids of the local runs that kdr has just uploaded, or the error that prevented the upload. */
  readonly sent: readonly string[] | KdrError
}

export interface RunHistory extends KnownRuns {
  readonly views: readonly TeamView[]
  /** The ids of the shared runs that this machine has no key to decrypt, newest first. `store` does not list them. */
  readonly encrypted: readonly string[]
  /** Warnings for the operator, such as that the runs of colleagues may be missing. */
  readonly notes: readonly string[]
}

const toKdrError = (error: unknown): KdrError =>
  error instanceof KdrError ? error : new KdrError(errorMessage(error), { code: 'store-failed' })

/**
 * Reads the locks and journals of a store through the worker, and uploads the runs that the store has missed. If the
 * store is too slow, this returns what it has. The worker carries on, and fills the cache for the next command.
 */
export const readTeamView = async (
  team: Team,
  { ready, calls }: TeamWorker,
  { clock, signal, quick }: { readonly clock: Clock; readonly signal: AbortSignal; readonly quick: boolean },
): Promise<TeamView> => {
  const timeouts = STORE_TIMEOUTS_MS[quick ? 'quick' : 'usual']
  const unreachableError = (what: string) => new KdrError(`${team.where} ${what}`, { code: 'store-unreachable' })
  let view: TeamView = {
    team,
    locks: [],
    problem: unreachableError('does not answer'),
    sent: unreachableError('does not answer'),
  }

  const update = (fields: Partial<TeamView>): void => {
    view = { ...view, ...fields }
  }

  await endsWithin(clock, ready, WORKER_START_MS, signal)
  const uploading = calls
    .catchUp()
    .catch(toKdrError)
    .then((sent) => update({ sent }))

  // Read the locks before the journals, so that no journal is older than its lock.
  const readingLocks = calls
    .listLocks()
    .then((listedLocks) => update({ locks: listedLocks, problem: unreachableError('has not sent all runs yet') }))
  const fetchingJournals = readingLocks
    .then(calls.fetchJournals)
    .then(() => null, toKdrError)
    .then((problem) => update({ problem }))
  if (await endsWithin(clock, readingLocks, timeouts.locks, signal)) {
    // With `quick`, wait longer for the journals only if there is a lock, which means that a run is unfinished.
    const limit = quick && view.locks.length === 0 ? timeouts.locks : timeouts.journals
    await endsWithin(clock, Promise.all([fetchingJournals, quick ? null : uploading]), limit, signal)
  }
  signal.throwIfAborted()
  return view
}

/** Presents the cached journal of a shared run as a run folder. The first write copies it to this machine. */
const openCopyFolder = (id: string, { team }: TeamView, cached: CachedJournal, shared: SharedRunInfo): RunFolder => {
  let installed: RunFolder | null = null
  const readLines = (): readonly string[] => {
    if (cached.lines !== null) return cached.lines
    throw new Error(cached.error?.message ?? `kdr has not fetched it from ${team.where} yet`)
  }

  const install = (): RunFolder => {
    installed ??= team.installJournal(id, readLines())
    return installed
  }

  return {
    id,
    shared,
    get path() {
      return installed?.path ?? `${team.where}/runs/journals/${id}`
    },
    read: () => installed?.read() ?? { lines: readLines(), torn: false },
    open: () => install().open(),
    evidence: (name, content) => install().evidence(name, content),
    keep: (name, source) => install().keep(name, source),
  }
}

/**
 * Returns the folder of a shared run: the local one unless the store's copy is ahead. Returns undefined if the store
 * does not have the run, and null if its journal is encrypted and kdr has no key.
 */
const findSharedFolder = (local: RunStore, view: TeamView, id: string): RunFolder | null | undefined => {
  const cached = view.team.cache.read(id)
  if (cached === null) return undefined
  const { header, lines, error } = cached
  const localLines = readLocalLines(local, id)
  const lock = view.locks.find(({ holder }) => holder.run === id) ?? null
  const shared = { store: view.team.where, lock, copy: null }
  if (localLines.length > 0 && (header === null || compareJournalWithCopy(localLines, header) !== 'behind'))
    return { ...local.find(id), shared }
  if (error?.isEncrypted === true) return null
  const diverged = localLines.some((line, index) => line !== lines?.[index])
  const complete = header?.complete === true && view.problem === null && !diverged
  return openCopyFolder(id, view, cached, { ...shared, copy: { by: header?.by ?? 'unknown', complete, diverged } })
}

const encryptedRunError = (run: string): KdrError =>
  new KdrError(`the journal of run ${run} is encrypted, and no key of this machine opens it`, {
    code: 'wrong-key',
    exit: 'wrongKey',
    hint: 'set backup: { encryption: { identity: { file: … } } }, or passphrase, in the configuration',
  })

/** Combines the local runs with those of each store's view. `problems` are extra notes for the operator. */
export const mergeRunHistory = (
  local: RunStore,
  views: readonly TeamView[],
  problems: readonly string[] = [],
): RunHistory => {
  const folders = new Map<string, RunFolder | null>()
  for (const view of views)
    for (const id of view.team.cache.list()) {
      const folder = folders.has(id) ? undefined : findSharedFolder(local, view, id)
      if (folder !== undefined) folders.set(id, folder)
    }

  const encrypted = [...folders]
    .flatMap(([id, folder]) => (folder === null ? [id] : []))
    .sort()
    .reverse()

  const find = (id: string): RunFolder => {
    const encryptedMatch = id === '' ? undefined : encrypted.find((run) => run.startsWith(id) || run.endsWith(id))
    if (encryptedMatch !== undefined) throw encryptedRunError(encryptedMatch)
    return folders.get(id) ?? local.find(id)
  }

  const list = () =>
    unique([...local.list(), ...folders.keys()])
      .filter((id) => folders.get(id) !== null)
      .sort()
      .reverse()

  const inspectLock: RunHistory['inspectLock'] = async (lock, target) => {
    const clusterLock = await lock.inspect(target)
    const storeLock = views.flatMap(({ locks }) => locks).find(({ name }) => name === toTeamLockName(target)) ?? null
    // The cluster's lock counts, unless it is missing or stale, or only the lock in the store has a live holder.
    if (clusterLock === null || (clusterLock.alive === false && isContinuedElsewhere(history, clusterLock.holder.run)))
      return storeLock
    return clusterLock.alive !== true && storeLock?.alive === true ? storeLock : clusterLock
  }

  const notes = compact([
    ...problems,
    ...views.map(({ problem }) => problem && `runs of colleagues may be missing or out of date: ${problem.message}`),
    ...views.map(
      ({ problem, sent }) =>
        problem === null && sent instanceof KdrError && `a run of this machine is still local: ${sent.message}`,
    ),
    encrypted.length > 0 &&
      `no key of this machine opens ${plural(encrypted.length, 'encrypted run')} in the store; the latest is ${encrypted[0]}`,
  ])

  const history: RunHistory = { store: { ...local, find, list }, views, encrypted, notes, inspectLock }
  return history
}

/** Whether a colleague has continued or abandoned this run. A lock that the run has left here is then stale. */
export const isContinuedElsewhere = ({ store, encrypted }: RunHistory, run: string): boolean =>
  encrypted.includes(run) ||
  findAbandonment(store, run) !== null ||
  (store.list().includes(run) && Boolean(store.find(run).shared?.copy))

interface RunHistoryOptions {
  /** Waits only about a second for a store, and prints nothing. This is for commands in an incident. */
  readonly quick?: boolean
  /** A store to read beside those of the command. */
  readonly also?: Team | null
}

export interface RunHistoryWatch {
  readonly read: () => Promise<RunHistory>
  readonly close: () => void
}

/**
 * Opens the history for repeated calls of `read`. The worker processes stay alive until `close`. If a store fails,
 * `read` returns a history with a note instead of throwing.
 */
export const watchRunHistory = async (
  invocation: Invocation,
  { quick = false, also = null }: RunHistoryOptions = {},
): Promise<RunHistoryWatch> => {
  const { terminal, interruption, env } = invocation
  const { store, clock } = await openLocalState(env)
  const problems: string[] = []
  let teams = compact([also])

  try {
    teams = [...new Map([...openTeams(invocation), ...teams].map((team) => [team.folder, team])).values()]
  } catch (error) {
    if (!(error instanceof KdrError) || invocation.options.store !== undefined) throw error
    problems.push(`kdr shows only the runs of this machine: ${error.message}`)
  }

  const workers = teams.map((team) => ({ team, worker: team.startWorker() }))
  let printedNotes: readonly string[] | null = null
  const read = async (): Promise<RunHistory> => {
    const busy =
      quick || printedNotes !== null || teams.length === 0
        ? null
        : openBusyLine(terminal, await loadTextStyle(terminal))
    busy?.update(`reading the runs in ${teams.map(({ where }) => where).join(', ')}`)
    const readOptions = { clock, signal: interruption.signal, quick }
    const views = await Promise.all(workers.map(({ team, worker }) => readTeamView(team, worker, readOptions))).finally(
      () => busy?.close(),
    )
    const history = mergeRunHistory(store, views, problems)
    for (const note of quick ? [] : history.notes)
      if (!printedNotes?.includes(note)) printWrapped(terminal, `note: ${note}`)
    printedNotes = history.notes
    return history
  }

  const close = (): void => {
    for (const { worker } of workers) worker.close()
  }

  return { read, close }
}

/** Reads the local and the shared runs once, and ends the worker processes. */
export const openRunHistory = async (invocation: Invocation, options: RunHistoryOptions = {}): Promise<RunHistory> => {
  const { read, close } = await watchRunHistory(invocation, options)
  return read().finally(close)
}

/** Returns a line that says what to do about a run that can be resumed. */
export const formatOpenRun = ({ run, shared }: RunSummary): Message => {
  const lock = shared?.lock
  return lock?.alive === true
    ? advise`Under way, by ${lock.holder.user}@${lock.holder.host}: ${kdr('runs', 'show', run, '--follow')}`
    : advise`Unfinished: ${formatResumeWithLock(run, lock)}`
}

/**
 * Returns an invocation that selects the cluster of an earlier run. For a colleague's run, the flags and configuration
 * of this machine win, because the colleague's paths and names may not exist here. A journal from the store never
 * chooses the configuration file, because that file can contain commands to run. A resume later checks that it has
 * reached the right cluster.
 */
export const withClusterOfSummary = <Options extends Invocation['options']>(
  invocation: Invocation<Options>,
  summary: RunSummary,
): Invocation<Options> => {
  if (summary.started === null) return invocation
  const { cluster, clusterFlags, config } = summary.started
  const { location = readRunLocation(summary.started), pairLocations } =
    summary.lines.findLast((line) => line.type === 'run.resumed') ?? summary.started
  // The location of a failover is that of its target only.
  const isPair = isPairRunKind(summary.started.scenario)
  const locate = (name: string) => (isPair ? pairLocations?.[name] : location)
  const located = { ...invocation, earlierRun: { locate, isFromColleague: isFromColleague(summary) } }
  if (!isFromColleague(summary)) return withClusterOfRun(located, { cluster, clusterFlags, config })

  // --context alone only says how this machine reaches the cluster of the run.
  const { context: _, ...options }: Invocation['options'] = invocation.options
  if (invocation.globals.cluster !== undefined || hasClusterFlags({ ...invocation, options })) return located
  return withClusterOfRun(located, { cluster, clusterFlags })
}

/**
 * Makes all commands that kdr suggests from now on name the cluster of this run. Returns the run with its stored advice
 * rewritten in the same way.
 */
export const adoptClusterOfRun = (invocation: Invocation, summary: RunSummary): RunSummary => {
  const { started, finished } = summary
  // Leave the advice as it is if the run has no single cluster, as with a failover.
  if (started === null || started.platform === 'store' || isPairRunKind(started.scenario)) return summary
  refineSelection(invocation.terminal, { cluster: readRequestedCluster(withClusterOfSummary(invocation, summary)) })
  if (finished === null || finished.advice === null) return summary
  // If an approval was missing, keep the hint unchanged: it is the only record of the command that the operator typed.
  const hint =
    finished.exitCode === EXIT_CODES.approvalMissing.code
      ? finished.hint
      : spellCommands(fromAdviceRecord(finished.advice), invocation.terminal.selection)
  return { ...summary, finished: { ...finished, hint } }
}
