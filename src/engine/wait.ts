// Waits until a task has worked. All tasks share this wait:
//
// 1. Take a survey, and pass it to the task's `done`. Between two full surveys kdr may take partial ones, which cost
//    little in a large cluster. Only a full survey ends a wait.
// 2. Show the progress, with an estimate of the remaining time.
// 3. Repeat until the task is done, until waiting cannot help, or until the deadline (see timeouts.ts). After a timeout
//    the work may still go on, and the message says so.
// 4. Journal the result, which is called settling the task.

import { omitUndefined, pick } from '../collections.ts'
import { type Message, type Spelt, spellCommands } from '../model/advice.ts'
import { PARTIAL_ASPECTS, type Survey, type SurveyAspect } from '../model/survey.ts'
import type { Clock } from '../ports/clock.ts'
import type { ProgressUpdate } from '../ports/world.ts'
import { formatDuration, formatInstant, type Millis, seconds } from '../units.ts'
import { SETTLE_TIMEOUT_MS } from './ask-again.ts'
import type { RunContext } from './context.ts'
import type { TransientEntry, Unspelt } from './events.ts'
import { encodeJournalValue } from './journal-values.ts'
import { RepairNeeded, SecondFailure, TaskFailure } from './outcome.ts'
import { listWarningFollowUps } from './task/results.ts'
import { isWriteTask, type Task, type TaskProgress } from './task.ts'
import { checkProofValidity, publishDecision } from './task-migration.ts'
import { computeSettleTimeout, createProgressDetector, hasProgressMeasure } from './timeouts.ts'

/** Progress whose advice has been turned into text. The repair stays advice, as it may give the next command. */
type ShownProgress = Spelt<Omit<TaskProgress, 'repair'>> & Pick<TaskProgress, 'repair'>

interface TaskWaitRequest {
  readonly clock: Clock
  readonly deadline: Millis
  /** While answers are missed, the wait may last this long without progress, even if its deadline is shorter. */
  readonly stall?: { readonly timeout: Millis; readonly lastMissAt: () => Millis }
  readonly poll: Millis
  readonly heartbeat: Millis
  /** Takes a survey with everything that `done` reads. */
  readonly fullSurvey: () => Promise<Survey>
  /** Reads only what usually changes during the wait. Without it, every survey is a full one. */
  readonly partialSurvey?: (() => Promise<Survey>) | null
  readonly done: (now: Survey) => ShownProgress
  /** Shows the progress. `limit` is the time from the start at which the wait will end without further progress. */
  readonly show: (progress: ShownProgress, elapsed: Millis, remaining: Millis | null, limit: Millis) => void
  /** Aborted by the first Ctrl-C, which ends the wait. */
  readonly signal: AbortSignal
}

type TaskResult = Pick<Spelt<TaskProgress>, 'detail' | 'brief' | 'routine' | 'warning'>

type TaskWaitResult =
  | ({ readonly result: 'done'; readonly survey: Survey } & TaskResult)
  | {
      readonly result: 'failed' | 'deadline' | 'unknown' | 'second-failure'
      readonly why: string
      readonly repair?: Message
    }

/** A full survey is taken at least this often, because a partial one does not show everything. */
const FULL_SURVEY_INTERVAL_MS = seconds(15)
/** The pause between surveys lasts as long as a survey takes, up to this limit, so that brokers get time to work. */
const MAX_POLL_PAUSE_MS = seconds(2)

/** Takes a partial survey where one is enough. If it shows the end of the wait, a full one decides. */
const createPoller = ({ clock, fullSurvey, partialSurvey = null, done }: TaskWaitRequest) => {
  let lastFullSurveyAt = Number.NEGATIVE_INFINITY
  return async (mustBeFull: boolean): Promise<{ readonly survey: Survey; readonly progress: ShownProgress }> => {
    if (partialSurvey !== null && !mustBeFull && clock.monotonic() - lastFullSurveyAt < FULL_SURVEY_INTERVAL_MS) {
      const survey = await partialSurvey()
      const progress = done(survey)
      if (progress.state !== 'done' && progress.fatalReason === undefined) return { survey, progress }
    }
    const survey = await fullSurvey()
    lastFullSurveyAt = clock.monotonic()
    return { survey, progress: done(survey) }
  }
}

