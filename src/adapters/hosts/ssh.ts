import type { Duplex } from 'node:stream'
import { errorMessage, KdrError } from '../../errors.ts'
import { advise, shellLine } from '../../model/advice.ts'
import { shellQuote } from '../../model/escaping.ts'
import type { ReceiveBuffer } from '../../ports/platform.ts'
import { MIB, type Millis } from '../../units.ts'
import type { DiskShellOutput } from '../log-dir/shell.ts'
import { getLastStderrLine, openProgramStream, runProgram } from '../system/programs.ts'
import { buildMultiplexOptions } from '../system/ssh-sharing.ts'
import { canConnect, createDeferredSocket, type SocketAddress, socketError } from '../system/streams.ts'

/** ssh's own exit code for its own errors; a command that ends with 255 looks the same. */
const SSH_ERROR_EXIT_CODE = 255
/** The most output of one command that kdr keeps in memory. */
const MAX_SSH_OUTPUT_BYTES = 64 * MIB
/** Limits parallel commands, because sshd drops connections if more than ten log in at once (MaxStartups). */
const MAX_COMMANDS_PER_HOST = 4

const SSH_OPTIONS = ['BatchMode=yes', 'ConnectTimeout=5', 'ServerAliveInterval=3', 'ServerAliveCountMax=3']

/** Returns the arguments for ssh. The `--` keeps ssh from reading a host name as an option. */
const buildSshArgs = (host: string, command: readonly string[], options: readonly string[] = []): readonly string[] => {
  const settings = [...SSH_OPTIONS, ...buildMultiplexOptions()].flatMap((option) => ['-o', option])
  return [...settings, '-T', ...options, '--', host, ...command]
}

const hostUnreachableError = (host: string, why: string, cause?: unknown): KdrError =>
  new KdrError(`ssh ${host} failed: ${why}`, {
    code: 'host-unreachable',
    hint: advise`set up passwordless SSH, and test it with ${shellLine(`ssh ${shellQuote(host)} true`)}`,
    cause,
  })

/**
 * Returns a shell command that runs `argv` as root if sudo allows that without a password, and otherwise as the login
 * user. Root is needed because a node's files often belong to a separate user. The test runs `env`, which fails if sudo
 * allows only specific commands.
 */
const wrapInSudo = (argv: readonly string[]): string => {
  const command = ['env', 'LC_ALL=C', ...argv].map(shellQuote).join(' ')
  return `[ "$(id -u)" = 0 ] || ! sudo -n env true 2> /dev/null || exec sudo -n ${command}; exec ${command}`
}

/**
 * Returns the ssh arguments and input that run `argv` on a host. The login shell only starts `sh`, so it may be any
 * shell. Without `input`, the command is sent as standard input, so that it may have any length.
 */
const buildRootCall = (host: string, argv: readonly string[], input?: Buffer) => {
  const text = wrapInSudo(argv)
  return {
    args: buildSshArgs(host, input === undefined ? ['sh'] : ['sh', '-c', shellQuote(text)]),
    input: input ?? `${text}\n`,
  }
}

const runOverSsh = async (
  host: string,
  argv: readonly string[],
  signal: AbortSignal,
  data?: Buffer,
): Promise<DiskShellOutput> => {
  const { args, input } = buildRootCall(host, argv, data)
  const { code, error, stdout, stderr, overflowed } = await runProgram('ssh', args, {
    input,
    signal,
    maxOutputBytes: MAX_SSH_OUTPUT_BYTES,
  })
  signal.throwIfAborted()
  if (error !== null) throw hostUnreachableError(host, errorMessage(error), error)
  if (overflowed)
    throw new KdrError(`${host} answered with more than ${MAX_SSH_OUTPUT_BYTES / MIB} MiB`, { code: 'answer-too-long' })
  if (code === null || code === SSH_ERROR_EXIT_CODE)
    throw hostUnreachableError(host, getLastStderrLine(stderr) || 'the connection ended')
  return { code, stdout, stderr: stderr.slice(-4000) }
}

export interface SshClient {
  /** Runs a command on a host. Throws `host-unreachable`, also if the connection broke while the command ran. */
  run(host: string, argv: readonly string[], signal: AbortSignal, input?: Buffer): Promise<DiskShellOutput>
}

export const openSsh = (): SshClient => {
  const runningByHost = new Map<string, number>()
  const waiting: (() => void)[] = []

  const acquireSlot = async (host: string): Promise<void> => {
    while ((runningByHost.get(host) ?? 0) >= MAX_COMMANDS_PER_HOST)
      await new Promise<void>((resolve) => waiting.push(resolve))
    runningByHost.set(host, (runningByHost.get(host) ?? 0) + 1)
  }

  return {
    run: async (host, argv, signal, input) => {
      await acquireSlot(host)
      try {
        signal.throwIfAborted()
        return await runOverSsh(host, argv, signal, input)
      } finally {
        runningByHost.set(host, (runningByHost.get(host) ?? 1) - 1)
        // All waiting commands wake up, and each checks its own host again.
        for (const wake of waiting.splice(0)) wake()
      }
    },
  }
}

// The output format of kdr's scripts: one fact a line, as a key and its content in base64. So no file name, log line or
// setting can be mistaken for another fact.

