// Reads the settings of a server from its properties file, its command line or its log. All platforms judge settings in
// one form: as the variables that the images of Kafka, ZooKeeper and Schema Registry have for the same keys.
import { posix } from 'node:path'
import { compact } from '../../collections.ts'
import { parseJavaProperties, parsePropertyLine, parseServerProperties } from '../../model/formats/java-properties.ts'
import { unfoldLogLine } from '../../model/formats/log-lines.ts'
import { KAFKA_SETTING_KEYS } from '../../model/node.ts'
import { detectNodeRoles, hasKafkaRole, type NodeEnvironment } from './environment.ts'
import { UNKNOWN_TEXT } from './start-command.ts'

type Properties = ReadonlyMap<string, string>

const getOverrideText = (arg: string, nextArg: string | undefined): string => {
  if (arg === '--override') return nextArg ?? ''
  return arg.startsWith('--override=') ? arg.slice('--override='.length) : ''
}

/** Returns the pairs of all `--override key=value` arguments. In Kafka, they win over the properties file. */
export const parseOverrides = (args: readonly string[]): readonly (readonly [string, string])[] =>
  args.flatMap((arg, at) => {
    const text = getOverrideText(arg, args[at + 1])
    const equals = text.indexOf('=')
    return equals < 0 ? [] : [[text.slice(0, equals), text.slice(equals + 1)] as const]
  })

const ZOOKEEPER_VARIABLES: Readonly<Record<string, string>> = {
  dataDir: 'ZOO_DATA_DIR',
  dataLogDir: 'ZOO_DATA_LOG_DIR',
  clientPort: 'ZOOKEEPER_CLIENT_PORT',
  dynamicConfigFile: 'ZOO_DYNAMICCONFIGFILE',
}

const getVariablePrefix = (properties: Properties): string => {
  if ([...properties.keys()].some((key) => key.startsWith('kafkastore.'))) return 'SCHEMA_REGISTRY'
  return properties.has('config.storage.topic') ? 'CONNECT' : 'KAFKA'
}

/** Converts properties to the variables that the images have for them, and adds Kafka's defaults. */
export const toImageVariables = (properties: Properties): NodeEnvironment => {
  if (properties.has('dataDir'))
    return new Map(
      [...properties].flatMap(([key, value]) =>
        ZOOKEEPER_VARIABLES[key] === undefined ? [] : [[ZOOKEEPER_VARIABLES[key], value]],
      ),
    )

  const prefix = getVariablePrefix(properties)
  const variables = new Map(
    [...properties].map(([key, value]) => [`${prefix}_${key.toUpperCase().replaceAll('.', '_')}`, value]),
  )
  if (prefix !== 'KAFKA' || !hasKafkaRole(detectNodeRoles(variables))) return variables

  // These are Kafka's defaults for the log directory and the listener. The file's own values override them.
  const dirs = variables.has('KAFKA_LOG_DIR') ? {} : { KAFKA_LOG_DIRS: '/tmp/kafka-logs' }
  return new Map([...Object.entries({ ...dirs, KAFKA_LISTENERS: 'PLAINTEXT://:9092' }), ...variables])
}

/** Joins ZooKeeper's `server.N` properties into one value, as the images have it: server.1=host:2888:3888 server.2=… */
export const formatServerList = (properties: Properties): string | undefined =>
  [...properties].flatMap(([key, value]) => (/^server\.\d+$/.test(key) ? `${key}=${value}` : [])).join(' ') || undefined

/** The Kafka settings that kdr keeps. All others are dropped, because they may have passwords. */
const KAFKA_NODE_KEYS = [
  ...KAFKA_SETTING_KEYS,
  'zookeeper.connect',
  'log.dirs',
  'log.dir',
  'metadata.log.dir',
  'port',
  'listeners',
  'advertised.listeners',
  'inter.broker.listener.name',
]

export const toKafkaVariable = (key: string): string => `KAFKA_${key.toUpperCase().replaceAll('.', '_')}`

