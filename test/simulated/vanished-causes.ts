// Incidents whose cause a test can remove in the middle of a run, each with the steps that it leads to.

import { getSimNode, type SimCluster } from '../../src/adapters/simulated/cluster.ts'
import { deleteSimTopic, reconcileCluster } from '../../src/adapters/simulated/controller.ts'
import type { SimFileDamage } from '../../src/adapters/simulated/disks.ts'
import { damageSimFiles, fillSimDisk, setDamagedFiles } from '../../src/adapters/simulated/disks.ts'
import {
  killSimNode,
  pauseSimNode,
  renewSimSession,
  startSimNode,
  updateStatefulSet,
} from '../../src/adapters/simulated/lifecycle.ts'
import { createSimSchemasTopic, listSimRegistries } from '../../src/adapters/simulated/registry.ts'
import type { SimNode } from '../../src/adapters/simulated/state.ts'
import type { RunDeps } from '../../src/engine/interaction.ts'
import { known } from '../../src/model/known.ts'
import type { Clock } from '../../src/ports/clock.ts'
import type { Fault } from '../../src/ports/faults.ts'
import { diskFullScenario } from '../../src/scenarios/disk-full/index.ts'
import { partitionsScenario } from '../../src/scenarios/partitions/index.ts'
import { loadRunbook, type RecoveryOptions } from '../../src/scenarios/shared/scenario.ts'
import { GIB, minutes, seconds } from '../../src/units.ts'
import { NO_ABORT } from '../helpers/no-abort.ts'
import { multiBrokerRunbook, quorumRunbook, registryRunbook } from '../helpers/runbooks.ts'
import { composeRebuild, openBackedUpCluster } from './complete-loss-setup.ts'
import { getDisasters } from './disasters.ts'
import { composeRun, openSimulation } from './harness.ts'
import { withoutPods } from './operator.ts'
import { exportManifestFile, openWithSchemas, recreateSimSchemasTopic } from './registry-setup.ts'
import type { Simulation, SimulationOptions } from './simulation.ts'
import { openSwappedControllers } from './swapped-controllers.ts'
import { copyZooKeeperData } from './zookeeper-copies.ts'

export interface CurableIncident {
  readonly simulation: Simulation
  /** The run in this process of kdr. */
  readonly compose: (simulation: Simulation) => RunDeps<RecoveryOptions>
  /** Removes the cause as a platform, a colleague or time would. */
  readonly removeCause: (clock: Clock) => unknown
}

export interface VanishingCause {
  readonly name: string
  /** The ids of the steps that would act if the cause stayed. */
  readonly steps: readonly string[]
  /** The run cannot prove a recovery after that, for this reason. Omitted: it verifies the cluster. */
  readonly unverified?: string
  /** The step that starts a node which the run itself has held down. */
  readonly releases?: string
  readonly open: () => Promise<CurableIncident>
}

const diskFullRunbook = await loadRunbook(diskFullScenario)
const partitionsRunbook = await loadRunbook(partitionsScenario)

type RunInput = Parameters<typeof composeRun>[1]

const toIncident = (
  simulation: Simulation,
  given: RunInput,
  removeCause: CurableIncident['removeCause'],
): CurableIncident => ({
  simulation,
  compose: (life) => composeRun(life, { ifNeeded: true, ...given }).deps,
  removeCause,
})

const writeOrders = async ({ write }: Simulation, partition: number, count: number): Promise<void> => {
  const records = Array.from({ length: count }, (_, at) => ({ key: null, value: Buffer.from(`${at}`) }))
  await write.kafka.append({ topic: 'orders', partition }, records, NO_ABORT)
}

/** Like SIGCONT. A broker whose session has ended answers at once, and registers some seconds later. */
const thawNode = (cluster: SimCluster, node: SimNode): void => {
  node.state = 'running'
  if (node.role === 'broker') cluster.time.after(seconds(5), () => renewSimSession(cluster, node))
  cluster.ensemble.reconcile()
  reconcileCluster(cluster)
}

