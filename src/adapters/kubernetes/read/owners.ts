// Finds out which workload recreates a node, and which other tool manages it: an operator that restarts it in its own
// way, or a tool such as Argo CD that restores its declared state. kdr must not work against such a tool. The sources
// are owner references, labels, annotations and field managers.
import type { V1ObjectMeta, V1StatefulSet } from '@kubernetes/client-node'
import { compact } from '../../../collections.ts'
import { advise, asNext, kdr, type Message, shellLine } from '../../../model/advice.ts'
import { type Known, known, unknown } from '../../../model/known.ts'
import type { ClusterNode, ManagingTool, NodeWorkload } from '../../../model/node.ts'
import { findHelmRelease, formatHelm, hasHelmLabels } from '../helm.ts'
import { type KubectlFormatter, type KubectlScope, listKubeContextFlags } from '../kubectl-commands.ts'
import { getSpecVersion, toWorkloadRef } from '../objects.ts'
import { getControllerRef } from '../resources.ts'
import { type ExpectedPod, getOrdinalRange, getPodTemplate } from './roster.ts'
import type { KubeSnapshot } from './snapshot.ts'

/** The metadata of one object in an owner chain. The chain has the pod first, then its controller, and so on. */
export interface OwnerChainLink {
  readonly kind: string
  readonly name: string
  readonly labels: Readonly<Record<string, string>>
  readonly annotations: Readonly<Record<string, string>>
  readonly fieldManagers: readonly string[]
  readonly controller: { readonly kind: string; readonly name: string; readonly apiVersion: string } | null
}

/**
 * Returns the tool that manages the first object of the chain, or null. In the result, `instead` says how to make a
 * change through that tool, and `pause` how to pause it. `reconciles` says what it does by itself: it restarts nodes in
 * its own way (`restart`), or restores its declared values (`spec`).
 */
type ManagerDetector = (chain: readonly OwnerChainLink[], scope: KubectlScope) => ManagingTool | null

const findLabel = (chain: readonly OwnerChainLink[], key: string): string | undefined =>
  chain.map(({ labels }) => labels[key]).find((value) => value !== undefined)

const findAnnotation = (chain: readonly OwnerChainLink[], key: string): string | undefined =>
  chain.map(({ annotations }) => annotations[key]).find((value) => value !== undefined)

const findController = (chain: readonly OwnerChainLink[], group: string): OwnerChainLink['controller'] =>
  chain.map(({ controller }) => controller).find((controller) => controller?.apiVersion.startsWith(`${group}/`)) ?? null

const STRIMZI_RESOURCE_BY_KIND: Readonly<Record<string, string>> = {
  KafkaConnect: 'kafkaconnect',
  KafkaMirrorMaker2: 'kafkamirrormaker2',
  KafkaBridge: 'kafkabridge',
}

const adviseReadingStrimzi = (): Message =>
  advise`let kdr read Strimzi's resources, then it does this itself: ${kdr('doctor')} prints the Role`

/**
 * Advises how to restart a Kafka pod under Strimzi. The usual annotation does not help, because a failing broker blocks
 * the reconciliation that would act on it. Strimzi still recreates a deleted pod. A link without a `controller` stands
 * for a missing pod, which the user cannot delete.
 */
const adviseOnKafkaPod = ([pod]: readonly OwnerChainLink[], cluster: string, kubectl: KubectlFormatter): Message =>
  pod?.controller === null
    ? advise`${asNext(adviseReadingStrimzi())}. Or check that its operator runs, and end a pause:
      ${shellLine(kubectl(`annotate kafka ${cluster} strimzi.io/pause-reconciliation-`))}`
    : advise`${asNext(adviseReadingStrimzi())}. Or, while the other nodes are in sync:
      ${shellLine(kubectl(`delete pod ${pod?.name}`))}`

/** Detects Strimzi, whose Cluster Operator restarts a pod when that is annotated. */
const detectStrimzi: ManagerDetector = (chain, { kubectl }) => {
  const cluster = findLabel(chain, 'strimzi.io/cluster')
  if (cluster === undefined && findController(chain, 'core.strimzi.io') === null) return null
  const kind = STRIMZI_RESOURCE_BY_KIND[findLabel(chain, 'strimzi.io/kind') ?? ''] ?? 'kafka'
  const tool = {
    name: 'Strimzi',
    reconciles: 'restart' as const,
    instead: kubectl(`annotate pod ${chain[0]?.name} strimzi.io/manual-rolling-update="true"`),
    pause: cluster === undefined ? null : kubectl(`annotate ${kind} ${cluster} strimzi.io/pause-reconciliation="true"`),
  }

  const isKafkaPod = kind === 'kafka' && chain[0]?.kind === 'Pod' && cluster !== undefined
  return isKafkaPod ? { ...tool, instead: adviseOnKafkaPod(chain, cluster, kubectl), pause: null } : tool
}

