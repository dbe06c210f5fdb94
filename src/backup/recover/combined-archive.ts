// Presents the parts of a recovered topic as one full backup that exists only in memory. The steps of a restore then
// load, resume and verify it like any other backup.
//
// 1. Take the records of the original topic at their old offsets, up to --to-time if it is given. With
//    --restore-purged, older backups add the records that Kafka has deleted.
// 2. Read every stored segment once, so that damage shows before anything is deleted.
// 3. Append the records of later incarnations: topics that had the same name but another id.
// 4. Work out the offset at which each group continues.
//
// The original topic is the one to bring back, and the live topic is the one that now has its name in the cluster. kdr
// saves the live topic as a backup, the saved copy, before it replaces it.

import { compact, sumBy } from '../../collections.ts'
import { indexAcls } from '../../model/acls.ts'
import { walkBatches } from '../../model/batches/batch.ts'
import { type DecodedRecord, decodeRecords } from '../../model/batches/records.ts'
import { formatPartition } from '../../model/partitions.ts'
import type { SavedGroup } from '../../model/saved-survey.ts'
import { formatInstant, type Instant, parseInstant, plural } from '../../units.ts'
import { type ArchiveManifest, createNextStartFinder, type GroupBackup, type TopicBackup } from '../format/manifest.ts'
import { decodeIncomplete } from '../format/stored-reasons.ts'
import { type OpenedStore, openStoredTopic, type StoredTopic } from '../read/opened-store.ts'
import { withBorrowedBuffer } from '../read/read-entries.ts'
import { sumOverSegment } from '../read/segment-parts.ts'
import { listStoredPartitions, readStoredSegment, type StoredPartition } from '../read/stored-partitions.ts'
import type { DeletedRecords, RestoreArchive } from '../restore/options.ts'
import { applyLogStarts, sumDeletedRanges } from '../restore/retained.ts'
import { createBacklogFinder } from '../restore/share-backlog.ts'
import { appendLaterTopics, type CombineContext, type LaterTopic, listTopicGroups } from './append-records.ts'
import {
  buildCombinedArchive,
  buildCombinedMetadata,
  type CombinedPartition,
  countCombinedRecords,
} from './combined-manifest.ts'
import type { TopicPart } from './incarnations.ts'
import { combinePurgedTopic, type PurgeSummary } from './purged-records.ts'
import type { TopicSources } from './recipe.ts'
import { type CombinedSegment, createSegmentRewriter, cutPartitionAtTime, toUnchangedSegment } from './route-records.ts'
import { type Borrowing, type CompletedTopic, completeStoredTopic, describeTopicAtMoment } from './topic-state.ts'

export interface CombineRequest {
  /** The ids of the later incarnations whose records stay in their copies. */
  readonly withheld?: readonly string[]
  readonly topic: string
  readonly toTime: Instant | null
  readonly retainedOnly?: true | undefined
  readonly sources: TopicSources
  /** When the run chose its sources. A run of kdr 0.6.0 has none, and keeps the last settings and partitions. */
  readonly chosenAt?: Instant | null
  /** The name of the saved copy of the live topic. With null, there is none, and the live records are left out. */
  readonly saved: string | null
  /**
   * The description of the live topic. It supplies the partition count and the settings as long as there is no saved
   * copy.
   */
  readonly live: TopicBackup | null
  /** The groups' offsets in the original topic, from a saved survey that is newer than the topic's backup. */
  readonly laterOffsets: readonly SavedGroup[]
  /** Set if the caller reads the segments that it needs. `transactional` is then always false. */
  readonly skipsCheck?: true
}

export interface CombineSummary {
  /** The records of the original topic. */
  readonly restored: number
  /**
   * The records of the backup that Kafka had already deleted, for example by retention, or null if there are none.
   */
  readonly deleted: DeletedRecords | null
  /** The groups that had not read all of those, if they stay out. */
  readonly unreadBy: readonly string[]
  /** Null without --restore-purged. `restored` includes these records. */
  readonly purged: PurgeSummary | null
  readonly appended: number
  /** The records of the saved copy that do not come back. */
  readonly removed: number
  /** The groups that get offsets. */
  readonly groups: readonly { readonly group: string }[]
  readonly transactional: boolean
  /** Why the result may not be right for the applications. */
  readonly warnings: readonly string[]
  /** How the topic differs from its last copy because of --to-time. */
  readonly notes: readonly string[]
}

const findPartition = (topic: StoredTopic | null, partition: number): StoredPartition | undefined =>
  topic?.partitions[partition]