/** Every node that is frozen continues, and every stopped one starts. */
const reviveNodes = (simulation: Simulation): void => {
  const { state } = simulation
  const disasters = getDisasters(simulation)
  for (const set of state.statefulSets) updateStatefulSet(state, set, { replicas: 3 })
  for (const { name, state: nodeState } of state.nodes) {
    disasters.mend(name)
    if (nodeState === 'paused') thawNode(state, getSimNode(state, name))
    else disasters.revive(name)
  }
}

/** The nodes of the quorum get their old disks back, and everything starts again. */
const returnQuorumDisks = (simulation: Simulation): void => {
  const { state } = simulation
  for (const node of state.ensemble.nodes) {
    killSimNode(state, node)
    Object.assign(node, { disk: 'intact', claimed: true })
  }
  state.ensemble.restored()
  reviveNodes(simulation)
}

const openAfterFault = async (fault: Fault, options: Partial<SimulationOptions> = {}): Promise<Simulation> => {
  const simulation = openSimulation(options)
  await simulation.faults.inject(fault, {}, NO_ABORT)
  await simulation.clock.sleep(seconds(30))
  return simulation
}

/** A fault that ends when its nodes run again. */
export const withRevivedNodes =
  (fault: Fault, given: RunInput, options: Partial<SimulationOptions> = {}) =>
  async (): Promise<CurableIncident> => {
    const simulation = await openAfterFault(fault, options)
    return toIncident(simulation, given, () => reviveNodes(simulation))
  }

export const openFrozenNode = async (name: string, given: RunInput, options: Partial<SimulationOptions>) => {
  const simulation = openSimulation(options)
  pauseSimNode(simulation.state, getSimNode(simulation.state, name))
  await simulation.clock.sleep(seconds(30))
  return toIncident(simulation, given, () => reviveNodes(simulation))
}

/** Docker restarts a container after a crash, but not after a stop. The simulated platform has no such policy. */
const withCrashRestarts = (simulation: Simulation, name: string): Simulation => {
  const { platform } = simulation.ports
  const members: typeof platform.members = async (signal) =>
    (await platform.members(signal)).map((node) => {
      if (node.name !== name) return node
      const isRestarting = getSimNode(simulation.state, name).state === 'stopped'
      const waiting = known({ reason: 'Restarting' as const, message: 'it has exited' }, 'test')
      return {
        ...node,
        restartPolicy: 'crashes',
        ...(isRestarting && { state: known('pending' as const, 'test'), waiting }),
      }
    })
  return {
    ...simulation,
    ports: { ...simulation.ports, platform: { ...platform, members } },
    reboot: () => withCrashRestarts(simulation.reboot(), name),
  }
}

const openCrashLoop = async (name: string, damage: SimFileDamage, given: RunInput): Promise<CurableIncident> => {
  const simulation = withCrashRestarts(openSimulation({ mode: 'kraft', restartPolicy: 'always' }), name)
  const node = getSimNode(simulation.state, name)
  damageSimFiles(simulation.state, node, [damage])
  await simulation.clock.sleep(minutes(1))
  return toIncident(simulation, given, () => {
    setDamagedFiles(node, [])
    reviveNodes(simulation)
  })
}

export const openFullDisk = async (second: boolean): Promise<CurableIncident> => {
  const simulation = openSimulation({ logDirs: second ? 2 : 1 })
  const node = getSimNode(simulation.state, 'kafka2')
  fillSimDisk(simulation.state, node, second ? { second } : {})
  await simulation.clock.sleep(seconds(30))
  return toIncident(simulation, { scenario: diskFullRunbook, broker: 2 }, async (clock) => {
    fillSimDisk(simulation.state, node, { left: 40 * GIB })
    node.secondLogDir.broken = false
    killSimNode(simulation.state, node)
    await clock.sleep(seconds(30))
    reviveNodes(simulation)
  })
}

