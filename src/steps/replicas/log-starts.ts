// Asks running brokers where their logs begin, to find replicas and leaders whose oldest segments were removed.
// judgement/loss/removed-segments.ts has the rules.
import { unique } from '../../collections.ts'
import { isBrokerUp } from '../../judgement/brokers/status.ts'
import type { RecordLossBaseline } from '../../judgement/loss/baseline.ts'
import {
  findRemovedFrom,
  type LateReplica,
  parseRetention,
  RETENTION_SETTINGS,
  type TrimmedLeader,
  type TrimmedReplica,
} from '../../judgement/loss/removed-segments.ts'
import { isTopicTiered } from '../../judgement/loss/tiering.ts'
import type { ReplicaOnDisk } from '../../model/disks.ts'
import { hasFacts, listAllPartitions, type SurveyWith } from '../../model/facts.ts'
import { type Known, known, UnreadPartError, unknownAfter } from '../../model/known.ts'
import type { LostRecords } from '../../model/loss.ts'
import { formatPartition, isProbeTopic, PartitionMap, type PartitionRow } from '../../model/partitions.ts'
import { findBrokerNode, type Survey } from '../../model/survey.ts'
import { callWithin } from '../../ports/async.ts'
import { BEFORE_FIRST_EPOCH, type TopicPartition } from '../../ports/kafka.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { isProjected } from '../../survey/projection.ts'
import { type Millis, minutes, seconds } from '../../units.ts'

export interface LogStartReader extends Pick<ReadWorld, 'kafka' | 'clock' | 'platform'> {
  /** The limit of each read, if it is not that of a recovery. */
  readonly readTimeout?: Millis
}

export type BrokerReplica = TopicPartition & { readonly broker: number }

const LOG_START_REQUEST_TIMEOUT_MS = seconds(30)
const LOG_START_LISTING_TIMEOUT_MS = minutes(4)
const SOURCE = 'ListOffsets'

/** Returns the log start offset of each replica, by its position in the list. */
const readStarts = async (
  { kafka, clock, readTimeout = LOG_START_REQUEST_TIMEOUT_MS }: LogStartReader,
  replicas: readonly BrokerReplica[],
) => {
  const starts = new Map<BrokerReplica, Known<bigint> | undefined>()
  await Promise.all(
    Array.from(
      Map.groupBy(replicas, ({ broker }) => broker),
      async ([broker, hosted]) => {
        const answers = await callWithin(clock, readTimeout, (signal) =>
          kafka.offsets({ kind: 'local-start', broker }, hosted, signal),
        ).catch((error: unknown) => hosted.map(() => ({ offset: unknownAfter(error, SOURCE) })))
        for (const [at, replica] of hosted.entries()) starts.set(replica, answers[at]?.offset)
      },
    ),
  )
  return replicas.map((replica) => starts.get(replica))
}

const requireRead = <T>(subject: string, answer: Known<T> | undefined): T => {
  if (answer === undefined) throw new Error(`no answer about ${subject}`)
  if (!answer.known) throw new UnreadPartError(subject, answer)
  return answer.value
}

const toKnownLogStart = <T>(reading: Promise<T>): Promise<Known<T>> =>
  reading.then(
    (value) => known(value, SOURCE),
    (error: unknown) => unknownAfter(error, SOURCE),
  )

/** Whether the partition has a leader that is up, and a log whose start can show a removal. */
const isComparable = (now: Survey, { topic, leader }: PartitionRow): boolean =>
  leader >= 0 && !isProbeTopic(topic) && isTopicTiered(now, topic) !== true && isBrokerUp(now, leader)

/** Keeps the replicas that follow a leader which is up, and adds that leader. */
const addLeaders = <T extends BrokerReplica>(now: SurveyWith<'partitions'>, replicas: readonly T[]) =>
  replicas.flatMap((replica) => {
    const row = now.partitions.value.find(replica)
    if (row === undefined || row.leader === replica.broker) return []
    return row.replicas.includes(replica.broker) && isComparable(now, row) ? [{ ...replica, leader: row.leader }] : []
  })

/** Keeps the replicas that begin after their leader, and adds that leader's start as `from`. */
const filterLaterThanLeader = async <T extends BrokerReplica & { readonly start: number; readonly leader: number }>(
  world: LogStartReader,
  replicas: readonly T[],
): Promise<readonly (T & { readonly from: number })[]> => {
  const leaders = replicas.map(({ topic, partition, leader }) => ({ topic, partition, broker: leader }))
  const starts = await readStarts(world, leaders)
  return replicas
    .map((replica, at) => ({ ...replica, from: Number(requireRead(formatPartition(replica), starts[at])) }))
    .filter(({ from, start }) => from < start)
}

