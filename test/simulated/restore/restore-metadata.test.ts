// `kdr backup restore NAME metadata` on a cluster whose topics have newer records than the backup.
import { inspect } from 'node:util'
import { expect, it } from 'vitest'
import type { RestoreOptions } from '../../../src/backup/restore/options.ts'
import { createGrantApprover } from '../../../src/engine/approval.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { createMemoryStore } from '../../helpers/memory-store.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { parseAcl } from '../authorizer.ts'
import {
  backUpSimulation,
  composeRestore,
  dumpAllPartitions,
  dumpPartition,
  findRestoreReport,
  openSourceCluster,
  produceSampleRecords,
} from '../restore-setup.ts'
import type { Simulation } from '../simulation.ts'

const APP_ACL = parseAcl('ALLOW User:app READ TOPIC ord*')
const quota = (rate: number) => ({ entity: [{ type: 'user', name: 'app' }], values: { producer_byte_rate: rate } })

/** The simulation does not translate a broker's name of a setting into a topic's, so this sets both. */
const setBrokerLimit = ({ state: { hooks } }: Simulation, bytes: string) => {
  hooks.files = { ...hooks.files, 'message.max.bytes': bytes, 'max.message.bytes': bytes }
}

const openClusterInUse = async (settings: Record<string, string> = {}) => {
  const store = createMemoryStore()
  const simulation = await openSourceCluster({ rights: { acls: [APP_ACL], quotas: [quota(1000)] } })
  await simulation.write.restore.alterTopics(new Map([['orders', settings]]), NO_ABORT)
  setBrokerLimit(simulation, '2000000')
  const name = await backUpSimulation(simulation, store)
  await produceSampleRecords(simulation, 'orders', 0, 1000, 5, 5)

  const restore = async (options: Partial<RestoreOptions> = {}, acceptLoss: readonly string[] = []) => {
    const { deps, events } = composeRestore(simulation, store, { name, what: 'metadata', ...options })
    const allow = acceptLoss.length === 0 ? (['change'] as const) : (['change', 'lose-data'] as const)
    const grants = createGrantApprover({ allow, confirm: 'simulated', acceptLoss }, 'simulated')
    const questions: string[] = []
    const ask: typeof grants.ask = (gate, ...rest) => {
      questions.push(...gate.text)
      return grants.ask(gate, ...rest)
    }
    const result = await executeRun({ ...deps, approver: { ...grants, ask } })
    return { ...result, questions, events, report: findRestoreReport(events) }
  }
  const readSettings = async (topic: string) => {
    const overrides = (await simulation.ports.backup.topicOverrides([topic], NO_ABORT)).get(topic)
    return overrides?.known ? Object.fromEntries(overrides.value) : null
  }
  const admin = simulation.write.restore
  const alter = (topic: string, settings: Record<string, string>) =>
    admin.alterTopics(new Map([[topic, settings]]), NO_ABORT)
  return { simulation, admin, restore, readSettings, alter }
}

it('undoes changed and added settings, shows both values, and keeps the records and a throttle', async () => {
  const { simulation, restore, readSettings, alter } = await openClusterInUse()
  const [records, settings] = [await dumpAllPartitions(simulation), await readSettings('orders')]
  const throttle = { 'leader.replication.throttled.replicas': '0:1' }
  await alter('orders', { 'retention.ms': '999999999999', 'segment.ms': '5', ...throttle })

  const { exit, why, questions } = await restore({ topics: ['orders'] })
  expect(exit, why).toBe('ok')
  expect(questions).toContain('orders: retention.ms from 999999999999 to -1')
  expect(questions).toContain('orders: segment.ms from 5 to the default')
  expect(await readSettings('orders')).toEqual({ ...settings, ...throttle })
  expect(await dumpAllPartitions(simulation)).toEqual(records)
})

it('names a changed default of the brokers, and sets the old one only on a topic with a new id', async () => {
  const { simulation, admin, restore, readSettings } = await openClusterInUse()
  const settings = await readSettings('orders')
  setBrokerLimit(simulation, '5000000')
  await admin.deleteTopics(['people'], NO_ABORT)
  await admin.createTopics([{ name: 'people', partitions: 1, replicationFactor: 3, configs: {} }], NO_ABORT)

  const { exit, why, events } = await restore()
  expect([exit, await readSettings('orders')], why).toEqual(['ok', settings])
  expect(await readSettings('people')).toHaveProperty(['max.message.bytes'], '2000000')
  expect(inspect(events, { depth: 5, maxArrayLength: null })).toMatch(
    /max.message.bytes has changed from \d+ to 5000000/,
  )
})

