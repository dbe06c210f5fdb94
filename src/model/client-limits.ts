// The settings of brokers and topics that can refuse clients while every broker is up. A "default client" has the
// default settings of Java or librdkafka.
import type { Instant } from '../units.ts'

export interface ClientLimit {
  readonly key: string
  /** What a default client needs: a value of at least `min` and at most `max`, which may be the number of brokers. */
  readonly min?: number
  readonly max?: number | 'brokers'
  /** The least value to advise, if `min` is still tight. */
  readonly advised?: number
  /** What fails otherwise. */
  readonly effect: string
  /** The least value under which any client can work, if there is one. */
  readonly usable?: number
  /** Set if the value can keep kdr itself from reading the broker's settings. */
  readonly locksOut?: true
}

/** The default of batch.size in Java. */
export const BATCH_BYTES = 16_384
/** A batch has a header of 61 bytes, and an empty record takes 7. */
export const SMALLEST_BATCH_BYTES = 68
/** Few batches are smaller, and not those of Kafka's own coordinators. */
const SMALLEST_USUAL_BATCH_BYTES = 1024
/** The default of max.request.size in Java, and about that of message.max.bytes in librdkafka. */
const REQUEST_BYTES = 1_000_000
const CONSUMER_SESSION_TIMEOUT_MS = 45_000
const CLIENT_TRANSACTION_TIMEOUT_MS = 60_000
/** A consumer in a group opens three connections, and a few clients may share a machine. */
const MIN_CONNECTIONS = 10
/** A request between two servers may well take this long. */
const ROUND_TRIP_MS = 100

export const PER_ADDRESS_LIMIT_KEY = 'max.connections.per.ip'
export const PER_ADDRESS_OVERRIDES_KEY = 'max.connections.per.ip.overrides'

const REFUSED_JOIN = 'consumers with the default session.timeout.ms cannot join a group'
const REFUSED_TRANSACTION = 'producers with the default transaction.timeout.ms cannot begin a transaction'
const REFUSED_CONNECTION = 'further connections are refused'
const ENDED_CONNECTION = 'a larger request ends its connection'
export const REFUSED_BATCH = 'a larger batch of records is refused'
const REFUSED_TOPIC = 'no topic can be created with the default'

/** Of several rows with one key, the first that a value violates counts. */
// biome-ignore format: a table
export const CLIENT_LIMITS: readonly ClientLimit[] = [
  { key: 'socket.request.max.bytes', min: BATCH_BYTES, locksOut: true, effect: ENDED_CONNECTION },
  { key: 'socket.request.max.bytes', min: REQUEST_BYTES, effect: ENDED_CONNECTION },
  // A topic shows these two only as the broker has them that kdr has asked for its settings.
  { key: 'message.max.bytes', min: SMALLEST_USUAL_BATCH_BYTES + 1, advised: BATCH_BYTES, usable: SMALLEST_BATCH_BYTES, effect: REFUSED_BATCH },
  { key: 'log.segment.bytes', min: SMALLEST_USUAL_BATCH_BYTES + 1, advised: BATCH_BYTES, usable: SMALLEST_BATCH_BYTES, effect: REFUSED_BATCH },
  { key: 'max.connections', min: MIN_CONNECTIONS, usable: 1, locksOut: true, effect: REFUSED_CONNECTION },
  { key: PER_ADDRESS_LIMIT_KEY, min: MIN_CONNECTIONS, locksOut: true, effect: REFUSED_CONNECTION },
  { key: 'max.connection.creation.rate', min: 3, locksOut: true, effect: 'new connections wait for seconds' },
  { key: 'connections.max.idle.ms', min: 1000, locksOut: true, effect: 'a connection is closed between two requests' },
  { key: 'request.timeout.ms', min: ROUND_TRIP_MS, locksOut: true, effect: 'its requests to other servers time out' },
  { key: 'controller.socket.timeout.ms', min: ROUND_TRIP_MS, locksOut: true, effect: 'requests between the controller and brokers time out' },
  { key: 'group.max.session.timeout.ms', min: CONSUMER_SESSION_TIMEOUT_MS, effect: REFUSED_JOIN },
  { key: 'group.min.session.timeout.ms', max: CONSUMER_SESSION_TIMEOUT_MS, effect: REFUSED_JOIN },
  { key: 'group.initial.rebalance.delay.ms', max: CONSUMER_SESSION_TIMEOUT_MS, effect: 'the first member of a group waits that long for partitions' },
  { key: 'group.coordinator.append.linger.ms', max: 1000, effect: 'joins and commits wait that long, and may time out' },
  { key: 'offsets.commit.timeout.ms', min: ROUND_TRIP_MS, effect: 'joins and commits time out' },
  { key: 'offset.metadata.max.bytes', min: 0, usable: 0, effect: 'every commit is refused' },
  { key: 'group.max.size', min: 2, effect: 'no group can have a second member' },
  { key: 'group.consumer.max.size', min: 2, effect: 'no group of the consumer protocol can have a second member' },
  { key: 'transaction.max.timeout.ms', min: CLIENT_TRANSACTION_TIMEOUT_MS, effect: REFUSED_TRANSACTION },
  { key: 'transactional.id.expiration.ms', min: CLIENT_TRANSACTION_TIMEOUT_MS, effect: 'a producer that pauses loses its transactional id' },
  { key: 'default.replication.factor', min: 1, max: 'brokers', effect: `${REFUSED_TOPIC} replicas` },
  // KRaft writes at most 10,000 records for one request.
  { key: 'num.partitions', max: 10_000, effect: `${REFUSED_TOPIC} partitions` },
]

