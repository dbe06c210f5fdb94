// Runs one kdr command in the cluster: starts its Job, follows the workers to a result, and removes the Job again.
// The Job is recorded as a run: its name and the command that follows it are on disk before kdr creates it. So the
// operator can still find the Job of a kdr that was killed.
import { randomBytes } from 'node:crypto'
import type { JournalOutcome } from '../../engine/events.ts'
import { Journal } from '../../engine/journal.ts'
import { EXIT_CODES, type ExitName, errorMessage, KdrError, usageError } from '../../errors.ts'
import { shellQuote } from '../../model/escaping.ts'
import type { RunStore } from '../../ports/run-store.ts'
import type { JobRunner } from '../../ports/workers.ts'
import { formatInstant, type Millis, plural, seconds } from '../../units.ts'
import { getTextOption, type Invocation } from '../invocation.ts'
import { getFollowJobCommand } from '../output/run-messages.ts'
import { readRunSummary } from '../run/history.ts'
import { requireJobPermissions } from '../run/permissions.ts'
import type { ChosenCluster } from '../wiring/cluster-names.ts'
import { type LocalState, openClusterJobRunner, openLocalState, resolveChosenCluster } from '../wiring/world.ts'
import { detachOrDeleteJob, followJobToResult, type JobTask, KEEP_JOB_ERROR_CODES, tryRemoveJob } from './follow-job.ts'
import { BACKUP_SERVICE_ACCOUNT, buildJobManifest, buildKdrPodSettings, formatCreateSecretCommand, type KdrPodSettings } from './job-spec.ts'

const JOB_SCENARIO_ID = 'run-in-pods'
const toJobStepRef = (job: string) => ({ step: 'job', key: `job/${job}` })

interface RecordedJob {
  readonly job: string
  /** The command that follows it again. */
  readonly follow: string
}

interface JobRunDetails extends RecordedJob {
  /** `kdr backup create` */
  readonly command: string
  readonly cluster: string
  readonly namespace: string
  /** The command that deletes it. */
  readonly remove: string
}

interface JobJournal {
  /** `gone`: nothing of the Job is left. */
  end(exit: ExitName, why: string, gone: boolean): void
}

const JOB_OUTCOMES: Partial<Readonly<Record<ExitName, JournalOutcome>>> = { ok: 'ended', interrupted: 'stopped', terminated: 'stopped', unknown: 'unknown' }

/** Throws `run-store-unwritable`, `journal-failed`: the caller must then create no Job. */
const openJobJournal = ({ terminal, interruption }: Invocation, { store, clock, actor }: LocalState, details: JobRunDetails): JobJournal => {
  const { job, follow, command, cluster, namespace, remove } = details
  const id = `${formatInstant(clock.now()).slice(0, 19).replaceAll(/[-:]/g, '').replace('T', '-')}-${JOB_SCENARIO_ID}-${clock.randomHex(3)}`
  const journal = new Journal(store.create(id), { clock, redact: terminal.redact, events: interruption.watch, check: () => {} })
  const began = clock.monotonic()
  const target = { namespace, job }
  journal.record({
    type: 'run.started',
    schema: 'kdr/events/1',
    run: id,
    scenario: JOB_SCENARIO_ID,
    title: `${command} in pods`,
    cluster,
    platform: 'store',
    identity: cluster,
    options: { job, follow },
    mode: terminal.interactive ? 'interactive' : 'scripted',
    actor,
    rtoTargetSeconds: 0,
    rpoTargetRecords: 0,
    pastRunsSeconds: [],
    fence: 0,
    planDigest: '',
  })
  const preview = { sentence: `Run ${command} as Job ${job}`, changes: [`Job ${job} in namespace ${namespace}`], commands: [follow, remove] }
  journal.record({ type: 'step.intent', ...toJobStepRef(job), effect: 'change', target, preview })
  return {
    end: (exit, why, gone) => {
      try {
        const seconds = (clock.monotonic() - began) / 1000
        if (gone) journal.record({ type: 'step.settled', ...toJobStepRef(job), effect: 'change', target, detail: 'the Job is gone', seconds, proves: null })
        const ending = { outcome: JOB_OUTCOMES[exit] ?? 'failed', exitCode: EXIT_CODES[exit].code, rtoSeconds: null, rpoRecords: null }
        journal.record({ type: 'run.finished', run: id, ...ending, why, hint: gone ? null : follow })
        journal.close()
      } catch (error) {
        // The operator still gets the result. The journal names the Job.
        if (!(error instanceof KdrError)) throw error
      }
    },
  }
}

