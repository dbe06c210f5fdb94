// Only one pod may mount a ReadWriteOncePod volume claim, so no disk pod starts beside a crashing pod that has one. kdr
// then adds an ephemeral container to the crashing pod instead, as `kubectl debug` does. That container has ended when
// kdr is done, but Kubernetes lists it until the pod is replaced.

import { randomBytes } from 'node:crypto'
import type { V1EphemeralContainer, V1Pod, V1VolumeMount } from '@kubernetes/client-node'
import { pick } from '../../../collections.ts'
import { errorMessage, hasCode, KdrError, onCode } from '../../../errors.ts'
import { formatDuration, type Millis, minutes, seconds } from '../../../units.ts'
import type { DiskShell } from '../../log-dir/shell.ts'
import { systemClock } from '../../system/clock.ts'
import { KDR_FIELD_MANAGER, type KubeClient } from '../client.ts'
import { execInPodRaw } from '../network/exec.ts'
import { getPodName, hasPodEnded, podOutcomeUnknownError, pollPod } from '../read/pods.ts'
import type { ExpectedPod } from '../read/roster.ts'
import { listResources } from '../resources.ts'
import { buildDiskPod, DISK_POD_LIFETIME_MS, type DiskPodRequest } from './disk-pod-spec.ts'
import { getVolumeClaimName } from './volumes.ts'

const DISK_CONTAINER_POLL_INTERVAL_MS: Millis = 300
/** The pod has its volumes already, so at most the image has to be pulled. */
const DISK_CONTAINER_START_TIMEOUT_MS = minutes(2)
const END_TIMEOUT_MS = seconds(10)

/** Waits for the file `$1`, for at most `$2` seconds. The trap keeps the container from delaying the pod's deletion. */
const WAIT_SCRIPT = `
trap 'exit 0' TERM
left=$2
while [ ! -e "$1" ] && [ "$left" -gt 0 ]; do sleep 1; left=$((left - 1)); done
rm -f "$1"
`

/**
 * Kubernetes cannot stop an ephemeral container, so kdr tells it by a file in the one folder that is always writable.
 */
const toEndFile = (container: string): string => `/dev/shm/${container}.end`

/** Whether the kubelet keeps the volumes of this pod mounted, as it does between two crashes. */
const keepsVolumesMounted = (pod: V1Pod | null): pod is V1Pod =>
  pod?.spec?.nodeName !== undefined && !hasPodEnded(pod) && pod.metadata?.deletionTimestamp === undefined

type EntryWithPod = ExpectedPod & { readonly pod: V1Pod }

/** Returns the node if its own pod keeps a disk pod from mounting a claim of the request, and otherwise null. */
export const findExclusivePod = async (
  client: KubeClient,
  { pod, ...entry }: ExpectedPod,
  { volumes }: DiskPodRequest,
  signal: AbortSignal,
): Promise<EntryWithPod | null> => {
  if (!keepsVolumesMounted(pod)) return null
  const wanted = volumes.map(({ persistentVolumeClaim }) => persistentVolumeClaim?.claimName)
  const claims = await listResources(client, 'persistentvolumeclaims', signal).catch(onCode([], 'forbidden'))
  const isExclusive = claims.some(
    ({ metadata, spec }) => wanted.includes(metadata?.name) && spec?.accessModes?.includes('ReadWriteOncePod'),
  )
  return isExclusive ? { ...entry, pod } : null
}

const claimInUseError = (why: string, cure: string): KdrError =>
  new KdrError(`only the node's own pod may mount its volume claims (ReadWriteOncePod), and ${why}`, {
    code: 'disk-unreachable',
    hint: `${cure}. Without that, kdr reaches the disks only once the pod is gone, as after a scale-down`,
  })

/**
 * An ephemeral container may have no subPath. If the mount path ends with the subPath, the whole volume is mounted
 * higher up, which puts the folder at the same path.
 */
const withoutSubPath = ({ subPath, ...mount }: V1VolumeMount): V1VolumeMount => {
  if (subPath === undefined) return mount
  const parent = mount.mountPath.endsWith(`/${subPath}`) ? mount.mountPath.slice(0, -subPath.length - 1) : ''
  if (parent !== '') return { ...mount, mountPath: parent }
  throw claimInUseError(
    `an ephemeral container in it cannot mount the subPath ${subPath} at ${mount.mountPath}`,
    'let the mountPath end with the subPath, or use the access mode ReadWriteOnce',
  )
}

