// The objects that the stand-in makes for a Kafka resource, with Strimzi's names, labels, owners, ports and paths.
// A node reads its certificates through the API (K11). The lab's image has no provider for that, so an init container
// reads them, and a container that restarts in its pod does not read them again.
import { createHash } from 'node:crypto'
import { type LabObject, type TextMap, WATCHED_NAMESPACE } from './api.ts'

interface DeclaredListener {
  readonly name: string
  readonly port: number
  readonly tls: boolean
  readonly authentication?: { readonly type: string }
}

interface DeclaredVolume {
  readonly id?: number
  readonly size?: string
  readonly class?: string
  readonly deleteClaim?: boolean
}

export type DeclaredKafka = LabObject<
  {
    readonly kafka: {
      readonly image?: string
      readonly listeners: readonly DeclaredListener[]
      readonly config?: Readonly<Record<string, unknown>>
      readonly authorization?: { readonly superUsers?: readonly string[] }
      readonly template?: {
        readonly pod?: { readonly terminationGracePeriodSeconds?: number; readonly securityContext?: object }
      }
    }
    readonly entityOperator?: Readonly<Record<string, { readonly reconciliationIntervalMs?: number }>>
  },
  { readonly clusterId?: string }
>

export type DeclaredPool = LabObject<
  {
    readonly replicas: number
    readonly roles: readonly string[]
    readonly jvmOptions?: TextMap
    readonly storage: DeclaredVolume & { readonly volumes?: readonly DeclaredVolume[] }
  },
  { readonly clusterId?: string; readonly nodeIds?: readonly number[] }
>

export interface PoolNode {
  readonly id: number
  /** Of its pod, ConfigMap and Secret. */
  readonly name: string
  readonly pool: DeclaredPool
}

export interface ClusterModel {
  readonly name: string
  readonly kafka: DeclaredKafka
  readonly clusterId: string
  readonly nodes: readonly PoolNode[]
}

export const KAFKA_VERSION = '4.4.0'
export const PROGRAM_FOLDER = '/opt/kdr/stand-in'
export const SECRETS_FOLDER = '/opt/kafka/secrets'
const OPERATOR_IMAGE = 'kdr.local/kdr:1'
/** Beside pods that request CPU, a pod without a request gets almost none. */
const CPU_REQUEST = { requests: { cpu: '200m' } }

const hasRole = ({ pool }: PoolNode, role: string): boolean => pool.spec?.roles.includes(role) === true

export const getNodeHost = ({ name }: ClusterModel, node: PoolNode): string =>
  `${node.name}.${name}-kafka-brokers.${WATCHED_NAMESPACE}.svc`

export const listDeclaredListeners = ({ kafka }: ClusterModel) => kafka.spec?.kafka.listeners ?? []

export const buildOwnerReferences = ({ kind, metadata: { name, uid } }: LabObject, controller = false) => {
  const group = kind === 'StrimziPodSet' ? 'core' : 'kafka'
  const apiVersion = `${group}.strimzi.io/${kind === 'KafkaUser' ? 'v1' : 'v1beta2'}`
  return [{ apiVersion, kind, name, uid, controller, blockOwnerDeletion: true }]
}

const buildSelector = (cluster: string, component = 'kafka'): TextMap => ({
  'strimzi.io/cluster': cluster,
  'strimzi.io/kind': 'Kafka',
  'strimzi.io/name': ['certificate-authority', 'strimzi'].includes(component) ? 'strimzi' : `${cluster}-${component}`,
})

const buildLabels = (cluster: string, component = 'kafka'): TextMap => ({
  'app.kubernetes.io/instance': cluster,
  'app.kubernetes.io/managed-by': 'strimzi-cluster-operator',
  'app.kubernetes.io/name': component,
  'app.kubernetes.io/part-of': `strimzi-${cluster}`,
  'strimzi.io/component-type': component,
  ...buildSelector(cluster, component),
})

/** Of an object that belongs to the Kafka resource. */
export const buildOwnedMetadata = (cluster: ClusterModel, name: string, component = 'kafka') => ({
  name,
  labels: buildLabels(cluster.name, component),
  ownerReferences: buildOwnerReferences(cluster.kafka),
})

const buildPoolLabels = (cluster: ClusterModel, pool: DeclaredPool): TextMap => ({
  ...buildLabels(cluster.name),
  'strimzi.io/pool-name': pool.metadata.name,
})

