// Gives a test what the command line would have selected.
import { onTestFinished } from 'vitest'
import { type CommandSelection, setCommandSelection } from '../../src/model/kdr-command.ts'

export const selectForTest = (selection: CommandSelection): void => {
  setCommandSelection(selection)
  onTestFinished(() => setCommandSelection(null))
}
