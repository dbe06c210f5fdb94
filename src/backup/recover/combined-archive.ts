// Presents the parts of a recovered topic as one full backup that exists only in memory: the old records at their
// offsets, then those of later incarnations, and the offset at which each group continues. The steps of a restore then
// load, resume and verify it like any other. Every stored segment is read once here, before anything is deleted.
import { compact, sumBy } from '../../collections.ts'
import { walkBatches } from '../../model/batches/batch.ts'
import { type DecodedRecord, decodeRecords } from '../../model/batches/records.ts'
import { formatPartition } from '../../model/partitions.ts'
import type { SavedGroup } from '../../model/saved-survey.ts'
import { type Instant, plural } from '../../units.ts'
import {
  type ArchiveManifest,
  createNextStartFinder,
  type GroupBackup,
  isGapBackupFault,
  listGroupsWithOffsets,
  type TopicBackup,
} from '../format/manifest.ts'
import { decodeIncomplete } from '../format/stored-reasons.ts'
import { maxOffset } from '../offsets.ts'
import { withBorrowedBuffer } from '../read/read-entries.ts'
import type { DeletedRecords, RestoreArchive } from '../restore/options.ts'
import { applyLogStarts } from '../restore/retained.ts'
import { listStoredPartitions, readStoredSegment, type StoredPartition } from '../restore/stored-partitions.ts'
import {
  buildCombinedArchive,
  buildCombinedMetadata,
  type CombinedPartition,
  countCombinedRecords,
} from './combined-manifest.ts'
import { findLoadedRecords } from './compare-records.ts'
import { type OpenedStore, openStoredTopic, type StoredTopic } from './incarnations.ts'
import {
  appendPartition,
  type CombinedSegment,
  createSegmentRewriter,
  cutPartitionAtTime,
  detectPartitioner,
  partitionByMurmur2,
  type SegmentRewriter,
  toUnchangedSegment,
} from './route-records.ts'
import type { TopicPart, TopicSources } from './topic-sources.ts'

export interface CombineRequest {
  readonly topic: string
  readonly toTime: Instant | null
  readonly retainedOnly?: true | undefined
  readonly sources: TopicSources
  /** The saved copy of the live topic; null: there is none, and its records are left out. */
  readonly saved: string | null
  /** The live topic, for its shape and settings until it is saved. */
  readonly live: TopicBackup | null
  /** Offsets in the original topic from a survey that is younger than its backup. */
  readonly laterOffsets: readonly SavedGroup[]
}

export interface CombineSummary {
  /** The records of the original topic. */
  readonly restored: number
  /** Those that Kafka had deleted before; null if there are none. */
  readonly deleted: DeletedRecords | null
  readonly appended: number
  /** The records of the saved copy that do not come back. */
  readonly removed: number
  /** `repeats`: appended records that the group has read and reads again, because unread ones come before them. */
  readonly groups: readonly { readonly group: string; readonly repeats: number }[]
  readonly transactional: boolean
  /** Why the result may not be right for the applications. */
  readonly warnings: readonly string[]
}

const findPartition = (topic: StoredTopic | null, partition: number): StoredPartition | undefined =>
  topic?.partitions[partition]

/** Where the backup after `base` begins in each partition. */
const listNextStarts = (base: StoredTopic | null, topic: string): ReadonlyMap<number, bigint> => {
  if (base === null) return new Map()
  const { manifest } = base.archive
  const findNextStart = createNextStartFinder(manifest)
  const rows = manifest.partitions.filter((row) => row.topic === topic)
  return new Map(rows.map((row) => [row.partition, BigInt(findNextStart(row))]))
}

interface CombineContext {
  readonly request: CombineRequest
  readonly rewrite: SegmentRewriter
  readonly warnings: string[]
  readonly signal: AbortSignal
}

