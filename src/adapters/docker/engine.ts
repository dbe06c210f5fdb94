// Connects to one Docker engine, through a socket, TCP or ssh, and decodes its output streams. Every call can be
// aborted by its caller's signal, and Docker's errors are translated into kdr's errors here.
import { readFileSync } from 'node:fs'
import type { Agent } from 'node:http'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import type Docker from 'dockerode'
import type { ForeignErrorCode } from '../../error-codes.ts'
import { errorCode, errorMessage, hasCode, KdrError } from '../../errors.ts'
import type { Instant } from '../../units.ts'
import { type DockerEndpoint, formatDockerPrefix, invalidEndpointError } from './endpoint.ts'
import { createSshAgent } from './ssh-agent.ts'

const require = createRequire(import.meta.url)

/** What kdr needs of the engine's description of itself. */
export interface DockerEngineInfo {
  /** An id that stays the same for the life of the engine. */
  readonly id: string
  readonly name: string
  /**
   * Whether this machine can dial the containers' own addresses: only for an engine on this Linux host,
   * without a virtual machine or rootless network between.
   */
  readonly reachesContainers: boolean
}

export interface DockerEngine {
  readonly docker: Docker
  readonly endpoint: DockerEndpoint
  /** Returns the engine's description, which is cached after the first call. */
  info(signal: AbortSignal): Promise<DockerEngineInfo>
  /** Returns the time by the engine's clock, which may be on another machine. */
  now(signal: AbortSignal): Promise<Instant>
  /**
   * Runs one request. `what` completes the error message "cannot …". Throws the signal's reason, `docker-unreachable`
   * or `docker-refused`.
   */
  call<T>(what: string, signal: AbortSignal, ask: (abortSignal: AbortSignal) => Promise<T>): Promise<T>
  close(): void
}

/** Returns the HTTP status with which Docker refused a request, or null for any other error. */
export const getEngineStatus = (error: unknown): number | null => {
  const cause = error instanceof KdrError ? error.cause : error
  const status = cause instanceof Error && 'statusCode' in cause ? cause.statusCode : null
  return typeof status === 'number' ? status : null
}

/** For `catch`: gives null after this HTTP status, and throws any other error again. */
export const onEngineStatus = (status: number) => (error: unknown) => {
  if (getEngineStatus(error) === status) return null
  throw error
}

const FORBIDDEN_CODES: readonly ForeignErrorCode[] = ['EACCES', 'EPERM']
const UNREACHABLE_CODES: readonly ForeignErrorCode[] = [
  'ECONNREFUSED',
  'ENOENT',
  'ENOTFOUND',
  'EHOSTUNREACH',
  'ENETUNREACH',
  'ETIMEDOUT',
  'ECONNRESET',
  'EPIPE',
  'EAI_AGAIN',
]

const formatUnreachableHint = (error: unknown, endpoint: DockerEndpoint): string => {
  const { host, by } = endpoint
  if (hasCode(error, ...FORBIDDEN_CODES))
    return `your user may not use ${host}: join the docker group, or run kdr as a user that may`
  return `check that the engine runs and that ${by} names the right one: ${formatDockerPrefix(endpoint)} info`
}

const toEngineError = (what: string, error: unknown, endpoint: DockerEndpoint): KdrError => {
  if (getEngineStatus(error) === null && hasCode(error, ...FORBIDDEN_CODES, ...UNREACHABLE_CODES)) {
    const detail = endpoint.kind === 'ssh' ? errorMessage(error) : errorCode(error)
    const why = `the Docker engine at ${endpoint.host} does not answer (${detail})`
    return new KdrError(`cannot ${what}: ${why}`, {
      code: 'docker-unreachable',
      hint: formatUnreachableHint(error, endpoint),
      cause: error,
    })
  }
  // docker-modem puts "(HTTP code 404) no such container - " before the engine's own message.
  const message = errorMessage(error).replace(/^\(HTTP code \d+\) [^-]*- /, '')
  return new KdrError(`cannot ${what}: ${message.trim()}`, { code: 'docker-refused', cause: error })
}

