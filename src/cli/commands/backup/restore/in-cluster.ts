// kdr backup restore --in-cluster: pods beside the brokers verify the backup, unless that was done within the last
// day, and then load its records. The names of their Jobs come from the run, so a resumed run finds them again.
//
// This kdr is the coordinator: it checks, asks, keeps the journal and verifies. So it reads the store, too: lists,
// settings, and single records of topics that already exist.
import { existsSync } from 'node:fs'
import type { RestoreOptions, RestorePodOptions } from '../../../../backup/restore/options.ts'
import { listVerifications } from '../../../../backup/verify/results.ts'
import { errorMessage, KdrError, usageError } from '../../../../errors.ts'
import { raceAbort } from '../../../../ports/async.ts'
import type { BackupStore, BackupStoreReader } from '../../../../ports/backup-store.ts'
import type { Clock } from '../../../../ports/clock.ts'
import type { JobRunner, RestoreWorkerPods } from '../../../../ports/workers.ts'
import { isNoCoordinatorError } from '../../../../steps/shards/monitors.ts'
import { hours, type Millis, plural } from '../../../../units.ts'
import { getNumberOption, getTextOption, type Invocation } from '../../../invocation.ts'
import {
  type CoordinatorLock,
  detachOrDeleteJob,
  followJobToResult,
  isRunTakenOver,
  type JobTask,
  KEEP_JOB_ERROR_CODES,
  tryRemoveJob,
  type WorkerMessage,
} from '../../../jobs/follow-job.ts'
import { BACKUP_SERVICE_ACCOUNT, buildJobManifest, buildKdrPodSettings, type KdrPodSettings } from '../../../jobs/job-spec.ts'
import { addSecretHint, JOB_API_TIMEOUT_MS, requireSharedStore } from '../../../jobs/run-job.ts'
import { requireJobPermissions } from '../../../run/permissions.ts'
import type { ChosenStore } from '../../../wiring/backup-store.ts'
import { type LocalState, openClusterJobRunner, type World } from '../../../wiring/world.ts'

interface RestoreJobContext {
  readonly jobs: JobRunner
  readonly setting: KdrPodSettings
  readonly store: BackupStoreReader
  readonly clock: Pick<Clock, 'now'>
  readonly actor: { readonly user: string; readonly host: string }
  readonly backup: string
  readonly workers: number
  readonly note: (text: string) => void
}

/** `--follow` does not accept these names: a kdr that follows a Job removes it at its end. */
const getRestoreJobName = (what: 'load' | 'verify', run: string): string => `kdr-restore-${what}-${run.slice(-6)}`
const formatRunsResume = (run: string): string => `kdr runs resume ${run}`

/** Starts the Job, unless it is running. A Job that has ended is replaced. */
const startRestoreJob = async (
  context: RestoreJobContext,
  job: string,
  command: Pick<JobTask<unknown>, 'args' | 'workers' | 'needsCluster'>,
  signal: AbortSignal,
): Promise<void> => {
  const { jobs, setting, actor, note } = context
  const state = await jobs.state(job, signal)
  if (state === 'at-work') return
  if (state !== null) {
    note(`the pods of Job ${job} have ended; kdr starts new ones`)
    await jobs.remove(job, signal)
  }
  try {
    await jobs.start(buildJobManifest(job, command, setting, actor), AbortSignal.timeout(JOB_API_TIMEOUT_MS))
  } catch (error) {
    // The API server may have created it and not answered in time.
    if (!isRunTakenOver(error)) await tryRemoveJob(jobs, job, context)
    throw error
  }
}

const VERIFICATION_MAX_AGE_MS: Millis = hours(24)

const wasVerifiedRecently = async ({ store, clock, backup }: RestoreJobContext, signal: AbortSignal): Promise<boolean> => {
  const traces = (await listVerifications(store, signal)).filter((trace) => trace.backup === backup && clock.now() - trace.at < VERIFICATION_MAX_AGE_MS)
  // A store that keeps every object also keeps results from before the damage.
  return traces.length > 0 && traces.every(({ outcome }) => outcome !== 'corrupt')
}

