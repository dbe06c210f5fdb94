// Works out which cluster the operator has named. There are two ways to name one:
// - By its name, if it is in the configuration or is a lab. The name comes from --cluster, else from KDR_CLUSTER, else
//   from `default` in the configuration.
// - By its location, with --bootstrap, --namespace, --context or --project. These flags win over KDR_CLUSTER and
//   `default`.
//
// kdr never guesses among several clusters.
import { readdirSync } from 'node:fs'
import { omitUndefined } from '../../collections.ts'
import {
  type ClusterSettings,
  type ConfigRequest,
  DEFAULT_REGISTRY_SETTINGS,
  type LoadedConfig,
  loadConfig,
  type PlatformSettings,
  resolveStateDir,
} from '../../config/load.ts'
import { resolveClusterSettings } from '../../config/resolve-cluster.ts'
import { formatDidYouMean } from '../../config/suggest.ts'
import { hasCode, usageError } from '../../errors.ts'
import { advise, kdr, kdrNext, type Message } from '../../model/advice.ts'
import { shellQuote } from '../../model/escaping.ts'
import { listMirrorServices, type PairSettings } from '../../model/pair/pair.ts'
import type { ChosenCluster } from '../../operations/world.ts'
import { seconds } from '../../units.ts'
import { adviseOnPractice, type CommonOptions } from '../flags.ts'
import type { Invocation } from '../invocation.ts'
import { printWrapped } from '../output/text.ts'

/**
 * Finds labs by name. `openLabLookup` in world.ts implements it, so that this file need not import the code of labs.
 */
export interface LabLookup {
  list(): readonly string[]
  /** Lists the labs, leaving out each that is only the standby cluster of another lab. If omitted, `list` is used. */
  listMain?(): readonly string[]
  find(name: string): {
    readonly settings: PlatformSettings
    readonly bootstrap: readonly string[]
    readonly zookeeper: readonly string[]
    readonly tls?: { readonly bootstrap: readonly string[]; readonly ca: string }
    readonly pair?: PairSettings
  } | null
}

const LAB_STABILITY_INTERVAL_MS = seconds(5)

/** Collects what is needed to find and read the configuration file. */
export const buildConfigRequest = ({ globals, env, terminal }: Invocation): ConfigRequest => ({
  file: globals.config,
  env,
  cwd: process.cwd(),
  registerSecrets: (secrets) => terminal.registerSecrets(secrets),
})

export const loadCommandConfig = (invocation: Invocation): LoadedConfig => loadConfig(buildConfigRequest(invocation))

/**
 * Returns the cluster that --cluster, KDR_CLUSTER or the configuration's default names, or else the only configured
 * one. Labs do not count.
 */
export const findConfiguredClusterName = ({ globals, env }: Invocation, { settings }: LoadedConfig): string | null => {
  const [only, ...others] = Object.keys(settings.clusters ?? {})
  return globals.cluster ?? (env['KDR_CLUSTER'] || settings.default || (others.length === 0 ? only : undefined)) ?? null
}

/**
 * Returns the folder of the labs. KDR_LABS overrides it, so that the labs are still found if kdr's state folder is
 * moved.
 */
export const getLabsFolder = (env: Invocation['env']): string => env['KDR_LABS'] || `${resolveStateDir(env)}/labs`

/** Returns the folder of the labs if this user may not read it, as after `sudo kdr lab up`, and otherwise null. */
const findUnreadableLabsFolder = (home: string): string | null => {
  try {
    readdirSync(home)
    return null
  } catch (error) {
    return hasCode(error, 'EACCES') ? home : null
  }
}

export const describeNamedClusters = ({ config, configured, labs, unreadableLabsFolder }: NamedClusters): string => {
  const names = [...configured, ...labs.map((name) => `${name} (lab)`)]
  if (names.length > 0) return `known clusters: ${names.join(', ')}`
  const none = config.path === null ? 'there is no configuration and no lab' : `${config.path} has no cluster yet`
  return unreadableLabsFolder === null ? none : `${none}; this user may not read ${unreadableLabsFolder}`
}

/** Returns the hint `several` if there are clusters to choose from, and otherwise how to get the first one. */
export const formatNoClusterHint = ({ config, configured, labs }: NamedClusters, several: Message): Message => {
  if (configured.length + labs.length > 0) return several
  return config.path === null
    ? advise`${kdrNext('config', 'init')} writes a commented example; ${adviseOnPractice()}`
    : advise`describe your cluster in ${config.path}: remove the # from its example, then run ${kdr('config', 'check')}; ${adviseOnPractice()}`
}

const resolveClusterName = (clusters: NamedClusters, labs: LabLookup): string => {
  if (clusters.requestedName !== undefined) return clusters.requestedName
  // A single cluster needs no name, whether it is configured or a lab.
  const [only, ...others] = [...clusters.configured, ...(labs.listMain?.() ?? clusters.labs)]
  if (only !== undefined && others.length === 0) return only
  const hint = formatNoClusterHint(clusters, 'name one with --cluster <name>, or set default: in the configuration')
  throw usageError(`no cluster was named; ${describeNamedClusters(clusters)}`, hint, 'no-cluster')
}

