// Plans a lab of processes: its nodes, their properties and their start commands. Pure. Its profile defines the
// brokers. With three ZooKeeper servers, or three separate controllers, the quorum survives the loss of two brokers.
// All nodes listen on 127.0.0.1 only.
import { join } from 'node:path'
import type { ProcessNode, ProcessState } from '../adapters/process/state-file.ts'
import { compact } from '../collections.ts'
import { LAB_APPLICATION_TOPIC } from '../model/lab.ts'
import { INSTALL_PATHS } from './installed.ts'
import {
  buildBrokerProperties,
  buildControllerProperties,
  buildZooKeeperProperties,
  getLabPorts,
  LAB_LOOPBACK,
  LAB_NODE_NUMBERS,
  LAB_REGISTRY_NUMBERS,
  type LabControllerMode,
  type LabProperties,
  type LabServiceFlags,
  type LabTopology,
  listLabBrokerNumbers,
  listLabPortOffsets,
  renderLabProperties,
} from './properties.ts'
import { getToolClasses, type KafkaRelease, type LabProfileSpec } from './versions.ts'

interface ProcessLabInput {
  readonly name: string
  readonly id: string
  readonly folder: string
  readonly release: KafkaRelease
  readonly controllers: LabControllerMode
  readonly profile: LabProfileSpec
  /** Whether there are two Schema Registries, and an application. */
  readonly services: LabServiceFlags
  readonly java: string
  readonly jars: string
  /** The JVM's archive of Kafka's classes; null: there is none. */
  readonly classArchive: string | null
  readonly base: number
  /** 22 characters of base64url; KRaft only. */
  readonly clusterId: string
  readonly settingUp: ProcessState['settingUp']
}

interface PlannedLabNode {
  readonly node: ProcessNode
  readonly files: readonly (readonly [string, string])[]
}

// What a lab runs in addition to Kafka itself: kdr's own replacements for Schema Registry and for an application.

/** With Confluent's property names. The timeout allows for a busy machine. */
const buildRegistryProperties = ({ base, profile }: LabTopology, id: number): LabProperties => ({
  listeners: `http://${LAB_LOOPBACK}:${getLabPorts(base).registry(id)}`,
  'host.name': LAB_LOOPBACK,
  'kafkastore.bootstrap.servers': listLabBrokerNumbers(profile)
    .map((each) => `PLAINTEXT://${LAB_LOOPBACK}:${getLabPorts(base).broker(each)}`)
    .join(','),
  'kafkastore.topic.replication.factor': 3,
  'kafkastore.topic.min.insync.replicas': 2,
  'kafkastore.timeout.ms': 5000,
})

/** The application has a topic and a consumer group of its own. */
const buildAppProperties = ({ base, profile }: LabTopology, name: string): LabProperties => ({
  listeners: `http://${LAB_LOOPBACK}:${getLabPorts(base).application}`,
  'bootstrap.servers': listLabBrokerNumbers(profile)
    .map((each) => `${LAB_LOOPBACK}:${getLabPorts(base).broker(each)}`)
    .join(','),
  topic: LAB_APPLICATION_TOPIC,
  'group.id': name,
  'replication.factor': 3,
})

interface LabProgram {
  readonly name: string
  readonly role: 'schema-registry' | 'service'
  /** Its folder in dist/lab, and the argument before its properties file, by which kdr finds its process. */
  readonly main: readonly [folder: string, word: string]
  readonly port: number
  readonly properties: LabProperties
}

const planProgram = (input: ProcessLabInput, { name, role, main: [folder, marker], port, properties }: LabProgram): PlannedLabNode => {
  const home = join(input.folder, name)
  const file = join(home, 'node.properties')
  const node: ProcessNode = {
    name,
    roles: [role],
    file,
    home,
    dataDirs: [],
    listeners: [`${LAB_LOOPBACK}:${port}`],
    argv: [process.execPath, join(INSTALL_PATHS.programs, folder, 'main.js'), `-Dkdr.lab=${input.id}`, marker, file],
    format: null,
  }
  return { node, files: [[file, renderLabProperties(properties)]] }
}

