// A link is one connection to one broker, with a timeout for every request. A broker that accepts connections but never
// answers (SIGSTOP, a full disk queue) delays kdr only by that timeout. The connection is then destroyed at once, so
// that it does not keep the process alive.
import type { Duplex } from 'node:stream'
import { TLSSocket } from 'node:tls'
import { hasCode, KdrError } from '../../../errors.ts'
import type { SaslCredentials } from '../../../model/connection.ts'
import { limitHeapGrowth } from '../../../model/memory.ts'
import type { ListenerSource, ReceiveBuffer } from '../../../ports/platform.ts'
import { type Instant, KIB, type Millis, toInstantOrNull } from '../../../units.ts'
import type { TlsSettingNames } from '../../system/tls.ts'
import { decodeResponse, type WireMessage } from '../protocol/message.ts'
import { WireWriter } from '../protocol/wire.ts'
import { type ApiVersionRanges, createKafkajsConnection, type KafkajsConnection, loadKafkajs } from './kafkajs.ts'
import { findMissingLogin, lacksCredentials, SaslSession, type SendSaslRequest } from './sasl.ts'
import {
  brokerHungUpError,
  clientClosedError,
  createSocketFactory,
  type KafkaTlsSettings,
  parseBrokerEndpoint,
  toConnectionError,
  unreadableDataError,
} from './socket.ts'
import { Throttle } from './throttle.ts'
import { awaitResponse, type LateAnswer } from './timeouts.ts'

/** A source of bootstrap addresses that can switch to others when the current ones stop answering. */
export interface BootstrapRoute {
  /** Returns the current addresses. It returns the same array object until they change. */
  listAddresses(): readonly string[]
  /**
   * Looks for other addresses; call it when none answers. It never rejects, and goes on if the caller stops waiting.
   */
  chooseAgain(): Promise<void>
}

export interface LinkSettings {
  readonly clientId: string
  readonly tls: KafkaTlsSettings | null
  /** The names of the user's TLS settings, for the advice after a failed handshake. */
  readonly tlsNames?: TlsSettingNames
  readonly sasl: SaslCredentials | null
  /**
   * Reads the Kafka listener that an operator or a chart declares, with its addresses and credentials. If this is set,
   * `tls` and `sasl` may change, so each new connection reads them again.
   */
  readonly listener?: ListenerSource | undefined
  /** Supplies bootstrap addresses in place of the fixed ones. */
  readonly route?: BootstrapRoute | undefined
  /** Throws if the broker at this address belongs to another cluster. Its Metadata then does not count. */
  readonly checkClusterId?: (id: string, address: string, signal: AbortSignal) => Promise<void>
  /** `platform.dial`, which opens every connection. */
  readonly dial: (host: string, port: number, intake?: ReceiveBuffer) => Duplex
  /** Time limit for one request to one broker: a hung broker costs no more than this. */
  readonly requestTimeout: Millis
}

/**
 * A timeout normally destroys the link, because a broker answers in order and later responses would be late too. A
 * request with this callback leaves it open after a timeout or an abort, and hands over the answer that is still due.
 */
type OnLateAnswer = (late: LateAnswer) => void

/** After a response of this size, kdr limits the growth of its heap. That is about the Metadata of 6,000 partitions. */
const LARGE_RESPONSE_BYTES = 256 * KIB

/**
 * Builds the error for a request that the broker does not offer. `newest` is its newest version of that API, or -1 for
 * none.
 */
const notOfferedError = (endpoint: string, { name, version }: { name: string; version: number }, newest: number) => {
  const isTooOld = newest >= 0 && newest < version
  return new KdrError(`${endpoint} does not offer ${name} v${version}${isTooOld ? `, only up to v${newest}` : ''}`, {
    code: 'api-not-offered',
    ...(isTooOld && {
      hint: 'kdr needs the requests of Kafka 2.8 or later. Azure Event Hubs and Redpanda 24.3 lack them',
    }),
  })
}

/**
 * A login gets this many request timeouts, because it has several requests, and may have to ask a token server or a
 * KDC.
 */
const LOGIN_TIMEOUT_FACTOR = 2

