// Deploys a primary cluster and its standby on Kubernetes for one failover drill, in two namespaces. Each has the
// brokers of deploy/, which also act as controllers, and a dedicated MirrorMaker.
//
// The code calls the primary `a` and the standby `b`. The `forward` mirror copies from `a` to `b`, and runs in the
// standby's namespace. The `reverse` mirror is in the primary's namespace, and is scaled to 0 at first.
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import type { KubernetesObject } from '@kubernetes/client-node'
import { openKubeClient } from '../../adapters/kubernetes/client.ts'
import { openKubernetes } from '../../adapters/kubernetes/open-kubernetes.ts'
import { generateClusterId } from '../../adapters/system/cluster-id.ts'
import { onCode } from '../../errors.ts'
import { LAB_MIRROR, type LabPair, type LabStandbyOptions } from '../../model/lab.ts'
import type { PairSettings } from '../../model/pair/pair.ts'
import type { Fault, FaultInjector } from '../../ports/faults.ts'
import { requireSupportedFault, waitForFaultEffect, withLabKafka } from '../fault-targets.ts'
import { ensureMirrorJars, findMaven } from '../kafka-runtime.ts'
import type { LabUpOptions } from '../setup-claims.ts'
import {
  buildMirrorContainer,
  buildPairBrokerEnv,
  CONTAINER_PORTS,
  listInternalAddresses,
  MIRROR_JARS_PATH,
} from '../standby/containers.ts'
import { failMirrorTask, waitForLabLeaders } from '../standby/faults.ts'
import { buildMirrorProperties, type LabMirrorInput } from '../standby/mirror-settings.ts'
import { toPairSettings, toStandbyName } from '../standby/pair-file.ts'
import { completeLabMirror, grantLabLogin } from '../standby/set-up.ts'
import { buildPairProfile, KAFKA_RELEASES } from '../versions.ts'
import { deleteLabPod, KILL_POD_OPTIONS, scaleLabWorkload, waitForLabPodGone } from './fault-actions.ts'
import {
  createLabNamespaceName,
  mergePatch,
  type NamespaceLab,
  type NamespaceLabOptions,
  startNamespaceLab,
} from './up.ts'

export type NamespacePairOptions = NamespaceLabOptions &
  Pick<LabUpOptions, 'cache' | 'kafkaHome'> & { readonly standby: LabStandbyOptions }

const BROKERS = { kind: 'StatefulSet', name: 'kafka' } as const
/**
 * The faults that work here. The mirror cannot be killed, because Kubernetes restarts it, or paused, because it is the
 * first process of its pod.
 */
const SUPPORTED_FAULTS: readonly Fault[] = ['kill-primary', 'return-primary', 'fail-mirror-task']

const toEnvList = (env: Readonly<Record<string, string>>) =>
  Object.entries(env).map(([name, value]) => ({ name, value }))

/**
 * Builds the patch for the brokers' StatefulSet. All pods share the variables of the first one, so a start script
 * replaces the node id and the advertised name with the pod's own. The script first waits until DNS knows all brokers.
 */
const buildBrokerPatch = ({ kafka }: NamespacePairOptions, hosts: readonly string[]) => {
  const env = buildPairBrokerEnv({ release: KAFKA_RELEASES[kafka], clusterId: generateClusterId(), hosts, id: 1 })
  const { KAFKA_NODE_ID: _, KAFKA_ADVERTISED_LISTENERS: listeners = '', ...shared } = env
  const script = [
    `for host in ${hosts.join(' ')}; do until getent hosts "$host" > /dev/null; do sleep 1; done; done`,
    `export KAFKA_NODE_ID=$((\${HOSTNAME##*-} + 1))`,
    `export KAFKA_ADVERTISED_LISTENERS=${listeners.replaceAll('kafka-0', () => '$HOSTNAME')}`,
    'exec /etc/kafka/docker/run',
  ]
  // The manifest sets snappy, which the drill's consumers cannot read.
  const variables = toEnvList({ ...shared, KAFKA_COMPRESSION_TYPE: 'producer' })
  const container = { name: 'kafka', command: ['bash', '-c', script.join('\n')], env: variables }
  return {
    spec: { replicas: hosts.length, podManagementPolicy: 'Parallel', template: { spec: { containers: [container] } } },
  }
}

/** Reads MirrorMaker's jars for a ConfigMap. kdr's own image of Kafka lacks them, and they are small enough. */
const readMirrorJars = async (options: NamespacePairOptions): Promise<Readonly<Record<string, string>>> => {
  const { kafka, cache, kafkaHome } = options
  if (kafkaHome === null && findMaven() === null) return {}
  const folder = await ensureMirrorJars(KAFKA_RELEASES[kafka], cache, kafkaHome, options)
  const names = readdirSync(folder).filter((name) => name.startsWith('connect-mirror'))
  return Object.fromEntries(names.map((name) => [name, readFileSync(join(folder, name), 'base64')]))
}

