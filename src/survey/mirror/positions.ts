// Finds the offset at which each consumer group continues on the target cluster after a failover. This reads only the
// target, because the source may be lost. For each group and partition, kdr tries in turn:
//
// 1. The group's "bookmark", which kdr has saved: its offset on the source, with the hashes of the records before it
//    (an "anchor"). kdr searches the target's log for those records. See bookmarks.ts.
// 2. MirrorMaker's checkpoint, if there is no bookmark, or if the checkpoint can be trusted and is further on.
// 3. The start of the log.
//
// When in doubt, a group reads records again rather than skip them. So any sign that a group's offset was set back
// ("rewound") lowers its position.
import { compact, sumBy } from '../../collections.ts'
import { onKdrError } from '../../errors.ts'
import { known, valueOrSafeChoice } from '../../model/known.ts'
import { isTopicMirrored, toOriginalTopic, toSourceTopic, toTargetTopic } from '../../model/pair/mirror.ts'
import { formatPartition, PartitionMap } from '../../model/partitions.ts'
import { mapConcurrently } from '../../ports/async.ts'
import type { TopicPartition } from '../../ports/kafka.ts'
import type { GroupOffset, GroupOffsets } from '../../ports/kafka-backup.ts'
import { formatInstant, type Instant, type Millis } from '../../units.ts'
import { type AnchorSearch, CLOCK_SLACK_MS, type LogAnchor, locateAnchor, readAnchor } from './anchors.ts'
import { type BookmarkedGroup, type BookmarkHistory, type BookmarkRound, readBookmarks } from './bookmarks.ts'
import { type MirrorCheckpoint, readCheckpoints, toMirrorGroupKey } from './mirror-topics.ts'
import {
  clampOffset,
  describeMirrorLogs,
  listTopicPartitions,
  MIRROR_READ_CONCURRENCY,
  type MirrorLink,
  type MirrorLog,
  type MirrorOffset,
  requireMirrorLog,
} from './records.ts'
import { shareReads } from './shared-reads.ts'

/** The ways to find a position, the most exact first. */
const POSITION_METHODS = ['bookmark', 'checkpoint', 'log-start'] as const

/** How many records a group will read a second time after a move. */
export interface RereadForecast {
  readonly group: string
  readonly method: (typeof POSITION_METHODS)[number]
  /** The age of the group's bookmark, or null if it has none. */
  readonly bookmarkAge: Millis | null
  /** The most records that the group reads again, even if it had read to the end when the source failed. */
  readonly reread: number
  /** An estimate for the case that the group has not read since its bookmark, or null if it is not known. */
  readonly rereadIfIdle: number | null
}

/** Where a group goes on reading. Topic and offset are those on the target. */
export interface GroupPosition extends GroupOffset, RereadForecast {}

export interface GroupPlacement {
  readonly positions: readonly GroupPosition[]
  /** Positions in partitions of the source that the target has no copy of. */
  readonly missing: readonly (TopicPartition & { readonly group: string })[]
  /** The reasons why the positions are less exact. */
  readonly notes: readonly string[]
}

/** The offsets of the source's groups, from a backup or from the source itself. */
export interface KnownCommits {
  /** The groups. With several backups, a group is there once for each, with the time of that backup. */
  readonly groups: readonly (GroupOffsets & { readonly at?: Instant })[]
  /** When the offsets were read. Infinity if the source still answers, so that no bookmark or checkpoint is newer. */
  readonly at: Instant
}

interface PlacementOptions {
  /**
   * The bookmarks from `takeBookmarks`, while the consumers are stopped. By default, those that kdr protect has saved.
   */
  readonly bookmarks?: BookmarkRound
  /** Where the copied records end on the target. By default, at the end of each log. */
  readonly ends?: readonly MirrorOffset[]
  /**
   * Committed offsets from other sources. They reveal rewinds, and groups that have no bookmark or checkpoint. Such
   * groups get the start of the log.
   */
  readonly commits?: KnownCommits
}

type TargetLink = Omit<MirrorLink, 'source'>

/** What is known of one group in one partition. The topic is that on the target. */
interface PositionSources extends TopicPartition {
  readonly group: string
  bookmark?: BookmarkedGroup
  checkpoint?: MirrorCheckpoint | undefined
}

interface FoundPosition extends Pick<GroupPosition, 'method' | 'offset'> {
  /** About how many records after `offset` the group had read at its bookmark, or null if that is not known. */
  readonly early: number | null
}

