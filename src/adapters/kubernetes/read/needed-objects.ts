// Finds the objects that a node needs and that do not exist: the Services of its names, and the ConfigMaps, Secrets and
// ServiceAccount of its pod. Only "not found" proves that, from the API server or from the pod's own events.
import type { CoreV1Event, V1PodSpec, V1Service } from '@kubernetes/client-node'
import { compact } from '../../../collections.ts'
import { errorMessage, KdrError } from '../../../errors.ts'
import { isKnownAs, type Known, known, mapKnown, unknown, valueOrSafeChoice } from '../../../model/known.ts'
import type { MissingObject, WaitingReason } from '../../../model/node.ts'
import type { PlatformObject } from '../../../model/rebuild.ts'
import type { KubeClient } from '../client.ts'
import { type KubeManifest, nullIfNotFound } from '../objects.ts'
import { findManifest } from '../rebuild/missing-objects.ts'
import { getResource } from '../resources.ts'
import { type ExpectedPod, getPodTemplate, matchesObjectSelector } from './roster.ts'
import {
  findServiceOfHost,
  getPodSpec,
  listUsedServices,
  type NameContext,
  type ServiceRef,
  type UsedService,
} from './service-names.ts'

const RESOURCE_BY_KIND = {
  Service: 'services',
  ConfigMap: 'configmaps',
  Secret: 'secrets',
  ServiceAccount: 'serviceaccounts',
} as const

interface NeededObject extends PlatformObject {
  readonly kind: keyof typeof RESOURCE_BY_KIND
}

const isSameObject = (a: PlatformObject, b: PlatformObject): boolean => a.kind === b.kind && a.name === b.name

/** Lists the objects without which the kubelet does not start this pod. */
const listPodReferences = (spec: V1PodSpec | undefined): readonly NeededObject[] => {
  const need = (kind: NeededObject['kind'], reference?: { name?: string | undefined; optional?: boolean }) =>
    reference?.name && reference.optional !== true ? [{ kind, name: reference.name }] : []
  const containers = [...(spec?.initContainers ?? []), ...(spec?.containers ?? [])]
  return [
    ...need('ServiceAccount', { name: spec?.serviceAccountName }),
    ...(spec?.volumes ?? []).flatMap(({ configMap, secret, projected }) => [
      ...need('ConfigMap', configMap),
      ...need('Secret', { ...secret, name: secret?.secretName }),
      ...(projected?.sources ?? []).flatMap((each) => [
        ...need('ConfigMap', each.configMap),
        ...need('Secret', each.secret),
      ]),
    ]),
    ...containers.flatMap(({ env = [], envFrom = [] }) => [
      ...envFrom.flatMap((each) => [...need('ConfigMap', each.configMapRef), ...need('Secret', each.secretRef)]),
      ...env.flatMap(({ valueFrom }) => [
        ...need('ConfigMap', valueFrom?.configMapKeyRef),
        ...need('Secret', valueFrom?.secretKeyRef),
      ]),
    ]),
  ].filter((object, at, all) => all.findIndex((other) => isSameObject(object, other)) === at)
}

/** Whether the text has Kubernetes' own words for this object, such as `configmap "kafka" not found`. */
const saysNotFound = (text: string, { kind, name }: PlatformObject): boolean =>
  new RegExp(`${kind}s? "${RegExp.escape(name)}" not found`, 'i').test(text)

/** The reasons of a pod that has yet to get its volumes. Its events then say what it lacks. */
const MOUNTING_REASONS: readonly string[] = ['ContainerCreating', 'FailedMount']

interface PodNeeds {
  readonly missing: readonly MissingObject[]
  /** The pod's reason to wait. Kubernetes repeats a complaint until it tries again, although the object is back. */
  readonly waiting: WaitingReason | null
  /** The objects that keep the pod from starting, or have done so until a moment ago. */
  readonly lacked: readonly PlatformObject[]
}

interface PodNeedsQuery {
  readonly entry: ExpectedPod
  readonly waiting: WaitingReason | null
  readonly events: readonly CoreV1Event[]
  /** Set if kdr replaces the pod, so that only the objects of its template count. */
  readonly isOutdated: boolean
}

