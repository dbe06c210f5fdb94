// The multi-broker list in the simulated world: majorities lost in every way, both kinds of cluster.

import { describe, expect, it } from 'vitest'
import { createDrillApprover, createGrantApprover } from '../../../src/engine/approval.ts'
import { rehearse } from '../../../src/engine/rehearsal.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { mapKnown } from '../../../src/model/known.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { isSampled, sampleOrAll } from '../../helpers/repetitions.ts'
import { multiBrokerRunbook } from '../../helpers/runbooks.ts'
import { composeRun, listViolations, makeGrantApprover, openSimulation } from '../harness.ts'
import type { MisbehaviourOptions } from '../misbehaviour.ts'
import { runDrill } from '../operations.ts'
import { protectedRunbook, saveState } from '../saved-states.ts'
import { openStaggeredOutage } from '../staggered-outage.ts'

const PAIRS = { name: 'pairs', partitions: 3, replicationFactor: 2, configs: { 'min.insync.replicas': '1' } }
const ORDERS = { name: 'orders', partitions: 3, configs: { 'min.insync.replicas': '2' } }
const MODES = ['zookeeper', 'kraft'] as const

// CI plays a test in one mode if the mode does not decide its result, or if every-scenario.test.ts has it in both.
describe.each(MODES)('the recovery of several brokers in a %s cluster', (mode) => {
  it.runIf(isSampled(mode === 'kraft'))(
    'diagnoses and recovers two killed brokers under load, without losing an acknowledged record',
    async () => {
      const simulation = openSimulation({ mode })
      const { deps } = composeRun(simulation, { scenario: multiBrokerRunbook })
      const report = await runDrill({
        deps,
        faults: simulation.faults,
        fault: 'kill-two',
        kafka: mode,
        onPhase: () => {},
        before: [],
      })
      expect(report.problems).toEqual([])
      expect(report).toMatchObject({
        outcome: 'recovered',
        ledger: { lost: 0 },
        diagnosis: { expected: 'multi-broker', got: 'multi-broker' },
      })
      expect(listViolations(simulation)).toEqual([])
      expect(simulation.world.effects.filter(({ by, what }) => by === 'kdr' && what === 'stop')).toEqual([])
    },
  )

  it.each((['kill-two', 'isr-apart'] as const).filter((_, at) => isSampled(MODES[at] === mode)))(
    'ends with advice for a broker that keeps crashing after the fault %s',
    async (fault) => {
      const simulation = openSimulation({ mode, topics: fault === 'kill-two' ? [ORDERS] : [ORDERS, PAIRS] })
      const broken = (await simulation.faults.inject(fault, {}, NO_ABORT)).at(-1)
      const { deps } = composeRun(simulation, { scenario: multiBrokerRunbook })
      const repair = {
        cause: 'memory',
        because: 'OOMKilled',
        advice: 'raise its limit',
        command: 'kubectl set',
      } as const
      const observe: typeof deps.observe = async (...asked) => {
        const now = await deps.observe(...asked)
        const members = mapKnown(now.members, (all) =>
          all.map((node) => (node.name === broken ? { ...node, repair } : node)),
        )
        return { ...now, members }
      }
      expect(await executeRun({ ...deps, observe })).toMatchObject({ hint: 'raise its limit: kubectl set' })
    },
  )

  it('reaches the last step in a dry run, and changes nothing', async () => {
    const simulation = openSimulation({ mode })
    await simulation.faults.inject('kill-two', {}, NO_ABORT)
    const before = simulation.world.effects.length
    const { deps, events } = composeRun(simulation, { scenario: multiBrokerRunbook })
    const result = await rehearse(deps)
    expect(result).toMatchObject({ outcome: 'unverified', exit: 'ok' })
    expect(events.filter((event) => event.type === 'step.started').at(-1)).toMatchObject({ step: 'check-backups' })
    expect(simulation.world.effects.slice(before).filter(({ by }) => by === 'kdr')).toEqual([])
  })

  it.runIf(isSampled(mode === 'kraft'))(
    'runs unattended with the required --allow flags, and changes nothing without them',
    async () => {
      const simulation = openSimulation({ mode })
      await simulation.faults.inject('kill-two', {}, NO_ABORT)
      const none = await executeRun(
        composeRun(simulation, { scenario: multiBrokerRunbook, approver: makeGrantApprover('simulated') }).deps,
      )
      expect(none).toMatchObject({ exit: 'approvalMissing', why: expect.stringContaining('--allow') })
      expect(simulation.world.effects.filter(({ by }) => by === 'kdr')).toEqual([])
      expect(
        await executeRun(
          composeRun(simulation, {
            scenario: multiBrokerRunbook,
            approver: makeGrantApprover('simulated', 'restart', 'change'),
          }).deps,
        ),
      ).toMatchObject({ outcome: 'recovered' })
    },
  )

  const detail = (events: ReturnType<typeof composeRun>['events'], step: string) =>
    events.flatMap((event) => (event.type === 'step.settled' && event.step === step ? [event.detail] : []))[0] ?? ''

  it('starts brokers with different ISRs in a printed order that needs no unclean election', async () => {
    const simulation = openSimulation({ mode, topics: [ORDERS, PAIRS] })
    await simulation.faults.inject('isr-apart', {}, NO_ABORT)
    expect(simulation.world.partitions().filter(({ leader }) => leader < 0).length).toBeGreaterThan(2)
    const { deps, events } = composeRun(simulation, { scenario: multiBrokerRunbook })
    expect(await executeRun(deps)).toMatchObject({ outcome: 'recovered', rpoRecords: 0 })
    expect(detail(events, 'plan-starts')).toMatch(
      /1\. broker [23]: \d+ partitions wait for this broker.*2\. broker [23]: /,
    )
    expect(simulation.world.elections.filter(({ unclean }) => unclean)).toEqual([])
    expect(listViolations(simulation)).toEqual([])
  })

  const losing = (...names: readonly string[]) =>
    createGrantApprover(
      { allow: ['restart', 'change', 'stop', 'delete', 'lose-data'], confirm: 'simulated', acceptLoss: names },
      'simulated',
    )

  it('does not start the last in-sync broker on a blank disk, and asks to accept the loss of each partition by name', async () => {
    const simulation = openSimulation({ mode, topics: [ORDERS] })
    await simulation.faults.inject('lose-isr', {}, NO_ABORT)
    const result = await executeRun(
      composeRun(simulation, {
        scenario: multiBrokerRunbook,
        approver: makeGrantApprover('simulated', 'restart', 'change', 'stop'),
      }).deps,
    )
    expect(result).toMatchObject({
      exit: 'approvalMissing',
      why: expect.stringMatching(/lose-data.*--accept-loss orders:0/),
    })
    expect(simulation.world.effects.filter(({ by }) => by === 'kdr')).toEqual([])
    const drill = await executeRun(composeRun(simulation, { scenario: multiBrokerRunbook }).deps)
    expect(drill).toMatchObject({
      exit: 'stopped',
      why: expect.stringContaining('declined'),
    })
    expect(simulation.world.elections.filter(({ unclean }) => unclean)).toEqual([])
    expect(
      simulation.world.effects.filter(
        ({ by, what, target }) => by === 'kdr' && what === 'start' && target === 'kafka3',
      ),
    ).toEqual([])
  })

  it("loses no record that two brokers had acknowledged when the operator accepts losing the last in-sync replica's disk", async () => {
    const simulation = openSimulation({ mode, topics: [ORDERS] })
    await simulation.write.kafka.append(
      { topic: 'orders', partition: 1 },
      [{ key: null, value: Buffer.from('one') }],
      NO_ABORT,
    )
    await saveState(simulation)
    await simulation.faults.inject('lose-isr', {}, NO_ABORT)
    const { deps } = composeRun(simulation, {
      scenario: protectedRunbook,
      approver: losing('orders-0', 'orders-1', 'orders-2'),
    })
    const result = await executeRun(deps)
    expect(result, result.why).toMatchObject({ outcome: 'recovered', rpoRecords: 0 })
    expect(simulation.world.lost()).toEqual([])
    expect(simulation.world.partitions().every(({ isr, replicas }) => isr.length === replicas.length)).toBe(true)
  })

  it.each(sampleOrAll([mode === 'kraft' ? 2 : 1], [1, 2, 3]))(
    'loses no acknowledged record in a drill that wipes the last in-sync broker, with seed %i',
    async (seed) => {
      const simulation = openSimulation({ mode, seed })
      const { deps } = composeRun(simulation, { scenario: multiBrokerRunbook, approver: createDrillApprover(true) })
      const report = await runDrill({
        deps,
        faults: simulation.faults,
        fault: 'lose-isr',
        kafka: mode,
        onPhase: () => {},
        before: [],
      })
      expect(report.problems).toEqual([])
      expect(report).toMatchObject({ outcome: 'recovered', ledger: { lost: 0, unread: {} } })
      expect(report.lossAccepted.length).toBeGreaterThan(0)
      expect(simulation.world.elections.some(({ unclean }) => unclean)).toBe(true)
    },
  )

  it('elects the replica with the most records, even if the controller would take another, and restores the replica order', async () => {
    const { simulation, last } = await openStaggeredOutage(mode)
    const { deps } = composeRun(simulation, {
      scenario: multiBrokerRunbook,
      approver: losing('events-0', 'events-1', 'events-2'),
    })
    const result = await executeRun(deps)
    // There is no limit for the records that were only on the lost disk: the message says so, and gives the known
    // minimum.
    expect(result).toMatchObject({
      outcome: 'unverified',
      why: expect.stringContaining('at least 0 acknowledged records, possibly more'),
    })
    expect(result.gates.filter(({ effect }) => effect === 'lose-data')).toMatchObject([
      { challenge: 'accept an unknown loss', requires: { acceptLoss: ['events-0', 'events-1', 'events-2'] } },
    ])
    expect(simulation.world.elections.filter(({ unclean }) => unclean).map(({ leader }) => leader)).toEqual([2, 2, 2])
    expect(simulation.world.partitions().map(({ replicas }) => replicas.join())).toEqual(['1,2,3', '2,3,1', '3,1,2'])
    const values = simulation.world.lost().map(({ value }) => value?.toString())
    expect(new Set(values)).toEqual(new Set([last]))
  })

  it('elects leaders where it can, and stops at a partition whose records are only on the intact disk of a stopped broker', async () => {
    const simulation = openSimulation({ mode, topics: [PAIRS] })
    await simulation.faults.inject('kill-broker', { broker: 1 }, NO_ABORT)
    await simulation.clock.sleep(15_000)
    await Promise.all([
      simulation.faults.inject('wipe-broker', { broker: 3 }, NO_ABORT),
      simulation.faults.inject('kill-broker', { broker: 2 }, NO_ABORT),
    ])
    await simulation.clock.sleep(15_000)
    await simulation.write.platform.start({ name: 'kafka1', uid: null }, NO_ABORT)
    await simulation.clock.sleep(15_000)
    const { deps, events } = composeRun(simulation, {
      scenario: multiBrokerRunbook,
      gone: [2],
      approver: losing('pairs-0', 'pairs-1', 'pairs-2'),
    })
    expect(await executeRun(deps)).toMatchObject({
      exit: 'stopped',
      why: expect.stringMatching(/pairs-0: only broker 2 .* may lead this partition without loss/),
    })
    expect(detail(events, 'judge-leaderless')).toMatch(
      /pairs-2: all brokers of the last known ISR \(3\).*no broker may be elected for pairs-0/,
    )
    expect(
      simulation.world.elections
        .filter(({ unclean }) => unclean)
        .map(({ topic, partition }) => `${topic}-${partition}`),
    ).toEqual(['pairs-2'])
  })

  it.runIf(isSampled(mode === 'zookeeper'))(
    'moves the replicas of a broker that is named with --gone, and removes the throttle',
    async () => {
      const simulation = openSimulation({ mode, brokers: 5, topics: [{ ...ORDERS, partitions: 10 }] })
      await simulation.faults.inject('kill-two', {}, NO_ABORT)
      const { deps, events } = composeRun(simulation, { scenario: multiBrokerRunbook, gone: [5] })
      const result = await executeRun(deps)
      expect(result, result.why).toMatchObject({ outcome: 'recovered', rpoRecords: 0 })
      expect(
        simulation.world.partitions().every(({ isr, replicas }) => isr.length === 3 && !replicas.includes(5)),
      ).toBe(true)
      expect(detail(events, 'plan-moves')).toContain('→')
      expect(detail(events, 'lift-throttle')).toContain("kdr's throttles are removed")
      expect(listViolations(simulation)).toEqual([])
    },
  )

  it.runIf(isSampled(mode === 'kraft'))(
    'does not wait for replicas on a failed log directory of a running broker, and names that broker',
    async () => {
      const simulation = openSimulation({ mode, topics: [ORDERS], faults: { failedDir: { broker: 3 } } })
      await simulation.faults.inject('kill-two', { broker: 2 }, NO_ABORT)
      const start = simulation.clock.monotonic()
      const result = await executeRun(composeRun(simulation, { scenario: multiBrokerRunbook }).deps)
      expect(result).toMatchObject({
        outcome: 'failed',
        why: expect.stringMatching(/broker 3 lost its log directory .* \(KAFKA_STORAGE_ERROR\): repair/),
      })
      expect(simulation.clock.monotonic() - start).toBeLessThan(5 * 60_000)
      expect(simulation.world.partitions().every(({ isr }) => isr.includes(1) && isr.includes(2))).toBe(true)
    },
  )

  it('switches unclean election off before it starts a broker', async () => {
    const simulation = openSimulation({
      mode,
      topics: [ORDERS, { ...PAIRS, configs: { 'min.insync.replicas': '1', 'unclean.leader.election.enable': 'true' } }],
    })
    await simulation.faults.inject('kill-two', {}, NO_ABORT)
    await executeRun(composeRun(simulation, { scenario: multiBrokerRunbook }).deps)
    const mine = simulation.world.effects
      .filter(({ by }) => by === 'kdr')
      .map(({ what, target }) => `${what} ${target}`)
    expect(mine[0]).toBe('alter-configs pairs')
    expect(mine.filter((what) => what.startsWith('start'))).toHaveLength(2)
  })

  it('names the lost quorum as the cause, and changes no broker', async () => {
    const simulation = openSimulation({ mode })
    await simulation.faults.inject('kill-two', {}, NO_ABORT)
    await simulation.faults.inject(mode === 'zookeeper' ? 'stop-zookeeper' : 'stop-controllers', {}, NO_ABORT)
    const result = await executeRun(composeRun(simulation, { scenario: multiBrokerRunbook }).deps)
    expect(result).toMatchObject({
      exit: 'refused',
      why: expect.stringContaining(mode === 'kraft' ? 'controllers:' : 'zookeeper:'),
    })
    expect(simulation.world.effects.filter(({ by }) => by === 'kdr')).toEqual([])
  })

  it('refuses if no broker or only one is down, or if --gone names a running broker', async () => {
    const simulation = openSimulation({ mode })
    expect(await executeRun(composeRun(simulation, { scenario: multiBrokerRunbook }).deps)).toMatchObject({
      exit: 'refused',
      why: expect.stringContaining('no broker is down'),
    })
    await simulation.faults.inject('kill-broker', { broker: 2 }, NO_ABORT)
    expect(await executeRun(composeRun(simulation, { scenario: multiBrokerRunbook }).deps)).toMatchObject({
      exit: 'refused',
      hint: 'kdr recover single-broker --broker 2 --if-needed --cluster simulated',
    })
    await simulation.faults.inject('kill-broker', { broker: 3 }, NO_ABORT)
    expect(await executeRun(composeRun(simulation, { scenario: multiBrokerRunbook, gone: [1] }).deps)).toMatchObject({
      exit: 'refused',
      why: expect.stringContaining('not down'),
    })
    expect(simulation.world.effects.filter(({ by }) => by === 'kdr')).toEqual([])
  })

  it.runIf(isSampled(mode === 'zookeeper'))('fails for a hanging transaction, and names its repair', async () => {
    const simulation = openSimulation({ mode, faults: { hangingTransaction: { topic: 'orders', partition: 3 } } })
    await simulation.faults.inject('kill-two', {}, NO_ABORT)
    const { deps } = composeRun(simulation, { scenario: multiBrokerRunbook })
    expect(await executeRun(deps)).toMatchObject({
      exit: 'stopped',
      why: expect.stringContaining('producer 4711 hangs on orders-3 since offset 0'),
      hint: expect.stringContaining('kdr recover partitions'),
    })
  })
})

