// Compares the replicas of a partition by their files: which records each has, and whether the others may have been
// acknowledged.
import { unique } from '../../collections.ts'
import { buildMissingReplica, type ReplicaCopyFailure, type ReplicaOnDisk } from '../../model/disks.ts'
import { isKnownAs, isKnownFalse, type Known, known } from '../../model/known.ts'
import { formatPartition, listElectableReplicas, type PartitionRow } from '../../model/partitions.ts'
import { findBrokerNode, type LogEndOffsets, listSurveyedBrokerIds, type Survey } from '../../model/survey.ts'
import { type Instant, minutes, plural, seconds } from '../../units.ts'
import { isBrokerWithoutNode, isOutOfService } from '../brokers/status.ts'
import { isDataProvenLost } from '../plans/unclean-election.ts'
import { usesKraft } from '../quorum/identity.ts'
import { buildTopicIdInference } from './folder-identity.ts'

/** One listing of the disks of a broker. */
export interface DiskListing {
  /** By partition name. */
  readonly replicas: ReadonlyMap<string, ReplicaOnDisk>
  /** Time of the latest record in any partition; null: no record has a time. */
  readonly lastWriteAt: Instant | null
  /**
   * A log ends before its own high watermark, so this disk has lost writes. Its other logs may have lost their last
   * records too, without such a sign: Kafka writes the checkpoint only every 5 s.
   */
  readonly hasLostWrites: boolean
}

const isShortened = ({ missing, highWatermark, end }: ReplicaOnDisk): boolean =>
  missing !== true && (highWatermark ?? 0) > end

/**
 * When the last record reached the disk. Without the time of the file, that of the record has to do: a producer may
 * have set an old one.
 */
const getAppendTime = ({ modifiedAt, writtenAt, written }: ReplicaOnDisk): Instant | null =>
  written === null ? null : (modifiedAt ?? writtenAt)

export const buildDiskListing = (found: readonly ReplicaOnDisk[]): DiskListing => {
  const replicas = new Map<string, ReplicaOnDisk>()
  let lastWriteAt: Instant | null = null
  for (const replica of found) {
    // After a move between two log directories, the checkpoint of the first one may still name the partition.
    if (replica.missing !== true || !replicas.has(formatPartition(replica)))
      replicas.set(formatPartition(replica), replica)
    const at = getAppendTime(replica)
    if (at !== null) lastWriteAt = Math.max(lastWriteAt ?? 0, at)
  }
  return { replicas, lastWriteAt, hasLostWrites: found.some(isShortened) }
}

/**
 * `foreign`: Kafka would not take the folder for this topic's. `shortened`: the log ends before its own high watermark.
 */
type ReplicaDamage = 'missing' | 'foreign' | 'shortened'

/** The log that a broker has once it is started. That of a `foreign` folder is empty. */
export interface ReplicaCopy extends ReplicaOnDisk, Omit<DiskListing, 'replicas'> {
  readonly broker: number
  readonly damage: ReplicaDamage | null
  /** Records in a `foreign` folder. */
  readonly foreignRecords: number
}

interface PartitionIdentity {
  readonly topic: string
  readonly partition: number
  /** null: not known. */
  readonly topicId: string | null
}

/**
 * With KRaft, a folder with another topic id or without one is renamed or deleted at the start
 * (LogManager.isStrayKraftReplica). With ZooKeeper, a folder without an id gets one, and another id is an error
 * (INCONSISTENT_TOPIC_ID). An empty log may not have its id yet.
 */
const isForeignFolder = ({ topicId, end }: ReplicaOnDisk, expectedId: string | null, kraft: boolean): boolean =>
  topicId === null ? kraft && end > 0 : expectedId !== null && topicId !== expectedId

export const getReplicaCopy = (
  broker: number,
  { replicas, ...disk }: DiskListing,
  of: PartitionIdentity,
  kraft: boolean,
): ReplicaCopy => {
  const found = replicas.get(formatPartition(of)) ?? buildMissingReplica(of.topic, of.partition, null)
  const about = { ...disk, broker, foreignRecords: 0 }
  if (found.missing === true) return { ...found, ...about, damage: 'missing' }
  if (isForeignFolder(found, of.topicId, kraft))
    return {
      ...buildMissingReplica(of.topic, of.partition, found.highWatermark),
      ...about,
      damage: 'foreign',
      foreignRecords: found.end,
    }
  return { ...found, ...about, damage: isShortened(found) ? 'shortened' : null }
}

