// Builds the tasks of `kdr runs abandon`, which runbook.ts arranges into numbered steps.

import type { AbandonOptions } from '../../engine/abandonment.ts'
import type { Tasks } from '../../engine/outline.ts'
import { type AbandonedRun, checkRunUnfinished, closeRun } from '../../steps/abandon/close-run.ts'
import { buildTopicTasks } from '../../steps/abandon/topics.ts'
import type { ScenarioSources } from '../scenario.ts'

export type AbandonTasks = Partial<
  Record<'checkRun' | 'findTopics' | 'settleTopics' | 'undoChanges' | 'closeRun', Tasks>
>

export const wireAbandon = (run: AbandonedRun, options: AbandonOptions, sources: ScenarioSources): AbandonTasks => ({
  checkRun: checkRunUnfinished(run),
  ...buildTopicTasks(run, options, sources),
  closeRun: closeRun(run),
})
