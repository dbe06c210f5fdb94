// One connection for gigabytes of record batches. It sends several requests without waiting, in order and without
// copying their parts. Answers come in the same order, each in its own memory. kafkajs would copy every byte several
// times.
import type { Duplex } from 'node:stream'
import { KdrError } from '../../../errors.ts'
import type { SlabPool } from '../../../model/memory.ts'
import type { Millis } from '../../../units.ts'
import { encodeRequestBody, type WireMessage } from '../protocol/message.ts'
import { WireReader } from '../protocol/wire.ts'
import type { LinkSettings } from './link.ts'
import {
  awaitRawResponse,
  coalesceBuffers,
  encodeRequestHeader,
  type PendingRawRequest,
  type RawRequest,
  type ResponseFrame,
  ResponseFrameReader,
} from './raw-frames.ts'
import { authenticateSasl } from './sasl.ts'
import {
  brokerHungUpError,
  createSocketFactory,
  parseBrokerEndpoint,
  toConnectionError,
  unreadableDataError,
} from './socket.ts'

/** The part of a session's time after which kdr logs in again. */
const REAUTH_AT_SESSION_SHARE = 0.8

export class RawLink {
  readonly endpoint: string
  readonly #settings: LinkSettings
  readonly #reader: ResponseFrameReader
  readonly #outbox: PendingRawRequest[] = []
  readonly #sent: PendingRawRequest[] = []
  #streams: readonly Duplex[] = []
  #stream: Duplex | null = null
  #broken: KdrError | null = null
  #loggedIn = false
  #correlation = 0
  /** When data last arrived, or when the first waiting request was sent. */
  #lastDataAt = performance.now()
  #timeoutTimer: NodeJS.Timeout | undefined
  #throttledUntil = 0
  #throttleTimer: NodeJS.Timeout | undefined
  #sessionEnds = Number.POSITIVE_INFINITY

  /** Connects at once. The timeout covers connection and login. */
  constructor(endpoint: string, settings: LinkSettings, slabs: SlabPool | null, timeoutMs: Millis) {
    this.endpoint = endpoint
    this.#settings = settings
    this.#reader = new ResponseFrameReader(slabs, (frame) => this.#onFrame(frame))
    this.#connect(timeoutMs)
  }

  get broken(): boolean {
    return this.#broken !== null
  }

  get pendingRequests(): number {
    return this.#outbox.length + this.#sent.length
  }

  /**
   * The response after its correlation id; the caller must release it. The timeout is the longest silence, not the time
   * for the whole response. Errors: `broker-refused`, `broker-silent`, `broker-unreachable`, `authentication-failed`.
   */
  request(
    kind: RawRequest['kind'],
    buffers: readonly Buffer[],
    timeoutMs: Millis,
    signal: AbortSignal,
  ): Promise<ResponseFrame> {
    return this.#enqueue(this.#outbox, { kind, buffers, timeoutMs }, signal)
  }

  /** Sends nothing for this long, because the broker asked for it. */
  throttle(durationMs: Millis): void {
    if (durationMs > 0) this.#throttledUntil = Math.max(this.#throttledUntil, performance.now() + durationMs)
  }

