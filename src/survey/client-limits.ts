// Reads the settings and quotas that can refuse clients. That takes one small request to each broker, and one for the
// quotas. Only if a setting is suspect does it also read whether the clients work under it.
import { compact, groupBy, unique } from '../collections.ts'
import { walkBatches } from '../model/batches/batch.ts'
import {
  BATCH_BYTES,
  BROKER_KEY_BY_TOPIC_KEY,
  type BrokerSetting,
  CLIENT_LIMITS,
  findViolatedLimit,
  PER_ADDRESS_OVERRIDES_KEY,
  TOPIC_BATCH_LIMITS,
} from '../model/client-limits.ts'
import { COORDINATOR_TOPIC_BY_EXCUSE, type LimitView, UNREAD_LIMITS } from '../model/client-view.ts'
import { hasFacts, type SurveyWith } from '../model/facts.ts'
import { isKnownTrue, valueForDisplay } from '../model/known.ts'
import { findBrokerNode, type Survey } from '../model/survey.ts'
import { mapConcurrently } from '../ports/async.ts'
import type { TopicPartition } from '../ports/kafka.ts'
import type { ReadPorts } from '../ports/world.ts'
import { type Instant, type Millis, seconds } from '../units.ts'
import { readKnown } from './requests.ts'

const MAX_ASKED_BROKERS = 20
const MAX_MEASURED_TOPICS = 20
const MAX_FETCHED_PARTITIONS = 3
const PARALLEL_TOPICS = 4

const BROKER_KEYS = unique([
  ...CLIENT_LIMITS.map(({ key }) => key),
  ...Object.values(BROKER_KEY_BY_TOPIC_KEY),
  PER_ADDRESS_OVERRIDES_KEY,
])

type LimitScope = Parameters<typeof readKnown>[0] &
  Pick<ReadPorts, 'kafka' | 'backup'> & { readonly followUpTimeout: Millis }
type LimitSurvey = SurveyWith<'brokers' | 'partitions'>

const readOrEmpty = async <T>(scope: LimitScope, by: string, read: (signal: AbortSignal) => Promise<readonly T[]>) =>
  valueForDisplay(await readKnown(scope, scope.followUpTimeout, by, read), [])

const readSettings = (scope: LimitScope, type: 'broker' | 'topic', names: readonly string[], keys: readonly string[]) =>
  readOrEmpty(scope, 'DescribeConfigs', async (signal) =>
    [...(names.length === 0 ? [] : await scope.kafka.configs(type, names, keys, signal))].flatMap(([name, settings]) =>
      [...valueForDisplay(settings, [])].flatMap(([key, value]) => (value === null ? [] : [{ name, key, value }])),
    ),
  )

const listPartitionsOf = ({ partitions }: LimitSurvey, topic: string): readonly TopicPartition[] =>
  Array.from(partitions.value.rowsOf(topic), ({ partition }) => ({ topic, partition }))

/** Returns the size of the newest batch of records in the first partitions that have one. */
const measureNewestBatch = async (scope: LimitScope, partitions: readonly TopicPartition[], signal: AbortSignal) => {
  const ends = (await scope.kafka.offsets({ kind: 'high-watermark' }, partitions, signal))
    .flatMap(({ offset, topic, partition }) =>
      offset.known && offset.value > 0n ? [{ at: { topic, partition }, end: offset.value }] : [],
    )
    .slice(0, MAX_FETCHED_PARTITIONS)
  const batches: { readonly bytes: number; readonly time: Instant }[] = []
  for (const { at, end } of ends) {
    // The last offset may be a transaction marker.
    const options = { maxBytes: 4 * BATCH_BYTES, rack: null, uncommitted: true, once: true }
    const fetched = await scope.backup.fetchRaw(at, end > 1n ? end - 2n : 0n, options, signal)
    try {
      const last = [...walkBatches(fetched.batches)].findLast(({ control }) => !control)
      if (last !== undefined) batches.push({ bytes: last.bytes.length, time: last.maxTimestamp })
    } finally {
      fetched.release()
    }
  }
  return batches.sort((a, b) => b.time - a.time)[0]?.bytes
}

