// Breaks a lab of processes on purpose; docker/ has the faults for containers.
import { setTimeout as sleep } from 'node:timers/promises'
import { killNodeProcess, readNodeProcess, startNodeProcess, stopNodeProcess } from '../adapters/process/control.ts'
import { listProcessNodes } from '../adapters/process/nodes.ts'
import { type ProcessNode, type ProcessState, readProcessState } from '../adapters/process/state-file.ts'
import { KdrError } from '../errors.ts'
import { valueOr } from '../model/known.ts'
import type { NodeRole } from '../model/node.ts'
import { FAULTS_BY_PLATFORM, type Fault, type FaultInjector, impossibleFaultError } from '../ports/faults.ts'
import { minutes } from '../units.ts'
import { canMountTmpfs, destroyProcessCluster, fillProcessDisk, wipeProcessNode } from './disk-faults.ts'
import { openDockerFaults } from './docker/faults.ts'
import { isDockerLab } from './docker/lab-file.ts'
import { type BrokerFaultActions, deleteLabSchemasTopic, injectIsrApart, injectLoseIsr, shrinkSchemasToOneReplica } from './fault-sequences.ts'
import {
  ALIVE_NODE_STATES,
  applyToTargets,
  chooseFaultTargets,
  type FaultCandidate,
  noSuchRoleError,
  pickLastRunning,
  requireNodeId,
  unsupportedFaultError,
} from './fault-targets.ts'
import { probeBrokerIds } from './probe.ts'

const listBrokerCandidates = async (state: ProcessState): Promise<readonly FaultCandidate<ProcessNode>[]> => {
  const members = (await listProcessNodes(state)).filter((member) => member.roles.includes('broker'))
  return members.flatMap((member) => {
    const node = state.nodes.find((each) => each.name === member.name)
    return node === undefined ? [] : [{ id: requireNodeId(member), target: node, state: valueOr(member.state, 'unknown' as const) }]
  })
}

const freezeNode = async (node: ProcessNode, signal: AbortSignal): Promise<void> => {
  const running = await readNodeProcess(node)
  if (running === null || running.shell) throw impossibleFaultError(`${node.name} does not run`, 'nothing-to-break')
  process.kill(running.pid, 'SIGSTOP')
  // The kernel accepts the signal before every thread has stopped: until then, the broker may still answer.
  for (let attempt = 0; (await readNodeProcess(node))?.paused !== true; attempt += 1) {
    if (attempt > 100) throw new KdrError(`${node.name} does not stop at SIGSTOP`, { code: 'not-stopped' })
    await sleep(50, undefined, { signal })
  }
}

const stopGracefully = async (node: ProcessNode, signal: AbortSignal): Promise<void> => {
  const running = await readNodeProcess(node)
  // A controlled shutdown tries three times, up to about 30 s each.
  await stopNodeProcess(node, { name: node.name, uid: running?.uid ?? null }, minutes(2), signal)
}

const requireNodesWithRole = async (state: ProcessState, role: NodeRole): Promise<readonly ProcessNode[]> => {
  const nodes = state.nodes.filter(({ roles }) => roles.some((each) => each === role))
  if (nodes.length > 0) return nodes
  throw noSuchRoleError(state.cluster, role, state.mode === 'zookeeper')
}

const isCombined = ({ roles }: ProcessNode): boolean => roles.length > 1

/** The nodes to stop so that the quorum is lost; of combined nodes only a majority, so that the others still serve. */
const selectQuorumTargets = async (state: ProcessState): Promise<readonly ProcessNode[]> => {
  const all = await requireNodesWithRole(state, 'controller')
  return all.some(isCombined) ? all.slice(-Math.ceil((all.length + 1) / 2)) : all
}

/** Faults that do not work on combined nodes: their disks also hold records, and no ISR shrinks without a quorum. */
const FAULTS_NOT_FOR_COMBINED: readonly Fault[] = ['wipe-controller', 'wipe-controller-majority', 'lose-isr', 'isr-apart']

/** The last running node of this role. */
const pickRunningNode = async (state: ProcessState, role: NodeRole): Promise<readonly ProcessNode[]> => {
  const all = await requireNodesWithRole(state, role)
  const running = await Promise.all(all.map(async (node) => (await readNodeProcess(node)) !== null))
  return pickLastRunning(all, (node) => running[all.indexOf(node)] === true, role)
}

/** Kills all of them first: a node that still ran would give its data to the others. */
const wipeQuorum = async (state: ProcessState, role: NodeRole, keepCount: number, signal: AbortSignal): Promise<readonly ProcessNode[]> => {
  const all = await applyToTargets(requireNodesWithRole(state, role), (node) => killNodeProcess(node, signal))
  await Promise.all(all.slice(keepCount).map((node) => wipeProcessNode(node, signal)))
  return all
}

const getKafkaAccess = (state: ProcessState) => ({
  bootstrap: state.nodes.flatMap((node) => (node.roles.includes('broker') ? node.listeners.slice(0, 1) : [])),
})

/** Stops the registries first and starts them afterwards: the first one then creates an empty `_schemas`. */
const loseSchemas = async (state: ProcessState, signal: AbortSignal): Promise<readonly ProcessNode[]> => {
  const nodes = await applyToTargets(requireNodesWithRole(state, 'schema-registry'), (node) => stopGracefully(node, signal))
  await deleteLabSchemasTopic(getKafkaAccess(state), signal)
  await Promise.all(nodes.map((node) => startNodeProcess(node, { name: node.name, uid: null }, signal)))
  return nodes
}

