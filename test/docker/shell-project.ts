// A compose project of shells that are configured as servers. It tests what the adapter reads of containers
// without waiting for a JVM.
import { execFile } from 'node:child_process'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { homedir, tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { findComposeCommand } from '../../src/adapters/docker/compose.ts'
import { resolveDockerEndpoint } from '../../src/adapters/docker/endpoint.ts'
import { openDockerEngine } from '../../src/adapters/docker/engine.ts'
import { resolveLabImages } from '../../src/lab/docker/images.ts'
import { KAFKA_RELEASES } from '../../src/lab/versions.ts'

const execFileAsync = promisify(execFile)

export interface ShellProject {
  readonly project: string
  readonly file: string
  readonly folder: string
  /** Runs the docker command against the same engine. */
  docker(...args: readonly string[]): Promise<string>
  down(): Promise<void>
}

export const makeShellEntrypoint = (script: string) => [
  'bash',
  '-c',
  `${script}; trap 'echo stopped; exit 0' TERM; while :; do sleep 0.2; done`,
]
/** What a broker writes to its disk at the first start. */
const PRINT_META_PROPERTIES = 'echo "# made by a shell"; printf "version=0\\nbroker.id=7\\ncluster.id=abc\\n"'

const makeDefaultServices = (image: string) => {
  const broker = {
    image,
    environment: { KAFKA_BROKER_ID: 2, KAFKA_ZOOKEEPER_CONNECT: 'nowhere:2181', KAFKA_LOG_DIRS: '/var/lib/kafka/data' },
  }
  const inside = (folder: string) => ({ ...broker, environment: { ...broker.environment, KAFKA_LOG_DIRS: folder } })
  return {
    // Its disk says 7, whatever its environment says.
    named: {
      ...broker,
      restart: 'unless-stopped',
      volumes: ['data:/var/lib/kafka/data'],
      networks: { default: { aliases: ['also-named'] } },
      entrypoint: makeShellEntrypoint(
        `mkdir -p /var/lib/kafka/data/orders-0; { ${PRINT_META_PROPERTIES}; } > /var/lib/kafka/data/meta.properties; echo begins`,
      ),
    },
    // Folders inside the container: only the engine can read them.
    intact: {
      ...inside('/tmp/logs'),
      entrypoint: makeShellEntrypoint(
        `mkdir -p /tmp/logs/orders-0; { ${PRINT_META_PROPERTIES}; } > /tmp/logs/meta.properties`,
      ),
    },
    blank: { ...inside('/tmp/logs'), entrypoint: makeShellEntrypoint('mkdir -p /tmp/logs/lost+found') },
    odd: { ...inside('/tmp/logs'), entrypoint: makeShellEntrypoint('mkdir -p /tmp/logs/topic-0') },
    gone: { ...inside('/tmp/nowhere'), entrypoint: makeShellEntrypoint('true') },
    terminal: { image, tty: true, entrypoint: makeShellEntrypoint('echo "{}"') },
    'kafka-4': { image, hostname: 'kafka-4', entrypoint: makeShellEntrypoint('true') },
    // Declared in the file, but `up` does not create it without its profile.
    spare: { image, profiles: ['spare'], entrypoint: makeShellEntrypoint('true') },
  }
}

/** `make` returns the project's services, given an image that has a shell. */
export const startShellProject = async (
  project: string,
  make: (image: string) => object = makeDefaultServices,
  resources: object = { volumes: { data: {}, more: {} } },
): Promise<ShellProject> => {
  const endpoint = resolveDockerEndpoint({ host: null, context: null }, process.env)
  const cache = join(process.env['XDG_CACHE_HOME'] ?? join(homedir(), '.cache'), 'kdr')
  const engine = openDockerEngine(endpoint)
  const { signal } = new AbortController()
  const images = await resolveLabImages(engine, {
    kafka: '3.5',
    release: KAFKA_RELEASES['3.5'],
    cache,
    kafkaHome: null,
    with: [],
    progress: () => {},
    signal,
  })
  engine.close()
  const folder = mkdtempSync(join(tmpdir(), 'kdr-shells-'))
  const file = join(folder, 'compose.json')
  writeFileSync(file, JSON.stringify({ services: make(images['KDR_KAFKA_IMAGE'] ?? ''), ...resources }))
  const env = { ...process.env, DOCKER_HOST: endpoint.host }
  const [program = '', ...first] = (await findComposeCommand(process.env)) ?? []
  const compose = async (...args: readonly string[]) =>
    execFileAsync(program, [...first, '-p', project, '-f', file, ...args], { env })
  const down = async () => {
    await compose('--profile', '*', 'down', '--volumes', '--timeout', '1')
    rmSync(folder, { recursive: true, force: true })
  }
  await compose('up', '-d', '--timeout', '1').catch(async (error) => {
    await down()
    throw error
  })
  return {
    project,
    file,
    folder,
    down,
    docker: async (...args) => (await execFileAsync('docker', args, { env })).stdout.trim(),
  }
}
