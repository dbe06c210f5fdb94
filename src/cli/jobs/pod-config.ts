// Builds the configuration for the pods in which kdr runs on Kubernetes, from the operator's own configuration. The
// pods get no kubeconfig, and read every file and secret value from one Kubernetes Secret. kdr prints the command that
// creates this Secret, but never its content.
import { createRequire } from 'node:module'
import { basename } from 'node:path'
import { getConfigBaseDir, loadConfig } from '../../config/load.ts'
import { resolvePairSettings } from '../../config/pairs.ts'
import { resolveConfigPath } from '../../config/references.ts'
import { mergeRebuildLogin } from '../../config/resolve-cluster.ts'
import type { ClusterSection } from '../../config/schema.ts'
import { shellQuote } from '../../model/escaping.ts'
import type { ChosenCluster } from '../../operations/world.ts'
import type { Invocation } from '../invocation.ts'
import { buildConfigRequest } from '../wiring/cluster-names.ts'

const require = createRequire(import.meta.url)

/**
 * Formats documents as YAML. Long lines stay whole, and a text is quoted where YAML 1.2 or kubectl would read something
 * else, as with `no` or `1_000`. The library is large, so it is loaded only here.
 */
export const formatYamlDocuments = (documents: readonly unknown[]): string => {
  const { stringify } = require('yaml') as typeof import('yaml')
  return documents
    .map((document) => stringify(document, { compat: 'yaml-1.1', lineWidth: 0, aliasDuplicateObjects: false }))
    .join('---\n')
}

type ConfigValue = unknown
type ConfigSection = Readonly<Record<string, ConfigValue>>

const isConfigSection = (value: ConfigValue): value is ConfigSection =>
  typeof value === 'object' && value !== null && !Array.isArray(value)

export interface PodConfig {
  /** The content of the pods' config.yaml. */
  readonly settings: ConfigSection
  /** The environment variables that the pods read from the Secret. */
  readonly variables: readonly string[]
  /** Options of `kubectl create secret generic`; empty: no Secret is needed. */
  readonly options: readonly string[]
}

/**
 * Chooses an unused key for a file in the Secret. A key may have only letters, digits, dots, dashes and underscores.
 */
const chooseSecretKey = (path: string, taken: ReadonlyMap<string, string>): string => {
  const plain =
    basename(path)
      .replaceAll(/[^-.\w]/g, '_')
      .replace(/^\.+/, '_') || 'file'
  for (let count = 1; ; count += 1) {
    const key = count === 1 ? plain : `${count}-${plain}`
    if (!taken.has(key) || taken.get(key) === path) return key
  }
}

/** Sections of the configuration that a backup needs. */
const POD_CONFIG_SECTIONS = ['kafka', 'zookeeper', 'connect', 'schemaRegistry', 'backup'] as const
/** Keys that name a file. */
const FILE_KEYS: ReadonlySet<string> = new Set([
  'truststore',
  'keystore',
  'commandConfig',
  'to',
  'ca',
  'cert',
  'key',
  'keytab',
  'krb5Config',
])

/** The keys of `backup` whose durations were parsed into milliseconds. They need a unit when they are written again. */
const DURATION_KEYS: ReadonlySet<string> = new Set(['retryTimeout', 'every', 'maxAge', 'survey', 'verify'])

interface PodConfigSources {
  readonly platform: ConfigSection
  readonly backup: ConfigSection
  readonly base: string
  readonly home: string | null
  /** Further variables that the Secret must have, such as those that a client.properties reads. */
  readonly variables?: readonly string[] | undefined
  readonly pairs?: PodPairs | undefined
}

/** The `pairs` and `clusters` sections with which pods reach the other cluster of a pair. */
interface PodPairs {
  readonly pairs: ConfigSection
  readonly clusters: ConfigSection
  /** The other clusters that pods cannot reach without a kubeconfig. Their pairs are left out of the configuration. */
  readonly unreachable: readonly string[]
}

/** Reads the pairs that the cluster belongs to, reduced to what a pod needs to watch their mirror. */
export const readPodPairs = (invocation: Invocation, cluster: string): PodPairs => {
  const { pairs, clusters } = loadConfig(buildConfigRequest(invocation)).settings
  const clusterPairs = Object.entries(pairs ?? {}).flatMap(([name, pair]) => {
    const names = Object.values(pair.clusters)
    const other = names.find((each) => each !== cluster) ?? ''
    return names.includes(cluster) ? { name, pair, other, kafka: clusters?.[other]?.kafka } : []
  })

  // A pod has no kubeconfig for the other cluster. So it can neither look up that cluster's addresses, nor read the
  // Secret of a `user` there.
  const reachable = clusterPairs.filter(({ kafka }) => kafka?.bootstrap !== undefined && kafka.user === undefined)
  const toText = (length: number) => `${length}ms`
  const toPodPair = ({ name, pair }: (typeof clusterPairs)[number]) => {
    const { policy, bookmarks, objectives } = resolvePairSettings(name, pair)
    return {
      clusters: pair.clusters,
      // The pods only watch the mirror, and never stop or start it.
      mirror: { manual: true, ...(policy !== null && { policy }) },
      bookmarks: { every: toText(bookmarks.every), keep: toText(bookmarks.keep) },
      objectives: { rpo: toText(objectives.rpo) },
    }
  }

  return {
    pairs: Object.fromEntries(reachable.map((each) => [each.name, toPodPair(each)])),
    clusters: Object.fromEntries(reachable.map(({ other, kafka }) => [other, { kafka }])),
    unreachable: clusterPairs.filter((each) => !reachable.includes(each)).map(({ other }) => other),
  }
}

