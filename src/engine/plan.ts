// Makes the plan that an operator sees at a terminal: the list of the changes that the run has yet to make. The plan
// only informs. Every change still has its own safety checks and its own approval.
//
// 1. At the first question, also after a resume, kdr makes a dry run of the run's tasks, called a rehearsal
//    (rehearsal.ts). The rehearsal skips the tasks that are finished, and reuses the branches that the run has chosen
//    and its decisions.
// 2. The changes that the rehearsal would ask about become the plan.
// 3. While each question is the next change of the plan, kdr keeps the plan. Otherwise it rehearses again, and shows
//    the new plan if that differs.
import { errorMessage } from '../errors.ts'
import type { FollowUp } from '../model/verdict.ts'
import { formatDuration, type Millis, minutes } from '../units.ts'
import type { RunContext } from './context.ts'
import type { EventSink } from './events.ts'
import type { ChangePlan, PlannedChange } from './interaction.ts'
import { withoutStepNumber, withStepNumber } from './outline.ts'
import { type RehearsalState, rehearse, toPlanEvent } from './rehearsal.ts'
import { isHarmlessEffect, isWriteTask, type Task } from './task.ts'
import { findJournalledDecision, findSettledTask, migrateTarget } from './task-migration.ts'
import { ItemPostponed, type TaskInterpreter } from './walk.ts'

/** The time limit of one rehearsal. Planning must not hold up the recovery. */
const REHEARSAL_TIMEOUT_MS: Millis = minutes(2)

/** Gives the rehearsal's task the decision that the run has taken. Returns false if it has yet to be taken. */
const repeatDecision = (context: RunContext, step: Task, key: string): boolean => {
  if (context.decided.has(key)) {
    step.onDecided?.(context.decided.get(key), context.restoredDecisions.has(key))
    return true
  }
  const settled = findJournalledDecision(context, step, key)
  if (settled === undefined) return context.passed.has(key)
  const value = migrateTarget(context, step, settled.target)
  step.onDecided?.(value, true)
  return !step.isProvisional?.(value)
}

/** Tells whether the rehearsal can skip this task, because the run will not come to it or will find it done. */
const canSkipTask = async (
  context: RunContext,
  { world }: RehearsalState,
  step: Task,
  key: string,
): Promise<boolean> => {
  if (step.onDecided !== undefined) return repeatDecision(context, step, key)
  // As after a resume, other tasks that read run again: later tasks may need what they find.
  if (!isWriteTask(step)) return false
  // A closed task is never repeated, because clients may have written since.
  if (context.passed.has(key) || context.closed.has(key)) return true
  // A team's own step is no part of the plan if it runs only after a failure, or was skipped.
  if (step.own !== undefined && (step.own.when === 'failure' || context.past.skipped.has(key))) return true
  const settled = findSettledTask(context, step, key)
  if (settled === undefined || step.effect === 'probe') return false
  return (
    step.recheckOnResume === undefined ||
    ['done', 'under-way'].includes(step.done(await world.survey(), settled.target).state)
  )
}

/**
 * Adapts the way in which a dry run handles tasks, so that it continues from where the real run stands. It skips
 * finished tasks and, unlike `--dry-run`, follows only the branches that the run would take.
 */
const skipFinishedTasks =
  (context: RunContext) =>
  (dryRun: TaskInterpreter, rehearsal: RehearsalState): TaskInterpreter => {
    // Give the rehearsal what the run has so far: the results of its tests, the topics that it has opened to clients,
    // and its finished tasks.
    rehearsal.memory.finding = context.surveyMemory.finding
    rehearsal.opened.push(...context.opened)
    for (const key of context.findings.keys()) rehearsal.settled.add(key)
    return {
      ...dryRun,
      items: async (part, keySuffix) => context.closeStepsOfItems(await dryRun.items(part, keySuffix), keySuffix),
      choose: async (part, walkBranch) => {
        const chosen = context.chosen.get(part.id)
        const picked = chosen === undefined ? part.pick(await rehearsal.world.survey()) : { branch: chosen }
        if ('unknown' in picked) rehearsal.endsAt ??= picked.unknown
        else for (const branch of part.branches) if (branch.id === picked.branch) await walkBranch(branch)
      },
      step: async (step, key) => {
        if (await canSkipTask(context, rehearsal, step, key)) return
        const now = await rehearsal.world.survey()
        if (context.postponed.has(key) && step.postpone?.(now).isPostponed) throw new ItemPostponed()
        const { projected, endsAt } = rehearsal
        await dryRun.step(step, key)
        // A task that the run has passed is rehearsed only for what it reads, so it must not affect the plan.
        if (context.passed.has(key)) Object.assign(rehearsal, { projected, endsAt })
      },
    }
  }

type RemainingChanges = Pick<ChangePlan, 'changes' | 'endsAt' | 'needs'>

