// The types and builders for the results of kdr's judgements: evidence for and against a diagnosis, the results of
// health checks, and the refusals of guards.
import { joinTruncated, joinTruncatedBy, omitUndefined } from '../collections.ts'
import type { GuardRefusal } from '../engine/task.ts'
import { advise, joinAdviceTruncated, type Message } from '../model/advice.ts'
import { claimGoodNews, type Evidence, type GoodNews, type PlainWord, toEvidence } from '../model/evidence.ts'
import type { GuardId } from '../model/guards.ts'
import type { ValueSource } from '../model/known.ts'
import type { DiagnosisClue } from '../model/survey.ts'
import { type Millis, seconds } from '../units.ts'

export const evidenceFor = (verdict: string, what: Message, source: ValueSource): DiagnosisClue => ({
  for: verdict,
  what,
  source,
})
export const evidenceAgainst = (verdict: string, what: Message, source: ValueSource): DiagnosisClue => ({
  against: verdict,
  what,
  source,
})

export { joinTruncated, joinTruncatedBy }

export const listNames = (items: readonly { readonly name: string }[]): readonly string[] =>
  items.map(({ name }) => name)
export const joinTruncatedNames = (items: readonly { readonly name: string }[]): string =>
  joinTruncated(listNames(items))
export const joinTruncatedIds = (items: readonly { readonly id: number }[]): string =>
  joinTruncatedBy(items, ({ id }) => String(id))
export const sortIds = (ids: Iterable<number>): readonly number[] => [...ids].sort((a, b) => a - b)

// The next part has the result of a check, which the health checks, `kdr verify`, `kdr doctor` and `kdr readiness` share.
// The thresholds of health checks are a choice of kdr, not of Kafka, so they are configurable.

/**
 * UNKNOWN means that kdr could not see it. NOT_CHECKED means that kdr saw that there is nothing to examine, or that the
 * check does not apply: that is no PASS, but it fails nothing.
 */
export type CheckGrade = GoodNews<'PASS'> | 'FAIL' | 'UNKNOWN' | 'NOT_CHECKED'

/** How much a failed check would cost, the worst first. */
export const CHECK_SEVERITIES = ['critical', 'high', 'medium', 'low'] as const
export type CheckSeverity = (typeof CHECK_SEVERITIES)[number]

/** What any check answers. */
export interface CheckOutcome<Grade = CheckGrade> {
  readonly result: Grade
  readonly detail: Message
  /** How to fix the problem, or how to let kdr see it. */
  readonly fix?: Message | null
  /** Commands for the fix, each of which can be copied as it is. */
  readonly commands?: readonly Message[]
  /** Set if it differs from the usual severity of the check. */
  readonly severity?: CheckSeverity
}

/** An outcome with the name of its check. */
export interface CheckResult<Grade = CheckGrade> extends CheckOutcome<Grade> {
  /** A stable id, in kebab-case. */
  readonly id: string
  readonly title: string
}

export interface HealthCheck<Grade = CheckGrade> extends CheckResult<Grade> {
  readonly source: string
  /** A problem that existed before the run. It is reported but does not fail the check. */
  readonly before?: string
}

export interface HealthThresholds {
  /** The used share of every log directory must stay below this, 0 to 1. */
  readonly diskUsed: number
  /** The largest allowed share of partitions that their preferred leader does not lead, 0 to 1. */
  readonly leaderImbalance: number
  /** The 99th percentile of the time to write and read back a test record must stay below this. */
  readonly roundTripP99: Millis
}

export const DEFAULT_HEALTH_THRESHOLDS: HealthThresholds = {
  diskUsed: 0.8,
  leaderImbalance: 0.1,
  roundTripP99: seconds(2),
}

export type SourcedOutcome = Omit<HealthCheck, 'id' | 'title'>

export const failCheck = (
  detail: Message,
  fix?: Message,
  commands?: readonly Message[],
  severity?: CheckSeverity,
): CheckOutcome => ({ result: 'FAIL', detail, ...omitUndefined({ fix, commands, severity }) })
export const unknownCheck = (why: Message): CheckOutcome => ({ result: 'UNKNOWN', detail: advise`not known: ${why}` })
/** Returns NOT_CHECKED. Use it only for things whose absence kdr has seen, such as the groups of a new cluster. */
export const skipCheck = (why: Message): CheckOutcome => ({ result: 'NOT_CHECKED', detail: why })

/**
 * Returns PASS if anything was examined, and `otherwise` if not. `evidence` counts the things that were examined, and
 * is null if there were none. Pass a `skipCheck` as `otherwise` where a cluster may well have none of these things.
 */