/** How many earlier anchors are tried, ever further back, if the newest one is not found. */
const MAX_EARLIER_ANCHORS = 14

/**
 * Returns the functions that find a position in one log of the target. They cache their results, which all groups
 * share. `anchors` must be sorted with the highest offset first.
 */
const createLogSearch = (link: TargetLink, log: MirrorLog, anchors: readonly LogAnchor[], signal: AbortSignal) => {
  const { target, settings } = link
  const searches = new Map<LogAnchor, Promise<AnchorSearch>>()
  const locate = (anchor: LogAnchor) => {
    const search = searches.get(anchor) ?? locateAnchor(target, log, anchor, {}, signal)
    searches.set(anchor, search)
    return search
  }
  let tail: Promise<LogAnchor | null> | undefined

  /**
   * Finds the target's offset for a group's offset on the source. If the nearest anchor is not in the log, this tries
   * earlier ones. Returns null if none is found.
   */
  const findByBookmark = async (sourceOffset: bigint): Promise<FoundPosition | null> => {
    const [newest, ...earlier] = anchors.filter(({ offset }) => offset <= sourceOffset)
    if (newest === undefined) return null
    const toFound = (offset: bigint, early: number, anchor: LogAnchor): FoundPosition => ({
      method: 'bookmark',
      offset,
      early: early + Number(sourceOffset - anchor.offset),
    })

    const newestMatch = await locate(newest)
    if (typeof newestMatch !== 'string') return toFound(newestMatch.offset, newestMatch.early, newest)

    tail ??= readAnchor(target, log, log.end, {}, signal)
    const latestCopyTime = (await tail)?.latest ?? Number.NEGATIVE_INFINITY

    // The anchor is absent, no record can have been removed, and none is later than the bookmark. So the mirror had not
    // copied that far, and the group has read everything that the target has.
    const isCopy = toSourceTopic(link.route, log.topic) !== null
    const wasAheadOfMirror =
      newestMatch === 'absent' &&
      isCopy &&
      !log.compacted &&
      settings?.transforms !== true &&
      latestCopyTime <= newest.latest
    const possiblyCopied = earlier.filter(({ marks }) => marks.some(({ timestamp }) => timestamp <= latestCopyTime))

    for (let tried = 0; tried < MAX_EARLIER_ANCHORS; tried += 1) {
      // Try the first four in turn, and then double the distance each time.
      const anchor = possiblyCopied[tried < 4 ? tried : 2 ** (tried - 2)]
      if (anchor === undefined) break
      const match = await locate(anchor)
      if (typeof match === 'string') continue
      return wasAheadOfMirror && !log.appendTime
        ? toFound(log.end, 0, newest)
        : toFound(match.offset, match.early, anchor)
    }
    return null
  }

  /**
   * Finds the position for a checkpoint. After a restart, the mirror copies some records a second time, and a
   * checkpoint may point into such a repetition. So this searches for the first copy of the records before it.
   */
  const findByCheckpoint = async ({ offset }: MirrorCheckpoint): Promise<FoundPosition | null> => {
    const anchor = await readAnchor(target, log, clampOffset(offset, log), {}, signal)
    if (anchor === null) return null
    // `nth: 1` makes the search stop at the first of any equal records.
    const marks = anchor.marks.map((mark) => ({ ...mark, nth: 1 }))
    const match = await locateAnchor(target, log, { ...anchor, marks }, { ignoreTime: false }, signal)
    return { method: 'checkpoint', offset: typeof match === 'string' ? anchor.offset : match.offset, early: null }
  }
  return { findByBookmark, findByCheckpoint }
}

interface PositionContext {
  readonly link: TargetLink
  readonly history: BookmarkHistory | null
  /** The bookmarks are from this moment, and the consumers are stopped. */
  readonly isPlanned: boolean
  /** Topics whose checkpoints cannot be right. */
  readonly distrusted: ReadonlySet<string>
}

/**
 * Chooses between the bookmark and the checkpoint of one group in one partition. Returns null if neither gives a place.
 */
