// Reads what ZooKeeper stores about the cluster: registrations, cluster id, controller and topics. Paths and JSON are
// as in kafka.zk.ZkData. The field `members` has the platform's nodes.
import { compact, parseJsonObject, unique } from '../collections.ts'
import { errorMessage } from '../errors.ts'
import { formatHostPort } from '../model/connection.ts'
import {
  CLUSTER_ID_ZNODE,
  type KafkaChroot,
  parseClusterIdZnode,
  parseZooKeeperConnect,
} from '../model/formats/zookeeper-data.ts'
import { type Known, unknown, valueOrSafeChoice } from '../model/known.ts'
import type { ClusterNode } from '../model/node.ts'
import { mapConcurrently, suppressUnhandledRejection } from '../ports/async.ts'
import type { ZNode, ZNodeReader, ZooKeeperReader } from '../ports/services.ts'
import type { Instant } from '../units.ts'
import { listSeenNodes } from './seen-nodes.ts'

/** The voting servers, from the ensemble's own configuration. */
export interface EnsembleVoterConfig {
  /** The ids of the servers. */
  readonly voters: readonly number[]
  /**
   * Votes have weights or groups (QuorumHierarchical): a majority of servers may have no quorum, and a minority may
   * have one.
   */
  readonly weighted: boolean
}

// The next part finds the znodes of this cluster. An ensemble may serve several Kafka clusters, each in its own chroot,
// and in the wrong chroot kdr would see a healthy cluster without brokers. The cluster.id tells the clusters apart.

/** What kdr knows from other sources about which cluster is meant. */
export interface ClusterHints {
  readonly members: Known<readonly ClusterNode[]>
  /** The cluster.id that the brokers report, or that kdr has seen earlier. Null if it is not known. */
  readonly clusterId: Promise<string | null>
}

const listZooKeeperConnects = ({ members }: ClusterHints) =>
  listSeenNodes(members, 'broker').flatMap(({ zookeeperConnect }) =>
    zookeeperConnect === undefined ? [] : [parseZooKeeperConnect(zookeeperConnect)],
  )

/** Returns the chroot in the brokers' zookeeper.connect. Null if none could be read, or they differ. */
const findConfiguredChroot = (hints: ClusterHints): string | null => {
  const [chroot, ...others] = new Set(listZooKeeperConnects(hints).map((connect) => connect.chroot))
  return others.length > 0 ? null : (chroot ?? null)
}

/** The cluster.ids on the brokers' disks. */
const listClusterIdsOnDisk = ({ members }: ClusterHints): readonly string[] =>
  listSeenNodes(members, 'broker').flatMap(({ volumes }) =>
    volumes.flatMap(({ clusterId }) => valueOrSafeChoice(clusterId, null) ?? []),
  )

/**
 * Whether one of these servers certainly belongs to this cluster: the platform runs it, or a broker is configured to
 * use it.
 */
const isOwnEnsemble = (servers: readonly string[], hints: ClusterHints): boolean => {
  const own = listSeenNodes(hints.members, 'zookeeper').flatMap(({ addresses }) => addresses)
  const used = listZooKeeperConnects(hints).flatMap((connect) => connect.servers)
  return servers.some((server) => own.includes(server) || used.includes(server))
}

interface ChrootSearch {
  /** The Kafka clusters that were found, each with its chroot. */
  readonly trees: readonly KafkaChroot[]
  /** Why there may be more clusters, or null if kdr searched the whole ensemble. */
  readonly incompleteReason: string | null
}

/** The limits of the search. A chroot has few levels, but other programs may have many znodes next to it. */
const MAX_CHROOT_DEPTH = 4
const MAX_SEARCHED_ZNODES = 2000
const SEARCH_CONCURRENCY = 32

