// An S3 bucket, or a prefix of it, as a backup store: lists objects, and removes objects (as far as the bucket allows
// it) and unfinished uploads. Credentials come only from the usual sources: environment, profile, web identity,
// container and instance roles.
import type { HeadObjectCommandOutput, ListMultipartUploadsCommandOutput, ListObjectsV2CommandOutput, MultipartUpload } from '@aws-sdk/client-s3'
import { omitUndefined } from '../../collections.ts'
import { KdrError } from '../../errors.ts'
import type { BackupStore, StoredObject } from '../../ports/backup-store.ts'
import { formatInstant, type Instant } from '../../units.ts'
import { requireObjectName } from '../stores/objects.ts'
import { getS3Status, S3Bucket, type S3Session, type S3StoreOptions, toS3StoreError } from './bucket.ts'
import { readS3Range, streamS3Range } from './download.ts'
import { createS3Locks } from './lock.ts'
import { MAX_S3_OBJECT_BYTES, uploadS3Object } from './upload.ts'

interface ObjectRetention {
  readonly until: Instant
  readonly why: string
}

/** Until when Object Lock protects the object; null where it does not, or where the principal may not see it. */
const parseObjectLock = ({ ObjectLockMode, ObjectLockRetainUntilDate, ObjectLockLegalHoldStatus }: HeadObjectCommandOutput): ObjectRetention | null => {
  if (ObjectLockLegalHoldStatus === 'ON') return { until: Number.POSITIVE_INFINITY, why: 'under legal hold' }
  const until = ObjectLockRetainUntilDate?.getTime() ?? 0
  return ObjectLockMode === undefined || until <= Date.now() ? null : { until, why: `kept until ${formatInstant(until)} (${ObjectLockMode.toLowerCase()})` }
}

/** Some servers leave the bucket's default retention out of HEAD. If kdr may not ask, the deletion itself shows it. */
const readRetention = async (bucket: S3Bucket, key: string, signal: AbortSignal): Promise<ObjectRetention | null> => {
  const what = { Bucket: bucket.options.bucket, Key: key }
  const answer = await bucket
    .raw(signal, ({ sdk, client }) => client.send(new sdk.GetObjectRetentionCommand(what), { abortSignal: signal }))
    .catch((error: unknown) => {
      signal.throwIfAborted()
      const status = getS3Status(error) ?? 0
      if ((status >= 400 && status < 500) || status === 501) return undefined
      throw toS3StoreError(error, bucket.location, `read the retention of ${key}`)
    })
  const until = answer?.Retention?.RetainUntilDate?.getTime() ?? 0
  return until <= Date.now() ? null : { until, why: `kept until ${formatInstant(until)} (${answer?.Retention?.Mode?.toLowerCase()})` }
}

const objectLockedError = ({ where }: S3Bucket, name: string, why: string, cause?: unknown): KdrError =>
  new KdrError(`${name} in ${where} cannot be removed: it is ${why} by Object Lock`, {
    code: 'object-locked',
    exit: 'refused',
    hint: 'prune it after that time',
    cause,
  })

/**
 * Checks for a lock first: a versioned bucket would hide a locked object behind a delete marker and report success. With `hide`, that is what the
 * caller wants; the locked version stays.
 */
const removeObject = async (bucket: S3Bucket, name: string, hide: boolean, signal: AbortSignal): Promise<void> => {
  const key = bucket.key(name)
  const head = await bucket.head(key, `remove ${name}`, signal)
  if (head === null) return
  if (!hide) {
    const retention = parseObjectLock(head) ?? (head.VersionId === undefined || head.VersionId === 'null' ? null : await readRetention(bucket, key, signal))
    if (retention !== null) throw objectLockedError(bucket, name, retention.why)
  }
  await bucket.run(`remove ${name}`, signal, async ({ sdk, client }) => {
    try {
      await client.send(new sdk.DeleteObjectCommand({ Bucket: bucket.options.bucket, Key: key }), { abortSignal: signal })
    } catch (error) {
      const retention = getS3Status(error) === 403 ? await readRetention(bucket, key, signal) : null
      throw retention === null ? error : objectLockedError(bucket, name, retention.why, error)
    }
  })
}

/** All unfinished uploads under the prefix. */
async function* listUnfinishedUploads(bucket: S3Bucket, signal: AbortSignal): AsyncGenerator<MultipartUpload> {
  let from: { readonly KeyMarker?: string; readonly UploadIdMarker?: string } | null = {}
  while (from !== null) {
    const what = { Bucket: bucket.options.bucket, Prefix: bucket.under(''), ...from }
    const page: ListMultipartUploadsCommandOutput = await bucket.run('list unfinished uploads', signal, ({ sdk, slowClient }) =>
      slowClient.send(new sdk.ListMultipartUploadsCommand(what), { abortSignal: signal }),
    )
    yield* page.Uploads ?? []
    const { IsTruncated, NextKeyMarker, NextUploadIdMarker } = page
    const more: boolean = IsTruncated === true && NextKeyMarker !== undefined
    from = more ? { KeyMarker: NextKeyMarker ?? '', ...(NextUploadIdMarker ? { UploadIdMarker: NextUploadIdMarker } : {}) } : null
  }
}

