// The producer state of a load: a sender for each partition, a lane for each broker, and the detection of stalls.
// A sender knows the unacknowledged batches and the offset of the next record, and retries batches after an error.
// A retried batch keeps its producer id and its sequence number, so that the broker does not store it twice.
//
// Each sender takes its batches from a feed, which reads them from the backup (see batch-feed.ts).

import { compact, joinTruncatedBy } from '../../collections.ts'
import { KdrError } from '../../errors.ts'
import { advise, kdr, kdrNext } from '../../model/advice.ts'
import { SEQUENCE_MODULUS } from '../../model/batches/records.ts'
import { patchForProduce } from '../../model/batches/rewrite.ts'
import { formatPartition } from '../../model/partitions.ts'
import { DEFAULT_STORE_RETRY_TIMEOUT_MS } from '../../ports/backup-store.ts'
import type { TopicPartition } from '../../ports/kafka.ts'
import type { ProducerIdentity, RawProduceBatch, RawProduceResult } from '../../ports/kafka-backup.ts'
import { DEFAULT_STALL_TIMEOUT_MS } from '../../ports/retry.ts'
import { formatDuration, MIB, type Millis, minutes } from '../../units.ts'
import type { BatchFeed, OutgoingBatch } from './batch-feed.ts'
import { BrokerPace, LOAD_STALL_NOTICE_MS, type SentRequest } from './broker-pace.ts'
import { adviseOnForeignRecords } from './options.ts'

/**
 * The most requests in flight. Kafka remembers the last five batches of a producer. With more, it could not recognise
 * repeated ones.
 */
const MAX_IN_FLIGHT = 5

/** The errors that are temporary, or that follow from an earlier one. Any other error refuses the batch for good. */
const RETRIABLE_ERRORS: ReadonlySet<string> = new Set([
  'NO_ANSWER',
  'UNKNOWN_TOPIC_OR_PARTITION',
  'LEADER_NOT_AVAILABLE',
  'NOT_LEADER_OR_FOLLOWER',
  'NOT_LEADER_FOR_PARTITION',
  'REQUEST_TIMED_OUT',
  'BROKER_NOT_AVAILABLE',
  'REPLICA_NOT_AVAILABLE',
  'NETWORK_EXCEPTION',
  'NOT_ENOUGH_REPLICAS',
  'NOT_ENOUGH_REPLICAS_AFTER_APPEND',
  'KAFKA_STORAGE_ERROR',
  'OUT_OF_ORDER_SEQUENCE_NUMBER',
  'FENCED_LEADER_EPOCH',
  'UNKNOWN_LEADER_EPOCH',
  'THROTTLING_QUOTA_EXCEEDED',
])

interface SentBatch {
  readonly piece: OutgoingBatch
  /** The offset at which the broker must store the batch. */
  readonly expected: bigint
  failed: { readonly error: string; readonly message: string | null } | null
  answered: boolean
}

/** Sends the batches of one partition as an idempotent producer, and checks the offset that each one gets. */
export class PartitionSender {
  readonly topic: string
  readonly partition: number
  readonly feed: BatchFeed
  readonly #identity: ProducerIdentity
  readonly #end: bigint
  /** The sent batches, in order. */
  readonly #sent: SentBatch[] = []
  #next: bigint
  /**
   * The next sequence number. It follows the offsets, so that a second kdr that loads as the same producer cannot store
   * a record twice.
   */
  #sequence: number
  #inFlight = 0
  /**
   * Whether the broker has stored a batch, and so knows this producer. A broker accepts any first sequence number from
   * a new producer, so it could store batches out of order. Until then, kdr therefore sends one batch at a time.
   */
  begun = false
  /**
   * Whether a batch has failed. kdr then repeats the failed batches one at a time, and sends new ones only when these
   * are stored.
   */
  recovering = false
  /** Whether the feed is reading the next batch. */
  loading = false
  /** Whether the feed has no more batches. */
  ended = false
  /** Whether another client has written to the topic, so that kdr sends nothing more. */
  cancelled = false
  /** The time of the first error since the last stored batch, or null if there is none. */
  stuckSince: number | null = null
  /** The earliest time at which a failed batch may be sent again. */
  notBefore = 0

