// kdr verify in the simulated cluster: it passes on a healthy one, and each problem alone makes it fail by name.

import { describe, expect, it } from 'vitest'
import { kafkaResponseError } from '../../../src/adapters/kafka/protocol/error-codes.ts'
import { findMemberlessGroups } from '../../../src/backup/store/memberless-groups.ts'
import { writeSavedSurvey } from '../../../src/backup/store/saved-surveys.ts'
import type { RunDeps, RunResult } from '../../../src/engine/interaction.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { computeOverallGrade, type VerifyGrade } from '../../../src/judgement/findings.ts'
import { spellCommands } from '../../../src/model/advice.ts'
import type { PlainWord } from '../../../src/model/evidence.ts'
import { known, unknown } from '../../../src/model/known.ts'
import type { Connector } from '../../../src/model/survey.ts'
import type { ReadPorts, WritePorts } from '../../../src/ports/world.ts'
import type { MemberlessGroupFinder } from '../../../src/scenarios/verify/application.ts'
import {
  DEFAULT_VERIFY_THRESHOLDS,
  type VerifyOptions,
  type VerifyPartReport,
} from '../../../src/scenarios/verify/report.ts'
import { buildVerifyRunbook } from '../../../src/scenarios/verify/runbook.ts'
import { createSurveyTaker } from '../../../src/survey/observe.ts'
import { takeSavedSurvey } from '../../../src/survey/saved-survey.ts'
import { hours, seconds } from '../../../src/units.ts'
import { electDamagedCopy } from '../../contract/coordinators.contract.ts'
import { createMemoryStore } from '../../helpers/memory-store.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { toCoordinatorSubject } from '../coordinator-subject.ts'
import { getDisasters } from '../disasters.ts'
import { composeRun, findEffectsWithoutIntent, openSimulation } from '../harness.ts'
import { diagnoseComposed } from '../operations.ts'
import { exportManifestFile, openWithSchemas } from '../registry-setup.ts'
import { produceSampleRecords } from '../restore-setup.ts'
import type { Simulation, SimulationOptions } from '../simulation.ts'

const OPTIONS: VerifyOptions = {
  parts: ['system', 'application', 'performance'],
  thresholds: DEFAULT_VERIFY_THRESHOLDS,
  platform: true,
  schemas: null,
  applications: [{ name: 'shop', health: ['http://shop/health'] }],
  event: { url: 'http://shop/events', topic: 'events' },
  baseline: null,
  load: null,
}

const TOPICS = [
  { name: 'orders', partitions: 3, configs: { 'min.insync.replicas': '2' } },
  { name: 'events', partitions: 1, configs: { 'min.insync.replicas': '2' } },
  { name: '__consumer_offsets', partitions: 5, configs: { 'min.insync.replicas': '2', 'cleanup.policy': 'compact' } },
]

/** A cluster with schemas, an application, and a group that has read everything. It has run for an hour. */
const stage = async (options: Partial<SimulationOptions> = {}): Promise<Simulation> => {
  const simulation = await openWithSchemas({
    topics: [...TOPICS, { name: '__kdr_orders', partitions: 3, configs: { 'min.insync.replicas': '2' } }],
    applications: [{ name: 'shop', topic: 'events' }],
    ...options,
  })
  for (const partition of [0, 1, 2]) await produceSampleRecords(simulation, 'orders', partition, 0, 100, 10)
  await commit(simulation, [100n, 100n, 100n])
  await simulation.clock.sleep(hours(1))
  return simulation
}

const commit = (simulation: Simulation, offsets: readonly bigint[]): Promise<void> =>
  simulation.write.restore.commitOffsets(
    'billing',
    offsets.map((offset, partition) => ({ topic: 'orders', partition, offset, leaderEpoch: -1, metadata: '' })),
    NO_ABORT,
  )

interface Verified {
  readonly result: RunResult
  readonly parts: readonly VerifyPartReport[]
  /** The ids of the checks with this result. */
  having(grade: PlainWord<VerifyGrade>): readonly string[]
  detailOf(id: string): string
}

interface Changes {
  readonly findMemberless?: MemberlessGroupFinder
  readonly options?: Partial<VerifyOptions>
  readonly ports?: Partial<ReadPorts>
  readonly write?: Partial<WritePorts>
}

