// What the random lives do not draw: ACLs and retention at a moment, the bytes that a restore reads, and backups that
// lack only metadata.
import { describe, expect, it } from 'vitest'
import { createContentsReader } from '../../../src/backup/choose/candidate-contents.ts'
import { chooseRebuildBackup } from '../../../src/backup/choose/rebuild.ts'
import { openArchive } from '../../../src/backup/read/read-archive.ts'
import type { RestoreOptions } from '../../../src/backup/restore/options.ts'
import { formatCandidateTable } from '../../../src/cli/output/candidates.ts'
import { KdrError } from '../../../src/errors.ts'
import { createMemoryStore } from '../../helpers/memory-store.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { APP_ACLS } from '../abandon-topics-setup.ts'
import { openSimulation } from '../harness.ts'
import { operate } from '../operations.ts'
import {
  backUpSimulation,
  composeRestore,
  dumpPartition,
  findRestoreReport,
  openSourceCluster,
  produceSampleRecords,
} from '../restore-setup.ts'

const DAY = '86400000'

/** The sample records are two weeks old. */
const openStory = async () => {
  const [store, source] = [createMemoryStore(), await openSourceCluster({ rights: { acls: APP_ACLS } })]
  const pause = async () => source.clock.sleep(2000).then(() => source.clock.now() - 1000)
  const backUp = async (type: 'full' | 'incremental', ...failing: readonly (keyof typeof source.ports.backup)[]) => {
    await pause()
    const fail = () => Promise.reject(new KdrError('no answer', { code: 'cluster-not-seen' }))
    const backup = { ...source.ports.backup, ...Object.fromEntries(failing.map((call) => [call, fail])) }
    return backUpSimulation({ ...source, ports: { ...source.ports, backup } }, store, type)
  }
  const restore = async (options: Partial<RestoreOptions> = {}) => {
    const target = openSimulation({ topics: [], rights: { acls: [] } })
    const { deps, events } = composeRestore(target, store, { name: 'latest', ...options })
    const { exit, verdict, hint } = await operate(deps)
    return {
      exit,
      hint,
      target,
      acls: [...(target.state.security.acls?.values() ?? [])],
      getSettings: (topic: string) => Object.fromEntries(target.state.topics.get(topic)?.configs ?? []),
      report: findRestoreReport(events)
        ?.notRestored.map(({ what, why }) => `${what}: ${String(why)}`)
        .join('\n'),
      questions: JSON.stringify(events.filter(({ type }) => type.startsWith('gate.'))),
      toDo: verdict.followUps?.map(({ text }) => text).join('\n'),
    }
  }
  const setRetention = (value: string) =>
    source.write.restore.alterTopics(new Map([['orders', { 'retention.ms': value }]]), NO_ABORT)
  return { store, source, pause, backUp, restore, setRetention }
}

describe('a restore to a moment', () => {
  it('leaves out an ACL that a later chain lacks, and names the command that restores it', async () => {
    const { source, pause, backUp, restore } = await openStory()
    const [first, toTime] = [await backUp('full'), await pause()]
    await backUp('incremental')
    await source.write.restore.deleteAcls(APP_ACLS, NO_ABORT)
    await backUp('full')
    const { exit, acls, report } = await restore({ toTime })
    expect([exit, acls]).toEqual(['ok', []])
    expect(report).toMatch(new RegExp(`User:app.*kdr backup restore ${first} metadata --exclude-topic`))
  })

  it.each([
    [DAY, '-1', '-1'],
    ['-1', DAY, '-1'],
    ['1000', DAY, '1000'],
    [`${DAY}00`, '-1', `${DAY}00`],
  ])('gives a topic whose retention went from %s to %s the value %s', async (earlier, later, expected) => {
    const { pause, backUp, restore, setRetention } = await openStory()
    await setRetention(earlier)
    await backUp('full')
    const toTime = await pause()
    await setRetention(later)
    await backUp('incremental')
    const { exit, getSettings, report } = await restore({ toTime, restoreRetention: true })
    expect([exit, getSettings('orders')['retention.ms']]).toEqual(['ok', expected])
    expect(report).toContain(`from ${earlier} to ${later}`)
  })

  it('reads no record of another topic, even across two chains', async () => {
    const { store, source, pause, backUp, restore } = await openStory()
    const first = await backUp('full')
    await produceSampleRecords(source, 'orders', 0, 100, 10, 10)
    await produceSampleRecords(source, 'people', 0, 30, 5, 5)
    const toTime = await pause()
    for (const name of [first, await backUp('full')])
      for (const { path, offset, length } of (await openArchive(store, name, null, NO_ABORT)).manifest.entries)
        if (path.startsWith('data/orders/')) store.objects.get(`${name}.tar.gz`)?.fill(0, offset, offset + length)
    const { exit, target } = await restore({ toTime, topics: ['people'] })
    expect([exit, await dumpPartition(target, 'people', 0)]).toEqual(['ok', await dumpPartition(source, 'people', 0)])
    expect((await restore({ toTime })).exit).toBe('corrupt')
  })

  it('is incomplete if the chain of that moment cannot be read', async () => {
    const { store, pause, backUp, restore } = await openStory()
    const [first, toTime] = [await backUp('full'), await pause()]
    await backUp('full')
    store.archived.add(`${first}.tar.gz`)
    expect(await restore({ toTime })).toMatchObject({
      exit: 'backupIncomplete',
      report: expect.stringContaining(first),
    })
  })
})

