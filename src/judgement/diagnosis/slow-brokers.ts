// Lets a broker that keeps answering slowly decide the verdict, and plans its repair. A survey shows such a broker as
// healthy, or shows only the consequences: replicas that lag, and requests that time out.

import { compact } from '../../collections.ts'
import { advise, joinAdvice, kdr, type Message, spellCommands } from '../../model/advice.ts'
import { nameBrokers } from '../../model/broker-names.ts'
import { LASTING_SLOWNESS_MS, type SlowBroker } from '../../model/client-view.ts'
import { hasFacts, listAllBrokerIds, listAllPartitions, type SurveyWith } from '../../model/facts.ts'
import { getGuardName } from '../../model/guards.ts'
import { formatPartition, getEffectiveMinIsr } from '../../model/partitions.ts'
import { NO_RECOVERY, nameRecovery } from '../../model/recovery.ts'
import { type Diagnosis, type DiagnosisAdvice, findBrokerNode, type Survey } from '../../model/survey.ts'
import { formatDuration, plural } from '../../units.ts'
import { isBrokerUp } from '../brokers/status.ts'
import { evidenceFor, joinTruncated, sortIds } from '../findings.ts'
import type { LeaderChange } from '../plans/replica-repairs.ts'
import { explainLaggingReplicas, type ReplicaStall } from '../plans/stalled-replicas.ts'
import { checkUnderReplicated, findStopRefusal } from './at-risk.ts'
import { KEEP_OTHER_BROKERS } from './warnings.ts'

const CHECK_THE_MACHINE = 'CPU, garbage collection, disk and network'

/**
 * Plans the moves of the partitions that the broker leads, or is preferred for. A slow follower drops out of the ISR, so
 * a partition moves only if the others meet its min ISR. `staying` has the rest, and `unread` says why kdr cannot tell.
 */
export const planSlowLeaderMoves = (now: SurveyWith<'partitions'>, from: number) => {
  const plan = { moves: [] as LeaderChange[], staying: [] as string[], unread: null as string | null }
  for (const row of listAllPartitions(now)) {
    const { topic, partition, leader, replicas, isr } = row
    if (leader !== from && replicas[0] !== from) continue
    const others = replicas.filter((id) => id !== from && isr.includes(id) && isBrokerUp(now, id))
    const to = others.includes(leader) ? leader : others[0]
    const minIsr = getEffectiveMinIsr(now.partitions.value, { ...row, leader: to ?? from })
    if (to !== undefined && !minIsr.known)
      plan.unread = `kdr could not read min.insync.replicas of ${topic}: ${minIsr.why}`
    else if (to === undefined || !minIsr.known || others.length < minIsr.value) plan.staying.push(formatPartition(row))
    else plan.moves.push({ topic, partition, from, to, because: `broker ${from} is slow` })
  }
  return plan
}

export const describeStayingLeaders = (staying: readonly string[]): string =>
  `${joinTruncated(staying, 3)} cannot move, because too few other replicas are in sync`

/** Counts the partitions whose leaders wait for this follower before they acknowledge a write with acks=all. */
export const countFollowedPartitions = (now: SurveyWith<'partitions'>, broker: number): number =>
  listAllPartitions(now).filter(({ leader, isr }) => leader !== broker && isr.includes(broker)).length

/** Says what still waits for the broker, and offers its stop unless a guard would refuse that. */
export const adviseOnSlowBroker = (now: SurveyWith<'partitions'>, broker: number): Message => {
  const { staying } = planSlowLeaderMoves(now, broker)
  const check = compact([
    `check the ${CHECK_THE_MACHINE} of broker ${broker}`,
    staying.length > 0 && `Its leadership of ${describeStayingLeaders(staying)}`,
  ]).join('. ')
  const waiting = countFollowedPartitions(now, broker)
  if (waiting === 0) return check
  const cause = `${check}. Writes with acks=all can wait for it, because it is still in the ISR of ${plural(waiting, 'partition')}`
  const refusal = findStopRefusal(now, broker)
  if (refusal !== undefined)
    return `${cause}. kdr would refuse its stop (${getGuardName(refusal.guard)}: ${refusal.because})`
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
  const { moves, unread } = planSlowLeaderMoves(now, broker)
  const repair = { scenario: 'partitions', broker, ifNeeded: true, cluster: now.target.cluster }
  // The recovery reads a missing min ISR again.
  if (second === undefined && (moves.length > 0 || unread !== null)) return { ...nameRecovery(repair), instead: null }
  if (!isConsequence(diagnosis, now, slow)) return { recovery, next, instead }
  const ofSeveral = `check the ${CHECK_THE_MACHINE} of these brokers, and kdr's own link to them`
  return { ...NO_RECOVERY, instead: second === undefined ? adviseOnSlowBroker(now, broker) : ofSeveral }
}

/** A slow broker explains the lag of its replicas and of its followers. So the lag stays, without a guessed cause. */
const dropGuessedLagCause = (
  diagnosis: Diagnosis,
  now: SurveyWith<'partitions'>,
  slow: readonly number[],
): Diagnosis => {
  const isExplained = ({ cause, broker, row }: ReplicaStall) =>
    (cause === 'unexplained' || cause === 'fetch-error') && (slow.includes(broker) || slow.includes(row.leader))
  if (!hasFacts(now, 'lagging') || !explainLaggingReplicas(now).every(isExplained)) return diagnosis
  const lag = checkUnderReplicated(now)
  const [fact, ...guesses] = lag.evidence
  if (fact === undefined || spellCommands(lag.because) !== spellCommands(diagnosis.because)) return diagnosis
  const evidence = diagnosis.evidence.filter((clue) => !guesses.some((guess) => guess.what === clue.what))
  return { ...diagnosis, because: fact.what, evidence }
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
  const earlier = dropGuessedLagCause(diagnosis, now, brokers)
  const because = joinAdvice(compact([slowness, verdict === 'at-risk' && earlier.because]), '; also, ')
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
    evidence: [evidenceFor('at-risk', slowness, 'Metadata'), ...earlier.evidence],
    compound: all.map((each) => each.verdict),
    incidents: all,
    mainLayer: 'brokers',
    notSeen: compact([verdict === 'unknown' && diagnosis.because, ...diagnosis.notSeen]),
    doNot: verdict === 'at-risk' ? diagnosis.doNot : [KEEP_OTHER_BROKERS.text],
  }
}