const verify = async (
  simulation: Simulation,
  { options, findMemberless, ports: read, write }: Changes = {},
): Promise<Verified> => {
  const ports = { ...simulation.ports, ...read }
  const { endpoints } = simulation
  const zookeeper = ports.coordination === null ? [] : simulation.zookeeperServers
  const observe = createSurveyTaker(ports, {
    endpoints,
    zookeeper,
    deadline: seconds(6),
    connect: ports.connect === null ? [] : ['http://connect:8083'],
  })
  const { deps, events } = composeRun(simulation, { ports, observe, write: { ...simulation.write, ...write } })
  const result = await executeRun({
    ...deps,
    scenario: buildVerifyRunbook(null, ports.kafka, (survey) => diagnoseComposed(deps, { survey }), findMemberless),
    options: { ...OPTIONS, ...options },
  } as unknown as RunDeps<VerifyOptions>)
  const parts = events.flatMap((event) =>
    event.type === 'step.settled' && event.step.startsWith('judge-') ? [event.target as VerifyPartReport] : [],
  )
  const checks = parts.flatMap((part) => part.checks)
  return {
    result,
    parts,
    having: (grade) => checks.filter((check) => check.result === grade).map(({ id }) => id),
    detailOf: (id) => spellCommands(checks.find((check) => check.id === id)?.detail ?? ''),
  }
}

