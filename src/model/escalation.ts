// The escalation levels, which say who is paged during an incident, and the message that they get.

/**
 * The reason why kdr pages someone:
 * - `time`: the recovery has used a share of its time target.
 * - `waiting`: a question has stayed unanswered.
 * - `unknown`: the run has ended with an unknown outcome.
 * - `over`: the run has ended with a verified recovery, or has ended the incident.
 * - `unresolved`: the run has ended without one.
 * - `asked` and `test`: a person has run `kdr escalate`, in earnest or as a test.
 */
export type PageCause = 'time' | 'waiting' | 'unknown' | 'over' | 'unresolved' | 'asked' | 'test'

/** The message as JSON, for webhooks and commands; docs/reference/json.md describes it. */
export interface PageMessage {
  readonly schema: 'kdr/page/1'
  readonly cause: PageCause
  /** A sentence for a person who was asleep a moment ago. */
  readonly text: string
  readonly cluster: string
  /** The id of the run, or null if none has begun. */
  readonly run: string | null
  /** The title of the recovery. */
  readonly title: string | null
  /** Percent of the time target that is used, if that is the cause. */
  readonly percent: number | null
  /** The outcome of the run, if its end is the cause. */
  readonly outcome: string | null
  /** The key of the alert that this message opens; null: it resolves alerts. */
  readonly alert: string | null
  /** The keys of the alerts that this message resolves. */
  readonly resolves: readonly string[]
  /** Where kdr runs, and for whom. */
  readonly by: string
  /** RFC 3339, UTC. */
  readonly at: string
}

/** An alert that kdr has opened by paging one level. */
export interface OpenedAlert {
  readonly key: string
  readonly role: string
}

/**
 * Builds the key of an alert, which is PagerDuty's `dedup_key` and Opsgenie's `alias`. `number` counts the alerts of a
 * run from 1.
 */
export const formatAlertKey = (run: string, number: number): string => `kdr-${run}-${number}`

/** The percentages of a recovery's time target at which kdr can page a level. */
export const ESCALATION_PERCENTS = [50, 80, 100] as const
export type EscalationPercent = (typeof ESCALATION_PERCENTS)[number]

/** One level of the escalation: the people with the same role, and when and how kdr pages them. */
export interface EscalationLevel {
  readonly role: string
  /** For people to read: addresses and numbers. */
  readonly contacts: readonly string[]
  /** kdr calls this level when a recovery has used this much of its time target. */
  readonly at: EscalationPercent
  /** How kdr calls, for people to read: `Slack`, `email to a@example.com`. */
  readonly channels: readonly string[]
}
