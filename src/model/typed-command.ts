// Decides which of the operator's flags an advised command repeats. Advice such as "then run kdr recover complete-loss
// again" is written without flags. If it is the command that the operator has typed, it gets the operator's choices,
// such as --backup: without them it would ask for something else.
//
// Only the listed flags are repeated. Grants, --force, --unfenced, --take-over and --step answer one attempt, so they
// are never among them.
import { unique } from '../collections.ts'
import type { AdvisedCommand } from '../message.ts'
import { getRestoreFlag, listRestoreOptions } from './restore-flags.ts'
import { SCENARIO_FLAG_ROWS } from './scenario-flags.ts'

const listRestoreFlags = (...test: Parameters<typeof listRestoreOptions>) =>
  listRestoreOptions(...test).map(getRestoreFlag)

const listScenarioWords = (test: (row: (typeof SCENARIO_FLAG_ROWS)[number]) => unknown) =>
  SCENARIO_FLAG_ROWS.filter(test).map(({ word }) => word)

/** The choices of a complete loss that `kdr backup restore` has too. */
const LOAD_CHOICES = listRestoreFlags(({ advice, needsLoad }) => advice === 'always' || needsLoad)

const CHOICE_SWITCHES = [
  ...listRestoreFlags(({ flag }) => !flag.includes(' ')),
  ...listScenarioWords(({ flag }) => !flag.includes(' ')),
  ...['--dry-run', '--assume-failure', '--replay', '--no-replay'],
  ...['--producers-stopped', '--start-applications', '--save-baseline'],
]
const CHOICES = [
  ...[...CHOICE_SWITCHES, ...listRestoreFlags(), '--stall-timeout', '--shard-timeout', '--topics'],
  ...listScenarioWords(() => true),
]
const SWITCHES = [
  ...CHOICE_SWITCHES,
  '--non-interactive',
  '--planned',
  '--close-only',
  '--quiet',
  '--verbose',
  '--no-color',
]

/** Advice with one of these flags is a request of its own, which already says all that it means. */
const OWN_REQUEST_FLAGS = ['--topic', '--topic-prefix', '--topics', '--start-applications', '--close-only', '--help']

/** The flags of each group make one choice together. Advice that names one of them replaces the whole group. */
const FLAG_GROUPS = [
  ['--broker', '--if-needed', '--if-stalled'],
  ['--shard', '--shard-timeout', ...listRestoreFlags(({ isForPods }) => isForPods)],
]

/** Such a group too, except in a restore of a whole backup, which takes both a backup and a time. */
const SOURCE_FLAGS = listScenarioWords(({ choosesSource }) => choosesSource)

/** Splits the words after `kdr` into the arguments, which begin with the command's name, and the flags. */
export const splitCommand = (words: readonly string[]) => {
  const [args, flags] = [[] as string[], [] as { name: string; value: string | undefined; words: string[] }[]]
  for (const rest = [...words]; rest.length > 0;) {
    const [word = '', next = '-'] = rest
    const [name = '', inline] = word.replace(/^-[qv]*n[qv]*$/, '--dry-run').split(/=(.*)/s)
    // The value of --watch is optional. Of the short flags, only -o has a value.
    const hasValue = name === '--watch' ? /^\d/.test(next) : /^--.|^-[nqv]*o$/.test(name) && !SWITCHES.includes(name)
    const own = rest.splice(0, hasValue && inline === undefined ? 2 : 1)
    if (word.startsWith('-'))
      flags.push({ name, value: inline ?? own[1], words: SWITCHES.includes(name) ? [name] : own })
    else args.push(word)
  }
  return { args, flags, find: (name: string) => flags.findLast((flag) => flag.name === name) }
}

type SplitCommand = ReturnType<typeof splitCommand>

/** Names the kind of run that a command begins, such as `recover topic`. Other commands have no name. */
const nameRequest = ({ args, find }: SplitCommand): string | undefined => {
  const line = args.join(' ').replace(/^recover (quorum|controllers)$/, 'recover zookeeper')
  if (line.startsWith('backup restore ')) return args[3] === 'retention' ? 'retention' : 'restore'
  return /^(recover topic|recover.*|verify.*|runs abandon|fail(over|back))/
    .exec(line)?.[0]
    .concat(find('--planned')?.name ?? '')
}

/** Lists the broker, the group and the run that a command is about. */
const listSubjects = ({ args, find }: SplitCommand) => [
  ...['--broker', '--group'].map((name) => find(name)?.value),
  args[0] === 'runs' ? args[2] : undefined,
]

/** Lists the flags that the advised command takes over from the given one, if the operator has typed them. */
const listSharedChoices = (advised: SplitCommand, given: SplitCommand): readonly string[] => {
  const [request, givenRequest] = [nameRequest(advised), nameRequest(given)]
  const namesNoTopic = advised.find('--exclude-topic')?.value === '*'
  if (request === undefined || namesNoTopic || OWN_REQUEST_FLAGS.some(advised.find)) return []
  if (request === 'restore' && givenRequest === 'recover complete-loss') return LOAD_CHOICES
  const subjects = listSubjects(given)
  const hasSameSubject = listSubjects(advised).every(
    (each, at) => each === undefined || each === (subjects[at] ?? each),
  )
  const hasOtherTopic =
    request === 'recover topic' &&
    given.find('--deleted-since') === undefined &&
    advised.args.some((word) => !given.args.includes(word))
  if (request !== givenRequest || !hasSameSubject || hasOtherTopic) return []

  const groups = ['restore', 'recover complete-loss'].includes(request) ? FLAG_GROUPS : [...FLAG_GROUPS, SOURCE_FLAGS]
  const replaced = groups.filter((group) => group.some(advised.find)).flat()
  return CHOICES.filter((name) => !replaced.includes(name))
}

/**
 * Gives an advised command the `choices` of the `typed` command. A flag that the advice names itself wins, but its
 * `--gone` adds to the nodes that the operator has given up, apart from those that it `omits`.
 */
export const keepChoices = (command: AdvisedCommand, typed: readonly string[] = []): AdvisedCommand => {
  if (command.choices !== undefined) return command
  const [advised, given] = [splitCommand(command.words), splitCommand(typed)]
  // A plain `kdr verify` repeats a verification of any part.
  if (command.words.join() === 'verify' && given.args[0] === 'verify' && given.args.length > 1)
    return keepChoices({ ...command, words: given.args }, typed)
  const shared = listSharedChoices(advised, given).filter((name) => !command.omits?.includes(name))
  const kept = given.flags.filter(({ name }) => shared.includes(name))
  if (kept.length === 0) return command

  const typedGone = kept.findLast(({ name }) => name === '--gone')?.value?.split(',') ?? []
  const gone = typedGone.filter((name) => !command.omits?.includes(name))
  const words = command.words.map((word, at) =>
    command.words[at - 1] === '--gone' ? unique([...gone, ...word.split(',')]).join() : word,
  )
  return { ...command, words, choices: kept.flatMap((flag) => (advised.find(flag.name) ? [] : flag.words)) }
}