describe('a backup that lacks only metadata', () => {
  it.each(['incremental', 'full'] as const)('gives its records, and borrows the rest (%s)', async (type) => {
    const { store, source, backUp, restore, setRetention } = await openStory()
    await setRetention(DAY)
    const first = await backUp('full')
    await produceSampleRecords(source, 'orders', 0, 100, 10, 10)
    await backUp(type, 'topicOverrides', 'acls')
    const last = await backUp(type, 'topicOverrides', 'acls', 'groupOffsets')

    const criteria = { name: null, toTime: null, endpoints: source.endpoints, answering: null, now: 0, command: String }
    const { all, selected } = await chooseRebuildBackup(store, criteria, null, NO_ABORT)
    const rows = await createContentsReader(store, NO_ABORT).describeRows(all)
    expect(formatCandidateTable(rows, selected, () => 0, { columns: 80, verbose: true }).join('\n')).toMatch(
      new RegExp(`${last} .*360 +all records, selected.*${first} .*350 +complete.*without topic settings, ACLs`, 's'),
    )

    const { exit, hint, target, acls, getSettings, questions, toDo } = await restore()
    expect([exit, acls]).toEqual(['ok', APP_ACLS])
    expect(await dumpPartition(target, 'orders', 0)).toEqual(await dumpPartition(source, 'orders', 0))
    expect((await target.ports.backup.groupOffsets(['billing'], NO_ABORT))[0]?.offsets[0]?.offset).toBe(55n)
    expect(getSettings('orders')).toMatchObject({ 'min.insync.replicas': '2', 'retention.ms': '-1' })
    expect(getSettings('people')).toMatchObject({
      'cleanup.policy': 'compact',
      'min.compaction.lag.ms': expect.any(String),
    })
    expect(questions).toContain(`the ACLs are from the earlier backup ${first}, of 2026-`)
    expect(toDo).toMatch(/group offsets.*topic settings.*ACLs.*compaction lags of people/s)
    expect(hint).toContain('kdr backup restore latest retention')
  })

  it('borrows nothing from an earlier topic of the same name, and lets no record expire', async () => {
    const { source, backUp, restore } = await openStory()
    await backUp('full')
    await source.write.restore.deleteTopics(['orders'], NO_ABORT)
    await source.write.restore.createTopics(
      [{ name: 'orders', partitions: 3, replicationFactor: 3, configs: {} }],
      NO_ABORT,
    )
    const { exit, target, getSettings } = await restore({
      name: await backUp('incremental', 'topicOverrides', 'groupOffsets'),
    })
    expect(exit).toBe('backupIncomplete')
    expect(getSettings('orders')).toEqual({ 'cleanup.policy': 'delete', 'retention.ms': '-1', 'retention.bytes': '-1' })
    expect((await target.ports.backup.groupOffsets(['billing'], NO_ABORT))[0]?.offsets ?? []).toEqual([])
  })
})
