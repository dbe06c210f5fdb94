// A backup made of one simulated cluster and restored into another: the same records, offsets where they can be
// kept, groups at the next unread record.
import { describe, expect, it } from 'vitest'
import { createSeededRandom } from '../../../src/adapters/simulated/clock.ts'
import { GAP_REASONS } from '../../../src/backup/format/stored-reasons.ts'
import { openVerifiedChain } from '../../../src/backup/read/chain.ts'
import { openArchive } from '../../../src/backup/read/read-archive.ts'
import { createGrantApprover } from '../../../src/engine/approval.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { KdrError } from '../../../src/errors.ts'
import { STRIMZI_OPERATOR_TOPICS } from '../../../src/model/contents.ts'
import { known } from '../../../src/model/known.ts'
import type { KafkaRestoreWriter } from '../../../src/ports/kafka-backup.ts'
import { buildRestoreRunbook } from '../../../src/scenarios/restore/runbook.ts'
import { createMemoryStore } from '../../helpers/memory-store.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { isSampled } from '../../helpers/repetitions.ts'
import { composeRun, openSimulation } from '../harness.ts'
import { selectKillLines } from '../kill-and-resume.ts'
import {
  backUpSimulation,
  composeRestore,
  dumpAllPartitions,
  dumpPartition,
  FIRST_TIMESTAMP,
  findRestoreReport,
  openSourceCluster,
  produceSampleRecords,
  SOURCE_TOPICS,
} from '../restore-setup.ts'
import type { Simulation } from '../simulation.ts'

