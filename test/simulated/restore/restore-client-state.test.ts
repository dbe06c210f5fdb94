// What applications depend on beside records: share groups, the settings of groups, tokens, and inherited settings.
import { describe, expect, it } from 'vitest'
import { openArchive } from '../../../src/backup/read/read-archive.ts'
import type { RestoreOptions } from '../../../src/backup/restore/options.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { walkBatches } from '../../../src/model/batches/batch.ts'
import { unknown } from '../../../src/model/known.ts'
import type { ClientSettings } from '../../../src/ports/kafka-backup.ts'
import { valueOr } from '../../helpers/facts.ts'
import { createMemoryStore } from '../../helpers/memory-store.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { openSimulation } from '../harness.ts'
import {
  backUpSimulation,
  composeRestore,
  FIRST_TIMESTAMP,
  findRestoreReport,
  openSourceCluster,
} from '../restore-setup.ts'
import type { Simulation } from '../simulation.ts'

const openTarget = (mode: 'kraft' | 'zookeeper' = 'kraft') => openSimulation({ topics: [], mode })

const transfer = async (source: Simulation, target: Simulation, options: Partial<RestoreOptions> = {}) => {
  const store = createMemoryStore()
  const name = await backUpSimulation(source, store)
  const { deps, events } = composeRestore(target, store, { name, ...options })
  const { exit, why } = await executeRun(deps)
  return {
    exit,
    why,
    events,
    report: findRestoreReport(events),
    archive: await openArchive(store, name, null, NO_ABORT),
  }
}

describe('a share group in a backup', () => {
  const openSource = async () => {
    const source = await openSourceCluster({ mode: 'kraft' })
    const start = { topic: 'orders', partition: 1, offset: 70n, leaderEpoch: -1, metadata: null }
    await source.write.restore.setShareGroupOffsets('workers', [start], NO_ABORT)
    return source
  }

  it.each([
    { offsets: 'auto', start: 70n },
    { offsets: 'mapped', start: 30n },
  ] as const)(
    'continues at its next unread record after a restore with --offsets $offsets',
    async ({ offsets, start }) => {
      const target = openTarget()
      const { report, archive } = await transfer(await openSource(), target, { offsets })
      expect(report).toMatchObject({ status: 'complete', groups: 2, notRestored: [] })
      expect((await target.ports.backup.shareGroupOffsets(NO_ABORT)).get('workers')).toMatchObject({
        value: [{ topic: 'orders', partition: 1, offset: start }],
      })
      // An older kdr would commit offsets in this entry as those of a consumer group.
      expect((await archive.metadata(NO_ABORT)).groups).toContainEqual(
        expect.objectContaining({ group: 'workers', offsets: [] }),
      )
    },
  )

  it.each(['auto', 'mapped'] as const)(
    'keeps the batches that it has not finished, with --offsets %s',
    async (offsets) => {
      const [source, target] = [await openSource(), openTarget()]
      const ahead = { topic: 'orders', partition: 1, offset: 110n, leaderEpoch: -1, metadata: null }
      await source.write.restore.setShareGroupOffsets('faster', [ahead], NO_ABORT)
      await transfer(source, target, { offsets })

      const store = createMemoryStore()
      const restored = await openArchive(store, await backUpSimulation(target, store), null, NO_ABORT)
      const countBatchRecords = async (topic: string, partition: number) => {
        const row = restored.manifest.partitions.find((each) => each.topic === topic && each.partition === partition)!
        const { bytes } = await restored.segment(row, row.segments[0]!, NO_ABORT)
        return Array.from(walkBatches(bytes), ({ count }) => count)
      }
      expect(await countBatchRecords('orders', 1)).toEqual([30, 10, 10, 10, 10, 10])
      expect(await countBatchRecords('orders', 0)).toEqual(Array(10).fill(10))
      expect(await countBatchRecords('people', 0)).toEqual([30])
    },
  )

  it('makes the restore incomplete on a cluster without share groups, and does not block the other groups', async () => {
    expect((await transfer(await openSource(), openTarget('zookeeper'))).report).toMatchObject({
      status: 'incomplete',
      groups: 1,
      notRestored: [{ what: 'share group workers', why: expect.stringContaining('orders-1 at 70') }],
    })
  })

  it('makes the backup incomplete if its offsets cannot be read, and is named by the restore', async () => {
    const source = await openSource()
    const shareGroupOffsets = async () => new Map([['workers', unknown('GROUP_AUTHORIZATION_FAILED', 'test')]])
    const ports = { ...source.ports, backup: { ...source.ports.backup, shareGroupOffsets } }
    const { report, archive } = await transfer({ ...source, ports }, openTarget())
    expect(archive.manifest.incomplete).toEqual([expect.stringContaining('share group workers')])
    expect(report?.notRestored).toContainEqual({
      what: 'group workers',
      why: 'the backup lists the group without an offset',
    })
  })
})

