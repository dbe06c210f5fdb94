// Which pods are nodes of the Kafka cluster: label selectors, the roles that they give, and the roster of all nodes.

import type { V1Container, V1Deployment, V1LabelSelector, V1Pod, V1StatefulSet } from '@kubernetes/client-node'
import { KdrError } from '../../../errors.ts'
import { known, valueOr } from '../../../model/known.ts'
import type { NodeIdentification, NodeRole, PodSelectors, SavedNode } from '../../../model/node.ts'
import { hasKafkaRole, type NodeEnvironment } from '../../nodes/environment.ts'
import { identifyNode, type NodeIdentity } from '../../nodes/identify.ts'
import { getDeclaredReplicas } from '../objects.ts'
import { getControllerRef } from '../resources.ts'
import { describeMissingPod, listStrimziNodes, type StrimziNode, withSettingsAsEnv } from '../strimzi/pod-sets.ts'
import { findMainContainer, getMainContainer, getPodName, hasPodEnded, isPodReady, type PodWaitReason } from './pods.ts'
import type { KubeSnapshot } from './snapshot.ts'

export type KubeLabels = Readonly<Record<string, string>>

interface LabelRequirement {
  readonly key: string
  readonly operator: 'in' | 'not-in' | 'exists' | 'absent'
  readonly values: readonly string[]
}

/**
 * Label selectors, as kubectl writes them and as objects carry them. kdr finds nodes, and the pods that a
 * PodDisruptionBudget covers, only by labels, never by name.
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
  const [, not, present] = PRESENCE_PATTERN.exec(text) ?? []
  return present === undefined ? null : { key: present, operator: not === '!' ? 'absent' : 'exists', values: [] }
}

/** `app=kafka,tier in (a, b),!canary`. Throws `bad-selector` (exit 2). */
export const parseLabelSelector = (text: string): LabelSelector => {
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
  const equal = Object.entries(selector.matchLabels ?? {}).map(
    ([key, value]): LabelRequirement => ({ key, operator: 'in', values: [value] }),
  )
  const more = (selector.matchExpressions ?? []).map(
    ({ key, operator, values }): LabelRequirement => ({
      key,
      operator: SELECTOR_OPERATORS[operator] ?? 'exists',
      values: values ?? [],
    }),
  )
  return matchesSelector(labels, [...equal, ...more])
}

// Which roles a pod has, by its labels and its container's environment. A pod whose name merely contains "kafka" has no
// role.

export interface RoleSelectors {
  readonly roles: readonly (readonly [NodeRole, LabelSelector])[]
  /** undefined: the namespace has one cluster. */
  readonly releases: readonly string[] | undefined
  /** The roles whose selector the configuration names. */
  readonly configured: readonly string[]
  /** Workloads with other labels. `identifyWorkloads` adds them. */
  readonly identified: { readonly selector: V1LabelSelector | undefined; readonly identity: NodeIdentity }[]
  /** What a backup has to record of them, by the workload's name. null: its manifest is enough. */
  readonly toSave: Map<string, SavedNode | null>
  /** From the backup store. It never rejects. */
  readonly readSavedNodes: () => Promise<readonly SavedNode[]>
}

/** Older charts have the last one. */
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
): RoleSelectors => ({
  configured: Object.keys(configured),
  identified: [],
  toSave: new Map(),
  readSavedNodes,
  releases: configured.release?.split(',').map((name) => name.trim()),
  roles: (Object.keys(DEFAULT_SELECTORS) as NodeRole[]).flatMap((role) => {
    const own = configured[role]
    return (own === undefined ? DEFAULT_SELECTORS[role] : [own]).map(
      (text) => [role, parseLabelSelector(text)] as const,
    )
  }),
})

/**
 * Strimzi's own labels (LabelUtils): every pod of a Kafka resource has kind=Kafka, also the exporter and the entity
 * operator.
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

export const getContainerEnv = (container: V1Container | undefined, ...names: readonly string[]): string | undefined =>
  container?.env?.find(({ name, value }) => names.includes(name) && value !== undefined && value !== '')?.value

/** Of two variables with one name, the first counts, as in `getContainerEnv`. */
export const toVariables = (container: V1Container | undefined): NodeEnvironment =>
  new Map((container?.env ?? []).toReversed().flatMap(({ name, value }) => (value ? [[name, value]] : [])))

/**
 * Bitnami's controller-eligible nodes are also brokers, unless they are only controllers, which have no client port.
 */
const isBitnamiCombined = (labels: KubeLabels, container: V1Container | undefined): boolean =>
  labels['app.kubernetes.io/component'] === 'controller-eligible' &&
  (container?.ports ?? []).some(({ name }) => name === 'client')

