// The jobs as lines of a crontab, or as a script that writes timers of systemd.
import { usage } from '../../../../errors.ts'
import { shellWord } from '../../../../model/shell-word.ts'
import type { Job } from './jobs.ts'

/** Both formats end a command at the line end, whatever the quotes say. */
const oneLine = (words: readonly string[]): readonly string[] => {
  // biome-ignore lint/suspicious/noControlCharactersInRegex: the pattern looks for them
  const odd = words.find((word) => /[\u0000-\u001f\u007f]/.test(word))
  if (odd !== undefined) throw usage(`${JSON.stringify(odd)} cannot be in a schedule: it has a control character`, 'rename it')
  return words
}

export interface Schedule {
  readonly jobs: readonly Job[]
  /** The command line up to the arguments. */
  readonly kdr: readonly string[]
  /** The words of `kdr` that name the configuration and the cluster. */
  readonly selector: readonly string[]
  readonly cluster: string
  /** Environment variables that the jobs need. kdr never prints their values. */
  readonly variables: readonly string[]
}

const fileNameOf = (cluster: string): string => cluster.replaceAll(/[^\w.-]/g, '_')

const environmentFile = ({ cluster }: Schedule): string => `/etc/kdr/${fileNameOf(cluster)}.env`

/** What to do before the first job can work; null: nothing. */
export const environmentNote = (schedule: Schedule): string | null =>
  schedule.variables.length === 0
    ? null
    : `the jobs fail without ${oneLine(schedule.variables).join(', ')}. Put each into ${environmentFile(schedule)} as NAME='value', readable only for the user of the jobs`

const noteLines = (schedule: Schedule): readonly string[] => {
  const note = environmentNote(schedule)
  return note === null ? [] : [`# kdr: ${note}`]
}

/** For `crontab -`, which takes a percent sign for a line end. */
export const crontabLines = (schedule: Schedule): readonly string[] => {
  const { jobs, kdr, variables } = schedule
  const load = variables.length === 0 ? '' : `set -a; . ${environmentFile(schedule)}; `
  const command = (args: readonly string[]) =>
    oneLine([...kdr, ...args])
      .map(shellWord)
      .join(' ')
  return [...noteLines(schedule), ...jobs.map(({ at, args }) => `${at.join(' ')} ${load}${command(args).replaceAll('%', '\\%')}`)]
}

/** In a unit file, `%` and `$` begin something else. */
const unitWord = (word: string): string => `"${word.replaceAll('\\', '\\\\').replaceAll('"', '\\"').replaceAll('%', '%%').replaceAll('$', '$$$$')}"`

const WEEKDAYS = ['Sun', 'Mon', 'Tue', 'Wed', 'Thu', 'Fri', 'Sat']

/** `15 4 * * 1` → `Mon *-*-* 4:15:00`. */
const calendarOf = ([minute, hour, day, month, weekday]: Job['at']): string =>
  `${weekday === '*' ? '' : `${WEEKDAYS[Number(weekday)]} `}*-${month}-${day} ${hour}:${minute}:00`

const UNITS = '/etc/systemd/system'

const written = (file: string, lines: readonly string[]): readonly string[] => [`cat > ${UNITS}/${file} << 'KDR-UNIT'`, ...lines, 'KDR-UNIT']

/** The first cluster of a machine has the units `kdr-JOB`. Every other one gets `kdr-CLUSTER-JOB`, and keeps them. */
const choosePrefix = ({ cluster, selector }: Schedule): readonly string[] => {
  const [own, first] = [`kdr-${fileNameOf(cluster)}`, `${UNITS}/kdr-backup.service`]
  const isOwn = `grep -qF -- ${shellWord(`${oneLine(selector).map(unitWord).join(' ')} "backup"`)} ${first}`
  return ['unit=kdr', `if [ -e ${UNITS}/${own}-backup.service ] || { [ -e ${first} ] && ! ${isOwn}; }; then unit=${own}; fi`]
}

const unitsOf = (schedule: Schedule, { name, at, args }: Job, user: string): readonly string[] => {
  const head = ['[Unit]', `Description=kdr ${args.slice(0, 2).join(' ')} (${fileNameOf(schedule.cluster)})`, '']
  const command = oneLine([...schedule.kdr, ...args]).map(unitWord)
  const environment = schedule.variables.length === 0 ? [] : [`EnvironmentFile=${environmentFile(schedule)}`]
  return [
    ...written(`$unit-${name}.service`, [...head, '[Service]', 'Type=oneshot', `User=${user}`, ...environment, `ExecStart=${command.join(' ')}`]),
    ...written(`$unit-${name}.timer`, [...head, '[Timer]', `OnCalendar=${calendarOf(at)}`, 'Persistent=true', '', '[Install]', 'WantedBy=timers.target']),
  ]
}

/** A script for sh as root. */
export const timerScript = (schedule: Schedule, user: string): readonly string[] => [
  ...noteLines(schedule),
  ...choosePrefix(schedule),
  ...schedule.jobs.flatMap((job) => unitsOf(schedule, job, user)),
  'systemctl daemon-reload',
  `systemctl enable --now ${schedule.jobs.map(({ name }) => `$unit-${name}.timer`).join(' ')}`,
]
