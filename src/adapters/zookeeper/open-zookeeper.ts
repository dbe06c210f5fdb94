// The ZooKeeper adapter. It reads znodes from any server of the ensemble that serves, sends four-letter words, and can
// delete /controller to force an election. Most of what brokers write can be read without a login. Of the znodes that
// kdr reads, only /config/brokers needs one, and only if zookeeper.set.acl is on.
import type { Duplex } from 'node:stream'
import { unique } from '../../collections.ts'
import { errorMessage, hasCode, KdrError } from '../../errors.ts'
import { advise, kdrNext } from '../../model/advice.ts'
import { CONTROLLER_ZNODE } from '../../model/formats/zookeeper-data.ts'
import { type Known, known, unknown, unknownAfter } from '../../model/known.ts'
import type { ZNodeReader, ZooKeeperReader, ZooKeeperWriter } from '../../ports/services.ts'
import { formatDuration, type Millis } from '../../units.ts'
import { adviseOnTls, connectTls, explainTlsError, type TlsSettingNames, type TlsSettings } from '../system/tls.ts'
import { ANONYMOUS_ZK_LOGIN, ZK_LOGIN_ERROR_CODE, type ZooKeeperLogin } from './login.ts'
import { createAbortDispatcher, openZkSession, type ZkSession } from './session.ts'

type ZkDial = (host: string, port: number) => Duplex

/** Splits `host:port` at the last colon. An IPv6 address loses its brackets, because sockets take it without them. */
export const parseZkServer = (server: string): { readonly host: string; readonly port: number } => {
  const colon = server.lastIndexOf(':')
  return { host: server.slice(0, colon).replace(/^\[|\]$/g, ''), port: Number(server.slice(colon + 1)) }
}

const interpretWordAnswer = (word: string, answer: string, by: string): Known<string> => {
  if (answer === '') return unknown('it closed the connection without an answer', by)
  // Since 3.5.3, 4lw.commands.whitelist contains only srvr by default.
  if (/is not executed because it is not in the whitelist/.test(answer))
    return unknown(`${word} is not in its 4lw.commands.whitelist`, by)
  return known(answer, by)
}

/**
 * Sends a four-letter word such as `srvr` to one server, and reads the answer to its end, or until it is `enough`.
 * It never rejects: after an error or an abort the answer is unknown, so that the answers of other servers still count.
 */
const sendFourLetterWord = (
  word: string,
  server: string,
  dial: ZkDial,
  timeout: Millis,
  signal: AbortSignal,
  enough?: RegExp,
): Promise<Known<string>> =>
  new Promise((resolve) => {
    const by = `${word} from ${server}`
    const { host, port } = parseZkServer(server)
    const socket = dial(host, port)
    const chunks: Buffer[] = []
    const settle = (answer: Known<string>) => {
      clearTimeout(timer)
      signal.removeEventListener('abort', aborted)
      // Resolve before destroying the socket. A TLS socket reports at once that it is closed, which would hide the real
      // reason.
      resolve(answer)
      socket.destroy()
    }
    const aborted = () => settle(unknown('kdr stopped waiting for the answer', by))
    const timer = setTimeout(() => settle(unknown(`no answer within ${formatDuration(timeout)}`, by)), timeout)
    const ended = () => settle(interpretWordAnswer(word, Buffer.concat(chunks).toString('utf8'), by))
    socket.on('data', (chunk: Buffer) => {
      chunks.push(chunk)
      if (enough?.test(Buffer.concat(chunks).toString('utf8'))) ended()
    })
    socket.once('end', ended)
    socket.once('close', ended)
    // This listener stays, because destroying a socket that is still connecting may raise a late error.
    socket.on('error', (error) => settle(unknownAfter(error, by)))
    if (signal.aborted) return aborted()
    signal.addEventListener('abort', aborted, { once: true })
    socket.write(word)
  })

// TLS over the platform's own connection to a ZooKeeper server's secureClientPort, verified against the requested name.

const ZK_TLS_NAMES: TlsSettingNames = {
  enable: 'Set zookeeper.tls',
  disable: 'remove zookeeper.tls',
  ca: 'zookeeper.tls.ca or truststore',
  cert: 'zookeeper.tls.cert and key, or keystore',
}

