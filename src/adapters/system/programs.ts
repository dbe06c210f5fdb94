// All running of other programs goes through this file. A program can be run to its end, used as a stream, or detached.
// The library execa is loaded at the first use.
import { type ChildProcessWithoutNullStreams, execFileSync, spawn } from 'node:child_process'
import { accessSync, constants, statSync } from 'node:fs'
import { join } from 'node:path'
import { Duplex, type Writable } from 'node:stream'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Options } from 'execa'
import { omitUndefined, pick } from '../../collections.ts'
import { hasCode } from '../../errors.ts'
import { MIB, type Millis } from '../../units.ts'

export type ProgramEnv = Readonly<Record<string, string | undefined>>

interface ProgramOptions {
  /** The whole environment. Default: that of kdr. */
  readonly env?: ProgramEnv
  readonly cwd?: string
  readonly input?: string | Buffer
  /** The program's standard input if there is no `input`. Default: `ignore`. */
  readonly stdin?: 'ignore' | 'pipe' | 'inherit'
  /** A stream must be the input of another program, which then gets the output directly. */
  readonly stdout?: Writable
  readonly stderr?: 'pipe' | 'inherit' | Writable
  /** An abort of `signal` and the end of `timeout` both send `killSignal`, which is SIGTERM by default. */
  readonly signal?: AbortSignal
  readonly timeout?: Millis
  readonly killSignal?: NodeJS.Signals
  /**
   * Makes sure that the program ends: SIGKILL follows this long after `killSignal`. kdr then waits for the end even
   * after an abort, and its own exit kills the program too.
   */
  readonly forceKillAfter?: Millis
  /**
   * Starts the program in a process group and session of its own. It then has no terminal, and Ctrl-C does not reach
   * it.
   */
  readonly detached?: boolean
  /** The limit on standard output. `runProgram` kills a program that writes more. */
  readonly maxOutputBytes?: number
}

interface ProgramExit {
  /** The exit code, or null if the program was killed or did not start. */
  readonly code: number | null
  readonly signal: string | null
  /** Why it did not start, in Node's words: `spawn ssh ENOENT`. */
  readonly error: Error | null
  readonly stderr: string
}

export interface RunningProgram {
  /** The process. Its standard output is paused until the caller reads it. */
  readonly child: ChildProcessWithoutNullStreams
  readonly readStderr: () => string
  /** Resolves when the program and its output have ended, and at once when the signal aborts. Never rejects. */
  readonly exit: Promise<ProgramExit>
}

/** The original values of the environment variables that `setLibraryVariable` has changed. */
const originalVariables: Record<string, string | undefined> = {}

/**
 * Sets an environment variable for a library inside kdr, or resets it to its original value for null. Programs that kdr
 * starts still get the original: ssh must find the operator's Kerberos ticket, not the one from kdr's keytab.
 */
export const setLibraryVariable = (name: string, value: string | null): void => {
  if (!(name in originalVariables)) originalVariables[name] = process.env[name]
  const wanted = value ?? originalVariables[name]
  if (wanted === undefined) delete process.env[name]
  else if (process.env[name] !== wanted) process.env[name] = wanted
}

/** Undoes `setLibraryVariable` in `env`, except where the caller has set a value of its own. */
const withOriginalVariables = (env: ProgramEnv): ProgramEnv => ({
  ...env,
  ...Object.fromEntries(Object.entries(originalVariables).filter(([name]) => env[name] === process.env[name])),
})

const canExecute = (path: string): boolean => {
  try {
    accessSync(path, constants.X_OK)
    return true
  } catch {
    return false
  }
}

/** Returns the first executable file of this name in the folders, or null. */
export const findProgram = (name: string, folders: readonly string[]): string | null =>
  folders.map((folder) => join(folder, name)).find((file) => canExecute(file) && statSync(file).isFile()) ?? null

/**
 * Returns the working folder for a program: kdr's own, or `/` if that cannot be entered. execa always enters it again,
 * which fails in a deleted folder, or in another user's home after `sudo -u`.
 */
const chooseProgramFolder = (): string => {
  try {
    return canExecute(process.cwd()) ? process.cwd() : '/'
  } catch {
    return '/'
  }
}

