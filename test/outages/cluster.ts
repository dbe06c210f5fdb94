// The sweep's small clusters of processes. Each begins as a copy of a template: disks that clients have filled once.
import { execFile, execFileSync } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import {
  appendFileSync,
  cpSync,
  existsSync,
  mkdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs'
import { createServer, type Server } from 'node:net'
import path from 'node:path'
import { promisify } from 'node:util'
import { readNodeProcess, startNodeProcess, stopNodeProcess } from '../../src/adapters/process/control.ts'
import { getNodeLogPath } from '../../src/adapters/process/start-script.ts'
import { type ProcessNode, writeProcessState } from '../../src/adapters/process/state-file.ts'
import { pollUntilTrue } from '../../src/adapters/system/clock.ts'
import { onCode } from '../../src/errors.ts'
import { ensureClassArchive, ensureKafkaJars, requireJava } from '../../src/lab/kafka-runtime.ts'
import { planProcessLab } from '../../src/lab/plan.ts'
import { getLabPorts, type LabProperties, renderLabProperties } from '../../src/lab/properties.ts'
import { KAFKA_RELEASES, LAB_PROFILE_SPECS } from '../../src/lab/versions.ts'
import { days, type Millis, minutes, seconds } from '../../src/units.ts'
import { readLogDir } from '../chaos/segments.ts'
import { NO_ABORT } from '../helpers/no-abort.ts'
import { KDR_CACHE_FOLDER } from '../lab/real-lab.ts'
import { createAuthority, issueKeyStore } from './certificates.ts'
import { fillTopics } from './clients.ts'
import { CLUSTER_NAME, openClusters, type PlayedCluster } from './played-cluster.ts'

/** KRaft nodes are both broker and controller. */
export const SHAPES = {
  'kraft-1': { kafka: '4', brokers: 1, zookeepers: 0 },
  'kraft-3': { kafka: '4', brokers: 3, zookeepers: 0 },
  'zk-1': { kafka: '3.5', brokers: 1, zookeepers: 1 },
  'zk-3': { kafka: '3.5', brokers: 3, zookeepers: 1 },
  ensemble: { kafka: '3.5', brokers: 1, zookeepers: 3 },
} as const
export type Shape = keyof typeof SHAPES
export type Listener = 'CLIENT' | 'INTERNAL' | 'CONTROLLER'

/** The metadata of a template has the brokers' addresses, so the ports are fixed. No lab uses them. */
const BASE_PORT = 14_200
const { login: internal, ...LAB_PORTS } = getLabPorts(BASE_PORT)
/** Nothing listens on the `unused` ports, which are for wrong addresses. */
export const PORTS = {
  ...LAB_PORTS,
  internal,
  metrics: BASE_PORT + 4,
  jmx: BASE_PORT + 5,
  unused: (number: number) => BASE_PORT + 5 + number,
}
const CLUSTER_ID = 'c3dlZXAtb2Ytb3V0YWdlcw'
const STARTED_PATTERN = /Kafka Server started|KafkaServer id=\d+\] started|binding to port/

export interface SweepCluster extends PlayedCluster {
  readonly nodes: readonly ProcessNode[]
  readonly brokers: readonly ProcessNode[]
  /** They run once the nodes have stopped, and release what a change has taken, such as a port or a mount. */
  readonly cleanups: (() => unknown)[]
}

export const toAddress = (port: number): string => `127.0.0.1:${port}`

export const occupyPort = async (port: number): Promise<Server> => {
  const server = createServer((socket) => socket.destroy()).listen(port, '127.0.0.1')
  await once(server, 'listening')
  return server
}

/** Keeps a second sweep off the ports. Close it at the end. */
export const claimSweepPorts = (): Promise<Server> => occupyPort(BASE_PORT)

/** The shell lines that run before a node's JVM starts. They may set `OPTIONS`. */
export const getEnvironmentFile = ({ home }: ProcessNode): string => path.join(home, 'environment')

