// Takes the survey of a diagnosis. A topic that is just being created or deleted lacks its leaders or its settings for
// a moment, or has only its folders. That is no failure, so kdr looks again if it has met one.

import { unique } from '../collections.ts'
import { findOrphanedFolders } from '../judgement/quorum/forgotten-topics.ts'
import { hasFacts } from '../model/facts.ts'
import { isKnownTrue, mayStillCome, toKnown } from '../model/known.ts'
import { DIAGNOSIS_ASPECTS, type Survey } from '../model/survey.ts'
import { poll } from '../ports/retry.ts'
import { hadPassingDenial } from '../survey/denied-partitions.ts'
import { listUnhealthyTopics } from '../survey/partitions.ts'
import { seconds } from '../units.ts'
import type { World } from './world.ts'

const MAX_SURVEYS = 5
/** The time in which a deletion that has begun reaches the brokers. */
const DELETION_MS = seconds(0.3)

const hasMetChangingTopic = async (
  { ports: { kafka, clock }, surveyTimeout }: World,
  survey: Survey,
  signal: AbortSignal,
): Promise<boolean> => {
  if (!hasFacts(survey, 'brokers', 'partitions')) return false
  if (!survey.brokers.value.every(({ registered, reachable }) => isKnownTrue(registered) && isKnownTrue(reachable)))
    return false
  if (hadPassingDenial(survey)) return true

  const { topics } = survey.partitions.value
  const unread = topics.filter(({ minIsr }) => mayStillCome(minIsr)).map(({ name }) => name)
  const odd = unique([...unread, ...listUnhealthyTopics(survey.partitions.value)])
  if (odd.length === 0) return false
  await clock.sleep(DELETION_MS, signal)
  const again = await toKnown(kafka.partialMetadata(odd, clock.deadline(surveyTimeout / 4, signal)), 'Metadata', signal)
  // Each of these topics must be gone, or have got its leaders and replicas.
  return (
    again.known &&
    again.value.rows.every(
      ({ topic, leader, isr, replicas }) => !unread.includes(topic) && leader >= 0 && isr.length === replicas.length,
    )
  )
}

export const takeSteadySurvey = async (
  world: World,
  signal: AbortSignal,
  aspects = DIAGNOSIS_ASPECTS,
): Promise<Survey> => {
  let earlierOrphans: string | null = null
  const look = async () => {
    const survey = await world.observe(aspects, null, signal)
    const orphans = findOrphanedFolders(survey)
    const hasNewOrphans = orphans !== null && orphans !== earlierOrphans
    earlierOrphans = orphans
    return { survey, isSteady: !hasNewOrphans && !(await hasMetChangingTopic(world, survey, signal)) }
  }
  const limits = { attempts: MAX_SURVEYS, timeout: world.surveyTimeout * 0.75, signal }
  return (await poll(world.ports.clock, look, { until: ({ isSteady }) => isSteady, every: 0, ...limits })).survey
}
