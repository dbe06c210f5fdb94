// Flags that several commands share, with their value parsers and help text, and the types that give a command its action.
// `kdr --help` loads this file: it must import nothing heavy.
import { type Command, Help, InvalidArgumentError, Option } from 'commander'
import { EFFECTS } from '../engine/step.ts'
import { ALL_FAULTS, FAULT_DESCRIPTIONS, FAULTS_BY_PLATFORM, type Fault } from '../ports/faults.ts'
import { hours, parseDuration, seconds } from '../units.ts'
import type { CommandModule } from './invocation.ts'
import type { OutputFormat } from './terminal.ts'

interface CommandAction {
  readonly load: () => Promise<CommandModule>
  /** Formats that apply to this command, the default first. */
  readonly formats: readonly OutputFormat[]
}

/** Runs the action of a command once commander has parsed it. main.ts provides it. */
export type CommandDispatcher = (plan: CommandAction, command: Command, args: readonly unknown[]) => Promise<void>

/** Gives a command its action. `buildCommandTree` provides it. */
export type BindAction = (command: Command, load: CommandAction['load'], formats?: readonly OutputFormat[]) => Command

export const TEXT_JSON_FORMATS: readonly OutputFormat[] = ['text', 'json']
export const STREAMING_FORMATS: readonly OutputFormat[] = ['text', 'json', 'ndjson']
export const TEXT_JSON_CSV_FORMATS: readonly OutputFormat[] = ['text', 'json', 'csv']

export const collectRepeated = (value: string, before: readonly string[] | undefined): readonly string[] => [...(before ?? []), value]
export const collectCommaList = (value: string, before: readonly string[] | undefined): readonly string[] => [
  ...(before ?? []),
  ...value.split(',').filter((word) => word !== ''),
]

export const parseBrokerIdFlag = (value: string): number => {
  const id = Number(value)
  if (!/^\d+$/.test(value) || id > 2_147_483_647) throw new InvalidArgumentError('A broker id is a whole number, as in its meta.properties.')
  return id
}

export const parseTimeFlag = (value: string): number => {
  const at = /^\d{4}-\d{2}-\d{2}(T.*)?$/.test(value) ? Date.parse(value) : Number.NaN
  if (Number.isNaN(at)) throw new InvalidArgumentError('Write a time as 2026-11-23T03:15:00Z.')
  return at
}

export const parsePortFlag = (value: string): number => {
  const number = Number(value)
  if (!/^\d+$/.test(value) || number < 1 || number > 65_535) throw new InvalidArgumentError('A port is a whole number from 1 to 65535.')
  return number
}

/** Seconds between two polls. */
export const parseIntervalFlag = (value: string): number => {
  const length = Number(value)
  if (!/^\d+(\.\d+)?$/.test(value) || length < 1 || length > 3600) throw new InvalidArgumentError('Write seconds, from 1 to 3600.')
  return length
}

export const parseEffectsFlag = (value: string, before: readonly string[] | undefined): readonly string[] => {
  const given = collectCommaList(value, before)
  const invalid = given.find((word) => !EFFECTS.some((effect) => effect === word))
  if (invalid !== undefined) throw new InvalidArgumentError(`${invalid} is not an effect; the effects are ${EFFECTS.join(', ')}.`)
  return given
}

/** `30s`, `2m`: in ms. */
export const createTimeoutParser =
  (max: number) =>
  (value: string): number => {
    const length = parseDuration(value) ?? 0
    if (length < seconds(1) || length > hours(max)) throw new InvalidArgumentError(`Write a time from 1s to ${max}h with its unit, as 30s or 2m.`)
    return length
  }

export const formatExamples = (...lines: readonly string[]): string =>
  `\nExamples:\n${lines.map((line) => `  $ ${line}`).join('\n')}\n\nExit codes: kdr help exit-codes`

