// A cluster of the sweep in a namespace of its own on the Kubernetes lab. A producer writes to it during the whole play.
import { randomBytes } from 'node:crypto'
import { existsSync, rmSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import type { KubernetesObject, V1PersistentVolume, V1Pod } from '@kubernetes/client-node'
import { pollUntilTrue } from '../../../src/adapters/system/clock.ts'
import { errorMessage } from '../../../src/errors.ts'
import { type Millis, seconds } from '../../../src/units.ts'
import { readLogDir } from '../../chaos/segments.ts'
import { fillTopics, startWriter } from '../clients.ts'
import { CLUSTER_NAME, openClusters, type PlatformState, type PlayedCluster } from '../played-cluster.ts'
import { kubectl, LAB_CONTEXT, LAB_ENVIRONMENT, LAB_VOLUMES, listObjects, toMachineLauncher } from './lab.ts'
import { buildManifests, POD_SHAPES, type PodShape } from './manifests.ts'

/** A pod in a crash loop may be ready for a moment. */
const STEADY_MS = seconds(5)
export const POLL_INTERVAL_MS = seconds(2)

interface Volume {
  readonly name: string
  /** The claim that it had when the sweep first saw it. */
  readonly claim: string
  /** Its files, on this machine. */
  readonly folder: string
}

export interface PodCluster extends PlayedCluster {
  readonly namespace: string
  readonly brokerPods: readonly string[]
  /** They become kdr's `deployment` at the start. An incident may change them before that. */
  readonly manifests: KubernetesObject[]
  /** The volumes that the cluster has or had, oldest first. */
  readonly volumes: readonly Volume[]
  /** They run before the namespace is deleted, and release what an incident holds. */
  readonly cleanups: (() => unknown)[]
  kubectl(...args: readonly string[]): Promise<string>
}

const isServing = ({ status }: V1Pod): boolean => {
  const ready = status?.conditions?.find(({ type }) => type === 'Ready')
  const hasCrashed = status?.containerStatuses?.some(({ restartCount }) => restartCount > 0)
  const isSteady = !hasCrashed || Date.now() - new Date(ready?.lastTransitionTime ?? 0).getTime() >= STEADY_MS
  return ready?.status === 'True' && isSteady
}

const listPodNames = (set: string, count: number) => Array.from({ length: count }, (_, at) => `${set}-${at}`)

const readNamespace = async (namespace: string, pods: readonly string[], brokers: readonly string[]) => {
  const objects = await listObjects<KubernetesObject>('-n', namespace, 'pods,persistentvolumeclaims')
  const serving = objects.filter((each) => each.kind === 'Pod' && isServing(each)).map(({ metadata }) => metadata?.name)
  const down = pods.filter((name) => !serving.includes(name))
  const dangers = objects
    .filter(({ metadata }) => pods.includes(metadata?.name?.replace(/^data-/, '') ?? '') && metadata?.deletionTimestamp)
    .map(({ metadata }) => `${metadata?.name} is being deleted`)
  const count = brokers.filter((name) => down.includes(name)).length
  return { down, dangers, brokers: { down: count, total: brokers.length } } satisfies PlatformState
}

const noteVolumes = async (namespace: string, volumes: Volume[]): Promise<void> => {
  for (const { metadata, spec } of await listObjects<V1PersistentVolume>('persistentvolumes')) {
    const [name = '', claim = '', source] = [metadata?.name, spec?.claimRef?.name, spec?.hostPath ?? spec?.local]
    if (spec?.claimRef?.namespace === namespace && source && !volumes.some((each) => each.name === name))
      volumes.push({ name, claim, folder: path.join(LAB_VOLUMES, path.basename(source.path)) })
  }
}

const saveLogs = async ({ namespace, kubectl }: PodCluster, pods: readonly string[], out: string): Promise<void> => {
  const save = async (file: string, ...args: readonly string[]) =>
    writeFileSync(path.join(out, file), await kubectl(...args).catch(errorMessage))
  await save(`${namespace}.txt`, 'get', 'pods,statefulsets,services,persistentvolumeclaims,events', '-o', 'wide')
  for (const pod of pods) await save(`${pod}.log`, 'logs', pod)
}

const removeCluster = async (cluster: PodCluster, volumes: Volume[]): Promise<void> => {
  const { namespace, cleanups, folder } = cluster
  for (const cleanUp of cleanups.splice(0)) await cleanUp()
  await kubectl('delete', 'namespace', namespace, '--ignore-not-found', '--wait=false')
  await cluster.kubectl('delete', 'pods', '--all', '--grace-period=1', '--ignore-not-found')
  await noteVolumes(namespace, volumes)
  const names = volumes.map(({ name }) => name)
  if (names.length > 0) await kubectl('delete', 'persistentvolumes', ...names, '--ignore-not-found', '--wait=false')
  for (const each of [...volumes, { folder }]) rmSync(each.folder, { recursive: true, force: true, maxRetries: 5 })
  openClusters.delete(cluster)
}

/** Returns a cluster that `start` deploys. */
export const planPodCluster = async (shape: PodShape, folder: string): Promise<PodCluster> => {
  if (!existsSync(LAB_ENVIRONMENT.KUBECONFIG)) throw new Error('no Kubernetes lab runs: npm run lab:kubernetes -- up')
  const { quorum, voters, brokers } = POD_SHAPES[shape]
  const namespace = `sweep-${randomBytes(3).toString('hex')}`
  const brokerPods = listPodNames('kafka', brokers)
  const pods = [...listPodNames(quorum, voters), ...brokerPods]
  const [kdrConfig, deployment] = [path.join(folder, 'kdr.yaml'), path.join(folder, 'kafka.json')]
  const settings = {
    platform: { kubernetes: { context: LAB_CONTEXT, namespace } },
    deployment: [deployment],
    stability: { interval: '5s' },
    stallTimeout: '45s',
    thresholds: { roundTripP99: '30s' },
  }
  writeFileSync(kdrConfig, JSON.stringify({ default: CLUSTER_NAME, clusters: { [CLUSTER_NAME]: settings } }))

  const volumes: Volume[] = []
  const acknowledged: string[] = []
  const readState = () => readNamespace(namespace, pods, brokerPods)
  const waitForStarts = (timeout: Millis) =>
    pollUntilTrue(async () => (await readState()).down.length === 0, { every: POLL_INTERVAL_MS, timeout })
  const addresses = brokerPods.map((pod) => `${pod}.kafka-headless.${namespace}.svc.cluster.local:9092`)

  const cluster: PodCluster = {
    ...{ folder, kdrConfig, namespace, brokerPods, volumes, waitForStarts, readState, cleanups: [] },
    manifests: await buildManifests(shape, namespace),
    environment: LAB_ENVIRONMENT,
    connection: { 'bootstrap.servers': addresses.join() },
    clientLauncher: toMachineLauncher('control-plane'),
    healsByItself: true,
    kubectl: (...args) => kubectl('-n', namespace, ...args),
    start: async (timeout) => {
      writeFileSync(deployment, JSON.stringify({ apiVersion: 'v1', kind: 'List', items: cluster.manifests }, null, 2))
      await kubectl('apply', '-f', deployment)
      if (!(await waitForStarts(timeout))) throw new Error(`${(await readState()).down.join(', ')} did not start`)
      await noteVolumes(namespace, volumes)
      acknowledged.push(...(await fillTopics(cluster, 1)))
      // Otherwise the ledger would excuse every loss.
      const stored = new Set(cluster.readDisks().flatMap(({ records }) => records))
      if (!acknowledged.every((id) => stored.has(id))) throw new Error('the judge cannot read the volumes')
      cluster.cleanups.push(startWriter(cluster, (id) => acknowledged.push(id)))
    },
    readDisks: () =>
      volumes.flatMap(({ claim, folder }) => {
        const [broker, disk] = [brokerPods.indexOf(claim.replace('data-', '')) + 1, path.join(folder, 'data')]
        return broker > 0 && existsSync(disk) ? readLogDir(broker, disk) : []
      }),
    takeAcknowledged: () => acknowledged.splice(0),
    toShellLine: (line) => {
      // The lab has other users, so kubectl has to name something of this cluster.
      if (line.startsWith('kubectl '))
        return [namespace, deployment, ...volumes.map(({ name }) => name)].some((own) => line.includes(own))
          ? line
          : null
      const address = line.includes('--bootstrap-') ? '' : ` --bootstrap-server ${addresses.join()}`
      const tool = `kubectl -n ${namespace} exec -i kafka-0 -- env -u JMX_PORT $1${address}`
      return line.replace(/(?<=^|\| )(?:\S*\/)?(kafka-[a-z-]+)/, tool)
    },
    saveLogs: (out) => saveLogs(cluster, pods, out),
    remove: () => removeCluster(cluster, volumes),
  }
  openClusters.add(cluster)
  return cluster
}
