// Finds the records that `kdr recover topic --restore-purged` puts back at the start of a topic. A record is "purged"
// if retention or DeleteRecords has deleted it, so that its offset is below the log start offset.
//
// Each offset comes from the newest backup that has it, so no record is restored twice. purge-search.ts says which
// backups count: another topic of that name may have had other records at these offsets.

import { compact, joinTruncated, sumBy } from '../../collections.ts'
import type { OffsetExtent } from '../../model/contents.ts'
import { formatPartition } from '../../model/partitions.ts'
import { type BrokerConfigDefaults, getRetentionBytes, getRetentionMs } from '../../model/retention.ts'
import type { TopicPartition } from '../../ports/kafka.ts'
import { type Instant, parseInstant } from '../../units.ts'
import { createNextStartFinder, type PartitionBackup, type TopicBackup } from '../format/manifest.ts'
import { intersectExtents, maxOffset, minOffset, subtractExtent } from '../format/offsets.ts'
import { decodeGap, GAP_REASONS } from '../format/stored-reasons.ts'
import { type OpenedStore, openStoredTopic, type StoredTopic } from '../read/opened-store.ts'
import { indexArchivePartitions } from '../read/stored-partitions.ts'
import { pickPortableConfigs } from '../restore/topic-configs.ts'
import { type CombinedPartition, countCombinedRecords } from './combined-manifest.ts'
import {
  type CombinedSegment,
  createSegmentRewriter,
  cutSegmentsToRange,
  type SegmentRewriter,
} from './route-records.ts'
import type { TopicChain } from './topic-history.ts'

/** Settings with the limits that apply to a topic, also if it inherits them from the brokers. -1 is no limit. */
type Retention = Readonly<Record<string, string>>

export const resolveRetention = (own: TopicBackup['configs'], defaults: BrokerConfigDefaults): Retention => {
  const configs = pickPortableConfigs(new Map(Object.entries(own ?? {})))
  return {
    'cleanup.policy': 'delete',
    'retention.ms': String(getRetentionMs(configs, defaults) ?? -1),
    'retention.bytes': String(getRetentionBytes(configs, defaults) ?? -1),
  }
}

/** The backups from which a run takes the purged records. */
export interface PurgeSources {
  /** The backups that have purged records, oldest first. */
  readonly backups: readonly string[]
  /** The backups to read, newest first. Kafka may delete further records until the topic is saved. */
  readonly searched: readonly string[]
  /** The log start offset of each partition when the run began. */
  readonly starts: readonly bigint[]
  /** The most generous recent retention. */
  readonly retention: Retention
  /** The settings of that retention which have been lowered since. */
  readonly formerRetention: Retention
  readonly warnings: readonly string[]
}

/** Purged offsets that no backup has: from `from` up to, not including, `to`. */
interface MissingOffsets {
  readonly partition: number
  readonly from: string
  readonly to: string
}

export interface PurgeSummary {
  /** The purged records that come back. At least `expiring` of them exceed the topic's retention. */
  readonly records: number
  readonly expiring: number
  readonly missing: readonly MissingOffsets[]
}

/** What one chain knows about the offsets of one partition. */
interface Coverage {
  /** The partition is known to have had the offsets from this one on. */
  readonly knownFrom: bigint
  /** The offsets that the chain has read. */
  readonly ranges: readonly OffsetExtent[]
  /** The offsets of which it lacks the transactions that committed too late for it. */
  readonly overlap: OffsetExtent
}

const isUnreadPartition = ({ start, end, gaps }: PartitionBackup): boolean =>
  start === end && gaps.some((gap) => decodeGap(gap) === 'unread')

