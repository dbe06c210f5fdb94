// An S3 bucket, or a prefix of it, as a backup store: lists objects, and removes objects (as far as the bucket allows
// it) and unfinished uploads. Credentials come only from the usual sources: environment, profile, web identity,
// container and instance roles.
import * as sdk from '@aws-sdk/client-s3'
import { omitUndefined } from '../../collections.ts'
import { KdrError } from '../../errors.ts'
import type { BackupStore, StoredObject } from '../../ports/backup-store.ts'
import { formatInstant, type Instant } from '../../units.ts'
import { lockAfterLeases, requirePrefixFolder, type UnfinishedWrites } from '../stores/objects.ts'
import { getS3Status, S3Bucket, type S3ObjectAddress, type S3StoreOptions } from './bucket.ts'
import { readS3Range, streamS3Range } from './download.ts'
import { createS3Locks } from './lock.ts'
import { MAX_S3_OBJECT_BYTES, uploadS3Object } from './upload.ts'

/** null: the time has passed. */
const describeRetention = (mode: string | undefined, date: Date | undefined): string | null => {
  const until = date?.getTime() ?? 0
  return until <= Date.now() ? null : `kept until ${formatInstant(until)} (${mode?.toLowerCase()})`
}

/** How Object Lock protects the object; null where it does not, or where the principal may not see it. */
const describeObjectLock = ({
  ObjectLockMode,
  ObjectLockRetainUntilDate,
  ObjectLockLegalHoldStatus,
}: sdk.HeadObjectCommandOutput): string | null => {
  if (ObjectLockLegalHoldStatus === 'ON') return 'under legal hold'
  return ObjectLockMode === undefined ? null : describeRetention(ObjectLockMode, ObjectLockRetainUntilDate)
}

/** Some servers leave the bucket's default retention out of HEAD. If kdr may not ask, the deletion itself shows it. */
const readRetention = async (
  bucket: S3Bucket,
  object: S3ObjectAddress,
  signal: AbortSignal,
): Promise<string | null> => {
  const answer = await bucket.send(new sdk.GetObjectRetentionCommand(object), signal).catch((error: unknown) => {
    const status = getS3Status(error)
    return (status >= 400 && status < 500) || status === 501
      ? null
      : bucket.onError(`read the retention of ${object.Key}`, signal)(error)
  })
  return describeRetention(answer?.Retention?.Mode, answer?.Retention?.RetainUntilDate)
}

const objectLockedError = ({ where }: S3Bucket, name: string, why: string, cause?: unknown): KdrError =>
  new KdrError(`${name} in ${where} cannot be removed: it is ${why} by Object Lock`, {
    code: 'object-locked',
    exit: 'refused',
    hint: 'prune it after that time',
    cause,
  })

/**
 * Checks for a lock first: a versioned bucket would hide a locked object behind a delete marker and report success.
 * With `hide`, that is what the caller wants; the locked version stays.
 */
const removeObject = async (bucket: S3Bucket, name: string, hide: boolean, signal: AbortSignal): Promise<void> => {
  const object = bucket.object(name)
  const head = await bucket.head(object, `remove ${name}`, signal)
  if (head === null) return
  if (!hide) {
    const why =
      describeObjectLock(head) ??
      (head.VersionId === undefined || head.VersionId === 'null' ? null : await readRetention(bucket, object, signal))
    if (why !== null) throw objectLockedError(bucket, name, why)
  }
  await bucket.send(new sdk.DeleteObjectCommand(object), signal).catch(async (error: unknown) => {
    const why = getS3Status(error) === 403 ? await readRetention(bucket, object, signal) : null
    bucket.onError(`remove ${name}`, signal)(why === null ? error : objectLockedError(bucket, name, why, error))
  })
}

/** All unfinished uploads under the prefix. */
async function* listUnfinishedUploads(bucket: S3Bucket, signal: AbortSignal): AsyncGenerator<sdk.MultipartUpload> {
  for (let from = {}; ; ) {
    const command = new sdk.ListMultipartUploadsCommand({
      Bucket: bucket.options.bucket,
      Prefix: bucket.under(''),
      ...from,
    })
    const page = await bucket.send(command, signal, 'slow').catch(bucket.onError('list unfinished uploads', signal))
    yield* page.Uploads ?? []
    if (page.IsTruncated !== true || page.NextKeyMarker === undefined) return
    from = omitUndefined({ KeyMarker: page.NextKeyMarker, UploadIdMarker: page.NextUploadIdMarker || undefined })
  }
}

