// Finds the failures of a quorum that a person must repair before its recovery can do anything.

import { compact } from '../../collections.ts'
import { kdr, type Message } from '../../model/advice.ts'
import { valueOrSafeChoice } from '../../model/known.ts'
import type { ManualRepair } from '../../model/node.ts'
import { findNodeByName, type Survey } from '../../model/survey.ts'
import { findManualRepair } from '../brokers/status.ts'
import { joinTruncatedBy, listNames } from '../findings.ts'
import { adviseCures } from '../starts/cures.ts'
import { findStartObstacle } from '../starts/obstacles.ts'
import type { StartObstacle } from '../starts/pod-obstacles.ts'
import { findAnyKraftObstacle } from '../starts/zookeeper-disk.ts'
import { isWaitingFor } from '../survey-views.ts'
import { findLeaderlessQuorum } from './leaderless.ts'
import { getQuorumStatus, QUORUM_CASES, type QuorumFailure, type QuorumNode, type QuorumStatus } from './status.ts'

interface QuorumRefusal {
  readonly blocked: string
  readonly hint: Message
}

/**
 * Returns the first repair that a person must make on a node of the quorum, or null. It is also null while another
 * failed node can simply be started, because kdr does that first.
 */
export const findQuorumRepair = (now: Survey): ManualRepair | null => {
  // The guards of a start refuse while the quorum is unknown.
  const failed = (valueOrSafeChoice(getQuorumStatus(now), null)?.members ?? []).filter(({ serves }) => serves !== true)
  const repairs = failed.map(({ name }) => findManualRepair(now, findNodeByName(now, name)))
  // Only stopped or paused nodes can be started. A running node may just be waiting for the quorum.
  const canStart = failed.some(({ state }, at) => repairs[at] === null && (state === 'stopped' || state === 'paused'))
  return canStart ? null : (repairs.find((repair) => repair !== null) ?? null)
}

/** Returns why a node of the quorum may not start. The full disk of a broker is left out, because kdr can make room. */
export const findVoterObstacle = (now: Survey, name: string): StartObstacle | null => {
  const node = findNodeByName(now, name)
  const obstacle = node === undefined ? null : findStartObstacle(now, node)
  return obstacle?.kind === 'disk-full' && node?.roles.includes('broker') ? null : obstacle
}

/** Refuses to start these nodes of the quorum. Names the obstacle of each, and its cure. */
export const refuseVoterStarts = (now: Survey, names: readonly string[]): QuorumRefusal => ({
  blocked: joinTruncatedBy(names, (name) => `${name} cannot start: ${findVoterObstacle(now, name)?.because}`, 3),
  hint: adviseCures(now, compact(names.map((name) => findNodeByName(now, name)))) ?? kdr('diagnose'),
})

/** Whether the recovery could still do something for a node that has no obstacle, or may wait for it. */
const mayGoOnWith = (now: Survey, quorum: QuorumStatus, node: QuorumNode, hindered: readonly QuorumNode[]): boolean => {
  if (quorum.hasQuorum === true) return true
  // An empty disk starts only after those that have data.
  if (node.state !== 'running') return node.disk !== 'blank' || hindered.every(({ disk }) => disk === 'blank')
  const mayBeElecting = quorum.members.filter(({ state }) => state === 'running').length >= quorum.majority
  return mayBeElecting || isWaitingFor(findNodeByName(now, node.name), 'NoNetwork')
}

/** Returns the refusal if the recovery of this failure may start no node, and no node is starting by itself. */
export const findQuorumRefusal = (now: Survey, failure: QuorumFailure): QuorumRefusal | null => {
  const kraftObstacle = failure.kind === 'kraft' ? findAnyKraftObstacle(now) : undefined
  if (kraftObstacle !== undefined) return { blocked: kraftObstacle.because, hint: kraftObstacle.cure }
  // These recoveries replace the data of the nodes before they start any.
  if (failure.case === QUORUM_CASES.allDataLost || failure.case === QUORUM_CASES.kraftMajorityEmpty) return null
  const leaderless = findLeaderlessQuorum(now)
  if (leaderless !== null) return { blocked: leaderless.because, hint: leaderless.cure }

  const quorum = getQuorumStatus(now)
  const hindered = failure.broken.filter(({ name }) => findVoterObstacle(now, name) !== null)
  if (!quorum.known || hindered.length === 0) return null
  const others = failure.broken.filter((node) => !hindered.includes(node))
  if (others.some((node) => mayGoOnWith(now, quorum.value, node, hindered))) return null
  // The members are sorted by name, and the broken ones by their place among the starts.
  const names = listNames(quorum.value.members).filter((name) => listNames(hindered).includes(name))
  return refuseVoterStarts(now, names)
}
