// Compares the replicas of a partition by their files, to find out which brokers can lead it without losing records. A
// "copy" is the log that one broker has on its disk, and a "listing" is what kdr has read of all logs on a broker's
// disks. For each partition:
//
// 1. Take each broker's copy from the listing of its disks, and note any damage (`getReplicaCopy`).
// 2. Take the highest checkpointed high watermark as the committed offset.
// 3. For each copy, find the copies that have more records. Ignore extra records that provably were never acknowledged
//    (`wasNeverCommitted`).
// 4. A copy is "whole" if no other copy is ahead of it, and none of those has old records that were removed from it
//    (removed-segments.ts). Any other copy that Kafka may elect is "behind".
// 5. Committed records beyond the longest log are "missing": no disk has them.
//
// In a copy, `epoch` is the latest leader epoch that it knows, `written` is the epoch of its last record, and
// `machineSince` is when its machine last booted.
import { unique } from '../../collections.ts'
import { buildMissingReplica, type ReplicaCopyFailure, type ReplicaOnDisk } from '../../model/disks.ts'
import { hasFacts, listAllBrokerIds } from '../../model/facts.ts'
import { isKnownAs, type Known, known, valueOrSafeChoice } from '../../model/known.ts'
import { findNextEpochStart } from '../../model/leader-epochs.ts'
import {
  formatPartition,
  isUncleanOffWhereRead,
  listElectableReplicas,
  type PartitionRow,
} from '../../model/partitions.ts'
import { findBrokerNode, type LogEndOffsets, type Survey } from '../../model/survey.ts'
import { type Instant, minutes, plural, seconds } from '../../units.ts'
import { isBrokerWithoutNode, isIsrHidden, isOutOfService, servesOldConnections } from '../brokers/status.ts'
import { isDataProvenLost } from '../plans/unclean-election.ts'
import { usesKraft } from '../quorum/identity.ts'
import type { SavedReplicas } from './election-loss.ts'
import { buildTopicIdInference } from './folder-identity.ts'
import { compareBeginnings, findRemovedFrom, type OldestRecords, type TrimmedLeader } from './removed-segments.ts'

/** One listing of the disks of a broker. */
export interface DiskListing {
  /** The replicas on the disks, by partition name. */
  readonly replicas: ReadonlyMap<string, ReplicaOnDisk>
  /** The time of the latest record in any partition, or null if no record has a time. */
  readonly lastWriteAt: Instant | null
  /**
   * A log ends before its own high watermark, so this disk has lost writes. Its other logs may have lost their last
   * records too, without such a sign: Kafka writes the checkpoint only every 5 s.
   */
  readonly hasLostWrites: boolean
}

const isShortened = ({ missing, highWatermark, end, unread }: ReplicaOnDisk): boolean =>
  missing !== true && unread === undefined && (highWatermark ?? 0) > end

/**
 * Returns when the last record reached the disk. That is the time of the file, or else the record's timestamp, which is
 * less reliable because a producer may have set an old one.
 */
const getAppendTime = ({ modifiedAt, writtenAt, written }: ReplicaOnDisk): Instant | null =>
  written === null ? null : (modifiedAt ?? writtenAt)

/**
 * Indexes the replicas that were found on a broker's disks, and notes the time and the losses of the disks as a whole.
 */
export const buildDiskListing = (replicasOnDisks: readonly ReplicaOnDisk[]): DiskListing => {
  const replicas = new Map<string, ReplicaOnDisk>()
  let lastWriteAt: Instant | null = null
  for (const replica of replicasOnDisks) {
    // After a move between two log directories, the checkpoint of the first one may still name the partition.
    if (replica.missing !== true || !replicas.has(formatPartition(replica)))
      replicas.set(formatPartition(replica), replica.unread === undefined ? replica : { ...replica, written: null })
    const appendedAt = getAppendTime(replica)
    if (appendedAt !== null) lastWriteAt = Math.max(lastWriteAt ?? 0, appendedAt)
  }
  return { replicas, lastWriteAt, hasLostWrites: replicasOnDisks.some(isShortened) }
}

/**
 * How a copy is damaged.
 * - `missing`: the broker has no folder of the partition.
 * - `foreign`: Kafka would not accept the folder as this topic's.
 * - `shortened`: the log ends before its own high watermark.
 */
type ReplicaDamage = 'missing' | 'foreign' | 'shortened'

