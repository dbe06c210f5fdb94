// The backups that a prune keeps beyond its rule, because they have records that no other backup has.
import { expect, it } from 'vitest'
import { findTruncatedTopics } from '../../../../src/backup/history/truncations.ts'
import { planStorePrune } from '../../../../src/backup/prune/plan-store.ts'
import { writeResetNote } from '../../../../src/backup/store/reset-notes.ts'
import { formatInstant, hours } from '../../../../src/units.ts'
import { makeBatch, makeFakePartition } from '../../../helpers/fake-cluster.ts'
import { createMemoryStore, type MemoryStore } from '../../../helpers/memory-store.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'
import { ProtectedStore } from '../../../helpers/protected-store.ts'

const makeLog = (end: number) => makeFakePartition(makeBatch(0, end))

const openStore = () => {
  const memory = createMemoryStore()
  const world = new ProtectedStore(memory)
  const backUp = async (): Promise<string> => {
    world.now += hours(1)
    return (await world.backUp('full')).name
  }
  /** Deletes what `--keep-full 1` permits, and returns the backups that are left. */
  const prune = async (): Promise<readonly string[]> => {
    const { chains } = await planStorePrune(memory, { keepFull: 1 }, world, NO_ABORT)
    for (const { name } of chains.filter(({ action }) => action !== 'keep'))
      for (const object of memory.objects.keys()) if (object.startsWith(name)) memory.objects.delete(object)
    return (await world.list()).map(({ name }) => name)
  }
  return { memory, world, backUp, prune }
}

/** Leaves only the manifest file of a backup. */
const dropArchive = ({ objects }: MemoryStore, backup?: string): void => {
  for (const name of objects.keys()) if (name.startsWith(`${backup}.`) && name.endsWith('.gz')) objects.delete(name)
}

/** A log loses its end between two backups, without a note. By the third backup, it has outgrown its old length. */
const openUnnotedLoss = async () => {
  const opened = openStore()
  const names: string[] = []
  for (const end of [10, 4, 20]) {
    opened.world.cluster.topic('orders', makeLog(end))
    names.push(await opened.backUp())
  }
  return { ...opened, names }
}

it('keeps the backup with lost records and the one that shows the loss, also in the next prune', async () => {
  const { prune, names } = await openUnnotedLoss()
  expect(await prune()).toEqual(names)
  expect(await prune()).toEqual(names)
})

it('finds such a loss behind hundreds of later backups', async () => {
  const { world, names } = await openUnnotedLoss()
  const backups = await world.list()
  const later = Array.from({ length: 600 }, (_, at) => {
    const [name, date] = [`full_backup_later_${at}`, formatInstant(world.now + hours(at + 1))]
    const newest = backups.at(-1) ?? expect.unreachable()
    return { ...newest, name, date, chain: { ...newest.chain, id: name } }
  })
  const found = await findTruncatedTopics(world.store, [...backups, ...later], Number.POSITIVE_INFINITY, NO_ABORT)
  expect(found).toMatchObject([{ topic: 'orders', last: { name: names[0] } }])
})

it('keeps a backup for as long as the next one, which could show a loss, is unreadable', async () => {
  const { memory, prune, names } = await openUnnotedLoss()
  dropArchive(memory, names[1])
  expect(await prune()).toEqual(names)
})

it('keeps the backup of an ended loss if the first backup after that end is unreadable', async () => {
  const { memory, world, backUp, prune } = openStore()
  world.cluster.topic('orders', makeLog(10))
  const [source, lastSeenAt] = [await backUp(), world.now]
  world.cluster.topic('orders', makeLog(4))
  await backUp()

  const { clusterId } = world.cluster
  const note = { at: world.now + 1, lastSeenAt, by: 'a run', clusterId, formerClusterId: clusterId, topics: [] }
  const topics = [{ name: 'orders', id: 'id of orders', lost: 6, partitions: [0], isEmptied: false }]
  const closes = { at: note.at, why: 'restored' } as const
  await writeResetNote(
    memory,
    { ...note, kind: 'truncated', truncation: { backup: source, filled: 1, topics } },
    NO_ABORT,
  )
  await writeResetNote(memory, { ...note, kind: 'closed', at: note.at + 1, closes }, NO_ABORT)
  dropArchive(memory, await backUp())
  await backUp()
  expect(await prune()).toContain(source)
})

it('keeps the source of a restore until a backup has every partition of the restored topic', async () => {
  const { world, backUp, prune } = openStore()
  const { cluster } = world
  cluster.topic('orders', makeLog(10), makeLog(10))
  const source = await backUp()
  world.now += hours(1)
  const ids = { clusterId: cluster.clusterId, formerClusterId: cluster.clusterId }
  const topics = [{ name: 'orders', id: 'id of orders' }]
  const note = { kind: 'loaded', at: world.now, lastSeenAt: world.now, by: 'a run', ...ids, topics, source } as const
  // An ordinary backup from before the restore satisfies the rule, so only the note can keep the source.
  const newer = (await world.backUp('full')).name
  await writeResetNote(world.store, note, NO_ABORT)

  const unreadable = { ...makeLog(10), error: 'TOPIC_AUTHORIZATION_FAILED' }
  cluster.topic('orders', makeLog(10), unreadable)
  const withGap = await backUp()
  expect(await prune()).toEqual([source, newer, withGap])

  cluster.topic('orders', makeLog(10), makeLog(10))
  const whole = await backUp()
  expect(await prune()).toEqual([whole])
})
