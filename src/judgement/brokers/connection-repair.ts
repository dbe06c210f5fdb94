// Decides how brokers that run, but accept no new connection, get back to work: by kdr's restarts, by restarts that
// need `--force`, or by hand. It asks the guards of the restart, so that the advised command is one that can run.

import { compact } from '../../collections.ts'
import type { GuardRefusal } from '../../engine/task.ts'
import { advise, formatKdrCommand, type Message } from '../../model/advice.ts'
import { nameBrokers } from '../../model/broker-names.ts'
import { hasFacts, listAllBrokerIds, listAllPartitions, type SurveyWith } from '../../model/facts.ts'
import { getGuardName, MIN_ISR_GUARD } from '../../model/guards.ts'
import { valueForDisplay } from '../../model/known.ts'
import { findBrokerNode, type Survey } from '../../model/survey.ts'
import { minIsrGuard, noEmptyDiskLeaderGuard, uncleanKnownGuard } from '../guards/partitions.ts'
import { hasQuorumGuard, voterMajorityGuard } from '../guards/start-stop.ts'
import { adviseBrokerCures, staysOutOfService } from '../starts/cures.ts'
import {
  findConnectionFailure,
  hasQuorum,
  hasRenewedCertificate,
  isBrokerUp,
  isIsrHidden,
  isLockedOut,
  listExpiredCertificates,
  listUnconnectableBrokers,
} from './status.ts'

export interface ConnectionRepair {
  /** What a person has to do, before the recovery or in place of it. */
  readonly advice: Message
  /** The further flags that the recovery needs, or null if it cannot do the restarts. */
  readonly flags: readonly string[] | null
  /** Set if no recovery can begin before the repair: the reason. */
  readonly obstacle?: string
}

/**
 * A node with a new certificate refuses the expired ones of the others, so it is ready only after their restarts. A
 * clean stop keeps every acknowledged record.
 */
export const adviseRestartsByHand = (now: Survey): string => {
  const hasOwnControllers = valueForDisplay(now.members, []).some(({ roles }) => roles.join() === 'controller')
  const brokers = nameBrokers(listUnconnectableBrokers(now))
  const nodes = hasOwnControllers && !hasQuorum(now) ? `any controller with an expired one, then ${brokers}` : brokers
  return (
    `renew the certificates of all listeners. Then restart each node in turn, cleanly and on its own disk: ${nodes}. ` +
    'Do not wait for a node to be ready, and keep unclean election off. Writes pause meanwhile'
  )
}

const repairByHand = (now: Survey, { guard, because }: GuardRefusal): ConnectionRepair => {
  const why = hasQuorum(now) ? because : 'kdr cannot read the quorum'
  return { advice: adviseRestartsByHand(now), flags: null, obstacle: `${getGuardName(guard)} refuses: ${why}` }
}

/** Finds a refusal of the recovery's first change that neither waiting nor `--force=min-isr` ends. */
const findLastingRefusal = (now: Survey, broker: number): GuardRefusal | undefined => {
  const isRestart = findConnectionFailure(now, broker) !== null
  const guards = isIsrHidden(now)
    ? [isRestart ? voterMajorityGuard() : hasQuorumGuard(), noEmptyDiskLeaderGuard(), uncleanKnownGuard()]
    : compact([isRestart && hasQuorum(now) && voterMajorityGuard()])
  return guards.flatMap((guard) => guard.check(now, { broker })).find(({ lacksData }) => !lacksData || isIsrHidden(now))
}

/**
 * Returns the refusal if a serving broker is out of sync with these brokers, whose certificates have expired. An earlier
 * run may have restarted it, and the next restart would take a second replica away.
 */
export const refuseBesideLaggingBroker = (now: Survey, expired: readonly number[]) => {
  if (expired.length < 2 || !hasFacts(now, 'brokers', 'partitions')) return null
  const led = listAllPartitions(now).filter(({ leader }) => expired.includes(leader))
  const lagging = listAllBrokerIds(now).filter(
    (id) => isBrokerUp(now, id) && led.some(({ replicas, isr }) => replicas.includes(id) && !isr.includes(id)),
  )
  if (lagging.length === 0) return null
  return {
    blocked: `${nameBrokers(lagging, 'is', 'are')} not in sync, so kdr restarts no other broker yet`,
    hint: `if ${nameBrokers(lagging, 'stays', 'stay')} out of sync, ${adviseRestartsByHand(now)}`,
  }
}

