// Several brokers lost on clusters as people run them: all replicas crashed at once, brokers that nothing runs any
// more, and reassignments that wait for a broker which will not come back.

import { describe, expect, it } from 'vitest'
import { createDrillApprover } from '../../../src/engine/approval.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { KdrError } from '../../../src/errors.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { isSampled } from '../../helpers/repetitions.ts'
import { multiBrokerRunbook } from '../../helpers/runbooks.ts'
import { getDisasters } from '../disasters.ts'
import { composeRun, listViolations, openSimulation } from '../harness.ts'
import { protectedRunbook, saveState } from '../saved-states.ts'
import type { Simulation } from '../simulation.ts'

const ORDERS = { name: 'orders', partitions: 1, assignments: [[1, 2, 3]], configs: { 'min.insync.replicas': '2' } }

/**
 * Everything died at once; Kafka knows but the last leader of the one partition (LastKnownElr). `unflushed`: what that
 * lost with the power.
 */
const powerCut = async (unflushed: number, partitions = 1): Promise<Simulation> => {
  const ids = Array.from({ length: partitions }, (_, at) => at)
  const simulation = openSimulation({
    mode: 'kraft',
    topics: [{ ...ORDERS, partitions, assignments: ids.map(() => [1, 2, 3]) }],
  })
  for (const value of ['a', 'b', 'c'])
    for (const partition of ids)
      await simulation.write.kafka.append(
        { topic: 'orders', partition },
        [{ key: null, value: Buffer.from(value) }],
        NO_ABORT,
      )
  await saveState(simulation)
  for (const broker of [1, 2, 3]) await simulation.faults.inject('kill-broker', { broker }, NO_ABORT)
  await simulation.clock.sleep(30_000)
  for (const partition of simulation.world.partitions())
    Object.assign(partition, { leader: -1, isr: [], elr: [], lastKnownElr: [2] })
  for (const partition of ids) simulation.world.log(2, 'orders', partition).records.length -= unflushed
  return simulation
}

const run = async (simulation: Simulation, given: Parameters<typeof composeRun>[1] = {}) => {
  const { deps, events } = composeRun(simulation, { scenario: multiBrokerRunbook, ...given })
  const result = await executeRun(deps)
  const detail = (step: string) =>
    events.flatMap((event) => (event.type === 'step.settled' && event.step === step ? [event.detail] : [])).join('\n')
  const steps = events.flatMap((event) => (event.type === 'step.intent' ? [`${event.step} ${event.key}`] : []))
  return { result, detail, steps }
}

describe('the last known leader of a partition after a power cut', () => {
  it('is started without a loss prompt, and no loss is reported, if it has every record that any disk has', async () => {
    const simulation = await powerCut(0)
    const { result, detail } = await run(simulation)
    expect(result, result.why).toMatchObject({ outcome: 'recovered', rpoRecords: 0 })
    expect(detail('record-replicas')).toBe('read 3 disks, and compared the replicas of 1 partition')
    expect(detail('plan-starts')).toMatch(
      /broker 2: 1 partitions wait for this broker: it was the last leader of orders-0/,
    )
  })

  it('is named for three of many partitions in which it is behind, and the others are counted', async () => {
    const { detail } = await run(await powerCut(1, 8))
    expect(detail('record-replicas')).toMatch(
      /of 8 partitions(; orders-\d: broker 2 is behind[^;]*){3}; 5 more of this kind$/,
    )
  })

  it('is started only after another broker has been elected if its log lacks records that the other broker has', async () => {
    const simulation = await powerCut(1)
    const { result, detail, steps } = await run(simulation, { scenario: protectedRunbook })
    expect(detail('record-replicas')).toContain('orders-0: broker 2 is behind, and lacks 1 record of broker 1')
    expect(steps.some((step) => step.startsWith('elect-whole'))).toBe(true)
    expect(steps.findIndex((step) => step.startsWith('elect-whole'))).toBeLessThan(
      steps.findIndex((step) => step.startsWith('start-broker') && step.includes('2')),
    )
    expect(result.outcome, result.why).toBe('recovered')
    expect(simulation.world.lost()).toEqual([])
  })

  it('is started only if the operator accepts a loss when the disks cannot be read, and the loss is reported as unknown', async () => {
    const simulation = await powerCut(0)
    const { platform } = simulation.ports
    const unread = {
      ...platform,
      replicas: () => Promise.reject(new KdrError('no pod mounts it', { code: 'data-unreachable' })),
    }
    const ports = { ...simulation.ports, platform: unread }
    const refused = await run(simulation, { ports })
    expect(refused.detail('record-replicas')).toMatch(/^read no disk.*NOT READ: brokers 1, 2, 3 \(no pod mounts it\)/)
    expect(refused.result.why).toContain('kdr could not read them on its disk')
    const { result } = await run(simulation, { ports, approver: createDrillApprover(true), force: ['UNCLEAN'] })
    expect(result).toMatchObject({ rpoRecords: null, why: expect.stringContaining('orders-0') })
    expect(simulation.world.partitions().every(({ leader, isr }) => leader >= 0 && isr.length === 3)).toBe(true)
  })
})

