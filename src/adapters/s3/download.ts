// Reads an object by ranges, directly into given or reused memory. When a response breaks off, kdr requests the rest,
// and makes sure that it is still the same object.
import * as sdk from '@aws-sdk/client-s3'
import { omitUndefined } from '../../collections.ts'
import { KdrError } from '../../errors.ts'
import { suppressUnhandledRejection } from '../../ports/async.ts'
import type { ByteRange } from '../../ports/backup-store.ts'
import { poll } from '../../ports/retry.ts'
import { MIB } from '../../units.ts'
import { allocateRangeBuffer, noSuchObjectError } from '../stores/objects.ts'
import { systemClock } from '../system/clock.ts'
import { getS3Status, isS3KeyMissing, type S3Bucket } from './bucket.ts'

const RANGE_BYTES = 4 * MIB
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
) => {
  const command = new sdk.GetObjectCommand({
    ...bucket.object(name),
    Range: `bytes=${start}-${end - 1}`,
    ...omitUndefined({ IfMatch: etag }),
  })
  const response = await bucket.send(command, signal).catch((error: unknown) => {
    if (isS3KeyMissing(error)) throw noSuchObjectError(bucket.where, name)
    if (getS3Status(error) === 416) throw truncatedObjectError(bucket, name, end)
    if (getS3Status(error) === 412) throw downloadError(bucket, name, 'was replaced while kdr read it')
    return bucket.onError(`read ${name}`, signal)(error)
  })
  const body = response.Body as unknown as AsyncIterable<Uint8Array> & { destroy(): void }
  const size = parseContentRangeSize(response.ContentRange)
  if (size !== null && size >= end) return { body, etag: response.ETag }
  body.destroy()
  throw size === null
    ? downloadError(bucket, name, 'cannot be read by ranges: the server does not support them')
    : truncatedObjectError(bucket, name, end)
}

/** Fills `into` completely, from byte `start` on. Keeps what has arrived: the next request continues from there. */
const downloadInto = async (
  bucket: S3Bucket,
  name: string,
  start: number,
  into: Buffer,
  etag: string | undefined,
  signal: AbortSignal,
): Promise<Buffer> => {
  let filled = 0
  const download = async (attempt: number): Promise<'ended' | 'failed'> => {
    const response = await requestRange(bucket, name, { start: start + filled, end: start + into.length }, etag, signal)
    etag = response.etag
    try {
      for await (const chunk of response.body) {
        if (filled + chunk.byteLength > into.length) throw new Error('more bytes than asked for')
        into.set(chunk, filled)
        filled += chunk.byteLength
      }
    } catch (error) {
      return signal.aborted || attempt >= MAX_ATTEMPTS ? bucket.onError(`read ${name}`, signal)(error) : 'failed'
    }
    if (filled < into.length && attempt >= MAX_ATTEMPTS)
      throw downloadError(bucket, name, `broke off at byte ${start + filled}`)
    return 'ended'
  }
  await poll(systemClock, download, {
    until: () => filled === into.length,
    every: (attempt, outcome) => (outcome === 'failed' ? 100 * 2 ** attempt : 0),
    signal,
  })
  return into
}

/** Throws unless the object exists and reaches to `end`. */
const requireObject = async (bucket: S3Bucket, name: string, end: number, signal: AbortSignal) => {
  const head = await bucket.head(bucket.object(name), `read ${name}`, signal)
  if (head === null) throw noSuchObjectError(bucket.where, name)
  const size = head.ContentLength ?? 0
  if (size < end) throw truncatedObjectError(bucket, name, end)
  return { size, etag: head.ETag }
}

export const readS3Range = async (
  bucket: S3Bucket,
  name: string,
  range: ByteRange,
  into: Buffer | undefined,
  signal: AbortSignal,
): Promise<Buffer> => {
  if (range.end > range.start)
    return downloadInto(bucket, name, range.start, allocateRangeBuffer(range, into), undefined, signal)
  await requireObject(bucket, name, range.end, signal)
  return Buffer.alloc(0)
}

/** Chunks of the range, a few of them prefetched. A chunk is valid only until the caller asks for the next one. */
export async function* streamS3Range(
  bucket: S3Bucket,
  name: string,
  range: ByteRange | null,
  signal: AbortSignal,
): AsyncGenerator<Buffer> {
  const { size, etag } = await requireObject(bucket, name, range?.end ?? 0, signal)
  const { start, end } = range ?? { start: 0, end: size }
  const count = Math.ceil((end - start) / RANGE_BYTES)
  const memory = Array.from({ length: Math.min(PREFETCH_RANGES, count) }, () =>
    Buffer.allocUnsafe(Math.min(RANGE_BYTES, end - start)),
  )
  const stopping = new AbortController()
  const combinedSignal = AbortSignal.any([signal, stopping.signal])
  const fetch = (piece: number): Promise<Buffer> => {
    const from = start + piece * RANGE_BYTES
    const into = (memory[piece % PREFETCH_RANGES] as Buffer).subarray(0, Math.min(RANGE_BYTES, end - from))
    return suppressUnhandledRejection(downloadInto(bucket, name, from, into, etag, combinedSignal))
  }
  const ahead: Promise<Buffer>[] = memory.map((_, piece) => fetch(piece))
  try {
    for (let piece = 0; piece < count; piece += 1) {
      signal.throwIfAborted()
      yield await (ahead.shift() as Promise<Buffer>)
      if (piece + PREFETCH_RANGES < count) ahead.push(fetch(piece + PREFETCH_RANGES))
    }
  } finally {
    stopping.abort()
    await Promise.allSettled(ahead)
  }
}
