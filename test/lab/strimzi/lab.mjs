#!/usr/bin/env node
// Makes and deletes a Kafka under the stand-in for Strimzi, on the cluster that KUBECONFIG names (default: the lab's).
//   lab.mjs up NAMESPACE     waits until the Kafka, its topics and its users are ready
//     --nodes 1|3|1+1|3+1    combined nodes, or brokers and a controller (default: 1)
//     --name NAME            of the Kafka (default: my-cluster)
//     --operator NAMESPACE   where the operator runs (default: NAMESPACE-operator)
//     --no-kafka             nodes that only listen; no topics, no users
//   lab.mjs operator NAMESPACE   only the operator
//   lab.mjs down NAMESPACE   deletes the namespace, its volumes and its operator
import { execFileSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { homedir } from 'node:os'
import path from 'node:path'
import { parseArgs } from 'node:util'
import { build } from 'esbuild'

const { positionals, values: flags } = parseArgs({
  allowPositionals: true,
  options: {
    nodes: { type: 'string', default: '1' },
    name: { type: 'string', default: 'my-cluster' },
    operator: { type: 'string' },
    'no-kafka': { type: 'boolean' },
  },
})
const [command, namespace] = positionals
const operatorNamespace = flags.operator ?? `${namespace}-operator`

const LAB_CACHE =
  process.env.KDR_LAB_CACHE ??
  path.join(process.env.XDG_CACHE_HOME ?? path.join(homedir(), '.cache'), 'kdr', 'kubernetes')
const env = {
  KUBECONFIG: path.join(LAB_CACHE, 'state', 'kubeconfig'),
  ...process.env,
  PATH: `${path.join(LAB_CACHE, 'bin')}:${process.env.PATH}`,
}
const kubectl = (words, input) => execFileSync('kubectl', words.split(' '), { env, input, encoding: 'utf8' }).trim()
const toList = (items) => JSON.stringify({ apiVersion: 'v1', kind: 'List', items })
const apply = (items) => kubectl('apply --server-side --validate=false --force-conflicts -f -', toList(items))

const ROLE = 'kdr-strimzi-stand-in'
const OPERATOR = 'strimzi-cluster-operator'
const RBAC = 'rbac.authorization.k8s.io'

/** Without a schema. Those of a real Strimzi are left as they are. */
const installMissingCrds = () => {
  const installed = kubectl('get crds -o name')
  const crds = ['Kafka', 'KafkaNodePool', 'KafkaTopic', 'KafkaUser', 'StrimziPodSet'].map((kind) => {
    const [group, plural] = [`${kind.startsWith('Kafka') ? 'kafka' : 'core'}.strimzi.io`, `${kind.toLowerCase()}s`]
    const versions = ['v1', 'v1beta2'].map((name) => ({
      name,
      served: true,
      storage: name === 'v1beta2',
      subresources: { status: {} },
      schema: { openAPIV3Schema: { type: 'object', 'x-kubernetes-preserve-unknown-fields': true } },
    }))
    return {
      apiVersion: 'apiextensions.k8s.io/v1',
      kind: 'CustomResourceDefinition',
      metadata: { name: `${plural}.${group}` },
      spec: { group, scope: 'Namespaced', names: { kind, plural }, versions },
    }
  })
  const missing = crds.filter(({ metadata }) => !installed.includes(`/${metadata.name}`))
  if (missing.length === 0) return
  apply(missing)
  kubectl('wait --for=condition=Established -f -', toList(missing))
}

/** The files of the operator's ConfigMap. The packages with binaries are those of kdr's image. */
const buildProgram = async () => {
  // esbuild bundles only what its own `require` asks for.
  const dropCreateRequire = ({ path: file }) => ({
    loader: 'ts',
    contents: readFileSync(file, 'utf8').replace(/^const require = createRequire\(.*$/m, ''),
  })
  const { outputFiles } = await build({
    entryPoints: [path.join(import.meta.dirname, 'main.ts')],
    bundle: true,
    minify: true,
    write: false,
    platform: 'node',
    logLevel: 'error',
    define: { 'import.meta.url': '__filename' },
    external: ['@node-rs/crc32', 'lz4-napi', 'snappy', 'kerberos'],
    plugins: [{ name: 'require', setup: (bundler) => bundler.onLoad({ filter: /\.ts$/ }, dropCreateRequire) }],
  })
  const readScript = (file) => [file, readFileSync(path.join(import.meta.dirname, file), 'utf8')]
  return Object.fromEntries([
    ['operator.cjs', outputFiles[0].text],
    ...['kafka_run.sh', 'kafka-tool.sh'].map(readScript),
  ])
}

const buildNamespace = (name) => ({
  apiVersion: 'v1',
  kind: 'Namespace',
  metadata: { name, annotations: { 'kdr.dev/disposable': 'true' } },
})

/** Its binding is cluster-wide, so that the operator outlives the namespace that it watches. */
const deployOperator = async () => {
  installMissingCrds()
  const data = await buildProgram()
  const metadata = { name: OPERATOR, namespace: operatorNamespace, labels: { app: 'strimzi' } }
  const labels = { name: OPERATOR, 'strimzi.io/kind': 'cluster-operator' }
  const annotations = { 'kdr.dev/program': createHash('sha1').update(JSON.stringify(data)).digest('hex') }
  const watched =
    operatorNamespace === namespace
      ? { valueFrom: { fieldRef: { fieldPath: 'metadata.namespace' } } }
      : { value: namespace }
  const container = {
    name: OPERATOR,
    image: 'kdr.local/kdr:1',
    resources: { requests: { cpu: '200m' } },
    command: ['node', '/opt/kdr/stand-in/operator.cjs', 'cluster'],
    env: [
      { name: 'STRIMZI_NAMESPACE', ...watched },
      { name: 'STRIMZI_KAFKA_IMAGES', value: '4.4.0=kdr.local/kafka:4.4.0\n' },
      { name: 'STRIMZI_FULL_RECONCILIATION_INTERVAL_MS', value: '20000' },
      { name: 'STRIMZI_OPERATION_TIMEOUT_MS', value: '420000' },
    ],
    volumeMounts: [{ name: 'program', mountPath: '/opt/kdr/stand-in' }],
  }
  const volumes = [{ name: 'program', configMap: { name: OPERATOR } }]
  const apiGroups = ['', 'apps', 'policy', RBAC, 'storage.k8s.io', 'kafka.strimzi.io', 'core.strimzi.io']
  apply([
    buildNamespace(operatorNamespace),
    { apiVersion: 'v1', kind: 'ServiceAccount', metadata },
    { apiVersion: 'v1', kind: 'ConfigMap', metadata, data },
    {
      apiVersion: `${RBAC}/v1`,
      kind: 'ClusterRole',
      metadata: { name: ROLE },
      rules: [{ apiGroups, resources: ['*'], verbs: ['*'] }],
    },
    {
      apiVersion: `${RBAC}/v1`,
      kind: 'ClusterRoleBinding',
      metadata: { name: `${ROLE}-${namespace}` },
      roleRef: { apiGroup: RBAC, kind: 'ClusterRole', name: ROLE },
      subjects: [{ kind: 'ServiceAccount', name: OPERATOR, namespace: operatorNamespace }],
    },
    {
      apiVersion: 'apps/v1',
      kind: 'Deployment',
      metadata,
      spec: {
        replicas: 1,
        strategy: { type: 'Recreate' },
        selector: { matchLabels: labels },
        template: {
          metadata: { labels, annotations },
          spec: { serviceAccountName: OPERATOR, containers: [container], volumes },
        },
      },
    },
  ])
}

/** It keeps released volumes. It allows expansion, but only a test grows a volume. */
const STORAGE_CLASS = {
  apiVersion: 'storage.k8s.io/v1',
  kind: 'StorageClass',
  metadata: { name: `kdr-strimzi-${namespace}` },
  provisioner: 'kubernetes.io/host-path',
  reclaimPolicy: 'Retain',
  allowVolumeExpansion: true,
}

const POOLS = {
  1: { mixed: [1, 'controller', 'broker'] },
  3: { mixed: [3, 'controller', 'broker'] },
  '1+1': { broker: [1, 'broker'], controller: [1, 'controller'] },
  '3+1': { broker: [3, 'broker'], controller: [1, 'controller'] },
}

const allow = (type, name, operations, patternType = 'literal') => ({
  resource: { type, ...(name && { name, patternType }) },
  operations: operations.split(' '),
})

/** The manual's permissions to diagnose, recover, back up and restore. */
const KDR_ACLS = [
  allow('cluster', null, 'Describe DescribeConfigs Alter AlterConfigs ClusterAction'),
  allow('topic', '*', 'Describe DescribeConfigs AlterConfigs Read Create Write Delete'),
  allow('group', '*', 'Describe DescribeConfigs AlterConfigs Read'),
  allow('transactionalId', '*', 'Describe'),
]

/** Only `admin` is a super user. `app` reads and writes the topics `orders` and `short`. */
const buildResources = () => {
  const declare = (kind, name, spec) => ({
    apiVersion: 'kafka.strimzi.io/v1',
    kind,
    metadata: { name, namespace, ...(kind === 'Kafka' ? {} : { labels: { 'strimzi.io/cluster': flags.name } }) },
    spec,
  })
  const [replicas, minIsr] = flags.nodes.startsWith('1') ? [1, 1] : [3, 2]
  const volumes = [
    { id: 0, type: 'persistent-claim', size: '1Gi', class: STORAGE_CLASS.metadata.name, kraftMetadata: 'shared' },
  ]
  const pools = Object.entries(POOLS[flags.nodes]).map(([name, [count, ...roles]]) =>
    declare('KafkaNodePool', name, { replicas: count, roles, storage: { type: 'jbod', volumes } }),
  )
  const kafka = {
    listeners: [{ name: 'tls', port: 9093, type: 'internal', tls: true, authentication: { type: 'tls' } }],
    authorization: { type: 'simple', superUsers: ['CN=admin'] },
    // Only root can read the jars of the lab's image.
    template: {
      pod: { terminationGracePeriodSeconds: flags['no-kafka'] ? 1 : 15, securityContext: { runAsUser: 0, fsGroup: 0 } },
    },
    config: {
      'default.replication.factor': replicas,
      'min.insync.replicas': minIsr,
      'offsets.topic.replication.factor': replicas,
      'offsets.topic.num.partitions': 3,
      'transaction.state.log.replication.factor': replicas,
      'transaction.state.log.min.isr': minIsr,
      'auto.create.topics.enable': false,
      'group.initial.rebalance.delay.ms': 0,
      'log.cleaner.dedupe.buffer.size': 4194304,
      'log.retention.check.interval.ms': 5000,
      'num.network.threads': 1,
      'initial.broker.registration.timeout.ms': 600_000,
    },
  }
  if (flags['no-kafka'])
    return [...pools, declare('Kafka', flags.name, { kafka: { ...kafka, image: 'kdr.local/tools:1' } })]
  const interval = { reconciliationIntervalMs: 10_000 }
  const acls = [
    ...['orders', 'short'].map((name) => ({ resource: { type: 'topic', name }, operations: ['Read', 'Write'] })),
    { resource: { type: 'group', name: 'app', patternType: 'prefix' }, operations: ['Read'] },
  ]
  return [
    ...pools,
    declare('Kafka', flags.name, { kafka, entityOperator: { topicOperator: interval, userOperator: interval } }),
    declare('KafkaTopic', 'orders', { partitions: 3, replicas, config: { 'retention.ms': 604_800_000 } }),
    declare('KafkaTopic', 'short', { partitions: 1, replicas, config: { 'retention.ms': 900_000 } }),
    declare('KafkaUser', 'admin', { authentication: { type: 'tls' } }),
    declare('KafkaUser', 'kdr', { authentication: { type: 'tls' }, authorization: { type: 'simple', acls: KDR_ACLS } }),
    declare('KafkaUser', 'app', {
      authentication: { type: 'tls' },
      authorization: { type: 'simple', acls },
      quotas: { producerByteRate: 10_485_760 },
    }),
  ]
}

const up = async () => {
  await deployOperator()
  const resources = buildResources()
  apply([buildNamespace(namespace), STORAGE_CLASS, ...resources])
  const withCondition = resources.filter(({ kind }) => kind !== 'KafkaNodePool')
  kubectl('wait --for=condition=Ready --timeout=420s -f -', toList(withCondition))
}

/** The namespace is being deleted, so the topic may go by itself at any moment. */
const removeFinalizers = (topic) => {
  try {
    kubectl(`-n ${namespace} patch ${topic} --type=merge -p {"metadata":{"finalizers":null}}`)
  } catch (error) {
    if (!error.stderr?.includes('(NotFound)')) throw error
  }
}

const down = () => {
  const exists = kubectl(`get namespace ${namespace} --ignore-not-found -o name`) !== ''
  kubectl(`delete namespace ${namespace} ${operatorNamespace} --ignore-not-found --wait=false`)
  if (exists) {
    kubectl(`-n ${namespace} delete pods --all --grace-period=1`)
    for (const topic of kubectl(`-n ${namespace} get kafkatopics -o name`).split('\n').filter(Boolean))
      removeFinalizers(topic)
  }
  for (const { metadata, spec } of JSON.parse(kubectl('get persistentvolumes -o json')).items)
    if (spec.claimRef?.namespace === namespace) kubectl(`delete persistentvolume ${metadata.name} --wait=false`)
  kubectl(`delete clusterrolebinding/${ROLE}-${namespace} sc/${STORAGE_CLASS.metadata.name} --ignore-not-found`)
  kubectl(`delete namespace ${namespace} ${operatorNamespace} --ignore-not-found --timeout=180s`)
}

const COMMANDS = { up, down, operator: deployOperator }
if (!(command in COMMANDS && namespace !== undefined && flags.nodes in POOLS)) {
  process.stderr.write('usage: lab.mjs up|down|operator NAMESPACE [--nodes 1|3|3+1]; see the top of this file\n')
  process.exit(2)
}
await COMMANDS[command]()
