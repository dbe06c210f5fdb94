// Finds the applications that use a cluster, scales them to 0 for a rebuild, and scales them up again. These are Schema
// Registry, Connect, the workloads that the configuration names, and those whose settings have a broker's address.

import {
  PatchStrategy,
  setHeaderOptions,
  type V1Deployment,
  type V1Pod,
  type V1PodSpec,
  type V1Service,
  type V2HorizontalPodAutoscaler,
} from '@kubernetes/client-node'
import { errorMessage, hasCode, KdrError } from '../../../errors.ts'
import { type Known, known } from '../../../model/known.ts'
import type { ManagingTool } from '../../../model/node.ts'
import type { KafkaApplication } from '../../../model/rebuild.ts'
import { deletesClaimsWhenScaled, formatRetainCommand } from '../claim-retention.ts'
import { KDR_FIELD_MANAGER, type KubeClient } from '../client.ts'
import { getKubectlScope, type KubectlScope, SAVED_REPLICAS_ANNOTATION } from '../kubectl-commands.ts'
import { listDnsTargets } from '../network/dial.ts'
import { getDeclaredReplicas, getSpecVersion, nullIfNotFound } from '../objects.ts'
import { combineManagingTools, detectDeployingTool, detectKnownOperator, toOwnerChainLink } from '../read/owners.ts'
import { hasPodEnded } from '../read/pods.ts'
import {
  getPodRoles,
  getTemplateRoles,
  type KubeLabels,
  matchesObjectSelector,
  type RoleSelectors,
} from '../read/roster.ts'
import { getControllerRef, getResource, listResources } from '../resources.ts'
import { listStrimziApplications } from '../strimzi/applications.ts'
import {
  getWorkloadResource,
  type KubeWorkloadObject,
  type KubeWorkloadRef,
  updateKubeWorkload,
} from '../workload-writes.ts'
import { ALL_DEPLOYMENTS, explainUnselected, listOtherNamespaces, parseWorkloadName } from './application-names.ts'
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

const findScalingManager = (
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

const ADDRESS_PATTERN = /([A-Za-z0-9][\w.-]*):(\d{2,5})\b/g
/** Ports of a service in front of brokers that no client of Kafka uses. */
const NON_CLIENT_PORT_PATTERN = /jmx|metric|prom|jolokia|agent|health|http|admin|controller/i

/** Lists the values of the variables, the command and the arguments of a pod's containers. */
const listPodSettings = ({ initContainers = [], containers }: V1PodSpec): readonly string[] =>
  [...initContainers, ...containers].flatMap(({ env = [], command = [], args = [] }) => [
    ...env.flatMap(({ value }) => value ?? []),
    ...command,
    ...args,
  ])

const listConfigMapNames = ({ initContainers = [], containers, volumes = [] }: V1PodSpec): readonly string[] => {
  const referenced = [...initContainers, ...containers].flatMap(({ env = [], envFrom = [] }) => [
    ...env.map(({ valueFrom }) => valueFrom?.configMapKeyRef?.name),
    ...envFrom.map(({ configMapRef }) => configMapRef?.name),
  ])
  const mounted = volumes.flatMap(({ configMap, projected }) => [
    configMap?.name,
    ...(projected?.sources ?? []).map((source) => source.configMap?.name),
  ])
  return [...new Set([...referenced, ...mounted].flatMap((name) => name ?? []))]
}

const isLabelSubset = (part: KubeLabels, whole: KubeLabels): boolean => {
  const pairs = Object.entries(part)
  return pairs.length > 0 && pairs.every(([key, value]) => whole[key] === value)
}

const hasClientPort = ({ spec }: V1Service, port: number): boolean => {
  const ports = spec?.ports ?? []
  return (
    ports.length === 0 || ports.some((each) => each.port === port && !NON_CLIENT_PORT_PATTERN.test(each.name ?? ''))
  )
}

interface BrokerPodLabels {
  /** Labels of the brokers' pods, from the templates of their workloads. */
  readonly labels: readonly KubeLabels[]
  readonly selectors: RoleSelectors
}

/**
 * Returns a function that finds the first address of this cluster in a pod's settings, or null. It reads the pod's
 * ConfigMaps only if the pod itself has no such address.
 */
const createAddressFinder = (client: KubeClient, { labels, selectors }: BrokerPodLabels, signal: AbortSignal) => {
  const { namespace } = client
  const isBrokerByService = new Map<string, Promise<boolean>>()

  const isBrokerService = async (name: string, port: number): Promise<boolean> => {
    const service = await nullIfNotFound(getResource(client, 'services', name, signal))
    const selector = service?.spec?.selector ?? {}
    const selectsBrokers =
      labels.some((each) => isLabelSubset(selector, each)) ||
      getPodRoles(selector, undefined, selectors).includes('broker')
    return service !== null && selectsBrokers && hasClientPort(service, port)
  }

  const isClusterAddress = async (host: string, port: number): Promise<boolean> => {
    for (const target of listDnsTargets(host, namespace)) {
      if (target.kind === 'address') continue
      const name = target.kind === 'pod' ? target.subdomain : target.service
      if (name === null || target.namespace !== namespace) continue
      const key = `${name}:${port}`
      const isBroker = isBrokerByService.get(key) ?? isBrokerService(name, port)
      isBrokerByService.set(key, isBroker)
      if (await isBroker) return true
    }
    return false
  }

  const findAddress = async (texts: readonly string[]): Promise<string | null> => {
    const addresses = new Set(
      texts.flatMap((text) => Array.from(text.matchAll(ADDRESS_PATTERN), ([address]) => address)),
    )
    for (const address of addresses) {
      const colon = address.lastIndexOf(':')
      if (await isClusterAddress(address.slice(0, colon), Number(address.slice(colon + 1)))) return address
    }
    return null
  }

  return async (spec: V1PodSpec): Promise<string | null> => {
    const direct = await findAddress(listPodSettings(spec))
    if (direct !== null) return direct
    for (const name of listConfigMapNames(spec)) {
      const configMap = await nullIfNotFound(getResource(client, 'configmaps', name, signal))
      const address = await findAddress(Object.values(configMap?.data ?? {}))
      if (address !== null) return address
    }
    return null
  }
}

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
const isPartOfKafka = ({ object }: ScalableKubeWorkload): boolean =>
  object.metadata?.labels?.['strimzi.io/kind'] === 'Kafka'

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
  ...(workload.kind === 'StatefulSet' &&
    deletesClaimsWhenScaled(workload.object) && {
      retainCommand: formatRetainCommand(client, workload.object.metadata?.name ?? ''),
    }),
})

