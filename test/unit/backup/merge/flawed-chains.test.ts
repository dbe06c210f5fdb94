// Chains with gaps, flawed backups and topics that begin again: what the next backup reads, and what merges keep.
import { beforeEach, describe, expect, it } from 'vitest'
import { getOriginal } from '../../../../src/backup/read/links.ts'
import { buildLoadModeConfigs } from '../../../../src/backup/restore/topic-configs.ts'
import { KdrError } from '../../../../src/errors.ts'
import { known, unknown } from '../../../../src/model/known.ts'
import { UNREADABLE_OFFSET_CODE } from '../../../../src/ports/kafka-backup.ts'
import { hours, minutes, seconds } from '../../../../src/units.ts'
import { type FakePartition, type FakeTopic, makeFakePartition } from '../../../helpers/fake-cluster.ts'
import { createMemoryStore } from '../../../helpers/memory-store.ts'
import { appendBatch, digestBatches, ProtectedStore } from '../../../helpers/protected-store.ts'

let world: ProtectedStore
let orders: FakePartition
let topic: FakeTopic

beforeEach(() => {
  world = new ProtectedStore(createMemoryStore())
  orders = makeFakePartition()
  topic = world.cluster.topic('orders', orders)
  world.cluster.topic('other', makeFakePartition())
})

/** With five new records. Compaction has removed `removed` before them. */
const backUp = (after = seconds(10), removed = 0) => {
  world.now += after
  appendBatch(orders, 5, removed)
  return world.backUp()
}

/** The backups whose moment is left, hours later. */
const listKeptMoments = async (): Promise<readonly string[]> => {
  world.now += hours(5)
  await world.merge()
  world.now += minutes(2)
  await world.deleteReplaced()
  return (await world.list()).map((one) => getOriginal(one).name)
}

it('merging incremental backups keeps the last complete backup as a restore point if the backups after it are incomplete', async () => {
  const names: string[] = []
  for (const good of [true, true, false, true, false, true, false, false]) {
    world.cluster.complete = good ? known(true, 'fake') : unknown('denied', 'fake')
    names.push((await backUp()).name)
  }
  expect(await listKeptMoments()).toEqual([names[0], names[5], names[7]])
  expect(await world.restore(names[5]!)).toMatchObject({ complete: true })
})

it('a backup skips a topic that is still being restored, and the next incremental backup includes it', async () => {
  topic.configs = { ...buildLoadModeConfigs({}, 0, null) }
  expect(await backUp()).toMatchObject({ records: 0, status: 'incomplete', inconsistent: [{ what: 'topic orders' }] })
  topic.configs = {}
  const { name, type } = await backUp()
  expect([type, await world.restore(name)]).toMatchObject([
    'incremental',
    { complete: true, gaps: [], records: { 'orders-0': digestBatches(orders.batches) } },
  ])
})

describe('continuous backup of a topic that keeps tombstones for only one second', () => {
  beforeEach(async () => {
    topic.configs = { 'cleanup.policy': 'compact', 'delete.retention.ms': '1000' }
    await backUp()
  })

  it('backs up the whole topic again only if compaction has removed new records and enough time has passed to have missed a tombstone', async () => {
    const backups = [await backUp(seconds(10), 1), await backUp(seconds(40)), await backUp(seconds(40), 1)]
    expect(backups.map(({ records }) => records)).toEqual([5, 5, 20])
  })

  it('merges incremental backups even if some of them have backed up the whole topic again', async () => {
    await backUp()
    await backUp(seconds(20), 1)
    await backUp(seconds(20), 1)
    const { name } = await backUp()
    const before = await world.restore(name)
    expect((await listKeptMoments()).slice(1)).toEqual([name])
    expect(await world.restore(name)).toEqual(before)
  })

  it.each(['expired', 'truncated'])(
    'keeps a backup as a restore point when merging if the next backup reads the whole topic again, but some records have been %s in between',
    async (how) => {
      await backUp()
      const last = await backUp()
      if (how === 'expired') orders.logStart = 10n
      else orders.epochEnds.set(orders.epoch++, 12n)
      const next = await backUp(seconds(20), 1)
      expect((await listKeptMoments()).slice(1)).toEqual([last.name, next.name])
    },
  )
})

describe('continuous backup of a segment that the broker cannot read', () => {
  let unreadable: boolean
  let good: string

  beforeEach(async () => {
    unreadable = true
    world.clock.monotonic = () => world.now
    world.clock.sleep = async (ms) => {
      world.now += ms
    }
    await backUp()
    good = (await backUp()).name
    world.cluster.onFetch = ({ topic: name }, offset) => {
      if (unreadable && name === 'orders' && offset >= 10n && offset < 15n)
        throw new KdrError('KAFKA_STORAGE_ERROR', { code: UNREADABLE_OFFSET_CODE })
    }
    expect(await backUp()).toMatchObject({ status: 'incomplete', gaps: [{ from: '10', to: '15' }] })
  })

  it('rereads the whole topic once the segment is readable again', async () => {
    unreadable = false
    const { name, records } = await backUp()
    expect([records, (await world.restore(name)).complete]).toEqual([20, true])
  })

  it('reports a gap while the segment is unreadable, and keeps the last backup without that gap as a restore point when merging', async () => {
    const { name, records } = await backUp()
    expect([records, await world.restore(name)]).toMatchObject([5, { complete: false, gaps: ['orders-0 10 15'] }])
    expect((await listKeptMoments()).slice(1)).toEqual([good, name])
  })

  it('switches to a new full backup that has the previously unreadable records, even if the old backup chain has grown in the meantime', async () => {
    await backUp()
    unreadable = false
    world.now += seconds(10)
    const full = await world.backUp('full')
    // The full backup has no manifest file while it runs.
    const { objects } = world.store as ReturnType<typeof createMemoryStore>
    const files = [...objects].filter(([file]) => file.startsWith(full.name))
    for (const [file] of files) objects.delete(file)
    expect((await backUp()).chain.id).not.toBe(full.chain.id)
    for (const [file, content] of files) objects.set(file, content)
    const next = await backUp()
    expect([next.parent, (await world.restore(next.name)).complete]).toEqual([full.name, true])
  })
})
