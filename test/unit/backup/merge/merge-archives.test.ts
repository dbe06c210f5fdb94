// Merges of real archives in a store in memory: what the result has, and what may be deleted afterwards.
import * as age from 'age-encryption'
import { beforeEach, describe, expect, it } from 'vitest'
import { toShardedPlanName } from '../../../../src/backup/create/shard-files.ts'
import { createArchiveEncrypter, createArchiveKeyring } from '../../../../src/backup/format/encryption.ts'
import type { ArchiveManifest, BackupChainLink } from '../../../../src/backup/format/manifest.ts'
import { findStandInName, scanBackupStore } from '../../../../src/backup/read/catalog.ts'
import { createCatalogCache } from '../../../../src/backup/read/catalog-cache.ts'
import { findChainRoute, openBackupChain } from '../../../../src/backup/read/chain.ts'
import { openArchive } from '../../../../src/backup/read/read-archive.ts'
import { createReadLease } from '../../../../src/backup/read/read-leases.ts'
import { recordVerification } from '../../../../src/backup/read/verifications.ts'
import { hasSameArchives } from '../../../../src/steps/restore/context.ts'
import { hours, minutes, seconds } from '../../../../src/units.ts'
import { type FakePartition, makeBatch, makeFakePartition } from '../../../helpers/fake-cluster.ts'
import { createMemoryStore, type MemoryStore } from '../../../helpers/memory-store.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'
import { appendBatch, digestBatches, ProtectedStore } from '../../../helpers/protected-store.ts'
import { writeSampleArchive } from '../../../helpers/sample-archive.ts'

let store: MemoryStore
let world: ProtectedStore
let orders: FakePartition

beforeEach(() => {
  store = createMemoryStore()
  world = new ProtectedStore(store)
  orders = makeFakePartition()
  world.cluster.topic('orders', orders)
})

/** Each with a new batch. Returns their names. */
const backUp = async (count: number, every = seconds(10)): Promise<string[]> => {
  const names: string[] = []
  while (names.length < count) {
    appendBatch(orders, 5, 0, world.now)
    names.push((await world.backUp()).name)
    world.now += every
  }
  return names
}

/** A full backup and five incremental ones within a minute, and their merge, which is old enough to delete them. */
const mergeOneMinute = async () => {
  const names = await backUp(6)
  world.now += minutes(3)
  const [merged] = await world.merge()
  world.now += minutes(2)
  return { names, merged: merged! }
}

const countSegments = async (name: string) =>
  (await openArchive(store, name, null, NO_ABORT)).manifest.partitions[0]?.segments.length

const damage = async (name: string): Promise<void> => {
  const { offset, length } = (await openArchive(store, name, null, NO_ABORT)).manifest.entries.find(({ path }) =>
    path.startsWith('data/'),
  )!
  store.objects.get(`${name}.tar.gz`)!.write('XXXX', offset + Math.floor(length / 2))
}

