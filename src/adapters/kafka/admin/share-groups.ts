// Reads and sets the start offsets of share groups. They commit no offsets, so OffsetFetch shows nothing of them.
import { inChunks } from '../../../collections.ts'
import { errorMessage, unlessAborted } from '../../../errors.ts'
import { SHARE_STATE_TOPIC } from '../../../model/client-view.ts'
import { computeCoordinatorPartition, SHARE_GROUP_PROTOCOL } from '../../../model/contents.ts'
import { type Known, listKnownValues, mapKnown, unknown } from '../../../model/known.ts'
import { formatPartition } from '../../../model/partitions.ts'
import { mapConcurrently } from '../../../ports/async.ts'
import type { KafkaReader } from '../../../ports/kafka.ts'
import type { GroupOffset } from '../../../ports/kafka-backup.ts'
import { poll } from '../../../ports/retry.ts'
import { MIB, seconds } from '../../../units.ts'
import { systemClock } from '../../system/clock.ts'
import type { ClusterClient } from '../connection/cluster.ts'
import { knownUnlessRefused, settleAll } from '../connection/failures.ts'
import { ADMIN_RETRIES, findGroupCoordinator } from '../connection/routing.ts'
import { ListGroups } from '../messages/groups.ts'
import {
  AlterShareGroupOffsets,
  DescribeShareGroupOffsets,
  parseShareStateRecord,
  type ShareStateRecord,
  toSharePartitionKey,
} from '../messages/share-groups.ts'
import { COORDINATOR_RETRY_CODES, throwOnKafkaError, UNKNOWN_TOPIC_OR_PARTITION } from '../protocol/error-codes.ts'
import type { ResponseOf, ResponseStatus } from '../protocol/message.ts'

const SHARE_GROUPS_PER_REQUEST = 50
const OFFSETS_PER_REQUEST = 200
/**
 * The retries while a coordinator loads. They are short, so that they end within the time limit for reading the
 * cluster's state.
 */
const READ_RETRIES = { every: 250, timeout: seconds(3) }

/**
 * Returns the first error of the group or of one of its partitions, except the `ignored` ones. If there is none, it
 * returns the answer itself.
 */
const findError = (
  answer: ResponseStatus & { readonly topics: readonly { readonly partitions: readonly ResponseStatus[] }[] },
  ignored: readonly number[] = [],
): ResponseStatus =>
  [answer, ...answer.topics.flatMap(({ partitions }) => partitions)].find(
    ({ error }) => error !== 0 && !ignored.includes(error),
  ) ?? answer

/** A share group's start offset in one partition. `key` identifies its records in `__share_group_state`. */
type ShareStart = GroupOffset & { readonly key: string }
type ShareGroupRow = readonly [group: string, offsets: Known<readonly ShareStart[]>]

const toShareGroupRow = (answer: ResponseOf<typeof DescribeShareGroupOffsets>[number], by: string): ShareGroupRow => {
  const offsets = answer.topics.flatMap(({ topic, id, partitions }) =>
    partitions
      .filter(({ error, offset }) => error === 0 && offset >= 0n)
      .map(({ partition, offset, leaderEpoch }) => ({
        topic,
        partition,
        offset,
        leaderEpoch,
        metadata: null,
        key: toSharePartitionKey(answer.group, id, partition),
      })),
  )
  // A topic that was deleted just now has no offsets to lose.
  return [answer.group, knownUnlessRefused(findError(answer, [UNKNOWN_TOPIC_OR_PARTITION]), offsets, by)]
}

const readBrokerShareGroups = async (
  cluster: ClusterClient,
  endpoint: string,
  signal: AbortSignal,
): Promise<readonly ShareGroupRow[]> => {
  const by = `DescribeShareGroupOffsets from ${endpoint}`
  const { groups } = await cluster.request(endpoint, 'read', ListGroups, null, signal)
  const ids = groups.filter(({ protocolType }) => protocolType === SHARE_GROUP_PROTOCOL).map(({ id }) => id)
  const rows: ShareGroupRow[] = []
  for (const chunk of inChunks(ids, SHARE_GROUPS_PER_REQUEST)) {
    const read = poll(systemClock, () => cluster.request(endpoint, 'read', DescribeShareGroupOffsets, chunk, signal), {
      ...READ_RETRIES,
      until: (answers) => !answers.some((answer) => COORDINATOR_RETRY_CODES.includes(findError(answer).error)),
      signal,
    })
    const onFailure = unlessAborted(signal, (error) =>
      chunk.map((group): ShareGroupRow => [group, unknown(errorMessage(error), by)]),
    )
    rows.push(...(await read.then((answers) => answers.map((answer) => toShareGroupRow(answer, by)), onFailure)))
  }
  return rows
}

// The start offset that Kafka reports for a share group can be too low. Kafka stores it together with an
// acknowledgement, but before that acknowledgement has moved it. So it is one write behind, and stays so while the
// group is idle. The code below corrects it from the acknowledgements in `__share_group_state`.

/** kdr reads this many of the last records of a partition. Kafka writes the state of idle groups again every 5 min. */
const STATE_TAIL_RECORDS = 20_000n
const STATE_TIMEOUT_MS = seconds(10)
const PARALLEL_STATE_READS = 8

type StateReader = Pick<KafkaReader, 'offsets' | 'fetch'>

/**
 * Returns the first offset from `start` on that is not done. A done record is acknowledged or archived. With start 10
 * and the done ranges 10-14 and 17-19, the result is 15. The state records before the last snapshot do not count,
 * because the snapshot replaces them.
 */
