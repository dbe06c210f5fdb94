// Sends requests through the proxy that the environment names (HTTPS_PROXY, HTTP_PROXY, NO_PROXY). kdr follows the same
// rules as Go's ProxyFromEnvironment, which Kubernetes clients use.
import {
  type AgentOptions,
  type ClientRequestArgs,
  Agent as HttpAgent,
  type IncomingHttpHeaders,
  request as requestPlain,
} from 'node:http'
import { Agent as HttpsAgent, type RequestOptions, request as requestSecure } from 'node:https'
import { BlockList, isIP } from 'node:net'
import type { Duplex } from 'node:stream'
import { TLSSocket } from 'node:tls'
import { urlToHttpOptions } from 'node:url'
import type { ErrorCode } from '../../error-codes.ts'
import { errorCode, errorMessage, KdrError, TransientError } from '../../errors.ts'
import { formatHostPort } from '../../model/connection.ts'
import { toAnswerExcerpt } from '../../model/secret-forms.ts'
import type { Millis } from '../../units.ts'
import type { ProgramEnv } from '../system/programs.ts'
import { getSecureContext, type TlsSettings } from '../system/tls.ts'

const getVariable = (env: ProgramEnv, name: string): string | undefined =>
  env[name] || env[name.toLowerCase()] || undefined

const LOOPBACK_PATTERN = /^(?:localhost|127(?:\.\d+){3}|\[?::1\]?)$/i

/**
 * Matches one entry of NO_PROXY: `*`, an address, a network, or a host with all names below it; each may have a port.
 */
const matchesNoProxyEntry = (entry: string, host: string, port: string): boolean => {
  const [, name = entry, entryPort] = /^(.*):(\d+)$/.exec(entry) ?? []
  // An IPv6 address such as `::1` only seems to end with a port, which `isIP` tells apart.
  if (entryPort !== undefined && isIP(entry) === 0 && entryPort !== port) return false
  const pattern = (isIP(entry) === 0 ? name : entry).replace(/^\[|\]$/g, '').replace(/^\*\./, '.')
  if (pattern === '*' || pattern === host) return true

  const [network = '', bits] = pattern.split('/')
  const [family, hostFamily] = [isIP(network), isIP(host)]
  if (family !== 0) {
    if (!/^\d+$/.test(bits ?? '') || Number(bits) > (family === 6 ? 128 : 32) || family !== hostFamily) return false
    const list = new BlockList()
    list.addSubnet(network, Number(bits), family === 6 ? 'ipv6' : 'ipv4')
    return list.check(host, hostFamily === 6 ? 'ipv6' : 'ipv4')
  }
  return host.endsWith(pattern.startsWith('.') ? pattern : `.${pattern}`)
}

/** Returns the URL of the proxy for a server, or null if kdr must connect directly. */
export const resolveProxyUrl = (server: string, env: ProgramEnv): string | null => {
  const { protocol, hostname, port } = new URL(server)
  const host = hostname.replace(/^\[|\]$/g, '').toLowerCase()
  const proxy = getVariable(env, protocol === 'https:' ? 'HTTPS_PROXY' : 'HTTP_PROXY')
  if (proxy === undefined || LOOPBACK_PATTERN.test(host)) return null
  const noProxyEntries =
    getVariable(env, 'NO_PROXY')
      ?.toLowerCase()
      .match(/[^\s,]+/g) ?? []
  const serverPort = port || (protocol === 'https:' ? '443' : '80')
  if (noProxyEntries.some((entry) => matchesNoProxyEntry(entry, host, serverPort))) return null
  return /^[a-z][a-z0-9+.-]*:\/\//i.test(proxy) ? proxy : `http://${proxy}`
}

/** The error code for a proxy that refuses a connection, or whose address kdr cannot use. */
const PROXY_ERROR_CODE = 'EPROXY'
const PROXY_TIMEOUT_MS: Millis = 8000

/** An error of the proxy itself, as opposed to one of the server behind it. */
export class ProxyError extends Error {}

/**
 * Wraps a failure of the proxy, and keeps the code of a network error. The message names only the proxy's host, because
 * its URL may contain a password.
 */
const toProxyError = (proxy: URL, cause: Error): Error => {
  const { status } = cause as { readonly status?: number }
  const why = status === undefined ? `cannot be reached: ${cause.message}` : `answered ${status}`
  const isTransient = status === undefined || isTransientStatus(status)
  // A proxy that is only busy gets the code of a timeout, so that clients retry the request.
  const code = errorCode(cause) ?? (isTransient ? 'ETIMEDOUT' : PROXY_ERROR_CODE)
  return Object.assign(new ProxyError(`the proxy ${proxy.host} ${why}`), { code })
}

