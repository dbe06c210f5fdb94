// Judges what happened to the earlier records of one partition. Offsets can be subtracted only within one log, and a recreated topic
// has another log. There the report of the restore counts, or else the timestamps of the records.
import { claim, examined } from '../../model/evidence.ts'
import { isRecreated } from '../../model/saved-survey.ts'
import { isUnbroken } from '../../survey/traces.ts'
import { formatInstant, type Instant, plural } from '../../units.ts'
import type { Case, Finding, JudgedPartition, PartitionState, Span } from './types.ts'

type Then = Case['was']

const later = (a: bigint, b: bigint): bigint => (a > b ? a : b)

/** The end of the committed records: records of an open transaction do not count as lost. */
const endOf = ({ lastStable, highWatermark }: Then): bigint => (lastStable !== null && lastStable < (highWatermark ?? 0n) ? lastStable : (highWatermark ?? 0n))

/** The number of earlier offsets from `from` on. */
const countFrom = (was: Then, from: bigint): number => Number(later(endOf(was) - later(from, was.logStart ?? 0n), 0n))

const offsetsOf = ({ logStart, highWatermark }: Then): number => Number(later((highWatermark ?? 0n) - (logStart ?? 0n), 0n))

const isCompacted = ({ was, now }: Pick<Case, 'was' | 'now'>): boolean => (was.topic.cleanupPolicy ?? now?.topic.cleanupPolicy ?? '').includes('compact')

/** Every offset has a record: the log has no transaction markers and no gaps from compaction. */
const isExact = ({ against, was }: Case): boolean =>
  against.kind === 'survey' && against.survey.transactions === false && was.topic.cleanupPolicy === 'delete' && was.logStart !== null

const finding = (state: PartitionState, because: string, more: Partial<Finding> = {}): Finding => ({
  state,
  because,
  lost: 0,
  sure: true,
  span: null,
  cut: null,
  ...more,
})

const unknown = (state: PartitionState, because: string, more: Partial<Finding> = {}): Finding => finding(state, because, { lost: null, sure: false, ...more })

const spanOf = (from: Instant | null, { was, against }: Case): Span | null => {
  const to = was.lastTimestamp ?? against.survey.takenAt
  return from === null ? null : { from: Math.min(from, to), to }
}

const timeWords = (at: Instant): string => formatInstant(at).replace(/\.\d+Z$/, 'Z')

/** After a backup, records may have been written that nothing describes. */
const sinceBackup = (it: Case, until: Instant): Pick<Finding, 'span'> => ({
  span: { from: it.against.survey.takenAt, to: Math.max(until, it.against.survey.takenAt) },
})

const lostWords = (it: Case, lost: number): string => `${isExact(it) ? '' : 'up to '}${plural(lost, 'record')}`

const judgeMissing = (it: Case): Finding => {
  if (it.hidden) return unknown('not-comparable', 'the topic is not visible, and kdr may not describe all topics')
  const lost = countFrom(it.was, 0n)
  return finding('missing', `the topic does not exist; it had ${lostWords(it, lost)}`, { lost, sure: lost === 0 || isExact(it) })
}

const judgeRestored = (it: Case, now: NonNullable<Case['now']>, restored: NonNullable<Case['restored']>): Finding => {
  // The report says what kdr wrote, not what is there.
  if ((now.highWatermark ?? 0n) < restored.end)
    return unknown('recreated', `restored from ${restored.backup} up to offset ${restored.end}, but the log ends at ${now.highWatermark} now`)
  const after = countFrom(it.was, restored.through)
  const lost = after + restored.lacking
  const from = Math.max(restored.until ?? 0, restored.backedUpAt)
  const cut = restored.end
  const source = `restored from ${restored.backup}`
  if (it.against.kind !== 'backup')
    return finding('recreated', lost === 0 ? `${source}, which has all records` : `${source}, which lacks ${lostWords(it, lost)}`, {
      lost,
      sure: lost === 0 || isExact(it),
      span: lost === 0 ? null : spanOf(from, it),
      cut,
    })
  const span = { from: restored.backedUpAt, to: Math.max(restored.restoredAt, restored.backedUpAt) }
  const because = `${source}; records written after ${timeWords(restored.backedUpAt)} are lost; the backup cannot tell how many`
  return lost === 0 ? unknown('recreated', because, { span, cut }) : finding('recreated', because, { lost, sure: false, span, cut })
}

