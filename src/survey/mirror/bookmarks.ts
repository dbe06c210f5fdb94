// Takes, stores and reads "bookmarks", with which a failover moves consumer groups from the source cluster to its
// mirror, the target. A bookmark is a group's committed offset on the source, together with an "anchor": the hashes of
// the records before that offset, by which kdr finds the same place on the target (see anchors.ts). Groups at the same
// offset share an anchor. If a group's anchor is not found, an earlier one of the partition can be used.
//
// `kdr protect` saves the bookmarks at intervals, in a topic with one partition on the target. Each save is a `round`,
// which may be split into several records (`parts`) and counts only if all of them are there. Consecutive rounds form a
// `series`. Round 0 of a series has every partition. Later rounds have only the partitions that have changed, and only
// their new anchors. Each record's value is JSON, with `version` 1.
import { inChunksBySize } from '../../collections.ts'
import { onKdrError } from '../../errors.ts'
import { type Known, known, unknown } from '../../model/known.ts'
import {
  isMirrorOwnTopic,
  isTopicMirrored,
  type MirrorRoute,
  toOriginalTopic,
  toTargetTopic,
} from '../../model/pair/mirror.ts'
import { formatPartition, PartitionMap } from '../../model/partitions.ts'
import { isToolTopic } from '../../model/tool-topics.ts'
import { forEachConcurrently } from '../../ports/async.ts'
import type { RecordInput, TopicPartition } from '../../ports/kafka.ts'
import { type Instant, KIB, MIB } from '../../units.ts'
import { type LogAnchor, readAnchor } from './anchors.ts'
import {
  clampOffset,
  describeMirrorLogs,
  listTopicPartitions,
  MIRROR_READ_CONCURRENCY,
  type MirrorLink,
  type MirrorLog,
  type MirrorSide,
  readCommitted,
  readRecordsBefore,
  requireMirrorLog,
  toRecordFingerprint,
} from './records.ts'
import { shareReads } from './shared-reads.ts'

export interface BookmarkedGroup {
  readonly group: string
  readonly offset: bigint
  readonly metadata: string | null
}

/** The bookmarks of one partition of the source. */
export interface PartitionBookmarks extends TopicPartition {
  readonly topicId: string | null
  readonly compacted: boolean
  readonly groups: readonly BookmarkedGroup[]
  readonly anchors: readonly LogAnchor[]
}

export interface BookmarkRound {
  /** The time just before kdr read the offsets. */
  readonly at: Instant
  readonly partitions: readonly PartitionBookmarks[]
  /** Exact translations, which only `takeBookmarks` sets: a group at the offset `source` continues at `target`. */
  readonly ends: readonly (TopicPartition & { readonly source: bigint; readonly target: bigint })[]
}

/** Reads the positions of all groups, without anchors, and describes the logs of the mirrored partitions among them. */
export const readSourcePositions = async ({ source, route, settings, clock }: MirrorLink, signal: AbortSignal) => {
  const readAt = clock.now()
  const commits = (await source.backup.groupOffsets(null, signal)).flatMap(({ group, offsets }) =>
    offsets.filter(({ offset }) => offset >= 0n).map((row) => ({ ...row, group })),
  )
  const names = [...new Set(commits.map(({ topic }) => topic))].filter(
    (topic) => !topic.startsWith('__') && !isToolTopic(topic) && !isMirrorOwnTopic(topic, [route.source, route.target]),
  )
  const topics = names.length === 0 ? [] : (await source.backup.topics(names, signal)).topics
  const ids = new Map(topics.map(({ name, id }) => [name, id]))
  const mirrored = new Set(
    names.filter((name) => isTopicMirrored(route, settings, name) || toOriginalTopic(route, name) !== null),
  )
  const rows = [...Map.groupBy(commits, formatPartition).values()].flatMap((partitionCommits) =>
    partitionCommits[0] !== undefined && ids.has(partitionCommits[0].topic)
      ? { topic: partitionCommits[0].topic, partition: partitionCommits[0].partition, same: partitionCommits }
      : [],
  )
  const logs = await describeMirrorLogs(
    source,
    rows.filter(({ topic }) => mirrored.has(topic)),
    signal,
  )
  const partitions = rows.map(({ same: partitionCommits, ...place }): PartitionBookmarks => {
    const described = logs.get(place)
    const log = described?.known ? described.value : null
    // If a group's offset is beyond the end of the log, kdr cannot tell what it has read, and bookmarks the start.
    const groups = partitionCommits.map(({ group, offset, metadata }) => ({
      group,
      offset: log !== null && offset > log.highWatermark ? 0n : offset,
      metadata,
    }))
    // A log whose settings are not known counts as compacted, which makes the search for its anchors more careful.
    return { ...place, topicId: ids.get(place.topic) ?? null, compacted: log?.compacted ?? true, groups, anchors: [] }
  })
  return { at: readAt, partitions, logs }
}

