// Parses a printed command as kdr does, without running it.
import type { Command } from 'commander'
import { expect } from 'vitest'
import { loadCommandTree } from '../../src/cli/command-loader.ts'
import type { Invocation } from '../../src/cli/invocation.ts'
import { buildCommandTree } from '../../src/cli/tree.ts'
import { mapStrings } from '../../src/engine/journal-values.ts'
import { spellCommands } from '../../src/model/advice.ts'
import { COMMAND_SELECTORS } from '../../src/model/kdr-command.ts'

type ParsedCommand = Pick<Invocation, 'args'> & { readonly options: Invocation['options'] & Invocation['globals'] }

export const listCommands = (parent: Command): readonly Command[] => [parent, ...parent.commands.flatMap(listCommands)]

/** `words`: those after `kdr`. Throws commander's error. */
export const parseCommand = async (words: readonly string[]): Promise<ParsedCommand> => {
  const parsed: ParsedCommand[] = []
  const program = buildCommandTree('0', async (_, command) => {
    parsed.push({ args: command.processedArgs, options: command.optsWithGlobals() })
  })
  const named = program.commands.find((command) => command.name() === words[0])
  if (named !== undefined) await loadCommandTree(named)
  for (const command of listCommands(program)) command.exitOverride().configureOutput({ writeErr: () => {} })
  await program.parseAsync(words, { from: 'user' })
  if (parsed[0] === undefined) throw new Error(`kdr ${words.join(' ')} runs no command`)
  return parsed[0]
}

/** Also finds a command without flags, which would select the default. */
const COMMAND_PATTERN = new RegExp(
  String.raw`\bkdr ((?:${Object.keys(COMMAND_SELECTORS).join('|')})\b(?:(?: [\w-]+){0,2}?(?: --?[a-z-]+(?: (?!-)\S*\w)?)+)?)`,
  'g',
)

/** Finds the kdr commands in all texts of a value. `input` is the text around a command. */
export const findPrintedCommands = (printed: unknown) => {
  const texts: string[] = []
  mapStrings(printed, (text) => String(texts.push(spellCommands(text))))
  return texts
    .flatMap((text) => [...text.matchAll(COMMAND_PATTERN)])
    .map(({ 1: line = '', input }) => ({ line, words: line.replace(/\bIDS?\b/, '1').split(' '), input }))
}

const GRANT_OPTIONS = ['allow', 'confirm', 'acceptLoss', 'force', 'unfenced', 'takeOver', 'step', 'nonInteractive']

/**
 * Parses each printed command that repeats the typed one, and expects the same request. Only the advice after a missing
 * approval, which has --non-interactive, may have grants. Returns the number of repetitions.
 */
export const expectSameRequest = async (typed: readonly string[], printed: unknown): Promise<number> => {
  const name = typed.slice(
    0,
    typed.findIndex((word) => word.startsWith('-')),
  )
  const toName = (words: readonly string[]) => words.slice(0, name.length).join(' ').replace('quorum', 'zookeeper')
  const repetitions = findPrintedCommands(printed).filter(
    ({ words }) => toName(words) === toName(name) && words.includes('--planned') === typed.includes('--planned'),
  )
  if (repetitions.length === 0) return 0
  const request = await parseCommand(typed)
  const choices = Object.entries(request.options).filter(([option]) => !GRANT_OPTIONS.includes(option))
  for (const [line, { words, input }] of new Map(repetitions.map((each) => [each.line, each]))) {
    const advised = await parseCommand(words)
    expect(advised.options, `${line} in: ${input}`).toMatchObject(Object.fromEntries(choices))
    if (!words.includes('--non-interactive'))
      expect(
        GRANT_OPTIONS.filter((option) => option in advised.options),
        input,
      ).toEqual([])
  }
  return repetitions.length
}
