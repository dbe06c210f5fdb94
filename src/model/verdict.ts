// Defines the verdict of a run, which is its final judgement as data: what was lost, what was not brought back, and
// what people still have to do. Steps report facts, and the engine judges them once and journals the result. Screens
// and reports only display it.

import { compact, joinTruncated } from '../collections.ts'
import type { DescribedChange } from './left-changes.ts'
import type { Loss } from './loss.ts'

/** Something that a recovery did not bring back. */
export interface Shortfall {
  /** `doubt`: it is back, but may not be as it was. */
  readonly kind: 'backup-gap' | 'records-lost' | 'not-restored' | 'inconsistent' | 'doubt'
  readonly what: string
  /** At least this many records are lost by it; null: they were not counted. */
  readonly records: number | null
  /** True if it does not make the run incomplete: the operator has accepted it, or the RPO judges it. */
  readonly accepted: boolean
}

interface ReportedShortfall extends Shortfall {
  /** The arguments after `kdr` that bring it back. Omitted if kdr knows no such command. */
  readonly repair?: readonly string[]
}

export const shortfall = (
  kind: Shortfall['kind'],
  what: string,
  { records = null, accepted = false }: Partial<Pick<Shortfall, 'records' | 'accepted'>> = {},
): Shortfall => ({ kind, what, records, accepted })

/** How much of its subject a step has examined. */
export interface Coverage {
  readonly extent: 'all' | 'sample' | 'nothing'
  /** The subject: `the restored records`. */
  readonly what: string
}

export const UNFINISHED_WATCH: Coverage = {
  extent: 'nothing',
  what: 'whether the cluster stays healthy (the watch was not finished)',
}

/** Topics and consumer groups that clients may use from now on. */
export interface OpenedNames {
  readonly topics: readonly string[]
  readonly groups: readonly string[]
}

/** The moment `at` which a restore has opened these topics and groups to clients. */
export interface Opening extends OpenedNames {
  /** RFC 3339. */
  readonly at: string
}

/** The offset of a consumer group that is beyond the point at which a log lost its end. Offsets are decimal texts. */
export interface OffsetPastLoss {
  readonly topic: string
  readonly partition: number
  readonly committed: string
  readonly logEnd: string
}

/** What a later repair must know of such an offset. An older kdr has not recorded it. */
export interface OffsetEvidence {
  readonly topicId: string | null
  /** The leader epoch with which the offset was committed, or -1. */
  readonly leaderEpoch: number
  /** The partition's leader has proved that the group skips records. */
  readonly certain: boolean
  /** If false, `logEnd` is only the present end of the log, which may have been cut at a lower offset. */
  readonly cutKnown: boolean
}

/** Something that a person has to do after the run. */
export interface FollowUp<Command = string> extends Partial<OpenedNames> {
  /** Says what to do. The topics and groups that it applies to are in their own fields. */
  readonly text: string
  readonly command: Command | null
  /** Set for the items of the list of what the clients need after a restore, a loss or a slow broker. */
  readonly kind?:
    | 'stop-connect'
    | 'stop-clients'
    | 'empty-streams-state'
    | 'restart-clients'
    | 'start-connect'
    | 'start-consumers'
    | 'check-dropped-records'
    | 'lift-fence'
    | 'set-groups-back'
    | 'reset-offsets'
    | 'check-groups'
    | 'repair-slow-broker'
  /** Set if it mends something that the closing comparison has found missing: its kind, such as `acl`. */
  readonly missing?: string
  /** Set for `reset-offsets`. */
  readonly offsets?: readonly (OffsetPastLoss & Partial<OffsetEvidence>)[]
  readonly when?: 'before-opening' | 'after-opening'
  /** The task whose result replaces this follow-up. */
  readonly until?: string
  /** When clients were refused, in RFC 3339. `until` is null if they still are. */
  readonly period?: { readonly from: string; readonly until: string | null }
}

/** Whether the follow-up is about the consumer groups that a loss of records affects. */
export const isAboutAffectedGroups = ({ kind }: FollowUp): boolean =>
  kind === 'set-groups-back' || kind === 'reset-offsets' || kind === 'check-groups'

/** Selects the work that cannot wait until the run ends. */
export const listUrgentNeeds = (followUps: readonly FollowUp[] = []): readonly FollowUp[] =>
  followUps.filter(({ when }) => when === 'before-opening')

/** The period whose records went with deleted topics, in RFC 3339. */
export interface Deletion {
  /** The time of the oldest of their last backups. */
  readonly backedUpAt: string
  /** The first of them was deleted before this time. */
  readonly before: string
}

/** What one step adds to the verdict. */
export interface TaskFindings {
  readonly shortfalls?: readonly ReportedShortfall[]
  readonly coverage?: Coverage
  readonly isLossUpperBound?: true
  readonly deletion?: Deletion
  readonly followUps?: readonly FollowUp[]
}

/** The signals that stop a run, each with its exit if nothing has changed yet. */
export const SIGNAL_EXITS = { SIGINT: 'interrupted', SIGTERM: 'terminated', SIGHUP: 'hungUp' } as const
export type SignalName = keyof typeof SIGNAL_EXITS

