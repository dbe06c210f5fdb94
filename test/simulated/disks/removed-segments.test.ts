// Replicas whose oldest segments were removed by hand: kdr lets none of them lead while a disk has those records.

import { describe, expect, it } from 'vitest'
import { getSimNode } from '../../../src/adapters/simulated/cluster.ts'
import { appendToLeader, createSimTopic, electSimLeader } from '../../../src/adapters/simulated/controller.ts'
import { fillSimDisk } from '../../../src/adapters/simulated/disks.ts'
import { updateStatefulSet } from '../../../src/adapters/simulated/lifecycle.ts'
import type { SimPartition } from '../../../src/adapters/simulated/state.ts'
import { createGrantApprover } from '../../../src/engine/approval.ts'
import type { RunEvent } from '../../../src/engine/events.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { NO_TRIMMED_LEADER } from '../../../src/judgement/diagnosis/warnings.ts'
import { GIB, hours, seconds } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { isSampled, sampleOrAll } from '../../helpers/repetitions.ts'
import { formatScreen, readDiagnosisView } from '../diagnose-screen.ts'
import { getDisasters } from '../disasters.ts'
import { checkHealthClaims } from '../false-claims.ts'
import { composeRealRun, findEffectsWithoutIntent, openSimulation } from '../harness.ts'
import { diagnoseComposed } from '../operations.ts'
import { recoverAlone } from '../recover-alone.ts'
import type { SimulationOptions } from '../simulation.ts'

const RECORDS = 100
const REMOVED = 90
const MODES = ['zookeeper', 'kraft'] as const

/** A cluster with the topic `pay`. Broker 2 is the preferred leader of its first partition. */
const openCluster = (
  options: Partial<SimulationOptions>,
  configs: Readonly<Record<string, string>> = {},
  assignments = [
    [2, 3, 1],
    [1, 2, 3],
  ],
) => {
  const simulation = openSimulation({ partitions: 1, ...options })
  const { state, clock } = simulation
  const disasters = getDisasters(simulation)
  const { partitions } = createSimTopic(state, { name: 'pay', assignments, configs })
  const getPartition = (index: number) => partitions[index] as SimPartition
  const nameOf = (broker: number) => state.brokers[broker - 1]?.name ?? ''
  const write = (count: number, index = 0) => {
    const records = Array.from({ length: count }, () => ({ key: null, value: Buffer.from('kept') }))
    state.acknowledge(getPartition(index), appendToLeader(state, getPartition(index), records).records)
  }
  for (const { index } of partitions) write(RECORDS, index)

  const events: RunEvent[] = []
  const toDeps = (acceptLoss: readonly string[]) => {
    const allow = [
      'restart',
      'change',
      'stop',
      ...(options.set ? (['delete'] as const) : []),
      ...(acceptLoss.length > 0 ? (['lose-data'] as const) : []),
    ] as const
    const approver = createGrantApprover({ allow, confirm: state.name, acceptLoss }, state.name)
    return { approver, events: (event: RunEvent) => void events.push(event) }
  }
  return {
    ...{ simulation, state, clock, disasters, getPartition, nameOf, write, events },
    kill: async (...brokers: readonly number[]) => {
      disasters.cutPower(brokers.map(nameOf))
      await clock.sleep(seconds(10))
    },
    start: async (broker: number) => {
      disasters.revive(nameOf(broker))
      await clock.sleep(seconds(15))
    },
    trim: (broker: number, until = REMOVED, index = 0) => {
      state.getLog(broker, getPartition(index)).removed = { until, hasRunSince: false }
    },
    recover: async (...acceptLoss: readonly string[]) => {
      const result = await recoverAlone(simulation, toDeps(acceptLoss))
      expect(findEffectsWithoutIntent(simulation)).toEqual([])
      return result
    },
    restart: (broker: number) => executeRun(composeRealRun(simulation.beside(), { ...toDeps([]), broker })),
    /** The log start offsets on brokers 1 to 3. */
    readStarts: (index = 0) => [1, 2, 3].map((broker) => state.getLog(broker, getPartition(index)).start),
    listChanged: (what: string) =>
      state.effects.flatMap((effect) => (effect.by === 'kdr' && effect.what === what ? [effect.target] : [])),
    readJournal: () => JSON.stringify(events, (_, value) => (typeof value === 'bigint' ? String(value) : value)),
    findEnd: () => events.findLast((event) => event.type === 'run.finished'),
  }
}

