// A broker whose ports are blocked. It keeps its registration and its ISRs, so only the logs of its peers show the fault.

import { describe, expect, it } from 'vitest'
import { getSimNode } from '../../../src/adapters/simulated/cluster.ts'
import { appendLog } from '../../../src/adapters/simulated/lifecycle.ts'
import { getBrokerStatus } from '../../../src/judgement/brokers/status.ts'
import { spellCommands } from '../../../src/model/advice.ts'
import { known } from '../../../src/model/known.ts'
import { STANDARD_ASPECTS } from '../../../src/model/survey.ts'
import { minutes, seconds } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { getDisasters } from '../disasters.ts'
import { diagnoseNow, runCommand } from '../follow-next.ts'
import { composeRun, openSimulation } from '../harness.ts'
import type { Simulation, SimulationOptions } from '../simulation.ts'

const formatFailedFetch = (peer: number, leader = 2) => [
  `WARN [ReplicaFetcher replicaId=${peer}, leaderId=${leader}, fetcherId=0] Error in response for fetch request (type=FetchRequest)`,
  'java.net.SocketTimeoutException: Failed to connect within 30000 ms',
]

/** Hides broker 2 from kdr. For the next ten minutes, these peers log a failed attempt every 30 s. */
const block = async (
  peers: readonly number[],
  options: Partial<SimulationOptions> = {},
  format = formatFailedFetch,
) => {
  const simulation = openSimulation({ mode: 'kraft', ...options })
  const { state, clock } = simulation
  await clock.sleep(minutes(5))
  getDisasters(simulation).hideFromKdr('kafka2', true)
  const boot = getSimNode(state, 'kafka2').boot
  for (let attempt = 1; attempt <= 20; attempt += 1)
    state.time.after(attempt * seconds(30), () => {
      const { isHiddenFromKdr, boot: current } = getSimNode(state, 'kafka2')
      if (isHiddenFromKdr && current === boot)
        for (const peer of peers) appendLog(state, getSimNode(state, `kafka${peer}`), format(peer))
    })
  await clock.sleep(seconds(65))
  return simulation
}

const readSurvey = (simulation: Simulation) => composeRun(simulation).deps.observe(STANDARD_ASPECTS, null, NO_ABORT)
const readStatus = async (simulation: Simulation) => getBrokerStatus(await readSurvey(simulation), 2).status
const listStops = ({ world }: Simulation) =>
  world.effects.flatMap(({ by, what, target }) => (by === 'kdr' && what === 'stop' ? [target] : []))
const PORT_ADVICE = 'blocks the ports of broker 2'

describe.each(['zookeeper', 'kraft'] as const)('a broker that neither kdr nor its peers reach, with %s', (mode) => {
  it('has failed, is restarted, and ends the wait with advice about its ports', async () => {
    const simulation = await block([1, 3], { mode })
    const { verdict, because, next } = await diagnoseNow(simulation)
    expect([verdict, because]).toEqual(['single-broker', expect.stringContaining('neither kdr nor brokers 1, 3')])

    const began = simulation.clock.monotonic()
    const { exit, why, hint, run } = await runCommand(simulation, next)
    expect([exit, listStops(simulation)]).toEqual(['failed', ['kafka2']])
    expect([why, hint]).toEqual([expect.stringContaining('has not answered'), expect.stringContaining(PORT_ADVICE)])
    expect(simulation.clock.monotonic() - began).toBeLessThan(minutes(6))

    getDisasters(simulation).hideFromKdr('kafka2', false)
    expect((await runCommand(simulation, ['runs', 'resume', `${run}`])).outcome).toBe('recovered')
    expect([listStops(simulation), simulation.world.harms]).toEqual([['kafka2'], []])
  })
})

