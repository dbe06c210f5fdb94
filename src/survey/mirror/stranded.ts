// Finds the stranded records after an unplanned failover. In this file, the "source" is the primary and the "target" is
// the standby, as they were for that mirror. A `log` is a partition on the source, and its `copy` is on the target.
//
// For each partition:
// 1. Take the last records of the copy before the cut, and find them in the log (see anchors.ts). If that fails, start
//    from the offset that the mirror has stored, or from the start of the log. Start earlier if a record before that
//    offset is newer than every copy.
// 2. Compare the log from there on with the copy. The records that the copy lacks are stranded.
//
// When in doubt, a record counts as stranded.
import { walkBatches } from '../../model/batches/batch.ts'
import { isTopicMirrored, toSourceTopic, toTargetTopic } from '../../model/pair/mirror.ts'
import { PartitionMap } from '../../model/partitions.ts'
import { mapConcurrently } from '../../ports/async.ts'
import type { TopicPartition } from '../../ports/kafka.ts'
import { KIB } from '../../units.ts'
import { type LogAnchor, locateAnchor, readAnchor } from './anchors.ts'
import { describeExistingLogs, findMissingRecords } from './compare.ts'
import {
  clampOffset,
  describeMirrorLogs,
  findOffsetSince,
  listTopicPartitions,
  type MirrorLink,
  type MirrorLog,
  type MirrorOffset,
  type MirrorSide,
  readCommitted,
  requireMirrorLog,
  unreadableLogError,
} from './records.ts'

/** The records of a partition of the source that never reached the target. */
export interface StrandedRecords extends TopicPartition {
  /** The last stable offset of the source. */
  readonly end: bigint
  readonly count: number
  /** The ranges of these records: the committed ones from `from` on and before `to`. */
  readonly ranges: readonly { readonly from: bigint; readonly to: bigint }[]
  /**
   * False if `count` may be too high: some of the records may be on the target too, or kdr has counted offsets instead
   * of records. The count is never too low.
   */
  readonly exact: boolean
  /** True if the source has lost records: it ends before those that the mirror had copied from it. */
  readonly sourceLostRecords: boolean
}

/** Where the search for the stranded records of a log begins. */
interface SearchStart {
  readonly from: bigint
  /** The log has some of the last records of its copy. */
  readonly isMatched: boolean
  /** The log has records that are newer than every copy, at offsets that the mirror had copied. It has lost its end. */
  readonly hasReusedOffsets: boolean
}

/** `tail` is the end of the log's copy, and `copied` is the mirror's stored offset. */
const findSearchStart = async (
  { source }: MirrorLink,
  log: MirrorLog,
  copy: MirrorLog,
  tail: LogAnchor | null,
  copied: bigint | undefined,
  signal: AbortSignal,
): Promise<SearchStart> => {
  // A stored offset beyond the end of the log does not describe this log, and is ignored.
  const afterStoredOffset =
    copied === undefined || copied >= log.highWatermark ? log.start : clampOffset(copied + 1n, log)
  // If the copy has other timestamps, the search cannot begin at a time. It begins shortly before the stored offset.
  const options = copy.appendTime
    ? { ignoreTime: true, from: clampOffset(afterStoredOffset - 16n, log) }
    : { ignoreTime: false }

  // Search for the first of any equal records, because the mirror may have copied some twice. The comparison below
  // sorts out the rest.
  const anchor = tail && { ...tail, marks: tail.marks.map((mark) => ({ ...mark, nth: 1 })) }
  const match = anchor === null ? 'absent' : await locateAnchor(source, log, anchor, options, signal)

  // If the copy is compacted, newer records may have replaced the last copied ones, so that the match is too early.
  // Then the mirror's stored offset is the better start.
  const isMatched = typeof match !== 'string'
  const from = !isMatched || (copy.compacted && afterStoredOffset > match.offset) ? afterStoredOffset : match.offset
  // The last copies show how new the copied records are only if compaction has removed none.
  if (tail === null || copy.appendTime || copy.compacted || (isMatched && match.hasLast))
    return { from, isMatched, hasReusedOffsets: false }
  const firstNewer = await findOffsetSince(source, log, tail.latest + 1, signal)
  const hasReusedOffsets = firstNewer < afterStoredOffset
  return firstNewer < from ? { from: firstNewer, isMatched, hasReusedOffsets } : { from, isMatched, hasReusedOffsets }
}

/** Finds the stranded records of one log. `copied` is the mirror's stored offset. */
const findStrandedInLog = async (
  link: MirrorLink,
  log: MirrorLog,
  copy: MirrorLog,
  { from, isMatched }: SearchStart,
  copied: bigint | undefined,
  signal: AbortSignal,
): Promise<Pick<StrandedRecords, 'count' | 'ranges' | 'exact'>> => {
  const { source, target } = link
  // If nothing matches and retention has trimmed the copy, records that seem stranded may have been copied and deleted.
  const mayHaveExpired = !isMatched && copy.start > 0n
  let [count, earliest] = [0, Number.POSITIVE_INFINITY]
  for await (const records of readCommitted(source, log, from, log.end, signal))
    for (const { timestamp } of records) [count, earliest] = [count + 1, Math.min(earliest, Number(timestamp))]

  if (count === 0) return { count, ranges: [], exact: true }
  // Count all these records as stranded if the copy has other timestamps and cannot be compared, or if it is empty. An
  // empty copy may be a topic that does not exist, so it is not read.
  if (copy.appendTime || copy.end === 0n)
    return { count, ranges: [{ from, to: log.end }], exact: copy.end === 0n && (copied ?? -1n) < 0n }

  // Read both logs from the same timestamp on. Otherwise the copy of an equal record before `from` could be taken for
  // the copy of a later one.
  const missing = await findMissingRecords(
    link,
    { ...log, start: await findOffsetSince(source, log, earliest, signal) },
    { ...copy, start: await findOffsetSince(target, copy, earliest, signal) },
    { ignoreTime: false },
    signal,
  )

  // Join the missing records into ranges. Neighbours are found by `index`, because offsets can have gaps.
  const records = missing.records.filter(({ offset }) => offset >= from)
  const ranges: { readonly from: bigint; to: bigint }[] = []
  for (const [at, { offset, index }] of records.entries()) {
    const last = ranges.at(-1)
    if (last !== undefined && records[at - 1]?.index === index - 1) last.to = offset + 1n
    else ranges.push({ from: offset, to: offset + 1n })
  }

  // If the comparison stopped because too many records were missing, every offset from there on counts as stranded.
  const uncomparedFrom = missing.stoppedAt === null || missing.stoppedAt > from ? missing.stoppedAt : from
  if (uncomparedFrom === null) return { count: records.length, ranges, exact: missing.isSure && !mayHaveExpired }
  return {
    count: records.length + Number(log.end - uncomparedFrom),
    ranges: [...ranges, { from: uncomparedFrom, to: log.end }],
    exact: false,
  }
}