/** Returns a function that describes a partition in a chain, or returns null if the chain could never read it. */
const createCoverageFinder = ({ archive, chain, partitions }: StoredTopic, topic: string) => {
  const index = indexArchivePartitions(chain, new Set([topic])).get(topic)
  const findNextStart = createNextStartFinder(archive.manifest)
  return (partition: number): Coverage | null => {
    const [parts, stored] = [index?.get(partition), partitions[partition]]
    // The partition was added after this chain, so it has begun at offset 0 since.
    if (parts === undefined || stored === undefined)
      return { knownFrom: 0n, ranges: [], overlap: { start: 0n, end: 0n } }

    const rows = parts.map((part) => part.archive.manifest.partitions[part.at] as PartitionBackup)
    const [first, last] = [rows.find((row) => !isUnreadPartition(row)), rows.findLast((row) => !isUnreadPartition(row))]
    if (first === undefined || last === undefined) return null

    // A backup begins at offset 0 if its parent could not read the log, and a merged one has a later log start offset.
    const start = minOffset(maxOffset(BigInt(first.start), BigInt(first.logStart)), stored.first)
    const end = BigInt(last.end)
    const gaps = stored.gaps.flatMap(({ from, to }) => (from === to ? [] : [{ start: BigInt(from), end: BigInt(to) }]))
    const wasAdded = parts[0]?.archive !== index?.get(0)?.[0]?.archive
    return {
      knownFrom: wasAdded ? 0n : start,
      ranges: gaps.reduce(subtractExtent, [{ start, end }]),
      overlap: { start: BigInt(findNextStart(last)), end },
    }
  }
}

/** One partition of the recovered topic, as far as the backups that were added so far have it. */
interface CollectedLog extends OffsetExtent, TopicPartition {
  readonly knownFrom: bigint
  /** The offsets that none of these backups has. */
  readonly lacking: readonly OffsetExtent[]
  /** All segments in the order of their offsets, and those among them that the last backup has added. */
  readonly segments: readonly CombinedSegment[]
  readonly added: readonly CombinedSegment[]
  /** The offset after the records of the oldest backup that has added any. */
  readonly oldestEnd: bigint
  readonly largestBatch: number
  readonly mayLackTransactions: boolean
}

const toEmptyLogs = (topic: string, extents: readonly OffsetExtent[]): readonly CollectedLog[] =>
  extents.map(({ start, end }, partition) => ({
    topic,
    partition,
    start,
    end,
    knownFrom: start,
    // Two ranges, so that no segment has both purged and present records.
    lacking: [
      { start: 0n, end: start },
      { start, end },
    ],
    segments: [],
    added: [],
    oldestEnd: end,
    largestBatch: 0,
    mayLackTransactions: false,
  }))

/** Adds to each log the offsets that it lacks and this chain has. It reads only the segments that it must cut. */
const addChain = async (
  rewrite: SegmentRewriter,
  logs: readonly CollectedLog[],
  chain: StoredTopic,
  signal: AbortSignal,
): Promise<readonly CollectedLog[]> => {
  const findCoverage = createCoverageFinder(chain, logs[0]?.topic ?? '')
  const result: CollectedLog[] = []
  for (const log of logs) {
    const [coverage, stored] = [findCoverage(log.partition), chain.partitions[log.partition]]
    const taken = coverage?.ranges.flatMap((range) => intersectExtents(log.lacking, range)) ?? []
    const cuts: (readonly CombinedSegment[])[] = []
    for (const range of taken) cuts.push(await cutSegmentsToRange(rewrite, stored?.segments ?? [], range, signal))
    const added = cuts.flat()
    result.push({
      ...log,
      knownFrom: minOffset(log.knownFrom, coverage?.knownFrom ?? log.knownFrom),
      lacking: taken.reduce(subtractExtent, log.lacking),
      segments: [...added, ...log.segments].sort((a, b) => Number(getBaseOffset(a) - getBaseOffset(b))),
      added,
      oldestEnd: added.length === 0 ? log.oldestEnd : (taken.at(-1)?.end ?? log.oldestEnd),
      largestBatch: Math.max(log.largestBatch, stored?.largestBatch ?? 0),
      mayLackTransactions:
        log.mayLackTransactions || (coverage !== null && intersectExtents(taken, coverage.overlap).length > 0),
    })
  }
  return result
}

