// Reads the workloads of a cluster for the comparison with its manifests. One function reads both sides. It looks at the
// templates and not at the pods, to which Kubernetes and its webhooks add variables, volumes and containers. It reads no
// Secret.
import { posix } from 'node:path'
import type {
  V1ConfigMap,
  V1Container,
  V1EnvVar,
  V1PersistentVolumeClaim,
  V1StatefulSet,
  V1Volume,
} from '@kubernetes/client-node'
import { compact, unique } from '../../../collections.ts'
import { errorMessage, hasCode } from '../../../errors.ts'
import type { DeployedNode, DeploymentFact } from '../../../model/deployment-facts.ts'
import { shellQuote } from '../../../model/escaping.ts'
import { parsePodOrdinal } from '../../../model/node.ts'
import type { DeploymentFactReader, DeploymentRefresh } from '../../../ports/platform.ts'
import { toCommandFacts, toFileFacts, toImageFact, toVariableFacts } from '../../nodes/setting-facts.ts'
import { parseKubeQuantity } from '../disks/claims.ts'
import { findHelmRelease, formatHelm, HELM_RELEASE_ANNOTATION } from '../helm.ts'
import { toCommandTarget } from '../kubectl-commands.ts'
import type { KubeManifest } from '../objects.ts'
import type { PodInspector } from '../read/inspector.ts'
import { getOrdinalRange, getTemplateContainer, isStatefulSetClaim } from '../read/roster.ts'
import { takeKubeSnapshot } from '../read/snapshot.ts'
import { identifyManifests } from '../read/unlabelled.ts'
import { getControllerRef, getResource, listResources } from '../resources.ts'
import { isHelmOutput, listFilesWith, readKubeManifests } from './manifests.ts'
import type { KubeRebuildContext } from './plan.ts'
import { isClusterWorkload } from './statefulsets.ts'

/** A Deployment has the same fields, apart from the claim templates. In a manifest, any field may be null. */
type NodeWorkload = V1StatefulSet

/** The other objects of one side. */
interface WorkloadSurroundings {
  readonly claims: readonly V1PersistentVolumeClaim[]
  /** The data of each ConfigMap that `listUsedConfigMaps` names, or the reason why kdr does not have it. */
  readonly configMaps: ReadonlyMap<string, Readonly<Record<string, string>> | string>
}

const listPodContainers = ({ spec }: NodeWorkload): readonly V1Container[] => [
  ...(spec?.template?.spec?.containers ?? []),
  ...(spec?.template?.spec?.initContainers ?? []),
]

/** Returns the ConfigMaps of a volume. That of the API server's certificate belongs to Kubernetes. */
const listVolumeConfigMaps = ({ configMap, projected }: V1Volume) =>
  compact([configMap, ...(projected?.sources ?? []).map((each) => each.configMap)]).filter(
    ({ name }) => name !== 'kube-root-ca.crt',
  )

const listConfigMapRefs = (workload: NodeWorkload) =>
  compact([
    ...(workload.spec?.template?.spec?.volumes ?? []).flatMap(listVolumeConfigMaps),
    ...listPodContainers(workload).flatMap(({ env, envFrom }) => [
      ...(env ?? []).map(({ valueFrom }) => valueFrom?.configMapKeyRef),
      ...(envFrom ?? []).map(({ configMapRef }) => configMapRef),
    ]),
  ])

const listUsedConfigMaps = (workload: NodeWorkload): readonly string[] =>
  unique(compact(listConfigMapRefs(workload).map(({ name }) => name)))

const findConfigMapData = ({ configMaps }: WorkloadSurroundings, name = '') => {
  const data = configMaps.get(name)
  return typeof data === 'object' ? data : null
}

const toEnvFacts = ({ name, value, valueFrom }: V1EnvVar, around: WorkloadSurroundings): readonly DeploymentFact[] => {
  const { secretKeyRef, configMapKeyRef, fieldRef, resourceFieldRef } = valueFrom ?? {}
  if (secretKeyRef) return [{ name, value: `${secretKeyRef.key} of Secret ${secretKeyRef.name}` }]
  if (fieldRef || resourceFieldRef)
    return [{ name, value: `field ${fieldRef?.fieldPath ?? resourceFieldRef?.resource}` }]
  if (!configMapKeyRef) return toVariableFacts([[name, String(value ?? '')]])
  const data = findConfigMapData(around, configMapKeyRef.name)
  if (data === null) return [{ name, value: null, isOptional: true }]
  return toVariableFacts([[name, String(data[configMapKeyRef.key] ?? '')]])
}

