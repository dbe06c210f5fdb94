// What brokers and controllers of the simulated cluster say about it: Metadata, the quorum, and the log of the controllers.

import { KdrError } from '../../errors.ts'
import { known, unknown } from '../../model/known.ts'
import { type PartitionRow, PartitionTable, type TopicInfo } from '../../model/partitions.ts'
import type { Glance, MetadataView, QuorumState, RecordedView } from '../../ports/kafka.ts'
import type { Cluster } from './cluster.ts'
import { uncleanAllowed } from './controller.ts'
import { FIRST_FETCH } from './ensemble.ts'
import { advertisedBy, type SimMember, type SimPartition, type SimTopic, takesPart } from './state.ts'

const topicInfo = (cluster: Cluster, topic: SimTopic, by: string): TopicInfo => ({
  name: topic.name,
  id: topic.id,
  internal: topic.internal,
  minIsr: known(Number(topic.configs.get('min.insync.replicas') ?? '1'), by),
  minIsrCapped: topic.capped,
  uncleanElection: known(uncleanAllowed(cluster, topic), by),
  cleanupPolicy: known(topic.configs.get('cleanup.policy') ?? 'delete', by),
})

const rowOf = (partition: SimPartition): PartitionRow => ({
  topic: partition.topic.name,
  partition: partition.index,
  leader: partition.leader,
  leaderEpoch: partition.epoch,
  replicas: partition.replicas,
  isr: partition.isr,
  elr: partition.elr,
  lastKnownElr: partition.lastKnownElr,
})

const tableOf = (cluster: Cluster, by: string, hidden: readonly string[] = []): PartitionTable =>
  PartitionTable.of(
    [...cluster.topics.values()].filter(({ name }) => !hidden.includes(name)).map((topic) => topicInfo(cluster, topic, by)),
    [...cluster.partitions()].filter(({ topic }) => !hidden.includes(topic.name)).map(rowOf),
  )

export const metadata = (cluster: Cluster, answering: SimMember): MetadataView => {
  const by = `Metadata from ${answering.address}`
  const brokers = cluster.announced.flatMap((id) => {
    const member = cluster.broker(id)
    return member === undefined ? [] : [{ id, endpoint: advertisedBy(member), rack: member.rack }]
  })
  return {
    clusterId: cluster.clusterId,
    controllerId: cluster.mode === 'zookeeper' ? (cluster.controller ?? -1) : (cluster.announced[0] ?? -1),
    brokers,
    partitions: tableOf(cluster, by, cluster.misbehaviour.hiddenTopics),
    complete: cluster.misbehaviour.hiddenTopics.length === 0 ? known(true, by) : unknown('kdr may not describe every topic', by),
    by: answering.address,
  }
}

export const glance = ({ clusterId, controllerId, brokers, by, partitions }: MetadataView, topics: readonly string[]): Glance => ({
  clusterId,
  controllerId,
  brokers,
  rows: topics.flatMap((topic) => [...partitions.rowsOf(topic)]),
  by,
})

const OLD_RECORDS = 1000n
/** An idle leader writes a record every 500 ms (metadata.max.idle.interval.ms). */
const recordsIn = (length: number): bigint => BigInt(Math.floor(length / 500))

export const quorum = (cluster: Cluster): QuorumState | null => {
  if (cluster.mode === 'zookeeper') return null
  const { leader, epoch, voters: members } = cluster.ensemble
  if (leader === null) throw new KdrError('no controller of the quorum leads', { code: 'no-quorum-leader', hint: 'see kdr diagnose' })
  const { emptied, emptiedAt, electedAt } = cluster.ensemble
  const end = emptied ? recordsIn(cluster.time.now() - emptiedAt) : OLD_RECORDS + recordsIn(cluster.time.now())
  const voters = members.map((member) => {
    const behind = cluster.ensemble.lastFetchAgo(member)
    return { id: member.id, logEndOffset: behind === null ? -1n : behind === 0 ? end : end - 60n, lastFetchAgo: behind, lastCaughtUpAgo: behind }
  })
  // Brokers find a new leader a moment after its election. One that has lost its log refuses their fetches.
  const fetching =
    emptied || cluster.time.now() < electedAt + FIRST_FETCH ? [] : cluster.brokers.filter(({ state, combined }) => state === 'running' && !combined)
  const observers = fetching.map(({ id }) => ({ id, logEndOffset: end, lastFetchAgo: 0, lastCaughtUpAgo: 0 }))
  return { leaderId: leader, leaderEpoch: epoch, highWatermark: end - 1n, voters, observers }
}

/** The last record of the metadata log that serving brokers have applied. */
export const metadataOffset = ({ ensemble, time }: Cluster): bigint => OLD_RECORDS + recordsIn(ensemble.emptied ? ensemble.emptiedAt : time.now()) - 1n

/** Throws where none of these controllers answers, or where there is no leader. */
export const askControllers = (cluster: Cluster, controllers: readonly string[]): SimMember => {
  const { leader, members } = cluster.ensemble
  const found = members.find((member) => controllers.includes(member.address) && takesPart(member))
  if (found === undefined || leader === null) throw new KdrError('no controller answered', { code: 'no-quorum-leader', hint: 'see kdr diagnose' })
  return found
}

export const onRecord = (cluster: Cluster, controllers: readonly string[]): RecordedView => {
  const { address: by } = askControllers(cluster, controllers)
  if (cluster.ensemble.emptied) return { partitions: PartitionTable.of([], []), registered: [], by }
  return { partitions: tableOf(cluster, `the log of controller ${by}`), registered: cluster.announced, by }
}
