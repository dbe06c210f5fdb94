// What happens to simulated processes: start, registration, controlled shutdown, exit and hang, and the StatefulSets
// that create their pods.
//
// A node's `boot` is a counter that rises with every start and exit. A timer compares it to tell whether the process
// for which it was set still exists. `cluster.ensemble` is the quorum: the ZooKeeper servers or the KRaft controllers.
import { KdrError } from '../../errors.ts'
import { parsePodOrdinal } from '../../model/node.ts'
import type { WorkloadWriter } from '../../ports/platform.ts'
import type { Instant } from '../../units.ts'
import { takeFreeAddress } from './addresses.ts'
import { SIM_SESSION_TIMEOUT_MS, type SimCluster, type SimRegistration } from './cluster.ts'
import { moveLeadershipAway, reconcileCluster, removeFromElr } from './controller.ts'
import {
  formatLog4jTime,
  formatNodeExistsLog,
  formatNoLeaderLog,
  formatNoQuorumLog,
  formatNoZooKeeperLog,
  formatScriptedExitLog,
  formatSessionEndLog,
  formatUnformattedLog,
  formatWrongClusterIdLog,
  KRAFT_BROKER_LOG,
  KRAFT_CONTROLLER_LOG,
  type LifecycleLogLines,
  SCHEMA_REGISTRY_LOG,
  ZOOKEEPER_BROKER_LOG,
  ZOOKEEPER_SERVER_LOG,
} from './log-lines.ts'
import type { SimPortContext } from './port-calls.ts'
import { bootRegistry, onRegistryExit } from './registry.ts'
import { hasNoPod, isInOrdinalRange, isNodeUp, type SimNode, type SimStatefulSet } from './state.ts'

/** Defaults of zookeeper.connection.timeout.ms and of initial.broker.registration.timeout.ms. */
const REGISTRATION_TIMEOUT_MS = { zookeeper: 18_000, kraft: 60_000 } as const
/** How long a controlled shutdown takes without a working controller: three tries of up to 30 s. */
const NO_CONTROLLER_SHUTDOWN_MS = 90_000
/** How long a controlled shutdown takes if a partition has no other possible leader: three tries, 5 s apart. */
const STUCK_SHUTDOWN_MS = 15_000

/** How long a node serves before it meets a late fault. */
const LATE_FAULT_MS = 1500

const getLogLines = (cluster: SimCluster, node: SimNode): LifecycleLogLines => {
  if (node.role === 'zookeeper') return ZOOKEEPER_SERVER_LOG
  if (node.role === 'controller') return KRAFT_CONTROLLER_LOG
  if (node.role === 'schema-registry') return SCHEMA_REGISTRY_LOG
  return cluster.mode === 'zookeeper' ? ZOOKEEPER_BROKER_LOG : KRAFT_BROKER_LOG
}

export const getSimDataDir = (node: SimNode): string => `/var/lib/${node.name}/data`
export const getSecondLogDir = (node: SimNode): string => `${getSimDataDir(node)}2`

/**
 * Appends lines to a node's log. A line that begins with a level gets a timestamp, and one of a stack trace does not.
 */
export const appendLog = (cluster: SimCluster, node: SimNode, lines: readonly string[] = []): void => {
  for (const line of lines) node.log.push(/^[A-Z]+ /.test(line) ? `${formatLog4jTime(cluster.now)} ${line}` : line)
}

/** Runs `then` after `delayMs`, unless the node's current process has ended or hangs by then. A stalled disk delays it. */
const scheduleWhileRunning = (cluster: SimCluster, node: SimNode, delayMs: number, then: () => void): void => {
  const boot = node.boot
  cluster.time.after(delayMs, () => {
    if (node.boot !== boot || node.state !== 'running') return
    if (node.isDiskStalled) scheduleWhileRunning(cluster, node, 1000, then)
    else then()
  })
}

