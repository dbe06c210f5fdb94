// The framing for `RawLink`, the connection that carries record batches. This file encodes request headers, tracks
// requests that wait for a response, and cuts the incoming bytes into responses.
import { countBytes } from '../../../collections.ts'
import type { Slab, SlabPool } from '../../../model/memory.ts'
import type { ReceiveBuffer } from '../../../ports/platform.ts'
import { GIB, KIB, type Millis } from '../../../units.ts'
import type { WireMessage } from '../protocol/message.ts'
import { WireWriter } from '../protocol/wire.ts'
import type { LateAnswer } from './timeouts.ts'

/** The speed of a slow network. A request's timeout grows by the time that its bytes need at this speed. */
const MIN_BYTES_PER_MS = 256

export interface RawRequest {
  readonly kind: Pick<WireMessage<never, unknown>, 'name' | 'key' | 'version' | 'flexible'>
  readonly buffers: readonly Buffer[]
  readonly correlationId: number
  readonly timeoutMs: Millis
  /** If the link times out or is abandoned during this request, it stays open and hands over the answer. */
  readonly onLate?: ((late: LateAnswer) => void) | undefined
}

export interface PendingRawRequest extends RawRequest {
  /** True once the request was answered or abandoned, or the connection broke. */
  settled: boolean
  readonly resolve: (frame: ResponseFrame) => void
  readonly reject: (reason: unknown) => void
}

/** Passes the request to `send` and waits for its response. Rejects as soon as the signal aborts. */
export const awaitRawResponse = (
  request: RawRequest,
  signal: AbortSignal | null,
  send: (pending: PendingRawRequest) => void,
): Promise<ResponseFrame> =>
  new Promise((resolve, reject) => {
    const settle = () => {
      pending.settled = true
      signal?.removeEventListener('abort', abandon)
    }
    // The broker still answers a request that was sent; that answer is thrown away.
    const abandon = () => {
      settle()
      reject(signal?.reason)
    }
    const pending: PendingRawRequest = {
      ...request,
      timeoutMs: request.timeoutMs + countBytes(request.buffers) / MIN_BYTES_PER_MS,
      settled: false,
      resolve: (frame) => {
        settle()
        resolve(frame)
      },
      reject: (reason) => {
        settle()
        reject(reason)
      },
    }
    signal?.addEventListener('abort', abandon, { once: true })
    send(pending)
  })

/** Encodes the start of a request: its total length, followed by its header. */
export const encodeRequestHeader = ({ kind, buffers, correlationId }: RawRequest, clientId: string): Buffer => {
  const writer = new WireWriter(64).i16(kind.key).i16(kind.version).i32(correlationId).oldString(clientId)
  if (kind.flexible) writer.tags()
  const header = writer.finish()
  return new WireWriter(header.length + 4)
    .i32(header.length + countBytes(buffers))
    .raw(header)
    .finish()
}

// Assembles a broker's responses in reused memory. A plain socket reads the body directly into that memory; data that
// comes in chunks (TLS, port-forwards) is copied there once.

/**
 * How much kdr reads between two responses. The length of the next one is not known yet, so these bytes go into a small
 * buffer and are copied.
 */
const FRAME_READ_AHEAD_BYTES = 4 * KIB
export const LENGTH_FIELD_BYTES = 4
const CORRELATION_ID_BYTES = 4
/** The size limit of a response. kdr never asks for more, so a longer one does not come from a Kafka broker. */
const MAX_KAFKA_FRAME_BYTES = GIB

/** The letters `HTTP`, read as the length of an answer. */
const HTTP_AS_LENGTH = 0x48_54_54_50

export class HttpAnswerError extends RangeError {
  constructor() {
    super('the answer is HTTP, so a web server or a proxy listens there, not Kafka')
  }
}

/** The error for an answer whose length field cannot be that of Kafka. */
export const frameLengthError = (frameBytes: number): RangeError =>
  frameBytes === HTTP_AS_LENGTH ? new HttpAnswerError() : new RangeError(`an answer of ${frameBytes} bytes`)

/** A response from its correlation id on, without the length field. The bytes are valid until `release` is called. */
export interface ResponseFrame {
  readonly bytes: Buffer
  release(): void
}

