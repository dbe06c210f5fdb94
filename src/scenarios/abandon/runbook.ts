// Lists the numbered steps of `kdr runs abandon`, which gives up an unfinished run. tasks.ts builds their tasks.

import { readRestoreRun } from '../../backup/restore/restore-run.ts'
import { unique } from '../../collections.ts'
import type { AbandonOptions } from '../../engine/abandonment.ts'
import { listLeftAspects } from '../../engine/left-changes/check.ts'
import { arrangeTasks, defineNumberedSteps, toOutline } from '../../engine/outline.ts'
import type { Runbook } from '../../engine/task.ts'
import { advise, kdr, type Message } from '../../model/advice.ts'
import { listLeftItems } from '../../model/left-changes.ts'
import { formatMoveCommand } from '../../model/pair/move-command.ts'
import { ABANDON_RUNBOOK_ID } from '../../model/run-id.ts'
import type { SurveyAspect } from '../../model/survey.ts'
import type { AbandonedRun } from '../../steps/abandon/close-run.ts'
import { readAbandonedRestore } from '../../steps/abandon/restore.ts'
import type { ScenarioSources } from '../shared/scenario.ts'
import { type AbandonTasks, wireAbandon } from './tasks.ts'

const ABANDON = { id: 'abandon', title: 'Give the run up' }

const step = defineNumberedSteps<AbandonTasks>()

const ABANDON_STEPS = [
  step('check-run', 'Check what the run has left', ABANDON, (t) => [t.checkRun, t.findTopics]),
  step('settle-topics', 'Keep or delete the unfinished topics', ABANDON, (t) => [t.settleTopics]),
  step('undo-changes', 'Undo the temporary changes', ABANDON, (t) => [t.undoChanges]),
  step('close-run', 'Close the run', ABANDON, (t) => [t.closeRun]),
]

const listUndoAspects = ({ lines, changes }: AbandonedRun): readonly SurveyAspect[] => {
  if (readRestoreRun(lines) !== null) return ['contents', 'rights', 'declarations', 'restore-signs']
  // The guard before the start of a registry reads its topic.
  return listLeftItems(changes, 'stopped-nodes').length > 0 ? ['registry', 'schemas'] : []
}

const adviseNext = (run: AbandonedRun, { topics }: AbandonOptions): Message => {
  const move = run.unfinishedMove
  if (move !== undefined) return advise`choose a side. To finish the move: ${formatMoveCommand(move.kind, move.pair)}`
  const restore = readAbandonedRestore(run)
  const startsAgain =
    restore?.kind === 'complete-loss' &&
    !restore.isRestored &&
    restore.takenOver.size === 0 &&
    run.changes.length > 0 &&
    topics !== 'keep'
  return startsAgain ? kdr('recover', 'complete-loss') : kdr('diagnose')
}

export const buildAbandonRunbook = (run: AbandonedRun, sources: ScenarioSources): Runbook<AbandonOptions> => ({
  id: ABANDON_RUNBOOK_ID,
  title: 'Abandon a run',
  verdict: 'unknown',
  symptoms: [],
  objectives: { rto: 0, rpoRecords: 0 },
  abandons: { run: run.id, adviseNext: (options) => adviseNext(run, options) },
  joinsIncident: run.lines.some((line) => 'earlierRuns' in line),
  inheritedChanges: () => run.changes,
  aspects: unique([...listLeftAspects(run.changes), ...listUndoAspects(run)]),
  rebuildQuery: () => ({
    applications: unique([
      ...run.healthUrls.keys(),
      ...listLeftItems(run.changes, 'stopped-applications').map(({ name }) => name),
    ]),
    deployment: [],
  }),
  outline: toOutline(ABANDON_STEPS),
  steps: (options) => arrangeTasks(ABANDON_STEPS, wireAbandon(run, options, sources)),
})
