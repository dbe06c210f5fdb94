// Resolves the backup name `latest` to the newest readable backup of the right cluster. Also describes the
// backups of other clusters in the store.

import { compact, joinTruncated, unique } from '../../collections.ts'
import { onCode } from '../../errors.ts'
import { advise } from '../../model/advice.ts'
import type { BackupStoreReader } from '../../ports/backup-store.ts'
import { type Instant, parseInstant, plural } from '../../units.ts'
import type { BackupManifest } from '../format/manifest.ts'
import { type BackupAfterReset, findBackupAfterReset } from '../history/after-reset.ts'
import { listClusterHistory, listPresentClusters } from '../history/predecessors.ts'
import { findBackup, hasChangedChain, noUsableBackupError, type StoreListing, scanStoreFor } from '../read/catalog.ts'
import { describeGaps, formatGapRestore, openRemainingChain, selectGaps } from '../read/chain-gaps.ts'
import { isSavedCopy } from '../read/chain-ids.ts'
import { chooseLatestBackup, type LatestChoice } from '../read/latest-backup.ts'
import { type BackupListing, linkBackups, omitVerifiedDamage } from '../read/links.ts'
import type { NotRestoredItem } from '../restore/options.ts'
import { type BackupCriteria, DEFECT_CODES, filterOwnBackups, listRebuildCandidates } from './candidates.ts'
import { findNewestWholeBackup } from './whole-cluster.ts'

export interface TargetCluster extends Pick<BackupCriteria, 'endpoints' | 'command' | 'isOwn'> {
  readonly id: string | null
}

interface LatestRequest {
  /**
   * Identifies the cluster that the command is about. It is called only if the store has backups of several clusters.
   * If it returns null, kdr takes the newest backup of any cluster.
   */
  identify(): Promise<TargetCluster | null>
  readonly toTime?: Instant | null
  readonly allowGaps?: true | undefined
  /** What the operator restores, for the advice in errors. Without it, kdr advises no restore. */
  readonly what?: string
}

export interface LatestBackup extends LatestChoice {
  readonly backup: BackupManifest
  readonly listing: StoreListing
  /** Set if the later backups do not matter, because this one reaches the requested time. */
  readonly reachesTime?: boolean
  /** Set if the newest backup lacks the data from before a reset. If it has no records either, it is not `backup`. */
  readonly afterReset?: BackupAfterReset
  /** The last backup of each other cluster in the store. */
  readonly otherClusters: readonly string[]
}

/**
 * Returns the id of the cluster among whose backups kdr chooses, or undefined if it may choose among all. That is the
 * target's own id if the store has backups with it. Otherwise it is the store's only cluster, or the one that had the
 * target's broker addresses.
 */
const chooseCluster = async (
  store: BackupStoreReader,
  { backups }: BackupListing,
  { identify }: LatestRequest,
  signal: AbortSignal,
): Promise<string | null | undefined> => {
  // A saved copy, which `kdr recover topic` makes of one topic before it deletes it, is no regular backup of a cluster.
  const ids = unique(backups.filter((one) => one.topics > 0 && !isSavedCopy(one)).map(({ cluster_id }) => cluster_id))
  const target = ids.length > 1 ? await identify() : null
  if (target !== null && ids.includes(target.id)) return target.id
  const present = listPresentClusters(backups)
  if (present.length <= 1) return present[0]
  if (target === null) return undefined

  // Only the broker addresses and the platform's answer matter for this search, so the other criteria are empty.
  const criteria = { ...target, name: null, toTime: null, answering: null, now: 0 }
  const listed = (await listRebuildCandidates(store, signal)).filter(({ clusterId }) => present.includes(clusterId))
  return (await filterOwnBackups({ store, criteria, opener: null, signal }, listed))[0]?.clusterId
}

/** Finds the first of these backups that --allow-gaps can restore, and says what it lacks. */
export const findRemainder = async (
  store: BackupStoreReader,
  listing: BackupListing,
  backups: readonly { readonly name: string }[],
  signal: AbortSignal,
): Promise<{ readonly name: string; readonly lacks: string } | undefined> => {
  const unreadable = new Set(omitVerifiedDamage(listing).damaged.map(({ name }) => name))
  const name = backups.find((one) => !unreadable.has(one.name))?.name
  if (name === undefined) return undefined
  const rest = await openRemainingChain(store, name, null, signal).catch(
    onCode(null, 'no-such-backup', ...DEFECT_CODES),
  )
  return rest?.gaps.length ? { name, lacks: describeGaps(selectGaps(rest, null)) } : undefined
}

