// Decides which pods are nodes of the Kafka cluster. It parses label selectors, derives each pod's roles from them, and
// builds the roster: the list of all pods that the cluster should have, including those that are missing.

import type {
  V1Container,
  V1Deployment,
  V1LabelSelector,
  V1PersistentVolume,
  V1Pod,
  V1StatefulSet,
} from '@kubernetes/client-node'
import { compareNames } from '../../../collections.ts'
import { KdrError } from '../../../errors.ts'
import { known } from '../../../model/known.ts'
import type { ClusterNode, NodeIdentification, NodeRole, PodSelectors, SavedNode } from '../../../model/node.ts'
import { formatDuration, hours } from '../../../units.ts'
import { hasKafkaRole, type NodeEnvironment } from '../../nodes/environment.ts'
import { identifyNode, type NodeIdentity } from '../../nodes/identify.ts'
import { getDeclaredReplicas, type KubeManifest } from '../objects.ts'
import { getControllerRef, listVisibleObjects } from '../resources.ts'
import { describeMissingPod, listStrimziNodes, type StrimziNode, withSettingsAsEnv } from '../strimzi/pod-sets.ts'
import { computeMinReadyLeft, getMinReadyDelay } from './min-ready.ts'
import { findMainContainer, getMainContainer, getPodName, hasPodEnded, isPodReady, type PodWaitReason } from './pods.ts'
import type { KubeSnapshot } from './snapshot.ts'

export type KubeLabels = Readonly<Record<string, string>>

interface LabelRequirement {
  readonly key: string
  readonly operator: 'in' | 'not-in' | 'exists' | 'absent'
  readonly values: readonly string[]
}

/**
 * A parsed label selector. kdr finds nodes, and the pods that a PodDisruptionBudget covers, by labels and never by
 * name.
 */
type LabelSelector = readonly LabelRequirement[]

const LABEL_KEY_SOURCE = String.raw`[A-Za-z0-9][\w./-]*`
const SET_PATTERN = new RegExp(String.raw`^(${LABEL_KEY_SOURCE})\s+(in|notin)\s+\(([^()]*)\)$`)
const EQUALITY_PATTERN = new RegExp(String.raw`^(${LABEL_KEY_SOURCE})\s*(==|=|!=)\s*([\w.-]*)$`)
const PRESENCE_PATTERN = new RegExp(String.raw`^(!?)\s*(${LABEL_KEY_SOURCE})$`)

const parseRequirement = (text: string): LabelRequirement | null => {
  const [, setKey, word, list] = SET_PATTERN.exec(text) ?? []
  if (setKey !== undefined)
    return {
      key: setKey,
      operator: word === 'in' ? 'in' : 'not-in',
      values: (list ?? '').split(',').map((value) => value.trim()),
    }
  const [, key, sign, value] = EQUALITY_PATTERN.exec(text) ?? []
  if (key !== undefined) return { key, operator: sign === '!=' ? 'not-in' : 'in', values: [value ?? ''] }
  const [, negation, presenceKey] = PRESENCE_PATTERN.exec(text) ?? []
  return presenceKey === undefined
    ? null
    : { key: presenceKey, operator: negation === '!' ? 'absent' : 'exists', values: [] }
}

/** Parses a selector such as `app=kafka,tier in (a, b),!canary`. Throws the usage error `bad-selector`. */
export const parseLabelSelector = (text: string): LabelSelector => {
  // Splits at each comma that is not inside parentheses.
  const parts = text.split(/,(?![^(]*\))/).map((part) => part.trim())
  return parts.map((part) => {
    const requirement = parseRequirement(part)
    if (requirement !== null) return requirement
    throw new KdrError(`"${text}" is not a label selector`, {
      code: 'bad-selector',
      exit: 'usage',
      hint: 'write it as for kubectl get pods -l, for example app=kafka',
    })
  })
}

export const formatLabelSelector = (labels: KubeLabels): string =>
  Array.from(Object.entries(labels), ([key, value]) => `${key}=${value}`).join(',')

const meetsRequirement = (labels: KubeLabels, { key, operator, values }: LabelRequirement): boolean => {
  const value = labels[key]
  if (operator === 'exists') return value !== undefined
  if (operator === 'absent') return value === undefined
  if (operator === 'in') return value !== undefined && values.includes(value)
  // As in Kubernetes, `!=` and `notin` also match an object without the label.
  return value === undefined || !values.includes(value)
}

