// The one rule for missed answers: a run asks again, and gives up only after the stall timeout. It does not wait for a
// server that is known to be down, after a refused login or permission, or before its first contact with the cluster.

import { unique } from '../collections.ts'
import { advise, type Message } from '../model/advice.ts'
import { mayStillCome } from '../model/known.ts'
import { asksOnlyLiveBrokers, isAnyNodeDown } from '../model/missed-answers.ts'
import { STANDARD_ASPECTS, type Survey } from '../model/survey.ts'
import { poll } from '../ports/retry.ts'
import type { ProgressUpdate, ReadWorld } from '../ports/world.ts'
import { type Millis, seconds } from '../units.ts'
import type { RunContext } from './context.ts'
import type { TaskFailure } from './outcome.ts'
import { createProgressDetector } from './timeouts.ts'

/**
 * How long a state may stay unclear although every running server answers. This is longer than a controller failover,
 * including ZooKeeper's session timeout (18 s).
 */
export const SETTLE_TIMEOUT_MS = seconds(30)

/** What an attempt still lacks. */
interface OpenQuestion {
  readonly unknown: Message
  /** The fact was refused or is not offered, so waiting cannot help. */
  readonly isFinal?: boolean
  /** The operator has chosen to go on without it, so kdr waits only for the cluster to settle. */
  readonly isForced?: boolean
}

const hasLoginFailed = ({ deps }: RunContext): boolean => deps.ports.findLoginFailure?.() != null

/** Repeats `attempt` while its result lacks something that may still come, and returns the last result. */
export const askAgain = async <T>(
  context: RunContext,
  attempt: (count: number) => Promise<T>,
  findOpenQuestion: (result: T) => OpenQuestion | null,
  reportProgress: (update: ProgressUpdate) => void,
  settleTimeout: Millis = SETTLE_TIMEOUT_MS,
): Promise<T> => {
  const { deps, world, answers } = context
  const { clock } = world
  // The first attempt may take hours, as it may read a whole backup. So the time counts from its end.
  const { gaveUpAt } = answers
  const first = await attempt(1)
  const start = clock.monotonic()
  // The attempt has itself just waited for the whole stall timeout.
  if (answers.gaveUpAt > Math.max(gaveUpAt, start - settleTimeout)) return first
  const last = await poll(clock, (count) => (count === 1 ? first : attempt(count)), {
    until: (result) => {
      const question = findOpenQuestion(result)
      if (question === null || question.isFinal === true || hasLoginFailed(context)) return true
      return clock.monotonic() - (question.isForced ? start : Math.max(start, answers.missedAt.survey)) >= settleTimeout
    },
    every: () => (clock.monotonic() - start < settleTimeout ? deps.pace.poll : seconds(5)),
    timeout: Math.max(world.stallTimeout, settleTimeout),
    signal: deps.interrupt.signal,
    onWait: (result) => reportProgress({ detail: advise`looking again: ${findOpenQuestion(result)?.unknown ?? ''}` }),
  })
  if (clock.monotonic() - start >= world.stallTimeout) answers.giveUp()
  return last
}

/** How long kdr asks for a wanted fact although no server has fallen silent. Some clusters never show such a fact. */
const WANTED_TIMEOUT_MS = seconds(5)

/** Returns the `survey` of a task in a real run, which asks again for the facts that the task wants. */
export const createTaskSurvey =
  (context: RunContext, reportProgress: (update: ProgressUpdate) => void): ReadWorld['survey'] =>
  (aspects, selectWanted) => {
    const { world, answers } = context
    if (selectWanted === undefined) return world.survey(aspects)
    let firstEndedAt: Millis | undefined
    const findOpenQuestion = (now: Survey) => {
      firstEndedAt ??= world.clock.monotonic()
      const unread = selectWanted(now).filter(mayStillCome)
      const isEarly = world.clock.monotonic() - firstEndedAt < WANTED_TIMEOUT_MS
      const [first] = unread
      return first?.known === false && (isEarly || answers.hasNewSilence(unread)) ? { unknown: first.why } : null
    }
    // The standard aspects show which server is silent.
    const survey = (count: number) =>
      world.survey(count === 1 || aspects === undefined ? aspects : unique([...STANDARD_ASPECTS, ...aspects]))
    return askAgain(context, survey, findOpenQuestion, reportProgress)
  }

/** For a wait outside a task's progress line: says once what kdr is waiting for. */
export const noteOnce = ({ journal }: RunContext) => {
  let isNoted = false
  return ({ detail }: ProgressUpdate): void => {
    if (!isNoted) journal.note(detail)
    isNoted = true
  }
}

/** A task gets this many attempts if its request may have gone to a node that is down. */
const ATTEMPTS_IN_OUTAGE = 2

/**
 * Returns a function that tells after each failure of one task whether kdr attempts it again without a question. It does
 * if a read or a probe of that attempt got no answer. A change without an answer may still happen, so it is not repeated.
 * The stall timeout begins again whenever the task gets further than in any earlier attempt.
 */
export const createRepeatRule = (context: RunContext) => {
  const { answers, world, surveyMemory } = context
  let firstFailureAt: Millis | null = null
  let failures = 0
  const hasAdvanced = createProgressDetector()
  context.onTaskProgress = (update) => {
    if (hasAdvanced(update)) [firstFailureAt, failures] = [null, 0]
  }
  return (failure: TaskFailure, attemptBeganAt: Millis): boolean => {
    const { read, change } = answers.missedAt
    if (read < attemptBeganAt || change >= attemptBeganAt || failure.isSecondFailure || hasLoginFailed(context))
      return false
    const now = world.clock.monotonic()
    firstFailureAt ??= now
    failures += 1
    const { last } = surveyMemory
    const mayBeOutage =
      last !== null &&
      isAnyNodeDown(last) &&
      answers.platformAwayAt < attemptBeganAt &&
      !answers.hasNewSilence() &&
      !(answers.kafkaMissedAt >= attemptBeganAt && asksOnlyLiveBrokers(last))
    return now - firstFailureAt < world.stallTimeout && (!mayBeOutage || failures < ATTEMPTS_IN_OUTAGE)
  }
}
