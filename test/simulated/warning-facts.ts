// Judges each "do not" of a diagnosis by the real state of the simulation, which no port shows.
import type { SimCluster } from '../../src/adapters/simulated/cluster.ts'
import { getSimMinIsr } from '../../src/adapters/simulated/controller.ts'
import { formatSessionEndLog } from '../../src/adapters/simulated/log-lines.ts'
import { isActiveInQuorum, isNodeUp, type SimNode, type SimPartition } from '../../src/adapters/simulated/state.ts'
import * as warnings from '../../src/judgement/diagnosis/warnings.ts'

/** It takes new connections, and the cluster counts on it. */
const works = (cluster: SimCluster, id: number): boolean =>
  cluster.isUp(id) && cluster.broker(id)?.refusing === undefined && cluster.registrations.has(id)

const hasData = ({ disk, unmounted, released }: SimNode): boolean => disk === 'intact' || unmounted || released
const listPartitions = (cluster: SimCluster): readonly SimPartition[] => [...cluster.partitions()]
const listOffline = (cluster: SimCluster): readonly SimPartition[] =>
  listPartitions(cluster).filter(({ isr }) => !isr.some((id) => works(cluster, id)))
const doesBrokerAnswer = ({ brokers }: SimCluster): boolean => brokers.some(isNodeUp)
const lacksMetadata = ({ ensemble }: SimCluster): boolean => ensemble.emptied || !ensemble.nodes.some(hasData)
const isQuorumEmpty = (cluster: SimCluster): boolean => cluster.ensemble.emptied && cluster.brokers.some(hasData)
const hasLoggedNoSpace = ({ log, previousLog }: SimNode): boolean => /No space left/.test([log, previousLog].join())
const hasLostSession = ({ mode, nodes }: SimCluster, broker: SimNode): boolean =>
  (mode === 'kraft' ? nodes : [broker]).some(({ log }) => log.join().includes(formatSessionEndLog(mode, broker.id)))
const findSchemas = (cluster: SimCluster): SimPartition | undefined => cluster.partition('_schemas', 0)

const isWritable = (cluster: SimCluster, partition: SimPartition | undefined): boolean =>
  partition !== undefined &&
  works(cluster, partition.leader) &&
  partition.isr.filter((id) => works(cluster, id)).length >= getSimMinIsr(partition)

/** null: the simulation has no such state, so the warning must never appear. */
const FACTS: Readonly<Record<keyof typeof warnings, ((cluster: SimCluster) => boolean) | null>> = {
  KEEP_OTHER_BROKERS: (cluster) => cluster.brokers.length > 1 && cluster.brokers.some(({ id }) => works(cluster, id)),
  KEEP_IN_SYNC_BROKERS: (cluster) =>
    listPartitions(cluster).some(({ isr }) => isr.some((id) => works(cluster, id))) &&
    listPartitions(cluster).some(({ isr, replicas }) =>
      replicas.some((id) => !isr.includes(id) || !works(cluster, id)),
    ),
  KEEP_FAILED_DISKS: (cluster) =>
    cluster.brokers.some(
      (node) =>
        !works(cluster, node.id) &&
        hasData(node) &&
        listOffline(cluster).some(({ replicas }) => replicas.includes(node.id)),
    ),
  // Where no broker can show the ISRs, any replica of an offline partition may be the stale one.
  NO_UNCLEAN_ELECTION: (cluster) => listOffline(cluster).some(({ replicas }) => replicas.length > 1),
  NO_PREFERRED_ELECTION: (cluster) =>
    cluster.brokers.some(
      (node) =>
        (node.misadvertised || hasLostSession(cluster, node)) &&
        listPartitions(cluster).some(({ replicas }) => replicas[0] === node.id),
    ),
  NO_USELESS_RESTART: (cluster) =>
    cluster.hanging.size > 0 || listPartitions(cluster).some((each) => each.replicas.length < getSimMinIsr(each)),
  KEEP_COORDINATOR_TOPICS: ({ brokers }) => brokers.some(({ log }) => /Error loading|Failed to load/.test(log.join())),
  KEEP_LOADING_COORDINATOR: null,
  KEEP_SEGMENTS: ({ brokers }) => brokers.some(hasLoggedNoSpace),
  KEEP_FULL_BROKER_RUNNING: null,
  KEEP_FILES_OF_RUNNING_BROKERS: ({ brokers }) =>
    brokers.some((node) => isNodeUp(node) && /clean(er|ing)/i.test(node.log.join())),
  KEEP_BROKERS_RUNNING: (cluster) =>
    doesBrokerAnswer(cluster) && (!cluster.ensemble.serving || cluster.ensemble.emptied),
  NO_EMPTY_QUORUM: ({ ensemble, nodes }) =>
    !ensemble.serving &&
    ensemble.voters.filter((node) => !hasData(node)).length > ensemble.voters.length / 2 &&
    nodes.some((node) => node.role !== 'schema-registry' && hasData(node)),
  KEEP_QUORUM_DISKS: ({ ensemble }) => !ensemble.serving && ensemble.nodes.some(hasData),
  DISTRUST_METADATA: (cluster) => doesBrokerAnswer(cluster) && !cluster.ensemble.serving,
  RESTORE_METADATA_FIRST: (cluster) => lacksMetadata(cluster) && cluster.brokers.some(hasData),
  NO_BROKER_START: isQuorumEmpty,
  NO_AUTOMATIC_RESTART: isQuorumEmpty,
  NO_STOP_WITHOUT_CONTROLLER: (cluster) => doesBrokerAnswer(cluster) && !cluster.hasActiveController,
  KEEP_OTHER_VOTERS: ({ ensemble }) =>
    ensemble.voters.some(isActiveInQuorum) && !ensemble.nodes.every((node) => ensemble.serves(node)),
  KEEP_BACKUPS: ({ brokers }) => !brokers.some(hasData),
  // The simulation has no operator whose volumes outlive their cluster.
  KEEP_VOLUMES: null,
  KEEP_POOL_VOLUMES: null,
  KEEP_UNUSED_VOLUMES: null,
  NO_NEW_TOPICS: ({ brokers }) => !brokers.some(hasData),
  // No fault of the simulation makes brokers join a quorum that lacks their topics.
  NO_RECREATED_TOPICS: null,
  KEEP_REGISTRY_RUNNING: (cluster) =>
    cluster.nodesWithRole('schema-registry').some(isNodeUp) &&
    !(isWritable(cluster, findSchemas(cluster)) && listOffline(cluster).length === 0),
  KEEP_SCHEMAS_TOPIC: (cluster) => works(cluster, findSchemas(cluster)?.leader ?? -1),
  KEEP_CONNECT_WORKERS: null,
  NO_APPLICATION_RESTART: null,
  NO_TRIMMED_LEADER: (cluster) =>
    [...cluster.disks.values()].some((logs) => [...logs.values()].some(({ removed }) => removed)),
}

const JUDGED = Object.entries(warnings).flatMap(([name, { text }]) => {
  const isTrue = FACTS[name as keyof typeof warnings]
  return isTrue === null ? [] : [{ text, isTrue }]
})

export const JUDGED_WARNINGS: readonly string[] = JUDGED.map(({ text }) => text)

/** The texts of all warnings that are true now. */
export const listTrueWarnings = (cluster: SimCluster): readonly string[] =>
  JUDGED.flatMap(({ text, isTrue }) => (isTrue(cluster) ? [text] : []))
