// Judges the notes of a store: which losses they report, which of those are resets, and which are over. It needs no
// cluster, so the prune and the choice of `latest` reach the same result as the diagnosis. All functions are pure.
import { unique } from '../../collections.ts'
import { parseInstant } from '../../units.ts'
import type { BackupManifest } from '../format/manifest.ts'
import { findArchiveOrStandIn, findMergedInto, linkBackups } from '../read/links.ts'
import type { ResetNote } from '../store/reset-notes.ts'
import { type ClusterIds, type EarlierState, selectStateBackups, sharesTopic } from './cluster-states.ts'
import { getRestoredUntil, isTopicLoadAt, listSettlingNotes } from './notes.ts'

/**
 * - `open`: kdr reports the loss.
 * - `explained`: a run has told the operator of it, but its records are still only in the backup.
 * - `accepted`, `restored`: the loss is over.
 */
type LossState = 'open' | 'explained' | 'accepted' | 'restored'

/** `backedUpAt` is the time of the backup with the lost records. A restore of an earlier state only explains the loss. */
export const judgeNotedLoss = (loss: ResetNote, notes: readonly ResetNote[], backedUpAt = 0): LossState => {
  // A restore into another cluster counts only if kdr has seen that cluster take this one's place.
  const successors = new Set(
    notes.flatMap(({ restore, formerClusterId, clusterId }) =>
      restore === undefined && formerClusterId === loss.formerClusterId ? [clusterId] : [],
    ),
  )
  const related = notes.filter(({ clusterId }) => clusterId === loss.clusterId || successors.has(clusterId))
  const listReasons = (note: ResetNote) =>
    related.flatMap(({ closes, lastSeenAt }) =>
      closes?.at === note.at && lastSeenAt === note.lastSeenAt ? closes.why : [],
    )
  const reasons = listReasons(loss)
  const settling = listSettlingNotes(related, loss.lastSeenAt).filter(({ at }) => at >= loss.at)
  if (reasons.includes('accepted') || settling.some(({ kind }) => kind === 'accepted')) return 'accepted'

  const lost = loss.truncation && new Set(loss.truncation.topics.map(({ name }) => name))
  const isWhole = (note: ResetNote) =>
    getRestoredUntil(note) >= Math.min(backedUpAt, loss.lastSeenAt) &&
    (!note.lacking?.length || listReasons(note).includes('restored')) &&
    !note.restore?.pending.some((topic) => lost?.has(topic) ?? true)
  if (reasons.includes('restored') || settling.some(isWhole)) return 'restored'
  return reasons.length + settling.length > 0 ? 'explained' : 'open'
}

/**
 * Decides for every command whether a loss is a reset. New ids always are. Under the same ids, most topics with records
 * must each have lost most of their records. kdr 0.7.0 counted every shorter topic, and its resets stay resets.
 */
export const isReset = ({ truncation }: Pick<ResetNote, 'truncation'>): boolean => {
  if (truncation === undefined) return true
  const mostlyLost = truncation.topics.filter(({ records }) => records === undefined || records.gone > records.had / 2)
  return mostlyLost.length > truncation.filled / 2
}

/** Finds the last backup before the loss of this note, or the backup of its restore. */
export const findNotedBackup = (
  backups: readonly BackupManifest[],
  { truncation, source, formerClusterId, lastSeenAt, restore }: ResetNote,
): BackupManifest | undefined => {
  const listing = { backups, damaged: [] }
  if (truncation !== undefined) return linkBackups(listing).findStandIn(truncation.backup)
  if (source !== undefined)
    return findArchiveOrStandIn(source, listing, linkBackups(listing)) ?? findMergedInto(source, backups)
  return selectStateBackups(backups).findLast(
    ({ cluster_id, date }) =>
      cluster_id === formerClusterId && parseInstant(date) <= (restore?.backedUpAt ?? lastSeenAt),
  )
}