/** Only broker 1 has the last records of the partition. `lose` takes them from its disk. */
const openLostLeader = async (lose: (simulation: Simulation) => unknown): Promise<CurableIncident> => {
  const topics = [{ name: 'orders', partitions: 1, assignments: [[1, 2, 3]], configs: { 'min.insync.replicas': '1' } }]
  const simulation = openSimulation({ topics })
  const disasters = getDisasters(simulation)
  await writeOrders(simulation, 0, 10)
  disasters.cutPower(['kafka2', 'kafka3'])
  await simulation.clock.sleep(seconds(30))
  await writeOrders(simulation, 0, 4)
  const returnDisk = disasters.copyDisk('kafka1')
  disasters.cutPower(['kafka1'])
  await simulation.clock.sleep(seconds(30))
  await lose(simulation)
  return toIncident(simulation, { scenario: multiBrokerRunbook }, () => {
    returnDisk()
    reviveNodes(simulation)
  })
}

/** Kafka has erased the eligible leader replicas of a partition, and one of its two brokers has lost its folder. */
const openErasedReplicas = async (): Promise<CurableIncident> => {
  const topics = [{ name: 'orders', partitions: 1, assignments: [[2, 3]], configs: { 'min.insync.replicas': '1' } }]
  const simulation = openSimulation({ mode: 'kraft', topics })
  const [disasters, orders] = [getDisasters(simulation), { topic: 'orders', partition: 0 }]
  await writeOrders(simulation, 0, 10)
  for (const name of ['kafka2', 'kafka3']) {
    disasters.cutPower([name])
    await simulation.clock.sleep(seconds(15))
  }
  await simulation.write.kafka.alterConfigs({ type: 'broker', name: '' }, { 'min.insync.replicas': '1' }, NO_ABORT)
  disasters.damageFolder('kafka3', orders, 'missing')
  const colleague = simulation.beside()
  return toIncident(simulation, { scenario: multiBrokerRunbook }, () =>
    colleague.write.kafka.electLeaders('unclean', [orders], NO_ABORT),
  )
}

/** After a power cut, each broker has the longest log of another partition, and one of them waits for its quorum. */
const openUnevenLogs = async (): Promise<CurableIncident> => {
  const topics = [{ name: 'orders', partitions: 3, configs: { 'min.insync.replicas': '2' } }]
  const simulation = openSimulation({ mode: 'kraft', topics })
  const disasters = getDisasters(simulation)
  for (const partition of [0, 1, 2]) await writeOrders(simulation, partition, 10)
  await simulation.clock.sleep(seconds(1))
  disasters.cutPower()
  for (const partition of [0, 1, 2])
    for (const broker of [1, 2, 3].filter((id) => id !== partition + 1))
      disasters.damageFolder(`kafka${broker}`, { topic: 'orders', partition }, 'shortened')
  disasters.revive('kafka1')
  await simulation.clock.sleep(seconds(10))
  return toIncident(simulation, { scenario: quorumRunbook }, () => reviveNodes(simulation))
}

/** ZooKeeper has lost every disk, and there is a copy. `started`: the nodes that run on their empty disks. */
const openLostZooKeeper = async (started: readonly string[], options: Partial<SimulationOptions> = {}) => {
  const simulation = openSimulation(options)
  const snapshot = await copyZooKeeperData(simulation)
  await simulation.faults.inject('lose-zookeeper', {}, NO_ABORT)
  for (const name of started) getDisasters(simulation).revive(name)
  await simulation.clock.sleep(seconds(20))
  return toIncident(simulation, { scenario: quorumRunbook, snapshot }, () => returnQuorumDisks(simulation))
}

