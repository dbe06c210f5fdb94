// A placeholder for the platform (such as Kubernetes or Docker) of a cluster of which kdr knows only the Kafka
// addresses. Examples are a managed service, or a jump host without a kubeconfig. kdr can diagnose such a cluster and
// back it up, but it cannot start, stop or change its nodes.
import { connect } from 'node:net'
import { buildOnReadOptions } from '../../adapters/system/streams.ts'
import { KdrError } from '../../errors.ts'
import { advise, asNext, kdrNext } from '../../model/advice.ts'
import { shellQuote } from '../../model/escaping.ts'
import { completeToolArgs, pipeToolInput } from '../../model/kafka-tools.ts'
import { known, type UnknownValue } from '../../model/known.ts'
import { type ClusterNode, toKafkaIdentity } from '../../model/node.ts'
import type { KafkaReader } from '../../ports/kafka.ts'
import type { PlatformCommands, PlatformReader, PlatformWriter } from '../../ports/platform.ts'

/** Returns the error for an action that needs a platform. `hint` says what to do meanwhile. */
export const noPlatformError = (
  cluster: string,
  hint = advise`${kdrNext('show', 'SCENARIO')} prints the steps of a recovery, to do by hand`,
): KdrError =>
  new KdrError(`kdr reaches only the Kafka of ${cluster}, not its nodes: it cannot start, stop or repair them`, {
    code: 'no-platform',
    exit: 'refused',
    hint: advise`${asNext(hint)}. For kdr to do them, say where the nodes run:
        --namespace, --project, or platform in the configuration`,
  })

/**
 * Returns the commands that kdr prints for doing things by hand. kdr does not know how the nodes are run, so only those
 * for Kafka's own tools are real commands. The others are shell comments.
 */
const buildManualCommands = (bootstrap: readonly string[]): PlatformCommands => {
  const byHand = (what: string) => `# ${what}, with the tool that runs your nodes`
  return {
    list: () => byHand('list the nodes'),
    logs: (node) => byHand(`read the log of ${node}`),
    stop: (node) => byHand(`stop ${node}`),
    start: (node) => byHand(`start ${node}`),
    restart: (node) => byHand(`restart ${node}`),
    reconnect: (node) => byHand(`reconnect ${node}`),
    format: () => null,
    kafka: (tool, args, input) =>
      pipeToolInput(
        [`${tool}.sh`, ...completeToolArgs(tool, args, bootstrap.join(','))].map(shellQuote).join(' '),
        input,
      ),
  }
}

const NOT_CONFIGURED: UnknownValue = {
  known: false,
  why: 'the platform is not configured',
  by: 'configuration',
  hint: 'set platform in the configuration, next to kafka.bootstrap',
  code: 'not-configured',
}

/**
 * Builds the node of a broker from Kafka's metadata, named by its address. The address is null if topics name the
 * broker but it is not registered.
 */
const buildBrokerNode = (id: number, endpoint: string | null): ClusterNode => ({
  name: endpoint ?? `broker ${id}`,
  roles: ['broker'],
  id: known(id, 'Metadata'),
  uid: NOT_CONFIGURED,
  state: NOT_CONFIGURED,
  startedAt: NOT_CONFIGURED,
  restarts: NOT_CONFIGURED,
  lastExit: NOT_CONFIGURED,
  waiting: NOT_CONFIGURED,
  restartPolicy: 'never',
  machine: NOT_CONFIGURED,
  nodeTrouble: NOT_CONFIGURED,
  disruption: NOT_CONFIGURED,
  workload: NOT_CONFIGURED,
  addresses: endpoint === null ? [] : [endpoint],
  volumes: [],
  owner: NOT_CONFIGURED,
  signals: NOT_CONFIGURED,
})

/**
 * Lists only brokers: those that are registered, and those that partitions name as replicas. Other nodes stay unseen.
 */
const createBrokerLister =
  (kafka: Pick<KafkaReader, 'metadata'>): PlatformReader['members'] =>
  async (signal) => {
    const { brokers, partitions } = await kafka.metadata(signal)
    const serving = new Set(brokers.map(({ id }) => id))
    return [
      ...brokers.map(({ id, endpoint }) => buildBrokerNode(id, endpoint)),
      ...[...partitions.hosts()].filter((id) => !serving.has(id)).map((id) => buildBrokerNode(id, null)),
    ]
  }

/**
 * Makes the platform list its nodes from Kafka's metadata. The cluster id identifies the cluster, because its addresses
 * differ from one machine to the next, and a lock or a resumed run must not depend on them.
 */
export const withKafkaNodeList = (
  platform: PlatformReader,
  kafka: Pick<KafkaReader, 'metadata' | 'partialMetadata'>,
): PlatformReader => ({
  ...platform,
  members: createBrokerLister(kafka),
  identity: async (signal) => {
    const target = await platform.identity(signal)
    const id = (await kafka.partialMetadata([], signal).catch(() => null))?.clusterId ?? null
    signal.throwIfAborted()
    return id === null ? target : { ...target, identity: toKafkaIdentity(id) }
  },
})

/** Returns a platform whose actions on nodes all fail with `no-platform`. It can still connect to addresses. */
export const openNoPlatform = (cluster: string, bootstrap: readonly string[]): PlatformReader & PlatformWriter => {
  const refuse = () => Promise.reject(noPlatformError(cluster))
  return {
    kind: 'process',
    commands: buildManualCommands(bootstrap),
    identity: async () => ({ platform: 'process', cluster, identity: `kafka ${[...bootstrap].sort().join(',')}` }),
    members: refuse,
    logs: refuse,
    archiveDataDirs: refuse,
    replicas: refuse,
    dataFiles: refuse,
    metadataLog: refuse,
    events: async () => [],
    dial: (host, port, intake) => connect({ host, port, noDelay: true, ...buildOnReadOptions(intake) }),
    permissions: async () => [],
    close: async () => {},
    stop: refuse,
    start: refuse,
    reconnect: refuse,
    exec: refuse,
    inspect: refuse,
    moveAside: refuse,
    copyReplicas: refuse,
    installZooKeeperData: refuse,
    installMetadataLog: refuse,
    workloads: null,
    rebuild: null,
    builder: null,
  }
}
