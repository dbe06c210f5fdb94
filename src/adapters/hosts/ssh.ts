// Runs scripts on hosts and opens tunnels through the operator's own ssh command, so that its known hosts, keys,
// agents, jump hosts and ~/.ssh/config apply. kdr never asks for a password there: BatchMode refuses instead.
import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process'
import { lstatSync, mkdirSync } from 'node:fs'
import { connect, type Socket } from 'node:net'
import type { Duplex } from 'node:stream'
import { omitUndefined } from '../../collections.ts'
import { errorMessage, KdrError } from '../../errors.ts'
import { shellQuote } from '../../model/escaping.ts'
import type { ReceiveBuffer } from '../../ports/platform.ts'
import type { Millis } from '../../units.ts'
import type { DiskShellOutput } from '../log-dir/shell.ts'
import { createChildDuplex, createDeferredSocket, type SocketAddress } from '../system/streams.ts'

/** ssh's own exit code for its own errors; a command that ends with 255 looks the same. */
const SSH_ERROR_EXIT_CODE = 255
/** kdr keeps no more of an answer in memory. */
const MAX_OUTPUT_BYTES = 64 << 20
/** sshd refuses some of more than ten connections that log in at once (MaxStartups). */
const MAX_COMMANDS_PER_HOST = 4

const SSH_OPTIONS = ['BatchMode=yes', 'ConnectTimeout=5', 'ServerAliveInterval=3', 'ServerAliveCountMax=3']

/**
 * One login to each host serves all commands, and those of the next kdr within a minute. The path is short, because that of a socket
 * may have 104 bytes on some systems. Without a folder that only this user may enter, each command logs in by itself.
 */
const buildMultiplexOptions = (): readonly string[] => {
  const uid = process.getuid?.() ?? -1
  const folder = `${process.env['XDG_RUNTIME_DIR'] ?? '/tmp'}/kdr-ssh-${uid}`
  try {
    mkdirSync(folder, { recursive: true, mode: 0o700 })
    const stats = lstatSync(folder)
    return stats.isDirectory() && stats.uid === uid && (stats.mode & 0o077) === 0 ? ['ControlMaster=auto', 'ControlPersist=60', `ControlPath=${folder}/%C`] : []
  } catch {
    return []
  }
}

/** `--` ends the options: a host can never be one. */
const buildSshArgs = (host: string, command: readonly string[], options: readonly string[]): readonly string[] => [
  ...[...SSH_OPTIONS, ...buildMultiplexOptions()].flatMap((option) => ['-o', option]),
  ...['-T', ...options, '--', host],
  ...command,
]

const hostUnreachableError = (host: string, why: string, cause?: unknown): KdrError =>
  new KdrError(`ssh ${host} failed: ${why}`, { code: 'host-unreachable', hint: `ssh ${shellQuote(host)} true has to work without a question`, cause })

/** The last line of ssh's standard error gives the reason; banners and warnings come before it. */
export const lastSshErrorLine = (text: string): string => text.trim().split('\n').at(-1)?.trim() ?? ''

/** The signal kills the process. Throws nothing: errors arrive as events of the process. */
const spawnSsh = (host: string, command: readonly string[], signal?: AbortSignal, options: readonly string[] = []): ChildProcessWithoutNullStreams =>
  spawn('ssh', buildSshArgs(host, command, options), { stdio: ['pipe', 'pipe', 'pipe'], ...omitUndefined({ signal }) })

/**
 * As root where this login may become root without a password: nodes' files often belong to a user of their own. The remote login
 * shell only starts `sh`, so it may be any shell.
 */
const wrapInSudo = (argv: readonly string[]): string => {
  const command = ['env', 'LC_ALL=C', ...argv].map(shellQuote).join(' ')
  return `[ "$(id -u)" = 0 ] || ! sudo -n true 2> /dev/null || exec sudo -n ${command}; exec ${command}`
}

/** Starts a command as root where that is possible. Without `input`, its text goes through standard input, so that it may have any length. */
export const spawnSshAsRoot = (host: string, argv: readonly string[], signal: AbortSignal, input?: Buffer): ChildProcessWithoutNullStreams => {
  const text = wrapInSudo(argv)
  const child = spawnSsh(host, input === undefined ? ['sh'] : ['sh', '-c', shellQuote(text)], signal)
  // A command that ends before it has read everything is no error of its own.
  child.stdin.on('error', () => {})
  child.stdin.end(input ?? `${text}\n`)
  return child
}

const runOverSsh = (host: string, argv: readonly string[], signal: AbortSignal, input?: Buffer): Promise<DiskShellOutput> =>
  new Promise((resolve, reject) => {
    const child = spawnSshAsRoot(host, argv, signal, input)
    const chunks: Buffer[] = []
    let [size, stderr] = [0, '']
    child.stdout.on('data', (chunk: Buffer) => {
      size += chunk.length
      if (size <= MAX_OUTPUT_BYTES) chunks.push(chunk)
      else child.kill()
    })
    child.stderr.on('data', (chunk: Buffer) => {
      stderr = `${stderr}${chunk}`.slice(-4000)
    })
    child.once('error', (cause) => reject(signal.aborted ? signal.reason : hostUnreachableError(host, errorMessage(cause), cause)))
    child.once('close', (code) => {
      if (signal.aborted) reject(signal.reason)
      else if (size > MAX_OUTPUT_BYTES) reject(new KdrError(`${host} answered with more than ${MAX_OUTPUT_BYTES >> 20} MiB`, { code: 'answer-too-long' }))
      else if (code === null || code === SSH_ERROR_EXIT_CODE) reject(hostUnreachableError(host, lastSshErrorLine(stderr) || 'the connection ended'))
      else resolve({ code, stdout: Buffer.concat(chunks), stderr })
    })
  })

