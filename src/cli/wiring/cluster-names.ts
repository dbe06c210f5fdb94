// The ways to name a cluster. Clusters of the configuration and labs have a name: --cluster wins over KDR_CLUSTER, and
// that over the configuration's default. --bootstrap, --namespace, --context and --project name any other cluster, and
// win over KDR_CLUSTER and the default. kdr never guesses among several clusters.
import { readdirSync } from 'node:fs'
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
import { usageError } from '../../errors.ts'
import { shellQuote } from '../../model/escaping.ts'
import { seconds } from '../../units.ts'
import { getTextOption, type Invocation } from '../invocation.ts'

export interface ChosenCluster {
  readonly name: string
  /** `found`: no file describes it. */
  readonly kind: 'config' | 'lab' | 'found'
  readonly settings: ClusterSettings
  /** The flags that name it, for printed commands and for a resume; undefined: `--cluster` and its name. */
  readonly flags?: readonly string[]
}

/** Finds labs by name. `openLabLookup` provides it: only the wiring may import labs. */
export interface LabLookup {
  list(): readonly string[]
  find(name: string): { readonly settings: PlatformSettings; readonly bootstrap: readonly string[]; readonly zookeeper: readonly string[] } | null
}

const LAB_STABILITY_INTERVAL_MS = seconds(5)

export const buildConfigRequest = ({ globals, env, terminal }: Invocation): ConfigRequest => ({
  file: globals.config,
  env,
  cwd: process.cwd(),
  registerSecrets: (secrets) => terminal.learn(secrets),
})

/** KDR_LABS keeps the labs in place when a full disk makes the operator move the state folder. */
export const getLabsFolder = (env: Invocation['env']): string => env['KDR_LABS'] || `${resolveStateDir(env)}/labs`

/** The folder of labs if this user may not read it, as after `sudo kdr lab up`. */
const findUnreadableLabsFolder = (home: string): string | null => {
  try {
    readdirSync(home)
    return null
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'EACCES' ? home : null
  }
}

export const describeNamedClusters = ({ config, configured, labs, hidden }: NamedClusters): string => {
  const names = [...configured, ...labs.map((name) => `${name} (lab)`)]
  if (names.length > 0) return `known clusters: ${names.join(', ')}`
  const none = config.path === null ? 'there is no configuration and no lab' : `${config.path} has no cluster yet`
  return hidden === null ? none : `${none}; this user may not read ${hidden}`
}

/** The hint: `several` if there are clusters to choose from, else how to get the first one. */
export const formatNoClusterHint = ({ config, configured, labs }: NamedClusters, several: string): string => {
  if (configured.length + labs.length > 0) return several
  return config.path === null
    ? 'kdr config init writes a commented example; kdr lab up makes a cluster to practise on'
    : `describe your cluster in ${config.path}: remove the # from its example, then run kdr config check`
}

const resolveClusterName = (clusters: NamedClusters): string => {
  if (clusters.requestedName !== undefined) return clusters.requestedName
  // A single cluster needs no name, whether it is configured or a lab.
  const [only, ...others] = [...clusters.configured, ...clusters.labs]
  if (only !== undefined && others.length === 0) return only
  const hint = formatNoClusterHint(clusters, 'name one with --cluster <name>, or set default: in the configuration')
  throw usageError(`no cluster was named; ${describeNamedClusters(clusters)}`, hint, 'no-cluster')
}

/** For a cluster that no file describes. */
export const DEFAULT_CLUSTER_SETTINGS = {
  tls: null,
  sasl: null,
  connect: null,
  schemaRegistry: DEFAULT_REGISTRY_SETTINGS,
  thresholds: {},
  notes: null,
} as const