export const passCheck = (
  evidence: Evidence | null,
  detail: Message,
  otherwise: CheckOutcome = unknownCheck('kdr found nothing to examine'),
): CheckOutcome => (evidence === null ? otherwise : { result: claimGoodNews('PASS', evidence), detail })

/** Returns PASS or FAIL with the same detail, for a value that is compared with a limit. */
export const passOrFailCheck = (
  isWithin: boolean,
  evidence: Evidence | null,
  detail: string,
  otherwise?: CheckOutcome,
): CheckOutcome => (isWithin ? passCheck(evidence, detail, otherwise) : failCheck(detail))

export const withSource = (source: string, outcome: CheckOutcome): SourcedOutcome => ({ ...outcome, source })
export const unreadableCheck = ({ why, by }: { readonly why: string; readonly by: string }): SourcedOutcome =>
  withSource(by, unknownCheck(why))

/** Notes the problems that existed before the run. They do not change the result. */
export const withPreexisting = (finding: SourcedOutcome, before: readonly string[], limit = 5): SourcedOutcome =>
  before.length === 0 ? finding : { ...finding, before: joinTruncated(before, limit) }

/** Whether the check keeps a recovery from counting as verified. */
export const isFailedOrUnknown = ({ result }: Pick<GradedCheck, 'result'>): boolean =>
  result === 'FAIL' || result === 'UNKNOWN'

// The next part is for `kdr verify`. Its checks are like health checks, but have one more result: it may be too early
// to tell, or there may be no earlier measurement to compare with.

/** INCONCLUSIVE means that kdr has seen everything, but has nothing to compare it with. It fails nothing. */
export type VerifyGrade = CheckGrade | 'INCONCLUSIVE'

/** The fields that the journal keeps. */
export type GradedCheck = Pick<HealthCheck<VerifyGrade>, 'id' | 'title' | 'result' | 'detail' | 'source'>
export type GradedOutcome = CheckOutcome<VerifyGrade>

export const inconclusiveCheck = (detail: Message): GradedOutcome => ({ result: 'INCONCLUSIVE', detail })

/**
 * Returns the worst result of all checks: FAIL, then UNKNOWN, then PASS. Without any conclusive check it is not PASS.
 */
export const computeOverallGrade = (checks: readonly GradedCheck[]): Exclude<VerifyGrade, 'NOT_CHECKED'> => {
  const count = (grade: PlainWord<VerifyGrade>): number => checks.filter(({ result }) => result === grade).length
  if (count('FAIL') > 0) return 'FAIL'
  if (count('UNKNOWN') > 0 || checks.length === 0) return 'UNKNOWN'
  const evidence = toEvidence(count('PASS'), 'check')
  return evidence === null ? 'INCONCLUSIVE' : claimGoodNews('PASS', evidence)
}

/** Names the checks that have this result, each with what kdr saw. */
export const describeChecksWithGrade = (checks: readonly GradedCheck[], grade: PlainWord<VerifyGrade>): Message => {
  const matching = checks.filter(({ result }) => result === grade)
  return joinAdviceTruncated(
    matching.map(({ title, detail }) => advise`${title}: ${detail}`),
    3,
  )
}

// The last part builds the refusals of guards.

/** The broker that a step is about to act on, as its guards see it. */
export interface BrokerTarget {
  readonly broker: number
}

/**
 * Builds a guard's refusal. `protects` names what would be harmed, and `instead` says what to do. `force` says how the
 * operator may overrule the refusal; by default that is impossible. `lacksData` means that kdr refuses because it could
 * not see enough, so a later check may pass.
 */
export const buildRefusal = (
  guard: GuardId,
  because: string,
  protects: readonly string[],
  instead?: Message,
  { force = null, lacksData = false }: { readonly force?: GuardRefusal['force']; readonly lacksData?: boolean } = {},
): GuardRefusal => ({ guard, because, protects, force, ...omitUndefined({ instead }), ...(lacksData && { lacksData }) })

/** Builds a refusal for missing information. Without `instead`, the engine says where to look for the cause. */
export const buildUnknownRefusal = (
  guard: GuardId,
  because: string,
  protects: readonly string[],
  instead?: Message,
): GuardRefusal => buildRefusal(guard, because, protects, instead, { lacksData: true })

/**
 * Returns the `force` option for a refusal that `--force` overrules only if the operator also accepts that these
 * partitions lose records.
 */
export const forceAsLoss = (partitions: readonly string[]): GuardRefusal['force'] => ({ as: 'lose-data', partitions })