/** Cuts the bytes of a connection into responses, and passes each complete one to a callback. */
export class ResponseFrameReader implements ReceiveBuffer {
  readonly #slabs: SlabPool | null
  readonly #onFrame: (frame: ResponseFrame) => void
  readonly #readAhead = Buffer.allocUnsafe(FRAME_READ_AHEAD_BYTES)
  readonly #length = Buffer.alloc(LENGTH_FIELD_BYTES)
  #lengthBytesRead = 0
  /** The memory of the response that is being received. It is null between two responses. */
  #slab: Slab | null = null
  #frameBytes = 0
  #receivedBytes = 0

  /**
   * `slabs` is a pool of large reusable buffers. If it is null, every response gets a buffer of its own, which suits
   * small responses of which dozens may arrive at once.
   */
  constructor(slabs: SlabPool | null, onFrame: (frame: ResponseFrame) => void) {
    this.#slabs = slabs
    this.#onFrame = onFrame
  }

  /** Returns the memory into which the socket is to write its next bytes. */
  buffer(): Buffer {
    return this.#slab === null ? this.#readAhead : this.#slab.bytes.subarray(this.#receivedBytes, this.#frameBytes)
  }

  /**
   * Takes note that the socket has written this many bytes into `buffer()`. Throws RangeError if they are not a Kafka
   * response.
   */
  filled(bytes: number): void {
    if (this.#slab === null) this.take(this.#readAhead.subarray(0, bytes))
    else this.#addReceived(this.#slab, bytes)
  }

  /** Takes data that did not come through `buffer`. */
  take(chunk: Buffer): void {
    for (let at = 0; at < chunk.length;) {
      if (this.#slab === null) at += this.#readLength(chunk, at)
      else {
        const copied = chunk.copy(
          this.#slab.bytes,
          this.#receivedBytes,
          at,
          at + this.#frameBytes - this.#receivedBytes,
        )
        this.#addReceived(this.#slab, copied)
        at += copied
      }
    }
  }

  /** Releases the memory of an unfinished answer. */
  drop(): void {
    this.#slab?.release()
    this.#slab = null
  }

  /**
   * Reads the length field, which may be split over chunks, and returns how many bytes of the chunk it has used. Once
   * the length is complete, it takes the memory for the response.
   */
  #readLength(chunk: Buffer, at: number): number {
    const copied = chunk.copy(this.#length, this.#lengthBytesRead, at)
    this.#lengthBytesRead += copied
    if (this.#lengthBytesRead < LENGTH_FIELD_BYTES) return copied
    const frameBytes = this.#length.readInt32BE(0)
    if (frameBytes < CORRELATION_ID_BYTES || frameBytes > MAX_KAFKA_FRAME_BYTES) throw frameLengthError(frameBytes)
    this.#lengthBytesRead = 0
    this.#receivedBytes = 0
    this.#frameBytes = frameBytes
    this.#slab = this.#slabs?.take(frameBytes) ?? { bytes: Buffer.allocUnsafe(frameBytes), release: () => {} }
    return copied
  }

  /** Counts bytes that have arrived in the slab, and passes the response on when it is complete. */
  #addReceived(slab: Slab, bytes: number): void {
    this.#receivedBytes += bytes
    if (this.#receivedBytes < this.#frameBytes) return
    this.#slab = null
    this.#onFrame({ bytes: slab.bytes.subarray(0, this.#frameBytes), release: slab.release })
  }
}

/**
 * Buffers below this size are joined. Copying them costs less than a separate write, which may become a packet or a TLS
 * record of its own.
 */
const COALESCE_BELOW_BYTES = 4 * KIB

/** Joins small parts that follow each other. Large ones stay as they are, without a copy. */
export function* coalesceBuffers(buffers: readonly Buffer[]): Generator<Buffer> {
  let smallBuffers: Buffer[] = []
  let smallBytes = 0
  for (const buffer of buffers) {
    const isSmall = buffer.length < COALESCE_BELOW_BYTES
    if (smallBuffers.length > 0 && (!isSmall || smallBytes >= COALESCE_BELOW_BYTES)) {
      yield Buffer.concat(smallBuffers, smallBytes)
      smallBuffers = []
      smallBytes = 0
    }
    if (!isSmall) yield buffer
    else {
      smallBuffers.push(buffer)
      smallBytes += buffer.length
    }
  }
  if (smallBuffers.length > 0) yield Buffer.concat(smallBuffers, smallBytes)
}
