// Turns the rows of the command table in tree.ts into commands of the commander library. A command starts with only its
// syntax and summary. Its module, with the flags, help and action, is loaded when the command is needed.
import { Command, Option } from 'commander'
import type { Flag, FlagTable } from './flags.ts'
import type { CommandModule, CommandSpec } from './invocation.ts'
import { parseTimeFlag, TIME_HELP } from './typed-times.ts'

type ModuleLoader = () => Promise<CommandModule>

/** One command of the table. `load` is null for a group that only has subcommands. */
export type CommandRow = readonly [
  syntax: string,
  summary: string,
  load: ModuleLoader | null,
  subcommands?: readonly CommandRow[],
]

const toFlag = (entry: string | Flag): Flag => (typeof entry === 'string' ? { help: entry } : entry)

/** Adds the flags of a table to a commander command, and returns that command. */
export const addFlags = (command: Command, flags: FlagTable): Command => {
  for (const [syntax, entry] of Object.entries(flags)) {
    const { help, parse, choices, default: fallback, conflicts = [], hidden = false, group } = toFlag(entry)
    const option = new Option(syntax, help).default(fallback).conflicts(conflicts).hideHelp(hidden)
    if (parse !== undefined) option.argParser(parse)
    if (choices !== undefined) option.choices(choices)
    if (group !== undefined) option.helpGroup(group)
    command.addOption(option)
  }
  return command
}

/** Returns the same flags, listed under the heading `group` in the help. */
export const groupFlags = <Flags extends FlagTable>(group: string, flags: Flags): Flags =>
  Object.fromEntries(
    Object.entries(flags).map(([syntax, entry]) => [syntax, { ...toFlag(entry), group }]),
  ) as FlagTable as Flags

/** Limits the command's help to the flags in `shown`. All other flags still work, also in shell completion. */
const limitFlagsInHelp = (command: Command, shown: readonly string[]): void => {
  const listShown = (): Option[] =>
    [...command.options, ...(command.parent?.options ?? [])].filter(({ long = '' }) => shown.includes(long))
  command.configureHelp({
    ...command.configureHelp(),
    showGlobalOptions: false,
    visibleOptions: listShown,
    groupItems: (_, visible) => new Map(visible.length === 0 ? [] : [['Common options:', visible]]),
  })
}

/** Gives a commander command the arguments, flags and help texts of its spec. */
const applySpec = (
  command: Command,
  { arguments: argumentHelp, flags = {}, flagsInHelp, moreHelp, examples }: CommandSpec,
): Command => {
  for (const argument of command.registeredArguments) {
    const { help, choices } = toFlag(argumentHelp?.[argument.name()] ?? '')
    argument.description = help
    if (choices !== undefined) argument.choices(choices)
  }
  if (flagsInHelp !== undefined) limitFlagsInHelp(command, flagsInHelp)
  if (moreHelp !== undefined) command.addHelpText('after', moreHelp)
  const showsTimeFlag = Object.values(flags)
    .map(toFlag)
    .some(({ parse, hidden }) => parse === parseTimeFlag && !hidden)
  if (showsTimeFlag && flagsInHelp === undefined) command.addHelpText('after', TIME_HELP)
  return addFlags(command, flags).addHelpText(
    'after',
    `\nExamples:\n${examples.map((line) => `  $ ${line}`).join('\n')}\n\nExit codes: kdr help exit-codes`,
  )
}

const variants = new WeakMap<Command, CommandSpec['variant']>()

/**
 * Returns the variant of a command for its first argument, such as `kdr recover topic`, which has its own help and
 * completion. Returns undefined if the command has no variant for this word.
 */
export const findVariant = (command: Command, word = ''): Command | undefined => {
  const found = variants.get(command)?.(word)
  if (found === undefined) return undefined
  const variant = new Command(word).copyInheritedSettings(command.parent ?? command).description(found.summary)
  // The variant gets a dummy parent, which supplies the command's name and the global flags for the help. With the real
  // command as its parent, the help would list that command's flags as global ones.
  variant.parent = new Command(command.name())
  variant.parent.parent = command.parent
  variant.parent.helpOption(false)
  if (found.syntax !== undefined) variant.argument(found.syntax)
  return applySpec(variant, found)
}

/** Makes the command print the help of a variant if its first argument names one. */
const addVariants = (command: Command, { variant }: CommandSpec): Command => {
  variants.set(command, variant)
  const outputHelp = command.outputHelp.bind(command)
  command.outputHelp = (context: never) => {
    const found = findVariant(
      command,
      command.args.find((word) => !word.startsWith('-')),
    )
    return found === undefined ? outputHelp(context) : found.outputHelp(context)
  }
  return command
}

/** Runs a command once commander has parsed its arguments. */
export type CommandDispatcher = (module: CommandModule, command: Command) => Promise<void>

/** The load function of each command that so far has only its syntax and summary. */
const pendingLoads = new WeakMap<Command, () => Promise<void>>()

/** Gives the command its flags, its help, its action, and the syntax and summary of its subcommands. */
export const loadCommand = async (command: Command): Promise<Command> => {
  const load = pendingLoads.get(command)
  pendingLoads.delete(command)
  await load?.()
  return command
}

/** Loads the command and all commands below it. */
export const loadCommandTree = async (command: Command): Promise<Command> => {
  await loadCommand(command)
  await Promise.all(command.commands.map(loadCommandTree))
  return command
}

/** Adds a subcommand for each row. Its module is loaded just before commander parses its arguments. */
export const addSubcommands = (parent: Command, rows: readonly CommandRow[], dispatch: CommandDispatcher): Command => {
  for (const [syntax, summary, load, subcommands = []] of rows) {
    const command = parent.command(syntax).description(summary)
    pendingLoads.set(command, async () => {
      addSubcommands(command, subcommands, dispatch)
      const module = await load?.()
      if (module !== undefined)
        applySpec(addVariants(command, module.spec), module.spec).action(() => dispatch(module, command))
    })
  }
  // Load a subcommand when commander reaches it. For `kdr backup help restore`, commander prints the help of `restore`
  // without calling this hook for it. So if the line contains `help`, load all commands below at once.
  return parent.hook(
    'preSubcommand',
    async ({ args }, command) => void (await (args.includes('help') ? loadCommandTree(command) : loadCommand(command))),
  )
}
