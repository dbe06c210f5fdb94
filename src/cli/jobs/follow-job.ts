// Follows a Kubernetes Job that runs a kdr command until it has a result, and then removes the Job.
//
// The pods of the Job are called workers. kdr reads their logs, which mix text for people with the JSON lines that kdr
// prints with --output ndjson. After Ctrl-C, the operator decides whether the Job continues without kdr.
//
// `CoordinatorLock` keeps a kdr from starting or removing Jobs once another kdr has taken its run over.
import process from 'node:process'
import type { AskedGate } from '../../engine/events.ts'
import { parseStoredHint } from '../../engine/old-journals.ts'
import type { ErrorCode } from '../../error-codes.ts'
import { EXIT_CODES, type ExitName, errorMessage, hasCode, KdrError } from '../../errors.ts'
import { advise, type Message, shellLine } from '../../model/advice.ts'
import type { TargetIdentity } from '../../model/node.ts'
import type { AcquiredLock, LockHolder, RunLock } from '../../ports/run-store.ts'
import type { JobRunner, WorkerEvent } from '../../ports/workers.ts'
import { type Millis, minutes } from '../../units.ts'
import type { Invocation } from '../invocation.ts'
import { loadTextStyle, printWrapped } from '../output/text.ts'
import { createPrompter } from '../run/approval.ts'
import type { ChosenStore } from '../wiring/backup-store.ts'
import { abortAfter } from '../wiring/timeouts.ts'
import type { WorkerCommand } from './job-spec.ts'

export interface JobTask<T> extends WorkerCommand {
  /** The words of the command, without `kdr` and without flags, such as `['backup', 'create']`. */
  readonly commandPath: readonly string[]
  readonly store: ChosenStore
  /** Handles one JSON line of a worker. Returns the result of the whole Job if this line has it, and otherwise null. */
  onMessage(message: WorkerMessage, worker: number): T | null
  /** Prints a permanent line above the progress line. */
  note(text: Message): void
  /** Erases the progress line, before a question. */
  clearProgress(): void
  /** A sentence that tells the operator what happens to the work if the Job is deleted half-way. */
  readonly deleteWarning: string
  /** Cleans up after a Job that was removed without a result. Returns a sentence about what it did, or ''. */
  cleanUp(): Promise<Message>
}

export type WorkerMessage = Readonly<Record<string, unknown>>

/** Parses a line of a worker's log as JSON. Returns null if the line is text for people. */
const parseWorkerMessage = (line: string): WorkerMessage | null => {
  if (!line.startsWith('{')) return null
  try {
    const value: unknown = JSON.parse(line)
    return typeof value === 'object' && value !== null ? (value as WorkerMessage) : null
  } catch {
    return null
  }
}

const toExitName = (code: unknown): ExitName =>
  (Object.keys(EXIT_CODES) as ExitName[]).find((exit) => EXIT_CODES[exit].code === code) ?? 'failed'

/** Rebuilds the error with which a worker ended. Returns null if the message is not an error. */
const parseWorkerError = ({ schema, code, message, hint, exitCode }: WorkerMessage): KdrError | null =>
  schema === 'kdr/error/1'
    ? new KdrError(String(message), {
        code: String(code) as ErrorCode,
        exit: toExitName(exitCode),
        ...(typeof hint === 'string' ? { hint: parseStoredHint(hint) } : {}),
      })
    : null

/** If a Job ends without a result or an error, kdr shows this many of the last lines of its workers' logs. */
const WORKER_TAIL_LINES = 5

/** Whether the error says that the Job is gone or that its state is unknown. kdr then removes nothing. */
export const isJobGoneOrUnknown = (error: unknown): boolean => hasCode(error, 'outcome-unknown', 'job-gone')

/** Builds the error for a Job that kdr can no longer follow. The Job's workers may still be running. */
const jobStateUnknownError = (job: string, followCommand: Message, error: unknown): KdrError =>
  new KdrError(`kdr can no longer follow Job ${job}: ${errorMessage(error)}; the Job continues without kdr`, {
    code: 'outcome-unknown',
    exit: 'unknown',
    hint: followCommand,
    cause: error,
  })

