// What a backup holds of a cluster of Strimzi, and how kdr builds the cluster from it again.
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { openKubernetesLock } from '../../../../../src/adapters/kubernetes/lease.ts'
import { openKubernetes } from '../../../../../src/adapters/kubernetes/open-kubernetes.ts'
import { createTurnTimer } from '../../../../../src/adapters/kubernetes/strimzi/topics.ts'
import { type SavedDeployment, summarizeDeployment } from '../../../../../src/model/rebuild.ts'
import type { RebuildReader, SavedDeploymentAccess } from '../../../../../src/ports/platform.ts'
import { NO_ABORT } from '../../../../helpers/no-abort.ts'
import { type StoredKubeObject, startObjectServer } from '../../../../helpers/object-server.ts'

const OF_CLUSTER = { 'strimzi.io/cluster': 'main' }
const OF_NODES = { ...OF_CLUSTER, 'strimzi.io/kind': 'Kafka', 'strimzi.io/name': 'main-kafka' }
const CLAIMS = ['data-0-main-mixed-4', 'data-0-main-mixed-7']
const BACKUP_TIME = Date.parse('2026-06-01T00:00:00Z')

/** The cluster id and the node ids with which the operator has started nodes. */
let started: string[]

const reconcile = (objects: Map<string, StoredKubeObject>): void => {
  const all = (kind: string) => [...objects.values()].filter((each) => each['kind'] === kind)
  const isHeld = all('KafkaTopic').some(({ metadata }) => metadata.finalizers?.length > 0)
  if (all('Namespace')[0]?.['metadata'].deletionTimestamp && !isHeld) removeAllBut('PersistentVolume')
  for (const { metadata } of all('KafkaTopic'))
    if (metadata.deletionTimestamp && metadata.finalizers.length === 0) objects.delete(`KafkaTopic ${metadata.name}`)
  for (const claim of all('PersistentVolumeClaim')) {
    const volume = objects.get(`PersistentVolume ${claim['spec'].volumeName}`)
    if (volume !== undefined && volume['spec'].claimRef.uid === undefined)
      claim['status'] = volume['status'] = { phase: 'Bound' }
  }
  if (all('StrimziPodSet').length === 0) objects.delete('Pod main-mixed-4')
  if (!objects.has('Deployment main-extra-metrics')) objects.delete('Pod main-extra-metrics-1')
  for (const kafka of all('Kafka')) {
    const isPaused = kafka['metadata'].annotations?.['strimzi.io/pause-reconciliation'] === 'true'
    const clusterId = kafka['status']?.clusterId ?? (isPaused ? undefined : 'random')
    kafka['status'] = { clusterId, conditions: [{ type: isPaused ? 'ReconciliationPaused' : 'Ready', status: 'True' }] }
    if (isPaused) continue
    if (kafka['metadata'].uid !== 'old-main' && CLAIMS.every((claim) => !objects.has(`PersistentVolumeClaim ${claim}`)))
      for (const claim of CLAIMS) put('PersistentVolumeClaim', claim, { spec: {} })
    started.push(`${clusterId} ${all('KafkaNodePool')[0]?.['status']?.nodeIds}`)
  }
}

let server: Awaited<ReturnType<typeof startObjectServer>>
let platform: ReturnType<typeof openKubernetes>
let reader: RebuildReader
let access: SavedDeploymentAccess

const put = (kind: string, name: string, { metadata, ...rest }: StoredKubeObject = {}) => {
  const apiVersion = /^(?:Kafka|Strimzi)/.test(kind) ? 'kafka.strimzi.io/v1beta2' : 'v1'
  server.objects.set(`${kind} ${name}`, {
    apiVersion,
    kind,
    metadata: { name, uid: `old-${name}`, ...metadata },
    ...rest,
  })
}
const get = (key: string): StoredKubeObject => server.objects.get(key) ?? {}
const removeAllBut = (...kinds: readonly string[]) => {
  for (const [key, { kind }] of server.objects) if (!kinds.includes(kind)) server.objects.delete(key)
}
const putVolume = (name: string, claim: string, phase: string, creationTimestamp = '2026-01-01T00:00:00Z') =>
  put('PersistentVolume', name, {
    metadata: { creationTimestamp },
    spec: { persistentVolumeReclaimPolicy: 'Delete', claimRef: { namespace: 'kafka', name: claim, uid: 'gone' } },
    status: { phase },
  })
