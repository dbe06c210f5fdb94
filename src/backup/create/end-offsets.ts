// Plans how far to read each partition: to its last stable offset at the beginning of the backup, so that producers
// cannot delay the backup. Also finds the open transactions that hold this offset back. Where transactions are under
// way, find-cut.ts moves these ends.
//
// The parent of an incremental backup is the backup that it continues.
import { inChunks } from '../../collections.ts'
import { errorMessage, unlessAborted } from '../../errors.ts'
import { type Known, unknown } from '../../model/known.ts'
import { formatPartition } from '../../model/partitions.ts'
import type {
  OffsetResult,
  ProducerState,
  ProducersResult,
  TopicPartition,
  TransactionState,
} from '../../ports/kafka.ts'
import type { TopicMetadata } from '../../ports/kafka-backup.ts'
import { poll } from '../../ports/retry.ts'
import {
  createLeaderOffsetReader,
  LIST_OFFSETS_CHUNK_SIZE,
  type PartitionWithLeader,
} from '../../survey/replica-details.ts'
import { formatInstant, type Instant, minutes, seconds } from '../../units.ts'
import type { BlockingTransaction } from '../format/manifest.ts'
import { maxOffset } from '../format/offsets.ts'
import {
  bigintColumn,
  createNullableTextColumn,
  createSparseColumn,
  createTextColumn,
  nullableNumberColumn,
  numberColumn,
  PackedRows,
} from '../format/packed-rows.ts'
import type { CreateBackupPorts } from './options.ts'

/**
 * The tail of a partition: records that belong to the backup, but lie in the log behind a transaction that the backup
 * leaves out.
 */
export interface PartitionTail {
  readonly end: bigint
  /** The batches of these producers between these offsets are aborted, still open, or committed after the cut. */
  readonly leftOut: readonly { readonly producerId: bigint; readonly from: bigint; readonly to: bigint }[]
}

/** Says which offsets of one partition a backup reads: from `start` up to, not including, `end`. */
export interface PartitionReadPlan extends TopicPartition {
  readonly topicId: string | null
  readonly leaderEpoch: number
  readonly logStart: bigint
  readonly start: bigint
  readonly end: bigint
  readonly highWatermark: bigint
  /**
   * When the last backup that read the partition began. This backup must contain every tombstone that was written since
   * then. It is null if kdr reads from the log start.
   */
  readonly since: Instant | null
  /** Why kdr can read nothing of the partition; start and end are then the same. */
  readonly problem: string | null
  readonly tail: PartitionTail | null
  /**
   * The consumer group of a stateful application that has not yet processed the records from the offset `from` on. If
   * Kafka deletes them before kdr has read them, the backup is inconsistent for that application.
   */
  readonly neededBy: { readonly group: string; readonly from: bigint } | null
}

export const createReadPlanRows = (): PackedRows<PartitionReadPlan> =>
  new PackedRows({
    topic: createTextColumn(),
    partition: numberColumn,
    topicId: createNullableTextColumn(),
    leaderEpoch: numberColumn,
    logStart: bigintColumn,
    start: bigintColumn,
    end: bigintColumn,
    highWatermark: bigintColumn,
    since: nullableNumberColumn,
    problem: createSparseColumn<string | null>(null),
    tail: createSparseColumn<PartitionReadPlan['tail']>(null),
    neededBy: createSparseColumn<PartitionReadPlan['neededBy']>(null),
  })

type EndOffsetPorts = Pick<CreateBackupPorts, 'kafka' | 'clock'>
type PartitionToPlan = PartitionWithLeader & Pick<PartitionReadPlan, 'topicId' | 'leaderEpoch'>
type OffsetRequester = ReturnType<typeof createLeaderOffsetReader>

/**
 * The most attempts to read offsets. Busy brokers and new leaders answer late, and a partition without an answer would
 * make the backup incomplete.
 */
const MAX_END_OFFSET_ATTEMPTS = 3
const END_OFFSET_RETRY_DELAY_MS = seconds(1)

/**
 * Returns an offset reader that retries the partitions that have not answered. Each attempt waits only once for an
 * unresponsive broker. An attempt counts towards `MAX_END_OFFSET_ATTEMPTS` only if it brings no new answer.
 */
