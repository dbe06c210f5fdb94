// Finds the backup that a restore of an older backup, or of an earlier moment, leaves behind. Only that backup still
// has the later records, so the restore must not release it to the prune.
import type { BackupStoreReader } from '../../ports/backup-store.ts'
import { parseInstant } from '../../units.ts'
import type { BackupManifest } from '../format/manifest.ts'
import { scanBackupStore } from '../read/catalog.ts'
import { type ResetNote, readAllNotes } from '../store/reset-notes.ts'
import { type ClusterIds, readBackupState, selectStateBackups, sharesTopic } from './cluster-states.ts'
import { isReset } from './noted-losses.ts'
import { getRestoredUntil, type RestoreNote } from './notes.ts'

/** Whether the backups of the note's former cluster have other data from then on. */
const endsHistory = (note: ResetNote): boolean =>
  note.formerClusterId === note.clusterId &&
  !['seen', 'closed', 'loaded', 'copied', 'given-up'].includes(note.kind) &&
  isReset(note)

/** Returns the last backup of the `restored` topics, if it is newer than the restore's state. Throws the store's errors. */
export const findNewerBackup = async (
  store: BackupStoreReader,
  note: RestoreNote,
  restored: ClusterIds,
  signal: AbortSignal,
): Promise<BackupManifest | undefined> => {
  const ends = (await readAllNotes(store, signal))
    .filter((each) => each.clusterId === restored.clusterId && endsHistory(each))
    .map(({ lastSeenAt }) => lastSeenAt)
  const until = Math.min(...ends.filter((at) => at >= note.restore.backedUpAt))
  const newer = selectStateBackups((await scanBackupStore(store, signal)).backups).filter(
    ({ cluster_id, date }) =>
      cluster_id === restored.clusterId && parseInstant(date) > getRestoredUntil(note) && parseInstant(date) <= until,
  )
  for (const backup of newer.toReversed())
    if (sharesTopic(await readBackupState(store, backup.name, signal), restored)) return backup
  return undefined
}
