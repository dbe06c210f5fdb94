// Rehearses a run, which means going through its tasks without changing anything. kdr does this for `--dry-run`, to
// list the coming changes at a terminal, and as a check before an unattended run. The code here gets no interface that
// can write, so it cannot act.
//
// 1. Take one survey of the live cluster.
// 2. Let each task find its work in that survey, run its guards, and show its preview and its question. The action or
//    the wait is withheld: it is shown, but not carried out.
// 3. Continue with the projected survey, which the task expects after its success.
// 4. After a refusal, remember the first problem and go on, so that the operator sees the rest too.
import { omitUndefined, pick } from '../collections.ts'
import { EXIT_CODES } from '../errors.ts'
import { advise, kdr, type Message, spellCommands, toAdviceRecord, trackCommands } from '../model/advice.ts'
import { DIAGNOSIS_ASPECTS, nameScenario, type Survey } from '../model/survey.ts'
import { buildVerdict, listUrgentNeeds, type Opening } from '../model/verdict.ts'
import { raceAbort } from '../ports/async.ts'
import type { ReadWorld } from '../ports/world.ts'
import { formatInstant } from '../units.ts'
import { adviseAfterRefusal, avoidOwnCommand } from './advice.ts'
import { buildGate, computeTaskEffect, runGuards, toRefusalFailure } from './approval.ts'
import { buildReadPreview, buildRunStarted, createReadWorld, type SurveyMemory } from './context.ts'
import type { JournalEntry, RunEvent, TransientEntry, Unspelt } from './events.ts'
import type { ChangePlan, PlannedChange, RehearsalDeps, RunResult } from './interaction.ts'
import { withCommandLines } from './journal.ts'
import { mapStrings } from './journal-values.ts'
import { addLossWarning } from './loss-warning.ts'
import { findOtherRecovery, type OtherRecovery } from './other-recovery.ts'
import { type RunHalt, type TaskFailure, toResolutionFailure, toRunHalt } from './outcome.ts'
import { withStepNumber } from './outline.ts'
import { requireAnsweredSteps, withOwnSteps } from './own-steps/placement.ts'
import { buildWarnedPreview } from './preview.ts'
import { watchQuotaWaits } from './quota-waits.ts'
import { continueIfAllowed } from './task/facts.ts'
import { isWriteTask, type Task, UndecidedError, type WriteTask } from './task.ts'
import { classifyResult, createProgressReporter } from './wait.ts'
import { type TaskInterpreter, walkRunbook } from './walk.ts'

export interface RehearsalState {
  readonly deps: RehearsalDeps<never>
  readonly world: ReadWorld
  readonly memory: SurveyMemory
  readonly cluster: string
  /** The numbered step that the rehearsal has reached. */
  stepNumber: number | null
  /** The survey that is expected after the withheld tasks, or null while the live survey still applies. */
  projected: Survey | null
  /** The first problem, which decides how the rehearsal ends. The later tasks are still shown. */
  halt: RunHalt | null
  /** Whether the problem was missing information. */
  lacksData: boolean
  /** The plan. kdr asks for the approvals of these changes, and of no others. */
  readonly changes: PlannedChange[]
  /** True if the rest is not shown, because a task whose result later tasks need has refused before any change. */
  isOver: boolean
  /** The reason why changes may be missing from here on, or null if the list is complete. */
  endsAt: string | null
  /** Evidence that a run would have saved. */
  readonly savedFiles: string[]
  /** The keys of the tasks that would be done by now, and what they would have opened to clients. */
  readonly settled: Set<string>
  readonly opened: Opening[]
  readonly show: (entry: Unspelt<JournalEntry | TransientEntry>) => void
}

export interface RehearsalResult extends RunResult, Pick<ChangePlan, 'changes' | 'endsAt'> {
  /** The problem is missing information, which another survey may have. */
  readonly lacksData: boolean
  /** The recovery would begin, and a later task would refuse. */
  readonly isRefusedLater: boolean
}

/** A rehearsal measures neither time nor loss. */
const NOT_MEASURED = { rtoSeconds: null, rpoRecords: null, rpoSeconds: null, lossAccepted: [] } as const
const REHEARSED = {
  outcome: 'unverified',
  exit: 'ok',
  message: 'dry run: kdr changed nothing and did not evaluate the verification',
  hint: null,
  verdict: buildVerdict({}),
} as const