type Cluster = ReturnType<typeof openCluster>

const expectWhole = async (cluster: Cluster): Promise<void> => {
  const result = await cluster.recover()
  expect(result, cluster.findEnd()?.why).toMatchObject({ end: 'healthy', exit: 'ok', loss: { kind: 'none' } })
  expect([...cluster.readStarts(0), ...cluster.readStarts(1)]).toEqual([0, 0, 0, 0, 0, 0])
}

// CI plays a test in both modes only if the quorum or the last known ISR decides its result.
describe.each(MODES)('a stopped broker without its oldest segments, with %s', (mode) => {
  it.each(sampleOrAll([mode === 'kraft' ? REMOVED : RECORDS], [REMOVED, RECORDS]))(
    'fetches only that partition again if %i records are gone, and then leads',
    async (until) => {
      const cluster = openCluster({ mode })
      await cluster.kill(2)
      cluster.trim(2, until)
      const untouched = cluster.state.getLog(2, cluster.getPartition(1))
      await expectWhole(cluster)
      expect(cluster.listChanged('move-aside')).toEqual(['kafka2'])
      expect(cluster.state.getLog(2, cluster.getPartition(1))).toBe(untouched)
      expect(cluster.getPartition(0).leader).toBe(2)
      expect(cluster.readJournal()).toContain(`broker 2 lacks the oldest ${until} records of pay-0, which broker 3 has`)
    },
  )

  it.runIf(isSampled(mode === 'zookeeper'))(
    'is not started if its disk has no room for both copies, and kdr names the space',
    async () => {
      const cluster = openCluster({ mode })
      fillSimDisk(cluster.state, getSimNode(cluster.state, 'kafka2'), { leftovers: 0, left: 1.5 * GIB })
      await cluster.kill(2)
      cluster.trim(2)
      await cluster.restart(2)
      expect(cluster.findEnd()?.why).toMatch(/the new copies need 1(\.\d)? Gi?B in \S+, which has 1\.\d Gi?B free/)
      expect([...cluster.listChanged('move-aside'), ...cluster.listChanged('start')]).toEqual([])
    },
  )

  it.each([
    ['with the other brokers', () => ['kafka1', 'kafka3', 'kafka2']],
    ['with every node', ({ state }: Cluster) => state.nodes.map(({ name }) => name)],
  ])('starts after a whole replica if it died %s', async (_, listNodes) => {
    const cluster = openCluster({ mode })
    cluster.disasters.cutPower(listNodes(cluster))
    await cluster.clock.sleep(seconds(10))
    cluster.trim(2)
    await expectWhole(cluster)
    expect(cluster.listChanged('start').filter((name) => name.startsWith('kafka'))[0]).not.toBe('kafka2')
  })

  it.runIf(isSampled(mode === 'kraft'))(
    'gets a copy if each broker lacks old records of another partition',
    async () => {
      const cluster = openCluster({ mode }, {}, [
        [2, 3, 1],
        [1, 2, 3],
        [3, 1, 2],
      ])
      await cluster.kill(1, 2, 3)
      for (const index of [0, 1, 2]) cluster.trim(index + 1, REMOVED, index)
      await expectWhole(cluster)
      expect(cluster.readStarts(2)).toEqual([0, 0, 0])
    },
  )

  it('does not lead as the last replica in sync if a stale one has the same records', async () => {
    const cluster = openCluster({ mode })
    await cluster.kill(1, 3)
    await cluster.kill(2)
    await cluster.start(3)
    cluster.trim(2)
    await expectWhole(cluster)
  })

  it.runIf(isSampled(mode === 'zookeeper'))(
    'asks, and counts the loss, if no replica has both the oldest and the newest records',
    async () => {
      const cluster = openCluster({ mode })
      await cluster.kill(1, 3)
      cluster.write(5)
      await cluster.kill(2)
      cluster.trim(2)
      expect((await cluster.recover()).end).toBe('run-stopped')
      expect(cluster.readStarts()).toEqual([0, REMOVED, 0])
      expect(cluster.findEnd()?.why).toContain('--accept-loss pay:0')

      const loss = { records: REMOVED, partitions: { 'pay-0': REMOVED } }
      expect(await cluster.recover('pay-0')).toMatchObject({ end: 'healthy', exit: 'breached', loss })
      expect(cluster.state.getLog(1, cluster.getPartition(0)).end).toBe(RECORDS + 5)
      expect(cluster.readJournal()).toContain(
        'pay-0: the oldest 90 records were removed from the replica with the newest',
      )
    },
  )

  it.runIf(isSampled(mode === 'kraft'))(
    'is not chosen for an unclean election beside an equally long replica that is whole',
    async () => {
      const cluster = openCluster({ mode }, {}, [[1, 2, 3]])
      await cluster.kill(1, 2)
      await cluster.kill(3)
      cluster.trim(1)
      for (const broker of [1, 2]) await cluster.start(broker)
      await cluster.simulation.faults.inject('wipe-broker', { broker: 3 }, NO_ABORT)
      const partitions = [...cluster.state.partitions()].map(({ topic, index }) => `${topic.name}-${index}`)
      expect((await cluster.recover(...partitions)).end).toBe('healthy')
      expect(cluster.readStarts()).toEqual([0, 0, 0])
    },
  )

  it.runIf(isSampled(mode === 'kraft'))(
    'counts the loss of the only replica once, and not again at its next failure',
    async () => {
      const cluster = openCluster({ mode }, {}, [[2]])
      await cluster.kill(2)
      cluster.trim(2)
      expect((await cluster.recover()).end).toBe('run-stopped')
      expect(await cluster.recover('pay-0')).toMatchObject({ end: 'healthy', loss: { records: REMOVED } })
      await cluster.kill(2)
      expect(await cluster.recover()).toMatchObject({ exit: 'ok', loss: { kind: 'none' } })
    },
  )
})