const wrapDialInTls =
  (dial: ZkDial, settings: TlsSettings): ZkDial =>
  (host, port) => {
    const stream = dial(host, port)
    const secure = connectTls(stream, host.replace(/^\[|\]$/g, ''), settings)
    // Reword the error in place, because both sessions and four-letter words report its message.
    secure.on('error', (error: Error) => {
      const mistake = explainTlsError(error)
      if (mistake !== null) error.message = `${mistake.why}. ${adviseOnTls(mistake, ZK_TLS_NAMES, settings)}`
    })
    stream.once('close', () => secure.destroy())
    return secure
  }

export interface ZooKeeperSettings {
  /** `host:port` of every server of the ensemble. */
  readonly servers: readonly string[]
  readonly dial: ZkDial
  /** Time limit for an answer, and for finding a server that serves. */
  readonly timeout: Millis
  /**
   * The path of the cluster's znodes, such as `/kafka`, or '' for the root. It is omitted or null if it is not known
   * yet.
   */
  readonly chroot?: string | null
  /** The TLS settings. If they are omitted or null, the connection is plain. */
  readonly tls?: TlsSettings | null
  readonly login?: ZooKeeperLogin
}

/** How long kdr waits for one server before it also tries the next. */
const CONNECT_STAGGER_MS: Millis = 300
/** kdr closes a session that it has not used for this long. */
const IDLE_SESSION_TIMEOUT_MS: Millis = 2000

interface ZkServerSession {
  readonly server: string
  readonly session: ZkSession
}

/**
 * Returns a session with the first server that opens one. It tries the next server at once after a failure, and after a
 * short delay if a server is silent.
 */
const openFirstSession = (
  servers: readonly string[],
  { dial, timeout, login = ANONYMOUS_ZK_LOGIN }: ZooKeeperSettings,
): Promise<ZkServerSession> =>
  new Promise((resolve, reject) => {
    const cancel = new AbortController()
    const problems: string[] = []
    let nextIndex = 0
    let timer: NodeJS.Timeout | undefined
    const attempt = () => {
      clearTimeout(timer)
      const server = servers[nextIndex]
      if (server === undefined || cancel.signal.aborted) return
      nextIndex += 1
      if (nextIndex < servers.length) timer = setTimeout(attempt, CONNECT_STAGGER_MS)
      const { host, port } = parseZkServer(server)
      openZkSession(dial(host, port), server, timeout, login, cancel.signal).then(
        (session) => {
          // Two sessions may open at the same moment: close the second.
          if (cancel.signal.aborted) return session.close()
          cancel.abort()
          clearTimeout(timer)
          resolve({ server, session })
        },
        (error) => {
          if (cancel.signal.aborted) return
          // Give up after a refused login, because the other servers would refuse it too.
          if (hasCode(error, ZK_LOGIN_ERROR_CODE)) {
            cancel.abort()
            return reject(error)
          }
          problems.push(errorMessage(error))
          if (problems.length < servers.length) return attempt()
          const hint = advise`Check the ZooKeeper quorum first: ${kdrNext('diagnose')}`
          reject(
            new KdrError(`no ZooKeeper server serves: ${problems.join('; ')}`, { code: 'zookeeper-unreachable', hint }),
          )
        },
      )
    }
    if (servers.length === 0) reject(new KdrError('no ZooKeeper server is known', { code: 'zookeeper-unreachable' }))
    attempt()
  })

/** One session for all reads, opened when needed and closed when idle. */
const createSharedSession = (settings: ZooKeeperSettings) => {
  let opening: Promise<ZkServerSession> | null = null
  let current: ZkServerSession | null = null
  let serverOrder = settings.servers
  let idleTimer: NodeJS.Timeout | undefined
  const onAbort = createAbortDispatcher()
  const open = async (): Promise<ZkServerSession> => {
    try {
      current = await openFirstSession(serverOrder, settings)
      return current
    } finally {
      opening = null
    }
  }
  /**
   * Waits for the session to open. It rejects at once after an abort, while the opening continues for other callers.
   */
  const waitForSession = (signal: AbortSignal): Promise<ZkServerSession> =>
    new Promise((resolve, reject) => {
      const unsubscribe = onAbort(signal, reject)
      opening ??= open()
      opening.then(resolve, reject).finally(unsubscribe)
    })
  const resetIdleTimer = () => {
    clearTimeout(idleTimer)
    idleTimer = setTimeout(
      () => (current?.session.busy ? resetIdleTimer() : void current?.session.close()),
      IDLE_SESSION_TIMEOUT_MS,
    )
    idleTimer.unref()
  }
  return {
    get: async (signal: AbortSignal): Promise<ZkSession> => {
      signal.throwIfAborted()
      resetIdleTimer()
      return current?.session.alive ? current.session : (await waitForSession(signal)).session
    },
    /** Moves the server that failed to the end of the list. */
    demoteServer: () => {
      const failed = current?.server
      if (failed !== undefined) serverOrder = [...serverOrder.filter((server) => server !== failed), failed]
    },
    prefer: (servers: readonly string[]): boolean => {
      serverOrder = unique([...servers, ...serverOrder])
      if (current !== null && servers.includes(current.server)) return false
      // The server answers the open requests before it closes the session.
      void current?.session.close()
      current = null
      return true
    },
    close: async () => {
      clearTimeout(idleTimer)
      await current?.session.close()
    },
  }
}

