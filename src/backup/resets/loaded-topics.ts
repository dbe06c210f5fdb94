// Describes the topics that a restore has written, for its note. Until the next backup, only that note says how far
// their logs must reach.
import { sumBy } from '../../collections.ts'
import type { PartitionTable } from '../../model/partitions.ts'
import type { PartitionRestorePlan } from '../restore/plan.ts'
import type { ResetNote } from './notes.ts'

type LoadedPartition = Pick<PartitionRestorePlan, 'target' | 'partition' | 'base' | 'records'>

/** The partitions that a restore of some topics has written, and the backup with their records. */
export interface TopicLoad {
  readonly backup: string
  /** All backups with their records, if a recovery has combined several. */
  readonly sources?: readonly string[]
  readonly partitions: readonly LoadedPartition[]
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
