// The contract of backup stores on Azurite, Microsoft's emulator of Azure Blob Storage. It keeps no versions.
import { inspect } from 'node:util'
import { ContainerSASPermissions } from '@azure/storage-blob'
import { afterAll, beforeAll, expect, it, vi } from 'vitest'
import type { AzureStoreOptions } from '../../src/adapters/azure/client.ts'
import { openAzureStore } from '../../src/adapters/azure/open-azure.ts'
import { findDeletedBackups, recordPrunedBackup } from '../../src/backup/read/deleted-backups.ts'
import { listStoredObjects } from '../../src/backup/store/small-objects.ts'
import { startAzurite } from '../lab/store-servers.ts'
import { listObjectNames, readObject, toSource } from './backup-store.contract.ts'
import { describeBucketContract } from './bucket.contract.ts'
import { captureErrorCode } from './subject.ts'

const signal = new AbortController().signal
let server: Awaited<ReturnType<typeof startAzurite>>
beforeAll(async () => {
  server = await startAzurite()
})
afterAll(() => server?.stop())

const open = (options: Partial<AzureStoreOptions>, endpoint = server.endpoint, key = server.key) => {
  const { account } = server
  vi.stubEnv('AZURE_STORAGE_KEY', key)
  return openAzureStore({ bucket: 'backups', ...options, account, endpoint: `${endpoint}/${account}` })
}

describeBucketContract('Azurite', { getEndpoint: () => server.endpoint, open, hasVersions: false })

it('reports the blobs that are in the Archive tier', async () => {
  const store = open({ prefix: 'tiers', accessTier: 'Cool' })
  for (const name of ['a', 'b']) await store.put(name, toSource('x'), signal)
  await server.container.getBlobClient('tiers/a').setAccessTier('Archive')
  expect((await server.container.getBlobClient('tiers/b').getProperties()).accessTier).toBe('Cool')
  const archived = { storageClass: 'Archive', isThawing: false }
  expect((await listStoredObjects(store, '', signal)).map((one) => one.archived)).toEqual([archived, undefined])
  expect(await store.head('a', signal)).toMatchObject({ archived })
  expect(await captureErrorCode(readObject(store, 'a'))).toBe('object-archived')
})

it('does not report a pruned backup in Azure as deleted, and leaves no marker object behind', async () => {
  const store = open({ prefix: 'deleted' })
  await recordPrunedBackup(store, 'full_backup_20261121_031500', signal)
  expect(await listObjectNames(store, 'pruned/')).toEqual([])
  expect(await findDeletedBackups(store, signal)).toBeNull()
})

it('reports access denied for a wrong account key', async () => {
  expect(await captureErrorCode(listObjectNames(open({}, server.endpoint, btoa('wrong'))))).toBe('store-denied')
})

it('works with a SAS token that may not delete, and keeps the token out of errors', async () => {
  const [permissions, expiresOn] = [ContainerSASPermissions.parse('rwl'), new Date(Date.now() + 600_000)]
  vi.stubEnv(
    'AZURE_STORAGE_SAS_TOKEN',
    new URL(await server.container.generateSasUrl({ permissions, expiresOn })).search,
  )
  const store = open({ prefix: 'token' }, server.endpoint, '')
  for (const name of ['a', 'b']) {
    const lock = await store.lock('chain', 'ann', signal)
    await store.put(name, toSource('x'), signal)
    await lock.release()
  }
  const error = await store.remove(['a'], signal).catch((refusal) => refusal)
  expect(error).toMatchObject({ code: 'store-denied' })
  expect(inspect(error, { depth: null })).not.toContain('sig=')
})
