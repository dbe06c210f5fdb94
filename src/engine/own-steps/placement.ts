// Inserts a team's own steps into a runbook. Each is placed before or after its anchor, which is the whole run, a phase
// or one of kdr's steps. ./runner.ts runs them.
import { compact, omitUndefined, pick } from '../../collections.ts'
import { usageError } from '../../errors.ts'
import {
  isAfterRun,
  OWN_STEP_PREFIX,
  type OwnStep,
  type OwnStepAnswer,
  type OwnStepOutline,
  RUN_ANCHOR,
} from '../../model/own-steps.ts'
import { minutes, seconds } from '../../units.ts'
import {
  getOwnStep,
  isHarmlessEffect,
  ownStep,
  phase,
  type RunbookPart,
  type RunbookPhase,
  type Task,
} from '../task.ts'

/** The own steps of one run. */
export interface OwnStepSet {
  readonly steps: readonly OwnStep[]
  /** The answers that the operator has given with `--step ID=ANSWER`, by the id of the step. */
  readonly answers: ReadonlyMap<string, OwnStepAnswer>
}

export const NO_OWN_STEPS: OwnStepSet = { steps: [], answers: new Map() }

const ENDING_NOTES = {
  success: 'only after a verified recovery',
  failure: 'only if the run fails or is stopped',
  always: 'also if the run fails or is stopped',
} as const

/** Lists the remarks that say when an own step runs. A withheld step is shown but not run, as in a drill. */
export const describeOwnConditions = (own: OwnStep): readonly string[] =>
  compact([isAfterRun(own) && ENDING_NOTES[own.when], own.withheld !== undefined && `withheld ${own.withheld}`])

export const describeOwnAction = ({ action }: OwnStep): string =>
  'instruction' in action ? `by hand: ${action.instruction.replaceAll(/\s*\n\s*/g, ' ')}` : action.sentence

/**
 * Wraps an own step as a `Task`, so that it can be listed, previewed and asked about like kdr's steps. Executing it
 * still needs `OwnStepRunner`. With the answer `done` or `skip`, the step has nothing to do.
 */
export const toRunbookStep = (own: OwnStep, answer?: OwnStepAnswer): Task => {
  const { title, why, timeout, action } = own
  return ownStep({
    own,
    id: `${OWN_STEP_PREFIX}${own.id}`,
    title,
    why,
    budget: { expected: Math.min(timeout, 'instruction' in action ? minutes(1) : seconds(2)), deadline: timeout },
    ...(own.optional && { optional: true }),
    resolve: async () =>
      answer === 'done' || answer === 'skip' ? { nothing: `--step ${own.id}=${answer}` } : { target: null },
    preview: () => ({
      sentence: 'instruction' in action ? `by hand: ${title}` : `${title}: ${action.sentence}`,
      changes: [...('instruction' in action ? action.instruction.split(/\n+/) : []), ...describeOwnConditions(own)],
      commands: 'instruction' in action ? [] : action.commands,
    }),
  })
}

const isOwn = (part: RunbookPart): boolean => getOwnStep(part) !== undefined

/**
 * Inserts the own steps that are placed before the run (`opening`). They do not come at the very start: kdr first finds
 * out whether there is anything to recover, and makes the other harmless checks of the first phase. They do come before
 * every question and before every other own step.
 */
const placeOpeningSteps = (parts: readonly RunbookPart[], opening: readonly Task[]): readonly RunbookPart[] => {
  const [first, ...others] = parts
  const isPhase = first?.kind === 'phase'
  const firstParts = isPhase ? first.parts : parts

  // The first decision (a step with `onDecided`) finds out whether there is anything to recover. Own steps that were
  // placed before it move behind it.
  const afterFirstDecision = firstParts.findIndex((part) => part.kind === 'step' && part.onDecided !== undefined) + 1
  const checks = firstParts.slice(0, afterFirstDecision).filter((part) => !isOwn(part))
  const rest = [...firstParts.slice(0, afterFirstDecision).filter(isOwn), ...firstParts.slice(afterFirstDecision)]
  const insertAt = rest.findIndex((part) => part.kind !== 'step' || isOwn(part) || !isHarmlessEffect(part.effect))

  // If the first phase has only harmless checks, the opening steps get a phase of their own after it.
  if (isPhase && insertAt < 0)
    return [
      first,
      ...(opening.length === 0 ? [] : [phase('before-run', 'Your steps before the run', ...opening)]),
      ...others,
    ]
  const placed = [...checks, ...rest.toSpliced(insertAt < 0 ? rest.length : insertAt, 0, ...opening)]
  return isPhase ? [{ ...first, parts: placed }, ...others] : placed
}

