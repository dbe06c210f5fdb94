// Formats the changes that a run has left, for its ending and for the diagnosis.
import { compact } from '../../collections.ts'
import { type DescribedChange, formatLeftChange, outlastsRun } from '../../model/left-changes.ts'
import { plural } from '../../units.ts'
import { wrapText } from './text.ts'

const MAX_COMMANDS = 3
/** The rows that the commands of a lasting change may take on a short screen. They name every partition. */
const MAX_UNDO_ROWS = 6

/**
 * Returns the lines of each change, without a label. A command has a line of its own, so that it can be pasted. One
 * that the next change has too, or that the screen has `elsewhere`, is left out.
 */
export const formatLeftChanges = (
  left: readonly DescribedChange<string>[],
  width: number,
  elsewhere: string | null,
  isShort = false,
): readonly (readonly string[])[] =>
  left.map((change, at) => {
    const { undo, command, commands } = change
    if (command === elsewhere || command === left[at + 1]?.command) return wrapText(formatLeftChange(change), width)
    if (isShort && outlastsRun(change) && commands.join().length > MAX_UNDO_ROWS * width)
      return wrapText(`${formatLeftChange(change)}. ${undo}, run the commands that -v prints`, width)
    const hidden = commands.length - MAX_COMMANDS
    return compact([
      ...wrapText(`${formatLeftChange(change)}. ${undo}:`, width),
      ...commands.slice(0, MAX_COMMANDS),
      hidden > 0 && `and ${plural(hidden, 'more command')}, which the JSON of a diagnosis has`,
    ])
  })
