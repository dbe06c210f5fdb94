// Reads the evidence that a blocked thread is free again, for a debt whose answer kdr can no longer receive: its sender
// has ended, or the broker has closed the idle connection.
//
// When a debt becomes overdue, kdr notes marks: values that cannot change while the outage lasts.
// - `metadata`, for ZooKeeper: a hash of the broker's Metadata, which changes only through ZooKeeper.
// - `metadata`, for a disk: the epochs of partitions that the broker leads. A restart raises all of them.
// - `ends`: the log end offset of each replica on the broker. A log that grows has a disk that works, and the write
//   that has hung completes as soon as its disk does.
import { createHash } from 'node:crypto'
import { inChunks } from '../../../collections.ts'
import { hasCode } from '../../../errors.ts'
import { formatPartition } from '../../../model/partitions.ts'
import type { TopicPartition } from '../../../ports/kafka.ts'
import { DescribeConfigs } from '../messages/configs.ts'
import { Metadata, type MetadataResponse } from '../messages/metadata.ts'
import { DEBUGGING_REPLICA_ID, LATEST_TIMESTAMP, ListOffsets, READ_UNCOMMITTED } from '../messages/records.ts'
import type { Debt, DebtMarks } from './debts.ts'
import type { AskBroker, BlockingRequest } from './requests.ts'

type Debtor = Pick<Debt, 'endpoint' | 'brokers' | 'kind'>

/** A broker's present values of the marks. */
type BrokerState = Omit<DebtMarks, 'suspects'>

const MAX_EPOCH_MARKS = 20
/** How many requests for single partitions kdr sends without waiting for their answers. */
const PIPELINED_REQUESTS = 25

const hashText = (text: string): string => createHash('sha256').update(text).digest('hex')

const hashMetadata = ({ controllerId, brokers, topics }: MetadataResponse): string => {
  const rows = topics.map(({ name, id, partitions }) =>
    hashText([name, id, ...partitions.map(({ leaderEpoch, isr }) => `${leaderEpoch}:${isr}`)].join(' ')),
  )
  return hashText(`${controllerId} ${brokers.map(({ id }) => id).toSorted()} ${rows.toSorted()}`)
}

/** Reads one setting of a broker. Returns null if it does not show it. */
export const readBrokerSetting = async (ask: AskBroker, { endpoint, brokers }: Omit<Debtor, 'kind'>, key: string) => {
  const request = { type: 'broker' as const, names: brokers.map(String), keys: [key] }
  // A broker answers only for its own id.
  const answers = await ask(endpoint, DescribeConfigs, request).catch(() => null)
  return answers?.find(({ error }) => error === 0)?.values.get(key) ?? null
}

/** Reads a broker's state, with the partitions of which it has a replica. Throws if the broker does not answer. */
export const readBrokerState = async (ask: AskBroker, { endpoint, brokers, kind }: Debtor) => {
  const metadata = await ask(endpoint, Metadata, null)
  if (kind === 'zookeeper') return { metadata: { hash: hashMetadata(metadata) }, ends: {}, hosted: [] }

  const hosted = metadata.topics.flatMap(({ name: topic, partitions }) =>
    partitions.flatMap((row) => (row.replicas.some((id) => brokers.includes(id)) ? [{ ...row, topic }] : [])),
  )
  const fields = { replica: DEBUGGING_REPLICA_ID, isolation: READ_UNCOMMITTED, timestamp: LATEST_TIMESTAMP }
  const ends = (await ask(endpoint, ListOffsets, { ...fields, partitions: hosted })).filter(({ error }) => error === 0)
  return {
    metadata: Object.fromEntries(hosted.map((row) => [formatPartition(row), String(row.leaderEpoch)])),
    ends: Object.fromEntries(ends.map((row) => [formatPartition(row), String(row.offset)])),
    hosted,
  }
}

/**
 * Finds the partition for which a lookup waits. It repeats the lookup for one partition after the other, on one
 * connection, and so blocks one more thread. Returns null if all are answered: the broker was only slow.
 */
const findBlockedPartition = async (
  askOne: (partition: TopicPartition) => Promise<unknown>,
  partitions: readonly TopicPartition[],
): Promise<TopicPartition | null> => {
  for (const chunk of inChunks(partitions, PIPELINED_REQUESTS)) {
    const results = await Promise.allSettled(chunk.map(askOne))
    const blocked = results.findIndex((each) => each.status === 'rejected' && hasCode(each.reason, 'broker-silent'))
    if (blocked >= 0) return chunk[blocked] as TopicPartition
  }
  return null
}

/**
 * Notes the marks of a request that has become overdue. Returns null if it turns out not to be blocked. Throws if the
 * broker does not answer other requests either.
 */
export const readMarks = async (
  ask: AskBroker,
  debtor: Debtor,
  request: BlockingRequest,
): Promise<DebtMarks | null> => {
  const { hosted, ...state } = await readBrokerState(ask, debtor)
  if (debtor.kind === 'zookeeper') return { ...state, suspects: [] }

  const led = hosted.filter(({ leader }) => debtor.brokers.includes(leader)).slice(0, MAX_EPOCH_MARKS)
  const metadata = Object.fromEntries(led.map((row) => [formatPartition(row), String(row.leaderEpoch)]))
  const withSuspects = (rows: readonly TopicPartition[]): DebtMarks => {
    const suspects = rows.map(formatPartition)
    // Every fetch reads the debts, so a lookup keeps only the end that it needs.
    const kept = Object.entries(state.ends).filter(([name]) => debtor.kind !== 'lookup' || suspects.includes(name))
    return { metadata, ends: Object.fromEntries(kept), suspects }
  }
  const { partitions = hosted, askOne } = request
  // The request waits for a directory. If the broker has several, kdr cannot tell which logs are in that one.
  if (debtor.kind === 'log-dirs')
    return withSuspects((await readBrokerSetting(ask, debtor, 'log.dirs'))?.includes(',') ? [] : hosted)
  if (askOne === undefined || partitions.length === 1) return withSuspects(partitions)

  const blocked = await findBlockedPartition((row) => askOne(ask, debtor.endpoint, row), partitions)
  return blocked && withSuspects([blocked])
}

const hasGrown = (name: string, then: BrokerState, now: BrokerState): boolean =>
  now.ends[name] !== undefined && now.ends[name] !== then.ends[name]

/** Whether ZooKeeper has worked since the marks were noted, or the broker with the stalled disk has restarted. */
export const hasMetadataChanged = ({ metadata }: DebtMarks, now: BrokerState): boolean =>
  Object.keys(metadata).length > 0 && Object.entries(metadata).every(([name, value]) => now.metadata[name] !== value)

/**
 * Whether a log on the stalled disk has grown, or is no longer on this broker. A fetch from several logs may wait for
 * any of them, so all must have.
 */
export const hasStallEnded = (kind: Debt['kind'], marks: DebtMarks, now: BrokerState): boolean => {
  const isSound = (name: string) => hasGrown(name, marks, now) || now.metadata[name] === undefined
  return kind === 'fetch' ? marks.suspects.every(isSound) : marks.suspects.some(isSound)
}

/** Whether a request needs only logs that have grown since the marks were noted, and not the one that has stalled. */
export const needsOnlySoundLogs = ({ partitions }: BlockingRequest, marks: DebtMarks, now: BrokerState): boolean => {
  const stalled = marks.suspects.length === 1 ? marks.suspects[0] : null
  return partitions?.map(formatPartition).every((name) => name !== stalled && hasGrown(name, marks, now)) ?? false
}
