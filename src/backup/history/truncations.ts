// Finds topics whose logs were truncated between two backups, as after a lost disk or an unclean election. The topic
// keeps its id, and later backups have only the shorter log. So the backup before the truncation is the last copy of
// those records.

import { compact, unique } from '../../collections.ts'
import { onCode } from '../../errors.ts'
import { kdr, type Message } from '../../model/advice.ts'
import type { BackupStoreReader } from '../../ports/backup-store.ts'
import { hours, type Instant, type Millis, parseInstant } from '../../units.ts'
import {
  type ArchiveManifest,
  type BackupManifest,
  getLastReadDate,
  isGapBackupFault,
  isPostponedGap,
  mayHaveRestarts,
} from '../format/manifest.ts'
import { createPartitionFinder } from '../format/manifest-index.ts'
import { isTruncationRestart } from '../format/stored-reasons.ts'
import { getGeneration, isSavedCopy, orderBackups } from '../read/chain-ids.ts'
import { linkBackups } from '../read/links.ts'
import { loadManifestPair } from '../read/read-archive.ts'
import type { ResetNote } from '../store/reset-notes.ts'
import { findNotedBackup, isReset, judgeNotedLoss } from './noted-losses.ts'
import { getRestoredUntil } from './notes.ts'

/**
 * A topic that was lost within this time before the latest backup counts as part of the disaster. The time is longer
 * than the interval between nightly backups.
 */
export const DISASTER_WINDOW_MS = hours(36)

interface TruncatedTopic {
  readonly topic: string
  readonly topicId: string | null
  /** The last backup with the longer log. */
  readonly last: BackupManifest
  /** The first backup with the shorter log. */
  readonly next: BackupManifest
  /** When a backup last read all logs of the topic. That is before `last` if a log had no leader then. */
  readonly readAt: Instant
}

type OpenTruncation = Omit<TruncatedTopic, 'next' | 'readAt'>

/** Whether a note of the kind `truncated` has compared the cluster with a backup of the longer log. */
const isNotedAgainst = ({ lastSeenAt }: ResetNote, { readAt, next }: TruncatedTopic): boolean =>
  lastSeenAt >= readAt && lastSeenAt < parseInstant(next.date)

/** Selects the truncations of which none of the cluster's notes tells, for example because an older kdr has seen them. */
export const selectUnnotedTruncations = (truncated: readonly TruncatedTopic[], notes: readonly ResetNote[]) => {
  const mentions = notes
    .filter(({ kind, lacking }) => kind === 'truncated' || (kind === 'restored' && lacking === undefined))
    .map((note) => ({ note, topics: new Set((note.truncation ?? note).topics.map(({ name }) => name)) }))
  return truncated.filter((found) => {
    const { topic, last, next } = found
    // A note counts only if it is about the longer log. A restore must have brought that log back to its end.
    const covers = (note: ResetNote) =>
      note.kind === 'truncated'
        ? isNotedAgainst(note, found)
        : getRestoredUntil(note) >= parseInstant(last.date) &&
          (note.restore?.backedUpAt ?? note.lastSeenAt) < parseInstant(next.date)
    return !mentions.some(({ note, topics }) => topics.has(topic) && covers(note))
  })
}

/** Whether one of the cluster's notes has a loss of this topic since its logs were last read whole, or accepts all. */
export const isNotedSinceRead = ({ topic, readAt }: TruncatedTopic, notes: readonly ResetNote[]): boolean =>
  notes
    .filter(({ lastSeenAt }) => lastSeenAt >= readAt)
    .some(({ kind, truncation }) => kind === 'accepted' || truncation?.topics.some(({ name }) => name === topic))

/** Returns the manifest of a backup, or null if it cannot be read. */
export const tryReadManifest = (
  store: BackupStoreReader,
  { name }: Pick<BackupManifest, 'name'>,
  signal: AbortSignal,
) =>
  loadManifestPair(store, name, signal).then(
    ({ manifest }) => manifest,
    onCode(
      null,
      'archive-corrupt',
      'format-unknown',
      'no-such-backup',
      'no-such-object',
      'object-archived',
      'store-denied',
    ),
  )

