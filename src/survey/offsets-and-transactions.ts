// Details that only some recoveries need: the log end offset of every replica, throttles, and open transactions.
import { KdrError } from '../errors.ts'
import { PartitionMap } from '../model/partition-map.ts'
import { partitionName } from '../model/partitions.ts'
import type { LogEnds, OpenTransaction, Throttled } from '../model/survey.ts'
import type { Clock } from '../ports/clock.ts'
import type { KafkaReader, MetadataView, ProducerState, TopicPartition, TransactionState } from '../ports/kafka.ts'
import { minutes } from '../units.ts'

/** Asks every registered broker for its own replicas. Replicas without an answer are omitted. */
export const readLogs = async (kafka: KafkaReader, view: MetadataView, signal: AbortSignal): Promise<ReadonlyMap<string, LogEnds>> => {
  const rows = [...view.partitions.rows()]
  const high = await kafka.offsets({ ask: 'high-watermark' }, rows, signal)
  const hostedBy = (id: number) => rows.filter(({ replicas }) => replicas.includes(id))
  const copies = await Promise.all(view.brokers.map(({ id }) => copiesOn(kafka, id, hostedBy(id), signal)))
  const local = new PartitionMap<Copy[]>(rows.map((row) => [row, []]))
  for (const [at, copy] of copies.flat()) local.get(at)?.push(copy)
  return new Map(
    rows.map((row, at) => {
      const offset = high[at]?.offset
      const highWatermark = offset?.known === true ? Number(offset.value) : null
      return [partitionName(row), { highWatermark, leaderEpoch: row.leaderEpoch, local: local.get(row) ?? [] }]
    }),
  )
}

type Copy = LogEnds['local'][number]
type Hosted = readonly [at: TopicPartition, copy: Copy]

const copiesOn = async (kafka: KafkaReader, broker: number, hosted: readonly TopicPartition[], signal: AbortSignal): Promise<readonly Hosted[]> => {
  if (hosted.length === 0) return []
  const [ends, epochs] = await Promise.all([
    kafka.offsets({ ask: 'local-end', broker }, hosted, signal),
    kafka.offsets({ ask: 'local-epoch', broker }, hosted, signal),
  ])
  return ends.flatMap((answer, at): Hosted[] =>
    answer.offset.known ? [[answer, { broker, end: Number(answer.offset.value), epoch: epochs[at]?.leaderEpoch ?? null }]] : [],
  )
}

/** KIP-73. The lists can be set without a rate, and rates without a list: each of them is a leftover. */
export const THROTTLE = {
  broker: ['leader.replication.throttled.rate', 'follower.replication.throttled.rate'],
  topic: ['leader.replication.throttled.replicas', 'follower.replication.throttled.replicas'],
} as const

/** Kafka's defaults are no rate and an empty list. */
const isSet = (value: string): boolean => value !== '' && value !== '9223372036854775807'

/** Throws the reason if one of them could not be read: an unread throttle does not count as removed. */
export const readThrottles = async (kafka: KafkaReader, view: MetadataView, signal: AbortSignal): Promise<readonly Throttled[]> => {
  const named = { broker: view.brokers.map(({ id }) => String(id)), topic: view.partitions.topics.map(({ name }) => name) }
  const read = async (type: 'broker' | 'topic'): Promise<readonly Throttled[]> => {
    const answers = await kafka.configs(type, named[type], THROTTLE[type], signal)
    return [...answers].flatMap(([name, configs]) => {
      if (!configs.known) throw new Error(`${type} ${name}: ${configs.why}`)
      const values = Object.fromEntries([...configs.value].flatMap(([key, value]) => (value !== null && isSet(value) ? [[key, value]] : [])))
      return Object.keys(values).length === 0 ? [] : [{ type, name, values }]
    })
  }
  return (await Promise.all([read('broker'), read('topic')])).flat()
}

/** The longest time that a coordinator leaves a transaction open. This is the default; where checkpoints commit streams it is hours. */
const LONGEST = { key: 'transaction.max.timeout.ms', otherwise: minutes(15) } as const

type Open = TopicPartition & ProducerState & { readonly openSince: bigint }

const openOn = async (kafka: KafkaReader, partitions: readonly TopicPartition[], signal: AbortSignal): Promise<readonly Open[]> =>
  (await kafka.producers(partitions, signal)).flatMap(({ producers, ...at }) => {
    if (!producers.known) throw new Error(`${partitionName(at)}: ${producers.why}`)
    return producers.value.flatMap((producer) => (producer.openSince === null ? [] : [{ ...at, ...producer, openSince: producer.openSince }]))
  })

