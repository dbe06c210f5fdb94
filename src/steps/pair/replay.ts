// Replays the stranded records during a failback. It appends them to the standby, with their partition and timestamp,
// so that the consumers get them there.
//
// Each replayed record gets a header with its offset on the old primary. The mirror that copies the standby back to the
// primary recognises this header, and skips the record.
//
// For each partition, kdr does this:
// 1. It reads the standby's log, to see from those headers how far an interrupted replay has come.
// 2. It writes the remaining records. In a compacted topic, it leaves out the keys that have a newer value.
// 3. In a compacted topic, a producer may write a newer value for a key just before kdr replays the old one. kdr then
//    writes the newer value again, so that compaction keeps it.
//
// In a failback, the `source` is the standby, and the `target` is the primary. `now` is a survey of the primary.
// `getPairRecord(now)` is the state of the failback, which kdr stores on both clusters.

import { maxOffset, minOffset } from '../../backup/format/offsets.ts'
import { sumBy } from '../../collections.ts'
import { act, type Decision, type Guard, type Task } from '../../engine/task.ts'
import { findEndOffset, replayFilterGuard } from '../../judgement/guards/pair.ts'
import { getPair, getPairRecord, listTopicsOf } from '../../judgement/pair.ts'
import { type DecodedRecord, encodeBatches } from '../../model/batches/records.ts'
import { valueOrSafeChoice } from '../../model/known.ts'
import { REPLAYED_HEADER } from '../../model/pair/mirror.ts'
import type { ReplayedPartition, ReturnedPartition, StrandedFindings } from '../../model/pair/pair.ts'
import { formatPartition, PartitionMap } from '../../model/partitions.ts'
import { SIZE_LIMIT_KEY } from '../../model/size-block.ts'
import type { Survey } from '../../model/survey.ts'
import { askForRecordLoss } from '../../model/typed-answers.ts'
import { createSharedSignal, mapConcurrently } from '../../ports/async.ts'
import { poll } from '../../ports/retry.ts'
import type { WriteWorld } from '../../ports/world.ts'
import { describeMirrorLogs, readCommitted, requireMirrorLog } from '../../survey/mirror/records.ts'
import { KIB, minutes, plural, seconds } from '../../units.ts'
import { getWriter, type PairMove, requirePairFacts, resolveOnPair, SHORT_BUDGET, updatePairRecord } from './context.ts'
import { countStranded, listStrandedPartitions } from './stranded.ts'

/**
 * The value of the replay header on a newer value that kdr writes again in step 3. Other replayed records have their
 * old offset there.
 */
const NEWER_VALUE = 'newer'
const MAX_REPLAY_BATCH_BYTES = 256 * KIB

const markReplayed = (record: DecodedRecord, mark: string): DecodedRecord => ({
  ...record,
  headers: [
    ...record.headers.filter(({ key }) => key.toString() !== REPLAYED_HEADER),
    { key: Buffer.from(REPLAYED_HEADER), value: Buffer.from(mark) },
  ],
})

const toKeyText = ({ key }: DecodedRecord): string => key?.toString('latin1') ?? ''

/** The progress of one partition's replay, built from the records in the standby's log. */
class ReplayProgress {
  /** The offset on the old primary of the last replayed record, or -1 if none has been replayed. */
  last = -1n
  /** The number of stranded records that have been replayed. */
  records = 0
  /** The offset on the standby after the last record that the replay wrote. */
  to: bigint | null = null
  /**
   * For a compacted log: by key, the newest record that producers have written since the failover. Only the keys of
   * stranded records are tracked.
   */
  readonly newer = new Map<string, DecodedRecord>()
  /** The keys whose newer value has been overwritten by a replayed record, and must be written again. */
  readonly overwritten = new Set<string>()

  /** Takes the next record of the standby's log into account. A record without a replay header is a producer's. */
  add(record: DecodedRecord, strandedKeys: ReadonlySet<string>): void {
    const key = toKeyText(record)
    const replayHeader = record.headers.find((header) => header.key.toString() === REPLAYED_HEADER)?.value?.toString()
    if (replayHeader === undefined && strandedKeys.has(key)) this.newer.set(key, record)
    if (replayHeader !== undefined) this.to = record.offset + 1n
    if (replayHeader !== undefined && /^\d+$/.test(replayHeader))
      [this.last, this.records] = [BigInt(replayHeader), this.records + 1]

    // Compaction keeps the last record of a key. Note whether that is still the producer's newer value.
    const newer = this.newer.get(key)
    if (newer === undefined) return
    if (newer.value?.toString('latin1') === record.value?.toString('latin1')) this.overwritten.delete(key)
    else this.overwritten.add(key)
  }
}

