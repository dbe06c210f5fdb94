// Completes the kdr commands that kdr advises. Such a command starts as a list of plain words, such as `diagnose`.
// Before it is printed (spelt), it gets the operator's selection: the flags that choose the cluster, the configuration,
// the backup store and the timeout. advice.ts puts commands into texts.
import type { AdvisedCommand } from '../message.ts'
import { formatInstant, type Instant, type Millis, minutes, seconds } from '../units.ts'
import { shellQuote } from './escaping.ts'
import { keepChoices } from './typed-command.ts'

/**
 * Names a part of the selection that a command accepts. `cluster` means all flags that name a cluster, and `name` means
 * only `--cluster`. `argument` means that the command gets neither of these if it has an argument, because the argument
 * then names a run or a pair of clusters.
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
  // A drill never gets the selected cluster, because it would break that cluster.
  drill: ['config'],
  'runs list': ['config', 'store'],
  'runs show': ['config', 'store'],
  'runs report': ['argument', ...ON_STORE],
  'runs handover': ['argument', ...ON_STORE, 'timeout'],
  'runs resume': ['argument', ...ON_CLUSTER, 'deployment'],
  'runs abandon': ['argument', ...ON_CLUSTER, 'deployment'],
  'runs translate': ['config', 'store'],
  'runs sync': ['config', 'store'],
  objectives: ['config', 'store'],
  contacts: ['name', 'config'],
  escalate: ['name', 'config'],
  protect: ON_CLUSTER,
  'backup create': ON_CLUSTER,
  'backup seal': ON_STORE,
  'backup list': [...ON_STORE, 'store-as-of'],
  'backup show': [...ON_STORE, 'store-as-of'],
  'backup read': [...ON_STORE, 'store-as-of'],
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

export interface SelectedCluster {
  /** The cluster's name, or undefined if kdr has only the flags so far. */
  readonly name: string | undefined
  /** The flags that select the cluster. The default is `--cluster` with its name. */
  readonly flags?: readonly string[] | undefined
  /** The name of the pair of clusters, during a failover or a failback. */
  readonly pair?: string
  /** The configuration file that describes the cluster, as the journal of a run names it. */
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
  /** The words of the operator's command, or of the one that began a resumed run. A repetition keeps their choices. */
  readonly typed?: readonly string[] | undefined
  /** Collects each command that is spelt with this selection, so that a screen or a journal finds it in a string. */
  readonly spelt?: Set<string>
}

const findSelectors = (words: readonly string[]): readonly Selector[] => {
  const table: Readonly<Record<string, readonly Selector[]>> = COMMAND_SELECTORS
  // A drill with --backup-of only reads the real store. Any other drill must not get it, as it would write backups
  // there.
  if (words[0] === 'drill' && words.includes('--backup-of')) return ['config', 'store']
  return words.includes('--help') ? [] : (table[words.slice(0, 2).join(' ')] ?? table[words[0] ?? ''] ?? [])
}

/** The flags that locate a cluster. Only `--context` can be combined with `--cluster`. */
const LOCATING_FLAGS = ['--bootstrap', '--namespace', '--context', '--project']

/** The flags that say how one machine reaches the cluster. */
export const MACHINE_FLAGS = [...LOCATING_FLAGS, '--release', '--kafka-user', '--command-config', '--config']

/** Removes these flags and their values from the words of a command. */
export const omitFlags = (words: readonly string[], flags: readonly string[]): readonly string[] =>
  words.filter((word, at) => !flags.includes(word.replace(/=.*/s, '')) && !flags.includes(words[at - 1] ?? ''))

