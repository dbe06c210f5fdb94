// Partitions that no broker can lead cleanly: which brokers could lead, why they are missing, and what an unclean election would lose. kdr
// permits such an election only if every broker of the last known ISR has provably lost its disk or was given up.
import { isKnownTrue } from '../../model/known.ts'
import { lastLeaderOf, mayLead } from '../../model/may-lead.ts'
import { minIsrOf, type PartitionRow, type PartitionTable, partitionName } from '../../model/partitions.ts'
import { brokerOf, type LogEnds, memberOfBroker, type Survey } from '../../model/survey.ts'
import { brokerStatus } from '../diagnosis/status.ts'
import { classifyFailure } from '../failures/classify.ts'

/** A number of records; `atMost` null: there is no upper limit. */
export interface Range {
  readonly atLeast: number
  readonly atMost: number | null
}

interface Candidate {
  readonly broker: number
  /** null: not known yet, in a projected survey. */
  readonly end: number | null
  readonly epoch: number | null
}

export interface UncleanElection {
  readonly topic: string
  readonly partition: number
  readonly name: string
  /** The leader epoch at the time of the judgement: a later one means that a leader was elected since. */
  readonly leaderEpoch: number
  /** The replica with the most records. */
  readonly candidate: Candidate
  /** The current replica assignment. */
  readonly assigned: readonly number[]
  /** The same replicas with the candidate first, if the controller would otherwise elect a worse one (the first live replica); else null. */
  readonly reordered: readonly number[] | null
  /** The other replicas, best first. */
  readonly others: readonly Candidate[]
  /** Replicas with a longer log that rank lower only because of their epoch. If that epoch was read too low, they have the most records. */
  readonly longer: readonly number[]
  /** The last known ISR, of which every disk is lost. */
  readonly record: readonly number[]
  /** Records acknowledged with acks=all that the candidate may lack. */
  readonly acknowledged: Range
  /** Other records that the candidate may lack: written with acks 0 or 1, or never acknowledged. */
  readonly unacknowledged: Range
}

export type Leaderless =
  | { readonly can: 'wait'; readonly name: string; readonly because: string }
  | { readonly can: 'nobody'; readonly name: string; readonly because: string }
  | { readonly can: 'unclean'; readonly election: UncleanElection }

/**
 * The broker's data is proven lost: each volume no longer exists or is an empty file system (adapters report `gone` and `blank` only for
 * these), or the operator has given the broker up with `--gone`. A released volume can still be given back, and data that kdr has seen
 * counts more than what the operator typed.
 */
export const provenGone = (now: Survey, id: number, given: readonly number[] = []): boolean => {
  const volumes = memberOfBroker(now, id)?.volumes ?? []
  if (volumes.some(({ state }) => state.known && state.value === 'intact')) return false
  if (given.includes(id)) return true
  return volumes.length > 0 && volumes.every(({ state, backing }) => state.known && backing?.phase !== 'Released')
}

const diskWords = (now: Survey, id: number): string => {
  const unseen = memberOfBroker(now, id)?.volumes.find(({ state }) => !state.known)?.state
  return unseen?.known === false ? `, its disk could not be read: ${unseen.why}` : ''
}

/** The brokers that could lead but do not, each with the reason. */
const missingWords = (now: Survey, record: readonly number[], given: readonly number[]): string =>
  record
    .map((id) => {
      if (provenGone(now, id, given)) return given.includes(id) ? `broker ${id} (given up)` : `broker ${id} (its disk is lost)`
      const { status, because } = brokerStatus(now, id)
      const { restart, kind, because: cause } = classifyFailure(now, id)
      // The repair that the broker needs before it can start is what brings a leader back.
      if (status !== 'up' && status !== 'unknown' && restart === 'no') return `broker ${id} (${kind}: ${cause}${diskWords(now, id)})`
      return status === 'up' ? `broker ${id} (up but not leading: check its log directories)` : `broker ${id} (${because}${diskWords(now, id)})`
    })
    .join(', ')

/** Best first: the later epoch, then the longer log. An epoch that could not be read counts as the earliest. */
export const ranked = (candidates: readonly Candidate[]): readonly Candidate[] =>
  [...candidates].sort((a, b) => (b.epoch ?? -1) - (a.epoch ?? -1) || (b.end ?? -1) - (a.end ?? -1) || a.broker - b.broker)

const asGood = (a: Candidate, b: Candidate): boolean => (a.epoch ?? -1) === (b.epoch ?? -1) && a.end === b.end

/**
 * An empty log next to one with records proves nothing: that replica never had records, or came back on another disk. If all logs are
 * empty, a broker whose disk has no records at all counts as one on another disk.
 */
const witnesses = ({ logs }: Survey, seen: readonly Candidate[]): number => {
  const most = Math.max(0, ...seen.map(({ end }) => end ?? 0))
  if (most > 0) return seen.filter(({ end }) => (end ?? 0) > 0).length
  const all = logs.known ? [...logs.value.values()] : []
  const holding = new Set(all.flatMap(({ local }) => local.filter(({ end }) => end > 0).map(({ broker }) => broker)))
  return seen.filter(({ broker }) => holding.has(broker)).length
}

/**
 * A record acknowledged with acks=all was on at least min.insync.replicas replicas. If fewer replicas than that are unread, one of the read
 * ones has the record. The best of them then has every acknowledged record, because logs of one epoch are prefixes of each other, and a
 * later epoch begins with everything that was committed before.
 */
