// Takes a saved survey. After an incident, `kdr assess` compares the cluster with it to count the lost records. Taking
// it needs only a few requests to each broker, for any number of partitions. The second part of this file finds where
// logs have diverged since.
import { compact, sumBy } from '../collections.ts'
import { unlessAborted } from '../errors.ts'
import { isGroupRunning } from '../model/contents.ts'
import { type Known, valueOrSafeChoice } from '../model/known.ts'
import { formatPartition, PartitionMap, TRANSACTION_STATE_TOPIC } from '../model/partitions.ts'
import {
  isLogRecreated,
  iterateSavedPartitions,
  type SavedGroupState,
  type SavedPartition,
  type SavedSurvey,
  type SavedTopic,
} from '../model/saved-survey.ts'
import { mapConcurrently } from '../ports/async.ts'
import type { KafkaReader, OffsetQuery, OffsetResult, TopicPartition } from '../ports/kafka.ts'
import type { GroupOffsets, TopicListing, TopicMetadata } from '../ports/kafka-backup.ts'
import type { ReadPorts } from '../ports/world.ts'
import { type Instant, type Millis, minutes, plural, seconds } from '../units.ts'
import { createTimeBudget, readKnown, readOrThrow, type SurveyTimeBudget } from './requests.ts'

const CLEANUP_POLICY_KEY = 'cleanup.policy'

type SavedSurveyPorts = Pick<ReadPorts, 'clock' | 'kafka' | 'backup'>

interface SavedSurveyRequest {
  /** The cluster's name in kdr. */
  readonly cluster: string
  /** The deadline for a small cluster. */
  readonly timeout: Millis
  /** The operator chose the deadline: it does not grow with the cluster. */
  readonly fixed?: boolean
  /**
   * Set for a survey that is taken every minute. The time of each log's newest record is then not looked up, because
   * that can block a broker's thread. The time at which the offsets were read stands for it.
   */
  readonly isMinutely?: boolean
}

const toOffsetOrNull = (answer: OffsetResult | undefined): bigint | null =>
  answer?.offset.known === true ? answer.offset.value : null

const toSavedGroup = ({ group, state, protocolType, offsets }: GroupOffsets): SavedGroupState => ({
  group,
  ...(protocolType === 'streams' && { isStreams: true }),
  hasMembers: isGroupRunning({ state }),
  offsets: offsets.map(({ topic, partition, offset }) => ({ topic, partition, offset })),
})

const describeSavedSurveyGaps = (
  unanswered: readonly TopicPartition[],
  complete: Known<true>,
  groups: Known<unknown>,
): readonly string[] =>
  compact([
    unanswered[0] &&
      `${plural(unanswered.length, 'partition')} without an answer, the first is ${formatPartition(unanswered[0])}`,
    !complete.known && `topics may be hidden: ${complete.why}`,
    !groups.known && `consumer groups: ${groups.why}`,
  ])

/** Whether the cluster has ever had a transaction. Returns null if the topic that shows it may be hidden. */
const hasUsedTransactions = ({ topics, complete, mayHideInternal }: TopicListing): boolean | null => {
  if (topics.some(({ name }) => name === TRANSACTION_STATE_TOPIC)) return true
  return complete.known && mayHideInternal !== true ? false : null
}

/** Reads the survey. Committed offsets are read before log end offsets, so that none seems to be beyond its log. */
const collectSavedSurvey = async (
  { clock, kafka, backup }: SavedSurveyPorts,
  { cluster, isMinutely = false }: SavedSurveyRequest,
  budget: SurveyTimeBudget,
  signal: AbortSignal,
): Promise<SavedSurvey> => {
  const takenAt = clock.now()
  const readGroups = (deadline: AbortSignal) => backup.groupOffsets(null, deadline)
  const [listing, groups] = await Promise.all([
    backup.topics(null, signal).then((all) => {
      budget.setPartitionCount(sumBy(all.topics, ({ partitions }) => partitions.length))
      return all
    }),
    readKnown(
      { clock, surveySignal: signal },
      budget.timeLeft('first'),
      'OffsetFetch',
      readGroups,
      budget.extension('first'),
    ),
  ])

  const topics = [...listing.topics].sort((a, b) => (a.name < b.name ? -1 : 1))
  const names = topics.map(({ name }) => name)
  const rows = topics.flatMap(({ name, partitions }) => partitions.map(({ partition }) => ({ topic: name, partition })))
  const listOffsets = (query: OffsetQuery) => kafka.offsets(query, rows, signal)

  // Read the high watermark first. A lower last stable offset then really means an open transaction, and the latest
  // timestamp covers every record below that watermark.
  const ends = await listOffsets({ kind: 'high-watermark' })
  const endsReadAt = clock.now()
  const [starts, stableOffsets, latestTimes, policies] = await Promise.all([
    listOffsets({ kind: 'log-start' }),
    listOffsets({ kind: 'last-stable' }),
    isMinutely ? null : listOffsets({ kind: 'latest-time' }),
    kafka.configs('topic', names, [CLEANUP_POLICY_KEY], signal),
  ])

  const toSavedTopic = ({ name, id, partitions }: TopicMetadata): SavedTopic => {
    const configs = policies.get(name)
    return {
      name,
      id,
      cleanupPolicy: configs?.known === true ? (configs.value.get(CLEANUP_POLICY_KEY) ?? null) : null,
      partitions: partitions.length,
    }
  }

  const highWatermark = ends.map(toOffsetOrNull)
  const unanswered = rows.filter((_, index) => highWatermark[index] === null)
  return {
    takenAt,
    cluster,
    clusterId: listing.clusterId,
    complete: listing.complete.known,
    transactions: hasUsedTransactions(listing),
    topics: topics.map(toSavedTopic),
    columns: {
      logStart: starts.map(toOffsetOrNull),
      highWatermark,
      lastStable: stableOffsets.map(toOffsetOrNull),
      leaderEpoch: topics.flatMap(({ partitions }) =>
        partitions.map(({ leaderEpoch }) => (leaderEpoch < 0 ? null : leaderEpoch)),
      ),
      lastTimestamp:
        latestTimes?.map(({ timestamp }) => timestamp ?? null) ?? highWatermark.map((end) => (end ? endsReadAt : null)),
      replicas: topics.flatMap(({ partitions }) => partitions.map(({ replicas }) => replicas)),
      isr: topics.flatMap(({ partitions }) => partitions.map(({ isr = [] }) => isr)),
    },
    groups: valueOrSafeChoice(groups, null)?.map(toSavedGroup) ?? null,
    missing: describeSavedSurveyGaps(unanswered, listing.complete, groups),
  }
}

