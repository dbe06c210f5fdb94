// Implements one port-forward connection into a pod as a stream that behaves like a socket. It can be used at once and
// connects in the background. It has backpressure in both directions, and ends when either side ends.
import { Duplex } from 'node:stream'
import { errorMessage } from '../../../errors.ts'
import { KIB, type Millis } from '../../../units.ts'
import type { KubeClient } from '../client.ts'
import {
  type ConnectionCloseReason,
  type ExternalHostAddress,
  type MultiplexedConnection,
  type MultiplexedConnectionListener,
  openDirectConnection,
  openPodWebSocket,
} from './channels.ts'

/** A port of one particular pod: the UID tells it from a later pod of the same name. */
export interface PodPort {
  readonly namespace: string
  readonly pod: string
  readonly uid: string
  readonly port: number
}

/**
 * The two channels of the forwarded port. Each begins with the port number, which does not prove yet that the pod
 * answers.
 */
const DATA_CHANNEL = 0
const ERROR_CHANNEL = 1
const PORT_BYTES = 2
/** Well below the limit of one frame. */
const TUNNEL_CHUNK_BYTES = 256 * KIB
/**
 * The protocol cannot close only one direction. So after kdr has finished writing, the tunnel stays open until it has
 * been silent for this long.
 */
const TUNNEL_LINGER_MS: Millis = 1_000

/**
 * Builds an error with a `code` like those of net.Socket. Only ECONNREFUSED proves that no program listens in the pod.
 */
export const tunnelError = (message: string, code: 'ECONNREFUSED' | 'ETUNNEL' | 'ENOTFOUND'): Error =>
  Object.assign(new Error(message), { code })

/** Recognises the messages of containerd and CRI-O for a failed connect inside the pod's network. */
const toPortForwardError = (podPort: PodPort, text: string): Error =>
  /connection refused/i.test(text)
    ? tunnelError(`connection refused by pod ${podPort.pod}, port ${podPort.port}`, 'ECONNREFUSED')
    : tunnelError(`the tunnel to pod ${podPort.pod}, port ${podPort.port}, broke: ${text}`, 'ETUNNEL')

const brokenPipeError = (): Error =>
  Object.assign(new Error('the other side has ended the connection'), { code: 'EPIPE' })

export class PodTunnel extends Duplex {
  /** As in net.Socket: true until `connect` is emitted. */
  connecting = true
  /** Aborted when the tunnel is destroyed before it is open. */
  readonly #opening = new AbortController()
  #channels: MultiplexedConnection | null = null
  #closed = false
  /** A write that came before the connection was open. It is sent once the connection opens. */
  #pendingWrite: (() => void) | null = null
  /** The text that the kubelet has sent on the error channel. */
  #errorText = ''
  /** The callback of a write that failed while the connection was closing. It is called once the reason is known. */
  #refused: ((error: Error) => void) | null = null
  /** How many bytes of the port number are still to be skipped, on the data channel and on the error channel. */
  #skip: [number, number] = [PORT_BYTES, PORT_BYTES]
  /**
   * The timer that closes the tunnel after `TUNNEL_LINGER_MS` of silence. It is null until kdr has finished writing.
   */
  #linger: NodeJS.Timeout | null = null

  constructor() {
    super({ allowHalfOpen: false })
  }

