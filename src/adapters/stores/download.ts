// Reads an object of a bucket by ranges, directly into given or reused memory. When a response breaks off, kdr requests
// the rest, and makes sure that it is still the same object.

import type { Readable } from 'node:stream'
import { omitUndefined } from '../../collections.ts'
import { errorMessage, KdrError } from '../../errors.ts'
import { advise, kdr, type Message } from '../../model/advice.ts'
import { nameBackupOfFile } from '../../model/backup-name.ts'
import { copyIntoShared } from '../../model/memory.ts'
import { suppressUnhandledRejection } from '../../ports/async.ts'
import type { ByteRange } from '../../ports/backup-store.ts'
import { poll } from '../../ports/retry.ts'
import { MIB } from '../../units.ts'
import { systemClock } from '../system/clock.ts'
import { type Bucket, type ObjectReference, StoreOutageError, UNREACHABLE_STORE_HINT } from './bucket.ts'
import type { OutageRetry } from './outage.ts'
import { receiveBody } from './receive.ts'

const RANGE_BYTES = 4 * MIB
const PREFETCH_RANGES = 4
const MAX_DOWNLOAD_ATTEMPTS = 5

const downloadError = ({ location }: Bucket, name: string, why: string, hint?: Message): KdrError =>
  new KdrError(`${name} in ${location.where} ${why}`, { code: 'store-failed', ...omitUndefined({ hint }) })

export const truncatedObjectError = (bucket: Bucket, name: string, end: number): KdrError =>
  downloadError(
    bucket,
    name,
    `ends before byte ${end}`,
    advise`the object was cut: ${kdr('backup', 'verify', nameBackupOfFile(name))} shows what is left`,
  )

const brokenAnswerError = ({ location: { where, server } }: Bucket, name: string, error: unknown): KdrError =>
  new StoreOutageError(`cannot read ${name} in ${where}: ${server} cut its answer short (${errorMessage(error)})`, {
    code: 'store-unreachable',
    hint: UNREACHABLE_STORE_HINT,
  })

/** The tags (such as ETags) of all responses for one object. A second tag means that the object was replaced. */
type SeenTags = Set<string | undefined>

/**
 * Requests a range and returns its body. Throws if the object was replaced or ends too early, or if the server ignores
 * the range.
 */
const requestRange = async (
  bucket: Bucket,
  object: ObjectReference,
  range: ByteRange,
  tags: SeenTags,
  signal: AbortSignal,
): Promise<Readable> => {
  const { name } = object
  const response = await bucket.download(object, range, signal)
  if (response === null) throw truncatedObjectError(bucket, name, range.end)
  const size = /^bytes \d+-\d+\/(\d+)$/.exec(response.contentRange ?? '')?.[1]
  tags.add(response.tag)
  if (tags.size === 1 && Number(size) >= range.end) return response.body

  response.body.on('error', () => {}).destroy()
  if (tags.size > 1) throw downloadError(bucket, name, 'was replaced while kdr read it')
  throw size === undefined
    ? downloadError(bucket, name, 'cannot be read by ranges: the server does not support them')
    : truncatedObjectError(bucket, name, range.end)
}

/**
 * Fills `into` with the object's bytes from `start` on. If a response breaks off, the next request continues where it
 * ended.
 */
export const downloadRange = async (
  bucket: Bucket,
  object: ObjectReference,
  start: number,
  into: Buffer,
  signal: AbortSignal,
  tags: SeenTags = new Set(),
): Promise<Buffer> => {
  let filled = 0
  const download = async (attempt: number): Promise<'ended' | 'failed'> => {
    const body = await requestRange(bucket, object, { start: start + filled, end: start + into.length }, tags, signal)
    try {
      await receiveBody(body, (chunk) => {
        if (filled + chunk.length > into.length) throw new Error('more bytes than asked for')
        copyIntoShared(into, filled, chunk)
        filled += chunk.length
      })
    } catch (error) {
      signal.throwIfAborted()
      if (attempt >= MAX_DOWNLOAD_ATTEMPTS) throw brokenAnswerError(bucket, object.name, error)
      return 'failed'
    }
    if (filled < into.length && attempt >= MAX_DOWNLOAD_ATTEMPTS)
      throw downloadError(bucket, object.name, `broke off at byte ${start + filled}`)
    return 'ended'
  }

  await poll(systemClock, download, {
    until: () => filled === into.length,
    every: (attempt, outcome) => (outcome === 'failed' ? 100 * 2 ** attempt : 0),
    signal,
  })
  return into
}

/**
 * Streams a range in chunks, and downloads a few of them ahead. A chunk is valid only until the caller asks for the
 * next one.
 */
export async function* streamRange(
  bucket: Bucket,
  object: ObjectReference,
  { start, end }: ByteRange,
  retryOutage: OutageRetry,
  signal: AbortSignal,
): AsyncGenerator<Buffer> {
  const chunkCount = Math.ceil((end - start) / RANGE_BYTES)
  const buffers = Array.from({ length: Math.min(PREFETCH_RANGES, chunkCount) }, () =>
    Buffer.allocUnsafe(Math.min(RANGE_BYTES, end - start)),
  )
  const tags: SeenTags = new Set()
  const stopping = new AbortController()
  const combinedSignal = AbortSignal.any([signal, stopping.signal])

  const fetchChunk = (chunkIndex: number): Promise<Buffer> => {
    const chunkStart = start + chunkIndex * RANGE_BYTES
    const into = (buffers[chunkIndex % PREFETCH_RANGES] as Buffer).subarray(0, Math.min(RANGE_BYTES, end - chunkStart))
    const download = (attemptSignal: AbortSignal) =>
      downloadRange(bucket, object, chunkStart, into, attemptSignal, tags)
    return suppressUnhandledRejection(retryOutage(download, combinedSignal))
  }

  const ahead: Promise<Buffer>[] = buffers.map((_, chunkIndex) => fetchChunk(chunkIndex))
  try {
    for (let chunkIndex = 0; chunkIndex < chunkCount; chunkIndex += 1) {
      signal.throwIfAborted()
      yield await (ahead.shift() as Promise<Buffer>)
      // The caller has finished with this chunk, so its buffer is free for a later one.
      if (chunkIndex + PREFETCH_RANGES < chunkCount) ahead.push(fetchChunk(chunkIndex + PREFETCH_RANGES))
    }
  } finally {
    stopping.abort()
    await Promise.allSettled(ahead)
  }
}
