// Repeats the reads that earlier tasks could not make, such as that of a disk. A new survey does not include them, so
// without this a retry would only meet the old failure again.

import { raceAbort } from '../ports/async.ts'
import type { RunContext } from './context.ts'
import { isWriteTask, type Task } from './task.ts'

/** Returns whether kdr now knows more. `attempt` takes a task through its stages, so that a probe gets its intent. */
export const repeatFailedReads = async (
  { passedReaders, journal, world, deps }: RunContext,
  attempt: (step: Task, key: string) => Promise<void>,
): Promise<boolean> => {
  // Probes come first, because they mount the disks that the other tasks read.
  const readers = [...passedReaders].sort(([, a], [, b]) => Number(isWriteTask(b.step)) - Number(isWriteTask(a.step)))
  let hasLearnt = false
  for (const [reads, { step, key }] of readers) {
    const before = reads.count()
    if (before === 0) continue
    journal.note(`${step.title}: trying the failed reads again`)
    await raceAbort(reads.retry(world), deps.interrupt.signal)
    if (isWriteTask(step)) await attempt(step, key)
    hasLearnt ||= reads.count() < before
  }
  return hasLearnt
}
