// Realistic clusters and the incidents that hit them, drawn from one seed, so that every case can be reproduced.
import { createSeededRandom, type SeededRandom } from '../../src/adapters/simulated/clock.ts'
import { getSimNode } from '../../src/adapters/simulated/cluster.ts'
import { damageSimFiles } from '../../src/adapters/simulated/disks.ts'
import type { FolderDamage, SimTopicOptions } from '../../src/adapters/simulated/state.ts'
import { KdrError } from '../../src/errors.ts'
import { pickRandom, pickSeveral } from '../chaos/plan.ts'
import { NO_ABORT } from '../helpers/no-abort.ts'
import { getDisasters, type StartupFault } from './disasters.ts'
import { openSimulation } from './harness.ts'
import { getRecordId } from './ledger.ts'
import type { Simulation, SimulationOptions } from './simulation.ts'

const FIVE_BROKER_IDS = [101, 102, 103, 104, 105]
const INTERNAL_TOPIC = { partitions: 3, configs: { 'cleanup.policy': 'compact' } }

/**
 * Topics with one replica, min ISR above the replica count, and internal topics as a one-broker cluster created them.
 */
const makeMessyTopics = (random: SeededRandom): readonly SimTopicOptions[] => [
  { name: 'loose', partitions: 3, configs: { 'min.insync.replicas': '1' } },
  { name: 'orders', partitions: 5, configs: { 'min.insync.replicas': '2' } },
  {
    name: 'solo',
    partitions: 3,
    replicationFactor: 1,
    configs: { 'min.insync.replicas': pickRandom(random, ['1', '2']) },
  },
  {
    name: 'pairs',
    partitions: 3,
    replicationFactor: 2,
    configs: { 'min.insync.replicas': pickRandom(random, ['1', '2', '3']) },
  },
  { name: '__consumer_offsets', replicationFactor: pickRandom(random, [1, 3]), ...INTERNAL_TOPIC },
]

/** Topic `old` still lists a broker that was removed long ago. */
const addStaleReplicaTopic = (topics: readonly SimTopicOptions[]): readonly SimTopicOptions[] => [
  ...topics,
  {
    name: 'old',
    partitions: 2,
    assignments: [
      [101, 109, 102],
      [103, 109],
    ],
    configs: { 'min.insync.replicas': '1' },
  },
]

const CLUSTER_SHAPES = ['tidy', 'five', 'haunted', 'combined', 'half combined', 'one node', 'one broker'] as const
type ClusterShape = (typeof CLUSTER_SHAPES)[number] | 'nine'

const OPTIONS_BY_SHAPE: Readonly<Record<ClusterShape, (random: SeededRandom) => Partial<SimulationOptions>>> = {
  tidy: () => ({}),
  five: (random) => ({
    ids: FIVE_BROKER_IDS,
    racks: ['a', 'a', 'b', 'b', 'c'],
    topics: makeMessyTopics(random),
    observers: pickRandom(random, [0, 2]),
    fourLetterWords: ['srvr'],
    chroot: pickRandom(random, ['', '/kafka']),
    logDirs: 2,
  }),
  nine: (random) => ({
    ids: [1, 2, 3, 4, 5, 6, 7, 8, 9],
    racks: ['a', 'b', 'c'],
    topics: makeMessyTopics(random).map((topic) => (topic.name === 'orders' ? { ...topic, partitions: 9 } : topic)),
  }),
  haunted: (random) => ({ ids: FIVE_BROKER_IDS, topics: addStaleReplicaTopic(makeMessyTopics(random)) }),
  combined: (random) => ({ mode: 'kraft', combined: 3, topics: makeMessyTopics(random) }),
  'half combined': (random) => ({ mode: 'kraft', ids: FIVE_BROKER_IDS, combined: 3, topics: makeMessyTopics(random) }),
  'one node': (random) => ({ mode: 'kraft', brokers: 1, combined: 1, topics: makeMessyTopics(random) }),
  'one broker': (random) => ({ brokers: 1, topics: makeMessyTopics(random) }),
}

/** Every disk is intact after these. */
export const OUTAGE_INCIDENTS = [
  'kill',
  'last in sync',
  'hang',
  'stop',
  'power cut',
  'quorum',
  'quorum and brokers',
  'moving',
  'ails',
  'unmounted',
] as const
/** Disks or their last records are lost, or the quorum is as good as lost. */
export const LOSS_INCIDENTS = [
  'wiped',
  'last in sync wiped',
  'quorum wiped',
  'emptied',
  'directory',
  'cut off',
  'misled',
  'forgot',
  'blackout',
  'older disk',
] as const
/**
 * The volumes are intact, but the folder of a partition is damaged. With `led empty`, its broker has also started
 * again.
 */
