// Reads the Kubernetes objects that a backup saves of a Strimzi cluster: its custom resources, its volume claims, the
// ConfigMaps that the resources refer to, and, for an encrypted backup, its Secrets. Each Secret is read by name.
import type { V1Pod } from '@kubernetes/client-node'
import { compact, omitUndefined, unique } from '../../../collections.ts'
import { errorMessage, KdrError, onKdrError } from '../../../errors.ts'
import type { SavedDeployment } from '../../../model/rebuild.ts'
import { LAST_APPLIED_ANNOTATION } from '../../../model/rebuild.ts'
import { mapConcurrently } from '../../../ports/async.ts'
import type { SavedDeploymentAccess } from '../../../ports/platform.ts'
import type { KubeClient } from '../client.ts'
import { isKubeJsonObject, type KubeJsonObject, type KubeManifest, nullIfNotFound, readKubeObject } from '../objects.ts'
import { listResourcePage, listResources } from '../resources.ts'
import {
  listStrimziResources,
  STRIMZI_API_VERSIONS,
  STRIMZI_CLUSTER_LABEL,
  type StrimziKind,
  type StrimziResource,
} from './resources.ts'
import { KDR_MARK_ANNOTATION, MANAGED_ANNOTATION } from './topics.ts'

/** An object with the fields that a rebuild reads. */
export interface StrimziObject extends KubeManifest {
  readonly spec?: KubeJsonObject
  readonly data?: Readonly<Record<string, string>>
  readonly status?: StrimziResource['status'] & {
    readonly clusterId?: string
    readonly nodeIds?: readonly number[]
    readonly secret?: string
    readonly kafkaNodePools?: readonly { readonly name: string }[]
    readonly operatorLastSuccessfulVersion?: string
  }
}

export const toCoreObject = (kind: string, name: string): StrimziObject => ({
  apiVersion: 'v1',
  kind,
  metadata: { name },
})

export const formatObjectName = ({ kind, metadata }: KubeManifest): string => `${kind} ${metadata.name}`

/** Reads an object, or returns null if it does not exist. */
export const findObject = (client: KubeClient, object: KubeManifest, signal: AbortSignal) =>
  nullIfNotFound(readKubeObject<StrimziObject>(client, object, signal))

/**
 * Lists Strimzi resources in the oldest API version that is served, because v1 hides the fields that only v1beta2 has.
 */
export const listClusterObjects = (client: KubeClient, kind: StrimziKind, signal: AbortSignal, cluster?: string) =>
  listStrimziResources(client, kind, signal, cluster, STRIMZI_API_VERSIONS.toReversed()) as Promise<
    readonly StrimziObject[]
  >

export const listSavedObjects = ({ objects }: SavedDeployment, kind: string): readonly StrimziObject[] =>
  objects.filter((each) => each.kind === kind).map(({ manifest }) => manifest as StrimziObject)

/**
 * Returns whether a backup was taken in this namespace. If it has no saved Namespace, the broker addresses decide,
 * because those of Strimzi's internal listeners contain the namespace.
 */
export const isBackupOfNamespace = (namespace: string, brokers: readonly string[], saved?: SavedDeployment): boolean =>
  saved?.objects.some(({ kind, name }) => kind === 'Namespace' && name === namespace) === true ||
  brokers.some((address) => address.includes(`-kafka-brokers.${namespace}.svc`))

/**
 * Returns why kdr cannot rebuild this Kafka, or null if it can. It rebuilds only KRaft clusters. `zookeeper` may still
 * be in the spec after a migration, so the annotation is checked too.
 */
export const findUnbuildableShape = ({ metadata, spec }: StrimziObject): string | null =>
  spec?.['zookeeper'] === undefined || metadata.annotations?.['strimzi.io/kraft'] === 'enabled'
    ? null
    : `Kafka ${metadata.name} uses ZooKeeper, and kdr rebuilds only KRaft clusters under Strimzi`

