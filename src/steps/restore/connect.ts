// Makes sure that the restored offsets topic of Kafka Connect has the source positions of the backup, and no later
// ones. A worker that survived the loss of the cluster remembers positions beyond records that are now lost. If it
// stored those in the restored topic, its source connectors would never send the lost records again. So kdr keeps that
// topic closed to clients until the operator confirms that the workers are stopped.

import { joinTruncated, unique } from '../../collections.ts'
import { perform, type Task } from '../../engine/task.ts'
import { KdrError } from '../../errors.ts'
import { seconds } from '../../units.ts'
import { findTargetExtent, getPlannedEndOffset } from './context.ts'
import { REQUIRE_TOPICS_OPEN_ID } from './opening.ts'
import { waitForOffsets } from './readable-offsets.ts'
import type { ProgressTracker } from './stages.ts'

/**
 * Builds the task in which the operator confirms that the Connect workers are stopped. The task's result, which the
 * journal keeps, lists the offsets topics that a worker has written to after they were loaded. kdr restores those
 * topics once more, without the new records (see replace-written.ts).
 */
export const confirmConnectStopped = ({ order, result, next, connectStopped }: ProgressTracker): Task =>
  perform<{ readonly topics: readonly string[] }, readonly string[]>({
    id: 'confirm-connect-stopped',
    title: 'Confirm that the Kafka Connect workers are stopped',
    why: 'A worker that outlived the loss would store positions behind the lost records, and its sources would skip them.',
    effect: 'change',
    receipt: connectStopped,
    guards: [],
    budget: { expected: seconds(2) },
    needsConfirmation: () => result.options.connectStopped !== true,
    confirmationRequestedBy: REQUIRE_TOPICS_OPEN_ID,
    resolve: async () => {
      const topics = order.value().connect.closed
      return topics.length === 0 ? { nothing: 'no offsets topic of Connect waits for this' } : { target: { topics } }
    },
    preview: ({ topics }) => ({
      sentence: `open the offsets topic of Kafka Connect: ${joinTruncated(topics, 10)}`,
      changes: [
        'you confirm that every Connect worker that has run since before the loss is stopped',
        'its sources then continue from the positions in the backup, and send again what they still have',
      ],
    }),
    act: async (world, _, signal) => {
      // Skip the topics that kdr is going to replace anyway, because their partitions may differ from the plan.
      // `unconfirmed` has the offsets topics that wait for this confirmation, and `unrestored` the topics to replace.
      const { unconfirmed, unrestored } = next(world)
      const plans = result.plan
        .value()
        .partitions.filter(({ target }) => unconfirmed.includes(target) && !unrestored.has(target))
      const { now, unreadable } = await waitForOffsets(world, () => plans, signal)
      if (unreadable !== null) throw new KdrError(unreadable, { code: 'not-seen', exit: 'unknown' })
      const grown = plans.filter((plan) => (findTargetExtent(now, plan)?.end ?? 0n) > getPlannedEndOffset(plan))
      return unique(grown.map(({ target }) => target))
    },
    summary: (written) =>
      written.length === 0
        ? 'the workers are stopped'
        : `the workers are stopped; ${joinTruncated(written, 10)} got newer positions, which kdr removes`,
  })
