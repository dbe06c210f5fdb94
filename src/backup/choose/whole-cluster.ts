// Finds the newest backup that has every topic of a cluster. A backup that was limited with --topic is partial: it may
// be newer, but it cannot restore the whole cluster.
import { onCode } from '../../errors.ts'
import type { BackupStoreReader } from '../../ports/backup-store.ts'
import { PROTECT_NAME_PATTERN } from '../format/layout.ts'
import type { BackupManifest } from '../format/manifest.ts'
import { getGeneration, isSavedCopy } from '../read/chain-ids.ts'
import { loadManifestPair } from '../read/read-archive.ts'
import { listTopicsLeftOutOfBackup } from '../read/topic-selection.ts'

/**
 * The most manifests that one search reads. After that, kdr accepts an older backup only if the store's listing alone
 * proves that it has every topic.
 */
const MAX_WHOLE_CLUSTER_MANIFESTS = 50

/**
 * Returns whether the listing alone proves that a backup has every topic. Its chain must be one of the whole cluster,
 * which a generation above 0 shows (see chain-ids.ts). It must also be the full backup or come from kdr protect,
 * because an incremental backup with --topic may continue such a chain and leave out new topics.
 */
const isListedAsWhole = (backup: BackupManifest): boolean =>
  getGeneration(backup) > 0 && (backup.type === 'full' || PROTECT_NAME_PATTERN.test(backup.name))

interface ClusterBackups {
  /** The newest backup with every topic, or null if none is known to have them all. */
  readonly whole: BackupManifest | null
  /** The partial backups after `whole` that are the newest backup of at least one topic, newest first. */
  readonly partial: readonly BackupManifest[]
}

/**
 * Searches the backups of one cluster, from the newest back, for one with every topic. `among` must have the oldest
 * first. This needs no key. Throws the store's errors.
 */
export const findNewestWholeBackup = async (
  store: BackupStoreReader,
  among: readonly BackupManifest[],
  signal: AbortSignal,
): Promise<ClusterBackups> => {
  const partial: BackupManifest[] = []
  const [coveredTopics, partialChains] = [new Set<string>(), new Set<string>()]
  let reads = 0
  for (const backup of among.toReversed()) {
    if (isListedAsWhole(backup)) return { whole: backup, partial }
    if (isSavedCopy(backup) || partialChains.has(backup.chain.id) || ++reads > MAX_WHOLE_CLUSTER_MANIFESTS) continue
    const manifests = await loadManifestPair(store, backup.name, signal).catch(
      onCode(null, 'archive-corrupt', 'no-such-backup'),
    )
    if (manifests === null) continue
    if (listTopicsLeftOutOfBackup(manifests.manifest).length === 0) return { whole: backup, partial }
    // A chain without a generation began with only some topics, so its other backups need not be read.
    if (getGeneration(backup) === 0) partialChains.add(backup.chain.id)
    if (manifests.manifest.topics.some((topic) => !coveredTopics.has(topic))) partial.push(backup)
    for (const topic of manifests.manifest.topics) coveredTopics.add(topic)
  }
  return { whole: null, partial }
}
