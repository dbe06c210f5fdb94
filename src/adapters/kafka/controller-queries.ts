// Queries to the controller: the KRaft quorum, and reassignments.
import { KdrError, wordsOf } from '../../errors.ts'
import type { Voter } from '../../model/kraft.ts'
import type { QuorumState, Reassigning } from '../../ports/kafka.ts'
import type { Millis } from '../../units.ts'
import { type Cluster, PULSE } from './cluster.ts'
import { answersWithin } from './deadline.ts'
import { failOn } from './error-codes.ts'
import { endpointOf } from './freshest.ts'
import { DescribeQuorum, ListPartitionReassignments, MetadataOffset, type QuorumAnswer, type ReplicaState } from './messages/controller.ts'
import { askQuorum, diskOf } from './voters.ts'

/** In ms: how long the first answer waits for a better one. */
const GRACE = 100

/** The largest time in the answer is the leader's clock at that moment, except for the length of one fetch. */
export const votersOf = (answer: Pick<QuorumAnswer, 'leaderId' | 'voters'>, replicas: readonly ReplicaState[] = answer.voters): readonly Voter[] => {
  const now = Math.max(...answer.voters.flatMap(({ lastFetch, lastCaughtUp }) => [Number(lastFetch), Number(lastCaughtUp)]))
  const ago = ({ id }: ReplicaState, at: bigint): Millis | null => {
    if (id === answer.leaderId) return 0
    return at < 0n ? null : now - Number(at)
  }
  return replicas.map((voter) => ({
    id: voter.id,
    logEndOffset: voter.logEndOffset,
    lastFetchAgo: ago(voter, voter.lastFetch),
    lastCaughtUpAgo: ago(voter, voter.lastCaughtUp),
    ...diskOf(answer, voter),
  }))
}

/** KRaft before Kafka 3.3 was not ready for production (KIP-833), and its leader does not list its followers (KIP-836). */
const PREVIEW = 'preview'
const TOO_OLD = 'KRaft before Kafka 3.3 does not list its controllers: kdr can back up this cluster, but not recover it'

/**
 * Asks all endpoints. Any broker forwards to the leader; of the controllers, only the leader answers
 * (KafkaRaftClient.handleDescribeQuorumRequest). null where brokers do not know DescribeQuorum, for
 * which they would close the connection. Throws `no-quorum-leader`, `kraft-preview`.
 */
export const readQuorum = async (cluster: Cluster, controllers: readonly string[] | null, signal: AbortSignal): Promise<QuorumState | null> => {
  signal.throwIfAborted()
  const reasons: string[] = []
  const askOne = async (endpoint: string): Promise<QuorumAnswer | typeof PREVIEW | null> => {
    try {
      const link = cluster.link(endpoint, 'controller')
      if (!(await link.offers(DescribeQuorum, signal))) return (await link.newest(DescribeQuorum.key, signal)) < 0 ? null : PREVIEW
      const answer = await askQuorum(link, signal)
      failOn(`DescribeQuorum of ${endpoint}`, answer.error)
      return answer
    } catch (error) {
      reasons.push(wordsOf(error))
      throw error
    }
  }
  const answers = await answersWithin((controllers ?? cluster.endpoints()).map(askOne), GRACE)
  signal.throwIfAborted()
  if (answers.length === 0) {
    throw new KdrError(`no leader of the controller quorum answered: ${reasons.join('; ')}`, { code: 'no-quorum-leader' })
  }
  const seen = answers.filter((answer) => answer !== null && answer !== PREVIEW)
  if (seen.length === 0 && answers.includes(PREVIEW)) throw new KdrError(TOO_OLD, { code: 'kraft-preview', hint: 'Upgrade Kafka to 3.3 or later' })
  const best = seen.reduce<QuorumAnswer | null>((newest, next) => (newest === null || next.leaderEpoch > newest.leaderEpoch ? next : newest), null)
  if (best === null) return null
  const { leaderId, leaderEpoch, highWatermark, observers } = best
  return { leaderId, leaderEpoch, highWatermark, voters: votersOf(best), observers: votersOf(best, observers) }
}

export const readMetadataOffset = (cluster: Cluster, endpoint: string, signal: AbortSignal): Promise<bigint | null> =>
  cluster.ask(endpoint, PULSE, MetadataOffset, null, signal)

/** Asks all brokers: in ZooKeeper mode only the controller knows, in KRaft any broker forwards. Throws `no-controller`. */
export const readReassigning = async (cluster: Cluster, timeout: Millis, signal: AbortSignal): Promise<readonly Reassigning[]> => {
  const { answer } = await cluster.freshest([], signal)
  const reasons: string[] = []
  const askOne = async (endpoint: string): Promise<readonly Reassigning[]> => {
    try {
      const { error, message, partitions } = await cluster.ask(endpoint, 'controller', ListPartitionReassignments, { timeout }, signal)
      failOn(`ListPartitionReassignments of ${endpoint}`, error, message)
      return partitions
    } catch (error) {
      reasons.push(wordsOf(error))
      throw error
    }
  }
  const [first] = await answersWithin(answer.brokers.map(endpointOf).map(askOne), 0)
  signal.throwIfAborted()
  if (first === undefined) throw new KdrError(`no controller listed the reassignments: ${reasons.join('; ')}`, { code: 'no-controller' })
  return first
}
