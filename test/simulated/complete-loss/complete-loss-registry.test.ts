// A rebuild whose Schema Registry has survived, is slow to take writes, or was stopped by the operator.
import { describe, expect, it } from 'vitest'
import { killSimNode } from '../../../src/adapters/simulated/lifecycle.ts'
import { listSimRegistries, simRegistryError } from '../../../src/adapters/simulated/registry.ts'
import type { RunResult } from '../../../src/engine/interaction.ts'
import { rehearse } from '../../../src/engine/rehearsal.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { describeSchemaVersion } from '../../../src/model/schema-registry.ts'
import { replaySchemaRecords } from '../../../src/model/schemas/records.ts'
import { formatFollowUp } from '../../../src/model/verdict.ts'
import { readSchemaRecords, readSchemaVersions } from '../../../src/survey/read-schemas.ts'
import { seconds } from '../../../src/units.ts'
import { createMemoryStore } from '../../helpers/memory-store.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { registryRunbook } from '../../helpers/runbooks.ts'
import { type CompleteLossSetup, composeRebuild, openLostCluster } from '../complete-loss-setup.ts'
import { getDisasters } from '../disasters.ts'
import { composeRun } from '../harness.ts'
import { REGISTRY_URLS } from '../registry-setup.ts'
import { backUpSimulation, composeRestore, openSourceCluster } from '../restore-setup.ts'
import type { Simulation } from '../simulation.ts'

const [URL] = REGISTRY_URLS
const ALL_SCHEMAS = ['orders-value 1 (id 1)', 'refunds-value 1 (id 2)']

const register = async ({ write, ports }: Simulation, subject: string, type: string) => {
  await write.registry.addVersion(URL, subject, { type: 'AVRO', schema: `"${type}"`, references: [] }, NO_ABORT)
  // A simulated instance reads its topic only when it is asked.
  await readSchemaVersions(ports.registry, URL, NO_ABORT)
}

/** Backs up one schema, and registers a second one afterwards. */
const openWithNewerSchema = async (excluded: readonly string[]) => {
  const simulation = await openSourceCluster({ registries: 1, applications: [{ name: 'billing', topic: 'bills' }] })
  await register(simulation, 'orders-value', 'int')
  const store = createMemoryStore()
  const name = await backUpSimulation(simulation, store, 'full', [], null, null, excluded)
  await register(simulation, 'refunds-value', 'long')
  return { simulation, store, name, before: {} }
}

/** The registry outlives the cluster. If it is `outside`, the platform does not list it as an application. */
const loseClusterOnly = async (
  where: 'platform' | 'outside',
  excluded: readonly string[] = [],
): Promise<CompleteLossSetup> => {
  const loss = await openWithNewerSchema(excluded)
  const { state, clock } = loss.simulation
  if (where === 'outside') Object.assign(state, { applications: state.applications.slice(1) })
  const { nodes } = state
  Object.assign(state, { nodes: nodes.filter(({ role }) => role !== 'schema-registry') })
  const caches = new Map(state.registries.caches)
  getDisasters(loss.simulation).loseEverything()
  Object.assign(state, { nodes })
  for (const [name, cache] of caches) state.registries.caches.set(name, cache)
  await clock.sleep(seconds(30))
  return loss
}

const compose = (loss: CompleteLossSetup, given: Parameters<typeof composeRebuild>[2] = {}) =>
  composeRebuild(loss, { applications: [] }, given)

const listStoredSchemas = async ({ ports }: Simulation) =>
  replaySchemaRecords(await readSchemaRecords(ports, '_schemas', NO_ABORT))
    .versions.filter(({ deleted }) => !deleted)
    .map(describeSchemaVersion)

const listToDo = ({ verdict }: RunResult) => (verdict.followUps ?? []).map((each) => formatFollowUp(each))

const stopCleanly = ({ state }: Simulation, at: number) => {
  const node = listSimRegistries(state)[at]
  if (node === undefined) throw new Error('there is no such registry')
  killSimNode(state, node)
  Object.assign(node, { lastExit: { ...node.lastExit, code: 143, signal: null } })
  return node
}