/** The most offsets that `countBackFromEnd` compares, since it keeps the records of both logs in memory. */
const MAX_COUNTED_OFFSETS = 20_000n
/** Within this distance from the start of a log, an anchor is not trusted: it may equal records that were deleted. */
const NEAR_START_OFFSETS = 1000n

/**
 * Translates `offset` by counting back from the ends of both logs. If the copy ends with exactly the records that the
 * log has from `offset` on, this returns the copy's offset of the first of them. Otherwise it returns null. Unlike an
 * anchor, this needs no record before the offset, which Kafka Streams deletes in its repartition topics.
 */
const countBackFromEnd = async (
  link: MirrorLink,
  log: MirrorLog,
  copy: MirrorLog,
  offset: bigint,
  signal: AbortSignal,
) => {
  const start = clampOffset(offset, log)
  if (log.end - start > MAX_COUNTED_OFFSETS || log.end < log.highWatermark) return null
  const unread = await readRecordsBefore(link.source, { ...log, start }, log.end, () => false, signal)
  if (unread.length === 0) return copy.end
  const tail = await readRecordsBefore(link.target, copy, copy.end, ({ length }) => length >= unread.length, signal)
  const [unreadFingerprints, tailFingerprints] = [unread, tail.slice(-unread.length)].map((records) =>
    records.map((record) => toRecordFingerprint(record, copy.appendTime)).join(),
  )
  return unreadFingerprints === tailFingerprints ? (tail.at(-unread.length)?.offset ?? null) : null
}

/** Takes exact bookmarks of every group, for a planned failover. Throws if it cannot read a partition. */
export const takeBookmarks = async (link: MirrorLink, signal: AbortSignal): Promise<BookmarkRound> => {
  const { source, target, route } = link
  // Read the target's end offsets first, so that it has no record beyond the end offsets that are read on the source.
  const copies = listTopicPartitions((await target.backup.topics(null, signal)).topics)
  const copyLogs = await describeMirrorLogs(target, copies, signal)
  const { at, partitions, logs } = await readSourcePositions(link, signal)
  const rows = partitions.map((row) => ({ ...row, anchors: [] as LogAnchor[] }))
  const mirrored = rows.filter((row) => logs.get(row) !== undefined)
  const distinctOffsets = mirrored.flatMap((row) =>
    [...new Set(row.groups.map(({ offset }) => offset))].map((offset) => ({ row, offset })),
  )
  const cachedSource = shareReads(source)
  const ends: BookmarkRound['ends'][number][] = []

  await forEachConcurrently(distinctOffsets, MIRROR_READ_CONCURRENCY, async ({ row, offset }) => {
    const [{ topic, partition }, log] = [row, requireMirrorLog(logs, row)]
    const anchor = await readAnchor(cachedSource, log, offset, { thorough: true }, signal)
    if (anchor !== null) row.anchors.push(anchor)
    const copy = copyLogs.get({ topic: toTargetTopic(route, topic), partition })
    if (copy?.known !== true || offset === 0n) return

    // Also count back from the ends where an anchor may not be exact: if the group has read to the end, if the records
    // before its offset may be deleted, or if the copy has other timestamps.
    const isNearDeletedRecords = log.start > 0n && offset - log.start < NEAR_START_OFFSETS
    if (offset < log.end - 1n && !isNearDeletedRecords && !copy.value.appendTime) return
    const targetOffset = await countBackFromEnd(link, log, copy.value, offset, signal)
    if (targetOffset !== null) ends.push({ topic, partition, source: offset, target: targetOffset })
  })
  return { at, partitions: rows, ends }
}

