// Discovers Kafka clusters where kubectl and docker would look: in the current context of the kubeconfig, and in the
// Docker engine. It only lists pods and containers, and connects to no broker. This file also builds the errors for
// finding no cluster or several.
import { existsSync } from 'node:fs'
import type { KubeconfigChoice } from '../../adapters/kubernetes/kubeconfig-files.ts'
import { compact, omitUndefined } from '../../collections.ts'
import type { PlatformSettings } from '../../config/load.ts'
import { errorMessage, KdrError, usageError } from '../../errors.ts'
import { advise, formatKdrCommand, type Message } from '../../model/advice.ts'
import { shellQuote } from '../../model/escaping.ts'
import { formatDuration, type Millis, minutes, plural, seconds } from '../../units.ts'
import type { Invocation } from '../invocation.ts'
import { formatTable } from '../output/text.ts'
import {
  describeNamedClusters,
  formatNoClusterHint,
  type LabLookup,
  type NamedClusters,
  readNamedClusters,
} from './cluster-names.ts'

export interface DiscoveredCluster {
  /** `context/namespace`, or the compose project. */
  readonly name: string
  /** A short description, such as `Kubernetes, 3 Kafka pods`. */
  readonly what: string
  /** The flags that name it. */
  readonly flags: readonly string[]
  readonly platform: PlatformSettings
}

type SearchPlace = 'kubernetes' | 'docker'

/** The result of searching one platform. */
interface ClusterSearchResult {
  readonly place: SearchPlace
  /** Where kdr has searched, such as `context production`, or null if this machine has no such platform. */
  readonly at: string | null
  readonly found: readonly DiscoveredCluster[]
  /** Why the search failed or was incomplete; null if it was complete. */
  readonly problem: string | null
  /** Set if the search has run out of time: the time that it had. */
  readonly timedOutAfter?: Millis
}

interface ClusterSearcher {
  readonly place: ClusterSearchResult['place']
  readonly at: string
  /** Whether a login program or ssh must run first, which alone may take seconds. */
  readonly slow: boolean
  search(signal: AbortSignal, timeout: Millis): Promise<Pick<ClusterSearchResult, 'found' | 'problem'>>
}

/** The time for searching one platform, unless `--timeout` gives another. All are searched at once. */
const SEARCH_TIMEOUT_MS: Millis = seconds(1)
/**
 * The timeout for a second search on a platform with a slow login. kdr tries that only if it has found no cluster at
 * all.
 */
const SLOW_LOGIN_TIMEOUT_MS: Millis = seconds(10)

const failedSearch = (place: SearchPlace, problem: string, at: string | null = null): ClusterSearchResult => ({
  place,
  at,
  found: [],
  problem,
})

/** Returns the name, the flags and the platform settings for the Kafka in a Kubernetes namespace. */
export const buildNamespaceLocation = (
  context: string,
  namespace: string,
  release?: string,
): Pick<DiscoveredCluster, 'name' | 'flags' | 'platform'> => ({
  name: `${context}/${namespace}${release === undefined ? '' : `:${release}`}`,
  flags: ['--context', context, '--namespace', namespace, ...(release === undefined ? [] : ['--release', release])],
  platform: { kind: 'kubernetes', kubeconfig: null, context, namespace, selectors: omitUndefined({ release }) },
})

/** Returns the name, the flags and the platform settings for the Kafka in a compose project. */
export const buildComposeLocation = (project: string): Pick<DiscoveredCluster, 'name' | 'flags' | 'platform'> => ({
  name: project,
  flags: ['--project', project],
  platform: { kind: 'docker', project, host: null, context: null, files: [] },
})

const searchKubernetes = async (
  choice: KubeconfigChoice,
  signal: AbortSignal,
): Promise<Pick<ClusterSearchResult, 'found' | 'problem'>> => {
  const { findKafkaNamespaces } = await import('../../adapters/kubernetes/kafka-namespaces.ts')
  const { context, namespaces, only } = await findKafkaNamespaces(choice, signal)
  const found = namespaces.map(({ namespace, pods }) => ({
    ...buildNamespaceLocation(context, namespace),
    what: pods === 0 ? 'Kubernetes, no pod left' : `Kubernetes, ${plural(pods, 'Kafka pod')}`,
  }))
  return { found, problem: only === null ? null : `kdr may list the pods of namespace ${only} only` }
}

