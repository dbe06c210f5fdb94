// kdr completion bash|zsh|fish prints a script for that shell. The script calls `kdr completion words` whenever Tab is
// pressed. kdr computes the suggestions from the command tree, and looks up names of clusters, nodes, backups,
// runs and faults. The shells only show them, so that all shells complete alike.
import type { Argument, Command, Option } from 'commander'
import { compact, omitUndefined } from '../../collections.ts'
import { EFFECTS } from '../../engine/task.ts'
import { type ExitName, usageError } from '../../errors.ts'
import { GUARDS } from '../../model/guards.ts'
import { ALL_FAULTS, PAIR_DRILL_FAULTS } from '../../ports/faults.ts'
import { ALL_SCENARIOS, NAMED_SCENARIOS } from '../../scenarios/index.ts'
import { type Millis, seconds } from '../../units.ts'
import { findVariant, loadCommand } from '../command-loader.ts'
import { defineCommand, type Invocation } from '../invocation.ts'
import { chooseBackupStore, withoutOutageWait, withStore } from '../wiring/backup-store.ts'
import { loadCommandConfig } from '../wiring/cluster-names.ts'
import { listPairs } from '../wiring/pair.ts'
import { abortAfter } from '../wiring/timeouts.ts'
import { openLabLookup, openLocalState, withWorld } from '../wiring/world.ts'

export const spec = defineCommand({
  examples: ['source <(kdr completion bash)', 'kdr completion fish > ~/.config/fish/completions/kdr.fish'],
  formats: ['text'],
})

/** The time limit for looking up names. It is short, because the operator has pressed Tab and is waiting. */
const COMPLETION_TIMEOUT_MS: Millis = seconds(2)
const MANIFEST_SUFFIX = '.manifest.json'
const MAX_OFFERED_RUNS = 50

const toCompletionWords = (words: Iterable<string>): readonly CompletionWord[] =>
  Array.from(words, (word) => ({ word }))

/** Returns the last value of a flag in `words`, whether it is written as `--store X` or as `--store=X`. */
const findFlagValue = (words: readonly string[], flag: string): string | undefined =>
  words.findLast((word, at) => words[at - 1] === flag || word.startsWith(`${flag}=`))?.replace(`${flag}=`, '')

/** Returns the invocation with the configuration, cluster and store that the typed words name. */
const applyTypedFlags = (invocation: Invocation, words: readonly string[]): Invocation => {
  const [config, store] = ['--config', '--store'].map((flag) => findFlagValue(words, flag))
  const cluster = findFlagValue(words, '--cluster') ?? findFlagValue(words, '--backup-of')
  const globals = { ...invocation.globals, ...omitUndefined({ cluster, config }) }
  return {
    ...invocation,
    globals,
    options: store === undefined ? {} : { store: store.replace(/^~(?=\/|$)/, invocation.env['HOME'] ?? '~') },
  }
}

const listConfiguredClusterNames = (invocation: Invocation): readonly string[] =>
  Object.keys(loadCommandConfig(invocation).settings.clusters ?? {})

const listClusterNames = async (invocation: Invocation): Promise<readonly string[]> => [
  ...listConfiguredClusterNames(invocation),
  ...(await openLabLookup(invocation.env)).list(),
]

/** The names of backups, newest first, from one listing of the store that the line or the configuration names. */
const listBackupNames = async (invocation: Invocation, words: readonly string[]): Promise<readonly string[]> =>
  withStore(withoutOutageWait(chooseBackupStore(applyTypedFlags(invocation, words))), async (store) => {
    const names: string[] = []
    for await (const { name } of store.list({}, abortAfter(COMPLETION_TIMEOUT_MS)))
      if (name.endsWith(MANIFEST_SUFFIX)) names.push(name.slice(0, -MANIFEST_SUFFIX.length))
    // Sorted by time, which is the end of each name.
    return names.sort((one, other) => (one.replace(/^\D+/, '') < other.replace(/^\D+/, '') ? 1 : -1))
  })

/** Asks the platform of the line's cluster for the names of its brokers. A rebuild takes every node. */
const listNodeNamesForCompletion = (invocation: Invocation, words: readonly string[]): Promise<readonly string[]> => {
  const { globals } = applyTypedFlags(
    invocation,
    words.map((word) => word.replace(/^--name(?==|$)/, '--cluster')),
  )
  const place = ['namespace', 'release', 'context', 'project'].map((name) => [name, findFlagValue(words, `--${name}`)])
  const signal = abortAfter(COMPLETION_TIMEOUT_MS)
  const interruption = { ...invocation.interruption, signal }
  const typed = { ...invocation, globals, options: omitUndefined(Object.fromEntries(place)), interruption }
  return withWorld(typed, 'read', async ({ ports }) =>
    (await ports.platform.members(signal))
      .filter(({ roles }) => roles.includes('broker') || words.includes('complete-loss'))
      .map(({ name }) => name),
  )
}

