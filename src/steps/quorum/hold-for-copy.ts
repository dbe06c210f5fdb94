// Stops the brokers and holds them, so that kdr can copy replicas between their disks (see
// partitions/copy-replicas.ts). After a power cut, the platform may keep restarting the brokers, or they may be running
// and waiting for their quorum. kdr stops them only while no broker serves clients.

import { unique } from '../../collections.ts'
import { act, forEach, type Guard, nothingUnless, type RunbookPart, type Task } from '../../engine/task.ts'
import { hasQuorum } from '../../judgement/brokers/status.ts'
import { buildRefusal, joinTruncated, listNames } from '../../judgement/findings.ts'
import { defineGuard } from '../../judgement/guards/define.ts'
import { claimRetentionGuard, noToolManagesStatefulSetGuard } from '../../judgement/guards/platform.ts'
import { compareOfflinePartitions } from '../../judgement/loss/compare-replicas.ts'
import {
  isEveryBrokerSilent,
  planCopiesBeforeQuorum,
  planCopiesForOrder,
  staysStopped,
} from '../../judgement/plans/replica-copies.ts'
import { planStartOrder } from '../../judgement/plans/start-order.ts'
import { listBrokersOnNodes } from '../../judgement/survey-views.ts'
import { findUnreadForComparison } from '../../judgement/unread-facts.ts'
import { kdr } from '../../model/advice.ts'
import { explainUnread, hasFacts, listAllBrokerIds, listNodesWithRole, type SurveyWith } from '../../model/facts.ts'
import { MIN_ISR_GUARD } from '../../model/guards.ts'
import { isKnownFalse } from '../../model/known.ts'
import { hasUninspectedDisks } from '../../model/node.ts'
import { findNodeByName, type Survey } from '../../model/survey.ts'
import { projectBrokerDown, projectNode } from '../../survey/projection.ts'
import { minutes, seconds } from '../../units.ts'
import { pauseOperatorToHold } from '../brokers/operator.ts'
import { canHoldDown, listNodesToStop, warnOfPodRemoval, withNodeStopped } from '../nodes.ts'
import { buildDiskInspection } from '../replicas/disk-inspection.ts'
import type { ReplicaDisks } from '../replicas/replica-disks.ts'
import { checkNodesHeld, findScaledSets, formatHoldCommands, stopNodes } from './rebuild-quorum.ts'
import { projectScaledDown } from './scale-down.ts'

interface BrokerHoldTarget {
  readonly members: readonly string[]
  /** The StatefulSets that would restart these nodes. */
  readonly sets: readonly string[]
}

/**
 * Whether stopping every broker does no harm. No broker may be answering. In addition, either the quorum must already
 * be lost, or it must run on nodes that are not brokers.
 */
const isHoldHarmless = (now: Survey): boolean =>
  isEveryBrokerSilent(now) &&
  ((now.coordination.known && isKnownFalse(now.coordination.value.quorum)) ||
    (hasQuorum(now) &&
      hasFacts(now, 'partitions', 'members') &&
      listNodesWithRole(now, 'broker').every(({ roles }) => roles.length === 1)))

/**
 * Returns the broker nodes to stop. The list is empty unless a replica must be copied from or to a broker that is
 * running or could be restarted by its platform.
 */
const listNodesToHold = (now: SurveyWith<'members' | 'brokers'>, disks: ReplicaDisks): readonly string[] => {
  const nodes = listNodesWithRole(now, 'broker')
  const names = listNodesToStop(now, listNames(nodes))
  if (
    names.length === 0 ||
    !isHoldHarmless(now) ||
    nodes.some((node) => node.restartPolicy === 'always' && !canHoldDown(node))
  )
    return []

  const ids = listAllBrokerIds(now)
  const compared = compareOfflinePartitions(now, disks.facts(), ids)
  // Plan as if all brokers were stopped (`() => true`). With `too`, the order includes the brokers whose start would
  // otherwise be postponed.
  const order = () => planStartOrder(now, ids, 'too', compared).order.map(({ broker }) => broker)
  const copies = now.partitions.known
    ? planCopiesForOrder(now, compared, order(), () => true)
    : planCopiesBeforeQuorum(now, compared, disks.lateNodes(), () => true)
  const involved = unique(copies.flatMap(({ isRequired, from, to }) => (isRequired ? [from.broker, to.broker] : [])))
  return involved.every((broker) => staysStopped(now, broker)) ? [] : names
}

