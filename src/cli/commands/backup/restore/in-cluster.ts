// kdr backup restore --in-cluster: Kubernetes Jobs verify the backup if necessary, and then load its records.
//
// The kdr on this machine is the coordinator. It asks the operator, keeps the journal and verifies the result, so it
// must be able to read the backup store too. The Jobs are named after the run's id, so that a resumed run finds them
// again.

import type { RestorePodOptions } from '../../../../backup/restore/options.ts'
import { sumBy } from '../../../../collections.ts'
import { errorMessage, KdrError } from '../../../../errors.ts'
import { advise, kdr, type Message } from '../../../../model/advice.ts'
import type { World } from '../../../../operations/world.ts'
import { raceAbort } from '../../../../ports/async.ts'
import type { RestoreWorkerPods } from '../../../../ports/workers.ts'
import { isNoCoordinatorError } from '../../../../steps/restore/shards/monitors.ts'
import { plural } from '../../../../units.ts'
import type { Invocation } from '../../../invocation.ts'
import {
  type CoordinatorLock,
  detachOrDeleteJob,
  isRunTakenOver,
  type WorkerMessage,
} from '../../../jobs/follow-job.ts'
import type { WorkerCommand } from '../../../jobs/job-spec.ts'
import { type JobSupervisor, openJobSupervisor } from '../../../jobs/supervisor.ts'
import type { ChosenStore } from '../../../wiring/backup-store.ts'

interface RestoreJobContext {
  readonly jobs: JobSupervisor
  readonly backup: string
  readonly workers: number
  /** True if pods must verify the whole backup before loading, even if the caller of `start` does not ask for it. */
  readonly verifiesAlways?: boolean
}

/**
 * Returns the name of a run's Job. kdr deliberately uses a name that `--follow` does not accept, because `--follow`
 * would remove the Job when it ends.
 */
const getRestoreJobName = (what: 'load' | 'verify', run: string): string => `kdr-restore-${what}-${run.slice(-6)}`
const formatRunsResume = (run: string): Message => kdr('runs', 'resume', run)

/** Starts the Job, unless it is running. A Job that has ended is replaced. */
const startRestoreJob = async (
  jobs: JobSupervisor,
  job: string,
  command: WorkerCommand,
  signal: AbortSignal,
): Promise<void> => {
  const state = await jobs.runner.state(job, signal)
  if (state === 'at-work') return
  if (state !== null) {
    jobs.note(`the pods of Job ${job} have ended; kdr starts new ones`)
    await jobs.runner.remove(job, signal)
  }
  try {
    await jobs.start(job, command)
  } catch (error) {
    // The API server may have created the Job without answering in time, so try to remove it.
    if (!isRunTakenOver(error)) await jobs.remove(job)
    throw error
  }
}

/** Runs a Job that verifies the backup, and waits for it. Throws `archive-corrupt`, and the errors of starting pods. */
const verifyBackupInPods = async (
  context: RestoreJobContext,
  run: string,
  report: (detail: string) => void,
  signal: AbortSignal,
): Promise<void> => {
  const { jobs, backup, workers } = context
  report('waiting for a pod to read the backup')
  const job = getRestoreJobName('verify', run)
  const shares = new Map<number, number>()

  const onMessage = (message: WorkerMessage, worker: number): WorkerMessage | null => {
    if (message['type'] === 'verify.progress') {
      shares.set(worker, Number(message['share'] ?? 0))
      const meanShare = sumBy(shares.values(), (share) => share) / workers
      report(`${plural(workers, 'pod reads', 'pods read')} the backup: ${Math.floor(100 * meanShare)} %`)
    }
    return message['schema'] === 'kdr/backup-verification/1' ? message : null
  }

  const workerArgs = workers > 1 ? ['--workers', String(workers)] : []
  const args = ['backup', 'verify', backup, ...workerArgs, '--output', 'ndjson']
  await startRestoreJob(jobs, job, { args, workers, needsCluster: false }, signal)

  try {
    const { outcome, problems } = await jobs.follow(job, onMessage, formatRunsResume(run), signal)
    const [firstProblem] = problems as readonly { readonly what: string; readonly where: string }[]
    if (outcome === 'corrupt')
      throw new KdrError(`${firstProblem?.where}: ${firstProblem?.what}`, {
        code: 'archive-corrupt',
        exit: 'corrupt',
        hint: 'restore another backup',
      })
  } catch (error) {
    await jobs.removeAfterError(job, error)
    throw jobs.addSecretHint(error)
  }

  await jobs.remove(job)
}

