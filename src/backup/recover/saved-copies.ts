// Lists the saved copies that no restore will append, because their run was abandoned. They may be the only place that
// has some records of clients, so `kdr runs abandon` and the next rebuild name them.

import { onKdrError } from '../../errors.ts'
import { kdr, type Message } from '../../model/advice.ts'
import type { FollowUp } from '../../model/verdict.ts'
import type { BackupStoreReader } from '../../ports/backup-store.ts'
import { type Instant, parseInstant } from '../../units.ts'
import { scanBackupStore } from '../read/catalog.ts'
import { isAbandonedCopy, isSavedCopy } from '../read/chain-ids.ts'
import { loadManifestPair } from '../read/read-archive.ts'

export interface NamedCopy {
  readonly name: string
  /** The list is empty if the copy could not be read. */
  readonly topics: readonly string[]
}

interface CopySearch {
  readonly clusterId: string | null
  readonly since: Instant
  /** A restore saves copies too. Those up to this time belong to an abandoned one. */
  readonly abandonedAt: Instant
}

export const listAbandonedCopies = async (
  store: BackupStoreReader,
  { clusterId, since, abandonedAt }: CopySearch,
  signal: AbortSignal,
): Promise<readonly NamedCopy[]> => {
  const copies: NamedCopy[] = []
  for (const backup of (await scanBackupStore(store, signal)).backups) {
    const at = parseInstant(backup.date)
    const isAbandoned = isAbandonedCopy(backup) || (isSavedCopy(backup) && at <= abandonedAt)
    if (!isAbandoned || backup.cluster_id !== clusterId || at < since) continue
    const read = await loadManifestPair(store, backup.name, signal).catch(onKdrError(signal, () => null))
    copies.push({ name: backup.name, topics: read?.manifest.topics ?? [] })
  }
  return copies
}

export const adviseOnCopy = ({ name, topics }: NamedCopy, store: string): FollowUp<Message> => ({
  text: `check the saved copy ${name}, which may have records that are in no topic. To restore it under other names`,
  topics,
  command: kdr('backup', 'restore', name, 'all', '--topic-prefix', 'saved.', '--no-groups', '--store', store),
})
