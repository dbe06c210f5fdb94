// Reads the details that only some recoveries need in a survey: the log end offset and the lag of every replica,
// replication throttles, and open transactions. The last part of this file reads the offsets of large clusters in
// chunks.
import { sumBy } from '../collections.ts'
import { onCode } from '../errors.ts'
import { type Known, UnreadPartError } from '../model/known.ts'
import { formatPartition, PartitionMap, type PartitionRow } from '../model/partitions.ts'
import type { LaggingReplica, LogEndOffsets, OpenTransaction, ReplicationThrottle, Survey } from '../model/survey.ts'
import type { Clock } from '../ports/clock.ts'
import type {
  KafkaReader,
  MetadataView,
  OffsetResult,
  ProducerState,
  TopicPartition,
  TransactionState,
} from '../ports/kafka.ts'
import { minutes } from '../units.ts'

/**
 * Reads each partition's high watermark, and the log end offset of each of its replicas. Every registered broker is
 * asked for its own replicas. Replicas without an answer are omitted.
 */
export const readLogEndOffsets = async (
  kafka: KafkaReader,
  view: MetadataView,
  signal: AbortSignal,
): Promise<ReadonlyMap<string, LogEndOffsets>> => {
  const rows = [...view.partitions.rows()]
  const watermarks = await kafka.offsets({ kind: 'high-watermark' }, rows, signal)
  const readCopies = async (broker: number) => {
    const hosted = rows.filter(({ replicas }) => replicas.includes(broker))
    if (hosted.length === 0) return []
    const ask = (kind: 'local-end' | 'local-epoch') => kafka.offsets({ kind, broker }, hosted, signal)
    const [ends, epochs] = await Promise.all([ask('local-end'), ask('local-epoch')])
    return ends.flatMap((at, index) =>
      at.offset.known
        ? [{ at, copy: { broker, end: Number(at.offset.value), epoch: epochs[index]?.leaderEpoch ?? null } }]
        : [],
    )
  }

  const copies = await Promise.all(view.brokers.map(({ id }) => readCopies(id)))
  const copiesByPartition = new PartitionMap<LogEndOffsets['local'][number][]>(rows.map((row) => [row, []]))
  for (const { at, copy } of copies.flat()) copiesByPartition.get(at)?.push(copy)

  return new Map(
    rows.map((row, at) => {
      const offset = watermarks[at]?.offset
      const highWatermark = offset?.known === true ? Number(offset.value) : null
      return [
        formatPartition(row),
        { highWatermark, leaderEpoch: row.leaderEpoch, local: copiesByPartition.get(row) ?? [] },
      ]
    }),
  )
}

/**
 * The settings of replication throttles (KIP-73). A throttle works only with both a rate and a list of replicas, but
 * kdr reports either one alone too.
 */
export const THROTTLE_KEYS = {
  broker: ['leader.replication.throttled.rate', 'follower.replication.throttled.rate'],
  topic: ['leader.replication.throttled.replicas', 'follower.replication.throttled.replicas'],
} as const

/** Whether the value differs from Kafka's defaults, which are an unlimited rate and an empty list. */
const isThrottleSet = (value: string): boolean => value !== '' && value !== '9223372036854775807'

/** Reads the throttles of brokers and topics. Throws if one could not be read, so that it does not count as removed. */
export const readReplicationThrottles = async (
  kafka: KafkaReader,
  view: MetadataView,
  signal: AbortSignal,
  topics: readonly string[] = view.partitions.topics.map(({ name }) => name),
): Promise<readonly ReplicationThrottle[]> => {
  const named = { broker: view.brokers.map(({ id }) => String(id)), topic: topics }
  const read = async (type: 'broker' | 'topic'): Promise<readonly ReplicationThrottle[]> => {
    const answers = await kafka.configs(type, named[type], THROTTLE_KEYS[type], signal)
    return [...answers].flatMap(([name, configs]) => {
      if (!configs.known) throw new UnreadPartError(`${type} ${name}`, configs)
      const values = Object.fromEntries(
        [...configs.value].flatMap(([key, value]) => (value !== null && isThrottleSet(value) ? [[key, value]] : [])),
      )
      return Object.keys(values).length === 0 ? [] : [{ type, name, values }]
    })
  }
  return (await Promise.all([read('broker'), read('topic')])).flat()
}

