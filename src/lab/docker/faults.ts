// Breaks a Docker lab on purpose: which containers each fault hits.
import type { DockerContainer } from '../../adapters/docker/containers.ts'
import { FAULTS_BY_PLATFORM, type Fault, type FaultInjector, impossibleFaultError } from '../../ports/faults.ts'
import { canMountTmpfs } from '../disk-faults.ts'
import { injectIsrApart, injectLoseIsr } from '../fault-sequences.ts'
import { ALIVE_NODE_STATES, applyToTargets, chooseFaultTargets, type FaultCandidate, unsupportedFaultError } from '../fault-targets.ts'
import { probeBrokerIds } from '../probe.ts'
import {
  type ContainerFaultAction,
  chooseBrokerContainers,
  type DockerFaultContext,
  destroyDockerCluster,
  disconnectContainer,
  fillContainerDisk,
  freezeContainer,
  killAndWipeContainer,
  killContainer,
  listBrokerContainers,
  loseDockerSchemas,
  makeDockerSchemasLeaderless,
  oomKillContainer,
  pauseContainer,
  pickRunningContainer,
  removeContainerAndVolumes,
  requireContainersWithRole,
  SIGNALABLE_STATES,
  stopDockerRegistries,
  stopLabContainer,
  wipeContainerVolumes,
  wipeDockerQuorum,
} from './fault-actions.ts'
import { readDockerLab } from './lab-file.ts'
import { openLabEngine } from './project.ts'

type DockerFaultInjector = (context: DockerFaultContext, broker: number | undefined) => Promise<readonly DockerContainer[]>

const ONLY_RUNNING: readonly FaultCandidate<unknown>['state'][] = ['running']

const toBrokerInjector =
  (act: ContainerFaultAction, from: readonly FaultCandidate<unknown>['state'][]): DockerFaultInjector =>
  (context, broker) =>
    applyToTargets(chooseBrokerContainers(context, { broker, from }), (container) => act(context, container))

const injectFillDisk: DockerFaultInjector = async (context, requestedId) => {
  const brokers = await listBrokerContainers(context)
  const { lab, engine, signal } = context
  return applyToTargets(Promise.resolve(chooseFaultTargets(lab.name, brokers, { broker: requestedId, from: ONLY_RUNNING })), (container) => {
    const id = brokers.find(({ target }) => target === container)?.id ?? 0
    return fillContainerDisk(engine, container, lab.bootstrap[id - 1] ?? '', signal)
  })
}

const toSequenceInjector =
  (sequence: typeof injectLoseIsr): DockerFaultInjector =>
  async (context, broker) => {
    const brokers = new Map((await listBrokerContainers(context)).filter(({ state }) => state === 'running').map(({ id, target }) => [id, target]))
    const getContainer = (id: number): DockerContainer => {
      const found = brokers.get(id)
      if (found === undefined) throw impossibleFaultError(`broker ${id} of ${context.lab.name} does not run`, 'nothing-to-break')
      return found
    }
    const { engine, signal } = context
    const actions = {
      kill: (id: number) => killContainer(context, getContainer(id)),
      wipe: async (id: number) => {
        await killContainer(context, getContainer(id))
        await wipeContainerVolumes(engine, getContainer(id), signal)
      },
      start: (id: number) =>
        engine.call(`start ${getContainer(id).name}`, signal, (abortSignal) => engine.docker.getContainer(getContainer(id).id).start({ abortSignal })),
      listed: (id: number) => probeBrokerIds(context.lab.bootstrap[id - 1] ?? ''),
    }
    return (await sequence(actions, [...brokers.keys()], broker, signal)).map(getContainer)
  }

const INJECTORS: Readonly<Partial<Record<Fault, DockerFaultInjector>>> = {
  'kill-broker': toBrokerInjector(killContainer, SIGNALABLE_STATES),
  'hang-broker': toBrokerInjector(freezeContainer, ONLY_RUNNING),
  'wipe-broker': toBrokerInjector(killAndWipeContainer, [...SIGNALABLE_STATES, 'stopped']),
  'stop-broker': toBrokerInjector(stopLabContainer, ONLY_RUNNING),
  'kill-two': (context, broker) =>
    applyToTargets(chooseBrokerContainers(context, { count: 2, broker, from: SIGNALABLE_STATES }), (container) => killContainer(context, container)),
  'lose-isr': toSequenceInjector(injectLoseIsr),
  'isr-apart': toSequenceInjector(injectIsrApart),
  'stop-zookeeper': (context) => applyToTargets(requireContainersWithRole(context, 'zookeeper'), (container) => killContainer(context, container)),
  'stop-controllers': (context) => applyToTargets(requireContainersWithRole(context, 'controller'), (container) => killContainer(context, container)),
  'kill-zookeeper': (context) => applyToTargets(pickRunningContainer(context, 'zookeeper'), (container) => killContainer(context, container)),
  'kill-controller': (context) => applyToTargets(pickRunningContainer(context, 'controller'), (container) => killContainer(context, container)),
  'wipe-controller': (context) => applyToTargets(pickRunningContainer(context, 'controller'), (container) => killAndWipeContainer(context, container)),
  'wipe-zookeeper-majority': (context) => wipeDockerQuorum(context, 'zookeeper', 1),
  'wipe-controller-majority': (context) => wipeDockerQuorum(context, 'controller', 1),
  'lose-zookeeper': (context) => wipeDockerQuorum(context, 'zookeeper', 0),
  'lose-everything': destroyDockerCluster,
  'stop-registry': stopDockerRegistries,
  'kill-registry': (context) => applyToTargets(pickRunningContainer(context, 'schema-registry'), (container) => killContainer(context, container)),
  'lose-schemas': loseDockerSchemas,
  'schemas-leaderless': makeDockerSchemasLeaderless,
  'pause-broker': toBrokerInjector(pauseContainer, ONLY_RUNNING),
  'disconnect-broker': toBrokerInjector(disconnectContainer, ONLY_RUNNING),
  'remove-broker': toBrokerInjector(removeContainerAndVolumes, [...ALIVE_NODE_STATES, 'stopped']),
  'oom-broker': toBrokerInjector(oomKillContainer, ONLY_RUNNING),
  'fill-disk': injectFillDisk,
}

const SUPPORTED_FAULTS = FAULTS_BY_PLATFORM.docker.filter((fault) => fault !== 'fill-disk' || canMountTmpfs())

/** Throws what `openLabFaults` throws, and what the engine refuses. */
export const openDockerFaults = (stateFile: string): FaultInjector => ({
  supported: SUPPORTED_FAULTS,
  inject: async (fault, { broker }, signal) => {
    signal.throwIfAborted()
    const inject = SUPPORTED_FAULTS.includes(fault) ? INJECTORS[fault] : undefined
    if (inject === undefined) throw unsupportedFaultError(fault, 'containers', SUPPORTED_FAULTS)
    const lab = readDockerLab(stateFile)
    const engine = openLabEngine(lab)
    try {
      return (await inject({ lab, stateFile, engine, signal }, broker)).map(({ name }) => name)
    } finally {
      engine.close()
    }
  },
})