// The rest of this file encodes and reads the stored form of bookmarks.

export const toBookmarksTopic = ({ source }: Pick<MirrorRoute, 'source'>): string => `__kdr_bookmarks_${source}`

const BOOKMARKS_VERSION = 1
const MAX_BOOKMARK_PART_BYTES = 256 * KIB

type StoredMark = readonly [back: number, timestamp: Instant, hash: string, nth: number]

type StoredBookmarkRow = readonly [
  topic: string,
  partition: number,
  topicId: string | null,
  compacted: boolean,
  groups: readonly (readonly [group: string, offset: string, metadata: string | null])[],
  anchors: readonly (readonly [offset: string, latest: Instant, marks: readonly StoredMark[]])[],
]

interface BookmarkRoundLabel {
  /** The id of the series. A new series begins after each start and each failed write, and every few minutes. */
  readonly series: string
  readonly round: number
  readonly at: Instant
  /** Why kdr could not read the records of a partition in this round. */
  readonly problem?: string | undefined
}

interface StoredBookmarkPart extends BookmarkRoundLabel {
  readonly version: number
  readonly part: number
  readonly parts: number
  readonly rows: readonly StoredBookmarkRow[]
}

const toStoredRow = ({ groups, anchors, ...row }: PartitionBookmarks): StoredBookmarkRow => [
  row.topic,
  row.partition,
  row.topicId,
  row.compacted,
  groups.map(({ group, offset, metadata }) => [group, `${offset}`, metadata]),
  anchors.map(({ offset, latest, marks }) => [
    `${offset}`,
    latest,
    marks.map(({ back, timestamp, hash, nth }) => [back, timestamp, hash, nth]),
  ]),
]

const fromStoredRow = ([topic, partition, topicId, compacted, groups, anchors]: StoredBookmarkRow) => ({
  topic,
  partition,
  topicId,
  compacted,
  groups: groups.map(([group, offset, metadata]) => ({ group, offset: BigInt(offset), metadata })),
  anchors: anchors.map(([offset, latest, marks]) => ({
    offset: BigInt(offset),
    latest,
    marks: marks.map(([back, timestamp, hash, nth]) => ({ back, timestamp, hash, nth })),
  })),
})

/**
 * Encodes a round as records. A round without changes also gets a record, which shows that the source was alive and the
 * positions still valid at that time.
 */
export const encodeBookmarkRound = (label: BookmarkRoundLabel, rows: readonly PartitionBookmarks[]): RecordInput[] => {
  const chunks = [
    ...inChunksBySize(rows.map(toStoredRow), (row) => JSON.stringify(row).length, MAX_BOOKMARK_PART_BYTES),
  ]
  return (chunks.length === 0 ? [[]] : chunks).map((some, part, { length: parts }) => {
    const stored: StoredBookmarkPart = { version: BOOKMARKS_VERSION, ...label, part, parts, rows: some }
    return { key: null, value: Buffer.from(JSON.stringify(stored)) }
  })
}

/** Decodes one record. Returns null if it is not a record of this version. */
const decodeBookmarkPart = (value: Buffer | null) => {
  try {
    const stored = JSON.parse(String(value)) as StoredBookmarkPart
    return stored.version === BOOKMARKS_VERSION ? { ...stored, rows: stored.rows.map(fromStoredRow) } : null
  } catch {
    return null
  }
}

type DecodedBookmarkPart = NonNullable<ReturnType<typeof decodeBookmarkPart>>

