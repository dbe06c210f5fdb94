// Defines the jobs that `kdr readiness install` schedules, such as backups and drills. They are the same for
// Kubernetes, systemd and cron. Also prints them as lines of a crontab, or as a script that writes systemd timers. Cron
// and systemd start a job with none of the operator's environment variables, so kdr lists those that the jobs need.
import { compact, unique } from '../../../../collections.ts'
import { usageError } from '../../../../errors.ts'
import { shellQuote } from '../../../../model/escaping.ts'
import { addSelection, omitFlags } from '../../../../model/kdr-command.ts'
import type { ChosenCluster } from '../../../../operations/world.ts'
import { ALL_SCENARIOS } from '../../../../scenarios/index.ts'
import { type Millis, minutes } from '../../../../units.ts'
import type { Invocation } from '../../../invocation.ts'
import { listSdkVariables } from '../../../jobs/environment.ts'
import type { KdrPodCommand } from '../../../jobs/job-spec.ts'
import { toSafeFileName } from '../../../output/atomic-file.ts'
import { loadCommandConfig } from '../../../wiring/cluster-names.ts'

export interface ScheduledJob extends KdrPodCommand {
  /** A name such as `backup` or `drill-single-broker`. */
  readonly name: string
  /** As in a crontab: minute, hour, day of the month, month, day of the week. */
  readonly at: readonly string[]
  /** True if the job breaks the disposable cluster. On Kubernetes, it runs in that cluster's namespace. */
  readonly drillsLab?: boolean
  /** The time after which Kubernetes ends the job. The default is that of --job-timeout. */
  readonly timeout?: Millis
  /** How often Kubernetes starts a failed pod again. Omitted: once. */
  readonly retries?: number
  /** For cron and systemd: variables that kdr prints with their values. They must not be secrets. */
  readonly environment?: Readonly<Record<string, string>>
}

/** Defines a job. By default it is one pod or process that connects to the cluster. */
export const scheduleJob = (
  name: string,
  cron: string,
  args: readonly string[],
  more: Partial<ScheduledJob> = {},
): ScheduledJob => {
  return { name, at: cron.split(' '), args, needsCluster: true, workers: null, ...more }
}

/** What `kdr backup prune` keeps where the configuration has no rule. */
const DEFAULT_RETENTION_ARGS = ['--keep-days', '30', '--keep-full', '4']

interface StoreScheduleRequest {
  /** The location of the backup store. An unattended prune must name it with --confirm. */
  readonly store: string
  /** Whether the configuration has a retention rule (`backup.keep`). */
  readonly keepsByConfiguration: boolean
  /** The flag `--store` with its value, if the jobs' configuration does not name the store. Otherwise empty. */
  readonly storeFlags: readonly string[]
}

interface ScheduleRequest extends StoreScheduleRequest {
  /** How many pods share a backup; null: one makes it. */
  readonly workers: number | null
  /** The arguments that make a drill use a disposable cluster; null: no drills. */
  readonly lab: readonly string[] | null
}

const listPruneFlags = ({ store, keepsByConfiguration, storeFlags }: StoreScheduleRequest): readonly string[] => [
  ...(keepsByConfiguration ? [] : DEFAULT_RETENTION_ARGS),
  '--non-interactive',
  '--allow',
  'delete',
  '--confirm',
  store,
  ...storeFlags,
]

/**
 * Lists the jobs of a schedule. A backup every half hour keeps the possible loss under the target of one hour. A weekly
 * full backup lets older backups be deleted. If two jobs overlap, the second finds the backup store locked and exits
 * with code 8.
 */
