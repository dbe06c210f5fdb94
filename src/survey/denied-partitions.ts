// Finds the partitions whose leader keeps answering that it does not have them, although the metadata names it. That
// happens when a broker has failed to create or open a log, and runs on.
import type { Known } from '../model/known.ts'
import { formatPartition, type PartitionRow } from '../model/partitions.ts'
import type { DeniedPartition, Survey } from '../model/survey.ts'
import type { MetadataView } from '../ports/kafka.ts'
import { seconds } from '../units.ts'
import { readInWave, type SurveyContext } from './requests.ts'

const DENIAL_PATTERN = /\b(?:NOT_LEADER_OR_FOLLOWER|UNKNOWN_TOPIC_OR_PARTITION|KAFKA_STORAGE_ERROR)\b/
/** A broker gives the same answers for a moment after an election, or after a topic was created. */
const CONFIRM_AFTER_MS = seconds(2)

const confirmDenials = async (
  { ports: { kafka }, clock }: SurveyContext,
  { partitions }: MetadataView,
  signal: AbortSignal,
): Promise<readonly DeniedPartition[]> => {
  const keepDenied = async (rows: readonly PartitionRow[]) => {
    const answers = await kafka.offsets({ kind: 'high-watermark' }, rows, signal)
    return rows.flatMap((row, at) => {
      const offset = answers[at]?.offset
      return offset?.known === false && DENIAL_PATTERN.test(offset.why) ? [{ ...row, error: offset.why }] : []
    })
  }

  const suspects = await keepDenied([...partitions.rows()].filter(({ leader }) => leader >= 0))
  if (suspects.length === 0) return []

  await clock.sleep(CONFIRM_AFTER_MS, signal)
  const stillDenied = await keepDenied(suspects)
  const current = (await kafka.metadata(signal)).partitions
  return stillDenied
    .filter((row) => current.find(row)?.leader === row.leader && current.find(row)?.leaderEpoch === row.leaderEpoch)
    .map((row) => ({ partition: formatPartition(row), leader: row.leader, error: row.error }))
}

/**
 * The search for open transactions asks every leader, and fails on a denial. Only then does kdr look for all denials.
 * If it confirms none, the transactions stay unknown, so the cluster does not count as healthy.
 */
export const readDeniedPartitions = async (
  context: SurveyContext,
  metadata: Known<MetadataView>,
  transactions: Survey['transactions'],
): Promise<Pick<Survey, 'deniedPartitions'>> => {
  const isSuspected = context.wants('transactions') && !transactions.known && DENIAL_PATTERN.test(transactions.why)
  if (!isSuspected || !metadata.known) return {}
  const denied = await readInWave(context, 'last', 'ListOffsets', (signal) =>
    confirmDenials(context, metadata.value, signal),
  )
  return denied.known && denied.value.length > 0 ? { deniedPartitions: denied.value } : {}
}

/** Whether a leader has denied a partition only for a moment. */
export const hadPassingDenial = ({ transactions, deniedPartitions }: Survey): boolean =>
  !transactions.known && DENIAL_PATTERN.test(transactions.why) && deniedPartitions === undefined
