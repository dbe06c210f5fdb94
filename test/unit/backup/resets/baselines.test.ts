// With which backups and restores kdr compares the logs. A loss that no baseline covers is never seen.
import { describe, expect, it } from 'vitest'
import { scanBackupStore } from '../../../../src/backup/read/catalog.ts'
import { type BaselineSearch, listBaselines } from '../../../../src/backup/resets/baselines.ts'
import type { ResetNote } from '../../../../src/backup/store/reset-notes.ts'
import { type LosingCluster, openLosingCluster } from '../../../helpers/losing-cluster.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'

const ALL_TOPICS = ['orders', 'payments', 'users']

const readBaselines = async (lab: LosingCluster, after?: BaselineSearch['after']) => {
  const { clusterId, partitions: table } = await lab.kafka.metadata()
  const { backups } = await scanBackupStore(lab.store, NO_ABORT)
  const search = { store: lab.store, backups, notes: await lab.readNotes(), clusterId, table, after, signal: NO_ABORT }
  const [found, unread] = [[], []] as [object[], string[]]
  for await (const { backup, topics, filled, isRestored, stored } of listBaselines(search, unread))
    found.push({ backup: backup.name, topics: topics.map(({ name }) => name), filled, isRestored, due: stored?.due })
  return { found, unread }
}

const find = async (...ask: Parameters<typeof readBaselines>) => (await readBaselines(...ask)).found

describe('the baselines of backups', () => {
  it('include the backup that has last read a log before an unnoted loss', async () => {
    const { lab } = await openLosingCluster()
    const lastRead = await lab.save()
    lab.write('users-0', 1)
    const incomplete = await lab.saveWithout('orders-0', 'auto')
    lab.cut('orders-0', 6)
    const newest = await lab.save()
    expect(await find(lab)).toMatchObject([
      { backup: newest, due: new Set() },
      { backup: incomplete, due: new Set(['orders']) },
      { backup: lastRead, due: new Set(['orders']) },
    ])
  })

  it('are not displaced by a backup without topics, or by one of another cluster', async () => {
    const { lab, first } = await openLosingCluster()
    const { clusterId } = lab.cluster
    lab.cluster.clusterId = 'staging'
    await lab.save()
    lab.cluster.clusterId = clusterId
    lab.cluster.topics.clear()
    await lab.save()
    expect(await find(lab)).toMatchObject([{ backup: first, topics: ALL_TOPICS }])
  })

  it('fetch the last batches only for the topics that have shrunk after each backup', async () => {
    const { lab, first } = await openLosingCluster()
    lab.cut('orders-0', 6)
    const second = await lab.save()
    lab.cut('users-0', 6)
    const third = await lab.save()
    expect(await find(lab)).toMatchObject([
      { backup: third, due: new Set() },
      { backup: second, due: new Set(['users']) },
      { backup: first, due: new Set(['orders']) },
    ])
  })

  it.each([
    ['full', 'all'],
    ['auto', new Set()],
  ] as const)('fetch all last batches of the former backup, or none, after one of the type %s', async (type, due) => {
    const { lab, first } = await openLosingCluster()
    lab.write('users-0', 1)
    const second = await lab.save(type)
    expect(await find(lab, 'backup')).toMatchObject([
      { backup: second, due: new Set() },
      { backup: first, due },
    ])
  })

  it('include an old chain of single topics only if it has a topic of its own, or cannot be read', async () => {
    const { lab, first } = await openLosingCluster()
    const all = new Map(lab.cluster.topics)
    const saveAlone = async (name: string, chainId: string) => {
      for (const other of all.keys()) if (other !== name) lab.cluster.topics.delete(other)
      const backup = await lab.save('full', { chainId })
      for (const [other, topic] of all) lab.cluster.topics.set(other, topic)
      return backup
    }
    const damaged = await saveAlone('orders', 'damaged')
    const users = await saveAlone('users', 'users')
    const payments: string[] = []
    for (let at = 0; at < 9; at += 1) payments.unshift(await saveAlone('payments', `payments${at}`))
    for (const name of lab.memory.objects.keys())
      if (name.startsWith(damaged) && !name.endsWith('.json')) lab.memory.objects.set(name, Buffer.from('damaged'))
    expect(await readBaselines(lab)).toMatchObject({
      found: [...payments.slice(0, 8), users, first].map((backup) => ({ backup, filled: 3 })),
      unread: [expect.stringContaining(damaged)],
    })
  })
})

describe('the baselines of restores', () => {
  const noteLoad = (lab: LosingCluster, source: string, names: readonly string[], more: Partial<ResetNote> = {}) => {
    const topics = lab.listTopics().flatMap((topic) => (names.includes(topic.name) ? { ...topic, end: 10 } : []))
    return lab.addNote({ kind: 'loaded', source, topics, ...more })
  }

  it.each<[string, Partial<ResetNote>, number]>([
    ['a load', {}, 3],
    ['a whole restore', { kind: 'restored', restore: { backedUpAt: 0, pending: [] } }, 1],
  ])('replace the backup for the topics of %s', async (_, note, filled) => {
    const { lab, first } = await openLosingCluster()
    await noteLoad(lab, first, ['users'], note)
    expect(await find(lab)).toMatchObject([
      { backup: first, topics: ['orders', 'payments'], isRestored: undefined },
      { backup: first, topics: ['users'], isRestored: true, filled },
    ])
  })

  it.each(['seen', 'accepted', 'restored'] as const)('do not come from a mere note of the kind %s', async (kind) => {
    const { lab, first } = await openLosingCluster()
    await lab.addNote({ kind })
    expect(await find(lab)).toMatchObject([{ backup: first, topics: ALL_TOPICS }])
  })

  it('have each topic from its newest load, and keep a topic that is gone', async () => {
    const { lab, first } = await openLosingCluster()
    await noteLoad(lab, first, ALL_TOPICS)
    await noteLoad(lab, first, ['users'])
    lab.cluster.topics.delete('payments')
    expect(await find(lab)).toMatchObject([
      { topics: ['payments'], isRestored: undefined },
      { topics: ['users'], isRestored: true },
      { topics: ['orders', 'payments'], isRestored: true },
    ])
  })

  it('outlast a backup of the very same time', async () => {
    const { lab, first } = await openLosingCluster()
    await noteLoad(lab, first, ['users'], { at: lab.now })
    expect(await find(lab)).toMatchObject([{ topics: ['orders', 'payments'] }, { topics: ['users'], isRestored: true }])
  })

  it('do not include a load whose backup is deleted', async () => {
    const { lab, first } = await openLosingCluster()
    await noteLoad(lab, 'deleted', ['users'])
    expect(await find(lab)).toMatchObject([{ backup: first, isRestored: undefined }])
  })

  it.each<[string, boolean, (lab: LosingCluster) => Promise<unknown>, BaselineSearch['after']]>([
    ['an incomplete backup', true, (lab) => lab.saveWithout('users-0'), undefined],
    ['a backup with --topic', true, (lab) => lab.save('full', { chainId: 'single' }), undefined],
    ['a backup that has just ended', true, (lab) => lab.save(), 'backup'],
    ['a complete backup', false, (lab) => lab.save(), undefined],
    ['a second backup that has just ended', false, (lab) => lab.save().then(() => lab.save()), 'backup'],
  ])('outlast %s: %s', async (_, isKept, save, after) => {
    const { lab, first } = await openLosingCluster()
    await noteLoad(lab, first, ['users'])
    await save(lab)
    expect((await find(lab, after)).at(-1)).toMatchObject({ isRestored: isKept || undefined })
  })
})
