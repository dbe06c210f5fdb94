// kdr recover topic: every record comes back once, in its order and partition, and no group skips one.
import { crc32 } from 'node:zlib'
import { describe, expect, it } from 'vitest'
import { chooseLatest } from '../../../src/backup/choose/latest.ts'
import { findOmittedTopics } from '../../../src/backup/open/omissions.ts'
import { findBackup, scanBackupStore } from '../../../src/backup/read/catalog.ts'
import { isSavedCopy } from '../../../src/backup/read/chain-ids.ts'
import { loadManifestPair } from '../../../src/backup/read/read-archive.ts'
import { partitionByMurmur2 } from '../../../src/backup/recover/route-records.ts'
import { chooseTopicSources } from '../../../src/backup/recover/topic-sources.ts'
import { prepareDataDrill } from '../../../src/drill/prepare-data.ts'
import { rehearse } from '../../../src/engine/rehearsal.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { offsetsScenario } from '../../../src/scenarios/offsets/index.ts'
import { loadRunbook } from '../../../src/scenarios/shared/scenario.ts'
import { topicScenario } from '../../../src/scenarios/topic/index.ts'
import type { TopicReport } from '../../../src/steps/data-context.ts'
import { formatExactUtcTime } from '../../../src/units.ts'
import { createMemoryStore, type MemoryStore } from '../../helpers/memory-store.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { numbered, Shop, toStoreSources } from '../data-recovery-setup.ts'
import { composeRun, openSimulation } from '../harness.ts'
import { runDrill } from '../operations.ts'
import { backUpSimulation, composeRestore } from '../restore-setup.ts'

const [OLD, NEW, NEWER, BAD] = [numbered('old', 30), numbered('new', 12), numbered('newer', 9), numbered('bad', 7)]

const placeKeys = (keys: readonly string[], partitioner = partitionByMurmur2) =>
  [0, 1, 2].map((partition) => keys.filter((key) => partitioner(Buffer.from(key), 3) === partition))

const openBackedUp = async (partitioner = partitionByMurmur2): Promise<Shop> => {
  const shop = new Shop()
  await shop.send(OLD, partitioner)
  await shop.consume('billing')
  await shop.consume('slow', 2)
  await shop.backUp()
  return shop
}

/** Both groups have read all but the last 4 records of the new topic, which the newest backup has. */
const openRecreated = async (): Promise<Shop> => {
  const shop = await openBackedUp()
  await shop.break('recreate-topic')
  await shop.send(NEW)
  await shop.backUp()
  for (const group of ['billing', 'slow']) await shop.consume(group, 4)
  return shop
}

it('assigns keys to partitions with the murmur2 hash of the Java client', () => {
  // From the tests of org.apache.kafka.common.utils.Utils.
  const hashes = { '21': -973932308, foobar: -790332482, 'a-little-bit-long-string': -985981536, abc: 479470107 }
  for (const [key, hash] of Object.entries(hashes))
    expect(partitionByMurmur2(Buffer.from(key), 2 ** 31)).toBe(hash & 0x7fffffff)
})

describe('the recovery of a deleted topic', () => {
  it('restores it although later backups lack it, and reports its loss as unknown, not as 0', async () => {
    const shop = await openBackedUp()
    const unread = await shop.listUnread('slow')
    await shop.break('delete-topic')
    await shop.backUp()
    const result = await shop.recover(topicScenario)
    expect(result, result.why).toMatchObject({ outcome: 'recovered', rpoRecords: null })
    expect(result.report).toMatchObject({ restored: 30, saved: null, unsaved: [{ atLeast: null }] })
    expect(await shop.readKeys()).toEqual(placeKeys(OLD))
    expect(await shop.listUnread('slow')).toEqual(unread)
  })

  it('counts the records that a saved cluster state shows after the backup, and takes the group offsets from that state', async () => {
    const shop = await openBackedUp()
    await shop.send(NEW)
    await shop.consume('slow')
    await shop.saveSurvey()
    await shop.break('delete-topic')
    expect(await shop.recover(topicScenario)).toMatchObject({
      rpoRecords: 12,
      report: { status: 'complete', unsaved: [{ atLeast: 12 }] },
    })
    expect(await shop.listUnread('slow')).toEqual([])
  })

  it('finds the topic among many backups without opening them all', async () => {
    const shop = await openBackedUp()
    await shop.break('delete-topic')
    for (let count = 0; count < 40; count += 1) await shop.backUp()
    const opened = new Set<string>()
    const read: MemoryStore['read'] = (name, ...rest) => {
      if (name.endsWith('.tar.gz')) opened.add(name)
      return shop.store.read(name, ...rest)
    }
    const { clusterId } = shop.simulation.state
    const search = {
      topic: 'orders',
      clusterId,
      toTime: null,
      backup: null,
      live: null,
      now: shop.simulation.clock.now(),
    }
    expect(
      await chooseTopicSources({ store: { ...shop.store, read }, keyring: null }, search, NO_ABORT),
    ).toHaveProperty('target')
    expect(opened.size).toBeLessThan(10)
  })
})