export const matchesSelector = (labels: KubeLabels, selector: LabelSelector): boolean =>
  selector.every((requirement) => meetsRequirement(labels, requirement))

const SELECTOR_OPERATORS: Readonly<Record<string, LabelRequirement['operator']>> = {
  In: 'in',
  NotIn: 'not-in',
  Exists: 'exists',
  DoesNotExist: 'absent',
}

/** Matches an object's own selector. In policy/v1, an empty selector matches everything, a missing one nothing. */
export const matchesObjectSelector = (selector: V1LabelSelector | undefined, labels: KubeLabels): boolean => {
  if (selector === undefined) return false
  const fromLabels = Object.entries(selector.matchLabels ?? {}).map(
    ([key, value]): LabelRequirement => ({ key, operator: 'in', values: [value] }),
  )
  const fromExpressions = (selector.matchExpressions ?? []).map(
    ({ key, operator, values }): LabelRequirement => ({
      key,
      operator: SELECTOR_OPERATORS[operator] ?? 'exists',
      values: values ?? [],
    }),
  )
  return matchesSelector(labels, [...fromLabels, ...fromExpressions])
}

// The code below derives a pod's roles from its labels and its container's environment. A name that contains "kafka"
// gives no role.

/** The rules by which kdr recognises the nodes of one cluster. `identified` and `toSave` are filled while it reads. */
export interface RoleSelectors {
  readonly roles: readonly (readonly [NodeRole, LabelSelector])[]
  /** The releases that make up the cluster, if the user has chosen among several clusters in the namespace. */
  readonly releases: readonly string[] | undefined
  /** The roles whose selector the configuration names. */
  readonly configured: readonly string[]
  /** The nodes' workloads whose labels match no selector. `identifyWorkloads` finds and adds them. */
  readonly identified: { readonly selector: V1LabelSelector | undefined; readonly identity: NodeIdentity }[]
  /** What a backup must record about those workloads, by name. The value is null if the manifest is enough. */
  readonly toSave: Map<string, SavedNode | null>
  /** Reads the nodes that an earlier kdr has saved in the backup store. It never rejects. */
  readonly readSavedNodes: () => Promise<readonly SavedNode[]>
  /** Returns the objects of the deployment, or none if its files cannot be read. */
  readonly readManifests: () => readonly KubeManifest[]
}

/** The labels that name a release. Older charts use the last one. */
const RELEASE_LABELS = ['strimzi.io/cluster', 'app.kubernetes.io/instance', 'release']

export const getReleaseName = (labels: KubeLabels): string | undefined =>
  RELEASE_LABELS.map((key) => labels[key]).find(Boolean)

/**
 * Labels of kdr's own manifests, of Confluent for Kubernetes (platform.confluent.io/type) and its older
 * charts (app=cp-…), and of the Bitnami charts.
 */
const DEFAULT_SELECTORS: Readonly<Record<NodeRole, readonly string[]>> = {
  broker: [
    'app=kafka',
    'platform.confluent.io/type=kafka',
    'app=cp-kafka',
    'app.kubernetes.io/name=kafka,app.kubernetes.io/component in (broker,kafka)',
  ],
  controller: [
    'app=controller',
    'platform.confluent.io/type=kraftcontroller',
    'app.kubernetes.io/name=kafka,app.kubernetes.io/component in (controller,controller-eligible)',
  ],
  zookeeper: [
    'app=zookeeper',
    'platform.confluent.io/type=zookeeper',
    'app=cp-zookeeper',
    'app.kubernetes.io/name=zookeeper,!strimzi.io/kind,app.kubernetes.io/component in (zookeeper)',
  ],
  'schema-registry': [
    'app=schema-registry',
    'platform.confluent.io/type=schemaregistry',
    'app=cp-schema-registry',
    'app.kubernetes.io/name=schema-registry',
  ],
  connect: [
    'app=kafka-connect',
    'platform.confluent.io/type=connect',
    'app=cp-kafka-connect',
    'strimzi.io/kind=KafkaConnect',
  ],
  service: [],
}

