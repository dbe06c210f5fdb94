// Uploads one object from a stream, without a copy on any disk: a small one in one request, a larger one in parts of
// one size, in reused memory. 10,000 parts hold more than a part of an archive ever has.
// The server itself refuses a second object with the same name. If the response to a write is lost, kdr checks whether
// the object exists. After a failure, kdr removes what it has written.
import { randomBytes } from 'node:crypto'
import type { CompletedPart } from '@aws-sdk/client-s3'
import { omitUndefined } from '../../collections.ts'
import { KdrError } from '../../errors.ts'
import { copyIntoShared } from '../../model/memory.ts'
import { seconds } from '../../units.ts'
import { iterateUntilAborted } from '../stores/objects.ts'
import { isS3Conflict, type S3Bucket, toS3StoreError } from './bucket.ts'

const MIB = 1024 * 1024

/** S3's limit for one object. */
export const MAX_UPLOAD_PARTS = 10_000

/** For every part but the last: some servers (Cloudflare R2) refuse parts of different sizes. 10,000 of them are 156 GiB. */
export const UPLOAD_PART_BYTES = 16 * MIB

/** After this many bytes, an archive continues in another object. The parts have room for the data still in progress. */
export const MAX_S3_OBJECT_BYTES = 128 * 1024 * MIB

/** Parts in transfer while the next one is filled: all of them within 64 MiB. */
export const computeMaxPartsInFlight = (size: number): number => Math.min(5, Math.floor((48 * MIB) / size))

/** Buffers for parts, reused after their part has been stored. */
export class UploadBufferPool {
  readonly #flying = new Set<Promise<void>>()
  #free: Buffer[] = []

