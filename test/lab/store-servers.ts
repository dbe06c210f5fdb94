// MinIO, Azurite and fake-gcs-server on loopback. Each is installed into kdr's cache at its first use, runs without
// telemetry, and has credentials that the test names: no library looks for those of a cloud.
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { BlobServiceClient, StorageSharedKeyCredential } from '@azure/storage-blob'
import { systemClock } from '../../src/adapters/system/clock.ts'
import { claimLabPorts, releaseLabPorts } from '../../src/lab/setup-claims.ts'
import { poll } from '../../src/ports/retry.ts'
import { installIntoCache } from './install.ts'

interface ServerRecipe {
  readonly program: string
  listArguments(data: string, port: number): readonly string[]
  readonly env?: Readonly<Record<string, string>>
  /** Relative to the first port. */
  readonly ports?: readonly number[]
  /** Answers below 500 once the server is ready. */
  readonly healthPath: string
}

export const startStoreServer = async (recipe: ServerRecipe) => {
  const { program } = recipe
  const data = mkdtempSync(join(tmpdir(), 'kdr-store-'))
  const port = await claimLabPorts(data, recipe.ports ?? [0])
  const endpoint = `http://127.0.0.1:${port}`
  const env = { PATH: process.env['PATH'], HOME: data, ...recipe.env }
  const child = spawn(program, recipe.listArguments(data, port), { cwd: data, env, stdio: 'ignore' })
  const stop = async (): Promise<void> => {
    if (child.exitCode === null && child.signalCode === null) {
      child.kill('SIGKILL')
      await once(child, 'exit')
    }
    releaseLabPorts(data)
    rmSync(data, { recursive: true, force: true })
  }
  const isReady = async () => ((await fetch(`${endpoint}${recipe.healthPath}`).catch(() => null))?.status ?? 500) < 500
  const until = (ready: boolean) => ready || child.exitCode !== null
  if (await poll(systemClock, isReady, { until, every: 100, timeout: 60_000 })) return { endpoint, port, child, stop }
  const ending = child.exitCode === null ? '' : `: it ended with ${child.exitCode}`
  await stop()
  throw new Error(`${program} did not come up at ${endpoint}${ending}`)
}

export const startMinio = (user: string, password: string) =>
  startStoreServer({
    program: join(
      installIntoCache('stores/minio-2025.01.20', (folder) => [
        'micromamba',
        'create',
        '-qy',
        '-p',
        folder,
        '-c',
        'conda-forge',
        'minio-server=2025.01.20',
      ]),
      'bin/minio',
    ),
    listArguments: (data, port) => ['server', '--quiet', '--address', `127.0.0.1:${port}`, join(data, 'disk')],
    env: {
      ...{ MINIO_ROOT_USER: user, MINIO_ROOT_PASSWORD: password },
      ...{ MINIO_UPDATE: 'off', MINIO_CALLHOME_ENABLE: 'off', MINIO_BROWSER: 'off' },
    },
    healthPath: '/minio/health/cluster',
  })

/** With the container `backups`. */
export const startAzurite = async () => {
  const [account, key] = ['kdrlab', btoa('the key of this test')]
  const server = await startStoreServer({
    program: join(
      installIntoCache('stores/azurite-3.38.0', (folder) => [
        'npm',
        'install',
        '--prefix',
        folder,
        '--ignore-scripts',
        '--no-audit',
        'azurite@3.38.0',
      ]),
      'node_modules/.bin/azurite-blob',
    ),
    listArguments: (_, port) => [
      ...['--blobHost', '127.0.0.1', '--blobPort', `${port}`],
      ...['--disableTelemetry', '--inMemoryPersistence', '--skipApiVersionCheck', '--silent'],
    ],
    env: { AZURITE_ACCOUNTS: `${account}:${key}` },
    healthPath: '/',
  })
  const credential = new StorageSharedKeyCredential(account, key)
  const service = new BlobServiceClient(`${server.endpoint}/${account}`, credential)
  return { ...server, account, key, container: (await service.createContainer('backups')).containerClient }
}

/** With the buckets `backups` and `versioned`. */
export const startFakeGcs = async () => {
  const server = await startStoreServer({
    program: join(
      installIntoCache('stores/fake-gcs-server-1.56.1', (folder) => [
        'env',
        ...[`GOBIN=${folder}`, 'CGO_ENABLED=0'],
        // Without optimisation, it compiles faster.
        ...['go', 'install', '-gcflags=all=-N -l', 'github.com/fsouza/fake-gcs-server@v1.56.1'],
      ]),
      'fake-gcs-server',
    ),
    listArguments: (_, port) => [
      ...['-scheme', 'http', '-host', '127.0.0.1', '-port', `${port}`, '-backend', 'memory', '-log-level', 'error'],
      ...['-public-host', `127.0.0.1:${port}`, '-external-url', `http://127.0.0.1:${port}`],
    ],
    healthPath: '/_internal/healthcheck',
  })
  for (const name of ['backups', 'versioned']) {
    const body = JSON.stringify({ name, versioning: { enabled: name === 'versioned' } })
    await fetch(`${server.endpoint}/storage/v1/b`, { method: 'POST', body })
  }
  return server
}