/**
 * Whether the copied records have their original timestamps. The topic's current setting does not tell, because a
 * failover may set LogAppendTime after the cut. So this looks at the last batch before the cut.
 */
const hasKeptTimestamps = async (side: MirrorSide, copy: MirrorLog, signal: AbortSignal): Promise<boolean> => {
  if (copy.end === copy.start) return false
  const fetched = await side.backup.fetchRaw(copy, copy.end - 1n, { maxBytes: KIB, rack: null }, signal)
  const [batch] = walkBatches(fetched.batches)
  fetched.release()
  return batch?.logAppendTime === false
}

interface StrandedQuery {
  /** The ends of the target when the mirror was stopped. */
  readonly cut: readonly MirrorOffset[]
  /** The result of `readSourceOffsets` at that time. These offsets only shorten the search. */
  readonly sourceOffsets: readonly MirrorOffset[]
}

/**
 * Finds the stranded records of each partition that is in the cut, or that the mirror should have copied. Throws if a
 * partition cannot be read. It also throws for an open transaction, which may yet commit and hides the records after
 * it.
 */
export const findStranded = async (
  link: MirrorLink,
  { cut, sourceOffsets }: StrandedQuery,
  signal: AbortSignal,
): Promise<readonly StrandedRecords[]> => {
  const { source, target, route, settings } = link
  const inCut = new Set(cut.map(({ topic }) => toSourceTopic(route, topic)))
  const { topics } = await source.backup.topics(null, signal)
  const partitions = listTopicPartitions(
    topics.filter(({ name }) => inCut.has(name) || isTopicMirrored(route, settings, name)),
  )
  const [logs, copies] = await Promise.all([
    describeMirrorLogs(source, partitions, signal),
    describeExistingLogs(target, cut, signal),
  ])
  const [cutEnds, copiedUpTo] = [cut, sourceOffsets].map(
    (rows) => new PartitionMap(rows.map((row) => [row, row.offset])),
  )
  const rows = await mapConcurrently(partitions, 4, async (at) => {
    const log = requireMirrorLog(logs, at)
    if (log.end < log.highWatermark) throw unreadableLogError(at, 'a transaction is still open')
    const copyPartition = { topic: toTargetTopic(route, at.topic), partition: at.partition }
    const [cutEnd, copied] = [cutEnds?.get(copyPartition), copiedUpTo?.get(at)]

    // The target has no such partition if the mirror had not created it yet, or if it was deleted since.
    const isAbsent = copies.get(copyPartition) === undefined
    const fullCopy = isAbsent
      ? { ...log, ...copyPartition, start: 0n, end: 0n }
      : requireMirrorLog(copies, copyPartition)
    const copyUpToCut = { ...fullCopy, end: clampOffset(cutEnd ?? 0n, fullCopy) }
    const copy = {
      ...copyUpToCut,
      appendTime: fullCopy.appendTime && !(await hasKeptTimestamps(target, copyUpToCut, signal)),
    }
    const tail = await readAnchor(target, copy, copy.end, { thorough: true }, signal)
    const stored = cutEnd === undefined ? undefined : copied
    const start = await findSearchStart(link, log, copy, tail, stored, signal)
    const found = await findStrandedInLog(link, log, copy, start, stored, signal)

    const hasExpired = log.start > 0n && log.start === log.end
    // The source has lost records if it has given their offsets to others, if the mirror had copied beyond its present
    // end, or if it has no record as new as the copy's last ones. The last test needs the original timestamps, and a
    // log that retention has not emptied.
    const sourceLostRecords =
      (start.hasReusedOffsets && found.count > 0) ||
      (copied ?? -1n) >= log.highWatermark ||
      (tail !== null &&
        !copy.appendTime &&
        !hasExpired &&
        (await findOffsetSince(source, log, tail.latest, signal)) >= log.end)
    return { ...at, end: log.end, ...found, sourceLostRecords }
  })

  // Add the partitions of the cut that the source does not have. It has lost one if the mirror had copied from it.
  const absentOnSource = cut.flatMap(({ topic, partition }) => {
    const at = { topic: toSourceTopic(route, topic) ?? '', partition }
    if (at.topic === '' || logs.get(at) !== undefined) return []
    return { ...at, end: 0n, count: 0, ranges: [], exact: true, sourceLostRecords: copiedUpTo?.get(at) !== undefined }
  })
  return [...rows, ...absentOnSource]
}
