// Exports what is needed to write a step, and a runbook. A step says what it works on, what it would do, and how to
// tell that it worked. The engine adds the questions, the journal, the lock, the deadlines and the resume. No step
// knows whether it is in a real run or a dry run.
//
// Other modules import from here. The definitions are in the folder step: begin with kinds.ts.
// biome-ignore-all lint/performance/noBarrelFile: nearly every module with a step needs several of those files

export { act, decide, inspect, ownStep, perform, UndecidedError, verify, waitFor } from './step/builders.ts'
export { EFFECTS, type Effect, isDestructiveEffect, isHarmlessEffect } from './step/effects.ts'
export { doneWith, nothingUnless } from './step/facts.ts'
export {
  type ActWorld,
  type AwaitedNodes,
  createReceipt,
  type Decision,
  isWriteStep,
  type NodeOutlook,
  type Precaution,
  type Receipt,
  type Step,
  type WriteStep,
} from './step/fields.ts'
export type { DecideSpec, InspectSpec, WriteStepSpec } from './step/kinds.ts'
export type {
  Guard,
  GuardRefusal,
  LossWarning,
  PossibleLosses,
  PreviewText,
  StepPreview,
  StepProgress,
  StepResolution,
} from './step/results.ts'
export {
  type ChoiceBranch,
  type ChoicePart,
  choose,
  type FailureWatch,
  type ForEachPart,
  forEach,
  getOwnStep,
  type Outline,
  type OutlineStep,
  phase,
  type Runbook,
  type RunbookPart,
  type RunbookPhase,
  SAMPLE_NAME,
  toRpoTargets,
  type WatchedFailure,
} from './step/runbook.ts'