/** Lists the faults for the scenario on the command line, or else all faults. */
const listFaultWords = (words: readonly string[]): readonly CompletionWord[] => {
  if (words.includes('failover')) return toCompletionWords(PAIR_DRILL_FAULTS)
  const scenario = ALL_SCENARIOS.find(({ id, aliases = [] }) => [id, ...aliases].some((name) => words.includes(name)))
  return toCompletionWords(
    scenario === undefined ? ALL_FAULTS : ALL_FAULTS.filter((fault) => fault in scenario.drill.faults),
  )
}

type NameLookup = (words: readonly string[]) => Promise<readonly CompletionWord[]> | readonly CompletionWord[]

/** Returns the function that looks up names. A lookup that fails offers nothing, so the line stays as it is. */
const createNameSource = (invocation: Invocation): CompletionNameSource => {
  const lookups: Readonly<Record<CompletionLookup, NameLookup>> = {
    clusters: async (words) => toCompletionWords(await listClusterNames(applyTypedFlags(invocation, words))),
    configured: (words) => toCompletionWords(listConfiguredClusterNames(applyTypedFlags(invocation, words))),
    backups: async (words) =>
      toCompletionWords(
        compact([
          !words.includes('--backup') && 'latest',
          ...(await listBackupNames(invocation, words).catch(() => [])),
        ]),
      ),
    runs: async () => toCompletionWords((await openLocalState(invocation.env)).store.list().slice(0, MAX_OFFERED_RUNS)),
    pairs: async (words) =>
      toCompletionWords((await listPairs(applyTypedFlags(invocation, words))).map(({ name }) => name)),
    nodes: async (words) => toCompletionWords(await listNodeNamesForCompletion(invocation, words)),
    faults: listFaultWords,
    guards: () => Object.values(GUARDS).map(({ name }) => ({ word: name })),
    // The first three effects (read, notify and probe) need no approval, so --allow has no use for them.
    effects: () => toCompletionWords(EFFECTS.slice(3)),
    scenarios: (words) => [
      ...(words.includes('drill') ? ALL_SCENARIOS : NAMED_SCENARIOS).flatMap(({ id, aliases = [], title }) =>
        [id, ...aliases].map((word) => ({ word, description: title })),
      ),
      ...toCompletionWords(
        compact([
          (words.includes('drill') || words.includes('show')) && 'failover',
          words.includes('show') && 'failback',
        ]),
      ),
    ],
  }
  return async (lookup, words) => {
    try {
      return await lookups[lookup](words)
    } catch {
      return []
    }
  }
}

/** Names that are looked up when Tab is pressed. */
type CompletionLookup =
  'clusters' | 'configured' | 'nodes' | 'pairs' | 'backups' | 'runs' | 'faults' | 'guards' | 'effects' | 'scenarios'

interface CompletionWord {
  readonly word: string
  readonly description?: string
}

interface CompletionOffer {
  readonly words: readonly CompletionWord[]
  /** The shell completes names of files. */
  readonly files: boolean
}

export type CompletionNameSource = (
  lookup: CompletionLookup,
  line: readonly string[],
) => Promise<readonly CompletionWord[]>

const NO_OFFER: CompletionOffer = { words: [], files: false }
const FILE_OFFER: CompletionOffer = { words: [], files: true }

const takesValue = (option: Option): boolean => option.required || option.optional
const getPlaceholder = ({ flags }: Option): string => /[<[]([^\]>]+)[\]>]/.exec(flags)?.[1] ?? ''

/** A placeholder is the name of a flag's value in the help, such as `file` in `--config <file>`. */
const FILE_PLACEHOLDERS = new Set(['file', 'path', 'paths', 'where', 'store', 'baseline'])
const LOOKUP_BY_PLACEHOLDER: Readonly<Record<string, CompletionLookup>> = {
  cluster: 'clusters',
  run: 'runs',
  guard: 'guards',
  effects: 'effects',
  effect: 'effects',
}
const LOOKUP_BY_FLAG: Readonly<Record<string, CompletionLookup>> = {
  '--cluster': 'clusters',
  '--name': 'clusters',
  '--backup-of': 'configured',
  '--backup': 'backups',
  '--broker': 'nodes',
  '--gone': 'nodes',
  '--fault': 'faults',
}
const LOOKUP_BY_ARGUMENT: Readonly<Record<string, CompletionLookup>> = {
  scenario: 'scenarios',
  pair: 'pairs',
  fault: 'faults',
  backup: 'backups',
  run: 'runs',
}

