// Searches every namespace that kdr may read for the workloads that use the cluster, but that a rebuild does not stop
// by itself. The search takes one list of each kind, and no survey repeats it. What kdr may not read, or does not get
// in time, is part of the result and no error.
import { hostname } from 'node:os'
import type {
  V1ConfigMap,
  V1CronJob,
  V1Deployment,
  V1Job,
  V1Pod,
  V1Service,
  V1StatefulSet,
  V2HorizontalPodAutoscaler,
} from '@kubernetes/client-node'
import { compact, compareNames, unique } from '../../../collections.ts'
import { adviseToolPause } from '../../../model/node.ts'
import type { ApplicationSearch, OtherApplication } from '../../../model/rebuild.ts'
import { mapConcurrently } from '../../../ports/async.ts'
import { seconds } from '../../../units.ts'
import { systemClock } from '../../system/clock.ts'
import { deletesClaimsWhenScaled, formatRetainCommand } from '../claim-retention.ts'
import { getKubectlScope } from '../kubectl-commands.ts'
import { nullIfNotFound } from '../objects.ts'
import {
  createNamespaceLister,
  describeSearchGaps,
  findClosedNamespaces,
  PARALLEL_SEARCH_REQUESTS,
  type SearchedList,
  type SearchGap,
  toSearchGap,
} from '../read/all-namespaces.ts'
import { formatWorkloadRef, toWorkloadOfPod, UNENDED_PODS, type WorkloadRef } from '../read/pod-workloads.ts'
import { getTemplateRoles } from '../read/roster.ts'
import { getResource } from '../resources.ts'
import { isKdrWorkload, parseWorkloadName } from './application-names.ts'
import { findScalingManager, getSavedReplicas, isPartOfKafka, STOPPED_FOR_ANNOTATION } from './applications.ts'
import {
  type ApplicationContext,
  createAddressFinder,
  listAddressesAndHosts,
  listConfigMapNames,
  listPodSettings,
} from './cluster-addresses.ts'
import { isClusterWorkload, type ScalableKubeWorkload } from './statefulsets.ts'
import { formatStopCommands } from './stop-commands.ts'

const SEARCH_LISTS_TIMEOUT_MS = seconds(15)
/** The time for the single Services and ConfigMaps that no list had. */
const SINGLE_READS_TIMEOUT_MS = seconds(10)

/** A workload, or one of its pods, reduced to what the search needs. */
interface Sighting {
  readonly ref: WorkloadRef
  readonly addresses: readonly string[]
  readonly configMaps: readonly string[]
  /** Set for kdr itself, for the cluster's own parts, and for a workload that runs no pod and will start none. */
  readonly isIgnored: boolean
  readonly isPod: boolean
  /** Set for a Deployment or StatefulSet. */
  readonly scalable?: ScalableKubeWorkload
}

/** Returns the functions that reduce each kind of object to a sighting. */
const createSighters = ({ client, selectors }: ApplicationContext) => {
  const sight = (ref: WorkloadRef, object: V1StatefulSet, isIdle: boolean): Sighting => {
    const spec = object.spec?.template.spec
    const isOwnPart =
      ref.namespace === client.namespace && (isClusterWorkload(object, selectors) || isPartOfKafka(object))
    return {
      ref,
      addresses: listAddressesAndHosts(listPodSettings(spec)),
      configMaps: listConfigMapNames(spec),
      isIgnored: isIdle || isOwnPart || isKdrWorkload(object, []),
      isPod: false,
    }
  }
  const toRef = (kind: string, { metadata }: Pick<V1Pod, 'metadata'>): WorkloadRef => ({
    namespace: metadata?.namespace ?? '',
    kind,
    name: metadata?.name ?? '',
  })
  const withTemplate = ({ metadata = {} }: Pick<V1Pod, 'metadata'>, template = {}): V1StatefulSet => ({
    metadata,
    spec: { selector: {}, template },
  })

  return {
    scalable: (kind: ScalableKubeWorkload['kind']) => (object: V1Deployment & V1StatefulSet) => [
      { ...sight(toRef(kind.toLowerCase(), object), object, object.spec?.replicas === 0), scalable: { kind, object } },
    ],
    daemonSet: (object: V1StatefulSet) => [
      sight(toRef('daemonset', object), object, 'kdr.dev/stopped' in (object.spec?.template.spec?.nodeSelector ?? {})),
    ],
    cronJob: ({ spec, ...object }: V1CronJob) => [
      sight(toRef('cronjob', object), withTemplate(object, spec?.jobTemplate.spec?.template), spec?.suspend === true),
    ],
    job: ({ spec, status, ...object }: V1Job) =>
      status?.conditions?.some((each) => ['Complete', 'Failed'].includes(each.type) && each.status === 'True')
        ? []
        : [sight(toRef('job', object), withTemplate(object, spec?.template), spec?.suspend === true)],
    pod: (pod: V1Pod): readonly Sighting[] => {
      if (pod.metadata?.deletionTimestamp !== undefined) return []
      const isThisProcess = pod.metadata?.name === hostname()
      return [{ ...sight(toWorkloadOfPod(pod), withTemplate(pod, pod), isThisProcess), isPod: true }]
    },
  }
}