/** Prepares the search of Kubernetes. If no search is possible, it returns the failed result instead. */
const openKubernetesSearcher = async (
  choice: KubeconfigChoice,
  timeout: Millis,
  signal: AbortSignal,
): Promise<ClusterSearcher | ClusterSearchResult> => {
  const place = 'kubernetes'
  const [{ isRunningInPod, listKubeconfigFiles }, { findApiServer, assertApiServerListens }] = await Promise.all([
    import('../../adapters/kubernetes/kubeconfig-files.ts'),
    import('../../adapters/kubernetes/api-server.ts'),
  ])
  if (listKubeconfigFiles(choice).length === 0 && !isRunningInPod(choice.env))
    return failedSearch(place, 'no kubeconfig')

  const server = findApiServer(choice)
  const at = server === null ? 'kubeconfig' : `context ${server.context}`
  try {
    if (server !== null && !server.proxied) await assertApiServerListens(server, signal)
  } catch (error) {
    const problem = error instanceof KdrError ? error.message : `the API server ${server?.url} does not answer`
    return { ...failedSearch(place, problem, at), ...(signal.aborted && { timedOutAfter: timeout }) }
  }

  // Import the large Kubernetes library now, so that loading it does not count against the timeout of the search.
  await import('../../adapters/kubernetes/kafka-namespaces.ts')
  return {
    place,
    at,
    slow: server?.loginProgram === true,
    search: (searchSignal) => searchKubernetes(choice, searchSignal),
  }
}

/** Prepares the search of Docker. If no search is possible, it returns the failed result instead. */
const openDockerSearcher = async (env: Invocation['env']): Promise<ClusterSearcher | ClusterSearchResult> => {
  const place = 'docker'
  const [{ resolveDockerEndpoint }, { openDockerEngine }, { findKafkaProjects }] = await Promise.all([
    import('../../adapters/docker/endpoint.ts'),
    import('../../adapters/docker/engine.ts'),
    import('../../adapters/docker/identity/identifier.ts'),
  ])
  try {
    const endpoint = resolveDockerEndpoint({ host: null, context: null }, env)
    const at = `engine ${endpoint.host}`
    if (endpoint.socket !== null && !existsSync(endpoint.socket))
      return failedSearch(place, `no engine at ${endpoint.host}`)

    const engine = openDockerEngine(endpoint)
    const search = async (signal: AbortSignal, timeout: Millis) => {
      const projects = await findKafkaProjects(engine, timeout, signal).finally(() => engine.close())
      return {
        found: projects.map(({ project, containers }) => ({
          ...buildComposeLocation(project),
          what: `Docker, ${plural(containers, 'Kafka container')}`,
        })),
        problem: null,
      }
    }

    return { place, at, slow: endpoint.kind === 'ssh', search }
  } catch (error) {
    return failedSearch(place, errorMessage(error))
  }
}

const isSearcher = (source: ClusterSearcher | ClusterSearchResult): source is ClusterSearcher => 'search' in source

interface ClusterSearchScope {
  /** The context of the kubeconfig, or null for the current one. */
  readonly context: string | null
  readonly places: readonly ClusterSearchResult['place'][]
  /** True if kdr already knows another cluster. It then does not wait for a platform with a slow login. */
  readonly hasOther: boolean
}

/**
 * Searches the platforms in `places` for Kafka clusters. A failed search is a result with a `problem`; only an
 * interrupt throws.
 */
export const discoverClusters = async (
  { env, globals, interruption: { signal: interruption } }: Invocation,
  { context, places, hasOther }: ClusterSearchScope,
): Promise<ClusterSearchResult[]> => {
  const { deadline } = (await import('../../adapters/system/clock.ts')).systemClock
  const choice = { kubeconfig: null, context, env }
  const firstTimeout = globals.timeout ?? SEARCH_TIMEOUT_MS
  const open = {
    kubernetes: () => openKubernetesSearcher(choice, firstTimeout, deadline(firstTimeout, interruption)),
    docker: () => openDockerSearcher(env),
  }
  const sources = await Promise.all(places.map((place) => open[place]()))

  const search = async (source: ClusterSearcher, timeout: Millis): Promise<ClusterSearchResult> => {
    const signal = deadline(timeout, interruption)
    try {
      const result = { place: source.place, at: source.at, ...(await source.search(signal, timeout)) }
      // A search skips the containers that it could not identify in time, so it may lack a cluster.
      const problem = `no complete answer within ${formatDuration(timeout)}, so a cluster may be missing`
      return signal.aborted ? { ...result, problem, timedOutAfter: timeout } : result
    } catch (error) {
      interruption.throwIfAborted()
      if (!signal.aborted) return failedSearch(source.place, errorMessage(error), source.at)
      return {
        ...failedSearch(source.place, `no answer within ${formatDuration(timeout)}`, source.at),
        timedOutAfter: timeout,
      }
    }
  }

  const results = await Promise.all(
    sources.map((source) => (isSearcher(source) ? search(source, firstTimeout) : source)),
  )
  interruption.throwIfAborted()
  if (hasOther || firstTimeout >= SLOW_LOGIN_TIMEOUT_MS || results.some(({ found }) => found.length > 0)) return results

  return Promise.all(
    results.map((result, index) =>
      isSlowSearcher(sources[index]) && result.timedOutAfter !== undefined
        ? search(sources[index], SLOW_LOGIN_TIMEOUT_MS)
        : result,
    ),
  )
}