describe('the settings of groups and client metrics', () => {
  const SETTINGS: readonly ClientSettings[] = [
    { type: 'group', name: 'billing', configs: { 'consumer.session.timeout.ms': '50000' } },
    { type: 'group', name: 'not-started', configs: { 'share.auto.offset.reset': 'earliest' } },
    { type: 'client-metrics', name: 'all', configs: { 'interval.ms': '5000' } },
  ]
  const openSource = async () => {
    const source = await openSourceCluster({ mode: 'kraft' })
    for (const each of SETTINGS) await source.write.restore.alterClientSettings(each, NO_ABORT)
    return source
  }

  it.each([
    { options: {}, restored: SETTINGS },
    { options: { topics: ['orders'] }, restored: SETTINGS.slice(0, 1) },
    { options: { topicPrefix: 'dr-' }, restored: [] },
  ])(
    'are restored only for the groups that a restore with the options $options covers',
    async ({ options, restored }) => {
      const target = openTarget()
      expect((await transfer(await openSource(), target, options)).report?.status).toBe('complete')
      expect([...target.state.clientSettings.values()]).toEqual(restored)
    },
  )

  it('do not overwrite a value that the cluster already has', async () => {
    const target = openTarget()
    const newer: ClientSettings = { type: 'client-metrics', name: 'all', configs: { 'interval.ms': '9000' } }
    await target.write.restore.alterClientSettings(newer, NO_ABORT)
    const { report } = await transfer(await openSource(), target)
    expect(report).toMatchObject({
      status: 'complete',
      notRestored: [{ what: 'client metrics all: interval.ms=5000' }],
    })
    expect([...target.state.clientSettings.values()]).toContainEqual(newer)
  })

  it('make the restore incomplete on a cluster that does not support them', async () => {
    const { report } = await transfer(await openSource(), openTarget('zookeeper'))
    expect(report).toMatchObject({ status: 'incomplete', notRestored: { length: 3 } })
  })
})

it('names the backed-up delegation tokens that are still valid, and reports the restore as incomplete', async () => {
  const source = await openSourceCluster()
  source.state.delegationTokens = [
    { id: 'a', owner: 'User:spark', validUntil: source.clock.now() + 86_400_000 },
    { id: 'b', owner: 'User:spark', validUntil: source.clock.now() - 86_400_000 },
  ]
  expect((await transfer(source, openTarget())).report).toMatchObject({
    status: 'incomplete',
    notRestored: [{ what: 'delegation token a of User:spark' }],
  })
})

describe("Kafka's feature levels after a restore", () => {
  const listToDo = async (levels: Record<string, number>, newestMetadataVersion: number, protocolType = 'consumer') => {
    const [source, target] = [await openSourceCluster({ mode: 'kraft' }), openTarget()]
    source.state.features = { levels: { 'share.version': 1, 'metadata.version': 29 }, newestMetadataVersion: 29 }
    target.state.features = { levels, newestMetadataVersion }
    const { backup } = source.ports
    const groupOffsets: typeof backup.groupOffsets = async (...args) =>
      (await backup.groupOffsets(...args)).map((group) => ({ ...group, protocolType }))

    const { exit, events } = await transfer(
      { ...source, ports: { ...source.ports, backup: { ...backup, groupOffsets } } },
      target,
    )
    expect(exit).toBe('ok')
    return JSON.stringify(events.filter(({ type }) => type === 'run.finished'))
  }

  it('prints the command for each level that is lower than at the backup, metadata.version first', async () =>
    expect(await listToDo({ 'metadata.version': 27 }, 30)).toMatch(
      /kafka-features.* upgrade --feature metadata.version=29.* upgrade --feature share.version=1/,
    ))

  it('prints no command for a metadata.version that the brokers do not support', async () => {
    const toDo = await listToDo({ 'metadata.version': 27, 'share.version': 1 }, 27)
    expect(toDo).toContain('upgrade Kafka')
    expect(toDo).not.toContain('kafka-features')
  })

  it.each([
    ['streams', 29, true],
    ['streams', 30, false],
    ['consumer', 29, false],
  ])(
    'warns of the bug KAFKA-20254 only where it applies (%s group, metadata.version %i: %s)',
    async (protocolType, newest, warns) => {
      const toDo = await listToDo({ 'metadata.version': newest, 'share.version': 1 }, newest, protocolType)
      expect([toDo.includes('KAFKA-20254'), toDo.includes('kafka-features')]).toEqual([warns, false])
    },
  )
})

