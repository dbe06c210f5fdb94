// Describes the coordinators of consumer groups and of transactions. The leader of each partition of
// `__consumer_offsets` or `__transaction_state` coordinates the ids whose hash falls into that partition. It can do so
// only after it has loaded its copy of the partition.
import { seconds } from '../units.ts'
import { computeCoordinatorPartition, OFFSETS_TOPIC } from './contents.ts'

export const COORDINATOR_KINDS = ['group', 'transaction'] as const
export type CoordinatorKind = (typeof COORDINATOR_KINDS)[number]

export const TOPIC_BY_COORDINATOR = { group: OFFSETS_TOPIC, transaction: '__transaction_state' } as const

export const findCoordinatorKind = (topic: string): CoordinatorKind | undefined =>
  COORDINATOR_KINDS.find((kind) => TOPIC_BY_COORDINATOR[kind] === topic)

/** How long a coordinator may refuse or load before kdr reports it. Every election causes both for a moment. */
export const COORDINATOR_LIMIT_MS = seconds(8)

/** What the leader of one partition has answered as its coordinator. */
export interface CoordinatorState {
  readonly kind: CoordinatorKind
  readonly partition: number
  readonly broker: number
  /**
   * - `refuses`, `loads`, `hangs`: it has not served for `COORDINATOR_LIMIT_MS`, with unchanged leadership. A refusal
   *   counts at once if the broker has logged that the load has failed. With `hangs`, the last request timed out.
   * - `unsettled`: it did not serve, but the leadership has changed since, or a broker is down.
   * - `silent`: a request of kdr has failed.
   * - `not-checked`: its answer shows nothing, for example because kdr's login may not ask.
   */
  readonly status: 'answers' | 'refuses' | 'loads' | 'hangs' | 'unsettled' | 'silent' | 'not-checked'
  /** Kafka's error, or the reason for the status. Empty with `answers`. */
  readonly detail: string
}

export interface CoordinatorReport {
  /** One state for each partition that has a leader. */
  readonly states: readonly CoordinatorState[]
  /** The kinds of which kdr could not check every coordinator, and never can with this login. */
  readonly notChecked: readonly { readonly kind: CoordinatorKind; readonly why: string }[]
}

/** Java hashes a string in base 31, so the ids of consecutive numbers have consecutive hash codes. */
const toProbeId = (number: number): string => {
  const digits = [...number.toString(31).padStart(4, '0')].map((digit) => 65 + Number.parseInt(digit, 31))
  return `__kdr_probe_${String.fromCharCode(...digits)}`
}

/** Makes up one group id or transactional id for each partition of a coordinator's topic, in their order. */
export const buildProbeIds = (partitions: number): readonly string[] => {
  const ids = new Map<number, string>()
  for (let number = 0; ids.size < partitions; number += 1) {
    const id = toProbeId(number)
    ids.set(computeCoordinatorPartition(id, partitions), id)
  }
  return [...ids].sort(([a], [b]) => a - b).map(([, id]) => id)
}