/** null: it is no node of this cluster. */
export const identifyPod = (
  labels: KubeLabels,
  container: V1Container | undefined,
  { roles: selectors, releases, identified }: RoleSelectors,
): NodeIdentity | null => {
  const byStrimzi = getStrimziRoles(labels)
  // A selector with the name of a Kafka resource chooses among several in the namespace, for all roles.
  const choice = selectors.flatMap(([role, all]) =>
    all.filter(({ key }) => role === 'broker' && key === 'strimzi.io/cluster'),
  )
  if (byStrimzi !== null && !matchesSelector(labels, choice)) return null
  const found = byStrimzi ?? [
    ...new Set(selectors.filter(([, selector]) => matchesSelector(labels, selector)).map(([role]) => role)),
  ]
  const unlabelled =
    found.length > 0 ? undefined : identified.find(({ selector }) => matchesObjectSelector(selector, labels))?.identity
  const isKafka = hasKafkaRole(unlabelled?.roles ?? found)
  const release = getReleaseName(labels)
  // ZooKeeper and services may belong to no release.
  if (releases?.includes(release ?? '') === false && (isKafka || release !== undefined)) return null
  if (found.length === 0) return unlabelled ?? null
  const labelledRoles =
    isKafka && isBitnamiCombined(labels, container) ? [...new Set<NodeRole>(['broker', ...found])] : found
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

/** Whether such a node keeps data of the cluster itself. */
export const hasStatefulRole = (roles: readonly NodeRole[]): boolean =>
  roles.some((role) => role === 'broker' || role === 'controller' || role === 'zookeeper')

// Lists all nodes that should exist: every pod with a role, and every node of a StatefulSet or StrimziPodSet
// without a pod. Such a pod was not created yet, or its workload was scaled down and its volume claims remain.

export interface ExpectedPod {
  readonly name: string
  readonly roles: readonly NodeRole[]
  /** null: the pod does not exist, see `absent`. */
  readonly pod: V1Pod | null
  readonly container: V1Container | undefined
  /** The container as its pod declares it, if `container` also has what the node says of itself. */
  readonly declared?: V1Container
  readonly identification?: NodeIdentification
  readonly statefulSet: V1StatefulSet | null
  readonly deployment: V1Deployment | null
  /** Set if a StrimziPodSet creates the pod. */
  readonly strimzi?: StrimziNode
  readonly absent: PodWaitReason | null
}

/** What the pod of the node is created from. */
export const getPodTemplate = ({ statefulSet, strimzi }: ExpectedPod): Pick<V1Pod, 'metadata' | 'spec'> | undefined =>
  strimzi?.template ?? statefulSet?.spec?.template

/** The command of a pod that only waits for `kubectl exec`. */
const IDLE_COMMAND_PATTERN = /^(?:\S*sh -c )?(?:exec )?(?:\S*sleep \w+|tail -f \/dev\/null)\s*$/

/** Pods of jobs, one-shot pods that have finished or only wait, and evicted pods of a ReplicaSet are no nodes. */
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

/** A Deployment owns a ReplicaSet, which owns the pods; its name is <deployment>-<pod-template-hash>. */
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

/** The ordinals of a StatefulSet with so many replicas; by default, those that it should have now. */
const listOrdinals = (
  statefulSet: V1StatefulSet,
  replicas = getOrdinalRange(statefulSet).replicas,
): readonly number[] => Array.from({ length: replicas }, (_, at) => getOrdinalRange(statefulSet).first + at)

export const buildClaimName = (template: string, statefulSet: string, ordinal: number): string =>
  `${template}-${statefulSet}-${ordinal}`

/** Empty, or the number that follows the prefix. */
const parseOrdinalAfter = (prefix: string, name: string): readonly number[] =>
  name.startsWith(prefix) && /^\d+$/.test(name.slice(prefix.length)) ? [Number(name.slice(prefix.length))] : []

/**
 * Empty for another claim. By the claim's name, <template>-<set>-<ordinal>: nothing else in a claim names its
 * StatefulSet.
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
 * Ordinals of a quorum that its own configuration names: a node whose claims are gone still counts for the majority.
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

/** Under OrderedReady, a pod is created only after every pod with a lower ordinal is ready. */
const describeNotCreated = (
  statefulSet: V1StatefulSet,
  ordinal: number,
  pods: ReadonlyMap<string, V1Pod>,
): PodWaitReason => {
  const name = statefulSet.metadata?.name ?? ''
  const before =
    statefulSet.spec?.podManagementPolicy === 'Parallel'
      ? []
      : listOrdinals(statefulSet).filter((other) => other < ordinal)
  const blocking = before
    .map((other) => `${name}-${other}`)
    .find((other) => {
      const pod = pods.get(other)
      return pod === undefined || !isPodReady(pod)
    })
  const why =
    blocking === undefined
      ? 'its controller has not created it'
      : `it has to wait until ${blocking} is ready (OrderedReady)`
  return {
    reason: 'NotCreated',
    message: `${formatReplicas(statefulSet)}, but pod ${name}-${ordinal} does not exist: ${why}`,
  }
}

const describeScaledDown = (statefulSet: V1StatefulSet, ordinal: number, claimed: boolean): PodWaitReason => {
  const pod = `${statefulSet.metadata?.name}-${ordinal}`
  const claimsState = claimed ? 'still exist' : 'are gone'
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

const listAbsentEntries = (
  statefulSet: V1StatefulSet,
  { claims }: Pick<KubeSnapshot, 'claims'>,
  pods: ReadonlyMap<string, V1Pod>,
  selectors: RoleSelectors,
): ExpectedPod[] => {
  const roles = getTemplateRoles(statefulSet, selectors)
  if (roles.length === 0) return []
  const desired = listOrdinals(statefulSet)
  const claimed = valueOr(claims, []).flatMap(({ metadata }) => parseClaimOrdinal(statefulSet, metadata?.name ?? ''))
  const ordinals = new Set([
    ...desired,
    ...claimed,
    ...listPeerOrdinals(statefulSet, getTemplateContainer(statefulSet)),
  ])
  return [...ordinals].flatMap((ordinal) => {
    if (pods.has(`${statefulSet.metadata?.name}-${ordinal}`)) return []
    const absent = desired.includes(ordinal)
      ? describeNotCreated(statefulSet, ordinal, pods)
      : describeScaledDown(statefulSet, ordinal, !claims.known || claimed.includes(ordinal))
    return [toAbsentEntry(statefulSet, roles, ordinal, absent)]
  })
}

/**
 * A Schema Registry that was scaled to 0 is still expected. It gets the name of its Deployment, because
 * its pods have no fixed names. Any other Deployment with 0 replicas may be switched off on purpose.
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

/** When no broker and no claim of one is left: the brokers that the StatefulSets were declared with. */
const listLostBrokers = ({ statefulSets, claims }: KubeSnapshot, selectors: RoleSelectors): readonly ExpectedPod[] =>
  (statefulSets.known && claims.known ? statefulSets.value : []).flatMap((statefulSet): ExpectedPod[] => {
    const roles = getTemplateRoles(statefulSet, selectors)
    const declared = roles.includes('broker') ? listOrdinals(statefulSet, getDeclaredReplicas(statefulSet) ?? 0) : []
    return declared.map((ordinal) =>
      toAbsentEntry(statefulSet, roles, ordinal, describeScaledDown(statefulSet, ordinal, false)),
    )
  })

export const listDeclaredPods = (
  statefulSets: readonly V1StatefulSet[],
  selectors: RoleSelectors,
): readonly ExpectedPod[] =>
  statefulSets.flatMap((each) => listAbsentEntries(each, { claims: known([], 'manifests') }, new Map(), selectors))

/** Adds to the pods of Strimzi what its resources say, and the nodes that have no pod. */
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

/** Sorted by name. */
export const listExpectedPods = (snapshot: KubeSnapshot, selectors: RoleSelectors): readonly ExpectedPod[] => {
  const pods = new Map(snapshot.pods.map((pod) => [getPodName(pod), pod]))
  const present = snapshot.pods.flatMap((pod): ExpectedPod[] => {
    const roles = getRolesOfPod(pod, selectors)
    const [statefulSet, deployment] = [findOwningStatefulSet(pod, snapshot), findOwningDeployment(pod, snapshot)]
    return roles.length === 0
      ? []
      : [{ name: getPodName(pod), roles, pod, container: getMainContainer(pod), statefulSet, deployment, absent: null }]
  })
  const absent = valueOr(snapshot.statefulSets, []).flatMap((statefulSet) =>
    listAbsentEntries(statefulSet, snapshot, pods, selectors),
  )
  const scaledDown = valueOr(snapshot.deployments, []).flatMap((deployment) =>
    listScaledDownRegistry(deployment, present, selectors),
  )
  const found = [...addStrimziNodes(present, snapshot, selectors), ...absent, ...scaledDown]
  const lost = found.some(({ roles }) => roles.includes('broker')) ? [] : listLostBrokers(snapshot, selectors)
  return [...found, ...lost].sort((a, b) => a.name.localeCompare(b.name, 'en', { numeric: true }))
}