export const FOLDER_INCIDENTS = ['folder missing', 'folder shortened', 'folder foreign', 'led empty'] as const
/** Lasting faults. With `ails late` and with ZooKeeper's `checkpoint`, the broker serves for a moment at each start. */
export const CRASH_LOOP_INCIDENTS = ['checkpoint', 'ails late', 'ails'] as const
export type IncidentKind =
  | 'many brokers'
  | (typeof CRASH_LOOP_INCIDENTS)[number]
  | (typeof OUTAGE_INCIDENTS)[number]
  | (typeof LOSS_INCIDENTS)[number]
  | (typeof FOLDER_INCIDENTS)[number]

export interface IncidentPlan {
  readonly seed: number
  readonly shape: ClusterShape
  readonly incidents: readonly IncidentKind[]
  readonly options: Partial<SimulationOptions>
}

/** `overrides` replace what is drawn, to test one thing at a time. */
export const drawIncidentPlan = (
  seed: number,
  overrides: Partial<Pick<IncidentPlan, 'shape' | 'incidents'>> = {},
): IncidentPlan => {
  const random = createSeededRandom(seed, 'night')
  const shape = overrides.shape ?? pickRandom(random, CLUSTER_SHAPES)
  const mode = pickRandom(random, ['zookeeper', 'kraft'] as const)
  const incidents =
    overrides.incidents ??
    Array.from({ length: pickRandom(random, [1, 1, 2]) }, () => pickRandom(random, OUTAGE_INCIDENTS))
  // A broker that restarts by itself would also start on the empty mount point.
  const restartPolicy = incidents.includes('unmounted')
    ? 'never'
    : pickRandom(random, ['never', 'never', 'always'] as const)
  return { seed, shape, incidents, options: { seed, mode, ...OPTIONS_BY_SHAPE[shape](random), restartPolicy } }
}

/** What happened, and the manual repair that is needed before the cluster can recover. */
export interface InjectedIncident {
  readonly description: string
  readonly repair: (simulation: Simulation) => void
  /** The ids of the records that an older disk lacks. */
  readonly forgotten?: readonly string[]
}

type IncidentInjector = (simulation: Simulation, random: SeededRandom) => Promise<InjectedIncident>

const noop = () => {}
const listRunningBrokers = (simulation: Simulation): readonly string[] =>
  simulation.world
    .members()
    .flatMap(({ name, role, state }) => (role === 'broker' && state === 'running' ? [name] : []))
const listRunningQuorumNodes = (simulation: Simulation): readonly string[] =>
  simulation.world
    .members()
    .flatMap(({ name, role, combined, state }) =>
      (role === 'zookeeper' || role === 'controller' || combined) && state === 'running' ? [name] : [],
    )

const killNodes = (simulation: Simulation, names: readonly string[]): InjectedIncident => {
  getDisasters(simulation).cutPower(names)
  return { description: `killed ${names.join(', ')}`, repair: noop }
}

const STARTUP_FAILURES: readonly StartupFault[] = ['disk-full', 'bad-keystore', 'bad-configuration']

/** Two ZooKeeper servers lose their disks. Starting them again makes the others lose everything. */
const startBlankMajority = async (simulation: Simulation): Promise<InjectedIncident> => {
  const names = await simulation.faults.inject('wipe-zookeeper-majority', {}, NO_ABORT)
  for (const name of names.slice(1)) getDisasters(simulation).revive(name)
  return { description: `wiped and started ${names.slice(1).join(', ')}`, repair: noop }
}

/**
 * The replicas of one partition die, at once or with writes in between. Then its folder is damaged, mostly on the last
 * of them.
 */
const makeFolderIncident =
  (kind: FolderDamage, restarts = false): IncidentInjector =>
  async (simulation, random) => {
    const { topic, index, replicas } = pickRandom(random, simulation.world.partitions())
    const nodes = simulation.world.members().filter(({ role, id }) => role === 'broker' && replicas.includes(id))
    const names = pickSeveral(random, nodes, nodes.length).map(({ name }) => name)
    const pause = pickRandom(random, [0, 15_000, 15_000])
    for (const name of names) {
      getDisasters(simulation).cutPower([name])
      await simulation.clock.sleep(pause)
      if (pause > 0 && random.next() < 0.5) await writeToAllPartitions(simulation, `without ${name}`)
    }
    const damagedBroker = (random.next() < 0.8 ? names.at(-1) : pickRandom(random, names)) ?? ''
    getDisasters(simulation).damageFolder(damagedBroker, { topic: topic.name, partition: index }, kind)
    if (restarts) getDisasters(simulation).revive(damagedBroker)
    return {
      description: `killed ${names.join(', ')}; ${topic.name}-${index} is ${kind} on ${damagedBroker}${restarts ? ', which started again' : ''}`,
      repair: noop,
    }
  }

