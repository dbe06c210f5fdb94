// A backup holds the objects from which an operator builds the cluster, and no file of the store shows their secrets.
import { identityToRecipient } from 'age-encryption'
import { expect, it } from 'vitest'
import { createBackup } from '../../../../src/backup/create/create-backup.ts'
import type { CreateBackupOptions } from '../../../../src/backup/create/options.ts'
import { createArchiveEncrypter, createArchiveKeyring } from '../../../../src/backup/format/encryption.ts'
import { openArchive } from '../../../../src/backup/read/read-archive.ts'
import { verifyArchiveFiles } from '../../../../src/backup/read/verify-file.ts'
import { planShardedBackup } from '../../../../src/backup/shards/plan-shards.ts'
import { backUpShard } from '../../../../src/backup/shards/read-shard.ts'
import { sealBackup } from '../../../../src/backup/shards/seal.ts'
import { listStoredObjects, readWholeObject } from '../../../../src/backup/store/small-objects.ts'
import type { SavedDeployment } from '../../../../src/model/rebuild.ts'
import { generateX25519Key } from '../../../helpers/age-key.ts'
import { createMemoryStore } from '../../../helpers/memory-store.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'
import { openSourceCluster } from '../../../simulated/restore-setup.ts'

const SAVED: SavedDeployment = {
  objects: [
    { kind: 'Kafka', name: 'main', manifest: { status: { clusterId: 'abc' } } },
    { kind: 'Secret', name: 'main-cluster-ca', manifest: { data: { 'ca.key': 'key-of-the-ca' } } },
  ],
  lacks: ['ConfigMap metrics'],
}
const SUMMARY = { objects: { Kafka: 1, Secret: 1 }, lacks: ['ConfigMap metrics'] }
const ignore = () => {}

const prepare = async (saved: SavedDeployment | null, encrypted = true) => {
  const {
    ports: { backup, kafka },
    clock,
  } = await openSourceCluster()
  const identity = await generateX25519Key()
  const recipients = [await identityToRecipient(identity)]
  const options: CreateBackupOptions = {
    type: 'auto',
    topics: [],
    schemasTopic: '_schemas',
    compression: 'none',
    encryption: encrypted ? await createArchiveEncrypter({ recipients, passphrase: null }) : null,
    bytesPerSecond: null,
    rack: null,
    parallel: 2,
    kdrVersion: '0',
    holder: 'test',
  }
  const store = createMemoryStore()
  const keyring = await createArchiveKeyring({ identities: [identity], passphrases: [] })
  return {
    options,
    keyring,
    ports: { backup, kafka, schemas: async () => null, deployment: async () => saved, store, clock },
    read: async (name: string) =>
      (await (await openArchive(store, name, keyring, NO_ABORT)).metadata(NO_ABORT)).deployment,
  }
}

it('stores the Kubernetes resources in full and incremental backups, and shows only their counts in the result', async () => {
  const { options, ports, read } = await prepare(SAVED)
  for (const type of ['full', 'incremental']) {
    const result = await createBackup(options, ports, ignore, NO_ABORT)
    expect([result.type, result.status, result.deployment]).toEqual([type, 'complete', SUMMARY])
    expect(await read(result.name)).toEqual(SAVED)
  }
})

it('stores no Kubernetes resources for a cluster that no operator manages', async () => {
  const { options, ports, read } = await prepare(null)
  const result = await createBackup(options, ports, ignore, NO_ABORT)
  expect(result).not.toHaveProperty('deployment')
  expect(await read(result.name)).toBeUndefined()
})

it.each([true, false])(
  'a sharded backup stores the Kubernetes resources, and its plan file has their secrets in plain text only if encryption is off (encrypted: %s)',
  async (encrypted) => {
    const { options, ports, keyring, read } = await prepare(SAVED, encrypted)
    const { store } = ports
    const name = await planShardedBackup(options, ports, { of: 2, lockTimeout: 0 }, ignore, NO_ABORT)
    const files = await listStoredObjects(store, '', NO_ABORT)
    const text = (await Promise.all(files.map((file) => readWholeObject(store, file, NO_ABORT)))).join('\n')
    const decoded = Buffer.from(/"entry":"([^"]+)"/.exec(text)?.[1] ?? '', 'base64')
    expect(`${text}${decoded}`.includes('key-of-the-ca')).toBe(!encrypted)
    for (const shard of [1, 2]) await backUpShard(options, ports, { name, shard }, ignore, NO_ABORT)
    expect((await sealBackup(options, ports, name, NO_ABORT)).deployment).toEqual(SUMMARY)
    expect(await read(name)).toEqual(SAVED)
    expect(await verifyArchiveFiles(store, name, keyring, ignore, NO_ABORT)).toEqual([])
  },
)
