// The table of commands: syntax, summary and module. kdr loads a module only when commander reaches its command, so
// `kdr --help` loads none.
import { Command, Help } from 'commander'
import { ALL_SCENARIOS } from '../scenarios/index.ts'
import { addFlags, addSubcommands, type CommandDispatcher, type CommandRow } from './command-loader.ts'
import { createTimeoutParser, type FlagTable, INSTALL_PARTS } from './flags.ts'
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
    'say what is broken, which command repairs it, and what not to do; changes nothing',
    () => import('./commands/diagnose/diagnose.ts'),
  ],
  [
    'recover [scenario] [name]',
    `find what is broken and recover it, or run one of ${SCENARIO_IDS_TEXT}; asks before every change`,
    () => import('./commands/recover/recover.ts'),
  ],
  [
    'failover [pair]',
    'move the clients to the standby that MirrorMaker 2 fills; with --planned, without a loss',
    () => import('./commands/failover.ts'),
  ],
  [
    'failback [pair]',
    'save the records that a failover left behind, reverse the mirror, and move the clients back',
    () => import('./commands/failback.ts'),
  ],
  [
    'protect',
    'back up every 10 s until it is stopped; also merges, verifies, prunes and serves metrics',
    () => import('./commands/protect/protect.ts'),
  ],
  ['backup', 'create, verify, restore and prune backups', null, BACKUP],
  ['schemas', 'export the schemas of the Schema Registry', null, SCHEMAS],
  [
    'show <scenario>',
    "print the steps of a recovery, with this cluster's commands",
    () => import('./commands/show.ts'),
  ],
  [
    'verify [part]',
    'check the cluster after a recovery or on any day, its applications and its speed',
    () => import('./commands/verify/verify.ts'),
  ],
  [
    'assess',
    'show which records the cluster has lost, since when, and which consumer groups point outside the log; ' +
      'changes nothing',
    () => import('./commands/assess/assess.ts'),
  ],
  [
    'drill <scenario>',
    'break a disposable cluster, recover it as in an incident, score the result',
    () => import('./commands/drill/drill.ts'),
  ],
  ['runs', 'list, show, resume, abandon, hand over and report runs', null, RUNS],
  [
    'objectives',
    'show the time and loss that each scenario may take, and what runs and drills have achieved',
    () => import('./commands/objectives.ts'),
  ],
  [
    'contacts',
    'show whom to call for this cluster, and when kdr calls them itself',
    () => import('./commands/contacts.ts'),
  ],
  [
    'escalate [message]',
    'call people now: the first role of kdr contacts, or the one that you name',
    () => import('./commands/escalate.ts'),
  ],
  [
    'doctor',
    'check what a recovery needs (permissions, disk, tools) and say how to get it',
    () => import('./commands/doctor/doctor.ts'),
  ],
  [
    'readiness',
    'say what would hurt if disaster struck now, and how to prevent it; changes nothing',
    () => import('./commands/readiness/readiness.ts'),
    READINESS,
  ],
  [
    'clusters',
    'list the clusters that kdr can reach here, with the flags that name them',
    () => import('./commands/clusters.ts'),
  ],
  ['config', 'write, check and show the configuration file', null, CONFIG],
  ['lab', 'disposable clusters to practise on', null, LAB],
  [
    'completion <shell> [words...]',
    'print a completion script for bash, zsh or fish',
    () => import('./commands/completion.ts'),
  ],
  [
    'help [topic...]',
    'help on a command; or exit-codes, guards, words, or one of those words',
    () => import('./commands/help.ts'),
  ],
]

/** The headings of `kdr --help`. Commands that are not named here are listed under "Preparation". */
const HELP_GROUPS = {
  'In an incident:': [
    'diagnose',
    'recover',
    'failover',
    'failback',
    'verify',
    'assess',
    'runs',
    'contacts',
    'escalate',
  ],
  'Backups:': ['protect', 'backup', 'schemas'],
  'Help:': ['completion', 'help'],
}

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
      'the canary and the verification wait longer, too',
    parse: createTimeoutParser(1),
  },
  '--no-color': 'no colour',
  '-q, --quiet': 'only results and questions, no progress',
  '-v, --verbose': 'all steps, reasons, commands and causes',
}

/** Builds the commander program with all commands. `dispatch` is called with the command that the operator typed. */
export const buildCommandTree = (version: string, dispatch: CommandDispatcher): Command => {
  const program = addFlags(new Command('kdr'), GLOBAL_FLAGS)
    .description(
      'Kafka disaster recovery: finds out what is broken, shows the plan, asks before every change, ' +
        'repairs and verifies.',
    )
    .version(version, '-V, --version', 'print the version')
    .helpCommand(false)
    .configureHelp({
      showGlobalOptions: true,
      sortSubcommands: false,
      // Leave out "[options]", which commander shows only for commands whose module is already loaded.
      subcommandTerm: (command) => new Help().subcommandTerm(command).replace(' [options]', ''),
    })
    .addHelpText(
      'after',
      '\nIn an incident: run kdr recover. It diagnoses, and asks before every change.\n' +
        'More: kdr help <command>, kdr help guards, kdr help words, kdr help exit-codes',
    )
  for (const command of addSubcommands(program, COMMANDS, dispatch).commands)
    command.helpGroup(
      Object.entries(HELP_GROUPS).find(([, names]) => names.includes(command.name()))?.[0] ?? 'Preparation:',
    )
  return program
}
