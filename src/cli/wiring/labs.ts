// Opens labs. A lab runs as local processes, in Docker, or in a Kubernetes namespace. There is also a simulated cluster
// in memory. Their code is imported only when it is needed.
import { dirname, join, resolve } from 'node:path'
import type { KubernetesSettings } from '../../adapters/kubernetes/open-kubernetes.ts'
import { compact, unique } from '../../collections.ts'
import type { ClusterSettings } from '../../config/load.ts'
import { errorMessage } from '../../errors.ts'
import type { NamespacePairOptions } from '../../lab/kubernetes/standby.ts'
import type { NamespaceLab, NamespaceLabOptions } from '../../lab/kubernetes/up.ts'
import { KAFKA_RELEASES } from '../../lab/versions.ts'
import type { LabVersion } from '../../model/lab.ts'
import type { World } from '../../operations/world.ts'
import type { FaultInjector } from '../../ports/faults.ts'
import type { Instant } from '../../units.ts'
import type { Invocation } from '../invocation.ts'
import { buildLabSettings, getLabsFolder, type LabLookup } from './cluster-names.ts'
import { getDefaultSurveyTimeout } from './timeouts.ts'

/** Returns the image of the pod's first container, which is the Kafka image that the cluster runs. */
export const readPodImage = async (settings: KubernetesSettings, pod: string, signal: AbortSignal): Promise<string> => {
  const [{ openKubeClient }, { readPod }] = await Promise.all([
    import('../../adapters/kubernetes/client.ts'),
    import('../../adapters/kubernetes/read/pods.ts'),
  ])
  const client = openKubeClient(settings)
  try {
    return (await readPod(client, pod, signal))?.spec?.containers[0]?.image ?? 'unknown'
  } finally {
    client.close()
  }
}

/** Deploys a cluster into a new Kubernetes namespace, and returns it with its settings. */
export const createNamespaceLab = async (
  options: NamespaceLabOptions,
): Promise<{ readonly lab: NamespaceLab; readonly settings: ClusterSettings }> => {
  const lab = await (await import('../../lab/kubernetes/up.ts')).startNamespaceLab(options)
  const { namespace, context } = lab
  const platform = { kind: 'kubernetes', kubeconfig: null, context, namespace, selectors: {} } as const
  return { lab, settings: buildLabSettings(namespace, { settings: platform, bootstrap: [], zookeeper: [] }) }
}

/** Starts a primary and a standby cluster in two namespaces. The returned `labs` finds both by name. */
export const createNamespacePair = async (options: NamespacePairOptions) => {
  const started = await (await import('../../lab/kubernetes/standby.ts')).startNamespacePair(options)
  const { pair, context, settings } = started
  const find: LabLookup['find'] = (namespace) => ({
    settings: { kind: 'kubernetes', kubeconfig: null, context, namespace, selectors: {} },
    bootstrap: [],
    zookeeper: [],
    pair: settings,
  })
  return { ...started, labs: { list: () => [pair.primary, pair.standby], find } }
}

/** Loads the function that starts the producers and consumers of a failover drill. */
export const loadDrillClients = async () => (await import('../../lab/standby/clients.ts')).openDrillClients

/** Loads the functions behind `kdr lab`. */
export const loadLabApi = async () => {
  const [{ startLab, takeLabDown }, { readLabStatus, findLab, findLabPair }, { openLabFaults }] = await Promise.all([
    import('../../lab/lifecycle.ts'),
    import('../../lab/labs.ts'),
    import('../../lab/faults.ts'),
  ])
  return { startLab, takeLabDown, readLabStatus, findLab, findLabPair, openLabFaults }
}

/**
 * Returns the object with which a drill breaks a Kubernetes cluster. Throws `not-disposable` unless the cluster's
 * namespace is marked as disposable.
 */
export const openDisposableFaults = async (
  settings: KubernetesSettings,
  signal: AbortSignal,
): Promise<FaultInjector> => {
  const [{ openKubernetesFaults }, { requireDisposableNamespace }, { openKubeClient }] = await Promise.all([
    import('../../lab/kubernetes/faults.ts'),
    import('../../lab/kubernetes/disposable.ts'),
    import('../../adapters/kubernetes/client.ts'),
  ])
  await requireDisposableNamespace({ client: openKubeClient(settings), name: settings.cluster }, signal)
  return openKubernetesFaults(settings)
}