/**
 * An open transaction keeps the last stable offset below the high watermark. Both are read at the same time. A record between the two
 * answers only makes kdr ask for the producers of one partition more.
 */
const heldBack = async (kafka: KafkaReader, led: readonly TopicPartition[], signal: AbortSignal): Promise<readonly TopicPartition[]> => {
  const [high, stable] = await Promise.all([kafka.offsets({ ask: 'high-watermark' }, led, signal), kafka.offsets({ ask: 'last-stable' }, led, signal)])
  return led.filter((_, at) => {
    const [end, last] = [high[at]?.offset, stable[at]?.offset]
    return end?.known !== true || last?.known !== true || last.value < end.value
  })
}

const brokerConfigs = async (kafka: KafkaReader, view: MetadataView, key: string, signal: AbortSignal): Promise<string | null | undefined> => {
  const names = view.brokers.slice(0, 1).map(({ id }) => String(id))
  const [configs] = (await kafka.configs('broker', names, [key], signal)).values()
  return configs?.known === true ? (configs.value.get(key) ?? null) : undefined
}

/** Coordinators hide transactions that a principal may not describe. Without an authorizer they hide none. */
const seesAll = async (kafka: KafkaReader, view: MetadataView, signal: AbortSignal): Promise<boolean> => {
  const authorizer = await brokerConfigs(kafka, view, 'authorizer.class.name', signal)
  return authorizer !== undefined && (authorizer ?? '') === ''
}

/** Transactions by producer; null before Kafka 3.0, where coordinators do not list transactions (KIP-664). */
const toldBy = async (kafka: KafkaReader, signal: AbortSignal): Promise<ReadonlyMap<bigint, TransactionState> | null> => {
  try {
    return new Map((await kafka.transactions(signal)).map((each) => [each.producerId, each]))
  } catch (thrown) {
    if (thrown instanceof KdrError && thrown.code === 'api-not-offered') return null
    throw thrown
  }
}

const judged = (open: Open, told: TransactionState | undefined, hidden: boolean): OpenTransaction => {
  const partition = partitionName(open)
  const one = { partition, producerId: open.producerId, openSince: open.openSince, state: told?.state ?? null }
  if (told === undefined) return { ...one, hangs: hidden ? 'unclear' : true }
  return told.partitions === undefined ? one : { ...one, hangs: !told.partitions.includes(partition) }
}

/** Without coordinators to ask: a transaction younger than the longest allowed one does not hang. An old time proves nothing, because the producer sets it. */
const byAge = async (
  kafka: KafkaReader,
  view: MetadataView,
  now: number,
  lasting: readonly Open[],
  signal: AbortSignal,
): Promise<readonly OpenTransaction[]> => {
  const longest = Number((await brokerConfigs(kafka, view, LONGEST.key, signal)) ?? LONGEST.otherwise)
  return lasting.map((each) => ({ ...judged(each, undefined, true), hangs: now - each.lastTimestamp < longest ? false : 'unclear' }))
}

/**
 * Open transactions of partitions that have a leader. Throws the reason if one of those could not be asked. Leaders are asked before and
 * after the coordinators, so a transaction in both answers was open when its coordinator was asked (TransactionsCommand.filterHangingTransactions).
 */
export const readOpenTransactions = async (
  kafka: KafkaReader,
  view: MetadataView,
  clock: Pick<Clock, 'now'>,
  signal: AbortSignal,
): Promise<readonly OpenTransaction[]> => {
  const led = [...view.partitions.rows()].filter(({ leader }) => leader >= 0)
  const first = await openOn(kafka, await heldBack(kafka, led, signal), signal)
  if (first.length === 0) return []
  const told = await toldBy(kafka, signal)
  const key = (each: Open) => `${partitionName(each)} ${each.producerId} ${each.openSince}`
  const still = new Set((await openOn(kafka, first, signal)).map(key))
  const lasting = first.filter((each) => still.has(key(each)))
  if (told === null) return byAge(kafka, view, clock.now(), lasting, signal)
  const hidden = lasting.some(({ producerId }) => !told.has(producerId)) && !(await seesAll(kafka, view, signal))
  return lasting.map((each) => judged(each, told.get(each.producerId), hidden))
}
