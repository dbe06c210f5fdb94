// Chooses the archives to merge next. Pure. Recent moments stay, and older ones get fewer: each merged archive keeps
// only the moment of its last member. A byte is written again at most once for each tier, so the store grows linearly
// even if nothing is deleted.
import { groupBy, sumBy } from '../../collections.ts'
import { days, GIB, hours, type Instant, MIB, type Millis, minutes, parseInstant } from '../../units.ts'
import type { BackupManifest } from '../format/manifest.ts'
import type { ArchiveOutline } from '../read/catalog.ts'

/** An undamaged archive that no other one replaces. `listMergeCandidates` finds them. */
export interface MergeCandidate extends ArchiveOutline {
  readonly backupManifest: BackupManifest
  /** The name of the archive that a restore reads before it. */
  readonly parent: string | null
  /** It is incomplete, or an earlier backup of its chain is. */
  readonly incompleteChain: boolean
}

export interface MergePlan {
  /** The oldest first. Each one continues the one before. */
  readonly members: readonly BackupManifest[]
}

/** From this age on, one moment stays of each window. Every window is a multiple of those below it. */
const TIERS: readonly { readonly age: Millis; readonly window: Millis }[] = [
  { age: days(7), window: days(1) },
  { age: days(1), window: hours(6) },
  { age: hours(3), window: hours(1) },
  { age: minutes(30), window: minutes(10) },
  { age: minutes(2), window: minutes(1) },
]

/** A merge has all its members open at once. */
const MAX_MEMBERS = 64
const MAX_MERGE_BYTES = 64 * GIB
/** Merging an archive of this size again would cost much, and make no restore faster. */
const LARGE_ARCHIVE_BYTES = 4 * GIB

/** An increment of this size is never written again: on a busy cluster, merges would triple the traffic. */
const LARGE_INCREMENT_BYTES = 48 * MIB
/** Unless its segments are so small that the manifest, which a merge keeps only once, has this share of it. */
const MAX_MANIFEST_SHARE = 0.05

const isLargeIncrement = ({ type, merged, bytes, manifest }: BackupManifest): boolean =>
  type === 'incremental' &&
  merged === undefined &&
  bytes >= LARGE_INCREMENT_BYTES &&
  manifest.bytes < bytes * MAX_MANIFEST_SHARE

const getTime = ({ backupManifest }: MergeCandidate): Instant => parseInstant(backupManifest.date)
const sumBytes = (archives: readonly MergeCandidate[]): number => sumBy(archives, (one) => one.backupManifest.bytes)

/** The largest window around the archive that is old enough as a whole; null if there is none. */
const findWindow = (archive: MergeCandidate, now: Instant): string | null => {
  for (const { age, window } of TIERS) {
    const index = Math.floor(getTime(archive) / window)
    if ((index + 1) * window <= now - age) return `${window} ${index}`
  }
  return null
}

/** Whether `before` is the last backup of a topic: the next one lacks it, or begins it again. */
const isLastBackupOfTopic = (before: ArchiveOutline, next: ArchiveOutline): boolean =>
  next.restartsTopics || (before.topics !== next.topics && [...before.topics].some((topic) => !next.topics.has(topic)))

const isMergeable = ({ backupManifest: archive }: MergeCandidate): boolean =>
  archive.type === 'incremental' && archive.bytes < LARGE_ARCHIVE_BYTES && !isLargeIncrement(archive)

type ChildrenByName = ReadonlyMap<string | null, readonly MergeCandidate[]>

/** 0 for a restorable moment, 1 if only an earlier backup lacks something, else 2. */
const rankFlaw = ({ backupManifest, inconsistent, incompleteChain }: MergeCandidate): number =>
  inconsistent || backupManifest.status === 'incomplete' ? 2 : Number(incompleteChain)

/** A merge keeps only the last moment. If an earlier one is better, the run becomes two, and the first ends with it. */
const splitAfterBestMoment = (run: readonly MergeCandidate[]): readonly (readonly MergeCandidate[])[] => {
  const ranks = run.map(rankFlaw)
  const end = ranks.lastIndexOf(Math.min(...ranks)) + 1
  return [run.slice(0, end), run.slice(end)]
}

/** Runs of incremental backups within one window. */
const listRuns = (backups: readonly MergeCandidate[], children: ChildrenByName, now: Instant) => {
  const runs: MergeCandidate[][] = []
  /** By the name of their last archive. */
  const open = new Map<string | null, MergeCandidate[]>()
  for (const archive of backups.toSorted((a, b) => a.backupManifest.chain.sequence - b.backupManifest.chain.sequence)) {
    const window = findWindow(archive, now)
    if (window === null || !isMergeable(archive)) continue
    const run = open.get(archive.parent) ?? []
    const before = run.at(-1)
    const continues =
      before !== undefined &&
      children.get(archive.parent)?.length === 1 &&
      findWindow(before, now) === window &&
      before.keys === archive.keys &&
      !isLastBackupOfTopic(before, archive) &&
      run.length < MAX_MEMBERS &&
      sumBytes([...run, archive]) <= MAX_MERGE_BYTES
    const own = continues ? run : []
    if (own.push(archive) === 1) runs.push(own)
    open.set(archive.backupManifest.name, own)
  }
  return runs.flatMap(splitAfterBestMoment).filter(({ length }) => length > 1)
}

/** The merges that are due, in the order to run them. No two share an archive. Plan again after the last one. */
export const planMerges = (backups: readonly MergeCandidate[], now: Instant): readonly MergePlan[] => {
  const children = groupBy(backups, ({ parent }) => parent)
  return listRuns(backups, children, now).map((run) => ({ members: run.map(({ backupManifest }) => backupManifest) }))
}