const planRegistry = (input: ProcessLabInput, id: number): PlannedLabNode => {
  const properties = buildRegistryProperties(input, id)
  const port = getLabPorts(input.base).registry(id)
  return planProgram(input, { name: `schema-registry${id}`, role: 'schema-registry', main: ['registry', 'schema-registry'], port, properties })
}

const planApplication = (input: ProcessLabInput, name: string): PlannedLabNode => {
  const properties = buildAppProperties(input, name)
  return planProgram(input, { name, role: 'service', main: ['application', 'application'], port: getLabPorts(input.base).application, properties })
}

/** Registries first, because applications read their schemas there. */
const planPrograms = (input: ProcessLabInput): readonly PlannedLabNode[] => {
  const { registries, application: hasApplication } = input.services
  return [...(registries ? LAB_REGISTRY_NUMBERS.map((id) => planRegistry(input, id)) : []), ...(hasApplication ? [planApplication(input, 'app1')] : [])]
}

export interface ProcessLabPlan {
  readonly state: ProcessState
  /** File contents by absolute path. */
  readonly files: ReadonlyMap<string, string>
  /** Commands to run once before the first start: a controller must never be formatted again (apache/kafka#12597). */
  readonly formats: readonly { readonly node: string; readonly argv: readonly string[] }[]
}

/** Options of every JVM of a lab. `-Dkdr.lab` marks the lab's processes in the process table. */
const buildJvmArgs = (input: ProcessLabInput, heap: string, level: string): readonly string[] =>
  compact([
    input.java,
    `-Xmx${heap}`,
    '-XX:+UseSerialGC',
    '-XX:TieredStopAtLevel=1',
    input.classArchive !== null && `-XX:SharedArchiveFile=${input.classArchive}`,
    '-Djava.awt.headless=true',
    `-Dkdr.lab=${input.id}`,
    `-Dkdr.level=${level}`,
    `-Dlog4j.configuration=file:${input.folder}/log4j.properties`,
    `-Dlog4j2.configurationFile=${input.folder}/log4j2.properties`,
    '-cp',
    `${input.jars}/*`,
  ])

const buildServerArgv = (input: ProcessLabInput, heap: string, main: string, file: string): string[] => {
  const [java = '', ...options] = buildJvmArgs(input, heap, 'INFO')
  return [java, '-Xms48m', '-XX:+ExitOnOutOfMemoryError', ...options, main, file]
}

const buildFormatArgv = (input: ProcessLabInput, file: string): string[] => [
  ...buildJvmArgs(input, '96m', 'WARN'),
  'kafka.tools.StorageTool',
  'format',
  '--cluster-id',
  input.clusterId,
  '--config',
  file,
]

const planJavaNode = (
  input: ProcessLabInput,
  name: string,
  spec: {
    roles: ProcessNode['roles']
    main: string
    heap: string
    port: number
    format: boolean
    dirs?: readonly string[]
    properties: (dirs: readonly string[]) => LabProperties
  },
): PlannedLabNode => {
  const home = join(input.folder, name)
  const file = join(home, 'node.properties')
  const dataDirs = (spec.dirs ?? ['data']).map((name) => join(home, name))
  const node: ProcessNode = {
    name,
    roles: spec.roles,
    file,
    home,
    dataDirs,
    listeners: [`${LAB_LOOPBACK}:${spec.port}`],
    argv: buildServerArgv(input, spec.heap, spec.main, file),
    format: spec.format ? buildFormatArgv(input, file) : null,
  }
  return { node, files: [[file, renderLabProperties(spec.properties(dataDirs))]] }
}

const planZooKeeper = (input: ProcessLabInput, id: number): PlannedLabNode => {
  const main = 'org.apache.zookeeper.server.quorum.QuorumPeerMain'
  const properties = ([data = '']: readonly string[]) => buildZooKeeperProperties(input, id, data)
  const made = planJavaNode(input, `zk${id}`, {
    roles: ['zookeeper'],
    main,
    heap: '128m',
    port: getLabPorts(input.base).zookeeper(id),
    format: false,
    properties,
  })
  return { ...made, files: [...made.files, [join(made.node.dataDirs[0] ?? '', 'myid'), `${id}\n`]] }
}

