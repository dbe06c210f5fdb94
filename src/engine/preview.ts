// Builds the preview of a task, which says what the task is about to do. The engine shows it, asks about it and
// journals it.

import { spellCommands } from '../model/advice.ts'
import type { Survey } from '../model/survey.ts'
import type { RehearsalDeps } from './interaction.ts'
import type { Task, TaskPreview, WriteTask } from './task.ts'

/**
 * Returns the preview for the thing that the task works on (`target`). The kdr commands in it get the flags that select
 * the cluster.
 */
export const buildPreview = (
  { ports, selection }: Pick<RehearsalDeps<never>, 'ports' | 'selection'>,
  step: Pick<Task, 'preview'>,
  target: unknown,
  now: Survey | null = null,
): TaskPreview => spellCommands(step.preview(target, ports.platform.commands, now), selection)

/** Returns the preview for a question, with the task's warnings. A change with a warning is not routine. */
export const buildWarnedPreview = (
  deps: Parameters<typeof buildPreview>[0],
  step: Pick<WriteTask<unknown> & Task, 'preview' | 'warnings'>,
  target: unknown,
  now: Survey | null,
): TaskPreview => {
  const preview = buildPreview(deps, step, target, now)
  const warnings = now === null ? [] : spellCommands(step.warnings?.(now, target) ?? [], deps.selection)
  if (warnings.length === 0) return preview
  return { sentence: preview.sentence, changes: [...preview.changes, ...warnings], commands: preview.commands }
}
