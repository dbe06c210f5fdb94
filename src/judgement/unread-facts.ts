// Names the facts about single nodes, brokers and disks that a task needs and kdr could not read.

import { explainUnread, hasFacts, listAllBrokerIds, type UnreadFact } from '../model/facts.ts'
import type { Known } from '../model/known.ts'
import type { ClusterNode } from '../model/node.ts'
import { findBrokerNode, type Survey } from '../model/survey.ts'
import { isBrokerWithoutNode } from './brokers/status.ts'
import type { ReplicaFacts } from './loss/compare-replicas.ts'
import { isWaitingFor } from './survey-views.ts'

/** Names the first of these facts about `subject` that is unread, or returns null. */
export const findUnread = (subject: string, facts: readonly (Known<unknown> | undefined)[]): UnreadFact | null => {
  const unread = facts.find((fact) => fact?.known === false)
  return unread === undefined ? null : { unknown: `kdr could not read ${subject}: ${unread.why}` }
}

/** Names the first of these brokers whose node is unread, or lacks one of the facts that `select` returns. */
export const findUnreadBrokerNode = (
  now: Survey,
  brokers: readonly number[],
  select: (node: ClusterNode) => readonly (Known<unknown> | undefined)[],
): UnreadFact | null => {
  if (!hasFacts(now, 'members', 'brokers')) return explainUnread(now, 'members', 'brokers')
  for (const id of brokers.filter((each) => !isBrokerWithoutNode(now, each))) {
    const node = findBrokerNode(now, id)
    const unread =
      node === undefined
        ? { unknown: `kdr cannot see which node runs broker ${id}` }
        : findUnread(`all of ${node.name}`, select(node))
    if (unread !== null) return unread
  }
  return null
}

export const findUnreadDiskSpace = (now: Survey, broker: number): UnreadFact | null =>
  findUnreadBrokerNode(now, [broker], ({ volumes }) =>
    volumes.flatMap(({ usableBytes, totalBytes }) => [usableBytes, totalBytes]),
  )

export const findUnreadLog = (now: Survey, brokers: readonly number[]): UnreadFact | null =>
  findUnreadBrokerNode(now, brokers, ({ signals }) => [signals])

export const findUnreadQuorum = ({ coordination }: Survey): UnreadFact | null =>
  findUnread('the quorum', [coordination.known ? coordination.value.quorum : coordination])

/** Names a fact without which the comparison of the replicas on the brokers' disks may miss a needed copy or election. */
export const findUnreadForComparison = (now: Survey, { disks }: ReplicaFacts): UnreadFact | null => {
  if (!hasFacts(now, 'brokers')) return explainUnread(now, 'brokers')
  // The name of a pod that was scaled away has no address.
  const withPod = now.brokers.value.filter(({ id }) => !isWaitingFor(findBrokerNode(now, id), 'ScaledDown'))
  return (
    findUnread('every disk', [...disks.values()]) ??
    findUnreadQuorum(now) ??
    findUnread(
      'every broker',
      withPod.map(({ reachable }) => reachable),
    ) ??
    findUnreadBrokerNode(now, listAllBrokerIds(now), ({ id, uid, state, restarts, workload, owner, volumes }) => [
      id,
      uid,
      state,
      restarts,
      workload,
      owner,
      ...volumes.map((volume) => volume.state),
    ])
  )
}