it.each<Partial<RestoreOptions>>([
  { what: 'metadata' },
  { what: 'all', topics: ['orders'] },
  { what: 'all', topics: ['orders', 'people'], excludeTopics: ['orders'] },
])('sets the unknown settings that the cluster accepts, and names the others: %j', async (options) => {
  const { admin, restore, readSettings } = await openClusterInUse({ 'x.new': '1', 'x.refused': '2', 'x.ignored': '3' })
  await admin.deleteTopics(['orders', 'people'], NO_ABORT)
  const { alterTopics } = admin
  admin.alterTopics = async (changes, signal) => {
    const { 'x.ignored': _, ...others } = changes.get('orders') ?? {}
    if ('x.refused' in others) return new Map([['orders', 'INVALID_CONFIG']])
    return alterTopics(new Map([...changes, ['orders', others]]), signal)
  }

  const { exit, why, report } = await restore(options)
  expect([exit, await readSettings('orders')], why).toMatchObject(['ok', { 'x.new': '1' }])
  const named = report?.notRestored.map(({ what }) => what).filter((what) => what.includes('x.'))
  expect(named?.sort()).toEqual(['topic orders: x.ignored', 'topic orders: x.refused'])
})

it('removes no setting that it does not know', async () => {
  const { restore, readSettings, alter } = await openClusterInUse({ 'x.old': '1' })
  await alter('orders', { 'x.old': '2', 'x.added': '3' })
  expect((await restore()).questions).toContain('orders: x.old=1')
  expect(await readSettings('orders')).toMatchObject({ 'x.old': '1', 'x.added': '3' })
})

it('turns compaction on again only with lose-data', async () => {
  const { restore, readSettings, alter } = await openClusterInUse()
  const keepsAll = { 'cleanup.policy': 'delete', 'retention.ms': '-1' }
  await alter('people', keepsAll)

  expect(await restore()).toMatchObject({ exit: 'approvalMissing', why: expect.stringContaining('--allow lose-data') })
  expect((await restore({ excludeTopics: ['people'] })).exit).toBe('ok')
  expect(await readSettings('people')).toEqual(keepsAll)

  const { exit, why, questions } = await restore({}, ['people-0'])
  expect([exit, await readSettings('people')], why).toEqual(['ok', { 'cleanup.policy': 'compact' }])
  expect(questions).toContain('people: Kafka keeps only the last record of each key')
})

it.each(['refuse', 'recreate'] as const)('only names another partition count, with --existing %s', async (existing) => {
  const { simulation, admin, restore } = await openClusterInUse()
  await admin.deleteTopics(['orders'], NO_ABORT)
  const configs = { 'retention.ms': '-1' }
  await admin.createTopics([{ name: 'orders', partitions: 1, replicationFactor: 3, configs }], NO_ABORT)
  await produceSampleRecords(simulation, 'orders', 0, 2000, 5, 5)
  const records = await dumpPartition(simulation, 'orders', 0)

  const { exit, why, report } = await restore({ existing })
  expect([exit, await dumpPartition(simulation, 'orders', 0)], why).toEqual(['ok', records])
  expect(report?.notRestored.map(({ what }) => what)).toEqual(['topic orders: 3 partitions'])
})

it('restores ACLs and quotas alone, and removes no newer ACL', async () => {
  const { simulation, admin, restore, readSettings, alter } = await openClusterInUse()
  const newer = parseAcl('ALLOW User:new READ TOPIC people')
  await admin.deleteAcls([APP_ACL], NO_ABORT)
  await admin.createAcls([newer], NO_ABORT)
  await admin.alterQuotas([quota(5)], NO_ABORT)
  await admin.deleteTopics(['empty'], NO_ABORT)
  await alter('orders', { 'segment.ms': '5' })

  const { exit, why, questions, report } = await restore({ excludeTopics: ['*'] })
  expect([exit, why, report?.status]).toEqual(['ok', 'recovered and verified', 'complete'])
  expect(questions).toContain('ALLOW User:app READ on TOPIC ord*')
  expect(questions).toContain('producer_byte_rate of user app from 5 to 1000')
  expect([...(simulation.state.security.acls?.values() ?? [])]).toEqual([newer, APP_ACL])
  expect([...simulation.state.security.quotas.values()]).toEqual([quota(1000)])
  expect(simulation.state.topics.has('empty')).toBe(false)
  expect(await readSettings('orders')).toHaveProperty(['segment.ms'], '5')
})

it.each([{}, { 'min.insync.replicas': '2' }])(
  'leaves a topic with one replica and the settings %j as it is',
  async (configs) => {
    const [simulation, store] = [await openSourceCluster(), createMemoryStore()]
    simulation.state.hooks.files = { 'min.insync.replicas': '2' }
    await simulation.write.restore.createTopics(
      [{ name: 'lone', partitions: 1, replicationFactor: 1, configs }],
      NO_ABORT,
    )
    const name = await backUpSimulation(simulation, store)
    const { deps, events } = composeRestore(simulation, store, { name, what: 'metadata' })
    const { exit, why } = await executeRun(deps)
    expect([exit, findRestoreReport(events)?.notRestored], why).toEqual(['ok', []])
    expect(Object.fromEntries(simulation.state.topics.get('lone')?.configs ?? [])).toEqual(configs)
  },
)

it('calls a restore of ACLs alone not complete if the cluster cannot have any', async () => {
  const store = createMemoryStore()
  const name = await backUpSimulation(await openSourceCluster({ rights: { acls: [APP_ACL] } }), store)
  const { deps, events } = composeRestore(await openSourceCluster(), store, {
    name,
    what: 'metadata',
    excludeTopics: ['*'],
  })
  await executeRun(deps)
  expect(findRestoreReport(events)?.status).toBe('empty')
})
