// Identifies the containers of one deployment together, because one container alone can mislead. A sidecar or a tool
// may have the image, variables or volume of a node without being one. There are three passes:
//
// 1. Identify each container from its own evidence.
// 2. Identify it again, adding the roles that other nodes give its address, as in zookeeper.connect.
// 3. Turn a container that only shares the settings or data of another node into a plain service.
import { unique } from '../../collections.ts'
import type { NodeRole } from '../../model/node.ts'
import { isInsideFolder } from '../system/platforms.ts'
import {
  findConfiguredNodeId,
  findZooKeeperConnect,
  getKafkaVariable,
  hasKafkaRole,
  listNodeDataPaths,
  parseListeners,
} from './environment.ts'
import { identifyNode, isDataNode, type NodeEvidence, type NodeIdentity, type RoleEvidence } from './identify.ts'
import { pickNodeSettings } from './properties.ts'

export interface NodeCandidate {
  readonly name: string
  /** The host names that lead to it, in lower case. */
  readonly hosts: readonly string[]
  /** The container's image and command. This is only compared and never shown, because it may have secrets. */
  readonly launch: string
  /** Named volumes, and files and folders of the host. */
  readonly mounts: readonly { readonly path: string; readonly source: string }[]
  /** Its command runs only tools, such as kafka-topics or sleep. */
  readonly isTool: boolean
  /** True if the container runs, but none of its processes is a server. An entry script may still start one. */
  readonly runsNoServer: boolean
  readonly evidence: NodeEvidence
}

type IdentifiedCandidate = NodeCandidate & NodeIdentity

/** An address of a ZooKeeper server, controller or broker, from another node's settings or from the user. */
interface AddressReference extends RoleEvidence {
  readonly host: string
}

/** Parses a list such as `zk-1:2181,zk-2:2181` or `1@kafka-1:9093`, whose hosts all have this role. */
const parseReferences = (list: string | null | undefined, role: NodeRole, by: string): readonly AddressReference[] =>
  Array.from(
    (list ?? '').matchAll(/(?:^|,)\s*(?:(\d+)@)?([\w.-]+)(?::(\d+))?/g),
    ([, id = '', host = '', port = '']) => ({
      host: host.toLowerCase(),
      roles: [role],
      settings: pickNodeSettings([role === 'zookeeper' ? ['clientPort', port] : ['node.id', id]]),
      by,
    }),
  )

const listAddressReferences = ({ name, env }: IdentifiedCandidate): readonly AddressReference[] => [
  ...parseReferences(findZooKeeperConnect(env, []), 'zookeeper', `zookeeper.connect of ${name}`),
  ...['VOTERS', 'BOOTSTRAP_SERVERS'].flatMap((key) =>
    parseReferences(getKafkaVariable(env, `CONTROLLER_QUORUM_${key}`), 'controller', `the quorum that ${name} names`),
  ),
]

/**
 * Returns the roles that other nodes give this container by naming its address, or null. A node that states its own
 * roles is left as it is, because an address may be wrong. So is a container that may only be a proxy.
 */
const findAddressEvidence = (
  node: IdentifiedCandidate,
  all: readonly IdentifiedCandidate[],
  references: readonly AddressReference[],
): RoleEvidence | null => {
  const isStated = getKafkaVariable(node.env, 'PROCESS_ROLES') ?? findZooKeeperConnect(node.env, [])
  if (node.isTool || (isDataNode(node.roles) && (isStated || node.roles.includes('zookeeper')))) return null
  // A plain container is one that has shown no sign of a node by itself.
  const isPlain = !isDataNode(node.roles) && node.doubt === null

  // The container may be a proxy if it runs no server, or if a node with that role exists that no reference names.
  const mayBeProxy = ({ roles: [role = 'service'] }: AddressReference): boolean =>
    node.runsNoServer ||
    all.some(
      ({ roles, hosts }) =>
        roles.includes(role) && !references.some((each) => each.roles.includes(role) && hosts.includes(each.host)),
    )

  const matching = references.filter((each) => node.hosts.includes(each.host) && !(isPlain && mayBeProxy(each)))
  const [first] = matching
  if (first === undefined) return null
  const roles = unique(matching.flatMap((each) => each.roles))
  return { ...first, roles: hasKafkaRole(roles) ? roles.filter((role) => role !== 'zookeeper') : roles }
}