const combineOriginal = async (
  { request: { topic, toTime }, rewrite, warnings, signal }: CombineContext,
  count: number,
  base: StoredTopic | null,
  continuation: StoredTopic | null,
): Promise<readonly CombinedPartition[]> => {
  const starts = listNextStarts(base, topic)
  const combined: CombinedPartition[] = []
  const unordered: string[] = []
  for (let partition = 0; partition < count; partition += 1) {
    const [old, later] = [findPartition(base, partition), findPartition(continuation, partition)]
    const segments = (old?.segments ?? []).map(toUnchangedSegment)
    const largestBatch = Math.max(old?.largestBatch ?? 0, later?.largestBatch ?? 0)
    if (later === undefined || toTime === null) {
      combined.push({ segments, gaps: old?.gaps ?? [], largestBatch, end: old?.end ?? 0n })
      continue
    }
    const from = starts.get(partition) ?? later.first
    const { kept, inOrder } = await cutPartitionAtTime(rewrite, later, { from, toTime }, signal)
    if (!inOrder) unordered.push(formatPartition(later))
    const end = BigInt(kept.at(-1)?.segment.lastOffset ?? from - 1n) + 1n
    const gaps = [
      ...(old?.gaps ?? []),
      ...later.gaps.filter((gap) => BigInt(gap.from) >= from && BigInt(gap.from) <= end),
    ]
    const before = segments.filter(({ segment }) => BigInt(segment.baseOffset) < from)
    combined.push({ segments: [...before, ...kept], gaps, largestBatch, end })
  }
  if (unordered.length > 0)
    warnings.push(
      `the timestamps in ${unordered.slice(0, 5).join(', ')} are not in order around that time: ` +
        'kdr keeps records by their timestamp, so some that were written later stay',
    )
  return combined
}

/** How far a group has read the appended records of each partition. */
interface AppendedReads {
  readonly firstUnread: Map<number, bigint>
  /** The records that it has read, in all and before `firstUnread`. */
  readonly read: Map<number, { all: number; leading: number }>
}

const listTopicGroups = async (stored: StoredTopic | null, topic: string, signal: AbortSignal) =>
  (stored === null ? [] : listGroupsWithOffsets(await stored.archive.metadata(signal)))
    .map((group) => ({ ...group, offsets: group.offsets.filter((offset) => offset.topic === topic) }))
    .filter(({ offsets }) => offsets.length > 0)

interface LaterTopic {
  readonly part: TopicPart
  readonly stored: StoredTopic
  readonly groups: readonly GroupBackup[]
}

/** Says where a record of a later incarnation goes. Records without a key keep their order. */
const createPartitionChooser = async (
  { request: { topic }, warnings, signal }: CombineContext,
  combined: readonly CombinedPartition[],
  { partitions }: StoredTopic,
): Promise<(record: DecodedRecord, from: number) => number> => {
  const count = combined.length
  if (partitions.length === count) return (_, from) => from
  let found = await detectPartitioner(
    combined.map(({ segments }) => segments),
    signal,
  )
  if (found === 'any' && count > 1)
    found = await detectPartitioner(
      partitions.map(({ segments }) => segments.map(toUnchangedSegment)),
      signal,
    )
  const partitioner = typeof found === 'string' ? partitionByMurmur2 : found
  const doubt =
    `no partitioner that kdr knows explains the keys of ${topic}: it places the appended records as the Java client ` +
    'would, so a key may now be in two partitions'
  return ({ key }, from) => {
    if (key === null) return from % count
    if (found === 'none' && !warnings.includes(doubt)) warnings.push(doubt)
    return partitioner(key, count)
  }
}

