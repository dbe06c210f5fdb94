// What only the controller knows or does: the KRaft quorum and its voters, leader elections and reassignments.
// kdr sends each change once. A vote belongs to a disk (KIP-853): kdr removes a lost disk's and adds its replacement's.
import { omitUndefined } from '../../../collections.ts'
import { hasCode, KdrError } from '../../../errors.ts'
import { formatPartition, type OngoingReassignment } from '../../../model/partitions.ts'
import type { QuorumVoter } from '../../../model/quorum.ts'
import type { QuorumState, TopicPartition } from '../../../ports/kafka.ts'
import type { Millis } from '../../../units.ts'
import { type ClusterClient, formatBrokerEndpoint, PING_LANE } from '../connection/cluster.ts'
import { requestFromAll } from '../connection/failures.ts'
import type { BrokerLink } from '../connection/link.ts'
import {
  CONTROLLER_TIMEOUT_MS,
  listRefusedRows,
  openControllerChannel,
  type PartitionStatus,
} from '../connection/routing.ts'
import {
  AddRaftVoter,
  ApiVersionsFeatures,
  DescribeQuorum,
  DescribeQuorumV2,
  type QuorumReplica,
  type QuorumResponse,
  RemoveRaftVoter,
} from '../messages/quorum.ts'
import { AlterPartitionReassignments, ElectLeaders, ListPartitionReassignments } from '../messages/topics.ts'
import { getKafkaErrorName, throwOnKafkaError } from '../protocol/error-codes.ts'
import type { RequestOf } from '../protocol/message.ts'

/** With the directory ids of the voters' disks, where the controllers know them. */
const requestQuorum = async (link: BrokerLink, signal: AbortSignal): Promise<QuorumResponse> =>
  link.request((await link.offers(DescribeQuorumV2, signal)) ? DescribeQuorumV2 : DescribeQuorum, null, signal)

/** Throws Kafka's error by name: VOTER_NOT_FOUND where the disk no longer has a vote. */
export const removeRaftVoter = async (
  cluster: ClusterClient,
  voter: RequestOf<typeof RemoveRaftVoter>,
  signal: AbortSignal,
): Promise<void> => {
  const { answer } = await openControllerChannel(cluster).request(RemoveRaftVoter, voter, signal)
  throwOnKafkaError(`RemoveRaftVoter of ${voter.id}`, answer.error, answer.message)
}

/** The leader waits until the new voter has caught up. */
const ADD_VOTER_TIMEOUT_MS = 30_000

/** Throws Kafka's error by name: DUPLICATE_VOTER where its id still has a vote. */
export const addRaftVoter = async (
  cluster: ClusterClient,
  voter: Omit<RequestOf<typeof AddRaftVoter>, 'timeout'>,
  signal: AbortSignal,
): Promise<void> => {
  const endpoint = await cluster.controller(signal)
  const { error, message } = await cluster.request(
    endpoint,
    'write',
    AddRaftVoter,
    { ...voter, timeout: ADD_VOTER_TIMEOUT_MS },
    signal,
    ADD_VOTER_TIMEOUT_MS,
  )
  throwOnKafkaError(`AddRaftVoter of ${voter.id}`, error, message)
}

/** How long kdr waits for a newer epoch after the first response. */
const QUORUM_GRACE_MS = 100

/** The largest time in the answer is the leader's clock at that moment, except for the length of one fetch. */
export const toQuorumVoters = (
  answer: Pick<QuorumResponse, 'leaderId' | 'voters' | 'listeners'>,
  replicas = answer.voters,
): readonly QuorumVoter[] => {
  const now = Math.max(
    ...answer.voters.flatMap(({ lastFetch, lastCaughtUp }) => [Number(lastFetch), Number(lastCaughtUp)]),
  )
  const ago = ({ id }: QuorumReplica, at: bigint): Millis | null => {
    if (id === answer.leaderId) return 0
    return at < 0n ? null : now - Number(at)
  }
  return replicas.map((voter) => ({
    id: voter.id,
    logEndOffset: voter.logEndOffset,
    lastFetchAgo: ago(voter, voter.lastFetch),
    lastCaughtUpAgo: ago(voter, voter.lastCaughtUp),
    ...omitUndefined({ directoryId: voter.directoryId ?? undefined, listeners: answer.listeners?.get(voter.id) }),
  }))
}

/**
 * KRaft before Kafka 3.3 was not ready for production (KIP-833), and its leader does not list its followers (KIP-836).
 */
const KRAFT_PREVIEW = 'preview'
const KRAFT_PREVIEW_MESSAGE =
  'KRaft before Kafka 3.3 does not list its controllers: kdr can back up this cluster, but not recover it'

export const noQuorumLeaderError = (why: string): KdrError =>
  new KdrError(`no leader of the controller quorum answered: ${why}`, { code: 'no-quorum-leader' })

/**
 * Asks all endpoints. Any broker forwards to the leader; of the controllers, only the leader answers
 * (KafkaRaftClient.handleDescribeQuorumRequest). null where brokers do not know DescribeQuorum, for
 * which they would close the connection. Throws `no-quorum-leader`, `kraft-preview`, or Kafka's denial.
 */
