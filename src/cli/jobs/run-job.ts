// Runs one kdr command on Kubernetes: starts a Job, follows its pods until they have a result, and removes the Job.
//
// Before kdr creates the Job, it writes a journal on this machine with the Job's name and the command that follows it.
// The Job then appears in `kdr runs list`, so the operator can still find it if this kdr is killed.
import { randomBytes } from 'node:crypto'
import type { JournalOutcome } from '../../engine/events.ts'
import { type ExitName, errorMessage, hasCode, KdrError, usageError } from '../../errors.ts'
import { advise, formatKdrCommand, type Message, spellCommands } from '../../model/advice.ts'
import { formatLocation } from '../../model/location.ts'
import { getFollowJobCommand } from '../../operations/resume-command.ts'
import type { ChosenCluster, LocalState } from '../../operations/world.ts'
import type { RunStore } from '../../ports/run-store.ts'
import { listRunsOf } from '../../report/history.ts'
import { plural } from '../../units.ts'
import type { Invocation } from '../invocation.ts'
import { createCommandRunId, openCommandJournal } from '../run/command-journal.ts'
import { abortAfter } from '../wiring/timeouts.ts'
import { openLocalState, resolveChosenCluster } from '../wiring/world.ts'
import { detachOrDeleteJob, type JobTask } from './follow-job.ts'
import type { PodInvocation } from './job-spec.ts'
import { JOB_API_TIMEOUT_MS, type JobSupervisor, openJobSupervisor } from './supervisor.ts'

const JOB_SCENARIO_ID = 'run-in-pods'

interface RecordedJob {
  readonly job: string
  /** The kdr command with which the operator can follow the Job again. */
  readonly follow: string
}

interface JobRunDetails extends RecordedJob {
  /** The command that the Job runs, such as `kdr backup create`. */
  readonly command: string
  readonly cluster: string
  readonly namespace: string
  /** The kubectl command that deletes the Job. */
  readonly remove: string
}

const JOB_OUTCOMES: Partial<Readonly<Record<ExitName, JournalOutcome>>> = {
  ok: 'ended',
  interrupted: 'stopped',
  terminated: 'stopped',
  unknown: 'unknown',
}

/**
 * Starts the journal of a Job, and returns the function that finishes it. Pass `gone` to that function if the Job no
 * longer exists. If the journal cannot be written, this throws, and the caller must not create the Job.
 */
const openJobJournal = ({ terminal, interruption }: Invocation, localState: LocalState, details: JobRunDetails) => {
  const { job, follow, command, cluster, namespace, remove } = details
  const { clock, actor } = localState
  const mode = terminal.interactive ? 'interactive' : 'scripted'
  const about = {
    run: createCommandRunId(clock, JOB_SCENARIO_ID),
    scenario: JOB_SCENARIO_ID,
    title: `${command} in pods`,
    cluster,
  }

  const began = clock.monotonic()
  const journal = openCommandJournal(localState, terminal, interruption.watch, {
    ...about,
    options: { job, follow },
    mode,
    actor,
  })

  const step = { step: 'job', key: `job/${job}`, effect: 'change', target: { namespace, job } } as const
  const preview = {
    sentence: `Run ${command} as Job ${job}`,
    changes: [`Job ${job} in namespace ${namespace}`],
    commands: [follow, remove],
  }
  journal.record({ type: 'step.intent', ...step, preview })

  return (exit: ExitName, why: string, gone: boolean): void => {
    try {
      if (gone)
        journal.record({
          type: 'step.settled',
          ...step,
          detail: 'the Job is gone',
          seconds: (clock.monotonic() - began) / 1000,
          proves: null,
        })
      journal.finish({ outcome: JOB_OUTCOMES[exit] ?? 'failed' }, exit, why, gone ? null : follow)
    } catch (error) {
      // A failed write must not hide the Job's result from the operator. The journal already has the Job's name.
      if (!(error instanceof KdrError)) throw error
    }
  }
}

/** Lists the Jobs for this cluster that were started on this machine and never recorded as gone, newest first. */
export const listLeftoverJobs = (store: RunStore, cluster: string): readonly RecordedJob[] => {
  const gone = new Set<string>()
  const leftover = new Map<string, RecordedJob>()
  for (const { started, replayed } of listRunsOf(store, JOB_SCENARIO_ID)) {
    const follow = started === null || started.cluster !== cluster ? null : getFollowJobCommand(started.options)
    for (const [key, { status }] of follow === null ? [] : (replayed?.steps ?? [])) {
      // The key is `job/NAME`, and the entry is `settled` once the Job is gone.
      const job = key.slice(key.indexOf('/') + 1)
      if (status === 'settled') gone.add(job)
      else leftover.set(job, { job, follow: follow ?? '' })
    }
  }
  return [...leftover.values()].filter(({ job }) => !gone.has(job))
}

const formatFollowCommand = (words: readonly string[], { name }: ChosenCluster, job: string): Message =>
  formatKdrCommand([...words, '--cluster', name, '--in-cluster', '--follow', job])

