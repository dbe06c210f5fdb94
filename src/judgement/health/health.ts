// Checks whether the whole cluster is healthy. A check passes only on what it has examined, and UNKNOWN never becomes PASS.

import { examined } from '../../model/evidence.ts'
import { minIsrOf, type PartitionRow, type PartitionTable, partitionName } from '../../model/partitions.ts'
import type { Survey } from '../../model/survey.ts'
import { formatDuration, plural } from '../../units.ts'
import { few, fewOf } from '../diagnosis/evidence.ts'
import { leaderSkew } from '../plans/leaders.ts'
import { doubtOfMetadata, forgottenMetadata, servingBrokers } from '../quorum/quorum-memory.ts'
import { advertised, brokersUp, disk, offlineDirs } from './broker-health.ts'
import {
  type Bars,
  type Check,
  DEFAULT_THRESHOLDS,
  excused,
  type Finding,
  failed,
  from,
  measured,
  notChecked,
  passed,
  type Thresholds,
  unseen,
} from './check.ts'
import { asBefore, type FoundBefore, NOTHING_BEFORE } from './found-before.ts'

/** The ids of ZooKeeper and Metadata match. A broker whose disk belongs to another cluster does not start (InconsistentClusterIdException). */
const oneClusterId = ({ clusterId }: Survey): Finding =>
  from(clusterId.by, clusterId.known ? passed(examined(1, 'cluster id'), clusterId.value) : unseen(clusterId.why))

const quorumAndController = (survey: Survey): Finding => {
  const { coordination } = survey
  if (!coordination.known) return from(coordination.by, unseen(coordination.why))
  const view = coordination.value
  if (!view.quorum.known) return from(view.quorum.by, unseen(view.quorum.why))
  if (!view.quorum.value) return from(view.quorum.by, failed('the quorum is lost'))
  const controller = view.kind === 'zookeeper' ? view.controller : view.leaderId
  if (!controller.known) return from(controller.by, unseen(`the controller: ${controller.why}`))
  if (controller.value === null) return from(controller.by, failed('there is no controller'))
  const forgotten = forgottenMetadata(survey)
  if (forgotten !== null) return from(coordination.by, failed(forgotten))
  const doubt = doubtOfMetadata(survey)
  if (doubt !== null) return from(controller.by, unseen(doubt))
  const { length } = servingBrokers(survey)
  const words = `there is a quorum, controller ${controller.value}; it knows ${plural(length, 'serving broker')}`
  return from(controller.by, passed(examined(length, 'broker'), words, unseen('whether the quorum knows this cluster: no broker serves')))
}

type RowTest<T> = (row: PartitionRow, table: PartitionTable) => T

const NO_PARTITION = notChecked('the cluster has no partitions')

/** No partition `among` these may be `bad`, except those that were bad before the run; `bad` returns null if it cannot tell. */
const noPartition =
  (what: string, bad: RowTest<boolean | null>, among: RowTest<boolean> = () => true, none = NO_PARTITION) =>
  ({ partitions }: Survey, bars: Bars): Finding => {
    if (!partitions.known) return from(partitions.by, unseen(partitions.why))
    const table = partitions.value
    const wrong: PartitionRow[] = []
    const before: PartitionRow[] = []
    const blind: PartitionRow[] = []
    let count = 0
    for (const row of table.rows()) {
      if (!among(row, table)) continue
      count += 1
      const judged = bad(row, table)
      if (judged === null) blind.push(row)
      else if (judged) (bars.asBefore(row) ? before : wrong).push(row)
    }
    const names = (rows: readonly PartitionRow[]) => fewOf(rows, partitionName)
    const words = before.length === 0 ? [] : [`${before.length} ${what}: ${names(before)}`]
    if (wrong.length > 0) return excused(from(partitions.by, failed(`${wrong.length} ${what}: ${names(wrong)}`)), words)
    if (blind.length > 0) return excused(from(partitions.by, unseen(`min.insync.replicas of ${names(blind)}`)), words)
    return excused(from(partitions.by, passed(examined(count, 'partition'), `${before.length} of ${count} ${what}`, none)), words)
  }

