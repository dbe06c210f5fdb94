// Outages that no start and no wait ends. kdr stops soon, names what to change, and recovers once that is done.

import { describe, expect, it } from 'vitest'
import { getSimNode } from '../../../src/adapters/simulated/cluster.ts'
import { formatNoZooKeeperLog } from '../../../src/adapters/simulated/log-lines.ts'
import type { RunEvent } from '../../../src/engine/events.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { spellCommands } from '../../../src/model/advice.ts'
import { minutes, seconds } from '../../../src/units.ts'
import { multiBrokerRunbook, quorumRunbook, singleBrokerRunbook } from '../../helpers/runbooks.ts'
import { readDiagnosisView } from '../diagnose-screen.ts'
import { getDisasters } from '../disasters.ts'
import { composeRealRun, listViolations, openSimulation } from '../harness.ts'
import type { Simulation } from '../simulation.ts'

const BROKERS = ['kafka1', 'kafka2', 'kafka3']
const VOTERS = { kraft: ['ctl1', 'ctl2', 'ctl3'], zookeeper: ['zk1', 'zk2', 'zk3'] }
const PACE = { poll: seconds(3), heartbeat: seconds(60) }

const diagnose = async (simulation: Simulation) => spellCommands((await readDiagnosisView(simulation)).diagnosis)

const listStarts = ({ world }: Simulation): readonly string[] =>
  world.effects.flatMap(({ by, what, target }) => (by === 'kdr' && what === 'start' ? [target] : [])).sort()

const recover = async (simulation: Simulation, scenario = quorumRunbook, resume?: string) => {
  const began = simulation.clock.now()
  const result = await executeRun(composeRealRun(simulation.beside(), { scenario, pace: PACE }), resume)
  return { ...result, hint: spellCommands(result.hint), took: simulation.clock.now() - began }
}

const restart = (simulation: Simulation, names: readonly string[]): void => {
  getDisasters(simulation).cutPower(names)
  for (const name of names) getDisasters(simulation).revive(name)
}

describe.each(['kraft', 'zookeeper'] as const)('a quorum that runs but elects no leader (%s)', (mode) => {
  const open = () => openSimulation({ mode, faults: { noElection: true } })

  it('has its own diagnosis, which every recovery repeats at once', async () => {
    const simulation = open()
    simulation.state.hooks.files = mode === 'kraft' ? { 'controller.quorum.bootstrap.servers': 'ctl:9093' } : {}
    restart(simulation, [...VOTERS[mode], ...BROKERS])
    await simulation.clock.sleep(minutes(3))

    const { because, instead, next } = await diagnose(simulation)
    expect(because).toMatch(/^all 3 .* run, but elect no leader; kafka1 exited: .*(unable to register|Timed out)/)
    expect(instead).toMatch(mode === 'kraft' ? /have no controller.quorum.voters, but .*=ctl:9093/ : /the network/)
    expect(next).toEqual([])
    for (const scenario of [quorumRunbook, multiBrokerRunbook]) {
      const result = await recover(simulation, scenario)
      expect(result).toMatchObject({ exit: 'refused', hint: instead })
      expect(result.took).toBeLessThan(minutes(1))
    }

    simulation.state.ensemble.canElect = true
    restart(simulation, VOTERS[mode])
    await simulation.clock.sleep(minutes(1))
    expect(await recover(simulation, multiBrokerRunbook)).toMatchObject({ outcome: 'recovered' })
    expect(listViolations(simulation)).toEqual([])
  })

  it('is not reported while an election may be under way', async () => {
    const simulation = open()
    restart(simulation, VOTERS[mode])
    await simulation.clock.sleep(seconds(8))
    expect((await diagnose(simulation)).because).not.toContain('elect no leader')
  })

  it('ends the run that has started its nodes', async () => {
    const simulation = open()
    getDisasters(simulation).cutPower(VOTERS[mode])
    const result = await recover(simulation)
    expect(result).toMatchObject({
      why: expect.stringContaining('elect no leader'),
      hint: expect.stringMatching(/check the network/),
    })
    expect(result.took).toBeLessThan(minutes(4))
  })
})

