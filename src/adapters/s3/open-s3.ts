// Makes an S3 bucket, or a prefix of it, usable as a backup store. Credentials come only from AWS's usual sources: the
// environment, a profile, a web identity, or the role of a container or an instance.
import * as sdk from '@aws-sdk/client-s3'
import { omitUndefined } from '../../collections.ts'
import { KdrError, onCode } from '../../errors.ts'
import type { BackupStore } from '../../ports/backup-store.ts'
import type { Instant } from '../../units.ts'
import { readAwsSettings } from '../aws/settings.ts'
import type { Bucket, PartUpload } from '../stores/bucket.ts'
import { isValidObjectName, objectExistsError, type UnfinishedWrites } from '../stores/objects.ts'
import { openBucketStore } from '../stores/open-bucket.ts'
import { buildSseParams, getS3Status, isS3Conflict, S3Connection, type S3StoreOptions } from './client.ts'
import { listS3ExpiryRules } from './lifecycle.ts'
import { openS3Listing, UPLOAD_MARK_KEY } from './listing.ts'
import { computeLockEnd, openS3Retention, removeS3Object } from './object-lock.ts'

/**
 * Returns the request parameters for a new object. `mark` is the random id by which kdr recognises its own upload. It
 * is null for the objects of kdr's own locks, which get no storage class and no Object Lock.
 */
const describeNewS3Object = (s3: S3Connection, name: string, mark: string | null) => {
  const { storageClass, objectLock } = s3.options
  const plain = { ...s3.object(name), ContentType: 'application/octet-stream', ...buildSseParams(s3) }
  if (mark === null) return plain
  return {
    ...plain,
    Metadata: { [UPLOAD_MARK_KEY]: mark },
    StorageClass: storageClass as sdk.StorageClass | undefined,
    ObjectLockMode: objectLock?.mode,
    ObjectLockRetainUntilDate: objectLock && new Date(computeLockEnd(s3, objectLock)),
  }
}

const onCreateError = (s3: S3Connection, name: string, signal: AbortSignal) => (error: unknown) =>
  s3.onError(`write ${name}`, signal)(isS3Conflict(error) ? objectExistsError(`${name} already exists`) : error)

const beginMultipartUpload = async (
  s3: S3Connection,
  name: string,
  mark: string,
  beginSignal: AbortSignal,
): Promise<PartUpload> => {
  const sendsChecksums = await s3.sendsChecksums().catch(s3.onError(`write ${name}`, beginSignal))
  const checksum = sendsChecksums ? { ChecksumAlgorithm: 'CRC32' as const } : {}
  const begin = new sdk.CreateMultipartUploadCommand({ ...describeNewS3Object(s3, name, mark), ...checksum })
  const { UploadId } = await s3.send(begin, beginSignal).catch(s3.onError(`write ${name}`, beginSignal))
  if (UploadId === undefined)
    throw new KdrError(`${s3.location.server} did not start the upload of ${name}`, { code: 'store-failed' })
  const upload = { ...s3.object(name), UploadId }
  const Parts: sdk.CompletedPart[] = []
  return {
    sendPart: async (PartNumber, Body, signal) => {
      const command = new sdk.UploadPartCommand({ ...upload, PartNumber, Body, ...checksum })
      const { ETag, ChecksumCRC32 } = await s3.send(command, signal).catch(s3.onError(`write ${name}`, signal))
      Parts[PartNumber - 1] = { PartNumber, ETag, ...(sendsChecksums && { ChecksumCRC32 }) }
    },
    complete: async (bytes, signal) => {
      const input = { ...upload, IfNoneMatch: '*', MultipartUpload: { Parts }, MpuObjectSize: bytes }
      await s3
        .send(new sdk.CompleteMultipartUploadCommand(input), signal, 'slow')
        .catch(onCreateError(s3, name, signal))
    },
    abandon: (signal) => s3.send(new sdk.AbortMultipartUploadCommand(upload), signal),
  }
}

/**
 * Deletes many objects with one request, and returns whether all were deleted. Some servers lack this request, or want
 * an MD5 for it. After any refusal, the caller deletes the objects one by one, which gives the right error.
 */
const removeBatch = (s3: S3Connection, names: readonly string[], signal: AbortSignal): Promise<boolean> => {
  const Delete = { Objects: names.map((name) => ({ Key: s3.object(name).Key })), Quiet: true }
  return s3.send(new sdk.DeleteObjectsCommand({ Bucket: s3.options.bucket, Delete }), signal, 'slow').then(
    ({ Errors = [] }) => Errors.length === 0,
    // A refusal gives false. Only a server that does not answer causes an error.
    (error: unknown) => getS3Status(error) === 0 && s3.onError(`remove ${names[0]}`, signal)(error),
  )
}