const SERVICE_ROLES = ['schema-registry', 'connect'] as const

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

/**
 * Returns the applications that use the cluster. Throws `forbidden` if kdr may not list workloads, or may not read a
 * Service or ConfigMap.
 */
export const listKubeApplications = async (
  client: KubeClient,
  selectors: RoleSelectors,
  configuredNames: readonly string[],
  signal: AbortSignal,
): Promise<readonly KafkaApplication[]> => {
  const ownSpace = await readNamespaceWorkloads(client, true, signal)
  const configured = await findNamedWorkloads(ownSpace, configuredNames, selectors, signal)

  const brokers = ownSpace.all.filter(({ object }) => getTemplateRoles(object, selectors).includes('broker'))
  const labels = brokers.map(({ object }) => object.spec?.template.metadata?.labels ?? {})
  const findAddress = createAddressFinder(client, { labels, selectors }, signal)

  const candidates = ownSpace.all.filter(
    (each) =>
      !configured.has(each) &&
      !isClusterWorkload(each.object, selectors) &&
      !isWorkloadSwitchedOff(each) &&
      !isPartOfKafka(each),
  )
  const findServiceRole = ({ object }: ScalableKubeWorkload) =>
    SERVICE_ROLES.find((role) => getTemplateRoles(object, selectors).includes(role))

  const detected = candidates.map(async (workload): Promise<readonly KafkaApplication[]> => {
    const name = formatWorkloadName(workload)
    const role = findServiceRole(workload)
    if (role !== undefined)
      return [toKubeApplication(ownSpace, workload, { name, role, because: 'it keeps its data in Kafka' })]
    if (getSavedReplicas(workload.object) !== null)
      return [toKubeApplication(ownSpace, workload, { name, role: 'application', because: 'kdr has scaled it to 0' })]
    const spec = workload.object.spec?.template.spec
    // If the configuration names applications, kdr does not look for further ones by their settings.
    const address = configuredNames.length > 0 || spec === undefined ? null : await findAddress(spec)
    return address === null
      ? []
      : [toKubeApplication(ownSpace, workload, { name, role: 'application', because: `its settings name ${address}` })]
  })

  const configuredApplications = [...configured].map(([workload, { space, name, selectedBy }]) => ({
    ...toKubeApplication(space, workload, {
      name,
      role: findServiceRole(workload) ?? 'application',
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
const HOLD_AT_ZERO: KubeScaleChange = {
  replicas: 0,
  annotate: (current) => {
    const count = getSavedReplicas(current) ?? current.spec?.replicas ?? 1
    return count === 0 ? null : { [SAVED_REPLICAS_ANNOTATION]: String(count) }
  },
}

export const holdKubeApplication = (
  client: KubeClient,
  application: KubeApplicationRef,
  signal: AbortSignal,
): Promise<void> => scaleApplication(client, application, HOLD_AT_ZERO, signal)

export const releaseKubeApplication = (
  client: KubeClient,
  application: KubeApplicationRef,
  replicas: number,
  signal: AbortSignal,
): Promise<void> =>
  scaleApplication(client, application, { replicas, annotate: () => ({ [SAVED_REPLICAS_ANNOTATION]: null }) }, signal)
