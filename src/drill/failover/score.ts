// Scores a failover drill, which moves clients from a primary cluster to its standby and back. The score rests on the
// ledger, which lists every record that the drill has sent, and on what the drill has read from both clusters. What kdr
// itself has reported during the failover is checked against these, and never trusted. This file does no I/O.
import { compact, sumBy, unique } from '../../collections.ts'
import { claimGoodNews, type GoodNews, toEvidence } from '../../model/evidence.ts'
import type { PairReport } from '../../steps/pair/switch.ts'

export interface LedgerRecord {
  readonly id: number
  /** The alias of the cluster that it was sent to. */
  readonly cluster: string
  readonly topic: string
  /** Equal for records that replace each other in a compacted topic. Null in other topics. */
  readonly compactedKey: string | null
  /** An `unanswered` record may or may not be stored. */
  state: 'acknowledged' | 'unanswered' | 'aborted'
}

/** The ids of records in the order in which a log has them or a group has read them, partition by partition. */
type RecordIds = readonly number[]

/**
 * Returns the acknowledged records that are not among the ids. Compaction may drop a record once its key has a newer
 * one. So a record of a compacted topic is missing if its key ends on an older value, even if the record itself is
 * there.
 */
export const findMissingLedgerRecords = (ledger: readonly LedgerRecord[], ids: RecordIds): readonly LedgerRecord[] => {
  const present = new Set(ids)
  const lastByKey = new Map(ids.map((id) => [ledger[id]?.compactedKey, id]))
  return ledger.filter(
    ({ id, state, compactedKey }) =>
      state === 'acknowledged' && (compactedKey === null ? !present.has(id) : (lastByKey.get(compactedKey) ?? -1) < id),
  )
}

const countDuplicateIds = (ids: RecordIds): number => ids.length - new Set(ids).size

const describeDoubles = (ledger: readonly LedgerRecord[], ids: RecordIds): string => {
  const seen = new Set<number>()
  // The set does not grow if it already has the id, which makes this record a duplicate.
  const topics = ids.flatMap((id) => (seen.size === seen.add(id).size ? (ledger[id]?.topic ?? []) : []))
  return `${countDuplicateIds(ids)} records of ${unique(topics).join(', ')} are doubled`
}

/** What a failover or failback has reported: how much each group would read again, and the stranded records. */
export type MoveClaims = Pick<PairReport, 'groups' | 'stranded'>

export interface PairDrillFacts {
  readonly ledger: readonly LedgerRecord[]
  /** The logs at the end: of the cluster that has the clients, and of the other one. */
  readonly logs: { readonly active: RecordIds; readonly other: RecordIds }
  /** Whether the clients are back on the primary. Only then must both clusters have every record. */
  readonly isBack: boolean
  /** Whether nothing was broken, so that the standby must have every record. */
  readonly isPlanned: boolean
  /** The acknowledged records of the primary that the standby lacked after the failover. */
  readonly stranded: number
  readonly groups: readonly { readonly name: string; readonly idle: boolean; readonly read: RecordIds }[]
  readonly claims: readonly MoveClaims[]
  /** The problems that the drill has found while it ran. */
  readonly findings: readonly string[]
}

export interface PairDrillScore {
  /** The counts on the cluster that has the clients. After a fault and no failback, a stranded record is not lost. */
  readonly ledger: { readonly acknowledged: number; readonly lost: number; readonly duplicated: number }
  /** The standby after the failback; null without one. */
  readonly standby: { readonly missing: number; readonly duplicated: number } | null
  readonly stranded: number
  /** The number of stranded records that the failback has found, or null without a failback. */
  readonly strandedFound: number | null
  readonly groups: readonly {
    readonly name: string
    readonly idle: boolean
    readonly skipped: number
    readonly reread: number
    /** The largest number of records that kdr had predicted the group would read again. */
    readonly forecast: number
  }[]
  readonly result: GoodNews<'PASS'> | 'FAIL'
  /** Why the drill failed; empty if it passed. */
  readonly problems: readonly string[]
}

/** Adds up how many records kdr has predicted that this group would read again, over all moves of the drill. */
const sumForecasts = (claims: readonly MoveClaims[], name: string, idle: boolean): number =>
  sumBy(claims, ({ groups }) => {
    const { reread = 0, rereadIfIdle = null } = groups.find((group) => group.name === name) ?? {}
    return idle ? (rereadIfIdle ?? reread) : reread
  })

/** Counts the lost, duplicated and skipped records, and decides whether the drill has passed. */
export const scorePairDrill = (facts: PairDrillFacts): PairDrillScore => {
  const { ledger, logs, isBack, isPlanned, stranded, claims } = facts
  const [notOnActive, notOnOther] = [logs.active, logs.other].map(
    (ids) => new Set(findMissingLedgerRecords(ledger, ids)),
  )
  const acknowledged = ledger.filter(({ state }) => state === 'acknowledged').length
  // After a fault and no failback, a record that the old primary still has is stranded, not lost.
  const lost = [...(notOnActive ?? [])].filter((record) => isBack || isPlanned || notOnOther?.has(record)).length
  const duplicated = countDuplicateIds(logs.active)
  const standby = isBack ? { missing: notOnOther?.size ?? 0, duplicated: countDuplicateIds(logs.other) } : null
  const groups = facts.groups.map(({ name, idle, read }) => ({
    name,
    idle,
    skipped: findMissingLedgerRecords(ledger, read).filter((record) => !notOnActive?.has(record)).length,
    reread: countDuplicateIds(read),
    forecast: sumForecasts(claims, name, idle),
  }))

  const claimedStranded = claims.find((each) => each.stranded !== null)?.stranded
  const readableIds = new Set([...logs.active, ...logs.other])
  const aborted = ledger.filter(({ id, state }) => state === 'aborted' && readableIds.has(id)).length
  const evidence = toEvidence(acknowledged, 'acknowledged record')
  const problems = compact([
    ...facts.findings,
    lost > 0 && `${lost} of ${acknowledged} acknowledged records were lost`,
    duplicated > 0 && describeDoubles(ledger, logs.active),
    aborted > 0 && `${aborted} records of aborted transactions can be read`,
    standby !== null && standby.missing > 0 && `the standby lacks ${standby.missing} records after the failback`,
    // Duplicates are allowed only if kdr has reported that it could not identify the stranded records exactly.
    (standby?.duplicated ?? 0) > (claimedStranded?.exact === false ? claimedStranded.replayed : 0) &&
      `${describeDoubles(ledger, logs.other)} on the standby`,
    isBack &&
      stranded > (claimedStranded?.records ?? 0) &&
      `${stranded} records were stranded, but kdr found ${claimedStranded?.records ?? 0}`,
    ...groups.flatMap(({ name, skipped, reread, forecast }) => [
      skipped > 0 && `group ${name} skipped ${skipped} records`,
      reread > forecast && `group ${name} read ${reread} records again, but kdr had forecast at most ${forecast}`,
    ]),
    evidence === null && 'no test record was acknowledged, so the drill proves nothing',
  ])

  const result = evidence === null || problems.length > 0 ? 'FAIL' : claimGoodNews('PASS', evidence)
  return {
    ledger: { acknowledged, lost, duplicated },
    standby,
    stranded,
    strandedFound: claimedStranded?.records ?? null,
    groups,
    result,
    problems,
  }
}
