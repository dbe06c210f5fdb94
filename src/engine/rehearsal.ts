// The interpreter of a dry run. It walks through the list on the live survey and, after each withheld effect or wait, continues with the
// state that the step expects. So it reaches the last step and shows every gate, command and refusal. It has no write ports, so nothing
// here can act.
import { EXIT_CODES } from '../errors.ts'
import type { Survey } from '../model/survey.ts'
import { raceAbort } from '../ports/async.ts'
import type { ReadWorld } from '../ports/world.ts'
import { formatInstant } from '../units.ts'
import { buildGate, computeStepEffect, describeRefusal, formatRefusalHint, runGuards } from './approval.ts'
import { createReadWorld } from './context.ts'
import type { Gate, JournalEntry, RunEvent, TransientEntry } from './events.ts'
import type { RehearsalDeps, RunResult } from './interaction.ts'
import { mapStrings } from './journal-values.ts'
import { type RunHalt, StepFailure, toRunHalt } from './outcome.ts'
import { isWriteStep, type Step, type StepInterpreter, toRpoTargets, UndecidedError, type WriteStep, walkRunbook } from './step.ts'
import { createProgressReporter } from './wait.ts'

interface RehearsalState {
  readonly deps: RehearsalDeps<never>
  readonly world: ReadWorld
  readonly cluster: string
  /** The expected survey, after something was withheld; null: still the live one. */
  projected: Survey | null
  /** The first problem. The walk continues and shows the rest. */
  halt: RunHalt | null
  /** Whether the problem was missing information. */
  lacksData: boolean
  readonly gates: Gate[]
  /** Evidence that a run would have saved. */
  readonly savedFiles: string[]
  readonly show: (entry: JournalEntry | TransientEntry) => void
}

export interface RehearsalResult extends RunResult {
  /** The problem is missing information, which another survey may have. */
  readonly lacksData: boolean
}

/** A plan loses nothing. */
const NO_LOSS = { rpoRecords: null, rpoSeconds: null, lossAccepted: [] } as const

/** Previews a run: exit 0 if it could begin, 5 if something refuses, 7 if something important is unknown. */
export const rehearse = async <Options>(given: RehearsalDeps<Options>): Promise<RehearsalResult> => {
  const deps = given as unknown as RehearsalDeps<never>
  const target = await deps.ports.platform.identity(deps.interrupt.signal)
  const notes: Parameters<typeof createReadWorld>[1] = { finding: {}, last: null }
  const savedFiles: string[] = []
  const keep = (name: string): string => {
    savedFiles.push(name)
    return name
  }
  const live = createReadWorld(deps, notes, { saveEvidence: keep, saveFile: async (name) => keep(name) })
  const show: RehearsalState['show'] = (entry) =>
    deps.events({ at: formatInstant(deps.ports.clock.now()), ...(mapStrings(entry, deps.redact) as JournalEntry) } as RunEvent)
  const rehearsal: RehearsalState = {
    deps,
    cluster: target.cluster,
    projected: null,
    halt: null,
    lacksData: false,
    gates: [],
    savedFiles,
    show,
    // One survey for the whole walk, so that the preview shows a single moment, even if a hung broker makes each survey slow.
    world: { ...live, survey: async (aspects) => rehearsal.projected ?? notes.last ?? live.survey(aspects) },
  }
  const { objectives, title, id } = deps.scenario
  show({
    type: 'run.started',
    schema: 'kdr/events/1',
    run: 'dry-run',
    scenario: id,
    title,
    cluster: target.cluster,
    platform: target.platform,
    identity: target.identity,
    options: null,
    mode: 'dry-run',
    actor: deps.actor,
    rtoTargetSeconds: objectives.rto / 1000,
    ...toRpoTargets(objectives),
    pastRunsSeconds: [],
    fence: 0,
    planDigest: '',
  })
  await walkRunbook(deps.scenario.steps(deps.options as never), createDryRunInterpreter(rehearsal))
  const { halt, lacksData, gates } = rehearsal
  const result =
    halt === null
      ? { outcome: 'unverified' as const, exit: 'ok' as const, why: 'dry run: kdr changed nothing and did not evaluate the verification', hint: null }
      : { outcome: halt.outcome, exit: halt.exit, why: halt.message, hint: halt.hint }
  show({
    type: 'run.finished',
    run: 'dry-run',
    outcome: result.outcome,
    exitCode: EXIT_CODES[result.exit].code,
    rtoSeconds: null,
    ...NO_LOSS,
    why: result.why,
    hint: result.hint,
  })
  return { run: 'dry-run', ...result, rtoSeconds: null, ...NO_LOSS, survey: notes.last, finding: {}, gates, lacksData }
}

