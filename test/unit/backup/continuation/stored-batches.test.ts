// The last batch of a backup, compared with the batch that the log now has at that offset. All records have the same
// timestamp, so only the bounds of the batch can show that the log was rolled back and has grown again.
import { expect, it } from 'vitest'
import { compareBatch } from '../../../../src/backup/continuation/stored-batches.ts'
import { loadManifestPair } from '../../../../src/backup/read/read-archive.ts'
import { makeBatch, makeFakePartition } from '../../../helpers/fake-cluster.ts'
import { createMemoryStore } from '../../../helpers/memory-store.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'
import { ProtectedStore } from '../../../helpers/protected-store.ts'

const makeLog = (end: number, timestamp = 1000) => makeFakePartition(makeBatch(0, end, { timestamp }))

it.each([
  ['the backed-up batch', makeLog(5), 'same'],
  ['a batch that ends at a later offset', makeLog(8), 'differs'],
  ['a batch with a later timestamp', makeLog(5, 2000), 'differs'],
])('judges %s', async (_, log, evidence) => {
  const world = new ProtectedStore(createMemoryStore())
  const { id } = world.cluster.topic('orders', makeLog(5))
  const { manifest } = await loadManifestPair(world.store, (await world.backUp()).name, NO_ABORT)
  const segment = manifest.partitions.at(0)?.segments.at(-1) ?? expect.unreachable()
  world.cluster.topic('orders', log)

  const query = { topic: 'orders', partition: 0, topicId: id, logStart: 0n, offset: 4n }
  expect(await compareBatch(world.cluster.backup, query, segment, NO_ABORT)).toEqual({ evidence, offset: 4n })
})
