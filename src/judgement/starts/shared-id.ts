// Recognises a node that has the id of another node. Kafka writes the id into meta.properties before it finds it taken,
// so a corrected setting is not enough.
import { joinTruncated } from '../../collections.ts'
import { isKnownAs, isKnownTrue, valueForDisplay } from '../../model/known.ts'
import { type ClusterNode, isNodeDown } from '../../model/node.ts'
import { findBrokerById, type Survey } from '../../model/survey.ts'
import { joinTruncatedNames } from '../findings.ts'
import { getZooKeeperView } from '../survey-views.ts'

/** ZooKeeper servers have ids of their own, whereas KRaft controllers share theirs with the brokers. */
const runsKafka = ({ roles }: ClusterNode): boolean => roles.includes('broker') || roles.includes('controller')

const hasPartitions = ({ volumes }: ClusterNode): boolean =>
  volumes.some(({ partitionFolders }) => partitionFolders !== undefined)

/** Returns the node to which the id belongs: it is registered with it, or it alone has partitions, or it alone runs. */
const findIdOwner = (now: Survey, id: number, twins: readonly ClusterNode[]): ClusterNode | undefined => {
  const broker = findBrokerById(now, id)
  const isRegistered = ({ name }: ClusterNode) =>
    broker !== undefined && isKnownTrue(broker.registered) && isKnownAs(broker.member, name)
  return [isRegistered, hasPartitions, (node: ClusterNode) => !isNodeDown(node)]
    .map((fits) => twins.filter(fits))
    .find(({ length }) => length === 1)?.[0]
}

const adviseOwnId = (now: Survey, node: ClusterNode, id: number): string => {
  const isZooKeeper = getZooKeeperView(now) !== null
  const setting = `set ${isZooKeeper ? 'broker.id' : 'node.id'} of ${node.name} to an id of its own`
  const files = joinTruncated(node.volumes.map(({ path }) => `${path}/meta.properties`)) || 'its meta.properties'
  const empty = `move its files aside${isZooKeeper ? '' : ' and format it again (kafka-storage format)'}`
  // Under another id, a disk with partitions would serve them as that broker's replicas.
  return `${setting}. If ${files} has the id ${id}, do not edit it: attach the node's own disk, or ${empty}`
}

/** Returns the obstacle if another node has this node's id, unless the id belongs to this node. */
export const findSharedIdObstacle = (now: Survey, node: ClusterNode) => {
  if (!node.id.known || !runsKafka(node)) return null
  const { value: id, by } = node.id
  const twins = valueForDisplay(now.members, []).filter((each) => runsKafka(each) && isKnownAs(each.id, id))
  if (twins.length < 2) return null
  const owner = findIdOwner(now, id, twins)
  if (owner?.name === node.name) return null

  const others = joinTruncatedNames(twins.filter(({ name }) => name !== node.name))
  const cure = adviseOwnId(now, node, id)
  return {
    kind: 'fatal-start-up' as const,
    because: `${node.name} has the id ${id}, like ${others}`,
    cure: owner === undefined ? `unless ${node.name} is the true owner of the id ${id}, ${cure}` : cure,
    by,
  }
}
