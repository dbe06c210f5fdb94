// Runs the real clients of clients.py against a cluster of the sweep.
import { execFile, execFileSync, spawn } from 'node:child_process'
import path from 'node:path'
import { createInterface } from 'node:readline'
import { promisify } from 'node:util'
import { CONFLUENT_KAFKA, installFromPyPi } from '../lab/install.ts'

/** librdkafka's properties. */
export type ClientConnection = Readonly<Record<string, string>>

export type ClientRequest = { readonly timeoutSeconds?: number } & (
  | { readonly action: 'create-topics' }
  /** The first creates the compacted topic `customers` with old records. The second sends it records without a key. */
  | { readonly action: 'fill-customers' | 'forget-keys' }
  /** Creates the topic `clicks` with its only replicas on broker 1, and writes to it. */
  | { readonly action: 'grow-topic'; readonly partitions: number; readonly megabytes: number }
  /** Reads the records that are left once retention and compaction have run. */
  | { readonly action: 'read-kept'; readonly mayConfigure: boolean }
  | { readonly action: 'read-topics'; readonly topics: readonly string[] }
  | { readonly action: 'work'; readonly waitsForReplicas: boolean; readonly only?: readonly string[] }
  | {
      readonly action: 'configure'
      /** The value null removes the setting. */
      readonly setting: readonly [kind: 'topic' | 'broker', name: string, key: string, value: string | null]
    }
)

export interface ClientAnswer {
  /** Each client that has failed, with its error. */
  readonly failed: readonly string[]
  /** The names of the other clients. */
  readonly working: readonly string[]
  /** Empty if every replica is in sync. */
  readonly lagging: readonly string[]
  readonly acknowledged: readonly string[]
  readonly readable: readonly string[]
}

interface ClientTarget {
  readonly connection: ClientConnection
  readonly clientLauncher: readonly string[]
}

let python: { readonly program: string; readonly env: NodeJS.ProcessEnv } | undefined

/** Python runs by its full path, because a launcher may leave the folder that has `.python-version`. */
const buildCommand = ({ connection, clientLauncher }: ClientTarget, request: object) => {
  python ??= {
    program: execFileSync('python3', ['-c', 'import sys; print(sys.executable)'], { encoding: 'utf8' }).trim(),
    env: { ...process.env, PYTHONPATH: installFromPyPi(CONFLUENT_KAFKA) },
  }
  const script = path.join(import.meta.dirname, 'clients.py')
  const json = JSON.stringify({ timeoutSeconds: 12, connection, ...request })
  const [program = '', ...args] = [...clientLauncher, python.program, script, json]
  return { program, args, env: python.env }
}

export const runClients = async (target: ClientTarget, request: ClientRequest): Promise<ClientAnswer> => {
  const { program, args, env } = buildCommand(target, request)
  return JSON.parse((await promisify(execFile)(program, args, { env })).stdout)
}

/** Writes to `orders` until the returned function is called, or this process ends. */
export const startWriter = (target: ClientTarget, onAcknowledged: (id: string) => void): (() => void) => {
  const { program, args, env } = buildCommand(target, { action: 'keep-writing' })
  const child = spawn(program, args, { env, stdio: ['pipe', 'pipe', 'inherit'] })
  createInterface(child.stdout).on('line', onAcknowledged)
  return () => void child.stdin.end()
}

/** Creates the topics of a new cluster, and returns the records of some rounds of work. */
export const fillTopics = async (target: ClientTarget, count: number): Promise<readonly string[]> => {
  const rounds = [await runClients(target, { action: 'create-topics', timeoutSeconds: 60 })]
  while (rounds.length <= count)
    rounds.push(await runClients(target, { action: 'work', waitsForReplicas: true, timeoutSeconds: 60 }))
  const failures = rounds.flatMap(({ failed }) => failed)
  if (failures.length > 0) throw new Error(`clients fail before any change: ${failures.join('; ')}`)
  return rounds.flatMap(({ acknowledged }) => acknowledged)
}