const toConfigMapEntry = ({ metadata, data }: V1ConfigMap): readonly [key: string, addresses: readonly string[]] => [
  `${metadata?.namespace}/${metadata?.name}`,
  listAddressesAndHosts(Object.values(data ?? {})),
]

/** Lists all kinds at once, so that a slow list does not take the time of the others. */
const listEverything = async (context: ApplicationContext, namespaces: readonly string[], deadline: AbortSignal) => {
  const list = createNamespaceLister(context.client, namespaces, deadline)
  const sighters = createSighters(context)
  const first = Promise.all([
    list({ resource: 'deployments', keep: sighters.scalable('Deployment') }),
    list({ resource: 'pods', fieldSelector: UNENDED_PODS, keep: sighters.pod }),
  ])
  const closed = first.then(findClosedNamespaces)
  const [[deployments, pods], statefulSets, cronJobs, daemonSets, jobs, services, configMaps, scalers] =
    await Promise.all([
      first,
      list({ resource: 'statefulsets', keep: sighters.scalable('StatefulSet') }, closed),
      list({ resource: 'cronjobs', keep: sighters.cronJob }, closed),
      list({ resource: 'daemonsets', keep: sighters.daemonSet }, closed),
      list({ resource: 'jobs', keep: sighters.job }, closed),
      list({ resource: 'services', keep: (each: V1Service) => [each] }, closed),
      list({ resource: 'configmaps', keep: (each: V1ConfigMap) => [toConfigMapEntry(each)] }, closed),
      list({ resource: 'horizontalpodautoscalers', keep: (each: V2HorizontalPodAutoscaler) => [each] }, closed),
    ])

  // A StatefulSet, DaemonSet or Job that kdr may not list shows by its pods.
  const isAlsoWithoutPods = ({ namespace }: SearchGap) => pods.gaps.some((each) => each.namespace === namespace)
  const gaps = [
    ...[deployments, pods, cronJobs].flatMap((each) => each.gaps),
    ...[statefulSets, daemonSets, jobs].flatMap((each) => each.gaps).filter(isAlsoWithoutPods),
    // The Services of the cluster's own namespace can also be read by name.
    ...services.gaps.filter(({ namespace }) => namespace !== context.client.namespace),
  ]
  const workloads: readonly SearchedList<Sighting>[] = [deployments, statefulSets, cronJobs, daemonSets, jobs, pods]
  return { sightings: workloads.flatMap(({ items }) => items), services, configMaps, scalers, gaps }
}

/** Returns the addresses in the ConfigMaps of these workloads. It reads by name those that a list may have left out. */
const completeConfigMaps = async (
  { client }: ApplicationContext,
  sightings: readonly Sighting[],
  listed: SearchedList<ReturnType<typeof toConfigMapEntry>>,
  deadline: AbortSignal,
) => {
  const addresses = new Map(listed.items)
  const unlisted = new Set(listed.gaps.map(({ namespace }) => namespace))
  const wanted = unique(
    sightings.flatMap(({ ref, configMaps }) => configMaps.map((name) => `${ref.namespace}/${name}`)),
  )
  const gaps = new Map<string, SearchGap>()
  await mapConcurrently(wanted, PARALLEL_SEARCH_REQUESTS, async (key) => {
    const [namespace = '', name = ''] = key.split('/')
    if (addresses.has(key) || gaps.has(namespace) || !(unlisted.has(namespace) || unlisted.has(null))) return
    try {
      const configMap = await nullIfNotFound(getResource({ ...client, namespace }, 'configmaps', name, deadline))
      addresses.set(key, toConfigMapEntry(configMap ?? {})[1])
    } catch (error) {
      gaps.set(namespace, toSearchGap({ resource: 'configmaps', namespace }, error, deadline))
    }
  })
  return { addresses, gaps: [...gaps.values()] }
}

