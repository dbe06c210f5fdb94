// A run that takes the registry's topic back in time skips ids, so that no id of a later schema is given out again.
import { describe, expect, it } from 'vitest'
import type { RestoreOptions } from '../../../src/backup/restore/options.ts'
import { createDrillApprover } from '../../../src/engine/approval.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { encodeSchemaRecord } from '../../../src/model/schemas/records.ts'
import { topicScenario } from '../../../src/scenarios/topic/index.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { multiBrokerRunbook, registryRunbook } from '../../helpers/runbooks.ts'
import { APP_ACLS, abandon, listCopies } from '../abandon-topics-setup.ts'
import { composeRebuild } from '../complete-loss-setup.ts'
import { Shop } from '../data-recovery-setup.ts'
import { getDisasters } from '../disasters.ts'
import { composeRun, openSimulation } from '../harness.ts'
import { exportManifestFile, listIdPlaceholders, REGISTRY_URLS } from '../registry-setup.ts'
import { backUpSimulation, composeRestore, DEFAULT_RESTORE_OPTIONS, openSourceCluster } from '../restore-setup.ts'
import type { Simulation, SimulationOptions } from '../simulation.ts'

const [URL] = REGISTRY_URLS
const toSchema = (name: string) => ({
  type: 'AVRO',
  schema: JSON.stringify({ type: 'record', name, fields: [] }),
  references: [],
})
const register = ({ write }: Simulation, name: string) =>
  write.registry.register(URL, `__kdr_canary_${name}`, toSchema(name), NO_ABORT)
const store = ({ write }: Simulation, name: string, id: number) =>
  write.kafka.append(
    { topic: '_schemas', partition: 0 },
    [encodeSchemaRecord({ ...toSchema(name), subject: `${name}-value`, version: 1, id, deleted: false })],
    NO_ABORT,
  )

/** The backup has the id 1, and the id 2 is given out after it. */
const openCluster = async (options: Partial<SimulationOptions> = {}) => {
  const shop = new Shop()
  const simulation = await openSourceCluster({ mode: 'kraft', registries: 1, applications: [], ...options })
  shop.simulation = simulation
  await store(simulation, 'order', 1)
  await simulation.clock.sleep(1000)
  const backedUpAt = simulation.clock.now()
  const name = await backUpSimulation(simulation, shop.store)
  await simulation.clock.sleep(1000)
  await store(simulation, 'refund', 2)
  return { shop, simulation, store: shop.store, name, before: {}, backedUpAt }
}
type Cluster = Awaited<ReturnType<typeof openCluster>>

const lose = async ({ simulation }: Cluster) => {
  getDisasters(simulation).loseEverything()
  await simulation.clock.sleep(30_000)
}
const composeRebuildOf = (cluster: Cluster, backup: Partial<RestoreOptions> = {}, takeOver: string | null = null) =>
  composeRebuild(
    cluster,
    { applications: [], backup: { ...DEFAULT_RESTORE_OPTIONS, name: cluster.name, restoreRetention: true, ...backup } },
    { takeOver },
  )

/** Kills a rebuild at the first event of this type in this task, and returns the id of its run. */
const killRebuildAt = async (cluster: Cluster, type: string, step: string): Promise<string> => {
  const { deps } = composeRebuildOf(cluster)
  const events: typeof deps.events = (event) => {
    if (event.type === type && 'step' in event && event.step === step) cluster.simulation.kill()
  }
  await expect(executeRun({ ...deps, events })).rejects.toThrow('killed')
  cluster.simulation = cluster.simulation.reboot()
  return cluster.simulation.store.list()[0] ?? ''
}

