// Lists the nodes of a Strimzi Kafka resource, including those without a pod. The sources are its StrimziPodSets, its
// node pools and its volume claims.
import type {
  V1Container,
  V1Deployment,
  V1EnvVar,
  V1PersistentVolumeClaim,
  V1Pod,
  V1PodSpec,
} from '@kubernetes/client-node'
import { compact, compareNames, omitUndefined, parseJsonObject, pick, unique } from '../../../collections.ts'
import type { Known } from '../../../model/known.ts'
import { parsePodOrdinal } from '../../../model/node.ts'
import { findMainContainer, getPodName, type PodWaitReason } from '../read/pods.ts'
import { findByName, listVisibleObjects } from '../resources.ts'
import { isPauseRequested } from './pause.ts'
import { STRIMZI_CLUSTER_LABEL, type StrimziResource } from './resources.ts'

export interface StrimziVolume {
  readonly id?: number
  readonly type?: string
  readonly size?: string
  readonly class?: string
  readonly volumeAttributesClass?: string
  readonly selector?: Readonly<Record<string, string>>
  readonly kraftMetadata?: string
}

interface StrimziStorage extends StrimziVolume {
  readonly volumes?: readonly StrimziVolume[]
}

interface StrimziTemplate {
  readonly pod?: Partial<V1PodSpec>
  readonly persistentVolumeClaim?: { readonly metadata?: { readonly annotations?: Readonly<Record<string, string>> } }
  readonly kafkaContainer?: Partial<V1Container>
}

export type StrimziPodSet = StrimziResource<{ readonly pods?: readonly V1Pod[] }>
export type StrimziNodePool = StrimziResource<
  { readonly roles?: readonly string[]; readonly storage?: StrimziStorage; readonly template?: StrimziTemplate },
  { readonly nodeIds?: readonly number[] }
>
type ConfiguredKafka = StrimziResource<{
  readonly kafka?: {
    readonly config?: Readonly<Record<string, unknown>>
    readonly image?: string
    readonly version?: string
    readonly template?: StrimziTemplate
  }
  readonly cruiseControl?: { readonly config?: Readonly<Record<string, unknown>> }
}>

export interface StrimziSnapshot {
  readonly kafkas: Known<readonly ConfiguredKafka[]>
  readonly pools: Known<readonly StrimziNodePool[]>
  readonly podSets: Known<readonly StrimziPodSet[]>
  /** The Cluster Operators that watch this namespace, as far as kdr may see them. */
  readonly operators: readonly V1Deployment[]
}

/** What is known of the nodes of one pool. Each resource is undefined if it is gone, or kdr may not read it. */
interface PoolObjects {
  /** The name of its StrimziPodSet, with which the names of its pods begin. */
  readonly setName: string
  readonly labels: Readonly<Record<string, string>>
  readonly kafka: ConfiguredKafka | undefined
  readonly pool: StrimziNodePool | undefined
  readonly podSet: StrimziPodSet | undefined
}

export interface StrimziNode extends PoolObjects {
  readonly name: string
  /** The pod as the operator creates it. If no pod set has it, only what kdr needs to read and mount its volumes. */
  readonly template: V1Pod
  /**
   * `listed` in its pod set; `saved`: kdr took it out and kept its entry; `unlisted`: only its pool has it;
   * `unproven`: only a pod or a volume claim names it, which an old scale-down may have left behind.
   */
  readonly listing: 'listed' | 'saved' | 'unlisted' | 'unproven'
}

export const POOL_LABEL = 'strimzi.io/pool-name'
/**
 * The annotation of a pod set in which kdr keeps the entries that it took out, with the generation after that change.
 */
export const HELD_PODS_ANNOTATION = 'kdr.dev/held-pods'
const DATA_ROOT = '/var/lib/kafka'

export const isStrimziKafkaObject = ({ metadata }: Pick<V1Pod, 'metadata'>): boolean =>
  metadata?.labels?.['strimzi.io/kind'] === 'Kafka' && metadata.labels[STRIMZI_CLUSTER_LABEL] !== undefined

/** Parses the JSON in an annotation of a pod set. Returns null if it is missing or damaged. */
const parseAnnotation = (podSet: StrimziPodSet | undefined, key: string) => {
  try {
    return parseJsonObject(Buffer.from(podSet?.metadata.annotations?.[key] ?? 'null'))
  } catch {
    return null
  }
}

