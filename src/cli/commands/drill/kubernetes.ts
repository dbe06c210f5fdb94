// Opens the cluster of a drill on Kubernetes: either a Kafka cluster that kdr deploys into a new namespace, or one from
// the configuration. A drill breaks its cluster on purpose. So the Kubernetes cluster or the namespace must be labelled
// as disposable, and kdr checks that label before it changes anything.
import { usageError } from '../../../errors.ts'
import { shellQuote } from '../../../model/escaping.ts'
import { LAB_APPLICATION_TOPIC, type LabService } from '../../../model/lab.ts'
import type { World } from '../../../operations/world.ts'
import type { Invocation } from '../../invocation.ts'
import { composeWorld } from '../../wiring/compose-world.ts'
import { createNamespaceLab, openDisposableFaults, readPodImage } from '../../wiring/labs.ts'
import { openWorld } from '../../wiring/world.ts'
import {
  createDrillFileSaver,
  createLabProgressPrinter,
  DEFAULT_DRILL_KAFKA_VERSION,
  type DrillCluster,
  type DrillClusterInvocation,
  openWithCleanUp,
} from './cluster.ts'

/** Returns the application of `deploy/small/application.yaml`, or null if it does not run. */
const findSampleApplication = async ({ ports }: World, signal: AbortSignal): Promise<DrillCluster['application']> => {
  const name = 'deployment/app1'
  const all = (await ports.platform.rebuild?.applications([name], signal)) ?? []
  return all.some((each) => each.name === name) ? { name, url: 'http://app1:8080', topic: LAB_APPLICATION_TOPIC } : null
}

const toDrillCluster = async (world: World, kafka: string, invocation: Invocation): Promise<DrillCluster> => {
  const { env, interruption } = invocation
  const { platform } = world.settings
  if (platform.kind !== 'kubernetes')
    throw usageError(
      `${world.name} runs on ${platform.kind}, not on kubernetes`,
      'remove --platform, or name another cluster',
    )

  const faults = await openDisposableFaults({ ...platform, cluster: world.name, env }, interruption.signal)
  const application = await findSampleApplication(world, interruption.signal)
  const saveFile = createDrillFileSaver(env, world.name)
  const deployment = world.settings.rebuild?.deployment ?? []

  return { world, faults, kafka, application, deployment, store: null, saveFile, phases: [], close: world.close }
}

/** Returns the image of a broker in place of its version, which Kafka itself does not report. */
const readKafkaImage = async (
  { name, settings: { platform }, ports }: World,
  { env, interruption: { signal } }: Invocation,
): Promise<string> => {
  const broker = (await ports.platform.members(signal)).find(({ roles }) => roles.includes('broker'))
  return broker === undefined || platform.kind !== 'kubernetes'
    ? 'unknown'
    : readPodImage({ ...platform, cluster: name, env }, broker.name, signal)
}

/**
 * Opens the cluster that --cluster names. Throws `not-disposable` (exit refused) before any change, and `usageError` if
 * that cluster is not on Kubernetes.
 */
const openConfiguredCluster = async (invocation: DrillClusterInvocation): Promise<DrillCluster> => {
  const world = await openWorld(invocation, 'write')
  try {
    const unused = (['kafka', 'image', 'profile'] as const)
      .filter((name) => invocation.options[name] !== undefined)
      .map((name) => `--${name}`)
    if (unused.length > 0)
      invocation.terminal.err(`note: ${unused.join(' and ')} has no effect: ${world.name} already exists`)
    const drillCluster = await toDrillCluster(world, '', invocation)
    return { ...drillCluster, kafka: await readKafkaImage(world, invocation) }
  } catch (error) {
    await world.close()
    throw error
  }
}

/**
 * Deploys a cluster in a new namespace. Throws `not-disposable` (exit refused) before kdr creates anything, and the
 * errors of `startNamespaceLab`.
 */
const openNewNamespace = async (
  invocation: DrillClusterInvocation,
  services: readonly LabService[],
): Promise<DrillCluster> => {
  const { env, terminal, interruption } = invocation
  const progress = createLabProgressPrinter(terminal)
  const { kafka = DEFAULT_DRILL_KAFKA_VERSION, image = '', keep } = invocation.options
  const images = image.split(',').filter((each) => each !== '')
  const start = performance.now()
  const { lab, settings } = await createNamespaceLab({
    env,
    kafka,
    images,
    services,
    progress,
    signal: interruption.signal,
  })

  const phases = [{ name: 'lab up', seconds: (performance.now() - start) / 1000 }]
  const cleanUp = async (): Promise<void> => {
    const remove = `kubectl --context ${shellQuote(lab.context)} delete namespace ${shellQuote(lab.namespace)}`
    if (keep) return progress(`kept namespace ${lab.namespace}; to delete it: ${remove}`)
    progress(`removing namespace ${lab.namespace}`)
    await lab.down()
  }

  const open = async (): Promise<DrillCluster> => {
    const world = await composeWorld({ name: lab.namespace, kind: 'lab', settings }, 'write', invocation, {
      waitsForPlatform: true,
    })
    const drillCluster = await toDrillCluster(world, kafka, invocation)
    const deployment = drillCluster.saveFile(
      'deployment.json',
      JSON.stringify({ apiVersion: 'v1', kind: 'List', items: lab.objects }),
    )
    return { ...drillCluster, deployment: [deployment], phases, isTemporary: !keep }
  }

  return openWithCleanUp(open, cleanUp, (error) => progress(String(error)))
}

/** Opens the cluster that --cluster names, or else deploys a new one with these extra `services`. */
export const openKubernetesDrillCluster = (
  invocation: DrillClusterInvocation,
  services: readonly LabService[],
): Promise<DrillCluster> =>
  invocation.globals.cluster === undefined ? openNewNamespace(invocation, services) : openConfiguredCluster(invocation)