/** These values of platform.confluent.io/type are also the kind of their custom resource. */
const CONFLUENT_KINDS = ['kafka', 'kraftcontroller', 'zookeeper', 'schemaregistry', 'connect']

/**
 * Detects Confluent for Kubernetes. It restarts brokers and KRaft controllers only when an annotation of their pod
 * template changes (see co-roll-cluster in its docs).
 */
const detectConfluent: ManagerDetector = (chain, { kubectl }) => {
  const type = findLabel(chain, 'platform.confluent.io/type')
  const controller = findController(chain, 'platform.confluent.io')
  if (type === undefined && controller === null) return null

  const kind = CONFLUENT_KINDS.find((each) => each === type) ?? controller?.kind.toLowerCase() ?? 'kafka'
  const name = controller?.name ?? chain.find((owned) => owned.kind === 'StatefulSet')?.name ?? kind
  const rollPatch =
    '{"spec":{"podTemplate":{"annotations":{"kafkacluster-manual-roll":"<a value it did not have before>"}}}}'

  return {
    name: 'Confluent for Kubernetes',
    reconciles: 'restart',
    instead:
      kind === 'kafka' || kind === 'kraftcontroller'
        ? kubectl(`patch ${kind} ${name} --type merge -p '${rollPatch}'`)
        : kubectl(`rollout restart statefulset/${name}`),
    pause: kubectl(`annotate ${kind} ${name} platform.confluent.io/block-reconcile=true`),
    freeTopics: kubectl('annotate kafkatopics --all platform.confluent.io/block-reconcile=true'),
  }
}

const ARGO_MANAGER_PATTERN = /^argocd-(?:application-)?controller$/

/**
 * Finds the application of an Argo CD before 3.0. That tracks objects by a label which Helm charts set too, so the
 * label counts only if Argo CD is a field manager.
 */
const findArgoInstance = (chain: readonly OwnerChainLink[]): string | undefined => {
  const synced = chain.find(({ fieldManagers }) => fieldManagers.some((name) => ARGO_MANAGER_PATTERN.test(name)))
  return synced && (synced.labels['app.kubernetes.io/instance'] ?? 'APPLICATION')
}

/** Detects Argo CD. The application's name is in the tracking id, `name:group/kind:namespace/name`, or in a label. */
const detectArgoCd: ManagerDetector = (chain) => {
  const tracked = findAnnotation(chain, 'argocd.argoproj.io/tracking-id')?.split(':')[0]
  // An application outside Argo CD's namespace is stored as `team_shop`, and argocd takes `team/shop`.
  const app = (tracked ?? findLabel(chain, 'argocd.argoproj.io/instance') ?? findArgoInstance(chain))?.replace('_', '/')
  if (app === undefined) return null
  return {
    name: 'Argo CD',
    reconciles: 'spec',
    instead: advise`change it where ${app} is declared, then: ${shellLine(`argocd app sync ${app}`)}`,
    pause: `argocd app set ${app} --sync-policy none`,
    pauseNote:
      `if an ApplicationSet owns ${app}, turn automated sync off in its template; ` +
      `if a parent application with self-heal deploys ${app}, pause that parent first, or it undoes the pause`,
  }
}

const detectFlux: ManagerDetector = (chain, scope) => {
  const kinds = { kustomization: 'kustomize.toolkit.fluxcd.io', helmrelease: 'helm.toolkit.fluxcd.io' }
  for (const [kind, group] of Object.entries(kinds)) {
    const name = findLabel(chain, `${group}/name`)
    if (name === undefined) continue
    const namespace = findLabel(chain, `${group}/namespace`) ?? 'flux-system'
    const fluxResource = [kind, name, '-n', namespace, ...listKubeContextFlags(scope)].join(' ')
    return {
      name: 'Flux',
      reconciles: 'spec',
      instead: advise`change it where ${name} is declared, then: ${shellLine(`flux reconcile ${fluxResource}`)}`,
      pause: `flux suspend ${fluxResource}`,
    }
  }
  return null
}

