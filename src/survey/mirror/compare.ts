// Compares the records of the two clusters of a pair by timestamp, key and value: whether the mirror has copied the
// last ones, and which ones it has not copied.
import { compact, pushToGroup } from '../../collections.ts'
import { onKdrError } from '../../errors.ts'
import type { DecodedRecord } from '../../model/batches/records.ts'
import { isTopicMirrored, toSourceTopic, toTargetTopic } from '../../model/pair/mirror.ts'
import { PartitionMap } from '../../model/partitions.ts'
import { mapConcurrently } from '../../ports/async.ts'
import type { TopicPartition } from '../../ports/kafka.ts'
import type { Instant } from '../../units.ts'
import { type LogAnchor, locateAnchor, readAnchor } from './anchors.ts'
import {
  clampOffset,
  describeMirrorLogs,
  findOffsetSince,
  hashKeyAndValue,
  listTopicPartitions,
  MIRROR_READ_CONCURRENCY,
  type MirrorLink,
  type MirrorLog,
  type MirrorOffset,
  type MirrorSide,
  readCommitted,
  requireMirrorLog,
  unreadableLogError,
} from './records.ts'
import { shareReads } from './shared-reads.ts'

/** Those of these partitions that the cluster has. */
export const describeExistingLogs = async (
  side: MirrorSide,
  partitions: readonly TopicPartition[],
  signal: AbortSignal,
) => {
  const { topics } = await side.backup.topics(null, signal)
  const counts = new Map(topics.map((topic) => [topic.name, topic.partitions.length]))
  const existing = partitions.filter(({ topic, partition }) => partition < (counts.get(topic) ?? 0))
  return describeMirrorLogs(side, existing, signal)
}

/** Whether the copy has the last committed record of the log. An empty log has nothing to copy. */
export const hasLastRecord = async (
  { source, target }: Pick<MirrorLink, 'source' | 'target'>,
  log: MirrorLog,
  readCopy: () => MirrorLog,
  withReplayed: boolean,
  signal: AbortSignal,
): Promise<boolean> => {
  const anchor = await readAnchor(source, log, log.end, { thorough: true, withReplayed }, signal)
  if (anchor === null) return true
  const copy = readCopy()
  if (!copy.appendTime && anchor.marks.every(({ timestamp }) => timestamp >= 0)) {
    // After a failback, the copy of a stranded record is a replayed one.
    const match = await locateAnchor(target, copy, anchor, { withReplayed: true }, signal)
    return typeof match !== 'string' && match.hasLast
  }
  // Without timestamps, an equal record may be an earlier one. So the copy must end with the same records.
  const tail = await readAnchor(target, copy, copy.end, { withReplayed }, signal)
  return anchor.marks.every(({ hash }, at, { length }) => tail?.marks.at(at - length)?.hash === hash)
}

interface DrainOptions {
  readonly topics: readonly string[]
  /** The mirror leaves out the records that kdr has replayed. */
  readonly ignoreReplayed?: boolean
  /** Logs whose records before these offsets are not meant to be copied. */
  readonly leftOut?: readonly MirrorOffset[]
}

/** The partitions of the source whose last committed record is not known to be on the target. */
export const findUndrained = async (
  { source, target, route }: MirrorLink,
  { topics: names, ignoreReplayed = false, leftOut = [] }: DrainOptions,
  signal: AbortSignal,
): Promise<readonly (TopicPartition & { readonly why: string })[]> => {
  const { topics, missing } = await source.backup.topics(names, signal)
  const partitions = listTopicPartitions(topics)
  const toCopy = ({ topic, partition }: TopicPartition) => ({ topic: toTargetTopic(route, topic), partition })
  const logs = await describeMirrorLogs(source, partitions, signal)
  const copies = await describeExistingLogs(target, partitions.map(toCopy), signal)
  const shared = { source: shareReads(source), target: shareReads(target) }
  const bounds = new PartitionMap(leftOut.map((row) => [row, row.offset]))
  const explain = async (at: TopicPartition): Promise<string | null> => {
    const log = requireMirrorLog(logs, at)
    if (log.end < log.highWatermark) return 'a transaction is open'
    if (log.end === bounds.get(at) && requireMirrorLog(copies, toCopy(at)).end > 0n) return null
    const readCopy = () => requireMirrorLog(copies, toCopy(at))
    const isCopied = await hasLastRecord(shared, log, readCopy, !ignoreReplayed, signal)
    return isCopied ? null : 'its last record is not on the other cluster'
  }
  const behind = await mapConcurrently(partitions, MIRROR_READ_CONCURRENCY, async (at) => {
    const why = await explain(at).catch(onKdrError(signal, ({ message }) => message))
    return why === null ? null : { ...at, why }
  })
  const unlisted = missing.map(({ topic, error }) => ({ topic, partition: 0, why: error }))
  return [...compact(behind), ...unlisted]
}