/** The time from a failure until the checks of a run have passed, or until that run has ended early. */
export interface IncidentTime {
  /** When a drill broke the cluster, a node stopped or a topic was deleted, in RFC 3339; null: not known. */
  readonly failedAt: string | null
  readonly seconds: number
  /** Whether the failure may have begun earlier, or the incident goes on. Such a time cannot meet a target. */
  readonly isLowerBound: boolean
  /** Whether the incident has lasted longer than the RTO allows, also if it goes on. */
  readonly isTargetMissed: boolean
}

export interface RunVerdict {
  /**
   * Says more exactly than the outcome why the run ended as it did. With `incomplete` and `loss-unknown`, the run has
   * reached its end, and the cluster was seen to work. With `other-recovery`, the diagnosis of an assumed failure has
   * advised another recovery than the rehearsed one. With `slow-writes`, the run has reached its end, but writes still
   * wait for a slow broker. With `prepared`, the run has done its work, and another one has to recover the cluster.
   */
  readonly cause:
    | 'incomplete'
    | 'loss-unknown'
    | 'slow-writes'
    | 'prepared'
    | 'nothing-to-recover'
    | 'other-recovery'
    | SignalName
    | null
  /** The part of the reason that the outcome, the cause and the other fields do not already give. */
  readonly detail: string | null
  readonly shortfalls: readonly ReportedShortfall[]
  readonly coverage: readonly Coverage[]
  /** Set if nothing proves when the lost period ended. */
  readonly isLossUpperBound?: true
  /** Set if the run brings back deleted topics. */
  readonly deletion?: Deletion
  /**
   * Set if a signal has ended the run during or after the watch that follows its verification. The time and the loss are
   * then those of the verification.
   */
  readonly finalWatch?: 'unfinished' | 'passed'
  /** The work that is left for people. Omitted if there is none. */
  readonly followUps?: readonly FollowUp[]
  /** The temporary changes that are left. Set if a run that has changed something ends early, or abandons another. */
  readonly left?: readonly DescribedChange<string>[]
  /** The loss of the whole incident so far. Omitted if the run has measured none, as in a dry run. */
  readonly loss?: Loss
  /** Set for the recovery of a cluster. If it is `over`, the cluster is healthy and the incident has ended. */
  readonly incident?: {
    readonly earlierRuns: readonly string[]
    readonly over: boolean
    /** When the first of the earlier runs began, in RFC 3339. Omitted if there is none, and by an older kdr. */
    readonly startedAt?: string
  }
  /** Omitted if the run follows no failure. */
  readonly incidentTime?: IncidentTime
  /** The missed targets decide the exit code. `rto` is about the run's own time. */
  readonly missedTargets: readonly ('rto' | 'rpo')[]
  /** The steps from the team's configuration that were skipped (`leftOut`) or did not run, each with the reason. */
  readonly ownSteps: { readonly leftOut: readonly string[]; readonly notDone: readonly string[] }
}

export const buildVerdict = (given: Partial<RunVerdict>): RunVerdict => ({
  cause: null,
  detail: null,
  shortfalls: [],
  coverage: [],
  missedTargets: [],
  ownSteps: { leftOut: [], notDone: [] },
  ...given,
})

/** Lists the follow-ups for people. One of the kind `lift-fence` only repeats for scripts what `left` says. */
export const listShownFollowUps = ({ followUps = [], left }: Partial<RunVerdict> = {}): readonly FollowUp[] =>
  followUps.filter(({ kind }) => kind !== 'lift-fence' || !left?.some((change) => change.kind === 'fence'))

export const hasMissedRto = ({ incidentTime, missedTargets }: RunVerdict): boolean =>
  incidentTime?.isTargetMissed === true || missedTargets.includes('rto')

export const isIncomplete = ({ cause }: RunVerdict): boolean => cause === 'incomplete'

/** The outcome in one word, for programs that get no exit code: own steps and pagers. */
export const nameOutcome = (end: { readonly outcome: string; readonly verdict: RunVerdict }): string =>
  isIncomplete(end.verdict) ? 'incomplete' : end.outcome

export const listOwnStepRemarks = ({ leftOut, notDone }: RunVerdict['ownSteps']): readonly string[] => [
  ...(leftOut.length > 0 ? [`Left out: ${leftOut.join('; ')}`] : []),
  ...(notDone.length > 0 ? [`NOT DONE: ${notDone.join('; ')}`] : []),
]

/** Describes opened names, for example as `topics orders, payments; group billing`. */
export const describeOpenedNames = ({ topics, groups }: OpenedNames, limit: number): string =>
  Object.entries({ topic: topics, group: groups })
    .filter(([, names]) => names.length > 0)
    .map(([kind, names]) => `${kind}${names.length === 1 ? '' : 's'} ${joinTruncated(names, limit)}`)
    .join('; ')

/** A screen has room for this many topics, and as many groups. The report and JSON have all. */
const MAX_FOLLOW_UP_NAMES = 100

export const formatFollowUp = (
  { text, command, topics = [], groups = [] }: FollowUp,
  limit = MAX_FOLLOW_UP_NAMES,
): string => {
  const names = describeOpenedNames({ topics, groups }, limit)
  return compact([names === '' ? text : `${text} (${names})`, command]).join(': ')
}