/** Counts the records that it has appended, and those that an interrupted load has written. */
const appendLaterTopic = async (
  context: CombineContext,
  combined: readonly CombinedPartition[],
  ends: bigint[],
  { part, stored, groups }: LaterTopic,
  progress: ReadonlyMap<string, AppendedReads>,
): Promise<{ readonly count: number; readonly loaded: number }> => {
  const { request, rewrite, warnings, signal } = context
  const choose = await createPartitionChooser(context, combined, stored)
  const earlier = combined.map(({ segments }) => [...segments])
  let [count, loaded] = [0, 0]
  for (const source of stored.partitions) {
    const loadable = stored.partitions.length === earlier.length ? (earlier[source.partition] ?? []) : earlier.flat()
    const fromLoad = part.interrupted ? await findLoadedRecords(source, loadable, signal) : null
    loaded += fromLoad?.count ?? 0
    const isKept = ({ timestamp, offset }: DecodedRecord): boolean =>
      (request.toTime === null || timestamp <= request.toTime) && fromLoad?.has(offset) !== true
    if (source.gaps.some(isGapBackupFault))
      warnings.push(`${stored.archive.manifest.name} lacks records of ${formatPartition(source)}`)
    const readers = Array.from(progress, ([name, state]) => {
      const committed = groups
        .find(({ group }) => group === name)
        ?.offsets.find((at) => at.partition === source.partition)
      // A consumer that outlived the deletion may have committed its offset of the earlier topic.
      const next = BigInt(committed?.offset ?? -1)
      return { ...state, next: next > source.end ? -1n : next }
    })
    const onRecord = (sourceOffset: bigint, partition: number, offset: bigint): void => {
      count += 1
      for (const { next, firstUnread, read } of readers) {
        if (sourceOffset >= next) {
          if (!firstUnread.has(partition)) firstUnread.set(partition, offset)
          continue
        }
        const counts = read.get(partition) ?? { all: 0, leading: 0 }
        counts.all += 1
        if (!firstUnread.has(partition)) counts.leading += 1
        read.set(partition, counts)
      }
    }
    const choosePartition = (record: DecodedRecord) => (isKept(record) ? choose(record, source.partition) : null)
    for (const [partition, segment] of await appendPartition(
      rewrite,
      { source, choosePartition, ends, onRecord },
      signal,
    ))
      combined[partition]?.segments.push(segment)
  }
  return { count, loaded }
}

/** A group continues at the first record that it has not read, in whichever incarnation that was. */
const placeGroup = (
  { topic, laterOffsets }: CombineRequest,
  combined: readonly CombinedPartition[],
  ends: readonly bigint[],
  {
    group,
    old,
    progress,
  }: { readonly group: GroupBackup; readonly old: GroupBackup | undefined; readonly progress: AppendedReads },
) => {
  const surveyed = laterOffsets.find((each) => each.group === group.group)?.offsets ?? []
  let repeats = 0
  const offsets = combined.flatMap(({ segments, end }, partition) => {
    const backedUp = old?.offsets.find((at) => at.partition === partition)
    const known = surveyed.find((at) => at.partition === partition)?.offset ?? backedUp?.offset
    const newEnd = ends[partition] ?? end
    // A group that reads only some partitions stays without an offset in the others.
    if (known === undefined && old !== undefined && newEnd === end) return []
    const committed = BigInt(known ?? segments[0]?.segment.baseOffset ?? end)
    const lastOld = segments.findLast(({ segment }) => BigInt(segment.baseOffset) < end)?.segment.lastOffset
    const hasUnreadOld = lastOld !== undefined && committed <= BigInt(lastOld)
    const { all = 0, leading = 0 } = progress.read.get(partition) ?? {}
    repeats += hasUnreadOld ? all : all - leading
    const offset = hasUnreadOld ? committed : (progress.firstUnread.get(partition) ?? newEnd)
    const metadata = backedUp?.metadata ?? ''
    return [{ topic, partition, offset: String(offset), leaderEpoch: -1, metadata, archivedIndex: null }]
  })
  return { placed: { ...group, offsets }, repeats }
}

/** The records of the saved copy of the original topic that the recovered topic lacks. */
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
          sumBy(walkBatches(bytes), (batch) => decodeRecords(batch).filter(isRemoved).length),
        )
    }
  }
  return removed
}

