// Derives a node's roles, id, data paths, addresses and heap size from its settings. The settings are given as the
// environment variables of the Confluent, Apache, Bitnami and ZooKeeper images. Settings from other sources, such as a
// properties file, are converted to that form first.

import { compact, unique } from '../../collections.ts'
import { formatHostPort } from '../../model/connection.ts'
import { collectFolderSettings, type NodeRole } from '../../model/node.ts'
import { GIB, KIB, MIB } from '../../units.ts'
import { DEFAULT_KAFKA_DIRS, listDefaultZooKeeperDirs } from './images.ts'
import type { NodeListener } from './listeners.ts'

export type NodeEnvironment = ReadonlyMap<string, string>

/** Parses a list of `KEY=value` entries, as `docker inspect` shows them. */
export const parseNodeEnvironment = (env: readonly string[] | null | undefined): NodeEnvironment =>
  new Map(
    (env ?? []).map((entry): [string, string] => [entry.split('=', 1)[0] ?? '', entry.slice(entry.indexOf('=') + 1)]),
  )

/** Returns the Kafka setting `key`, from KAFKA_<key> or from Bitnami's KAFKA_CFG_<key>. */
export const getKafkaVariable = (env: NodeEnvironment, key: string): string | undefined =>
  env.get(`KAFKA_${key}`) || env.get(`KAFKA_CFG_${key}`) || undefined

/**
 * Returns false for a missing value and for the placeholder `ignored`. Confluent's examples set that in one-shot
 * containers of a broker's image, only to satisfy the image's own checks.
 */
const isRealValue = (value: string | undefined): boolean =>
  value !== undefined && value.trim().toLowerCase() !== 'ignored'

const getFirstVariable = (env: NodeEnvironment, ...keys: readonly string[]): string | undefined =>
  keys.map((key) => env.get(key)).find((value) => value)

const splitCommaList = (text: string | undefined): readonly string[] =>
  (text ?? '')
    .split(',')
    .map((part) => part.trim())
    .filter((part) => part !== '')

/** Returns the roles that the variables show, or `service` if they show none. */
export const detectNodeRoles = (env: NodeEnvironment): readonly NodeRole[] => {
  const kraft = splitCommaList(getKafkaVariable(env, 'PROCESS_ROLES')).filter(
    (role) => role === 'broker' || role === 'controller',
  )
  if (kraft.length > 0) return kraft
  if (isRealValue(getKafkaVariable(env, 'ZOOKEEPER_CONNECT')) || isRealValue(getKafkaVariable(env, 'BROKER_ID')))
    return ['broker']

  // A standalone ZooKeeper server needs no id, but its image always sets ZOO_DATA_DIR.
  if (
    getFirstVariable(env, 'ZOOKEEPER_CLIENT_PORT', 'ZOOKEEPER_SERVER_ID', 'ZOO_MY_ID', 'ZOO_SERVER_ID', 'ZOO_DATA_DIR')
  )
    return ['zookeeper']
  if (
    getFirstVariable(
      env,
      'SCHEMA_REGISTRY_HOST_NAME',
      'SCHEMA_REGISTRY_KAFKASTORE_BOOTSTRAP_SERVERS',
      'SCHEMA_REGISTRY_KAFKASTORE_CONNECTION_URL',
    )
  )
    return ['schema-registry']
  if (getFirstVariable(env, 'CONNECT_BOOTSTRAP_SERVERS', 'CONNECT_GROUP_ID')) return ['connect']
  return ['service']
}

export const hasKafkaRole = (roles: readonly NodeRole[]): boolean =>
  roles.includes('broker') || roles.includes('controller')

const KAFKA_ID_VARIABLES = ['KAFKA_NODE_ID', 'KAFKA_CFG_NODE_ID', 'KAFKA_BROKER_ID', 'KAFKA_CFG_BROKER_ID']
const ZOOKEEPER_ID_VARIABLES = ['ZOOKEEPER_SERVER_ID', 'ZOO_MY_ID', 'ZOO_SERVER_ID']

/** Returns the node's id and the variable that sets it (`by`), or null if no variable sets a number. */
export const findConfiguredNodeId = (
  env: NodeEnvironment,
  roles: readonly NodeRole[],
): { readonly id: number; readonly by: string } | null => {
  if (!hasKafkaRole(roles) && !roles.includes('zookeeper')) return null
  const by = (hasKafkaRole(roles) ? KAFKA_ID_VARIABLES : ZOOKEEPER_ID_VARIABLES).find((key) =>
    /^\d+$/.test(env.get(key) ?? ''),
  )
  return by === undefined ? null : { id: Number(env.get(by)), by }
}

