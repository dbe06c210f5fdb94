// The registry's HTTP server: it finds the route, reads the body, forwards writes to the leader, and
// returns errors in Confluent's form.
import { createServer, type IncomingMessage, request, type Server, type ServerResponse } from 'node:http'
import { errorMessage, KdrError } from '../../../src/errors.ts'
import type { RegistryFlavour } from '../../../src/model/schema-registry.ts'
import type { ApiRequest, ApiRoute } from './api.ts'
import { RestError } from './registry.ts'
import type { RegistryIdentity } from './settings.ts'

const CONTENT_TYPE = 'application/vnd.schemaregistry.v1+json'
const ACCEPTED_TYPES = [
  CONTENT_TYPE,
  'application/vnd.schemaregistry+json',
  'application/json',
  'application/octet-stream',
]
/** Marks a request that another instance has forwarded; it is not forwarded again. */
const FORWARDED_HEADER = 'x-forward'
const FORWARD_TIMEOUT_MS = 10_000
const MAX_BODY_BYTES = 8 << 20

export interface RegistryLeadership {
  readonly flavour: RegistryFlavour
  /** null: no known leader. */
  readonly leader: () => RegistryIdentity | null
  readonly isMe: (leader: RegistryIdentity) => boolean
  /** Runs the leader's writes one at a time, after all earlier writes of other instances have been read. */
  readonly serializeWrite: <T>(work: () => Promise<T>) => Promise<T>
}

interface ApiResponse {
  readonly status: number
  readonly body: string
}

const matchRoute = (route: ApiRoute, segments: readonly string[]): readonly string[] | null => {
  const parts = route.path.split('/').slice(1)
  if (parts.length !== segments.length) return null
  if (!parts.every((part, at) => part === '{}' || part === segments[at])) return null
  return segments.filter((_, at) => parts[at] === '{}')
}

const findRoute = (
  routes: readonly ApiRoute[],
  method: string,
  words: readonly string[],
): { readonly route: ApiRoute; readonly words: readonly string[] } => {
  const found = routes.flatMap((route) => {
    const params = matchRoute(route, words)
    return params === null ? [] : [{ route, words: params }]
  })
  const fits = found.find(({ route }) => route.method === (method === 'HEAD' ? 'GET' : method))
  if (fits !== undefined) return fits
  throw found.length > 0 ? new RestError(405, 'HTTP 405 Method Not Allowed') : new RestError(404, 'HTTP 404 Not Found')
}

const readBody = async (message: IncomingMessage): Promise<Buffer> => {
  const chunks: Buffer[] = []
  let length = 0
  for await (const chunk of message as AsyncIterable<Buffer>) {
    length += chunk.length
    if (length > MAX_BODY_BYTES) throw new RestError(413, 'the body is too large')
    chunks.push(chunk)
  }
  return Buffer.concat(chunks)
}

const parseBody = (message: IncomingMessage, body: Buffer): ApiRequest['body'] => {
  if (body.length === 0) return {}
  const type = (message.headers['content-type'] ?? CONTENT_TYPE).split(';')[0]?.trim() ?? ''
  if (!ACCEPTED_TYPES.includes(type)) throw new RestError(415, 'HTTP 415 Unsupported Media Type')
  try {
    const value: unknown = JSON.parse(body.toString('utf8'))
    return typeof value === 'object' && value !== null ? (value as ApiRequest['body']) : {}
  } catch {
    throw new RestError(400, 'Unrecognized JSON')
  }
}

/** Throws 50003. */
const forwardToLeader = (leader: RegistryIdentity, message: IncomingMessage, body: Buffer): Promise<ApiResponse> =>
  new Promise((resolve, reject) => {
    const failed = (cause: unknown) =>
      reject(
        new RestError(
          50003,
          `Error while forwarding the request to the leader at ${leader.host}:${leader.port}: ${errorMessage(cause)}`,
        ),
      )
    const headers = {
      'content-type': message.headers['content-type'] ?? CONTENT_TYPE,
      'content-length': body.length,
      [FORWARDED_HEADER]: 'true',
    }
    const call = request(
      { host: leader.host, port: leader.port, method: message.method, path: message.url, headers, agent: false },
      (answer) => {
        readBody(answer).then(
          (bytes) => resolve({ status: answer.statusCode ?? 500, body: bytes.toString('utf8') }),
          failed,
        )
      },
    )
    call.setTimeout(FORWARD_TIMEOUT_MS, () => call.destroy(new Error('no answer')))
    call.once('error', failed)
    call.end(body)
  })

const okResponse = (value: unknown): ApiResponse => ({ status: 200, body: JSON.stringify(value) })

/** Errors: 404, 405, 415, 50003, 50004, and what the route throws. */
const handleRequest = async (
  routes: readonly ApiRoute[],
  leadership: RegistryLeadership,
  message: IncomingMessage,
): Promise<ApiResponse> => {
  const url = new URL(message.url ?? '/', 'http://registry')
  const path = url.pathname.length > 1 ? url.pathname.replace(/\/$/, '') : url.pathname
  const { route, words: params } = findRoute(
    routes,
    message.method ?? 'GET',
    path.split('/').slice(1).map(decodeURIComponent),
  )
  const body = await readBody(message)
  const call: ApiRequest = { params, query: url.searchParams, body: parseBody(message, body) }
  if (route.write === undefined) return okResponse(await route.handle(call))
  const local = route.write.local(call)
  if (local !== null) return okResponse(local)
  const leader = leadership.leader()
  if (leader === null) throw new RestError(leadership.flavour === 'karapace' ? 50003 : 50004, 'Leader not known.')
  if (leadership.isMe(leader)) return okResponse(await leadership.serializeWrite(async () => route.handle(call)))
  if (message.headers[FORWARDED_HEADER] !== undefined)
    throw new RestError(50003, 'Error while forwarding the request: this is not the leader')
  return forwardToLeader(leader, message, body)
}

const toRestError = (error: unknown): RestError => {
  if (error instanceof RestError) return error
  if (error instanceof KdrError && error.code === 'store-timeout')
    return new RestError(50002, `Operation timed out: ${error.message}`)
  return new RestError(50001, `Error in the backend data store: ${errorMessage(error)}`)
}

const sendResponse = (response: ServerResponse, { status, body }: ApiResponse): void => {
  response.writeHead(status, { 'content-type': CONTENT_TYPE, server: 'kdr-lab-schema-registry' }).end(body)
}

/** Never rejects. */
const handleOrReportError = async (
  routes: readonly ApiRoute[],
  leadership: RegistryLeadership,
  message: IncomingMessage,
): Promise<ApiResponse> => {
  try {
    return await handleRequest(routes, leadership, message)
  } catch (error) {
    const { status, code, message: text } = toRestError(error)
    return { status, body: JSON.stringify({ error_code: code, message: text }) }
  }
}

export const createRegistryServer = (
  routes: readonly ApiRoute[],
  leadership: RegistryLeadership,
  log: (line: string) => void,
): Server =>
  createServer(async (message, response) => {
    const answer = await handleOrReportError(routes, leadership, message)
    log(`INFO ${message.socket.remoteAddress} ${message.method} ${message.url} ${answer.status}`)
    sendResponse(response, answer)
  })
