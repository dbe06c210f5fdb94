// Finds the applications that use a cluster, scales them to 0 for a rebuild, and scales them up again. These are Schema
// Registry, Connect, the workloads that the configuration names, and those whose settings have a broker's address.

import {
  PatchStrategy,
  setHeaderOptions,
  type V1Deployment,
  type V1Pod,
  type V1PodSpec,
  type V1StatefulSet,
  type V2HorizontalPodAutoscaler,
} from '@kubernetes/client-node'
import { errorMessage, hasCode, KdrError } from '../../../errors.ts'
import { type Known, known } from '../../../model/known.ts'
import type { ManagingTool } from '../../../model/node.ts'
import type { KafkaApplication } from '../../../model/rebuild.ts'
import { deletesClaimsWhenScaled, formatRetainCommand } from '../claim-retention.ts'
import { KDR_FIELD_MANAGER, type KubeClient } from '../client.ts'
import { getKubectlScope, type KubectlScope, SAVED_REPLICAS_ANNOTATION } from '../kubectl-commands.ts'
import { getDeclaredReplicas, getSpecVersion, nullIfNotFound } from '../objects.ts'
import { combineManagingTools, detectDeployingTool, detectKnownOperator, toOwnerChainLink } from '../read/owners.ts'
import { hasPodEnded } from '../read/pods.ts'
import { getTemplateRoles, matchesObjectSelector, type RoleSelectors } from '../read/roster.ts'
import { getControllerRef, getResource, listResources } from '../resources.ts'
import { listStrimziApplications } from '../strimzi/applications.ts'
import {
  getWorkloadResource,
  type KubeWorkloadObject,
  type KubeWorkloadRef,
  updateKubeWorkload,
} from '../workload-writes.ts'
import {
  ALL_DEPLOYMENTS,
  explainUnselected,
  isKdrWorkload,
  listOtherNamespaces,
  parseWorkloadName,
} from './application-names.ts'
import {
  type ApplicationContext,
  createAddressFinder,
  listConfigMapNames,
  listHostPorts,
  listPodSettings,
} from './cluster-addresses.ts'
import { isClusterWorkload, type ScalableKubeWorkload } from './statefulsets.ts'

// The next functions find the tools that would scale an application up again. A HorizontalPodAutoscaler alone would
// not, because it ignores a workload at 0.

type PodAutoscaler = V2HorizontalPodAutoscaler

/** Detects KEDA, which scales up from 0. kdr recognises it by the HorizontalPodAutoscaler that KEDA creates. */
const detectKeda = (
  { kind, object }: ScalableKubeWorkload,
  scalers: readonly PodAutoscaler[],
  { kubectl }: KubectlScope,
): ManagingTool | null => {
  for (const { metadata, spec } of scalers) {
    const scaledObject = metadata?.ownerReferences?.find((each) => each.kind === 'ScaledObject')
    if (
      scaledObject === undefined ||
      spec?.scaleTargetRef.kind !== kind ||
      spec.scaleTargetRef.name !== object.metadata?.name
    )
      continue
    const pause = kubectl(`annotate scaledobject ${scaledObject.name} autoscaling.keda.sh/paused=true`)
    return { name: `KEDA (ScaledObject ${scaledObject.name})`, reconciles: 'spec', instead: pause, pause }
  }
  return null
}

/** Detects an operator that kdr does not know. It would restore the replicas of its own resource. */
const detectOperator = ({ object }: ScalableKubeWorkload): ManagingTool | null => {
  const owner = getControllerRef(object.metadata)
  if (owner === undefined) return null
  const what = `${owner.kind} ${owner.name}`
  return {
    name: `the operator of ${what}`,
    reconciles: 'spec',
    instead: `scale ${what} to 0`,
    pause: `scale ${what} itself to 0, or stop its operator`,
  }
}

export const findScalingManager = (
  workload: ScalableKubeWorkload,
  scalers: readonly PodAutoscaler[],
  scope: KubectlScope,
): ManagingTool | null => {
  const { kind, object } = workload
  const chain = [
    { ...toOwnerChainLink('Pod', object.spec?.template.metadata), name: '<pod>' },
    toOwnerChainLink(kind, object.metadata),
  ]
  return combineManagingTools([
    detectKeda(workload, scalers, scope),
    detectKnownOperator(chain, scope) ?? detectOperator(workload),
    detectDeployingTool(chain, scope),
  ])
}

/** Names the cluster's namespace on a workload of another one, while kdr keeps that workload stopped. */
export const STOPPED_FOR_ANNOTATION = 'kdr.dev/stopped-for'

export const getSavedReplicas = ({ metadata }: KubeWorkloadObject): number | null => {
  const count = Number(metadata?.annotations?.[SAVED_REPLICAS_ANNOTATION])
  return Number.isInteger(count) && count > 0 ? count : null
}

