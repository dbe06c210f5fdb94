// The command tree: names, arguments, options and help. The code of a command is in commands/, and main.ts imports it when the
// command runs. Only a command that is typed gets its options and subcommands: making all of them takes longer than anything else
// that `kdr --help` does.
import { Command, Help, Option } from 'commander'
import { assess, objectives } from './commands/assess/tree.ts'
import { backup } from './commands/backup/tree.ts'
import { contacts, escalate } from './commands/escalate/tree.ts'
import { drill, lab } from './commands/lab/tree.ts'
import { readiness } from './commands/readiness/tree.ts'
import { recover, SCENARIO_IDS } from './commands/recover/tree.ts'
import { verify } from './commands/verify/tree.ts'
import { addClusterFlags } from './tree-cluster.ts'
import { ALL, brokerId, type Dispatch, examples, grants, instant, interval, type PlanCommand, TEXT_JSON, timeoutUpTo } from './tree-parts.ts'

const globals = (program: Command): Command =>
  program
    .option('--cluster <name>', 'name of a cluster in the configuration, or of a lab')
    .option('--config <file>', 'configuration file (else $KDR_CONFIG, ./kdr.yaml, $XDG_CONFIG_HOME/kdr/config.yaml)')
    .addOption(new Option('-o, --output <format>', 'format of the results; not every command has every format').choices([...ALL, 'csv']))
    .addOption(
      new Option(
        '--timeout <time>',
        'longest wait for one look at the cluster, as 30s or 2m (default: by its size, from 8s on); the canary and the verification wait longer, too',
      ).argParser(timeoutUpTo(1)),
    )
    .option('--no-color', 'no colour')
    .option('-q, --quiet', 'only results and questions, no progress')
    .option('-v, --verbose', 'all reasons, commands and causes')

const diagnose = (command: Command, plan: PlanCommand): void => {
  command.addOption(new Option('--watch [seconds]', 'repeat (default: every 5 s); without a terminal, print a line per change').argParser(interval))
  plan(
    command.addHelpText(
      'after',
      examples(
        'kdr diagnose',
        'kdr diagnose --cluster prod --output json',
        'kdr diagnose --namespace kafka',
        'kdr diagnose --bootstrap kafka-1:9092',
        'kdr diagnose --watch',
        'kdr diagnose --watch 30 --output ndjson >> incident.ndjson',
      ),
    ),
    () => import('./commands/diagnose/diagnose.ts'),
    ALL,
  )
}

const show = (command: Command, plan: PlanCommand): void => {
  command.option('--offline', 'print a checklist to do by hand; needs no cluster').option('--broker <id>', 'the broker to fill in', brokerId)
  plan(
    command.addHelpText('after', examples('kdr show single-broker', 'kdr show single-broker --offline > single-broker.md')),
    () => import('./commands/show/show.ts'),
    ['text'],
  )
}

const runs = (group: Command, plan: PlanCommand): void => {
  plan(group.command('list').description('list runs, newest first').addHelpText('after', examples('kdr runs list')), () => import('./commands/runs/list.ts'))
  plan(
    group
      .command('show [run]')
      .description('show the timeline of a run (default: the latest); the beginning or the end of its id is enough')
      .option('-f, --follow', 'print new lines until the run has ended')
      .addHelpText('after', examples('kdr runs show', 'kdr runs show d990a4 --follow', 'kdr runs show <run> --output json')),
    () => import('./commands/runs/show.ts'),
    ALL,
  )
  plan(
    group
      .command('report [run]')
      .description('draft the lessons-learned page of a run as Markdown (default: the latest run)')
      .option('--html <file>', 'write it as one HTML file with pictures; replaces an existing file')
      .addOption(new Option('--detected <time>', 'when the first alert came, as 2026-11-23T03:15:00Z').argParser(instant))
      .addHelpText('after', examples('kdr runs report > report.md', 'kdr runs report d990a4 --html report.html', 'kdr runs report --output json')),
    () => import('./commands/runs/report.ts'),
  )
  plan(
    group
      .command('handover [run]')
      .description('one screen for the next shift: what happened, what stands now, what comes next (default: the latest unfinished run)')
      .addHelpText('after', examples('kdr runs handover', 'kdr runs handover d990a4')),
    () => import('./commands/runs/handover.ts'),
  )
  plan(
    grants(group.command('resume [run]').description('go on with a run after Ctrl-C or a crash (default: the latest unfinished run)')).addHelpText(
      'after',
      examples('kdr runs resume', 'kdr runs resume <run> --non-interactive --allow restart'),
    ),
    () => import('./commands/runs/resume.ts'),
    ALL,
  )
}

const schemas = (group: Command, plan: PlanCommand): void => {
  plan(
    group
      .command('export [file]')
      .description('write every subject, version and id to a file for kdr recover schema-registry --schemas')
      .option('--overwrite', 'replace an existing file')
      .addHelpText('after', examples('kdr schemas export', 'kdr schemas export schemas.json --cluster prod')),
    () => import('./commands/schemas/export.ts'),
  )
}