/**
 * Opens a tunnel through an HTTP or HTTPS proxy, which resolves the server's name. `options` may say whom to trust for
 * the proxy's own certificate. If the proxy refuses, the error has the field `status`.
 */
export const openHttpTunnel = (proxy: URL, target: ClientRequestArgs, options: RequestOptions): Promise<Duplex> =>
  new Promise((resolve, reject) => {
    const path = formatHostPort(target.host ?? '', Number(target.port))
    const { auth, hostname } = urlToHttpOptions(proxy)
    const headers = {
      host: path,
      ...(auth && { 'proxy-authorization': `Basic ${Buffer.from(auth).toString('base64')}` }),
    }
    // Node would take the name for TLS from the header `host`, and refuses an address as that name.
    const servername = isIP(hostname ?? '') === 0 ? proxy.hostname : ''
    const send = proxy.protocol === 'https:' ? requestSecure : requestPlain
    const request = send(proxy.origin, { ...options, method: 'CONNECT', path, headers, servername, agent: false })
    request.on('connect', ({ statusCode: status }, socket) => {
      if (status === 200) return resolve(socket.setTimeout(0))
      socket.destroy()
      reject(Object.assign(new Error('it refuses the tunnel'), { status }))
    })
    request.on('timeout', () => request.destroy(new Error('it gives no answer')))
    request.on('error', reject).end()
  })

type AgentConnect = (options: ClientRequestArgs, done: (error: Error | null, socket?: Duplex) => void) => unknown

/**
 * Makes a tunnelled TLS socket look as if it were still connecting until the next turn of the event loop, like a direct
 * connection. By then the request has taken it over. `allowEarlyHandshake` says why.
 */
const deferConnectEvent = (socket: unknown): void => {
  if (!(socket instanceof TLSSocket) || socket.connecting) return
  Object.assign(socket, { connecting: true })
  setImmediate(() => socket.connecting && Object.assign(socket, { connecting: false }).emit('connect'))
}

/**
 * Patches an agent that may use a proxy, to work around a fault in Node 26.15. That version fails a request with
 * "socket hang up" if its socket is already connected and has unread bytes. A new tunnel has such bytes if the server's
 * part of the TLS handshake arrives before kdr reads from it.
 */
const allowEarlyHandshake = (agent: unknown): void => {
  if (!(agent instanceof HttpAgent)) return
  const connect: AgentConnect = agent.createConnection.bind(agent)
  const createConnection: AgentConnect = (target, done) => {
    // An agent returns its socket, or gives it to the callback.
    const returned = connect(target, (error, socket) => {
      deferConnectEvent(socket)
      done(error, socket)
    })
    deferConnectEvent(returned)
    return returned
  }
  Object.assign(agent, { createConnection })
}

/**
 * Makes an agent connect through a proxy, and start TLS inside the tunnel. `findProxy` chooses it for each connection,
 * and returns null for a direct one, or an error for a proxy that kdr cannot use.
 */
export const routeThroughProxy = <Agent extends HttpAgent>(
  agent: Agent,
  findProxy: (target: ClientRequestArgs) => URL | Error | null,
  openTunnel: (proxy: URL, target: ClientRequestArgs) => Promise<Duplex>,
): Agent => {
  const connect = agent.createConnection.bind(agent) as (target: object) => Duplex
  const createConnection: AgentConnect = (target, done) => {
    const proxy = findProxy(target)
    if (proxy === null) return connect(target)
    if (proxy instanceof Error) return void done(proxy)
    return void openTunnel(proxy, target)
      .then((socket) => (agent instanceof HttpsAgent ? connect({ ...target, socket }) : socket))
      .then(
        (socket) => done(null, socket),
        (error: Error) => done(toProxyError(proxy, error)),
      )
  }
  allowEarlyHandshake(Object.assign(agent, { createConnection }))
  return agent
}

/**
 * Returns HTTP agents that decide for each connection whether to use the proxy. One client may need both: for example,
 * its bucket is behind the proxy, but NO_PROXY lists the service that gives its credentials. The result is empty if the
 * environment names no proxy.
 */
export const openProxyAgents = (
  env: ProgramEnv,
  options: AgentOptions = {},
): { readonly httpAgent?: HttpAgent; readonly httpsAgent?: HttpsAgent } => {
  if ((getVariable(env, 'HTTPS_PROXY') ?? getVariable(env, 'HTTP_PROXY')) === undefined) return {}
  const addProxyChoice = <Agent extends HttpAgent>(agent: Agent, scheme: 'http' | 'https'): Agent => {
    const findProxy = (target: ClientRequestArgs) => {
      const url = resolveProxyUrl(`${scheme}://${formatHostPort(target.host ?? '', Number(target.port))}`, env)
      if (url === null) return null
      if (URL.canParse(url) && /^https?:/i.test(url)) return new URL(url)
      const message = `${scheme.toUpperCase()}_PROXY is no address such as http://proxy:3128`
      return Object.assign(new ProxyError(message), { code: PROXY_ERROR_CODE })
    }
    return routeThroughProxy(agent, findProxy, (...tunnel) => openHttpTunnel(...tunnel, { timeout: PROXY_TIMEOUT_MS }))
  }
  return {
    httpAgent: addProxyChoice(new HttpAgent(options), 'http'),
    httpsAgent: addProxyChoice(new HttpsAgent(options), 'https'),
  }
}

