// Finds backups that were deleted by mistake, in a bucket that keeps versions. kdr's own deletions leave versions, too,
// but kdr deletes a full backup only when a newer one exists.
import { groupBy } from '../../collections.ts'
import { onKdrError } from '../../errors.ts'
import type { BackupStoreReader, StoredVersion } from '../../ports/backup-store.ts'
import { formatInstant, type Instant, plural } from '../../units.ts'
import { parseManifestFileName } from '../format/backup-manifest.ts'

interface DeletedBackups {
  /** The full backup that was deleted without a successor. */
  readonly full: string
  /** The last backup before that, and when it was written. */
  readonly newest: string
  readonly asOf: Instant
  /** The backups of the store at that time. */
  readonly count: number
}

interface BackupLifetime {
  readonly name: string
  readonly written: Instant
  /** When it lost its first file; infinite if it has all, or if the store does not tell. */
  readonly until: Instant
  readonly isWhole: boolean
}

const getEnd = ({ deleted }: StoredVersion): Instant =>
  typeof deleted === 'number' ? deleted : Number.POSITIVE_INFINITY

/** Oldest first. */
const listLifetimes = async (
  store: BackupStoreReader,
  prefix: string,
  signal: AbortSignal,
): Promise<readonly BackupLifetime[]> => {
  const versions: StoredVersion[] = []
  for await (const one of store.listVersions?.(prefix, signal) ?? [])
    if (/\.(tar\.gz|manifest\.json)$/.test(one.name)) versions.push(one)
  versions.sort((one, other) => one.modified - other.modified)
  const lifetimes = [...groupBy(versions, ({ name }) => name.slice(0, name.indexOf('.')))].flatMap(([name, all]) => {
    const written = all.find((one) => parseManifestFileName(one.name) === name)?.modified
    if (written === undefined) return []
    const files = new Map(all.filter(({ modified }) => modified <= written).map((one) => [one.name, one]))
    // A file may have been put back.
    const lost = [...files.values()].filter(
      (file) => !all.some((one) => one.name === file.name && one.deleted === null && one.bytes === file.bytes),
    )
    return [{ name, written, until: Math.min(...lost.map(getEnd)), isWhole: lost.length === 0 }]
  })
  return lifetimes.sort((one, other) => one.written - other.written)
}

/** null: there are none. Throws the store's errors. */
export const findDeletedBackups = async (
  store: BackupStoreReader,
  signal: AbortSignal,
): Promise<DeletedBackups | null> => {
  const fulls = await listLifetimes(store, 'full_backup_', signal)
  const lost = fulls.findLast(({ isWhole }) => !isWhole)
  if (lost === undefined) return null
  if (fulls.some(({ isWhole, written }) => isWhole && written >= lost.written && written < lost.until)) return null
  const all = [...fulls, ...(await listLifetimes(store, 'incremental_backup_', signal))]
  const newest = all.reduce(
    (last, one) => (one.written >= last.written && one.written <= lost.until ? one : last),
    lost,
  )
  const { length } = all.filter(({ written, until }) => written <= newest.written && until >= newest.written)
  return { full: lost.name, newest: newest.name, asOf: newest.written, count: length }
}

/** The same; null also where kdr may not list versions, or the server cannot. */
export const lookForDeletedBackups = (store: BackupStoreReader, signal: AbortSignal): Promise<DeletedBackups | null> =>
  findDeletedBackups(store, signal).catch(onKdrError(signal, () => null))

export const describeDeletedBackups = ({ full, newest, asOf, count }: DeletedBackups): string =>
  `${full} was deleted, but the bucket keeps hidden versions of ${plural(count, 'backup')}` +
  `${newest === full ? '' : `, up to ${newest}`}; to list or restore them, add --store-as-of ${formatInstant(asOf)}`
