// Finds acknowledged records that are on no disk: a high watermark checkpoint is beyond the end of every log. Starting
// a broker makes that loss permanent, because a leader gives the offsets to new records, and any broker overwrites its
// checkpoint. So kdr asks the operator to accept the loss before the start. It asks in the same way about old records
// that were removed from every replica which has the newest ones.

import { compact, sumBy } from '../../collections.ts'
import type { PossibleLosses } from '../../engine/task.ts'
import { parsePartition } from '../../model/partitions.ts'
import type { Survey } from '../../model/survey.ts'
import { askForRecordLoss } from '../../model/typed-answers.ts'
import { isProjected } from '../../survey/projection.ts'
import { plural } from '../../units.ts'
import { recordLossGuard } from '../guards/replicas.ts'
import {
  compareOfflinePartitions,
  compareReplicas,
  type ReplicaComparison,
  type ReplicaFacts,
} from './compare-replicas.ts'
import { findRecordsBeforeLeader, type OldestRecords } from './removed-segments.ts'

interface MissingRecords {
  readonly name: string
  /** All lost records, at both ends of the log. */
  readonly records: number
  /** The highest log end offset of any disk. */
  readonly logEnd: number
}

export type RecordsOnNoDisk = MissingRecords | (MissingRecords & { readonly oldest: OldestRecords })

const countNewest = (loss: RecordsOnNoDisk): number => loss.records - ('oldest' in loss ? loss.oldest.records : 0)

const countLost = ({ missing, lostOldest }: ReplicaComparison): number => missing + (lostOldest?.records ?? 0)

/** Returns the number of missing records of a partition, or 0 if the operator has already accepted that many. */
const countUnacceptedRecords = ({ accepted }: ReplicaFacts, compared: ReplicaComparison): number =>
  countLost(compared) > (accepted?.get(compared.name) ?? 0) ? countLost(compared) : 0

/**
 * Whether starting this broker makes the loss permanent. That is so if it may become leader, or if it would overwrite
 * the checkpoint that proves the loss.
 */
const isMadePermanentBy = ({ eligible, replicas, copies, committed }: ReplicaComparison, broker: number): boolean =>
  (eligible ?? replicas).includes(broker) ||
  copies.some((copy) => copy.broker === broker && copy.highWatermark === committed)

/**
 * Lists the missing records of the partitions without a leader. If the start of `brokers` makes any
 * loss permanent, this returns all partitions with a loss, so that the operator is asked only once. It omits the
 * partitions for which the safety check `recordLossGuard` refuses the start anyway, because these need `--force`.
 */
const listLeaderlessLosses = (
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
  return losses.map((each) => ({
    name: each.name,
    records: countLost(each),
    logEnd: each.committed - each.missing,
    ...(each.lostOldest !== null && { oldest: each.lostOldest }),
  }))
}

/** Lists the old records that these brokers still have, and delete when they follow a leader that lacks them. */
const listLossesToLeaders = (
  now: Survey,
  facts: ReplicaFacts,
  brokers: readonly number[],
): readonly RecordsOnNoDisk[] =>
  [...(facts.trimmedLeaders ?? [])].flatMap(([name, leader]) => {
    const row = now.partitions.known ? now.partitions.value.find(parsePartition(name)) : undefined
    if (row === undefined || row.leader < 0 || facts.accepted?.has(name)) return []
    const found = compareReplicas(now, facts, row).copies.flatMap((copy) => {
      const oldest = brokers.includes(copy.broker) ? findRecordsBeforeLeader(copy, leader) : null
      return oldest === null ? [] : [{ name, records: oldest.records, logEnd: copy.end, oldest }]
    })
    return found.slice(0, 1)
  })

/** Lists the partitions whose lost records the operator must accept before `brokers` start. */
export const listMissingRecordsAtStart = (
  now: Survey,
  facts: ReplicaFacts,
  brokers: readonly number[],
): readonly RecordsOnNoDisk[] => [
  ...listLeaderlessLosses(now, facts, brokers),
  ...listLossesToLeaders(now, facts, brokers),
]

const describeLostOldest = (name: string, { records, keptOn }: OldestRecords): string =>
  `${name}: the oldest ${plural(records, 'record was', 'records were')} removed from ` +
  (keptOn === null
    ? 'the disks. If you still have the segments, answer no and put them back'
    : `the replica with the newest records. Broker ${keptOn} still has old ones, and deletes them when it follows. ` +
      'To keep them, answer no and save its folder')

/** Builds the statement of the loss that the operator is asked to accept. */
export const summarizeMissingRecords = (missing: readonly RecordsOnNoDisk[]): PossibleLosses => ({
  headline: `At least ${plural(
    sumBy(missing, ({ records }) => records),
    'acknowledged record',
  )} will be lost.`,
  partitions: missing.map(({ name }) => name),
  statement: compact([
    ...missing.flatMap((loss) => ('oldest' in loss ? [describeLostOldest(loss.name, loss.oldest)] : [])),
    ...missing
      .filter(countNewest)
      .map((loss) => `${loss.name}: the disks lack at least ${plural(countNewest(loss), 'acknowledged record')}`),
    missing.some(countNewest) &&
      'After this start Kafka gives their offsets to new records. If you have a newer disk, answer no and put it back',
  ]),
  ...askForRecordLoss(sumBy(missing, ({ records }) => records)),
  ...(missing.some(countNewest) && {
    logEnds: Object.fromEntries(missing.filter(countNewest).map(({ name, logEnd }) => [name, logEnd])),
  }),
})
