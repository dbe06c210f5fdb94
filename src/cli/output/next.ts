// Formats the advice that ends a run or an error, such as `Next: kdr diagnose`. Advice is a list of text parts and
// commands. Each command gets a line of its own, which is never wrapped, so that it can be pasted. In older
// journals, the commands of other tools are only a part of the text, so only `wrapText` can keep them whole.
import type { LayoutPart } from '../../message.ts'
import {
  type AdviceRecord,
  isCommandPart,
  isNamedLoss,
  isShellLine,
  mergeProse,
  restoreLayout,
  spellParts,
} from '../../model/advice.ts'
import { type CommandSelection, spellCommand } from '../../model/kdr-command.ts'
import { wrapText } from './text.ts'

export interface AdviceLayout {
  readonly columns: number
  readonly selection?: CommandSelection | undefined
}

/**
 * Removes the punctuation at both ends of a piece of text that stood next to a command. A line break takes its place.
 */
export const trimAroundCommand = (prose: string): string => prose.replace(/^[ ,;:.)]+/, '').replace(/ ?\(?$/, '')

/** Formats advice for a repair by hand, with each command on its own line. `hang` indents all lines but the first. */
export const formatRepair = (
  text: readonly LayoutPart[],
  { columns, selection }: AdviceLayout,
  label = '',
  hang = '',
): readonly string[] =>
  mergeProse(text.map((part) => (isNamedLoss(part) ? part.loss : part)))
    .map((part) => (typeof part === 'string' ? trimAroundCommand(part) : part))
    .filter((part) => part !== '')
    .flatMap((part, at) => {
      const indent = at === 0 ? label : hang
      if (typeof part === 'string') return wrapText(part, columns, indent, hang)
      return `${indent}${isShellLine(part) ? part.line : spellCommand(part, selection)}`
    })

/** Returns the whole advice as a sentence, or null if it consists only of commands. */
export const describeNextCommand = ({ text }: AdviceRecord, selection: CommandSelection | undefined): string | null =>
  text.every(isCommandPart) ? null : spellParts(text, selection)

/**
 * Formats the `Next:` lines at the end of a run. If the advice has one `command` to run next, its sentence goes above
 * that as a note.
 */
export const formatNext = (advice: AdviceRecord, layout: AdviceLayout, label = 'Next'): readonly string[] => {
  const text = restoreLayout(advice)
  if (advice.command === null) return formatRepair(text, layout, `${label}: `, '  ')
  return [
    ...(advice.text.every(isCommandPart) ? [] : formatRepair(text, layout, 'Note: ', '  ')),
    `${label}: ${spellCommand(advice.command, layout.selection)}`,
  ]
}
