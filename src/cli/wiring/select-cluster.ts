// Selects the cluster that a command works on, and the login for it. kdr takes the first of these that applies:
// 1. The cluster whose location flags give, such as --bootstrap or --namespace.
// 2. A cluster with a name: one in the configuration, or a lab.
// 3. The brokers in the client.properties of --command-config.
// 4. The only Kafka that kdr discovers in Kubernetes or Docker.
//
// Only a command that reads may use a discovered cluster. A command that changes something needs the operator to name
// it.
import { type ClientProperties, readClientProperties, toKafkaAccess } from '../../config/client-properties.ts'
import { type ClusterSettings, DEFAULT_STABILITY_WAIT_MS } from '../../config/load.ts'
import { viewLatest } from '../../config/renewed-files.ts'
import { findProtocolConflict, KAFKA_USER_PATTERN, listenersNeedTls, requireBootstrap } from '../../config/schema.ts'
import { isHostPort } from '../../config/value-schemas.ts'
import { usageError } from '../../errors.ts'
import { shellQuote } from '../../model/escaping.ts'
import type { ChosenCluster } from '../../operations/world.ts'
import type { Invocation } from '../invocation.ts'
import {
  adviseOnSlowSearches,
  ambiguousClusterError,
  buildComposeLocation,
  buildNamespaceLocation,
  type DiscoveredCluster,
  discoverClusters,
  emptyContextError,
  filterUnnamedClusters,
  formatFailedSearches,
  noKafkaFoundError,
  unnamedClusterError,
} from './cluster-discovery.ts'
import {
  buildConfigRequest,
  type ClusterFlags,
  chooseFromNamedClusters,
  DEFAULT_CLUSTER_SETTINGS,
  type LabLookup,
  type NamedClusters,
  parseClusterFlags,
  readNamedClusters,
} from './cluster-names.ts'

type KafkaAccessSettings = Pick<ClusterSettings, 'bootstrap' | 'tls' | 'sasl' | 'commandConfig' | 'clientInputs'>

const SYSTEM_CA_TLS = { ca: null, cert: null, key: null }

/** Reads the file of `--command-config`, or returns null without that flag. Throws `bad-client-config` (exit 2). */
export const readCommandConfig = (invocation: Invocation): ClientProperties | null => {
  const file = invocation.options.commandConfig
  if (file === undefined) return null
  if (file.trim() === '')
    throw usageError('--command-config is empty', "name a client.properties, as for Kafka's own tools")
  return readClientProperties(file, buildConfigRequest(invocation))
}

/**
 * Returns the addresses and the login for Kafka. `bootstrap` is the value of --bootstrap, and `client` is the parsed
 * client.properties. The flag overrides the file's bootstrap.servers. Without a file, there is no login, and TLS is
 * used only if the address asks for it, as in `SSL://kafka-1:9093`.
 */
export const resolveKafkaAccess = (
  bootstrap: string | undefined,
  client: ClientProperties | null,
): KafkaAccessSettings => {
  const source = `--bootstrap ${bootstrap}`
  if (client !== null) return toKafkaAccess(client, bootstrap === undefined ? undefined : { text: bootstrap, source })
  const listeners = bootstrap === undefined ? [] : requireBootstrap(bootstrap, source)
  const wrong = findProtocolConflict(listeners, { tls: false, sasl: false })
  if (wrong !== null)
    throw usageError(`${source} ${wrong}`, "add --command-config client.properties, as for Kafka's own tools")
  return {
    bootstrap: listeners.map(({ address }) => address),
    tls: listenersNeedTls(listeners) ? SYSTEM_CA_TLS : null,
    sasl: null,
  }
}

/** Replaces the configured login of a cluster by that of the client.properties, if one was given. */
const applyClientConfig = (chosen: ChosenCluster, client: ClientProperties | null): ChosenCluster => {
  if (client === null) return chosen
  const { bootstrap, ...login } = resolveKafkaAccess(undefined, client)
  const { name } = chosen
  const { kafkaUser, ...settings } = chosen.settings
  return {
    ...chosen,
    settings: { ...settings, ...login, bootstrap: settings.bootstrap.length > 0 ? settings.bootstrap : bootstrap },
    flags: ['--cluster', name, '--command-config', client.path],
  }
}

/**
 * Throws a usage error if the client.properties points to other brokers than the cluster that kdr has chosen by
 * default. The operator could mean either cluster, and kdr does not guess.
 */
const requireMatchingBrokers = ({ name, settings }: ChosenCluster, client: ClientProperties | null): void => {
  if (client === null || client.bootstrap === null) return
  if (resolveKafkaAccess(undefined, client).bootstrap.some((address) => settings.bootstrap.includes(address))) return
  throw usageError(
    `${client.path} names the brokers ${client.bootstrap}, and the configuration names the cluster ${name}`,
    `say which you mean: --cluster ${shellQuote(name)} or --bootstrap ${shellQuote(client.bootstrap)}`,
  )
}

type WorldAccess = 'read' | 'write'

