// The disks that are left are older than the backup, as a snapshot is: no recovery may say that nothing was lost.

import { describe, expect, it } from 'vitest'
import {
  findNewestBackedUpLogs,
  findNewestSurveyedLogs,
  type NewestBackupFinder,
} from '../../../src/backup/choose/newest-logs.ts'
import { writeSavedSurvey } from '../../../src/backup/store/saved-surveys.ts'
import { createDrillApprover, createGrantApprover } from '../../../src/engine/approval.ts'
import type { Approver } from '../../../src/engine/interaction.ts'
import { rehearse } from '../../../src/engine/rehearsal.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { formatQuorumCommand } from '../../../src/judgement/quorum/identity.ts'
import { spellCommands } from '../../../src/model/advice.ts'
import { multiBrokerScenario } from '../../../src/scenarios/multi-broker/index.ts'
import { loadRunbook, NO_SCENARIO_SOURCES } from '../../../src/scenarios/shared/scenario.ts'
import { zookeeperScenario } from '../../../src/scenarios/zookeeper/index.ts'
import { takeSavedSurvey } from '../../../src/survey/saved-survey.ts'
import { hours, seconds } from '../../../src/units.ts'
import { createMemoryStore } from '../../helpers/memory-store.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { isSampled } from '../../helpers/repetitions.ts'
import { type CompleteLossSetup, composeRebuild } from '../complete-loss-setup.ts'
import { getDisasters } from '../disasters.ts'
import { composeRun } from '../harness.ts'
import { backUpSimulation, dumpAllPartitions, openSourceCluster, produceSampleRecords } from '../restore-setup.ts'
import type { SimulationOptions } from '../simulation.ts'

const COMPARING = { compareDisks: 'all', applications: [] } as const
const unattended = () => ({
  approver: createGrantApprover(
    { allow: ['change', 'stop', 'lose-data'], confirm: 'simulated', acceptLoss: ['all'] },
    'simulated',
  ),
})

const openBackedUp = async (options: Partial<SimulationOptions> = {}): Promise<CompleteLossSetup> => {
  const [simulation, store] = [await openSourceCluster(options), createMemoryStore()]
  return {
    simulation,
    store,
    name: await backUpSimulation(simulation, store),
    before: await dumpAllPartitions(simulation),
  }
}

/** Every disk ends orders-0 at 40 of its 100 records. */
const rollBack = (setup: CompleteLossSetup): CompleteLossSetup => {
  const { state } = setup.simulation
  const partition = state.partition('orders', 0)
  if (partition === undefined) throw new Error('there is no orders-0')
  for (const id of partition.replicas) state.getLog(id, partition).records.length = 40
  state.acknowledged.get(partition)?.splice(40)
  return setup
}

const stop = async (setup: CompleteLossSetup, nodes?: readonly string[]): Promise<CompleteLossSetup> => {
  for (const set of setup.simulation.state.statefulSets) Object.assign(set, { replicas: 0 })
  getDisasters(setup.simulation).cutPower(nodes)
  await setup.simulation.clock.sleep(seconds(30))
  return setup
}

const countMoves = ({ simulation }: CompleteLossSetup) =>
  simulation.world.effects.filter(({ what }) => what === 'move-aside').length

const recoverFromDisks = async (
  { simulation, store }: CompleteLossSetup,
  scenario = zookeeperScenario,
  find?: NewestBackupFinder,
) => {
  const began = simulation.clock.now()
  const findNewestBackup: NewestBackupFinder =
    find ?? ((id) => findNewestBackedUpLogs(store, id, { began, now: simulation.clock.now() }, NO_ABORT))
  const findNewestSurvey: NewestBackupFinder = (clusterId) =>
    findNewestSurveyedLogs(store, { cluster: 'simulated', clusterId }, began, NO_ABORT)
  const { deps, events } = composeRun(simulation, {
    scenario: await loadRunbook(scenario, { ...NO_SCENARIO_SOURCES, findNewestBackup, findNewestSurvey }),
  })
  return { ...(await executeRun(deps)), shown: JSON.stringify(events) }
}

