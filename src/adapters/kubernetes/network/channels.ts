// Opens a websocket to a pod, as exec and port-forward use it. The first byte of each frame names its channel. The
// client library's own classes lose the end of a connection and have no backpressure (measured with 1.4.0), so this
// code talks to the API server directly, with the kubeconfig's credentials.
import { once } from 'node:events'
import { connect } from 'node:net'
import { ApiException } from '@kubernetes/client-node'
import WebSocket from 'ws'
import type { ErrorCode } from '../../../error-codes.ts'
import { errorMessage, KdrError } from '../../../errors.ts'
import { advise, kdrNext } from '../../../model/advice.ts'
import { KIB, MIB, type Millis } from '../../../units.ts'
import { KUBE_UNAUTHORIZED, type KubeClient, kubeUnreachableError } from '../client.ts'

/** How a connection ended. `clean` means that the other side closed it after it had sent everything. */
export interface ConnectionCloseReason {
  readonly clean: boolean
  readonly why: string
}

export interface MultiplexedConnectionListener {
  data(channel: number, chunk: Buffer): void
  /** Is called once, when the connection has ended. No call follows it. */
  ended(ending: ConnectionCloseReason): void
}

export interface MultiplexedConnection {
  /** `sent` is called when the operating system has accepted the data: that slows down a fast writer. */
  send(channel: number, chunk: Buffer, sent: (error?: Error | null) => void): void
  pause(): void
  resume(): void
  /** Closes the connection cleanly. */
  close(): void
  /** Drops the connection at once. */
  drop(): void
}

/**
 * The timeout for the kubelet's first answer. The API server needs seconds to notice that a Kubernetes node is gone.
 */
const HANDSHAKE_TIMEOUT_MS: Millis = 20_000
const CHANNEL_CLOSE_TIMEOUT_MS: Millis = 2_000
/** The largest frame that kdr accepts. An API server's frames are much smaller. */
const MAX_CHANNEL_FRAME_BYTES = 32 * MIB
const MAX_ERROR_BODY_LENGTH = 64 * KIB

const ERROR_CODE_BY_STATUS: Readonly<Record<number, ErrorCode>> = { 403: 'forbidden', 404: 'not-found' }

/** Builds the error for a refused websocket upgrade, from the API server's Status or else the plain response text. */
const upgradeRefusedError = (
  client: KubeClient,
  what: string,
  { code: status, body }: ApiException<string>,
): KdrError => {
  if (status === 401)
    return new KdrError(`cannot ${what}: ${KUBE_UNAUTHORIZED.text}`, {
      code: 'forbidden',
      hint: KUBE_UNAUTHORIZED.advise(client),
    })

  let reasonText = body.trim()
  try {
    reasonText = String((JSON.parse(body) as { readonly message?: unknown }).message ?? reasonText)
  } catch {
    // Not JSON: probably a proxy's own text, which is better than nothing.
  }

  const code = ERROR_CODE_BY_STATUS[status] ?? 'kubernetes-error'
  const hint = code === 'forbidden' ? { hint: advise`${kdrNext('doctor')} prints the Role that is missing` } : {}
  return new KdrError(`cannot ${what}: ${reasonText === '' ? `HTTP ${status}` : reasonText}`, { code, ...hint })
}

const buildSocketOptions = async ({ transport, userAgent }: KubeClient): Promise<WebSocket.ClientOptions> => {
  const { agent, headers } = await transport.prepare('websocket')
  const limits = {
    handshakeTimeout: HANDSHAKE_TIMEOUT_MS,
    closeTimeout: CHANNEL_CLOSE_TIMEOUT_MS,
    maxPayload: MAX_CHANNEL_FRAME_BYTES,
    perMessageDeflate: false,
  }
  return { agent, ...limits, headers: { ...headers, 'User-Agent': userAgent } }
}

const toChannels = (socket: WebSocket): MultiplexedConnection => ({
  send: (channel, chunk, sent) => {
    const frame = Buffer.allocUnsafe(chunk.length + 1)
    frame[0] = channel
    chunk.copy(frame, 1)
    socket.send(frame, { binary: true }, sent)
  },
  pause: () => socket.pause(),
  resume: () => socket.resume(),
  close: () => socket.close(1000),
  drop: () => socket.terminate(),
})

/**
 * Reports frames and one end. Code 1000 is an orderly close (RFC 6455 §7.4.1); without it, the connection was dropped.
 */
