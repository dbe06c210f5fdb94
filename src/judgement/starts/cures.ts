// Says what a person must change before a node can start, whatever its role is. Every run that ends at a failed start
// advises this, so that its next command is never only the one that has just failed.

import { compact } from '../../collections.ts'
import { advise, joinAdvice, type Message, spellCommands } from '../../model/advice.ts'
import { nameBrokers } from '../../model/broker-names.ts'
import { SUSPECT_MEMORY_ADVICE } from '../../model/failure-causes.ts'
import { stripLogTimestamp } from '../../model/formats/log-lines.ts'
import { isKnownAs, valueForDisplay } from '../../model/known.ts'
import { type ClusterNode, hasOldRevision, isNodeDown, wasKilled } from '../../model/node.ts'
import { findBrokerNode, type Survey } from '../../model/survey.ts'
import { classifyFailure, getDiskSpaceStatus } from '../brokers/classify-failure.ts'
import { findExitCause, findLoggedCause, listSignalsSinceStart, NO_QUORUM_PATTERN } from '../brokers/exit-cause.ts'
import { getCure } from '../brokers/failure-rules.ts'
import { advisePortCheck, staysUnreachable } from '../brokers/silent-broker.ts'
import { getBrokerStatus, hasQuorum, isBrokerWithoutNode } from '../brokers/status.ts'
import { joinTruncated } from '../findings.ts'
import { findLoggedDamage, listBrokersOnNodes } from '../survey-views.ts'
import { adviseOnFailedStart, isExpiredCertificate, isRefusedLogin } from './last-change.ts'
import { adviseOnFullDisk, findStartObstacle } from './obstacles.ts'
import { findLastingObstacle } from './pod-obstacles.ts'
import { adviseOnQuorumSettings } from './quorum-address.ts'
import { adviseOnUnappliedChange } from './unapplied-change.ts'

const findKnownCause = (node: ClusterNode) =>
  findLoggedCause(listSignalsSinceStart(valueForDisplay(node.signals, [])), findExitCause(node) !== undefined)?.cause

/** Returns the cure for the failure in the node's log, or null. Damaged files and a missed quorum have other cures. */
export const findLoggedCure = (now: Survey, node: ClusterNode): string | null => {
  const cause = findKnownCause(node)
  // An empty disk of a voter is for the recovery of the quorum to judge. Formatting it by hand can lose the metadata.
  if (cause?.kind === 'blank-disk') return null
  if (cause !== undefined)
    return cause.kind === 'disk-full' ? adviseOnFullDisk(node) : adviseOnFailedStart(now, node, cause)

  const error = findExitCause(node)
  if (error === undefined || node.startErrors === undefined || hasLoggedDamage(now, node)) return null
  const mayBeOver = NO_QUORUM_PATTERN.test(error) || wasKilled(node)
  return mayBeOver && !isRefusedLogin(error) && !isExpiredCertificate(error) ? null : adviseOnFailedStart(now, node)
}

const hasLoggedDamage = (now: Survey, { signals }: ClusterNode): boolean =>
  findLoggedDamage(now, valueForDisplay(signals, [])) !== null

/** The error that a node died of, and how to repair its cause. */
export interface RepairQuestion {
  readonly line: string
  readonly repair: Message
}

/** Returns what to ask before the start of a node of the quorum, if kdr can neither make nor measure the repair. */
export const findVoterRepairQuestion = (now: Survey, node: ClusterNode): RepairQuestion | null => {
  const cause = findKnownCause(node)
  if (cause?.check !== undefined || cause?.endsWithProcess || hasLoggedDamage(now, node) || hasOldRevision(node))
    return null
  const [line, repair] = [findExitCause(node), findLoggedCure(now, node)]
  return line === undefined || repair === null ? null : { line: stripLogTimestamp(line), repair }
}

/** Returns the cure for a node that has failed to start or may not start, or null if kdr knows none. */
const findCure = (now: Survey, node: ClusterNode): Message | null => {
  const [change, cure] = [adviseOnUnappliedChange(node), findCureOfCause(now, node)]
  return change !== null && cure !== null ? advise`${change}. Otherwise, ${cure}` : (change ?? cure)
}

