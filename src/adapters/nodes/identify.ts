// Decides what a container or pod is: its roles, and the settings that give its id, listeners and data folders. Each
// platform collects the evidence that it can read (`NodeEvidence`), and this file does no I/O. `identifyNode` works in
// this order:
//
// 1. Order the sources of settings from the most to the least reliable. The code calls them layers.
// 2. Merge them, taking each setting from the first layer that has it.
// 3. Decide the roles, and note any doubt about them.
// 4. In the listeners, replace host names that would change with the next container.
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
  /** Names the source in messages. It never quotes a command line, which may have secrets. */
  readonly by: string
}

export interface RoleEvidence extends SettingsEvidence {
  readonly roles: readonly NodeRole[]
}

export interface ProcessEvidence extends SettingsEvidence {
  readonly program: 'kafka' | 'zookeeper'
  /** True if kdr has read all settings of the server, so that a missing key has its default value. */
  readonly isComplete: boolean
}

/**
 * What kdr has found out about a container, the most reliable source first. A field is null or omitted if there is no
 * such evidence, or kdr may not read it.
 */
export interface NodeEvidence {
  /** The roles that kdr's configuration gives the container. */
  readonly configuredRoles?: readonly NodeRole[]
  /** The server that the container runs, or that its command starts. */
  readonly process?: ProcessEvidence | null
  /** What the data on its volumes proves. The node has at least these roles, and may have more. */
  readonly disk?: RoleEvidence | null
  /** What other nodes prove by naming its address, for example as a controller. It may have more roles than these. */
  readonly addresses?: RoleEvidence | null
  /** What kdr has remembered from an earlier reading of the node. */
  readonly saved?: RoleEvidence | null
  /** The settings that its entry script makes for a program that kdr cannot follow. */
  readonly script?: SettingsEvidence | null
  readonly variables: NodeEnvironment
  /** A server's settings file that the container mounts. In the known images, variables override such a file. */
  readonly mounted?: SettingsEvidence | null
  /** The roles that its labels usually stand for. */
  readonly labelledRoles?: readonly NodeRole[]
  /**
   * A host name that still leads to the node after a restart. If it is omitted, the node's addresses are not changed.
   */
  readonly host?: string
}

export interface NodeIdentity extends Pick<NodeIdentification, 'sources'> {
  readonly roles: readonly NodeRole[]
  /** The container's variables, overridden by the settings from more reliable sources. */
  readonly env: NodeEnvironment
  /** The source of the id in `env`. Null if the id comes from the variables, or there is none. */
  readonly idSource: string | null
  /** The source from which kdr has read all settings of the node, or null if no source was complete. */
  readonly settingsSource: string | null
  /** Why the roles are not certain, or null if they are. */
  readonly doubt: string | null
}

const VARIABLES_SOURCE = 'its variables'
const FOLDER_SETTINGS = ['KAFKA_LOG_DIRS', 'KAFKA_LOG_DIR', 'ZOO_DATA_DIR']
const LISTENER_SETTINGS = ['KAFKA_ADVERTISED_LISTENERS', 'KAFKA_LISTENERS', 'ZOOKEEPER_CLIENT_PORT']

export const isDataNode = (roles: readonly NodeRole[]): boolean => keepsClusterData({ roles })

/** Returns whether kdr has read all settings of the server, and knows every value. */
export const hasAllSettings = (process: NodeEvidence['process']): boolean =>
  process?.isComplete === true && ![...process.settings.values()].includes(UNKNOWN_TEXT)

/** Merges the layers. Each setting gets the first value that is known. */
const mergeSettings = (layers: readonly SettingsEvidence[]): Map<string, string> =>
  new Map(layers.toReversed().flatMap(({ settings }) => [...settings].filter(([, value]) => value !== UNKNOWN_TEXT)))

/**
 * Removes the data folders from the disk's evidence if the `weaker` sources name all of them too. The disk shows only
 * folders that have data, whereas those sources also know the empty ones.
 */