/**
 * Follows the Job and returns its result. If the Job ends without one, this throws the error of a worker, or else the
 * reason that Kubernetes gives. Throws `outcome-unknown` if kdr can no longer read the Job.
 */
export const followJobToResult = async <T>(
  jobs: Pick<JobRunner, 'follow'>,
  job: string,
  task: Pick<JobTask<T>, 'onMessage' | 'note'>,
  followCommand: Message,
  signal: AbortSignal,
): Promise<T> => {
  const hasResult = new AbortController()
  const logLines: string[] = []
  let result: T | null = null
  let workerError = null as { readonly worker: number; readonly error: KdrError } | null

  const onEvent = (event: WorkerEvent): void => {
    if (event.type === 'note') {
      // A note means that the Job is still going on. An earlier error of a worker has then not ended the Job, so print
      // that error instead of throwing it later.
      if (workerError !== null) task.note(`worker ${workerError.worker}: ${workerError.error.message}`)
      workerError = null
      task.note(event.text)
      return
    }
    const message = parseWorkerMessage(event.text)
    if (message === null) logLines.push(event.text)
    const error = message === null ? null : parseWorkerError(message)
    if (error !== null) workerError = { worker: event.worker, error }
    else if (message !== null) result ??= task.onMessage(message, event.worker)
    if (result !== null) hasResult.abort()
  }

  const end = await jobs.follow(job, onEvent, AbortSignal.any([signal, hasResult.signal])).catch((error: unknown) => {
    // kdr itself stops following as soon as it has the result, which is no error.
    if (result !== null) return null
    // Pass on the errors that are clear. The exit `refused` means that the Job could not start.
    if (signal.aborted || isJobGoneOrUnknown(error) || (error instanceof KdrError && error.exit === 'refused'))
      throw error
    throw jobStateUnknownError(job, followCommand, error)
  })
  if (result !== null) return result
  if (workerError !== null) throw workerError.error

  const why = `Job ${job} has ended without a result${end?.why ? `: ${end.why}` : ''}`
  throw new KdrError(why, {
    code: 'no-result',
    exit: end?.complete === true ? 'unknown' : 'failed',
    lines: [why, ...logLines.slice(-WORKER_TAIL_LINES)],
  })
}

// The error code for a kdr that has lost its run to another kdr, which used --take-over. The kdr that holds the
// cluster's lock is called the coordinator, and only it may start and remove the run's Jobs.

const RUN_TAKEN_CODE = 'run-taken'

export const isRunTakenOver = (error: unknown): boolean => hasCode(error, RUN_TAKEN_CODE)

interface AcquiredRunLock {
  readonly target: TargetIdentity
  readonly holder: LockHolder
}

/**
 * Wraps the cluster's lock, to tell whether this kdr is still the coordinator. This works even after the run has
 * released the lock, because Jobs are removed after that.
 */
export class CoordinatorLock implements RunLock {
  readonly #lock: RunLock
  #acquired: AcquiredRunLock | null = null
  /** Who held the lock just before the run released it, or null if the run has not released it yet. */
  #atEnd: Promise<LockHolder | null> | null = null

  constructor(lock: RunLock) {
    this.#lock = lock
  }

  get covers(): string {
    return this.#lock.covers
  }

  inspect(target: TargetIdentity): ReturnType<RunLock['inspect']> {
    return this.#lock.inspect(target)
  }

  async acquire(target: TargetIdentity, run: string, takeOver: string | null): Promise<AcquiredLock> {
    const lock = await this.#lock.acquire(target, run, takeOver)
    const acquired = { target, holder: lock.holder }
    this.#acquired = acquired
    this.#atEnd = null
    const release = async (): Promise<void> => {
      this.#atEnd = this.#readHolder(acquired)
      // Release the lock even if its holder cannot be read. `assertCoordinator` throws that error later.
      await this.#atEnd.catch(() => {})
      await lock.release()
    }
    return {
      holder: lock.holder,
      check: () => lock.check(),
      isExpired: () => lock.isExpired?.() === true,
      confirm: async () => lock.confirm?.(),
      release,
    }
  }

  async #readHolder({ target }: AcquiredRunLock): Promise<LockHolder | null> {
    return (await this.#lock.inspect(target))?.holder ?? null
  }

