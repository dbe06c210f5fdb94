// One check of the cluster's health: its result, and what it compares with. The thresholds are a choice of kdr, not of Kafka, so they are
// configurable.
import { claim, type Evidence, type GoodNews } from '../../model/evidence.ts'
import type { PartitionRow } from '../../model/partitions.ts'
import { type Millis, seconds } from '../../units.ts'
import { few } from '../diagnosis/evidence.ts'
import type { FoundBefore } from './found-before.ts'

/** UNKNOWN: kdr could not see it. NOT_CHECKED: kdr saw that there is nothing to examine; that is no PASS, and it fails nothing. */
export type Result = GoodNews<'PASS'> | 'FAIL' | 'UNKNOWN' | 'NOT_CHECKED'

export interface Check {
  /** Stable, in kebab-case. */
  readonly id: string
  readonly title: string
  readonly result: Result
  readonly detail: string
  readonly source: string
  /** A problem that existed before the run. It is reported but does not fail the check. */
  readonly before?: string
}

export interface Thresholds {
  /** The used share of every log directory must stay below this, 0 to 1. */
  readonly diskUsed: number
  /** The largest allowed share of partitions that their preferred leader does not lead, 0 to 1. */
  readonly leaderImbalance: number
  /** The 99th percentile of the canary's round trips must stay below this. */
  readonly roundTripP99: Millis
}

export const DEFAULT_THRESHOLDS: Thresholds = { diskUsed: 0.8, leaderImbalance: 0.1, roundTripP99: seconds(2) }

export type Finding = Omit<Check, 'id' | 'title'>
export type Outcome = Pick<Check, 'result' | 'detail'>

/** What every check compares with. */
export interface Bars {
  readonly thresholds: Thresholds
  readonly before: FoundBefore
  /** Whether a partition is as healthy as before the run. */
  readonly asBefore: (row: PartitionRow) => boolean
}

export const failed = (detail: string): Outcome => ({ result: 'FAIL', detail })
export const unseen = (why: string): Outcome => ({ result: 'UNKNOWN', detail: `not known: ${why}` })
/** Only for things whose absence kdr has seen, such as the consumer groups of a new cluster. */
export const notChecked = (why: string): Outcome => ({ result: 'NOT_CHECKED', detail: why })

/** PASS if anything was examined. `otherwise`: `notChecked` where a cluster may well have none of these things. */
export const passed = (evidence: Evidence | null, detail: string, otherwise: Outcome = unseen('kdr found nothing to examine')): Outcome =>
  evidence === null ? otherwise : { result: claim('PASS', evidence), detail }

/** PASS or FAIL with the same words, for a value that is compared with a limit. */
export const measured = (isWithin: boolean, evidence: Evidence | null, detail: string, otherwise?: Outcome): Outcome =>
  isWithin ? passed(evidence, detail, otherwise) : failed(detail)

export const from = (source: string, outcome: Outcome): Finding => ({ ...outcome, source })

/** The check passes although these problems exist, because they existed before. */
export const excused = (finding: Finding, before: readonly string[], most = 5): Finding =>
  before.length === 0 ? finding : { ...finding, before: few(before, most) }

/** A recovery is not verified while it has such a check. */
export const isOpen = ({ result }: Pick<Check, 'result'>): boolean => result === 'FAIL' || result === 'UNKNOWN'