export const skipDoneRecords = (start: bigint, records: readonly ShareStateRecord[]): bigint =>
  records
    .slice(
      Math.max(
        0,
        records.findLastIndex(({ isSnapshot }) => isSnapshot),
      ),
    )
    .flatMap(({ done }) => done)
    .sort((a, b) => Number(a.first - b.first))
    .reduce((next, { first, last }) => (first <= next && next <= last ? last + 1n : next), start)

/** Reads the last records of one partition of `__share_group_state`. */
const readStateTail = async (reader: StateReader, partition: number, signal: AbortSignal) => {
  const statePartition = { topic: SHARE_STATE_TOPIC, partition }
  const readOffset = async (kind: 'log-start' | 'high-watermark') => {
    const [answer] = await reader.offsets({ kind }, [statePartition], signal)
    if (answer?.offset.known !== true)
      throw new Error(`the offsets of ${formatPartition(statePartition)} could not be read`)
    return answer.offset.value
  }
  const [start, end] = await Promise.all([readOffset('log-start'), readOffset('high-watermark')])

  const states: ShareStateRecord[] = []
  for (let position = end - start > STATE_TAIL_RECORDS ? end - STATE_TAIL_RECORDS : start; position < end;) {
    const { records, next } = await reader.fetch(statePartition, position, { maxBytes: MIB, maxWait: 100 }, signal)
    if (next <= position) throw new Error(`${formatPartition(statePartition)} ends before ${end}`)
    for (const record of records) states.push(parseShareStateRecord(record))
    position = next
  }
  return states
}

/**
 * Returns the corrected start offsets by their key. If kdr cannot read `__share_group_state`, the reported offset
 * stays: the group then gets some records twice, but skips none.
 */
const advanceStarts = async (
  cluster: ClusterClient,
  reader: StateReader,
  starts: readonly ShareStart[],
  signal: AbortSignal,
): Promise<ReadonlyMap<string, bigint>> => {
  const advanced = new Map<string, bigint>()
  if (starts.length === 0) return advanced
  const { answer } = await cluster.metadata([SHARE_STATE_TOPIC], signal)
  const partitionCount = answer.topics.find(({ name }) => name === SHARE_STATE_TOPIC)?.count ?? 0
  if (partitionCount === 0) return advanced

  const byPartition = Map.groupBy(starts, ({ key }) => computeCoordinatorPartition(key, partitionCount))
  await mapConcurrently([...byPartition], PARALLEL_STATE_READS, async ([partition, partitionStarts]) => {
    const tail = readStateTail(reader, partition, systemClock.deadline(STATE_TIMEOUT_MS, signal))
    const byKey = Map.groupBy(await tail.catch(unlessAborted(signal, () => [])), ({ key }) => key)
    for (const { key, offset } of partitionStarts) advanced.set(key, skipDoneRecords(offset, byKey.get(key) ?? []))
  })
  return advanced
}

/** Returns the start offsets of the share groups of all brokers that answer. */
export const readShareGroupOffsets = async (
  cluster: ClusterClient,
  reader: StateReader,
  signal: AbortSignal,
): Promise<ReadonlyMap<string, Known<readonly GroupOffset[]>>> => {
  const endpoints = [...(await cluster.brokerEndpoints(signal)).values()]
  const requests = endpoints.map((endpoint) => readBrokerShareGroups(cluster, endpoint, signal))
  const { values } = await settleAll(requests, signal)

  // Several brokers list a group while it moves. The answer of its coordinator comes last, and counts.
  const groups = new Map(values.flat().sort(([, a], [, b]) => Number(a.known) - Number(b.known)))

  const advanced = await advanceStarts(cluster, reader, listKnownValues([...groups.values()]).flat(), signal)
  const advance = ({ key, ...row }: ShareStart): GroupOffset => ({ ...row, offset: advanced.get(key) ?? row.offset })
  return new Map(Array.from(groups, ([group, read]) => [group, mapKnown(read, (starts) => starts.map(advance))]))
}

/**
 * The errors after which kdr retries. The first use of share groups creates `__share_group_state`, and a coordinator
 * may not know a new topic yet.
 */
const ALTER_RETRY_CODES = [...COORDINATOR_RETRY_CODES, UNKNOWN_TOPIC_OR_PARTITION]

/**
 * Sets the start offsets of a share group. Throws `api-not-offered`, or Kafka's error, which is `kafka-non-empty-group`
 * if the group has members.
 */
export const alterShareGroupOffsets = async (
  cluster: ClusterClient,
  group: string,
  offsets: readonly GroupOffset[],
  signal: AbortSignal,
): Promise<void> => {
  for (const chunk of inChunks(offsets, OFFSETS_PER_REQUEST)) {
    const alter = async (): Promise<ResponseStatus> => {
      const coordinator = await findGroupCoordinator(cluster, 'write', group, signal)
      if (typeof coordinator !== 'string') return coordinator
      const request = { group, offsets: chunk }
      return findError(
        await cluster.request(coordinator, 'write', AlterShareGroupOffsets, request, signal, ADMIN_RETRIES.timeout),
      )
    }
    const { error, message } = await poll(systemClock, alter, {
      ...ADMIN_RETRIES,
      until: (last) => !ALTER_RETRY_CODES.includes(last.error),
      signal,
    })
    throwOnKafkaError(`cannot set the offsets of share group ${group}`, error, message)
  }
}