/** Starts a new process for a node. It serves after a while, or exits if it has a startup fault. */
export const startSimNode = (cluster: SimCluster, node: SimNode): void => {
  node.boot += 1
  node.pid = cluster.random.between(2000, 30_000)
  node.startedAt = cluster.now
  node.state = 'running'
  node.claimed = true
  takeFreeAddress(cluster, node)
  node.secondLogDir.offline = node.secondLogDir.broken
  node.previousLog = node.log
  node.log = []
  appendLog(cluster, node, getLogLines(cluster, node).starting(node.id, getSimDataDir(node)))

  const { startupFault: fault } = node
  if (fault !== null && !fault.isLate)
    scheduleWhileRunning(cluster, node, 400, () => exitProcess(cluster, node, 1, fault.lines))
  else if (node.role === 'broker') bootBroker(cluster, node)
  else if (node.role === 'controller' && !node.formatted)
    scheduleWhileRunning(cluster, node, 400, () =>
      exitProcess(cluster, node, 1, formatUnformattedLog(getSimDataDir(node))),
    )
  else bootNonBroker(cluster, node)
}

/** Lets a ZooKeeper server, a controller or a Schema Registry serve after a short delay. */
const bootNonBroker = (cluster: SimCluster, node: SimNode): void => {
  const serveNow = () => startServing(cluster, node)
  const processHooks = {
    later: (delayMs: number, then: () => void) => scheduleWhileRunning(cluster, node, delayMs, then),
    exit: (lines: readonly string[]) => exitProcess(cluster, node, 1, lines),
    serve: serveNow,
  }
  const finishStart = node.role === 'schema-registry' ? () => bootRegistry(cluster, node, processHooks) : serveNow
  scheduleWhileRunning(cluster, node, cluster.random.between(900, 1800) + cluster.hooks.startDelay(), finishStart)
}

const startServing = (cluster: SimCluster, node: SimNode): void => {
  node.serving = true
  appendLog(cluster, node, getLogLines(cluster, node).started(node.id))
  if (node.role !== 'broker') joinQuorum(cluster, node)
  reconcileCluster(cluster)
  const set = cluster.findStatefulSet(node)
  if (set !== null) reconcileStatefulSet(cluster, set)
  const { startupFault: fault } = node
  if (fault?.isLate)
    scheduleWhileRunning(cluster, node, LATE_FAULT_MS, () => exitProcess(cluster, node, 1, fault.lines))
}

const joinQuorum = (cluster: SimCluster, node: SimNode): void => {
  node.isStandalone = cluster.hooks.startsStandalone(node.name)
  node.hasOwnHistory ||= node.isStandalone
  node.voting = !node.isStandalone
  cluster.ensemble.reconcile()
  if (cluster.mode === 'kraft') logFailedElections(cluster, node)
}

/** Lets a controller that has started log for as long as it can find no leader. */
const logFailedElections = (cluster: SimCluster, node: SimNode): void => {
  if (!node.cutOff && (cluster.ensemble.canElect || cluster.ensemble.serving)) return
  appendLog(cluster, node, formatNoLeaderLog(node.id))
  scheduleWhileRunning(cluster, node, 2000, () => logFailedElections(cluster, node))
}

/** Returns whether the node has a role other than broker, so that its start or end may affect the quorum. */
const isNotOnlyBroker = ({ role, combined }: SimNode): boolean => role !== 'broker' || combined

