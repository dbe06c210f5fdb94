// Executes the tasks of a real run. Every risky action goes through this file. A task that changes something passes
// these stages:
//
// 1. Resolve: the task finds its target in a survey, or has nothing to do.
// 2. Approve: the guards run, the operator is asked, and the guards run again (approval.ts).
// 3. Intent: the journal records what is about to happen.
// 4. Act: the task makes its change.
// 5. Settle: kdr waits until a survey shows the result, and journals it (wait.ts).
//
// A task that only reads has stages 1 and 5. An intent that was never settled is called open. After a crash or a
// failure, kdr checks on the cluster whether an open intent has taken effect, and never repeats it blindly.

import { isDeepStrictEqual } from 'node:util'
import { errorText, hasCode } from '../errors.ts'
import { advise, spellCommands } from '../model/advice.ts'
import { explainUnread } from '../model/facts.ts'
import type { OwnStep } from '../model/own-steps.ts'
import { STANDARD_ASPECTS, type Survey } from '../model/survey.ts'
import { raceAbort } from '../ports/async.ts'
import { seconds } from '../units.ts'
import { changesCluster } from './accepted-loss.ts'
import { type ApprovedAction, approveTask, limitToGrantedLoss } from './approval.ts'
import { askAgain, createRepeatRule, createTaskSurvey, noteOnce } from './ask-again.ts'
import { watchAwaitedNodes } from './awaited-nodes.ts'
import { buildReadPreview, type RunContext } from './context.ts'
import { OutdatedGuardsError, pauseWhileLockExpired, RenewedLateError, waitForLockRenewal } from './expired-lock.ts'
import { repeatFailedReads } from './failed-reads.ts'
import { encodeJournalValue, isSameTarget, MissingFieldError } from './journal-values.ts'
import {
  buildOperatorHalt,
  isFatalRunError,
  isFinalRefusal,
  listFailureChoices,
  RunHalt,
  TaskFailure,
  throwIfInterrupted,
  toResolutionFailure,
  toRunHalt,
  toTaskFailure,
  withLoginFailure,
  wrapTaskError,
} from './outcome.ts'
import { watchQuotaWaits } from './quota-waits.ts'
import { continueIfAllowed } from './task/facts.ts'
import { listWarningFollowUps } from './task/results.ts'
import {
  type ChoicePart,
  type ForEachPart,
  getOwnStep,
  isHarmlessEffect,
  isWriteTask,
  type Task,
  type TaskProgress,
  type TaskResolution,
  type WriteTask,
} from './task.ts'
import {
  callWithJournalledTarget,
  findJournalledDecision,
  findSettledTask,
  restoreDecision,
  retakeUnusableDecision,
} from './task-migration.ts'
import { computeExtraTimeout, computeWorkTimeout, type StallTimeout, startStallTimeout } from './timeouts.ts'
import { createProgressReporter, settleTask } from './wait.ts'
import { ItemPostponed, type TaskInterpreter } from './walk.ts'

/** Creates the object to which walk.ts hands each task, phase, choice and loop of a real run. */
export const createLiveInterpreter = (
  context: RunContext,
  runOwnStep: (own: OwnStep, key: string) => Promise<void>,
): TaskInterpreter => {
  const { journal, deps } = context
  return {
    enter: (number) => {
      journal.stepNumber = number
    },
    items: async (part, keySuffix) =>
      context.closeStepsOfItems(
        await readWithDecisions(context, async () => part.items(await surveyIfNeeded(context, part))),
        keySuffix,
      ),
    phase: async (phase, walkParts) => {
      const start = deps.ports.clock.monotonic()
      journal.record({ type: 'phase.started', phase: phase.id, title: phase.title })
      await walkParts()
      journal.record({
        type: 'phase.finished',
        phase: phase.id,
        seconds: (deps.ports.clock.monotonic() - start) / 1000,
      })
    },
    choose: async (part, walkBranch) => {
      const journalledBranch = context.past.choices.get(part.id)
      // A branch that this version of kdr no longer has is chosen again.
      const keptBranch = part.branches.some(({ id }) => id === journalledBranch) ? journalledBranch : undefined
      const picked =
        keptBranch === undefined
          ? await readWithDecisions(context, async () => part.pick(await surveyIfNeeded(context, part)))
          : { branch: keptBranch, because: 'decided before the resume' }
      if ('unknown' in picked)
        throw toRunHalt(new TaskFailure('unknown', `${part.title}: ${picked.unknown}`), context.changed)

      const branch = part.branches.find(({ id }) => id === picked.branch)
      if (branch === undefined) throw new RunHalt(`${part.id} has no branch ${picked.branch}`, 'failed', 'failed')
      if (keptBranch === undefined)
        journal.record({ type: 'choice.made', choose: part.id, title: part.title, ...picked })
      context.chosen.set(part.id, branch.id)
      await walkBranch(branch)
    },
    step: async (step, key) => {
      const own = getOwnStep(step)
      if (own === undefined) await runTask(context, watchAwaitedNodes(step, context.exits), key)
      // The own steps before a postponed task come up a second time with it.
      else if (context.postponed.size === 0 || !context.passed.has(key)) {
        await runOwnStep(own, key)
        context.sharedSurvey.discard()
      }
      context.passed.add(key)
      if (step.failedReads !== undefined) context.passedReaders.set(step.failedReads, { step, key })
      context.undoSteps.delete(step.id)
    },
  }
}

