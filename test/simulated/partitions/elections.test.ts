// Elections that depend on settings: unclean election that only the controllers have, and eligible leader replicas that
// a change of min.insync.replicas has erased.
import { describe, expect, it } from 'vitest'
import { createSimTopic } from '../../../src/adapters/simulated/controller.ts'
import { emptySimDisk } from '../../../src/adapters/simulated/disks.ts'
import type { SimNode } from '../../../src/adapters/simulated/state.ts'
import { createGrantApprover } from '../../../src/engine/approval.ts'
import type { RunEvent } from '../../../src/engine/events.ts'
import { rehearse } from '../../../src/engine/rehearsal.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { spellCommands } from '../../../src/model/advice.ts'
import { MIN_ISR_KEY, UNCLEAN_ELECTION_KEY } from '../../../src/model/partitions.ts'
import { resolveScenario } from '../../../src/operations/recover/options.ts'
import { loadRunbook } from '../../../src/scenarios/shared/scenario.ts'
import { seconds } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { getDisasters } from '../disasters.ts'
import { diagnoseNow } from '../follow-next.ts'
import { composeRun, openSimulation } from '../harness.ts'
import type { Simulation, SimulationOptions } from '../simulation.ts'

const PAY = { topic: 'pay', partition: 0 }
const UNCLEAN_ON = { [UNCLEAN_ELECTION_KEY]: 'true' }

const getBroker = ({ state }: Simulation, id: number) => state.broker(id) as SimNode
const getPay = ({ state }: Simulation) => state.partition(PAY.topic, PAY.partition)

const append = (simulation: Simulation) =>
  simulation.write.kafka.append(PAY, [{ key: null, value: Buffer.from('paid') }], NO_ABORT)

const kill = async (simulation: Simulation, id: number): Promise<void> => {
  getDisasters(simulation).cutPower([getBroker(simulation, id).name])
  await simulation.clock.sleep(seconds(15))
}

const revive = async (simulation: Simulation, ...ids: number[]): Promise<void> => {
  for (const id of ids) getDisasters(simulation).revive(getBroker(simulation, id).name)
  await simulation.clock.sleep(seconds(30))
}

/** `pay` has no leader. Broker 2 is its first replica and has one record; broker 3 has both. */
const openOutage = async (options: Partial<SimulationOptions> = {}): Promise<Simulation> => {
  const simulation = openSimulation({ mode: 'kraft', partitions: 1, ...options })
  createSimTopic(simulation.state, { name: PAY.topic, assignments: [[2, 3]], configs: { [MIN_ISR_KEY]: '1' } })
  for (const id of [2, 3]) {
    await append(simulation)
    await kill(simulation, id)
  }
  return simulation
}

const compose = async (simulation: Simulation, scenario: string, acceptLoss: string[] = [], given = {}) => {
  const allow = ['restart', 'change', ...(acceptLoss.length > 0 ? (['lose-data'] as const) : [])] as const
  return composeRun(simulation.beside(), {
    scenario: await loadRunbook(resolveScenario(scenario)),
    approver: createGrantApprover({ allow, confirm: 'simulated', acceptLoss }, 'simulated'),
    pace: { poll: seconds(5), heartbeat: seconds(60) },
    ...given,
  })
}

const recover = async (...args: Parameters<typeof compose>) => {
  const { deps, events } = await compose(...args)
  return { ...(await executeRun(deps)), events, text: JSON.stringify(events) }
}

const findLoss = (events: readonly RunEvent[]) => events.findLast((each) => each.type === 'run.finished')?.verdict?.loss

describe('unclean election that only the electing nodes have', () => {
  it.each([
    ['kraft', (simulation: Simulation) => simulation.state.ensemble.nodes.slice(-1)],
    ['zookeeper', (simulation: Simulation) => [getBroker(simulation, 3)]],
  ] as const)(
    'is switched off before a stale replica starts, if one node of a %s cluster has it',
    async (mode, pick) => {
      const simulation = await openOutage({ mode })
      simulation.state.hooks.nodeFiles = Object.fromEntries(pick(simulation).map(({ name }) => [name, UNCLEAN_ON]))
      const { text } = await recover(simulation, 'multi-broker')
      expect(simulation.state.topics.get(PAY.topic)?.configs.get(UNCLEAN_ELECTION_KEY)).toBe('false')
      expect(text).toContain(
        `to allow it again: kafka-configs --alter --topic TOPIC --add-config ${UNCLEAN_ELECTION_KEY}=true`,
      )
    },
  )

  it('is read from controllers whose files kdr cannot see, and the partition waits for its last leader', async () => {
    const simulation = await openOutage({ faults: { unseenFiles: true } })
    simulation.state.hooks.nodeFiles = Object.fromEntries(
      simulation.state.ensemble.nodes.map(({ name }) => [name, UNCLEAN_ON]),
    )
    getDisasters(simulation).ail(getBroker(simulation, 3).name, 'read-only')
    const { text } = await recover(simulation, 'multi-broker')
    expect([getBroker(simulation, 2).state, getPay(simulation)?.leader]).toEqual(['running', -1])
    expect(text).toMatch(/(\d+) of \d+ partitions have their leader and every live replica in sync, 1 without a leader/)
    expect(text).not.toMatch(/\b(\d+) of \1 partitions have their leader and every live replica in sync, 1 without/)
  })

  it('is ignored in the files of KRaft brokers, which elect no leader', async () => {
    const simulation = await openOutage()
    simulation.state.hooks.nodeFiles = Object.fromEntries(
      simulation.state.brokers.map(({ name }) => [name, UNCLEAN_ON]),
    )
    expect(await recover(simulation, 'multi-broker')).toMatchObject({ exit: 'ok' })
    expect(simulation.state.topics.get(PAY.topic)?.configs.has(UNCLEAN_ELECTION_KEY)).toBe(false)
  })
})