const releaseVolumes = () => {
  for (const [at, claim] of CLAIMS.entries()) putVolume(`pv-${at}`, claim, 'Released')
}
const putSecrets = (value: string) => {
  for (const name of ['cluster-ca', 'cluster-ca-cert', 'clients-ca', 'clients-ca-cert', 'mixed-4'])
    put('Secret', `main-${name}`, { data: { 'ca.key': value } })
  for (const name of ['app', 'listener-certificate', 'unrelated']) put('Secret', name, { data: { key: value } })
}
const settings = () => ({
  kubeconfig: server.kubeconfig,
  context: null,
  env: {},
  cluster: 'c',
  namespace: 'kafka',
  selectors: {},
})

beforeEach(async () => {
  started = []
  server = await startObjectServer(reconcile)
  platform = openKubernetes(settings())
  reader = platform.rebuild as RebuildReader
  access = reader.saved as SavedDeploymentAccess
  const labelled = { metadata: { labels: OF_CLUSTER } }
  put('Namespace', 'kafka', { metadata: { labels: { team: 'data' } } })
  put('Kafka', 'main', {
    spec: {
      kafka: {
        listeners: [{ configuration: { brokerCertChainAndKey: { secretName: 'listener-certificate' } } }],
        metricsConfig: { valueFrom: { configMapKeyRef: { name: 'metrics', key: 'rules' } } },
      },
    },
    status: { clusterId: 'old-id' },
  })
  put('KafkaNodePool', 'mixed', { ...labelled, spec: { roles: ['broker'] }, status: { nodeIds: [4, 7] } })
  put('KafkaUser', 'app', { ...labelled, spec: { authentication: { type: 'tls' } } })
  put('KafkaTopic', 'orders', { metadata: { labels: OF_CLUSTER, finalizers: ['strimzi.io/topic-operator'] }, spec: {} })
  put('KafkaTopic', 'of-another-cluster', { spec: {} })
  put('ConfigMap', 'metrics', { data: { rules: '' } })
  put('StrimziPodSet', 'main-mixed', labelled)
  put('Pod', 'main-mixed-4', { metadata: { labels: OF_NODES } })
  putSecrets('old-secret')
  for (const [at, claim] of CLAIMS.entries()) {
    putVolume(`pv-${at}`, claim, 'Bound')
    const bound = { spec: { volumeName: `pv-${at}` }, status: { phase: 'Bound' } }
    put('PersistentVolumeClaim', claim, { metadata: { labels: OF_NODES }, ...bound })
  }
})
afterEach(async () => {
  await platform.close()
  await server.close()
})

const save = async (encrypted = true) =>
  (await access.read({ getId: async () => 'old-id', encrypted }, NO_ABORT)) as SavedDeployment
const plan = (saved: SavedDeployment, lost: readonly string[] = []) => {
  access.use({ ...saved, name: 'backup', takenAt: BACKUP_TIME, lost })
  return reader.plan([], NO_ABORT)
}
const rebuild = async (saved: SavedDeployment) => {
  const { digest } = await plan(saved)
  await platform.builder?.deploy([], { digest }, NO_ABORT)
  expect((await plan(saved)).changes).toEqual([])
  expect(new Set(started)).toEqual(new Set(['old-id 4,7']))
}