export const listScheduledJobs = (request: ScheduleRequest): readonly ScheduledJob[] => {
  const { storeFlags, workers, lab } = request
  const createFlags = [...(workers === null ? [] : ['--workers', String(workers)]), ...storeFlags]
  return [
    scheduleJob('backup', '5,35 * * * *', ['backup', 'create', '--incremental', ...createFlags], { workers }),
    scheduleJob('backup-full', '15 1 * * 0', ['backup', 'create', ...createFlags], { workers }),
    scheduleJob('verify', '15 4 * * 1', ['backup', 'verify', 'latest', '--level', 'record', ...storeFlags], {
      needsCluster: false,
    }),
    scheduleJob('prune', '50 5 * * *', ['backup', 'prune', ...listPruneFlags(request)], { needsCluster: false }),
    scheduleJob('survey', '* * * * *', ['assess', '--save', '--quiet', ...storeFlags], { timeout: minutes(10) }),
    ...(lab === null
      ? []
      : // Drill one scenario a day, from the second day of the month on. The first is for the drill of the real backup.
        ALL_SCENARIOS.map(({ id }, at) =>
          scheduleJob(`drill-${id}`, `20 6 ${at + 2} * *`, ['drill', id, ...lab], { drillsLab: true }),
        )),
  ]
}

/** Lists the variable of every `{ env: NAME }` in a part of the configuration. */
const findEnvReferences = (value: unknown): readonly string[] => {
  if (typeof value !== 'object' || value === null) return []
  return 'env' in value && typeof value.env === 'string' ? [value.env] : Object.values(value).flatMap(findEnvReferences)
}

const VARIABLES_BY_PLATFORM: Readonly<Record<string, readonly string[]>> = {
  kubernetes: ['KUBECONFIG'],
  docker: ['DOCKER_HOST', 'DOCKER_CONTEXT'],
  hosts: ['SSH_AUTH_SOCK'],
}

/** Lists the environment variables that the jobs need. `lab` is the name of the cluster that is drilled. */
export const listScheduleVariables = (
  invocation: Invocation,
  { name, settings: cluster }: ChosenCluster,
  store: string,
  lab: string | undefined,
): readonly string[] => {
  const { env } = invocation
  const { settings } = loadCommandConfig(invocation)
  // Leave out the sections whose secrets only a recovery reads. The scheduled jobs do not need those.
  const clusterSections = compact([name, lab]).map((each) => ({
    ...settings.clusters?.[each],
    scramUsers: null,
    rebuildLogin: null,
    escalation: null,
    steps: null,
  }))

  return unique([
    ...findEnvReferences([settings.backup, clusterSections]),
    ...(cluster.clientInputs?.variables ?? []),
    ...listSdkVariables(env, cluster, store, cluster.platform.kind === 'kubernetes'),
    ...(VARIABLES_BY_PLATFORM[cluster.platform.kind] ?? []).filter((each) => Boolean(env[each])),
  ])
}

/** Throws `usageError` for a control character. Cron and systemd end a command at a line end, even inside quotes. */
const requireSingleLine = (words: readonly string[]): readonly string[] => {
  // biome-ignore lint/suspicious/noControlCharactersInRegex: the pattern looks for them
  const invalid = words.find((word) => /[\u0000-\u001f\u007f]/.test(word))
  if (invalid !== undefined)
    throw usageError(`${JSON.stringify(invalid)} cannot be in a schedule: it has a control character`, 'rename it')
  return words
}

export interface HostSchedule {
  readonly jobs: readonly ScheduledJob[]
  /** Flags such as `--bootstrap`. They belong to each command, so they must come after it. */
  readonly clusterFlags?: readonly string[]
  /** The beginning of each command line: the program and its global flags. */
  readonly kdr: readonly string[]
  /** The arguments of `kdr` that name the configuration and the cluster. */
  readonly selector: readonly string[]
  readonly cluster: string
  /** Environment variables that the jobs need. kdr never prints their values. */
  readonly variables: readonly string[]
}

const getEnvironmentFile = ({ cluster }: HostSchedule): string => `/etc/kdr/${toSafeFileName(cluster)}.env`