/** Without these two capabilities, the modes of files also apply to root. */
const renderJavaScript = (node: ProcessNode, java: string): string => {
  const prefix = process.getuid?.() === 0 ? 'setpriv --bounding-set=-dac_override,-dac_read_search ' : ''
  // Of two equal options, the later one counts. The main class and the file stay at the end.
  return `#!/bin/bash\n. '${getEnvironmentFile(node)}'\nexec ${prefix}'${java}' "\${@:1:$#-2}" $OPTIONS "\${@: -2}"\n`
}

const buildBrokerSettings = (shape: Shape, number: number, home: string, tls: Listener | undefined): LabProperties => {
  const { zookeepers } = SHAPES[shape]
  const advertised = `CLIENT://${toAddress(PORTS.broker(number))},INTERNAL://${toAddress(PORTS.internal(number))}`
  return {
    listeners: zookeepers > 0 ? advertised : `${advertised},CONTROLLER://${toAddress(PORTS.controller(number))}`,
    'advertised.listeners': advertised,
    'inter.broker.listener.name': 'INTERNAL',
    'listener.security.protocol.map': ['CLIENT', 'INTERNAL', 'CONTROLLER']
      .map((name) => `${name}:${name === tls ? 'SSL' : 'PLAINTEXT'}`)
      .join(),
    'offsets.topic.num.partitions': 3,
    'transaction.state.log.num.partitions': 3,
    'replica.lag.time.max.ms': 10_000,
    // Kafka's default, which a lab lowers.
    'num.io.threads': 8,
    // These only shorten the wait for retention and compaction.
    'log.retention.check.interval.ms': 1000,
    'log.initial.task.delay.ms': 1000,
    'log.cleaner.backoff.ms': 1000,
    ...(zookeepers === 1 && { 'zookeeper.connect': toAddress(PORTS.zookeeper(1)) }),
    ...(zookeepers === 0 && { 'controller.quorum.fetch.timeout.ms': 5000 }),
    ...(tls && {
      'ssl.keystore.type': 'PEM',
      'ssl.keystore.location': path.join(home, 'keystore.pem'),
      'ssl.truststore.type': 'PEM',
      'ssl.truststore.location': path.join(home, 'truststore.pem'),
    }),
  }
}

/** Sets properties in a node's file, and leaves no second line with the same key. */
export const setProperties = ({ file }: ProcessNode, properties: LabProperties): void => {
  const others = readFileSync(file, 'utf8')
    .split('\n')
    .filter((line) => line !== '' && !((line.split('=')[0] ?? '') in properties))
  writeFileSync(file, `${others.join('\n')}\n${renderLabProperties(properties)}`)
}

const planCluster = async (shape: Shape, folder: string) => {
  const { kafka, brokers } = SHAPES[shape]
  const [release, java, task] = [KAFKA_RELEASES[kafka], await requireJava(), { progress: () => {}, signal: NO_ABORT }]
  const jars = await ensureKafkaJars(release, KDR_CACHE_FOLDER, null, task)
  const plan = planProcessLab({
    ...{ name: CLUSTER_NAME, id: randomUUID(), clusterId: CLUSTER_ID, folder, base: BASE_PORT, release, java, jars },
    classArchive: await ensureClassArchive({ release, java, jars }, KDR_CACHE_FOLDER, task),
    controllers: release.mode === 'kraft' ? 'combined' : 'own',
    profile: { ...LAB_PROFILE_SPECS.tidy, ids: [1, 2, 3].slice(0, brokers), replicas: brokers },
    services: {},
    settingUp: null,
  })
  return { ...plan, java }
}

