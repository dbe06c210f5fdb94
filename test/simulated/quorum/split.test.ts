// A ZooKeeper ensemble that is split: a server runs standalone, or has joined again with a history of its own.
import { describe, expect, it } from 'vitest'
import { startSimNode } from '../../../src/adapters/simulated/lifecycle.ts'
import type { SimNode } from '../../../src/adapters/simulated/state.ts'
import { rehearse } from '../../../src/engine/rehearsal.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { checkQuorumHealth } from '../../../src/judgement/quorum/status.ts'
import { spellCommands } from '../../../src/model/advice.ts'
import { DIAGNOSIS_ASPECTS } from '../../../src/model/survey.ts'
import type { ZooKeeperReader } from '../../../src/ports/services.ts'
import { diagnoseCluster } from '../../../src/scenarios/shared/diagnose.ts'
import { createSurveyTaker } from '../../../src/survey/observe.ts'
import { seconds } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { quorumRunbook } from '../../helpers/runbooks.ts'
import { getDisasters } from '../disasters.ts'
import { composeRun, listViolations, openSimulation } from '../harness.ts'
import type { Simulation } from '../simulation.ts'

const scenario = { scenario: quorumRunbook }
const LIST = { servers: 'server.1=a:2888:3888 server.2=b:2888:3888 server.3=c:2888:3888' }
const REPAIR = ['stop zk1', 'place zk1', 'start zk1']

const getServer = ({ state }: Simulation, name: string) =>
  state.ensemble.nodes.find((node) => node.name === name) as SimNode
const listChanges = ({ world }: Simulation) =>
  world.effects
    .filter(({ by, what }) => by === 'kdr' && ['stop', 'place', 'start'].includes(what))
    .map(({ what, target }) => `${what} ${target}`)
const survey = (simulation: Simulation) =>
  composeRun(simulation, scenario).deps.observe(DIAGNOSIS_ASPECTS, null, NO_ABORT)
const diagnose = async (simulation: Simulation) => spellCommands(diagnoseCluster(await survey(simulation)))
const recover = (simulation: Simulation) => executeRun(composeRun(simulation, scenario).deps)

/** Takes the list of servers from these servers. `others` are the settings of the rest. */
const dropList = ({ state }: Simulation, names: readonly string[], others = {}) => {
  state.hooks.startsStandalone = (name) => names.includes(name)
  state.hooks.nodeFiles = Object.fromEntries(
    state.ensemble.nodes.map(({ name }) => [name, names.includes(name) ? {} : others]),
  )
}
const restoreList = (simulation: Simulation) => dropList(simulation, [], LIST)

const openStandalone = async (...names: readonly string[]): Promise<Simulation> => {
  const simulation = openSimulation()
  dropList(simulation, names, LIST)
  getDisasters(simulation).cutPower(names)
  for (const name of names) startSimNode(simulation.state, getServer(simulation, name))
  await simulation.clock.sleep(seconds(5))
  return simulation
}

/** zk3 leads. */
const openWithOwnHistory = (...names: readonly string[]): Simulation => {
  const simulation = openSimulation()
  for (const name of names) getServer(simulation, name).hasOwnHistory = true
  return simulation
}

describe('a stopped server without the list of servers', () => {
  it('is started only after the repair of its settings', async () => {
    const simulation = openSimulation()
    dropList(simulation, ['zk1'], LIST)
    getDisasters(simulation).cutPower(['zk1'])
    expect(await recover(simulation)).toMatchObject({ why: expect.stringContaining('would run standalone') })
    expect(listChanges(simulation)).toEqual([])

    restoreList(simulation)
    expect(await recover(simulation)).toMatchObject({ outcome: 'recovered' })
    expect(listChanges(simulation)).toEqual(['start zk1'])
  })

  it('ends the run at once if kdr could not know that', async () => {
    const simulation = openSimulation()
    dropList(simulation, ['zk1'])
    getDisasters(simulation).cutPower(['zk1'])
    const startedAt = simulation.clock.now()
    expect(await recover(simulation)).toMatchObject({ why: expect.stringContaining('zk1 runs standalone') })
    expect(simulation.clock.now() - startedAt).toBeLessThan(seconds(30))
    expect(listChanges(simulation)).toEqual(['start zk1'])
  })

  it('is repaired after its start if it has run standalone before', async () => {
    const simulation = openWithOwnHistory('zk1')
    getDisasters(simulation).cutPower(['zk1'])
    expect(await recover(simulation)).toMatchObject({ outcome: 'recovered' })
    expect(listChanges(simulation)).toEqual(['start zk1', ...REPAIR])
  })
})

describe('a standalone server beside a working ensemble', () => {
  it('is a named failure, and is repaired once it has its list again', async () => {
    const simulation = await openStandalone('zk1')
    expect(await diagnose(simulation)).toMatchObject({
      verdict: 'zookeeper',
      because: expect.stringContaining('ZooKeeper is split: zk1 runs standalone'),
      recovery: null,
      instead: expect.stringContaining('server.N'),
    })
    expect(await recover(simulation)).toMatchObject({ exit: 'refused' })
    expect(listChanges(simulation)).toEqual([])

    restoreList(simulation)
    expect(await diagnose(simulation)).toMatchObject({ recovery: { scenario: 'zookeeper' } })
    expect(await recover(simulation)).toMatchObject({ outcome: 'recovered' })
    expect(listChanges(simulation)).toEqual(REPAIR)
    expect(await diagnose(simulation)).toMatchObject({ verdict: 'healthy' })
    expect(listViolations(simulation)).toEqual([])
  })

  it('is not restarted while kdr cannot read its list', async () => {
    const simulation = await openStandalone('zk1')
    simulation.state.hooks.showsFiles = false
    expect(await recover(simulation)).toMatchObject({ exit: 'refused' })
    expect((await diagnose(simulation)).instead).toContain('stop zk1, move its version-2 aside')
    expect(listChanges(simulation)).toEqual([])
  })
})

