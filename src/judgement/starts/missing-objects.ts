// Judges the Services, ConfigMaps, Secrets and ServiceAccounts that nodes need and that do not exist.

import { joinTruncated, unique } from '../../collections.ts'
import { advise, kdr, kdrNext, type Message } from '../../model/advice.ts'
import { isKnownAs, valueOrSafeChoice } from '../../model/known.ts'
import type { ClusterNode, MissingObject } from '../../model/node.ts'
import type { Survey } from '../../model/survey.ts'
import { hasQuorum, isBrokerUp } from '../brokers/status.ts'
import { listBrokersOnNodes } from '../survey-views.ts'

export const MISSING_OBJECTS_SCENARIO = 'missing-objects'

export const nameObject = ({ kind, name }: Pick<MissingObject, 'kind' | 'name'>): string => `${kind} ${name}`

export const describeMissingObject = (object: MissingObject): string =>
  object.hasWrongSelector
    ? `the selector of ${nameObject(object)} does not match its pods`
    : `${nameObject(object)} does not exist`

const servesDespiteMissingObjects = (now: Survey, node: ClusterNode): boolean => {
  if (!isKnownAs(node.state, 'running') || node.isUnready) return false
  if (!node.roles.includes('broker')) return hasQuorum(now)
  return listBrokersOnNodes(now, [node.name]).some((id) => isBrokerUp(now, id))
}

/** Lists the missing objects that keep this node from serving. */
export const listBlockingObjects = (now: Survey, node: ClusterNode): readonly MissingObject[] => {
  const essential = node.missingObjects?.filter(({ isEssential }) => isEssential) ?? []
  return essential.length === 0 || servesDespiteMissingObjects(now, node) ? [] : essential
}

/** A missing object with the nodes that need it. `keptDown` are those that do not serve without it. */
export interface MissingObjectFinding extends MissingObject {
  readonly nodes: readonly ClusterNode[]
  readonly keptDown: readonly ClusterNode[]
}

/** Lists each missing object once, beginning with those that keep a node down. Unread nodes show none. */
export const listMissingObjects = (now: Survey): readonly MissingObjectFinding[] => {
  const needs = valueOrSafeChoice(now.members, []).flatMap((node) =>
    (node.missingObjects ?? []).map((object) => ({ node, object })),
  )
  return [...Map.groupBy(needs, ({ object }) => nameObject(object))]
    .flatMap(([name, same]) => {
      const nodes = unique(same.map(({ node }) => node))
      const keptDown = nodes.filter((node) => listBlockingObjects(now, node).map(nameObject).includes(name))
      return same.slice(0, 1).map(({ object }) => ({ ...object, nodes, keptDown }))
    })
    .sort((a, b) => Number(b.keptDown.length > 0) - Number(a.keptDown.length > 0))
}

const EFFECT_BY_USE = {
  pod: 'a pod cannot start',
  clients: 'no new client reaches the brokers by that name',
  quorum: 'no node can connect to the quorum again by that name',
} as const

export const describeMissingObjects = (findings: readonly MissingObjectFinding[]): string =>
  findings
    .map(({ keptDown, ...object }) => {
      const names = joinTruncated(keptDown.map(({ name }) => name))
      const effect = keptDown.length === 0 ? EFFECT_BY_USE[object.use] : `${names} cannot work`
      return `${describeMissingObject(object)}, so ${effect}`
    })
    .join('; ')

/** Advises how these objects come back. */
export const adviseMissingObjects = (objects: readonly MissingObject[]): Message => {
  const names = joinTruncated(unique(objects.map(nameObject)))
  if (objects.every(({ hasWrongSelector }) => hasWrongSelector))
    return `correct spec.selector of ${names}, so that it matches the labels of the pods`
  return objects.some(({ isInDeployment }) => isInDeployment)
    ? advise`create ${names} from the deployment: ${kdrNext('recover', MISSING_OBJECTS_SCENARIO)}`
    : advise`create ${names} again, or correct that name where it is used. kdr can create an object if it has your
        manifests: ${kdr('recover', '--deployment', 'PATH')}`
}

/** Whether kdr has seen that a disk of the node is empty or lost. */
export const hasEmptyDisk = ({ volumes }: ClusterNode): boolean =>
  volumes.some(({ state }) => isKnownAs(state, 'blank') || isKnownAs(state, 'gone'))
