// Reads the Kafka services of one host from systemd and /proc: their state, their process and their settings.
import { parseServerProperties } from '../../model/java-properties.ts'
import { type Known, known, unknown } from '../../model/known.ts'
import { collectNodeSettings, type NodeRole, type NodeSettings } from '../../model/node.ts'
import { detectNodeRoles, hasKafkaRole, type NodeEnvironment } from '../nodes/environment.ts'
import { type HostFacts, readHostFacts, type SshClient, splitFactLines } from './ssh.ts'

/** A service of systemd, with its file of settings. */
export interface SystemdUnit {
  readonly host: string
  /** `kafka.service` */
  readonly name: string
  /** Properties of `systemctl show`. */
  readonly properties: ReadonlyMap<string, string>
  /** Its Java process; null if none runs. */
  readonly process: { readonly pid: number; readonly state: string; readonly args: readonly string[] } | null
  /** Its settings file; null: neither the process nor the service names one. */
  readonly file: string | null
  /** Lines of that file that kdr needs, none of them secret; null: it cannot be read. */
  readonly settings: string | null
}

export interface HostUnits {
  /** As the host calls itself. */
  readonly hostname: string
  /** Seconds since 1970. */
  readonly booted: number
  readonly units: readonly SystemdUnit[]
}

/** Never the whole file: it may have passwords. */
const SETTING_KEYS_PATTERN = [
  'process\\.roles|node\\.id|broker\\.id|log\\.dirs?|metadata\\.log\\.dir',
  'listeners|advertised\\.listeners|inter\\.broker\\.listener\\.name|controller\\.[a-z.]*',
  'zookeeper\\.connect|zookeeper\\.session\\.timeout\\.ms|broker\\.session\\.timeout\\.ms',
  'min\\.insync\\.replicas|unclean\\.leader\\.election\\.enable',
  'dataDir|dataLogDir|clientPort|secureClientPort|server\\.[0-9]+',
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
  'WorkingDirectory',
  'ExecStart',
  'TimeoutStopUSec',
  'MemoryMax',
]

/**
 * The names that packages and playbooks give their services. kdr leaves out a service whose settings are not Kafka's.
 */
const DEFAULT_UNIT_GLOBS = 'kafka*|confluent-*|zookeeper*|schema-registry*|apache-kafka*'
const MAIN_CLASS_GLOBS =
  "*' kafka.Kafka '*|*SupportedKafka*|*QuorumPeerMain*|*SchemaRegistryMain*|*ConnectDistributed*|*ConnectStandalone*"

/**
 * A service may start Java through a script, so the process is searched in its whole control group. The settings file
 * is the first word of the command line that ends as one, without options such as -Dlog4j.configuration. Services that
 * systemd has not loaded are found by their files: list-unit-files takes seconds.
 */
const READ_UNITS_SCRIPT = `hostname -f 2> /dev/null | say name; hostname | say name2
while read -r k v; do [ "$k" = btime ] && echo "$v" | say booted; done < /proc/stat
[ $# -gt 0 ] || set -- $( { systemctl list-units --all --type=service --plain --no-legend --no-pager; ls /etc/systemd/system /usr/lib/systemd/system /lib/systemd/system 2> /dev/null; } |
  while read -r n _; do case $n in *@.service) ;; *.service) case $n in ${DEFAULT_UNIT_GLOBS}) echo "$n" ;; esac ;; esac; done | sort -u)
for n in "$@"; do
  s=$(systemctl show "$n" --no-pager -p ${UNIT_PROPERTIES.join(',')}) || continue
  case $s in *LoadState=not-found*) continue ;; esac
  echo "$s" | say "show:$n"
  g=; m=; w=; x=; j=
  while read -r l; do
    case $l in ControlGroup=*) g=\${l#*=} ;; MainPID=*) m=\${l#*=} ;; WorkingDirectory=*) w=\${l#*=} ;; ExecStart=*) x="$x \${l#*=}" ;; esac
  done << KDR
$s
KDR
  for p in $([ -n "$g" ] && cat "/sys/fs/cgroup/systemd$g/cgroup.procs" "/sys/fs/cgroup/unified$g/cgroup.procs" "/sys/fs/cgroup$g/cgroup.procs" 2> /dev/null) $m; do
    case $(tr '\\0' ' ' < "/proc/$p/cmdline" 2> /dev/null) in ${MAIN_CLASS_GLOBS}) j=$p; break ;; esac
  done
  if [ -n "$j" ]; then
    echo "$j" | say "pid:$n"
    tr '\\0' '\\n' < "/proc/$j/cmdline" | say "args:$n"
    while read -r k v _; do [ "$k" = State: ] && echo "$v" | say "state:$n"; done < "/proc/$j/status"
    w=$(readlink "/proc/$j/cwd")
  fi
  f=$( { [ -n "$j" ] && tr '\\0' '\\n' < "/proc/$j/cmdline"; echo "$x" | tr " ;'\\"" '\\n\\n\\n\\n'; } | grep -E '^[^-=][^=]*\\.(properties|cfg|conf)$' | head -n 1)
  case $f in '') continue ;; /*) ;; *) f=$w/$f ;; esac
  echo "$f" | say "file:$n"
  c=$(cat "$f") && echo "$c" | grep -E '^[[:space:]]*(${SETTING_KEYS_PATTERN})[[:space:]]*[=:]' | say "conf:$n"
done`

