// Adds to the diagnosis of a cluster without a running broker where kdr has looked, and where it last saw that cluster.
// In the wrong Kubernetes cluster or Docker engine, a healthy Kafka looks completely lost.

import { advise, kdr } from '../../model/advice.ts'
import { isKnownAs, valueOrSafeChoice } from '../../model/known.ts'
import { formatLocation, hasMoved, type Whereabouts } from '../../model/location.ts'
import { NO_RECOVERY } from '../../model/recovery.ts'
import type { Diagnosis, Survey } from '../../model/survey.ts'
import { canStartOnKeptDisks } from './missing-sets.ts'

const listBrokerNodes = ({ members }: Survey) =>
  valueOrSafeChoice(members, []).filter(({ roles }) => roles.includes('broker'))

/** Whether kdr sees no broker run, so that it may be looking in the wrong place. */
export const seesNoBrokerRun = (survey: Survey): boolean =>
  !listBrokerNodes(survey).some(({ state }) => isKnownAs(state, 'running'))

export const formatWhereabouts = (where: Whereabouts): string => {
  const { looked, lastSeen } = where
  if (lastSeen === null) return `${formatLocation(looked)}. kdr on this machine has not seen the cluster run`
  return `${formatLocation(looked)}. kdr last saw the cluster ${hasMoved(where) ? `in ${formatLocation(lastSeen)}` : 'there'}`
}

/** Finding nothing here is no proof of a loss there. A rebuild that the operator names is still possible. */
const doubtLoss = (diagnosis: Diagnosis, { looked }: Whereabouts): Diagnosis => {
  const because = 'kdr finds no data of this cluster here, but last saw it somewhere else'
  const setting = 'engine' in looked ? "the engine's host or context" : 'the context and the namespace'
  return {
    ...diagnosis,
    verdict: 'unknown',
    brokers: [],
    because,
    evidence: [],
    compound: [],
    incidents: [],
    notSeen: [because],
    doNot: ['do not rebuild the cluster here while it may still run there'],
    ...NO_RECOVERY,
    instead: advise`look there: set ${setting} in the configuration.
      If the cluster is lost there too, and you want it here: ${kdr('recover', 'complete-loss')}`,
  }
}

export const addWhereabouts = (diagnosis: Diagnosis, survey: Survey, where: Whereabouts): Diagnosis => {
  const isLost = diagnosis.verdict === 'complete-loss'
  const isEmpty = diagnosis.verdict === 'unknown' && survey.members.known && listBrokerNodes(survey).length === 0
  if (!hasMoved(where)) return isLost || isEmpty ? { ...diagnosis, where } : diagnosis
  // Volumes that have outlived their cluster show that it has been here.
  const hasKeptVolumes =
    canStartOnKeptDisks(survey) || valueOrSafeChoice(survey.volumes, []).some(({ outlivedCluster }) => outlivedCluster)
  return { ...((isLost && !hasKeptVolumes) || isEmpty ? doubtLoss(diagnosis, where) : diagnosis), where }
}
