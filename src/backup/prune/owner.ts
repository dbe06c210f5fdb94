// Decides whose backups a retention rule may delete: those of its own cluster, and those of that cluster's
// predecessors. A predecessor is a cluster id that the note of a restore or of an accepted reset names, and that has
// made no backup since. Equal addresses prove nothing, so neither do the links that kdr derives from them.
import { compact, unique } from '../../collections.ts'
import type { BackupStoreReader } from '../../ports/backup-store.ts'
import { parseInstant } from '../../units.ts'
import type { BackupManifest } from '../format/manifest.ts'
import { scanBackupStore } from '../read/catalog.ts'
import type { CatalogCache } from '../read/catalog-cache.ts'
import { type ResetNote, readAllNotes } from '../resets/notes.ts'
import { listSavedNames, type SavedClusterName } from '../saved-names.ts'

export interface StoredClusters {
  /** The ids of the clusters that have backups. */
  readonly ids: readonly string[]
  /** The notes that say that one cluster has followed another, which has made no backup since. */
  readonly successions: readonly Pick<ResetNote, 'kind' | 'clusterId' | 'formerClusterId'>[]
  readonly names: readonly SavedClusterName[]
}

/** The cluster to which a retention rule belongs. */
export interface RuleOwner {
  /** Null if the rule is the general one of the configuration, and no cluster is selected. */
  readonly name: string | null
  /** The configured clusters for which this rule does not hold. */
  readonly otherNames: readonly string[]
}

const PROVING_KINDS: readonly ResetNote['kind'][] = ['restored', 'accepted']

const listSuccessions = (notes: readonly ResetNote[], backups: readonly BackupManifest[]) =>
  notes.filter(
    ({ kind, at, restoredAt = at, clusterId, formerClusterId }) =>
      (kind === 'noticed' || PROVING_KINDS.includes(kind)) &&
      formerClusterId !== clusterId &&
      !backups.some(({ cluster_id, date }) => cluster_id === formerClusterId && parseInstant(date) > restoredAt),
  )

/** Throws the store's errors. */
export const readStoredClusters = async (
  store: BackupStoreReader,
  cache: CatalogCache,
  signal: AbortSignal,
): Promise<StoredClusters> => {
  const { backups } = await scanBackupStore(store, signal, cache)
  const ids = unique(compact(backups.map(({ cluster_id }) => cluster_id)))
  const notes = ids.length > 1 ? await readAllNotes(store, signal) : []
  return { ids, successions: listSuccessions(notes, backups), names: await listSavedNames(store, signal) }
}

const listRecordedNames = ({ names }: StoredClusters, id: string): readonly string[] =>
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

/** Leaves out the resets that kdr has only noticed, which may rest on equal addresses. */
const listProofs = ({ successions }: StoredClusters) => successions.filter(({ kind }) => PROVING_KINDS.includes(kind))

/** Returns this id, and all ids that these notes lead back to. */
const traceBack = (id: string, successions: StoredClusters['successions']): readonly string[] => {
  const ids = new Set([id])
  // Iterating over a Set also visits the ids that the loop adds, so this follows several rebuilds back.
  for (const each of ids)
    for (const { clusterId, formerClusterId } of successions)
      if (clusterId === each && formerClusterId !== null) ids.add(formerClusterId)
  return [...ids]
}

/** Selects those of `ids` that none of the others has followed. */
const selectPresent = ({ successions }: StoredClusters, ids: readonly string[]): readonly string[] => {
  const former = new Set(ids.flatMap((id) => traceBack(id, successions).slice(1)))
  return ids.filter((id) => !former.has(id))
}

/** Describes each cluster of the store, without those that another has followed. */
export const describePresentClusters = (clusters: StoredClusters): readonly string[] =>
  selectPresent(clusters, clusters.ids).map((id) => describeStoredCluster(clusters, id))

/**
 * Returns the present id of the rule's cluster, or null if the store alone does not show it. With `isShared`, the
 * configuration gives this store to another cluster too, so its only backups may be those of either.
 */
export const findOwnerId = (clusters: StoredClusters, owner: RuleOwner, isShared: boolean): string | null => {
  const { name } = owner
  if (name === null) {
    const [only = null, ...others] = selectPresent(clusters, clusters.ids)
    return others.length > 0 || clusters.ids.some((id) => isOtherCluster(clusters, id, owner)) ? null : only
  }

  // An id inherits the names of its predecessors only if it has none. A restored copy has a name of its own.
  const listHistory = (id: string) => traceBack(id, listProofs(clusters))
  const listKnownNames = (id: string) =>
    (listRecordedNames(clusters, id).length > 0 ? [id] : listHistory(id)).flatMap((one) =>
      listRecordedNames(clusters, one),
    )
  const named = clusters.ids.filter((id) => listKnownNames(id).includes(name))
  const [present = null, ...others] = selectPresent(clusters, named)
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
  const proofs = listProofs(clusters).filter(
    ({ formerClusterId }) => !isOtherCluster(clusters, formerClusterId ?? '', owner),
  )
  const own = id === null || isOtherCluster(clusters, id, owner) ? [] : traceBack(id, proofs)
  const explain = (other: string): string => {
    const cluster = describeStoredCluster(clusters, other)
    return isOtherCluster(clusters, other, owner)
      ? `it belongs to the cluster ${cluster}`
      : `kdr cannot tell whether its cluster, ${cluster}, is ${owner.name ?? 'the same one'} or a predecessor`
  }
  return new Map(clusters.ids.filter((other) => !own.includes(other)).map((other) => [other, explain(other)]))
}
