// Compares two copies of one partition by their files: which records both have, and whether the others may have been acknowledged.
import type { Known } from '../../model/known.ts'
import { partitionName } from '../../model/partitions.ts'
import { missingReplica, type ReplicaOnDisk } from '../../model/replicas.ts'
import { type Instant, minutes, seconds } from '../../units.ts'

/** One listing of the disks of a broker. */
export interface DiskListing {
  /** By partition name. */
  readonly replicas: ReadonlyMap<string, ReplicaOnDisk>
  /** Time of the latest record in any partition; null: no record has a time. */
  readonly lastWriteAt: Instant | null
}

/** By broker id. A broker without an entry was not listed. */
export type DiskListings = ReadonlyMap<number, Known<DiskListing>>

/** When the last record reached the disk. Without the time of the file, that of the record has to do: a producer may have set an old one. */
const appendedAt = ({ modifiedAt, writtenAt, written }: ReplicaOnDisk): Instant | null => (written === null ? null : (modifiedAt ?? writtenAt))

export const indexListing = (found: readonly ReplicaOnDisk[]): DiskListing => {
  const replicas = new Map<string, ReplicaOnDisk>()
  let lastWriteAt: Instant | null = null
  for (const replica of found) {
    // After a move between two log directories, the checkpoint of the first one may still name the partition.
    if (replica.missing !== true || !replicas.has(partitionName(replica))) replicas.set(partitionName(replica), replica)
    const at = appendedAt(replica)
    if (at !== null) lastWriteAt = Math.max(lastWriteAt ?? 0, at)
  }
  return { replicas, lastWriteAt }
}

/** `foreign`: Kafka would not take the folder for this topic's. `shortened`: the log ends before its own high watermark. */
type Damage = 'missing' | 'foreign' | 'shortened'

/** The log that a broker has once it is started. That of a `foreign` folder is empty. */
export interface Copy extends ReplicaOnDisk, Pick<DiskListing, 'lastWriteAt'> {
  readonly broker: number
  readonly damage: Damage | null
  /** Records in a `foreign` folder. */
  readonly foreignRecords: number
}

export interface PartitionIdentity {
  readonly topic: string
  readonly partition: number
  /** null: not known. */
  readonly topicId: string | null
}

/**
 * With KRaft, a folder with another topic id or without one is renamed or deleted at the start (LogManager.isStrayKraftReplica). With
 * ZooKeeper, a folder without an id gets one, and another id is an error (INCONSISTENT_TOPIC_ID). An empty log may not have its id yet.
 */
const isForeign = ({ topicId, end }: ReplicaOnDisk, wanted: string | null, kraft: boolean): boolean =>
  topicId === null ? kraft && end > 0 : wanted !== null && topicId !== wanted

export const copyOn = (broker: number, { replicas, lastWriteAt }: DiskListing, of: PartitionIdentity, kraft: boolean): Copy => {
  const found = replicas.get(partitionName(of)) ?? missingReplica(of.topic, of.partition, null)
  const about = { broker, lastWriteAt, foreignRecords: 0 }
  if (found.missing === true) return { ...found, ...about, damage: 'missing' }
  if (isForeign(found, of.topicId, kraft))
    return { ...missingReplica(of.topic, of.partition, found.highWatermark), ...about, damage: 'foreign', foreignRecords: found.end }
  return { ...found, ...about, damage: (found.highWatermark ?? 0) > found.end ? 'shortened' : null }
}

/** The leader epoch of the last record. If the last segment is empty, the checkpoint of epochs may tell. */
export const lastEpoch = ({ written, epoch, epochStart, end }: Copy): number | null => written ?? (epochStart !== null && epochStart < end ? epoch : null)

/** Above 0 if `a` reaches further: by last leader epoch, then by offset. Logs of the same epoch are prefixes of each other. */
export const compareReach = (a: Copy, b: Copy): number => {
  const [ofA, ofB] = [lastEpoch(a), lastEpoch(b)]
  return (ofA === null || ofB === null ? 0 : ofA - ofB) || a.end - b.end
}

/** Where `later` began an epoch that `earlier` has no record of. From there on they differ (KIP-101). */
const forkOf = (later: Copy, earlier: Copy): number => {
  const last = lastEpoch(earlier)
  const isNewer = last !== null && later.epoch !== null && later.epochStart !== null && later.epoch > last
  return isNewer ? later.epochStart : Number.POSITIVE_INFINITY
}

/** The offset up to which both may have the same records. */
export const commonEnd = (a: Copy, b: Copy): number => Math.min(a.end, b.end, forkOf(a, b), forkOf(b, a))

/**
 * `last` directly followed the leader that wrote these records, had every committed record, and still has them. So the extra records of
 * `copy` were in transit when that leader died. With KRaft, the last leader is elected again after a power cut, with its losses. The time
 * without a leader takes an epoch of its own, so the epochs are then not consecutive. With ZooKeeper, every change of the ISR takes one.
 */
const tookOver = ({ written }: Copy, { epoch, epochStart, end }: Copy, kraft: boolean): boolean =>
  written !== null && epoch !== null && epochStart !== null && (kraft ? written === epoch - 1 : written < epoch) && end >= epochStart

/** Clocks of machines and of producers may differ by this much. */
const CLOCK_SKEW = minutes(10)
/** How long before the others a replica in sync may have died. While there is no controller, nothing removes it from the ISR. */
const REPLICA_LAG = minutes(10)
/** A follower that is in sync has a new record within this time. */
const FETCH_DELAY = seconds(1)

/** The same across machines, whose clocks differ. */
const FETCH_DELAY_APART = seconds(30)

const onOneMachine = (a: Copy, b: Copy): boolean =>
  a.machineSince !== null && b.machineSince !== null && Math.abs(a.machineSince - b.machineSince) < FETCH_DELAY

/** The segment of `last` was changed after the longer one, but has less: a program other than Kafka has cut it. */
const wasCut = (copy: Copy, last: Copy): boolean =>
  copy.modifiedAt !== undefined &&
  last.modifiedAt !== undefined &&
  last.modifiedAt > copy.modifiedAt + (onOneMachine(copy, last) ? FETCH_DELAY : FETCH_DELAY_APART)

/**
 * The broker was killed but its machine kept power: the machine has run since before these records were written, so all its records of
 * that time are still there, and no others were committed. Its disk is also of that time, not restored from an older copy.
 */
const onlyKilled = (copy: Copy, { machineSince, lastWriteAt }: Copy): boolean => {
  const at = appendedAt(copy)
  return at !== null && machineSince !== null && lastWriteAt !== null && machineSince + CLOCK_SKEW < at && lastWriteAt + REPLICA_LAG >= at
}

/**
 * Whether the extra records of `copy` were never acknowledged by all replicas in sync. Valid only if `last` was in sync, and no stale replica
 * can have been elected: with unclean election on, one may have taken over in the same way (PartitionChangeBuilder.electAnyLeader).
 */
export const neverCommitted = (copy: Copy, last: Copy, kraft: boolean): boolean =>
  last.damage === null && (tookOver(copy, last, kraft) || (onlyKilled(copy, last) && !wasCut(copy, last) && copy.highWatermark !== null))

/** There is a sign that `last` once had the extra records of `copy`: its segment was cut, or its machine has started again since. */
export const mayHaveLost = (copy: Copy, last: Copy): boolean =>
  wasCut(copy, last) || (last.machineSince !== null && last.machineSince > (appendedAt(copy) ?? Number.POSITIVE_INFINITY))
