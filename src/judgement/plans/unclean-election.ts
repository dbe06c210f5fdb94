// Judges the partitions that have no leader: which brokers could lead them, why those brokers are missing, and what an
// unclean election would lose. kdr permits such an election only if every broker of the last known ISR has provably
// lost its disk, or was given up by the operator with `--gone`.

import { nameBrokers } from '../../model/broker-names.ts'
import { isKnownAs, isKnownTrue } from '../../model/known.ts'
import {
  findCrashedLastLeader,
  formatPartition,
  hasNoElectableReplica,
  listElectableReplicas,
  type PartitionRow,
  type PartitionTable,
} from '../../model/partitions.ts'
import { findBrokerById, findBrokerNode, type LogEndOffsets, type Survey } from '../../model/survey.ts'
import { classifyFailure } from '../brokers/classify-failure.ts'
import { nameFailureKind } from '../brokers/failure-rules.ts'
import { getBrokerStatus, isBrokerUp, listFailedLogDirs } from '../brokers/status.ts'
import {
  type ElectionEvidence,
  type ElectionLoss,
  estimateElectionLoss,
  type RecordCountRange,
} from '../loss/election-loss.ts'

export interface ElectionCandidate {
  readonly broker: number
  /** The log end offset. Null in a dry run, in which the broker has not really started and so cannot be asked. */
  readonly end: number | null
  readonly epoch: number | null
}

/** A planned unclean election of one partition, and what it may lose. */
export interface UncleanElection extends ElectionLoss {
  readonly topic: string
  readonly partition: number
  readonly name: string
  /** The leader epoch at the time of the judgement: a later one means that a leader was elected since. */
  readonly leaderEpoch: number
  /** The replica with the most records. */
  readonly candidate: ElectionCandidate
  /** The current replica assignment. */
  readonly assigned: readonly number[]
  /**
   * The replica assignment with the candidate first, or null if no change is needed. In an unclean election, the
   * controller picks the first live replica, whatever records it has.
   */
  readonly reordered: readonly number[] | null
  /** The other replicas, best first. */
  readonly others: readonly ElectionCandidate[]
  /**
   * The replicas that have a longer log than the candidate, but an earlier epoch. kdr may have read their epoch too
   * low, and then they have the most records.
   */
  readonly longer: readonly number[]
  /** The last known ISR. All its brokers have lost their disks or were given up. Empty if Kafka has erased it. */
  readonly record: readonly number[]
  /** The candidate was the last leader, and has left the last known ISR only because it crashed (KIP-966). */
  readonly wasLastLeader: boolean
  /** Other records that the candidate may lack: written with acks 0 or 1, or never acknowledged. */
  readonly unacknowledged: RecordCountRange
}

/** What can be done for a partition without a leader: wait for a broker, nothing now, or an unclean election. */
export type LeaderlessVerdict =
  | { readonly can: 'wait'; readonly name: string; readonly because: string }
  | { readonly can: 'nobody'; readonly name: string; readonly because: string }
  | { readonly can: 'unclean'; readonly election: UncleanElection }

/**
 * Whether the broker's data is proven lost. That is so if each volume no longer exists or is an empty file system
 * (adapters report `gone` and `blank` only for these), or if the operator has given the broker up with `--gone`. A
 * released volume can still be given back, and data or a running broker that kdr sees outweighs what the operator typed.
 */
export const isDataProvenLost = (now: Survey, id: number, givenUp: readonly number[] = []): boolean => {
  const volumes = findBrokerNode(now, id)?.volumes ?? []
  if (volumes.some(({ state }) => isKnownAs(state, 'intact'))) return false
  if (givenUp.includes(id) && !isBrokerUp(now, id)) return true
  return volumes.length > 0 && volumes.every(({ state, backing }) => state.known && backing?.phase !== 'Released')
}

const describeUnreadDisk = (now: Survey, id: number): string => {
  const unreadable = findBrokerNode(now, id)?.volumes.find(({ state }) => !state.known)?.state
  return unreadable?.known === false ? `, its disk could not be read: ${unreadable.why}` : ''
}

/** Names the brokers that could lead but do not, each with the reason. */
const describeAbsentLeaders = (now: Survey, lastKnownIsr: readonly number[], givenUp: readonly number[]): string =>
  lastKnownIsr
    .map((id) => {
      if (isDataProvenLost(now, id, givenUp))
        return givenUp.includes(id) ? `broker ${id} (given up)` : `broker ${id} (its disk is lost)`
      const { status, because } = getBrokerStatus(now, id)
      const { restart, kind, because: cause } = classifyFailure(now, id)
      // The repair that the broker needs before it can start is what brings a leader back.
      if (status !== 'up' && status !== 'unknown' && restart === 'no')
        return `broker ${id} (${nameFailureKind(kind)}: ${cause}${describeUnreadDisk(now, id)})`
      return status === 'up'
        ? `broker ${id} (up but not leading: check its log directories)`
        : `broker ${id} (${because}${describeUnreadDisk(now, id)})`
    })
    .join(', ')

