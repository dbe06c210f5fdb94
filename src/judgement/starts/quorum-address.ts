// Compares the settings by which nodes find their quorum. A difference is never proof, because one server may have many
// names. So it explains a failure, and forbids no start.
import { groupBy, unique } from '../../collections.ts'
import { parseZooKeeperConnect } from '../../model/formats/zookeeper-data.ts'
import { valueForDisplay } from '../../model/known.ts'
import { type ClusterNode, isNodeDown } from '../../model/node.ts'
import type { Survey } from '../../model/survey.ts'
import { isBrokerUp } from '../brokers/status.ts'
import { joinTruncated, joinTruncatedNames } from '../findings.ts'
import { getZooKeeperView, listBrokersOnNodes } from '../survey-views.ts'

const VOTERS_KEY = 'controller.quorum.voters'
const BOOTSTRAP_KEY = 'controller.quorum.bootstrap.servers'

interface QuorumSetting {
  /** The setting as an operator finds it in the node's file. */
  readonly text: string
  /** The entries of the setting, sorted, because their order does not matter. */
  readonly entries: readonly string[]
}

const toSetting = (text: string, value: string): QuorumSetting => ({
  text,
  entries: (value.match(/[^\s,]+/g) ?? []).toSorted(),
})

/** Returns the setting by which this node finds the quorum, or null if kdr could not read one. */
const getQuorumSetting = ({ configured, zookeeperConnect }: ClusterNode): QuorumSetting | null => {
  if (zookeeperConnect !== undefined)
    return toSetting(`zookeeper.connect=${zookeeperConnect}`, parseZooKeeperConnect(zookeeperConnect).servers.join())
  const { servers, [VOTERS_KEY]: voters, [BOOTSTRAP_KEY]: bootstrap } = configured?.known ? configured.value : {}
  if (servers) return toSetting(servers, servers)
  if (voters) return toSetting(`${VOTERS_KEY}=${voters}`, voters)
  return bootstrap ? toSetting(`no ${VOTERS_KEY}, but ${BOOTSTRAP_KEY}=${bootstrap}`, bootstrap) : null
}

const listAddresses = (node: ClusterNode): readonly string[] =>
  (getQuorumSetting(node)?.entries ?? []).map((entry) => entry.replace(/^\d+@/, ''))

/** Groups the nodes whose setting is known by its value. */
const groupBySetting = (nodes: readonly ClusterNode[]): readonly (readonly ClusterNode[])[] => {
  const read = nodes.filter((node) => getQuorumSetting(node) !== null)
  return [...groupBy(read, (node) => getQuorumSetting(node)?.entries.join()).values()]
}

/** Says which of these nodes have which setting. The text is empty if kdr could read none. */
const describeSettings = (nodes: readonly ClusterNode[]): string =>
  groupBySetting(nodes)
    .map(([first, ...alike]) =>
      first === undefined
        ? ''
        : `${joinTruncatedNames([first, ...alike])} ${alike.length === 0 ? 'has' : 'have'} ${getQuorumSetting(first)?.text}`,
    )
    .join('; ')

/** Whether the node has a setting, and it is not the one on which all of these peers agree. */
export const differsFromPeers = (node: ClusterNode, peers: readonly ClusterNode[]): boolean =>
  groupBySetting(peers).length === 1 && groupBySetting([node, ...peers]).length === 2

/** Says what to change if these nodes of a quorum do not find each other. */
export const adviseOnQuorumSettings = (nodes: readonly ClusterNode[]): string => {
  const settings = describeSettings(nodes)
  if (groupBySetting(nodes).length > 1)
    return `give each node the same addresses of the quorum, and restart those that you change. At present, ${settings}`
  const network = 'check the network and the certificates between the nodes'
  const lacksVoters = nodes.some(({ configured }) => configured?.known === true && !configured.value[VOTERS_KEY])
  const cure =
    lacksVoters && settings.includes(BOOTSTRAP_KEY)
      ? `if the quorum was created with ${VOTERS_KEY}, set it again on every node. Otherwise ${network}`
      : `${network}, and their addresses of each other`
  return `${cure}. Then restart them${settings === '' ? '' : `. At present, ${settings}`}`
}

/**
 * Says what to change if a broker has not reached a quorum that works. `isOutdated` means that its setting has none of
 * the addresses at which kdr, or a node that works, finds the quorum.
 */
export const adviseOnUnreachedQuorum = (now: Survey, broker: ClusterNode) => {
  const isZooKeeper = getZooKeeperView(now) !== null
  const nodes = valueForDisplay(now.members, []).filter((node) => !isNodeDown(node))
  const working = nodes.filter(
    ({ name, roles }) =>
      roles.includes('controller') || listBrokersOnNodes(now, [name]).some((id) => isBrokerUp(now, id)),
  )
  const used = unique(working.flatMap(listAddresses))
  const servers = nodes.filter(({ roles }) => roles.join() === (isZooKeeper ? 'zookeeper' : 'controller'))
  const own = servers.flatMap(({ addresses }) => addresses)
  const [setting, shown] = [getQuorumSetting(broker), used.length > 0 ? used : own]

  const quorum = isZooKeeper ? 'ZooKeeper has a quorum' : 'the controllers have a quorum'
  const where = shown.length === 0 ? quorum : `${quorum} at ${joinTruncated(shown)}`
  // Containers usually name a service, which is the address of no node.
  const canCompare = used.length > 0 || (own.length > 0 && !['kubernetes', 'docker'].includes(now.target.platform))
  const isListed = listAddresses(broker).some((address) => used.includes(address) || own.includes(address))
  if (setting !== null && canCompare && !isListed)
    return { isOutdated: true, cure: `correct the address of the quorum: the broker has ${setting.text}, but ${where}` }
  const address = setting?.text ?? (isZooKeeper ? 'zookeeper.connect' : VOTERS_KEY)
  return { isOutdated: false, cure: `${where}: if the broker exits again, check its network, its login and ${address}` }
}
