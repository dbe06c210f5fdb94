// The coordinators of groups and transactions in the simulation. A broker loads its copy when it becomes the leader,
// and fails if that copy is damaged. The group coordinator of Kafka 4, which KRaft stands for here, then refuses its
// clients. The other coordinators only log the failure, and answer. Unlike real ones, they have forgotten nothing.
import { computeCoordinatorPartition } from '../../model/contents.ts'
import { type CoordinatorKind, findCoordinatorKind, TOPIC_BY_COORDINATOR } from '../../model/coordinators.ts'
import type { SimCluster } from './cluster.ts'
import type { SimPartition } from './state.ts'

const formatLoadError = (cluster: SimCluster, kind: CoordinatorKind, id: number, name: string): string => {
  if (kind === 'transaction')
    return `ERROR [Transaction State Manager ${id}]: Error loading transactions from transaction log ${name}`
  return cluster.mode === 'kraft'
    ? `ERROR [GroupCoordinator id=${id}] Failed to load metadata from ${name} with epoch 2 due to Record size 0.`
    : `ERROR [GroupMetadataManager brokerId=${id}] Error loading offsets from ${name}`
}

const formatLoadStart = (cluster: SimCluster, kind: CoordinatorKind, id: number, name: string): string => {
  if (kind === 'transaction') return `INFO [Transaction State Manager ${id}]: Loading transaction metadata from ${name}`
  return cluster.mode === 'kraft'
    ? `INFO [GroupCoordinator id=${id}] Scheduling loading of metadata from ${name} with epoch 2`
    : `INFO [GroupMetadataManager brokerId=${id}] Scheduling loading of offsets and group metadata from ${name}`
}

/** Lets the new leader of a partition load it, if it belongs to a coordinator. */
export const loadSimCoordinator = (cluster: SimCluster, partition: SimPartition): void => {
  const kind = findCoordinatorKind(partition.topic.name)
  if (kind === undefined) return
  const log = cluster.getLog(partition.leader, partition)
  log.hasFailedToLoad = log.corruptAt !== null
  if (!log.hasFailedToLoad) return
  const name = `${partition.topic.name}-${partition.index}`
  cluster
    .broker(partition.leader)
    ?.log.push(
      formatLoadStart(cluster, kind, partition.leader, name),
      formatLoadError(cluster, kind, partition.leader, name),
      'org.apache.kafka.common.errors.CorruptRecordException: Record size 0 is less than the minimum record overhead (14)',
    )
}

/** Whether the leader of this partition of `__consumer_offsets` refuses its groups. */
export const refusesSimGroups = (cluster: SimCluster, partition: SimPartition): boolean =>
  cluster.mode === 'kraft' && cluster.getLog(partition.leader, partition).hasFailedToLoad

export const findSimCoordinatorError = (cluster: SimCluster, broker: number, kind: CoordinatorKind, id: string) => {
  const partitions = cluster.topics.get(TOPIC_BY_COORDINATOR[kind])?.partitions ?? []
  const partition = partitions[computeCoordinatorPartition(id, partitions.length)]
  const serves = partition?.leader === broker && !(kind === 'group' && refusesSimGroups(cluster, partition))
  return serves ? null : 'NOT_COORDINATOR'
}