const parseUnit = (host: string, name: string, facts: HostFacts): SystemdUnit => {
  const pairs = splitFactLines(facts.get(`show:${name}`)).map(
    (line) => [line.slice(0, line.indexOf('=')), line.slice(line.indexOf('=') + 1)] as const,
  )
  const pid = Number(facts.get(`pid:${name}`) ?? 0)
  return {
    host,
    name,
    properties: new Map(pairs),
    process:
      pid === 0
        ? null
        : { pid, state: (facts.get(`state:${name}`) ?? '').trim(), args: splitFactLines(facts.get(`args:${name}`)) },
    file: facts.get(`file:${name}`)?.trim() || null,
    settings: facts.get(`conf:${name}`) ?? null,
  }
}

/**
 * `named`: the services to read; empty for those with the usual names. Throws `host-unreachable`, `answer-incomplete`.
 */
export const readHostUnits = async (
  ssh: SshClient,
  host: string,
  named: readonly string[],
  signal: AbortSignal,
): Promise<HostUnits> => {
  const facts = await readHostFacts(ssh, host, READ_UNITS_SCRIPT, named, signal)
  const names = [...facts.keys()].flatMap((key) => (key.startsWith('show:') ? key.slice(5) : []))
  const hostname = facts.get('name')?.trim() || facts.get('name2')?.trim() || host
  return {
    hostname,
    booted: Number(facts.get('booted') ?? 0),
    units: names.map((name) => parseUnit(host, name, facts)),
  }
}

// All platforms judge settings in one form: as the environment variables that the images of Kafka, ZooKeeper and Schema
// Registry have for the same keys.

const getOverrideText = (arg: string, nextArg: string | undefined): string => {
  if (arg === '--override') return nextArg ?? ''
  return arg.startsWith('--override=') ? arg.slice('--override='.length) : ''
}

/** `--override key=value` on the command line wins over the file (kafka.Kafka). */
const parseOverrides = (args: readonly string[]): readonly (readonly [string, string])[] =>
  args.flatMap((arg, at) => {
    const text = getOverrideText(arg, args[at + 1])
    const equals = text.indexOf('=')
    return equals < 0 ? [] : [[text.slice(0, equals), text.slice(equals + 1)] as const]
  })

export const parseUnitProperties = ({ settings, process }: SystemdUnit): ReadonlyMap<string, string> =>
  new Map([...parseServerProperties(settings ?? ''), ...parseOverrides(process?.args ?? [])])

const ZOOKEEPER_VARIABLES: Readonly<Record<string, string>> = {
  dataDir: 'ZOO_DATA_DIR',
  dataLogDir: 'ZOO_DATA_LOG_DIR',
  clientPort: 'ZOOKEEPER_CLIENT_PORT',
}

const getVariablePrefix = (properties: ReadonlyMap<string, string>): string => {
  if ([...properties.keys()].some((key) => key.startsWith('kafkastore.'))) return 'SCHEMA_REGISTRY'
  return properties.has('config.storage.topic') ? 'CONNECT' : 'KAFKA'
}

export const toImageVariables = (properties: ReadonlyMap<string, string>): NodeEnvironment => {
  if (properties.has('dataDir'))
    return new Map(
      [...properties].flatMap(([key, value]) =>
        ZOOKEEPER_VARIABLES[key] === undefined ? [] : [[ZOOKEEPER_VARIABLES[key], value]],
      ),
    )
  const prefix = getVariablePrefix(properties)
  const variables = new Map(
    [...properties].map(([key, value]) => [`${prefix}_${key.toUpperCase().replaceAll('.', '_')}`, value]),
  )
  if (prefix !== 'KAFKA' || !hasKafkaRole(detectNodeRoles(variables))) return variables
  // Where Kafka keeps its data, and listens, if the file does not say it.
  const dirs = variables.has('KAFKA_LOG_DIR') ? {} : { KAFKA_LOG_DIRS: '/tmp/kafka-logs' }
  return new Map([...Object.entries({ ...dirs, KAFKA_LISTENERS: 'PLAINTEXT://:9092' }), ...variables])
}

/** As the images have it in one variable: server.1=host:2888:3888 server.2=… */
const formatServerList = (properties: ReadonlyMap<string, string>): string | undefined =>
  [...properties].flatMap(([key, value]) => (/^server\.\d+$/.test(key) ? `${key}=${value}` : [])).join(' ') || undefined

export const getUnitSettings = (
  { file, settings }: SystemdUnit,
  roles: readonly NodeRole[],
  properties: ReadonlyMap<string, string>,
): Known<NodeSettings> => {
  if (file === null) return unknown('neither its process nor its service names a settings file', 'systemctl show')
  if (settings === null) return unknown('this login may not read it', file)
  const get = (key: string) => (key === 'servers' ? formatServerList(properties) : properties.get(key))
  return known(collectNodeSettings(roles, get), file)
}
