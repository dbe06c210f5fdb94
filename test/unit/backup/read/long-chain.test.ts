// A chain that is opened from a listing, with more archives than kdr keeps readers for.
import * as age from 'age-encryption'
import { beforeAll, expect, it } from 'vitest'
import {
  type ArchiveEncrypter,
  type ArchiveKeyring,
  createArchiveEncrypter,
  createArchiveKeyring,
} from '../../../../src/backup/format/encryption.ts'
import type { BackupChainLink, BackupManifest } from '../../../../src/backup/format/manifest.ts'
import { indexUndamaged, openBackupChain } from '../../../../src/backup/read/chain.ts'
import { listStoredPartitions } from '../../../../src/backup/read/stored-partitions.ts'
import { tryKeys } from '../../../../src/backup/read/try-keys.ts'
import { openPartitionFeed } from '../../../../src/backup/restore/batch-feed.ts'
import { walkBatches } from '../../../../src/model/batches/batch.ts'
import { decodeRecords } from '../../../../src/model/batches/records.ts'
import type { BackupStoreReader } from '../../../../src/ports/backup-store.ts'
import { makeBatch } from '../../../helpers/fake-cluster.ts'
import { createMemoryStore, type MemoryStore } from '../../../helpers/memory-store.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'
import { writeSampleArchive } from '../../../helpers/sample-archive.ts'

const ARCHIVES = 270

const batch = (base: bigint, count: number): Buffer => makeBatch(Number(base), Number(base) + count)

const writeChain = async (store: MemoryStore, sealers: readonly (ArchiveEncrypter | null)[]) => {
  const backups: BackupManifest[] = []
  let chain: BackupChainLink = { id: 'chain', sequence: 0, parent: null }
  for (const sealer of sealers) {
    const name = `${chain.parent ? 'incremental' : 'full'}_backup_20261123_031500${String(chain.sequence).padStart(3, '0')}`
    const { sidecar } = await writeSampleArchive({
      store,
      name,
      chain,
      sealer,
      batch,
      start: 20n * BigInt(chain.sequence),
    })
    backups.push(sidecar)
    chain = { id: chain.id, sequence: chain.sequence + 1, parent: { name, sha256: sidecar.manifest.sha256 } }
  }
  return backups
}

const open = (store: BackupStoreReader, backups: readonly BackupManifest[], keyring: ArchiveKeyring | null = null) => {
  const last = backups.at(-1)!.name
  return openBackupChain(store, last, keyring, NO_ABORT, {
    last,
    known: backups.map(({ name }) => name),
    listed: indexUndamaged({ backups, damaged: [] }),
    findParent: ({ chain }) => chain.parent?.name,
  })
}

const countRequests = (store: MemoryStore) => {
  const names: string[] = []
  const counting: BackupStoreReader = {
    ...store,
    head: (name, ...rest) => store.head(name, ...rest).finally(() => names.push(name)),
    read: (name, ...rest) => store.read(name, ...rest).finally(() => names.push(name)),
  }
  return { counting, names }
}

const store = createMemoryStore()
let backups: BackupManifest[]

beforeAll(async () => {
  backups = await writeChain(store, Array(ARCHIVES).fill(null))
}, 120_000)

it('opens each archive with one request', async () => {
  const { counting, names } = countRequests(store)
  const chain = await open(counting, backups)
  expect(chain.map(({ manifest }) => manifest.name)).toEqual(backups.map(({ name }) => name))
  expect(names.toSorted()).toEqual(backups.map(({ name }) => `${name}.tar.gz`))
})

it.each([0, 4321])('feeds every record once and in order, from record %i on', async (first) => {
  const chain = await open(store, backups)
  const feed = openPartitionFeed(listStoredPartitions(chain, ['orders'])[1]!, first, null)
  const values: string[] = []
  while (await feed.load(NO_ABORT))
    for (const one of walkBatches(feed.take().batch))
      for (const { value } of decodeRecords(one)) values.push(String(value))
  expect(values).toEqual(Array.from({ length: 20 * ARCHIVES - first }, (_, at) => `value ${first + at}`))
  expect((await chain[7]!.metadata(NO_ABORT)).groups.map(({ group }) => group)).toEqual(['billing'])
})

const flipManifestByte = (bytes: Buffer, { manifest }: BackupManifest): Buffer =>
  Buffer.from(bytes.map((byte, at) => (at === manifest.offset + 100 ? ~byte : byte)))

it.each([
  ['is missing', () => undefined, 'it is missing'],
  ['is cut off', (bytes: Buffer) => bytes.subarray(0, 500), 'it has 500 bytes'],
  ['has a damaged manifest', flipManifestByte, 'backup-manifest.json'],
])('names a listed archive that %s, and opens few older ones', async (_, change, text) => {
  const [copy, backup] = [createMemoryStore(), backups[200]!]
  for (const [name, bytes] of store.objects) {
    const changed = name === `${backup.name}.tar.gz` ? change(bytes, backup) : bytes
    if (changed !== undefined) copy.objects.set(name, changed)
  }
  const { counting, names } = countRequests(copy)
  await expect(open(counting, backups)).rejects.toMatchObject({
    code: 'archive-corrupt',
    message: expect.stringMatching(`${backup.name}.*${text}`),
  })
  expect(names).not.toContain(`${backups[0]!.name}.tar.gz`)
})

it('tries each set of keys once, and names the first archive that no key opens', async () => {
  const [own, lost] = [await age.generateX25519Identity(), await age.generateX25519Identity()]
  const encryptFor = async (identity: string) =>
    (await createArchiveEncrypter({ recipients: [await age.identityToRecipient(identity)], passphrase: null }))!
  const [ours, theirs] = [await encryptFor(own), await encryptFor(lost)]
  const encrypted = createMemoryStore()
  const listed = await writeChain(encrypted, [ours, ours, ours, theirs, theirs, ours])
  const { counting, names } = countRequests(encrypted)
  const chain = await open(counting, listed, await createArchiveKeyring({ identities: [own], passphrases: [] }))

  names.length = 0
  await tryKeys(chain.slice(0, 3), NO_ABORT)
  expect(names).toEqual([`${listed[0]!.name}.tar.gz`])
  await expect(tryKeys(chain, NO_ABORT)).rejects.toMatchObject({
    code: 'wrong-key',
    message: expect.stringContaining(listed[3]!.name),
  })
})
