// The incidents that threaten the volumes: a deleted namespace, and deleted claims.
import { rmSync } from 'node:fs'
import { minutes } from '../../../src/units.ts'
import { near } from '../played-cluster.ts'
import { findProcess, findVolume, getBrokerTemplate, type Incident, waitFor, waitForPod } from './changes.ts'
import type { PodCluster } from './cluster.ts'
import { applyObjects, kubectl } from './lab.ts'
import { POD_SHAPES, type PodShape } from './manifests.ts'

const LINGER_FILE = '/tmp/linger'

/**
 * A broker without its quorum cannot shut down, and serves until its grace period ends. A hook makes that certain: the
 * broker would otherwise end at once if it gets its signal before the quorum.
 */
const letBrokersLinger = (cluster: PodCluster): void => {
  const { pod, container } = getBrokerTemplate(cluster)
  pod.terminationGracePeriodSeconds = 240
  container.lifecycle = {
    preStop: { exec: { command: ['sh', '-c', `while [ -e ${LINGER_FILE} ]; do sleep 5; done`] } },
  }
}

/** Returns the function that ends the brokers' grace period early, and waits until the namespace is gone. */
const deleteNamespace = async (cluster: PodCluster, shape: PodShape) => {
  const { namespace, brokerPods } = cluster
  const killBrokers = async () => {
    const signals = await Promise.all(brokerPods.map((pod) => findProcess(cluster, pod)))
    // A process may have ended since.
    await Promise.allSettled(signals.map((signal) => signal('KILL')))
  }
  cluster.cleanups.push(killBrokers)
  for (const pod of brokerPods) await cluster.kubectl('exec', pod, '--', 'touch', LINGER_FILE)
  await kubectl('delete', 'namespace', namespace, '--wait=false')
  await waitForPod(cluster, `${POD_SHAPES[shape].quorum}-0`, 'is gone')

  const isDying = async () =>
    (await kubectl('get', 'namespace', namespace, '--ignore-not-found', '-o', 'jsonpath={.status.phase}')) ===
    'Terminating'
  return async (): Promise<void> => {
    if (await isDying()) await killBrokers()
    await waitFor('the namespace ended', async () => {
      // Kubernetes looks again after half of the grace period, or when the namespace changes. It may be gone by now.
      await Promise.allSettled([kubectl('annotate', '--overwrite', 'namespace', namespace, `sweep=${Date.now()}`)])
      return !(await isDying())
    })
  }
}

/** The first recovery runs in the grace period. Unless it keeps the volumes, Kubernetes then deletes them. */
export const dyingNamespace = (shape: PodShape): Incident => ({
  title: 'the namespace is being deleted, and its volumes will go with it',
  shape,
  prepare: letBrokersLinger,
  make: async (cluster) => ({ names: [], undo: () => {}, goOn: await deleteNamespace(cluster, shape) }),
})

/** `lostPod`: its volume has not survived. kdr has no backup. */
export const keptVolumes = (shape: PodShape, lostPod?: string): Incident => ({
  title: `the namespace is gone, but its volumes were kept${lostPod ? `, except that of ${lostPod}` : ''}`,
  shape,
  prepare: letBrokersLinger,
  make: async (cluster) => {
    const retain = JSON.stringify({ spec: { persistentVolumeReclaimPolicy: 'Retain' } })
    await kubectl('patch', 'persistentvolumes', ...cluster.volumes.map(({ name }) => name), '-p', retain)
    const endGracePeriod = await deleteNamespace(cluster, shape)
    await endGracePeriod()
    if (lostPod !== undefined) {
      const { name, folder } = findVolume(cluster, lostPod)
      await kubectl('delete', 'persistentvolume', name)
      rmSync(folder, { recursive: true })
    }
    return { names: [], undo: () => {} }
  },
})

/** Stops the pods, so that their claims end, and gives each volume that still exists a new claim. It keeps none. */
const replaceClaims = async (cluster: PodCluster, shape: PodShape): Promise<void> => {
  const { quorum, voters, brokers } = POD_SHAPES[shape]
  const scale = (set: string, count: number) => cluster.kubectl('scale', 'statefulset', set, `--replicas=${count}`)
  await scale('kafka', 0)
  await waitForPod(cluster, 'kafka-0', 'is gone')
  await scale(quorum, 0)
  const claims = cluster.volumes.map(({ claim }) => claim)
  const listClaims = () => cluster.kubectl('get', 'pvc', ...claims, '--ignore-not-found', '-o', 'name')
  await waitFor('the claims ended', async () => (await listClaims()) === '')

  for (const { name, claim } of cluster.volumes) {
    const policy = 'jsonpath={.spec.persistentVolumeReclaimPolicy}'
    if ((await kubectl('get', 'persistentvolume', name, '--ignore-not-found', '-o', policy)) !== 'Retain') continue
    const release = { spec: { claimRef: { uid: null, resourceVersion: null } } }
    await kubectl('patch', 'persistentvolume', name, '-p', JSON.stringify(release))
    const metadata = { name: claim, namespace: cluster.namespace, labels: { app: claim.split('-')[1] } }
    const spec = { accessModes: ['ReadWriteOnce'], volumeName: name, resources: { requests: { storage: '1Gi' } } }
    await applyObjects([{ apiVersion: 'v1', kind: 'PersistentVolumeClaim', metadata, spec }])
  }
  await scale(quorum, voters)
  await scale('kafka', brokers)
  await cluster.waitForStarts(minutes(1))
}

/** Nothing fails until a pod ends. The records survive the undoing only if kdr or its advice has kept the volumes. */
export const deletedClaims = (shape: PodShape): Incident => ({
  title: 'the claims of the running pods are being deleted',
  shape,
  make: async (cluster) => {
    await cluster.kubectl('delete', 'persistentvolumeclaims', '--all', '--wait=false')
    return { names: [near('claim|volume', 'being deleted|terminating')], undo: () => replaceClaims(cluster, shape) }
  },
})
