// Formats the advice that ends a run, such as `Next: kdr diagnose`.
import { type AdviceRecord, fromAdviceRecord, isCommandPart } from '../../model/advice.ts'
import { spellCommand } from '../../model/kdr-command.ts'
import { type AdviceLayout, wrapText } from './text.ts'

/**
 * Formats the `Next:` lines at the end of a run. If the advice has one `command` to run next, its sentence goes above
 * that as a note.
 */
export const formatNext = (advice: AdviceRecord, layout: AdviceLayout, label = 'Next'): readonly string[] => {
  const text = fromAdviceRecord(advice)
  if (advice.command === null) return wrapText(text, layout, `${label}: `, '  ')
  return [
    ...(advice.text.every(isCommandPart) ? [] : wrapText(text, layout, 'Note: ', '  ')),
    `${label}: ${spellCommand(advice.command, layout.selection)}`,
  ]
}