const makeSchemasLeaderless = async (state: ProcessState, requestedId: number | undefined, signal: AbortSignal): Promise<readonly ProcessNode[]> => {
  await requireNodesWithRole(state, 'schema-registry')
  const broker = await shrinkSchemasToOneReplica(getKafkaAccess(state), requestedId, signal)
  const all = await listBrokerCandidates(state)
  return applyToTargets(Promise.resolve(chooseFaultTargets(state.cluster, all, { broker, from: ALIVE_NODE_STATES })), (node) => killNodeProcess(node, signal))
}

type ProcessFaultInjector = (broker: number | undefined, signal: AbortSignal) => Promise<readonly ProcessNode[]>

type ProcessFaultSequence = typeof injectLoseIsr

const toSequenceInjector =
  (state: ProcessState, sequence: ProcessFaultSequence): ProcessFaultInjector =>
  async (broker, signal) => {
    const brokers = new Map((await listBrokerCandidates(state)).filter(({ state: now }) => now === 'running').map(({ id, target }) => [id, target]))
    const node = (id: number): ProcessNode => {
      const found = brokers.get(id)
      if (found === undefined) throw impossibleFaultError(`broker ${id} of ${state.cluster} does not run`, 'nothing-to-break')
      return found
    }
    const actions: BrokerFaultActions = {
      kill: (id) => killNodeProcess(node(id), signal),
      wipe: (id) => wipeProcessNode(node(id), signal),
      start: (id) => startNodeProcess(node(id), { name: node(id).name, uid: null }, signal),
      listed: (id) => probeBrokerIds(node(id).listeners[0] ?? ''),
    }
    return (await sequence(actions, [...brokers.keys()], broker, signal)).map(node)
  }

const openProcessFaults = (state: ProcessState): FaultInjector => {
  const chooseBrokers = async (request: Parameters<typeof chooseFaultTargets>[2]) =>
    chooseFaultTargets(state.cluster, await listBrokerCandidates(state), request)
  const injectors: Readonly<Partial<Record<Fault, ProcessFaultInjector>>> = {
    'kill-broker': (broker, signal) => applyToTargets(chooseBrokers({ broker, from: ALIVE_NODE_STATES }), (node) => killNodeProcess(node, signal)),
    'hang-broker': (broker, signal) => applyToTargets(chooseBrokers({ broker, from: ['running'] }), (node) => freezeNode(node, signal)),
    'wipe-broker': (broker, signal) =>
      applyToTargets(chooseBrokers({ broker, from: [...ALIVE_NODE_STATES, 'stopped'] }), (node) => wipeProcessNode(node, signal)),
    'stop-broker': (broker, signal) => applyToTargets(chooseBrokers({ broker, from: ['running'] }), (node) => stopGracefully(node, signal)),
    'fill-disk': (broker, signal) => applyToTargets(chooseBrokers({ broker, from: ['running'] }), (node) => fillProcessDisk(node, signal)),
    'kill-two': (broker, signal) => applyToTargets(chooseBrokers({ count: 2, broker, from: ALIVE_NODE_STATES }), (node) => killNodeProcess(node, signal)),
    'lose-isr': toSequenceInjector(state, injectLoseIsr),
    'isr-apart': toSequenceInjector(state, injectIsrApart),
    'stop-zookeeper': (_, signal) => applyToTargets(requireNodesWithRole(state, 'zookeeper'), (node) => killNodeProcess(node, signal)),
    'stop-registry': (_, signal) => applyToTargets(requireNodesWithRole(state, 'schema-registry'), (node) => stopGracefully(node, signal)),
    'kill-registry': (_, signal) => applyToTargets(pickRunningNode(state, 'schema-registry'), (node) => killNodeProcess(node, signal)),
    'lose-schemas': (_, signal) => loseSchemas(state, signal),
    'schemas-leaderless': (broker, signal) => makeSchemasLeaderless(state, broker, signal),
    'stop-controllers': (_, signal) => applyToTargets(selectQuorumTargets(state), (node) => killNodeProcess(node, signal)),
    'kill-zookeeper': (_, signal) => applyToTargets(pickRunningNode(state, 'zookeeper'), (node) => killNodeProcess(node, signal)),
    'kill-controller': (_, signal) => applyToTargets(pickRunningNode(state, 'controller'), (node) => killNodeProcess(node, signal)),
    'wipe-controller': (_, signal) => applyToTargets(pickRunningNode(state, 'controller'), (node) => wipeProcessNode(node, signal)),
    'wipe-zookeeper-majority': (_, signal) => wipeQuorum(state, 'zookeeper', 1, signal),
    'wipe-controller-majority': (_, signal) => wipeQuorum(state, 'controller', 1, signal),
    'lose-zookeeper': (_, signal) => wipeQuorum(state, 'zookeeper', 0, signal),
    'lose-everything': (_, signal) => destroyProcessCluster(state, signal),
  }
  const combined = state.nodes.some(isCombined)
  const supported = FAULTS_BY_PLATFORM.process.filter(
    (fault) => (!combined || !FAULTS_NOT_FOR_COMBINED.includes(fault)) && (fault !== 'fill-disk' || canMountTmpfs()),
  )
  return {
    supported,
    inject: async (fault, { broker }, signal) => {
      signal.throwIfAborted()
      const inject = supported.includes(fault) ? injectors[fault] : undefined
      if (inject === undefined) throw unsupportedFaultError(fault, 'processes', supported)
      return (await inject(broker, signal)).map((node) => node.name)
    },
  }
}

/**
 * Faults of the lab, or of any other cluster, that a state file describes. Without a chosen broker, they hit the running one
 * with the highest id. Throws `not-on-this-platform`, `no-such-broker`, `nothing-to-break`, `no-such-role`, all exit usage.
 */
export const openLabFaults = (stateFile: string): FaultInjector =>
  isDockerLab(stateFile) ? openDockerFaults(stateFile) : openProcessFaults(readProcessState(stateFile))
