// The table of commands: syntax, summary and module. kdr loads a module only when commander reaches its command, so
// `kdr --help` loads none.
import { Command, Help, type Option } from 'commander'
import { ALL_SCENARIOS } from '../scenarios/index.ts'
import { addFlags, addSubcommands, type CommandDispatcher, type CommandRow } from './command-loader.ts'
import { createTimeoutParser, type FlagTable, INSTALL_PARTS } from './flags.ts'
import { formatOverview } from './output/overview.ts'
import { OUTPUT_FORMATS } from './terminal.ts'

const SCENARIO_IDS = ALL_SCENARIOS.map(({ id }) => id)
export const SCENARIO_IDS_TEXT = `${SCENARIO_IDS.slice(0, -1).join(', ')} or ${SCENARIO_IDS.at(-1)}`

const RUNS: readonly CommandRow[] = [
  ['list', 'list runs, newest first', () => import('./commands/runs/list.ts')],
  [
    'show [run]',
    'show the timeline of a run (default: the latest); the beginning or the end of its id is enough',
    () => import('./commands/runs/show.ts'),
  ],
  [
    'report [run]',
    'draft the lessons-learned page of a run as Markdown (default: the latest recovery)',
    () => import('./commands/runs/report.ts'),
  ],
  [
    'handover [run]',
    'one screen for the next shift: what happened, the current state, what comes next ' +
      '(default: the open run, else the latest recovery)',
    () => import('./commands/runs/handover.ts'),
  ],
  [
    'resume [run]',
    'continue a run after Ctrl-C or a crash (default: the latest unfinished run)',
    () => import('./commands/runs/resume.ts'),
  ],
  [
    'abandon [run]',
    'give up a run, and undo its temporary changes (default: the latest unfinished run)',
    () => import('./commands/runs/abandon/abandon.ts'),
  ],
  [
    'translate <run> [positions...]',
    'translate offsets that are stored outside Kafka, after a restore with new offsets',
    () => import('./commands/runs/translate.ts'),
  ],
  [
    'sync',
    'send runs that the backup store has missed, and fetch those of colleagues',
    () => import('./commands/runs/sync.ts'),
  ],
]

const BACKUP: readonly CommandRow[] = [
  [
    'create',
    'back up topics with all records, consumer groups, ACLs, quotas and schemas',
    () => import('./commands/backup/create/create.ts'),
  ],
  [
    'seal <backup>',
    'make one backup of all shards that kdr backup create --shard has stored',
    () => import('./commands/backup/seal.ts'),
  ],
  ['list', 'list the backups of a store, oldest first', () => import('./commands/backup/list.ts')],
  [
    'show <backup>',
    'show the contents of a backup: topics, offsets, gaps, groups, its chain',
    () => import('./commands/backup/show.ts'),
  ],
  [
    'read <backup>',
    'print the records of a topic as JSON, from the store and without a cluster',
    () => import('./commands/backup/read.ts'),
  ],
  [
    'verify <backup>',
    'read every byte of a backup and its chain, and list what is corrupted',
    () => import('./commands/backup/verify/verify.ts'),
  ],
  [
    'restore <backup> <what>',
    'restore topics, consumer groups, ACLs, quotas and records into a cluster',
    () => import('./commands/backup/restore/restore.ts'),
  ],
  [
    'prune',
    'delete old backup chains and unfinished archives; never the last copy of a topic',
    () => import('./commands/backup/prune/prune.ts'),
  ],
]

const SCHEMAS: readonly CommandRow[] = [
  [
    'export [file]',
    'write every subject, version and id to a file for kdr recover schema-registry --schemas',
    () => import('./commands/schemas/export.ts'),
  ],
]

const READINESS: readonly CommandRow[] = [
  [
    'install [part]',
    'print schedules for backup, verify, prune and drill, alert rules and a dashboard, or one part: ' +
      INSTALL_PARTS.join(', '),
    () => import('./commands/readiness/install/install.ts'),
  ],
]

const CONFIG: readonly CommandRow[] = [
  [
    'init [file]',
    'write a configuration for the clusters that kdr finds here, else a commented example; never overwrites',
    () => import('./commands/config/init.ts'),
  ],
  ['check', 'validate the file and resolve every reference in it', () => import('./commands/config/check.ts')],
  [
    'show',
    'show the settings in effect and where each comes from; hides secrets',
    () => import('./commands/config/show.ts'),
  ],
  [
    'steps [scenario]',
    'list the ids of phases and steps, and your own steps among them',
    () => import('./commands/config/steps.ts'),
  ],
  ['schema', 'print the JSON Schema of the file, for editors', () => import('./commands/config/schema.ts')],
]

const LAB: readonly CommandRow[] = [
  ['up', 'start a lab; leaves an existing one as it is', () => import('./commands/lab/up.ts')],
  ['status', 'show the nodes of a lab', () => import('./commands/lab/status.ts')],
  ['break <fault>', 'break a lab, to practise kdr diagnose and kdr recover', () => import('./commands/lab/break.ts')],
  ['down', 'stop a lab and delete everything in it', () => import('./commands/lab/down.ts')],
]

