// Backups that 0.3.0 encrypted with the age library's own cipher. Never regenerate them. The key and the passphrase
// protect only these samples. The topic has 4,000 records in one partition, which are two chunks, and 3 in the other.
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, expect, it } from 'vitest'
import { openDirectoryStore } from '../../src/adapters/directory/open-directory.ts'
import { createArchiveKeyring, parseAgeIdentities } from '../../src/backup/format/encryption.ts'
import { openArchive } from '../../src/backup/read/read-archive.ts'
import { listStoredPartitions, readStoredSegment } from '../../src/backup/read/stored-partitions.ts'
import { walkBatches } from '../../src/model/batches/batch.ts'
import { decodeRecords } from '../../src/model/batches/records.ts'
import { NO_ABORT } from '../helpers/no-abort.ts'
import { unpackReleasedSamples } from './release-samples.ts'

const { folder, remove } = unpackReleasedSamples('0.3.0-encrypted')
afterAll(remove)

const identities = parseAgeIdentities(readFileSync(join(folder, 'identity.txt'), 'utf8'))
const listOrders = (length: number) => Array.from({ length }, (_, at) => `k${at + 1}:order-${at + 1}`)

it.each([
  ['key', 'full_backup_20261229_062202', { identities, passphrases: [] }],
  ['passphrase', 'full_backup_20261229_062201', { identities: [], passphrases: ['sample passphrase'] }],
])('reads every record of a backup that an earlier release encrypted with a %s', async (kind, name, keys) => {
  const store = openDirectoryStore({ path: join(folder, kind) })
  const archive = await openArchive(store, name, await createArchiveKeyring(keys), NO_ABORT)
  expect(archive.backupManifest.encrypted).toBe(true)
  expect(JSON.stringify((await archive.metadata(NO_ABORT)).topics)).toContain('"orders"')
  const records: string[] = []
  for (const stored of listStoredPartitions([archive], ['orders']).flatMap(({ segments }) => segments))
    for (const batch of walkBatches((await readStoredSegment(stored, NO_ABORT)).bytes))
      records.push(...decodeRecords(batch).map(({ key, value }) => `${key}:${value}`))
  expect(records).toEqual([...listOrders(4000), ...listOrders(3)])
})