/** Returns the note on the variables that the operator must set first, or null if the jobs need none. */
export const formatEnvironmentNote = (schedule: HostSchedule): string | null =>
  schedule.variables.length === 0
    ? null
    : `the jobs fail without ${requireSingleLine(schedule.variables).join(', ')}. ` +
      `Put each into ${getEnvironmentFile(schedule)} as NAME='value', readable only for the user of the jobs`

const formatNoteComment = (schedule: HostSchedule): readonly string[] => {
  const note = formatEnvironmentNote(schedule)
  return note === null ? [] : [`# kdr: ${note}`]
}

type HostCommand = Pick<ScheduledJob, 'args' | 'namesCluster' | 'environment'>

/**
 * The whole command line of a job. A prune takes no flags such as --bootstrap, so it gets the cluster's name: without
 * one, its rule would apply to every cluster in the store.
 */
const listJobCommandWords = (
  { kdr, cluster, clusterFlags = [] }: HostSchedule,
  { args, namesCluster, environment }: HostCommand,
): readonly string[] => {
  const variables = Object.entries(environment ?? {}).map(([name, value]) => `${name}=${value}`)
  const selected =
    clusterFlags.length === 0 ? args : addSelection(args, { cluster: { name: cluster, flags: clusterFlags } })
  const command = namesCluster ? [...omitFlags(kdr, ['--cluster']), ...args] : [...kdr, ...selected]
  return requireSingleLine(variables.length === 0 ? command : ['/usr/bin/env', ...variables, ...command])
}

/** Formats the jobs for `crontab -`. Percent signs are escaped, because cron takes them for line ends. */
export const formatCrontab = (schedule: HostSchedule): readonly string[] => {
  const { jobs, variables } = schedule
  const load = variables.length === 0 ? '' : `set -a; . ${getEnvironmentFile(schedule)}; `
  const command = (job: ScheduledJob) => listJobCommandWords(schedule, job).map(shellQuote).join(' ')
  // Discard the output of a quiet job, or cron would send a mail every minute.
  const discard = (args: readonly string[]) => (args.includes('--quiet') ? ' > /dev/null' : '')
  return [
    ...formatNoteComment(schedule),
    ...jobs.map((job) => `${job.at.join(' ')} ${load}${command(job).replaceAll('%', '\\%')}${discard(job.args)}`),
  ]
}

/** Quotes an argument for a unit file, where `%` begins a specifier and `$` a variable. */
const quoteUnitArgument = (word: string): string =>
  `"${word.replaceAll('\\', '\\\\').replaceAll('"', '\\"').replaceAll('%', '%%').replaceAll('$', '$$$$')}"`

const WEEKDAYS = ['Sun', 'Mon', 'Tue', 'Wed', 'Thu', 'Fri', 'Sat']

/** Converts the time of a crontab for systemd: `15 4 * * 1` becomes `Mon *-*-* 4:15:00`. */
const toOnCalendar = ([minute, hour, day, month, weekday]: ScheduledJob['at']): string =>
  `${weekday === '*' ? '' : `${WEEKDAYS[Number(weekday)]} `}*-${month}-${day} ${hour}:${minute}:00`

const SYSTEMD_UNIT_FOLDER = '/etc/systemd/system'

const formatUnitHeredoc = (file: string, lines: readonly string[]): string[] => [
  `cat > ${SYSTEMD_UNIT_FOLDER}/${file} << 'KDR-UNIT'`,
  ...lines,
  'KDR-UNIT',
]

/**
 * Returns shell code that sets `$unit` to the name prefix of this cluster's systemd units. The first cluster that is
 * installed on a machine gets `kdr`, and any other gets `kdr-CLUSTER`. To tell which applies, the code looks for
 * existing units named backup, protect or metrics, because every schedule has one of these.
 */
