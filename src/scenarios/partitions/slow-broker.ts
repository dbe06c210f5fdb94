// Builds the tasks of `kdr recover partitions --broker`, which move the leaderships of a slow broker away. Nothing is
// restarted, so the broker stays slow, and the usual verification of the whole cluster could not pass.

import { compact } from '../../collections.ts'
import { type Decision, decide, doneWith, type Task, verify } from '../../engine/task.ts'
import {
  adviseOnSlowBroker,
  countFollowedPartitions,
  describeStayingLeaders,
  planSlowLeaderMoves,
} from '../../judgement/diagnosis/slow-brokers.ts'
import { joinTruncated, sortIds } from '../../judgement/findings.ts'
import { kdr } from '../../model/advice.ts'
import { nameBrokers } from '../../model/broker-names.ts'
import { isUnresponsive, LASTING_SLOWNESS_MS } from '../../model/client-view.ts'
import { toEvidence } from '../../model/evidence.ts'
import { explainUnread, hasFacts, listAllBrokerIds, listAllPartitions } from '../../model/facts.ts'
import { formatPartition } from '../../model/partitions.ts'
import { sendCanaryRecords } from '../../steps/canary.ts'
import { explainUnlistedBrokers, findCoordinationProblem } from '../../steps/outage/failed-broker.ts'
import { buildLeaderMoveTask } from '../../steps/partitions/repair-replicas.ts'
import { timeBrokers } from '../../steps/polling.ts'
import { isProjected } from '../../survey/projection.ts'
import { formatDuration, type Millis, plural, seconds } from '../../units.ts'
import type { RecoveryOptions } from '../shared/scenario.ts'
import type { PartitionsTasks } from './tasks.ts'

interface SlowBrokerFinding {
  readonly broker: number
  /** Neither the operator nor a leader, by dropping it from an ISR, confirms that the broker is slow. */
  readonly isOnlyTimed: boolean
}

/** With `ifNeeded`, the diagnosis has chosen the broker. It has watched for long enough, so kdr only looks again. */
const checkSlowBroker = (broker: number, ifNeeded: boolean): Decision<SlowBrokerFinding> =>
  decide<SlowBrokerFinding>({
    id: 'find-slow',
    title: 'Check the slow broker',
    brief: true,
    why: 'The other brokers take over its load, so they must be fast.',
    budget: { expected: seconds(10) },
    resolve: async (world) => {
      const now = await world.survey()
      const problem = findCoordinationProblem(now)
      if (problem !== null) return problem
      if (!hasFacts(now, 'brokers', 'partitions')) return explainUnread(now, 'brokers', 'partitions')
      if (!listAllBrokerIds(now).includes(broker)) return explainUnlistedBrokers(now, [broker], listAllBrokerIds(now))
      if (!ifNeeded || isProjected(now)) return { target: { broker, isOnlyTimed: false } }

      const slow = await timeBrokers(world, now, [broker], world.clock.now() - LASTING_SLOWNESS_MS)
      if (!slow.some((each) => each.broker === broker))
        return { blocked: `broker ${broker} is not slow any more: there is nothing to recover`, nothingToRecover: true }
      const others = sortIds(
        slow.filter((each) => each.broker !== broker && isUnresponsive(each)).map((each) => each.broker),
      )
      if (others.length > 0)
        return {
          blocked: `${nameBrokers(others, 'is', 'are')} slow too, and kdr relieves one broker at most`,
          hint: kdr('diagnose'),
        }
      const hasDroppedOut = listAllPartitions(now).some(
        ({ replicas, isr }) => replicas.includes(broker) && !isr.includes(broker),
      )
      return { target: { broker, isOnlyTimed: !hasDroppedOut } }
    },
    summary: () => (ifNeeded ? `broker ${broker} is still slow` : `you have named broker ${broker} as slow`),
  })

const moveLeadersOffSlowBroker = (slow: Decision<SlowBrokerFinding>): Task =>
  buildLeaderMoveTask({
    id: 'leave-slow-broker',
    title: 'Move the leaderships off the slow broker',
    why: 'Clients wait for a slow leader. As the last replica, it does not get its leaderships back from Kafka.',
    planMoves: async (world) => {
      const now = await world.survey()
      if (!hasFacts(now, 'brokers', 'partitions')) return explainUnread(now, 'brokers', 'partitions')
      const { broker } = slow.value()
      const { moves, staying, unread } = planSlowLeaderMoves(now, broker)
      if (unread !== null) return { unknown: unread }
      if (moves.length > 0) return { target: moves }
      return staying.length === 0 || world.hasSettled('leave-slow-broker')
        ? { nothing: `broker ${broker} has no leadership to move` }
        : { blocked: describeStayingLeaders(staying), hint: adviseOnSlowBroker(now, broker) }
    },
    requires: () => (slow.value().isOnlyTimed ? { broker: slow.value().broker } : {}),
    listNotes: (moves) =>
      compact([
        `slow broker ${slow.value().broker} stays the last replica of ${plural(moves.length, 'partition')} until you undo that`,
        slow.value().isOnlyTimed &&
          "only kdr's own timing shows that it is slow, so kdr's link to it may be at fault. Check that clients suffer",
      ]),
  })

/** Builds the step that says whether writes are fast again. The canary has given the broker time to leave its ISRs. */
const verifyWriteTimes = (broker: number, limit: Millis): Task =>
  verify<null>({
    id: 'verify-write-times',
    title: 'Check that writes are fast again',
    brief: true,
    why: 'A write with acks=all waits for every replica in the ISR, and so also for a slow follower.',
    proves: 'recovery',
    aspects: ['members', 'brokers', 'partitions'],
    budget: { expected: seconds(3) },
    resolve: async () => ({ target: null }),
    preview: () => `check that broker ${broker} has given up its leaderships, and how long writes take`,
    examined: ({ canary }) => (canary.known ? toEvidence(canary.value.received, 'record') : null),
    done: doneWith(['brokers', 'partitions'], (now) => {
      const { moves, staying } = planSlowLeaderMoves(now, broker)
      if (!now.canary.known) return { state: 'unknown', detail: now.canary.why }
      const kept = [...staying, ...moves.map(formatPartition)]
      const isSlow = now.canary.value.p99 >= limit
      const waiting = countFollowedPartitions(now, broker)
      const detail = compact([
        `test writes take ${formatDuration(now.canary.value.p99)}`,
        isSlow && waiting > 0 && `broker ${broker} is still in the ISR of ${plural(waiting, 'partition')}`,
        kept.length > 0 && `broker ${broker} keeps ${joinTruncated(kept, 3)}`,
      ]).join('; ')
      // Writes to the partitions that the broker keeps are slow, although no test write goes there.
      if (!isSlow && kept.length === 0) return { state: 'done', detail }
      return { state: 'done', detail, warning: { toDo: `repair broker ${broker}`, kind: 'repair-slow-broker' } }
    }),
  })

export const wireSlowBroker = (broker: number, { ifNeeded = false, thresholds }: RecoveryOptions): PartitionsTasks => {
  const slow = checkSlowBroker(broker, ifNeeded)
  return {
    findStuckPartitions: slow.step,
    repairReplicas: moveLeadersOffSlowBroker(slow),
    sendCanary: sendCanaryRecords({ through: () => [], thresholds, follower: broker }),
    verify: verifyWriteTimes(broker, thresholds.roundTripP99),
  }
}
