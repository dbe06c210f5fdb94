// Judges a partition that has no running replica in sync, by the disks of all its replicas. Kafka elects by the last known ISR, not by
// the disk, and the followers then delete what the leader lacks. So kdr finds out first which brokers may lead, and which have every record.
import { isKnownFalse, known } from '../../model/known.ts'
import { mayLead } from '../../model/may-lead.ts'
import { type PartitionRow, partitionName } from '../../model/partitions.ts'
import type { LogEnds, Survey } from '../../model/survey.ts'
import { plural } from '../../units.ts'
import { nobodyRuns, outOfService } from '../diagnosis/status.ts'
import { provenGone } from '../plans/unclean.ts'
import { type Copy, commonEnd, compareReach, copyOn, type DiskListings, mayHaveLost, neverCommitted, type PartitionIdentity } from './copies.ts'

/** What a run has read of the replicas. */
export interface ReplicaFacts {
  readonly disks: DiskListings
  /** By broker, then by partition: where the running leader's log leaves the last epoch of that broker's copy. */
  readonly leaderEnds: ReadonlyMap<number, ReadonlyMap<string, number>>
  /** Topics that had unclean election on when the run began. */
  readonly uncleanTopics: ReadonlySet<string>
  /** Brokers that the operator has given up. */
  readonly gone: readonly number[]
}

/** A broker that may lead, and lacks records of another disk. */
export interface Behind {
  readonly copy: Copy
  /** The copy that has the most of what it lacks. */
  readonly ahead: Copy
  /** A checkpoint proves that some of these records were acknowledged, or there is a sign that the copy once had them. */
  readonly lost: boolean
  /** False: the records may have been in transit when the brokers died, and nothing speaks against that. */
  readonly harmful: boolean
}

export interface Comparison extends PartitionIdentity {
  readonly name: string
  readonly replicas: readonly number[]
  /** null: not known. */
  readonly leaderEpoch: number | null
  /** Brokers that Kafka may elect; null: not known. */
  readonly eligible: readonly number[] | null
  /** All replicas crashed: Kafka waits for the last leader, even if another eligible broker is back. */
  readonly crashed: boolean
  readonly copies: readonly Copy[]
  /** Brokers whose disks could not be read and may have records. */
  readonly unread: readonly number[]
  /** The copies that have every record of any disk, except those that were provably never acknowledged. */
  readonly whole: readonly Copy[]
  readonly behind: readonly Behind[]
  /** The highest offset that a checkpoint calls committed. */
  readonly committed: number
  /** Committed records that no disk has any more. */
  readonly missing: number
}

/**
 * The last leader of a partition that has lost its whole ISR. Eligible replicas (ELR) that return after a crash are removed from the ELR,
 * and Kafka then elects the last leader, whatever the configuration says (KIP-966, ReplicationControlManager.handleBrokerUncleanShutdown).
 */
const lastLeader = (row: PartitionRow): number | null => {
  const [last, ...others] = row.leader < 0 && row.isr.length === 0 ? (row.lastKnownElr ?? []) : []
  return others.length === 0 ? (last ?? null) : null
}

/** null: not known. */
const eligibleOf = (row: PartitionRow): readonly number[] | null => {
  const [record, last] = [mayLead(row), lastLeader(row)]
  return record === null || last === null ? record : [...new Set([...record, last])]
}

/** Returns the replicas of a partition that are in sync and run. `except`: brokers that are about to restart. */
export const runningInSync = (now: Survey, except: readonly number[]): ((row: PartitionRow) => readonly number[]) => {
  const ids = now.brokers.known ? now.brokers.value.map(({ id }) => id) : []
  const running = new Set(ids.filter((id) => !except.includes(id) && !outOfService(now, id)))
  return ({ leader, isr }) => (leader < 0 ? [] : isr.filter((id) => running.has(id)))
}

const isKraft = ({ coordination }: Survey): boolean => coordination.known && coordination.value.kind === 'kraft'

interface Subject extends PartitionIdentity, Pick<Comparison, 'replicas' | 'leaderEpoch' | 'eligible'> {
  readonly lastLeader: number | null
  /** Unclean election is known to be off, and was off when the run began. */
  readonly clean: boolean
}