describe('full disks of ZooKeeper', () => {
  const fill = async (full: readonly string[]) => {
    const simulation = openSimulation()
    for (const name of full) getDisasters(simulation).ail(name, 'disk-full')
    getDisasters(simulation).cutPower(VOTERS.zookeeper)
    await simulation.clock.sleep(minutes(1))
    return simulation
  }

  it('get no start if all are full, and the diagnosis names the disks and the cure', async () => {
    const simulation = await fill(VOTERS.zookeeper)
    const diagnosis = await diagnose(simulation)
    expect(diagnosis).toMatchObject({ because: expect.stringContaining('/var/lib/zk1/data has 0 B left'), next: [] })
    expect(diagnosis.instead).toMatch(/^on zk1, zk2, zk3: add disk space.*autopurge/)
    expect(await recover(simulation)).toMatchObject({ exit: 'refused', hint: diagnosis.instead })
    expect(listStarts(simulation)).toEqual([])
  })

  it('hold back only their own server, which the resume starts after the repair', async () => {
    const simulation = await fill(['zk3'])
    const result = await recover(simulation)
    expect(result).toMatchObject({ exit: 'stopped', hint: expect.stringMatching(/^on zk3: add disk space/) })
    expect(listStarts(simulation)).toEqual(['zk1', 'zk2'])
    getDisasters(simulation).mend('zk3')
    expect(await recover(simulation, quorumRunbook, result.run ?? '')).toMatchObject({ outcome: 'recovered' })
  })

  it('do not keep a dead broker from its recovery while the other servers have a quorum', async () => {
    const simulation = openSimulation()
    getDisasters(simulation).ail('zk3', 'disk-full')
    getDisasters(simulation).cutPower(['kafka2'])
    await simulation.clock.sleep(minutes(1))
    expect((await diagnose(simulation)).next).toContain('single-broker')
  })
})

it('starts an empty ZooKeeper server once if only its log shows the missing myid, and then prints the cure', async () => {
  const simulation = openSimulation()
  const node = getSimNode(simulation.state, 'zk3')
  getDisasters(simulation).cutPower(['zk3'])
  const lines = [
    'ERROR Invalid config, exiting abnormally',
    'Caused by: java.lang.IllegalArgumentException: myid file is missing',
  ]
  Object.assign(node, { disk: 'blank', idLost: true, startupFault: { kind: 'myid', lines } })

  const result = await recover(simulation)
  expect(result).toMatchObject({
    why: expect.stringMatching(/myid is missing/),
    hint: expect.stringContaining('> /var/lib/zk3/data/myid'),
  })
  expect(await recover(simulation)).toMatchObject({ exit: 'refused' })
  expect(listStarts(simulation)).toEqual(['zk3'])

  Object.assign(node, { idLost: false, startupFault: null })
  expect(await recover(simulation)).toMatchObject({ outcome: 'recovered' })
})

it.each([
  [['kafka2'], singleBrokerRunbook],
  [['kafka2', 'kafka3'], multiBrokerRunbook],
  [BROKERS, multiBrokerRunbook],
])('starts %s once if they do not reach ZooKeeper, and then names their setting', async (names, scenario) => {
  const simulation = openSimulation()
  const nodes = names.map((name) => getSimNode(simulation.state, name))
  getDisasters(simulation).cutPower(names)
  for (const node of nodes) node.startupFault = { kind: 'address', lines: formatNoZooKeeperLog(node.id) }
  await simulation.clock.sleep(minutes(1))

  const result = await recover(simulation, scenario)
  expect(result.hint).toMatch(/ZooKeeper has a quorum at 127.0.0.1:19011.* check its network.* zookeeper.connect=/)
  expect(listStarts(simulation)).toEqual(names)
  for (const name of names) getDisasters(simulation).mend(name)
  expect(await recover(simulation, scenario, result.run ?? '')).toMatchObject({ outcome: 'recovered' })
})

it('stops at once if no broker runs and none may start, also if the logs of the controllers show nothing', async () => {
  const simulation = openSimulation({ mode: 'kraft', faults: { noElection: true } })
  restart(simulation, [...VOTERS.kraft, ...BROKERS])
  await simulation.clock.sleep(minutes(2))
  for (const name of VOTERS.kraft) getSimNode(simulation.state, name).log = []

  const result = await recover(simulation, multiBrokerRunbook)
  expect(result.why).toMatch(/none may start: broker 1: .*unable to register/)
  expect(result.hint).toContain('read the logs of its nodes')
  expect(result.took).toBeLessThan(seconds(20))
})

it('starts the brokers that died without a quorum, although the new quorum misses an answer', async () => {
  const simulation = openSimulation({ mode: 'kraft' })
  getDisasters(simulation).cutPower(VOTERS.kraft)
  restart(simulation, BROKERS)
  await simulation.clock.sleep(minutes(2))
  restart(simulation, VOTERS.kraft)
  await simulation.clock.sleep(minutes(1))

  let silentUntil = 0
  simulation.state.hooks.hangs = (call) => call === 'kafka.quorum' && simulation.clock.now() < silentUntil && 100
  const events = (event: RunEvent) => {
    if (event.type === 'step.started' && event.step === 'plan-starts') silentUntil = simulation.clock.now() + seconds(2)
  }
  const deps = composeRealRun(simulation, { scenario: multiBrokerRunbook, pace: PACE, events })
  expect(await executeRun(deps)).toMatchObject({ outcome: 'recovered' })
  expect(silentUntil).toBeGreaterThan(0)
})
