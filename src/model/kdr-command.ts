// The commands that kdr advises, and their one printer. It adds the flags that select this process's cluster,
// configuration, store and timeout, so that a command can be pasted as it is: without them it would work on the default
// cluster. The command line sets the selection. It changes only how advice is spelt, never what is advised.
import { formatInstant, type Instant, type Millis, minutes, seconds } from '../units.ts'
import { shellQuote } from './escaping.ts'
import { isUnknownBecause, type Known } from './known.ts'

/**
 * `cluster`: all flags that name a cluster. `name`: only `--cluster`. `argument`: neither, if the command has an
 * argument, which names a run or a pair.
 */
type Selector = 'cluster' | 'name' | 'argument' | 'config' | 'store' | 'store-as-of' | 'timeout' | 'deployment'

const ON_CLUSTER: readonly Selector[] = ['cluster', 'config', 'store', 'timeout']
const ON_STORE: readonly Selector[] = ['name', 'config', 'store']
const ON_PAIR: readonly Selector[] = ['argument', 'name', 'config', 'store', 'timeout']

/** Every command, and the parts of the selection that it gets. */
export const COMMAND_SELECTORS = {
  diagnose: [...ON_CLUSTER, 'deployment'],
  recover: [...ON_CLUSTER, 'deployment', 'store-as-of'],
  failover: ON_PAIR,
  failback: ON_PAIR,
  show: ['cluster', 'config', 'timeout'],
  verify: ON_CLUSTER,
  assess: ON_CLUSTER,
  // A drill breaks the cluster that it is given.
  drill: ['config'],
  'runs list': ['config', 'store'],
  'runs show': ['config', 'store'],
  'runs report': ['argument', ...ON_STORE],
  'runs handover': ['argument', ...ON_STORE, 'timeout'],
  'runs resume': ['argument', ...ON_CLUSTER, 'deployment'],
  'runs sync': ['config', 'store'],
  objectives: ['config', 'store'],
  contacts: ['name', 'config'],
  escalate: ['name', 'config'],
  protect: ON_CLUSTER,
  'backup create': ON_CLUSTER,
  'backup seal': ON_STORE,
  'backup list': [...ON_STORE, 'store-as-of'],
  'backup show': [...ON_STORE, 'store-as-of'],
  'backup verify': ['cluster', 'config', 'store', 'store-as-of'],
  'backup restore': [...ON_CLUSTER, 'store-as-of'],
  'backup prune': ON_STORE,
  'schemas export': ['cluster', 'config', 'timeout'],
  doctor: ON_CLUSTER,
  readiness: ON_CLUSTER,
  'readiness install': ['cluster', 'config', 'store'],
  clusters: ['config'],
  'config init': [],
  'config check': ['config'],
  'config show': ['config'],
  'config steps': ['name', 'config'],
  'config schema': [],
  'lab up': [],
  'lab status': [],
  'lab break': [],
  'lab down': [],
  completion: [],
  help: [],
} as const satisfies Readonly<Record<string, readonly Selector[]>>

type CommandPath = keyof typeof COMMAND_SELECTORS
type PathWords<Path> = Path extends `${infer Group} ${infer Name}` ? [Group, Name] : [Path]

/** The words after `kdr`. A word in capitals, as FILE, is for the operator to fill in. */
export type KdrCommand = readonly [...PathWords<CommandPath>, ...(readonly (string | number)[])]

interface SelectedCluster {
  /** undefined: kdr has only the flags so far. */
  readonly name: string | undefined
  /** undefined: `--cluster` and its name. */
  readonly flags?: readonly string[] | undefined
  /** During a move: its run has the name of this pair. */
  readonly pair?: string
  /** The file that describes it, as the journal of a run names it. */
  readonly config?: string | undefined
}

/** What the operator's command selects. */
export interface CommandSelection {
  readonly cluster?: SelectedCluster | undefined
  readonly config?: string | undefined
  readonly store?: string | undefined
  readonly deployment?: readonly string[] | undefined
  readonly storeAsOf?: Instant | undefined
  readonly timeout?: Millis | undefined
}

/** One for the whole process, as its command line is. null: no command runs. */
let selection: CommandSelection | null = null

export const setCommandSelection = (given: CommandSelection | null): void => {
  selection = given
}

/** For what the running command learns later, such as the cluster that it has found. */
export const refineCommandSelection = (more: CommandSelection): void => {
  selection &&= { ...selection, ...more }
}

