// Simulates a platform that gives a starting node any free IP address, and the DNS caches of the KRaft brokers. It
// assumes the worst: a controller always gets the address of another one that has just stopped. A broker that misses the
// leader only drops out of the leader's list of observers. It still answers with the current metadata.
import { type ClusterNode, JAVA_DNS_TTL_MS } from '../../model/node.ts'
import type { SimCluster } from './cluster.ts'
import { getProcessUid, type SimNode } from './state.ts'

const computeCacheTimeLeft = ({ now }: SimCluster, { state, stoppedAt }: SimNode): number =>
  state === 'stopped' && stoppedAt !== undefined ? Math.max(0, stoppedAt + JAVA_DNS_TTL_MS - now) : 0

/** Lists the other nodes of the same role whose addresses are free, and still in DNS caches. */
const listCachedPeers = (cluster: SimCluster, node: SimNode): readonly SimNode[] =>
  cluster.nodes.filter(
    (other) => other !== node && other.role === node.role && computeCacheTimeLeft(cluster, other) > 0,
  )

/** Call this when a node starts. If it is a controller, the running brokers may take it for another one. */
export const takeFreeAddress = (cluster: SimCluster, node: SimNode): void => {
  const meant =
    cluster.reusesAddresses && node.role === 'controller' ? listCachedPeers(cluster, node).at(-1) : undefined
  if (meant === undefined) return
  for (const broker of cluster.brokers.filter(({ state }) => state === 'running'))
    broker.wrongConnection = { uid: getProcessUid(node), meant: meant.id }
}

export const reachesLeader = (
  { ensemble }: SimCluster,
  { isCutOffFromControllers, wrongConnection }: SimNode,
): boolean => {
  if (isCutOffFromControllers) return false
  if (wrongConnection === undefined || wrongConnection.meant !== ensemble.leader) return true
  return !ensemble.nodes.some((node) => getProcessUid(node) === wrongConnection.uid)
}

/** Returns what the platform reports about the node's next address. */
export const describeAddressReuse = (
  cluster: SimCluster,
  node: SimNode,
): Pick<ClusterNode, 'addressTaken' | 'maySwapAddress'> => {
  if (!cluster.reusesAddresses) return {}
  const peers = node.state === 'stopped' ? listCachedPeers(cluster, node) : []
  const addressTaken = Math.max(0, ...peers.map((peer) => computeCacheTimeLeft(cluster, peer)))
  return { maySwapAddress: true, ...(addressTaken > 0 && { addressTaken }) }
}
