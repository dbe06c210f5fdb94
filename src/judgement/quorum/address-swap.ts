// Judges nodes of the quorum that may have swapped their IP addresses, as Docker containers do when several restart.
// A peer with the old address in its DNS cache then reaches the wrong node. ZooKeeper comes first, then KRaft.

import { isKnownAs, valueOrSafeChoice } from '../../model/known.ts'
import { type ClusterNode, JAVA_DNS_TTL_MS } from '../../model/node.ts'
import { findBrokerNode, type Survey } from '../../model/survey.ts'
import { type Instant, minutes, seconds } from '../../units.ts'
import { computeUptime } from '../brokers/status.ts'
import { getKraftView } from '../survey-views.ts'
import { describeAwayBrokers, listBrokersAwayFromLeader } from './detached-brokers.ts'

/** How long the other servers wait for the first answer of the one that starts first. */
const FIRST_ANSWER_TIMEOUT_MS = seconds(30)
/** How long a server may need to join. This is above ZooKeeper's longest pause between two rounds of an election. */
const JOIN_TIMEOUT_MS = minutes(2)

const maySwapAddress = (node: ClusterNode): boolean => node.maySwapAddress === true && node.roles.includes('zookeeper')

/** Returns how long the server has run, or null if that is unknown, it does not run, or it keeps its address. */
const getUptime = ({ takenAt }: Survey, node: ClusterNode): number | null => {
  if (!node.startedAt.known) return null
  const { value: startedAt } = node.startedAt
  return maySwapAddress(node) && isKnownAs(node.state, 'running') && startedAt !== null ? takenAt - startedAt : null
}

/**
 * Returns a priority for the start, higher first. It is the server's id, because among servers with equal data the
 * highest id wins the election. It is 0 if the server keeps its address, so that the order does not matter.
 */
export const getStartPriority = (node: ClusterNode | undefined): number =>
  node !== undefined && maySwapAddress(node) ? valueOrSafeChoice(node.id, 0) : 0

/**
 * Whether this server has just started, so that the next one should wait until it answers. The uptime may be negative
 * if the platform's clock is ahead.
 */
export const needsHeadStart = (now: Survey, node: ClusterNode): boolean =>
  Math.abs(getUptime(now, node) ?? Number.POSITIVE_INFINITY) < FIRST_ANSWER_TIMEOUT_MS

/**
 * Advises a restart if a server has answered for a while but stays outside the quorum. kdr does not restart anything
 * itself here, because that interrupts the quorum.
 */
export const adviseOnAddressSwap = (now: Survey, node: ClusterNode): string | null =>
  (getUptime(now, node) ?? 0) > JOIN_TIMEOUT_MS
    ? 'If two servers have swapped addresses, restart the one that kept running; this interrupts the quorum'
    : null

// With KRaft, a broker may connect to the follower that has got the leader's old address. Its heartbeats find the
// leader, so it is not fenced. But it fetches no metadata until that follower closes the connection.

/** Lists the controllers that may get another address at each start. Nodes that are unread give no suspicion. */
const listSwappableControllers = (now: Survey): readonly ClusterNode[] =>
  valueOrSafeChoice(now.members, []).filter(
    ({ roles, maySwapAddress }) => roles.includes('controller') && maySwapAddress,
  )

export const mayControllersSwap = (now: Survey): boolean => listSwappableControllers(now).length > 1

const getRunningSince = (node: ClusterNode | undefined): Instant | null =>
  node !== undefined && isKnownAs(node.state, 'running') ? valueOrSafeChoice(node.startedAt, null) : null

/**
 * Lists the followers that one of these brokers may take for the leader. Both controllers must have started after the
 * broker, and the follower before the DNS cache had dropped the leader's old address. So a follower that has been
 * restarted since is no suspect any more.
 */
export const listSuspectFollowers = (now: Survey, brokers: readonly number[]): readonly ClusterNode[] => {
  const view = getKraftView(now)
  const leaderId = view && valueOrSafeChoice(view.leaderId, null)
  const controllers = listSwappableControllers(now)
  const leader = controllers.find(({ id }) => leaderId !== null && isKnownAs(id, leaderId))
  const leaderStart = getRunningSince(leader)
  const firstBrokerStart = Math.min(...brokers.flatMap((id) => getRunningSince(findBrokerNode(now, id)) ?? []))
  if (leaderStart === null || leaderStart < firstBrokerStart) return []
  return controllers.filter((node) => {
    const start = getRunningSince(node)
    return node !== leader && start !== null && start > firstBrokerStart && start < leaderStart + JAVA_DNS_TTL_MS
  })
}

export interface ControllerSwap {
  /** The brokers that do not follow the leader. */
  readonly brokers: readonly number[]
  /** The controllers that kdr may restart for them. */
  readonly followers: readonly string[]
}

/**
 * Returns null unless a restart of followers may bring brokers back.
 * kdr leaves a follower that is also a broker to the operator, because it would judge that stop by old metadata.
 */
export const findControllerSwap = (now: Survey): ControllerSwap | null => {
  const brokers = listBrokersAwayFromLeader(now)
  const followers = listSuspectFollowers(now, brokers).filter(({ roles }) => !roles.includes('broker'))
  return followers.length === 0 ? null : { brokers, followers: followers.map(({ name }) => name) }
}

/** Like `findControllerSwap`, but only once every controller has run long enough for the brokers to find the leader. */
export const findLastingControllerSwap = (now: Survey): ControllerSwap | null =>
  listSwappableControllers(now).every((node) => (computeUptime(now, node) ?? 0) >= JAVA_DNS_TTL_MS)
    ? findControllerSwap(now)
    : null

export const describeControllerSwap = ({ brokers, followers }: ControllerSwap): string =>
  `${describeAwayBrokers(brokers)}. The likely cause is that ${followers.join(' or ')} has got the leader's old IP address`