/** The leader epoch of the last record. If the last segment is empty, the checkpoint of epochs may tell. */
export const getLastRecordEpoch = ({ written, epoch, epochStart, end }: ReplicaCopy): number | null =>
  written ?? (epochStart !== null && epochStart < end ? epoch : null)

/**
 * Above 0 if `a` reaches further: by last leader epoch, then by offset. Logs of the same epoch are prefixes of each
 * other.
 */
export const compareLogEnds = (a: ReplicaCopy, b: ReplicaCopy): number => {
  const [ofA, ofB] = [getLastRecordEpoch(a), getLastRecordEpoch(b)]
  return (ofA === null || ofB === null ? 0 : ofA - ofB) || a.end - b.end
}

/** Where `later` began an epoch that `earlier` has no record of. From there on they differ (KIP-101). */
const findDivergence = (later: ReplicaCopy, earlier: ReplicaCopy): number => {
  const last = getLastRecordEpoch(earlier)
  const isNewer = last !== null && later.epoch !== null && later.epochStart !== null && later.epoch > last
  return isNewer ? later.epochStart : Number.POSITIVE_INFINITY
}

/** The offset up to which both may have the same records. */
export const findCommonEndOffset = (a: ReplicaCopy, b: ReplicaCopy): number =>
  Math.min(a.end, b.end, findDivergence(a, b), findDivergence(b, a))

/**
 * `last` directly followed the leader that wrote these records, had every committed record, and still has them. So the
 * extra records of `copy` were in transit when that leader died. With KRaft, the last leader is elected again after a
 * power cut, with its losses. The time without a leader takes an epoch of its own, so the epochs are then not
 * consecutive. With ZooKeeper, every change of the ISR takes one.
 */
const isDirectSuccessor = (
  { written }: ReplicaCopy,
  { epoch, epochStart, end }: ReplicaCopy,
  kraft: boolean,
): boolean =>
  written !== null &&
  epoch !== null &&
  epochStart !== null &&
  (kraft ? written === epoch - 1 : written < epoch) &&
  end >= epochStart

/** Clocks of machines and of producers may differ by this much. */
const MAX_CLOCK_SKEW_MS = minutes(10)
/**
 * How long before the others a replica in sync may have died. While there is no controller, nothing removes it from the
 * ISR.
 */
const MAX_REPLICA_LAG_MS = minutes(10)
/** A follower that is in sync has a new record within this time. */
const LOCAL_FETCH_DELAY_MS = seconds(1)

/** The same across machines, whose clocks differ. */
const REMOTE_FETCH_DELAY_MS = seconds(30)

const areOnOneMachine = (a: ReplicaCopy, b: ReplicaCopy): boolean =>
  a.machineSince !== null && b.machineSince !== null && Math.abs(a.machineSince - b.machineSince) < LOCAL_FETCH_DELAY_MS

/** The segment of `last` was changed after the longer one, but has less: a program other than Kafka has cut it. */
const wasTruncatedExternally = (copy: ReplicaCopy, last: ReplicaCopy): boolean =>
  copy.modifiedAt !== undefined &&
  last.modifiedAt !== undefined &&
  last.modifiedAt > copy.modifiedAt + (areOnOneMachine(copy, last) ? LOCAL_FETCH_DELAY_MS : REMOTE_FETCH_DELAY_MS)

/**
 * The broker was killed but its machine kept power: the machine has run since before these records were written, so all
 * its records of that time are still there, and no others were committed. Its disk is also of that time, not restored
 * from an older copy.
 */
const wasKilledWithPowerOn = (copy: ReplicaCopy, { machineSince, lastWriteAt }: ReplicaCopy): boolean => {
  const at = getAppendTime(copy)
  return (
    at !== null &&
    machineSince !== null &&
    lastWriteAt !== null &&
    machineSince + MAX_CLOCK_SKEW_MS < at &&
    lastWriteAt + MAX_REPLICA_LAG_MS >= at
  )
}

/**
 * There is a sign that `last` once had the extra records of `copy`: its segment was cut, its disk has lost other writes,
 * or its machine has started again since.
 */
const mayHaveLostRecords = (copy: ReplicaCopy, last: ReplicaCopy): boolean =>
  wasTruncatedExternally(copy, last) ||
  last.hasLostWrites ||
  (last.machineSince !== null && last.machineSince > (getAppendTime(copy) ?? Number.POSITIVE_INFINITY))

/**
 * Whether the extra records of `copy` were never acknowledged by all replicas in sync. Valid only if `last` was in
 * sync, and no stale replica can have been elected: with unclean election on, one may have taken over in the same way
 * (PartitionChangeBuilder.electAnyLeader).
 */
