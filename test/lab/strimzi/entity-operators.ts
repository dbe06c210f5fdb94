// The Topic Operator (T1 to T3) and the User Operator (T4). Each runs in its container of the entity operator's pod,
// and reaches the brokers at their internal port.
import { randomBytes } from 'node:crypto'
import { connect } from 'node:net'
import { ClusterClient } from '../../../src/adapters/kafka/connection/cluster.ts'
import { openControllerChannel, requestFromController } from '../../../src/adapters/kafka/connection/routing.ts'
import { type KafkaSettings, openKafka } from '../../../src/adapters/kafka/open-kafka.ts'
import {
  bool,
  f64,
  fixed,
  listRequest,
  str,
  strOrNull,
  structs,
  throttled,
} from '../../../src/adapters/kafka/protocol/layout.ts'
import { defineMessage, STATUS_FIELDS } from '../../../src/adapters/kafka/protocol/message.ts'
import { type AclBinding, type ClientQuota, toAclKey } from '../../../src/model/contents.ts'
import type { Known } from '../../../src/model/known.ts'
import {
  createWorkQueue,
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
  watchChanges,
  writeStatus,
} from './api.ts'
import { keepOrIssueCertificate } from './certificates.ts'
import { buildOwnerReferences } from './shapes.ts'

type OperatorAdmin = ReturnType<typeof openKafka>

const newTimeout = (): AbortSignal => AbortSignal.timeout(20_000)

const requireKnown = <T>(answer: Known<T> | undefined): T => {
  if (answer?.known) return answer.value
  throw new Error(`Kafka did not answer: ${answer?.why}`)
}

export const readKafkaSettings = async (cluster: string, entity: string): Promise<KafkaSettings> => {
  const own = await readSecretData(`${cluster}-entity-${entity}-operator-certs`)
  const ca = (await readSecretData(`${cluster}-cluster-ca-cert`))['ca.crt'] ?? null
  const [cert, key] = [own['entity-operator.crt'] ?? null, own['entity-operator.key'] ?? null]
  return {
    bootstrap: [process.env['STRIMZI_KAFKA_BOOTSTRAP_SERVERS'] ?? ''],
    clientId: `strimzi-${entity}-operator`,
    tls: { ca, cert, key, rejectUnauthorized: true },
    sasl: null,
    dial: (host, port) => connect({ host, port }),
    requestTimeout: 10_000,
  }
}

type DeclaredTopic = LabObject<{
  readonly topicName?: string
  readonly partitions?: number
  readonly replicas?: number
  readonly config?: Readonly<Record<string, unknown>>
}>

const FINALIZER = 'strimzi.io/topic-operator'

const setFinalizer = async (resource: LabObject, isWanted: boolean): Promise<void> => {
  const { finalizers = [] } = resource.metadata
  if (finalizers.includes(FINALIZER) === isWanted) return
  const others = finalizers.filter((each) => each !== FINALIZER)
  await patchObject(resource, { metadata: { finalizers: isWanted ? [...others, FINALIZER] : others } })
}

/** Creates the topic, or gives it exactly the declared settings. Resolves to its id. */
const applyTopic = async (admin: OperatorAdmin, name: string, { spec }: DeclaredTopic): Promise<string | undefined> => {
  const configs = Object.fromEntries(Object.entries(spec?.config ?? {}).map(([key, value]) => [key, String(value)]))
  const findTopic = async () => (await admin.topics([name], newTimeout())).topics[0]
  const throwRefusal = (refusals: ReadonlyMap<string, string>) => {
    if (refusals.size > 0) throw new Error(refusals.get(name))
  }
  const existing = await findTopic()
  if (existing === undefined) {
    const topic = { name, partitions: spec?.partitions ?? -1, replicationFactor: spec?.replicas ?? -1, configs }
    throwRefusal(await admin.createTopics([topic], newTimeout()))
    return (await findTopic())?.id ?? undefined
  }
  const actual = requireKnown((await admin.topicOverrides([name], newTimeout())).get(name))
  const differing = [...actual.keys(), ...Object.keys(configs)].filter((key) => actual.get(key) !== configs[key])
  if (differing.length > 0) {
    log(`resetting ${differing} of topic ${name}`)
    const changes = Object.fromEntries(differing.map((key) => [key, configs[key] ?? null]))
    throwRefusal(await admin.alterTopics(new Map([[name, changes]]), newTimeout()))
  }
  return existing.id ?? undefined
}

