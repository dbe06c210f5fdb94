// A quorum that came back empty with the old cluster id. It has a leader, and the brokers serve on from memory.
import { describe, expect, it } from 'vitest'
import { executeRun } from '../../../src/engine/runner.ts'
import { KdrError } from '../../../src/errors.ts'
import { computeClientImpact } from '../../../src/judgement/diagnosis/impact.ts'
import { brokerStartGuards, brokerStopGuards } from '../../../src/judgement/guards/start-stop.ts'
import { checkClusterHealth } from '../../../src/judgement/health.ts'
import { usesKraft } from '../../../src/judgement/quorum/identity.ts'
import { STANDARD_ASPECTS, type Survey } from '../../../src/model/survey.ts'
import type { KafkaReader } from '../../../src/ports/kafka.ts'
import { diagnoseCluster } from '../../../src/scenarios/shared/diagnose.ts'
import { createSurveyTaker } from '../../../src/survey/observe.ts'
import { minutes, seconds } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { multiBrokerRunbook, quorumRunbook, singleBrokerRunbook } from '../../helpers/runbooks.ts'
import { getDisasters } from '../disasters.ts'
import { composeRun, openSimulation } from '../harness.ts'
import type { Simulation } from '../simulation.ts'

const survey = (
  { ports, endpoints, zookeeperServers }: Simulation,
  kafka: Partial<KafkaReader> = {},
): Promise<Survey> =>
  createSurveyTaker(
    { ...ports, kafka: { ...ports.kafka, ...kafka } },
    { endpoints, zookeeper: zookeeperServers, deadline: seconds(8) },
  )(STANDARD_ASPECTS, null, NO_ABORT)

const forgot = async (mode: 'kraft' | 'zookeeper', since = seconds(10)): Promise<Simulation> => {
  const simulation = openSimulation({ mode })
  getDisasters(simulation).forgetQuorum()
  await simulation.clock.sleep(since)
  return simulation
}

const quorumCheck = (now: Survey) => checkClusterHealth(now).find(({ id }) => id === 'quorum')
const refusals = (now: Survey) =>
  [...brokerStopGuards(), ...brokerStartGuards()].flatMap((guard) => guard.check(now, { broker: 1 }))

const expectForgotten = (now: Survey, proof: RegExp): void => {
  const diagnosis = diagnoseCluster(now)
  expect(diagnosis).toMatchObject({
    verdict: 'zookeeper',
    because: expect.stringMatching(proof),
    instead: usesKraft(now) ? null : expect.stringMatching(/^restart no broker/),
  })
  const next = usesKraft(now) ? ['recover', 'zookeeper'] : []
  expect(diagnosis.next.slice(0, 2)).toEqual(next)
  expect(diagnosis.incidents.flatMap((incident) => incident.next.slice(0, 2))).toEqual(next)
  expect(diagnosis.doNot[0]).toMatch(/^do not restart or start any broker/)
  expect(computeClientImpact(now, diagnosis).level).not.toBe('no impact')
  expect(quorumCheck(now)?.result).toBe('FAIL')
  expect(refusals(now)).toContainEqual(expect.objectContaining({ guard: 'G5', because: expect.stringMatching(proof) }))
}

