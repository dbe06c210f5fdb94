// Decides which topics a cluster had at a moment, with which partitions, and which archives have their records. It
// compares the last backup before the moment with the next one. All functions are pure, and read only manifests.
//
// Where the two backups differ, the earlier state counts, unless a record's timestamp shows that the change came before
// the moment. An incarnation is one of several topics that had the same name.
import { compact, unique } from '../../collections.ts'
import { type Instant, parseInstant } from '../../units.ts'
import { createNextStartFinder, isGapBackupFault, isPostponedGap, type PartitionBackup } from '../format/manifest.ts'
import { isRepartitionTopic } from '../read/topic-selection.ts'
import type { RestoreArchive } from '../restore/options.ts'

/** Consecutive archives of one chain that have one log of a topic. Both indexes are included. */
interface ArchiveSpan {
  readonly from: number
  readonly to: number
}

export interface TopicRecords {
  readonly topic: string
  readonly topicId: string | null
  readonly partitions: number
  /** Each further span has read the log again. It adds only the offsets after the end of the span before it. */
  readonly spans: readonly ArchiveSpan[]
}

/**
 * Why records of the moment may be missing:
 * - `vanished`: the next backup lacks the topic.
 * - `replaced`: the next backup has another log, and nothing shows which one the moment had.
 * - `purged`: Kafka deleted offsets before a backup read them.
 * - `compacted`: compaction removed offsets before a backup read them.
 * - `unread`: no backup has read a partition as far as it went.
 */
export type MomentDoubt = 'vanished' | 'replaced' | 'purged' | 'compacted' | 'unread'

/** A change between the two backups that may have come before or after the moment. It costs no record. */
export type UncertainChange = 'created' | 'grown' | 'trimmed'

export interface TopicAtMoment extends TopicRecords {
  /** Which of the two backups have this incarnation. */
  readonly seenBy: 'before' | 'next' | 'both'
  /** False for a topic that counts as created after the moment. */
  readonly existed: boolean
  readonly doubts: readonly MomentDoubt[]
  readonly uncertain: readonly UncertainChange[]
}

export interface ClusterAtMoment {
  /** The indexes of the two backups, or -1 for one that does not exist. */
  readonly before: number
  readonly next: number
  readonly topics: readonly TopicAtMoment[]
}

type Rows = readonly PartitionBackup[]

const cacheByIndex = <T>(compute: (at: number) => T): ((at: number) => T) => {
  const cache = new Map<number, T>()
  return (at) => {
    if (!cache.has(at)) cache.set(at, compute(at))
    return cache.get(at) as T
  }
}

/** Looks up topics in the archives of one or more chains, each of which begins with its full backup. */
export const indexArchives = (archives: readonly RestoreArchive[]) => {
  const getManifest = (at: number) => (archives[at] as RestoreArchive).manifest
  const groupRows = cacheByIndex((at) => Map.groupBy(archives[at]?.manifest.partitions ?? [], ({ topic }) => topic))
  const mapStarts = cacheByIndex((to) => {
    let starts = new Map<string, number>()
    for (const [at, { manifest }] of archives.slice(0, to + 1).entries()) {
      if (manifest.backup_type === 'full') starts.clear()
      for (const { topic } of manifest.restarts ?? []) starts.delete(topic)
      starts = new Map(manifest.topics.map((topic) => [topic, starts.get(topic) ?? at]))
    }
    return starts
  })
  const getRows = (topic: string, at: number): Rows => groupRows(at).get(topic) ?? []
  const getNextStartFinder = cacheByIndex((at) => createNextStartFinder(getManifest(at)))
  return {
    archives,
    getManifest,
    getRows,
    /** Returns the archives that a restore of the archive `to` reads for a topic. */
    findSpan: (topic: string, to: number): ArchiveSpan => ({ from: mapStarts(to).get(topic) ?? to, to }),
    /** Returns, by partition, the offset from which a later backup continues the archive `at`. */
    mapNextStarts: (topic: string, at: number): ReadonlyMap<number, bigint> =>
      new Map(getRows(topic, at).map((row) => [row.partition, BigInt(getNextStartFinder(at)(row))])),
  }
}

export type ArchiveIndex = ReturnType<typeof indexArchives>

interface Sides extends ArchiveIndex, Pick<ClusterAtMoment, 'before' | 'next'> {
  readonly time: Instant
  /** The last archive that may continue `next`. */
  readonly last: number
  /** No record up to the backup `before` has a later timestamp. */
  readonly knownUntil: Instant
}