const withoutNamedFolders = (disk: RoleEvidence, weaker: readonly SettingsEvidence[]): SettingsEvidence => {
  const listFolders = (env: NodeEnvironment) =>
    listNodeDataPaths(env, disk.roles.length > 0 ? disk.roles : ['broker']).configured
  const named = listFolders(mergeSettings(weaker))
  return listFolders(disk.settings).every((folder) => named.includes(folder))
    ? { ...disk, settings: new Map([...disk.settings].filter(([name]) => !/_DIRS?$/.test(name))) }
    : disk
}

/** Returns the sources of the node's settings, the most reliable first. */
const listLayers = (evidence: NodeEvidence): readonly SettingsEvidence[] => {
  const { process, disk, addresses, saved, script, variables, mounted } = evidence
  const weaker = compact([addresses, saved, script, { settings: variables, by: VARIABLES_SOURCE }, mounted])
  const others = compact([disk && withoutNamedFolders(disk, weaker), ...weaker])
  if (!process?.isComplete) return compact([process, ...others])

  // kdr has read the server's own settings file, so the other layers cannot add a setting that is missing there. They
  // keep only variables that are no such setting, ZooKeeper's id and peers, which are in other files, and settings
  // whose value in the file is unknown.
  const isKept = ([variable]: readonly [string, string]): boolean => {
    const name = toSettingName(variable)
    return name === null || /_SERVER(?:S|_ID)$/.test(name) || process.settings.get(name) === UNKNOWN_TEXT
  }

  const hasFolder = process.program !== 'kafka' || FOLDER_SETTINGS.some((name) => process.settings.has(name))
  return compact([
    process,
    !hasFolder && { settings: new Map([['KAFKA_LOG_DIRS', '/tmp/kafka-logs']]), by: "Kafka's default" },
    ...others.map(({ settings, by }) => ({ settings: new Map([...settings].filter(isKept)), by })),
  ])
}

/** The roles that one source gives the node, and the name of that source. */
type RoleClaim = Pick<RoleEvidence, 'roles' | 'by'>

const claimBySettings = (layer: SettingsEvidence): RoleClaim => ({
  ...layer,
  roles: detectNodeRoles(mergeSettings([layer])),
})

/** Returns the roles of a server's process. Returns null for a Kafka server whose known settings do not state them. */
const claimByProcess = (process: ProcessEvidence): RoleClaim | null => {
  if (process.program === 'zookeeper') return { ...process, roles: ['zookeeper'] }
  const isStated = ['KAFKA_PROCESS_ROLES', 'KAFKA_ZOOKEEPER_CONNECT'].some((name) => mergeSettings([process]).has(name))
  const claim = claimBySettings(process)
  return isStated && hasKafkaRole(claim.roles) ? claim : null
}

/**
 * Returns whether the node has a listener for clients. A listener named CONTROLLER never counts, even if
 * controller.listener.names is not known.
 */
const hasClientListener = (env: NodeEnvironment): boolean =>
  listBrokerListeners(env, '').some(({ name }) => name.toUpperCase() !== 'CONTROLLER')

/**
 * Returns the node's roles with their source, or null if nothing shows a role. The first rule that applies decides:
 *
 * 1. The roles in kdr's configuration.
 * 2. The roles in the settings of the server's process.
 * 3. The roles that its disk or the other nodes prove, together with those of rule 4 that agree with them.
 * 4. The roles that kdr has remembered, or that the script, variables, mounted file or labels state.
 *
 * `isPartial` marks a controller that may be a broker too.
 */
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

  // Rule 4. If the process is known to be Kafka, only a claim of a Kafka role counts.
  const statedLayers = compact([script, { settings: variables, by: VARIABLES_SOURCE }, mounted])
  // The layers with process.roles go first, because `claimBySettings` takes any other layer with an id for a broker.
  const withProcessRoles = statedLayers.filter(({ settings }) => getKafkaVariable(settings, 'PROCESS_ROLES'))
  const statedClaim = compact([
    saved,
    ...withProcessRoles.map(claimBySettings),
    { roles: labelledRoles, by: 'its labels' },
    ...statedLayers.map(claimBySettings),
  ]).find(({ roles }) => (process ? hasKafkaRole(roles) : roles.some((role) => role !== 'service')))

  // Rule 3.
  const proofs = compact([disk, addresses]).filter(({ roles }) => roles.length > 0)
  const [firstProof] = proofs
  if (firstProof === undefined) return statedClaim ?? null

  const agreeing = compact([...proofs, statedClaim]).filter(
    ({ roles }) => isDataNode(roles) && hasKafkaRole(roles) === hasKafkaRole(firstProof.roles),
  )
  // The proofs may show only the controller role. Unless a source states the roles, a listener for clients shows a
  // broker.
  const isBroker = hasKafkaRole(firstProof.roles) && statedClaim === undefined && hasClientListener(env)
  const roles = unique(compact<NodeRole>([isBroker && 'broker', ...agreeing.flatMap((each) => each.roles)])).sort()
  const isPartial = roles.join() === 'controller' && !statedClaim && !disk && !getKafkaVariable(env, 'LISTENERS')
  return { roles, by: agreeing.map(({ by }) => by).join(' and '), isPartial }
}

