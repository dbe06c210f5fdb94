// Reads the Kafka services of one host from systemd and /proc: their state, their process and their settings.
import { unique } from '../../collections.ts'
import { shellQuote } from '../../model/escaping.ts'
import { parseServerProperties } from '../../model/formats/java-properties.ts'
import { type Known, known, unknown } from '../../model/known.ts'
import { collectNodeSettings, type NodeRole, type NodeSettings } from '../../model/node.ts'
import { formatServerList, parseOverrides } from '../nodes/properties.ts'
import { parseStartCommand, type StartCommand, UNKNOWN_TEXT } from '../nodes/start-command.ts'
import { type HostFacts, readHostFacts, type SshClient, splitFactLines } from './ssh.ts'
import { findStartCommand, getWorkingDirectory } from './start-command.ts'

/** A service of systemd, with its file of settings. */
export interface SystemdUnit {
  readonly host: string
  /** The full name, such as `kafka.service`. */
  readonly name: string
  /** Properties of `systemctl show`. */
  readonly properties: ReadonlyMap<string, string>
  /** Its Java process; null if none runs. */
  readonly process: { readonly pid: number; readonly state: string; readonly args: readonly string[] } | null
  /**
   * The output of `systemctl show`. For a masked service, that has no start command, so the unit's files are appended.
   */
  readonly definition: string
  /** True if the service has run since its host booted. */
  readonly hasRun: boolean
  /** The command of its running process, or the one that the service would start. */
  readonly command: StartCommand
  /** The path of its settings file, or null if kdr has found none. */
  readonly file: string | null
  /** The lines of that file that kdr needs, none of which is secret. Null if the file cannot be read. */
  readonly settings: string | null
  /** True if one of the data folders in these settings has the data of a node. */
  readonly hasData: boolean
}

/** Which services kdr reads. */
export interface UnitSelection {
  /** The configured services, each with `.service`. If this is empty, kdr looks for the usual names. */
  readonly units: readonly string[]
  /** Settings files that the configuration names, by `kafka` or `kafka-1/kafka`. */
  readonly settings: Readonly<Record<string, string>>
}

export const toServiceName = (unit: string): string => (/\.\w+$/.test(unit) ? unit : `${unit}.service`)

export const toShortName = (unit: string): string => unit.replace(/\.service$/, '')

export const getProperty = ({ properties }: SystemdUnit, key: string): string => properties.get(key) ?? ''

export const isInactive = (unit: SystemdUnit): boolean =>
  ['inactive', 'failed'].includes(getProperty(unit, 'ActiveState'))

export interface HostUnits {
  /** The name that the host gives itself. */
  readonly hostname: string
  /** When the host booted, in seconds since 1970. */
  readonly booted: number
  readonly units: readonly SystemdUnit[]
}

/** The keys that kdr reads from a settings file. It never fetches the whole file, which may have passwords. */
const SETTING_KEYS_PATTERN = [
  'process\\.roles|node\\.id|broker\\.id|log\\.dirs?|metadata\\.log\\.dir',
  'listeners|advertised\\.listeners|inter\\.broker\\.listener\\.name|controller\\.[a-z.]*',
  'zookeeper\\.(connect|metadata\\.migration\\.enable)|zookeeper\\.session\\.timeout\\.ms|broker\\.session\\.timeout\\.ms',
  'listener\\.security\\.protocol\\.map|min\\.insync\\.replicas|unclean\\.leader\\.election\\.enable',
  'dataDir|dataLogDir|clientPort|secureClientPort|dynamicConfigFile|server\\.[0-9]+',
  'host\\.name|inter\\.instance\\.[a-z.]*|kafkastore\\.(topic|bootstrap\\.servers|connection\\.url)',
  'schema\\.registry\\.group\\.id|bootstrap\\.servers|group\\.id|config\\.storage\\.topic|rest\\.port',
].join('|')

const UNIT_PROPERTIES = [
  'Id',
  'LoadState',
  'ActiveState',
  'SubState',
  'Result',
  'MainPID',
  'InvocationID',
  'NRestarts',
  'Restart',
  'UnitFileState',
  'ExecMainCode',
  'ExecMainStatus',
  'ExecMainStartTimestampMonotonic',
  'ControlGroup',
  'User',
  'WorkingDirectory',
  'ExecStart',
  'ExecStop',
  'Environment',
  'EnvironmentFiles',
  'Requires',
  'Wants',
  'BindsTo',
  'RequiredBy',
  'ConsistsOf',
  'BoundBy',
  'TimeoutStopUSec',
  'MemoryMax',
]

/**
 * The names that packages and playbooks give their services. kdr leaves out a service whose settings are not Kafka's.
 */
