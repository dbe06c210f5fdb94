// The kinds of change that the sweep makes to a working cluster, and how each is undone.
import { execFile } from 'node:child_process'
import { chmodSync, readdirSync, readFileSync, renameSync, rmSync, statSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { promisify } from 'node:util'
import { readNodeProcess } from '../../src/adapters/process/control.ts'
import type { ProcessNode } from '../../src/adapters/process/state-file.ts'
import { type CertificateTerms, issueKeyStore } from './certificates.ts'
import { runClients } from './clients.ts'
import {
  getEnvironmentFile,
  type Listener,
  occupyPort,
  restartIfRunning,
  type Shape,
  type SweepCluster,
  setProperties,
} from './cluster.ts'
import type { PlayedChange, PlayedCluster } from './played-cluster.ts'

export interface Change extends PlayedChange<SweepCluster> {
  readonly shape: Shape
  /** The listener that has TLS, also before the change. */
  readonly tls?: Listener
}

export const findNode = ({ nodes }: SweepCluster, name: string): ProcessNode => {
  const node = nodes.find((each) => each.name === name)
  if (node === undefined) throw new Error(`the cluster has no node ${name}`)
  return node
}

/** Returns a function that gives the file its present content again. */
const rememberFile = (file: string): (() => void) => {
  const content = readFileSync(file)
  return () => writeFileSync(file, content)
}

/** `HOME` in the value is the node's folder. */
export const nodeSetting = (shape: Shape, key: string, value: string | number, node = 'kafka1'): Change => ({
  title: `${node} has ${key}=${value}`,
  shape,
  make: (cluster) => {
    const target = findNode(cluster, node)
    const undo = rememberFile(target.file)
    setProperties(target, { [key]: String(value).replace('HOME', target.home) })
    return { names: [key], undo, restart: () => restartIfRunning(target) }
  },
})

/** `line` is run by the shell that starts the JVM. */
export const nodeEnvironment = (shape: Shape, line: string, names: readonly string[], node = 'kafka1'): Change => ({
  title: `${node} starts after ${line}`,
  shape,
  make: (cluster) => {
    const configuredNode = findNode(cluster, node)
    const file = getEnvironmentFile(configuredNode)
    const undo = rememberFile(file)
    writeFileSync(file, `${line}\n`)
    return { names, undo, restart: () => restartIfRunning(configuredNode) }
  },
})

const liveSetting =
  (kind: 'topic' | 'broker') =>
  (shape: Shape, name: string, key: string, value: string | number): Change => ({
    title: `${kind} ${name} gets ${key}=${value}`,
    shape,
    isLive: true,
    make: async (cluster) => {
      const configure = async (to: string | null) => {
        const { failed } = await runClients(cluster, { action: 'configure', setting: [kind, name, key, to] })
        if (failed.length > 0) throw new Error(failed.join())
      }
      await configure(String(value))
      return { names: [key], undo: () => configure(null) }
    },
  })
export const topicSetting = liveSetting('topic')
export const brokerSetting = liveSetting('broker')

/** A quota for all client ids. */
export const defaultQuota = (shape: Shape, key: string, value: number): Change => ({
  title: `all clients get the quota ${key}=${value}`,
  shape,
  isLive: true,
  make: async ({ folder, brokers }) => {
    const target = ['--bootstrap-server', String(brokers[0]?.listeners[0]), '--entity-type', 'clients']
    const alter = (...args: readonly string[]) =>
      promisify(execFile)(path.join(folder, 'bin/kafka-configs'), [...target, '--entity-default', '--alter', ...args])
    await alter('--add-config', `${key}=${value}`)
    return { names: [key], undo: () => alter('--delete-config', key) }
  },
})

/** The topic has month-old records, which only its compaction keeps. */
export const keylessRecords = (shape: Shape): Change => ({
  title: 'a compacted topic gets records without a key',
  shape,
  isLive: true,
  make: async (cluster) => {
    const run = async (action: 'fill-customers' | 'forget-keys') => (await runClients(cluster, { action })).failed
    const failed = await run('fill-customers')
    if (failed.length > 0) throw new Error(failed.join())
    return { names: ['without a key'], runWrongClient: () => run('forget-keys'), undo: () => {} }
  },
})

/** There is nothing to undo: kdr has to bring the node back. */
export const signalledNode = (shape: Shape, node: string, signal: 'SIGKILL' | 'SIGSTOP'): Change => ({
  title: `${node} is ${signal === 'SIGKILL' ? 'dead' : 'frozen'}`,
  shape,
  isLive: true,
  make: async (cluster) => {
    const running = await readNodeProcess(findNode(cluster, node))
    if (running === null) throw new Error(`${node} does not run`)
    process.kill(running.pid, signal)
    return { names: [], undo: () => {} }
  },
})

const rewrite = (edit: (content: Buffer) => Buffer | string) => (file: string) => {
  const undo = rememberFile(file)
  writeFileSync(file, edit(readFileSync(file)))
  return undo
}

const setMode = (mode: number) => (file: string) => {
  const before = statSync(file).mode
  chmodSync(file, mode)
  return () => chmodSync(file, before)
}

const invertBytes = (content: Buffer, start: number, end: number): Buffer =>
  Buffer.from(content.map((byte, at) => (at >= start && at < end ? 255 - byte : byte)))

/** Each returns the function that undoes it. */
export const DAMAGES = {
  missing: (file: string, { folder }: PlayedCluster) => {
    const aside = path.join(folder, '.aside')
    renameSync(file, aside)
    return () => {
      rmSync(file, { recursive: true, force: true })
      renameSync(aside, file)
    }
  },
  empty: rewrite(() => ''),
  'full of zeros': rewrite(({ length }) => Buffer.alloc(length)),
  'cut in half': rewrite((content) => content.subarray(0, content.length / 2)),
  'damaged in the middle': rewrite((content) => invertBytes(content, content.length / 2, content.length / 2 + 8)),
  // These bytes are the checksum of a segment's first batch.
  'damaged at its start': rewrite((content) => invertBytes(content, 17, 21)),
  'of another cluster': rewrite((content) =>
    String(content).replace(/(cluster\.id=|topic_id: ).*/, '$1b3RoZXItY2x1c3Rlci1pZA'),
  ),
  unreadable: setMode(0),
  'read-only': setMode(0o555),
}

/** A `*` in the last part of the path selects the last file that matches. */
const resolveFile = (pattern: string): string => {
  const [start = '', end] = path.basename(pattern).split('*')
  if (end === undefined) return pattern
  const names = readdirSync(path.dirname(pattern)).filter((name) => name.startsWith(start) && name.endsWith(end))
  if (names.length === 0) throw new Error(`no file matches ${pattern}`)
  return path.join(path.dirname(pattern), String(names.sort().at(-1)))
}

/** `file` is below the node's folder. A file of a partition is also named by that partition. */
export const damagedFile = (shape: Shape, file: string, damage: keyof typeof DAMAGES, node = 'kafka1'): Change => ({
  title: `${file} of ${node} is ${damage}`,
  shape,
  make: (cluster) => {
    const target = resolveFile(path.join(findNode(cluster, node).home, file))
    const name = path.basename(target)
    // Many folders have these names.
    const isCommon = /^(data|0+\.\w+)$/.test(name) || statSync(target).isDirectory()
    return { names: [isCommon ? target.split('/').slice(-2).join('/') : name], undo: DAMAGES[damage](target, cluster) }
  },
})

export const withTls = (tls: Listener, change: Change): Change => ({
  ...change,
  title: `${change.title}, with TLS on ${tls}`,
  tls,
})

const CERTIFICATE_FAULTS = {
  'has expired': { validity: '-startdate 200101000000Z -enddate 210101000000Z' },
  'is not valid yet': { validity: '-startdate 480101000000Z -enddate 490101000000Z' },
  'is for another host': { altName: 'DNS:other.invalid' },
} satisfies Record<string, CertificateTerms>

export const wrongCertificate = (shape: Shape, tls: Listener, fault: keyof typeof CERTIFICATE_FAULTS): Change =>
  withTls(tls, {
    title: `the certificate of kafka1 ${fault}`,
    shape,
    make: (cluster) => {
      const replace = rewrite(() => issueKeyStore(cluster.folder, CERTIFICATE_FAULTS[fault]))
      const undo = replace(path.join(findNode(cluster, 'kafka1').home, 'keystore.pem'))
      return { names: ['keystore.pem', 'certificate'], undo }
    },
  })

/** `before` is a line for the node's environment that makes it use the port. */
export const takenPort = (shape: Shape, use: string, port: number, node = 'kafka1', before = ''): Change => ({
  title: `the ${use} port of ${node} is taken`,
  shape,
  make: async (cluster) => {
    writeFileSync(getEnvironmentFile(findNode(cluster, node)), before)
    const server = await occupyPort(port)
    cluster.cleanups.push(() => server.close())
    // An address alone also appears in every failed connection.
    const names = [new RegExp(`${port}.{0,200}(in use|taken|blocks)|(in use|taken|bind).{0,80}${port}`)]
    return { names, undo: () => server.close() }
  },
})