/** A broker's log of one partition, as it will be once the broker has started. A `foreign` folder counts as empty. */
export interface ReplicaCopy extends ReplicaOnDisk, Omit<DiskListing, 'replicas'> {
  readonly broker: number
  readonly damage: ReplicaDamage | null
  /** The number of records in a `foreign` folder. */
  readonly foreignRecords: number
}

interface PartitionIdentity {
  readonly topic: string
  readonly partition: number
  /** The topic id, or null if it is not known. */
  readonly topicId: string | null
}

/**
 * Whether Kafka would reject this folder because of its topic id. With KRaft, a folder with another topic id or without
 * one is renamed or deleted at the start (LogManager.isStrayKraftReplica). With ZooKeeper, a folder without an id gets
 * one, and another id is an error (INCONSISTENT_TOPIC_ID). An empty log may not have its id yet.
 */
const isForeignFolder = ({ topicId, end }: ReplicaOnDisk, expectedId: string | null, kraft: boolean): boolean =>
  topicId === null ? kraft && end > 0 : expectedId !== null && topicId !== expectedId

/** Returns one broker's copy of a partition, with its damage. A missing or foreign folder gives an empty copy. */
export const getReplicaCopy = (
  broker: number,
  { replicas, ...disk }: DiskListing,
  identity: PartitionIdentity,
  kraft: boolean,
): ReplicaCopy => {
  const onDisk =
    replicas.get(formatPartition(identity)) ?? buildMissingReplica(identity.topic, identity.partition, null)
  const diskFacts = { ...disk, broker, foreignRecords: 0 }
  if (onDisk.missing === true) return { ...onDisk, ...diskFacts, damage: 'missing' }
  if (isForeignFolder(onDisk, identity.topicId, kraft))
    return {
      ...buildMissingReplica(identity.topic, identity.partition, onDisk.highWatermark),
      ...diskFacts,
      damage: 'foreign',
      foreignRecords: onDisk.end,
    }
  return { ...onDisk, ...diskFacts, damage: isShortened(onDisk) ? 'shortened' : null }
}

/** Returns the leader epoch of the last record. If the last segment is empty, the epoch checkpoint may still tell. */
export const getLastRecordEpoch = ({ written, epoch, epochStart, end }: ReplicaCopy): number | null =>
  written ?? (epochStart !== null && epochStart < end ? epoch : null)

/**
 * Orders two logs by their last leader epoch, then by their end offset. The result is above 0 if `a` reaches further.
 * Logs of the same epoch are prefixes of each other.
 */
export const compareLogEnds = (a: ReplicaCopy, b: ReplicaCopy): number => {
  const [epochOfA, epochOfB] = [getLastRecordEpoch(a), getLastRecordEpoch(b)]
  return (epochOfA === null || epochOfB === null ? 0 : epochOfA - epochOfB) || a.end - b.end
}

/**
 * Returns the offset at which `later` began an epoch that `earlier` has no record of, or infinity. From that offset on,
 * the logs differ (KIP-101).
 */
const findDivergence = (later: ReplicaCopy, earlier: ReplicaCopy): number => {
  const lastEpochOfEarlier = getLastRecordEpoch(earlier)
  return (
    (lastEpochOfEarlier === null ? null : findNextEpochStart(later, lastEpochOfEarlier)) ?? Number.POSITIVE_INFINITY
  )
}

/** Returns the offset up to which both copies may have the same records. */
export const findCommonEndOffset = (a: ReplicaCopy, b: ReplicaCopy): number =>
  Math.min(a.end, b.end, findDivergence(a, b), findDivergence(b, a))

/**
 * Whether the second copy took over directly from the first: its epoch follows that of the first copy's last record,
 * and it still has everything from before its own epoch. A leader that takes over cleanly has every committed record.
 * So any extra records of the first copy were not yet acknowledged when their leader died.
 *
 * With KRaft, the two epochs must be consecutive. A gap means that the partition had no leader for a time, as after a
 * power cut, and the next leader may then have lost records. With ZooKeeper, every change of the ISR raises the epoch,
 * so any later epoch counts.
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
const MAX_APPEND_TIME_SKEW_MS = minutes(10)
/**
 * How much earlier than the other brokers an in-sync replica may have died. It can stay in the ISR that long, because
 * nothing removes it while there is no controller.
 */