/**
 * Previews a run: exit 0 if nothing would stop it, 5 if something refuses, 7 if something important is unknown.
 * `adapt` can leave out tasks and branches.
 */
export const rehearse = async <Options>(
  given: RehearsalDeps<Options>,
  adapt: (dryRun: TaskInterpreter, rehearsal: RehearsalState) => TaskInterpreter = (dryRun) => dryRun,
): Promise<RehearsalResult> => {
  const deps = { ...given, selection: trackCommands(given.selection) } as unknown as RehearsalDeps<never>
  requireAnsweredSteps(deps.ownSteps)
  const target = await deps.ports.platform.identity(deps.interrupt.signal)

  const memory: SurveyMemory = { finding: {}, last: null }
  const savedFiles: string[] = []
  const recordFileName = (name: string): string => {
    savedFiles.push(name)
    return name
  }
  const liveWorld = createReadWorld(deps, memory, {
    saveEvidence: recordFileName,
    saveFile: async (name) => recordFileName(name),
    hasSettled: (key) => rehearsal.settled.has(key),
    listOpened: () => rehearsal.opened,
  })
  const show: RehearsalState['show'] = (entry) =>
    deps.events({
      at: formatInstant(deps.ports.clock.now()),
      ...(mapStrings(withCommandLines(withStepNumber(entry, rehearsal.stepNumber), deps.selection), (text) =>
        deps.redact(spellCommands(text, deps.selection)),
      ) as JournalEntry),
    } as RunEvent)
  const rehearsal: RehearsalState = {
    deps,
    memory,
    cluster: target.cluster,
    stepNumber: null,
    projected: null,
    halt: null,
    lacksData: false,
    changes: [],
    isOver: false,
    endsAt: null,
    savedFiles,
    settled: new Set(),
    opened: [],
    show,
    // All tasks share one survey. So the preview shows a single moment, and stays fast if a hung broker makes each
    // survey slow.
    world: { ...liveWorld, survey: async (aspects) => rehearsal.projected ?? memory.last ?? liveWorld.survey(aspects) },
  }

  show(
    buildRunStarted(deps, target, {
      run: 'dry-run',
      options: null,
      mode: 'dry-run',
      pastRunsSeconds: [],
      fence: 0,
      planDigest: '',
    }),
  )

  const other = deps.assumesFailure ? await findOtherRecovery(deps) : null
  if (other !== null) show({ type: 'note', text: other.note })

  const parts = withOwnSteps(deps.scenario.steps(deps.options as never), deps.ownSteps)
  await walkRunbook(parts, adapt(createDryRunInterpreter(rehearsal), rehearsal))

  const { lacksData, changes, endsAt } = rehearsal
  const { outcome, exit, message: why, hint: rehearsalHint, verdict } = await judgeRehearsal(rehearsal, other)
  const absentFailure = await findAbsentFailure(rehearsal)
  let hint = rehearsalHint
  if (absentFailure !== null) hint = kdr('recover', absentFailure, '--dry-run', '--assume-failure')
  // With --assume-failure, the advice after a real refusal would be to recover nodes that are healthy.
  else if (deps.isDryRun && outcome === 'refused' && !deps.assumesFailure)
    hint = avoidOwnCommand(deps, await adviseAfterRefusal(deps, rehearsalHint))
  const advice = hint === null ? null : toAdviceRecord(hint)

  if (deps.isDryRun) showSummary(rehearsal, absentFailure)
  show({
    type: 'run.finished',
    run: 'dry-run',
    outcome,
    exitCode: EXIT_CODES[exit].code,
    ...NOT_MEASURED,
    why,
    hint,
    advice,
    verdict,
  })

  return {
    run: 'dry-run',
    outcome,
    exit,
    ...spellCommands({ why, hint, verdict }, deps.selection),
    advice,
    ...NOT_MEASURED,
    survey: memory.last,
    finding: {},
    gates: changes.map(({ gate, number }) => ({ ...gate, ...omitUndefined({ number }) })),
    changes,
    endsAt,
    lacksData,
    isRefusedLater: isRefusedLater(rehearsal),
  }
}

