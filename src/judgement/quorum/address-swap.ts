// ZooKeeper servers that start together may swap their addresses, while a survivor still has the old ones cached. If
// the first of them is elected and the second then outvotes it, the survivor votes for one and connects to the other.
// The second never joins after that. So the server that would win the election must be up first.
import { isKnownAs, valueOr } from '../../model/known.ts'
import type { ClusterNode } from '../../model/node.ts'
import type { Survey } from '../../model/survey.ts'
import { minutes, seconds } from '../../units.ts'

/** A server that kdr cannot ask must not delay the others for longer. */
const FIRST_ANSWER_TIMEOUT_MS = seconds(30)
/** Above ZooKeeper's longest pause between two rounds of an election. */
const JOIN_TIMEOUT_MS = minutes(2)

const maySwapAddress = (node: ClusterNode): boolean => node.maySwapAddress === true && node.roles.includes('zookeeper')

/** null: it does not run, or keeps its address. */
const getUptime = ({ takenAt }: Survey, node: ClusterNode): number | null => {
  const startedAt = valueOr(node.startedAt, null)
  return maySwapAddress(node) && isKnownAs(node.state, 'running') && startedAt !== null ? takenAt - startedAt : null
}

/** Among equal zxids, the highest id wins. 0: the order does not matter. */
export const getStartPriority = (node: ClusterNode | undefined): number =>
  node !== undefined && maySwapAddress(node) ? valueOr(node.id, 0) : 0

/** Whether the next start waits for this server's first answer. The platform's clock may be ahead. */
export const needsHeadStart = (now: Survey, node: ClusterNode): boolean =>
  Math.abs(getUptime(now, node) ?? Number.POSITIVE_INFINITY) < FIRST_ANSWER_TIMEOUT_MS

/** For a server that answers and stays outside a quorum. kdr does not do this itself: it interrupts the quorum. */
export const adviseOnAddressSwap = (now: Survey, node: ClusterNode): string | null =>
  (getUptime(now, node) ?? 0) > JOIN_TIMEOUT_MS
    ? 'If two servers have swapped addresses, restart the one that kept running; this interrupts the quorum'
    : null