/** Starts a broker, which registers once it has formatted its disk and recovered its logs, if those are needed. */
const bootBroker = (cluster: SimCluster, node: SimNode): void => {
  // A KRaft broker with an empty disk is formatted before it starts, as container entrypoints and kdr's labs do.
  const formatMs = node.disk === 'blank' && cluster.mode === 'kraft' ? cluster.random.between(1200, 1800) : 0
  // The disk of a combined broker and controller counts as intact only once it has the quorum's data, which quorum.ts
  // decides.
  if (node.combined)
    scheduleWhileRunning(cluster, node, formatMs + cluster.random.between(900, 1800), () => joinQuorum(cluster, node))
  else node.disk = 'intact'

  appendLog(cluster, node, getLogLines(cluster, node).recovering?.(getSimDataDir(node), node.cleanShutdown))
  const recoveryMs = node.cleanShutdown ? 0 : cluster.random.between(300, 900)
  const startupMs = formatMs + cluster.random.between(2200, 3800) + recoveryMs + cluster.hooks.startDelay()
  scheduleWhileRunning(cluster, node, startupMs, () => registerBroker(cluster, node, 0))

  const exitDelay = cluster.hooks.exitAfter(node.id)
  if (exitDelay !== null)
    scheduleWhileRunning(cluster, node, exitDelay, () => exitProcess(cluster, node, 1, formatScriptedExitLog(node.id)))
}

/**
 * Tries to register a broker, and retries every 500 ms. `waitedMs` is how long it has tried so far.
 *
 * - If the quorum has lost its data (`emptied`), the broker exits.
 * - If its old registration still exists, a broker in ZooKeeper mode exits with NODEEXISTS. In KRaft mode, it retries
 *   until that registration has expired.
 * - If the quorum has no leader, it retries until the registration timeout, and then exits.
 */
const registerBroker = (cluster: SimCluster, node: SimNode, waitedMs: number): void => {
  const { serving: hasQuorum } = cluster.ensemble
  const usesZooKeeper = cluster.mode === 'zookeeper'

  if (hasQuorum && cluster.ensemble.emptied)
    exitProcess(
      cluster,
      node,
      1,
      cluster.ensemble.keepsId ? formatNoQuorumLog(node.id) : formatWrongClusterIdLog(cluster.clusterId),
    )
  else if (hasQuorum && usesZooKeeper && cluster.registrations.has(node.id))
    exitProcess(cluster, node, 1, formatNodeExistsLog(node.id))
  else if (hasQuorum && !cluster.registrations.has(node.id)) joinCluster(cluster, node)
  else if (hasQuorum || waitedMs < REGISTRATION_TIMEOUT_MS[cluster.mode])
    scheduleWhileRunning(cluster, node, 500, () => registerBroker(cluster, node, waitedMs + 500))
  else exitProcess(cluster, node, 1, usesZooKeeper ? formatNoZooKeeperLog(node.id) : formatNoQuorumLog(node.id))
}

const addRegistration = (cluster: SimCluster, { id }: SimNode, since: Instant): void => {
  cluster.registrations.set(id, { broker: id, czxid: cluster.nextZxid(), since, silent: false })
}

/**
 * Registers a broker and lets it serve. With ZooKeeper, it is visible before it serves. KRaft keeps it fenced until it
 * serves.
 */
const joinCluster = (cluster: SimCluster, node: SimNode): void => {
  const join = () => addRegistration(cluster, node, cluster.now)
  cluster.loadLogs(node.id)
  if (cluster.mode === 'zookeeper') join()
  else if (!node.cleanShutdown) removeFromElr(cluster, node.id)
  node.cleanShutdown = false
  reconcileCluster(cluster)
  scheduleWhileRunning(cluster, node, cluster.random.between(400, 900), () => {
    if (cluster.mode === 'kraft') join()
    startServing(cluster, node)
  })
}

/** Asks the process to stop, like SIGTERM. A hung process does not react. */
export const terminateSimNode = (cluster: SimCluster, node: SimNode): void => {
  if (node.state !== 'running') return
  if (node.role === 'broker' && node.serving) runControlledShutdown(cluster, node)
  else scheduleWhileRunning(cluster, node, cluster.random.between(200, 500), () => exitProcess(cluster, node, 143, []))
}

