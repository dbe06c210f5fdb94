// A recovery from complete loss that was stopped for good in each of its phases, and then started again. Also its
// handling of records, offsets and events that are easily lost on the way.
import { describe, expect, it } from 'vitest'
import { createGrantApprover } from '../../../src/engine/approval.ts'
import type { Approver } from '../../../src/engine/interaction.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { seconds } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { type CompleteLossSetup, composeRebuild, openBackedUpCluster, openLostCluster } from '../complete-loss-setup.ts'
import { getDisasters } from '../disasters.ts'
import { listViolations } from '../harness.ts'
import { backUpSimulation, dumpAllPartitions, dumpPartition, produceSampleRecords } from '../restore-setup.ts'
import type { Simulation } from '../simulation.ts'

const PACE = { poll: seconds(2), heartbeat: seconds(15) }

/** Keys and values, for applications write at a time of their own. */
const wordsOf = async (simulation: Simulation) =>
  Object.fromEntries(
    Object.entries(await dumpAllPartitions(simulation)).map(([name, words]) => [
      name,
      words.map((each) => each.replace(/^(\d+) \d+ /, '$1 ')),
    ]),
  )

const released = ({ world }: Simulation) =>
  world.effects.filter(({ what }) => what === 'release').map(({ target }) => target)

type LossOptions = Parameters<typeof openLostCluster>[0]
const WITH_REGISTRY: LossOptions = { registries: 1 }

const playUnkilledRun = async (options: LossOptions, rebuild: object) => {
  const whole = await openLostCluster(options)
  const { run } = await executeRun(composeRebuild(whole, rebuild, { pace: PACE }).deps)
  const lines = whole.simulation.store
    .find(run)
    .read()
    .lines.map((line) => JSON.parse(line) as { type: string; step?: string })
  return { lines, words: await wordsOf(whole.simulation) }
}

const unkilledRuns = new Map<string, ReturnType<typeof playUnkilledRun>>()

/** The journal and the records of a run that is not killed. The simulation is deterministic, so it plays only once. */
const getUnkilledRun = (options: LossOptions = WITH_REGISTRY, rebuild = {}) => {
  const key = JSON.stringify([options, rebuild])
  const run = unkilledRuns.get(key) ?? playUnkilledRun(options, rebuild)
  unkilledRuns.set(key, run)
  return run
}

/** Kills the run as soon as its journal has this line. */
const stoppedAt = async (
  type: string,
  step: string,
  options: LossOptions = WITH_REGISTRY,
  rebuild = {},
): Promise<CompleteLossSetup> => {
  const { lines } = await getUnkilledRun(options, rebuild)
  const loss = await openLostCluster(options)
  loss.simulation.crashAfterLine(lines.findIndex((line) => line.type === type && line.step === step) + 1)
  await executeRun(composeRebuild(loss, rebuild, { pace: PACE }).deps).catch(() => {})
  return { ...loss, simulation: loss.simulation.reboot() }
}