const listEnvFromFacts = ({ envFrom }: V1Container, around: WorkloadSurroundings): readonly DeploymentFact[] => {
  const secrets = compact((envFrom ?? []).map(({ secretRef }) => secretRef?.name))
  const maps = (envFrom ?? []).flatMap(({ prefix, configMapRef }) =>
    configMapRef ? { prefix: prefix ?? '', data: findConfigMapData(around, configMapRef.name) } : [],
  )
  // Later ConfigMaps override earlier ones, so kdr knows no value unless it has them all.
  const variables = (maps.some(({ data }) => data === null) ? [] : maps).flatMap(({ prefix, data }) =>
    Object.entries(data ?? {}).map(([key, value]) => [prefix + key, String(value ?? '')] as const),
  )
  return [
    ...secrets.map((name) => ({ name: `Secret ${name} in envFrom`, value: null })),
    ...toVariableFacts(variables, 'envFrom'),
  ]
}

const describePodVolume = (volume: V1Volume): string => {
  const { name: _, persistentVolumeClaim, configMap, secret, hostPath, ...others } = volume
  if (persistentVolumeClaim) return `claim ${persistentVolumeClaim.claimName}`
  if (configMap) return `ConfigMap ${configMap.name}`
  if (secret) return `Secret ${secret.secretName}`
  if (hostPath) return `hostPath ${hostPath.path}`
  // The API server makes an emptyDir of a volume without a source.
  return Object.entries(others).find(([, source]) => source)?.[0] ?? 'emptyDir'
}

/** `volume` is undefined for a claim template, which wins over a volume of the same name. */
const listPodMounts = ({ spec }: NodeWorkload, { volumeMounts }: V1Container) =>
  (volumeMounts ?? []).map(({ name, mountPath, subPath, subPathExpr }) => {
    const isTemplate = spec?.volumeClaimTemplates?.some(({ metadata }) => metadata?.name === name)
    const volume = isTemplate ? undefined : spec?.template?.spec?.volumes?.find((each) => each.name === name)
    return { name, path: posix.resolve('/', mountPath), part: subPath || subPathExpr || '', volume }
  })

const listMountFacts = (workload: NodeWorkload, container: V1Container): readonly DeploymentFact[] =>
  listPodMounts(workload, container).map(({ name, path, part, volume }) => {
    const source = volume === undefined ? `claim template ${name}` : describePodVolume(volume)
    return { name: `mount ${path}`, value: part ? `${part} of ${source}` : source }
  })

/** Returns the settings in mounted ConfigMaps. A file that several containers mount counts once. */
const listFileFacts = (workload: NodeWorkload, around: WorkloadSurroundings): readonly DeploymentFact[] => {
  const mounts = listPodContainers(workload).flatMap((container) => listPodMounts(workload, container))
  const files = mounts.flatMap(({ path, part, volume }) =>
    (volume === undefined ? [] : listVolumeConfigMaps(volume)).flatMap(({ name, items }) =>
      Object.entries(findConfigMapData(around, name) ?? {}).flatMap(([key, text]) => {
        const file = items?.length ? items.find((item) => item.key === key)?.path : key
        if (file === undefined || !`${file}/`.startsWith(part && `${part}/`)) return []
        return [[`${name}/${key}`, { path: posix.join(path, file.slice(part.length)), text }] as const]
      }),
    ),
  )
  return [...new Map(files).values()].flatMap(({ path, text }) => toFileFacts(path, String(text ?? '')))
}

