// Deploys a Kafka cluster for one drill: the manifests of deploy/, made small enough for two cores, in a namespace of
// its own. The owner of the Kubernetes cluster must have marked it disposable. After any failure or interruption, kdr
// removes the namespace.
import { randomBytes } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import type { KubernetesObject, V1Container, V1Deployment, V1StatefulSet } from '@kubernetes/client-node'
import { type KubeClient, openKubeClient } from '../../adapters/kubernetes/client.ts'
import { addLastApplied, createKubeObject, type KubeManifest } from '../../adapters/kubernetes/objects.ts'
import { findPodStartFailure } from '../../adapters/kubernetes/read/pods.ts'
import { parseKubectlYaml } from '../../adapters/kubernetes/rebuild/manifests.ts'
import { pollUntilTrue, systemClock } from '../../adapters/system/clock.ts'
import type { ProgramEnv } from '../../adapters/system/programs.ts'
import { compact, isPlainObject } from '../../collections.ts'
import { errorMessage, hasCode, KdrError, onCode } from '../../errors.ts'
import { advise, shellLine } from '../../model/advice.ts'
import type { LabService, LabVersion } from '../../model/lab.ts'
import { poll } from '../../ports/retry.ts'
import { formatDuration, type Millis, minutes, seconds } from '../../units.ts'
import { INSTALL_PATHS } from '../installed.ts'
import type { LabTask } from '../kafka-runtime.ts'
import { KAFKA_RELEASES } from '../versions.ts'
import { DISPOSABLE_LABEL, requireDisposableCluster } from './disposable.ts'

/** Name of the program that uses Kafka, and of its service. */
const KUBE_APP_NAME = 'app1'

interface LabManifestRequest {
  readonly kafka: LabVersion
  readonly namespace: string
  /**
   * Images that replace those of deploy/. An image is used for the server that its name ends in, such as `zookeeper`.
   * An image with any other name is used for all of Kafka.
   */
  readonly images: readonly string[]
  readonly services: readonly LabService[]
  /** Changes the shipped objects. */
  readonly adapt?: (objects: readonly KubernetesObject[]) => readonly KubernetesObject[]
}

type LabWorkloadManifest = V1StatefulSet | V1Deployment

const isNamed = (value: unknown): value is { readonly name: string } =>
  isPlainObject(value) && typeof value['name'] === 'string'

/** Merges like `kubectl patch`: lists of named items by name; everything else is replaced. */
export const mergePatch = (base: unknown, patch: unknown): unknown => {
  if (Array.isArray(base) && Array.isArray(patch) && [...base, ...patch].every(isNamed)) {
    const changed = base.map((each) => mergePatch(each, patch.find(({ name }) => name === each.name) ?? {}))
    return [...changed, ...patch.filter(({ name }) => base.every((each) => each.name !== name))]
  }
  if (!isPlainObject(base) || !isPlainObject(patch)) return patch
  return {
    ...base,
    ...Object.fromEntries(
      Object.entries(patch).map(([key, value]) => [key, key in base ? mergePatch(base[key], value) : value]),
    ),
  }
}

const readShippedManifests = (file: string): readonly KubernetesObject[] =>
  parseKubectlYaml(readFileSync(join(INSTALL_PATHS.deploy, file))) as readonly KubernetesObject[]

const applyPatches = (
  objects: readonly KubernetesObject[],
  patches: readonly KubernetesObject[],
): readonly KubernetesObject[] =>
  objects.map((object) => {
    const patch = patches.find(({ kind, metadata }) => kind === object.kind && metadata?.name === object.metadata?.name)
    return patch === undefined ? object : (mergePatch(object, patch) as KubernetesObject)
  })

const getBareImageName = (image: string): string => (image.split('/').at(-1) ?? '').split(/[:@]/)[0] ?? ''

const SERVER_IMAGE_PATTERN = /(?:kafka|zookeeper|schema-registry|application)$/

/**
 * Chooses the image of a container. An image whose name ends in the container's server is preferred. Otherwise Kafka
 * and ZooKeeper take an image that is named just `kafka`, or whose name is that of no server. Confluent's `cp-kafka` is
 * not used for ZooKeeper, because it contains only Kafka.
 */
const chooseImage = (container: V1Container, { images, kafka }: LabManifestRequest): string => {
  if (container.name === 'application')
    return images.find((image) => getBareImageName(image).endsWith('application')) ?? container.image ?? ''
  const server = container.name === 'controller' ? 'kafka' : container.name
  const generalImage =
    server === 'schema-registry'
      ? undefined
      : images.find(
          (image) => getBareImageName(image) === 'kafka' || !SERVER_IMAGE_PATTERN.test(getBareImageName(image)),
        )
  const userImage = images.find((image) => getBareImageName(image).endsWith(server)) ?? generalImage
  if (userImage !== undefined) return userImage
  // deploy/ names the newest KRaft version.
  const shipped = container.image ?? ''
  return shipped.startsWith('apache/kafka:') ? `apache/kafka:${KAFKA_RELEASES[kafka].version}` : shipped
}

