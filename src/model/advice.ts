// What to do next, as data: a command that the operator can run at once, or a repair by hand. A journal keeps it
// without the flags of its writer, so that a colleague gets their own.
import {
  type AdvisedCommand,
  type CommandSelection,
  resolveCommand,
  splitAtCommands,
  type TextPart,
} from './kdr-command.ts'

export interface Advice {
  /** null: a person has to repair or decide something first. */
  readonly command: AdvisedCommand | null
  /** The repair, or the sentence around the command. */
  readonly text: readonly TextPart[]
}

export const isCommandPart = (part: TextPart): part is AdvisedCommand => typeof part !== 'string'

/** A hint may quote JSON, which can escape a mark. So it never makes `Next:` approve anything. */
const grantsSomething = ({ words }: AdvisedCommand): boolean => words.some((word) => /^--(allow|force)\b/.test(word))

/** From the `hint` or `instead` of a step, a guard, an error or a diagnosis. */
export const toAdvice = (hint: string): Advice => {
  const text = splitAtCommands(hint)
  const command = text.filter(isCommandPart).find((each) => each === text[0] || each.isNext)
  return { command: command === undefined || grantsSomething(command) ? null : command, text }
}

/** Whether the next command begins with these words. */
export const advisesCommand = (advice: Advice | null, ...words: readonly string[]): boolean =>
  words.every((word, at) => advice?.command?.words[at] === word)

/** Keeps the writer's flags, for a run whose journal does not name one cluster: a move, or a run on a store. */
export const pinAdvice = ({ command, text }: Advice, selection: CommandSelection | undefined): Advice => {
  const pin = (each: AdvisedCommand): AdvisedCommand => ({
    ...each,
    words: resolveCommand(each, selection),
    hasCluster: true,
  })
  return { command: command && pin(command), text: text.map((part) => (isCommandPart(part) ? pin(part) : part)) }
}