describe('backing up the resources of a Strimzi cluster', () => {
  it('saves the Strimzi resources and the objects that they refer to, and reads no other Secret', async () => {
    put('Kafka', 'second', { status: { clusterId: 'another-id' } })
    const kinds = { Namespace: 1, Kafka: 1, KafkaNodePool: 1, KafkaTopic: 1, KafkaUser: 1, ConfigMap: 1 }
    expect(summarizeDeployment(await save())).toEqual({
      objects: { ...kinds, Secret: 6, PersistentVolumeClaim: 2 },
      lacks: [],
    })
    expect(server.requests.filter((each) => /^GET Secret(?: unrelated)?$/.test(each))).toEqual([])
  })

  it('saves the certificate of a CA of cert-manager, and does not miss its key', async () => {
    get('Kafka main')['spec'].clusterCa = { type: 'cert-manager', certManager: { caCertRef: { secretName: 'root' } } }
    put('Secret', 'root', { data: { 'ca.crt': 'certificate' } })
    server.objects.delete('Secret main-cluster-ca')
    const { objects, lacks } = await save()
    expect(lacks).toEqual([])
    expect(objects.map(({ name }) => name)).toEqual(
      expect.arrayContaining(['root', 'main-cluster-ca-cert', 'main-clients-ca']),
    )
  })

  it('reads the Secrets of templated volumes for each node', async () => {
    const templatedVolumes = ['key-{nodeId}', '{nodePodName}-key'].map((secretName) => ({ secret: { secretName } }))
    const pool = { spec: { template: { pod: { templatedVolumes } } }, status: { nodeIds: [9] } }
    put('KafkaNodePool', 'more', { metadata: { labels: OF_CLUSTER }, ...pool })
    await save()
    expect(server.requests.filter((each) => /key/.test(each)).sort()).toEqual([
      'GET Secret key-9',
      'GET Secret main-more-9-key',
    ])
  })

  it('reads no Secret if the backup is not encrypted, and explains the consequences', async () => {
    const { lacks } = await save(false)
    expect(server.requests.join()).not.toContain('Secret')
    expect(lacks).toEqual([
      expect.stringContaining('clients will need new certificates'),
      expect.stringContaining('Secret listener-certificate'),
    ])
  })

  it.each([true, false])(
    'requests permission for exactly the Secrets and ConfigMaps that it reads (encrypted: %s)',
    async (encrypted) => {
      const named = (await access.listReads(encrypted, NO_ABORT)).flatMap(({ name }) => name ?? [])
      await save(encrypted)
      const read = server.requests.flatMap((each) => /^GET (?:Secret|ConfigMap) (.+)/.exec(each)?.[1] ?? [])
      expect(named.toSorted()).toEqual(read.toSorted())
    },
  )

  it('omits secret values from specs and last-applied annotations if the backup is not encrypted', async () => {
    const kafka = get('Kafka main')
    const config = {
      's3.aws.secret.access.key': 'hunter2',
      'ssl.key.password': '$' + '{secrets:a/b:c}',
      's3.region': 'north',
    }
    Object.assign(kafka['spec'].kafka, {
      tieredStorage: { remoteStorageManager: { config } },
      template: { kafkaContainer: { env: [{ name: 'LDAP_PASSWORD', value: 'hunter2' }] } },
    })
    kafka['spec'].kafka.listeners[0].authentication = {
      listenerConfig: { 'sasl.jaas.config': 'M password="hunter2";' },
    }
    kafka['metadata'].annotations = { 'kubectl.kubernetes.io/last-applied-configuration': JSON.stringify(kafka) }
    const plain = await save(false)
    expect(JSON.stringify(plain)).not.toContain('hunter2')
    expect(JSON.stringify(plain.objects)).toMatch(/secrets:a.*north/)
    expect(plain.lacks.at(-1)).toMatch(/^sasl.jaas.config, s3.aws.secret.access.key, LDAP_PASSWORD in the resources/)
    expect(JSON.stringify(await save())).toContain('hunter2')
  })

  it('reports the KafkaUsers as missing from the backup if the operator watches another namespace', async () => {
    get('Kafka main')['spec'].entityOperator = { topicOperator: {}, userOperator: { watchedNamespace: 'apps' } }
    expect((await save()).lacks).toEqual([expect.stringContaining('the KafkaUsers of namespace apps')])
  })

  it('reports the resources that kdr may not read as missing from the backup', async () => {
    server.forbidden.add('Secret').add('KafkaTopic')
    expect((await save()).lacks.join('\n')).toMatch(
      /KafkaTopic resources.*forbidden\nSecret main-cluster-ca, .*new certificates.*forbidden/,
    )
  })

  it('requests no Strimzi resources if no pod belongs to Strimzi', async () => {
    server.objects.delete('Pod main-mixed-4')
    expect([await save(), server.requests]).toEqual([null, ['GET Pod']])
  })
})

