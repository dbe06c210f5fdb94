// Turns rows of the table of commands into commander's commands, and completes each from its module when it is needed.
import { type Command, Option } from 'commander'
import type { Flag, FlagTable } from './flags.ts'
import type { CommandModule, CommandSpec } from './invocation.ts'

type ModuleLoader = () => Promise<CommandModule>

/** A group without a module only has subcommands. */
export type CommandRow = readonly [
  syntax: string,
  summary: string,
  load: ModuleLoader | null,
  subcommands?: readonly CommandRow[],
]

const toFlag = (entry: string | Flag): Flag => (typeof entry === 'string' ? { help: entry } : entry)

export const addFlags = (command: Command, flags: FlagTable): Command => {
  for (const [syntax, entry] of Object.entries(flags)) {
    const { help, parse, choices, default: fallback, conflicts = [], hidden = false } = toFlag(entry)
    const option = new Option(syntax, help).default(fallback).conflicts(conflicts).hideHelp(hidden)
    if (parse !== undefined) option.argParser(parse)
    if (choices !== undefined) option.choices(choices)
    command.addOption(option)
  }
  return command
}

const applySpec = (
  command: Command,
  { arguments: argumentHelp, flags = {}, moreHelp, examples }: CommandSpec,
): Command => {
  for (const argument of command.registeredArguments) {
    const { help, choices } = toFlag(argumentHelp?.[argument.name()] ?? '')
    argument.description = help
    if (choices !== undefined) argument.choices(choices)
  }
  if (moreHelp !== undefined) command.addHelpText('after', moreHelp)
  return addFlags(command, flags).addHelpText(
    'after',
    `\nExamples:\n${examples.map((line) => `  $ ${line}`).join('\n')}\n\nExit codes: kdr help exit-codes`,
  )
}

/** Runs a command once commander has parsed its arguments. */
export type CommandDispatcher = (module: CommandModule, command: Command) => Promise<void>

/** What completes each command that so far has only its syntax and summary. */
const pendingLoads = new WeakMap<Command, () => Promise<void>>()

/** Gives the command its flags, its help, its action, and the syntax and summary of its subcommands. */
export const loadCommand = async (command: Command): Promise<Command> => {
  const load = pendingLoads.get(command)
  pendingLoads.delete(command)
  await load?.()
  return command
}

/** The same for the command and all commands below it. */
export const loadCommandTree = async (command: Command): Promise<Command> => {
  await loadCommand(command)
  await Promise.all(command.commands.map(loadCommandTree))
  return command
}

export const addSubcommands = (parent: Command, rows: readonly CommandRow[], dispatch: CommandDispatcher): Command => {
  for (const [syntax, summary, load, subcommands = []] of rows) {
    const command = parent.command(syntax).description(summary)
    pendingLoads.set(command, async () => {
      addSubcommands(command, subcommands, dispatch)
      const module = await load?.()
      if (module !== undefined) applySpec(command, module.spec).action(() => dispatch(module, command))
    })
  }
  // For `kdr backup help restore`, commander prints the help of a subcommand without this hook.
  return parent.hook(
    'preSubcommand',
    async ({ args }, command) => void (await (args.includes('help') ? loadCommandTree(command) : loadCommand(command))),
  )
}