/**
 * Takes a fresh survey if the part asks for one, or if there is none yet. Otherwise returns the last survey. Ends the
 * run if a fact that the part needs stays unread.
 */
const surveyIfNeeded = async (
  context: RunContext,
  { readsSurvey, needs = [] }: ForEachPart | ChoicePart,
): Promise<Survey> => {
  const { surveyMemory, world } = context
  const findUnreadNeed = (now: Survey) => (needs.every((fact) => now[fact].known) ? null : explainUnread(now, ...needs))
  const survey = async (count: number) =>
    count === 1 && readsSurvey !== true && surveyMemory.last !== null ? surveyMemory.last : world.survey()
  const now = await askAgain(context, survey, findUnreadNeed, noteOnce(context))
  const unread = findUnreadNeed(now)
  if (unread !== null) throw toRunHalt(new TaskFailure('unknown', unread.unknown, unread.hint), context.changed)
  return now
}

/**
 * Calls `read`, which uses the decisions of earlier tasks to choose a branch or list the items of a loop. If a decision
 * from an older kdr's journal turns out to be unreadable, its task runs again and `read` is retried.
 */
const readWithDecisions = async <T>(context: RunContext, read: () => Promise<T>): Promise<T> => {
  for (;;) {
    try {
      return await read()
    } catch (error) {
      if (!(await retakeUnusableDecision(context, error, (step, key) => runTask(context, step, key)))) throw error
    }
  }
}

const REPEAT_PAUSE_MS = seconds(3)
/** A task fails if a quota holds back the same deletion this often. */
const MAX_QUOTA_WAITS = 10

/**
 * Runs one task until it succeeds, is skipped or ends the run. After each failure, the failure handler chooses whether
 * to retry, check again, skip or stop.
 */
