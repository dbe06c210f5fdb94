// Hands the journal of a run to the tasks that resume it. Tasks are matched by their ids: new tasks run, and removed
// ones are skipped. Journalled decisions are restored. Only if the journal names another version of kdr are they
// migrated, and taken again if the current tasks cannot read them.
//
// An intent is open as long as the journal has no result for it. A task's key is its id, followed by the item if the
// task is inside a loop.
import { isPlainObject } from '../collections.ts'
import { advise, joinAdvice, kdr, type Message, shellLine } from '../model/advice.ts'
import { isOwnStepKey } from '../model/own-steps.ts'
import type { RunContext } from './context.ts'
import { MissingFieldError, throwOnMissingField, trackReads } from './journal-values.ts'
import { RunHalt } from './outcome.ts'
import type { PastTask } from './run-state.ts'
import { isHarmlessEffect, type Task } from './task.ts'

/**
 * Returns the result that this task journalled in an earlier process. Returns undefined if the task must run again, for
 * example because its effect has changed.
 */
export const findSettledTask = (context: RunContext, step: Task, key: string): PastTask | undefined => {
  const past = context.past.steps.get(key)
  return past?.status === 'settled' && past.effect === step.effect && !context.stale.has(key) ? past : undefined
}

/** Returns the journalled decision of this task. A provisional one also counts if taking it again has failed since. */
export const findJournalledDecision = (context: RunContext, step: Task, key: string): PastTask | undefined => {
  const past = context.past.steps.get(key)
  const hasFailedSince = past?.status === 'failed' && past.target !== null && !context.stale.has(key)
  return step.isProvisional !== undefined && hasFailedSince ? past : findSettledTask(context, step, key)
}

/** Returns a journalled target in the shape that this version of kdr writes. Only decisions have a migration. */
export const migrateTarget = (context: RunContext, { migrate }: Task, target: unknown): unknown =>
  context.past.hasOtherVersion && migrate !== undefined && isPlainObject(target) ? migrate(target) : target

/**
 * Calls `read`, which does no I/O, with a journalled target of this task. Returns undefined if another version of kdr
 * has worked on the run, and the task cannot read the target.
 */
export const callWithJournalledTarget = <T>(
  context: RunContext,
  step: Task,
  key: string,
  target: unknown,
  read: (target: unknown) => T,
): T | undefined => {
  if (!context.past.hasOtherVersion) return read(target)
  try {
    return read(throwOnMissingField(migrateTarget(context, step, target), key))
  } catch (error) {
    if (error instanceof MissingFieldError && error.key !== key) throw error
    return undefined
  }
}

/**
 * Hands a journalled decision to the tasks that read it. Returns false if this version of kdr cannot read the value.
 */
export const restoreDecision = async (
  context: RunContext,
  step: Task,
  key: string,
  past: PastTask,
): Promise<boolean> => {
  const now = context.surveyMemory.last ?? (await context.world.survey())
  const isRestored = callWithJournalledTarget(context, step, key, past.target, (value) => {
    // Reads every field that the task itself uses. A value that does not fit fails here, before any task relies on it.
    step.preview(value, context.deps.ports.platform.commands)
    step.done(now, value)
    publishDecision(context, step, key, value, past)
    return true
  })
  if (isRestored) context.restoredDecisions.set(key, step)
  else discardDecision(context, step, key)
  return isRestored === true
}

/** Forgets a journalled decision, so that its task runs again. */
const discardDecision = (context: RunContext, step: Task, key: string): void => {
  context.restoredDecisions.delete(key)
  context.stale.add(key)
  step.resetDecision?.()
  context.journal.note(
    `${step.title}: another version of kdr took this decision, and it no longer fits; deciding again`,
  )
}

/**
 * Tells whether a decision was taken after a change to the cluster, so that it does not show the state before the run.
 * `past` is its journal entry, or null if it was taken just now.
 */
const isDecidedAfterChange = (
  { past: { changedAt, gapAt }, stale, changed }: RunContext,
  step: Task,
  key: string,
  past: PastTask | null,
): boolean => {
  // This decision was taken just now. After a change, it is late only if it replaces an unreadable (`stale`) one.
  // Without a change, it is late if `gapAt` is set: this kdr took the run over with an incomplete copy of its journal,
  // and the other kdr may have made a change that the copy does not show.
  if (past?.settledAt === undefined) return changed ? stale.has(key) : gapAt !== null

  const { first, last } = past.settledAt
  // These are numbers of journal lines. The decision is late if it came after the take-over, and before any change of
  // this kdr. It is also late if it was taken once before the first change, and again after it, unless it is a plan that
  // a resume is meant to make again.
  if (gapAt !== null && gapAt < last && (changedAt === null || last < changedAt)) return true
  return step.isProvisional === undefined && changedAt !== null && first < changedAt && changedAt < last
}