describe('a follower with a history of its own', () => {
  it('fails the verification, and gets the data of the majority', async () => {
    const simulation = openWithOwnHistory('zk1')
    expect(checkQuorumHealth(await survey(simulation))).toMatchObject([
      { result: 'FAIL', detail: expect.stringMatching(/broker 1, .*controller 1 missing on zk1/) },
    ])
    expect(await recover(simulation)).toMatchObject({ outcome: 'recovered' })
    expect(listChanges(simulation)).toEqual(REPAIR)
    expect(checkQuorumHealth(await survey(simulation))).toMatchObject([{ result: 'PASS' }])
  })

  it('has its whole repair shown by a dry run', async () => {
    const simulation = openWithOwnHistory('zk1')
    const result = await rehearse(composeRun(simulation, scenario).deps)
    expect(result).toMatchObject({ outcome: 'unverified', exit: 'ok' })
    expect(result.gates).toHaveLength(3)
    expect(listChanges(simulation)).toEqual([])
  })
})

describe('a split without a majority that kdr can trust', () => {
  const openWithUnregisteredBroker = () => {
    const simulation = openWithOwnHistory('zk1')
    simulation.state.registrations.delete(2)
    return simulation
  }
  const openWithUnreadServer = () => {
    const simulation = openWithOwnHistory('zk1')
    simulation.state.hooks.refusesSession = (name) => name === 'zk2'
    return simulation
  }

  it.each([
    ['zk1, zk2, zk3 run standalone', () => openStandalone('zk1', 'zk2', 'zk3')],
    ['no majority has a leader', () => openStandalone('zk1', 'zk2')],
    ['no majority agrees with the leader', () => openWithOwnHistory('zk3')],
    ['the majority has no session of broker 2', openWithUnregisteredBroker],
    ['could not read the znodes of zk2', openWithUnreadServer],
  ])('is left as it is: %s', async (reason, open) => {
    const simulation = await open()
    restoreList(simulation)
    expect(await diagnose(simulation)).toMatchObject({
      verdict: 'zookeeper',
      because: expect.stringContaining(reason),
      recovery: null,
    })
    expect(await recover(simulation)).toMatchObject({ why: expect.stringContaining(reason) })
    expect(listChanges(simulation)).toEqual([])
  })
})

it('finds a server that has missed only the change of a setting', async () => {
  const simulation = openSimulation()
  const zk = simulation.ports.coordination as ZooKeeperReader
  const [odd] = simulation.zookeeperServers
  const onServer: ZooKeeperReader['onServer'] = (server) => ({
    ...zk.onServer(server),
    children: async (path, signal) =>
      path === '/config/changes' && server !== odd ? ['config_change_7'] : zk.onServer(server).children(path, signal),
  })
  const settings = { endpoints: [], zookeeper: simulation.zookeeperServers, deadline: seconds(10) }
  const observe = createSurveyTaker({ ...simulation.ports, coordination: { ...zk, onServer } }, settings)
  expect(spellCommands(diagnoseCluster(await observe(DIAGNOSIS_ASPECTS, null, NO_ABORT)))).toMatchObject({
    verdict: 'zookeeper',
    because: expect.stringContaining('/config/changes/config_change_7 missing on zk1'),
  })
})

describe('a healthy ensemble', () => {
  it('raises no alarm if kdr may not read its servers', async () => {
    const simulation = openSimulation()
    simulation.state.hooks.refusesSession = (name) => name !== 'zk3'
    expect(await diagnose(simulation)).toMatchObject({ verdict: 'healthy' })
    getDisasters(simulation).cutPower(['zk1'])
    expect(await recover(simulation)).toMatchObject({ outcome: 'recovered' })
    expect(checkQuorumHealth(await survey(simulation))).toMatchObject([{ result: 'PASS' }, { result: 'NOT_CHECKED' }])
  })

  it('raises no alarm if a topic is created between any two reads', async () => {
    const simulation = openSimulation()
    const zk = simulation.ports.coordination as ZooKeeperReader
    const created: string[] = []
    const onServer: ZooKeeperReader['onServer'] = (server) => ({
      ...zk.onServer(server),
      children: async (path, signal) => {
        if (path !== '/brokers/topics') return zk.onServer(server).children(path, signal)
        created.push(`new-${created.length}`)
        return [...created]
      },
    })
    const settings = { endpoints: [], zookeeper: simulation.zookeeperServers, deadline: seconds(10) }
    const observe = createSurveyTaker({ ...simulation.ports, coordination: { ...zk, onServer } }, settings)
    expect(checkQuorumHealth(await observe(DIAGNOSIS_ASPECTS, null, NO_ABORT))).toMatchObject([{ result: 'PASS' }])
    expect(created).toHaveLength(6)
  })
})
