// Guards a change after which Kubernetes starts waiting pods by itself, in an order that kdr cannot choose. Each of them
// must be safe to start first. A disk that kdr has not read may be empty.

import { compact } from '../../collections.ts'
import type { Guard, GuardRefusal } from '../../engine/task.ts'
import { advise, kdr, type Message } from '../../model/advice.ts'
import { BLANK_DISK_GUARD } from '../../model/guards.ts'
import { type ClusterNode, isVoter } from '../../model/node.ts'
import { adviseStoppingPods } from '../../model/stop-pods.ts'
import { findNodeByName, type Survey } from '../../model/survey.ts'
import { hasQuorum } from '../brokers/status.ts'
import { buildRefusal } from '../findings.ts'
import type { ReplicaFacts } from '../loss/compare-replicas.ts'
import { listBrokersOnNodes } from '../survey-views.ts'
import { defineGuard } from './define.ts'
import { getDiskFitness, noEmptyDiskLeaderGuard } from './partitions.ts'
import { recordLossOnNodesGuard } from './replicas.ts'

interface WaitingPods {
  readonly waiting: readonly string[]
}

const adviseOrderedStart = (now: Survey, { waiting }: WaitingPods): Message => {
  const pods = compact(waiting.map((name) => findNodeByName(now, name)))
  return advise`do not create the objects while these pods wait. First ${adviseStoppingPods('them', now.target, pods)},
    create the objects, then run ${kdr('recover')}: it starts the nodes in a safe order`
}

/** Refuses if the node's disk is empty or unread, and the node could lead a partition or make up a lost quorum. */
export const checkWaitingDisk = (now: Survey, node: ClusterNode): readonly GuardRefusal[] => {
  const isBroker = node.roles.includes('broker')
  const disk = getDiskFitness(node)
  if (disk.fit || !(isBroker || isVoter(node)) || (!isBroker && hasQuorum(now))) return []
  const [broker] = listBrokersOnNodes(now, [node.name])
  if (hasQuorum(now) && broker !== undefined) return noEmptyDiskLeaderGuard().check(now, { broker })
  const start = disk.stateKnown ? 'would start on an empty disk' : `may start on an empty disk (${disk.because})`
  const because = `${node.name} ${start}, and could take the place of the nodes that have the data`
  return [buildRefusal(BLANK_DISK_GUARD, because, [node.name])]
}

/** The usual advice is to start another broker first, which nobody can do while all pods wait for the same object. */
const withOrderedStartAdvice = <T extends WaitingPods>(guard: Guard<T>): Guard<T> => ({
  ...guard,
  check: (now, target) =>
    guard.check(now, target).map((refusal) => ({ ...refusal, instead: adviseOrderedStart(now, target) })),
})

const waitingDisksGuard = <T extends WaitingPods>(): Guard<T> =>
  defineGuard({
    name: BLANK_DISK_GUARD,
    needs: ['members'],
    check: (now, { waiting }) =>
      now.members.value.filter(({ name }) => waiting.includes(name)).map((node) => checkWaitingDisk(now, node)),
  })

export const unorderedStartGuards = <T extends WaitingPods>(facts: () => ReplicaFacts): readonly Guard<T>[] =>
  [
    waitingDisksGuard<T>(),
    // Without a quorum, nothing shows which replicas were in sync.
    recordLossOnNodesGuard<T>(facts, (now, { waiting }) => (hasQuorum(now) ? waiting : [])),
  ].map(withOrderedStartAdvice)
