// Finds the position in a mirrored log that corresponds to a position in the original, or the reverse. Such a position
// is called a "place" here. Offsets differ between the two logs, because of transaction markers, compaction and records
// that the mirror has copied twice. So kdr uses the records themselves:
//
// 1. `readAnchor` takes an "anchor": the timestamps and hashes ("marks") of the last records before the place.
// 2. `locateAnchor` looks up the marks' time in the other log, and reads on until it finds records equal to them.
// 3. The place is right after the last match.
//
// This skips no record, because the mirror keeps the order: every record after the place has a copy after the first
// copy of the marks. The one danger is that compaction or retention has removed that first copy, and the search matches
// a later, equal record. Where that is possible, kdr decides by timestamps, and errs towards an earlier place.
//
// A "replayed" record is one that kdr itself has written to the other cluster during a failback.

import { pushToGroup } from '../../collections.ts'
import type { DecodedRecord } from '../../model/batches/records.ts'
import { type Instant, minutes } from '../../units.ts'
import {
  clampOffset,
  findOffsetSince,
  hashKeyAndValue,
  isReplayedRecord,
  type MirrorLog,
  type MirrorSide,
  readCommitted,
  readRecordsBefore,
} from './records.ts'

/** Identifies one record before the place. */
interface RecordMark {
  /** How many offsets the record is before the place. */
  readonly back: number
  readonly timestamp: Instant
  readonly hash: string
  /** The log has at least this many records with this timestamp and hash, up to and including this one. */
  readonly nth: number
}

/** A place in a log, described by the records before it. */
export interface LogAnchor {
  readonly offset: bigint
  /** The last records before the offset, in their order. There is at least one. */
  readonly marks: readonly RecordMark[]
  /** The latest timestamp of the records that kdr has read before the offset. */
  readonly latest: Instant
}

const MARKS_PER_ANCHOR = 8
/** How many records before the place kdr reads at most, to count those that are equal to a mark. */
const LOOKBACK_RECORDS = { quick: 2048, thorough: 100_000 }

/** Rounds a time down, so that more searches can share a request. */
const toWholeSecond = (time: Instant): Instant => Math.floor(time / 1000) * 1000

const toFingerprint = ({ timestamp, hash }: Pick<RecordMark, 'timestamp' | 'hash'>): string => `${timestamp} ${hash}`

interface AnchorOptions {
  /** Reads back further, so that `nth` counts all equal records even if the marks differ from each other. */
  readonly thorough?: boolean
  /** Includes the records that kdr has replayed in a failback. */
  readonly withReplayed?: boolean
}

/** Reads the anchor for an offset. Returns null if the log has no record before it. */
export const readAnchor = async (
  side: MirrorSide,
  log: MirrorLog,
  offset: bigint,
  { thorough = false, withReplayed = false }: AnchorOptions,
  signal: AbortSignal,
): Promise<LogAnchor | null> => {
  const select = (records: readonly DecodedRecord[]) =>
    withReplayed ? records : records.filter((record) => !isReplayedRecord(record))
  // Reading back has to find the records that equal a mark, and these have the mark's timestamp. A quick anchor stops
  // at an older record, or at once if the marks all differ. A thorough one goes back to the first record of that time.
  const isEnough = async (read: readonly DecodedRecord[]): Promise<boolean> => {
    const selected = select(read)
    if (selected.length >= LOOKBACK_RECORDS[thorough ? 'thorough' : 'quick']) return true
    const [first] = read
    const last = selected.slice(-MARKS_PER_ANCHOR)
    if (first === undefined || last.length < MARKS_PER_ANCHOR) return false
    const earliest = Math.min(...last.map(({ timestamp }) => Number(timestamp)))
    if (!thorough) return first.timestamp < earliest || new Set(last.map(hashKeyAndValue)).size === last.length
    return first.timestamp < earliest && first.offset <= (await findOffsetSince(side, log, earliest, signal))
  }

  const records = select(await readRecordsBefore(side, log, offset, isEnough, signal))
  const firstMarked = records.length - MARKS_PER_ANCHOR
  const markTimes = new Set(records.slice(-MARKS_PER_ANCHOR).map(({ timestamp }) => timestamp))
  const counts = new Map<string, number>()
  const marks: RecordMark[] = []
  let latest = Number.NEGATIVE_INFINITY

  for (const [index, record] of records.entries()) {
    latest = Math.max(latest, Number(record.timestamp))
    if (!markTimes.has(record.timestamp)) continue
    const mark = { timestamp: Number(record.timestamp), hash: hashKeyAndValue(record) }
    const nth = (counts.get(toFingerprint(mark)) ?? 0) + 1
    counts.set(toFingerprint(mark), nth)
    if (index >= firstMarked) marks.push({ back: Number(offset - record.offset), ...mark, nth })
  }
  return marks.length === 0 ? null : { offset, marks, latest }
}