const DEFAULT_UNIT_GLOBS = 'kafka*|confluent-*|zookeeper*|schema-registry*|apache-kafka*'
const MAIN_CLASS_GLOBS =
  "*' kafka.Kafka '*|*SupportedKafka*|*QuorumPeerMain*|*ZooKeeperServerMain*|*SchemaRegistryMain*|*ConnectDistributed*|*ConnectStandalone*"

/** Matches passwords in variables and scripts. They are removed on the host, before anything is sent to kdr. */
const SECRET_PATTERN = `((pass|secret|token|key)[a-z_.]*=)("[^"]*"|'[^']*'|[^[:space:]"']*)`
const HIDE_SECRETS_COMMAND = `sed -E ${shellQuote(`s/${SECRET_PATTERN}/\\1/gI`)}`
const UNIT_FOLDERS = ['/etc', '/run', '/usr/local/lib', '/usr/lib', '/lib'].map((root) => `${root}/systemd/system`)

/**
 * Prints the state and the Java process of each service. If $1 is `usual`, it includes the services with the usual
 * names. The other arguments name further services.
 *
 * - Services that systemd has not loaded are found by their files, because list-unit-files takes seconds.
 * - A service may start Java through a script, so the process is searched for in the whole control group.
 * - systemd forgets that a disabled service has run, so the script asks the journal.
 */
const READ_UNITS_SCRIPT = `hostname -f 2> /dev/null | say name; hostname | say name2
while read -r k v; do [ "$k" = btime ] && echo "$v" | say booted; done < /proc/stat
u=$1; shift
# shellcheck disable=SC2046 # Each name of a unit is one word.
[ "$u" != usual ] || set -- "$@" $( { systemctl list-units --all --type=service --plain --no-legend --no-pager; ls ${UNIT_FOLDERS.join(' ')} 2> /dev/null; } |
  while read -r n _; do case $n in *@.service) ;; *.service) case $n in ${DEFAULT_UNIT_GLOBS}) echo "$n" ;; esac ;; esac; done | sort -u)
for n in "$@"; do
  s=$(systemctl show "$n" --no-pager -p ${UNIT_PROPERTIES.join(',')}) || continue
  case $s in *LoadState=not-found*) continue ;; esac
  printf '%s\\n' "$s" | ${HIDE_SECRETS_COMMAND} | say "show:$n"
  case $s in *LoadState=masked*)
    { for d in ${UNIT_FOLDERS.join(' ')}; do [ -s "$d/$n" ] && cat "$d/$n" && break; done
      for f in /usr/lib/systemd/system/"$n".d/*.conf /etc/systemd/system/"$n".d/*.conf; do echo; cat "$f"; done
    } 2> /dev/null | ${HIDE_SECRETS_COMMAND} | say "files:$n" ;;
  esac
  g=; m=; j=
  while read -r l; do
    case $l in ControlGroup=*) g=\${l#*=} ;; MainPID=*) m=\${l#*=} ;; esac
  done << KDR
$s
KDR
  for p in $([ -n "$g" ] && cat "/sys/fs/cgroup/systemd$g/cgroup.procs" "/sys/fs/cgroup/unified$g/cgroup.procs" "/sys/fs/cgroup$g/cgroup.procs" 2> /dev/null) $m; do
    case $(tr '\\0' ' ' 2> /dev/null < "/proc/$p/cmdline") in ${MAIN_CLASS_GLOBS}) j=$p; break ;; esac
  done
  if [ -n "$j" ]; then
    echo "$j" | say "pid:$n"
    tr '\\0' '\\n' < "/proc/$j/cmdline" | ${HIDE_SECRETS_COMMAND} | say "args:$n"
    while read -r k v _; do [ "$k" = State: ] && echo "$v" | say "state:$n"; done < "/proc/$j/status"
    readlink "/proc/$j/cwd" | say "cwd:$n"
  else
    case $s in *UnitFileState=disabled*) journalctl -b -q -n 1 -o cat --no-pager "UNIT=$n" JOB_TYPE=start 2> /dev/null | say "ran:$n" ;; esac
  fi
done`

/**
 * Prints the text file $1 without comments and secrets, or `unreadable` if this login may not read it or its folder.
 */
const READ_SCRIPT_SCRIPT = `if [ -f "$1" ] && [ -r "$1" ]; then
  grep -Iq . "$1" && head -c 65536 "$1" | grep -v '^[[:space:]]*#' | ${HIDE_SECRETS_COMMAND} | say text
elif [ -f "$1" ] || ls -d "$1" 2>&1 | grep -q 'Permission denied'; then echo yes | say unreadable; fi`

/**
 * Prints facts about each settings file, by its position among the arguments: `conf` with the lines that kdr needs,
 * `data` if one of its data folders has a node's data, or else `unreadable`. A missing file gives no fact.
 */