const buildLabSettings = (name: string, labs: LabLookup): ClusterSettings | null => {
  const lab = labs.find(name)
  if (lab === null) return null
  return {
    ...DEFAULT_CLUSTER_SETTINGS,
    name,
    platform: lab.settings,
    bootstrap: lab.bootstrap,
    zookeeper: lab.zookeeper,
    stabilityInterval: LAB_STABILITY_INTERVAL_MS,
  }
}

/** The clusters that have a name of their own, and the one that the operator asked for. */
export interface NamedClusters {
  readonly request: ConfigRequest
  readonly config: LoadedConfig
  readonly configured: readonly string[]
  readonly labs: readonly string[]
  readonly hidden: string | null
  /** By `--cluster`, KDR_CLUSTER or the configuration's default. */
  readonly requestedName: string | undefined
  /** Asked for by `--cluster` or KDR_CLUSTER. */
  readonly explicit: boolean
}

export const readNamedClusters = (invocation: Invocation, labs: LabLookup): NamedClusters => {
  const request = buildConfigRequest(invocation)
  const config = loadConfig(request)
  const named = invocation.globals.cluster ?? (invocation.env['KDR_CLUSTER'] || undefined)
  const configured = Object.keys(config.settings.clusters ?? {})
  const hidden = findUnreadableLabsFolder(getLabsFolder(invocation.env))
  return { request, config, configured, labs: labs.list(), hidden, requestedName: named ?? config.settings.default, explicit: named !== undefined }
}

/** Throws `no-cluster`, `cluster-not-found`, `cluster-ambiguous` (all exit 2), and the errors of the configuration. */
export const chooseFromNamedClusters = (clusters: NamedClusters, labs: LabLookup): ChosenCluster => {
  const { config, configured, request } = clusters
  const name = resolveClusterName(clusters)
  if (configured.includes(name) && clusters.labs.includes(name)) {
    throw usageError(
      `${name} is both a cluster in ${config.path} and a lab`,
      `rename one of them, or remove the lab: kdr lab down --name ${shellQuote(name)}`,
      'cluster-ambiguous',
    )
  }
  if (configured.includes(name)) return { name, kind: 'config', settings: resolveClusterSettings(config, name, request) }
  const settings = clusters.labs.includes(name) ? buildLabSettings(name, labs) : null
  if (settings !== null) return { name, kind: 'lab', settings }
  const suggestion = formatDidYouMean(name, [...configured, ...clusters.labs])
  throw usageError(
    `there is no cluster ${name}${suggestion}; ${describeNamedClusters(clusters)}`,
    formatNoClusterHint(clusters, 'kdr clusters lists all'),
    'cluster-not-found',
  )
}

/** A cluster of the configuration, or a lab. */
export const chooseNamedCluster = (invocation: Invocation, labs: LabLookup): ChosenCluster => chooseFromNamedClusters(readNamedClusters(invocation, labs), labs)

const CLUSTER_FLAGS = { bootstrap: '--bootstrap', namespace: '--namespace', context: '--context', project: '--project' } as const
/** Says how to log in; it names a cluster only if nothing else does. */
const LOGIN_FLAGS = { commandConfig: '--command-config' } as const
type ClusterFlagName = keyof typeof CLUSTER_FLAGS
const CLUSTER_FLAG_NAMES = Object.keys(CLUSTER_FLAGS) as ClusterFlagName[]

export type ClusterFlags = Readonly<Partial<Record<ClusterFlagName, string>>>

/** Flags that name different clusters. */
const CONFLICTING_FLAGS: readonly (readonly [ClusterFlagName, ClusterFlagName])[] = [
  ['project', 'namespace'],
  ['project', 'context'],
]

