// A store of 0.2.0, which merged long chains into full backups: a batch of 5 records a day for 6 days. The first four
// days were merged after the fifth, without the 10 records that had expired.
import { join } from 'node:path'
import { afterAll, expect, it } from 'vitest'
import { openDirectoryStore } from '../../src/adapters/directory/open-directory.ts'
import { findRenewalReason } from '../../src/backup/protect/renew-chain.ts'
import { readStoreInventory } from '../../src/backup/prune/inventory.ts'
import { planPrune } from '../../src/backup/prune/plan.ts'
import type { PrunePolicy } from '../../src/backup/prune/retention-rules.ts'
import { findBackup } from '../../src/backup/read/catalog.ts'
import { openVerifiedChain } from '../../src/backup/read/chain.ts'
import { listStoredPartitions } from '../../src/backup/read/stored-partitions.ts'
import { makeBatch, makeFakePartition } from '../helpers/fake-cluster.ts'
import { NO_ABORT } from '../helpers/no-abort.ts'
import { appendBatch, ProtectedStore } from '../helpers/protected-store.ts'
import { unpackReleasedSamples } from './release-samples.ts'

const released = unpackReleasedSamples('0.2.0-merged-full')
afterAll(released.remove)
const store = openDirectoryStore({ path: join(released.folder, 'backups') })
const [MERGED, FIFTH] = ['full_backup_20261126_000000_4', 'incremental_backup_20261127_000000']
const NOW = Date.parse('2026-11-28T00:00:20Z')

const countRecords = async (which: string) => {
  const { name } = await findBackup(store, which, NO_ABORT)
  return listStoredPartitions(await openVerifiedChain(store, name, null, () => {}, NO_ABORT), ['orders'])[0]?.records
}

it('restores later backups from a merged full backup of an earlier release, and earlier backups from their own chain', async () => {
  expect([await countRecords('latest'), await countRecords(FIFTH)]).toEqual([20, 25])
})

it('prunes the backup chain that precedes a merged full backup by the retention rules, unless a restore is reading it', async () => {
  const inventory = await readStoreInventory(store, NO_ABORT)
  const plan = (more: PrunePolicy) =>
    planPrune(inventory, { keepFull: 1, ...more }, NOW).chains.map(
      ({ action, backups }) => `${action} ${backups.length}`,
    )
  expect(plan({})).toEqual(['delete 4', 'keep 3'])
  expect(plan({ inUse: [{ backup: FIFTH, run: 'one' }] })).toEqual(['keep 4', 'keep 3'])
  expect(plan({ leased: ['incremental_backup_20261124_000000'] })).toEqual(['keep 4', 'keep 3'])
})

it('starts a new backup chain after a merged full backup, which may contain values that were deleted long ago', async () => {
  expect(findRenewalReason([await findBackup(store, MERGED, NO_ABORT)], 30, NOW)).toMatch('was merged')
})

it('continues the chain of a merged full backup, and merges its incremental backups with new ones', async () => {
  // A log continues the sample only if its last batch has the time of the sample's.
  const orders = makeFakePartition(makeBatch(0, 30, { timestamp: Date.parse('2026-11-28T00:00:10Z') }))
  const world = new ProtectedStore(store)
  world.cluster.topic('orders', orders)
  appendBatch(orders, 5)
  world.now = NOW
  await world.backUp()
  world.now += 600_000
  expect(await world.merge()).toMatchObject([{ records: 10 }])
  expect(await countRecords('latest')).toBe(25)
})