/**
 * Finds the backup that `latest` stands for. Throws `no-such-backup` (exit 23), `several-clusters` (exit 2), and the
 * store's errors.
 */
export const chooseLatest = async (
  store: BackupStoreReader,
  request: LatestRequest,
  signal: AbortSignal,
): Promise<LatestBackup> => {
  const listing = await scanStoreFor(store, { around: [request.toTime] }, signal)
  const id = await chooseCluster(store, listing, request, signal)
  const among = id === undefined ? listing.backups : listClusterHistory(listing.backups, id)
  const { backup: newest, passedOver } = chooseLatestBackup(listing, among, request.allowGaps)
  // The listing of old hours may be outdated, so only its files show that the chain is still whole.
  if (await hasChangedChain(store, { listing, last: newest }, signal)) return chooseLatest(store, request, signal)
  if (newest === null) {
    const rest = await findRemainder(store, listing, passedOver, signal)
    const command = rest && request.what && formatGapRestore(rest.name, request.what, store.location)
    throw noUsableBackupError(
      store.location,
      listing,
      rest && command ? { ...rest, hint: advise`to restore the rest: ${command}` } : rest,
    )
  }
  const afterReset = await findBackupAfterReset(store, listing, newest, signal)
  const { toTime = null } = request
  const reachesTime = ({ date }: BackupManifest): boolean => toTime !== null && parseInstant(date) >= toTime
  const backup = afterReset && (!afterReset.hasRecords || reachesTime(afterReset.before)) ? afterReset.before : newest
  // A later backup of some topics must not limit a restore to a time that a backup of all topics reaches.
  const { isUsable } = linkBackups(listing)
  const upToBackup = toTime === null ? [] : among.slice(0, among.indexOf(backup) + 1)
  const { whole } = await findNewestWholeBackup(
    store,
    upToBackup.filter((one) => one === backup || (reachesTime(one) && isUsable(one.name))),
    signal,
  )

  return {
    backup: whole ?? backup,
    passedOver,
    reachesTime: reachesTime(backup),
    listing,
    ...(afterReset !== null && { afterReset }),
    otherClusters: listPresentClusters(listing.backups)
      .filter((other) => ![id ?? newest.cluster_id, afterReset?.before.cluster_id].includes(other))
      .flatMap((other) => listing.backups.findLast(({ cluster_id }) => cluster_id === other)?.name ?? []),
  }
}

/** Finds a backup by name, like `findBackup`, but `latest` means the latest backup of the cluster with this id. */
export const findClusterBackup = async (
  store: BackupStoreReader,
  which: string,
  id: string | null,
  signal: AbortSignal,
): Promise<BackupManifest> => {
  if (which !== 'latest') return findBackup(store, which, signal)
  const target = { id, endpoints: [], command: (name: string) => name }
  return (await chooseLatest(store, { identify: async () => target }, signal)).backup
}

/** Describes the backups of other clusters in the store, as an item for the report. */
export const describeOtherClusters = ({ backup, otherClusters }: LatestBackup): readonly NotRestoredItem[] =>
  compact([
    otherClusters.length > 0 && {
      what: `the backups of ${plural(otherClusters.length, 'other cluster')} (${joinTruncated(otherClusters, 3)})`,
      why: `the store has several clusters, and ${backup.name} is the latest backup of cluster ${backup.cluster_id}`,
    },
  ])

/** Describes a newest backup from after a reset, as an item for the report. */
export const describeBackupAfterReset = ({ afterReset }: LatestBackup): readonly NotRestoredItem[] => {
  if (afterReset === undefined) return []
  const { name, hasRecords, before } = afterReset
  const cause = `${name} was made after the cluster had lost its data`
  return [
    hasRecords
      ? {
          what: `the records of ${before.name}`,
          why: `${cause}; to get that data, name ${before.name} in place of latest`,
        }
      : { what: `the empty backup ${name}`, why: `kdr takes ${before.name}, because ${cause}` },
  ]
}