describe('merging incremental backups into one archive', () => {
  it('joins small segments, and still finds the merged archive by the name of the last backup in it', async () => {
    const { names, merged } = await mergeOneMinute()
    expect(merged).toMatchObject({ name: `${names[5]}_5`, format: 'kdr-archive/3', records: 25 })
    expect(await countSegments(merged.name)).toBe(1)
    expect(await world.deleteReplaced()).toEqual(names.slice(1).reverse())
    expect(await findStandInName(store, names[5]!, NO_ABORT)).toBe(merged.name)
    await expect(findStandInName(store, names[3]!, NO_ABORT)).rejects.toThrow(`merged into ${merged.name}`)
    const [next] = await backUp(1)
    expect((await world.restore(next!)).records).toEqual({ 'orders-0': digestBatches(orders.batches) })
  })

  it('stores records only once if the merged backups overlap, and keeps the records that overlap the next backup in a separate segment', async () => {
    world.cluster.clusterId = 'cluster'
    const batch = (from: bigint, count: number) => makeBatch(Number(from), Number(from) + count)
    let chain: BackupChainLink = { id: 'chain', sequence: 0, parent: null }
    const names = [0, 1, 2, 3].map(
      (at) => `${at === 0 ? 'full' : 'incremental'}_backup_20261122_000${at === 3 ? 9 : 0}${at}0`,
    )
    for (const [at, name] of names.entries()) {
      const overlaps = [0, 1].map((partition) => ({ topic: 'orders', partition, from: String(at * 10 + 10) }))
      const change = (manifest: ArchiveManifest): ArchiveManifest => ({
        ...manifest,
        format: 'kdr-archive/2',
        overlaps,
      })
      const date = `2026-11-22T0${at === 3 ? 9 : 0}:00:${at}0.000Z`
      const { sidecar } = await writeSampleArchive({ store, name, chain, date, start: BigInt(at * 10), change, batch })
      chain = { id: 'chain', sequence: at + 1, parent: { name, sha256: sidecar.manifest.sha256 } }
    }
    const restoreBoth = () => Promise.all(names.slice(2).map(async (name) => (await world.restore(name)).records))
    const before = await restoreBoth()
    const [merged] = await world.merge()
    world.now += minutes(2)
    expect(await world.deleteReplaced()).toEqual([names[2], names[1]])
    const { manifest } = await openArchive(store, merged!.name, null, NO_ABORT)
    expect(manifest.partitions[0]?.segments.map(({ baseOffset, records }) => [baseOffset, records])).toEqual([
      ['10', 20],
      ['30', 10],
    ])
    expect(await restoreBoth()).toEqual(before)
  })

  it.each([
    ['copies the segments unchanged if it has no key', false, 5],
    ['joins the segments if it has the key', true, 1],
  ])('merges encrypted backups, and %s', async (_, hasKey, segments) => {
    const identity = await age.generateX25519Identity()
    const keyring = await createArchiveKeyring({ identities: [identity], passphrases: [] })
    const recipients = [await age.identityToRecipient(identity)]
    world.encryption = await createArchiveEncrypter({ recipients, passphrase: null })
    world.keyring = hasKey ? keyring : null
    const { names, merged } = await mergeOneMinute()
    expect(await countSegments(merged.name)).toBe(segments)
    expect(await world.restore(merged.name, keyring)).toEqual(await world.restore(names[5]!, keyring))
    await expect(world.restore(merged.name, null)).rejects.toMatchObject({ code: 'wrong-key' })
    expect(await world.deleteReplaced()).toHaveLength(5)
  })

  it('discards the merged archive if the store has changed its bytes', async () => {
    const names = await backUp(6)
    world.now += minutes(3)
    world.store = {
      ...store,
      put: async (name, source, signal) => {
        const stored = await store.put(name, source, signal)
        store.objects.get(name)!.write('XXXX', Math.floor(stored.bytes / 2))
        return stored
      },
    }
    await expect(world.merge()).rejects.toMatchObject({ code: 'archive-unreadable' })
    expect(store.objects.size).toBe(2 * names.length)
  })

  it('refuses to merge a damaged backup, and makes the next backup a full backup', async () => {
    const names = await backUp(6)
    await damage(names[2]!)
    world.now += minutes(3)
    await expect(world.merge()).rejects.toMatchObject({ code: 'archive-corrupt' })
    expect(await world.merge()).toEqual([])
    expect(await world.backUp()).toMatchObject({ type: 'full', forcedFull: expect.stringContaining(names[2]!) })
  })
})