const listVolumes = ({ spec }: DeclaredPool) =>
  (spec?.storage.volumes ?? [spec?.storage ?? {}]).map((volume) => ({
    ...volume,
    name: spec?.storage.volumes === undefined ? 'data' : `data-${volume.id}`,
  }))

export const buildClaims = (cluster: ClusterModel, { name, pool }: PoolNode) =>
  listVolumes(pool).map((volume) => ({
    kind: 'PersistentVolumeClaim' as const,
    metadata: {
      name: `${volume.name}-${name}`,
      labels: buildPoolLabels(cluster, pool),
      annotations: { 'strimzi.io/delete-claim': String(volume.deleteClaim === true) },
      ...(volume.deleteClaim === true ? { ownerReferences: buildOwnerReferences(pool) } : {}),
    },
    spec: {
      accessModes: ['ReadWriteOnce'],
      storageClassName: volume.class,
      resources: { requests: { storage: volume.size } },
    },
  }))

const CONTROL_PLANE = { name: 'controlplane', port: 9090, tls: true, authentication: { type: 'tls' } }
const REPLICATION = { ...CONTROL_PLANE, name: 'replication', port: 9091 }
const SCRAM_MODULE = 'org.apache.kafka.common.security.scram.ScramLoginModule'

const getListenerName = ({ name, port }: DeclaredListener): string => `${name}-${port}`.toUpperCase()
const usesScram = ({ authentication }: DeclaredListener): boolean => authentication?.type === 'scram-sha-512'

const getProtocol = (listener: DeclaredListener): string =>
  `${usesScram(listener) ? 'SASL_' : ''}${listener.tls ? 'SSL' : 'PLAINTEXT'}`

/** The internal listeners trust only the cluster's CA, so they refuse the certificate of every KafkaUser. */
const listSecuritySettings = (node: PoolNode, listener: DeclaredListener): readonly string[] => {
  const refer = (folder: string, key: string) => `\${strimzisecrets:${SECRETS_FOLDER}/${folder}:${key}}`
  const authority = listener.port <= REPLICATION.port ? 'cluster-ca' : 'clients-ca'
  const keystore = [
    `ssl.keystore.certificate.chain=${refer('node', `${node.name}.crt`)}`,
    `ssl.keystore.key=${refer('node', `${node.name}.key`)}`,
    'ssl.keystore.type=PEM',
  ]
  const truststore = [
    `ssl.truststore.certificates=${refer(authority, 'ca.crt')}`,
    'ssl.truststore.type=PEM',
    'ssl.client.auth=required',
  ]
  const scram = ['sasl.enabled.mechanisms=SCRAM-SHA-512', `scram-sha-512.sasl.jaas.config=${SCRAM_MODULE} required;`]
  return [
    ...(listener.tls ? keystore : []),
    ...(listener.authentication?.type === 'tls' ? truststore : []),
    ...(usesScram(listener) ? scram : []),
  ].map((setting) => `listener.name.${getListenerName(listener).toLowerCase()}.${setting}`)
}

const listAuthorizerSettings = ({ name, kafka }: ClusterModel): readonly string[] => {
  const authorization = kafka.spec?.kafka.authorization
  if (authorization === undefined) return []
  const own = [`${name}-kafka`, `${name}-entity-topic-operator`, `${name}-entity-user-operator`, 'cluster-operator']
  const users = [...own.map((each) => `CN=${each},O=io.strimzi`), ...(authorization.superUsers ?? [])]
  return [
    'authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer',
    `super.users=${users.map((user) => `User:${user}`).join(';')}`,
  ]
}