describe('a complete-loss recovery that was killed', () => {
  it.each([
    ['step.settled', 'accept-loss'],
    ['step.intent', 'apply-deployment'],
    ['step.acted', 'apply-deployment'],
    ['step.settled', 'create-topics'],
    ['step.intent', 'load-data'],
    ['step.settled', 'restore-configs'],
    ['step.settled', 'start-registry'],
  ])(
    'is finished by a new run that restores the same records, after a kill at the event %s of the step %s',
    async (type, step) => {
      const loss = await stoppedAt(type, step)
      const [before = null] = loss.simulation.store.list()
      const approver = createGrantApprover(
        { allow: ['change', 'stop', 'lose-data'], confirm: 'simulated', acceptLoss: ['all'] },
        'simulated',
      )
      const result = await executeRun(composeRebuild(loss, {}, { pace: PACE, takeOver: before, approver }).deps)
      expect(result.outcome, result.why).toBe('recovered')
      expect(await wordsOf(loss.simulation)).toEqual((await getUnkilledRun()).words)
      expect(released(loss.simulation)).toEqual(['schema-registry', 'billing', 'shop'])
      expect(listViolations(loss.simulation)).toEqual([])
    },
  )

  it("is continued by a new run only if the half-restored cluster has the backup's cluster id and no records but the backup's", async () => {
    const none = { applications: [] }
    const { clusterId } = await (await openBackedUpCluster(none)).simulation.ports.kafka.metadata(NO_ABORT)
    const again = async (backupOf: string | null, written: number) => {
      const loss = await stoppedAt('step.settled', 'restore-configs', none, none)
      await produceSampleRecords(loss.simulation, 'orders', 0, 500, written, 5)
      const [before = null] = loss.simulation.store.list()
      return executeRun(composeRebuild(loss, { ...none, backupOf }, { pace: PACE, takeOver: before }).deps)
    }
    const result = await again(clusterId, 0)
    expect(result.outcome, result.why).toBe('recovered')
    const refused = {
      exit: 'refused',
      why: expect.stringMatching(/not everything is lost: the cluster has quorum and \d topics/),
    }
    expect(await again(clusterId, 5)).toMatchObject(refused)
    expect(await again(null, 0)).toMatchObject(refused)
  })

  it('starts only the remaining applications in a new run if some already run and have written records', async () => {
    const loss = await openLostCluster()
    const order = [
      { name: 'shop', health: [] },
      { name: 'billing', health: [] },
    ]
    const { deps } = composeRebuild(loss, { applications: order }, { pace: PACE })
    const { builder } = deps.write.platform
    if (builder === null) throw new Error('nothing builds it')
    const release: typeof builder.release = async (application, ...rest) => {
      if (application.name === 'billing') loss.simulation.kill()
      await builder.release(application, ...rest)
    }
    const write = { ...deps.write, platform: { ...deps.write.platform, builder: { ...builder, release } } }
    await executeRun({ ...deps, write }).catch(() => {})
    const simulation = loss.simulation.reboot()
    const [before = null] = simulation.store.list()
    const result = await executeRun(
      composeRebuild({ ...loss, simulation }, { applications: order }, { pace: PACE, takeOver: before }).deps,
    )
    expect(result.outcome, result.why).toBe('recovered')
    expect(released(simulation)).toEqual(['shop', 'billing'])
    expect(simulation.world.effects.filter(({ what }) => what === 'hold')).toHaveLength(2)
    expect((await dumpPartition(simulation, 'orders', 0)).at(-1)).toContain('first of shop')
  })

  it('resumes after the applications were started, and verifies the cluster', async () => {
    const loss = await stoppedAt('step.settled', 'start-applications')
    const [run = ''] = loss.simulation.store.list()
    const result = await executeRun(composeRebuild(loss, {}, { pace: PACE, takeOver: run }).deps, run)
    expect(result.outcome, result.why).toBe('recovered')
  })
})

const WEEK = String(7 * 86_400_000)

/** Its records are two weeks old. */
const withOldRecords = async (): Promise<CompleteLossSetup> => {
  const loss = await openBackedUpCluster({
    topics: [
      { name: 'orders', partitions: 3, configs: { 'retention.ms': WEEK } },
      ...(await import('../restore-setup.ts')).SOURCE_TOPICS.slice(1),
    ],
  })
  getDisasters(loss.simulation).loseEverything()
  await loss.simulation.clock.sleep(seconds(30))
  return loss
}

const retentionOf = async (simulation: Simulation, key = 'retention.ms') => {
  const overrides = (await simulation.ports.backup.topicOverrides(['orders'], NO_ABORT)).get('orders')
  return overrides?.known === true ? overrides.value.get(key) : null
}

