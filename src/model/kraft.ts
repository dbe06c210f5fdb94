// What kdr knows about the controller quorum of KRaft.
import { type Millis, seconds } from '../units.ts'
import type { Known } from './known.ts'

interface VoterListener {
  readonly name: string
  readonly host: string
  readonly port: number
}

export interface Voter {
  readonly id: number
  readonly logEndOffset: bigint
  /** Milliseconds since the last fetch by the leader's clock; null: the leader does not report it. */
  readonly lastFetchAgo: Millis | null
  readonly lastCaughtUpAgo: Millis | null
  /** The voter has not fetched from this leader although there was time. This differs from a voter right after an election. */
  readonly neverFetched?: true
  /** KIP-853: the id of the disk that votes, as kafka-metadata-quorum prints it; omitted if the leader does not report it. */
  readonly directoryId?: string
  /** The voter's addresses in the metadata of the quorum (KIP-853). */
  readonly listeners?: readonly VoterListener[]
}

export interface QuorumView {
  readonly kind: 'kraft'
  /** A live leader has confirmed the quorum through DescribeQuorum. */
  readonly quorum: Known<boolean>
  readonly leaderId: Known<number | null>
  /** Counts elections; omitted if no leader answered. */
  readonly epoch?: number
  readonly voters: Known<readonly Voter[]>
  /** Replicas of the metadata log without a vote, including brokers; omitted if no leader answered. */
  readonly observers?: readonly Voter[]
  /** What proves that this leader lacks metadata that serving brokers have. */
  readonly forgot?: string
  /** These brokers serve, no broker follows the leader, and kdr could not read its log. */
  readonly detached?: readonly number[]
  /** Configured voter ids, for when no leader answers. */
  readonly expectedVoters: Known<readonly number[]>
}

/** A voter without a fetch for this long does not count. KRaft's own fetch time-out is 2 s (controller.quorum.fetch.timeout.ms). */
export const VOTER_SILENCE: Millis = seconds(10)

/**
 * Whether a voter takes part; null: not known yet. A leader begins each epoch with -1 for every other voter, and knows the truth after its first
 * fetch (LeaderState.ReplicaState). `neverFetched` means that there was enough time for one.
 */
export const takesPart = ({ leaderId }: Pick<QuorumView, 'leaderId'>, { id, lastFetchAgo, neverFetched }: Voter): boolean | null => {
  if (leaderId.known && leaderId.value === id) return true
  if (lastFetchAgo !== null) return lastFetchAgo <= VOTER_SILENCE
  return neverFetched === true ? false : null
}

/** Whether the leader has lately answered a fetch of this node. It refuses a node of a later epoch, and one whose log differs from its own. */
export const follows = (view: QuorumView, id: number): boolean =>
  [...(view.voters.known ? view.voters.value : []), ...(view.observers ?? [])].some((replica) => replica.id === id && takesPart(view, replica) === true)
