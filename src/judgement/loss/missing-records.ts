// Finds acknowledged records that are on no disk: a high watermark checkpoint is beyond the end of every log. Starting
// a broker makes that loss permanent, because a leader gives the offsets to new records, and any broker overwrites its
// checkpoint. So kdr asks the operator to accept the loss before the start.
import { sumBy } from '../../collections.ts'
import type { PossibleLosses } from '../../engine/step.ts'
import type { Survey } from '../../model/survey.ts'
import { isProjected } from '../../survey/projection.ts'
import { plural } from '../../units.ts'
import { recordLossGuard } from '../guards/replicas.ts'
import { compareOfflinePartitions, type ReplicaComparison, type ReplicaFacts } from './compare-replicas.ts'

export interface RecordsOnNoDisk {
  readonly name: string
  readonly records: number
  /** The highest log end offset of any disk. */
  readonly logEnd: number
}

/** Returns the number of missing records of a partition, or 0 if the operator has already accepted that many. */
export const countUnacceptedRecords = ({ accepted }: ReplicaFacts, { name, missing }: ReplicaComparison): number =>
  missing > (accepted?.get(name) ?? 0) ? missing : 0

/**
 * Whether starting this broker makes the loss permanent. That is so if it may become leader, or if it would overwrite
 * the checkpoint that proves the loss.
 */
const isMadePermanentBy = ({ eligible, replicas, copies, committed }: ReplicaComparison, broker: number): boolean =>
  (eligible ?? replicas).includes(broker) ||
  copies.some((copy) => copy.broker === broker && copy.highWatermark === committed)

/**
 * Lists the partitions whose missing records the operator must accept before `brokers` start. If the start makes any
 * loss permanent, this returns all partitions with a loss, so that the operator is asked only once. It omits the
 * partitions for which the safety check `recordLossGuard` refuses the start anyway, because these need `--force`.
 */
export const listMissingRecordsAtStart = (
  now: Survey,
  facts: ReplicaFacts,
  brokers: readonly number[],
): readonly RecordsOnNoDisk[] => {
  const compared = facts.disks.size === 0 ? [] : compareOfflinePartitions(now, facts, brokers)
  // A disk that kdr has not read may still have the records. They then count as lost only if this start gives the
  // partition a leader. A dry run never counts them, because it skips the disks that can only be read through a pod.
  const isCertain = (each: ReplicaComparison) =>
    each.unread.length === 0 || (!isProjected(now) && brokers.some((id) => each.eligible?.includes(id)))
  const unaccepted = compared.filter((each) => countUnacceptedRecords(facts, each) > 0 && isCertain(each))
  if (unaccepted.length === 0) return []

  const blocked = new Set(
    recordLossGuard(
      () => facts,
      () => brokers,
    )
      .check(now, null)
      .flatMap(({ protects }) => protects),
  )
  const losses = unaccepted.filter(({ name }) => !blocked.has(name))
  const becomesPermanent = (each: ReplicaComparison) => brokers.some((broker) => isMadePermanentBy(each, broker))
  if (!losses.some(becomesPermanent)) return []
  return losses.map(({ name, missing, committed }) => ({ name, records: missing, logEnd: committed - missing }))
}

/** Builds the statement of the loss that the operator is asked to accept. */
export const summarizeMissingRecords = (missing: readonly RecordsOnNoDisk[]): PossibleLosses => ({
  headline: `At least ${plural(
    sumBy(missing, ({ records }) => records),
    'acknowledged record',
  )} will be lost.`,
  partitions: missing.map(({ name }) => name),
  statement: [
    ...missing.map(({ name, records }) => `${name}: the disks lack at least ${plural(records, 'acknowledged record')}`),
    'After this start Kafka gives their offsets to new records. If you have a newer disk, answer no and put it back',
  ],
  challenge: `${sumBy(missing, ({ records }) => records)}`,
  logEnds: Object.fromEntries(missing.map(({ name, logEnd }) => [name, logEnd])),
})