  async take(size: number): Promise<Buffer> {
    while (this.#flying.size > computeMaxPartsInFlight(size)) await Promise.race(this.#flying)
    this.#free = this.#free.filter((buffer) => buffer.length === size)
    return this.#free.pop() ?? Buffer.allocUnsafeSlow(size)
  }

  /** `send` uses the memory until it settles; `failed` gets its error. */
  lend(buffer: Buffer, send: () => Promise<void>, failed: (error: unknown) => void): void {
    const flight = send()
      .then(() => void this.#free.push(buffer), failed)
      .finally(() => this.#flying.delete(flight))
    this.#flying.add(flight)
  }

  async drain(): Promise<void> {
    await Promise.all(this.#flying)
  }
}

const DAY_MS = 86_400_000
/** Short, so that the user need not wait long after a failure. */
const CLEANUP_TIMEOUT_MS = seconds(15)

interface UploadTarget {
  readonly bucket: S3Bucket
  readonly name: string
  readonly key: string
  /** Marks this upload among objects of this name, to see whether a write with a lost answer succeeded. */
  readonly mark: string
  readonly signal: AbortSignal
  /** Throws when the lock was lost meanwhile. */
  readonly check: () => void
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
    ...(objectLock === undefined
      ? {}
      : { ObjectLockMode: objectLock.mode, ObjectLockRetainUntilDate: new Date(Date.now() + Math.round(objectLock.days * DAY_MS)) }),
  }
}

const objectExistsError = ({ bucket, name }: UploadTarget): KdrError =>
  new KdrError(`${name} already exists in ${bucket.where}, and kdr never overwrites a backup`, {
    code: 'object-exists',
    exit: 'refused',
    hint: 'choose another name',
  })

const headTarget = ({ bucket, key, name }: UploadTarget) => bucket.head(key, `look for ${name}`, AbortSignal.timeout(CLEANUP_TIMEOUT_MS))

/** After a write with an error: true if the object exists all the same, from this upload and complete. */
const isStoredDespiteError = async (target: UploadTarget, bytes: number): Promise<boolean> => {
  const head = await headTarget(target).catch(() => null)
  return head?.Metadata?.[UPLOAD_MARK_KEY] === target.mark && head.ContentLength === bytes
}

/** The error for a write that failed and left no object. */
const toWriteError = async (error: unknown, target: UploadTarget): Promise<unknown> => {
  if (target.signal.aborted) return target.signal.reason
  const existing = isS3Conflict(error) ? await headTarget(target).catch(() => null) : null
  return existing === null ? toS3StoreError(error, target.bucket.location, `write ${target.name}`) : objectExistsError(target)
}

const putObject = async (target: UploadTarget, body: Buffer): Promise<void> => {
  const { bucket, key, signal } = target
  target.check()
  try {
    await bucket.raw(signal, ({ sdk, client }) =>
      client.send(new sdk.PutObjectCommand({ Bucket: bucket.options.bucket, Key: key, Body: body, IfNoneMatch: '*', ...buildObjectParams(target) }), {
        abortSignal: signal,
      }),
    )
  } catch (error) {
    if (!(await isStoredDespiteError(target, body.length))) throw await toWriteError(error, target)
  }
}

/** An upload in parts, which are sent in parallel. The object exists only after the upload is completed. */
class S3MultipartUpload {
  readonly #target: UploadTarget
  readonly #memory: UploadBufferPool
  readonly #parts: CompletedPart[] = []
  readonly #stop: (why: unknown) => void
  readonly #signal: AbortSignal
  readonly #id: string

  static async begin(target: UploadTarget, memory: UploadBufferPool, signal: AbortSignal, stop: (why: unknown) => void): Promise<S3MultipartUpload> {
    const { bucket, key, name } = target
    const { UploadId } = await bucket.run(`write ${name}`, signal, ({ sdk, client }) =>
      client.send(new sdk.CreateMultipartUploadCommand({ Bucket: bucket.options.bucket, Key: key, ChecksumAlgorithm: 'CRC32', ...buildObjectParams(target) }), {
        abortSignal: signal,
      }),
    )
    if (UploadId === undefined) throw new KdrError(`${bucket.location.server} did not start the upload of ${name}`, { code: 'store-failed' })
    return new S3MultipartUpload(target, memory, signal, stop, UploadId)
  }

  private constructor(target: UploadTarget, memory: UploadBufferPool, signal: AbortSignal, stop: (why: unknown) => void, id: string) {
    this.#target = target
    this.#memory = memory
    this.#signal = signal
    this.#stop = stop
    this.#id = id
  }

  get #what() {
    return { Bucket: this.#target.bucket.options.bucket, Key: this.#target.key, UploadId: this.#id }
  }

  send(number: number, buffer: Buffer, length: number): void {
    const Body = buffer.subarray(0, length)
    const send = async () => {
      const { ETag, ChecksumCRC32 } = await this.#target.bucket.run(`write ${this.#target.name}`, this.#signal, ({ sdk, client }) =>
        client.send(new sdk.UploadPartCommand({ ...this.#what, PartNumber: number, Body, ChecksumAlgorithm: 'CRC32' }), { abortSignal: this.#signal }),
      )
      this.#parts[number - 1] = { PartNumber: number, ETag, ChecksumCRC32 }
    }
    this.#memory.lend(buffer, send, this.#stop)
  }

  async complete(bytes: number): Promise<void> {
    const target = this.#target
    target.check()
    const command = { ...this.#what, IfNoneMatch: '*', MultipartUpload: { Parts: this.#parts }, MpuObjectSize: bytes }
    try {
      await target.bucket.raw(target.signal, ({ sdk, slowClient }) =>
        slowClient.send(new sdk.CompleteMultipartUploadCommand(command), { abortSignal: target.signal }),
      )
    } catch (error) {
      if (!(await isStoredDespiteError(target, bytes))) throw await toWriteError(error, target)
    }
  }

  /** Call it when no part is in transfer: a part that arrives later would stay and cost money. */
  async abandon(): Promise<void> {
    const cleanupSignal = AbortSignal.timeout(CLEANUP_TIMEOUT_MS)
    // If the server is gone, this fails, and `clear` removes the upload later.
    await this.#target.bucket
      .raw(cleanupSignal, ({ sdk, client }) => client.send(new sdk.AbortMultipartUploadCommand(this.#what), { abortSignal: cleanupSignal }))
      .catch(() => {})
  }
}

const tooLargeError = ({ name }: UploadTarget): KdrError =>
  new KdrError(`${name} is too large for an S3 upload of ${MAX_UPLOAD_PARTS} parts`, { code: 'store-failed' })

const uploadParts = async (target: UploadTarget, source: AsyncIterable<Uint8Array>, stopping: AbortController): Promise<number> => {
  const memory = new UploadBufferPool()
  const stop = (why: unknown) => stopping.abort(why)
  let upload: S3MultipartUpload | null = null
  let [number, filled, bytes] = [1, 0, 0]
  let buffer = await memory.take(UPLOAD_PART_BYTES)
  try {
    for await (const chunk of iterateUntilAborted(source, stopping.signal)) {
      bytes += chunk.byteLength
      for (let at = 0; at < chunk.byteLength; ) {
        const taken = Math.min(buffer.length - filled, chunk.byteLength - at)
        copyIntoShared(buffer, filled, chunk.subarray(at, at + taken))
        at += taken
        filled += taken
        if (filled < buffer.length) continue
        if (number === MAX_UPLOAD_PARTS) throw tooLargeError(target)
        upload ??= await S3MultipartUpload.begin(target, memory, stopping.signal, stop)
        upload.send(number, buffer, filled)
        number += 1
        filled = 0
        buffer = await memory.take(UPLOAD_PART_BYTES)
      }
    }
    if (upload === null) return await putObject(target, buffer.subarray(0, filled)).then(() => bytes)
    if (filled > 0) upload.send(number, buffer, filled)
    await memory.drain()
    stopping.signal.throwIfAborted()
    await upload.complete(bytes)
    return bytes
  } catch (error) {
    stop(error)
    await memory.drain()
    await upload?.abandon()
    throw error
  }
}

/** Throws `object-exists`, `store-denied`, `store-full`, `store-unreachable`, `store-failed`, and what `source` throws. */
export const uploadS3Object = async (
  bucket: S3Bucket,
  name: string,
  source: AsyncIterable<Uint8Array>,
  check: () => void,
  signal: AbortSignal,
): Promise<{ readonly bytes: number }> => {
  signal.throwIfAborted()
  const target: UploadTarget = { bucket, name, key: bucket.key(name), mark: randomBytes(12).toString('hex'), signal, check }
  // Checks early, so that the server does not refuse an upload of an hour at its end. Without permission for HEAD, the upload itself finds out.
  const existing = await bucket.head(target.key, `look for ${name}`, signal).catch((error: unknown) => {
    if (error instanceof KdrError && error.code === 'store-denied') return null
    throw error
  })
  if (existing !== null) throw objectExistsError(target)
  const stopping = new AbortController()
  const abort = () => stopping.abort(signal.reason)
  signal.addEventListener('abort', abort, { once: true })
  try {
    return { bytes: await uploadParts(target, source, stopping) }
  } finally {
    signal.removeEventListener('abort', abort)
  }
}