const INCIDENT_INJECTORS: Readonly<Record<IncidentKind, IncidentInjector>> = {
  kill: async (simulation, random) =>
    killNodes(simulation, pickSeveral(random, listRunningBrokers(simulation), random.between(1, 5))),
  'last in sync': async (simulation, random) => {
    const names = listRunningBrokers(simulation)
    const last = simulation.world
      .partitions()
      .flatMap(({ isr, replicas }) => (isr.length === 1 && replicas.length > 1 ? isr : []))
    const found = simulation.world
      .members()
      .flatMap(({ name, role, id }) => (role === 'broker' && last.includes(id) && names.includes(name) ? [name] : []))
    return killNodes(simulation, pickSeveral(random, found.length > 0 ? found : names, 1))
  },
  hang: async (simulation) => {
    const names = await simulation.faults.inject('hang-broker', {}, NO_ABORT)
    return { description: `hung ${names.join()}`, repair: noop }
  },
  stop: async (simulation) => {
    const names = await simulation.faults.inject('stop-broker', {}, NO_ABORT)
    return { description: `stopped ${names.join()}`, repair: noop }
  },
  'many brokers': async (simulation, random) =>
    killNodes(simulation, pickSeveral(random, listRunningBrokers(simulation), random.between(3, 9))),
  'power cut': async (simulation) => {
    getDisasters(simulation).cutPower()
    return { description: 'killed everything', repair: noop }
  },
  quorum: async (simulation, random) =>
    killNodes(simulation, pickSeveral(random, listRunningQuorumNodes(simulation), random.between(1, 3))),
  'quorum and brokers': async (simulation, random) =>
    killNodes(simulation, [
      ...new Set([
        ...pickSeveral(random, listRunningQuorumNodes(simulation), random.between(1, 3)),
        ...pickSeveral(random, listRunningBrokers(simulation), random.between(1, 3)),
      ]),
    ]),
  moving: async (simulation, random) => {
    const names = listRunningBrokers(simulation)
    const ids = simulation.world.members().flatMap(({ id, name }) => (names.includes(name) ? [id] : []))
    const rows = simulation.world.partitions().filter(({ replicas }) => ids.some((id) => !replicas.includes(id)))
    if (rows.length === 0) return killNodes(simulation, pickSeveral(random, names, 1))
    const { topic, index, replicas } = pickRandom(random, rows)
    const to = pickRandom(
      random,
      ids.filter((id) => !replicas.includes(id)),
    )
    await simulation.write.kafka.reassign(
      [{ topic: topic.name, partition: index, replicas: [to, ...replicas.slice(1)] }],
      NO_ABORT,
    )
    const { description } = killNodes(
      simulation,
      simulation.world.members().flatMap(({ id, name, role }) => (role === 'broker' && id === to ? [name] : [])),
    )
    return { description: `${description} while ${topic.name}-${index} moved there`, repair: noop }
  },
  ails: async (simulation, random) => {
    const [name = ''] = pickSeveral(random, listRunningBrokers(simulation), 1)
    const failure = pickRandom(random, STARTUP_FAILURES)
    getDisasters(simulation).ail(name, failure)
    return { description: `${name} died of ${failure}`, repair: (later) => getDisasters(later).mend(name) }
  },
  'ails late': async (simulation, random) => {
    const [name = ''] = pickSeveral(random, listRunningBrokers(simulation), 1)
    getDisasters(simulation).ail(name, 'read-only')
    Object.assign(getSimNode(simulation.state, name).startupFault ?? {}, { isLate: true })
    return { description: `${name} dies after each start`, repair: (later) => getDisasters(later).mend(name) }
  },
  checkpoint: async (simulation, random) => {
    const [name = ''] = pickSeveral(random, listRunningBrokers(simulation), 1)
    damageSimFiles(simulation.state, getSimNode(simulation.state, name), ['checkpoint'])
    return { description: `zeroed the checkpoint of ${name}`, repair: noop }
  },
  directory: async (simulation, random) => {
    const [name = ''] = pickSeveral(random, listRunningBrokers(simulation), 1)
    getDisasters(simulation).failDirectory(name, true)
    return {
      description: `a log directory of ${name} failed`,
      repair: (later) => getDisasters(later).failDirectory(name, false),
    }
  },
  wiped: async (simulation) => ({
    description: `wiped ${await simulation.faults.inject('wipe-broker', {}, NO_ABORT)}`,
    repair: noop,
  }),
  'last in sync wiped': async (simulation) => {
    const names = await simulation.faults.inject('lose-isr', {}, NO_ABORT)
    for (const name of names.slice(1)) getDisasters(simulation).revive(name)
    return { description: `wiped ${names[0]}, the last in sync, and started the others`, repair: noop }
  },
  'quorum wiped': async (simulation, random) => {
    const fault = pickRandom(random, [
      'wipe-zookeeper-majority',
      'lose-zookeeper',
      'wipe-controller',
      'wipe-controller-majority',
      'lose-controllers',
    ] as const)
    return { description: `${fault}: ${await simulation.faults.inject(fault, {}, NO_ABORT)}`, repair: noop }
  },
  blackout: async (simulation) => {
    getDisasters(simulation).blackout()
    return { description: 'killed everything, unflushed records included', repair: noop }
  },
  'older disk': async (simulation, random) => {
    const [name = ''] = pickSeveral(random, listRunningBrokers(simulation), 1)
    const restore = getDisasters(simulation).copyDisk(name)
    const older = new Set(simulation.world.acknowledged().map(getRecordId))
    await writeToAllPartitions(simulation, `after the copy of ${name}`)
    restore()
    const forgotten = simulation.world
      .acknowledged()
      .map(getRecordId)
      .filter((id) => !older.has(id))
    return { description: `killed ${name}, and put an older disk back`, repair: noop, forgotten }
  },
  emptied: (simulation) => startBlankMajority(simulation),
  forgot: async (simulation) => {
    getDisasters(simulation).forgetQuorum()
    return { description: 'the quorum came back empty, with the same cluster id', repair: noop }
  },
  'folder missing': makeFolderIncident('missing'),
  'folder shortened': makeFolderIncident('shortened'),
  'folder foreign': makeFolderIncident('foreign'),
  'led empty': makeFolderIncident('missing', true),
  'cut off': async (simulation, random) => {
    const [name = ''] = pickSeveral(random, listRunningQuorumNodes(simulation), 1)
    getDisasters(simulation).cutOff(name, true)
    return {
      description: `cut ${name} off from its quorum`,
      repair: (later) => getDisasters(later).cutOff(name, false),
    }
  },
  misled: async (simulation, random) => {
    const [name = ''] = pickSeveral(random, listRunningBrokers(simulation), 1)
    getDisasters(simulation).mislead(name, true)
    return {
      description: `${name} advertises a wrong address`,
      repair: (later) => getDisasters(later).mislead(name, false),
    }
  },
  unmounted: async (simulation, random) => {
    const names = pickSeveral(random, listRunningBrokers(simulation), random.between(1, 2))
    for (const name of names) getDisasters(simulation).unmount(name)
    return {
      description: `unmounted the disks of ${names.join(', ')}`,
      repair: (later) => void names.map(getDisasters(later).mount),
    }
  },
}

