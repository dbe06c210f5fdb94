// Finds backups that were deleted by mistake, in a bucket with versioning or soft delete. kdr's own deletion of old
// backups (a prune) leaves deleted versions too. But kdr deletes a full backup only when a newer one exists, so a full
// backup that was deleted without a successor shows a mistake.
import { onKdrError } from '../../errors.ts'
import type { BackupStore, BackupStoreReader, StoredVersion } from '../../ports/backup-store.ts'
import { days, formatInstant, type Instant, plural } from '../../units.ts'
import { parseManifestFileName } from '../format/backup-manifest.ts'
import { putIfAbsent } from '../store/small-objects.ts'

const FULL_PREFIX = 'full_backup_'
const PRUNED_FOLDER = 'pruned/'

interface DeletedBackups {
  /** The full backup that was deleted without a successor. */
  readonly full: string
  /** The name of the last backup that was written before the deletion. `asOf` is the time at which it was written. */
  readonly newest: string
  readonly asOf: Instant
  /** The number of backups that the store had at that time. */
  readonly count: number
  /** For soft-deleted objects, the last day to undelete them (`2026-11-30`, in UTC), and the command. */
  readonly undelete?: { readonly lastDay: string; readonly command: string }
}

interface BackupLifetime {
  readonly name: string
  readonly written: Instant
  /** When the backup lost its first file. It is infinite if it has them all, or if the store does not tell. */
  readonly until: Instant
  readonly isWhole: boolean
  /** When its first soft-deleted file is gone for good. It is infinite if it has none. */
  readonly expires: Instant
}

/** Returns when a version was deleted. It is infinite if the version still exists, or the store does not tell. */
const getDeletionTime = ({ deleted }: StoredVersion): Instant =>
  typeof deleted === 'number' ? deleted : Number.POSITIVE_INFINITY

/** Lists when each backup with this prefix was written and deleted, oldest first. */
const listLifetimes = async (
  store: BackupStoreReader,
  prefix: string,
  signal: AbortSignal,
): Promise<readonly BackupLifetime[]> => {
  const versions: StoredVersion[] = []
  for (const list of [store.listVersions, store.softDelete?.list])
    for await (const one of list?.(prefix, signal) ?? [])
      if (/\.(tar\.gz|manifest\.json)$/.test(one.name)) versions.push(one)

  versions.sort((one, other) => one.modified - other.modified)
  const lifetimes = [...Map.groupBy(versions, ({ name }) => name.slice(0, name.indexOf('.')))].flatMap(
    ([name, all]) => {
      // A backup counts as written when its manifest file first appeared. Its files are the versions of that time.
      const written = all.find((one) => parseManifestFileName(one.name) === name)?.modified
      if (written === undefined) return []
      const files = new Map(all.filter(({ modified }) => modified <= written).map((one) => [one.name, one]))
      // A deleted file does not count as lost if a file of the same name and size exists again.
      const lost = [...files.values()].filter(
        (file) => !all.some((one) => one.name === file.name && one.deleted === null && one.bytes === file.bytes),
      )
      const expires = Math.min(...lost.flatMap((file) => file.expires ?? []))
      return [{ name, written, expires, until: Math.min(...lost.map(getDeletionTime)), isWhole: lost.length === 0 }]
    },
  )
  return lifetimes.sort((one, other) => one.written - other.written)
}

/**
 * Records that kdr itself has deleted a full backup. This is needed in stores that do not say when an object was
 * deleted, because kdr cannot otherwise see that a newer backup existed by then. It writes a marker and deletes it at
 * once, so that the marker's old version lasts at least as long as those of the backup. Ignores the store's errors.
 */
export const recordPrunedBackup = async (store: BackupStore, name: string, signal: AbortSignal): Promise<void> => {
  if (!store.lacksDeletionTimes || !name.startsWith(FULL_PREFIX)) return
  const marker = `${PRUNED_FOLDER}${name}`
  await putIfAbsent(store, marker, '\n', signal)
    .then(() => store.remove([marker], signal))
    .catch(onKdrError(signal, () => {}))
}

const wasPruned = async (store: BackupStoreReader, name: string, signal: AbortSignal): Promise<boolean> => {
  const marker = `${PRUNED_FOLDER}${name}`
  for (const list of [store.listVersions, store.softDelete?.list])
    for await (const one of list?.(marker, signal) ?? []) if (one.name === marker) return true
  return false
}

/** Returns the backups that were deleted by mistake, or null if there are none. Throws the store's errors. */
export const findDeletedBackups = async (
  store: BackupStoreReader,
  signal: AbortSignal,
): Promise<DeletedBackups | null> => {
  const fulls = await listLifetimes(store, FULL_PREFIX, signal)
  const deletedFull = fulls.findLast(({ isWhole }) => !isWhole)
  if (deletedFull === undefined) return null

  // The deletion was kdr's own if a newer full backup existed by then. Where the store does not tell the time of a
  // deletion, only the marker of `recordPrunedBackup` shows that.
  const successor = fulls.find(
    ({ isWhole, written }) => isWhole && written >= deletedFull.written && written < deletedFull.until,
  )
  const needsPruneMarker = store.lacksDeletionTimes && !Number.isFinite(deletedFull.until)
  if (successor !== undefined && (!needsPruneMarker || (await wasPruned(store, deletedFull.name, signal)))) return null

  // Find the last backup before the deletion. If its time is unknown, assume that it came just before the successor.
  const lastIntactTime = successor === undefined ? deletedFull.until : successor.written - 1
  const all = [...fulls, ...(await listLifetimes(store, 'incremental_backup_', signal))]
  const newest = all.reduce(
    (last, one) => (one.written >= last.written && one.written <= lastIntactTime ? one : last),
    deletedFull,
  )
  const existing = all.filter(({ written, until }) => written <= newest.written && until >= newest.written)
  const found = { full: deletedFull.name, newest: newest.name, asOf: newest.written, count: existing.length }
  const expires = Math.min(deletedFull.expires, newest.expires)
  if (store.softDelete === undefined || !Number.isFinite(expires)) return found

  const command = store.softDelete.formatUndeleteCommand(newest.written)
  // Name the day before the expiry, because the objects disappear partway through the day on which they expire.
  const lastDay = formatInstant(Math.max(expires - days(1), store.now?.() ?? 0)).slice(0, 10)
  return { ...found, undelete: { lastDay, command } }
}

/** Searches like `findDeletedBackups`, but returns null if kdr may not list versions, or the server cannot. */
export const lookForDeletedBackups = (store: BackupStoreReader, signal: AbortSignal): Promise<DeletedBackups | null> =>
  findDeletedBackups(store, signal).catch(onKdrError(signal, () => null))

/** Describes the deleted backups. The text leaves out `undelete.command`, which must not be wrapped. */
export const describeDeletedBackups = ({ full, newest, asOf, count, undelete }: DeletedBackups): string => {
  const backups = `${plural(count, 'backup')}${newest === full ? '' : `, up to ${newest}`}`
  const keeps = `${full} was deleted, but the bucket keeps`
  if (undelete !== undefined) return `${keeps} soft-deleted copies of ${backups}; undelete them by ${undelete.lastDay}`
  return `${keeps} hidden versions of ${backups}; to list or restore them, add --store-as-of ${formatInstant(asOf)}`
}
