// Runs bin/kdr.js against real labs, each in its own home folder. The result is checked independently,
// at the processes and the brokers.
import { type ChildProcess, spawn } from 'node:child_process'
import { existsSync, mkdtempSync, readdirSync, readFileSync, realpathSync, rmSync, statSync } from 'node:fs'
import { createServer } from 'node:net'
import { homedir, tmpdir } from 'node:os'
import path from 'node:path'
import { openServiceProbe } from '../../src/adapters/http/client.ts'
import { openKafka } from '../../src/adapters/kafka/open-kafka.ts'
import { openProcess } from '../../src/adapters/process/open-process.ts'
import { openSchemaRegistry } from '../../src/adapters/schema-registry/open-registry.ts'
import { systemClock } from '../../src/adapters/system/clock.ts'
import { createFileReader } from '../../src/adapters/system/file-reader.ts'
import { openZooKeeper } from '../../src/adapters/zookeeper/open-zookeeper.ts'
import { findLab } from '../../src/lab/labs.ts'
import { startLab } from '../../src/lab/lifecycle.ts'
import type { LabUpOptions } from '../../src/lab/setup-claims.ts'
import type { PartitionRow } from '../../src/model/partitions.ts'
import type { PlatformReader, PlatformWriter } from '../../src/ports/platform.ts'
import type { ReadPorts, WritePorts } from '../../src/ports/world.ts'
import { recordLabsFolder } from '../lab/leftovers.ts'
import { KDR_CACHE_FOLDER } from '../lab/real-lab.ts'
import { expectExit } from './kdr-run.ts'
import { newDeadline } from './waiting.ts'

const KDR_BIN = path.join(import.meta.dirname, '..', '..', 'bin', 'kdr.js')

export interface KdrResult {
  readonly code: number | null
  readonly signal: NodeJS.Signals | null
  readonly out: string
  readonly err: string
  readonly seconds: number
}

interface KdrRunOptions {
  readonly env?: Readonly<Record<string, string>>
  /** Given to standard input, which is then closed. */
  readonly input?: string
  /** A module that Node imports before kdr, to kill it at a journal line. */
  readonly preload?: string
  /** Another kdr than this checkout's. */
  readonly bin?: string | undefined
  /** A wrapper command, such as `nsenter` for another network. */
  readonly through?: readonly string[]
  /** Called at once with the process, to send it a signal. */
  readonly started?: (child: ChildProcess) => void
}

export interface KdrSandbox {
  readonly home: string
  kdr(args: readonly string[], options?: KdrRunOptions): Promise<KdrResult>
  json(args: readonly string[], options?: KdrRunOptions): Promise<unknown>
  /** Takes labs down and removes everything. */
  clear(): Promise<void>
}

/** A temporary home folder to run kdr in. Jars come from the ordinary cache. */
export const createSandbox = (): KdrSandbox => {
  const home = realpathSync(mkdtempSync(path.join(tmpdir(), 'kdr-real-')))
  const labs = path.join(home, 'kdr', 'labs')
  recordLabsFolder(home, labs)
  const environment = {
    PATH: process.env['PATH'] ?? '',
    HOME: home,
    XDG_STATE_HOME: home,
    XDG_CACHE_HOME: process.env['XDG_CACHE_HOME'] ?? path.join(homedir(), '.cache'),
    LANG: 'C.UTF-8',
    // Otherwise kdr would query this machine's Docker engine if no cluster is named.
    DOCKER_HOST: `unix://${path.join(home, 'no-docker.sock')}`,
    ...getJavaEnvironment(),
  }
  const kdr: KdrSandbox['kdr'] = (args, options = {}) => spawnKdr(args, { ...environment, ...options.env }, options)
  return {
    home,
    kdr,
    json: async (args, options) => {
      const result = await kdr([...args, '--output', 'json'], options)
      try {
        return JSON.parse(result.out)
      } catch {
        throw new Error(`kdr ${args.join(' ')} printed no JSON (exit ${result.code}): ${result.out}${result.err}`)
      }
    },
    clear: async () => {
      for (const name of existsSync(labs) ? readdirSync(labs) : [])
        if (!name.startsWith('.')) await kdr(['lab', 'down', '--name', name])
      rmSync(home, { recursive: true, force: true })
    },
  }
}