const formatUnitPrefixScript = ({ cluster, selector, clusterFlags = [] }: HostSchedule): readonly string[] => {
  const ownPrefix = `kdr-${toSafeFileName(cluster)}`
  const ownArgs = requireSingleLine(clusterFlags.length > 0 ? clusterFlags : selector).map(quoteUnitArgument)
  const [ownFile, firstFile] = [ownPrefix, 'kdr'].map((prefix) => `${SYSTEMD_UNIT_FOLDER}/${prefix}-$job.service`)
  return [
    'unit=kdr',
    'for job in backup protect metrics; do',
    `  if [ -e ${ownFile} ] || { [ -e ${firstFile} ] && ! grep -qF -- ${shellQuote(ownArgs.join(' '))} ${firstFile}; }; ` +
      `then unit=${ownPrefix}; fi`,
    'done',
  ]
}

/** The sections `[Unit]` and `[Service]`. */
const formatServiceUnit = (schedule: HostSchedule, job: HostCommand, user: string, type: 'oneshot' | 'simple') => {
  const words = job.args.slice(0, 2).filter((word) => !word.startsWith('-'))
  const command = listJobCommandWords(schedule, job).map(quoteUnitArgument)
  const environment = schedule.variables.length === 0 ? [] : [`EnvironmentFile=${getEnvironmentFile(schedule)}`]
  return {
    head: ['[Unit]', `Description=kdr ${words.join(' ')} (${toSafeFileName(schedule.cluster)})`],
    service: ['[Service]', `Type=${type}`, `User=${user}`, ...environment, `ExecStart=${command.join(' ')}`],
  }
}

const formatUnitFiles = (schedule: HostSchedule, job: ScheduledJob, user: string): readonly string[] => {
  const { name, at } = job
  const unit = formatServiceUnit(schedule, job, user, 'oneshot')
  const head = [...unit.head, '']
  const service = [...head, ...unit.service]
  const timer = [
    ...head,
    '[Timer]',
    `OnCalendar=${toOnCalendar(at)}`,
    'Persistent=true',
    '',
    '[Install]',
    'WantedBy=timers.target',
  ]
  return [...formatUnitHeredoc(`$unit-${name}.service`, service), ...formatUnitHeredoc(`$unit-${name}.timer`, timer)]
}

/** Returns a shell script, to be run as root, that installs a service and a timer for each job. */
export const formatSystemdScript = (schedule: HostSchedule, user: string): readonly string[] => [
  ...formatNoteComment(schedule),
  ...formatUnitPrefixScript(schedule),
  ...schedule.jobs.flatMap((job) => formatUnitFiles(schedule, job, user)),
  'systemctl daemon-reload',
  `systemctl enable --now ${schedule.jobs.map(({ name }) => `$unit-${name}.timer`).join(' ')}`,
]

/** The jobs that are not needed where `kdr protect`, the continuous backup process, runs. */
export const REPLACED_JOBS = ['backup', 'backup-full', 'verify', 'prune', 'survey']

/** Builds the arguments of a `kdr protect` that may also delete old backups. */
export const buildProtectArgs = (request: StoreScheduleRequest): readonly string[] => [
  'protect',
  ...listPruneFlags(request),
]

/** Returns a shell script, to be run as root, that installs and restarts the service of kdr protect. */
export const formatProtectServiceScript = (
  schedule: HostSchedule,
  args: readonly string[],
  user: string,
): readonly string[] => {
  const { head, service } = formatServiceUnit(schedule, { args }, user, 'simple')
  return [
    ...formatNoteComment(schedule),
    ...formatUnitPrefixScript(schedule),
    ...formatUnitHeredoc('$unit-protect.service', [
      ...head,
      'Wants=network-online.target',
      'After=network-online.target',
      'StartLimitIntervalSec=0',
      '',
      ...service,
      'Restart=always',
      'RestartSec=2',
      '',
      '[Install]',
      'WantedBy=multi-user.target',
    ]),
    'systemctl daemon-reload',
    'systemctl enable $unit-protect.service',
    'systemctl restart $unit-protect.service',
  ]
}
