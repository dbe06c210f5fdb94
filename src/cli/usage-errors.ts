// Turns the errors of commander, the library that parses the command line, into kdr's usage errors with a helpful hint.
//
// Commander suggests the most similar word even if it means something else, such as `failback` for `rollback`. kdr
// keeps a suggestion only for a plain typing error. Words that people know from other tools get a hint of their own.
import type { CommanderError } from 'commander'
import { isTypingError } from '../config/suggest.ts'
import { type KdrError, usageError } from '../errors.ts'
import { advise, kdr, kdrNext, type Message } from '../model/advice.ts'
import { ALL_SCENARIOS } from '../scenarios/index.ts'
import { adviseOnPractice, formatNamespaceHint } from './flags.ts'
import { SCENARIO_IDS_TEXT } from './tree.ts'

const APPROVAL_HINT =
  'name the effects that you allow, as in --non-interactive --allow restart,change; --dry-run lists them'
const DIAGNOSE_HINT = advise`${kdrNext('diagnose')} says what is broken, and changes nothing`
const UNDO_HINT = advise`${kdrNext('runs', 'show')} lists what the last run has changed. kdr undoes no repair; ${kdr('runs', 'abandon')} undoes the temporary changes of an unfinished run`
const PLAN_HINT = advise`${kdrNext('recover', '--dry-run')} shows the plan, and changes nothing`

const CANCEL_HINT = advise`Ctrl-C stops a run safely. ${kdrNext('runs', 'abandon')} then gives it up, and asks before it undoes the run's temporary changes`
const LIST_HINT = advise`${kdr('clusters')} lists the clusters, ${kdr('backup', 'list')} lists the backups, ${kdr('runs', 'list')} lists the runs`
const VALIDATE_HINT = advise`${kdr('config', 'check')} checks the configuration, ${kdr('verify')} checks the cluster, ${kdr('backup', 'verify', 'latest')} checks a backup`

const SCENARIOS_HINT = advise`the scenarios are ${SCENARIO_IDS_TEXT}; ${kdr('show', 'SCENARIO', '--offline')} prints the steps of one`
const RUN_HINT = advise`${kdrNext('recover')} runs the recovery that fits, and asks before every change; ${kdr('runs', 'list')} lists past runs`

/** Hints for words that people try as a command. No hint suggests a command that changes something without asking. */
const HINT_BY_COMMAND: ReadonlyMap<string, Message> = new Map([
  ...['status', 'health', 'check', 'info'].map((word) => [word, DIAGNOSE_HINT] as const),
  ...['rollback', 'undo', 'revert'].map((word) => [word, UNDO_HINT] as const),
  ...['plan', 'dry-run'].map((word) => [word, PLAN_HINT] as const),
  ...['resume', 'continue', 'runs continue'].map((words) => [words, kdr('runs', 'resume')] as const),
  ...['cancel', 'abort', 'runs cancel', 'runs abort', 'runs stop', 'abandon'].map(
    (words) => [words, CANCEL_HINT] as const,
  ),
  ...['history', 'runs history', 'runs ls'].map((words) => [words, kdr('runs', 'list')] as const),
  ...['backup ls', 'backup history'].map((words) => [words, kdr('backup', 'list')] as const),
  ...['lab ls', 'lab list'].map((words) => [words, kdr('lab', 'status')] as const),
  ...['ls', 'list'].map((word) => [word, LIST_HINT] as const),
  ...['scenarios', 'runbooks'].map((word) => [word, SCENARIOS_HINT] as const),
  ...['demo', 'simulate', 'tutorial'].map((word) => [word, adviseOnPractice()] as const),
  ...['run', 'execute'].map((word) => [word, RUN_HINT] as const),
  ['validate', VALIDATE_HINT],
  ['config validate', kdr('config', 'check')],
  ['config ls', kdr('config', 'show')],
  ['backup validate', kdr('backup', 'verify', 'latest')],
  ...['report', 'postmortem', 'runs postmortem'].map((words) => [words, kdr('runs', 'report')] as const),
  ['schemas import', kdr('recover', 'schema-registry', '--schemas', 'FILE', '--dry-run')],
  // The words of kafka-backup-script.sh, the old script.
  ['backup full', kdr('backup', 'create', '--full')],
  ['backup incremental', kdr('backup', 'create', '--incremental')],
  ...['cleanup', 'backup cleanup'].map((words) => [words, kdr('backup', 'prune', '--dry-run')] as const),
  ['handover', kdr('runs', 'handover')],
  ['init', kdr('config', 'init')],
  ['restore', kdr('backup', 'restore', '--help')],
  ['version', 'kdr --version'],
])