type ClusterLocation = Pick<DiscoveredCluster, 'name' | 'flags' | 'platform'>

/** Builds the settings of a cluster that is not in the configuration, from its location and the login. */
const buildAdHocCluster = (
  { name, flags, platform }: ClusterLocation,
  client: ClientProperties | null,
  bootstrap?: string,
): ChosenCluster => {
  const access = resolveKafkaAccess(bootstrap, client)
  const settings = {
    ...DEFAULT_CLUSTER_SETTINGS,
    name,
    platform,
    zookeeper: [],
    stabilityInterval: DEFAULT_STABILITY_WAIT_MS,
    ...access,
  }

  const address = bootstrap === undefined ? [] : ['--bootstrap', bootstrap]
  return {
    name,
    kind: 'found',
    settings,
    flags: [...flags, ...address, ...(client === null ? [] : ['--command-config', client.path])],
  }
}

/**
 * Builds a cluster of which only broker addresses are known. If `bootstrap` is undefined, they come from the
 * client.properties.
 */
const buildBootstrapCluster = (client: ClientProperties | null, bootstrap?: string): ChosenCluster => {
  const [name = ''] = resolveKafkaAccess(bootstrap, client).bootstrap
  return buildAdHocCluster({ name, flags: [], platform: { kind: 'none' } }, client, bootstrap)
}

/** Returns the kubeconfig's current context. Throws `no-kubeconfig` and the other errors of a kubeconfig. */
const readCurrentKubeContext = async (env: Invocation['env']): Promise<string> => {
  const { loadKubeconfig } = await import('../../adapters/kubernetes/kubeconfig.ts')
  return loadKubeconfig({ kubeconfig: null, context: null, env }).context
}

const printNote = ({ terminal }: Invocation, text: string): void => {
  if (!terminal.quiet) terminal.err(`note: ${text}`)
}

/**
 * Finds the only Kafka in a context of the kubeconfig. Throws if there is none or several, or if the command would
 * write.
 */
const findOnlyClusterInContext = async (
  invocation: Invocation,
  context: string,
  access: WorldAccess,
): Promise<ClusterLocation> => {
  const searches = await discoverClusters(invocation, { context, places: ['kubernetes'], hasOther: false })
  const found = searches.flatMap((search) => search.found)
  const [only, ...others] = found
  if (only === undefined) throw emptyContextError(context, searches)
  if (others.length > 0) throw ambiguousClusterError(found, searches)
  if (access === 'write') throw unnamedClusterError(only)
  printNote(invocation, `kdr looks at ${only.name}, the only Kafka in this context`)
  return only
}

interface ClusterRequest {
  readonly client: ClientProperties | null
  readonly access: WorldAccess
}

/** Builds the cluster that --project, --namespace, --context or --bootstrap names. */
const selectClusterByFlags = async (
  invocation: Invocation,
  flags: ClusterFlags,
  { client, access }: ClusterRequest,
): Promise<ChosenCluster> => {
  const { bootstrap, namespace, release, context, project } = flags
  // Call this only for its errors, so that a wrong address or protocol is reported before kdr contacts Kubernetes or
  // Docker.
  resolveKafkaAccess(bootstrap, client)
  if (project !== undefined) return buildAdHocCluster(buildComposeLocation(project), client, bootstrap)
  if (namespace !== undefined)
    return buildAdHocCluster(
      buildNamespaceLocation(context ?? (await readCurrentKubeContext(invocation.env)), namespace, release),
      client,
      bootstrap,
    )
  return context === undefined
    ? buildBootstrapCluster(client, bootstrap)
    : buildAdHocCluster(await findOnlyClusterInContext(invocation, context, access), client, bootstrap)
}

/**
 * Finds a cluster that is not in the configuration, by the name that kdr prints for it: a broker address,
 * `context/namespace`, or a compose project. Returns null if there is no such cluster.
 */
const findAdHocCluster = async (
  invocation: Invocation,
  name: string,
  client: ClientProperties | null,
): Promise<ChosenCluster | null> => {
  if (isHostPort(name)) return buildBootstrapCluster(client, name)
  const slash = name.lastIndexOf('/')
  if (slash > 0) {
    const context = name.slice(0, slash)
    const [namespace = '', release] = name.slice(slash + 1).split(':')
    const { findApiServer } = await import('../../adapters/kubernetes/api-server.ts')
    return findApiServer({ kubeconfig: null, context, env: invocation.env }) === null
      ? null
      : buildAdHocCluster(buildNamespaceLocation(context, namespace, release), client)
  }

  const searches = await discoverClusters(invocation, { context: null, places: ['docker'], hasOther: false })
  const found = searches.flatMap((search) => search.found).find((each) => each.name === name)
  if (found !== undefined) return buildAdHocCluster(found, client)
  if (adviseOnSlowSearches(searches) !== null)
    printNote(invocation, `kdr found no compose project ${name}${formatFailedSearches(searches)}`)
  return null
}