describe('restore of a backup', () => {
  it('restores every record at its offset, the topic settings and the group offsets', async () => {
    const store = createMemoryStore()
    const first = await openSourceCluster()
    const name = await backUpSimulation(first, store)
    const second = openSimulation({ topics: [] })
    const { deps, events } = composeRestore(second, store, { name })
    const result = await executeRun(deps)
    expect(result.why).toBe('recovered and verified')
    expect(result.exit).toBe('ok')
    expect(await dumpAllPartitions(second)).toEqual(await dumpAllPartitions(first))
    const report = findRestoreReport(events)
    expect(report).toMatchObject({
      schema: 'kdr/restore/1',
      name,
      topics: 3,
      records: 350,
      offsets: 'preserved',
      groups: 1,
      notRestored: [],
    })
    const overrides = await second.ports.backup.topicOverrides(['orders', 'people', 'empty'], NO_ABORT)
    expect(
      [...overrides].map(([topic, configs]) => [topic, configs.known ? Object.fromEntries(configs.value) : null]),
    ).toEqual([
      ['orders', { 'min.insync.replicas': '2', 'retention.ms': '-1' }],
      ['people', { 'cleanup.policy': 'compact' }],
      ['empty', {}],
    ])
    const [group] = await second.ports.backup.groupOffsets(['billing'], NO_ABORT)
    expect(group?.offsets.map(({ partition, offset, metadata }) => `${partition} ${offset} ${metadata}`)).toEqual([
      '0 55 streams-0',
      '1 56 streams-1',
      '2 57 streams-2',
    ])
  })

  it('translates record offsets and group offsets with --offsets mapped', async () => {
    const store = createMemoryStore()
    const name = await backUpSimulation(await openSourceCluster(), store)
    const second = openSimulation({ topics: [] })
    const { deps, events } = composeRestore(second, store, { name, offsets: 'mapped', topicPrefix: 'dr-' })
    expect((await executeRun(deps)).exit).toBe('ok')
    expect((await dumpPartition(second, 'dr-orders', 1))[0]).toBe('0 to 80')
    expect(findRestoreReport(events)).toMatchObject({ offsets: 'mapped' })
    const [group] = await second.ports.backup.groupOffsets(['billing'], NO_ABORT)
    expect(group?.offsets.map(({ topic, partition, offset }) => `${topic} ${partition} ${offset}`)).toEqual([
      'dr-orders 0 55',
      'dr-orders 1 16',
      'dr-orders 2 57',
    ])
  })

  it('keeps the offsets of the newest records if older records had expired between two backups', async () => {
    const store = createMemoryStore()
    const first = await openSourceCluster()
    await first.write.kafka.alterConfigs(
      { type: 'topic', name: 'orders' },
      { 'cleanup.policy': 'delete', 'delete.retention.ms': '86400000' },
      NO_ABORT,
    )
    await backUpSimulation(first, store)
    // orders-0 is written on after that, orders-2 is not.
    await produceSampleRecords(first, 'orders', 0, 100, 100, 10)
    await produceSampleRecords(first, 'orders', 2, 140, 10, 10)
    const expired = [
      { topic: 'orders', partition: 0, before: 150n },
      { topic: 'orders', partition: 2, before: 150n },
    ]
    await first.write.restore.deleteRecords(expired, NO_ABORT)
    const [before] = await first.ports.backup.groupOffsets(['billing'], NO_ABORT)
    const committed = (before?.offsets ?? []).map((row) => ({ ...row, offset: [160n, 70n, 150n][row.partition] ?? 0n }))
    await first.write.restore.commitOffsets('billing', committed, NO_ABORT)
    const name = await backUpSimulation(first, store, 'incremental')
    const second = openSimulation({ topics: [] })
    const { deps, events } = composeRestore(second, store, { name, retainedOnly: false })
    const result = await executeRun(deps)
    expect(result.exit, result.why).toBe('ok')
    expect(findRestoreReport(events)).toMatchObject({
      status: 'complete',
      records: 100 + 50 + 80 + 140 + 30,
      offsets: 'preserved',
    })
    const [there, here] = [await dumpPartition(first, 'orders', 0), await dumpPartition(second, 'orders', 0)]
    expect(here[0]).toBe('50 to 200')
    expect(here.slice(-50)).toEqual(there.slice(-50))
    expect(here[1]).toMatch(/^50 .* key-0 /)
    expect((await dumpPartition(second, 'orders', 2))[0]).toBe('10 to 150')
    const [group] = await second.ports.backup.groupOffsets(['billing'], NO_ABORT)
    expect(group?.offsets.map(({ offset }) => offset)).toEqual([160n, 70n, 150n])
  })

  it('does not change a group with running consumers, says what to do, and is incomplete while the group lacks its offsets', async () => {
    const store = createMemoryStore()
    const name = await backUpSimulation(await openSourceCluster(), store)
    const second = openSimulation({
      topics: [],
      groups: [{ group: 'billing', state: 'Stable', protocolType: 'consumer', offsets: [] }],
    })
    const { deps, events } = composeRestore(second, store, { name, topicPrefix: 'dr-' })
    expect((await executeRun(deps)).exit).toBe('backupIncomplete')
    expect(findRestoreReport(events)).toMatchObject({
      status: 'incomplete',
      groups: 0,
      notRestored: [{ what: 'group billing', why: expect.stringMatching(/^it is Stable: .*stop its consumers/) }],
    })
    expect((await second.ports.backup.groupOffsets(['billing'], NO_ABORT))[0]?.offsets).toEqual([])
  })

  it.each([
    { at: "at the backup's offsets", state: 'Stable', offsets: [55n, 56n, 57n], status: 'complete', said: 0 },
    { at: 'ahead', state: 'Stable', offsets: [60n, 61n, 62n], status: 'complete', said: 1 },
    { at: 'partly ahead', state: 'Stable', offsets: [60n, 50n, 62n], status: 'incomplete', said: 1 },
    { at: 'behind', state: 'Empty', offsets: [1n, 41n, 2n], status: 'incomplete', said: 1 },
    { at: 'ahead', state: 'Empty', offsets: [60n, 61n, 62n], status: 'complete', said: 1 },
  ])(
    'ends a second restore of the same backup, given a running (Stable) or stopped (Empty) consumer group that is $state and $at, with the status $status',
    async ({ state, offsets, status, said }) => {
      const store = createMemoryStore()
      const name = await backUpSimulation(await openSourceCluster(), store)
      const second = openSimulation({ topics: [] })
      expect((await executeRun(composeRestore(second, store, { name, groups: false }).deps)).exit).toBe('ok')
      const rows = offsets.map((offset, partition) => ({
        topic: 'orders',
        partition,
        offset,
        leaderEpoch: -1,
        metadata: '',
      }))
      await second.write.restore.commitOffsets('billing', rows, NO_ABORT)
      const again = composeRestore(second, store, { name })
      const { backup } = second.ports
      const groupOffsets: typeof backup.groupOffsets = async (...asked) =>
        (await backup.groupOffsets(...asked)).map((group) => ({ ...group, state }))
      const ports = { ...again.deps.ports, backup: { ...backup, groupOffsets } }
      const { observe } = composeRun({ ...second, ports }).deps
      expect((await executeRun({ ...again.deps, ports, observe })).exit).toBe(
        status === 'complete' ? 'ok' : 'backupIncomplete',
      )
      expect(findRestoreReport(again.events)).toMatchObject({ status, notRestored: { length: said } })
    },
  )

  it('restores metadata and data in two commands, and refuses the data without the metadata', async () => {
    const store = createMemoryStore()
    const first = await openSourceCluster()
    const name = await backUpSimulation(first, store)
    const second = openSimulation({ topics: [] })
    expect((await executeRun(composeRestore(second, store, { name, what: 'data' }).deps)).exit).toBe('refused')
    expect((await executeRun(composeRestore(second, store, { name, what: 'metadata' }).deps)).exit).toBe('ok')
    expect((await executeRun(composeRestore(second, store, { name, what: 'data' }).deps)).exit).toBe('ok')
    expect(await dumpAllPartitions(second)).toEqual(await dumpAllPartitions(first))
    // Once more changes nothing.
    expect((await executeRun(composeRestore(second, store, { name }).deps)).exit).toBe('ok')
    expect(await dumpAllPartitions(second)).toEqual(await dumpAllPartitions(first))
  })

  it('refuses a topic with records of another client, and replaces it with --existing recreate', async () => {
    const store = createMemoryStore()
    const first = await openSourceCluster()
    const name = await backUpSimulation(first, store)
    const second = openSimulation({ topics: SOURCE_TOPICS })
    await produceSampleRecords(second, 'orders', 0, 1000, 5, 5)
    const refused = await executeRun(composeRestore(second, store, { name }).deps)
    expect(refused.exit).toBe('refused')
    expect(refused.why).toContain('orders already exists')
    expect(second.world.effects.filter(({ by }) => by === 'kdr').map(({ what }) => what)).toEqual(['produce'])
    const { deps } = composeRestore(second, store, { name, existing: 'recreate' })
    expect((await executeRun(deps)).exit).toBe('ok')
    expect(await dumpAllPartitions(second)).toEqual(await dumpAllPartitions(first))
  })

  it('restores only the records up to --to-time', async () => {
    const store = createMemoryStore()
    const name = await backUpSimulation(await openSourceCluster(), store)
    const second = openSimulation({ topics: [] })
    const { deps, events } = composeRestore(second, store, { name, toTime: FIRST_TIMESTAMP + 54 })
    expect((await executeRun(deps)).exit).toBe('ok')
    expect((await dumpPartition(second, 'orders', 0))[0]).toBe('0 to 55')
    expect((await dumpPartition(second, 'orders', 1))[0]).toBe('40 to 55')
    expect(findRestoreReport(events)?.records).toBe(55 + 15 + 55 + 30)
    const [group] = await second.ports.backup.groupOffsets(['billing'], NO_ABORT)
    expect(group?.offsets.map(({ offset }) => offset)).toEqual([55n, 55n, 55n])
  })

  it('reads only the topics that it restores from the cluster', async () => {
    const store = createMemoryStore()
    const name = await backUpSimulation(await openSourceCluster(), store)
    const second = openSimulation({ topics: [{ name: 'other', partitions: 9, configs: {} }] })
    const { deps } = composeRestore(second, store, { name, topics: ['or*'], topicPrefix: 'dr-' })
    const asked = new Set<string | null>()
    const { backup } = deps.ports
    const noting = {
      ...backup,
      topics: (...given: Parameters<typeof backup.topics>) => {
        for (const topic of given[0] ?? [null]) asked.add(topic)
        return backup.topics(...given)
      },
      topicOverrides: (...given: Parameters<typeof backup.topicOverrides>) => {
        for (const topic of given[0]) asked.add(topic)
        return backup.topicOverrides(...given)
      },
    }
    const ports = { ...deps.ports, backup: noting }
    const { observe } = composeRun({ ...second, ports }).deps
    expect((await executeRun({ ...deps, ports, observe })).exit).toBe('ok')
    expect([...asked].filter((topic) => topic === null || !STRIMZI_OPERATOR_TOPICS.has(topic))).toEqual(['dr-orders'])
  })

  it('opens the archives only once, even if approvals are checked before the run, and reports its progress', async () => {
    const store = createMemoryStore()
    const name = await backUpSimulation(await openSourceCluster(), store)
    const second = openSimulation({ topics: [] })
    let opened = 0
    const scenario = buildRestoreRunbook({
      open: async (given, progress) => {
        opened += 1
        return { archives: await openVerifiedChain(store, given, null, progress, NO_ABORT), lossy: null }
      },
    })
    const { deps, events } = composeRestore(second, store, { name })
    const granted = createGrantApprover({ allow: ['change'], confirm: null, acceptLoss: [] }, 'simulated')
    expect((await executeRun({ ...deps, scenario, approver: granted } as typeof deps)).exit).toBe('ok')
    expect(opened).toBe(1)
    const told = events.find((event) => event.type === 'step.progress' && event.step === 'choose-backup')
    expect(told).toMatchObject({ detail: expect.stringMatching(/\/s$/), total: 1, unit: 'MB' })
  })

  it('reports a repeated restore as incomplete, and loads nothing again, if some of the restored records have been deleted since', async () => {
    const store = createMemoryStore()
    const first = await openSourceCluster()
    const name = await backUpSimulation(first, store)
    const second = openSimulation({ topics: [] })
    expect((await executeRun(composeRestore(second, store, { name }).deps)).exit).toBe('ok')
    const gone = [
      { topic: 'orders', partition: 0, before: 99n },
      { topic: 'orders', partition: 2, before: 30n },
    ]
    await second.write.restore.deleteRecords(gone, NO_ABORT)
    const left = await dumpAllPartitions(second)
    const again = composeRestore(second, store, { name })
    expect(await executeRun(again.deps)).toMatchObject({ exit: 'backupIncomplete', rpoRecords: 99 + 30 })
    expect(await dumpAllPartitions(second)).toEqual(left)
    const report = findRestoreReport(again.events)
    expect(report).toMatchObject({ status: 'incomplete', records: 350 - 129, offsets: 'preserved', groups: 1 })
    expect(report?.notRestored.map(({ what }) => what)).toEqual([
      'orders-0 0 to 99',
      'orders-2 0 to 30',
      'group billing: orders-0 55 to 99',
    ])
    const [group] = await second.ports.backup.groupOffsets(['billing'], NO_ABORT)
    expect(group?.offsets.map(({ offset }) => offset)).toEqual([99n, 56n, 57n])
    // Its settings alone ask for no deletion.
    expect(
      (await executeRun(composeRestore(second, store, { name, what: 'metadata', existing: 'recreate' }).deps)).exit,
    ).toBe('ok')
    expect(await dumpAllPartitions(second)).toEqual(left)
    expect((await executeRun(composeRestore(second, store, { name, existing: 'recreate' }).deps)).exit).toBe('ok')
    expect(await dumpAllPartitions(second)).toEqual(await dumpAllPartitions(first))
  })

  it('refuses an existing topic whose records were deleted although its log end offset matches the backup, and replaces it with --existing recreate', async () => {
    const store = createMemoryStore()
    const first = await openSourceCluster()
    const name = await backUpSimulation(first, store)
    const whole = await dumpAllPartitions(first)
    await first.write.restore.deleteRecords([{ topic: 'orders', partition: 0, before: 100n }], NO_ABORT)
    const refused = await executeRun(composeRestore(first, store, { name }).deps)
    expect(refused).toMatchObject({ exit: 'refused', hint: expect.stringContaining('kdr recover topic') })
    expect(refused.why).toMatch(/orders already exists: partition 0 is empty/)
    expect((await dumpPartition(first, 'orders', 0))[0]).toBe('100 to 100')
    expect((await executeRun(composeRestore(first, store, { name, existing: 'recreate' }).deps)).exit).toBe('ok')
    expect(await dumpAllPartitions(first)).toEqual(whole)
  })

  it("warns about a Kubernetes operator that would undo the restore, and does not restore that operator's internal topic", async () => {
    const store = createMemoryStore()
    const first = openSimulation({
      topics: [...SOURCE_TOPICS, { name: '__strimzi_store_topic', partitions: 1, configs: {} }],
      groups: [],
    })
    const name = await backUpSimulation(first, store)
    const second = openSimulation({ topics: [] })
    const { deps, events } = composeRestore(second, store, { name })
    const members: typeof deps.ports.platform.members = async (until) =>
      (await second.ports.platform.members(until)).map((member) => ({
        ...member,
        owner: known(
          { name: 'Confluent', reconciles: 'restart', instead: '', pause: null, freeTopics: 'kubectl annotate …' },
          'labels',
        ),
      }))
    const identity: typeof deps.ports.platform.identity = async (until) => ({
      ...(await second.ports.platform.identity(until)),
      platform: 'kubernetes',
    })
    const ports = { ...deps.ports, platform: { ...second.ports.platform, members, identity } }
    const { observe } = composeRun({ ...second, ports }).deps
    await executeRun({ ...deps, ports, observe })
    const [planned] = events.flatMap((event) =>
      event.type === 'step.settled' && event.step === 'check-target' ? [event.detail] : [],
    )
    expect(planned).toMatch(
      /Confluent runs these brokers\. .*First: kubectl annotate …; .*the backup's cluster had __strimzi_store_topic/,
    )
    expect(findRestoreReport(events)?.notRestored).toEqual([
      { what: 'topic __strimzi_store_topic', why: expect.stringContaining('kdr never restores internal topics') },
    ])
    expect((await second.ports.backup.topics(['__strimzi_store_topic'], NO_ABORT)).topics).toEqual([])
  })

  it('deletes no topic if the backup may be incomplete', async () => {
    const store = createMemoryStore()
    const name = await backUpSimulation(await openSourceCluster(), store)
    const archive = await openArchive(store, name, null, NO_ABORT)
    const second = openSimulation({ topics: SOURCE_TOPICS })
    await produceSampleRecords(second, 'orders', 0, 1000, 5, 5)
    const { deps } = composeRestore(second, store, { name, existing: 'recreate', acceptLossy: true })
    const scenario = buildRestoreRunbook({
      open: async () => ({ archives: [archive], lossy: 'it may have stopped early' }),
    })
    const refused = await executeRun({ ...deps, scenario } as typeof deps)
    expect(refused.exit).toBe('refused')
    expect(refused.why).toContain('the backup may not have all records')
    expect((await dumpPartition(second, 'orders', 0))[0]).toBe('0 to 5')
  })

  it.each([
    ['they had expired before the backup read them', GAP_REASONS.expired, 'ok'],
    ['the backup could not read them', 'the leader answered KAFKA_STORAGE_ERROR', 'refused'],
    ['their topic was deleted', GAP_REASONS.deleted, 'refused'],
  ] as const)(
    'replaces a topic from a backup with gaps only if the missing records had expired: %s',
    async (_, why, exit) => {
      const store = createMemoryStore()
      const name = await backUpSimulation(await openSourceCluster(), store)
      const archive = await openArchive(store, name, null, NO_ABORT)
      const partitions = archive.manifest.partitions.map((one) => ({
        ...one,
        gaps: [{ from: one.start, to: one.start, why }],
      }))
      const second = openSimulation({ topics: SOURCE_TOPICS })
      await produceSampleRecords(second, 'orders', 0, 1000, 5, 5)
      const { deps } = composeRestore(second, store, { name, existing: 'recreate' })
      const lacking = { ...archive, manifest: { ...archive.manifest, partitions } }
      const scenario = buildRestoreRunbook({ open: async () => ({ archives: [lacking], lossy: null }) })
      const result = await executeRun({ ...deps, scenario } as typeof deps)
      expect(result.exit, result.why).toBe(exit)
    },
  )

  it('begins a load although the leaders report their log end offsets only to other brokers', async () => {
    const store = createMemoryStore()
    const name = await backUpSimulation(await openSourceCluster(), store)
    const second = openSimulation({ topics: [] })
    const { deps } = composeRestore(second, store, { name })
    const offsets: typeof deps.ports.kafka.offsets = async (of, at, until) =>
      (await second.ports.kafka.offsets(of, at, until)).map((answer) =>
        of.kind === 'local-end'
          ? { ...answer, offset: { known: false, why: 'CLUSTER_AUTHORIZATION_FAILED', by: 'ListOffsets' } }
          : answer,
      )
    const ports = { ...deps.ports, kafka: { ...deps.ports.kafka, offsets } }
    expect((await executeRun({ ...deps, ports })).why).toBe('recovered and verified')
  })

  it('does not wait for the followers of a partition into which it loads nothing', async () => {
    const store = createMemoryStore()
    const name = await backUpSimulation(await openSourceCluster(), store)
    const second = openSimulation({ topics: [] })
    expect((await executeRun(composeRestore(second, store, { name, topics: ['people'] }).deps)).exit).toBe('ok')
    const { deps } = composeRestore(second, store, { name })
    // Its leader has one more that its followers never get.
    const offsets: typeof deps.ports.kafka.offsets = async (of, at, until) =>
      (await second.ports.kafka.offsets(of, at, until)).map((answer) =>
        of.kind === 'local-end' && answer.topic === 'people' && answer.offset.known
          ? { ...answer, offset: { ...answer.offset, value: answer.offset.value + 1n } }
          : answer,
      )
    const ports = { ...deps.ports, kafka: { ...deps.ports.kafka, offsets } }
    expect((await executeRun({ ...deps, ports })).why).toBe('recovered and verified')
  })

  it.each([
    [
      'fails and names the partition if that happens during the restore',
      true,
      'failed',
      /^Compare .*(orders|people)-\d begins at offset \d+, not at \d+: something deleted its first records/,
    ],
    ['says that it compared no records if retention was already switched back on', false, 'ok', /./],
  ] as const)('notices that all restored records were deleted, and %s', async (_, loading, exit, why) => {
    const store = createMemoryStore()
    const name = await backUpSimulation(await openSourceCluster(), store)
    const second = openSimulation({ topics: [] })
    const { deps, events } = composeRestore(second, store, { name })
    const all = [
      { topic: 'orders', partition: 0 },
      { topic: 'orders', partition: 1 },
      { topic: 'orders', partition: 2 },
      { topic: 'people', partition: 0 },
    ]
    const rows = all.map((at) => ({ ...at, before: at.topic === 'people' ? 30n : 100n + 20n * BigInt(at.partition) }))
    const purge = async () => {
      await second.write.restore.deleteRecords(rows, NO_ABORT)
      for (const topic of loading ? [] : ['orders', 'people'])
        await second.write.kafka.alterConfigs({ type: 'topic', name: topic }, { 'retention.ms': null }, NO_ABORT)
    }
    let purged: Promise<unknown> = Promise.resolve()
    const tell: typeof deps.events = (event) => {
      if (event.type === 'step.intent' && event.step === 'compare-records') purged = purge()
      deps.events(event)
    }
    const slower = {
      ...deps.ports.backup,
      topicOverrides: async (...asked: Parameters<typeof deps.ports.backup.topicOverrides>) => {
        await purged
        return second.ports.backup.topicOverrides(...asked)
      },
    }
    const { observe } = composeRun({ ...second, ports: { ...second.ports, backup: slower } }).deps
    const result = await executeRun({ ...deps, observe, events: tell })
    await purged
    expect(result).toMatchObject({ exit, why: expect.stringMatching(why) })
    const detail = (step: string) =>
      events.flatMap((event) => (event.type === 'step.settled' && event.step === step ? [event.detail] : []))
    expect(detail('compare-records')).toEqual(loading ? [] : [expect.stringContaining('nothing to compare')])
  })

  it('refuses as corrupt a backup whose manifest lacks a partition of a topic', async () => {
    const store = createMemoryStore()
    const name = await backUpSimulation(await openSourceCluster(), store)
    const archive = await openArchive(store, name, null, NO_ABORT)
    const partitions = archive.manifest.partitions.filter(
      ({ topic, partition }) => topic !== 'orders' || partition !== 1,
    )
    const second = openSimulation({ topics: [] })
    const { deps } = composeRestore(second, store, { name })
    const scenario = buildRestoreRunbook({
      open: async () => ({ archives: [{ ...archive, manifest: { ...archive.manifest, partitions } }], lossy: null }),
    })
    expect(await executeRun({ ...deps, scenario } as typeof deps)).toMatchObject({
      exit: 'corrupt',
      why: expect.stringContaining('orders should have 3 partitions, but the manifest has 2'),
    })
    expect((await second.ports.backup.topics(null, NO_ABORT)).topics).toEqual([])
  })

  it("reports it if the source partition's log ended beyond its last backed-up record, and moves groups at that offset back to the restored log end", async () => {
    const store = createMemoryStore()
    const name = await backUpSimulation(await openSourceCluster(), store)
    const archive = await openArchive(store, name, null, NO_ABORT)
    const partitions = archive.manifest.partitions.map((one) =>
      one.topic === 'orders' && one.partition === 0 ? { ...one, end: '102' } : one,
    )
    const metadata = async () => {
      const all = await archive.metadata(NO_ABORT)
      const offsets = (one: (typeof all.groups)[number]) =>
        one.offsets.map((at) => (at.partition === 0 ? { ...at, offset: '102' } : at))
      return { ...all, groups: all.groups.map((one) => ({ ...one, offsets: offsets(one) })) }
    }
    const second = openSimulation({ topics: [] })
    const { deps, events } = composeRestore(second, store, { name })
    const archives = [{ ...archive, manifest: { ...archive.manifest, partitions }, metadata }]
    const scenario = buildRestoreRunbook({ open: async () => ({ archives, lossy: null }) })
    expect((await executeRun({ ...deps, scenario } as typeof deps)).exit).toBe('ok')
    const report = findRestoreReport(events)
    expect(report?.notRestored).toEqual([
      { what: 'orders-0 100 to 102', why: expect.stringContaining('set it back to 100') },
    ])
    const [group] = await second.ports.backup.groupOffsets(['billing'], NO_ABORT)
    expect(group?.offsets.map(({ offset }) => offset)).toEqual([100n, 56n, 57n])
  })

  it.each([1, 2, 3, 4, 5, 6])(
    'loses and duplicates no record when requests and responses are lost, with seed %i',
    async (seed) => {
      const store = createMemoryStore()
      const first = await openSourceCluster()
      const name = await backUpSimulation(first, store)
      const second = openSimulation({ topics: [] })
      const { deps } = composeRestore(second, store, { name, offsets: seed % 2 === 0 ? 'mapped' : 'auto' })
      const random = createSeededRandom(seed, 'losses')
      const silent = () => new KdrError('no answer', { code: 'broker-silent' })
      const produceRaw: KafkaRestoreWriter['produceRaw'] = async (rows, until) => {
        const luck = random.between(0, 9)
        if (luck === 0) throw silent()
        const kept = luck < 3 ? rows.slice(1) : rows
        const answers = kept.length === 0 ? [] : await second.write.restore.produceRaw(kept, until)
        if (luck === 9) throw silent()
        const moved = rows.slice(0, rows.length - kept.length)
        return [
          ...answers,
          ...moved.map(({ topic, partition }) => ({
            topic,
            partition,
            error: 'NOT_LEADER_OR_FOLLOWER',
            message: null,
            baseOffset: -1n,
          })),
        ]
      }
      const write = { ...deps.write, restore: { ...second.write.restore, produceRaw } }
      expect((await executeRun({ ...deps, write })).why).toBe('recovered and verified')
      const values = async (simulation: Simulation) =>
        Object.values(await dumpAllPartitions(simulation)).map((words) =>
          words.slice(1).map((text) => text.replace(/^\d+ /, '')),
        )
      expect(await values(second)).toEqual(await values(first))
    },
  )

  it('names the dead broker of a partition with one replica, and does not wait for ever', async () => {
    const store = createMemoryStore()
    const name = await backUpSimulation(await openSourceCluster(), store)
    const second = openSimulation({ topics: [] })
    const { deps, events: seen } = composeRestore(second, store, { name, replicationFactor: 1 })
    let broken: Promise<unknown> = Promise.resolve()
    let since = Number.NaN
    const events: typeof deps.events = (event) => {
      deps.events(event)
      if (event.type !== 'step.intent' || event.step !== 'load-data') return
      since = Date.parse(event.at)
      broken = second.faults.inject('kill-broker', { broker: 2 }, NO_ABORT)
    }
    const { exit, why } = await executeRun({ ...deps, events })
    await broken
    const [named] = seen.flatMap((event) =>
      event.type === 'step.progress' && event.step === 'load-data' && event.detail.startsWith('waiting') ? [event] : [],
    )
    expect(named?.detail).toContain('broker 2')
    expect(Date.parse(named?.at ?? '') - since).toBeLessThan(10_000)
    expect(why).toMatch(/(orders|people|empty)-\d (has no leader|has stored no batch)|which leads/)
    expect(exit).not.toBe('ok')
  })

  it.each(['refuses', 'never answers'] as const)(
    'names a partition and its leader within 10 s if that leader %s',
    async (how) => {
      const store = createMemoryStore()
      const name = await backUpSimulation(await openSourceCluster(), store)
      const second = openSimulation({ topics: [] })
      const { deps, events } = composeRestore(second, store, { name })
      let since = Number.NaN
      const produceRaw: KafkaRestoreWriter['produceRaw'] = async (rows, until) => {
        const at = (row: (typeof rows)[number]) => row.topic === 'orders' && row.partition === 0
        const mine = rows.filter(at)
        const others = rows.filter((row) => !at(row))
        const answers = others.length === 0 ? [] : await second.write.restore.produceRaw(others, until)
        if (mine.length === 0) return answers
        if (Number.isNaN(since)) since = second.clock.now()
        if (how === 'never answers') {
          await second.clock.sleep(32_000, until)
          throw new KdrError('no answer', { code: 'broker-silent' })
        }
        return [
          ...answers,
          ...mine.map(({ topic, partition }) => ({
            topic,
            partition,
            error: 'LEADER_NOT_AVAILABLE',
            message: 'nobody leads it',
            baseOffset: -1n,
          })),
        ]
      }
      const result = await executeRun({
        ...deps,
        write: { ...deps.write, restore: { ...second.write.restore, produceRaw } },
      })
      expect(result).toMatchObject({
        exit: 'failed',
        why: expect.stringMatching(/orders-0, which broker \d led, has stored no batch for 5 min/),
      })
      const told = events.flatMap((event) =>
        event.type === 'step.progress' && event.detail.startsWith('waiting for broker') ? [event] : [],
      )
      expect(told[0]?.detail).toMatch(
        how === 'refuses'
          ? /^waiting for broker \d, which led orders-0 \(LEADER_NOT_AVAILABLE: nobody leads it\)$/
          : /^waiting for broker \d, which led orders-0.* \(no answer\)$/,
      )
      expect(Date.parse(told[0]?.at ?? '') - since).toBeLessThan(10_000)
      // The message is repeated from time to time.
      expect(told.length).toBeGreaterThan(5)
      expect(told.length).toBeLessThan(60)
    },
  )

  it.each(['resume', 'anew'] as const)(
    'restores the same records after a kill before or after each change (next run: %s)',
    async (how) => {
      const store = createMemoryStore()
      const first = await openSourceCluster()
      const name = await backUpSimulation(first, store)
      const whole = openSimulation({ topics: [] })
      const { run } = await executeRun(composeRestore(whole, store, { name }).deps)
      const wanted = await dumpAllPartitions(first)
      const { lines } = whole.store.find(run).read()
      // A new run continues by the changes that were made, so CI leaves the kills between them to the resume.
      const isAtChange = (line: number) => /"type":"step\.(intent|acted)"/.test(lines[line - 1] ?? '')
      const kills = selectKillLines('after', lines).filter((line) => isSampled(how === 'resume' || isAtChange(line)))
      expect(kills).not.toEqual([])
      for (const line of kills) {
        const killed = openSimulation({ topics: [] })
        killed.crashAfterLine(line)
        await executeRun(composeRestore(killed, store, { name }).deps).catch(() => {})
        const second = killed.reboot()
        const [id] = second.store.list()
        const { deps } = composeRestore(second, store, { name })
        const over = id === undefined || second.store.find(id).read().lines.at(-1)?.includes('"run.finished"') === true
        const result =
          how === 'resume' && !over && id !== undefined
            ? await executeRun({ ...deps, takeOver: id }, id)
            : await executeRun({ ...deps, takeOver: id ?? null })
        expect(result.why, `line ${line}`).toBe('recovered and verified')
        expect(await dumpAllPartitions(second), `line ${line}`).toEqual(wanted)
        const [group] = await second.ports.backup.groupOffsets(['billing'], NO_ABORT)
        expect(
          group?.offsets.map(({ offset }) => offset),
          `line ${line}`,
        ).toEqual([55n, 56n, 57n])
      }
    },
    300_000,
  )
})
