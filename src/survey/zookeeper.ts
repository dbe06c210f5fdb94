// Reads the state of a ZooKeeper ensemble, and decides whether it has a quorum. Without one, the znodes that a server
// returns may be outdated, and are marked as unknown. kdr uses the command `srvr`, which shows whether a server leads
// or follows. `ruok` would only prove that a process runs.

import { unique } from '../collections.ts'
import { parseZooKeeperConnect } from '../model/formats/zookeeper-data.ts'
import {
  isKnownAs,
  isKnownTrue,
  type Known,
  known,
  mapKnown,
  unknown,
  unknownBecause,
  valueOrSafeChoice,
} from '../model/known.ts'
import { type ClusterNode, isNodeDown, isScaleDownLeftover } from '../model/node.ts'
import {
  countConfiguredVoters,
  countMajority,
  formsEnsemble,
  hasServerMode,
  type ZooKeeperServer,
  type ZooKeeperView,
} from '../model/quorum.ts'
import type { ZooKeeperReader } from '../ports/services.ts'
import type { Millis } from '../units.ts'
import { type RequestScope, readKnown, unknownNotAsked } from './requests.ts'
import { listSeenNodes } from './seen-nodes.ts'
import {
  type ClusterHints,
  type EnsembleVoterConfig,
  findAndReadClusterZnodes,
  ZOOKEEPER_SOURCE,
  type ZooKeeperRequester,
  type ZooKeeperResponses,
} from './zookeeper-tree.ts'

const CONFIG_ZNODE = '/zookeeper/config'

/** Parses the voters in the format of QuorumMaj and QuorumHierarchical. Null if they are not listed, as before 3.5. */
const parseEnsembleVotes = (config: string): EnsembleVoterConfig | null => {
  const servers = [...config.matchAll(/^server\.(\d+)=([^;\n]*)/gm)]
  const voters = servers.filter(([, , where]) => !/:observer\s*$/.test(where ?? '')).map(([, id]) => Number(id))
  return voters.length === 0 ? null : { voters, weighted: /^(?:group|weight)\./m.test(config) }
}

/**
 * The line after which an answer has all that a survey reads. Only the closed connection marks its end, and a
 * port-forward of containerd passes that on one second late.
 */
const LAST_NEEDED_LINE =
  /^(?:Node count: \d+|zk_synced_followers\s.+|zk_server_state\s+(?:follower|observer|standalone)|.*not (?:currently serving requests|in the whitelist\.))\r?\n/m

const MODE_PATTERN = /^Mode: (leader|follower|observer|standalone|read-only)\s*$/m

const parseServerMode = (answer: Known<string>, node: ClusterNode | undefined): ZooKeeperServer['mode'] => {
  if (answer.known) {
    const mode = MODE_PATTERN.exec(answer.value)?.[1]
    if (mode === 'leader' || mode === 'follower' || mode === 'observer' || mode === 'standalone')
      return known(mode, answer.by)
    // A server that is disconnected from the others may still answer reads from its memory.
    if (mode === 'read-only' || /not currently serving requests/.test(answer.value))
      return known('not-serving', answer.by)
    return unknown('srvr shows no mode', answer.by)
  }
  // After a refused connection or without an answer, the state of the node on the platform decides.
  if (node !== undefined && isNodeDown(node)) return known('not-serving', node.state.by)
  return answer
}

const stripPort = (address: string): string => address.slice(0, address.lastIndexOf(':'))

/**
 * Finds the node at an address. The platform does not list TLS ports, so a match of the host alone is enough if only
 * one node has that host.
 */
const findZooKeeperNode = (address: string, nodes: Known<readonly ClusterNode[]>): ClusterNode | undefined => {
  const zookeeperNodes = listSeenNodes(nodes, 'zookeeper')
  const exact = zookeeperNodes.find(({ addresses }) => addresses.includes(address))
  if (exact !== undefined) return exact
  const [sameHost, ...otherSameHost] = zookeeperNodes.filter(({ addresses }) =>
    addresses.some((each) => stripPort(each) === stripPort(address)),
  )
  return otherSameHost.length === 0 ? sameHost : undefined
}

