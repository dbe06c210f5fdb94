// Puts a disk in memory behind the volume claim of a broker, with a StorageClass that lets claims grow. kdr itself plays the driver of that
// class: when the claim asks for more, it frees what the fault has taken.
import { setTimeout as sleep } from 'node:timers/promises'
import type { V1PersistentVolumeClaim } from '@kubernetes/client-node'
import type { KubeClient } from '../../adapters/kubernetes/client.ts'
import { readClaim, sizeOf } from '../../adapters/kubernetes/disks/claim-size.ts'
import { createObject, type JsonObject, type Manifest } from '../../adapters/kubernetes/objects.ts'
import { KdrError } from '../../errors.ts'
import { untilBroken } from '../until.ts'
import type { MemoryDisk } from './memory-disk.ts'

const POLL = 1000
const DRIVER = 'kdr.dev/lab'

const isGone = (thrown: unknown): boolean => thrown instanceof KdrError && thrown.code === 'not-found'

const create = (client: KubeClient, object: Manifest & JsonObject, signal: AbortSignal): Promise<unknown> =>
  createObject(client, object, signal).catch((thrown: unknown) => {
    if (!(thrown instanceof KdrError && thrown.code === 'conflict')) throw thrown
  })

/** Kubernetes deletes these objects together with the namespace. */
const ownedBy = async ({ core, call, namespace: name }: KubeClient, signal: AbortSignal) => {
  const { metadata } = await call(signal, { verb: 'get', resource: 'namespaces', name }, (options) => core.readNamespace({ name }, options))
  return [{ apiVersion: 'v1', kind: 'Namespace', name, uid: metadata?.uid ?? '' }]
}

const hostOf = async ({ core, call }: KubeClient, name: string, signal: AbortSignal): Promise<string> => {
  const { metadata } = await call(signal, { verb: 'get', resource: 'nodes', name, namespace: null }, (options) => core.readNode({ name }, options))
  return metadata?.labels?.['kubernetes.io/hostname'] ?? name
}

const deleteClaim = async (client: KubeClient, name: string, signal: AbortSignal): Promise<void> => {
  const { core, call, namespace } = client
  await call(signal, { verb: 'delete', resource: 'persistentvolumeclaims', name }, (options) =>
    core.deleteNamespacedPersistentVolumeClaim({ name, namespace }, options),
  )
  const gone = () =>
    readClaim(client, name, signal).then(
      () => false,
      (thrown: unknown) => {
        if (isGone(thrown)) return true
        throw thrown
      },
    )
  await untilBroken(`the end of volume claim ${name}`, gone, signal)
}

/** Replaces the claim by one of the same name whose volume is the disk. No pod may use it. Throws `not-broken`. */
export const bindTo = async (client: KubeClient, old: V1PersistentVolumeClaim, disk: MemoryDisk, node: string, signal: AbortSignal): Promise<void> => {
  const { namespace } = client
  const { name = '', labels } = old.metadata ?? {}
  const [storage, accessModes] = [String(disk.bytes), old.spec?.accessModes ?? ['ReadWriteOnce']]
  const [storageClassName, volumeName] = [`kdr-lab-${namespace}`, `kdr-lab-${namespace}-${name}-${Date.now()}`]
  const [ownerReferences, host] = [await ownedBy(client, signal), await hostOf(client, node, signal)]
  const meta = (of: string) => ({ name: of, ownerReferences })
  const terms = [{ matchExpressions: [{ key: 'kubernetes.io/hostname', operator: 'In', values: [host] }] }]
  await create(
    client,
    { apiVersion: 'storage.k8s.io/v1', kind: 'StorageClass', metadata: meta(storageClassName), provisioner: DRIVER, allowVolumeExpansion: true },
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
  const made = { ...meta(volumeName), annotations: { 'pv.kubernetes.io/provisioned-by': DRIVER } }
  await create(client, { apiVersion: 'v1', kind: 'PersistentVolume', metadata: made, spec }, signal)
  await deleteClaim(client, name, signal)
  const claim = { accessModes, storageClassName, volumeName, resources: { requests: { storage } } }
  await create(client, { apiVersion: 'v1', kind: 'PersistentVolumeClaim', metadata: { name, namespace, ...(labels && { labels }) }, spec: claim }, signal)
  await untilBroken(`the volume of claim ${name}`, async () => (await readClaim(client, name, signal)).status?.phase === 'Bound', signal)
}

/** Grows the claim once, as soon as it asks for more. `free`: makes the room. Does not keep kdr running. */
export const growOnce = async (client: KubeClient, name: string, free: () => Promise<unknown>, signal: AbortSignal): Promise<void> => {
  const { core, call, namespace } = client
  for (;;) {
    await sleep(POLL, undefined, { signal, ref: false })
    const claim = await readClaim(client, name, signal)
    const { bytes, wanted } = sizeOf(claim)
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