interface UnmatchedRecord {
  readonly offset: bigint
  /** Its number among the records that were read. */
  readonly index: number
  readonly timestamp: Instant
  readonly fingerprint: string
  /** Only in a compacted log. */
  readonly key: string | null
  readonly isTombstone: boolean
}

/** The most records of each log that kdr keeps in memory while it waits for their copies. */
const MAX_UNMATCHED = 300_000

/** Pairs each record of a log with an equal one of its copy, in whichever order they are read. */
class RecordMatcher {
  readonly missing = new Set<UnmatchedRecord>()
  /** How many records of the copy have each fingerprint, without a partner. */
  readonly surplus = new Map<string, number>()
  read = 0
  lastMatched = -1n
  hasForgotten = false
  readonly #byFingerprint = new Map<string, UnmatchedRecord[]>()
  readonly #byKey = new Map<string, UnmatchedRecord[]>()
  readonly #options: { readonly ignoreTime: boolean; readonly compacted: boolean }

  constructor(options: { readonly ignoreTime: boolean; readonly compacted: boolean }) {
    this.#options = options
  }

  #toFingerprint(record: DecodedRecord): string {
    return this.#options.ignoreTime ? hashKeyAndValue(record) : `${record.timestamp} ${hashKeyAndValue(record)}`
  }

  #remove(record: UnmatchedRecord): void {
    const same = this.#byFingerprint.get(record.fingerprint) ?? []
    if (this.missing.delete(record)) same.splice(same.indexOf(record), 1)
    if (same.length === 0) this.#byFingerprint.delete(record.fingerprint)
  }

  /** Compaction may have removed the earlier records of the same key from the copy. */
  #match(record: UnmatchedRecord): void {
    this.#remove(record)
    if (record.offset > this.lastMatched) this.lastMatched = record.offset
    if (record.key === null) return
    const same = this.#byKey.get(record.key) ?? []
    while (same[0] !== undefined && same[0].offset <= record.offset) this.#remove(same.shift() as UnmatchedRecord)
    if (same.length === 0) this.#byKey.delete(record.key)
  }

  addOriginal(original: DecodedRecord): void {
    const fingerprint = this.#toFingerprint(original)
    const record = {
      offset: original.offset,
      index: this.read++,
      timestamp: Number(original.timestamp),
      fingerprint,
      key: this.#options.compacted ? (original.key?.toString('latin1') ?? null) : null,
      isTombstone: original.value === null,
    }
    const copies = this.surplus.get(fingerprint) ?? 0
    if (copies > 1) this.surplus.set(fingerprint, copies - 1)
    else this.surplus.delete(fingerprint)
    if (copies > 0) this.#match(record)
    else {
      this.missing.add(record)
      pushToGroup(this.#byFingerprint, fingerprint, record)
      if (record.key !== null) pushToGroup(this.#byKey, record.key, record)
    }
  }

  addCopy(copy: DecodedRecord): void {
    const fingerprint = this.#toFingerprint(copy)
    const original = this.#byFingerprint.get(fingerprint)?.[0]
    if (original !== undefined) this.#match(original)
    else this.surplus.set(fingerprint, (this.surplus.get(fingerprint) ?? 0) + 1)
    if (this.surplus.size <= MAX_UNMATCHED) return
    for (const oldest of [...this.surplus.keys()].slice(0, MAX_UNMATCHED / 2)) this.surplus.delete(oldest)
    this.hasForgotten = true
  }
}

export interface MissingRecords {
  /** How many records of the log kdr has read. */
  readonly read: number
  /** In their order. */
  readonly records: readonly UnmatchedRecord[]
  /** With too many missing records, kdr has stopped at this offset; null: it has read all. */
  readonly stoppedAt: bigint | null
  /** false: some of the records may be in the copy. */
  readonly isSure: boolean
}

/** The committed records of `log` that `copy` lacks. It reads both from `start` to `end`, side by side. */
export const findMissingRecords = async (
  { source, target }: Pick<MirrorLink, 'source' | 'target'>,
  log: MirrorLog,
  copy: MirrorLog,
  { ignoreTime, onRead }: { readonly ignoreTime: boolean; readonly onRead?: (records: number) => void },
  signal: AbortSignal,
): Promise<MissingRecords> => {
  const compacted = [log, copy].some((each) => each.compacted && each.hasSettings)
  const matcher = new RecordMatcher({ ignoreTime, compacted })
  const open = (side: MirrorSide, at: MirrorLog) => ({
    lists: readCommitted(side, at, at.start, at.end, signal),
    time: 0,
    next: at.start,
    isDone: false,
  })
  const [originals, copies] = [open(source, log), open(target, copy)]
  const isWaiting = () => !copies.isDone && matcher.missing.size > 0
  while (matcher.missing.size <= MAX_UNMATCHED && (!originals.isDone || isWaiting())) {
    const lead = (ignoreTime ? 0 : originals.time - copies.time) || matcher.missing.size - matcher.surplus.size
    const reader = originals.isDone || (isWaiting() && lead > 0) ? copies : originals
    const { value: records = [] } = (await reader.lists.next()) as { value?: DecodedRecord[] }
    const [first, last] = [records[0], records.at(-1)]
    reader.isDone = first === undefined || last === undefined
    reader.time = Math.min(Number(first?.timestamp), Number(last?.timestamp))
    reader.next = (last?.offset ?? 0n) + 1n
    for (const record of records)
      if (reader === copies) matcher.addCopy(record)
      else matcher.addOriginal(record)
    if (reader === originals) onRead?.(records.length)
  }
  // Compaction also removes a tombstone itself, at different times on the two clusters.
  const isCleaned = ({ isTombstone, offset }: UnmatchedRecord) =>
    compacted && isTombstone && offset < matcher.lastMatched
  return {
    read: matcher.read,
    records: [...matcher.missing].filter((record) => !isCleaned(record)),
    stoppedAt: originals.isDone ? null : originals.next,
    isSure: !matcher.hasForgotten && !isWaiting(),
  }
}

/** The offsets of the records of `log` that are no copies of records in `original`. The link leads from `log` to it. */
export const findForeignOffsets = async (
  link: Pick<MirrorLink, 'source' | 'target'>,
  log: MirrorLog,
  original: MirrorLog,
  signal: AbortSignal,
): Promise<readonly bigint[]> => {
  const { records, stoppedAt } = await findMissingRecords(link, log, original, { ignoreTime: log.appendTime }, signal)
  const foreign = new Set(records.map(({ fingerprint }) => fingerprint))
  // A mirror may copy a record twice. Without timestamps, a second copy looks like any equal record.
  if (foreign.size > 0 && !log.appendTime)
    for await (const list of readCommitted(link.target, original, original.start, original.end, signal))
      for (const record of list) foreign.delete(`${record.timestamp} ${hashKeyAndValue(record)}`)
  const offsets = records.filter(({ fingerprint }) => foreign.has(fingerprint)).map(({ offset }) => offset)
  if (offsets.length === 0 && stoppedAt !== null) throw unreadableLogError(log, 'too many records are there twice')
  return offsets
}

/** The records of a partition of the source that never reached the target. */
export interface StrandedRecords extends TopicPartition {
  /** The last stable offset of the source. */
  readonly end: bigint
  readonly count: number
  /** The committed records from `from` on and before `to`. */
  readonly ranges: readonly { readonly from: bigint; readonly to: bigint }[]
  /** false: some of them may be on the target too, or the count is that of offsets. None is left out. */
  readonly exact: boolean
  /** The source ends before the records that the mirror had copied from it. */
  readonly sourceLostRecords: boolean
}

const findStrandedInLog = async (
  link: MirrorLink,
  log: MirrorLog,
  copy: MirrorLog,
  tail: LogAnchor | null,
  copied: bigint | undefined,
  signal: AbortSignal,
): Promise<Pick<StrandedRecords, 'count' | 'ranges' | 'exact'>> => {
  const { source, target } = link
  const stored = copied === undefined || copied >= log.highWatermark ? log.start : clampOffset(copied + 1n, log)
  const options = copy.appendTime ? { ignoreTime: true, from: clampOffset(stored - 16n, log) } : { ignoreTime: false }
  // Equal records that were copied twice would count twice. The comparison below counts them.
  const anchor = tail && { ...tail, marks: tail.marks.map((mark) => ({ ...mark, nth: 1 })) }
  const match = anchor === null ? 'absent' : await locateAnchor(source, log, anchor, options, signal)
  // New records on the target may have compacted the last copied ones.
  const from = typeof match === 'string' || (copy.compacted && stored > match.offset) ? stored : match.offset
  const hasExpired = typeof match === 'string' && copy.start > 0n
  let [count, earliest] = [0, Number.POSITIVE_INFINITY]
  for await (const records of readCommitted(source, log, from, log.end, signal))
    for (const { timestamp } of records) [count, earliest] = [count + 1, Math.min(earliest, Number(timestamp))]
  if (count === 0) return { count, ranges: [], exact: true }
  // An empty copy may not exist at all.
  if (copy.appendTime || copy.end === 0n)
    return { count, ranges: [{ from, to: log.end }], exact: copy.end === 0n && (copied ?? -1n) < 0n }
  // Both from the same time on, so that equal records before `from` do not count for later ones.
  const missing = await findMissingRecords(
    link,
    { ...log, start: await findOffsetSince(source, log, earliest, signal) },
    { ...copy, start: await findOffsetSince(target, copy, earliest, signal) },
    { ignoreTime: false },
    signal,
  )
  const records = missing.records.filter(({ offset }) => offset >= from)
  const ranges: { readonly from: bigint; to: bigint }[] = []
  for (const [at, { offset, index }] of records.entries()) {
    const last = ranges.at(-1)
    if (last !== undefined && records[at - 1]?.index === index - 1) last.to = offset + 1n
    else ranges.push({ from: offset, to: offset + 1n })
  }
  const rest = missing.stoppedAt === null || missing.stoppedAt > from ? missing.stoppedAt : from
  if (rest === null) return { count: records.length, ranges, exact: missing.isSure && !hasExpired }
  return {
    count: records.length + Number(log.end - rest),
    ranges: [...ranges, { from: rest, to: log.end }],
    exact: false,
  }
}

interface StrandedQuery {
  /** The ends of the target when the mirror was stopped. */
  readonly cut: readonly MirrorOffset[]
  /** From `readSourceOffsets` at that time. They only shorten the search. */
  readonly sourceOffsets: readonly MirrorOffset[]
}

/**
 * A row for each partition of the source that is in the cut, or that the mirror should have copied. Throws
 * `partition-unreadable` (exit 7), also for an open transaction: it may yet commit, and it hides the records after it.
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
  const [ends, copiedUpTo] = [cut, sourceOffsets].map((rows) => new PartitionMap(rows.map((row) => [row, row.offset])))
  const rows = await mapConcurrently(partitions, 4, async (at) => {
    const log = requireMirrorLog(logs, at)
    if (log.end < log.highWatermark) throw unreadableLogError(at, 'a transaction is still open')
    const place = { topic: toTargetTopic(route, at.topic), partition: at.partition }
    const [end, copied] = [ends?.get(place), copiedUpTo?.get(at)]
    // The mirror had not created it yet, or it was deleted since.
    const isAbsent = copies.get(place) === undefined
    const whole = isAbsent ? { ...log, ...place, start: 0n, end: 0n } : requireMirrorLog(copies, place)
    const copy = { ...whole, end: clampOffset(end ?? 0n, whole) }
    const tail = await readAnchor(target, copy, copy.end, { thorough: true }, signal)
    const found = await findStrandedInLog(link, log, copy, tail, end === undefined ? undefined : copied, signal)
    const hasExpired = log.start > 0n && log.start === log.end
    const sourceLostRecords =
      (copied ?? -1n) >= log.highWatermark ||
      (tail !== null &&
        !copy.appendTime &&
        !hasExpired &&
        (await findOffsetSince(source, log, tail.latest, signal)) >= log.end)
    return { ...at, end: log.end, ...found, sourceLostRecords }
  })
  const gone = cut.flatMap(({ topic, partition }) => {
    const at = { topic: toSourceTopic(route, topic) ?? '', partition }
    if (at.topic === '' || logs.get(at) !== undefined) return []
    return { ...at, end: 0n, count: 0, ranges: [], exact: true, sourceLostRecords: copiedUpTo?.get(at) !== undefined }
  })
  return [...rows, ...gone]
}
