// Uploads one object from a stream, without a copy on any disk: a small one in one request, a larger one in parts of
// one size, in reused memory. 10,000 parts hold more than a part of an archive ever has.
// The server itself refuses a second object with the same name. If the response to a write is lost, kdr checks whether
// the object exists. After a failure, kdr removes what it has written.
import { randomBytes } from 'node:crypto'
import { hasCode, KdrError, onCode } from '../../errors.ts'
import { copyIntoShared } from '../../model/memory.ts'
import type { ChunkSource } from '../../ports/backup-store.ts'
import { GIB, MIB, seconds } from '../../units.ts'
import type { Bucket, PartUpload } from './bucket.ts'
import { iterateUntilAborted, objectExistsError } from './objects.ts'

/** S3's limit for one object. */
export const MAX_UPLOAD_PARTS = 10_000

/** For every part but the last: some servers (Cloudflare R2) refuse different sizes. 10,000 parts are 156 GiB. */
export const UPLOAD_PART_BYTES = 16 * MIB

/** After this many bytes, an archive continues in another object. The rest of the 156 GiB is for data in flight. */
export const MAX_BUCKET_OBJECT_BYTES = 128 * GIB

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

interface UploadLeases {
  /** Throws when a lock was lost meanwhile. */
  check(): Promise<void>
  isServerTested(): boolean
}

interface UploadTarget {
  readonly bucket: Bucket
  readonly name: string
  /** Marks this upload among objects of this name, to see whether a write with a lost answer succeeded. */
  readonly mark: string
  readonly leases: UploadLeases
  readonly signal: AbortSignal
}

const alreadyStoredError = ({ bucket, name }: UploadTarget): KdrError =>
  objectExistsError(`${name} already exists in ${bucket.location.where}`)

/** Without the permission to look, the upload itself finds out. */
const requireAbsent = async (target: UploadTarget): Promise<void> => {
  const found = await target.bucket.head(target.name, target.signal).catch(onCode(null, 'store-denied'))
  if (found !== null) throw alreadyStoredError(target)
}

/** Sends the request that stores the object. Its error does not count if this upload's object exists all the same. */
const publish = async (target: UploadTarget, bytes: number, request: () => Promise<void>): Promise<number> => {
  const { bucket, name, mark, leases, signal } = target
  await leases.check()
  try {
    await request()
  } catch (error) {
    const found = await bucket.head(name, AbortSignal.timeout(CLEANUP_TIMEOUT_MS)).catch(() => null)
    if (found?.mark === mark && found.bytes === bytes) return bytes
    signal.throwIfAborted()
    if (found !== null && found.mark !== mark) throw alreadyStoredError(target)
    if (!hasCode(error, 'object-exists')) throw error
    const message = `cannot write ${name} in ${bucket.location.where}: another write to that name came between`
    throw new KdrError(message, { code: 'store-failed', cause: error })
  }
  return bytes
}

const putWhole = async (target: UploadTarget, body: Buffer): Promise<number> => {
  const { bucket, name, mark, leases, signal } = target
  if (!leases.isServerTested()) await requireAbsent(target)
  return publish(target, body.length, () => bucket.create(name, body, mark, signal))
}

/** Looks first, so that the server does not refuse an upload of an hour at its end. */
const beginUpload = async (target: UploadTarget): Promise<PartUpload> => {
  await requireAbsent(target)
  return target.bucket.beginUpload(target.name, target.mark, target.signal)
}

/**
 * Returns the number of bytes. Throws `object-exists`, `store-denied`, `store-full`, `store-unreachable`,
 * `store-failed`, and what `source` throws.
 */
export const uploadObject = async (
  bucket: Bucket,
  name: string,
  source: ChunkSource,
  leases: UploadLeases,
  outer: AbortSignal,
): Promise<number> => {
  const target = { bucket, name, mark: randomBytes(12).toString('hex'), leases, signal: outer }
  const memory = new UploadBufferPool()
  const failing = new AbortController()
  const stop = (why: unknown) => failing.abort(why)
  const signal = AbortSignal.any([outer, failing.signal])
  let upload = null as Promise<PartUpload> | null
  let [parts, filled, bytes] = [0, 0, 0]
  let buffer = await memory.take(UPLOAD_PART_BYTES)
  const sendBuffer = (): void => {
    if (parts === MAX_UPLOAD_PARTS)
      throw new KdrError(`${name} is too large for an upload of ${MAX_UPLOAD_PARTS} parts`, { code: 'store-failed' })
    upload ??= beginUpload(target)
    const [begun, number, body] = [upload, ++parts, buffer.subarray(0, filled)]
    memory.lend(buffer, async () => (await begun).sendPart(number, body, signal), stop)
    filled = 0
  }
  try {
    for await (const chunk of iterateUntilAborted(source, signal)) {
      bytes += chunk.byteLength
      for (let at = 0; at < chunk.byteLength; ) {
        const taken = Math.min(buffer.length - filled, chunk.byteLength - at)
        copyIntoShared(buffer, filled, chunk.subarray(at, at + taken))
        at += taken
        filled += taken
        if (filled < buffer.length) continue
        sendBuffer()
        buffer = await memory.take(UPLOAD_PART_BYTES)
      }
    }
    if (upload === null) return await putWhole(target, buffer.subarray(0, filled))
    if (filled > 0) sendBuffer()
    await memory.drain()
    signal.throwIfAborted()
    const { complete } = await upload
    return await publish(target, bytes, () => complete(bytes, outer))
  } catch (error) {
    stop(error)
    // A part that arrives after the end of its upload would stay and cost money.
    await memory.drain()
    await upload?.then(({ abandon }) => abandon(AbortSignal.timeout(CLEANUP_TIMEOUT_MS))).catch(() => {})
    throw error
  }
}