describe('a registry that has outlived the cluster', () => {
  it.each([[[]], [['_schemas']]])(
    'keeps its schemas with their ids, although kdr restarts it (not in the backup: %j)',
    async (excluded) => {
      const loss = await loseClusterOnly('platform', excluded)
      expect(await rehearse(compose(loss).deps)).toMatchObject({ exit: 'ok' })
      const result = await executeRun(compose(loss).deps)
      expect(result.exit, result.why).toBe('ok')
      const served = await readSchemaVersions(loss.simulation.ports.registry, URL, NO_ABORT)
      expect(served.map(describeSchemaVersion)).toEqual(ALL_SCHEMAS)
      expect(listToDo(result).join()).not.toContain('Schema Registry')
    },
  )

  it.each(['resume', 'new run'])('keeps them through a %s after kdr has stopped it', async (how) => {
    const loss = await loseClusterOnly('platform')
    const { deps } = compose(loss)
    const { builder } = deps.write.platform
    const deploy = () => Promise.reject(new Error('no such image'))
    const write = { ...deps.write, platform: { ...deps.write.platform, builder: builder && { ...builder, deploy } } }
    const { run, why } = await executeRun({ ...deps, write })
    expect(why).toContain('no such image')
    const result = await executeRun(compose(loss, { takeOver: run }).deps, how === 'resume' ? run : undefined)
    expect(result.exit, result.why).toBe('ok')
    expect(await listStoredSchemas(loss.simulation)).toEqual(ALL_SCHEMAS)
  })

  it.each([
    ['platform', 'resume'],
    ['outside', 'resume'],
    ['platform', 'new run'],
    ['outside', 'new run'],
  ] as const)('has them once if kdr is killed after it has appended them (%s, %s)', async (where, how) => {
    const loss = await loseClusterOnly(where)
    const events: ReturnType<typeof compose>['deps']['events'] = (event) => {
      if (event.type === 'step.acted' && event.step === 'restore-schemas') loss.simulation.kill()
    }
    await expect(executeRun({ ...compose(loss).deps, events })).rejects.toThrow()
    const again = { ...loss, simulation: loss.simulation.reboot() }
    const [run = null] = again.simulation.store.list()
    const result = await executeRun(compose(again, { takeOver: run }).deps, (how === 'resume' && run) || undefined)
    expect(result.exit, result.why).toBe('ok')
    expect(await listStoredSchemas(again.simulation)).toEqual(ALL_SCHEMAS)
    expect(listToDo(result).some((text) => text.startsWith('restart the Schema Registry'))).toBe(where === 'outside')
  })

  it('is not stopped while it answers and its schemas cannot be read', async () => {
    const loss = await loseClusterOnly('platform')
    const { deps } = compose(loss)
    const list = () => Promise.reject(simRegistryError(500, 'broken'))
    const result = await executeRun({ ...deps, ports: { ...deps.ports, registry: { ...deps.ports.registry, list } } })
    expect(result).toMatchObject({ exit: 'unknown', why: expect.stringContaining('kdr could not save them') })
    expect(loss.simulation.world.effects.filter(({ what }) => what === 'hold')).toEqual([])
  })

  it('gets the advice to restart only after its topic has its schemas, if it runs outside the platform', async () => {
    const loss = await loseClusterOnly('outside')
    const result = await executeRun(compose(loss).deps)
    expect(result.exit, result.why).toBe('ok')
    expect(await listStoredSchemas(loss.simulation)).toEqual(ALL_SCHEMAS)
    expect(listToDo(result)).toContainEqual(expect.stringMatching(/^restart the Schema Registry \(registry1\)/))
  })

  it('makes the run incomplete, and must not restart, if the saved schemas do not come back', async () => {
    const loss = await loseClusterOnly('outside')
    const { deps } = compose(loss)
    const read = () => Promise.reject(new Error('this is another machine'))
    const result = await executeRun({ ...deps, ports: { ...deps.ports, files: { ...deps.ports.files, read } } })
    expect(result).toMatchObject({
      exit: 'backupIncomplete',
      why: expect.stringContaining('_schemas lacks 1 schema (refunds-value 1 (id 2))'),
      hint: expect.stringMatching(/recover schema-registry --schemas \S+schemas.json/),
    })
    expect(listToDo(result).filter((text) => text.includes('restart'))).toEqual([
      expect.stringMatching(/^do not restart the Schema Registry .* kdr schemas export/),
      expect.stringMatching(/^restart every client/),
    ])
  })

  it('keeps them in a restore into a cluster that the operator has built', async () => {
    const { simulation, store, name } = await loseClusterOnly('outside')
    const plan = await simulation.ports.platform.rebuild?.plan([], NO_ABORT)
    Object.assign(simulation.state, { applications: [] })
    await simulation.write.platform.builder?.deploy([], plan ?? { digest: '' }, NO_ABORT)
    await simulation.clock.sleep(seconds(60))
    const result = await executeRun(composeRestore(simulation, store, { name }).deps)
    expect(result.exit, result.why).toBe('ok')
    expect(await listStoredSchemas(simulation)).toEqual(ALL_SCHEMAS)
    expect(listToDo(result)).toContainEqual(expect.stringMatching(/^restart the Schema Registry/))
  })
})

