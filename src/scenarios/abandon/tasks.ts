// Builds the tasks of `kdr runs abandon`, which runbook.ts arranges into numbered steps.

import type { AbandonOptions } from '../../engine/abandonment.ts'
import type { Tasks } from '../../engine/outline.ts'
import { type AbandonedRun, checkRunUnfinished, closeRun } from '../../steps/abandon/close-run.ts'
import { buildTopicTasks } from '../../steps/abandon/topics.ts'
import { explainKeptChanges, showLeftChanges, type UndoContext } from '../../steps/abandon/undo.ts'
import { startStoppedApplications } from '../../steps/abandon/undo-applications.ts'
import { undoNodeChanges } from '../../steps/abandon/undo-nodes.ts'
import { undoSettings } from '../../steps/abandon/undo-settings.ts'
import type { ScenarioSources } from '../shared/scenario.ts'

export type AbandonTasks = Partial<
  Record<'checkRun' | 'findTopics' | 'settleTopics' | 'undoChanges' | 'closeRun', Tasks>
>

export const wireAbandon = (run: AbandonedRun, options: AbandonOptions, sources: ScenarioSources): AbandonTasks => {
  // kdr never reverses a move, so its stopped nodes and applications stay stopped.
  const undo: UndoContext = { run, changes: run.changes.filter(({ move }) => !move), reasons: new Map() }
  return {
    checkRun: [checkRunUnfinished(run), showLeftChanges(run)],
    ...buildTopicTasks(run, options, sources),
    undoChanges: [
      ...undoNodeChanges(undo),
      ...undoSettings(undo),
      ...startStoppedApplications(undo, options),
      explainKeptChanges(undo),
    ],
    closeRun: closeRun(run),
  }
}