/**
 * Returns the entries that kdr took out of a pod set. If anyone else has changed the pod set since, they may be
 * outdated, and the list is empty.
 */
export const listSavedPods = (podSet: StrimziPodSet | undefined): readonly V1Pod[] => {
  const saved = parseAnnotation(podSet, HELD_PODS_ANNOTATION)
  const pods = saved?.['generation'] === podSet?.metadata.generation ? saved?.['pods'] : []
  return Array.isArray(pods) ? pods : []
}

/** Returns a pool's persistent volumes by their names in a pod. The claim of each is named `<volume>-<pod>`. */
export const listPoolVolumes = ({ pool, podSet }: Pick<PoolObjects, 'pool' | 'podSet'>) => {
  const stored = parseAnnotation(podSet, 'strimzi.io/storage') as StrimziStorage | null
  const storage = pool?.spec?.storage ?? stored ?? {}
  const named = storage.volumes?.map((volume) => [`data-${volume.id}`, volume] as const) ?? [['data', storage] as const]
  return new Map<string, StrimziVolume>(named.filter(([, { type }]) => type === 'persistent-claim'))
}

/** Returns the volume and the pod in the name of a claim of this pod set, as a list of one. Otherwise it is empty. */
const parseClaimName = ({ metadata }: V1PersistentVolumeClaim, setName: string) => {
  const [, volume = '', pod = ''] = /^(data(?:-\d+)?)-(.+-\d+)$/.exec(metadata?.name ?? '') ?? []
  return pod === `${setName}-${parsePodOrdinal(pod)}` ? [{ volume, pod }] : []
}

export const isPoolClaim = ({ setName }: StrimziNode, name: string): boolean =>
  parseClaimName({ metadata: { name } }, setName).length > 0

/**
 * Returns the operator's Kafka images by version. Its variable has a line `VERSION=IMAGE` for each, the newest last.
 */
export const listKafkaImages = (operators: readonly V1Deployment[]): ReadonlyMap<string, string> => {
  const variables = operators
    .flatMap(({ spec }) => spec?.template.spec?.containers ?? [])
    .flatMap(({ env = [] }) => env)
  const lines = variables.flatMap(({ name, value }) => (name === 'STRIMZI_KAFKA_IMAGES' ? [value] : [])).join('\n')
  return new Map(
    Array.from(lines.matchAll(/([^\s,=]+)=([^\s,]+)/g), ([, version = '', image = '']) => [version, image]),
  )
}

const findKafkaImage = ({ kafka }: PoolObjects, { operators }: StrimziSnapshot): string | undefined => {
  const { image, version = '' } = kafka?.spec?.kafka ?? {}
  const images = listKafkaImages(operators)
  return image ?? images.get(version) ?? [...images.values()].at(-1)
}

/**
 * Builds a pod spec from the Kafka resource and its pool, for a cluster of which no node's pod is left. `relative` is
 * another pod of the cluster, such as the entity operator. It only supplies defaults, because it may have another user,
 * and an image without the tools that read a disk.
 */
const buildDeclaredPod = (objects: PoolObjects, strimzi: StrimziSnapshot, relative?: V1Pod): V1Pod => {
  const { pod, kafkaContainer } = { ...objects.kafka?.spec?.kafka?.template, ...objects.pool?.spec?.template }
  const image = findKafkaImage(objects, strimzi)
  const container = { name: 'kafka', ...findMainContainer(relative?.spec), ...omitUndefined({ image }) }
  const spec = pick(pod ?? {}, ['securityContext', 'tolerations', 'imagePullSecrets'])
  const security = pick(kafkaContainer ?? {}, ['securityContext'])
  return { spec: { ...relative?.spec, ...spec, containers: [{ ...container, ...security }] } }
}