/**
 * The setting for the longest time that a coordinator leaves a transaction open, with its default. Clusters on which
 * stream processors commit at checkpoints set it to hours.
 */
const MAX_TRANSACTION_TIMEOUT = { key: 'transaction.max.timeout.ms', defaultMs: minutes(15) } as const

type OpenProducer = TopicPartition & ProducerState & { readonly openSince: bigint }

const readOpenProducers = async (
  kafka: KafkaReader,
  partitions: readonly TopicPartition[],
  signal: AbortSignal,
): Promise<readonly OpenProducer[]> => {
  const answers = await kafka.producers(partitions, signal)
  // A topic that was deleted a moment ago has no open transaction.
  const deleted = new Set(
    answers.flatMap(({ topic, producers }) =>
      !producers.known && producers.why.includes('UNKNOWN_TOPIC') ? [topic] : [],
    ),
  )
  if (deleted.size > 0)
    for (const { topic } of (await kafka.partialMetadata([...deleted], signal)).rows) deleted.delete(topic)

  return answers.flatMap(({ producers, ...at }) => {
    if (deleted.has(at.topic)) return []
    if (!producers.known) throw new UnreadPartError(formatPartition(at), producers)
    return producers.value.flatMap((producer) =>
      producer.openSince === null ? [] : [{ ...at, ...producer, openSince: producer.openSince }],
    )
  })
}

/**
 * Finds the partitions that may have an open transaction, which keeps the last stable offset below the high watermark.
 * A record that arrives between the two requests can add a partition wrongly, which only costs a request.
 */
const findUnstablePartitions = async (
  kafka: KafkaReader,
  partitions: readonly TopicPartition[],
  signal: AbortSignal,
): Promise<readonly TopicPartition[]> => {
  const [watermarks, stableOffsets] = await Promise.all([
    kafka.offsets({ kind: 'high-watermark' }, partitions, signal),
    kafka.offsets({ kind: 'last-stable' }, partitions, signal),
  ])
  return partitions.filter((_, index) => {
    const [highWatermark, lastStable] = [watermarks[index]?.offset, stableOffsets[index]?.offset]
    return highWatermark?.known !== true || lastStable?.known !== true || lastStable.value < highWatermark.value
  })
}

/** Reads a setting from the first broker. Returns null if it is not set, and undefined if it could not be read. */
const readBrokerConfig = async (
  kafka: KafkaReader,
  view: MetadataView,
  key: string,
  signal: AbortSignal,
): Promise<string | null | undefined> => {
  const names = view.brokers.slice(0, 1).map(({ id }) => String(id))
  const [configs] = (await kafka.configs('broker', names, [key], signal)).values()
  return configs?.known === true ? (configs.value.get(key) ?? null) : undefined
}

/** Whether kdr may describe every transaction. With an authorizer, coordinators hide those that it may not. */
const seesAllTransactions = async (kafka: KafkaReader, view: MetadataView, signal: AbortSignal): Promise<boolean> => {
  const authorizer = await readBrokerConfig(kafka, view, 'authorizer.class.name', signal)
  if (authorizer === undefined) return false
  return (authorizer ?? '') === '' || (await kafka.mayDescribeAllTransactions?.(signal)) === true
}

/**
 * Whether a partition of `__transaction_state` has no live leader. No broker then lists its transactions, whose commit
 * may be half written.
 */
const lacksCoordinator = ({ partitions, brokers }: MetadataView): boolean =>
  [...partitions.rows()].some(
    ({ topic, leader }) => topic === '__transaction_state' && !brokers.some(({ id }) => id === leader),
  )

/**
 * Judges whether an open transaction hangs. It does if no coordinator knows its producer, or if the coordinator's
 * transaction (`coordinated`) does not include this partition. If `mayBeHidden` says that kdr may not see every
 * coordinator's transactions, the first case is only `unclear`.
 */