/** Throws `archive-corrupt`, and the errors of starting pods. */
const verifyBackupInPods = async (context: RestoreJobContext, run: string, report: (detail: string) => void, signal: AbortSignal): Promise<void> => {
  if (await wasVerifiedRecently(context, signal)) return
  const { jobs, backup, workers, note, setting } = context
  report('waiting for a pod to read the backup')
  const job = getRestoreJobName('verify', run)
  const shares = new Map<number, number>()
  const onMessage = (message: WorkerMessage, worker: number): WorkerMessage | null => {
    if (message['type'] === 'verify.progress') {
      shares.set(worker, Number(message['share'] ?? 0))
      const all = [...shares.values()].reduce((sum, share) => sum + share, 0) / workers
      report(`${plural(workers, 'pod reads', 'pods read')} the backup: ${Math.floor(100 * all)} %`)
    }
    return message['schema'] === 'kdr/backup-verification/1' ? message : null
  }
  const args = ['backup', 'verify', backup, ...(workers > 1 ? ['--workers', String(workers)] : []), '--output', 'ndjson']
  let keepJob = false
  await startRestoreJob(context, job, { args, workers, needsCluster: false }, signal)
  try {
    const { outcome, problems } = await followJobToResult(jobs, job, { onMessage, note }, formatRunsResume(run), signal)
    const [first] = problems as readonly { readonly what: string; readonly where: string }[]
    if (outcome === 'corrupt')
      throw new KdrError(`${first?.where}: ${first?.what}`, { code: 'archive-corrupt', exit: 'corrupt', hint: 'restore another backup' })
  } catch (error) {
    keepJob = error instanceof KdrError && KEEP_JOB_ERROR_CODES.has(error.code)
    throw addSecretHint(error, setting)
  } finally {
    if (!keepJob) await tryRemoveJob(jobs, job, context)
  }
}

interface RestoreLoadJob {
  readonly job: string
  readonly run: string
  /** Resolves when a pod has found the backup. Rejects with the error that stops all pods before that. */
  readonly begun: Promise<void>
  state: 'at-work' | 'done' | { readonly failed: unknown }
  /** The pods have begun to load records. */
  loads: boolean
}

/** `closed`: kdr stops following the Job, which goes on. */
const followLoadJob = ({ jobs, note, workers }: RestoreJobContext, job: string, run: string, closed: AbortSignal): RestoreLoadJob => {
  const loaded = new Set<number>()
  let begin = () => {}
  let fail: (error: unknown) => void = () => {}
  const begun = new Promise<void>((resolve, reject) => {
    begin = resolve
    fail = reject
  })
  begun.catch(() => {})
  const loading: RestoreLoadJob = { job, run, begun, state: 'at-work', loads: false }
  const onMessage = (message: WorkerMessage, worker: number): true | null => {
    if (message['type'] === 'restore.progress') loading.loads = true
    // The first line may be gone from a long log.
    if (message['type'] === 'restore.worker' || loading.loads) begin()
    if (message['schema'] === 'kdr/restore-shard/1') loaded.add(worker)
    return loaded.size === workers ? true : null
  }
  followJobToResult(jobs, job, { onMessage, note }, formatRunsResume(run), closed).then(
    () => {
      loading.state = 'done'
      begin()
    },
    (error: unknown) => {
      if (closed.aborted) return
      // The Job is complete, though the logs of its first pods are gone.
      const complete = error instanceof KdrError && error.code === 'no-result' && error.exit === 'unknown'
      loading.state = complete ? 'done' : { failed: error }
      if (complete) begin()
      else fail(error)
    },
  )
  return loading
}

// Runs the pods that load the records of a restore, from their start to their removal.

export class RestoreJobRunner implements RestoreWorkerPods {
  readonly #place: RestoreJobContext
  readonly #closed = new AbortController()
  #loading: RestoreLoadJob | null = null
  /** A Job of this run that kdr has found when it had nothing left to load. */
  #found: string | null = null

  constructor(context: RestoreJobContext) {
    this.#place = context
  }

  get workers(): number {
    return this.#place.workers
  }

  get namespace(): string {
    return this.#place.setting.namespace
  }

  get command(): string {
    return this.#place.jobs.commands.list
  }

  async start(run: string, report: (detail: string) => void, signal: AbortSignal): Promise<void> {
    if (this.#loading !== null && typeof this.#loading.state === 'string') return
    await verifyBackupInPods(this.#place, run, report, signal)
    report('waiting for the first pod')
    await this.#tellOthers(getRestoreJobName('load', run), signal)
    await this.#load(run, signal).catch(async (error: unknown) => {
      // The pods found no coordinator, and ended just when this kdr found them.
      if (!isNoCoordinatorError(error)) throw error
      this.#place.note(`${errorMessage(error)}, so its pods have ended; kdr starts new ones`)
      await this.#load(run, signal)
    })
  }

  done(): boolean {
    const state = this.#loading?.state ?? 'at-work'
    if (typeof state === 'string') return state === 'done'
    throw state.failed
  }

