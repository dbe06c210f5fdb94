// Makes a bucket of Google Cloud Storage usable as a backup store. Objects of every storage class can be read without
// restoring them first. kdr need not clean up unfinished uploads, because the service discards them after a week.
import { Readable } from 'node:stream'
import type { MethodOptions, storage_v1 } from '@googleapis/storage'
import { omitUndefined } from '../../collections.ts'
import { hasCode, KdrError, onCode } from '../../errors.ts'
import { crc32c } from '../../model/batches/batch.ts'
import { shellQuote } from '../../model/escaping.ts'
import { createSerialQueue } from '../../ports/async.ts'
import type { BackupStore, StoreSoftDelete } from '../../ports/backup-store.ts'
import { formatInstant, toInstantOrNull } from '../../units.ts'
import { type Bucket, type PartUpload, StoreOutageError, toModifiedTime } from '../stores/bucket.ts'
import { openBucketStore } from '../stores/open-bucket.ts'
import { UPLOAD_PART_BYTES } from '../stores/upload.ts'
import { connectToGcs, type GcsConnection, type GcsStoreOptions, getHeader } from './client.ts'

/** The metadata key of an object's mark: a random id by which kdr recognises its own upload after a lost response. */
const MARK_KEY = 'kdr-put'
const IF_ABSENT = { ifGenerationMatch: '0' }
/** The HTTP status "Resume Incomplete": the service has stored a part, and expects more. */
const PART_STORED_STATUS = 308

const formatChecksum = (crc: number): string => Buffer.from(crc.toString(16).padStart(8, '0'), 'hex').toString('base64')

const toGcsStoredObject = ({ root }: GcsConnection, { name, size, timeCreated }: storage_v1.Schema$Object) => ({
  name: (name ?? '').slice(root.length),
  bytes: Number(size ?? 0),
  modified: toModifiedTime(timeCreated),
})

const describeNewGcsObject = (
  { root, options: { storageClass } }: GcsConnection,
  name: string,
  mark: string | null,
) => ({
  name: `${root}${name}`,
  contentType: 'application/octet-stream',
  // An object without a mark is a short-lived lock. It gets STANDARD, because the bucket's default may be a colder
  // class, which charges for at least 30 days.
  ...(mark === null ? { storageClass: 'STANDARD' } : omitUndefined({ metadata: { [MARK_KEY]: mark }, storageClass })),
})

async function* listItems(
  { options: { bucket }, root, objects, send }: GcsConnection,
  prefix: string,
  extraQuery: storage_v1.Params$Resource$Objects$List,
  signal: AbortSignal,
): AsyncGenerator<storage_v1.Schema$Object> {
  const fields = 'nextPageToken,items(name,size,generation,timeCreated,timeDeleted,softDeleteTime,hardDeleteTime)'
  for (let nextPage = {}; ;) {
    const query = { bucket, prefix: `${root}${prefix}`, delimiter: '/', fields, ...extraQuery, ...nextPage }
    const { data } = await send('list', signal, (settings) => objects.list(query, settings))
    yield* data.items ?? []
    if (!data.nextPageToken) return
    nextPage = { pageToken: data.nextPageToken }
  }
}

/**
 * Begins an upload in parts. The service takes the parts in order, and creates the object when it gets the last one,
 * which is shorter than the others.
 */
const beginResumableUpload = async (
  gcs: GcsConnection,
  name: string,
  mark: string,
  beginSignal: AbortSignal,
): Promise<PartUpload> => {
  const request = (buildRequest: () => MethodOptions, signal: AbortSignal, headers = {}) =>
    gcs.send(`write ${name}`, signal, (settings) => gcs.transport.request({ ...settings, ...buildRequest() }), headers)
  const failed = (what: string) => new KdrError(`${gcs.location.server} ${what} of ${name}`, { code: 'store-failed' })

  const data = describeNewGcsObject(gcs, name, mark)
  const params = { uploadType: 'resumable', name: data.name, ...IF_ABSENT }
  const startUrl = `${gcs.rootUrl}/upload/storage/v1/b/${gcs.options.bucket}/o`
  const session = getHeader(
    await request(() => ({ url: startUrl, method: 'POST', params, data }), beginSignal),
    'location',
  )
  if (session === undefined) throw failed('did not start the upload')
  // Behind a private endpoint or a port mapping, the server may name an address that kdr cannot reach.
  const url = session.replace(/^https?:\/\/[^/]+/, gcs.rootUrl)

  let [storedBytes, checksum] = [0, 0]
  let lastPart: Buffer = Buffer.alloc(0)
  let highestPartNumber = 0
  const unsent: Buffer[] = []
  const enqueue = createSerialQueue()

  // The body is sent as a stream. If it were a Buffer, the library would search it for secrets byte by byte after an
  // error.
  const put = (
    body: Buffer,
    headers: Readonly<Record<string, string>>,
    signal: AbortSignal,
    more: MethodOptions = {},
  ) =>
    request(() => ({ url, method: 'PUT', data: Readable.from(body), ...more }), signal, {
      ...headers,
      'content-length': `${body.length}`,
    })

  /** Sends one part. The service may keep only the beginning of it, so this sends the rest until all is stored. */
  const append = async (body: Buffer, signal: AbortSignal): Promise<void> => {
    const unfinished = {
      redirect: 'manual',
      validateStatus: (status: number) => status === PART_STORED_STATUS,
    } as const
    // `end` is the position in the object at which this part ends. An earlier attempt may have stored some of it.
    for (const end = storedBytes - (storedBytes % UPLOAD_PART_BYTES) + body.length; storedBytes < end;) {
      const range = { 'content-range': `bytes ${storedBytes}-${end - 1}/*` }
      // The index is negative, and so selects the last bytes of the part: those that are still missing.
      const answer = await put(body.subarray(storedBytes - end), range, signal, unfinished)
      const keptBytes = Number(getHeader(answer, 'range')?.split('-')[1]) + 1
      if (!(keptBytes > storedBytes)) throw failed('did not keep a part')
      storedBytes = keptBytes
    }
  }

  return {
    sendPart: (number, body, signal) => {
      // Take each part only once, although it is passed again after a failure. A short part is the last one, and waits
      // for `complete`, because it would create the object.
      if (number > highestPartNumber) {
        highestPartNumber = number
        checksum = crc32c(body, checksum)
        if (body.length < UPLOAD_PART_BYTES) lastPart = body
        else unsent.push(body)
      }
      // Send all parts up to this one in order, including an earlier part whose upload has failed.
      return enqueue(async () => {
        while (unsent[0] !== undefined && storedBytes < number * UPLOAD_PART_BYTES) {
          await append(unsent[0], signal)
          unsent.shift()
        }
      })
    },
    complete: async (bytes, signal) => {
      const range = `bytes ${lastPart.length === 0 ? '*' : `${storedBytes}-${bytes - 1}`}/${bytes}`
      await put(lastPart, { 'content-range': range, 'x-goog-hash': `crc32c=${formatChecksum(checksum)}` }, signal)
    },
    abandon: (signal) => request(() => ({ url, method: 'DELETE' }), signal),
  }
}