interface RestoreLoadJob {
  readonly job: string
  readonly run: string
  /** Resolves when a pod has found the backup. Rejects with the error that stops all pods before that. */
  readonly begun: Promise<void>
  state: 'at-work' | 'done' | { readonly failed: unknown }
  /** Whether a pod has reported progress. Before that, the pods only wait for the coordinator. */
  hasBegunLoading: boolean
}

/**
 * Follows the loading Job in the background, and returns an object that always has its current state. When `closed`
 * aborts, kdr stops following, but the Job goes on.
 */
const followLoadJob = (
  { jobs, workers }: RestoreJobContext,
  job: string,
  run: string,
  closed: AbortSignal,
): RestoreLoadJob => {
  const finishedWorkers = new Set<number>()
  const { promise: begun, resolve: resolveBegun, reject: rejectBegun } = Promise.withResolvers<void>()
  // Avoid an unhandled rejection if the Job fails while nothing waits for `begun`.
  begun.catch(() => {})

  const loading: RestoreLoadJob = { job, run, begun, state: 'at-work', hasBegunLoading: false }
  const onMessage = (message: WorkerMessage, worker: number): true | null => {
    if (message['type'] === 'restore.progress') loading.hasBegunLoading = true
    // Progress also shows that a pod has begun, because Kubernetes may have dropped the first line of a long log.
    if (message['type'] === 'restore.worker' || loading.hasBegunLoading) resolveBegun()
    if (message['schema'] === 'kdr/restore-shard/1') finishedWorkers.add(worker)
    return finishedWorkers.size === workers ? true : null
  }

  jobs.follow(job, onMessage, formatRunsResume(run), closed).then(
    () => {
      loading.state = 'done'
      resolveBegun()
    },
    (error: unknown) => {
      if (closed.aborted) return
      // This error means that the Job is complete, but that kdr did not see every pod's result because some logs are
      // gone.
      const complete = error instanceof KdrError && error.code === 'no-result' && error.exit === 'unknown'
      loading.state = complete ? 'done' : { failed: error }
      if (complete) resolveBegun()
      else rejectBegun(error)
    },
  )
  return loading
}

/** The pods that load the records of a restore, from their start to their removal. */
export class RestorePods implements RestoreWorkerPods {
  readonly workers: number
  readonly namespace: string
  readonly command: string
  readonly #context: RestoreJobContext
  readonly #closed = new AbortController()
  #loading: RestoreLoadJob | null = null
  /** The name of a Job that an earlier kdr has left for this run, if `finished` has found one. `end` removes it. */
  #found: string | null = null

  constructor(context: RestoreJobContext) {
    this.#context = context
    this.workers = context.workers
    this.namespace = context.jobs.settings.namespace
    this.command = context.jobs.runner.commands.list
  }

  async start(run: string, report: (detail: string) => void, signal: AbortSignal, verifies = false): Promise<void> {
    // A string state is `at-work` or `done`. So this starts pods only if there are none, or if they have failed.
    if (this.#loading !== null && typeof this.#loading.state === 'string') return
    const { jobs } = this.#context
    if (verifies || this.#context.verifiesAlways) await verifyBackupInPods(this.#context, run, report, signal)
    report('waiting for the first pod')

    // Without a run, the name is the prefix that all loading Jobs share.
    const running = await jobs.listRunning(getRestoreJobName('load', ''), 'other pods load a restore', signal)
    for (const { job, by } of running)
      if (job !== getRestoreJobName('load', run))
        jobs.note(
          `Job ${job}, which ${by ?? 'another kdr'} started, loads a restore, too; ` +
            'if it uses the same store, kdr stops its pods before the first change',
        )

    await this.#load(run, signal).catch(async (error: unknown) => {
      // The pods of an earlier attempt gave up waiting for a coordinator just as this kdr found them. Start new ones.
      if (!isNoCoordinatorError(error)) throw error
      jobs.note(`${errorMessage(error)}, so its pods have ended; kdr starts new ones`)
      await this.#load(run, signal)
    })
  }