describe('kdr verify', () => {
  it('passes on a healthy cluster, and says what it did not check', async () => {
    const simulation = await stage()
    const { result, parts, having, detailOf } = await verify(simulation)
    expect(having('FAIL')).toEqual([])
    expect(having('UNKNOWN')).toEqual([])
    expect(having('INCONCLUSIVE')).toEqual(['throughput', 'latency'])
    expect(result).toMatchObject({ exit: 'ok', outcome: 'recovered' })
    expect(detailOf('lag')).toContain('all caught up')
    expect(parts.flatMap(({ notChecked }) => notChecked.map(({ what }) => what))).toEqual([
      'Kafka Connect',
      'Metrics of last week',
    ])
    expect(parts.flatMap(({ checks }) => checks).filter(({ commands }) => commands.length === 0)).toEqual([])
    expect(findEffectsWithoutIntent(simulation)).toEqual([])
  })

  it('fails if a group coordinator refuses, and does not take its groups for none', async () => {
    const simulation = await stage({ mode: 'kraft' })
    await electDamagedCopy(toCoordinatorSubject(simulation), 'group', 0)
    const { having, detailOf } = await verify(simulation, { options: { parts: ['application'] } })
    expect([having('FAIL'), having('UNKNOWN')]).toEqual([
      ['group-coordinators'],
      ['group-offsets', 'group-state', 'lag'],
    ])
    expect(detailOf('group-coordinators')).toContain('could not load __consumer_offsets-0')
  })

  it('says on how many partitions of a large cluster it has not compared the brokers', async () => {
    const topics = [
      { name: 'a', partitions: 3000 },
      { name: 'b', partitions: 7 },
    ]
    const simulation = openSimulation({ mode: 'kraft', topics })
    const kafka = { ...simulation.ports.kafka, brokerMetadata: async () => ({ brokers: [1, 2, 3], topics: [] }) }
    const { parts } = await verify(simulation, { ports: { kafka }, options: { parts: ['system'] } })
    expect(parts[0]?.notChecked.map(({ what }) => what)).toContain("the brokers' agreement on 7 partitions")
  })

  it('fails if a partition is under-replicated while every node runs', async () => {
    const simulation = await stage({ faults: { slowCatchUp: { by: hours(5), times: 1 } } })
    await simulation.faults.inject('stop-broker', { broker: 3 }, NO_ABORT)
    getDisasters(simulation).revive('kafka3')
    await simulation.clock.sleep(hours(1))
    const { partitions } = await simulation.ports.kafka.metadata(NO_ABORT)
    await simulation.write.kafka.electLeaders('preferred', [...partitions.rows()], NO_ABORT)
    const { result, having } = await verify(simulation)
    expect(having('FAIL')).toEqual(['under-replicated'])
    expect(result.exit).toBe('failed')
  })

  it('fails for a connector that runs although its task has failed', async () => {
    const connectors: readonly Connector[] = [{ name: 'sink', state: 'RUNNING', tasks: [{ id: 0, state: 'FAILED' }] }]
    const { result, having, detailOf } = await verify(await stage(), {
      ports: { connect: { connectors: async () => connectors } },
    })
    expect(having('FAIL')).toEqual(['connect'])
    expect(detailOf('connect')).toContain('sink task 0 is FAILED')
    expect(result.why).toContain('sink task 0 is FAILED')
  })

  it('fails for a connector that is in the baseline but no longer in the cluster', async () => {
    const baseline = { load: { at: 0, bytesPerSecond: 1, p99: 1 }, schemas: null, connectors: ['sink', 'source'] }
    const connectors: readonly Connector[] = [{ name: 'sink', state: 'RUNNING', tasks: [{ id: 0, state: 'RUNNING' }] }]
    const { having, detailOf } = await verify(await stage(), {
      options: { baseline },
      ports: { connect: { connectors: async () => connectors } },
    })
    expect(having('FAIL')).toEqual(['connect'])
    expect(detailOf('connect')).toBe('the baseline also has source')
  })

  it('fails if schemas have other ids than in the export', async () => {
    const simulation = await stage()
    const { file, manifest } = await exportManifestFile(simulation)
    const shifted = { ...manifest, versions: manifest.versions.map((each) => ({ ...each, id: each.id + 1 })) }
    simulation.files.set(file.path, JSON.stringify(shifted))
    const schemas = { path: file.path, sha256: await simulation.ports.files.digest(JSON.stringify(shifted)) }
    const { having } = await verify(simulation, { options: { schemas } })
    expect(having('FAIL')).toEqual(['registry-schemas'])
  })

  it('fails for a committed offset beyond the log end offset', async () => {
    const simulation = await stage()
    await commit(simulation, [100n, 1000n, 100n])
    const { having, detailOf } = await verify(simulation)
    expect(having('FAIL')).toEqual(['group-offsets'])
    expect(detailOf('group-offsets')).toContain('billing is at 1000 of orders-1, which ends at 100')
  })

  it.each([
    [
      'a running group that does not advance',
      0n,
      'Stable',
      ['lag'],
      'billing has members, but has not advanced for 1 min 10 s in orders-1',
    ],
    [
      'a running group before the log start offset that may still commit',
      50n,
      'Stable',
      [],
      'billing is at 10 of orders-1, which starts at 50',
    ],
    [
      'an abandoned group before the log start offset',
      50n,
      'Empty',
      [],
      'billing is at 10 of orders-1, which starts at 50',
    ],
  ])('names %s', async (_, start, state, failed, text) => {
    const simulation = await stage()
    await commit(simulation, [100n, 10n, 100n])
    await simulation.write.restore.deleteRecords([{ topic: 'orders', partition: 1, before: start }], NO_ABORT)
    Object.assign(simulation.state.groups.get('billing') ?? {}, { state, topics: ['orders'] })

    const { having, detailOf } = await verify(simulation)
    expect(having('FAIL')).toEqual(failed)
    expect(detailOf(failed[0] ?? 'group-offsets')).toContain(text)
  })

  it('passes a running group that commits only once a minute', async () => {
    const simulation = await stage()
    await commit(simulation, [100n, 10n, 100n])
    Object.assign(simulation.state.groups.get('billing') ?? {}, { state: 'Stable', topics: ['orders'] })
    const { backup } = simulation.ports
    const commitsAt = simulation.clock.now() + seconds(60)
    const groupOffsets: typeof backup.groupOffsets = async (...asked) => {
      const groups = await backup.groupOffsets(...asked)
      if (simulation.clock.now() < commitsAt) return groups
      return groups.map((group) => ({ ...group, offsets: group.offsets.map((each) => ({ ...each, offset: 100n })) }))
    }

    const { having, detailOf } = await verify(simulation, { ports: { backup: { ...backup, groupOffsets } } })
    expect(having('PASS'), detailOf('lag')).toContain('lag')
  })

  it('fails for a disk that is 90 % full', async () => {
    const simulation = await stage()
    const { kafka } = simulation.ports
    const full = { path: '/data', error: null, usableBytes: 10, totalBytes: 100 }
    const logDirs: typeof kafka.logDirs = async (brokers, ...rest) =>
      new Map(await kafka.logDirs(brokers, ...rest)).set(2, known([full], 'test'))
    const { having, detailOf } = await verify(simulation, { ports: { kafka: { ...kafka, logDirs } } })
    expect(having('FAIL')).toEqual(['disk'])
    expect(detailOf('disk')).toContain('broker 2 /data is 90 % full')
  })

  it('fails if Schema Registry answers reads but cannot write', async () => {
    const simulation = await stage()
    const register = async () => Promise.reject(new Error('the leader does not store it'))
    const { having, detailOf } = await verify(simulation, {
      write: { registry: { ...simulation.write.registry, register } },
    })
    expect(having('FAIL')).toEqual(['registry-proof'])
    expect(detailOf('registry-proof')).toContain('a write fails')
  })

  it('fails for lag that grows, and estimates when a group with shrinking lag will catch up', async () => {
    const simulation = await stage()
    const { backup } = simulation.ports
    let end = 100
    const groupOffsets: typeof backup.groupOffsets = async (...asked) => {
      await produceSampleRecords(simulation, 'orders', 0, end, 50, 10)
      end += 50
      return backup.groupOffsets(...asked)
    }
    const growing = await verify(simulation, { ports: { backup: { ...backup, groupOffsets } } })
    expect(growing.having('FAIL')).toEqual(['lag'])
    expect(growing.detailOf('lag')).toContain('billing is 400 records behind, and that grows')
    const reads: typeof backup.groupOffsets = async (...asked) => {
      const groups = await backup.groupOffsets(...asked)
      const next = (groups[0]?.offsets[0]?.offset ?? 0n) + 10n
      await commit(simulation, [next, 100n, 100n])
      return groups
    }
    const shrinking = await verify(simulation, { ports: { backup: { ...backup, groupOffsets: reads } } })
    expect(shrinking.having('FAIL')).toEqual([])
    expect(shrinking.detailOf('lag')).toMatch(/caught up in about 6 min/)
  })

  it('reports a check as unknown, never as passed, if it cannot read the consumer groups', async () => {
    const simulation = await stage()
    const { backup } = simulation.ports
    const groupOffsets = async () => Promise.reject(new Error('no coordinator answers'))
    const { result, having } = await verify(simulation, { ports: { backup: { ...backup, groupOffsets } } })
    expect(having('UNKNOWN')).toEqual(['group-offsets', 'group-state', 'lag'])
    expect(result.exit).toBe('unknown')
  })

  it('does not mistake a missing permission for a broken broker', async () => {
    const createTopic = async () => Promise.reject(kafkaResponseError('topic __kdr_canary_x was not created', 29))
    const simulation = await stage()
    const { having, detailOf } = await verify(simulation, {
      write: { probe: { ...simulation.write.probe, createTopic } },
    })
    expect(having('FAIL')).toEqual([])
    expect(having('UNKNOWN')).toEqual(['canary', 'canary-time'])
    expect(detailOf('canary')).toContain('AUTHORIZATION_FAILED')
  })

  it('treats the successful creation of a topic as proof of a quorum if it can reach only the brokers, and not ZooKeeper', async () => {
    const simulation = await stage()
    const only = { ports: { coordination: null }, options: { parts: ['system'], platform: false } } as const
    const well = await verify(simulation, only)
    expect(well.having('UNKNOWN')).toEqual([])
    expect(well.having('FAIL')).toEqual([])
    expect(well.detailOf('quorum')).toMatch(/there is a quorum, controller \d/)
    await simulation.faults.inject('stop-zookeeper', {}, NO_ABORT)
    const lost = await verify(simulation, only)
    expect(lost.having('PASS')).not.toContain('quorum')
    expect(lost.having('PASS')).not.toContain('leaderless')
    expect(lost.result.exit).not.toBe('ok')
  })

  it('exits with 0 on a cluster without groups and schemas, and marks their checks as not checked', async () => {
    const simulation = openSimulation({ mode: 'kraft', registries: 2 })
    const { result, having } = await verify(simulation, { options: { applications: [], event: null } })
    expect(having('NOT_CHECKED')).toEqual(
      expect.arrayContaining(['registry-schemas', 'registry-proof', 'group-offsets', 'lag']),
    )
    expect(result.exit).toBe('ok')
    const { parts } = await verify(simulation, { options: { parts: ['application'], applications: [], event: null } })
    expect(computeOverallGrade(parts.flatMap(({ checks }) => checks))).toBe('INCONCLUSIVE')
  })

  it('reports the lag as unknown while topics may be hidden from it', async () => {
    const simulation = await stage()
    const { kafka } = simulation.ports
    const metadata: typeof kafka.metadata = async (until) => ({
      ...(await kafka.metadata(until)),
      complete: unknown('kdr may not describe pay-*', 'test'),
    })
    const { having, detailOf } = await verify(simulation, {
      ports: { kafka: { ...kafka, metadata } },
      options: { parts: ['application'] },
    })
    expect(having('UNKNOWN')).toEqual(['group-offsets', 'lag'])
    expect(detailOf('lag')).toContain('kdr may not describe pay-*')
  })

  it('fails for a controller that runs but takes no part in the quorum', async () => {
    const simulation = openSimulation({ mode: 'kraft' })
    getDisasters(simulation).cutOff('ctl1', true)
    await simulation.clock.sleep(seconds(30))
    const { having, detailOf } = await verify(simulation, { options: { parts: ['system'] } })
    expect(having('FAIL')).toEqual(['quorum'])
    expect(detailOf('quorum')).toBe('ctl1 runs, but takes no part in the quorum')
  })

  it('compares the throughput and latency of its test load with the baseline', async () => {
    const simulation = await stage()
    const load = { length: seconds(2), bytes: 4 * 1024 * 1024 }
    const options = { parts: ['performance'], load } as const
    const first = await verify(simulation, { options })
    const now = first.parts[0]?.load
    if (now === null || now === undefined) throw new Error('no load was measured')
    expect(now.bytesPerSecond).toBeGreaterThan(0)
    const against = (bytesPerSecond: number, p99: number) =>
      verify(simulation, {
        options: { ...options, baseline: { load: { at: 0, bytesPerSecond, p99 }, schemas: null, connectors: null } },
      })
    expect((await against(now.bytesPerSecond, now.p99 * 2)).having('PASS')).toEqual(['throughput', 'latency'])
    expect((await against(now.bytesPerSecond * 3, now.p99 / 10)).having('FAIL')).toEqual(['throughput', 'latency'])
    const { partitions } = await simulation.ports.kafka.metadata(NO_ABORT)
    expect(partitions.topics.filter(({ name }) => name.startsWith('__kdr_canary_'))).toEqual([])
  })
})