/** Returns whether a workload is switched off on purpose, because its manifest says 0 replicas. */
const isWorkloadSwitchedOff = ({ object }: ScalableKubeWorkload): boolean =>
  object.spec?.replicas === 0 && getSavedReplicas(object) === null && getDeclaredReplicas(object) === 0

/**
 * Returns whether a workload belongs to a Strimzi Kafka resource, as its entity operator, exporter and Cruise Control
 * do.
 */
export const isPartOfKafka = ({ metadata }: KubeWorkloadObject): boolean =>
  metadata?.labels?.['strimzi.io/kind'] === 'Kafka'

/** The Deployments and StatefulSets (`all`) of one namespace, with its pods and autoscalers. */
interface NamespaceWorkloads {
  readonly client: KubeClient
  readonly all: readonly ScalableKubeWorkload[]
  readonly pods: readonly V1Pod[]
  readonly scalers: readonly PodAutoscaler[]
}

const readNamespaceWorkloads = async (
  client: KubeClient,
  withStatefulSets: boolean,
  signal: AbortSignal,
): Promise<NamespaceWorkloads> => {
  const [deployments, statefulSets, pods, scalers] = await Promise.all([
    listResources(client, 'deployments.apps', signal),
    withStatefulSets ? listResources(client, 'statefulsets.apps', signal) : [],
    listResources(client, 'pods', signal),
    listResources(client, 'horizontalpodautoscalers.autoscaling', signal),
  ])
  const all = [
    ...deployments.map((object): ScalableKubeWorkload => ({ kind: 'Deployment', object })),
    ...statefulSets.map((object): ScalableKubeWorkload => ({ kind: 'StatefulSet', object })),
  ]
  return { client, all, pods, scalers }
}

/**
 * Counts a workload's ready pods. At 0 replicas it counts the pods that are still stopping, because they may still
 * write.
 */
const countActivePods = (
  { object: { metadata, spec, status } }: ScalableKubeWorkload,
  pods: readonly V1Pod[],
): Known<number> => {
  if ((spec?.replicas ?? 1) === 0) {
    const stopping = pods.filter(
      (pod) => matchesObjectSelector(spec?.selector, pod.metadata?.labels ?? {}) && !hasPodEnded(pod),
    )
    return known(stopping.length, 'Pods')
  }
  const isCurrent = (status?.observedGeneration ?? 0) >= (metadata?.generation ?? 0)
  return known(isCurrent ? (status?.readyReplicas ?? 0) : 0, 'its status')
}

const toKubeApplication = (
  { client, pods, scalers }: NamespaceWorkloads,
  workload: ScalableKubeWorkload,
  { name, role, because }: Pick<KafkaApplication, 'name' | 'role' | 'because'>,
): KafkaApplication => ({
  name,
  role,
  version: getSpecVersion(workload.object.metadata),
  replicas: workload.object.spec?.replicas ?? 1,
  ready: countActivePods(workload, pods),
  savedReplicas: getSavedReplicas(workload.object),
  because,
  owner: known(
    findScalingManager(workload, scalers, getKubectlScope(client)),
    'labels, annotations, owner references and autoscalers',
  ),
  // kdr never stops its own pods, even if the configuration names them.
  ...(isKdrWorkload(workload.object, pods) && { isUnscalable: true as const }),
  ...(workload.kind === 'StatefulSet' &&
    deletesClaimsWhenScaled(workload.object) && {
      retainCommand: formatRetainCommand(client, workload.object.metadata?.name ?? ''),
    }),
})

const SERVICE_ROLES = ['schema-registry', 'connect'] as const

const findServiceRole = ({ object }: ScalableKubeWorkload, selectors: RoleSelectors) =>
  SERVICE_ROLES.find((role) => getTemplateRoles(object, selectors).includes(role))

/** Returns a workload's name in the form that `kubectl get` takes. */
const formatWorkloadName = ({ kind, object }: ScalableKubeWorkload): string =>
  `${kind.toLowerCase()}/${object.metadata?.name ?? ''}`

interface NamedWorkload extends Pick<KafkaApplication, 'name' | 'selectedBy'> {
  /** The namespace that has the workload. */
  readonly space: NamespaceWorkloads
}

/**
 * Returns the Deployments that a pattern such as `shop/*` selects, apart from those that the configuration names one by
 * one. `leftOut` names those that the pattern does not select, each with the reason.
 */
const selectDeployments = (
  space: NamespaceWorkloads,
  pattern: string,
  named: ReadonlyMap<ScalableKubeWorkload, NamedWorkload>,
  selectors: RoleSelectors,
) => {
  const judged = space.all
    .filter((workload) => workload.kind === 'Deployment' && !named.has(workload))
    .map((workload) => ({ workload, why: explainUnselected(workload.object as V1Deployment, space.pods, selectors) }))
  const leftOut = judged.flatMap(({ workload, why }) =>
    why === null ? [] : `${workload.object.metadata?.name} (${why})`,
  )
  return { workloads: judged.flatMap(({ workload, why }) => (why === null ? workload : [])), pattern, leftOut }
}

