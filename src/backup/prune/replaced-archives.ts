// Finds the archives that merges have replaced, and says which of them may be deleted. A merged archive joins several
// consecutive backups of a chain, its members, and replaces them. It names its members, and gets its manifest file only
// after kdr has verified it. So the listing of the backup store alone shows what is replaced, even after a crash.
//
// A lease is a file in the store by which a restore or a verification announces the archives that it reads.

import { sumBy } from '../../collections.ts'
import { onCode } from '../../errors.ts'
import type { BackupStoreReader } from '../../ports/backup-store.ts'
import { type Instant, minutes, parseInstant } from '../../units.ts'
import { isShardedBackupAbandoned, listPendingShardedBackups } from '../create/shard-files.ts'
import { isUnreadableArchive } from '../format/errors.ts'
import { PART_SUFFIX_PATTERN } from '../format/layout.ts'
import type { BackupManifest } from '../format/manifest.ts'
import { isMergeable, type MergeCandidate } from '../merge/plan-merges.ts'
import { readArchiveOutline, scanBackupStore, scanStoreFor } from '../read/catalog.ts'
import type { ArchiveOutline, CatalogCache } from '../read/catalog-cache.ts'
import {
  type BackupListing,
  type ChainLinks,
  createMemberFinder,
  findArchiveOrStandIn,
  findIncompleteLinks,
  findReplacedNames,
  linkBackups,
} from '../read/links.ts'
import { listLeasedArchives } from '../read/read-leases.ts'
import { markHourStale } from '../read/sealed-hours.ts'
import { verifyArchiveFiles } from '../read/verify-file.ts'
import type { BackupRemoval } from './inventory.ts'
import { toBackupRemoval } from './remove.ts'
import type { BackupInUse, PrunePolicy } from './retention-rules.ts'

/**
 * How long kdr keeps the members after their merge. A command that has just listed the store needs that time to write
 * its lease.
 */
const DELETE_AFTER_MS = minutes(1)

const ignoreUnreadable = (error: unknown): null => {
  if (isUnreadableArchive(error)) return null
  return onCode(null, 'no-such-backup', 'no-such-object')(error)
}

export interface MergeScope {
  /** The cluster whose backups to merge. kdr leaves those of other clusters alone. */
  readonly clusterId: string
  readonly cache: CatalogCache
}

/** Small increments are folded only if nothing has merged them in time. Each pass catches up on so many hours. */
const MAX_UNFOLDED_HOURS = 2

/** An archive that is never merged matters only as the child of its parent. */
const NO_OUTLINE: ArchiveOutline = { topics: new Set(), restartsTopics: false, inconsistent: false, keys: '' }

/**
 * Lists the archives that `planMerges` may merge. It reads an archive's manifest only if the cache lacks its summary.
 * Throws the store's errors.
 */
export const listMergeCandidates = async (
  store: BackupStoreReader,
  { clusterId, cache }: MergeScope,
  signal: AbortSignal,
): Promise<readonly MergeCandidate[]> => {
  const usual = await scanBackupStore(store, signal, cache)
  const isOwn = ({ cluster_id }: BackupManifest) => cluster_id === clusterId
  const folds = usual.backups.filter((one) => isOwn(one) && one.folded !== undefined && isMergeable(one))
  const around = folds.slice(-MAX_UNFOLDED_HOURS).map(({ name }) => name)
  const listing = around.length === 0 ? usual : await scanStoreFor(store, { around, cache }, signal)
  const links = linkBackups(listing)
  const replaced = findReplacedNames(listing, links)
  const incomplete = findIncompleteLinks(listing.backups, links)
  const candidates: MergeCandidate[] = []
  for (const backupManifest of listing.backups) {
    const { name, folded } = backupManifest
    if (!isOwn(backupManifest) || replaced.has(name) || !links.isUsable(name)) continue
    const outline =
      folded === undefined && isMergeable(backupManifest)
        ? await readArchiveOutline(store, backupManifest, cache, signal).catch(ignoreUnreadable)
        : NO_OUTLINE
    const parent = links.parents.get(name)?.name ?? null
    if (outline !== null) candidates.push({ ...outline, backupManifest, parent, incompleteChain: incomplete.has(name) })
  }
  return candidates
}

export interface ReplacedQuery {
  /** The ids of the clusters whose archives must all stay. */
  readonly foreign?: PrunePolicy['foreign']
  readonly now: Instant
  /**
   * The backups that restores on this machine use (`listBackupsInUse`). Restores on other machines have a lease in the
   * store instead.
   */
  readonly inUse: readonly BackupInUse[]
  readonly cache: CatalogCache
}

/**
 * Returns whether a merged archive is intact. It may have been damaged since its merge, so it is read once for each
 * cache.
 */