/** Builds a pod template for a node that no pod set has. It takes its image, user and scheduling rules from `donor`. */
const buildTemplate = (name: string, objects: PoolObjects, volumes: readonly string[], donor: V1Pod): V1Pod => {
  const roles = objects.pool?.spec?.roles
  const roleLabels = ['broker', 'controller'].map((role) => [`strimzi.io/${role}-role`, `${roles?.includes(role)}`])
  const container: V1Container = {
    ...findMainContainer(donor.spec),
    name: 'kafka',
    volumeMounts: volumes.map((volume) => ({ name: volume, mountPath: `${DATA_ROOT}/${volume}` })),
  }

  return {
    metadata: { name, labels: { ...objects.labels, ...(roles && Object.fromEntries(roleLabels)) } },
    spec: {
      ...donor.spec,
      subdomain: `${objects.labels[STRIMZI_CLUSTER_LABEL]}-kafka-brokers`,
      containers: [container],
      volumes: volumes.map((volume) => ({ name: volume, persistentVolumeClaim: { claimName: `${volume}-${name}` } })),
    },
  }
}

const getPodSetName = ({ metadata }: V1Pod): string | undefined =>
  metadata?.ownerReferences?.find(({ kind }) => kind === 'StrimziPodSet')?.name

const getPoolSetName = ({ metadata }: StrimziNodePool): string =>
  `${metadata.labels?.[STRIMZI_CLUSTER_LABEL]}-${metadata.name}`

interface NamespaceObjects {
  readonly pods: readonly V1Pod[]
  readonly claims: Known<readonly V1PersistentVolumeClaim[]>
  readonly strimzi?: StrimziSnapshot
}

/**
 * Lists the nodes of one pool: those in its pod set, those that kdr took out, those with a pod, and those that the pool
 * names. If the pool is not known, its volume claims name the nodes instead.
 */
const listPoolNodes = (setName: string, snapshot: Required<NamespaceObjects>): readonly StrimziNode[] => {
  const { kafkas, pools, podSets } = snapshot.strimzi
  const podSet = findByName(podSets, setName)
  const pool = listVisibleObjects(pools).find((each) => getPoolSetName(each) === setName)
  const [listed, saved] = [podSet?.spec?.pods ?? [], listSavedPods(podSet)]
  const pods = snapshot.pods.filter((pod) => getPodSetName(pod) === setName)

  const [samplePod] = [...listed, ...saved, ...pods]
  const cluster = (samplePod ?? podSet ?? pool)?.metadata?.labels?.[STRIMZI_CLUSTER_LABEL] ?? ''
  const labels = samplePod?.metadata?.labels ?? {
    'strimzi.io/kind': 'Kafka',
    'strimzi.io/name': `${cluster}-kafka`,
    [STRIMZI_CLUSTER_LABEL]: cluster,
    ...podSet?.metadata.labels,
  }

  const objects = { setName, labels, kafka: findByName(kafkas, cluster), pool, podSet }
  const claims = listVisibleObjects(snapshot.claims).flatMap((claim) => parseClaimName(claim, setName))
  const namesInPool = pool?.status?.nodeIds?.map((id) => `${setName}-${id}`)

  const relatives = snapshot.pods.filter(({ metadata }) => metadata?.labels?.[STRIMZI_CLUSTER_LABEL] === cluster)
  // The donor is the pod from which a node that has neither an entry nor a pod gets its image, user and scheduling
  // rules.
  const donor = samplePod ?? relatives.find(getPodSetName) ?? buildDeclaredPod(objects, snapshot.strimzi, relatives[0])

  const toNode = (name: string): StrimziNode => {
    const find = (all: readonly V1Pod[]) => all.find((pod) => getPodName(pod) === name)
    const entry = find(listed) ?? find(saved)
    if (entry !== undefined) return { ...objects, name, template: entry, listing: find(listed) ? 'listed' : 'saved' }

    const claimedVolumes = claims.filter(({ pod }) => pod === name).map(({ volume }) => volume)
    const declaredVolumes = [...listPoolVolumes(objects).keys()]
    const template =
      find(pods) ?? buildTemplate(name, objects, declaredVolumes.length > 0 ? declaredVolumes : claimedVolumes, donor)
    return { ...objects, name, template, listing: namesInPool?.includes(name) ? 'unlisted' : 'unproven' }
  }

  const names = [...[...listed, ...saved, ...pods].map(getPodName), ...(namesInPool ?? claims.map(({ pod }) => pod))]
  return unique(names).map(toNode)
}