describe('the recovery of a deleted topic that a client has recreated', () => {
  it('writes the old records followed by the new ones, and lets no consumer group skip a record', async () => {
    const shop = await openRecreated()
    const result = await shop.recover(topicScenario)
    expect(result.outcome, result.why).toBe('recovered')
    expect(await shop.readKeys()).toEqual(placeKeys([...OLD, ...NEW]))
    expect(await shop.listUnread('billing')).toEqual(NEW.toSorted())
    expect(await shop.listUnread('slow')).toEqual([...placeKeys(OLD).flatMap((keys) => keys.slice(-2)), ...NEW].sort())
    const groups = [
      { group: 'billing', repeats: 12 },
      { group: 'slow', repeats: 12 },
    ]
    expect(result.report).toMatchObject({ status: 'complete', restored: 30, appended: 12, removed: 0, groups })
    expect(Object.fromEntries(shop.simulation.state.topics.get('orders')?.configs ?? [])).toMatchObject({
      'retention.ms': '86400000',
    })
    expect((await findBackup(shop.store, 'latest', NO_ABORT)).topics, 'the saved copy is not the latest backup').toBe(2)
  })

  it('is refused if it is run a second time, but works again after another deletion', async () => {
    const shop = await openRecreated()
    await shop.recover(topicScenario)
    expect(await shop.recover(topicScenario)).toMatchObject({ outcome: 'refused' })
    await shop.backUp()
    await shop.break('recreate-topic')
    await shop.send(NEWER)
    await shop.recover(topicScenario)
    expect(await shop.readKeys()).toEqual(placeKeys([...OLD, ...NEW, ...NEWER]))
  })

  it('restores the records of every earlier topic of that name', async () => {
    const shop = await openRecreated()
    await shop.break('recreate-topic')
    await shop.send(NEWER)
    expect((await shop.recover(topicScenario)).report).toMatchObject({ appended: 21, unsaved: [{}, {}] })
    expect(await shop.readKeys()).toEqual(placeKeys([...OLD, ...NEW, ...NEWER]))
  })

  it.each([
    ['librdkafka', (key: Buffer, count: number) => crc32(key) % count, 'complete'],
    ['a custom partitioner', (key: Buffer, count: number) => (key.at(-1) ?? 0) % count, 'incomplete'],
  ])(
    'assigns the new records to partitions as %s does, or says that it cannot do that',
    async (_, partitioner, status) => {
      const shop = await openBackedUp(partitioner)
      await shop.break('recreate-topic')
      await shop.send(NEW)
      expect((await shop.recover(topicScenario)).report).toMatchObject({ status, appended: 12 })
      if (status === 'complete') expect(await shop.readKeys()).toEqual(placeKeys([...OLD, ...NEW], partitioner))
    },
  )

  it('lets share groups continue at the first appended record', async () => {
    const shop = new Shop()
    await shop.send(OLD)
    const ends = placeKeys(OLD).map(({ length }) => length)
    await shop.setShareOffsets(ends)
    await shop.backUp()
    await shop.break('recreate-topic')
    await shop.send(NEW)
    await shop.setShareOffsets([8])
    await shop.recover(topicScenario)
    expect(await shop.readShareOffsets()).toEqual(ends)
  })

  it('keeps the records that a producer wrote during the restore', async () => {
    const shop = await openRecreated()
    const { write } = shop.simulation
    let writes = 1
    const produceRaw: typeof write.restore.produceRaw = async (...request) => {
      if (writes-- > 0) await shop.send(NEWER)
      return write.restore.produceRaw(...request)
    }
    const stopped = await shop.recover(
      topicScenario,
      {},
      { write: { ...write, restore: { ...write.restore, produceRaw } } },
    )
    expect(stopped.hint).toContain('kdr recover topic')
    const result = await shop.recover(topicScenario)
    expect(await shop.readKeys(), result.why).toEqual(placeKeys([...OLD, ...NEW, ...NEWER]))
  })

  it('changes neither the topic nor the backup store in a dry run', async () => {
    const shop = await openRecreated()
    const files = [...shop.store.objects.keys()]
    const result = await rehearse((await shop.compose(topicScenario)).deps)
    expect(result.exit, result.why).toBe('ok')
    expect(result.gates[0]).toMatchObject({
      effect: 'delete',
      text: expect.arrayContaining(['kdr saves its 12 records first']),
    })
    expect([[...shop.store.objects.keys()], await shop.readKeys()]).toEqual([files, [NEW]])
  })

  it('changes nothing while a consumer runs', async () => {
    const shop = await openRecreated()
    Object.assign(shop.simulation.state.groups.get('billing') ?? {}, { state: 'Stable' })
    expect(await shop.recover(topicScenario)).toMatchObject({
      outcome: 'refused',
      why: expect.stringContaining('group billing'),
    })
    expect(await shop.readKeys()).toEqual([NEW])
  })

  it('does not delete the new topic if records have arrived since kdr backed it up, and keeps those records in the next run', async () => {
    const shop = await openRecreated()
    const ask = async () => {
      await shop.send(NEWER)
      return { approved: true, by: 'drill', answer: 'y' } as const
    }
    const refused = await shop.recover(topicScenario, {}, { approver: { ask } })
    expect(refused).toMatchObject({
      outcome: 'refused',
      why: expect.stringContaining('9 records that the saved copy lacks'),
    })
    await shop.recover(topicScenario)
    expect(await shop.readKeys()).toEqual(placeKeys([...OLD, ...NEW, ...NEWER]))
  })

  it('does not delete the new topic if the backup that kdr has just made of it is damaged', async () => {
    const shop = await openRecreated()
    const { deps } = await shop.compose(topicScenario)
    const observe: typeof deps.observe = async (...request) => {
      for (const { name } of (await scanBackupStore(shop.store, NO_ABORT)).backups.filter(isSavedCopy)) {
        const { entries } = (await loadManifestPair(shop.store, name, NO_ABORT)).manifest
        const { offset = 0, length = 0 } = entries.find(({ path }) => path.startsWith('data/')) ?? {}
        shop.store.objects.get(`${name}.tar.gz`)?.fill(0, offset, offset + length)
      }
      return deps.observe(...request)
    }
    expect((await executeRun({ ...deps, observe })).exit).toBe('corrupt')
    expect(await shop.readKeys()).toEqual([NEW])
  })

  it('replaces the topic although a client recreates it once more during the recovery', async () => {
    const shop = await openRecreated()
    const { write } = shop.simulation
    let races = 1
    const deleteTopics: typeof write.restore.deleteTopics = async (...request) => {
      await write.restore.deleteTopics(...request)
      if (races-- > 0)
        await write.restore.createTopics(
          [{ name: 'orders', partitions: 1, replicationFactor: 3, configs: {} }],
          NO_ABORT,
        )
    }
    const result = await shop.recover(
      topicScenario,
      {},
      { write: { ...write, restore: { ...write.restore, deleteTopics } } },
    )
    expect(result.outcome, result.why).toBe('recovered')
    expect(await shop.readKeys()).toEqual(placeKeys([...OLD, ...NEW]))
  })

  it('ends with the same records if kdr is killed before or after any change, and is then resumed or run again', async () => {
    const whole = await openRecreated()
    const { run } = await whole.recover(topicScenario)
    const lines = whole.simulation.store.find(run).read().lines
    const kills = lines.flatMap((line, at) => (/"step\.(intent|acted)"/.test(line) ? [at + 1] : []))
    for (const [line, how] of kills.flatMap(
      (at) =>
        [
          [at, 'resume'],
          [at, 'new run'],
        ] as const,
    )) {
      const shop = await openRecreated()
      shop.simulation.crashAfterLine(line)
      await shop.recover(topicScenario).catch(() => {})
      shop.simulation = shop.simulation.reboot()
      await shop.simulation.clock.sleep(1000)
      const [takeOver = ''] = shop.simulation.store.list()
      const { deps } = await shop.compose(topicScenario, {}, { takeOver })
      let result = await (how === 'resume' ? executeRun(deps, takeOver) : executeRun(deps))
      // Once the topic is complete, a new run only prints the resume.
      if (how === 'new run' && result.outcome === 'refused') {
        expect(result.hint).toContain(`kdr runs resume ${takeOver}`)
        result = await executeRun((await shop.compose(topicScenario)).deps, takeOver)
      }
      expect([result.outcome, await shop.listUnread('billing')], `${how} ${line}: ${result.why}`).toEqual([
        'recovered',
        NEW.toSorted(),
      ])
      expect(await shop.readKeys(), `${how} ${line}`).toEqual(placeKeys([...OLD, ...NEW]))
    }
  }, 120_000)
})

