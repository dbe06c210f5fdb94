// Predicts how the logs on a broker's disk will change: through Kafka's log recovery at the next start, and when kdr
// copies replicas to that disk. A "listing" is what kdr has read of all logs on one broker's disks.
import type { ReplicaCopyFailure, ReplicaOnDisk } from '../../model/disks.ts'
import { type Known, known } from '../../model/known.ts'
import type { Survey } from '../../model/survey.ts'
import type { DiskListing } from './compare-replicas.ts'

/**
 * Returns the replica as its broker will have it after a start. After a crash, Kafka cuts the last segment off at the
 * first wrong checksum (LogSegment.recover). `crashed` only means that the disk has no clean-shutdown file. That is
 * also true of a running broker, so it counts only if `isStopped` is set.
 */
export const applyLogRecovery = (onDisk: ReplicaOnDisk, isStopped: boolean): ReplicaOnDisk => {
  const { crashed, ...replica } = onDisk
  if (!crashed || !isStopped) return replica
  return onDisk.corruptFrom === undefined
    ? onDisk
    : { ...onDisk, end: onDisk.corruptFrom, written: onDisk.lastValidBatch?.epoch ?? null }
}

/**
 * Shortens a log in the listing if an attempt to copy it has found a corrupt batch. Kafka would cut the log off there.
 * `sourceEndsWith` is the last valid batch before the corrupt one.
 */
export const applyFoundCorruption = (
  source: DiskListing,
  { name, sourceEndsWith }: ReplicaCopyFailure,
): DiskListing => {
  const listed = source.replicas.get(name)
  if (listed === undefined || sourceEndsWith === undefined) return source
  const found = { ...listed, corruptFrom: sourceEndsWith.end, lastValidBatch: sourceEndsWith }
  return { ...source, replicas: new Map(source.replicas).set(name, applyLogRecovery(found, true)) }
}

/** Returns the replica after a copy. The target keeps its high watermark if that is higher and of the same topic. */
const projectCopiedReplica = (copied: ReplicaOnDisk, replaced: ReplicaOnDisk | undefined): ReplicaOnDisk => {
  const isOtherTopic = replaced?.topicId != null && copied.topicId !== null && replaced.topicId !== copied.topicId
  const targetHighWatermark = isOtherTopic ? null : (replaced?.highWatermark ?? null)
  const highWatermark =
    copied.highWatermark === null
      ? targetHighWatermark
      : Math.max(targetHighWatermark ?? 0, Math.min(copied.highWatermark, copied.end))
  return { ...copied, highWatermark }
}

/**
 * Returns the listings of the brokers as they will be after these copies. A dry run uses this, because it only plans
 * the copies and does not make them.
 */
export const projectCopiedReplicas = (
  disks: ReadonlyMap<number, Known<DiskListing>>,
  copies: Survey['projectedCopies'] = [],
): ReadonlyMap<number, Known<DiskListing>> =>
  copies.reduce((before, { from, to, folders }) => {
    const [source, target] = [before.get(from), before.get(to)]
    if (!source?.known || !target?.known) return before

    const replicas = new Map(target.value.replicas)
    for (const name of folders) {
      const copied = source.value.replicas.get(name)
      if (copied !== undefined) replicas.set(name, projectCopiedReplica(copied, replicas.get(name)))
    }
    return new Map(before).set(to, known({ ...target.value, replicas }, target.by))
  }, disks)