const writeToAllPartitions = async (simulation: Simulation, value: string): Promise<void> => {
  for (const { topic, index } of simulation.world.partitions()) {
    const record = { key: null, value: Buffer.from(`${value} ${topic.name}-${index}`) }
    await simulation.write.kafka.append({ topic: topic.name, partition: index }, [record], NO_ABORT).catch(noop)
  }
}

/**
 * Opens the simulation and injects the plan's incidents. Records are written before and after each, so that no two
 * lagging replicas are equal. `before` sees the healthy cluster.
 */
export const injectIncidents = async (
  plan: IncidentPlan,
  before: (simulation: Simulation) => Promise<void> = async () => {},
): Promise<{ readonly simulation: Simulation; readonly injected: readonly InjectedIncident[] }> => {
  const random = createSeededRandom(plan.seed, 'blows')
  const simulation = openSimulation(plan.options)
  await writeToAllPartitions(simulation, 'first')
  await before(simulation)
  const injected: InjectedIncident[] = []
  for (const incident of plan.incidents) {
    if (listRunningBrokers(simulation).length === 0) break
    injected.push(await injectIncident(simulation, incident, random))
    await simulation.clock.sleep(pickRandom(random, [0, 3000, 30_000]))
    await writeToAllPartitions(simulation, incident)
  }
  return { simulation, injected }
}

/** A fault that is impossible in this cluster kills a broker instead, if one is left. */
export const injectIncident = (
  simulation: Simulation,
  incident: IncidentKind,
  random: SeededRandom,
): Promise<InjectedIncident> =>
  INCIDENT_INJECTORS[incident](simulation, random).catch((error: unknown) => {
    if (error instanceof KdrError) return killNodes(simulation, pickSeveral(random, listRunningBrokers(simulation), 1))
    throw error
  })
