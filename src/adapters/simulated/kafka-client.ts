// How a client reaches the simulated brokers, and what it reads from their logs: offsets, epochs and records.
//
// A `Known` answer names its source, which the code calls `by`. A node that is `paused` hangs, so a request to it takes
// the client's timeout. A node that is `refusing` runs, but accepts no new connection.
import { omitUndefined } from '../../collections.ts'
import { KdrError } from '../../errors.ts'
import { advise, kdrNext } from '../../model/advice.ts'
import { type Known, known, mapKnown, unknown } from '../../model/known.ts'
import { formatPartition } from '../../model/partitions.ts'
import type {
  EpochEndResult,
  KafkaReader,
  KafkaRecord,
  OffsetQuery,
  OffsetResult,
  TopicPartition,
} from '../../ports/kafka.ts'
import type { Instant, Millis } from '../../units.ts'
import { sleepVirtual } from './clock.ts'
import type { SimCluster } from './cluster.ts'
import { getAppendStatus, getSimHighWatermark, type PendingAppend, simKafkaError } from './controller.ts'
import { isNodeUp, isSilentToKdr, type SimNode, type SimPartition, type SimRecord } from './state.ts'
import { classifyTransactions, listOpenProducers } from './transactions.ts'

/** How long a client waits for a silent broker before it uses the others' answers. */
export const SIM_CLIENT_TIMEOUT_MS: Millis = 2000

/** Waits as long as a client waits for a server that accepts connections but never answers. */
export const waitForClientTimeout = async (cluster: SimCluster, signal: AbortSignal): Promise<void> =>
  sleepVirtual(cluster.time, SIM_CLIENT_TIMEOUT_MS, signal)

/** Returns a broker that answers. Throws `no-broker-answered`, like a client that has tried all of them. */
export const connectToAnyBroker = async (cluster: SimCluster, signal: AbortSignal): Promise<SimNode> => {
  const up = cluster.brokers.find(
    (broker) => isNodeUp(broker) && broker.refusing === undefined && !isSilentToKdr(broker),
  )
  if (up !== undefined) return up
  if (cluster.brokers.some(isSilentToKdr)) await waitForClientTimeout(cluster, signal)
  throw new KdrError(`no broker of ${cluster.name} answered`, {
    code: 'no-broker-answered',
    hint: advise`see ${kdrNext('diagnose')}`,
  })
}

/** Returns why broker `id` does not answer, or null if it does. For a hung broker, this takes the client's timeout. */
export const findConnectError = async (
  cluster: SimCluster,
  id: number,
  signal: AbortSignal,
): Promise<string | null> => {
  const node = cluster.broker(id)
  if (node === undefined || node.state === 'stopped' || node.misadvertised || node.refusing !== undefined)
    return `broker ${id} refused the connection`
  if (isSilentToKdr(node)) {
    await waitForClientTimeout(cluster, signal)
    return `broker ${id} did not answer in time`
  }
  return node.serving ? null : `broker ${id} refused the connection`
}

/** Throws like a client if the broker does not answer. `what` begins the message. */
export const connectToBroker = async (
  cluster: SimCluster,
  id: number,
  what: string,
  signal: AbortSignal,
): Promise<void> => {
  const node = cluster.broker(id)
  const isSilent = node !== undefined && isSilentToKdr(node) && !node.misadvertised && node.refusing === undefined
  const why = await findConnectError(cluster, id, signal)
  if (why !== null) throw new KdrError(`${what}: ${why}`, { code: isSilent ? 'broker-silent' : 'broker-refused' })
}