/** Kafka's own znodes in its chroot (kafka.zk.ZkData): they contain no other cluster. */
const KAFKA_ZNODE_NAMES = [
  'admin',
  'brokers',
  'cluster',
  'config',
  'consumers',
  'controller',
  'controller_epoch',
  'delegation_token',
  'feature',
  'isr_change_notification',
  'kafka-acl.*',
  'latest_producer_id_block',
  'log_dir_event_notification',
  'migration',
]
const KAFKA_ZNODE_PATTERN = new RegExp(`^(?:${KAFKA_ZNODE_NAMES.join('|')})$`)

/** Searches the ensemble level by level for every Kafka cluster. Throws only if aborted. */
const searchChroots = async (zk: ZNodeReader, signal: AbortSignal): Promise<ChrootSearch> => {
  const trees: KafkaChroot[] = []
  let incompleteReason: string | null = null
  let visited = 0

  const visit = async (folder: string): Promise<readonly string[]> => {
    try {
      const [node, names] = await Promise.all([
        zk.get(`${folder}${CLUSTER_ID_ZNODE}`, signal),
        zk.children(folder === '' ? '/' : folder, signal),
      ])
      const clusterId = node === null ? null : parseClusterIdZnode(node.data)
      if (clusterId !== null) trees.push({ chroot: folder, clusterId })
      if (names === null && folder === '') incompleteReason ??= 'its root znode could not be listed'
      const foldersToSearch = (names ?? []).filter(
        (name) => !(folder === '' && name === 'zookeeper') && !(clusterId !== null && KAFKA_ZNODE_PATTERN.test(name)),
      )
      return foldersToSearch.map((name) => `${folder}/${name}`)
    } catch (error) {
      signal.throwIfAborted()
      incompleteReason ??= errorMessage(error)
      return []
    }
  }

  for (let [depth, level] = [0, ['']]; level.length > 0; depth += 1) {
    if (depth > MAX_CHROOT_DEPTH || visited + level.length > MAX_SEARCHED_ZNODES) {
      incompleteReason ??= 'there are too many znodes to search'
      break
    }
    visited += level.length
    level = (await mapConcurrently(level, SEARCH_CONCURRENCY, visit)).flat()
  }
  return { trees, incompleteReason }
}

/**
 * The result of the search: the cluster's chroot, `nowhere` if the ensemble lacks the cluster, or why kdr is `unsure`.
 */
type ChrootChoice = { readonly chroot: string } | { readonly nowhere: true } | { readonly unsure: string }

const formatChroots = (trees: readonly KafkaChroot[]): string =>
  trees.map(({ chroot, clusterId }) => `${clusterId} below ${chroot === '' ? '/' : chroot}`).join(', ')

const CHROOT_HINT = 'if the cluster uses a chroot, name it in zookeeper.servers of the configuration (zk-1:2181/kafka)'

const explainUncertainChroot = (incompleteReason: string | null, isOwn: boolean): string | null => {
  if (incompleteReason !== null) return `kdr could not search all of ZooKeeper: ${incompleteReason}`
  return isOwn ? null : 'this ZooKeeper may be that of another cluster'
}

/**
 * Chooses the cluster's chroot. `ids` are its known ids, and `isOwn` says whether the ensemble certainly belongs to it.
 */
const chooseChroot = (
  { trees, incompleteReason }: ChrootSearch,
  ids: readonly string[],
  isOwn: boolean,
): ChrootChoice => {
  const [match, secondMatch] = trees.filter(({ clusterId }) => ids.includes(clusterId))
  if (match !== undefined && secondMatch === undefined) return { chroot: match.chroot }

  // Without a known id, kdr accepts the only cluster of its own ensemble.
  const [onlyTree] = trees
  if (ids.length === 0 && isOwn && incompleteReason === null && onlyTree !== undefined && trees.length === 1)
    return { chroot: onlyTree.chroot }
  if (isOwn && incompleteReason === null && (ids.length > 0 || trees.length === 0)) return { nowhere: true }
  const why = explainUncertainChroot(incompleteReason, isOwn)
  return { unsure: compact([CHROOT_HINT, trees.length > 0 && `found: ${formatChroots(trees)}`, why]).join('; ') }
}