const isSlowSearcher = (source: ClusterSearcher | ClusterSearchResult | undefined): source is ClusterSearcher =>
  source !== undefined && isSearcher(source) && source.slow

interface ListedCluster {
  readonly name: string
  readonly source: 'configuration' | 'lab' | 'found'
  /** The platform, or null if kdr cannot tell. */
  readonly platform: PlatformSettings['kind'] | null
  readonly what: string
  /** The flags that name it. */
  readonly flags: readonly string[]
}

type ConfiguredPlace = {
  readonly kind: string
  readonly project?: string
  readonly namespace?: string
  readonly context?: string | null
}

/**
 * Whether two locations are the same. A configured cluster without a context uses the current one, so it matches any
 * context.
 */
const isSamePlace = (one: ConfiguredPlace, other: ConfiguredPlace): boolean =>
  one.kind === other.kind &&
  one.project === other.project &&
  one.namespace === other.namespace &&
  (one.context ?? other.context) === other.context

/**
 * Returns the platform of a lab, or null if its files are damaged. Such a lab is still listed, so that it can be
 * removed.
 */
const findLabPlatform = (labs: LabLookup, name: string): PlatformSettings | null => {
  try {
    return labs.find(name)?.settings ?? null
  } catch {
    return null
  }
}

const listConfiguredLocations = ({ config, configured }: NamedClusters): readonly (ConfiguredPlace | null)[] =>
  configured.map((name) => {
    const { docker, kubernetes, ...others } = config.settings.clusters?.[name]?.platform ?? {}
    if (docker !== undefined) return { kind: 'docker', project: docker.project }
    if (kubernetes !== undefined)
      return { kind: 'kubernetes', namespace: kubernetes.namespace, context: kubernetes.context ?? null }
    const [kind] = Object.keys(others)
    return kind === undefined ? null : { kind }
  })

/**
 * Returns the discovered clusters that have no name yet. It leaves out the clusters in `others`, and labs, because a
 * lab in Docker is a compose project too.
 */
export const filterUnnamedClusters = (
  searches: readonly ClusterSearchResult[],
  labs: LabLookup,
  others: readonly (ConfiguredPlace | null)[] = [],
): readonly DiscoveredCluster[] => {
  const namedLocations = [...labs.list().map((name) => findLabPlatform(labs, name)), ...others]
  return searches
    .flatMap(({ found }) => found)
    .filter(({ platform }) => !namedLocations.some((location) => location !== null && isSamePlace(location, platform)))
}

/** Discovers the clusters that are not labs, for a new configuration. */
export const discoverUnnamedClusters = async (
  invocation: Invocation,
  labs: LabLookup,
): Promise<readonly DiscoveredCluster[]> =>
  filterUnnamedClusters(
    await discoverClusters(invocation, { context: null, places: ['kubernetes', 'docker'], hasOther: false }),
    labs,
  )

const PLATFORM_LABELS: Readonly<Record<string, string>> = {
  docker: 'Docker',
  kubernetes: 'Kubernetes',
  hosts: 'hosts with systemd',
  process: 'processes',
}

/** Lists the configured clusters, the labs and the discovered clusters, and returns the searches too. */
export const listAllClusters = async (invocation: Invocation, labs: LabLookup) => {
  const known = readNamedClusters(invocation, labs)
  const configuredLocations = listConfiguredLocations(known)
  const hasOther = known.configured.length + known.labs.length > 0
  const searches = await discoverClusters(invocation, { context: null, places: ['kubernetes', 'docker'], hasOther })
  const { config } = invocation.globals

  const toListedCluster = (name: string, source: ListedCluster['source'], kind: string | undefined): ListedCluster => ({
    name,
    source,
    platform: (kind as ListedCluster['platform'] | undefined) ?? null,
    what: compact([source, kind !== undefined && (PLATFORM_LABELS[kind] ?? kind)]).join(', '),
    flags: ['--cluster', name, ...(config === undefined || source === 'lab' ? [] : ['--config', config])],
  })

  const clusters = [
    ...known.configured.map((name, index) => toListedCluster(name, 'configuration', configuredLocations[index]?.kind)),
    ...known.labs.map((name) => toListedCluster(name, 'lab', findLabPlatform(labs, name)?.kind)),
    ...filterUnnamedClusters(searches, labs, configuredLocations).map(
      ({ name, platform, what, flags }): ListedCluster => ({
        name,
        source: 'found',
        platform: platform.kind,
        what,
        flags,
      }),
    ),
  ]
  return { known, clusters, searches }
}