describe('other platforms', () => {
  it.each(sampleOrAll([[[2]], [[1, 2, 3]]], [[[2]], [[2, 3]], [[1, 2, 3]]]))(
    'repairs a combined node after the death of %j',
    async (brokers) => {
      const cluster = openCluster({ mode: 'kraft', combined: 3 })
      await cluster.kill(...brokers)
      cluster.trim(2)
      await expectWhole(cluster)
    },
  )

  it.each([0, 2])('repairs a pod whose StatefulSet was scaled down to %i', async (replicas) => {
    const cluster = openCluster({ mode: 'kraft', restartPolicy: 'always', set: true }, {}, [
      [3, 2, 1],
      [1, 2, 3],
    ])
    const set = cluster.state.statefulSets.find(({ role }) => role === 'broker')
    if (set !== undefined) updateStatefulSet(cluster.state, set, { replicas })
    await cluster.clock.sleep(seconds(120))
    cluster.trim(3)
    await expectWhole(cluster)
  })
})

describe('a broker that its platform has restarted without its oldest segments', () => {
  /** Runs the recovery of broker 2, which is back by the time that the run begins. */
  const recoverRestarted = async (cluster: Cluster, onEvent: (event: RunEvent) => void = () => {}) => {
    await cluster.start(2)
    const events = (event: RunEvent) => onEvent(event) ?? void cluster.events.push(event)
    return executeRun(composeRealRun(cluster.simulation.beside(), { broker: 2, ifNeeded: true, events }))
  }
  const openTrimmed = async (options: Partial<SimulationOptions> = {}, configs = {}): Promise<Cluster> => {
    const cluster = openCluster({ mode: 'kraft', ...options }, configs)
    await cluster.kill(2)
    cluster.trim(2)
    return cluster
  }

  it('is not elected while its disk is unread, and the advised command repairs it', async () => {
    const cluster = await openTrimmed()
    cluster.state.hooks.hidesDisk = (broker) => broker === 2
    expect(await recoverRestarted(cluster)).toMatchObject({ exit: 'ok' })
    expect([cluster.getPartition(0).leader, ...cluster.readStarts()]).toEqual([3, 0, REMOVED, 0])
    expect(cluster.findEnd()?.verdict?.followUps).toEqual([
      {
        text: expect.stringContaining('Repair pay-0 on broker 2'),
        command: expect.stringContaining('single-broker --broker 2'),
      },
    ])

    cluster.state.hooks.hidesDisk = () => false
    expect(await cluster.restart(2)).toMatchObject({ exit: 'ok' })
    expect([cluster.getPartition(0).leader, ...cluster.readStarts()]).toEqual([2, 0, 0, 0])
  })

  it('gets the advice of a reassignment where it cannot be kept stopped', async () => {
    const cluster = await openTrimmed({ restartPolicy: 'always' })
    await recoverRestarted(cluster)
    expect(cluster.findEnd()?.verdict?.followUps?.map(({ command }) => command)).toEqual([
      expect.stringMatching(/"replicas":\[3,1\].* && sleep 30 && .*"replicas":\[2,3,1\]/),
    ])
  })

  it.each([
    ['is not elected', {}, 3],
    ['is elected if a size limit may explain its log start', { 'retention.bytes': '1000' }, 2],
  ])('with a disk that kdr cannot read %s', async (_, configs, leader) => {
    const cluster = await openTrimmed({}, configs)
    cluster.state.hooks.hidesDisk = (broker) => broker === 2
    await recoverRestarted(cluster)
    expect(cluster.getPartition(0).leader).toBe(leader)
  })

  it("has its loss counted if Kafka's own balancing elects it after the verification", async () => {
    const cluster = await openTrimmed({ restartPolicy: 'always' })
    const result = await recoverRestarted(cluster, (event) => {
      if (event.type === 'step.started' && event.step === 'elect-preferred')
        electSimLeader(cluster.state, 'preferred', cluster.getPartition(0))
    })
    expect(result).toMatchObject({ exit: 'breached', verdict: { loss: { kind: 'exact', records: REMOVED } } })
  })

  it('makes kdr ask before it starts the last broker that has the old records, if it leads already', async () => {
    const cluster = await openTrimmed()
    await cluster.start(2)
    await cluster.kill(3)
    expect(cluster.readStarts()).toEqual([REMOVED, REMOVED, 0])
    expect((await cluster.recover()).end).toBe('run-stopped')
    expect(cluster.readStarts()).toEqual([REMOVED, REMOVED, 0])
    expect(await cluster.recover('pay-0')).toMatchObject({ end: 'healthy', loss: { records: REMOVED } })
  })
})