/** Jobs beside this cluster whose end no journal on this machine has. Newest first. */
export const listLeftoverJobs = (store: RunStore, cluster: string): readonly RecordedJob[] => {
  const gone = new Set<string>()
  const left = new Map<string, RecordedJob>()
  for (const run of store.list()) {
    if (!run.includes(`-${JOB_SCENARIO_ID}-`)) continue
    const { started, folded } = readRunSummary(store, run)
    const follow = started === null || started.cluster !== cluster ? null : getFollowJobCommand(started.options)
    for (const [key, { status }] of follow === null ? [] : (folded?.steps ?? [])) {
      const job = key.slice(key.indexOf('/') + 1)
      if (status === 'settled') gone.add(job)
      else left.set(job, { job, follow: follow ?? '' })
    }
  }
  return [...left.values()].filter(({ job }) => !gone.has(job))
}

/** How long the API server may take to create a Job. */
export const JOB_API_TIMEOUT_MS: Millis = seconds(30)

/** The store must be one that many pods can reach at once. Throws `usageError`. */
export const requireSharedStore = async (jobs: JobRunner, { folder }: KdrPodSettings, signal: AbortSignal): Promise<void> => {
  if (folder === null) return
  if (folder.create)
    throw new KdrError(`${folder.path} is a folder of this machine, and the workers run in the cluster`, {
      code: 'usage',
      exit: 'usage',
      hint: 'use a bucket (--store s3://bucket/prefix), or name a ReadWriteMany volume claim that has the folder: --claim NAME',
    })
  const modes = await jobs.claimModes(folder.claim, signal)
  if (modes?.includes('ReadWriteMany') === true) return
  const why =
    modes === null ? `there is no volume claim ${folder.claim}` : `only one Kubernetes node may write to volume claim ${folder.claim} (${modes.join(', ')})`
  throw new KdrError(why, { code: 'usage', exit: 'usage', hint: 'name a ReadWriteMany volume claim with --claim, or use a bucket: --store s3://bucket/prefix' })
}

/** The hint for a missing Secret is the command that creates it from the operator's own files. */
export const addSecretHint = (error: unknown, setting: KdrPodSettings): unknown => {
  const command = formatCreateSecretCommand(setting)
  if (!(error instanceof KdrError) || error.code !== 'secret-missing' || command === null) return error
  return new KdrError(error.message, { code: error.code, exit: error.exit, hint: command, cause: error })
}

const formatFollowCommand = (invocation: Invocation, { words }: JobTask<unknown>, { flags, name }: ChosenCluster, job: string): string => {
  const store = getTextOption(invocation, 'store')
  const config = invocation.globals.config
  return [
    'kdr',
    ...words,
    ...(config === undefined ? [] : ['--config', config]),
    ...(flags ?? ['--cluster', name]),
    ...(store === undefined ? [] : ['--store', store]),
    '--in-cluster',
    '--follow',
    job,
  ]
    .map(shellQuote)
    .join(' ')
}

/** The name of the Job, new or given by --follow. Throws `usageError` for one that does something else: kdr removes a Job at its end. */
const resolveJobName = (command: string, followedJob: string | undefined): string => {
  const prefix = `kdr-${command.replaceAll(' ', '-')}-`
  if (followedJob === undefined) return `${prefix}${randomBytes(3).toString('hex')}`
  if (!followedJob.startsWith(prefix)) throw usageError(`${followedJob} is no Job of kdr ${command}`, `the names of those begin with ${prefix}`)
  return followedJob
}

interface JobRunContext {
  /** The name of the Job. */
  readonly job: string
  readonly jobs: JobRunner
  readonly localState: LocalState
  readonly chosen: ChosenCluster
  readonly setting: KdrPodSettings
}

