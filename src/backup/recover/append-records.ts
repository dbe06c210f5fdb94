// Appends the records of a topic's later incarnations to those of the original, and finds where each consumer group
// continues. An incarnation is a topic of the same name with another id, as when clients recreate a deleted topic and
// write to it.
//
// No group is placed beyond the first appended record. A commit in a later incarnation does not show what the group has
// read: a consumer that kept running commits its old offset again, and one that restarted may have begun at the end.

import { pushToGroup, sumBy } from '../../collections.ts'
import type { DecodedRecord } from '../../model/batches/records.ts'
import { formatPartition } from '../../model/partitions.ts'
import type { SavedGroup } from '../../model/saved-survey.ts'
import { type Instant, plural } from '../../units.ts'
import { type BackupMetadata, type GroupBackup, isGapBackupFault, listGroupsWithOffsets } from '../format/manifest.ts'
import { maxOffset } from '../format/offsets.ts'
import type { StoredTopic } from '../read/opened-store.ts'
import type { CombinedPartition } from './combined-manifest.ts'
import { findLoadedRecords } from './compare-records.ts'
import type { TopicPart } from './incarnations.ts'
import {
  appendPartition,
  detectPartitioner,
  partitionByMurmur2,
  type SegmentRewriter,
  toUnchangedSegment,
} from './route-records.ts'

/** The inputs of every function that combines the incarnations into one topic. */
export interface CombineContext {
  readonly request: {
    readonly topic: string
    readonly toTime: Instant | null
    /** The groups' offsets in the original topic, from a snapshot that is newer than the topic's backup. */
    readonly laterOffsets: readonly SavedGroup[]
  }
  readonly rewrite: SegmentRewriter
  readonly warnings: string[]
  readonly signal: AbortSignal
}

/** Returns the groups of each topic, with their offsets in that topic only. */
export const indexGroupsByTopic = (metadata: BackupMetadata): ReadonlyMap<string, readonly GroupBackup[]> => {
  const byTopic = new Map<string, GroupBackup[]>()
  for (const group of listGroupsWithOffsets(metadata))
    for (const [topic, offsets] of Map.groupBy(group.offsets, (row) => row.topic))
      pushToGroup(byTopic, topic, { ...group, offsets })
  return byTopic
}

export const listTopicGroups = async (stored: StoredTopic | null, topic: string, signal: AbortSignal) =>
  (stored && indexGroupsByTopic(await stored.archive.metadata(signal)).get(topic)) ?? []

/** A later incarnation. `part.interrupted` says that a restore was loading it and did not finish. */
export interface LaterTopic {
  readonly part: Pick<TopicPart, 'interrupted'>
  /** Set if its records may come from a restore with other choices. kdr then appends none of them. */
  readonly isWithheld?: boolean
  readonly stored: StoredTopic
  /** Its groups get offsets in the combined topic. Their offsets in this incarnation do not count. */
  readonly groups: readonly GroupBackup[]
}

/**
 * Returns a function that chooses the partition for a record of a later incarnation. If the partition counts differ, a
 * key goes where its producers would put it. Records without a key keep their order.
 */
const createPartitionChooser = async (
  { request: { topic }, warnings, signal }: CombineContext,
  combined: readonly CombinedPartition[],
  { partitions }: StoredTopic,
): Promise<(record: DecodedRecord, sourcePartition: number) => number> => {
  const count = combined.length
  if (partitions.length === count) return (_, sourcePartition) => sourcePartition

  let detected = await detectPartitioner(
    combined.map(({ segments }) => segments),
    signal,
  )

  // `any` means that the original topic has no keys to judge by, so judge by those of the later incarnation.
  if (detected === 'any' && count > 1)
    detected = await detectPartitioner(
      partitions.map(({ segments }) => segments.map(toUnchangedSegment)),
      signal,
    )

  // A string means that no partitioner was recognised.
  const partitioner = typeof detected === 'string' ? partitionByMurmur2 : detected
  const warning =
    `no partitioner that kdr knows explains the keys of ${topic}: it places the appended records as the Java client ` +
    'would, so a key may now be in two partitions'

  return ({ key }, sourcePartition) => {
    if (key === null) return sourcePartition % count
    if (typeof detected === 'string' && count > 1 && !warnings.includes(warning)) warnings.push(warning)
    return partitioner(key, count)
  }
}

/**
 * Appends one incarnation. Returns the number of appended records, and of those that were skipped because an
 * interrupted restore had loaded them. It advances `ends`, the next offset of each partition.
 */