  async finished(run: string, signal: AbortSignal): Promise<boolean> {
    if (this.#loading?.state === 'done') return true
    const job = getRestoreJobName('load', run)
    const state = await this.#place.jobs.state(job, signal).catch((error: unknown) => {
      signal.throwIfAborted()
      if (!(error instanceof KdrError)) throw error
      return null
    })
    if (state !== null) this.#found = job
    return state === 'complete'
  }

  /** Whether this run has pods that are running or complete. */
  async areLeft(run: string, signal: AbortSignal): Promise<boolean> {
    const state = await this.#place.jobs.state(getRestoreJobName('load', run), signal)
    return state === 'at-work' || state === 'complete'
  }

  /** At the end of the run: removes the pods, unless they shall go on without kdr. */
  async end(invocation: Invocation, clearProgress: () => void): Promise<void> {
    this.#closed.abort()
    const { jobs } = this.#place
    const [loading, found] = [this.#loading, this.#found]
    this.#loading = null
    this.#found = null
    if (loading === null) {
      if (found !== null) await tryRemoveJob(jobs, found, this.#place)
      return
    }
    const { job, run, loads, state } = loading
    if (state === 'at-work' && loads && invocation.interruption.signal.aborted) {
      const deleteWarning = 'The records that its pods have loaded stay.'
      await detachOrDeleteJob(invocation, jobs, job, { clearProgress, deleteWarning, cleanUp: async () => 'The loaded records stay.' }, formatRunsResume(run))
      return
    }
    const failed = typeof state === 'string' ? null : state.failed
    if (failed instanceof KdrError && KEEP_JOB_ERROR_CODES.has(failed.code)) return
    await tryRemoveJob(jobs, job, this.#place)
  }

  async #tellOthers(own: string, signal: AbortSignal): Promise<void> {
    const { jobs, note } = this.#place
    const running = await jobs.list(signal).catch((error: unknown) => {
      signal.throwIfAborted()
      note(`kdr cannot tell whether other pods load a restore: ${errorMessage(error)}`)
      return []
    })
    for (const { job, by } of running)
      if (job !== own && job.startsWith(getRestoreJobName('load', '')))
        note(`Job ${job}, which ${by ?? 'another kdr'} started, loads a restore, too; if it uses the same store, kdr stops its pods before the first change`)
  }

  /** Returns when the pods wait for records, or load them. */
  async #load(run: string, signal: AbortSignal): Promise<void> {
    const { jobs, backup, setting } = this.#place
    const job = getRestoreJobName('load', run)
    const args = ['backup', 'restore', backup, 'data', '--workers', String(this.workers), '--run', run, '--output', 'ndjson']
    await startRestoreJob(this.#place, job, { args, workers: this.workers, needsCluster: true }, signal)
    const loading = followLoadJob(this.#place, job, run, this.#closed.signal)
    this.#loading = loading
    try {
      await raceAbort(loading.begun, signal)
    } catch (error) {
      // `end` removes it after an interrupt.
      signal.throwIfAborted()
      if (!(error instanceof KdrError && KEEP_JOB_ERROR_CODES.has(error.code))) await tryRemoveJob(jobs, job, this.#place)
      throw addSecretHint(error, setting)
    }
  }
}

/** Throws `usageError` for a folder that only the pods can see. */
export const parseRestorePodOptions = (invocation: Invocation, { where }: ChosenStore): RestorePodOptions => {
  const claim = getTextOption(invocation, 'claim') ?? null
  if (!where.startsWith('s3://') && !existsSync(where))
    throw usageError(
      `this machine has no folder ${where}, and kdr leads the restore from here`,
      `use a bucket (--store s3://bucket/prefix), or mount the volume ${claim === null ? 'with the backups' : `of claim ${claim}`} at ${where} here, too`,
    )
  return {
    workers: getNumberOption(invocation, 'workers') ?? 1,
    image: getTextOption(invocation, 'image') ?? null,
    secret: getTextOption(invocation, 'secret') ?? null,
    claim,
  }
}

interface RestoreCoordinator {
  readonly chosen: ChosenStore
  readonly store: BackupStore
  readonly options: RestoreOptions & { readonly pods: RestorePodOptions }
  readonly localState: LocalState
  readonly coordinatorLock: CoordinatorLock
  readonly note: (text: string) => void
}

interface RestoreJobHandle {
  readonly loaders: RestoreJobRunner
  close(): void
}

/** Throws `permission-missing`, and `usageError` for a store that pods cannot reach. */
export const openRestoreJobs = async (invocation: Invocation, world: World, coordinator: RestoreCoordinator): Promise<RestoreJobHandle> => {
  const { chosen, store, options, localState, coordinatorLock, note } = coordinator
  const { workers, ...flags } = options.pods
  const jobs = await openClusterJobRunner(world.settings, invocation.env)
  if (jobs === null)
    throw usageError(`${world.name} does not run on Kubernetes`, 'on machines of your own, start kdr backup restore --shard 1/4 on one, and so on')
  const { signal } = invocation.interruption
  try {
    await requireJobPermissions(world.name, jobs, signal)
    // A resumed run has the flags in its journal.
    const given = { ...invocation, options: { ...invocation.options, ...Object.fromEntries(Object.entries(flags).filter(([, value]) => value !== null)) } }
    const setting = buildKdrPodSettings(given, world, chosen, BACKUP_SERVICE_ACCOUNT)
    await requireSharedStore(jobs, setting, signal)
    const { clock, actor } = localState
    return {
      loaders: new RestoreJobRunner({ jobs: coordinatorLock.guard(jobs), setting, store, clock, actor, backup: options.name, workers, note }),
      close: () => jobs.close(),
    }
  } catch (error) {
    jobs.close()
    throw error
  }
}
