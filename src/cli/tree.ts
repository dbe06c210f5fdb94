// The command tree: names, arguments, options and help. The code of a command is in commands/, and main.ts imports it when the
// command runs. Only a command that is typed gets its options and subcommands: making all of them takes longer than anything else
// that `kdr --help` does.
import { Command, Help, Option } from 'commander'
import { defineAssess, defineObjectives } from './commands/assess/tree.ts'
import { defineBackup } from './commands/backup/tree.ts'
import { defineContacts, defineEscalate } from './commands/escalate/tree.ts'
import { defineDrill, defineLab } from './commands/lab/tree.ts'
import { defineReadiness } from './commands/readiness/tree.ts'
import { defineRecover, SCENARIO_IDS_TEXT } from './commands/recover/tree.ts'
import { defineVerify } from './commands/verify/tree.ts'
import {
  addApprovalFlags,
  addClusterFlags,
  type BindAction,
  type CommandDispatcher,
  createTimeoutParser,
  formatExamples,
  parseBrokerIdFlag,
  parseIntervalFlag,
  parseTimeFlag,
  STREAMING_FORMATS,
  TEXT_JSON_FORMATS,
} from './flags.ts'

const addGlobalFlags = (program: Command): Command =>
  program
    .option('--cluster <name>', 'name of a cluster in the configuration, or of a lab')
    .option('--config <file>', 'configuration file (else $KDR_CONFIG, ./kdr.yaml, $XDG_CONFIG_HOME/kdr/config.yaml)')
    .addOption(new Option('-o, --output <format>', 'format of the results; not every command has every format').choices([...STREAMING_FORMATS, 'csv']))
    .addOption(
      new Option(
        '--timeout <time>',
        'longest wait for one look at the cluster, as 30s or 2m (default: by its size, from 8s on); the canary and the verification wait longer, too',
      ).argParser(createTimeoutParser(1)),
    )
    .option('--no-color', 'no colour')
    .option('-q, --quiet', 'only results and questions, no progress')
    .option('-v, --verbose', 'all reasons, commands and causes')

const defineDiagnose = (command: Command, plan: BindAction): void => {
  command.addOption(new Option('--watch [seconds]', 'repeat (default: every 5 s); without a terminal, print a line per change').argParser(parseIntervalFlag))
  plan(
    command.addHelpText(
      'after',
      formatExamples(
        'kdr diagnose',
        'kdr diagnose --cluster prod --output json',
        'kdr diagnose --namespace kafka',
        'kdr diagnose --bootstrap kafka-1:9092',
        'kdr diagnose --watch',
        'kdr diagnose --watch 30 --output ndjson >> incident.ndjson',
      ),
    ),
    () => import('./commands/diagnose.ts'),
    STREAMING_FORMATS,
  )
}

const defineShow = (command: Command, plan: BindAction): void => {
  command.option('--offline', 'print a checklist to do by hand; needs no cluster').option('--broker <id>', 'the broker to fill in', parseBrokerIdFlag)
  plan(
    command.addHelpText('after', formatExamples('kdr show single-broker', 'kdr show single-broker --offline > single-broker.md')),
    () => import('./commands/show.ts'),
    ['text'],
  )
}

const defineRuns = (group: Command, plan: BindAction): void => {
  plan(
    group.command('list').description('list runs, newest first').addHelpText('after', formatExamples('kdr runs list')),
    () => import('./commands/runs/list.ts'),
  )
  plan(
    group
      .command('show [run]')
      .description('show the timeline of a run (default: the latest); the beginning or the end of its id is enough')
      .option('-f, --follow', 'print new lines until the run has ended')
      .addHelpText('after', formatExamples('kdr runs show', 'kdr runs show d990a4 --follow', 'kdr runs show <run> --output json')),
    () => import('./commands/runs/show.ts'),
    STREAMING_FORMATS,
  )
  plan(
    group
      .command('report [run]')
      .description('draft the lessons-learned page of a run as Markdown (default: the latest run)')
      .option('--html <file>', 'write it as one HTML file with pictures; replaces an existing file')
      .addOption(new Option('--detected <time>', 'when the first alert came, as 2026-11-23T03:15:00Z').argParser(parseTimeFlag))
      .addHelpText('after', formatExamples('kdr runs report > report.md', 'kdr runs report d990a4 --html report.html', 'kdr runs report --output json')),
    () => import('./commands/runs/report.ts'),
  )
  plan(
    group
      .command('handover [run]')
      .description('one screen for the next shift: what happened, what stands now, what comes next (default: the latest unfinished run)')
      .addHelpText('after', formatExamples('kdr runs handover', 'kdr runs handover d990a4')),
    () => import('./commands/runs/handover.ts'),
  )
  plan(
    addApprovalFlags(group.command('resume [run]').description('go on with a run after Ctrl-C or a crash (default: the latest unfinished run)')).addHelpText(
      'after',
      formatExamples('kdr runs resume', 'kdr runs resume <run> --non-interactive --allow restart'),
    ),
    () => import('./commands/runs/resume.ts'),
    STREAMING_FORMATS,
  )
}

const defineSchemas = (group: Command, plan: BindAction): void => {
  plan(
    group
      .command('export [file]')
      .description('write every subject, version and id to a file for kdr recover schema-registry --schemas')
      .option('--overwrite', 'replace an existing file')
      .addHelpText('after', formatExamples('kdr schemas export', 'kdr schemas export schemas.json --cluster prod')),
    () => import('./commands/schemas/export.ts'),
  )
}

