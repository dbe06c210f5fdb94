// Uploads one object from a stream, without a copy on any disk: a small one in one request, a larger one in parts of
// one size, in reused memory. 10,000 parts hold more than a part of an archive ever has.
// The server itself refuses a second object with the same name. If the response to a write is lost, kdr checks whether
// the object exists. After a failure, kdr removes what it has written.
import { randomBytes } from 'node:crypto'
import * as sdk from '@aws-sdk/client-s3'
import { omitUndefined } from '../../collections.ts'
import { KdrError, onCode } from '../../errors.ts'
import { copyIntoShared } from '../../model/memory.ts'
import type { ChunkSource } from '../../ports/backup-store.ts'
import { days, GIB, MIB, seconds } from '../../units.ts'
import { iterateUntilAborted, objectExistsError } from '../stores/objects.ts'
import { isS3Conflict, type S3Bucket, type S3ObjectAddress, toS3StoreError } from './bucket.ts'

/** S3's limit for one object. */
export const MAX_UPLOAD_PARTS = 10_000

/** For every part but the last: some servers (Cloudflare R2) refuse different sizes. 10,000 parts are 156 GiB. */
export const UPLOAD_PART_BYTES = 16 * MIB

/** After this many bytes, an archive continues in another object. The rest of the 156 GiB is for data in flight. */
export const MAX_S3_OBJECT_BYTES = 128 * GIB

/** Parts in transfer while the next one is filled: all of them within 64 MiB. */
export const computeMaxPartsInFlight = (size: number): number => Math.min(5, Math.floor((48 * MIB) / size))

/** Buffers for parts, reused after their part has been stored. */
export class UploadBufferPool {
  readonly #inFlight = new Set<Promise<void>>()
  #free: Buffer[] = []