/** Returns the flags that make this command work on the selected cluster. The list is empty if it needs none. */
const listClusterFlags = (words: readonly string[], { name, flags, pair }: SelectedCluster): readonly string[] => {
  const selectors = findSelectors(words)
  // The word after the command's name is its argument, unless it is a flag. An argument already names the cluster.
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
 * Adds the flags of the operator's selection to the words of a command. The selected cluster replaces a `--cluster`
 * among the words, which has the platform's name for the cluster and not the operator's. Any other flag among the words
 * wins over the selection. The `choices` come right after the cluster.
 */
export const addSelection = (
  words: readonly string[],
  selection?: CommandSelection,
  choices: readonly string[] = [],
) => {
  const cluster = selection?.cluster
  const selectors = findSelectors(words)
  const clusterFlags = cluster === undefined ? [] : listClusterFlags(words, cluster)
  const clusterFlagIndex = clusterFlags.length === 0 ? -1 : words.indexOf('--cluster')
  const toFlag = (name: Selector, value: string | undefined) =>
    value === undefined || !selectors.includes(name) || words.includes(`--${name}`) ? [] : [`--${name}`, value]
  return [
    ...(clusterFlagIndex < 0 ? [...words, ...clusterFlags] : words.toSpliced(clusterFlagIndex, 2, ...clusterFlags)),
    ...choices,
    ...toFlag('config', selection?.config ?? (words[0] === 'runs' ? undefined : selection?.cluster?.config)),
    ...toFlag('store', selection?.store),
    ...(selection?.deployment ?? []).flatMap((path) => toFlag('deployment', path)),
    ...toFlag('store-as-of', selection?.storeAsOf === undefined ? undefined : formatInstant(selection.storeAsOf)),
    ...toFlag('timeout', selection?.timeout === undefined ? undefined : formatTimeout(selection.timeout)),
  ]
}

/** The timeouts that kdr advises in turn. If 2 min were not enough, it advises `kdr doctor` instead. */
const LONGER_TIMEOUTS = [seconds(30), minutes(2)]

/** Returns the words of the command to advise after a timeout of `current` has passed. */
export const chooseLongerTimeout = (current: Millis = 0): readonly string[] => {
  const longer = LONGER_TIMEOUTS.find((each) => each > current)
  return longer === undefined ? ['doctor'] : ['diagnose', '--timeout', formatTimeout(longer)]
}

/**
 * Returns all words of a command, as this operator has to type them. If the command already names its cluster
 * (`hasCluster`), the selected one is not added. The advice to try a longer timeout gets one that is longer than the
 * operator's.
 */
export const resolveCommand = (command: AdvisedCommand, selection?: CommandSelection): readonly string[] => {
  const { words, hasCluster, choices } = keepChoices(command, selection?.typed)
  return addSelection(
    words.join() === chooseLongerTimeout().join() ? chooseLongerTimeout(selection?.timeout) : words,
    hasCluster ? { ...selection, cluster: { name: undefined, config: selection?.cluster?.config } } : selection,
    choices,
  )
}

const toKdrShellLine = (words: readonly string[]): string => ['kdr', ...words].map(shellQuote).join(' ')

export const spellCommand = (command: AdvisedCommand, selection?: CommandSelection): string =>
  toKdrShellLine(resolveCommand(command, selection))

const ARGUMENT_SOURCE = String.raw`(?:'[^']*'|\\'|[^\s'])+`
const ARGUMENT_PATTERN = new RegExp(ARGUMENT_SOURCE, 'g')

/** The reverse of `shellQuote`, for a whole line. */
export const splitShellWords = (line: string): readonly string[] =>
  (line.match(ARGUMENT_PATTERN) ?? []).map((word) => word.replace(/'([^']*)'|\\(')/g, '$1$2'))

/** Returns the name of a command, for a text that mentions it without advising it. */
export const nameCommand = (path: CommandPath): string => `kdr ${path}`

/**
 * Matches a piece of text that must stay on one line: a kdr command up to its last flag, with a label such as `Next:`
 * before it, or else a single word. A pattern is needed because older journals have their commands only as text.
 */
const UNBREAKABLE_PATTERN = new RegExp(
  String.raw`(?<=^| )(?:(?:^\w+: +)?\S*kdr (?:${Object.keys(COMMAND_SELECTORS).join('|')})(?: ${ARGUMENT_SOURCE}(?<![,;:.])){0,2}?` +
    `(?: --?[a-z][a-z-]*(?: (?!-)${ARGUMENT_SOURCE})?)+)?[^ ]*`,
  'gu',
)

/** Splits a text at blanks, except within a command: pasted without its last flags, it would select another cluster. */
export const splitOutsideCommands = (text: string): readonly string[] => text.match(UNBREAKABLE_PATTERN) ?? []
