// A quorum that came back empty with the old cluster id. It has a leader, and the brokers serve on from memory.
import { describe, expect, it } from 'vitest'
import type { Simulation } from '../../src/adapters/simulated/open.ts'
import { startRun } from '../../src/engine/runner.ts'
import { KdrError } from '../../src/errors.ts'
import { impactOf } from '../../src/judgement/diagnosis/impact.ts'
import { startGuards, stopGuards } from '../../src/judgement/guards/guards.ts'
import { checkHealth } from '../../src/judgement/health/health.ts'
import { ALL_ASPECTS, type Survey } from '../../src/model/survey.ts'
import type { KafkaReader } from '../../src/ports/kafka.ts'
import { diagnose } from '../../src/scenarios/diagnose.ts'
import { observer } from '../../src/survey/observe.ts'
import { minutes, seconds } from '../../src/units.ts'
import { multiBroker, singleBroker, zookeeper } from '../helpers/runbooks.ts'
import { compose, open } from './stage.ts'

const never = new AbortController().signal

const survey = ({ ports, endpoints, zookeeperServers }: Simulation, kafka: Partial<KafkaReader> = {}): Promise<Survey> =>
  observer({ ...ports, kafka: { ...ports.kafka, ...kafka } }, { endpoints, zookeeper: zookeeperServers, deadline: seconds(8) })(ALL_ASPECTS, null, never)

const forgot = async (mode: 'kraft' | 'zookeeper', since = seconds(10)): Promise<Simulation> => {
  const simulation = open({ mode })
  simulation.disasters.forgetQuorum()
  await simulation.clock.sleep(since)
  return simulation
}

const quorumCheck = (now: Survey) => checkHealth(now).find(({ id }) => id === 'quorum')
const refusals = (now: Survey) => [...stopGuards(), ...startGuards()].flatMap((guard) => guard.check(now, { broker: 1 }) ?? [])

const expectForgotten = (now: Survey, proof: RegExp): void => {
  const diagnosis = diagnose(now)
  expect(diagnosis).toMatchObject({
    verdict: 'zookeeper',
    because: expect.stringMatching(proof),
    next: [],
    instead: expect.stringMatching(/^restart no broker/),
  })
  expect(diagnosis.incidents.flatMap(({ next }) => next)).toEqual([])
  expect(diagnosis.doNot[0]).toMatch(/^do not restart or start any broker/)
  expect(impactOf(now, diagnosis).level).not.toBe('no impact')
  expect(quorumCheck(now)?.result).toBe('FAIL')
  expect(refusals(now)).toContainEqual(expect.objectContaining({ guard: 'G5', because: expect.stringMatching(proof) }))
}

describe('a quorum that forgot', () => {
  it('is proven by brokers that are ahead of the leader of the controllers', async () => {
    expectForgotten(await survey(await forgot('kraft')), /broker 1 is at offset \d+ of the metadata log, and the log of the leader ends at \d+/)
  })

  it('is proven in time where the brokers hold the request for a leader that they do not know', async () => {
    const simulation = await forgot('kraft')
    const quorum: KafkaReader['quorum'] = (controllers, signal) =>
      controllers === null ? simulation.clock.sleep(minutes(1), signal).then(() => null) : simulation.ports.kafka.quorum(controllers, signal)
    expectForgotten(await survey(simulation, { quorum }), /broker 1 is at offset/)
  })

  it('is proven by the content of the new log, once that has grown past the brokers', async () => {
    expectForgotten(await survey(await forgot('kraft', minutes(30))), /the brokers serve \d+ topics? that the quorum does not know/)
  })

  it('is unknown, and no broker may stop or start, if kdr cannot read that log', async () => {
    const onRecord = () => Promise.reject(new KdrError('CLUSTER_AUTHORIZATION_FAILED', { code: 'refused' }))
    const now = await survey(await forgot('kraft', minutes(30)), { onRecord })
    expect(diagnose(now)).toMatchObject({ verdict: 'unknown', because: expect.stringContaining('no broker fetches from the leader') })
    expect(quorumCheck(now)?.result).toBe('UNKNOWN')
    expect(refusals(now)).toContainEqual(expect.objectContaining({ guard: 'G5', blind: true }))
  })

  it('is proven by topics that ZooKeeper lacks, though it has the cluster id', async () => {
    expectForgotten(await survey(await forgot('zookeeper')), /ZooKeeper has lost the metadata of this cluster: the brokers serve/)
  })

  describe.each(['kraft', 'zookeeper'] as const)('with %s', (mode) => {
    it('is proven by the disks after every broker has died', async () => {
      const simulation = await forgot(mode)
      simulation.disasters.cutPower(['kafka1', 'kafka2', 'kafka3'])
      expectForgotten(await survey(simulation), /there is no topic, but the disk of kafka1 has \S+-0/)
    })

    it.each([
      ['single-broker', singleBroker, ['kafka1']],
      ['multi-broker', multiBroker, ['kafka1', 'kafka2']],
      ['multi-broker', multiBroker, ['kafka1', 'kafka2', 'kafka3']],
      ['zookeeper', zookeeper, ['kafka1']],
    ] as const)('refuses %s, and touches no broker (%#)', async (_, scenario, dead) => {
      const simulation = await forgot(mode)
      simulation.disasters.cutPower(dead)
      await simulation.clock.sleep(seconds(30))
      const result = await startRun(compose(simulation, { scenario }).deps)
      expect(result).toMatchObject({ exit: 'refused', why: expect.stringContaining('lost the metadata of this cluster') })
      expect(simulation.world.effects.filter(({ by }) => by === 'kdr')).toEqual([])
      expect(simulation.world.harms).toEqual([])
    })
  })
})

describe('a quorum that remembers', () => {
  it('raises no alarm at any moment of an election', async () => {
    for (let since = 0; since < 5000; since += 150) {
      const simulation = open({ mode: 'kraft' })
      await simulation.faults.inject('kill-controller', {}, never)
      await simulation.clock.sleep(since)
      const now = await survey(simulation)
      expect(diagnose(now).verdict, `after ${since} ms`).not.toBe('zookeeper')
      if (since > 1000) expect(quorumCheck(now), `after ${since} ms`).toMatchObject({ result: 'PASS', detail: expect.stringContaining('3 serving brokers') })
    }
  })

  it('is not called healthy while one broker serves without following it', async () => {
    const simulation = open({ mode: 'kraft' })
    const quorum: KafkaReader['quorum'] = async (controllers, signal) => {
      const state = await simulation.ports.kafka.quorum(controllers, signal)
      return state === null ? null : { ...state, observers: state.observers.filter(({ id }) => id !== 2) }
    }
    const now = await survey(simulation, { quorum })
    expect(diagnose(now)).toMatchObject({ verdict: 'unknown', because: expect.stringContaining('whether the controllers know broker 2') })
    expect(quorumCheck(now)?.result).toBe('UNKNOWN')
    expect(refusals(now).filter(({ guard }) => guard === 'G5')).toEqual([])
  })
})