const listContainerFacts = (workload: NodeWorkload, container: V1Container, around: WorkloadSurroundings) => {
  const { name, image, env, command, args } = container
  const facts = [
    toImageFact(image ?? ''),
    ...(env ?? []).flatMap((variable) => toEnvFacts(variable, around)),
    ...listEnvFromFacts(container, around),
    ...toCommandFacts([...(command ?? []), ...(args ?? [])].map(String)),
    ...listMountFacts(workload, container),
  ]
  if (container === getTemplateContainer(workload)) return facts
  // Another container is a source of its own, so that it is one difference if only one side has it.
  return facts.map((fact) => ({
    ...fact,
    name: `${fact.name} of container ${name}`,
    source: compact([fact.source, `container ${name}`]).join(' of '),
  }))
}

/** Uses the largest request, because a claim may have grown since its template made it. A volume may be larger still. */
const toSizeFacts = (name: string, claims: readonly V1PersistentVolumeClaim[]): readonly DeploymentFact[] => {
  const sizes = compact(claims.map(({ spec }) => spec?.resources?.requests?.['storage'])).map(String)
  const toBytes = (size: string) => parseKubeQuantity(size) ?? Number.parseFloat(size) / 1000
  const [value] = sizes.sort((a, b) => toBytes(b) - toBytes(a))
  // A claim that one side lacks already shows as a mount that differs, or as an object that the files lack.
  return value === undefined
    ? []
    : [{ name: `size of ${name}`, value, aliases: [`${toBytes(value)}`], isOptional: true }]
}

const listSizeFacts = (workload: NodeWorkload, { claims }: WorkloadSurroundings): readonly DeploymentFact[] => {
  const { first, replicas } = getOrdinalRange(workload)
  const ofTemplates = (workload.spec?.volumeClaimTemplates ?? []).flatMap((template) => {
    const alone = { ...workload, spec: { ...workload.spec, volumeClaimTemplates: [template] } } as NodeWorkload
    const own = claims.filter(({ metadata: { name = '' } = {} }) => {
      const ordinal = parsePodOrdinal(name)
      return isStatefulSetClaim(alone, name) && ordinal >= first && ordinal < first + replicas
    })
    return toSizeFacts(`volume ${template.metadata?.name}`, own.length > 0 ? own : [template])
  })
  const named = compact((workload.spec?.template?.spec?.volumes ?? []).map((each) => each.persistentVolumeClaim))
  const ofClaims = named.flatMap(({ claimName }) =>
    toSizeFacts(
      `claim ${claimName}`,
      claims.filter(({ metadata }) => metadata?.name === claimName),
    ),
  )
  return [...ofTemplates, ...ofClaims]
}

export const toDeployedWorkload = (workload: NodeWorkload, around: WorkloadSurroundings): DeployedNode => {
  const { first, replicas } = getOrdinalRange(workload)
  const facts = [
    { name: 'number of pods', value: first === 0 ? String(replicas) : `${replicas} from ordinal ${first}` },
    ...listPodContainers(workload).flatMap((container) => listContainerFacts(workload, container, around)),
    ...listFileFacts(workload, around),
    ...listSizeFacts(workload, around),
  ]
  const unread = listUsedConfigMaps(workload)
    .map((name) => around.configMaps.get(name))
    .filter((data) => typeof data === 'string')
  const name = workload.metadata?.name ?? ''
  return { name, facts, ...(replicas === 0 && { isIdle: true }), ...(unread.length > 0 && { unread }) }
}

/** Returns the nodes that these manifests would create in the namespace. */
export const listManifestNodes = (
  manifests: readonly KubeManifest[],
  isNode: (workload: NodeWorkload) => boolean,
): readonly DeployedNode[] => {
  const list = (...kinds: readonly string[]) => manifests.filter(({ kind }) => kinds.includes(kind))
  const workloads: readonly NodeWorkload[] = list('StatefulSet', 'Deployment').filter(isNode)
  const declared: readonly V1ConfigMap[] = list('ConfigMap')
  const configMaps = workloads.flatMap(listConfigMapRefs).map(({ name = '', optional }) => {
    const found = declared.find(({ metadata }) => metadata?.name === name)
    return [name, found || optional ? (found?.data ?? {}) : `ConfigMap ${name}, which the files lack`] as const
  })
  const around = { claims: list('PersistentVolumeClaim'), configMaps: new Map(configMaps) }
  return workloads.map((workload) => toDeployedWorkload(workload, around))
}