/** Takes a survey to save. Throws if no broker answers, or if the deadline passes. */
export const takeSavedSurvey = (
  ports: SavedSurveyPorts,
  request: SavedSurveyRequest,
  surveySignal: AbortSignal,
): Promise<SavedSurvey> => {
  const [{ clock }, { timeout, fixed = false }] = [ports, request]
  const budget = createTimeBudget(clock, { deadline: timeout, fixed }, 0)
  return readOrThrow(
    { clock, surveySignal },
    timeout,
    (signal) => collectSavedSurvey(ports, request, budget, signal),
    budget.extension('last'),
  )
}

// The rest of this file takes the partitions that may have lost records since a saved survey, and finds up to which
// offset their log is still the same.

/** The point in a partition's current log at which the records from the saved survey end. */
export interface DivergencePoint {
  /** The next offset after the last earlier record, or null if it is not known. */
  readonly end: bigint | null
  /** The timestamp of that record, or null if it was not read. */
  readonly until: Instant | null
  /** Why `end` is null. */
  readonly why: string | null
}

/** The number of partitions whose last earlier record is read. Each one costs a request. */
const MAX_TIMESTAMP_FETCHES = 2000
const SAVED_SURVEY_CONCURRENCY = 16

interface PartitionThenAndNow extends TopicPartition {
  readonly was: SavedPartition
  readonly now: SavedPartition
}

type Divergence = Omit<DivergencePoint, 'until'> & { readonly pair: PartitionThenAndNow }

/** Whether the log has certainly lost nothing: it has the same leader epoch, and is not shorter. */
export const isLogUnbroken = ({ was, now }: Pick<PartitionThenAndNow, 'was' | 'now'>): boolean =>
  was.leaderEpoch !== null &&
  was.leaderEpoch === now.leaderEpoch &&
  (now.highWatermark ?? -1n) >= (was.highWatermark ?? 0n)

/** Pairs each partition of the survey `was` with itself in `now`, if both have its high watermark. */
const pairPartitions = (was: SavedSurvey, now: SavedSurvey): readonly PartitionThenAndNow[] => {
  const current = new Map(
    Array.from(iterateSavedPartitions(now), (row) => [
      formatPartition({ topic: row.topic.name, partition: row.partition }),
      row,
    ]),
  )

  return Array.from(iterateSavedPartitions(was)).flatMap((row): PartitionThenAndNow[] => {
    const partitionKey = { topic: row.topic.name, partition: row.partition }
    const currentRow = current.get(formatPartition(partitionKey))
    return currentRow === undefined || row.highWatermark === null || currentRow.highWatermark === null
      ? []
      : [{ ...partitionKey, was: row, now: currentRow }]
  })
}

/**
 * Asks the leaders where the earlier leader epoch ends. OffsetForLeaderEpoch returns the earlier epoch, or the next
 * lower one, with its end offset. Records that a later leader lacked were deleted there, even if the log has grown past
 * that offset since (KIP-101).
 */
