// Chooses the incremental backups to merge next. kdr protect makes one every few seconds, and merging keeps their
// number small. A merged archive has all records of its members, but restores only the moment of the last one.
//
// 1. Put each archive in a time window. The older it is, the wider the window (`TIERS`).
// 2. Within a window, collect runs of archives that continue each other and can be merged.
// 3. Split a run if an earlier member restores a better moment than its last one.
//
// A byte is written again at most once for each tier, so the store grows linearly even if nothing is deleted. All
// functions are pure.
//
// The members are the archives that one merge joins, and a run is a list of consecutive archives that could become its
// members.
import { sumBy } from '../../collections.ts'
import { days, GIB, hours, type Instant, MIB, type Millis, minutes, parseInstant } from '../../units.ts'
import type { BackupManifest } from '../format/manifest.ts'
import type { ArchiveOutline } from '../read/catalog-cache.ts'

/** An undamaged archive that has not been merged into another one yet. `listMergeCandidates` finds these archives. */
export interface MergeCandidate extends ArchiveOutline {
  readonly backupManifest: BackupManifest
  /** The name of the archive that a restore reads before it. */
  readonly parent: string | null
  /** The archive is incomplete, or an earlier backup of its chain is. */
  readonly incompleteChain: boolean
}

export interface MergePlan {
  /** The archives to merge, oldest first. Each one continues the one before. */
  readonly members: readonly BackupManifest[]
}

/**
 * How coarse the restore points become with age: once backups are older than `age`, one archive remains for each
 * `window` of time. Every window is a multiple of the smaller ones.
 */
const TIERS: readonly { readonly age: Millis; readonly window: Millis }[] = [
  { age: days(7), window: days(1) },
  { age: days(1), window: hours(6) },
  { age: hours(3), window: hours(1) },
  { age: minutes(30), window: minutes(10) },
  { age: minutes(2), window: minutes(1) },
]

/** The most archives in one merge, which has them all open at once. */
const MAX_MEMBERS = 64
const MAX_MERGE_BYTES = 64 * GIB
/** Merging an archive of this size again would cost much, and make no restore faster. */
const LARGE_ARCHIVE_BYTES = 4 * GIB

/**
 * An incremental backup of this size is not merged. On a busy cluster, merging these would triple the traffic to the
 * store.
 */
const LARGE_INCREMENT_BYTES = 48 * MIB
/**
 * A large incremental backup is merged after all if its manifest makes up at least this share of its size. A merge
 * keeps only one manifest, so it then saves space.
 */
const MAX_MANIFEST_SHARE = 0.05

/** Whether an archive has the right size for a merge. A fold is judged by its average backup. */
export const isMergeable = ({ type, merged, manifest, folded = 1, ...archive }: BackupManifest): boolean => {
  const bytes = archive.bytes / folded
  const isLargeIncrement =
    merged === undefined && bytes >= LARGE_INCREMENT_BYTES && manifest.bytes < bytes * MAX_MANIFEST_SHARE
  return type === 'incremental' && bytes < LARGE_ARCHIVE_BYTES && !isLargeIncrement
}

const getTime = ({ backupManifest }: MergeCandidate): Instant => parseInstant(backupManifest.date)
const sumArchiveBytes = (archives: readonly MergeCandidate[]): number =>
  sumBy(archives, (one) => one.backupManifest.bytes)

/**
 * Returns a key for the widest time window that contains the archive and is, as a whole, old enough to be merged.
 * Returns null if the archive is too young.
 */
const findWindow = (archive: MergeCandidate, now: Instant): string | null => {
  for (const { age, window } of TIERS) {
    const index = Math.floor(getTime(archive) / window)
    if ((index + 1) * window <= now - age) return `${window} ${index}`
  }
  return null
}

/** Returns whether `before` is the last backup of a topic: the next one lacks it, or begins it again. */
const isLastBackupOfTopic = (before: ArchiveOutline, next: ArchiveOutline): boolean =>
  next.restartsTopics || (before.topics !== next.topics && [...before.topics].some((topic) => !next.topics.has(topic)))

type ChildrenByName = ReadonlyMap<string | null, readonly MergeCandidate[]>

/**
 * Ranks an archive as a restore point: 0 if it has no flaw, 1 if only an earlier backup of its chain is incomplete, and
 * 2 if it is itself incomplete or inconsistent.
 */
const rankFlaw = ({ backupManifest, inconsistent, incompleteChain }: MergeCandidate): number =>
  inconsistent || backupManifest.status === 'incomplete' ? 2 : Number(incompleteChain)

/**
 * Splits a run after the last of its members with the best rank. A merged archive can be restored only to the time of
 * its last member, so merging the whole run would lose the best restore point.
 */
const splitAfterBestMoment = (run: readonly MergeCandidate[]): readonly (readonly MergeCandidate[])[] => {
  const ranks = run.map(rankFlaw)
  const end = ranks.lastIndexOf(Math.min(...ranks)) + 1
  return [run.slice(0, end), run.slice(end)]
}

/** Lists the runs of two or more incremental backups that lie in one window and can be merged. */
const listRuns = (backups: readonly MergeCandidate[], children: ChildrenByName, now: Instant) => {
  const runs: MergeCandidate[][] = []
  /** The runs so far, by the name of their last archive. */
  const runsByLast = new Map<string | null, MergeCandidate[]>()
  for (const archive of backups.toSorted((a, b) => a.backupManifest.chain.sequence - b.backupManifest.chain.sequence)) {
    const window = findWindow(archive, now)
    if (window === null || archive.backupManifest.folded !== undefined || !isMergeable(archive.backupManifest)) continue
    const run = runsByLast.get(archive.parent) ?? []
    const previous = run.at(-1)
    // An archive joins the run of its parent only if it is the parent's only child, because a merge would take the
    // parent away from the other children. `keys` are the keys for which an archive is encrypted.
    const continues =
      previous !== undefined &&
      children.get(archive.parent)?.length === 1 &&
      findWindow(previous, now) === window &&
      previous.keys === archive.keys &&
      !isLastBackupOfTopic(previous, archive) &&
      run.length < MAX_MEMBERS &&
      sumArchiveBytes([...run, archive]) <= MAX_MERGE_BYTES
    const ownRun = continues ? run : []
    // A run with just this archive is a new one.
    if (ownRun.push(archive) === 1) runs.push(ownRun)
    runsByLast.set(archive.backupManifest.name, ownRun)
  }
  return runs.flatMap(splitAfterBestMoment).filter(({ length }) => length > 1)
}

/**
 * Returns the merges that are due, in the order to run them. No two share an archive. Plan again after the last one.
 */
export const planMerges = (backups: readonly MergeCandidate[], now: Instant): readonly MergePlan[] => {
  const children = Map.groupBy(backups, ({ parent }) => parent)
  return listRuns(backups, children, now).map((run) => ({ members: run.map(({ backupManifest }) => backupManifest) }))
}
