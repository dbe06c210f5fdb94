// A broker that keeps its registration but does not answer: it hangs on a stalled disk, or only kdr cannot reach it.

import { inspect } from 'node:util'
import { describe, expect, it } from 'vitest'
import { appendToLeader, reassignSimPartition } from '../../../src/adapters/simulated/controller.ts'
import { checkBrokersReachable } from '../../../src/cli/commands/doctor/cluster.ts'
import { blameUnreachableBrokers } from '../../../src/cli/commands/doctor/unreachable.ts'
import type { RunEvent } from '../../../src/engine/events.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { KdrError } from '../../../src/errors.ts'
import { getBrokerStatus } from '../../../src/judgement/brokers/status.ts'
import { spellCommands } from '../../../src/model/advice.ts'
import { known, unknown } from '../../../src/model/known.ts'
import type { NodeVolume } from '../../../src/model/node.ts'
import { STANDARD_ASPECTS } from '../../../src/model/survey.ts'
import { identifyDeadBrokers } from '../../../src/steps/quorum/brokers.ts'
import { minutes, seconds } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { isSampled } from '../../helpers/repetitions.ts'
import { formatScreen, readDiagnosisView } from '../diagnose-screen.ts'
import { getDisasters } from '../disasters.ts'
import { diagnoseNow, runCommand } from '../follow-next.ts'
import { composeRun, listViolations, makeGrantApprover, openSimulation } from '../harness.ts'
import { recoverAlone } from '../recover-alone.ts'
import type { Simulation, SimulationOptions } from '../simulation.ts'

const run = (simulation: Simulation, command: string, events?: (event: RunEvent) => void) =>
  runCommand(simulation, command.split(' '), events)

const listStops = ({ world }: Simulation) =>
  world.effects.flatMap(({ by, what, target }) => (by === 'kdr' && what === 'stop' ? [target] : []))

const takeSurvey = (simulation: Simulation) => composeRun(simulation).deps.observe(STANDARD_ASPECTS, null, NO_ABORT)

/** A client writes one record to every partition that can take it. */
const writeEverywhere = ({ state }: Simulation): void => {
  for (const partition of state.partitions())
    if (state.isUp(partition.leader) && partition.isr.length > 1)
      appendToLeader(state, partition, [{ key: null, value: Buffer.from('record') }])
}

/** Stalls the disks, and waits until the other brokers have noticed. */
const stall = async (simulation: Simulation, ...nodes: string[]): Promise<Simulation> => {
  for (const node of nodes) getDisasters(simulation).stallDisk(node, true)
  writeEverywhere(simulation)
  await simulation.clock.sleep(seconds(45))
  return simulation
}

/** The stall ends with the process that has caused it, as a deadlock does. */
const healAtStop = (simulation: Simulation, node: string) => (event: RunEvent) => {
  if (event.type === 'step.acted' && event.step === 'stop-remains') getDisasters(simulation).stallDisk(node, false)
}

const expectHealed = async (simulation: Simulation, stopped: readonly string[]): Promise<void> => {
  expect(listStops(simulation)).toEqual(stopped)
  expect([...listViolations(simulation), ...simulation.world.harms]).toEqual([])
  expect((await diagnoseNow(simulation)).verdict).toBe('healthy')
}

const CLUSTERS: Readonly<Record<string, Partial<SimulationOptions>>> = {
  ZooKeeper: { mode: 'zookeeper' },
  KRaft: { mode: 'kraft' },
  'combined nodes': { mode: 'kraft', combined: 3 },
  'restarting pods': { mode: 'kraft', restartPolicy: 'always' },
}