/**
 * Finds the workloads that the configuration names, also in other namespaces. One that is named directly, and not by a
 * pattern, keeps the name as the configuration writes it.
 */
const findNamedWorkloads = async (
  ownSpace: NamespaceWorkloads,
  configuredNames: readonly string[],
  selectors: RoleSelectors,
  signal: AbortSignal,
): Promise<ReadonlyMap<ScalableKubeWorkload, NamedWorkload>> => {
  const otherSpaces = listOtherNamespaces(configuredNames, ownSpace.client.namespace).map(
    ({ namespace, hasStatefulSets }) =>
      readNamespaceWorkloads({ ...ownSpace.client, namespace }, hasStatefulSets, signal),
  )
  const spaces = [ownSpace, ...(await Promise.all(otherSpaces))]
  const entries = configuredNames.flatMap((text) => {
    const parsed = parseWorkloadName(text, ownSpace.client.namespace)
    const space = spaces.find(({ client }) => client.namespace === parsed?.namespace)
    return parsed === null || space === undefined ? [] : [{ ...parsed, text, space }]
  })

  const found = new Map<ScalableKubeWorkload, NamedWorkload>()
  for (const { space, kind, name, text } of entries) {
    const workload = space.all.find((each) => each.kind === kind && each.object.metadata?.name === name)
    if (workload !== undefined) found.set(workload, { space, name: text })
  }

  for (const { space, namespace, text } of entries.filter(({ name }) => name === ALL_DEPLOYMENTS)) {
    const { workloads, ...selectedBy } = selectDeployments(space, text, found, selectors)
    const prefix = space === ownSpace ? '' : `${namespace}/`
    for (const workload of workloads)
      found.set(workload, { space, name: `${prefix}${formatWorkloadName(workload)}`, selectedBy })
  }
  return found
}

/** Reads single workloads by their names, in any namespace. Unknown names are omitted. Throws `forbidden`. */
export const readNamedApplications = async (
  { client, selectors }: ApplicationContext,
  names: readonly string[],
  signal: AbortSignal,
): Promise<readonly KafkaApplication[]> => {
  const isOwn = (name: string) => parseWorkloadName(name, client.namespace)?.namespace === client.namespace
  const ownSpace = names.some(isOwn)
    ? await readNamespaceWorkloads(client, true, signal)
    : { client, all: [], pods: [], scalers: [] }
  return Array.from(await findNamedWorkloads(ownSpace, names, selectors, signal), ([workload, { space, name }]) => {
    const role = findServiceRole(workload, selectors) ?? 'application'
    return toKubeApplication(space, workload, { name, role, because: 'the operator has named it' })
  })
}

/**
 * Returns the applications that a rebuild stops by itself. Throws `forbidden` if kdr may not list workloads, or may not
 * read a Service or ConfigMap.
 */
export const listKubeApplications = async (
  context: ApplicationContext,
  configuredNames: readonly string[],
  signal: AbortSignal,
): Promise<readonly KafkaApplication[]> => {
  const { client, selectors } = context
  const ownSpace = await readNamespaceWorkloads(client, true, signal)
  const configured = await findNamedWorkloads(ownSpace, configuredNames, selectors, signal)

  const objects = ownSpace.all.map(({ object }) => object as V1StatefulSet)
  const findFirst = createAddressFinder(context, objects, [], signal)
  /** Reads the pod's ConfigMaps only if the pod itself has no address of the cluster. */
  const findAddress = async (spec: V1PodSpec | undefined): Promise<string | null> => {
    let address = await findFirst(listHostPorts(listPodSettings(spec)), client.namespace)
    for (const name of listConfigMapNames(spec)) {
      if (address !== null) break
      const configMap = await nullIfNotFound(getResource(client, 'configmaps', name, signal))
      address = await findFirst(listHostPorts(Object.values(configMap?.data ?? {})), client.namespace)
    }
    return address
  }

  const candidates = ownSpace.all.filter(
    (each) =>
      !configured.has(each) &&
      !isClusterWorkload(each.object, selectors) &&
      !isWorkloadSwitchedOff(each) &&
      !isPartOfKafka(each.object),
  )

  const detected = candidates.map(async (workload): Promise<readonly KafkaApplication[]> => {
    const name = formatWorkloadName(workload)
    const role = findServiceRole(workload, selectors)
    if (role !== undefined)
      return [toKubeApplication(ownSpace, workload, { name, role, because: 'it keeps its data in Kafka' })]
    if (getSavedReplicas(workload.object) !== null)
      return [toKubeApplication(ownSpace, workload, { name, role: 'application', because: 'kdr has scaled it to 0' })]
    // If the configuration names applications, kdr stops no others by itself. other-applications.ts lists them.
    if (configuredNames.length > 0 || isKdrWorkload(workload.object, ownSpace.pods)) return []
    const address = await findAddress(workload.object.spec?.template.spec)
    return address === null
      ? []
      : [toKubeApplication(ownSpace, workload, { name, role: 'application', because: `its settings name ${address}` })]
  })

  const configuredApplications = [...configured].map(([workload, { space, name, selectedBy }]) => ({
    ...toKubeApplication(space, workload, {
      name,
      role: findServiceRole(workload, selectors) ?? 'application',
      because: `the configuration names ${selectedBy?.pattern ?? 'it'}`,
    }),
    ...(selectedBy && { selectedBy }),
  }))

  return [
    ...configuredApplications,
    ...(await Promise.all(detected)).flat(),
    ...(await listStrimziApplications(client, ownSpace.pods, signal)),
  ]
}

