// Reads the running reassignments from ZooKeeper while the controller is silent. Only the controller lists them, and
// the guards need that list before they let kdr stop it.
import { parseJsonObject } from '../collections.ts'
import { isKnownTrue, isUnknownBecause } from '../model/known.ts'
import type { OngoingReassignment } from '../model/partitions.ts'
import type { Survey } from '../model/survey.ts'
import { mapConcurrently } from '../ports/async.ts'
import type { ZooKeeperReader } from '../ports/services.ts'
import type { DiscoveryResult } from './discovery.ts'
import { listUnhealthyTopics } from './partitions.ts'
import { readInWave, type SurveyContext } from './requests.ts'

const REASSIGNMENT_ZNODE_CONCURRENCY = 32

type ReplicasByPartition = Readonly<Record<string, readonly number[]>>

/** The content of /brokers/topics/T (kafka.zk.TopicZNode). */
interface TopicZnode {
  readonly partitions?: ReplicasByPartition
  readonly adding_replicas?: ReplicasByPartition
  readonly removing_replicas?: ReplicasByPartition
}

const readTopicReassignments = async (zk: ZooKeeperReader, topic: string, signal: AbortSignal) => {
  const path = `/brokers/topics/${topic}`
  const znode: TopicZnode | null = parseJsonObject((await zk.get(path, signal))?.data ?? null)
  if (znode?.partitions === undefined) throw new Error(`${path} lists no partitions`)
  return Object.entries(znode.partitions).flatMap(([index, replicas]): OngoingReassignment[] => {
    const [adding, removing] = [znode.adding_replicas?.[index] ?? [], znode.removing_replicas?.[index] ?? []]
    return adding.length + removing.length === 0
      ? []
      : [{ topic, partition: Number(index), replicas, adding, removing }]
  })
}

/** Returns the reassignments that the controller has listed, or those in ZooKeeper if the controller is silent. */
export const completeReassignments = async (
  context: SurveyContext,
  { reassigning, coordination }: Pick<DiscoveryResult, 'reassigning' | 'coordination'>,
  { brokers, partitions }: Pick<Survey, 'brokers' | 'partitions'>,
): Promise<Survey['reassigning']> => {
  const zk = context.ports.coordination
  if (reassigning.known || zk === null || !context.wants('reassigning') || !brokers.known || !partitions.known)
    return reassigning
  if (!coordination.known || coordination.value.kind !== 'zookeeper') return reassigning
  const { controller } = coordination.value
  const broker = controller.known ? brokers.value.find(({ id }) => id === controller.value) : undefined
  if (broker === undefined || !isKnownTrue(broker.registered) || !isUnknownBecause(broker.reachable, 'timeout'))
    return reassigning

  // A reassignment ends once its new replicas are in sync, so a topic with complete ISRs has none.
  const topics = listUnhealthyTopics(partitions.value)
  return readInWave(context, 'last', 'znodes; the controller does not answer', async (signal) =>
    (
      await mapConcurrently(topics, REASSIGNMENT_ZNODE_CONCURRENCY, (topic) =>
        readTopicReassignments(zk, topic, signal),
      )
    ).flat(),
  )
}
