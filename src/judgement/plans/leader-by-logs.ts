// Chooses the leader of a partition whose brokers all run, but for which Kafka elects none. That is so for good once a
// change of min.insync.replicas has erased the eligible leader replicas (KIP-966). Kafka then no longer says which
// replicas were in sync, so kdr goes by their logs: the one that reaches furthest has every record that any of them
// has.
import { compact } from '../../collections.ts'
import { nameBrokers } from '../../model/broker-names.ts'
import type { SurveyWith } from '../../model/facts.ts'
import { valueOrSafeChoice } from '../../model/known.ts'
import { formatPartition, type PartitionRow } from '../../model/partitions.ts'
import { findBrokerById, type Survey } from '../../model/survey.ts'
import { plural } from '../../units.ts'
import {
  applyDiskEpochs,
  compareReplicas,
  describeReplicaDamage,
  getLastRecordEpoch,
  listEmptiedCopies,
  type ReplicaComparison,
  type ReplicaFacts,
} from '../loss/compare-replicas.ts'
import { countElectionLoss } from '../loss/elected-copy.ts'
import { lacksTieredEpochs } from '../loss/tiering.ts'
import { type ElectionCandidate, rankCandidates } from './unclean-election.ts'

export interface LeaderByLogs extends Pick<PartitionRow, 'topic' | 'partition' | 'leaderEpoch'> {
  readonly name: string
  readonly leader: number
  /** The replicas with the leader first, or null if it is first already. */
  readonly reordered: readonly number[] | null
  /** What kdr has measured. */
  readonly because: string
  /** How many acknowledged records the leader lacks, or null if kdr cannot tell. */
  readonly lost: number | null
  readonly logEnd: number
  /** There is a sign that another replica has, or had, records that the leader lacks. */
  readonly mayBeBehind: boolean
}

/**
 * The logs as their brokers report them. A broker that only a dry run has started cannot report, so its disk counts.
 */
const listLogs = (now: Survey, facts: ReplicaFacts, { name, copies, replicas }: ReplicaComparison) => {
  const reported = valueOrSafeChoice(applyDiskEpochs(now, facts).logs, null)?.get(name)?.local ?? []
  const isPredicted = now.partitions.by === 'projected' || !now.logs.known
  return replicas.flatMap((broker): ElectionCandidate[] => {
    const copy = copies.find((each) => each.broker === broker)
    const log = reported.find((each) => each.broker === broker && (each.end === 0 || each.epoch !== null))
    if (log !== undefined) return [log.end === 0 ? { ...log, epoch: null } : log]
    const isStandIn = isPredicted || findBrokerById(now, broker)?.registered.by === 'projected'
    return copy !== undefined && isStandIn ? [{ broker, end: copy.end, epoch: getLastRecordEpoch(copy) }] : []
  })
}

const describeLogs = (logs: readonly ElectionCandidate[]): string =>
  logs
    .map(({ broker, end, epoch }) => `broker ${broker} ends at ${end}${epoch === null ? '' : ` in epoch ${epoch}`}`)
    .join(', ')

/** Says why records may be missing from the chosen log, or returns null if there is no sign of that. */
const findChosenLogDoubt = (
  compared: ReplicaComparison,
  logs: readonly ElectionCandidate[],
  isWhole: boolean,
  olderDisks: readonly number[] = [],
): string | null => {
  const damaged = compared.copies.find(({ damage }) => damage === 'missing' || damage === 'foreign')
  if (damaged !== undefined) return describeReplicaDamage(damaged)
  const [emptied] = listEmptiedCopies(compared)
  if (emptied !== undefined) return `broker ${emptied.broker} may have lost its log`
  const older = compared.replicas.filter((broker) => olderDisks.includes(broker))
  if (older.length > 0) return `the disk of ${nameBrokers(older)} may be an older copy`
  if (compared.unread.length === 0) return isWhole ? null : 'no log has every record of the others'

  // Logs of one epoch are prefixes of each other. Otherwise only the disks show which is right, or which was emptied.
  return logs.every(({ epoch }) => epoch === logs[0]?.epoch)
    ? null
    : `kdr could not read the disk of ${nameBrokers(compared.unread)}`
}

/** Returns the election of the replica with the most records, or null while the log of some replica is unread. */
export const chooseLeaderByLogs = (
  now: SurveyWith<'partitions'>,
  facts: ReplicaFacts,
  row: PartitionRow,
): LeaderByLogs | null => {
  const compared = compareReplicas(now, facts, row)
  const logs = listLogs(now, facts, compared)
  if (logs.length < row.replicas.length) return null

  const isWhole = ({ broker, end }: ElectionCandidate): boolean =>
    compared.whole.some((copy) => copy.broker === broker && (end ?? 0) >= copy.end && !lacksTieredEpochs(now, copy))
  const whole = compared.unread.length === 0 ? logs.filter(isWhole) : []
  const candidates = whole.length > 0 ? whole : logs
  const [best] = rankCandidates(candidates)
  // Among equal logs, the first replica needs no new order.
  const chosen = candidates.find(({ end, epoch }) => end === best?.end && epoch === best.epoch)
  if (chosen === undefined) return null

  const [leader, end] = [chosen.broker, chosen.end ?? 0]
  const { topic, partition, leaderEpoch, replicas } = row
  const trimmed = compared.behind.flatMap(({ copy, oldRecords }) =>
    oldRecords === undefined ? [] : [`broker ${copy.broker} lacks the oldest ${plural(oldRecords, 'record')}`],
  )
  const [name, doubt] = [formatPartition(row), findChosenLogDoubt(compared, logs, whole.length > 0, facts.olderDisks)]
  return {
    ...{ topic, partition, leaderEpoch, name, leader },
    reordered: replicas[0] === leader ? null : [leader, ...replicas.filter((id) => id !== leader)],
    because: compact([`${name}: the log of ${describeLogs(logs)}`, ...trimmed, doubt]).join('; '),
    lost: doubt === null ? countElectionLoss(now, facts, compared, { row, logs, end }) : null,
    logEnd: end,
    mayBeBehind: doubt !== null,
  }
}
