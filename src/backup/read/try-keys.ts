// Checks that the configured keys decrypt some archives, before a restore or a backup relies on them. Checksums cannot
// show this, because they need no key. The keys may have changed within a chain, so each set of them is tried.
import { hasCode, KdrError, onCode } from '../../errors.ts'
import { mapConcurrently } from '../../ports/async.ts'
import { type ArchiveEncrypter, type ArchiveKeyring, formatRecipients, joinRecipients } from '../format/encryption.ts'
import { IDENTITY_ENTRY_PATH } from '../format/layout.ts'
import type { ManifestEntry } from '../format/manifest.ts'
import type { BackupArchive } from './read-archive.ts'

const PARALLEL_KEY_TRIALS = 8

/**
 * Decrypts the smallest entry of each part of one archive. Several processes may have written the parts, each with its
 * own encryption settings.
 */
const tryArchiveKeys = async ({ manifest, entry: read }: BackupArchive, signal: AbortSignal): Promise<void> => {
  if (manifest.encryption === null) return
  const smallest = new Map<ManifestEntry['part'], ManifestEntry>()
  for (const entry of manifest.entries)
    if (entry.encrypted && entry.bytes < (smallest.get(entry.part)?.bytes ?? Number.POSITIVE_INFINITY))
      smallest.set(entry.part, entry)

  try {
    for (const { path } of smallest.values()) await read(path, signal)
  } catch (cause) {
    if (!hasCode(cause, 'wrong-key')) throw cause
    const recipients = formatRecipients(manifest.encryption.recipients)
    throw new KdrError(`${manifest.name} is encrypted for ${recipients}, and no configured key opens it`, {
      code: 'wrong-key',
      exit: 'wrongKey',
      hint: 'add its key to backup: { encryption: { identity: { file: … } } }, one key a line, or set the passphrase',
      cause,
    })
  }
}

/** Returns a text that is equal for two archives only if the same keys open them. */
const describeKeys = ({
  backupManifest: { name, parts },
  manifest: { encryption, entries },
}: BackupArchive): string => {
  if (parts.length > 1) return name
  if (!encryption?.recipients.includes('passphrase')) return joinRecipients(encryption)
  return `${joinRecipients(encryption)} ${entries.find(({ path }) => path === IDENTITY_ENTRY_PATH)?.sha256 ?? name}`
}

/** Returns the first archive for each set of keys. */
export const selectKeySamples = (archives: readonly BackupArchive[]): readonly BackupArchive[] =>
  Array.from(Map.groupBy(archives, describeKeys).values(), ([first]) => first as BackupArchive)

/**
 * Checks that the keys open every one of these archives. Throws `wrong-key` (exit 22) with the name of the archive,
 * `archive-corrupt`, and the store's errors.
 */
export const tryKeys = async (archives: readonly BackupArchive[], signal: AbortSignal): Promise<void> => {
  await mapConcurrently(selectKeySamples(archives), PARALLEL_KEY_TRIALS, (archive) => tryArchiveKeys(archive, signal))
}

/** Returns whether the keyring opens what the encrypter writes. */
export const canDecrypt = async (keyring: ArchiveKeyring, encrypter: ArchiveEncrypter): Promise<boolean> => {
  const sample = await encrypter.encrypt([Buffer.from('kdr')])
  const decrypting = keyring.unlock(encrypter.keys[0]?.content ?? null).then((keys) => keys.decrypt(sample))
  return (await decrypting.catch(onCode(null, 'wrong-key'))) !== null
}
