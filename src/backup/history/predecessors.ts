// Says which clusters a cluster has replaced: its predecessors. A rebuilt cluster has a new id, so a store has the
// backups of one cluster under several ids. All functions are pure.
//
// - The note of a whole restore or of an accepted reset proves a predecessor. Only a proof lets its backups expire.
// - A noticed reset or equal addresses make one likely, which is enough to choose a backup. The former id that
//   kdr protect records in a chain's id rests on equal addresses too.
// - A cluster that has made a backup since, or that is still configured under another name, was only copied.
import { unique } from '../../collections.ts'
import { type Instant, parseInstant } from '../../units.ts'
import type { BackupManifest } from '../format/manifest.ts'
import { findFormerClusterId, isSavedCopy } from '../read/chain-ids.ts'
import type { ResetNote } from '../store/reset-notes.ts'

export type ClusterBackup = Pick<BackupManifest, 'cluster_id' | 'date' | 'chain'>

/** What the caller knows. Without notes, no predecessor is proven. */
export interface ClusterEvidence {
  /** The backups of all clusters, oldest first. */
  readonly backups: readonly ClusterBackup[]
  readonly notes?: readonly ResetNote[]
  /** The clusters that have had this one's addresses. */
  readonly lookalikes?: readonly (string | null)[]
  /** The clusters that are known to exist beside this one. */
  readonly others?: readonly (string | null)[]
}

interface Predecessor {
  readonly id: string | null
  readonly isProven: boolean
}

export const provesSuccession = ({ kind }: ResetNote): boolean => kind === 'restored' || kind === 'accepted'
const getSuccessionTime = ({ at, restoredAt }: ResetNote): Instant => restoredAt ?? at

/** Lists the clusters whose place this one has taken directly, once for each piece of evidence. */
const listReplacedClusters = (
  { backups, notes = [] }: ClusterEvidence,
  id: string | null,
  lookalikes: readonly (string | null)[],
): readonly Predecessor[] => {
  const firstOwn = backups.findIndex(({ cluster_id }) => cluster_id === id)
  const hasRunBeside = (other: string | null) =>
    firstOwn >= 0 && backups.findLastIndex(({ cluster_id }) => cluster_id === other) >= firstOwn
  const recorded = findFormerClusterId(backups.filter(({ cluster_id }) => cluster_id === id))
  const byAddress = (recorded === null ? lookalikes : [recorded, ...lookalikes]).filter((one) => !hasRunBeside(one))

  const events = notes.filter((note) => provesSuccession(note) || note.kind === 'noticed')
  // A cluster that was itself restored later is alive too, even before its next backup.
  const hasLivedSince = (other: string, time: Instant) =>
    backups.some(({ cluster_id, date }) => cluster_id === other && parseInstant(date) > time) ||
    events.some((note) => note.clusterId === other && getSuccessionTime(note) > time)
  const byNote = events.flatMap((note) => {
    const former = note.clusterId === id ? note.formerClusterId : null
    return former === null || hasLivedSince(former, getSuccessionTime(note))
      ? []
      : { id: former, isProven: provesSuccession(note) }
  })
  return [...byNote, ...byAddress.map((one) => ({ id: one, isProven: false }))]
}

/** Lists the predecessors of a cluster through all its rebuilds. One is proven only if every step back to it is. */
const listPredecessors = (evidence: ClusterEvidence, id: string | null): readonly Predecessor[] => {
  const { lookalikes = [], others = [] } = evidence
  const found = new Map([[id, true]])
  const visit = (next: string | null, isNextProven: boolean): void => {
    for (const former of listReplacedClusters(evidence, next, next === id ? lookalikes : [])) {
      const isProven = isNextProven && former.isProven
      const isNew = !found.has(former.id) || (isProven && !found.get(former.id))
      if (!isNew || others.includes(former.id)) continue
      found.set(former.id, isProven)
      visit(former.id, isProven)
    }
  }
  visit(id, true)
  found.delete(id)
  return Array.from(found, ([former, isProven]) => ({ id: former, isProven }))
}

/** Lists the ids of the proven and the likely predecessors. */
export const listFormerIds = (evidence: ClusterEvidence, id: string | null): readonly (string | null)[] =>
  listPredecessors(evidence, id).map((former) => former.id)

export const listProvenIds = (evidence: ClusterEvidence, id: string | null): readonly (string | null)[] =>
  listPredecessors(evidence, id).flatMap((former) => (former.isProven ? [former.id] : []))

/** Selects those of `ids` that none of the others has replaced. */
export const selectPresentIds = <Id extends string | null>(
  evidence: ClusterEvidence,
  ids: readonly Id[],
): readonly Id[] => {
  const replaced = new Set(ids.flatMap((id) => listFormerIds(evidence, id)))
  return ids.filter((id) => !replaced.has(id))
}

/** Returns the backups of a cluster, also those from before its rebuilds, oldest first. */
export const listClusterHistory = (
  backups: readonly BackupManifest[],
  clusterId: string | null,
  notes: readonly ResetNote[] = [],
): readonly BackupManifest[] => {
  const ids = new Set([clusterId, ...listFormerIds({ backups, notes }, clusterId)])
  return backups.filter(({ cluster_id }) => ids.has(cluster_id))
}

/** Returns the ids of the clusters that have a backup with topics, except clusters that a rebuilt one has replaced. */
export const listPresentClusters = (backups: readonly BackupManifest[]): readonly (string | null)[] => {
  const withTopics = backups.filter((one) => one.topics > 0 && !isSavedCopy(one))
  return selectPresentIds({ backups: withTopics }, unique(withTopics.map(({ cluster_id }) => cluster_id)))
}