const runTask = async (context: RunContext, step: Task, key: string): Promise<void> => {
  const { journal, deps } = context
  if (step.proves === 'stability' && context.clockStopped) context.finalWatch = 'unfinished'
  journal.show({
    type: 'step.started',
    step: step.id,
    key,
    title: step.title,
    why: step.why,
    effect: step.effect,
    ...(context.past.passed.has(key) && { passedBefore: true }),
  })

  context.lateDecisionsRead.clear()
  const mayRepeat = createRepeatRule(context)
  const noteRepeat = noteOnce(context)
  const heldBack: unknown[] = []
  let nextAttempt = () => startOrResumeTask(context, step, key)
  for (;;) {
    const beganAt = deps.ports.clock.monotonic()
    throwIfInterrupted(context)
    try {
      context.failure = null
      return await nextAttempt()
    } catch (error) {
      throwIfInterrupted(context)
      context.sharedSurvey.discard()
      if (error instanceof OutdatedGuardsError) {
        if (hasCode(error, 'partly-done')) journal.note(error.message)
        // The request was not sent, so the task finds what is left to do, and passes its guards again.
        const target = context.open.get(key)
        context.open.delete(key)
        nextAttempt = () => tryTask(context, step, key)
        if (!hasCode(error, 'quota-waited')) continue
        heldBack.push(target)
        if (heldBack.filter((each) => isDeepStrictEqual(each, target)).length < MAX_QUOTA_WAITS) continue
      }
      if (await retakeUnusableDecision(context, error, (decision, itsKey) => runTask(context, decision, itsKey)))
        continue

      const stepFailure = toTaskFailure(error, context.open.has(key), deps.selection)
      // A task may reach its own deadline before its request fails.
      context.answers.noteError(error, 'read')
      if (mayRepeat(stepFailure, beganAt)) {
        noteRepeat({ detail: `trying again after a missed answer: ${stepFailure.message}` })
        await deps.ports.clock.sleep(REPEAT_PAUSE_MS, deps.interrupt.signal)
        nextAttempt = () =>
          context.open.has(key) && isWriteTask(step)
            ? resumeOpenIntent(context, step, key, true)
            : tryTask(context, step, key)
        continue
      }
      const failure = withLoginFailure(stepFailure, deps.ports.findLoginFailure?.())
      postponeIfPossible(context, step, key, failure)
      journal.record({
        type: 'step.failed',
        step: step.id,
        key,
        title: step.title,
        why: failure.message,
        hint: failure.hint,
        kind: failure.kind,
        ...(isWriteTask(step) && step.requiredNode !== undefined && { requiredNode: step.requiredNode }),
      })
      const { kind, isSecondFailure, repair, forceOffer } = failure
      context.failure = { key, kind, isSecondFailure, repair, forceOffer }
      // A failed check or test shows that the cluster is no longer recovered, so earlier proofs of that no longer
      // count.
      if (!context.open.has(key) || step.effect === 'probe') context.invalidateProofs()

      // Something else has failed than what this run recovers, so no retry can help.
      if (failure.isSecondFailure) throw toRunHalt(failure, context.changed)
      // Before the first change, looking again is the same as a new run. So kdr offers it only where waiting may help:
      // not after a task has found that the run must not go on, as when the backup lacks the topic.
      if (!context.changed && isFinalRefusal(failure)) throw toRunHalt(failure, false)

      const choices = listFailureChoices(step, failure)
      const answer = await deps.failureHandler.choose(
        { key, title: step.title, why: failure.message, hint: spellCommands(failure.hint, deps.selection), choices },
        deps.interrupt.signal,
      )
      throwIfInterrupted(context)
      journal.record({
        type: 'failure.answered',
        step: step.id,
        key,
        choice: answer.choice,
        by: deps.failureHandler.by,
      })

      if (answer.choice === 'stop')
        throw deps.failureHandler.by === 'policy'
          ? toRunHalt(failure, context.changed)
          : buildOperatorHalt(context, failure)
      if (answer.choice === 'skip') {
        context.failure = null
        context.skipped.set(key, answer.reason)
        context.open.delete(key)
        journal.record({ type: 'step.skipped', step: step.id, key, reason: answer.reason })
        return
      }

      const choice = answer.choice
      nextAttempt = async () => {
        if (context.open.has(key) && isWriteTask(step)) return resumeOpenIntent(context, step, key, choice === 'retry')
        await repeatTaskReads(context)
        return tryTask(context, step, key, false)
      }
    }
  }
}

/** Throws `ItemPostponed` if the task's loop has other work to do first. Otherwise adds to the failure what is left. */
const postponeIfPossible = (context: RunContext, step: Task, key: string, failure: TaskFailure): void => {
  const now = context.surveyMemory.last
  if (step.postpone === undefined || context.open.has(key) || failure.isSecondFailure) return
  // Before its first change, a run ends at a refusal, with the exit code that says that nothing has changed.
  if (!context.changed || now?.target.identity !== context.past.identity) return
  const { isPostponed, detail } = step.postpone(now)
  if (detail !== null) failure.message += `; ${detail}`
  if (!isPostponed) return
  context.postponed.add(key)
  context.journal.note(failure.message)
  throw new ItemPostponed()
}

/**
 * Remembers the task that undoes this task, to run it if the run ends early. Call this only after the intent is
 * journalled: the undo runs without a question, because the approved question has announced it.
 */
const registerUndo = (context: RunContext, { undo }: WriteTask<unknown>): void => {
  if (undo !== undefined) context.undoSteps.set(undo.id, undo)
}

/**
 * Makes the first attempt at a task in this process, according to what the journal says about it. A journalled decision
 * is restored, and taken again if it is provisional. An open intent is checked. A finished change is repeated only in
 * two cases: it is a probe (a test that writes only to kdr's own topics), or it has `recheckOnResume` and its effect is
 * gone.
 */
