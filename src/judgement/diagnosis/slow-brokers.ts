// Lets a broker that keeps answering slowly decide the verdict. A survey shows such a broker as healthy, or shows only
// the consequences: replicas that lag, and requests that time out.

import { compact } from '../../collections.ts'
import { advise, joinAdvice, kdr, type Message } from '../../model/advice.ts'
import { nameBrokers } from '../../model/broker-names.ts'
import { LASTING_SLOWNESS_MS, type SlowBroker } from '../../model/client-view.ts'
import { hasFacts, listAllBrokerIds, listAllPartitions, type SurveyWith } from '../../model/facts.ts'
import { NO_RECOVERY } from '../../model/recovery.ts'
import { type Diagnosis, type DiagnosisAdvice, findBrokerNode, type Survey } from '../../model/survey.ts'
import { formatDuration, plural } from '../../units.ts'
import { isBrokerUp } from '../brokers/status.ts'
import { evidenceFor, sortIds } from '../findings.ts'
import { findStopRefusal } from './at-risk.ts'
import { KEEP_OTHER_BROKERS } from './warnings.ts'

const CHECK_THE_MACHINE = 'CPU, garbage collection, disk and network'

/** Says what still waits for the broker, and offers its stop unless a guard would refuse that. */
export const adviseOnSlowBroker = (now: SurveyWith<'partitions'>, broker: number): Message => {
  const check = `check the ${CHECK_THE_MACHINE} of broker ${broker}`
  const waiting = listAllPartitions(now).filter(({ leader, isr }) => leader !== broker && isr.includes(broker)).length
  if (waiting === 0) return check
  const cause = `${check}. Writes with acks=all can wait for it, because it is still in the ISR of ${plural(waiting, 'partition')}`
  const refusal = findStopRefusal(now, broker)
  if (refusal !== undefined) return `${cause}. kdr would refuse its stop (${refusal.guard}: ${refusal.because})`
  const stop =
    findBrokerNode(now, broker)?.restartPolicy === 'always'
      ? 'kdr can stop it, but the platform starts it again'
      : 'To keep it out, let kdr stop it, and say no to its start'
  return advise`${cause}. ${stop}: ${kdr('recover', 'single-broker', '--broker', broker)}`
}

/** Whether the slow brokers may be all that the diagnosis of the servers has found, or could not see. */
const isConsequence = (diagnosis: Diagnosis, now: SurveyWith<'partitions'>, slow: readonly number[]): boolean => {
  const { verdict, recovery } = diagnosis
  if (verdict !== 'at-risk') return true
  return recovery === null
    ? listAllPartitions(now).some(({ replicas, isr }) => isr.length < replicas.length)
    : recovery.scenario === 'single-broker' && slow.includes(recovery.broker ?? -1)
}

const chooseAdvice = (
  diagnosis: Diagnosis,
  now: SurveyWith<'partitions'>,
  slow: readonly number[],
): DiagnosisAdvice => {
  const [broker = -1, second] = slow
  const { recovery, next, instead } = diagnosis
  if (!isConsequence(diagnosis, now, slow)) return { recovery, next, instead }
  const ofSeveral = `check the ${CHECK_THE_MACHINE} of these brokers, and kdr's own link to them`
  return { ...NO_RECOVERY, instead: second === undefined ? adviseOnSlowBroker(now, broker) : ofSeveral }
}

/** Makes the verdict `at-risk` if a broker has stayed slow. The earlier reason, or doubt, stays in the diagnosis. */
export const addSlowBrokers = (diagnosis: Diagnosis, now: Survey, found: readonly SlowBroker[]): Diagnosis => {
  const lasting = found.filter(({ isLasting }) => isLasting)
  const [first] = lasting
  if (first === undefined || diagnosis.isStoreVerdict || !hasFacts(now, 'brokers', 'partitions')) return diagnosis
  const brokers = sortIds(lasting.map(({ broker }) => broker))
  // A doubt about another broker may hide a larger failure.
  if (listAllBrokerIds(now).some((id) => !brokers.includes(id) && !isBrokerUp(now, id))) return diagnosis

  const slowness =
    `${nameBrokers(brokers, 'is', 'are')} slow: after ${formatDuration(LASTING_SLOWNESS_MS)}, requests of kdr still ` +
    `take over ${formatDuration(first.time)} there, and ${formatDuration(first.othersTime)} on the others`
  const { verdict, incidents } = diagnosis
  const because = joinAdvice(compact([slowness, verdict === 'at-risk' && diagnosis.because]), '; also, ')
  const problem = { verdict: 'at-risk', brokers, because, ...chooseAdvice(diagnosis, now, brokers) } as const
  const all = [
    ...incidents.filter(({ layer }) => layer === 'quorum'),
    { ...problem, layer: 'brokers', consequenceOf: null } as const,
    ...incidents.filter(({ layer }) => layer !== 'quorum' && layer !== 'brokers'),
  ]
  return {
    ...diagnosis,
    ...problem,
    isSlowVerdict: true,
    evidence: [evidenceFor('at-risk', slowness, 'Metadata'), ...diagnosis.evidence],
    compound: all.map((each) => each.verdict),
    incidents: all,
    mainLayer: 'brokers',
    notSeen: compact([verdict === 'unknown' && diagnosis.because, ...diagnosis.notSeen]),
    doNot: verdict === 'at-risk' ? diagnosis.doNot : [KEEP_OTHER_BROKERS.text],
  }
}
