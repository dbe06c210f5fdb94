// A simulated cluster whose topic loses its last records after a consumer group has read them, and its recovery.

import type { RunEvent } from '../../../src/engine/events.ts'
import type { Approver } from '../../../src/engine/interaction.ts'
import { findRunEnd } from '../../../src/scenarios/shared/recovery-loop.ts'
import { seconds } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { getDisasters } from '../disasters.ts'
import { openSimulation } from '../harness.ts'
import { recoverAlone } from '../recover-alone.ts'
import type { Simulation, SimulationOptions } from '../simulation.ts'

export const AT = { topic: 'orders', partition: 0 }

export const write = (simulation: Simulation, count: number) =>
  simulation.write.kafka.append(AT, Array(count).fill({ key: null, value: Buffer.from('record') }), NO_ABORT)

export const commit = (
  { state }: Simulation,
  group: string,
  offset: number,
  { leaderEpoch = -1, isRunning = false } = {},
) =>
  state.groups.set(group, {
    state: isRunning ? 'Stable' : 'Empty',
    protocolType: 'consumer',
    offsets: new Map([['orders-0', { ...AT, offset: BigInt(offset), leaderEpoch, metadata: null }]]),
  })

export const getLeaderEpoch = ({ world }: Simulation): number =>
  world.partitions().find(({ topic }) => topic.name === AT.topic)?.epoch ?? -1

export const kill = async (simulation: Simulation, ...brokers: readonly number[]): Promise<void> => {
  for (const broker of brokers) {
    await simulation.faults.inject('kill-broker', { broker }, NO_ABORT)
    await simulation.clock.sleep(seconds(30))
  }
}

/** Brokers 1 and 2 have 10 records of orders-0. Broker 3 coordinates the groups, and `reports` is far behind. */
export const openCluster = async (mode: SimulationOptions['mode']): Promise<Simulation> => {
  const configs = { 'min.insync.replicas': '1' }
  const topics = [
    { name: 'orders', partitions: 1, assignments: [[1, 2]], configs },
    { name: '__consumer_offsets', partitions: 1, assignments: [[3]], configs },
  ]
  const simulation = openSimulation({ mode, topics })
  await write(simulation, 10)
  commit(simulation, 'reports', 2)
  return simulation
}

/** Writes 10 more records, which `billing` reads, and waits for the checkpoint. */
const writeAndRead = async (simulation: Simulation): Promise<void> => {
  await write(simulation, 10)
  commit(simulation, 'billing', 20, { leaderEpoch: getLeaderEpoch(simulation) })
  await simulation.clock.sleep(seconds(70))
}

/** Each of them leaves the first 10 of 20 records. */
export const LOSSES = {
  'a power cut': async (simulation: Simulation) => {
    await writeAndRead(simulation)
    getDisasters(simulation).cutPower()
    for (const node of ['kafka1', 'kafka2']) getDisasters(simulation).damageFolder(node, AT, 'shortened')
  },
  'logs that are cut short': async (simulation: Simulation) => {
    await writeAndRead(simulation)
    await kill(simulation, 2, 1)
    for (const node of ['kafka1', 'kafka2']) getDisasters(simulation).damageFolder(node, AT, 'shortened')
  },
  'a deleted folder': async (simulation: Simulation) => {
    await kill(simulation, 2)
    await writeAndRead(simulation)
    await kill(simulation, 1)
    getDisasters(simulation).damageFolder('kafka1', AT, 'missing')
  },
  'an emptied disk': async (simulation: Simulation) => {
    await kill(simulation, 2)
    await writeAndRead(simulation)
    await simulation.faults.inject('wipe-broker', { broker: 1 }, NO_ABORT)
    await simulation.clock.sleep(seconds(30))
  },
  'older disks': async (simulation: Simulation) => {
    const putBack = ['kafka1', 'kafka2'].map((node) => getDisasters(simulation).copyDisk(node))
    await writeAndRead(simulation)
    await kill(simulation, 2, 1)
    for (const each of putBack) each()
  },
}

export const openLoss = async (kind: keyof typeof LOSSES, mode: SimulationOptions['mode'] = 'kraft') => {
  const simulation = await openCluster(mode)
  await LOSSES[kind](simulation)
  return simulation
}

/** Accepts the loss, but declines to set the groups back. */
export const KEEPS_GROUPS: Approver = {
  ask: async (gate) => ({
    approved: !gate.text.join().includes('back to where the logs were cut'),
    by: 'operator',
    answer: '',
  }),
}

/** Recovers the servers, and returns what those runs have reported. */
export const recover = async (simulation: Simulation, given: Parameters<typeof recoverAlone>[1] = {}) => {
  const loop = await recoverAlone(simulation, { approver: KEEPS_GROUPS, ...given })
  const attempts = loop.attempts.filter(({ request }) => !request.isAfterLoss)
  const events = attempts.flatMap((each) => each.events)
  const finished = attempts.flatMap((each) => findRunEnd(each) ?? []).at(-1)
  if (finished === undefined) throw new Error('kdr has started no run')
  const gates = events.flatMap((event) => (event.type === 'gate.asked' ? [event.gate] : []))
  const [question] = gates.filter(({ effect }) => effect === 'lose-data')
  return { events, finished, question, followUps: finished.verdict?.followUps ?? [] }
}

/** Lets the log grow to 40 records before the verification, and then calls `then`. */
export const growLog = (simulation: Simulation, then = () => {}) => ({
  events: (event: RunEvent) => {
    if (event.type === 'phase.started' && event.phase === 'verify') void write(simulation.beside(), 30).then(then)
  },
})