export const openStuckPartition = async (
  fault: Fault,
  given: RunInput = { scenario: partitionsRunbook },
): Promise<CurableIncident> => {
  const simulation = await openAfterFault(fault)
  const { state } = simulation
  return toIncident(simulation, given, () => {
    state.hanging.clear()
    for (const partition of state.partitions())
      for (const id of partition.replicas) state.getLog(id, partition).failedIn = null
    reconcileCluster(state)
  })
}

/** A registry is down, and the topic has lost its schemas. `raw`: the export has records, so kdr need not import. */
const openLostSchemas = async (raw: boolean): Promise<CurableIncident> => {
  const simulation = await openWithSchemas()
  const { file } = await exportManifestFile(simulation, raw)
  await simulation.faults.inject('lose-schemas', {}, NO_ABORT)
  await simulation.faults.inject(raw ? 'stop-registry' : 'kill-registry', {}, NO_ABORT)
  await simulation.clock.sleep(seconds(30))
  return toIncident(simulation, { scenario: registryRunbook, schemas: file }, () => reviveNodes(simulation))
}

const restartRegistries = (simulation: Simulation): void => {
  for (const node of listSimRegistries(simulation.state)) killSimNode(simulation.state, node)
  reviveNodes(simulation)
}

const openUnwritableRegistry = async (): Promise<CurableIncident> => {
  const simulation = await openWithSchemas()
  await simulation.faults.inject('kill-registry-reader', {}, NO_ABORT)
  return toIncident(simulation, { scenario: registryRunbook }, () => restartRegistries(simulation))
}

const openSplitSchemasTopic = async (): Promise<CurableIncident> => {
  const simulation = await openWithSchemas()
  const { file } = await exportManifestFile(simulation)
  await recreateSimSchemasTopic(simulation, 3)
  return toIncident(simulation, { scenario: registryRunbook, schemas: file }, () => {
    deleteSimTopic(simulation.state, '_schemas')
    createSimSchemasTopic(simulation.state)
    restartRegistries(simulation)
  })
}

/** No node has its disk, and the operator has given all of them up. */
const openUnreachableDisks = async (
  options: Parameters<typeof openBackedUpCluster>[0] = {},
): Promise<CurableIncident> => {
  const loss = await openBackedUpCluster(options)
  const { simulation } = loss
  const disasters = getDisasters(simulation)
  const goneNodes = simulation.state.nodes.map(({ name }) => name)
  for (const name of goneNodes) disasters.unmount(name)
  await simulation.clock.sleep(seconds(30))
  return {
    simulation,
    compose: (life) => composeRebuild({ ...loss, simulation: life }, { goneNodes }).deps,
    removeCause: () => {
      for (const name of goneNodes) disasters.mount(name)
      reviveNodes(simulation)
    },
  }
}

/** The only replica of a partition is on a disk that is not mounted, and the operator has given its broker up. */
const openLostOnlyReplica = async (): Promise<CurableIncident> => {
  const topics = [{ name: 'orders', partitions: 1, assignments: [[3]], configs: { 'min.insync.replicas': '1' } }]
  const simulation = openSimulation({ topics })
  const disasters = getDisasters(simulation)
  await writeOrders(simulation, 0, 5)
  disasters.unmount('kafka3')
  await simulation.clock.sleep(seconds(30))
  return toIncident(simulation, { scenario: multiBrokerRunbook, gone: [3] }, () => {
    disasters.mount('kafka3')
    disasters.revive('kafka3')
  })
}

