// The rules for topics with tiered storage. All replicas share the remote segments, and a leader deletes those that are
// before the first leader epoch that it knows. So a replica that has lost its epoch checkpoint destroys remote data
// when it is elected.
import type { ReplicaOnDisk } from '../../model/disks.ts'
import { toEvidence } from '../../model/evidence.ts'
import { isKnownTrue, valueOrSafeChoice } from '../../model/known.ts'
import { formatPartition } from '../../model/partitions.ts'
import type { Survey, TieredLog } from '../../model/survey.ts'
import { plural } from '../../units.ts'
import {
  type CheckOutcome,
  failCheck,
  type HealthCheck,
  joinTruncated,
  passCheck,
  skipCheck,
  unknownCheck,
} from '../findings.ts'

/** Whether the topic uses tiered storage. Returns undefined if kdr could not read its settings. */
export const isTopicTiered = ({ partitions }: Survey, topic: string): boolean | undefined =>
  partitions.known ? partitions.value.topic(topic)?.isTiered : undefined

/**
 * Whether this copy lacks its leader epochs, and so would delete the remote segments as leader. If the topic's settings
 * are not known, the disk tells whether the topic is tiered: `logStart` is set only if the log begins before its first
 * local segment.
 */
export const lacksTieredEpochs = (now: Survey, { topic, epoch, end, logStart }: ReplicaOnDisk): boolean =>
  epoch === null && end > (logStart ?? 0) && (isTopicTiered(now, topic) ?? logStart !== undefined)

export const listTieredLogs = ({ tiered }: Survey): readonly TieredLog[] =>
  tiered === undefined ? [] : valueOrSafeChoice(tiered, [])

/**
 * Names the tiered replicas whose leader epochs do not reach back to the log start. Returns null if kdr has seen none.
 */
export const describeMissingEpochs = (now: Survey): string | null => {
  const replicas = listTieredLogs(now).flatMap((log) =>
    log.withoutEpochs.map((broker) => `${formatPartition(log)} on broker ${broker}`),
  )
  return replicas.length === 0
    ? null
    : `the leader epochs of ${joinTruncated(replicas, 3)} do not reach back to the log start. ` +
        'As leader, such a replica deletes the older remote segments'
}

const judgeLogStarts = (now: Survey, logs: readonly TieredLog[]): CheckOutcome => {
  const missing = describeMissingEpochs(now)
  if (missing !== null) return failCheck(missing)
  const unread = logs.flatMap(({ firstRecord, ...partition }) =>
    firstRecord?.known === false ? [`${formatPartition(partition)} (${firstRecord.why})`] : [],
  )
  if (unread.length > 0) return unknownCheck(`the first record of ${joinTruncated(unread, 3)}`)
  const { length: readableCount } = logs.filter(
    ({ firstRecord }) => firstRecord !== undefined && isKnownTrue(firstRecord),
  )
  const text = `checked the leader epochs of ${plural(logs.length, 'partition')}, and read the first record of ${readableCount}`
  return passCheck(toEvidence(logs.length, 'partition'), text, skipCheck('no tiered partition has a leader'))
}

/** Checks that the tiered logs are readable from their start. Returns no check if the cluster has no tiered topic. */
export const checkTieredLogs = (now: Survey): readonly HealthCheck[] => {
  const { tiered } = now
  if (tiered === undefined) return []
  const outcome = tiered.known ? judgeLogStarts(now, tiered.value) : unknownCheck(tiered.why)
  return [{ id: 'log-starts', title: 'Tiered logs reach back to their start', source: tiered.by, ...outcome }]
}

/** Describes what tiered storage also loses if a replica that lacks records is elected. Returns null if nothing. */
export const describeRemoteLoss = (now: Survey, topic: string): string | null => {
  if (topic === '__remote_log_metadata')
    return 'Kafka no longer finds the remote segments of other topics that the lost records describe'
  return isTopicTiered(now, topic) === true
    ? 'the remote store does not bring these records back. The new leader may delete their remote segments'
    : null
}
