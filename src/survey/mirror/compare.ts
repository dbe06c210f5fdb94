// Compares the records of a cluster with those of its mirror, by timestamp, key and value. `findUndrained` checks
// whether the mirror has copied the last record of each partition. `findMissingRecords` finds the records that it has
// not copied.
//
// The `log` is a partition on the source, and the `copy` is the same partition on the target. An "anchor" is the
// timestamps and hashes of the last records before an offset (see anchors.ts). A "replayed" record is one that the
// mirror had missed before a failover, and that kdr has written to the other cluster since.
import { compact, pushToGroup } from '../../collections.ts'
import { onKdrError } from '../../errors.ts'
import type { DecodedRecord } from '../../model/batches/records.ts'
import { valueOrSafeChoice } from '../../model/known.ts'
import { toTargetTopic } from '../../model/pair/mirror.ts'
import { PartitionMap } from '../../model/partitions.ts'
import { mapConcurrently } from '../../ports/async.ts'
import type { TopicPartition } from '../../ports/kafka.ts'
import type { Instant } from '../../units.ts'
import { CLOCK_SLACK_MS, isAnchorRepeated, type LogAnchor, locateAnchor, readAnchor } from './anchors.ts'
import { readSourceOffsets } from './mirror-topics.ts'
import {
  clampOffset,
  describeMirrorLogs,
  findOffsetSince,
  isReplayedRecord,
  listTopicPartitions,
  MIRROR_READ_CONCURRENCY,
  type MirrorLink,
  type MirrorLog,
  type MirrorOffset,
  type MirrorSide,
  readCommitted,
  requireMirrorLog,
  toRecordFingerprint,
  unreadableLogError,
} from './records.ts'
import { shareReads } from './shared-reads.ts'

/** Returns the offsets and settings of these partitions, skipping any that the cluster does not have. */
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

/**
 * Returns whether the copy has the last record of the log. If the copy ends with equal keys and values but timestamps
 * cannot be compared, the answer is uncertain. Then this returns the anchor of those records, for further checks.
 */
const compareLastRecords = async (
  { source, target }: Pick<MirrorLink, 'source' | 'target'>,
  log: MirrorLog,
  readCopy: () => MirrorLog,
  withReplayed: boolean,
  signal: AbortSignal,
): Promise<boolean | LogAnchor> => {
  const anchor = await readAnchor(source, log, log.end, { thorough: true, withReplayed }, signal)
  if (anchor === null) return true
  const copy = readCopy()
  if (!copy.appendTime && anchor.marks.every(({ timestamp }) => timestamp >= 0)) {
    // Include replayed records: after a failback, they are the only copies of the records that the mirror had missed.
    const match = await locateAnchor(target, copy, anchor, { withReplayed: true }, signal)
    return typeof match !== 'string' && match.hasLast
  }
  // Without timestamps, an equal record may be an earlier one. So the copy must end with the same records.
  const tail = await readAnchor(target, copy, copy.end, { withReplayed }, signal)
  return anchor.marks.every(({ hash }, at, { length }) => tail?.marks.at(at - length)?.hash === hash) && anchor
}

/** Whether the copy has the last committed record of the log, or an equal one. An empty log has nothing to copy. */
export const hasLastRecord = async (...query: Parameters<typeof compareLastRecords>): Promise<boolean> =>
  (await compareLastRecords(...query)) !== false

interface DrainOptions {
  readonly topics: readonly string[]
  /** The mirror leaves out the records that kdr has replayed. */
  readonly ignoreReplayed?: boolean
  /** Logs whose records before these offsets are not meant to be copied. */
  readonly leftOut?: readonly MirrorOffset[]
}