/** Hands a decision to the tasks that read it. `past` is its journal entry, or null if it was taken just now. */
export const publishDecision = (
  context: RunContext,
  step: Task,
  key: string,
  value: unknown,
  past: PastTask | null = null,
): void => {
  if (step.onDecided === undefined) return
  context.decided.set(key, value)
  step.onDecided(
    isDecidedAfterChange(context, step, key, past)
      ? trackReads(value, () => context.lateDecisionsRead.add(key))
      : value,
    past !== null,
  )
}

/**
 * Marks the loss as unmeasurable if the verification that has just passed has read a decision that was taken after a
 * change. A loss must be measured against the cluster as it was before the run.
 */
export const checkProofValidity = (context: RunContext): void => {
  const [key] = context.lateDecisionsRead
  if (key === undefined) return
  context.unprovenReason =
    context.past.gapAt === null
      ? `${key} had to be decided again after a change to the cluster`
      : `${key} was decided after the take-over, when the cluster may have been changed already`
}

/**
 * Takes a decision of another version again, through `run`, if `error` says that a later task misses one of its fields.
 * Returns false for any other error, which says nothing about a decision.
 */
export const retakeUnusableDecision = async (
  context: RunContext,
  error: unknown,
  run: (step: Task, key: string) => Promise<void>,
): Promise<boolean> => {
  if (!(error instanceof MissingFieldError)) return false
  const step = context.restoredDecisions.get(error.key)
  if (step === undefined) return false
  discardDecision(context, step, error.key)
  await run(step, error.key)
  return true
}

const isForEachKey = (key: string): boolean => key.includes('[')

const describeRemovedTask = (key: string, action: string): string =>
  `another version of kdr began "${action}" and did not record its end; this version has no such step (${key})`

/**
 * Handles open intents of tasks that this version of kdr no longer has. It cannot check them on the live system, so it
 * reports each one once, and continues at the next resume. Throws `RunHalt`, exit unknown.
 */
export const skipRemovedTasks = (context: RunContext): void => {
  // A skipped task that no longer exists must not keep the run from being verified.
  for (const key of context.past.skipped.keys())
    if (!isForEachKey(key) && !context.order.includes(key)) context.skipped.delete(key)

  const reasons: string[] = []
  const commandHints: Message[] = []
  for (const [key, { status, effect, preview }] of context.past.steps) {
    if (status !== 'intent' || isForEachKey(key) || isOwnStepKey(key) || context.order.includes(key)) continue
    context.open.delete(key)
    const why = describeRemovedTask(key, preview?.sentence ?? key)
    // A harmless task touches only kdr's own objects, so it does not matter whether it finished.
    if (!isHarmlessEffect(effect)) {
      const hint =
        preview === undefined || preview.commands.length === 0
          ? null
          : advise`its commands: ${joinAdvice(preview.commands.map(shellLine), '; ')}`
      context.journal.record({ type: 'step.failed', step: key, key, why, hint, kind: 'unknown' })
      reasons.push(why)
      commandHints.push(...(hint === null ? [] : [hint]))
    }
    context.journal.record({ type: 'step.nothing', step: key, key, why: `skipped: ${why}` })
  }
  if (reasons.length === 0) return
  const resume = advise`check whether it is still running, then run ${kdr('runs', 'resume', context.past.run)}`
  throw new RunHalt(reasons.join('; '), 'unknown', 'unknown', joinAdvice([...commandHints, resume], '; '))
}

/**
 * Notes the open intents that are left at the end of a run. They belong to items of a loop, such as a broker, that
 * needed no more work at the resume and were therefore not visited again.
 */
export const noteOpenIntents = (context: RunContext): void => {
  for (const key of context.open.keys()) {
    if (isOwnStepKey(key)) continue
    const sentence = context.past.steps.get(key)?.preview?.sentence
    const what = sentence === undefined ? key : `"${sentence}" (${key})`
    context.journal.note(
      `${what} was begun before the resume, and its end is not recorded; nothing is left to do for it`,
    )
  }
}
