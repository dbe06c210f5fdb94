// Plans a lab of local processes, without touching anything: its nodes, their properties and their start commands. A
// lab's profile (versions.ts) defines the brokers. The quorum has three ZooKeeper servers or three separate
// controllers, so that it survives the loss of two brokers. All nodes listen on 127.0.0.1 only.
import { join } from 'node:path'
import type { ProcessNode, ProcessState } from '../adapters/process/state-file.ts'
import { getMyidPath } from '../adapters/process/volumes.ts'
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
  type LabProperties,
  type LabServiceFlags,
  type LabTopology,
  listLabBrokerNumbers,
  listLabPortOffsets,
  renderLabProperties,
} from './properties.ts'
import {
  buildMirrorProperties,
  findMirrorFlow,
  type LabMirrorInput,
  MIRROR_MAIN_CLASSES,
} from './standby/mirror-settings.ts'
import { getToolClasses } from './versions.ts'

export interface ProcessLabInput extends LabTopology {
  readonly name: string
  /** A random id, which marks the lab's processes on their command lines. */
  readonly id: string
  readonly folder: string
  /** Whether there are two Schema Registries, and an application. */
  readonly services: LabServiceFlags
  readonly java: string
  readonly jars: string
  /** The version of these jars. With KAFKA_HOME, it may differ from that of the release. */
  readonly jarsVersion?: string | undefined
  /** The JVM's archive of Kafka's classes; null: there is none. */
  readonly classArchive: string | null
  /** 22 characters of base64url; KRaft only. */
  readonly clusterId: string
  /** The kdr process that sets the lab up. */
  readonly settingUp: ProcessState['settingUp']
  /** Set for both labs of a primary (`a`) and its standby (`b`). `jars` is the folder with MirrorMaker's jars. */
  readonly mirror?: LabMirrorInput & { readonly side: 'a' | 'b'; readonly jars: string }
}

interface PlannedLabNode {
  readonly node: ProcessNode
  /** The node's files, each as its path and its content. */
  readonly files: readonly (readonly [string, string])[]
}

interface LabNodeSpec {
  readonly name: string
  readonly roles: ProcessNode['roles']
  /** null: the node does not listen. */
  readonly port: number | null
  /** The command line, without the properties file at its end. */
  readonly command: readonly string[]
  /** Data directories, as folders below its own. */
  readonly dirs: readonly string[]
  readonly properties: (dirs: readonly string[]) => LabProperties
  /** Whether every start formats blank directories. */
  readonly format?: boolean
}

const planNode = (
  input: ProcessLabInput,
  { name, roles, port, command, dirs, properties, format }: LabNodeSpec,
): PlannedLabNode => {
  const home = join(input.folder, name)
  const file = join(home, 'node.properties')
  const dataDirs = dirs.map((dir) => join(home, dir))
  const listeners = port === null ? [] : [`${LAB_LOOPBACK}:${port}`]
  const node = {
    name,
    roles,
    file,
    home,
    dataDirs,
    listeners,
    argv: [...command, file],
    format: format ? buildFormatArgv(input, file) : null,
  }
  return { node, files: [[file, renderLabProperties(properties(dataDirs))]] }
}

// What a lab runs in addition to Kafka itself: kdr's own replacements for Schema Registry and for an application.

export const formatLabBootstrap = ({ base, profile }: LabTopology, scheme = ''): string =>
  listLabBrokerNumbers(profile)
    .map((number) => `${scheme}${LAB_LOOPBACK}:${getLabPorts(base).broker(number)}`)
    .join(',')

/**
 * Builds the command for one of kdr's own programs, whose code is in dist/lab/`folder`. kdr recognises the process by
 * `marker`, the argument before its properties file.
 */
const buildProgramCommand = ({ id }: ProcessLabInput, folder: string, marker: string): readonly string[] => {
  const main = join(INSTALL_PATHS.programs, folder, 'main.js')
  return [process.execPath, main, `-Dkdr.lab=${id}`, marker]
}