/** Detects Helm. It is passive: it changes nothing by itself, but the next upgrade restores the chart's values. */
const detectHelm: ManagerDetector = (chain, scope) => {
  const chart = findLabel(chain, 'helm.sh/chart') ?? findLabel(chain, 'chart')
  if (!chain.some(hasHelmLabels)) return null
  const release = compact(chain.map(findHelmRelease)).at(-1) ?? '<release>'
  // Bitnami's chart is recognised by its name, `kafka-<version>` or `zookeeper-<version>`, and its component label.
  const isBitnami =
    /^(?:kafka|zookeeper)-\d/.test(chart ?? '') && findLabel(chain, 'app.kubernetes.io/component') !== undefined
  return {
    name: isBitnami ? 'the Bitnami chart (Helm)' : 'Helm',
    reconciles: 'spec',
    isPassive: true,
    instead: formatHelm(scope, `upgrade ${release} <chart> --reuse-values --set <the change>`),
    pause: null,
  }
}

const BUILT_IN_API_PATTERN = /^(?:v1$|apps\/|batch\/)/

/**
 * Detects an operator that kdr does not know, by an owner that is a custom resource. If that resource owns the pods
 * directly, only the operator may restart them.
 */
const detectOtherOperator: ManagerDetector = (chain, { kubectl }) => {
  const controller = chain
    .map((each) => each.controller)
    .find((each) => each !== null && !BUILT_IN_API_PATTERN.test(each.apiVersion))
  if (controller == null) return null

  const { kind, name, apiVersion } = controller
  const resource = `${kind.toLowerCase()}.${apiVersion.split('/')[0]}`
  const makesPods = chain[0]?.controller === controller
  return {
    name: `the operator of ${kind} ${name}`,
    reconciles: makesPods ? 'restart' : 'spec',
    instead: makesPods
      ? `restart it as the documentation of that operator says`
      : advise`change it there: ${shellLine(kubectl(`edit ${resource} ${name}`))}`,
    pause: null,
  }
}

/**
 * Combines several managing tools into one description. The first acts on the workload. The later ones would undo its
 * pause, so they are paused before it. Helm counts only if it is alone, because Argo CD and Flux render charts too.
 */
export const combineManagingTools = (tools: readonly (ManagingTool | null)[]): ManagingTool | null => {
  const active = compact(tools).filter(({ isPassive }) => !isPassive)
  const [first] = active
  if (first === undefined) return compact(tools)[0] ?? null
  const pauses = compact(active.map(({ pause }) => pause)).reverse()
  const pauseNote = compact(active.map((tool) => tool.pauseNote)).join('; ')
  return {
    ...first,
    name: active.map(({ name }) => name).join(' and '),
    pause: first.pause === null ? null : pauses.join(' && '),
    ...(pauseNote !== '' && { pauseNote }),
  }
}

/** Detects the tools that deploy an object from its declaration: Argo CD, Flux or Helm. */
export const detectDeployingTool: ManagerDetector = (...subject) =>
  combineManagingTools([detectArgoCd, detectFlux, detectHelm].map((detect) => detect(...subject)))

export const detectKnownOperator: ManagerDetector = (...subject) =>
  detectStrimzi(...subject) ?? detectConfluent(...subject)

/** Returns the tool that manages a node, or null if only Kubernetes does. */
export const detectManagingTool: ManagerDetector = (...subject) =>
  combineManagingTools([
    detectKnownOperator(...subject) ?? detectOtherOperator(...subject),
    detectDeployingTool(...subject),
  ])

/** The fields of every workload that is not a StatefulSet. It starts its pods in no order, and deletes no claims. */
const UNORDERED_WORKLOAD = { first: 0, ordered: false, deletesClaims: { whenScaled: false, whenDeleted: false } }

const toStatefulSetWorkload = (statefulSet: V1StatefulSet): NodeWorkload => {
  const { first, replicas } = getOrdinalRange(statefulSet)
  const { whenScaled, whenDeleted } = statefulSet.spec?.persistentVolumeClaimRetentionPolicy ?? {}
  const deletesClaims = { whenScaled: whenScaled === 'Delete', whenDeleted: whenDeleted === 'Delete' }
  return {
    ...toWorkloadRef('StatefulSet', statefulSet),
    replicas,
    first,
    ordered: statefulSet.spec?.podManagementPolicy !== 'Parallel',
    deletesClaims,
  }
}

/**
 * Describes a ReplicaSet whose Deployment is absent or unreadable. Its replicas are the pods that kdr sees. kdr never
 * changes a ReplicaSet.
 */