/** Without a report of a restore, timestamps give an estimate of a loss. They never show that the records are the same. */
const judgeRecreated = (it: Case, now: NonNullable<Case['now']>): Finding => {
  const { was, trace, against } = it
  if (trace?.end == null || now.logStart === null)
    return unknown('recreated', `the topic was recreated; its records could not be read: ${trace?.why ?? 'kdr did not read them'}`)
  const kept = Number(later(trace.end - now.logStart, 0n))
  const had = countFrom(was, now.logStart)
  const cut = trace.end
  if (kept === 0 || countFrom(was, 0n) === 0) {
    const lost = countFrom(was, 0n)
    return finding('recreated', `the topic was recreated and has lost ${lostWords(it, lost)}`, { lost, sure: lost === 0 || isExact(it), cut })
  }
  const lost = isCompacted(it) ? 0 : had - kept
  const because = `the topic was recreated; by their timestamps, it has ${plural(kept, 'record')} from before`
  if (lost > 0) return finding('recreated', because, { lost, sure: false, span: spanOf(trace.until, it), cut })
  return unknown('recreated', `${because}; without the report of a restore, kdr cannot tell whether they are the same records`, {
    ...(against.kind === 'backup' ? sinceBackup(it, it.lookedAt) : {}),
    cut,
  })
}

/** For a log that has every earlier offset, or has removed some by its own policy. */
const judgeWhole = (it: Case, now: NonNullable<Case['now']>): Finding => {
  const { was } = it
  if (isCompacted(it)) return finding('compacted', 'the log has every offset; compaction may have removed older values of a key')
  if (now.logStart !== null && was.logStart !== null && now.logStart > was.logStart)
    return finding('expired', `retention or kafka-delete-records removed offsets ${was.logStart} to ${now.logStart - 1n}`)
  const bounds = [was.logStart, was.highWatermark, now.logStart, now.highWatermark]
  const compared = bounds.includes(null) ? null : examined(bounds.length, 'log start and end offset')
  if (compared === null) return unknown('not-comparable', 'the log start offset could not be read')
  return finding(claim('intact', compared), offsetsOf(was) === 0 ? 'the partition had no records' : 'the log has every offset')
}

/** Where the earlier log ends in the current one, or why that is not known. */
const earlierEnd = ({ was, trace }: Case, now: NonNullable<Case['now']>): bigint | string => {
  const high = was.highWatermark ?? 0n
  // An empty partition has lost nothing, whichever brokers led it since.
  if (countFrom(was, 0n) === 0) return high
  if (was.topic.id === null || now.topic.id === null) return 'without topic ids, kdr cannot tell whether the topic was recreated'
  if (trace === null && isUnbroken({ was, now })) return high
  return trace?.end ?? `the end of the earlier log could not be read: ${trace?.why ?? 'kdr did not read it'}`
}

const judgeSame = (it: Case, now: NonNullable<Case['now']>): Finding => {
  const { was, trace, against } = it
  const high = was.highWatermark ?? 0n
  const end = earlierEnd(it, now)
  if (typeof end === 'string') return unknown('not-comparable', end)
  if (end < high) {
    const lost = countFrom(was, end)
    const because = `the log ended at ${high}, but a later leader had records only up to ${end}`
    return finding('truncated', because, { lost, sure: lost === 0 || isExact(it), span: lost === 0 ? null : spanOf(trace?.until ?? null, it), cut: end })
  }
  const whole = judgeWhole(it, now)
  // Nothing shows which of the records written since the backup a later leader lacked.
  if (against.kind !== 'backup' || trace === null) return whole
  return {
    ...whole,
    because: `${whole.because}; the leader changed since the backup, so later records may be lost`,
    lost: null,
    sure: false,
    ...sinceBackup(it, it.lookedAt),
  }
}

/** A mirror has other offsets, may have other topic names, and may have a record twice. Equal numbers prove nothing, and neither do different ones. */
const judgeMirrored = ({ was, now, against }: Case): Finding => {
  const here = now === null ? 'no topic of this name' : plural(offsetsOf(now), 'offset')
  return unknown('not-comparable', `${here} here, ${offsetsOf(was)} in ${against.name}; the offsets of two clusters cannot be compared`)
}

const find = (it: Case): Finding => {
  const { was, now, against, restored } = it
  if (was.highWatermark === null)
    return unknown('not-comparable', `the partition could not be read when ${against.name} was ${against.kind === 'backup' ? 'made' : 'saved'}`)
  if (it.mirrored && restored === null) return judgeMirrored(it)
  if (now === null) return judgeMissing(it)
  if (now.highWatermark === null) return unknown('offline', 'the partition has no leader that answers')
  if (!isRecreated(was, now)) return judgeSame(it, now)
  return restored === null ? judgeRecreated(it, now) : judgeRestored(it, now, restored)
}

export const judgePartition = (it: Case): JudgedPartition => ({
  topic: it.was.topic.name,
  partition: it.was.partition,
  offsets: offsetsOf(it.was),
  ...find(it),
})
