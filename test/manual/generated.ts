// Writes the parts of the manual that come from the source: commands, configuration keys, exit codes, guards and
// the glossary. A page marks the place of each with `<!-- generated: NAME -->`.
import { type Command, Help, type Option } from 'commander'
import { findVariant, loadCommandTree } from '../../src/cli/command-loader.ts'
import { GLOSSARY } from '../../src/cli/commands/help.ts'
import { buildCommandTree } from '../../src/cli/tree.ts'
import { buildConfigJsonSchema, type SchemaNode } from '../../src/config/json-schema.ts'
import { EXIT_CODES } from '../../src/errors.ts'
import { GUARDS } from '../../src/model/guards.ts'
import { ALL_SCENARIOS } from '../../src/scenarios/index.ts'

const code = (text: string): string => `\`${text}\``
const capitalize = (text: string): string => text.charAt(0).toUpperCase() + text.slice(1)

/** Texts for a terminal have characters that Markdown would take for emphasis or HTML. Code spans stay as they are. */
const escapeMarkdown = (text: string): string =>
  text.replaceAll(/`[^`]*`|[*<]|\b_/g, (match) => (match.length > 1 ? match : `\\${match}`))

/** Pads the cells as the project's formatter does, so that it finds nothing to change. */
const formatTable = (header: readonly string[], rows: readonly (readonly string[])[]): string => {
  const escaped = rows.map((cells) => cells.map((cell) => escapeMarkdown(cell).replaceAll('|', '\\|')))
  const widths = header.map((title, column) =>
    Math.max(title.length, 3, ...escaped.map((cells) => cells[column]?.length ?? 0)),
  )
  return [header, widths.map((width) => '-'.repeat(width)), ...escaped]
    .map((cells) => `| ${cells.map((cell, column) => cell.padEnd(widths[column] ?? 0)).join(' | ')} |`)
    .join('\n')
}

/** A flag with the same meaning in at least this many commands is described only once. */
const SHARED_FROM_COMMANDS = 4

const help = new Help()
const listFlags = (command: Command): readonly Option[] => command.options.filter(({ hidden }) => !hidden)
/** A row lists no more choices than this. Only `--fault` has more, and its meaning says what lists them. */
const MAX_CHOICES_IN_ROW = 12
const hasManyChoices = ({ argChoices = [] }: Option): boolean => argChoices.length > MAX_CHOICES_IN_ROW
const toFlagRow = (flag: Option): readonly string[] => [
  code(flag.flags),
  hasManyChoices(flag) ? flag.description : help.optionDescription(flag),
]
const toFlagKey = (flag: Option): string => toFlagRow(flag).join()
const formatFlags = (flags: readonly Option[]): string => formatTable(['Flag', 'Meaning'], flags.map(toFlagRow))
const formatName = (command: Command): string =>
  command.parent === null ? command.name() : `${formatName(command.parent)} ${command.name()}`
const listBelow = ({ commands }: Command): readonly Command[] => commands.flatMap((each) => [each, ...listBelow(each)])

/** Returns the flags to which a scenario of `kdr recover` gives its own meaning. */
const listScenarioFlags = (command: Command): readonly { readonly id: string; readonly flag: Option }[] => {
  const common = new Set(listFlags(command).map(toFlagKey))
  return ALL_SCENARIOS.flatMap(({ id }) => {
    const variant = findVariant(command, id)
    const flags = variant === undefined ? [] : listFlags(variant).filter((flag) => !common.has(toFlagKey(flag)))
    return flags.map((flag) => ({ id, flag }))
  })
}

const formatCommand = (command: Command, sharedKeys: ReadonlySet<string>): readonly string[] => {
  const name = formatName(command)
  const syntax = help.subcommandTerm(command).replace(command.name(), name).replace(' [options]', '')
  const shared = listFlags(command).filter((flag) => sharedKeys.has(toFlagKey(flag)))
  const scenarioFlags = listScenarioFlags(command)
  const scenarioRows = scenarioFlags.map(({ id, flag }) => [code(id), ...toFlagRow(flag)])
  const rows = [
    ...command.registeredArguments.map((argument) => [code(argument.name()), help.argumentDescription(argument)]),
    ...listFlags(command)
      .filter((flag) => !shared.includes(flag) && !scenarioFlags.some((own) => own.flag.long === flag.long))
      .map(toFlagRow),
  ].filter(([, meaning]) => meaning !== '')
  return [
    `## ${name}`,
    ...(syntax === name ? [] : [`\`\`\`text\n${syntax}\n\`\`\``]),
    `${escapeMarkdown(capitalize(command.description()))}.`,
    ...(rows.length > 0 ? [formatTable(['Argument or flag', 'Meaning'], rows)] : []),
    ...(scenarioRows.length > 0 ? [formatTable(['Scenario', 'Flag', 'Meaning in this scenario'], scenarioRows)] : []),
    ...(shared.length > 0
      ? [`[Shared flags](#shared-flags): ${shared.map(({ long = '' }) => code(long)).join(', ')}.`]
      : []),
  ]
}