describe('the stop of an unreached broker', () => {
  it('is refused for a last in-sync replica, with advice about its ports', async () => {
    const simulation = await block([1, 3])
    Object.assign(simulation.state.partition('orders', 1) ?? {}, { isr: [2] })
    getDisasters(simulation).isolate('kafka2', true)
    const { outcome, hint } = await runCommand(simulation, ['recover', 'single-broker', '--broker', '2'])
    expect([outcome, hint, listStops(simulation)]).toEqual(['refused', expect.stringContaining(PORT_ADVICE), []])
    expect(spellCommands((await diagnoseNow(simulation)).instead)).toContain(PORT_ADVICE)
  })

  it('is followed by a short wait while another broker was dead', async () => {
    const topics = [{ name: 'orders', partitions: 6, configs: { 'min.insync.replicas': '1' } }]
    const simulation = await block([1, 3], { topics })
    await simulation.faults.inject('kill-broker', { broker: 3 }, NO_ABORT)
    await simulation.clock.sleep(seconds(15))
    const began = simulation.clock.monotonic()
    const { hint } = await runCommand(simulation, ['recover', 'multi-broker'])
    expect(simulation.clock.monotonic() - began).toBeLessThan(minutes(10))
    expect([hint, listStops(simulation)]).toEqual([expect.stringContaining(PORT_ADVICE), ['kafka2']])
  })
})

describe('the logs of the peers are no evidence', () => {
  it('if one of them reaches the broker', async () => {
    expect(await readStatus(await block([1]))).toBe('unknown')
  })

  it('if they name another broker', async () => {
    expect(await readStatus(await block([1, 3], {}, (peer) => formatFailedFetch(peer, 21)))).toBe('unknown')
  })

  it('against a broker that answers kdr', async () => {
    const simulation = await block([1, 3])
    getDisasters(simulation).hideFromKdr('kafka2', false)
    expect(await readStatus(simulation)).toBe('up')
  })

  it('once the failures have stopped', async () => {
    const simulation = await block([1, 3])
    await simulation.clock.sleep(minutes(10))
    expect(await readStatus(simulation)).toBe('unknown')
  })

  it.each(['kafka1', 'kafka2'])('from before the latest start of %s', async (name) => {
    const simulation = await block([1, 3])
    const { ports, clock } = simulation
    const startedAt = known(clock.now() - seconds(2), 'test')
    const members: typeof ports.platform.members = async (signal) =>
      (await ports.platform.members(signal)).map((node) => (node.name === name ? { ...node, startedAt } : node))
    const restarted = { ...simulation, ports: { ...ports, platform: { ...ports.platform, members } } }
    const listWitnesses = async (each: Simulation) => {
      const { brokers } = await readSurvey(each)
      return brokers.known && brokers.value.flatMap(({ unreachedBy = [] }) => unreachedBy)
    }
    expect([await listWitnesses(restarted), await listWitnesses(simulation)]).toEqual([[], [1, 3]])
  })
})

describe('the hint at memory', () => {
  const MEMORY = "check its memory: the heap, long garbage collections, its limit, and the kernel's log"

  it.each(['never', 'always'] as const)(
    'ends a run whose broker is killed again (restart: %s)',
    async (restartPolicy) => {
      const simulation = openSimulation({ mode: 'kraft', restartPolicy })
      const { state } = simulation
      const node = getSimNode(state, 'kafka2')
      // The kernel kills the process, and the pod stays.
      const kill = () => {
        const { exits } = node
        getDisasters(simulation).cutPower([node.name])
        node.exits = exits + 1
      }
      kill()
      for (let second = 1; second < 600; second += 1)
        state.time.after(seconds(second), () => void (node.state === 'running' && kill()))
      const { why, hint } = await runCommand(simulation, ['recover', 'single-broker', '--broker', '2'])
      expect([why, hint]).toEqual([expect.stringContaining('exited again'), expect.stringContaining(MEMORY)])
    },
  )

  it('is given for a broker that hangs, and again if its restart does not help', async () => {
    const simulation = openSimulation({ mode: 'kraft' })
    getDisasters(simulation).stallDisk('kafka2', true)
    Object.assign(simulation.state.partition('orders', 0) ?? {}, { isr: [1, 3] })
    await simulation.clock.sleep(seconds(45))
    expect((await diagnoseNow(simulation)).because).toContain('lack of memory')
    expect((await runCommand(simulation, ['recover', 'single-broker'])).hint).toContain(MEMORY)
  })
})
