// Finds which outage of several brokers this is: which brokers are down, which survive, and which have no node any more.
import type { Resolution } from '../../engine/step.ts'
import { few } from '../../judgement/diagnosis/evidence.ts'
import { brokerStatus, nobodyRuns } from '../../judgement/diagnosis/status.ts'
import type { Diagnosis } from '../../model/diagnosis.ts'
import { type Survey, unmatchedBrokers } from '../../model/survey.ts'
import { coordinationProblem, type FailedBroker, targetOf } from './failed-broker.ts'

export interface Outage {
  readonly dead: readonly FailedBroker[]
  readonly survivors: readonly number[]
  /** Brokers that will not come back, as the operator says: dead, or without a node. */
  readonly gone: readonly number[]
  /** Brokers with replicas but without a node. */
  readonly unrun: readonly number[]
}

const wrongQuorum = (now: Survey, diagnosis: Diagnosis): Resolution<never> | null => {
  if (diagnosis.verdict === 'zookeeper' || diagnosis.verdict === 'complete-loss')
    return { blocked: `${diagnosis.verdict}: ${diagnosis.because}`, hint: `kdr ${diagnosis.next.join(' ') || 'diagnose'}` }
  return coordinationProblem(now, null) as Resolution<never> | null
}

/** Brokers by what the recovery does with them. */
interface Sorted {
  readonly dead: readonly number[]
  readonly survivors: readonly number[]
  /** Brokers with replicas but without a node: they did not run before the outage, so they need not run after it. */
  readonly unrun: readonly number[]
}

const AGAIN = 'try again in a few seconds; kdr doctor shows what kdr cannot reach'

const sorted = (now: Survey, gone: readonly number[]): Resolution<Sorted> => {
  if (!now.brokers.known) return { unknown: `the brokers could not be read: ${now.brokers.why}`, hint: 'kdr doctor' }
  const ids = now.brokers.value.map(({ id }) => id)
  const strange = gone.filter((id) => !ids.includes(id))
  if (strange.length > 0) return { blocked: `there is no broker ${few(strange)}: the brokers are ${few(ids, 20)}`, hint: 'kdr diagnose' }
  const unrun = ids.filter((id) => nobodyRuns(now, id))
  const seen = ids.filter((id) => !unrun.includes(id)).map((id) => ({ id, ...brokerStatus(now, id) }))
  const blind = seen.find(({ status }) => status === 'unknown')
  if (blind !== undefined) return { unknown: `kdr cannot tell whether broker ${blind.id} is down: ${blind.because}`, hint: AGAIN }
  const unmatched = unmatchedBrokers(now)
  if (unmatched.length > 0) return { unknown: `kdr cannot tell which broker runs in ${few(unmatched)}`, hint: AGAIN }
  const dead = seen.filter(({ status }) => status !== 'up').map(({ id }) => id)
  const alive = gone.filter((id) => !dead.includes(id) && !unrun.includes(id))
  if (alive.length > 0) return { blocked: `broker ${few(alive)} is not down: --gone is only for brokers that will not come back`, hint: 'kdr diagnose' }
  return { target: { dead, unrun, survivors: seen.flatMap(({ id }) => (dead.includes(id) ? [] : [id])) } }
}

/** `unknown` when kdr could not read enough; `blocked`, with the right command, when it is another kind of outage. */
export const resolveOutage = (now: Survey, diagnosis: Diagnosis, gone: readonly number[]): Resolution<Outage> => {
  if (!now.members.known) return { unknown: `the platform could not be read: ${now.members.why}`, hint: 'kdr doctor' }
  const coordination = wrongQuorum(now, diagnosis)
  if (coordination !== null) return coordination
  const found = sorted(now, gone)
  return 'target' in found ? outageOf(now, found.target, gone) : found
}

const giveUp = (ids: readonly number[]): string => `kdr recover multi-broker --gone ${ids.join(',')}`

/** Why this is not an outage of several brokers; null when it is one. */
const notSeveral = (now: Survey, { dead, unrun }: Sorted, gone: readonly number[]): Resolution<never> | null => {
  if (gone.length > 0) return null
  if (dead.length === 0 && unrun.length > 0)
    return { blocked: `no node runs broker ${few(unrun)} any more, but topics still have replicas on it; every other broker is up`, hint: giveUp(unrun) }
  if (dead.length === 0) return { blocked: 'no broker is down: there is nothing to recover', hint: 'kdr diagnose' }
  const leaderless = now.partitions.known && [...now.partitions.value.rows()].some(({ leader }) => leader < 0)
  // One dead broker and one without a node are two, and this recovery handles both.
  return dead.length === 1 && unrun.length === 0 && !leaderless
    ? { blocked: `only broker ${dead[0]} is down, and every partition has a leader`, hint: `kdr recover single-broker --broker ${dead[0]}` }
    : null
}

const outageOf = (now: Survey, found: Sorted, gone: readonly number[]): Resolution<Outage> => {
  const other = notSeveral(now, found, gone)
  if (other !== null) return other
  const { survivors, unrun } = found
  const failed: FailedBroker[] = []
  for (const id of found.dead) {
    const one = targetOf(now, id, 'multi-broker')
    if (!('target' in one)) return one as Resolution<never>
    failed.push(one.target)
  }
  return { target: { dead: failed, survivors, gone, unrun } }
}

export const lineOf = ({ dead, survivors, gone, unrun }: Outage): string => {
  const left = unrun.filter((id) => !gone.includes(id))
  return [
    `down: ${dead.map(({ because }) => because).join('; ') || 'none'}`,
    `surviving: ${survivors.join(', ') || 'none'}`,
    ...(gone.length > 0 ? [`given up: ${gone.join(', ')}`] : []),
    ...(left.length > 0 ? [`no node runs broker ${few(left)} any more, but topics still have replicas on it: ${giveUp(left)} moves them`] : []),
  ].join('; ')
}
