// A backup fetches its small partitions together, and has the same records as with a fetch for each.
import { expect, it } from 'vitest'
import { PartitionMap } from '../../../../src/model/partitions.ts'
import type { KafkaBackupReader, RawFetchResult } from '../../../../src/ports/kafka-backup.ts'
import { makeFakePartition } from '../../../helpers/fake-cluster.ts'
import { createMemoryStore } from '../../../helpers/memory-store.ts'
import { appendBatch, digestBatches, ProtectedStore } from '../../../helpers/protected-store.ts'

/** Backs up partitions with batches of these sizes. A shared fetch brings one batch of each partition but `omitted`. */
const backUp = async (batchSizes: readonly (readonly number[])[], omitted?: number) => {
  const world = new ProtectedStore(createMemoryStore())
  const partitions = batchSizes.map((sizes) => {
    const partition = makeFakePartition()
    for (const size of sizes) appendBatch(partition, size)
    return partition
  })
  world.cluster.topic('orders', ...partitions)

  const [shared, single] = [[] as number[], [] as string[]]
  const { backup } = world.cluster
  const { fetchRaw } = backup
  const fetchTogether: KafkaBackupReader['fetchTogether'] = async (rows) => {
    shared.push(rows.length)
    const results = new PartitionMap<RawFetchResult>()
    for (const row of rows.filter(({ partition }) => partition !== omitted))
      results.set(row, await fetchRaw(row, row.offset, { maxBytes: 1, rack: null }))
    return results
  }
  Object.assign(backup, { fetchTogether })
  backup.fetchRaw = (at, offset, options) => {
    single.push(`${at.partition} from ${offset}`)
    return fetchRaw(at, offset, options)
  }

  expect(await world.restore((await world.backUp()).name)).toMatchObject({
    complete: true,
    records: Object.fromEntries(partitions.map(({ batches }, at) => [`orders-${at}`, digestBatches(batches)])),
  })
  return { shared, single: single.sort() }
}

it('reads 130 small partitions with three fetches', async () => {
  expect(await backUp(Array(130).fill([2]))).toEqual({ shared: [64, 64, 2], single: [] })
})

it('fetches by itself what the shared fetch has not brought', async () => {
  expect(await backUp([[2], [2], [2, 3]], 1)).toEqual({ shared: [3], single: ['1 from 0', '2 from 2'] })
})

it('leaves large and empty partitions out of the shared fetch', async () => {
  expect(await backUp([[2], [1001], [], [2]])).toEqual({ shared: [2], single: ['1 from 0'] })
})
