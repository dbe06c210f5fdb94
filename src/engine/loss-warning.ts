// Adds to a question about lost records what that loss means for clients. The warning is no part of the approval: the
// offsets of running consumers change all the time, and kdr would otherwise ask again for each change.
import type { Message } from '../model/advice.ts'
import type { Survey } from '../model/survey.ts'
import type { FollowUp } from '../model/verdict.ts'
import type { ReadWorld } from '../ports/world.ts'
import type { AskedGate } from './events.ts'
import type { GuardRefusal, Runbook, WriteTask } from './task.ts'

interface LossQuestion {
  readonly step: WriteTask<unknown>
  readonly target: unknown
  readonly forced: readonly GuardRefusal[]
  readonly gate: AskedGate
}

/**
 * Adds a warning about the affected consumer groups to the question (`gate`) about a loss. Returns the question
 * unchanged if no log loses its last records, or if no client is affected.
 */
export const addLossWarning = async (
  { warnOfLoss }: Pick<Runbook<never>, 'warnOfLoss'>,
  world: ReadWorld,
  now: Survey | null,
  { step, target, forced, gate }: LossQuestion,
): Promise<{ readonly gate: AskedGate; readonly followUps: readonly FollowUp<Message>[] }> => {
  if (gate.effect !== 'lose-data' || warnOfLoss === undefined) return { gate, followUps: [] }

  const forcedPartitions = forced.flatMap(({ force }) => (force?.as === 'lose-data' ? force.partitions : []))
  // `logEnds` has the logs that lose their last records. For a guard that --force overrides, their new end is unknown.
  const logEnds = {
    ...step.losses?.(target)?.logEnds,
    ...Object.fromEntries(forcedPartitions.map((name) => [name, null])),
  }
  const warning = Object.keys(logEnds).length === 0 ? null : await warnOfLoss(world, now, logEnds)
  if (warning === null) return { gate, followUps: [] }
  return { gate: { ...gate, text: [...gate.text, warning.text], groups: warning.groups }, followUps: warning.followUps }
}