describe('a rebuild', () => {
  it.each([[[]], [['people']]])(
    'skips ids without a question before the registry starts (first: %j)',
    async (first) => {
      const cluster = await openCluster()
      await lose(cluster)
      const { deps, events } = composeRebuildOf(cluster, { first })
      const { exit, why, gates, verdict } = await executeRun(deps)
      expect(exit, why).toBe('ok')
      const begun = events.flatMap((event) => (event.type === 'step.intent' ? [event.step.replace('first-', '')] : []))
      expect(begun.filter((id) => /schema-ids$|^start-registry$/.test(id))).toEqual([
        'skip-schema-ids',
        'start-registry',
      ])
      expect(gates.flatMap(({ text }) => text).join()).not.toMatch(/reserved_ids/)
      expect(await listIdPlaceholders(cluster.simulation)).toEqual([1001])
      expect(await register(cluster.simulation, 'coupon')).toBeGreaterThan(1001)
      expect(verdict.followUps?.map(({ command }) => command).join()).toContain(
        'recover schema-registry --schemas FILE',
      )
    },
  )

  it('leaves no soft-deleted subject, whose purge would take the id counter back', async () => {
    const cluster = await openCluster()
    await lose(cluster)
    await executeRun(composeRebuildOf(cluster).deps)
    const list = (deleted: boolean) => cluster.simulation.ports.registry.subjects(URL, { deleted }, NO_ABORT)
    expect(await list(false)).toContain('__kdr_reserved_ids')
    expect(await list(true)).toEqual(await list(false))
  })

  it('leaves the ids free for the newer schemas of an export', async () => {
    const cluster = await openCluster()
    const { simulation } = cluster
    const { file } = await exportManifestFile(simulation)
    await lose(cluster)
    await executeRun(composeRebuildOf(cluster).deps)
    await store(simulation, 'coupon', await register(simulation, 'coupon'))
    const { exit, why } = await executeRun(composeRun(simulation, { scenario: registryRunbook, schemas: file }).deps)
    expect(exit, why).toBe('ok')
    expect((await simulation.ports.registry.byId(URL, 2, NO_ABORT))?.schema).toContain('refund')
    expect(await listIdPlaceholders(simulation)).toEqual([1001])
  })

  it.each([
    ['step.started', 'skip-schema-ids'],
    ['step.acted', 'skip-schema-ids'],
    ['step.started', 'probe-registry'],
  ])('has one placeholder after a kill at %s of %s, and a resume', async (type, step) => {
    const cluster = await openCluster()
    await lose(cluster)
    const run = await killRebuildAt(cluster, type, step)
    const { exit, why } = await executeRun(composeRebuildOf(cluster, {}, run).deps, run)
    expect(exit, why).toBe('ok')
    expect(await listIdPlaceholders(cluster.simulation)).toEqual([1001])
  })

  it.each([true, false])('skips again after a second loss (with a new backup: %s)', async (hasNewBackup) => {
    const cluster = await openCluster()
    await lose(cluster)
    await executeRun(composeRebuildOf(cluster).deps)
    if (hasNewBackup) cluster.name = await backUpSimulation(cluster.simulation, cluster.store)
    const lostId = await register(cluster.simulation, 'coupon')
    await lose(cluster)
    const { exit, why } = await executeRun(composeRebuildOf(cluster).deps)
    expect(exit, why).toBe('ok')
    expect(await register(cluster.simulation, 'parcel')).toBeGreaterThan(lostId + 900)
  })

  it('skips ids if it is abandoned, and its topics are kept', async () => {
    const cluster = await openCluster()
    await lose(cluster)
    const run = await killRebuildAt(cluster, 'step.started', 'restore-configs')
    const { exit, why } = await abandon(cluster, run, { topics: 'keep' })
    expect(exit, why).toBe('ok')
    expect(await listIdPlaceholders(cluster.simulation)).toEqual([1001])
  })

  it("does not take its placeholder for a client's record if its topics are deleted", async () => {
    const cluster = await openCluster({ rights: { acls: APP_ACLS } })
    await lose(cluster)
    const run = await killRebuildAt(cluster, 'step.settled', 'skip-schema-ids')
    const { exit, why } = await abandon(cluster, run, { topics: 'delete' })
    expect(exit, why).toBe('ok')
    expect([cluster.simulation.state.topics.has('_schemas'), await listCopies(cluster)]).toEqual([false, []])
  })
})