const REPEAT_LOOKBACK_RECORDS = 10_000

/** Whether the same sequence of keys and values as in the marks also occurs earlier in the log, shortly before them. */
export const isAnchorRepeated = async (
  side: MirrorSide,
  log: MirrorLog,
  { offset, marks }: LogAnchor,
  { withReplayed = false }: Pick<AnchorOptions, 'withReplayed'>,
  signal: AbortSignal,
): Promise<boolean> => {
  const hashes: string[] = []
  const from = clampOffset(offset - BigInt((marks[0]?.back ?? 0) + REPEAT_LOOKBACK_RECORDS), log)
  for await (const records of readCommitted(side, log, from, offset, signal))
    for (const record of records) if (withReplayed || !isReplayedRecord(record)) hashes.push(hashKeyAndValue(record))
  return hashes.slice(0, -marks.length).some((_, start) => marks.every(({ hash }, at) => hashes[start + at] === hash))
}

interface AnchorMatch {
  /** Where to go on reading. Every record from the anchor's place on has a copy at this offset or later. */
  readonly offset: bigint
  /** About how many records from before the place a consumer reads again if it starts at `offset`. */
  readonly early: number
  /** Whether the log has the very last record before the place, and as many equal records as the anchor has counted. */
  readonly hasLast: boolean
}

/**
 * The result of a search. `absent` means that kdr has read to the end of the log without a match. `unsure` means that
 * it has given up, or does not trust what it has found.
 */
export type AnchorSearch = AnchorMatch | 'absent' | 'unsure'

/** The clocks of two clusters may differ by this much, and timestamps may be out of order by this much. */
export const CLOCK_SLACK_MS = minutes(1)
/** A search ends after so many offsets, or after so many records in a row that are much later than the marks. */
const MAX_SEARCHED_OFFSETS = 5_000_000n
const MAX_LATER_RECORDS = 1000

interface ScannedRecord {
  readonly offset: bigint
  readonly timestamp: Instant
  /** The record's number among those that were read. */
  readonly index: number
}

/**
 * Reads a log from `from` on. Returns the records that equal each mark (`copies`), and the records whose timestamp is
 * higher than that of every record before them (`peaks`). `isComplete` is false if the search has given up early.
 */
const scanForMarks = async (
  side: MirrorSide,
  log: MirrorLog,
  from: bigint,
  { marks, latest }: LogAnchor,
  { ignoreTime, withReplayed }: { readonly ignoreTime: boolean; readonly withReplayed: boolean },
  signal: AbortSignal,
) => {
  const toKey = (mark: Pick<RecordMark, 'timestamp' | 'hash'>) => (ignoreTime ? mark.hash : toFingerprint(mark))
  const times = new Set(marks.map(({ timestamp }) => timestamp))
  const keys = new Set(marks.map(toKey))
  const lastMark = marks.at(-1) as RecordMark
  const equalRecords = new Map<string, ScannedRecord[]>()
  const peaks: ScannedRecord[] = []
  const finish = (isComplete: boolean) => ({
    peaks,
    isComplete,
    copies: marks.map((mark) => equalRecords.get(toKey(mark))),
  })
  const to = clampOffset(from + MAX_SEARCHED_OFFSETS, log)
  let [index, laterInARow] = [0, 0]

  for await (const records of readCommitted(side, log, from, to, signal, ignoreTime ? undefined : Math.min(...times)))
    for (const record of records) {
      if (!withReplayed && isReplayedRecord(record)) continue
      const scanned = { offset: record.offset, timestamp: Number(record.timestamp), index: index++ }
      if (scanned.timestamp > (peaks.at(-1)?.timestamp ?? Number.NEGATIVE_INFINITY)) peaks.push(scanned)
      laterInARow = !ignoreTime && scanned.timestamp > latest + CLOCK_SLACK_MS ? laterInARow + 1 : 0
      if (laterInARow > MAX_LATER_RECORDS) return finish(false)
      if (!ignoreTime && !times.has(scanned.timestamp)) continue
      const key = toKey({ timestamp: scanned.timestamp, hash: hashKeyAndValue(record) })
      if (keys.has(key)) pushToGroup(equalRecords, key, scanned)
      if (key === toKey(lastMark) && equalRecords.get(key)?.length === lastMark.nth) return finish(true)
    }
  return finish(to === log.end)
}