/** Returns where the backup after `base` begins in each partition. */
const listNextStarts = (base: StoredTopic | null, topic: string): ReadonlyMap<number, bigint> => {
  if (base === null) return new Map()
  const { manifest } = base.archive
  const findNextStart = createNextStartFinder(manifest)
  const rows = manifest.partitions.filter((row) => row.topic === topic)
  return new Map(rows.map((row) => [row.partition, BigInt(findNextStart(row))]))
}

/**
 * Returns the partitions of the original topic. They have all records of `base`, its backup, and then the later records
 * up to --to-time from `continuation`, which is a newer backup or the saved copy.
 */
const combineOriginal = async (
  { request: { topic, toTime }, rewrite, warnings, signal }: CombineContext,
  partitionCount: number,
  base: StoredTopic | null,
  continuation: StoredTopic | null,
): Promise<readonly CombinedPartition[]> => {
  const starts = listNextStarts(base, topic)
  const combined: CombinedPartition[] = []
  const unordered: string[] = []
  for (let partition = 0; partition < partitionCount; partition += 1) {
    const [inBase, inContinuation] = [findPartition(base, partition), findPartition(continuation, partition)]
    const segments = (inBase?.segments ?? []).map(toUnchangedSegment)
    const largestBatch = Math.max(inBase?.largestBatch ?? 0, inContinuation?.largestBatch ?? 0)
    if (inContinuation === undefined || toTime === null) {
      combined.push({ segments, gaps: inBase?.gaps ?? [], largestBatch, end: inBase?.end ?? 0n })
      continue
    }

    const from = starts.get(partition) ?? inContinuation.first
    const { kept, inOrder } = await cutPartitionAtTime(rewrite, inContinuation, { from, toTime }, signal)
    if (!inOrder) unordered.push(formatPartition(inContinuation))
    const end = BigInt(kept.at(-1)?.segment.lastOffset ?? from - 1n) + 1n
    const gaps = [
      ...(inBase?.gaps ?? []),
      ...inContinuation.gaps.filter((gap) => BigInt(gap.from) >= from && BigInt(gap.from) <= end),
    ]
    const baseSegments = segments.filter(({ segment }) => BigInt(segment.baseOffset) < from)
    combined.push({ segments: [...baseSegments, ...kept], gaps, largestBatch, end })
  }

  if (unordered.length > 0)
    warnings.push(
      `the timestamps in ${unordered.slice(0, 5).join(', ')} are not in order around that time: ` +
        'kdr keeps records by their timestamp, so some that were written later stay',
    )
  return combined
}

/** Counts the records in the saved copy of the original topic that the recovered topic lacks. */
const countRemovedRecords = async (
  { request: { topic, toTime }, signal }: CombineContext,
  saved: StoredTopic,
  combined: readonly CombinedPartition[],
  base: StoredTopic | null,
): Promise<number> => {
  const starts = listNextStarts(base, topic)
  let removed = 0
  for (const { partition, segments } of saved.partitions) {
    const [from, end] = [starts.get(partition) ?? 0n, combined[partition]?.end ?? 0n]
    const isRemoved = ({ offset, timestamp }: DecodedRecord) =>
      offset >= end || (offset >= from && toTime !== null && timestamp > toTime)
    for (const stored of segments) {
      const { baseOffset, lastOffset, maxTimestamp, records } = stored.segment
      const last = BigInt(lastOffset)
      if (BigInt(baseOffset) >= end) removed += records
      else if (last >= end || (last >= from && toTime !== null && maxTimestamp > toTime))
        removed += await withBorrowedBuffer(readStoredSegment(stored, signal), (bytes) =>
          sumOverSegment(bytes, (part) =>
            sumBy(walkBatches(part), (batch) => decodeRecords(batch).filter(isRemoved).length),
          ),
        )
    }
  }
  return removed
}

/** Reads these segments, which checks their digests. Returns whether a transaction has written to one. */
export const readAllSegments = async (
  segments: readonly CombinedSegment[],
  progress: (done: number, total: number) => void,
  signal: AbortSignal,
): Promise<boolean> => {
  const total = sumBy(segments, ({ segment }) => segment.bytes)
  let [done, transactional] = [0, false]
  for (const { read, segment } of segments) {
    await withBorrowedBuffer(read(signal), (bytes) => {
      for (const batch of walkBatches(bytes)) transactional ||= batch.transactional
    })
    done += segment.bytes
    progress(done, total)
  }
  return transactional
}