describe('a restore', () => {
  const restore = async ({ store, name }: Cluster, target: Simulation, options: Partial<RestoreOptions> = {}) => {
    const { deps } = composeRestore(target, store, { name, ...options })
    const { exit, why } = await executeRun({ ...deps, approver: createDrillApprover(true) })
    expect(exit, why).toBe('ok')
  }
  const openEmpty = () => openSimulation({ mode: 'kraft', seed: 2, topics: [], groups: [] })
  const stopRegistry = ({ simulation }: Cluster) => simulation.faults.inject('stop-registry', {}, NO_ABORT)

  it.each([[{}], [{ first: ['people'] }]] as const)(
    'into another cluster skips ids once, also if it is repeated: %j',
    async (options) => {
      const [cluster, target] = [await openCluster(), openEmpty()]
      await restore(cluster, target, options)
      await restore(cluster, target, options)
      expect(await listIdPlaceholders(target)).toEqual([1001])
    },
  )

  it.each([[['_schemas']], [[]]])('changes nothing if it is repeated for the topics %j', async (topics) => {
    const [cluster, target] = [await openCluster(), openEmpty()]
    await restore(cluster, target, { topics })
    const { deps } = composeRestore(target, cluster.store, { name: cluster.name, topics })
    const { exit, why, gates } = await executeRun(deps)
    expect([exit, gates], why).toEqual(['ok', []])
    expect(await listIdPlaceholders(target)).toEqual([1001])
  })

  it('loads the other topics after a restore of the schemas alone, with no second placeholder', async () => {
    const [cluster, target] = [await openCluster(), openEmpty()]
    await restore(cluster, target, { topics: ['_schemas'] })
    await restore(cluster, target)
    expect(await listIdPlaceholders(target)).toEqual([1001])
  })

  it('is repeated although its backup ends with a placeholder', async () => {
    const [cluster, first, second] = [await openCluster(), openEmpty(), openEmpty()]
    await restore(cluster, first, { topics: ['_schemas'] })
    cluster.name = await backUpSimulation(first, cluster.store)
    await restore(cluster, second, { topics: ['_schemas'] })
    await restore(cluster, second, { topics: ['_schemas'] })
    expect(await listIdPlaceholders(second)).toEqual([1001, 2001])
  })

  it('is not repeated over a schema that was registered after its placeholder', async () => {
    const [cluster, target] = [await openCluster(), openEmpty()]
    await restore(cluster, target, { topics: ['_schemas'] })
    await store(target, 'coupon', 1002)
    const { deps } = composeRestore(target, cluster.store, { name: cluster.name, topics: ['_schemas'] })
    const { exit, why } = await executeRun(deps)
    expect([exit, why]).toEqual(['refused', expect.stringContaining('_schemas already exists')])
  })

  it('to a time skips the later ids of its backup', async () => {
    const [cluster, target] = [await openCluster(), openEmpty()]
    await store(cluster.simulation, 'parcel', 5000)
    cluster.name = await backUpSimulation(cluster.simulation, cluster.store)
    await restore(cluster, target, { toTime: cluster.backedUpAt, topics: ['_schemas'] })
    expect(await listIdPlaceholders(target)).toEqual([6000])
  })

  it('skips the ids of the topic that it replaces', async () => {
    const cluster = await openCluster()
    await store(cluster.simulation, 'parcel', 5000)
    await stopRegistry(cluster)
    await restore(cluster, cluster.simulation, { existing: 'recreate', topics: ['_schemas'] })
    expect(await listIdPlaceholders(cluster.simulation)).toEqual([6000])
  })

  it('skips no ids in a copy under another name, or in a topic that has not changed since its backup', async () => {
    const cluster = await openCluster()
    const { simulation } = cluster
    await restore(cluster, simulation, { topicPrefix: 'trial.', topics: ['_schemas'] })
    await stopRegistry(cluster)
    cluster.name = await backUpSimulation(simulation, cluster.store)
    await restore(cluster, simulation, { topics: ['_schemas'] })
    expect([await listIdPlaceholders(simulation, 'trial._schemas'), await listIdPlaceholders(simulation)]).toEqual([
      [],
      [],
    ])
  })

  it('of the topic alone, by kdr recover topic, skips ids', async () => {
    const cluster = await openCluster()
    await stopRegistry(cluster)
    await cluster.simulation.write.restore.deleteTopics(['_schemas'], NO_ABORT)
    const { deps } = await cluster.shop.compose(topicScenario, { name: '_schemas' })
    const { why } = await executeRun({ ...deps, approver: createDrillApprover(true) })
    expect(await listIdPlaceholders(cluster.simulation), why).toEqual([1001])
  })
})

describe('a recovery of brokers', () => {
  it.each([
    ['lose-isr', [1001]],
    ['kill-two', []],
  ] as const)('skips ids only if the topic of the registry has lost its end: %s', async (fault, placeholders) => {
    const topics = [
      { name: '_schemas', partitions: 1, configs: { 'cleanup.policy': 'compact', 'min.insync.replicas': '2' } },
    ]
    const simulation = openSimulation({ mode: 'kraft', topics })
    await store(simulation, 'order', 1)
    await simulation.faults.inject(fault, { topic: '_schemas' }, NO_ABORT)
    const { deps } = composeRun(simulation, { scenario: multiBrokerRunbook, approver: createDrillApprover(true) })
    const { why } = await executeRun(deps)
    expect(await listIdPlaceholders(simulation), why).toEqual(placeholders)
  })
})
