// A cluster of one node with its own configuration and store, for the rebuilds that start from nothing.
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { createSandbox } from '../real/harness.ts'
import { expectExit, flattenOutput, grantRecovery } from '../real/kdr-run.ts'

export const LOSS_GRANTS = [...grantRecovery('prod', 'delete', 'lose-data'), '--accept-loss', 'all']

export const makeSingleNodeEnv = (host: string) => ({
  CLUSTER_ID: 'q1Sh-9_ISia_zwGINzRvyQ',
  KAFKA_NODE_ID: '1',
  KAFKA_PROCESS_ROLES: 'broker,controller',
  KAFKA_CONTROLLER_QUORUM_VOTERS: `1@${host}:9093`,
  KAFKA_CONTROLLER_LISTENER_NAMES: 'CONTROLLER',
  KAFKA_LISTENERS: 'PLAINTEXT://:9092,CONTROLLER://:9093',
  KAFKA_ADVERTISED_LISTENERS: `PLAINTEXT://${host}:9092`,
  KAFKA_LOG_DIRS: '/var/lib/kafka/data',
  KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: '1',
  KAFKA_INITIAL_BROKER_REGISTRATION_TIMEOUT_MS: '300000',
})

const TOPIC_FLAGS = '--bootstrap-server localhost:9092 --topic orders'
/** For a shell in the broker's container. */
export const WRITE_RECORD_SCRIPT = `echo kept | kafka-console-producer ${TOPIC_FLAGS} --sync`
export const READ_RECORD_SCRIPT = `kafka-console-consumer ${TOPIC_FLAGS} --partition 0 --offset 0 --max-messages 1 --timeout-ms 60000`

export const openConfiguredCluster = (platform: object, env: Readonly<Record<string, string>>) => {
  const { home, kdr, clear } = createSandbox()
  const config = join(home, 'kdr.yaml')
  const flags = ['--config', config, '--timeout', '2m', '--store', join(home, 'store')]
  return {
    home,
    clear,
    flags,
    /** Runs kdr without `flags`. */
    kdr: (args: readonly string[], options: Parameters<typeof kdr>[1] = {}) => kdr(args, { ...options, env }),
    useDeployment: (...deployment: readonly string[]) =>
      writeFileSync(
        config,
        JSON.stringify({ clusters: { prod: { platform, deployment, stability: { interval: '1s' } } } }),
      ),
    /** Expects the exit code, and returns the output on one line. */
    run: async (exit: number, ...args: readonly string[]) =>
      flattenOutput(expectExit(await kdr([...args, ...flags], { env }), exit)),
  }
}