/** A broker's registration in /brokers/ids. */
export interface BrokerRegistration {
  readonly id: number
  readonly czxid: bigint
  /** Every advertised listener, by its name and its `host:port`. */
  readonly listeners: readonly { readonly name: string; readonly endpoint: string }[]
  readonly rack: string | null
  /** When the broker registered, by ZooKeeper's clock. */
  readonly since?: Instant | undefined
}

/** The raw answers of ZooKeeper, before kdr has judged whether there is a quorum. */
export interface ZooKeeperResponses {
  readonly fourLetterReplies: Known<Readonly<Record<'srvr' | 'mntr', ReadonlyMap<string, Known<string>>>>>
  /** The servers that vote. Omitted or null if the ensemble does not report them. */
  readonly votes?: Known<EnsembleVoterConfig | null>
  /** The chroot of these values. If omitted, it is the root. */
  readonly chroot?: string
  readonly registrations: Known<readonly BrokerRegistration[]>
  /** The cluster id. Its value is null if ZooKeeper has none. */
  readonly clusterId: Known<string | null>
  readonly controller: Known<number | null>
  readonly migration: Known<MigrationState>
  readonly topics: Known<readonly string[]>
}

const parseZnodeJson = ({ data }: ZNode): Readonly<Record<string, unknown>> => {
  const value = parseJsonObject(data)
  if (value === null) throw new Error('the znode has no JSON object')
  return value
}

const LISTENER_PATTERN = /^([^:]*):\/\/(.+):(\d+)$/

const parseRegistration = (id: number, node: ZNode): BrokerRegistration => {
  const data = parseZnodeJson(node)
  const urls = Array.isArray(data.endpoints) ? data.endpoints.map(String) : []
  const listeners = urls.flatMap((url) => {
    const [, name = '', host, port] = LISTENER_PATTERN.exec(url) ?? []
    return host === undefined || port === undefined ? [] : [{ name, endpoint: formatHostPort(host, port) }]
  })

  return {
    id,
    czxid: node.czxid,
    listeners,
    rack: typeof data.rack === 'string' ? data.rack : null,
    since: node.modified?.at,
  }
}

const readRegistrations = async (zk: ZooKeeperReader, signal: AbortSignal): Promise<readonly BrokerRegistration[]> => {
  const ids = (await zk.children('/brokers/ids', signal)) ?? []
  const found = await mapConcurrently(ids.map(Number).filter(Number.isInteger), 16, async (id) => {
    const node = await zk.get(`/brokers/ids/${id}`, signal)
    return node === null ? null : parseRegistration(id, node)
  })
  return compact(found)
}

const readClusterIdZnode = async (zk: ZooKeeperReader, signal: AbortSignal): Promise<string | null> => {
  const node = await zk.get(CLUSTER_ID_ZNODE, signal)
  if (node === null) return null
  const { id } = parseZnodeJson(node)
  if (typeof id !== 'string') throw new Error('/cluster/id has no id')
  return id
}

/** Lists the brokers that have a session. Returns null if the znodes belong to another cluster, or to none. */
export const readSessionIds = async (zk: ZooKeeperReader, clusterId: string, signal: AbortSignal) => {
  const [id, brokers] = await Promise.all([readClusterIdZnode(zk, signal), zk.children('/brokers/ids', signal)])
  return id === clusterId ? (brokers ?? []).map(Number) : null
}

export const parseControllerId = (node: ZNode | null): number | null => {
  const id = node === null ? null : parseZnodeJson(node).brokerid
  return typeof id === 'number' && id >= 0 ? id : null
}

/** `leftover`: /migration names a KRaft controller, but /controller names a broker. */
type MigrationState = 'none' | 'running' | 'leftover'

/**
 * Reads whether a migration to KRaft is running (KIP-866): /controller has the epoch of a KRaft controller, or
 * /migration names one (ZkMigrationLeadershipState; NONE has controller id -1). Any other unexpected value there also
 * counts.
 */