/**
 * Sets a workload's images, and makes its anti-affinity optional, because a drill must work on a single Kubernetes
 * node.
 */
const adaptWorkload = (workload: LabWorkloadManifest, request: LabManifestRequest): LabWorkloadManifest => {
  const pod = workload.spec?.template.spec
  if (pod === undefined || workload.spec === undefined) return workload
  const terms = pod.affinity?.podAntiAffinity?.requiredDuringSchedulingIgnoredDuringExecution ?? []
  const preferred = terms.map((podAffinityTerm) => ({ weight: 100, podAffinityTerm }))
  const spec = {
    ...pod,
    affinity: { podAntiAffinity: { preferredDuringSchedulingIgnoredDuringExecution: preferred } },
    containers: pod.containers.map((container) => ({ ...container, image: chooseImage(container, request) })),
  }
  return {
    ...workload,
    spec: { ...workload.spec, template: { ...workload.spec.template, spec } },
  } as LabWorkloadManifest
}

/**
 * Builds all manifests of the lab except the namespace itself. Each file of deploy/ is patched with one of
 * deploy/small/.
 */
export const buildLabManifests = (request: LabManifestRequest): readonly KubernetesObject[] => {
  const { kafka, namespace, services, adapt = (same) => same } = request
  const zookeeper = KAFKA_RELEASES[kafka].mode === 'zookeeper'
  const files = compact([
    [
      zookeeper ? 'kafka-production-deployment.yaml' : 'kafka-production-deployment-kraft.yaml',
      zookeeper ? 'zookeeper.yaml' : 'kraft.yaml',
    ],
    services.includes('schema-registry') && ['schema-registry.yaml', 'schema-registry.yaml'],
  ])
  const objects = files.flatMap(([file = '', patch = '']) =>
    applyPatches(readShippedManifests(file), readShippedManifests(join('small', patch))),
  )
  const application = services.includes('application') ? readShippedManifests(join('small', 'application.yaml')) : []
  return adapt([...objects, ...application])
    .filter(({ kind }) => kind !== 'Namespace')
    .map((object) => ({ ...object, metadata: { ...object.metadata, namespace } }))
    .map((object) =>
      object.kind === 'StatefulSet' || object.kind === 'Deployment'
        ? adaptWorkload(object as LabWorkloadManifest, request)
        : object,
    )
}

/**
 * How long the pods may take to become ready. A busy machine needs half of this, because a StatefulSet creates one pod
 * after the other.
 */
const LAB_READY_TIMEOUT_MS: Millis = minutes(10)
const LAB_DELETE_TIMEOUT_MS: Millis = minutes(3)
const LAB_POD_POLL_INTERVAL_MS: Millis = seconds(1)

export interface NamespaceLabOptions extends LabTask, Omit<LabManifestRequest, 'namespace'> {
  readonly env: ProgramEnv
}

export interface NamespaceLab {
  readonly namespace: string
  readonly context: string
  /** The deployed objects. */
  readonly objects: readonly KubernetesObject[]
  /** Resolves when the namespace is gone. Throws `lab-not-removed`. */
  down(): Promise<void>
}

/** Creates the object as `kubectl apply` would, because people deploy with that. */
const applyObject = (client: KubeClient, object: KubernetesObject, signal: AbortSignal): Promise<unknown> =>
  createKubeObject(client, addLastApplied(object as KubeManifest, object as KubeManifest), signal)

const OTHER_IMAGE_HINT = 'name an image that this cluster has or can pull: --image <image>'

/** Waits until every StatefulSet and Deployment is ready. `reported` holds those for which that was already printed. */
const waitForWorkloads = async (
  client: KubeClient,
  reported: Set<string>,
  { progress, signal }: LabTask,
): Promise<void> => {
  const { apps, core, call, namespace } = client
  const listPending = async (): Promise<readonly string[]> => {
    const statefulSets = await call(signal, { verb: 'list', resource: 'statefulsets.apps' }, (options) =>
      apps.listNamespacedStatefulSet({ namespace }, options),
    )
    const deployments = await call(signal, { verb: 'list', resource: 'deployments.apps' }, (options) =>
      apps.listNamespacedDeployment({ namespace }, options),
    )
    const pending = [...statefulSets.items, ...deployments.items].flatMap(
      ({ metadata: { name = '' } = {}, spec, status }) => {
        if ((status?.readyReplicas ?? 0) < (spec?.replicas ?? 1)) return [name]
        if (!reported.has(name)) progress(`${name} is ready`)
        reported.add(name)
        return []
      },
    )
    if (pending.length === 0) return pending

    // Fail at once if a pod can never start, instead of waiting for the timeout.
    const pods = await call(signal, { verb: 'list', resource: 'pods' }, (options) =>
      core.listNamespacedPod({ namespace }, options),
    )
    for (const pod of pods.items) {
      const failure = await findPodStartFailure(client, pod, signal)
      if (failure?.code === 'image-missing')
        throw new KdrError(failure.message, { code: failure.code, hint: OTHER_IMAGE_HINT })
      if (failure !== null) throw failure
    }
    return pending
  }

  const pending = await poll(systemClock, listPending, {
    until: ({ length }) => length === 0,
    every: LAB_POD_POLL_INTERVAL_MS,
    timeout: LAB_READY_TIMEOUT_MS,
    signal,
  })
  if (pending.length === 0) return
  const describe = shellLine(`kubectl --context ${client.context} -n ${namespace} describe pods`)
  const hint = advise`${describe} shows why; --keep keeps the namespace for that`
  throw new KdrError(`${pending.join(', ')} not ready ${formatDuration(LAB_READY_TIMEOUT_MS)} after the start`, {
    code: 'start-failed',
    hint,
  })
}

