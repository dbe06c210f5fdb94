// Chooses the backup from which kdr restores the schemas that a Schema Registry has lost.

import { compact, unique } from '../../collections.ts'
import { isKnownAs } from '../../model/known.ts'
import type { SchemaKey } from '../../model/schema-registry.ts'
import { toSchemaKey } from '../../model/schemas/records.ts'
import type { Survey } from '../../model/survey.ts'
import { hours, type Instant, parseInstant } from '../../units.ts'
import { findLastPassing } from '../history/search.ts'
import { scanBackupStore, unfoldBackups } from '../read/catalog.ts'
import { isSavedCopy } from '../read/chain-ids.ts'
import type { BackupListing } from '../read/links.ts'
import type { OpenedStore } from '../read/opened-store.ts'
import { readBackupSchemas } from '../read/saved-schemas.ts'

/**
 * How long compaction keeps a tombstone by default (delete.retention.ms). After that, kdr cannot tell a schema that was
 * deleted on purpose from a lost one.
 */
const TOMBSTONE_RETENTION_MS = hours(24)

/**
 * Returns the newest backup of this cluster that has schemas which the registry has lost, or else the cluster's newest
 * backup. `listLost` picks the lost schemas from those of a backup.
 *
 * Backups continue after a loss, so the newest one may already lack the schemas. kdr therefore bisects the backups of
 * the last day. A schema in one of those older backups counts as lost only if the registry does not know its id.
 */
export const findSchemaBackup = async (
  opened: OpenedStore & { readonly listing?: BackupListing },
  survey: Survey,
  listLost: (saved: readonly SchemaKey[], isNewest: boolean) => readonly SchemaKey[],
  signal: AbortSignal,
): Promise<{ readonly backup: string; readonly versions: readonly SchemaKey[] } | undefined> => {
  const { clusterId, takenAt } = survey
  const { backups } = opened.listing ?? (await scanBackupStore(opened.store, signal))
  // These are the backups that were the cluster's newest at some time in the last day, oldest first. Saved copies do
  // not count: those are the backups that `kdr recover topic` makes of a topic before it deletes it.
  const names = backups
    .filter((one) => !isSavedCopy(one) && isKnownAs(clusterId, one.cluster_id))
    .filter(
      (_, at, { [at + 1]: next }) => next === undefined || takenAt - parseInstant(next.date) < TOMBSTONE_RETENTION_MS,
    )
    .map(({ name }) => name)

  const compare = async (at: number) => {
    const backup = names[at] ?? ''
    const saved = (await readBackupSchemas(opened, backup, signal))?.versions.map(toSchemaKey) ?? []
    return { backup, versions: listLost(saved, at === names.length - 1) }
  }

  if (names.length === 0) return undefined
  let found = await compare(names.length - 1)
  if (found.versions.length > 0 || names.length === 1) return found

  // The oldest backup is tried first. If it has no lost schema either, the search ends at once.
  const oldest = await compare(0)
  if (oldest.versions.length === 0) return found
  found = oldest
  const lastWith = await findLastPassing(names.length - 1, async (at) => {
    const older = at === 0 ? oldest : await compare(at)
    if (older.versions.length > 0) found = older
    return older.versions.length > 0
  })
  // A fold may hide later backups that still have the schemas.
  const fold = backups.find(({ name, folded }) => name === names[lastWith + 1] && folded !== undefined)
  if (fold === undefined) return found
  const members = await unfoldBackups(opened.store, [fold], signal)
  const listing = { backups: backups.flatMap((one) => (one === fold ? members : one)), damaged: [] }
  return findSchemaBackup({ ...opened, listing }, survey, listLost, signal)
}

/** How many backups kdr opens in search of the ids that records use. */
const MAX_SCHEMA_SEARCH_BACKUPS = 6

/**
 * Names the backups that most likely have the schemas of records from these times, newest first: the cluster's newest
 * two, and the ones right before and after each time.
 */
export const listBackupsAround = (
  { backups }: BackupListing,
  { clusterId }: Survey,
  times: readonly Instant[],
): readonly string[] => {
  const own = backups.filter((one) => !isSavedCopy(one) && isKnownAs(clusterId, one.cluster_id))
  const neighbours = times.flatMap((time) => {
    const next = own.findIndex(({ date }) => parseInstant(date) >= time)
    return [own[next], own[next - 1]]
  })
  const chosen = unique(compact([...own.slice(-2), ...neighbours])).slice(0, MAX_SCHEMA_SEARCH_BACKUPS)
  return own
    .filter((one) => chosen.includes(one))
    .map(({ name }) => name)
    .reverse()
}