/**
 * Raises each `from` to the leader's first record that retention does not yet allow to delete, but not beyond the
 * replica's start. Asking for a record also passes over offsets that compaction has emptied.
 */
const applyRetention = async (
  { kafka, clock, readTimeout = LOG_START_REQUEST_TIMEOUT_MS }: LogStartReader,
  replicas: readonly TrimmedReplica[],
): Promise<readonly TrimmedReplica[]> => {
  if (replicas.length === 0) return []
  const topics = unique(replicas.map(({ topic }) => topic))
  const settings = await callWithin(clock, readTimeout, (signal) =>
    kafka.configs('topic', topics, RETENTION_SETTINGS, signal),
  )
  const at = clock.now()
  const getRetention = ({ topic }: TopicPartition) =>
    parseRetention(requireRead(`the retention of ${topic}`, settings.get(topic)), at)

  // Without a trace, a size limit explains any start: each replica has its own segments, and deletes them by itself.
  const unexplained = replicas.filter((replica) => replica.hasTrace || !getRetention(replica).hasSizeLimit)
  const trimmed: TrimmedReplica[] = []
  for (const [time, alike] of Map.groupBy(unexplained, (replica) => getRetention(replica).keepsSince)) {
    // A request may name a partition only once.
    const partitions = [...new Map(alike.map((replica) => [formatPartition(replica), replica])).values()]
    const answers = await callWithin(clock, readTimeout, (signal) =>
      kafka.offsets({ kind: 'since', time }, partitions, signal),
    )
    const oldest = new PartitionMap(answers.map((answer) => [answer, answer.offset]))
    for (const replica of alike) {
      // A new leader finds no record by time until its high watermark has caught up, which may need this very replica.
      const answer = oldest.get(replica)
      const isTooEarly =
        answer?.known === false && answer.why === 'OFFSET_NOT_AVAILABLE' && (replica.hasTrace || time === 0)
      const from = isTooEarly ? replica.from : Number(requireRead(formatPartition(replica), answer))
      trimmed.push({ ...replica, from: from < 0 ? replica.start : Math.min(from, replica.start) })
    }
  }
  return trimmed
}

const compareStopped = async (
  world: LogStartReader,
  now: SurveyWith<'partitions'>,
  replicas: readonly LateReplica[],
): Promise<readonly TrimmedReplica[]> =>
  applyRetention(world, await filterLaterThanLeader(world, addLeaders(now, replicas)))

/**
 * Returns a function that compares the followers on running brokers with their leaders. If one begins
 * later than its leader, kdr looks for the trace on its disk, once for each process of the broker. If it cannot read
 * that disk, the topic's retention decides alone.
 */
const createFollowerComparison = () => {
  const listings = new Map<string, PartitionMap<ReplicaOnDisk> | null>()
  const listDisk = async (
    { platform, clock, readTimeout = LOG_START_LISTING_TIMEOUT_MS }: LogStartReader,
    now: Survey,
    broker: number,
  ) => {
    const node = findBrokerNode(now, broker)
    if (node?.uid.known !== true) return null
    const key = `${node.name} ${node.uid.value}`
    if (!listings.has(key)) {
      const read = (signal: AbortSignal) => platform.replicas(node.name, signal)
      const found = await callWithin(clock, readTimeout, read).catch(() => null)
      listings.set(key, found && new PartitionMap(found.filter(({ missing }) => !missing).map((log) => [log, log])))
    }
    return listings.get(key)
  }

  return async (world: LogStartReader, now: SurveyWith<'partitions'>, replicas: readonly BrokerReplica[]) => {
    const followers = addLeaders(now, replicas)
    const starts = await readStarts(world, followers)
    const raised = followers
      .map((replica, at) => ({ ...replica, start: Number(requireRead(formatPartition(replica), starts[at])) }))
      .filter(({ start }) => start > 0)

    const suspects: TrimmedReplica[] = []
    for (const replica of await filterLaterThanLeader(world, raised)) {
      const log = (await listDisk(world, now, replica.broker))?.get(replica)
      if (log === undefined || findRemovedFrom(now, log) !== null)
        suspects.push({ ...replica, hasTrace: log?.firstEpochStart !== undefined })
    }
    return applyRetention(world, suspects)
  }
}

/** Returns those of the replicas that lack old records which a serving leader has and must keep. */
type TrimmedSearch<Replica> = (
  world: LogStartReader,
  now: SurveyWith<'partitions'>,
  replicas: readonly Replica[],
) => Promise<Known<readonly TrimmedReplica[]>>

