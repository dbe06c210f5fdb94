// The tasks that take the replicas off the brokers of `--gone`. Each one checks that these brokers are still gone, also
// after its question and in a resume. reassign.ts, throttle.ts and start-empty.ts have the changes themselves.

import { compact } from '../../collections.ts'
import { choose, type Decision, type RunbookPart, type Task, type TaskResolution } from '../../engine/task.ts'
import {
  describeReturnedBrokers,
  listReturnedBrokers,
  listStillGone,
  stillGoneGuard,
} from '../../judgement/brokers/gone-brokers.ts'
import type { ReplicaMove } from '../../judgement/plans/reassignment.ts'
import { nameBrokers } from '../../model/broker-names.ts'
import type { Survey } from '../../model/survey.ts'
import type { ReadWorld } from '../../ports/world.ts'
import type { BrokerOutage } from '../outage/dead-brokers.ts'
import { endCaughtUpMoves } from './end-moves.ts'
import {
  cancelStuckMoves,
  moveReplicas,
  type ReplicaMovePlan,
  resolveReplicaMoves,
  surveyStillGone,
  waitForRunningMoves,
} from './reassign.ts'
import { type EmptyStartSources, startLostPartitionsEmpty } from './start-empty.ts'
import { liftCancelledThrottle, setReplicationThrottle } from './throttle.ts'

const listEmptiedBrokers = (moves: readonly ReplicaMove[]): readonly number[] =>
  moves.flatMap(({ before, after }) => before.filter((id) => !after.includes(id)))

/**
 * Resolves to the plan, if the brokers that it empties are still gone. Otherwise it plans the moves again for those
 * that are. The throttles stay as planned, because the run removes exactly those.
 */
const reviseMoves = async (
  world: ReadWorld,
  outage: BrokerOutage,
  plan: ReplicaMovePlan,
): Promise<TaskResolution<ReplicaMovePlan>> => {
  const emptied = new Set(listEmptiedBrokers(plan.moves))
  const planned = outage.gone.filter((id) => emptied.has(id))
  if (planned.length === 0) return { target: plan }
  const stillGone = await surveyStillGone(world, { ...outage, gone: planned })
  if (!('target' in stillGone)) return stillGone
  const returned = planned.filter((id) => !stillGone.target.includes(id))
  if (returned.length === 0) return { target: plan }

  const revised = await resolveReplicaMoves(world, { ...outage, gone: stillGone.target })
  if (!('target' in revised)) return revised
  const { moves } = revised.target
  return moves.length === 0 ? { nothing: describeReturnedBrokers(returned) } : { target: { ...plan, moves } }
}

/** Builds the tasks that throttle and move, which follow a revised plan if a broker has returned since it was made. */
const throttleAndMove = (
  outage: Decision<BrokerOutage>,
  plan: Decision<ReplicaMovePlan>,
  gone: readonly number[],
): readonly Task[] => {
  const revise = (world: ReadWorld) => reviseMoves(world, outage.value(), plan.value())
  const throttle = setReplicationThrottle(plan)
  const guard = stillGoneGuard<ReplicaMovePlan>(outage.value, ({ moves }) => listEmptiedBrokers(moves))
  return [
    {
      ...throttle,
      resolve: async (world) => {
        const revised = await revise(world)
        return 'target' in revised ? throttle.resolve(world) : revised
      },
    },
    moveReplicas(plan, { revise, guards: [guard], gone }),
  ]
}

const describeGoneBrokers = (now: Survey, gone: readonly number[]): string => {
  const [stillGone, returned] = [listStillGone(now, gone), listReturnedBrokers(now, gone)]
  return compact([
    stillGone.length > 0 && `${nameBrokers(stillGone)} will not come back`,
    returned.length > 0 && describeReturnedBrokers(returned),
  ]).join('; ')
}

/** Builds the choice that moves replicas off the brokers that `--gone` names. Without that flag it does nothing. */
export const moveReplicasOfGoneBrokers = (
  gone: readonly number[],
  { outage, moves }: { readonly outage: Decision<BrokerOutage>; readonly moves: Decision<ReplicaMovePlan> },
  sources: EmptyStartSources,
): RunbookPart =>
  choose({
    id: 'replace',
    title: 'Replicas of lost brokers',
    readsSurvey: gone.length > 0 || 'last',
    pick: (now) =>
      gone.length === 0
        ? { branch: 'whole', because: 'none, because --gone names no broker', routine: true }
        : { branch: 'moved', because: describeGoneBrokers(now, gone) },
    branches: [
      { id: 'whole', when: 'every broker will come back', parts: [] },
      {
        id: 'moved',
        when: 'a broker will not come back (--gone)',
        parts: [
          cancelStuckMoves(outage),
          liftCancelledThrottle(gone),
          moves.step,
          ...throttleAndMove(outage, moves, gone),
          // This comes after the moves, so that an operator who declines the loss still gets the other replicas back.
          startLostPartitionsEmpty(outage.value, sources),
          endCaughtUpMoves(outage.value),
          waitForRunningMoves(gone),
        ],
      },
    ],
  })