/** Maven keeps its cache below HOME, so with another HOME it needs the path. */
export const getJavaEnvironment = (): Readonly<Record<string, string>> => ({
  ...(process.env['JAVA_HOME'] ? { JAVA_HOME: process.env['JAVA_HOME'] } : {}),
  ...(process.env['KAFKA_HOME'] ? { KAFKA_HOME: process.env['KAFKA_HOME'] } : {}),
  MAVEN_OPTS:
    `${process.env['MAVEN_OPTS'] ?? ''} -Dmaven.repo.local=${path.join(homedir(), '.m2', 'repository')} -Duser.home=${homedir()}`.trim(),
})

const spawnKdr = (
  args: readonly string[],
  env: Readonly<Record<string, string>>,
  { input = '', preload, bin = KDR_BIN, through = [], started }: KdrRunOptions,
): Promise<KdrResult> =>
  new Promise((resolve, reject) => {
    const start = performance.now()
    const [command = process.execPath, ...rest] = [
      ...through,
      process.execPath,
      ...(preload === undefined ? [] : ['--import', preload]),
      bin,
      ...args,
    ]
    const child = spawn(command, rest, { env })
    started?.(child)
    let out = ''
    let err = ''
    child.stdout.setEncoding('utf8').on('data', (text: string) => {
      out += text
    })
    child.stderr.setEncoding('utf8').on('data', (text: string) => {
      err += text
    })
    child.on('error', reject)
    child.on('close', (code, signal) =>
      resolve({ code, signal, out, err, seconds: (performance.now() - start) / 1000 }),
    )
    child.stdin.on('error', () => {})
    child.stdin.end(input)
  })

export interface LabClients {
  readonly ports: ReadPorts
  readonly write: WritePorts
  readonly kafka: ReturnType<typeof openKafka>
  readonly platform: PlatformReader & PlatformWriter
  readonly endpoints: readonly string[]
  readonly zookeeper: readonly string[]
  /** The uid of every node by name; null if it does not run. */
  uids(): Promise<Readonly<Record<string, string | null>>>
  rows(): Promise<readonly PartitionRow[]>
  close(): Promise<void>
}

/** The test's own adapters to a cluster, independent of the kdr under test. */
export const connectLabClients = (
  platform: LabClients['platform'],
  { bootstrap, zookeeper }: { readonly bootstrap: readonly string[]; readonly zookeeper: readonly string[] },
  timeout = 3000,
): LabClients => {
  const { dial } = platform
  const kafka = openKafka({ bootstrap, clientId: 'kdr-test', tls: null, sasl: null, dial, requestTimeout: timeout })
  const http = { dial, ca: null, auth: null, timeout: 3000 }
  const registry = openSchemaRegistry(http)
  const coordination = zookeeper.length === 0 ? null : openZooKeeper({ servers: zookeeper, dial, timeout })
  return {
    ports: {
      clock: systemClock,
      platform,
      kafka,
      backup: kafka,
      coordination,
      connect: null,
      registry,
      files: createFileReader(),
    },
    write: { platform, kafka, probe: kafka, restore: kafka, registry, services: openServiceProbe(http) },
    kafka,
    platform,
    endpoints: bootstrap,
    zookeeper,
    uids: async () =>
      Object.fromEntries(
        (await platform.members(newDeadline(20_000))).map(({ name, uid }) => [name, uid.known ? uid.value : 'unknown']),
      ),
    rows: async () => [...(await kafka.metadata(newDeadline(20_000))).partitions.rows()],
    close: async () => {
      await Promise.allSettled([kafka.close(), coordination?.close()])
      await Promise.allSettled([platform.close()])
    },
  }
}

export const getSandboxLabs = ({ home }: KdrSandbox): string => path.join(home, 'kdr', 'labs')

export const openLabClients = (sandbox: KdrSandbox, name: string): LabClients => {
  const lab = findLab(name, getSandboxLabs(sandbox))
  if (lab === null) throw new Error(`there is no lab ${name}`)
  return connectLabClients(openProcess(lab.stateFile), lab)
}