/** Polls until the task is done, has failed or has timed out. Throws the signal's reason if it is aborted. */
export const waitUntilDone = async (request: TaskWaitRequest): Promise<TaskWaitResult> => {
  const { clock, deadline, poll, signal, stall } = request
  const start = clock.monotonic()
  const pollOnce = createPoller(request)
  const estimate = createEtaEstimator(start)
  const hasAdvanced = createProgressDetector()
  let limit = deadline
  let advancedAfter = 0
  let shown = { detail: '', at: Number.NEGATIVE_INFINITY }

  for (;;) {
    signal.throwIfAborted()
    const pollBeganAfter = clock.monotonic() - start
    const { survey, progress } = await pollOnce(pollBeganAfter >= limit)
    const elapsed = clock.monotonic() - start

    if (progress.state === 'done')
      return { result: 'done', ...pick(progress, ['brief', 'routine', 'warning']), detail: progress.detail, survey }
    if (progress.fatalReason !== undefined)
      return {
        result: progress.secondFailure ? 'second-failure' : 'failed',
        why: progress.fatalReason,
        ...(progress.repair && { repair: progress.repair }),
      }

    if (hasAdvanced(progress)) advancedAfter = elapsed
    const afterMiss =
      stall === undefined
        ? 0
        : Math.min(stall.lastMissAt() - start + Math.min(deadline, SETTLE_TIMEOUT_MS), advancedAfter + stall.timeout)
    limit = Math.max(advancedAfter + deadline, afterMiss)
    if (progress.detail !== shown.detail || elapsed - shown.at >= request.heartbeat) {
      request.show(progress, elapsed, estimate(progress, clock.monotonic()), limit)
      shown = { detail: progress.detail, at: elapsed }
    }

    // Time out only after a full survey that began after the limit, so that a slow survey cannot cause a timeout.
    if (pollBeganAfter >= limit)
      return toTimeoutResult(progress, afterMiss === limit ? limit - advancedAfter : deadline)
    // Pause at least for the poll interval, and longer after a slow survey, but not beyond the limit.
    await clock.sleep(
      Math.min(Math.max(poll, Math.min(elapsed - pollBeganAfter, MAX_POLL_PAUSE_MS)), Math.max(1, limit - elapsed)),
      signal,
    )
  }
}

const toTimeoutResult = (progress: ShownProgress, deadline: Millis): TaskWaitResult => {
  const what = hasProgressMeasure(progress)
    ? `no progress for ${formatDuration(deadline)}`
    : `not done within ${formatDuration(deadline)}`
  const why = `${what}, but it may still be running: ${progress.detail}`
  return { result: progress.state === 'unknown' ? 'unknown' : 'deadline', why }
}

const STALE_ESTIMATE_MS: Millis = 30_000

/**
 * Creates a function that estimates the remaining time from the rate since counting began. It prefers the finer count
 * `left` to `measure`. It returns null before the first progress, and while the count stands still.
 */
const createEtaEstimator = (start: Millis) => {
  let first: { readonly done: number; readonly fine: boolean; readonly at: Millis } | null = null
  let last = { done: 0, at: start }
  return ({ measure, left, remaining }: ShownProgress, now: Millis): Millis | null => {
    if (remaining !== undefined) return remaining
    const usesLeft = left !== undefined
    // `left` counts down to 0. Negated, it counts up like `measure.done`.
    const counted = usesLeft ? { done: -left, total: 0 } : measure
    if (counted === undefined) return null
    if (first === null || usesLeft !== first.fine || counted.done < first.done)
      first = { done: counted.done, fine: usesLeft, at: now }
    if (counted.done !== last.done) last = { done: counted.done, at: now }
    if (now - last.at > STALE_ESTIMATE_MS) return null
    const doneSinceFirst = counted.done - first.done
    const timeSinceFirst = now - first.at
    return doneSinceFirst > 0 && timeSinceFirst > 0 && now > start
      ? Math.round(((counted.total - counted.done) * timeSinceFirst) / doneSinceFirst)
      : null
  }
}

