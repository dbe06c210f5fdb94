// Sends one HTTP request to a service beside the cluster, such as Connect or the Schema Registry. The connection goes
// through the platform, for example through a Kubernetes port-forward. This client follows no redirect, does not retry
// and keeps no connection. The adapter of each service interprets the responses. It uses node:http, because undici
// first compiles its parser, which every `kdr diagnose` of a cluster with a registry would wait for.
import { request as httpRequest, type IncomingMessage, type RequestOptions } from 'node:http'
import type { Socket } from 'node:net'
import type { Duplex } from 'node:stream'
import { errorCode, errorMessage, KdrError } from '../../errors.ts'
import { encodeBasicLogin } from '../../model/secret-forms.ts'
import { ACCEPTED_BUT_SILENT, type ServiceProbe } from '../../ports/services.ts'
import { formatDuration, MIB, type Millis } from '../../units.ts'
import { adviseOnTls, connectTls, explainTlsError, type TlsSettingNames } from '../system/tls.ts'

/** The kind of service. Its name is the prefix of the error codes, as in `connect-failed`. */
type HttpService = 'connect' | 'prometheus' | 'registry' | 'service'

export interface HttpConnection {
  readonly dial: (host: string, port: number) => Duplex
  /** The certificate authorities to trust, as PEM. With null, kdr trusts those of the system. */
  readonly ca: string | null
  readonly auth: { readonly username: string; readonly password: string } | null
  /** The idle timeout, before and during a response: a large response may take longer while data arrives. */
  readonly timeout: Millis
}

export interface HttpRequest {
  readonly method: 'GET' | 'PUT' | 'POST' | 'PATCH' | 'DELETE'
  readonly path: string
  readonly accept: string
  readonly body?: { readonly type: string; readonly json: unknown }
}

interface HttpResponse {
  readonly status: number
  readonly text: string
}

/**
 * Parses a response as JSON, or returns undefined if it is not JSON. A proxy or another server may answer in the
 * service's place.
 */
export const parseResponseJson = (text: string): unknown => {
  try {
    return JSON.parse(text)
  } catch {
    return undefined
  }
}

/** The size limit of a response, so that an endless one cannot fill the memory. No real response is as large. */
const MAX_HTTP_RESPONSE_BYTES = 64 * MIB

const getUrlPort = ({ port, protocol }: URL): number => Number(port || (protocol === 'https:' ? 443 : 80))

/** Opens the connection. TLS is verified against the requested name, also if the connection goes through a tunnel. */
const openStream = (url: URL, { dial, ca }: HttpConnection, onAccepted: () => void): Duplex => {
  const host = url.hostname.replace(/^\[|\]$/g, '')
  const stream = dial(host, getUrlPort(url)).once('connect', onAccepted)
  return url.protocol === 'https:' ? connectTls(stream, host, { ca }) : stream
}

const buildHeaders = (
  { accept, body }: HttpRequest,
  payload: Buffer | null,
  { auth }: HttpConnection,
): Record<string, string | number> => ({
  accept,
  connection: 'close',
  ...(payload === null || body === undefined ? {} : { 'content-type': body.type, 'content-length': payload.length }),
  ...(auth === null ? {} : { authorization: `Basic ${encodeBasicLogin(auth.username, auth.password)}` }),
})

const readResponse = (
  url: URL,
  response: IncomingMessage,
  name: HttpService,
  resetTimeout: () => void,
): Promise<HttpResponse> =>
  new Promise((resolve, reject) => {
    const chunks: Buffer[] = []
    let size = 0
    const failed = (message: string, cause?: unknown) =>
      reject(new KdrError(`${url.origin} ${message}`, { code: `${name}-failed`, cause }))
    response.on('data', (chunk: Buffer) => {
      resetTimeout()
      chunks.push(chunk)
      size += chunk.length
      if (size > MAX_HTTP_RESPONSE_BYTES) failed('sends an endless answer')
    })
    response.on('end', () =>
      resolve({ status: response.statusCode ?? 0, text: Buffer.concat(chunks).toString('utf8') }),
    )
    // The service has begun to answer, so it runs. The error therefore gets the code `-failed`, not `-unreachable`.
    response.on('error', (cause) => failed(`cut its answer short: ${errorMessage(cause)}`, cause))
  })