// CI plays the restart in both modes, and the failed start on the other two clusters.
describe.each(Object.entries(CLUSTERS))('a broker with a stalled disk, with %s', (cluster, options) => {
  it.runIf(isSampled(['ZooKeeper', 'KRaft'].includes(cluster)))(
    'is found by the other brokers, and restarted by plain kdr recover',
    async () => {
      const simulation = await stall(openSimulation(options), 'kafka2')
      const view = await readDiagnosisView(simulation)
      expect(view.next.join(' ')).toBe('recover single-broker --broker 2 --if-needed --cluster simulated')
      expect((await formatScreen(view)).join(' ')).toMatch(/hangs.* no leader that clients reach/)

      const { end } = await recoverAlone(simulation, { events: healAtStop(simulation, 'kafka2') })
      expect(end).toBe('healthy')
      await expectHealed(simulation, ['kafka2'])
    },
  )

  it.runIf(isSampled(['combined nodes', 'restarting pods'].includes(cluster)))(
    'ends the run promptly if it cannot start, with the state of the clients and the repair',
    async () => {
      const simulation = await stall(openSimulation(options), 'kafka2')
      const began = simulation.clock.monotonic()
      const { exit, why, hint, run: id } = await run(simulation, 'recover single-broker')
      expect(simulation.clock.monotonic() - began).toBeLessThan(minutes(6))
      expect([exit, why]).toEqual(['failed', expect.stringMatching(/no progress for 2 min\. Clients can work/)])
      expect(hint).toContain('repair the disk of broker 2')

      getDisasters(simulation).stallDisk('kafka2', false)
      expect((await run(simulation, `runs resume ${id}`)).outcome).toBe('recovered')
      await expectHealed(simulation, ['kafka2'])
    },
  )
})

