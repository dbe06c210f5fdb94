// The applications of a drill: ordinary Kafka clients that log in to one cluster of a lab with a standby.
import type { TopicPartition } from './kafka.ts'

export interface DrillMessage extends TopicPartition {
  readonly key: string
  readonly value: string
}

export interface DrillConsumer {
  /** Commits what it has taken, if the cluster answers, and leaves its group. Never throws. */
  stop(): Promise<void>
}

export interface DrillClients {
  /**
   * acks=all. With `transaction`, inside one that ends this way. Never sends a record twice, so after an error the
   * records may be stored or not. Throws `write-denied` if an ACL refuses them.
   */
  send(messages: readonly DrillMessage[], transaction?: 'commit' | 'abort'): Promise<void>
  /**
   * Reads committed records as a member of the group, and commits every second. Once `take` returns false, the group
   * stays before that record of the partition. Tries again after errors until it is stopped.
   */
  consume(group: string, topics: readonly string[], take: (message: DrillMessage) => boolean): DrillConsumer
  /** Closes every connection at once. */
  close(): void
}