const MAX_ISR_OVERSTAY_MS = minutes(10)
/** A follower that is in sync has a new record within this time. */
const LOCAL_FETCH_DELAY_MS = seconds(1)

/** The longest fetch delay that kdr assumes for brokers on different machines, whose clocks differ. */
const REMOTE_FETCH_DELAY_MS = seconds(30)

const areOnOneMachine = (a: ReplicaCopy, b: ReplicaCopy): boolean =>
  a.machineSince !== null && b.machineSince !== null && Math.abs(a.machineSince - b.machineSince) < LOCAL_FETCH_DELAY_MS

/** Whether a program other than Kafka has cut the log of `shorter`: its segment is shorter, but was changed later. */
const wasTruncatedExternally = (longer: ReplicaCopy, shorter: ReplicaCopy): boolean =>
  longer.modifiedAt !== undefined &&
  shorter.modifiedAt !== undefined &&
  shorter.modifiedAt >
    longer.modifiedAt + (areOnOneMachine(longer, shorter) ? LOCAL_FETCH_DELAY_MS : REMOTE_FETCH_DELAY_MS)

/**
 * Whether the machine has booted since its broker last wrote a record. A killed process or container does not count.
 */
export const hasRebooted = ({ machineSince, lastWriteAt }: ReplicaCopy): boolean =>
  machineSince !== null && lastWriteAt !== null && machineSince >= lastWriteAt

/**
 * Whether the broker of the second copy was only killed, while its machine kept running. That is so if the machine
 * booted before the extra records of `longer` were written. The broker then still has everything that it received, so
 * the records that it lacks were never committed. Its last write must also be from about that time, which rules out a
 * disk restored from a snapshot.
 */
const wasKilledWithPowerOn = (longer: ReplicaCopy, { machineSince, lastWriteAt }: ReplicaCopy): boolean => {
  const appendedAt = getAppendTime(longer)
  return (
    appendedAt !== null &&
    machineSince !== null &&
    lastWriteAt !== null &&
    machineSince + MAX_APPEND_TIME_SKEW_MS < appendedAt &&
    lastWriteAt + MAX_ISR_OVERSTAY_MS >= appendedAt
  )
}

/**
 * Whether there is a sign that `shorter` once had the extra records of `longer`: its segment was cut, its disk has lost
 * other writes, or its machine has rebooted since.
 */
const mayHaveLostRecords = (longer: ReplicaCopy, shorter: ReplicaCopy): boolean =>
  wasTruncatedExternally(longer, shorter) ||
  shorter.hasLostWrites ||
  (shorter.machineSince !== null && shorter.machineSince > (getAppendTime(longer) ?? Number.POSITIVE_INFINITY))

/**
 * Whether the records that `longer` has and `shorter` lacks were never acknowledged with acks=all. The caller must make
 * sure that `shorter` was in sync, and that unclean election was off. An unclean election leaves the same traces as a
 * clean one (PartitionChangeBuilder.electAnyLeader).
 *
 * Only the very last records of a broker are unacknowledged, and a reboot takes those first. So extra records that have
 * outlasted a reboot are older, and `shorter` may lack them because its disk was restored from a snapshot.
 */
const wasNeverCommitted = (longer: ReplicaCopy, shorter: ReplicaCopy, kraft: boolean): boolean =>
  shorter.damage === null &&
  (isDirectSuccessor(longer, shorter, kraft) ||
    (wasKilledWithPowerOn(longer, shorter) &&
      !mayHaveLostRecords(longer, shorter) &&
      longer.highWatermark !== null &&
      !hasRebooted(longer)))

// The rest of this file judges a partition that has no running in-sync replica, by the disks of all its replicas. Kafka
// elects by the last known ISR, not by the disk, and the followers then delete what the leader lacks. So kdr finds out
// first which brokers may lead, and which have every record.

/** A failed attempt of kdr to copy a partition's folder `from` one broker `to` another. */
export interface FailedReplicaCopy extends ReplicaCopyFailure {
  readonly from: number
  readonly to: number
}

/** Replicas of one broker that lack old records of their leaders, and that it has no room to fetch again. */
export interface UnrepairedReplicas {
  readonly partitions: readonly string[]
  readonly because: string
  readonly instead: string
}

