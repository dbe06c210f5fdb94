// Finds the archives of the old script in a store. The script uploaded them into one folder for each type of backup,
// and people copy them under other names, such as `latest_backup.tar.gz`. So kdr goes by their contents.

import { compact } from '../../collections.ts'
import { onCode } from '../../errors.ts'
import type { BackupStoreReader, StoredObject } from '../../ports/backup-store.ts'
import { toManifestFileName } from '../format/backup-manifest.ts'
import { toPartFileName } from '../format/layout.ts'
import { hasObject, listStoredObjects } from '../store/small-objects.ts'

const SCRIPT_FOLDERS = ['full-backups/', 'incremental-backups/']

/** Returns the name by which commands know an archive: that of its file, without the folder and `.tar.gz`. */
export const nameLegacyArchive = ({ name }: StoredObject): string =>
  name.slice(name.lastIndexOf('/') + 1).replace(/\.tar\.gz$/, '')

/**
 * Returns the file that may be the old script's archive with this name, or null if there is none. A backup of kdr with
 * the same name comes first, and then a file at the top of the store.
 */
export const findLegacyFile = async (
  store: BackupStoreReader,
  name: string,
  signal: AbortSignal,
): Promise<StoredObject | null> => {
  if (await hasObject(store, toManifestFileName(name), signal)) return null
  for (const folder of ['', ...SCRIPT_FOLDERS])
    for (const file of [toPartFileName(name), name]) {
      const found = await store.head(`${folder}${file}`, signal)
      if (found !== null) return found
    }
  return null
}

/**
 * Lists the files in the old script's folders. A login that may list only kdr's own files is no error, because those
 * folders must never keep kdr from its own backups.
 */
export const listScriptFolders = async (
  store: BackupStoreReader,
  signal: AbortSignal,
): Promise<{ readonly files: readonly StoredObject[]; readonly unread: readonly string[] }> => {
  const listings = await Promise.all(
    SCRIPT_FOLDERS.map((folder) => listStoredObjects(store, folder, signal).catch(onCode(null, 'store-denied'))),
  )
  return { files: compact(listings).flat(), unread: SCRIPT_FOLDERS.filter((_, at) => listings[at] === null) }
}