const findCureOfCause = (now: Survey, node: ClusterNode): Message | null => {
  const [broker] = listBrokersOnNodes(now, [node.name])
  if (broker !== undefined && staysUnreachable(now, broker))
    return `${advisePortCheck([broker])}, or the network between kdr and that broker`
  if (broker !== undefined && (hasQuorum(now) || !node.roles.includes('controller')))
    return getCure(classifyFailure(now, broker))

  const cure = (findStartObstacle(now, node) ?? findLastingObstacle(now, node))?.cure ?? findLoggedCure(now, node)
  if (cure !== null || !NO_QUORUM_PATTERN.test(findExitCause(node) ?? '')) return cure
  return adviseOnQuorumSettings(valueForDisplay(now.members, []).filter(({ roles }) => roles.includes('controller')))
}

/** Returns what to check on a node that is killed or hangs, and has logged no cause. Otherwise null. */
export const guessCure = (now: Survey, node: ClusterNode): string | null => {
  const [broker] = listBrokersOnNodes(now, [node.name])
  if (broker === undefined) return isNodeDown(node) && wasKilled(node) ? SUSPECT_MEMORY_ADVICE : null
  const { kind } = classifyFailure(now, broker)
  if (kind === 'hung') return `read its log, and ${SUSPECT_MEMORY_ADVICE}`
  return kind === 'killed' || (node.hasBeenCrashing && wasKilled(node)) ? SUSPECT_MEMORY_ADVICE : null
}

const MAX_CURES = 3

/**
 * Lists the cures of these nodes, each once and with the nodes that need it. `fallback` is for a node whose cure kdr
 * does not know. Returns null if there is none.
 */
export const adviseCures = (
  now: Survey,
  nodes: readonly ClusterNode[],
  fallback?: (node: ClusterNode) => string,
): Message | null => {
  const cures = nodes.flatMap((node) =>
    compact([findCure(now, node) ?? fallback?.(node)]).map((cure) => ({ name: node.name, cure })),
  )
  const lines = [...Map.groupBy(cures, ({ cure }) => spellCommands(cure)).values()].map(
    (same) => advise`on ${joinTruncated(same.map(({ name }) => name))}: ${same[0]?.cure}`,
  )
  return lines.length === 0 ? null : joinAdvice(lines.slice(0, MAX_CURES), '; ')
}

export const adviseBrokerCures = (now: Survey, brokers: readonly number[]): Message | null =>
  adviseCures(now, compact(brokers.map((id) => findBrokerNode(now, id))))

/** Lists the cures of the brokers on these nodes that are still down. A full disk is left to its own recovery. */
export const adviseOnFailedNodes = (now: Survey, names: readonly string[]): Message | null => {
  const down = listBrokersOnNodes(now, names).filter(
    (id) =>
      ['down', 'hung'].includes(getBrokerStatus(now, id).status) && getDiskSpaceStatus(now, id).freeSpace === 'enough',
  )
  const nodes = compact(down.map((id) => findBrokerNode(now, id)))
  return adviseCures(now, nodes, (node) => guessCure(now, node) ?? 'repair the cause that its log shows')
}

/** Whether the broker does not serve, and only a person or a start by kdr can change that. Waiting for it is futile. */
export const staysOutOfService = (now: Survey, id: number): boolean => {
  const node = findBrokerNode(now, id)
  if (node === undefined) return isBrokerWithoutNode(now, id)
  if (!isNodeDown(node)) return false
  const isLeftStopped = isKnownAs(node.state, 'stopped') && node.restartPolicy === 'never'
  return isLeftStopped || getCure(classifyFailure(now, id)) !== null
}

/** Lists the limits that these brokers have run into. A new process works without a repair, but only for a while. */
export const listLimitsToRaise = (now: Survey, brokers: readonly number[]): readonly string[] => {
  const limits = brokers.flatMap((id) => {
    const { kind, instead } = classifyFailure(now, id)
    return (kind === 'open-files' || kind === 'oom') && typeof instead === 'string' ? [{ id, instead }] : []
  })
  return [...Map.groupBy(limits, ({ instead }) => instead)].map(
    ([advice, same]) => `on ${nameBrokers(same.map(({ id }) => id))}, ${advice}`,
  )
}