/** What a run has read of the replicas. */
export interface ReplicaFacts {
  /** The listings of the disks, by broker id. A broker without an entry was not listed. */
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
  /** Brokers whose disks may have been restored from a snapshot, because they lack records of other partitions. */
  readonly olderDisks?: readonly number[]
  /** The brokers that kdr has listed while they served over old connections. Their logs have grown since. */
  readonly growingDisks?: ReadonlySet<number>
  /** The attempts to copy a replica that have failed, by partition name. */
  readonly copyFailures?: ReadonlyMap<string, readonly FailedReplicaCopy[]>
  /** The number of missing records whose loss the operator has accepted, by partition name. */
  readonly accepted?: ReadonlyMap<string, number>
  /** What the saved states say about each partition, by name. It is read only for an election. */
  readonly savedReplicas?: ReadonlyMap<string, readonly SavedReplicas[]>
  /** The leaders whose oldest segments were removed, by partition name. */
  readonly trimmedLeaders?: ReadonlyMap<string, TrimmedLeader>
  /** By broker id. */
  readonly unrepaired?: ReadonlyMap<number, UnrepairedReplicas>
}

/** A broker that was in sync, and lacks records of another disk. */
export interface IncompleteReplica {
  readonly copy: ReplicaCopy
  /** The copy that has the most of the lacking records. */
  readonly ahead: ReplicaCopy
  /**
   * A checkpoint proves that some of these records were acknowledged, or there is a sign that the copy once had them.
   */
  readonly lost: boolean
  /** Whether electing this copy would do harm. False if the records that it lacks may never have been acknowledged. */
  readonly harmful: boolean
  /** The copy's segment was cut, its disk has lost other writes, or its machine has rebooted since those records. */
  readonly mayBeCut: boolean
  /** False if the broker leaves the eligible leader replicas (ELR) when it starts, and so cannot be elected. */
  readonly mayLead: boolean
  /** Set if the copy lacks the oldest records of `ahead`: their number. */
  readonly oldRecords?: number
}

/** The result of comparing all copies of one partition. */
export interface ReplicaComparison extends PartitionIdentity {
  readonly name: string
  readonly replicas: readonly number[]
  /** The leader epoch, or null if it is not known. */
  readonly leaderEpoch: number | null
  /** The brokers that Kafka may elect, or null if they are not known. Empty if Kafka has erased them. */
  readonly eligible: readonly number[] | null
  /** All replicas crashed: Kafka waits for the last leader, even if another eligible broker is back. */
  readonly crashed: boolean
  readonly copies: readonly ReplicaCopy[]
  /** Brokers that may have records, but whose disk, or whose log of this partition, could not be read. */
  readonly unread: readonly number[]
  /** The copies that have every record of any disk, except those that were provably never acknowledged. */
  readonly whole: readonly ReplicaCopy[]
  /** The copies that Kafka may elect although they lack records, and all that lack old ones. */
  readonly behind: readonly IncompleteReplica[]
  /** The brokers that Kafka may elect if they have all lost their disks, and otherwise empty. */
  readonly lostIsr: readonly number[]
  /** The highest offset that a checkpoint calls committed. */
  readonly committed: number
  /** The number of committed records that no disk has any more. */
  readonly missing: number
  readonly copyFailures: readonly FailedReplicaCopy[]
  /** Set if no copy has both the oldest and the newest records. The whole copies then have the newest. */
  readonly lostOldest: OldestRecords | null
  /** The offset from which Kafka should have every record, or null if no copy lacks old ones. */
  readonly oldestOffset: number | null
}

/**
 * Returns the last leader of a partition that has lost its whole ISR, or null. Eligible leader replicas (ELR) that
 * return after a crash are removed from the ELR, and Kafka then elects the last leader, whatever the configuration says
 * (KIP-966, ReplicationControlManager.handleBrokerUncleanShutdown).
 */
const findLastLeader = (row: PartitionRow): number | null => {
  const [lastLeader, ...others] = row.leader < 0 && row.isr.length === 0 ? (row.lastKnownElr ?? []) : []
  return others.length === 0 ? (lastLeader ?? null) : null
}

/** Lists the brokers that Kafka may elect without an unclean election. Returns null if they are not known. */
const listEligible = (row: PartitionRow): readonly number[] | null => {
  const [lastKnownIsr, lastLeader] = [listElectableReplicas(row), findLastLeader(row)]
  return lastKnownIsr === null || lastLeader === null ? lastKnownIsr : unique([...lastKnownIsr, lastLeader])
}

/**
 * Returns a lookup of a partition's running in-sync replicas. It omits `except`, the brokers that are about to restart.
 */
