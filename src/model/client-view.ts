// Defines what `kdr diagnose` reads about clients: the consumer groups and the brokers' response times. Recoveries
// never read the groups, so those cannot delay or fail them.
import { type Instant, type Millis, seconds } from '../units.ts'
import type { BrokerSetting } from './client-limits.ts'
import { type ClientQuota, OFFSETS_TOPIC } from './contents.ts'
import type { ProgressSample, WatchedPosition } from './group-progress.ts'
import type { Known } from './known.ts'
import type { PartitionMapKey } from './partitions.ts'

export const SHARE_STATE_TOPIC = '__share_group_state'

/** The topics that Kafka creates when the first group or transaction needs them. */
export const COORDINATOR_TOPICS = [
  {
    topic: OFFSETS_TOPIC,
    replicationKey: 'offsets.topic.replication.factor',
    effect: 'consumer groups cannot join or commit',
  },
  {
    topic: '__transaction_state',
    replicationKey: 'transaction.state.log.replication.factor',
    effect: 'transactions cannot begin or end',
  },
  {
    topic: SHARE_STATE_TOPIC,
    replicationKey: 'share.coordinator.state.topic.replication.factor',
    effect: 'share groups cannot read or acknowledge records',
  },
] as const

export interface GroupSample extends ProgressSample {
  /** The number of groups that the brokers have listed, without ignored ones. */
  readonly total: number
  /** The number of listed groups that are missing in `groups`, by the reason. */
  readonly unread: ReadonlyMap<string, number>
  /** The brokers that are still loading their partitions of `__consumer_offsets`. */
  readonly loading: readonly number[]
  /** The brokers that have not listed their groups for another reason. */
  readonly unlisted: readonly { readonly broker: number; readonly why: string }[]
}

/** A broker must still be slow after this time before it changes the verdict. A pause ends sooner. */
export const LASTING_SLOWNESS_MS = seconds(30)

export interface SlowBroker {
  readonly broker: number
  /** The broker's longest response time, and the usual one of the other brokers at that moment. */
  readonly time: Millis
  readonly othersTime: Millis
  /** kdr did not wait longer than `time` for the response. */
  readonly timedOut: boolean
  /** The number of requests that it has not answered in that time. */
  readonly unanswered: number
  /** When kdr first saw it slow. */
  readonly since: Instant
  /** It keeps timing out, and was still slow after `LASTING_SLOWNESS_MS`. */
  readonly isLasting: boolean
}

/** One unanswered request is not enough: the first also opens the connection, which takes long for a distant broker. */
export const isUnresponsive = ({ unanswered }: SlowBroker): boolean => unanswered >= 2

/** The settings and quotas that can refuse clients, as far as kdr could read them. */
export interface LimitView {
  readonly brokerSettings: readonly BrokerSetting[]
  /** The settings of the topics whose records a broker keeps refusing. */
  readonly topicSettings: readonly { readonly name: string; readonly key: string; readonly value: string }[]
  readonly quotas: readonly ClientQuota[]
  /** The partitions of those topics that have got no record since the first refusal. */
  readonly unwritten: readonly PartitionMapKey[]
  /** Set if a topic has a size limit of 0, and the cluster's record of its pair says that it is the active side. */
  readonly isActiveSide: boolean
}

export const UNREAD_LIMITS: LimitView = {
  brokerSettings: [],
  topicSettings: [],
  quotas: [],
  unwritten: [],
  isActiveSide: false,
}

export interface ClientView {
  readonly groups: Known<GroupSample>
  /**
   * The committed offsets that ought to move, with their history. They are unknown if kdr could not read which topics
   * the members of the groups subscribe to.
   */
  readonly watched: Known<readonly WatchedPosition[]>
  /** The time of the first sample of `--watch`; null: there has been none. */
  readonly watchedSince: Instant | null
  readonly slowBrokers: readonly SlowBroker[]
  /** The replication factor that Kafka would give each missing coordinator topic, as far as kdr could read it. */
  readonly plannedReplicas: ReadonlyMap<string, number>
  readonly limits: LimitView
}
