// Finds out from a backup store whether a cluster was reset. A store may have the backups of several clusters, and a
// reset may change the cluster id, so this file also decides which other ids were this cluster's.

import { compact } from '../../collections.ts'
import { KdrError } from '../../errors.ts'
import type { SavedSurvey } from '../../model/saved-survey.ts'
import type { BackupStoreReader } from '../../ports/backup-store.ts'
import { days, type Instant } from '../../units.ts'
import type { BackupManifest } from '../format/manifest.ts'
import type { BackupListing } from '../read/links.ts'
import { type ResetNote, readAllNotes } from '../store/reset-notes.ts'
import { canBelongToCluster, listSavedSurveys, type SavedSurveyFile } from '../store/saved-surveys.ts'
import {
  type ClusterIds,
  type EarlierState,
  findStateBeforeReset,
  readBackupState,
  type StateFile,
  sharesTopic,
  skipDamagedFile,
  toBackupFiles,
  toSurveyFile,
} from './cluster-states.ts'
import { findBackupBeforeTruncation } from './noted-losses.ts'
import { hasOpenNote, hasWitness, listSettlingNotes, selectClusterNotes } from './notes.ts'
import { listFormerIds } from './predecessors.ts'

/** Older releases wrote no notes. A reset without one is settled once the new topics have had records for this long. */
const CONFIRMED_AFTER_MS = days(7)
const MAX_READ_ATTEMPTS = 5

const readNewestEarlierState = async (files: readonly StateFile[]): Promise<EarlierState | null> => {
  for (const file of files.slice(-MAX_READ_ATTEMPTS).reverse()) {
    const state = await file.read().catch(skipDamagedFile)
    if (state !== null) return state
  }
  return null
}

/** Says by the last backup of a cluster with another id whether that was this cluster. */
type FormerClusterTest = (last: EarlierState) => boolean | Promise<boolean>

/**
 * Lists the backups of a cluster, with those of its former ids. Two clusters whose backups overlap ran side by side.
 */
export const listBackupsAcrossResets = async (
  store: BackupStoreReader,
  backups: readonly BackupManifest[],
  { clusterId, isFormer }: { readonly clusterId: string | null; readonly isFormer: FormerClusterTest },
  signal: AbortSignal,
): Promise<readonly BackupManifest[]> => {
  const ids = new Set([clusterId, ...listFormerIds({ backups }, clusterId)])
  const byCluster = Map.groupBy(backups, ({ cluster_id }) => cluster_id)
  // Comparing addresses costs requests, so ask first which clusters equal addresses could add.
  for (const id of listFormerIds({ backups, lookalikes: [...byCluster.keys()] }, clusterId)) {
    if (ids.has(id)) continue
    const own = byCluster.get(id) ?? []
    const last = await readNewestEarlierState(toBackupFiles(store, own, signal))
    if (last !== null && (await isFormer(last))) ids.add(id)
  }
  return backups.filter(({ cluster_id }) => ids.has(cluster_id))
}

export interface ResetRequest {
  readonly name: string
  readonly present: ClusterIds
  readonly now: Instant
  /** Null if the name is not configured. A lab or an address may then well be another cluster than yesterday. */
  readonly isFormer: FormerClusterTest | null
}

export interface FoundReset {
  /** The last backup before the reset, or else the last saved survey. */
  readonly before: EarlierState
  /** The time of the last state of either kind. */
  readonly lastSeenAt: Instant
}

interface ResetSearch {
  /** A reset that no note has settled. */
  readonly found: FoundReset | null
  readonly compared: number
  /** The notes of all clusters. */
  readonly notes: readonly ResetNote[]
}

/** Whether the newest saved survey of one of these clusters has this id. */
const isIdOfOthers = async (
  store: BackupStoreReader,
  others: readonly SavedSurveyFile[],
  id: string | null,
  signal: AbortSignal,
) => {
  const newest = Array.from(Map.groupBy(others, ({ cluster }) => cluster).values(), (files) =>
    readNewestEarlierState(files.map((file) => toSurveyFile(store, file, () => true, signal))),
  )
  return (await Promise.all(newest)).some((state) => state?.clusterId === id)
}

/** Throws the store's errors, and that of a damaged file if no other file answers the question. */
export const findReset = async (
  store: BackupStoreReader,
  { backups, damaged }: BackupListing,
  { name, present, now, isFormer }: ResetRequest,
  signal: AbortSignal,
): Promise<ResetSearch> => {
  const { clusterId } = present
  const [surveys, allNotes] = await Promise.all([listSavedSurveys(store, signal), readAllNotes(store, signal)])
  const notes = selectClusterNotes(allNotes, present)
  const confirmedAt = hasOpenNote(notes) ? 0 : now - CONFIRMED_AFTER_MS

  const isOwn = (survey: SavedSurvey) =>
    survey.clusterId === clusterId || (isFormer !== null && survey.cluster === name)
  const ownSurveys = surveys.filter((file) => canBelongToCluster(file, name))
  const otherSurveys = surveys.filter((file) => !canBelongToCluster(file, name))
  const bySurveys = await findStateBeforeReset(
    ownSurveys.map((file) => toSurveyFile(store, file, isOwn, signal)),
    present,
    confirmedAt,
  )

  // Saved surveys have the cluster's name, so they count more than the addresses in a backup.
  const wasThisCluster: FormerClusterTest = async (last) =>
    bySurveys.seen.some((state) => state.clusterId === last.clusterId) ||
    ((await isFormer?.(last)) === true && !(await isIdOfOthers(store, otherSurveys, last.clusterId, signal)))
  const ownBackups =
    isFormer === null
      ? backups.filter(({ cluster_id }) => cluster_id === clusterId)
      : await listBackupsAcrossResets(store, backups, { clusterId, isFormer: wasThisCluster }, signal)
  const byBackups = await findStateBeforeReset(toBackupFiles(store, ownBackups, signal), present, confirmedAt)

  const seen = [...bySurveys.seen, ...byBackups.seen]
  const continued = seen.filter((state) => sharesTopic(state, present))
  const candidates = compact([byBackups.before, bySurveys.before])
  const lastStateAt = Math.max(...candidates.map(({ takenAt }) => takenAt))
  // One kind of state can clear the other: a saved survey also has Kafka's own topics, which no backup has.
  const isCleared = (lost: EarlierState): boolean =>
    listSettlingNotes(notes, lost.takenAt, lastStateAt).length > 0 ||
    hasWitness(notes, present, lost.takenAt) ||
    continued.some(
      (state) =>
        state.takenAt < lost.takenAt || sharesTopic(state, lost) || (state.hasRecords && state.takenAt <= confirmedAt),
    )
  const lost = candidates.filter((state) => !isCleared(state))
  const [last] = lost
  const result = { compared: seen.length, notes: allNotes }
  if (last !== undefined) {
    const longer = findBackupBeforeTruncation(allNotes, backups, last)
    const before = longer === undefined ? last : await readBackupState(store, longer.name, signal)
    return { ...result, found: { before, lastSeenAt: Math.max(...lost.map(({ takenAt }) => takenAt)) } }
  }

  // The one file that would show a loss may be the damaged one.
  const [unlisted] = damaged.map((each) => new KdrError(`${each.name}: ${each.why}`, { code: 'archive-corrupt' }))
  const damage = bySurveys.damage ?? byBackups.damage ?? unlisted
  if (damage !== undefined && candidates.length === 0 && !continued.some(({ hasRecords }) => hasRecords)) throw damage
  return { ...result, found: null }
}