const adviseKubeRefresh = (
  { client }: KubeRebuildContext,
  files: readonly string[],
  workloads: readonly NodeWorkload[],
): DeploymentRefresh => {
  const byHand = 'Add by hand what was changed with kubectl, such as the size of a volume'
  const managed = workloads.filter(({ metadata }) => metadata?.annotations?.[HELM_RELEASE_ANNOTATION])
  const [release, ...others] = unique(compact(managed.map(({ metadata = {} }) => findHelmRelease(metadata))))
  if (release === undefined)
    return { fix: `copy the manifests that you last applied to ${files.join(', ')}. ${byHand}`, commands: [] }

  const fix = `save the output of helm get manifest in ${files.join(', ')} again. ${byHand}`
  // The command replaces a file, so it is printed only if Helm has written that file, and for nothing but this release.
  const manifests = readKubeManifests(files, client.namespace)
  const own = manifests.filter(({ metadata }) => managed.some((each) => each.metadata?.name === metadata.name))
  const [file, ...moreFiles] = listFilesWith(files, own, client.namespace)
  if (file === undefined || others.length + moreFiles.length > 0 || !isHelmOutput([file])) return { fix, commands: [] }
  const [path, next, old] = [file, `${file}.new`, `${file}.old`].map(shellQuote)
  const save = formatHelm(toCommandTarget(client), `get manifest ${shellQuote(release)} > ${next}`)
  return { fix, commands: [`${save} && cp -p ${path} ${old} && mv ${next} ${path}`] }
}

export const openKubeFacts = (
  context: KubeRebuildContext,
  inspector: PodInspector,
): Omit<DeploymentFactReader, 'listFilesOfMissingNodes'> => {
  const { client, selectors } = context
  let hasIdentified = false

  const listWorkloads = async (signal: AbortSignal): Promise<readonly NodeWorkload[]> => {
    // The roster makes the selectors find the nodes that have none of the usual labels.
    if (!hasIdentified) await inspector.readRoster(await takeKubeSnapshot(client, signal), selectors, signal)
    hasIdentified = true
    const lists = await Promise.all([
      listResources(client, 'statefulsets.apps', signal),
      listResources(client, 'deployments.apps', signal),
    ])
    return (lists.flat() as readonly NodeWorkload[]).filter(
      (each) => isClusterWorkload(each, selectors) && getControllerRef(each.metadata) === undefined,
    )
  }

  const readConfigMap = async (name: string, signal: AbortSignal) => {
    try {
      return [name, (await getResource(client, 'configmaps', name, signal)).data ?? {}] as const
    } catch (error) {
      if (!hasCode(error, 'forbidden', 'not-found')) throw error
      return [name, hasCode(error, 'not-found') ? {} : `ConfigMap ${name}: ${errorMessage(error)}`] as const
    }
  }

  return {
    readRunning: async (signal) => {
      const workloads = await listWorkloads(signal)
      if (workloads.length === 0) return []
      const [claims, configMaps] = await Promise.all([
        listResources(client, 'persistentvolumeclaims', signal),
        Promise.all(unique(workloads.flatMap(listUsedConfigMaps)).map((name) => readConfigMap(name, signal))),
      ])
      return workloads.map((workload) => toDeployedWorkload(workload, { claims, configMaps: new Map(configMaps) }))
    },
    readFiles: async (files, names) => {
      const { namespace } = client
      const manifests = readKubeManifests(files, namespace).filter(({ metadata }) => metadata.namespace === namespace)
      await identifyManifests(selectors, manifests, namespace)
      return listManifestNodes(
        manifests,
        (each) => names.includes(each.metadata?.name ?? '') || isClusterWorkload(each, selectors),
      )
    },
    listReads: async (signal) =>
      unique((await listWorkloads(signal)).flatMap(listUsedConfigMaps)).map((name) => ({
        verb: 'get',
        resource: 'configmaps',
        name,
      })),
    adviseRefresh: async (files, signal) => adviseKubeRefresh(context, files, await listWorkloads(signal)),
  }
}