export const readKraftQuorum = async (
  cluster: ClusterClient,
  controllers: readonly string[] | null,
  signal: AbortSignal,
): Promise<QuorumState | null> => {
  signal.throwIfAborted()
  const requestOne = async (endpoint: string): Promise<QuorumResponse | typeof KRAFT_PREVIEW | null> => {
    const link = cluster.link(endpoint, 'controller')
    if (!(await link.offers(DescribeQuorum, signal)))
      return (await link.newest(DescribeQuorum.key, signal)) < 0 ? null : KRAFT_PREVIEW
    const answer = await requestQuorum(link, signal)
    throwOnKafkaError(`DescribeQuorum of ${endpoint}`, answer.error)
    return answer
  }
  const {
    responses: answers,
    failures,
    why,
  } = await requestFromAll(controllers ?? cluster.endpoints(), requestOne, QUORUM_GRACE_MS, signal)
  const denied = 'kafka-cluster-authorization-failed'
  if (answers.length === 0 && failures.some(({ error }) => hasCode(error, denied)))
    throw new KdrError(why, { code: denied })
  if (answers.length === 0 && controllers === null) cluster.startRouteChoice()
  if (answers.length === 0) throw noQuorumLeaderError(why)
  const responses = answers.filter((answer) => answer !== null && answer !== KRAFT_PREVIEW)
  if (responses.length === 0 && answers.includes(KRAFT_PREVIEW))
    throw new KdrError(KRAFT_PREVIEW_MESSAGE, { code: 'kraft-preview', hint: 'Upgrade Kafka to 3.3 or later' })
  const best = responses.reduce<QuorumResponse | null>(
    (newest, next) => (newest === null || next.leaderEpoch > newest.leaderEpoch ? next : newest),
    null,
  )
  if (best === null) return null
  const { leaderId, leaderEpoch, highWatermark, observers } = best
  return {
    leaderId,
    leaderEpoch,
    highWatermark,
    voters: toQuorumVoters(best),
    observers: toQuorumVoters(best, observers),
  }
}

export const readMetadataOffset = async (
  cluster: ClusterClient,
  endpoint: string,
  signal: AbortSignal,
): Promise<bigint | null> => {
  const { epoch = -1n } = (await cluster.request(endpoint, PING_LANE, ApiVersionsFeatures, null, signal)) ?? {}
  return epoch < 0n ? null : epoch
}

/**
 * Asks all brokers: in ZooKeeper mode only the controller knows, in KRaft any broker forwards. Throws `no-controller`.
 */
export const listActiveReassignments = async (
  cluster: ClusterClient,
  timeout: Millis,
  signal: AbortSignal,
): Promise<readonly OngoingReassignment[]> => {
  const { answer } = await cluster.metadata([], signal)
  const requestOne = async (endpoint: string) => {
    const { error, message, partitions } = await cluster.request(
      endpoint,
      'controller',
      ListPartitionReassignments,
      { timeout },
      signal,
    )
    throwOnKafkaError(`ListPartitionReassignments of ${endpoint}`, error, message)
    return partitions
  }
  const { responses, why } = await requestFromAll(answer.brokers.map(formatBrokerEndpoint), requestOne, 0, signal)
  if (responses[0] === undefined)
    throw new KdrError(`no controller listed the reassignments: ${why}`, { code: 'no-controller' })
  return responses[0]
}

/**
 * Kafka's error name for each partition without an election; ELECTION_NOT_NEEDED (84) where it already has that leader.
 */
export const requestLeaderElection = async (
  cluster: ClusterClient,
  kind: 'preferred' | 'unclean',
  partitions: readonly TopicPartition[],
  signal: AbortSignal,
): Promise<ReadonlyMap<string, string>> => {
  if (partitions.length === 0) return new Map()
  const { answer, endpoint } = await openControllerChannel(cluster).request(
    ElectLeaders,
    { kind, partitions, timeout: CONTROLLER_TIMEOUT_MS },
    signal,
  )
  cluster.forgetLeaders()
  throwOnKafkaError(`ElectLeaders at ${endpoint}`, answer.error)
  return collectRefusals(partitions, answer.rows)
}

const collectRefusals = (
  requested: readonly TopicPartition[],
  rows: readonly PartitionStatus[],
): ReadonlyMap<string, string> =>
  new Map(listRefusedRows(requested, rows).map(({ row, error }) => [formatPartition(row), getKafkaErrorName(error)]))

/** Kafka's error name for each refused reassignment; NO_REASSIGNMENT_IN_PROGRESS (85) where there is none to cancel. */
export const alterReassignments = async (
  cluster: ClusterClient,
  moves: readonly (TopicPartition & { readonly replicas: readonly number[] | null })[],
  signal: AbortSignal,
): Promise<ReadonlyMap<string, string>> => {
  if (moves.length === 0) return new Map()
  const { answer, endpoint } = await openControllerChannel(cluster).request(
    AlterPartitionReassignments,
    { moves, timeout: CONTROLLER_TIMEOUT_MS },
    signal,
  )
  throwOnKafkaError(`AlterPartitionReassignments at ${endpoint}`, answer.error, answer.message)
  return collectRefusals(moves, answer.rows)
}
