// Defines the interfaces between a run and its operator: questions, failures, interrupts and results. The CLI
// implements them with a terminal or with flags, and the engine does not know which. This file also lists the
// dependencies that a real run and a rehearsal (a dry run, which changes nothing) need.

import type { ExitName } from '../errors.ts'
import type { AdviceRecord } from '../model/advice.ts'
import type { CommandSelection } from '../model/kdr-command.ts'
import type { Diagnosis, ProbeResults, Survey } from '../model/survey.ts'
import type { FollowUp, RunVerdict, SignalName } from '../model/verdict.ts'
import type { JournalSource, RunLock, RunSharing, RunStore } from '../ports/run-store.ts'
import type { Notifier, OwnStepExecutor } from '../ports/services.ts'
import type { IncidentLog, ReadPorts, SchemaIdStores, WritePorts } from '../ports/world.ts'
import type { SurveyTaker } from '../survey/observe.ts'
import type { Millis } from '../units.ts'
import type { AskedGate, EventSink, GateRequirements, RunActor, RunMode, RunOutcome } from './events.ts'
import type { IncidentSources } from './incident.ts'
import type { StepPosition } from './outline.ts'
import type { OwnStepSet } from './own-steps/placement.ts'
import type { Redactor } from './redact.ts'
import type { Effect, Runbook } from './task.ts'

export interface GateAnswer {
  readonly approved: boolean
  readonly by: 'operator' | 'grant' | 'drill'
  /** The text that the operator typed, or the flags that gave the approval. */
  readonly answer: string
}

/** A change that the run will make, with the question that kdr will ask before it. */
export interface PlannedChange {
  readonly key: string
  readonly sentence: string
  readonly gate: AskedGate
  /** The numbered step that makes the change. Every change of a plan has it. */
  readonly number?: number
}

/** The plan of a run, which is the list of the changes that it has yet to make. */
export interface ChangePlan {
  /** How many changes came before these, also in earlier processes of the run. */
  readonly done: number
  readonly changes: readonly PlannedChange[]
  /** The reason why kdr cannot plan to the end of the run yet, or null if it can. */
  readonly endsAt: string | null
  /** What the operator must do before these changes. */
  readonly needs?: readonly FollowUp[]
  /** Set if one answer at a terminal approves the changes that the run needs. */
  readonly asksOnce?: boolean
  /** The version of the plan, counted from 1. It grows whenever the list of changes turns out differently. */
  readonly revision: number
}

/**
 * Gets the approval for a change. Without a terminal, `ask` throws `approval-missing` (exit 4) if a flag is missing.
 */
export interface Approver {
  ask(gate: AskedGate, signal: AbortSignal, plan?: ChangePlan): Promise<GateAnswer>
  /**
   * Lists the approval flags that these gates need and the operator has not given. Only an approver without a terminal
   * has this function, so the engine also uses it to tell that there is no terminal.
   */
  readonly missingFlags?: (gates: readonly AskedGate[]) => readonly GateRequirements[]
  /** Set by an approver at a terminal. `ask` then gets the plan, whose first change is the one that it asks about. */
  readonly needsPlan?: true
}

/** Describes a failed task to the operator, who chooses what happens next. */
export interface FailurePrompt {
  readonly key: string
  readonly title: string
  readonly why: string
  readonly hint: string | null
  /** Choices that make sense here, in the order in which to offer them. */
  readonly choices: readonly FailureChoice['choice'][]
  /** Set for a step that the team has added in its configuration. kdr cannot check what such a step has done. */
  readonly own?: true
}

/**
 * The answer after a failed task. `retry` repeats the action, and `look` only checks the cluster again. `done` says
 * that the operator has done a team's own step by hand.
 */
export type FailureChoice =
  { readonly choice: 'retry' | 'look' | 'done' | 'stop' } | { readonly choice: 'skip'; readonly reason: string }

/** Decides what to do after a failed task. Without an operator, the policy is to stop. */
export interface FailureHandler {
  readonly by: 'operator' | 'policy'
  choose(failure: FailurePrompt, signal: AbortSignal): Promise<FailureChoice>
}

/** Reports the first Ctrl-C, SIGTERM or SIGHUP. The run then finishes its current change, journals it, and stops. */
export interface InterruptSource {
  readonly signal: AbortSignal
  cause(): SignalName | null
}

/** The approvals that flags have given to a run without a terminal. */
export interface ApprovalGrants {
  /** The kinds of change that are approved, from `--allow restart,change,…`. */
  readonly allow: readonly Effect[]
  /** The cluster's name from `--confirm`, which stopping, deleting and losing data require. */
  readonly confirm: string | null
  /** The partitions whose loss `--accept-loss` accepts, such as `orders-3`. `all` means every partition of a backup. */
  readonly acceptLoss: readonly string[]
  /**
   * The cluster's name from `--unfenced`, which lets a failover go on although clients may still write to that cluster.
   */
  readonly unfenced?: string | undefined
}

/** The operator's command line, after `kdr`. */
export interface TypedCommand {
  /** The words of the command, without the flags that approve. */
  readonly words: readonly string[]
  /** The flags that approve, each with its value, in the same form as in `Gate.flags`. */
  readonly grants: readonly string[]
}

