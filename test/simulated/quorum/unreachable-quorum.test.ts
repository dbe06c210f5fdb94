// kdr reaches the brokers, but has no route to ZooKeeper or the controllers.
import { describe, expect, it } from 'vitest'
import { socketError } from '../../../src/adapters/system/streams.ts'
import { checkOutageAccess } from '../../../src/cli/commands/doctor/outage.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { unknownAfter } from '../../../src/model/known.ts'
import { STANDARD_ASPECTS } from '../../../src/model/survey.ts'
import { resolveScenario } from '../../../src/operations/recover/options.ts'
import { loadRunbook } from '../../../src/scenarios/shared/scenario.ts'
import { createSurveyTaker } from '../../../src/survey/observe.ts'
import { minutes, seconds } from '../../../src/units.ts'
import { getDisasters } from '../disasters.ts'
import { composeRun, openSimulation } from '../harness.ts'

const ADVICE = 'publish port 9093'
const NO_ROUTE = socketError('EHOSTUNREACH', ADVICE)
const fail = () => Promise.reject(NO_ROUTE)
const BROKERS = ['kafka1', 'kafka2', 'kafka3']

type Simulation = ReturnType<typeof openSimulation>

const hideQuorum = ({ kafka, coordination, ...ports }: Simulation['ports']): Simulation['ports'] => ({
  ...ports,
  kafka: {
    ...kafka,
    controllerMetadata: fail,
    quorum: (direct, signal) => (direct ? fail() : kafka.quorum(null, signal)),
  },
  coordination: coordination && {
    ...coordination,
    get: fail,
    children: fail,
    ...(coordination.ensemble && { ensemble: { ...coordination.ensemble, get: fail, children: fail } }),
    fourLetterWord: async (word, servers) => new Map(servers.map((each) => [each, unknownAfter(NO_ROUTE, word)])),
  },
})

const observeWith = ({ endpoints, zookeeperServers }: Simulation, ports: Simulation['ports']) =>
  createSurveyTaker(ports, { endpoints, zookeeper: zookeeperServers, deadline: seconds(6), connect: [] })

it.each([
  ['single-broker', 'zookeeper', ['kafka2']],
  ['multi-broker', 'kraft', BROKERS],
  ['quorum', 'kraft', ['ctl1', 'ctl2', 'ctl3', ...BROKERS]],
  ['quorum', 'zookeeper', ['zk1', 'zk2', 'zk3', ...BROKERS]],
] as const)('recover %s with %s names the port without waiting for a timeout', async (name, mode, dead) => {
  const simulation = openSimulation({ mode })
  getDisasters(simulation).cutPower(dead)
  await simulation.clock.sleep(minutes(1))
  const [ports, scenario, start] = [
    hideQuorum(simulation.ports),
    await loadRunbook(resolveScenario(name)),
    simulation.clock.now(),
  ]
  const options = { ports, scenario, observe: observeWith(simulation, ports), ...(dead.length === 1 && { broker: 2 }) }
  expect((await executeRun(composeRun(simulation, options).deps)).why).toContain(ADVICE)
  expect(simulation.clock.now() - start).toBeLessThan(minutes(1))
})

describe.each(['kraft', 'zookeeper'] as const)('kdr doctor with %s', (mode) => {
  it('warns of what only a full outage needs', async ({ signal }) => {
    const simulation = openSimulation({ mode })
    const check = async (ports: Simulation['ports']) =>
      checkOutageAccess(
        { ports, surveyTimeout: seconds(6) },
        await observeWith(simulation, ports)(STANDARD_ASPECTS, null, signal),
        signal,
      )
    expect(await check(simulation.ports)).toMatchObject([{ result: 'PASS' }, { result: 'PASS' }])

    const platform = { ...simulation.ports.platform, replicas: () => Promise.reject(new Error('dd is missing')) }
    expect(await check({ ...hideQuorum(simulation.ports), platform })).toMatchObject([
      { id: 'outage-disk', result: 'FAIL', required: false, detail: 'kafka1: dd is missing' },
      { id: 'outage-voters', result: 'FAIL', required: false, detail: expect.stringContaining(`3: ${ADVICE}`) },
    ])
  })
})