const buildZooKeeperServer = (
  address: string,
  replies: ZooKeeperResponses['fourLetterReplies'],
  nodes: Known<readonly ClusterNode[]>,
): ZooKeeperServer => {
  const node = findZooKeeperNode(address, nodes)
  const getReply = (word: 'srvr' | 'mntr') =>
    replies.known ? (replies.value[word].get(address) ?? unknownNotAsked(address)) : replies
  const srvr = getReply('srvr')
  const zxid = srvr.known ? /^Zxid: (0x[0-9a-f]+)\s*$/m.exec(srvr.value)?.[1] : undefined

  return {
    member: node?.name ?? address,
    id: node?.id ?? unknown('not matched to a node', address),
    mode: parseServerMode(srvr, node),
    syncedFollowers: mapKnown(getReply('mntr'), (text) => {
      const count = /^zk_synced_followers\s+([\d.]+)/m.exec(text)?.[1]
      return count === undefined ? null : Math.trunc(Number(count))
    }),
    zxid:
      zxid === undefined ? unknown(srvr.known ? 'srvr shows none' : srvr.why, srvr.by) : known(BigInt(zxid), srvr.by),
  }
}

/** Builds the servers at these addresses. In an ensemble, a standalone server does not serve: it has a tree of its own. */
const buildZooKeeperServers = (
  addresses: readonly string[],
  replies: ZooKeeperResponses['fourLetterReplies'],
  nodes: Known<readonly ClusterNode[]>,
): readonly ZooKeeperServer[] => {
  const servers = addresses.map((address) => buildZooKeeperServer(address, replies, nodes))
  if (!formsEnsemble(servers, nodes)) return servers
  return servers.map((server) =>
    hasServerMode(server, 'standalone')
      ? { ...server, mode: known('not-serving', server.mode.by), isSplitOff: true }
      : server,
  )
}

/** Lists the voting servers, from the ensemble's configuration, or else all that do not report to be observers. */
const listVotingServers = (
  servers: readonly ZooKeeperServer[],
  votes: EnsembleVoterConfig | null,
): readonly ZooKeeperServer[] =>
  servers.filter(
    (server) =>
      !hasServerMode(server, 'observer') &&
      (votes === null || !server.id.known || votes.voters.includes(server.id.value)),
  )

/**
 * Counts the voters, from the ensemble's dynamic configuration or else from the servers' own files (`configured`). The
 * ensemble does not report its configuration before 3.5, or without a quorum.
 */
const countEnsembleVotes = (votes: EnsembleVoterConfig | null, configured: number | null): Known<number> => {
  if (votes?.weighted === true) return unknown('the votes have weights or groups', CONFIG_ZNODE)
  if (votes !== null) return known(votes.voters.length, CONFIG_ZNODE)
  if (configured !== null) return known(configured, 'configuration of its servers')
  return unknown('neither the ensemble nor its servers show which servers vote', CONFIG_ZNODE)
}

/**
 * Computes how many voters make a quorum. If no configuration says how many there are, the servers that kdr has asked
 * count. The result is unknown if the votes have weights or groups.
 */
const computeEnsembleMajority = (
  servers: readonly ZooKeeperServer[],
  votes: EnsembleVoterConfig | null,
  configured: number | null,
): Known<number> => {
  const count = countEnsembleVotes(votes, configured)
  if (!count.known && votes !== null) return count
  const { value, by } = count.known ? count : { value: listVotingServers(servers, votes).length, by: 'srvr' }
  return known(countMajority(value), by)
}

/**
 * Decides whether ZooKeeper has a quorum. It has one if a session could read after a sync (`syncedRead`), which needs a
 * leader with a majority, or if enough servers lead and follow. The quorum is lost if the remaining voters are no
 * majority. A single server that reports to follow may not have noticed yet that it is alone.
 */
