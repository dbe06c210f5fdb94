// A log that was rolled back, and has regrown under the same leader epoch.
import { describe, expect, it } from 'vitest'
import { KdrError } from '../../../../src/errors.ts'
import { days } from '../../../../src/units.ts'
import {
  makeBatch,
  makeCompactedBatch,
  makeFakePartition,
  makeTransactionMarker,
} from '../../../helpers/fake-cluster.ts'
import { listRecords, makeCheapKeys, ProtectProcess } from '../../../helpers/protect-process.ts'
import { appendBatch } from '../../../helpers/protected-store.ts'

const [OLD, NEW] = [{ timestamp: 1000 }, { timestamp: 2000 }]
const KEPT = makeBatch(0, 10, OLD)

/** The process that makes the backups has no private key. */
const openStory = () => {
  const [protect, keys] = [new ProtectProcess({ keepFull: 2 }), makeCheapKeys('key')]
  protect.restart({ ...keys, keyring: null })
  const [orders, other] = [makeFakePartition(KEPT, makeBatch(10, 20, OLD)), makeFakePartition(KEPT)]
  protect.cluster.topic('orders', orders)
  protect.cluster.topic('other', other)
  return {
    protect,
    orders,
    other,
    replaceTail: (...batches: Buffer[]) => Object.assign(orders, makeFakePartition(KEPT, ...batches)),
    restore: async () => {
      protect.keys = keys
      const { chain, records } = await protect.restoreLatest()
      return {
        records: records['orders-0'],
        restarts: chain.archives.flatMap(({ manifest }) => manifest.restarts ?? []),
      }
    },
  }
}

const TRUNCATED = [{ topic: 'orders', why: expect.stringContaining('orders-0 was truncated') }]

describe.each([0, 2])('an incremental backup after %i backups without records of the log', (quiet) => {
  it.each([
    ['a batch that ends elsewhere', [makeBatch(10, 25, OLD)], 0n, TRUNCATED],
    ['a newer batch', [makeBatch(10, 20, NEW), makeBatch(20, 25, NEW)], 0n, TRUNCATED],
    ['a newer batch at the same log end', [makeBatch(10, 20, NEW)], 0n, TRUNCATED],
    ['a transaction marker', [makeBatch(10, 19, OLD), makeTransactionMarker(19, 7n, true)], 0n, TRUNCATED],
    ['the same batch', [makeBatch(10, 20, OLD), makeBatch(20, 25, NEW)], 0n, []],
    ['a batch that compaction has removed', [makeBatch(20, 25, NEW)], 0n, []],
    ['a batch that compaction has rewritten', [makeCompactedBatch(10, 20, [12, 14])], 0n, []],
    ['a batch in which the log begins', [makeBatch(10, 20, NEW)], 15n, []],
    ['an expired batch', [makeBatch(20, 25, NEW)], 20n, []],
  ])('judges %s', async (_, tail, logStart, restarts) => {
    const { protect, other, replaceTail, restore } = openStory()
    for (let count = 0; count <= quiet; count += 1) {
      await protect.backUpByHand()
      protect.now += 10_000
      if (count === 0) appendBatch(other, 1)
    }
    replaceTail(...tail).logStart = logStart
    await protect.backUpByHand()
    expect((await restore()).restarts).toEqual(restarts)
    expect(protect.cluster.unreleased).toBe(0)
  })
})

describe.each(['round', 'backUpByHand'] as const)('a log whose comparison gets no answer (%s)', (backUp) => {
  it.each([
    ['is read again if it was rolled back', NEW, TRUNCATED],
    ['is continued if it is the same', OLD, []],
  ])('%s, while the other logs go on', async (_, time, restarts) => {
    const { protect, orders, other, replaceTail, restore } = openStory()
    await protect[backUp]()
    replaceTail(makeBatch(10, 20, time), makeBatch(20, 25, NEW))
    appendBatch(other, 1)
    protect.cluster.connections += 1
    protect.cluster.onFetch = ({ topic }, offset) => {
      if (topic === 'orders' && offset === 19n) throw new KdrError('no answer', { code: 'no-leader' })
    }
    // kdr protect holds an incomplete backup back for a minute.
    protect.now += 10_000
    await protect[backUp]()
    protect.now += 61_000
    await protect[backUp]()
    expect((await restore()).records).toHaveLength(20)
    const { backup, records } = await protect.restoreLatest()
    expect([backup.status, records['other-0']?.length]).toEqual(['incomplete', 11])

    protect.cluster.onFetch = () => {}
    protect.now += 10_000
    await protect[backUp]()
    expect(await restore()).toEqual({ records: listRecords(Buffer.concat(orders.batches)), restarts })
    expect((await protect.restoreLatest()).backup.status).toBe('complete')
  })
})

describe('kdr protect', () => {
  it.each(['start', 'reconnection'])('compares after its %s, and not in its usual rounds', async (event) => {
    const { protect, orders, other, replaceTail, restore } = openStory()
    const round = () => {
      appendBatch(other, 1)
      return protect.round()
    }
    await round()
    await round()
    const fetched: string[] = []
    protect.cluster.onFetch = ({ topic }) => fetched.push(topic)
    await round()
    expect(fetched).toEqual(['other'])

    // The cluster looks idle, because every log ends where it did.
    replaceTail(makeBatch(10, 20, NEW))
    if (event === 'start') protect.restart()
    else protect.cluster.connections += 1
    expect(await protect.round()).toBe(true)
    expect(await restore()).toEqual({ records: listRecords(Buffer.concat(orders.batches)), restarts: TRUNCATED })
  })

  it('compares a log again that did not answer', async () => {
    const { protect, other, replaceTail, restore } = openStory()
    await protect.round()
    replaceTail(makeBatch(10, 20, NEW))
    protect.cluster.connections += 1
    protect.cluster.onFetch = () => Promise.reject(new KdrError('no answer', { code: 'no-leader' }))
    await protect.round()
    protect.cluster.onFetch = () => {}
    appendBatch(other, 1)
    await protect.round()
    expect((await restore()).restarts).toEqual(TRUNCATED)
  })
})

it('keeps the lost records from the prune if the only log has regrown', async () => {
  const { protect, orders, replaceTail, restore } = openStory()
  protect.cluster.topics.delete('other')
  await protect.backUpByHand()
  const files = [...protect.store.objects.keys()].filter((name) => name.startsWith('full_'))
  replaceTail(makeBatch(10, 25, NEW))
  protect.now += 10_000
  await protect.backUpByHand()
  expect(await restore()).toEqual({ records: listRecords(Buffer.concat(orders.batches)), restarts: TRUNCATED })

  for (let day = 0; day < 3; day += 1) {
    protect.now += days(1)
    await protect.backUpByHand(protect.cluster, 'full')
  }
  await protect.prune()
  expect(files.map((name) => protect.store.objects.has(name))).toEqual([true, true])
})