/** Whether pools define the nodes. Only a Kafka with ZooKeeper can define them itself. */
export const usesNodePools = (kafka: StrimziObject): boolean =>
  findUnbuildableShape(kafka) === null || kafka.metadata.annotations?.['strimzi.io/node-pools'] === 'enabled'

/** Returns the two Secrets of a CA: first its key, then its certificate. */
export const listCaSecrets = (cluster: string, ca: 'cluster' | 'clients'): readonly StrimziObject[] =>
  ['', '-cert'].map((suffix) => toCoreObject('Secret', `${cluster}-${ca}-ca${suffix}`))

/** Returns the Secrets of a Kafka's two CAs. A CA of cert-manager has no Secret with a key: its issuer signs. */
const listKafkaCaSecrets = ({ metadata, spec }: StrimziObject): readonly StrimziObject[] =>
  (['cluster', 'clients'] as const).flatMap((ca) => {
    const type = (spec?.[`${ca}Ca`] as { readonly type?: string } | undefined)?.type
    return listCaSecrets(metadata.name, ca).slice(type === 'cert-manager' ? 1 : 0)
  })

/**
 * Returns a KafkaUser's Secret, if it has one. The name comes from its status, because the operator may add a prefix.
 */
export const listUserSecrets = ({ metadata, spec, status }: StrimziObject): readonly StrimziObject[] => {
  const type = (spec?.['authentication'] as { readonly type?: string } | undefined)?.type
  return type === undefined || type === 'tls-external' ? [] : [toCoreObject('Secret', status?.secret ?? metadata.name)]
}

/** The fields by which a resource refers to another object: the kind of that object, and the key of its name. */
const REFERENCE_FIELDS = new Map([
  ['secretKeyRef', ['Secret', 'name']],
  ['imagePullSecrets', ['Secret', 'name']],
  ['configMapKeyRef', ['ConfigMap', 'name']],
  ['configMap', ['ConfigMap', 'name']],
  ['persistentVolumeClaim', ['PersistentVolumeClaim', 'claimName']],
])

/**
 * Lists the objects that a spec refers to, such as the certificates of listeners, passwords, and the ConfigMaps for
 * metrics and logging. `field` is the name of the field that has `value`.
 */
const listReferencedObjects = (value: unknown, field = ''): readonly StrimziObject[] => {
  if (Array.isArray(value)) return value.flatMap((each) => listReferencedObjects(each, field))
  if (!isKubeJsonObject(value) || field === 'config') return []
  // In any other field, `secretName` names a Secret.
  const [kind = 'Secret', key = 'secretName'] = REFERENCE_FIELDS.get(field) ?? []
  const name = value[key]
  if (typeof name === 'string') return [toCoreObject(kind, name)]
  return Object.entries(value).flatMap(([inner, each]) => listReferencedObjects(each, inner))
}

/**
 * Returns the objects that a resource refers to. A name with a placeholder, as in `templatedVolumes`, stands for one
 * object for each node of the pool or cluster.
 */
const listNodeReferences = (owner: StrimziObject, resources: readonly StrimziObject[]): readonly StrimziObject[] => {
  const nodes = resources.flatMap((pool) => {
    const cluster = pool.metadata.labels?.[STRIMZI_CLUSTER_LABEL]
    const ids =
      pool === owner || (owner.kind === 'Kafka' && cluster === owner.metadata.name) ? pool.status?.nodeIds : []
    return (ids ?? []).map((id) => ({ id: `${id}`, pod: `${cluster}-${pool.metadata.name}-${id}` }))
  })
  return listReferencedObjects(owner.spec).flatMap(({ kind, metadata: { name } }) => {
    const expanded = nodes.map(({ id, pod }) => name.replaceAll('{nodeId}', id).replaceAll('{nodePodName}', pod))
    return (name.includes('{') ? expanded : [name]).map((each) => toCoreObject(kind, each))
  })
}

const uniqueObjects = (objects: readonly StrimziObject[]): readonly StrimziObject[] => [
  ...new Map(objects.map((each) => [formatObjectName(each), each])).values(),
]