/**
 * Lists the partitions of the source whose last committed record is not known to be on the target, each with the
 * reason.
 */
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
  const leftOutEnds = new PartitionMap(leftOut.map((row) => [row, row.offset]))
  let mirrorOffsets: Promise<PartitionMap<bigint>> | undefined

  /**
   * Returns why the partition is not fully copied, or null if it is, for a copy that ends with equal records. These may
   * be earlier records with the same content, so the offsets that the mirror has stored decide.
   */
  const explainEqualEnd = async (log: MirrorLog, anchor: LogAnchor): Promise<string | null> => {
    mirrorOffsets ??= readSourceOffsets(target, route, signal).then(
      (rows) => new PartitionMap(valueOrSafeChoice(rows, []).map((row) => [row, row.offset])),
    )
    const copied = (await mirrorOffsets).get(log)
    const last = anchor.offset - BigInt(anchor.marks.at(-1)?.back ?? 1)
    // A stored offset beyond the end of the log belongs to an earlier topic with this name, and is ignored.
    if (copied !== undefined && copied < log.highWatermark)
      return copied >= last ? null : `the mirror has confirmed offset ${copied}, but the last record is at ${last}`
    return (await isAnchorRepeated(shared.source, log, anchor, { withReplayed: !ignoreReplayed }, signal))
      ? 'its records repeat, and kdr finds no offset of the mirror that shows how many are copied'
      : null
  }

  const explain = async (at: TopicPartition): Promise<string | null> => {
    const log = requireMirrorLog(logs, at)
    if (log.end < log.highWatermark) return 'a transaction is open'
    // The log has no record after those that are left out. An empty copy is the exception: it gets the whole log.
    if (log.end === leftOutEnds.get(at) && requireMirrorLog(copies, toCopy(at)).end > 0n) return null
    const readCopy = () => requireMirrorLog(copies, toCopy(at))
    const verdict = await compareLastRecords(shared, log, readCopy, !ignoreReplayed, signal)
    if (typeof verdict !== 'boolean') return explainEqualEnd(log, verdict)
    return verdict ? null : 'its last record is not on the other cluster'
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
  /** The record's number among those that were read. */
  readonly index: number
  readonly timestamp: Instant
  readonly fingerprint: string
  /** The key if the log is compacted, and otherwise null. */
  readonly key: string | null
  readonly isTombstone: boolean
  readonly isReplayed: boolean
}

/** The most records of each log that kdr keeps in memory while it waits for their copies. */
const MAX_UNMATCHED = 300_000

/** Pairs each record of a log with an equal one of its copy, in whichever order they are read. */
class RecordMatcher {
  /** The records of the log that have no partner in the copy so far. */
  readonly missing = new Set<UnmatchedRecord>()
  /** How many records of the copy have each fingerprint, without a partner. */
  readonly surplus = new Map<string, number>()
  read = 0
  lastMatched = -1n
  /** True once `surplus` has been cut down to save memory, so that a `missing` record may have had a partner. */
  hasForgotten = false
  readonly #byFingerprint = new Map<string, UnmatchedRecord[]>()
  readonly #byKey = new Map<string, UnmatchedRecord[]>()
  readonly #options: { readonly ignoreTime: boolean; readonly compacted: boolean }

  constructor(options: { readonly ignoreTime: boolean; readonly compacted: boolean }) {
    this.#options = options
  }

