// Finds the partitions that have no leader although every replica runs. `kdr recover partitions` elects one for them.
import { listAllPartitions, type SurveyWith } from '../../model/facts.ts'
import { formatPartition, hasNoElectableReplica, type PartitionRow } from '../../model/partitions.ts'
import { plural } from '../../units.ts'
import { joinTruncatedBy } from '../findings.ts'
import { areAllReplicasRunning } from '../plans/unclean-election.ts'

export const listUnelectedPartitions = (now: SurveyWith<'partitions'>): readonly PartitionRow[] =>
  listAllPartitions(now).filter((row) => row.leader < 0 && areAllReplicasRunning(now, row))

export const describeUnelectedPartitions = (rows: readonly PartitionRow[]): string => {
  const text =
    `${plural(rows.length, 'partition has', 'partitions have')} no leader, although every replica runs ` +
    `(${joinTruncatedBy(rows, formatPartition)})`
  return rows.some(hasNoElectableReplica)
    ? `${text}: Kafka has erased the eligible leader replicas, as it does when min.insync.replicas changes, ` +
        'and will elect none by itself'
    : text
}