const choosePosition = async (
  { link, history, isPlanned, distrusted }: PositionContext,
  search: ReturnType<typeof createLogSearch>,
  { topic, bookmark, checkpoint }: PositionSources,
  wasRewound: boolean,
): Promise<FoundPosition | null> => {
  // The checkpoints of a MirrorMaker before 3.5 (`isOld`) can skip records. null means that its version is not known.
  const isOld = link.settings?.isOld ?? null
  const trustedCheckpoint = isOld === true || distrusted.has(topic) ? undefined : checkpoint
  if (bookmark === undefined || history === null)
    return trustedCheckpoint === undefined ? null : search.findByCheckpoint(trustedCheckpoint)

  // No checkpoint is newer than the bookmarks of a planned move, whatever the mirror's clock says.
  const bookmarkedAt = isPlanned ? Number.POSITIVE_INFINITY : history.at
  const checkpointNewerBy = (checkpoint?.at ?? 0) - bookmarkedAt

  // A checkpoint that is newer than the bookmark but has a lower offset on the source (`upstream`) means that the group
  // was rewound after the bookmark. The mirror's clock may differ from kdr's, so a rewind shortly before the bookmark
  // counts too.
  const mayBeNewer = checkpointNewerBy > 0 || (checkpoint?.rewoundAt ?? 0) > bookmarkedAt - CLOCK_SLACK_MS
  const isRewoundSince = checkpoint !== undefined && mayBeNewer && checkpoint.upstream < bookmark.offset
  const byBookmark = await search.findByBookmark(isRewoundSince ? checkpoint.upstream : bookmark.offset)

  // A checkpoint with a higher offset is from before a rewind, unless it is the newer one.
  if (
    trustedCheckpoint === undefined ||
    (trustedCheckpoint.upstream > bookmark.offset && checkpointNewerBy <= (wasRewound ? CLOCK_SLACK_MS : 0))
  )
    return byBookmark
  // Keep the bookmark if the mirror's version is not known, or if it is exact and the checkpoint is not clearly newer.
  if (byBookmark !== null && (isOld === null || (byBookmark.early === 0 && checkpointNewerBy <= CLOCK_SLACK_MS)))
    return byBookmark
  const byCheckpoint = await search.findByCheckpoint(trustedCheckpoint)
  return byBookmark === null || (byCheckpoint !== null && byCheckpoint.offset > byBookmark.offset)
    ? byCheckpoint
    : byBookmark
}

/**
 * Finds the position of each group in one log of the target. `savedRounds` has this partition's bookmarks from all
 * rounds, and `exactOffsets` the offsets that a planned move has translated by counting back from the ends of both
 * logs.
 */
const placeGroupsOfPartition = async (
  context: PositionContext,
  log: MirrorLog,
  groupSources: readonly PositionSources[],
  savedRounds: BookmarkHistory['earlier'],
  exactOffsets: BookmarkRound['ends'],
  signal: AbortSignal,
): Promise<readonly GroupPosition[]> => {
  const { link, history, isPlanned } = context
  // Of two anchors for one offset, the later one counts.
  const anchors = new Map(savedRounds.flatMap((row) => row.anchors).map((anchor) => [anchor.offset, anchor]))
  const sorted = [...anchors.values()].sort((a, b) => Number(b.offset - a.offset))
  const compacted = log.compacted || savedRounds.some((row) => row.compacted)
  const search = createLogSearch(link, { ...log, compacted }, sorted, signal)
  const pastBookmarks = Map.groupBy(
    savedRounds.flatMap(({ groups }) => groups),
    ({ group }) => group,
  )

  return mapConcurrently(groupSources, 4, async (sources) => {
    const { group, topic, partition, bookmark, checkpoint } = sources
    const wasRewound = pastBookmarks.get(group)?.some(({ offset }) => offset > (bookmark?.offset ?? 0n)) === true
    const exact = exactOffsets.find(({ source }) => source === bookmark?.offset)
    const chosen = await choosePosition(context, search, sources, wasRewound)
    const usesExact = exact !== undefined && exact.target <= log.end && exact.target >= (chosen?.offset ?? log.start)
    // A group whose bookmark is at offset 0 has read nothing, so the start of the log is its exact position.
    const found: FoundPosition = usesExact
      ? { method: 'bookmark', offset: exact.target, early: 0 }
      : (chosen ?? { method: bookmark?.offset === 0n ? 'bookmark' : 'log-start', offset: log.start, early: null })
    const recordsToEnd = Math.max(0, Number(log.end - found.offset))
    const early = bookmark?.offset === 0n ? 0 : found.early

    return {
      group,
      topic,
      partition,
      offset: found.offset,
      leaderEpoch: -1,
      metadata: bookmark?.metadata ?? checkpoint?.metadata ?? '',
      method: found.method,
      bookmarkAge: bookmark === undefined || history === null ? null : Math.max(0, link.clock.now() - history.at),
      // The consumers of a planned move are stopped.
      reread: isPlanned ? Math.min(early ?? recordsToEnd, recordsToEnd) : recordsToEnd,
      rereadIfIdle: early === null ? null : Math.min(early, recordsToEnd),
    }
  })
}

