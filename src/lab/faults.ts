// Implements the actions with which kdr breaks a lab of local processes, such as killing, freezing or wiping a node.
// docker/faults.ts does the same for containers, and inject-fault.ts combines the actions into faults.
import { rmdirSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { openServiceProbe } from '../adapters/http/client.ts'
import { openLocalShell } from '../adapters/log-dir/data-files.ts'
import { killNodeProcess, readNodeProcess, startNodeProcess, stopNodeProcess } from '../adapters/process/control.ts'
import { planJoinFormat } from '../adapters/process/formatting.ts'
import { listProcessNodes } from '../adapters/process/nodes.ts'
import {
  hasFolderDisks,
  type ProcessNode,
  type ProcessState,
  readProcessState,
} from '../adapters/process/state-file.ts'
import { listNodeDataDirs } from '../adapters/process/volumes.ts'
import { pollUntilTrue } from '../adapters/system/clock.ts'
import { compact } from '../collections.ts'
import { KdrError } from '../errors.ts'
import type { LabPair } from '../model/lab.ts'
import type { NodeRole } from '../model/node.ts'
import { FAULTS_BY_PLATFORM, type Fault, type FaultInjector, isPairFault } from '../ports/faults.ts'
import {
  canMountTmpfs,
  damageLabFiles,
  emptyLabFolder,
  fillLabDisks,
  mountLabDisks,
  unmountLabDisks,
  waitForBrokerReturn,
} from './disk-faults.ts'
import { openDockerFaults } from './docker/faults.ts'
import { isDockerLab } from './docker/lab-file.ts'
import {
  dialDirectly,
  FAULT_TIMEOUT_MS,
  type FaultPlatform,
  LAB_STOP_GRACE_MS,
  nothingToBreakError,
  pickLastRunning,
  requireRoleNodes,
  requireSupportedFault,
  toFaultCandidate,
  waitForFaultEffect,
} from './fault-targets.ts'
import { injectNamedFault } from './inject-fault.ts'
import { getLabStateFile, listPlainBrokerAddresses } from './labs.ts'
import { listProcessFaults } from './process-faults.ts'
import { getPairFaultLab } from './standby/faults.ts'
import { readLabPair } from './standby/pair-file.ts'

const freezeNode = async (node: ProcessNode, signal: AbortSignal): Promise<void> => {
  const running = await readNodeProcess(node)
  // `shell` means that only the node's start script runs, and not the server itself.
  if (running === null || running.shell) throw nothingToBreakError(`${node.name} does not run`)
  process.kill(running.pid, 'SIGSTOP')
  // The kernel accepts the signal before every thread has stopped: until then, the broker may still answer.
  const paused = await pollUntilTrue(async () => (await readNodeProcess(node))?.paused === true, {
    every: 50,
    attempts: 102,
    signal,
  })
  if (!paused) throw new KdrError(`${node.name} does not stop at SIGSTOP`, { code: 'not-stopped' })
}

const thawNode = async (node: ProcessNode): Promise<void> => {
  const running = await readNodeProcess(node)
  if (running?.paused !== true) throw nothingToBreakError(`${node.name} is not paused`)
  process.kill(running.pid, 'SIGCONT')
}

/** Returns whether a node is both broker and controller. */
const hasSeveralRoles = ({ roles }: ProcessNode): boolean => roles.length > 1

/**
 * The faults that do not work on nodes that are both broker and controller. Their disks also hold records, and no ISR
 * can shrink once the quorum is lost.
 */
const FAULTS_NOT_FOR_COMBINED: readonly Fault[] = [
  'wipe-controller',
  'damage-controller-files',
  'wipe-controller-majority',
  'lose-controllers',
  'reformat-controllers',
  'lose-isr',
  'isr-apart',
]

const createProcessPlatform = (state: ProcessState, signal: AbortSignal): FaultPlatform<ProcessNode> => {
  const kill = (node: ProcessNode) => killNodeProcess(node, signal)
  const start = (node: ProcessNode) => startNodeProcess(node, { name: node.name, uid: null }, signal)
  const stop = async (node: ProcessNode) =>
    stopNodeProcess(
      node,
      { name: node.name, uid: (await readNodeProcess(node))?.uid ?? null },
      LAB_STOP_GRACE_MS,
      signal,
    )

  const wipe = async (node: ProcessNode) => {
    await kill(node)
    // Keeps a ZooKeeper server's id: containers write it again at every start, but nothing does so here.
    for (const path of node.dataDirs) emptyLabFolder(path, ['myid'])
  }

  /** Restarts the broker on a small tmpfs, fills that, and waits until the broker has exited. */
  const fill = async (node: ProcessNode, address: string) => {
    const folders = await listNodeDataDirs(node)
    await stop(node)
    await mountLabDisks(node.name, folders)
    await start(node)
    await waitForBrokerReturn(node.name, address, signal)
    await fillLabDisks(node.name, folders, async () => (await readNodeProcess(node)) === null, signal)
  }

  /** Damages the node's files, starts it, and waits until it exits. */
  const damage = async (node: ProcessNode) => {
    await kill(node)
    await damageLabFiles(openLocalShell(signal), await listNodeDataDirs(node))
    await start(node)
    await waitForFaultEffect(`the exit of ${node.name}`, async () => (await readNodeProcess(node)) === null, signal)
  }

  const listRole = (role: NodeRole) => {
    const nodes = state.nodes.filter(({ roles }) => roles.some((each) => each === role))
    return requireRoleNodes(nodes, state.cluster, role, state.mode === 'zookeeper')
  }
  const applyToAll = (nodes: readonly ProcessNode[], act: (node: ProcessNode) => Promise<void>) =>
    Promise.all(nodes.map(act)).then(() => nodes)

  /**
   * Destroys the whole cluster. All nodes are killed before any disk is removed, because a node that still ran would
   * write again. Applications keep running, and fail.
   */
  const loseEverything = async () => {
    const nodes = state.nodes.filter(({ roles }) => !roles.includes('service') && !roles.includes('connect'))
    await applyToAll(nodes, kill)
    for (const path of (await Promise.all(nodes.map(listNodeDataDirs))).flat()) {
      // If an earlier fault has mounted a tmpfs here, remove that too.
      await unmountLabDisks(path)
      emptyLabFolder(path)
      // Remove the folder only where the lab's disks are plain folders. A real disk that is lost leaves its mount point
      // behind.
      if (hasFolderDisks(state)) rmdirSync(path)
    }
    return nodes
  }

  /** Asks the last running imitation of the Schema Registry to play a fault. */
  const breakRegistry = (fault: 'hang' | 'kill-reader') => async (): Promise<readonly ProcessNode[]> => {
    const node = await pickLastRunning(platform, 'schema-registry')
    const probe = openServiceProbe({ dial: dialDirectly, ca: null, auth: null, timeout: FAULT_TIMEOUT_MS })
    if ((await probe.send(`http://${node.listeners[0]}/lab/${fault}`, {}, signal)) !== 200)
      throw nothingToBreakError(`${node.name} is not the registry of this kdr's labs`)
    return [node]
  }

  const platform: FaultPlatform<ProcessNode> = {
    cluster: state.cluster,
    signal,
    actions: { kill, start, stop, wipe, damage, fill, freeze: (node) => freezeNode(node, signal), thaw: thawNode },
    listBrokers: async () => {
      const observedNodes = await listProcessNodes(state)
      // A broker's last listener is the one without TLS.
      return state.nodes.flatMap((node, at) =>
        observedNodes[at]?.roles.includes('broker')
          ? [toFaultCandidate({ ...observedNodes[at], addresses: node.listeners.slice(-1) }, node)]
          : [],
      )
    },
    listRunning: async (role) =>
      compact(await Promise.all(listRole(role).map(async (node) => (await readNodeProcess(node)) && node))),
    killQuorum: async (role) => {
      const all = listRole(role)
      // If the controllers are also brokers, kill only a majority, so that the other brokers still serve.
      return applyToAll(
        role === 'controller' && all.some(hasSeveralRoles) ? all.slice(-Math.ceil((all.length + 1) / 2)) : all,
        kill,
      )
    },
    stopRegistries: async () => applyToAll(listRole('schema-registry'), stop),
    wipeStopped: (nodes) => applyToAll(nodes, wipe),
    startFormatted: (nodes) =>
      applyToAll(nodes, async (node) =>
        startNodeProcess(node, { name: node.name, uid: null }, signal, await planJoinFormat(state, node)),
      ),
    startRegistries: (nodes) => applyToAll(nodes, start),
    getKafkaAccess: () => ({ bootstrap: listPlainBrokerAddresses(state) }),
    // These faults need steps that are special to this platform.
    own: {
      'lose-everything': loseEverything,
      'hang-registry': breakRegistry('hang'),
      'kill-registry-reader': breakRegistry('kill-reader'),
      ...listProcessFaults(state, () => platform),
    },
    listDataDirs: listNodeDataDirs,
  }
  return platform
}

const openProcessFaults = (state: ProcessState, pair: LabPair | null): FaultInjector => {
  const impossible = state.nodes.some(hasSeveralRoles) ? FAULTS_NOT_FOR_COMBINED : []
  const supported = FAULTS_BY_PLATFORM.process.filter(
    (fault) => !impossible.includes(fault) && (fault !== 'fill-disk' || canMountTmpfs()),
  )
  return {
    supported,
    inject: async (fault, victim, signal) => {
      signal.throwIfAborted()
      requireSupportedFault(fault, 'processes', supported)
      return injectNamedFault(createProcessPlatform(state, signal), fault, victim, pair)
    },
  }
}

/**
 * Returns the object that causes faults in the cluster that a state file describes. Unless a broker is named, a fault
 * hits the running broker with the highest id. Its `inject` throws `not-on-this-platform`, `no-such-broker`,
 * `nothing-to-break` or `no-such-role`, which are all usage errors.
 */
export const openLabFaults = (stateFile: string): FaultInjector => {
  const pair = readLabPair(dirname(stateFile))
  const open = (file: string) =>
    isDockerLab(file) ? openDockerFaults(file, pair) : openProcessFaults(readProcessState(file), pair)
  const labFaults = open(stateFile)
  const inject: FaultInjector['inject'] = (fault, victim, signal) => {
    // In a lab with a standby, a fault such as `kill-primary` hits a fixed side, whichever lab the user has named.
    const sideName = pair !== null && isPairFault(fault) ? getPairFaultLab(pair, fault) : null
    const injector = sideName === null ? labFaults : open(getLabStateFile(join(dirname(stateFile), '..', sideName)))
    return injector.inject(fault, victim, signal)
  }
  return { ...labFaults, inject }
}
