// Finds the KRaft brokers that run, but do not fetch the metadata log from the leader of the controllers. Such a
// broker answers from the last metadata that it got, and so still lists itself as registered.

import { compact } from '../../collections.ts'
import { nameBrokers } from '../../model/broker-names.ts'
import { hasFacts, listAllBrokerIds } from '../../model/facts.ts'
import { isKnownAs, valueForDisplay } from '../../model/known.ts'
import { isFollowingLeader } from '../../model/quorum.ts'
import { findBrokerNode, type Survey } from '../../model/survey.ts'
import { isProjected } from '../../survey/projection.ts'
import { BROKER_STARTUP_MS, computeUptime, getBrokerStatus, hasQuorum } from '../brokers/status.ts'
import { adviseOnUnreachedQuorum, findMissingLeader, formatQuorumSetting } from '../starts/quorum-address.ts'
import { getKraftView } from '../survey-views.ts'

/** Whether the broker has had its time to start, and kdr still cannot tell whether it serves. */
const isLongUnknown = (now: Survey, id: number): boolean => {
  const node = findBrokerNode(now, id)
  if (node === undefined || !isKnownAs(node.state, 'running')) return false
  return getBrokerStatus(now, id).status === 'unknown' && (computeUptime(now, node) ?? 0) >= BROKER_STARTUP_MS
}

/**
 * Lists all brokers that the leader has not seen fetch, running or not. The list is empty unless a leader has answered.
 * With ZooKeeper it is always empty, because a registration is proof enough there.
 */
const listBrokersNotFollowing = (now: Survey): readonly number[] => {
  const view = getKraftView(now)
  if (view === null || !view.voters.known || !hasQuorum(now) || !hasFacts(now, 'brokers') || isProjected(now)) return []
  return listAllBrokerIds(now).filter((id) => !isFollowingLeader(view, id))
}

/**
 * Lists those of them that look up. If no broker follows the leader, none may be able to report the registrations, so
 * those of unknown status count too.
 */
export const listBrokersAwayFromLeader = (now: Survey): readonly number[] => {
  const away = listBrokersNotFollowing(now)
  const areAllAway = hasFacts(now, 'brokers') && away.length === listAllBrokerIds(now).length
  return away.filter((id) => getBrokerStatus(now, id).status === 'up' || (areAllAway && isLongUnknown(now, id)))
}

export const describeAwayBrokers = (brokers: readonly number[]): string =>
  `${nameBrokers(brokers, 'runs, but does', 'run, but do')} not fetch metadata from the leader of the controllers`

/** Says what to change if the settings of one of these brokers do not lead to the quorum. Otherwise returns null. */
export const findWrongQuorumAddress = (now: Survey, brokers: readonly number[]): string | null => {
  for (const node of compact(brokers.map((id) => findBrokerNode(now, id)))) {
    const missing = findMissingLeader(now, node)
    if (missing !== null) return `on ${node.name}, ${missing.cure}: ${missing.because}`
    const { isOutdated, cure } = adviseOnUnreachedQuorum(now, node)
    if (isOutdated) return `on ${node.name}, ${cure}`
  }
  return null
}

/** Says what to check between these brokers and the leader, with the addresses that the first of them uses. */
export const adviseOnPathToLeader = (now: Survey, brokers: readonly number[]): string => {
  const view = getKraftView(now)
  const leader = view && valueForDisplay(view.leaderId, null)
  const [node] = compact(brokers.map((id) => findBrokerNode(now, id)))
  const setting = node && formatQuorumSetting(node)
  const path = `from ${nameBrokers(brokers)} to ${leader === null ? 'the controllers' : `controller ${leader}`}`
  const address = setting ? `the address: ${node.name} has ${setting}` : 'controller.quorum.* on the brokers'
  return `check the network, the certificates and the login ${path}, and ${address}`
}
