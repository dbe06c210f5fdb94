// Which records are joined across a missing archive.
import { expect, it } from 'vitest'
import { systemClock } from '../../../../src/adapters/system/clock.ts'
import type { ArchiveManifest, BackupChainLink } from '../../../../src/backup/format/manifest.ts'
import { openArchiveSource } from '../../../../src/backup/open/archive-source.ts'
import { openRestoreChain } from '../../../../src/backup/open/restore-chain.ts'
import { withBorrowedBuffer } from '../../../../src/backup/read/read-entries.ts'
import { listStoredPartitions, readStoredSegment } from '../../../../src/backup/read/stored-partitions.ts'
import { DEFAULT_RESTORE_OPTIONS, type RestoreChain } from '../../../../src/backup/restore/options.ts'
import { hasSameArchives } from '../../../../src/steps/restore/context.ts'
import { makeBatch, makeFakePartition } from '../../../helpers/fake-cluster.ts'
import { createMemoryStore, type MemoryStore } from '../../../helpers/memory-store.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'
import { listRecords } from '../../../helpers/protect-process.ts'
import { appendBatch, ProtectedStore } from '../../../helpers/protected-store.ts'
import { writeSampleArchive } from '../../../helpers/sample-archive.ts'

const toReferences = ({ archives }: RestoreChain) =>
  archives.map(({ backupManifest: { name, manifest } }) => ({ name, sha256: manifest.sha256 }))

const open = (store: MemoryStore, name: string, chosen: ReturnType<typeof toReferences> = []) => {
  const source = openArchiveSource(store, null, systemClock, { dryRun: true })
  const options = { ...DEFAULT_RESTORE_OPTIONS, store: '', name, topics: [], allowGaps: true as const }
  return openRestoreChain((one, ...route) => source.open(one, () => {}, NO_ABORT, ...route), options, chosen, NO_ABORT)
}

const readOffsets = async ({ archives }: RestoreChain) => {
  const [stored] = listStoredPartitions(archives, ['orders'])
  const reading = stored?.segments.map((one) => withBorrowedBuffer(readStoredSegment(one, NO_ABORT), listRecords))
  const offsets = (await Promise.all(reading ?? [])).flat().map((record) => Number.parseInt(record, 10))
  expect(stored?.records).toBe(offsets.length)
  return offsets
}

/** The full backup has the offsets 0 to 2. The missing one ends at `end`, and the last one has one more record. */
const makeChain = async (id: string, end: number) => {
  const store = createMemoryStore()
  const world = new ProtectedStore(store)
  const backUp = async () => {
    world.now += 10_000
    return (await world.backUp()).name
  }
  world.cluster.topic('other', makeFakePartition(makeBatch(0, 1)))
  const setOrders = (length: number) => {
    const log = makeFakePartition(...Array.from({ length }, (_, at) => makeBatch(at, at + 1)))
    return { log, topic: world.cluster.topic('orders', log) }
  }
  setOrders(3)
  await backUp()
  const { log, topic } = setOrders(end)
  Object.assign(topic, { id })
  const file = `${await backUp()}.tar.gz`
  appendBatch(log, 1)
  const [name, bytes] = [await backUp(), store.objects.get(file) as Buffer]
  store.objects.delete(file)
  return { store, name, putBack: () => store.objects.set(file, bytes) }
}

it.each([
  ['has grown', 'id of orders', 5, [0, 1, 2, 5], ['orders']],
  ['was quiet', 'id of orders', 3, [0, 1, 2, 3], []],
  ['was truncated', 'id of orders', 2, [2], ['orders']],
  ['was recreated', 'another id', 5, [5], ['orders']],
  ['was recreated and stayed empty', 'another id', 0, [0], []],
])('opens a topic that %s during the gap', async (_, id, end, offsets, topics) => {
  const { store, name } = await makeChain(id, end)
  const chain = await open(store, name)
  expect(await readOffsets(chain)).toEqual(offsets)
  expect(chain.gaps).toMatchObject([{ topics, since: '2026-11-23T00:00:10.000Z', until: '2026-11-23T00:00:20.000Z' }])
})

it('gives a resume the same records, even if the missing archive is back', async () => {
  const { store, name, putBack } = await makeChain('id of orders', 5)
  const chosen = toReferences(await open(store, name))
  putBack()
  expect(await readOffsets(await open(store, name, chosen))).toEqual([0, 1, 2, 5])
  expect(hasSameArchives(await open(store, name), chosen)).toBe(false)
})

it('gives each record once if the archive after the gap begins within an overlap', async () => {
  const store = createMemoryStore()
  const batch = (from: bigint, count: number) =>
    Buffer.concat(Array.from({ length: count }, (_, at) => makeBatch(Number(from) + at, Number(from) + at + 1)))
  const overlaps = [0, 1].map((partition) => ({ topic: 'orders', partition, from: '10' }))
  const change = (manifest: ArchiveManifest): ArchiveManifest => ({ ...manifest, format: 'kdr-archive/2', overlaps })
  await writeSampleArchive({ store, name: 'full_backup_20261122_000000', batch, change })
  const name = 'incremental_backup_20261122_000020'
  const parent = { name: 'incremental_backup_20261122_000010', sha256: '0'.repeat(64) }
  const chain: BackupChainLink = { id: 'chain', sequence: 2, parent }
  await writeSampleArchive({ store, name, chain, start: 14n, batch })
  expect(await readOffsets(await open(store, name))).toEqual(Array.from({ length: 34 }, (_, at) => at))
})