it.each([
  { is: 'commits after 45 s', commitsAfter: 45, result: 'PASS' },
  { is: 'is configured to work that way', configured: ['bill*'], result: 'INCONCLUSIVE' },
  { is: 'has advanced that way between saved states', saved: 'Empty', result: 'INCONCLUSIVE' },
  { is: 'had members until its consumer was killed', saved: 'Stable', result: 'FAIL' },
  { is: 'kdr knows nothing about', result: 'FAIL' },
] as const)('a lagging group without members that $is gets $result', async (given) => {
  const [simulation, store] = [await stage(), createMemoryStore()]
  const { ports, clock, state } = simulation
  const setState = (to: string) => Object.assign(state.groups.get('billing') ?? {}, { state: to })
  for (const offset of given.saved === undefined ? [] : [50n, 100n]) {
    await commit(simulation, [offset, 100n, 100n])
    setState(given.saved ?? '')
    await writeSavedSurvey(
      store,
      await takeSavedSurvey(ports, { cluster: 'prod', timeout: seconds(9) }, NO_ABORT),
      NO_ABORT,
    )
    setState('Empty')
    await clock.sleep(seconds(60))
  }

  const commitsAt = clock.now() + seconds(given.commitsAfter ?? 3600)
  let end = 100
  const groupOffsets: typeof ports.backup.groupOffsets = async (...asked) => {
    if (clock.now() > commitsAt) await commit(simulation, [BigInt(end), 100n, 100n])
    await produceSampleRecords(simulation, 'orders', 0, end, 10, 10)
    end += 10
    return ports.backup.groupOffsets(...asked)
  }
  const { having, detailOf } = await verify(simulation, {
    options: {
      parts: ['application'],
      thresholds: { ...DEFAULT_VERIFY_THRESHOLDS, memberlessGroups: given.configured ?? [] },
    },
    ports: { backup: { ...ports.backup, groupOffsets } },
    findMemberless: (groups, signal) => findMemberlessGroups(store, 'prod', groups, signal),
  })
  expect(having(given.result), detailOf('lag')).toContain('lag')
  expect(detailOf('lag').includes('thresholds.memberlessGroups')).toBe(given.result === 'FAIL')
})