it.each([
  [30, 'ok'],
  [300, 'failed'],
])('a rebuild whose registry takes no write for %d s ends as %s', async (delay, exit) => {
  const loss = await openLostCluster({ registries: 1, applications: [] })
  const { deps } = compose(loss)
  const { clock } = loss.simulation
  let firstAt: number | undefined
  const configure: typeof deps.write.registry.configure = (...given) => {
    firstAt ??= clock.now()
    return clock.now() < firstAt + seconds(delay)
      ? Promise.reject(simRegistryError(50003, 'No master yet.'))
      : deps.write.registry.configure(...given)
  }
  const result = await executeRun({
    ...deps,
    write: { ...deps.write, registry: { ...deps.write.registry, configure } },
  })
  expect(result.exit, result.why).toBe(exit)
})

describe('what the operator has stopped', () => {
  it('stays stopped, blocks nothing, and is named in the ending', async () => {
    const applications = [
      { name: 'asleep', topic: 'x', replicas: 0 },
      { name: 'shop', topic: 'orders' },
    ]
    const loss = await openLostCluster({ registries: 1, applications })
    stopCleanly(loss.simulation, 0)
    Object.assign(loss.simulation.state.applications[0] ?? {}, { replicas: 0 })
    const result = await executeRun(compose(loss).deps)
    expect(result.exit, result.why).toBe('ok')
    expect(listToDo(result).filter((text) => /^start (the Schema|asleep)/.test(text))).toEqual([
      expect.stringMatching(/^start the Schema Registry .* kdr has not checked it: kdr recover schema-registry/),
      expect.stringMatching(/^start asleep .* neither started nor checked it/),
    ])
    const started = loss.simulation.world.effects.flatMap(({ what, target }) => (what === 'release' ? [target] : []))
    expect(started).toEqual(['shop'])
  })

  const openWithStoppedRegistry = async (neverReady: boolean) => {
    const loss = await openLostCluster({ registries: 1, applications: [{ name: 'shop', topic: 'orders' }] })
    stopCleanly(loss.simulation, 0)
    const [registry = {}, shop = {}] = loss.simulation.state.applications
    Object.assign(registry, { replicas: 0 })
    Object.assign(shop, { neverReady })
    return loss
  }

  it('is started by the advised recovery, which does not report the loss of the rebuild again', async () => {
    const loss = await openWithStoppedRegistry(false)
    const rebuild = await executeRun(compose(loss).deps)
    expect(rebuild.exit, rebuild.why).toBe('ok')
    const result = await executeRun(composeRun(loss.simulation, { scenario: registryRunbook }).deps)
    expect(result.verdict.incident).toMatchObject({ earlierRuns: [rebuild.run], over: true })
    expect(result.exit, result.why).toBe('ok')
  })

  it('is started by that recovery although no group has made Kafka create __consumer_offsets', async () => {
    const loss = await openWithStoppedRegistry(false)
    await executeRun(compose(loss).deps)
    const { simulation } = loss
    await simulation.write.restore.deleteTopics(['__consumer_offsets'], NO_ABORT)
    await simulation.clock.sleep(seconds(10))
    const result = await executeRun(composeRun(simulation, { scenario: registryRunbook }).deps)
    expect(result.exit, result.why).toBe('ok')
  })

  it('is named during the wait for an application that may need it, and in the advice', async () => {
    const { deps, events } = compose(await openWithStoppedRegistry(true))
    const { exit, hint } = await executeRun(deps)
    expect(events).toContainEqual(
      expect.objectContaining({ type: 'step.progress', detail: expect.stringMatching(/^shop: .*Schema Registry/) }),
    )
    expect([exit, hint]).toEqual(['stopped', expect.stringMatching(/Schema Registry is stopped/)])
  })

  it.each([
    ['http://asleep/events', 'ok'],
    ['http://elsewhere/events', 'stopped'],
  ])('gets no test event: with %s, the rebuild ends as %s', async (url, exit) => {
    const loss = await openLostCluster({ applications: [{ name: 'asleep', topic: 'x', replicas: 0 }] })
    const applications = [{ name: 'asleep', health: ['http://asleep/health'] }]
    const result = await executeRun(composeRebuild(loss, { applications, event: { url, topic: 'x' } }).deps)
    expect(result.exit, result.why).toBe(exit)
  })

  it('does not keep kdr from verifying the other instances of the registry', async () => {
    const loss = await openLostCluster({ registries: 2, applications: [] })
    const { deps } = compose(loss)
    const { builder } = deps.write.platform
    // Like Docker, the platform starts only as many instances as were meant to run.
    const release: NonNullable<typeof builder>['release'] = async (application, _, signal) => {
      await builder?.release(application, 1, signal)
      stopCleanly(loss.simulation, 1)
    }
    const write = { ...deps.write, platform: { ...deps.write.platform, builder: builder && { ...builder, release } } }
    const result = await executeRun({ ...deps, write })
    expect(result.exit, result.why).toBe('ok')
    expect(result.rtoSeconds).toBeLessThan(300)
    expect(listToDo(result)).toContainEqual(expect.stringMatching(/^start the Schema Registry \(registry2\)/))
  })
})