/**
 * Inserts the own steps into a runbook, except those that are placed after the run. Those must also run if the run ends
 * early, so ./ending.ts runs them separately.
 */
export const weaveOwnSteps = (
  runbook: readonly RunbookPart[],
  { steps, answers } = NO_OWN_STEPS,
): readonly RunbookPart[] => {
  if (steps.length === 0) return runbook
  const select = (position: OwnStep['position'], anchor: string) =>
    steps
      .filter((own) => own.position === position && own.anchor === anchor)
      .map((own) => toRunbookStep(own, answers.get(own.id)))
  const weaveInside = <T extends { readonly parts: readonly RunbookPart[] }>(group: T): T => ({
    ...group,
    parts: weave(group.parts),
  })
  const weave = (parts: readonly RunbookPart[]): readonly RunbookPart[] =>
    parts.flatMap((part): readonly RunbookPart[] => {
      if (part.kind === 'choose') return [{ ...part, branches: part.branches.map(weaveInside) }]
      if (part.kind === 'forEach') {
        const items: typeof part.items = (now) => part.items(now).map(weaveInside)
        return [{ ...part, items, sample: () => weave(part.sample()) }]
      }
      const [before, after] = [select('before', part.id), select('after', part.id)]
      const numbered = omitUndefined({ number: part.number })
      if (part.kind === 'step') return [...before.map((own) => ({ ...own, ...numbered })), part, ...after]
      return [{ ...part, parts: [...before, ...weave(part.parts), ...after] }]
    })

  return placeOpeningSteps(weave(runbook), select('before', RUN_ANCHOR))
}

export const buildClosingPhase = (steps: readonly Task[]): RunbookPhase =>
  phase('after-run', 'Your steps after the run', ...steps)

/** Returns the runbook with all own steps, including those after the run. `kdr show` and dry runs use this list. */
export const withOwnSteps = (parts: readonly RunbookPart[], set = NO_OWN_STEPS): readonly RunbookPart[] => {
  const closing = set.steps.filter(isAfterRun).map((own) => toRunbookStep(own, set.answers.get(own.id)))
  return [...weaveOwnSteps(parts, set), ...(closing.length === 0 ? [] : [buildClosingPhase(closing)])]
}

/** Summarises the own steps for the first line of the journal. Returns undefined if the run has none. */
export const outlineOwnSteps = ({ steps } = NO_OWN_STEPS): readonly OwnStepOutline[] | undefined => {
  const outlines = steps
    .filter(({ withheld }) => withheld === undefined)
    .map((own) => pick(own, ['id', 'title', 'effect', 'position', 'anchor', 'when', 'optional', 'digest']))
  return outlines.length === 0 ? undefined : outlines
}

const toManualStep = (outline: OwnStepOutline): OwnStep => ({
  ...outline,
  why: 'The run began with this step.',
  timeout: minutes(15),
  action: { instruction: 'The run began with this step, but this configuration does not have it. Do it by hand.' },
})

/**
 * Returns the own steps for a resume. These are the steps that the run began with, but as today's configuration defines
 * them, because the team may have repaired a broken step. A step that the configuration no longer has becomes a manual
 * step. `notes` tells the operator about each difference.
 */
export const reconcileOwnSteps = (journalled: readonly OwnStepOutline[], today = NO_OWN_STEPS) => {
  const added = today.steps.filter(
    ({ id, withheld }) => withheld === undefined && !journalled.some((own) => own.id === id),
  )
  const notes = added.map(({ id }) => `your step ${id} is newer than this run, which does not take it up`)
  const steps = journalled.map((outline) => {
    const own = today.steps.find(({ id }) => id === outline.id)
    if (own === undefined) notes.push(`this configuration lacks your step ${outline.id}: it counts as a manual step`)
    else if (own.digest !== outline.digest) notes.push(`your step ${own.id} has changed since the run began`)
    return own ?? toManualStep(outline)
  })
  return { ownSteps: { ...today, steps }, notes }
}

/** Throws a usage error if `--step` names a step that the run does not have. */
export const requireAnsweredSteps = ({ steps, answers } = NO_OWN_STEPS): void => {
  const ids = steps.map(({ id }) => id)
  const stray = [...answers.keys()].find((id) => !ids.includes(id))
  if (stray === undefined) return
  throw usageError(
    `--step ${stray}: this run has no such step of your own`,
    ids.length === 0 ? 'remove --step: the run has none' : `its steps: ${ids.join(', ')}`,
  )
}
