// kdr backup restore NAME metadata|data|all: restores a backup with the same engine as every recovery, with gates,
// journal and report. kdr runs resume continues such a run.
//
// A killed restore still holds its lock. If the operator repeats the same command, kdr resumes that restore, without
// a run id or --take-over. kdr does not touch the lock of any other run.
import { isDeepStrictEqual } from 'node:util'
import { RESTORE_REPORT_STEP_ID, type RestoreOptions, type RestoreReport } from '../../../../backup/restore/options.ts'
import type { EventSink } from '../../../../engine/events.ts'
import type { RunResult } from '../../../../engine/interaction.ts'
import { decodeJournalValue } from '../../../../engine/journal-values.ts'
import type { Runbook } from '../../../../engine/step.ts'
import { type ExitName, KdrError, usageError } from '../../../../errors.ts'
import type { BackupStoreReader } from '../../../../ports/backup-store.ts'
import type { RunStore } from '../../../../ports/run-store.ts'
import { buildRestoreRunbook, RESTORE_RUNBOOK_ID } from '../../../../scenarios/restore-backup.ts'
import { formatInstant, type Millis, minutes } from '../../../../units.ts'
import { getListOption, getNumberOption, getTextOption, type Invocation, isFlagSet } from '../../../invocation.ts'
import { CoordinatorLock } from '../../../jobs/follow-job.ts'
import { isInClusterRequested, readJobWorker } from '../../../jobs/job-spec.ts'
import { parseForcedGuards, parseGrants } from '../../../run/approval.ts'
import { isResumable, type RunSummary, readRunSummary } from '../../../run/history.ts'
import { buildRehearsalDeps, buildRunDeps, openRunSession, type RunResultReport, type RunSession } from '../../../run/session.ts'
import { type ChosenStore, chooseBackupStore, chooseStoreAt, createArchiveSource, openBackupStore, resolveBackupName } from '../../../wiring/backup-store.ts'
import { type LocalState, loadLocalProcesses, openWorld, type World } from '../../../wiring/world.ts'
import { formatRestoreReport } from '../output.ts'
import type { ShardFlag } from '../tree.ts'

/**
 * `goOn`: the same restore, to resume. `takeOverShard`: a run that died before it wrote a journal, or after its end but before it
 * released the lock.
 */
type InterruptedRestore = { readonly goOn: RunSummary } | { readonly takeOver: string } | null

const findRunSummary = (store: RunStore, run: string): RunSummary | null => {
  try {
    return readRunSummary(store, run)
  } catch (error) {
    if (error instanceof KdrError && error.code === 'run-not-found') return null
    throw error
  }
}

/**
 * Finds an interrupted run of the same restore whose process is proven dead. null if there is none, or if it belongs to another
 * user.
 */
export const findKilledRestore = async (
  { lock, ports }: Pick<World, 'lock' | 'ports'>,
  { store, actor }: Pick<LocalState, 'store' | 'actor'>,
  options: RestoreOptions,
  signal: AbortSignal,
): Promise<InterruptedRestore> => {
  const held = await lock.inspect(await ports.platform.identity(signal))
  if (held === null || held.alive !== false) return null
  const { run } = held.holder
  const past = findRunSummary(store, run)
  // A run takes the lock before it creates its journal, and releases it after the last line. A journal that is not on this
  // machine may belong to another user's unfinished recovery.
  if (past === null && (held.holder.user !== actor.user || !run.includes(`-${RESTORE_RUNBOOK_ID}-`))) return null
  if (past === null || (past.broken === null && past.lines.length === 0) || past.finished !== null) return { takeOver: run }
  if (past.folded === null || past.folded.scenario !== RESTORE_RUNBOOK_ID || !isDeepStrictEqual(decodeJournalValue(past.folded.options), options)) return null
  return { goOn: past }
}

/**
 * The newest run of the same restore that was stopped while its pods continued. null if there is none, or its pods are gone. Also null while another kdr works
 * on this cluster: it may coordinate the same restore.
 */
export const findDetachedRestore = async (
  { lock, ports }: Pick<World, 'lock' | 'ports'>,
  { store }: Pick<LocalState, 'store'>,
  options: RestoreOptions,
  hasPods: (run: string) => Promise<boolean>,
  signal: AbortSignal,
): Promise<RunSummary | null> => {
  const target = await ports.platform.identity(signal)
  if ((await lock.inspect(target))?.alive === true) return null
  const same = store
    .list()
    .filter((run) => run.includes(`-${RESTORE_RUNBOOK_ID}-`))
    .map((run) => readRunSummary(store, run))
    .find(({ copyOf, folded }) => copyOf === null && folded?.identity === target.identity && isDeepStrictEqual(decodeJournalValue(folded.options), options))
  return same !== undefined && isResumable(same) && (await hasPods(same.run)) ? same : null
}

/** A restore writes to Kafka and only reads from the platform. */
const RESTORE_PLATFORM_NEED = 'look'

const isRestoreReport = (value: unknown): value is RestoreReport => typeof value === 'object' && value !== null && 'notRestored' in value

