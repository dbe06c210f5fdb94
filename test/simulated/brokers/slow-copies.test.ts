// Replicas of terabytes: a broker that is back needs hours until they are in sync, and an operator's own reassignment
// is still under way when kdr begins.

import { describe, expect, it } from 'vitest'
import { terminateSimNode } from '../../../src/adapters/simulated/lifecycle.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { classifyFailure } from '../../../src/judgement/brokers/classify-failure.ts'
import { known } from '../../../src/model/known.ts'
import { STANDARD_ASPECTS } from '../../../src/model/survey.ts'
import type { KafkaReader } from '../../../src/ports/kafka.ts'
import { createSurveyTaker } from '../../../src/survey/observe.ts'
import { hours, minutes, seconds } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { multiBrokerRunbook, singleBrokerRunbook } from '../../helpers/runbooks.ts'
import { getDisasters } from '../disasters.ts'
import { composeRun, listViolations, openSimulation } from '../harness.ts'
import type { Simulation } from '../simulation.ts'

const ORDERS = { name: 'orders', partitions: 3, configs: { 'min.insync.replicas': '2' } }
const PACE = { poll: minutes(2), heartbeat: minutes(10) }

/**
 * The simulation copies a log in one go at the end of its time: here a replica also says how far it would be by then.
 */
const copying = (simulation: Simulation, perHour: number): Simulation['ports'] => {
  const { kafka, clock } = simulation.ports
  const start = clock.monotonic()
  const offsets: KafkaReader['offsets'] = async (question, partitions, signal) => {
    const answers = await kafka.offsets(question, partitions, signal)
    if (question.kind !== 'local-end') return answers
    const copied = BigInt(Math.floor(((clock.monotonic() - start) / hours(1)) * perHour))
    return answers.map((answer) => ({ ...answer, offset: known(copied, 'so far') }))
  }
  return { ...simulation.ports, kafka: { ...kafka, offsets } }
}

const composed = (simulation: Simulation, perHour: number, given: Parameters<typeof composeRun>[1]) => {
  const ports = copying(simulation, perHour)
  const observe = createSurveyTaker(ports, {
    endpoints: simulation.endpoints,
    zookeeper: simulation.zookeeperServers,
    deadline: seconds(6),
  })
  return composeRun(simulation, { ...given, observe, pace: PACE })
}

const write = async (simulation: Simulation, count: number): Promise<void> => {
  for (let at = 0; at < count; at += 1)
    for (const partition of [0, 1, 2])
      await simulation.write.kafka.append(
        { topic: 'orders', partition },
        [{ key: null, value: Buffer.from(`${partition} ${at}`) }],
        NO_ABORT,
      )
}

describe('a broker whose replicas take five hours to copy', () => {
  const run = async (perHour: number) => {
    const simulation = openSimulation({ topics: [ORDERS], faults: { slowCatchUp: { by: hours(5), times: 3 } } })
    await simulation.faults.inject('kill-broker', { broker: 2 }, NO_ABORT)
    await simulation.clock.sleep(seconds(30))
    await write(simulation, 100)
    const { deps, events } = composed(simulation, perHour, { scenario: singleBrokerRunbook })
    return { simulation, events, result: await executeRun(deps) }
  }

  it('is waited for as long as the copying makes progress', async () => {
    const { simulation, result } = await run(18)
    expect(result, result.why).toMatchObject({ outcome: 'recovered', rpoRecords: 0 })
    expect(result.rtoSeconds).toBeGreaterThan(hours(5) / 1000)
    expect(listViolations(simulation)).toEqual([])
  })

  it('is reported as slower than the producers if its lag grows', async () => {
    const simulation = openSimulation({ topics: [ORDERS], faults: { slowCatchUp: { by: hours(5), times: 3 } } })
    await simulation.faults.inject('kill-broker', { broker: 2 }, NO_ABORT)
    await simulation.clock.sleep(seconds(30))
    await write(simulation, 20)
    const { deps, events } = composed(simulation, 30, { scenario: singleBrokerRunbook })
    const observe: typeof deps.observe = (...args) => write(simulation, 2).then(() => deps.observe(...args))
    const result = await executeRun({ ...deps, observe })
    const finding = 'broker 2 copies more slowly than the producers write'
    expect(events.some((event) => event.type === 'step.progress' && event.detail.includes(finding))).toBe(true)
    expect(result.why).toContain(finding)
    expect(result.why).not.toContain('no progress')
  })

  it('is given up after five minutes in which nothing was copied', async () => {
    const { result } = await run(0)
    expect(result).toMatchObject({
      exit: 'failed',
      why: expect.stringMatching(/no progress for 5 min.*Every replica that lags is on broker 2/),
    })
    expect(result.hint?.includes('check the network between broker 2')).toBe(true)
  })
})

describe.each(['zookeeper', 'kraft'] as const)(
  'a %s broker that loads its logs for 40 min after a clean stop',
  (mode) => {
    const diagnoseAfter = async (lines: readonly string[], silence: number) => {
      const simulation = openSimulation({ mode, topics: [ORDERS], faults: { slowStart: { by: hours(1) } } })
      const { state, clock } = simulation
      const node = state.broker(2)!
      terminateSimNode(state, node)
      await clock.sleep(minutes(1))
      getDisasters(simulation).revive(node.name)
      await clock.sleep(minutes(40))
      node.log.push(
        ...lines.map((line) => `[${new Date(clock.now()).toISOString()}] INFO ${line} (kafka.log.LogManager)`),
      )
      await clock.sleep(silence)
      return classifyFailure(await composeRun(simulation).deps.observe(STANDARD_ASPECTS, null, NO_ABORT), 2)
    }
    const counted = [11, 16].map(
      (count) =>
        `Completed load of Log(dir=/data/${'t'.repeat(400)}-0) with 1 segments in 8ms (${count}/60 completed in /data)`,
    )
    const loaded = [...counted, 'Loaded 60 logs in 2400000ms']

    it('is left running while it counts them up', async () => {
      expect(await diagnoseAfter(['error DUPLICATE_BROKER_REGISTRATION', ...counted], seconds(5))).toMatchObject({
        restart: 'wait',
        because: expect.stringContaining('16/60'),
      })
    })

    it('then has the usual time to register', async () => {
      expect(await diagnoseAfter(loaded, minutes(1))).toMatchObject({ restart: 'wait' })
      expect(await diagnoseAfter(loaded, minutes(3))).toMatchObject({ restart: 'yes' })
    })
  },
)