/** Runs a controlled shutdown, which takes as long as the controller needs to move the broker's leaderships. */
const runControlledShutdown = (cluster: SimCluster, node: SimNode): void => {
  const lines = getLogLines(cluster, node)
  appendLog(cluster, node, lines.stopping?.(node.id))
  const hasController = cluster.hasActiveController
  cluster.leaving.add(node.id)
  const hasMovedAll = hasController && moveLeadershipAway(cluster, node.id)
  reconcileCluster(cluster)

  const retriesMs = cluster.mode === 'zookeeper' && !hasMovedAll ? STUCK_SHUTDOWN_MS : 0
  scheduleWhileRunning(
    cluster,
    node,
    cluster.random.between(800, 1500) + (hasController ? retriesMs : NO_CONTROLLER_SHUTDOWN_MS),
    () => {
      node.cleanShutdown = true
      appendLog(cluster, node, lines.stopped?.(node.id))
      exitProcess(cluster, node, 143, [])
    },
  )
}

export const killSimNode = (cluster: SimCluster, node: SimNode): void => {
  if (node.state === 'stopped') return
  // A new pod counts its exits from 0.
  if (cluster.findStatefulSet(node) !== null) node.exits = 0
  onProcessEnd(cluster, node, { code: 137, signal: 'SIGKILL', oomKilled: false })
}

/** Ends the node with the log lines of its startup fault. */
export const crashWithFault = (cluster: SimCluster, node: SimNode): void => {
  if (node.state !== 'stopped') exitProcess(cluster, node, 1, node.startupFault?.lines ?? [])
}

/** Pauses a node like SIGSTOP. The process exists and its sockets accept connections, but nothing answers. */
export const pauseSimNode = (cluster: SimCluster, node: SimNode): void => {
  if (node.state !== 'running') return
  node.state = 'paused'
  stopHeartbeats(cluster, node)
  if (isNotOnlyBroker(node)) cluster.ensemble.reconcile()
  reconcileCluster(cluster)
}

/** Ends a process by its own exit. The code 143 is the orderly exit after SIGTERM, and any other is a crash. */
const exitProcess = (cluster: SimCluster, node: SimNode, code: number, lines: readonly string[]): void => {
  // A pod that is being scaled away is deleted, however its process ends.
  const set = cluster.findStatefulSet(node)
  if (code !== 143 && (set === null || isInOrdinalRange(set, node))) node.exits += 1
  appendLog(cluster, node, lines)
  cluster.recordEffect('world', 0, 'exit', node.name)
  onProcessEnd(cluster, node, { code, signal: code === 143 ? 'SIGTERM' : null, oomKilled: false })
}

/** Marks a node as stopped, and lets the cluster and the platform react to that. */
const onProcessEnd = (cluster: SimCluster, node: SimNode, lastExit: SimNode['lastExit']): void => {
  node.state = 'stopped'
  node.serving = false
  node.voting = false
  node.refusing = undefined
  node.startedAt = null
  node.stoppedAt = cluster.now
  node.wrongConnection = undefined
  node.boot += 1
  node.lastExit = lastExit

  if (node.role === 'schema-registry') onRegistryExit(cluster, node, lastExit?.code === 143)
  else if (node.role === 'broker') {
    cluster.leaving.delete(node.id)
    if (!node.cleanShutdown)
      for (const partition of cluster.partitions())
        if (partition.replicas.includes(node.id)) cluster.getLog(node.id, partition).revertToCheckpoint(cluster.now)
  }

  // A broker that shuts down cleanly ends its session. After a crash, the session stays until it expires.
  if (node.role === 'broker' && node.cleanShutdown && cluster.ensemble.serving) cluster.registrations.delete(node.id)
  else stopHeartbeats(cluster, node)
  if (isNotOnlyBroker(node)) cluster.ensemble.reconcile()
  reconcileCluster(cluster)

  const set = cluster.findStatefulSet(node)
  if (set !== null && hasNoPod(node)) reconcileStatefulSet(cluster, set)
  else if (cluster.options.restartPolicy === 'always') scheduleRestart(cluster, node)
}

/**
 * Restarts a node as a kubelet does: promptly after a deletion, and after 10 s, 20 s, 40 s and so on, up to 5 min, if
 * it has exited by itself.
 */