/**
 * Returns a new name for the Job, or the name given with --follow. Throws a usage error if that name belongs to another
 * command: kdr removes the Job when it ends, and must not remove a wrong one.
 */
const resolveJobName = (command: string, followedJob: string | undefined): string => {
  const prefix = `kdr-${command.replaceAll(' ', '-')}-`
  if (followedJob === undefined) return `${prefix}${randomBytes(3).toString('hex')}`
  if (!followedJob.startsWith(prefix))
    throw usageError(`${followedJob} is not a Job of kdr ${command}`, `their names begin with ${prefix}`)
  return followedJob
}

interface JobRunContext {
  /** The name of the Job. */
  readonly job: string
  readonly jobs: JobSupervisor
  readonly localState: LocalState
  readonly chosen: ChosenCluster
}

/** Prints a note for each Job of the same command that is still in the cluster, whichever machine has started it. */
const reportOtherJobs = async (
  { job, jobs, localState, chosen }: JobRunContext,
  followCommand: (job: string) => Message,
  signal: AbortSignal,
) => {
  const namePrefix = job.slice(0, job.lastIndexOf('-') + 1)
  const startDeadline = () => AbortSignal.any([signal, abortAfter(JOB_API_TIMEOUT_MS)])
  const startedHere = listLeftoverJobs(localState.store, chosen.name).filter((each) => each.job.startsWith(namePrefix))
  for (const left of startedHere) {
    // If the Job's state cannot be read, assume that it is still running.
    const state = await jobs.runner.state(left.job, startDeadline()).catch(() => 'at-work')
    signal.throwIfAborted()
    if (state !== null)
      jobs.note(`Job ${left.job}, which kdr started earlier, is still in the cluster; to follow it: ${left.follow}`)
  }

  const running = await jobs.listRunning(namePrefix, 'other machines have started such a Job', signal, startDeadline())
  for (const other of running.filter((each) => !startedHere.some((left) => left.job === each.job)))
    jobs.note(
      advise`Job ${other.job}, which ${other.by ?? 'another kdr'} started, does the same work;
        to follow it: ${followCommand(other.job)}`,
    )
}

/** Records the Job in a journal, starts it unless --follow names an existing one, and returns its result. */
export const startAndFollowJob = async <T>(
  invocation: PodInvocation,
  context: JobRunContext,
  task: JobTask<T>,
): Promise<T> => {
  const { interruption, options } = invocation
  const { signal } = interruption
  const { job, jobs, localState, chosen } = context
  const { namespace, location } = jobs.settings
  const command = `kdr ${task.commandPath.slice(0, 2).join(' ')}`
  const follow = formatFollowCommand(task.commandPath, chosen, job)
  if (options.follow === undefined)
    await reportOtherJobs(context, (other) => formatFollowCommand(task.commandPath, chosen, other), signal)

  const endRun = openJobJournal(invocation, localState, {
    job,
    follow: spellCommands(follow, invocation.terminal.selection),
    command,
    cluster: chosen.name,
    namespace,
    remove: jobs.runner.commands.remove(job),
  })

  try {
    interruption.setBackgroundWork(`Job ${job}`)
    if (options.follow === undefined) {
      if (location) jobs.note(`Where: ${formatLocation(location)}`)
      await jobs.start(job, task)
      jobs.note(`Job ${job} runs ${command} in ${plural(task.workers, 'pod')} of namespace ${namespace}`)
    }
    const result = await jobs.follow(job, task.onMessage, follow, signal)
    const gone = await jobs.remove(job)
    interruption.setBackgroundWork(null)
    endRun('ok', 'the workers have a result', gone)
    return result
  } catch (error) {
    let gone = hasCode(error, 'job-gone')
    if (signal.aborted) gone = await detachOrDeleteJob(invocation, jobs.runner, job, task, follow)
    else if (await jobs.removeAfterError(job, error)) {
      gone = true
      const cleanUpNote = await task.cleanUp()
      if (cleanUpNote !== '') jobs.note(cleanUpNote)
    }
    endRun(error instanceof KdrError ? error.exit : 'failed', errorMessage(error), gone)
    throw jobs.addSecretHint(error)
  }
}

/**
 * Runs a command as a Job and returns its result. Throws `permission-missing`, `usageError` for a store that the
 * cluster cannot reach, the errors of `JobRunner.follow`, and the error with which a worker ended. After Ctrl-C it
 * throws the signal's reason.
 */
export const runInClusterJob = async <T>(invocation: PodInvocation, task: JobTask<T>): Promise<T> => {
  const { follow } = invocation.options
  const command = task.commandPath.slice(0, 2).join(' ')
  const job = resolveJobName(command, follow)
  const chosen = await resolveChosenCluster(invocation)
  const localState = await openLocalState(invocation.env)
  const hint = `without --in-cluster, kdr ${command} works from here`
  const jobs = await openJobSupervisor(invocation, chosen, {
    store: task.store,
    note: task.note,
    hint,
    onlyFollows: follow !== undefined,
  })
  return startAndFollowJob(invocation, { job, jobs, localState, chosen }, task).finally(() => jobs.runner.close())
}
