// The next backup of a log whose batches have other borders than in the last one, on Kafka and on a managed service.
import { describe, expect, it } from 'vitest'
import { confirmDifference } from '../../../../src/backup/continuation/merged-batches.ts'
import type { FoundSegment } from '../../../../src/backup/continuation/stored-batches.ts'
import { KdrError } from '../../../../src/errors.ts'
import { type BatchView, walkBatches } from '../../../../src/model/batches/batch.ts'
import { makeBatch, makeFakePartition, makeTransactionMarker } from '../../../helpers/fake-cluster.ts'
import { createMemoryStore } from '../../../helpers/memory-store.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'
import { ProtectedStore } from '../../../helpers/protected-store.ts'

const toKafka = (isService: boolean) => ({ capabilities: async () => ({ selfRun: false, isService, lacking: {} }) })

/** Backs up the offsets 0 to 9 in two steps, and then the log with these batches. */
const backUpAgain = async (isService: boolean, batches: readonly Buffer[]) => {
  const world = new ProtectedStore(createMemoryStore())
  const { cluster } = world
  Object.assign(cluster.kafka, toKafka(isService))
  const backUp = (...log: readonly Buffer[]) => {
    world.now += 1000
    cluster.connections += 1
    cluster.topic('orders', makeFakePartition(...log))
    return world.backUp()
  }
  await backUp(makeBatch(0, 5))
  await backUp(makeBatch(0, 5), makeBatch(5, 10))
  await backUp(...batches)
  expect(cluster.unreleased).toBe(0)
  return (await world.list()).at(-1)?.records
}

describe('the next backup', () => {
  it.each<[string, Buffer[]]>([
    ['merged across the end of the backup', [makeBatch(0, 5), makeBatch(5, 12)]],
    ['merged across two backups', [makeBatch(0, 12)]],
    ['split and merged', [makeBatch(0, 9), makeBatch(9, 12)]],
  ])('copies only the new records of a service whose batches are %s, and all on Kafka', async (_, batches) => {
    expect([await backUpAgain(true, batches), await backUpAgain(false, batches)]).toEqual([2, 12])
  })

  it.each<[string, Buffer[], number]>([
    ['a log end offset that went back', [makeBatch(0, 8)], 8],
    ['later records', [makeBatch(0, 5), makeBatch(5, 12, { timestamp: 2000 })], 12],
    ['later records within the old borders', [makeBatch(0, 5), makeBatch(5, 10, { timestamp: 2000 })], 10],
    ['other values with the old timestamps', [makeBatch(0, 12, { value: Buffer.from('other') })], 12],
    ['a marker in place of the last record', [makeBatch(0, 9), makeTransactionMarker(9, 1n, true)], 9],
  ])('copies a topic of a service from its start after %s', async (_, batches, records) => {
    expect(await backUpAgain(true, batches)).toBe(records)
  })
})

describe('an encrypted backup of the offsets 5 to 9', () => {
  const segment = { baseOffset: '5', lastOffset: '9', minTimestamp: 1005, maxTimestamp: 1009 }
  const found = { manifest: { encryption: {} }, segment } as FoundSegment
  const confirm = (bytes: Buffer, kafka: Parameters<typeof confirmDifference>[0]['kafka'] = toKafka(true)) => {
    const batch = [...walkBatches(bytes)][0] as BatchView
    return confirmDifference({ kafka, store: createMemoryStore() }, found, { batch, offset: 9n }, NO_ABORT)
  }

  it.each([
    ['later records only behind its end', makeBatch(0, 12), 'none'],
    ['later records', makeBatch(0, 12, { timestamp: 1010 }), 'differs'],
    ['earlier records', makeBatch(0, 12, { timestamp: 1004 }), 'differs'],
    ['an earlier last record, as from a producer with several threads', makeBatch(9, 12, { timestamp: 1004 }), 'none'],
  ])('is compared by its times with a batch that has %s', async (_, bytes, evidence) => {
    expect(await confirm(bytes)).toBe(evidence)
  })

  it('stays uncompared while kdr cannot tell whether the cluster is a service', async () => {
    const capabilities = () => Promise.reject(new KdrError('no answer', { code: 'no-broker-answered' }))
    expect(await confirm(makeBatch(0, 12), { capabilities })).toBe('unanswered')
  })
})