const readMigration = async (
  zk: ZooKeeperReader,
  controller: ZNode | null,
  signal: AbortSignal,
): Promise<MigrationState> => {
  const epoch = controller === null ? undefined : parseZnodeJson(controller).kraftControllerEpoch
  if (typeof epoch === 'number' && epoch >= 0) return 'running'
  const node = await zk.get('/migration', signal)
  if (node === null || parseZnodeJson(node).kraft_controller_id === -1) return 'none'
  return parseControllerId(controller) === null ? 'running' : 'leftover'
}

type ClusterZnodes = Pick<ZooKeeperResponses, 'registrations' | 'clusterId' | 'controller' | 'migration' | 'topics'>
export type ZooKeeperRequester = <T>(what: string, read: (signal: AbortSignal) => Promise<T>) => Promise<Known<T>>

export const ZOOKEEPER_SOURCE = 'ZooKeeper'

const readClusterZnodes = async (request: ZooKeeperRequester, zk: ZooKeeperReader): Promise<ClusterZnodes> => {
  const [registrations, clusterId, controller, migration, topics] = await Promise.all([
    request('/brokers/ids', (signal) => readRegistrations(zk, signal)),
    request(CLUSTER_ID_ZNODE, (signal) => readClusterIdZnode(zk, signal)),
    request('/controller', async (signal) => parseControllerId(await zk.get('/controller', signal))),
    request('/controller, /migration', async (signal) =>
      readMigration(zk, await zk.get('/controller', signal), signal),
    ),
    request('/brokers/topics', async (signal) => (await zk.children('/brokers/topics', signal)) ?? []),
  ])
  return { registrations, clusterId, controller, migration, topics }
}

const buildUnknownZnodes = (why: string): ClusterZnodes => {
  const nothing = unknown(why, `${ZOOKEEPER_SOURCE} ${CLUSTER_ID_ZNODE}`)
  return { registrations: nothing, clusterId: nothing, controller: nothing, migration: nothing, topics: nothing }
}

/**
 * Reads the cluster's znodes. If the configured chroot does not have this cluster, it searches the whole ensemble
 * first: znodes that are only in another chroot are not lost.
 */
export const findAndReadClusterZnodes = async (
  request: ZooKeeperRequester,
  zk: ZooKeeperReader,
  servers: readonly string[],
  hints: ClusterHints,
): Promise<ClusterZnodes> => {
  const { ensemble } = zk
  const configuredChroot = findConfiguredChroot(hints)
  if (ensemble?.chroot === null && configuredChroot !== null) ensemble.setChroot(configuredChroot)

  const znodes = await readClusterZnodes(request, zk)
  const { clusterId } = znodes
  const idsOnDisk = listClusterIdsOnDisk(hints)
  if (!clusterId.known || (clusterId.value !== null && idsOnDisk.includes(clusterId.value))) return znodes

  const searchEnsemble = () => request('every chroot', (signal) => searchChroots(ensemble ?? zk, signal))
  // If the chroot has no cluster at all, a search is needed in any case, so it begins without waiting for the brokers'
  // id.
  const earlySearch = clusterId.value === null ? suppressUnhandledRejection(searchEnsemble()) : null
  const knownIds = unique(compact([await hints.clusterId, ...idsOnDisk]))
  if (clusterId.value !== null && (knownIds.length === 0 || knownIds.includes(clusterId.value))) return znodes

  const search = await (earlySearch ?? searchEnsemble())
  const choice = chooseChroot(
    search.known ? search.value : { trees: [], incompleteReason: search.why },
    knownIds,
    isOwnEnsemble(servers, hints),
  )
  // The cluster is really missing from its ensemble, so kdr reports the empty or foreign znodes that it has read.
  if ('nowhere' in choice) return znodes

  const content = clusterId.value === null ? `no ${CLUSTER_ID_ZNODE}` : `cluster ${clusterId.value}`
  if ('unsure' in choice) return buildUnknownZnodes(`ZooKeeper has ${content}: ${choice.unsure}`)
  if (ensemble === undefined) return buildUnknownZnodes(`the znodes of the cluster are below ${choice.chroot}`)
  ensemble.setChroot(choice.chroot)
  return readClusterZnodes(request, zk)
}
