// kdr asks for the offsets of a large cluster in parts. Without a memory of silent brokers, each part would wait for them again.
import type { Known } from '../model/known.ts'
import type { KafkaReader, OffsetAnswer, TopicPartition } from '../ports/kafka.ts'

export type LeaderQuestion = 'last-stable' | 'high-watermark' | 'log-start'

export interface Led extends TopicPartition {
  /** -1 if the partition has no leader. */
  readonly leader: number
}

/** Partitions in one question: the answers take ten times the memory of what kdr keeps. */
export const AT_ONCE = 5000

/** An error code of Kafka is an answer of the broker. */
const ERROR_CODE = /^[A-Z][A-Z_\d]+$/

/** A reason from Metadata means that kdr did not ask the broker. */
const isSilence = (offset: Known<bigint>): boolean => !offset.known && offset.by !== 'Metadata' && !ERROR_CODE.test(offset.why)

/** The leaders that were silent for all their partitions, with the reason. */
const silentIn = (rows: readonly Led[], answers: readonly OffsetAnswer[]): ReadonlyMap<number, Known<bigint>> => {
  const silent = new Map<number, Known<bigint>>()
  const others = new Set([-1])
  for (const [at, { leader }] of rows.entries()) {
    const offset = answers[at]?.offset
    if (offset !== undefined && isSilence(offset)) silent.set(leader, offset)
    else others.add(leader)
  }
  for (const leader of others) silent.delete(leader)
  return silent
}

/**
 * Asks leaders for offsets; the answers are in the order of `rows`. A leader that was silent is not asked again by the same function: its
 * partitions are unknown for the same reason.
 */
export const skippingSilent = (kafka: Pick<KafkaReader, 'offsets'>, signal: AbortSignal) => {
  const silent = new Map<number, Known<bigint>>()
  return async (ask: LeaderQuestion, rows: readonly Led[]): Promise<readonly (OffsetAnswer | undefined)[]> => {
    // A parallel question may find another silent leader meanwhile.
    const skipped = new Map(silent)
    const asked = rows.filter(({ leader }) => !skipped.has(leader))
    const answers = asked.length === 0 ? [] : await kafka.offsets({ ask }, asked, signal)
    for (const [leader, why] of silentIn(asked, answers)) silent.set(leader, why)
    const next = answers.values()
    return rows.map(({ topic, partition, leader }) => {
      const offset = skipped.get(leader)
      return offset === undefined ? next.next().value : { topic, partition, offset, leaderEpoch: null }
    })
  }
}