/** The fields of the JSON document if no restore was verified. */
const EMPTY_RESTORE_JSON = { status: null, topics: null, records: null, offsets: null, groups: null, partitions: [], notRestored: [] } as const

export const createRestoreReporter = (
  { name, what }: Pick<RestoreOptions, 'name' | 'what'>,
  columns: number,
): RunResultReport & { readonly report: () => RestoreReport | null } => {
  let report: RestoreReport | null = null
  const sink: EventSink = (event) => {
    if (event.type !== 'step.settled' || event.step !== RESTORE_REPORT_STEP_ID) return
    const target: unknown = decodeJournalValue(event.target)
    if (isRestoreReport(target)) report = target
  }
  return {
    sink,
    report: () => report,
    json: (run) => ({ ...run, schema: 'kdr/restore/1', name, what, ...(report ?? EMPTY_RESTORE_JSON) }),
    lines: () => (report === null ? [] : formatRestoreReport(report, columns)),
  }
}

/** How long the coordinator waits for a shard that loads nothing. A broker failover takes less. */
const SHARD_STALL_TIMEOUT_MS: Millis = minutes(10)

interface RestoreSession {
  readonly world: World
  readonly session: RunSession
  readonly scenario: Runbook<RestoreOptions>
  /** The same restore, to resume: it was stopped, and its pods continued. */
  findDetached(): Promise<InterruptedRestore>
  /** Removes the pods that load the records, or lets them continue. Call it before the result is printed. */
  settlePods(): Promise<void>
  close(): Promise<void>
}

const openRestoreSession = async (
  invocation: Invocation,
  chosen: ChosenStore,
  options: RestoreOptions,
  report: RunResultReport,
  dryRun: boolean,
): Promise<RestoreSession> => {
  const store = await openBackupStore(chosen, { create: false })
  const { pods } = options
  try {
    // Pods read the whole backup, so that its records do not pass through this machine.
    const source = await createArchiveSource(chosen, store, { whole: pods === undefined })
    const baseWorld = await openWorld(invocation, dryRun ? 'read' : 'write')
    const coordinatorLock = new CoordinatorLock(baseWorld.lock)
    const world = { ...baseWorld, lock: coordinatorLock }
    const session = await openRunSession(invocation, world, dryRun, report)
    const note = (text: string): void => session.events({ type: 'note', at: formatInstant(session.localState.clock.now()), text })
    const jobs =
      pods === undefined
        ? null
        : await (await import('./in-cluster.ts')).openRestoreJobs(invocation, world, {
            ...{ chosen, store, coordinatorLock, note },
            options: { ...options, pods },
            localState: session.localState,
          })
    const findDetached = async (): Promise<InterruptedRestore> => {
      if (jobs === null) return null
      const { signal } = invocation.interruption
      const past = await findDetachedRestore(world, session.localState, options, (run) => jobs.loaders.areLeft(run, signal), signal)
      return past && { goOn: past }
    }
    const settlePods = async (): Promise<void> => jobs?.loaders.end(invocation, () => session.renderer.yield())
    const close = async (): Promise<void> => {
      await settlePods()
      jobs?.close()
      session.close()
      await Promise.allSettled([store.close(), world.close()])
    }
    const markers = { store, processes: await loadLocalProcesses() }
    const takeoverTimeout = getNumberOption(invocation, 'shardTimeout') ?? SHARD_STALL_TIMEOUT_MS
    const scenario = buildRestoreRunbook(source, { markers, takeoverTimeout, ...(jobs === null ? {} : { loaders: jobs.loaders }) })
    return { world, session, scenario, findDetached, settlePods, close }
  } catch (error) {
    await store.close()
    throw error
  }
}

/** An incomplete restore exits 20, even if it also missed its time target. */
export const applyRestoreStatus = (result: RunResult, report: RestoreReport | null): RunResult => {
  const isRestored = result.exit === 'ok' || result.exit === 'breached'
  return isRestored && report?.status === 'incomplete' ? { ...result, exit: 'backupIncomplete' } : result
}

const startRestore = async (invocation: Invocation, chosen: ChosenStore, options: RestoreOptions, dryRun: boolean): Promise<ExitName> => {
  const report = createRestoreReporter(options, invocation.terminal.columns)
  const opened = await openRestoreSession(invocation, chosen, options, report, dryRun)
  const { world, session, scenario, settlePods, close } = opened
  try {
    let result: RunResult
    if (dryRun) {
      const { rehearse } = await import('../../../../engine/rehearsal.ts')
      result = await rehearse(buildRehearsalDeps(invocation, world, session, scenario, options))
    } else {
      const { startRun, resumeRun } = await import('../../../../engine/runner.ts')
      const interrupted = (await findKilledRestore(world, session.localState, options, invocation.interruption.signal)) ?? (await opened.findDetached())
      const deps = await buildRunDeps(invocation, world, session, { scenario, options, need: RESTORE_PLATFORM_NEED })
      if (interrupted !== null && 'goOn' in interrupted) {
        const { run, started } = interrupted.goOn
        invocation.terminal.err(`Resuming ${run}: this restore was stopped before it finished.`)
        if (started !== null) session.recall(started)
        result = await resumeRun(deps, run)
      } else result = await startRun(interrupted === null ? deps : { ...deps, takeOver: deps.takeOver ?? interrupted.takeOver })
    }
    await settlePods()
    return session.finish(applyRestoreStatus(result, report.report()))
  } finally {
    await close()
  }
}