const planRenewal = (
  now: SurveyWith<'brokers'>,
  first: number,
  expired: readonly number[],
): ConnectionRepair | null => {
  // The recovery starts the dead brokers before it restarts any other.
  const dead = listAllBrokerIds(now).find((id) => !isBrokerUp(now, id) && findConnectionFailure(now, id) === null)
  const refusal = findLastingRefusal(now, dead ?? first)
  if (refusal !== undefined) return repairByHand(now, refusal)

  const lagging = refuseBesideLaggingBroker(now, expired)
  if (lagging !== null) return { advice: lagging.hint, flags: null }

  const needsForce = (broker: number) =>
    minIsrGuard()
      .check(now, { broker })
      .some(({ force, lacksData }) => force !== null && !lacksData)
  const risk = isIsrHidden(now) ? 'kdr cannot read the ISR, so writes may pause' : 'Writes may pause'
  const flags = dead === undefined && expired.some(needsForce) ? [`--force=${getGuardName(MIN_ISR_GUARD)}`] : []
  if (expired.every((id) => hasRenewedCertificate(now, id)))
    return flags.length === 0 ? null : { advice: `${risk} during a restart. Restart one broker at a time with`, flags }

  // A restart helps only with a new certificate, and kdr has not seen one in the files from which a broker loads it.
  const renew = `renew the certificate of ${nameBrokers(expired)}`
  if (dead !== undefined) return { advice: `${renew} if you have not yet, then restart with`, flags: [] }
  if (flags.length === 0) return { advice: `${renew}, then restart with`, flags }
  return { advice: `first ${renew}. ${risk} during a restart. Then restart one broker at a time with`, flags }
}

const planRepairOfRunning = (now: SurveyWith<'brokers'>): ConnectionRepair | null => {
  const brokers = listUnconnectableBrokers(now)
  if (brokers.length === 0) return null
  const expired = listExpiredCertificates(now, brokers)
  if (expired[0] !== undefined) return planRenewal(now, expired[0], expired)
  if (now.partitions.known && !isLockedOut(now)) return null

  // No replica can copy from a broker that is out of open files, so these brokers are repaired while they run.
  return {
    advice: `raise the limit of open files of the running ${nameBrokers(brokers)} (prlimit --pid PID --nofile=1000000), then`,
    flags: [],
    ...(isIsrHidden(now) && now.brokers.value.length > 1 && { obstacle: 'kdr cannot read the ISR' }),
  }
}

/**
 * Returns null if no broker refuses connections, or if a plain restart is all that it needs. Brokers that are down come
 * first, because the restart of another one would take a second replica or voter away.
 */
export const planConnectionRepair = (now: Survey): ConnectionRepair | null => {
  if (!hasFacts(now, 'brokers')) return null
  const repair = planRepairOfRunning(now)
  if (repair === null) return null
  const down = listAllBrokerIds(now).filter((id) => findBrokerNode(now, id) && staysOutOfService(now, id))
  if (down.length === 0) return repair

  const isDown = `${nameBrokers(down, 'is', 'are')} down`
  const cures = adviseBrokerCures(now, down)
  if (cures !== null) return { ...repair, advice: advise`${isDown}. First, ${cures}. Then ${repair.advice}` }
  const start = repair.flags === null ? 'must start first. Then' : 'kdr starts dead brokers first. Before that,'
  return { ...repair, advice: advise`${isDown}, and ${start} ${repair.advice}` }
}

/** Words the repair as the hint of a refusal. */
export const adviseConnectionRepair = (now: Survey, { advice, flags }: ConnectionRepair): Message => {
  const scenario = valueForDisplay(now.brokers, []).length > 1 ? ['multi-broker', '--if-needed'] : ['single-broker']
  return flags === null ? advice : advise`${advice}: ${formatKdrCommand(['recover', ...scenario, ...flags])}`
}
