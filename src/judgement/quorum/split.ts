// Judges a ZooKeeper ensemble that is split: a server runs standalone, or the servers have different znodes. The servers
// that are not in the agreeing majority are called "odd". kdr may replace their data only with that of such a majority.

import { compact } from '../../collections.ts'
import type { TaskResolution } from '../../engine/task.ts'
import { advise, adviseDoctor, kdr, type Message } from '../../model/advice.ts'
import { nameBrokers } from '../../model/broker-names.ts'
import { hasFacts } from '../../model/facts.ts'
import { isKnownFalse, isKnownTrue } from '../../model/known.ts'
import { type ClusterNode, isNodeDown, runsWithoutImages } from '../../model/node.ts'
import {
  countListedServers,
  formsEnsemble,
  listAgreeingMajority,
  listSplitOffServers,
  type ZooKeeperView,
} from '../../model/quorum.ts'
import { adviseStoppingPods } from '../../model/stop-pods.ts'
import { findBrokerNode, findNodeByName, type Survey } from '../../model/survey.ts'
import { joinTruncated } from '../findings.ts'
import { getZooKeeperView } from '../survey-views.ts'

export const SERVER_LIST_ADVICE = 'put the lines server.N of all servers back into the settings'

/**
 * Whether the settings of a server would make it run standalone beside the others. The start script of a container may
 * generate the list. So there a missing list proves that only if another server has one in the same place.
 */
export const wouldRunStandalone = (now: Survey, node: ClusterNode): boolean => {
  const view = getZooKeeperView(now)
  if (view === null || !hasFacts(now, 'members') || (countListedServers(node) ?? 2) > 1) return false
  if (!view.servers.some(({ member }) => member === node.name) || !formsEnsemble(view.servers, now.members))
    return false
  const hasListThere = (other: ClusterNode) =>
    other.configured?.by === node.configured?.by && (countListedServers(other) ?? 0) > 1
  return runsWithoutImages(now.target) || now.members.value.some(hasListThere)
}

/** Says how the ensemble is split, with the differences of its servers. Returns null if kdr sees no split. */
export const describeSplit = (now: Survey): string | null => {
  const view = getZooKeeperView(now)
  if (view === null) return null
  const standalone = listSplitOffServers(view)
  const { compared = [], differences = [] } = view.comparison ?? {}
  const describe = ({ on, items }: (typeof differences)[number]) =>
    `${joinTruncated(items)} missing on ${compared.filter((name) => !on.includes(name)).join(', ')}`
  const facts = compact([
    standalone.length > 0 && `${standalone.join(', ')} ${standalone.length === 1 ? 'runs' : 'run'} standalone`,
    differences.length > 0 && `the servers differ (${differences.map(describe).join('; ')})`,
  ])
  return facts.length === 0 ? null : `ZooKeeper is split: ${facts.join(', and ')}`
}

/** Why kdr may not replace the data of a server. With `lacksData`, another survey may settle that. */
interface MajorityDoubt {
  readonly because: string
  readonly lacksData: boolean
}

/** Returns null only if a majority agrees, has the leader, and holds the session of every broker that may run. */
export const findMajorityDoubt = (now: Survey): MajorityDoubt | null => {
  const view = getZooKeeperView(now)
  if (view === null) return { because: 'ZooKeeper could not be read', lacksData: true }
  if (isKnownFalse(view.quorum)) return { because: 'no majority has a leader', lacksData: false }
  if (listAgreeingMajority(view).length === 0) {
    const unread = view.comparison?.unread ?? view.servers.map(({ member }) => member)
    return unread.length > 0
      ? { because: `it could not read the znodes of ${joinTruncated(unread)}`, lacksData: true }
      : { because: 'no majority agrees with the leader', lacksData: false }
  }
  if (!hasFacts(now, 'brokers') || !view.brokerIds.known)
    return { because: "it could not read the brokers' sessions", lacksData: true }

  const sessions = view.brokerIds.value
  if (sessions.length === 0) return { because: 'no broker has a session with the majority', lacksData: false }
  const elsewhere = now.brokers.value.filter(({ id, reachable }) => {
    const node = findBrokerNode(now, id)
    const mayRun = isKnownTrue(reachable) || (node !== undefined && !isNodeDown(node))
    return mayRun && !sessions.includes(id)
  })
  if (elsewhere.length === 0) return null
  const because = `the majority has no session of ${nameBrokers(elsewhere.map(({ id }) => id))}`
  return { because, lacksData: false }
}