/** When the upload last received a part: an upload that runs for many hours is old, but not abandoned. */
const readLastPartTime = async (
  bucket: S3Bucket,
  upload: sdk.ListPartsCommandInput,
  signal: AbortSignal,
): Promise<Instant> => {
  let newest = 0
  let from: string | undefined
  do {
    const page = await bucket.send(
      new sdk.ListPartsCommand({ ...upload, ...omitUndefined({ PartNumberMarker: from }) }),
      signal,
    )
    for (const { LastModified } of page.Parts ?? []) newest = Math.max(newest, LastModified?.getTime() ?? 0)
    from = page.IsTruncated === true ? page.NextPartNumberMarker : undefined
  } while (from !== undefined)
  return newest
}

/** A bucket may be shared: uploads with other names, and those in folders of this store, belong to other programs. */
const isOwnUpload = (name: string | null, ours: RegExp): boolean =>
  name !== null && !name.includes('/') && ours.test(name)

const abortStaleUploads = async (
  bucket: S3Bucket,
  { olderThan, ours }: UnfinishedWrites,
  signal: AbortSignal,
): Promise<number> => {
  let cleared = 0
  for await (const { Key, UploadId, Initiated } of listUnfinishedUploads(bucket, signal)) {
    if (
      Key === undefined ||
      UploadId === undefined ||
      !isOwnUpload(bucket.nameOf(Key), ours) ||
      (Initiated?.getTime() ?? olderThan) >= olderThan
    )
      continue
    const upload = { Bucket: bucket.options.bucket, Key, UploadId }
    try {
      if ((await readLastPartTime(bucket, upload, signal)) >= olderThan) continue
      await bucket.send(new sdk.AbortMultipartUploadCommand(upload), signal)
      cleared += 1
    } catch (error) {
      // Another client has finished or removed it meanwhile.
      if (!(error instanceof Error && error.name === 'NoSuchUpload'))
        bucket.onError(`clear an unfinished upload of ${Key}`, signal)(error)
    }
  }
  return cleared
}

/** An unknown time counts as now: kdr may remove old objects. */
const toModifiedTime = (at: Date | undefined): Instant => at?.getTime() ?? Date.now()

async function* listObjects(bucket: S3Bucket, prefix: string, signal: AbortSignal): AsyncGenerator<StoredObject> {
  requirePrefixFolder(prefix)
  let from: string | undefined
  do {
    const input = {
      Bucket: bucket.options.bucket,
      Prefix: bucket.under(prefix),
      Delimiter: '/',
      ...omitUndefined({ ContinuationToken: from }),
    }
    const page: sdk.ListObjectsV2CommandOutput = await bucket
      .send(new sdk.ListObjectsV2Command(input), signal)
      .catch(bucket.onError('list', signal))
    for (const { Key = '', Size = 0, LastModified } of page.Contents ?? []) {
      const name = bucket.nameOf(Key)
      if (name !== null) yield { name, bytes: Size, modified: toModifiedTime(LastModified) }
    }
    from = page.IsTruncated === true ? page.NextContinuationToken : undefined
    // With half a listing, complete backups would look unfinished.
    if (page.IsTruncated === true && from === undefined)
      throw new KdrError(
        `${bucket.location.server} sent only part of the list of ${bucket.where}, without a token for the rest`,
        { code: 'store-failed' },
      )
  } while (from !== undefined)
}

/** Sends no request until a method is called. */
export const openS3Store = (options: S3StoreOptions): BackupStore => {
  const bucket = new S3Bucket(options)
  const locks = createS3Locks(bucket)
  return {
    location: bucket.where,
    now: () => Date.now() + bucket.clockSkew,
    partLimit: MAX_S3_OBJECT_BYTES,
    list: ({ prefix = '' }, signal) => listObjects(bucket, prefix, signal),
    head: async (name, signal) => {
      const head = await bucket.head(bucket.object(name), `look for ${name}`, signal)
      return head === null
        ? null
        : { name, bytes: head.ContentLength ?? 0, modified: toModifiedTime(head.LastModified) }
    },
    read: (name, range, signal, into) => readS3Range(bucket, name, range, into, signal),
    stream: (name, range, signal) => streamS3Range(bucket, name, range, signal),
    close: () => bucket.close(),
    put: (name, source, signal) => uploadS3Object(bucket, name, source, locks.check, signal),
    remove: async (names, signal, { hide } = { hide: false }) => {
      for (const name of names) {
        await locks.check()
        await removeObject(bucket, name, hide, signal)
      }
    },
    removeUnfinished: (what, signal) => abortStaleUploads(bucket, what, signal),
    lock: (key, holder, signal) => lockAfterLeases(() => locks.take(key, holder, signal), signal),
    lease: (key, holder, length, signal) => locks.take(key, holder, signal, length),
  }
}