const SERVICE_TLS_NAMES: TlsSettingNames = {
  enable: 'Write https:// in its URL',
  disable: 'write http:// in its URL',
  ca: 'ca or truststore, beside its URL in the configuration',
  cert: 'another URL: kdr shows a client certificate only to Kafka and ZooKeeper',
}

const toHttpConnectionError = (url: URL, name: HttpService, cause: unknown): KdrError => {
  if (cause instanceof KdrError) return cause
  // Only ECONNREFUSED proves that no program listens. An unknown name or a missing route says nothing about the
  // service.
  const refused = `${errorCode(cause)} ${errorMessage(cause)}`.includes('ECONNREFUSED')
  const mistake = explainTlsError(cause)
  return new KdrError(`${url.origin} cannot be reached: ${mistake?.why ?? errorMessage(cause)}`, {
    code: `${name}-${refused ? 'unreachable' : 'failed'}`,
    ...(mistake === null ? {} : { hint: adviseOnTls(mistake, SERVICE_TLS_NAMES, null) }),
    cause,
  })
}

/**
 * Sends one request, and returns the status and text of the response. `baseUrl` is `http://host:port`, perhaps followed
 * by the service's path. Throws the signal's reason once it is aborted, or one of these codes:
 * - `<name>-unreachable`: no program listens.
 * - `<name>-silent`: the request has timed out.
 * - `<name>-failed`: any other failure, such as a TLS error or a broken response.
 */
export const sendHttpRequest = (
  name: HttpService,
  baseUrl: string,
  outgoing: HttpRequest,
  connection: HttpConnection,
  signal: AbortSignal,
): Promise<HttpResponse> => {
  signal.throwIfAborted()
  const url = new URL(`${baseUrl.replace(/\/+$/, '')}${outgoing.path}`)
  const payload = outgoing.body === undefined ? null : Buffer.from(JSON.stringify(outgoing.body.json))
  return new Promise<HttpResponse>((resolve, reject) => {
    let stream: Duplex | null = null
    let awaitsFirstByte = false
    const options: RequestOptions = {
      method: outgoing.method,
      host: url.hostname,
      port: getUrlPort(url),
      path: `${url.pathname}${url.search}`,
      headers: buildHeaders(outgoing, payload, connection),
      createConnection: () => {
        stream = openStream(url, connection, () => {
          awaitsFirstByte = true
        })
        // Errors after the end come from closing the connection and do not matter.
        stream.on('error', () => {})
        // On some platforms the stream is no net.Socket, but Node's HTTP client needs only what a Duplex has.
        return stream as Socket
      },
    }

    const request = httpRequest(options)
    const buildTimeoutError = () =>
      new KdrError(`${url.origin} did not answer within ${formatDuration(connection.timeout)}`, {
        code: `${name}-silent`,
        ...(awaitsFirstByte && { cause: ACCEPTED_BUT_SILENT }),
      })
    const end = (settle: () => void) => {
      clearTimeout(timer)
      signal.removeEventListener('abort', abort)
      settle()
      request.destroy()
      stream?.destroy()
    }
    const fail = (error: unknown) => end(() => reject(error))
    const abort = () => fail(signal.reason)
    const timer = setTimeout(() => fail(buildTimeoutError()), connection.timeout)
    const resetTimeout = () => timer.refresh()

    signal.addEventListener('abort', abort, { once: true })
    request.on('error', (cause) => fail(toHttpConnectionError(url, name, cause)))
    request.on('response', (response) => {
      awaitsFirstByte = false
      resetTimeout()
      readResponse(url, response, name, resetTimeout).then((answer) => end(() => resolve(answer)), fail)
    })
    request.end(payload ?? undefined)
  })
}

// Probes applications by the URLs in the configuration. kdr reads only the status of their responses.

export const openServiceProbe = (connection: HttpConnection): ServiceProbe => {
  const fetchStatus = async (
    url: string,
    request: Omit<HttpRequest, 'path' | 'accept'>,
    signal: AbortSignal,
  ): Promise<number> => {
    const { origin, pathname, search } = new URL(url)
    const { status } = await sendHttpRequest(
      'service',
      origin,
      { ...request, path: `${pathname}${search}`, accept: '*/*' },
      connection,
      signal,
    )
    return status
  }
  return {
    health: (url, signal) => fetchStatus(url, { method: 'GET' }, signal),
    send: (url, event, signal) =>
      fetchStatus(url, { method: 'POST', body: { type: 'application/json', json: event } }, signal),
  }
}