const buildClientOptions = (endpoint: DockerEndpoint, agent: Agent | null): Docker.DockerOptions => {
  // docker-modem takes every missing option from the environment: `undefined` switches that off.
  const unset = {
    ca: undefined,
    cert: undefined,
    key: undefined,
    username: undefined,
    timeout: undefined,
    host: undefined,
    port: undefined,
  }

  if (endpoint.socket !== null) return { ...unset, socketPath: endpoint.socket, protocol: 'http' }
  const { hostname, port, certs } = endpoint
  const host = hostname.includes(':') ? `[${hostname}]` : hostname
  const target = { ...unset, socketPath: undefined, host, port: port ?? undefined, ...({ pathPrefix: '/' } as object) }
  // The agent connects through ssh, so the port has no meaning.
  if (agent !== null) return { ...target, port: 80, protocol: 'http', ...({ agent } as object) }
  if (certs === null) return { ...target, protocol: 'http' }
  const pem = (name: string) => readFileSync(join(certs, name))
  return { ...target, protocol: 'https', ca: pem('ca.pem'), cert: pem('cert.pem'), key: pem('key.pem') }
}

/**
 * Stops the client from following redirects. Docker redirects a path with an empty part, such as that of an image named
 * `/kafka`. docker-modem would then leave the engine's socket, and connect to a host that it takes from the path.
 */
const refuseRedirects = (docker: Docker): Docker => {
  const modem = docker.modem as unknown as { buildRequest(options: object, ...rest: unknown[]): void }
  const buildRequest = modem.buildRequest.bind(modem)
  modem.buildRequest = (options, ...rest) => buildRequest({ ...options, maxRedirects: 0 }, ...rest)
  return docker
}

const createDockerClient = (endpoint: DockerEndpoint, agent: Agent | null): Docker => {
  try {
    // Loaded only when needed: dockerode with its ssh takes longer to load than the rest of kdr.
    const Client: typeof Docker = require('dockerode')
    return refuseRedirects(new Client(buildClientOptions(endpoint, agent)))
  } catch (cause) {
    const hint = `look at ${endpoint.by}${endpoint.certs === null ? '' : ` and the certificates in ${endpoint.certs}`}`
    throw invalidEndpointError(
      `cannot prepare the connection to the Docker engine at ${endpoint.host}: ${errorMessage(cause)}`,
      hint,
      cause,
    )
  }
}

/** The fields of `docker info` that kdr reads: dockerode's types do not declare them. */
interface DockerInfoResponse {
  readonly ID?: string
  readonly SystemTime?: string
  readonly Name: string
  readonly DockerRootDir?: string
  readonly OSType?: string
  readonly OperatingSystem?: string
  readonly SecurityOptions?: readonly string[] | null
}

const requestInfo = (docker: Docker, abortSignal: AbortSignal): Promise<DockerInfoResponse> =>
  (
    docker.info.bind(docker) as unknown as (options: {
      readonly abortSignal: AbortSignal
    }) => Promise<DockerInfoResponse>
  )({ abortSignal })

/** Converts the answer of `docker info`. `second` is another answer, which shows whether the engine's id is stable. */
const toEngineInfo = (
  info: DockerInfoResponse,
  second: DockerInfoResponse,
  endpoint: DockerEndpoint,
): DockerEngineInfo => {
  const options = info.SecurityOptions ?? []
  const local = endpoint.kind === 'socket' && process.platform === 'linux' && info.OSType === 'linux'
  return {
    // Podman invents a new id for every answer: there its name and its root folder identify it.
    id: info.ID && info.ID === second.ID ? info.ID : `${info.Name}:${info.DockerRootDir ?? ''}`,
    name: info.Name,
    reachesContainers:
      local &&
      !/Docker Desktop/i.test(info.OperatingSystem ?? '') &&
      !options.some((option) => option.includes('rootless')),
  }
}