const COMMANDS: readonly CommandRow[] = [
  [
    'diagnose',
    'say what is broken and what repairs it; changes nothing',
    () => import('./commands/diagnose/diagnose.ts'),
  ],
  [
    'recover [scenario] [names...]',
    'find what is broken and recover it; asks before every change',
    () => import('./commands/recover/recover.ts'),
  ],
  [
    'failover [pair]',
    'move the clients to the standby that MirrorMaker 2 fills',
    () => import('./commands/failover.ts'),
  ],
  [
    'failback [pair]',
    'save what a failover left behind, and move the clients back',
    () => import('./commands/failback.ts'),
  ],
  [
    'protect',
    'back up every 10 s; also merge, verify, prune and serve metrics',
    () => import('./commands/protect/protect.ts'),
  ],
  ['backup', 'create, verify, restore and prune backups', null, BACKUP],
  ['schemas', 'export the schemas of the Schema Registry', null, SCHEMAS],
  [
    'show <scenario>',
    "print the steps of a recovery, with this cluster's commands",
    () => import('./commands/show.ts'),
  ],
  ['verify [part]', 'check the cluster, its applications and its speed', () => import('./commands/verify/verify.ts')],
  ['assess', 'show which records the cluster has lost, and since when', () => import('./commands/assess/assess.ts')],
  [
    'drill <scenario>',
    'break a disposable cluster, recover it, and score the result',
    () => import('./commands/drill/drill.ts'),
  ],
  ['runs', 'list, show, resume, abandon, hand over and report runs', null, RUNS],
  [
    'objectives',
    'compare runs and drills with the targets for time and loss',
    () => import('./commands/objectives.ts'),
  ],
  [
    'contacts',
    'show whom to call for this cluster, and when kdr calls them itself',
    () => import('./commands/contacts.ts'),
  ],
  [
    'escalate [message]',
    'call people now: the first role of kdr contacts, or a named one',
    () => import('./commands/escalate.ts'),
  ],
  [
    'doctor',
    'check the permissions, disk and tools that a recovery needs',
    () => import('./commands/doctor/doctor.ts'),
  ],
  [
    'readiness',
    'say what would hurt if disaster struck now; changes nothing',
    () => import('./commands/readiness/readiness.ts'),
    READINESS,
  ],
  ['clusters', 'list the clusters that kdr can reach here, with their flags', () => import('./commands/clusters.ts')],
  ['config', 'write, check and show the configuration file', null, CONFIG],
  ['lab', 'start, break and remove disposable clusters to practise on', null, LAB],
  [
    'completion <shell> [words...]',
    'print a completion script for bash, zsh or fish',
    () => import('./commands/completion.ts'),
  ],
  [
    'help [topic...]',
    'explain a command, a word, exit-codes, guards, faults or words',
    () => import('./commands/help.ts'),
  ],
]

const GLOBAL_FLAGS: FlagTable = {
  '--cluster <name>': 'name of a cluster in the configuration, or of a lab',
  '--config <file>': 'configuration file (else $KDR_CONFIG, ./kdr.yaml, $XDG_CONFIG_HOME/kdr/config.yaml)',
  '-o, --output <format>': {
    help: 'format of the results; not every command has every format',
    choices: OUTPUT_FORMATS,
  },
  '--timeout <time>': {
    help:
      'longest wait for one look at the cluster, as 30s or 2m (default: by its size, from 8s on); ' +
      'the search for clusters, the canary and the verification wait longer, too',
    parse: createTimeoutParser(1),
  },
  '--no-color': 'no colour',
  '-q, --quiet': 'only results and questions, no progress',
  '-v, --verbose': 'all steps, reasons, commands and causes',
}

const MAX_CHOICES_IN_HELP = 12

/** Leaves out a long list of choices. The help of such a flag must say where they are listed. */
const describeOption = (option: Option): string =>
  (option.argChoices?.length ?? 0) > MAX_CHOICES_IN_HELP ? option.description : new Help().optionDescription(option)

/** Builds the commander program with all commands. `dispatch` is called with the command that the operator typed. */
export const buildCommandTree = (version: string, dispatch: CommandDispatcher): Command => {
  const program = addFlags(new Command('kdr'), GLOBAL_FLAGS)
    .description('Kafka disaster recovery: diagnoses, asks before every change, repairs, verifies.')
    .version(version, '-V, --version', 'print the version')
    .helpCommand(false)
    .configureHelp({
      showGlobalOptions: true,
      sortSubcommands: false,
      optionDescription: describeOption,
      // Leave out "[options]", which commander shows only for commands whose module is already loaded.
      subcommandTerm: (command) => new Help().subcommandTerm(command).replace(' [options]', ''),
    })
  program.helpInformation = () => formatOverview(program)
  return addSubcommands(program, COMMANDS, dispatch)
}