const wasNeverCommitted = (copy: ReplicaCopy, last: ReplicaCopy, kraft: boolean): boolean =>
  last.damage === null &&
  (isDirectSuccessor(copy, last, kraft) ||
    (wasKilledWithPowerOn(copy, last) && !mayHaveLostRecords(copy, last) && copy.highWatermark !== null))

// Judges a partition that has no running replica in sync, by the disks of all its replicas. Kafka elects by the last
// known ISR, not by the disk, and the followers then delete what the leader lacks. So kdr finds out first which brokers
// may lead, and which have every record.

export interface FailedReplicaCopy extends ReplicaCopyFailure {
  readonly from: number
  readonly to: number
}

/** What a run has read of the replicas. */
export interface ReplicaFacts {
  /** By broker id. A broker without an entry was not listed. */
  readonly disks: ReadonlyMap<number, Known<DiskListing>>
  /**
   * By broker, then by partition: the offset at which the last epoch of that broker's copy ends in the running leader's
   * log.
   */
  readonly leaderEnds: ReadonlyMap<number, ReadonlyMap<string, number>>
  /** Topics that had unclean election on when the run began. */
  readonly uncleanTopics: ReadonlySet<string>
  /** Brokers that the operator has given up. */
  readonly gone: readonly number[]
  /** Brokers that the run starts. */
  readonly starting?: readonly number[]
  /** Brokers whose disks lack records of other partitions, as a snapshot does. See `listOlderDisks`. */
  readonly olderDisks?: readonly number[]
  /** By partition. */
  readonly copyFailures?: ReadonlyMap<string, readonly FailedReplicaCopy[]>
  /** By partition: the missing records whose loss the operator has accepted. */
  readonly accepted?: ReadonlyMap<string, number>
}

/** A broker that was in sync, and lacks records of another disk. */
export interface IncompleteReplica {
  readonly copy: ReplicaCopy
  /** The copy that has the most of what it lacks. */
  readonly ahead: ReplicaCopy
  /**
   * A checkpoint proves that some of these records were acknowledged, or there is a sign that the copy once had them.
   */
  readonly lost: boolean
  /** False: the records may have been in transit when the brokers died, and nothing speaks against that. */
  readonly harmful: boolean
  /** Its segment was cut, its disk has lost other writes, or its machine has started again since the records' time. */
  readonly mayBeCut: boolean
  /** False: it leaves the ELR when it starts. */
  readonly mayLead: boolean
}

export interface ReplicaComparison extends PartitionIdentity {
  readonly name: string
  readonly replicas: readonly number[]
  /** null: not known. */
  readonly leaderEpoch: number | null
  /** Brokers that Kafka may elect; null: not known. */
  readonly eligible: readonly number[] | null
  /** All replicas crashed: Kafka waits for the last leader, even if another eligible broker is back. */
  readonly crashed: boolean
  readonly copies: readonly ReplicaCopy[]
  /** Brokers whose disks could not be read and may have records. */
  readonly unread: readonly number[]
  /** The copies that have every record of any disk, except those that were provably never acknowledged. */
  readonly whole: readonly ReplicaCopy[]
  readonly behind: readonly IncompleteReplica[]
  /** The highest offset that a checkpoint calls committed. */
  readonly committed: number
  /** Committed records that no disk has any more. */
  readonly missing: number
  readonly copyFailures: readonly FailedReplicaCopy[]
}

/**
 * The last leader of a partition that has lost its whole ISR. Eligible replicas (ELR) that return after a crash are
 * removed from the ELR, and Kafka then elects the last leader, whatever the configuration says (KIP-966,
 * ReplicationControlManager.handleBrokerUncleanShutdown).
 */
const findLastLeader = (row: PartitionRow): number | null => {
  const [last, ...others] = row.leader < 0 && row.isr.length === 0 ? (row.lastKnownElr ?? []) : []
  return others.length === 0 ? (last ?? null) : null
}

/** null: not known. */
const listEligible = (row: PartitionRow): readonly number[] | null => {
  const [lastKnownIsr, last] = [listElectableReplicas(row), findLastLeader(row)]
  return lastKnownIsr === null || last === null ? lastKnownIsr : unique([...lastKnownIsr, last])
}

/** Returns the replicas of a partition that are in sync and run. `except`: brokers that are about to restart. */
export const buildRunningIsrLookup = (
  now: Survey,
  except: readonly number[],
): ((row: PartitionRow) => readonly number[]) => {
  const running = new Set(listSurveyedBrokerIds(now).filter((id) => !except.includes(id) && !isOutOfService(now, id)))
  return ({ leader, isr }) => (leader < 0 ? [] : isr.filter((id) => running.has(id)))
}