/** The default settings for a cluster that is not in the configuration. */
export const DEFAULT_CLUSTER_SETTINGS = {
  tls: null,
  sasl: null,
  connect: null,
  schemaRegistry: DEFAULT_REGISTRY_SETTINGS,
  thresholds: {},
  notes: null,
} as const

/** Builds the settings of a lab, in the same form as those of a configured cluster. */
export const buildLabSettings = (
  name: string,
  { settings: platform, bootstrap, zookeeper, tls, pair }: NonNullable<ReturnType<LabLookup['find']>>,
): ClusterSettings => {
  return {
    ...DEFAULT_CLUSTER_SETTINGS,
    name,
    platform,
    bootstrap,
    zookeeper,
    ...(tls && { bootstrap: tls.bootstrap, tls: { ca: tls.ca, cert: null, key: null } }),
    ...(pair && { mirrors: listMirrorServices(pair) }),
    stabilityInterval: LAB_STABILITY_INTERVAL_MS,
  }
}

/** The clusters that have a name of their own, and the one that the operator asked for. */
export interface NamedClusters {
  readonly request: ConfigRequest
  readonly config: LoadedConfig
  readonly configured: readonly string[]
  readonly labs: readonly string[]
  readonly unreadableLabsFolder: string | null
  /** The name from `--cluster`, KDR_CLUSTER or the configuration's default. */
  readonly requestedName: string | undefined
  /** Whether that name comes from `--cluster` or KDR_CLUSTER. */
  readonly explicit: boolean
}

/** Reads the names of the configured clusters and the labs, and the name that the operator has asked for. */
export const readNamedClusters = (invocation: Invocation, labs: LabLookup): NamedClusters => {
  const warn = (text: Message): void => printWrapped(invocation.terminal, advise`warning: ${text}`)
  const request = { ...buildConfigRequest(invocation), warn }
  const config = loadConfig(request)
  const explicitName = invocation.globals.cluster ?? (invocation.env['KDR_CLUSTER'] || undefined)
  const configured = Object.keys(config.settings.clusters ?? {})
  const unreadableLabsFolder = findUnreadableLabsFolder(getLabsFolder(invocation.env))

  return {
    request,
    config,
    configured,
    labs: labs.list(),
    unreadableLabsFolder,
    requestedName: explicitName ?? config.settings.default,
    explicit: explicitName !== undefined,
  }
}

/**
 * Chooses the requested cluster or lab, or else the only one. Throws `no-cluster`, `cluster-not-found`,
 * `cluster-ambiguous` (all exit 2), and the errors of the configuration.
 */
export const chooseFromNamedClusters = (clusters: NamedClusters, labs: LabLookup): ChosenCluster => {
  const { config, configured, request } = clusters
  const name = resolveClusterName(clusters, labs)
  if (configured.includes(name) && clusters.labs.includes(name)) {
    const hint = advise`rename one of them, or remove the lab: ${kdr('lab', 'down', '--name', name)}`
    throw usageError(`${name} is both a cluster in ${config.path} and a lab`, hint, 'cluster-ambiguous')
  }
  if (configured.includes(name))
    return { name, kind: 'config', settings: resolveClusterSettings(config, name, request) }

  const lab = clusters.labs.includes(name) ? labs.find(name) : null
  if (lab !== null) return { name, kind: 'lab', settings: buildLabSettings(name, lab) }
  const why =
    `there is no cluster ${name}${formatDidYouMean(name, [...configured, ...clusters.labs])}; ` +
    describeNamedClusters(clusters)
  throw usageError(
    why,
    formatNoClusterHint(clusters, advise`${kdrNext('clusters')} lists all clusters`),
    'cluster-not-found',
  )
}

/** Chooses a cluster of the configuration, or a lab. */
export const chooseNamedCluster = (invocation: Invocation, labs: LabLookup): ChosenCluster =>
  chooseFromNamedClusters(readNamedClusters(invocation, labs), labs)

const CLUSTER_FLAG_NAMES = ['bootstrap', 'namespace', 'release', 'context', 'project'] as const

export type ClusterFlags = Pick<CommonOptions, (typeof CLUSTER_FLAG_NAMES)[number]>

/** Beside --cluster, --context names no other cluster. It only replaces the configured context. */
const listGivenFlags = ({ options, globals }: Pick<Invocation, 'options' | 'globals'>) =>
  CLUSTER_FLAG_NAMES.filter(
    (name) =>
      options[name] !== undefined && !(name === 'context' && options.context?.trim() && globals.cluster !== undefined),
  )

