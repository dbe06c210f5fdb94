// Reads and sets the start offsets of share groups. They commit no offsets, so OffsetFetch shows nothing of them.
import { inChunks } from '../../../collections.ts'
import { errorMessage, unlessAborted } from '../../../errors.ts'
import { SHARE_GROUP_PROTOCOL } from '../../../model/contents.ts'
import { type Known, unknown } from '../../../model/known.ts'
import type { GroupOffset } from '../../../ports/kafka-backup.ts'
import { poll } from '../../../ports/retry.ts'
import { seconds } from '../../../units.ts'
import { systemClock } from '../../system/clock.ts'
import type { ClusterClient } from '../connection/cluster.ts'
import { knownUnlessRefused, settleAll } from '../connection/failures.ts'
import { ADMIN_RETRIES, findGroupCoordinator } from '../connection/routing.ts'
import { ListGroups } from '../messages/groups.ts'
import { AlterShareGroupOffsets, DescribeShareGroupOffsets } from '../messages/share-groups.ts'
import { COORDINATOR_RETRY_CODES, throwOnKafkaError, UNKNOWN_TOPIC_OR_PARTITION } from '../protocol/error-codes.ts'
import type { ResponseOf, ResponseStatus } from '../protocol/message.ts'

const GROUPS_PER_REQUEST = 50
const OFFSETS_PER_REQUEST = 200
/** Shorter than a survey. */
const READ_RETRIES = { every: 250, timeout: seconds(3) }

/** The first error of the group or of a partition, other than those `ignored`. */
const findError = (
  answer: ResponseStatus & { readonly topics: readonly { readonly partitions: readonly ResponseStatus[] }[] },
  ignored: readonly number[] = [],
): ResponseStatus =>
  [answer, ...answer.topics.flatMap(({ partitions }) => partitions)].find(
    ({ error }) => error !== 0 && !ignored.includes(error),
  ) ?? answer

type ShareGroupRow = readonly [group: string, offsets: Known<readonly GroupOffset[]>]

const toShareGroupRow = (answer: ResponseOf<typeof DescribeShareGroupOffsets>[number], by: string): ShareGroupRow => {
  const offsets = answer.topics.flatMap(({ topic, partitions }) =>
    partitions
      .filter(({ error, offset }) => error === 0 && offset >= 0n)
      .map(({ partition, offset, leaderEpoch }) => ({ topic, partition, offset, leaderEpoch, metadata: null })),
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
  for (const some of inChunks(ids, GROUPS_PER_REQUEST)) {
    const read = poll(systemClock, () => cluster.request(endpoint, 'read', DescribeShareGroupOffsets, some, signal), {
      ...READ_RETRIES,
      until: (answers) => !answers.some((answer) => COORDINATOR_RETRY_CODES.includes(findError(answer).error)),
      signal,
    })
    const onFailure = unlessAborted(signal, (error) =>
      some.map((group): ShareGroupRow => [group, unknown(errorMessage(error), by)]),
    )
    rows.push(...(await read.then((answers) => answers.map((answer) => toShareGroupRow(answer, by)), onFailure)))
  }
  return rows
}

/** The share groups of all brokers that answer. */
export const readShareGroupOffsets = async (
  cluster: ClusterClient,
  signal: AbortSignal,
): Promise<ReadonlyMap<string, Known<readonly GroupOffset[]>>> => {
  const endpoints = [...(await cluster.brokerEndpoints(signal)).values()]
  const requests = endpoints.map((endpoint) => readBrokerShareGroups(cluster, endpoint, signal))
  const { values } = await settleAll(requests, signal)
  // Several brokers list a group while it moves. The answer of its coordinator comes last, and counts.
  return new Map(values.flat().sort(([, a], [, b]) => Number(a.known) - Number(b.known)))
}

/** The first use creates `__share_group_state`, and a coordinator may not know a new topic yet. */
const ALTER_RETRY_CODES = [...COORDINATOR_RETRY_CODES, UNKNOWN_TOPIC_OR_PARTITION]

/** Throws `api-not-offered`, and Kafka's own error by name: `kafka-non-empty-group` while the group has members. */
export const alterShareGroupOffsets = async (
  cluster: ClusterClient,
  group: string,
  offsets: readonly GroupOffset[],
  signal: AbortSignal,
): Promise<void> => {
  for (const some of inChunks(offsets, OFFSETS_PER_REQUEST)) {
    const alter = async (): Promise<ResponseStatus> => {
      const coordinator = await findGroupCoordinator(cluster, 'write', group, signal)
      if (typeof coordinator !== 'string') return coordinator
      const request = { group, offsets: some }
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
