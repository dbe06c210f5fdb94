// Which backups with another cluster id count as this cluster's.
import { expect, it } from 'vitest'
import { findReset } from '../../../../src/backup/history/find-reset.ts'
import { scanBackupStore } from '../../../../src/backup/read/catalog.ts'
import { createMemoryStore } from '../../../helpers/memory-store.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'
import { writeSampleArchive } from '../../../helpers/sample-archive.ts'

it.each([
  ['a configured cluster in the same place', () => true, true],
  ['a configured cluster elsewhere', () => false, false],
  ['a lab that was recreated under its name', null, false],
])('judges a new id of %s', async (_, isFormer, isReset) => {
  const store = createMemoryStore()
  await writeSampleArchive({ store })
  const request = { name: 'prod', present: { clusterId: 'new', topics: [] }, now: Date.now(), isFormer }
  const { found } = await findReset(store, await scanBackupStore(store, NO_ABORT), request, NO_ABORT)
  expect(found !== null).toBe(isReset)
})