const BROKER_CAUSES: readonly VanishingCause[] = [
  {
    name: 'a frozen broker continues',
    steps: ['stop-remains'],
    open: () => openFrozenNode('kafka3', { broker: 3 }, { mode: 'zookeeper' }),
  },
  {
    name: 'a frozen KRaft broker continues',
    steps: ['stop-remains'],
    open: () => openFrozenNode('kafka3', { broker: 3 }, { mode: 'kraft' }),
  },
  {
    name: 'a flapping broker calms down',
    steps: ['stop-remains'],
    open: async () => {
      const simulation = await openAfterFault('flap-broker')
      return toIncident(simulation, { broker: 3 }, (clock) => clock.sleep(minutes(4)))
    },
  },
  {
    name: 'the advertised address of a broker works again',
    steps: ['stop-remains'],
    open: async () => {
      const simulation = openSimulation()
      const { mislead } = getDisasters(simulation)
      mislead('kafka3', true)
      return toIncident(simulation, { broker: 3 }, () => mislead('kafka3', false))
    },
  },
  {
    name: 'a stalled follower fetches again before its restart',
    steps: ['stop-remains'],
    open: () => openStuckPartition('fail-follower', { broker: 3, ifStalled: true }),
  },
  { name: 'a killed broker starts', steps: ['start-broker'], open: withRevivedNodes('kill-broker', { broker: 3 }) },
  {
    name: 'the damaged files of a crashing broker are repaired',
    steps: ['stop-remains'],
    open: () => openCrashLoop('kafka3', 'checkpoint', { broker: 3 }),
  },
  { name: 'a full disk gets room', steps: ['clear-leftovers'], open: () => openFullDisk(false) },
  { name: 'a full second disk gets room', steps: ['stop-to-clear'], open: () => openFullDisk(true) },
  {
    name: 'a StatefulSet is scaled up again',
    steps: ['free-ordinals'],
    open: withRevivedNodes('scale-to-zero', { scenario: multiBrokerRunbook }, { set: true }),
  },
  {
    name: 'the folder of the last leader comes back',
    steps: ['elect-furthest'],
    unverified: 'the run has seen the folder without its records',
    open: () =>
      openLostLeader((simulation) =>
        getDisasters(simulation).damageFolder('kafka1', { topic: 'orders', partition: 0 }, 'missing'),
      ),
  },
  {
    name: 'the disk of the last leader comes back',
    steps: ['elect-unclean'],
    unverified: 'the run has seen the disk empty',
    open: () =>
      openLostLeader(({ state }) => {
        state.disks.delete(1)
        getSimNode(state, 'kafka1').disk = 'blank'
      }),
  },
  {
    name: 'a broker that was given up returns with the only replica of a partition',
    steps: ['start-empty'],
    unverified: 'the run has seen the only replica without its disk',
    open: openLostOnlyReplica,
  },
  {
    name: 'a colleague elects a leader after Kafka has erased the eligible ones',
    steps: ['elect-by-logs-with-loss'],
    unverified: 'the run has seen the folder without its records',
    open: openErasedReplicas,
  },
  {
    name: 'an operator starts',
    steps: ['restart-operator'],
    releases: 'start-broker',
    open: async () => {
      const simulation = await withoutPods(['kafka2'], { runs: false })
      return toIncident(simulation, { broker: 2 }, () => Object.assign(simulation.operator, { runs: true }))
    },
  },
]