const acknowledgedLoss = (table: PartitionTable, row: PartitionRow, candidate: Candidate, seen: number, known: number, sure: boolean): Range => {
  const minIsr = minIsrOf(table, row)
  const unseen = row.replicas.length - seen
  // A missing committed record contradicts that: min.insync.replicas was lower once, or a replica lost unflushed records.
  const bounded = sure && minIsr.known && unseen < minIsr.value && known <= (candidate.end ?? -1)
  return bounded ? { atLeast: 0, atMost: 0 } : { atLeast: candidate.end === null ? 0 : Math.max(0, known - candidate.end), atMost: null }
}

export const liveReplicas = (now: Survey, { replicas }: PartitionRow): readonly number[] =>
  replicas.filter((id) => {
    const registered = brokerOf(now, id)?.registered
    return registered !== undefined && isKnownTrue(registered)
  })

type Case = {
  readonly now: Survey
  readonly table: PartitionTable
  readonly row: PartitionRow
  readonly ends: LogEnds | undefined
  readonly before: LogEnds | undefined
  readonly given: readonly number[]
}

/** Brokers that are not live and whose disks may have the most records: an election before they are back would lose those. */
const absent = ({ now, row, given }: Case, live: readonly number[]): readonly number[] =>
  row.replicas.filter((id) => !live.includes(id) && !provenGone(now, id, given) && !given.includes(id))

const judge = (the: Case): Leaderless => {
  const { now, row, given } = the
  const name = partitionName(row)
  const record = mayLead(row)
  if (record === null) return { can: 'nobody', name, because: 'its last known ISR could not be read: until then no broker may be elected' }
  if (!record.every((id) => provenGone(now, id, given)))
    return {
      can: 'wait',
      name,
      because: `only ${missingWords(now, record, given)} may lead this partition${lastLeaderOf(row) === null ? ' without loss' : ': it was the last leader'}`,
    }
  const live = liveReplicas(now, row)
  const first = live[0]
  if (first === undefined) return { can: 'nobody', name, because: `none of its replicas (${row.replicas.join(', ')}) is live` }
  const away = absent(the, live)
  if (away.length > 0) {
    const words = missingWords(now, away, given)
    return {
      can: 'nobody',
      name,
      because: `the log end offset of ${words} could not be read, and it may have the most records: bring it back first, or name it with --gone`,
    }
  }
  const seen = ranked((the.ends?.local ?? []).filter(({ broker }) => live.includes(broker)))
  const blind = live.filter((id) => !seen.some(({ broker, end, epoch }) => broker === id && (end === 0 || epoch !== null)))
  const notYet = (id: number): boolean => brokerOf(now, id)?.registered.by === 'projected'
  if (blind.length > 0 && blind.every(notYet)) return electing(the, { broker: first, end: null, epoch: null }, [], record)
  if (blind.length > 0)
    return { can: 'nobody', name, because: `the log end offset or last epoch of broker ${blind.join(', ')} could not be read: it may have the most records` }
  const best = seen[0] as Candidate
  return electing(the, seen.find((one) => one.broker === first && asGood(one, best)) ?? best, seen, record)
}

const electing = ({ now, table, row, ends, before }: Case, candidate: Candidate, seen: readonly Candidate[], record: readonly number[]): Leaderless => {
  const highest = Math.max(0, ...[before, ends].flatMap((logs) => (logs === undefined ? [] : [logs.highWatermark ?? 0, ...logs.local.map(({ end }) => end)])))
  const others = seen.filter(({ broker }) => broker !== candidate.broker)
  // The epoch is that of the record with the latest timestamp. If the clocks of producers differ, the real epoch may be later.
  const longer = others.filter(({ end }) => (end ?? 0) > (candidate.end ?? 0)).map(({ broker }) => broker)
  const election: UncleanElection = {
    topic: row.topic,
    partition: row.partition,
    name: partitionName(row),
    leaderEpoch: row.leaderEpoch,
    candidate,
    assigned: row.replicas,
    reordered: liveReplicas(now, row)[0] === candidate.broker ? null : [candidate.broker, ...row.replicas.filter((id) => id !== candidate.broker)],
    others,
    longer,
    record,
    acknowledged: acknowledgedLoss(table, row, candidate, witnesses(now, seen), before?.highWatermark ?? 0, longer.length === 0),
    unacknowledged: { atLeast: candidate.end === null ? 0 : Math.max(0, highest - candidate.end), atMost: null },
  }
  return { can: 'unclean', election }
}

/**
 * Judges every partition without a leader. `before`: log end offsets when the run began; `given`: brokers that were given up. Also empty
 * if the partitions could not be read: check `partitions.known` first.
 */
export const judgeLeaderless = (now: Survey, before: (name: string) => LogEnds | undefined, given: readonly number[] = []): readonly Leaderless[] => {
  if (!now.partitions.known) return []
  const table = now.partitions.value
  const ends = now.logs.known ? now.logs.value : new Map<string, LogEnds>()
  return [...table.rows()]
    .filter(({ leader }) => leader < 0)
    .map((row) => {
      const name = partitionName(row)
      return judge({ now, table, row, ends: ends.get(name), before: before(name), given })
    })
}

export const rangeWords = ({ atLeast, atMost }: Range): string =>
  atMost === null ? `at least ${atLeast}, possibly more` : atLeast === atMost ? `${atLeast}` : `${atLeast} to ${atMost}`
