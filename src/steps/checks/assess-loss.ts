// Gathers the facts for `kdr assess`, which reports what a cluster has lost compared with a "baseline": a saved survey,
// a backup or another cluster. This file asks the brokers where their logs diverge from the baseline, and finds earlier
// restores in the journals of past runs. `assessLoss` then computes the result.
import type { RolledBackOffsets } from '../../backup/resets/rolled-back-logs.ts'
import { RESTORE_REPORT_TASK_ID, type RestoredPartition, type RestoreReport } from '../../backup/restore/options.ts'
import type { RunEvent } from '../../engine/events.ts'
import { decodeJournalValue } from '../../engine/journal-values.ts'
import { assessLoss, type LossAssessment } from '../../judgement/loss/assess.ts'
import type { AssessBaseline, RestoredPartitionReport } from '../../judgement/loss/partition.ts'
import type { SavedSurvey } from '../../model/saved-survey.ts'
import type { KafkaReader } from '../../ports/kafka.ts'
import { readDivergencePoints } from '../../survey/saved-survey.ts'
import { type Instant, parseInstant } from '../../units.ts'

export interface LossAssessmentInputs {
  readonly against: AssessBaseline
  /** The cluster now. */
  readonly now: SavedSurvey
  /** The partitions that were restored since the baseline, oldest restore first. */
  readonly restored: readonly RestoredPartitionReport[]
  /** The logs that have other records than a backup, by the name of the partition. */
  readonly rolledBack?: ReadonlyMap<string, RolledBackOffsets>
  /** The topics that the brokers' metrics reporters are set to write. Their records count as no loss. */
  readonly reporterTopics?: readonly string[]
}

/**
 * Asks the brokers where their logs diverge from the baseline, and returns the assessed loss. Throws an error with the
 * code `no-broker-answered` if no broker answers.
 */
export const assessLosses = async (
  kafka: KafkaReader,
  inputs: LossAssessmentInputs,
  signal: AbortSignal,
): Promise<LossAssessment> => {
  const { against, now } = inputs
  const traces = against.kind === 'cluster' ? new Map() : await readDivergencePoints(kafka, against.survey, now, signal)
  return assessLoss({ ...inputs, traces })
}

/** A restore report in a journal. An older kdr wrote fewer fields. */
interface JournalledRestoreReport extends Pick<RestoreReport, 'name'>, Partial<Pick<RestoreReport, 'backedUpAt'>> {
  readonly partitions: readonly (Pick<RestoredPartition, 'topic' | 'partition' | 'base' | 'records'> &
    Partial<RestoredPartition>)[]
}

const isJournalledRestoreReport = (value: unknown): value is JournalledRestoreReport =>
  typeof value === 'object' && value !== null && 'partitions' in value && 'notRestored' in value

/** Converts a restore's report. Partitions for which an older kdr has not written the needed fields are left out. */
const toRestoredRows = (report: JournalledRestoreReport, restoredAt: Instant): readonly RestoredPartitionReport[] => {
  const backedUpAt = parseInstant(report.backedUpAt ?? '')
  if (Number.isNaN(backedUpAt)) return []
  // `base` is the first restored offset, `through` the source's offset at the end of the backup, `lacking` the number
  // of records that were not restored, and `until` the time of the latest record, or -1 without records.
  return report.partitions.flatMap(
    ({ topic, partition, base, records, topicId, sourceTopicId, through, lacking = 0, until = -1 }) => {
      if (topicId == null || sourceTopicId == null || through === undefined) return []
      const extent = {
        through: BigInt(through),
        lacking,
        end: BigInt(base) + BigInt(records),
        until: until < 0 ? null : until,
      }
      return [{ topic, partition, topicId, sourceTopicId, ...extent, backup: report.name, backedUpAt, restoredAt }]
    },
  )
}

/** Returns the partitions that a run has restored, from its journal. `restoredAt` is when that run began. */
export const findRestoresInEvents = (
  events: readonly RunEvent[],
  restoredAt: Instant,
): readonly RestoredPartitionReport[] =>
  events.flatMap((event) => {
    if (event.type !== 'step.settled' || event.step !== RESTORE_REPORT_TASK_ID) return []
    const target: unknown = decodeJournalValue(event.target)
    return isJournalledRestoreReport(target) ? toRestoredRows(target, restoredAt) : []
  })