/**
 * Builds the pods' configuration, and moves its files and secrets into the Secret. `base` and `home` resolve the
 * relative paths in `cluster`.
 */
export const buildPodConfig = (
  name: string,
  cluster: ConfigSection,
  { platform, backup, base, home, variables: clientVariables, pairs }: PodConfigSources,
): PodConfig => {
  const files = new Map<string, string>()
  const variables = new Set(clientVariables)
  const moveToSecret = (file: string): string => {
    const path = resolveConfigPath(file, base, home)
    const key = chooseSecretKey(path, files)
    files.set(key, path)
    return key
  }

  /** Copies a value. On the way, it moves files into the Secret, and notes the variables that the pods need. */
  const copyForPod = (value: ConfigValue, key: string): ConfigValue => {
    if (typeof value === 'string') return FILE_KEYS.has(key) ? moveToSecret(value) : value
    if (typeof value === 'number' && DURATION_KEYS.has(key)) return `${value}ms`
    if (Array.isArray(value)) return value.map((each) => copyForPod(each, ''))
    if (!isConfigSection(value)) return value
    if (typeof value['file'] === 'string' && Object.keys(value).length === 1)
      return { file: moveToSecret(value['file']) }
    if (typeof value['env'] === 'string' && Object.keys(value).length === 1) variables.add(value['env'])
    return Object.fromEntries(Object.entries(value).map(([inner, each]) => [inner, copyForPod(each, inner)]))
  }

  const sections: ConfigSection = { ...cluster, backup }
  const clusterSections = Object.fromEntries(
    POD_CONFIG_SECTIONS.flatMap((key) => (sections[key] === undefined ? [] : [[key, copyForPod(sections[key], key)]])),
  )
  const otherClusters = copyForPod(pairs?.clusters ?? {}, '') as ConfigSection

  return {
    settings: {
      clusters: { [name]: { platform, ...clusterSections }, ...otherClusters },
      ...(Object.keys(otherClusters).length > 0 && { pairs: pairs?.pairs }),
    },
    variables: [...variables],
    options: [
      // The shell ignores the empty quotes. Without them, kdr's redaction would take `kafka-password=…` for a password
      // and hide the rest.
      ...Array.from(files, ([key, path]) => `--from-file=${key}""=${shellQuote(path)}`),
      ...Array.from(variables, (variable) => `--from-literal=${variable}""="$${variable}"`),
    ],
  }
}

/**
 * Returns the section `kafka` for the login that flags or a client.properties have set, or null if they set none. A
 * client.properties goes into the Secret unchanged, with every file that it names.
 */
const buildKafkaSection = (
  { kind, settings }: ChosenCluster,
  configured?: ClusterSection['kafka'],
): ConfigSection | null => {
  const { commandConfig, clientInputs, tls, kafkaUser: user } = settings
  const bootstrap = settings.bootstrap.length > 0 ? { bootstrap: settings.bootstrap } : {}
  if (commandConfig !== undefined) return { ...bootstrap, commandConfig, movedFiles: clientInputs?.files ?? [] }
  if (user !== undefined) {
    // The user's Secret has the login, so keep only the certificate authorities.
    const { cert, key, keystore, keystorePassword, keyPassword, ...trust } = configured?.tls ?? {}
    return { ...bootstrap, ...(tls !== null && { tls: trust }), user }
  }
  return kind !== 'config' && tls !== null ? { ...bootstrap, tls: {} } : null
}

/**
 * Returns the configuration of this cluster as it is in the file, with the login that is in effect. In the result,
 * `general` is the top-level section `backup`, and `base` and `home` resolve relative paths.
 */
export const readClusterSections = (invocation: Invocation, chosen: ChosenCluster) => {
  const request = buildConfigRequest(invocation)
  const config = loadConfig(request)
  const configured = chosen.kind === 'config' ? config.settings.clusters?.[chosen.name] : undefined
  // If kdr logs in with `rebuildLogin`, the pods must too. During a restore, kdr keeps clients out with DENY ACLs, and
  // these would also block the usual login.
  const rebuildLogin = configured !== undefined && chosen.settings.isRebuildLogin ? mergeRebuildLogin(configured) : null
  const kafka = buildKafkaSection(chosen, rebuildLogin ?? configured?.kafka) ?? rebuildLogin
  return {
    base: getConfigBaseDir(config, request.cwd),
    home: config.home,
    cluster: { ...configured, ...(kafka === null ? {} : { kafka }) },
    general: config.settings.backup ?? {},
  }
}
