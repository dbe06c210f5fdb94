// Decides what a container or pod is, from evidence: its roles, and the settings with its id, listeners and data
// folders. It is pure. Each platform gathers the evidence that it may read.
import { isIP } from 'node:net'
import { compact, omitUndefined, unique } from '../../collections.ts'
import type { NodeIdentification, NodeRole } from '../../model/node.ts'
import { keepsClusterData } from '../system/platforms.ts'
import {
  detectNodeRoles,
  findConfiguredNodeId,
  getKafkaVariable,
  hasKafkaRole,
  isLoopbackHost,
  listBrokerListeners,
  listNodeDataPaths,
  type NodeEnvironment,
  parseListeners,
  WILDCARD_HOSTS,
} from './environment.ts'
import { toSettingName } from './properties.ts'
import { UNKNOWN_TEXT } from './start-command.ts'

export interface SettingsEvidence {
  readonly settings: NodeEnvironment
  /** The source, for people. It never quotes a command line. */
  readonly by: string
}

export interface RoleEvidence extends SettingsEvidence {
  readonly roles: readonly NodeRole[]
}

export interface ProcessEvidence extends SettingsEvidence {
  readonly program: 'kafka' | 'zookeeper'
  /** kdr has read all its settings, so a key that is missing has its default. */
  readonly isComplete: boolean
}

/** The strongest first. null or omitted: there is none, or kdr may not read it. */
export interface NodeEvidence {
  readonly configuredRoles?: readonly NodeRole[]
  readonly process?: ProcessEvidence | null
  /** Its roles are the least that the node has, as are those of `addresses`. */
  readonly disk?: RoleEvidence | null
  readonly addresses?: RoleEvidence | null
  readonly saved?: RoleEvidence | null
  /** What its entry script sets for a program that kdr cannot follow. */
  readonly script?: SettingsEvidence | null
  readonly variables: NodeEnvironment
  /** A server's file that it mounts. The images let variables override such a file. */
  readonly mounted?: SettingsEvidence | null
  /** The roles that its labels usually stand for. */
  readonly labelledRoles?: readonly NodeRole[]
  /** A name that still leads to it after a restart. Omitted: its addresses stay as they are. */
  readonly host?: string
}

export interface NodeIdentity extends Pick<NodeIdentification, 'sources'> {
  readonly roles: readonly NodeRole[]
  /** Its variables, with the settings of stronger sources in place of their own. */
  readonly env: NodeEnvironment
  /** Where the id in `env` comes from; null: from its variables, or it has none. */
  readonly idSource: string | null
  /** Where kdr has read all its settings; null: nowhere. */
  readonly settingsSource: string | null
  /** Why its roles are not certain; null: they are. */
  readonly doubt: string | null
}

const VARIABLES_SOURCE = 'its variables'
const FOLDER_SETTINGS = ['KAFKA_LOG_DIRS', 'KAFKA_LOG_DIR', 'ZOO_DATA_DIR']
const LISTENER_SETTINGS = ['KAFKA_ADVERTISED_LISTENERS', 'KAFKA_LISTENERS', 'ZOOKEEPER_CLIENT_PORT']

export const isDataNode = (roles: readonly NodeRole[]): boolean => keepsClusterData({ roles })

export const hasAllSettings = (process: NodeEvidence['process']): boolean =>
  process?.isComplete === true && ![...process.settings.values()].includes(UNKNOWN_TEXT)

/** Of each setting, the first value that is known. */
const mergeSettings = (layers: readonly SettingsEvidence[]): Map<string, string> =>
  new Map(layers.toReversed().flatMap(({ settings }) => [...settings].filter(([, value]) => value !== UNKNOWN_TEXT)))