const completeOptionValue = async (
  option: Option,
  names: CompletionNameSource,
  line: readonly string[],
): Promise<CompletionOffer> => {
  const lookup = LOOKUP_BY_FLAG[option.long ?? ''] ?? LOOKUP_BY_PLACEHOLDER[getPlaceholder(option)]
  if (lookup !== undefined) return { words: await names(lookup, line), files: false }
  if (option.argChoices !== undefined) return { words: toCompletionWords(option.argChoices), files: false }
  return FILE_PLACEHOLDERS.has(getPlaceholder(option)) ? FILE_OFFER : NO_OFFER
}

const completeArgument = async (
  argument: Argument,
  names: CompletionNameSource,
  line: readonly string[],
  program: Command,
): Promise<CompletionOffer> => {
  const name = argument.name()
  const lookup = LOOKUP_BY_ARGUMENT[name]
  if (lookup !== undefined) return { words: await names(lookup, line), files: false }
  if (argument.argChoices !== undefined) return { words: toCompletionWords(argument.argChoices), files: false }
  if (name === 'shell') return { words: toCompletionWords(SCRIPT_BY_SHELL.keys()), files: false }
  if (name === 'topic')
    return {
      words: [...toCompletionWords(['exit-codes', 'guards', 'faults', 'words']), ...listSubcommands(program)],
      files: false,
    }
  return FILE_PLACEHOLDERS.has(name) ? FILE_OFFER : NO_OFFER
}

const listSubcommands = (command: Command): readonly CompletionWord[] =>
  command.commands.map((child) => ({ word: child.name(), description: child.description() }))

interface CursorPosition {
  readonly command: Command
  /** The number of arguments that the line already has. */
  readonly given: number
  /** The option whose value comes next. */
  readonly open: Option | null
}

const findOption = (command: Command, program: Command, flag: string): Option | undefined =>
  [...command.options, ...program.options].find(({ long, short }) => flag === long || flag === short)

/** Finds the command, argument or flag value that the cursor is at. It loads only the commands on the line. */
const locateCursor = async (program: Command, words: readonly string[]): Promise<CursorPosition> => {
  let command = program
  let argumentCount = 0
  let openOption: Option | null = null
  for (const word of words) {
    // This word is the value of the flag before it. An optional value cannot begin with a dash.
    if (openOption !== null && (openOption.required || !word.startsWith('-'))) {
      openOption = null
      continue
    }

    openOption = null
    if (word.startsWith('-')) {
      const option = word.includes('=') ? undefined : findOption(command, program, word)
      if (option !== undefined && takesValue(option)) openOption = option
      continue
    }

    const child =
      argumentCount === 0
        ? (command.commands.find((each) => each.name() === word) ?? findVariant(command, word))
        : undefined
    if (child === undefined) argumentCount += 1
    else command = await loadCommand(child)
  }

  return { command, given: argumentCount, open: openOption }
}

const listUnusedFlags = (command: Command, program: Command, words: readonly string[]): readonly CompletionWord[] =>
  [...command.options, ...(command === program ? [] : program.options)].flatMap(
    ({ long, short, description, hidden }) =>
      long === undefined || hidden || words.includes(long) || (short !== undefined && words.includes(short))
        ? []
        : [{ word: long, description }],
  )

/** Adapts an offer to a value that is a list with commas. Only the last item is completed. */
const completeListItem = ({ words, files }: CompletionOffer, current: string): CompletionOffer => {
  const before = current.slice(0, current.lastIndexOf(',') + 1)
  const typedItems = before.split(',')
  if (before === '') return { files, words }
  const unused = words.filter(({ word }) => !typedItems.includes(word))
  return { files, words: unused.map((each) => ({ ...each, word: `${before}${each.word}` })) }
}

/**
 * Returns the suggestions for a command line. `line` has the words after `kdr`; the last one is incomplete and may be
 * empty.
 */