interface PartitionReplay extends ReturnedPartition {
  /** The standby's end offset at the failover. */
  readonly cut: bigint
  /** The standby's end offset when the replay began. */
  readonly from: bigint
  readonly maxBytes: number
}

/** Replays the stranded records of one partition, by the three tasks at the top of this file. */
const replayPartition = async (
  world: WriteWorld,
  { incoming: { source: standby, target: primary } }: PairMove,
  row: PartitionReplay,
  onWritten: (records: number) => void,
  signal: AbortSignal,
): Promise<ReplayedPartition> => {
  const at = { topic: row.topic, partition: row.partition }
  const readLog = async () => requireMirrorLog(await describeMirrorLogs(standby.ports, [at], signal), at)
  async function* readStranded() {
    for (const { from, to } of row.ranges) yield* readCommitted(primary.ports, at, from, to, signal)
  }

  const write = async (records: readonly DecodedRecord[]) => {
    for (const { batch, count } of encodeBatches(records, { codec: 0, maxBytes: row.maxBytes })) {
      const [result] = await getWriter(world, standby).restore.produceRaw([{ ...at, batch }], signal)
      if (result?.error !== null) throw new Error(`${formatPartition(at)} refuses records: ${result?.error}`)
      onWritten(count)
    }
  }

  const { compacted } = await readLog()
  const strandedKeys = new Set<string>()
  if (compacted)
    for await (const records of readStranded()) for (const record of records) strandedKeys.add(toKeyText(record))
  const progress = new ReplayProgress()
  // In a compacted topic, read the standby from the failover on, to see every newer value of a stranded key.
  let nextToRead = compacted ? minOffset(row.cut, row.from) : row.from

  /** Reads the standby's new records. An open transaction hides later records, so it first waits for that to end. */
  const catchUp = async () => {
    const { highWatermark: end, start } = await readLog()
    await poll(world.clock, readLog, { until: (log) => log.end >= end, every: seconds(0.5), signal })
    for await (const records of readCommitted(standby.ports, at, maxOffset(nextToRead, start), end, signal))
      for (const record of records) progress.add(record, strandedKeys)
    nextToRead = end
  }

  // Steps 1 and 2: find out what is already replayed, and write the rest.
  await catchUp()
  for await (const records of readStranded()) {
    const pending = records.filter((record) => record.offset > progress.last && !progress.newer.has(toKeyText(record)))
    await write(pending.map((record) => markReplayed(record, String(record.offset))))
  }

  // Step 3: producers keep writing, so repeat this until every key ends with its newest value.
  for (await catchUp(); progress.overwritten.size > 0; await catchUp())
    await write(
      [...progress.overwritten]
        .flatMap((key) => progress.newer.get(key) ?? [])
        .map((record) => markReplayed(record, NEWER_VALUE)),
    )
  return { ...at, from: row.from, to: progress.to ?? row.cut, records: progress.records }
}

/**
 * Returns the partitions whose stranded records can be replayed. It omits partitions that the standby does not have:
 * their groups will read those records on the old primary. It also omits the schemas topic, because the standby's
 * registry may have given the same ids to other schemas.
 */
const listReplayable = ({ target }: PairMove, now: Survey, findings: StrandedFindings): readonly ReturnedPartition[] =>
  listStrandedPartitions(findings).filter(
    ({ topic, partition }) =>
      topic !== target.schemasTopic && listTopicsOf(getPair(now).source).get(topic)?.partitions[partition],
  )

const isReplayFinished = (now: Survey): boolean => {
  const { replay } = getPairRecord(now)
  return replay.length > 0 && replay.every(({ to }) => to !== null)
}