/** Lists the backups from which the restore of this note has taken its records. */
export const listRestoreSources = (note: ResetNote, backups: readonly BackupManifest[]): readonly string[] =>
  [note, ...(note.otherSources ?? []).map((source) => ({ ...note, source }))].flatMap(
    (each) => findNotedBackup(backups, each)?.name ?? [],
  )

/** Lists the topics that the restore of this note has left short, or left for later. */
export const listLeftTopics = ({ lacking = [], restore }: ResetNote): readonly string[] => [
  ...lacking,
  ...(restore?.pending ?? []),
]

/** Whether the loss of this note is what a whole restore has left, and no truncation or reset. */
export const isLeftByRestore = ({ kind }: ResetNote): boolean => kind === 'restored'

export interface NotedLoss {
  readonly note: ResetNote
  /** The backup that has the lost records. */
  readonly backup: BackupManifest
  readonly state: Extract<LossState, 'open' | 'explained'>
}

/** Lists the backups with the lost records, `backup` first. A loss right after a recovery has hit all its sources. */
export const listLossBackups = (
  { note, backup }: NotedLoss,
  notes: readonly ResetNote[],
  backups: readonly BackupManifest[],
): readonly string[] => {
  const load = notes.find((each) => isTopicLoadAt(each, note.lastSeenAt))
  return unique([backup.name, ...(load === undefined ? [] : listRestoreSources(load, backups))])
}

/** Lists the losses whose records only a backup has, oldest first. Deleting that backup ends a loss too. */
export const listNotedLosses = (
  notes: readonly ResetNote[],
  backups: readonly BackupManifest[],
): readonly NotedLoss[] =>
  notes
    .filter((note) => note.kind === 'noticed' || note.kind === 'truncated' || listLeftTopics(note).length > 0)
    .sort((one, other) => one.at - other.at)
    .flatMap((note) => {
      const backup = findNotedBackup(backups, note)
      if (backup === undefined) return []
      const state = judgeNotedLoss(note, notes, note.restore ? getRestoredUntil(note) : parseInstant(backup.date))
      return state === 'accepted' || state === 'restored' ? [] : { note, backup, state }
    })

/** Lists the open losses in which a cluster or all its topics have got new ids. */
export const listOpenIdChanges = (notes: readonly ResetNote[]): readonly ResetNote[] =>
  notes.filter((note) => note.kind === 'noticed' && judgeNotedLoss(note, notes) === 'open')

export const isOpenReset = ({ note, state }: NotedLoss): boolean => state === 'open' && isReset(note)

/** Whether the cluster has its ids from before this reset again, as on its old disks. Records may still be missing. */
export const hasFormerIds = (note: ResetNote, present: ClusterIds): boolean =>
  note.kind === 'noticed' && note.formerClusterId === present.clusterId && !sharesTopic(note, present)

/** Finds the backup from before an open reset that had already shortened the logs of this later state. */
export const findBackupBeforeTruncation = (
  notes: readonly ResetNote[],
  backups: readonly BackupManifest[],
  { clusterId, takenAt }: EarlierState,
): BackupManifest | undefined =>
  listNotedLosses(notes, backups)
    .filter(isOpenReset)
    .find(({ note }) => note.kind === 'truncated' && note.clusterId === clusterId && note.lastSeenAt < takenAt)?.backup

/** Whether the operator has accepted a reset of this cluster after this backup, and not only a smaller loss. */
export const isResetAccepted = (notes: readonly ResetNote[], clusterId: string | null, backup: BackupManifest) => {
  const since = parseInstant(backup.date)
  // If logs did not answer for this backup, their loss is noted against an earlier one.
  const isRecent = ({ lastSeenAt, at, closes, truncation }: ResetNote) =>
    lastSeenAt >= since || (backup.status !== 'complete' && (truncation ? at : (closes?.at ?? 0)) > since)
  const own = notes.filter((note) => note.clusterId === clusterId && isRecent(note))
  const smaller = new Set(own.flatMap((note) => (isReset(note) ? [] : note.at)))
  return own.some(({ kind, closes }) => kind === 'accepted' || (closes?.why === 'accepted' && !smaller.has(closes.at)))
}
