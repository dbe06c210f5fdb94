// A topic of a rebuilt cluster has a new id. Its end offsets show whether it can have the records of the old one.
import { expect, it } from 'vitest'
import { chooseLatest } from '../../../../src/backup/choose/latest.ts'
import { findOmittedTopics } from '../../../../src/backup/open/omissions.ts'
import { buildChainId } from '../../../../src/backup/read/chain-ids.ts'
import { hours } from '../../../../src/units.ts'
import { makeBatch, makeFakePartition } from '../../../helpers/fake-cluster.ts'
import { createMemoryStore } from '../../../helpers/memory-store.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'
import { ProtectedStore } from '../../../helpers/protected-store.ts'

const makeLogs = (ends: readonly number[], timestamp: number) =>
  ends.map((end) => makeFakePartition(makeBatch(0, end, { timestamp, value: Buffer.from(`written at ${timestamp}`) })))

it.each([
  ['was restored, and has grown', makeLogs([10, 30], 1000), []],
  ['has only new records, and more of them in one partition', makeLogs([1, 30], 5000), ['an earlier topic orders']],
])('judges what the latest backup lacks of a topic that %s', async (_, logs, lacking) => {
  const world = new ProtectedStore(createMemoryStore())
  const { cluster, store } = world
  cluster.topic('orders', ...makeLogs([10, 10], 1000))
  await world.backUp('full')
  world.now += hours(1)
  cluster.clusterId = 'cluster-2'
  cluster.topic('orders', ...logs).id = 'new id'
  await world.backUp('full', { chainId: buildChainId('0123456789abcdef', [], 'cluster-1') })

  const latest = await chooseLatest(store, { identify: async () => null }, NO_ABORT)
  const { lacks } = await findOmittedTopics({ store, keyring: null }, latest, { topics: [] }, NO_ABORT)
  expect(lacks.map(({ what }) => what)).toEqual(lacking)
})
