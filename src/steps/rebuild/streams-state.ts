// Keeps a rebuild from starting a Kafka Streams application on its old local state. That state is newer than the
// restored changelog topics and offsets, so the application would count records twice. kdr cannot tell which
// application has which group, so all of them wait until the operator confirms that the state is gone.

import { listStatefulGroups } from '../../backup/restore/find-applications.ts'
import { joinTruncated } from '../../collections.ts'
import { perform, type Task } from '../../engine/task.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { seconds } from '../../units.ts'
import { type ApplicationsDecision, mayStartApplications } from '../applications/applications.ts'
import { type RestoreContext, readChosenMetadata } from '../restore/context.ts'
import { stopUntilResumed } from '../restore/opening.ts'

const CONFIRM_ID = 'confirm-streams-state'
const REQUIRE_ID = 'require-streams-state'
const WHY = 'Local state that is newer than the backup counts records twice.'

/** Builds the task that asks for the confirmation, and the task that stops the run without it. */
export const confirmEmptyStreamsState = (restore: RestoreContext, found: ApplicationsDecision): readonly Task[] => {
  const listWaitingGroups = async (world: ReadWorld): Promise<readonly string[]> => {
    const groups = listStatefulGroups(await readChosenMetadata(restore, world))
    return groups.length > 0 && mayStartApplications(await world.survey(['applications']), found) ? groups : []
  }
  const confirm = perform<{ readonly groups: readonly string[] }>({
    id: CONFIRM_ID,
    title: 'Confirm that Kafka Streams has no local state',
    why: WHY,
    effect: 'change',
    guards: [],
    budget: { expected: seconds(1) },
    needsConfirmation: () => restore.options.streamsStateEmpty !== true,
    confirmationRequestedBy: REQUIRE_ID,
    resolve: async (world) => {
      const groups = await listWaitingGroups(world)
      return groups.length === 0 ? { nothing: 'kdr starts no application with such state' } : { target: { groups } }
    },
    preview: ({ groups }) => ({
      sentence: `let Kafka Streams start: ${joinTruncated(groups, 10)}`,
      changes: ['you confirm that the state directory (state.dir) of every instance is empty'],
    }),
    act: async () => 'the state directories are empty',
    summary: (result) => result,
  })
  const requireConfirmed = stopUntilResumed(
    { id: REQUIRE_ID, title: 'Check that the applications may start', why: WHY },
    async (world) => {
      const groups = world.hasSettled(CONFIRM_ID) ? [] : await listWaitingGroups(world)
      if (groups.length === 0) return null
      return {
        reason: `the applications stay stopped, as Kafka Streams may have old state: ${joinTruncated(groups, 10)}`,
        action: 'Empty the state directory (state.dir) of every instance. By resuming, you confirm that it is empty',
      }
    },
  )
  return [confirm, requireConfirmed]
}
