// Ends the reassignments that an unclean election has left open. Kafka checks whether a reassignment is complete before
// such an election, and afterwards only when the ISR changes. If the new leader is the only replica left, that never
// happens. The same request again makes Kafka check once more.

import { inChunks, joinTruncatedBy } from '../../collections.ts'
import { act, doneWith, type Task } from '../../engine/task.ts'
import { KdrError } from '../../errors.ts'
import { type GoneBrokers, listStillGone, stillGoneGuard } from '../../judgement/brokers/gone-brokers.ts'
import { hasQuorumGuard } from '../../judgement/guards/start-stop.ts'
import { listRunningMovesAway, type ReplicaMove } from '../../judgement/plans/reassignment.ts'
import { explainUnread, hasFacts, type SurveyWith } from '../../model/facts.ts'
import { formatPartition } from '../../model/partitions.ts'
import type { WriteWorld } from '../../ports/world.ts'
import { projectEndedMoves } from '../../survey/projection.ts'
import { plural, seconds } from '../../units.ts'
import { formatReassignCommand } from '../tool-commands.ts'
import {
  describeRefusedMoves,
  MAX_PARTITIONS_PER_REQUEST,
  type ReplicaMovePlan,
  RUNNING_MOVE_ASPECTS,
  toPlannedAssignment,
} from './reassign.ts'

/** Lists the reassignments away from gone brokers that are open, although all their new replicas are in sync. */
const listCaughtUpMoves = (now: SurveyWith<'partitions' | 'reassigning'>, { gone }: GoneBrokers) =>
  listRunningMovesAway(now, listStillGone(now, gone)).filter((move) =>
    move.after.every((id) => now.partitions.value.find(move)?.isr.includes(id)),
  )

/** Ends those of these reassignments whose new replicas are in sync. */
export const requestMovesAgain = async (world: WriteWorld, moves: readonly ReplicaMove[], signal: AbortSignal) => {
  for (const batch of inChunks(moves, MAX_PARTITIONS_PER_REQUEST)) {
    const refused = await world.change.kafka.reassign(batch.map(toPlannedAssignment), signal)
    if (refused.size > 0) throw new KdrError(describeRefusedMoves(refused), { code: 'reassignment-refused' })
  }
}

/** Builds the task that ends the reassignments which an unclean election has left open. */
export const endCaughtUpMoves = (getDeclared: () => GoneBrokers): Task =>
  act<Pick<ReplicaMovePlan, 'moves'>>({
    id: 'end-moves',
    title: 'End the reassignments whose new replicas are in sync',
    brief: true,
    why: 'After an unclean election, Kafka leaves such a reassignment open until it is requested again.',
    effect: 'change',
    aspects: RUNNING_MOVE_ASPECTS,
    recheckOnResume: true,
    budget: { expected: seconds(3) },
    guards: [hasQuorumGuard(), stillGoneGuard(getDeclared, ({ moves }) => moves.flatMap(({ before }) => before))],
    resolve: async (world) => {
      if (getDeclared().gone.length === 0) return { nothing: 'no broker is given up' }
      const now = await world.survey(RUNNING_MOVE_ASPECTS)
      if (!hasFacts(now, 'partitions', 'reassigning')) return explainUnread(now, 'partitions', 'reassigning')
      const moves = listCaughtUpMoves(now, getDeclared())
      return moves.length === 0 ? { nothing: 'no finished reassignment is still open' } : { target: { moves } }
    },
    preview: ({ moves }, commands) => ({
      sentence: `end the reassignment of ${joinTruncatedBy(moves, formatPartition, 3)}`,
      outcome: 'no data is copied or moved',
      commands: [formatReassignCommand(commands, moves.map(toPlannedAssignment))],
    }),
    act: (world, { moves }, signal) => requestMovesAgain(world, moves, signal),
    expect: (now, { moves }) => projectEndedMoves(now, moves),
    // Other reassignments count too, so that a resume finds those that an operator's election has left open since.
    done: doneWith(['partitions', 'reassigning'], (now, { moves }) => {
      const left = listCaughtUpMoves(now, getDeclared())
      return left.length > 0
        ? { state: 'not-started', detail: `the reassignment of ${joinTruncatedBy(left, formatPartition, 3)} is open` }
        : { state: 'done', detail: `${plural(moves.length, 'reassignment has', 'reassignments have')} ended` }
    }),
  })