describe('a quorum that has lost its metadata', () => {
  it('is detected from brokers whose metadata offset is ahead of the leading controller', async () => {
    expectForgotten(
      await survey(await forgot('kraft')),
      /broker 1 is at offset \d+ of the metadata log, and the log of the leader ends at \d+/,
    )
  })

  it("is detected in time although the brokers do not answer the request for the quorum's state", async () => {
    const simulation = await forgot('kraft')
    const quorum: KafkaReader['quorum'] = (controllers, signal) =>
      controllers === null
        ? simulation.clock.sleep(minutes(1), signal).then(() => null)
        : simulation.ports.kafka.quorum(controllers, signal)
    expectForgotten(await survey(simulation, { quorum }), /broker 1 is at offset/)
  })

  it("is detected from topics that the new metadata log lacks, once that log is longer than the brokers' copy", async () => {
    expectForgotten(
      await survey(await forgot('kraft', minutes(30))),
      /the brokers serve \d+ topics? that the quorum does not know/,
    )
  })

  it("makes the diagnosis unknown, and keeps kdr from stopping or starting a broker, if kdr may not read the controllers' metadata", async () => {
    const controllerMetadata = () =>
      Promise.reject(new KdrError('CLUSTER_AUTHORIZATION_FAILED', { code: 'kafka-cluster-authorization-failed' }))
    const now = await survey(await forgot('kraft', minutes(30)), { controllerMetadata })
    expect(diagnoseCluster(now)).toMatchObject({
      verdict: 'unknown',
      because: expect.stringContaining('no broker fetches from the leader'),
    })
    expect(quorumCheck(now)?.result).toBe('UNKNOWN')
    expect(refusals(now)).toContainEqual(expect.objectContaining({ guard: 'G5', lacksData: true }))
  })

  it('is detected from topics that ZooKeeper lacks, although it has the cluster id', async () => {
    expectForgotten(
      await survey(await forgot('zookeeper')),
      /ZooKeeper has lost the metadata of this cluster: the brokers serve/,
    )
  })

  describe.each(['kraft', 'zookeeper'] as const)('a quorum that has lost its metadata, with %s', (mode) => {
    it('is detected from the partition folders on the disks after every broker has died', async () => {
      const simulation = await forgot(mode)
      getDisasters(simulation).cutPower(['kafka1', 'kafka2', 'kafka3'])
      expectForgotten(await survey(simulation), /there is no topic, but the disk of kafka1 has \S+-0/)
    })

    it.each([
      ['single-broker', singleBrokerRunbook, ['kafka1']],
      ['multi-broker', multiBrokerRunbook, ['kafka1', 'kafka2']],
      ['multi-broker', multiBrokerRunbook, ['kafka1', 'kafka2', 'kafka3']],
      ...(mode === 'zookeeper' ? ([['zookeeper', quorumRunbook, ['kafka1']]] as const) : []),
    ] as const)('makes the %s recovery refuse, without changing a broker (case %#)', async (_, scenario, dead) => {
      const simulation = await forgot(mode)
      getDisasters(simulation).cutPower(dead)
      await simulation.clock.sleep(seconds(30))
      const result = await executeRun(composeRun(simulation, { scenario }).deps)
      expect(result).toMatchObject({
        exit: 'refused',
        why: expect.stringContaining('lost the metadata of this cluster'),
      })
      expect(simulation.world.effects.filter(({ by }) => by === 'kdr')).toEqual([])
      expect(simulation.world.harms).toEqual([])
    })
  })
})

describe('a quorum that has its metadata', () => {
  it('is not reported as lost at any moment of an election', async () => {
    for (let since = 0; since < 5000; since += 150) {
      const simulation = openSimulation({ mode: 'kraft' })
      await simulation.faults.inject('kill-controller', {}, NO_ABORT)
      await simulation.clock.sleep(since)
      const now = await survey(simulation)
      expect(diagnoseCluster(now).verdict, `after ${since} ms`).not.toBe('zookeeper')
      if (since > 1000)
        expect(quorumCheck(now), `after ${since} ms`).toMatchObject({
          result: 'PASS',
          detail: expect.stringContaining('3 serving brokers'),
        })
    }
  })

  it('is not reported as healthy while one broker serves clients without fetching metadata from that quorum', async () => {
    const simulation = openSimulation({ mode: 'kraft' })
    const quorum: KafkaReader['quorum'] = async (controllers, signal) => {
      const state = await simulation.ports.kafka.quorum(controllers, signal)
      return state === null ? null : { ...state, observers: state.observers.filter(({ id }) => id !== 2) }
    }
    const now = await survey(simulation, { quorum })
    expect(diagnoseCluster(now)).toMatchObject({
      verdict: 'unknown',
      because: expect.stringContaining('whether the controllers know broker 2'),
    })
    expect(quorumCheck(now)?.result).toBe('UNKNOWN')
    expect(refusals(now).filter(({ guard }) => guard === 'G5')).toEqual([])
  })
})