/**
 * Lists the partitions that end at a lower offset in `after` than in `before`. A full backup does not record
 * truncations, so this is their only sign. It misses a log that has since grown to its old length.
 */
export const listShorterPartitions = (before: ArchiveManifest, after: ArchiveManifest) => {
  // If the two backups ran at the same time, `before` may have read the later state, so a shorter log proves nothing.
  if (parseInstant(before.finished_at ?? before.backup_date) > parseInstant(after.backup_date)) return []
  const findBefore = createPartitionFinder(before.partitions)
  return after.partitions.filter((row) => {
    const old = findBefore(row)
    if (row.topicId === null || old?.topicId !== row.topicId || row.gaps.some(isGapBackupFault)) return false
    // A partition that was empty in `before` has lost no records. One that did not answer only looks empty.
    const mayHaveHadRecords = BigInt(old.end) > BigInt(old.logStart) || old.gaps.some(isPostponedGap)
    return BigInt(old.end) > BigInt(row.highWatermark) && mayHaveHadRecords
  })
}

/**
 * Lists the partitions of the topics that an incremental backup had to read again from their start, because it found
 * their logs truncated.
 */
const listRestartedPartitions = ({ restarts = [], partitions }: ArchiveManifest) => {
  const topics = new Set(restarts.filter(isTruncationRestart).map(({ topic }) => topic))
  return partitions.filter(({ topic }) => topics.has(topic))
}

/** Returns by topic the oldest time at which a backup has last read one of its logs. */
const mapOldestReads = (manifest: ArchiveManifest): ReadonlyMap<string, Instant> => {
  const times = new Map<string, Instant>()
  for (const row of manifest.partitions) {
    const at = parseInstant(getLastReadDate(manifest, row))
    times.set(row.topic, Math.min(at, times.get(row.topic) ?? at))
  }
  return times
}

/**
 * Lists the backups of one cluster that can show a truncation, oldest first, each with the `last` one before it. It
 * covers the period `within` before the newest backup.
 */
export const listBackupsToCompare = (backups: readonly BackupManifest[], within: Millis) => {
  const { parents } = linkBackups({ backups, damaged: [] })
  // A saved copy is the backup that `kdr recover topic` makes of one topic before it deletes that topic. It is not one
  // of the cluster's regular backups, so it is left out.
  const history = orderBackups(backups.filter((one) => !isSavedCopy(one)))
  const since = (history.at(-1)?.at ?? 0) - within

  // Only some backups can show a truncation. An incremental backup shows one in its `restarts`. A full backup that was
  // made by merging a chain has not read the cluster, and only repeats what that chain had.
  const suspects = history.filter(
    ({ backup, at }) => at >= since && (backup.type === 'full' ? backup.merged === undefined : mayHaveRestarts(backup)),
  )

  /**
   * Returns the backup with which to compare a full backup. That is the last earlier one whose chain has a generation,
   * because a backup of only some topics may lack the truncated one. If there is none, as with an older kdr, it is the
   * backup just before.
   */
  const findBackupToCompare = (full: (typeof history)[number]) => {
    const earlier = history.slice(0, history.indexOf(full))
    return (earlier.findLast(({ backup }) => getGeneration(backup) > 0) ?? earlier.at(-1))?.backup
  }

  return suspects.map((suspect) => ({
    next: suspect.backup,
    last: suspect.backup.type === 'full' ? findBackupToCompare(suspect) : parents.get(suspect.backup.name),
  }))
}

/**
 * Lists the backups that stand in for a `full` one in the logs that it could not read: the next one, and the first
 * complete one, or else the newest. All backups between them may lack those logs too, and there may be thousands.
 */
const listLaterReads = (backups: readonly BackupManifest[], full: BackupManifest): readonly BackupManifest[] => {
  const history = orderBackups(backups.filter((one) => !isSavedCopy(one))).map(({ backup }) => backup)
  const later = history
    .slice(history.indexOf(full) + 1)
    .filter((one) => getGeneration(one) > 0 || getGeneration(full) === 0)
  return unique(compact([later[0], later.find(({ status }) => status === 'complete') ?? later.at(-1)]))
}