/** The newest bookmarks, together with earlier ones. */
export interface BookmarkHistory extends BookmarkRound {
  /** Every row that kdr has read, including those of earlier rounds. */
  readonly earlier: readonly PartitionBookmarks[]
  /** Why kdr could not read the records of a partition in the newest round. */
  readonly problem?: string | undefined
}

/**
 * Replays the rounds of each series up to the first missing one, and returns the newest resulting state. Rounds of
 * different series cannot be mixed: two processes may write at the same time, and each omits what has not changed since
 * its own last round.
 */
const foldBookmarkParts = (parts: readonly DecodedBookmarkPart[]): BookmarkHistory | null => {
  let newest: Omit<BookmarkHistory, 'ends' | 'earlier'> | null = null
  for (const series of Map.groupBy(parts, (part) => part.series).values()) {
    const rounds = Map.groupBy(series, ({ round }) => round)
    const state = new PartitionMap<PartitionBookmarks>()
    let lastComplete: BookmarkRoundLabel | null = null
    for (let round = 0; ; round += 1) {
      const roundParts = rounds.get(round) ?? []
      if (roundParts[0] === undefined || new Set(roundParts.map(({ part }) => part)).size < roundParts[0].parts) break
      for (const row of roundParts.flatMap(({ rows }) => rows)) state.set(row, row)
      lastComplete = roundParts[0]
    }
    if (lastComplete !== null && lastComplete.at >= (newest?.at ?? 0))
      newest = { at: lastComplete.at, problem: lastComplete.problem, partitions: [...state.values()] }
  }
  return newest && { ...newest, ends: [], earlier: parts.flatMap(({ rows }) => rows) }
}

/** How many bytes of older rounds kdr reads. Their anchors are needed if the mirror had fallen far behind. */
const HISTORY_BYTES = 24 * MIB

/** Reads the topic backwards, until it has a complete state and at least `historyBytes`. */
const readBookmarkLog = async (side: MirrorSide, log: MirrorLog, historyBytes: number, signal: AbortSignal) => {
  let parts: DecodedBookmarkPart[] = []
  let history: BookmarkHistory | null = null
  let [bytes, count] = [0, 0]
  for (let to = log.end; to > log.start && (history === null || bytes < historyBytes);) {
    // Twice as many records each time, but at most about 8 MiB.
    const span = BigInt(Math.max(32, Math.min(count, Math.floor((8 * MIB * count) / Math.max(bytes, 1)))))
    const from = clampOffset(to - span, log)
    const values: (Buffer | null)[] = []
    for await (const records of readCommitted(side, log, from, to, signal))
      for (const { value } of records) values.push(value)
    for (const value of values) bytes += value?.length ?? 0
    count += values.length
    parts = values.flatMap((value) => decodeBookmarkPart(value) ?? []).concat(parts)
    history = foldBookmarkParts(parts)
    to = from
  }
  return history
}

/** Reads the bookmarks that kdr protect has saved on the target. Their `at` is the last sign of life of the source. */
export const readBookmarks = (
  target: MirrorSide,
  route: MirrorRoute,
  signal: AbortSignal,
  { withHistory = false } = {},
): Promise<Known<BookmarkHistory>> => {
  const at = { topic: toBookmarksTopic(route), partition: 0 }
  const read = async (): Promise<Known<BookmarkHistory>> => {
    if ((await target.backup.topics([at.topic], signal)).topics.length === 0)
      return unknown('kdr protect has saved no bookmarks', 'Metadata')
    const log = requireMirrorLog(await describeMirrorLogs(target, [at], signal), at)
    const history = await readBookmarkLog(target, log, withHistory ? HISTORY_BYTES : 0, signal)
    return history === null
      ? unknown(`${at.topic} has no bookmarks that this kdr can read`, at.topic)
      : known(history, at.topic)
  }
  return read().catch(onKdrError(signal, ({ message }) => unknown(message, at.topic)))
}
