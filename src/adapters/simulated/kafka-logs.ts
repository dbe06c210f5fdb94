// What a client reads from the simulated logs: their end offsets, their epochs and their records.
import { KdrError } from '../../errors.ts'
import { type Known, known, unknown } from '../../model/known.ts'
import type { EpochAnswer, KafkaRecord, OffsetAnswer, OffsetQuestion, TopicPartition } from '../../ports/kafka.ts'
import type { Instant, Millis } from '../../units.ts'
import { pass } from './clock.ts'
import type { Cluster } from './cluster.ts'
import { isUp, type SimMember, type SimPartition, type SimRecord } from './state.ts'
import { highWatermark, kafkaError } from './topics.ts'

/** How long a client waits for a silent broker before it uses the others' answers. */
export const PATIENCE: Millis = 2000

/** Waits as a client does for a peer that accepts connections but never answers. */
export const outwait = async (cluster: Cluster, signal: AbortSignal): Promise<void> => pass(cluster.time, PATIENCE, signal)

/** A broker that answers. Throws `no-broker-answered`, like a client that has tried all of them. */
export const anyBroker = async (cluster: Cluster, signal: AbortSignal): Promise<SimMember> => {
  const up = cluster.brokers.find(isUp)
  if (up !== undefined) return up
  if (cluster.brokers.some((broker) => broker.state === 'paused')) await outwait(cluster, signal)
  throw new KdrError(`no broker of ${cluster.name} answered`, { code: 'no-broker-answered', hint: 'see kdr diagnose' })
}

/** Why broker `id` does not answer; null: it does. With a silent broker, this takes a while. */
export const unreachable = async (cluster: Cluster, id: number, signal: AbortSignal): Promise<string | null> => {
  const member = cluster.broker(id)
  if (member === undefined || member.state === 'stopped' || member.misled) return `broker ${id} refused the connection`
  if (member.state === 'paused') {
    await outwait(cluster, signal)
    return `broker ${id} did not answer in time`
  }
  return member.serving ? null : `broker ${id} refused the connection`
}

/** One answer for each partition from its leader, or why there is none. */
export const fromLeader = async <T>(
  cluster: Cluster,
  at: TopicPartition,
  signal: AbortSignal,
  read: (partition: SimPartition) => Known<T>,
): Promise<Known<T>> => {
  const partition = cluster.partition(at.topic, at.partition)
  if (partition === undefined) return unknown('UNKNOWN_TOPIC_OR_PARTITION', 'Metadata')
  if (partition.leader < 0) return unknown('LEADER_NOT_AVAILABLE', 'Metadata')
  const problem = await unreachable(cluster, partition.leader, signal)
  return problem === null ? read(partition) : unknown(problem, `broker ${partition.leader}`)
}

const localOffset = async (cluster: Cluster, at: TopicPartition, broker: number, end: boolean, signal: AbortSignal): Promise<Known<bigint>> => {
  const by = `ListOffsets from broker ${broker}`
  const problem = await unreachable(cluster, broker, signal)
  if (problem !== null) return unknown(problem, by)
  const partition = cluster.partition(at.topic, at.partition)
  if (partition === undefined) return unknown('UNKNOWN_TOPIC_OR_PARTITION', by)
  if (!partition.replicas.includes(broker)) return unknown('NOT_LEADER_OR_FOLLOWER', by)
  const log = cluster.logOf(broker, partition)
  return known(BigInt(end ? log.end : log.start), by)
}

/** The last record in the broker's own log; an empty log answers -1. */
const answerLocalEpoch = async (cluster: Cluster, at: TopicPartition, broker: number, signal: AbortSignal): Promise<OffsetAnswer> => {
  const end = await localOffset(cluster, at, broker, true, signal)
  const partition = cluster.partition(at.topic, at.partition)
  if (!end.known || partition === undefined) return { ...at, offset: end, leaderEpoch: null }
  const last = cluster.logOf(broker, partition).records.at(-1)
  return { ...at, offset: known(BigInt(last?.offset ?? -1), end.by), leaderEpoch: last?.epoch ?? null }
}

/** The last stable offset: before the first record of an open transaction. */
export const lastStable = (cluster: Cluster, partition: SimPartition): number => {
  const open = cluster.hanging.get(partition)?.openSince ?? null
  return Math.min(highWatermark(cluster, partition), open === null ? Number.POSITIVE_INFINITY : Number(open))
}

const markOf = (cluster: Cluster, ask: 'high-watermark' | 'last-stable' | 'log-start', partition: SimPartition): number => {
  if (ask === 'log-start') return cluster.logOf(partition.leader, partition).start
  if (ask === 'last-stable') return lastStable(cluster, partition)
  // An open transaction has at least its first record. The seeded one has none in the log, so it is added here.
  const open = cluster.hanging.get(partition)?.openSince ?? null
  return Math.max(highWatermark(cluster, partition), open === null ? 0 : Number(open) + 1)
}