/** Resumes a restore. `invocation` must name the run's cluster. The journal names the store. */
export const resumeRestore = async (invocation: Invocation, options: RestoreOptions, past: RunSummary): Promise<ExitName> => {
  const report = createRestoreReporter(options, invocation.terminal.columns)
  const { world, session, scenario, settlePods, close } = await openRestoreSession(invocation, chooseStoreAt(invocation, options.store), options, report, false)
  try {
    if (past.started !== null) session.recall(past.started)
    const { resumeRun } = await import('../../../../engine/runner.ts')
    const deps = await buildRunDeps(invocation, world, session, { scenario, options, need: RESTORE_PLATFORM_NEED })
    const result = await resumeRun(deps, past.run)
    await settlePods()
    return session.finish(applyRestoreStatus(result, report.report()))
  } finally {
    await close()
  }
}

const SHARD_EXAMPLE = 'kdr backup restore latest all --shard 1/4'

const WORKER_HINTS = {
  machines: 'on machines of your own, start kdr backup restore --shard 1/4 on one, 2/4 on the next, and so on',
  alone: 'without --in-cluster, this machine loads the records',
}
const IN_CLUSTER_EXAMPLE = 'kdr backup restore latest all --in-cluster --workers 4'

const parseRestoreScope = (word: string | undefined): RestoreOptions['what'] => (word === 'metadata' || word === 'data' ? word : 'all')

/** Checks the name before the survey. Throws `no-such-backup` (exit 23), `archive-corrupt` (exit 21). */
const resolveExistingBackup = async (store: BackupStoreReader, given: string, signal: AbortSignal): Promise<string> => {
  const [{ findBackup }, { isLegacyArchive }] = await Promise.all([
    import('../../../../backup/read/catalog.ts'),
    import('../../../../backup/legacy/read-legacy.ts'),
  ])
  const name = await resolveBackupName(store, given, signal)
  return (await isLegacyArchive(store, name, signal)) ? name : (await findBackup(store, name, signal)).name
}

export const run = async (invocation: Invocation): Promise<ExitName> => {
  const { args, interruption, options } = invocation
  const inPods = isInClusterRequested(invocation, ['workers'])
  const [given = '', what] = args
  // Checks the flags before the survey, so that a typing error fails at once.
  parseForcedGuards(invocation)
  parseGrants(invocation)
  // A pod of the Job that the coordinator has started.
  const isWorker = !inPods && options['workers'] !== undefined
  const shard = isWorker ? readJobWorker(invocation, WORKER_HINTS) : (options['shard'] as ShardFlag | undefined)
  if (inPods && shard !== undefined) throw usageError('--shard is for kdr on machines of your own, and --in-cluster starts pods', IN_CLUSTER_EXAMPLE)
  if (options['shardTimeout'] !== undefined && shard === undefined) throw usageError('--shard-timeout needs --shard', SHARD_EXAMPLE)
  const chosen = chooseBackupStore(invocation, given)
  const pods = inPods ? (await import('./in-cluster.ts')).parseRestorePodOptions(invocation, chosen) : null
  const store = await openBackupStore(chosen, { create: false })
  const isCoordinator = !isWorker && (shard === undefined || shard.shard === 1)
  // Replaces `latest` by the exact name, so that a resumed run restores the same backup. Another shard takes the one that is being restored.
  const named = isCoordinator || given !== 'latest' ? resolveExistingBackup(store, given, interruption.signal) : Promise.resolve(given)
  const name = await named.finally(() => store.close())
  const restore: RestoreOptions = {
    store: chosen.where,
    name,
    what: parseRestoreScope(what),
    topics: getListOption(invocation, 'topic'),
    topicPrefix: getTextOption(invocation, 'topicPrefix') ?? null,
    toTime: getNumberOption(invocation, 'toTime'),
    existing: getTextOption(invocation, 'existing') === 'recreate' ? 'recreate' : 'refuse',
    offsets: getTextOption(invocation, 'offsets') === 'mapped' ? 'mapped' : 'auto',
    replicationFactor: getNumberOption(invocation, 'replicationFactor'),
    bytesPerSecond: getNumberOption(invocation, 'rate'),
    acceptLossy: isFlagSet(invocation, 'lossy'),
    groups: options['groups'] !== false,
    ...(shard === undefined || shard.of === 1 ? {} : { shards: shard.of }),
    ...(pods === null ? {} : { pods }),
  }
  if (!isCoordinator && shard !== undefined)
    return (await import('./shard.ts')).runRestoreShard(invocation, chosen, restore, shard, isWorker ? (getTextOption(invocation, 'run') ?? '') : null)
  return startRestore(invocation, chosen, restore, isFlagSet(invocation, 'dryRun'))
}