const createRetryingRequester =
  ({ kafka, clock }: EndOffsetPorts, signal: AbortSignal): OffsetRequester =>
  async (query, rows) => {
    const answers = new Array<OffsetResult | undefined>(rows.length)
    let unanswered = [...rows.keys()]
    let failedAttempts = 0

    const requestUnanswered = async (): Promise<void> => {
      const request = createLeaderOffsetReader(kafka, signal)
      for (const part of inChunks(unanswered, LIST_OFFSETS_CHUNK_SIZE)) {
        const requested = part.map((index) => rows[index] as PartitionWithLeader)
        for (const [at, answer] of (await request(query, requested)).entries()) answers[part[at] as number] = answer
      }
      const stillUnanswered = unanswered.filter((index) => answers[index]?.offset.known !== true)
      if (stillUnanswered.length === unanswered.length) failedAttempts += 1
      unanswered = stillUnanswered
    }

    await poll(clock, requestUnanswered, {
      until: () => unanswered.length === 0 || failedAttempts >= MAX_END_OFFSET_ATTEMPTS,
      every: END_OFFSET_RETRY_DELAY_MS,
      signal,
    })
    return answers
  }

const NO_ANSWER: Known<bigint> = unknown('no answer', 'ListOffsets')

function* chunkPartitions(topics: readonly TopicMetadata[]): Generator<readonly PartitionToPlan[]> {
  let rows: PartitionToPlan[] = []
  for (const { name: topic, id: topicId, partitions } of topics) {
    for (const { partition, leader, leaderEpoch } of partitions)
      rows.push({ topic, partition, leader, topicId, leaderEpoch })
    if (rows.length < LIST_OFFSETS_CHUNK_SIZE) continue
    yield rows
    rows = []
  }
  yield rows
}

/** Builds the plan of a partition from its offsets. If one of them is unknown, the plan reads nothing and says why. */
const buildReadPlan = (
  { leader: _, ...row }: PartitionToPlan,
  stable: OffsetResult | undefined,
  watermark = NO_ANSWER,
  start = NO_ANSWER,
): PartitionReadPlan => {
  const end = stable?.offset ?? NO_ANSWER
  const plan = { ...row, leaderEpoch: stable?.leaderEpoch ?? row.leaderEpoch, since: null, tail: null, neededBy: null }
  if (!end.known || !watermark.known || !start.known) {
    const firstUnknown = [end, watermark, start].find((one) => !one.known)
    return {
      ...plan,
      logStart: 0n,
      start: 0n,
      end: 0n,
      highWatermark: 0n,
      problem: firstUnknown?.known === false ? firstUnknown.why : 'no answer',
    }
  }

  // DeleteRecords may have moved the start past the last stable offset.
  const plannedEnd = maxOffset(end.value, start.value)
  return {
    ...plan,
    logStart: start.value,
    start: start.value,
    end: plannedEnd,
    highWatermark: maxOffset(watermark.value, plannedEnd),
    problem: null,
  }
}

/**
 * Plans the reads of some partitions. It requests the log start offsets last, so that records that retention deletes
 * between the requests do not count as missing. It skips that request for partitions whose end offset is unknown.
 */
const planChunk = async (
  request: OffsetRequester,
  rows: readonly PartitionToPlan[],
): Promise<readonly PartitionReadPlan[]> => {
  const [stable, watermarks] = await Promise.all([request('last-stable', rows), request('high-watermark', rows)])
  const hasEnd = (_: PartitionToPlan, at: number): boolean =>
    stable[at]?.offset.known === true && watermarks[at]?.offset.known === true
  // There is an answer only for each row with an end, so the answers are taken one by one.
  const starts = (await request('log-start', rows.filter(hasEnd))).values()
  return rows.map((row, at) =>
    buildReadPlan(row, stable[at], watermarks[at]?.offset, hasEnd(row, at) ? starts.next().value?.offset : undefined),
  )
}

/**
 * Returns the plans of a full backup, from the log start on. Partitions without an answer are asked again at the end,
 * all together.
 */
export const planPartitionReads = async (
  ports: EndOffsetPorts,
  topics: readonly TopicMetadata[],
  signal: AbortSignal,
) => {
  const plans = createReadPlanRows()
  const requestOnce = createLeaderOffsetReader(ports.kafka, signal)
  const unanswered = new Map<number, PartitionToPlan>()
  for (const rows of chunkPartitions(topics)) {
    for (const [at, plan] of (await planChunk(requestOnce, rows)).entries()) {
      if (plan.problem !== null) unanswered.set(plans.length, rows[at] as PartitionToPlan)
      plans.push(plan)
    }
  }

  const retriedPlans = await planChunk(createRetryingRequester(ports, signal), [...unanswered.values()])
  for (const [at, index] of [...unanswered.keys()].entries()) plans.set(index, retriedPlans[at] as PartitionReadPlan)
  return plans.list()
}

// An open transaction keeps all later records of its partition out of a backup. For a running transaction, the next
// backup has them. A hanging transaction would keep them out forever, so kdr reports it and the backup is incomplete.

/** The default of transaction.max.timeout.ms: the coordinator should have ended an older transaction. */
const MAX_TRANSACTION_AGE_MS = minutes(15)