/** The configured selector of a role replaces that role's defaults. Throws `bad-selector`. */
export const parseRoleSelectors = (
  configured: PodSelectors,
  readSavedNodes: RoleSelectors['readSavedNodes'] = async () => [],
  readManifests: RoleSelectors['readManifests'] = () => [],
): RoleSelectors => ({
  configured: Object.keys(configured),
  identified: [],
  toSave: new Map(),
  readSavedNodes,
  readManifests,
  releases: configured.release?.split(',').map((name) => name.trim()),
  roles: (Object.keys(DEFAULT_SELECTORS) as NodeRole[]).flatMap((role) => {
    const configuredSelector = configured[role]
    return (configuredSelector === undefined ? DEFAULT_SELECTORS[role] : [configuredSelector]).map(
      (text) => [role, parseLabelSelector(text)] as const,
    )
  }),
})

/**
 * Returns a pod's roles by Strimzi's labels (LabelUtils), or null if it is not part of a Kafka resource. The exporter
 * and the entity operator are part of one, but have no role.
 */
const getStrimziRoles = (labels: KubeLabels): readonly NodeRole[] | null => {
  if (labels['strimzi.io/kind'] !== 'Kafka') return null
  const [cluster, name] = [labels['strimzi.io/cluster'] ?? '', labels['strimzi.io/name'] ?? '']
  if (name === `${cluster}-zookeeper`) return ['zookeeper']
  const labelled = (['broker', 'controller'] as const).filter((role) => labels[`strimzi.io/${role}-role`] === 'true')
  // Before node pools (0.36), brokers carried no role label.
  return labelled.length === 0 && labels['strimzi.io/broker-role'] === undefined && name === `${cluster}-kafka`
    ? ['broker']
    : labelled
}

/** Returns the literal value of the container's first variable that has one of these names and is not empty. */
export const getContainerEnv = (container: V1Container | undefined, ...names: readonly string[]): string | undefined =>
  container?.env?.find(({ name, value }) => names.includes(name) && value !== undefined && value !== '')?.value

/** Returns a container's variables that have a literal value. If a name occurs twice, the first counts. */
export const toVariables = (container: V1Container | undefined): NodeEnvironment =>
  new Map((container?.env ?? []).toReversed().flatMap(({ name, value }) => (value ? [[name, value]] : [])))

/** Returns whether a controller-eligible pod of Bitnami's chart is also a broker, which its client port shows. */
const isBitnamiCombined = (labels: KubeLabels, container: V1Container | undefined): boolean =>
  labels['app.kubernetes.io/component'] === 'controller-eligible' &&
  (container?.ports ?? []).some(({ name }) => name === 'client')

/** Returns the roles and settings of a pod with these labels, or null if it is not a node of this cluster. */
export const identifyPod = (
  labels: KubeLabels,
  container: V1Container | undefined,
  { roles: selectors, releases, identified }: RoleSelectors,
): NodeIdentity | null => {
  const strimziRoles = getStrimziRoles(labels)
  // If the broker selector names a Kafka resource, that choice applies to the pods of all roles.
  const chosenKafka = selectors.flatMap(([role, requirements]) =>
    requirements.filter(({ key }) => role === 'broker' && key === 'strimzi.io/cluster'),
  )
  if (strimziRoles !== null && !matchesSelector(labels, chosenKafka)) return null

  const selectedRoles = strimziRoles ?? [
    ...new Set(selectors.filter(([, selector]) => matchesSelector(labels, selector)).map(([role]) => role)),
  ]
  // A pod that matches no selector may belong to a workload that kdr has recognised by its command or its settings.
  const unlabelledIdentity =
    selectedRoles.length > 0
      ? undefined
      : identified.find(({ selector }) => matchesObjectSelector(selector, labels))?.identity
  const isKafka = hasKafkaRole(unlabelledIdentity?.roles ?? selectedRoles)
  const release = getReleaseName(labels)

  // If the user has chosen releases, a pod of another release is left out. So is a broker or controller without a
  // release, whereas ZooKeeper and services need none.
  if (releases?.includes(release ?? '') === false && (isKafka || release !== undefined)) return null
  if (selectedRoles.length === 0) return unlabelledIdentity ?? null

  const labelledRoles =
    isKafka && isBitnamiCombined(labels, container)
      ? [...new Set<NodeRole>(['broker', ...selectedRoles])]
      : selectedRoles
  return identifyNode({ labelledRoles, variables: isKafka ? toVariables(container) : new Map() })
}

