// Fills the disk of one broker in a disposable cluster on Kubernetes, so that Kafka exits, and exits again at every
// start. `fillPodDisk` proceeds in this order:
//
// 1. Stop the broker, and copy its volume to a small disk in memory.
// 2. Bind the broker's volume claim to that disk, and start the broker.
// 3. Fill the disk, and wait until the broker exits.
// 4. In the background, free the space again when a recovery asks for a larger volume.
import { setTimeout as sleep } from 'node:timers/promises'
import type { V1PersistentVolumeClaim, V1Pod, V1Volume } from '@kubernetes/client-node'
import type { KubeClient } from '../../adapters/kubernetes/client.ts'
import { getClaimSize, readVolumeClaim } from '../../adapters/kubernetes/disks/claims.ts'
import { execInPodRaw } from '../../adapters/kubernetes/network/exec.ts'
import { createKubeObject, type KubeJsonObject, type KubeManifest } from '../../adapters/kubernetes/objects.ts'
import { getMainContainer, isPodReady, readPod } from '../../adapters/kubernetes/read/pods.ts'
import { systemClock } from '../../adapters/system/clock.ts'
import { KdrError, onCode } from '../../errors.ts'
import type { ClusterNode } from '../../model/node.ts'
import { poll } from '../../ports/retry.ts'
import { KIB, MIB, type Millis } from '../../units.ts'
import { nothingToBreakError, waitForFaultEffect } from '../fault-targets.ts'
import { readNamespaceMetadata } from './disposable.ts'
import {
  deleteLabClaim,
  deleteLabPod,
  hasPodExited,
  type KubeFaultContext,
  readLabPod,
  requireNodeStatefulSet,
  scaleDownLastPod,
  scaleLabWorkload,
  waitForLabPodGone,
} from './fault-actions.ts'

const DISK_CONTAINER = 'disk'

interface DiskPodPlacement {
  readonly node: string
  /** An image with a shell: that of the broker. */
  readonly image: string
}

/**
 * A small disk in memory on one Kubernetes node, made only through the API: an emptyDir of limited size in a pod of its
 * own. The disk exists as long as that pod.
 */
interface MemoryDisk {
  readonly bytes: number
  /** Its folder on the Kubernetes node. */
  readonly path: string
  /** Runs a shell script in the disk's pod, where the disk is mounted at /disk, and returns its output. */
  run(script: string): Promise<string>
}

const buildFillDiskPod = (
  name: string,
  { node, image }: DiskPodPlacement,
  script: string,
  volumes: readonly V1Volume[],
): V1Pod => ({
  metadata: { name },
  spec: {
    nodeName: node,
    restartPolicy: 'Never',
    terminationGracePeriodSeconds: 1,
    securityContext: { runAsUser: 0, runAsGroup: 0 },
    containers: [
      {
        name: DISK_CONTAINER,
        image,
        imagePullPolicy: 'IfNotPresent',
        command: ['sh', '-c', script],
        volumeMounts: volumes.map((volume) => ({ name: volume.name, mountPath: `/${volume.name}` })),
      },
    ],
    volumes: [...volumes],
  },
})

const deletePodIfExists = async (cluster: KubeFaultContext, name: string): Promise<void> => {
  if ((await readLabPod(cluster, name)) === null) return
  await deleteLabPod(cluster, name)
  await waitForLabPodGone(cluster, name)
}

/** Replaces a pod of the same name, and waits until the new one is in this phase. */
const runPod = async (cluster: KubeFaultContext, body: V1Pod, phase: string): Promise<V1Pod> => {
  const { core, call, namespace } = cluster.client
  const name = body.metadata?.name ?? ''
  await deletePodIfExists(cluster, name)
  const pod = await call(cluster.signal, { verb: 'create', resource: 'pods', name }, (options) =>
    core.createNamespacedPod({ namespace, body }, options),
  )
  await waitForFaultEffect(
    `pod ${name} as ${phase}`,
    async () => (await readLabPod(cluster, name))?.status?.phase === phase,
    cluster.signal,
  )
  return pod
}

/** Creates a disk in memory of this size, in a new pod of this name. Throws `not-broken` if the pod does not start. */
const createMemoryDisk = async (
  cluster: KubeFaultContext,
  name: string,
  placement: DiskPodPlacement,
  mebibytes: number,
): Promise<MemoryDisk> => {
  const volumes = [{ name: 'disk', emptyDir: { medium: 'Memory', sizeLimit: `${mebibytes}Mi` } }]
  const pod = await runPod(cluster, buildFillDiskPod(name, placement, 'exec sleep 1000000', volumes), 'Running')
  return {
    bytes: mebibytes * MIB,
    path: `/var/lib/kubelet/pods/${pod.metadata?.uid}/volumes/kubernetes.io~empty-dir/disk`,
    run: async (script) => {
      const { code, stdout, stderr } = await execInPodRaw(
        cluster.client,
        name,
        DISK_CONTAINER,
        ['sh', '-c', script],
        cluster.signal,
      )
      if (code !== 0)
        throw new KdrError(`cannot write to the disk of ${name}: ${stderr.trim()}`, { code: 'not-broken' })
      return stdout.toString('utf8')
    },
  }
}

