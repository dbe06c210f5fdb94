// The only file that uses kafkajs. Its public client throws for partitions without a leader, and offers neither raw
// record batches nor newer requests such as DescribeQuorum. So kdr uses only its connection layer, for framing,
// correlation ids and the version handshake. That layer is internal, and two of its modules are patched here, so kafkajs
// is pinned to exactly 2.2.4. Check this file before an upgrade. kafkajs is loaded when the first connection is opened.
import { createRequire } from 'node:module'
import type { Duplex } from 'node:stream'
import { KdrError } from '../../../errors.ts'
import { MIB, type Millis } from '../../../units.ts'
import { isTlsAlert, NEEDS_TLS } from '../../system/tls.ts'
import { frameLengthError, LENGTH_FIELD_BYTES } from './raw-frames.ts'

const require = createRequire(import.meta.url)

/** A logger that discards kafkajs's log. Failures still reach the caller as errors. */
const SILENT_LOGGER = {
  namespace: (): object => SILENT_LOGGER,
  debug: () => {},
  info: () => {},
  warn: () => {},
  error: () => {},
}

export type KafkajsSocketFactory = (options: {
  readonly host: string
  readonly port: number
  readonly onConnect: () => void
}) => Duplex

/** The part of `network/requestQueue` that kdr uses. */
interface KafkajsRequestQueue {
  readonly pending: readonly unknown[]
  scheduleCheckPendingRequests(): void
  destroy(): void
}

/** The part of `network/connection` that kdr uses. */
export interface KafkajsConnection {
  readonly requestQueue: KafkajsRequestQueue
  rejectRequests(error: Error): void
  /**
   * Parses data from the broker. If the data is not a Kafka response, it throws, or takes it for a huge length and
   * waits.
   */
  processData(data: Buffer): void
  /** Length of the answer that is being received, with its length field. */
  readonly bytesNeeded: number
  send(protocol: {
    readonly request: {
      readonly apiKey: number
      readonly apiVersion: number
      readonly apiName: string
      readonly encode: () => Promise<unknown>
    }
    readonly response: {
      readonly decode: (payload: Buffer) => Promise<Buffer>
      readonly parse: (payload: Buffer) => Promise<Buffer>
    }
    readonly logResponseError: boolean
  }): Promise<Buffer>
}

/** Highest and lowest version a broker offers of an API, by its key. */
export type ApiVersionRanges = Readonly<Record<number, { readonly minVersion: number; readonly maxVersion: number }>>

interface KafkajsBroker {
  readonly versions: ApiVersionRanges | null
  /** Connects, and asks ApiVersions. */
  connect(): Promise<void>
}

interface KafkajsDecoder {
  readonly buffer: Buffer
  readonly offset: number
  readArray<T>(reader: (decoder: KafkajsDecoder) => T): T[]
}

interface KafkajsInternals {
  readonly ConnectionPool: new (options: object) => { readonly pool: readonly KafkajsConnection[] }
  readonly Broker: new (options: object) => KafkajsBroker
  readonly Encoder: new () => { writeBufferInternal(buffer: Buffer): void }
}

let cachedInternals: KafkajsInternals | undefined

/**
 * Patches kafkajs's decoder to refuse an array with more items than there are bytes left. kafkajs would otherwise
 * allocate memory for any count that a response claims.
 */
const limitArrayLengths = (prototype: KafkajsDecoder): void => {
  const readArray = prototype.readArray
  prototype.readArray = function (reader) {
    const [claimedItems, bytesLeft] = [this.buffer.readInt32BE(this.offset), this.buffer.length - this.offset - 4]
    if (claimedItems > bytesLeft) throw new RangeError(`${claimedItems} items in ${bytesLeft} bytes`)
    return readArray.call(this, reader) as ReturnType<typeof reader>[]
  }
}

/** Loads and patches the internal modules of kafkajs at the first call, and returns them. */
export const loadKafkajs = (): KafkajsInternals => {
  if (cachedInternals === undefined) {
    limitArrayLengths(require('kafkajs/src/protocol/decoder').prototype)
    suppressIdleTimer(require('kafkajs/src/network/requestQueue').prototype)
    cachedInternals = {
      ConnectionPool: require('kafkajs/src/network/connectionPool'),
      Broker: require('kafkajs/src/broker'),
      Encoder: require('kafkajs/src/protocol/encoder'),
    }
  }
  return cachedInternals
}

export interface KafkajsConnectOptions {
  readonly host: string
  readonly port: number
  readonly clientId: string
  readonly socketFactory: KafkajsSocketFactory
  readonly tls: boolean
  readonly timeout: Millis
  /** Called when the program on that port sends data that no broker would send. */
  readonly onUnreadable: (why: unknown) => void
}

/**
 * Creates one connection without a login. It is open once `broker.connect()` resolves. The caller must enforce
 * timeouts.
 */
export const createKafkajsConnection = (
  options: KafkajsConnectOptions,
): { readonly broker: KafkajsBroker; readonly connection: KafkajsConnection } => {
  const { ConnectionPool, Broker } = loadKafkajs()
  const pool = new ConnectionPool({
    host: options.host,
    port: options.port,
    clientId: options.clientId,
    logger: SILENT_LOGGER,
    socketFactory: options.socketFactory,
    ssl: options.tls ? {} : null,
    requestTimeout: options.timeout,
    connectionTimeout: options.timeout,
    enforceRequestTimeout: false, // it would poll at intervals, and a link has its own deadlines
  })
  const broker = new Broker({ connectionPool: pool, logger: SILENT_LOGGER, authenticationTimeout: options.timeout })
  const connection = pool.pool[0] as KafkajsConnection
  catchMalformedResponses(connection, options.onUnreadable)
  return { broker, connection }
}

/**
 * Patches kafkajs so that it sets no timer while no request waits. It would set one after every response, mostly with a
 * negative delay, about which Node warns (kafkajs#1751).
 */
const suppressIdleTimer = (prototype: KafkajsRequestQueue): void => {
  const schedule = prototype.scheduleCheckPendingRequests
  prototype.scheduleCheckPendingRequests = function () {
    if (this.pending.length > 0) schedule.call(this)
  }
}

/**
 * The size limit of a response through kafkajs. Real ones are smaller, because backups and restores move their records
 * through `RawLink`.
 */
const MAX_KAFKAJS_RESPONSE_BYTES = 256 * MIB

/**
 * Reports unreadable data to the callback. kafkajs parses inside the socket's data handler, where an exception would
 * end the process.
 */
const catchMalformedResponses = (
  connection: KafkajsConnection,
  unreadable: KafkajsConnectOptions['onUnreadable'],
): void => {
  const read = connection.processData.bind(connection)
  let failed = false
  let isFirst = true
  const fail = (why: unknown): void => {
    failed = true
    unreadable(why)
  }
  connection.processData = (data) => {
    if (failed) return
    // A TLS listener answers a client without TLS with an alert.
    if (isFirst && isTlsAlert(data)) return fail(new KdrError(NEEDS_TLS.why, { code: NEEDS_TLS.kind }))
    isFirst = false
    try {
      read(data)
    } catch (error) {
      return fail(error)
    }
    if (connection.bytesNeeded > MAX_KAFKAJS_RESPONSE_BYTES)
      fail(frameLengthError(connection.bytesNeeded - LENGTH_FIELD_BYTES))
  }
}
