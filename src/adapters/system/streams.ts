// Streams that the platforms share: a socket that resolves its address after it is returned, and the input and output
// of a child process.
import type { ChildProcessByStdio, ChildProcessWithoutNullStreams } from 'node:child_process'
import { connect, type OnReadOpts, Socket } from 'node:net'
import { Duplex, type Readable, type Writable } from 'node:stream'
import type { KdrError } from '../../errors.ts'
import type { ReceiveBuffer } from '../../ports/platform.ts'
import type { Millis } from '../../units.ts'

/** Options for `connect` that let a plain socket read directly into the caller's buffer. */
export const buildOnReadOptions = (intake: ReceiveBuffer | undefined): { readonly onread?: OnReadOpts } => {
  if (intake === undefined) return {}
  const callback = (bytes: number): boolean => {
    intake.filled(bytes)
    return true
  }
  return { onread: { buffer: () => intake.buffer(), callback } }
}

export interface SocketAddress {
  readonly host: string
  readonly port: number
}

/** For lookup and connection together; callers have shorter deadlines of their own. */
const CONNECT_TIMEOUT_MS: Millis = 30_000

/** Offers what callers expect of net.Socket: `connecting`, `connect`, and backpressure in both directions. */
class DeferredSocket extends Duplex {
  connecting = true
  #socket: Duplex | null = null
  #idle = false
  readonly #search = new AbortController()
  /** Writes that wait for the connection. */
  #waiting: (() => void)[] = []

  readonly #intake: ReceiveBuffer | undefined

  constructor(resolveTarget: (signal: AbortSignal) => Promise<SocketAddress | Duplex>, intake: ReceiveBuffer | undefined) {
    super({ allowHalfOpen: true })
    this.#intake = intake
    resolveTarget(AbortSignal.any([this.#search.signal, AbortSignal.timeout(CONNECT_TIMEOUT_MS)])).then(
      (target) => this.#use(target),
      (error: unknown) => this.destroy(error instanceof Error ? error : new Error(String(error))),
    )
  }

  #use(target: SocketAddress | Duplex): void {
    if (this.destroyed) return void (target instanceof Duplex && target.destroy())
    const socket = target instanceof Duplex ? target : connect({ ...target, ...buildOnReadOptions(this.#intake) })
    this.#socket = socket
    this.setNoDelay(true)
    if (this.#idle) this.unref()
    if (target instanceof Duplex) this.#opened()
    else socket.once('connect', () => this.#opened())
    socket.on('data', (chunk: Buffer) => {
      if (!this.push(chunk)) socket.pause()
    })
    socket.once('end', () => this.push(null))
    socket.once('error', (error) => this.destroy(error))
    socket.once('close', () => this.destroy())
  }

  #opened(): void {
    this.connecting = false
    this.emit('connect')
    for (const write of this.#waiting.splice(0)) write()
  }

  #whenOpen(then: (socket: Duplex) => void): void {
    const socket = this.#socket
    if (socket !== null && !this.connecting) then(socket)
    else this.#waiting.push(() => this.#whenOpen(then))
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
    this.#search.abort()
    this.#socket?.destroy()
    done(error)
  }

  setNoDelay(on?: boolean): this {
    if (this.#socket instanceof Socket) this.#socket.setNoDelay(on)
    return this
  }

  ref(): this {
    this.#idle = false
    if (this.#socket instanceof Socket) this.#socket.ref()
    return this
  }

  unref(): this {
    this.#idle = true
    if (this.#socket instanceof Socket) this.#socket.unref()
    return this
  }
}

/**
 * Returns a stream at once and calls `resolveTarget`, which gives the address to connect to, or an open stream. All errors, those of the lookup included,
 * arrive on the stream.
 */
export const createDeferredSocket = (resolveTarget: (signal: AbortSignal) => Promise<SocketAddress | Duplex>, intake?: ReceiveBuffer): Duplex =>
  new DeferredSocket(resolveTarget, intake)

interface ChildDuplex {
  readonly stream: Duplex
  /** The end of its standard error so far. */
  readonly stderrTail: () => string
}

/**
 * Writes go to the child's standard input, reads come from its standard output. The caller listens for errors of the process and of its input, and destroys the
 * stream with a reason of its own.
 */
export const createChildDuplex = (child: ChildProcessWithoutNullStreams): ChildDuplex => {
  let stderr = ''
  child.stderr.on('data', (chunk: Buffer) => {
    stderr = `${stderr}${chunk}`.slice(-1000)
  })
  const stream = new Duplex({
    read: () => child.stdout.resume(),
    write: (chunk: Buffer, _, done) => child.stdin.write(chunk, done),
    final: (done) => child.stdin.end(done),
    destroy: (error, done) => {
      child.kill()
      done(error)
    },
  })
  child.stdout.on('data', (chunk: Buffer) => {
    if (!stream.push(chunk)) child.stdout.pause()
  })
  child.stdout.once('end', () => stream.push(null))
  return { stream, stderrTail: () => stderr }
}

interface TarCommand {
  /** Runs tar with the archive on its standard output; called when the archive is read. */
  readonly start: () => ChildProcessByStdio<Writable | null, Readable, Readable>
  readonly createError: (why: string) => KdrError
  /** Picks the relevant part of its standard error. */
  readonly summarizeStderr: (stderr: string) => string
}

/** Throws unless tar has read everything. A file that grew meanwhile is not complete, either. */
export async function* streamTarOutput({ start, createError, summarizeStderr }: TarCommand, signal: AbortSignal): AsyncGenerator<Uint8Array> {
  const child = start()
  let stderr = ''
  child.stderr.on('data', (chunk: Buffer) => {
    stderr = `${stderr}${chunk}`.slice(-1000)
  })
  const ended = new Promise<string | null>((resolve) => {
    child.once('error', (error) => resolve(error.message))
    child.once('close', (code) => resolve(code === 0 ? null : `tar ended with ${code}: ${summarizeStderr(stderr)}`))
  })
  for await (const chunk of child.stdout) yield chunk as Uint8Array
  const why = await ended
  signal.throwIfAborted()
  if (why !== null) throw createError(why)
}
