// Which restores the prune counts as saved, as waiting for a backup, or as abandoned.
import { expect, it } from 'vitest'
import { type InventoriedBackup, readStoreInventory } from '../../../../src/backup/prune/inventory.ts'
import { findUnsavedRestores, listAbandonedTopics } from '../../../../src/backup/prune/unsaved-restores.ts'
import type { ResetNote } from '../../../../src/backup/store/reset-notes.ts'
import { hours } from '../../../../src/units.ts'
import { makeBatch, makeFakePartition } from '../../../helpers/fake-cluster.ts'
import { createMemoryStore } from '../../../helpers/memory-store.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'
import { ProtectedStore } from '../../../helpers/protected-store.ts'

/** The store begins with `source`, a backup in which orders has the id `old`. */
const openStore = async () => {
  const world = new ProtectedStore(createMemoryStore())
  const { cluster } = world
  const makeTopic = (name: string) => cluster.topic(name, makeFakePartition(makeBatch(0, 5)))
  makeTopic('other')
  /** Makes a backup in which orders has this id, or does not exist. */
  const backUp = async (id: string | null, chainId?: string): Promise<string> => {
    world.now += hours(1)
    if (id === null) cluster.topics.delete('orders')
    else cluster.topics.set('orders', { ...makeTopic('orders'), id })
    return (await world.backUp('full', chainId === undefined ? {} : { chainId })).name
  }
  const source = await backUp('old')
  const note = (id: string | null, records = 5, more: Partial<ResetNote> = {}): ResetNote => {
    world.now += hours(1)
    const { now: at } = world
    const ids = { clusterId: cluster.clusterId, formerClusterId: cluster.clusterId }
    const topics: ResetNote['topics'] = [{ name: 'orders', id, logs: [[0, 10, 10 + records, 0]] }]
    return { kind: 'loaded', at, lastSeenAt: at, by: 'a run', ...ids, topics, source, ...more }
  }
  const readBackups = async () => (await readStoreInventory(world.store, NO_ABORT)).backups
  /** Returns the state of the restore of the first note. */
  const judge = async (...notes: readonly ResetNote[]) => {
    const found = findUnsavedRestores(await readBackups(), notes).find((restore) => restore.note === notes[0])
    return found === undefined ? 'saved' : (found.abandoned ?? 'waiting')
  }
  return { cluster, source, backUp, note, judge, readBackups }
}

it.each([
  ['a backup with its id', 'new', 'new', undefined, 'saved'],
  ['a saved copy', 'new', 'new', 'saved-1', 'waiting'],
  ['a backup of a recreated topic', 'new', 'newer', undefined, ['orders']],
  ['a backup without the topic', 'new', null, undefined, ['orders']],
  ['a backup with its name, if the note has no id', null, 'any', undefined, 'saved'],
])('judges a load after %s', async (_, loadedId, backedUpId, chainId, state) => {
  const { backUp, note, judge } = await openStore()
  const load = note(loadedId)
  expect(await judge(load)).toBe('waiting')
  await backUp(backedUpId, chainId)
  expect(await judge(load)).toEqual(state)
})

it('counts no backup from before the load, and none of another cluster', async () => {
  const { backUp, note, judge } = await openStore()
  expect(await judge(note('old'))).toBe('waiting')
  const elsewhere = note('new', 5, { clusterId: 'another' })
  await backUp('new')
  expect(await judge(elsewhere)).toBe('waiting')
})

it.each([
  ['as many records from the same backup', 5, {}, 'saved'],
  ['fewer records', 4, {}, ['orders']],
  ['another backup', 5, { source: 'full_backup_20200101_000000' }, ['orders']],
  ['another cluster', 5, { clusterId: 'another' }, ['orders']],
  ['an earlier time', 5, { at: 1 }, ['orders']],
])('lets a second load take over, or not, with %s', async (_, records, more, state) => {
  const { backUp, note, judge } = await openStore()
  const notes = [note('new'), note('newer', records, more)]
  await backUp('newer')
  expect(await judge(...notes)).toEqual(state)
})

