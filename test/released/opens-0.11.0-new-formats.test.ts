// The notes, the index and the journal fields that 0.11.0 added. It wrote them on simulated clusters, as the user
// operator@laptop. Each case has its backups in `store`, and its runs in `state`.
//
// - topics: `people` was deleted, and `payments` recreated with d and e. One run put the records a to c back into both.
// - given-up: the same deletions, which the operator accepted.
// - window: a restore with --from-time copied d and e of `orders`, but not a to c.
// - index: 300 backups of four hours, and their index.
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, expect, it, vi } from 'vitest'
import { openDirectoryStore } from '../../src/adapters/directory/open-directory.ts'
import { createFileRunStore } from '../../src/adapters/system/run-store.ts'
import { findDeletedTopics } from '../../src/backup/history/deleted-topics.ts'
import { scanBackupStore } from '../../src/backup/read/catalog.ts'
import { countArchives } from '../../src/backup/read/links.ts'
import { withTopicLoads } from '../../src/backup/recover/topic-loads.ts'
import { readRestoreRun } from '../../src/backup/restore/restore-run.ts'
import { listSavedNames } from '../../src/backup/store/saved-names.ts'
import { listRunSummaries } from '../../src/report/history.ts'
import { createMemoryStore } from '../helpers/memory-store.ts'
import { NO_ABORT } from '../helpers/no-abort.ts'
import { unpackReleasedSamples } from './release-samples.ts'
import { fillStore } from './samples.suite.ts'

const CLUSTER_ID = 'aCbIcef4FyoKCgepmWbhsg'

const { folder, remove } = unpackReleasedSamples('0.11.0-new-formats')
afterAll(remove)
const openStore = (name: string) => openDirectoryStore({ path: join(folder, name, 'store') })
const readRun = (name: string) => listRunSummaries(createFileRunStore(join(folder, name, 'state')))[0]!

it.each(['topics', 'window'])('reads the journal of %s whole, with the version that wrote it', (name) => {
  const started = { kdrVersion: '0.11.0+source' }
  expect(readRun(name)).toMatchObject({ broken: null, torn: false, state: 'finished', started })
})

it('reads under which name the cluster was backed up', async () => {
  expect(await listSavedNames(openStore('topics'), NO_ABORT)).toEqual([{ clusterId: CLUSTER_ID, name: 'prod' }])
})

it('reads what one run has done to each of its topics', () => {
  expect([...readRestoreRun(readRun('topics').lines)!.topics.values()]).toMatchObject([
    { name: 'payments', id: '_Yyx5RloXPcV-IsCdFbcWQ', formerId: 'LC0mtn453HOrV1uK_hyxCA', state: 'open' },
    { name: 'people', id: 'vT69n4obAaKg_yF_Po_GDw', formerId: null, state: 'open' },
  ])
})

it.each([
  ['payments', 5],
  ['people', 3],
])('gives the records of %s again by its own recipe in the note of the load', async (topic, records) => {
  const { loads, tryOpenLoad } = await withTopicLoads({ store: openStore('topics'), keyring: null }, topic, NO_ABORT)
  expect((await tryOpenLoad(loads[0]!.name, NO_ABORT))?.partitions).toMatchObject([{ first: 0n, records }])
})

it('reads which deleted topics the operator has given up', async () => {
  const search = { present: { clusterId: CLUSTER_ID, topics: [] }, since: 0, now: Date.parse('2027-01-06T06:00:00Z') }
  const deleted = await findDeletedTopics(openStore('given-up'), search, NO_ABORT)
  expect(Object.fromEntries(deleted.map(({ name, isSettled }) => [name, isSettled]))).toEqual({
    orders: false,
    payments: true,
    people: true,
  })
})

it('reads the time at which the window of a restore began', () => {
  expect(readRestoreRun(readRun('window').lines)?.options.fromTime).toBe(Date.parse('2027-01-06T05:54:11.944Z'))
})

it('finds all backups in the index, and reads no other file', async () => {
  const index = 'index/9999999999.json.gz'
  const store = fillStore(createMemoryStore(), join(folder, 'index/store'))
  const unindexed = await scanBackupStore({ ...store }, NO_ABORT)
  store.objects.set(index, readFileSync(join(folder, 'index/store', index)))
  const read = vi.fn(store.read)

  const listing = await scanBackupStore({ ...store, read }, NO_ABORT)

  expect(listing).toEqual(unindexed)
  expect(countArchives(listing.backups)).toBe(300)
  expect(read.mock.calls.map(([name]) => name)).toEqual([index])
})