const WAIT_PROGRESS_INTERVAL_MS: Millis = 1000

/** Shows the progress of one task. */
const createProgressSink =
  (show: (entry: Unspelt<TransientEntry>) => void, { id }: Task, key: string) =>
  (
    update: ProgressUpdate & Pick<TaskProgress, 'activity'>,
    elapsed: Millis,
    remaining: Millis | null,
    limit: Millis,
  ): void => {
    const { detail, measure, activity } = update
    const { done = null, total = null, unit = null } = measure ?? {}
    const times = {
      elapsedSeconds: elapsed / 1000,
      remainingSeconds: remaining === null ? null : remaining / 1000,
      deadlineSeconds: limit / 1000,
    }
    show({
      type: 'step.progress',
      step: id,
      key,
      detail,
      done,
      total,
      unit,
      ...times,
      ...(activity !== undefined && { activity: true }),
    })
  }

/**
 * Shows progress with an estimate, at a rate that a person can read. `onProgress` returns when the wait will end
 * without further progress.
 */
export const createProgressReporter = (
  clock: Clock,
  show: (entry: Unspelt<TransientEntry>) => void,
  step: Task,
  key: string,
  onProgress: (update: ProgressUpdate) => Millis,
): ((update: ProgressUpdate) => void) => {
  const since = clock.monotonic()
  const showProgress = createProgressSink(show, step, key)
  const estimate = createEtaEstimator(since)
  let lastShownAt = Number.NEGATIVE_INFINITY
  return (update) => {
    const now = clock.monotonic()
    const limit = onProgress(update)
    const remaining = estimate({ state: 'under-way', ...update, detail: '' }, now)
    // A message without a count is always shown.
    if (update.measure !== undefined && now - lastShownAt < WAIT_PROGRESS_INTERVAL_MS) return
    lastShownAt = now
    showProgress(update, now - since, remaining, limit)
  }
}

/** Returns a function that surveys only what the task waits for, or null if that would save nothing. */
const createPartialSurvey = (
  { survey }: RunContext['world'],
  { aspects, awaitsIsr }: Task,
): (() => Promise<Survey>) | null => {
  const needsAllPartitions = aspects.includes('partitions') && awaitsIsr !== true
  if (needsAllPartitions || !aspects.some((aspect) => PARTIAL_ASPECTS[aspect] !== undefined)) return null
  const partialAspects = aspects
    .filter((aspect) => !DETAIL_ASPECTS.has(aspect))
    .map((aspect) => PARTIAL_ASPECTS[aspect] ?? aspect)
  return () => survey(partialAspects)
}

/** The parts of a survey that only explain why a broker is not back yet. Partial surveys skip them. */
const DETAIL_ASPECTS: ReadonlySet<SurveyAspect> = new Set([
  'log-dirs',
  'lagging',
  'stalls',
  'all-signals',
  'reassigning',
])

/** The fields of `step.settled` that say whether and how a screen shows the result. */
export const classifyResult = (step: Task, target: unknown, { detail, brief, routine, warning }: TaskResult) => {
  const isRoutine = warning ? false : (routine ?? step.isRoutine?.(target))
  return omitUndefined({
    warning: warning ? (true as const) : undefined,
    routine: isRoutine,
    passed: isRoutine && step.isMainCheck?.() ? (true as const) : undefined,
    brief: brief ?? (step.brief === true ? detail : step.brief?.(target)),
  })
}

/** Remembers whether a started broker has come back. A wait that ends with a warning has gone on without it. */
const noteStartResult = (context: RunContext, step: Task, target: unknown, result: TaskWaitResult): void => {
  const { failedStarts, surveyMemory } = context
  if (step.waitsFor !== 'rejoin' || surveyMemory.last === null) return
  for (const node of step.awaits?.list(target, surveyMemory.last) ?? [])
    if (result.result !== 'done') failedStarts.set(node, result.why)
    else if (result.warning) failedStarts.set(node, result.detail)
    else failedStarts.delete(node)
}