const findSelectors = (words: readonly string[]): readonly Selector[] => {
  const table: Readonly<Record<string, readonly Selector[]>> = COMMAND_SELECTORS
  return words.includes('--help') ? [] : (table[words.slice(0, 2).join(' ')] ?? table[words[0] ?? ''] ?? [])
}

/** They cannot stand beside `--cluster`. */
const LOCATING_FLAGS = ['--bootstrap', '--namespace', '--context', '--project']

const listClusterFlags = (words: readonly string[], { name, flags, pair }: SelectedCluster): readonly string[] => {
  const selectors = findSelectors(words)
  if (selectors.includes('argument') && words[words[0] === 'runs' ? 2 : 1]?.startsWith('-') === false) return []
  if (words.some((word) => LOCATING_FLAGS.includes(word))) return []
  if (selectors.includes('argument') && pair !== undefined) return ['--cluster', pair]
  const byName = name === undefined ? [] : ['--cluster', name]
  if (selectors.includes('cluster')) return flags ?? byName
  return selectors.includes('name') ? byName : []
}

const formatTimeout = (timeout: Millis): string =>
  timeout % minutes(1) === 0 ? `${timeout / minutes(1)}m` : `${timeout / seconds(1)}s`

/**
 * The words with the selection, for JSON. No words stay none. The selected cluster replaces a `--cluster` among them: a
 * survey knows only the platform's name for it. Their other flags win over the selection.
 */
export const addSelection = (words: readonly string[], cluster = selection?.cluster): readonly string[] => {
  const selectors = findSelectors(words)
  const clusterFlags = cluster === undefined ? [] : listClusterFlags(words, cluster)
  const at = clusterFlags.length === 0 ? -1 : words.indexOf('--cluster')
  const flag = (name: Selector, value: string | undefined) =>
    value === undefined || !selectors.includes(name) || words.includes(`--${name}`) ? [] : [`--${name}`, value]
  return [
    ...(at < 0 ? [...words, ...clusterFlags] : words.toSpliced(at, 2, ...clusterFlags)),
    ...flag('config', selection?.config ?? (words[0] === 'runs' ? undefined : selection?.cluster?.config)),
    ...flag('store', selection?.store),
    ...(selection?.deployment ?? []).flatMap((path) => flag('deployment', path)),
    ...flag('store-as-of', selection?.storeAsOf === undefined ? undefined : formatInstant(selection.storeAsOf)),
    ...flag('timeout', selection?.timeout === undefined ? undefined : formatTimeout(selection.timeout)),
  ]
}

/** The shell line for words that are data, as those of a diagnosis. */
export const formatKdrCommand = (words: readonly string[], cluster?: SelectedCluster): string =>
  ['kdr', ...addSelection(words, cluster)].map(shellQuote).join(' ')

/** The shell line of a command. Call it inside a function: while modules load, nothing is selected yet. */
export const kdr = (...command: KdrCommand): string => formatKdrCommand(command.map(String))

/** The same for a cluster that need not be the selected one, as a side of a pair. */
export const kdrOn = (name: string, ...command: KdrCommand): string => formatKdrCommand(command.map(String), { name })

/** After a timeout. Beyond 2 min, more time is no longer the likely cure. */
export const adviseLongerTimeout = (): string => {
  const longer = [seconds(30), minutes(2)].find((each) => each > (selection?.timeout ?? 0))
  return longer === undefined ? kdr('doctor') : kdr('diagnose', '--timeout', formatTimeout(longer))
}

/** For a value that a step needs and kdr could not read. */
export const adviseOnUnknown = (unread: Known<unknown> & { readonly known: false }): string =>
  unread.hint ?? (isUnknownBecause(unread, 'timeout') ? adviseLongerTimeout() : kdr('doctor'))

/** For a text that speaks of a command and does not advise it. */
export const nameCommand = (path: CommandPath): string => `kdr ${path}`

const ARGUMENT_SOURCE = String.raw`(?:'[^']*'|\\'|[^\s'])+`
/** A command with its label, as `Next:`, and up to its last flag; or else one word. */
const UNBREAKABLE_PATTERN = new RegExp(
  String.raw`(?<=^| )(?:(?:^\w+: +)?\S*kdr (?:${Object.keys(COMMAND_SELECTORS).join('|')})(?: ${ARGUMENT_SOURCE}(?<![,;:.])){0,2}?` +
    `(?: --?[a-z][a-z-]*(?: (?!-)${ARGUMENT_SOURCE})?)+)?[^ ]*`,
  'g',
)

/** Splits a text at blanks, except within a command: pasted without its last flags, it would select another cluster. */
export const splitOutsideCommands = (text: string): readonly string[] => text.match(UNBREAKABLE_PATTERN) ?? []