export const listStrimziNodes = ({ pods, claims, strimzi }: NamespaceObjects): readonly StrimziNode[] => {
  if (strimzi === undefined) return []
  const setNames = compact([
    ...listVisibleObjects(strimzi.podSets).map((podSet) => isStrimziKafkaObject(podSet) && podSet.metadata.name),
    ...listVisibleObjects(strimzi.pools).map((pool) => pool.status?.nodeIds !== undefined && getPoolSetName(pool)),
    ...pods.filter(isStrimziKafkaObject).map(getPodSetName),
  ])
  return unique(setNames).flatMap((setName) => listPoolNodes(setName, { pods, claims, strimzi }))
}

/**
 * Returns whether a node is kept stopped: it is not in its pod set, and the Kafka is paused, so Strimzi will not add
 * it.
 */
export const isHeldDown = ({ kafka, listing }: StrimziNode): boolean =>
  kafka !== undefined && isPauseRequested(kafka) && (listing === 'saved' || listing === 'unlisted')

/** Explains why a node has no pod. `ScaledDown` means that it stays away, and `NotCreated` that it should exist. */
export const describeMissingPod = (node: StrimziNode): PodWaitReason => {
  const { name, setName, kafka, podSet, listing } = node
  const podSetText = `StrimziPodSet ${setName}`
  if (listing === 'unproven')
    return { reason: 'ScaledDown', message: `${name} has volume claims but no pod, and kdr sees no node pool with it` }
  if (isHeldDown(node))
    return {
      reason: 'ScaledDown',
      message: `${name} is not in ${podSetText}, and Kafka ${kafka?.metadata.name} is paused`,
    }
  if (listing !== 'listed')
    return { reason: 'NotCreated', message: `Strimzi has not put ${name} back into ${podSetText}` }

  const error = podSet?.status?.conditions?.find(({ type }) => type === 'Error')?.message
  const cause = error === undefined ? '' : `; FailedCreate: ${error}`
  return {
    reason: 'NotCreated',
    message: `${podSetText} has ${name}, but Strimzi has not created its pod${cause}`,
    isRefused: error !== undefined,
  }
}

/** The settings that kdr takes unchanged from the `config` of the Kafka resource. */
const FORWARDED_SETTINGS = ['unclean.leader.election.enable', 'min.insync.replicas', 'broker.session.timeout.ms']

const formatVoters = ({ kafka }: StrimziNode, nodes: readonly StrimziNode[]): string =>
  nodes
    .filter((node) => node.kafka === kafka && node.listing !== 'unproven')
    .filter(({ template }) => template.metadata?.labels?.['strimzi.io/controller-role'] === 'true')
    .map(({ name, template }) => `${parsePodOrdinal(name)}@${name}.${template.spec?.subdomain}:9090`)
    .sort()
    .join(',')

/**
 * Returns the container with the node's settings added as the KAFKA_ variables of other images, where kdr looks for
 * them. Strimzi itself keeps them in a ConfigMap, and derives them from its resources by the same fixed rules.
 */
export const withSettingsAsEnv = (container: V1Container, node: StrimziNode, nodes: readonly StrimziNode[]) => {
  const { name, kafka, listing, labels } = node
  if (kafka === undefined || listing === 'unproven' || labels['strimzi.io/name']?.endsWith('-zookeeper'))
    return container

  const id = parsePodOrdinal(name)
  const toLogDir = (volume: string) => `${DATA_ROOT}/${volume}/kafka-log${id}`
  const volumes = (container.volumeMounts ?? [])
    .filter((mount) => mount.mountPath === `${DATA_ROOT}/${mount.name}`)
    .map((mount) => mount.name)
    .sort(compareNames)
  // The metadata log is on the volume that is marked for it, or else on the one with the lowest id.
  const metadataVolume =
    [...listPoolVolumes(node)].find(([, volume]) => volume.kraftMetadata === 'shared')?.[0] ?? volumes[0]
  const settings = {
    'node.id': id,
    'log.dirs': volumes.map(toLogDir).join(','),
    'metadata.log.dir': metadataVolume && toLogDir(metadataVolume),
    'controller.quorum.voters': formatVoters(node, nodes),
    ...Object.fromEntries(FORWARDED_SETTINGS.map((key) => [key, kafka.spec?.kafka?.config?.[key]])),
  }

  const env = Object.entries(settings).flatMap(([key, value]): V1EnvVar[] =>
    value === undefined || value === ''
      ? []
      : [{ name: `KAFKA_${key.toUpperCase().replaceAll('.', '_')}`, value: `${value}` }],
  )
  return { ...container, env: [...(container.env ?? []), ...env] }
}
