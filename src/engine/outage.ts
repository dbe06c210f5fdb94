// Ends a restore that cannot go on because a node is down for good. The restore has the cluster's lock, so it must end
// before a recovery can start that node.
//
// watch.ts judges only the surveys of a task's wait. A restore also waits inside `resolve` and `act`, for hours, so
// this file takes surveys of its own. It takes none while the task makes progress, or while kdr waits for the operator.
import { spellCommands } from '../model/advice.ts'
import { isAnyNodeDown } from '../model/missed-answers.ts'
import { createSharedSignal, raceAbort } from '../ports/async.ts'
import type { ProgressUpdate, ReadWorld } from '../ports/world.ts'
import { type Millis, seconds } from '../units.ts'
import type { RunContext } from './context.ts'
import { SecondFailure } from './outcome.ts'
import { getOwnStep, isDestructiveEffect, isWriteTask, type Task, type WatchedFailure } from './task.ts'
import type { TaskInterpreter } from './walk.ts'

const OUTAGE_CHECK_INTERVAL_MS = seconds(10)
/** A node in a crash loop runs now and then. */
const FORGET_OUTAGE_AFTER_MS = seconds(25)

const findOutage = async (
  { deps, world }: RunContext,
  step: Task,
  signal: AbortSignal,
): Promise<WatchedFailure | null> => {
  // These surveys bypass the run's memory, which the task is using at the same time.
  const { scenario, options, observe } = deps
  if (!isAnyNodeDown(await observe(['members'], null, signal))) return null
  const now = await observe(['members', 'signals', 'brokers', 'coordination', 'partitions'], null, signal)
  const topics = scenario.topics?.(options) ?? null
  return scenario.outageWatch?.find(now, { step, topics, stallTimeout: world.stallTimeout }) ?? null
}

/** Returns a copy of the task that throws a `SecondFailure` once an outage has lasted. `ended` stops the surveys. */
const watchTask = (context: RunContext, step: Task, ended: AbortSignal): Task => {
  const { clock } = context.deps.ports
  const outage = new AbortController()
  let [isWorking, hasPolled, hasAdvanced] = [false, false, false]
  let lastCount: number | undefined
  let seen: { readonly first: Millis; readonly last: Millis } | null = null

  const noteProgress = ({ measure }: Pick<ProgressUpdate, 'measure'>): void => {
    if (measure === undefined) return
    hasAdvanced ||= lastCount !== undefined && measure.done !== lastCount
    lastCount = measure.done
  }
  const check = async (): Promise<void> => {
    if (ended.aborted) return
    const isStalled = (isWorking || hasPolled) && !hasAdvanced
    if (hasAdvanced) seen = null
    ;[hasPolled, hasAdvanced] = [false, false]
    const failure = isStalled ? await findOutage(context, step, ended).catch(() => null) : null

    const now = clock.monotonic()
    if (failure !== null) {
      seen = { first: seen?.first ?? now, last: now }
      if (now - seen.first >= failure.grace && !hasAdvanced)
        return outage.abort(new SecondFailure(spellCommands(failure.fatalReason, context.deps.selection)))
    } else if (seen !== null && now - seen.last > FORGET_OUTAGE_AFTER_MS) seen = null
    schedule()
  }
  const schedule = (): void =>
    clock.deadline(OUTAGE_CHECK_INTERVAL_MS, ended).addEventListener('abort', () => void check(), { once: true })
  schedule()

  const work = async <World extends ReadWorld, T>(world: World, run: (watched: World) => Promise<T>): Promise<T> => {
    outage.signal.throwIfAborted()
    const survey: World['survey'] = async (...asked) => {
      outage.signal.throwIfAborted()
      return world.survey(...asked)
    }
    const reportProgress = (update: ProgressUpdate): void => {
      noteProgress(update)
      if (!outage.signal.aborted) world.reportProgress(update)
    }
    isWorking = true
    try {
      return await raceAbort(run({ ...world, survey, reportProgress }), outage.signal)
    } finally {
      ;[isWorking, hasPolled] = [false, true]
    }
  }

  const watched: Task = {
    ...step,
    resolve: (world) => work(world, step.resolve),
    done: (now, target) => {
      const progress = step.done(now, target)
      hasPolled = true
      noteProgress(progress)
      if (progress.state !== 'done') outage.signal.throwIfAborted()
      return progress
    },
  }
  // kdr follows a stop or a deletion to its end.
  if (!isWriteTask(watched) || isDestructiveEffect(step.effect)) return watched
  return {
    ...watched,
    act: (world, target, signal) =>
      work(world, (each) => watched.act(each, target, createSharedSignal(signal, outage.signal))),
  }
}

/** Whether the run has come far enough that it expects every node to run. */
export const expectsRunningNodes = ({ deps, changed, passed }: RunContext): boolean => {
  const { outageWatch } = deps.scenario
  return outageWatch !== undefined && (outageWatch.after?.some((key) => passed.has(key)) ?? changed)
}

export const watchForOutage = (context: RunContext, interpreter: TaskInterpreter): TaskInterpreter => ({
  ...interpreter,
  step: async (step, key) => {
    if (!expectsRunningNodes(context) || getOwnStep(step) !== undefined) return interpreter.step(step, key)
    const ended = new AbortController()
    return interpreter
      .step(watchTask(context, step, createSharedSignal(ended.signal)), key)
      .finally(() => ended.abort())
  },
})
