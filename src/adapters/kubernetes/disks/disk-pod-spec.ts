// Builds the disk pod, the temporary pod through which kdr reaches the volume claims of a node.
import type {
  V1Affinity,
  V1Container,
  V1LimitRangeItem,
  V1Pod,
  V1PodSpec,
  V1ResourceRequirements,
  V1Volume,
  V1VolumeMount,
} from '@kubernetes/client-node'
import { omitUndefined, pick } from '../../../collections.ts'
import type { DiskPodSettings } from '../../../model/disks.ts'
import { KDR_CONTAINER_NAME, NO_SIDECAR_METADATA } from '../../../ports/workers.ts'
import { minutes } from '../../../units.ts'
import { REPLICA_COPY_LIFETIME_MS } from '../../log-dir/copy-replicas.ts'
import { findMainContainer } from '../read/pods.ts'
import { isStuckOnOldRevision } from '../read/rollouts.ts'
import { type ExpectedPod, getPodTemplate } from '../read/roster.ts'
import { parseKubeQuantity } from './claims.ts'

/** Kubernetes waits 6 min before it detaches a volume from a failed Kubernetes node, and only then attaches it again. */
export const DISK_POD_START_TIMEOUT_MS = minutes(10)
/** After it has run for this time the pod ends, even if kdr was killed. */
export const DISK_POD_LIFETIME_MS = minutes(15)
export const KDR_LABELS = { 'app.kubernetes.io/managed-by': 'kdr' }
export const PURPOSE_LABEL = 'kdr.dev/purpose'

/** The purposes of a disk pod, each with the prefix of the pod's name. */
const NAME_PREFIXES = {
  'look-at-disks': 'kdr-look',
  'place-copy': 'kdr-place',
  'clear-leftovers': 'kdr-clear',
  'move-aside': 'kdr-move',
  'copy-replicas': 'kdr-copy',
} as const

/** What a disk pod is for, and which claims it mounts where. */
export interface DiskPodRequest {
  readonly purpose: keyof typeof NAME_PREFIXES
  readonly mounts: readonly V1VolumeMount[]
  readonly volumes: readonly V1Volume[]
}

const DEFAULT_RESOURCES = { cpu: ['10m', '500m'], memory: ['32Mi', '128Mi'] } as const

const parseAmount = (quantity: string): number =>
  quantity.endsWith('m') ? Number.parseFloat(quantity) / 1000 : (parseKubeQuantity(quantity) ?? Number.NaN)

/** Returns the smallest change of the default resources that satisfies these limits of a namespace. */
export const fitResources = (ranges: readonly V1LimitRangeItem[]): V1ResourceRequirements => {
  const fitted: Record<'requests' | 'limits', Record<string, string>> = { requests: {}, limits: {} }
  for (const [name, [request, limit]] of Object.entries(DEFAULT_RESOURCES)) {
    const list = (field: 'min' | 'max' | 'maxLimitRequestRatio') =>
      ranges.flatMap((range) => range[field]?.[name] ?? [])
    const clamp = (quantity: string): string => {
      const raised = list('min').reduce((a, b) => (parseAmount(b) > parseAmount(a) ? b : a), quantity)
      return list('max').reduce((a, b) => (parseAmount(b) < parseAmount(a) ? b : a), raised)
    }
    const ratio = parseAmount(clamp(limit)) / parseAmount(clamp(request))
    fitted.limits[name] = clamp(limit)
    fitted.requests[name] = clamp(
      list('maxLimitRequestRatio').some((most) => ratio > parseAmount(most)) ? limit : request,
    )
  }
  return fitted
}

/** A policy may demand the probes that the node has. These never end the pod, and differ, as some policies also demand. */
const buildProbes = (container: V1Container | undefined): Partial<V1Container> =>
  Object.fromEntries(
    (['livenessProbe', 'readinessProbe'] as const)
      .filter((kind) => container?.[kind] !== undefined)
      .map((kind) => [
        kind,
        { exec: { command: ['sh', '-c', `: ${kind}`] }, periodSeconds: 60, failureThreshold: 1000 },
      ]),
  )

/**
 * The fields that a disk pod copies from the node's pod. The service account is among them, because it may be what
 * allows the pod to pull the image, or to run as its user (OpenShift).
 */
const INHERITED_FIELDS = [
  'tolerations',
  'nodeSelector',
  'imagePullSecrets',
  'securityContext',
  'serviceAccountName',
  'schedulerName',
  'priorityClassName',
  'runtimeClassName',
  'hostUsers',
] as const

/**
 * Builds a disk pod. It has the node's scheduling rules and permissions, but not its labels, so that no StatefulSet or
 * Service adopts it. It gets its resources when it is submitted.
 */
export const buildDiskPod = (
  entry: ExpectedPod,
  request: DiskPodRequest,
  { labels, annotations }: DiskPodSettings,
  affinity?: V1Affinity,
): V1Pod => {
  const { name, pod, container } = entry
  const template: Partial<V1PodSpec> =
    getPodTemplate(entry)?.spec ?? entry.deployment?.spec?.template.spec ?? pod?.spec ?? {}
  const nodeAffinity = template.affinity?.nodeAffinity
  const lifetime = request.purpose === 'copy-replicas' ? REPLICA_COPY_LIFETIME_MS : DISK_POD_LIFETIME_MS
  const spec: V1PodSpec = {
    ...pick(template, INHERITED_FIELDS),
    // A pod that is already placed may have older rules than the template.
    ...(nodeAffinity && pod?.spec?.nodeName === undefined && { affinity: { nodeAffinity } }),
    // The node's crashing pod keeps its volumes attached to its Kubernetes node, so the disk pod must run there too.
    ...omitUndefined({ nodeName: pod?.spec?.nodeName }),
    // The first pod that mounts a new claim may decide where the volume is created, so the node's affinity applies too.
    ...(request.purpose === 'place-copy' ? pick(template, ['affinity']) : {}),
    ...omitUndefined({ affinity }),
    restartPolicy: 'Never',
    activeDeadlineSeconds: (DISK_POD_START_TIMEOUT_MS + lifetime) / 1000,
    terminationGracePeriodSeconds: 1,
    automountServiceAccountToken: false,
    containers: [
      {
        name: KDR_CONTAINER_NAME,
        // If the pod is stuck on an old revision, its image may not exist, so the template's image is used.
        image: (isStuckOnOldRevision(entry) ? findMainContainer(getPodTemplate(entry)?.spec) : container)?.image ?? '',
        ...(container && pick(container, ['imagePullPolicy', 'securityContext'])),
        command: ['sh', '-c', `exec sleep ${lifetime / 1000}`],
        ...buildProbes(container),
        volumeMounts: [...request.mounts],
      },
    ],
    volumes: [...request.volumes],
  }

  return {
    metadata: {
      name: `${NAME_PREFIXES[request.purpose]}-${name}`,
      labels: { ...NO_SIDECAR_METADATA.labels, ...labels, ...KDR_LABELS, [PURPOSE_LABEL]: request.purpose },
      annotations: { ...NO_SIDECAR_METADATA.annotations, ...annotations },
    },
    spec,
  }
}