/** Lists the reasons why a backup may lack the offsets of some groups. */
export const listUnreadGroupReasons = ({ incomplete }: ArchiveManifest): readonly string[] =>
  incomplete.filter((why) => decodeIncomplete(why) === 'unread-groups')

/** Warns if the recovery differs from an earlier load that kdr could not repeat. */
const listUnrepeatedWarnings = (
  { topic, sources: { unrepeated } }: CombineRequest,
  restored: number,
  appended: readonly { readonly stored: StoredTopic; readonly count: number }[],
): readonly string[] => {
  if (unrepeated === null) return []
  const { at, records, isCut } = unrepeated
  const earlier = appended.filter(({ stored }) => parseInstant(stored.archive.manifest.backup_date) <= at)
  const found = restored + sumBy(earlier, ({ count }) => count)
  if (found === records || (found > records && !isCut)) return []
  return [
    `kdr loaded ${plural(records, 'record')} into ${topic} at ${formatInstant(at)}, but a backup with them is ` +
      `gone or damaged: this recovery has ${plural(found, 'record')} in their place`,
  ]
}

/** Lists the groups that had not read every record which `whole` has, and `cut` lacks at the start of its logs. */
const listGroupsBeforeCut = (
  { laterOffsets }: CombineRequest,
  groups: readonly GroupBackup[],
  whole: StoredTopic | null,
  cut: StoredTopic | null,
): readonly string[] =>
  groups.flatMap(({ group, offsets }) => {
    const surveyed = laterOffsets.find((each) => each.group === group)?.offsets ?? []
    const isBehind = offsets.some(({ partition, offset }) => {
      const [before, after] = [findPartition(whole, partition), findPartition(cut, partition)]
      const committed = BigInt(surveyed.find((row) => row.partition === partition)?.offset ?? offset)
      return before !== undefined && after !== undefined && after.records < before.records && committed < after.first
    })
    return isBehind ? [group] : []
  })

export interface CombinedTopic {
  readonly archive: RestoreArchive
  readonly borrowing: Borrowing
  /** The last archive of each deleted topic whose records come back. */
  readonly deletedLives: readonly RestoreArchive[]
  readonly summary: CombineSummary
}

/**
 * Builds the archive of the recovered topic, and a summary for the operator. Throws `archive-corrupt`, `chain-broken`,
 * `wrong-key` and the errors of the store.
 */