export const buildRunningIsrLookup = (
  now: Survey,
  except: readonly number[],
): ((row: PartitionRow) => readonly number[]) => {
  // If the brokers are unknown, none counts as running, so every partition is compared by its disks.
  const ids = valueOrSafeChoice(now.brokers, []).map(({ id }) => id)
  const running = new Set(ids.filter((id) => !except.includes(id) && !isOutOfService(now, id)))
  return ({ leader, isr }) => (leader < 0 ? [] : isr.filter((id) => running.has(id)))
}

interface ComparedPartition
  extends PartitionIdentity,
    Pick<ReplicaComparison, 'replicas' | 'leaderEpoch' | 'eligible'> {
  /** The result of `findLastLeader`. */
  readonly lastLeader: number | null
  /** Unclean election is off as far as kdr has read, and was off when the run began. */
  readonly clean: boolean
  /** kdr has read that setting on every node that acts on it. */
  readonly isSettingRead: boolean
}

/**
 * Whether Kafka removes this crashed broker from the eligible leader replicas (ELR) when it starts, so that its start
 * elects no leader. That holds only while the partition's last leader is stopped too. If the last leader already runs,
 * the removal makes Kafka elect it.
 */
const leavesElrAtStart = (
  now: Survey,
  { lastLeader, clean, isSettingRead }: ComparedPartition,
  { broker, crashed }: ReplicaCopy,
): boolean => {
  if (!crashed || !clean || !isSettingRead || lastLeader === null || lastLeader === broker) return false
  return [broker, lastLeader].every((id) => {
    const node = findBrokerNode(now, id)
    return node !== undefined && isKnownAs(node.state, 'stopped')
  })
}

/** Compares the copies of one partition, in the steps that the header lists. */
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
    if (listing?.known !== true || listing.value.replicas.get(formatPartition(subject))?.unread !== undefined) return []
    // An older disk has lost writes too, although it agrees with its own checkpoints.
    const hasLostWrites = listing.value.hasLostWrites || olderDisks.includes(broker)
    return [getReplicaCopy(broker, { ...listing.value, hasLostWrites }, subject, kraft)]
  })

  const mayBeElected = ({ broker }: ReplicaCopy): boolean => eligible?.includes(broker) ?? true
  // The high watermark checkpoint names partitions without their topic id. If a stale replica has no folder of this
  // topic, its line may be about an older topic of the same name, and is ignored.
  const checkpoints = copies
    .filter((copy) => copy.missing !== true || mayBeElected(copy) || eligible?.length === 0)
    .map(({ highWatermark }) => highWatermark ?? 0)
  const committed = Math.max(0, ...checkpoints)

  // Whether `other` has committed records that `copy` lacks. If `other` reaches further, its records count as committed
  // up to the highest checkpoint of any disk. Otherwise they count only up to its own checkpoint.
  const lacksCommitted = (copy: ReplicaCopy, other: ReplicaCopy): boolean =>
    Math.min(other.end, compareLogEnds(other, copy) > 0 ? committed : (other.highWatermark ?? 0)) >
    findCommonEndOffset(copy, other)

  // If the ISR is not known, kdr checks all copies against each other. If none has lost anything, whichever copy Kafka
  // elects cleanly has every acknowledged record.
  const hasNoCopyLostRecords =
    eligible === null &&
    copies.every((copy) =>
      copies.every((other) => compareLogEnds(other, copy) <= 0 || wasNeverCommitted(other, copy, kraft)),
    )
  const lacksOnlyUnacknowledged = (copy: ReplicaCopy, other: ReplicaCopy): boolean =>
    hasNoCopyLostRecords || (clean && eligible?.includes(copy.broker) === true && wasNeverCommitted(other, copy, kraft))

  const listAhead = (copy: ReplicaCopy): readonly ReplicaCopy[] =>
    copies
      .filter(
        (other) =>
          lacksCommitted(copy, other) || (compareLogEnds(other, copy) > 0 && !lacksOnlyUnacknowledged(copy, other)),
      )
      .sort((a, b) => compareLogEnds(b, a))

  // Whether electing `copy` would delete records of `other` that were probably acknowledged.
  const isHarmful = (copy: ReplicaCopy, other: ReplicaCopy): boolean => {
    if (failures.some(({ to, diverged }) => to === copy.broker && (diverged || mayHaveLostRecords(other, copy))))
      return true
    // If the ISR is not known, a shorter copy may just be a stale replica, which Kafka does not elect. So it counts as
    // harmful only if it shows damage itself.
    if (eligible === null || copy.damage !== null) return copy.damage !== null
    // The topic allows unclean election, so this broker has taken over and written since. kdr counts that loss, but
    // does not ask the operator about it.
    if (compareLogEnds(copy, other) > 0 && uncleanTopics.has(subject.topic)) return false
    return lacksCommitted(copy, other) || copy.broker === subject.lastLeader || mayHaveLostRecords(other, copy)
  }

  const longest = copies.filter((copy) => listAhead(copy).length === 0)
  const { trimmed, ...oldest } = compareBeginnings(now, copies, longest)
  const findTrimmed = (copy: ReplicaCopy) => trimmed.find((each) => each.copy === copy)

  const behind = copies
    .filter((copy) => mayBeElected(copy) || findTrimmed(copy))
    .flatMap((copy): IncompleteReplica[] => {
      const copiesAhead = listAhead(copy)
      const harmful = copiesAhead.find((other) => isHarmful(copy, other))
      const ahead = harmful ?? copiesAhead[0]
      const mayBeCut = copiesAhead.some((other) => mayHaveLostRecords(other, copy))
      const lost = mayBeCut || copiesAhead.some((other) => lacksCommitted(copy, other))
      const mayLead = !leavesElrAtStart(now, subject, copy)
      const old = findTrimmed(copy)
      // Following a leader does not bring old records back, so such a copy may lead later even if it may not now.
      if (old !== undefined) {
        const isEligible = mayBeElected(copy)
        const risk = { lost: lost && isEligible, mayBeCut, mayLead: true, harmful: isEligible }
        return [{ copy, ahead: old.ahead, ...risk, oldRecords: old.records }]
      }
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
    lostIsr: eligible?.every((id) => isDataProvenLost(now, id, gone)) ? eligible : [],
    crashed: subject.lastLeader !== null,
    copies,
    unread: replicas.filter((broker) => !copies.some((copy) => copy.broker === broker) && !isLost(broker)),
    copyFailures: failures,
    // If an attempt to copy has found different records at one offset, no copy has every record.
    whole: failures.some(({ diverged }) => diverged) ? [] : longest.filter((copy) => !findTrimmed(copy)),
    behind,
    ...oldest,
    committed,
    missing: Math.max(0, committed - Math.max(0, ...copies.map(({ end }) => end))),
  }
}

