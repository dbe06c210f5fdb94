// Defines the events of a run, which form one stream. The journal stores the durable ones, renderers show all of them,
// and every report is derived from them. `docs/reference/json.md` documents what scripts may rely on.
//
// Fields that "an older kdr does not write" are missing from the journals of earlier releases. old-journals.ts adds
// those that it can derive.

import type { Advice, AdviceRecord } from '../model/advice.ts'
import type { EscalationPercent, PageCause } from '../model/escalation.ts'
import type { Evidence, GoodNews, PlainWord } from '../model/evidence.ts'
import type { PlatformLocation } from '../model/location.ts'
import type { LossFinding } from '../model/loss.ts'
import type { PlatformKind } from '../model/node.ts'
import type { OwnStepOutline, OwnStepProcess } from '../model/own-steps.ts'
import type { FollowUp, OpenedNames, RunVerdict, TaskFindings } from '../model/verdict.ts'
import type { StepPosition } from './outline.ts'
import type { Effect, LossWarning, PossibleLosses, Step, TaskPreview } from './task.ts'

export type BadOutcome = 'unverified' | 'declined' | 'refused' | 'stopped' | 'failed' | 'unknown'
/**
 * The outcome of a run of the engine. `recovered` can be claimed only with evidence of what the verification examined.
 * `abandoned` means that the run has closed another one, and says nothing about the cluster.
 */
export type RunOutcome = GoodNews<'recovered'> | 'abandoned' | BadOutcome
/**
 * The outcome in a journal. Some commands keep a journal without recovering anything: `kdr escalate` ends as
 * `delivered`, and a prune of backups as `finished`. The outcome `ended` says nothing about the result.
 */
export type JournalOutcome = RunOutcome | GoodNews<'delivered'> | GoodNews<'finished'> | 'ended'
export type RunMode = 'interactive' | 'scripted' | 'dry-run' | 'drill'

export interface RunActor {
  readonly user: string
  readonly host: string
  readonly pid: number
}

/** A gate is the question before a task changes something. Without a terminal, its `flags` must be given instead. */
export interface Gate {
  readonly effect: Effect
  readonly ask: 'yes' | 'type'
  /** The text to type; `y` for `yes`. */
  readonly challenge: string
  /** Before a loss: the most records that can be lost, if kdr knows a limit. */
  readonly maxRecords?: number
  /** The run can continue without this task. Without a terminal, the task is left out unless flags grant it. */
  readonly optional?: true
  /** True for a task that is done by hand. The answer then confirms that the operator has done it. */
  readonly manual?: true
  /** The exact text shown above the question. */
  readonly text: readonly string[]
  /** Before a loss: the line of `text` that says what will be lost. The screen begins with it. */
  readonly loss?: string
  /** Before a loss that `text` sums up by topic: what each partition may lose. */
  readonly details?: PossibleLosses['details']
  /** True if the lines of `text` after the first describe only the usual outcome of such a change, and no risk. */
  readonly routine?: true
  /** The flags that answer the question, as the operator types them. */
  readonly flags: readonly string[]
  /** The equivalent commands, for an operator who asks what the task does. */
  readonly commands?: readonly string[]
  /** Names of the guards that have checked the task and do not refuse it. */
  readonly passed?: readonly string[]
  /**
   * If `--accept-loss all` is among the flags: the partitions that it covers, by topic, for example `orders:0-2`.
   * Naming each of them also grants it.
   */
  readonly losses?: readonly string[]
  /** For a loss: the consumer groups that it affects or may affect. Omitted if kdr has read all, and none is affected. */
  readonly groups?: LossWarning['groups']
}

/** What answers a gate without a terminal: the values that the flags of these names must have. */
export interface GateRequirements {
  readonly allow?: Effect | undefined
  readonly confirm?: string | undefined
  readonly unfenced?: string | undefined
  /** No grant meets this. The operator has to begin a run that names this broker, without `--if-needed`. */
  readonly broker?: number | undefined
  /** Partitions such as `orders-3`, or `all`. */
  readonly acceptLoss?: readonly string[] | undefined
  /** The id of a team's own step, for `--step ID=done`. */
  readonly doneByHand?: string | undefined
}

/** A gate that this process asks. One from the journal of an older kdr has only `flags`. */
export interface AskedGate extends Gate {
  readonly requires: GateRequirements
}

interface TaskEventFields {
  readonly step: string
  /** The task id, with the key of the forEach item if there is one: unique within a run. */
  readonly key: string
  /** The title of the task. An older kdr writes it only into results, or not at all. */
  readonly title?: string
  /** The numbered step that the task belongs to. An older kdr does not write it. */
  readonly number?: number
}