/** Lists the shorter logs since the backup `last`, each group with the backup that shows it: `next`, or a later one. */
const findShorterLogs = async (
  backups: readonly BackupManifest[],
  { last, next }: Readonly<Record<'last' | 'next', BackupManifest>>,
  read: (backup: BackupManifest) => Promise<ArchiveManifest | null>,
) => {
  const after = await read(next)
  if (after === null) return []
  const before = next.type === 'full' ? await read(last) : null
  if (before === null) return [{ next, rows: listRestartedPartitions(after) }]

  const found = [{ next, rows: listShorterPartitions(before, after) }]
  const unread = after.partitions.filter(({ gaps }) => gaps.some(isGapBackupFault))
  const findUnread = createPartitionFinder(unread)
  for (const later of unread.length === 0 ? [] : listLaterReads(backups, next)) {
    const manifest = await read(later)
    const rows = manifest === null ? [] : listShorterPartitions(before, manifest).filter((row) => findUnread(row))
    found.push({ next: later, rows })
  }
  // The first backup that shows a topic's loss counts, and the caller keeps the last entry.
  return found.reverse()
}

/**
 * Finds the truncations in the backups of one cluster, newest first. It searches the period `within` before the last
 * backup. With a `limit` it compares only that many backups, so an empty result proves nothing. It skips unreadable
 * backups. Throws the store's errors.
 */
export const findTruncatedTopics = async (
  store: BackupStoreReader,
  backups: readonly BackupManifest[],
  within: Millis,
  signal: AbortSignal,
  limit = Number.POSITIVE_INFINITY,
): Promise<readonly TruncatedTopic[]> => {
  const found = new Map<string, TruncatedTopic>()
  const read = (backup: BackupManifest) => tryReadManifest(store, backup, signal)
  for (const { last, next: suspect } of listBackupsToCompare(backups, within).slice(-limit).reverse()) {
    if (last === undefined) continue
    for (const { next, rows } of await findShorterLogs(backups, { last, next: suspect }, read)) {
      const incomplete = rows.length > 0 && last.status !== 'complete' ? await read(last) : null
      const oldestReads = incomplete && mapOldestReads(incomplete)
      for (const { topic, topicId } of rows) {
        const readAt = oldestReads?.get(topic) ?? parseInstant(last.date)
        found.set(`${topic} ${last.name}`, { topic, topicId, last, next, readAt })
      }
    }
  }
  return [...found.values()]
}

/**
 * Lists the truncations that make a restore of the last of these backups incomplete. A noted loss counts, however old
 * it is, until a run has counted it or the operator accepts it. Of the others, only the `recent` ones count.
 */
export const selectOpenTruncations = (
  recent: readonly TruncatedTopic[],
  notes: readonly ResetNote[],
  backups: readonly BackupManifest[],
): readonly OpenTruncation[] => {
  const noted = notes.flatMap((note) => {
    const last = note.truncation && findNotedBackup(backups, note)
    if (last === undefined || last === backups.at(-1)) return []
    const state = judgeNotedLoss(note, notes)
    // after-reset.ts reports an open reset.
    const isOpen = state === 'open' && !isReset(note)
    const isSettled = state === 'accepted' || (state === 'explained' && !isReset(note))
    if (!isOpen && !isSettled) return []
    return note.truncation?.topics.map(({ name, id }) => ({ topic: name, topicId: id, last, note, isOpen })) ?? []
  })
  const byTopic = Map.groupBy(noted, ({ topic }) => topic)
  const isNoted = (found: TruncatedTopic) =>
    byTopic.get(found.topic)?.some(({ last, note }) => last.name === found.last.name || isNotedAgainst(note, found))
  const open = [...recent.filter((found) => !isNoted(found)), ...noted.filter(({ isOpen }) => isOpen)]
  return [...new Map(open.map((found) => [`${found.topic} ${found.last.name}`, found])).values()]
}

export const describeTruncation = ({ topic, last }: Pick<TruncatedTopic, 'topic' | 'last'>): string =>
  `${topic} was truncated after ${last.date}, and ${last.name} has its earlier records`

/** Returns the command that restores the topic from that backup under another name, beside the present topic. */
export const formatRestoreBeside = ({ topic, last }: Pick<TruncatedTopic, 'topic' | 'last'>): Message =>
  kdr('backup', 'restore', last.name, 'all', '--topic', topic, '--topic-prefix', 'earlier.')