const attachListener = (socket: WebSocket, listener: MultiplexedConnectionListener): void => {
  let lastError = ''
  socket.on('message', (data: Buffer, binary: boolean) => {
    if (binary && data.length > 0) listener.data(data.readUInt8(0), data.subarray(1))
  })
  socket.on('error', (error) => {
    lastError = errorMessage(error)
  })
  socket.on('close', (code, reason) => {
    const reasonText =
      lastError ||
      reason.toString('utf8') ||
      (code === 1000 ? 'the other side closed it' : 'the connection to the API server was dropped')
    listener.ended({ clean: code === 1000 && lastError === '', why: reasonText })
  })
}

/**
 * Makes one attempt to open the websocket. Rejects with the signal's reason, with an ApiException if the API server
 * refuses, or with the network's error.
 */
const openWebSocket = async (
  client: KubeClient,
  path: string,
  protocols: readonly string[],
  listener: MultiplexedConnectionListener,
  signal: AbortSignal,
): Promise<MultiplexedConnection> => {
  const options = await buildSocketOptions(client)
  signal.throwIfAborted()
  return new Promise((resolve, reject) => {
    const socket = new WebSocket(
      `${client.server.replace(/^http/, 'ws').replace(/\/$/, '')}${path}`,
      [...protocols],
      options,
    )

    const abort = () => fail(signal.reason)
    const fail = (reason: unknown) => {
      signal.removeEventListener('abort', abort)
      // A socket that is terminated while it connects emits an error for that.
      socket.on('error', () => {})
      socket.terminate()
      reject(reason)
    }

    signal.addEventListener('abort', abort, { once: true })
    socket.once('error', fail)
    socket.once('unexpected-response', (_, response) => {
      let body = ''
      response.setEncoding('utf8')
      response.on('data', (text: string) => {
        if (body.length < MAX_ERROR_BODY_LENGTH) body += text
      })
      response.once('close', () => fail(new ApiException(response.statusCode ?? 0, 'no upgrade', body, {})))
    })
    socket.once('open', () => {
      signal.removeEventListener('abort', abort)
      socket.off('error', fail)
      attachListener(socket, listener)
      resolve(toChannels(socket))
    })
  })
}

/**
 * Opens `path` (with its query) of the API server. `what` names the request in words: `exec in pod
 * kafka-2`. Rejects with the signal's reason, `forbidden`, `not-found`, `kubernetes-error`,
 * `kubernetes-unreachable` or `login-failed`. After the opening, the signal has no effect.
 */
export const openPodWebSocket = async (
  client: KubeClient,
  what: string,
  path: string,
  protocols: readonly string[],
  listener: MultiplexedConnectionListener,
  signal: AbortSignal,
): Promise<MultiplexedConnection> => {
  signal.throwIfAborted()
  try {
    // A request that was refused before the upgrade did nothing, so it may be sent again.
    return await client.withLogin(signal, () => openWebSocket(client, path, protocols, listener, signal))
  } catch (error) {
    if (signal.aborted) throw signal.reason
    if (error instanceof KdrError) throw error
    throw error instanceof ApiException
      ? upgradeRefusedError(client, what, error)
      : kubeUnreachableError(client, what, error)
  }
}

// The code below opens a plain connection to a host outside the cluster, such as an external listener. It has the same
// interface as a tunnel, because kdr knows only after a lookup which of the two it needs.

/** A host outside the cluster. */
export interface ExternalHostAddress {
  readonly host: string
  readonly port: number
}

/**
 * Connects to a host over TCP. `signal` aborts only the opening. Rejects with the socket's own error (ECONNREFUSED,
 * ENOTFOUND, …) or the signal's reason.
 */
export const openDirectConnection = async (
  { host, port }: ExternalHostAddress,
  channel: number,
  listener: MultiplexedConnectionListener,
  signal: AbortSignal,
): Promise<MultiplexedConnection> => {
  signal.throwIfAborted()
  const socket = connect({ host, port })
  try {
    await once(socket, 'connect', { signal })
  } catch (error) {
    socket.destroy()
    throw error
  }

  socket.setNoDelay(true)
  let why = 'the other side closed it'
  let clean = false
  socket.on('data', (chunk: Buffer) => listener.data(channel, chunk))
  socket.once('end', () => {
    clean = true
  })
  socket.once('error', (error) => {
    clean = false
    why = error.message
  })
  socket.once('close', () => listener.ended({ clean, why }))

  return {
    send: (_, chunk, sent) => socket.write(chunk, sent),
    pause: () => socket.pause(),
    resume: () => socket.resume(),
    close: () => socket.end(),
    drop: () => socket.destroy(),
  }
}
