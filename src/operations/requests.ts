// Defines what an operation is asked to do. A request has the operator's choices. A `RunPlan` says which run to
// prepare, and comes either from a request or from the journal of a run to resume.

import type { RestoreOptions } from '../backup/restore/options.ts'
import type { AbandonOptions } from '../engine/abandonment.ts'
import type { EventSink } from '../engine/events.ts'
import type { TargetIdentity } from '../model/node.ts'
import type { PairRunKind } from '../model/pair/pair.ts'
import type { SavedSurvey } from '../model/saved-survey.ts'
import type { VolumeDeletion } from '../model/volume-deletion.ts'
import type { RunLock, RunStore, TeamLock } from '../ports/run-store.ts'
import type { RecoveryOptions, Scenario } from '../scenarios/shared/scenario.ts'

/** What every request may have. */
export interface RunRequest {
  readonly dryRun?: boolean | undefined
  /** The id of a run whose lock this run may take. */
  readonly takeOver?: string | undefined
  /** A listener for the events of the run, in addition to its session. */
  readonly onEvent?: EventSink
  /** When a drill broke the cluster, in RFC 3339. */
  readonly faultAt?: string | undefined
}

/** The choices that only some scenarios have, as far as they are plain values. */
export interface ScenarioChoices {
  readonly broker?: number
  readonly ifNeeded?: boolean
  readonly ifStalled?: boolean
  readonly maxStarts?: number
  readonly parallelPods?: boolean
  readonly gone?: readonly (number | string)[]
  readonly goneVolumes?: readonly string[]
  readonly clusterId?: string
}

/** The options of a restore before kdr has chosen its store and its backup. */
export type RestoreChoices = Omit<RestoreOptions, 'store' | 'name'>

export interface RecoveryChoices
  extends ScenarioChoices,
    Partial<Pick<RecoveryOptions, 'schemas' | 'snapshot' | 'data'>> {
  /** The name or path of the backup to rebuild from, or to take the schemas from. Without it, kdr chooses. */
  readonly backup?: string
  /** How a rebuild restores its backup. */
  readonly restore?: RestoreChoices
  /** The absolute paths of the files to rebuild from, instead of the configured ones. */
  readonly deployment?: readonly string[]
}

export interface RecoveryPlan {
  readonly kind: 'recovery'
  readonly scenario: Scenario
  readonly choices: RecoveryChoices
  /** True in a dry run whose surveys show a failure that is only pretended. */
  readonly assumesFailure?: boolean | undefined
  /** The state that a drill has saved just before its fault. It takes the place of those in the backup store. */
  readonly stateBeforeFault?: SavedSurvey | undefined
  /** The backup store that a resumed run was given, if nothing else selects it. */
  readonly store?: string | undefined
  /** The operator confirms at a resume that the Connect workers are stopped. */
  readonly connectStopped?: boolean | undefined
}

export interface RestoreRunPlan {
  readonly kind: 'restore' | 'retention'
  readonly options: RestoreOptions
}

export interface MoveRunPlan {
  readonly kind: 'move'
  readonly move: PairRunKind
  /** The name of the pair, or of one of its clusters. The default is the only pair. */
  readonly pair: string | undefined
  /** Whether a failback replays the stranded records. The default is true. */
  readonly replay?: boolean | undefined
  /** The backup store. If omitted, it is the named one, or the primary's in the configuration. */
  readonly store?: string | null | undefined
}

export interface AbandonPlan {
  readonly kind: 'abandon'
  readonly options: AbandonOptions
  readonly history: KnownRuns
}

export interface KeepVolumesPlan {
  readonly kind: 'keep-volumes'
  readonly deletion: VolumeDeletion
}

export type RunPlan =
  RecoveryPlan | RestoreRunPlan | MoveRunPlan | AbandonPlan | KeepVolumesPlan | { readonly kind: 'verification' }

/** The runs and locks of this machine and of colleagues. */
export interface KnownRuns {
  /** Opening the journal of a shared run for writing copies the run to this machine. */
  readonly store: RunStore
  readonly views: readonly { readonly locks: readonly TeamLock[]; readonly problem: Error | null }[]
  /** Returns who has locked a cluster, looking at both the cluster's own lock and the lock in the backup store. */
  inspectLock(lock: RunLock, target: TargetIdentity): ReturnType<RunLock['inspect']>
}