const isIntact = async (
  store: BackupStoreReader,
  { name, manifest }: BackupManifest,
  { verified }: CatalogCache,
  signal: AbortSignal,
): Promise<boolean> => {
  if (!verified.has(manifest.sha256)) {
    const problems = await verifyArchiveFiles(store, name, null, () => {}, signal).catch(ignoreUnreadable)
    verified.set(manifest.sha256, problems?.length === 0)
  }
  return verified.get(manifest.sha256) === true
}

/**
 * Returns whether several processes are making an incremental backup together. The backup that it continues would look
 * unneeded, because the store does not list the new one yet.
 */
const isIncrementPending = async (store: BackupStoreReader, now: Instant, signal: AbortSignal): Promise<boolean> =>
  (await listPendingShardedBackups(store, signal)).some(
    (plan) => plan.name.startsWith('incremental') && !isShardedBackupAbandoned(plan, now),
  )

/** Returns the archives that must stay: `roots`, their chains, and each merged archive that names one of them. */
const findNeeded = (roots: readonly BackupManifest[], { backups }: BackupListing, links: ChainLinks) => {
  const mergedInto = new Map(backups.flatMap((one) => one.merged?.replaces.map(({ name }) => [name, one]) ?? []))
  const needed = new Set(roots)
  for (const { name } of needed)
    for (const other of [links.parents.get(name), mergedInto.get(name)]) if (other !== undefined) needed.add(other)
  return needed
}

/**
 * Lists the archives that kdr may delete: an intact merged archive has their records, and no restore needs them. If
 * they are deleted in this order, every backup that is still listed can be restored at any time.
 *
 * The first call may read whole archives. So call it once without the lock of the store, then again with the lock and
 * the same cache, and give that result to `removeBackups`. Throws the store's errors.
 */
export const listReplacedArchives = async (
  store: BackupStoreReader,
  { now, inUse, cache, foreign }: ReplacedQuery,
  signal: AbortSignal,
): Promise<readonly BackupRemoval[]> => {
  const listing = await scanStoreFor(
    store,
    { withReplaced: true, around: inUse.map(({ backup }) => backup), cache },
    signal,
  )
  const { backups } = listing
  if (backups.every(({ merged }) => merged === undefined)) return []

  const links = linkBackups(listing)
  const findMembers = createMemberFinder(backups)
  /**
   * The archive files that have no manifest file, by the name of their archive. A deletion that was killed leaves such
   * files.
   */
  const halfDeleted = Map.groupBy(listing.loose, ({ name }) => name.replace(PART_SUFFIX_PATTERN, ''))
  const removals = new Map<string, BackupRemoval>()

  /** Adds the deletions of an archive's members, newest first, and of the members of those. */
  const addMembers = (archive: BackupManifest): void => {
    for (const { name } of archive.merged?.replaces ?? []) {
      const parts = halfDeleted.get(name) ?? []
      const [objects, bytes] = [parts.map((part) => part.name), sumBy(parts, (part) => part.bytes)]
      if (parts.length > 0) removals.set(name, { name, bytes, objects, parts: parts.length, parent: null })
    }
    for (const member of findMembers(archive).toReversed()) {
      addMembers(member)
      removals.set(member.name, toBackupRemoval(member, links.parents.get(member.name)?.name ?? null))
    }
  }

  // The merged archives with the most backups come first, because their members then need no check of their own.
  const bySpan = backups.toSorted(
    (a, b) => b.chain.sequence - a.chain.sequence || (a.merged?.first_sequence ?? 0) - (b.merged?.first_sequence ?? 0),
  )
  for (const archive of bySpan) {
    const { name, merged } = archive
    if (merged === undefined || removals.has(name) || !links.isUsable(name) || foreign?.has(archive.cluster_id))
      continue
    const hasMembers = findMembers(archive).length > 0 || merged.replaces.some((one) => halfDeleted.has(one.name))
    const isDue = hasMembers && parseInstant(merged.at) <= now - DELETE_AFTER_MS
    if (!isDue || !(await isIntact(store, archive, cache, signal))) continue
    addMembers(archive)
    // The call with the lock must see that the merged archive still exists.
    markHourStale(cache, name)
  }
  if (removals.size === 0 || (await isIncrementPending(store, now, signal))) return []

  const leased = new Set(await listLeasedArchives(store, now, signal))
  // The journal of a restore has only the name of its last archive, and it may read any archive before that.
  const beingRestored = inUse.flatMap(({ backup }) => findArchiveOrStandIn(backup, listing, links) ?? [])
  const isInUse = ({ name, chain }: BackupManifest): boolean =>
    leased.has(name) ||
    beingRestored.some((last) => last.chain.id === chain.id && last.chain.sequence >= chain.sequence)
  const needed = findNeeded(
    backups.filter((one) => !removals.has(one.name) || isInUse(one)),
    listing,
    links,
  )
  for (const { name } of needed) removals.delete(name)
  return [...removals.values()]
}
