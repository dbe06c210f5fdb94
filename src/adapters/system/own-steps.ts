// Executes a team's own steps. Each gets facts about the run, such as the cluster's name. A command gets them in its
// environment and on its standard input, and a request in its body.
import { basename, delimiter, dirname, isAbsolute, resolve } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { errorCode, errorMessage, KdrError } from '../../errors.ts'
import { fillInFacts, type OwnCommand, type OwnRequest, type OwnStepFacts } from '../../model/own-steps.ts'
import { escapeJson } from '../../model/secret-forms.ts'
import type { OwnCallOptions, OwnCallResult, OwnStepExecutor } from '../../ports/services.ts'
import { KIB, seconds } from '../../units.ts'
import { requestViaProxy } from '../http/proxy.ts'
import { readProcessStart } from './actor.ts'
import { findProgram, type ProgramEnv, startCompanionProgram, startProgram, stopProcessGroup } from './programs.ts'

/** How much of a command's output is kept, counted from its end. */
const MAX_OUTPUT_CHARS = 256 * KIB
/**
 * How long kdr waits for a command's output after its exit. A program that it has left in the background may keep the
 * output open.
 */
const OUTPUT_WAIT_MS = seconds(0.5)

/**
 * Passes its input on while kdr reads, and discards it afterwards. It ends when the last writer has. Without it, a
 * service that a step has started would die of SIGPIPE at its next line of output. A file instead would keep secrets,
 * and grow for as long as the service runs.
 */
const RELAY_SCRIPT = 'cat; exec cat >/dev/null'

/** Starts the relay for a command's output. `collect` stops reading, and returns the output so far. */
const openOutputRelay = () => {
  const relay = startCompanionProgram('/bin/sh', ['-c', RELAY_SCRIPT], { PATH: process.env['PATH'] })
  let output = ''
  // Redaction would not recognise a part of a secret, so a line that is cut at either end is dropped.
  relay.stdout.setEncoding('utf8').on('data', (text: string) => {
    output += text
    if (output.length > 2 * MAX_OUTPUT_CHARS) output = output.slice(-MAX_OUTPUT_CHARS).replace(/^[^\n]*/, '')
  })
  const end = new Promise<boolean>((settle) =>
    relay.once('close', () => settle(true)).once('error', () => settle(true)),
  )
  const collect = async (): Promise<string> => {
    relay.stdin.destroy()
    const isWhole = await Promise.race([end, sleep(OUTPUT_WAIT_MS, false, { ref: false })])
    relay.stdout.destroy()
    relay.unref()
    return isWhole ? output : output.slice(0, output.lastIndexOf('\n') + 1)
  }
  return { input: relay.stdin, collect }
}

const toFactsDocument = (facts: OwnStepFacts) => ({ schema: 'kdr/step/1', ...facts })

/** Runs a step's command until it exits. If `signal` aborts first, it ends the command with all its children. */
const runCommand = async (
  { command: [program = '', ...args], cwd, env }: OwnCommand,
  facts: OwnStepFacts,
  { signal, onStart }: OwnCallOptions,
  inherited: ProgramEnv,
): Promise<OwnCallResult> => {
  const variables = Object.entries(facts).map(([name, fact]) => [
    `KDR_${name.toUpperCase()}`,
    fact.replaceAll('\0', ''),
  ])
  const relay = openOutputRelay()
  const { child, exit } = await startProgram(program, args, {
    cwd,
    stdout: relay.input,
    stderr: relay.input,
    env: { ...inherited, ...Object.fromEntries(variables), ...env },
    input: `${JSON.stringify(toFactsDocument(facts))}\n`,
    detached: true,
  })
  const { pid } = child
  if (pid === undefined)
    return {
      state: 'failed',
      detail: `it did not start: ${errorMessage((await exit).error)}`,
      output: await relay.collect(),
    }

  const exitsInTime = new Promise<boolean>((settle) => {
    child.once('exit', () => settle(true))
    signal.addEventListener('abort', () => settle(false), { once: true })
    if (signal.aborted || child.exitCode !== null || child.signalCode !== null) settle(!signal.aborted)
  })
  const start = readProcessStart(pid)
  // The caller gets the process's id and start time, so that it can find the command again if kdr is killed.
  if (start !== null) onStart({ pid, start })

  const isInTime = await exitsInTime
  const isStopped = isInTime || (await stopProcessGroup(pid))
  const output = await relay.collect()
  child.stdin.destroy()
  child.unref()

  if (!isInTime)
    return { state: 'timeout', detail: isStopped ? 'kdr has ended it' : `kdr could not end process ${pid}`, output }
  if (child.exitCode === null) return { state: 'unknown', detail: `it was killed by ${child.signalCode}`, output }
  return { state: child.exitCode === 0 ? 'done' : 'failed', detail: `exit code ${child.exitCode}`, output }
}

