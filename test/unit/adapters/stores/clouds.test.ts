// What the emulators of Azure and Google lack, from servers that answer as the services document it: soft delete,
// versions on Azure, and the reasons of a failed login.
import { createServer } from 'node:http'
import { afterEach, describe, expect, it, vi } from 'vitest'
import { openAzureStore } from '../../../../src/adapters/azure/open-azure.ts'
import { openGcsStore } from '../../../../src/adapters/gcs/open-gcs.ts'
import type { BackupRemoval } from '../../../../src/backup/prune/inventory.ts'
import { removeReplacedArchives } from '../../../../src/backup/prune/remove.ts'
import { findDeletedBackups } from '../../../../src/backup/read/deleted-backups.ts'
import { listStoredNames } from '../../../../src/backup/store/small-objects.ts'
import { listenDuringTest } from '../../../helpers/local-server.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'

const [OLD, NEW] = ['full_backup_20261121_031500', 'full_backup_20261123_031500']
const [WRITTEN, DELETED, NOW] = ['2026-11-21T03:15:00Z', '2026-11-22T12:00:00Z', '2026-11-23T09:00:00Z']
afterEach(() => void vi.unstubAllEnvs())

type Handler = (url: URL, method: string) => readonly [status: number, body?: string]

const serve = async (type: string, handle: Handler): Promise<string> => {
  const server = createServer(({ url = '', method = '' }, response) => {
    const [status, body] = handle(new URL(url, 'http://store'), method)
    response.writeHead(status, { 'content-type': type, date: new Date(NOW).toUTCString() }).end(body)
  })
  return `http://127.0.0.1:${await listenDuringTest(server)}`
}

describe('a backup store in Azure Blob Storage', () => {
  const open = async (handle: Handler, account = 'acme', sas = 'sig=right') => {
    const text = `BlobEndpoint=https://acme.blob.invalid;SharedAccessSignature=${sas}`
    vi.stubEnv('AZURE_STORAGE_CONNECTION_STRING', text)
      .stubEnv('AZURE_STORAGE_KEY', '')
      .stubEnv('AZURE_STORAGE_SAS_TOKEN', '')
    return openAzureStore({ bucket: 'backups', account, endpoint: `${await serve('application/xml', handle)}/acme` })
  }
  const blob = (name: string, written: string, state: string, more = '') =>
    `<Blob><Name>${name}</Name>${state}<Properties><Last-Modified>${written}</Last-Modified>${more}</Properties></Blob>`
  const container =
    (blobs: string[]): Handler =>
    ({ pathname, searchParams: query }, method) => {
      if (query.get('sig') !== 'right') return [403]
      const name = decodeURIComponent(pathname).replace('/acme/backups/', '')
      if (method === 'PUT') blobs.push(blob(name, NOW, '<VersionId>3</VersionId>'))
      if (method !== 'GET') return [{ PUT: 201, DELETE: 202 }[method] ?? 404]
      const rows = blobs
        .filter((each) => each.includes(`<Name>${query.get('prefix') ?? ''}`))
        .filter((each) => !each.includes('<Deleted>') || query.get('include')?.includes('deleted'))
      return [200, `<EnumerationResults><Blobs>${rows.join('')}</Blobs><NextMarker/></EnumerationResults>`]
    }

  it('sends the credentials of a connection string to the configured endpoint, but only for the same account', async () => {
    expect(await listStoredNames(await open(container([blob('a', NOW, '')])), '', NO_ABORT)).toEqual(['a'])
    await expect(open(container([]), 'other')).rejects.toMatchObject({ code: 'bad-store' })
  })

  it('says that a SAS token has expired', async () => {
    const store = await open(container([]), 'acme', 'se=2020-01-01T00%3A00%3A00Z&sig=old')
    await expect(listStoredNames(store, '', NO_ABORT)).rejects.toThrow('the SAS token expired at 2020-01-01')
  })

  it('reports soft-deleted backups with the last full day on which they can be restored', async () => {
    const retention = `<DeletedTime>${DELETED}</DeletedTime><RemainingRetentionDays>6</RemainingRetentionDays>`
    const store = await open(container([blob(`${OLD}.manifest.json`, WRITTEN, '<Deleted>true</Deleted>', retention)]))
    expect((await findDeletedBackups(store, NO_ABORT))?.undelete).toEqual({
      lastDay: '2026-11-28',
      command: expect.stringContaining('az storage blob undelete --account-name acme -c backups'),
    })
  })

  it('reports a deleted backup even if a newer backup exists, unless kdr itself deleted it', async () => {
    const file = `${OLD}.manifest.json`
    const store = await open(
      container([blob(file, WRITTEN, '<VersionId>1</VersionId>'), blob(`${NEW}.manifest.json`, NOW, '')]),
    )
    expect(await findDeletedBackups(store, NO_ABORT)).toEqual({
      full: OLD,
      newest: OLD,
      asOf: Date.parse(WRITTEN),
      count: 1,
    })
    const objects: readonly string[] = [file, `${OLD}.tar.gz`]
    await removeReplacedArchives(store, [{ name: OLD, objects, parts: 1 } as BackupRemoval], NO_ABORT)
    expect(await findDeletedBackups(store, NO_ABORT)).toBeNull()
  })
})

describe('a backup store in Google Cloud Storage', () => {
  const find = async (softDeleted: ReturnType<Handler>) => {
    const handle: Handler = ({ searchParams: query }) =>
      query.has('softDeleted') && query.get('prefix') === 'full_backup_' ? softDeleted : [200, '{}']
    vi.stubEnv('STORAGE_EMULATOR_HOST', await serve('application/json', handle))
    return findDeletedBackups(openGcsStore({ bucket: 'backups' }), NO_ABORT)
  }

  it('reports soft-deleted backups with the last full day on which they can be restored', async () => {
    const times = { timeCreated: WRITTEN, softDeleteTime: DELETED, hardDeleteTime: '2026-11-29T12:00:00Z' }
    const found = await find([200, JSON.stringify({ items: [{ name: `${OLD}.manifest.json`, ...times }] })])
    expect(found?.undelete).toEqual({
      lastDay: '2026-11-28',
      command: expect.stringMatching(
        /^gcloud storage restore 'gs:\/\/backups\/.* --deleted-after-time=2026-11-21T03:15/,
      ),
    })
  })

  it('finds no deleted backups in a bucket without soft delete', async () => {
    expect(await find([400, '{}'])).toBeNull()
  })
})