/** Creates the client for an engine, without connecting yet. Throws the usage error `docker-endpoint-invalid`. */
export const openDockerEngine = (endpoint: DockerEndpoint): DockerEngine => {
  const agent = endpoint.kind === 'ssh' ? createSshAgent(endpoint.host) : null
  const docker = createDockerClient(endpoint, agent)
  let info: DockerEngineInfo | null = null

  const call = async <T>(
    what: string,
    signal: AbortSignal,
    request: (abortSignal: AbortSignal) => Promise<T>,
  ): Promise<T> => {
    signal.throwIfAborted()
    try {
      // Each request gets its own signal, because http adds a listener to it, and Node warns of more than ten.
      return await request(AbortSignal.any([signal]))
    } catch (error) {
      signal.throwIfAborted()
      throw toEngineError(what, error, endpoint)
    }
  }

  return {
    docker,
    endpoint,
    call,
    info: async (signal) => {
      const readInfo = () =>
        call('read the id of the engine', signal, (abortSignal) => requestInfo(docker, abortSignal))
      info ??= toEngineInfo(...(await Promise.all([readInfo(), readInfo()])), endpoint)
      return info
    },
    now: async (signal) => {
      const { SystemTime } = await call('ask the engine for its time', signal, (abortSignal) =>
        requestInfo(docker, abortSignal),
      )
      const now = Date.parse(SystemTime ?? '')
      return Number.isNaN(now) ? Date.now() : now
    },
    close: () => agent?.destroy(),
  }
}

// The functions below read Docker's multiplexed streams, which put each piece of output in a frame. dockerode's
// demuxStream is not used, because it overflows the stack at some thousand frames in one chunk.

/**
 * A frame's header has one byte for the stream (0 stdin, 1 stdout, 2 stderr), three zeros, and a 4-byte big-endian
 * length.
 */
const FRAME_HEADER_BYTES = 8

/**
 * Returns a function that takes the chunks of a multiplexed stream, and passes on the frames' content as it arrives.
 */
export const createFrameReader = (onContent: (stream: 'stdout' | 'stderr', content: Buffer) => void) => {
  const header = Buffer.alloc(FRAME_HEADER_BYTES)
  let [headerBytes, contentLeft] = [0, 0]
  return (chunk: Buffer): void => {
    for (let at = 0; at < chunk.length;) {
      if (contentLeft === 0) {
        const copied = chunk.copy(header, headerBytes, at)
        at += copied
        headerBytes = (headerBytes + copied) % FRAME_HEADER_BYTES
        if (headerBytes === 0) contentLeft = header.readUInt32BE(4)
      } else {
        const content = chunk.subarray(at, at + contentLeft)
        at += content.length
        contentLeft -= content.length
        onContent(header[0] === 2 ? 'stderr' : 'stdout', content)
      }
    }
  }
}

/**
 * Splits a multiplexed stream into stdout and stderr. `both` has the two in the order in which they were written. If
 * the last frame is incomplete, the part that is there is included.
 */
export const demuxFrames = (framed: Buffer): Readonly<Record<'stdout' | 'stderr' | 'both', Buffer>> => {
  const out: Buffer[] = []
  const err: Buffer[] = []
  const both: Buffer[] = []
  createFrameReader((stream, content) => {
    ;(stream === 'stderr' ? err : out).push(content)
    both.push(content)
  })(framed)
  return { stdout: Buffer.concat(out), stderr: Buffer.concat(err), both: Buffer.concat(both) }
}

/** Reads the whole stream and returns its first `limit` bytes. */
export const readStreamUpTo = async (stream: AsyncIterable<Uint8Array>, limit: number): Promise<Buffer> => {
  const chunks: Uint8Array[] = []
  let length = 0
  for await (const chunk of stream) {
    if (length < limit) chunks.push(chunk)
    length += chunk.length
  }
  return Buffer.concat(chunks).subarray(0, limit)
}
