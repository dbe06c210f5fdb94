// Defines a runbook, which is the list of tasks that the engine runs, and the parts that arrange its tasks: phases
// (named groups), loops (`forEach`) and choices between branches.

import type { Message } from '../../model/advice.ts'
import type { Fact } from '../../model/facts.ts'
import type { TemporaryChange } from '../../model/left-changes.ts'
import type { LogEnds } from '../../model/loss.ts'
import type { TargetIdentity } from '../../model/node.ts'
import type { RecoveryObjectives } from '../../model/objectives.ts'
import type { OwnStep } from '../../model/own-steps.ts'
import type { RebuildQuery } from '../../model/rebuild.ts'
import type { Recovery } from '../../model/recovery.ts'
import type { Diagnosis, Survey, SurveyAspect, Verdict } from '../../model/survey.ts'
import type { FollowUp } from '../../model/verdict.ts'
import type { RunStore } from '../../ports/run-store.ts'
import type { ReadWorld } from '../../ports/world.ts'
import type { Instant, Millis } from '../../units.ts'
import type { Task } from './fields.ts'
import type { LossWarning, TaskProgress } from './results.ts'

export interface RunbookPhase {
  readonly kind: 'phase'
  readonly id: string
  readonly title: string
  readonly parts: readonly RunbookPart[]
}

interface SurveyReader {
  /**
   * Says which survey the function of a loop or choice gets. With `true` it gets a fresh one, and with `last` the most
   * recent one. Omit this field if the function reads only decisions.
   */
  readonly readsSurvey?: true | 'last'
  /** The facts that the function needs. A run does not call it without them. */
  readonly needs?: readonly Fact[]
}

/** Forces a part whose function takes a survey to declare `readsSurvey`. */
type SurveyRequirement<Key extends string> = Required<Pick<SurveyReader, 'readsSurvey'>> | Record<Key, () => unknown>

/**
 * Repeats its parts for each item, and lists the items again after each one. The item's key is part of its tasks' keys.
 */
export interface ForEachPart extends SurveyReader {
  readonly kind: 'forEach'
  readonly id: string
  readonly title: string
  readonly items: (now: Survey) => readonly {
    readonly key: string
    /** Tells apart two items with the same key, which must have different tasks. */
    readonly id?: string
    readonly title: string
    readonly parts: readonly RunbookPart[]
  }[]
  /**
   * Returns every part that an item can have, for a made-up item. These parts never run. kdr reads their ids, so that a
   * team can place its own steps at them.
   */
  readonly sample: () => readonly RunbookPart[]
  /** Set if the loop has no items on most clusters. `kdr show -v` says so. */
  readonly isRare?: true
}

/** The name of the made-up item in the `sample` of a loop. */
export const SAMPLE_NAME = 'NAME'

export interface ChoiceBranch {
  readonly id: string
  /** The condition for this branch, as text. */
  readonly when: string
  /** Set if the branch applies only to ZooKeeper. `kdr show` leaves it out for a KRaft cluster. */
  readonly needsZooKeeper?: true
  readonly parts: readonly RunbookPart[]
}

/**
 * A choice, which takes one of its branches. All branches are declared, so that `kdr show` and a dry run can show them.
 */
export interface ChoicePart extends SurveyReader {
  readonly kind: 'choose'
  readonly id: string
  readonly title: string
  /**
   * Returns the id of the branch to take with the reason, or says why kdr cannot tell. `routine` is set if an earlier
   * task has already shown the reason.
   */
  readonly pick: (
    now: Survey,
  ) => { readonly branch: string; readonly because: string; readonly routine?: boolean } | { readonly unknown: string }
  /**
   * Set if the choice depends only on what the run saw before any change. A dry run then shows only the chosen branch.
   */
  readonly isDecidedEarly?: true
  readonly branches: readonly ChoiceBranch[]
}

export interface WatchedFailure extends Pick<TaskProgress, 'secondFailure' | 'repair'> {
  readonly fatalReason: NonNullable<TaskProgress['fatalReason']>
  /** How long kdr must see the failure before it ends the wait. */
  readonly grace: Millis
}

/** Finds the failures that make the wait of a task hopeless. */
export interface FailureWatch {
  /** What the surveys of the task must also read. */
  readonly listAspects: (step: Task) => readonly SurveyAspect[]
  /** Returns the function that judges each survey of this task. */
  readonly createDetector: (step: Task) => (now: Survey) => WatchedFailure | null
}

/** Finds the failed nodes that keep a restore from going on. See outage.ts. */
export interface OutageWatch {
  /** The watch begins after one of these tasks. Without them, it begins with the first change. */
  readonly after?: readonly string[]
  /** `topics` are those that the run works on, or null for all. */
  readonly find: (
    now: Survey,
    work: { readonly step: Task; readonly topics: readonly string[] | null; readonly stallTimeout: Millis },
  ) => WatchedFailure | null
}

export type RunbookPart = (Task | RunbookPhase | ForEachPart | ChoicePart) & {
  /** The numbered step that it belongs to. Omitted: the same as the part before it. See outline.ts. */
  readonly number?: number
  /** Ends the waits of this part, and of the parts inside it, when something else fails. See watch.ts. */
  readonly watch?: FailureWatch
}