/** Replays every partition. It first stores where the replay begins, so that a resumed run reads on from there. */
const replayAll = async (world: WriteWorld, move: PairMove, findings: StrandedFindings, signal: AbortSignal) => {
  const noteReplayStart = (now: Survey) => {
    if (getPairRecord(now).replay.length > 0) return null
    const toRow = ({ topic, partition }: ReturnedPartition) => {
      const from = findEndOffset(getPair(now).source, { topic, partition }) ?? 0n
      return { topic, partition, from, to: null, records: 0 }
    }
    return { replay: listReplayable(move, now, findings).map(toRow) }
  }

  await updatePairRecord(world, move, noteReplayStart, signal)
  const now = await requirePairFacts(world, (each) => [getPair(each).source.contents])
  const { cut, replay } = getPairRecord(now)
  const [cutEnds, replayStarts] = [
    new PartitionMap(cut.map((row) => [row, row.end])),
    new PartitionMap(replay.map((row) => [row, row.from])),
  ]
  const measure = { done: 0, total: countStranded(findings), unit: 'records' }

  const onWritten = (records: number) => {
    measure.done += records
    world.reportProgress({ detail: 'replaying', measure: { ...measure } })
  }

  const stopSignal = createSharedSignal(signal, world.interruptSignal)
  const replayed = await mapConcurrently(listReplayable(move, now, findings), 4, (row) => {
    // A batch must not exceed the topic's max.message.bytes.
    const overrides = listTopicsOf(getPair(now).source).get(row.topic)?.overrides
    const limit = Number(overrides && valueOrSafeChoice(overrides, null)?.get(SIZE_LIMIT_KEY)) || MAX_REPLAY_BATCH_BYTES
    const bounds = {
      cut: cutEnds.get(row) ?? 0n,
      from: replayStarts.get(row) ?? 0n,
      maxBytes: Math.min(limit, MAX_REPLAY_BATCH_BYTES),
    }
    return replayPartition(world, move, { ...row, ...bounds }, onWritten, stopSignal)
  })
  await updatePairRecord(world, move, () => ({ replay: replayed }), signal)
}

/**
 * Builds the task that replays the records. `savedGuard` refuses unless kdr has first saved all of them in an archive.
 */
export const replayStranded = (
  move: PairMove,
  strandedSearch: Decision<StrandedFindings>,
  savedGuard: Guard<unknown>,
): Task =>
  act<{ readonly records: number }>({
    id: 'replay-stranded',
    title: `Replay the stranded records on ${move.incoming.source.cluster}`,
    why: 'After the failback, each group continues after these records. It gets them only if they are written again.',
    effect: 'change',
    guards: [replayFilterGuard, savedGuard],
    budget: { expected: seconds(10), deadline: minutes(20) },
    resolve: resolveOnPair((now) => {
      const records = sumBy(listReplayable(move, now, strandedSearch.value()), ({ count }) => count)
      return records === 0 || isReplayFinished(now)
        ? { nothing: 'no record is left to replay' }
        : { target: { records } }
    }),
    preview: ({ records }) => ({
      sentence: `write ${plural(records, 'stranded record')} to ${move.incoming.source.cluster}`,
      changes: [
        `they arrive out of order, with the header ${REPLAYED_HEADER}; --no-replay leaves them out`,
        'in compacted topics, kdr holds back the keys that have a newer value',
        ...strandedSearch
          .value()
          .readTwice.filter(({ records }) => records > 0)
          .slice(0, 10)
          .map(({ group, records }) => `group ${group} has read ${records} of them already`),
      ],
    }),
    act: (world, _, signal) => replayAll(world, move, strandedSearch.value(), signal),
    expect: (now) => now,
    done: (now) =>
      isReplayFinished(now)
        ? {
            state: 'done',
            detail: `${plural(
              sumBy(getPairRecord(now).replay, ({ records }) => records),
              'record',
            )} replayed`,
          }
        : { state: 'not-started', detail: 'the replay is not finished' },
  })

/** Builds the task for --no-replay, in which the operator accepts that no consumer gets the stranded records. */
export const leaveOutStranded = (
  move: PairMove,
  strandedSearch: Decision<StrandedFindings>,
  savedGuard: Guard<unknown>,
): Task =>
  act<{ readonly records: number }>({
    id: 'leave-out-stranded',
    title: 'Accept that no consumer gets the stranded records',
    why: 'The operator has chosen not to replay them.',
    effect: 'lose-data',
    guards: [savedGuard],
    budget: SHORT_BUDGET,
    losses: ({ records }) => ({
      headline: `No consumer will get ${plural(records, 'record')} that the mirror never copied.`,
      partitions: listStrandedPartitions(strandedSearch.value()).map(formatPartition),
      allPartitions: true,
      statement: [
        `they stay in the archive and in the logs of ${move.incoming.target.cluster}; the groups go on behind them`,
      ],
      ...askForRecordLoss(records),
    }),
    resolve: resolveOnPair((now) => {
      const records = sumBy(listReplayable(move, now, strandedSearch.value()), ({ count }) => count)
      return records === 0 || isReplayFinished(now) ? { nothing: 'no record is left out' } : { target: { records } }
    }),
    preview: ({ records }) => `leave out ${plural(records, 'stranded record')}`,
    // There is nothing to change: the task exists only to get and journal the operator's approval.
    act: async () => undefined,
    expect: (now) => now,
    done: (_, { records }) => ({ state: 'done', detail: `${plural(records, 'record')} left out`, warning: 'notice' }),
  })