describe('rebuilding a Strimzi cluster after a complete loss', () => {
  it('recreates a deleted namespace with its resources, while kdr keeps its lock on the cluster', async () => {
    const saved = await save()
    removeAllBut()
    await expect(platform.identity(NO_ABORT)).rejects.toMatchObject({ code: 'not-found' })
    expect(JSON.stringify(await plan(saved))).not.toContain('old-secret')
    const target = await platform.identity(NO_ABORT)
    const lock = openKubernetesLock(settings(), { user: 'u', host: 'h', pid: 1, processStartOf: () => '1' })
    const held = await lock.acquire(target, 'run', null)
    await rebuild(saved)
    expect(await platform.identity(NO_ABORT)).toEqual(target)
    await expect.poll(async () => (await lock.inspect(target))?.holder.run, { timeout: 20_000 }).toBe('run')
    await held.release()
    expect(get('Namespace kafka')['metadata'].labels).toEqual({ team: 'data' })
    expect(get('Kafka main')['metadata'].annotations).toEqual({})
    expect(get('KafkaTopic orders')['metadata'].annotations).toMatchObject({ 'strimzi.io/managed': 'false' })
    const created = server.requests.filter((each) => each.startsWith('POST'))
    expect(created.indexOf('POST Secret app')).toBeLessThan(created.indexOf('POST KafkaUser app'))
    expect(get('Secret main-clients-ca')['data']).toEqual({ 'ca.key': 'old-secret' })
  })

  it('replaces only the lost volume claims if the Kafka resource still exists', async () => {
    const saved = await save()
    for (const at of [0, 1]) server.objects.delete(`PersistentVolume pv-${at}`)
    get(`PersistentVolumeClaim ${CLAIMS[0]}`)['status'].phase = 'Lost'
    server.objects.delete(`PersistentVolumeClaim ${CLAIMS[1]}`)
    await rebuild(saved)
    expect(server.requests.filter((each) => each.startsWith('POST'))).toEqual(
      CLAIMS.map((each) => `POST PersistentVolumeClaim ${each}`),
    )
    for (const claim of CLAIMS) expect(get(`PersistentVolumeClaim ${claim}`)['spec']).toEqual({})
  })

  it('does not touch the volumes of another Kafka cluster whose name has the same prefix', async () => {
    const saved = await save()
    removeAllBut('Namespace')
    const metadata = { labels: { 'strimzi.io/cluster': 'main-dr' } }
    put('PersistentVolumeClaim', 'data-0-main-dr-mixed-0', { metadata, spec: {}, status: { phase: 'Lost' } })
    put('PersistentVolumeClaim', 'data-0-main-dr-mixed-1', { metadata, spec: { volumeName: 'pv-dr' } })
    putVolume('pv-dr', 'data-0-main-dr-mixed-1', 'Bound')
    await rebuild(saved)
    expect(server.requests).not.toContainEqual(expect.stringMatching(/^(?:DELETE|PATCH Persistent)/))
  })

  it('refuses to rebuild if the namespace has brokers of another cluster', async () => {
    const saved = await save()
    removeAllBut('Namespace')
    put('Pod', 'kafka-0', { metadata: { labels: { app: 'kafka' } } })
    await expect(plan(saved)).rejects.toThrow('broker kafka-0 belongs to another cluster')
  })

  it('converts saved v1beta2 resources, including their ACLs, for an operator that serves only v1', async () => {
    get('KafkaUser app')['spec'].authorization = { acls: [{ operation: 'Read' }, { operations: ['Write'] }] }
    const resources = { limits: { memory: '8Gi' } }
    get('Kafka main')['spec'].kafka = { version: '4.1.1', replicas: 3, resources }
    const saved = await save()
    removeAllBut()
    server.unserved.add('v1beta2')
    await platform.close()
    platform = openKubernetes(settings())
    reader = platform.rebuild as RebuildReader
    access = reader.saved as SavedDeploymentAccess
    await rebuild(saved)
    expect(get('Kafka main')['spec']).toEqual({ kafka: { version: '4.1.1' } })
    expect(get('KafkaNodePool mixed')['spec']).toEqual({ roles: ['broker'], resources })
    expect(get('KafkaUser app')['spec'].authorization.acls).toEqual([
      { operations: ['Read'] },
      { operations: ['Write'] },
    ])
  })

  it('deletes nothing if a saved Secret could not be created', async () => {
    const saved = await save()
    putSecrets('new-secret')
    get('Kafka main')['metadata'].uid = 'applied-again'
    server.rejected.set('Secret app', [403, 'a policy wants an owner label'])
    await expect(rebuild(saved)).rejects.toThrow('owner label')
    expect(server.requests.filter((each) => /^(?:DELETE|PATCH|POST)/.test(each))).toEqual([])
  })

  it('restores the backed-up CAs if the Kafka resource was recreated, but keeps the current CAs if the original resource has merely renewed them', async () => {
    const saved = await save()
    putSecrets('new-secret')
    expect((await plan(saved)).changes).toEqual([])
    get('Kafka main')['metadata'].uid = 'applied-again'
    await rebuild(saved)
    const values = ['main-cluster-ca', 'app', 'app-before-kdr', 'listener-certificate', 'main-mixed-4'].map((name) =>
      Object.values(get(`Secret ${name}`)['data'] ?? {}).join(),
    )
    expect(values).toEqual(['old-secret', 'old-secret', 'new-secret', 'new-secret', ''])
    expect(server.requests).not.toContainEqual(expect.stringMatching(/^DELETE Persistent/))
  })

  it('stops the pod of Extra Metrics and deletes its certificate when it restores the CAs', async () => {
    const saved = await save()
    putSecrets('new-secret')
    put('Deployment', 'main-extra-metrics', { apiVersion: 'apps/v1' })
    put('Pod', 'main-extra-metrics-1', {
      metadata: { labels: { ...OF_NODES, 'strimzi.io/name': 'main-extra-metrics' } },
    })
    put('Secret', 'main-extra-metrics-certs', { data: { key: 'new-secret' } })
    get('Kafka main')['metadata'].uid = 'applied-again'
    await rebuild(saved)
    expect([...server.objects.keys()].filter((key) => key.includes('extra-metrics'))).toEqual([])
  })

  it('saves a copy of a replaced Secret without overwriting the copy from an earlier rebuild', async () => {
    const saved = await save()
    putSecrets('new-secret')
    put('Secret', 'app-before-kdr', { data: { key: 'earlier-secret' } })
    get('Kafka main')['metadata'].uid = 'applied-again'
    await rebuild(saved)
    const copies = ['app-before-kdr', 'app-before-kdr-2'].map((name) => get(`Secret ${name}`)['data'])
    expect(copies).toEqual([{ key: 'earlier-secret' }, { key: 'new-secret' }])
  })
})

