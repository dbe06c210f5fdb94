// Sets the commands of a finished text apart from its prose, so that each can be pasted. It never guesses where a
// command ends: the caller passes the commands that were spelt into the text, or that a journal has stored beside it.
import { compact } from '../collections.ts'
import type { ShellLine } from '../message.ts'

/** A pipe or a redirection belongs to the command before it, up to the end of the clause. */
const PIPE_PATTERN = /^ (?:\||&&|>) .*?(?=[,;.]?$|[,;.] )|^ &$/

/** More flags, or more letters, show that a longer command only begins like this one. */
const COMMAND_END_PATTERN = /^(?:[,;:.)]+(?: |$)|$| (?!-))/

const findCommandIndex = (text: string, command: string): number => {
  for (let at = command === '' ? -1 : text.indexOf(command); at >= 0; at = text.indexOf(command, at + 1))
    if (' ('.includes(text[at - 1] ?? ' ') && COMMAND_END_PATTERN.test(text.slice(at + command.length))) return at
  return -1
}

/** Finds the first of these commands in a text. Of two that begin at the same place, the longer one counts. */
const findFirstCommand = (text: string, commands: readonly string[]) =>
  commands
    .map((line) => ({ line, at: findCommandIndex(text, line) }))
    .filter(({ at }) => at >= 0)
    .sort((a, b) => a.at - b.at || b.line.length - a.line.length)[0]

/** Splits a text into prose and commands. The punctuation after a command is dropped: a line break takes its place. */
export const splitAtCommands = (text: string, commands: readonly string[]): readonly (string | ShellLine)[] => {
  const found = findFirstCommand(text, commands)
  if (found === undefined) return [text]
  const line = found.line + (PIPE_PATTERN.exec(text.slice(found.at + found.line.length))?.[0] ?? '')
  const before = text.slice(0, found.at).replace(/ ?\($/, ':').trimEnd()
  const after = text.slice(found.at + line.length).replace(/^[ ,;:.)]+/, '')
  return compact([before !== '' && before, { line }, ...(after === '' ? [] : splitAtCommands(after, commands))])
}

/** Lays out prose after `indent`. `hang` indents every later line. */
export type LineWrapper = (prose: string, indent: string, hang: string) => readonly string[]

/** The blanks that a text begins with, and a label of one word, such as `Next:`. */
const LABEL_PATTERN = /^ *(?:\w+: +)?/

/**
 * Gives each command a line of its own, which it shares at most with a label. Prose that continues the sentence of a
 * command is indented below it. Without `wrap`, prose is not wrapped.
 */
export const layOutCommands = (
  text: string,
  commands: readonly string[],
  indent: string,
  hang: string,
  wrap: LineWrapper = (prose, start) => [start + prose],
): readonly string[] => {
  const [label = ''] = LABEL_PATTERN.exec(text) ?? []
  const isLabelled = findFirstCommand(text, commands)?.at === label.length
  const parts = splitAtCommands(isLabelled ? text.slice(label.length) : text, commands)
  return parts.flatMap((part, at) => {
    const [start, before] = [at === 0 ? indent + (isLabelled ? label : '') : hang, parts[at - 1]]
    if (typeof part !== 'string') return start + part.line
    const more = typeof before === 'object' && text.includes(`${before.line} ${part}`.replace(/:$/, '')) ? '  ' : ''
    return wrap(part, start + more, hang + more)
  })
}
