// Keeps a scheduled backup of a cluster that has lost its data from silently becoming `latest`.

import { onCode } from '../../errors.ts'
import type { BackupStoreReader } from '../../ports/backup-store.ts'
import type { BackupManifest } from '../format/manifest.ts'
import { type BackupListing, linkBackups } from '../read/links.ts'
import { readAllNotes } from '../store/reset-notes.ts'
import {
  type EarlierState,
  findStateBeforeReset,
  readBackupState,
  skipDamagedFile,
  toBackupFiles,
} from './cluster-states.ts'
import { listBackupsAcrossResets } from './find-reset.ts'
import { findBackupBeforeTruncation } from './noted-losses.ts'
import { listSettlingNotes, selectClusterNotes } from './notes.ts'

export interface BackupAfterReset {
  readonly name: string
  /** Whether clients had already written new records. */
  readonly hasRecords: boolean
  /** The last backup that has the data. */
  readonly before: BackupManifest
}

/** Returns null unless `newest` was made after a reset, before a restore, and no operator has accepted that reset. */
export const findBackupAfterReset = async (
  store: BackupStoreReader,
  listing: BackupListing,
  newest: BackupManifest,
  signal: AbortSignal,
): Promise<BackupAfterReset | null> => {
  if (listing.backups.length === 1) return null
  // The command that reads this backup reports its damage.
  const state = await readBackupState(store, newest.name, signal).catch(skipDamagedFile)
  if (state === null) return null
  const allNotes = await readAllNotes(store, signal).catch(onCode([], 'store-denied'))
  const notes = selectClusterNotes(allNotes, state)
  // Without a note, records may well be restored ones. An incomplete backup may have missed them.
  const hasRecords = state.hasRecords || newest.status !== 'complete'
  const longer = findBackupBeforeTruncation(allNotes, listing.backups, state)
  if (longer !== undefined) return { name: newest.name, hasRecords, before: longer }

  const noticed = notes.filter(({ kind }) => kind === 'noticed')
  if (hasRecords && noticed.length === 0) return null

  const links = linkBackups(listing)
  const isFormer = ({ endpoints, clusterId }: EarlierState) =>
    endpoints.some((address) => state.endpoints.includes(address)) ||
    noticed.some(({ formerClusterId }) => formerClusterId === clusterId)
  const own = await listBackupsAcrossResets(store, listing.backups, { clusterId: state.clusterId, isFormer }, signal)
  const usable = own.slice(0, own.indexOf(newest) + 1).filter(({ name }) => links.isUsable(name))
  const { before: lost } = await findStateBeforeReset(toBackupFiles(store, usable, signal), state, 0)
  const before = usable.find(({ name }) => name === lost?.name)
  if (before === undefined || !lost?.hasRecords) return null
  if (hasRecords && noticed.every(({ lastSeenAt }) => lastSeenAt < lost.takenAt)) return null

  const isSettled = listSettlingNotes(notes, lost.takenAt).some(({ kind }) => kind === 'accepted' || hasRecords)
  return isSettled ? null : { name: newest.name, hasRecords, before }
}