/**
 * Selects a cluster if none is named or configured. There must be exactly one among the labs and the discovered
 * clusters.
 */
const selectDiscoveredCluster = async (
  invocation: Invocation,
  named: NamedClusters,
  labs: LabLookup,
  request: ClusterRequest,
): Promise<ChosenCluster> => {
  const { client, access } = request
  const searches = await discoverClusters(invocation, {
    context: null,
    places: ['kubernetes', 'docker'],
    hasOther: named.labs.length > 0,
  })
  const found = filterUnnamedClusters(searches, labs)
  const [only, ...others] = found
  const mainLabs = labs.listMain?.() ?? named.labs
  if (found.length + mainLabs.length > 1)
    throw ambiguousClusterError([...named.labs.map(describeLabChoice), ...found], searches)
  if (only !== undefined && others.length === 0) {
    if (access === 'write') throw unnamedClusterError(only)
    printNote(invocation, `kdr looks at ${only.name}, the only Kafka that it found${formatFailedSearches(searches)}`)
    return buildAdHocCluster(only, client)
  }
  if (named.labs.length === 0) throw noKafkaFoundError(named, searches)

  const missed = formatFailedSearches(searches)
  if (missed !== '') printNote(invocation, `kdr looks at the lab ${mainLabs[0] ?? named.labs[0]}${missed}`)
  return applyClientConfig(chooseFromNamedClusters(named, labs), client)
}

const describeLabChoice = (name: string): Pick<DiscoveredCluster, 'name' | 'flags' | 'what'> => ({
  name,
  what: 'lab',
  flags: ['--cluster', name],
})

/** Finds the cluster in the order that the header of this file describes. It does not apply --kafka-user. */
const findCluster = async (invocation: Invocation, labs: LabLookup, access: WorldAccess): Promise<ChosenCluster> => {
  const flags = parseClusterFlags(invocation)
  const client = readCommandConfig(invocation)
  if (flags !== null) return selectClusterByFlags(invocation, flags, { client, access })

  const named = readNamedClusters(invocation, labs)
  if (named.requestedName === undefined && named.configured.length === 0)
    return client === null || client.bootstrap === null
      ? selectDiscoveredCluster(invocation, named, labs, { client, access })
      : buildBootstrapCluster(client)

  const isConfiguredOrLab =
    named.requestedName === undefined || [...named.configured, ...named.labs].includes(named.requestedName)
  const adHoc = isConfiguredOrLab ? null : await findAdHocCluster(invocation, named.requestedName ?? '', client)
  if (adHoc !== null) return adHoc

  const chosen = chooseFromNamedClusters(named, labs)
  // The cluster is only the default one unless --cluster or KDR_CLUSTER has named it.
  if (!named.explicit) requireMatchingBrokers(chosen, client)
  return applyClientConfig(chosen, client)
}

/**
 * Replaces the cluster's login by that of `--kafka-user`, which kdr reads from a Kubernetes Secret. A configured CA is
 * kept.
 */
const applyKafkaUser = (chosen: ChosenCluster, kafkaUser: string): ChosenCluster => {
  const { commandConfig, clientInputs, tls, ...settings } = chosen.settings
  if (settings.platform.kind !== 'kubernetes')
    throw usageError(
      `--kafka-user needs a cluster on Kubernetes, and kdr knows none for ${chosen.name}`,
      'add --namespace NAME, or log in with --command-config client.properties',
    )
  return {
    ...chosen,
    settings: { ...settings, kafkaUser, sasl: null, tls: tls && viewLatest(() => ({ ...tls, cert: null, key: null })) },
    flags: [...(chosen.flags ?? ['--cluster', chosen.name]), '--kafka-user', kafkaUser],
  }
}

/**
 * Selects the cluster of a command, with the login that is in effect. `access` says whether the command only reads.
 * Throws a usage error if flags contradict each other, if the named cluster does not exist, or if kdr finds no cluster
 * or several.
 */
export const selectCluster = async (
  invocation: Invocation,
  labs: LabLookup,
  access: WorldAccess,
): Promise<ChosenCluster> => {
  const { kafkaUser, commandConfig } = invocation.options
  if (kafkaUser === undefined) {
    const chosen = await findCluster(invocation, labs, access)
    // A rebuilt cluster has no stored users yet, so the configuration may have a separate login for a rebuild.
    const usesRebuildLogin = invocation.usesRebuildLogin === true && commandConfig === undefined
    const settings = usesRebuildLogin ? chosen.settings.withRebuildLogin?.() : undefined
    return settings === undefined ? chosen : { ...chosen, settings }
  }
  if (!KAFKA_USER_PATTERN.test(kafkaUser))
    throw usageError(
      `--kafka-user ${shellQuote(kafkaUser)} is not the name of a user`,
      'without it, kdr lists the users',
    )
  if (commandConfig !== undefined)
    throw usageError('--kafka-user and --command-config cannot be used together', 'remove one of the two logins')
  return applyKafkaUser(await findCluster(invocation, labs, access), kafkaUser)
}
