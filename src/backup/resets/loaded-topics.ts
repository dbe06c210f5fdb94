// Describes the topics that a restore has written, for its note. Until the next backup, only that note says how far
// their logs must reach, and where their records come from.
import { sumBy } from '../../collections.ts'
import type { PartitionTable } from '../../model/partitions.ts'
import type { Instant } from '../../units.ts'
import { isExpiredGap } from '../format/manifest.ts'
import type { StoredPartition } from '../read/stored-partitions.ts'
import type { PartitionRestorePlan } from '../restore/plan.ts'
import type { FormerTopic, RecoveryRecipe } from '../store/load-origin.ts'
import type { ResetNote } from '../store/reset-notes.ts'

type LoadedPartition = Pick<PartitionRestorePlan, 'target' | 'partition' | 'base' | 'records'>

export interface TopicOrigin {
  /** All backups with records of the topic. */
  readonly sources: readonly string[]
  readonly recipe?: RecoveryRecipe
}

/** The partitions that a restore of some topics has written, and the backup with their records. */
export interface TopicLoad {
  readonly backup: string
  readonly partitions: readonly LoadedPartition[]
  /** The former topic of each loaded one, by name. */
  readonly formers?: ReadonlyMap<string, FormerTopic>
  /** How a recovery has combined each topic, by name. */
  readonly origins?: ReadonlyMap<string, TopicOrigin>
  /** Set right after the load, while the run has other work left. kdr then notes only new topics, and ends no loss. */
  readonly isEarly?: true
}

export type LoadedLogs = NonNullable<ResetNote['topics'][number]['logs']>

/** Describes the partitions of one topic. Without a `table`, their leader epochs are not known. */
export const describeLoadedLogs = (
  partitions: readonly LoadedPartition[],
  table: PartitionTable | undefined,
): { readonly end: number; readonly logs: LoadedLogs } => ({
  end: sumBy(partitions, ({ base, records }) => Number(base) + records),
  logs: partitions
    .filter(({ records }) => records > 0)
    .map(({ target, partition, base, records }) => [
      partition,
      Number(base),
      Number(base) + records,
      table?.find({ topic: target, partition })?.leaderEpoch ?? -1,
    ]),
})

type PlannedPartition = LoadedPartition & Pick<PartitionRestorePlan, 'how'>
type SourcePartition = Pick<StoredPartition, 'topic' | 'partition' | 'topicId' | 'end' | 'gaps'>

/**
 * Returns the offsets of a partition that mean the same as in the backup. The records before a range of expired offsets
 * have moved up to close it, and the records after the backup's end come from another topic.
 */
const findKeptRange = (
  { partition, base, records }: PlannedPartition,
  source: SourcePartition,
): FormerTopic['kept'][number] => {
  const to = Math.min(Number(base) + records, Number(source.end))
  const closedGaps = source.gaps.filter((gap) => isExpiredGap(gap) && Number(gap.to) <= to)
  return [partition, Math.max(Math.min(Number(base), to), ...closedGaps.map((gap) => Number(gap.to))), to]
}

/** Describes the former topics of a load that has kept their names. `sources` has their partitions in the backup. */
export const describeFormerTopics = (
  partitions: readonly PlannedPartition[],
  sources: readonly SourcePartition[],
  toTime: Instant | null,
): ReadonlyMap<string, FormerTopic> => {
  const plans = Map.groupBy(partitions, ({ target }) => target)
  return new Map(
    Array.from(
      Map.groupBy(sources, ({ topic }) => topic),
      ([topic, logs]) => {
        const byNumber = new Map(logs.map((log) => [log.partition, log]))
        const kept = (plans.get(topic) ?? []).flatMap((plan) => {
          const source = byNumber.get(plan.partition)
          return plan.how === 'preserved' && source !== undefined ? [findKeptRange(plan, source)] : []
        })
        return [topic, { id: logs[0]?.topicId ?? null, kept, ...(toTime !== null && { toTime }) }]
      },
    ),
  )
}
