// Builds the tasks of `kdr runs abandon`, which runbook.ts arranges into numbered steps.
import type { AbandonOptions } from '../../engine/abandonment.ts'
import type { Tasks } from '../../engine/outline.ts'
import { type AbandonedRun, checkRunUnfinished, closeRun } from '../../steps/abandon/close-run.ts'
import type { ScenarioSources } from '../scenario.ts'

export type AbandonTasks = Partial<
  Record<'checkRun' | 'findTopics' | 'saveTopics' | 'settleTopics' | 'undoChanges' | 'closeRun', Tasks>
>

export const wireAbandon = (run: AbandonedRun, _options: AbandonOptions, _sources: ScenarioSources): AbandonTasks => ({
  checkRun: checkRunUnfinished(run),
  closeRun: closeRun(run),
})