// The code below scales applications. A scale to 0 records the former number of replicas in the same write.

type KubeApplicationRef = Pick<KafkaApplication, 'name' | 'version'>

interface KubeScaleChange {
  /** The new number of replicas, or null to keep the current one. */
  readonly replicas: number | null
  /**
   * Returns the annotations to write, or null to write nothing at all. An annotation with the value null is removed.
   */
  readonly annotate: (current: KubeWorkloadObject) => Readonly<Record<string, string | null>> | null
}

/** Changes a workload's replicas and annotations in one write. Throws `workload-changed`. */
export const scaleAndAnnotate = async (
  client: KubeClient,
  workload: KubeWorkloadRef,
  change: KubeScaleChange,
  signal: AbortSignal,
): Promise<void> => {
  const { apps, namespace } = client
  const { kind, name } = workload
  const spec = change.replicas === null ? null : { replicas: change.replicas }
  await updateKubeWorkload(client, workload, spec, signal, async (resourceVersion, current) => {
    const annotations = change.annotate(current)
    if (annotations === null) return
    const body = { metadata: { resourceVersion, annotations }, ...(spec && { spec }) }
    const params = { name, namespace, body, fieldManager: KDR_FIELD_MANAGER }
    await client.call<unknown>(
      signal,
      { verb: 'patch', resource: getWorkloadResource(workload), name, namespace },
      (options) => {
        const merging = setHeaderOptions('Content-Type', PatchStrategy.MergePatch, options)
        return kind === 'StatefulSet'
          ? apps.patchNamespacedStatefulSet(params, merging)
          : apps.patchNamespacedDeployment(params, merging)
      },
    )
  })
}

const scaleApplication = async (
  client: KubeClient,
  { name, version }: KubeApplicationRef,
  change: KubeScaleChange,
  signal: AbortSignal,
): Promise<void> => {
  const workload = parseWorkloadName(name, client.namespace)
  if (workload === null)
    throw new KdrError(`${name} is not the name of a Deployment or StatefulSet`, {
      code: 'no-such-application',
      exit: 'usage',
    })

  try {
    await scaleAndAnnotate(
      { ...client, namespace: workload.namespace },
      { kind: workload.kind, name: workload.name, version },
      change,
      signal,
    )
  } catch (error) {
    if (!hasCode(error, 'workload-changed')) throw error
    throw new KdrError(errorMessage(error), {
      code: 'application-changed',
      exit: 'refused',
      hint: 'Look again: run the same command',
      cause: error,
    })
  }
}

/** Scales to 0 and records the former replicas. A workload that was already at 0 is left unchanged. */
const holdAtZero = (ownNamespace: string): KubeScaleChange => ({
  replicas: 0,
  annotate: (current) => {
    const count = getSavedReplicas(current) ?? current.spec?.replicas ?? 1
    if (count === 0) return null
    const isElsewhere = (current.metadata?.namespace ?? ownNamespace) !== ownNamespace
    return {
      [SAVED_REPLICAS_ANNOTATION]: String(count),
      ...(isElsewhere && { [STOPPED_FOR_ANNOTATION]: ownNamespace }),
    }
  },
})

const WITHOUT_MARKS = { [SAVED_REPLICAS_ANNOTATION]: null, [STOPPED_FOR_ANNOTATION]: null }

export const holdKubeApplication = (
  client: KubeClient,
  application: KubeApplicationRef,
  signal: AbortSignal,
): Promise<void> => scaleApplication(client, application, holdAtZero(client.namespace), signal)

export const releaseKubeApplication = (
  client: KubeClient,
  application: KubeApplicationRef,
  replicas: number,
  signal: AbortSignal,
): Promise<void> => scaleApplication(client, application, { replicas, annotate: () => WITHOUT_MARKS }, signal)
