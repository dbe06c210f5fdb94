// Classifies the archives in a backup store that have no manifest file beside them, and opens those that kdr's
// predecessor, kafka-backup-script.sh (the old script), has written. kdr can list, show, verify and restore an archive
// of the old script. It labels it LOSSY, because it has only the text of the records.

import { mapConcurrently } from '../../ports/async.ts'
import type { BackupStoreReader, StoredObject } from '../../ports/backup-store.ts'
import { STORE_READ_CONCURRENCY } from '../read/catalog.ts'
import { classifyUnlistedArchives, type UnlistedArchive } from '../read/unlisted-archives.ts'
import { isLegacyArchive } from './read-legacy.ts'

const LEGACY_ARCHIVE_PATTERN = /^((?:full|incremental)_backup_(\d{4})(\d\d)(\d\d)_(\d\d)(\d\d)(\d\d))\.tar\.gz$/

/**
 * Describes an archive by its file name. The old script wrote its host's local time into the name, without the zone.
 * kdr reads that time as UTC.
 */
const describeLegacyArchive = ({ name, bytes }: StoredObject) => {
  const [, backup = name, year, month, day, hour, minute, second] = LEGACY_ARCHIVE_PATTERN.exec(name) ?? []
  const date = `${year}-${month}-${day}T${hour}:${minute}:${second}Z`
  return { name: backup, type: name.startsWith('full') ? 'full' : 'incremental', date, bytes } as const
}

export interface ClassifiedArchives {
  readonly legacy: readonly ReturnType<typeof describeLegacyArchive>[]
  /** The archives that kdr itself wrote. */
  readonly own: readonly UnlistedArchive[]
  readonly foreign: readonly StoredObject[]
}

/** Sorts archives without a manifest: those of the old script, those of kdr, and foreign files. */
export const classifyLooseArchives = async (
  store: BackupStoreReader,
  loose: readonly StoredObject[],
  signal: AbortSignal,
): Promise<ClassifiedArchives> => {
  const archives = await classifyUnlistedArchives(store, loose, signal)
  const others = archives.filter(({ kind }) => kind === 'foreign').flatMap(({ parts }) => parts)
  const isLegacy = await mapConcurrently(
    others,
    STORE_READ_CONCURRENCY,
    async ({ name }) =>
      LEGACY_ARCHIVE_PATTERN.test(name) && (await isLegacyArchive(store, name.replace(/\.tar\.gz$/, ''), signal)),
  )

  return {
    legacy: others.filter((_, at) => isLegacy[at] === true).map(describeLegacyArchive),
    own: archives.filter(({ kind }) => kind !== 'foreign'),
    foreign: others.filter((_, at) => isLegacy[at] !== true),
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
