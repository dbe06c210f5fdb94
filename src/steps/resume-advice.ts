// Names the command with which the operator goes on after a repair by hand.

import { kdr, type Message } from '../model/advice.ts'
import type { ReadWorld } from '../ports/world.ts'

/** Returns the resume of this run. If it has changed nothing, a new recovery begins from the repaired cluster. */
export const formatContinuation = (world: ReadWorld): Message => {
  const run = world.findRunToResume?.() ?? null
  return run === null ? kdr('recover') : kdr('runs', 'resume', run)
}