it.each([
  ['single-broker', singleBrokerRunbook],
  ['multi-broker', multiBrokerRunbook],
])('%s gives up on a broker that loads the same logs again and again', async (_, scenario) => {
  const simulation = openSimulation({ topics: [ORDERS], faults: { slowStart: { by: hours(2), times: 1 } } })
  const { state, clock, faults } = simulation
  await faults.inject(scenario === singleBrokerRunbook ? 'kill-broker' : 'kill-two', {}, NO_ABORT)
  await clock.sleep(seconds(30))
  state.hooks.hangs = (call) => {
    const first = simulation.world.effects.find(({ by, what }) => by === 'kdr' && what === 'start')
    const node = [1, 2, 3].map((id) => state.broker(id)).find((each) => each?.name === first?.target)
    const count = Math.floor(clock.now() / minutes(2)) % 3
    const line = `Completed load of Log(dir=/data/orders-0) with 1 segments in 8ms (${count}/60 completed in /data)`
    if (call === 'platform.members') node?.log.push(`[${new Date(clock.now()).toISOString()}] INFO ${line}`)
    return false
  }
  const { why } = await executeRun(composeRun(simulation, { scenario, pace: PACE }).deps)
  expect(why).toContain('/60 completed')
  expect(state.time.now()).toBeLessThan(hours(1))
})

describe('a reassignment that the operator has started', () => {
  /** As kafka-reassign-partitions --throttle does for partition 0. */
  const throttle = async ({ write: { kafka } }: Simulation, rate: string) => {
    const replicas = {
      'leader.replication.throttled.replicas': '0:1,0:2,0:4',
      'follower.replication.throttled.replicas': '0:5',
    }
    await kafka.alterConfigs({ type: 'topic', name: 'orders' }, replicas, NO_ABORT)
    const rates = { 'leader.replication.throttled.rate': rate, 'follower.replication.throttled.rate': rate }
    for (const name of ['1', '2', '4', '5']) await kafka.alterConfigs({ type: 'broker', name }, rates, NO_ABORT)
  }

  /** Broker 4 is lost, and the operator has started to move one partition `to` other brokers. */
  const moving = async (to: readonly number[], rate?: string) => {
    const orders = {
      ...ORDERS,
      assignments: [
        [1, 2, 4],
        [2, 3, 4],
        [3, 1, 2],
      ],
    }
    const simulation = openSimulation({
      brokers: 5,
      topics: [orders],
      faults: { slowCatchUp: { by: minutes(40), times: 1 } },
    })
    await write(simulation, 3)
    await simulation.write.kafka.reassign([{ topic: 'orders', partition: 0, replicas: to }], NO_ABORT)
    if (rate !== undefined) await throttle(simulation, rate)
    await simulation.faults.inject('wipe-broker', { broker: 4 }, NO_ABORT)
    await simulation.clock.sleep(seconds(30))
    const { deps, events } = composed(simulation, 18, { scenario: multiBrokerRunbook, gone: [4] })
    const result = await executeRun(deps)
    const steps = events.flatMap((event) =>
      event.type === 'step.settled' || event.type === 'step.nothing' ? [`${event.type} ${event.step}`] : [],
    )
    return { simulation, result, steps, replicas: simulation.world.partitions().map(({ replicas }) => replicas.join()) }
  }

  it('is left running and waited for if it moves a replica off the lost broker', async () => {
    const { simulation, result, steps, replicas } = await moving([1, 2, 5])
    expect(result, result.why).toMatchObject({ outcome: 'recovered', rpoRecords: 0 })
    expect(steps).toEqual(expect.arrayContaining(['step.nothing cancel-moves', 'step.settled move-replicas']))
    expect(replicas[0]).toBe('1,2,5')
    expect(replicas.some((ids) => ids.includes('4'))).toBe(false)
    expect(listViolations(simulation)).toEqual([])
  })

  it('loses its throttle when it is cancelled, before kdr moves replicas itself', async () => {
    const { simulation, result, steps } = await moving([4, 2, 5], '20000000')
    expect(result, result.why).toMatchObject({ outcome: 'recovered' })
    expect(steps.join()).toMatch(/settled cancel-moves,step.settled lift-cancelled-throttle.*settled move-replicas/)
    const { observe } = composeRun(simulation).deps
    const { throttles } = await observe(['brokers', 'partitions', 'throttles'], null, NO_ABORT)
    expect(throttles).toMatchObject({ known: true, value: [] })
  })

  it('is cancelled if it waits for the lost broker', async () => {
    const { result, steps, replicas } = await moving([4, 2, 5])
    expect(result, result.why).toMatchObject({ outcome: 'recovered' })
    expect(steps).toContain('step.settled cancel-moves')
    expect(replicas.some((ids) => ids.includes('4'))).toBe(false)
  })
})
