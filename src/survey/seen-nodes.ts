// Gives the readers of a survey the platform's nodes, as one of several sources of addresses and evidence. Kafka and
// ZooKeeper must still be asked while the platform does not answer.
import { type Known, valueOrSafeChoice } from '../model/known.ts'
import type { ClusterNode, NodeRole } from '../model/node.ts'

/**
 * Lists the nodes with a role that the platform has shown. An empty list proves nothing, so only `src/survey` may use
 * this: the same survey keeps its `members` unknown for the code that decides.
 */
export const listSeenNodes = (nodes: Known<readonly ClusterNode[]>, role: NodeRole): readonly ClusterNode[] =>
  valueOrSafeChoice(nodes, []).filter(({ roles }) => roles.includes(role))