const planController = (input: ProcessLabInput, id: number): PlannedLabNode => {
  const properties = ([data = '']: readonly string[]) => buildControllerProperties(input, id, data)
  return planJavaNode(input, `ctl${id}`, {
    roles: ['controller'],
    main: 'kafka.Kafka',
    heap: '128m',
    port: getLabPorts(input.base).controller(id),
    format: false,
    properties,
  })
}

const planBroker = (input: ProcessLabInput, number: number): PlannedLabNode => {
  const combined = input.controllers === 'combined'
  const properties = (dirs: readonly string[]) => buildBrokerProperties(input, number, dirs)
  // A combined node holds the quorum's log. Like a controller, it is formatted once, never at a start.
  const format = input.release.mode === 'kraft' && !combined
  const roles: ProcessNode['roles'] = combined ? ['broker', 'controller'] : ['broker']
  return planJavaNode(input, `kafka${number}`, {
    roles,
    main: 'kafka.Kafka',
    heap: '320m',
    port: getLabPorts(input.base).broker(number),
    format,
    dirs: input.profile.logDirs,
    properties,
  })
}

const LOG4J_CONFIG = `log4j.rootLogger=\${kdr.level}, out
log4j.appender.out=org.apache.log4j.ConsoleAppender
log4j.appender.out.target=System.err
log4j.appender.out.layout=org.apache.log4j.PatternLayout
log4j.appender.out.layout.ConversionPattern=[%d] %p %m (%c)%n
`

const LOG4J2_CONFIG = `status = error
appender.out.type = Console
appender.out.name = out
appender.out.target = SYSTEM_ERR
appender.out.layout.type = PatternLayout
appender.out.layout.pattern = [%d] %p %m (%c)%n
rootLogger.level = \${sys:kdr.level:-warn}
rootLogger.appenderRef.out.ref = out
`

const quoteArg = (each: string): string => `'${each.replaceAll("'", `'\\''`)}'`

/** Kafka's tools as scripts. `zookeeper-shell` takes its server as the first argument, like Kafka's own script. */
const renderToolScript = (input: ProcessLabInput, main: string): string =>
  `#!/bin/sh\nexec ${buildJvmArgs(input, '256m', 'WARN').map(quoteArg).join(' ')} ${main} ${main.endsWith('ZooKeeperMain') ? '-server ' : ''}"$@"\n`

/** The lab's state file, its other files, and what to format before the first start. */
export const planProcessLab = (input: ProcessLabInput): ProcessLabPlan => {
  const hasOwnControllers = input.controllers === 'own'
  const quorumNodes =
    input.release.mode === 'zookeeper'
      ? LAB_NODE_NUMBERS.map((id) => planZooKeeper(input, id))
      : hasOwnControllers
        ? LAB_NODE_NUMBERS.map((id) => planController(input, id))
        : []
  const brokers = listLabBrokerNumbers(input.profile).map((number) => planBroker(input, number))
  const all = [...quorumNodes, ...brokers, ...planPrograms(input)]
  const nodes = all.map((each) => each.node)
  const tools = join(input.folder, 'bin')
  const formattedOnce = input.release.mode === 'zookeeper' ? [] : hasOwnControllers ? quorumNodes : brokers
  return {
    state: {
      schema: 'kdr/process/1',
      cluster: input.name,
      id: input.id,
      kafka: input.release.version,
      mode: input.release.mode,
      ports: listLabPortOffsets(input, input.services).map((offset) => input.base + offset),
      tools,
      disks: 'folders',
      settingUp: input.settingUp,
      nodes,
    },
    files: new Map([
      [join(input.folder, 'log4j.properties'), LOG4J_CONFIG],
      [join(input.folder, 'log4j2.properties'), LOG4J2_CONFIG],
      ...Object.entries(getToolClasses(input.release)).map(([tool, main]): [string, string] => [join(tools, tool), renderToolScript(input, main)]),
      ...all.flatMap((each) => each.files),
    ]),
    formats: formattedOnce.map(({ node }) => ({ node: node.name, argv: buildFormatArgv(input, node.file) })),
  }
}