/**
 * Matches annotations that request a one-time action, or belong to a recovery. A rebuilt cluster must not inherit them.
 */
const TRANSIENT_ANNOTATION_PATTERN = /^(?:kdr\.dev\/|strimzi\.io\/(?:force-|manual-rolling-update|next-node-ids))/

/**
 * Returns an object as the backup saves it. Fields that change by themselves are left out, so that an idle cluster
 * needs no new backup. The uid is kept, so that kdr can recognise a recreated Kafka.
 */
const toSavedManifest = ({ metadata, status, ...rest }: StrimziObject): StrimziObject => {
  const { name, uid, labels } = metadata
  // If kdr has made a topic unmanaged for a restore, it is saved as managed.
  const isMarked = metadata.annotations?.[KDR_MARK_ANNOTATION] !== undefined
  const annotations = Object.entries(metadata.annotations ?? {}).filter(
    ([key]) => !TRANSIENT_ANNOTATION_PATTERN.test(key) && !(isMarked && key === MANAGED_ANNOTATION),
  )
  const { clusterId, nodeIds, secret } = status ?? {}
  return {
    ...rest,
    metadata: { name, ...omitUndefined({ uid, labels }), annotations: Object.fromEntries(annotations) },
    status: omitUndefined({ clusterId, nodeIds, secret }),
  }
}

const SECRET_NAME_PATTERN =
  /(?:passw(?:or)?d|passphrase|secret|token|credentials|(?:access|api|account|private).?key)$/i
const JAAS_SECRET_PATTERN = /(?:password|secret)\s*=\s*"?[^"$\s]/i
const SETTINGS_FIELDS = ['config', 'listenerConfig']

