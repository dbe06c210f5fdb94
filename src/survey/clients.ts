// Finds the clients that use a cluster right now: groups with members, and producers. Kafka lists no producers, so kdr
// watches whether the log end offsets move, and looks for open transactions.
import { inChunks, unique } from '../collections.ts'
import { unlessAborted } from '../errors.ts'
import {
  type ClusterContents,
  hasLoadModeConfigs,
  type RunningClients,
  type RunningGroup,
  type WrittenTopic,
} from '../model/contents.ts'
import { formatPartition } from '../model/partitions.ts'
import type { TopicPartition } from '../ports/kafka.ts'
import type { ReadPorts } from '../ports/world.ts'
import type { Millis } from '../units.ts'
import { LIST_OFFSETS_CHUNK_SIZE } from './replica-details.ts'

/** How long kdr watches the end offsets. This is long enough for a producer that writes once a second. */
const WATCH_PRODUCERS_MS: Millis = 1500

type ClientPorts = Pick<ReadPorts, 'kafka' | 'backup' | 'clock' | 'platform'>
type WatchedPartition = TopicPartition & { readonly end: bigint }

/**
 * Lists the partitions to watch, and those whose offsets are unknown. It skips topics that never had a record, and
 * topics that a restore is loading, whose producer is kdr.
 */
const listWatchedPartitions = ({ topics }: ClusterContents) => {
  const unread: TopicPartition[] = []
  const watched = [...topics].flatMap(([topic, { partitions, overrides }]): readonly WatchedPartition[] => {
    if (overrides.known && hasLoadModeConfigs(overrides.value)) return []
    const rows: WatchedPartition[] = []
    for (const [partition, extent] of partitions.entries())
      if (extent.known) rows.push({ topic, partition, end: extent.value.end })
      else unread.push({ topic, partition })
    return rows.some(({ end }) => end > 0n) ? rows : []
  })
  return { watched, unread }
}

/**
 * Lists the topics in which a producer could go unseen. Partitions without a leader do not count: no producer can write
 * to them, and replacing their topic repairs them.
 */
const listUnwatchedTopics = async (
  { backup }: ClientPorts,
  unread: readonly TopicPartition[],
  signal: AbortSignal,
): Promise<readonly string[]> => {
  if (unread.length === 0) return []
  const names = unique(unread.map(({ topic }) => topic))
  const listing = await backup.topics(names, signal).catch(unlessAborted(signal, () => null))
  const leaderless = new Set(
    listing?.topics.flatMap(({ name, partitions }) =>
      partitions.filter(({ leader }) => leader < 0).map(({ partition }) => formatPartition({ topic: name, partition })),
    ),
  )
  return unique(
    unread.filter((partitionKey) => !leaderless.has(formatPartition(partitionKey))).map(({ topic }) => topic),
  )
}

/**
 * Finds the topics with an open transaction. `unstable` are the partitions whose last stable offset is below the high
 * watermark. A transaction that no coordinator knows does not count: it hangs, its producer is gone, and deleting the
 * topic repairs it.
 */
const findOpenTransactions = async (
  { kafka }: ClientPorts,
  unstable: readonly TopicPartition[],
  signal: AbortSignal,
): Promise<readonly WrittenTopic[]> => {
  if (unstable.length === 0) return []
  const listed = await kafka.transactions(signal).catch(unlessAborted(signal, () => null))
  // Without the coordinators' list, kdr cannot tell which transactions hang, so all of them count.
  if (listed === null) return unstable.map(({ topic }) => ({ topic, by: 'an open transaction' }))
  const ownerByPartition = new Map(
    listed.flatMap(({ transactionalId, partitions = [] }) => partitions.map((name) => [name, transactionalId])),
  )
  return unstable.flatMap((row) => {
    const owner = ownerByPartition.get(formatPartition(row))
    return owner === undefined ? [] : [{ topic: row.topic, by: `the open transaction of ${owner}` }]
  })
}