/** Reads these segments, which checks their digests. Returns whether a transaction has written to one. */
const readAllSegments = async (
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

/** Why a backup may lack offsets of groups. */
export const listUnreadGroupReasons = ({ incomplete }: ArchiveManifest): readonly string[] =>
  incomplete.filter((why) => decodeIncomplete(why) === 'unread-groups')

export interface CombinedTopic {
  readonly archive: RestoreArchive
  readonly summary: CombineSummary
}

/** Throws `archive-corrupt`, `chain-broken`, `wrong-key` and the errors of the store. */
export const combineTopic = async (
  opened: OpenedStore,
  request: CombineRequest,
  onProgress: (done: number, total: number) => void,
  signal: AbortSignal,
): Promise<CombinedTopic> => {
  const { topic, sources } = request
  const context: CombineContext = { request, rewrite: createSegmentRewriter(), warnings: [], signal }
  const topics = new Map<string, StoredTopic>()
  const open = async (part: Pick<TopicPart, 'backup'> | null): Promise<StoredTopic | null> => {
    const name = part === null ? null : (part.backup?.name ?? request.saved)
    if (name !== null && !topics.has(name)) topics.set(name, await openStoredTopic(opened, name, topic, signal))
    return topics.get(name ?? '') ?? null
  }
  const [whole, continuation] = [await open(sources.base), await open(sources.continuation)]
  const { archives, deleted } = await applyLogStarts(whole?.chain ?? [], new Set([topic]), request, signal)
  const base = whole && { ...whole, partitions: listStoredPartitions(archives, [topic]) }
  const [original, saved] = [await open(sources.original), await open({ backup: null })]
  const described = await (original ?? continuation ?? base)?.archive.metadata(signal)
  const shape = (original === null ? request.live : described?.topics.find(({ name }) => name === topic)) as TopicBackup
  const combined = await combineOriginal(context, shape.partitions, base, continuation)
  const restored = sumBy(combined, ({ segments }) => countCombinedRecords(segments))
  const unread = [
    ...combined.flatMap(({ segments }) => segments),
    ...(saved?.partitions ?? []).flatMap(({ segments }) => segments.map(toUnchangedSegment)),
  ]
  const transactional = await readAllSegments(unread, onProgress, signal)
  const later: LaterTopic[] = []
  for (const part of sources.appended) {
    const stored = await open(part)
    if (stored !== null) later.push({ part, stored, groups: await listTopicGroups(stored, topic, signal) })
  }
  const oldGroups = await listTopicGroups(original ?? continuation ?? base, topic, signal)
  const groups = new Map([...later.flatMap((each) => each.groups), ...oldGroups].map((group) => [group.group, group]))
  const progress = new Map([...groups.keys()].map((name) => [name, { firstUnread: new Map(), read: new Map() }]))
  const ends = combined.map(({ end, segments }) =>
    maxOffset(end, BigInt(segments.at(-1)?.segment.lastOffset ?? -1) + 1n),
  )
  let [appended, removed] = [0, sumBy(saved?.partitions ?? [], ({ records }) => records)]
  for (const each of later) {
    const { count, loaded } = await appendLaterTopic(context, combined, ends, each, progress)
    appended += count
    if (each.stored === saved) removed -= count + loaded
  }
  if (saved !== null && saved === original) removed = await countRemovedRecords(context, saved, combined, base)
  if (removed > 0 && request.toTime === null)
    context.warnings.push(`${plural(removed, 'record')} of the replaced topic are only in ${request.saved}`)
  const placed = [...groups.values()].map((group) =>
    placeGroup(request, combined, ends, {
      group,
      old: oldGroups.find((each) => each.group === group.group),
      progress: progress.get(group.group) as AppendedReads,
    }),
  )
  const metadata = buildCombinedMetadata(
    shape,
    placed.map((each) => each.placed),
    described,
  )
  const groupsUnread = compact([original, ...later.map(({ stored }) => stored)]).flatMap(({ archive: { manifest } }) =>
    listUnreadGroupReasons(manifest).map((why) => `${manifest.name}: ${why}`),
  )
  return {
    archive: buildCombinedArchive(request, (base ?? continuation)?.archive.manifest ?? null, metadata, combined),
    summary: {
      restored,
      deleted: deleted ?? null,
      appended,
      removed,
      groups: placed.map(({ placed: { group }, repeats }) => ({ group, repeats })),
      transactional,
      warnings: [...context.warnings, ...groupsUnread],
    },
  }
}