describe('a complete-loss recovery on disks that are older than the backup', () => {
  it.each<Partial<SimulationOptions>>([
    { mode: 'zookeeper' },
    { mode: 'kraft' },
    { restartPolicy: 'always', set: true },
  ])('moves the old data aside and restores the backup: %o', async (options) => {
    const setup = rollBack(await stop(await openBackedUp(options)))
    const result = await executeRun(composeRebuild(setup, COMPARING, unattended()).deps)
    expect(result.exit, result.why).toBe('ok')
    expect(await dumpAllPartitions(setup.simulation)).toEqual(setup.before)
  })

  it.each(['resumed', 'started again'])(
    'restores the backup if kdr is killed between moving the data of two brokers and is then %s',
    async (how) => {
      const setup = rollBack(await stop(await openBackedUp()))
      const { deps } = composeRebuild(setup, COMPARING)
      const moveAside: typeof deps.write.platform.moveAside = (node, ...rest) => {
        if (node.name === 'kafka2') setup.simulation.kill()
        return deps.write.platform.moveAside(node, ...rest)
      }
      await executeRun({ ...deps, write: { ...deps.write, platform: { ...deps.write.platform, moveAside } } }).catch(
        () => {},
      )
      expect(countMoves(setup)).toBe(4)
      const simulation = setup.simulation.reboot()
      const [run = ''] = simulation.store.list()
      const again = composeRebuild({ ...setup, simulation }, COMPARING, { takeOver: run }).deps
      const result = await (how === 'resumed' ? executeRun(again, run) : executeRun(again))
      expect(result.exit, result.why).toBe('ok')
      expect(await dumpAllPartitions(simulation)).toEqual(setup.before)
    },
  )

  it('moves no data aside if a node starts while kdr waits for approval', async () => {
    const setup = rollBack(await stop(await openBackedUp()))
    const ask: Approver['ask'] = (gate, ...rest) => {
      if (gate.text[0]?.startsWith('set the old data')) getDisasters(setup.simulation).revive('kafka3')
      return createDrillApprover(true).ask(gate, ...rest)
    }
    expect((await executeRun(composeRebuild(setup, COMPARING, { approver: { ask } }).deps)).hint).toContain(
      'stop kafka3',
    )
    expect(countMoves(setup)).toBe(0)
  })

  it('moves no data aside while one disk cannot be read', async () => {
    const setup = await openBackedUp()
    getDisasters(setup.simulation).unmount('kafka2')
    expect((await executeRun(composeRebuild(rollBack(await stop(setup)), COMPARING).deps)).exit).toBe('refused')
  })

  it('moves no data aside if the deployment files would start no node', async () => {
    const setup = rollBack(await stop(await openBackedUp()))
    const plan = async () => ({ source: 'manifests without replicas', digest: '', changes: [] })
    Object.assign(setup.simulation.ports.platform.rebuild ?? {}, { plan })
    const result = await executeRun(composeRebuild(setup, COMPARING).deps)
    expect(result).toMatchObject({ exit: 'refused', hint: expect.stringContaining('set replicas') })
  })

  it('refuses while the cluster is running on those disks, and asks the operator to stop it', async () => {
    expect(await executeRun(composeRebuild(rollBack(await openBackedUp()), COMPARING).deps)).toMatchObject({
      exit: 'refused',
      why: expect.stringContaining('lack 60 records of orders'),
      hint: expect.stringMatching(/^stop .* then run kdr recover complete-loss$/),
    })
  })
})