export const getPodRoles = (
  labels: KubeLabels,
  container: V1Container | undefined,
  selectors: RoleSelectors,
): readonly NodeRole[] => identifyPod(labels, container, selectors)?.roles.toSorted() ?? []

export const getRolesOfPod = (pod: V1Pod, selectors: RoleSelectors): readonly NodeRole[] =>
  isNodePod(pod) ? getPodRoles(pod.metadata?.labels ?? {}, getMainContainer(pod), selectors) : []

export const getTemplateContainer = ({ spec }: V1Deployment | V1StatefulSet): V1Container | undefined =>
  findMainContainer(spec?.template?.spec, spec?.template?.metadata?.annotations)

export const getTemplateRoles = (
  workload: V1Deployment | V1StatefulSet,
  selectors: RoleSelectors,
): readonly NodeRole[] =>
  getPodRoles(workload.spec?.template?.metadata?.labels ?? {}, getTemplateContainer(workload), selectors)

/** Returns whether a node with these roles keeps data of the cluster. */
export const hasStatefulRole = (roles: readonly NodeRole[]): boolean =>
  roles.some((role) => role === 'broker' || role === 'controller' || role === 'zookeeper')

// The code below lists all nodes that should exist: every pod with a role, and every node of a StatefulSet or
// StrimziPodSet without a pod. Such a pod was not created yet, or its workload was scaled down and its claims remain.

/** One entry of the roster: a pod that the cluster should have, whether or not it exists. */
export interface ExpectedPod {
  readonly name: string
  readonly roles: readonly NodeRole[]
  /** The pod, or null if it does not exist. `absent` then says why. */
  readonly pod: V1Pod | null
  readonly container: V1Container | undefined
  /**
   * The container as the pod declares it. This is set if `container` was extended with settings that kdr read from the
   * node.
   */
  readonly declared?: V1Container
  /** Says from which sources kdr has learnt the node's roles and listeners. */
  readonly identification?: NodeIdentification
  readonly statefulSet: V1StatefulSet | null
  readonly deployment: V1Deployment | null
  /** Set if a StrimziPodSet creates the pod. */
  readonly strimzi?: StrimziNode
  readonly absent: PodWaitReason | null
  readonly missingSet?: NonNullable<ClusterNode['missingSet']>
  /** The volumes of its StatefulSet that have outlived their claims, and that a recovery binds again. */
  readonly keptVolumes?: readonly V1PersistentVolume[]
}

/** Returns the template from which the node's pod is created. */
export const getPodTemplate = ({ statefulSet, strimzi }: ExpectedPod): Pick<V1Pod, 'metadata' | 'spec'> | undefined =>
  strimzi?.template ?? statefulSet?.spec?.template

/** The command of a pod that only waits for `kubectl exec`. */
const IDLE_COMMAND_PATTERN = /^(?:\S*sh -c )?(?:exec )?(?:\S*sleep \w+|tail -f \/dev\/null)\s*$/

/**
 * Returns whether a pod can be a node. These pods cannot: those of a Job, those of a ReplicaSet that have ended, and
 * those that have neither a controller nor data and have finished or only sleep.
 */
const isNodePod = (pod: V1Pod): boolean => {
  const kind = getControllerRef(pod.metadata)?.kind
  const keepsData = pod.spec?.volumes?.some(({ persistentVolumeClaim, hostPath }) => persistentVolumeClaim ?? hostPath)
  const { command = [], args = [] } = getMainContainer(pod) ?? {}
  const isIdle = IDLE_COMMAND_PATTERN.test([...command, ...args].join(' '))
  if (kind === undefined) return keepsData === true || (pod.status?.phase !== 'Succeeded' && !isIdle)
  return kind !== 'Job' && !(kind === 'ReplicaSet' && hasPodEnded(pod))
}

const findOwningStatefulSet = (pod: V1Pod, { statefulSets }: KubeSnapshot): V1StatefulSet | null => {
  const owner = getControllerRef(pod.metadata)
  if (owner?.kind !== 'StatefulSet' || !statefulSets.known) return null
  return statefulSets.value.find(({ metadata }) => metadata?.uid === owner.uid) ?? null
}