const NAMESPACE_HINT = formatNamespaceHint('NAME')

/** Hints for flags that people know from other tools. */
const HINT_BY_FLAG: ReadonlyMap<string, string> = new Map([
  ...['-y', '--yes', '--auto-approve', '-auto-approve', '--assume-yes'].map((flag) => [flag, APPROVAL_HINT] as const),
  ...['--ci', '--no-input', '--batch'].map((flag) => [flag, APPROVAL_HINT] as const),
  ['-n', NAMESPACE_HINT],
  ['--kubeconfig', 'set the variable KUBECONFIG to that file; --context chooses one of its contexts'],
])

const isScenarioName = (word: string): boolean =>
  ALL_SCENARIOS.some(({ id, aliases = [] }) => [id, ...aliases].includes(word))

/** Drills and dry runs both rehearse a recovery, so people try the flags of one with the other. */
const adviseOnFlag = (flag: string, argv: readonly string[]): Message | undefined => {
  const scenario = argv.find(isScenarioName) ?? 'single-broker'
  const practice = adviseOnPractice(scenario)
  if (argv.includes('drill') && flag === '--dry-run')
    return advise`${kdrNext('recover', scenario, '--dry-run', '--assume-failure')} shows the plan, and changes nothing; ${practice}`
  if (argv.includes('recover') && flag === '--simulated') return practice
  if (argv.includes('recover') && flag === '--ask')
    return advise`remove --ask: at a terminal, a recovery always asks; ${practice}`
  return HINT_BY_FLAG.get(flag)
}

const adviseOnCommand = (word: string, argv: readonly string[]): Message | undefined => {
  // After a command group, as in `kdr lab status`, the word may mean something else.
  const groups = ['runs', 'backup', 'schemas', 'config', 'lab']
  const group = argv.slice(0, argv.indexOf(word)).find((each) => groups.includes(each))
  if (group !== undefined) return HINT_BY_COMMAND.get(`${group} ${word}`) ?? `kdr ${group} --help lists its commands`

  return isScenarioName(word)
    ? advise`${kdrNext('recover', word, '--dry-run')} shows the plan; without --dry-run, kdr recovers and asks before every change`
    : HINT_BY_COMMAND.get(word)
}

/** Returns the hint for an error, if kdr has one. `quoted` is the word that commander's message has in quotes. */
const findUsageHint = ({ code }: CommanderError, quoted: string, argv: readonly string[]): Message | undefined => {
  if (code === 'commander.unknownCommand') return adviseOnCommand(quoted, argv)
  if (argv.includes('drill') && argv.includes('--list')) return `a drill plays one of these: ${SCENARIO_IDS_TEXT}`
  if (code === 'commander.invalidArgument' && quoted === 'full' && argv.includes('restore'))
    return 'write all instead of full: it restores the metadata and the data'
  if (code === 'commander.unknownOption') return adviseOnFlag(quoted.replace(/=.*/s, ''), argv)
  if (code === 'commander.excessArguments' && argv.includes('-n')) return NAMESPACE_HINT
  if (code === 'commander.missingArgument' && quoted === 'scenario')
    return advise`${SCENARIO_IDS_TEXT}: ${kdr('diagnose')} says which one fits`
  return undefined
}

/** Converts an error of commander into a usage error with a hint. `argv` has the words after `kdr`. */
export const toUsageError = (error: CommanderError, argv: readonly string[]): KdrError => {
  const [problem = '', suggestion] = error.message.replace(/^error: /, '').split(/\s*\(Did you mean (?:one of )?/)
  const quoted = /'([^']*)'/.exec(problem)?.[1] ?? ''

  const meant = suggestion
    ?.replace('?)', '')
    .split(', ')
    .find((word) => isTypingError(quoted, word))
  const message = problem.replace(/\s*\n\s*/g, ' ') + (meant === undefined ? '' : ` (Did you mean ${meant}?)`)
  return usageError(message, findUsageHint(error, quoted, argv) ?? 'kdr --help, or --help after the command')
}