const startOrResumeTask = async (context: RunContext, step: Task, key: string): Promise<void> => {
  if (!isWriteTask(step)) {
    const decision = step.onDecided && findJournalledDecision(context, step, key)
    const isRestored = decision !== undefined && (await restoreDecision(context, step, key, decision))
    if (isRestored && !step.isProvisional?.(context.decided.get(key))) return
    context.restoredDecisions.delete(key)
    return tryTask(context, step, key)
  }

  const settled = findSettledTask(context, step, key)
  if (settled !== undefined || context.open.has(key)) registerUndo(context, step)
  // Give the task back its receipt from an earlier process, unless it may have to run again.
  if (step.receipt !== undefined && step.effect !== 'probe' && step.recheckOnResume === undefined)
    step.receipt.value ??= context.past.steps.get(key)?.receipt
  // A closed task is never repeated, because clients may have written since.
  if (context.closed.has(key)) return
  if (context.open.has(key)) return resumeOpenIntent(context, step, key, true)
  // The result of a probe is lost with its process, so the probe runs again. It only touches kdr's own topics.
  if (settled === undefined || step.effect === 'probe') return tryTask(context, step, key)

  if (step.recheckOnResume === undefined) return continueWithRest(context, step, key, settled.target)
  const now = await takeFullSurvey(context, step)
  const progress = callWithJournalledTarget(context, step, key, settled.target, (target) => step.done(now, target))
  if (progress?.state === 'done' || progress?.state === 'under-way') return
  const why =
    progress === undefined
      ? 'another version of kdr settled it, so kdr checks it again'
      : advise`no longer true: ${progress.detail}`
  context.journal.note(
    advise`${step.title}: done before; ${step.receipt === undefined ? why : 'it may not have lasted'}`,
  )
  return tryTask(context, step, key)
}

/** Takes a survey that reads the standard parts of the cluster's state, and those that the task names in `aspects`. */
const takeFullSurvey = (context: RunContext, step: Task): Promise<Survey> =>
  context.world.survey([...new Set([...STANDARD_ASPECTS, ...step.aspects])])

/** Asks the cluster what became of a change, until `judge` can tell or no more answers can come. */
const askForOutcome = <Progress extends Pick<TaskProgress, 'state' | 'detail'> | undefined>(
  context: RunContext,
  step: Task,
  judge: (now: Survey) => Progress,
): Promise<Progress> =>
  askAgain(
    context,
    async () => judge(await takeFullSurvey(context, step)),
    (progress) => (progress?.state === 'unknown' ? { unknown: progress.detail } : null),
    noteOnce(context),
  )

/**
 * Checks on the live cluster what became of a task that has begun but not finished. If it is done or under way, kdr
 * waits for it as usual. If it has not started or has failed, it is attempted again, provided that `offerAgain` is set.
 */
const resumeOpenIntent = async (
  context: RunContext,
  step: WriteTask<unknown> & Task,
  key: string,
  offerAgain: boolean,
): Promise<void> => {
  const target = context.open.get(key)
  const progress = await askForOutcome(context, step, (now) =>
    callWithJournalledTarget(context, step, key, target, (each) =>
      spellCommands(step.done(now, each), context.deps.selection),
    ),
  )

  if (progress === undefined) {
    // Another version of kdr journalled this target, and it lacks fields that the task needs. So start the task over: a
    // fresh survey shows what is left to do, and the operator is asked again.
    context.journal.note(
      `${step.title}: another version of kdr began this step, and its target no longer fits; ` +
        'checking what is left to do',
    )
  } else if (progress.state === 'unknown') {
    throw new TaskFailure(
      'unknown',
      `${step.title}: this step has begun, and kdr cannot tell whether it worked: ${progress.detail}`,
    )
  } else if (progress.state !== 'not-started' && progress.fatalReason === undefined) {
    await settleTask(context, step, key, target, context.deps.ports.clock.monotonic())
    return continueWithRest(context, step, key, target)
  } else if (!offerAgain) {
    throw new TaskFailure('failed', `${step.title}: ${progress.fatalReason ?? progress.detail}`)
  }

  context.open.delete(key)
  await tryTask(context, step, key)
}

/** Begins the task again if the target that it has just finished was only a part of its work. */
const continueWithRest = async (context: RunContext, step: WriteTask<unknown> & Task, key: string, target: unknown) => {
  if (step.inParts?.hasRest(target) !== true) return
  throwIfInterrupted(context)
  await tryTask(context, step, key)
}

const repeatTaskReads = (context: RunContext): Promise<boolean> =>
  repeatFailedReads(context, (step, key) => tryTask(context, step, key, false))

/**
 * Takes a task through its stages, from finding its target to journalling its result. With `mayReadAgain`, a guard's
 * refusal is not final if a disk that was unread can be read by now, or if a task that works in parts now finds another
 * target. The task then begins once more.
 */
