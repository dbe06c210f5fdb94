// Fills the disk of one broker on Kubernetes, so that Kafka exits, and again at every start. Its volume claim first
// gets a small disk in memory.
import { setTimeout as sleep } from 'node:timers/promises'
import type { V1PersistentVolumeClaim, V1Pod, V1Volume } from '@kubernetes/client-node'
import type { KubeClient } from '../../adapters/kubernetes/client.ts'
import { getClaimSize, readVolumeClaim } from '../../adapters/kubernetes/disks/claims.ts'
import { execInPodRaw } from '../../adapters/kubernetes/network/exec.ts'
import { createKubeObject, type KubeJsonObject, type KubeManifest } from '../../adapters/kubernetes/objects.ts'
import { getMainContainer, isPodReady, readPod } from '../../adapters/kubernetes/read/pods.ts'
import { KdrError } from '../../errors.ts'
import type { ClusterNode } from '../../model/node.ts'
import { impossibleFaultError } from '../../ports/faults.ts'
import { waitForFaultEffect } from '../fault-targets.ts'
import { type KubeFaultContext, requireNodeStatefulSet, scaleDownLastPod, scaleLabWorkload } from './fault-actions.ts'

// A small disk in memory on one Kubernetes node, made only through the API: an emptyDir of limited size in a pod of its own. The disk
// exists as long as that pod.

const DISK_CONTAINER = 'disk'
const POD_DELETE_POLL_MS = 300

interface DiskPodPlacement {
  readonly node: string
  /** An image with a shell: that of the broker. */
  readonly image: string
}

interface MemoryDisk {
  readonly bytes: number
  /** Its folder on the Kubernetes node. */
  readonly path: string
  run(script: string, signal: AbortSignal): Promise<string>
}

