// Runs a command inside a pod. Only the status that the kubelet sends at the end says whether it
// succeeded: when the connection ends without one, the outcome is unknown.
import { KdrError } from '../../../errors.ts'
import { KAFKA_TOOL_ENV_PREFIX } from '../../../model/kafka-tools.ts'
import { raceAbort, suppressUnhandledRejection } from '../../../ports/async.ts'
import type { ExecResult } from '../../../ports/platform.ts'
import { KIB, MIB } from '../../../units.ts'
import type { KubeClient } from '../client.ts'
import { kubeOutcomeUnknownError } from '../retry.ts'
import {
  type ConnectionCloseReason,
  type MultiplexedConnection,
  type MultiplexedConnectionListener,
  openPodWebSocket,
} from './channels.ts'

const STDIN_CHANNEL = 0
const STDOUT_CHANNEL = 1
const STDERR_CHANNEL = 2
const STATUS_CHANNEL = 3
/**
 * Far more than any tool of Kafka prints. Without a limit, a command that never stops printing would fill the memory.
 */
const MAX_POD_EXEC_OUTPUT_BYTES = 64 * MIB

/** The result of a command, with its raw output, which may be binary. */
export interface PodExecRawResult extends Omit<ExecResult, 'stdout'> {
  readonly stdout: Buffer
}

/** The part of metav1.Status that the kubelet sends. */
interface PodExecStatus {
  readonly status?: string
  readonly reason?: string
  readonly message?: string
  readonly details?: { readonly causes?: readonly { readonly reason?: string; readonly message?: string }[] }
}

const parseStatus = (text: string): PodExecStatus | null => {
  try {
    return JSON.parse(text) as PodExecStatus | null
  } catch {
    return null
  }
}

/** Returns the exit code from the kubelet's status message. Throws `exec-failed` if the command did not start. */
export const parseExecExitCode = (pod: string, text: string): number => {
  const status = parseStatus(text)
  if (status?.status === 'Success') return 0
  const code = Number(status?.details?.causes?.find(({ reason }) => reason === 'ExitCode')?.message)
  if (status?.reason === 'NonZeroExitCode' && Number.isInteger(code)) return code
  throw new KdrError(`cannot run a command in pod ${pod}: ${status?.message ?? status?.reason ?? text}`, {
    code: 'exec-failed',
  })
}

const outcomeUnknownError = (pod: string, why: string): KdrError =>
  kubeOutcomeUnknownError(
    `cannot tell how the command in pod ${pod} ended: ${why}`,
    'it may have run, and may still run: check before you try again',
  )

const buildExecPath = (
  namespace: string,
  pod: string,
  container: string,
  argv: readonly string[],
  hasInput: boolean,
): string => {
  const query = new URLSearchParams({
    container,
    stdout: 'true',
    stderr: 'true',
    ...(hasInput ? { stdin: 'true' } : {}),
  })
  for (const word of [...KAFKA_TOOL_ENV_PREFIX, ...argv]) query.append('command', word)
  return `/api/v1/namespaces/${namespace}/pods/${pod}/exec?${query}`
}

/** Collects the output. `result` settles when the connection ends, or when there is too much output. */
const collectOutput = (pod: string) => {
  const chunksByChannel: Record<number, Buffer[]> = { [STDOUT_CHANNEL]: [], [STDERR_CHANNEL]: [], [STATUS_CHANNEL]: [] }
  let length = 0
  const bytes = (channel: number) => Buffer.concat(chunksByChannel[channel] ?? [])

  let listener!: MultiplexedConnectionListener
  const end = new Promise<ConnectionCloseReason>((ended, fail) => {
    const data = (channel: number, chunk: Buffer): void => {
      chunksByChannel[channel]?.push(chunk)
      length += chunk.length
      if (length > MAX_POD_EXEC_OUTPUT_BYTES)
        fail(
          outcomeUnknownError(
            pod,
            `it printed more than ${MAX_POD_EXEC_OUTPUT_BYTES / MIB} MiB, and kdr stopped reading`,
          ),
        )
    }
    listener = { data, ended }
  })

  const result = end.then(({ why }): PodExecRawResult => {
    const status = String(bytes(STATUS_CHANNEL))
    if (status === '') throw outcomeUnknownError(pod, why)
    return {
      code: parseExecExitCode(pod, status),
      stdout: bytes(STDOUT_CHANNEL),
      stderr: String(bytes(STDERR_CHANNEL)),
    }
  })
  return { listener, result: suppressUnhandledRejection(result) }
}

const STDIN_FRAME_BYTES = 256 * KIB

/** Sends one frame after the other, each when the operating system has accepted the one before. */
const sendInput = (channels: MultiplexedConnection, input: Buffer, offset = 0): void => {
  if (offset >= input.length) return
  channels.send(STDIN_CHANNEL, input.subarray(offset, offset + STDIN_FRAME_BYTES), (error) => {
    if (error == null) sendInput(channels, input, offset + STDIN_FRAME_BYTES)
  })
}

/**
 * Runs a command in a pod, with the variables unset that would disturb Kafka's tools, and returns its raw output.
 *
 * The standard input is never closed, because that would end the connection before the status arrives. So the command
 * must know how much of `input` to read. If `signal` aborts, the command may keep running. Throws the signal's reason,
 * `outcome-unknown`, `exec-failed`, and the errors of `openPodWebSocket`.
 */
export const execInPodRaw = async (
  client: KubeClient,
  pod: string,
  container: string,
  argv: readonly string[],
  signal: AbortSignal,
  input?: Buffer,
): Promise<PodExecRawResult> => {
  const path = buildExecPath(client.namespace, pod, container, argv, input !== undefined)
  const { listener, result } = collectOutput(pod)
  const channels = await openPodWebSocket(
    client,
    `run a command in pod ${pod}`,
    path,
    ['v5.channel.k8s.io', 'v4.channel.k8s.io'],
    listener,
    signal,
  )
  if (input !== undefined && !signal.aborted) sendInput(channels, input)
  return raceAbort(result, signal).finally(channels.drop)
}

/** Runs a command like `execInPodRaw`, and returns its output as text. */
export const execInPod = async (
  client: KubeClient,
  pod: string,
  container: string,
  argv: readonly string[],
  signal: AbortSignal,
): Promise<ExecResult> => {
  const result = await execInPodRaw(client, pod, container, argv, signal)
  return { ...result, stdout: result.stdout.toString('utf8') }
}