const classifyTransaction = (
  open: OpenProducer,
  coordinated: TransactionState | undefined,
  mayBeHidden: boolean,
): OpenTransaction => {
  const partition = formatPartition(open)
  const transaction = {
    partition,
    producerId: open.producerId,
    openSince: open.openSince,
    state: coordinated?.state ?? null,
  }
  if (coordinated === undefined) return { ...transaction, hangs: mayBeHidden ? 'unclear' : true }
  const { transactionalId, partitions, timing } = coordinated
  if (partitions === undefined) return transaction
  return {
    ...transaction,
    hangs: !partitions.includes(partition),
    ...(timing && { owner: { transactionalId, ...timing } }),
  }
}

/**
 * Reads the open transactions of the partitions that have a leader, and judges which hang. Throws if a leader could not
 * be asked. Leaders are asked before and after the coordinators, so a transaction in both answers was open when its
 * coordinator was asked (TransactionsCommand.filterHangingTransactions).
 */
export const readOpenTransactions = async (
  kafka: KafkaReader,
  view: MetadataView,
  clock: Pick<Clock, 'now'>,
  signal: AbortSignal,
): Promise<readonly OpenTransaction[]> => {
  const rowsWithLeader = [...view.partitions.rows()].filter(({ leader }) => leader >= 0)
  const openBefore = await readOpenProducers(kafka, await findUnstablePartitions(kafka, rowsWithLeader, signal), signal)
  if (openBefore.length === 0) return []

  // Before Kafka 3.0, coordinators do not list transactions (KIP-664).
  const listed = await kafka.transactions(signal).catch(onCode(null, 'api-not-offered'))
  const toKey = (each: OpenProducer) => `${formatPartition(each)} ${each.producerId} ${each.openSince}`
  const openAfter = new Set((await readOpenProducers(kafka, openBefore, signal)).map(toKey))
  const stillOpen = openBefore.filter((each) => openAfter.has(toKey(each)))
  if (listed === null) {
    // A transaction whose last record is younger than the longest allowed timeout does not hang. An older timestamp
    // does not prove the opposite, because the producer chooses it.
    const now = clock.now()
    const maxTimeout = Number(
      (await readBrokerConfig(kafka, view, MAX_TRANSACTION_TIMEOUT.key, signal)) ?? MAX_TRANSACTION_TIMEOUT.defaultMs,
    )
    return stillOpen.map((each) => ({
      ...classifyTransaction(each, undefined, true),
      hangs: now - each.lastTimestamp < maxTimeout ? false : 'unclear',
      lastRecordAt: each.lastTimestamp,
    }))
  }

  const byProducerId = new Map(listed.map((each) => [each.producerId, each]))
  const mayBeHidden =
    stillOpen.some(({ producerId }) => !byProducerId.has(producerId)) &&
    (lacksCoordinator(view) || !(await seesAllTransactions(kafka, view, signal)))
  return stillOpen.map((each) => classifyTransaction(each, byProducerId.get(each.producerId), mayBeHidden))
}

// The next part reads the live replicas outside the ISR, and how many records each one still has to copy. This shows
// that a copy of terabytes makes progress, long before the partition is in sync.

const indexOffsets = (answers: readonly OffsetResult[]): PartitionMap<number> => {
  const offsets = new PartitionMap<number>()
  for (const answer of answers) if (answer.offset.known) offsets.set(answer, Number(answer.offset.value))
  return offsets
}

const isOutOfSync = (id: number, { replicas, isr }: PartitionRow): boolean => replicas.includes(id) && !isr.includes(id)

