// The first and the last task of `kdr runs abandon`: they check that the run may be given up, and close it.

import type { JournalLine } from '../../engine/journal.ts'
import { isRunFinal, replayJournal } from '../../engine/run-state.ts'
import { inspect, perform, type Task } from '../../engine/task.ts'
import { kdr } from '../../model/advice.ts'
import type { TemporaryChange } from '../../model/left-changes.ts'
import { isAboutAffectedGroups } from '../../model/verdict.ts'
import { seconds } from '../../units.ts'
import type { ApplicationHealthUrls } from '../applications/applications.ts'

export interface AbandonedRun {
  readonly id: string
  readonly folder: string
  readonly changes: readonly TemporaryChange[]
  /** Set if the run has begun to move a pair, and no run has finished a move of that pair since. */
  readonly unfinishedMove?: TemporaryChange['move']
  readonly healthUrls: ApplicationHealthUrls
  /** Its journal, as the command has read it before it took the lock. */
  readonly lines: readonly JournalLine[]
  /** Whether the run may have done more than its journal shows, as with a colleague's copy. */
  readonly mayLackLines: boolean
  readonly readAgain: () => readonly JournalLine[]
  /** Reads the journals of all known runs of these scenarios. */
  readonly readRuns: (scenarios: readonly string[]) => readonly (readonly JournalLine[])[]
}

export const CLOSE_RUN_ID = 'abandon-close-run'

const BUDGET = { expected: seconds(1) }

const countIntents = (lines: readonly JournalLine[]): number =>
  lines.filter(({ type }) => type === 'step.intent').length

export const checkRunUnfinished = ({ id, lines, readAgain }: AbandonedRun): Task =>
  inspect<{ readonly run: string }>({
    id: 'abandon-check-run',
    title: 'Check that the run is unfinished',
    why: 'Someone may have resumed the run since kdr read its journal.',
    budget: BUDGET,
    brief: true,
    resolve: async () => {
      const current = readAgain()
      const finished = replayJournal(current)?.finished
      if (finished && isRunFinal(finished)) return { blocked: `run ${id} has finished`, hint: kdr('runs', 'show', id) }
      if (countIntents(current) > countIntents(lines))
        return { blocked: `run ${id} has made another change meanwhile`, hint: kdr('runs', 'show', id) }
      return { target: { run: id } }
    },
    summary: ({ run }) => `After the first change below, run ${run} can no longer be resumed`,
  })

const MOVE_WARNING =
  'the move stays half-done: kdr does not reverse it, and a cluster that refuses writes goes on refusing them'

/** The intent of this task closes the run, unless an earlier change has: see engine/abandonment.ts. */
export const closeRun = ({ id, lines, changes }: AbandonedRun): Task =>
  perform<{ readonly run: string }, null>({
    id: CLOSE_RUN_ID,
    title: 'Close the run',
    why: 'While a run is open, kdr advises resuming it, and keeps its backup from being pruned.',
    effect: 'change',
    guards: [],
    budget: BUDGET,
    brief: true,
    resolve: async () => ({ target: { run: id } }),
    preview: ({ run }) => ({
      sentence: `close run ${run}`,
      changes: [
        'it can no longer be resumed. Its repairs and its journal stay',
        ...(changes.some(({ move }) => move) ? [MOVE_WARNING] : []),
      ],
    }),
    act: async () => null,
    // The consumer groups that a loss has hit still need this work.
    followUps: () =>
      (lines.findLast((line) => line.type === 'run.finished')?.verdict.followUps ?? []).filter(isAboutAffectedGroups),
    summary: () => 'the run is closed',
  })