describe('rebuilding a Strimzi cluster whose volumes were retained', () => {
  const expectOldVolumes = () => {
    expect(CLAIMS.map((claim) => get(`PersistentVolumeClaim ${claim}`)['spec'].volumeName)).toEqual(['pv-0', 'pv-1'])
    expect(get('PersistentVolume pv-0')['spec'].persistentVolumeReclaimPolicy).toBe('Retain')
    expect(server.requests).not.toContainEqual(expect.stringMatching(/^DELETE/))
  }

  it('unblocks a namespace that is stuck in Terminating, and starts the cluster on the volumes that it used last', async () => {
    const saved = await save()
    removeAllBut('Namespace', 'KafkaTopic')
    get('Namespace kafka')['metadata'].deletionTimestamp = '2026-06-02T00:00:00Z'
    releaseVolumes()
    expect(await reader.unusedVolumes(NO_ABORT)).toMatchObject([{ outlivedCluster: true }, { outlivedCluster: true }])
    putVolume('pv-replaced-long-ago', CLAIMS[0] as string, 'Released')
    await rebuild(saved)
    expectOldVolumes()
  })

  it('starts on the volume claims of a deleted Kafka resource', async () => {
    const saved = await save()
    removeAllBut('Namespace', 'PersistentVolume', 'PersistentVolumeClaim')
    expect(await reader.unusedVolumes(NO_ABORT)).toMatchObject([{ state: { value: 'intact' } }, { name: 'pv-1' }])
    await rebuild(saved)
    expectOldVolumes()
  })

  it('prevents a KafkaTopic that was deleted with the cluster from deleting the recovered topic', async () => {
    const saved = await save()
    removeAllBut('Namespace', 'PersistentVolume', 'PersistentVolumeClaim', 'KafkaTopic')
    put('KafkaTopic', 'newer', { metadata: { labels: OF_CLUSTER, finalizers: ['strimzi.io/topic-operator'] } })
    for (const name of ['orders', 'newer'])
      get(`KafkaTopic ${name}`)['metadata'].deletionTimestamp = '2026-06-02T00:00:00Z'
    await rebuild(saved)
    expect(server.objects.has('KafkaTopic newer')).toBe(false)
    expect(get('KafkaTopic orders')['metadata']).not.toHaveProperty('deletionTimestamp')
    expect(server.requests.indexOf('PATCH KafkaTopic newer')).toBeLessThan(server.requests.indexOf('POST Kafka main'))
  })

  it('finds volumes whose claimRef was cleared', async () => {
    const saved = await save()
    removeAllBut('PersistentVolume')
    for (const at of [0, 1])
      Object.assign(get(`PersistentVolume pv-${at}`), { spec: {}, status: { phase: 'Available' } })
    await rebuild(saved)
    expectOldVolumes()
    expect(get('PersistentVolume pv-1')['spec'].claimRef).toEqual({ namespace: 'kafka', name: CLAIMS[1] })
  })

  it('completes the rebuild after an interruption', async () => {
    const saved = await save()
    removeAllBut()
    releaseVolumes()
    const { digest } = await plan(saved)
    const registered = () => Promise.reject(new Error('stopped'))
    await expect(platform.builder?.deploy([], { digest, registered }, NO_ABORT)).rejects.toThrow('stopped')
    expect(await plan(saved)).toMatchObject({ digest, keptVolumes: { problem: null } })
    await rebuild(saved)
    expectOldVolumes()
  })

  const LATER = '2026-07-01T00:00:00Z'
  it.each([
    ['no volume is kept for data-0-main-mixed-7', () => server.objects.delete('PersistentVolume pv-1')],
    ['pv-0 and pv-2 both belonged to', () => putVolume('pv-2', CLAIMS[0] as string, 'Released', LATER)],
    ['the backup knows no node for', () => putVolume('pv-2', 'data-0-main-mixed-8', 'Released', LATER)],
    ['was created again', () => put('Kafka', 'main', { status: { clusterId: 'new-id' } })],
  ])('changes nothing if %s', async (why, damage) => {
    const saved = await save()
    removeAllBut('Namespace')
    releaseVolumes()
    damage()
    const { digest } = await plan(saved)
    await expect(platform.builder?.deploy([], { digest }, NO_ABORT)).rejects.toThrow(why)
    expect(server.requests.filter((each) => !each.startsWith('GET'))).toEqual([])
  })

  it('uses new volumes only if the user declares the retained volumes lost', async () => {
    const saved = await save()
    removeAllBut()
    releaseVolumes()
    const { digest, keptVolumes } = await plan(saved, ['pv-0', 'pv-1'])
    expect(keptVolumes).toBeUndefined()
    await plan(saved)
    await expect(platform.builder?.deploy([], { digest }, NO_ABORT)).rejects.toMatchObject({
      code: 'deployment-changed',
    })
  })
})

