// Decides whose backups a retention rule may delete: those of its own cluster, and those of that cluster's proven
// predecessors.
import { compact, pushToGroup, unique } from '../../collections.ts'
import type { BackupStoreReader } from '../../ports/backup-store.ts'
import { type ClusterEvidence, listProvenIds, selectPresentIds } from '../history/predecessors.ts'
import { scanBackupStore } from '../read/catalog.ts'
import type { CatalogCache } from '../read/catalog-cache.ts'
import { readAllNotes } from '../store/reset-notes.ts'
import { listSavedNames, type SavedClusterName } from '../store/saved-names.ts'

export interface StoredClusters extends Pick<ClusterEvidence, 'backups' | 'notes'> {
  /** The ids of the clusters that have backups. */
  readonly ids: readonly string[]
  readonly names: readonly SavedClusterName[]
}

/** The cluster to which a retention rule belongs. */
export interface RuleOwner {
  /** Null if the rule is the general one of the configuration, and no cluster is selected. */
  readonly name: string | null
  /** The configured clusters for which this rule does not hold. */
  readonly otherNames: readonly string[]
}

const listBackedUpIds = ({ backups }: ClusterEvidence) => unique(compact(backups.map(({ cluster_id }) => cluster_id)))

/** Throws the store's errors. */
export const readStoredClusters = async (
  store: BackupStoreReader,
  cache: CatalogCache,
  signal: AbortSignal,
): Promise<StoredClusters> => {
  const { backups } = await scanBackupStore(store, signal, cache)
  const ids = listBackedUpIds({ backups })
  const notes = ids.length > 1 ? await readAllNotes(store, signal) : []
  return { ids, backups, notes, names: await listSavedNames(store, signal) }
}

const listRecordedNames = ({ names }: StoredClusters, id: string | null): readonly string[] =>
  names.flatMap(({ clusterId, name }) => (clusterId === id ? name : []))

const describeStoredCluster = (clusters: StoredClusters, id: string): string => {
  const names = listRecordedNames(clusters, id)
  return names.length === 0 ? id : `${names.join(' or ')} (${id})`
}

/** A cluster that is still configured under another name was copied by a restore, and not replaced. */
const isOtherCluster = (clusters: StoredClusters, id: string, { name, otherNames }: RuleOwner): boolean => {
  const names = listRecordedNames(clusters, id)
  return names.some((one) => otherNames.includes(one)) && !names.some((one) => one === name)
}

/** A rule that belongs to no cluster cannot tell a renamed cluster from a copy, so other names mean another cluster. */
const listDifferentlyNamed = (clusters: StoredClusters, id: string | null): readonly string[] => {
  const own = listRecordedNames(clusters, id)
  const isOther = (other: string) => !listRecordedNames(clusters, other).some((name) => own.includes(name))
  return own.length === 0 ? [] : clusters.names.map(({ clusterId }) => clusterId).filter(isOther)
}

/** Describes each cluster of the store, without those that another has followed. */
export const describePresentClusters = (clusters: StoredClusters): readonly string[] =>
  selectPresentIds(clusters, clusters.ids).map((id) => describeStoredCluster(clusters, id))

/**
 * Returns the present id of the rule's cluster, or null if the store alone does not show it. With `isShared`, the
 * configuration gives this store to another cluster too, so its only backups may be those of either.
 */
export const findOwnerId = (clusters: StoredClusters, owner: RuleOwner, isShared: boolean): string | null => {
  const { name } = owner
  if (name === null) {
    const [only = null, ...others] = selectPresentIds(clusters, clusters.ids)
    return others.length > 0 || clusters.ids.some((id) => isOtherCluster(clusters, id, owner)) ? null : only
  }

  // An id inherits the names of its predecessors only if it has none. A restored copy has a name of its own.
  const listHistory = (id: string) => [id, ...listProvenIds(clusters, id)]
  const listKnownNames = (id: string) =>
    (listRecordedNames(clusters, id).length > 0 ? [id] : listHistory(id)).flatMap((one) =>
      listRecordedNames(clusters, one),
    )
  const named = clusters.ids.filter((id) => listKnownNames(id).includes(name))
  const [present = null, ...others] = selectPresentIds(clusters, named)
  if (present !== null) return others.length === 0 ? present : null

  if (isShared || clusters.ids.some((id) => listKnownNames(id).length > 0)) return null
  return clusters.ids.find((id) => clusters.ids.every((other) => listHistory(id).includes(other))) ?? null
}

/** Says, by cluster id, why the rule must keep the backups of each other cluster. `id` is that of its own cluster. */
export const mapForeignClusters = (
  clusters: StoredClusters,
  owner: RuleOwner,
  id: string | null,
): ReadonlyMap<string | null, string> => {
  const others = clusters.names.map(({ clusterId }) => clusterId).filter((one) => isOtherCluster(clusters, one, owner))
  if (owner.name === null) others.push(...listDifferentlyNamed(clusters, id))
  const own = id === null || others.includes(id) ? [] : [id, ...listProvenIds({ ...clusters, others }, id)]
  const explain = (other: string): string => {
    const cluster = describeStoredCluster(clusters, other)
    return others.includes(other)
      ? `it belongs to the cluster ${cluster}`
      : `kdr cannot tell whether its cluster, ${cluster}, is ${owner.name ?? 'the same one'} or a predecessor`
  }
  return new Map(clusters.ids.filter((other) => !own.includes(other)).map((other) => [other, explain(other)]))
}

/** Maps each cluster id to the ids of the clusters whose backups let its own expire. `foreign` is that of the rule. */
export const findSuccessors = async (
  store: BackupStoreReader,
  evidence: ClusterEvidence,
  foreign: ReadonlyMap<string | null, string> | undefined,
  signal: AbortSignal,
): Promise<ReadonlyMap<string | null, readonly string[]>> => {
  const ids = listBackedUpIds(evidence)
  const clusters = { ...evidence, ids, names: ids.length > 1 ? await listSavedNames(store, signal) : [] }
  const listOthers = (id: string) => (foreign === undefined ? listDifferentlyNamed(clusters, id) : [...foreign.keys()])
  const successors = new Map<string | null, string[]>()
  for (const id of ids)
    for (const former of listProvenIds({ ...clusters, others: listOthers(id) }, id)) pushToGroup(successors, former, id)
  return successors
}