const listListenerHosts = ({ evidence, env, sources }: IdentifiedCandidate): readonly string[] =>
  ['ADVERTISED_LISTENERS', 'LISTENERS']
    .flatMap((key) => parseListeners(getKafkaVariable(sources.listeners ? env : evidence.variables, key)))
    .map(({ host }) => host.toLowerCase())

/** Returns the volumes and host folders on which the container's data folders lie. */
const listDataSources = ({ env, roles, mounts }: IdentifiedCandidate): readonly string[] => {
  const { configured, defaults } = listNodeDataPaths(env, roles)
  const folders = configured.length > 0 ? configured : defaults
  return mounts.filter(({ path }) => folders.some((folder) => isInsideFolder(folder, path))).map(({ source }) => source)
}

const getId = ({ env, roles }: NodeIdentity) => findConfiguredNodeId(env, roles)?.id

/**
 * Returns whether a container is bare: it looks like a Kafka node, but has no id, listeners or data folders. An example
 * is a user interface that has only the address of ZooKeeper.
 */
const isBare = (node: NodeIdentity): boolean =>
  hasKafkaRole(node.roles) && getId(node) === undefined && !node.sources.listeners && !node.sources.folders

/**
 * Returns the real node whose variables, file or volume this container only shares. Returns undefined if the container
 * may be a node itself.
 */
const findOriginal = (
  node: IdentifiedCandidate,
  all: readonly IdentifiedCandidate[],
  references: readonly AddressReference[],
) => {
  const { process, configuredRoles = [], saved } = node.evidence
  // A container is addressed if its own listeners or a reference name one of its hosts.
  const isAddressed = (each: IdentifiedCandidate) =>
    [...listListenerHosts(each), ...references.map(({ host }) => host)].some((host) => each.hosts.includes(host))
  if (process || saved || configuredRoles.length > 0 || isAddressed(node)) return undefined

  // Containers with the same image and command are peers, so neither is the original of the other.
  const others = all.filter((other) => isDataNode(other.roles) && !other.isTool && other.launch !== node.launch)
  const isShared = (source: string) => others.some(({ mounts }) => mounts.some((each) => each.source === source))
  // A container is not a node merely because one of its volumes has a copy of a node's data.
  const isNodeWithoutDisk = isDataNode(identifyNode({ ...node.evidence, disk: null }).roles)
  if (isNodeWithoutDisk && !listDataSources(node).every(isShared)) return undefined

  return others.find((other) => {
    const hasItsDisk = node.mounts.some(({ source }) => listDataSources(other).includes(source))
    const isProven = Boolean(other.evidence.process ?? other.evidence.saved) || isAddressed(other)

    if (node.roles.includes('zookeeper') !== other.roles.includes('zookeeper')) return false
    if (getId(node) !== undefined && getId(other) !== undefined && getId(node) !== getId(other)) return false

    // The container only imitates the other node if it is a tool, or has that node's id, listener or disk, or is bare
    // while the other node is not.
    return (
      node.isTool ||
      (isProven && getId(node) !== undefined && getId(node) === getId(other)) ||
      listListenerHosts(node).some((host) => other.hosts.includes(host)) ||
      (hasItsDisk && (isProven || !other.evidence.disk)) ||
      (isBare(node) && !isBare(identifyNode({ variables: other.evidence.variables })))
    )
  })
}

/**
 * Returns the identity of each candidate, in the same order. `bootstrap` has the broker addresses that the user has
 * configured: a container with such an address counts as a broker.
 */
export const identifyNeighbours = (
  candidates: readonly NodeCandidate[],
  bootstrap: readonly string[] = [],
): readonly NodeIdentity[] => {
  const alone = candidates.map((each) => ({ ...each, ...identifyNode(each.evidence) }))
  const references = [
    ...alone.flatMap(listAddressReferences),
    ...parseReferences(bootstrap.join(), 'broker', 'the bootstrap address'),
  ]
  const together = alone.map((each) => {
    const identity = identifyNode({ ...each.evidence, addresses: findAddressEvidence(each, alone, references) })
    return { ...each, ...identity, identity }
  })

  return together.map((node) => {
    const original = (isDataNode(node.roles) || node.doubt !== null) && findOriginal(node, together, references)
    if (!original) return node.identity
    const { variables } = node.evidence
    const sources = { roles: `it starts no server, and only shares settings or data with ${original.name}` }
    return { ...identifyNode({ variables, configuredRoles: ['service'] }), sources }
  })
}