const createDryRunInterpreter = (rehearsal: RehearsalState): StepInterpreter => ({
  items: async (part) => part.items(await rehearsal.world.survey()),
  phase: async (phase, walkParts) => {
    rehearsal.show({ type: 'phase.started', phase: phase.id, title: phase.title })
    await walkParts()
  },
  choose: async (part, walkBranch) => {
    const picked = part.pick(await rehearsal.world.survey())
    const isCertain = rehearsal.projected === null && 'branch' in picked
    const before = rehearsal.projected
    let after: Survey | null = before
    for (const branch of part.branches) {
      const taken = 'branch' in picked && picked.branch === branch.id
      if (isCertain && !taken) continue
      rehearsal.projected = before
      rehearsal.show({ type: 'choice.previewed', choose: part.id, title: part.title, branch: branch.id, when: branch.when })
      await walkBranch(branch)
      if (taken) after = rehearsal.projected
    }
    rehearsal.projected = after
  },
  step: async (step, key) => {
    try {
      await rehearseStep(rehearsal, step, key)
    } catch (error) {
      if (!(error instanceof UndecidedError)) throw error
      rehearsal.show({ type: 'step.withheld', step: step.id, key, gate: null, evaluated: false, why: `no preview: ${error.message}` })
    }
  },
})

const rehearseStep = async (rehearsal: RehearsalState, step: Step, key: string): Promise<void> => {
  const { show, world } = rehearsal
  show({ type: 'step.started', step: step.id, key, title: step.title, why: step.why, effect: step.effect })
  rehearsal.deps.interrupt.signal.throwIfAborted()
  const before = rehearsal.savedFiles.length
  // Resolving may take hours, for example when it reads a whole backup.
  const resolution = await raceAbort(
    step.resolve({ ...world, reportProgress: createProgressReporter(rehearsal.deps.ports.clock, show, step, key, () => step.budget.deadline) }),
    rehearsal.deps.interrupt.signal,
  )
  const wouldSave = rehearsal.savedFiles.slice(before)
  if ('nothing' in resolution) return show({ type: 'step.nothing', step: step.id, key, why: resolution.nothing })
  if ('blocked' in resolution) return recordFailure(rehearsal, step, key, new StepFailure('blocked', resolution.blocked, resolution.hint ?? null))
  if ('unknown' in resolution) return recordFailure(rehearsal, step, key, new StepFailure('unknown', resolution.unknown, resolution.hint ?? null))
  const { target } = resolution
  const now = await world.survey()
  if (!isWriteStep(step)) {
    const preview = step.preview(target, rehearsal.deps.ports.platform.commands)
    show({ type: 'step.preview', step: step.id, key, preview, effect: 'read', projected: rehearsal.projected !== null })
  }
  if (isWriteStep(step)) previewWriteStep(rehearsal, step, key, target, now)
  else if (step.proves !== undefined)
    show({ type: 'step.withheld', step: step.id, key, gate: null, evaluated: false, why: 'not evaluated: a dry run cannot verify' })
  else if (wouldSave.length > 0) show({ type: 'step.withheld', step: step.id, key, gate: null, evaluated: true, why: `would save ${wouldSave.join(', ')}` })
  else if (step.done(now, target).state === 'done') {
    step.onDecided?.(target)
    return show({ type: 'step.settled', step: step.id, key, effect: 'read', target: null, detail: step.done(now, target).detail, seconds: 0, proves: null })
  } else show({ type: 'step.withheld', step: step.id, key, gate: null, evaluated: true, why: `would wait: ${step.done(now, target).detail}` })
  step.onDecided?.(target)
  const expected = step.expect(now, target)
  // A step that changes nothing leaves the survey as it is.
  if (expected !== now) rehearsal.projected = expected
}

const previewWriteStep = (rehearsal: RehearsalState, step: WriteStep<unknown> & Step, key: string, target: unknown, now: Survey): void => {
  const { refused, forced } = runGuards(step, now, target, rehearsal.deps.force)
  const preview = step.preview(target, rehearsal.deps.ports.platform.commands)
  rehearsal.show({
    type: 'step.preview',
    step: step.id,
    key,
    preview,
    effect: computeStepEffect(step, target, forced),
    projected: rehearsal.projected !== null,
  })
  if (refused !== null) {
    const { guard, because, protects } = refused
    rehearsal.show({ type: 'guard.refused', step: step.id, key, guard, because, protects, forced: false })
    // On a projected survey a guard without information has no result yet. It runs again before the step acts.
    const blind = refused.lacksData === true
    if (!blind || rehearsal.projected === null)
      recordFailure(rehearsal, step, key, new StepFailure('refused', describeRefusal(refused), formatRefusalHint(refused)), blind)
  }
  const gate = buildGate({ step, target, preview, forced, cluster: rehearsal.cluster })
  if (gate !== null) rehearsal.gates.push(gate)
  rehearsal.show({ type: 'step.withheld', step: step.id, key, gate, evaluated: true, why: 'withheld' })
}

const recordFailure = (rehearsal: RehearsalState, step: Step, key: string, failure: StepFailure, unseen = failure.kind === 'unknown'): void => {
  if (rehearsal.halt === null) {
    rehearsal.halt = toRunHalt(failure, false)
    rehearsal.lacksData = unseen
  }
  rehearsal.show({ type: 'step.failed', step: step.id, key, why: failure.message, hint: failure.hint, kind: failure.kind })
}