/** Returns metadata.log.dir, or null if it is not set. */
export const getMetadataLogDir = (env: NodeEnvironment): string | null =>
  getKafkaVariable(env, 'METADATA_LOG_DIR') ?? null

const ZOOKEEPER_FOLDER_VARIABLES: Readonly<Record<string, string>> = {
  dataDir: 'ZOO_DATA_DIR',
  dataLogDir: 'ZOO_DATA_LOG_DIR',
}

export const collectFolderVariables = (env: NodeEnvironment, roles: readonly NodeRole[]) =>
  collectFolderSettings(roles, (key) => {
    const variable = ZOOKEEPER_FOLDER_VARIABLES[key]
    return variable === undefined ? getKafkaVariable(env, key.toUpperCase().replaceAll('.', '_')) : env.get(variable)
  })

/**
 * Returns the directories of a KRaft node, beginning with that of the metadata log. That is metadata.log.dir, or else
 * the first of log.dirs.
 */
export const sortMetadataDirFirst = (paths: readonly string[], metadataDir: string | null): readonly string[] =>
  unique(compact([metadataDir, ...paths]))

/** Returns a broker's zookeeper.connect, or null if neither its environment nor its command line sets it. */
export const findZooKeeperConnect = (env: NodeEnvironment, args: readonly string[]): string | null => {
  const fromEnv = getKafkaVariable(env, 'ZOOKEEPER_CONNECT')
  if (isRealValue(fromEnv)) return fromEnv ?? null
  const override = args
    .map((word) => /^(?:--override=)?zookeeper\.connect=(.+)$/.exec(word)?.[1])
    .find((value) => value !== undefined)
  return override ?? null
}

/** Returns the hosts that a node names as its controllers or ZooKeeper servers. */
export const listQuorumHosts = (env: NodeEnvironment, args: readonly string[]): readonly string[] =>
  compact([
    getKafkaVariable(env, 'CONTROLLER_QUORUM_VOTERS'),
    getKafkaVariable(env, 'CONTROLLER_QUORUM_BOOTSTRAP_SERVERS'),
    getFirstVariable(env, 'ZOOKEEPER_SERVERS', 'ZOO_SERVERS'),
    findZooKeeperConnect(env, args),
  ]).flatMap((list) => list.match(/[\w.-]+(?=:\d)/g) ?? [])

/**
 * Returns the data paths that the node's settings name, and the default paths of the known images. Neither kind is
 * checked for data.
 */
export const listNodeDataPaths = (
  env: NodeEnvironment,
  roles: readonly NodeRole[],
): Readonly<Record<'configured' | 'defaults', readonly string[]>> => {
  if (hasKafkaRole(roles)) {
    const [logDirs, metadataDir] = [
      splitCommaList(getKafkaVariable(env, 'LOG_DIRS') ?? getKafkaVariable(env, 'LOG_DIR')),
      getMetadataLogDir(env),
    ]
    return {
      configured: logDirs.length === 0 || metadataDir === null ? logDirs : unique([...logDirs, metadataDir]),
      defaults: compact([...DEFAULT_KAFKA_DIRS, metadataDir]),
    }
  }

  if (!roles.includes('zookeeper')) return { configured: [], defaults: [] }
  const configured = unique(compact([getFirstVariable(env, 'ZOO_DATA_DIR'), getFirstVariable(env, 'ZOO_DATA_LOG_DIR')]))
  return { configured, defaults: listDefaultZooKeeperDirs('data', 'log') }
}

interface ConfiguredListener {
  readonly name: string
  readonly host: string
  readonly port: number
}

/** Parses a list of `NAME://host:port`. The host may be empty, or an IPv6 address in brackets. */
export const parseListeners = (text: string | undefined): readonly ConfiguredListener[] =>
  splitCommaList(text).flatMap((part) => {
    const [, name, host, port] = /^([^:]+):\/\/(.*):(\d+)$/.exec(part) ?? []
    return name === undefined || host === undefined || port === undefined
      ? []
      : [{ name, host: host.replace(/^\[|\]$/g, ''), port: Number(port) }]
  })

const LOOPBACK_PATTERN = /^(?:localhost|127(?:\.\d+){3}|::1|host\.docker\.internal)$/i
export const WILDCARD_HOSTS = new Set(['', '0.0.0.0', '::'])

export const isLoopbackHost = (host: string): boolean => LOOPBACK_PATTERN.test(host)

/** Returns whether the host of a `host:port` address is a loopback name. */
export const isLoopbackAddress = (address: string): boolean =>
  isLoopbackHost(address.slice(0, address.lastIndexOf(':')).replace(/^\[|\]$/g, ''))

/**
 * Sorts listeners so that the inter-broker listener is first and loopback names are last. An inter-broker listener on a
 * loopback name is the very last, because only its own broker can reach it.
 */
