// Holds the functions that make a task of each kind. They fill in the defaults, and erase the type of the task's
// target, so that different tasks fit into one list.

import { isAdvice, type Message } from '../../model/advice.ts'
import type { Survey } from '../../model/survey.ts'
import type { PlatformCommands } from '../../ports/platform.ts'
import type { NoOptionalFields } from '../journal-values.ts'
import { createReceipt, type Decision, type Receipt, type Task, type WriteTask } from './fields.ts'
import type {
  DecideSpec,
  InspectSpec,
  OwnStepSpec,
  PerformSpec,
  PreviewSpec,
  ReadTaskSpec,
  VerifySpec,
  WaitSpec,
  WriteTaskSpec,
} from './kinds.ts'
import type { TaskPreview, TaskProgress } from './results.ts'

interface JournalledDecision<T> extends Decision<T> {
  /** Whether the value comes from the journal, because an earlier process of the run took the decision. */
  readonly isRestored: () => boolean
}

/** Fills in the defaults of a preview. It is `routine` if it has only the usual `outcome` of such a change. */
const completePreview = (
  preview: ReturnType<PreviewSpec<never>>,
  warnings: readonly string[] = [],
): TaskPreview<Message> => {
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

/** Removes the type of the task's target. */
const toTask = <T, Spec extends Pick<WriteTask<T>, 'id' | 'precaution'>>(spec: Spec, preview: PreviewSpec<T>): Task =>
  ({
    aspects: [],
    ...spec,
    preview: (target: T, commands: PlatformCommands, now: Survey | null = null) =>
      completePreview(preview(target, commands, now), spec.precaution?.listWarnings(spec.id)),
    kind: 'step',
  }) as unknown as Task

const toReadTask = <T>(spec: ReadTaskSpec<T>): Task => {
  const step = { expect: (now: Survey) => now, ...spec, effect: 'read' }
  if (spec.summary === undefined) return toTask(step, spec.preview)
  const { summary, warning, preview = summary } = spec
  return toTask(
    {
      ...step,
      done: (_: Survey, target: T): TaskProgress => ({
        state: 'done',
        detail: summary(target),
        ...(warning && { warning: warning(target) }),
      }),
    },
    preview,
  )
}

/** Makes a task that reads once, and gives a summary. */
export const inspect = <T>(spec: InspectSpec<T>): Task => toReadTask<T>(spec)

/** Makes a task that takes surveys until it is done. */
export const waitFor = <T>(spec: WaitSpec<T>): Task => toReadTask<T>(spec)

/** Makes a task that proves the recovery, or its stability. */
export const verify = <T>(spec: VerifySpec<T>): Task => toReadTask<T>(spec)

/** Makes a task that changes something whose result a survey shows. */
export const act = <T>(spec: WriteTaskSpec<T> & NoOptionalFields<T>): Task => toTask(spec, spec.preview)

/**
 * Makes a task that changes something whose result no survey shows. The task is done when `act` returns, and the
 * journal keeps the returned value as its receipt. A resume starts the task again if the journal has no receipt. It
 * also does so if the task is only a test (the effect `probe`), or has `recheckOnResume`.
 */
export const perform = <T, Result = string>(spec: PerformSpec<T, Result> & NoOptionalFields<T>): Task => {
  const { summary, warning, coverage, ...shared }: PerformSpec<T, Result> = spec
  const receipt: Receipt<unknown> = spec.receipt ?? createReceipt()
  const step: WriteTaskSpec<T> = {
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
  return toTask(step, spec.preview)
}

/**
 * Thrown when a task reads the result of an earlier task that has none. This happens only in a dry run after a refusal.
 */
export class UndecidedError extends Error {
  constructor(step: string) {
    super(`it depends on ${step}, which has no result yet`)
  }
}

/**
 * Makes a decision: a task that only reads, and whose target later tasks get from `value()`.
 *
 * A resume restores the decision from the journal, even if another version of kdr wrote it. If a field is missing
 * there, the decision is taken again. So a field that keeps its name but changes its type needs `migrate`, and one
 * that changes its meaning needs a new task id.
 */
export const decide = <T>(spec: DecideSpec<T> & NoOptionalFields<T>): JournalledDecision<T> => {
  let taken: { readonly value: T; readonly isRestored: boolean } | null = null
  return {
    step: {
      ...toReadTask<T>(spec),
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
export const ownStep = (spec: OwnStepSpec): Task => {
  const step = {
    ...spec,
    effect: spec.own.effect,
    guards: [],
    expect: (now: Survey) => now,
    done: (): TaskProgress => ({ state: 'unknown', detail: 'kdr cannot see what a step of your own has done' }),
    act: () => Promise.reject(new Error(`${spec.own.id} needs the runner of own steps`)),
  }
  return toTask(step, spec.preview)
}