/** Copies everything on a volume claim to the disk. No other pod may use the claim. Throws `not-broken`. */
const copyClaimToDisk = async (
  cluster: KubeFaultContext,
  disk: MemoryDisk,
  claim: string,
  placement: DiskPodPlacement,
): Promise<void> => {
  const name = `kdr-copy-${claim}`
  const volumes = [
    { name: 'old', persistentVolumeClaim: { claimName: claim } },
    { name: 'new', hostPath: { path: disk.path, type: 'Directory' } },
  ]
  await runPod(cluster, buildFillDiskPod(name, placement, 'cp -a /old/. /new/', volumes), 'Succeeded')
  await deletePodIfExists(cluster, name)
}

// Binds the broker's volume claim to that disk, with a StorageClass that allows expansion. kdr itself acts as the
// driver of that class: when the claim requests more, it frees the space that the fault has filled.

const RESIZE_POLL_MS = 1000
const LAB_PROVISIONER = 'kdr.dev/lab'

const readHostnameLabel = async ({ core, call }: KubeClient, name: string, signal: AbortSignal): Promise<string> => {
  const { metadata } = await call(signal, { verb: 'get', resource: 'nodes', name, namespace: null }, (options) =>
    core.readNode({ name }, options),
  )
  return metadata?.labels?.['kubernetes.io/hostname'] ?? name
}

/** Replaces the claim by one of the same name whose volume is the disk. No pod may use it. Throws `not-broken`. */
const rebindClaimToDisk = async (
  cluster: KubeFaultContext,
  oldClaim: V1PersistentVolumeClaim,
  disk: MemoryDisk,
  node: string,
): Promise<void> => {
  const { client, signal } = cluster
  const { namespace } = client
  const createIfMissing = (object: KubeManifest & KubeJsonObject) =>
    createKubeObject(client, object, signal).catch(onCode(null, 'conflict'))
  const { name = '', labels } = oldClaim.metadata ?? {}
  const [storage, accessModes] = [String(disk.bytes), oldClaim.spec?.accessModes ?? ['ReadWriteOnce']]
  const [storageClassName, volumeName] = [`kdr-lab-${namespace}`, `kdr-lab-${namespace}-${name}-${Date.now()}`]

  // Kubernetes deletes these objects together with the namespace.
  const ownerReferences = [
    {
      apiVersion: 'v1',
      kind: 'Namespace',
      name: namespace,
      uid: (await readNamespaceMetadata(client, namespace, signal))?.uid ?? '',
    },
  ]
  const hostname = await readHostnameLabel(client, node, signal)
  const toMetadata = (objectName: string) => ({ name: objectName, ownerReferences })
  const terms = [{ matchExpressions: [{ key: 'kubernetes.io/hostname', operator: 'In', values: [hostname] }] }]

  // Create the StorageClass.
  const driver = { provisioner: LAB_PROVISIONER, allowVolumeExpansion: true }
  await createIfMissing({
    apiVersion: 'storage.k8s.io/v1',
    kind: 'StorageClass',
    metadata: toMetadata(storageClassName),
    ...driver,
  })

  // Create a persistent volume that points to the disk's folder, and that is reserved for the claim.
  const spec = {
    capacity: { storage },
    accessModes,
    storageClassName,
    persistentVolumeReclaimPolicy: 'Retain',
    hostPath: { path: disk.path },
    nodeAffinity: { required: { nodeSelectorTerms: terms } },
    claimRef: { apiVersion: 'v1', kind: 'PersistentVolumeClaim', namespace, name },
  }
  // Annotate the volume as a driver would. A recovery takes an empty folder for an empty disk only if a driver has made
  // the volume.
  const volumeMetadata = {
    ...toMetadata(volumeName),
    annotations: { 'pv.kubernetes.io/provisioned-by': LAB_PROVISIONER },
  }
  await createIfMissing({ apiVersion: 'v1', kind: 'PersistentVolume', metadata: volumeMetadata, spec })

  // The volume of a bound claim cannot be changed, so delete the claim and create it again.
  await deleteLabClaim(cluster, name)
  const isGone = () => readVolumeClaim(client, name, signal).then(() => false, onCode(true, 'not-found'))
  await waitForFaultEffect(`the end of volume claim ${name}`, isGone, signal)
  const claim = { accessModes, storageClassName, volumeName, resources: { requests: { storage } } }
  await createIfMissing({
    apiVersion: 'v1',
    kind: 'PersistentVolumeClaim',
    metadata: { name, namespace, ...(labels && { labels }) },
    spec: claim,
  })
  await waitForFaultEffect(
    `the volume of claim ${name}`,
    async () => (await readVolumeClaim(client, name, signal)).status?.phase === 'Bound',
    signal,
  )
}

