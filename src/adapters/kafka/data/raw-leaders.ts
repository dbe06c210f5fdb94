// Caches the leaders of partitions for the many fetches and writes of a backup or restore. A leader stays cached until
// a broker reports a change or does not answer. One Metadata request looks up several topics, and the leaders of all
// their partitions are cached.
import { errorMessage } from '../../../errors.ts'
import type { TopicPartition } from '../../../ports/kafka.ts'
import type { ClusterClient } from '../connection/cluster.ts'
import { formatBrokerEndpoint, type MetadataPartition } from '../messages/metadata.ts'
import { getKafkaErrorName, UNKNOWN_TOPIC_OR_PARTITION } from '../protocol/error-codes.ts'

export interface RawLeader {
  readonly broker: number
  readonly endpoint: string
  readonly leaderEpoch: number
}

interface MissingLeader {
  readonly why: string
  /** The error of the Metadata request, if that has failed. */
  readonly cause?: unknown
}

export type RawLeaderLookup = RawLeader | MissingLeader

/** The leader of each partition by its number, or why the whole topic could not be read. */
type RawTopicLookup = ReadonlyMap<number, RawLeaderLookup> | MissingLeader

/** A Metadata request that collects topics until it is sent. */
interface PendingLeaderRequest {
  readonly topics: string[]
  readonly answer: Promise<ReadonlyMap<string, RawTopicLookup>>
}

export class RawLeaderCache {
  readonly #cluster: ClusterClient
  readonly #leaders = new Map<string, Map<number, RawLeader>>()
  /** Lookups in flight, by topic. */
  readonly #lookups = new Map<string, Promise<RawTopicLookup>>()
  /** The next request; it collects all topics that are looked up in the same tick. */
  #next: PendingLeaderRequest | null = null
  #brokers: ReadonlyMap<number, string> = new Map()

  constructor(cluster: ClusterClient) {
    this.#cluster = cluster
  }

  getCached({ topic, partition }: TopicPartition): RawLeader | undefined {
    return this.#leaders.get(topic)?.get(partition)
  }

  forget({ topic, partition }: TopicPartition): void {
    this.#leaders.get(topic)?.delete(partition)
  }

  forgetTopic(topic: string): void {
    this.#leaders.delete(topic)
  }

  /** Forgets every partition whose leader is at this endpoint, because it does not answer. */
  forgetEndpoint(endpoint: string): void {
    for (const topic of this.#leaders.values())
      for (const [partition, leader] of topic) if (leader.endpoint === endpoint) topic.delete(partition)
  }

  endpoint(broker: number): string | undefined {
    return this.#brokers.get(broker)
  }

  /** Asks for a leader that is not cached. Returns the reason if there is none; throws only the signal's reason. */
  async find(topicPartition: TopicPartition, signal: AbortSignal): Promise<RawLeaderLookup> {
    const cached = this.getCached(topicPartition)
    if (cached !== undefined) return cached
    const topicLookup = await this.#lookUpTopic(topicPartition.topic, signal)
    signal.throwIfAborted()
    return 'why' in topicLookup
      ? topicLookup
      : (topicLookup.get(topicPartition.partition) ?? { why: getKafkaErrorName(UNKNOWN_TOPIC_OR_PARTITION) })
  }

  /** Joins the topic's lookup if one is in flight, and otherwise adds the topic to the next request. */
  #lookUpTopic(topic: string, signal: AbortSignal): Promise<RawTopicLookup> {
    const pending = this.#lookups.get(topic)
    if (pending !== undefined) return pending
    this.#next ??= this.#scheduleRequest(signal)
    const { topics, answer } = this.#next
    topics.push(topic)
    const lookup = answer
      .then(
        (lookups) => this.#cache(topic, lookups.get(topic) ?? { why: getKafkaErrorName(UNKNOWN_TOPIC_OR_PARTITION) }),
        (cause: unknown) => ({ why: errorMessage(cause), cause }),
      )
      .finally(() => this.#lookups.delete(topic))
    this.#lookups.set(topic, lookup)
    return lookup
  }

  /** Prepares a request that is sent once the current synchronous code has added its topics. */
  #scheduleRequest(signal: AbortSignal): PendingLeaderRequest {
    const topics: string[] = []
    const answer = Promise.resolve().then(() => {
      this.#next = null
      return this.#readLeaders(topics, signal)
    })
    return { topics, answer }
  }

  #cache(topic: string, topicLookup: RawTopicLookup): RawTopicLookup {
    if (!('why' in topicLookup))
      this.#leaders.set(
        topic,
        new Map([...topicLookup].flatMap(([partition, leader]) => ('endpoint' in leader ? [[partition, leader]] : []))),
      )
    return topicLookup
  }

  async #readLeaders(topics: readonly string[], signal: AbortSignal): Promise<ReadonlyMap<string, RawTopicLookup>> {
    const { answer } = await this.#cluster.metadata(topics, signal)
    const brokers = new Map(answer.brokers.map((broker) => [broker.id, formatBrokerEndpoint(broker)]))
    this.#brokers = brokers
    return new Map(
      answer.topics.map(({ name, error, partitions }) => [
        name,
        partitions.length === 0
          ? { why: getKafkaErrorName(error || UNKNOWN_TOPIC_OR_PARTITION) }
          : toLeaderLookups(partitions, brokers),
      ]),
    )
  }
}

const toLeaderLookups = (
  partitions: readonly MetadataPartition[],
  brokers: ReadonlyMap<number, string>,
): ReadonlyMap<number, RawLeaderLookup> =>
  new Map(
    partitions.map(({ partition, leader, leaderEpoch, replicas }) => {
      const endpoint = brokers.get(leader)
      if (leader < 0)
        return [partition, { why: `it has no leader; its replicas are on brokers ${replicas.join(', ')}` }]
      return [
        partition,
        endpoint === undefined
          ? { why: `its leader, broker ${leader}, is not registered` }
          : { broker: leader, endpoint, leaderEpoch },
      ]
    }),
  )