/** A disk shows only the folders that have data. A weaker source that names these also knows the empty ones. */
const withoutNamedFolders = (disk: RoleEvidence, weaker: readonly SettingsEvidence[]): SettingsEvidence => {
  const listFolders = (env: NodeEnvironment) =>
    listNodeDataPaths(env, disk.roles.length > 0 ? disk.roles : ['broker']).configured
  const named = listFolders(mergeSettings(weaker))
  return listFolders(disk.settings).every((folder) => named.includes(folder))
    ? { ...disk, settings: new Map([...disk.settings].filter(([name]) => !/_DIRS?$/.test(name))) }
    : disk
}

const listLayers = (evidence: NodeEvidence): readonly SettingsEvidence[] => {
  const { process, disk, addresses, saved, script, variables, mounted } = evidence
  const weaker = compact([addresses, saved, script, { settings: variables, by: VARIABLES_SOURCE }, mounted])
  const others = compact([disk && withoutNamedFolders(disk, weaker), ...weaker])
  if (!process?.isComplete) return compact([process, ...others])
  // The server ignores a variable that its file lacks. ZooKeeper has its id and its peers in other files.
  const counts = ([variable]: readonly [string, string]): boolean => {
    const name = toSettingName(variable)
    return name === null || /_SERVER(?:S|_ID)$/.test(name) || process.settings.get(name) === UNKNOWN_TEXT
  }
  const hasFolder = process.program !== 'kafka' || FOLDER_SETTINGS.some((name) => process.settings.has(name))
  return compact([
    process,
    !hasFolder && { settings: new Map([['KAFKA_LOG_DIRS', '/tmp/kafka-logs']]), by: "Kafka's default" },
    ...others.map(({ settings, by }) => ({ settings: new Map([...settings].filter(counts)), by })),
  ])
}

type RoleClaim = Pick<RoleEvidence, 'roles' | 'by'>

const claimBySettings = (layer: SettingsEvidence): RoleClaim => ({
  ...layer,
  roles: detectNodeRoles(mergeSettings([layer])),
})

const claimByProcess = (process: ProcessEvidence): RoleClaim | null => {
  if (process.program === 'zookeeper') return { ...process, roles: ['zookeeper'] }
  const isStated = ['KAFKA_PROCESS_ROLES', 'KAFKA_ZOOKEEPER_CONNECT'].some((name) => mergeSettings([process]).has(name))
  const claim = claimBySettings(process)
  return isStated && hasKafkaRole(claim.roles) ? claim : null
}

/** Without controller.listener.names, the controller's listener has its usual name. */
const hasClientListener = (env: NodeEnvironment): boolean =>
  listBrokerListeners(env, '').some(({ name }) => name.toUpperCase() !== 'CONTROLLER')

/** `isPartial`: a controller that may be a broker, too. */
const decideRoles = (evidence: NodeEvidence, env: NodeEnvironment): (RoleClaim & { isPartial?: boolean }) | null => {
  const {
    configuredRoles = [],
    labelledRoles = [],
    process,
    disk,
    addresses,
    saved,
    script,
    variables,
    mounted,
  } = evidence
  if (configuredRoles.length > 0) return { roles: configuredRoles, by: 'the configuration' }
  const ofProcess = process && claimByProcess(process)
  if (ofProcess) return ofProcess
  const stated = compact([script, { settings: variables, by: VARIABLES_SOURCE }, mounted])
  // An id alone makes a broker only if no source has process.roles.
  const explicit = stated.filter(({ settings }) => getKafkaVariable(settings, 'PROCESS_ROLES'))
  const weaker = compact([
    saved,
    ...explicit.map(claimBySettings),
    { roles: labelledRoles, by: 'its labels' },
    ...stated.map(claimBySettings),
  ]).find(({ roles }) => (process ? hasKafkaRole(roles) : roles.some((role) => role !== 'service')))
  const proofs = compact([disk, addresses]).filter(({ roles }) => roles.length > 0)
  const [first] = proofs
  if (first === undefined) return weaker ?? null
  const agreeing = compact([...proofs, weaker]).filter(
    ({ roles }) => isDataNode(roles) && hasKafkaRole(roles) === hasKafkaRole(first.roles),
  )
  const isBroker = hasKafkaRole(first.roles) && weaker === undefined && hasClientListener(env)
  const roles = unique(compact<NodeRole>([isBroker && 'broker', ...agreeing.flatMap((each) => each.roles)])).sort()
  const isPartial = roles.join() === 'controller' && !weaker && !disk && !getKafkaVariable(env, 'LISTENERS')
  return { roles, by: agreeing.map(({ by }) => by).join(' and '), isPartial }
}

