// Waits until kdr can read the offsets of the partitions that a restore has created. A busy cluster may need minutes to
// start hundreds of new partitions, and moves their leaders meanwhile.

import type { PartitionRestorePlan } from '../../backup/restore/plan.ts'
import type { Survey } from '../../model/survey.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { minutes } from '../../units.ts'
import { surveyUntil } from '../polling.ts'
import { describeUnreadableOffsets, findTargetExtent } from './context.ts'

/** How long kdr waits for one more partition to become readable. */
const READABLE_STALL_TIMEOUT_MS = minutes(1)

type Plans = readonly PartitionRestorePlan[]

/**
 * Takes surveys until the offsets of all listed partitions are known, or no further one has appeared for a minute.
 * Returns the last survey, and a sentence about the offsets that it lacks (null if it lacks none).
 */
export const waitForOffsets = async (
  world: Pick<ReadWorld, 'clock' | 'survey' | 'reportProgress'>,
  listPlans: (now: Survey) => Plans | Promise<Plans>,
  signal: AbortSignal,
): Promise<{ readonly now: Survey; readonly unreadable: string | null }> => {
  const { clock } = world
  let missing: Plans = []
  let fewestMissing = { count: Number.POSITIVE_INFINITY, at: clock.monotonic() }

  const isOver = async (now: Survey): Promise<boolean> => {
    missing = (await listPlans(now)).filter((plan) => findTargetExtent(now, plan) === null)
    if (missing.length < fewestMissing.count) fewestMissing = { count: missing.length, at: clock.monotonic() }
    return missing.length === 0 || clock.monotonic() - fewestMissing.at >= READABLE_STALL_TIMEOUT_MS
  }

  const onWait = (now: Survey) =>
    world.reportProgress({ detail: `looking again: ${describeUnreadableOffsets(now, missing)}` })

  const now = await surveyUntil(world, isOver, { aspects: ['contents'], signal, onWait })
  return { now, unreadable: describeUnreadableOffsets(now, missing) }
}
