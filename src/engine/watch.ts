// Ends the wait of a task when something else fails for good, instead of at the task's deadline.
//
// 1. A part of a runbook declares a `watch`, which is a detector of failures. It applies to every task inside that
//    part.
// 2. The watch judges each survey that the task takes, and names a failure with a grace period.
// 3. The task ends once kdr has seen the failure for that long. Short gaps do not restart the period.
//
// Two kinds of tasks are not watched: those that only decide something for later tasks, and those that stop or delete
// something, which kdr must follow to their end.
import { pick, unique } from '../collections.ts'
import type { Survey } from '../model/survey.ts'
import { poll } from '../ports/retry.ts'
import { isProjected } from '../survey/projection.ts'
import { type Instant, type Millis, seconds } from '../units.ts'
import { type FailureWatch, isDestructiveEffect, type Task, type WatchedFailure } from './task.ts'

/**
 * How long a failure must be absent before it is forgotten. A quick survey may miss it, and a node in a crash loop runs
 * now and then.
 */
const FORGET_FAILURE_AFTER_MS = seconds(20)
const FAILURE_POLL_INTERVAL_MS = seconds(1)

/** Returns for how long the surveys of one task have shown a failure. */
export const createFailureTimer = () => {
  let seen: { readonly first: Instant; readonly last: Instant } | null = null
  return ({ takenAt }: Survey, isFailing: boolean): Millis => {
    if (isFailing) seen = { first: seen?.first ?? takenAt, last: takenAt }
    else if (seen !== null && takenAt - seen.last > FORGET_FAILURE_AFTER_MS) seen = null
    return seen === null ? 0 : takenAt - seen.first
  }
}

/** Returns a copy of the task that fails as soon as the watch has seen a lasting failure. */
export const applyWatch = (step: Task, watch: FailureWatch): Task => {
  const detect = watch.createDetector(step)
  // A projected survey is only the prediction of a dry run, so it shows no real failure.
  const findFailure = (now: Survey) => (isProjected(now) ? null : detect(now))
  const timeFailure = createFailureTimer()
  const hasLasted = (now: Survey, failure: WatchedFailure | null): boolean =>
    timeFailure(now, failure !== null) >= (failure?.grace ?? Number.POSITIVE_INFINITY)
  const isProof = step.proves !== undefined

  // Two kinds of tasks have no wait in which the failure would show: the canary, and a verification that cannot begin.
  // For these, look for the failure before the task starts.
  const resolve: Task['resolve'] = async (world) => {
    const resolution = await step.resolve(world)
    if (isProof && !('unknown' in resolution)) return resolution
    if (findFailure(await world.survey([])) === null) return resolution

    const lastSurvey = await poll(world.clock, () => world.survey(), {
      every: FAILURE_POLL_INTERVAL_MS,
      // A dry run has only one survey.
      until: (now, previous) => findFailure(now) === null || hasLasted(now, findFailure(now)) || now === previous,
    })
    const failure = findFailure(lastSurvey)
    return failure === null
      ? step.resolve(world)
      : { blocked: failure.fatalReason, ...pick(failure, ['secondFailure']) }
  }

  const done: Task['done'] = (now, target) => {
    const progress = step.done(now, target)
    const failure = progress.state === 'done' ? null : findFailure(now)
    const isLasting = hasLasted(now, failure)
    // If the task has found its own reason to fail, the watch replaces it only with a second failure, which is one that
    // the run is not about.
    const endsWait = progress.fatalReason === undefined ? isLasting : failure?.secondFailure === true
    return failure !== null && endsWait
      ? { ...progress, ...pick(failure, ['fatalReason', 'secondFailure', 'repair']) }
      : progress
  }

  if (step.waitsFor === 'canary') return { ...step, resolve }
  // A task without aspects takes no survey in which a failure could show.
  if (step.aspects.length === 0 || step.onDecided !== undefined || isDestructiveEffect(step.effect)) return step
  return { ...step, ...(isProof && { resolve }), aspects: unique([...step.aspects, ...watch.listAspects(step)]), done }
}