const buildDiskPod = (name: string, { node, image }: DiskPodPlacement, script: string, volumes: readonly V1Volume[]): V1Pod => ({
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

const createPod = (client: KubeClient, body: V1Pod, signal: AbortSignal): Promise<V1Pod> =>
  client.call(signal, { verb: 'create', resource: 'pods', name: body.metadata?.name ?? '' }, (options) =>
    client.core.createNamespacedPod({ namespace: client.namespace, body }, options),
  )

const deletePod = async (client: KubeClient, name: string, signal: AbortSignal): Promise<void> => {
  const { core, namespace } = client
  if ((await readPod(client, name, signal)) === null) return
  await client.call(signal, { verb: 'delete', resource: 'pods', name }, (options) => core.deleteNamespacedPod({ name, namespace }, options))
  while ((await readPod(client, name, signal)) !== null) await sleep(POD_DELETE_POLL_MS, undefined, { signal })
}

const waitForPodPhase = (client: KubeClient, name: string, phase: string, signal: AbortSignal): Promise<void> =>
  waitForFaultEffect(`pod ${name} as ${phase}`, async () => (await readPod(client, name, signal))?.status?.phase === phase, signal)

/** Throws `not-broken`. */
const createMemoryDisk = async (client: KubeClient, name: string, placement: DiskPodPlacement, mebibytes: number, signal: AbortSignal): Promise<MemoryDisk> => {
  await deletePod(client, name, signal)
  const pod = await createPod(
    client,
    buildDiskPod(name, placement, 'exec sleep 1000000', [{ name: 'disk', emptyDir: { medium: 'Memory', sizeLimit: `${mebibytes}Mi` } }]),
    signal,
  )
  await waitForPodPhase(client, name, 'Running', signal)
  return {
    bytes: mebibytes * 1024 ** 2,
    path: `/var/lib/kubelet/pods/${pod.metadata?.uid}/volumes/kubernetes.io~empty-dir/disk`,
    run: async (script, callSignal) => {
      const { code, stdout, stderr } = await execInPodRaw(client, name, DISK_CONTAINER, ['sh', '-c', script], callSignal)
      if (code !== 0) throw new KdrError(`cannot write to the disk of ${name}: ${stderr.trim()}`, { code: 'not-broken' })
      return stdout.toString('utf8')
    },
  }
}

/** Copies everything on a volume claim to the disk. No other pod may use the claim. Throws `not-broken`. */
const copyClaimToDisk = async (client: KubeClient, disk: MemoryDisk, claim: string, placement: DiskPodPlacement, signal: AbortSignal): Promise<void> => {
  const name = `kdr-copy-${claim}`
  const volumes = [
    { name: 'old', persistentVolumeClaim: { claimName: claim } },
    { name: 'new', hostPath: { path: disk.path, type: 'Directory' } },
  ]
  await deletePod(client, name, signal)
  await createPod(client, buildDiskPod(name, placement, 'cp -a /old/. /new/', volumes), signal)
  await waitForPodPhase(client, name, 'Succeeded', signal)
  await deletePod(client, name, signal)
}

// Binds the broker's volume claim to that disk, with a StorageClass that allows expansion. kdr itself acts as the driver of that class: when the claim requests
// more, it frees the space that the fault has filled.

const RESIZE_POLL_MS = 1000
const LAB_PROVISIONER = 'kdr.dev/lab'

const isNotFound = (error: unknown): boolean => error instanceof KdrError && error.code === 'not-found'

const createIfMissing = (client: KubeClient, object: KubeManifest & KubeJsonObject, signal: AbortSignal): Promise<unknown> =>
  createKubeObject(client, object, signal).catch((error: unknown) => {
    if (!(error instanceof KdrError && error.code === 'conflict')) throw error
  })

/** Kubernetes deletes these objects together with the namespace. */
const readNamespaceOwnerRefs = async ({ core, call, namespace: name }: KubeClient, signal: AbortSignal) => {
  const { metadata } = await call(signal, { verb: 'get', resource: 'namespaces', name }, (options) => core.readNamespace({ name }, options))
  return [{ apiVersion: 'v1', kind: 'Namespace', name, uid: metadata?.uid ?? '' }]
}

const readHostnameLabel = async ({ core, call }: KubeClient, name: string, signal: AbortSignal): Promise<string> => {
  const { metadata } = await call(signal, { verb: 'get', resource: 'nodes', name, namespace: null }, (options) => core.readNode({ name }, options))
  return metadata?.labels?.['kubernetes.io/hostname'] ?? name
}

const deleteClaim = async (client: KubeClient, name: string, signal: AbortSignal): Promise<void> => {
  const { core, call, namespace } = client
  await call(signal, { verb: 'delete', resource: 'persistentvolumeclaims', name }, (options) =>
    core.deleteNamespacedPersistentVolumeClaim({ name, namespace }, options),
  )
  const gone = () =>
    readVolumeClaim(client, name, signal).then(
      () => false,
      (error: unknown) => {
        if (isNotFound(error)) return true
        throw error
      },
    )
  await waitForFaultEffect(`the end of volume claim ${name}`, gone, signal)
}

/** Replaces the claim by one of the same name whose volume is the disk. No pod may use it. Throws `not-broken`. */
const rebindClaimToDisk = async (client: KubeClient, old: V1PersistentVolumeClaim, disk: MemoryDisk, node: string, signal: AbortSignal): Promise<void> => {
  const { namespace } = client
  const { name = '', labels } = old.metadata ?? {}
  const [storage, accessModes] = [String(disk.bytes), old.spec?.accessModes ?? ['ReadWriteOnce']]
  const [storageClassName, volumeName] = [`kdr-lab-${namespace}`, `kdr-lab-${namespace}-${name}-${Date.now()}`]
  const [ownerReferences, host] = [await readNamespaceOwnerRefs(client, signal), await readHostnameLabel(client, node, signal)]
  const meta = (objectName: string) => ({ name: objectName, ownerReferences })
  const terms = [{ matchExpressions: [{ key: 'kubernetes.io/hostname', operator: 'In', values: [host] }] }]
  await createIfMissing(
    client,
    { apiVersion: 'storage.k8s.io/v1', kind: 'StorageClass', metadata: meta(storageClassName), provisioner: LAB_PROVISIONER, allowVolumeExpansion: true },
    signal,
  )
  const spec = {
    capacity: { storage },
    accessModes,
    storageClassName,
    persistentVolumeReclaimPolicy: 'Retain',
    hostPath: { path: disk.path },
    nodeAffinity: { required: { nodeSelectorTerms: terms } },
    claimRef: { apiVersion: 'v1', kind: 'PersistentVolumeClaim', namespace, name },
  }
  // As a driver would: kdr takes an empty folder for an empty disk only where a driver has made the volume.
  const volumeMetadata = { ...meta(volumeName), annotations: { 'pv.kubernetes.io/provisioned-by': LAB_PROVISIONER } }
  await createIfMissing(client, { apiVersion: 'v1', kind: 'PersistentVolume', metadata: volumeMetadata, spec }, signal)
  await deleteClaim(client, name, signal)
  const claim = { accessModes, storageClassName, volumeName, resources: { requests: { storage } } }
  await createIfMissing(
    client,
    { apiVersion: 'v1', kind: 'PersistentVolumeClaim', metadata: { name, namespace, ...(labels && { labels }) }, spec: claim },
    signal,
  )
  await waitForFaultEffect(`the volume of claim ${name}`, async () => (await readVolumeClaim(client, name, signal)).status?.phase === 'Bound', signal)
}

/** Grows the claim once, as soon as it requests more. `free` frees the disk space. Does not keep kdr running. */
const serveOneClaimResize = async (client: KubeClient, name: string, free: () => Promise<unknown>, signal: AbortSignal): Promise<void> => {
  const { core, call, namespace } = client
  for (;;) {
    await sleep(RESIZE_POLL_MS, undefined, { signal, ref: false })
    const claim = await readVolumeClaim(client, name, signal)
    const { bytes, wanted } = getClaimSize(claim)
    if (wanted <= bytes) continue
    await free()
    const storage = String(wanted)
    const volume = claim.spec?.volumeName ?? ''
    const capacity = (path: string) => [{ op: 'replace', path, value: storage }]
    await call(signal, { verb: 'patch', resource: 'persistentvolumes', name: volume, namespace: null }, (options) =>
      core.patchPersistentVolume({ name: volume, body: capacity('/spec/capacity/storage') }, options),
    )
    await call(signal, { verb: 'patch', resource: 'persistentvolumeclaims/status', name }, (options) =>
      core.patchNamespacedPersistentVolumeClaimStatus({ name, namespace, body: capacity('/status/capacity/storage') }, options),
    )
    return
  }
}

/** Beside the log directory, where Kafka does not look: otherwise its next start might delete it. */
const FILLER_FILE = '/disk/kdr-lab'
/** cat writes as much of each block as fits. The second one takes what the first one could not. */
const FILL_SCRIPT = `for i in 1 2; do cat /dev/zero >> ${FILLER_FILE}; done 2> /dev/null; true`

/** Only for the last pod of a StatefulSet: the others do not stay stopped meanwhile. Throws `not-broken`, `nothing-to-break`. */
export const fillPodDisk = async (cluster: KubeFaultContext, broker: ClusterNode, signal: AbortSignal): Promise<void> => {
  const { client } = cluster
  const { name, volumes } = broker
  const pod = await readPod(client, name, signal)
  const [container, node] = [pod === null ? undefined : getMainContainer(pod), pod?.spec?.nodeName]
  const [volume, ...others] = volumes.flatMap(({ path, backing }) => (backing === null ? [] : [{ path, claim: backing.claim }]))
  if (container === undefined || node === undefined) throw impossibleFaultError(`${name} does not run`, 'nothing-to-break')
  if (volume === undefined || others.length > 0)
    throw impossibleFaultError(`${name} has ${volumes.length} volume claims: this fault needs one`, 'nothing-to-break')
  const { stdout } = await execInPodRaw(client, name, container.name, ['du', '-sk', volume.path], signal)
  const placement = { node, image: container.image ?? '' }
  const claim = await readVolumeClaim(client, volume.claim, signal)
  const statefulSet = requireNodeStatefulSet(broker)
  await scaleDownLastPod(cluster, broker, signal)
  // Twice the data and 64 MiB: enough to start and to write for a moment.
  const disk = await createMemoryDisk(client, `kdr-disk-${name}`, placement, Math.ceil(Number.parseInt(stdout.toString('utf8'), 10) / 1024) * 2 + 64, signal)
  await copyClaimToDisk(client, disk, volume.claim, placement, signal)
  await rebindClaimToDisk(client, claim, disk, node, signal)
  await scaleLabWorkload(cluster, statefulSet, statefulSet.replicas, signal)
  cluster.scaled.delete(statefulSet.name)
  const readCurrentPod = () => readPod(client, name, signal)
  await waitForFaultEffect(`the return of ${name} on its own disk`, async () => isReadyPod(await readCurrentPod()), signal)
  await disk.run(FILL_SCRIPT, signal)
  await waitForFaultEffect(`the end of ${name} on its full disk`, async () => !isReadyPod(await readCurrentPod()) && hasExited(await readCurrentPod()), signal)
  serveOneClaimResize(client, volume.claim, () => disk.run(`rm ${FILLER_FILE}`, signal), signal).catch(() => undefined)
}

type LabPodOrNull = Awaited<ReturnType<typeof readPod>>
const isReadyPod = (pod: LabPodOrNull): boolean => pod !== null && isPodReady(pod)
const hasExited = (pod: LabPodOrNull): boolean =>
  (pod?.status?.containerStatuses ?? []).some(({ restartCount, state }) => restartCount > 0 || state?.terminated !== undefined)
