// Surveys of the simulated cluster, healthy and broken, through every port; and of ports that fail or hang.
import { describe, expect, it } from 'vitest'
import { KdrError } from '../../../src/errors.ts'
import { getBrokerStatus } from '../../../src/judgement/brokers/status.ts'
import { getLastKnownIsr } from '../../../src/model/partitions.ts'
import { findBrokerById, findNodeByName, STANDARD_ASPECTS, type Survey } from '../../../src/model/survey.ts'
import type { ReadPorts } from '../../../src/ports/world.ts'
import { diagnoseCluster } from '../../../src/scenarios/shared/diagnose.ts'
import { createSurveyTaker } from '../../../src/survey/observe.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { createSimulation, type Simulation } from '../../simulated/simulation.ts'

const DEADLINE = 6000
const MODES = ['zookeeper', 'kraft'] as const
const settings = (simulation: Simulation) => ({
  endpoints: simulation.endpoints,
  zookeeper: simulation.zookeeperServers,
  deadline: DEADLINE,
})
const open = (mode: (typeof MODES)[number]): Simulation => createSimulation({ seed: 7, mode })
const look = (simulation: Simulation, ports: ReadPorts = simulation.ports): Promise<Survey> =>
  createSurveyTaker(ports, settings(simulation))(STANDARD_ASPECTS, null, NO_ABORT)

/** The same ports, some of whose methods never answer or always fail. */
const broken = (ports: ReadPorts, names: readonly string[], how: 'hang' | 'fail'): ReadPorts => {
  const act = () =>
    how === 'hang'
      ? new Promise<never>(() => undefined)
      : Promise.reject(new KdrError('the port is broken', { code: 'failed' }))
  const wrap = <T extends object>(port: T): T =>
    new Proxy(port, { get: (target, name) => (names.includes(String(name)) ? act : Reflect.get(target, name)) })
  return {
    ...ports,
    platform: wrap(ports.platform),
    kafka: wrap(ports.kafka),
    coordination: ports.coordination === null ? null : wrap(ports.coordination),
  }
}

describe('ZooKeeper servers whose configured addresses match no node', () => {
  it('are also asked at the addresses of their nodes, so that a lost quorum is still diagnosed', async () => {
    const simulation = open('zookeeper')
    await simulation.faults.inject('stop-zookeeper', {}, NO_ABORT)
    const survey = await createSurveyTaker(simulation.ports, {
      ...settings(simulation),
      zookeeper: ['10.0.0.1:2181', '10.0.0.2:2181', '10.0.0.3:2181'],
    })(STANDARD_ASPECTS, null, NO_ABORT)
    expect(diagnoseCluster(survey)).toMatchObject({ verdict: 'zookeeper' })
  })
})