/**
 * Waits a moment, and reads the offsets again. A topic is `written` if a high watermark has moved since `contents` was
 * read, or if it has an open transaction. It is `unwatched` if kdr could not read all its offsets.
 */
const findWrittenTopics = async (
  ports: ClientPorts,
  contents: ClusterContents,
  timeLeft: Millis,
  signal: AbortSignal,
): Promise<Omit<RunningClients, 'groups'>> => {
  const { watched, unread } = listWatchedPartitions(contents)
  // Watch for at most half of the time, to leave the rest for the requests below.
  if (watched.length > 0) await ports.clock.sleep(Math.min(WATCH_PRODUCERS_MS, Math.max(0, timeLeft / 2)), signal)

  const moved: WrittenTopic[] = []
  const unstable: TopicPartition[] = []
  for (const chunk of inChunks(watched, LIST_OFFSETS_CHUNK_SIZE)) {
    const [ends, stableEnds] = await Promise.all([
      ports.kafka.offsets({ kind: 'high-watermark' }, chunk, signal),
      ports.kafka.offsets({ kind: 'last-stable' }, chunk, signal),
    ])
    for (const [index, row] of chunk.entries()) {
      const [end, lastStable] = [ends[index]?.offset, stableEnds[index]?.offset]
      if (end?.known === true && end.value > row.end) moved.push({ topic: row.topic, by: 'a producer' })
      if (lastStable?.known === true && lastStable.value < row.end) unstable.push(row)
      if (end?.known !== true || lastStable?.known !== true) unread.push(row)
    }
  }

  const all = [...moved, ...(await findOpenTransactions(ports, unstable, signal))]
  const written = [...new Map(all.map((each) => [each.topic, each])).values()]
  return { written, unwatched: await listUnwatchedTopics(ports, unread, signal) }
}

const WORKLOAD_LOOKUP_TIMEOUT_MS: Millis = 5000
/** Each address takes a request. The members of a group usually belong to one workload. */
const MAX_ADDRESSES_PER_GROUP = 10

/** Adds its workloads to each group that may read one of the topics. Kafka shows no address of a producer. */
const addWorkloads = async (
  { platform, clock }: ClientPorts,
  groups: readonly RunningGroup[],
  wanted: readonly string[],
  timeout: Millis,
  signal: AbortSignal,
): Promise<readonly RunningGroup[]> => {
  const access = platform.rebuild?.others
  const mayRead = ({ topics, patterns }: RunningGroup) =>
    topics === null || patterns.length > 0 || topics.some((topic) => wanted.includes(topic))
  const asked = groups.filter(mayRead).flatMap(({ addresses = [] }) => addresses.slice(0, MAX_ADDRESSES_PER_GROUP))
  if (access === undefined || wanted.length === 0 || asked.length === 0) return groups

  const names = await access.findByAddress(unique(asked), clock.deadline(timeout, signal))
  return groups.map((each) => ({
    ...each,
    workloads: unique((each.addresses ?? []).flatMap((address) => names.get(address) ?? [])).toSorted(),
  }))
}

/**
 * Reads the running groups and producers. `contents` must have been read just now, and only its topics are watched.
 * The consumers of the `named` topics get their workloads.
 */
export const readRunningClients = async (
  ports: ClientPorts,
  contents: ClusterContents,
  timeLeft: Millis,
  signal: AbortSignal,
  named: readonly string[] = [],
): Promise<RunningClients> => {
  const lookupTimeout = Math.min(WORKLOAD_LOOKUP_TIMEOUT_MS, Math.max(0, Math.floor(timeLeft / 2)))
  const [groups, producers] = await Promise.all([
    ports.backup.runningGroups(signal).then((all) => addWorkloads(ports, all, named, lookupTimeout, signal)),
    findWrittenTopics(ports, contents, timeLeft, signal),
  ])
  return { groups, ...producers }
}