/** Writes the files of a cluster with empty disks. `written` are the records that its disks will have from the start. */
const writeCluster = async (shape: Shape, folder: string, written: string[], tls?: Listener) => {
  const { state, files, formats, java } = await planCluster(shape, folder)
  const isStandalone = SHAPES[shape].zookeepers === 1
  const isLeftOut = (file: string) => isStandalone && /\/zk[23]\/|\/myid$/.test(file.slice(folder.length))
  for (const [file, text] of files) {
    if (isLeftOut(file)) continue
    mkdirSync(path.dirname(file), { recursive: true })
    writeFileSync(file, isStandalone ? text.replaceAll(/^server\.\d=.*\n/gm, '') : text, {
      mode: file.startsWith(state.tools) ? 0o755 : 0o644,
    })
  }

  const nodes = state.nodes
    .filter(({ file }) => !isLeftOut(file))
    .map((node) => ({ ...node, argv: [path.join(node.home, 'java'), ...node.argv.slice(1)] }))
  const brokers = nodes.filter(({ roles }) => roles.includes('broker'))
  const authority = tls && createAuthority(folder)
  for (const node of nodes) {
    writeFileSync(path.join(node.home, 'java'), renderJavaScript(node, java), { mode: 0o755 })
    writeFileSync(getEnvironmentFile(node), '')
    const number = brokers.indexOf(node) + 1
    setProperties(node, number === 0 ? { preAllocSize: 64 } : buildBrokerSettings(shape, number, node.home, tls))
    if (number === 0 || !authority) continue
    writeFileSync(path.join(node.home, 'keystore.pem'), issueKeyStore(folder))
    writeFileSync(path.join(node.home, 'truststore.pem'), readFileSync(authority))
  }

  const [stateFile, kdrConfig] = [path.join(folder, 'lab.json'), path.join(folder, 'kdr.yaml')]
  writeProcessState(stateFile, { ...state, nodes })
  const ca = tls === 'CLIENT' && authority
  const settings = {
    platform: { process: { state: stateFile } },
    stability: { interval: '1s' },
    thresholds: { roundTripP99: '30s' },
    ...(ca && { kafka: { tls: { ca } } }),
  }
  writeFileSync(kdrConfig, JSON.stringify({ default: CLUSTER_NAME, clusters: { [CLUSTER_NAME]: settings } }))
  const connection = {
    'bootstrap.servers': brokers.flatMap(({ listeners }) => listeners).join(),
    ...(ca && { 'security.protocol': 'SSL', 'ssl.ca.location': ca }),
  }
  const cluster: SweepCluster = {
    ...{ folder, nodes, brokers, connection, kdrConfig, cleanups: [] },
    ...{ environment: {}, clientLauncher: [], healsByItself: false },
    start: (timeout) => startNodes(nodes, timeout),
    waitForStarts: (timeout) => waitForStarts(nodes, timeout),
    readState: async () => {
      const stopped = await listStoppedNodes(nodes)
      const down = brokers.filter((node) => stopped.includes(node)).length
      return { down: stopped.map(({ name }) => name), brokers: { down, total: brokers.length }, dangers: [] }
    },
    readDisks: () =>
      brokers.flatMap(({ dataDirs: [disk = ''] }, at) => (existsSync(disk) ? readLogDir(at + 1, disk) : [])),
    takeAcknowledged: () => written.splice(0),
    // A tool that kdr only names gets the folder of the tools and the address of the brokers.
    toShellLine: (line) => {
      if (line.startsWith('kubectl ')) return null
      const address = line.includes('--bootstrap-') ? '' : ` --bootstrap-server ${connection['bootstrap.servers']}`
      return line.replace(/^kafka-\S+/, `${path.join(folder, 'bin')}/$&${address}`)
    },
    saveLogs: (out) => {
      for (const { name, home } of nodes)
        cpSync(home, path.join(out, name), {
          recursive: true,
          filter: (file) => file === home || file.endsWith('.log'),
        })
    },
    remove: () => removeCluster(cluster),
  }
  openClusters.add(cluster)
  return { cluster, formats }
}

const listStoppedNodes = async (nodes: readonly ProcessNode[]): Promise<readonly ProcessNode[]> => {
  const processes = await Promise.all(nodes.map(readNodeProcess))
  return nodes.filter((_, at) => processes[at] === null)
}

/** Waits until each node has started or ended. A changed node may do neither. */
const waitForStarts = (nodes: readonly ProcessNode[], timeout: Millis): Promise<boolean> => {
  const hasStarted = (node: ProcessNode) => STARTED_PATTERN.test(readFileSync(getNodeLogPath(node, false), 'utf8'))
  const haveSettled = async () => {
    const starting = nodes.filter((node) => !hasStarted(node))
    return (await listStoppedNodes(starting)).length === starting.length
  }
  return pollUntilTrue(haveSettled, { every: 500, timeout })
}