/** The numbered steps of a runbook, in order. The list is the same whatever the cluster needs. */
type StepTitles = readonly Pick<Step, 'number' | 'title' | 'byHand'>[]

/** The fields of an event about a page, which is a message to a person on call. `by` names the channel. */
interface PageEventFields {
  readonly role: string
  readonly by: string
  readonly cause: PageCause
  /**
   * The key of the alert that the message opens, or the keys of those that it resolves. An older kdr writes neither.
   */
  readonly alert?: string
  readonly resolves?: readonly string[]
}

/** An entry that is hash-chained and synced to disk before the thing that it announces happens. */
export type JournalEntry = DurableEntry<JournalOutcome>

export interface DownNode {
  readonly member: string
  /** True if the node is paused, or runs without serving. */
  readonly hasProcess: boolean
  /** When its process started. Without a process: when the last one ended, unless its start had failed. */
  readonly since: string | null
  /** When its present or last process started, if that one has shown that the node works. After 0.11.0. */
  readonly workedFrom?: string
  /** In a crash loop: the earliest time at which the platform shows it down. */
  readonly failingSince?: string
  /** For a pod that has restarted: how often since its creation, and how long its last process lasted. */
  readonly restarts?: { readonly count: number; readonly since: string; readonly lastSeconds: number }
}

export type RunStarted = Extract<JournalEntry, { readonly type: 'run.started' }>

/** An entry as it is read back or shown. Its outcome is a plain string, which needs no evidence. */
export type StoredJournalEntry = DurableEntry<PlainWord<JournalOutcome>>