const spawnProgram = async (program: string, args: readonly string[], options: Options) => {
  const { execa } = await import('execa')
  const subprocess = execa(program, args, {
    cwd: chooseProgramFolder(),
    extendEnv: false,
    buffer: false,
    reject: false,
    ...options,
    env: withOriginalVariables(options.env ?? {}),
  })
  const result = subprocess.then((ended) => ({
    code: ended.exitCode ?? null,
    signal: ended.signal ?? null,
    error: subprocess.pid === undefined && ended.cause instanceof Error ? ended.cause : null,
  }))
  return { child: subprocess.nodeChildProcess as ChildProcessWithoutNullStreams, result }
}

/** Starts a program, and returns without waiting for its end. A failure to start is reported through `exit`. */
export const startProgram = async (
  program: string,
  args: readonly string[],
  options: ProgramOptions = {},
): Promise<RunningProgram> => {
  const { env = process.env, input, stdin = 'ignore', signal, forceKillAfter } = options
  const { child, result } = await spawnProgram(program, args, {
    ...pick(options, ['cwd', 'stdout', 'stderr', 'timeout', 'killSignal', 'detached']),
    ...(input === undefined ? { stdin } : { input }),
    ...omitUndefined({ cancelSignal: signal }),
    env,
    cleanup: forceKillAfter !== undefined,
    forceKillAfterDelay: forceKillAfter ?? false,
  })
  // execa discards output that is neither read nor paused at once.
  child.stdout?.pause()
  let stderr = ''
  child.stderr?.setEncoding('utf8').on('data', (text: string) => {
    stderr = `${stderr}${text}`.slice(-MIB)
  })

  const exit = new Promise<ProgramExit>((resolve) => {
    const onAbort = () => resolve({ code: null, signal: null, error: null, stderr })
    if (forceKillAfter === undefined) {
      signal?.addEventListener('abort', onAbort, { once: true })
      if (signal?.aborted) onAbort()
    }
    result
      .catch((error: Error) => ({ code: null, signal: null, error }))
      .then((ended) => resolve({ ...ended, stderr }))
      .finally(() => signal?.removeEventListener('abort', onAbort))
  })
  return { child, readStderr: () => stderr, exit }
}

interface ProgramResult extends ProgramExit {
  readonly stdout: Buffer
  /** Whether the program wrote more than `maxOutputBytes`. */
  readonly overflowed: boolean
}

/**
 * Runs a program to its end, and returns its exit status and output. It does not throw for a failure. After an abort,
 * it returns the output so far, so the caller must check its signal.
 */
export const runProgram = async (
  program: string,
  args: readonly string[],
  options: ProgramOptions = {},
): Promise<ProgramResult> => {
  const { maxOutputBytes = Number.POSITIVE_INFINITY } = options
  const { child, exit } = await startProgram(program, args, options)
  const chunks: Buffer[] = []
  let size = 0
  child.stdout?.resume().on('data', (chunk: Buffer) => {
    size += chunk.length
    if (size <= maxOutputBytes) chunks.push(chunk)
    else child.kill()
  })
  // The children of a killed program may keep its output open.
  child.once('exit', () => {
    if (child.killed) for (const output of [child.stdout, child.stderr]) output?.destroy()
  })
  return { ...(await exit), stdout: Buffer.concat(chunks), overflowed: size > maxOutputBytes }
}

/**
 * Runs a program, and returns its standard output. Throws the signal's reason, or an error with Node's usual message
 * and the field `stderr`.
 */
export const runProgramOrThrow = async (
  program: string,
  args: readonly string[],
  options: ProgramOptions = {},
): Promise<string> => {
  const { code, error, stdout, stderr, overflowed } = await runProgram(program, args, options)
  options.signal?.throwIfAborted()
  if (code === 0 && !overflowed) return stdout.toString('utf8')
  const message = overflowed
    ? 'stdout maxBuffer length exceeded'
    : `Command failed: ${[program, ...args].join(' ')}\n${stderr}`
  throw Object.assign(error ?? new Error(message), { stderr })
}

/**
 * Runs a program synchronously, and returns its standard output. It does not use execa, because a synchronous call
 * cannot wait for `import()`, and a static import would slow down every command.
 */
export const runProgramSync = (program: string, args: readonly string[], env: ProgramEnv): string =>
  execFileSync(program, args, { encoding: 'utf8', env })

