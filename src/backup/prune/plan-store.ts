// Reads a backup store, and plans which old backups to delete (a prune). `kdr backup prune` and `kdr protect` both use
// this, so they delete the same backups.

import { mapConcurrently } from '../../ports/async.ts'
import type { BackupStoreReader } from '../../ports/backup-store.ts'
import { unfoldBackups } from '../read/catalog.ts'
import { listLeasedArchives } from '../read/read-leases.ts'
import { listWholeStore } from '../read/sealed-hours.ts'
import { readAllNotes } from '../store/reset-notes.ts'
import { readStoreInventory } from './inventory.ts'
import { findLossHolds } from './lost-records.ts'
import { findSuccessors } from './owner.ts'
import { type PrunePlan, planPrune } from './plan.ts'
import { listReplacedArchives, type ReplacedQuery } from './replaced-archives.ts'
import type { PrunePolicy } from './retention-rules.ts'
import { findSpareTopics } from './spare-topics.ts'

/**
 * Returns what to keep and what to delete. This reads the manifest, the table of contents, of every listed archive.
 * Throws the errors of `planPrune` and of the store.
 */
export const planStorePrune = async (
  store: BackupStoreReader,
  policy: PrunePolicy,
  { now, cache }: Pick<ReplacedQuery, 'now' | 'cache'>,
  signal: AbortSignal,
): Promise<PrunePlan> => {
  const { inUse = [], foreign } = policy
  await listWholeStore(store, signal, cache)
  const replaced = await listReplacedArchives(store, { now, inUse, cache, foreign }, signal)
  const around = [...inUse.map(({ backup }) => backup), ...(policy.forgetChains ?? [])]
  // A replaced archive that may not go yet must be deleted with its chain.
  const inventory = await readStoreInventory(store, signal, replaced, { cache, around, withReplaced: true })
  const notes = await readAllNotes(store, signal)
  const holds = await findLossHolds(store, inventory.backups, signal, notes)
  const spareTopics = await findSpareTopics(store, inventory.backups, notes, signal)
  const leased = await listLeasedArchives(store, now, signal)
  const backups = inventory.backups.map(({ backupManifest }) => backupManifest)
  const successors = await findSuccessors(store, { backups, notes }, foreign, signal)
  const plan = planPrune(inventory, { ...policy, successors, holds, spareTopics, leased }, now)
  // Each deletion comes from a manifest file that kdr has just read, and never from the index.
  const chains = await mapConcurrently(plan.chains, 1, async (chain) =>
    chain.action === 'delete' ? { ...chain, backups: await unfoldBackups(store, chain.backups, signal, cache) } : chain,
  )
  return { ...plan, chains }
}