/** Sorts the best candidate first: the later epoch, then the longer log. An unread epoch counts as the earliest. */
export const rankCandidates = (candidates: readonly ElectionCandidate[]): readonly ElectionCandidate[] =>
  [...candidates].sort(
    (a, b) => (b.epoch ?? -1) - (a.epoch ?? -1) || (b.end ?? -1) - (a.end ?? -1) || a.broker - b.broker,
  )

const isEquallyGood = (a: ElectionCandidate, b: ElectionCandidate): boolean =>
  (a.epoch ?? -1) === (b.epoch ?? -1) && a.end === b.end

/**
 * Whether this dead broker has lost its disk, and is the only one that may lead a replicated partition. Kafka names it
 * as the leader until its session ends, but the partition already needs an election.
 */
export const isLostLastLeader = (now: Survey, broker: number): boolean => {
  if (!now.partitions.known || !isDataProvenLost(now, broker)) return false
  return [...now.partitions.value.rows()].some(
    (row) =>
      row.leader === broker && row.replicas.length > 1 && listElectableReplicas(row)?.every((id) => id === broker),
  )
}

/** Lists the partition's replicas whose brokers are registered. */
export const listLiveReplicas = (now: Survey, { replicas }: PartitionRow): readonly number[] =>
  replicas.filter((id) => {
    const registered = findBrokerById(now, id)?.registered
    return registered !== undefined && isKnownTrue(registered)
  })

/** Whether kdr can ask every replica for its log: each broker is registered, and has no failed log directory. */
export const areAllReplicasRunning = (now: Survey, row: PartitionRow): boolean =>
  listLiveReplicas(now, row).length === row.replicas.length &&
  row.replicas.every((id) => listFailedLogDirs(now, id).length === 0)

/** Whether only an election by the logs gives the partition a leader, and kdr can make it now (leader-by-logs.ts). */
export const awaitsElectionByLogs = (now: Survey, row: PartitionRow): boolean =>
  hasNoElectableReplica(row) && areAllReplicasRunning(now, row)

type LeaderlessFacts = {
  readonly now: Survey
  readonly table: PartitionTable
  readonly row: PartitionRow
  /** The partition's log end offsets now. */
  readonly ends: LogEndOffsets | undefined
  /** The partition's log end offsets when the run began. */
  readonly before: LogEndOffsets | undefined
  /** The brokers that the operator has given up. */
  readonly given: readonly number[]
  /** Whether the oldest segments of a partition were removed from a broker's disk. */
  readonly isTrimmed: (name: string, broker: number) => boolean
  /** Returns what the saved states and the disks say about the replicas. */
  readonly findEvidence: (row: PartitionRow) => ElectionEvidence
}

/**
 * Lists the brokers that are not live and whose disks may have the most records. An election before they are back would
 * lose those records.
 */
const listAbsentReplicas = (
  { now, row, given: givenUp }: LeaderlessFacts,
  live: readonly number[],
): readonly number[] =>
  row.replicas.filter((id) => !live.includes(id) && !isDataProvenLost(now, id, givenUp) && !givenUp.includes(id))

const classifyLeaderless = (facts: LeaderlessFacts): LeaderlessVerdict => {
  const { now, row, given: givenUp } = facts
  const name = formatPartition(row)
  const lastKnownIsr = listElectableReplicas(row)
  const unelectable = (because: string): LeaderlessVerdict => ({ can: 'nobody', name, because })
  if (lastKnownIsr === null)
    return unelectable('its last known ISR could not be read: until then no broker may be elected')
  if (!lastKnownIsr.every((id) => isDataProvenLost(now, id, givenUp))) {
    const reason = findCrashedLastLeader(row) === null ? ' without loss' : ': it was the last leader'
    return {
      can: 'wait',
      name,
      because: `only ${describeAbsentLeaders(now, lastKnownIsr, givenUp)} may lead this partition${reason}`,
    }
  }

  const live = listLiveReplicas(now, row)
  // No start can make Kafka elect a replica, so all that will come back start first, even those on empty disks.
  const awaited = row.replicas.filter((id) => !live.includes(id) && !givenUp.includes(id))
  if (lastKnownIsr.length === 0 && awaited.length > 0) {
    const because =
      `Kafka has erased its eligible leader replicas, and kdr compares the logs once ` +
      `${describeAbsentLeaders(now, awaited, givenUp)} is back or named with --gone`
    return { can: 'wait', name, because }
  }

  const firstLive = live[0]
  if (firstLive === undefined) return unelectable(`none of its replicas (${row.replicas.join(', ')}) is live`)

  const absent = listAbsentReplicas(facts, live)
  if (absent.length > 0) {
    const text = describeAbsentLeaders(now, absent, givenUp)
    return unelectable(
      `the log end offset of ${text} could not be read, and it may have the most records: ` +
        'bring it back first, or name it with --gone',
    )
  }

  const candidates = rankCandidates((facts.ends?.local ?? []).filter(({ broker }) => live.includes(broker)))
  const unreadable = live.filter(
    (id) => !candidates.some(({ broker, end, epoch }) => broker === id && (end === 0 || epoch !== null)),
  )
  // In a dry run, a broker has not really started and cannot be asked. The plan then assumes the first live replica.
  const isStartOnlyPredicted = (id: number): boolean => findBrokerById(now, id)?.registered.by === 'projected'
  if (unreadable.length > 0 && unreadable.every(isStartOnlyPredicted))
    return planUncleanElection(facts, { broker: firstLive, end: null, epoch: null }, [], lastKnownIsr)
  if (unreadable.length > 0)
    return unelectable(
      `the log end offset or last epoch of ${nameBrokers(unreadable)} could not be read: ` +
        'it may have the most records',
    )

  // Of the longest logs, one that still has its oldest segments leads. The controller picks the first live replica, so
  // the assignment need not be reordered if that is among them.
  const best = candidates[0] as ElectionCandidate
  const longest = candidates.filter((one) => isEquallyGood(one, best))
  const whole = longest.filter(({ broker }) => !facts.isTrimmed(name, broker))
  const choices = whole.length > 0 ? whole : longest
  const chosen = choices.find(({ broker }) => broker === firstLive) ?? choices[0] ?? best
  return planUncleanElection(facts, chosen, candidates, lastKnownIsr)
}