// The comparison with the backup is the same in both modes, so CI plays each test in one.
describe.each(['zookeeper', 'kraft'] as const)('a recovery from the existing disks of a %s cluster', (mode) => {
  it.runIf(isSampled(mode === 'zookeeper'))(
    'is advised instead of a restore if disks that are older than the backup also have records that the backup lacks',
    async () => {
      const setup = await openBackedUp({ mode })
      await produceSampleRecords(setup.simulation, 'people', 0, 30, 1, 1)
      rollBack(await stop(setup))
      const why = expect.stringMatching(
        `lack 60 records of orders.* kdr backup restore ${setup.name} all --topic orders`,
      )
      expect(await executeRun(composeRebuild(setup, COMPARING).deps)).toMatchObject({
        exit: 'refused',
        why,
        hint: spellCommands(formatQuorumCommand(mode)),
      })
      expect(await recoverFromDisks(setup)).toMatchObject({ exit: 'breached', rpoRecords: null, why })
    },
  )

  it.runIf(isSampled(mode === 'kraft'))(
    'suggests a restore before it starts brokers on disks that are older than the backup',
    async () => {
      const { shown, exit } = await recoverFromDisks(rollBack(await stop(await openBackedUp({ mode }))))
      expect(shown.split('step.intent')[0]).toMatch(/OLD DISKS: [^"]* kdr recover complete-loss/)
      expect(exit).toBe('breached')
    },
  )

  it.runIf(isSampled(mode === 'zookeeper'))(
    "detects that the brokers' disks were rolled back to a snapshot even if the quorum kept running meanwhile",
    async () => {
      const setup = rollBack(await stop(await openBackedUp({ mode }), ['kafka1', 'kafka2', 'kafka3']))
      expect((await recoverFromDisks(setup, multiBrokerScenario)).why).toContain('lack 60 records of orders')
    },
  )

  it.runIf(isSampled(mode === 'kraft'))(
    'reports no loss if the disks are up to date, and a complete-loss recovery refuses to replace such disks',
    async () => {
      const setup = await stop(await openBackedUp({ mode }))
      expect((await executeRun(composeRebuild(setup, COMPARING).deps)).exit).toBe('refused')
      expect(await recoverFromDisks(setup)).toMatchObject({ exit: 'ok', rpoRecords: 0, verdict: { coverage: [] } })
    },
  )
})

describe('a recovery from the disks of a rebuilt cluster that has no newer backup', () => {
  const openRebuilt = async () => {
    const setup = await openBackedUp({ mode: 'kraft' })
    const { clusterId } = setup.simulation.state
    getDisasters(setup.simulation).loseEverything()
    // The deployment files name the cluster id.
    setup.simulation.state.clusterId = clusterId
    expect((await executeRun(composeRebuild(setup, { applications: [] }).deps)).exit).toBe('ok')
    return setup
  }

  it('finds the restored records under their new topic ids', async () => {
    const setup = await stop(await openRebuilt())
    const refused = await executeRun(composeRebuild(setup, COMPARING).deps)
    expect(refused).toMatchObject({ exit: 'refused', why: expect.not.stringContaining('disks lack') })
    const result = await recoverFromDisks(setup)
    expect(result, result.why).toMatchObject({ exit: 'ok', rpoRecords: 0 })
    expect(result.shown).not.toContain('disks lack')
  })

  it('reports the restored records that the disks lack', async () => {
    expect(await recoverFromDisks(rollBack(await stop(await openRebuilt())))).toMatchObject({
      exit: 'breached',
      why: expect.stringContaining('lack 60 records of orders'),
    })
  })
})

it('does not mistake one lagging replica for disks that are older than the backup', async () => {
  const [simulation, store] = [await openSourceCluster({ mode: 'kraft', combined: 3 }), createMemoryStore()]
  const setup = await stop({ simulation, store, name: '', before: {} }, ['kafka3'])
  await produceSampleRecords(simulation, 'orders', 0, 100, 20, 10)
  await backUpSimulation(simulation, store)
  const result = await recoverFromDisks(await stop(setup))
  expect(result, result.why).toMatchObject({ exit: 'ok', rpoRecords: 0 })
})

it('recovers although the backup store does not answer, and says what it has not checked', async () => {
  const setup = await stop(await openBackedUp())
  const answerLate = () => setup.simulation.clock.sleep(hours(1)).then(() => null)
  const result = await recoverFromDisks(setup, zookeeperScenario, answerLate)
  expect(result).toMatchObject({
    exit: 'breached',
    verdict: { loss: { kind: 'unknown' }, coverage: [{ extent: 'nothing' }] },
  })
})

it.each(['backup', 'no backup'])(
  'a recovery on disks from an older snapshot counts each missing record only once, with a saved cluster state and %s',
  async (other) => {
    const setup = await openBackedUp()
    const { simulation, store } = setup
    const survey = await takeSavedSurvey(simulation.ports, { cluster: 'simulated', timeout: seconds(10) }, NO_ABORT)
    await writeSavedSurvey(store, survey, NO_ABORT)
    rollBack(await stop(setup))
    const { verdict } = await recoverFromDisks(
      setup,
      zookeeperScenario,
      other === 'backup' ? undefined : async () => null,
    )
    expect(verdict.loss).toMatchObject({ kind: 'at-least', records: 60 })
  },
)

it('kdr checks the age of the disks against the newest backup of all topics that was made before the run', async () => {
  const { simulation, store, name } = await openBackedUp()
  const { clock, state } = simulation
  // However many backups of one topic follow it.
  for (let count = 0; count < 22; count += 1) {
    await clock.sleep(seconds(5))
    await backUpSimulation(simulation, store, 'full', ['people'])
  }
  const run = { began: clock.now(), now: clock.now() + hours(1) }
  await clock.sleep(seconds(5))
  await backUpSimulation(simulation, store)
  expect(await findNewestBackedUpLogs(store, state.clusterId, run, NO_ABORT)).toMatchObject({ name })
  expect(await findNewestBackedUpLogs(store, 'other', run, NO_ABORT)).toBeNull()
})

it('ends a dry run at once on a healthy cluster whose nodes have just started', async () => {
  const setup = await openBackedUp()
  for (const node of setup.simulation.state.nodes) node.startedAt = setup.simulation.clock.now()
  const { deps, events } = composeRebuild(setup, { compareDisks: 'visible' })
  expect(await rehearse({ ...deps, isDryRun: true })).toMatchObject({ exit: 'refused', gates: [] })
  expect(JSON.stringify(events)).toContain('kdr drill complete-loss')
  expect(JSON.stringify(events)).not.toContain('--existing')
})

it('reports the loss as unknown if the backup is dated in the future', async () => {
  const [simulation, store] = [await openSourceCluster(), createMemoryStore()]
  const clock = { ...simulation.clock, now: () => simulation.clock.now() + hours(1) }
  const name = await backUpSimulation({ ...simulation, clock }, store)
  getDisasters(simulation).loseEverything()
  const result = await executeRun(composeRebuild({ simulation, store, name, before: {} }, { applications: [] }).deps)
  expect(result).toMatchObject({ exit: 'breached', rpoSeconds: null, why: expect.stringContaining('clocks is wrong') })
})
