// The Cluster Operator's Kafka loop (K1 to K11): one reconciliation at a time, which a sick node blocks.
import { readdirSync, readFileSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { connect } from 'node:tls'
import { openKafka } from '../../../src/adapters/kafka/open-kafka.ts'
import { generateClusterId } from '../../../src/adapters/system/cluster-id.ts'
import {
  createWorkQueue,
  deleteObject,
  encodeSecretData,
  ensureObject,
  FULL_RECONCILIATION_INTERVAL_MS,
  isPaused,
  type LabObject,
  listObjects,
  log,
  patchObject,
  readObject,
  readSecretData,
  requestPeriodically,
  type TextMap,
  WATCHED_NAMESPACE,
  watchChanges,
  writeStatus,
} from './api.ts'
import { issueCertificate, keepOrIssueCertificate, type PemIdentity } from './certificates.ts'
import { readKafkaSettings } from './entity-operators.ts'
import { type DeclaredPodSet, isReadyPod } from './pod-loop.ts'
import {
  buildClaims,
  buildEntityOperator,
  buildNodeConfigMap,
  buildOwnedMetadata,
  buildPodSet,
  buildPoolSelector,
  buildSharedObjects,
  type ClusterModel,
  type DeclaredKafka,
  type DeclaredPool,
  getInternalPort,
  getNodeHost,
  KAFKA_VERSION,
  listDeclaredListeners,
  type PoolNode,
  PROGRAM_FOLDER,
} from './shapes.ts'

const OPERATION_TIMEOUT_MS = Number(process.env['STRIMZI_OPERATION_TIMEOUT_MS'])
const HANDSHAKE_TIMEOUT_MS = 5000

type NodePod = LabObject<
  unknown,
  {
    readonly podIP?: string
    readonly containerStatuses?: readonly {
      readonly restartCount: number
      readonly state?: { readonly waiting?: { readonly reason?: string } }
    }[]
  }
>
type NodeClaim = LabObject<{ resources: { requests: { storage: string } } }, { readonly phase?: string }>

const waitFor = async (what: string, isDone: () => Promise<boolean>): Promise<void> => {
  const deadline = Date.now() + OPERATION_TIMEOUT_MS
  for (let attempt = 0; !(await isDone()); attempt++) {
    if (attempt === 0) log(`waiting for ${what}`)
    if (Date.now() > deadline) throw new Error(`Exceeded timeout of ${OPERATION_TIMEOUT_MS}ms waiting for ${what}`)
    await sleep(1000)
  }
}

/** A pool keeps the ids of its status. New ones come from its annotation, as in `[3, 10-12]`, or are the lowest free. */
const assignNodes = (cluster: string, pools: readonly DeclaredPool[]): readonly PoolNode[] => {
  const used = new Set(pools.flatMap(({ status }) => status?.nodeIds ?? []))
  return pools.flatMap((pool) => {
    const ids = (pool.status?.nodeIds ?? []).slice(0, pool.spec?.replicas)
    const ranges = [...(pool.metadata.annotations?.['strimzi.io/next-node-ids'] ?? '').matchAll(/(\d+)(?:-(\d+))?/g)]
    for (const [, first, last = first] of [...ranges, ['', '0', '9999']])
      for (let id = Number(first); id <= Number(last) && ids.length < (pool.spec?.replicas ?? 0); id++)
        if (!used.has(id)) {
          used.add(id)
          ids.push(id)
        }
    return ids.map((id) => ({ id, pool, name: `${cluster}-${pool.metadata.name}-${id}` }))
  })
}

const writePoolStatus = (cluster: ClusterModel, pool: DeclaredPool): Promise<void> =>
  writeStatus(pool, {
    clusterId: cluster.clusterId,
    nodeIds: cluster.nodes.filter((node) => node.pool === pool).map(({ id }) => id),
    replicas: pool.spec?.replicas,
    roles: pool.spec?.roles,
    labelSelector: Object.entries(buildPoolSelector(cluster, pool))
      .map((pair) => pair.join('='))
      .join(),
  })

const ensureSecret = (cluster: ClusterModel, name: string, component: string, values: TextMap, annotation: string) =>
  ensureObject({
    kind: 'Secret',
    metadata: { ...buildOwnedMetadata(cluster, name, component), annotations: { [`strimzi.io/${annotation}`]: '0' } },
    data: encodeSecretData(values),
  })

/** Secrets that exist are kept: a restored CA keeps old certificates valid. */
const ensureAuthority = async (cluster: ClusterModel, kind: 'cluster' | 'clients'): Promise<PemIdentity> => {
  const name = `${cluster.name}-${kind}-ca`
  const [key, crt] = [(await readSecretData(name))['ca.key'], (await readSecretData(`${name}-cert`))['ca.crt']]
  const ca = key && crt ? { key, crt } : issueCertificate({ commonName: `${kind}-ca v0`, organization: 'io.strimzi' })
  await ensureSecret(cluster, name, 'certificate-authority', { 'ca.key': ca.key }, 'ca-key-generation')
  await ensureSecret(cluster, `${name}-cert`, 'certificate-authority', { 'ca.crt': ca.crt }, 'ca-cert-generation')
  return ca
}

/** Resolves to the certificate of the cluster's CA. */
const ensureCertificates = async (cluster: ClusterModel): Promise<string> => {
  const authority = await ensureAuthority(cluster, 'cluster')
  await ensureAuthority(cluster, 'clients')
  const ensureIdentity = async (secret: string, key: string, component: string, hosts: readonly string[] = []) => {
    const subject = { commonName: `${cluster.name}-${component}`, organization: 'io.strimzi', hosts }
    const values = keepOrIssueCertificate(await readSecretData(secret), key, subject, authority)
    await ensureSecret(cluster, secret, component, values, 'cluster-ca-cert-generation')
  }
  const serviceHosts = ['bootstrap', 'brokers'].flatMap((service) =>
    ['', `.${WATCHED_NAMESPACE}`, `.${WATCHED_NAMESPACE}.svc`, `.${WATCHED_NAMESPACE}.svc.cluster.local`].map(
      (domain) => `${cluster.name}-kafka-${service}${domain}`,
    ),
  )
  for (const node of cluster.nodes) {
    const host = getNodeHost(cluster, node)
    await ensureIdentity(node.name, node.name, 'kafka', [...serviceHosts, host, `${host}.cluster.local`])
  }
  for (const component of ['entity-topic-operator', 'entity-user-operator'])
    await ensureIdentity(`${cluster.name}-${component}-certs`, 'entity-operator', component)
  return authority.crt
}

/** K7: the API server refuses to shrink a claim, and to resize one that is not Bound. Then the reconciliation fails. */
const ensureClaims = async (cluster: ClusterModel, node: PoolNode): Promise<void> => {
  for (const wanted of buildClaims(cluster, node)) {
    const { resources, storageClassName = 'standard' } = wanted.spec
    const claim = await readObject<NodeClaim>(wanted.kind, wanted.metadata.name)
    await ensureObject(claim === null ? wanted : { kind: wanted.kind, metadata: wanted.metadata })
    if (claim === null || claim.spec?.resources.requests.storage === resources.requests.storage) continue
    const storageClass = await readObject<LabObject & { allowVolumeExpansion?: true }>('StorageClass', storageClassName)
    if (claim.status?.phase !== 'Bound' || storageClass?.allowVolumeExpansion)
      await patchObject(claim, { spec: { resources } })
  }
}

const findAnnotatedNodes = async (cluster: ClusterModel, annotation: string): Promise<readonly PoolNode[]> => {
  const pods = await listObjects('Pod', `strimzi.io/name=${cluster.name}-kafka`)
  const annotated = pods.filter(({ metadata }) => metadata.annotations?.[`strimzi.io/${annotation}`] === 'true')
  return cluster.nodes.filter(({ name }) => annotated.some(({ metadata }) => metadata.name === name))
}

/** K6: one pod a turn, whatever its volumes hold. The rest of the turn creates claims and pod again. */
const deletePodAndClaims = async (cluster: ClusterModel): Promise<void> => {
  const [node] = await findAnnotatedNodes(cluster, 'delete-pod-and-pvc')
  if (node === undefined) return
  const others = cluster.nodes.filter((each) => each !== node)
  await ensureObject(buildPodSet(cluster, node.pool, others))
  await waitFor(`the end of ${node.name}`, async () => (await readObject('Pod', node.name)) === null)
  for (const { kind, metadata } of buildClaims(cluster, node)) {
    await deleteObject(kind, metadata.name)
    await waitFor(`the end of ${metadata.name}`, async () => (await readObject(kind, metadata.name)) === null)
  }
}

/** Every reaction to a TLS handshake counts, also a refusal of it: a frozen process accepts and stays silent. */
const reactsToHandshake = (host: string | undefined, port: number): Promise<boolean> =>
  new Promise((resolve) => {
    const finish = (reacts: boolean) => {
      socket.destroy()
      resolve(reacts)
    }
    const socket = connect({ host, port, timeout: HANDSHAKE_TIMEOUT_MS }, () => finish(true))
    socket.on('timeout', () => finish(false))
    socket.on('error', (error: NodeJS.ErrnoException) => finish(error.syscall !== 'connect'))
  })

const isStuck = ({ status }: NodePod): boolean =>
  status?.conditions?.some((condition) => condition['reason'] === 'Unschedulable') === true ||
  status?.containerStatuses?.some(({ state }) => state?.waiting?.reason === 'CrashLoopBackOff') === true

/**
 * K2: a pod that crash-loops or is unschedulable fails the reconciliation at once. For any other it waits, also if the
 * Kafka is paused or deleted meanwhile. Only in the end does it restart a hung node.
 */
const waitForHealth = async (node: PoolNode): Promise<void> => {
  let isHung = false
  await waitFor(`pod ${node.name}`, async () => {
    const pod = await readObject<NodePod>('Pod', node.name)
    if (pod !== null && pod.metadata.deletionTimestamp === undefined && isStuck(pod))
      throw new Error(`gave up waiting for pod ${node.name}`)
    const isReady = pod !== null && isReadyPod(pod)
    isHung = isReady && !(await reactsToHandshake(pod.status?.podIP, getInternalPort(node)))
    return isReady && !isHung
  }).catch(async (error) => {
    if (isHung) await deleteObject('Pod', node.name)
    throw error
  })
}

const rollNode = async (node: PoolNode): Promise<void> => {
  await waitForHealth(node)
  await deleteObject('Pod', node.name)
  await waitForHealth(node)
}

/** K5: a pod that is not Ready is skipped. */
const rollAnnotatedNodes = async (cluster: ClusterModel): Promise<void> => {
  for (const node of await findAnnotatedNodes(cluster, 'manual-rolling-update')) {
    const pod = await readObject('Pod', node.name)
    if (pod !== null && isReadyPod(pod)) await rollNode(node)
  }
}

const isOutdated = async (cluster: ClusterModel, node: PoolNode): Promise<boolean> => {
  const getRevision = (pod?: LabObject | null) => pod?.metadata.annotations?.['strimzi.io/revision']
  const [wanted] = (buildPodSet(cluster, node.pool, [node]) as DeclaredPodSet).spec?.pods ?? []
  const revision = getRevision(await readObject('Pod', node.name))
  return revision !== undefined && revision !== getRevision(wanted)
}

/** A crash-looping pod is replaced without a wait for its health, but only once a reconciliation has a new one. */
const rollIfOutdated = async (cluster: ClusterModel, node: PoolNode): Promise<void> => {
  const pod = await readObject<NodePod>('Pod', node.name)
  const isCrashing =
    pod !== null && !isReadyPod(pod) && pod.status?.containerStatuses?.some(({ restartCount }) => restartCount > 0)
  if ((isCrashing || (pod !== null && isStuck(pod))) && (await isOutdated(cluster, node)))
    await deleteObject('Pod', node.name)
  await waitForHealth(node)
  if (await isOutdated(cluster, node)) await rollNode(node)
}

/** The pods of the cluster get the stand-in's scripts and program from this copy. */
const copyProgram = (cluster: ClusterModel): Promise<void> => {
  const files = readdirSync(PROGRAM_FOLDER).filter((file) => !file.startsWith('.'))
  return ensureObject({
    kind: 'ConfigMap',
    metadata: buildOwnedMetadata(cluster, `${cluster.name}-stand-in`),
    data: Object.fromEntries(files.map((file) => [file, readFileSync(`${PROGRAM_FOLDER}/${file}`, 'utf8')])),
  })
}

const ensureEntityOperator = async (cluster: ClusterModel): Promise<void> => {
  if (cluster.kafka.spec?.entityOperator === undefined) return
  for (const object of buildEntityOperator(cluster)) await ensureObject(object)
  await waitFor('the entity operator', async () => {
    const pods = await listObjects('Pod', `strimzi.io/name=${cluster.name}-entity-operator`)
    return pods.some(isReadyPod) || (await readObject('Deployment', `${cluster.name}-entity-operator`)) === null
  })
}

const describeListeners = (cluster: ClusterModel, authority: string) =>
  listDeclaredListeners(cluster).map(({ name, port, tls }) => {
    const host = `${cluster.name}-kafka-bootstrap.${WATCHED_NAMESPACE}.svc`
    const certificates = tls ? [authority] : undefined
    return { name, addresses: [{ host, port }], bootstrapServers: `${host}:${port}`, certificates }
  })

/** In the order of K1. Resolves to the fields of the status. */
const reconcileCluster = async (cluster: ClusterModel, pools: readonly DeclaredPool[]): Promise<object> => {
  for (const role of ['broker', 'controller'])
    if (!pools.some(({ spec }) => spec?.roles.includes(role)))
      throw new Error(`Kafka cluster ${cluster.name} needs a KafkaNodePool with the role ${role}`)
  for (const pool of pools) await writePoolStatus(cluster, pool)
  const authority = await ensureCertificates(cluster)
  await deletePodAndClaims(cluster)
  await rollAnnotatedNodes(cluster)
  for (const node of cluster.nodes) await ensureClaims(cluster, node)
  await copyProgram(cluster)
  for (const object of buildSharedObjects(cluster)) await ensureObject(object)
  for (const node of cluster.nodes) await ensureObject(buildNodeConfigMap(cluster, node))
  for (const pool of pools) await ensureObject(buildPodSet(cluster, pool))
  for (const node of cluster.nodes) await rollIfOutdated(cluster, node)
  await ensureEntityOperator(cluster)
  return {
    kafkaNodePools: pools.map(({ metadata }) => ({ name: metadata.name })),
    kafkaVersion: KAFKA_VERSION,
    listeners: describeListeners(cluster, authority),
    operatorLastSuccessfulVersion: '0.49.1',
  }
}

/** K10: a pool keeps its size if a broker that it would lose has replicas. */
const revertScaleDown = async (cluster: string, pool: DeclaredPool): Promise<DeclaredPool> => {
  const { spec, status: { nodeIds = [] } = {} } = pool
  if (!spec?.roles.includes('broker') || nodeIds.length <= spec.replicas) return pool
  const bootstrap = [`${cluster}-kafka-bootstrap.${WATCHED_NAMESPACE}.svc:9091`]
  const admin = openKafka({ ...(await readKafkaSettings(cluster, 'topic')), bootstrap })
  const { partitions } = await admin.metadata(AbortSignal.timeout(20_000)).finally(() => admin.close())
  const leaving = nodeIds.slice(spec.replicas)
  if (![...partitions.rows()].some(({ replicas }) => replicas.some((id) => leaving.includes(id)))) return pool
  log(`reverting the scale-down of ${pool.metadata.name}`)
  return { ...pool, spec: { ...spec, replicas: nodeIds.length } }
}

const reconcileKafka = async (name: string): Promise<void> => {
  const kafka = await readObject<DeclaredKafka>('Kafka', name)
  if (kafka === null) return
  // K3: the status keeps only the cluster id.
  if (isPaused(kafka))
    return writeStatus(kafka, { clusterId: kafka.status?.clusterId }, { type: 'ReconciliationPaused' })
  const declared = await listObjects<DeclaredPool>('KafkaNodePool', `strimzi.io/cluster=${name}`)
  const pools = await Promise.all(declared.map((pool) => revertScaleDown(name, pool)))
  // K8: the volumes are not asked.
  const clusterId = [kafka, ...pools].find(({ status }) => status?.clusterId)?.status?.clusterId ?? generateClusterId()
  try {
    const fields = await reconcileCluster({ name, kafka, clusterId, nodes: assignNodes(name, pools) }, pools)
    await writeStatus(kafka, { clusterId, ...fields }, { type: 'Ready' })
    log(`reconciled Kafka ${name}`)
  } catch (error) {
    await writeStatus(kafka, { clusterId }, { type: 'NotReady', reason: 'Exception', message: String(error) })
    throw error
  }
}

export const runKafkaLoop = async (): Promise<void> => {
  const enqueue = createWorkQueue(reconcileKafka)
  await watchChanges('Kafka', ({ metadata }) => enqueue(metadata.name))
  await watchChanges('KafkaNodePool', ({ metadata }) => enqueue(metadata.labels?.['strimzi.io/cluster'] ?? '-'))
  requestPeriodically('Kafka', FULL_RECONCILIATION_INTERVAL_MS, enqueue)
}
