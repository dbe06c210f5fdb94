// How the listing of a disk changes by Kafka's log recovery, and by a copy of replicas.
import type { ReplicaCopyFailure, ReplicaOnDisk } from '../../model/disks.ts'
import type { DiskListing } from './compare-replicas.ts'

/**
 * The replica as its broker will have it. After a crash Kafka cuts the last segment off at the first wrong checksum
 * (LogSegment.recover). A broker that runs has no mark of a clean shutdown either, but has not crashed.
 */
export const applyLogRecovery = (found: ReplicaOnDisk, isStopped: boolean): ReplicaOnDisk => {
  const { crashed, ...replica } = found
  if (!crashed || !isStopped) return replica
  return found.corruptFrom === undefined
    ? found
    : { ...found, end: found.corruptFrom, written: found.lastValidBatch?.epoch ?? null }
}

/** A copy reads every batch of its source, and may find that the log is shorter than listed. */
export const applyFoundCorruption = (
  source: DiskListing,
  { name, sourceEndsWith }: ReplicaCopyFailure,
): DiskListing => {
  const listed = source.replicas.get(name)
  if (listed === undefined || sourceEndsWith === undefined) return source
  const found = { ...listed, corruptFrom: sourceEndsWith.end, lastValidBatch: sourceEndsWith }
  return { ...source, replicas: new Map(source.replicas).set(name, applyLogRecovery(found, true)) }
}

/** The listing of `target` after a copy. Its checkpoint is outside the folders, and stays. */
export const projectCopiedReplicas = (
  source: DiskListing,
  target: DiskListing,
  folders: readonly { readonly name: string }[],
): DiskListing => {
  const replicas = new Map(target.replicas)
  for (const { name } of folders) {
    const copied = source.replicas.get(name)
    if (copied !== undefined)
      replicas.set(name, { ...copied, highWatermark: replicas.get(name)?.highWatermark ?? null })
  }
  return { ...target, replicas }
}
