// Describes the partitions that a serving broker denies, with what its log says about them.

import { compact, joinTruncated, unique } from '../../collections.ts'
import { listFileDamages } from '../../model/damaged-files/table.ts'
import { stripLogTimestamp } from '../../model/formats/log-lines.ts'
import type { PartitionFileError } from '../../model/node.ts'
import { findBrokerNode, type Survey } from '../../model/survey.ts'
import { findLoggedCause } from '../brokers/exit-cause.ts'
import { getKraftView } from '../survey-views.ts'

/** Explains an error about a file of a partition. `repair` is undefined if kdr knows no cure for that error. */
const explainFileError = (survey: Survey, { partition, file, text, topicId }: PartitionFileError) => {
  const path = `${partition}/${file}`
  if (topicId !== undefined)
    return {
      because: `its log shows that ${path} had another topic id than the cluster`,
      repair:
        `set topic_id in ${path} to ${topicId} if that folder has the records of this topic ` +
        '(if not, move the folder away while the broker is stopped)',
    }

  const because = `its log has an error about ${path}: "${text}"`
  const damage = listFileDamages(getKraftView(survey) !== null).find(({ signature }) => signature?.test(text))
  const move = damage?.condition === 'always' ? `move ${path} out of the log directory` : undefined
  const cure = typeof damage?.byHand === 'string' ? damage.byHand : move
  return { because, repair: cure && `while the broker is stopped: ${cure}` }
}

/** Returns what the log of a broker says about partitions that it denies, and the repair if kdr knows one. */
const explainDeniedPartitions = (survey: Survey, leader: number, partitions: readonly string[]) => {
  const { signals, servingErrors } = findBrokerNode(survey, leader) ?? {}
  const logged = signals?.known ? findLoggedCause(signals.value, false) : undefined
  const fileError = servingErrors?.files?.find(({ partition }) => partitions.includes(partition))
  if (fileError !== undefined) {
    const { because, repair = logged?.cause.advice } = explainFileError(survey, fileError)
    return { because, repair }
  }
  if (logged !== undefined)
    return { because: `its log says "${stripLogTimestamp(logged.line)}"`, repair: logged.cause.advice }
  return { because: servingErrors && `the last error in its log is "${servingErrors.last}"`, repair: undefined }
}

/** Describes the first broker that denies partitions which it leads. `repair` is what to do before its restart. */
export const describeDenyingLeader = (survey: Survey) => {
  const { deniedPartitions: denied = [] } = survey
  const [first] = denied
  if (first === undefined) return null

  const { leader, error } = first
  const own = denied.flatMap((each) => (each.leader === leader ? each.partition : []))
  const logged = explainDeniedPartitions(survey, leader, own)
  const because = compact([
    `broker ${leader} leads ${joinTruncated(own, 3)}, but keeps answering ${error}, so no client can write or read there`,
    logged.because,
  ]).join('; ')
  const repair = logged.repair ?? `read the log of broker ${leader} and repair the cause`
  return { leader, brokers: unique(denied.map((each) => each.leader)), because, repair }
}