/**
 * Lists the empty copies that may have had records, if Kafka no longer says which replicas were in sync. The file of a
 * replica that has only fallen behind is older than the records of the others.
 */
export const listEmptiedCopies = ({ eligible, copies }: ReplicaComparison): readonly ReplicaCopy[] => {
  const written = eligible?.length === 0 ? copies.filter(({ end }) => end > 0) : []
  const isOlder = ({ modifiedAt }: ReplicaCopy) =>
    modifiedAt !== undefined && written.some((other) => modifiedAt <= (other.modifiedAt ?? 0))
  return written.length === 0 ? [] : copies.filter((copy) => copy.end === 0 && !isOlder(copy))
}

/** Compares the copies of one partition that the cluster's metadata lists. */
export const compareReplicas = (now: Survey, facts: ReplicaFacts, row: PartitionRow): ReplicaComparison => {
  const topic = now.partitions.known ? now.partitions.value.topic(row.topic) : undefined
  const clean = topic !== undefined && isUncleanOffWhereRead(topic) && !facts.uncleanTopics.has(row.topic)
  return compareCopies(now, facts, {
    ...row,
    topicId: topic?.id ?? null,
    eligible: listEligible(row),
    lastLeader: findLastLeader(row),
    clean,
    isSettingRead: topic?.uncleanElection.known === true,
  })
}

/**
 * Compares all partitions that the read disks have. Without a quorum, the disks alone say which partitions exist, so
 * the result may lack some, or be empty, as long as a disk is unread.
 */
