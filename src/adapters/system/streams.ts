// Socket helpers for the platform adapters: a socket that is returned before its address is looked up, and a test of
// whether a TCP port accepts connections.
import { connect, type OnReadOpts, Socket } from 'node:net'
import { Duplex } from 'node:stream'
import { omitUndefined } from '../../collections.ts'
import type { ReceiveBuffer } from '../../ports/platform.ts'
import type { Millis } from '../../units.ts'
import { systemClock } from './clock.ts'

const UNSHARED_MEMORY = new ArrayBuffer(0)

/**
 * Returns a view of the same bytes that names other memory in `buffer`. After each read, Node 26.15 asks whether that
 * memory is detached, which throws for shared memory. The read itself does not use the field.
 */
const hideSharedMemory = ({ buffer, byteOffset, length }: Uint8Array): Uint8Array =>
  Object.defineProperty(new Uint8Array(buffer, byteOffset, length), 'buffer', { value: UNSHARED_MEMORY })

/** Returns options for `connect` that let a plain socket read directly into `intake`, the caller's buffer. */
export const buildOnReadOptions = (intake: ReceiveBuffer | undefined): { readonly onread?: OnReadOpts } => {
  if (intake === undefined) return {}
  const callback = (bytes: number): boolean => {
    intake.filled(bytes)
    return true
  }
  return { onread: { buffer: () => hideSharedMemory(intake.buffer()), callback } }
}

export interface SocketAddress {
  readonly host: string
  readonly port: number
}

/** Says whether a stream or a child process keeps kdr's process alive. It does nothing for a stream in memory. */
export const setReferenced = (handle: object | null, isReferenced: boolean): void =>
  void (handle as Partial<Pick<Socket, 'ref' | 'unref'>> | null)?.[isReferenced ? 'ref' : 'unref']?.()

/** The timeout for the lookup and the connection together. Callers have shorter deadlines of their own. */
const STREAM_CONNECT_TIMEOUT_MS: Millis = 30_000

/**
 * A socket whose target is looked up after it is created. It offers what callers expect of net.Socket: the field
 * `connecting`, the event `connect`, and backpressure in both directions.
 */
class DeferredSocket extends Duplex {
  connecting = true
  #socket: Duplex | null = null
  #unreferenced = false
  readonly #lookup = new AbortController()
  /** Writes that wait for the connection. */
  #pendingWrites: (() => void)[] = []

  readonly #intake: ReceiveBuffer | undefined

  constructor(
    resolveTarget: (signal: AbortSignal) => Promise<SocketAddress | Duplex>,
    intake: ReceiveBuffer | undefined,
  ) {
    super({ allowHalfOpen: true })
    this.#intake = intake
    resolveTarget(AbortSignal.any([this.#lookup.signal, systemClock.deadline(STREAM_CONNECT_TIMEOUT_MS)])).then(
      (target) => this.#attach(target),
      (error: unknown) => this.destroy(error instanceof Error ? error : new Error(String(error))),
    )
  }

  #attach(target: SocketAddress | Duplex): void {
    if (this.destroyed) return void (target instanceof Duplex && target.destroy())
    const socket = target instanceof Duplex ? target : connect({ ...target, ...buildOnReadOptions(this.#intake) })
    this.#socket = socket
    this.setNoDelay(true)
    if (this.#unreferenced) this.unref()
    if (target instanceof Duplex) this.#onConnect()
    else socket.once('connect', () => this.#onConnect())
    socket.on('data', (chunk: Buffer) => {
      if (!this.push(chunk)) socket.pause()
    })
    socket.once('end', () => this.push(null))
    socket.once('error', (error) => this.destroy(error))
    socket.once('close', () => this.destroy())
  }

  #onConnect(): void {
    this.connecting = false
    this.emit('connect')
    for (const write of this.#pendingWrites.splice(0)) write()
  }

  #whenOpen(then: (socket: Duplex) => void): void {
    const socket = this.#socket
    if (socket !== null && !this.connecting) then(socket)
    else this.#pendingWrites.push(() => this.#whenOpen(then))
  }

  override _read(): void {
    this.#socket?.resume()
  }

  override _write(chunk: Buffer, encoding: BufferEncoding, done: (error?: Error | null) => void): void {
    this.#whenOpen((socket) => socket.write(chunk, encoding, done))
  }

  override _final(done: (error?: Error | null) => void): void {
    this.#whenOpen((socket) => socket.end(() => done()))
  }

  override _destroy(error: Error | null, done: (error: Error | null) => void): void {
    this.#lookup.abort()
    this.#socket?.destroy()
    done(error)
  }

  setNoDelay(on?: boolean): this {
    if (this.#socket instanceof Socket) this.#socket.setNoDelay(on)
    return this
  }

  ref(): this {
    this.#unreferenced = false
    setReferenced(this.#socket, true)
    return this
  }

  unref(): this {
    this.#unreferenced = true
    setReferenced(this.#socket, false)
    return this
  }
}

/**
 * Returns a stream at once and calls `resolveTarget`, which gives the address to connect to, or an open stream. All
 * errors, those of the lookup included, arrive on the stream.
 */
export const createDeferredSocket = (
  resolveTarget: (signal: AbortSignal) => Promise<SocketAddress | Duplex>,
  intake?: ReceiveBuffer,
): Duplex => new DeferredSocket(resolveTarget, intake)

export const socketError = (code: string, message: string): Error => Object.assign(new Error(message), { code })

/** Returns whether this machine can connect to the address within `timeout`. */
export const canConnect = ({ host, port }: SocketAddress, timeout: Millis, signal?: AbortSignal): Promise<boolean> =>
  new Promise((resolve) => {
    const socket = connect({ host, port, timeout, ...omitUndefined({ signal }) })
    const end = (connected: boolean) => {
      socket.destroy()
      resolve(connected)
    }
    socket.once('connect', () => end(true))
    socket.once('timeout', () => end(false)).on('error', () => end(false))
  })