describe('ordinary differences of the log starts', () => {
  const deleteByKafka = ({ state, getPartition }: Cluster) => {
    const log = state.getLog(2, getPartition(0))
    log.startAt(REMOVED, state.now)
    log.removed = { until: REMOVED, hasRunSince: false }
  }
  const removeExpired = async (cluster: Cluster) => {
    await cluster.clock.sleep(hours(2))
    cluster.trim(2)
  }
  const removeDeleted = (cluster: Cluster) => {
    for (const broker of [1, 3])
      cluster.state.getLog(broker, cluster.getPartition(0)).startAt(REMOVED, cluster.state.now)
    cluster.trim(2)
  }

  it.each([
    ['Kafka has deleted the segments on this replica only', { 'retention.bytes': '1000' }, deleteByKafka],
    ['the removed records have expired', { 'retention.ms': `${hours(1)}` }, removeExpired],
    ['the leader has deleted the removed records too', {}, removeDeleted],
  ])('cause no copy and no line if %s', async (_, configs, prepare) => {
    const cluster = openCluster({ mode: 'kraft' }, configs)
    await cluster.kill(2)
    await prepare(cluster)
    expect(await cluster.recover()).toMatchObject({ exit: 'ok', loss: { kind: 'none' } })
    expect([cluster.listChanged('move-aside'), cluster.getPartition(0).leader]).toEqual([[], 2])
    expect(cluster.readJournal()).not.toMatch(/lacks the oldest|were removed|Repair pay/)
  })
})