/**
 * Rehearses the rest of the run, and returns its changes. If the rehearsal fails, `endsAt` says why. If it times out,
 * `slowStep` is the key of the task that it had reached.
 */
const rehearseRest = async (context: RunContext): Promise<RemainingChanges & { readonly slowStep?: string }> => {
  const { deps } = context
  const ended = new AbortController()
  const timeout = REHEARSAL_TIMEOUT_MS + (deps.timeout ?? 0)
  const signal = deps.ports.clock.deadline(timeout, AbortSignal.any([deps.interrupt.signal, ended.signal]))
  let currentStep = { key: '', title: 'Look at the cluster' }
  const needs = new Map<string, FollowUp>()
  const events: EventSink = (event) => {
    if (event.type === 'step.started') currentStep = event
    else if (event.type === 'step.progress') deps.events(withoutStepNumber(event))
    else if (event.type === 'todo.foreseen') {
      for (const need of event.followUps) needs.set(need.text, need)
      context.journal.tryRecord({ type: event.type, followUps: event.followUps })
    }
  }

  try {
    // A rehearsal reads the cluster only once, so that reading must include every part that the tasks have asked for.
    const scenario = { ...deps.scenario, aspects: [...(deps.scenario.aspects ?? []), ...context.askedAspects] }
    const { changes, endsAt } = await rehearse(
      { ...deps, scenario, events, interrupt: { ...deps.interrupt, signal } },
      skipFinishedTasks(context),
    )
    return { changes, endsAt, needs: [...needs.values()] }
  } catch (error) {
    deps.interrupt.signal.throwIfAborted()
    if (!signal.aborted) return { changes: [], endsAt: errorMessage(error) }
    return {
      changes: [],
      endsAt: `${currentStep.title}: this takes more than ${formatDuration(timeout)}`,
      slowStep: currentStep.key,
    }
  } finally {
    ended.abort()
  }
}

/** Reduces changes to their keys and effects, so that two plans can be compared. */
const fingerprint = (changes: readonly PlannedChange[]): string =>
  JSON.stringify(changes.map(({ key, gate }) => [key, gate.effect]))

/**
 * Whether a rehearsed change is the one that kdr asks about. The rehearsal may have come to it in another round of a
 * loop, and so under another key.
 */
const isRepeatOf = (current: PlannedChange, { key, sentence }: PlannedChange): boolean =>
  key === current.key || (sentence === current.sentence && key.split('[')[0] === current.key.split('[')[0])

/** Returns a function that gives the plan for a question. Its first change is the one that kdr asks about. */
export const createPlanner = (context: RunContext): RunContext['planFrom'] => {
  const begunKeys = new Set(
    [...context.past.steps].flatMap(([key, { effect }]) => (isHarmlessEffect(effect) ? [] : [key])),
  )
  let plan: ChangePlan = { done: 0, changes: [], endsAt: null, revision: 0 }
  let remaining: Awaited<ReturnType<typeof rehearseRest>> = plan

  return async (current) => {
    const expected = plan.changes.filter(({ key }) => !context.passed.has(key))
    const isAsPlanned = plan.endsAt === null && fingerprint(expected.slice(0, 1)) === fingerprint([current])

    // If a task made the last rehearsal time out, as the reading of a large backup can, do not rehearse again until the
    // run has passed that task. Otherwise every question would wait for the same timeout.
    const isStillSlow = remaining.slowStep !== undefined && !context.passed.has(remaining.slowStep)
    if (isAsPlanned) remaining = { changes: expected, endsAt: null }
    else if (!isStillSlow) remaining = await rehearseRest(context)

    const { changes: plannedChanges, endsAt, needs = [] } = remaining
    const changes = [
      withStepNumber(current, context.journal.stepNumber),
      ...plannedChanges.filter((change) => !isRepeatOf(current, change)),
    ]
    const isNew = fingerprint(changes) !== fingerprint(expected)
    const doneCount = [...begunKeys].filter((key) => !changes.some((change) => change.key === key)).length

    const { asksOnce = false } = context.deps.scenario
    plan = { done: doneCount, changes, endsAt, needs, asksOnce, revision: plan.revision + (isNew ? 1 : 0) }
    begunKeys.add(current.key)
    if (isNew) context.journal.show(toPlanEvent(plan))
    return plan
  }
}

/**
 * Makes a plan for a run without a terminal, which needs one only when a loss lacks its approval flags. The error can
 * then name the later losses too. Otherwise the operator would need one command for each partition.
 */
export const planUngrantedLoss = async (
  context: RunContext,
  current: PlannedChange,
): Promise<ChangePlan | undefined> => {
  const { gate } = current
  if (gate.effect !== 'lose-data' || !context.deps.approver.missingFlags?.([gate]).length) return undefined
  const { changes, endsAt } = await rehearseRest(context)
  return { done: 0, changes: [current, ...changes.filter(({ key }) => key !== current.key)], endsAt, revision: 0 }
}