/** Lowers the bookmark, or drops the checkpoint, if a later commit has a lower offset: the group was rewound since. */
const applyGroupRewind = (entry: PositionSources, offset: bigint, at: Instant, bookmarkedAt: Instant): void => {
  const { bookmark, checkpoint } = entry
  if (offset < 0n) return
  if (bookmark !== undefined && at > bookmarkedAt && offset < bookmark.offset) entry.bookmark = { ...bookmark, offset }
  if (checkpoint !== undefined && at > checkpoint.at && offset < checkpoint.upstream) entry.checkpoint = undefined
}

/** Collects every group and partition that needs a position, by the name of the partition on the target. */
const collectSources = (
  { link: { route, settings }, history, isPlanned }: PositionContext,
  checkpoints: readonly MirrorCheckpoint[],
  commits: KnownCommits,
  existing: readonly TopicPartition[],
) => {
  const partitions = Map.groupBy(existing, ({ topic }) => topic)
  const sources = new Map<string, PositionSources>()
  const missing = new Map<string, GroupPlacement['missing'][number]>()
  const mirrored = new Map<string, boolean>()

  // Returns the entry for a group in a partition of the source. If the target has no copy, it goes into `missing`.
  const add = (group: string, { topic: name, partition }: TopicPartition): PositionSources => {
    const original = toOriginalTopic(route, name)
    const row = { group, topic: original ?? toTargetTopic(route, name), partition }
    const key = toMirrorGroupKey(row)
    if (!mirrored.has(name)) mirrored.set(name, original !== null || isTopicMirrored(route, settings, name))
    if (mirrored.get(name) !== true || partition >= (partitions.get(row.topic)?.length ?? 0))
      missing.set(key, { ...row, topic: name })
    else if (!sources.has(key)) sources.set(key, row)
    return sources.get(key) ?? row
  }

  for (const row of history?.partitions ?? [])
    for (const bookmark of row.groups) add(bookmark.group, row).bookmark = bookmark
  for (const checkpoint of checkpoints) {
    const topic = toSourceTopic(route, checkpoint.topic)
    if (topic === null) continue
    // The bookmarks cover every offset that was committed at their time. So an older checkpoint without a bookmark is
    // of an offset that has been deleted since, and is ignored.
    const entry =
      isPlanned || checkpoint.at <= (history?.at ?? 0)
        ? sources.get(toMirrorGroupKey(checkpoint))
        : add(checkpoint.group, { topic, partition: checkpoint.partition })
    if (entry !== undefined) entry.checkpoint = checkpoint
  }

  if (!isPlanned) {
    for (const { group, offsets, at = commits.at } of commits.groups)
      for (const row of offsets) applyGroupRewind(add(group, row), row.offset, at, history?.at ?? 0)
    // MirrorMaker writes no checkpoint for a partition in which the group is far behind. So give each group a position
    // in all partitions of the topics that it reads.
    for (const [first] of Map.groupBy(sources.values(), ({ group, topic }) => `${topic} ${group}`).values())
      for (const { topic, partition } of partitions.get(first?.topic ?? '') ?? [])
        add(first?.group ?? '', {
          topic: toSourceTopic(route, topic) ?? toTargetTopic({ ...route, source: route.target }, topic),
          partition,
        })
  }
  return { byPartition: Map.groupBy(sources.values(), formatPartition), missing: [...missing.values()] }
}

/**
 * Finds the positions of all groups. Throws `partition-unreadable` (exit 7) if it cannot read a partition that one
 * needs.
 */
