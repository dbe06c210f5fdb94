// Chooses the transactions that a backup includes, so that each is either wholly in it or wholly out. That choice is
// called the consistent cut. This is step 4 of find-cut.ts, and all functions are pure. kdr watches the logs in
// numbered rounds of requests: the start round reads the last stable offsets, and the plan round after it reads the
// high watermarks.
//
// A part is what one transaction wrote to one partition. Before Kafka 4, nothing in the logs says which parts belong
// together. But a producer has one transaction at a time, and Kafka writes all its markers before the next one can
// write. So kdr proves the opposite: that a part was written after the markers of the chosen ones.
//
// 1. Ignore aborted parts, and include every part that had its marker by the plan round.
// 2. Add each part that is not proven to belong to a later transaction of its producer.
// 3. Add each part that an included part has consumed, or was written behind.
// 4. Repeat 2 and 3 until nothing is added. Needed parts that have not ended in time are returned as pending.
//
// Time is counted in rounds of requests, never by a clock. Two events are ordered only if a whole round lies between.
import { formatPartition } from '../../model/partitions.ts'
import type { TopicPartition } from '../../ports/kafka.ts'

/** An event happened after round `after` had begun, and before round `by` had ended. */
export interface RoundInterval {
  readonly after: number
  readonly by: number
}

/** The records that one transaction wrote to one partition. */
export interface TransactionPart extends TopicPartition {
  readonly producerId: bigint
  readonly producerEpoch: number
  /** The offset of its first record, and the offset after its last one. */
  readonly from: bigint
  readonly to: bigint
  readonly firstWrite: RoundInterval
  readonly lastWrite: RoundInterval
  /** The commit or abort marker, or null while the transaction is open. */
  readonly marker: { readonly offset: bigint; readonly commit: boolean } | null
  /** When the marker was written. `by` is infinite while the transaction is open. */
  readonly ended: RoundInterval
  /** The offsets that a part in `__consumer_offsets` commits. */
  readonly consumed: readonly (TopicPartition & { readonly offset: bigint })[]
}

export interface TransactionEvidence {
  readonly parts: readonly TransactionPart[]
  /** For each producer id, the rounds in which its transaction coordinator was seen not to be writing markers. */
  readonly idleRounds: ReadonlyMap<bigint, readonly number[]>
  /**
   * The last round that asked every partition. If a transaction ended before that round, kdr has seen all its parts.
   */
  readonly lastFullRound: number
}

export interface TransactionCut {
  readonly included: ReadonlySet<TransactionPart>
  /**
   * The parts that the backup needs, but whose transaction had not ended in time. If there are none, the cut is proven
   * to be consistent.
   */
  readonly pending: readonly TransactionPart[]
}

/**
 * The number of the round in which kdr reads the last stable offsets. A transaction that lies before that offset in one
 * partition may still lack its marker in another.
 */
export const START_ROUND = 0
/**
 * The number of the round in which kdr reads the groups' offsets and then the high watermarks. The backup includes
 * every committed transaction that has a marker by then.
 */
export const PLAN_ROUND = 1

const findMin = (values: readonly number[]): number => values.reduce((a, b) => Math.min(a, b), Number.POSITIVE_INFINITY)
/** Returns the highest of these rounds or epochs, or 0 (the start round) for an empty list. */
const findMax = (values: readonly number[]): number => values.reduce((a, b) => Math.max(a, b), START_ROUND)

/**
 * Takes the parts of one producer, and returns a test for one of them. The test is true if the part provably belongs to
 * a later transaction than all those that had a marker by `round`.
 */
const createLaterTest = (parts: readonly TransactionPart[], idleRounds: readonly number[], round: number) => {
  // `settled` is the first round by which the earlier transactions must have all their markers: the producer has begun
  // a later transaction, or its coordinator was idle.
  const settled = findMin([
    ...parts.filter(({ lastWrite }) => lastWrite.after > round).map(({ firstWrite }) => firstWrite.by),
    ...idleRounds.filter((idle) => idle > round),
  ])
  return ({ lastWrite, ended }: TransactionPart): boolean => lastWrite.after > round || ended.after > settled
}

/** Returns the parts of one producer that may belong to an included transaction, or to an earlier one. */
const listSameOrEarlier = (
  parts: readonly TransactionPart[],
  included: ReadonlySet<TransactionPart>,
  idleRounds: readonly number[],
): readonly TransactionPart[] => {
  const includedParts = parts.filter((part) => included.has(part))
  const isAfterStart = createLaterTest(parts, idleRounds, START_ROUND)
  const isAfterIncluded = createLaterTest(parts, idleRounds, findMax(includedParts.map(({ ended }) => ended.by)))
  // With transaction.version 2, every transaction has a new epoch.
  const lastIncludedEpoch = findMax(includedParts.map(({ producerEpoch }) => producerEpoch))
  return parts.filter(
    (part) => !isAfterStart(part) || !(isAfterIncluded(part) || part.producerEpoch > lastIncludedEpoch),
  )
}

/**
 * Lists the parts that the included parts depend on. An included part depends on another one if it consumed that part's
 * records, or was written behind that part's marker in the same log.
 */
const listCauses = (
  parts: readonly TransactionPart[],
  included: ReadonlySet<TransactionPart>,
): readonly TransactionPart[] => {
  // For each partition, these have the offset up to which the included parts have written, and have consumed.
  const [writtenUpTo, consumedUpTo] = [new Map<string, bigint>(), new Map<string, bigint>()]
  const raise = (offsets: Map<string, bigint>, at: TopicPartition, offset: bigint): void => {
    if (offset > (offsets.get(formatPartition(at)) ?? 0n)) offsets.set(formatPartition(at), offset)
  }

  for (const part of included) {
    raise(writtenUpTo, part, part.to)
    for (const position of part.consumed) raise(consumedUpTo, position, position.offset)
  }

  return parts.filter((part) => {
    const name = formatPartition(part)
    return (
      part.from < (consumedUpTo.get(name) ?? 0n) || (part.marker?.offset ?? Infinity) < (writtenUpTo.get(name) ?? 0n)
    )
  })
}

/**
 * Returns the smallest set of whole transactions that contains every transaction that had committed by the plan round,
 * and every transaction that these depend on.
 */
export const chooseTransactionCut = ({
  parts: all,
  idleRounds,
  lastFullRound,
}: TransactionEvidence): TransactionCut => {
  const parts = all.filter(({ marker }) => marker?.commit !== false)
  const byProducer = [...Map.groupBy(parts, ({ producerId }) => producerId)]
  const included = new Set(parts.filter(({ ended }) => ended.by <= PLAN_ROUND))
  for (;;) {
    const needed = [
      ...byProducer.flatMap(([id, own]) => listSameOrEarlier(own, included, idleRounds.get(id) ?? [])),
      ...listCauses(parts, included),
    ].filter((part) => !included.has(part))
    // Only a transaction that ended before the last full round may be added, because kdr has seen all its parts.
    const ended = needed.filter((part) => part.ended.by < lastFullRound)
    if (ended.length === 0) return { included, pending: [...new Set(needed)] }
    for (const part of ended) included.add(part)
  }
}
