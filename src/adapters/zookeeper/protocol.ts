// ZooKeeper's wire format (jute, from zookeeper.jute of ZooKeeper 3.6), as far as kdr needs it, and request
// pipelining. Frames have a length and a body. Integers are big-endian. Strings and buffers have their length before
// them (-1 is null).
import type { Duplex } from 'node:stream'
import { KdrError } from '../../errors.ts'
import type { ZNode } from '../../ports/services.ts'
import { formatDuration, MIB, type Millis } from '../../units.ts'

/** The codes of the operations that kdr uses (ZooDefs.OpCode). */
const OP_CODES = { delete: 2, getData: 4, sync: 9, getChildren2: 12, auth: 100, sasl: 102, closeSession: -11 } as const

/** KeeperException.Code: the errors that a reader can get. */
export const ZK_ERROR_NAMES: Readonly<Record<number, string>> = {
  [-1]: 'SYSTEMERROR',
  [-4]: 'CONNECTIONLOSS',
  [-5]: 'MARSHALLINGERROR',
  [-6]: 'UNIMPLEMENTED',
  [-8]: 'BADARGUMENTS',
  [-101]: 'NONODE',
  [-102]: 'NOAUTH',
  [-112]: 'SESSIONEXPIRED',
  [-115]: 'AUTHFAILED',
  [-124]: 'SESSIONCLOSEDREQUIRESASLAUTH',
  [-127]: 'THROTTLEDOP',
}
export const ZK_NO_NODE = -101
export const ZK_NO_AUTH = -102
export const ZK_AUTH_FAILED = -115
/** The server requires a login (enforce.auth.enabled, sessionRequireClientSASLAuth), and closes the connection. */
export const ZK_LOGIN_REQUIRED = -124

/** A server never sends more than its jute.maxbuffer, 1 MiB by default. A longer frame does not come from ZooKeeper. */
const MAX_ZOOKEEPER_FRAME_BYTES = 64 * MIB

export const encodeJuteInt = (value: number): Buffer => {
  const buffer = Buffer.alloc(4)
  buffer.writeInt32BE(value)
  return buffer
}

/** Encodes a string, a buffer or a frame's body with its length before it. */
export const encodeJuteBytes = (value: string | Buffer): Buffer =>
  Buffer.concat([encodeJuteInt(Buffer.byteLength(value)), Buffer.from(value)])

const encodeFrame = (...parts: readonly Buffer[]): Buffer => encodeJuteBytes(Buffer.concat(parts))

const FALSE = Buffer.from([0])

/**
 * Encodes the ConnectRequest for a new session without a password. It does not allow read-only mode, so a server
 * without a quorum refuses it.
 */
export const encodeConnectRequest = (timeout: number): Buffer =>
  encodeFrame(
    encodeJuteInt(0), // protocol version
    Buffer.alloc(8), // last seen zxid
    encodeJuteInt(timeout),
    Buffer.alloc(8), // session id
    encodeJuteBytes(Buffer.alloc(16)), // password
    FALSE, // read-only
  )

/** Encodes a request. `xid` is its number within the session, which the response repeats. */
const encodeRequest = (xid: number, operation: keyof typeof OP_CODES, ...body: readonly Buffer[]): Buffer =>
  encodeFrame(encodeJuteInt(xid), encodeJuteInt(OP_CODES[operation]), ...body)

/** Encodes a request for a znode's data, without a watch. */
export const encodeGetDataRequest = (xid: number, path: string): Buffer =>
  encodeRequest(xid, 'getData', encodeJuteBytes(path), FALSE)
export const encodeGetChildrenRequest = (xid: number, path: string): Buffer =>
  encodeRequest(xid, 'getChildren2', encodeJuteBytes(path), FALSE)
/** Encodes a request that deletes a znode, whatever its version. */
export const encodeDeleteRequest = (xid: number, path: string): Buffer =>
  encodeRequest(xid, 'delete', encodeJuteBytes(path), encodeJuteInt(-1))
export const encodeSyncRequest = (xid: number): Buffer => encodeRequest(xid, 'sync', encodeJuteBytes('/'))
export const encodeCloseRequest = (xid: number): Buffer => encodeRequest(xid, 'closeSession')
/** Encodes the request of `addauth`, which is an AuthPacket of type 0. */
export const encodeAddAuthRequest = (xid: number, scheme: string, auth: string): Buffer =>
  encodeRequest(xid, 'auth', encodeJuteInt(0), encodeJuteBytes(scheme), encodeJuteBytes(auth))
/**
 * Encodes one step of a SASL login (GetSASLRequest). It names no mechanism, because the server's configuration fixes
 * that.
 */
export const encodeZkSaslRequest = (xid: number, token: string): Buffer =>
  encodeRequest(xid, 'sasl', encodeJuteBytes(token))

/** Reads one frame's body from its beginning. Throws RangeError past its end. */
export class JuteReader {
  readonly #body: Buffer
  #at = 0

  constructor(body: Buffer) {
    this.#body = body
  }

  int32(): number {
    this.#at += 4
    return this.#body.readInt32BE(this.#at - 4)
  }

  int64(): bigint {
    this.#at += 8
    return this.#body.readBigInt64BE(this.#at - 8)
  }

