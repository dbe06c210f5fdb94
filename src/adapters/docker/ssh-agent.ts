// Carries the requests to a Docker engine at an ssh:// address. Each connection is an ssh session that runs
// `docker system dial-stdio`. Requests reuse these connections, and the sessions share a login.
import { Agent } from 'node:http'
import type { Duplex } from 'node:stream'
import { errorMessage } from '../../errors.ts'
import { shellQuote } from '../../model/escaping.ts'
import { seconds } from '../../units.ts'
import { openProgramStream, runProgram } from '../system/programs.ts'
import { buildMultiplexOptions } from '../system/ssh-sharing.ts'
import { createDeferredSocket, setReferenced, socketError } from '../system/streams.ts'

/**
 * sshd allows 10 sessions for one login (MaxSessions), and frees a closed one with a delay. Only relays to containers
 * can exceed this number, and they then share a further login.
 */
const SESSIONS_PER_LOGIN = 8
const MAX_PARALLEL_REQUESTS = 6
/** How long sessions wait for the first answer over a new login. That request may be one that hangs. */
const LOGIN_WAIT_MS = seconds(5)

/**
 * Returns the ssh arguments that reach the engine at ssh://user@host:port. Like docker, kdr uses the ssh command, so
 * that the user's known hosts, keys and ~/.ssh/config apply. docker-modem's own client would accept any host key.
 *
 * A path after the port names the engine's socket on that host, as for a rootless engine. It is quoted, because a shell
 * on that host parses it.
 */
export const buildDialStdioArgs = (host: string): readonly string[] => {
  const [, target = host, socket = ''] = /^(ssh:\/\/[^/]+)(\/.*)?$/.exec(host) ?? []
  const engine = socket.length > 1 ? ['--host', shellQuote(`unix://${decodeURIComponent(socket)}`)] : []
  return ['-o', 'BatchMode=yes', '-T', '--', target, 'docker', ...engine, 'system', 'dial-stdio']
}

const openSession = (args: readonly string[]): Duplex => {
  let handles: readonly object[] = []
  const stream = openProgramStream('ssh', args, ({ child, readStderr }) => {
    handles = [child, child.stdin, child.stdout, child.stderr]
    const fail = (why: string) => stream.destroy(socketError('ECONNREFUSED', why))
    child.stdin.on('error', (cause) => fail(`ssh: ${errorMessage(cause)}`))
    child.once('error', (cause) => fail(`ssh: ${errorMessage(cause)}`))
    child.once('exit', (code) => {
      if (code !== 0) fail(`ssh ended with ${code ?? 'a signal'}: ${readStderr().slice(-400).trim()}`)
    })
  })

  const reference = (isReferenced: boolean) => () => {
    for (const handle of handles) setReferenced(handle, isReferenced)
  }
  return Object.assign(stream, { ref: reference(true), unref: reference(false) })
}

/**
 * Tells whether the user's ssh configuration shares logins already. kdr keeps that setting, because an open login may
 * be the only way past a second factor.
 */
const hasOwnControlPath = async (args: readonly string[]): Promise<boolean> =>
  /^controlpath /m.test(String((await runProgram('ssh', ['-G', ...args], { timeout: LOGIN_WAIT_MS })).stdout))

interface SharedLogin {
  sessions: number
  /** Resolves once the first session has logged in. Sessions that start earlier would each log in too. */
  ready: Promise<unknown>
}

export const createSshAgent = (host: string): Agent => {
  const args = buildDialStdioArgs(host)
  const logins: SharedLogin[] = []
  let isSharedByUser: Promise<boolean> | undefined

  const createConnection = (): Duplex => {
    const login = logins.find(({ sessions }) => sessions < SESSIONS_PER_LOGIN) ?? {
      sessions: 0,
      ready: Promise.resolve(),
    }
    if (!logins.includes(login)) logins.push(login)
    const { ready } = login
    let onLoggedIn = (): void => {}
    if (login.sessions === 0)
      login.ready = new Promise<void>((resolve) => {
        onLoggedIn = resolve
        setTimeout(resolve, LOGIN_WAIT_MS).unref()
      })
    login.sessions += 1

    const socket = createDeferredSocket(async (signal) => {
      isSharedByUser ??= hasOwnControlPath(args)
      // The keep-alive ends a shared login that a change of the network has cut off.
      const options = (await isSharedByUser)
        ? []
        : [...buildMultiplexOptions(`-${logins.indexOf(login)}`), 'ServerAliveInterval=5']
      await ready
      signal.throwIfAborted()
      return openSession([...options.flatMap((option) => ['-o', option]), ...args]).once('data', onLoggedIn)
    })
    socket.once('close', () => {
      login.sessions -= 1
      onLoggedIn()
    })
    // Unlike a TCP socket, this one would stay in the agent's pool after the other side has closed it.
    socket.once('end', () => socket.destroy())
    // Node's http module calls these socket methods, which a pipe does not have.
    const noop = () => socket
    return Object.assign(socket, { setKeepAlive: noop, setTimeout: noop, destroySoon: () => socket.end() })
  }
  return Object.assign(new Agent({ keepAlive: true, maxSockets: MAX_PARALLEL_REQUESTS }), { createConnection })
}