/** Names the Jobs that an earlier kdr has started for the same work, also from another machine. */
const reportOtherJobs = async (
  { job, jobs, localState, chosen }: JobRunContext,
  { note }: Pick<JobTask<unknown>, 'note'>,
  followCommand: (job: string) => string,
  signal: AbortSignal,
) => {
  const kind = job.slice(0, job.lastIndexOf('-') + 1)
  const limit = () => AbortSignal.any([signal, AbortSignal.timeout(JOB_API_TIMEOUT_MS)])
  const own = listLeftoverJobs(localState.store, chosen.name).filter((each) => each.job.startsWith(kind))
  for (const left of own) {
    // If kdr cannot see it, the Job may be there.
    const state = await jobs.state(left.job, limit()).catch(() => 'at-work')
    signal.throwIfAborted()
    if (state !== null) note(`Job ${left.job}, which kdr started earlier, is still in the cluster; to follow it: ${left.follow}`)
  }
  const running = await jobs.list(limit()).catch((error: unknown) => {
    signal.throwIfAborted()
    note(`kdr cannot tell whether other machines have started such a Job: ${errorMessage(error)}`)
    return []
  })
  for (const other of running.filter((each) => each.job.startsWith(kind) && !own.some((left) => left.job === each.job)))
    note(`Job ${other.job}, which ${other.by ?? 'another kdr'} started, does the same work; to follow it: ${followCommand(other.job)}`)
}

/** Starts the Job, or follows the one that --follow names. The journal has its name before that. */
export const startAndFollowJob = async <T>(invocation: Invocation, context: JobRunContext, task: JobTask<T>): Promise<T> => {
  const { interruption } = invocation
  const { signal } = interruption
  const { job, jobs, localState, chosen, setting } = context
  const command = task.words.slice(0, 2).join(' ')
  const followedJob = getTextOption(invocation, 'follow')
  const followCommand = formatFollowCommand(invocation, task, chosen, job)
  if (followedJob === undefined) await reportOtherJobs(context, task, (other) => formatFollowCommand(invocation, task, chosen, other), signal)
  const details = {
    job,
    follow: followCommand,
    command: `kdr ${command}`,
    cluster: chosen.name,
    namespace: setting.namespace,
    remove: jobs.commands.remove(job),
  }
  const record = openJobJournal(invocation, localState, details)
  try {
    interruption.setBackgroundWork(`Job ${job}`)
    if (followedJob === undefined) {
      // Not interruptible: after Ctrl-C, kdr must know whether the Job exists.
      await jobs.start(buildJobManifest(job, task, setting, localState.actor), AbortSignal.timeout(JOB_API_TIMEOUT_MS))
      task.note(`Job ${job} runs kdr ${command} in ${plural(task.workers, 'pod')} of namespace ${setting.namespace}`)
    }
    const result = await followJobToResult(jobs, job, task, followCommand, signal)
    const gone = await tryRemoveJob(jobs, job, task)
    interruption.setBackgroundWork(null)
    record.end('ok', 'the workers have a result', gone)
    return result
  } catch (error) {
    const code = error instanceof KdrError ? error.code : ''
    let gone = code === 'job-gone'
    if (signal.aborted) gone = await detachOrDeleteJob(invocation, jobs, job, task, followCommand)
    else if (!KEEP_JOB_ERROR_CODES.has(code) && (await tryRemoveJob(jobs, job, task))) {
      gone = true
      const done = await task.cleanUp()
      if (done !== '') task.note(done)
    }
    record.end(error instanceof KdrError ? error.exit : 'failed', errorMessage(error), gone)
    throw addSecretHint(error, setting)
  }
}

/**
 * Throws `permission-missing`, `usageError` for a store that the cluster cannot reach, what `JobRunner.follow` throws, and the error with which a worker
 * ended. Nothing of the Job is left then. After Ctrl-C it throws the signal's reason.
 */
export const runInClusterJob = async <T>(invocation: Invocation, task: JobTask<T>): Promise<T> => {
  const { signal } = invocation.interruption
  const command = task.words.slice(0, 2).join(' ')
  const followedJob = getTextOption(invocation, 'follow')
  const job = resolveJobName(command, followedJob)
  const chosen = await resolveChosenCluster(invocation)
  const jobs = await openClusterJobRunner(chosen.settings, invocation.env)
  if (jobs === null) throw usageError(`${chosen.name} does not run on Kubernetes`, `without --in-cluster, kdr ${command} works from here`)
  try {
    await requireJobPermissions(chosen.name, jobs, signal)
    const setting = buildKdrPodSettings(invocation, chosen, task.store, BACKUP_SERVICE_ACCOUNT)
    if (followedJob === undefined) await requireSharedStore(jobs, setting, signal)
    return await startAndFollowJob(invocation, { job, jobs, localState: await openLocalState(invocation.env), chosen, setting }, task)
  } finally {
    jobs.close()
  }
}