/** When the upload last received a part: an upload that runs for many hours is old, but not abandoned. */
const readLastPartTime = async (
  { sdk, client }: S3Session,
  what: { Bucket: string; Key: string; UploadId: string },
  abortSignal: AbortSignal,
): Promise<Instant> => {
  let newest = 0
  let from: string | undefined
  do {
    const page = await client.send(new sdk.ListPartsCommand({ ...what, ...omitUndefined({ PartNumberMarker: from }) }), { abortSignal })
    for (const { LastModified } of page.Parts ?? []) newest = Math.max(newest, LastModified?.getTime() ?? 0)
    from = page.IsTruncated === true ? page.NextPartNumberMarker : undefined
  } while (from !== undefined)
  return newest
}

/** A bucket may be shared: uploads with other names, and those in folders of this store, belong to others. */
const isOwnUpload = (name: string | null, ours: RegExp): boolean => name !== null && !name.includes('/') && ours.test(name)

const abortStaleUploads = async (
  bucket: S3Bucket,
  { olderThan, ours }: { readonly olderThan: Instant; readonly ours: RegExp },
  signal: AbortSignal,
): Promise<number> => {
  let cleared = 0
  for await (const { Key, UploadId, Initiated } of listUnfinishedUploads(bucket, signal)) {
    if (Key === undefined || UploadId === undefined || !isOwnUpload(bucket.nameOf(Key), ours) || (Initiated?.getTime() ?? olderThan) >= olderThan) continue
    const what = { Bucket: bucket.options.bucket, Key, UploadId }
    cleared += await bucket.run(`clear an unfinished upload of ${Key}`, signal, async (session) => {
      try {
        if ((await readLastPartTime(session, what, signal)) >= olderThan) return 0
        await session.client.send(new session.sdk.AbortMultipartUploadCommand(what), { abortSignal: signal })
        return 1
      } catch (error) {
        // Another client has finished or removed it meanwhile.
        if (error instanceof Error && error.name === 'NoSuchUpload') return 0
        throw error
      }
    })
  }
  return cleared
}

/** An unknown time counts as now: kdr may remove old objects. */
const toModifiedTime = (at: Date | undefined): Instant => at?.getTime() ?? Date.now()

async function* listObjects(bucket: S3Bucket, prefix: string, signal: AbortSignal): AsyncGenerator<StoredObject> {
  const inside = prefix.slice(0, prefix.lastIndexOf('/') + 1)
  if (inside !== '') requireObjectName(inside.slice(0, -1))
  let from: string | undefined
  do {
    const what = { Bucket: bucket.options.bucket, Prefix: bucket.under(prefix), Delimiter: '/', ...omitUndefined({ ContinuationToken: from }) }
    const page: ListObjectsV2CommandOutput = await bucket.run('list', signal, ({ sdk, client }) =>
      client.send(new sdk.ListObjectsV2Command(what), { abortSignal: signal }),
    )
    for (const { Key = '', Size = 0, LastModified } of page.Contents ?? []) {
      const name = bucket.nameOf(Key)
      if (name !== null) yield { name, bytes: Size, modified: toModifiedTime(LastModified) }
    }
    from = page.IsTruncated === true ? page.NextContinuationToken : undefined
    // With half a listing, complete backups would look unfinished.
    if (page.IsTruncated === true && from === undefined)
      throw new KdrError(`${bucket.location.server} sent only part of the list of ${bucket.where}, without a token for the rest`, { code: 'store-failed' })
  } while (from !== undefined)
}

/** Sends no request until a method is called. */
export const openS3Store = (options: S3StoreOptions): BackupStore => {
  const bucket = new S3Bucket(options)
  const locks = createS3Locks(bucket)
  return {
    location: bucket.where,
    partLimit: MAX_S3_OBJECT_BYTES,
    list: ({ prefix = '' }, signal) => listObjects(bucket, prefix, signal),
    head: async (name, signal) => {
      const head = await bucket.head(bucket.key(name), `look for ${name}`, signal)
      return head === null ? null : { name, bytes: head.ContentLength ?? 0, modified: toModifiedTime(head.LastModified) }
    },
    read: async (name, range, signal, into) => readS3Range(bucket, name, range, into, signal),
    stream: (name, range, signal) => streamS3Range(bucket, name, range, signal),
    close: () => bucket.close(),
    put: async (name, source, signal) => uploadS3Object(bucket, name, source, locks.check, signal),
    remove: async (names, signal, { hide } = { hide: false }) => {
      for (const name of names) {
        locks.check()
        await removeObject(bucket, name, hide, signal)
      }
    },
    removeUnfinished: (what, signal) => abortStaleUploads(bucket, what, signal),
    lock: (key, holder, signal) => locks.take(key, holder, signal),
  }
}