const noClusterError = (message: string, lines: readonly string[], hint: Message): KdrError =>
  new KdrError(`${message}: ${lines.map((line) => line.trim().replaceAll(/ {2,}/g, ' ')).join('; ')}`, {
    code: 'no-cluster',
    exit: 'usage',
    hint,
    lines: [`${message}:`, ...lines],
  })

export const formatClusterFlags = ({ flags }: Pick<DiscoveredCluster, 'flags'>): string =>
  flags.map(shellQuote).join(' ')

/** Says why the search of one platform found nothing. */
export const formatClusterSearch = ({ place, at, problem }: ClusterSearchResult): string => {
  const where = `${PLATFORM_LABELS[place]}${at === null ? '' : `, ${at}`}`
  const nothingFound = place === 'docker' ? 'no compose project with Kafka' : 'no pod with the labels of Kafka'
  return `${where}: ${problem ?? nothingFound}`
}

/** Returns the searches that failed. A platform that this machine does not have is no failure. */
const filterFailedSearches = (searches: readonly ClusterSearchResult[]): readonly ClusterSearchResult[] =>
  searches.filter(({ at, problem }) => at !== null && problem !== null)

const FLAG_BY_PLACE = { kubernetes: '--namespace NAME', docker: '--project NAME' } as const

/** Returns a flag that gives a search more time than it had. */
const formatLongerTimeout = (had: Millis): string =>
  had < seconds(30) ? '--timeout 30s' : `--timeout ${Math.min(60, Math.ceil((2 * had) / minutes(1)))}m`

/** Says how to get past the platforms that were too slow. Returns null if no search has run out of time. */
export const adviseOnSlowSearches = (searches: readonly ClusterSearchResult[]): string | null => {
  const slow = searches.filter(({ timedOutAfter }) => timedOutAfter !== undefined)
  if (slow.length === 0) return null
  const flags = slow.map(({ place }) => FLAG_BY_PLACE[place]).join(' or ')
  const longer = formatLongerTimeout(Math.max(...slow.map(({ timedOutAfter = 0 }) => timedOutAfter)))
  return `search longer with ${longer}, or name the cluster with ${flags}, which needs no search`
}

/** Returns a sentence about the failed searches to append to a message, or an empty text if none has failed. */
export const formatFailedSearches = (searches: readonly ClusterSearchResult[]): string => {
  const failures = filterFailedSearches(searches).map(formatClusterSearch)
  const parts = compact([...failures, adviseOnSlowSearches(searches)])
  return parts.length === 0 ? '' : `. It could not search everything: ${parts.join('; ')}`
}

export const ambiguousClusterError = (
  found: readonly Omit<DiscoveredCluster, 'platform'>[],
  searches: readonly ClusterSearchResult[],
): KdrError => {
  const rows = formatTable(found.map((each) => [each.name, each.what, formatClusterFlags(each)])).map(
    (row) => `  ${row}`,
  )
  const [first] = found
  const hint = advise`add the flags of one of them, as in ${formatKdrCommand(['diagnose'], first)}`
  return noClusterError(
    'no cluster was named, and kdr found several',
    [...rows, ...filterFailedSearches(searches).map(formatClusterSearch)],
    hint,
  )
}

/** Builds the error for a command that would change a cluster which kdr has only discovered. */
export const unnamedClusterError = (found: DiscoveredCluster): KdrError =>
  usageError(
    `no cluster was named; kdr found ${found.name}, but changes only a cluster that you name`,
    `if you mean that one, add ${formatClusterFlags(found)}`,
    'no-cluster',
  )

export const noKafkaFoundError = (named: NamedClusters, searches: readonly ClusterSearchResult[]): KdrError =>
  noClusterError(
    `no cluster was named; ${describeNamedClusters(named)}, and kdr found no Kafka`,
    searches.map(formatClusterSearch),
    adviseOnSlowSearches(searches) ??
      advise`add the address of a broker, as in --bootstrap kafka-1:9092; ${formatNoClusterHint(named, '')}`,
  )

export const emptyContextError = (context: string, searches: readonly ClusterSearchResult[]): KdrError =>
  noClusterError(
    `kdr found no Kafka in context ${context}`,
    searches.map(formatClusterSearch),
    adviseOnSlowSearches(searches) ?? 'name its namespace, too: --namespace kafka',
  )