export const combineTopic = async (
  opened: OpenedStore,
  request: CombineRequest,
  onProgress: (done: number, total: number) => void,
  signal: AbortSignal,
): Promise<CombinedTopic> => {
  const { topic, sources, toTime, chosenAt = null } = request
  const topics = new Map<string, CompletedTopic>()
  const rewrite = createSegmentRewriter(async (at) => {
    const all = await Promise.all(Array.from(topics.values(), ({ archive }) => archive.metadata(signal)))
    return all.some((metadata) => createBacklogFinder(metadata)(at) !== undefined)
  })
  const context: CombineContext = { request, rewrite, warnings: [], signal }

  /** Opens the backup of a part, once. A part without a backup is the live topic, and stands for its saved copy. */
  const open = async (part: Pick<TopicPart, 'backup'> | null): Promise<CompletedTopic | null> => {
    const name = part === null ? null : (part.backup?.name ?? request.saved)
    if (name !== null && !topics.has(name)) {
      const stored = await openStoredTopic(opened, name, topic, signal)
      topics.set(name, chosenAt === null ? stored : await completeStoredTopic(opened, stored, topic, signal))
    }
    return topics.get(name ?? '') ?? null
  }

  // Take the records of the original topic. With `retainedOnly`, they lack those that Kafka had deleted.
  const untrimmedBase = sources.purged === null ? await open(sources.base) : null
  const next = await open(sources.continuation)
  const first = sources.purged === null ? (untrimmedBase ?? next) : null
  const { archives, deleted } = await applyLogStarts(first?.chain ?? [], new Set([topic]), request, signal)
  const trimmed = first && { ...first, partitions: listStoredPartitions(archives, [topic]) }
  const [base, continuation] = untrimmedBase === null ? [null, trimmed ?? next] : [trimmed, next]
  const [original, saved] = [await open(sources.original), await open({ backup: null })]
  const sourceMetadata = await (original ?? continuation ?? base)?.archive.metadata(signal)
  const latest = (
    original === null ? request.live : sourceMetadata?.topics.find(({ name }) => name === topic)
  ) as TopicBackup
  const moment =
    toTime === null || chosenAt === null
      ? null
      : await describeTopicAtMoment({ latest, time: toTime, now: chosenAt }, untrimmedBase, continuation, signal)
  const topicDescription = moment?.description ?? latest
  const isCompacted = /compact/.test(
    { ...sourceMetadata?.inheritedSettings, ...latest.configs }['cleanup.policy'] ?? '',
  )
  const parts = sources.purged && { topic, sources: sources.purged, original, isCompacted, now: chosenAt ?? 0 }
  const purge = parts && (await combinePurgedTopic(opened, rewrite, parts, signal))
  context.warnings.push(...(purge?.warnings ?? []))
  const combined =
    purge?.partitions ?? (await combineOriginal(context, topicDescription.partitions, base, continuation))
  const restored = sumBy(combined, ({ segments }) => countCombinedRecords(segments))
  // Without a backup, a log that retention has trimmed is the usual case.
  if (moment?.purged && (base !== null || restored === 0)) context.warnings.push(moment.purged)
  const isSavedCopyCombined = purge !== null && saved === original
  const segmentsToCheck = [
    ...combined.flatMap(({ segments }) => segments),
    ...(isSavedCopyCombined ? [] : (saved?.partitions ?? [])).flatMap(({ segments }) =>
      segments.map(toUnchangedSegment),
    ),
  ]

  // Read every segment, and open the later incarnations.
  const transactional = await readAllSegments(request.skipsCheck ? [] : segmentsToCheck, onProgress, signal)
  const oldGroups = (await listTopicGroups(original ?? continuation ?? base ?? purge?.newest ?? null, topic, signal))
    .map((group) => ({ ...group, offsets: group.offsets.filter(({ partition }) => partition < combined.length) }))
    .filter(({ offsets }) => offsets.length > 0)
  const later: LaterTopic[] = []
  for (const part of sources.appended) {
    const stored = await open(part)
    if (stored === null) continue
    const groups = await listTopicGroups(stored, topic, signal)
    later.push({ part, stored, groups, isWithheld: request.withheld?.includes(part.id ?? '') === true })
  }
  const { counts, placed } = await appendLaterTopics(context, combined, later, oldGroups)
  const appended = sumBy(counts, ({ count }) => count)
  context.warnings.push(...listUnrepeatedWarnings(request, restored, counts))

  // Count the records of the saved copy that do not come back. If the copy is a later incarnation, they are those that
  // were neither appended nor loaded by an earlier restore. If it is the original topic, kdr must compare the offsets.
  let removed =
    sumBy(saved?.partitions ?? [], ({ records }) => records) -
    sumBy(counts, ({ stored, count, loaded }) => (stored === saved ? count + loaded : 0))
  if (saved !== null && saved === original) removed = await countRemovedRecords(context, saved, combined, base)
  const isNamed = counts.some(({ stored, withheld }) => stored === saved && withheld > 0)
  if (removed > 0 && request.toTime === null && !isNamed)
    context.warnings.push(`${plural(removed, 'record')} of the replaced topic are only in ${request.saved}`)

  // A topic that was never deleted needs only the ACLs that it has now.
  const acls = sources.original.backup === null ? [] : indexAcls(sourceMetadata?.acls ?? [])('TOPIC', topic)
  const metadata = buildCombinedMetadata([topicDescription], placed, moment ?? sourceMetadata, acls)
  const groupWarnings = compact([original, ...later.map(({ stored }) => stored)]).flatMap(({ archive: { manifest } }) =>
    listUnreadGroupReasons(manifest).map((why) => `${manifest.name}: ${why}`),
  )

  return {
    archive: buildCombinedArchive(
      { ...request, base: sources.base?.backup?.name },
      (base ?? continuation ?? purge?.newest)?.archive.manifest ?? null,
      metadata,
      [combined],
    ),
    borrowing: (moment === null ? original : (untrimmedBase ?? continuation))?.borrowing ?? {},
    // An unfinished load had no readers of its own.
    deletedLives: [
      sources.original,
      ...sources.appended.filter(({ id, interrupted }) => !interrupted && !request.withheld?.includes(id ?? '')),
    ].flatMap(({ backup }) => topics.get(backup?.name ?? '')?.archive ?? []),
    summary: {
      notes: moment?.notes ?? [],
      restored,
      deleted: deleted.length === 0 ? null : sumDeletedRanges(deleted),
      unreadBy: listGroupsBeforeCut(request, oldGroups, untrimmedBase, base),
      purged: purge?.summary ?? null,
      appended,
      removed,
      groups: placed.map(({ group }) => ({ group })),
      transactional,
      warnings: [...context.warnings, ...groupWarnings],
    },
  }
}