const compare = (now: Survey, { disks, gone, uncleanTopics }: ReplicaFacts, subject: Subject): Comparison => {
  const { replicas, eligible, clean } = subject
  const kraft = isKraft(now)
  const copies = replicas.flatMap((broker) => {
    const listing = disks.get(broker)
    return listing?.known === true ? [copyOn(broker, listing.value, subject, kraft)] : []
  })
  const mayBeElected = ({ broker }: Copy): boolean => eligible?.includes(broker) ?? true
  // The checkpoint has no topic ids. Its line for a stale replica without a fitting folder may be of an older topic of that name.
  const checkpoints = copies.filter((copy) => copy.missing !== true || mayBeElected(copy)).map(({ highWatermark }) => highWatermark ?? 0)
  const committed = Math.max(0, ...checkpoints)
  const lacksCommitted = (copy: Copy, other: Copy): boolean =>
    Math.min(other.end, compareReach(other, copy) > 0 ? committed : (other.highWatermark ?? 0)) > commonEnd(copy, other)
  // Without the ISR: if no copy has lost anything, the one that Kafka elects cleanly has every acknowledged record.
  const noneHarmed = eligible === null && copies.every((copy) => copies.every((other) => compareReach(other, copy) <= 0 || neverCommitted(other, copy, kraft)))
  const wasInTransit = (copy: Copy, other: Copy): boolean =>
    noneHarmed || (clean && eligible?.includes(copy.broker) === true && neverCommitted(other, copy, kraft))
  const aheadOf = (copy: Copy): readonly Copy[] =>
    copies.filter((other) => lacksCommitted(copy, other) || (compareReach(other, copy) > 0 && !wasInTransit(copy, other))).sort((a, b) => compareReach(b, a))
  const isHarmful = (copy: Copy, other: Copy): boolean => {
    // Without the ISR, only a copy's own damage tells it from that of a stale replica, which Kafka does not elect.
    if (eligible === null || copy.damage !== null) return copy.damage !== null
    // The topic's own setting has let this broker take over, and it has written since. That loss is counted, but asks nothing.
    if (compareReach(copy, other) > 0 && uncleanTopics.has(subject.topic)) return false
    return lacksCommitted(copy, other) || copy.broker === subject.lastLeader || mayHaveLost(other, copy)
  }
  const behind = copies.filter(mayBeElected).flatMap((copy): Behind[] => {
    const others = aheadOf(copy)
    const harmful = others.find((other) => isHarmful(copy, other))
    const ahead = harmful ?? others[0]
    return ahead === undefined
      ? []
      : [{ copy, ahead, lost: others.some((other) => lacksCommitted(copy, other) || mayHaveLost(other, copy)), harmful: harmful !== undefined }]
  })
  const isLost = (broker: number): boolean => provenGone(now, broker, gone) || nobodyRuns(now, broker)
  return {
    topic: subject.topic,
    partition: subject.partition,
    topicId: subject.topicId,
    name: partitionName(subject),
    replicas,
    leaderEpoch: subject.leaderEpoch,
    eligible,
    crashed: subject.lastLeader !== null,
    copies,
    unread: replicas.filter((broker) => disks.get(broker)?.known !== true && !isLost(broker)),
    whole: copies.filter((copy) => aheadOf(copy).length === 0),
    behind,
    committed,
    missing: Math.max(0, committed - Math.max(0, ...copies.map(({ end }) => end))),
  }
}

export const compareRow = (now: Survey, facts: ReplicaFacts, row: PartitionRow): Comparison => {
  const topic = now.partitions.known ? now.partitions.value.topic(row.topic) : undefined
  const clean = topic !== undefined && isKnownFalse(topic.uncleanElection) && !facts.uncleanTopics.has(row.topic)
  return compare(now, facts, { ...row, topicId: topic?.id ?? null, eligible: eligibleOf(row), lastLeader: lastLeader(row), clean })
}

/** The id that more than half of the folders with an id have. */
const majorityId = (ids: readonly string[]): string | null => ids.find((id) => ids.filter((each) => each === id).length * 2 > ids.length) ?? null

/** Without a quorum there is no partition table: the disks alone say which partitions exist, and where. */
const compareDisksAlone = (now: Survey, facts: ReplicaFacts): readonly Comparison[] => {
  const found = new Map<string, { topic: string; partition: number; replicas: number[]; ids: string[] }>()
  for (const [broker, listing] of facts.disks)
    for (const [name, { topic, partition, topicId }] of listing.known ? listing.value.replicas : []) {
      const entry = found.get(name) ?? { topic, partition, replicas: [], ids: [] }
      entry.replicas.push(broker)
      if (topicId !== null) entry.ids.push(topicId)
      found.set(name, entry)
    }
  const unread = [...facts.disks].flatMap(([broker, listing]) => (listing.known ? [] : [broker]))
  return [...found.values()].map(({ ids, replicas, ...at }) =>
    compare(now, facts, {
      ...at,
      topicId: majorityId(ids),
      replicas: [...replicas, ...unread],
      leaderEpoch: null,
      eligible: null,
      lastLeader: null,
      clean: false,
    }),
  )
}

/** Compares every partition that has no running replica in sync. `restarting`: brokers that do not count as running. */
export const compareExposed = (now: Survey, facts: ReplicaFacts, restarting: readonly number[]): readonly Comparison[] => {
  if (!now.partitions.known) return compareDisksAlone(now, facts)
  const inSync = runningInSync(now, restarting)
  return [...now.partitions.value.rows()].filter((row) => inSync(row).length === 0).map((row) => compareRow(now, facts, row))
}

/**
 * A broker tells the epoch of its record with the latest timestamp, which need not be its last one. For a partition without a leader, this
 * takes the epoch of the last record from the disk instead, where the log there has the same end.
 */
export const withEpochsOfDisks = (now: Survey, { disks }: ReplicaFacts): Survey => {
  if (!now.logs.known || disks.size === 0) return now
  const exact = (name: string, copy: LogEnds['local'][number]) => {
    const listing = disks.get(copy.broker)
    const own = listing?.known === true ? listing.value.replicas.get(name) : undefined
    return own?.end === copy.end && own.written !== null ? { ...copy, epoch: own.written } : copy
  }
  const logs = new Map(now.logs.value)
  for (const [name, ends] of logs) if (ends.highWatermark === null) logs.set(name, { ...ends, local: ends.local.map((copy) => exact(name, copy)) })
  return { ...now, logs: known(logs, now.logs.by) }
}

const DAMAGE: Readonly<Record<NonNullable<Copy['damage']>, string>> = {
  missing: 'has no folder of the partition',
  foreign: 'has a folder without the id of this topic',
  shortened: 'has a log that was cut short',
}

export const describeDamage = ({ broker, damage }: Copy): string => `broker ${broker} ${damage === null ? 'is behind' : DAMAGE[damage]}`

export const describeBehind = (name: string, { copy, ahead }: Behind): string =>
  `${name}: ${describeDamage(copy)}, and lacks ${plural(Math.max(1, ahead.end - commonEnd(copy, ahead)), 'record')} of broker ${ahead.broker}`
