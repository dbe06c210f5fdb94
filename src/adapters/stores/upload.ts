// Uploads one object from a stream, without a copy on disk. A small object goes in one request, and a larger one in
// parts of equal size, from reused buffers.
//
// The server itself refuses a second object with the same name. If the response to a write is lost, kdr checks whether
// its own object exists. After a failure, kdr removes the parts that it has uploaded.
import { randomBytes } from 'node:crypto'
import { hasCode, KdrError, onCode } from '../../errors.ts'
import { copyIntoShared } from '../../model/memory.ts'
import type { ChunkSource } from '../../ports/backup-store.ts'
import { GIB, MIB, seconds } from '../../units.ts'
import { systemClock } from '../system/clock.ts'
import { type Bucket, type PartUpload, StoreOutageError } from './bucket.ts'
import { iterateUntilAborted, objectExistsError } from './objects.ts'
import type { OutageRetry } from './outage.ts'

/** The most parts that S3 allows for one object. */
export const MAX_UPLOAD_PARTS = 10_000

/**
 * The size of every part but the last, because some servers (Cloudflare R2) refuse different sizes. 10,000 parts are
 * 156 GiB.
 */
export const UPLOAD_PART_BYTES = 16 * MIB

/**
 * After this many bytes, a backup's archive continues in another object. The margin up to 156 GiB is for data that is
 * already in flight.
 */
export const MAX_BUCKET_OBJECT_BYTES = 128 * GIB

/** Returns how many parts of this size may be in transfer while the next one is filled, so that all fit into 64 MiB. */
export const computeMaxPartsInFlight = (size: number): number => Math.min(5, Math.floor((48 * MIB) / size))

/** Buffers for parts, reused after their part has been stored. */
export class UploadBufferPool {
  readonly #inFlight = new Set<Promise<void>>()
  #free: Buffer[] = []