const VARIABLE_BY_KEY = new Map([
  ...KAFKA_NODE_KEYS.map((key) => [key, toKafkaVariable(key)] as const),
  ...Object.entries({ ...ZOOKEEPER_VARIABLES, myid: 'ZOOKEEPER_SERVER_ID', servers: 'ZOO_SERVERS' }),
])
const NODE_VARIABLES = new Set(VARIABLE_BY_KEY.values())

/**
 * Returns a variable's standard name, without Bitnami's `CFG_`. Returns null if kdr does not need it to identify a
 * node.
 */
export const toSettingName = (variable: string): string | null => {
  const name = variable.replace(/^KAFKA_CFG_/, 'KAFKA_')
  return NODE_VARIABLES.has(name) ? name : null
}

/**
 * Returns the settings that identify a node, from property keys or variables. A value that is filled in later, such as
 * `${file:…}` of a config provider, becomes `UNKNOWN_TEXT`. So does a relative path, unless the working directory
 * `folder` is given.
 */
export const pickNodeSettings = (
  entries: Iterable<readonly [string, string]>,
  folder = UNKNOWN_TEXT,
): NodeEnvironment => {
  const properties = new Map(entries)
  const toAbsolute = (path: string) => posix.resolve('/', folder, path.trim())
  const picked = [...properties.set('servers', formatServerList(properties) ?? '')].map(([key, text]) => {
    const name = VARIABLE_BY_KEY.get(key) ?? toSettingName(key)
    if (name === null || text.trim() === '') return null
    const value = /_DIRS?$/.test(name) ? text.split(',').filter(Boolean).map(toAbsolute).join() : text.trim()
    return [name, /\$[{(]|\\$/.test(value) || value.includes(UNKNOWN_TEXT) ? UNKNOWN_TEXT : value] as const
  })
  return new Map(compact(picked))
}

/** Parses a properties file as Java does, and falls back to a lenient parser if Java would reject it. */
export const parseSettingsFile = (text: string): Properties => {
  try {
    return parseJavaProperties(text)
  } catch {
    return parseServerProperties(text)
  }
}

/** Parses a node's settings from the lines of a file, or from the list that Kafka logs at its start. */
export const parseSettingLines = (lines: readonly string[]): NodeEnvironment =>
  pickNodeSettings(
    lines
      .flatMap(unfoldLogLine)
      .flatMap(parsePropertyLine)
      // Kafka logs a list as `[a, b]`, and a setting without a value as `null` or `-1`.
      .map(([key, value]) => [key, value.replace(/^\[(.*)\]$|^null$|^-1$/, '$1').replaceAll(/\s/g, '')] as const),
  )

/** Matches lines that only a server logs. The tool that formats a disk may log the same settings as a server. */
const KAFKA_SERVER_PATTERN = /\b(?:Kafka|KafkaRaft|Shared|Broker|Controller)Server\b|Registered signal handlers/

/** Returns the settings that a Kafka server has logged, or null if these lines do not have the whole list. */
export const findLoggedSettings = (logged: readonly string[]): NodeEnvironment | null => {
  const lines = logged.flatMap(unfoldLogLine)
  const start = lines.findIndex((line) => /\bKafkaConfig values:/.test(line))
  // The list ends at the logger's name in parentheses, at the next log entry, or at an empty line.
  const end = lines.findIndex((line, at) => at > start && /^\s*\(|^\[|^\d|^$/.test(line))
  if (start < 0 || end < 0 || !lines.some((line) => KAFKA_SERVER_PATTERN.test(line))) return null
  const settings = parseSettingLines(lines.slice(start + 1, end))
  return hasKafkaRole(detectNodeRoles(settings)) ? settings : null
}

/** Returns the path of the settings file that ZooKeeper has logged (QuorumPeerConfig). It does not log the settings. */
export const findLoggedZooKeeperFile = (lines: readonly string[]): string | null =>
  /Reading configuration from: ([\w./-]+)/.exec(lines.join('\n'))?.[1] ?? null