const checkZooKeeperQuorum = (
  servers: readonly ZooKeeperServer[],
  votes: EnsembleVoterConfig | null,
  syncedRead: Known<unknown>,
  configuredVoters: number | null,
): Known<boolean> => {
  const by = `srvr of ${servers.length} servers`
  const voters = listVotingServers(servers, votes)
  const withMode = (...modes: readonly string[]) => voters.filter((server) => hasServerMode(server, ...modes))
  const [leader, second] = withMode('leader', 'standalone')
  const majority = computeEnsembleMajority(servers, votes, configuredVoters)
  const notServing = withMode('not-serving').length

  // One configured name may stand for a whole ensemble, so a voter that kdr has not asked does not count as lost.
  const mayServe = Math.max(voters.length, votes?.voters.length ?? configuredVoters ?? 0) - notServing

  if (servers.length === 0) return unknown('no ZooKeeper server is known', by)
  if (second !== undefined) return unknown(`${leader?.member} and ${second.member} both lead`, by)
  if (
    (voters.length > 0 && notServing === voters.length) ||
    // Unless the ensemble itself has listed its voters, a synced read is better evidence than kdr's count.
    (majority.known && mayServe < majority.value && (votes !== null || !syncedRead.known))
  )
    // A new leader serves a moment before its followers do. So if one leads, an election may just have ended.
    return leader === undefined
      ? known(false, by)
      : unknown(`${leader.member} leads, but its followers do not serve`, by)

  if (syncedRead.known) return known(true, syncedRead.by)
  if (!majority.known) return majority
  if (leader !== undefined && withMode('leader', 'standalone', 'follower').length >= majority.value)
    return known(true, by)

  const unanswered = servers.flatMap(({ member, mode }) => (mode.known ? [] : [{ member, ...mode }]))
  if (unanswered.length === 0) return unknown(`there are ${withMode('follower').length} followers and no leader`, by)
  const reasons = unique(unanswered.map(({ why }) => why)).join('; ')
  const why = `${unanswered.map(({ member }) => member).join(', ')} did not answer: ${reasons}`
  const unrouted = unanswered.filter(({ code }) => code === 'no-route')
  return unrouted.length >= countMajority(servers.length) ? unknownBecause('no-route', why, by) : unknown(why, by)
}

/**
 * Reads everything in parallel. Each part that fails is unknown by itself. Without `hints`, the tree at the configured
 * chroot counts as that of the cluster.
 */
export const readZooKeeper = async (
  scope: RequestScope,
  zk: ZooKeeperReader,
  servers: readonly string[],
  timeout: Millis,
  hints: ClusterHints = { members: unknown('not asked', 'platform'), clusterId: Promise.resolve(null) },
): Promise<ZooKeeperResponses> => {
  const start = scope.clock.monotonic()
  const request: ZooKeeperRequester = (what, read) =>
    readKnown(scope, timeout - (scope.clock.monotonic() - start), `${ZOOKEEPER_SOURCE} ${what}`, read)
  const { ensemble } = zk
  const readZnodes = () =>
    Promise.all([
      request(CONFIG_ZNODE, async (signal) =>
        parseEnsembleVotes((await (ensemble ?? zk).get(CONFIG_ZNODE, signal))?.data.toString('utf8') ?? ''),
      ),
      findAndReadClusterZnodes(request, zk, servers, hints),
    ])
  const [replies, znodes] = await Promise.all([
    request('srvr, mntr', async (signal) => {
      const [srvr, mntr] = await Promise.all([
        zk.fourLetterWord('srvr', servers, signal, LAST_NEEDED_LINE),
        zk.fourLetterWord('mntr', servers, signal, LAST_NEEDED_LINE),
      ])
      return { srvr, mntr }
    }),
    readZnodes(),
  ])

  // The znodes may have come from a standalone server.
  const built = buildZooKeeperServers(servers, replies, hints.members)
  const joined = servers.filter((_, at) => built[at] !== undefined && hasServerMode(built[at], 'leader', 'follower'))
  const mustReadAgain = built.some(({ isSplitOff }) => isSplitOff) && joined.length > 0 && zk.preferServers(joined)
  const [votes, tree] = mustReadAgain ? await readZnodes() : znodes
  return { fourLetterReplies: replies, votes, chroot: ensemble?.chroot ?? '', ...tree }
}

