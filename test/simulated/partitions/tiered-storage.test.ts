// A tiered log has a start as well as an end. The simulation has no remote store, so the tests change its answers.
import { describe, expect, it } from 'vitest'
import { getSimNode } from '../../../src/adapters/simulated/cluster.ts'
import { damageSimFiles } from '../../../src/adapters/simulated/disks.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { checkTieredLogs } from '../../../src/judgement/loss/tiering.ts'
import type { ReplicaOnDisk } from '../../../src/model/disks.ts'
import { known } from '../../../src/model/known.ts'
import { DIAGNOSIS_ASPECTS } from '../../../src/model/survey.ts'
import type { OffsetResult } from '../../../src/ports/kafka.ts'
import { diagnoseCluster } from '../../../src/scenarios/shared/diagnose.ts'
import { suggestShorterRetention } from '../../../src/steps/disks/retention-advice.ts'
import { createSurveyTaker } from '../../../src/survey/observe.ts'
import { minutes, seconds } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { composeRun, openSimulation } from '../harness.ts'
import { produceSampleRecords } from '../restore-setup.ts'

interface Changes {
  readonly retention?: string
  readonly onDisk?: Partial<ReplicaOnDisk>
  readonly start?: Partial<OffsetResult>
  readonly fetchError?: string
}

/** Broker 3 has the only replica of `history`. */
const setUp = async ({ retention = '-1', onDisk, start, fetchError }: Changes = {}) => {
  const simulation = openSimulation({ mode: 'kraft', topics: [{ name: 'history', partitions: 1, assignments: [[3]] }] })
  const configs = { 'remote.storage.enable': 'true', 'retention.ms': retention, 'retention.bytes': '-1' }
  for (const [key, value] of Object.entries(configs))
    simulation.state.partition('history', 0)?.topic.configs.set(key, value)
  await produceSampleRecords(simulation, 'history', 0, 0, 100, 10)
  const { deps } = composeRun(simulation, { broker: 3, pace: { poll: seconds(15), heartbeat: minutes(1) } })
  const { kafka, backup, platform } = deps.ports
  const ports: typeof deps.ports = {
    ...deps.ports,
    kafka: {
      ...kafka,
      offsets: async (query, ...rest) =>
        (await kafka.offsets(query, ...rest)).map((each) =>
          query.kind === 'local-start' ? { ...each, ...start } : each,
        ),
    },
    backup: {
      ...backup,
      fetchRaw: async (...request) => ({
        ...(await backup.fetchRaw(...request)),
        ...(fetchError !== undefined && { error: fetchError, batches: Buffer.alloc(0) }),
      }),
    },
    platform: {
      ...platform,
      replicas: async (...request) =>
        (await platform.replicas(...request)).map((each) => ({ ...each, logStart: 0, ...onDisk })),
    },
  }
  const observe = createSurveyTaker(ports, { endpoints: simulation.endpoints, zookeeper: [], deadline: seconds(6) })
  const recover = async (damage: 'checkpoint' | 'epochs' | 'foreign-folder' = 'foreign-folder') => {
    damageSimFiles(simulation.state, getSimNode(simulation.state, 'kafka3'), [damage], 'history-0')
    await simulation.clock.sleep(minutes(1))
    return executeRun({ ...deps, ports, observe })
  }
  const listActs = () => simulation.world.effects.flatMap(({ by, what }) => (by === 'kdr' ? [what] : []))
  return { ports, recover, listActs, survey: () => observe([...DIAGNOSIS_ASPECTS, 'first-records'], null, NO_ABORT) }
}

describe('the only replica of a tiered partition', () => {
  it('does not have its damaged leader-epoch-checkpoint moved aside', async () => {
    const { recover, listActs } = await setUp()
    expect(await recover('epochs')).toMatchObject({ exit: 'refused', why: expect.stringContaining('tiered storage') })
    expect(listActs()).not.toContain('move-aside')
  })

  it('is not started if it has no leader epochs, because Kafka would delete its remote segments', async () => {
    const { recover, listActs } = await setUp({ onDisk: { epoch: null } })
    expect((await recover()).why).toContain('would delete the remote segments')
    expect(listActs()).not.toContain('start')
  })

  it.each([
    ['-1', 40],
    ['86400000', 0],
  ])(
    'is reported, if its log start offset has risen and retention.ms is %s, as having lost %d records',
    async (retention, lost) => {
      const { recover } = await setUp({ retention, start: { offset: known(40n, 'test') } })
      expect((await recover()).rpoRecords).toBe(lost)
    },
  )

  it('is not reported as recovered while a consumer cannot read its first record', async () => {
    const { recover } = await setUp({ fetchError: 'OFFSET_OUT_OF_RANGE' })
    expect((await recover()).why).toContain('the first record of history-0 (OFFSET_OUT_OF_RANGE)')
  })
})

describe('a tiered log', () => {
  it.each([
    [{}, 'PASS', 'first record of 1', 'healthy'],
    [{ fetchError: 'TOPIC_AUTHORIZATION_FAILED' }, 'PASS', 'first record of 0', 'healthy'],
    [{ start: { leaderEpoch: null } }, 'FAIL', 'history-0 on broker 3', 'at-risk'],
  ])(
    'gets the right result in the check of tiered logs: with the state %j, it is %s',
    async (changes, result, detail, verdict) => {
      const now = await (await setUp(changes)).survey()
      expect(checkTieredLogs(now)).toMatchObject([{ result, detail: expect.stringContaining(detail) }])
      expect(diagnoseCluster(now).verdict).toBe(verdict)
    },
  )

  it('gets the advice to shorten local.retention.ms when its disk is full', async () => {
    const { ports, survey } = await setUp()
    const advice = await suggestShorterRetention(ports, await survey(), [{ topic: 'history', bytes: 1 }])
    expect(advice?.command).toContain('local.retention.ms=3600000')
  })
})