/** Lists the servers that run standalone, and then the others that differ from the agreeing majority. */
const listOddServers = (view: ZooKeeperView): readonly string[] => {
  const [standalone, majority] = [listSplitOffServers(view), listAgreeingMajority(view)]
  const differing = majority.length === 0 ? [] : (view.comparison?.compared ?? [])
  return [...standalone, ...differing.filter((name) => !majority.includes(name) && !standalone.includes(name))]
}

const recoverZooKeeper = () => kdr('recover', 'zookeeper')

/** The recovery then starts the servers with data first, and lets the empty ones copy it. */
const adviseWithoutMajority = (view: ZooKeeperView): Message => {
  const standalone = listSplitOffServers(view)
  const first = standalone.length > 0 ? `${SERVER_LIST_ADVICE} of ${standalone.join(', ')}. Then ` : ''
  const stop = isKnownTrue(view.quorum)
    ? 'Stop the servers that differ from it, and move their version-2 aside. If they are a majority, stop it too'
    : 'Stop all servers, and move version-2 aside on the others'
  return advise`${first}choose the server with the right brokers and topics: the changes that it lacks will be lost.
    ${stop}. Then run ${recoverZooKeeper()}`
}

/** Returns what a person must do first, or null if kdr can stop the server, empty it, and start it as a follower. */
const adviseOnOddServer = (now: Survey, name: string, isStandalone: boolean): Message | null => {
  const node = findNodeByName(now, name)
  if (node !== undefined && wouldRunStandalone(now, node))
    return advise`${SERVER_LIST_ADVICE} of ${name}, then run ${recoverZooKeeper()}`
  // A server that has started standalone would do so again, unless kdr sees that it has a list now.
  const mayJoin = node !== undefined && (!isStandalone || (countListedServers(node) ?? 0) > 1)
  // kdr cannot move the data while the node has a pod that Kubernetes keeps restarting.
  if (mayJoin && node.restartPolicy !== 'always') return null
  const stop = node?.restartPolicy === 'always' ? adviseStoppingPods(name, now.target, [node], 'pods') : `stop ${name}`
  return advise`${mayJoin ? '' : `${SERVER_LIST_ADVICE} of ${name}. Then `}${stop}, move its version-2 aside, and run
    ${recoverZooKeeper()}. The leader then sends it all data again`
}

interface EnsembleSplit {
  readonly because: string
  readonly odd: readonly string[]
  /** What a person must do, or null if kdr may repair the odd servers. */
  readonly cure: Message | null
  readonly lacksData: boolean
}

/** Returns the split of the ensemble and whether kdr may repair it, or null if kdr sees none. */
export const findEnsembleSplit = (now: Survey): EnsembleSplit | null => {
  const [view, because] = [getZooKeeperView(now), describeSplit(now)]
  if (view === null || because === null) return null
  const [odd, doubt] = [listOddServers(view), findMajorityDoubt(now)]
  if (doubt !== null) {
    const cure = doubt.lacksData ? adviseDoctor() : adviseWithoutMajority(view)
    return {
      because: `${because}. kdr changes nothing, because ${doubt.because}`,
      odd,
      cure,
      lacksData: doubt.lacksData,
    }
  }
  const cures = odd.map((name) => adviseOnOddServer(now, name, listSplitOffServers(view).includes(name)))
  return { because, odd, cure: compact(cures)[0] ?? null, lacksData: false }
}

/** Returns why a recovery cannot go on with this split, or null if there is none, or kdr may repair it. */
export const refuseSplitRepair = (now: Survey): TaskResolution<never> | null => {
  const split = findEnsembleSplit(now)
  if (split === null || split.cure === null) return null
  return split.lacksData ? { unknown: split.because, hint: split.cure } : { blocked: split.because, hint: split.cure }
}

/** Returns the failure if a server runs standalone, and no majority has a leader. Further starts would make it worse. */
export const findSplitWithoutQuorum = (now: Survey): { readonly because: string; readonly cure: Message } | null => {
  const [view, because] = [getZooKeeperView(now), describeSplit(now)]
  return view !== null && because !== null && isKnownFalse(view.quorum)
    ? { because, cure: adviseWithoutMajority(view) }
    : null
}