export class BrokerLink {
  readonly endpoint: string
  readonly #settings: LinkSettings
  readonly #session: SaslSession | null
  readonly #throttle: Throttle
  /** The requests that are sent and have no response yet. */
  readonly #inFlight = new Set<{ readonly name: string; readonly signal: AbortSignal }>()
  /** The login that is under way. */
  #login: Promise<void> | null = null
  /**
   * Set only during a re-authentication. A lost connection is then reported here and replaced, instead of breaking the
   * link.
   */
  #onConnectionLost: ((reason: KdrError) => void) | null = null
  /** Whether the broker has answered a request other than ApiVersions and the login. */
  #hasAnswered = false
  /** Whether a request has handed over its late answer. The link then takes no new requests. */
  #isRetired = false
  #streams: readonly Duplex[] = []
  #connection: KafkajsConnection | null = null
  /** The first connect, which ends with the broker's API versions. */
  #ready: Promise<ApiVersionRanges> | null = null
  #broken: KdrError | null = null
  #certificateFrom: Instant | null = null
  #certificateUntil: Instant | null = null
  /**
   * The reject functions of the waiting callers. Racing each request against one long-lived promise instead would keep
   * every response in memory.
   */
  readonly #waiting = new Set<(reason: KdrError) => void>()

  constructor(endpoint: string, settings: LinkSettings, throttle = new Throttle()) {
    this.endpoint = endpoint
    this.#throttle = throttle
    this.#settings = settings
    this.#session = settings.sasl === null ? null : new SaslSession(endpoint, settings.sasl, settings.requestTimeout)
  }

  /** Whether the link was destroyed, or only waits for a late answer. A broken link must not be used again. */
  get broken(): boolean {
    return this.#broken !== null || this.#isRetired
  }

  get hasAnswered(): boolean {
    return this.#hasAnswered
  }