/**
 * Waits until the task has worked, and journals its result. `since` is the time when the task began, from which its
 * duration is measured.
 */
export const settleTask = async (
  context: RunContext,
  step: Task,
  key: string,
  target: unknown,
  since: Millis,
): Promise<void> => {
  const { journal, deps, world } = context
  const { clock } = deps.ports
  const deadline = Math.max(computeSettleTimeout(context, step), step.minTimeout?.(target) ?? 0)

  const survey = context.sharedSurvey.offer(step, world.survey)
  let tracked = target
  const result = await waitUntilDone({
    clock,
    deadline,
    stall: { timeout: world.stallTimeout, lastMissAt: () => context.answers.missedAt.survey },
    ...deps.pace,
    show: createProgressSink((entry) => journal.show(entry), step, key),
    signal: deps.interrupt.signal,
    fullSurvey: () => survey(step.aspects),
    partialSurvey: createPartialSurvey(world, step),
    done: (now) => {
      tracked = step.track?.(now, tracked) ?? tracked
      const { repair, ...progress } = step.done(now, tracked)
      return { ...spellCommands(progress, deps.selection), repair }
    },
  })

  if (result.result === 'second-failure') throw new SecondFailure(result.why)
  noteStartResult(context, step, target, result)
  if (result.result === 'failed' && result.repair !== undefined)
    throw new RepairNeeded(`${step.title}: ${result.why}`, result.repair)
  if (result.result !== 'done') throw new TaskFailure(result.result, `${step.title}: ${result.why}`)

  // The task has worked. Collect what it reports, and journal the result.
  const loss = step.loss?.(result.survey, target)
  if (loss !== undefined) context.losses.add(context.past.run, key, loss)
  const window = step.lossWindow?.(result.survey, target)
  if (window !== undefined) context.lostWindow = window
  const followUps = spellCommands(step.followUps?.(target), deps.selection)
  const warned = listWarningFollowUps(result.warning, result.detail)
  const findings = omitUndefined({
    shortfalls: step.shortfalls?.(result.survey, target),
    isLossUpperBound: step.isLossUpperBound?.(target) || undefined,
    deletion: step.deletion?.(target),
    coverage: spellCommands(step.coverage?.(result.survey, target), deps.selection),
    followUps: warned.length === 0 ? followUps : [...(followUps ?? []), ...warned],
  })
  context.findings.set(key, findings)

  const opened = step.opens?.(target)
  const at = formatInstant(clock.now())
  if (opened !== undefined) context.opened.push({ ...opened, at })
  publishDecision(context, step, key, target)
  context.skipped.delete(key)

  const seconds = (clock.monotonic() - since) / 1000
  const detail =
    opened === undefined ? result.detail : `ready for clients since ${at.slice(11, 19)} UTC: ${result.detail}`
  journal.record({
    type: 'step.settled',
    step: step.id,
    key,
    title: step.title,
    effect: step.effect,
    // Only what a resume reads is stored: the targets of acts, and decisions.
    target: isWriteTask(step) || step.onDecided !== undefined ? encodeJournalValue(target, deps.selection) : null,
    detail,
    seconds,
    proves: step.proves ?? null,
    ...findings,
    ...classifyResult(step, target, { ...result, detail }),
    ...omitUndefined({ opened, loss }),
    ...(window === undefined ? {} : { lossSeconds: window.known ? window.value / 1000 : null }),
  })
  context.open.delete(key)

  if (step.proves === 'stability' && context.finalWatch !== null) context.finalWatch = 'passed'

  // This task has proved the recovery. If an earlier process had already proved it, that earlier time counts.
  if (step.proves !== 'recovery') return
  context.recoveredAt = context.proved.get(step.id) ?? clock.now()
  context.examined = step.examined?.(result.survey, target) ?? null
  context.proved.delete(step.id)
  context.clockStopped = context.lastProof === null || step.id === context.lastProof
  checkProofValidity(context)
}
