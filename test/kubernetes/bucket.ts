// A bucket that the lab's pods can reach. The lab has no outside route: the S3 server listens on this machine's
// loopback, and a relay gives it an address in the lab's network. To use that address, kdr runs in the network of the
// control plane.
import { type ChildProcess, spawn, spawnSync } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { S3_ENVIRONMENT, startS3Server } from '../lab/s3.ts'
import { waitForValue } from '../real/waiting.ts'
import { type KafkaDeployment, KUBECONFIG, kubectl, LAB_STATE_FOLDER } from './harness.ts'

const CONTROL_PLANE = 'control-plane'
const RELAY_ADDRESS = '10.98.0.10'

export interface LabBucket {
  /** The flags that select the cluster in this namespace, with the bucket as its store. */
  clusterOf(namespace: string): readonly string[]
  /** How to start kdr, so that it reaches the bucket. */
  readonly run: { readonly through: readonly string[]; readonly env: Readonly<Record<string, string>> }
  close(): Promise<void>
}

/** Gives a port of this machine an address in the lab. `through` starts a program in the network of that address. */
export const relayIntoLab = async (server: { readonly port: number }, folder: string) => {
  const through = [
    'nsenter',
    '-t',
    readFileSync(path.join(LAB_STATE_FOLDER, CONTROL_PLANE, 'pid'), 'utf8').trim(),
    '--net',
    '--',
  ]
  const socket = path.join(folder, 's3.sock')
  const relays: readonly ChildProcess[] = [
    spawn('socat', [`UNIX-LISTEN:${socket},fork`, `TCP:127.0.0.1:${server.port}`], { stdio: 'ignore' }),
    spawn(
      'nsenter',
      [
        ...through.slice(1),
        'socat',
        `TCP-LISTEN:${server.port},bind=${RELAY_ADDRESS},reuseaddr,fork`,
        `UNIX-CONNECT:${socket}`,
      ],
      {
        stdio: 'ignore',
      },
    ),
  ]
  const endpoint = `http://${RELAY_ADDRESS}:${server.port}`
  const healthCheck = `fetch('${endpoint}/healthz').then(({ ok }) => process.exit(ok ? 0 : 1), () => process.exit(1))`
  await waitForValue(
    'the bucket has its address',
    () => spawnSync('nsenter', [...through.slice(1), process.execPath, '-e', healthCheck]).status === 0,
    {
      timeout: 60_000,
    },
  )
  const close = (): void => {
    for (const relay of relays) relay.kill()
  }
  return { endpoint, through, close }
}

/** Also creates the Secret that lets pods of the namespace into the bucket. */
export const openLabBucket = async ({
  sandbox,
  namespace,
}: Pick<KafkaDeployment, 'sandbox' | 'namespace'>): Promise<LabBucket> => {
  const server = await startS3Server()
  const { endpoint, through, close: closeRelay } = await relayIntoLab(server, sandbox.home)
  const file = path.join(sandbox.home, 'bucket.yaml')
  const backup = { store: `s3://${await server.bucket('backups')}/prod`, s3: { endpoint, region: 'us-east-1' } }
  const cluster = {
    platform: { kubernetes: { kubeconfig: KUBECONFIG, namespace } },
    stability: { interval: '5s' },
    backup,
  }
  writeFileSync(file, JSON.stringify({ clusters: { [namespace]: cluster } }))
  const { AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY } = S3_ENVIRONMENT
  const secrets = [
    `--from-literal=AWS_ACCESS_KEY_ID=${AWS_ACCESS_KEY_ID}`,
    `--from-literal=AWS_SECRET_ACCESS_KEY=${AWS_SECRET_ACCESS_KEY}`,
  ]
  const deleteSecrets = (): void => {
    kubectl('-n', namespace, 'delete', 'secret', 'kdr', '--ignore-not-found')
  }
  deleteSecrets()
  kubectl('-n', namespace, 'create', 'secret', 'generic', 'kdr', ...secrets)
  return {
    clusterOf: (name) => ['--config', file, '--cluster', name],
    run: { through, env: { ...S3_ENVIRONMENT, AWS_EC2_METADATA_DISABLED: 'true' } },
    close: async () => {
      closeRelay()
      deleteSecrets()
      await server.stop()
    },
  }
}