  /** Connects and logs in if necessary, and returns the API versions that the broker offers. */
  async versions(signal: AbortSignal): Promise<ApiVersionRanges> {
    this.#ready ??= this.#connect()
    const versions = await this.#withTimeout('ApiVersions', this.#ready, this.#settings.requestTimeout, signal)
    if (this.#session?.established === false) await this.#awaitLogin(this.#session, 0, signal)
    return versions
  }

  /** The expiry of the server's certificate, even if kdr has refused it. It is null if there was no TLS handshake. */
  get certificateUntil(): Instant | null {
    return this.#certificateUntil
  }

  /** The start date of that certificate. */
  get certificateFrom(): Instant | null {
    return this.#certificateFrom
  }

  /** Whether the broker offers the message in kdr's version. */
  async offers(message: Pick<WireMessage<never, unknown>, 'key' | 'version'>, signal: AbortSignal): Promise<boolean> {
    const range = (await this.versions(signal))[message.key]
    return range !== undefined && range.minVersion <= message.version && message.version <= range.maxVersion
  }

  /** The newest version that the broker offers for this API; -1 where it does not have it. */
  async newest(key: number, signal: AbortSignal): Promise<number> {
    return (await this.versions(signal))[key]?.maxVersion ?? -1
  }

  /**
   * Sends a request in a version that the broker offers, and returns the decoded response. `extraTimeout` is the time
   * that the request itself allows the broker to wait.
   *
   * Throws `broker-refused`, `broker-silent`, `broker-unreachable`, `authentication-failed`, `api-not-offered`,
   * `malformed-answer`, `no-token` or `no-ticket`.
   */
  async request<Q, A>(
    message: WireMessage<Q, A>,
    request: Q,
    signal: AbortSignal,
    extraTimeout: Millis = 0,
    onLate?: OnLateAnswer,
  ): Promise<A> {
    signal.throwIfAborted()
    if (!(await this.offers(message, signal))) {
      if (message.older !== undefined) return this.request(message.older, request, signal, extraTimeout, onLate)
      throw notOfferedError(this.endpoint, message, await this.newest(message.key, signal))
    }

    // Some versions of a request take only one item at a time. `splitting` turns such a request into several.
    if (message.splitting === undefined) return this.#exchange(message, request, signal, extraTimeout, onLate)
    const answers: A[] = []
    for (const part of message.splitting.split(request))
      answers.push(await this.#exchange(message, part, signal, extraTimeout, onLate))
    return message.splitting.join(request, answers)
  }

  /** Sends one request and decodes its response. First waits for a quota, and logs in again if that is due. */
  async #exchange<Q, A>(
    message: WireMessage<Q, A>,
    request: Q,
    signal: AbortSignal,
    extraTimeout: Millis,
    onLate?: OnLateAnswer,
  ): Promise<A> {
    if (this.#throttle.remaining > 0) await this.#throttle.wait(message.name, signal)
    while (this.#session?.due === true) await this.#awaitLogin(this.#session, extraTimeout, signal)
    const sent = { name: message.name, signal }
    this.#inFlight.add(sent)
    const payload = await this.#withTimeout(
      message.name,
      this.#send(this.#connection, message, request),
      this.#settings.requestTimeout + extraTimeout,
      signal,
      onLate,
    )
      .finally(() => this.#inFlight.delete(sent))
      .catch(async (error: unknown) => {
        // A SASL listener answers ApiVersions, and hangs up at the first other request of a client without a login.
        const mayLackLogin = this.#session === null && !this.#hasAnswered && hasCode(error, 'broker-refused')
        throw (mayLackLogin ? await this.#probeForLogin(signal) : null) ?? error
      })
    this.#hasAnswered = true
    if (payload.length > LARGE_RESPONSE_BYTES) limitHeapGrowth()
    return decodeResponse(this.endpoint, message, payload, (duration) => {
      this.#throttle.record(this.endpoint, duration)
      for (const other of this.#inFlight) this.#throttle.announce(other.name, other.signal)
    })
  }

  /**
   * Checks on a new connection whether the listener requires a login. Returns an error that says so, or null if it does
   * not or does not say.
   */
  async #probeForLogin(signal: AbortSignal): Promise<KdrError | null> {
    const probe = new BrokerLink(this.endpoint, this.#settings)
    // Without this flag, a failure of the probe would start another probe.
    probe.#hasAnswered = true
    try {
      return await findMissingLogin(this.endpoint, (message, request) => probe.request(message, request, signal))
    } catch {
      signal.throwIfAborted()
      return null
    } finally {
      probe.destroy(clientClosedError())
    }
  }

  /** Waits for the login, which all callers share. A failed login destroys the link, and so rejects the callers. */
  #awaitLogin(session: SaslSession, extraTimeout: Millis, signal: AbortSignal): Promise<void> {
    this.#login ??= this.#logIn(session)
      .catch((error: unknown) => this.destroy(toConnectionError(this.endpoint, error)))
      .finally(() => {
        this.#login = null
      })
    const timeoutMs = LOGIN_TIMEOUT_FACTOR * this.#settings.requestTimeout + extraTimeout
    return this.#withTimeout('the login', this.#login, timeoutMs, signal)
  }

  /**
   * Logs in, or re-authenticates on the open connection. A broker refuses a re-authentication that comes too soon or
   * has another principal. kdr then logs in on a new connection, which has neither limit.
   */
  async #logIn(session: SaslSession): Promise<void> {
    const sendOn =
      (connection: KafkajsConnection | null): SendSaslRequest =>
      async (message, request) =>
        decodeResponse(this.endpoint, message, await this.#send(connection, message, request))
    if (this.#broken !== null) return

    if (session.established) {
      try {
        return await new Promise((resolve, reject) => {
          this.#onConnectionLost = reject
          session.logIn(sendOn(this.#connection)).then(resolve, reject)
        })
      } catch (error) {
        if (this.#broken !== null || lacksCredentials(error)) throw error
      } finally {
        this.#onConnectionLost = null
      }
      // The re-authentication has failed, so kdr replaces the connection.
      this.#disconnect(brokerHungUpError(this.endpoint))
      await this.#connect()
    }
    await session.logIn(sendOn(this.#connection))
  }

  /** Destroys the connection; all waiting callers get `reason`. */
  destroy(reason: KdrError): void {
    if (this.#broken !== null) return
    this.#broken = reason
    for (const reject of this.#waiting) reject(reason)
    this.#disconnect(reason)
  }

  #disconnect(reason: KdrError): void {
    const streams = this.#streams
    this.#streams = []
    this.#connection?.rejectRequests(reason)
    this.#connection?.requestQueue.destroy()
    for (const stream of streams) stream.destroy(reason)
  }

  /** Returns the result of `work`, but rejects at once if the link is destroyed first. */
  #unlessBroken<T>(work: Promise<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      if (this.#broken !== null) reject(this.#broken)
      this.#waiting.add(reject)
      work.then(resolve, reject).finally(() => this.#waiting.delete(reject))
    })
  }

  /**
   * Waits for `work`, and destroys the link if it fails or times out. An abort leaves the link open, and so does a
   * timeout with `onLate`.
   */
  async #withTimeout<T>(
    what: string,
    work: Promise<T>,
    timeoutMs: Millis,
    signal: AbortSignal,
    onLate?: OnLateAnswer,
  ): Promise<T> {
    let timeoutError: KdrError | null = null
    const buildTimeoutError = (): KdrError => {
      timeoutError =
        this.#session?.explainTimeout(timeoutMs) ??
        new KdrError(`${this.endpoint} did not answer ${what} within ${timeoutMs} ms`, {
          code: 'broker-silent',
        })
      return timeoutError
    }

    try {
      return await awaitResponse(
        this.#unlessBroken(work),
        timeoutMs,
        signal,
        buildTimeoutError,
        () => this.#throttle.until,
      )
    } catch (error) {
      const timedOut = timeoutError !== null && error === timeoutError
      if (onLate !== undefined && (signal.aborted || timedOut)) {
        this.#isRetired = true
        const hangUp = () => this.destroy(new KdrError(`${what} was abandoned`, { code: 'abandoned' }))
        onLate({ answer: this.#unlessBroken(work), hangUp })
      }
      if (signal.aborted) throw signal.reason
      if (onLate !== undefined && timedOut) throw error
      const reason = toConnectionError(this.endpoint, error)
      this.destroy(reason)
      throw this.#broken ?? reason
    }
  }

  async #connect(): Promise<ApiVersionRanges> {
    const { clientId, tls, dial, requestTimeout } = this.#settings
    const onCreated = (streams: readonly Duplex[]) => this.#watchStreams(streams)
    const { broker, connection } = createKafkajsConnection({
      ...parseBrokerEndpoint(this.endpoint),
      clientId,
      tls: tls !== null,
      socketFactory: createSocketFactory(dial, tls, onCreated),
      timeout: requestTimeout,
      onUnreadable: (cause) => this.destroy(unreadableDataError(this.endpoint, cause)),
    })
    this.#connection = connection
    await broker.connect()
    return broker.versions ?? {}
  }

  /**
   * Watches the streams of a new connection for errors and for their closing. kafkajs itself does not notice a stream
   * that closes without an `end` or `error` event.
   */
  #watchStreams(streams: readonly Duplex[]): void {
    this.#streams = streams
    const lose = (reason: KdrError): void => {
      // Ignore the events of a connection that has been replaced or closed.
      if (this.#streams !== streams) return
      if (this.#onConnectionLost === null) this.destroy(reason)
      else this.#onConnectionLost(reason)
    }
    for (const stream of streams) {
      // Read the expiry before Node verifies the certificate, because a refused certificate can no longer be read.
      if (stream instanceof TLSSocket)
        stream.prependOnceListener('secure', () => {
          const certificate = stream.getPeerCertificate()
          this.#certificateFrom = toInstantOrNull(certificate.valid_from)
          this.#certificateUntil = toInstantOrNull(certificate.valid_to)
        })
      stream.on('error', (error) => lose(toConnectionError(this.endpoint, error)))
      stream.on('close', () => lose(brokerHungUpError(this.endpoint)))
      if (this.#broken !== null) stream.destroy(this.#broken)
    }
  }

  /** Sends a request through kafkajs, and returns the bytes of the response without decoding them. */
  #send<Q, A>(connection: KafkajsConnection | null, message: WireMessage<Q, A>, body: Q): Promise<Buffer> {
    const { Encoder } = loadKafkajs()
    const encode = async () => {
      const writer = new WireWriter()
      if (message.flexible) writer.tags() // of the request header
      message.encode(writer, body)
      const encoder = new Encoder()
      encoder.writeBufferInternal(writer.finish())
      return encoder
    }
    const passThrough = async (payload: Buffer) => payload
    const request = { apiKey: message.key, apiVersion: message.version, apiName: message.name, encode }
    if (connection === null) return Promise.reject(new Error('not connected'))
    return connection.send({
      request,
      response: { decode: passThrough, parse: passThrough },
      logResponseError: false,
    })
  }
}
