// Keeps a writer without a key from storing plain records beside the encrypted backups of the same cluster.
import { KdrError, onCode } from '../../errors.ts'
import { advise, kdr } from '../../model/advice.ts'
import type { BackupManifest } from '../format/manifest.ts'
import { scanBackupStore } from '../read/catalog.ts'
import { isSavedCopy } from '../read/chain-ids.ts'
import { readAllNotes } from '../store/reset-notes.ts'
import type { CreateBackupOptions, CreateBackupPorts } from './options.ts'

export const missingEncryptionKeyError = ({ name }: BackupManifest, store: string): KdrError =>
  new KdrError(`${name} in ${store} is encrypted, and kdr has no key to encrypt further records of this cluster`, {
    code: 'no-key',
    exit: 'wrongKey',
    hint: advise`set recipients or passphrase under backup.encryption in the configuration,
      or name a new store with --store; ${kdr('backup', 'show', name, '--store', store)} lists the recipients`,
  })

/** A saved copy of one topic counts only if there is no regular backup. */
const findNewest = (backups: readonly BackupManifest[], clusterIds: readonly (string | null)[]) => {
  const own = backups.filter(({ cluster_id }) => clusterIds.includes(cluster_id))
  return own.findLast((one) => !isSavedCopy(one)) ?? own.at(-1)
}

/**
 * Throws `no-key` (exit 22) if the new backup would be plain, and the newest backup of its cluster is encrypted. Until
 * a rebuilt cluster has a backup of its own, those from before the rebuild count. Credentials that may only write
 * cannot show either.
 */
export const requireKeyOfStore = async (
  { encryption }: Pick<CreateBackupOptions, 'encryption'>,
  { store, cache, backup }: Pick<CreateBackupPorts, 'store' | 'cache' | 'backup'>,
  signal: AbortSignal,
): Promise<void> => {
  if (encryption !== null) return
  const { backups } = await scanBackupStore(store, signal, cache).catch(onCode({ backups: [] }, 'store-denied'))
  if (!backups.some(({ encrypted }) => encrypted)) return

  const { clusterId } = await backup.topics([], signal)
  const readFormerIds = async () =>
    (await readAllNotes(store, signal)).flatMap((note) => (note.clusterId === clusterId ? [note.formerClusterId] : []))
  const newest = findNewest(backups, [clusterId]) ?? findNewest(backups, await readFormerIds())
  if (newest?.encrypted) throw missingEncryptionKeyError(newest, store.location)
}