/** A clock whose timers do not keep the process running. */
const BACKGROUND_CLOCK = {
  ...systemClock,
  sleep: (duration: Millis, signal?: AbortSignal) => sleep(duration, undefined, { signal, ref: false }),
}

/**
 * Waits until the claim requests more space, and then acts as a storage driver would: it calls `free` to make room, and
 * reports the new size on the volume and the claim.
 */
const serveOneClaimResize = async (
  { client, signal }: KubeFaultContext,
  name: string,
  free: () => Promise<unknown>,
): Promise<void> => {
  const { core, call, namespace } = client
  const until = (claim: V1PersistentVolumeClaim) => getClaimSize(claim).wanted > getClaimSize(claim).bytes
  const claim = await poll(BACKGROUND_CLOCK, () => readVolumeClaim(client, name, signal), {
    until,
    every: RESIZE_POLL_MS,
    signal,
  })

  await free()
  const volume = claim.spec?.volumeName ?? ''
  const capacity = (path: string) => [{ op: 'replace', path, value: String(getClaimSize(claim).wanted) }]
  await call(signal, { verb: 'patch', resource: 'persistentvolumes', name: volume, namespace: null }, (options) =>
    core.patchPersistentVolume({ name: volume, body: capacity('/spec/capacity/storage') }, options),
  )
  await call(signal, { verb: 'patch', resource: 'persistentvolumeclaims/status', name }, (options) =>
    core.patchNamespacedPersistentVolumeClaimStatus(
      { name, namespace, body: capacity('/status/capacity/storage') },
      options,
    ),
  )
}

/**
 * The file that fills the disk. It lies beside the log directory, because inside it Kafka might delete it at its next
 * start.
 */
const FILLER_FILE = '/disk/kdr-lab'
/** Fills the disk. `cat` runs twice, so that the second one takes any space that the first has left. */
const FILL_SCRIPT = `for _ in 1 2; do cat /dev/zero >> ${FILLER_FILE}; done 2> /dev/null; true`

const isPresentAndReady = (pod: V1Pod | null): boolean => pod !== null && isPodReady(pod)

/**
 * Fills the broker's disk, as the top of this file describes. The broker must be the last pod of its StatefulSet,
 * because no other pod can be kept stopped. Throws `not-broken` or `nothing-to-break`.
 */
export const fillPodDisk = async (cluster: KubeFaultContext, broker: ClusterNode): Promise<void> => {
  const { client, signal } = cluster
  const { name, volumes } = broker
  const pod = await readPod(client, name, signal)
  const [container, node] = [pod === null ? undefined : getMainContainer(pod), pod?.spec?.nodeName]
  const [volume, ...others] = volumes.flatMap(({ path, backing }) =>
    backing === null ? [] : [{ path, claim: backing.claim }],
  )
  if (container === undefined || node === undefined) throw nothingToBreakError(`${name} does not run`)
  if (volume === undefined || others.length > 0)
    throw nothingToBreakError(`${name} has ${volumes.length} volume claims: this fault needs one`)

  const { stdout } = await execInPodRaw(client, name, container.name, ['du', '-sk', volume.path], signal)
  const placement = { node, image: container.image ?? '' }
  const claim = await readVolumeClaim(client, volume.claim, signal)
  const statefulSet = requireNodeStatefulSet(broker)

  await scaleDownLastPod(cluster, broker)
  // Twice the data and 64 MiB: enough to start and to write for a moment.
  const disk = await createMemoryDisk(
    cluster,
    `kdr-disk-${name}`,
    placement,
    Math.ceil(Number.parseInt(stdout.toString('utf8'), 10) / KIB) * 2 + 64,
  )
  await copyClaimToDisk(cluster, disk, volume.claim, placement)

  await rebindClaimToDisk(cluster, claim, disk, node)
  await scaleLabWorkload(cluster, statefulSet, statefulSet.replicas)
  // The StatefulSet is back at its size, so kdr need not scale it up after the drill.
  cluster.scaled.delete(statefulSet.name)
  await waitForFaultEffect(
    `the return of ${name} on its own disk`,
    () => readLabPod(cluster, name).then(isPresentAndReady),
    signal,
  )

  await disk.run(FILL_SCRIPT)
  await waitForFaultEffect(
    `the end of ${name} on its full disk`,
    () => readLabPod(cluster, name).then(hasPodExited),
    signal,
  )

  // This is not awaited, because the request comes only during the recovery, if at all.
  serveOneClaimResize(cluster, volume.claim, () => disk.run(`rm ${FILLER_FILE}`)).catch(() => undefined)
}