const scheduleRestart = (cluster: SimCluster, node: SimNode): void => {
  const { boot } = node
  const wait = node.exits === 0 ? cluster.random.between(1500, 2500) : Math.min(10_000 * 2 ** (node.exits - 1), 300_000)
  cluster.time.after(wait, () => {
    if (node.boot === boot && node.state === 'stopped') startSimNode(cluster, node)
  })
}

/** Ends the heartbeats: the session then ends at its timeout, and not before. */
const stopHeartbeats = (cluster: SimCluster, node: SimNode): void => {
  const registration = node.role === 'broker' ? cluster.registrations.get(node.id) : undefined
  if (registration === undefined || registration.silent) return
  registration.silent = true
  scheduleSessionExpiry(cluster, registration, SIM_SESSION_TIMEOUT_MS - cluster.random.between(0, 1500))
}

const scheduleSessionExpiry = (cluster: SimCluster, registration: SimRegistration, delayMs: number): void => {
  cluster.time.after(delayMs, () => {
    // No session expires while the quorum has no leader. `onQuorumChange` sets the timer again after an election.
    if (!cluster.ensemble.serving || cluster.registrations.get(registration.broker) !== registration) return
    cluster.registrations.delete(registration.broker)
    reconcileCluster(cluster)
  })
}

/** Ends the session of a running broker, as a long garbage collection would. */
export const expireSimSession = (cluster: SimCluster, node: SimNode): void => {
  cluster.registrations.delete(node.id)
  const leader = cluster.ensemble.nodes.find(({ id }) => id === cluster.ensemble.leader)
  appendLog(cluster, cluster.mode === 'kraft' ? (leader ?? node) : node, [formatSessionEndLog(cluster.mode, node.id)])
  reconcileCluster(cluster)
}

/** Registers a running broker again after its session has expired. */
export const renewSimSession = (cluster: SimCluster, node: SimNode): void => {
  if (isNodeUp(node) && !cluster.registrations.has(node.id)) addRegistration(cluster, node, cluster.now)
  reconcileCluster(cluster)
}

/** Reacts to a change of the quorum. A new leader gives every session its full timeout again. */
export const onQuorumChange = (cluster: SimCluster): void => {
  // ZooKeeper loses the sessions with its data. With KRaft they stay, because each broker has a copy of the metadata
  // log.
  if (cluster.ensemble.emptied && cluster.mode === 'zookeeper') {
    cluster.registrations.clear()
    cluster.controller = null
  }
  if (cluster.ensemble.serving)
    for (const registration of cluster.registrations.values())
      if (registration.silent) scheduleSessionExpiry(cluster, registration, SIM_SESSION_TIMEOUT_MS)
  reconcileCluster(cluster)
}

/** Puts a node into the state of one that has run since `startedAt`, for the start of the simulation. */
export const initRunningNode = (cluster: SimCluster, node: SimNode, startedAt: number): void => {
  node.boot = 1
  node.pid = cluster.random.between(2000, 30_000)
  node.startedAt = startedAt
  node.state = 'running'
  node.serving = true
  node.voting = isNotOnlyBroker(node)
  node.cleanShutdown = false
  const lines = getLogLines(cluster, node)
  const startupLog = [
    ...lines.starting(node.id, getSimDataDir(node)),
    ...(lines.recovering?.(getSimDataDir(node), true) ?? []),
    ...lines.started(node.id),
  ]
  for (const line of startupLog) node.log.push(`${formatLog4jTime(startedAt)} ${line}`)
  if (node.role === 'broker') addRegistration(cluster, node, startedAt)
}

// StatefulSets of brokers and ZooKeeper servers. They create pods in order or all at once, and remove pods outside
// their ordinal range. The writes and their preconditions are those of Kubernetes.