type DurableEntry<Word> =
  | {
      readonly type: 'run.started'
      readonly schema: 'kdr/events/1'
      /** The `BUILD_VERSION` of the kdr that began the run. kdr 0.10.0 and older do not write it. */
      readonly kdrVersion?: string
      readonly run: string
      readonly scenario: string
      readonly title: string
      readonly cluster: string
      /** `store`: the run needs only a backup store and no cluster. */
      readonly platform: PlatformKind | 'store'
      readonly identity: string
      /** As in `TargetIdentity`. An older kdr writes neither. */
      readonly location?: PlatformLocation
      readonly pairLocations?: Readonly<Record<string, PlatformLocation>>
      readonly options: unknown
      readonly mode: RunMode
      readonly actor: RunActor
      readonly rtoTargetSeconds: number
      /** The most records that may be lost, or null if the objective is a period. */
      readonly rpoTargetRecords: number | null
      /** The length of the period whose records may be lost. An older kdr does not write it. */
      readonly rpoTargetSeconds?: number | null
      /** When a drill broke the cluster, in RFC 3339. */
      readonly faultAt?: string
      readonly pastRunsSeconds: readonly number[]
      /** The fencing token of the run's lock. */
      readonly fence: number
      readonly planDigest: string
      /** The configuration file of the run, for a resume; omitted if there was none. */
      readonly config?: string
      /** The flags that name the cluster, for a resume; omitted if its name is enough. */
      readonly clusterFlags?: readonly string[]
      /** The words after `kdr` that began the run, without the flags that approve. An older kdr does not write it. */
      readonly command?: readonly string[]
      /** The team's own steps; omitted if the run has none. */
      readonly ownSteps?: readonly OwnStepOutline[]
      /** The other runs of its incident, oldest first. Only the recovery of a cluster has it. */
      readonly earlierRuns?: readonly string[]
      /** The backup store that gets a copy of the journal; omitted if there is none. */
      readonly sharedIn?: string
      /** An older kdr does not write it. */
      readonly outline?: StepTitles
    }
  | {
      readonly type: 'run.resumed'
      readonly kdrVersion?: string
      readonly location?: PlatformLocation
      readonly pairLocations?: Readonly<Record<string, PlatformLocation>>
      readonly mode: RunMode
      readonly actor: RunActor
      /** The fencing token of the lock that the resume has taken. */
      readonly fence: number
      readonly reason: string | null
      /** The journal so far came from the backup store. `incomplete`: the run may have done more than it shows. */
      readonly copy?: 'complete' | 'incomplete'
      readonly earlierRuns?: readonly string[]
      readonly sharedIn?: string
      /** Repeated here, because an older kdr may have begun the run. */
      readonly outline?: StepTitles
    }
  | { readonly type: 'phase.started'; readonly phase: string; readonly title: string }
  | { readonly type: 'phase.finished'; readonly phase: string; readonly seconds: number }
  | {
      readonly type: 'choice.made'
      readonly choose: string
      readonly title?: string
      readonly branch: string
      /** True if the result of an earlier task has already shown the reason, so that the screen need not repeat it. */
      readonly routine?: boolean
      readonly because: string
      readonly number?: number
    }
  | (TaskEventFields & { readonly type: 'gate.asked'; readonly gate: Gate })
  | (TaskEventFields & {
      readonly type: 'gate.answered'
      readonly approved: boolean
      readonly by: 'operator' | 'grant' | 'drill'
      readonly answer: string
    })
  | (TaskEventFields & {
      readonly type: 'guard.refused'
      readonly guard: string
      readonly because: string
      readonly protects: readonly string[]
      readonly forced: boolean
      /** In a dry run: the guard needs facts that exist only after the earlier changes, so it has no result yet. */
      readonly undecided?: true
    })
  | (TaskEventFields & {
      readonly type: 'step.intent'
      readonly effect: Effect
      readonly target: unknown
      readonly preview: TaskPreview
      readonly optional?: true
      readonly startsNode?: string
    })
  | (TaskEventFields & { readonly type: 'step.acted'; readonly process?: OwnStepProcess; readonly receipt?: unknown })
  | (TaskEventFields & {
      readonly type: 'step.settled'
      readonly effect: Effect
      readonly target: unknown
      readonly detail: string
      readonly seconds: number
      readonly proves: 'recovery' | 'stability' | null
      /** The length of the period whose records are lost, if the task measures it; null: not known. */
      readonly lossSeconds?: number | null
      readonly loss?: LossFinding
      /** The task has found nothing that the operator must know. */
      readonly routine?: boolean
      /** A routine result that is a passed check. Any other one says only that the task has found no work. */
      readonly passed?: true
      /** The result is bad news, although the run continues. */
      readonly warning?: true
      /** The result as a line that needs no title. */
      readonly brief?: string
      readonly opened?: OpenedNames
    } & TaskFindings)
  | (TaskEventFields & {
      readonly type: 'step.nothing'
      readonly why: string
      readonly declined?: true
      /** The task may have had work, which kdr could not do. */
      readonly warning?: true
      /**
       * In a dry run: the task has judged the state that is predicted after the earlier changes, not the present one.
       */
      readonly projected?: true
    })
  | (TaskEventFields & {
      readonly type: 'step.failed'
      readonly why: string
      readonly hint: string | null
      readonly kind: 'blocked' | 'refused' | 'unknown' | 'failed' | 'deadline'
      readonly requiredNode?: string
    })
  | (TaskEventFields & { readonly type: 'step.skipped'; readonly reason: string })
  | (TaskEventFields & {
      readonly type: 'failure.answered'
      readonly choice: 'retry' | 'look' | 'done' | 'skip' | 'stop'
      readonly by: 'operator' | 'policy'
    })
  /**
   * A loss is journalled as soon as it is found, because the next start of a broker may overwrite the proof. The entry
   * replaces the last one with the same `witness`.
   */
  | { readonly type: 'loss.found'; readonly loss: LossFinding }
  /** The logs on the disks, read outside a decision. The loss of the incident is measured against them too. */
  | { readonly type: 'baseline.kept'; readonly target: unknown }
  /** Written before the run raises a registry's id counter to this id, or restores schemas with ids up to it. */
  | { readonly type: 'schema-ids.reserved'; readonly highestId: number; readonly contexts: readonly string[] }
  /** A part of the target of a task that Kafka has accepted, while the rest may still fail. */
  | { readonly type: 'change.confirmed'; readonly task: string; readonly target: unknown }
  /** A rehearsal has found work that a later task will ask of the operator. It comes before the first question. */
  | { readonly type: 'todo.foreseen'; readonly followUps: readonly FollowUp[] }
  | { readonly type: 'evidence.kept'; readonly file: string; readonly sha256: string }
  /**
   * `patience` warns that saving the cluster's state may take long, and `no-survey` says that it could not be saved.
   * `routine`: every run of its kind has this note.
   */
  | { readonly type: 'note'; readonly text: string; readonly kind?: 'patience' | 'no-survey'; readonly routine?: true }
  /** kdr calls people: written before the message leaves. */
  | (PageEventFields & { readonly type: 'page.begun'; readonly text: string })
  /** `why` a message was not delivered; null: the service has accepted it. */
  | (PageEventFields & { readonly type: 'page.ended'; readonly delivered: boolean; readonly why: string | null })
  /** Written when the cluster's numbers have changed. A number is null if it is unknown, or the run did not read it. */
  | {
      readonly type: 'cluster.sampled'
      /** Kafka's cluster id, once the run knows it. A resume demands the same one. An older kdr does not write it. */
      readonly clusterId?: string
      /** How many partitions the next two numbers are about. An older kdr does not write it. */
      readonly partitions?: number | null
      readonly underReplicated: number | null
      readonly leaderless: number | null
      /** Records that consumer groups have not read yet. */
      readonly consumerLag: number | null
      /** The platform runs no broker. An older kdr does not write it. */
      readonly outage?: boolean
      /** In the first sample of a process: when each stopped node ended, by name, as far as the platform knows it. */
      readonly stoppedAt?: Readonly<Record<string, string>>
      /** With `stoppedAt`, except in 0.7.0: the nodes that are down, and whose time of failure is not known. */
      readonly untimed?: readonly string[]
      /** In the first sample of a process, after 0.8.0: the nodes that do not run, do not serve, or keep crashing. */
      readonly down?: readonly DownNode[]
    }
  /** Written once for each percentage of the RTO at which kdr escalates. The time is measured like `rtoSeconds`. */
  | {
      readonly type: 'rto.used'
      readonly percent: EscalationPercent
      readonly elapsedSeconds: number
      readonly rtoTargetSeconds: number
      /** The length of the period whose records are lost, as far as a task has reported it; null: none has. */
      readonly rpoSeconds: number | null
      readonly rpoTargetSeconds: number | null
    }
  | {
      readonly type: 'run.finished'
      readonly run: string
      readonly outcome: Word
      /** The evidence that the verification examined to reach a good outcome. An older kdr does not write it. */
      readonly examined?: Pick<Evidence, 'what' | 'count'> | null
      readonly exitCode: number
      readonly verdict: RunVerdict
      readonly rtoSeconds: number | null
      readonly rpoRecords: number | null
      /** An older kdr does not write these two. */
      readonly rpoSeconds?: number | null
      readonly lossAccepted?: readonly string[]
      readonly why: string
      readonly hint: string | null
      /** The hint as data. */
      readonly advice: AdviceRecord | null
      /** The numbered step at which the run ended early. Omitted if it reached its end, or did not begin a step. */
      readonly stoppedAt?: StepPosition
    }
  /** After the end of a drill's run: what the drill found with its own ledger. `problems` is empty if it passed. */
  | {
      readonly type: 'drill.scored'
      readonly acknowledged: number
      readonly lost: number
      readonly problems: readonly string[]
    }