/** Every file below a folder, its content included. */
export const readAllFiles = (folder: string): readonly { readonly file: string; readonly text: string }[] =>
  readdirSync(folder, { recursive: true, encoding: 'utf8' })
    .map((file) => path.join(folder, file))
    .filter((file) => statSync(file).isFile())
    .map((file) => ({ file, text: readFileSync(file, 'utf8') }))

/** Every partition at full ISR, with a leader. */
export const areAllInSync = (rows: readonly PartitionRow[]): boolean =>
  rows.every(({ isr, replicas, leader }) => isr.length === replicas.length && leader >= 0)

/** Tests may create only topics whose names begin with `__kdr_`. */
export const createTestTopics = async (
  clients: LabClients,
  topics: Readonly<Record<string, { readonly assignments: readonly (readonly number[])[]; readonly minIsr: number }>>,
): Promise<void> => {
  for (const [name, { assignments, minIsr }] of Object.entries(topics)) {
    await clients.kafka.createTopic(
      name,
      assignments,
      { 'min.insync.replicas': String(minIsr) },
      AbortSignal.timeout(30_000),
    )
  }
}

/** Creates `__kdr_orders`: one partition led by each broker, three replicas, min ISR 2. */
export const createOrdersTopic = async (clients: LabClients): Promise<void> => {
  const ids = (await clients.kafka.metadata(newDeadline(20_000))).brokers.map(({ id }) => id).sort((a, b) => a - b)
  const assignments = ids.map((_, first) => [0, 1, 2].map((next) => ids[(first + next) % ids.length] ?? 1))
  await createTestTopics(clients, { __kdr_orders: { assignments, minIsr: 2 } })
}

export interface ProcessLab {
  readonly sandbox: KdrSandbox
  readonly name: string
  readonly clients: LabClients
}

/** Starts a lab in a new sandbox, with the topic of `createOrdersTopic`. */
export const startProcessLab = async (
  name: string,
  kafka: string,
  flags: readonly string[] = [],
): Promise<ProcessLab> => {
  const sandbox = createSandbox()
  // The topics are part of the messy profile.
  const empty = flags.includes('messy') ? [] : ['--empty']
  expectExit(
    await sandbox.kdr(['lab', 'up', '--name', name, '--kafka', kafka, ...empty, ...flags]),
    0,
    `kdr lab up --name ${name}`,
  )
  const clients = openLabClients(sandbox, name)
  await createOrdersTopic(clients)
  return { sandbox, name, clients }
}

/** Starts an empty lab for which `kdr lab up` has no flags. */
export const startCustomLab = async (
  sandbox: KdrSandbox,
  name: string,
  options: Pick<LabUpOptions, 'kafka' | 'controllers' | 'brokerIds' | 'isSingleBroker'>,
): Promise<void> => {
  const folders = {
    home: getSandboxLabs(sandbox),
    cache: KDR_CACHE_FOLDER,
    kafkaHome: process.env['KAFKA_HOME'] ?? null,
  }
  const task = { progress: () => {}, signal: new AbortController().signal }
  await startLab({ name, platform: 'process', ...options, ...folders, ...task })
}

/** Like `startProcessLab` on Kafka 4, with three JVMs instead of six. Use it for tests that stop no node. */
export const startCombinedLab = async (name: string): Promise<ProcessLab> => {
  const sandbox = createSandbox()
  await startCustomLab(sandbox, name, { kafka: '4', controllers: 'combined' })
  const clients = openLabClients(sandbox, name)
  await createOrdersTopic(clients)
  return { sandbox, name, clients }
}

export const stopProcessLab = async (lab: ProcessLab | undefined): Promise<void> => {
  await lab?.clients?.close()
  await lab?.sandbox?.clear()
}

export const findFreePorts = (count: number): Promise<readonly number[]> => {
  const servers = Array.from({ length: count }, () => createServer().listen(0, '127.0.0.1'))
  const readPort = (server: (typeof servers)[number]) =>
    new Promise<number>((resolve) => {
      server.once('listening', () => {
        const address = server.address()
        server.close(() => resolve(typeof address === 'object' ? (address?.port ?? 0) : 0))
      })
    })
  return Promise.all(servers.map(readPort))
}