const getBaseOffset = ({ segment }: CombinedSegment): bigint => BigInt(segment.baseOffset)

const listMissing = ({ lacking, knownFrom, end }: CollectedLog) => intersectExtents(lacking, { start: knownFrom, end })

const listPurged = ({ segments, start }: CollectedLog) => segments.filter((each) => getBaseOffset(each) < start)

/** Returns the segments of a log that have a record which the retention would keep. */
const findRetained = ({ segments }: CollectedLog, retention: Retention, now: Instant): ReadonlySet<CombinedSegment> => {
  const [age, size] = [getRetentionMs(retention, null) ?? Infinity, getRetentionBytes(retention, null) ?? Infinity]
  let newerBytes = sumBy(segments, ({ segment }) => segment.bytes)
  return new Set(
    segments.filter(({ segment }) => {
      newerBytes -= segment.bytes
      return segment.maxTimestamp >= now - age && newerBytes < size
    }),
  )
}

interface PurgeSearch {
  readonly topic: string
  readonly extents: readonly OffsetExtent[]
  readonly retention: Retention
  readonly formerRetention: Retention
  readonly now: Instant
  /** The id of the oldest chain to use, if the operator has named a backup. */
  readonly oldestChain: string | null
}

const describeCutLog = (backup: string, partitions: readonly string[]): string =>
  `${backup} ends after the present log of ${joinTruncated(partitions)}, which has lost its end since: ` +
  'the restored records may be other ones than those that were purged'

/**
 * Chooses among `chains`, which has the newest first. It takes the newest one with purged records, and then older ones
 * as long as they add a record that the retention would keep: still older records would have expired anyway. Returns
 * null if no chain has a purged record. `first` is the oldest archive that is used.
 */
export const choosePurgeSources = async (
  chains: AsyncIterable<TopicChain>,
  { topic, extents, retention, formerRetention, now, oldestChain }: PurgeSearch,
  signal: AbortSignal,
) => {
  const rewrite = createSegmentRewriter(async () => false)
  const starts = extents.map(({ start }) => start)
  let logs = toEmptyLogs(
    topic,
    starts.map((start) => ({ start, end: start })),
  )
  const [used, searched, warnings, notes]: [TopicChain[], string[], string[], string[]] = [[], [], [], []]
  let hasReachedOldest = false
  let mayHaveOlder = true
  let hasRetained = false

  for await (const chain of chains) {
    const { date, chain: link } = chain.last
    // A load goes by the name of its first source, because the operator knows no other.
    const { name } = chain.stored.archive.manifest
    mayHaveOlder = !hasReachedOldest || link.id === oldestChain
    if (!mayHaveOlder) break
    hasReachedOldest = link.id === oldestChain

    const next = await addChain(rewrite, logs, chain.stored, signal)
    const hasRecords = next.some(({ added }) => added.length > 0)
    const addsRetained = next.some((log) => {
      const retained = findRetained(log, retention, now)
      return log.added.some((segment) => retained.has(segment))
    })
    hasRetained ||= addsRetained
    if (hasRecords && used.length > 0 && oldestChain === null && !addsRetained) {
      notes.push(`${name} has still older records, which exceed the retention of ${topic}: kdr leaves them out`)
      mayHaveOlder = false
      break
    }
    // A chain without purged records still shows which offsets were written after it. Those may have expired as usual.
    const isRecent = now - parseInstant(date) <= (getRetentionMs(retention, null) ?? Infinity)
    if (!hasRecords && !isRecent && searched.length > 0) continue

    logs = next
    searched.push(chain.last.name)
    if (hasRecords) used.unshift(chain)
    const cut = chain.stored.partitions.filter(
      ({ partition, end }) => (logs[partition]?.added.length ?? 0) > 0 && end > (extents[partition]?.end ?? end),
    )
    if (cut.length > 0) warnings.push(describeCutLog(name, cut.map(formatPartition)))
    mayHaveOlder = logs.some(({ lacking }) => lacking.some(({ start, end }) => start < end))
    if (!mayHaveOlder) break
  }

  const [oldest] = used
  if (oldest === undefined) return null
  const sources: PurgeSources = {
    backups: used.map(({ last }) => last.name),
    searched,
    starts,
    retention,
    formerRetention,
    warnings,
  }
  return {
    sources,
    first: oldest.first,
    notes,
    /** Whether the retention would keep any of the purged records. */
    hasRetained,
    hasMissingOffsets: logs.some((log) => listMissing(log).length > 0),
    /** Whether kdr would also have used an older chain, if the store had a usable one. */
    wantsOlder: mayHaveOlder && !hasReachedOldest,
  }
}