/** The dependencies of a rehearsal, which goes through the tasks of a run without changing anything. */
export interface RehearsalDeps<Options> {
  /**
   * True for `--dry-run`, whose ending the operator reads. If it is refused, kdr diagnoses the cluster to give advice.
   */
  readonly isDryRun?: boolean
  /**
   * True for `--assume-failure`: the surveys show a failure that is only pretended. A task that refuses is then shown
   * as part of the preview, and does not fail the command.
   */
  readonly assumesFailure?: boolean
  /** Shows the assumed failure as if the other roles of the failed nodes still worked. */
  readonly observeWithOneRole?: SurveyTaker | undefined
  /**
   * The place where the real run records lost records, if this rehearsal is made for one. The rehearsal may find a loss
   * and then stop that run, and the finding must not get lost.
   */
  readonly incident?: IncidentLog | undefined
  /** The journals that tasks may read. A real run supplies them itself. */
  readonly history?: JournalSource | undefined
  readonly scenario: Runbook<Options>
  readonly options: Options
  /** The interfaces through which kdr reads Kafka, the platform and the clock. */
  readonly ports: ReadPorts
  /** Takes a survey. */
  readonly observe: SurveyTaker
  /** Finds the disaster that a survey shows. */
  readonly diagnose: (now: Survey) => Diagnosis
  /** The operation `diagnose`, which also reads the backup store and the log starts. */
  readonly diagnoseWithStore?: (now: Survey) => Promise<Diagnosis>
  readonly events: EventSink
  readonly interrupt: InterruptSource
  /** Hides secrets in all text that leaves the engine. */
  readonly redact: Redactor
  /** The flags that select the cluster. They are added to every kdr command that the engine advises. */
  readonly selection?: CommandSelection | undefined
  /** The operator's command line. It is omitted if no command line has started the run. */
  readonly typed?: TypedCommand | undefined
  readonly actor: RunActor
  /** Guards that are forced by name: `--force=G1`. */
  readonly force: readonly string[]
  /** The steps that the team has added to this run in its configuration. */
  readonly ownSteps?: OwnStepSet
}

/** The dependencies of a real run: those of a rehearsal, and everything that is needed to act and to ask. */
export interface RunDeps<Options> extends RehearsalDeps<Options> {
  readonly write: WritePorts
  readonly store: RunStore
  /** Where to find earlier runs for the same failure. If this is omitted, kdr looks only in `store`. */
  readonly incidentSources?: IncidentSources
  /** When a drill broke the cluster, in RFC 3339. */
  readonly faultAt?: string | undefined
  /** Finds the restore of this cluster that waits for a resume. A recovery of its servers advises that at its end. */
  readonly findWaitingRestore?: (now: Survey) => string | null
  readonly lock: RunLock
  /**
   * Copies the journal to the backup store, so that colleagues can see the run and take it over. Its signal `lost`
   * reports such a take-over, and the caller must then abort `interrupt` too.
   */
  readonly sharing?: RunSharing
  readonly schemaIdStores?: SchemaIdStores
  /** Calls people while the run goes on; omitted if no escalation is configured. */
  readonly notifier?: Notifier | null
  /** Runs the commands and requests of the team's own steps. It is required if `ownSteps` has any. */
  readonly ownStepExecutor?: OwnStepExecutor
  readonly approver: Approver
  readonly failureHandler: FailureHandler
  readonly mode: Exclude<RunMode, 'dry-run'>
  /** The id of a run whose lock this run may take, from `--take-over`. */
  readonly takeOver: string | null
  /** The configuration file that describes the cluster, or null if none was needed. */
  readonly config?: string | null
  /** The flags that name a cluster without a configuration. */
  readonly clusterFlags?: readonly string[] | undefined
  /** The operator's reason for the run, for the journal. */
  readonly reason?: string | null
  /**
   * Returns the current state of the cluster as text, and throws if it cannot be read. The run saves this text before
   * its first task, so that losses can later be counted against it. If omitted, nothing is saved.
   */
  readonly baseline?: (signal: AbortSignal) => Promise<string>
  /**
   * The value of `--timeout`, which limits one survey. The test with real records and the verification also wait longer
   * by it.
   */
  readonly timeout?: Millis | undefined
  /** How long the run waits for a missed answer, if not for 5 min. */
  readonly stallTimeout?: Millis | undefined
  /** Recovery times of earlier runs of this scenario on this target, in seconds. */
  readonly pastRunsSeconds: readonly number[]
  /** How often a waiting task checks, and how often it reports that it still waits. */
  readonly pace: { readonly poll: Millis; readonly heartbeat: Millis }
}

export interface RunResult {
  readonly run: string
  readonly outcome: RunOutcome
  readonly exit: ExitName
  readonly verdict: RunVerdict
  readonly rtoSeconds: number | null
  readonly rpoRecords: number | null
  /** The length of the period whose records were lost, or null if it is not known. */
  readonly rpoSeconds: number | null
  /** The partitions whose loss the operator has accepted. `all` stands for every partition of the backup. */
  readonly lossAccepted: readonly string[]
  readonly why: string
  readonly hint: string | null
  /** What to do next, with the commands as data. `hint` has this advice as text. */
  readonly advice?: AdviceRecord | null
  /** The numbered step at which the run ended early. */
  readonly stoppedAt?: StepPosition
  /** The last survey that the run took. */
  readonly survey: Survey | null
  /** The results of the run's probes, such as the test with real records. */
  readonly finding: ProbeResults
  /** The questions that were asked, or that a rehearsal would ask, each with the number of its step. */
  readonly gates: readonly (AskedGate & { readonly number?: number })[]
}