const compareWithoutMetadata = (now: Survey, facts: ReplicaFacts): readonly ReplicaComparison[] => {
  const partitionsByName = new Map<string, { topic: string; partition: number; replicas: number[] }>()
  for (const [broker, listing] of facts.disks)
    for (const [name, { topic, partition }] of listing.known ? listing.value.replicas : []) {
      const entry = partitionsByName.get(name) ?? { topic, partition, replicas: [] }
      entry.replicas.push(broker)
      partitionsByName.set(name, entry)
    }

  const brokers = unique([
    ...facts.disks.keys(),
    ...(hasFacts(now, 'brokers') ? listAllBrokerIds(now) : (facts.starting ?? [])),
  ])
  const unread = brokers.filter((broker) => facts.disks.get(broker)?.known !== true)
  const unknowns = { leaderEpoch: null, eligible: null, lastLeader: null, clean: false, isSettingRead: false }
  const inferTopicId = buildTopicIdInference(facts.disks)
  // A disk that could not be read may have any partition, so its broker counts as a replica of each.
  return [...partitionsByName.values()].map(({ replicas, ...identity }) =>
    compareCopies(now, facts, {
      ...identity,
      ...unknowns,
      topicId: inferTopicId(identity),
      replicas: [...replicas, ...unread],
    }),
  )
}

/** Compares every partition without a running in-sync replica. The `restarting` brokers do not count as running. */
export const compareOfflinePartitions = (
  now: Survey,
  facts: ReplicaFacts,
  restarting: readonly number[],
): readonly ReplicaComparison[] => {
  // The logs of brokers that still serve keep growing, so only damage shows that a replica has lost records.
  const isServed = ({ replicas, copies }: ReplicaComparison) =>
    replicas.some((id) => !restarting.includes(id) && servesOldConnections(now, id)) &&
    copies.every(({ broker, damage }) => damage === null || !restarting.includes(broker))
  if (isIsrHidden(now)) return compareWithoutMetadata(now, facts).filter((each) => !isServed(each))
  if (!now.partitions.known) return compareWithoutMetadata(now, facts)
  const inSync = buildRunningIsrLookup(now, restarting)
  return [...now.partitions.value.rows()]
    .filter((row) => inSync(row).length === 0)
    .map((row) => compareReplicas(now, facts, row))
}

/** Whether a listing of the broker's disk shows that the oldest segments of this partition were removed. */
export const isListedAsTrimmed = (now: Survey, { disks }: ReplicaFacts, name: string, broker: number): boolean => {
  const listing = disks.get(broker)
  const onDisk = listing?.known === true ? listing.value.replicas.get(name) : undefined
  return onDisk !== undefined && findRemovedFrom(now, onDisk) !== null
}

/**
 * Returns the cluster's state `now` with exact leader epochs for the partitions that have no leader. A broker reports
 * the epoch of its record with the latest timestamp, which need not be its last one. So this takes the epoch of the
 * last record from the disk instead, where the log there has the same end.
 */
export const applyDiskEpochs = (now: Survey, { disks }: ReplicaFacts): Survey => {
  if (!now.logs.known || disks.size === 0) return now
  const withDiskEpoch = (name: string, copy: LogEndOffsets['local'][number]) => {
    const listing = disks.get(copy.broker)
    const onDisk = listing?.known === true ? listing.value.replicas.get(name) : undefined
    return onDisk?.end === copy.end && onDisk.written !== null ? { ...copy, epoch: onDisk.written } : copy
  }
  const logs = new Map(now.logs.value)
  for (const [name, ends] of logs)
    if (ends.highWatermark === null)
      logs.set(name, { ...ends, local: ends.local.map((copy) => withDiskEpoch(name, copy)) })
  return { ...now, logs: known(logs, now.logs.by) }
}

const DAMAGE_TEXTS: Readonly<Record<NonNullable<ReplicaCopy['damage']>, string>> = {
  missing: 'has no folder of the partition',
  foreign: 'has a folder without the id of this topic',
  shortened: 'has a log that was cut short',
}

export const describeReplicaDamage = ({ broker, damage }: ReplicaCopy): string =>
  `broker ${broker} ${damage === null ? 'is behind' : DAMAGE_TEXTS[damage]}`

export const describeIncompleteReplica = (name: string, { copy, ahead, oldRecords }: IncompleteReplica): string =>
  oldRecords !== undefined
    ? `${name}: broker ${copy.broker} lacks the oldest ${plural(oldRecords, 'record')} of broker ${ahead.broker}`
    : `${name}: ${describeReplicaDamage(copy)}, ` +
      `and lacks ${plural(Math.max(1, ahead.end - findCommonEndOffset(copy, ahead)), 'record')} of broker ${ahead.broker}`