/** Builds kdr's view of ZooKeeper from its answers. Without a quorum, the values of its znodes are unknown. */
export const buildZooKeeperView = (
  responses: ZooKeeperResponses,
  addresses: readonly string[],
  nodes: Known<readonly ClusterNode[]>,
): ZooKeeperView => {
  const servers = buildZooKeeperServers(addresses, responses.fourLetterReplies, nodes)
  const votes = responses.votes?.known === true ? responses.votes.value : null
  const configuredVoters = countConfiguredVoters(nodes, 'zookeeper')
  // A standalone server answers a synced read without any majority.
  const syncedRead = servers.some(({ isSplitOff }) => isSplitOff) ? undefined : responses.votes
  const quorum = checkZooKeeperQuorum(servers, votes, syncedRead ?? unknownNotAsked(CONFIG_ZNODE), configuredVoters)

  // Without a quorum the tree is not reliable: a single server may have old data.
  const requireQuorum = <T>(value: Known<T>): Known<T> =>
    isKnownTrue(quorum) || !value.known ? value : unknown('there may be no quorum', value.by)

  return {
    kind: 'zookeeper',
    servers,
    quorum,
    majority: computeEnsembleMajority(servers, votes, configuredVoters),
    votes: countEnsembleVotes(votes, configuredVoters),
    chroot: responses.chroot ?? '',
    clusterId: requireQuorum(responses.clusterId),
    brokerIds: requireQuorum(mapKnown(responses.registrations, (all) => all.map((registration) => registration.id))),
    controller: requireQuorum(responses.controller),
    migrating: requireQuorum(mapKnown(responses.migration, (state) => state !== 'none')),
    ...(isKnownAs(responses.migration, 'leftover') && { migrationLeftover: true }),
  }
}

export const getWorkloadName = ({ workload }: ClusterNode): string | null =>
  valueOrSafeChoice(workload, null)?.name ?? null

/**
 * Lists the addresses of the other servers in the same StatefulSet, on the configured port. A user may configure only
 * one server, but kdr has to ask each one for its own state.
 */
const listPeerAddresses = (
  configuredNodes: readonly ClusterNode[],
  all: readonly ClusterNode[],
  [firstAddress = '']: readonly string[],
): readonly string[] => {
  const statefulSets = new Set(configuredNodes.flatMap((node) => getWorkloadName(node) ?? []))
  const peers = all.filter(
    (node) =>
      statefulSets.has(getWorkloadName(node) ?? '') && !configuredNodes.includes(node) && !isScaleDownLeftover(node),
  )
  const port = firstAddress.slice(firstAddress.lastIndexOf(':'))
  return peers.flatMap(({ addresses }) => addresses.slice(0, 1).map((address) => `${stripPort(address)}${port}`))
}

/**
 * Returns the ZooKeeper addresses to ask. In order of preference, these are:
 * 1. The configured addresses and their peers, if they belong to nodes of the platform.
 * 2. The addresses of the platform's ZooKeeper nodes.
 * 3. The configured addresses, even if they belong to no node.
 * 4. The addresses in the brokers' zookeeper.connect.
 *
 * An address that belongs to no node, such as a published Docker port, is worse: kdr cannot match its answers to a
 * node, and the platform cannot confirm that it is down.
 */
export const resolveZooKeeperAddresses = (
  configured: readonly string[],
  nodes: Known<readonly ClusterNode[]>,
): readonly string[] => {
  const servers = listSeenNodes(nodes, 'zookeeper')
  const nodeAddresses = servers.flatMap(({ addresses }) => addresses.slice(0, 1))
  const configuredNodes = configured.flatMap((address) => findZooKeeperNode(address, nodes) ?? [])
  if (configuredNodes.length > 0) return [...configured, ...listPeerAddresses(configuredNodes, servers, configured)]
  if (nodeAddresses.length > 0) return nodeAddresses
  if (configured.length > 0) return configured
  return unique(
    valueOrSafeChoice(nodes, []).flatMap(({ zookeeperConnect }) =>
      zookeeperConnect === undefined ? [] : parseZooKeeperConnect(zookeeperConnect).servers,
    ),
  )
}
