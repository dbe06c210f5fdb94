// Decides how long the engine waits for a task. A deadline counts from the last progress, so that copying terabytes may
// take days, but a stalled copy times out. Work without measurable progress must finish within its deadline.
import { type ExtendableTimeout, startExtendableTimeout } from '../ports/async.ts'
import type { Clock } from '../ports/clock.ts'
import { DEFAULT_STALL_TIMEOUT_MS } from '../ports/retry.ts'
import { formatDuration, type Millis, seconds } from '../units.ts'
import type { RunContext } from './context.ts'
import type { Task, TaskProgress } from './task.ts'

type ProgressMeasure = Pick<TaskProgress, 'measure' | 'left' | 'activity'>

export const hasProgressMeasure = ({ measure, left, activity }: ProgressMeasure): boolean =>
  measure !== undefined || left !== undefined || activity !== undefined

/**
 * Returns a function that tells for each progress report whether less work is left than ever before. Work that falls
 * back and catches up again makes no progress, so its wait ends.
 */
export const createProgressDetector = (): ((progress: ProgressMeasure) => boolean) => {
  const lowest = new Map<string, number>()
  const activities = new Set<string>()
  const isNewLow = (unit: string, left: number): boolean => {
    const lowestSoFar = lowest.get(unit)
    if (lowestSoFar !== undefined && left >= lowestSoFar) return false
    lowest.set(unit, left)
    // The first report only sets the starting point.
    return lowestSoFar !== undefined
  }
  return ({ measure, left, activity }) => {
    const hasMeasureAdvanced = measure !== undefined && isNewLow(`of ${measure.unit}`, measure.total - measure.done)
    const hasLeftShrunk = left !== undefined && isNewLow('left', left)
    const isNewActivity = activity !== undefined && activities.size > 0 && !activities.has(activity)
    if (activity !== undefined) activities.add(activity)
    return hasMeasureAdvanced || hasLeftShrunk || isNewActivity
  }
}

/** `signal` is aborted when the deadline has passed since the last progress. */
export interface StallTimeout extends Pick<ExtendableTimeout, 'signal' | 'end'> {
  /**
   * Takes a progress report. Returns the time, counted from the start, at which the wait ends without further progress.
   */
  readonly onProgress: (progress: ProgressMeasure) => Millis
  /**
   * Waits for `work` without counting its time against this timeout. It is meant for work that has its own deadline.
   */
  readonly exclude: <T>(work: Promise<T>) => Promise<T>
}

/** Starts a timeout that each progress report extends. */
export const startStallTimeout = (clock: Clock, deadline: Millis, parent?: AbortSignal): StallTimeout => {
  const start = clock.monotonic()
  const hasAdvanced = createProgressDetector()
  let lastProgressAt = start
  let isMeasurable = false
  const paused = { depth: 0, since: start }
  const timeout = startExtendableTimeout(clock, deadline, parent, {
    extend: () => (paused.depth > 0 ? deadline : lastProgressAt + deadline - clock.monotonic()),
    // Names the whole deadline, because the last timer ran only for the rest of it.
    buildError: () =>
      new DOMException(
        `${isMeasurable ? 'no progress for' : 'no answer within'} ${formatDuration(deadline)}`,
        'TimeoutError',
      ),
  })
  return {
    signal: timeout.signal,
    end: timeout.end,
    onProgress: (progress) => {
      isMeasurable ||= hasProgressMeasure(progress)
      if (hasAdvanced(progress)) lastProgressAt = clock.monotonic()
      return lastProgressAt + deadline - start
    },
    exclude: (work) => {
      if (paused.depth === 0) paused.since = clock.monotonic()
      paused.depth += 1
      return work.finally(() => {
        paused.depth -= 1
        const now = clock.monotonic()
        if (paused.depth > 0 || now === paused.since) return
        // Move the last progress forward by the length of the pause.
        lastProgressAt = Math.min(now, lastProgressAt + now - paused.since)
        timeout.restart(Math.max(0, lastProgressAt + deadline - now))
      })
    },
  }
}

// The verification and the canary get extra time, because the brokers of a large cluster stay busy for longer after a
// recovery.

const EXTRA_MS_PER_1000_PARTITIONS = seconds(3)
/**
 * How often one task may need the extra time. The canary, for example, waits for its topic and then for each round of
 * records.
 */
const MAX_WAITS_PER_TASK = 4

/** Returns the extra time for one wait. It grows with the number of partitions, and is at least `--timeout`. */
export const computeExtraTimeout = ({ deps: { timeout = 0 }, surveyMemory: { last } }: RunContext): Millis =>
  Math.max(
    timeout,
    last?.partitions.known === true ? Math.floor(last.partitions.value.size / 1000) * EXTRA_MS_PER_1000_PARTITIONS : 0,
  )

const computeTimeout = (context: RunContext, { budget }: Task, usual: Millis): Millis =>
  Math.max(budget.deadline ?? usual, context.deps.stallTimeout ?? 0) +
  (budget.scalesWithCluster ? MAX_WAITS_PER_TASK * computeExtraTimeout(context) : 0)

/** Limits `resolve` and `act`. A short stall timeout does not cut them off, as they may be stopping a node cleanly. */
export const computeWorkTimeout = (context: RunContext, step: Task): Millis =>
  computeTimeout(context, step, DEFAULT_STALL_TIMEOUT_MS)

/** Limits the wait for `done`. */
export const computeSettleTimeout = (context: RunContext, step: Task): Millis =>
  step.budget.settleTimeout ?? computeTimeout(context, step, context.world.stallTimeout)