const NAMESPACE_PATTERN = /^[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?$/

/**
 * Returns the flags that name a cluster without a configuration, or null if none was given. Throws `usageError` if they
 * contradict each other or --cluster, and for an empty value, as from an unset variable of a script.
 */
export const parseClusterFlags = ({ options, globals }: Invocation): ClusterFlags | null => {
  const given = listGivenFlags({ options, globals })
  const [first] = given
  if (first === undefined) return null

  const flags: ClusterFlags = Object.fromEntries(given.map((name) => [name, options[name]?.trim()]))
  const empty = given.find((name) => flags[name] === '')
  if (empty !== undefined)
    throw usageError(
      `--${empty} is empty`,
      advise`${kdrNext('clusters')} lists the clusters, with the flags that name them`,
    )
  if (globals.cluster !== undefined)
    throw usageError(
      `--${first} and --cluster cannot be used together`,
      'remove one of them: --cluster takes the settings from the configuration',
    )

  const ofKubernetes = given.find((name) => name === 'namespace' || name === 'context')
  if (flags.project !== undefined && ofKubernetes !== undefined)
    throw usageError(
      `--project and --${ofKubernetes} cannot be used together`,
      '--project is for Docker, --namespace and --context are for Kubernetes',
    )
  const formatContextFlag = (flag: string) => (flags.context ? ` ${flag} ${shellQuote(flags.context)}` : '')
  if (flags.namespace !== undefined && !NAMESPACE_PATTERN.test(flags.namespace))
    throw usageError(
      `--namespace ${flags.namespace} is not the name of a namespace`,
      `kubectl${formatContextFlag('--context')} get namespaces lists them`,
    )
  if (flags.release !== undefined && flags.namespace === undefined)
    throw usageError(
      '--release needs --namespace',
      `add the namespace of that release: helm${formatContextFlag('--kube-context')} list --all-namespaces shows it`,
    )
  return flags
}

/** Whether any flag that names a cluster by its location is given, valid or not. */
export const hasClusterFlags = (invocation: Pick<Invocation, 'options' | 'globals'>): boolean =>
  listGivenFlags(invocation).length > 0

/** Returns the same invocation for another cluster: the one with this name. */
export const withClusterName = (invocation: Invocation, cluster: string): Invocation => {
  const { bootstrap, namespace, release, context, project, commandConfig, kafkaUser, ...options } = invocation.options
  return { ...invocation, options, globals: { ...invocation.globals, cluster }, isOtherCluster: true }
}

/**
 * The flags that must have the same value when a run is resumed. --bootstrap and --context are not among them, because
 * addresses and names can change.
 */
const STABLE_CLUSTER_FLAGS = ['namespace', 'release', 'project'] as const

interface ClusterOfRun {
  readonly cluster: string
  /** The flags that named the cluster when the run began, or undefined if its name is enough. */
  readonly clusterFlags: readonly string[] | undefined
  /**
   * The configuration file that the run began with. A resume uses it from any folder, unless --config names another.
   */
  readonly config?: string | undefined
}

/**
 * Returns the invocation for the cluster of an earlier run. Throws `other-cluster` if the command names another one.
 */
export const withClusterOfRun = <Options extends CommonOptions>(
  invocation: Invocation<Options>,
  run: ClusterOfRun,
): Invocation<Options> => {
  const { cluster, clusterFlags = [] } = run
  const { options } = invocation
  const after = (flag: string): string | undefined =>
    clusterFlags.includes(flag) ? clusterFlags[clusterFlags.indexOf(flag) + 1] : undefined
  const other = STABLE_CLUSTER_FLAGS.find((name) => options[name] !== undefined && options[name] !== after(`--${name}`))
  if (other !== undefined)
    throw usageError(
      `the run works on ${cluster}, not on --${other} ${options[other]}`,
      `remove --${other}: the journal knows the cluster`,
      'other-cluster',
    )

  const optionsOfRun = omitUndefined({
    ...Object.fromEntries(CLUSTER_FLAG_NAMES.map((name) => [name, after(`--${name}`)])),
    // A login that is given now replaces the earlier one.
    ...((options.commandConfig ?? options.kafkaUser) === undefined && {
      commandConfig: after('--command-config'),
      kafkaUser: after('--kafka-user'),
    }),
  })

  const { cluster: _, config = run.config, ...globals } = invocation.globals
  const clusterName = run.clusterFlags === undefined ? cluster : after('--cluster')
  return {
    ...invocation,
    options: { ...optionsOfRun, ...options },
    globals: { ...globals, ...omitUndefined({ config, cluster: clusterName }) },
  }
}

/** Whether the cluster is a lab beside configured clusters. A run on it must leave nothing in their store. */
export const isPracticeLab = (invocation: Invocation, { kind }: Pick<ChosenCluster, 'kind'>): boolean =>
  kind === 'lab' && Object.keys(loadCommandConfig(invocation).settings.clusters ?? {}).length > 0