export const startNodes = async (nodes: readonly ProcessNode[], timeout: Millis): Promise<void> => {
  const start = (node: ProcessNode) =>
    startNodeProcess(node, { name: node.name, uid: null }, NO_ABORT).catch(onCode(null, 'start-failed'))
  await Promise.all(nodes.map(start))
  await waitForStarts(nodes, timeout)
}

/** A node that has not ended after `grace` is killed. */
export const stopNodes = async (nodes: readonly ProcessNode[], grace: Millis): Promise<void> => {
  const stop = async (node: ProcessNode) => {
    const uid = (await readNodeProcess(node))?.uid ?? null
    await stopNodeProcess(node, { name: node.name, uid }, grace, NO_ABORT).catch(onCode(null, 'member-changed'))
  }
  await Promise.all(nodes.map(stop))
}

export const restartIfRunning = async (node: ProcessNode): Promise<boolean> => {
  if ((await readNodeProcess(node)) === null) return false
  await stopNodes([node], seconds(30))
  await startNodes([node], seconds(60))
  return true
}

const removeCluster = async (cluster: SweepCluster): Promise<void> => {
  const { nodes, cleanups, folder } = cluster
  while ((await listStoppedNodes(nodes)).length < nodes.length) await stopNodes(nodes, 0)
  for (const cleanUp of cleanups.splice(0)) await cleanUp()
  execFileSync('chmod', ['-R', 'u+rwX', folder])
  rmSync(folder, { recursive: true, force: true })
  openClusters.delete(cluster)
}

export const getDisk = ({ home }: ProcessNode): string => path.join(home, 'data')

/** kafka1 stops first and cleanly, as for the maintenance in which a change is made. */
const buildTemplate = async (shape: Shape, folder: string, template: string): Promise<void> => {
  const { cluster, formats } = await writeCluster(shape, folder, [])
  const { nodes, brokers } = cluster
  const draft = `${template}.draft`
  try {
    await Promise.all(formats.map(({ argv: [program = '', ...args] }) => promisify(execFile)(program, args)))
    // So that the disks have a snapshot of the metadata.
    for (const { file } of brokers) appendFileSync(file, 'metadata.log.max.record.bytes.between.snapshots=2048\n')
    await startNodes(nodes, minutes(5))
    const acknowledged = await fillTopics(cluster, 2)
    await stopNodes(brokers.slice(0, 1), minutes(1))
    await stopNodes(brokers, seconds(20))
    await stopNodes(nodes, seconds(20))

    rmSync(draft, { recursive: true, force: true })
    mkdirSync(draft, { recursive: true })
    for (const node of nodes) execFileSync('cp', ['-a', getDisk(node), path.join(draft, node.name)])
    writeFileSync(path.join(draft, 'acknowledged.json'), JSON.stringify(acknowledged))
    renameSync(draft, template)
  } finally {
    await removeCluster(cluster)
  }
}

/** Returns a stopped cluster with filled disks. */
export const copyCluster = async (shape: Shape, folder: string, tls?: Listener): Promise<SweepCluster> => {
  const template = path.join(KDR_CACHE_FOLDER, 'outages', `${shape}-${KAFKA_RELEASES[SHAPES[shape].kafka].version}`)
  // The retention would delete the records of an old template.
  if (existsSync(template) && Date.now() - statSync(template).mtimeMs > days(5)) rmSync(template, { recursive: true })
  if (!existsSync(template)) await buildTemplate(shape, folder, template)
  const written: string[] = JSON.parse(readFileSync(path.join(template, 'acknowledged.json'), 'utf8'))
  const { cluster } = await writeCluster(shape, folder, written, tls)
  for (const node of cluster.nodes) execFileSync('cp', ['-aT', path.join(template, node.name), getDisk(node)])
  return cluster
}
