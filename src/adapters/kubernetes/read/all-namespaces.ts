// Lists objects in every namespace that kdr may read, and notes where it could not look. One request for the whole
// Kubernetes cluster comes first. Only if that is refused does kdr ask namespace by namespace. The answers stay plain
// JSON, because the typed APIs need seconds to convert thousands of objects.
import type { V1Namespace } from '@kubernetes/client-node'
import { joinTruncated, omitUndefined, unique } from '../../../collections.ts'
import { errorMessage, hasCode } from '../../../errors.ts'
import { mapConcurrently } from '../../../ports/async.ts'
import type { KubeClient } from '../client.ts'
import { buildApiPath } from '../objects.ts'
import { readAllPages } from '../resources.ts'

const API_VERSIONS = {
  namespaces: 'v1',
  pods: 'v1',
  services: 'v1',
  configmaps: 'v1',
  deployments: 'apps/v1',
  statefulsets: 'apps/v1',
  daemonsets: 'apps/v1',
  jobs: 'batch/v1',
  cronjobs: 'batch/v1',
  horizontalpodautoscalers: 'autoscaling/v2',
} as const
type SearchedResource = keyof typeof API_VERSIONS

export const PARALLEL_SEARCH_REQUESTS = 8
const MAX_NAMED_NAMESPACES = 20

/** A list that kdr could not read to its end. */
export interface SearchGap {
  readonly resource: SearchedResource
  /** null stands for all namespaces that kdr has not asked one by one. */
  readonly namespace: string | null
  readonly why: string
  readonly isRefused: boolean
}

export interface SearchedList<T> {
  readonly items: readonly T[]
  readonly gaps: readonly SearchGap[]
}

interface ListRequest<Item, Kept> {
  readonly resource: SearchedResource
  readonly fieldSelector?: string
  /** Reduces each object as its page arrives, so that a large list is never in memory. */
  readonly keep: (item: Item) => readonly Kept[]
}

/** Describes a failed read. `deadline` is the signal that it was made with. */
export const toSearchGap = (
  at: Pick<SearchGap, 'resource' | 'namespace'>,
  error: unknown,
  deadline: AbortSignal,
): SearchGap => {
  if (hasCode(error, 'forbidden')) return { ...at, why: 'not allowed', isRefused: true }
  return { ...at, why: deadline.aborted ? 'no complete answer in time' : errorMessage(error), isRefused: false }
}

/** Lists one namespace, or all if it is null. It never rejects, and keeps the pages that came before a failure. */
const listReducedObjects = async <Item, Kept>(
  client: KubeClient,
  { resource, fieldSelector, keep }: ListRequest<Item, Kept>,
  namespace: string | null,
  deadline: AbortSignal,
): Promise<SearchedList<Kept>> => {
  const scope = namespace === null ? '' : `/namespaces/${encodeURIComponent(namespace)}`
  const path = `${buildApiPath(API_VERSIONS[resource])}${scope}/${resource}`
  let items: readonly Kept[] = []
  try {
    await readAllPages(async ({ limit, _continue }) => {
      const query = omitUndefined({ limit: String(limit), continue: _continue, fieldSelector })
      const page = await client.request<{ items?: Item[] | null; metadata?: { continue?: string } }>(
        deadline,
        { verb: 'list', resource, namespace },
        { method: 'GET', path, query },
      )
      items = [...(_continue === undefined ? [] : items), ...(page.items ?? []).flatMap(keep)]
      return { items: [], metadata: omitUndefined({ _continue: page.metadata?.continue }) }
    })
    return { items, gaps: [] }
  } catch (error) {
    return { items, gaps: [toSearchGap({ resource, namespace }, error, deadline)] }
  }
}

/**
 * Returns the function that lists a kind everywhere. `known` are the namespaces to ask if kdr may not list namespaces.
 * Its second argument leaves out the namespaces that have refused other kinds already.
 */
export const createNamespaceLister = (client: KubeClient, known: readonly string[], deadline: AbortSignal) => {
  let listed: Promise<SearchedList<string>> | undefined
  const keepName = ({ metadata }: V1Namespace) => [metadata?.name ?? '']

  return async <Item, Kept>(
    request: ListRequest<Item, Kept>,
    closed?: Promise<ReadonlySet<string>>,
  ): Promise<SearchedList<Kept>> => {
    const everywhere = await listReducedObjects(client, request, null, deadline)
    if (!everywhere.gaps.some(({ isRefused }) => isRefused)) return everywhere

    listed ??= listReducedObjects(client, { resource: 'namespaces', keep: keepName }, null, deadline)
    const [namespaces, skipped] = [await listed, await closed]
    // The known namespaces come first, in case the time runs out.
    const names = unique([...known, ...namespaces.items]).filter((name) => skipped?.has(name) !== true)
    const lists = await mapConcurrently(names, PARALLEL_SEARCH_REQUESTS, (name) =>
      listReducedObjects(client, request, name, deadline),
    )
    return {
      items: lists.flatMap(({ items }) => items),
      gaps: [...(namespaces.gaps.length > 0 ? everywhere.gaps : []), ...lists.flatMap(({ gaps }) => gaps)],
    }
  }
}

/** Returns the namespaces in which none of these lists could be read. */
export const findClosedNamespaces = (lists: readonly SearchedList<unknown>[]): ReadonlySet<string> =>
  lists
    .map(({ gaps }) => new Set(gaps.flatMap(({ namespace }) => namespace ?? [])))
    .reduce((closed, next) => closed.intersection(next))

/**
 * Says where kdr could not look, as `cronjobs in namespace shop (not allowed)`. Namespaces with the same gaps share a
 * line. `known` is as for `createNamespaceLister`.
 */
export const describeSearchGaps = (gaps: readonly SearchGap[], known: readonly string[]): readonly string[] => {
  const places = Array.from(Map.groupBy(gaps, ({ namespace, why }) => `${namespace} ${why}`).values(), (group) => {
    const resources = unique(group.map(({ resource }) => resource))
    const isClosed = resources.includes('deployments') && resources.includes('pods')
    return { ...(group[0] as SearchGap), what: isClosed ? '' : `${resources.join(', ')} in ` }
  })
  const groups = Map.groupBy(places, ({ namespace, what, why }) => `${namespace === null} ${what} ${why}`)
  return Array.from(groups.values(), (group) => {
    const { what, why, isRefused } = group[0] as (typeof places)[number]
    const names = group.flatMap(({ namespace }) => namespace ?? [])
    if (names.length > 0)
      return `${what}namespace${names.length === 1 ? '' : 's'} ${joinTruncated(names, MAX_NAMED_NAMESPACES)} (${why})`
    return `${what}${isRefused ? `other namespaces than ${known.join(', ')}` : 'all namespaces'} (${why})`
  })
}