/** Finds a pod's Deployment by the name of its ReplicaSet, which is <deployment>-<pod-template-hash>. */
const findOwningDeployment = (pod: V1Pod, { deployments }: KubeSnapshot): V1Deployment | null => {
  const owner = getControllerRef(pod.metadata)
  if (owner?.kind !== 'ReplicaSet' || !deployments.known) return null
  const hash = pod.metadata?.labels?.['pod-template-hash'] ?? ''
  return deployments.value.find(({ metadata }) => `${metadata?.name}-${hash}` === owner.name) ?? null
}

export const getOrdinalRange = ({ spec }: V1StatefulSet) => ({
  first: spec?.ordinals?.start ?? 0,
  replicas: spec?.replicas ?? 1,
})

/** Lists the ordinals of a StatefulSet with this number of replicas. By default, that is its current number. */
export const listOrdinals = (
  statefulSet: V1StatefulSet,
  replicas = getOrdinalRange(statefulSet).replicas,
): readonly number[] => Array.from({ length: replicas }, (_, at) => getOrdinalRange(statefulSet).first + at)

export const buildClaimName = (template: string, statefulSet: string, ordinal: number): string =>
  `${template}-${statefulSet}-${ordinal}`

/** Returns the number that follows `prefix` in `name` as a list of one, or an empty list. */
const parseOrdinalAfter = (prefix: string, name: string): readonly number[] =>
  name.startsWith(prefix) && /^\d+$/.test(name.slice(prefix.length)) ? [Number(name.slice(prefix.length))] : []

/**
 * Returns the ordinal of a claim of this StatefulSet as a list of one, or an empty list for any other claim. Only its
 * name, <template>-<set>-<ordinal>, ties a claim to its StatefulSet.
 */
const parseClaimOrdinal = ({ metadata, spec }: V1StatefulSet, claim: string): readonly number[] =>
  (spec?.volumeClaimTemplates ?? []).flatMap((template) =>
    parseOrdinalAfter(`${template.metadata?.name ?? ''}-${metadata?.name ?? ''}-`, claim),
  )

export const isStatefulSetClaim = (statefulSet: V1StatefulSet, claim: string): boolean =>
  parseClaimOrdinal(statefulSet, claim).length > 0

/** Variables that name the nodes of the quorum, in the images of ZooKeeper and Kafka. */
const PEERS_VARIABLE_PATTERN = /^(?:ZOOKEEPER_SERVERS|ZOO_SERVERS|KAFKA_(?:CFG_)?CONTROLLER_QUORUM_VOTERS)$/

/**
 * Returns the ordinals of the quorum's nodes as its own settings name them. A node counts for the majority even if its
 * claims are gone.
 */
export const listPeerOrdinals = (statefulSet: V1StatefulSet, container: V1Container | undefined): readonly number[] => {
  const peerLists = (container?.env ?? [])
    .filter(({ name }) => PEERS_VARIABLE_PATTERN.test(name))
    .map(({ value }) => value ?? '')
  const hosts = peerLists.flatMap((value) => value.split(/[^\w.-]+/)).map((host) => host.split('.')[0] ?? '')
  return [...new Set(hosts.flatMap((host) => parseOrdinalAfter(`${statefulSet.metadata?.name}-`, host)))]
}

const formatReplicas = ({ metadata, spec }: V1StatefulSet): string =>
  `StatefulSet ${metadata?.name} has ${spec?.replicas ?? 1} replicas`

/**
 * Explains why a StatefulSet has not created a pod. Under OrderedReady, it waits until all lower ordinals are ready.
 */
const describeNotCreated = (
  statefulSet: V1StatefulSet,
  ordinal: number,
  pods: ReadonlyMap<string, V1Pod>,
): PodWaitReason => {
  const name = statefulSet.metadata?.name ?? ''
  const lowerOrdinals =
    statefulSet.spec?.podManagementPolicy === 'Parallel'
      ? []
      : listOrdinals(statefulSet).filter((other) => other < ordinal)
  const blocking = lowerOrdinals
    .map((other) => `${name}-${other}`)
    .find((other) => {
      const pod = pods.get(other)
      return pod === undefined || !isPodReady(pod) || computeMinReadyLeft(pod, statefulSet, Date.now()) > 0
    })
  const delay = getMinReadyDelay(statefulSet)
  const condition =
    delay === 0 ? 'is ready (OrderedReady)' : `has been ready for ${formatDuration(delay)} (minReadySeconds)`
  const why =
    blocking === undefined ? 'its controller has not created it' : `it has to wait until ${blocking} ${condition}`

  return {
    reason: 'NotCreated',
    message: `${formatReplicas(statefulSet)}, but pod ${name}-${ordinal} does not exist: ${why}`,
  }
}

