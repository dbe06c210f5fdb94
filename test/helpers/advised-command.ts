// Parses a printed command as kdr does, without running it.
import type { Command } from 'commander'
import { loadCommandTree } from '../../src/cli/command-loader.ts'
import type { Invocation } from '../../src/cli/invocation.ts'
import { buildCommandTree } from '../../src/cli/tree.ts'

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