/**
 * Returns a reader that puts the chroot before every path. Its field `ensemble` reads full paths, and can set the
 * chroot once kdr has found it.
 */
export const applyChroot = (
  rootReader: ZNodeReader,
  configuredChroot: string | null,
): Pick<ZooKeeperReader, 'get' | 'children' | 'ensemble'> => {
  let chroot = configuredChroot
  // With the chroot `/kafka`, the root is `/kafka`, because ZooKeeper refuses a path that ends with a slash.
  const toFullPath = (path: string): string =>
    path === '/' && chroot !== null && chroot !== '' ? chroot : `${chroot ?? ''}${path}`
  return {
    get: (path, signal) => rootReader.get(toFullPath(path), signal),
    children: (path, signal) => rootReader.children(toFullPath(path), signal),
    ensemble: {
      ...rootReader,
      get chroot() {
        return chroot
      },
      setChroot: (found) => {
        chroot = found
      },
    },
  }
}

/**
 * Returns the ZooKeeper client. It reads from any server that serves, and after a lost connection tries once more on
 * another. Its methods throw `zookeeper-unreachable`, `zookeeper-login`, `zookeeper-no-auth`, `zookeeper-error`, or the
 * signal's reason.
 */
export const openZooKeeper = (given: ZooKeeperSettings): ZooKeeperReader & ZooKeeperWriter => {
  const { tls = null, chroot = null } = given
  const settings = tls === null ? given : { ...given, dial: wrapDialInTls(given.dial, tls) }
  const shared = createSharedSession(settings)
  const read = async <T>(request: (session: ZkSession) => Promise<T>, signal: AbortSignal): Promise<T> => {
    const session = await shared.get(signal)
    try {
      return await request(session)
    } catch (error) {
      if (!hasCode(error, 'zookeeper-unreachable') || signal.aborted) throw error
      shared.demoteServer()
      return request(await shared.get(signal))
    }
  }
  const rootReader: ZNodeReader = {
    get: (path, signal) => read((session) => session.get(path, signal), signal),
    children: (path, signal) => read((session) => session.children(path, signal), signal),
  }
  const chrootReader = applyChroot(rootReader, chroot)
  const sessionsByServer = new Map<string, typeof shared>()
  return {
    ...chrootReader,
    onServer: (server) => {
      const own = sessionsByServer.getOrInsertComputed(server, () =>
        createSharedSession({ ...settings, servers: [server] }),
      )
      const reader: ZNodeReader = {
        get: async (path, signal) => (await own.get(signal)).get(path, signal),
        children: async (path, signal) => (await own.get(signal)).children(path, signal),
      }
      return applyChroot(reader, chrootReader.ensemble?.chroot ?? null)
    },
    preferServers: shared.prefer,
    // The deletion is never retried: a second one could remove the new controller that was elected after the first.
    deleteController: async (signal) => {
      await (await shared.get(signal)).delete(`${chrootReader.ensemble?.chroot ?? ''}${CONTROLLER_ZNODE}`, signal)
    },
    fourLetterWord: async (word, servers, signal, enough) => {
      const answers = servers.map(
        async (server) =>
          [server, await sendFourLetterWord(word, server, settings.dial, settings.timeout, signal, enough)] as const,
      )
      return new Map(await Promise.all(answers))
    },
    close: async () => {
      await Promise.all([shared, ...sessionsByServer.values()].map((each) => each.close()))
    },
  }
}
