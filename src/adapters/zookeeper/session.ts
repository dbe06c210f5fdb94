// One ZooKeeper session over one connection: it opens the session, logs in, and then reads and deletes znodes. The
// requests go through a pipeline (protocol.ts), which sends them without waiting for earlier answers.
import type { Duplex } from 'node:stream'
import { errorMessage, KdrError } from '../../errors.ts'
import type { ZNode } from '../../ports/services.ts'
import { formatDuration, type Millis } from '../../units.ts'
import { logInToZooKeeper, type ZooKeeperLogin } from './login.ts'
import {
  createJuteFrameSplitter,
  createZkPipeline,
  encodeCloseRequest,
  encodeConnectRequest,
  encodeDeleteRequest,
  encodeGetChildrenRequest,
  encodeGetDataRequest,
  encodeSyncRequest,
  type JuteReader,
  readConnectResponse,
  readGetDataResponse,
  ZK_ERROR_NAMES,
  ZK_LOGIN_REQUIRED,
  ZK_NO_AUTH,
  ZK_NO_NODE,
  type ZkPipeline,
  zkUnreachableError,
} from './protocol.ts'

/**
 * Lets many requests share one abort listener. kdr may send thousands of reads with the same signal, and removing a
 * listener takes longer the more listeners the signal has. The returned function subscribes `reject` to `signal`, and
 * returns a function that unsubscribes it.
 */
export const createAbortDispatcher = () => {
  const groups = new Map<
    AbortSignal,
    { readonly waiting: Set<(reason: unknown) => void>; readonly listener: () => void }
  >()
  return (signal: AbortSignal, reject: (reason: unknown) => void): (() => void) => {
    let group = groups.get(signal)
    if (group === undefined) {
      const waiting = new Set<(reason: unknown) => void>()
      const listener = () => {
        for (const each of waiting) each(signal.reason)
      }
      group = { waiting, listener }
      groups.set(signal, group)
      signal.addEventListener('abort', listener, { once: true })
    }
    const { waiting, listener } = group
    waiting.add(reject)
    return () => {
      waiting.delete(reject)
      if (waiting.size > 0) return
      signal.removeEventListener('abort', listener)
      groups.delete(signal)
    }
  }
}

export interface ZkSession {
  readonly alive: boolean
  /** Whether requests are waiting for answers. */
  readonly busy: boolean
  get(path: string, signal: AbortSignal): Promise<ZNode | null>
  children(path: string, signal: AbortSignal): Promise<readonly string[] | null>
  /** Deletes a znode. It also succeeds if the znode does not exist. */
  delete(path: string, signal: AbortSignal): Promise<unknown>
  close(): Promise<void>
}

/** The session's timeout on the server. Every request renews it, and kdr closes an idle session long before. */
const ZOOKEEPER_SESSION_TIMEOUT_MS: Millis = 10_000
/** kdr sends no new sync before a read if the last one is younger than this. */
const SYNC_MAX_AGE_MS: Millis = 100

const znodeRefusedError = (verb: 'read' | 'delete', path: string, error: number): KdrError =>
  error === ZK_NO_AUTH
    ? new KdrError(`ZooKeeper does not let kdr ${verb} ${path}`, {
        code: 'zookeeper-no-auth',
        hint:
          'This znode has an ACL (zookeeper.set.acl): ' +
          `log in as a user that may ${verb} it, with zookeeper.sasl or zookeeper.digest of the configuration`,
      })
    : new KdrError(`ZooKeeper answered ${describeErrorCode(error)} for ${path}`, { code: 'zookeeper-error' })

const describeErrorCode = (error: number): string =>
  error === ZK_LOGIN_REQUIRED
    ? `${ZK_ERROR_NAMES[error]}: the server requires a login; set zookeeper.sasl in the configuration`
    : (ZK_ERROR_NAMES[error] ?? `error ${error}`)

/**
 * Returns a function that sends a sync, unless one was sent just now. A follower may lag behind its leader; after a
 * sync, it has everything that the leader had at that time.
 */
const createSyncer = (server: string, { send, end }: ZkPipeline) => {
  let lastSyncAt = Number.NEGATIVE_INFINITY
  return () => {
    if (performance.now() - lastSyncAt < SYNC_MAX_AGE_MS) return
    lastSyncAt = performance.now()
    send(encodeSyncRequest, (error) => {
      if (error !== 0) end(zkUnreachableError(server, `sync failed with ${describeErrorCode(error)}`))
    })
  }
}