  #remove(record: UnmatchedRecord): void {
    const same = this.#byFingerprint.get(record.fingerprint) ?? []
    if (this.missing.delete(record)) same.splice(same.indexOf(record), 1)
    if (same.length === 0) this.#byFingerprint.delete(record.fingerprint)
  }

  /** Marks a record as copied, with the earlier records of its key, which compaction may have removed from the copy. */
  #match(record: UnmatchedRecord): void {
    this.#remove(record)
    if (record.offset > this.lastMatched) this.lastMatched = record.offset
    if (record.key === null) return
    const same = this.#byKey.get(record.key) ?? []
    while (same[0] !== undefined && same[0].offset <= record.offset) this.#remove(same.shift() as UnmatchedRecord)
    if (same.length === 0) this.#byKey.delete(record.key)
  }

  addOriginal(original: DecodedRecord): void {
    const fingerprint = toRecordFingerprint(original, this.#options.ignoreTime)
    const record = {
      offset: original.offset,
      index: this.read++,
      timestamp: Number(original.timestamp),
      fingerprint,
      key: this.#options.compacted ? (original.key?.toString('latin1') ?? null) : null,
      isTombstone: original.value === null,
      isReplayed: isReplayedRecord(original),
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
    const fingerprint = toRecordFingerprint(copy, this.#options.ignoreTime)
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
  /** The missing records, in their order. */
  readonly records: readonly UnmatchedRecord[]
  /** The offset at which kdr stopped because too many records were missing, or null if it has read all. */
  readonly stoppedAt: bigint | null
  /** False if some of the records may be in the copy after all. */
  readonly isSure: boolean
  /** The last offset of the log whose record the copy has, or -1 if there is none. */
  readonly lastMatched: bigint
}

/**
 * Finds the committed records of `log` that `copy` lacks. It reads both from `start` to `end`, always advancing the one
 * that is behind in time, so that few records wait in memory for their partner.
 */
export const findMissingRecords = async (
  { source, target }: Pick<MirrorLink, 'source' | 'target'>,
  log: MirrorLog,
  copy: MirrorLog,
  { ignoreTime, onRead }: { readonly ignoreTime: boolean; readonly onRead?: (records: number) => void },
  signal: AbortSignal,
): Promise<MissingRecords> => {
  const compacted = [log, copy].some((each) => each.compacted && each.hasSettings)
  const matcher = new RecordMatcher({ ignoreTime, compacted })
  const open = (side: MirrorSide, range: MirrorLog) => ({
    lists: readCommitted(side, range, range.start, range.end, signal),
    time: 0,
    next: range.start,
    isDone: false,
  })

  const [originals, copies] = [open(source, log), open(target, copy)]
  const isWaiting = () => !copies.isDone && matcher.missing.size > 0
  while (matcher.missing.size <= MAX_UNMATCHED && (!originals.isDone || isWaiting())) {
    // `lead` is positive if the log is ahead of the copy: by time, or else by the number of unpaired records.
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

  // Compaction also removes a tombstone itself, with its key, at different times on the two clusters.
  const compactedTombstones = [...matcher.missing].filter(
    (each) => compacted && each.isTombstone && each.offset < matcher.lastMatched,
  )
  const deletedAt = new Map(compactedTombstones.map(({ key, offset }) => [key, offset]))
  const isCompactedAway = ({ key, offset }: UnmatchedRecord) => offset <= (deletedAt.get(key) ?? -1n)

  return {
    read: matcher.read,
    records: [...matcher.missing].filter((record) => !isCompactedAway(record)),
    stoppedAt: originals.isDone ? null : originals.next,
    lastMatched: matcher.lastMatched,
    isSure: !matcher.hasForgotten && !isWaiting(),
  }
}

/**
 * Returns those of the records that the log `original` does not have at all, even in an aborted transaction. A mirror
 * may copy a record twice, and may copy aborted records, so a record without a partner may still be a copy.
 */
const dropSecondCopies = async (
  side: MirrorSide,
  original: MirrorLog,
  records: readonly UnmatchedRecord[],
  ignoreTime: boolean,
  signal: AbortSignal,
) => {
  const absent = new Set(records.map(({ fingerprint }) => fingerprint))
  // Hide the list of aborted transactions, so that `readCommitted` returns their records too.
  const fetchRaw: typeof side.backup.fetchRaw = async (...args) => ({
    ...(await side.backup.fetchRaw(...args)),
    aborted: [],
  })
  const sideWithAborted = { ...side, backup: { ...side.backup, fetchRaw } }
  if (absent.size > 0)
    for await (const list of readCommitted(sideWithAborted, original, original.start, original.end, signal))
      for (const record of list) absent.delete(toRecordFingerprint(record, ignoreTime))
  return records.filter(({ fingerprint }) => absent.has(fingerprint))
}

interface UncopiedQuery {
  readonly from: bigint
  /** The records before this offset may have come from the other cluster. */
  readonly mirroredBefore: bigint
  /** Ranges of offsets that are not meant to be copied. */
  readonly leftOut: readonly { readonly from: bigint; readonly to: bigint }[]
  readonly onRead: () => void
}

/**
 * Counts the committed records at or after the offset `from` that the copy lacks. In the result, `to` is the offset of
 * the first such record, or else the end of the log. `isGap` means that the copy has later records, and `isAmbiguous`
 * that kdr had to compare without timestamps.
 */
export const findUncopied = async (
  link: Pick<MirrorLink, 'source' | 'target'>,
  log: MirrorLog,
  fullCopy: MirrorLog,
  { from, mirroredBefore, leftOut, onRead }: UncopiedQuery,
  signal: AbortSignal,
) => {
  const head = await readCommitted(link.source, log, clampOffset(from, log), log.end, signal).next()
  const first = head.done ? undefined : head.value[0]
  if (first === undefined) return { to: log.end, missing: 0, isGap: false, isAmbiguous: false }

  const time = Number(first.timestamp)
  const cameFromOtherCluster = first.offset < mirroredBefore
  const ignoreTime = fullCopy.appendTime || time < 0 || (cameFromOtherCluster && log.appendTime)

  // Read both logs from the same timestamp on. Otherwise the copy of an equal record before `from` could be taken for
  // the copy of a later one.
  const since = await findOffsetSince(link.source, log, time, signal)
  const start = ignoreTime || first.offset - since > MAX_UNMATCHED / 2 ? first.offset : since
  // If the timestamps differ, start the copy a little earlier. If the record came from the other cluster, its original
  // can be of any age, so a slack of `time` makes the search start at the beginning.
  const slack = cameFromOtherCluster ? time : CLOCK_SLACK_MS
  const copy = {
    ...fullCopy,
    start: await findOffsetSince(link.target, fullCopy, time - (ignoreTime ? slack : 0), signal),
  }
  const found = await findMissingRecords(link, { ...log, start }, copy, { ignoreTime, onRead }, signal)

  const unpaired = found.records.filter(
    ({ offset, isReplayed }) =>
      offset >= from && !isReplayed && !leftOut.some((range) => range.from <= offset && offset < range.to),
  )
  // A record that came from the other cluster may be a second copy of one original there, and is then not missing.
  const fromOtherCluster = unpaired.filter(({ offset }) => offset < mirroredBefore)
  const uncopied = [
    ...(await dropSecondCopies(link.target, copy, fromOtherCluster, ignoreTime, signal)),
    ...unpaired.slice(fromOtherCluster.length),
  ]
  const to = uncopied[0]?.offset ?? found.stoppedAt ?? log.end
  const missing = uncopied.length + Number(log.end - (found.stoppedAt ?? log.end))
  return { to, missing, isGap: !ignoreTime && to < found.lastMatched, isAmbiguous: ignoreTime }
}

/**
 * Lists the offsets of the records in `log` that are not copies of records in `original`, which is on `link.target`.
 */
export const findForeignOffsets = async (
  link: Pick<MirrorLink, 'source' | 'target'>,
  log: MirrorLog,
  original: MirrorLog,
  signal: AbortSignal,
): Promise<readonly bigint[]> => {
  const { records, stoppedAt } = await findMissingRecords(link, log, original, { ignoreTime: log.appendTime }, signal)
  // Without timestamps, a second copy looks like any equal record.
  const foreign = log.appendTime ? records : await dropSecondCopies(link.target, original, records, false, signal)
  const offsets = foreign.map(({ offset }) => offset)
  if (offsets.length === 0 && stoppedAt !== null) throw unreadableLogError(log, 'too many records are there twice')
  return offsets
}