  /** Reads a buffer. A null buffer is returned as an empty one, because both mean that the znode has no data. */
  buffer(): Buffer {
    const length = this.int32()
    if (length < 0) return Buffer.alloc(0)
    if (this.#at + length > this.#body.length)
      throw new RangeError(`a field of ${length} bytes goes past the end of its frame`)
    this.#at += length
    return Buffer.from(this.#body.subarray(this.#at - length, this.#at))
  }

  strings(): readonly string[] {
    const count = Math.max(0, this.int32())
    // Each string has at least its length field. A larger count is no real list, and would only use up memory.
    if (count * 4 > this.#body.length - this.#at)
      throw new RangeError(`a list of ${count} goes past the end of its frame`)
    return Array.from({ length: count }, () => this.buffer().toString('utf8'))
  }
}

/** Parses a ConnectResponse. Session 0 means that the server has refused. */
export const readConnectResponse = (body: Buffer): { readonly timeout: number; readonly session: bigint } => {
  const reader = new JuteReader(body)
  reader.int32() // protocol version
  return { timeout: reader.int32(), session: reader.int64() }
}

export const readReplyHeader = (
  reader: JuteReader,
): { readonly xid: number; readonly zxid: bigint; readonly error: number } => ({
  xid: reader.int32(),
  zxid: reader.int64(),
  error: reader.int32(),
})

/** Parses a GetDataResponse: the data, and then the Stat, which begins with czxid, mzxid, ctime, mtime and version. */
export const readGetDataResponse = (reader: JuteReader): ZNode => {
  const data = reader.buffer()
  const czxid = reader.int64()
  const zxid = reader.int64()
  reader.int64() // ctime
  const at = Number(reader.int64())
  return { data, czxid, version: reader.int32(), modified: { zxid, at } }
}

/** Cuts a stream into frame bodies. Throws RangeError for a length that no server sends. */
export const createJuteFrameSplitter = (): ((chunk: Buffer) => readonly Buffer[]) => {
  let rest: Buffer = Buffer.alloc(0)
  return (chunk) => {
    rest = rest.length === 0 ? chunk : Buffer.concat([rest, chunk])
    const bodies: Buffer[] = []
    let at = 0
    while (rest.length - at >= 4) {
      const length = rest.readInt32BE(at)
      if (length < 0 || length > MAX_ZOOKEEPER_FRAME_BYTES)
        throw new RangeError(`a frame of ${length} bytes: this is not a ZooKeeper server`)
      if (rest.length - at - 4 < length) break
      bodies.push(rest.subarray(at + 4, at + 4 + length))
      at += 4 + length
    }
    rest = rest.subarray(at)
    return bodies
  }
}

// Sends requests over one connection without waiting for answers, which arrive in order: so a thousand
// reads cost only a few round trips.

interface PendingZkRequest {
  readonly xid: number
  readonly settle: (error: number, reader: JuteReader) => void
  readonly fail: (error: unknown) => void
}

export const zkUnreachableError = (server: string, why: string, cause?: unknown): KdrError =>
  new KdrError(`ZooKeeper ${server} cannot be read: ${why}`, { code: 'zookeeper-unreachable', cause })

/** Creates a first-in, first-out queue. Unlike an array's, its `shift` does not move the other items. */
const createRequestQueue = () => {
  let items: PendingZkRequest[] = []
  let head = 0
  return {
    push: (item: PendingZkRequest) => items.push(item),
    shift: (): PendingZkRequest | undefined => {
      const item = items[head]
      head += 1
      // Drop the items that were taken, once they are many and fill more than half of the array.
      if (head > 1024 && head * 2 > items.length) {
        items = items.slice(head)
        head = 0
      }
      return item
    },
    get size() {
      return Math.max(0, items.length - head)
    },
  }
}

/**
 * Returns the pipeline of one connection, which matches each response to the oldest open request. All open requests
 * fail if the connection is lost, or if no response arrives for `timeout`.
 */
export const createZkPipeline = (socket: Duplex, server: string, timeout: Millis) => {
  const pending = createRequestQueue()
  let xid = 0
  let ended: KdrError | null = null
  let timer: NodeJS.Timeout | undefined
  let corked = false

  const end = (error: KdrError) => {
    ended ??= error
    clearTimeout(timer)
    socket.destroy()
    for (let next = pending.shift(); next !== undefined; next = pending.shift()) next.fail(ended)
  }

  // One timer for all requests: it fires when no answer at all has arrived for that long.
  const restartTimeout = () => {
    clearTimeout(timer)
    if (pending.size > 0)
      timer = setTimeout(() => end(zkUnreachableError(server, `no answer within ${formatDuration(timeout)}`)), timeout)
  }

  /** Sends all requests of one turn of the event loop together. */
  const write = (bytes: Buffer) => {
    if (!corked) {
      corked = true
      socket.cork()
      process.nextTick(() => {
        corked = false
        socket.uncork()
      })
    }
    socket.write(bytes)
  }

  const send = (
    build: (xid: number) => Buffer,
    settle: PendingZkRequest['settle'],
    fail: PendingZkRequest['fail'] = () => {},
  ) => {
    xid += 1
    pending.push({ xid, settle, fail })
    if (pending.size === 1) restartTimeout()
    write(build(xid))
  }

  /** Passes a frame from the server to the oldest open request. */
  const answer = (body: Buffer) => {
    const reader = new JuteReader(body)
    const header = readReplyHeader(reader)
    // Ignore watch events and pings, which have negative xids. kdr never asks for them.
    if (header.xid < 0) return
    const next = pending.shift()
    if (next?.xid !== header.xid) {
      const failure = zkUnreachableError(server, `it answered request ${header.xid} instead of ${next?.xid ?? 'none'}`)
      next?.fail(failure)
      return end(failure)
    }
    next.settle(header.error, reader)
    restartTimeout()
  }

  return { send, answer, end, ended: () => ended, size: () => pending.size }
}

export type ZkPipeline = ReturnType<typeof createZkPipeline>
