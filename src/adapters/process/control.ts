// Stops and starts the processes of nodes, and waits until they serve. Before every signal, kdr checks that the process
// id still belongs to that node's own process.
import { statSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { errorMessage, hasCode, KdrError } from '../../errors.ts'
import { isStackFrame } from '../../model/formats/log-lines.ts'
import type { NodeRef } from '../../ports/platform.ts'
import { poll } from '../../ports/retry.ts'
import { formatDuration, type Millis } from '../../units.ts'
import { pollUntilTrue, systemClock } from '../system/clock.ts'
import { nodeUidChangedError, SIGKILL_TIMEOUT_MS } from '../system/platforms.ts'
import { startDetachedProgram } from '../system/programs.ts'
import { findNodeProcess, getStartScriptPath, type NodeProcess, readProcessTable } from './process-table.ts'
import {
  GUARDED_START_ARG,
  getStateFileFormat,
  NODE_LOG_FILE,
  readFileTail,
  type StorageFormat,
  writeStartScript,
} from './start-script.ts'
import type { ProcessNode } from './state-file.ts'

const PROCESS_POLL_INTERVAL_MS: Millis = 100
/** For a blank broker, a JVM formats the disk first, perhaps on a busy laptop. */
const PROCESS_START_TIMEOUT_MS: Millis = 120_000

export const readNodeProcess = async (node: ProcessNode): Promise<NodeProcess | null> =>
  findNodeProcess(await readProcessTable(), node)

/** Sends a signal to a process. Returns false if the process has already ended. */
const sendSignal = (pid: number, signal: NodeJS.Signals): boolean => {
  try {
    return process.kill(pid, signal)
  } catch (cause) {
    if (hasCode(cause, 'ESRCH')) return false
    throw new KdrError(`cannot send ${signal} to process ${pid}: ${errorMessage(cause)}`, {
      code: 'signal-refused',
      cause,
    })
  }
}

/**
 * Returns the node's current process, or null if none runs. Throws `member-changed` if the node has stopped, started or
 * restarted since kdr read `ref`.
 */
export const recheckNodeProcess = async (node: ProcessNode, ref: NodeRef): Promise<NodeProcess | null> => {
  const running = await readNodeProcess(node)
  if ((running?.uid ?? null) !== ref.uid) throw nodeUidChangedError(ref, running?.uid ?? null)
  return running
}

/**
 * Waits until the process has ended, and returns false on a timeout. It also waits for the shell of the node's start
 * script, because that shell writes the exit code. With `unlessPaused`, it gives up on a paused process.
 */
const waitForProcessExit = async (
  node: ProcessNode,
  uid: string,
  timeout: Millis,
  signal: AbortSignal,
  { unlessPaused = false } = {},
): Promise<boolean> => {
  const isGone = (running: NodeProcess | null) => running === null || (!running.shell && running.uid !== uid)
  const until = (running: NodeProcess | null) => isGone(running) || (unlessPaused && running?.paused === true)
  return isGone(
    await poll(systemClock, () => readNodeProcess(node), { until, every: PROCESS_POLL_INTERVAL_MS, timeout, signal }),
  )
}

/**
 * Sends SIGKILL to the node's process and waits until it has ended. If `uid` is given, a process with another uid is
 * left alone. Throws `not-stopped` if the process survives.
 */
export const killNodeProcess = async (
  node: ProcessNode,
  signal: AbortSignal,
  uid: string | null = null,
): Promise<void> => {
  const running = await readNodeProcess(node)
  if (running === null || (uid !== null && running.uid !== uid)) return
  sendSignal(running.pid, 'SIGKILL')
  if (await waitForProcessExit(node, running.uid, SIGKILL_TIMEOUT_MS, signal)) return
  const hint = 'The process hangs in the kernel, most likely on its disk: look at dmesg'
  throw new KdrError(
    `${node.name} (process ${running.pid}) still runs ${formatDuration(SIGKILL_TIMEOUT_MS)} after SIGKILL`,
    { code: 'not-stopped', hint },
  )
}

/**
 * Sends SIGTERM, then SIGKILL after `grace`. A paused process gets SIGKILL at once: it cannot act on
 * SIGTERM. If it were woken first, a broker frozen for longer than its session would act for a moment as
 * a leader that it no longer is. Throws `member-changed`, `signal-refused`, `not-stopped`.
 */
export const stopNodeProcess = async (
  node: ProcessNode,
  ref: NodeRef,
  grace: Millis,
  signal: AbortSignal,
): Promise<void> => {
  const running = await recheckNodeProcess(node, ref)
  if (running === null) return
  // `shell` means that only the start script runs. It has no server that could shut down gracefully.
  const graceful = !running.paused && !running.shell && sendSignal(running.pid, 'SIGTERM')
  if (graceful && (await waitForProcessExit(node, running.uid, grace, signal, { unlessPaused: true }))) return
  await killNodeProcess(node, signal, running.uid)
}

const spawnStartScript = async (node: ProcessNode, format: StorageFormat | null): Promise<void> => {
  writeStartScript(node, format)
  const { PATH, HOME, TMPDIR } = process.env
  // A small, fixed environment: JMX_PORT or KAFKA_OPTS of the operator's shell must not reach a broker.
  const env = { PATH: PATH ?? '/usr/bin:/bin', LC_ALL: 'C', ...(HOME ? { HOME } : {}), ...(TMPDIR ? { TMPDIR } : {}) }
  const cause = await startDetachedProgram('/bin/sh', [getStartScriptPath(node), GUARDED_START_ARG], {
    env,
    cwd: node.home,
  })
  if (cause !== null)
    throw new KdrError(`cannot start ${node.name}: ${errorMessage(cause)}`, { code: 'start-failed', cause })
}

/** Builds the error for a failed start, which names the node and ends with the last lines of its log. */
const buildStartError = async (node: ProcessNode, what: string): Promise<KdrError> => {
  const tail = await readFileTail(join(node.home, NODE_LOG_FILE), 200)
  const lines = tail.filter((line) => !isStackFrame(line)).slice(-8)
  const exit = await readFile(join(node.home, 'exit'), 'utf8').catch(() => '')
  const message = `${node.name} ${what}${exit === '' ? '' : ` (exit ${exit.trim()})`}`
  return new KdrError(lines.length === 0 ? message : `${message}; the last lines of its log:\n${lines.join('\n')}`, {
    code: 'start-failed',
  })
}

/** Returns when the node's start script last wrote an exit code, or null if there is no exit file. */
const readExitFileTime = (node: ProcessNode): number | null =>
  statSync(join(node.home, 'exit'), { throwIfNoEntry: false })?.ctimeMs ?? null

/**
 * Waits until the node's Java process is in the process table. The start script may format a blank disk first. Returns
 * false if the script has ended instead, which a new exit file shows. `previousExitTime` is the time of the old exit
 * file, which is still there for a moment after the new script was started.
 */
const waitForProcess = async (
  node: ProcessNode,
  signal: AbortSignal,
  previousExitTime: number | null = null,
): Promise<boolean> => {
  const readOutcome = async () => {
    const running = await readNodeProcess(node)
    if (running !== null) return running.shell ? 'starting' : 'running'
    // Without a new exit file, the script has not ended. It may not be in the process table yet.
    return [null, previousExitTime].includes(readExitFileTime(node)) ? 'starting' : 'ended'
  }

  const outcome = await poll(systemClock, readOutcome, {
    until: (state) => state !== 'starting',
    every: PROCESS_POLL_INTERVAL_MS,
    timeout: PROCESS_START_TIMEOUT_MS,
    signal,
  })
  if (outcome === 'starting')
    throw await buildStartError(
      node,
      `was not running ${formatDuration(PROCESS_START_TIMEOUT_MS)} after it was started`,
    )
  return outcome === 'running'
}

/**
 * Starts a node, after formatting new KRaft directories as `format` says. It never starts a second process beside one
 * that runs or is starting. Throws `member-changed` or `start-failed`.
 */
export const startNodeProcess = async (
  node: ProcessNode,
  ref: NodeRef,
  signal: AbortSignal,
  format = getStateFileFormat(node),
): Promise<void> => {
  const running = await readNodeProcess(node)
  if (running?.shell) {
    // The start script is running. If it ends and no Java process has appeared, it was left from the previous start,
    // and kdr starts the node below.
    if (await waitForProcess(node, signal)) return
  } else if (running !== null || ref.uid !== null) throw nodeUidChangedError(ref, running?.uid ?? null)

  signal.throwIfAborted()
  const previousExitTime = readExitFileTime(node)
  await spawnStartScript(node, format)
  if (!(await waitForProcess(node, signal, previousExitTime)))
    throw await buildStartError(node, 'ended as soon as it was started')
}

// The functions below start the nodes of a new cluster together. The first failure ends the whole attempt.

/** A node on a busy laptop with two cores needs 1 min to serve requests. Three times as long counts as a failure. */
const PROCESS_READY_TIMEOUT_MS = 180_000

/** Runs the task for all nodes at once. The first failure aborts the others, and is thrown after they have ended. */
export const runAllFailFast = async (
  nodes: readonly ProcessNode[],
  signal: AbortSignal,
  task: (node: ProcessNode, signal: AbortSignal) => Promise<void>,
) => {
  const controller = new AbortController()
  const taskSignal = AbortSignal.any([signal, controller.signal])
  const errors: unknown[] = []
  const fail = (error: unknown) => {
    errors.push(error)
    controller.abort()
  }
  await Promise.all(nodes.map((node) => task(node, taskSignal).catch(fail)))
  signal.throwIfAborted()
  if (errors.length > 0) throw errors[0]
}

/** Polls until `serves` is true. Throws when the node ends before that, or takes too long. */
export const waitForNodeServing = async (
  node: ProcessNode,
  serves: () => Promise<boolean>,
  signal: AbortSignal,
): Promise<void> => {
  const isServing = async () => {
    if (await serves()) return true
    if ((await readNodeProcess(node)) === null) throw await buildStartError(node, 'ended while it was starting')
    return false
  }
  if (await pollUntilTrue(isServing, { every: 200, timeout: PROCESS_READY_TIMEOUT_MS, signal })) return
  throw await buildStartError(node, `does not serve ${formatDuration(PROCESS_READY_TIMEOUT_MS)} after its start`)
}

/**
 * Waits until all brokers are registered, and throws if a broker exits. There is no timeout, because kdr cannot tell
 * from outside how far a running broker has got.
 */
export const waitForProcessBrokers = async (
  brokers: readonly ProcessNode[],
  registered: () => Promise<boolean>,
  signal: AbortSignal,
): Promise<void> => {
  const areRegistered = async () => {
    const isComplete = await registered()
    for (const node of brokers)
      if ((await readNodeProcess(node)) === null)
        throw await buildStartError(node, 'ended before every broker was registered')
    return isComplete
  }
  await pollUntilTrue(areRegistered, { every: 500, signal })
}
