// Requests that only the controller can answer: the state of the KRaft quorum, changes of its voters, leader elections
// and reassignments. kdr sends each change once.
//
// In a dynamic quorum, a vote belongs to one disk of a controller (KIP-853). After a disk is lost, kdr removes its vote
// and adds one for the new disk.

import { omitUndefined } from '../../../collections.ts'
import { hasCode, KdrError } from '../../../errors.ts'
import { toUnknownCode } from '../../../model/known.ts'
import { formatPartition, type OngoingReassignment } from '../../../model/partitions.ts'
import { countMajority, type QuorumVoter } from '../../../model/quorum.ts'
import type { QuorumState, TopicPartition } from '../../../ports/kafka.ts'
import type { Millis } from '../../../units.ts'
import { socketError } from '../../system/streams.ts'
import { type ClusterClient, PING_LANE } from '../connection/cluster.ts'
import { requestFromAll } from '../connection/failures.ts'
import type { BrokerLink } from '../connection/link.ts'
import {
  CONTROLLER_TIMEOUT_MS,
  listRefusedRows,
  openControllerChannel,
  type PartitionStatus,
} from '../connection/routing.ts'
import { formatBrokerEndpoint } from '../messages/metadata.ts'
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

/**
 * Sends DescribeQuorum. If the broker offers version 2, the response also has the directory ids of the voters' disks.
 */
const requestQuorum = async (link: BrokerLink, signal: AbortSignal): Promise<QuorumResponse> =>
  link.request((await link.offers(DescribeQuorumV2, signal)) ? DescribeQuorumV2 : DescribeQuorum, null, signal)

/** Removes a voter from the quorum. Throws Kafka's error, which is VOTER_NOT_FOUND if the disk no longer has a vote. */
export const removeRaftVoter = async (
  cluster: ClusterClient,
  voter: RequestOf<typeof RemoveRaftVoter>,
  signal: AbortSignal,
): Promise<void> => {
  const { answer } = await openControllerChannel(cluster).request(RemoveRaftVoter, voter, signal)
  throwOnKafkaError(`RemoveRaftVoter of ${voter.id}`, answer.error, answer.message)
}

/** The timeout is long because the quorum's leader answers only when the new voter has caught up. */
const ADD_VOTER_TIMEOUT_MS = 30_000

/** Adds a voter to the quorum. Throws Kafka's error, which is DUPLICATE_VOTER if its node id still has a vote. */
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

/**
 * Converts the replicas of a DescribeQuorum response, and turns their timestamps into ages. The latest timestamp in the
 * response serves as the leader's current time, which is at most one fetch later.
 */
export const toQuorumVoters = (
  answer: Pick<QuorumResponse, 'leaderId' | 'voters' | 'listeners'>,
  replicas = answer.voters,
): readonly QuorumVoter[] => {
  const leaderTime = Math.max(
    ...answer.voters.flatMap(({ lastFetch, lastCaughtUp }) => [Number(lastFetch), Number(lastCaughtUp)]),
  )
  const toAge = ({ id }: QuorumReplica, timestamp: bigint): Millis | null => {
    if (id === answer.leaderId) return 0
    return timestamp < 0n ? null : leaderTime - Number(timestamp)
  }
  return replicas.map((voter) => ({
    id: voter.id,
    logEndOffset: voter.logEndOffset,
    lastFetchAgo: toAge(voter, voter.lastFetch),
    lastCaughtUpAgo: toAge(voter, voter.lastCaughtUp),
    ...omitUndefined({ directoryId: voter.directoryId ?? undefined, listeners: answer.listeners?.get(voter.id) }),
  }))
}

/**
 * Marks a response from KRaft before Kafka 3.3. That was not ready for production (KIP-833), and its leader does not
 * list its followers (KIP-836).
 */
const KRAFT_PREVIEW = 'preview'
const KRAFT_PREVIEW_MESSAGE =
  'KRaft before Kafka 3.3 does not list its controllers: kdr can back up this cluster, but not recover it'

export const noQuorumLeaderError = (why: string, cause?: unknown): KdrError =>
  new KdrError(`no leader of the controller quorum answered: ${why}`, { code: 'no-quorum-leader', cause })

/**
 * Returns the state of the KRaft quorum. It asks all `controllers` at once, or all brokers if that is null. Any broker
 * forwards the request to the quorum's leader; of the controllers, only the leader answers
 * (KafkaRaftClient.handleDescribeQuorumRequest).
 *
 * Returns null if the brokers do not offer DescribeQuorum, as with ZooKeeper. Throws `no-quorum-leader`,
 * `kraft-preview`, Kafka's authorization error, or EHOSTUNREACH if kdr has no route to most controllers.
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
  // No broker has answered, so look for other bootstrap addresses in the background, for the next request.
  if (answers.length === 0 && controllers === null) cluster.startRouteChoice()
  const unrouted = failures.filter(({ error }) => toUnknownCode(error) === 'no-route')
  if (answers.length === 0 && controllers !== null && unrouted.length >= countMajority(controllers.length))
    throw socketError('EHOSTUNREACH', why)
  if (answers.length === 0) throw noQuorumLeaderError(why, failures[0]?.error)

  // An answer of null comes from a broker without KRaft.
  const quorums = answers.filter((answer) => answer !== null && answer !== KRAFT_PREVIEW)
  if (quorums.length === 0 && answers.includes(KRAFT_PREVIEW))
    throw new KdrError(KRAFT_PREVIEW_MESSAGE, { code: 'kraft-preview', hint: 'Upgrade Kafka to 3.3 or later' })

  const newestQuorum = quorums.reduce<QuorumResponse | null>(
    (newest, next) => (newest === null || next.leaderEpoch > newest.leaderEpoch ? next : newest),
    null,
  )
  if (newestQuorum === null) return null
  const { leaderId, leaderEpoch, highWatermark, observers } = newestQuorum
  return {
    leaderId,
    leaderEpoch,
    highWatermark,
    voters: toQuorumVoters(newestQuorum),
    observers: toQuorumVoters(newestQuorum, observers),
  }
}

/** Returns up to which offset a KRaft broker has applied the metadata log, or null if it does not say. */
export const readMetadataOffset = async (
  cluster: ClusterClient,
  endpoint: string,
  signal: AbortSignal,
): Promise<bigint | null> => {
  // With KRaft, the epoch of the finalized features in ApiVersions is the offset of the broker's metadata.
  const { epoch = -1n } = (await cluster.request(endpoint, PING_LANE, ApiVersionsFeatures, null, signal)) ?? {}
  return epoch < 0n ? null : epoch
}

/**
 * Lists the reassignments in progress. It asks all brokers, because with ZooKeeper only the controller knows them.
 * Throws `no-controller`.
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
 * Requests leader elections, and returns Kafka's error name for each partition that had none. ELECTION_NOT_NEEDED means
 * that the partition already has the wanted leader.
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

/**
 * Starts reassignments, or cancels those whose `replicas` are null. Returns Kafka's error name for each refused
 * partition; NO_REASSIGNMENT_IN_PROGRESS means that there was none to cancel.
 */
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