  /** Destroys the connection; all waiting callers get `reason`. */
  destroy(reason: KdrError): void {
    if (this.#broken !== null) return
    this.#broken = reason
    clearTimeout(this.#timeoutTimer)
    clearTimeout(this.#throttleTimer)
    for (const stream of this.#streams) stream.destroy(reason)
    this.#reader.drop()
    for (const pending of [...this.#sent.splice(0), ...this.#outbox.splice(0)]) pending.reject(reason)
  }

  #enqueue(
    queue: PendingRawRequest[],
    request: Omit<RawRequest, 'correlationId'>,
    signal: AbortSignal | null,
  ): Promise<ResponseFrame> {
    if (signal?.aborted) return Promise.reject(signal.reason)
    if (this.#broken !== null) return Promise.reject(this.#broken)
    this.#correlation = (this.#correlation + 1) & 0x7fffffff
    return awaitRawResponse({ ...request, correlationId: this.#correlation }, signal, (pending) => {
      queue.push(pending)
      this.#flush()
    })
  }

  #connect(timeoutMs: Millis): void {
    const { dial, tls } = this.#settings
    this.#armLoginTimeout(timeoutMs)
    const intake = {
      buffer: () => this.#reader.buffer(),
      filled: (bytes: number) => this.#receive(() => this.#reader.filled(bytes)),
    }
    const open = createSocketFactory(
      (host, port) => dial(host, port, tls === null ? intake : undefined),
      tls,
      (streams) => this.#adopt(streams),
    )
    try {
      this.#stream = open({ ...parseBrokerEndpoint(this.endpoint), onConnect: () => this.#logIn(timeoutMs) })
      this.#stream.on('data', (chunk: Buffer) => this.#receive(() => this.#reader.take(chunk)))
    } catch (error) {
      this.destroy(toConnectionError(this.endpoint, error))
    }
  }

  #adopt(streams: readonly Duplex[]): void {
    this.#streams = streams
    for (const stream of streams) {
      stream.on('error', (error) => this.destroy(toConnectionError(this.endpoint, error)))
      for (const event of ['end', 'close']) stream.on(event, () => this.destroy(brokerHungUpError(this.endpoint)))
    }
  }

  #armLoginTimeout(timeoutMs: Millis): void {
    const onTimeout = () =>
      this.destroy(
        new KdrError(`${this.endpoint} did not accept the connection and login within ${timeoutMs} ms`, {
          code: 'broker-silent',
        }),
      )
    this.#timeoutTimer ??= setTimeout(onTimeout, timeoutMs)
  }

  /** Logs in, also again later. No other request may be open. */
  #logIn(timeoutMs: Millis): void {
    const { sasl } = this.#settings
    this.#armLoginTimeout(timeoutMs)
    const opened = () => {
      clearTimeout(this.#timeoutTimer)
      this.#timeoutTimer = undefined
      this.#loggedIn = true
      this.#flush()
    }
    if (sasl === null) {
      opened()
      return
    }
    authenticateSasl(
      this.endpoint,
      (message, request) => this.#sendLoginMessage(message, request, timeoutMs),
      sasl,
    ).then(
      (lifetime) => {
        this.#sessionEnds =
          lifetime > 0 ? performance.now() + lifetime * REAUTH_AT_SESSION_SHARE : Number.POSITIVE_INFINITY
        opened()
      },
      (error: unknown) => this.destroy(toConnectionError(this.endpoint, error)),
    )
  }

  /** Sends a message of the login before all other requests. */
  async #sendLoginMessage<Q, A>(message: WireMessage<Q, A>, request: Q, timeoutMs: Millis): Promise<A> {
    const first: PendingRawRequest[] = []
    const answer = this.#enqueue(
      first,
      { kind: message, buffers: [encodeRequestBody(message, request)], timeoutMs },
      null,
    )
    this.#write(first)
    const frame = await answer
    try {
      return message.decode(new WireReader(frame.bytes))
    } finally {
      frame.release()
    }
  }

  #flush(): void {
    if (!this.#loggedIn || this.#outbox.length === 0) return
    if (performance.now() >= this.#sessionEnds) {
      if (this.#sent.length > 0) return // flushes again when the last response has arrived
      this.#loggedIn = false
      this.#logIn(this.#outbox[0]?.timeoutMs ?? 0)
      return
    }
    const throttledMs = this.#throttledUntil - performance.now()
    if (throttledMs <= 0) {
      this.#write(this.#outbox.splice(0))
      return
    }
    this.#throttleTimer ??= setTimeout(() => {
      this.#throttleTimer = undefined
      this.#flush()
    }, throttledMs)
  }

  #write(all: readonly PendingRawRequest[]): void {
    const stream = this.#stream
    if (stream === null) return
    stream.cork()
    for (const pending of all) {
      if (pending.settled) continue
      if (this.#sent.length === 0) this.#lastDataAt = performance.now()
      this.#sent.push(pending)
      for (const piece of coalesceBuffers([encodeRequestHeader(pending, this.#settings.clientId), ...pending.buffers]))
        stream.write(piece)
    }
    stream.uncork()
    this.#armResponseTimeout()
  }

  #receive(read: () => void): void {
    if (this.#broken !== null) return
    this.#lastDataAt = performance.now()
    try {
      read()
    } catch (error) {
      this.destroy(unreadableDataError(this.endpoint, error))
    }
  }

  #onFrame(frame: ResponseFrame): void {
    const pending = this.#sent.shift()
    const correlation = frame.bytes.readInt32BE(0)
    if (pending === undefined || pending.correlationId !== correlation) {
      frame.release()
      if (pending !== undefined) this.#sent.unshift(pending)
      this.destroy(
        unreadableDataError(this.endpoint, new RangeError(`an answer to request ${correlation} out of order`)),
      )
      return
    }
    if (pending.settled) frame.release()
    else pending.resolve({ bytes: frame.bytes.subarray(4), release: frame.release })
    if (this.#sent.length === 0 && this.#loggedIn) {
      clearTimeout(this.#timeoutTimer)
      this.#timeoutTimer = undefined
      this.#flush()
    }
  }

  /** One timer for all requests: it checks again when the first of them could be late. */
  #armResponseTimeout(): void {
    if (this.#timeoutTimer !== undefined || this.#broken !== null || !this.#loggedIn) return
    const [first] = this.#sent
    if (first === undefined) return
    const left = Math.max(this.#lastDataAt, this.#throttledUntil) + first.timeoutMs - performance.now()
    if (left <= 0) {
      this.destroy(
        new KdrError(`${this.endpoint} did not answer ${first.kind.name} within ${Math.round(first.timeoutMs)} ms`, {
          code: 'broker-silent',
        }),
      )
      return
    }
    this.#timeoutTimer = setTimeout(() => {
      this.#timeoutTimer = undefined
      this.#armResponseTimeout()
    }, left)
  }
}