const READ_SETTINGS_SCRIPT = `i=0
for f in "$@"; do
  if c=$(cat "$f" 2>&1); then
    printf '%s\\n' "$c" | grep -E '^[[:space:]]*(${SETTING_KEYS_PATTERN})[[:space:]]*[=:]' | say "conf:$i"
    for d in $(printf '%s\\n' "$c" | sed -nE 's/^[[:space:]]*(log\\.dirs?|metadata\\.log\\.dir|dataDir)[[:space:]]*[=:]//p' | tr ',\\r' '  '); do
      if [ -e "$d/meta.properties" ] || [ -e "$d/version-2" ]; then echo yes | say "data:$i"; fi
    done
  else case $c in *'No such file'* | *'Not a directory'*) ;; *) echo yes | say "unreadable:$i" ;; esac; fi
  i=$((i + 1))
done`

const USUAL_SETTINGS_FILES = {
  kafka: ['/etc/kafka', '/opt/kafka/config', '/usr/local/kafka/config'].flatMap((folder) =>
    ['server', 'kraft/server'].map((name) => `${folder}/${name}.properties`),
  ),
  zookeeper: [
    ...['/etc/kafka', '/opt/kafka/config', '/usr/local/kafka/config'].map((folder) => `${folder}/zookeeper.properties`),
    ...['/etc/zookeeper/conf', '/etc/zookeeper', '/opt/zookeeper/conf'].map((folder) => `${folder}/zoo.cfg`),
  ],
}

/**
 * Returns whether a service runs Kafka or ZooKeeper, judged by its command or else by its name. Null if it runs
 * neither.
 */
export const getDataProgram = ({ name, command: { program } }: SystemdUnit): 'kafka' | 'zookeeper' | null => {
  if (program !== null) return program === 'service' ? null : program
  if (/^(?:(?:apache-|confluent-)?kafka(?:-server|-broker)?|confluent-server)$/.test(toShortName(name))) return 'kafka'
  return /^(?:confluent-|kafka-)?zookeeper(?:-server)?$/.test(toShortName(name)) ? 'zookeeper' : null
}

const getConfiguredFile = ({ host, name }: SystemdUnit, { settings }: UnitSelection): string | undefined =>
  [`${host}/${name}`, name].flatMap((key) => settings[toShortName(key)] ?? settings[key] ?? [])[0]

/**
 * Returns the command of the running process, or else the one that the service would start. In the second case, a
 * settings file that the configuration names replaces the one that kdr has found.
 */
const readStartCommand = async (
  ssh: SshClient,
  unit: SystemdUnit,
  selection: UnitSelection,
  signal: AbortSignal,
): Promise<StartCommand> => {
  if (unit.process !== null && unit.command.files.length > 0) return unit.command
  const command = await findStartCommand(unit.definition, async (path) => {
    const facts = await readHostFacts(ssh, unit.host, READ_SCRIPT_SCRIPT, [path], signal)
    return facts.has('unreadable') ? { unreadable: true } : (facts.get('text') ?? null)
  })
  const configured = getConfiguredFile(unit, selection)
  return configured === undefined ? command : { ...command, files: [configured] }
}

/**
 * Returns the services of one host with their settings added.
 *
 * If kdr cannot follow a service's start command, it guesses the settings file from the usual places. It accepts the
 * guess only if exactly one of those files names folders with data and is not used by a running service.
 */
const readUnitSettings = async (
  ssh: SshClient,
  parsedUnits: readonly SystemdUnit[],
  selection: UnitSelection,
  signal: AbortSignal,
): Promise<readonly SystemdUnit[]> => {
  const units = await Promise.all(
    parsedUnits.map(async (unit) => ({ ...unit, command: await readStartCommand(ssh, unit, selection, signal) })),
  )

  const listGuesses = (unit: SystemdUnit): readonly string[] => {
    const program = unit.command.program === null && unit.command.files.length === 0 ? getDataProgram(unit) : null
    return program === null ? [] : USUAL_SETTINGS_FILES[program]
  }

  const paths = unique(units.flatMap((unit) => [...unit.command.files, ...listGuesses(unit)]))
  const facts: HostFacts =
    paths.length === 0 ? new Map() : await readHostFacts(ssh, units[0]?.host ?? '', READ_SETTINGS_SCRIPT, paths, signal)
  const fact = (key: string, path: string | null) => facts.get(`${key}:${paths.indexOf(path ?? '')}`)
  const filesInUse = units.flatMap(({ process, command }) => (process === null ? [] : command.files))

  return units.map((unit) => {
    const guesses = listGuesses(unit).filter((path) => fact('data', path) !== undefined && !filesInUse.includes(path))
    const files = guesses.length === 1 ? guesses : unit.command.files
    const file = files.find((path) => (fact('conf', path) ?? fact('unreadable', path)) !== undefined) ?? null
    return { ...unit, file, settings: fact('conf', file) ?? null, hasData: fact('data', file) !== undefined }
  })
}

