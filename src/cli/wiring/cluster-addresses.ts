// Finds the addresses of a cluster's brokers and ZooKeeper servers before kdr first connects, and checks that an
// address leads to the right cluster. The platform is what runs the servers: Kubernetes, Docker, hosts with systemd, or
// local processes.
import { systemClock } from '../../adapters/system/clock.ts'
import { listCutOffSets } from '../../engine/cut-off-sets.ts'
import { KdrError, usageError } from '../../errors.ts'
import { findUnknownNodeRoles, formatRolesHint } from '../../judgement/unknown-roles.ts'
import { advise, kdr } from '../../model/advice.ts'
import { known, valueOrSafeChoice } from '../../model/known.ts'
import { type ClusterNode, isNodeDown, isSameCluster, type NodeRole } from '../../model/node.ts'
import { isRunOfScenario } from '../../model/run-id.ts'
import type { ChosenCluster } from '../../operations/world.ts'
import type { KafkaReader } from '../../ports/kafka.ts'
import type { PlatformReader } from '../../ports/platform.ts'
import type { RunStore } from '../../ports/run-store.ts'
import { readRunSummary } from '../../report/history.ts'
import { resolveZooKeeperAddresses } from '../../survey/zookeeper.ts'
import type { Millis } from '../../units.ts'
import type { SavedNodeReader } from './saved-nodes.ts'

/**
 * Where nodes can be learnt from when no pod is left: the paths of the manifests, and the roles in the backup store.
 */
export interface NodeSources {
  readonly deployment: readonly string[]
  readonly readSavedWorkloads: SavedNodeReader
  readonly openLocalRuns: () => Promise<RunStore>
}

/**
 * Lists the nodes that the Kubernetes manifests declare. After a complete loss there are no pods, so only the manifests
 * have the addresses. Returns null if the cluster is not on Kubernetes, or if its brokers are known in another way.
 */
const listPlannedNodes = async (
  { platform, bootstrap }: ChosenCluster['settings'],
  nodes: readonly ClusterNode[],
  { deployment, readSavedWorkloads }: NodeSources,
) =>
  platform.kind !== 'kubernetes' || bootstrap.length > 0 || nodes.some(({ roles }) => roles.includes('broker'))
    ? null
    : (await import('../../adapters/kubernetes/open-kubernetes.ts')).listDeclaredNodes(
        platform,
        deployment,
        readSavedWorkloads,
      )

/**
 * Whether a run of this machine may have left a StatefulSet of this cluster deleted. Its brokers then have no address,
 * and yet kdr must open the cluster, to say so and to resume that run.
 */
const hasCutOffSet = async ({ openLocalRuns }: NodeSources, platform: PlatformReader, signal: AbortSignal) => {
  const store = await openLocalRuns()
  for (const run of store.list().filter((id) => isRunOfScenario(id, 'multi-broker'))) {
    const { started, lines } = readRunSummary(store, run)
    if (started === null || listCutOffSets(lines).length === 0) continue
    if (isSameCluster(await platform.identity(signal), started.identity)) return true
  }
  return false
}

/**
 * Returns the configured addresses of brokers and ZooKeeper, or else those that the platform's nodes advertise. The
 * result has the `nodes` if they were listed, or the `planned` ones if the addresses come from the manifests. Throws
 * `no-bootstrap` if no broker address is known.
 */
export const resolveClusterAddresses = async (
  { name, kind, settings, ...sources }: ChosenCluster & NodeSources,
  platform: PlatformReader,
  timeout: Millis,
  interrupt: AbortSignal,
) => {
  const signal = systemClock.deadline(timeout, interrupt)
  const { bootstrap, zookeeper } = settings
  // A lab records all its servers. If it lists no ZooKeeper server, it has none.
  const isComplete = zookeeper.length > 0 && settings.kafkaUser === undefined
  if (bootstrap.length > 0 && (isComplete || kind === 'lab')) return { endpoints: bootstrap, zookeeper }

  // If the platform cannot list its nodes, go on without them. The diagnosis later reports them as unknown, and says
  // why.
  const nodes = await platform.members(signal).catch((error: unknown) => {
    if (interrupt.aborted) throw interrupt.reason
    return error instanceof KdrError && error.exit === 'usage' ? Promise.reject(error) : null
  })
  if (nodes === null) return { endpoints: bootstrap, zookeeper }

  const planned = await listPlannedNodes(settings, nodes, sources)
  const listAddressesOf = (role: NodeRole) =>
    (planned ?? nodes).flatMap((node) => (node.roles.includes(role) ? node.addresses.slice(0, 1) : []))
  if (planned !== null && listAddressesOf('broker').length > 0)
    return {
      endpoints: listAddressesOf('broker'),
      zookeeper: zookeeper.length > 0 ? zookeeper : listAddressesOf('zookeeper'),
      planned,
    }

  // A Kubernetes operator such as Strimzi declares the listener's addresses even before it has created the brokers.
  const declared = platform.listener?.current() ? platform.listener.listAddresses() : null
  const endpoints = bootstrap.length > 0 ? bootstrap : (declared ?? listAddressesOf('broker'))
  if (
    endpoints.length > 0 ||
    declared !== null ||
    // The diagnosis has to name a deletion, even if that has left no node.
    (await platform.volumeDeletion?.(signal)) ||
    (planned !== null && (await hasCutOffSet(sources, platform, signal)))
  )
    return {
      endpoints,
      nodes,
      zookeeper: zookeeper.length > 0 ? zookeeper : resolveZooKeeperAddresses([], known(nodes, 'platform')),
    }

  const roles = findUnknownNodeRoles(platform.kind, nodes)
  const address =
    kind === 'found'
      ? 'add --bootstrap kafka-1:9092, with the address of a broker'
      : `set clusters.${name}.kafka.bootstrap`
  const store = platform.kind === 'docker' ? '. If its containers are gone, add --store: a backup has their roles' : ''
  const hint = roles === null ? address : `${address}${store}. Or ${formatRolesHint(roles)}`
  const rebuild = advise`. If the cluster is lost, add --deployment with its manifests to: ${kdr('recover', 'complete-loss')}`
  throw usageError(
    `no broker address is known for ${name}`,
    planned === null ? hint : advise`${hint}${rebuild}`,
    'no-bootstrap',
  )
}

