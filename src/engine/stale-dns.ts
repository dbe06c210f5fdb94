// Holds back the start of a node while other nodes may still have its next IP address in their DNS caches, under the name
// of another node. They would connect to the wrong node, and stay connected. The platform says how long that may last.

import { compact, joinTruncated } from '../collections.ts'
import { findNodeByName } from '../model/survey.ts'
import { formatDuration, seconds } from '../units.ts'
import type { RunContext } from './context.ts'
import type { WriteTask } from './task.ts'

/**
 * Waits if the last survey shows such a risk for a node that the task starts. Returns whether it has waited. It waits
 * only once, so that a container that keeps crashing cannot postpone the start for ever.
 */
export const waitForStaleDns = async (
  { surveyMemory: { last }, journal, deps }: RunContext,
  step: WriteTask<unknown>,
  target: unknown,
): Promise<boolean> => {
  const names = step.startsTogether?.(target) ?? compact([step.startsNode?.(target)])
  const longest = Math.max(0, ...names.map((name) => (last && findNodeByName(last, name)?.addressTaken) ?? 0))
  if (longest === 0) return false

  const wait = seconds(Math.ceil(longest / 1000))
  journal.note(
    `kdr waits ${formatDuration(wait)} before it starts ${joinTruncated(names)}, ` +
      'until the other nodes have dropped the old IP addresses from their DNS caches',
  )
  await deps.ports.clock.sleep(wait, deps.interrupt.signal)
  return true
}