it('copies one replica if no start order of the brokers keeps every record', async () => {
  const simulation = openSimulation({
    mode: 'kraft',
    topics: [{ ...ORDERS, partitions: 3, assignments: [1, 2, 3].map(() => [1, 2, 3]) }],
  })
  for (const partition of [0, 1, 2])
    for (const value of ['a', 'b', 'c'])
      await simulation.write.kafka.append(
        { topic: 'orders', partition },
        [{ key: null, value: Buffer.from(value) }],
        NO_ABORT,
      )
  await simulation.clock.sleep(1000)
  getDisasters(simulation).cutPower(['kafka1', 'kafka2', 'kafka3'])
  await simulation.clock.sleep(30_000)
  for (const [at, partition] of [...simulation.world.partitions()].entries()) {
    Object.assign(partition, { leader: -1, isr: [], elr: [], lastKnownElr: [at + 1] })
    simulation.world.log(at + 1, 'orders', at).records.length -= 1
  }
  const { result } = await run(simulation, { approver: createDrillApprover(true) })
  expect(simulation.world.lost(), result.why).toEqual([])
  expect(simulation.world.effects.filter(({ what }) => what === 'copy-replicas')).toHaveLength(1)
  expect(simulation.world.partitions().every(({ leader, isr }) => leader >= 0 && isr.length === 3)).toBe(true)
})

it.each<readonly [string, (clock: Simulation['clock']) => Promise<never>]>([
  ['is not mounted', () => Promise.reject(new Error('ENOENT: no such file or directory'))],
  ['hangs', (clock) => clock.sleep(3_600_000).then(() => Promise.reject(new Error('too late')))],
])('brings back the brokers, and reports the loss as unknown, if one disk %s', async (_, replicas) => {
  const simulation = await powerCut(0)
  const { platform } = simulation.ports
  const one = {
    ...platform,
    replicas: (...given: Parameters<typeof platform.replicas>) =>
      given[0] === 'kafka3' ? replicas(simulation.clock) : platform.replicas(...given),
  }
  const { result, detail } = await run(simulation, { ports: { ...simulation.ports, platform: one } })
  expect(detail('record-replicas'), result.why).toMatch(/NOT READ: broker 3/)
  expect(result.rpoRecords).toBeNull()
  expect(simulation.world.partitions().every(({ leader, isr }) => leader >= 0 && isr.length === 3)).toBe(true)
})

