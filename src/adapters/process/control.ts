// Stops and starts the processes of nodes, and waits until they serve. Before every signal, kdr checks that the process
// id still belongs to that node's own process.
import { spawn } from 'node:child_process'
import { closeSync, openSync, statSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { errorMessage, KdrError } from '../../errors.ts'
import type { NodeRef } from '../../ports/platform.ts'
import { formatDuration, type Millis } from '../../units.ts'
import { findNodeProcess, getStartScriptPath, type NodeProcess, readProcessTable } from './process-table.ts'
import { GUARDED_START_ARG, getStateFileFormat, NODE_LOG_FILE, readFileTail, type StorageFormat, writeStartScript } from './start-script.ts'
import type { ProcessNode } from './state-file.ts'

const POLL_INTERVAL_MS: Millis = 100
/** From SIGKILL to the end of the process: the kernel needs longer only where a disk hangs. */
const KILL_TIMEOUT_MS: Millis = 30_000
/** For a blank broker, a JVM formats the disk first, perhaps on a busy laptop. */
const START_TIMEOUT_MS: Millis = 120_000

export const readNodeProcess = async (node: ProcessNode): Promise<NodeProcess | null> => findNodeProcess(await readProcessTable(), node)

/** False when the process is gone already. */
const sendSignal = (pid: number, signal: NodeJS.Signals): boolean => {
  try {
    return process.kill(pid, signal)
  } catch (cause) {
    if (cause instanceof Error && 'code' in cause && cause.code === 'ESRCH') return false
    throw new KdrError(`cannot send ${signal} to process ${pid}: ${errorMessage(cause)}`, { code: 'signal-refused', cause })
  }
}

const nodeChangedError = (ref: NodeRef, now: string | null): KdrError =>
  new KdrError(`${ref.name} has changed since kdr checked it: it was ${ref.uid ?? 'not running'} and is ${now ?? 'not running'}`, {
    code: 'member-changed',
    exit: 'refused',
    hint: 'Look again: kdr diagnose',
  })

/** Throws `member-changed` if the node has stopped, started or restarted since the survey. */
export const recheckNodeProcess = async (node: ProcessNode, ref: NodeRef): Promise<void> => {
  const now = (await readNodeProcess(node))?.uid ?? null
  if (now !== ref.uid) throw nodeChangedError(ref, now)
}

/** True when the process is gone, and its supervising shell with it: by then the shell has written the exit code. */
const waitForExit = async (
  node: ProcessNode,
  uid: string,
  timeout: Millis,
  signal: AbortSignal,
  shouldGiveUp?: (running: NodeProcess) => boolean,
): Promise<boolean> => {
  const deadline = performance.now() + timeout
  for (;;) {
    const running = await readNodeProcess(node)
    if (running === null || (!running.shell && running.uid !== uid)) return true
    if (shouldGiveUp?.(running) === true || performance.now() >= deadline) return false
    await sleep(POLL_INTERVAL_MS, undefined, { signal })
  }
}

/** Sends SIGKILL and waits for the end of the process; with `uid`, only if it is still that process. Throws `not-stopped`. */
export const killNodeProcess = async (node: ProcessNode, signal: AbortSignal, uid: string | null = null): Promise<void> => {
  const running = await readNodeProcess(node)
  if (running === null || (uid !== null && running.uid !== uid)) return
  sendSignal(running.pid, 'SIGKILL')
  if (await waitForExit(node, running.uid, KILL_TIMEOUT_MS, signal)) return
  throw new KdrError(`${node.name} (process ${running.pid}) still runs ${formatDuration(KILL_TIMEOUT_MS)} after SIGKILL`, {
    code: 'not-stopped',
    hint: 'The process hangs in the kernel, most likely on its disk: look at dmesg',
  })
}

/**
 * Sends SIGTERM, then SIGKILL after `grace`. A paused process gets SIGKILL at once: it cannot act on
 * SIGTERM. If it were woken first, a broker frozen for longer than its session would act for a moment as
 * a leader that it no longer is. Throws `member-changed`, `signal-refused`, `not-stopped`.
 */
export const stopNodeProcess = async (node: ProcessNode, ref: NodeRef, grace: Millis, signal: AbortSignal): Promise<void> => {
  const running = await readNodeProcess(node)
  if ((running?.uid ?? null) !== ref.uid) throw nodeChangedError(ref, running?.uid ?? null)
  if (running === null) return
  const graceful = !running.paused && !running.shell && sendSignal(running.pid, 'SIGTERM')
  if (graceful && (await waitForExit(node, running.uid, grace, signal, (current) => current.paused))) return
  await killNodeProcess(node, signal, running.uid)
}

const spawnStartScript = async (node: ProcessNode, format: StorageFormat | null): Promise<void> => {
  writeStartScript(node, format)
  const { PATH, HOME, TMPDIR } = process.env
  // A small, fixed environment: JMX_PORT or KAFKA_OPTS of the operator's shell must not reach a broker.
  const env = { PATH: PATH ?? '/usr/bin:/bin', LC_ALL: 'C', ...(HOME ? { HOME } : {}), ...(TMPDIR ? { TMPDIR } : {}) }
  const devNull = openSync('/dev/null', 'r+')
  const child = spawn('/bin/sh', [getStartScriptPath(node), GUARDED_START_ARG], { detached: true, stdio: [devNull, devNull, devNull], env, cwd: node.home })
  closeSync(devNull)
  return new Promise((resolve, reject) => {
    child.once('error', (cause) => reject(new KdrError(`cannot start ${node.name}: ${errorMessage(cause)}`, { code: 'start-failed', cause })))
    child.once('spawn', () => {
      child.unref()
      resolve()
    })
  })
}

/** The error for a failed start: it names the node and ends with the last lines of its log. */
const buildStartError = async (node: ProcessNode, what: string): Promise<KdrError> => {
  const lines = await readFileTail(join(node.home, NODE_LOG_FILE), 8)
  const exit = await readFile(join(node.home, 'exit'), 'utf8').catch(() => '')
  const message = `${node.name} ${what}${exit === '' ? '' : ` (exit ${exit.trim()})`}`
  return new KdrError(lines.length === 0 ? message : `${message}; the last lines of its log:\n${lines.join('\n')}`, { code: 'start-failed' })
}

/** When the last shell of the node has written the exit code; null: it has written none. */
const readExitFileTime = (node: ProcessNode): number | null => statSync(join(node.home, 'exit'), { throwIfNoEntry: false })?.ctimeMs ?? null

/**
 * Waits until the node's own process is in the process table; a blank disk is formatted before that. False: its shell has ended. `previousExitTime` identifies
 * the exit file of the previous shell, which stays for a moment while the new shell has no command line yet.
 */
const waitForProcess = async (node: ProcessNode, signal: AbortSignal, previousExitTime: number | null = null): Promise<boolean> => {
  const deadline = performance.now() + START_TIMEOUT_MS
  for (;;) {
    const running = await readNodeProcess(node)
    if (running !== null && !running.shell) return true
    const ended = running === null ? readExitFileTime(node) : null
    if (ended !== null && ended !== previousExitTime) return false
    if (performance.now() >= deadline) throw await buildStartError(node, `was not running ${formatDuration(START_TIMEOUT_MS)} after it was started`)
    await sleep(POLL_INTERVAL_MS, undefined, { signal })
  }
}

/**
 * Formats the new directories of a KRaft broker and starts it. Never starts a second process beside one
 * that runs or is starting. Throws `member-changed`, `start-failed`.
 */
export const startNodeProcess = async (node: ProcessNode, ref: NodeRef, signal: AbortSignal, format = getStateFileFormat(node)): Promise<void> => {
  const running = await readNodeProcess(node)
  if (running?.shell) {
    // If the shell ends and no process has appeared, it belonged to the previous start.
    if (await waitForProcess(node, signal)) return
  } else if (running !== null || ref.uid !== null) throw nodeChangedError(ref, running?.uid ?? null)
  signal.throwIfAborted()
  const previousExitTime = readExitFileTime(node)
  await spawnStartScript(node, format)
  if (!(await waitForProcess(node, signal, previousExitTime))) throw await buildStartError(node, 'ended as soon as it was started')
}

// Starts the nodes of a new cluster together: the first failure ends the whole attempt.

/** A busy laptop with two cores takes 1 min; three times that is a failure. */
const READY_TIMEOUT_MS = 180_000

/** Runs all tasks at once. The first failure aborts the others, and is thrown after they have ended. */
export const runAllFailFast = async (signal: AbortSignal, tasks: readonly ((signal: AbortSignal) => Promise<void>)[]): Promise<void> => {
  const controller = new AbortController()
  const taskSignal = AbortSignal.any([signal, controller.signal])
  let first: { thrown: unknown } | null = null
  await Promise.all(
    tasks.map((task) =>
      task(taskSignal).catch((error) => {
        first ??= { thrown: error }
        controller.abort()
      }),
    ),
  )
  signal.throwIfAborted()
  if (first !== null) throw (first as { thrown: unknown }).thrown
}

/** Polls until `serves` is true. Throws when the node ends before that, or takes too long. */
export const waitForNodeServing = async (node: ProcessNode, serves: () => Promise<boolean>, signal: AbortSignal): Promise<void> => {
  const deadline = performance.now() + READY_TIMEOUT_MS
  while (!(await serves())) {
    if ((await readNodeProcess(node)) === null) throw await buildStartError(node, 'ended while it was starting')
    if (performance.now() > deadline) throw await buildStartError(node, `does not serve ${formatDuration(READY_TIMEOUT_MS)} after its start`)
    await sleep(200, undefined, { signal })
  }
}

/** Waits until all brokers are registered. Throws when a broker exits. It has no timeout of its own: only Kafka knows a running broker's progress. */
export const waitForProcessBrokers = async (brokers: readonly ProcessNode[], registered: () => Promise<boolean>, signal: AbortSignal): Promise<void> => {
  for (;;) {
    const all = await registered()
    for (const node of brokers) if ((await readNodeProcess(node)) === null) throw await buildStartError(node, 'ended before every broker was registered')
    if (all) return
    await sleep(500, undefined, { signal })
  }
}