interface ComparedPartition
  extends PartitionIdentity,
    Pick<ReplicaComparison, 'replicas' | 'leaderEpoch' | 'eligible'> {
  readonly lastLeader: number | null
  /** Unclean election is known to be off, and was off when the run began. */
  readonly clean: boolean
}

/** See `findLastLeader`. If the last leader is back already, it is this broker's start that gets it elected. */
const leavesElrAtStart = (
  now: Survey,
  { lastLeader, clean }: ComparedPartition,
  { broker, crashed }: ReplicaCopy,
): boolean => {
  if (!crashed || !clean || lastLeader === null || lastLeader === broker) return false
  return [broker, lastLeader].every((id) => {
    const node = findBrokerNode(now, id)
    return node !== undefined && isKnownAs(node.state, 'stopped')
  })
}

const compareCopies = (
  now: Survey,
  { disks, gone, uncleanTopics, copyFailures, olderDisks = [] }: ReplicaFacts,
  subject: ComparedPartition,
): ReplicaComparison => {
  const { replicas, eligible, clean } = subject
  const kraft = usesKraft(now)
  const failures = copyFailures?.get(formatPartition(subject)) ?? []
  const copies = replicas.flatMap((broker) => {
    const listing = disks.get(broker)
    if (listing?.known !== true) return []
    // An older disk has lost writes too, although it agrees with its own checkpoints.
    const hasLostWrites = listing.value.hasLostWrites || olderDisks.includes(broker)
    return [getReplicaCopy(broker, { ...listing.value, hasLostWrites }, subject, kraft)]
  })
  const mayBeElected = ({ broker }: ReplicaCopy): boolean => eligible?.includes(broker) ?? true
  // The checkpoint has no topic ids. Its line for a stale replica without a fitting folder may be of an older topic of
  // that name.
  const checkpoints = copies
    .filter((copy) => copy.missing !== true || mayBeElected(copy))
    .map(({ highWatermark }) => highWatermark ?? 0)
  const committed = Math.max(0, ...checkpoints)
  const lacksCommitted = (copy: ReplicaCopy, other: ReplicaCopy): boolean =>
    Math.min(other.end, compareLogEnds(other, copy) > 0 ? committed : (other.highWatermark ?? 0)) >
    findCommonEndOffset(copy, other)
  // Without the ISR: if no copy has lost anything, the one that Kafka elects cleanly has every acknowledged record.
  const noneHarmed =
    eligible === null &&
    copies.every((copy) =>
      copies.every((other) => compareLogEnds(other, copy) <= 0 || wasNeverCommitted(other, copy, kraft)),
    )
  const wasInTransit = (copy: ReplicaCopy, other: ReplicaCopy): boolean =>
    noneHarmed || (clean && eligible?.includes(copy.broker) === true && wasNeverCommitted(other, copy, kraft))
  const listAhead = (copy: ReplicaCopy): readonly ReplicaCopy[] =>
    copies
      .filter((other) => lacksCommitted(copy, other) || (compareLogEnds(other, copy) > 0 && !wasInTransit(copy, other)))
      .sort((a, b) => compareLogEnds(b, a))
  const isHarmful = (copy: ReplicaCopy, other: ReplicaCopy): boolean => {
    if (failures.some(({ to, diverged }) => to === copy.broker && (diverged || mayHaveLostRecords(other, copy))))
      return true
    // Without the ISR, only a copy's own damage tells it from that of a stale replica, which Kafka does not elect.
    if (eligible === null || copy.damage !== null) return copy.damage !== null
    // The topic's own setting has let this broker take over, and it has written since. That loss is counted, but asks
    // nothing.
    if (compareLogEnds(copy, other) > 0 && uncleanTopics.has(subject.topic)) return false
    return lacksCommitted(copy, other) || copy.broker === subject.lastLeader || mayHaveLostRecords(other, copy)
  }
  const behind = copies.filter(mayBeElected).flatMap((copy): IncompleteReplica[] => {
    const others = listAhead(copy)
    const harmful = others.find((other) => isHarmful(copy, other))
    const ahead = harmful ?? others[0]
    const mayBeCut = others.some((other) => mayHaveLostRecords(other, copy))
    const lost = mayBeCut || others.some((other) => lacksCommitted(copy, other))
    const mayLead = !leavesElrAtStart(now, subject, copy)
    return ahead === undefined
      ? []
      : [{ copy, ahead, lost, mayBeCut, mayLead, harmful: mayLead && harmful !== undefined }]
  })
  const isLost = (broker: number): boolean => isDataProvenLost(now, broker, gone) || isBrokerWithoutNode(now, broker)
  return {
    topic: subject.topic,
    partition: subject.partition,
    topicId: subject.topicId,
    name: formatPartition(subject),
    replicas,
    leaderEpoch: subject.leaderEpoch,
    eligible,
    crashed: subject.lastLeader !== null,
    copies,
    unread: replicas.filter((broker) => disks.get(broker)?.known !== true && !isLost(broker)),
    copyFailures: failures,
    whole: failures.some(({ diverged }) => diverged) ? [] : copies.filter((copy) => listAhead(copy).length === 0),
    behind,
    committed,
    missing: Math.max(0, committed - Math.max(0, ...copies.map(({ end }) => end))),
  }
}