const buildServerConfig = (cluster: ClusterModel, node: PoolNode): string => {
  const forBroker = hasRole(node, 'broker') ? [REPLICATION, ...listDeclaredListeners(cluster)] : []
  const bound = [...(hasRole(node, 'controller') ? [CONTROL_PLANE] : []), ...forBroker]
  const formatListeners = (host: string) => bound.map((each) => `${getListenerName(each)}://${host}:${each.port}`)
  const voters = cluster.nodes.filter((each) => hasRole(each, 'controller'))
  const logDirs = listVolumes(node.pool).map(({ name }) => `/var/lib/kafka/${name}/kafka-log${node.id}`)
  const secured = [CONTROL_PLANE, ...forBroker]
  return [
    `node.id=${node.id}`,
    `process.roles=${node.pool.spec?.roles.toSorted()}`,
    `controller.listener.names=${getListenerName(CONTROL_PLANE)}`,
    `controller.quorum.voters=${voters.map((each) => `${each.id}@${getNodeHost(cluster, each)}.cluster.local:9090`)}`,
    `metadata.log.dir=${logDirs[0]}`,
    `log.dirs=${logDirs}`,
    ...secured.flatMap((listener) => listSecuritySettings(node, listener)),
    `listener.security.protocol.map=${secured.map((each) => `${getListenerName(each)}:${getProtocol(each)}`)}`,
    `listeners=${formatListeners('0.0.0.0')}`,
    `advertised.listeners=${formatListeners(getNodeHost(cluster, node))}`,
    ...(forBroker.length === 0 ? [] : [`inter.broker.listener.name=${getListenerName(REPLICATION)}`]),
    'sasl.enabled.mechanisms=',
    ...listAuthorizerSettings(cluster),
    'config.providers=strimzisecrets',
    'config.providers.strimzisecrets.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider',
    ...Object.entries(cluster.kafka.spec?.kafka.config ?? {}).map(([key, value]) => `${key}=${value}`),
    '',
  ].join('\n')
}

export const buildNodeConfigMap = (cluster: ClusterModel, node: PoolNode): LabObject => ({
  kind: 'ConfigMap',
  metadata: {
    name: node.name,
    labels: { ...buildPoolLabels(cluster, node.pool), 'strimzi.io/pod-name': node.name },
    ownerReferences: buildOwnerReferences(node.pool),
  },
  data: { 'cluster.id': cluster.clusterId, 'server.config': buildServerConfig(cluster, node) },
})

const PORT_NAMES: Readonly<Record<number, string>> = {
  8443: 'tcp-kafkaagent',
  9090: 'tcp-ctrlplane',
  9091: 'tcp-replication',
  9092: 'tcp-clients',
  9093: 'tcp-clientstls',
}
const getPortName = (port: number): string => PORT_NAMES[port] ?? `tcp-${port}`
const listClientPorts = (cluster: ClusterModel) => listDeclaredListeners(cluster).map(({ port }) => port)

/** The port that a node opens last. */
export const getInternalPort = (node: PoolNode): number => (hasRole(node, 'broker') ? 9091 : 9090)

const TOOLS = ['acls', 'configs', 'console-consumer', 'console-producer', 'consumer-groups', 'dump-log', 'get-offsets']
  .concat('leader-election', 'log-dirs', 'metadata-quorum', 'reassign-partitions', 'storage', 'topics', 'transactions')
  .map((tool) => ({ key: 'kafka-tool.sh', path: `kafka-${tool}.sh` }))

/** The Secrets that a node reads, by their folders. */
const listNodeSecrets = (cluster: ClusterModel, node: PoolNode): TextMap => ({
  node: node.name,
  'cluster-ca': `${cluster.name}-cluster-ca-cert`,
  'clients-ca': `${cluster.name}-clients-ca-cert`,
})

/** Each volume, and where it is mounted. */
const listMounts = (cluster: ClusterModel, node: PoolNode) => {
  const scripts = { name: `${cluster.name}-stand-in`, defaultMode: 0o755 }
  return [
    ...listVolumes(node.pool).map(({ name }) => ({
      volume: { name, persistentVolumeClaim: { claimName: `${name}-${node.name}` } },
      mountPath: `/var/lib/kafka/${name}`,
    })),
    { volume: { name: 'strimzi-tmp', emptyDir: { medium: 'Memory', sizeLimit: '5Mi' } }, mountPath: '/tmp' },
    {
      volume: { name: 'kafka-metrics-and-logging', configMap: { name: node.name } },
      mountPath: '/opt/kafka/custom-config/',
    },
    { volume: { name: 'run', configMap: scripts }, mountPath: '/opt/kafka/kafka_run.sh', subPath: 'kafka_run.sh' },
    { volume: { name: 'bin', configMap: { ...scripts, items: TOOLS } }, mountPath: '/opt/kafka/bin' },
    { volume: { name: 'secrets', emptyDir: { medium: 'Memory' } }, mountPath: SECRETS_FOLDER },
  ]
}

