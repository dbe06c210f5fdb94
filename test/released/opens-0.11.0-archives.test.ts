// Backups in the format kdr-archive/3, of a real broker. Never regenerate them. The key and the passphrase protect only
// these samples. The topic has three partitions, and got the records 1 to 12, three before each backup.
//
// - mixed: 0.10.0 made the full backup and the first incremental one, and 0.11.0 two more. All have the key.
// - passphrase: a full backup of all 12 records.
// - plain: a full backup with a second topic, and an incremental one after the first was recreated with 1 to 3.
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, expect, it } from 'vitest'
import { createArchiveEncrypter, createArchiveKeyring, parseAgeIdentities } from '../../src/backup/format/encryption.ts'
import { mayHaveRestarts } from '../../src/backup/format/manifest.ts'
import { openVerifiedChain } from '../../src/backup/read/chain.ts'
import { listStoredPartitions, readStoredSegment } from '../../src/backup/read/stored-partitions.ts'
import { walkBatches } from '../../src/model/batches/batch.ts'
import { decodeRecords } from '../../src/model/batches/records.ts'
import { resolveBackupName } from '../../src/operations/backup-names.ts'
import { days } from '../../src/units.ts'
import { createMemoryStore } from '../helpers/memory-store.ts'
import { NO_ABORT } from '../helpers/no-abort.ts'
import { ProtectedStore } from '../helpers/protected-store.ts'
import { unpackReleasedSamples } from './release-samples.ts'
import { fillStore } from './samples.suite.ts'

const { folder, remove } = unpackReleasedSamples('0.11.0-new-formats')
afterAll(remove)

const identities = parseAgeIdentities(readFileSync(join(folder, 'identity.txt'), 'utf8'))
const keyring = await createArchiveKeyring({ identities, passphrases: ['sample passphrase'] })
const openSample = (name: string) => new ProtectedStore(fillStore(createMemoryStore(), join(folder, name)))
const listOrders = (length: number) => Array.from({ length }, (_, at) => `k${at + 1}:order-${at + 1}`).sort()

/** Verifies the chain of the latest backup, and reads its records and the offsets of its group. */
const readLatest = async ({ store }: ProtectedStore) => {
  const name = await resolveBackupName(store, 'latest', NO_ABORT)
  const chain = await openVerifiedChain(store, name, keyring, () => {}, NO_ABORT)
  const records: string[] = []
  for (const stored of listStoredPartitions(chain, ['orders']).flatMap(({ segments }) => segments))
    for (const batch of walkBatches((await readStoredSegment(stored, NO_ABORT)).bytes))
      records.push(...decodeRecords(batch).map(({ key, value }) => `${key}:${value}`))
  const { groups } = await chain.at(-1)!.metadata(NO_ABORT)
  return {
    versions: chain.map(({ manifest }) => Number(manifest.format.at(-1))),
    records: records.sort(),
    offsets: groups.flatMap(({ offsets }) => offsets.map(({ offset }) => offset)),
  }
}

const ALL_TWELVE = { records: listOrders(12), offsets: ['1', '1', '1'] }

it.each([
  ['mixed', { versions: [1, 1, 3, 3], ...ALL_TWELVE }],
  ['passphrase', { versions: [3], ...ALL_TWELVE }],
  ['plain', { versions: [3, 3], records: listOrders(3), offsets: [] }],
])('verifies and reads the chain of %s', async (name, expected) => {
  expect(await readLatest(openSample(name))).toEqual(expected)
})

it('sees in the manifest file which backup restarts a topic', async () => {
  expect((await openSample('plain').list()).map(mayHaveRestarts)).toEqual([false, true])
})

it.each([
  ['with', keyring],
  ['without', null],
])('merges backups of both formats %s the private key', async (_, keys) => {
  const world = openSample('mixed')
  const [full] = await world.list()
  const { manifest } = (await openVerifiedChain(world.store, full!.name, keyring, () => {}, NO_ABORT))[0]!
  world.cluster.clusterId = manifest.cluster_id
  world.now = Date.parse(manifest.backup_date) + days(3)
  const encryption = await createArchiveEncrypter({ recipients: manifest.encryption!.recipients, passphrase: null })
  await world.merge({ encryption, keyring: keys })
  expect(await readLatest(world)).toEqual({ versions: [1, 3], ...ALL_TWELVE })
})