type RehearsalEnding = Pick<RunResult, 'outcome' | 'exit'> & Pick<RunHalt, 'message' | 'hint' | 'verdict'>

/**
 * Returns the problem that remains if the failed nodes keep their other roles, or null. A lost quorum is refused first,
 * and so hides a wrong flag or a node that is really down. Only a second, silent rehearsal shows those.
 */
const findProblemWithOneRole = async (deps: RehearsalDeps<never>, halt: RunHalt): Promise<RehearsalEnding | null> => {
  const { observeWithOneRole: observe, ...rest } = deps
  if (observe === undefined) return halt
  const result = await rehearse({ ...rest, observe, events: () => {} })
  return result.exit === 'ok' || result.isRefusedLater ? null : { ...result, message: result.why }
}

const isRefusedLater = ({ halt, isOver }: RehearsalState): boolean => halt?.outcome === 'refused' && !isOver

/** Returns how the rehearsal ends: with its first problem, unless the assumed failure needs another recovery. */
const judgeRehearsal = async (rehearsal: RehearsalState, other: OtherRecovery | null): Promise<RehearsalEnding> => {
  const { deps, halt } = rehearsal
  if (other === null) {
    if (halt === null) return REHEARSED
    // The repair of an assumed failure, such as a shorter retention, would harm the healthy cluster.
    const hint = deps.assumesFailure && isRefusedLater(rehearsal) ? null : halt.hint
    return { ...pick(halt, ['outcome', 'exit', 'message', 'verdict']), hint }
  }

  // A cluster that is really broken, or a wrong flag, still fails the command. The layout of its nodes does not.
  const problem = halt === null || isRefusedLater(rehearsal) ? null : await findProblemWithOneRole(deps, halt)
  if (problem !== null) return { ...pick(problem, ['outcome', 'exit', 'message', 'verdict']), hint: other.rehearsal }
  const verdict = buildVerdict({ cause: 'other-recovery', detail: other.because })
  const message = `${REHEARSED.message}; this failure needs another recovery: ${other.because}`
  return { ...REHEARSED, message, hint: other.rehearsal, verdict }
}

/** Returns the name of the scenario if its dry run has ended early on a healthy cluster, and otherwise null. */
const findAbsentFailure = async (rehearsal: RehearsalState): Promise<string | null> => {
  const { deps, isOver, halt, settled } = rehearsal
  const { last } = rehearsal.memory
  const { id, isOwnRecovery } = deps.scenario
  if (!deps.isDryRun || !isOver || deps.assumesFailure || isOwnRecovery === undefined) return null
  // A refusal after the first task has another reason, such as an unfinished restore, and keeps its own advice.
  if (settled.size > 0 && halt?.verdict.cause !== 'nothing-to-recover') return null
  if (last === null || deps.interrupt.signal.aborted || deps.diagnose(last).verdict !== 'healthy') return null
  const now = await deps.observe(DIAGNOSIS_ASPECTS, null, deps.interrupt.signal)
  const { incidents, storedData } = await (deps.diagnoseWithStore ?? deps.diagnose)(now)
  return incidents.length > 0 || storedData === 'missing' ? null : nameScenario(id, last)
}

/** Ends a dry run with its list of changes. On a healthy cluster, it also names the other ways to rehearse. */
const showSummary = ({ changes, endsAt, show }: RehearsalState, absentFailure: string | null): void => {
  if (changes.length > 0) show(toPlanEvent({ done: 0, changes, endsAt }))
  if (absentFailure === null) return
  const text = advise`nothing is broken. To read the steps of this recovery: ${kdr('show', absentFailure)}.
      To practise on a disposable cluster: ${kdr('drill', absentFailure)}`
  show({ type: 'note', text })
}

export const toPlanEvent = ({ done, changes, endsAt }: Omit<ChangePlan, 'revision'>): TransientEntry => ({
  type: 'plan.made',
  done,
  changes: changes.map(({ gate, ...change }) => ({ ...change, effect: gate.effect })),
  endsAt,
})