const buildPod = (cluster: ClusterModel, node: PoolNode) => {
  const { image = `kdr.local/kafka:${KAFKA_VERSION}`, template } = cluster.kafka.spec?.kafka ?? {}
  const mounts = listMounts(cluster, node)
  const ports = [
    8443,
    ...(hasRole(node, 'controller') ? [9090] : []),
    ...(hasRole(node, 'broker') ? [9091, ...listClientPorts(cluster)] : []),
  ]
  const container = {
    name: 'kafka',
    image,
    imagePullPolicy: 'IfNotPresent',
    args: ['/opt/kafka/kafka_run.sh'],
    workingDir: '/opt/kafka',
    resources: CPU_REQUEST,
    env: [
      { name: 'KAFKA_CLUSTER_NAME', value: cluster.name },
      { name: 'KAFKA_HEAP_OPTS', value: `-Xmx${node.pool.spec?.jvmOptions?.['-Xmx'] ?? '256m'}` },
    ],
    ports: ports.map((port) => ({ name: getPortName(port), containerPort: port, protocol: 'TCP' })),
    // No probe after the start: a frozen node stays Ready, and nothing restarts it (K9).
    startupProbe: { tcpSocket: { port: getInternalPort(node) }, periodSeconds: 1, failureThreshold: 3600 },
    volumeMounts: mounts.map(({ volume, ...mount }) => ({ name: volume.name, ...mount })),
  }
  const secrets = Object.entries(listNodeSecrets(cluster, node)).map((pair) => pair.join('='))
  const init = {
    name: 'kafka-init',
    image: OPERATOR_IMAGE,
    resources: CPU_REQUEST,
    command: ['node', `${PROGRAM_FOLDER}/operator.cjs`, 'secrets', ...secrets],
    env: [{ name: 'STRIMZI_NAMESPACE', value: WATCHED_NAMESPACE }],
    volumeMounts: [
      { name: 'run', mountPath: PROGRAM_FOLDER },
      { name: 'secrets', mountPath: SECRETS_FOLDER },
    ],
  }
  const spec = {
    hostname: node.name,
    subdomain: `${cluster.name}-kafka-brokers`,
    serviceAccountName: `${cluster.name}-kafka`,
    restartPolicy: 'Always',
    securityContext: template?.pod?.securityContext ?? { fsGroup: 0 },
    terminationGracePeriodSeconds: template?.pod?.terminationGracePeriodSeconds ?? 30,
    initContainers: [init],
    containers: [container],
    volumes: mounts.map(({ volume }) => volume),
  }
  const revision = createHash('sha1').update(JSON.stringify([spec, buildServerConfig(cluster, node)]))
  const labels = {
    ...buildPoolLabels(cluster, node.pool),
    'strimzi.io/broker-role': String(hasRole(node, 'broker')),
    'strimzi.io/controller-role': String(hasRole(node, 'controller')),
    'strimzi.io/controller': 'strimzipodset',
    'strimzi.io/controller-name': `${cluster.name}-${node.pool.metadata.name}`,
    'strimzi.io/pod-name': node.name,
  }
  const annotations = {
    'strimzi.io/kafka-version': KAFKA_VERSION,
    'strimzi.io/revision': revision.digest('hex').slice(0, 8),
  }
  const metadata = { name: node.name, namespace: WATCHED_NAMESPACE, labels, annotations }
  return { apiVersion: 'v1', kind: 'Pod', metadata, spec }
}

export const buildPoolSelector = (cluster: ClusterModel, pool: DeclaredPool): TextMap => ({
  ...buildSelector(cluster.name),
  'strimzi.io/pool-name': pool.metadata.name,
})

/** With the pods of those of `nodes` that are in the pool. */
export const buildPodSet = (cluster: ClusterModel, pool: DeclaredPool, nodes = cluster.nodes): LabObject => ({
  kind: 'StrimziPodSet',
  metadata: {
    name: `${cluster.name}-${pool.metadata.name}`,
    labels: buildPoolLabels(cluster, pool),
    annotations: {
      'strimzi.io/kafka-version': KAFKA_VERSION,
      'strimzi.io/storage': JSON.stringify(pool.spec?.storage),
    },
    ownerReferences: buildOwnerReferences(pool),
  },
  spec: {
    selector: { matchLabels: buildPoolSelector(cluster, pool) },
    pods: nodes.filter((node) => node.pool === pool).map((node) => buildPod(cluster, node)),
  },
})

