// Makes a container of Azure Blob Storage usable as a backup store. kdr need not clean up unfinished uploads, because
// Azure discards their blocks after a week.
import type { Readable } from 'node:stream'
import type { BlobItem, ContainerListBlobHierarchySegmentResponse } from '@azure/storage-blob'
import { omitUndefined } from '../../collections.ts'
import { KdrError, onCode } from '../../errors.ts'
import { shellQuote } from '../../model/escaping.ts'
import type { BackupStore, StoredObject, StoreSoftDelete } from '../../ports/backup-store.ts'
import { days, formatInstant } from '../../units.ts'
import { type Bucket, type PartUpload, toModifiedTime } from '../stores/bucket.ts'
import { openBucketStore } from '../stores/open-bucket.ts'
import { type AzureConnection, type AzureStoreOptions, connectToAzure } from './client.ts'

/**
 * The metadata key of a blob's mark: a random id by which kdr recognises its own upload after a lost response. Azure
 * requires the key to be a valid C# identifier.
 */
const MARK_KEY = 'kdrput'

/** The rules belong to the storage account. Only Azure Resource Manager shows them, to which kdr has no login. */
const unreadableRulesError = (): KdrError =>
  new KdrError(
    'kdr cannot read the lifecycle rules of an Azure storage account; ' +
      'az storage account management-policy show prints them',
    { code: 'store-denied' },
  )

interface BlobFacts {
  readonly contentLength?: number
  readonly lastModified?: Date
  readonly accessTier?: string
  readonly archiveStatus?: string
}

const toAzureStoredObject = (name: string, facts: BlobFacts): StoredObject => ({
  name,
  bytes: facts.contentLength ?? 0,
  modified: toModifiedTime(facts.lastModified),
  ...(facts.accessTier === 'Archive' && {
    archived: { storageClass: facts.accessTier, isThawing: Boolean(facts.archiveStatus) },
  }),
})

const buildWriteOptions = ({ options }: AzureConnection, mark: string | null, abortSignal: AbortSignal) => ({
  abortSignal,
  conditions: { ifNoneMatch: '*' },
  ...(mark !== null && omitUndefined({ metadata: { [MARK_KEY]: mark }, tier: options.accessTier })),
})

async function* listBlobs(
  { container, root, send }: AzureConnection,
  prefix: string,
  {
    maxPageSize = 5000,
    ...include
  }: { includeVersions?: true; includeDeleted?: true; startFrom?: string; maxPageSize?: number | undefined },
  abortSignal: AbortSignal,
): AsyncGenerator<BlobItem> {
  const query = { prefix: `${root}${prefix}`, ...include, abortSignal }
  for (let nextPage = {}; ;) {
    const readPage = async (): Promise<ContainerListBlobHierarchySegmentResponse> =>
      (
        await container()
          .listBlobsByHierarchy('/', query)
          .byPage({ maxPageSize, ...nextPage })
          .next()
      ).value
    const { segment, continuationToken } = await send('list', abortSignal, readPage)
    for (const item of segment.blobItems) yield { ...item, name: item.name.slice(root.length) }
    if (!continuationToken) return
    nextPage = { continuationToken }
  }
}

/**
 * Begins an upload in blocks. Each block id contains the upload's mark, so that the blocks of two uploads to one name
 * cannot mix.
 */
const openBlockUpload = (azure: AzureConnection, name: string, mark: string): PartUpload => {
  const action = `write ${name}`
  const ids: string[] = []
  return {
    sendPart: async (number, body, abortSignal) => {
      // Azure requires that all block ids of a blob have the same length.
      const id = btoa(`${mark}-${String(number).padStart(5, '0')}`)
      ids[number - 1] = id
      await azure.send(action, abortSignal, () => azure.blob(name).stageBlock(id, body, body.length, { abortSignal }))
    },
    complete: async (_, signal) => {
      await azure.send(action, signal, () =>
        azure.blob(name).commitBlockList(ids, buildWriteOptions(azure, mark, signal)),
      )
    },
    // There is nothing to do, because Azure discards the blocks by itself.
    abandon: async () => {},
  }
}

