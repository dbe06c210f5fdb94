// Implements `kdr assess --against cluster:NAME`, which finds the records that the named cluster has and the current
// one lacks. It reads all records of both clusters, because offsets cannot be compared across clusters. It needs no
// configuration: each topic is compared with the topics whose names a mirror may have given it. If that guess is wrong,
// kdr may report a false loss, but it cannot miss a real one.
//
// The "source" is the named cluster, and the "target" is the current one. A "log" is a partition of the source, and its
// "copy" is the matching partition of the target. An "alias" is MirrorMaker's name for a cluster, which it may put
// before a topic's name.
import { sumBy, unique } from '../../collections.ts'
import { onKdrError } from '../../errors.ts'
import type { PartitionAssessment } from '../../judgement/loss/partition.ts'
import { claimGoodNews, toEvidence } from '../../model/evidence.ts'
import { known } from '../../model/known.ts'
import { isMirrorOwnTopic } from '../../model/pair/mirror.ts'
import { isToolTopic } from '../../model/tool-topics.ts'
import { mapConcurrently } from '../../ports/async.ts'
import type { TopicPartition } from '../../ports/kafka.ts'
import { describeExistingLogs, findMissingRecords, type MissingRecords } from '../../survey/mirror/compare.ts'
import { discoverMirror } from '../../survey/mirror/mirror-topics.ts'
import {
  describeMirrorLogs,
  findOffsetSince,
  listTopicPartitions,
  type MirrorLink,
  type MirrorLog,
  requireMirrorLog,
} from '../../survey/mirror/records.ts'
import { plural, seconds } from '../../units.ts'

/** The two clusters. `source` is the one that --against names. */
type ComparedClusters = Pick<MirrorLink, 'source' | 'target' | 'clock'>

/** How long kdr lets a mirror deliver the records that are in flight. */
const IN_FLIGHT_MS = seconds(2)
const COPY_PROGRESS_INTERVAL_MS = seconds(5)

/** Returns up to three names that this topic's copy or original may have on the other cluster, most likely first. */
const listCounterparts = (topic: string, aliases: readonly string[], others: readonly string[]): readonly string[] => {
  const findPrefix = (long: string, short: string) =>
    long.endsWith(short) ? /^(.+?)[._-]+$/.exec(long.slice(0, long.length - short.length))?.[1] : undefined
  const related = others.flatMap((name) => {
    const prefix = findPrefix(name, topic) ?? findPrefix(topic, name)
    return prefix === undefined ? [] : { name, isAlias: aliases.includes(prefix) }
  })
  const likely = [
    ...related.filter(({ isAlias }) => isAlias).map(({ name }) => name),
    ...others.filter((name) => name === topic),
  ]
  return (likely.length > 0 ? likely : related.map(({ name }) => name)).slice(0, 3)
}

type CopyFinding = Pick<PartitionAssessment, 'state' | 'lost' | 'sure' | 'because' | 'span'>

const unknownFinding = (because: string): CopyFinding => ({
  state: 'not-comparable',
  lost: null,
  sure: false,
  because,
  span: null,
})

/**
 * Turns the result of one comparison into a finding. `copy` is the name of the copy's topic, or null if there is none.
 * `hasExpired` says that older records were left out, because the copy's retention has removed them.
 */
const judgeCopy = (log: MirrorLog, copy: string | null, missing: MissingRecords, hasExpired: boolean): CopyFinding => {
  const { read, records, stoppedAt, isSure } = missing
  // The comparison stops early (`stoppedAt`) if too many records are missing. The rest then counts as possibly lost.
  const lost = records.length + (stoppedAt === null ? 0 : Number(log.end - stoppedAt))
  if (lost === 0) {
    // Good news needs evidence that something was examined. An empty log has lost nothing, so it counts as one record.
    const evidence = toEvidence(Math.max(1, read), 'record')
    const state = hasExpired || evidence === null ? 'expired' : claimGoodNews('intact', evidence)
    const because = read === 0 ? 'there are no records to compare' : `${copy} has all ${plural(read, 'record')}`
    const note = hasExpired ? '; retention has removed older ones' : ''

    return {
      state: log.compacted && log.hasSettings && !hasExpired ? 'compacted' : state,
      lost,
      sure: true,
      because: because + note,
      span: null,
    }
  }
  if (!isSure) return unknownFinding(`${copy} differs too much to count the missing records`)

  const times = records.map(({ timestamp }) => timestamp).sort((a, b) => a - b)
  const count = `${stoppedAt === null ? '' : 'up to '}${plural(lost, 'record')}`
  return {
    state: copy === null ? 'missing' : 'truncated',
    lost,
    sure: stoppedAt === null,
    because: `${copy === null ? 'there is no copy of' : `${copy} lacks`} ${count}, from offset ${records[0]?.offset} on`,
    span: stoppedAt === null ? { from: times[0] ?? 0, to: times.at(-1) ?? 0 } : null,
  }
}