describe('recovering a topic with --to-time', () => {
  it.each(['no backup', 'a backup before', 'a backup after', 'both'])(
    'removes the later records, and keeps them in a safety backup (existing backups: %s)',
    async (backups) => {
      const shop = new Shop()
      await shop.send(OLD)
      if (backups === 'a backup before' || backups === 'both') await shop.backUp()
      await shop.send(NEW)
      await shop.consume('slow', 1)
      const [toTime, good, unread] = [shop.simulation.clock.now(), await shop.read(), await shop.listUnread('slow')]
      await shop.send(BAD)
      if (backups === 'a backup after' || backups === 'both') await shop.backUp()
      await shop.send(NEWER)
      await shop.consume('billing')
      expect((await rehearse((await shop.compose(topicScenario, { toTime })).deps)).gates[0]?.text).toEqual(
        expect.arrayContaining([
          `delete orders and create it again, as it was at ${formatExactUtcTime(toTime)} (delete, on simulated)`,
          'it removes about 16 records',
        ]),
      )
      const result = await shop.recover(topicScenario, { toTime })
      expect(result.report, result.why).toMatchObject({ status: 'complete', restored: 42, removed: 16, unsaved: [] })
      expect([await shop.read(), await shop.listUnread('slow'), await shop.listUnread('billing')]).toEqual([
        good,
        unread,
        [],
      ])
      expect((await findBackup(shop.store, (result.report as TopicReport).saved ?? '', NO_ABORT)).records).toBe(58)
    },
  )

  it.each([
    ['ok', []],
    ['backupIncomplete', NEW],
  ])('undoes a later setting and a purge, and ends as %s if no backup has %j', async (exit, unsaved) => {
    const shop = new Shop()
    await shop.send(OLD)
    await shop.backUp()
    const saved = await shop.read()
    await shop.send(unsaved)
    const [toTime, { restore }] = [shop.simulation.clock.now(), shop.simulation.write]
    const ends = (await shop.read()).map(({ length }, partition) => ({
      topic: 'orders',
      partition,
      before: BigInt(length),
    }))
    await restore.alterTopics(new Map([['orders', { 'retention.ms': '1000' }]]), NO_ABORT)
    await restore.deleteRecords(ends, NO_ABORT)
    await shop.send(BAD)
    expect([(await shop.recover(topicScenario, { toTime })).exit, await shop.read()]).toEqual([exit, saved])
    expect(shop.simulation.state.topics.get('orders')?.configs.get('retention.ms')).toBe('86400000')
  })

  it('refuses a time after the last record', async () => {
    const shop = await openBackedUp()
    expect(await shop.recover(topicScenario, { toTime: shop.simulation.clock.now() })).toMatchObject({
      outcome: 'refused',
    })
  })
})

