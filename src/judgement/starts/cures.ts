// Says what a person must change before a node can start, whatever its role is. Every run that ends at a failed start
// advises this, so that its next command is never only the one that has just failed.
import { compact, groupBy } from '../../collections.ts'
import { advise, joinAdvice, type Message, spellCommands } from '../../model/advice.ts'
import { valueForDisplay } from '../../model/known.ts'
import type { ClusterNode } from '../../model/node.ts'
import { findBrokerNode, type Survey } from '../../model/survey.ts'
import { classifyFailure } from '../brokers/classify-failure.ts'
import { findExitCause, findLoggedCause, listSignalsSinceStart } from '../brokers/exit-cause.ts'
import { getCure } from '../brokers/failure-rules.ts'
import { NO_QUORUM_PATTERN } from '../brokers/rollouts.ts'
import { hasQuorum } from '../brokers/status.ts'
import { joinTruncated } from '../findings.ts'
import { listBrokersOnNodes } from '../survey-views.ts'
import { adviseOnFullDisk, findStartObstacle } from './obstacles.ts'
import { adviseOnQuorumSettings } from './quorum-address.ts'

/** Returns the cure for the known cause with which the node's log ends, or null. */
export const findLoggedCure = (node: ClusterNode): string | null => {
  const logged = findLoggedCause(listSignalsSinceStart(valueForDisplay(node.signals, [])))
  // An empty disk of a voter is for the recovery of the quorum to judge. Formatting it by hand can lose the metadata.
  if (logged === undefined || logged.cause.kind === 'blank-disk') return null
  return logged.cause.kind === 'disk-full' ? adviseOnFullDisk(node) : logged.cause.advice
}

/** Returns the cure for a node that has failed to start or may not start, or null if kdr knows none. */
export const findCure = (now: Survey, node: ClusterNode): Message | null => {
  const [broker] = listBrokersOnNodes(now, [node.name])
  if (broker !== undefined && (hasQuorum(now) || !node.roles.includes('controller')))
    return getCure(classifyFailure(now, broker))

  const cure = findStartObstacle(now, node)?.cure ?? findLoggedCure(node)
  if (cure !== null || !NO_QUORUM_PATTERN.test(findExitCause(node) ?? '')) return cure
  return adviseOnQuorumSettings(valueForDisplay(now.members, []).filter(({ roles }) => roles.includes('controller')))
}

const MAX_CURES = 3

/** Lists the cures of these nodes, each once and with the nodes that need it. Returns null if there is none. */
export const adviseCures = (now: Survey, nodes: readonly ClusterNode[]): Message | null => {
  const cures = nodes.flatMap((node) => compact([findCure(now, node)]).map((cure) => ({ name: node.name, cure })))
  const lines = [...groupBy(cures, ({ cure }) => spellCommands(cure)).values()].map(
    (same) => advise`on ${joinTruncated(same.map(({ name }) => name))}: ${same[0]?.cure}`,
  )
  return lines.length === 0 ? null : joinAdvice(lines.slice(0, MAX_CURES), '; ')
}

export const adviseBrokerCures = (now: Survey, brokers: readonly number[]): Message | null =>
  adviseCures(now, compact(brokers.map((id) => findBrokerNode(now, id))))
