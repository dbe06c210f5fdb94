// Exports what is needed to write a task, and a runbook. A task says what it works on, what it would do, and how to
// tell that it worked. The engine adds the questions, the journal, the lock, the deadlines and the resume. No task
// knows whether it is in a real run or a dry run.
//
// Other modules import from here. The definitions are in the folder task: begin with kinds.ts.
// biome-ignore-all lint/performance/noBarrelFile: nearly every module with a task needs several of those files

export { act, decide, inspect, ownStep, perform, UndecidedError, verify, waitFor } from './task/builders.ts'
export { EFFECTS, type Effect, isDestructiveEffect, isHarmlessEffect } from './task/effects.ts'
export { doneWith, nothingUnless } from './task/facts.ts'
export {
  type ActWorld,
  type AwaitedNodes,
  createReceipt,
  type Decision,
  isWriteTask,
  type NodeOutlook,
  type Precaution,
  type Receipt,
  type Task,
  type WriteTask,
} from './task/fields.ts'
export type { DecideSpec, InspectSpec, WriteTaskSpec } from './task/kinds.ts'
export type {
  Guard,
  GuardRefusal,
  LossWarning,
  PossibleLosses,
  PreviewText,
  TaskPreview,
  TaskProgress,
  TaskResolution,
} from './task/results.ts'
export {
  type ChoiceBranch,
  type ChoicePart,
  choose,
  type FailureWatch,
  type ForEachPart,
  forEach,
  getOwnStep,
  type Outline,
  phase,
  type Runbook,
  type RunbookPart,
  type RunbookPhase,
  SAMPLE_NAME,
  type Step,
  toRpoTargets,
  type WatchedFailure,
} from './task/runbook.ts'
