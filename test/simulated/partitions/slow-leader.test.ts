// The repair of a broker that keeps answering slowly: its leaderships move away, and stay away.
import { describe, expect, it } from 'vitest'
import type { AskedGate } from '../../../src/engine/events.ts'
import type { Approver } from '../../../src/engine/interaction.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { spellCommands } from '../../../src/model/advice.ts'
import { formatPartition } from '../../../src/model/partitions.ts'
import { diagnoseAndAdvise } from '../../../src/operations/diagnose/advise.ts'
import type { KafkaReader } from '../../../src/ports/kafka.ts'
import { partitionsScenario } from '../../../src/scenarios/partitions/index.ts'
import { loadRunbook } from '../../../src/scenarios/shared/scenario.ts'
import { seconds } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { multiBrokerRunbook } from '../../helpers/runbooks.ts'
import { changeRows } from '../../helpers/survey.ts'
import { formatScreen } from '../diagnose-screen.ts'
import { composeRealRun, listViolations, makeGrantApprover, openSimulation } from '../harness.ts'
import { openPorts } from '../operations.ts'
import { recoverAlone } from '../recover-alone.ts'
import type { Simulation, SimulationOptions } from '../simulation.ts'
import { transcribeRun } from '../transcript.ts'

const partitionsRunbook = await loadRunbook(partitionsScenario)
const ORDERS = { name: 'orders', partitions: 6, configs: { 'min.insync.replicas': '2' } }
const STRICT = { name: 'strict', partitions: 3, configs: { 'min.insync.replicas': '3' } }

/**
 * A cluster whose brokers in `slow.brokers` need 4 s for a ping. With `slow.writes`, every test write needs 3 s. With
 * `slow.bursts`, test writes pass only in the first 300 ms of every 3 s.
 */
const openSlowCluster = (options: Partial<SimulationOptions> = {}) => {
  const simulation = openSimulation({ mode: 'kraft', registries: 0, topics: [ORDERS], ...options })
  const slow = { brokers: [2], writes: false, bursts: false }
  const compose = (given: Parameters<typeof composeRealRun>[1] = {}) => {
    const deps = composeRealRun(simulation.beside(), { mode: 'scripted', ...given })
    const { ports, write } = deps
    const ping: KafkaReader['ping'] = async (endpoints, signal) => {
      const pings = await ports.kafka.ping(endpoints, signal)
      if (pings.some(({ id }) => slow.brokers.includes(id ?? -1))) await ports.clock.sleep(seconds(4), signal)
      return pings
    }
    const produce: typeof write.probe.produce = async (...request) => {
      const phase = ports.clock.now() % seconds(3)
      if (slow.writes) await ports.clock.sleep(seconds(3))
      if (slow.bursts && phase > seconds(0.3)) await ports.clock.sleep(seconds(3) - phase)
      return write.probe.produce(...request)
    }
    const slowPorts = { ...ports, kafka: { ...ports.kafka, ping } }
    return { ...deps, ports: slowPorts, write: { ...write, probe: { ...write.probe, produce } } }
  }
  const diagnose = async () => {
    const ports = openPorts(compose())
    return diagnoseAndAdvise({ world: await ports.openWorld('read'), signal: NO_ABORT }, ports)
  }
  const repair = (given: Parameters<typeof compose>[0] = {}) =>
    compose({ scenario: partitionsRunbook, broker: 2, ...given })
  const recover = (approver: Approver) => {
    const { ports, write } = compose()
    return recoverAlone(simulation, { ports, write, approver }, undefined, diagnose)
  }
  return { simulation, slow, compose, diagnose, repair, recover }
}

const readRows = async ({ ports }: Simulation) => [...(await ports.kafka.metadata(NO_ABORT)).partitions.rows()]

/** The partitions that broker 2 leads, or that Kafka would give back to it. */
const listOfBroker2 = async (simulation: Simulation) =>
  (await readRows(simulation)).filter(({ leader, replicas }) => leader === 2 || replicas[0] === 2).map(formatPartition)

const recordQuestions = (approved = true) => {
  const gates: AskedGate[] = []
  const approver: Approver = {
    ask: async (gate) => {
      gates.push(gate)
      return { approved, by: 'operator', answer: approved ? 'y' : 'n' }
    },
  }
  return { gates, approver }
}

