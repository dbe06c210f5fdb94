// The limits of a broker that can refuse a client which has the default settings of Java or librdkafka.

export interface ClientLimit {
  readonly key: string
  /** What such a client needs: a value of at least `min`, or at most `max`, which may be the number of brokers. */
  readonly min?: number
  readonly max?: number | 'brokers'
  /** What fails otherwise. */
  readonly effect: string
}

/** The default of batch.size in Java. */
const BATCH_BYTES = 16_384
/** The default of max.request.size in Java, and about that of message.max.bytes in librdkafka. */
const REQUEST_BYTES = 1_000_000
const CONSUMER_SESSION_TIMEOUT_MS = 45_000
const CLIENT_TRANSACTION_TIMEOUT_MS = 60_000
/** A consumer in a group opens three connections, and a few clients may share a machine. */
const MIN_CONNECTIONS = 10

const REFUSED_JOIN = 'consumers with the default session.timeout.ms cannot join a group'
const REFUSED_CONNECTION = 'further connections are refused'

export const CLIENT_LIMITS: readonly ClientLimit[] = [
  { key: 'socket.request.max.bytes', min: REQUEST_BYTES, effect: 'a larger request ends its connection' },
  {
    key: 'transaction.max.timeout.ms',
    min: CLIENT_TRANSACTION_TIMEOUT_MS,
    effect: 'producers with the default transaction.timeout.ms cannot begin a transaction',
  },
  { key: 'group.max.session.timeout.ms', min: CONSUMER_SESSION_TIMEOUT_MS, effect: REFUSED_JOIN },
  { key: 'group.min.session.timeout.ms', max: CONSUMER_SESSION_TIMEOUT_MS, effect: REFUSED_JOIN },
  { key: 'group.max.size', min: 2, effect: 'no group can have a second member' },
  { key: 'default.replication.factor', max: 'brokers', effect: 'no topic can be created with the default replicas' },
  { key: 'max.connections', min: MIN_CONNECTIONS, effect: REFUSED_CONNECTION },
  { key: 'max.connections.per.ip', min: MIN_CONNECTIONS, effect: REFUSED_CONNECTION },
]

/** A topic has the broker's message.max.bytes under this key, unless it has a value of its own. */
export const TOPIC_BATCH_LIMIT = {
  key: 'max.message.bytes',
  min: BATCH_BYTES,
  effect: 'a larger batch of records is refused',
} as const satisfies ClientLimit
