// Fits the start order of a quorum to a StatefulSet that was scaled down. A StatefulSet runs one unbroken range of
// ordinals, and creates the missing pods of that range from the lowest one. So the start of one node may start others,
// and an empty one among them could complete a majority before the node with the latest data is up.

import { unique } from '../../collections.ts'
import type { SurveyWith } from '../../model/facts.ts'
import { listNodesStartedWith, parsePodOrdinal } from '../../model/node.ts'
import { findNodeByName, type Survey } from '../../model/survey.ts'
import { getWorkloadName } from '../../survey/zookeeper.ts'
import { listNames } from '../findings.ts'
import { isWaitingFor } from '../survey-views.ts'
import type { QuorumNode, QuorumStatus } from './status.ts'

type NodeDisk = Pick<QuorumNode, 'name' | 'disk'>

const getOrdinal = ({ name }: NodeDisk): number => parsePodOrdinal(name)
const isBlankNode = ({ disk }: NodeDisk): boolean => disk === 'blank'

/** Returns those nodes that wait for one and the same StatefulSet to be scaled up, by ordinal. */
const listScaledDown = <T extends NodeDisk>(now: Survey, nodes: readonly T[]): readonly T[] => {
  const scaledDown = nodes.flatMap((each) => {
    const node = findNodeByName(now, each.name)
    return node !== undefined && node.operator === undefined && isWaitingFor(node, 'ScaledDown')
      ? [{ each, statefulSet: getWorkloadName(node) }]
      : []
  })
  return new Set(scaledDown.map(({ statefulSet }) => statefulSet)).size === 1
    ? scaledDown.map(({ each }) => each).sort((a, b) => getOrdinal(a) - getOrdinal(b))
    : []
}

/** Returns the first majority of nodes with data whose ordinals have no gap, or null if there is none. */
const findUnbrokenMajority = <T extends NodeDisk>(nodes: readonly T[], majority: number): readonly T[] | null => {
  const sorted = nodes.toSorted((a, b) => getOrdinal(a) - getOrdinal(b))
  const ranges = sorted.map((_, at) => sorted.slice(at, at + majority))
  return ranges.find((range) => range.length === majority && !range.some(isBlankNode)) ?? null
}

/**
 * Puts the scaled-down nodes among `broken` into an order in which their StatefulSet starts data first. A majority of
 * neighbours with data begins. If there is none, the highest ordinal with data begins, because it would otherwise be
 * created after empty nodes. Each empty node then extends the range by one pod.
 */
export const sortByPodOrder = <T extends NodeDisk>(
  now: Survey,
  { members, majority }: QuorumStatus,
  broken: readonly T[],
): readonly T[] => {
  const scaledDown = listScaledDown(now, broken)
  if (scaledDown.length === 0) return broken
  const [empty, withData] = [scaledDown.filter(isBlankNode), scaledDown.filter((node) => !isBlankNode(node))]
  const withPods = members.filter(({ name }) => !listNames(scaledDown).includes(name))
  const sortByDistance = (nodes: readonly T[], from: readonly NodeDisk[]) => {
    const measure = (node: T) => Math.min(...from.map((other) => Math.abs(getOrdinal(other) - getOrdinal(node))))
    return from.length === 0 ? nodes : nodes.toSorted((a, b) => measure(a) - measure(b))
  }

  const isEmptyInTheWay = scaledDown.slice(0, withData.length).some(isBlankNode)
  const first = findUnbrokenMajority(scaledDown, majority) ?? (isEmptyInTheWay ? withData.slice(-1) : [])
  const dataOrder = unique([...first, ...withData])
  const others = broken.filter((node) => !scaledDown.includes(node))
  return [
    ...others.filter((node) => !isBlankNode(node)),
    ...sortByDistance(dataOrder, withPods),
    ...others.filter(isBlankNode),
    ...sortByDistance(empty, [...withPods, ...withData]),
  ]
}

/** Lists the empty, scaled-down nodes that must start before a majority with data can run. */
export const listEnclosedEmptyNodes = (
  now: Survey,
  nodes: readonly NodeDisk[],
  majority: number,
): readonly string[] => {
  if (findUnbrokenMajority(nodes, majority) !== null) return []
  const withData = nodes.filter((node) => !isBlankNode(node)).map(getOrdinal)
  const isEnclosed = (node: NodeDisk) =>
    getOrdinal(node) > Math.min(...withData) && getOrdinal(node) < Math.max(...withData)
  return listNames(listScaledDown(now, nodes).filter(isBlankNode).filter(isEnclosed))
}

/**
 * Lists the empty ZooKeeper servers that the StatefulSet would create before this one, if no running server has data as
 * recent as its own. They could form a quorum without that data.
 */
export const listEmptyServersAhead = (
  now: SurveyWith<'members'>,
  { kind, hasQuorum, members }: QuorumStatus,
  name: string,
): readonly string[] => {
  const [node, own] = [findNodeByName(now, name), members.find((each) => each.name === name)]
  if (kind !== 'zookeeper' || hasQuorum === true || node === undefined || own?.disk !== 'intact') return []
  const isAsRecent = ({ state, disk, zxid }: QuorumNode) =>
    state === 'running' && disk === 'intact' && zxid !== null && own.zxid !== null && zxid >= own.zxid
  if (members.some(isAsRecent)) return []

  const coStarted = listNames(listNodesStartedWith(node, now.members.value))
  const isAhead = (other: NodeDisk) => coStarted.includes(other.name) && getOrdinal(other) < getOrdinal(own)
  return listNames(listScaledDown(now, members).filter(isBlankNode).filter(isAhead))
}