const findDivergenceByEpoch = async (
  kafka: KafkaReader,
  pairs: readonly PartitionThenAndNow[],
  signal: AbortSignal,
): Promise<readonly Divergence[]> => {
  const asked = pairs.flatMap(({ topic, partition, was }) =>
    was.leaderEpoch === null ? [] : [{ topic, partition, epoch: was.leaderEpoch }],
  )
  const answers = asked.length === 0 ? [] : await kafka.endOfEpoch(asked, signal)
  const answerByPartition = new PartitionMap(answers.map((answer) => [answer, answer]))

  return pairs.map((pair) => {
    const { endOffset: end, epoch = null } = answerByPartition.get(pair) ?? {}
    if (end?.known !== true) return { pair, end: null, why: end?.why ?? 'the leader epoch could not be read' }
    // The leader answered with a lower epoch than kdr asked for. That epoch ended at or before the old end of the log.
    // If it now reaches further, its last records are different ones, and kdr cannot tell where the old ones end.
    if (epoch !== null && epoch < (pair.was.leaderEpoch ?? 0) && end.value > (pair.was.highWatermark ?? 0n))
      return {
        pair,
        end: null,
        why:
          `the log has no record of leader epoch ${pair.was.leaderEpoch}, ` +
          `and more records of epoch ${epoch} than it had`,
      }
    return { pair, end: end.value, why: null }
  })
}

/**
 * How long after the start of a saved survey or a backup a record's timestamp may be, and still count as part of it. A
 * later timestamp is taken for a producer's error.
 */
const SURVEY_WINDOW_MS = minutes(10)

/** Returns the time of the survey's newest record, but at least the time at which it was taken. */
const findLatestTimestamp = ({ takenAt, columns }: SavedSurvey): Instant =>
  columns.lastTimestamp.reduce<Instant>(
    (latest, timestamp) =>
      timestamp !== null && timestamp > latest && timestamp < takenAt + SURVEY_WINDOW_MS ? timestamp : latest,
    takenAt,
  )

/** Finds where the earlier records end in recreated topics, in which only the timestamps show that. */
const findDivergenceByTime = async (
  kafka: KafkaReader,
  pairs: readonly PartitionThenAndNow[],
  latestTimestamp: Instant,
  signal: AbortSignal,
): Promise<readonly Divergence[]> => {
  const answers =
    pairs.length === 0 ? [] : await kafka.offsets({ kind: 'since', time: latestTimestamp + 1 }, pairs, signal)
  return pairs.map((pair, index) => {
    const offset = answers[index]?.offset
    if (offset?.known !== true) return { pair, end: null, why: offset?.why ?? 'no answer' }
    // Kafka answers with -1 if no record is that new. The whole log then counts as earlier records.
    return { pair, end: offset.value < 0n ? pair.now.highWatermark : offset.value, why: null }
  })
}

/** Reads the timestamp of the last record before the divergence. Returns null if there is none, or the read fails. */
const readLastKeptTimestamp = async (
  kafka: KafkaReader,
  { pair: { topic, partition, now }, end }: Divergence,
  signal: AbortSignal,
): Promise<Instant | null> => {
  if (end === null || end <= (now.logStart ?? 0n)) return null
  if (end === now.highWatermark) return now.lastTimestamp
  // If the time cannot be read, it stays unknown. Nothing else depends on it.
  const page = await kafka
    .fetch({ topic, partition }, end - 1n, { maxBytes: 1, maxWait: seconds(1) }, signal)
    .catch(unlessAborted(signal, () => null))
  return page?.records.find(({ offset }) => offset === end - 1n)?.timestamp ?? null
}

/**
 * Reads where each log has diverged from the saved survey `was`, by partition name. Partitions that cannot have lost
 * anything have no entry. Throws if no broker answers.
 */
export const readDivergencePoints = async (
  kafka: KafkaReader,
  was: SavedSurvey,
  now: SavedSurvey,
  signal: AbortSignal,
): Promise<ReadonlyMap<string, DivergencePoint>> => {
  const pairs = pairPartitions(was, now)
  const recreated = pairs.filter((pair) => isLogRecreated(pair.was, pair.now))
  const mayBeTruncated = pairs.filter((pair) => !isLogRecreated(pair.was, pair.now) && !isLogUnbroken(pair))
  const [byEpoch, byTime] = await Promise.all([
    findDivergenceByEpoch(kafka, mayBeTruncated, signal),
    findDivergenceByTime(kafka, recreated, findLatestTimestamp(was), signal),
  ])

  const divergences = [...byEpoch, ...byTime]
  const withPossibleLoss = divergences.filter(
    ({ pair, end }) => end !== null && (end < (pair.was.highWatermark ?? 0n) || isLogRecreated(pair.was, pair.now)),
  )
  const lastKeptTimes = new Map<PartitionThenAndNow, Instant | null>()
  await mapConcurrently(withPossibleLoss.slice(0, MAX_TIMESTAMP_FETCHES), SAVED_SURVEY_CONCURRENCY, async (each) =>
    lastKeptTimes.set(each.pair, await readLastKeptTimestamp(kafka, each, signal)),
  )
  return new Map(
    divergences.map(({ pair, end, why }) => [
      formatPartition(pair),
      { end, until: lastKeptTimes.get(pair) ?? null, why },
    ]),
  )
}