/** Plans a Schema Registry, with Confluent's property names. Its timeout allows for a busy machine. */
const planRegistry = (input: ProcessLabInput, id: number): PlannedLabNode => {
  const port = getLabPorts(input.base).registry(id)
  const properties = () => ({
    listeners: `http://${LAB_LOOPBACK}:${port}`,
    'host.name': LAB_LOOPBACK,
    'kafkastore.bootstrap.servers': formatLabBootstrap(input, 'PLAINTEXT://'),
    'kafkastore.topic.replication.factor': Math.min(3, input.profile.ids.length),
    'kafkastore.topic.min.insync.replicas': Math.min(2, input.profile.ids.length),
    'kafkastore.timeout.ms': 5000,
  })
  const command = buildProgramCommand(input, 'registry', 'schema-registry')
  return planNode(input, {
    name: `schema-registry${id}`,
    roles: ['schema-registry'],
    port,
    command,
    dirs: [],
    properties,
  })
}

/** Plans the sample application, which has a topic and a consumer group of its own. */
const planApplication = (input: ProcessLabInput, name: string): PlannedLabNode => {
  const port = getLabPorts(input.base).application
  const properties = () => ({
    listeners: `http://${LAB_LOOPBACK}:${port}`,
    'bootstrap.servers': formatLabBootstrap(input),
    topic: LAB_APPLICATION_TOPIC,
    'group.id': name,
    'replication.factor': Math.min(3, input.profile.ids.length),
  })
  return planNode(input, {
    name,
    roles: ['service'],
    port,
    command: buildProgramCommand(input, 'application', 'application'),
    dirs: [],
    properties,
  })
}

/** Plans the registries and the application. Registries come first, because applications read their schemas there. */
const planPrograms = (input: ProcessLabInput): readonly PlannedLabNode[] => {
  const registries = input.services.registries ? LAB_REGISTRY_NUMBERS.map((id) => planRegistry(input, id)) : []
  return compact([...registries, input.services.application && planApplication(input, 'app1')])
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
    // Kafka's codecs load native libraries, and Kafka calls sun.misc.Unsafe. Java warns of both unless they are allowed.
    '--enable-native-access=ALL-UNNAMED',
    '--sun-misc-unsafe-memory-access=allow',
    // With native access, Java prints errors about the class archive on standard output, although it uses the archive.
    '-Xlog:cds=off',
    input.classArchive !== null && `-XX:SharedArchiveFile=${input.classArchive}`,
    '-Djava.awt.headless=true',
    `-Dkdr.lab=${input.id}`,
    `-Dkdr.level=${level}`,
    `-Dlog4j.configuration=file:${input.folder}/log4j.properties`,
    `-Dlog4j2.configurationFile=${input.folder}/log4j2.properties`,
    '-cp',
    `${input.jars}/*`,
  ])

const buildServerCommand = (input: ProcessLabInput, heap: string, main: string, level = 'INFO'): readonly string[] => {
  const [java = '', ...options] = buildJvmArgs(input, heap, level)
  return [java, '-Xms48m', '-XX:+ExitOnOutOfMemoryError', ...options, main]
}

const buildFormatArgv = (input: ProcessLabInput, file: string): string[] => {
  const tool = [...buildJvmArgs(input, '96m', 'WARN'), 'kafka.tools.StorageTool']
  return [...tool, 'format', '--cluster-id', input.clusterId, '--config', file]
}

const planZooKeeper = (input: ProcessLabInput, id: number): PlannedLabNode => {
  const command = buildServerCommand(input, '128m', 'org.apache.zookeeper.server.quorum.QuorumPeerMain')
  const properties = ([data = '']: readonly string[]) => buildZooKeeperProperties(input, id, data)
  const port = getLabPorts(input.base).zookeeper(id)
  const { node, files } = planNode(input, {
    name: `zk${id}`,
    roles: ['zookeeper'],
    port,
    command,
    dirs: ['data'],
    properties,
  })
  return { node, files: [...files, [getMyidPath(node), `${id}\n`]] }
}

