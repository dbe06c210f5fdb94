// Tells the clusters of one compose project apart, by the quorum that each broker names. CLUSTER_ID cannot do that:
// it is often copied from one cluster to the next, and a cluster with ZooKeeper has none in its files.
import { usageError } from '../../errors.ts'
import { isLoopbackAddress, isLoopbackHost, listNodeAddresses, listQuorumHosts } from '../nodes/environment.ts'
import { keepsClusterData } from '../system/platforms.ts'
import { findBrokerReference, listBrokerAddresses, type ProjectService } from './applications.ts'

type ServiceGroup = readonly ProjectService[]

export const isBrokerService = ({ roles }: ProjectService): boolean => roles.includes('broker')

/** Returns the controllers or ZooKeeper servers that a node names. A loopback name means the node itself. */
const findVoterServices = (node: ProjectService, nodes: ServiceGroup): ServiceGroup => {
  const hosts = listQuorumHosts(node.env, node.args)
  return nodes
    .filter(({ roles }) => roles.some((role) => role !== 'broker'))
    .filter((each) => hosts.some((host) => (isLoopbackHost(host) ? each === node : each.names.includes(host))))
}

/**
 * Groups the nodes into clusters by the controllers or ZooKeeper servers that they name. Returns no groups if a broker
 * names none in the project, because a mistake in its settings must not make it look like a second cluster.
 */
const groupByQuorum = (nodes: ServiceGroup): readonly ServiceGroup[] => {
  // On the host's network, all nodes share the loopback address.
  if (nodes.some(({ isOnHostNetwork }) => isOnHostNetwork)) return []
  let groups: readonly ServiceGroup[] = nodes.map((node) => [node])
  for (const node of nodes) {
    const voters = findVoterServices(node, nodes)
    if (voters.length === 0 && isBrokerService(node)) return []
    const joined = groups.filter((group) => [node, ...voters].some((each) => group.includes(each)))
    groups = [...groups.filter((group) => !joined.includes(group)), joined.flat()]
  }
  return groups.filter((group) => group.some(isBrokerService))
}

const getPortSuffix = (address: string): string => address.slice(address.lastIndexOf(':'))

/** Returns a key for comparing addresses. All loopback names mean the same host, so only their port counts. */
const normalizeAddress = (address: string): string =>
  isLoopbackAddress(address) ? getPortSuffix(address) : address.toLowerCase()

const formatChoice = (cluster: ServiceGroup): string => {
  const brokers = cluster.filter(isBrokerService)
  const addresses = brokers.map(
    ({ env, service }) => listNodeAddresses(env, ['broker'], service)[0] ?? `${service}:9092`,
  )
  return `--bootstrap ${addresses.join()}`
}

/**
 * Returns the services that do not belong to the cluster that `bootstrap` names: the nodes of the project's other
 * clusters, and the clients of only those. Throws the usage error `cluster-ambiguous` if `bootstrap` does not choose
 * exactly one cluster.
 */
export const findForeignServices = (services: ServiceGroup, bootstrap: readonly string[]): ReadonlySet<string> => {
  const nodes = services.filter(keepsClusterData)
  const clusters = groupByQuorum(nodes)
  if (clusters.length < 2) return new Set()

  const matchBy = (toKey: (address: string) => string) =>
    clusters.filter((cluster) =>
      listBrokerAddresses(cluster).some((each) => bootstrap.map(toKey).includes(toKey(each))),
    )

  // If no address matches exactly, the ports are compared. The user may have named the Docker host by a name that is in
  // no Compose file.
  const exact = matchBy(normalizeAddress)
  const [chosen, ...more] = exact.length > 0 ? exact : matchBy(getPortSuffix)
  if (chosen === undefined || more.length > 0)
    throw usageError(
      `the compose project ${nodes[0]?.project} has ${clusters.length} Kafka clusters`,
      `name one by its brokers (in a configuration: kafka.bootstrap): add ${clusters.map(formatChoice).join(' or ')}`,
      'cluster-ambiguous',
    )

  const others = clusters.filter((cluster) => cluster !== chosen).flat()
  const uses = (service: ProjectService, cluster: ServiceGroup) =>
    findBrokerReference(service, listBrokerAddresses(cluster)) !== null
  const clients = services.filter((each) => !nodes.includes(each) && uses(each, others) && !uses(each, chosen))
  return new Set([...others, ...clients].map(({ service }) => service))
}