const openGcsSoftDelete = (gcs: GcsConnection): StoreSoftDelete => ({
  async *list(prefix, signal) {
    try {
      for await (const item of listItems(gcs, prefix, { softDeleted: true }, signal)) {
        const expires = toInstantOrNull(item.hardDeleteTime)
        const deleted = toModifiedTime(item.timeDeleted ?? item.softDeleteTime)
        if (expires !== null) yield { ...toGcsStoredObject(gcs, item), version: `${item.generation}`, deleted, expires }
      }
    } catch (error) {
      // A bucket without soft delete refuses the request.
      if (error instanceof StoreOutageError || !hasCode(error, 'store-failed', 'object-exists')) throw error
    }
  },
  formatUndeleteCommand: (since) =>
    `gcloud storage restore ${shellQuote(`${gcs.location.where}/**_backup_**`)} --async ` +
    `--deleted-after-time=${formatInstant(since)}`,
})

const toGcsBucket = (gcs: GcsConnection): Bucket => {
  const { options, location, now, close, objects, send } = gcs
  const { bucket } = options
  const addressOf = (name: string) => ({ bucket, object: `${gcs.root}${name}` })
  return {
    ...{ location, now, close },
    softDelete: openGcsSoftDelete(gcs),
    async *list(prefix, signal, { pageSize: maxResults, after } = {}) {
      const query = omitUndefined({ maxResults, startOffset: after ? `${gcs.root}${after}` : undefined })
      for await (const item of listItems(gcs, prefix, query, signal)) yield toGcsStoredObject(gcs, item)
    },
    async *listVersions(prefix, signal) {
      for await (const item of listItems(gcs, prefix, { versions: true }, signal))
        yield {
          ...toGcsStoredObject(gcs, item),
          version: `${item.generation}`,
          deleted: toInstantOrNull(item.timeDeleted),
        }
    },
    head: (name, signal) =>
      send(`look for ${name}`, signal, (settings) => objects.get(addressOf(name), settings)).then(
        ({ data }) => ({ ...toGcsStoredObject(gcs, data), mark: data.metadata?.[MARK_KEY] }),
        onCode(null, 'no-such-object'),
      ),
    download: ({ name, version }, { start, end }, signal) => {
      const query = { ...addressOf(name), alt: 'media', ...omitUndefined({ generation: version }) }
      const get = (settings: MethodOptions) => objects.get(query, { ...settings, responseType: 'stream' })
      return send(`read ${name}`, signal, get, { range: `bytes=${start}-${end - 1}` }).then(
        (answer) => ({
          body: answer.data,
          contentRange: getHeader(answer, 'content-range'),
          tag: getHeader(answer, 'x-goog-generation'),
        }),
        onCode(null, 'beyond-end'),
      )
    },
    create: async (name, body, mark, signal) => {
      const requestBody = { ...describeNewGcsObject(gcs, name, mark), crc32c: formatChecksum(crc32c(body)) }
      await send(`write ${name}`, signal, (settings) =>
        objects.insert({ bucket, ...IF_ABSENT, requestBody, media: { body: Readable.from(body) } }, settings),
      )
    },
    beginUpload: (name, mark, signal) => beginResumableUpload(gcs, name, mark, signal),
    remove: async (name, _, signal) => {
      const deleting = send(`remove ${name}`, signal, (settings) => objects.delete(addressOf(name), settings))
      await deleting.catch(onCode(null, 'no-such-object'))
    },
  }
}

/** Opens a bucket as a backup store. */
export const openGcsStore = (options: GcsStoreOptions): BackupStore =>
  openBucketStore(toGcsBucket(connectToGcs(options)), options)