const describeScaledDown = (statefulSet: V1StatefulSet, ordinal: number, hasClaims: boolean): PodWaitReason => {
  const pod = `${statefulSet.metadata?.name}-${ordinal}`
  if (!statefulSet.spec?.volumeClaimTemplates?.length && !hasClaims)
    return { reason: 'ScaledDown', message: `${formatReplicas(statefulSet)}, too few for ${pod}` }
  const claimsState = hasClaims ? 'still exist' : 'are gone'
  return {
    reason: 'ScaledDown',
    message: `${formatReplicas(statefulSet)}, too few for ${pod}; its volume claims ${claimsState}`,
  }
}

const toAbsentEntry = (
  statefulSet: V1StatefulSet,
  roles: readonly NodeRole[],
  ordinal: number,
  absent: PodWaitReason,
): ExpectedPod => {
  const name = `${statefulSet.metadata?.name}-${ordinal}`
  return { name, roles, pod: null, container: getTemplateContainer(statefulSet), statefulSet, deployment: null, absent }
}

/**
 * The annotation with the ordinals that a StatefulSet is to have again, after kdr has created it at 0 replicas. Nothing
 * else shows a broker that has lost its volume. It counts for a day, so that it outlasts no later scale-down.
 */
export const AWAITED_PODS_ANNOTATION = 'kdr.dev/awaited-pods'

const listAwaitedOrdinals = ({ metadata }: V1StatefulSet): readonly number[] =>
  Date.now() - new Date(metadata?.creationTimestamp ?? Date.now()).getTime() < hours(24)
    ? (metadata?.annotations?.[AWAITED_PODS_ANNOTATION]?.match(/\d+/g) ?? []).map(Number)
    : []

/**
 * Returns an entry for each node of a StatefulSet that has no pod. These things show that a node should exist: the
 * number of replicas, a volume claim with its ordinal, its name in the settings of the quorum, and kdr's annotation.
 */
const listAbsentEntries = (
  statefulSet: V1StatefulSet,
  { claims }: Pick<KubeSnapshot, 'claims'>,
  pods: ReadonlyMap<string, V1Pod>,
  selectors: RoleSelectors,
): ExpectedPod[] => {
  const roles = getTemplateRoles(statefulSet, selectors)
  if (roles.length === 0) return []
  const desiredOrdinals = listOrdinals(statefulSet)
  const ordinalsWithClaims = listVisibleObjects(claims).flatMap(({ metadata }) =>
    parseClaimOrdinal(statefulSet, metadata?.name ?? ''),
  )
  // A registry has no claims that would show it at 0 replicas. Its first pod stands for all of them.
  const isScaledDownRegistry =
    roles.join() === 'schema-registry' &&
    statefulSet.spec?.replicas === 0 &&
    statefulSet.metadata?.uid !== undefined &&
    getDeclaredReplicas(statefulSet) !== 0
  const ordinals = new Set([
    ...listOrdinals(statefulSet, isScaledDownRegistry ? 1 : 0),
    ...desiredOrdinals,
    ...ordinalsWithClaims,
    ...listAwaitedOrdinals(statefulSet),
    ...listPeerOrdinals(statefulSet, getTemplateContainer(statefulSet)),
  ])

  return [...ordinals].flatMap((ordinal) => {
    if (pods.has(`${statefulSet.metadata?.name}-${ordinal}`)) return []
    const absent = desiredOrdinals.includes(ordinal)
      ? describeNotCreated(statefulSet, ordinal, pods)
      : describeScaledDown(statefulSet, ordinal, !claims.known || ordinalsWithClaims.includes(ordinal))
    return [toAbsentEntry(statefulSet, roles, ordinal, absent)]
  })
}

/**
 * Returns an entry for a Schema Registry that was scaled to 0. It gets its Deployment's name, because its pods have no
 * fixed names. Other Deployments with 0 replicas get none, because they may be switched off on purpose.
 */
