// The kinds of incident on Kubernetes, and the moves that they are made of.
import path from 'node:path'
import { setTimeout } from 'node:timers/promises'
import type { KubernetesObject, V1ContainerStatus, V1Pod, V1StatefulSet } from '@kubernetes/client-node'
import { pollUntilTrue } from '../../../src/adapters/system/clock.ts'
import { minutes, seconds } from '../../../src/units.ts'
import { DAMAGES } from '../changes.ts'
import { type MadeChange, near, type PlayedChange } from '../played-cluster.ts'
import { POLL_INTERVAL_MS, type PodCluster } from './cluster.ts'
import { applyObjects, runOnLabMachine } from './lab.ts'
import { getTemplate, type PodShape, type PodTemplate } from './manifests.ts'

/** It happens to a running cluster. `make` returns once its outage has begun. */
export interface Incident extends Omit<PlayedChange<PodCluster>, 'isLive'> {
  readonly shape: PodShape
  /** It changes what all namespaces share. */
  readonly isAlone?: boolean
}

/** The lab's name server keeps an answer for 5 s. */
export const waitForNameServer = (): Promise<void> => setTimeout(seconds(7))

/** Matches a sentence that calls this object missing. */
export const missing = (object: string): RegExp =>
  near(object, 'missing|deleted|gone|not found|does not exist|no longer exists|lacks')

export const waitFor = async (what: string, holds: () => Promise<boolean> | boolean): Promise<void> => {
  if (!(await pollUntilTrue(async () => holds(), { every: POLL_INTERVAL_MS, timeout: minutes(3) })))
    throw new Error(`it did not happen that ${what}`)
}

const readPod = async (cluster: PodCluster, name: string): Promise<V1Pod | null> =>
  JSON.parse((await cluster.kubectl('get', 'pod', name, '--ignore-not-found', '-o', 'json')) || 'null')

const getStatus = (pod: V1Pod | null): V1ContainerStatus | undefined => pod?.status?.containerStatuses?.[0]

/** What shows that an incident has reached a pod. */
const SYMPTOMS = {
  crashes: (pod: V1Pod | null) => getStatus(pod)?.lastState?.terminated !== undefined,
  'crashes again': (pod: V1Pod | null) => getStatus(pod)?.state?.waiting?.reason === 'CrashLoopBackOff',
  'has an error': (pod: V1Pod | null) => /Err|BackOff/.test(getStatus(pod)?.state?.waiting?.reason ?? ''),
  'is pending': (pod: V1Pod | null) => pod?.status?.phase === 'Pending',
  'is gone': (pod: V1Pod | null) => pod === null,
}
export type Symptom = keyof typeof SYMPTOMS

export const waitForPod = (cluster: PodCluster, name: string, symptom: Symptom): Promise<void> =>
  waitFor(`${name} ${symptom}`, async () => SYMPTOMS[symptom](await readPod(cluster, name)))

/** Returns once the pod is gone or replaced. kubectl's own wait can hang if a new pod has the same name. */
export const deletePods = async (cluster: PodCluster, ...names: readonly string[]): Promise<void> => {
  const readIds = async () =>
    (await cluster.kubectl('get', 'pod', ...names, '--ignore-not-found', '-o', 'jsonpath={..metadata.uid}')).split(' ')
  const old = await readIds()
  await cluster.kubectl('delete', 'pod', ...names, '--wait=false')
  await waitFor(`${names.join(', ')} ended`, async () => !(await readIds()).some((id) => old.includes(id)))
}

/** Returns a function that sends a signal to the process that the pod has now. Without a process, it does nothing. */
export const findProcess = async (cluster: PodCluster, name: string) => {
  const pod = await readPod(cluster, name)
  const [machine, status] = [pod?.spec?.nodeName, getStatus(pod)]
  const id = status?.state?.running && status.containerID?.replace('containerd://', '')
  return async (signal: 'STOP' | 'KILL'): Promise<void> => {
    if (machine && id) await runOnLabMachine(machine, 'ctr', '-n', 'k8s.io', 'tasks', 'kill', '-s', signal, id)
  }
}

export const findManifest = ({ manifests }: PodCluster, kind: string, name: string): KubernetesObject => {
  const found = manifests.find((each) => each.kind === kind && each.metadata?.name === name)
  if (found === undefined) throw new Error(`the deployment has no ${kind} ${name}`)
  return found
}

/** The brokers' template in the deployment. Change it only before the start. */
export const getBrokerTemplate = (cluster: PodCluster): PodTemplate =>
  getTemplate(findManifest(cluster, 'StatefulSet', 'kafka'))

export const findVolume = ({ volumes }: PodCluster, pod: string) => {
  const volume = volumes.find(({ claim }) => claim === `data-${pod}`)
  if (volume === undefined) throw new Error(`${pod} has no volume`)
  return volume
}

/** Gives a StatefulSet a changed template, and returns the function that gives it the deployment's again. */
export const changeTemplate = async (cluster: PodCluster, name: string, edit: (template: PodTemplate) => void) => {
  const setTemplate = ({ spec }: V1StatefulSet) => {
    const patch = [{ op: 'replace', path: '/spec/template', value: spec?.template }]
    return cluster.kubectl('patch', 'statefulset', name, '--type=json', '-p', JSON.stringify(patch))
  }
  const original = findManifest(cluster, 'StatefulSet', name)
  const changed = structuredClone(original)
  edit(getTemplate(changed))
  await setTemplate(changed)
  return () => setTemplate(original)
}

interface Rollout extends Pick<Incident, 'title' | 'shape'>, Pick<MadeChange, 'names'> {
  /** The last pod of its StatefulSet, which a rollout replaces first. */
  readonly pod: string
  readonly symptom: Symptom
  edit(template: PodTemplate): void
}

export const badRollout = ({ title, shape, names, pod, symptom, edit }: Rollout): Incident => ({
  title,
  shape,
  make: async (cluster) => {
    const old = (await readPod(cluster, pod))?.metadata?.uid
    const undo = await changeTemplate(cluster, pod.replace(/-\d+$/, ''), edit)
    await waitFor(`a new ${pod} ${symptom}`, async () => {
      const now = await readPod(cluster, pod)
      return now?.metadata?.uid !== old && SYMPTOMS[symptom](now)
    })
    return { names, undo }
  },
})

/** Damages a file as a crash would: the process writes nothing afterwards. Returns once the pod is in a crash loop. */
export const damageVolume = async (cluster: PodCluster, pod: string, file: string, damage: keyof typeof DAMAGES) => {
  const signal = await findProcess(cluster, pod)
  await signal('STOP')
  const undo = DAMAGES[damage](path.join(findVolume(cluster, pod).folder, file), cluster)
  await signal('KILL')
  await waitFor(`${pod} crashed after its restart`, async () => {
    const status = getStatus(await readPod(cluster, pod))
    return status !== undefined && status.restartCount > (status.state?.running ? 1 : 0)
  })
  return undo
}

/** `file` is below the volume of kafka-1. */
export const damagedBrokerFile = (shape: PodShape, file: string, damage: keyof typeof DAMAGES): Incident => ({
  title: `${file} of kafka-1 is ${damage}`,
  shape,
  make: async (cluster) => ({
    names: [path.basename(file)],
    undo: await damageVolume(cluster, 'kafka-1', file, damage),
  }),
})

/** Deletes an object of the deployment, and returns the function that creates it again. */
export const deleteObject = async (cluster: PodCluster, kind: string, name: string) => {
  const manifest = findManifest(cluster, kind, name)
  await cluster.kubectl('delete', kind, name)
  return () => applyObjects([manifest])
}