  /** Returns a free buffer of this size. It first waits while too many parts are in transfer. */
  async take(size: number): Promise<Buffer> {
    while (this.#inFlight.size > computeMaxPartsInFlight(size)) await Promise.race(this.#inFlight)
    this.#free = this.#free.filter((buffer) => buffer.length === size)
    return this.#free.pop() ?? Buffer.allocUnsafeSlow(size)
  }

  /**
   * Runs `send` in the background, and takes the buffer back once it has succeeded. If it fails, `failed` gets the
   * error.
   */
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

/** The timeout of requests after a failure. It is short, so that the user need not wait long. */
const CLEANUP_TIMEOUT_MS = seconds(15)

interface UploadLeases {
  /** Throws if one of this kdr's locks on the store has been lost. */
  check(): Promise<void>
  /** Returns whether kdr has seen this server refuse a second object of one name. */
  isServerTested(): boolean
}

interface UploadTarget {
  readonly bucket: Bucket
  readonly name: string
  /**
   * A random id that is stored with the object. After a lost response, it shows whether an object of this name is from
   * this upload.
   */
  readonly mark: string
  readonly leases: UploadLeases
  readonly retryOutage: OutageRetry
  readonly signal: AbortSignal
}

const alreadyStoredError = ({ bucket, name }: UploadTarget): KdrError =>
  objectExistsError(`${name} already exists in ${bucket.location.where}`)

/**
 * Throws `object-exists` if the name is taken. If kdr may not check that, it goes on, because the server refuses the
 * write anyway.
 */
const requireAbsent = async (target: UploadTarget): Promise<void> => {
  const { bucket, name, retryOutage, signal } = target
  const existing = await retryOutage((attemptSignal) => bucket.head(name, attemptSignal), signal).catch(
    onCode(null, 'store-denied'),
  )
  if (existing !== null) throw alreadyStoredError(target)
}

type PublishRequest = (signal: AbortSignal) => Promise<void>

/**
 * Sends the request that creates the object, and returns its size. A failure is ignored if the object exists with this
 * upload's mark and size, because then only the response was lost.
 */
const publishOnce = async (target: UploadTarget, bytes: number, request: PublishRequest): Promise<number> => {
  const { bucket, name, mark, leases, signal } = target
  await leases.check()
  try {
    await request(signal)
  } catch (error) {
    const existing = await bucket.head(name, systemClock.deadline(CLEANUP_TIMEOUT_MS)).catch((failure: unknown) => {
      signal.throwIfAborted()
      // The existing object may be this upload's own, but an outage prevents the check. Throw the outage, so that a
      // retry finds out.
      if (failure instanceof StoreOutageError && hasCode(error, 'object-exists')) throw failure
      return null
    })
    if (existing?.mark === mark && existing.bytes === bytes) return bytes
    signal.throwIfAborted()
    // An object with another mark was written by another upload.
    if (existing !== null && existing.mark !== mark) throw alreadyStoredError(target)
    if (!hasCode(error, 'object-exists')) throw error
    const message = `cannot write ${name} in ${bucket.location.where}: another write to that name came between`
    throw new KdrError(message, { code: 'store-failed', cause: error })
  }
  return bytes
}

/**
 * Creates the object, and retries during an outage. Every attempt checks the locks, because another kdr may have taken
 * one in the meantime.
 */
const publishObject = (target: UploadTarget, bytes: number, request: PublishRequest): Promise<number> =>
  target.retryOutage((signal) => publishOnce({ ...target, signal }, bytes, request), target.signal)

/** Uploads a small object in one request. */
const putWhole = async (target: UploadTarget, body: Buffer): Promise<number> => {
  const { bucket, name, mark, leases } = target
  // A server that ignores "create if absent" would overwrite the object, so check first until the server is tested.
  if (!leases.isServerTested()) await requireAbsent(target)
  return publishObject(target, body.length, (signal) => bucket.create(name, body, mark, signal))
}

/**
 * Begins an upload in parts. It first checks that the name is free, so that an upload of an hour is not refused at its
 * end.
 */
const beginUpload = async (target: UploadTarget): Promise<PartUpload> => {
  await requireAbsent(target)
  return target.retryOutage((signal) => target.bucket.beginUpload(target.name, target.mark, signal), target.signal)
}

/**
 * Uploads `source` as a new object, and returns its size in bytes. Throws `object-exists`, `store-denied`,
 * `store-full`, `store-unreachable`, `store-failed`, and the errors of `source`.
 */
export const uploadObject = async (
  bucket: Bucket,
  name: string,
  source: ChunkSource,
  { leases, retryOutage }: Pick<UploadTarget, 'leases' | 'retryOutage'>,
  callerSignal: AbortSignal,
): Promise<number> => {
  const target = { bucket, name, mark: randomBytes(12).toString('hex'), leases, retryOutage, signal: callerSignal }
  const bufferPool = new UploadBufferPool()
  const failure = new AbortController()
  const stop = (why: unknown) => failure.abort(why)
  const signal = AbortSignal.any([callerSignal, failure.signal])

  // The upload in parts begins only when the first buffer is full. It stays null for a small object.
  let upload = null as Promise<PartUpload> | null
  let [partCount, filledBytes, totalBytes] = [0, 0, 0]
  let buffer = await bufferPool.take(UPLOAD_PART_BYTES)
  const sendBuffer = (): void => {
    if (partCount === MAX_UPLOAD_PARTS)
      throw new KdrError(`${name} is too large for an upload of ${MAX_UPLOAD_PARTS} parts`, { code: 'store-failed' })
    upload ??= beginUpload(target)
    const [begun, number, body] = [upload, ++partCount, buffer.subarray(0, filledBytes)]
    const send = ({ sendPart }: PartUpload) =>
      retryOutage((attemptSignal) => sendPart(number, body, attemptSignal), signal)
    bufferPool.lend(buffer, () => begun.then(send), stop)
    filledBytes = 0
  }

  try {
    for await (const chunk of iterateUntilAborted(source, signal)) {
      totalBytes += chunk.byteLength
      for (let at = 0; at < chunk.byteLength;) {
        const taken = Math.min(buffer.length - filledBytes, chunk.byteLength - at)
        copyIntoShared(buffer, filledBytes, chunk.subarray(at, at + taken))
        at += taken
        filledBytes += taken
        if (filledBytes < buffer.length) continue
        sendBuffer()
        buffer = await bufferPool.take(UPLOAD_PART_BYTES)
      }
    }

    if (upload === null) return await putWhole(target, buffer.subarray(0, filledBytes))
    if (filledBytes > 0) sendBuffer()
    await bufferPool.drain()
    signal.throwIfAborted()
    const { complete } = await upload
    return await publishObject(target, totalBytes, (attemptSignal) => complete(totalBytes, attemptSignal))
  } catch (error) {
    stop(error)
    // Wait for the parts in transfer before abandoning the upload. A part that arrives afterwards would stay and cost
    // money.
    await bufferPool.drain()
    await upload?.then(({ abandon }) => abandon(systemClock.deadline(CLEANUP_TIMEOUT_MS))).catch(() => {})
    throw error
  }
}