  constructor(
    toLoad: Pick<PartitionToLoad, 'topic' | 'partition' | 'next' | 'end'>,
    feed: BatchFeed,
    identity: ProducerIdentity,
  ) {
    this.topic = toLoad.topic
    this.partition = toLoad.partition
    this.#next = toLoad.next
    this.#sequence = identity.countsFromZero ? 0 : Number(toLoad.next % BigInt(SEQUENCE_MODULUS))
    this.#end = toLoad.end
    this.feed = feed
    this.#identity = identity
  }

  get name(): string {
    return formatPartition(this)
  }

  get done(): boolean {
    if (this.cancelled) return this.#inFlight === 0 && !this.loading
    return this.ended && this.#sent.length === 0
  }

  /** Returns the size of the next batch, or null if kdr can send none now. */
  ready(now: number): number | null {
    if (this.cancelled) return null
    if (this.recovering)
      return this.#inFlight === 0 && now >= this.notBefore ? (this.#sent[0]?.piece.batch.length ?? null) : null
    if (this.#inFlight >= (this.begun ? MAX_IN_FLIGHT : 1)) return null
    return this.feed.peek()?.batch.length ?? null
  }

  /** Returns the batch to send: the first failed one while recovering, and else a new one from the feed. */
  next(): RawProduceBatch {
    const row = { topic: this.topic, partition: this.partition }
    this.#inFlight += 1
    const retried = this.recovering ? this.#sent[0] : undefined
    if (retried !== undefined) {
      retried.failed = null
      retried.answered = false
      return { ...row, batch: retried.piece.batch }
    }

    const piece = this.feed.take()
    if (this.#next + BigInt(piece.count) > this.#end) throw recordCountError(this.name)

    patchForProduce(piece.batch, this.#identity, this.#sequence)
    this.#sent.push({ piece, expected: this.#next, failed: null, answered: false })
    this.#sequence = (this.#sequence + piece.count) % SEQUENCE_MODULUS
    this.#next += BigInt(piece.count)
    return { ...row, batch: piece.batch }
  }

  /**
   * Handles the answer to a batch. Returns the number of newly acknowledged records. Throws errors that a repetition
   * cannot solve.
   */
  handleResponse(
    batch: Buffer,
    { error, message, baseOffset }: Pick<RawProduceResult, 'error' | 'message' | 'baseOffset'>,
    now: number,
  ): number {
    this.#inFlight -= 1
    if (this.cancelled) return 0
    const sent = this.#sent.find(({ piece }) => piece.batch === batch)
    if (sent === undefined) throw new Error(`${this.name}: an answer to a batch that was not sent`)
    sent.answered = true
    if (error !== null) {
      if (!RETRIABLE_ERRORS.has(error)) throw batchRejectedError(this.name, error, message)
      sent.failed = { error, message }
      this.stuckSince ??= now
    } else if (baseOffset !== sent.expected) throw unexpectedOffsetError(this, sent.expected, baseOffset)
    return this.#settle()
  }

  /** Drops the acknowledged batches from the front of the queue, and returns the number of their records. */
  #settle(): number {
    let records = 0
    let pieces = 0
    for (let first = this.#sent[0]; first?.answered === true && first.failed === null; first = this.#sent[0]) {
      this.#sent.shift()
      records += first.piece.count
      pieces += 1
    }

    if (pieces > 0) {
      this.begun = true
      this.feed.acknowledge(pieces)
      this.stuckSince = null
    }

    // Once nothing is in flight, any batch that is still in the queue must be sent again, or waits behind one that
    // must.
    if (this.#inFlight === 0) this.recovering = this.#sent.length > 0
    else if (this.#sent.some(({ failed }) => failed !== null)) this.recovering = true
    return records
  }

  /** The last error, for messages. */
  get lastError(): string {
    const failed = this.#sent.find(({ failed }) => failed !== null)?.failed
    if (failed === null || failed === undefined) return 'no answer'
    return failed.message === null ? failed.error : `${failed.error}: ${failed.message}`
  }

  /** Marks the end of the feed. Throws if it had fewer records than the manifest says. */
  finish(): void {
    this.ended = true
    if (this.#next !== this.#end) throw recordCountError(this.name)
  }
}

const recordCountError = (name: string): KdrError =>
  new KdrError(`the archive has fewer or more records of ${name} than its manifest says`, {
    code: 'archive-corrupt',
    exit: 'corrupt',
    hint: kdr('backup', 'verify', 'NAME'),
  })

const batchRejectedError = (name: string, error: string, message: string | null): KdrError =>
  new KdrError(`${name} refused a batch: ${error}${message === null ? '' : `, ${message}`}`, {
    code: `kafka-${error.toLowerCase().replaceAll('_', '-')}`,
    hint: 'the loaded records stay; fix the cause, then run the same command again',
  })

const unexpectedOffsetError = (
  { name, topic }: { readonly name: string; readonly topic: string },
  expected: bigint,
  found: bigint,
): KdrError =>
  new KdrError(
    `${name}: the broker stored a batch at offset ${found} instead of ${expected}: ` +
      'another producer writes to this partition',
    {
      code: 'foreign-write',
      hint: advise`stop the other producer; then ${adviseOnForeignRecords([topic])}`,
    },
  )

// A lane has the partitions that one broker leads, and chooses those for the next request. A broker handles the
// requests of a connection one after the other, so kdr collects many small partitions into one request.

export interface PartitionToLoad extends TopicPartition {
  /** The broker that leads it, or -1 if that is unknown. Partitions with the same leader share requests. */
  readonly leader: number
  /** The offset that its next record must get. */
  readonly next: bigint
  /** The offset after its last record. */
  readonly end: bigint
  /** The most memory that it takes while it is open, in bytes. */
  readonly memory: number
  /** Opens the feed when the partition's turn comes. */
  readonly feed: () => BatchFeed
}

/**
 * A request below this size is held back while another one is in flight, so that it can grow. That does not apply if
 * one of its partitions may have more batches to send.
 */
const MIN_PIPELINED_BYTES = MIB

/** The partitions that one broker leads, and the requests in flight to it. */
export class BrokerLane {
  readonly leader: number
  /** The open requests, oldest first. */
  readonly inFlight = new Map<readonly PartitionSender[], SentRequest>()
  readonly pace = new BrokerPace()
  /** Open partitions, each with its memory. */
  readonly open = new Map<PartitionSender, number>()
  readonly #partitions: readonly PartitionToLoad[]
  #opened = 0
  /** The senders that may have a batch to send. The one that has waited longest comes first. */
  readonly #ready = new Set<PartitionSender>()
  /** Whether some failed batches must be repeated after a pause. */
  recovering = false

  constructor(leader: number, partitions: readonly PartitionToLoad[]) {
    this.leader = leader
    this.#partitions = partitions
  }

  /** The partition that opens next. */
  get waiting(): PartitionToLoad | undefined {
    return this.#partitions[this.#opened]
  }

  get finished(): boolean {
    return this.open.size === 0 && this.waiting === undefined
  }

  /** Opens the waiting partition. */
  admit(partition: PartitionToLoad, identity: ProducerIdentity): PartitionSender {
    const sender = new PartitionSender(partition, partition.feed(), identity)
    this.#opened += 1
    this.open.set(sender, partition.memory)
    return sender
  }

  /**
   * Closes a partition if it is complete, and returns the memory that this frees. Call it after an answer or a read.
   */
  review(sender: PartitionSender): number {
    if (!sender.done) {
      this.#ready.add(sender)
      return 0
    }
    const memory = this.open.get(sender) ?? 0
    this.#ready.delete(sender)
    this.open.delete(sender)
    sender.feed.close()
    return memory
  }

  /**
   * Returns the partitions of the next request, with up to `maxBytes` bytes but at least one batch, or nothing if no
   * request should be sent now.
   */
  next(now: Millis, maxBytes: number): { readonly senders: readonly PartitionSender[]; readonly bytes: number } {
    const senders: PartitionSender[] = []
    let bytes = 0
    let hasMore = false
    this.recovering = false
    for (const sender of this.#ready) {
      const size = sender.ready(now)
      this.recovering ||= sender.recovering
      // `review` adds the sender again after its next answer or read. A recovering one stays, because it waits for a
      // time.
      if (size === null && !sender.recovering) this.#ready.delete(sender)
      if (size === null || (senders.length > 0 && bytes + size > maxBytes)) continue
      senders.push(sender)
      bytes += size
      // A sender that has begun may have several batches in flight, so holding its batch back would only slow it down.
      hasMore ||= sender.begun
    }

    const full = this.inFlight.size >= MAX_IN_FLIGHT
    if (full || (this.inFlight.size > 0 && !hasMore && bytes < Math.min(MIN_PIPELINED_BYTES, maxBytes)))
      return { senders: [], bytes: 0 }

    // Move the chosen senders to the end of the queue, so that every partition gets its turn.
    for (const sender of senders) {
      this.#ready.delete(sender)
      this.#ready.add(sender)
    }
    return { senders, bytes }
  }
}

/**
 * How long a process that shares a restore with others waits to renew its permission to write (its lease, see
 * shard-lease.ts). It renews the lease through the backup store, so this must outlast an outage of the store.
 */
export const LEASE_WAIT_TIMEOUT_MS: Millis = DEFAULT_STORE_RETRY_TIMEOUT_MS + minutes(1)

export const LEASE_WAIT_MESSAGE = "the store, the brokers or the run's lock, to see whether this kdr may still write"

export const leaseTimeoutError = (): KdrError =>
  new KdrError(`kdr could not see for ${formatDuration(LEASE_WAIT_TIMEOUT_MS)} whether it may still write`, {
    code: 'load-stuck',
    hint: 'check the store, the brokers and the kdr that leads the restore; the loaded records stay, and the same command continues from there',
  })

const formatLeaderClause = (leader: number): string => (leader < 0 ? '' : `, which broker ${leader} led,`)

const loadStallError = (sender: PartitionSender, leader: number, timeout: Millis): KdrError => {
  const partition = `${sender.name}${formatLeaderClause(leader)}`
  const duration = formatDuration(timeout)
  return new KdrError(`${partition} has stored no batch for ${duration}: ${sender.lastError}`, {
    code: 'load-stuck',
    hint: advise`run ${kdrNext('diagnose')}; the loaded records stay, and the same command continues from there`,
  })
}

/**
 * Returns the error for a partition that has stored nothing for too long, or null if every partition makes progress.
 */
export const findLoadStallError = (
  lanes: readonly BrokerLane[],
  now: number,
  timeout = DEFAULT_STALL_TIMEOUT_MS,
): KdrError | null => {
  for (const { open, leader } of lanes)
    for (const sender of open.keys())
      if (sender.stuckSince !== null && now - sender.stuckSince > timeout)
        return loadStallError(sender, leader, timeout)
  return null
}

/**
 * Returns the brokers that have stored nothing for a while, each with a partition and the last error, or null if none.
 */
export const describeStalledBrokers = (lanes: readonly BrokerLane[], now: number): string | null => {
  const descriptions = lanes.flatMap(({ leader, open, inFlight, pace }) => {
    const [oldest] = inFlight.values()
    const unanswered = new Set(oldest !== undefined && pace.isOverdue(oldest, now) ? [...inFlight.keys()].flat() : [])
    const stuck = [...open.keys()].filter(
      (sender) =>
        unanswered.has(sender) || (sender.stuckSince !== null && now - sender.stuckSince >= LOAD_STALL_NOTICE_MS),
    )
    const [first] = stuck
    if (first === undefined) return []
    const subject = leader < 0 ? first.name : `broker ${leader}, which led ${first.name}`
    return [`${subject}${stuck.length === 1 ? '' : ` and ${stuck.length - 1} more`} (${first.lastError})`]
  })
  return descriptions.length === 0 ? null : descriptions.join('; ')
}

const formatLeaders = (lanes: readonly BrokerLane[]): string => {
  if (lanes.some(({ leader }) => leader < 0)) return 'the brokers'
  const sorted = [...lanes].sort((a, b) => a.leader - b.leader)
  return `${lanes.length === 1 ? 'broker' : 'brokers'} ${joinTruncatedBy(sorted, ({ leader }) => String(leader))}`
}

/** Returns why a load is slow although it has not stalled, or null if the brokers answer promptly. */
export const describeSlowBrokers = (lanes: readonly BrokerLane[], now: Millis): string | null => {
  const throttled = lanes.filter(({ pace, finished }) => !finished && pace.isThrottled(now))
  const slow = lanes.filter(({ pace, inFlight }) => {
    const [oldest] = inFlight.values()
    if (oldest === undefined || pace.isThrottled(now)) return false
    return now - oldest.sentAt >= LOAD_STALL_NOTICE_MS && !pace.isOverdue(oldest, now)
  })
  const reasons = compact([
    throttled.length > 0 && `throttled by a Kafka quota on ${formatLeaders(throttled)}`,
    slow.length > 0 && `sending to ${formatLeaders(slow)}`,
  ])
  return reasons.length === 0 ? null : reasons.join(', ')
}