const noBrokerServesGuard: Guard<BrokerHoldTarget> = defineGuard({
  name: MIN_ISR_GUARD,
  needs: ['members', 'brokers'],
  check: (now, { members }) =>
    isHoldHarmless(now)
      ? null
      : buildRefusal(MIN_ISR_GUARD, 'a broker may serve clients by now', members, kdr('diagnose')),
})

/** Returns the survey that a dry run expects after this node has been stopped or scaled down. */
const projectHeld = (now: Survey, name: string): Survey => {
  const node = findNodeByName(now, name)
  return node?.restartPolicy === 'always'
    ? projectNode(now, name, { ...projectScaledDown(node), volumes: node.volumes })
    : withNodeStopped(now, name)
}

const holdBrokers = (disks: ReplicaDisks): Task =>
  act<BrokerHoldTarget>({
    id: 'hold-brokers',
    title: 'Stop the brokers, so that their platform does not start them',
    brief: true,
    why: 'A broker that joins now would lead without records of other disks. kdr copies only between stopped brokers.',
    effect: 'stop',
    aspects: ['members'],
    budget: { expected: seconds(20), deadline: minutes(10) },
    guards: [noToolManagesStatefulSetGuard(), claimRetentionGuard(), noBrokerServesGuard],
    resolve: async (world) => {
      const now = await world.survey()
      if (!hasFacts(now, 'members', 'brokers')) return explainUnread(now, 'members', 'brokers')
      await disks.refresh(world, now, [])
      const members = listNodesToHold(now, disks)
      return members.length === 0
        ? nothingUnless(findUnreadForComparison(now, disks.facts()), 'no broker has to stop for a copy')
        : { target: { members, sets: listNames(findScaledSets(now, members)) } }
    },
    preview: (target, commands) => ({
      sentence: `stop ${joinTruncated(target.members)}, before a broker leads without records of another disk`,
      changes: ['no broker serves clients now. They stay stopped until kdr starts them'],
      commands: formatHoldCommands(target, commands),
    }),
    warnings: (now, { members }) => warnOfPodRemoval(now, members),
    act: stopNodes,
    expect: (now, { members }) =>
      members.reduce(projectHeld, listBrokersOnNodes(now, members).reduce(projectBrokerDown, now)),
    done: checkNodesHeld,
  })

const listUninspectedBrokers = (now: SurveyWith<'members'>) =>
  listNodesWithRole(now, 'broker').filter(hasUninspectedDisks)

const inspectStoppedBrokers = (): Task =>
  buildDiskInspection({
    id: 'look-at-broker-claims',
    title: 'Look at the disks of the stopped brokers',
    why: 'No running pod shows these disks.',
    select: listUninspectedBrokers,
  })

/**
 * Returns the task that reads the brokers' volume claims when no broker answers. In that state, only the disks show
 * which brokers exist, and whether one of them lacks records.
 */
export const inspectSilentBrokers = (applies: () => boolean): RunbookPart =>
  forEach({
    id: 'silent-brokers',
    title: 'if no broker serves, and no pod shows their disks: look at them',
    isRare: true,
    sample: () => [inspectStoppedBrokers()],
    readsSurvey: 'last',
    needs: ['members'],
    items: (now) =>
      applies() && (!hasFacts(now, 'members') || (isEveryBrokerSilent(now) && listUninspectedBrokers(now).length > 0))
        ? [{ key: 'brokers', title: 'the brokers', parts: [inspectStoppedBrokers()] }]
        : [],
  })

/** Returns the tasks that stop the brokers and read their disks. They run only if some replica lacks records. */
export const holdBrokersForCopy = (disks: ReplicaDisks, applies = () => true): RunbookPart => {
  const parts = [
    pauseOperatorToHold((now) => listNodesToHold(now, disks), disks),
    holdBrokers(disks),
    inspectStoppedBrokers(),
  ]
  return forEach({
    id: 'hold-for-copy',
    title: 'if replicas must be copied: keep the brokers from starting',
    isRare: true,
    sample: () => parts,
    items: () => (applies() && disks.isUneven() ? [{ key: 'hold', title: 'the brokers', parts }] : []),
  })
}