describe('a deleted KafkaNodePool', () => {
  const putPool = (name: string, roles: readonly string[], nodeIds: readonly number[]) =>
    put('KafkaNodePool', name, { metadata: { labels: OF_CLUSTER }, spec: { roles }, status: { nodeIds } })
  const putDisk = (node: string) => {
    putVolume(`pv-${node}`, `data-0-main-${node}`, 'Bound')
    const bound = { spec: { volumeName: `pv-${node}` }, status: { phase: 'Bound' } }
    put('PersistentVolumeClaim', `data-0-main-${node}`, { metadata: { labels: OF_NODES }, ...bound })
  }
  const deletePool = () => {
    for (const key of ['KafkaNodePool mixed', 'StrimziPodSet main-mixed', 'Pod main-mixed-4'])
      server.objects.delete(key)
  }
  const deleteDisks = () => {
    for (const [at, claim] of CLAIMS.entries())
      for (const key of [`PersistentVolume pv-${at}`, `PersistentVolumeClaim ${claim}`]) server.objects.delete(key)
  }
  const deploy = async (saved: SavedDeployment) => {
    await platform.builder?.deploy([], { digest: (await plan(saved)).digest }, NO_ABORT)
    expect((await plan(saved)).changes).toEqual([])
  }
  const readIds = (pool: string) => get(`KafkaNodePool ${pool}`)['status']?.nodeIds
  const listUnused = async () => (await reader.unusedVolumes(NO_ABORT)).map(({ name }) => name)

  beforeEach(() => {
    putPool('quorum', ['controller'], [9])
    putDisk('quorum-9')
  })

  it('is found with its volumes, whether they are bound or released', async () => {
    deletePool()
    server.objects.delete(`PersistentVolumeClaim ${CLAIMS[1]}`)
    putVolume('pv-1', CLAIMS[1] as string, 'Released')
    expect(await access.readPools(NO_ABORT)).toEqual({
      resource: 'Kafka main',
      nodeIds: [9],
      lacksRole: true,
      deleted: [{ name: 'mixed', nodeIds: [4, 7], volumes: ['pv-0', 'pv-1'] }],
    })
    expect(await listUnused()).toEqual(['pv-0', 'pv-1'])
  })

  it('is created under a pause with its old ids on its volumes, while a pool that has grown keeps its nodes', async () => {
    const saved = await save()
    deletePool()
    putPool('quorum', ['controller'], [9, 10])
    putDisk('quorum-10')
    const { digest, keptVolumes } = await plan(saved)
    expect(keptVolumes).toMatchObject({ names: { length: 3 }, problem: null })
    const registered = () => Promise.reject(new Error('stopped'))
    await expect(platform.builder?.deploy([], { digest, registered }, NO_ABORT)).rejects.toThrow('stopped')
    expect((await plan(saved)).digest).toBe(digest)
    await deploy(saved)
    expect([readIds('mixed'), readIds('quorum')]).toEqual([
      [4, 7],
      [9, 10],
    ])
    expect(server.requests).not.toContainEqual(expect.stringMatching(/^(?:DELETE|POST Persistent)/))
  })

  it('is created if its volumes went with it, and no node starts before it has its ids', async () => {
    const saved = await save()
    deletePool()
    deleteDisks()
    for (const key of ['KafkaNodePool quorum', 'PersistentVolume pv-quorum-9']) server.objects.delete(key)
    expect((await plan(saved)).keptVolumes).toBeUndefined()
    await platform.builder?.deploy([], { digest: (await plan(saved)).digest }, NO_ABORT)
    expect([started.at(-1), readIds('quorum')]).toEqual(['old-id 4,7', [9]])
    const created = server.requests.indexOf('POST KafkaNodePool mixed')
    expect(server.requests.slice(0, created).filter((each) => each === 'PATCH Kafka main')).toHaveLength(2)
  })

  it('is not created if only some of its volumes are left', async () => {
    const saved = await save()
    deletePool()
    server.objects.delete('PersistentVolume pv-1')
    await expect(deploy(saved)).rejects.toThrow(`no volume is kept for ${CLAIMS[1]}`)
  })

  it.each([
    ['roles', ['broker'], [0]],
    ['ids', ['controller'], [7]],
  ])('is not created if a newer pool has its %s, and its volumes must be given up', async (_, roles, ids) => {
    const saved = await save()
    deletePool()
    putPool('newer', roles, ids)
    expect((await plan(saved)).keptVolumes?.problem).toMatchObject({
      why: expect.stringMatching(/KafkaNodePool mixed.*newer/),
      hint: expect.stringContaining('--gone pv-0,pv-1'),
    })
    expect(await listUnused()).toEqual(['pv-0', 'pv-1'])
    expect(await plan(saved, ['pv-0', 'pv-1'])).toMatchObject({
      changes: [],
      skipped: [expect.stringContaining('mixed')],
    })
    expect(await listUnused()).toEqual([])
  })

  it('is no loss if the serving cluster does not need its ids', async () => {
    putPool('more', ['broker'], [0])
    const saved = await save()
    deletePool()
    const planWith = (neededIds: readonly number[]) => {
      access.use({ ...saved, name: 'backup', takenAt: BACKUP_TIME, lost: [], neededIds })
      return reader.plan([], NO_ABORT)
    }
    expect(await planWith([0, 9])).not.toHaveProperty('keptVolumes')
    expect([(await planWith([0, 9])).changes, await listUnused()]).toEqual([[], []])
    expect((await planWith([0, 7, 9])).changes).toContainEqual(expect.objectContaining({ what: 'KafkaNodePool mixed' }))
  })

  it('does not count the claims of a pool that was retired before the backup', async () => {
    putDisk('retired-1')
    const saved = await save()
    expect([saved.lacks, await listUnused()]).toEqual([[], []])
    expect(await plan(saved)).not.toHaveProperty('keptVolumes')
    deletePool()
    expect((await plan(saved)).keptVolumes).toMatchObject({ names: { length: 3 }, problem: null })
  })

  it('is named by a backup that lacks it while its nodes run, and no rebuild begins without it', async () => {
    server.objects.delete('KafkaNodePool mixed')
    const saved = await save()
    expect(saved.lacks).toEqual([expect.stringMatching(/^KafkaNodePool mixed, which was deleted/)])
    removeAllBut()
    await plan(saved)
    expect((await access.support(NO_ABORT))?.limits).toMatchObject([
      { task: 'rebuild', instead: expect.stringContaining('--backup') },
    ])
  })
})