/** Calls `read` for a partition if its leader answers. Otherwise it returns an unknown value with the reason. */
export const readFromSimLeader = async <T>(
  cluster: SimCluster,
  at: TopicPartition,
  signal: AbortSignal,
  read: (partition: SimPartition) => Known<T>,
): Promise<Known<T>> => {
  const partition = cluster.partition(at.topic, at.partition)
  if (partition === undefined) return unknown('UNKNOWN_TOPIC_OR_PARTITION', 'Metadata')
  if (partition.leader < 0) return unknown('LEADER_NOT_AVAILABLE', 'Metadata')
  const problem = await findConnectError(cluster, partition.leader, signal)
  return problem === null ? read(partition) : unknown(problem, `broker ${partition.leader}`)
}

/** Reads the log start offset or the log end offset of one broker's own replica, which need not be the leader. */
const readLocalOffset = async (
  cluster: SimCluster,
  at: TopicPartition,
  broker: number,
  wantsEnd: boolean,
  signal: AbortSignal,
): Promise<Known<bigint>> => {
  const by = `ListOffsets from broker ${broker}`
  const problem = await findConnectError(cluster, broker, signal)
  if (problem !== null) return unknown(problem, by)
  const partition = cluster.partition(at.topic, at.partition)
  if (partition === undefined) return unknown('UNKNOWN_TOPIC_OR_PARTITION', by)
  if (!partition.replicas.includes(broker)) return unknown('NOT_LEADER_OR_FOLLOWER', by)
  const log = cluster.getLog(broker, partition)
  return known(BigInt(wantsEnd ? log.end : log.start), by)
}

/** Returns the offset and the epoch of the last record in a broker's own log. The offset is -1 for an empty log. */
const readLocalEpoch = async (
  cluster: SimCluster,
  at: TopicPartition,
  broker: number,
  signal: AbortSignal,
): Promise<OffsetResult> => {
  const end = await readLocalOffset(cluster, at, broker, true, signal)
  const partition = cluster.partition(at.topic, at.partition)
  if (!end.known || partition === undefined) return { ...at, offset: end, leaderEpoch: null }
  const last = cluster.getLog(broker, partition).records.at(-1)
  return { ...at, offset: known(BigInt(last?.offset ?? -1), end.by), leaderEpoch: last?.epoch ?? null }
}

/** Returns the last stable offset: the first offset of the oldest open transaction, or else the high watermark. */
export const getSimLastStable = (cluster: SimCluster, partition: SimPartition): number =>
  Math.min(
    getSimHighWatermark(cluster, partition),
    ...listOpenProducers(cluster, partition).flatMap(({ openSince }) => (openSince === null ? [] : Number(openSince))),
  )

type SimOffsetKind = 'high-watermark' | 'last-stable' | 'log-start'

const getLeaderOffset = (cluster: SimCluster, kind: SimOffsetKind, partition: SimPartition): number => {
  if (kind === 'log-start') return cluster.getLog(partition.leader, partition).start
  if (kind === 'last-stable') return getSimLastStable(cluster, partition)

  // A real open transaction has at least one record. An injected hanging one may have none in the log, so count one for
  // it.
  const hangingOffset = cluster.hanging.get(partition)?.openSince ?? null
  return Math.max(getSimHighWatermark(cluster, partition), hangingOffset === null ? 0 : Number(hangingOffset) + 1)
}

/**
 * Finds the first record whose timestamp is at least `since`, or the latest record if `since` is null. Returns null if
 * there is none.
 */
const findRecordByTime = (cluster: SimCluster, since: Instant | null, partition: SimPartition): SimRecord | null => {
  const log = cluster.getLog(partition.leader, partition)
  const visible = log.records.filter(
    ({ offset }) => offset >= log.start && offset < getSimHighWatermark(cluster, partition),
  )
  if (since !== null) return visible.find(({ timestamp }) => timestamp >= since) ?? null
  return visible.reduce<SimRecord | null>(
    (latest, record) => (latest === null || record.timestamp > latest.timestamp ? record : latest),
    null,
  )
}