/** Lists a topic's rows in the archives of a span that come after the backup `before`. */
const listLaterRows = ({ getRows, before }: Sides, topic: string, { from, to }: ArchiveSpan): Rows => {
  const first = Math.max(from, before + 1)
  return Array.from({ length: to - first + 1 }, (_, step) => getRows(topic, first + step)).flat()
}

const hasRecordBy = (time: Instant, { records, minTimestamp }: PartitionBackup): boolean =>
  records > 0 && minTimestamp <= time

const hasUnreadRange = ({ gaps }: PartitionBackup): boolean =>
  gaps.some((gap) => isGapBackupFault(gap) && !isPostponedGap(gap))

/** Adds the archive `at` to a topic's spans. If it has read again what the last one could not read, it replaces them. */
const continueSpans = (sides: Sides, topic: string, spans: readonly ArchiveSpan[], at: number) => {
  const [last, span] = [spans.at(-1), sides.findSpan(topic, at)]
  if (last === undefined || span.from === last.from) return [...spans.slice(0, -1), span]
  return sides.getRows(topic, last.to).some(hasUnreadRange) ? [span] : [...spans, span]
}

/** Continues the spans with the next backup, and with later ones while a partition has not reached the moment. */
const readPastMoment = (sides: Sides, topic: string, earlier: readonly ArchiveSpan[]) => {
  const { getRows, next, last } = sides
  const due = new Map(getRows(topic, next).map((row) => [row.partition, BigInt(row.highWatermark)]))
  const isBehind = (at: number): boolean =>
    getRows(topic, at).some(
      (row) => row.gaps.some(isGapBackupFault) || BigInt(row.end) < (due.get(row.partition) ?? 0n),
    )
  const hasPassedMoment = (row: PartitionBackup) => row.maxTimestamp > sides.time
  for (const row of getRows(topic, next).filter(hasPassedMoment)) due.delete(row.partition)

  let [spans, at] = [continueSpans(sides, topic, earlier, next), next]
  while (isBehind(at) && at < last && getRows(topic, at + 1)[0]?.topicId === getRows(topic, next)[0]?.topicId) {
    at += 1
    spans = continueSpans(sides, topic, spans, at)
  }
  return { spans, isBehind: isBehind(at) }
}

/** Returns whether Kafka deleted offsets that no span has, and whose records the moment may have had. */
const lacksPurgedOffsets = (sides: Sides, topic: string, spans: readonly ArchiveSpan[]): boolean => {
  const { before, time, getRows, getManifest, mapNextStarts } = sides
  // Kafka Streams purges these records as soon as it has processed them.
  if (isRepartitionTopic(topic)) return false
  const hasPurgedGap = ({ gaps, segments }: PartitionBackup, floor: bigint): boolean =>
    gaps.some(
      (gap) =>
        !isGapBackupFault(gap) &&
        BigInt(gap.to) > floor &&
        !segments.some((one) => one.maxTimestamp > time && BigInt(one.lastOffset) < BigInt(gap.from)),
    )
  const beginsBefore = (spans[0]?.from ?? Infinity) <= before
  const wasStillReading = beginsBefore && parseInstant(getManifest(before).finished_at ?? '') > time
  if (wasStillReading && getRows(topic, before).some((row) => hasPurgedGap(row, 0n))) return true

  const reached = new Map(beginsBefore ? mapNextStarts(topic, before) : [])
  for (const row of spans.flatMap((span) => listLaterRows(sides, topic, span))) {
    const floor = reached.get(row.partition) ?? 0n
    if (BigInt(row.start) > floor || hasPurgedGap(row, floor)) return true
    if (BigInt(row.end) > floor) reached.set(row.partition, BigInt(row.end))
  }
  return false
}

/** Says which backups have the log that a topic had at the moment, if both have a topic of this name. */
const chooseIncarnation = (sides: Sides, topic: string): Pick<TopicAtMoment, 'seenBy'> & { isProven: boolean } => {
  const { before, next, time, knownUntil, getRows, getManifest } = sides
  const span = sides.findSpan(topic, next)
  if (span.from <= before) return { seenBy: 'both', isProven: true }
  const [old, fresh, rows] = [getRows(topic, before), getRows(topic, next), listLaterRows(sides, topic, span)]

  if (unique(compact([old[0]?.topicId, fresh[0]?.topicId])).length > 1 || fresh.length < old.length) {
    // A record that is older than its topic was copied or backdated, so its timestamp proves nothing.
    const createdAfter = parseInstant(getManifest(before).backup_date)
    const times = rows.flatMap(({ segments }) => segments.flatMap((one) => [one.minTimestamp, one.maxTimestamp]))
    const existed = times.some((at) => at >= createdAfter && at <= time)
    return { seenBy: existed ? 'next' : 'before', isProven: existed && times.every((at) => at >= createdAfter) }
  }

  // A log was truncated if it has become shorter, or has new records at old offsets.
  const floors = sides.mapNextStarts(topic, before)
  const isOld = (partition: number, offset: string) => BigInt(offset) < (floors.get(partition) ?? 0n)
  const rewritten = rows.flatMap(({ partition, segments }) =>
    segments.filter((one) => isOld(partition, one.baseOffset) && one.minTimestamp > knownUntil),
  )
  if (rewritten.some(({ minTimestamp }) => minTimestamp <= time)) return { seenBy: 'next', isProven: true }
  const mayBeTruncated =
    rewritten.length > 0 ||
    fresh.some((row) => !row.gaps.some(isGapBackupFault) && isOld(row.partition, row.highWatermark)) ||
    getManifest(span.from).restarts?.some((one) => one.topic === topic && one.same_log !== true) === true
  return { seenBy: 'both', isProven: !mayBeTruncated }
}