const NAMESPACE_PATTERN = /^[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?$/

/**
 * The flags of this command; null if it has none. Throws `usageError` if they contradict each other or --cluster, and for an empty
 * value, which an unset variable of a script leaves.
 */
export const parseClusterFlags = (invocation: Invocation): ClusterFlags | null => {
  const given = CLUSTER_FLAG_NAMES.filter((name) => getTextOption(invocation, name) !== undefined)
  const [first] = given
  if (first === undefined) return null
  const flags: ClusterFlags = Object.fromEntries(given.map((name) => [name, getTextOption(invocation, name)?.trim()]))
  const empty = given.find((name) => flags[name] === '')
  if (empty !== undefined) throw usageError(`${CLUSTER_FLAGS[empty]} is empty`, 'kdr clusters lists the clusters, with the flags that name them')
  if (invocation.globals.cluster !== undefined)
    throw usageError(`${CLUSTER_FLAGS[first]} and --cluster cannot be used together`, `remove one of them: --cluster takes the settings from the configuration`)
  const conflict = CONFLICTING_FLAGS.find((pair) => pair.every((name) => flags[name] !== undefined))
  if (conflict !== undefined) {
    const [one, other] = conflict
    throw usageError(
      `${CLUSTER_FLAGS[one]} and ${CLUSTER_FLAGS[other]} cannot be used together`,
      '--project is for Docker, --namespace and --context are for Kubernetes',
    )
  }
  if (flags.namespace !== undefined && !NAMESPACE_PATTERN.test(flags.namespace))
    throw usageError(`--namespace ${flags.namespace} is not the name of a namespace`, 'kubectl get namespaces lists them')
  return flags
}

/** Whether any of these flags is given, valid or not. */
export const hasClusterFlags = ({ options }: Pick<Invocation, 'options'>): boolean => CLUSTER_FLAG_NAMES.some((name) => options[name] !== undefined)

/** Arguments of a suggested command, with the flags that name the cluster on this machine instead of `--cluster`. */
export const substituteClusterFlags = (flags: readonly string[] | undefined, words: readonly string[]): readonly string[] => {
  const at = words.indexOf('--cluster')
  return flags === undefined || at < 0 ? words : [...words.slice(0, at), ...flags, ...words.slice(at + 2)]
}

/** The same command for another cluster: the one with this name. */
export const withClusterName = (invocation: Invocation, cluster: string): Invocation => {
  const options = Object.fromEntries(Object.entries(invocation.options).filter(([name]) => !(name in CLUSTER_FLAGS || name in LOGIN_FLAGS)))
  return { ...invocation, options, globals: { ...invocation.globals, cluster } }
}

/** These names cannot change during a run; addresses can. */
const STABLE_CLUSTER_FLAGS: readonly ClusterFlagName[] = ['namespace', 'context', 'project']

/**
 * The command for the cluster of an earlier run. `words` are the flags that named it then; undefined: its name is enough. Throws
 * `other-cluster` if the command names another one.
 */
export const withClusterOfRun = (invocation: Invocation, run: { readonly cluster: string; readonly words: readonly string[] | undefined }): Invocation => {
  const { cluster, words = [] } = run
  const after = (flag: string): string | undefined => (words.includes(flag) ? words[words.indexOf(flag) + 1] : undefined)
  const other = STABLE_CLUSTER_FLAGS.find((name) => invocation.options[name] !== undefined && invocation.options[name] !== after(CLUSTER_FLAGS[name]))
  if (other !== undefined)
    throw usageError(
      `the run works on ${cluster}, not on ${CLUSTER_FLAGS[other]} ${invocation.options[other]}`,
      `remove ${CLUSTER_FLAGS[other]}: the journal knows the cluster`,
      'other-cluster',
    )
  const flags = Object.entries({ ...CLUSTER_FLAGS, ...LOGIN_FLAGS }).flatMap(([name, flag]) =>
    after(flag) === undefined ? [] : [[name, after(flag)] as const],
  )
  const options = { ...Object.fromEntries(flags), ...invocation.options }
  const { cluster: _, ...globals } = invocation.globals
  const named = run.words === undefined ? cluster : after('--cluster')
  return { ...invocation, options, globals: named === undefined ? globals : { ...globals, cluster: named } }
}