describe('a controller whose default for unclean election is unread', () => {
  const openUnread = () =>
    openOutage({ faults: { unseenFiles: true, hang: [{ call: 'kafka.topicConfigsOnNode', probability: 1 }] } })

  it('stops no recovery that starts the last leader first, and leaves the loss at none', async () => {
    const { exit, events } = await recover(await openUnread(), 'multi-broker')
    expect([exit, findLoss(events)?.kind]).toEqual(['ok', 'none'])
  })

  it('holds back the start of a stale replica, and offers to force it', async () => {
    const simulation = await openUnread()
    getDisasters(simulation).ail(getBroker(simulation, 3).name, 'read-only')
    const { why, hint } = await recover(simulation, 'multi-broker')
    expect(getBroker(simulation, 2).state).toBe('stopped')
    expect(why).toContain('could not read the default of')
    expect(hint).toContain('--force=unclean-election')
  })
})

describe('a partition whose eligible leader replicas Kafka has erased', () => {
  const openErased = async (options: Partial<SimulationOptions> = {}): Promise<Simulation> => {
    const simulation = await openOutage(options)
    await simulation.write.kafka.alterConfigs({ type: 'broker', name: '' }, { [MIN_ISR_KEY]: '1' }, NO_ABORT)
    return simulation
  }

  it.each([
    ['partitions', [2, 3]],
    ['single-broker', [2]],
    ['single-broker', [3]],
    ['multi-broker', []],
  ])('gets the replica with every record as leader in the advised %s, with the brokers %j up', async (scenario, up) => {
    const simulation = await openErased()
    await revive(simulation, ...up)
    expect((await diagnoseNow(simulation)).next.slice(0, 2)).toEqual(['recover', scenario])

    const dryRun = await compose(simulation, scenario)
    expect(await rehearse(dryRun.deps)).toMatchObject({ exit: 'ok' })
    expect(JSON.stringify(dryRun.events)).toContain('elect broker 3 for pay-0')

    const { exit, events, text } = await recover(simulation, scenario)
    expect([exit, findLoss(events)?.kind, simulation.world.lost()]).toEqual(['ok', 'none', []])
    expect(getPay(simulation)).toMatchObject({ replicas: [2, 3], isr: [3, 2] })
    expect(text).toContain('pay-0: the log of broker 2 ends at 1 in epoch 0, broker 3 ends at 2 in epoch 1')
    expect(text).not.toMatch(/not in the last known ISR|last one in sync/)
  })

  it('is diagnosed with its cause', async () => {
    const simulation = await openErased()
    await revive(simulation, 2, 3)
    expect(spellCommands((await diagnoseNow(simulation)).because)).toMatch(/pay-0.*erased.*min\.insync\.replicas/)
  })

  it('gets no leader without an accepted loss if a disk was emptied, and the loss is never called none', async () => {
    const simulation = await openErased()
    emptySimDisk(simulation.state, getBroker(simulation, 3))
    getDisasters(simulation).format(getBroker(simulation, 3).name)
    expect((await recover(simulation, 'multi-broker')).text).toContain('--accept-loss pay:0')
    expect(getPay(simulation)?.leader).toBe(-1)

    const { events } = await recover(simulation, 'multi-broker', ['pay-0'])
    expect(getPay(simulation)?.leader).toBe(2)
    expect(findLoss(events)?.kind).not.toBe('none')
  })

  it('waits for a replica that cannot start, and names the way out', async () => {
    const simulation = await openErased()
    getDisasters(simulation).ail(getBroker(simulation, 3).name, 'read-only')
    const { why } = await recover(simulation, 'multi-broker')
    expect(why).toMatch(/pay-0: Kafka has erased its eligible leader replicas.*broker 3.*--gone/)
    expect(getPay(simulation)?.leader).toBe(-1)
  })
})

it('calls the last leader by that name after its crash, and ends early with the start that has failed', async () => {
  const simulation = openSimulation({ mode: 'kraft', brokers: 5, partitions: 1 })
  createSimTopic(simulation.state, { name: PAY.topic, assignments: [[5, 1, 2]], configs: { [MIN_ISR_KEY]: '2' } })
  await append(simulation)
  for (const id of [4, 1, 2, 5]) await kill(simulation, id)
  emptySimDisk(simulation.state, getBroker(simulation, 2))
  getDisasters(simulation).ail(getBroker(simulation, 4).name, 'read-only')

  // An unattended run foresees this loss. One that asks only at the election has made its starts by then.
  expect(await recover(simulation, 'multi-broker')).toMatchObject({ exit: 'approvalMissing' })
  const { ask } = createGrantApprover({ allow: ['restart', 'change'], confirm: null, acceptLoss: [] }, 'simulated')
  const { why, text } = await recover(simulation, 'multi-broker', [], { approver: { ask } })
  expect(text).toContain('broker 5 was the last leader, but Kafka no longer trusts it after its crash')
  expect(text).not.toContain('which is not in the last known ISR')
  expect(why).toMatch(/--allow lose-data.*A start has failed: kafka4/s)
})