export const compareReplicas = (now: Survey, facts: ReplicaFacts, row: PartitionRow): ReplicaComparison => {
  const topic = now.partitions.known ? now.partitions.value.topic(row.topic) : undefined
  const clean = topic !== undefined && isKnownFalse(topic.uncleanElection) && !facts.uncleanTopics.has(row.topic)
  return compareCopies(now, facts, {
    ...row,
    topicId: topic?.id ?? null,
    eligible: listEligible(row),
    lastLeader: findLastLeader(row),
    clean,
  })
}

/** Without a quorum there is no partition table: the disks alone say which partitions exist, and where. */
const compareWithoutMetadata = (now: Survey, facts: ReplicaFacts): readonly ReplicaComparison[] => {
  const found = new Map<string, { topic: string; partition: number; replicas: number[] }>()
  for (const [broker, listing] of facts.disks)
    for (const [name, { topic, partition }] of listing.known ? listing.value.replicas : []) {
      const entry = found.get(name) ?? { topic, partition, replicas: [] }
      entry.replicas.push(broker)
      found.set(name, entry)
    }
  const unread = [...facts.disks].flatMap(([broker, listing]) => (listing.known ? [] : [broker]))
  const unknowns = { leaderEpoch: null, eligible: null, lastLeader: null, clean: false }
  const inferTopicId = buildTopicIdInference(facts.disks)
  return [...found.values()].map(({ replicas, ...at }) =>
    compareCopies(now, facts, { ...at, ...unknowns, topicId: inferTopicId(at), replicas: [...replicas, ...unread] }),
  )
}

/** Compares every partition that has no running replica in sync. `restarting`: brokers that do not count as running. */
export const compareOfflinePartitions = (
  now: Survey,
  facts: ReplicaFacts,
  restarting: readonly number[],
): readonly ReplicaComparison[] => {
  if (!now.partitions.known) return compareWithoutMetadata(now, facts)
  const inSync = buildRunningIsrLookup(now, restarting)
  return [...now.partitions.value.rows()]
    .filter((row) => inSync(row).length === 0)
    .map((row) => compareReplicas(now, facts, row))
}

/**
 * A broker tells the epoch of its record with the latest timestamp, which need not be its last one. For a partition
 * without a leader, this takes the epoch of the last record from the disk instead, where the log there has the same
 * end.
 */
export const applyDiskEpochs = (now: Survey, { disks }: ReplicaFacts): Survey => {
  if (!now.logs.known || disks.size === 0) return now
  const exact = (name: string, copy: LogEndOffsets['local'][number]) => {
    const listing = disks.get(copy.broker)
    const own = listing?.known === true ? listing.value.replicas.get(name) : undefined
    return own?.end === copy.end && own.written !== null ? { ...copy, epoch: own.written } : copy
  }
  const logs = new Map(now.logs.value)
  for (const [name, ends] of logs)
    if (ends.highWatermark === null) logs.set(name, { ...ends, local: ends.local.map((copy) => exact(name, copy)) })
  return { ...now, logs: known(logs, now.logs.by) }
}

const DAMAGE_TEXTS: Readonly<Record<NonNullable<ReplicaCopy['damage']>, string>> = {
  missing: 'has no folder of the partition',
  foreign: 'has a folder without the id of this topic',
  shortened: 'has a log that was cut short',
}

export const describeReplicaDamage = ({ broker, damage }: ReplicaCopy): string =>
  `broker ${broker} ${damage === null ? 'is behind' : DAMAGE_TEXTS[damage]}`

export const describeIncompleteReplica = (name: string, { copy, ahead }: IncompleteReplica): string =>
  `${name}: ${describeReplicaDamage(copy)}, ` +
  `and lacks ${plural(Math.max(1, ahead.end - findCommonEndOffset(copy, ahead)), 'record')} of broker ${ahead.broker}`