const decideTopic = (sides: Sides, topic: string): TopicAtMoment => {
  const { before, next, time, getRows, getManifest } = sides
  const [old, fresh] = [getRows(topic, before), getRows(topic, next)]
  const { seenBy, isProven } =
    old.length > 0 && fresh.length > 0
      ? chooseIncarnation(sides, topic)
      : ({ seenBy: old.length > 0 ? 'before' : 'next', isProven: true } as const)
  const earlier = seenBy === 'next' ? [] : [sides.findSpan(topic, before)]
  const common = { topic, seenBy, topicId: (seenBy === 'before' ? old : fresh)[0]?.topicId ?? null }
  if (seenBy === 'before') {
    const doubts = compact<MomentDoubt>([
      next >= 0 && (isProven ? 'vanished' : 'replaced'),
      lacksPurgedOffsets(sides, topic, earlier) && 'purged',
    ])
    return { ...common, partitions: old.length, spans: earlier, existed: true, doubts, uncertain: [] }
  }

  const { spans, isBehind } = readPastMoment(sides, topic, earlier)
  const used = spans.flatMap((span) => listLaterRows(sides, topic, span)).filter((row) => hasRecordBy(time, row))
  const proven = used.reduce((most, { partition }) => Math.max(most, partition + 1), seenBy === 'both' ? old.length : 0)
  const isUnproven = proven === 0 && before >= 0 && !getManifest(before).left_out.some((one) => one.topic === topic)
  const logStarts = new Map(seenBy === 'both' ? old.map((row) => [row.partition, BigInt(row.logStart)]) : [])
  return {
    ...common,
    partitions: seenBy === 'both' && proven === old.length ? old.length : fresh.length,
    spans,
    // A merge may have removed the backup that showed the topic while it was empty.
    existed: !isUnproven || getManifest(next).merged !== undefined,
    doubts: compact<MomentDoubt>([
      !isProven && 'replaced',
      lacksPurgedOffsets(sides, topic, spans) && 'purged',
      isBehind && 'unread',
    ]),
    uncertain: compact<UncertainChange>([
      isUnproven && 'created',
      seenBy === 'both' && proven < fresh.length && 'grown',
      fresh.some((row) => BigInt(row.logStart) > (logStarts.get(row.partition) ?? Infinity)) && 'trimmed',
    ]),
  }
}

/**
 * Builds the state at `time`. The first `activeCount` archives are the chain that was active then, or the earliest one.
 * If that chain ends before `time`, the `nextCount` archives after it are the chain that continues it.
 */
export const decideMoment = (
  index: ArchiveIndex,
  { activeCount, nextCount }: { readonly activeCount: number; readonly nextCount: number },
  time: Instant,
  only?: readonly string[],
): ClusterAtMoment => {
  const { archives } = index
  const dates = archives.slice(0, activeCount + nextCount).map(({ manifest }) => parseInstant(manifest.backup_date))
  const before = dates.findLastIndex((date, at) => at < activeCount && date <= time)
  const reaching = dates.findIndex((date, at) => at > before && (date >= time || at === dates.length - 1))
  // A backup has every record that was committed before its date.
  const next = dates[before] === time ? -1 : reaching
  const knownUntil = archives
    .slice(0, before + 1)
    .reduce((latest, { backupManifest }) => Math.max(latest, backupManifest.max_timestamp), dates[before] ?? 0)
  const sides = { ...index, before, next, time, knownUntil, last: dates.length - 1 }
  const names = unique([next, before].flatMap((at) => archives[at]?.manifest.topics ?? []))
  return {
    before,
    next,
    topics: names.filter((topic) => only?.includes(topic) ?? true).map((topic) => decideTopic(sides, topic)),
  }
}