const defineDoctor = (command: Command, plan: BindAction): void => {
  plan(command.addHelpText('after', formatExamples('kdr doctor', 'kdr doctor --cluster prod --output json')), () => import('./commands/doctor/doctor.ts'))
}

const defineClusters = (command: Command, plan: BindAction): void => {
  plan(command.addHelpText('after', formatExamples('kdr clusters', 'kdr clusters --output json')), () => import('./commands/clusters.ts'))
}

const defineConfig = (group: Command, plan: BindAction): void => {
  plan(
    group
      .command('init [file]')
      .description('write a configuration for the clusters that kdr finds here, else a commented example; never overwrites')
      .option('--example', 'write the example, which explains every key')
      .addHelpText('after', formatExamples('kdr config init', 'kdr config init /etc/kdr/config.yaml')),
    () => import('./commands/config/init.ts'),
    ['text'],
  )
  plan(
    group.command('check').description('validate the file and resolve every reference in it').addHelpText('after', formatExamples('kdr config check')),
    () => import('./commands/config/check.ts'),
  )
  plan(
    group
      .command('show')
      .description('show the settings in effect and where each comes from; hides secrets')
      .addHelpText('after', formatExamples('kdr config show')),
    () => import('./commands/config/show.ts'),
  )
}

const defineCompletion = (command: Command, plan: BindAction): void => {
  plan(
    command.addHelpText('after', formatExamples('source <(kdr completion bash)', 'kdr completion fish > ~/.config/fish/completions/kdr.fish')),
    () => import('./commands/completion.ts'),
    ['text'],
  )
}

const defineHelp = (command: Command, plan: BindAction): void => {
  plan(command.addHelpText('after', formatExamples('kdr help recover', 'kdr help guards', 'kdr help isr')), () => import('./commands/help.ts'))
}

/** What `kdr --help` lists. The function adds everything else. */
const COMMANDS: readonly (readonly [syntax: string, description: string, complete: (command: Command, plan: BindAction) => void])[] = [
  ['diagnose', 'say what is broken, which command repairs it, and what not to do; changes nothing', defineDiagnose],
  ['recover <scenario>', `recover the cluster: ${SCENARIO_IDS_TEXT}; asks before every change`, defineRecover],
  ['show <scenario>', "print the steps of a recovery, with this cluster's commands", defineShow],
  ['verify [part]', 'check the cluster after a recovery or on any day, its applications and its speed', defineVerify],
  ['assess', 'show which records the cluster has lost, since when, and which consumer groups point outside the log; changes nothing', defineAssess],
  ['drill <scenario>', 'break a disposable cluster, recover it as in an incident, score the result', defineDrill],
  ['runs', 'list, show, resume, hand over and report runs', defineRuns],
  ['objectives', 'show the time and loss that each scenario may take, and what runs and drills on this machine have achieved', defineObjectives],
  ['contacts', 'show whom to call for this cluster, and when kdr calls them itself', defineContacts],
  ['escalate [message]', 'call people now: the first role of kdr contacts, or the one that you name', defineEscalate],
  ['backup', 'create, verify, restore and prune backups', defineBackup],
  ['schemas', 'export the schemas of the Schema Registry', defineSchemas],
  ['doctor', 'check what a recovery needs (permissions, disk, tools) and say how to get it', defineDoctor],
  ['readiness', 'say what would hurt if disaster struck now, and how to prevent it; changes nothing', defineReadiness],
  ['clusters', 'list the clusters that kdr can reach here, with the flags that name them', defineClusters],
  ['config', 'write, check and show the configuration file', defineConfig],
  ['lab', 'disposable clusters to practise on', defineLab],
  ['completion <shell> [words...]', 'print a completion script for bash, zsh or fish', defineCompletion],
  ['help [topic...]', 'help on a command; or exit-codes, guards, words, or one of those words', defineHelp],
]

const COMMANDS_NEEDING_FULL_TREE: ReadonlySet<string> = new Set(['completion', 'help'])

/** `dispatch` runs a command once its arguments are parsed. `typed` are the words of the command line; without them, every command is complete. */
export const buildCommandTree = (version: string, dispatch: CommandDispatcher, typed?: readonly string[]): Command => {
  const program = addGlobalFlags(new Command('kdr'))
    .description('Kafka disaster recovery: finds out what is broken, shows the plan, asks before every change, repairs and verifies.')
    .version(version, '-V, --version', 'print the version')
    .helpCommand(false)
    // Without the `[options]` of commands that are complete.
    .configureHelp({
      showGlobalOptions: true,
      sortSubcommands: false,
      subcommandTerm: (command) => new Help().subcommandTerm(command).replace(' [options]', ''),
    })
    .addHelpText(
      'after',
      '\nIn an incident: run kdr diagnose, then the command that it names.\nMore: kdr help <command>, kdr help guards, kdr help words, kdr help exit-codes',
    )
  const plan: BindAction = (command, load, formats = TEXT_JSON_FORMATS) =>
    command.action((...all: unknown[]) => dispatch({ load, formats }, command, all.slice(0, command.registeredArguments.length)))
  const all = typed?.some((word) => COMMANDS_NEEDING_FULL_TREE.has(word)) ?? true
  for (const [syntax, description, complete] of COMMANDS) {
    const command = program.command(syntax).description(description)
    if (!all && !typed?.includes(command.name())) continue
    complete(command, plan)
    addClusterFlags(command)
  }
  return program
}

/** The command without the program's name, as `defineRecover` or `lab up`. */
export const getCommandPath = (command: Command): string => {
  const words: string[] = []
  for (let at: Command | null = command; at?.parent; at = at.parent) words.unshift(at.name())
  return words.join(' ')
}
