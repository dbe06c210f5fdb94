// Starts, follows and removes the Kubernetes Jobs in which pods create, verify or restore a backup. Every Job that kdr
// starts goes through this file.
import { errorMessage, KdrError, usageError } from '../../errors.ts'
import type { Message } from '../../model/advice.ts'
import { requireJobPermissions } from '../../operations/permissions.ts'
import type { ChosenCluster, LocalState } from '../../operations/world.ts'
import type { JobRunner } from '../../ports/workers.ts'
import { type Millis, seconds } from '../../units.ts'
import { locatePlatform } from '../wiring/location.ts'
import { abortAfter } from '../wiring/timeouts.ts'
import { openClusterJobRunner, openLocalState } from '../wiring/world.ts'
import {
  type CoordinatorLock,
  followJobToResult,
  isJobGoneOrUnknown,
  type JobTask,
  tryRemoveJob,
} from './follow-job.ts'
import {
  BACKUP_SERVICE_ACCOUNT,
  buildJobManifest,
  buildKdrPodSettings,
  formatCreateSecretCommand,
  type KdrPodSettings,
  type PodInvocation,
  type WorkerCommand,
} from './job-spec.ts'
import { choosePodPolicy } from './pod-policy.ts'

/** How long the API server may take to create a Job. */
export const JOB_API_TIMEOUT_MS: Millis = seconds(30)

export type JobSupervisor = ReturnType<typeof createJobSupervisor>

/**
 * Returns the functions that manage Jobs. `note` prints a line for the operator. `refreshSettings` is called before
 * each Job starts, and returns the current settings for its pods.
 */
export const createJobSupervisor = (
  runner: JobRunner,
  settings: KdrPodSettings,
  actor: Pick<LocalState['actor'], 'user' | 'host'>,
  note: (text: Message) => void,
  refreshSettings = async () => settings,
) => ({
  runner,
  settings,
  note,

  /** Creates the Job. This cannot be interrupted, because after Ctrl-C kdr must know whether the Job exists. */
  start: async (job: string, command: WorkerCommand) =>
    runner.start(buildJobManifest(job, command, await refreshSettings(), actor), abortAfter(JOB_API_TIMEOUT_MS)),

  follow: <T>(
    job: string,
    onMessage: JobTask<T>['onMessage'],
    followCommand: Message,
    signal: AbortSignal,
  ): Promise<T> => followJobToResult(runner, job, { onMessage, note }, followCommand, signal),

  remove: (job: string): Promise<boolean> => tryRemoveJob(runner, job, note),

  /**
   * Removes the Job after `error`, and returns whether it did. It removes nothing if the error says that the Job is
   * already gone, or that its state is unknown.
   */
  removeAfterError: async (job: string, error: unknown): Promise<boolean> =>
    !isJobGoneOrUnknown(error) && tryRemoveJob(runner, job, note),

  /**
   * Lists the running Jobs whose names begin with `prefix`, whichever machine has started them. If the listing fails,
   * it prints "kdr cannot tell whether" followed by the text `whether`, and returns an empty list.
   */
  listRunning: async (prefix: string, whether: string, signal: AbortSignal, deadline = signal) => {
    try {
      return (await runner.list(deadline)).filter(({ job }) => job.startsWith(prefix))
    } catch (error) {
      signal.throwIfAborted()
      note(`kdr cannot tell whether ${whether}: ${errorMessage(error)}`)
      return []
    }
  },

  /** Adds a hint to the error for a missing Secret: the command that creates it from the operator's own files. */
  addSecretHint: (error: unknown): unknown => {
    const command = formatCreateSecretCommand(settings, settings.location)
    if (!(error instanceof KdrError) || error.code !== 'secret-missing' || command === null) return error
    return new KdrError(error.text, { code: error.code, exit: error.exit, hint: command, cause: error })
  },
})

/** Throws `usageError` unless many pods can reach the store at once: a bucket, or a ReadWriteMany volume claim. */
const requireSharedStore = async (
  runner: JobRunner,
  { folder }: KdrPodSettings,
  signal: AbortSignal,
  checksClaim = true,
): Promise<void> => {
  if (folder === null) return
  const { path, claim } = folder
  // `create` is set if the operator has named no volume claim for the folder.
  if (folder.create)
    throw usageError(
      `${path} is a folder of this machine, and the workers run in the cluster`,
      'use a bucket (--store s3://bucket/prefix), or name a ReadWriteMany volume claim that has the folder: ' +
        '--claim NAME',
    )
  if (!checksClaim) return

  const modes = await runner.claimModes(claim, signal)
  if (modes?.includes('ReadWriteMany') === true) return
  const why =
    modes === null
      ? `there is no volume claim ${claim}`
      : `only one Kubernetes node may write to volume claim ${claim} (${modes.join(', ')})`
  throw usageError(why, 'name a ReadWriteMany volume claim with --claim, or use a bucket: --store s3://bucket/prefix')
}

interface JobSupervisorRequest extends Pick<JobTask<unknown>, 'store' | 'note'> {
  /** The advice for the error that is thrown if the cluster does not run on Kubernetes. */
  readonly hint: Message
  /** True if kdr only follows an existing Job. It then does not check whether pods can reach the store. */
  readonly onlyFollows?: boolean
  /**
   * True if kdr is rebuilding a lost cluster. The namespace may not exist yet, so kdr reads its pod policy and checks
   * the volume claim only just before each Job starts.
   */
  readonly isRebuild?: boolean
  /** If given, kdr starts and removes Jobs only as long as no other kdr has taken this lock over. */
  readonly lock?: CoordinatorLock
}

/**
 * Checks kdr's permissions and the store, and returns a supervisor for the cluster's Jobs. The caller must close its
 * `runner`. Throws `permission-missing`, or a usage error if pods cannot reach the store.
 */
export const openJobSupervisor = async (
  invocation: PodInvocation,
  chosen: ChosenCluster,
  request: JobSupervisorRequest,
): Promise<JobSupervisor> => {
  const { env, interruption } = invocation
  const runner = await openClusterJobRunner(chosen.settings, env)
  if (runner === null) throw usageError(`${chosen.name} does not run on Kubernetes`, request.hint)

  try {
    const location = await locatePlatform(chosen.settings.platform, env)
    await requireJobPermissions(chosen.name, runner, interruption.signal, location)
    const namespacePolicy = request.onlyFollows || request.isRebuild ? null : await runner.policy(interruption.signal)
    const settings = {
      ...buildKdrPodSettings(invocation, chosen, request.store, BACKUP_SERVICE_ACCOUNT, namespacePolicy),
      location,
    }
    if (!request.onlyFollows) await requireSharedStore(runner, settings, interruption.signal, !request.isRebuild)

    const refreshSettings = async (): Promise<KdrPodSettings> => {
      if (!request.isRebuild) return settings
      await requireSharedStore(runner, settings, interruption.signal)
      return { ...settings, policy: choosePodPolicy(invocation.options, await runner.policy(interruption.signal)) }
    }

    return createJobSupervisor(
      request.lock?.guard(runner) ?? runner,
      settings,
      (await openLocalState(env)).actor,
      request.note,
      refreshSettings,
    )
  } catch (error) {
    runner.close()
    throw error
  }
}