const measureLimitedTopics = async (scope: LimitScope, survey: LimitSurvey): Promise<LimitView['newestBatchBytes']> => {
  const topics = survey.partitions.value.topics
    .filter((topic) => TOPIC_BATCH_LIMITS.some(({ field }) => (topic[field] || BATCH_BYTES) < BATCH_BYTES))
    .slice(0, MAX_MEASURED_TOPICS)
  if (topics.length === 0) return new Map()
  const deadline = scope.clock.deadline(scope.followUpTimeout, scope.surveySignal)
  const sizes = await mapConcurrently(topics, PARALLEL_TOPICS, async ({ name }) => {
    const bytes = await measureNewestBatch(scope, listPartitionsOf(survey, name), deadline).catch(() => undefined)
    return bytes !== undefined && ([name, bytes] as const)
  })
  return new Map(compact(sizes))
}

/** Lists the partitions that have a record from after the time given for their topic. */
const listWrittenPartitions = async (scope: LimitScope, survey: LimitSurvey, times: ReadonlyMap<string, Instant>) => {
  const asked = [...times].flatMap(([topic, time]) => listPartitionsOf(survey, topic).map((at) => ({ at, time })))
  if (asked.length === 0) return []
  const query = { kind: 'since-each', times: asked.map(({ time }) => time) } as const
  const partitions = asked.map(({ at }) => at)
  const found = await readOrEmpty(scope, 'ListOffsets', (signal) => scope.kafka.offsets(query, partitions, signal))
  return found.flatMap(({ topic, partition, offset }) =>
    offset.known && offset.value >= 0n ? [{ topic, partition }] : [],
  )
}

/** A broker reads the limits of groups and transactions at its start. If that time is unknown, any record counts. */
const listCoordinatorTimes = (survey: Survey, settings: readonly BrokerSetting[]) =>
  Object.entries(COORDINATOR_TOPIC_BY_EXCUSE).flatMap(([excuse, topic]) => {
    const starts = settings
      .filter((setting) => findViolatedLimit(setting)?.excuse === excuse)
      .map(({ broker }) => findBrokerNode(survey, broker)?.startedAt)
      .map((startedAt) => (startedAt && valueForDisplay(startedAt, 0)) ?? 0)
    return starts.length === 0 ? [] : [[topic, Math.min(...starts)] as const]
  })

/** Lists the topics whose records a broker refuses, each with the end of the second in which that began. */
const listRefusalTimes = (survey: Survey) => {
  const refusals = valueForDisplay(survey.members, [])
    .flatMap((node) => node.refusals ?? [])
    .flatMap((refusal) => (refusal.kind === 'connection' ? [] : [refusal]))
  return [...groupBy(refusals, ({ topic }) => topic)]
    .slice(0, MAX_MEASURED_TOPICS)
    .map(([topic, same]) => [topic, Math.min(...same.map(({ since }) => since)) + seconds(1)] as const)
}

/** Asks only while every broker answers, so that it delays no repair. What it cannot read is left out. */
export const readClientLimits = async (scope: LimitScope, survey: Survey): Promise<LimitView> => {
  if (!hasFacts(survey, 'brokers', 'partitions')) return UNREAD_LIMITS
  if (!survey.brokers.value.every(({ reachable }) => isKnownTrue(reachable))) return UNREAD_LIMITS
  const brokers = survey.brokers.value.slice(0, MAX_ASKED_BROKERS).map(({ id }) => String(id))
  const refusalTimes = listRefusalTimes(survey)
  const refusedTopics = refusalTimes.map(([topic]) => topic)

  const [ofBrokers, topicSettings, quotas, newestBatchBytes] = await Promise.all([
    readSettings(scope, 'broker', brokers, BROKER_KEYS),
    readSettings(scope, 'topic', refusedTopics, Object.keys(BROKER_KEY_BY_TOPIC_KEY)),
    readOrEmpty(scope, 'DescribeClientQuotas', async (signal) => valueForDisplay(await scope.kafka.quotas(signal), [])),
    measureLimitedTopics(scope, survey),
  ])
  const brokerSettings = ofBrokers.map(({ name, key, value }) => ({ broker: Number(name), key, value }))
  const times = new Map([...refusalTimes, ...listCoordinatorTimes(survey, brokerSettings)])
  const written = await listWrittenPartitions(scope, survey, times)
  return { brokerSettings, topicSettings, quotas, newestBatchBytes, written }
}