/** Returns the offsets of each partition when this backup was made. */
export const listStoredExtents = ({ archive }: StoredTopic, topic: string): readonly OffsetExtent[] =>
  archive.manifest.partitions
    .filter((row) => row.topic === topic)
    .map(({ logStart, end }) => ({ start: minOffset(BigInt(logStart), BigInt(end)), end: BigInt(end) }))

/** Whether offsets after the oldest backup have no record, so that compaction may have removed a tombstone there. */
const hasLaterHoles = ({ segments, oldestEnd, end }: CollectedLog): boolean =>
  countCombinedRecords(segments.filter((each) => getBaseOffset(each) >= oldestEnd)) < Number(end - oldestEnd)

interface PurgeParts {
  readonly topic: string
  readonly sources: PurgeSources
  /** The last copy of the topic, or null if it is not saved yet. */
  readonly original: StoredTopic | null
  readonly isCompacted: boolean
  readonly now: Instant
}

/**
 * Returns the partitions with the purged records and then those of the last copy, all at their old offsets. `newest` is
 * the newest backup, which supplies the groups to a dry run.
 */
export const combinePurgedTopic = async (
  opened: OpenedStore,
  rewrite: SegmentRewriter,
  { topic, sources, original, isCompacted, now }: PurgeParts,
  signal: AbortSignal,
) => {
  const extents =
    original === null ? sources.starts.map((start) => ({ start, end: start })) : listStoredExtents(original, topic)
  const chains: StoredTopic[] = []
  for (const name of sources.searched) chains.push(await openStoredTopic(opened, name, topic, signal))
  let logs = toEmptyLogs(topic, extents)
  for (const chain of compact([original, ...chains])) logs = await addChain(rewrite, logs, chain, signal)

  const partitions = logs.map(
    (log): CombinedPartition => ({
      segments: [...log.segments],
      // A restore closes such a gap by moving the older records up, so that the newer ones keep their offsets.
      gaps: listMissing(log).map(({ start, end }) => ({ from: `${start}`, to: `${end}`, why: GAP_REASONS.expired })),
      largestBatch: log.largestBatch,
      end: log.end,
    }),
  )
  const countExpiring = (log: CollectedLog): number => {
    const retained = findRetained(log, sources.retention, now)
    return countCombinedRecords(listPurged(log).filter((segment) => !retained.has(segment)))
  }
  const summary: PurgeSummary = {
    records: sumBy(logs, (log) => countCombinedRecords(listPurged(log))),
    expiring: sumBy(logs, countExpiring),
    missing: partitions.flatMap(({ gaps }, partition) => gaps.map(({ from, to }) => ({ partition, from, to }))),
  }
  const unfinished = logs.filter(({ mayLackTransactions }) => mayLackTransactions).map(formatPartition)
  const warnings = compact([
    ...sources.warnings,
    unfinished.length > 0 &&
      `the purged records of ${joinTruncated(unfinished)} may lack transactions that were open during a backup`,
    isCompacted &&
      logs.some(hasLaterHoles) &&
      `${topic} is compacted: if Kafka has removed a tombstone since the backup, the deleted key comes back`,
  ])
  return { partitions, summary, warnings, newest: chains[0] }
}