describe('the stop of a hung broker', () => {
  const openStalled = (options: Partial<SimulationOptions> = {}) =>
    stall(openSimulation({ mode: 'kraft', ...options }), 'kafka2')

  it('needs the approval of a stop', async () => {
    const simulation = await openStalled()
    const approver = makeGrantApprover('simulated', 'restart', 'change')
    expect((await executeRun(composeRun(simulation, { approver }).deps)).exit).toBe('approvalMissing')
    expect(listStops(simulation)).toEqual([])
  })

  it('does not happen if the disk works again while kdr asks', async () => {
    const simulation = await openStalled()
    const { ask } = makeGrantApprover('simulated', 'restart', 'change', 'stop')
    const approver = {
      ask: (...args: Parameters<typeof ask>) => {
        getDisasters(simulation).stallDisk('kafka2', false)
        return ask(...args)
      },
    }
    expect((await executeRun(composeRun(simulation, { approver, broker: 2 }).deps)).outcome).toBe('recovered')
    await expectHealed(simulation, [])
  })

  it('is refused for a last in-sync replica, with the advice to repair the disk', async () => {
    const simulation = await openStalled()
    Object.assign(simulation.state.partition('orders', 1) ?? {}, { isr: [2] })
    const advice = /repair the disk of broker 2.*last in-sync replica of orders-1/
    const { next, instead } = await diagnoseNow(simulation)
    expect([next, spellCommands(instead)]).toEqual([[], expect.stringMatching(advice)])

    const { outcome, why, hint } = await run(simulation, 'recover single-broker --broker 2 --force=min-isr')
    expect([outcome, hint]).toEqual(['refused', expect.stringMatching(advice)])
    expect(`${why} ${hint}`).not.toContain('wait until')
    expect(listStops(simulation)).toEqual([])
  })

  it('is refused for a partition with one replica, and kdr says what the stop would bring back', async () => {
    const solo = { name: 'solo', partitions: 1, assignments: [[2]], configs: { 'min.insync.replicas': '1' } }
    const simulation = await openStalled({ topics: [{ name: 'orders', partitions: 6 }, solo] })
    const balance =
      'solo-0 has no other replica, and is already unavailable. ' +
      'The stop would bring 2 replicated partitions back: orders-1, orders-4'

    const { outcome, hint } = await run(simulation, 'recover single-broker --broker 2')
    expect([outcome, hint]).toEqual(['refused', expect.stringContaining(`${balance}; --force=min-isr`)])
    expect(hint).not.toContain('leave the broker running')
    expect(listStops(simulation)).toEqual([])
  })

  it('is refused while a second broker hangs', async () => {
    const simulation = await stall(openSimulation({ mode: 'kraft' }), 'kafka2', 'kafka3')
    expect(spellCommands((await diagnoseNow(simulation)).instead)).toContain('repair the disks of brokers 2, 3')
    expect((await run(simulation, 'recover single-broker --broker 2')).outcome).toBe('refused')
    expect(listStops(simulation)).toEqual([])
  })

  it('must come before --gone', async () => {
    const simulation = await openStalled({ ids: [1, 2, 3, 4] })
    const { outcome, why } = await run(simulation, 'recover multi-broker --gone 2')
    expect([outcome, why]).toEqual(['refused', expect.stringContaining('broker 2 hangs, but is still registered')])
  })

  it('comes after the start of a dead broker', async () => {
    const topics = [{ name: 'orders', partitions: 6, configs: { 'min.insync.replicas': '1' } }]
    const simulation = await openStalled({ topics })
    await simulation.faults.inject('kill-broker', { broker: 3 }, NO_ABORT)
    await simulation.clock.sleep(seconds(15))
    expect((await recoverAlone(simulation, { events: healAtStop(simulation, 'kafka2') })).end).toBe('healthy')
    const changes = simulation.world.effects.filter(({ by, what }) => by === 'kdr' && /start|stop/.test(what))
    expect(changes.map(({ what, target }) => `${what} ${target}`)).toEqual([
      'start kafka3',
      'stop kafka2',
      'start kafka2',
    ])
  })

  it('is followed by a short wait if it cannot start while another broker was dead', async () => {
    const topics = [{ name: 'orders', partitions: 6, configs: { 'min.insync.replicas': '1' } }]
    const simulation = await openStalled({ topics })
    await simulation.faults.inject('kill-broker', { broker: 3 }, NO_ABORT)
    await simulation.clock.sleep(seconds(15))
    const began = simulation.clock.monotonic()
    const events: string[] = []
    const { outcome } = await run(simulation, 'recover multi-broker', (event) => {
      events.push(inspect(event, { depth: 6 }))
    })
    expect(simulation.clock.monotonic() - began).toBeLessThan(minutes(10))
    expect(outcome).toBe('stopped')
    expect(events.join()).toMatch(/no progress for 2 min.*repair the disk of broker 2.*Clients can work/)
  })

  it('is followed by a longer wait if kdr cannot read the log, which may show a slow start', async () => {
    const simulation = await openStalled()
    const { ports, state } = simulation
    const logs = () => Promise.reject(new Error('permission denied'))
    state.time.after(minutes(8), () => getDisasters(simulation).stallDisk('kafka2', false))
    const { deps } = composeRun({ ...simulation, ports: { ...ports, platform: { ...ports.platform, logs } } })
    const { outcome, why } = await executeRun(deps)
    expect(outcome, spellCommands(why)).toBe('recovered')
    await expectHealed(simulation, ['kafka2'])
  })

  it('ends the run at once if the process survives its kill', async () => {
    const simulation = await openStalled()
    const stop = () => Promise.reject(new KdrError('kafka2 still runs after SIGKILL', { code: 'not-stopped' }))
    const write = { ...simulation.write, platform: { ...simulation.write.platform, stop } }
    const { why } = await executeRun(composeRun(simulation, { write }).deps)
    expect(why).toMatch(/repair the disk of broker 2.*Some clients do not work/)
  })

  it('gives up each read of the stalled disk within a minute, and is still refused', async () => {
    const simulation = await openStalled()
    Object.assign(simulation.state.partition('orders', 1) ?? {}, { isr: [2] })
    const { ports, clock } = simulation
    const waits: number[] = []
    const replicas: typeof ports.platform.replicas = async (node, signal) => {
      const began = clock.monotonic()
      if (node === 'kafka2') await clock.sleep(minutes(60), signal).finally(() => waits.push(clock.monotonic() - began))
      return ports.platform.replicas(node, signal)
    }
    const { deps } = composeRun(simulation, { ports: { ...ports, platform: { ...ports.platform, replicas } } })
    expect((await executeRun(deps)).outcome).toBe('refused')
    expect(waits.length).toBeGreaterThan(0)
    expect(Math.max(...waits)).toBeLessThan(minutes(1))
  })
})