const reconcileTopic = async (admin: OperatorAdmin, resource: DeclaredTopic): Promise<void> => {
  const topicName = resource.spec?.topicName ?? resource.metadata.name
  const isManaged = resource.metadata.annotations?.['strimzi.io/managed'] !== 'false'
  if (resource.metadata.deletionTimestamp !== undefined) {
    if (isManaged) await admin.deleteTopics([topicName], newTimeout())
    return setFinalizer(resource, false)
  }
  await setFinalizer(resource, isManaged)
  if (!isManaged) return writeStatus(resource, {}, { type: 'Unmanaged' })
  if (isPaused(resource)) return writeStatus(resource, { topicName }, { type: 'ReconciliationPaused' })
  try {
    await writeStatus(resource, { topicName, topicId: await applyTopic(admin, topicName, resource) }, { type: 'Ready' })
  } catch (error) {
    const condition = { type: 'Ready', status: 'False', reason: 'KafkaError', message: String(error) }
    await writeStatus(resource, { topicName }, condition)
  }
}

export const runTopicOperator = async (cluster: string): Promise<void> => {
  const admin = openKafka(await readKafkaSettings(cluster, 'topic'))
  const enqueue = createWorkQueue(async (name) => {
    const resource = await readObject<DeclaredTopic>('KafkaTopic', name)
    if (resource?.metadata.labels?.['strimzi.io/cluster'] === cluster) await reconcileTopic(admin, resource)
  })
  await watchChanges('KafkaTopic', ({ metadata }) => enqueue(metadata.name))
  requestPeriodically('KafkaTopic', FULL_RECONCILIATION_INTERVAL_MS, enqueue)
}

interface DeclaredAclRule {
  readonly resource: { readonly type: string; readonly name?: string; readonly patternType?: string }
  readonly operations: readonly string[]
  readonly host?: string
  readonly type?: string
}

type DeclaredUser = LabObject<{
  readonly authentication?: { readonly type: string }
  readonly authorization?: { readonly acls?: readonly DeclaredAclRule[] }
  readonly quotas?: Readonly<Record<string, number>>
}>

const QUOTA_ENTITY = structs({ type: str, name: strOrNull })

const RemoveClientQuotas = defineMessage({
  name: 'AlterClientQuotas',
  key: 49,
  version: 1,
  request: listRequest(
    structs({ entity: QUOTA_ENTITY, keys: structs({ key: str, value: fixed(f64, 0), remove: fixed(bool, true) }) }),
    { validateOnly: fixed(bool, false) },
  ),
  response: throttled(structs({ ...STATUS_FIELDS, entity: QUOTA_ENTITY })),
})

const toSnakeCase = (name: string): string => name.replace(/(?<=.)[A-Z]/g, '_$&').toLowerCase()

const getUsername = ({ metadata, spec }: DeclaredUser): string =>
  spec?.authentication?.type.startsWith('tls') ? `CN=${metadata.name}` : metadata.name

const listDeclaredAcls = (user: DeclaredUser): readonly AclBinding[] =>
  (user.spec?.authorization?.acls ?? []).flatMap(({ resource, operations, host = '*', type = 'allow' }) =>
    operations.map((operation) => ({
      resourceType: toSnakeCase(resource.type).toUpperCase(),
      resourceName: resource.name ?? 'kafka-cluster',
      patternType: resource.patternType === 'prefix' ? 'PREFIXED' : 'LITERAL',
      principal: `User:${getUsername(user)}`,
      host,
      operation: toSnakeCase(operation).toUpperCase(),
      permission: type.toUpperCase(),
    })),
  )

const applyAcls = async (admin: OperatorAdmin, users: readonly DeclaredUser[]): Promise<void> => {
  const [wanted, actual] = [users.flatMap(listDeclaredAcls), requireKnown(await admin.acls(newTimeout()))]
  const subtract = (all: readonly AclBinding[], others: readonly AclBinding[]) =>
    all.filter((acl) => !others.map(toAclKey).includes(toAclKey(acl)))
  const undeclared = subtract(actual, wanted).filter(({ principal }) => principal.startsWith('User:'))
  for (const acl of undeclared) log(`deleting ACL ${toAclKey(acl)}`)
  await admin.createAcls(subtract(wanted, actual), newTimeout())
  await admin.deleteAcls(undeclared, newTimeout())
}