const formatCommands = async (): Promise<string> => {
  const program = await loadCommandTree(buildCommandTree('0', async () => {}))
  // A group such as `kdr backup` only has subcommands.
  const commands = listBelow(program).filter((command) => command.commands.length === 0 || command.options.length > 0)
  const shared = [...Map.groupBy(commands.flatMap(listFlags), toFlagKey).values()]
    .filter((uses) => uses.length >= SHARED_FROM_COMMANDS)
    .flatMap((uses) => uses.slice(0, 1))
  const sharedKeys = new Set(shared.map(toFlagKey))
  return [
    commands
      .map((command) => `[${formatName(command).slice(4)}](#${formatName(command).replaceAll(' ', '-')})`)
      .join(',\n'),
    '## Flags of every command',
    formatFlags(listFlags(program)),
    '## Shared flags',
    formatFlags(shared),
    ...commands.flatMap((command) => formatCommand(command, sharedKeys)),
  ].join('\n\n')
}

/** A value may have several forms, such as a name, an object, or a list of either. */
const listForms = (node: SchemaNode): readonly SchemaNode[] => [
  node,
  ...[...(node.anyOf ?? []), ...(node.items ? [node.items] : [])].flatMap(listForms),
]

/** Returns the keys below a value. `NAME` stands for a name that the user chooses. */
const listChildKeys = (node: SchemaNode): readonly (readonly [string, SchemaNode])[] => {
  const keys = listForms(node).flatMap(({ properties = {}, additionalProperties: named }) => [
    ...Object.entries(properties),
    ...(named ? listChildKeys(named).map(([key, child]) => [`NAME.${key}`, child] as const) : []),
  ])
  // The page explains secret references once.
  if (keys.every(([key]) => /(?:^|\.)(?:env|file)$/.test(key))) return []
  return [...Map.groupBy(keys, ([key]) => key)].map(([key, forms]) => [
    key,
    { ...forms[0]?.[1], anyOf: forms.map(([, form]) => form) },
  ])
}

const describeKey = (node: SchemaNode): string => {
  const values = new Set(listForms(node).flatMap((form) => form.enum?.filter((value) => value !== null) ?? []))
  const choices = values.size === 0 ? '' : ` Values: ${[...values].map((value) => code(String(value))).join(', ')}.`
  return `${node.description}${choices}`
}

/** Two values with the same result have the same keys below them, with the same meanings. */
const toKeysSignature = (node: SchemaNode): string =>
  listChildKeys(node)
    .map(([name, child]) => `${name}: ${describeKey(child)}`)
    .join()

/** A user's name and password are quicker to read again than to look up, and so is a single key. */
const isWorthReference = (node: SchemaNode): boolean => {
  const names = listChildKeys(node).map(([name]) => name)
  return names.length > 1 && names.join() !== 'username,password'
}

const formatConfigKeys = (): string => {
  /** The first key that has these keys below it. Later ones refer to it. */
  const firstPathByKeys = new Map<string, string>()
  const listRows = (node: SchemaNode, parent: string, path: string): readonly (readonly string[])[] =>
    listChildKeys(node).flatMap(([key, child]) => {
      const first = isWorthReference(child) ? firstPathByKeys.get(toKeysSignature(child)) : undefined
      if (first !== undefined) return [[code(path + key), `${describeKey(child)} For its keys, see ${code(first)}.`]]
      firstPathByKeys.set(toKeysSignature(child), `${parent}.${path}${key}`)
      return [[code(path + key), describeKey(child)], ...listRows(child, parent, `${path}${key}.`)]
    })

  const sections = listChildKeys(buildConfigJsonSchema())
  for (const [key, node] of sections) firstPathByKeys.set(toKeysSignature(node), key)
  return sections
    .flatMap(([key, node]) => {
      const rows = listRows(node, key, '')
      const table = rows.length > 0 ? [formatTable([`Key below ${code(key)}`, 'Meaning'], rows)] : []
      return [`## ${code(key)}`, escapeMarkdown(describeKey(node)), ...table]
    })
    .join('\n\n')
}

type Generator = () => string | Promise<string>

export const GENERATORS: ReadonlyMap<string, Generator> = new Map<string, Generator>([
  ['commands', formatCommands],
  ['configuration', formatConfigKeys],
  [
    'exit-codes',
    () =>
      formatTable(
        ['Code', 'Meaning'],
        Object.values(EXIT_CODES).map((exit) => [String(exit.code), exit.means]),
      ),
  ],
  [
    'guards',
    () =>
      formatTable(
        ['Guard', 'Id', 'What it refuses', 'Can be forced'],
        Object.entries(GUARDS).map(([id, { name, refuses, force }]) => [code(name), code(id), refuses, force ?? 'no']),
      ),
  ],
  [
    'glossary',
    () =>
      formatTable(
        ['Word', 'Meaning'],
        GLOSSARY.map(([[word = ''], meaning]) => [word, meaning]),
      ),
  ],
])