/**
 * Returns the time of the producer's last write. Brokers report the timestamp of the last record, which the producer
 * sets itself: a missing or future timestamp does not count.
 */
const getLastWriteTime = (producer: ProducerState | null, now: Instant): Instant | null => {
  const at = producer?.lastTimestamp ?? -1
  return at >= 0 && at <= now + MAX_TRANSACTION_AGE_MS ? at : null
}

/**
 * Returns whether the coordinator still has this partition in an open transaction, and so will end it. Age alone proves
 * nothing: a streaming job may commit once an hour.
 */
const isTrackedByCoordinator = (transaction: TransactionState | undefined, plan: PartitionReadPlan): boolean =>
  transaction?.partitions?.includes(formatPartition(plan)) === true

const toOpenTransaction = (
  plan: PartitionReadPlan,
  producer: ProducerState | null,
  transactions: readonly TransactionState[],
  now: Instant,
): BlockingTransaction => {
  const lastWrite = getLastWriteTime(producer, now)
  const transaction = transactions.find(({ producerId }) => producerId === producer?.producerId)
  return {
    topic: plan.topic,
    partition: plan.partition,
    from: String(plan.end),
    to: String(plan.highWatermark),
    producerId: producer === null ? null : String(producer.producerId),
    transactionalId: transaction?.transactionalId ?? null,
    lastWrite: lastWrite === null ? null : formatInstant(lastWrite),
    // Without a write time, kdr does not know the age of the transaction and treats it as hanging.
    hanging:
      !isTrackedByCoordinator(transaction, plan) && (lastWrite === null || now - lastWrite > MAX_TRANSACTION_AGE_MS),
  }
}

/**
 * Lists the producers with an open transaction in the partition. If the leader has not named its producers, the one
 * item null stands for the unknown producer.
 */
const listProducersInTransaction = (
  { producers }: ProducersResult,
  plan: PartitionReadPlan,
): readonly (ProducerState | null)[] => {
  if (!producers.known) return [null]
  return producers.value.filter(({ openSince }) => openSince !== null && openSince < plan.highWatermark)
}

const describeOpenTransactions = async (
  { kafka, clock }: EndOffsetPorts,
  plans: readonly PartitionReadPlan[],
  signal: AbortSignal,
) => {
  const blockedPlans = plans.filter(({ end, highWatermark }) => end < highWatermark)
  if (blockedPlans.length === 0) return []

  const toUnknown = (error: unknown) =>
    blockedPlans.map(({ topic, partition }) => ({
      topic,
      partition,
      producers: unknown(errorMessage(error), 'DescribeProducers'),
    }))

  const answers: readonly ProducersResult[] = await kafka
    .producers(blockedPlans, signal)
    .catch(unlessAborted(signal, toUnknown))
  const transactions = await kafka.transactions(signal).catch(unlessAborted(signal, () => []))
  const byPartition = new Map(blockedPlans.map((plan) => [formatPartition(plan), plan]))

  return answers.flatMap((answer) => {
    const plan = byPartition.get(formatPartition(answer))
    return plan === undefined
      ? []
      : listProducersInTransaction(answer, plan).map((producer) =>
          toOpenTransaction(plan, producer, transactions, clock.now()),
        )
  })
}

/**
 * How long kdr watches a transaction before it reports it as hanging. A running transaction can look like a hanging one
 * for a moment, if its records have old timestamps and its coordinator does not list it.
 */
const HANGING_CONFIRM_MS = seconds(3)

/**
 * Returns the open transactions that hold back the last stable offset, and so keep later records out of the backup. The
 * list is empty if they have all ended meanwhile.
 */
export const findBlockingTransactions = (
  ports: EndOffsetPorts,
  plans: readonly PartitionReadPlan[],
  signal: AbortSignal,
): Promise<readonly BlockingTransaction[]> =>
  poll(ports.clock, () => describeOpenTransactions(ports, plans, signal), {
    until: (open) => !open.some(({ hanging }) => hanging),
    every: HANGING_CONFIRM_MS / 6,
    timeout: HANGING_CONFIRM_MS,
    signal,
  })

/** Returns why a hanging transaction makes the backup incomplete. */
export const formatHangingReason = ({
  topic,
  partition,
  from,
  to,
  producerId,
  transactionalId,
  lastWrite,
}: BlockingTransaction): string => {
  const idSuffix = transactionalId === null ? '' : ` (${transactionalId})`
  const producer = producerId === null ? 'an unknown producer' : `producer ${producerId}${idSuffix}`
  const since = lastWrite === null ? '' : `, which last wrote at ${lastWrite}`
  return (
    `${topic}-${partition}: a transaction of ${producer}${since} hangs ` +
    `and keeps offsets ${from} to ${to} out of the backup`
  )
}