/** The record for a question by time; null where there is none. */
const recordByTime = (cluster: Cluster, since: Instant | null, partition: SimPartition): SimRecord | null => {
  const log = cluster.logOf(partition.leader, partition)
  const readers = log.records.filter(({ offset }) => offset >= log.start && offset < highWatermark(cluster, partition))
  if (since !== null) return readers.find(({ timestamp }) => timestamp >= since) ?? null
  return readers.reduce<SimRecord | null>((latest, record) => (latest === null || record.timestamp > latest.timestamp ? record : latest), null)
}

const answerByTime = async (cluster: Cluster, since: Instant | null, at: TopicPartition, signal: AbortSignal): Promise<OffsetAnswer> => {
  const found = await fromLeader(cluster, at, signal, (partition) =>
    known(recordByTime(cluster, since, partition), `ListOffsets from broker ${partition.leader}`),
  )
  const record = found.known ? found.value : null
  return {
    ...at,
    offset: found.known ? known(BigInt(record?.offset ?? -1), found.by) : found,
    leaderEpoch: record?.epoch ?? null,
    ...(record === null ? {} : { timestamp: record.timestamp }),
  }
}

export const answerOffset = async (cluster: Cluster, question: OffsetQuestion, at: TopicPartition, signal: AbortSignal): Promise<OffsetAnswer> => {
  const leaderEpoch = cluster.partition(at.topic, at.partition)?.epoch ?? null
  if (question.ask === 'local-epoch') return answerLocalEpoch(cluster, at, question.broker, signal)
  if (question.ask === 'latest-time') return answerByTime(cluster, null, at, signal)
  if (question.ask === 'since') return answerByTime(cluster, question.time, at, signal)
  if ('broker' in question) {
    const offset = await localOffset(cluster, at, question.broker, question.ask === 'local-end', signal)
    return { ...at, offset, leaderEpoch: offset.known ? leaderEpoch : null }
  }
  const read = (partition: SimPartition) => known(BigInt(markOf(cluster, question.ask, partition)), `ListOffsets from broker ${partition.leader}`)
  const offset = await fromLeader(cluster, at, signal, read)
  return { ...at, offset, leaderEpoch: offset.known ? leaderEpoch : null }
}

export const answerEpoch = async (cluster: Cluster, at: TopicPartition & { readonly epoch: number }, signal: AbortSignal): Promise<EpochAnswer> => {
  let epoch: number | null = null
  const endOffset = await fromLeader(cluster, at, signal, (partition) => {
    const by = `OffsetForLeaderEpoch from broker ${partition.leader}`
    const log = cluster.logOf(partition.leader, partition)
    const found = at.epoch >= partition.epoch ? { epoch: partition.epoch, end: log.end } : log.endOfEpoch(at.epoch)
    epoch = found.epoch
    return known(BigInt(found.end), by)
  })
  return { topic: at.topic, partition: at.partition, endOffset, epoch }
}

const readable = (cluster: Cluster, partition: SimPartition, from: number, maxBytes: number): readonly KafkaRecord[] => {
  const records: KafkaRecord[] = []
  let bytes = 0
  for (const record of cluster.logOf(partition.leader, partition).records.slice(from, highWatermark(cluster, partition))) {
    bytes += 70 + (record.key?.length ?? 0) + (record.value?.length ?? 0)
    if (bytes > maxBytes && records.length > 0) break
    records.push({ offset: BigInt(record.offset), timestamp: record.timestamp, key: record.key, value: record.value })
  }
  return records
}

/** Waits until `ready` is true, which it checks after every change; false after `length`. */
export const until = async (cluster: Cluster, length: Millis, signal: AbortSignal, ready: () => boolean): Promise<boolean> => {
  if (ready()) return true
  const woken = new AbortController()
  const unwatch = cluster.watch(() => {
    if (ready()) woken.abort()
  })
  const either = AbortSignal.any([woken.signal, signal])
  try {
    await pass(cluster.time, length, either)
    return false
  } catch (thrown) {
    if (!woken.signal.aborted) throw thrown
    return true
  } finally {
    unwatch()
  }
}

export const fetchFrom = async (cluster: Cluster, at: TopicPartition, offset: bigint, options: { maxBytes: number; maxWait: Millis }, signal: AbortSignal) => {
  const found = await fromLeader(cluster, at, signal, (partition) => known(partition, 'Metadata'))
  if (!found.known) throw new KdrError(`cannot fetch ${at.topic}-${at.partition}: ${found.why}`, { code: 'no-leader' })
  const partition = found.value
  const from = Number(offset)
  const log = cluster.logOf(partition.leader, partition)
  if (from < log.start || from > log.end) throw kafkaError('OFFSET_OUT_OF_RANGE', `cannot fetch ${at.topic}-${at.partition}`)
  const leader = partition.leader
  await until(cluster, options.maxWait, signal, () => partition.leader !== leader || !cluster.up(leader) || highWatermark(cluster, partition) > from)
  if (partition.leader !== leader || !cluster.up(leader)) throw kafkaError('NOT_LEADER_OR_FOLLOWER', `cannot fetch ${at.topic}-${at.partition}`)
  const records = readable(cluster, partition, from, options.maxBytes)
  return { records, next: (records.at(-1)?.offset ?? offset - 1n) + 1n }
}