/** Returns whether a setting has a secret as its value. A value of the form `${…}` only refers to one. */
const isInlineSecret = (name: string, value: unknown): boolean =>
  typeof value === 'string' &&
  (JAAS_SECRET_PATTERN.test(value) || (SECRET_NAME_PATTERN.test(name) && !/^(?:\$\{.*|true|false|)$/.test(value)))

/**
 * Removes the secrets that a spec has in its settings or variables, as for tiered storage, and adds their names to
 * `omittedNames`.
 */
const omitInlineSecrets = (resource: StrimziObject, omittedNames: string[]): StrimziObject => {
  const countBefore = omittedNames.length

  const keeps = (name: string, value: unknown): boolean => {
    const isSecret = isInlineSecret(name, value)
    if (isSecret) omittedNames.push(name)
    return !isSecret
  }

  const spec = JSON.parse(JSON.stringify(resource.spec ?? {}), (field, value) => {
    if (field === 'env' && Array.isArray(value)) return value.filter((each) => keeps(each.name, each.value))
    if (!SETTINGS_FIELDS.includes(field) || !isKubeJsonObject(value)) return value
    return Object.fromEntries(Object.entries(value).filter(([name, each]) => keeps(name, each)))
  })

  if (omittedNames.length === countBefore) return resource
  // kubectl's annotation has a copy of the whole spec, with the secrets.
  const { [LAST_APPLIED_ANNOTATION]: _, ...annotations } = resource.metadata.annotations ?? {}
  return { ...resource, metadata: { ...resource.metadata, annotations }, spec }
}

/** Returns the Kafka resource that has this cluster id. Throws `not-found`. */
const findOwnKafka = async (client: KubeClient, clusterId: string | null, signal: AbortSignal) => {
  const kafkas = await listClusterObjects(client, 'Kafka', signal)
  const matching = kafkas.find(({ status }) => status?.clusterId === clusterId)
  // Strimzi writes the id only at the end of its first reconciliation, so a single Kafka without an id counts too.
  const [onlyWithoutId] = kafkas.length === 1 ? kafkas.filter(({ status }) => status?.clusterId === undefined) : []
  if (matching !== undefined) return matching
  if (onlyWithoutId !== undefined)
    return { ...onlyWithoutId, status: omitUndefined({ clusterId: clusterId ?? undefined }) }
  throw new KdrError(`no Kafka resource of namespace ${client.namespace} has the cluster id ${clusterId}`, {
    code: 'not-found',
  })
}

/**
 * Returns the objects that a backup reads by name: the Secrets of the CAs and users (`logins`), and the objects that
 * the resources refer to. `isIncluded` says whether the backup includes such an object.
 */
const listNamedObjects = (resources: readonly StrimziObject[], encrypted: boolean) => ({
  logins: resources.flatMap((each) => (each.kind === 'Kafka' ? listKafkaCaSecrets(each) : listUserSecrets(each))),
  referenced: uniqueObjects(resources.flatMap((each) => listNodeReferences(each, resources))),
  isIncluded: ({ kind }: StrimziObject) => kind === 'ConfigMap' || (kind === 'Secret' && encrypted),
})

/** Returns the permissions that a backup needs, for the Role of the pods that make backups. */
export const listBackupReads = async (client: KubeClient, encrypted: boolean, signal: AbortSignal) => {
  const kinds = ['Kafka', 'KafkaNodePool', 'KafkaUser'] as const
  const resources = (await Promise.all(kinds.map((kind) => listClusterObjects(client, kind, signal)))).flat()
  if (resources.length === 0) return []
  const { logins, referenced, isIncluded } = listNamedObjects(resources, encrypted)
  return [
    ...[...kinds, 'KafkaTopic'].map((kind) => ({ verb: 'list', resource: `${kind.toLowerCase()}s.kafka.strimzi.io` })),
    ...[...logins, ...referenced]
      .filter(isIncluded)
      .map(({ kind, metadata: { name } }) => ({ verb: 'get', resource: `${kind.toLowerCase()}s`, name })),
  ]
}

const PARALLEL_STRIMZI_READS = 8
const MAX_NAMES_SHOWN = 5

const formatObjectNames = (objects: readonly StrimziObject[]): string => {
  const more = objects.length > MAX_NAMES_SHOWN ? ` and ${objects.length - MAX_NAMES_SHOWN} more` : ''
  return `${objects.slice(0, MAX_NAMES_SHOWN).map(formatObjectName).join(', ')}${more}`
}

const NEW_LOGINS = 'clients will need new certificates and passwords after a rebuild'
const CREATE_BY_HAND = 'create them before a rebuild'

/**
 * Describes the KafkaTopics and KafkaUsers in other namespaces, which a backup lacks because a rebuild covers only one.
 */
const listWatchedElsewhere = ({ spec }: StrimziObject, namespace: string): readonly string[] => {
  const operators = spec?.['entityOperator'] as Record<string, { readonly watchedNamespace?: string }> | undefined
  return Object.entries({ topicOperator: 'KafkaTopics', userOperator: 'KafkaUsers' }).flatMap(([operator, kinds]) => {
    const watched = operators?.[operator]?.watchedNamespace ?? namespace
    return watched === namespace ? [] : [`the ${kinds} of namespace ${watched}; if they are lost too, apply them again`]
  })
}

/** Describes the pools of these pods that the backup lacks. A pod's name is `<cluster>-<pool>-<node id>`. */
const describeLackingPools = (kafka: StrimziObject, pools: readonly StrimziObject[], pods: readonly V1Pod[]) => {
  const getPool = ({ metadata }: V1Pod) => metadata?.name?.slice(kafka.metadata.name.length + 1).replace(/-\d+$/, '')
  const lacking = unique(pods.map(getPool)).filter((name) => pools.every(({ metadata }) => metadata.name !== name))
  return (
    usesNodePools(kafka) &&
    lacking.length > 0 &&
    `KafkaNodePool ${lacking.join(', ')}, which was deleted while its nodes ran; rebuild from an earlier backup`
  )
}

/**
 * Returns the objects to save, and in `lacks` what could not be saved. Returns null if the namespace has no Strimzi
 * pods. Throws the errors of `KubeClient.call` if it cannot read the Kafka or its node pools.
 */
export const saveStrimziDeployment = async (
  client: KubeClient,
  { getId, encrypted }: Parameters<SavedDeploymentAccess['read']>[0],
  signal: AbortSignal,
): Promise<SavedDeployment | null> => {
  const pods = await listResourcePage(client, 'pods', signal, { labelSelector: 'strimzi.io/kind=Kafka' })
  if (pods.items.length === 0) return null
  const kafka = await findOwnKafka(client, await getId(), signal)

  const { name } = kafka.metadata
  const lacks: string[] = []

  const listOrReportLack = (kind: StrimziKind) =>
    listClusterObjects(client, kind, signal, name).catch(
      onKdrError(signal, (error) => {
        lacks.push(`the ${kind} resources; apply them after a rebuild: ${errorMessage(error)}`)
        return []
      }),
    )

  const readOrReportLack = async (wanted: readonly StrimziObject[], consequence: string) => {
    // Each result is the object, or the text of the error that reading it gave.
    const results = await mapConcurrently(wanted, PARALLEL_STRIMZI_READS, (each) =>
      readKubeObject<StrimziObject>(client, each, signal).catch(onKdrError(signal, errorMessage)),
    )
    const failed = wanted.filter((_, at) => typeof results[at] === 'string')
    if (failed.length > 0)
      lacks.push(`${formatObjectNames(failed)}; ${consequence}: ${results.find((each) => typeof each === 'string')}`)
    return results.filter((each) => typeof each !== 'string')
  }

  const pools = await listClusterObjects(client, 'KafkaNodePool', signal, name)
  const [topics, users] = [await listOrReportLack('KafkaTopic'), await listOrReportLack('KafkaUser')]
  const labelSelector = `${STRIMZI_CLUSTER_LABEL}=${name},strimzi.io/name=${name}-kafka`
  const claims = await listResources(client, 'persistentvolumeclaims', signal, { labelSelector })
  const nodePods = await listResources(client, 'pods', signal, { labelSelector })
  const { logins, referenced, isIncluded } = listNamedObjects([kafka, ...pools, ...users], encrypted)

  const omittedObjects = referenced.filter((each) => !isIncluded(each))
  const secrets: string[] = []
  const specs = [kafka, ...pools].map((each) => (encrypted ? each : omitInlineSecrets(each, secrets)))
  const unbuildable = findUnbuildableShape(kafka)
  lacks.push(
    ...compact([
      unbuildable !== null && `what a rebuild needs: ${unbuildable}; keep your own copy of the resources`,
      describeLackingPools(kafka, pools, nodePods),
      !encrypted && `the Secrets of the CAs and users, because it is not encrypted; ${NEW_LOGINS}`,
      omittedObjects.length > 0 &&
        `${formatObjectNames(omittedObjects)}, which the resources refer to; ${CREATE_BY_HAND}`,
      secrets.length > 0 &&
        `${secrets.join(', ')} in the resources, because it is not encrypted; add these values again during a rebuild`,
      ...listWatchedElsewhere(kafka, client.namespace),
    ]),
  )

  const objects = [
    ...(await readOrReportLack(
      [toCoreObject('Namespace', client.namespace)],
      'a rebuild creates it without its labels',
    )),
    ...specs,
    ...topics,
    ...users,
    ...(await readOrReportLack(logins.filter(isIncluded), NEW_LOGINS)),
    ...(await readOrReportLack(referenced.filter(isIncluded), CREATE_BY_HAND)),
    ...claims.map(({ metadata, spec }) => ({
      ...toCoreObject('PersistentVolumeClaim', ''),
      metadata: { name: metadata?.name ?? '', labels: metadata?.labels ?? {} },
      spec: { ...spec },
    })),
  ]

  return {
    objects: uniqueObjects(objects).map((each) => ({
      kind: each.kind,
      name: each.metadata.name,
      manifest: toSavedManifest(each),
    })),
    lacks,
  }
}