/** Answers ListOffsets for a time, as `findRecordByTime` does. The offset is -1 if there is no such record. */
const readOffsetByTime = async (
  cluster: SimCluster,
  since: Instant | null,
  at: TopicPartition,
  signal: AbortSignal,
): Promise<OffsetResult> => {
  const lookup = await readFromSimLeader(cluster, at, signal, (partition) =>
    known(findRecordByTime(cluster, since, partition), `ListOffsets from broker ${partition.leader}`),
  )
  const record = lookup.known ? lookup.value : null
  const offset = mapKnown(lookup, () => BigInt(record?.offset ?? -1))
  return { ...at, offset, leaderEpoch: record?.epoch ?? null, ...omitUndefined({ timestamp: record?.timestamp }) }
}

/**
 * Answers ListOffsets for the partition at this index of a request. A request that names a broker asks that broker's own
 * replica, and any other asks the leader.
 */
export const handleListOffsets = async (
  cluster: SimCluster,
  request: OffsetQuery,
  at: TopicPartition,
  index: number,
  signal: AbortSignal,
): Promise<OffsetResult> => {
  const leaderEpoch = cluster.partition(at.topic, at.partition)?.epoch ?? null
  if (request.kind === 'local-epoch') return readLocalEpoch(cluster, at, request.broker, signal)
  if (request.kind === 'latest-time') return readOffsetByTime(cluster, null, at, signal)
  if (request.kind === 'since') return readOffsetByTime(cluster, request.time, at, signal)
  if (request.kind === 'since-each') return readOffsetByTime(cluster, request.times[index] ?? Infinity, at, signal)

  const readFromLeader = (kind: SimOffsetKind) => (partition: SimPartition) =>
    known(BigInt(getLeaderOffset(cluster, kind, partition)), `ListOffsets from broker ${partition.leader}`)
  const offset = await ('broker' in request
    ? readLocalOffset(cluster, at, request.broker, request.kind === 'local-end', signal)
    : readFromSimLeader(cluster, at, signal, readFromLeader(request.kind)))
  return { ...at, offset, leaderEpoch: offset.known ? leaderEpoch : null }
}

/** Answers OffsetForLeaderEpoch: where this epoch ends in the leader's log. The current epoch ends at the log's end. */
export const handleOffsetForEpoch = async (
  cluster: SimCluster,
  at: TopicPartition & { epoch: number },
  signal: AbortSignal,
): Promise<EpochEndResult> => {
  const found = await readFromSimLeader(cluster, at, signal, (partition) => {
    const { leader, epoch } = partition
    const log = cluster.getLog(leader, partition)
    return known(
      at.epoch >= epoch ? { epoch, end: log.end } : log.endOfEpoch(at.epoch),
      `OffsetForLeaderEpoch from broker ${leader}`,
    )
  })
  return {
    topic: at.topic,
    partition: at.partition,
    endOffset: mapKnown(found, ({ end }) => BigInt(end)),
    epoch: found.known ? found.value.epoch : null,
  }
}

/** The records that a read_committed consumer gets, and the offset of its next fetch. */
const readCommittedRecords = (cluster: SimCluster, partition: SimPartition, from: number, maxBytes: number) => {
  const replicated = cluster
    .getLog(partition.leader, partition)
    .records.slice(from, getSimHighWatermark(cluster, partition))
  const { aborted, open } = classifyTransactions(replicated)
  const records: KafkaRecord[] = []
  let [bytes, next] = [0, from]
  for (const record of replicated) {
    // The 70 bytes are a rough allowance for the headers of the batch and the record.
    bytes += 70 + (record.key?.length ?? 0) + (record.value?.length ?? 0)
    // Stop at the first record of an open transaction, or at the size limit. The first record is always returned.
    if (record === open[0] || (bytes > maxBytes && records.length > 0)) break

    next = record.offset + 1
    if (record.transaction?.marker !== undefined || aborted.has(record)) continue
    records.push({ offset: BigInt(record.offset), timestamp: record.timestamp, key: record.key, value: record.value })
  }
  return { records, next: BigInt(next) }
}

