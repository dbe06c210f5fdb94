// Runs the real clients of clients.py against a cluster of the sweep.
import { execFile } from 'node:child_process'
import path from 'node:path'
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

export const runClients = async (connection: ClientConnection, request: ClientRequest): Promise<ClientAnswer> => {
  const env = { ...process.env, PYTHONPATH: installFromPyPi(CONFLUENT_KAFKA) }
  const args = [
    path.join(import.meta.dirname, 'clients.py'),
    JSON.stringify({ timeoutSeconds: 12, connection, ...request }),
  ]
  return JSON.parse((await promisify(execFile)('python3', args, { env })).stdout)
}