describe('kdr recover with a slow broker', () => {
  it.each(['kraft', 'zookeeper'] as const)(
    'moves its leaderships after one answer, and restarts nothing (%s)',
    async (mode) => {
      const { simulation, recover } = openSlowCluster({ mode })
      const { gates, approver } = recordQuestions()
      const { end, attempts, state } = await recover(approver)

      expect(attempts.map(({ request, exit }) => [request.scenario, request.broker, exit])).toEqual([
        ['partitions', 2, 'ok'],
      ])
      expect(gates.map(({ effect }) => effect)).toEqual(['change'])
      expect(gates[0]?.text.join(' ')).toContain("kdr's link to it may be at fault")
      expect(await listOfBroker2(simulation)).toEqual([])
      expect(listViolations(simulation)).toEqual([])
      expect([end, state.diagnosis.verdict, state.diagnosis.brokers]).toEqual(['by-hand', 'at-risk', [2]])
    },
  )

  it('changes nothing after a No', async () => {
    const { simulation, recover } = openSlowCluster()
    const before = await readRows(simulation)
    expect((await recover(recordQuestions(false).approver)).exit).toBe('declined')
    expect(await readRows(simulation)).toEqual(before)
  })

  it("needs --broker without a terminal, if kdr's own timing is the only evidence", async () => {
    const { simulation, repair } = openSlowCluster()
    const approver = makeGrantApprover(simulation.state.name, 'change')
    const refused = await executeRun(repair({ approver, ifNeeded: true })).catch((error) => error)
    expect(refused.exit).toBe('approvalMissing')
    expect(spellCommands(refused.hint)).toContain(
      'partitions without --if-needed, and with --non-interactive --broker 2',
    )
    expect(await listOfBroker2(simulation)).toHaveLength(2)

    expect((await executeRun(repair({ approver }))).exit).toBe('ok')
    expect(await listOfBroker2(simulation)).toEqual([])
  })

  it('needs only the grant if a leader has dropped the broker from an ISR', async () => {
    const { simulation, repair } = openSlowCluster()
    const deps = repair({ approver: makeGrantApprover(simulation.state.name, 'change'), ifNeeded: true })
    const observe: typeof deps.observe = async (...request) =>
      changeRows(await deps.observe(...request), (row) =>
        row.leader === 1 ? { ...row, isr: row.isr.filter((id) => id !== 2) } : row,
      )
    expect((await executeRun({ ...deps, observe })).exit).toBe('ok')
    expect(await listOfBroker2(simulation)).toEqual([])
  })

  it.each([
    ['is fast again', [], 'not slow any more'],
    ['is not the only slow one', [2, 3], 'one broker at most'],
  ])('moves nothing if the broker %s when the run begins', async (_, brokers, reason) => {
    const { simulation, slow, repair } = openSlowCluster()
    slow.brokers = brokers
    expect(await executeRun(repair({ ifNeeded: true }))).toMatchObject({
      exit: 'refused',
      why: expect.stringContaining(reason),
    })
    expect(await listOfBroker2(simulation)).toHaveLength(2)
  })

  it('leaves the partitions that need the broker for their min ISR, and does not offer its stop', async () => {
    const { simulation, repair, diagnose } = openSlowCluster({ topics: [ORDERS, STRICT] })
    expect(await executeRun(repair())).toMatchObject({ exit: 'backupIncomplete', verdict: { cause: 'slow-writes' } })
    expect(await listOfBroker2(simulation)).toEqual([expect.stringMatching(/^strict-/)])
    const { next, instead } = await diagnose()
    expect(next).toEqual([])
    expect(instead).toMatch(/strict-\d cannot move.*kdr would refuse its stop/)
  })

  it('says so if writes stay slow, and offers the stop of the broker', async () => {
    const { slow, repair, diagnose } = openSlowCluster()
    slow.bursts = true
    const { lines } = await transcribeRun(repair({ ifNeeded: true }))
    const screen = lines.join(' ').replace(/ +/g, ' ')
    expect(screen).toMatch(/NOT RECOVERED: some writes are still slow.*Next: .*kdr recover single-broker --broker 2/)
    expect(screen).not.toMatch(/and verified|met the target/)
    expect((await diagnose()).instead).toMatch(
      /still in the ISR of 6 partitions.*kdr recover single-broker --broker 2$/,
    )
  })

  it('stops the broker with the offered command, and leaves it stopped after a No to its start', async () => {
    const { simulation, slow, repair, compose } = openSlowCluster()
    slow.bursts = true
    expect((await executeRun(repair())).exit).toBe('backupIncomplete')

    const approver: Approver = {
      ask: async ({ effect }) =>
        effect === 'stop'
          ? { approved: true, by: 'operator', answer: 'kafka2' }
          : { approved: false, by: 'operator', answer: 'n' },
    }
    const stop = await executeRun(compose({ broker: 2, approver }))
    expect(stop).toMatchObject({ exit: 'stopped', hint: `kdr runs resume ${stop.run}` })
    await simulation.clock.sleep(seconds(60))
    expect((await readRows(simulation)).map(({ isr }) => isr.toSorted())).toEqual(Array(6).fill([1, 3]))
    expect(listViolations(simulation)).toEqual([])
  })

  it('prints the commands that give many leaderships back, but keeps them off the short screen of a diagnosis', async () => {
    const { repair, diagnose } = openSlowCluster({ topics: [{ ...ORDERS, partitions: 60 }] })
    expect((await transcribeRun(repair())).lines.join()).toContain('kafka-reassign-partitions')
    const view = await diagnose()
    expect((await formatScreen(view)).join()).not.toContain('kafka-reassign-partitions')
    expect((await formatScreen(view, true)).join()).toContain('kafka-reassign-partitions')
  })
})