/**
 * Waits until `ready` returns true, and checks it after every change of the cluster. Returns false if the timeout
 * passes first.
 */
export const waitForSimState = async (
  cluster: SimCluster,
  timeoutMs: Millis,
  signal: AbortSignal,
  ready: () => boolean,
): Promise<boolean> => {
  if (ready()) return true

  // Sleep for the whole timeout, and abort that sleep as soon as the condition is true.
  const woken = new AbortController()
  const unwatch = cluster.watch(() => {
    if (ready()) woken.abort()
  })
  const readyOrAborted = AbortSignal.any([woken.signal, signal])
  try {
    await sleepVirtual(cluster.time, timeoutMs, readyOrAborted)
    return false
  } catch (error) {
    if (!woken.signal.aborted) throw error
    return true
  } finally {
    unwatch()
  }
}

/** Answers a Fetch with read_committed. It waits up to `options.maxWait` for records at this offset. */
export const handleFetch = async (
  cluster: SimCluster,
  at: TopicPartition,
  offset: bigint,
  options: Parameters<KafkaReader['fetch']>[2],
  signal: AbortSignal,
) => {
  const what = `cannot fetch ${formatPartition(at)}`
  const lookup = await readFromSimLeader(cluster, at, signal, (partition) => known(partition, 'Metadata'))
  if (!lookup.known) throw new KdrError(`${what}: ${lookup.why}`, { code: 'no-leader' })

  const partition = lookup.value
  const { leader } = partition
  const fetchOffset = Number(offset)
  const log = cluster.getLog(leader, partition)
  if (fetchOffset < log.start || fetchOffset > log.end) throw simKafkaError('OFFSET_OUT_OF_RANGE', what)

  const isLeaderGone = () => partition.leader !== leader || !cluster.isUp(leader)
  await waitForSimState(
    cluster,
    options.maxWait,
    signal,
    () => isLeaderGone() || getSimHighWatermark(cluster, partition) > fetchOffset,
  )
  if (isLeaderGone()) throw simKafkaError('NOT_LEADER_OR_FOLLOWER', what)
  return readCommittedRecords(cluster, partition, fetchOffset, options.maxBytes)
}

/** How long a request may wait: for the controller, or until the ISR has the records. */
export const SIM_REQUEST_TIMEOUT_MS = 5000

/**
 * Waits until an append is acknowledged or has failed, and returns its status. After the timeout, the status is
 * `waiting`.
 */
export const waitForAppend = async (
  cluster: SimCluster,
  pending: PendingAppend,
  signal: AbortSignal,
): Promise<ReturnType<typeof getAppendStatus>> => {
  let status = getAppendStatus(cluster, pending)
  await waitForSimState(cluster, SIM_REQUEST_TIMEOUT_MS, signal, () => {
    status = getAppendStatus(cluster, pending)
    return status !== 'waiting'
  })
  return status
}

/** Waits until the cluster can change topics. Throws Kafka's own error if it cannot. */
export const waitForSimController = async (cluster: SimCluster, what: string, signal: AbortSignal): Promise<void> => {
  // Without a broker, the leader of the KRaft controllers accepts the requests that brokers would forward.
  if (cluster.mode === 'zookeeper' || cluster.ensemble.leader === null) await connectToAnyBroker(cluster, signal)
  if (!(await waitForSimState(cluster, SIM_REQUEST_TIMEOUT_MS, signal, () => cluster.hasActiveController)))
    throw simKafkaError('REQUEST_TIMED_OUT', what)
}

/** Calls `ask` for all keys at once, and returns the results by key. */
export const requestEach = async <Key, T>(
  keys: readonly Key[],
  ask: (key: Key) => Promise<T>,
): Promise<ReadonlyMap<Key, T>> => new Map(await Promise.all(keys.map(async (key) => [key, await ask(key)] as const)))