const planController = (input: ProcessLabInput, id: number): PlannedLabNode => {
  const command = buildServerCommand(input, '128m', 'kafka.Kafka')
  const properties = ([data = '']: readonly string[]) => buildControllerProperties(input, id, data)
  return planNode(input, {
    name: `ctl${id}`,
    roles: ['controller'],
    port: getLabPorts(input.base).controller(id),
    command,
    dirs: ['data'],
    properties,
  })
}

const planBroker = (input: ProcessLabInput, number: number): PlannedLabNode =>
  planNode(input, {
    name: `kafka${number}`,
    roles: input.controllers === 'combined' ? ['broker', 'controller'] : ['broker'],
    port: getLabPorts(input.base).broker(number),
    command: buildServerCommand(input, input.profile.heap ?? '320m', 'kafka.Kafka'),
    dirs: input.profile.logDirs,
    properties: (dirs) => buildBrokerProperties(input, number, dirs),
    // A combined node holds the quorum's log. Like a controller, it is formatted once, never at a start.
    format: input.release.mode === 'kraft' && input.controllers !== 'combined',
  })

/** Plans the MirrorMaker process that writes to this lab, or returns null if the lab has none. */
const planMirror = (input: ProcessLabInput): PlannedLabNode | null => {
  const { mirror, jars } = input
  const flow = mirror && findMirrorFlow(mirror, mirror.side)
  if (!mirror || !flow) return null
  const port = mirror.mirror === 'connect' ? getLabPorts(input.base).connect : null
  // Kafka's jars come first, or the JVM would not use the class archive. At INFO, every client logs all its settings.
  const withMirrorJars = { ...input, jars: `${jars}/*:${mirror.jars}` }
  return planNode(input, {
    name: flow.service,
    roles: [port === null ? 'service' : 'connect'],
    port,
    command: buildServerCommand(withMirrorJars, '448m', MIRROR_MAIN_CLASSES[mirror.mirror], 'WARN'),
    dirs: [],
    properties: () => buildMirrorProperties(mirror, flow, `${LAB_LOOPBACK}:${port}`),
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

/**
 * Renders the script that runs one of Kafka's tools. `zookeeper-shell` takes its server as the first argument, like
 * Kafka's own script.
 */
const renderToolScript = (input: ProcessLabInput, main: string): string =>
  `#!/bin/sh\nexec ${buildJvmArgs(input, '256m', 'WARN').map(quoteArg).join(' ')} ${main} ` +
  `${main.endsWith('ZooKeeperMain') ? '-server ' : ''}"$@"\n`

/** Plans the lab's state file, its other files, and the controllers to format before the first start. */
export const planProcessLab = (input: ProcessLabInput): ProcessLabPlan => {
  const zookeepers = input.release.mode === 'zookeeper' ? LAB_NODE_NUMBERS.map((id) => planZooKeeper(input, id)) : []
  const controllers =
    input.release.mode === 'kraft' && input.controllers === 'own'
      ? LAB_NODE_NUMBERS.map((id) => planController(input, id))
      : []
  const brokers = listLabBrokerNumbers(input.profile).map((number) => planBroker(input, number))
  const all = compact([...zookeepers, ...controllers, ...brokers, ...planPrograms(input), planMirror(input)])
  const nodes = all.map((each) => each.node)

  const tools = join(input.folder, 'bin')
  const toolClasses = getToolClasses({ ...input.release, version: input.jarsVersion ?? input.release.version })
  const voters = input.release.mode === 'kraft' ? nodes.filter(({ roles }) => roles.includes('controller')) : []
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
      ...Object.entries(toolClasses).map(([tool, main]): [string, string] => [
        join(tools, tool),
        renderToolScript(input, main),
      ]),
      ...all.flatMap((each) => each.files),
    ]),
    formats: voters.map(({ name, file }) => ({ node: name, argv: buildFormatArgv(input, file) })),
  }
}
