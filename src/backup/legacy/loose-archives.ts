// Lists and opens the archives that kdr's predecessor, kafka-backup-script.sh (the old script), has written. They have
// no manifest file beside them. kdr can list, show, verify and restore such an archive, and never changes it. It labels
// it LOSSY, because it has only the text of the records.

import { compact } from '../../collections.ts'
import { mapConcurrently } from '../../ports/async.ts'
import type { BackupStoreReader } from '../../ports/backup-store.ts'
import { STORE_READ_CONCURRENCY } from '../read/manifest-files.ts'
import type { UnlistedArchive } from '../read/unlisted-archives.ts'
import { listScriptFolders, nameLegacyArchive } from './find-archives.ts'
import { isLegacyArchive, summarizeLegacyFile } from './read-legacy.ts'

/**
 * Lists the archives of the old script, oldest first: those among the archives without a manifest (`unlisted`), and
 * those in the script's folders. `foreign` has the other files that kdr did not write, and `unread` the folders and
 * files that it may not or cannot read now.
 */
export const listLegacyArchives = async (
  store: BackupStoreReader,
  unlisted: readonly UnlistedArchive[],
  signal: AbortSignal,
) => {
  const folders = await listScriptFolders(store, signal)
  const files = [...unlisted.filter(({ kind }) => kind === 'foreign').flatMap(({ parts }) => parts), ...folders.files]
  const readable = files.filter(({ archived }) => archived === undefined)
  const summaries = await mapConcurrently(readable, STORE_READ_CONCURRENCY, (file) =>
    summarizeLegacyFile(store, file, signal),
  )
  const found = compact(
    readable.map((file, at) => summaries[at] && { name: nameLegacyArchive(file), ...summaries[at], bytes: file.bytes }),
  )
  return {
    // The runbook downloads an archive from its folder, so a store may have it twice. The first copy is the one in use.
    legacy: found
      .filter((archive) => found.find(({ name }) => name === archive.name) === archive)
      .toSorted((one, other) => one.date.localeCompare(other.date)),
    foreign: readable.filter((_, at) => summaries[at] === null),
    unread: [...folders.unread, ...files.filter((file) => !readable.includes(file)).map(({ name }) => name)],
  }
}

/**
 * Opens an archive of the old script and reads all of it. Returns null for an archive of kdr. Throws `archive-corrupt`
 * (exit 21).
 */
export const openIfLegacyArchive = async (store: BackupStoreReader, name: string, signal: AbortSignal) => {
  if (!(await isLegacyArchive(store, name, signal))) return null
  const { openLegacyArchive } = await import('./legacy-archive.ts')
  return openLegacyArchive(store, name, signal)
}