/** Matches a short container id, which is Docker's default host name. */
export const CONTAINER_ID_PATTERN = /\b[0-9a-f]{12}\b/

/**
 * Replaces the container's IP address or id in the listeners of `env` by the stable `host`. An entry script may have
 * written them there, but the next container will have others.
 */
const pinListeners = (env: Map<string, string>, { variables, host }: NodeEvidence): void => {
  if (host === undefined) return
  const bound = parseListeners(env.get('KAFKA_LISTENERS')).map((each) => each.host)

  // A name is transient if it is a container id, or an IP address of the container to which a listener is bound.
  const isTransient = (name: string): boolean =>
    isIP(name) === 0
      ? CONTAINER_ID_PATTERN.exec(name)?.[0] === name
      : bound.includes(name) && !isLoopbackHost(name) && !WILDCARD_HOSTS.has(name)

  for (const key of ['LISTENERS', 'ADVERTISED_LISTENERS']) {
    const value = env.get(`KAFKA_${key}`)
    // A value that is written in the container's variables stays the same for the next container.
    if (value === undefined || value === getKafkaVariable(variables, key)) continue
    env.set(
      `KAFKA_${key}`,
      value.replaceAll(/(?<=:\/\/)[\w.]+(?=:\d)/g, (name) => (isTransient(name) ? host : name)),
    )
  }
}

const explainIdentityDoubt = (
  { process, disk }: NodeEvidence,
  claim: ReturnType<typeof decideRoles>,
): string | null => {
  if (claim !== null) return claim.isPartial ? 'it is a controller, and may be a broker too' : null
  if (process) return 'it starts Kafka with settings that kdr cannot read'
  return disk ? `it has the data of a Kafka node (${disk.by})` : null
}

/** Returns what a container is, by the four steps in the header of this file. */
export const identifyNode = (evidence: NodeEvidence): NodeIdentity => {
  const { process, variables, host } = evidence
  const layers = listLayers(evidence)
  const env = mergeSettings(layers)
  const claim = decideRoles(evidence, env)
  const roles = claim?.roles ?? ['service']
  const doubt = explainIdentityDoubt(evidence, claim)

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
  // A broker without listeners has Kafka's default one.
  if (roles.includes('broker') && sources.listeners === undefined && host !== undefined)
    env.set('KAFKA_LISTENERS', `PLAINTEXT://${host}:${/^\d+$/.exec(env.get('KAFKA_PORT') ?? '')?.[0] ?? 9092}`)

  const configuredId = findConfiguredNodeId(env, roles)
  const isIdOfVariables = configuredId === null || configuredId.id === findConfiguredNodeId(variables, roles)?.id

  return {
    roles,
    env,
    sources: omitUndefined(sources),
    idSource: isIdOfVariables ? null : (findSource([configuredId.by]) ?? null),
    settingsSource: process && hasAllSettings(process) ? process.by : null,
    doubt,
  }
}

/** Converts an identity to the form in which kdr reports it. `subject` is the node's name in the configuration. */
export const toIdentification = ({ sources, doubt }: NodeIdentity, subject: string): NodeIdentification => ({
  sources,
  ...(doubt !== null && { doubt: { why: doubt, subject } }),
})
