// The losses that kdr 0.7.0 has noted keep their meaning. opens-0.7.0.test.ts describes the samples.
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, expect, it } from 'vitest'
import { openDirectoryStore } from '../../src/adapters/directory/open-directory.ts'
import { chooseLatest } from '../../src/backup/choose/latest.ts'
import { scanBackupStore } from '../../src/backup/read/catalog.ts'
import { readManifestPair } from '../../src/backup/read/read-archive.ts'
import { listStoredNames } from '../../src/backup/store/small-objects.ts'
import { days, parseInstant } from '../../src/units.ts'
import { makeBatch, makeFakePartition } from '../helpers/fake-cluster.ts'
import { NO_ABORT } from '../helpers/no-abort.ts'
import { ProtectProcess } from '../helpers/protect-process.ts'
import { unpackReleasedSamples } from './release-samples.ts'

const released = unpackReleasedSamples('0.7.0')
afterAll(released.remove)

/** Gives kdr protect this store, and a cluster with the ids of its first backup and at most `end` records a topic. */
const stage = async (folder: string, end: number) => {
  const path = join(released.folder, folder)
  const kdr = new ProtectProcess({ keepFull: 1 })
  for (const prefix of ['full_', 'resets/'])
    for (const name of await listStoredNames(openDirectoryStore({ path }), prefix, NO_ABORT))
      kdr.store.objects.set(name, readFileSync(join(path, name)))

  const [first] = (await scanBackupStore(kdr.store, NO_ABORT)).backups
  const { manifest } = await readManifestPair(kdr.store, first!.name, NO_ABORT)
  kdr.now = parseInstant(manifest.backup_date) + days(30)
  kdr.cluster.clusterId = manifest.cluster_id!
  for (const row of manifest.partitions) {
    const partitions = [makeFakePartition(makeBatch(0, Math.min(end, Number(row.end))))]
    kdr.cluster.topics.set(row.topic, { id: row.topicId!, configs: {}, partitions })
  }
  return { kdr, before: manifest.name }
}

it('stays paused for a lost tail that 0.7.0 took for a reset, until the operator makes a backup', async () => {
  const { kdr } = await stage('lost-tail', 1000)
  expect([await kdr.round(), kdr.tasks.status.state]).toEqual([false, 'paused'])
  await kdr.backUpByHand()
  expect(await kdr.round()).toBe(true)
})

it.each([
  ['lost-tail', 1000],
  ['open-reset', 5],
])('keeps the reset of %s open, and its chain from the prune', async (folder, end) => {
  const { kdr, before } = await stage(folder, end)
  for (let day = 0; day < 3; day += 1) {
    kdr.now += days(1)
    await kdr.backUpByHand(kdr.cluster, 'full')
  }
  expect((await kdr.prune()).overdue).toContainEqual(expect.objectContaining({ name: before, isOpenReset: true }))
  const { afterReset } = await chooseLatest(kdr.store, { identify: async () => null }, NO_ABORT)
  expect(afterReset?.before.name).toBe(before)
})
