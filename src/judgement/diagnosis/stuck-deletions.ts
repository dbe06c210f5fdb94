// Describes topics whose deletion does not end. The other topics work, so this changes no verdict.
import { joinTruncatedBy, unique } from '../../collections.ts'
import { nameBrokers } from '../../model/broker-names.ts'
import { findBrokerById, type Survey } from '../../model/survey.ts'
import { formatInstant } from '../../units.ts'

const adviseOnAbsentBrokers = (survey: Survey, absent: readonly number[]): string => {
  if (absent.length === 0)
    return "Read the controller's log. It waits for failed log directories and for reassignments."
  // An empty disk must not stand in for a broker that has replicas of other topics.
  const hasOtherReplicas = !survey.partitions.known || absent.some((id) => findBrokerById(survey, id) !== undefined)
  const otherwise = hasOtherReplicas
    ? ''
    : ' If a broker is gone for good, run one with its id on an empty disk for a moment.'
  return `The deletion ends once ${nameBrokers(absent, 'runs', 'run')}.${otherwise}`
}

export const describeStuckDeletions = (survey: Survey) => {
  const { stuckDeletions: all = [] } = survey
  if (all.length === 0) return null
  const absent = unique(all.flatMap((deletion) => deletion.absent))
  const since = formatInstant(Math.min(...all.map((deletion) => deletion.since)))
  const state = absent.length === 0 ? 'has not ended' : `waits for the absent ${nameBrokers(absent)}`
  return {
    names: all.map(({ topic }) => topic),
    text: `the deletion of ${joinTruncatedBy(all, ({ topic }) => topic, 3)} began at ${since}, and ${state}. Clients can neither use such a topic nor create it again`,
    advice: adviseOnAbsentBrokers(survey, absent),
  }
}