/** Creates the search for one reading of the cluster, in which it asks for each object only once. */
const createSearch = (client: KubeClient, manifests: readonly KubeManifest[], roster: readonly ExpectedPod[]) => {
  const { namespace } = client
  const declared = manifests.filter(({ kind, metadata }) => kind === 'Service' && metadata.namespace === namespace)
  const context: NameContext = { namespace, roster, declared: declared as readonly V1Service[] }
  const answers = new Map<string, Promise<Known<object | null>>>()

  /** Reads an object, which is null if it does not exist. */
  const lookUp = ({ kind, name }: NeededObject, where: string, signal: AbortSignal): Promise<Known<object | null>> =>
    answers.getOrInsertComputed(`${kind} ${where}/${name}`, async () => {
      const source = `${kind} ${name}`
      try {
        const read = getResource({ ...client, namespace: where }, RESOURCE_BY_KIND[kind], name, signal)
        return known(await nullIfNotFound(read), source)
      } catch (error) {
        if (signal.aborted || !(error instanceof KdrError)) throw error
        return unknown(errorMessage(error), source)
      }
    })

  const isInDeployment = (object: PlatformObject) => findManifest(manifests, object, namespace) !== undefined

  const checkServices = async (used: readonly UsedService[], signal: AbortSignal) => {
    const answered = await Promise.all(
      used.map(async (each) => ({
        ...each,
        answer: await lookUp({ kind: 'Service', name: each.name }, each.namespace, signal),
      })),
    )
    const missing = answered.flatMap(({ answer, use, isEssential, ...service }): MissingObject[] => {
      const object = { kind: 'Service', name: nameService(service, namespace) }
      return isKnownAs(answer, null) ? [{ ...object, use, isEssential, isInDeployment: isInDeployment(object) }] : []
    })
    return { missing, unread: answered.flatMap(({ answer }) => (answer.known ? [] : answer.why)) }
  }

  /** Asks only after Kubernetes has missed an object, so that an ordinary start reads no Secret. */
  const checkReferences = async ({ entry, waiting, events, isOutdated }: PodNeedsQuery, signal: AbortSignal) => {
    const references = listPodReferences(isOutdated ? getPodTemplate(entry)?.spec : getPodSpec(entry))
    const isMounting = MOUNTING_REASONS.includes(waiting?.reason ?? '')
    const sincePull = events.slice(
      events.findLastIndex(({ reason }) => reason === 'Pulling' || reason === 'Pulled') + 1,
    )
    const complaints = [waiting?.message, ...(isMounting ? sincePull.map(({ message }) => message) : [])].join('\n')
    const named = references.filter((object) => saysNotFound(complaints, object))
    if (named.length === 0) return { named, missing: [] }

    const check = async (object: NeededObject): Promise<MissingObject | null> => {
      const exists = mapKnown(await lookUp(object, namespace, signal), (found) => found !== null)
      return valueOrSafeChoice(exists, !named.includes(object))
        ? null
        : { ...object, use: 'pod', isEssential: true, isInDeployment: isInDeployment(object) }
    }
    return { named, missing: compact(await Promise.all(references.map(check))) }
  }

  /** A pod has its own name only while the Service of that name selects it. */
  const checkSelector = async ({ pod }: ExpectedPod, used: readonly UsedService[], signal: AbortSignal) => {
    const own = used.find((each) => each.namespace === namespace && each.name === pod?.spec?.subdomain)
    if (own === undefined) return []
    const object = { kind: 'Service', name: own.name } as const
    const service: V1Service | null = valueOrSafeChoice(await lookUp(object, namespace, signal), null)
    const matchLabels = service?.spec?.selector
    return matchLabels === undefined || matchesObjectSelector({ matchLabels }, pod?.metadata?.labels ?? {})
      ? []
      : [
          {
            ...object,
            use: own.use,
            isEssential: own.isEssential,
            isInDeployment: false,
            hasWrongSelector: true as const,
          },
        ]
  }

  return {
    ofNames: async (entry: ExpectedPod, clientPorts: readonly number[], signal: AbortSignal) => {
      // A node that was scaled away needs nothing, and its Services may have been removed with it.
      if (entry.absent?.reason === 'ScaledDown') return []
      const used = listUsedServices(entry, clientPorts, context)
      return [...(await checkServices(used, signal)).missing, ...(await checkSelector(entry, used, signal))]
    },
    ofPod: async (query: PodNeedsQuery, signal: AbortSignal): Promise<PodNeeds> => {
      const { entry, waiting } = query
      const { named, missing } = await checkReferences(query, signal)
      const [back] =
        missing.length === 0 && named.some((each) => saysNotFound(waiting?.message ?? '', each)) ? named : []
      const retrying: WaitingReason | undefined = back && {
        reason: entry.pod === null ? 'NotCreated' : 'ContainerCreating',
        message: `${back.kind} ${back.name} exists again, and Kubernetes has yet to try the pod again`,
      }
      return { missing, waiting: retrying ?? waiting, lacked: [...named, ...missing] }
    },
    ofAdvertisedHosts: async (hosts: readonly string[], signal: AbortSignal): Promise<readonly MissingObject[]> => {
      const services = compact(hosts.map((host) => findServiceOfHost(host, context)))
      const used = services.map((service): UsedService => ({ ...service, use: 'clients', isEssential: false }))
      const { missing, unread } = await checkServices(used, signal)
      if (missing.length === 0 && unread[0] !== undefined) throw new KdrError(unread[0], { code: 'failed' })
      return missing
    },
  }
}

const nameService = ({ namespace, name }: ServiceRef, own: string): string =>
  namespace === own ? name : `${namespace}/${name}`

export type ObjectSearch = ReturnType<typeof createSearch>

/**
 * Whether only the new revision asks for the missing objects, and the deployment lacks them too. `earlier` is a pod of
 * the revision before. In every other case, a rollback would not help, or is not needed.
 */
export const isMistakeOfRollout = ({ missing }: PodNeeds, earlier: V1PodSpec | undefined): boolean => {
  const isNew = (object: MissingObject) => !listPodReferences(earlier).some((each) => isSameObject(object, each))
  return earlier !== undefined && missing.length > 0 && missing.every((each) => !each.isInDeployment && isNew(each))
}

export const openObjectFinder = (client: KubeClient, readManifests: () => readonly KubeManifest[]) => {
  let search: ObjectSearch | undefined
  return {
    /** Begins the search of a new reading of the nodes. */
    begin: (roster: readonly ExpectedPod[]): ObjectSearch => {
      search = createSearch(client, readManifests(), roster)
      return search
    },
    /** Checks advertised names, against the last reading of the nodes. */
    findMissingServices: async (hosts: readonly string[], signal: AbortSignal) =>
      (await search?.ofAdvertisedHosts(hosts, signal)) ?? [],
  }
}
