// Reads an object by ranges, directly into given or reused memory. When a response breaks off, kdr requests the rest, and makes sure that it is still the same
// object.
import { setTimeout as sleep } from 'node:timers/promises'
import type { GetObjectCommandOutput } from '@aws-sdk/client-s3'
import { omitUndefined } from '../../collections.ts'
import { KdrError } from '../../errors.ts'
import type { ByteRange } from '../../ports/backup-store.ts'
import { getS3Status, isS3KeyMissing, noSuchS3ObjectError, type S3Bucket, toS3StoreError } from './bucket.ts'

const RANGE_BYTES = 4 * 1024 * 1024
const PREFETCH_RANGES = 4
const MAX_ATTEMPTS = 5

const downloadError = ({ where }: S3Bucket, name: string, why: string, hint?: string): KdrError =>
  new KdrError(`${name} in ${where} ${why}`, { code: 'store-failed', ...omitUndefined({ hint }) })

const truncatedObjectError = (bucket: S3Bucket, name: string, end: number): KdrError =>
  downloadError(bucket, name, `ends before byte ${end}`, 'the object was cut: kdr backup verify shows what is left')

/** `bytes 5-9/10` → 10; null where the server did not answer with a range. */
const parseContentRangeSize = (contentRange: string | undefined): number | null => {
  const [, size] = /^bytes \d+-\d+\/(\d+)$/.exec(contentRange ?? '') ?? []
  return size === undefined ? null : Number(size)
}

const requestRange = async (
  bucket: S3Bucket,
  name: string,
  { start, end }: ByteRange,
  etag: string | undefined,
  signal: AbortSignal,
): Promise<GetObjectCommandOutput> => {
  const request = { Bucket: bucket.options.bucket, Key: bucket.key(name), Range: `bytes=${start}-${end - 1}`, ...omitUndefined({ IfMatch: etag }) }
  return bucket.run(`read ${name}`, signal, async ({ sdk, client }) => {
    try {
      return await client.send(new sdk.GetObjectCommand(request), { abortSignal: signal })
    } catch (error) {
      if (isS3KeyMissing(error)) throw noSuchS3ObjectError(bucket.location, name)
      if (getS3Status(error) === 416) throw truncatedObjectError(bucket, name, end)
      if (getS3Status(error) === 412) throw downloadError(bucket, name, 'was replaced while kdr read it')
      throw error
    }
  })
}

/** Copies `body` to `into` and returns where it ended. */
const copyBody = async (body: AsyncIterable<Uint8Array>, into: Buffer, from: number): Promise<number> => {
  let at = from
  for await (const chunk of body) {
    if (at + chunk.byteLength > into.length) throw new Error('more bytes than asked for')
    into.set(chunk, at)
    at += chunk.byteLength
  }
  return at
}

/** Fills `into` completely, from byte `start` on. */
const downloadInto = async (
  bucket: S3Bucket,
  name: string,
  start: number,
  into: Buffer,
  expectedEtag: string | undefined,
  signal: AbortSignal,
): Promise<Buffer> => {
  const end = start + into.length
  let [at, etag] = [0, expectedEtag]
  for (let attempt = 1; at < into.length; attempt += 1) {
    const response = await requestRange(bucket, name, { start: start + at, end }, etag, signal)
    etag = response.ETag
    const body = response.Body as unknown as AsyncIterable<Uint8Array> & { destroy(): void }
    const size = parseContentRangeSize(response.ContentRange)
    if (size === null || size < end) {
      body.destroy()
      throw size === null ? downloadError(bucket, name, 'cannot be read by ranges: the server does not support them') : truncatedObjectError(bucket, name, end)
    }
    // Keeps what has arrived: the next request continues from there.
    const progress = { at }
    const counted = async function* () {
      for await (const chunk of body) {
        yield chunk
        progress.at += chunk.byteLength
      }
    }
    try {
      await copyBody(counted(), into, at)
    } catch (error) {
      signal.throwIfAborted()
      if (attempt >= MAX_ATTEMPTS) throw toS3StoreError(error, bucket.location, `read ${name}`)
      await sleep(100 * 2 ** attempt, undefined, { signal }).catch(() => signal.throwIfAborted())
    }
    at = progress.at
    if (attempt > MAX_ATTEMPTS) throw downloadError(bucket, name, `broke off at byte ${start + at}`)
  }
  return into
}

/** For an empty range, still checks that the object exists and is long enough. */
const readEmptyRange = async (bucket: S3Bucket, name: string, end: number, signal: AbortSignal): Promise<Buffer> => {
  const head = await bucket.head(bucket.key(name), `read ${name}`, signal)
  if (head === null) throw noSuchS3ObjectError(bucket.location, name)
  if ((head.ContentLength ?? 0) < end) throw truncatedObjectError(bucket, name, end)
  return Buffer.alloc(0)
}

export const readS3Range = async (
  bucket: S3Bucket,
  name: string,
  { start, end }: ByteRange,
  into: Buffer | undefined,
  signal: AbortSignal,
): Promise<Buffer> => {
  const length = Math.max(0, end - start)
  if (length === 0) return readEmptyRange(bucket, name, end, signal)
  const target = into !== undefined && into.length >= length ? into.subarray(0, length) : Buffer.allocUnsafe(length)
  return downloadInto(bucket, name, start, target, undefined, signal)
}

/** Pieces of the range, a few of them fetched in advance. A piece is valid only until the caller asks for the next one. */
export async function* streamS3Range(bucket: S3Bucket, name: string, range: ByteRange | null, signal: AbortSignal): AsyncGenerator<Buffer> {
  const head = await bucket.head(bucket.key(name), `read ${name}`, signal)
  if (head === null) throw noSuchS3ObjectError(bucket.location, name)
  const size = head.ContentLength ?? 0
  const { start, end } = range ?? { start: 0, end: size }
  if (end > size) throw truncatedObjectError(bucket, name, end)
  const count = Math.ceil((end - start) / RANGE_BYTES)
  const memory = Array.from({ length: Math.min(PREFETCH_RANGES, count) }, () => Buffer.allocUnsafe(Math.min(RANGE_BYTES, end - start)))
  const stopping = new AbortController()
  const abort = () => stopping.abort(signal.reason)
  signal.addEventListener('abort', abort, { once: true })
  const fetch = (piece: number): Promise<Buffer> => {
    const from = start + piece * RANGE_BYTES
    const into = (memory[piece % PREFETCH_RANGES] as Buffer).subarray(0, Math.min(RANGE_BYTES, end - from))
    const reading = downloadInto(bucket, name, from, into, head.ETag, stopping.signal)
    reading.catch(() => {}) // awaited later, which gives the error
    return reading
  }
  const ahead: Promise<Buffer>[] = memory.map((_, piece) => fetch(piece))
  try {
    for (let piece = 0; piece < count; piece += 1) {
      signal.throwIfAborted()
      yield await (ahead.shift() as Promise<Buffer>)
      if (piece + PREFETCH_RANGES < count) ahead.push(fetch(piece + PREFETCH_RANGES))
    }
  } finally {
    signal.removeEventListener('abort', abort)
    stopping.abort()
    await Promise.allSettled(ahead)
  }
}
