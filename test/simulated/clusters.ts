// Clusters as people really run them, and what befalls them: drawn from one number, so that a night can be named.

import type { TopicOptions } from '../../src/adapters/simulated/build.ts'
import type { Simulation, SimulationOptions } from '../../src/adapters/simulated/open.ts'
import { createRandom, type Random } from '../../src/adapters/simulated/random.ts'
import type { FolderDamage } from '../../src/adapters/simulated/replica-log.ts'
import type { Ailment } from '../../src/adapters/simulated/state.ts'
import { KdrError } from '../../src/errors.ts'
import { open } from './stage.ts'

const never = new AbortController().signal

export const pick = <T>(random: Random, all: readonly T[]): T => all[random.between(0, all.length - 1)] as T
const some = <T>(random: Random, all: readonly T[], count: number): readonly T[] => {
  const left = [...all]
  return Array.from({ length: Math.min(count, all.length) }, () => left.splice(random.between(0, left.length - 1), 1)[0] as T)
}

const FIVE = [101, 102, 103, 104, 105]
const INTERNAL = { partitions: 3, configs: { 'cleanup.policy': 'compact' } }

/** One replica, min ISR above the replica count, internal topics as a cluster of one broker once made them. */
const messyTopics = (random: Random): readonly TopicOptions[] => [
  { name: 'loose', partitions: 3, configs: { 'min.insync.replicas': '1' } },
  { name: 'orders', partitions: 5, configs: { 'min.insync.replicas': '2' } },
  { name: 'solo', partitions: 3, replicationFactor: 1, configs: { 'min.insync.replicas': pick(random, ['1', '2']) } },
  { name: 'pairs', partitions: 3, replicationFactor: 2, configs: { 'min.insync.replicas': pick(random, ['1', '2', '3']) } },
  { name: '__consumer_offsets', replicationFactor: pick(random, [1, 3]), ...INTERNAL },
]

