// Finds the newest backup that stands for a whole cluster. One that --topic has limited does not.
import { onCode } from '../../errors.ts'
import type { BackupStoreReader } from '../../ports/backup-store.ts'
import { PROTECT_NAME_PATTERN } from '../format/layout.ts'
import type { BackupManifest } from '../format/manifest.ts'
import { getGeneration } from '../read/chain-ids.ts'
import { loadManifestPair } from '../read/read-archive.ts'
import { listTopicsLeftOutOfBackup } from '../topic-selection.ts'

const MAX_MANIFEST_READS = 50

/** An incremental backup with --topic may continue a chain of the whole cluster, and leave out its new topics. */
const isListedAsWhole = (backup: BackupManifest): boolean =>
  getGeneration(backup) > 0 && (backup.type === 'full' || PROTECT_NAME_PATTERN.test(backup.name))

interface ClusterBackups {
  /** null: no backup is known to have every topic. */
  readonly whole: BackupManifest | null
  /** The later backups that are the newest one of some topic, the newest first. */
  readonly partial: readonly BackupManifest[]
}

/** `among`: backups of one cluster, the oldest first. Needs no key. Throws the store's errors. */
export const findNewestWholeBackup = async (
  store: BackupStoreReader,
  among: readonly BackupManifest[],
  signal: AbortSignal,
): Promise<ClusterBackups> => {
  const partial: BackupManifest[] = []
  const [topics, partialChains] = [new Set<string>(), new Set<string>()]
  let reads = 0
  for (const backup of among.toReversed()) {
    if (isListedAsWhole(backup)) return { whole: backup, partial }
    if (partialChains.has(backup.chain.id) || ++reads > MAX_MANIFEST_READS) continue
    const pair = await loadManifestPair(store, backup.name, signal).catch(
      onCode(null, 'archive-corrupt', 'no-such-backup'),
    )
    if (pair === null) continue
    if (listTopicsLeftOutOfBackup(pair.manifest).length === 0) return { whole: backup, partial }
    if (getGeneration(backup) === 0) partialChains.add(backup.chain.id)
    if (pair.manifest.topics.some((topic) => !topics.has(topic))) partial.push(backup)
    for (const topic of pair.manifest.topics) topics.add(topic)
  }
  return { whole: null, partial }
}