/** A listener can have its own value of these, as in listener.name.client.max.connections. */
const LISTENER_LIMIT_KEYS = ['max.connections', 'max.connection.creation.rate']

/** Lists the keys that can lock kdr out of a broker with this listener.security.protocol.map. */
export const listLockOutKeys = (protocolMap = 'PLAINTEXT,SSL,SASL_PLAINTEXT,SASL_SSL'): readonly string[] => [
  ...CLIENT_LIMITS.flatMap(({ key, locksOut }) => (locksOut ? [key] : [])),
  PER_ADDRESS_OVERRIDES_KEY,
  ...protocolMap
    .split(',')
    .map((entry) => entry.replace(/:.*/, '').trim().toLowerCase())
    .flatMap((listener) => LISTENER_LIMIT_KEYS.map((key) => `listener.name.${listener}.${key}`)),
]

export const stripListenerPrefix = (key: string): string => key.replace(/^listener\.name\.[^.]+\./, '')

/** A limit that refuses a larger batch of records. `field` has its value in a `TopicInfo`. */
export const TOPIC_BATCH_LIMITS = [
  { key: 'max.message.bytes', field: 'maxMessageBytes' },
  { key: 'segment.bytes', field: 'segmentBytes' },
] as const

export const collectBatchLimits = (settings: ReadonlyMap<string, string | null>) => {
  const fields: Partial<Record<(typeof TOPIC_BATCH_LIMITS)[number]['field'], number>> = {}
  for (const { key, field } of TOPIC_BATCH_LIMITS)
    if (settings.get(key) != null) fields[field] = Number(settings.get(key))
  return fields
}

/** Lists the limits of these topics that refuse the full batch of a default client, the smallest first. */
export const listTightTopics = (
  topics: readonly ({ readonly name: string } & ReturnType<typeof collectBatchLimits>)[],
) =>
  TOPIC_BATCH_LIMITS.flatMap(({ key, field }) =>
    topics.flatMap(({ name, [field]: bytes = BATCH_BYTES }) => (bytes < BATCH_BYTES ? [{ name, key, bytes }] : [])),
  ).sort((a, b) => a.bytes - b.bytes)

/** The settings of a broker from which a topic takes a setting that it lacks. */
export const BROKER_KEY_BY_TOPIC_KEY: Readonly<Record<string, string>> = {
  'max.message.bytes': 'message.max.bytes',
  'segment.bytes': 'log.segment.bytes',
  'segment.index.bytes': 'log.index.size.max.bytes',
  'cleanup.policy': 'log.cleanup.policy',
  'message.timestamp.before.max.ms': 'log.message.timestamp.before.max.ms',
  'message.timestamp.after.max.ms': 'log.message.timestamp.after.max.ms',
  'message.timestamp.difference.max.ms': 'log.message.timestamp.difference.max.ms',
}

/** Why a broker has refused records, and the settings of the topic that can have caused it. */
export const WRITE_REFUSALS = {
  'no-key': { keys: ['cleanup.policy'], what: 'records without a key' },
  timestamp: {
    keys: ['message.timestamp.before.max.ms', 'message.timestamp.after.max.ms', 'message.timestamp.difference.max.ms'],
    what: 'records for their timestamps',
  },
  index: { keys: ['segment.index.bytes'], what: 'records that need a new index' },
} as const

/** A refusal that a serving broker keeps logging. `since` is the time of the first one that kdr has read. */
export type LoggedRefusal = { readonly since: Instant } & (
  | { readonly kind: keyof typeof WRITE_REFUSALS; readonly topic: string }
  | { readonly kind: 'connection'; readonly address: string; readonly limit: number }
)

export interface BrokerSetting {
  readonly broker: number
  readonly key: string
  readonly value: string
  /**
   * Where the value was set, if kdr knows: in the broker's `file`, or at run time. A value from run time wins. It is that
   * of one `broker` or of the `cluster`; the broker's log shows only that it is `dynamic`.
   */
  readonly source?: 'file' | 'broker' | 'cluster' | 'dynamic'
}

/** Returns the row that this setting violates, with a number as its `max`. */
export const findViolatedLimit = (
  { key, value }: Pick<BrokerSetting, 'key' | 'value'>,
  brokerCount = Number.POSITIVE_INFINITY,
) => {
  // Kafka takes -1 for "never".
  if (!/^-?\d+$/.test(value) || (key === 'connections.max.idle.ms' && Number(value) < 0)) return undefined
  return CLIENT_LIMITS.filter((limit) => limit.key === stripListenerPrefix(key))
    .map(({ min = Number.NEGATIVE_INFINITY, max = Number.POSITIVE_INFINITY, ...rest }) => ({
      ...rest,
      min,
      max: max === 'brokers' ? brokerCount : max,
    }))
    .find(({ min, max }) => Number(value) < min || Number(value) > max)
}

/** Below these values, a quota holds a client back for longer than its requests wait. */
export const MIN_QUOTAS: Readonly<Record<string, number>> = {
  producer_byte_rate: 2048,
  consumer_byte_rate: 2048,
  request_percentage: 0.5,
  controller_mutation_rate: 0.1,
  connection_creation_rate: 3,
}
