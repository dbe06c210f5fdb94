// Whether the disk of a stopped broker may be an older copy, such as a snapshot. Such a disk agrees with its own
// checkpoints, so only the partitions that it shares with other brokers can show that it lacks records.
import { formatPartition } from '../../model/partitions.ts'
import { listPartitionRows, type Survey } from '../../model/survey.ts'
import { isOutOfService } from '../brokers/status.ts'
import type { ReplicaComparison, ReplicaFacts } from './compare-replicas.ts'

/**
 * A leader has every record of its own epoch. Kafka does not record who led an epoch, so kdr assumes the preferred
 * leader. If that is wrong, the loss is called "not known" without need.
 */
const lacksOwnRecords = (now: Survey, { disks, leaderEnds }: ReplicaFacts, broker: number): boolean => {
  const listing = disks.get(broker)
  if (listing?.known !== true || !isOutOfService(now, broker)) return false
  return listPartitionRows(now).some((row) => {
    if (row.replicas[0] !== broker) return false
    const name = formatPartition(row)
    const own = listing.value.replicas.get(name)
    if (own === undefined || own.epoch !== own.written || own.written === row.leaderEpoch) return false
    return (leaderEnds.get(broker)?.get(name) ?? 0) > own.end
  })
}

/** `offline`: the partitions without a running replica in sync. `facts.leaderEnds` has the others. */
export const mayBeOlderDisk = (
  now: Survey,
  facts: ReplicaFacts,
  offline: readonly ReplicaComparison[],
  broker: number,
): boolean =>
  lacksOwnRecords(now, facts, broker) ||
  offline.some(
    ({ eligible, behind }) =>
      eligible !== null && behind.some(({ copy, lost }) => lost && copy.broker === broker && copy.damage === null),
  )
