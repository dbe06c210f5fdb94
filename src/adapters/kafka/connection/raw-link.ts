// A connection to one broker that is built for gigabytes of record batches, which kafkajs would copy several times. It
// sends several requests in order, without waiting for responses and without copying their buffers. The responses
// arrive in the same order, each in its own buffer.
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
import { lacksCredentials, SaslSession, type SendSaslRequest } from './sasl.ts'
import {
  brokerHungUpError,
  createSocketFactory,
  parseBrokerEndpoint,
  toConnectionError,
  unreadableDataError,
} from './socket.ts'
import { Throttle } from './throttle.ts'

export class RawLink {
  readonly endpoint: string
  readonly #settings: LinkSettings
  /** The pool of large reusable buffers into which responses are read. If it is null, each response gets its own. */
  readonly #slabs: SlabPool | null
  readonly #timeoutMs: Millis
  readonly #session: SaslSession | null
  /** The requests that are not sent yet. */
  readonly #outbox: PendingRawRequest[] = []
  /** The requests that are sent and wait for their response, oldest first. */
  readonly #sent: PendingRawRequest[] = []
  #reader: ResponseFrameReader | null = null
  /**
   * The streams of the current connection: the socket, and with TLS also the stream beneath it. Each connection has a
   * new array, so a callback can tell by comparing it that its own connection has been replaced.
   */
  #streams: readonly Duplex[] = []
  #stream: Duplex | null = null
  #broken: KdrError | null = null
  #loggedIn = false
  #correlation = 0
  /** When data last arrived, or when the first waiting request was sent. */
  #lastDataAt = performance.now()
  #timeoutTimer: NodeJS.Timeout | undefined
  readonly #throttle = new Throttle()
  #throttleTimer: NodeJS.Timeout | undefined
  #reauthenticating = false
  #onLateBytes: (() => void) | null = null

  /** Connects at once. The timeout covers connection and login. */
  constructor(endpoint: string, settings: LinkSettings, slabs: SlabPool | null, timeoutMs: Millis) {
    this.endpoint = endpoint
    this.#settings = settings
    this.#slabs = slabs
    this.#timeoutMs = timeoutMs
    this.#session = settings.sasl === null ? null : new SaslSession(endpoint, settings.sasl, timeoutMs)
    this.#connect()
  }

  get broken(): boolean {
    return this.#broken !== null
  }

  get pendingRequests(): number {
    return this.#outbox.length + this.#sent.length
  }

  /**
   * Sends a request, and returns the bytes of the response after its correlation id. The caller must release them. The
   * timeout limits the longest silence, not the time for the whole response.
   *
   * Throws `broker-refused`, `broker-silent`, `broker-unreachable`, `authentication-failed`, `no-token` or `no-ticket`.
   */
  request(
    kind: RawRequest['kind'],
    buffers: readonly Buffer[],
    timeoutMs: Millis,
    signal: AbortSignal,
    onLate?: RawRequest['onLate'],
  ): Promise<ResponseFrame> {
    return this.#enqueue(this.#outbox, { kind, buffers, timeoutMs, onLate }, signal)
  }

  /** Sends nothing for this long, because the broker asked for it. The wait is reported to the `waiting` caller. */
  throttle(durationMs: Millis, waiting?: { readonly request: string; readonly signal: AbortSignal }): void {
    if (durationMs <= 0) return
    this.#throttle.record(this.endpoint, durationMs)
    if (waiting !== undefined) this.#throttle.announce(waiting.request, waiting.signal)
  }