/** All unfinished uploads under the prefix. */
async function* listUnfinishedUploads(s3: S3Connection, signal: AbortSignal): AsyncGenerator<sdk.MultipartUpload> {
  for (let nextPage = {}; ;) {
    const command = new sdk.ListMultipartUploadsCommand({
      Bucket: s3.options.bucket,
      Prefix: s3.object('').Key,
      ...nextPage,
    })
    const page = await s3.send(command, signal, 'slow').catch(s3.onError('list unfinished uploads', signal))
    yield* page.Uploads ?? []
    if (page.IsTruncated !== true || page.NextKeyMarker === undefined) return
    nextPage = omitUndefined({ KeyMarker: page.NextKeyMarker, UploadIdMarker: page.NextUploadIdMarker || undefined })
  }
}

/** Returns when an upload last received a part. An upload that runs for many hours is old, but not abandoned. */
const readLastPartTime = async (
  s3: S3Connection,
  upload: sdk.ListPartsCommandInput,
  signal: AbortSignal,
): Promise<Instant> => {
  let newest = 0
  let partMarker: string | undefined
  do {
    const page = await s3.send(
      new sdk.ListPartsCommand({ ...upload, ...omitUndefined({ PartNumberMarker: partMarker }) }),
      signal,
    )
    for (const { LastModified } of page.Parts ?? []) newest = Math.max(newest, LastModified?.getTime() ?? 0)
    partMarker = page.IsTruncated === true ? page.NextPartNumberMarker : undefined
  } while (partMarker !== undefined)
  return newest
}

/**
 * Returns whether an upload is one of kdr's. The bucket may be shared, so uploads with other names or in subfolders are
 * left alone.
 */
const isOwnUpload = (name: string, ours: RegExp): boolean =>
  isValidObjectName(name) && !name.includes('/') && ours.test(name)

/**
 * Aborts the uploads whose name matches `ours` and that have received nothing since `olderThan`. Returns their number.
 */
const abortStaleUploads = async (
  s3: S3Connection,
  { olderThan, ours }: UnfinishedWrites,
  signal: AbortSignal,
): Promise<number> => {
  let cleared = 0
  for await (const { Key, UploadId, Initiated } of listUnfinishedUploads(s3, signal)) {
    if (
      Key === undefined ||
      UploadId === undefined ||
      !isOwnUpload(s3.nameOf(Key), ours) ||
      (Initiated?.getTime() ?? olderThan) >= olderThan
    )
      continue
    const upload = { Bucket: s3.options.bucket, Key, UploadId }
    try {
      if ((await readLastPartTime(s3, upload, signal)) >= olderThan) continue
      await s3.send(new sdk.AbortMultipartUploadCommand(upload), signal)
      cleared += 1
    } catch (error) {
      // NoSuchUpload is no failure: another client has finished or removed the upload since it was listed.
      if (!(error instanceof Error && error.name === 'NoSuchUpload'))
        s3.onError(`clear an unfinished upload of ${Key}`, signal)(error)
    }
  }
  return cleared
}

/** Opens an S3 bucket as a backup store. No request is sent until a method is called. */
export const openS3Store = (options: S3StoreOptions): BackupStore => {
  const s3 = new S3Connection(options)
  const bucket: Bucket = {
    location: s3.location,
    now: () => s3.now(),
    close: () => s3.close(),
    ...openS3Listing(s3),
    listExpiryRules: (signal) => listS3ExpiryRules(s3, signal),
    ...(options.objectLock && { retention: openS3Retention(s3, options.objectLock) }),
    download: (object, range, signal) => s3.download(object, range, signal),
    create: async (name, Body, mark, signal) => {
      const command = new sdk.PutObjectCommand({ ...describeNewS3Object(s3, name, mark), Body, IfNoneMatch: '*' })
      await s3.send(command, signal).catch(onCreateError(s3, name, signal))
    },
    beginUpload: (name, mark, signal) => beginMultipartUpload(s3, name, mark, signal),
    remove: (name, hide, signal) => removeS3Object(s3, name, hide, signal),
    removeBatch: (names, signal) => removeBatch(s3, names, signal),
    // If kdr may not abort uploads, it leaves them to a lifecycle rule of the bucket.
    removeUnfinished: (what, signal) => abortStaleUploads(s3, what, signal).catch(onCode(0, 'store-denied')),
  }
  return openBucketStore(bucket, options)
}

/** Returns the server that the environment or the AWS profile names in place of Amazon's, as variables. */
export const readS3ServerVariables = async (): Promise<Readonly<Record<string, string>>> => {
  const { s3Endpoint, region } = await readAwsSettings()
  return s3Endpoint ? { AWS_ENDPOINT_URL_S3: s3Endpoint, ...(region && { AWS_REGION: region }) } : {}
}