// Sends one request to a service on the internet, through the proxy of the environment if there is one.

interface HttpPostRequest extends TlsSettings {
  readonly url: string
  readonly headers: Readonly<Record<string, string>>
  readonly body: string
}

interface HttpPostOptions {
  readonly env: ProgramEnv
  readonly signal: AbortSignal
  /** The error code for all failures. */
  readonly code: ErrorCode
}

/** The size limit of a response. Token servers and paging services answer with far less. */
const MAX_RESPONSE_CHARS = 1 << 20

const withProxyAgent = (url: URL, env: ProgramEnv, options: RequestOptions): RequestOptions => {
  if (resolveProxyUrl(url.href, env) === null) return options
  const agents = openProxyAgents(env)
  return { ...options, agent: url.protocol === 'https:' ? agents.httpsAgent : agents.httpAgent }
}

export const isTransientStatus = (status: number): boolean => status === 408 || status === 429 || status >= 500

/**
 * Returns how long `Retry-After` asks kdr to wait, or null. The header is a number of seconds or a date (RFC 9110,
 * 10.2.3). A date is compared with the server's own `Date` header, if there is one.
 */
const parseRetryAfter = ({ 'retry-after': value = '', date = '' }: IncomingHttpHeaders): Millis | null => {
  const waitMs = /^\d+(\.\d+)?$/.test(value)
    ? Number(value) * 1000
    : Date.parse(value) - (Date.parse(date) || Date.now())
  return waitMs > 0 ? waitMs : null
}

interface ProxiedResponse {
  readonly status: number
  readonly headers: IncomingHttpHeaders
  readonly text: string
}

/**
 * Sends one request, and returns the response whatever its status. Throws a `TransientError` for network errors. Errors
 * name only the host, because the rest of a webhook's URL is often a secret.
 */
export const requestViaProxy = async (
  { method, url: address, headers, body, ...tls }: HttpPostRequest & { readonly method: string },
  { env, signal, code }: HttpPostOptions,
): Promise<ProxiedResponse> => {
  const url = new URL(address)
  const failed = (why: string, cause: unknown): KdrError => new TransientError(`${url.host} ${why}`, { code, cause })
  const options: RequestOptions = {
    method,
    headers: { ...headers, 'content-length': Buffer.byteLength(body) },
    signal,
    // Avoid Node's shared agent: it could reuse a connection that was verified against other certificate authorities.
    ...withProxyAgent(url, env, { agent: false }),
    ...(url.protocol === 'https:' ? { secureContext: getSecureContext(tls) } : {}),
    ...(tls.anyHost === true ? { checkServerIdentity: () => undefined } : {}),
  }
  return new Promise<ProxiedResponse>((resolve, reject) => {
    const request = (url.protocol === 'https:' ? requestSecure : requestPlain)(url, options, (response) => {
      const { statusCode = 0 } = response
      let responseText = ''
      response.setEncoding('utf8')
      response.on('error', (cause) => reject(failed(`cut its answer short: ${errorMessage(cause)}`, cause)))
      response.on('data', (text: string) => {
        responseText += text
        if (responseText.length > MAX_RESPONSE_CHARS) request.destroy(new Error('its answer is endless'))
      })
      response.on('end', () => resolve({ status: statusCode, headers: response.headers, text: responseText }))
    })
    request.on('error', (cause) =>
      reject(signal.aborted ? signal.reason : failed(`cannot be reached: ${errorMessage(cause)}`, cause)),
    )
    request.end(body)
  })
}

/**
 * Sends a POST, and returns the text of a 2xx response. Throws a `TransientError` for 408, 429 and 5xx, and otherwise
 * an error with the field `status`.
 */
export const postViaProxy = async (request: HttpPostRequest, options: HttpPostOptions): Promise<string> => {
  const { status, headers, text } = await requestViaProxy({ ...request, method: 'POST' }, options)
  if (status >= 200 && status < 300) return text
  const excerpt = toAnswerExcerpt(text)
  const message = `${new URL(request.url).host} answered ${status}${excerpt === '' ? '' : `: ${excerpt}`}`
  const { code } = options
  if (!isTransientStatus(status)) throw Object.assign(new KdrError(message, { code }), { status })
  throw new TransientError(message, { code, retryAfter: parseRetryAfter(headers) })
}