describe('the settings of a restored topic', () => {
  const withFiles = (simulation: Simulation, files: Record<string, string>) => {
    Object.assign(simulation.state.hooks, { files })
    return simulation
  }
  const readOverrides = async ({ ports }: Simulation, topic: string) => {
    const read = (await ports.backup.topicOverrides([topic], NO_ABORT)).get(topic)
    return read && Object.fromEntries(valueOr(read, []))
  }

  it.each([
    { old: { 'cleanup.policy': 'compact', 'retention.ms': '-1' }, now: {}, set: { 'cleanup.policy': 'compact' } },
    { old: { 'cleanup.policy': 'compact' }, now: { 'log.cleanup.policy': 'compact' }, set: {} },
    { old: {}, now: { 'log.cleanup.policy': 'compact' }, set: { 'cleanup.policy': 'delete' } },
    { old: { 'retention.ms': '604800000' }, now: { 'log.retention.hours': '1' }, set: { 'retention.ms': '604800000' } },
    { old: { 'retention.ms': '3600000' }, now: { 'log.retention.hours': '1' }, set: {} },
    { old: { 'max.message.bytes': '9000000' }, now: {}, set: { 'max.message.bytes': '9000000' } },
    { old: { 'min.insync.replicas': '2' }, now: {}, set: { 'min.insync.replicas': '2' } },
    { old: { 'unclean.leader.election.enable': 'true' }, now: { 'min.insync.replicas': '2' }, set: {} },
  ])(
    'get the overrides $set if the topic had inherited the broker defaults $old and the new brokers have $now',
    async ({ old, now, set }) => {
      const target = withFiles(openTarget(), now)
      const { exit, events } = await transfer(withFiles(await openSourceCluster(), old), target)
      expect([exit, await readOverrides(target, 'empty')]).toEqual(['ok', set])
      for (const [key, value] of Object.entries(set))
        expect(JSON.stringify(events)).toContain(`old brokers: ${key}=${value}`)
      expect(await readOverrides(target, 'orders')).toMatchObject({ 'retention.ms': '-1' })
    },
  )

  it.each([true, false])(
    'turn tiered storage on when the topic is created, but only if the target cluster has tiered storage (has it: %s)',
    async (isTiered) => {
      const tiering = { 'remote.storage.enable': 'true', 'local.retention.ms': '60000' }
      const source = await openSourceCluster()
      await source.write.restore.alterTopics(new Map([['orders', tiering]]), NO_ABORT)
      const target = withFiles(openTarget(), { 'remote.log.storage.system.enable': String(isTiered) })
      const { report, events } = await transfer(source, target)
      const created = events.find((event) => event.type === 'step.intent' && event.step === 'create-topics')
      expect(JSON.stringify(created).includes('remote.storage.enable=true')).toBe(isTiered)
      expect(await readOverrides(target, 'orders')).toEqual({
        'min.insync.replicas': '2',
        'retention.ms': '-1',
        ...(isTiered && tiering),
      })
      expect(report).toMatchObject({ status: 'complete', notRestored: { length: isTiered ? 0 : 2 } })
    },
  )
})

describe('a restore that would restore nothing', () => {
  it('is refused if --topic matches only internal topics', async () => {
    const source = await openSourceCluster()
    const topic = { name: '__strimzi_store_topic', partitions: 1, replicationFactor: 1, configs: {} }
    await source.write.restore.createTopics([topic], NO_ABORT)
    expect(await transfer(source, openTarget(), { topics: ['__*'] })).toMatchObject({
      exit: 'refused',
      why: expect.stringContaining('only internal topics match __*'),
    })
  })

  it('is refused if every record is newer than --to-time', async () => {
    expect((await transfer(await openSourceCluster(), openTarget(), { toTime: FIRST_TIMESTAMP - 1 })).exit).toBe(
      'refused',
    )
  })
})