export interface SshClient {
  /** Throws `host-unreachable`, also if the connection broke while the command ran. */
  run(host: string, argv: readonly string[], signal: AbortSignal, input?: Buffer): Promise<DiskShellOutput>
}

export const openSsh = (): SshClient => {
  const busy = new Map<string, number>()
  const waiting: (() => void)[] = []
  const acquireSlot = async (host: string): Promise<void> => {
    while ((busy.get(host) ?? 0) >= MAX_COMMANDS_PER_HOST) await new Promise<void>((resolve) => waiting.push(resolve))
    busy.set(host, (busy.get(host) ?? 0) + 1)
  }
  return {
    run: async (host, argv, signal, input) => {
      await acquireSlot(host)
      try {
        signal.throwIfAborted()
        return await runOverSsh(host, argv, signal, input)
      } finally {
        busy.set(host, (busy.get(host) ?? 1) - 1)
        for (const wake of waiting.splice(0)) wake()
      }
    },
  }
}

// The output format of kdr's scripts: one fact a line, as a key and its content in base64. So no file name, log line or setting can be mistaken for another
// fact.

/** Defines `say KEY`, which sends standard input as the fact KEY. */
export const SCRIPT_PROLOGUE = `say() { printf '%s ' "$1"; base64 | tr -d '\\n'; echo; }\n`
export const SCRIPT_EPILOGUE = 'echo done\n'

export type HostFacts = ReadonlyMap<string, string>

/** Throws `answer-incomplete` when the script did not get to its end. */
export const parseHostFacts = (host: string, { stdout, stderr }: DiskShellOutput): HostFacts => {
  const lines = stdout.toString('latin1').trimEnd().split('\n')
  if (lines.pop() !== 'done')
    throw new KdrError(`${host} gave no complete answer: ${stderr.trim().split('\n').at(-1) || 'its shell ended early'}`, { code: 'answer-incomplete' })
  return new Map(
    lines.map((line): [string, string] => {
      const space = line.indexOf(' ')
      return [line.slice(0, space), Buffer.from(line.slice(space + 1), 'base64').toString('utf8')]
    }),
  )
}

// Connections to the nodes: directly where this machine reaches them, else through ssh to the node's host, as for a cluster behind
// a jump host.

/** A network that drops packets would hold up each survey. */
const DIRECT_CONNECT_TIMEOUT_MS: Millis = 1000
/** How long kdr reuses a route that worked, so that not every connection tries both. */
const ROUTE_CACHE_TTL_MS: Millis = 60_000
const LOOPBACK_PATTERN = /^(?:localhost|127(?:\.\d+){3}|::1)$/i

const createSocketError = (code: string, message: string): Error => Object.assign(new Error(message), { code })

/** null: this machine does not reach the address. */
const tryDirectConnect = ({ host, port }: SocketAddress, signal: AbortSignal): Promise<Socket | null> =>
  new Promise((resolve) => {
    const socket = connect({ host, port, noDelay: true })
    const end = (found: Socket | null) => {
      socket.removeAllListeners()
      signal.removeEventListener('abort', stop)
      socket.setTimeout(0)
      if (found === null) socket.on('error', () => {}).destroy()
      resolve(found)
    }
    const stop = () => end(null)
    signal.addEventListener('abort', stop, { once: true })
    socket.setTimeout(DIRECT_CONNECT_TIMEOUT_MS, () => end(null))
    socket.once('connect', () => end(socket)).once('error', () => end(null))
  })

/** `ssh -W`: the connection that sshd opens from its host, on ssh's own input and output. */
const openTunnel = (sshHost: string, { host, port }: SocketAddress): Duplex => {
  const child = spawnSsh(sshHost, [], undefined, ['-W', `${host.includes(':') ? `[${host}]` : host}:${port}`])
  const { stream, stderrTail } = createChildDuplex(child)
  child.stdin.on('error', () => {})
  child.once('error', (cause) => stream.destroy(cause))
  child.once('close', (code) => {
    if (code === 0 || stream.destroyed) return
    // ssh also prints "connection refused" when it cannot reach the host itself, which says nothing about the node.
    const refused = /open failed: connect failed: connection refused/i.test(stderrTail())
    stream.destroy(
      createSocketError(
        refused ? 'ECONNREFUSED' : 'EHOSTUNREACH',
        `${host}:${port} through ssh ${sshHost}: ${lastSshErrorLine(stderrTail()) || 'the connection ended'}`,
      ),
    )
  })
  return stream
}

/** `findSshHost` returns the ssh host that an advertised name belongs to; null: none is known. */
export const createHostsDialer = (findSshHost: (name: string) => string | null): ((host: string, port: number, intake?: ReceiveBuffer) => Duplex) => {
  const routes = new Map<string, { readonly at: number; readonly direct: boolean }>()
  return (host, port, intake) =>
    createDeferredSocket(async (signal) => {
      const [key, address, sshHost] = [`${host}:${port}`, { host, port }, findSshHost(host)]
      const route = routes.get(key)
      const cachedDirect = route !== undefined && performance.now() - route.at < ROUTE_CACHE_TTL_MS ? route.direct : null
      if (cachedDirect === true || sshHost === null) return address
      // A loopback name means the node's own host, never this machine.
      const socket = cachedDirect === false || LOOPBACK_PATTERN.test(host) ? null : await tryDirectConnect(address, signal)
      routes.set(key, { at: performance.now(), direct: socket !== null })
      if (socket === null) return openTunnel(sshHost, address)
      // The first connection only tested the route: a new one can read directly into the caller's buffer.
      socket.destroy()
      return address
    }, intake)
}