/** Builds the Deployment of one mirror, and the ConfigMap with its jars. */
const buildMirrorObjects = (
  mirror: LabMirrorInput,
  direction: keyof typeof LAB_MIRROR,
  jars: object,
): readonly object[] => {
  const flow = LAB_MIRROR[direction]
  const { command, env } = buildMirrorContainer(mirror, buildMirrorProperties(mirror, flow, ''))
  const metadata = { name: flow.service, labels: { app: flow.service } }
  const volumeMounts = [{ name: 'jars', mountPath: MIRROR_JARS_PATH }]
  const pod = {
    terminationGracePeriodSeconds: 5,
    // up.ts completes the image's name with Kafka's version, or replaces it with the user's image.
    containers: [{ name: 'mirror', image: 'apache/kafka:', command, env: toEnvList(env), volumeMounts }],
    volumes: [{ name: 'jars', configMap: { name: flow.service } }],
  }
  const template = { metadata: { labels: metadata.labels }, spec: pod }
  const spec = { replicas: direction === 'forward' ? 1 : 0, selector: { matchLabels: metadata.labels }, template }
  return [
    { apiVersion: 'v1', kind: 'ConfigMap', metadata, binaryData: jars },
    { apiVersion: 'apps/v1', kind: 'Deployment', metadata, spec },
  ]
}

interface NamespacePair {
  readonly pair: LabPair
  readonly settings: PairSettings
  readonly context: string
  readonly faults: FaultInjector
  /** Deletes both namespaces. Throws `lab-not-removed` if that fails. */
  down(): Promise<void>
}

/** Deploys both clusters, and resolves when the mirror copies. Throws the same errors as `startNamespaceLab`. */
export const startNamespacePair = async (options: NamespacePairOptions): Promise<NamespacePair> => {
  const { standby, env, signal } = options
  const primary = createLabNamespaceName()
  const pods = buildPairProfile(standby.brokers).ids.map((id) => `kafka-${id - 1}`)
  const listHosts = (namespace: string) => pods.map((pod) => `${pod}.kafka-headless.${namespace}.svc.cluster.local`)
  const hosts = { a: listHosts(primary), b: listHosts(toStandbyName(primary)) }
  const mirror = { ...standby, servers: { a: listInternalAddresses(hosts.a), b: listInternalAddresses(hosts.b) } }
  const jars = await readMirrorJars(options)

  const labs: NamespaceLab[] = []
  const startSide = async (namespace: string, direction: keyof typeof LAB_MIRROR) => {
    const patch = buildBrokerPatch(options, listHosts(namespace))
    // Leave out the separate controllers, patch the brokers, and add the mirror.
    const adapt = (objects: readonly KubernetesObject[]) =>
      [
        ...objects
          .filter(({ metadata }) => !metadata?.name?.startsWith('controller'))
          .map((object) => (object.kind === BROKERS.kind ? mergePatch(object, patch) : object)),
        ...buildMirrorObjects(mirror, direction, jars),
      ] as KubernetesObject[]
    const lab = await startNamespaceLab({ ...options, adapt }, namespace)
    labs.push(lab)
    return lab
  }

  const { context } = await startSide(primary, 'reverse')
  const settings = { cluster: primary, kubeconfig: null, context, namespace: primary, selectors: {}, env }
  const [reader, client] = [openKubernetes(settings), openKubeClient(settings)]
  const getAccess = (side: 'a' | 'b') => ({ bootstrap: mirror.servers[side].split(','), dial: reader.dial })
  const down = async () => {
    client.close()
    await Promise.all([reader.close(), ...labs.map((lab) => lab.down())])
  }

  try {
    await waitForLabLeaders(getAccess('a'), standby.brokers, signal)
    await grantLabLogin(getAccess('a'), signal)
    await startSide(toStandbyName(primary), 'forward')
    const waitFor = (serves: () => Promise<boolean>) => waitForFaultEffect('the start of the mirror', serves, signal)
    await completeLabMirror({ ...mirror, connect: null }, getAccess('b'), waitFor, options)
  } catch (error) {
    await down().catch((cleanupError: Error) => options.progress(cleanupError.message))
    throw error
  }

  const inject: FaultInjector['inject'] = async (fault, _, faultSignal) => {
    requireSupportedFault(fault, 'Kubernetes', SUPPORTED_FAULTS)
    if (fault === 'fail-mirror-task') {
      await withLabKafka(getAccess('b'), (kafka) => failMirrorTask(kafka, standby, faultSignal))
      return [LAB_MIRROR.forward.service]
    }

    const cluster = {
      name: primary,
      client,
      signal: faultSignal,
      scaled: new Map(),
      dial: reader.dial,
      listNodes: () => reader.members(faultSignal),
    }
    await scaleLabWorkload(cluster, BROKERS, fault === 'kill-primary' ? 0 : pods.length)
    const kill = (pod: string) =>
      deleteLabPod(cluster, pod, KILL_POD_OPTIONS)
        .catch(onCode(null, 'not-found'))
        .then(() => waitForLabPodGone(cluster, pod))
    await (fault === 'kill-primary'
      ? Promise.all(pods.map(kill))
      : waitForLabLeaders(getAccess('a'), pods.length, faultSignal))
    return pods
  }

  const listLogins = (side: 'a' | 'b') => hosts[side].map((host) => `${host}:${CONTAINER_PORTS.login}`)
  const logins = { a: listLogins('a'), b: listLogins('b') }
  const pair = { ...standby, primary, standby: toStandbyName(primary), connect: null, logins }
  return { pair, settings: toPairSettings(pair), context, faults: { supported: SUPPORTED_FAULTS, inject }, down }
}
