// A Kafka cluster for one drill: deploy/ in a namespace of its own, on a Kubernetes cluster that its
// owner has marked disposable. After any failure or interruption, kdr removes the namespace.
import { randomBytes } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import type { KubernetesObject } from '@kubernetes/client-node'
import { type KubeClient, openClient } from '../../adapters/kubernetes/client.ts'
import { createObject, type Manifest } from '../../adapters/kubernetes/objects.ts'
import { withLastApplied } from '../../adapters/kubernetes/rebuild/apply.ts'
import { failureOf } from '../../adapters/kubernetes/write/pod-failure.ts'
import { KdrError, wordsOf } from '../../errors.ts'
import type { LabService, LabVersion } from '../../model/lab.ts'
import { formatDuration, type Millis, minutes, seconds } from '../../units.ts'
import type { Fetching } from '../jars.ts'
import { APPLICATION, manifestsFor } from './manifests.ts'

const MARK = 'kdr.dev/disposable'
/** A busy machine takes half of this, because a StatefulSet creates one pod after the other. */
const READY: Millis = minutes(10)
const GONE: Millis = minutes(3)
const POLL: Millis = seconds(1)

export interface NamespaceOptions extends Fetching {
  readonly env: Readonly<Record<string, string | undefined>>
  readonly kafka: LabVersion
  readonly images: readonly string[]
  readonly services: readonly LabService[]
}

export interface NamespaceLab {
  readonly namespace: string
  readonly context: string
  /** The deployed objects. */
  readonly objects: readonly KubernetesObject[]
  /** Resolves when the namespace is gone. Throws `lab-not-removed`. */
  down(): Promise<void>
}

/** Needs the label on the namespace `default`; an unreadable label counts as missing. Throws `not-disposable`, exit refused. */
const mustBeDisposable = async ({ core, call, context }: KubeClient, signal: AbortSignal): Promise<void> => {
  const refusal = (why: string, cause?: unknown) =>
    new KdrError(`context ${context} is not marked disposable: ${why}`, {
      code: 'not-disposable',
      exit: 'refused',
      hint: `only if everything in that cluster may be lost: kubectl --context ${context} label namespace default ${MARK}=true`,
      cause,
    })
  const ask = { verb: 'get', resource: 'namespaces', name: 'default' }
  const found = await call(signal, ask, (options) => core.readNamespace({ name: 'default' }, options)).catch((thrown: unknown) => {
    signal.throwIfAborted()
    throw refusal(wordsOf(thrown), thrown)
  })
  if (found.metadata?.labels?.[MARK] !== 'true') throw refusal(`its namespace default has no label ${MARK}=true`)
}

/** Creates the object as `kubectl apply` would, because people deploy with that. */
const create = (client: KubeClient, object: KubernetesObject, signal: AbortSignal): Promise<unknown> =>
  createObject(client, withLastApplied(object as Manifest, object as Manifest), signal)

const OTHER_IMAGE = 'name an image that this cluster has or can pull: --image <image>'

/** `told`: workloads that were already reported as ready. */
const untilReady = async (client: KubeClient, told: Set<string>, { progress, signal }: Fetching): Promise<void> => {
  const { apps, core, call, namespace } = client
  for (const end = performance.now() + READY; ; await sleep(POLL, undefined, { signal })) {
    const sets = await call(signal, { verb: 'list', resource: 'statefulsets.apps' }, (options) => apps.listNamespacedStatefulSet({ namespace }, options))
    const deployments = await call(signal, { verb: 'list', resource: 'deployments.apps' }, (options) => apps.listNamespacedDeployment({ namespace }, options))
    const open = [...sets.items, ...deployments.items].filter(({ metadata, spec, status }) => {
      const ready = (status?.readyReplicas ?? 0) >= (spec?.replicas ?? 1)
      const name = metadata?.name ?? ''
      if (ready && !told.has(name)) progress(`${name} is ready`)
      if (ready) told.add(name)
      return !ready
    })
    if (open.length === 0) return
    const pods = await call(signal, { verb: 'list', resource: 'pods' }, (options) => core.listNamespacedPod({ namespace }, options))
    for (const pod of pods.items) {
      const failure = await failureOf(client, pod, signal)
      if (failure?.code === 'image-missing') throw new KdrError(failure.message, { code: failure.code, hint: OTHER_IMAGE })
      if (failure !== null) throw failure
    }
    if (performance.now() < end) continue
    const names = open.map(({ metadata }) => metadata?.name).join(', ')
    const hint = `kubectl --context ${client.context} -n ${namespace} describe pods shows why; --keep keeps the namespace for that`
    throw new KdrError(`${names} not ready ${formatDuration(READY)} after the start`, { code: 'start-failed', hint })
  }
}