const applyQuotas = async (admin: OperatorAdmin, client: ClusterClient, users: readonly DeclaredUser[]) => {
  const wanted = users.map((user) => ({
    entity: [{ type: 'user', name: getUsername(user) }],
    values: Object.fromEntries(Object.entries(user.spec?.quotas ?? {}).map(([key, rate]) => [toSnakeCase(key), rate])),
  }))
  const actual = requireKnown(await admin.quotas(newTimeout())).filter(
    ({ entity }) => entity.length === 1 && entity[0]?.type === 'user' && entity[0].name !== null,
  )
  const findValues = (all: readonly ClientQuota[], { entity }: ClientQuota) =>
    all.find((each) => each.entity[0]?.name === entity[0]?.name)?.values ?? {}
  const differs = (quota: ClientQuota) =>
    Object.entries(quota.values).some(([key, rate]) => findValues(actual, quota)[key] !== rate)
  await admin.alterQuotas(wanted.filter(differs), newTimeout())
  for (const quota of actual) {
    const keys = Object.keys(quota.values).flatMap((key) => (key in findValues(wanted, quota) ? [] : [{ key }]))
    const removal = [{ entity: quota.entity, keys }]
    if (keys.length > 0)
      await requestFromController(openControllerChannel(client), RemoveClientQuotas, removal, newTimeout())
  }
}

/** The content of the user's Secret. A stored password is kept, and a certificate that the clients' CA has signed. */
const issueLogin = async (admin: OperatorAdmin, cluster: string, user: DeclaredUser): Promise<TextMap | null> => {
  const [{ name }, type] = [user.metadata, user.spec?.authentication?.type]
  const stored = await readSecretData(name)
  if (type === 'tls') {
    const crt = (await readSecretData(`${cluster}-clients-ca-cert`))['ca.crt'] ?? ''
    const key = (await readSecretData(`${cluster}-clients-ca`))['ca.key'] ?? ''
    return { 'ca.crt': crt, ...keepOrIssueCertificate(stored, 'user', { commonName: name }, { crt, key }) }
  }
  if (type !== 'scram-sha-512') return null
  const password = stored['password'] ?? randomBytes(16).toString('hex')
  const exists = requireKnown(await admin.scramUsers(newTimeout())).some((each) => each.user === name)
  if (!exists || stored['password'] === undefined)
    await admin.setScramUser({ user: name, mechanism: 'SCRAM-SHA-512', iterations: 4096, password }, newTimeout())
  const module = 'org.apache.kafka.common.security.scram.ScramLoginModule'
  return { password, 'sasl.jaas.config': `${module} required username="${name}" password="${password}";` }
}

export const runUserOperator = async (cluster: string): Promise<void> => {
  const settings = await readKafkaSettings(cluster, 'user')
  const [admin, client] = [openKafka(settings), new ClusterClient(settings.bootstrap, settings)]
  const enqueue = createWorkQueue(async () => {
    const users = await listObjects<DeclaredUser>('KafkaUser', `strimzi.io/cluster=${cluster}`)
    await applyAcls(admin, users)
    await applyQuotas(admin, client, users)
    for (const user of users) {
      const [{ name }, login] = [user.metadata, await issueLogin(admin, cluster, user)]
      const labels = { 'strimzi.io/cluster': cluster, 'strimzi.io/kind': 'KafkaUser' }
      const metadata = { name, labels, ownerReferences: buildOwnerReferences(user) }
      if (login !== null) await ensureObject({ kind: 'Secret', metadata, data: encodeSecretData(login) })
      await writeStatus(user, { username: getUsername(user), secret: login ? name : undefined }, { type: 'Ready' })
    }
  })
  await watchChanges('KafkaUser', () => enqueue('users'))
  setInterval(() => enqueue('users'), FULL_RECONCILIATION_INTERVAL_MS)
}
