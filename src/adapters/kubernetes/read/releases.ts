// Detects several Kafka clusters in one namespace, so that kdr does not treat them as one. The nodes' ids and settings
// count more than their labels, because one cluster may consist of several Helm releases, such as one for each zone and
// one for ZooKeeper.
import { compact, unique } from '../../../collections.ts'
import { usageError } from '../../../errors.ts'
import { listKnownValues, valueOrSafeChoice } from '../../../model/known.ts'
import type { ClusterNode } from '../../../model/node.ts'
import { type ExpectedPod, getContainerEnv, getPodTemplate, getReleaseName, hasStatefulRole } from './roster.ts'

type ReadNode = Pick<ClusterNode, 'name' | 'id' | 'volumes' | 'zookeeperConnect'>

/** The nodes of one release, or of one workload that belongs to no release. */
interface NodeGroup {
  readonly name: string
  readonly isRelease: boolean
  readonly hasBrokers: boolean
  /** Whether the group has controllers or ZooKeeper servers. */
  readonly hasVoters: boolean
  readonly brokerIds: readonly number[]
  readonly clusterIds: readonly string[]
  /** The quorum that the settings of its brokers name. */
  readonly quorums: readonly string[]
  readonly workloads: readonly string[]
}

const QUORUM_VARIABLES = ['KAFKA', 'KAFKA_CFG'].flatMap((prefix) => [
  `${prefix}_CONTROLLER_QUORUM_VOTERS`,
  `${prefix}_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS`,
])

const getRelease = (entry: ExpectedPod) => getReleaseName((entry.pod ?? getPodTemplate(entry))?.metadata?.labels ?? {})
const getReleaseWorkloadName = ({ statefulSet, deployment }: ExpectedPod) => (statefulSet ?? deployment)?.metadata?.name

const toNodeGroup = (name: string, entries: readonly ExpectedPod[], nodes: readonly ReadNode[]): NodeGroup => {
  const brokers = entries.filter(({ roles }) => roles.includes('broker'))
  const brokerNodes = nodes.filter((node) => brokers.some((entry) => entry.name === node.name))
  return {
    name,
    isRelease: entries.some((entry) => getRelease(entry) === name),
    hasBrokers: brokers.length > 0,
    hasVoters: entries.some(({ roles }) => roles.some((role) => role !== 'broker')),
    brokerIds: listKnownValues(brokerNodes.map(({ id }) => id)),
    clusterIds: compact(
      brokerNodes.flatMap(({ volumes }) => volumes.map(({ clusterId }) => valueOrSafeChoice(clusterId, null))),
    ),
    quorums: compact([
      ...brokerNodes.map(({ zookeeperConnect }) => zookeeperConnect),
      ...brokers.map(({ container }) => getContainerEnv(container, ...QUORUM_VARIABLES)),
    ]),
    workloads: unique(compact(entries.map(getReleaseWorkloadName))),
  }
}

const overlap = <T>(a: readonly T[], b: readonly T[]): boolean => a.some((each) => b.includes(each))

/**
 * Returns whether two groups are different clusters. Groups with the same quorum never are: another cluster id then
 * means a wrong disk, which is a failure to diagnose.
 */
const areSeparate = (a: NodeGroup, b: NodeGroup): boolean => {
  // A quorum on localhost proves nothing, because every single-node cluster may name it.
  if (
    overlap(
      a.quorums.filter((quorum) => !/localhost|127\.0\.0\.1/.test(quorum)),
      b.quorums,
    )
  )
    return false
  if (a.clusterIds.length > 0 && b.clusterIds.length > 0 && !overlap(a.clusterIds, b.clusterIds)) return true
  if (!a.isRelease || !b.isRelease) return false

  // Two releases of the same values may have the same cluster id.
  if (overlap(a.brokerIds, b.brokerIds)) return true
  const haveOwnQuorums = [a, b].every(({ hasVoters, quorums }) => hasVoters || quorums.length > 0)
  return haveOwnQuorums && !overlap(a.clusterIds, b.clusterIds)
}

/** Throws the usage error `cluster-ambiguous` if the nodes belong to several clusters. */
export const requireOneCluster = (roster: readonly ExpectedPod[], nodes: readonly ReadNode[]): void => {
  const stateful = roster.filter(({ roles }) => hasStatefulRole(roles))
  const groups = Array.from(
    Map.groupBy(stateful, (entry) => getRelease(entry) ?? getReleaseWorkloadName(entry) ?? ''),
    ([name, entries]) => toNodeGroup(name, entries, nodes),
  )

  // Each group with brokers joins the first cluster from which nothing separates it, or else begins a new cluster.
  const clusters: NodeGroup[][] = []
  for (const group of groups.filter(({ hasBrokers }) => hasBrokers)) {
    const sameCluster = clusters.find((cluster) => cluster.every((other) => !areSeparate(group, other)))
    if (sameCluster === undefined) clusters.push([group])
    else sameCluster.push(group)
  }

  if (clusters.length < 2) return

  // Each cluster is named by its groups, and by the releases without brokers to which its quorum's host names lead.
  const names = clusters.map((cluster) => {
    const hosts = cluster.flatMap(({ quorums }) => quorums.flatMap((quorum) => quorum.split(/[^\w-]+/)))
    const possibleWorkloads = hosts.flatMap((host) => [host, host.replace(/-(?:\d+|headless)$/, '')])
    const voters = groups.filter(
      ({ hasBrokers, isRelease, workloads }) => !hasBrokers && isRelease && overlap(workloads, possibleWorkloads),
    )
    return [...cluster, ...voters].map(({ name }) => name).join(',')
  })
  const hint = clusters.flat().every(({ isRelease }) => isRelease)
    ? `add ${names.map((name) => `--release ${name}`).join(' or ')}; in a configuration, set selectors.release`
    : 'choose one by its labels in the configuration, beside the namespace: selectors: { broker: LABEL=VALUE }'
  throw usageError(`the namespace has several Kafka clusters: ${names.join(' and ')}`, hint, 'cluster-ambiguous')
}
