// A Helm release with the traits of Bitnami's chart 32: settings in a ConfigMap, ids from an init container, a dynamic
// quorum, SASL with other users on each listener, and the data one folder below the mount.
import { createHash } from 'node:crypto'

export const CHART_LOGIN = { username: 'user1', password: 'client-secret' }
export const KAFKA_IMAGE = 'kdr.local/kafka:4.4.0'

export interface ChartValues {
  readonly release: string
  readonly controllers: number
  /** 0: the controllers are also the brokers. */
  readonly brokers: number
}

interface Release extends ChartValues {
  readonly namespace: string
}

type Pool = 'controller' | 'broker'

const PORTS = { controller: 9093, client: 9092, interbroker: 9094 }
const CONFIG_FILE = '/opt/bitnami/kafka/config/server.properties'

const toUuid = (seed: string): string => `${createHash('sha256').update(seed).digest('hex').slice(0, 21)}A`

export const formatJaas = (username: string, password: string): string =>
  `org.apache.kafka.common.security.plain.PlainLoginModule required username="${username}" password="${password}" user_${username}="${password}";`

const getDomain = ({ release, namespace }: Release, pool: Pool): string =>
  `${release}-${pool}-headless.${namespace}.svc.cluster.local`

const listVoters = (values: Release): readonly string[] =>
  Array.from(
    { length: values.controllers },
    (_, id) => `${values.release}-controller-${id}.${getDomain(values, 'controller')}:${PORTS.controller}`,
  )

const listRoles = ({ brokers }: Release, pool: Pool): readonly Pool[] =>
  brokers === 0 ? ['controller', 'broker'] : [pool]

const listPorts = (values: Release, pool: Pool) =>
  Object.entries(PORTS).filter(([name]) => listRoles(values, pool).includes(name === 'controller' ? name : 'broker'))

const buildProperties = (values: Release, pool: Pool): string => {
  const formatListeners = (host: string) =>
    listPorts(values, pool).map(([name, port]) => `${name.toUpperCase()}://${host}:${port}`)
  return `process.roles=${listRoles(values, pool)}
listeners=${formatListeners('')}
advertised.listeners=${formatListeners(`@POD@.${getDomain(values, pool)}`)}
listener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT,CLIENT:SASL_PLAINTEXT,INTERBROKER:SASL_PLAINTEXT
controller.listener.names=CONTROLLER
controller.quorum.bootstrap.servers=${listVoters(values)}
inter.broker.listener.name=INTERBROKER
sasl.enabled.mechanisms=PLAIN
sasl.mechanism.controller.protocol=PLAIN
sasl.mechanism.inter.broker.protocol=PLAIN
listener.name.controller.plain.sasl.jaas.config=${formatJaas('controller_user', 'controller-secret')}
listener.name.interbroker.plain.sasl.jaas.config=${formatJaas('inter_broker_user', 'broker-secret')}
listener.name.client.plain.sasl.jaas.config=${formatJaas(CHART_LOGIN.username, '@PASSWORD@')}
log.dir=/bitnami/kafka/data
offsets.topic.num.partitions=3
offsets.topic.replication.factor=${values.brokers || values.controllers}
log.cleaner.dedupe.buffer.size=4194304
`
}

const PREPARE_SCRIPT = `sed "s/@POD@/$HOSTNAME/g; s/@PASSWORD@/$(< /secrets/client-passwords)/g" /configmaps/server.properties > /config/server.properties
echo "node.id=$((KAFKA_MIN_ID + \${HOSTNAME##*-}))" >> /config/server.properties`

/** What the chart's image does at its start. */
const buildEntrypoint = (values: Release, pool: Pool): string => {
  const voters = listVoters(values).map((address, id) => `${id}@${address}:${toUuid(address)}`)
  const quorum = pool === 'controller' ? `--initial-controllers ${voters}` : '--no-initial-controllers'
  return `[ -e /bitnami/kafka/data/meta.properties ] || kafka-storage format -t "$KAFKA_CLUSTER_ID" -c ${CONFIG_FILE} ${quorum}
exec kafka-server-start ${CONFIG_FILE}`
}

const toMounts = (paths: Readonly<Record<string, string>>) =>
  Object.entries(paths).map(([name, mountPath]) => ({ name, mountPath }))

