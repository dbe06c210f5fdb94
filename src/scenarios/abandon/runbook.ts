// Lists the numbered steps of `kdr runs abandon`, which gives up an unfinished run. tasks.ts builds their tasks.
import type { AbandonOptions } from '../../engine/abandonment.ts'
import { arrangeTasks, defineNumberedSteps, toOutline } from '../../engine/outline.ts'
import type { Runbook } from '../../engine/step.ts'
import { ABANDON_RUNBOOK_ID } from '../../model/run-id.ts'
import type { AbandonedRun } from '../../steps/abandon/close-run.ts'
import type { ScenarioSources } from '../scenario.ts'
import { type AbandonTasks, wireAbandon } from './tasks.ts'

const ABANDON = { id: 'abandon', title: 'Give the run up' }

const step = defineNumberedSteps<AbandonTasks>()

const ABANDON_STEPS = [
  step('check-run', 'Check what the run has left', ABANDON, (t) => [t.checkRun, t.findTopics]),
  step('settle-topics', 'Keep or delete the unfinished topics', ABANDON, (t) => [t.settleTopics]),
  step('undo-changes', 'Undo the temporary changes', ABANDON, (t) => [t.undoChanges]),
  step('close-run', 'Close the run', ABANDON, (t) => [t.closeRun]),
]

export const buildAbandonRunbook = (run: AbandonedRun, sources: ScenarioSources): Runbook<AbandonOptions> => ({
  id: ABANDON_RUNBOOK_ID,
  title: 'Abandon a run',
  verdict: 'unknown',
  symptoms: [],
  objectives: { rto: 0, rpoRecords: 0 },
  abandons: run.id,
  joinsIncident: run.lines.some((line) => 'earlierRuns' in line),
  aspects: ['contents', 'rights', 'clients', 'declarations'],
  outline: toOutline(ABANDON_STEPS),
  steps: (options) => arrangeTasks(ABANDON_STEPS, wireAbandon(run, options, sources)),
})