/** Describes one workload. `seen` has the workload itself first, if kdr could list it, and then its pods. */
const toOtherApplication = (
  { client, selectors }: ApplicationContext,
  seen: readonly Sighting[],
  address: string,
  scalers: readonly V2HorizontalPodAutoscaler[],
): OtherApplication => {
  const { ref, scalable } = seen[0] as Sighting
  const there = { ...client, namespace: ref.namespace }
  const replicas = scalable?.object.spec?.replicas ?? seen.filter(({ isPod }) => isPod).length
  const commands = formatStopCommands(client, ref, replicas)
  const application = { name: formatWorkloadRef(ref, client.namespace), address, ...commands, isScalable: false }
  if (scalable === undefined) return application

  const ownScalers = scalers.filter(({ metadata }) => metadata?.namespace === ref.namespace)
  const tool = findScalingManager(scalable, ownScalers, getKubectlScope(there))
  const deletesClaims = scalable.kind === 'StatefulSet' && deletesClaimsWhenScaled(scalable.object)
  const cautions = compact([
    getTemplateRoles(scalable.object, selectors).includes('schema-registry') &&
      'first export its schemas, because its memory may have their last copy',
    isClusterWorkload(scalable.object, selectors) && 'it may be a node of another Kafka cluster',
    deletesClaims && 'a scale-down alone would delete its volume claims',
    tool !== null && tool.pause !== null && `first ${adviseToolPause(tool)}`,
  ])
  const stop = deletesClaims ? `${formatRetainCommand(there, ref.name)} && ${commands.stop}` : commands.stop
  return { ...application, stop, cautions, isScalable: true }
}

/** Returns the one spelling of a name of `applications`, which may also be `billing` or `sts/ledger`. */
const normalizeName = (text: string, own: string): string => {
  const parsed = parseWorkloadName(text, own)
  return parsed === null ? text : formatWorkloadRef({ ...parsed, kind: parsed.kind.toLowerCase() }, own)
}

/**
 * Searches for the workloads whose settings reach the brokers, apart from the `known` ones. `namespaces` are those to
 * ask if kdr may not list namespaces. Rejects only with the signal's reason.
 */
export const searchKubeApplications = async (
  context: ApplicationContext,
  namespaces: readonly string[],
  known: readonly string[],
  signal: AbortSignal,
): Promise<ApplicationSearch> => {
  const own = context.client.namespace
  const listed = await listEverything(context, namespaces, systemClock.deadline(SEARCH_LISTS_TIMEOUT_MS, signal))
  const knownNames = new Set(known.map((name) => normalizeName(name, own)))
  const unknown = [...Map.groupBy(listed.sightings, ({ ref }) => formatWorkloadRef(ref, own))]
    .filter(([name]) => !knownNames.has(name))
    .sort(([a], [b]) => compareNames(a, b))
  const active = unknown.map(([, seen]) => seen).filter((seen) => !seen.some(({ isIgnored }) => isIgnored))

  const deadline = systemClock.deadline(SINGLE_READS_TIMEOUT_MS, signal)
  const ownWorkloads = listed.sightings.flatMap(({ ref, scalable }) =>
    ref.namespace === own && scalable !== undefined ? [scalable.object as V1StatefulSet] : [],
  )
  const findAddress = createAddressFinder(context, ownWorkloads, listed.services.items, deadline)
  const serviceGaps: SearchGap[] = []
  const noteGap = (error: unknown): null => {
    serviceGaps.push(toSearchGap({ resource: 'services', namespace: own }, error, deadline))
    return null
  }

  const configMaps = await completeConfigMaps(
    context,
    active.flat(),
    listed.configMaps,
    // Half of the time is kept for the Services.
    systemClock.deadline(SINGLE_READS_TIMEOUT_MS / 2, signal),
  )
  const found = await mapConcurrently(active, PARALLEL_SEARCH_REQUESTS, async (seen) => {
    const { namespace } = (seen[0] as Sighting).ref
    const addresses = seen.flatMap((each) => [
      ...each.addresses,
      ...each.configMaps.flatMap((name) => configMaps.addresses.get(`${namespace}/${name}`) ?? []),
    ])
    const address = await findAddress(unique(addresses), namespace).catch(noteGap)
    return address === null ? [] : [toOtherApplication(context, seen, address, listed.scalers.items)]
  })
  signal.throwIfAborted()

  const isStoppedForCluster = ({ scalable }: Sighting) =>
    scalable?.object.metadata?.annotations?.[STOPPED_FOR_ANNOTATION] === own &&
    getSavedReplicas(scalable.object) !== null
  return {
    applications: found.flat(),
    stopped: unknown.flatMap(([name, seen]) => (seen.some(isStoppedForCluster) ? [name] : [])),
    unsearched: describeSearchGaps([...listed.gaps, ...configMaps.gaps, ...serviceGaps], namespaces),
  }
}