/** Starts a program that outlives kdr, without input and output. Returns why it did not start, or null. */
export const startDetachedProgram = async (
  program: string,
  args: readonly string[],
  options: { env: ProgramEnv; cwd: string },
): Promise<Error | null> => {
  const { child, result } = await spawnProgram(program, args, { ...options, detached: true, stdio: 'ignore' })
  if (child.pid === undefined) return (await result).error
  child.unref()
  return null
}

const GROUP_STOP_MS = { grace: 2000, poll: 50 }

/**
 * Ends a detached program and all that it has started, with SIGTERM and then SIGKILL. Returns false if kdr may not
 * signal them.
 */
export const stopProcessGroup = async (pid: number): Promise<boolean> => {
  try {
    // A negative id means a process group, but -1 would mean every process, and 0 kdr's own group.
    if (!Number.isInteger(pid) || pid <= 1) return false
    process.kill(-pid, 'SIGTERM')
    for (let waited = 0; waited < GROUP_STOP_MS.grace; waited += GROUP_STOP_MS.poll) {
      await sleep(GROUP_STOP_MS.poll)
      // Signal 0 only tests the group. It throws ESRCH once the group is gone.
      process.kill(-pid, 0)
    }
    return process.kill(-pid, 'SIGKILL')
  } catch (error) {
    return hasCode(error, 'ESRCH')
  }
}

/**
 * Starts a program that outlives kdr, with pipes to its input and output. It does not use execa, which takes longer to
 * load than the program takes to start.
 */
export const startCompanionProgram = (program: string, args: readonly string[], env: ProgramEnv) =>
  spawn(program, args, {
    env: withOriginalVariables(env),
    cwd: chooseProgramFolder(),
    detached: true,
    stdio: ['pipe', 'pipe', 'ignore'],
  })

/**
 * How long kdr waits for the exit status after a pipe has closed. A program that fails closes its pipes a moment before
 * it exits.
 */
const EXIT_WAIT_MS: Millis = 1000

/**
 * Starts a program and returns it as a stream: writes go to its input, and reads come from its output. `watch` must
 * destroy the stream with a suitable error if the program fails. If it fails without any output, the reader gets that
 * error instead of a normal end.
 */
export const openProgramStream = (
  program: string,
  args: readonly string[],
  watch: (running: RunningProgram, stream: Duplex) => unknown,
): Duplex => {
  let child: ChildProcessWithoutNullStreams | undefined
  // Gives `watch` the time to report a failure before the stream ends. It does nothing once there has been output.
  let waitForWatch = async (): Promise<unknown> => null

  const attach = (running: RunningProgram): void => {
    child = running.child
    const { stdout } = child
    const watched = watch(running, stream)
    waitForWatch = async () =>
      (await Promise.race([running.exit, sleep(EXIT_WAIT_MS, null, { ref: false })])) !== null && watched
    stdout.resume().on('data', (chunk: Buffer) => {
      waitForWatch = async () => null
      if (!stream.push(chunk)) stdout.pause()
    })
    // A program that did not start has no end of output, only an error.
    if (child.pid !== undefined) stdout.once('end', () => void waitForWatch().then(() => stream.push(null)))
  }

  const stream: Duplex = new Duplex({
    construct: (done) => {
      startProgram(program, args, { stdin: 'pipe' })
        .then(attach)
        .then(() => done(), done)
    },
    read: () => child?.stdout.resume(),
    write: (chunk: Buffer, _, done) =>
      child?.stdin.write(chunk, (error) => (error ? void waitForWatch().then(() => done(error)) : done())),
    final: (done) => child?.stdin.end(done),
    destroy: (error, done) => {
      child?.kill()
      done(error)
    },
  })
  return stream
}

/** Splits output into lines, without their line ends and without an empty last line. */
export const splitOutputLines = (text: string): readonly string[] => {
  const lines = text.split(/\r?\n/)
  if (lines.at(-1) === '') lines.pop()
  return lines
}

/**
 * Returns the last line of standard error, which usually gives the reason for a failure. Banners and warnings come
 * before it.
 */
export const getLastStderrLine = (stderr: string): string => stderr.trim().split('\n').at(-1)?.trim() ?? ''
