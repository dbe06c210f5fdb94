// Checks whether a running broker still has a stalled replica: one that is out of sync and copies nothing. kdr advises
// a restart for such a broker, and uses this check to see that the restart is still needed.
import { createFollowerStallCheck } from '../../judgement/plans/link-progress.ts'
import { type Known, mapKnown } from '../../model/known.ts'
import { STANDARD_ASPECTS, type Survey } from '../../model/survey.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { seconds } from '../../units.ts'
import { surveyUntil } from '../polling.ts'

/** How long kdr watches. A replica counts as stalled after 30 s, and the rest allows for slow surveys. */
const FOLLOWER_WATCH_MS = seconds(45)

/** Whether a replica of the broker stays out of sync, and copies nothing, while kdr watches it. */
export const hasStalledReplica = async (world: ReadWorld, broker: number): Promise<Known<boolean>> => {
  const checkStall = createFollowerStallCheck(broker)
  let isStalled = false
  const isDecided = (now: Survey): boolean => {
    isStalled = checkStall(now)
    return isStalled || (now.lagging.known && now.lagging.value.every((each) => each.broker !== broker))
  }

  const { lagging } = await surveyUntil(world, isDecided, {
    aspects: [...STANDARD_ASPECTS, 'lagging', 'stalls'],
    every: seconds(3),
    timeout: FOLLOWER_WATCH_MS,
    onWait: () => world.reportProgress({ detail: `watching whether the replicas on broker ${broker} make progress` }),
  })
  return mapKnown(lagging, () => isStalled)
}
