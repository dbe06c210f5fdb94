// Holds the functions that make a step of each kind. They fill in the defaults, and erase the type of the step's
// target, so that different steps fit into one list.

import { isAdvice, type Message } from '../../model/advice.ts'
import type { Survey } from '../../model/survey.ts'
import type { PlatformCommands } from '../../ports/platform.ts'
import type { NoOptionalFields } from '../journal-values.ts'
import { createReceipt, type Decision, type Receipt, type Step, type WriteStep } from './fields.ts'
import type {
  DecideSpec,
  InspectSpec,
  OwnStepSpec,
  PerformSpec,
  PreviewSpec,
  ReadStepSpec,
  VerifySpec,
  WaitSpec,
  WriteStepSpec,
} from './kinds.ts'
import type { StepPreview, StepProgress } from './results.ts'

interface JournalledDecision<T> extends Decision<T> {
  /** Whether the value comes from the journal, because an earlier process of the run took the decision. */
  readonly isRestored: () => boolean
}

/** Fills in the defaults of a preview. It is `routine` if it has only the usual `outcome` of such a change. */
const completePreview = (
  preview: ReturnType<PreviewSpec<never>>,
  warnings: readonly string[] = [],
): StepPreview<Message> => {
  const {
    sentence,
    outcome,
    changes = [],
    commands = [],
  } = typeof preview === 'string' || isAdvice(preview) ? { sentence: preview } : preview
  const specificChanges = [...changes, ...warnings]
  if (outcome === undefined) return { sentence, changes: specificChanges, commands }
  return {
    sentence,
    changes: [outcome, specificChanges].flat(),
    commands,
    ...(specificChanges.length === 0 && { routine: true }),
  }
}

/** Removes the type of the step's target. */
const toStep = <T, Spec extends Pick<WriteStep<T>, 'id' | 'precaution'>>(spec: Spec, preview: PreviewSpec<T>): Step =>
  ({
    aspects: [],
    ...spec,
    preview: (target: T, commands: PlatformCommands, now: Survey | null = null) =>
      completePreview(preview(target, commands, now), spec.precaution?.listWarnings(spec.id)),
    kind: 'step',
  }) as unknown as Step

const toReadStep = <T>(spec: ReadStepSpec<T>): Step => {
  const step = { expect: (now: Survey) => now, ...spec, effect: 'read' }
  if (spec.summary === undefined) return toStep(step, spec.preview)
  const { summary, warning, preview = summary } = spec
  return toStep(
    {
      ...step,
      done: (_: Survey, target: T): StepProgress => ({
        state: 'done',
        detail: summary(target),
        ...(warning && { warning: warning(target) }),
      }),
    },
    preview,
  )
}

/** Makes a step that reads once, and gives a summary. */
export const inspect = <T>(spec: InspectSpec<T>): Step => toReadStep<T>(spec)

/** Makes a step that takes surveys until it is done. */
export const waitFor = <T>(spec: WaitSpec<T>): Step => toReadStep<T>(spec)

/** Makes a step that proves the recovery, or its stability. */
export const verify = <T>(spec: VerifySpec<T>): Step => toReadStep<T>(spec)

/** Makes a step that changes something whose result a survey shows. */
export const act = <T>(spec: WriteStepSpec<T> & NoOptionalFields<T>): Step => toStep(spec, spec.preview)

/**
 * Makes a step that changes something whose result no survey shows. The step is done when `act` returns, and the
 * journal keeps the returned value as its receipt. A resume starts the step again if the journal has no receipt. It
 * also does so if the step is only a test (the effect `probe`), or has `recheckOnResume`.
 */
export const perform = <T, Result = string>(spec: PerformSpec<T, Result> & NoOptionalFields<T>): Step => {
  const { summary, warning, coverage, ...shared }: PerformSpec<T, Result> = spec
  const receipt: Receipt<unknown> = spec.receipt ?? createReceipt()
  const step: WriteStepSpec<T> = {
    expect: (now) => now,
    ...shared,
    ...(coverage && { coverage: () => coverage(receipt.value as Result) }),
    receipt,
    act: async (world, target, signal) => {
      // undefined means that the action has not finished, so an action that returns nothing gets null.
      receipt.value = undefined
      receipt.value = (await spec.act(world, target, signal)) ?? null
    },
    done: (_, target) =>
      receipt.value === undefined
        ? { state: 'not-started', detail: 'kdr has not seen it finish' }
        : {
            state: 'done',
            detail: summary(receipt.value as Result, target),
            ...(warning && { warning: warning(receipt.value as Result, target) }),
          },
  }
  return toStep(step, spec.preview)
}

/**
 * Thrown when a step reads the result of an earlier step that has none. This happens only in a dry run after a refusal.
 */
export class UndecidedError extends Error {
  constructor(step: string) {
    super(`it depends on ${step}, which has no result yet`)
  }
}

/**
 * Makes a decision: a step that only reads, and whose target later steps get from `value()`.
 *
 * A resume restores the decision from the journal, even if another version of kdr wrote it. If a field is missing
 * there, the decision is taken again. So a field that keeps its name but changes its type needs `migrate`, and one
 * that changes its meaning needs a new step id.
 */
export const decide = <T>(spec: DecideSpec<T> & NoOptionalFields<T>): JournalledDecision<T> => {
  let taken: { readonly value: T; readonly isRestored: boolean } | null = null
  return {
    step: {
      ...toReadStep<T>(spec),
      onDecided: (value, isRestored = false) => {
        taken = { value: value as T, isRestored }
      },
      resetDecision: () => {
        taken = null
      },
    },
    value: () => {
      if (taken === null) throw new UndecidedError(`"${spec.title}"`)
      return taken.value
    },
    valueOrNull: () => taken?.value ?? null,
    isRestored: () => taken?.isRestored === true,
  }
}

/** Makes the placeholder for a team's own step. It cannot act: `OwnStepRunner` executes it. */
export const ownStep = (spec: OwnStepSpec): Step => {
  const step = {
    ...spec,
    effect: spec.own.effect,
    guards: [],
    expect: (now: Survey) => now,
    done: (): StepProgress => ({ state: 'unknown', detail: 'kdr cannot see what a step of your own has done' }),
    act: () => Promise.reject(new Error(`${spec.own.id} needs the runner of own steps`)),
  }
  return toStep(step, spec.preview)
}