const openAzureSoftDelete = (azure: AzureConnection): StoreSoftDelete => ({
  async *list(prefix, signal) {
    for await (const item of listBlobs(azure, prefix, { includeDeleted: true, includeVersions: true }, signal)) {
      if (!item.deleted) continue
      const { name, properties, versionId: version = '' } = item
      // kdr needs the time at which the blob stopped being current. For an old version, that may be long before
      // `deletedOn`.
      const deleted = version === '' ? toModifiedTime(properties.deletedOn) : 'unknown'
      const expires = azure.now() + days(properties.remainingRetentionDays ?? 0)
      yield { ...toAzureStoredObject(name, properties), version, deleted, expires }
    }
  },
  formatUndeleteCommand: (since) => {
    const container = `--account-name ${azure.account || 'ACCOUNT'} -c ${azure.options.bucket}`
    const filter = `deleted && contains(name,'_backup_') && properties.deletedTime>='${formatInstant(since).slice(0, 19)}'`
    return (
      `az storage blob list ${container} --prefix ${shellQuote(azure.root)} --include dv --num-results '*' ` +
      `--query "[?${filter}].name" -o tsv | xargs -I{} az storage blob undelete ${container} -n {}`
    )
  },
})

const toAzureBucket = (azure: AzureConnection): Bucket => {
  const { location, now, close, blob, send } = azure
  return {
    ...{ location, now, close },
    softDelete: openAzureSoftDelete(azure),
    lacksDeletionTimes: true,
    listExpiryRules: () => Promise.reject(unreadableRulesError()),
    async *list(prefix, signal, { pageSize: maxPageSize, after } = {}) {
      const query = { maxPageSize, ...(after && { startFrom: `${azure.root}${after}` }) }
      for await (const { name, properties } of listBlobs(azure, prefix, query, signal))
        yield toAzureStoredObject(name, properties)
    },
    async *listVersions(prefix, signal) {
      for await (const item of listBlobs(azure, prefix, { includeVersions: true }, signal)) {
        const { name, properties, versionId: version = '', isCurrentVersion = version === '' } = item
        yield { ...toAzureStoredObject(name, properties), version, deleted: isCurrentVersion ? null : 'unknown' }
      }
    },
    head: (name, abortSignal) =>
      send(`look for ${name}`, abortSignal, () => blob(name).getProperties({ abortSignal })).then(
        (found) => ({ ...toAzureStoredObject(name, found), mark: found.metadata?.[MARK_KEY] }),
        onCode(null, 'no-such-object'),
      ),
    download: ({ name, version = '' }, { start, end }, abortSignal) => {
      const get = () =>
        blob(name)
          .withVersion(version)
          .download(start, end - start, { abortSignal, maxRetryRequests: 0 })
      return send(`read ${name}`, abortSignal, get).then(
        ({ readableStreamBody, contentRange, etag }) => ({
          body: readableStreamBody as Readable,
          contentRange,
          tag: etag,
        }),
        onCode(null, 'beyond-end'),
      )
    },
    create: async (name, body, mark, signal) => {
      const options = buildWriteOptions(azure, mark, signal)
      await send(`write ${name}`, signal, () => blob(name).upload(body, body.length, options))
    },
    beginUpload: async (name, mark) => openBlockUpload(azure, name, mark),
    remove: async (name, _, abortSignal) => {
      const deleting = send(`remove ${name}`, abortSignal, () => blob(name).delete({ abortSignal }))
      await deleting.catch(onCode(null, 'no-such-object'))
    },
  }
}

/** Opens a container as a backup store. Throws `bad-store` (exit 2) for wrong settings. */
export const openAzureStore = (options: AzureStoreOptions): BackupStore =>
  openBucketStore(toAzureBucket(connectToAzure(options)), options)
