// Compares the settings by which nodes find their quorum. A difference in addresses is never proof, because one server
// may have many names. So it explains a failure, and forbids no start. Only the ids of the voters can prove a fault.
import { compact, unique } from '../../collections.ts'
import { nameBrokers } from '../../model/broker-names.ts'
import { parseZooKeeperConnect } from '../../model/formats/zookeeper-data.ts'
import { isKnownAs, valueForDisplay, valueOrSafeChoice } from '../../model/known.ts'
import { type ClusterNode, isNodeDown } from '../../model/node.ts'
import { isFollowingLeader } from '../../model/quorum.ts'
import { findBrokerNode, type Survey } from '../../model/survey.ts'
import { getBrokerStatus, hasQuorum, isBrokerUp } from '../brokers/status.ts'
import { joinTruncated, joinTruncatedNames } from '../findings.ts'
import { getKraftView, getZooKeeperView, listBrokersOnNodes } from '../survey-views.ts'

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

/** Returns that setting as an operator finds it in the node's file, or null. */
export const formatQuorumSetting = (node: ClusterNode): string | null => getQuorumSetting(node)?.text ?? null

const listAddresses = (node: ClusterNode): readonly string[] =>
  (getQuorumSetting(node)?.entries ?? []).map((entry) => entry.replace(/^\d+@/, ''))

/** Returns the addresses in the node's controller.quorum.voters by id, or null if kdr could not read such a list. */
const parseVoters = ({ configured }: ClusterNode): ReadonlyMap<number, string> | null => {
  const entries = (configured?.known ? configured.value[VOTERS_KEY] : undefined)?.match(/[^\s,]+/g) ?? []
  const voters = compact(entries.map((entry) => /^(\d+)@(.+)$/.exec(entry)))
  // An entry may be a placeholder that a start script replaces.
  return entries.length === 0 || voters.length < entries.length
    ? null
    : new Map(voters.map(([, id, address = '']) => [Number(id), address]))
}

/** Returns the leader of a static quorum that works. A dynamic quorum (KIP-853) tells the brokers its voters itself. */
const findStaticLeader = (now: Survey): number | null => {
  const view = getKraftView(now)
  if (view === null || !hasQuorum(now) || !view.voters.known) return null
  return view.voters.value.some(({ directoryId }) => directoryId !== undefined)
    ? null
    : valueOrSafeChoice(view.leaderId, null)
}

const adviseOnVoters = (now: Survey, leader: number): string => {
  const node = valueForDisplay(now.members, []).find(
    ({ id, roles }) => roles.includes('controller') && isKnownAs(id, leader),
  )
  const right = node !== undefined && parseVoters(node)?.has(leader) ? getQuorumSetting(node)?.text : undefined
  const change = right === undefined ? `list every controller in ${VOTERS_KEY}` : `set ${right}, as on the leader`
  // A container keeps its variables until it is replaced.
  return ['kubernetes', 'docker'].includes(now.target.platform) ? `${change}, and apply that change` : change
}

/**
 * Finds out whether the voters of a broker lack the leader of the quorum. The broker then finds no controller, and no
 * restart helps. A start script may replace the setting that kdr has read, so that is not proven if such a broker
 * serves. If no broker serves, only a broker that runs and has had its time to register proves it.
 */
export const findMissingLeader = (now: Survey, broker: ClusterNode) => {
  const leader = findStaticLeader(now)
  const lacksLeader = (node: ClusterNode | undefined) =>
    leader !== null && node !== undefined && parseVoters(node)?.has(leader) === false
  if (leader === null || !lacksLeader(broker)) return null
  const servesAllTheSame = ({ id }: { readonly id: number }) =>
    lacksLeader(findBrokerNode(now, id)) && isBrokerUp(now, id)
  const isStarting = broker.id.known && getBrokerStatus(now, broker.id.value).status === 'starting'
  const runsInVain = isKnownAs(broker.state, 'running') && (broker.hasLostQuorum === true || !isStarting)
  return {
    because: `its setting ${getQuorumSetting(broker)?.text} lacks controller ${leader}, which leads the quorum`,
    cure: adviseOnVoters(now, leader),
    isProven:
      now.brokers.known &&
      !now.brokers.value.some(servesAllTheSame) &&
      (runsInVain || now.brokers.value.some(({ id }) => isBrokerUp(now, id))),
    by: broker.configured?.by ?? 'its settings',
  }
}

/**
 * Returns what to change before `kdr recover ...recovery`, if the voters of each of these brokers lack the leader.
 * Otherwise the result is empty, because the recovery can help at least one of them.
 */
export const adviseOnMissingLeader = (now: Survey, brokers: readonly number[], recovery: readonly string[]) => {
  const found = compact(brokers.map((id) => findBrokerNode(now, id))).map((node) => findMissingLeader(now, node))
  const [first] = found
  return first && found.length === brokers.length && found.every((each) => each?.isProven)
    ? { advice: `on ${nameBrokers(brokers)}, ${first.cure}. Then restart with`, command: ['recover', ...recovery] }
    : {}
}

/** Groups the nodes whose setting is known by its value. */
const groupBySetting = (nodes: readonly ClusterNode[]): readonly (readonly ClusterNode[])[] => {
  const read = nodes.filter((node) => getQuorumSetting(node) !== null)
  return [...Map.groupBy(read, (node) => getQuorumSetting(node)?.entries.join()).values()]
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
 * the addresses at which kdr, or a node that works, finds the quorum. Of a list of voters, only the leader's counts.
 */
export const adviseOnUnreachedQuorum = (now: Survey, broker: ClusterNode) => {
  const isZooKeeper = getZooKeeperView(now) !== null
  const nodes = valueForDisplay(now.members, []).filter((node) => !isNodeDown(node))
  // A KRaft broker that has lost its quorum may still look up.
  const view = getKraftView(now)
  const works = (id: number) => isBrokerUp(now, id) && (view?.observers === undefined || isFollowingLeader(view, id))
  const working = nodes.filter(
    ({ name, roles }) => roles.includes('controller') || listBrokersOnNodes(now, [name]).some(works),
  )
  const used = unique(working.flatMap(listAddresses))
  const servers = nodes.filter(({ roles }) => roles.join() === (isZooKeeper ? 'zookeeper' : 'controller'))
  const own = servers.flatMap(({ addresses }) => addresses)
  const [setting, shown] = [getQuorumSetting(broker), used.length > 0 ? used : own]

  const quorum = isZooKeeper ? 'ZooKeeper has a quorum' : 'the controllers have a quorum'
  const where = shown.length === 0 ? quorum : `${quorum} at ${joinTruncated(shown)}`
  // Containers usually name a service, which is the address of no node.
  const canCompare = used.length > 0 || (own.length > 0 && !['kubernetes', 'docker'].includes(now.target.platform))
  const ofLeader = parseVoters(broker)?.get(findStaticLeader(now) ?? -1)
  const isListed = (ofLeader === undefined ? listAddresses(broker) : [ofLeader]).some(
    (address) => used.includes(address) || own.includes(address),
  )
  if (setting !== null && canCompare && !isListed)
    return { isOutdated: true, cure: `correct the address of the quorum: the broker has ${setting.text}, but ${where}` }
  const address = setting?.text ?? (isZooKeeper ? 'zookeeper.connect' : VOTERS_KEY)
  return { isOutdated: false, cure: `${where}: if the broker exits again, check its network, its login and ${address}` }
}