/** The objectives for the first journal entry. If the objective is a period, there is no number of records. */
export const toRpoTargets = ({ rpoRecords, rpoWindow }: RecoveryObjectives) =>
  rpoWindow === undefined
    ? { rpoTargetRecords: rpoRecords, rpoTargetSeconds: null }
    : { rpoTargetRecords: null, rpoTargetSeconds: rpoWindow / 1000 }

export interface Step {
  /** Counts from 1. */
  readonly number: number
  readonly id: string
  readonly title: string
  /** kdr has no task for this step: people do it. */
  readonly byHand?: true
}

/** The numbered steps of a runbook, in order. */
export type Outline = readonly Step[]

/** A list of tasks that the engine can run: a recovery, a restore, a failover or a verification. */
export interface Runbook<Options> {
  readonly id: string
  readonly title: string
  /** The result of a diagnosis for which this runbook is meant. */
  readonly verdict: Verdict
  readonly symptoms: readonly string[]
  readonly objectives: RecoveryObjectives
  /** Aspects that its surveys need in addition to those of every survey. */
  readonly aspects?: readonly SurveyAspect[]
  /** What its surveys ask the platform when a cluster is rebuilt. */
  readonly rebuildQuery?: (options: Options) => RebuildQuery
  /**
   * Returns the topics whose contents the surveys read. null means all topics, and is also returned while they are not
   * known yet.
   */
  readonly topics?: (options: Options) => readonly string[] | null
  /** Adds to each survey what only the operator knows. */
  readonly amendSurvey?: (now: Survey, options: Options) => Survey
  /**
   * Tells whether a recovery that the diagnosis advises is the one that this runbook runs. If this is omitted, kdr does
   * not diagnose the cluster to give advice at the end of the run.
   */
  readonly isOwnRecovery?: (recovery: Recovery, options: Options) => boolean
  /** Names those of these nodes that are still down and need a person, each with its repair. Null if there is none. */
  readonly adviseOnFailedNodes?: (now: Survey, names: readonly string[]) => Message | null
  /** What is left to do after a recovery, if the run knows better than the diagnosis. Otherwise null. */
  readonly adviseAfterRecovery?: (now: Survey, diagnosis: Diagnosis, options: Options) => Message | null
  /** What a person must still change on the platform after a verified recovery. The ending lists it under `To do`. */
  readonly listFollowUps?: (now: Survey) => readonly FollowUp[]
  /** Returns what a person can do if writes are still slow at the end of the run. */
  readonly adviseOnSlowWrites?: (now: Survey, options: Options) => Message | null
  /**
   * True if the run recovers the cluster. Its reported loss then includes that of earlier runs for the same failure.
   */
  readonly joinsIncident?: boolean
  /** True if one answer at a terminal approves all changes of the plan. A change that turns out differently asks again. */
  readonly asksOnce?: boolean
  /** Finds the earlier runs of its incident, for a run that recovers something other than the cluster. */
  readonly findEarlierRuns?: (
    runs: RunStore,
    options: Options,
    search: { readonly target: TargetIdentity; readonly now: Instant; readonly own: string | undefined },
  ) => readonly string[]
  /** True if only a probe can show whether there is anything to recover. A dry run then cannot rule the run out. */
  readonly probesFirst?: boolean
  /** Set if the run may give the cluster another id: the id of the task from which on the cluster keeps its id. */
  readonly replacesClusterIdUntil?: string
  /**
   * Set if the runbook's result depends on what other runs have done, as that of a restore does. It throws if one of
   * them rules out the resume of `run`.
   */
  readonly checkOtherRuns?: (runs: RunStore, target: TargetIdentity, run: string) => void
  /** The run that this one gives up. Such a runbook verifies nothing, and belongs to the incident of that run. */
  readonly abandons?: { readonly run: string; readonly adviseNext: (options: Options) => Message }
  /**
   * Set if the run only prepares a recovery, and so verifies nothing. It returns what the run has achieved and what comes
   * next, or undefined if it has not done its work.
   */
  readonly preparesRecovery?: (options: Options) => { readonly result: string; readonly next: Message } | undefined
  /** Called before each question that lets logs lose their last records. It returns null if no client is affected. */
  readonly warnOfLoss?: (world: ReadWorld, now: Survey | null, logEnds: LogEnds) => Promise<LossWarning | null>
  /**
   * True if the run restores data from a backup. A diagnosis cannot see that a restore is unfinished, so kdr advises a
   * resume instead of asking the diagnosis.
   */
  readonly restoresData?: boolean
  readonly outageWatch?: OutageWatch
  /** The temporary changes of the run that this one abandons. Every ending lists those that are still there. */
  readonly inheritedChanges?: (options: Options) => readonly TemporaryChange[]
  /** The numbered steps, which are the same for all options. */
  readonly outline: Outline
  readonly steps: (options: Options) => readonly RunbookPart[]
}

export const phase = (id: string, title: string, ...parts: readonly RunbookPart[]): RunbookPhase => ({
  kind: 'phase',
  id,
  title,
  parts,
})

export const forEach = (definition: Omit<ForEachPart, 'kind'> & SurveyRequirement<'items'>): ForEachPart => ({
  kind: 'forEach',
  ...definition,
})

export const choose = (definition: Omit<ChoicePart, 'kind'> & SurveyRequirement<'pick'>): ChoicePart => ({
  kind: 'choose',
  ...definition,
})

/** Returns the team's own step behind a part, or undefined if the part is one of kdr's. */
export const getOwnStep = (part: RunbookPart): OwnStep | undefined => ('own' in part ? part.own : undefined)
