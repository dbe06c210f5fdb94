// Decides which Docker engine to use, by the rules of the docker command. The first of these counts: the configured
// host or context, DOCKER_HOST, DOCKER_CONTEXT, the current context, and this machine's socket.
import { createHash } from 'node:crypto'
import { existsSync, readFileSync } from 'node:fs'
import { homedir } from 'node:os'
import { join } from 'node:path'
import { errorMessage, KdrError } from '../../errors.ts'
import { advise, type Message, shellLine } from '../../model/advice.ts'
import { shellQuote } from '../../model/escaping.ts'
import type { ProgramEnv } from '../system/programs.ts'

export interface DockerEndpoint {
  /** The engine's address, in the form of DOCKER_HOST. */
  readonly host: string
  readonly kind: 'socket' | 'tcp' | 'ssh'
  /** Path of the socket; null unless `kind` is `socket`. */
  readonly socket: string | null
  /** Name or address of the engine's host, as this machine reaches it; `127.0.0.1` for a socket. */
  readonly hostname: string
  readonly port: number | null
  /** The folder with ca.pem, cert.pem and key.pem, or null for a connection without TLS. */
  readonly certs: string | null
  /** The Docker context that names this engine, or null if none does. */
  readonly context: string | null
  /** The setting that named the engine, as text for messages. */
  readonly by: string
}

const DEFAULT_SOCKET = '/var/run/docker.sock'
/** Docker's own ports (IANA): without and with TLS. */
const PLAIN_PORT = 2375
const TLS_PORT = 2376

const CONFIGURED_HOST = 'the Docker host'

/** Returns `docker` with the flag that selects this engine, as the beginning of a printed command. */
export const formatDockerPrefix = ({ context, host, by }: DockerEndpoint): string => {
  if (context !== null) return `docker --context ${shellQuote(context)}`
  return by === CONFIGURED_HOST ? `docker --host ${shellQuote(host)}` : 'docker'
}

export const invalidEndpointError = (message: string, hint: Message, cause?: unknown): KdrError =>
  new KdrError(message, { code: 'docker-endpoint-invalid', exit: 'usage', hint, cause })

const getConfigFolder = (env: ProgramEnv): string => env['DOCKER_CONFIG'] || join(env['HOME'] || homedir(), '.docker')

const parseEndpoint = (host: string, certs: string | null, by: string): DockerEndpoint => {
  const [, scheme = 'tcp', rest = ''] = /^(?:([a-z]+):\/\/)?(.*)$/.exec(host) ?? []
  const hint = `${by} should be like unix:///var/run/docker.sock, tcp://host:2376 or ssh://user@host`
  const base = { host, socket: null, port: null, certs: null, context: null, by }
  if (scheme === 'unix' || scheme === 'npipe')
    return { ...base, kind: 'socket', socket: rest || DEFAULT_SOCKET, hostname: '127.0.0.1' }
  if (!['tcp', 'http', 'https', 'ssh'].includes(scheme))
    throw invalidEndpointError(`${host} names no Docker engine that kdr can reach`, hint)

  let url: URL
  try {
    // URL keeps the port only for a scheme that it does not know.
    url = new URL(`engine://${rest}`)
  } catch (cause) {
    throw invalidEndpointError(`${host} names no Docker engine`, hint, cause)
  }

  if (url.hostname === '') throw invalidEndpointError(`${host} names no host`, hint)
  const hostname = url.hostname.replace(/^\[|\]$/g, '')
  const explicitPort = url.port === '' ? null : Number(url.port)
  if (scheme === 'ssh') return { ...base, kind: 'ssh', hostname, port: explicitPort }
  return { ...base, kind: 'tcp', hostname, port: explicitPort ?? (certs === null ? PLAIN_PORT : TLS_PORT), certs }
}

/**
 * Returns the folder of TLS certificates for an engine without a context. Like docker, kdr uses them only if
 * DOCKER_TLS_VERIFY is set.
 */