/** Returns a function that sends one request about a znode. Its result is null if the znode does not exist. */
const createZnodeReader = (server: string, pipeline: ZkPipeline) => {
  const onAbort = createAbortDispatcher()
  const sync = createSyncer(server, pipeline)
  return <T>(
    path: string,
    encode: (xid: number, path: string) => Buffer,
    parse: (reader: JuteReader) => T,
    signal: AbortSignal,
  ): Promise<T | null> =>
    new Promise((resolve, reject) => {
      const endReason = pipeline.ended()
      if (signal.aborted) return reject(signal.reason)
      if (endReason !== null) return reject(endReason)
      // The read need not wait for the sync's answer, because the server handles a session's requests in order.
      sync()
      const unsubscribe = onAbort(signal, reject)
      const settle = (error: number, reader: JuteReader) => {
        unsubscribe()
        if (error === ZK_NO_NODE) return resolve(null)
        if (error !== 0)
          return reject(znodeRefusedError(encode === encodeDeleteRequest ? 'delete' : 'read', path, error))
        try {
          resolve(parse(reader))
        } catch (error) {
          reject(zkUnreachableError(server, errorMessage(error), error))
        }
      }
      const fail = (error: unknown) => {
        unsubscribe()
        reject(error)
      }
      pipeline.send((xid) => encode(xid, path), settle, fail)
    })
}

/** Closes the session, but does not wait long: the server would also end it by itself. */
const closeSession = (socket: Duplex, server: string, pipeline: ZkPipeline): Promise<void> =>
  new Promise((resolve) => {
    if (pipeline.ended() !== null) return resolve()
    const end = () => pipeline.end(zkUnreachableError(server, 'the session was closed'))
    const timer = setTimeout(end, 500)
    socket.once('close', () => {
      clearTimeout(timer)
      resolve()
    })
    pipeline.send(encodeCloseRequest, end)
  })

const createSession = (socket: Duplex, server: string, pipeline: ZkPipeline): ZkSession => {
  const read = createZnodeReader(server, pipeline)
  return {
    get alive() {
      return pipeline.ended() === null
    },
    get busy() {
      return pipeline.size() > 0
    },
    get: (path, signal) => read(path, encodeGetDataRequest, readGetDataResponse, signal),
    children: (path, signal) => read(path, encodeGetChildrenRequest, (reader) => reader.strings(), signal),
    delete: (path, signal) => read(path, encodeDeleteRequest, () => null, signal),
    close: () => closeSession(socket, server, pipeline),
  }
}

/**
 * Opens a session and logs in. A server without a quorum closes the connection instead. Throws `zookeeper-unreachable`,
 * `zookeeper-login`, or the signal's reason.
 */
export const openZkSession = (
  socket: Duplex,
  server: string,
  timeout: Millis,
  login: ZooKeeperLogin,
  signal: AbortSignal,
): Promise<ZkSession> =>
  new Promise((resolve, reject) => {
    const pipeline = createZkPipeline(socket, server, timeout)
    const splitFrames = createJuteFrameSplitter()
    let isOpen = false
    const fail = (error: unknown) => {
      clearTimeout(timer)
      signal.removeEventListener('abort', aborted)
      // Reject before destroying the socket. A TLS socket reports at once that it is closed, which would hide the real
      // reason.
      reject(error)
      pipeline.end(error instanceof KdrError ? error : zkUnreachableError(server, errorMessage(error), error))
    }
    const aborted = () => fail(signal.reason)
    const timer = setTimeout(
      () => fail(zkUnreachableError(server, `no session within ${formatDuration(timeout)}`)),
      timeout,
    )

    const onConnectResponse = (body: Buffer) => {
      const answer = readConnectResponse(body)
      if (answer.session === 0n || answer.timeout <= 0)
        return fail(zkUnreachableError(server, 'it refused the session'))
      isOpen = true
      logInToZooKeeper(server, pipeline, login).then(() => {
        clearTimeout(timer)
        signal.removeEventListener('abort', aborted)
        resolve(createSession(socket, server, pipeline))
      }, fail)
    }

    socket.on('data', (chunk: Buffer) => {
      try {
        // The first frame is the answer to the connect request. All later ones belong to the pipeline.
        for (const body of splitFrames(chunk)) isOpen ? pipeline.answer(body) : onConnectResponse(body)
      } catch (error) {
        fail(zkUnreachableError(server, errorMessage(error), error))
      }
    })
    socket.on('error', (error) => fail(zkUnreachableError(server, errorMessage(error), error)))
    socket.once('close', () =>
      fail(
        zkUnreachableError(
          server,
          isOpen ? 'the connection was lost' : 'it closed the connection: it may have no quorum, or require TLS',
        ),
      ),
    )
    if (signal.aborted) return aborted()
    signal.addEventListener('abort', aborted, { once: true })
    socket.write(encodeConnectRequest(ZOOKEEPER_SESSION_TIMEOUT_MS))
  })