const short = (row: PartitionRow): boolean => row.replicas.some((id) => !row.isr.includes(id))

const belowMinIsr = (row: PartitionRow, table: PartitionTable): boolean | null => {
  const minIsr = minIsrOf(table, row)
  return minIsr.known ? row.isr.length < minIsr.value : null
}

const INTERNAL = new Set(['__consumer_offsets', '__transaction_state', '_schemas'])
const isInternal = (row: PartitionRow, table: PartitionTable): boolean => INTERNAL.has(row.topic) || table.topic(row.topic)?.internal === true

const internalTopics = noPartition('internal and under-replicated', short, isInternal, notChecked('the cluster has no internal topics yet'))

const balance = ({ partitions }: Survey, { thresholds }: Bars): Finding => {
  if (!partitions.known) return from(partitions.by, unseen(partitions.why))
  const skew = leaderSkew(partitions.value.rows())
  const words = `${Math.round(skew * 100)} % of the partitions are not led by their preferred leader`
  return from(partitions.by, measured(skew <= thresholds.leaderImbalance, examined(partitions.value.size, 'partition'), words, NO_PARTITION))
}

const canary = ({ canary: result }: Survey): Finding => {
  if (!result.known) return from(result.by, unseen(result.why))
  const { sent, received, lost, problem, ledBy } = result.value
  if (problem !== null) return from(result.by, failed(problem))
  const whole = sent > 0 && received >= sent && lost === 0 && ledBy.length > 0
  return from(result.by, measured(whole, examined(received, 'record'), `${received} of ${sent} records came back through broker ${few(ledBy)}`))
}

/** Busy brokers are slow and lose nothing, so this is a check of its own. */
const canaryTime = ({ canary: result }: Survey, { thresholds }: Bars): Finding => {
  if (!result.known) return from(result.by, unseen(result.why))
  const { p99, received } = result.value
  if (received === 0) return from(result.by, unseen('no record came back'))
  const words = `p99 ${formatDuration(p99)}, limit ${formatDuration(thresholds.roundTripP99)}`
  return from(result.by, measured(p99 < thresholds.roundTripP99, examined(received, 'record'), words))
}

const CHECKS: readonly (readonly [id: string, title: string, check: (survey: Survey, bars: Bars) => Finding])[] = [
  ['brokers-registered', 'Every expected broker is registered and answers', brokersUp],
  ['cluster-id', 'One cluster id', oneClusterId],
  ['quorum', 'There is a quorum and one controller', quorumAndController],
  ['leaderless', 'No partition without a leader', noPartition('without a leader', (row) => row.leader < 0)],
  ['under-min-isr', 'No partition under min ISR', noPartition('under min ISR', belowMinIsr)],
  ['under-replicated', 'No under-replicated partition', noPartition('under-replicated', short)],
  ['internal-topics', 'Internal topics at full ISR', internalTopics],
  ['leader-balance', 'Leaders balanced', balance],
  ['disk', 'Disks have free space', disk],
  ['log-dirs', 'No offline log directory', offlineDirs],
  ['advertised', 'Every broker answers at its advertised address', advertised],
  ['canary', 'Round trip of a canary record', canary],
  ['canary-time', 'Canary records come back in time', canaryTime],
]

/** `before`: problems that existed before the run and do not fail a check. If omitted, every problem counts. */
export const checkHealth = (survey: Survey, thresholds: Thresholds = DEFAULT_THRESHOLDS, before: FoundBefore | null = null): readonly Check[] => {
  const bars = { thresholds, before: before ?? NOTHING_BEFORE, asBefore: before === null ? () => false : asBefore(before) }
  return CHECKS.map(([id, title, check]) => ({ id, title, ...check(survey, bars) }))
}