/** Finds the tools on this machine that a lab of processes needs. */
export const findLabTools = async () => {
  const { findJava, findMaven, MIN_JAVA_VERSION } = await import('../../lab/kafka-runtime.ts')
  return { java: await findJava(), javaNeeded: MIN_JAVA_VERSION, maven: findMaven() }
}

/** Why this machine cannot run a lab of processes, or null if it can. */
export const describeProcessLabBlocker = async (env: Invocation['env']): Promise<string | null> => {
  const { findMaven, requireJava } = await import('../../lab/kafka-runtime.ts')
  const javaProblem = await requireJava().then(() => null, errorMessage)
  return (
    javaProblem ??
    (env['KAFKA_HOME'] || findMaven() !== null ? null : 'Maven is not installed and KAFKA_HOME is not set')
  )
}

/**
 * Returns the variables with which a job of cron or systemd can start a lab of processes as this shell can. Throws
 * `java-missing`, `maven-missing` and `kafka-home-unfit`.
 */
export const readLabEnvironment = async (
  env: Invocation['env'],
  kafka: LabVersion,
): Promise<Readonly<Record<string, string>>> => {
  const { requireJava, requireMaven, resolveKafkaHomeJars } = await import('../../lab/kafka-runtime.ts')
  const { kafkaHome } = getLabPaths(env)
  if (kafkaHome !== null) resolveKafkaHomeJars(kafkaHome, KAFKA_RELEASES[kafka])

  const programs = compact([await requireJava(), kafkaHome === null && requireMaven()])
  const folders = ['JAVA_HOME', 'KAFKA_HOME', 'KDR_LABS', 'XDG_CACHE_HOME'].flatMap((name) =>
    env[name] ? [[name, resolve(env[name])]] : [],
  )
  return { PATH: unique([...programs.map(dirname), '/usr/bin', '/bin']).join(':'), ...Object.fromEntries(folders) }
}

/** Opens a simulated cluster. It keeps its journals apart from real ones, and its virtual clock starts at `begins`. */
export const openSimulatedWorld = async (options: {
  readonly seed: number
  readonly mode: 'zookeeper' | 'kraft'
  readonly cluster: string
  readonly begins?: Instant
  readonly registries?: number
  readonly applications?: readonly { readonly name: string; readonly topic: string }[]
}) => {
  const [simulator, { createSurveyTaker }] = await Promise.all([
    import('../../adapters/simulated/open.ts'),
    import('../../survey/observe.ts'),
  ])
  const simWorld = simulator.createSimWorld(options)
  const simulation = simulator.startProcessLife(simWorld)
  const { ports, write, faults, store, lock, endpoints, zookeeperServers: zookeeper } = simulation
  const settings = buildLabSettings(options.cluster, {
    settings: { kind: 'process', state: '' },
    bootstrap: endpoints,
    zookeeper,
  })

  const surveyTimeout = getDefaultSurveyTimeout(settings.platform.kind)
  const observe = createSurveyTaker(ports, {
    endpoints,
    zookeeper,
    deadline: surveyTimeout,
    stability: settings.stabilityInterval,
  })
  const world: World = {
    name: options.cluster,
    kind: 'lab',
    settings,
    ports,
    observe,
    write,
    endpoints,
    surveyTimeout,
    lock,
    close: async () => {},
  }

  const saveFile = (file: string, text: string): string => {
    const path = `/simulated/${file}`
    simulation.files.set(path, text)
    return path
  }

  const pauseDuring = <T>(work: () => Promise<T>): Promise<T> => simWorld.cluster.time.pauseDuring(work)
  return { world, faults, write, store, saveFile, pauseDuring }
}

/** Returns the folder of the labs, that of kdr's downloads, and an installed Kafka to use instead of a download. */
export const getLabPaths = (env: Invocation['env']) => ({
  home: getLabsFolder(env),
  cache: join(env['XDG_CACHE_HOME'] || join(env['HOME'] || '/', '.cache'), 'kdr'),
  kafkaHome: env['KAFKA_HOME'] || null,
})