/** Returns a sentence that says why kdr does not have the settings of a service. */
export const describeMissingSettings = ({ name, file, settings, command: { files } }: SystemdUnit): string => {
  if (file !== null) return settings === null ? `this login may not read ${file}` : `${file} has no settings of a node`
  return files.length === 0
    ? `kdr cannot tell which settings file ${name} starts with`
    : `the settings file ${files[0]} does not exist`
}

export const formatSettingsHint = ({ name, file, settings }: SystemdUnit): string =>
  file !== null && settings === null
    ? `let this login read ${file}, or allow it sudo`
    : `name the file in the configuration: platform.hosts.settings: { ${toShortName(name)}: PATH }`

/**
 * Checks that kdr would find a service's settings without its running process, as it must after a stop. Returns the
 * problem as a sentence, or null if there is none.
 */
export const findSettingsProblem = async (
  ssh: SshClient,
  unit: SystemdUnit,
  selection: UnitSelection,
  signal: AbortSignal,
): Promise<string | null> => {
  // A running service is read again as if it had no process. A stopped one was already read that way.
  const [stopped = unit] =
    unit.process === null ? [] : await readUnitSettings(ssh, [{ ...unit, process: null }], selection, signal)
  if (!stopped.settings) return describeMissingSettings(stopped)
  return stopped.settings === unit.settings || getConfiguredFile(unit, selection) !== undefined
    ? null
    : `it runs with ${unit.file}, but its service seems to start with ${stopped.file}`
}

const parseUnit = (host: string, name: string, facts: HostFacts): SystemdUnit => {
  const showOutput = facts.get(`show:${name}`) ?? ''
  const properties = new Map(
    splitFactLines(showOutput).map(
      (line) => [line.slice(0, line.indexOf('=')), line.slice(line.indexOf('=') + 1)] as const,
    ),
  )
  const definition = `${showOutput}\n${facts.get(`files:${name}`) ?? ''}`
  const [pid, args] = [Number(facts.get(`pid:${name}`) ?? 0), splitFactLines(facts.get(`args:${name}`))]
  const folder = facts.get(`cwd:${name}`)?.trim() || getWorkingDirectory(definition)

  return {
    host,
    name,
    properties,
    process: pid === 0 ? null : { pid, state: (facts.get(`state:${name}`) ?? '').trim(), args },
    definition,
    hasRun: Number(properties.get('ExecMainStartTimestampMonotonic')) > 0 || Boolean(facts.get(`ran:${name}`)),
    command: parseStartCommand(args, folder) ?? { program: null, files: [], args },
    file: null,
    settings: null,
    hasData: false,
  }
}

/** Reads the selected services of one host, with their settings. Throws `host-unreachable` or `answer-incomplete`. */
export const readHostUnits = async (
  ssh: SshClient,
  host: string,
  selection: UnitSelection,
  signal: AbortSignal,
): Promise<HostUnits> => {
  const withSettings = Object.keys(selection.settings).map((key) => toServiceName(key.replace(/^.*\//, '')))
  const args = [selection.units.length === 0 ? 'usual' : 'named', ...unique([...selection.units, ...withSettings])]
  const facts = await readHostFacts(ssh, host, READ_UNITS_SCRIPT, args, signal)
  const found = [...facts.keys()].flatMap((key) =>
    key.startsWith('show:') ? parseUnit(host, key.slice(5), facts) : [],
  )
  // An alias is another name of the same service.
  const units = found.filter((unit) => !found.some((other) => other !== unit && other.name === getProperty(unit, 'Id')))
  return {
    hostname: facts.get('name')?.trim() || facts.get('name2')?.trim() || host,
    booted: Number(facts.get('booted') ?? 0),
    units: await readUnitSettings(ssh, units, selection, signal),
  }
}

/**
 * Returns a service's settings: those of its file, with the `--override` arguments applied. An override whose value kdr
 * cannot work out is ignored. The exception is a data folder, which must then become unknown too.
 */
export const parseUnitProperties = ({ settings, process, command }: SystemdUnit): ReadonlyMap<string, string> => {
  const overrides = parseOverrides(process?.args ?? command.args).filter(
    ([key, value]) => !value.includes(UNKNOWN_TEXT) || /\.dirs?$/.test(key),
  )
  return new Map([...parseServerProperties(settings ?? ''), ...overrides])
}

export const getUnitSettings = (
  unit: SystemdUnit,
  roles: readonly NodeRole[],
  properties: ReadonlyMap<string, string>,
): Known<NodeSettings> => {
  const { file, settings } = unit
  if (file === null || settings === null) return unknown(describeMissingSettings(unit), file ?? 'systemctl show')
  const get = (key: string) => (key === 'servers' ? formatServerList(properties) : properties.get(key))
  return known(collectNodeSettings(roles, get), file)
}