/** Follows the log start offsets of the leaders through a run, to count the old records that an election takes. */
export interface LeaderStarts {
  /** For the replicas of a stopped broker. */
  readonly findStopped: TrimmedSearch<LateReplica>
  /** For followers that run. */
  readonly findRunning: TrimmedSearch<BrokerReplica>
  /** Reads the partitions that have had an election since the last call. Returns the names of those it could not. */
  readonly refresh: (world: ReadWorld, now: Survey) => Promise<readonly string[]>
  /** The leaders whose oldest segments were removed, by partition name. */
  readonly trimmed: ReadonlyMap<string, TrimmedLeader>
  /** Notes that a disk still had the partition's records from this offset on. */
  readonly noteOldest: (name: string, offset: number) => void
  /** Counts the old records that a leader or a disk had during the incident, and that a later leader has lacked. */
  readonly countLost: (baselines: readonly RecordLossBaseline[]) => LostRecords
}

export const createLeaderStarts = (): LeaderStarts => {
  /** The leader epoch in which kdr last read each partition, and the log start then. */
  const readings = new Map<string, { readonly leaderEpoch: number; readonly start: number }>()
  /** For the partitions that matter, the offset from which the records were still there. */
  const oldest = new Map<string, number>()
  const trimmed = new Map<string, TrimmedLeader>()
  const noteOldest = (name: string, offset: number) =>
    void oldest.set(name, Math.min(offset, oldest.get(name) ?? offset))

  /** The offsets before which retention allowed to delete a partition's records. Those are no loss. */
  const expiredUntil = new Map<string, number>()
  const compareRunning = createFollowerComparison()
  const keepTrimmed = (compared: readonly TrimmedReplica[]): readonly TrimmedReplica[] => {
    for (const replica of compared) expiredUntil.set(formatPartition(replica), replica.from)
    return compared.filter(({ from, start }) => from < start)
  }

  const refresh: LeaderStarts['refresh'] = async (world, now) => {
    if (isProjected(now) || !hasFacts(now, 'partitions', 'brokers')) return []
    const rows = listAllPartitions(now).filter(
      (row) => readings.get(formatPartition(row))?.leaderEpoch !== row.leaderEpoch && isComparable(now, row),
    )
    const leaders = rows.map(({ topic, partition, leader }) => ({ topic, partition, broker: leader }))
    // The epochs are read after the starts, so that retention between the two requests leaves no trace.
    const starts = (await readStarts(world, leaders)).map((start) => (start?.known ? Number(start.value) : null))
    const raised = leaders.flatMap((at, index) => (starts[index] ? [{ ...at, epoch: BEFORE_FIRST_EPOCH }] : []))
    const ask = (signal: AbortSignal) => world.kafka.endOfEpoch(raised, signal)
    const answers =
      raised.length === 0 ? [] : await callWithin(world.clock, LOG_START_REQUEST_TIMEOUT_MS, ask).catch(() => [])
    const epochStarts = new PartitionMap(answers.map((answer) => [answer, answer.endOffset]))

    return rows.flatMap((row, index) => {
      const [name, start = null] = [formatPartition(row), starts[index]]
      const epochStart = start === 0 ? known(0n, SOURCE) : epochStarts.get(row)
      if (start === null || epochStart?.known !== true) return [name]
      const before = readings.get(name)?.start ?? start
      readings.set(name, { leaderEpoch: row.leaderEpoch, start })
      // An entry stays after a further election, unless the new leader had not yet raised its own log start.
      if (start < (trimmed.get(name)?.start ?? 0)) trimmed.delete(name)
      if (epochStart.value >= start) return []
      trimmed.set(name, { from: Number(epochStart.value), start })
      noteOldest(name, before)
      return []
    })
  }

  const countLost: LeaderStarts['countLost'] = (baselines) => {
    const counts = Array.from(trimmed, ([name, { from, start }]) => {
      const onDisks = baselines.flatMap(({ ends }) => ends[name]?.oldestOffset ?? [])
      const before = Math.min(oldest.get(name) ?? start, ...onDisks)
      return [name, start - Math.max(from, before, expiredUntil.get(name) ?? 0)] as const
    })
    return Object.fromEntries(counts.filter(([, records]) => records > 0))
  }
  return {
    ...{ refresh, trimmed, noteOldest, countLost },
    findStopped: (...args) => toKnownLogStart(compareStopped(...args).then(keepTrimmed)),
    findRunning: (...args) => toKnownLogStart(compareRunning(...args).then(keepTrimmed)),
  }
}