const listScaledDownRegistry = (
  deployment: V1Deployment,
  present: readonly ExpectedPod[],
  selectors: RoleSelectors,
): readonly ExpectedPod[] => {
  const { metadata, spec } = deployment
  const roles = getTemplateRoles(deployment, selectors)
  const name = metadata?.name ?? ''
  if (
    !roles.includes('schema-registry') ||
    (spec?.replicas ?? 1) > 0 ||
    present.some((entry) => entry.deployment?.metadata?.uid === metadata?.uid)
  )
    return []
  const absent = { reason: 'ScaledDown' as const, message: `Deployment ${name} has 0 replicas` }
  return [
    { name, roles, pod: null, container: getTemplateContainer(deployment), statefulSet: null, deployment, absent },
  ]
}

/**
 * Returns the brokers that the StatefulSets were declared with. This is used when no broker and no claim of one is
 * left.
 */
const listLostBrokers = ({ statefulSets, claims }: KubeSnapshot, selectors: RoleSelectors): readonly ExpectedPod[] =>
  (statefulSets.known && claims.known ? statefulSets.value : []).flatMap((statefulSet): ExpectedPod[] => {
    const roles = getTemplateRoles(statefulSet, selectors)
    const declared = roles.includes('broker') ? listOrdinals(statefulSet, getDeclaredReplicas(statefulSet) ?? 0) : []
    return declared.map((ordinal) =>
      toAbsentEntry(statefulSet, roles, ordinal, describeScaledDown(statefulSet, ordinal, false)),
    )
  })

/** Returns the roster that these StatefulSets would have, from their manifests alone. No pod or claim exists yet. */
export const listDeclaredPods = (
  statefulSets: readonly V1StatefulSet[],
  selectors: RoleSelectors,
): readonly ExpectedPod[] =>
  statefulSets.flatMap((each) => listAbsentEntries(each, { claims: known([], 'manifests') }, new Map(), selectors))

/** Adds what Strimzi's resources say to its pods, and adds its nodes that have no pod. */
const addStrimziNodes = (
  present: readonly ExpectedPod[],
  snapshot: KubeSnapshot,
  selectors: RoleSelectors,
): readonly ExpectedPod[] => {
  const nodes = listStrimziNodes(snapshot)
  const entries = nodes.map((strimzi): ExpectedPod => {
    const { name } = strimzi
    const pod = snapshot.pods.find((each) => getPodName(each) === name) ?? null
    const main = getMainContainer(pod ?? strimzi.template)
    return {
      name,
      roles: getRolesOfPod(pod ?? strimzi.template, selectors),
      pod,
      container: main && withSettingsAsEnv(main, strimzi, nodes),
      statefulSet: null,
      deployment: null,
      strimzi,
      absent: pod === null ? describeMissingPod(strimzi) : null,
    }
  })
  const others = present.filter(({ name }) => !nodes.some((node) => node.name === name))
  return [...others, ...entries.filter(({ roles }) => roles.length > 0)]
}

/** Returns the roster, sorted by name. */
export const listExpectedPods = (snapshot: KubeSnapshot, selectors: RoleSelectors): readonly ExpectedPod[] => {
  const pods = new Map(snapshot.pods.map((pod) => [getPodName(pod), pod]))
  const withPod = snapshot.pods.flatMap((pod): ExpectedPod[] => {
    const roles = getRolesOfPod(pod, selectors)
    const [statefulSet, deployment] = [findOwningStatefulSet(pod, snapshot), findOwningDeployment(pod, snapshot)]
    return roles.length === 0
      ? []
      : [{ name: getPodName(pod), roles, pod, container: getMainContainer(pod), statefulSet, deployment, absent: null }]
  })
  const withoutPod = listVisibleObjects(snapshot.statefulSets).flatMap((statefulSet) =>
    listAbsentEntries(statefulSet, snapshot, pods, selectors),
  )
  const scaledDownRegistries = listVisibleObjects(snapshot.deployments).flatMap((deployment) =>
    listScaledDownRegistry(deployment, withPod, selectors),
  )

  const roster = [...addStrimziNodes(withPod, snapshot, selectors), ...withoutPod, ...scaledDownRegistries]
  const lostBrokers = roster.some(({ roles }) => roles.includes('broker')) ? [] : listLostBrokers(snapshot, selectors)
  return [...roster, ...lostBrokers].sort((a, b) => compareNames(a.name, b.name))
}