  /**
   * Throws `run-taken` if this kdr is no longer the coordinator. It compares the lock's fencing token (`fence`). Also
   * throws if the lock cannot be read.
   */
  async assertCoordinator(): Promise<void> {
    if (this.#acquired === null) return
    const { fence: fencingToken, run } = this.#acquired.holder
    const currentHolder = await this.#readHolder(this.#acquired)
    const isRunResumedElsewhere =
      currentHolder !== null && currentHolder.run === run && currentHolder.fence !== fencingToken
    // After the run has released the lock, go by who held it at that moment.
    const lastHolder = this.#atEnd === null ? currentHolder : await this.#atEnd
    if (lastHolder?.fence === fencingToken && !isRunResumedElsewhere) return
    const why = isRunResumedElsewhere
      ? `${currentHolder.user}@${currentHolder.host} leads run ${run} now`
      : `this kdr no longer leads run ${run}`
    throw new KdrError(why, { code: RUN_TAKEN_CODE, exit: 'locked' })
  }

  /** Wraps `jobs`, so that this kdr starts and removes Jobs only while it is the coordinator. */
  guard(jobs: JobRunner): JobRunner {
    return {
      ...jobs,
      start: async (manifest, signal) => {
        await this.assertCoordinator()
        await jobs.start(manifest, signal)
      },
      remove: async (job, signal) => {
        await this.assertCoordinator()
        await jobs.remove(job, signal)
      },
    }
  }
}

const JOB_REMOVAL_TIMEOUT_MS: Millis = minutes(2)

/** Removes the Job. Returns false, and prints why, if it is still there. */
export const tryRemoveJob = async (jobs: JobRunner, job: string, note: (text: Message) => void): Promise<boolean> => {
  try {
    await jobs.remove(job, abortAfter(JOB_REMOVAL_TIMEOUT_MS))
    return true
  } catch (error) {
    const reason = errorMessage(error)
    note(
      isRunTakenOver(error)
        ? `Job ${job} stays: ${reason}`
        : advise`kdr could not remove Job ${job}: ${reason}; remove it: ${shellLine(jobs.commands.remove(job))}`,
    )
    return false
  }
}

const buildDeleteJobGate = (job: string, remove: string, warning: string): AskedGate => ({
  effect: 'stop',
  ask: 'yes',
  challenge: 'y',
  text: [`Delete Job ${job}? ${warning} Enter keeps the Job: it finishes without kdr.`],
  requires: {},
  flags: [],
  commands: [remove],
})

/**
 * Decides what becomes of the Job after Ctrl-C or SIGTERM. After Ctrl-C at a terminal, kdr asks the operator. Otherwise
 * the Job goes on. Returns whether it was deleted.
 */
export const detachOrDeleteJob = async (
  invocation: Invocation,
  jobs: JobRunner,
  job: string,
  task: Pick<JobTask<unknown>, 'clearProgress' | 'deleteWarning' | 'cleanUp'>,
  followCommand: Message,
  host: NodeJS.Process = process,
): Promise<boolean> => {
  const { terminal, interruption } = invocation
  task.clearProgress()
  const print = (text: Message): void => printWrapped(terminal, text)
  print(`Job ${job} continues in the cluster.`)
  terminal.err(advise`  follow it: ${followCommand}`, advise`  delete it: ${shellLine(jobs.commands.remove(job))}`)
  if (!terminal.interactive || interruption.cause() !== 'SIGINT') return false

  const prompter = createPrompter({
    terminal,
    style: await loadTextStyle(terminal),
    interruption,
    host,
  })

  const answer = await prompter.approver.ask(
    buildDeleteJobGate(job, jobs.commands.remove(job), task.deleteWarning),
    // Ctrl-C has already aborted the usual signal, so the question needs a new one.
    new AbortController().signal,
  )
  if (!answer.approved) {
    print(`Job ${job} continues.`)
    return false
  }
  if (!(await tryRemoveJob(jobs, job, print))) return false

  interruption.setBackgroundWork(null)
  const cleaned = await task.cleanUp()
  print(cleaned === '' ? `Job ${job} is deleted.` : advise`Job ${job} is deleted. ${cleaned}`)
  return true
}