  /** Destroys the connection; all waiting callers get `reason`. */
  destroy(reason: KdrError): void {
    if (this.#broken !== null) return
    this.#broken = reason
    clearTimeout(this.#timeoutTimer)
    clearTimeout(this.#throttleTimer)
    this.#disconnect(reason)
    for (const pending of this.#outbox.splice(0)) pending.reject(reason)
  }

  /**
   * Like `destroy`, but if the request on which the broker works has `onLate`, the connection stays open until the first
   * bytes of its answer arrive.
   */
  abandon(reason: KdrError): void {
    const [streams, reader, onLate] = [this.#streams, this.#reader, this.#sent[0]?.onLate]
    if (onLate !== undefined && reader !== null) {
      const answer = new Promise<void>((resolve, reject) => {
        this.#onLateBytes = resolve
        for (const stream of streams) for (const event of ['end', 'close']) stream.once(event, () => reject(reason))
      })
      const hangUp = () => {
        for (const stream of streams) stream.destroy()
        reader.drop()
      }
      this.#streams = []
      this.#reader = null
      onLate({ answer, hangUp })
    }
    this.destroy(reason)
  }

  /** Closes the connection, and rejects the requests that were sent. Unsent requests stay in the outbox. */
  #disconnect(reason: KdrError): void {
    const streams = this.#streams
    this.#streams = []
    for (const stream of streams) stream.destroy(reason)
    this.#reader?.drop()
    this.#reader = null
    for (const pending of this.#sent.splice(0)) pending.reject(reason)
  }

  /**
   * Handles the failure of the connection with these streams, which normally destroys the link. During a
   * re-authentication, kdr reconnects instead: a broker refuses one that comes too soon or has another principal, and a
   * new connection has neither limit. No request is in flight at that time.
   */
  #onConnectionLost(streams: readonly Duplex[], reason: KdrError): void {
    if (streams !== this.#streams) return
    if (this.#reauthenticating && !lacksCredentials(reason)) {
      this.#reauthenticating = false
      this.#disconnect(reason)
      this.#connect()
    } else this.destroy(reason)
  }

  #enqueue(
    queue: PendingRawRequest[],
    request: Omit<RawRequest, 'correlationId'>,
    signal: AbortSignal | null,
  ): Promise<ResponseFrame> {
    if (signal?.aborted) return Promise.reject(signal.reason)
    if (this.#broken !== null) return Promise.reject(this.#broken)
    // The correlation id is a signed 32-bit number, so it starts again at 0 before it would turn negative.
    this.#correlation = (this.#correlation + 1) & 0x7fffffff
    return awaitRawResponse({ ...request, correlationId: this.#correlation }, signal, (pending) => {
      queue.push(pending)
      this.#flush()
    })
  }

  #connect(): void {
    const { dial, tls } = this.#settings
    this.#armLoginTimeout()
    const reader = new ResponseFrameReader(this.#slabs, (frame) => this.#onFrame(frame))
    this.#reader = reader
    const intake = {
      buffer: () => reader.buffer(),
      filled: (bytes: number) => this.#receive(reader, () => reader.filled(bytes)),
    }

    // A plain socket writes directly into the reader's memory (`intake`). With TLS, the decrypted bytes arrive as
    // `data` events instead.
    const openSocket = createSocketFactory(
      (host, port) => dial(host, port, tls === null ? intake : undefined),
      tls,
      (streams) => this.#watchStreams(streams),
    )
    try {
      this.#stream = openSocket({ ...parseBrokerEndpoint(this.endpoint), onConnect: () => this.#logIn() })
      this.#stream.on('data', (chunk: Buffer) => this.#receive(reader, () => reader.take(chunk)))
    } catch (error) {
      this.destroy(toConnectionError(this.endpoint, error))
    }
  }

  #watchStreams(streams: readonly Duplex[]): void {
    this.#streams = streams
    for (const stream of streams) {
      stream.on('error', (error) => this.#onConnectionLost(streams, toConnectionError(this.endpoint, error)))
      for (const event of ['end', 'close'])
        stream.on(event, () => this.#onConnectionLost(streams, brokerHungUpError(this.endpoint)))
    }
  }

  #armLoginTimeout(): void {
    const timeoutMs = this.#timeoutMs
    const onTimeout = () =>
      this.destroy(
        this.#session?.explainTimeout(timeoutMs) ??
          new KdrError(`${this.endpoint} did not accept the connection and login within ${timeoutMs} ms`, {
            code: 'broker-silent',
          }),
      )
    this.#timeoutTimer ??= setTimeout(onTimeout, timeoutMs)
  }

  /** Logs in or re-authenticates. No other request may be in flight. */
  #logIn(): void {
    const streams = this.#streams
    const onLoggedIn = () => {
      if (streams !== this.#streams) return
      clearTimeout(this.#timeoutTimer)
      this.#timeoutTimer = undefined
      this.#loggedIn = true
      this.#reauthenticating = false
      this.#flush()
    }

    if (this.#session === null) {
      onLoggedIn()
      return
    }

    this.#armLoginTimeout()
    const send: SendSaslRequest = (message, request) =>
      streams === this.#streams
        ? this.#sendLoginMessage(message, request)
        : Promise.reject(brokerHungUpError(this.endpoint))
    this.#session
      .logIn(send)
      .then(onLoggedIn, (error) => this.#onConnectionLost(streams, toConnectionError(this.endpoint, error)))
  }

  /** Sends a message of the login before all other requests. */
  async #sendLoginMessage<Q, A>(message: WireMessage<Q, A>, request: Q): Promise<A> {
    // The message gets a queue of its own, because the outbox is not sent until the login has ended.
    const loginQueue: PendingRawRequest[] = []
    const answer = this.#enqueue(
      loginQueue,
      { kind: message, buffers: [encodeRequestBody(message, request)], timeoutMs: this.#timeoutMs },
      null,
    )
    this.#write(loginQueue)
    const frame = await answer
    try {
      return message.decode(new WireReader(frame.bytes))
    } finally {
      frame.release()
    }
  }

  /** Sends the outbox, unless a login or the broker's throttling has to end first. */
  #flush(): void {
    if (!this.#loggedIn || this.#outbox.length === 0) return

    if (this.#session?.due === true) {
      if (this.#sent.length > 0) return // flushes again when the last response has arrived
      this.#loggedIn = false
      this.#reauthenticating = true
      this.#logIn()
      return
    }

    const throttledMs = this.#throttle.remaining
    if (throttledMs <= 0) {
      this.#write(this.#outbox.splice(0))
      return
    }
    this.#throttleTimer ??= setTimeout(() => {
      this.#throttleTimer = undefined
      this.#flush()
    }, throttledMs)
  }

  #write(requests: readonly PendingRawRequest[]): void {
    const stream = this.#stream
    if (stream === null) return
    stream.cork()
    for (const pending of requests) {
      // The caller has aborted this request while it was in the outbox.
      if (pending.settled) continue
      if (this.#sent.length === 0) this.#lastDataAt = performance.now()
      this.#sent.push(pending)
      for (const piece of coalesceBuffers([encodeRequestHeader(pending, this.#settings.clientId), ...pending.buffers]))
        stream.write(piece)
    }
    stream.uncork()
    this.#armResponseTimeout()
  }

  #receive(reader: ResponseFrameReader, read: () => void): void {
    this.#onLateBytes?.()
    if (reader !== this.#reader) return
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
      // Put the request back, so that `destroy` rejects it with the others.
      if (pending !== undefined) this.#sent.unshift(pending)
      this.destroy(
        unreadableDataError(this.endpoint, new RangeError(`an answer to request ${correlation} out of order`)),
      )
      return
    }

    if (pending.settled) frame.release()
    // The caller gets the bytes after the correlation id.
    else pending.resolve({ bytes: frame.bytes.subarray(4), release: frame.release })
    if (this.#sent.length === 0 && this.#loggedIn) {
      clearTimeout(this.#timeoutTimer)
      this.#timeoutTimer = undefined
      this.#flush()
    }
  }

  /**
   * Sets the one timer that serves all requests. It fires when the oldest request could be late, and then checks again.
   */
  #armResponseTimeout(): void {
    if (this.#timeoutTimer !== undefined || this.#broken !== null || !this.#loggedIn) return
    const [oldest] = this.#sent
    if (oldest === undefined) return
    const timeLeft = Math.max(this.#lastDataAt, this.#throttle.until) + oldest.timeoutMs - performance.now()
    if (timeLeft <= 0) {
      this.abandon(
        new KdrError(`${this.endpoint} did not answer ${oldest.kind.name} within ${Math.round(oldest.timeoutMs)} ms`, {
          code: 'broker-silent',
        }),
      )
      return
    }
    this.#timeoutTimer = setTimeout(() => {
      this.#timeoutTimer = undefined
      this.#armResponseTimeout()
    }, timeLeft)
  }
}