const tryTask = async (context: RunContext, step: Task, key: string, mayReadAgain = true): Promise<void> => {
  const startedAt = context.deps.ports.clock.monotonic()
  const target = await resolveTask(context, step, key)
  if (target === undefined) return
  if (!isWriteTask(step)) {
    context.journal.show(buildReadPreview(context.deps, step, key, target.value, false, context.surveyMemory.last))
    return settleTask(context, step, key, target.value, startedAt)
  }

  const resolveAgain = async () => {
    context.sharedSurvey.discard()
    const fresh = await resolveTask(context, step, key)
    return fresh !== undefined && step.keepsTarget === true ? target : fresh
  }
  let approved: ApprovedAction | undefined
  try {
    approved = await approveTask(context, step, key, target.value, resolveAgain)
  } catch (error) {
    const isRefusal = error instanceof TaskFailure && error.kind === 'refused'
    if (!isRefusal || !mayReadAgain) throw error
    const hasOtherPart = async () => step.inParts && !isSameTarget((await resolveAgain())?.value, target.value)
    if ((await repeatTaskReads(context)) || (await hasOtherPart())) return tryTask(context, step, key, false)
    throw error
  }
  if (approved === undefined) return
  await performWrite(context, step, key, approved)
  await continueWithRest(context, step, key, approved.target)
}

/** Calls the task's `resolve` once, within its deadline. */
const resolveOnce = async (context: RunContext, step: Task, key: string): Promise<TaskResolution<unknown>> => {
  const { clock } = context.deps.ports
  const timeout = startStallTimeout(clock, computeWorkTimeout(context, step), context.deps.interrupt.signal)
  const reportProgress = createTaskReporter(context, step, key, timeout)
  const takeSurvey = context.sharedSurvey.offer(step, createTaskSurvey(context, reportProgress))
  // The time of a survey does not count against the task's deadline. A survey has its own, which may be longer in a
  // large cluster or with --timeout.
  const survey: RunContext['world']['survey'] = (aspects, selectWanted) => {
    for (const aspect of aspects ?? []) context.askedAspects.add(aspect)
    return timeout.exclude(takeSurvey(aspects, selectWanted))
  }
  const unwatched = { ...context.world, survey, reportProgress }
  const { world, end } = watchQuotaWaits(unwatched, context.deps.interrupt.signal, timeout)

  const resolution = await raceAbort(step.resolve(world), timeout.signal).finally(timeout.end).finally(end)
  if ('target' in resolution && isWriteTask(step)) await step.precaution?.check(world, step.id)
  return resolution
}

/** Resolves the target of a task. Returns undefined if there is nothing to do, and throws if it cannot go on. */
const resolveTask = async (
  context: RunContext,
  step: Task,
  key: string,
): Promise<{ readonly value: unknown } | undefined> => {
  const last = await askAgain(
    context,
    async (count) => {
      // A task may use facts of the last survey that it does not read itself.
      if (count > 1) await takeFullSurvey(context, step)
      return resolveOnce(context, step, key)
    },
    (each) => ('unknown' in each && (!each.mayContinue || context.answers.hasNewSilence()) ? each : null),
    createTaskReporter(context, step, key, { onProgress: () => context.world.stallTimeout }),
  )
  const resolution = continueIfAllowed(last)
  context.undoneWork.delete(key)
  if ('target' in resolution)
    return { value: isWriteTask(step) ? limitToGrantedLoss(context, step, resolution.target) : resolution.target }
  if ('nothing' in resolution) {
    const { nothing: why, warning } = resolution
    context.journal.record({ type: 'step.nothing', step: step.id, key, why, ...(warning && { warning: true }) })
    context.undoneWork.set(key, listWarningFollowUps(warning, spellCommands(why, context.deps.selection)))
    context.skipped.delete(key)
    return undefined
  }
  throw toResolutionFailure(resolution, context.deps.selection)
}