  /** Opens a port-forward to the pod over a websocket. A failure destroys the stream. */
  async connect(client: KubeClient, podPort: PodPort): Promise<void> {
    const path = `/api/v1/namespaces/${podPort.namespace}/pods/${podPort.pod}/portforward?ports=${podPort.port}`
    const listener = this.#createListener((text) => toPortForwardError(podPort, text))
    try {
      this.#opened(
        await openPodWebSocket(
          client,
          `reach pod ${podPort.pod}, port ${podPort.port}`,
          path,
          ['v4.channel.k8s.io'],
          listener,
          this.#opening.signal,
        ),
      )
    } catch (error) {
      this.destroy(tunnelError(errorMessage(error), 'ETUNNEL'))
    }
  }

  /** Connects directly to a host outside the cluster; fails as net.Socket does. */
  async connectDirect(target: ExternalHostAddress): Promise<void> {
    // A direct connection does not begin with a port number.
    this.#skip = [0, 0]
    const listener = this.#createListener((text) =>
      tunnelError(`the connection to ${target.host}:${target.port} broke: ${text}`, 'ETUNNEL'),
    )
    try {
      this.#opened(await openDirectConnection(target, DATA_CHANNEL, listener, this.#opening.signal))
    } catch (error) {
      this.destroy(error instanceof Error ? error : tunnelError(errorMessage(error), 'ETUNNEL'))
    }
  }

  #createListener(toError: (text: string) => Error): MultiplexedConnectionListener {
    return { data: (channel, chunk) => this.#receive(channel, chunk), ended: (ending) => this.#ended(ending, toError) }
  }

  #opened(channels: MultiplexedConnection): void {
    if (this.destroyed) {
      channels.drop()
      return
    }
    this.#channels = channels
    this.connecting = false
    this.emit('connect')
    this.#pendingWrite?.()
    this.#pendingWrite = null
  }

  #receive(channel: number, chunk: Buffer): void {
    if (channel !== DATA_CHANNEL && channel !== ERROR_CHANNEL) return
    const skipped = Math.min(this.#skip[channel], chunk.length)
    this.#skip[channel] -= skipped
    const rest = chunk.subarray(skipped)
    if (rest.length === 0 || this.destroyed) return
    if (channel === ERROR_CHANNEL) this.#errorText += rest.toString('utf8')
    else if (!this.push(rest)) this.#channels?.pause()
    if (this.#linger !== null) this.#restartLinger()
  }

  /**
   * Handles the end of the connection. A clean close means that the pod has ended it. Anything else is an error, unless
   * kdr had already finished writing.
   */
  #ended({ clean, why }: ConnectionCloseReason, toError: (text: string) => Error): void {
    this.#closed = true
    if (this.destroyed) return
    if (this.#errorText !== '') this.destroy(toError(this.#errorText))
    else if (!clean && this.#linger === null) this.destroy(toError(why))
    else {
      this.push(null)
      this.#refused?.(brokenPipeError())
    }
  }

  override _read(): void {
    this.#channels?.resume()
  }

  override _write(chunk: Buffer, _encoding: BufferEncoding, done: (error?: Error | null) => void): void {
    if (this.#channels === null) this.#pendingWrite = () => this.#send(chunk, done)
    else this.#send(chunk, done)
  }

  #send(chunk: Buffer, done: (error?: Error | null) => void): void {
    if (this.#closed) {
      done(brokenPipeError())
      return
    }
    const rest = chunk.subarray(TUNNEL_CHUNK_BYTES)
    this.#channels?.send(DATA_CHANNEL, chunk.subarray(0, TUNNEL_CHUNK_BYTES), (error) => {
      // A failed write is reported only when the connection ends, because that gives the reason, such as a refusal by
      // the pod.
      if (error && !this.#closed) this.#refused = done
      else if (error || rest.length === 0) done(error && brokenPipeError())
      else this.#send(rest, done)
    })
  }

  override _final(done: () => void): void {
    if (!this.#closed) this.#restartLinger()
    done()
  }

  #restartLinger(): void {
    if (this.#linger !== null) clearTimeout(this.#linger)
    this.#linger = setTimeout(() => this.#channels?.close(), TUNNEL_LINGER_MS)
  }

  override _destroy(error: Error | null, done: (error: Error | null) => void): void {
    if (this.#linger !== null) clearTimeout(this.#linger)
    this.#opening.abort()
    if (!this.#closed) this.#channels?.drop()
    // Closes one turn of the event loop later, like net.Socket: TLS above it needs that to report its own error first.
    setImmediate(done, error)
  }
}