describe.each(MODES)('reading the state of a simulated %s cluster', (mode) => {
  it('returns every value that a diagnosis needs, and shows a healthy cluster', async () => {
    const survey = await look(open(mode))
    expect(diagnoseCluster(survey)).toMatchObject({ verdict: 'healthy' })
    expect(survey.clusterId.known).toBe(true)
    expect(survey.reassigning).toMatchObject({ known: true, value: [] })
    for (const id of [1, 2, 3]) {
      const broker = findBrokerById(survey, id)
      expect(broker).toMatchObject({
        member: { known: true, value: `kafka${id}` },
        registered: { known: true, value: true },
        reachable: { known: true, value: true },
        incarnation: { known: true },
        logDirs: { known: true },
      })
    }
  })

  it('shows a killed broker at once, and its log', async () => {
    const simulation = open(mode)
    await simulation.faults.inject('kill-broker', { broker: 2 }, NO_ABORT)
    const at = await look(simulation)
    expect(diagnoseCluster(at)).toMatchObject({ verdict: 'single-broker', brokers: [2] })
    expect(findNodeByName(at, 'kafka2')?.signals.known).toBe(true)
    await simulation.clock.sleep(60_000)
    const later = await look(simulation)
    expect(findBrokerById(later, 2)).toMatchObject({
      registered: { known: true, value: false },
      incarnation: { known: false },
    })
    expect(diagnoseCluster(later)).toMatchObject({ verdict: 'single-broker', brokers: [2] })
  })

  it('shows a hung broker within the deadline, five times in a row', async () => {
    const simulation = open(mode)
    await simulation.faults.inject('hang-broker', { broker: 3 }, NO_ABORT)
    for (let round = 0; round < 5; round += 1) {
      const start = simulation.clock.monotonic()
      const survey = await look(simulation)
      expect(simulation.clock.monotonic() - start).toBeLessThanOrEqual(DEADLINE)
      expect(getBrokerStatus(survey, 3).status).toBe('hung')
      expect(diagnoseCluster(survey)).toMatchObject({ verdict: 'single-broker', brokers: [3] })
    }
  })

  it('shows two killed brokers', async () => {
    const simulation = open(mode)
    const names = await simulation.faults.inject('kill-two', {}, NO_ABORT)
    expect(names).toHaveLength(2)
    expect(diagnoseCluster(await look(simulation))).toMatchObject({ verdict: 'multi-broker' })
  })

  it('does not trust Metadata when the quorum is lost', async () => {
    const simulation = open(mode)
    await simulation.faults.inject(mode === 'zookeeper' ? 'stop-zookeeper' : 'stop-controllers', {}, NO_ABORT)
    const survey = await look(simulation)
    expect(survey.partitions.known).toBe(false)
    for (const id of [1, 2, 3]) expect(findBrokerById(survey, id)?.registered.known).toBe(false)
    expect(diagnoseCluster(survey)).toMatchObject({ verdict: 'zookeeper', brokers: [] })
  })

  const METHODS = [
    'identity',
    'members',
    'logs',
    'metadata',
    'ping',
    'quorum',
    'logDirs',
    'reassigning',
    'fourLetterWord',
    'get',
    'children',
  ] as const
  it.each(METHODS)(
    'survives a failing %s request, and makes the diagnosis unknown instead of healthy if that value is needed',
    async (method) => {
      const simulation = open(mode)
      const survey = await look(simulation, broken(simulation.ports, [method], 'fail'))
      const needed = [
        'members',
        'metadata',
        'ping',
        'logDirs',
        ...(mode === 'zookeeper' ? ['fourLetterWord', 'get', 'children'] : ['quorum']),
      ]
      expect(diagnoseCluster(survey).verdict).toBe(needed.includes(method) ? 'unknown' : 'healthy')
    },
  )

  it('returns within its deadline even if every request hangs', async () => {
    const simulation = open(mode)
    const start = simulation.clock.monotonic()
    const looking = look(simulation, broken(simulation.ports, METHODS, 'hang'))
    const survey = await Promise.race([looking, simulation.clock.sleep(DEADLINE + 500).then(() => null)])
    expect(survey).not.toBeNull()
    expect(simulation.clock.monotonic() - start).toBeLessThanOrEqual(DEADLINE + 500)
    expect(survey === null ? null : diagnoseCluster(survey).verdict).toBe('unknown')
  })

  it('reads only the requested parts of the state, and copies the rest from the previous reading', async () => {
    const simulation = open(mode)
    const base = await look(simulation)
    await simulation.faults.inject('kill-broker', { broker: 2 }, NO_ABORT)
    await simulation.clock.sleep(60_000)
    const members = await createSurveyTaker(simulation.ports, settings(simulation))(['members'], base, NO_ABORT)
    expect(findNodeByName(members, 'kafka2')?.state).toMatchObject({ known: true, value: 'stopped' })
    expect(members.brokers).toBe(base.brokers)
    expect(members.partitions).toBe(base.partitions)
    const brokers = await createSurveyTaker(simulation.ports, settings(simulation))(['brokers'], members, NO_ABORT)
    expect(findBrokerById(brokers, 2)).toMatchObject({
      registered: { known: true, value: false },
      logDirs: { known: true },
    })
    expect(brokers.members).toEqual(members.members)
    expect(brokers.clusterId).toEqual(base.clusterId)
    const nothing = await createSurveyTaker(simulation.ports, settings(simulation))(['members'], null, NO_ABORT)
    expect([nothing.brokers.known, nothing.partitions.known, nothing.coordination.known]).toEqual([false, false, false])
  })

  it('rejects with the abort reason if its signal is aborted', async () => {
    const simulation = open(mode)
    const reason = new Error('Ctrl-C')
    await expect(
      createSurveyTaker(simulation.ports, settings(simulation))(STANDARD_ASPECTS, null, AbortSignal.abort(reason)),
    ).rejects.toBe(reason)
  })
})

describe('reading the state of a cluster with ZooKeeper', () => {
  it("uses ZooKeeper's topic list to prove that Metadata hides no topic", async () => {
    const simulation = open('zookeeper')
    const kafka = simulation.ports.kafka
    const unproven = new Proxy(kafka, {
      get: (target, name) =>
        name === 'metadata'
          ? async (signal: AbortSignal) => ({
              ...(await target.metadata(signal)),
              complete: { known: false, why: 'not authorised', by: 'test' },
            })
          : Reflect.get(target, name),
    })
    expect((await look(simulation, { ...simulation.ports, kafka: unproven })).partitions.known).toBe(true)
    expect((await look(open('kraft'), { ...open('kraft').ports, kafka: unproven })).partitions.known).toBe(false)
  })

  it('reads the last known ISR of leaderless partitions from ZooKeeper', async () => {
    const simulation = createSimulation({
      seed: 7,
      mode: 'zookeeper',
      topics: [{ name: 'single', partitions: 3, replicationFactor: 1 }],
    })
    await simulation.faults.inject('kill-broker', { broker: 2 }, NO_ABORT)
    await simulation.clock.sleep(60_000)
    const { partitions } = await look(simulation)
    const leaderless = partitions.known ? [...partitions.value.rows()].filter((row) => row.leader < 0) : []
    expect(leaderless.map(getLastKnownIsr)).toEqual([[2]])
    const unread = await look(simulation, broken(simulation.ports, ['get'], 'fail'))
    const rows = unread.partitions.known ? [...unread.partitions.value.rows()].filter((row) => row.leader < 0) : []
    expect(rows.map(getLastKnownIsr)).toEqual([null])
  })
})
