// Recognises a quorum whose nodes all run, but elect no leader. Wrong settings, certificates or the network cause that,
// so no start and no wait ends it.

import { compact } from '../../collections.ts'
import type { Message } from '../../model/advice.ts'
import { stripLogTimestamp } from '../../model/formats/log-lines.ts'
import { valueForDisplay, valueOrSafeChoice } from '../../model/known.ts'
import { type ClusterNode, isNodeDown } from '../../model/node.ts'
import { findNodeByName, type Survey } from '../../model/survey.ts'
import { findExitCause } from '../brokers/exit-cause.ts'
import { BROKER_STARTUP_MS } from '../brokers/status.ts'
import { joinTruncatedNames } from '../findings.ts'
import { isExpiredCertificate, isRefusedLogin, UNDO_LOGIN_ADVICE } from '../starts/last-change.ts'
import { findDiskObstacle } from '../starts/obstacles.ts'
import { adviseOnQuorumSettings, differsFromPeers } from '../starts/quorum-address.ts'
import { getKraftView, isWaitingFor } from '../survey-views.ts'
import { RENEW_CERTIFICATES_ADVICE } from './expired.ts'
import { getQuorumStatus, type QuorumNode, type QuorumStatus } from './status.ts'

/** A failure of the quorum that only a person can repair. */
export interface QuorumDeadEnd {
  readonly because: string
  readonly cure: Message
}

/** Brokers may still serve over their old connections, so kdr stops no node. */
const RESTART_RENEWED_ADVICE = `${RENEW_CERTIFICATES_ADVICE}. Then restart each node of the quorum in turn on its own disk, without waiting for it to be ready`

const findNamedNodes = (now: Survey, members: readonly QuorumNode[]): readonly ClusterNode[] =>
  compact(members.map(({ name }) => findNodeByName(now, name)))

/**
 * Whether the node runs without taking part, and has had its time to do so. kdr can reconnect one without a network.
 */
const staysOutside = (now: Survey, { name, state, serves }: QuorumNode): boolean => {
  const node = findNodeByName(now, name)
  if (node === undefined || state !== 'running' || serves !== false) return false
  if (!node.waiting.known || isWaitingFor(node, 'NoNetwork')) return false
  const startedAt = valueOrSafeChoice(node.startedAt, null) ?? now.takenAt
  return getKraftView(now)?.leaderless?.nodes.includes(name) === true || now.takenAt - startedAt >= BROKER_STARTUP_MS
}

const quoteBrokerExit = (now: Survey): string | undefined =>
  valueForDisplay(now.members, []).flatMap((node) => {
    const line = node.roles.includes('broker') && isNodeDown(node) ? findExitCause(node) : undefined
    return line === undefined ? [] : [`${node.name} exited: ${stripLogTimestamp(line)}`]
  })[0]

const describeRunningNodes = ({ kind, members: { length } }: QuorumStatus): string => {
  const what = kind === 'kraft' ? 'controller' : 'ZooKeeper server'
  return length === 1 ? `the ${what} runs, but does not lead` : `all ${length} ${what}s run, but elect no leader`
}

/** Returns the failure if every node of the quorum runs and none leads, and null while an election may be under way. */
export const findLeaderlessQuorum = (now: Survey): QuorumDeadEnd | null => {
  const quorum = valueOrSafeChoice(getQuorumStatus(now), null)
  if (quorum?.hasQuorum !== false || !quorum.members.every((member) => staysOutside(now, member))) return null
  const leaderless = getKraftView(now)?.leaderless
  if (quorum.kind === 'kraft' && leaderless === undefined) return null
  // The recovery has its own ways for a majority of empty disks, and for the full disk of a broker.
  if (quorum.members.filter(({ disk }) => disk === 'blank').length >= quorum.majority) return null
  const nodes = findNamedNodes(now, quorum.members)
  const [unwritable] = nodes.flatMap((node) => compact([findDiskObstacle(node)]).map((disk) => ({ node, disk })))
  if (unwritable?.disk.kind === 'disk-full' && unwritable.node.roles.includes('broker')) return null

  const because = compact([
    describeRunningNodes(quorum),
    unwritable && `on ${unwritable.node.name}, ${unwritable.disk.because}`,
    quoteBrokerExit(now),
    leaderless?.error,
  ]).join('; ')
  if (unwritable === undefined && isExpiredCertificate(because)) return { because, cure: RESTART_RENEWED_ADVICE }
  const undo = isRefusedLogin(because) ? `${UNDO_LOGIN_ADVICE}. If there was none, ` : ''
  return { because, cure: unwritable?.disk.cure ?? `${undo}${adviseOnQuorumSettings(nodes)}` }
}

/** Returns the failure if a node does not join a quorum that works, and has other addresses of it than its peers. */
export const findMisaddressedNode = (now: Survey): QuorumDeadEnd | null => {
  const quorum = valueOrSafeChoice(getQuorumStatus(now), null)
  if (quorum?.hasQuorum !== true) return null
  const select = (matches: (member: QuorumNode) => boolean) => findNamedNodes(now, quorum.members.filter(matches))
  const peers = select(({ serves }) => serves === true)
  const outside = select((member) => member.voteless !== true && staysOutside(now, member))
  const wrong = outside.filter((node) => differsFromPeers(node, peers))
  if (wrong.length === 0) return null
  const because = `${joinTruncatedNames(wrong)} runs, but does not join the quorum`
  return { because, cure: adviseOnQuorumSettings([...wrong, ...peers]) }
}