describe('the leaderships of a slow broker', () => {
  it('are a left change with the old order, until the operator has given them back', async () => {
    const { simulation, slow, repair, diagnose } = openSlowCluster()
    const orders = (await readRows(simulation))
      .filter(({ leader }) => leader === 2)
      .map(({ topic, partition, replicas }) => ({ topic, partition, replicas }))
    await executeRun(repair())
    slow.brokers = []

    const { diagnosis, left } = await diagnose()
    expect(diagnosis.verdict).toBe('healthy')
    expect(left).toMatchObject([{ kind: 'moved-leaders', state: 'present', items: orders }])
    expect(left?.[0]?.commands).toEqual([
      expect.stringContaining('kafka-reassign-partitions'),
      expect.stringContaining('kafka-leader-election'),
    ])

    await simulation.write.kafka.reassign(orders, NO_ABORT)
    expect((await diagnose()).left).toEqual([])
  })

  it.each([
    ['stay away after its restart, if kdr has moved them', { isMoved: true, brokers: [], led: 0 }],
    ['stay away after its restart, while it is still slow', { isMoved: false, brokers: [2], led: 0 }],
    ['come back after its restart, if only the writes are slow', { isMoved: false, brokers: [], led: 2 }],
  ])('%s', async (_, { isMoved, brokers, led }) => {
    const { simulation, slow, repair, compose } = openSlowCluster()
    if (isMoved) await executeRun(repair())
    Object.assign(slow, { brokers, writes: true })
    expect((await executeRun(compose({ broker: 2 }))).exit).toBe('ok')
    expect((await readRows(simulation)).filter(({ leader }) => leader === 2)).toHaveLength(led)
  })

  it.each([
    ['stay away while it is still slow', [2], 1],
    ['come back once it is fast', [], 2],
  ])('%s, if a run elects early because a partition is lost', async (_, brokers, leader) => {
    const topics = [
      { name: 'single', partitions: 1, assignments: [[4]], configs: { 'min.insync.replicas': '1' } },
      { name: 'orders', partitions: 1, assignments: [[2, 1, 3]] },
    ]
    const { simulation, slow, compose } = openSlowCluster({ brokers: 4, topics })
    await simulation.faults.inject('kill-broker', { broker: 2 }, NO_ABORT)
    await simulation.faults.inject('kill-broker', { broker: 4 }, NO_ABORT)
    await simulation.clock.sleep(seconds(30))
    slow.brokers = brokers
    const { approver } = recordQuestions()
    const { why } = await executeRun(compose({ scenario: multiBrokerRunbook, gone: [4], approver }))
    expect(why).toContain('kdr sees data on the disk of broker 4')
    expect((await readRows(simulation)).find(({ topic }) => topic === 'orders')?.leader).toBe(leader)
  })
})