const toReplicaSetWorkload = (name: string, pods: KubeSnapshot['pods']): NodeWorkload => {
  const replicas = pods.filter(({ metadata }) => getControllerRef(metadata)?.name === name).length
  return { kind: 'ReplicaSet', name, version: '', replicas, ...UNORDERED_WORKLOAD }
}

/** Returns the workload that recreates a node's pod. The value is null if the pod has no controller. */
export const getPodWorkload = (
  { pod, statefulSet, deployment, strimzi }: ExpectedPod,
  snapshot: KubeSnapshot,
): Known<NodeWorkload | null> => {
  const { pods, statefulSets, deployments } = snapshot
  if (statefulSet !== null) return known(toStatefulSetWorkload(statefulSet), statefulSets.by)
  if (strimzi !== undefined) {
    const { setName: name, podSet } = strimzi
    const [version, replicas] = [getSpecVersion(podSet?.metadata), podSet?.spec?.pods?.length ?? 0]
    return known({ kind: 'StrimziPodSet', name, version, replicas, ...UNORDERED_WORKLOAD }, 'StrimziPodSets')
  }

  if (deployment !== null)
    return known(
      { ...toWorkloadRef('Deployment', deployment), replicas: deployment.spec?.replicas ?? 1, ...UNORDERED_WORKLOAD },
      deployments.by,
    )

  const owner = getControllerRef(pod?.metadata)
  const source = 'owner references of the pod'
  if (owner === undefined) return known(null, source)
  if (owner.kind === 'ReplicaSet') return known(toReplicaSetWorkload(owner.name, pods), source)

  // The owner is of a kind that kdr does not know, or it is a StatefulSet that kdr has not found or may not list.
  const ownerList = owner.kind === 'StatefulSet' ? statefulSets : null
  return unknown(
    ownerList === null || ownerList.known
      ? `${owner.kind} ${owner.name} recreates it, and kdr does not read that kind`
      : ownerList.why,
    ownerList?.by ?? source,
  )
}

export const toOwnerChainLink = (kind: string, metadata: V1ObjectMeta | undefined): OwnerChainLink => ({
  kind,
  name: metadata?.name ?? '',
  labels: metadata?.labels ?? {},
  annotations: metadata?.annotations ?? {},
  fieldManagers: compact((metadata?.managedFields ?? []).map(({ manager }) => manager)),
  controller: getControllerRef(metadata) ?? null,
})

/**
 * Returns the tool that manages a pod. The result is unknown if kdr found none but could not read the pod's controller,
 * because Argo CD and Flux label the controller and not the pod.
 */
export const findPodManagingTool = (
  entry: ExpectedPod,
  snapshot: KubeSnapshot,
  scope: KubectlScope,
): Known<ManagingTool | null> => {
  const { name, pod, statefulSet, deployment, strimzi } = entry
  const podMetadata = (pod ?? getPodTemplate(entry))?.metadata
  const chain = compact([
    { ...toOwnerChainLink('Pod', podMetadata), name },
    statefulSet !== null && toOwnerChainLink('StatefulSet', statefulSet.metadata),
    deployment !== null && toOwnerChainLink('Deployment', deployment.metadata),
    ...compact([strimzi?.pool, strimzi?.kafka]).map(({ kind, metadata }) => toOwnerChainLink(kind, metadata)),
  ])
  const tool = detectManagingTool(chain, scope)
  const source = 'labels, annotations and owner references'
  if (tool !== null || statefulSet !== null || deployment !== null) return known(tool, source)

  const listsByOwnerKind = { StatefulSet: snapshot.statefulSets, ReplicaSet: snapshot.deployments }
  const ownerKind = getControllerRef(pod?.metadata)?.kind ?? ''
  const owners = ownerKind === 'StatefulSet' || ownerKind === 'ReplicaSet' ? listsByOwnerKind[ownerKind] : undefined
  return owners?.known === false ? unknown(owners.why, owners.by) : known(null, source)
}

/**
 * Returns when the node comes back by itself. The kubelet restarts a crashed container, but only a controller recreates
 * a deleted pod.
 */
export const getRestartPolicy = ({ pod, absent }: ExpectedPod): ClusterNode['restartPolicy'] => {
  if (absent !== null) return absent.reason === 'ScaledDown' ? 'never' : 'always'
  if (getControllerRef(pod?.metadata) !== undefined) return 'always'
  return pod?.spec?.restartPolicy === 'Never' ? 'never' : 'crashes'
}