const createDryRunInterpreter = (rehearsal: RehearsalState): TaskInterpreter => ({
  enter: (number) => {
    rehearsal.stepNumber = number
  },
  items: async (part) => part.items(await rehearsal.world.survey()),
  phase: async (phase, walkParts) => {
    if (rehearsal.isOver) return
    rehearsal.show({ type: 'phase.started', phase: phase.id, title: phase.title })
    await walkParts()
  },
  choose: async (part, walkBranch) => {
    if (rehearsal.isOver) return
    // If the choice rests on a projected survey, it may turn out differently, so every branch is shown.
    const picked = part.pick(await rehearsal.world.survey())
    const isCertain = (rehearsal.projected === null || part.isDecidedEarly === true) && 'branch' in picked
    const projectedBefore = rehearsal.projected
    let projectedAfter: Survey | null = projectedBefore

    for (const branch of part.branches) {
      const taken = 'branch' in picked && picked.branch === branch.id
      if (isCertain && !taken) continue
      rehearsal.projected = projectedBefore
      rehearsal.show({
        type: 'choice.previewed',
        choose: part.id,
        title: part.title,
        branch: branch.id,
        when: branch.when,
      })
      const [changesBefore, endsAt] = [rehearsal.changes.length, rehearsal.endsAt]
      await walkBranch(branch)
      if (taken) projectedAfter = rehearsal.projected
      // The run would not take this branch, so its changes stay out of the plan, and do not shorten it.
      else if ('branch' in picked) {
        rehearsal.changes.splice(changesBefore)
        if (rehearsal.halt === null) rehearsal.endsAt = endsAt
      }
    }
    rehearsal.projected = projectedAfter
  },
  step: async (step, key) => {
    if (rehearsal.isOver) return
    try {
      await rehearseTask(rehearsal, step, key)
    } catch (error) {
      // After a refusal, a later task may lack the result of an earlier one. It is then shown without a preview.
      if (!(error instanceof UndecidedError)) throw error
      rehearsal.endsAt ??= `${step.title}: ${error.message}`
      rehearsal.show({
        type: 'step.withheld',
        step: step.id,
        key,
        gate: null,
        evaluated: false,
        why: `no preview: ${error.message}`,
      })
    }
  },
})

/** Rehearses one task: resolves it, shows what it would do, and projects the survey that it expects. */
const rehearseTask = async (rehearsal: RehearsalState, step: Task, key: string): Promise<void> => {
  const { deps, show, world } = rehearsal
  const at = { step: step.id, key }
  const withhold = (why: Message, evaluated = true, isRoutine = false) =>
    show({ type: 'step.withheld', ...at, gate: null, evaluated, why, ...(isRoutine && { routine: true }) })
  show({ type: 'step.started', ...at, title: step.title, why: step.why, effect: step.effect })
  deps.interrupt.signal.throwIfAborted()

  const savedFilesBefore = rehearsal.savedFiles.length
  const deadline = step.budget.deadline ?? world.stallTimeout
  const reportProgress = createProgressReporter(deps.ports.clock, show, step, key, () => deadline)
  // Resolving may take hours, for example when it reads a whole backup.
  const quota = watchQuotaWaits({ ...world, reportProgress }, deps.interrupt.signal)
  const answer = await raceAbort(step.resolve(quota.world), deps.interrupt.signal).finally(quota.end)
  const resolution = continueIfAllowed(answer)
  // A fact that a projected survey lacks is no bad news, because the real run may be able to read it.
  const mayBeReadLater = 'unknown' in answer && rehearsal.projected !== null
  const wouldSave = rehearsal.savedFiles.slice(savedFilesBefore)

  if ('nothing' in resolution)
    return show({
      type: 'step.nothing',
      ...at,
      why: resolution.nothing,
      ...(resolution.warning && !mayBeReadLater && { warning: true }),
      ...(rehearsal.projected !== null && { projected: true }),
    })
  // Later tasks read the result of a task with `onDecided`. If it refuses before any change, there is nothing to show.
  if ('blocked' in resolution && deps.isDryRun && step.onDecided !== undefined)
    rehearsal.isOver = rehearsal.changes.length === 0
  if ('blocked' in resolution || 'unknown' in resolution)
    return recordFailure(rehearsal, step, key, toResolutionFailure(resolution, deps.selection))

  const { target } = resolution
  const now = await world.survey()
  const opened = step.opens?.(target)
  if (opened !== undefined) rehearsal.opened.push({ ...opened, at: formatInstant(deps.ports.clock.now()) })
  rehearsal.settled.add(key)

  if (isWriteTask(step)) {
    await step.precaution?.check(world, step.id)
    await previewWriteTask(rehearsal, step, key, target, now)
  } else {
    show(buildReadPreview(deps, step, key, target, rehearsal.projected !== null, now))
    if (step.proves !== undefined) withhold('not evaluated: a dry run cannot verify', false)
    else if (wouldSave.length > 0) withhold(`would save ${wouldSave.join(', ')}`, true, true)
    else if (step.done(now, target).state !== 'done') {
      const { state, detail, fatalReason } = step.done(now, target)
      withhold(advise`would wait: ${detail}`, true, state !== 'unknown' && fatalReason === undefined)
    } else {
      const done = spellCommands(step.done(now, target), deps.selection)
      const result = opened === undefined ? done : { ...done, detail: `open to clients: ${done.detail}` }
      step.onDecided?.(target)
      const followUps = spellCommands(step.followUps?.(target), deps.selection)
      const urgent = listUrgentNeeds(followUps)
      if (urgent.length > 0 && rehearsal.halt === null) show({ type: 'todo.foreseen', followUps: urgent })
      return show({
        type: 'step.settled',
        ...at,
        effect: 'read',
        target: null,
        detail: result.detail,
        ...classifyResult(step, target, result),
        ...omitUndefined({ followUps }),
        seconds: 0,
        proves: null,
      })
    }
  }

  step.onDecided?.(target)
  const expected = step.expect(now, target)
  // A task that changes nothing leaves the survey as it is.
  if (expected !== now) rehearsal.projected = expected
}

