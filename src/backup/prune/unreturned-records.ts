// Checks the end of a loss against the manifests, before the prune deletes the backup with its records. kdr 0.9.0 and
// older, which may still run on another machine, note that end after a look at three partitions of each topic.
import type { BackupStoreReader } from '../../ports/backup-store.ts'
import { parseInstant } from '../../units.ts'
import type { BackupManifest } from '../format/manifest.ts'
import { createPartitionFinder } from '../format/manifest-index.ts'
import { selectStateBackups } from '../history/cluster-states.ts'
import { findNotedBackup, judgeNotedLoss } from '../history/noted-losses.ts'
import { tryReadManifest } from '../history/truncations.ts'
import { getRestoredEnd, listBackedUpLogs } from '../resets/returned-records.ts'
import { openChainUnlessDamaged } from '../resets/shrunken-logs.ts'
import type { ResetNote } from '../store/reset-notes.ts'

export interface UnreturnedRecords {
  /** The backup with the lost records. */
  readonly backup: string
  /** The first complete backup after the noted end. It shows that the records were not back. */
  readonly next: string
  /** Null if kdr cannot read `next`. */
  readonly topics: readonly { readonly topic: string; readonly id: string | null }[] | null
}

/** Finds the first complete backup that has read the logs after a note has called their loss over. */
const findBackupAfterEnd = (loss: ResetNote, notes: readonly ResetNote[], backups: readonly BackupManifest[]) => {
  const closing = notes.find(
    ({ closes, lastSeenAt }) => closes?.at === loss.at && lastSeenAt === loss.lastSeenAt && closes.why === 'restored',
  )
  return (
    closing &&
    selectStateBackups(backups).find(
      ({ cluster_id, status, date }) =>
        cluster_id === loss.clusterId && status === 'complete' && parseInstant(date) > closing.at,
    )
  )
}

/** Lists the ended losses of which a log was still too short afterwards, under its old id. Throws the store's errors. */
export const findUnreturnedRecords = async (
  store: BackupStoreReader,
  notes: readonly ResetNote[],
  backups: readonly BackupManifest[],
  signal: AbortSignal,
): Promise<readonly UnreturnedRecords[]> => {
  const found: UnreturnedRecords[] = []
  for (const loss of notes) {
    if (loss.truncation === undefined || judgeNotedLoss(loss, notes) !== 'restored') continue
    const [backup, next] = [findNotedBackup(backups, loss), findBackupAfterEnd(loss, notes, backups)]
    if (backup === undefined || next === undefined) continue
    const manifest = await tryReadManifest(store, next, signal)
    if (manifest === null) {
      found.push({ backup: backup.name, next: next.name, topics: null })
      continue
    }

    const findRow = createPartitionFinder(manifest.partitions)
    const names = loss.truncation.topics.map(({ name }) => name)
    const short = listBackedUpLogs(await openChainUnlessDamaged(store, backup, signal), names).filter((log) => {
      const row = findRow(log)
      return row?.topicId === log.topicId && Number(row.highWatermark) < getRestoredEnd(log)
    })
    const topics = Array.from(
      Map.groupBy(short, ({ topic }) => topic),
      ([topic, [log]]) => ({ topic, id: log?.topicId ?? null }),
    )
    if (topics.length > 0) found.push({ backup: backup.name, next: next.name, topics })
  }
  return found
}
