import { isKnownAs, valueOrSafeChoice } from '../../model/known.ts'
import type { ClusterNode } from '../../model/node.ts'
import type { Survey } from '../../model/survey.ts'
import { minutes, seconds } from '../../units.ts'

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