export const findGroupPositions = async (
  link: TargetLink,
  { bookmarks, ends = [], commits = { groups: [], at: 0 } }: PlacementOptions,
  signal: AbortSignal,
): Promise<GroupPlacement> => {
  const { target, route, settings } = link
  const notes: string[] = []
  const isPlanned = bookmarks !== undefined
  const noteReadError = onKdrError(signal, ({ message }): MirrorCheckpoint[] => {
    notes.push(message)
    return []
  })
  const [saved, checkpoints, { topics }] = await Promise.all([
    isPlanned
      ? known({ ...bookmarks, earlier: bookmarks.partitions }, 'OffsetFetch')
      : readBookmarks(target, route, signal, { withHistory: true }),
    readCheckpoints(target, route, signal).catch(noteReadError),
    target.backup.topics(null, signal),
  ])

  const history = valueOrSafeChoice(saved, null)
  const distrusted = new Set<string>()
  const context = { link: { ...link, target: shareReads(target) }, history, isPlanned, distrusted }
  const existing = listTopicPartitions(topics)
  const { byPartition, missing } = collectSources(context, checkpoints, commits, existing)
  const needed = existing.filter((at) => byPartition.has(formatPartition(at)))
  const logs = await describeMirrorLogs(target, needed, signal)

  // One checkpoint beyond the end of a log shows that the checkpoints of that topic cannot be right.
  for (const { topic, partition, checkpoint } of [...byPartition.values()].flat())
    if ((checkpoint?.offset ?? 0n) > requireMirrorLog(logs, { topic, partition }).highWatermark) distrusted.add(topic)

  const toTargetName = ({ topic, partition }: TopicPartition) =>
    formatPartition({ topic: toOriginalTopic(route, topic) ?? toTargetTopic(route, topic), partition })
  const earlier = Map.groupBy(history?.earlier ?? [], toTargetName)
  const topicIds = new Map(history?.partitions.map((row) => [toTargetName(row), row.topicId]))
  const plannedEnds = Map.groupBy(history?.ends ?? [], toTargetName)
  const copiedEnds = new PartitionMap(ends.map((row) => [row, row.offset]))
  const positions = await mapConcurrently(needed, MIRROR_READ_CONCURRENCY, (at) => {
    const [log, name] = [requireMirrorLog(logs, at), formatPartition(at)]
    const rows = (earlier.get(name) ?? []).filter(({ topicId }) => topicId === topicIds.get(name))
    const copied = { ...log, end: clampOffset(copiedEnds.get(at) ?? log.end, log) }
    return placeGroupsOfPartition(
      context,
      copied,
      byPartition.get(name) ?? [],
      rows,
      plannedEnds.get(name) ?? [],
      signal,
    )
  })

  const fallback = settings?.isOld === true ? 'the start of each log' : "MirrorMaker's checkpoints"
  const lastSeen = history === null ? 'its last checkpoint' : `the bookmarks of ${formatInstant(history.at)}`
  return {
    positions: positions.flat(),
    missing,
    notes: compact([
      !saved.known && `${saved.why}: kdr uses ${fallback}, so groups may read many records again`,
      !saved.known &&
        commits.groups.length === 0 &&
        'kdr knows no group without a checkpoint: such a group MAY SKIP records, by its auto.offset.reset',
      !isPlanned &&
        Number.isFinite(commits.at) &&
        needed.length > 0 &&
        `kdr cannot see whether a group was rewound after ${lastSeen}: such a group MAY SKIP records, so rewind it again`,
      ...notes,
      settings?.isOld === true &&
        'this MirrorMaker is older than 3.5: its checkpoints can skip records, and are not used',
      distrusted.size > 0 && `checkpoints point beyond the log, and are not used: ${[...distrusted].join(', ')}`,
    ]),
  }
}

/** Returns one row for each group, with the least exact method among its partitions. */
export const summarizeGroupPositions = (positions: readonly GroupPosition[]): RereadForecast[] =>
  Array.from(
    Map.groupBy(positions, ({ group }) => group),
    ([group, rows]) => {
      // A partition without records says nothing about the method.
      const relevant = rows.filter(({ method, reread }) => method !== 'log-start' || reread > 0)
      const isUsed = (method: string) => relevant.some((row) => row.method === method)

      return {
        group,
        method: POSITION_METHODS.findLast(isUsed) ?? 'log-start',
        bookmarkAge: rows.find(({ bookmarkAge }) => bookmarkAge !== null)?.bookmarkAge ?? null,
        reread: sumBy(rows, ({ reread }) => reread),
        rereadIfIdle: rows.every(({ rereadIfIdle }) => rereadIfIdle === null)
          ? null
          : sumBy(rows, ({ reread, rereadIfIdle }) => rereadIfIdle ?? reread),
      }
    },
  )