describe('the diagnosis of a running trimmed replica', () => {
  const LACK = 'broker 2 lacks the oldest 90 records of pay-0'
  const openRunning = async (options: Partial<SimulationOptions> = {}, configs = {}) => {
    const cluster = openCluster({ mode: 'kraft', ...options }, configs)
    const down = cluster.kill(2)
    cluster.trim(2)
    await down
    if (options.restartPolicy !== 'always') await cluster.start(2)
    await cluster.clock.sleep(seconds(30))
    return cluster
  }

  it.each(MODES)('is at-risk for every command, and kdr recover repairs it, with %s', async (mode) => {
    const cluster = await openRunning({ mode })
    expect(await readDiagnosisView(cluster.simulation)).toMatchObject({
      diagnosis: { verdict: 'at-risk', because: expect.stringContaining(LACK) },
      action: { scenario: 'single-broker', broker: 2 },
      doNot: expect.arrayContaining([NO_TRIMMED_LEADER.text]),
    })
    expect(await checkHealthClaims(cluster.simulation)).toEqual([])
    await expectWhole(cluster)
    expect([cluster.listChanged('move-aside'), cluster.getPartition(0).leader]).toEqual([['kafka2'], 2])
  })

  it.each([
    ['the disk cannot be read', {}, {}, 'kdr recover single-broker --broker 2'],
    ['the platform restarts the broker', { restartPolicy: 'always' }, {}, 'kafka-reassign-partitions'],
    ['a guard refuses the stop', {}, { 'min.insync.replicas': '3' }, 'kdr recover single-broker --broker 2'],
  ] as const)('only prints the repair if %s', async (why, options, configs, command) => {
    const cluster = await openRunning(options, configs)
    cluster.state.hooks.hidesDisk = () => why === 'the disk cannot be read'
    const { end, attempts, state } = await cluster.recover()
    expect([end, attempts]).toEqual(['by-hand', []])
    expect((await formatScreen(state.view)).join('\n')).toContain(command)
  })

  it('stops no broker if the leader has deleted the records since the diagnosis', async () => {
    const cluster = await openRunning()
    const { exit } = await recoverAlone(cluster.simulation, {}, async () => {
      for (const id of [1, 3]) cluster.state.getLog(id, cluster.getPartition(0)).startAt(REMOVED, cluster.state.now)
    })
    expect([exit, cluster.listChanged('stop')]).toEqual(['ok', []])
  })

  it('is not hidden by another risk', async () => {
    const { simulation, state } = await openRunning({ mode: 'zookeeper' })
    createSimTopic(state, { name: 'alone', assignments: [[1]], configs: { 'min.insync.replicas': '2' } })
    const { diagnosis, doNot } = await readDiagnosisView(simulation)
    expect(diagnosis.because).toMatch(new RegExp(`alone has fewer replicas.*${LACK}.*--broker 2`))
    expect(doNot[0]).toBe(NO_TRIMMED_LEADER.text)
  })

  it('says that kdr could not check', async () => {
    const deps = composeRealRun((await openRunning()).simulation)
    const kafka = { ...deps.ports.kafka, offsets: () => Promise.reject(new Error('no answer')) }
    const { diagnosis } = await diagnoseComposed({ ...deps, ports: { ...deps.ports, kafka } })
    expect(diagnosis).toMatchObject({ recovery: null, notSeen: [expect.stringContaining('lacks old records')] })
  })
})
