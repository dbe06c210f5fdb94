// Reads the settings and quotas that can refuse clients. That takes one small request to each broker, and one for the
// quotas. Only for an unusual value does it also read where that was set.
import { unique } from '../collections.ts'
import {
  BROKER_KEY_BY_TOPIC_KEY,
  type BrokerSetting,
  CLIENT_LIMITS,
  findViolatedLimit,
  listTightTopics,
  PER_ADDRESS_OVERRIDES_KEY,
} from '../model/client-limits.ts'
import { type LimitView, UNREAD_LIMITS } from '../model/client-view.ts'
import { hasFacts, type SurveyWith } from '../model/facts.ts'
import { isKnownAs, isKnownTrue, valueForDisplay } from '../model/known.ts'
import { PAIR_RECORD_TOPIC } from '../model/pair/pair.ts'
import type { Survey } from '../model/survey.ts'
import type { ReadPorts } from '../ports/world.ts'
import { type Instant, type Millis, seconds } from '../units.ts'
import { listPairRecords } from './pair/record.ts'
import { readKnown } from './requests.ts'

const MAX_ASKED_BROKERS = 20
const MAX_REFUSED_TOPICS = 20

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

/** Adds to each setting where it was set. Kafka tells that only with all settings of a broker. */
const addSources = async (scope: LimitScope, settings: readonly BrokerSetting[]): Promise<readonly BrokerSetting[]> => {
  const answer = await readKnown(scope, scope.followUpTimeout, 'DescribeConfigs', scope.backup.brokerSettings)
  const dynamic = answer.known ? answer.value : answer
  if (!dynamic.known) return settings
  return settings.map((setting) => {
    const isSetOn = (id: number | null) => dynamic.value.some((it) => it.broker === id && setting.key in it.configs)
    if (isSetOn(setting.broker)) return { ...setting, source: 'broker' }
    return { ...setting, source: isSetOn(null) ? 'cluster' : 'file' }
  })
}

/** Lists the partitions that are known to have no record from after the time given for their topic. */
const listUnwritten = async (scope: LimitScope, { partitions }: LimitSurvey, times: ReadonlyMap<string, Instant>) => {
  const asked = [...times].flatMap(([topic, time]) =>
    Array.from(partitions.value.rowsOf(topic), ({ partition }) => ({ at: { topic, partition }, time })),
  )
  if (asked.length === 0) return []
  const query = { kind: 'since-each', times: asked.map(({ time }) => time) } as const
  const rows = asked.map(({ at }) => at)
  const found = await readOrEmpty(scope, 'ListOffsets', (signal) => scope.kafka.offsets(query, rows, signal))
  return found.flatMap(({ topic, partition, offset }) =>
    offset.known && offset.value < 0n ? [{ topic, partition }] : [],
  )
}

/** Whether the cluster's own records say that the clients use it, and that no move is under way. */
const readIsActiveSide = async (scope: LimitScope, { partitions, clusterId }: LimitSurvey): Promise<boolean> => {
  if (partitions.value.topic(PAIR_RECORD_TOPIC) === undefined) return false
  const records = await readOrEmpty(scope, PAIR_RECORD_TOPIC, (signal) => listPairRecords(scope, signal))
  return (
    records.length > 0 &&
    records.every(({ active, movingTo, clusterIds }) => movingTo === null && isKnownAs(clusterId, clusterIds[active]))
  )
}

const listLoggedRefusals = ({ members }: Survey) => valueForDisplay(members, []).flatMap((node) => node.refusals ?? [])

/** Lists the topics whose records a broker refuses, each with the end of the second in which that began. */
const listRefusalTimes = (survey: Survey): ReadonlyMap<string, Instant> => {
  const refusals = listLoggedRefusals(survey).flatMap((refusal) => (refusal.kind === 'connection' ? [] : [refusal]))
  const topics = [...Map.groupBy(refusals, ({ topic }) => topic)].slice(0, MAX_REFUSED_TOPICS)
  return new Map(topics.map(([topic, same]) => [topic, Math.min(...same.map(({ since }) => since)) + seconds(1)]))
}

/** Asks only while every broker answers, so that it delays no repair. What it cannot read is left out. */
export const readClientLimits = async (scope: LimitScope, survey: Survey): Promise<LimitView> => {
  if (!hasFacts(survey, 'brokers', 'partitions')) return UNREAD_LIMITS
  if (!survey.brokers.value.every(({ reachable }) => isKnownTrue(reachable))) return UNREAD_LIMITS
  const brokers = survey.brokers.value.slice(0, MAX_ASKED_BROKERS).map(({ id }) => String(id))
  const refusalTimes = listRefusalTimes(survey)
  const tightTopics = listTightTopics(survey.partitions.value.topics)

  const [ofBrokers, topicSettings, quotas, unwritten, isActiveSide] = await Promise.all([
    readSettings(scope, 'broker', brokers, BROKER_KEYS),
    readSettings(scope, 'topic', [...refusalTimes.keys()], Object.keys(BROKER_KEY_BY_TOPIC_KEY)),
    readOrEmpty(scope, 'DescribeClientQuotas', async (signal) => valueForDisplay(await scope.kafka.quotas(signal), [])),
    listUnwritten(scope, survey, refusalTimes),
    tightTopics.some(({ bytes }) => bytes === 0) && readIsActiveSide(scope, survey),
  ])
  const settings = ofBrokers.map(({ name, key, value }) => ({ broker: Number(name), key, value }))
  const isUnusual =
    tightTopics.length + listLoggedRefusals(survey).length > 0 ||
    settings.some((setting) => findViolatedLimit(setting, survey.brokers.value.length))
  const brokerSettings = isUnusual ? await addSources(scope, settings) : settings
  return { brokerSettings, topicSettings, quotas, unwritten, isActiveSide }
}
