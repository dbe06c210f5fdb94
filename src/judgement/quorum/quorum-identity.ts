// Whether the quorum is still the one to which the brokers' disks belong: brokers that join another quorum lose their topics.

import { isKnownTrue } from '../../model/known.ts'
import type { Survey } from '../../model/survey.ts'
import { hasControllers, ON_NEW_DISKS } from '../diagnosis/advice.ts'
import { forgottenHint, forgottenMetadata } from './quorum-memory.ts'

const LEAVE = 'do not edit meta.properties or restart brokers'
const ZOOKEEPER_AWAY = `${LEAVE}. If you have a copy of the data of one ZooKeeper node, run kdr recover zookeeper --snapshot <copy>: it stops and empties the nodes that have no data of this cluster. If there is no copy, ${ON_NEW_DISKS}`
const CONTROLLERS_AWAY = `${LEAVE}. Attach and mount the disks of the controllers. If most of them are lost for good, ${ON_NEW_DISKS}`

/** What to do if the quorum or a disk belongs to another cluster. */
export const alienHint = (now: Survey): string => {
  if (otherId(now, null) === null && forgottenMetadata(now) !== null) return forgottenHint(now)
  return hasControllers(now) ? CONTROLLERS_AWAY : ZOOKEEPER_AWAY
}

interface Named {
  readonly name: string
  readonly id: string
}

/** The cluster ids on the disks of brokers and controllers. */
const onDisk = ({ members }: Survey): readonly Named[] =>
  (members.known ? members.value.filter(({ roles }) => !roles.includes('zookeeper')) : []).flatMap(({ name, volumes }) =>
    volumes.flatMap(({ clusterId }) => (clusterId.known && clusterId.value !== null ? [{ name, id: clusterId.value }] : [])),
  )

/** Why the disks do not all belong to this cluster; null: no disk contradicts. */
export const diskProblem = (now: Survey, own: string): string | null => {
  const other = onDisk(now).find(({ id }) => id !== own)
  return other === undefined ? null : `the disk of ${other.name} belongs to cluster ${other.id}, but this cluster is ${own}`
}

/** What the ensemble has instead, as text; null: it has this cluster, or it could not be read. */
const foreignWords = ({ coordination }: Survey, own: string): string | null => {
  const view = coordination.known ? coordination.value : null
  if (view?.kind !== 'zookeeper' || !view.clusterId.known || view.clusterId.value === own) return null
  const has = view.clusterId.value === null ? 'has no cluster.id: its metadata is empty' : `has cluster.id ${view.clusterId.value}`
  return `ZooKeeper ${has}, but this cluster is ${own}`
}

const otherId = (now: Survey, expected: string | null): string | null => {
  const own = expected ?? onDisk(now)[0]?.id ?? (now.clusterId.known ? now.clusterId.value : null)
  if (own === null) return null
  const problem = foreignWords(now, own) ?? diskProblem(now, own)
  if (problem !== null) return problem
  return now.clusterId.known && now.clusterId.value !== own ? `the current cluster.id is ${now.clusterId.value}, but this cluster is ${own}` : null
}

/** Why this is not the quorum to which the brokers' disks belong; null: nothing contradicts. `expected`: the cluster.id when the run began. */
export const identityProblem = (now: Survey, expected: string | null): string | null => otherId(now, expected) ?? forgottenMetadata(now)

export interface Foreign {
  /** The cluster.id on the brokers' disks. */
  readonly own: string
  readonly because: string
}

/**
 * A ZooKeeper ensemble that serves without data of this cluster, for example after a start on new disks. Both its own answer (it has
 * quorum) and every readable broker disk show it. null: it has the data, or too little is known.
 */
export const foreignEnsemble = (now: Survey): Foreign | null => {
  const own = onDisk(now)[0]?.id
  if (own === undefined || !now.coordination.known || !isKnownTrue(now.coordination.value.quorum)) return null
  const because = foreignWords(now, own)
  return because === null || diskProblem(now, own) !== null ? null : { own, because }
}