  /** Whether all pods have loaded their records. Throws the error with which they have failed. */
  done(): boolean {
    const state = this.#loading?.state ?? 'at-work'
    if (typeof state === 'string') return state === 'done'
    throw state.failed
  }

  /** Like `done`, but also asks Kubernetes about a Job that has ended while no kdr followed it. */
  async finished(run: string, signal: AbortSignal): Promise<boolean> {
    if (this.#loading?.state === 'done') return true
    const job = getRestoreJobName('load', run)
    const state = await this.#context.jobs.runner.state(job, signal).catch((error: unknown) => {
      signal.throwIfAborted()
      if (!(error instanceof KdrError)) throw error
      return null
    })
    if (state !== null) this.#found = job
    return state === 'complete'
  }

  /** Whether this run has pods that are running or complete. */
  async hasRemainingPods(run: string, signal: AbortSignal): Promise<boolean> {
    const state = await this.#context.jobs.runner.state(getRestoreJobName('load', run), signal)
    return state === 'at-work' || state === 'complete'
  }

  /** Removes the pods at the end of the run, unless they should go on without kdr. */
  async end(invocation: Invocation): Promise<void> {
    this.#closed.abort()
    const { jobs } = this.#context
    const [loading, found] = [this.#loading, this.#found]
    this.#loading = null
    this.#found = null
    if (loading === null) {
      if (found !== null) await jobs.remove(found)
      return
    }

    const { job, run, hasBegunLoading, state } = loading
    // After an interrupt, pods that are loading records can go on without kdr, so they are not simply removed.
    if (state === 'at-work' && hasBegunLoading && invocation.interruption.signal.aborted) {
      const task = {
        clearProgress: () => {},
        deleteWarning: 'The records that its pods have loaded stay.',
        cleanUp: async () => 'The loaded records stay.',
      }
      await detachOrDeleteJob(invocation, jobs.runner, job, task, formatRunsResume(run))
    } else if (typeof state === 'string') await jobs.remove(job)
    else await jobs.removeAfterError(job, state.failed)
  }

  /** Starts the loading Job. Returns as soon as its pods wait for records or load them. */
  async #load(run: string, signal: AbortSignal): Promise<void> {
    const { jobs, backup } = this.#context
    const job = getRestoreJobName('load', run)
    const workerArgs = ['--workers', String(this.workers), '--run', run]
    const args = ['backup', 'restore', backup, 'data', ...workerArgs, '--output', 'ndjson']
    await startRestoreJob(jobs, job, { args, workers: this.workers, needsCluster: true }, signal)

    const loading = followLoadJob(this.#context, job, run, this.#closed.signal)
    this.#loading = loading
    try {
      await raceAbort(loading.begun, signal)
    } catch (error) {
      // After an interrupt, `end` removes the Job.
      signal.throwIfAborted()
      await jobs.removeAfterError(job, error)
      throw jobs.addSecretHint(error)
    }
  }
}

interface RestoreCoordinator {
  readonly chosen: ChosenStore
  readonly backup: string
  readonly pods: RestorePodOptions
  readonly lock: CoordinatorLock
  readonly isRebuild: boolean
  readonly verifiesAlways: boolean
  readonly note: (text: string) => void
}

/**
 * Prepares the Jobs of a restore, without starting one. Throws `permission-missing`, and `usageError` for a store that
 * pods cannot reach.
 */
export const openRestoreJobs = async (
  invocation: Invocation,
  world: World,
  { chosen, backup, pods, lock, note, isRebuild, verifiesAlways }: RestoreCoordinator,
) => {
  const { workers, ...flags } = pods
  // Use the pod flags from the restore's options, because a resumed run has them only in its journal.
  const podInvocation = {
    ...invocation,
    options: {
      ...invocation.options,
      ...Object.fromEntries(Object.entries(flags).filter(([, value]) => value !== null)),
    },
  }

  const hint = isRebuild
    ? 'without --in-cluster, this machine loads the records'
    : advise`on machines of your own, start ${kdr('backup', 'restore', backup, 'all', '--shard', '1/4')} on one, and so on`
  const jobs = await openJobSupervisor(podInvocation, world, { store: chosen, note, hint, lock, isRebuild })

  return {
    loaders: new RestorePods({ jobs, backup, workers, verifiesAlways }),
    close: () => jobs.runner.close(),
  }
}