describe('deleting archives that a merge has replaced', () => {
  it('keeps the original archives, and merges them again, if the merged archive turns out to be damaged', async () => {
    const { names, merged } = await mergeOneMinute()
    await damage(merged.name)
    world.cache = createCatalogCache()
    expect(await world.deleteReplaced()).toEqual([])
    expect(await world.merge()).toHaveLength(1)
    world.now += minutes(2)
    expect(await world.deleteReplaced()).toHaveLength(5)
    expect((await world.restore(names[5]!)).records).toEqual({ 'orders-0': digestBatches(orders.batches) })
  })

  it('keeps the original archives while a restore uses them, or for a day if that restore is known only by its lease in the store', async () => {
    const { names } = await mergeOneMinute()
    expect(await world.deleteReplaced([{ backup: names[3]!, run: 'one' }])).toEqual([names[5], names[4]])
    await createReadLease(store, world.clock).hold([names[2]!], NO_ABORT)
    expect(await world.deleteReplaced()).toEqual([names[3]])
    world.now += hours(25)
    expect(await world.deleteReplaced()).toEqual([names[2], names[1]])
  })

  it('keeps the original archives while an unfinished sharded backup may need one of them as its parent', async () => {
    await mergeOneMinute()
    const plan = toShardedPlanName('incremental_backup_20261123_000025')
    store.objects.set(plan, Buffer.from('{}'))
    const list: typeof store.list = async function* (...args) {
      for await (const object of store.list(...args)) yield { ...object, modified: world.now }
    }
    world.store = { ...store, list }
    expect(await world.deleteReplaced()).toEqual([])
    store.objects.delete(plan)
    expect(await world.deleteReplaced()).toHaveLength(5)
  })

  it('lets a resumed restore switch to the merged archive only if that archive ends at the same point in time as the chosen backup', async () => {
    const names = await backUp(6)
    const chosen = (await world.list()).map(({ name, manifest }) => ({ name, sha256: manifest.sha256 }))
    world.now += minutes(3)
    await world.merge()
    const route = await findChainRoute(store, names[5]!, NO_ABORT, chosen)
    expect(await openBackupChain(store, names[5]!, null, NO_ABORT, route)).toHaveLength(6)
    world.now += minutes(2)
    await world.deleteReplaced()
    const archives = await openBackupChain(store, names[5]!, null, NO_ABORT)
    expect([hasSameArchives({ archives }, chosen), hasSameArchives({ archives }, chosen.slice(0, 5))]).toEqual([
      true,
      false,
    ])
  })
})

describe('the next backup of a continuous chain', () => {
  it('reads only new manifest files from the store', async () => {
    const names = await backUp(5)
    const read = new Set<string>()
    world.store = {
      ...store,
      read: (name, ...rest) => {
        read.add(name)
        return store.read(name, ...rest)
      },
    }
    world.cluster.topic('new', makeFakePartition())
    await backUp(1)
    expect([...read].sort()).toEqual([`${names[4]}.manifest.json`, `${names[4]}.tar.gz`])
  })

  it('continues a damaged chain again once it has been repaired and verified', async () => {
    const names = await backUp(3)
    const record = (outcome: 'corrupt' | 'intact', where: readonly string[]) =>
      recordVerification(
        store,
        { backup: names[2]!, at: world.now, outcome },
        { links: names, problems: where.map((one) => ({ where: one, what: 'damaged' })) },
        NO_ABORT,
      )
    await record('corrupt', [`${names[1]}.tar.gz: data`])
    expect((await scanBackupStore(store, NO_ABORT)).damaged.map(({ name }) => name)).toEqual(names.slice(1))
    await record('intact', [])
    expect(await world.backUp()).toMatchObject({ type: 'incremental' })
  })

  it.each([
    ['truncated meanwhile', true],
    ['unchanged', false],
  ])(
    'backs up the records that earlier backups missed while a partition had no leader, if its log was %s',
    async (_, truncated) => {
      world.cluster.topic('other', makeFakePartition())
      await backUp(1)
      const { offsets } = world.cluster.kafka
      world.cluster.kafka.offsets = (query, rows) =>
        offsets(query, rows).then((all) =>
          all.map((row) =>
            row.topic === 'orders' ? { ...row, offset: { known: false, why: 'no leader', by: 'fake' } } : row,
          ),
        )
      world.clock.sleep = async (ms) => {
        world.now += ms
      }
      orders.epoch = 1
      if (truncated) orders.epochEnds.set(0, 3n)
      const [, unread] = await backUp(2)
      expect(await world.restore(unread!)).toMatchObject({ complete: false })
      world.cluster.kafka.offsets = offsets
      const next = await world.backUp()
      expect(next).toMatchObject({ type: 'incremental', records: truncated ? 15 : 10 })
      const expected = { complete: true, gaps: [], records: { 'orders-0': digestBatches(orders.batches) } }
      expect(await world.restore(next.name)).toMatchObject(expected)
      world.now += hours(5)
      expect(await world.merge()).toHaveLength(1)
      expect(await world.restore(next.name)).toMatchObject(expected)
    },
  )
})