const compareLogWithCopy = async (
  clusters: ComparedClusters,
  fullLog: MirrorLog,
  copy: MirrorLog | null,
  onRead: (records: number) => void,
  signal: AbortSignal,
): Promise<CopyFinding> => {
  // Records that the retention of the copy has removed are no loss.
  const keptSince = copy?.retention != null && copy.start > 0n ? clusters.clock.now() - copy.retention : 0
  const log = { ...fullLog, start: await findOffsetSince(clusters.source, fullLog, keptSince, signal) }
  const copyOrEmpty = copy ?? { ...log, start: 0n, end: 0n }
  const find = (ignoreTime: boolean) => findMissingRecords(clusters, log, copyOrEmpty, { ignoreTime, onRead }, signal)
  const missingWithTime = await find(false)
  // With LogAppendTime the brokers replace the timestamps, so compare again without them.
  const mayDifferInTime = copy !== null && (copy.appendTime || log.appendTime)
  const missing = missingWithTime.records.length > 0 && mayDifferInTime ? await find(true) : missingWithTime
  return judgeCopy(log, copy?.topic ?? null, missing, log.start > fullLog.start)
}

/**
 * Reads the offset ranges of the source's partitions. If a transaction is open, this waits a moment for it to end, so
 * that its records can be compared. It does not wait for transactions that begin later, because a busy producer always
 * has one open.
 */
const describeSettledLogs = async (
  { source, clock }: ComparedClusters,
  partitions: readonly TopicPartition[],
  signal: AbortSignal,
) => {
  const logs = await describeMirrorLogs(source, partitions, signal)
  const open = [...logs.values()].flatMap((log) =>
    log.known && log.value.end < log.value.highWatermark ? log.value : [],
  )
  if (open.length > 0) await clock.sleep(IN_FLIGHT_MS, signal)
  const later = await describeMirrorLogs(source, open, signal)
  for (const log of open) {
    const current = later.get(log)
    if (current?.known && current.value.end >= log.highWatermark)
      logs.set(log, known({ ...log, end: log.highWatermark }, current.by))
  }
  return logs
}

/** Returns an assessment of each partition of the source, except the internal topics of Kafka, kdr and MirrorMaker. */
export const assessCopies = async (
  clusters: ComparedClusters,
  onProgress: (read: number, total: number) => void,
  signal: AbortSignal,
): Promise<readonly PartitionAssessment[]> => {
  const { source, target, clock } = clusters
  const [sourceListing, targetListing] = await Promise.all([
    source.backup.topics(null, signal),
    target.backup.topics(null, signal),
  ])
  const mirrors = await Promise.all([
    discoverMirror(source, sourceListing.topics, signal),
    discoverMirror(target, targetListing.topics, signal),
  ])
  const aliases = unique(mirrors.flatMap((side) => side.aliases))

  const isInternal = (name: string) =>
    name.startsWith('__') ||
    isToolTopic(name) ||
    mirrors[0].workerTopics.has(name) ||
    (aliases.length > 0 && isMirrorOwnTopic(name, aliases))
  const topics = sourceListing.topics.filter(({ name }) => !isInternal(name))
  const targetNames = targetListing.topics.map(({ name }) => name)
  const counterparts = new Map(topics.map(({ name }) => [name, listCounterparts(name, aliases, targetNames)]))
  const listCopies = ({ topic, partition }: TopicPartition) =>
    (counterparts.get(topic) ?? []).map((name) => ({ topic: name, partition }))

  const partitions = listTopicPartitions(topics)
  const logs = await describeSettledLogs(clusters, partitions, signal)
  // Read the ends of the copies a moment after those of the source, so that records in flight do not count as lost.
  await clock.sleep(IN_FLIGHT_MS, signal)
  const copies = await describeExistingLogs(target, partitions.flatMap(listCopies), signal)

  const countOffsets = (log: ReturnType<typeof logs.get>) => (log?.known ? Number(log.value.end - log.value.start) : 0)
  const total = sumBy(logs.values(), countOffsets)
  let [read, reportedAt] = [0, clock.monotonic()]

  const onRead = (records: number) => {
    read += records
    if (clock.monotonic() - reportedAt < COPY_PROGRESS_INTERVAL_MS) return
    reportedAt = clock.monotonic()
    onProgress(Math.min(read, total), total)
  }

  const assess = async (at: TopicPartition): Promise<CopyFinding> => {
    const log = requireMirrorLog(logs, at)
    const existing = listCopies(at).filter((copy) => copies.get(copy) !== undefined)
    if (existing.length === 0 && !targetListing.complete.known)
      return unknownFinding('no copy is visible, and kdr may not describe all topics')

    // Try each possible copy until one has every record.
    const findings: CopyFinding[] = []
    for (const copy of existing.length === 0 ? [null] : existing)
      if (findings.at(-1)?.lost !== 0)
        findings.push(await compareLogWithCopy(clusters, log, copy && requireMirrorLog(copies, copy), onRead, signal))

    // Take the smallest loss. An unknown loss sorts as 0.5: after no loss, and before any proven one.
    const [best] = findings.sort((a, b) => (a.lost ?? 0.5) - (b.lost ?? 0.5))
    if (best === undefined || (best.lost === 0 && log.end < log.highWatermark))
      return unknownFinding(`an open transaction hides the records from offset ${log.end} on`)
    return best
  }

  return mapConcurrently(partitions, 4, async (at) => {
    const finding = await assess(at).catch(onKdrError(signal, ({ message }) => unknownFinding(message)))
    return { ...at, offsets: countOffsets(logs.get(at)), cut: null, ...finding }
  })
}