export const completeCommandLine = async (
  program: Command,
  line: readonly string[],
  names: CompletionNameSource,
): Promise<CompletionOffer> => {
  // After `kdr help`, complete the rest as a command line of its own, but offer no flags.
  if (line[0] === 'help' && line.length > 2) {
    const offer = await completeCommandLine(program, line.slice(1), names)
    return { files: false, words: offer.words.filter(({ word }) => !word.startsWith('-')) }
  }

  const words = line.slice(0, -1)
  const current = line.at(-1) ?? ''
  const { command, given: argumentCount, open: openOption } = await locateCursor(program, words)

  const keepMatching = ({ words: all, files }: CompletionOffer): CompletionOffer => ({
    files,
    words: all.filter(({ word }) => word.startsWith(current)),
  })

  // Complete the value in `--flag=value`.
  const [flag = '', attachedValue] = current.startsWith('--') ? current.split(/=(.*)/s) : []
  if (attachedValue !== undefined) {
    const option = findOption(command, program, flag)
    const offer =
      option === undefined ? NO_OFFER : completeListItem(await completeOptionValue(option, names, words), attachedValue)
    return keepMatching({ files: false, words: offer.words.map((each) => ({ ...each, word: `${flag}=${each.word}` })) })
  }

  // Complete the value in `--flag value`. If it is optional and nothing fits, the word may be something else.
  if (openOption !== null) {
    const offer = keepMatching(completeListItem(await completeOptionValue(openOption, names, words), current))
    if (openOption.required || offer.words.length > 0 || offer.files) return offer
  }
  if (current.startsWith('-')) return keepMatching({ words: listUnusedFlags(command, program, words), files: false })

  // Complete an argument or a subcommand. If there is none to offer and the word is empty, offer the flags.
  const argument =
    command.registeredArguments[argumentCount] ??
    (command.registeredArguments.at(-1)?.variadic ? command.registeredArguments.at(-1) : undefined)
  const offer = argument === undefined ? NO_OFFER : await completeArgument(argument, names, words, program)
  const all = keepMatching({
    files: offer.files,
    words: [...(argumentCount === 0 ? listSubcommands(command) : []), ...offer.words],
  })
  return all.words.length > 0 || all.files || current !== ''
    ? all
    : { words: listUnusedFlags(command, program, words), files: false }
}

// The scripts that bash, zsh and fish load. Each calls `kdr completion words`, which prints one suggestion a line, with
// a blank before its description. The line `:files` tells the shell to complete names of files.

const BASH_SCRIPT = `# kdr completion for bash: source <(kdr completion bash)
# shellcheck disable=SC2207 # The bash of macOS has no mapfile.
_kdr() {
  local IFS=$'\\n' word current="\${COMP_WORDS[COMP_CWORD]}"
  local line=("\${COMP_WORDS[@]:1:COMP_CWORD}") offered
  # bash takes --flag=value apart.
  [[ $current == = ]] && current=
  offered=($(kdr completion words -- "\${line[@]}" 2> /dev/null))
  COMPREPLY=()
  for word in "\${offered[@]}"; do
    if [[ $word == :files ]]; then
      compopt -o filenames 2> /dev/null
      COMPREPLY=($(compgen -f -- "$current"))
    else
      COMPREPLY+=("\${word%% *}")
    fi
  done
}
complete -F _kdr kdr
`

const ZSH_SCRIPT = `#compdef kdr
# kdr completion for zsh: source <(kdr completion zsh)
_kdr() {
  local -a offered shown names
  local each
  offered=("\${(@f)$(kdr completion words -- "\${(@)words[2,CURRENT]}" 2> /dev/null)}")
  for each in "\${offered[@]}"; do
    [[ -n $each ]] || continue
    if [[ $each == :files ]]; then _files; return; fi
    names+=("\${each%% *}")
    shown+=("\${each/ /  -- }")
  done
  (( \${#names} )) && compadd -l -d shown -a names
}
if [[ $funcstack[1] == _kdr ]]; then _kdr "$@"; else compdef _kdr kdr; fi
`

const FISH_SCRIPT = `# kdr completion for fish: kdr completion fish > ~/.config/fish/completions/kdr.fish
function __kdr_offer
  set -l line (commandline -opc) (commandline -ct)
  set -l offered (kdr completion words -- $line[2..-1] 2> /dev/null)
  if contains -- :files $offered
    __fish_complete_path (commandline -ct)
  else
    string replace ' ' \\t -- $offered
  end
end
complete -c kdr -f -a '(__kdr_offer)'
`

const SCRIPT_BY_SHELL = new Map(Object.entries({ bash: BASH_SCRIPT, zsh: ZSH_SCRIPT, fish: FISH_SCRIPT }))

export const run = async (invocation: Invocation): Promise<ExitName> => {
  const { args, program, terminal } = invocation
  const shell = args[0] ?? ''
  // Take the words exactly as they were typed, because an empty last word counts.
  const words = program.commands.find((command) => command.name() === 'completion')?.args.slice(1) ?? []
  if (shell === 'words') {
    const offer = await completeCommandLine(program, words.length === 0 ? [''] : words, createNameSource(invocation))
    for (const { word, description } of offer.words)
      terminal.out(description === undefined ? word : `${word} ${description}`)
    if (offer.files) terminal.out(':files')
    return 'ok'
  }

  const script = SCRIPT_BY_SHELL.get(shell)
  if (script === undefined) throw usageError(`there is no completion for ${shell}`, 'name bash, zsh or fish')
  terminal.file(...script.trimEnd().split('\n'))
  return 'ok'
}