const remove = async ({ core, call, context }: KubeClient, namespace: string): Promise<void> => {
  const signal = AbortSignal.timeout(GONE)
  const ask = { verb: 'delete', resource: 'namespaces', name: namespace }
  try {
    for (;;) {
      await call(signal, ask, (options) => core.deleteNamespace({ name: namespace }, options))
      await sleep(POLL, undefined, { signal })
    }
  } catch (thrown) {
    if (thrown instanceof KdrError && thrown.code === 'not-found') return
    const hint = `kubectl --context ${context} delete namespace ${namespace}`
    throw new KdrError(`cannot remove namespace ${namespace}: ${wordsOf(thrown)}`, { code: 'lab-not-removed', hint, cause: thrown })
  }
}

const isApplication = ({ kind, metadata }: KubernetesObject): boolean => kind === 'Deployment' && metadata?.name === APPLICATION

/** kdr builds this image and publishes it nowhere. Without it, the drill continues without the application. */
const startApplication = async (client: KubeClient, application: KubernetesObject, told: Set<string>, options: NamespaceOptions): Promise<boolean> => {
  const { apps, call, namespace } = client
  const { progress, signal } = options
  try {
    await create(client, application, signal)
    await untilReady(client, told, options)
    return true
  } catch (thrown) {
    if (!(thrown instanceof KdrError && thrown.code === 'image-missing')) throw thrown
    progress(`this drill runs without an application: ${thrown.message}`)
    const ask = { verb: 'delete', resource: 'deployments.apps', name: APPLICATION }
    await call(signal, ask, (options) => apps.deleteNamespacedDeployment({ name: APPLICATION, namespace }, options))
    return false
  }
}

/**
 * Resolves when every pod is ready. Throws `not-disposable` (exit refused) before it creates anything;
 * `image-missing`, `start-failed`, and what the API server refuses.
 */
export const namespaceUp = async (options: NamespaceOptions): Promise<NamespaceLab> => {
  const { env, progress, signal } = options
  const namespace = `kdr-drill-${randomBytes(3).toString('hex')}`
  const client = openClient({ kubeconfig: null, context: null, env, namespace })
  const { context } = client
  const down = async (): Promise<void> => {
    try {
      await remove(client, namespace)
    } finally {
      client.close()
    }
  }
  try {
    await mustBeDisposable(client, signal)
  } catch (thrown) {
    client.close()
    throw thrown
  }
  try {
    progress(`deploying Kafka ${options.kafka} into namespace ${namespace} of context ${context}`)
    const labels = { [MARK]: 'true', 'pod-security.kubernetes.io/enforce': 'privileged' }
    await create(client, { apiVersion: 'v1', kind: 'Namespace', metadata: { name: namespace, labels } }, signal)
    const told = new Set<string>()
    const objects = manifestsFor({ ...options, namespace })
    // Services that need Kafka would restart again and again until it serves, so they come later.
    const beside = objects.filter(({ kind }) => kind === 'Deployment')
    const services = beside.filter((object) => !isApplication(object))
    for (const part of [objects.filter((object) => !beside.includes(object)), services]) {
      for (const object of part) await create(client, object, signal)
      await untilReady(client, told, options)
    }
    const application = beside.find(isApplication)
    const runs = application !== undefined && (await startApplication(client, application, told, options))
    return { namespace, context, objects: runs ? objects : objects.filter((object) => object !== application), down }
  } catch (thrown) {
    await down().catch((second: unknown) => progress(wordsOf(second)))
    throw thrown
  }
}