/** Builds the container of the disk pod for the node's own pod, whose volumes have other names. */
const buildDiskContainer = (entry: ExpectedPod, request: DiskPodRequest, name: string): V1EphemeralContainer => {
  const toOwnVolume = (mount: V1VolumeMount): V1VolumeMount => {
    const claim = request.volumes.find((each) => each.name === mount.name)?.persistentVolumeClaim?.claimName
    const own = entry.pod?.spec?.volumes?.find((volume) => getVolumeClaimName(volume, entry.name) === claim)
    return { ...mount, name: own?.name ?? mount.name }
  }
  const mounts = request.mounts.map(toOwnVolume).map(withoutSubPath)
  const [container] = buildDiskPod(entry, request, {}).spec?.containers ?? []
  return {
    ...(container && pick(container, ['image', 'imagePullPolicy', 'securityContext'])),
    name,
    command: ['sh', '-c', WAIT_SCRIPT, 'kdr', toEndFile(name), String(DISK_POD_LIFETIME_MS / 1000)],
    // Several folders of one volume may lead to the same mount.
    volumeMounts: [...new Map(mounts.map((mount) => [`${mount.name} ${mount.mountPath}`, mount])).values()],
  }
}

/**
 * Adds the container to the pod, or only tries that in a server-side dry run. Returns the container's name. Throws
 * `disk-unreachable`, and the API server's errors.
 */
export const submitDiskContainer = async (
  client: KubeClient,
  entry: EntryWithPod,
  request: DiskPodRequest,
  mode: 'create' | 'dry-run',
  signal: AbortSignal,
): Promise<string> => {
  const { metadata, spec } = entry.pod
  const container = buildDiskContainer(entry, request, `kdr-${request.purpose}-${randomBytes(4).toString('hex')}`)
  const body = [
    { op: 'test', path: '/metadata/uid', value: metadata?.uid },
    { op: 'add', path: '/spec/ephemeralContainers', value: [...(spec?.ephemeralContainers ?? []), container] },
  ]
  const name = getPodName(entry.pod)
  const params = { name, namespace: client.namespace, body, fieldManager: KDR_FIELD_MANAGER }
  await client
    .call(signal, { verb: 'patch', resource: 'pods/ephemeralcontainers', name }, (options) =>
      client.core.patchNamespacedPodEphemeralcontainers(
        { ...params, ...(mode === 'dry-run' && { dryRun: 'All' }) },
        options,
      ),
    )
    .catch((error: unknown) => {
      if (!hasCode(error, 'forbidden')) throw error
      throw claimInUseError(
        `kdr may not add an ephemeral container to it: ${errorMessage(error)}`,
        'let kdr patch pods/ephemeralcontainers, as the current deploy/rbac-recovery.yaml does',
      )
    })
  return container.name
}

const waitForContainer = async (client: KubeClient, own: V1Pod, container: string, signal: AbortSignal) => {
  const getState = (pod: V1Pod | null) =>
    pod?.status?.ephemeralContainerStatuses?.find(({ name }) => name === container)?.state
  const isReplaced = (pod: V1Pod | null) => pod?.metadata?.uid !== own.metadata?.uid
  const isOver = (pod: V1Pod | null) =>
    isReplaced(pod) || (getState(pod)?.running ?? getState(pod)?.terminated) !== undefined

  const subject = `container ${container}, which kdr added to pod ${getPodName(own)} to reach its disks,`
  const schedule = { every: DISK_CONTAINER_POLL_INTERVAL_MS, timeout: DISK_CONTAINER_START_TIMEOUT_MS, signal }
  const last = await pollPod(client, getPodName(own), isOver, schedule)
  if ('error' in last) throw podOutcomeUnknownError(`${subject} runs`, last.waited, last.error)
  const { running, waiting, terminated } = getState(last.pod) ?? {}
  if (running !== undefined) return
  const { reason = isReplaced(last.pod) ? 'the pod is gone' : 'no reason given', message = reason } =
    terminated ?? waiting ?? {}
  throw new KdrError(`${subject} does not run after ${formatDuration(last.waited)}: ${message}`, {
    code: 'disk-unreachable',
  })
}

/**
 * Runs `work` with a shell in a new ephemeral container of the node's own pod. Throws `disk-unreachable`,
 * `outcome-unknown`, and the API server's errors.
 */
export const withEphemeralDiskContainer = async <T>(
  client: KubeClient,
  entry: EntryWithPod,
  request: DiskPodRequest,
  work: (run: DiskShell) => Promise<T>,
  signal: AbortSignal,
): Promise<T> => {
  const container = await submitDiskContainer(client, entry, request, 'create', signal)
  await waitForContainer(client, entry.pod, container, signal)
  try {
    return await work((argv, input) => execInPodRaw(client, entry.name, container, argv, signal, input))
  } finally {
    // A container that misses this blocks nothing, and ends by itself.
    const end = ['sh', '-c', ': > "$1"', 'kdr', toEndFile(container)]
    await execInPodRaw(client, entry.name, container, end, systemClock.deadline(END_TIMEOUT_MS)).catch(() => {})
  }
}