/** Runs the guards of a task that changes something, and shows its preview and the question that it would ask. */
const previewWriteTask = async (
  rehearsal: RehearsalState,
  step: WriteTask<unknown> & Task,
  key: string,
  target: unknown,
  now: Survey,
): Promise<void> => {
  const { refused, forced } = runGuards(step, now, target, rehearsal.deps.force)
  const preview = buildWarnedPreview(rehearsal.deps, step, target, now)
  const effect = computeTaskEffect(step, target, forced)
  rehearsal.show({ type: 'step.preview', step: step.id, key, preview, effect, projected: rehearsal.projected !== null })

  if (refused !== null) {
    const { guard, because, protects } = refused
    // On a projected survey a guard without information has no result yet. It runs again before the task acts.
    const lacksData = refused.lacksData === true
    const undecided = lacksData && rehearsal.projected !== null
    rehearsal.show({
      type: 'guard.refused',
      step: step.id,
      key,
      guard,
      because,
      protects,
      forced: false,
      ...(undecided && { undecided }),
    })
    if (!undecided) recordFailure(rehearsal, step, key, toRefusalFailure(refused), lacksData)
  }

  const { deps, world, cluster } = rehearsal
  const gateWithoutWarning = buildGate({ step, target, preview, forced, cluster, selection: deps.selection })
  const gate =
    gateWithoutWarning &&
    (await addLossWarning(deps.scenario, world, now, { step, target, forced, gate: gateWithoutWarning })).gate
  if (gate !== null)
    rehearsal.changes.push(withStepNumber({ key, sentence: preview.sentence, gate }, rehearsal.stepNumber))
  rehearsal.show({ type: 'step.withheld', step: step.id, key, gate, evaluated: true, why: 'withheld' })
}

/** Shows a task's failure. The first failure decides how the rehearsal ends. */
const recordFailure = (
  rehearsal: RehearsalState,
  step: Task,
  key: string,
  failure: TaskFailure,
  lacksData = failure.kind === 'unknown',
): void => {
  rehearsal.endsAt ??= failure.message
  if (rehearsal.halt === null) {
    rehearsal.halt = toRunHalt(failure, false)
    rehearsal.lacksData = lacksData
  }
  rehearsal.show({
    type: 'step.failed',
    step: step.id,
    key,
    why: failure.message,
    hint: failure.hint,
    kind: failure.kind,
  })
}