/**
 * Returns the headers and body of a request. Without a configured body, the facts are sent as JSON. In a configured
 * one, they are filled in with the escaping that its content type needs.
 */
const encodeBody = ({ method, headers, body }: OwnRequest, facts: OwnStepFacts) => {
  if (body === undefined && (method === 'GET' || method === 'DELETE')) return { headers, body: '' }
  const configuredType = Object.entries(headers).find(([name]) => name.toLowerCase() === 'content-type')?.[1]
  const text = typeof body === 'string' ? body : JSON.stringify(body ?? toFactsDocument(facts))
  const type =
    configuredType ??
    (typeof body !== 'string' || /^\s*(?:\{\s*"|\[\s*[{"])/.test(body) ? 'application/json' : 'text/plain')
  let encode = (fact: string) => fact
  if (typeof body !== 'string' || type.includes('json')) encode = escapeJson
  else if (type.includes('urlencoded')) encode = encodeURIComponent
  return {
    headers: configuredType === undefined ? { ...headers, 'content-type': type } : headers,
    body: body === undefined ? text : fillInFacts(text, facts, encode),
  }
}

/** The network errors after which the server may have got the request. */
const BROKEN_CONNECTION_PATTERN = /^(?:ECONNRESET|EPIPE|ETIMEDOUT|HPE_\w+)$/
/** The statuses of a gateway that has passed the request on and got no answer, so that the outcome is unknown. */
const GATEWAY_STATUSES = [502, 504]

/**
 * Sends a step's request once, and follows no redirect. kdr cannot know whether it is safe to send it twice, or to
 * another address.
 */
const sendRequest = async (
  request: OwnRequest,
  facts: OwnStepFacts,
  signal: AbortSignal,
  env: ProgramEnv,
): Promise<OwnCallResult> => {
  const { method, url, ca } = request
  const { host } = new URL(url)
  try {
    const outgoing = { method, url, ca, ...encodeBody(request, facts) }
    const { status, text: output } = await requestViaProxy(outgoing, { env, signal, code: 'step-failed' })
    const detail = `${host} answered ${status}`
    if (status >= 200 && status < 300) return { state: 'done', detail, output }
    return { state: GATEWAY_STATUSES.includes(status) ? 'unknown' : 'failed', detail, output }
  } catch (error) {
    if (signal.aborted) return { state: 'timeout', detail: `${host} may have got the request`, output: '' }
    const code = error instanceof KdrError ? errorCode(error.cause) : errorCode(error)
    // An error without a code is treated like a broken connection.
    const mayHaveArrived = BROKEN_CONNECTION_PATTERN.test(code ?? 'EPIPE')
    return { state: mayHaveArrived ? 'unknown' : 'failed', detail: errorMessage(error), output: '' }
  }
}

const requireProgram = ({ command: [program = ''], cwd, env }: OwnCommand, inherited: ProgramEnv): void => {
  const path = (env['PATH'] ?? inherited['PATH'] ?? '/usr/bin:/bin').split(delimiter)
  const folders = isAbsolute(program) ? [dirname(program)] : path.map((folder) => resolve(cwd, folder))
  if (findProgram(basename(program), folders) !== null) return
  const why = isAbsolute(program) ? 'does not exist, or is not executable' : 'is not in the PATH (a file needs ./)'
  throw new KdrError(`the program ${program} ${why}`, { code: 'bad-reference', exit: 'usage' })
}

/** Returns the executor of a team's own steps. Commands inherit the environment `env`. */
export const openOwnStepExecutor = (env: ProgramEnv): OwnStepExecutor => ({
  check: (call) => ('command' in call ? requireProgram(call, env) : undefined),
  execute: (call, facts, options) =>
    'command' in call ? runCommand(call, facts, options, env) : sendRequest(call, facts, options.signal, env),
  isRunning: ({ pid, start }) => readProcessStart(pid) === start,
  stop: ({ pid }) => stopProcessGroup(pid),
})
