// Watches the ends of all logs while kdr looks for the consistent cut of a backup (see find-cut.ts). The watch goes in
// numbered rounds. Each round asks for high watermarks or asks the transaction coordinators, and begins only when the
// round before it has ended. Only logs that have grown are read.
//
// The first round, called the start round, reads the last stable offsets. The plan round after it reads the high
// watermarks.
import { inChunks, pushToGroup } from '../../collections.ts'
import { onKdrError } from '../../errors.ts'
import { OFFSETS_TOPIC } from '../../model/contents.ts'
import { formatPartition } from '../../model/partitions.ts'
import { forEachConcurrently } from '../../ports/async.ts'
import type { ProducerState, TopicPartition } from '../../ports/kafka.ts'
import type { TopicMetadata } from '../../ports/kafka-backup.ts'
import {
  createLeaderOffsetReader,
  LIST_OFFSETS_CHUNK_SIZE,
  type PartitionWithLeader,
} from '../../survey/replica-details.ts'
import { maxOffset } from '../format/offsets.ts'
import { createLazyArray } from '../format/packed-rows.ts'
import { PLAN_ROUND, START_ROUND, type TransactionEvidence } from './choose-cut.ts'
import type { PartitionReadPlan } from './end-offsets.ts'
import type { CreateBackupPorts } from './options.ts'
import { MAX_SCAN_BYTES, PartitionTransactionScan } from './scan-transactions.ts'

const UNKNOWN_OFFSET = -1n
const PARALLEL_SCANS = 8
/**
 * If a log has more new offsets than this, kdr first asks whether it has transactional producers at all. That is
 * cheaper than reading it.
 */
const MAX_BLIND_SCAN_OFFSETS = 5000n
/**
 * How many offsets of `__consumer_offsets` kdr also reads from before the start round. A group coordinator returns a
 * commit only a moment after its marker is in the log, so the groups' offsets may lack the latest commits.
 */
const RECENT_COMMIT_OFFSETS = 200n

/**
 * Returns whether a producer has used transactions in this log: it has an open one, or it has a coordinator epoch from
 * one that has ended.
 */
export const isTransactionalProducer = ({ openSince, coordinatorEpoch }: ProducerState): boolean =>
  openSince !== null || coordinatorEpoch !== -1

/** Lists the partitions of all topics as a lazy array, which needs little memory even for a very large cluster. */
const listPartitionsLazily = (topics: readonly TopicMetadata[]): readonly PartitionWithLeader[] => {
  const topicIndexes = Uint32Array.from(topics.flatMap(({ partitions }, at) => partitions.map(() => at)))
  const positions = Uint32Array.from(topics.flatMap(({ partitions }) => [...partitions.keys()]))
  return createLazyArray(positions.length, (at) => {
    const { name, partitions } = topics[topicIndexes[at] as number] as TopicMetadata
    const { partition, leader } = partitions[positions[at] as number] as TopicMetadata['partitions'][number]
    return { topic: name, partition, leader }
  })
}

/** Runs the rounds for one cut, and keeps the scans of the logs that have grown. */
export class LogEndWatcher {
  /**
   * The scan of each log that has grown, by the partition's index in the backup's plans. The partitions of
   * `__consumer_offsets` have the indexes after those.
   */
  readonly scans = new Map<number, PartitionTransactionScan>()
  /** The transactional id of each producer id, as far as the coordinators show them. */
  readonly transactionalIds = new Map<bigint, string>()
  readonly #ports: CreateBackupPorts
  readonly #signal: AbortSignal
  readonly #partitions: readonly PartitionWithLeader[]
  /** The last stable offsets of the start round. */
  readonly #stable: BigInt64Array
  /** The last round in which each partition answered. */
  readonly #answered: Uint16Array
  /** Partitions that kdr does not watch, with the reasons. */
  readonly #ignored = new Map<number, string>()
  readonly #idleRounds = new Map<bigint, number[]>()
  readonly #budget = { bytes: MAX_SCAN_BYTES }
  #round = START_ROUND
  #lastFullRound = START_ROUND

  constructor(ports: CreateBackupPorts, topics: readonly TopicMetadata[], signal: AbortSignal) {
    this.#ports = ports
    this.#signal = signal
    this.#partitions = listPartitionsLazily(topics)
    this.#stable = new BigInt64Array(this.#partitions.length).fill(UNKNOWN_OFFSET)
    this.#answered = new Uint16Array(this.#partitions.length)
  }