/** Reads the lag of each live replica outside the ISR, in the partitions that have a leader to copy from. */
export const readLaggingReplicas = async (
  kafka: KafkaReader,
  view: MetadataView,
  signal: AbortSignal,
): Promise<readonly LaggingReplica[]> => {
  const live = view.brokers.map(({ id }) => id)
  const rows = [...view.partitions.rows()].filter((row) => row.leader >= 0 && live.some((id) => isOutOfSync(id, row)))
  if (rows.length === 0) return []

  const watermarks = indexOffsets(await kafka.offsets({ kind: 'high-watermark' }, rows, signal))
  const copies = live.map(async (broker): Promise<readonly LaggingReplica[]> => {
    const outOfSync = rows.filter((row) => isOutOfSync(broker, row))
    if (outOfSync.length === 0) return []
    const answers = await kafka.offsets({ kind: 'local-end', broker }, outOfSync, signal)
    const replicaEnds = indexOffsets(answers)

    return outOfSync.map((row, index) => {
      const [highWatermark, replicaEnd, answer] = [watermarks.get(row), replicaEnds.get(row), answers[index]?.offset]
      return {
        partition: formatPartition(row),
        broker,
        behind:
          highWatermark === undefined || replicaEnd === undefined ? null : Math.max(0, highWatermark - replicaEnd),
        end: replicaEnd ?? null,
        ...(answer?.known === false && KAFKA_ERROR_PATTERN.test(answer.why) && { refusal: answer.why }),
      }
    })
  })
  return (await Promise.all(copies)).flat()
}

/** Counts the records that these replicas still have to copy. `left` is omitted if the lag of one is not known. */
export const countRecordsToCopy = (
  { lagging }: Survey,
  isIncluded: (one: LaggingReplica) => boolean,
): { readonly left?: number } => {
  if (!lagging.known) return {}
  const behind = lagging.value.filter(isIncluded).map((one) => one.behind)
  return behind.length === 0 || behind.includes(null) ? {} : { left: sumBy(behind, Number) }
}

// The last part reads the offsets of a large cluster in chunks. It remembers silent brokers, so that each chunk does
// not wait for them again.

type LeaderOffsetKind = 'last-stable' | 'high-watermark' | 'log-start'

export interface PartitionWithLeader extends TopicPartition {
  /** -1 if the partition has no leader. */
  readonly leader: number
}

/** The number of partitions in one request. The responses take ten times the memory of what kdr keeps. */
export const LIST_OFFSETS_CHUNK_SIZE = 5000

/** Matches an error code of Kafka, which means that the broker has answered. */
const KAFKA_ERROR_PATTERN = /^[A-Z][A-Z_\d]+$/

const isOffsetUnanswered = (offset: Known<bigint>): boolean =>
  !offset.known && offset.code !== 'not-asked' && !KAFKA_ERROR_PATTERN.test(offset.why)

/** Finds the leaders that were silent for all their partitions, each with the reason. */
const findSilentLeaders = (
  rows: readonly PartitionWithLeader[],
  answers: readonly OffsetResult[],
): ReadonlyMap<number, Known<bigint>> => {
  const silent = new Map<number, Known<bigint>>()
  // -1 means that a partition has no leader. That is no broker, so it never counts as silent.
  const notSilent = new Set([-1])
  for (const [index, { leader }] of rows.entries()) {
    const offset = answers[index]?.offset
    if (offset !== undefined && isOffsetUnanswered(offset)) silent.set(leader, offset)
    else notSilent.add(leader)
  }
  for (const leader of notSilent) silent.delete(leader)
  return silent
}

/**
 * Returns a function that asks leaders for offsets, and answers in the order of `rows`. It does not ask a leader again
 * that was silent once: its partitions are then unknown for the same reason.
 */
export const createLeaderOffsetReader = (kafka: Pick<KafkaReader, 'offsets'>, signal: AbortSignal) => {
  const silent = new Map<number, Known<bigint>>()
  return async (
    kind: LeaderOffsetKind,
    rows: readonly PartitionWithLeader[],
  ): Promise<readonly (OffsetResult | undefined)[]> => {
    // A parallel request may find another silent leader meanwhile.
    const skipped = new Map(silent)
    const asked = rows.filter(({ leader }) => !skipped.has(leader))
    const answers = asked.length === 0 ? [] : await kafka.offsets({ kind }, asked, signal)
    for (const [leader, why] of findSilentLeaders(asked, answers)) silent.set(leader, why)
    const remainingAnswers = answers.values()
    return rows.map(({ topic, partition, leader }) => {
      const offset = skipped.get(leader)
      return offset === undefined ? remainingAnswers.next().value : { topic, partition, offset, leaderEpoch: null }
    })
  }
}
