// Opens the socket to a broker, with TLS if needed, and classifies connection errors by what they prove about the
// broker.
import type { Duplex } from 'node:stream'
import { compact } from '../../../collections.ts'
import type { ErrorCode } from '../../../error-codes.ts'
import { errorMessage, hasCode, KdrError } from '../../../errors.ts'
import { adviseLongerTimeout, type Message } from '../../../model/advice.ts'
import { connectTls, explainTlsError, NEEDS_TLS, type TlsSettings } from '../../system/tls.ts'
import type { KafkajsSocketFactory } from './kafkajs.ts'
import { HttpAnswerError } from './raw-frames.ts'

const REFUSED_ERROR_CODES = ['ECONNREFUSED', 'ECONNRESET', 'EPIPE']

const HTTP_ANSWER_HINT = 'check that the address and the port are those of a Kafka listener'

/** Splits an endpoint such as `host:9092` or `[::1]:9092` into host and port. */
export const parseBrokerEndpoint = (endpoint: string): { readonly host: string; readonly port: number } => {
  const colon = endpoint.lastIndexOf(':')
  return { host: endpoint.slice(0, colon).replace(/^\[(.*)\]$/, '$1'), port: Number(endpoint.slice(colon + 1)) }
}

export const unreadableDataError = (endpoint: string, cause: unknown): KdrError => {
  const code = 'malformed-answer'
  if (cause instanceof HttpAnswerError)
    return new KdrError(`${endpoint}: ${cause.message}`, { code, cause, hint: HTTP_ANSWER_HINT })
  const what = hasCode(cause, NEEDS_TLS.kind) ? endpoint : `${endpoint} sent data that kdr cannot read`
  return new KdrError(`${what}: ${errorMessage(cause)}`, { code, cause })
}

export const brokerHungUpError = (endpoint: string): KdrError =>
  new KdrError(`${endpoint} closed the connection`, { code: 'broker-refused' })

export const clientClosedError = (): KdrError => new KdrError('the Kafka connection was closed', { code: 'closed' })

/**
 * Classifies errors of network and TLS by what they prove: only `broker-refused` proves that no broker listens
 * there.
 */
export const toConnectionError = (endpoint: string, error: unknown): KdrError => {
  if (error instanceof KdrError) return error
  const { name, code } = error as { name?: string; code?: string }
  const text = explainTlsError(error)?.why ?? errorMessage(error).replace(/^Connection error: /, '')
  const refused = name === 'KafkaJSConnectionClosedError' || REFUSED_ERROR_CODES.includes(code ?? '')
  return new KdrError(`${endpoint}: ${text}`, { code: refused ? 'broker-refused' : 'broker-unreachable', cause: error })
}

/** The error of a request to the endpoint `by`. */
export interface EndpointFailure {
  readonly by: string
  readonly error: unknown
}

/** Formats failures as one text, in which endpoints with the same reason are listed together. */
const formatFailures = (failures: readonly EndpointFailure[]): string => {
  const getReason = ({ by, error }: EndpointFailure): string => {
    const text = errorMessage(error)
    return text.startsWith(by) ? text.slice(by.length) : `: ${text}`
  }
  return Array.from(
    Map.groupBy(failures, getReason),
    ([reason, same]) => `${same.map(({ by }) => by).join(', ')}${reason}`,
  ).join('; ')
}

const getFailureHint = (error: unknown): Message | undefined => {
  if (!(error instanceof KdrError)) return undefined
  // The endpoint has answered ApiVersions but lacks the request, so it is a controller or a very old broker.
  return error.code === 'api-not-offered' && error.hint === undefined
    ? 'In kafka.bootstrap, name brokers of Kafka 2.8 or later, not controllers'
    : error.hint
}

/** The default hint. It names no kdr command, because each would fail in the same way. */
const UNREACHABLE_HINT = 'check the address of the brokers, that they run, and the network between kdr and them'

/**
 * Builds the error for the case that no broker has answered. `problem` is a known reason why kdr cannot connect, such
 * as missing credentials. Its hint is preferred, and then the first hint among the failures, such as that of a refused
 * login.
 */
export const noBrokerAnsweredError = (failures: readonly EndpointFailure[], problem?: KdrError | null): KdrError => {
  const hint = problem?.hint ?? failures.map(({ error }) => getFailureHint(error)).find((text) => text !== undefined)
  const why = failures.length === 0 ? 'kdr knows no address of a broker' : formatFailures(failures)
  // A problem with the exit `usage` makes connecting impossible, so the failures of the endpoints add nothing.
  const parts = compact([problem?.message, problem?.exit !== 'usage' && `no broker answered: ${why}`])
  const findFailure = (...codes: ErrorCode[]) => failures.find(({ error }) => hasCode(error, ...codes))?.error
  const isSlow = findFailure('broker-silent') !== undefined
  return new KdrError(parts.join('; '), {
    code: 'no-broker-answered',
    hint: hint ?? (isSlow ? adviseLongerTimeout() : UNREACHABLE_HINT),
    // The cause lets a caller tell a refused login and a silent network from brokers that are down.
    cause: findFailure('authentication-failed') ?? findFailure('broker-silent', 'broker-unreachable'),
  })
}

// Makes the stream of `platform.dial` usable for kafkajs, which expects a net.Socket at once and a callback after
// the connection. TLS runs over it and is verified against the advertised name, whatever address was dialled.

export interface KafkaTlsSettings extends TlsSettings {
  readonly ca: string | null
  readonly cert: string | null
  readonly key: string | null
  readonly rejectUnauthorized: true
}

type BrokerDial = (host: string, port: number) => Duplex

/** Methods of net.Socket that kafkajs may call and a plain Duplex lacks. */
const SOCKET_METHODS = ['setKeepAlive', 'setNoDelay', 'setTimeout', 'ref', 'unref'] as const

const addSocketMethods = (stream: Duplex): Duplex => {
  const socket = stream as Duplex & Partial<Record<(typeof SOCKET_METHODS)[number], () => Duplex>>
  for (const method of SOCKET_METHODS) socket[method] ??= () => stream
  return stream
}

/** A Duplex that is still connecting has `connecting`, like net.Socket; any other accepts writes at once. */
const onceConnected = (stream: Duplex, then: () => void): void => {
  if ((stream as { connecting?: boolean }).connecting === true) stream.once('connect', then)
  else queueMicrotask(then)
}

/**
 * Returns the function that opens sockets to brokers. `onCreated` gets each socket as soon as it exists; with TLS, it
 * also gets the stream beneath it.
 */
export const createSocketFactory =
  (
    dial: BrokerDial,
    tls: KafkaTlsSettings | null,
    onCreated: (streams: readonly Duplex[]) => void,
  ): KafkajsSocketFactory =>
  ({ host, port, onConnect }) => {
    const stream = addSocketMethods(dial(host, port))
    if (tls === null) {
      onCreated([stream])
      onceConnected(stream, onConnect)
      return stream
    }
    const secure = connectTls(stream, host, tls, onConnect)
    stream.once('close', () => secure.destroy())
    onCreated([secure, stream])
    return secure
  }