const QUORUM_CAUSES: readonly VanishingCause[] = [
  {
    name: 'a frozen ZooKeeper server continues',
    steps: ['stop-member'],
    open: () => openFrozenNode('zk1', { scenario: quorumRunbook }, { mode: 'zookeeper' }),
  },
  {
    name: 'a frozen controller continues',
    steps: ['stop-member'],
    open: () => openFrozenNode('ctl1', { scenario: quorumRunbook }, { mode: 'kraft' }),
  },
  {
    name: 'brokers that took a follower for the leader find the leader',
    steps: ['stop-follower', 'start-follower'],
    open: async () => {
      const simulation = await openSwappedControllers()
      return toIncident(simulation, { scenario: quorumRunbook }, () => {
        for (const broker of simulation.state.brokers) broker.wrongConnection = undefined
        for (const node of simulation.state.ensemble.nodes)
          if (node.state === 'stopped') startSimNode(simulation.state, node)
      })
    },
  },
  {
    name: 'a person repairs a ZooKeeper server with a history of its own',
    steps: ['stop-odd-member', 'start-odd-member'],
    open: async () => {
      const simulation = openSimulation()
      const server = simulation.state.ensemble.nodes[0] as SimNode
      server.hasOwnHistory = true
      return toIncident(simulation, { scenario: quorumRunbook }, () => {
        server.hasOwnHistory = false
        if (server.state === 'stopped') startSimNode(simulation.state, server)
      })
    },
  },
  {
    name: 'the damaged files of a crashing controller are repaired',
    steps: ['stop-crash-loop'],
    open: () => openCrashLoop('ctl2', 'quorum-state', { scenario: quorumRunbook }),
  },
  {
    name: 'a ZooKeeper server with a torn log is repaired and starts',
    steps: ['start-member', 'start-member-again'],
    open: async () => {
      const simulation = openSimulation()
      getDisasters(simulation).ail('zk1', 'torn-log')
      await simulation.clock.sleep(seconds(30))
      return toIncident(simulation, { scenario: quorumRunbook }, () => reviveNodes(simulation))
    },
  },
  {
    name: 'the cluster starts by itself after a power cut',
    steps: ['hold-brokers'],
    unverified: 'the brokers have elected leaders that lack records',
    open: openUnevenLogs,
  },
  {
    name: 'the disks of the controllers come back',
    steps: ['stop-controllers', 'install-metadata-log', 'start-controllers'],
    open: async () => {
      const simulation = await openAfterFault('reformat-controllers', { mode: 'kraft' })
      return toIncident(simulation, { scenario: quorumRunbook }, () => returnQuorumDisks(simulation))
    },
  },
  {
    name: 'the disks of ZooKeeper come back',
    steps: ['stop-empty-member', 'stop-broker', 'start-stopped-broker'],
    open: () => openLostZooKeeper(['zk1']),
  },
  {
    name: 'the volumes of ZooKeeper come back',
    steps: ['stop-sets'],
    open: () => openLostZooKeeper([], { set: true }),
  },
  {
    name: 'an empty ZooKeeper gets its disks back',
    steps: ['stop-foreign-member', 'empty-foreign-member'],
    unverified: 'a guard ends the run that planned to replace the data',
    open: () => openLostZooKeeper(['zk1', 'zk2', 'zk3']),
  },
]

export const VANISHING_CAUSES: readonly VanishingCause[] = [
  ...BROKER_CAUSES,
  ...QUORUM_CAUSES,
  {
    name: 'a hanging transaction ends',
    steps: ['abort-transactions'],
    open: () => openStuckPartition('hang-transaction'),
  },
  { name: 'a stuck follower fetches again', steps: ['fetch-again'], open: () => openStuckPartition('fail-follower') },
  {
    name: 'stopped registries start',
    steps: ['restart-registry'],
    open: withRevivedNodes('stop-registry', { scenario: registryRunbook }, { registries: 2 }),
  },
  { name: 'the registries start after a replay', steps: ['start-registry'], open: () => openLostSchemas(true) },
  {
    name: 'a colleague restarts a registry that takes no write',
    steps: ['restart-unwritable'],
    open: openUnwritableRegistry,
  },
  {
    name: 'a colleague replaces the topic of the registry',
    steps: ['replace-schemas-topic'],
    open: openSplitSchemasTopic,
  },
  { name: 'the registries start before an import', steps: ['restart-for-import'], open: () => openLostSchemas(false) },
  {
    name: 'the disks of a lost cluster come back',
    steps: ['accept-loss', 'hold-applications'],
    unverified: 'there is no cluster to rebuild',
    open: openUnreachableDisks,
  },
  {
    name: 'the disks of a lost cluster come back, whose only application is in another namespace',
    steps: ['hold-other-application'],
    unverified: 'there is no cluster to rebuild',
    open: () =>
      openUnreachableDisks({ applications: [{ name: 'shop/deployment/cart', topic: 'orders', isElsewhere: true }] }),
  },
]