it.each([
  ['its id', 'old', 'old', 'saved'],
  ['another id', 'old', 'new', ['orders']],
  ['its name, if an older kdr has noted no id', null, 'new', 'saved'],
])('judges the end of a loss after a backup with %s', async (_, returnedId, backedUpId, state) => {
  const { source, backUp, note, judge } = await openStore()
  const lost = { name: 'orders', id: 'old', lost: 1, partitions: [0], isEmptied: false }
  const loss = note(null, 0, {
    kind: 'truncated',
    topics: [],
    truncation: { backup: source, filled: 2, topics: [lost] },
  })
  const topics = returnedId === null ? [] : [{ name: 'orders', id: returnedId }]
  const closes = { at: loss.at, why: 'restored' } as const
  const closing = note(null, 0, { kind: 'closed', lastSeenAt: loss.lastSeenAt, topics, closes })
  await backUp(backedUpId)
  expect(await judge(closing, loss)).toEqual(state)
})

it('asks --forget-topic for the last backed-up topic of that name from before the load', async () => {
  const { source, backUp, note, readBackups } = await openStore()
  const withoutTopic = await backUp(null)
  await backUp('recreated')
  const load = note('new')
  await backUp('newer')
  const backups = await readBackups()
  const restores = findUnsavedRestores(backups, [load])
  expect(listAbandonedTopics(backups, source, restores)).toEqual([{ topic: 'orders', id: 'recreated' }])
  expect(listAbandonedTopics(backups, withoutTopic, restores)).toEqual([])
})

it('asks --forget-topic for no topic of another cluster, and also for that of a source with a later date', async () => {
  const { cluster, source, backUp, note, readBackups } = await openStore()
  cluster.clusterId = 'another'
  await backUp('foreign')
  const load = note('new')
  const backups = await readBackups()
  for (const at of [load.at, 1])
    expect(listAbandonedTopics(backups, source, [{ note: load, at, abandoned: ['orders'] }])).toEqual([
      { topic: 'orders', id: 'old' },
    ])
})

it.each<[string, string | null, (backup: InventoriedBackup) => Partial<InventoriedBackup>]>([
  ['is damaged', null, () => ({ broken: 'damaged' })],
  ['is incomplete', null, ({ backupManifest }) => ({ backupManifest: { ...backupManifest, status: 'incomplete' } })],
  [
    'has only a part of the topic',
    'new',
    ({ topics }) => {
      const missing = new Map([[0, { ranges: [[0n, 1n] as const], all: false }]])
      return { topics: new Map([...topics].map(([key, topic]) => [key, { ...topic, missing }])) }
    },
  ],
])('still waits for a backup of a load if the next one %s', async (_, id, change) => {
  const { backUp, note, readBackups } = await openStore()
  const load = note('new')
  await backUp(id)
  const backups = (await readBackups()).map((one, at) => (at === 0 ? one : { ...one, ...change(one) }))
  expect(findUnsavedRestores(backups, [load])).toMatchObject([{ abandoned: null }])
})

it('waits for a backup after a note without topics, and lets no load of another topic take over', async () => {
  const { backUp, note, judge } = await openStore()
  const [empty, load] = [note(null, 0, { topics: [] }), note('new')]
  const other = note(null, 0, { topics: [{ name: 'other', id: null, logs: [[0, 0, 9, 0]] }] })
  expect(await judge(empty)).toBe('waiting')
  await backUp('newer')
  expect([await judge(empty), await judge(load, other)]).toEqual(['saved', ['orders']])
})

it('counts no backup of a cluster that an earlier restore has filled', async () => {
  const { backUp, note, judge } = await openStore()
  const restored = { kind: 'restored', lastSeenAt: 1 } as const
  const [earlier, later] = [note('new', 5, restored), note('new', 5, { ...restored, clusterId: 'another' })]
  await backUp('new')
  expect(await judge(later, earlier)).toBe('waiting')
})

it('needs the topics that a restore had left for later, in a backup of the restored cluster', async () => {
  const { backUp, note, judge } = await openStore()
  const toNotes = (more: Partial<ResetNote>) => {
    const restore = { backedUpAt: 1, pending: ['orders'] }
    const loss = note(null, 0, { kind: 'restored', topics: [{ name: 'other', id: null }], restore, ...more })
    const closes = { at: loss.at, why: 'restored' } as const
    return [note(null, 0, { kind: 'closed', lastSeenAt: loss.lastSeenAt, topics: [], closes, ...more }), loss]
  }
  const [here, elsewhere] = [toNotes({}), toNotes({ clusterId: 'another' })]
  await backUp(null)
  expect([await judge(...here), await judge(...elsewhere)]).toEqual([['orders'], 'waiting'])
})