/** Entries that are shown but not journalled. */
export type TransientEntry =
  | (TaskEventFields & {
      readonly type: 'step.started'
      readonly title: string
      readonly why: string
      readonly effect: Effect
      /** An earlier process of the run has passed the task, so it may have no further event. */
      readonly passedBefore?: true
    })
  | (TaskEventFields & {
      readonly type: 'step.preview'
      readonly preview: TaskPreview
      readonly effect: Effect
      readonly projected: boolean
      /** The task only reads, and has found nothing that the operator must know. */
      readonly routine?: true
    })
  /** At a terminal: the changes that are left. It comes before the first question, and when the plan has changed. */
  | {
      readonly type: 'plan.made'
      readonly done: number
      readonly changes: readonly {
        readonly key: string
        readonly effect: Effect
        readonly sentence: string
        readonly number?: number
      }[]
      readonly endsAt: string | null
    }
  | (TaskEventFields & {
      readonly type: 'step.progress'
      readonly detail: string
      readonly done: number | null
      readonly total: number | null
      readonly unit: string | null
      readonly elapsedSeconds: number
      readonly remainingSeconds: number | null
      readonly deadlineSeconds: number
      /** The detail quotes the log of a node, and changes with every poll. */
      readonly activity?: true
    })
  /** A dry run did not execute the task; `gate` is the gate that it would have opened. */
  | (TaskEventFields & {
      readonly type: 'step.withheld'
      readonly gate: AskedGate | null
      readonly evaluated: boolean
      readonly why: string
      /** The task would wait or save files, and nothing stands in its way. */
      readonly routine?: true
    })
  | {
      readonly type: 'choice.previewed'
      readonly choose: string
      readonly title: string
      readonly branch: string
      readonly when: string
      readonly number?: number
    }

/**
 * An entry as the code passes it to the journal. Its texts may still be `Advice` objects with commands inside, which
 * the journal turns into plain strings.
 */
export type Unspelt<Entry> = {
  [Key in keyof Entry]: Key extends 'hint' | 'why' | 'text' | 'detail' | 'brief' ? Entry[Key] | Advice : Entry[Key]
}

export interface EntryCommands {
  /** The commands in the texts of the entry, if it has any. The journals of kdr 0.11.0 and older lack them. */
  readonly lines?: readonly string[]
}

/** `at` is RFC 3339 UTC; `elapsedSeconds` counts from the start of the run. */
export type RunEvent = (StoredJournalEntry | TransientEntry) & EntryCommands & { readonly at: string }
export type EventSink = (event: RunEvent) => void