const planUncleanElection = (
  facts: LeaderlessFacts,
  candidate: ElectionCandidate,
  candidates: readonly ElectionCandidate[],
  lastKnownIsr: readonly number[],
): LeaderlessVerdict => {
  const { now, table, row, ends, before } = facts
  const highestOffset = Math.max(
    0,
    ...[before, ends].flatMap((logs) =>
      logs === undefined ? [] : [logs.highWatermark ?? 0, ...logs.local.map(({ end }) => end)],
    ),
  )
  const others = candidates.filter(({ broker }) => broker !== candidate.broker)

  // The epoch is that of the record with the latest timestamp. If the clocks of producers differ, the real epoch may be
  // later.
  const longer = others.filter(({ end }) => (end ?? 0) > (candidate.end ?? 0)).map(({ broker }) => broker)
  const election: UncleanElection = {
    topic: row.topic,
    partition: row.partition,
    name: formatPartition(row),
    leaderEpoch: row.leaderEpoch,
    candidate,
    assigned: row.replicas,
    reordered:
      listLiveReplicas(now, row)[0] === candidate.broker
        ? null
        : [candidate.broker, ...row.replicas.filter((id) => id !== candidate.broker)],
    others,
    longer,
    record: lastKnownIsr,
    wasLastLeader: row.isr.length === 0 && row.lastKnownElr?.join() === String(candidate.broker),
    ...estimateElectionLoss({
      ...facts.findEvidence(row),
      table,
      row,
      logs: candidates,
      end: candidate.end,
      hasFullestLog: longer.length === 0 && !facts.isTrimmed(formatPartition(row), candidate.broker),
      committed: before?.highWatermark ?? 0,
    }),
    unacknowledged: { atLeast: candidate.end === null ? 0 : Math.max(0, highestOffset - candidate.end), atMost: null },
  }
  return { can: 'unclean', election }
}

/**
 * Judges every partition without a leader. `before` gives the log end offsets from when the run began, and `givenUp`
 * are the brokers of `--gone`. The list is also empty if the partitions could not be read, so check `partitions.known`
 * first. Partitions that await an election by their logs are left to the wait for the replicas.
 */
export const assessLeaderless = (
  now: Survey,
  before: (name: string) => LogEndOffsets | undefined,
  givenUp: readonly number[] = [],
  isTrimmed: LeaderlessFacts['isTrimmed'] = () => false,
  findEvidence: LeaderlessFacts['findEvidence'] = () => ({ saved: [], folders: [] }),
): readonly LeaderlessVerdict[] => {
  if (!now.partitions.known) return []
  const table = now.partitions.value
  const ends = now.logs.known ? now.logs.value : new Map<string, LogEndOffsets>()
  return [...table.rows()]
    .filter((row) => row.leader < 0 && !awaitsElectionByLogs(now, row))
    .map((row) => {
      const name = formatPartition(row)
      return classifyLeaderless({
        now,
        table,
        row,
        ends: ends.get(name),
        before: before(name),
        given: givenUp,
        isTrimmed,
        findEvidence,
      })
    })
}

export const formatRecordRange = ({ atLeast, atMost }: RecordCountRange): string => {
  if (atMost === null) return `at least ${atLeast}, possibly more`
  return atLeast === atMost ? `${atLeast}` : `${atLeast} to ${atMost}`
}