  /** Asks the leaders for an offset of these partitions, and calls `onOffset` for each one that answers. */
  async #request(
    kind: 'last-stable' | 'high-watermark' | 'log-start',
    indexes: Iterable<number>,
    onOffset: (index: number, offset: bigint) => void,
  ): Promise<void> {
    const request = createLeaderOffsetReader(this.#ports.kafka, this.#signal)
    for (const chunk of inChunks(indexes, LIST_OFFSETS_CHUNK_SIZE)) {
      const rows = chunk.map((index) => this.#partitions[index] as PartitionWithLeader)
      for (const [at, answer] of (await request(kind, rows).catch(onKdrError(this.#signal, () => []))).entries())
        if (answer?.offset.known === true) onOffset(chunk[at] as number, answer.offset.value)
    }
  }

  *#listWatched(from = 0): Generator<number> {
    for (let index = from; index < this.#partitions.length; index += 1) if (!this.#ignored.has(index)) yield index
  }

  /** Records a partition's high watermark in this round, and begins a scan of its log if that has grown. */
  #addSample(index: number, highWatermark: bigint): void {
    const stable = this.#stable[index] as bigint
    if (highWatermark > stable && !this.scans.has(index)) this.#beginScan(index, stable)
    this.scans.get(index)?.addSample(this.#round, highWatermark)
    this.#answered[index] = this.#round
  }

  #beginScan(index: number, from: bigint): void {
    const [at, stable] = [this.#partitions[index] as TopicPartition, this.#stable[index] as bigint]
    this.scans.set(index, new PartitionTransactionScan(at, stable, this.#answered[index] as number, from))
  }

  /** Runs the start round. It must end before kdr reads the groups. */
  readStableOffsets(): Promise<void> {
    return this.#request('last-stable', this.#partitions.keys(), (index, offset) => {
      this.#stable[index] = offset
    })
  }

  /**
   * Runs the plan round, with the high watermarks of the plans. `skip` says why not to read a log, or returns null.
   * With `rereadsCommits`, the scans of `__consumer_offsets` begin a little earlier: see `RECENT_COMMIT_OFFSETS`.
   */
  async addPlans(
    plans: readonly PartitionReadPlan[],
    skip: (plan: PartitionReadPlan) => string | null,
    rereadsCommits: boolean,
  ): Promise<void> {
    this.#round = PLAN_ROUND
    this.#lastFullRound = PLAN_ROUND
    for (const [index, stable] of this.#stable.entries()) {
      const plan = plans[index]
      const why = (plan && skip(plan)) ?? (stable === UNKNOWN_OFFSET ? 'its leader did not answer' : null)
      if (why !== null) this.#ignored.set(index, why)
      else if (plan !== undefined) this.#addSample(index, plan.highWatermark)
    }

    // The partitions from `plans.length` on are those of `__consumer_offsets`. They have no plans, so kdr asks for
    // their offsets here.
    if (rereadsCommits)
      await this.#request('log-start', this.#listWatched(plans.length), (index, start) => {
        const stable = this.#stable[index] as bigint
        if (start < stable) this.#beginScan(index, maxOffset(start, stable - RECENT_COMMIT_OFFSETS))
      })

    await this.#request('high-watermark', this.#listWatched(plans.length), (index, end) => this.#addSample(index, end))
  }

  /** Whether no log has grown or had an open transaction between the start round and the plan round. */
  get isQuiet(): boolean {
    return [...this.scans].every(([index, scan]) => scan.highWatermark === this.#stable[index])
  }

  /** Runs a round that asks every partition. */
  async sampleAll(): Promise<void> {
    this.#round += 1
    await this.#request('high-watermark', this.#listWatched(), (index, end) => this.#addSample(index, end))
    this.#lastFullRound = this.#round
  }

  /** Runs a quick round that asks only the partitions with transactions. */
  sampleTransactional(): Promise<void> {
    this.#round += 1
    const active = [...this.scans].filter(([, { parts }]) => parts.length > 0).map(([index]) => index)
    return this.#request('high-watermark', active, (index, end) => this.#addSample(index, end))
  }

  /** Runs a round that asks the coordinators. They do not answer before Kafka 3.0, and may hide transactional ids. */
  async askCoordinators(): Promise<void> {
    this.#round += 1
    const transactions = await this.#ports.kafka.transactions(this.#signal).catch(onKdrError(this.#signal, () => []))
    for (const { transactionalId, producerId, state } of transactions) {
      this.transactionalIds.set(producerId, transactionalId)
      // A coordinator writes markers only in the states PrepareCommit and PrepareAbort. In any other, it counts as
      // idle.
      if (!state.startsWith('Prepare')) pushToGroup(this.#idleRounds, producerId, this.#round)
    }
  }

  /**
   * Returns the producers of these partitions, by partition name. A partition is left out if its leader does not
   * answer.
   */
  async readProducers(partitions: readonly TopicPartition[]): Promise<ReadonlyMap<string, readonly ProducerState[]>> {
    const found = new Map<string, readonly ProducerState[]>()
    for (const chunk of inChunks(partitions, LIST_OFFSETS_CHUNK_SIZE)) {
      const rows = chunk.map(({ topic, partition }) => ({ topic, partition }))
      const answers = await this.#ports.kafka.producers(rows, this.#signal).catch(onKdrError(this.#signal, () => []))
      for (const answer of answers)
        if (answer.producers.known) found.set(formatPartition(answer), answer.producers.value)
    }
    return found
  }

  /** Reads the logs up to their last high watermarks. */
  async readLogs(): Promise<TransactionEvidence> {
    const scans = [...this.scans.values()]
    const large = scans.filter(
      ({ topic, unread, parts }) => unread > MAX_BLIND_SCAN_OFFSETS && parts.length === 0 && topic !== OFFSETS_TOPIC,
    )
    const producers = await this.readProducers(large)
    for (const scan of large)
      if (producers.get(formatPartition(scan))?.some(isTransactionalProducer) === false) scan.skipUnread()
    const context = { backup: this.#ports.backup, budget: this.#budget, signal: this.#signal }
    await forEachConcurrently(scans, PARALLEL_SCANS, (scan) => scan.read(context))

    return {
      parts: scans.flatMap(({ parts }) => parts),
      idleRounds: this.#idleRounds,
      lastFullRound: this.#lastFullRound,
    }
  }

  /** Yields the partitions in which kdr may have missed a transaction. `transient` says that another round may help. */
  *listUnread(): Generator<TopicPartition & { readonly why: string; readonly transient: boolean }> {
    for (const [index, round] of this.#answered.entries()) {
      const noAnswer = round < this.#lastFullRound ? 'its leader did not answer' : null
      const why = this.#ignored.get(index) ?? this.scans.get(index)?.problem ?? noAnswer
      if (why === null) continue
      const transient = !this.#ignored.has(index) && this.#budget.bytes > 0 && this.scans.get(index)?.isDenied !== true
      yield { ...(this.#partitions[index] as TopicPartition), why, transient }
    }
  }
}