const appendLaterTopic = async (
  context: CombineContext,
  combined: readonly CombinedPartition[],
  ends: bigint[],
  { part, stored, isWithheld = false }: LaterTopic,
): Promise<{ readonly count: number; readonly loaded: number; readonly withheld: number }> => {
  const { request, rewrite, warnings, signal } = context
  const choose = await createPartitionChooser(context, combined, stored)
  const earlierSegments = combined.map(({ segments }) => [...segments])
  let [count, loaded] = [0, 0]
  for (const source of stored.partitions) {
    const loadable =
      stored.partitions.length === earlierSegments.length
        ? (earlierSegments[source.partition] ?? [])
        : earlierSegments.flat()
    const alreadyLoaded = part.interrupted || isWithheld ? await findLoadedRecords(source, loadable, signal) : null
    loaded += alreadyLoaded?.count ?? 0
    if (isWithheld) continue
    const isKept = ({ timestamp, offset }: DecodedRecord): boolean =>
      (request.toTime === null || timestamp <= request.toTime) && alreadyLoaded?.has(offset) !== true
    if (source.gaps.some(isGapBackupFault))
      warnings.push(`${stored.archive.manifest.name} lacks records of ${formatPartition(source)}`)

    const choosePartition = (record: DecodedRecord) => (isKept(record) ? choose(record, source.partition) : null)
    for (const [partition, segment] of await appendPartition(rewrite, { source, choosePartition, ends }, signal)) {
      combined[partition]?.segments.push(segment)
      count += segment.segment.records
    }
  }
  const withheld = isWithheld ? sumBy(stored.partitions, ({ records }) => records) - loaded : 0
  if (withheld > 0)
    warnings.push(
      `not appended to ${request.topic}: ${plural(withheld, 'record')} that a client or another restore wrote, ` +
        `saved as ${stored.archive.manifest.name}`,
    )
  return { count, loaded, withheld }
}

/**
 * Chooses the new offsets of a group. It continues at the first record of the original topic that it has not read, or
 * else at the first appended one. `starts` has the offsets at which the appended records begin.
 */
const placeGroup = (
  { topic, laterOffsets }: CombineContext['request'],
  combined: readonly CombinedPartition[],
  { starts, ends }: Readonly<Record<'starts' | 'ends', readonly bigint[]>>,
  group: GroupBackup,
  old: GroupBackup | undefined,
): GroupBackup => {
  const surveyed = laterOffsets.find((each) => each.group === group.group)?.offsets ?? []
  const offsets = combined.flatMap(({ segments, end }, partition) => {
    const backedUp = old?.offsets.find((row) => row.partition === partition)
    const knownOffset = surveyed.find((row) => row.partition === partition)?.offset ?? backedUp?.offset
    // A group that reads only some partitions stays without an offset in the others.
    if (knownOffset === undefined && old !== undefined && ends[partition] === end) return []

    // A group without a known offset begins at the first record.
    const committed = BigInt(knownOffset ?? segments[0]?.segment.baseOffset ?? end)
    const lastOriginalOffset = segments.findLast(({ segment }) => BigInt(segment.baseOffset) < end)?.segment.lastOffset
    const hasUnreadOriginal = lastOriginalOffset !== undefined && committed <= BigInt(lastOriginalOffset)
    const offset = hasUnreadOriginal ? committed : (starts[partition] ?? end)
    const metadata = backedUp?.metadata ?? ''
    return [{ topic, partition, offset: String(offset), leaderEpoch: -1, metadata, archivedIndex: null }]
  })
  return { ...group, offsets }
}

/**
 * Appends the incarnations in `later`, oldest first, to the segments of `combined`. Returns the counts of each, and the
 * new offsets of the groups. `oldGroups` has their offsets in the original topic.
 */
export const appendLaterTopics = async (
  context: CombineContext,
  combined: readonly CombinedPartition[],
  later: readonly LaterTopic[],
  oldGroups: readonly GroupBackup[],
) => {
  const groups = new Map([...later.flatMap((each) => each.groups), ...oldGroups].map((group) => [group.group, group]))
  // A group that began to read after the last backup may be only in a saved survey.
  for (const { group } of context.request.laterOffsets)
    if (!groups.has(group)) groups.set(group, { group, state: 'Empty', protocolType: 'consumer', offsets: [] })
  const starts = combined.map(({ end, segments }) =>
    maxOffset(end, BigInt(segments.at(-1)?.segment.lastOffset ?? -1) + 1n),
  )
  const ends = [...starts]
  const counts = []
  for (const each of later)
    counts.push({ stored: each.stored, ...(await appendLaterTopic(context, combined, ends, each)) })
  const placed = Array.from(groups, ([name, group]) => {
    const old = oldGroups.find((each) => each.group === name)
    return placeGroup(context.request, combined, { starts, ends }, group, old)
  })
  return { counts, placed }
}