/** Journals that a task is about to act, and marks it as open until it is settled. */
export const recordIntent = (
  context: RunContext,
  step: WriteTask<unknown> & Task,
  key: string,
  { target, preview, effect }: ApprovedAction,
): void => {
  const { optional } = step
  context.journal.record({
    type: 'step.intent',
    step: step.id,
    key,
    effect,
    target: encodeJournalValue(target, context.deps.selection),
    preview,
    ...(optional ? { optional } : {}),
    ...(step.startsNode && { startsNode: step.startsNode(target) }),
  })

  context.acceptedLosses.noteIntent(key)
  context.open.set(key, target)
  context.hasActed = true
  registerUndo(context, step)
  if (!isHarmlessEffect(effect)) context.changed = true
  if (!isHarmlessEffect(effect)) context.exits.noteChange(step, target, context.surveyMemory.last)
  context.hasChangedCluster ||= changesCluster({ key, effect })
  if (!isHarmlessEffect(effect) && !optional) context.invalidateProofs()
}

const performWrite = async (
  context: RunContext,
  step: WriteTask<unknown> & Task,
  key: string,
  approved: ApprovedAction,
): Promise<void> => {
  // Check first that no colleague has taken the run over.
  await context.deps.sharing?.confirm('change')
  // The confirmation may itself be the late renewal, after which the guards must run again.
  const wasExpired = context.lock.isExpired?.() === true
  await context.lock.confirm?.()
  if ((await waitForLockRenewal(context)) || wasExpired) throw new RenewedLateError()
  throwIfInterrupted(context)
  const startedAt = context.deps.ports.clock.monotonic()
  recordIntent(context, step, key, approved)
  await actOnce(context, step, key, approved.target)
  context.sharedSurvey.discard()
  await settleTask(context, step, key, approved.target, startedAt)
}

/** Calls the task's `act` once. After an error, checks on the live system whether the action worked anyway. */
const actOnce = async (
  context: RunContext,
  step: WriteTask<unknown> & Task,
  key: string,
  target: unknown,
): Promise<void> => {
  const { journal, deps, world } = context
  // The first Ctrl-C does not abort the action, which has its own deadline. The action is aborted only if another kdr
  // takes the run over.
  const timeout = startStallTimeout(deps.ports.clock, computeWorkTimeout(context, step), deps.sharing?.lost)
  const { signal: limit } = timeout
  const writes = pauseWhileLockExpired(context, timeout)
  const reportProgress = createTaskReporter(context, step, key, timeout)
  const unwatched = {
    ...world,
    // A probe writes only to kdr's own objects, so it is repeated like a read.
    change: context.answers.watch(writes.ports, step.effect === 'probe' ? 'read' : 'change'),
    confirmLock: writes.confirmLock,
    lock: writes.lock,
    extraTimeout: computeExtraTimeout(context),
    survey: createTaskSurvey(context, reportProgress),
    reportProgress,
  }
  const { world: actWorld, end } = watchQuotaWaits(unwatched, deps.interrupt.signal, timeout)

  try {
    const act = async () => {
      await step.precaution?.run(actWorld, limit)
      return step.act(actWorld, target, limit)
    }
    const probeResults = await raceAbort(act(), limit).finally(timeout.end).finally(end).finally(writes.throwIfRefused)
    if (probeResults !== undefined) context.surveyMemory.finding = { ...context.surveyMemory.finding, ...probeResults }
  } catch (error) {
    if (isFatalRunError(error) || error instanceof MissingFieldError || error instanceof OutdatedGuardsError)
      throw error
    throwIfInterrupted(context)

    const progress = await askForOutcome(context, step, (now) => step.done(now, target))
    const { state, detail, fatalReason } = spellCommands(progress, context.deps.selection)
    const worked = fatalReason === undefined && (state === 'done' || state === 'under-way')
    const message = `${step.title}: ${spellCommands(errorText(error), context.deps.selection)}`
    // After a timeout the request may still take effect, so the result is unknown even if nothing shows yet.
    const kind = state === 'not-started' && !limit.aborted ? 'failed' : 'unknown'
    if (!worked) throw wrapTaskError(kind, `${message}; ${fatalReason ?? detail}`, error)
    journal.note(`${message}; but the change is ${state === 'done' ? 'done' : 'under way'}: ${detail}`)
  }

  const receipt =
    step.receipt?.value === undefined ? {} : { receipt: encodeJournalValue(step.receipt.value, context.deps.selection) }
  journal.record({ type: 'step.acted', step: step.id, key, ...receipt })
}

const createTaskReporter = (
  { deps, journal, onTaskProgress }: RunContext,
  step: Task,
  key: string,
  { onProgress }: Pick<StallTimeout, 'onProgress'>,
) =>
  createProgressReporter(
    deps.ports.clock,
    (entry) => journal.show(entry),
    step,
    key,
    (update) => {
      onTaskProgress(update)
      return onProgress(update)
    },
  )