const deleteLabNamespace = async ({ core, call, context }: KubeClient, namespace: string): Promise<void> => {
  const signal = systemClock.deadline(LAB_DELETE_TIMEOUT_MS)
  const request = { verb: 'delete', resource: 'namespaces', name: namespace }
  // Kill the pods. Otherwise the controllers would end first, and each broker would wait for them for its whole grace
  // period.
  const killPods = () =>
    call(signal, { verb: 'deletecollection', resource: 'pods' }, (options) =>
      core.deleteCollectionNamespacedPod({ namespace, body: { gracePeriodSeconds: 1 } }, options),
    ).catch(onCode(null, 'forbidden', 'not-found'))
  // Repeat the deletion until the namespace is not found.
  const isGone = () =>
    call(signal, request, (options) => core.deleteNamespace({ name: namespace }, options)).then(
      () => killPods().then(() => false),
      onCode(true, 'not-found'),
    )
  await pollUntilTrue(isGone, { every: LAB_POD_POLL_INTERVAL_MS, signal }).catch((cause: unknown) => {
    const hint = shellLine(`kubectl --context ${context} delete namespace ${namespace}`)
    throw new KdrError(`cannot remove namespace ${namespace}: ${errorMessage(cause)}`, {
      code: 'lab-not-removed',
      hint,
      cause,
    })
  })
}

export const createLabNamespaceName = (): string => `kdr-drill-${randomBytes(3).toString('hex')}`

const isApplication = ({ kind, metadata }: KubernetesObject): boolean =>
  kind === 'Deployment' && metadata?.name === KUBE_APP_NAME

/**
 * Starts the sample application, and returns false if the cluster lacks its image. That image is not published
 * anywhere, so the drill then continues without the application.
 */
const startSampleApplication = async (
  client: KubeClient,
  application: KubernetesObject,
  reported: Set<string>,
  options: NamespaceLabOptions,
): Promise<boolean> => {
  const { apps, call, namespace } = client
  const { progress, signal } = options
  try {
    await applyObject(client, application, signal)
    await waitForWorkloads(client, reported, options)
    return true
  } catch (error) {
    if (!hasCode(error, 'image-missing')) throw error
    progress(`this drill runs without an application: ${errorMessage(error)}`)
    const request = { verb: 'delete', resource: 'deployments.apps', name: KUBE_APP_NAME }
    await call(signal, request, (options) =>
      apps.deleteNamespacedDeployment({ name: KUBE_APP_NAME, namespace }, options),
    )
    return false
  }
}

/**
 * Deploys the cluster in a new namespace, and resolves when every pod is ready. Throws `not-disposable` (exit refused)
 * before it creates anything; `image-missing`, `start-failed`, and what the API server refuses.
 */
export const startNamespaceLab = async (
  options: NamespaceLabOptions,
  namespace = createLabNamespaceName(),
): Promise<NamespaceLab> => {
  const { env, progress, signal } = options
  const client = openKubeClient({ kubeconfig: null, context: null, env, namespace })
  const { context } = client
  const down = () => deleteLabNamespace(client, namespace).finally(() => client.close())
  await requireDisposableCluster(client, signal).catch((error: unknown) => {
    client.close()
    throw error
  })
  try {
    progress(`deploying Kafka ${options.kafka} into namespace ${namespace} of context ${context}`)
    // The namespace is privileged, because some faults start pods that run as root and mount a folder of the host.
    const labels = { [DISPOSABLE_LABEL]: 'true', 'pod-security.kubernetes.io/enforce': 'privileged' }
    await applyObject(client, { apiVersion: 'v1', kind: 'Namespace', metadata: { name: namespace, labels } }, signal)

    const reported = new Set<string>()
    const objects = buildLabManifests({ ...options, namespace })
    // Services that need Kafka would restart again and again until it serves, so they come later.
    const deployments = objects.filter(({ kind }) => kind === 'Deployment')
    const services = deployments.filter((object) => !isApplication(object))
    for (const group of [objects.filter((object) => !deployments.includes(object)), services]) {
      for (const object of group) await applyObject(client, object, signal)
      await waitForWorkloads(client, reported, options)
    }

    const application = deployments.find(isApplication)
    const hasApplication =
      application !== undefined && (await startSampleApplication(client, application, reported, options))
    return {
      namespace,
      context,
      objects: hasApplication ? objects : objects.filter((object) => object !== application),
      down,
    }
  } catch (error) {
    await down().catch((cleanupError: unknown) => progress(errorMessage(cleanupError)))
    throw error
  }
}