const doctor = (command: Command, plan: PlanCommand): void => {
  plan(command.addHelpText('after', examples('kdr doctor', 'kdr doctor --cluster prod --output json')), () => import('./commands/doctor/doctor.ts'))
}

const clusters = (command: Command, plan: PlanCommand): void => {
  plan(command.addHelpText('after', examples('kdr clusters', 'kdr clusters --output json')), () => import('./commands/clusters/clusters.ts'))
}

const config = (group: Command, plan: PlanCommand): void => {
  plan(
    group
      .command('init [file]')
      .description('write a configuration for the clusters that kdr finds here, else a commented example; never overwrites')
      .option('--example', 'write the example, which explains every key')
      .addHelpText('after', examples('kdr config init', 'kdr config init /etc/kdr/config.yaml')),
    () => import('./commands/config/init.ts'),
    ['text'],
  )
  plan(
    group.command('check').description('validate the file and resolve every reference in it').addHelpText('after', examples('kdr config check')),
    () => import('./commands/config/check.ts'),
  )
  plan(
    group.command('show').description('show the settings in effect and where each comes from; hides secrets').addHelpText('after', examples('kdr config show')),
    () => import('./commands/config/show.ts'),
  )
}

const completion = (command: Command, plan: PlanCommand): void => {
  plan(
    command.addHelpText('after', examples('source <(kdr completion bash)', 'kdr completion fish > ~/.config/fish/completions/kdr.fish')),
    () => import('./commands/completion/completion.ts'),
    ['text'],
  )
}

const help = (command: Command, plan: PlanCommand): void => {
  plan(command.addHelpText('after', examples('kdr help recover', 'kdr help guards', 'kdr help isr')), () => import('./commands/help/help.ts'))
}

/** What `kdr --help` lists. The function adds everything else. */
const COMMANDS: readonly (readonly [syntax: string, description: string, complete: (command: Command, plan: PlanCommand) => void])[] = [
  ['diagnose', 'say what is broken, which command repairs it, and what not to do; changes nothing', diagnose],
  ['recover <scenario>', `recover the cluster: ${SCENARIO_IDS}; asks before every change`, recover],
  ['show <scenario>', "print the steps of a recovery, with this cluster's commands", show],
  ['verify [part]', 'check the cluster after a recovery or on any day, its applications and its speed', verify],
  ['assess', 'show which records the cluster has lost, since when, and which consumer groups point outside the log; changes nothing', assess],
  ['drill <scenario>', 'break a disposable cluster, recover it as in an incident, score the result', drill],
  ['runs', 'list, show, resume, hand over and report runs', runs],
  ['objectives', 'show the time and loss that each scenario may take, and what runs and drills on this machine have achieved', objectives],
  ['contacts', 'show whom to call for this cluster, and when kdr calls them itself', contacts],
  ['escalate [message]', 'call people now: the first role of kdr contacts, or the one that you name', escalate],
  ['backup', 'create, verify, restore and prune backups', backup],
  ['schemas', 'export the schemas of the Schema Registry', schemas],
  ['doctor', 'check what a recovery needs (permissions, disk, tools) and say how to get it', doctor],
  ['readiness', 'say what would hurt if disaster struck now, and how to prevent it; changes nothing', readiness],
  ['clusters', 'list the clusters that kdr can reach here, with the flags that name them', clusters],
  ['config', 'write, check and show the configuration file', config],
  ['lab', 'disposable clusters to practise on', lab],
  ['completion <shell> [words...]', 'print a completion script for bash, zsh or fish', completion],
  ['help [topic...]', 'help on a command; or exit-codes, guards, words, or one of those words', help],
]

/** These two ask for all commands. */
const NEED_ALL: ReadonlySet<string> = new Set(['completion', 'help'])

/** `dispatch` runs a command once its arguments are parsed. `typed` are the words of the command line; without them, every command is complete. */
export const buildTree = (version: string, dispatch: Dispatch, typed?: readonly string[]): Command => {
  const program = globals(new Command('kdr'))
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
  const plan: PlanCommand = (command, load, formats = TEXT_JSON) =>
    command.action((...all: unknown[]) => dispatch({ load, formats }, command, all.slice(0, command.registeredArguments.length)))
  const all = typed?.some((word) => NEED_ALL.has(word)) ?? true
  for (const [syntax, description, complete] of COMMANDS) {
    const command = program.command(syntax).description(description)
    if (!all && !typed?.includes(command.name())) continue
    complete(command, plan)
    addClusterFlags(command)
  }
  return program
}

/** The command without the program's name, as `recover` or `lab up`. */
export const pathOf = (command: Command): string => {
  const words: string[] = []
  for (let at: Command | null = command; at?.parent; at = at.parent) words.unshift(at.name())
  return words.join(' ')
}