  async take(size: number): Promise<Buffer> {
    while (this.#inFlight.size > computeMaxPartsInFlight(size)) await Promise.race(this.#inFlight)
    this.#free = this.#free.filter((buffer) => buffer.length === size)
    return this.#free.pop() ?? Buffer.allocUnsafeSlow(size)
  }

  /** `send` uses the memory until it settles; `failed` gets its error. */
  lend(buffer: Buffer, send: () => Promise<void>, failed: (error: unknown) => void): void {
    const flight = send()
      .then(() => void this.#free.push(buffer), failed)
      .finally(() => this.#inFlight.delete(flight))
    this.#inFlight.add(flight)
  }

  async drain(): Promise<void> {
    await Promise.all(this.#inFlight)
  }
}

/** Short, so that the user need not wait long after a failure. */
const CLEANUP_TIMEOUT_MS = seconds(15)

interface UploadTarget {
  readonly bucket: S3Bucket
  readonly name: string
  readonly object: S3ObjectAddress
  /** Marks this upload among objects of this name, to see whether a write with a lost answer succeeded. */
  readonly mark: string
  readonly signal: AbortSignal
  /** Throws when the lock was lost meanwhile. */
  readonly check: () => Promise<void>
}

const UPLOAD_MARK_KEY = 'kdr-put'

export const buildSseParams = ({ options: { sse } }: S3Bucket) =>
  sse === undefined ? {} : { ServerSideEncryption: sse.kind, ...omitUndefined({ SSEKMSKeyId: sse.keyId }) }

const buildObjectParams = ({ bucket, mark }: UploadTarget) => {
  const { storageClass, objectLock } = bucket.options
  return {
    Metadata: { [UPLOAD_MARK_KEY]: mark },
    ContentType: 'application/octet-stream',
    ...buildSseParams(bucket),
    ...(storageClass === undefined ? {} : { StorageClass: storageClass as 'STANDARD' }),
    ...(objectLock && {
      ObjectLockMode: objectLock.mode,
      ObjectLockRetainUntilDate: new Date(Date.now() + Math.round(days(objectLock.days))),
    }),
  }
}

const alreadyStoredError = ({ bucket, name }: UploadTarget): KdrError =>
  objectExistsError(`${name} already exists in ${bucket.where}`)

/**
 * After an error of the request that stores the object: returns if the object exists all the same, from this upload and
 * complete.
 */
const requireStored = async (target: UploadTarget, bytes: number, error: unknown): Promise<void> => {
  const { bucket, object, name, signal } = target
  const readHead = () =>
    bucket.head(object, `look for ${name}`, AbortSignal.timeout(CLEANUP_TIMEOUT_MS)).catch(() => null)
  const head = await readHead()
  if (head?.Metadata?.[UPLOAD_MARK_KEY] === target.mark && head.ContentLength === bytes) return
  signal.throwIfAborted()
  throw isS3Conflict(error) && (await readHead()) !== null
    ? alreadyStoredError(target)
    : toS3StoreError(error, bucket.location, `write ${name}`)
}

const putObject = async (target: UploadTarget, Body: Buffer): Promise<void> => {
  await target.check()
  const command = new sdk.PutObjectCommand({ ...target.object, Body, IfNoneMatch: '*', ...buildObjectParams(target) })
  await target.bucket.send(command, target.signal).catch((error: unknown) => requireStored(target, Body.length, error))
}

/**
 * An upload in parts, which are sent in parallel. The object exists only after the upload is completed. `signal` stops
 * the parts.
 */
const beginMultipartUpload = async (target: UploadTarget, signal: AbortSignal) => {
  const { bucket, object, name } = target
  const onError = bucket.onError(`write ${name}`, signal)
  const begin = new sdk.CreateMultipartUploadCommand({
    ...object,
    ChecksumAlgorithm: 'CRC32',
    ...buildObjectParams(target),
  })
  const { UploadId } = await bucket.send(begin, signal).catch(onError)
  if (UploadId === undefined)
    throw new KdrError(`${bucket.location.server} did not start the upload of ${name}`, { code: 'store-failed' })
  const upload = { ...object, UploadId }
  const Parts: sdk.CompletedPart[] = []
  return {
    sendPart: async (PartNumber: number, Body: Buffer): Promise<void> => {
      const command = new sdk.UploadPartCommand({ ...upload, PartNumber, Body, ChecksumAlgorithm: 'CRC32' })
      const { ETag, ChecksumCRC32 } = await bucket.send(command, signal).catch(onError)
      Parts[PartNumber - 1] = { PartNumber, ETag, ChecksumCRC32 }
    },
    complete: async (bytes: number): Promise<void> => {
      await target.check()
      const command = new sdk.CompleteMultipartUploadCommand({
        ...upload,
        IfNoneMatch: '*',
        MultipartUpload: { Parts },
        MpuObjectSize: bytes,
      })
      await bucket.send(command, target.signal, 'slow').catch((error: unknown) => requireStored(target, bytes, error))
    },
    /**
     * Call it when no part is in transfer: a part that arrives later would stay and cost money. If the server is gone,
     * `removeUnfinished` does it later.
     */
    abandon: () =>
      bucket.send(new sdk.AbortMultipartUploadCommand(upload), AbortSignal.timeout(CLEANUP_TIMEOUT_MS)).catch(() => {}),
  }
}

type S3MultipartUpload = Awaited<ReturnType<typeof beginMultipartUpload>>

const uploadParts = async (target: UploadTarget, source: ChunkSource): Promise<number> => {
  const memory = new UploadBufferPool()
  const failing = new AbortController()
  const stop = (why: unknown) => failing.abort(why)
  const signal = AbortSignal.any([target.signal, failing.signal])
  let upload: S3MultipartUpload | null = null
  let [number, filled, bytes] = [1, 0, 0]
  let buffer = await memory.take(UPLOAD_PART_BYTES)
  const sendBuffer = ({ sendPart }: S3MultipartUpload) =>
    memory.lend(buffer, () => sendPart(number, buffer.subarray(0, filled)), stop)
  try {
    for await (const chunk of iterateUntilAborted(source, signal)) {
      bytes += chunk.byteLength
      for (let at = 0; at < chunk.byteLength; ) {
        const taken = Math.min(buffer.length - filled, chunk.byteLength - at)
        copyIntoShared(buffer, filled, chunk.subarray(at, at + taken))
        at += taken
        filled += taken
        if (filled < buffer.length) continue
        if (number === MAX_UPLOAD_PARTS)
          throw new KdrError(`${target.name} is too large for an S3 upload of ${MAX_UPLOAD_PARTS} parts`, {
            code: 'store-failed',
          })
        upload ??= await beginMultipartUpload(target, signal)
        sendBuffer(upload)
        number += 1
        filled = 0
        buffer = await memory.take(UPLOAD_PART_BYTES)
      }
    }
    if (upload === null) return await putObject(target, buffer.subarray(0, filled)).then(() => bytes)
    if (filled > 0) sendBuffer(upload)
    await memory.drain()
    signal.throwIfAborted()
    await upload.complete(bytes)
    return bytes
  } catch (error) {
    stop(error)
    await memory.drain()
    await upload?.abandon()
    throw error
  }
}

/**
 * Throws `object-exists`, `store-denied`, `store-full`, `store-unreachable`, `store-failed`, and what `source` throws.
 */
export const uploadS3Object = async (
  bucket: S3Bucket,
  name: string,
  source: ChunkSource,
  check: () => Promise<void>,
  signal: AbortSignal,
) => {
  signal.throwIfAborted()
  const target: UploadTarget = {
    bucket,
    name,
    object: bucket.object(name),
    mark: randomBytes(12).toString('hex'),
    signal,
    check,
  }
  // Checks early, so that the server does not refuse an upload of an hour at its end. Without permission for HEAD, the
  // upload itself finds out.
  if ((await bucket.head(target.object, `look for ${name}`, signal).catch(onCode(null, 'store-denied'))) !== null)
    throw alreadyStoredError(target)
  return { bytes: await uploadParts(target, source) }
}