/**
 * Returns three wrappers of a platform that share its list of nodes, because listing the nodes can be very slow:
 * - `first` lists the nodes to find the addresses, and keeps the list.
 * - `platform` reuses that list once, when kdr first reads the cluster's state.
 * - `recent` reuses the latest list of any of the three, if it is not older than `maxAge`.
 */
export const shareNodeLists = (
  reader: PlatformReader,
  maxAge: Millis,
): Readonly<Record<'first' | 'platform' | 'recent', PlatformReader>> => {
  let keptList: readonly ClusterNode[] | null = null
  let latest: { readonly at: Millis; readonly nodes: Promise<readonly ClusterNode[]> } | null = null
  const list: PlatformReader['members'] = (signal) => {
    latest = { at: systemClock.monotonic(), nodes: reader.members(signal) }
    return latest.nodes
  }

  const first: PlatformReader['members'] = async (signal) => {
    keptList = await list(signal)
    return keptList
  }

  const reuseOnce: PlatformReader['members'] = async (signal) => {
    const kept = keptList
    keptList = null
    return kept ?? list(signal)
  }

  const recent: PlatformReader['members'] = (signal) => {
    if (latest === null || systemClock.monotonic() - latest.at > maxAge) return list(signal)
    return Number.isFinite(maxAge) ? latest.nodes.catch(() => list(signal)) : latest.nodes
  }

  return {
    first: { ...reader, members: first },
    platform: { ...reader, members: reuseOnce },
    recent: { ...reader, members: recent },
  }
}

/**
 * Whether a broker at any of these addresses accepts the client's login. Returns at the first success, and closes the
 * client.
 */
export const acceptsLogin = async (
  kafka: Pick<KafkaReader, 'ping' | 'close'>,
  addresses: readonly string[],
  signal: AbortSignal,
): Promise<boolean> => {
  const decided = new AbortController()
  const requireAnswer = async (address: string): Promise<true> => {
    const [ping] = await kafka.ping([address], AbortSignal.any([signal, decided.signal]))
    if (ping?.answer !== 'ready' || ping.loginRefused) throw new Error(ping?.detail)
    return true
  }
  const hasAnswered = await Promise.any(addresses.map(requireAnswer)).catch(() => false)
  decided.abort()
  await kafka.close()
  return hasAnswered
}

/**
 * Whether a Metadata request of this client succeeds, which includes its check of the cluster id. Closes the client.
 */
export const servesMetadata = async (
  kafka: Pick<KafkaReader, 'partialMetadata' | 'close'>,
  signal: AbortSignal,
): Promise<boolean> => {
  const serves = await kafka.partialMetadata([], signal).then(
    () => true,
    () => false,
  )
  await kafka.close()
  return serves
}

/**
 * Returns the cluster id on the brokers' disks if it shows that `id` belongs to another cluster. Returns undefined if a
 * disk has `id`, or if the id on the disks of a running broker is not known.
 */
const findOtherDiskId = (nodes: readonly ClusterNode[], id: string): string | undefined => {
  const brokers = nodes.filter(({ roles }) => roles.includes('broker'))
  const listIds = ({ volumes }: ClusterNode) =>
    volumes.flatMap(({ clusterId }) => valueOrSafeChoice(clusterId, null) ?? [])
  const ids = brokers.flatMap(listIds)
  return ids.includes(id) || brokers.some((node) => !isNodeDown(node) && listIds(node).length === 0)
    ? undefined
    : ids[0]
}

/**
 * Returns a check that an answering broker belongs to this cluster. A broker starts only on disks with its own cluster
 * id, so an address that answers with another id leads to another cluster. Rebuilding a lost cluster changes its id, so
 * the check reads the disks again before it throws `other-cluster`.
 */
export const createClusterIdCheck = (
  platform: Pick<PlatformReader, 'members'>,
  initialNodes: readonly ClusterNode[],
) => {
  let nodes = initialNodes
  return async (id: string, address: string, signal: AbortSignal): Promise<void> => {
    if (findOtherDiskId(nodes, id) === undefined) return
    nodes = await platform.members(signal)
    const own = findOtherDiskId(nodes, id)
    if (own !== undefined)
      throw new KdrError(`${address} leads to another cluster: it answers as ${id}, but the disks belong to ${own}`, {
        code: 'other-cluster',
        exit: 'refused',
        hint: 'name an address of this cluster with --bootstrap',
      })
  }
}
