// Defines the lessons-learned page of `kdr runs report` as data. Markdown, HTML and JSON all show this data.
import type { StepPosition } from '../engine/outline.ts'
import type { Effect } from '../engine/task.ts'
import type { AchievedObjectives } from '../judgement/run-statistics.ts'
import type { IncidentTime, RunVerdict } from '../model/verdict.ts'
import { formatSeconds, type RunKind } from './journal-summary.ts'

/** Something that happened during the run. `seconds` counts from the start of the run. */
export interface TimelineEntry {
  readonly at: string
  readonly seconds: number
  readonly text: string
  /** For a message to people, the service that carried it, as the text names it. */
  readonly by?: string
  /** The numbered step in which it happened. */
  readonly number?: number
}

export interface ReportDecision {
  readonly at: string
  readonly who: string
  readonly what: string
  /** The reason, or null if the journal has none. */
  readonly why: string | null
  /** The effect of an approved change. `why` then has what the question said about the change. */
  readonly effect?: Effect
  readonly declined?: true
  /** The numbered step in which it was taken. */
  readonly number?: number
}

/** A part of the run on its time line. A phase that went on after a resume has several spans. */
export interface PhaseTime {
  readonly phase: string
  readonly title: string
  readonly spans: readonly { readonly from: number; readonly to: number }[]
}

/** A numbered step on the time line. It has no span if the run did nothing in it, or did not reach it. */
export interface StepTime extends Omit<PhaseTime, 'phase'> {
  readonly number: number
}

export const sumSpanSeconds = (spans: PhaseTime['spans']): number =>
  spans.reduce((sum, { from, to }) => sum + to - from, 0)

export interface ReportSample extends Pick<TimelineEntry, 'at' | 'seconds'> {
  /** How many partitions the run saw; null: none, or an older kdr has not counted them. */
  readonly partitions: number | null
  readonly underReplicated: number | null
  readonly leaderless: number | null
  readonly consumerLag: number | null
  /** The cluster served nothing: no broker ran, or a rebuild had not opened any topic yet. */
  readonly outage: boolean
  /** Set while a rebuild keeps topics closed to clients. */
  readonly closedTopics?: 'all' | 'some'
}

/** The part of the time target that the run has used. */
export interface RtoUsage {
  readonly targetSeconds: number
  /** The recovery time; until the recovery is verified, the time so far. */
  readonly usedSeconds: number
  readonly verified: boolean
  /** The time during which kdr waited for the operator's answers. */
  readonly answersSeconds: number
  /** The time between a crash or a stop and the resume, during which kdr did not run. */
  readonly interruptedSeconds: number
}

export interface ReportLoss {
  readonly targetRecords: number | null
  readonly targetSeconds: number | null
  readonly records: number | null
  readonly seconds: number | null
  /** More may be lost than the run could count. */
  readonly atLeast?: boolean
  /** Nothing proves when the lost period ended. */
  readonly isUpperBound?: true
  /** Writes with acks=1 may be lost without being counted. */
  readonly onlyAcksAll?: true
  /** The partitions whose loss the operator has accepted, or `all`. */
  readonly accepted: readonly string[]
}

/** One topic of `kdr recover topic`. The numbers of records are null unless it has come back. */
export interface ReportTopic {
  readonly topic: string
  readonly restored: number | null
  readonly appended: number | null
  /** The period whose writes are lost. Both times are null if there is none. */
  readonly lostFrom: string | null
  readonly deletedBefore: string | null
  readonly lostAtLeast: number
}

/** One of the runs that the incident has needed. */
export interface ReportRun {
  readonly run: string
  readonly title: string
  readonly startedAt: string
  /** For people: `stopped`, `recovered, time target missed`. */
  readonly result: string
}

export interface IncidentReport {
  readonly schema: 'kdr/report/1'
  readonly run: string
  readonly title: string
  readonly scenario: string | null
  readonly kind: RunKind | null
  readonly cluster: string | null
  readonly platform: string | null
  readonly mode: string | null
  readonly state: 'finished' | 'unfinished' | 'unreadable'
  readonly outcome: string | null
  /** Why the run ended as it did. */
  readonly why: string | null
  readonly verdict: RunVerdict | null
  readonly summary: string
  /** What spoils a good outcome, such as lost records. */
  readonly caveats: readonly string[]
  /** What the journal lacks, and what the page therefore cannot show. */
  readonly missing: readonly string[]
  /** The time of the first alert as the operator gave it, or null if it was not given. */
  readonly detectedAt: string | null
  /** When a drill broke the cluster, or the first node of the incident stopped, if the platform knows it. */
  readonly failedAt: string | null
  /** For a rebuild, when the last broker stopped, if the platform knows it. */
  readonly diedAt: string | null
  readonly incidentTime: IncidentTime | null
  /** All runs of the incident with this one, oldest first. */
  readonly runs: readonly ReportRun[]
  readonly startedAt: string | null
  readonly resolvedAt: string | null
  /** How much of the time target the run has used. */
  readonly budget: RtoUsage | null
  readonly loss: ReportLoss | null
  /** Earlier runs and drills of this scenario on this machine. */
  readonly earlier: { readonly runs: AchievedObjectives; readonly drills: AchievedObjectives } | null
  readonly timeline: readonly TimelineEntry[]
  readonly phases: readonly PhaseTime[]
  /** Empty for the journal of an older kdr. */
  readonly steps: readonly StepTime[]
  /** The step at which the run ended early, or its journal ends; null: none. */
  readonly stoppedAt: StepPosition | null
  readonly samples: readonly ReportSample[]
  /** Set for the recovery of topics. */
  readonly topics?: readonly ReportTopic[]
  readonly cause: {
    readonly text: string | null
    readonly evidence: readonly string[]
    readonly files: readonly string[]
  }
  readonly factors: readonly string[]
  readonly detectionGaps: readonly string[]
  readonly decisions: readonly ReportDecision[]
  readonly actions: {
    readonly immediate: readonly string[]
    readonly process: readonly string[]
    readonly monitoring: readonly string[]
  }
  readonly prevention: {
    readonly infrastructure: readonly string[]
    readonly automation: readonly string[]
    readonly training: readonly string[]
  }
}

/**
 * Lists where the time went. It goes by numbered steps, or by phases if an older kdr began the run, because a part of
 * the journal then has no numbers.
 */
export const listTimedParts = ({ steps, phases }: Pick<IncidentReport, 'steps' | 'phases'>) => {
  const findStart = (parts: readonly Pick<PhaseTime, 'spans'>[]) =>
    Math.min(...parts.flatMap(({ spans }) => spans.map(({ from }) => from)))
  const isNumbered = steps.some(({ spans }) => spans.length > 0) && findStart(steps) <= findStart(phases)
  return isNumbered
    ? { kind: 'step', parts: steps.map(({ number, title, spans }) => ({ title: `${number}. ${title}`, spans })) }
    : { kind: 'phase', parts: phases }
}

/** Formats the total time of these spans. A step without a span is "not run", which differs from a short one. */
export const formatSpans = (spans: PhaseTime['spans']): string =>
  spans.length === 0 ? 'not run' : formatSeconds(sumSpanSeconds(spans))