/** Docker's default host name. */
export const CONTAINER_ID_PATTERN = /\b[0-9a-f]{12}\b/

/** An entry script may write the container's IP address or id into the listeners. The next container has others. */
const pinListeners = (env: Map<string, string>, { variables, host }: NodeEvidence): void => {
  if (host === undefined) return
  const bound = parseListeners(env.get('KAFKA_LISTENERS')).map((each) => each.host)
  const isTransient = (name: string): boolean =>
    isIP(name) === 0
      ? CONTAINER_ID_PATTERN.exec(name)?.[0] === name
      : bound.includes(name) && !isLoopbackHost(name) && !WILDCARD_HOSTS.has(name)
  for (const key of ['LISTENERS', 'ADVERTISED_LISTENERS']) {
    const value = env.get(`KAFKA_${key}`)
    if (value === undefined || value === getKafkaVariable(variables, key)) continue
    env.set(
      `KAFKA_${key}`,
      value.replaceAll(/(?<=:\/\/)[\w.]+(?=:\d)/g, (name) => (isTransient(name) ? host : name)),
    )
  }
}

const explainDoubt = ({ process, disk }: NodeEvidence, claim: ReturnType<typeof decideRoles>): string | null => {
  if (claim !== null) return claim.isPartial ? 'it is a controller, and may be a broker too' : null
  if (process) return 'it starts Kafka with settings that kdr cannot read'
  return disk ? `it has the data of a Kafka node (${disk.by})` : null
}

export const identifyNode = (evidence: NodeEvidence): NodeIdentity => {
  const { process, variables, host } = evidence
  const layers = listLayers(evidence)
  const env = mergeSettings(layers)
  const claim = decideRoles(evidence, env)
  const roles = claim?.roles ?? ['service']
  const doubt = explainDoubt(evidence, claim)
  if (!isDataNode(roles))
    return {
      roles,
      env: variables,
      sources: omitUndefined({ roles: claim?.by }),
      idSource: null,
      settingsSource: null,
      doubt,
    }
  const findSource = (names: readonly string[]) =>
    layers.find((layer) => [...mergeSettings([layer]).keys()].some((each) => names.includes(toSettingName(each) ?? '')))
      ?.by
  const sources = { roles: claim?.by, listeners: findSource(LISTENER_SETTINGS), folders: findSource(FOLDER_SETTINGS) }
  pinListeners(env, evidence)
  if (roles.includes('broker') && sources.listeners === undefined && host !== undefined)
    env.set('KAFKA_LISTENERS', `PLAINTEXT://${host}:${/^\d+$/.exec(env.get('KAFKA_PORT') ?? '')?.[0] ?? 9092}`)
  const id = findConfiguredNodeId(env, roles)
  const isIdOfVariables = id === null || id.id === findConfiguredNodeId(variables, roles)?.id
  return {
    roles,
    env,
    sources: omitUndefined(sources),
    idSource: isIdOfVariables ? null : (findSource([id.by]) ?? null),
    settingsSource: process && hasAllSettings(process) ? process.by : null,
    doubt,
  }
}

/** For a survey. `subject` names the node in the configuration. */
export const toIdentification = ({ sources, doubt }: NodeIdentity, subject: string): NodeIdentification => ({
  sources,
  ...(doubt !== null && { doubt: { why: doubt, subject } }),
})