/** The service account with its Role, the two Services and the disruption budget. */
export const buildSharedObjects = (cluster: ClusterModel): readonly LabObject[] => {
  const [name, selector] = [`${cluster.name}-kafka`, buildSelector(cluster.name)]
  const buildService = (suffix: string, internalPorts: readonly number[], spec: object): LabObject => {
    const ports = [...internalPorts, ...listClientPorts(cluster)].map((port) => ({
      name: getPortName(port),
      port,
      targetPort: getPortName(port),
    }))
    return { kind: 'Service', metadata: buildOwnedMetadata(cluster, `${name}-${suffix}`), spec: { ports, ...spec } }
  }
  const metadata = buildOwnedMetadata(cluster, `${name}-role`)
  const resourceNames = [...new Set(cluster.nodes.flatMap((node) => Object.values(listNodeSecrets(cluster, node))))]
  const rules = [{ apiGroups: [''], resources: ['secrets'], resourceNames, verbs: ['get'] }]
  const access = [
    { kind: 'Role' as const, metadata, rules },
    {
      kind: 'RoleBinding' as const,
      metadata,
      roleRef: { apiGroup: 'rbac.authorization.k8s.io', kind: 'Role', name: metadata.name },
      subjects: [{ kind: 'ServiceAccount', name, namespace: WATCHED_NAMESPACE }],
    },
  ]
  return [
    { kind: 'ServiceAccount', metadata: buildOwnedMetadata(cluster, name) },
    ...access,
    buildService('bootstrap', [9091], { selector: { ...selector, 'strimzi.io/broker-role': 'true' } }),
    buildService('brokers', [9090, 9091, 8443], { selector, clusterIP: 'None', publishNotReadyAddresses: true }),
    {
      kind: 'PodDisruptionBudget',
      metadata: buildOwnedMetadata(cluster, name),
      spec: { minAvailable: cluster.nodes.length - 1, selector: { matchLabels: selector } },
    },
  ]
}

/** The Deployment comes last. */
export const buildEntityOperator = (cluster: ClusterModel): readonly LabObject[] => {
  const metadata = buildOwnedMetadata(cluster, `${cluster.name}-entity-operator`, 'entity-operator')
  const containers = ['topic', 'user'].flatMap((entity) => {
    const declared = cluster.kafka.spec?.entityOperator?.[`${entity}Operator`]
    if (declared === undefined) return []
    const env = {
      [entity === 'topic' ? 'STRIMZI_RESOURCE_LABELS' : 'STRIMZI_LABELS']: `strimzi.io/cluster=${cluster.name}`,
      STRIMZI_KAFKA_BOOTSTRAP_SERVERS: `${cluster.name}-kafka-bootstrap:9091`,
      STRIMZI_NAMESPACE: WATCHED_NAMESPACE,
      STRIMZI_FULL_RECONCILIATION_INTERVAL_MS: String(declared.reconciliationIntervalMs ?? 120_000),
    }
    return {
      name: `${entity}-operator`,
      image: OPERATOR_IMAGE,
      resources: CPU_REQUEST,
      command: ['node', `${PROGRAM_FOLDER}/operator.cjs`, entity, cluster.name],
      env: Object.entries(env).map(([name, value]) => ({ name, value })),
      volumeMounts: [{ name: 'program', mountPath: PROGRAM_FOLDER }],
    }
  })
  const volumes = [{ name: 'program', configMap: { name: `${cluster.name}-stand-in` } }]
  const binding = {
    kind: 'RoleBinding' as const,
    metadata,
    roleRef: { apiGroup: 'rbac.authorization.k8s.io', kind: 'ClusterRole', name: 'kdr-strimzi-stand-in' },
    subjects: [{ kind: 'ServiceAccount', name: metadata.name, namespace: WATCHED_NAMESPACE }],
  }
  const spec = {
    replicas: 1,
    strategy: { type: 'Recreate' },
    selector: { matchLabels: buildSelector(cluster.name, 'entity-operator') },
    template: {
      metadata: { labels: metadata.labels },
      spec: { serviceAccountName: metadata.name, containers, volumes },
    },
  }
  return [{ kind: 'ServiceAccount', metadata }, binding, { kind: 'Deployment', metadata, spec }]
}