const buildPodSpec = (values: Release, pool: Pool, labelSelector: object) => {
  const { release } = values
  const common = {
    image: KAFKA_IMAGE,
    securityContext: { runAsUser: 1001, runAsGroup: 1001, runAsNonRoot: true, readOnlyRootFilesystem: true },
  }
  const apart = { weight: 100, podAffinityTerm: { labelSelector, topologyKey: 'kubernetes.io/hostname' } }
  return {
    serviceAccountName: release,
    automountServiceAccountToken: false,
    securityContext: { fsGroup: 0 },
    affinity: { podAntiAffinity: { preferredDuringSchedulingIgnoredDuringExecution: [apart] } },
    volumes: [
      { name: 'kafka-configmaps', configMap: { name: `${release}-${pool}-configuration` } },
      { name: 'kafka-sasl', projected: { sources: [{ secret: { name: `${release}-user-passwords` } }] } },
      ...['kafka-config', 'logs', 'tmp'].map((name) => ({ name, emptyDir: {} })),
    ],
    initContainers: [
      {
        ...common,
        name: 'prepare-config',
        command: ['bash', '-ec', PREPARE_SCRIPT],
        env: [
          { name: 'KAFKA_MIN_ID', value: pool === 'broker' ? '100' : '0' },
          { name: 'KAFKA_CLIENT_USERS', value: CHART_LOGIN.username },
        ],
        volumeMounts: toMounts({
          'kafka-configmaps': '/configmaps',
          'kafka-config': '/config',
          'kafka-sasl': '/secrets',
        }),
      },
    ],
    containers: [
      {
        ...common,
        name: 'kafka',
        command: ['bash', '-e', '/opt/bitnami/scripts/entrypoint'],
        env: [
          {
            name: 'KAFKA_HEAP_OPTS',
            value: '-Xmx256m -Xms128m -XX:+UnlockDiagnosticVMOptions -XX:-BytecodeVerificationRemote',
          },
          { name: 'KAFKA_CLUSTER_ID', valueFrom: { secretKeyRef: { name: `${release}-kraft`, key: 'cluster-id' } } },
        ],
        ports: listPorts(values, pool).map(([name, containerPort]) => ({ name, containerPort })),
        resources: { requests: { cpu: '200m', memory: '32Mi' }, limits: { memory: '768Mi' } },
        livenessProbe: { exec: { command: ['pgrep', '-f', 'kafka'] }, periodSeconds: 60, timeoutSeconds: 30 },
        readinessProbe: {
          tcpSocket: { port: pool === 'broker' ? 'client' : pool },
          periodSeconds: 3,
          timeoutSeconds: 5,
        },
        volumeMounts: [
          ...toMounts({
            data: '/bitnami/kafka',
            logs: '/opt/bitnami/kafka/logs',
            tmp: '/tmp',
            'kafka-configmaps': '/opt/bitnami/scripts',
          }),
          { name: 'kafka-config', mountPath: CONFIG_FILE, subPath: 'server.properties' },
        ],
      },
    ],
  }
}

/** What `helm get manifest` would print. */
export const renderChart = (values: Release): readonly object[] => {
  const { release, namespace } = values
  const own = {
    'app.kubernetes.io/name': 'kafka',
    'app.kubernetes.io/instance': release,
    'app.kubernetes.io/part-of': 'kafka',
  }
  const labels = { ...own, 'app.kubernetes.io/managed-by': 'Helm', 'helm.sh/chart': 'kafka-32.4.4' }
  const build = (apiVersion: string, kind: string, name: string, body: object) => ({
    apiVersion,
    kind,
    metadata: { name, namespace, labels },
    ...body,
  })
  const renderPool = (pool: Pool, replicas: number) => {
    const name = `${release}-${pool}`
    const matchLabels = { ...own, 'app.kubernetes.io/component': pool === 'broker' ? pool : 'controller-eligible' }
    const selector = { matchLabels }
    const ports = listPorts(values, pool).map(([listener, port]) => ({ name: listener, port, targetPort: listener }))
    const claim = { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } } }
    return [
      build('v1', 'ConfigMap', `${name}-configuration`, {
        data: { 'server.properties': buildProperties(values, pool), entrypoint: buildEntrypoint(values, pool) },
      }),
      build('v1', 'Service', `${name}-headless`, {
        spec: { clusterIP: 'None', publishNotReadyAddresses: true, selector: matchLabels, ports },
      }),
      build('policy/v1', 'PodDisruptionBudget', name, { spec: { maxUnavailable: 1, selector } }),
      build('apps/v1', 'StatefulSet', name, {
        spec: {
          replicas,
          selector,
          serviceName: `${name}-headless`,
          podManagementPolicy: 'Parallel',
          volumeClaimTemplates: [{ metadata: { name: 'data' }, spec: claim }],
          template: { metadata: { labels: { ...labels, ...matchLabels } }, spec: buildPodSpec(values, pool, selector) },
        },
      }),
    ]
  }
  return [
    build('networking.k8s.io/v1', 'NetworkPolicy', release, {
      spec: { podSelector: { matchLabels: own }, ingress: [{}] },
    }),
    build('v1', 'ServiceAccount', release, {}),
    build('v1', 'Secret', `${release}-user-passwords`, { data: { 'client-passwords': btoa(CHART_LOGIN.password) } }),
    build('v1', 'Secret', `${release}-kraft`, { data: { 'cluster-id': btoa(toUuid(release)) } }),
    build('v1', 'Service', release, { spec: { selector: own, ports: [{ port: PORTS.client, targetPort: 'client' }] } }),
    ...renderPool('controller', values.controllers),
    ...(values.brokers === 0 ? [] : renderPool('broker', values.brokers)),
  ]
}