const nobodyLeft = async (mode: 'zookeeper' | 'kraft') => {
  const simulation = openSimulation({ mode })
  await simulation.faults.inject('kill-two', {}, NO_ABORT)
  await simulation.faults.inject('kill-broker', { broker: 1 }, NO_ABORT)
  const { deps, events } = composeRun(simulation, { scenario: multiBrokerRunbook })
  return {
    simulation,
    result: await executeRun(deps),
    plan: events.flatMap((event) =>
      event.type === 'step.settled' && event.step === 'plan-starts' ? [event.detail] : [],
    )[0],
  }
}

describe('the recovery of several brokers when all brokers are down', () => {
  it('starts the brokers in the order of the last known ISRs in ZooKeeper', async () => {
    const { simulation, result, plan } = await nobodyLeft('zookeeper')
    expect(result, result.why).toMatchObject({ outcome: 'recovered', rpoRecords: 0 })
    expect(plan).toContain('1. broker')
    expect(listViolations(simulation)).toEqual([])
  })

  it('starts the brokers in the order of the last known ISRs on the KRaft controllers', async () => {
    const { simulation, result, plan } = await nobodyLeft('kraft')
    expect(result, result.why).toMatchObject({ outcome: 'recovered', rpoRecords: 0 })
    expect(plan).toContain('1. broker 1: 11 partitions wait for this broker')
    expect(listViolations(simulation)).toEqual([])
  })

  const nobodyAndUnclean = async (mode: 'zookeeper' | 'kraft') => {
    const topics = [{ ...PAIRS, configs: { ...PAIRS.configs, 'unclean.leader.election.enable': 'true' } }, ORDERS]
    const simulation = openSimulation({ mode, topics })
    await simulation.faults.inject('isr-apart', {}, NO_ABORT)
    await simulation.faults.inject('kill-broker', { broker: 1 }, NO_ABORT)
    await simulation.clock.sleep(30_000)
    const before = simulation.world.elections.length
    const { deps, events } = composeRun(simulation, { scenario: multiBrokerRunbook })
    return {
      simulation,
      events,
      result: await executeRun(deps),
      elected: () => simulation.world.elections.slice(before),
    }
  }

  it('switches unclean election off on the controllers before any broker starts, and reports the loss as unknown', async () => {
    const { events, result, elected } = await nobodyAndUnclean('kraft')
    expect(result, result.why).toMatchObject({
      outcome: 'unverified',
      rpoRecords: null,
      why: expect.stringContaining('pairs'),
    })
    const steps = events.flatMap((event) => (event.type === 'step.intent' ? [event.step] : []))
    expect(steps.indexOf('disable-unclean')).toBeLessThan(steps.indexOf('start-broker'))
    expect(steps).toContain('disable-unclean')
    expect(elected().filter(({ unclean }) => unclean)).toEqual([])
  })

  /** ISRs apart by partition, unclean election set nowhere, and ZooKeeper alone to ask. */
  const apart = async (faults: MisbehaviourOptions, given: Parameters<typeof composeRun>[1] = {}) => {
    const simulation = openSimulation({
      mode: 'zookeeper',
      topics: [ORDERS, { ...PAIRS, replicationFactor: 3 }],
      faults,
    })
    for (const broker of [2, 3]) await simulation.faults.inject('kill-broker', { broker }, NO_ABORT)
    await simulation.clock.sleep(30_000)
    await simulation.faults.inject('kill-broker', { broker: 1 }, NO_ABORT)
    await simulation.clock.sleep(30_000)
    for (const at of simulation.world.partitions())
      if (at.topic.name === 'pairs') Object.assign(at, { isr: [(at.index % 3) + 1] })
    const before = simulation.world.elections.length
    const { deps, events } = composeRun(simulation, { scenario: multiBrokerRunbook, ...given })
    return { simulation, events, result: await executeRun(deps), elected: simulation.world.elections.slice(before) }
  }

  it("needs no unclean election although no broker is in every ISR, if every broker's configuration file leaves unclean election off", async () => {
    const { simulation, result, elected } = await apart({})
    expect(result, result.why).toMatchObject({ outcome: 'recovered', rpoRecords: 0 })
    expect(elected.filter(({ unclean }) => unclean)).toEqual([])
    expect(listViolations(simulation)).toEqual([])
  })

  it('starts no out-of-sync broker until the loss is accepted if it cannot read from the configuration files whether unclean election is on', async () => {
    const { simulation, result } = await apart({ unseenFiles: true })
    expect(result).toMatchObject({
      outcome: 'refused',
      why: expect.stringMatching(/^unclean-election refuses: .*cannot tell whether unclean election is on.*pairs-/),
    })
    expect(result.hint).toMatch(
      /the configuration file of every broker: a forced start then loses nothing; --force=unclean-election continues and may lose: pairs-/,
    )
    expect(simulation.world.effects.filter(({ by }) => by === 'kdr')).toEqual([])
    const untyped = await apart(
      { unseenFiles: true },
      { force: ['UNCLEAN'], approver: makeGrantApprover('simulated', 'restart', 'change', 'stop') },
    )
    expect(untyped.result).toMatchObject({
      exit: 'approvalMissing',
      why: expect.stringMatching(/--accept-loss pairs:/),
    })
    const grants = {
      allow: ['restart', 'change', 'lose-data'],
      confirm: 'simulated',
      acceptLoss: [0, 1, 2].map((at) => `pairs-${at}`),
    } as const
    const typed = await apart(
      { unseenFiles: true },
      { force: ['UNCLEAN'], approver: createGrantApprover(grants, 'simulated') },
    )
    expect(typed.result, typed.result.why).toMatchObject({ outcome: 'recovered', rpoRecords: 0 })
  })

  it('starts no broker while the KRaft controllers are down too', async () => {
    const simulation = openSimulation({ mode: 'kraft' })
    await simulation.faults.inject('kill-two', {}, NO_ABORT)
    await simulation.faults.inject('kill-broker', { broker: 1 }, NO_ABORT)
    await simulation.faults.inject('stop-controllers', {}, NO_ABORT)
    expect(await executeRun(composeRun(simulation, { scenario: multiBrokerRunbook }).deps)).toMatchObject({
      exit: 'refused',
      why: expect.stringContaining('controllers:'),
    })
    expect(simulation.world.effects.filter(({ by }) => by === 'kdr')).toEqual([])
  })
})