/** `orders-0` still names a broker that was taken away long ago. */
const haunted = (topics: readonly TopicOptions[]): readonly TopicOptions[] => [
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

const SHAPES = ['tidy', 'five', 'haunted', 'combined', 'half combined', 'one node', 'one broker'] as const
type Shape = (typeof SHAPES)[number]

const SHAPED: Readonly<Record<Shape, (random: Random) => Partial<SimulationOptions>>> = {
  tidy: () => ({}),
  five: (random) => ({
    ids: FIVE,
    racks: ['a', 'a', 'b', 'b', 'c'],
    topics: messyTopics(random),
    observers: pick(random, [0, 2]),
    words: ['srvr'],
    chroot: pick(random, ['', '/kafka']),
    logDirs: 2,
  }),
  haunted: (random) => ({ ids: FIVE, topics: haunted(messyTopics(random)) }),
  combined: (random) => ({ mode: 'kraft', combined: 3, topics: messyTopics(random) }),
  'half combined': (random) => ({ mode: 'kraft', ids: FIVE, combined: 3, topics: messyTopics(random) }),
  'one node': (random) => ({ mode: 'kraft', brokers: 1, combined: 1, topics: messyTopics(random) }),
  'one broker': (random) => ({ brokers: 1, topics: messyTopics(random) }),
}

/** Every disk is whole after them. */
export const BLOWS = ['kill', 'last in sync', 'hang', 'stop', 'power cut', 'quorum', 'quorum and brokers', 'moving', 'ails', 'unmounted'] as const
/** Disks are lost, or the quorum is as good as lost. */
export const LOSSES = ['wiped', 'last in sync wiped', 'quorum wiped', 'emptied', 'directory', 'cut off', 'misled', 'forgot'] as const
/** The volumes are there, and the folder of a partition is not what it was. `led empty`: its broker has started again, too. */
export const FOLDERS = ['folder missing', 'folder shortened', 'folder foreign', 'led empty'] as const
/** `blackout` is never drawn: the first leader loses records that were flushed nowhere else, with kdr or without. */
export type Blow = (typeof BLOWS)[number] | (typeof LOSSES)[number] | (typeof FOLDERS)[number] | 'blackout'

export interface Night {
  readonly seed: number
  readonly shape: Shape
  readonly blows: readonly Blow[]
  readonly options: Partial<SimulationOptions>
}

/** What is drawn may be said instead: to try one thing at a time. */
export const nightOf = (seed: number, given: Partial<Pick<Night, 'shape' | 'blows'>> = {}): Night => {
  const random = createRandom(seed, 'night')
  const shape = given.shape ?? pick(random, SHAPES)
  const mode = pick(random, ['zookeeper', 'kraft'] as const)
  const blows = given.blows ?? Array.from({ length: pick(random, [1, 1, 2]) }, () => pick(random, BLOWS))
  // What starts by itself would start on the empty folder, too.
  const revives = blows.includes('unmounted') ? 'never' : pick(random, ['never', 'never', 'always'] as const)
  return { seed, shape, blows, options: { seed, mode, ...SHAPED[shape](random), revives } }
}

/** What an operator must do by hand before anything can come back, and to which nodes. */
export interface Struck {
  readonly words: string
  readonly mend: (simulation: Simulation) => void
}

type Strike = (simulation: Simulation, random: Random) => Promise<Struck>

const nothing = () => {}
const brokersOf = (simulation: Simulation): readonly string[] =>
  simulation.world.members().flatMap(({ name, role, state }) => (role === 'broker' && state === 'running' ? [name] : []))
const quorumOf = (simulation: Simulation): readonly string[] =>
  simulation.world
    .members()
    .flatMap(({ name, role, combined, state }) => ((role === 'zookeeper' || role === 'controller' || combined) && state === 'running' ? [name] : []))

const cut = (simulation: Simulation, names: readonly string[]): Struck => {
  simulation.disasters.cutPower(names)
  return { words: `killed ${names.join(', ')}`, mend: nothing }
}

const AILS: readonly Ailment[] = ['disk-full', 'strange-folder', 'bad-configuration']

/** Two of them lose their disks, and starting them again makes the others lose everything. */
const empty = async (simulation: Simulation): Promise<Struck> => {
  const names = await simulation.faults.inject('wipe-zookeeper-majority', {}, never)
  for (const name of names.slice(1)) simulation.disasters.revive(name)
  return { words: `wiped and started ${names.slice(1).join(', ')}`, mend: nothing }
}

/** The replicas of one partition die, at once or with writes in between. Then its folder is damaged, mostly on the last of them. */
const damage =
  (kind: FolderDamage, restarts = false): Strike =>
  async (simulation, random) => {
    const { topic, index, replicas } = pick(random, simulation.world.partitions())
    const members = simulation.world.members().filter(({ role, id }) => role === 'broker' && replicas.includes(id))
    const names = some(random, members, members.length).map(({ name }) => name)
    const pause = pick(random, [0, 15_000, 15_000])
    for (const name of names) {
      simulation.disasters.cutPower([name])
      await simulation.clock.sleep(pause)
      if (pause > 0 && random.next() < 0.5) await write(simulation, `without ${name}`)
    }
    const hit = (random.next() < 0.8 ? names.at(-1) : pick(random, names)) ?? ''
    simulation.disasters.damageFolder(hit, { topic: topic.name, partition: index }, kind)
    if (restarts) simulation.disasters.revive(hit)
    return { words: `killed ${names.join(', ')}; ${topic.name}-${index} is ${kind} on ${hit}${restarts ? ', which started again' : ''}`, mend: nothing }
  }

const STRIKES: Readonly<Record<Blow, Strike>> = {
  kill: async (simulation, random) => cut(simulation, some(random, brokersOf(simulation), random.between(1, 5))),
  'last in sync': async (simulation, random) => {
    const names = brokersOf(simulation)
    const last = simulation.world.partitions().flatMap(({ isr, replicas }) => (isr.length === 1 && replicas.length > 1 ? isr : []))
    const found = simulation.world.members().flatMap(({ name, role, id }) => (role === 'broker' && last.includes(id) && names.includes(name) ? [name] : []))
    return cut(simulation, some(random, found.length > 0 ? found : names, 1))
  },
  hang: async (simulation) => {
    const names = await simulation.faults.inject('hang-broker', {}, never)
    return { words: `hung ${names.join()}`, mend: nothing }
  },
  stop: async (simulation) => {
    const names = await simulation.faults.inject('stop-broker', {}, never)
    return { words: `stopped ${names.join()}`, mend: nothing }
  },
  'power cut': async (simulation) => {
    simulation.disasters.cutPower()
    return { words: 'killed everything', mend: nothing }
  },
  quorum: async (simulation, random) => cut(simulation, some(random, quorumOf(simulation), random.between(1, 3))),
  'quorum and brokers': async (simulation, random) =>
    cut(simulation, [...new Set([...some(random, quorumOf(simulation), random.between(1, 3)), ...some(random, brokersOf(simulation), random.between(1, 3))])]),
  moving: async (simulation, random) => {
    const names = brokersOf(simulation)
    const ids = simulation.world.members().flatMap(({ id, name }) => (names.includes(name) ? [id] : []))
    const rows = simulation.world.partitions().filter(({ replicas }) => ids.some((id) => !replicas.includes(id)))
    if (rows.length === 0) return cut(simulation, some(random, names, 1))
    const { topic, index, replicas } = pick(random, rows)
    const to = pick(
      random,
      ids.filter((id) => !replicas.includes(id)),
    )
    await simulation.write.kafka.reassign([{ topic: topic.name, partition: index, replicas: [to, ...replicas.slice(1)] }], never)
    const { words } = cut(
      simulation,
      simulation.world.members().flatMap(({ id, name, role }) => (role === 'broker' && id === to ? [name] : [])),
    )
    return { words: `${words} while ${topic.name}-${index} moved there`, mend: nothing }
  },
  ails: async (simulation, random) => {
    const [name = ''] = some(random, brokersOf(simulation), 1)
    const of = pick(random, AILS)
    simulation.disasters.ail(name, of)
    return { words: `${name} died of ${of}`, mend: (later) => later.disasters.mend(name) }
  },
  directory: async (simulation, random) => {
    const [name = ''] = some(random, brokersOf(simulation), 1)
    simulation.disasters.failDirectory(name, true)
    return { words: `a log directory of ${name} failed`, mend: ({ disasters }) => disasters.failDirectory(name, false) }
  },
  wiped: async (simulation) => ({ words: `wiped ${await simulation.faults.inject('wipe-broker', {}, never)}`, mend: nothing }),
  'last in sync wiped': async (simulation) => {
    const names = await simulation.faults.inject('lose-isr', {}, never)
    for (const name of names.slice(1)) simulation.disasters.revive(name)
    return { words: `wiped ${names[0]}, the last in sync, and started the others`, mend: nothing }
  },
  'quorum wiped': async (simulation, random) => {
    const fault = pick(random, ['wipe-zookeeper-majority', 'lose-zookeeper', 'wipe-controller', 'wipe-controller-majority'] as const)
    return { words: `${fault}: ${await simulation.faults.inject(fault, {}, never)}`, mend: nothing }
  },
  blackout: async (simulation) => {
    simulation.disasters.blackout()
    return { words: 'killed everything, unflushed records included', mend: nothing }
  },
  emptied: (simulation) => empty(simulation),
  forgot: async (simulation) => {
    simulation.disasters.forgetQuorum()
    return { words: 'the quorum came back empty, with the same cluster id', mend: nothing }
  },
  'folder missing': damage('missing'),
  'folder shortened': damage('shortened'),
  'folder foreign': damage('foreign'),
  'led empty': damage('missing', true),
  'cut off': async (simulation, random) => {
    const [name = ''] = some(random, quorumOf(simulation), 1)
    simulation.disasters.cutOff(name, true)
    return { words: `cut ${name} off from its quorum`, mend: ({ disasters }) => disasters.cutOff(name, false) }
  },
  misled: async (simulation, random) => {
    const [name = ''] = some(random, brokersOf(simulation), 1)
    simulation.disasters.mislead(name, true)
    return { words: `${name} advertises a wrong address`, mend: ({ disasters }) => disasters.mislead(name, false) }
  },
  unmounted: async (simulation, random) => {
    const names = some(random, brokersOf(simulation), random.between(1, 2))
    for (const name of names) simulation.disasters.unmount(name)
    return { words: `unmounted the disks of ${names.join(', ')}`, mend: ({ disasters }) => void names.map(disasters.mount) }
  },
}

const write = async (simulation: Simulation, value: string): Promise<void> => {
  for (const { topic, index } of simulation.world.partitions()) {
    const record = { key: null, value: Buffer.from(`${value} ${topic.name}-${index}`) }
    await simulation.write.kafka.append({ topic: topic.name, partition: index }, [record], never).catch(nothing)
  }
}

/** The world of that night, with records in it before and after each blow, so that no two replicas that fell behind are the same. `before` sees it whole. */
export const strike = async (
  night: Night,
  before: (simulation: Simulation) => Promise<void> = async () => {},
): Promise<{ readonly simulation: Simulation; readonly struck: readonly Struck[] }> => {
  const random = createRandom(night.seed, 'blows')
  const simulation = open(night.options)
  await write(simulation, 'first')
  await before(simulation)
  const struck: Struck[] = []
  for (const blow of night.blows) {
    if (brokersOf(simulation).length === 0) break
    struck.push(await strikeOnce(simulation, blow, random))
    await simulation.clock.sleep(pick(random, [0, 3000, 30_000]))
    await write(simulation, blow)
  }
  return { simulation, struck }
}

/** A fault that is impossible in this cluster kills a broker instead, if one is left. */
export const strikeOnce = (simulation: Simulation, blow: Blow, random: Random): Promise<Struck> =>
  STRIKES[blow](simulation, random).catch((thrown: unknown) => {
    if (thrown instanceof KdrError) return cut(simulation, some(random, brokersOf(simulation), 1))
    throw thrown
  })
