// Builds the preview of a step, which says what the step is about to do. The engine shows it, asks about it and
// journals it.

import { spellCommands } from '../model/advice.ts'
import type { Survey } from '../model/survey.ts'
import type { RehearsalDeps } from './interaction.ts'
import type { Step, StepPreview, WriteStep } from './step.ts'

/**
 * Returns the preview for the thing that the step works on (`target`). The kdr commands in it get the flags that select
 * the cluster.
 */
export const buildPreview = (
  { ports, selection }: Pick<RehearsalDeps<never>, 'ports' | 'selection'>,
  step: Pick<Step, 'preview'>,
  target: unknown,
  now: Survey | null = null,
): StepPreview => spellCommands(step.preview(target, ports.platform.commands, now), selection)

/** Returns the preview for a question, with the step's warnings. A change with a warning is not routine. */
export const buildWarnedPreview = (
  deps: Parameters<typeof buildPreview>[0],
  step: Pick<WriteStep<unknown> & Step, 'preview' | 'warnings'>,
  target: unknown,
  now: Survey | null,
): StepPreview => {
  const preview = buildPreview(deps, step, target, now)
  const warnings = now === null ? [] : spellCommands(step.warnings?.(now, target) ?? [], deps.selection)
  if (warnings.length === 0) return preview
  return { sentence: preview.sentence, changes: [...preview.changes, ...warnings], commands: preview.commands }
}