describe("a complete-loss recovery from backed-up records that are older than their topic's retention", () => {
  it('keeps the records by switching retention off if the operator does not agree to let them expire', async () => {
    const loss = await withOldRecords()
    const asked: string[] = []
    const approver: Approver = {
      ask: async ({ optional, text }) => {
        if (optional === true) asked.push(...text)
        return { approved: optional !== true, by: 'operator', answer: '' }
      },
    }
    const result = await executeRun(composeRebuild(loss, {}, { approver }).deps)
    expect(result.outcome, result.why).toBe('recovered')
    expect(result.why).toContain('left out: restore the retention of orders')
    expect(asked.join('\n')).toContain('orders: at least 320 records beyond its retention, by age')
    expect(await retentionOf(loss.simulation)).toBe('-1')
  })

  it('turns retention back on once the operator has accepted that the records expire', async () => {
    const loss = await withOldRecords()
    expect((await executeRun(composeRebuild(loss).deps)).outcome).toBe('recovered')
    expect(await retentionOf(loss.simulation)).toBe(WEEK)
  })

  it('shows the command that restores the retention settings of the backup', async () => {
    const { deps, events } = composeRebuild(await withOldRecords())
    await executeRun(deps)
    const intent = events.find((event) => event.type === 'step.intent' && event.step === 'expire-old')
    expect(JSON.stringify(intent)).toContain(`--add-config retention.ms=${WEEK} --delete-config retention.bytes`)
  })

  it("still asks for approval before it turns retention back on if it cannot read the topic's settings", async () => {
    const { simulation, ...loss } = await withOldRecords()
    const asked: string[] = []
    const approver: Approver = {
      ask: async ({ optional, text }) => {
        if (optional === true) asked.push(...text)
        return { approved: optional !== true, by: 'operator', answer: '' }
      },
    }
    const { backup } = simulation.ports
    const { topicOverrides } = backup
    const { deps, events } = composeRebuild({ ...loss, simulation }, {}, { approver })
    Object.assign(backup, {
      topicOverrides: async (topics: readonly string[], signal: AbortSignal) => {
        const step = events.flatMap((event) => (event.type === 'step.started' ? [event.step] : [])).at(-1)
        return step === 'expire-old' ? new Map() : topicOverrides(topics, signal)
      },
    })
    await executeRun(deps)
    expect(asked.join('\n')).toContain('orders: at least 320 records beyond its retention')
  })

  it('keeps the records in an unattended run whose flags do not accept their expiry', async () => {
    const loss = await withOldRecords()
    const approver = createGrantApprover(
      { allow: ['change', 'stop', 'lose-data'], confirm: 'simulated', acceptLoss: ['all'] },
      'simulated',
    )
    const result = await executeRun(composeRebuild(loss, {}, { approver }).deps)
    expect(result.exit, result.why).toBe('ok')
    expect(await retentionOf(loss.simulation)).toBe('-1')
  })

  it('switches retention off too if the size limit that would delete records comes from a broker default, not from a topic setting', async () => {
    const { simulation, store, ...loss } = await openBackedUpCluster({
      faults: { files: { 'log.retention.bytes': '10000' } },
    })
    await produceSampleRecords(simulation, 'orders', 0, 121, 100, 10)
    const name = await backUpSimulation(simulation, store, 'incremental')
    getDisasters(simulation).loseEverything()
    await simulation.clock.sleep(seconds(30))
    const approver = createGrantApprover(
      { allow: ['change', 'stop', 'lose-data'], confirm: 'simulated', acceptLoss: ['all'] },
      'simulated',
    )
    const { deps, events } = composeRebuild({ ...loss, simulation, store, name }, {}, { approver })
    const result = await executeRun(deps)
    expect(result.exit, result.why).toBe('ok')
    expect(JSON.stringify(events)).toMatch(/orders: at least \d+ records beyond its retention, by size/)
    expect(await retentionOf(simulation, 'retention.bytes')).toBe('-1')
  })
})

describe('the last steps of a complete-loss recovery', () => {
  it('resets a group whose offset is beyond the log end offset', async () => {
    const loss = await stoppedAt('step.settled', 'commit-groups')
    const { simulation } = loss
    await simulation.write.restore.commitOffsets(
      'late',
      [{ topic: 'people', partition: 0, offset: 9999n, leaderEpoch: -1, metadata: null }],
      NO_ABORT,
    )
    const [before = null] = simulation.store.list()
    expect((await executeRun(composeRebuild(loss, {}, { pace: PACE, takeOver: before }).deps)).outcome).toBe(
      'recovered',
    )
    const [group] = await simulation.ports.backup.groupOffsets(['late'], NO_ABORT)
    expect(group?.offsets.map(({ offset }) => offset)).toEqual([30n])
  })

  it('sends a test event through the application and finds it in Kafka by its id, or reports that it did not arrive', async () => {
    const through = await openLostCluster()
    const event = { url: 'http://shop/events', topic: 'orders' }
    const good = composeRebuild(through, { event })
    expect((await executeRun(good.deps)).outcome).toBe('recovered')
    expect(good.events.find((each) => each.type === 'step.settled' && each.step === 'send-event')).toMatchObject({
      detail: expect.stringMatching(/^orders has the event kdr-/),
    })
    const astray = await executeRun(
      composeRebuild(await openLostCluster(), { event: { ...event, topic: 'people' } }).deps,
    )
    expect(astray).toMatchObject({
      exit: 'stopped',
      why: expect.stringMatching(/INCOMPLETE: .*test event: .* accepted the event, but people does not have it/),
    })
  })
})