interface LocateOptions {
  /**
   * Compares without timestamps, because the two logs have different ones. By default this is set for LogAppendTime.
   */
  readonly ignoreTime?: boolean
  /** The place is known to be here or later. */
  readonly from?: bigint
  readonly withReplayed?: boolean
}

/**
 * Finds the anchor's place in this log. If the log from which the anchor was taken is compacted, the caller must pass
 * `log` with `compacted` set too.
 */
export const locateAnchor = async (
  side: MirrorSide,
  log: MirrorLog,
  anchor: LogAnchor,
  options: LocateOptions,
  signal: AbortSignal,
): Promise<AnchorSearch> => {
  const { marks } = anchor
  const earliest = Math.min(...marks.map(({ timestamp }) => timestamp))
  // A record without a timestamp gets a new one from the mirror's producer, so its timestamp cannot be compared.
  const { ignoreTime = log.appendTime || earliest < 0, withReplayed = false } = options
  const from =
    options.from ??
    (await findOffsetSince(side, log, toWholeSecond(earliest) - (ignoreTime ? CLOCK_SLACK_MS : 0), signal))
  const scan = await scanForMarks(side, log, from, anchor, { ignoreTime, withReplayed }, signal)

  // Match each mark with its `nth` copy, or with its last copy if the log has fewer.
  const matches = marks.flatMap((mark, at) => {
    const copy = scan.copies[at]?.slice(0, mark.nth).at(-1)
    return copy === undefined ? [] : [{ ...copy, mark, isCounted: (scan.copies[at]?.length ?? 0) >= mark.nth }]
  })
  const [firstMatch] = matches
  if (firstMatch === undefined) return scan.isComplete ? 'absent' : 'unsure'

  const lastMatch = matches.reduce((a, b) => (b.offset >= a.offset ? b : a))
  // The match is unambiguous if all marks were found in a row, each of them is unique, and they are a full anchor or
  // the first records of the log.
  const isUnambiguous =
    matches.length === marks.length &&
    matches.every(({ index, mark }, at) => mark.nth === 1 && index === firstMatch.index + at) &&
    (marks.length === MARKS_PER_ANCHOR || firstMatch.offset === 0n)
  const mayLackFirstCopy = log.compacted || (log.start > 0n && from <= log.start)
  if (ignoreTime && (mayLackFirstCopy || (!isUnambiguous && from > 0n))) return 'unsure'

  // If the first copy may be gone, the match may be a later, equal record. Then go back to the first record whose
  // timestamp shows that it may come after the place.
  const mayFollowPlace = ({ timestamp }: ScannedRecord) =>
    timestamp > anchor.latest || (!isUnambiguous && timestamp >= lastMatch.timestamp)
  const safeOffset = mayLackFirstCopy ? scan.peaks.find(mayFollowPlace)?.offset : undefined
  const offset = safeOffset !== undefined && safeOffset <= lastMatch.offset ? safeOffset : lastMatch.offset + 1n

  const hasLast = matches.at(-1)?.mark === marks.at(-1) && matches.at(-1)?.isCounted === true
  const unmatched = lastMatch.mark === marks.at(-1) ? 0 : lastMatch.mark.back - 1
  return { offset, early: unmatched + Number(lastMatch.offset + 1n - offset), hasLast }
}