/** Starts a node after the time that Kubernetes needs to create its pod. */
const schedulePodCreation = (cluster: SimCluster, set: SimStatefulSet, node: SimNode): void => {
  const { boot } = node
  cluster.time.after(cluster.random.between(1500, 2500), () => {
    if (
      !set.isPaused &&
      isInOrdinalRange(set, node) &&
      hasNoPod(node) &&
      node.boot === boot &&
      canCreatePod(cluster, set, node)
    )
      startSimNode(cluster, node)
  })
}

/** Returns whether the StatefulSet may create this pod. With OrderedReady, all lower ordinals must be ready first. */
const canCreatePod = (cluster: SimCluster, set: SimStatefulSet, node: SimNode): boolean =>
  !set.ordered ||
  cluster
    .nodesWithRole(set.role)
    .every(
      (other) =>
        !isInOrdinalRange(set, other) || parsePodOrdinal(other.name) >= parsePodOrdinal(node.name) || isNodeUp(other),
    )

/**
 * Acts as Kubernetes' StatefulSet controller: it removes surplus pods and creates missing ones, lowest ordinal first.
 */
const reconcileStatefulSet = (cluster: SimCluster, set: SimStatefulSet): void => {
  if (set.isPaused) return
  for (const node of cluster.nodesWithRole(set.role)) {
    if (!isInOrdinalRange(set, node)) {
      // A stopped node without exits counts as having no pod.
      node.exits = 0
      terminateSimNode(cluster, node)
    } else if (hasNoPod(node) && canCreatePod(cluster, set, node)) schedulePodCreation(cluster, set, node)
  }
}

export const updateStatefulSet = (
  cluster: SimCluster,
  set: SimStatefulSet,
  spec: Partial<Pick<SimStatefulSet, 'first' | 'replicas' | 'ordered' | 'isDeleted'>>,
): void => {
  Object.assign(set, spec, { version: set.version + 1 })
  reconcileStatefulSet(cluster, set)
}

/** Returns the StatefulSet if it still has the version that kdr saw. Throws `workload-changed` otherwise. */
const findUnchangedStatefulSet = (
  { statefulSets }: SimCluster,
  { name, version }: { readonly name: string; readonly version: string },
): SimStatefulSet => {
  const set = statefulSets.find((each) => each.name === name)
  if (set !== undefined && version === String(set.version)) return set
  const current = set?.version ?? 'gone'
  const message = `StatefulSet ${name} has changed since kdr checked it (generation ${version}, now ${current})`
  throw new KdrError(message, { code: 'workload-changed', exit: 'refused', hint: 'look again' })
}

export const throwSimUnsupported = (message: string): never => {
  throw new KdrError(message, { code: 'not-on-this-platform', exit: 'usage' })
}

/** Returns the functions with which kdr scales a StatefulSet, or recreates it with another pod management policy. */
export const createSimWorkloadWriter = ({ cluster, call, record }: SimPortContext): WorkloadWriter => ({
  scale: (expected, replicas, signal) =>
    call('workloads.scale', signal, () => {
      const set = findUnchangedStatefulSet(cluster, expected)
      record('scale', set.name)
      updateStatefulSet(cluster, set, { replicas })
    }),
  createOrdered: (manifest, signal) =>
    call('workloads.createOrdered', signal, () => {
      const { name } = JSON.parse(manifest) as { readonly name: string }
      const set = cluster.statefulSets.find((each) => each.name === name && each.isDeleted)
      if (set === undefined) return
      record('recreate', set.name)
      updateStatefulSet(cluster, set, { ordered: true, isDeleted: false })
    }),
  recreate: (expected, { podManagementPolicy, replicas }, saveOldManifest, signal) =>
    call('workloads.recreate', signal, async () => {
      const set = findUnchangedStatefulSet(cluster, expected)
      const oldPolicy = set.ordered ? 'OrderedReady' : 'Parallel'
      await saveOldManifest(
        `${JSON.stringify({ kind: 'StatefulSet', name: set.name, podManagementPolicy: oldPolicy })}\n`,
      )
      record('recreate', set.name)
      updateStatefulSet(cluster, set, { ordered: podManagementPolicy === 'OrderedReady', replicas })
    }),
})
