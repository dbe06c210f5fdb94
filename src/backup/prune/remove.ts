// Deletes the backups that a prune has chosen. It deletes the newest backup of a chain first, and each backup's
// manifest file before its archive. So every backup that `kdr backup list` still shows can be restored, even after an
// interruption. Every deletion is written to a journal before it happens.
//
// An archive counts as a backup only while its manifest file exists.
import { errorMessage, hasCode, onCode } from '../../errors.ts'
import type { BackupStore } from '../../ports/backup-store.ts'
import { toManifestFileName } from '../format/backup-manifest.ts'
import type { BackupManifest } from '../format/manifest.ts'
import { recordPrunedBackup } from '../read/deleted-backups.ts'
import { linkBackups } from '../read/links.ts'
import { hasObject, putSmallObject, readSmallObject } from '../store/small-objects.ts'
import type { BackupRemoval } from './inventory.ts'
import type { PrunePlan } from './plan.ts'

/**
 * Records each deletion before and after it happens. `recordIntent` returns once its record is on disk. If it throws,
 * kdr does not delete the backup.
 */
export interface RemovalJournal {
  recordIntent(removal: BackupRemoval): void
  recordRemoved(removal: BackupRemoval): void
  recordKept(removal: BackupRemoval, why: string): void
}

export interface PruneResult {
  readonly removed: readonly BackupRemoval[]
  /** Backups that Object Lock or the file system protects, and those that had to stay because of them. */
  readonly locked: readonly { readonly name: string; readonly why: string }[]
  /** An interruption stopped the deletion before the end. */
  readonly stopped: boolean
}

export const toBackupRemoval = ({ name, bytes, parts }: BackupManifest, parent: string | null): BackupRemoval => ({
  name,
  bytes,
  objects: [toManifestFileName(name), ...parts.map((part) => part.name)],
  parts: parts.length,
  parent,
})

const listChainRemovals = (backups: readonly BackupManifest[]): readonly BackupRemoval[] => {
  const { parents } = linkBackups({ backups, damaged: [] })
  return backups.toReversed().map((one) => toBackupRemoval(one, parents.get(one.name)?.name ?? null))
}

/** Returns all deletions of a plan, in their order. */
export const listBackupRemovals = ({ replaced, chains, loose }: PrunePlan): readonly BackupRemoval[] => [
  ...replaced,
  ...chains.filter(({ action }) => action === 'delete').flatMap(({ backups }) => listChainRemovals(backups)),
  ...loose
    .filter(({ action }) => action === 'delete')
    .map(({ name, bytes, objects }) => ({ name, bytes, objects, parts: objects.length, parent: null })),
]

/**
 * After a failed deletion, writes the deleted manifest file again if all files of the archive still exist. An archive
 * that Object Lock protects must still count as a backup.
 */
const restoreManifestFile = async (
  store: BackupStore,
  [file = '', ...parts]: readonly string[],
  content: Buffer | null,
  signal: AbortSignal,
): Promise<void> => {
  const [listed, ...partsExist] = await Promise.all([file, ...parts].map((name) => hasObject(store, name, signal)))
  if (content !== null && !listed && partsExist.every(Boolean)) await putSmallObject(store, file, content, signal)
}

/**
 * Deletes one backup. Returns the reason if it is locked, else null. An interruption does not stop a deletion that has
 * begun.
 */
const removeBackup = async (store: BackupStore, { name, objects, parts }: BackupRemoval): Promise<string | null> => {
  // This signal is never aborted.
  const { signal } = new AbortController()
  // If the backup has a manifest file, that is the first object. Keep its content, in case it must be written again.
  const manifestContent =
    objects.length > parts
      ? await readSmallObject(store, objects[0] ?? '', signal).catch(onCode(null, 'object-archived'))
      : null
  try {
    await store.remove(objects, signal)
    await recordPrunedBackup(store, name, signal)
    return null
  } catch (error) {
    const locked = hasCode(error, 'object-locked')
    const restoring = restoreManifestFile(store, objects, manifestContent, signal)
    // After a failure of the store, writing the manifest file again may fail as well. Ignore that, so that the operator
    // gets the first error.
    await (locked ? restoring : restoring.catch(() => {}))
    if (!locked) throw error
    return errorMessage(error)
  }
}

/**
 * Deletes these backups in order, and journals each. The caller must have locked the store before it made the plan.
 * Throws the errors of the store and of `journal`.
 */
export const removeBackups = async (
  store: BackupStore,
  removals: readonly BackupRemoval[],
  journal: RemovalJournal,
  signal: AbortSignal,
): Promise<PruneResult> => {
  const removed: BackupRemoval[] = []
  const locked: { name: string; why: string }[] = []
  const parentsOfKept = new Set<string | null>()

  const remove = async (removal: BackupRemoval): Promise<string | null> => {
    journal.recordIntent(removal)
    const why = await removeBackup(store, removal)
    if (why === null) journal.recordRemoved(removal)
    else journal.recordKept(removal, why)
    return why
  }

  for (const removal of removals) {
    if (signal.aborted) return { removed, locked, stopped: true }
    const why = parentsOfKept.has(removal.name) ? 'a later backup of its chain still exists' : await remove(removal)
    if (why === null) removed.push(removal)
    else {
      locked.push({ name: removal.name, why })
      parentsOfKept.add(removal.parent)
    }
  }
  return { removed, locked, stopped: false }
}

/**
 * Deletes the archives whose records a merged archive now has, in only two batches. Under Object Lock they remain as
 * hidden versions. Throws the store's errors; a later call deletes what is left.
 */
export const removeReplacedArchives = async (
  store: BackupStore,
  removals: readonly BackupRemoval[],
  signal: AbortSignal,
): Promise<PruneResult> => {
  // The last `parts` objects of a removal are its archive, and the one before them is its manifest file.
  const manifestFiles = removals.flatMap(({ objects, parts }) => objects.slice(0, -parts))
  const how = { hide: true, atOnce: true } as const
  await store.remove(manifestFiles, signal, how)
  await store.remove(
    removals.flatMap(({ objects, parts }) => objects.slice(-parts)),
    signal,
    how,
  )
  for (const { name } of removals) await recordPrunedBackup(store, name, signal)
  return { removed: removals, locked: [], stopped: false }
}
