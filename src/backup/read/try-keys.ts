// Checks that the configured keys decrypt some archives, before a restore or a backup relies on them. Checksums cannot
// show this, because they need no key. Each archive is tried, because the keys may have changed within a chain.
import { hasCode, KdrError, onCode } from '../../errors.ts'
import { mapConcurrently } from '../../ports/async.ts'
import { type ArchiveEncrypter, type ArchiveKeyring, formatRecipients } from '../format/encryption.ts'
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

/**
 * Checks that the keys open every one of these archives. Throws `wrong-key` (exit 22) with the name of the archive,
 * `archive-corrupt`, and the store's errors.
 */
export const tryKeys = async (archives: readonly BackupArchive[], signal: AbortSignal): Promise<void> => {
  await mapConcurrently(archives, PARALLEL_KEY_TRIALS, (archive) => tryArchiveKeys(archive, signal))
}

/** Returns whether the keyring opens what the encrypter writes. */
export const canDecrypt = async (keyring: ArchiveKeyring, encrypter: ArchiveEncrypter): Promise<boolean> => {
  const sample = await encrypter.encrypt([Buffer.from('kdr')])
  const decrypting = keyring.unlock(encrypter.keys[0]?.content ?? null).then((keys) => keys.decrypt(sample))
  return (await decrypting.catch(onCode(null, 'wrong-key'))) !== null
}