/** Defines `say KEY`, which sends standard input as the fact KEY. */
const SCRIPT_PROLOGUE = `say() { printf '%s ' "$1"; base64 | tr -d '\\n'; echo; }\n`

export type HostFacts = ReadonlyMap<string, string>

/**
 * Runs a script on a host, and returns the facts that it has printed with `say`. Throws `host-unreachable`, or
 * `answer-incomplete` if the script did not reach its end.
 */
export const readHostFacts = async (
  ssh: SshClient,
  host: string,
  script: string,
  args: readonly string[],
  signal: AbortSignal,
): Promise<HostFacts> => {
  const { stdout, stderr } = await ssh.run(
    host,
    ['sh', '-c', `${SCRIPT_PROLOGUE}\n${script}\necho done\n`, 'kdr', ...args],
    signal,
  )
  const lines = stdout.toString('latin1').trimEnd().split('\n')
  if (lines.pop() !== 'done')
    throw new KdrError(
      `${host} gave no complete answer: ${stderr.trim().split('\n').at(-1) || 'its shell ended early'}`,
      { code: 'answer-incomplete' },
    )
  const facts = lines.map((line) => [line.slice(0, line.indexOf(' ')), line.slice(line.indexOf(' ') + 1)] as const)
  return new Map(facts.map(([key, content]) => [key, Buffer.from(content, 'base64').toString('utf8')]))
}

export const splitFactLines = (text: string | undefined): readonly string[] =>
  (text ?? '').split('\n').filter((line) => line !== '')

// Connections to the nodes: directly where this machine reaches them, else through ssh to the node's host, as for a
// cluster behind a jump host.

/** The timeout is short, because a network that drops packets would otherwise delay every reading of the cluster. */
const DIRECT_CONNECT_TIMEOUT_MS: Millis = 1000
/** How long kdr reuses a route that worked, so that not every connection tries both. */
const ROUTE_CACHE_TTL_MS: Millis = 60_000
const LOOPBACK_PATTERN = /^(?:localhost|127(?:\.\d+){3}|::1)$/i

/**
 * The time for the second attempt in `explainTunnelFailure`, which needs a new login and a connection from the host.
 */
const ASK_AGAIN_TIMEOUT_MS: Millis = 10_000

/**
 * Returns why a tunnel failed. Over a shared login, ssh does not say why the host could not connect. In that case kdr
 * tries the tunnel again with a separate login, to get the reason.
 */
const explainTunnelFailure = async (sshHost: string, forward: readonly string[], stderr: string): Promise<string> => {
  if (!/Session open refused by peer/i.test(stderr)) return stderr
  const args = buildSshArgs(sshHost, [], ['-S', 'none', ...forward])
  const again = await runProgram('ssh', args, { timeout: ASK_AGAIN_TIMEOUT_MS, maxOutputBytes: MIB })
  return again.stderr.split('\n').find((line) => line.includes('open failed')) ?? stderr
}

/**
 * Opens a connection from `sshHost` to the address with `ssh -W`, which relays it through standard input and output.
 */
const openSshTunnel = (sshHost: string, { host, port }: SocketAddress): Duplex => {
  const forward = ['-W', `${host.includes(':') ? `[${host}]` : host}:${port}`]
  return openProgramStream('ssh', buildSshArgs(sshHost, [], forward), async ({ child, exit }, stream) => {
    child.stdin.on('error', () => {})
    const { code, error, stderr } = await exit
    if (code === 0 || stream.destroyed) return
    const why = await explainTunnelFailure(sshHost, forward, stderr.slice(-1000))
    // ssh also prints "connection refused" when it cannot reach the host itself, which says nothing about the node.
    const refused = /open failed: connect failed: connection refused/i.test(why)
    const message = `${host}:${port} through ssh ${sshHost}: ${getLastStderrLine(why) || 'the connection ended'}`
    stream.destroy(error ?? socketError(refused ? 'ECONNREFUSED' : 'EHOSTUNREACH', message))
  })
}

/**
 * Returns a function that connects to a node, directly or else through ssh. `findSshHost` returns the ssh host that an
 * advertised name belongs to, or null if none is known.
 */
export const createHostsDialer = (
  findSshHost: (name: string) => string | null,
): ((host: string, port: number, intake?: ReceiveBuffer) => Duplex) => {
  const routes = new Map<string, { readonly at: number; readonly direct: boolean }>()
  return (host, port, intake) =>
    createDeferredSocket(async (signal) => {
      const [key, address, sshHost] = [`${host}:${port}`, { host, port }, findSshHost(host)]
      const route = routes.get(key)
      const cachedDirect =
        route !== undefined && performance.now() - route.at < ROUTE_CACHE_TTL_MS ? route.direct : null
      if (cachedDirect === true || sshHost === null) return address
      if (cachedDirect === false) return openSshTunnel(sshHost, address)

      // A loopback name means the node's own host, never this machine.
      const direct = !LOOPBACK_PATTERN.test(host) && (await canConnect(address, DIRECT_CONNECT_TIMEOUT_MS, signal))
      routes.set(key, { at: performance.now(), direct })
      // The first connection only tested the route: a new one can read directly into the caller's buffer.
      return direct ? address : openSshTunnel(sshHost, address)
    }, intake)
}
