// Finds the backups that have the records of certain partitions. The newest backup may not be one of them, because
// scheduled backups go on while a partition has no leader. No record is read, so no key is needed.
import { onCode } from '../../errors.ts'
import { formatPartition } from '../../model/partitions.ts'
import type { BackupStoreReader } from '../../ports/backup-store.ts'
import type { TopicPartition } from '../../ports/kafka.ts'
import { scanBackupStore } from '../read/catalog.ts'
import { isSavedCopy, orderBackups } from '../read/chain-ids.ts'
import { loadManifestPair } from '../read/read-archive.ts'
import { listTopicsLeftOutOfBackup } from '../read/topic-selection.ts'
import { toBackedUpLogs } from './newest-logs.ts'

interface WantedPartition extends TopicPartition {
  readonly topicId: string | null
}

/** A backup that has a partition without a gap, and how many offsets it has of it. */
export interface PartitionBackupMatch {
  readonly backup: string
  readonly offsets: number
}

/** Returns the matches by partition name. Throws the store's errors. */
export type PartitionBackupFinder = (
  clusterId: string,
  wanted: readonly WantedPartition[],
  signal: AbortSignal,
) => Promise<ReadonlyMap<string, PartitionBackupMatch>>

/** A long outage leaves thousands of incomplete backups. After this many backups, kdr reads only complete ones. */
const MAX_INCOMPLETE_READS = 20

/** Searches from the newest backup back to the last one that has the whole cluster without a gap. */
export const findPartitionBackups = async (
  store: BackupStoreReader,
  ...[clusterId, wanted, signal]: Parameters<PartitionBackupFinder>
): ReturnType<PartitionBackupFinder> => {
  const { backups } = await scanBackupStore(store, signal)
  const own = orderBackups(backups.filter((one) => one.cluster_id === clusterId && one.topics > 0 && !isSavedCopy(one)))
  const missing = new Map(wanted.map((each) => [formatPartition(each), each.topicId]))
  const found = new Map<string, PartitionBackupMatch>()

  for (const [index, { backup }] of own.toReversed().entries()) {
    if (missing.size === 0) break
    if (index >= MAX_INCOMPLETE_READS && backup.status !== 'complete') continue
    const manifests = await loadManifestPair(store, backup.name, signal).catch(onCode(null, 'archive-corrupt'))
    if (manifests === null) continue
    const { logs } = toBackedUpLogs(manifests.manifest)
    for (const log of logs) {
      const name = formatPartition(log)
      const topicId = missing.get(name)
      const isSameTopic = topicId === null || log.topicId === null || topicId === log.topicId
      if (topicId === undefined || !isSameTopic || !log.isWhole) continue
      missing.delete(name)
      if (log.end > log.start) found.set(name, { backup: backup.name, offsets: log.end - log.start })
    }
    if (logs.every(({ isWhole }) => isWhole) && listTopicsLeftOutOfBackup(manifests.manifest).length === 0) break
  }
  return found
}
