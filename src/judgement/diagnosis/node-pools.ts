// Judges a cluster whose KafkaNodePool was deleted. Its nodes vanish from the platform, so no other rule sees why they
// are gone. A pool that was retired on purpose leaves the same traces, and is no loss.
import { compact, unique } from '../../collections.ts'
import { advise, joinAdvice, kdr } from '../../model/advice.ts'
import { hasFacts, listNodesWithRole } from '../../model/facts.ts'
import { NO_RECOVERY } from '../../model/recovery.ts'
import { type Diagnosis, type Survey, withDiagnosisReason } from '../../model/survey.ts'
import { plural } from '../../units.ts'
import { hasQuorum } from '../brokers/status.ts'
import { joinTruncated } from '../findings.ts'
import { getKraftView } from '../survey-views.ts'
import { type DiagnosisRule, doesBrokerAnswer, RULE_NOT_APPLICABLE, ruleMatches } from './rules.ts'
import { KEEP_POOL_VOLUMES } from './warnings.ts'

/** Lists the ids of all replicas and voters. Returns null unless the cluster serves, and kdr has read them all. */
export const listNeededNodeIds = (survey: Survey): readonly number[] | null => {
  const voters = getKraftView(survey)?.voters
  if (!hasQuorum(survey) || !doesBrokerAnswer(survey) || !survey.partitions.known || voters?.known === false)
    return null
  const ids = new Set(voters?.value.map(({ id }) => id))
  for (const { replicas } of survey.partitions.value.rows()) for (const id of replicas) ids.add(id)
  return [...ids]
}

/**
 * Describes the deleted pools that the cluster needs, or returns null if there is none. `isCertain` is false if they
 * may have been retired before the cluster failed.
 */
const findPoolLoss = (survey: Survey) => {
  if (survey.nodePools === undefined) return null
  const { resource, nodeIds, lacksRole, deleted } = survey.nodePools
  const poolless = listNeededNodeIds(survey)?.filter((id) => !nodeIds.includes(id))
  const lost = deleted.filter((pool) => poolless?.some((id) => pool.nodeIds.includes(id)) ?? true)
  const isCertain = lacksRole || Boolean(poolless?.length)
  const volumes = lost.flatMap((pool) => pool.volumes)
  if (!isCertain && volumes.length === 0) return null

  const lacking = poolless?.length ? `node ${joinTruncated(poolless)}` : 'its brokers or its controllers'
  const what =
    lost.length === 0
      ? `${resource} has no KafkaNodePool for ${lacking}`
      : `KafkaNodePool ${joinTruncated(lost.map(({ name }) => name))} of ${resource} was deleted`
  const left = `, and ${plural(volumes.length, 'volume')} of it may have every record: ${joinTruncated(volumes)}`
  return { because: volumes.length === 0 ? what : `${what}${left}`, hasVolumes: volumes.length > 0, isCertain }
}

/** Whether a rebuild must create a pool, and can start its nodes on their old volumes. */
export const hasLostPoolWithVolumes = (survey: Survey): boolean => {
  const loss = findPoolLoss(survey)
  return loss?.isCertain === true && loss.hasVolumes
}

/** Matches if no broker is left, because their pools were deleted. */
export const deletedPoolRule: DiagnosisRule = {
  layer: 'brokers',
  verdict: 'complete-loss',
  blocksAllBrokers: true,
  overridesUnknown: true,
  doNot: [],
  evaluate: ({ survey }) => {
    const loss = findPoolLoss(survey)
    if (!loss?.isCertain || !hasFacts(survey, 'members') || listNodesWithRole(survey, 'broker').length > 0)
      return RULE_NOT_APPLICABLE
    const match = ruleMatches('complete-loss', loss.because, 'KafkaNodePools')
    if (loss.hasVolumes || listNodesWithRole(survey, 'controller').length === 0) return match
    const advice =
      'kdr sees no volume of a broker, and the controllers still have the old metadata. ' +
      'To restore the backup into a new cluster, delete their KafkaNodePool too, then run'
    return { ...match, advice, command: ['recover', 'complete-loss'] }
  },
}

/** Puts a deleted pool at the head of the reason of a failure. No other recovery can start its nodes. */
export const addDeletedPools = (diagnosis: Diagnosis, survey: Survey): Diagnosis => {
  const loss = diagnosis.verdict === 'healthy' ? null : findPoolLoss(survey)
  if (loss === null) return diagnosis
  const rebuild = kdr('recover', 'complete-loss')
  const doNot = unique(compact([loss.hasVolumes && KEEP_POOL_VOLUMES.text, ...diagnosis.doNot]))
  if (!loss.isCertain) {
    const aside = advise`${loss.because} (if the cluster still needs that pool: ${rebuild})`
    return { ...withDiagnosisReason(diagnosis, joinAdvice([diagnosis.because, aside], '; ')), doNot }
  }
  if (diagnosis.verdict === 'complete-loss') return { ...diagnosis, doNot }

  const named = { ...withDiagnosisReason(diagnosis, joinAdvice([loss.because, diagnosis.because], '; ')), doNot }
  if (!loss.hasVolumes) return named
  const advice = { ...NO_RECOVERY, instead: advise`create the pool again from a backup, on its volumes: ${rebuild}` }
  const isOfKafka = ({ layer }: { readonly layer: string }) => layer === 'quorum' || layer === 'brokers'
  return {
    ...named,
    ...advice,
    incidents: named.incidents.map((each) => (each.recovery || isOfKafka(each) ? { ...each, ...advice } : each)),
  }
}