const getCertFolder = (env: ProgramEnv): string | null =>
  env['DOCKER_TLS_VERIFY'] ? env['DOCKER_CERT_PATH'] || getConfigFolder(env) : null

const readJson = (file: string): unknown => {
  try {
    // docker takes an empty file for one without settings.
    return JSON.parse(readFileSync(file, 'utf8').trim() || '{}')
  } catch (cause) {
    throw invalidEndpointError(
      `cannot read ${file}: ${errorMessage(cause)}`,
      advise`${shellLine('docker context ls')} shows how Docker reads it`,
      cause,
    )
  }
}

const getJsonPath = (value: unknown, ...path: readonly string[]): unknown =>
  path.reduce<unknown>(
    (inner, key) => (typeof inner === 'object' && inner !== null ? (inner as Record<string, unknown>)[key] : undefined),
    value,
  )

/**
 * Reads the endpoint of a Docker context. Docker stores a context under the SHA-256 of its name (cli/context/store).
 */
const readContextEndpoint = (name: string, env: ProgramEnv, by: string): DockerEndpoint => {
  const id = createHash('sha256').update(name).digest('hex')
  const contexts = join(getConfigFolder(env), 'contexts')
  const file = join(contexts, 'meta', id, 'meta.json')
  if (!existsSync(file))
    throw invalidEndpointError(
      `there is no Docker context ${name}`,
      advise`${shellLine('docker context ls')} lists them`,
    )

  const meta = readJson(file)
  const host = getJsonPath(meta, 'Endpoints', 'docker', 'Host')
  if (typeof host !== 'string' || host === '')
    throw invalidEndpointError(
      `the Docker context ${name} names no engine`,
      shellLine(`docker context inspect ${shellQuote(name)}`),
    )

  const hint = `give it the engine's CA: docker context update ${shellQuote(name)}`
  if (getJsonPath(meta, 'Endpoints', 'docker', 'SkipTLSVerify') === true)
    throw invalidEndpointError(`the Docker context ${name} does not verify the engine's certificate`, hint)
  const certs = join(contexts, 'tls', id, 'docker')
  return { ...parseEndpoint(host, existsSync(certs) ? certs : null, by), context: name }
}

const readCurrentContext = (env: ProgramEnv): string | null => {
  const file = join(getConfigFolder(env), 'config.json')
  const current = existsSync(file) ? getJsonPath(readJson(file), 'currentContext') : undefined
  return typeof current === 'string' && current !== '' ? current : null
}

const findDefaultSocket = (env: ProgramEnv): string => {
  const user = join(env['HOME'] || homedir(), '.docker', 'run', 'docker.sock')
  return !existsSync(DEFAULT_SOCKET) && existsSync(user) ? user : DEFAULT_SOCKET
}

/**
 * Returns the engine to use, with the precedence of docker/cli's `resolveContextName`. It connects to nothing. Throws
 * the usage error `docker-endpoint-invalid`.
 */
export const resolveDockerEndpoint = (
  given: { readonly host: string | null; readonly context: string | null },
  env: ProgramEnv,
): DockerEndpoint => {
  if (given.host !== null) return parseEndpoint(given.host, getCertFolder(env), CONFIGURED_HOST)

  // The context `default` is not stored. It stands for DOCKER_HOST or the default socket.
  const readContext = (name: string, by: string): DockerEndpoint | null =>
    name === 'default' ? null : readContextEndpoint(name, env, by)
  const explicit = given.context === null ? null : readContext(given.context, `the Docker context ${given.context}`)
  if (explicit !== null) return explicit
  if (env['DOCKER_HOST']) return parseEndpoint(env['DOCKER_HOST'], getCertFolder(env), 'DOCKER_HOST')

  const currentName = given.context === null ? env['DOCKER_CONTEXT'] || readCurrentContext(env) : null
  const current = currentName ? readContext(currentName, `the Docker context ${currentName}`) : null
  return current ?? parseEndpoint(`unix://${findDefaultSocket(env)}`, null, 'the default socket')
}