export const addApprovalFlags = (command: Command): Command =>
  command
    .option('--non-interactive', 'never ask; do only what --allow and the flags below it grant')
    .addOption(
      new Option(
        '--allow <effects>',
        `effects allowed without a question, separated by commas (at a terminal only restart and change): ${EFFECTS.slice(3).join(', ')}`,
      ).argParser(parseEffectsFlag),
    )
    .option('--confirm <cluster>', "the cluster's name; also required for stop, delete and lose-data")
    .option(
      '--accept-loss <topic:partitions>',
      'partitions that may lose records, as orders:0-2,5; or all, if the question offers it; also required for lose-data (repeatable)',
      collectRepeated,
    )
    .option('--force <guard>', 'override a guard that refused and can be forced, as min-isr (repeatable); kdr help guards explains each', collectRepeated)
    .option('--take-over <run>', 'take the lock from this run; only if it no longer works on the cluster')
    .option('--junit <file>', 'write a JUnit report with a case per step and refusal')
    .option('--reason <text>', 'a reason to keep in the journal')

export const createIntegerParser =
  (min: number, max: number) =>
  (value: string): number => {
    const count = Number(value)
    if (!/^\d+$/.test(value) || count < min || count > max) throw new InvalidArgumentError(`Write a whole number from ${min} to ${max}.`)
    return count
  }

/** The flags of a command that can run in the cluster, with --follow. */
export const addFollowJobFlags = (command: Command): Command =>
  addInClusterFlags(command).option('--follow <job>', 'with --in-cluster: follow this Job, which an earlier command has started')

/** The flags of a command that can run in the cluster, without --follow. */
export const addInClusterFlags = (command: Command): Command =>
  command
    .option('--in-cluster', 'run it on Kubernetes beside the brokers, as a Job that kdr follows; the store is a bucket or a shared volume claim')
    .option('--image <image>', 'with --in-cluster: image of kdr (default: kdr)')
    .option('--secret <name>', 'with --in-cluster: Secret with the credentials (default: kdr)')
    .option('--claim <name>', 'with --in-cluster: ReadWriteMany volume claim that has the store, where that is a folder')

/** Commands that need a cluster, with the names of their subcommands that do; true: the command itself. */
const COMMANDS_WITH_CLUSTER: Readonly<Record<string, readonly string[] | true>> = {
  diagnose: true,
  recover: true,
  show: true,
  verify: true,
  assess: true,
  runs: ['resume'],
  backup: ['create', 'verify', 'restore'],
  schemas: ['export'],
  doctor: true,
  readiness: true,
}

/** Adds the flags that name a cluster without a configuration and say how to log in. `command` must have its subcommands already. */
export const addClusterFlags = (command: Command): void => {
  const need = COMMANDS_WITH_CLUSTER[command.name()] ?? []
  for (const each of need === true ? [command] : command.commands.filter((child) => need.includes(child.name())))
    each
      .option('--bootstrap <addresses>', 'brokers of the cluster, as kafka-1:9092,kafka-2:9092, or SSL://kafka-1:9093 for TLS')
      .option('--namespace <name>', 'Kubernetes namespace of the cluster')
      .option('--context <name>', 'context of the kubeconfig (default: the current one)')
      .option('--project <name>', 'compose project of the cluster')
      .option('--command-config <file>', "client.properties with TLS and login, as for Kafka's own tools")
}

const FAULT_PLATFORMS = ['process', 'docker', 'kubernetes'] as const

/** The platforms of a fault; empty if every platform has it. */
const formatFaultPlatforms = (fault: Fault): string => {
  const having = FAULT_PLATFORMS.filter((platform) => FAULTS_BY_PLATFORM[platform].includes(fault))
  return having.length === FAULT_PLATFORMS.length ? '' : ` (${having.join(', ')})`
}

export const formatFaultList = (faults: readonly Fault[] = ALL_FAULTS): readonly string[] => {
  const help = new Help()
  const width = Math.max(...faults.map((fault) => fault.length))
  return faults.flatMap((fault) => help.formatItem(fault, width, `${FAULT_DESCRIPTIONS[fault]}${formatFaultPlatforms(fault)}`, help).split('\n'))
}

export const formatFaultHelp = (): string => ['', 'Faults:', ...formatFaultList()].join('\n')

// The values that the arguments of kdr readiness install take.

export const METRICS_SOURCES = ['kdr', 'jmx', 'kafka-exporter', 'strimzi'] as const
export type MetricsSource = (typeof METRICS_SOURCES)[number]
export const SCHEDULERS = ['kubernetes', 'systemd', 'cron'] as const
export const INSTALL_PARTS = ['schedule', 'alerts', 'dashboard', 'workers'] as const
