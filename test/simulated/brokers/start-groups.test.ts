// Brokers that start together: which ones may, and what happens if the cluster does not follow the plan.
import { describe, expect, it } from 'vitest'
import { createDrillApprover } from '../../../src/engine/approval.ts'
import type { RunEvent } from '../../../src/engine/events.ts'
import type { Approver } from '../../../src/engine/interaction.ts'
import { hours, minutes, seconds } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { getDisasters } from '../disasters.ts'
import { listViolations } from '../harness.ts'
import { protectedRunbook, saveState } from '../saved-states.ts'
import type { Simulation, SimulationOptions } from '../simulation.ts'
import { killBrokers, openSlowCluster, recoverBrokers } from '../slow-starts.ts'

const listStarts = ({ world }: Simulation): readonly string[] =>
  world.effects.flatMap(({ by, what, target }) => (by === 'kdr' && what === 'start' ? [target] : []))

const findPlan = (events: readonly RunEvent[]) =>
  events.flatMap((event) =>
    event.type === 'step.preview' && event.step === 'plan-starts' ? [event.preview.sentence] : [],
  )[0]

describe.each(['zookeeper', 'kraft'] as const)('the starts of several brokers with %s', (mode) => {
  /** Six brokers, and a topic with records on these replicas. */
  const open = async (assignments: number[][], options: Partial<SimulationOptions> = {}) => {
    const topics = [
      { name: 'orders', partitions: assignments.length, assignments, configs: { 'min.insync.replicas': '2' } },
    ]
    const simulation = openSlowCluster({ mode, brokers: 6, topics, ...options })
    const records = Array.from({ length: 10 }, (_, at) => ({ key: null, value: Buffer.from(`${at}`) }))
    for (const partition of assignments.keys())
      await simulation.write.kafka.append({ topic: 'orders', partition }, records, NO_ABORT)
    await simulation.clock.sleep(seconds(10))
    return simulation
  }
  const openOutage = async (options: Partial<SimulationOptions> = {}) => {
    const simulation = await open(
      [
        [1, 2, 3],
        [1, 4, 5],
        [1, 5, 6],
      ],
      options,
    )
    await killBrokers(simulation, [2, 3, 4, 5, 6])
    return simulation
  }

  it.each([
    [{}, 2, 'start broker 2, then brokers 3, 4, 5, 6 together'],
    [{ maxStarts: 2 }, 3, 'start broker 2, then brokers 3, 4 together, then brokers 5, 6 together'],
    [{ maxStarts: 1 }, 5, 'start broker 2, then broker 3, then broker 4, then broker 5, then broker 6'],
  ])('with %j take as long as %i starts', async (options, groups, plan) => {
    const simulation = await openOutage()
    const { result, events } = await recoverBrokers(simulation, { options })
    expect(result.outcome, result.why).toBe('recovered')
    expect(findPlan(events)).toBe(plan)
    expect(Math.floor(Number(result.rtoSeconds) / 300)).toBe(groups)
    const keys = events.flatMap((event) => (event.type === 'step.started' ? [event.key] : []))
    expect(keys).toEqual(expect.arrayContaining(['start-broker[5]', 'await-rejoin[5]']))
  })

  it('continue after kdr is killed in the middle of a group, and none is repeated', async () => {
    const simulation = await openOutage()
    const events = (event: RunEvent) => {
      if (event.type === 'step.acted' && event.key === 'start-broker[4]') simulation.kill()
    }
    await recoverBrokers(simulation, { events }).catch(() => null)
    expect(listStarts(simulation)).toHaveLength(3)
    const next = simulation.reboot()
    const { result } = await recoverBrokers(next, { resume: next.store.list()[0]! })
    expect(result.outcome, result.why).toBe('recovered')
    expect(listStarts(next)).toHaveLength(5)
    expect(result.rtoSeconds).toBeLessThan(900)
  })

  it.each([2, 4])('go on if broker %i exits', async (broker) => {
    const simulation = await openOutage()
    getDisasters(simulation).spoil(`kafka${broker}`, true)
    const { result } = await recoverBrokers(simulation)
    expect(result.why).toContain(`not back yet: broker ${broker}:`)
    expect(simulation.world.registered()).toHaveLength(5)
  })

  it('go on if the first broker runs but never registers', async () => {
    const simulation = await openOutage({ faults: { slowStart: { by: hours(9), times: 1 } } })
    const { result } = await recoverBrokers(simulation)
    expect(result.why).toContain('not back yet: broker 2:')
    expect(simulation.world.registered()).toHaveLength(5)
    expect(simulation.state.time.now()).toBeLessThan(minutes(20))
  })

  it('hold up only the broker that lacks the records of one that never registers', async () => {
    const simulation = await open(
      [
        [2, 3],
        [1, 4, 5],
      ],
      { faults: { slowStart: { by: hours(9), times: 1 } } },
    )
    await killBrokers(simulation, [4, 5, 2])
    await killBrokers(simulation, [3])
    getDisasters(simulation).damageFolder('kafka3', { topic: 'orders', partition: 0 }, 'shortened')
    const { result } = await recoverBrokers(simulation)
    expect(result.why).toContain('broker 2 is still starting, and the order of the starts matters for orders-0')
    expect(listStarts(simulation)).toEqual(['kafka2', 'kafka4', 'kafka5'])
    expect(simulation.world.log(2, 'orders', 0).end).toBe(10)
    // kdr waits for broker 2 only once.
    expect(simulation.state.time.now()).toBeLessThan(minutes(20))
  })

  it('are refused if the leader that made their order irrelevant dies during the question', async () => {
    const faults = { slowStart: { by: minutes(10), probability: 1 }, hiddenDisks: [6] }
    const simulation = await open(
      [
        [6, 3, 4],
        [1, 2, 5],
      ],
      { faults },
    )
    await killBrokers(simulation, [2, 4])
    await killBrokers(simulation, [3])
    const { ask } = createDrillApprover()
    const approver: Approver = {
      ask: async (gate, signal) => {
        if (listStarts(simulation).length === 2) await killBrokers(simulation, [6])
        return ask(gate, signal)
      },
    }
    const { result } = await recoverBrokers(simulation, { approver })
    expect(result.why).toContain('the order of the starts matters for orders-0')
    expect(listStarts(simulation)).toEqual(['kafka2', 'kafka3'])
    expect(listViolations(simulation)).toEqual([])
  })

  it('need three surveys each in a group, and two of them follow the answer', async () => {
    const simulation = await openOutage()
    const log: string[] = []
    simulation.state.hooks.hangs = (call) => {
      if (call === 'platform.members') log.push('survey')
      return false
    }
    await recoverBrokers(simulation, {
      events: (event) => {
        if (event.type === 'gate.answered' || event.type === 'step.acted') log.push(`${event.type} ${event.key}`)
      },
    })
    const between = log.slice(log.indexOf('step.acted start-broker[4]') + 1, log.indexOf('step.acted start-broker[5]'))
    expect(between).toEqual(['survey', 'gate.answered start-broker[5]', 'survey', 'survey'])
  })

  /** The disks of these brokers are unmounted once the starts are planned. Each is mounted again at the task of its key. */
  const recoverWithUnmounted = (
    simulation: Simulation,
    mountAt: Readonly<Record<string, string | null>>,
    given: Parameters<typeof recoverBrokers>[1] = {},
  ) => {
    const { mount, unmount } = getDisasters(simulation)
    const events = (event: RunEvent) => {
      for (const [node, key] of Object.entries(mountAt))
        if (event.type === 'step.settled' && event.key === 'plan-starts') unmount(node)
        else if (event.type === 'step.started' && event.key === key) mount(node)
    }
    return recoverBrokers(simulation, { events, ...given })
  }
  /** Each of the brokers 2, 3 and 4 has the last replica in sync of a partition. */
  const openLastReplicas = async () => {
    const simulation = await open([2, 3, 4].map((broker) => [broker, 5, 6]))
    for (const brokers of [[5], [6], [2, 3, 4]]) await killBrokers(simulation, brokers)
    return simulation
  }

  it.each([
    [{ kafka3: null, kafka4: null }, 'brokers 3, 4 are', [2, 5, 6]],
    [{ kafka3: null, kafka4: 'await-rejoin[5]' }, 'broker 3 is', [2, 5, 6, 4]],
  ])('go on if a guard refuses %j, and the run then ends with the refusal', async (mountAt, left, started) => {
    const simulation = await openLastReplicas()
    const { result } = await recoverWithUnmounted(simulation, mountAt)
    expect(result).toMatchObject({
      exit: 'stopped',
      why: expect.stringMatching(`blank-disk refuses.*${left} NOT STARTED`),
    })
    expect(listStarts(simulation).toSorted()).toEqual(started.toSorted().map((id) => `kafka${id}`))
    expect(simulation.world.registered()).toHaveLength(started.length + 1)

    for (const [node, key] of Object.entries(mountAt)) if (key === null) getDisasters(simulation).mount(node)
    const resumed = await recoverBrokers(simulation, { resume: result.run })
    expect(resumed.result.outcome, resumed.result.why).toBe('recovered')
    expect(listStarts(simulation)).toHaveLength(5)
    expect(listViolations(simulation)).toEqual([])
  })

  it('hold up the broker that lacks the records of a refused one, until that one is back', async () => {
    const simulation = await open([[2, 3], [2, 4, 5], ...Array.from({ length: 3 }, () => [6, 4, 5])])
    await saveState(simulation)
    for (const broker of [4, 5, 6, 2, 3]) await killBrokers(simulation, [broker])
    getDisasters(simulation).damageFolder('kafka3', { topic: 'orders', partition: 0 }, 'shortened')
    const given = { scenario: protectedRunbook, options: { maxStarts: 1 } }
    const { result } = await recoverWithUnmounted(simulation, { kafka2: 'await-rejoin[4]' }, given)
    expect(result.outcome, result.why).toBe('recovered')
    expect(listStarts(simulation).slice(3)).toEqual(['kafka2', 'kafka3'])
    expect(simulation.world.log(3, 'orders', 0).end).toBe(10)
  })

  it.runIf(mode === 'kraft')('leave a voter out of the groups', async () => {
    const simulation = await open(
      [
        [1, 3, 4],
        [2, 5, 6],
        [4, 5],
      ],
      { combined: 3 },
    )
    await killBrokers(simulation, [3, 5, 6])
    await killBrokers(simulation, [4])
    const { events } = await recoverBrokers(simulation)
    expect(findPlan(events)).toBe('start broker 4, then brokers 5, 6 together, then broker 3')
  })
})