describe('kdr backup restore and recreated topics', () => {
  it('warns that the latest backup lacks an earlier topic of the same name, until that topic is recovered', async () => {
    const shop = await openRecreated()
    const findEarlier = async () =>
      (
        await findOmittedTopics(
          { store: shop.store, keyring: null },
          await chooseLatest(shop.store, { identify: async () => null }, NO_ABORT),
          { topics: [] },
          NO_ABORT,
        )
      ).lacks
    expect(await findEarlier()).toEqual([
      { what: 'an earlier topic orders', why: expect.stringMatching(/30 records.*kdr recover topic orders/) },
    ])
    await shop.recover(topicScenario)
    await shop.backUp()
    expect(await findEarlier()).toEqual([])
  })

  it('counts the records that --existing recreate would delete permanently', async () => {
    const shop = await openBackedUp()
    const name = await backUpSimulation(shop.simulation, shop.store)
    await shop.send(NEW)
    const { gates } = await rehearse(composeRestore(shop.simulation, shop.store, { name, existing: 'recreate' }).deps)
    expect(gates[0]?.text.join()).toMatch(/up to 12 records of orders.*kdr recover topic orders/)
  })
})

it.each([
  ['delete-topic', topicScenario],
  ['recreate-topic', topicScenario],
  ['reset-offsets', offsetsScenario],
] as const)('loses no record in a drill of %s', async (fault, entry) => {
  const simulation = openSimulation({ mode: 'kraft' })
  const store = createMemoryStore()
  const { deps } = composeRun(simulation, { scenario: await loadRunbook(entry, toStoreSources(store)) })
  const backups = {
    stores: [store],
    application: null,
    deployment: [],
    remove: async () => {},
  } as const
  const save = prepareDataDrill(deps, backups, entry.subject === 'topic' ? 'topic' : 'offsets')
  const report = await runDrill({
    deps,
    faults: simulation.faults,
    fault,
    save,
    kafka: '4',
    onPhase: () => {},
    before: [],
  })
  expect(report).toMatchObject({ problems: [], ledger: { lost: 0, duplicated: 0 }, assessment: { lost: 0 } })
})
