// Defines the text that `kdr show` prints for a numbered step, so that an operator can do the step by hand: why it
// exists, what to type, and how to see that it worked. All texts of one recovery form its page, which is in a page.ts
// beside its list of steps.
import type { StepIdOf } from '../../../engine/outline.ts'
import type { Outline } from '../../../engine/task.ts'
import type { KdrCommand } from '../../../model/kdr-command.ts'

/** A command of kdr. The page adds the flags that select the cluster. */
export interface KdrLine {
  readonly words: readonly string[]
  /** The cluster that it is about, if that is not the page's own. */
  readonly cluster?: string
}

/** A line for the shell. A word in capitals is for the operator to fill in. */
export type PageCommand = string | KdrLine

export const kdrLine = (...command: KdrCommand): KdrLine => ({ words: command.map(String) })

export interface PageAction {
  readonly text: string
  /**
   * The harm that kdr's safety checks would prevent here, and that the operator must avoid alone. It is printed above
   * the commands.
   */
  readonly warning?: string
  readonly commands: readonly PageCommand[]
}

export interface StepText {
  readonly why: string
  /** The actions in order. An entry is false if this cluster does not need it. */
  readonly actions: readonly (PageAction | false)[]
  /** Completes the sentence "It worked if …". */
  readonly workedIf: string
  /** The commands that show whether it worked. Omit them if the commands of the actions already show that. */
  readonly check?: readonly PageCommand[]
}

type StepList = readonly Pick<Outline[number], 'id'>[]

/** A text for every numbered step of the list. */
export type PageTexts<List extends StepList = Outline> = Readonly<Record<StepIdOf<List>, StepText>>

/** Names a step by its number, as `step 4`, so that a text stays right when the list changes. */
export const nameStep = <List extends StepList>(list: List, id: StepIdOf<List>): string =>
  `step ${list.findIndex((step) => step.id === id) + 1}`

/**
 * Builds the action for a step that needs no command of its own, because the kdr command of an earlier step does it
 * too. `startedIn` names that step.
 */
export const continueRun = (startedIn: string, ...run: readonly string[]): PageAction => ({
  text: `The command of ${startedIn} does this step too. If it has stopped, continue it:`,
  commands: [kdrLine('runs', 'resume', ...run)],
})