describe('limits that depend on the Strimzi version', () => {
  const putOperator = (image: string) => {
    const containers = [{ image, env: [{ name: 'STRIMZI_KAFKA_IMAGES', value: '4.1.1=a\n4.2.0=b' }] }]
    const template = { metadata: { labels: { 'strimzi.io/kind': 'cluster-operator' } }, spec: { containers } }
    put('Deployment', 'operator', { spec: { template } })
  }
  const listLimitsAfterLoss = async () => {
    const saved = await save()
    removeAllBut('Deployment')
    await plan(saved)
    return (await access.support(NO_ABORT))?.limits.map(({ task, why }) => `${task}: ${why}`)
  }

  it.each([
    ['strimzi/operator:0.34.0', '0.34.0', ['recover', 'rebuild'], false],
    ['strimzi/operator:0.41.0', '0.41.0', [], false],
    ['strimzi/operator:1.4.0', '1.4.0', [], false],
    ['strimzi/operator:1.10.0', '1.10.0', [], true],
    ['vendor/streams-operator:2.7.0', '0.40.0', ['rebuild'], false],
  ])(
    'reads the version from the image %s, or else from the status of the Kafka resource',
    async (image, value, tasks, isNewer) => {
      putOperator(image)
      get('Kafka main')['status'].operatorLastSuccessfulVersion = '0.40.0'
      const limits = tasks.map((task) => ({ task }))
      expect(await access.support(NO_ABORT)).toMatchObject({ version: { value }, limits, isNewer })
    },
  )

  it('reports that kdr cannot rebuild a Strimzi cluster that uses ZooKeeper, and warns about that at backup time', async () => {
    get('Kafka main')['spec'].zookeeper = { replicas: 3 }
    expect((await save()).lacks).toEqual([expect.stringContaining('uses ZooKeeper')])
    expect(await listLimitsAfterLoss()).toEqual([expect.stringMatching(/^rebuild: .*uses ZooKeeper/)])
  })

  it('rules out a rebuild if the operator does not support the Kafka version or rejects a saved resource', async () => {
    putOperator('strimzi/operator:1.0.0')
    get('Kafka main')['spec'].kafka.version = '3.9.0'
    server.rejected.set('Kafka main', [422, 'Kafka.kafka.strimzi.io "main" is invalid: Unsupported value: "oauth"'])
    server.rejected.set('KafkaUser app', [400, 'admission webhook denied the request: not in namespace default'])
    expect(await listLimitsAfterLoss()).toEqual([
      expect.stringContaining('runs only 4.1.1, 4.2.0'),
      expect.stringMatching(/Kafka main of the backup: .*oauth/),
    ])
  })

  it('assumes that Strimzi before 0.44 has seen a KafkaTopic change after one reconciliation interval', () => {
    let now = 0
    const timeTurn = createTurnTimer(() => now)
    const isObserved = (at: number, isManaged: boolean) => {
      now = at
      return timeTurn('orders', { resources: [], configs: {}, problem: null, isManaged, isObserved: isManaged }, 100)
        .isObserved
    }
    expect([isObserved(0, true), isObserved(10, false), isObserved(110, false)]).toEqual([true, false, true])
    expect([isObserved(120, true), isObserved(220, true)]).toEqual([false, true])
  })

  it("reports that Strimzi's old bidirectional Topic Operator cannot be told to stop managing a topic", async () => {
    get('Kafka main')['spec'].entityOperator = { topicOperator: {} }
    const containers = [{ name: 'topic-operator', env: [{ name: 'STRIMZI_ZOOKEEPER_CONNECT' }] }]
    const metadata = { labels: { 'strimzi.io/name': 'main-entity-operator' } }
    put('Deployment', 'main-entity-operator', { metadata, spec: { template: { spec: { containers } } } })
    expect((await platform.declarations?.topics(NO_ABORT))?.cannotUnmanage?.why).toContain('bidirectional')
  })
})

it.each(['KafkaConnect', 'KafkaMirrorMaker2'])('counts the pods of a %s as a client application', async (kind) => {
  const labels = { 'strimzi.io/kind': kind, 'strimzi.io/cluster': 'copy' }
  const ownerReferences = [{ kind: 'StrimziPodSet', name: 'copy', controller: true }]
  for (const name of ['copy-0', 'copy-1']) put('Pod', name, { metadata: { labels, ownerReferences } })
  const pause = expect.stringContaining(`scale ${kind.toLowerCase()}/copy --replicas=0`)
  expect(await reader.applications([], NO_ABORT)).toMatchObject([{ replicas: 2, owner: { value: { pause } } }])
})