it('takes no dead broker in the journal of an older quorum recovery as silent', () => {
  expect(identifyDeadBrokers().step.migrate?.({ dead: [{ broker: 2 }], unrun: [4] })).toEqual({
    dead: [{ broker: 2, wasSilent: false }],
    unrun: [4],
  })
})

describe('a silent broker that no other broker shows to hang', () => {
  const openHidden = (options: Partial<SimulationOptions> = {}) => {
    const simulation = openSimulation({ mode: 'kraft', ...options })
    getDisasters(simulation).hideFromKdr('kafka2', true)
    return simulation
  }
  const readStatus = async (simulation: Simulation) => getBrokerStatus(await takeSurvey(simulation), 2).status
  /** Takes broker 2 out of the ISR of orders-0, which broker 1 leads. */
  const dropFromIsr = ({ state }: Simulation) => Object.assign(state.partition('orders', 0) ?? {}, { isr: [1, 3] })

  it('gets advice that names the network and the restart, and no next command', async () => {
    const simulation = openHidden()
    const advice = /network between kdr and that broker.*restart it: kdr recover single-broker --broker 2$/
    const { verdict, next, instead } = await diagnoseNow(simulation)
    expect([verdict, next, spellCommands(instead)]).toEqual(['unknown', [], expect.stringMatching(advice)])
    const survey = await takeSurvey(simulation)
    expect(spellCommands(blameUnreachableBrokers(checkBrokersReachable(survey), survey)[0]?.fix)).toMatch(advice)
  })

  it('is stopped only by --broker without --if-needed', async () => {
    const simulation = openHidden()
    for (const flags of ['', ' --broker 2 --if-needed', ' --broker 2 --if-stalled'])
      expect((await run(simulation, `recover single-broker${flags}`)).hint).toContain('check whether clients can write')
    expect(listStops(simulation)).toEqual([])

    const { hint } = await run(simulation, 'recover single-broker --broker 2')
    expect(hint).toContain('network between kdr and')
    expect([listStops(simulation), simulation.world.harms]).toEqual([['kafka2'], []])
  })

  it('is restarted by name as the controller of ZooKeeper, without which no ISR shrinks', async () => {
    const simulation = await stall(openSimulation({ mode: 'zookeeper' }), 'kafka1')
    expect((await diagnoseNow(simulation)).verdict).toBe('unknown')
    expect((await formatScreen(await readDiagnosisView(simulation))).join(' ').replace(/ +/g, ' ')).toMatch(
      /(\d+) of \1 partitions have an unknown state\. Broker 1 is the controller: if it hangs, no ISR shrinks/,
    )
    const { outcome, why } = await run(simulation, 'recover single-broker --broker 1', healAtStop(simulation, 'kafka1'))
    expect(outcome, why).toBe('recovered')
    await expectHealed(simulation, ['kafka1'])
  })

  it('is not restarted as that controller while ZooKeeper shows a reassignment', async () => {
    const simulation = openSimulation({ mode: 'zookeeper', ids: [1, 2, 3, 4] })
    reassignSimPartition(simulation.state, simulation.state.partition('orders', 0), [1, 2, 4])
    await stall(simulation, 'kafka1')
    expect((await run(simulation, 'recover single-broker --broker 1')).why).toContain('a reassignment is running')
  })

  it('does not count as hung if kdr cannot read the offsets that would show its work', async () => {
    const simulation = openHidden()
    dropFromIsr(simulation)
    const { ports } = simulation
    const offsets: typeof ports.kafka.offsets = async (...args) =>
      (await ports.kafka.offsets(...args)).map((each) => ({ ...each, offset: unknown('no answer', 'ListOffsets') }))
    const survey = await takeSurvey({ ...simulation, ports: { ...ports, kafka: { ...ports.kafka, offsets } } })
    expect(getBrokerStatus(survey, 2).status).toBe('unknown')
  })

  it.each(['grows', 'cannot be measured'])('may be catching up on one partition if its disk %s', async (disk) => {
    const simulation = openHidden()
    dropFromIsr(simulation)
    const { ports, clock } = simulation
    const members: typeof ports.platform.members = async (signal) => {
      const usableBytes = disk === 'grows' ? known(1e11 - clock.monotonic(), 'df') : unknown<number>('no answer', 'df')
      const nodes = await ports.platform.members(signal)
      return nodes.map((node) => ({ ...node, volumes: node.volumes.map((volume) => ({ ...volume, usableBytes })) }))
    }
    const survey = await takeSurvey({ ...simulation, ports: { ...ports, platform: { ...ports.platform, members } } })
    expect(getBrokerStatus(survey, 2).status).toBe('unknown')
  })

  it.each([
    ['hung', 'a disk without replicas fills fast', false, 1000],
    ['hung', 'a disk with replicas grows as slowly as the metadata log', true, 0.15],
    ['unknown', 'a second disk with replicas fills fast', true, 1000],
  ])('counts as %s if its first disk stands still, and %s', async (status, _, hasReplicas, bytesPerMs) => {
    const simulation = openHidden()
    dropFromIsr(simulation)
    const { ports, clock } = simulation
    const addDisk = (first: NodeVolume): readonly NodeVolume[] => {
      const { partitionFolders: __, ...empty } = first
      const usableBytes = known(Math.round(1e11 - clock.monotonic() * bytesPerMs), 'df')
      return [first, { ...(hasReplicas ? first : empty), name: 'data2', path: '/second', usableBytes }]
    }
    const members: typeof ports.platform.members = async (signal) =>
      (await ports.platform.members(signal)).map((node) => ({ ...node, volumes: node.volumes.flatMap(addDisk) }))
    const survey = await takeSurvey({ ...simulation, ports: { ...ports, platform: { ...ports.platform, members } } })
    expect(getBrokerStatus(survey, 2).status).toBe(status)
  })

  it('counts as hung once it stays out of an ISR, unless it shows a sign of work', async () => {
    const cases: Readonly<Record<string, (simulation: Simulation) => void>> = {
      'no sign': () => {},
      'rejoins another ISR': ({ state }) => {
        const partition = Object.assign(state.partition('orders', 3) ?? {}, { isr: [1, 3] })
        state.time.after(seconds(5), () => Object.assign(partition, { isr: [1, 3, 2] }))
      },
      'takes writes as a leader': ({ state }) => writeSoon(state, 1),
      'copies as a follower': ({ state }) => writeSoon(state, 3),
      'is throttled': ({ state }) =>
        void state.topics.get('orders')?.configs.set('follower.replication.throttled.replicas', '*'),
      'leads nothing': ({ state }) => {
        for (const partition of state.partitions()) if (partition.leader === 2) partition.leader = 3
      },
    }
    const writeSoon = (state: Simulation['state'], index: number) => {
      const partition = state.partition('orders', index)
      if (partition) state.time.after(seconds(5), () => appendToLeader(state, partition, [{ key: null, value: null }]))
    }

    const hung: string[] = []
    for (const [name, prepare] of Object.entries(cases)) {
      const simulation = openHidden()
      dropFromIsr(simulation)
      prepare(simulation)
      if ((await readStatus(simulation)) === 'hung') hung.push(name)
    }
    expect(hung).toEqual(['no sign'])
  })
})