// CI plays the two longest of these tests in one mode each.
describe.each(['zookeeper', 'kraft'] as const)(
  'the recovery of a %s cluster with replicas on a broker that no longer exists',
  (mode) => {
    const old = { name: 'old', partitions: 1, assignments: [[1, 9, 2]], configs: { 'min.insync.replicas': '1' } }

    it('recovers the other brokers, and advises --gone for that broker', async () => {
      const simulation = openSimulation({ mode, topics: [ORDERS, old] })
      for (const broker of [2, 3]) await simulation.faults.inject('kill-broker', { broker }, NO_ABORT)
      const { result, detail } = await run(simulation)
      expect(result, result.why).toMatchObject({ outcome: 'recovered', rpoRecords: 0 })
      expect(detail('check-outage')).toContain('kdr recover multi-broker --gone 9')
      expect(listViolations(simulation)).toEqual([])
    })

    it.runIf(isSampled(mode === 'kraft'))(
      'moves the replicas of that broker with --gone, whether or not another broker is down',
      async () => {
        for (const dead of [[], [2]]) {
          const simulation = openSimulation({ mode, topics: [ORDERS, old] })
          for (const broker of dead) await simulation.faults.inject('kill-broker', { broker }, NO_ABORT)
          await simulation.clock.sleep(30_000)
          const { result } = await run(simulation, { gone: [9] })
          expect(result, result.why).toMatchObject({ outcome: 'recovered', rpoRecords: 0 })
          expect(simulation.world.partitions().some(({ replicas }) => replicas.includes(9))).toBe(false)
        }
      },
    )

    it.runIf(isSampled(mode === 'zookeeper'))(
      'moves the partitions that have other replicas off that broker, and then stops and names a topic whose only replica was there',
      async () => {
        const schemas = { name: '_schemas', partitions: 1, assignments: [[4]], configs: { 'min.insync.replicas': '1' } }
        const simulation = openSimulation({
          mode,
          brokers: 5,
          topics: [{ ...ORDERS, assignments: [[1, 2, 4]] }, schemas],
        })
        await simulation.faults.inject('wipe-broker', { broker: 4 }, NO_ABORT)
        await simulation.clock.sleep(30_000)
        const { result, steps } = await run(simulation, { gone: [4] })
        expect(result).toMatchObject({
          exit: 'stopped',
          why: expect.stringContaining('_schemas-0'),
          hint: expect.stringContaining('kdr does not start _schemas:0 empty'),
        })
        expect(simulation.world.partitions().map(({ replicas }) => replicas.includes(4))).toEqual([false, true])
        expect(steps.some((step) => step.startsWith('lift-throttle'))).toBe(true)
        await simulation.write.restore.deleteTopics(['_schemas'], NO_ABORT)
        const resumed = await executeRun(
          composeRun(simulation, { scenario: multiBrokerRunbook, gone: [4] }).deps,
          result.run,
        )
        expect(resumed, resumed.why).toMatchObject({
          exit: 'breached',
          rpoRecords: null,
          why: expect.stringContaining('_schemas-0'),
        })
      },
    )

    it('elects the preferred leaders of the other partitions before it stops because of a partition whose only replica is lost', async () => {
      const schemas = { name: '_schemas', partitions: 1, assignments: [[4]], configs: { 'min.insync.replicas': '1' } }
      const simulation = openSimulation({
        mode,
        brokers: 5,
        topics: [{ ...ORDERS, assignments: [[1, 2, 3]] }, schemas],
      })
      await simulation.faults.inject('wipe-broker', { broker: 4 }, NO_ABORT)
      await simulation.faults.inject('kill-broker', { broker: 1 }, NO_ABORT)
      await simulation.clock.sleep(30_000)
      const { result } = await run(simulation, { gone: [4] })
      expect(result).toMatchObject({ exit: 'stopped', why: expect.stringContaining('_schemas-0') })
      expect(simulation.world.partitions().map(({ leader }) => leader)).toEqual([1, -1])
    })

    it('refuses --gone for an unknown broker id, and lists the brokers', async () => {
      const { result } = await run(openSimulation({ mode }), { gone: [9] })
      expect(result).toMatchObject({
        exit: 'refused',
        why: expect.stringContaining('there is no broker 9: the brokers are 1, 2, 3'),
      })
    })

    it('gives a reassignment a new target instead of cancelling it, if only an added replica has the records', async () => {
      const simulation = openSimulation({
        mode,
        brokers: 5,
        topics: [{ ...ORDERS, assignments: [[4]], configs: { 'min.insync.replicas': '1' } }],
        faults: { slowCatchUp: { by: 60_000, times: 2 } },
      })
      const at = { topic: 'orders', partition: 0 }
      await simulation.write.kafka.append(at, [{ key: null, value: Buffer.from('a') }], NO_ABORT)
      await simulation.write.kafka.reassign([{ ...at, replicas: [2, 5] }], NO_ABORT)
      await simulation.faults.inject('kill-broker', { broker: 5 }, NO_ABORT)
      await simulation.clock.sleep(120_000)
      await simulation.faults.inject('kill-broker', { broker: 4 }, NO_ABORT)
      await simulation.clock.sleep(30_000)
      expect(simulation.world.partitions()).toMatchObject([{ leader: 2, replicas: [2, 5, 4] }])

      const { result, steps } = await run(simulation, { gone: [4, 5] })
      expect(result, result.why).toMatchObject({ outcome: 'recovered', rpoRecords: 0 })
      expect(steps.filter((step) => step.startsWith('cancel-moves'))).toEqual([])
      expect(simulation.world.partitions()).toMatchObject([{ leader: 2, replicas: [2, 1] }])
      expect([2, 1].map((broker) => simulation.world.log(broker, 'orders', 0).end)).toEqual([1, 1])
    })

    it('cancels a reassignment that waits for a broker that is named with --gone', async () => {
      const simulation = openSimulation({
        mode,
        brokers: 4,
        topics: [{ ...ORDERS, assignments: [[1, 2]], configs: { 'min.insync.replicas': '1' } }],
      })
      await simulation.write.kafka.reassign([{ topic: 'orders', partition: 0, replicas: [1, 4] }], NO_ABORT)
      await simulation.faults.inject('kill-broker', { broker: 4 }, NO_ABORT)
      await simulation.clock.sleep(30_000)
      const { result, steps } = await run(simulation, { gone: [4] })
      expect(result, result.why).toMatchObject({ outcome: 'recovered' })
      expect(steps.some((step) => step.startsWith('cancel-moves'))).toBe(true)
      expect(simulation.world.partitions().map(({ replicas }) => replicas)).toEqual([[1, 2]])
    })
  },
)
