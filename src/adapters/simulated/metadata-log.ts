// Reads the copy of the KRaft metadata log on a simulated node, and installs such a copy to rebuild the quorum.
import { KdrError } from '../../errors.ts'
import { EMPTY_METADATA_LOG, type MetadataLogCopy, type MetadataLogInstall } from '../../model/formats/metadata-log.ts'
import type { SimCluster } from './cluster.ts'
import type { SimNode } from './state.ts'

/** The end offset of the metadata log. It is an arbitrary number, because no records are simulated. */
const LOG_END = 5000
/** How many of the last records a stopped node's copy lacks. */
const STOPPED_NODE_LAG = 100

/** Returns the copy of the metadata log on a node's disk. Throws `data-unreachable` if kdr cannot read the disk. */
export const readSimMetadataLog = (cluster: SimCluster, node: SimNode): MetadataLogCopy => {
  const { ensemble, clusterId } = cluster
  if (node.unmounted || (node.role === 'broker' && cluster.hooks.hidesDisk(node.id)))
    throw new KdrError(`cannot read the disk of ${node.name}`, { code: 'data-unreachable' })

  const identity = { clusterId, nodeId: node.id, directoryId: null }
  if (node.disk === 'blank')
    return { ...EMPTY_METADATA_LOG, identity: node.role === 'controller' && node.formatted ? identity : null }

  const { epoch } = ensemble
  // A quorum that came back with empty disks has a new log without the old data. As in reality, it may be the longest
  // one and have the highest epoch.
  if (ensemble.emptied && ensemble.nodes.includes(node) && !ensemble.hasOldData(node))
    return { ...EMPTY_METADATA_LOG, fingerprint: 'new', identity, epoch, end: 2 * LOG_END, electionEpoch: epoch }

  const end = node.state === 'stopped' ? LOG_END - STOPPED_NODE_LAG : LOG_END
  const partitions = [...cluster.partitions()].map(({ topic, index, leader, epoch: leaderEpoch, ...state }) => ({
    topic: topic.name,
    topicId: topic.id,
    partition: index,
    leader,
    leaderEpoch,
    replicas: state.replicas,
    isr: state.isr,
    elr: state.elr,
    lastKnownElr: state.lastKnownElr,
  }))

  const files = [{ name: '00000000000000000000.log', content: Buffer.from(`the metadata log of ${node.name}`) }]
  return {
    ...EMPTY_METADATA_LOG,
    fingerprint: String(end),
    identity,
    epoch: 1,
    end,
    electionEpoch: epoch,
    hasBrokers: true,
    voters: ensemble.voters.map(({ id, name }) => ({ id, directoryId: null, hosts: [name] })),
    topics: new Map(partitions.map(({ topicId, topic }) => [topicId, topic])),
    content: { files, partitions, uncleanElection: new Map(), nextProducerId: 1000n },
  }
}

/**
 * Gives a controller a copy of the old metadata log. `seal` has the changes that kdr adds to it: a new epoch, corrected
 * leaders and ISRs, and the topics whose unclean elections are turned off. Returns null, because no old files are kept.
 */
export const installSimMetadataLog = (cluster: SimCluster, node: SimNode, { seal }: MetadataLogInstall): null => {
  const { ensemble } = cluster
  Object.assign(node, { disk: 'intact', formatted: true, claimed: true })
  ensemble.install(node, seal.epoch)
  for (const partition of cluster.partitions()) {
    const { topic, index } = partition
    if (seal.uncleanOff.includes(topic.name)) topic.configs.set('unclean.leader.election.enable', 'false')
    const correction = seal.corrections.find((each) => each.topicId === topic.id && each.partition === index)
    if (correction === undefined) continue
    const { leader, isr } = correction
    Object.assign(partition, { leader, isr, elr: [], lastKnownElr: [], epoch: partition.epoch + 1 })
  }
  return null
}