const sortInternalFirst = (
  env: NodeEnvironment,
  listeners: readonly ConfiguredListener[],
): readonly ConfiguredListener[] => {
  const interBroker = getKafkaVariable(env, 'INTER_BROKER_LISTENER_NAME')
  const rank = ({ name, host }: ConfiguredListener): number => {
    if (isLoopbackHost(host)) return name === interBroker ? 3 : 2
    return name === interBroker ? 0 : 1
  }
  return [...listeners].sort((a, b) => rank(a) - rank(b))
}

/**
 * Returns a listener's protocol from listener.security.protocol.map. Without an entry there, a listener that is named
 * after a protocol has that protocol. Otherwise the result is null.
 */
const findListenerProtocol = (env: NodeEnvironment, name: string): string | null =>
  splitCommaList(getKafkaVariable(env, 'LISTENER_SECURITY_PROTOCOL_MAP')?.toUpperCase())
    .map((entry) => entry.split(/\s*:\s*/))
    .find(([key]) => key === name)?.[1] ?? (/^(?:SASL_)?(?:PLAINTEXT|SSL)$/.test(name) ? name : null)

/** Returns the protocol of the listener that a broker binds to this port, or null if its environment does not say. */
export const findPortProtocol = (env: NodeEnvironment, port: number): string | null => {
  const text = getKafkaVariable(env, 'LISTENERS') ?? getKafkaVariable(env, 'ADVERTISED_LISTENERS')
  const listener = parseListeners(text).find((each) => each.port === port)
  return listener === undefined ? null : findListenerProtocol(env, listener.name.toUpperCase())
}

const formatListenerAddress = ({ host, port }: ConfiguredListener, service: string): string =>
  formatHostPort(WILDCARD_HOSTS.has(host) ? service : host, port)

/** Returns a broker's listeners for clients. `ListenerChoice` decides which one kdr uses. */
export const listBrokerListeners = (env: NodeEnvironment, service: string): readonly NodeListener[] => {
  const controllers = splitCommaList(getKafkaVariable(env, 'CONTROLLER_LISTENER_NAMES'))
  const forClients = (key: string) =>
    parseListeners(getKafkaVariable(env, key)).filter((each) => !controllers.includes(each.name))
  const advertised = forClients('ADVERTISED_LISTENERS')
  return sortInternalFirst(env, advertised.length > 0 ? advertised : forClients('LISTENERS')).map((each) => ({
    name: each.name,
    address: formatListenerAddress(each, service),
    protocol: findListenerProtocol(env, each.name.toUpperCase()),
  }))
}

/**
 * Returns the addresses at which clients on the containers' network reach the node. `service` is the host name to use
 * where the settings name none.
 */
export const listNodeAddresses = (
  env: NodeEnvironment,
  roles: readonly NodeRole[],
  service: string,
): readonly string[] => {
  if (roles.includes('broker')) return listBrokerListeners(env, service).map(({ address }) => address)
  if (roles.includes('controller'))
    return parseListeners(getKafkaVariable(env, 'LISTENERS')).map((each) => formatListenerAddress(each, service))
  if (roles.includes('zookeeper'))
    return [`${service}:${getFirstVariable(env, 'ZOOKEEPER_CLIENT_PORT', 'ZOO_PORT_NUMBER') ?? '2181'}`]
  if (roles.includes('schema-registry'))
    return parseListeners(env.get('SCHEMA_REGISTRY_LISTENERS') ?? 'http://0.0.0.0:8081').map(
      ({ port }) => `${service}:${port}`,
    )
  if (roles.includes('connect')) return [`${service}:${getFirstVariable(env, 'CONNECT_REST_PORT') ?? '8083'}`]
  return []
}

const HEAP_UNIT_BYTES: Readonly<Record<string, number>> = { '': 1, k: KIB, m: MIB, g: GIB, t: 1024 * GIB }

/** Returns the heap size that these Java options set, or null if they set none. As in Java, the last -Xmx counts. */
export const parseMaxHeapBytes = (options: string): number | null => {
  const [, count, unit = ''] = [...options.matchAll(/(?:^|\s)-Xmx(\d+)([kmgt]?)(?=\s|$)/gi)].at(-1) ?? []
  return count === undefined ? null : Number(count) * (HEAP_UNIT_BYTES[unit.toLowerCase()] ?? 1)
}

/**
 * Returns a node's heap size. Without options, Kafka's start scripts set 1 GB for a broker and 512 MB for ZooKeeper.
 */
export const resolveMaxHeapBytes = (options: string | undefined, roles: readonly NodeRole[]): number | null => {
  if (options !== undefined && options !== '') return parseMaxHeapBytes(options)
  return roles.includes('zookeeper') ? 512 * MIB : GIB
}
