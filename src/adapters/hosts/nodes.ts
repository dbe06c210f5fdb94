// Reads the state of the nodes on all hosts over ssh, from systemd, /proc and their disks. If a host does not answer,
// its nodes stay in the list with an unknown state, because a failure of ssh says nothing about Kafka.

import { sumBy } from '../../collections.ts'
import { errorMessage, unlessAborted } from '../../errors.ts'
import { type Known, known, unknown } from '../../model/known.ts'
import {
  type ClusterNode,
  collectSettingKeys,
  type NodeExitStatus,
  type NodePrecautions,
  type NodeRole,
  type NodeState,
  type NodeVolume,
} from '../../model/node.ts'
import { type Millis, seconds } from '../../units.ts'
import { IS_STALLED_FUNCTION, STALLED_DISK_REASON, SURVEY_PROBE_SECONDS } from '../log-dir/stalled-disk.ts'
import {
  type ConfiguredNode,
  type DataFolder,
  type DataFolderSpace,
  type DirectoryReader,
  measureFolderSpace,
  readDataFolder,
  resolveNodeId,
  toNodeVolumes,
} from '../nodes/data-folders.ts'
import {
  collectFolderVariables,
  detectNodeRoles,
  findZooKeeperConnect,
  listNodeAddresses,
  listNodeDataPaths,
  parseMaxHeapBytes,
} from '../nodes/environment.ts'
import { toImageVariables } from '../nodes/properties.ts'
import { FILE_SYSTEM_ID_FUNCTION } from '../system/file-system-id.ts'
import { compareNodeNames, keepsClusterData, parseDfSpace, unknownFolderSpace } from '../system/platforms.ts'
import { type HostFacts, readHostFacts, type SshClient, splitFactLines } from './ssh.ts'
import {
  describeMissingSettings,
  formatSettingsHint,
  getDataProgram,
  getProperty,
  getUnitSettings,
  type HostUnits,
  isInactive,
  parseUnitProperties,
  readHostUnits,
  type SystemdUnit,
  toShortName,
  type UnitSelection,
} from './units.ts'
import { isMasked, isRetiredZooKeeper, isUnusedUnit } from './unused-units.ts'

/**
 * Prints for each folder its entries (or why they cannot be read), whether it is the root of a file system, its small
 * id files, its free space and its file system. For root, `-w` fails only if the file system is read-only.
 */
const READ_FOLDERS_SCRIPT = `${IS_STALLED_FUNCTION}${FILE_SYSTEM_ID_FUNCTION}i=0; u=$(id -u); stalled=
is_stalled ${SURVEY_PROBE_SECONDS} "$@" && stalled=yes
for d in "$@"; do
  if [ -n "$stalled" ]; then echo '${STALLED_DISK_REASON}' | say "why:$i"; i=$((i + 1)); continue; fi
  if l=$(ls -A "$d" 2>&1); then echo "$l" | say "names:$i"; else echo "$l" | say "why:$i"; i=$((i + 1)); continue; fi
  [ "$(stat -Lc %d "$d")" = "$(stat -Lc %d "$d/..")" ] || echo yes | say "own:$i"
  for f in meta.properties myid; do c=$(cat "$d/$f" 2> /dev/null) && echo "$c" | say "$f:$i"; done
  for f in version-2 __cluster_metadata-0; do l=$(ls -A "$d/$f" 2> /dev/null) && echo "$l" | say "$f:$i"; done
  s=$(df -Pk "$d" && file_system_id "$d") && echo "$s" | say "df:$i"
  [ "$u" != 0 ] || [ -w "$d" ] || echo yes | say "readonly:$i"
  i=$((i + 1))
done`

interface HostFolder {
  readonly reader: DirectoryReader
  /** True if the folder is the root of a file system. Only then does an empty folder prove that the disk is empty. */
  readonly own: boolean
}

const parseDf = (path: string, df: string | undefined, readOnly: boolean): DataFolderSpace => {
  const by = `df of ${path}`
  const space = parseDfSpace(df ?? '', by)
  if (space === null) return unknownFolderSpace('df gave no answer', by)
  return readOnly ? { ...space, usable: known(0, `${by}: it is mounted read-only`), readOnly } : space
}

/** Builds a reader from the facts that `READ_FOLDERS_SCRIPT` has printed for its argument number `index`. */
const parseFolder = (path: string, index: number, facts: HostFacts): HostFolder => {
  const fact = (key: string) => facts.get(`${key}:${index}`)
  const names = fact('names')
  const why = fact('why')
  const entries = names === undefined ? null : splitFactLines(names)

  // Only "No such file" proves that a folder is missing: a folder that this login may not enter is unknown.
  if (entries === null && !/No such file or directory/.test(why ?? '')) {
    const refuse = () => Promise.reject(new Error(why?.trim().replace(/^ls: /, '') || `${path} was not read`))
    return { own: false, reader: { listsAllNames: true, text: refuse, names: refuse, space: refuse } }
  }

  /** Returns a file's text or a subfolder's listing, or null if it does not exist. Throws if it cannot be read. */
  const readChild = (childPath: string): string | null => {
    const name = childPath.slice(path.length + 1)
    if (entries?.includes(name) !== true) return null
    const content = fact(name)
    if (content === undefined) throw new Error(`${childPath} cannot be read`)
    return content
  }

  const reader: DirectoryReader = {
    listsAllNames: true,
    text: async (childPath) => readChild(childPath),
    names: async (childPath) => {
      if (childPath === path) return entries
      const text = readChild(childPath)
      return text === null ? null : splitFactLines(text)
    },
    space: async () => parseDf(path, fact('df'), fact('readonly') !== undefined),
  }
  return { reader, own: fact('own') !== undefined }
}

/** Reads these folders on a host, and returns them by path. Throws `host-unreachable` or `answer-incomplete`. */
const readHostFolders = async (
  ssh: SshClient,
  host: string,
  paths: readonly string[],
  signal: AbortSignal,
): Promise<ReadonlyMap<string, HostFolder>> => {
  if (paths.length === 0) return new Map()
  const facts = await readHostFacts(ssh, host, READ_FOLDERS_SCRIPT, paths, signal)
  return new Map(paths.map((path, at) => [path, parseFolder(path, at, facts)]))
}

const SYSTEMD_SOURCE = 'systemctl show'

/**
 * Returns a node's name, such as `kafka-1/kafka`: the host as in the configuration, and the service without `.service`.
 */
const formatNodeName = (host: string, unit: string): string => `${host}/${toShortName(unit)}`

export interface HostNode extends ConfiguredNode {
  readonly host: string
  /** The node's service, or null if its host did not answer. */
  readonly unit: SystemdUnit | null
  readonly uid: string | null
  /** The node as the rest of kdr sees it. */
  readonly view: ClusterNode
}

/**
 * Returns an id of the service's current start, or '' if it is inactive. systemd before version 232 has no invocation
 * id, so the start time is used there.
 */
export const getInvocationId = (unit: SystemdUnit): string =>
  isInactive(unit)
    ? ''
    : getProperty(unit, 'InvocationID') || `start${getProperty(unit, 'ExecMainStartTimestampMonotonic')}`

const toUnitNodeState = (unit: SystemdUnit): Known<NodeState> => {
  const active = getProperty(unit, 'ActiveState')
  if (unit.process?.state === 'T') return known('paused', `process ${unit.process.pid} is stopped (SIGSTOP)`)
  // Its Java process decides: a service may count as active without one (Type=oneshot, RemainAfterExit).
  if (unit.process !== null) return known('running', SYSTEMD_SOURCE)
  if (['activating', 'deactivating', 'reloading'].includes(active)) return known('pending', SYSTEMD_SOURCE)

  // The service is active without Java. Either its start script has not reached Java yet, or all its processes have
  // ended.
  if (active === 'active')
    return known(
      Number(getProperty(unit, 'MainPID')) > 0 ? 'pending' : 'stopped',
      `${SYSTEMD_SOURCE}: active, but without a Java process`,
    )
  return isInactive(unit)
    ? known('stopped', SYSTEMD_SOURCE)
    : unknown(`systemd calls it ${active || 'nothing'}`, SYSTEMD_SOURCE)
}

const SIGNAL_NAMES: Readonly<Record<string, string>> = {
  '6': 'SIGABRT',
  '9': 'SIGKILL',
  '11': 'SIGSEGV',
  '15': 'SIGTERM',
}

/**
 * Returns how the service last ended. ExecMainCode is 0 while it runs, 1 after an exit, and 2 or 3 after a signal
 * (CLD_EXITED, CLD_KILLED, CLD_DUMPED).
 */
const getLastExit = (unit: SystemdUnit): Known<NodeExitStatus | null> => {
  const [code, status] = [getProperty(unit, 'ExecMainCode'), getProperty(unit, 'ExecMainStatus')]
  if (unit.process !== null || code === '0' || code === '') {
    return unit.process === null && getProperty(unit, 'ExecMainStartTimestampMonotonic') === '0'
      ? known(null, `${SYSTEMD_SOURCE}: it was not started since the host booted`)
      : unknown('systemd remembers only the last end', SYSTEMD_SOURCE)
  }
  const oomKilled = getProperty(unit, 'Result') === 'oom-kill'
  if (code === '1') return known({ code: Number(status), signal: null, oomKilled }, SYSTEMD_SOURCE)
  return known({ code: null, signal: SIGNAL_NAMES[status] ?? `signal ${status}`, oomKilled }, SYSTEMD_SOURCE)
}

const getUnitWaitingReason = (unit: SystemdUnit): ClusterNode['waiting'] => {
  if (isMasked(unit) && unit.process === null)
    return known(
      { reason: 'Masked', message: `${unit.name} is masked on ${unit.host}, so it cannot start` },
      SYSTEMD_SOURCE,
    )
  if (getProperty(unit, 'SubState') === 'auto-restart')
    return known(
      {
        reason: 'Restarting',
        message: `systemd restarts it; ${getProperty(unit, 'NRestarts') || 'several'} restarts so far`,
      },
      SYSTEMD_SOURCE,
    )
  return known(null, SYSTEMD_SOURCE)
}

const getUnitStartTime = (unit: SystemdUnit, bootedSeconds: number): ClusterNode['startedAt'] => {
  if (unit.process === null) return known(null, SYSTEMD_SOURCE)
  const microsSinceBoot = Number(getProperty(unit, 'ExecMainStartTimestampMonotonic'))
  return microsSinceBoot > 0 && bootedSeconds > 0
    ? known(bootedSeconds * 1000 + Math.round(microsSinceBoot / 1000), SYSTEMD_SOURCE)
    : unknown('systemd does not say since when', SYSTEMD_SOURCE)
}

/** Returns whether systemd restarts the service after exit code 1, with which Kafka halts after a fatal error. */
const restartsAfterError = (unit: SystemdUnit): boolean =>
  ['always', 'on-failure'].includes(getProperty(unit, 'Restart'))

/**
 * Returns whether systemd would start the node again by itself. Values such as `Restart=on-abort` cover only some kinds
 * of exit. With those, a running node may come back, but one that is already inactive will not.
 */
const getUnitRestartPolicy = (unit: SystemdUnit): ClusterNode['restartPolicy'] =>
  getProperty(unit, 'Restart') === 'no' || (!restartsAfterError(unit) && isInactive(unit)) ? 'never' : 'crashes'

const SHARED_NODE_FIELDS = {
  disruption: known(null, 'hosts have no disruption budgets'),
  workload: known(null, 'systemd has none'),
  owner: known(null, 'no other tool is known to manage these services'),
  signals: unknown('logs were not read', SYSTEMD_SOURCE),
} as const

/** Builds the node of one service, and reads its data folders. */
const readUnitNode = async (
  ssh: SshClient,
  { hostname, booted }: HostUnits,
  unit: SystemdUnit,
  signal: AbortSignal,
): Promise<HostNode> => {
  const properties = parseUnitProperties(unit)
  const env = toImageVariables(properties)
  const node = { name: formatNodeName(unit.host, unit.name), roles: detectNodeRoles(env), env }
  const program = getDataProgram(unit)
  // The service runs Kafka or ZooKeeper, but its settings show no role, so kdr has not found them.
  if (program !== null && node.roles.includes('service')) {
    const why = `${describeMissingSettings(unit)}; ${formatSettingsHint(unit)}`
    return { ...buildUnknownNode(unit.host, unit.name, [program === 'kafka' ? 'broker' : program], why), unit }
  }

  const { configured, defaults } = listNodeDataPaths(env, node.roles)
  const fallbackPaths = node.roles.includes('zookeeper') ? defaults.slice(0, 1) : []
  const paths = configured.length > 0 ? configured : fallbackPaths
  const folders = await readHostFolders(ssh, unit.host, paths, signal)
  const volumes = await Promise.all(
    [...folders].map(async ([path, { reader, own }]): Promise<DataFolder & NodeVolume> => {
      const [folder, { usable, total, ...more }] = await Promise.all([
        readDataFolder(Promise.resolve(reader), node, { path, own }, signal),
        measureFolderSpace(reader, path, node.name, signal),
      ])
      return { ...folder, name: path, usableBytes: usable, totalBytes: total, ...more, backing: null }
    }),
  )

  const connect = node.roles.includes('broker') ? findZooKeeperConnect(env, []) : null
  const state = toUnitNodeState(unit)
  const uid = state.known && state.value === 'stopped' ? null : getInvocationId(unit) || null
  const resolvedId = resolveNodeId(node, volumes)
  const restarts = getProperty(unit, 'NRestarts')
  const view: ClusterNode = {
    ...SHARED_NODE_FIELDS,
    name: node.name,
    roles: node.roles,
    id:
      volumes.every(({ id }) => id === null) && resolvedId.known
        ? known(resolvedId.value, `${unit.file}, as no disk has one`)
        : resolvedId,
    uid: known(uid, SYSTEMD_SOURCE),
    state,
    startedAt: getUnitStartTime(unit, booted),
    restarts: /^\d+$/.test(restarts)
      ? known(Number(restarts), SYSTEMD_SOURCE)
      : unknown('this systemd does not count them', SYSTEMD_SOURCE),
    lastExit: getLastExit(unit),
    waiting: getUnitWaitingReason(unit),
    restartPolicy: getUnitRestartPolicy(unit),
    machine: known(hostname, 'hostname'),
    nodeTrouble: known(null, 'the host answers'),
    addresses: listNodeAddresses(env, node.roles, hostname),
    volumes: toNodeVolumes(node, volumes),
    configured: getUnitSettings(unit, node.roles, properties),
    ...collectSettingKeys(node.roles, properties.keys()),
    ...collectFolderVariables(env, node.roles),
    ...(connect === null ? {} : { zookeeperConnect: connect }),
  }
  return { ...node, host: unit.host, unit, uid, view }
}

/** Builds a node whose state is unknown, because its host does not answer or kdr cannot read its settings. */
const buildUnknownNode = (host: string, unit: string, roles: readonly NodeRole[], why: string): HostNode => {
  const notKnown = unknown<never>(why, `ssh ${host}`)
  const name = formatNodeName(host, unit)
  const view: ClusterNode = {
    ...SHARED_NODE_FIELDS,
    name,
    roles,
    id: notKnown,
    uid: notKnown,
    state: notKnown,
    startedAt: notKnown,
    restarts: notKnown,
    lastExit: notKnown,
    waiting: notKnown,
    restartPolicy: 'never',
    machine: known(host, 'configuration'),
    nodeTrouble: notKnown,
    addresses: [],
    volumes: [],
    signals: notKnown,
  }
  return { name, roles, env: new Map(), host, unit: null, uid: null, view }
}

/** Returns false for a service that is no part of Kafka, such as a metrics exporter. */
const isKafkaService = ({ roles }: HostNode): boolean => !roles.includes('service')

/**
 * Returns the nodes of all hosts. The nodes in `earlierNames` are from an earlier reading, and stay in the list even if
 * their service now looks unused. Throws if no host answers.
 */
export const listHostNodes = async (
  ssh: SshClient,
  hosts: readonly string[],
  selection: UnitSelection,
  signal: AbortSignal,
  earlierNames: readonly string[] = [],
): Promise<readonly HostNode[]> => {
  const wasListed = ({ host, name }: SystemdUnit) => earlierNames.includes(formatNodeName(host, name))

  const readHost = async (host: string) => {
    const hostUnits = await readHostUnits(ssh, host, selection, signal)
    // A service that the operator has configured, and that has no Kafka settings, is an application.
    const isApplication = (unit: SystemdUnit) =>
      selection.units.includes(unit.name) && !unit.settings && getDataProgram(unit) === null
    const used = hostUnits.units.filter(
      (unit) => wasListed(unit) || isApplication(unit) || !isUnusedUnit(unit, hostUnits.units),
    )
    return { host, nodes: await Promise.all(used.map((unit) => readUnitNode(ssh, hostUnits, unit, signal))) }
  }

  const results = await Promise.all(
    hosts.map((host) => readHost(host).catch(unlessAborted(signal, (error) => ({ host, nodes: [], error })))),
  )

  const candidates = results.flatMap(({ nodes }) =>
    nodes.filter((node) => selection.units.length > 0 || isKafkaService(node)),
  )
  const units = candidates.flatMap(({ unit }) => unit ?? [])
  const reachable = candidates.filter(({ unit }) => unit === null || !isRetiredZooKeeper(unit, units))
  const failed = results.filter((result) => 'error' in result)
  if (failed.length > 0 && failed.length === hosts.length) throw failed[0]?.error

  // kdr assumes that a host that does not answer has the same services as the other hosts.
  const services = new Map(reachable.map(({ unit, roles }) => [unit?.name ?? '', roles]))
  const unreachable = failed.flatMap(({ host, error }) =>
    [...services].map(([unit, roles]) => buildUnknownNode(host, unit, roles, errorMessage(error))),
  )
  return [...reachable, ...unreachable].sort(compareNodeNames)
}

// The functions below report how systemd runs the nodes that keep data: the time to stop, the memory limit, and whether
// it restarts them.

const SECONDS_PER_UNIT: Readonly<Record<string, number>> = {
  us: 0.000_001,
  ms: 0.001,
  s: 1,
  min: 60,
  h: 3600,
  d: 86_400,
  w: 604_800,
}

/** Parses a time span as systemctl prints it, such as `1min 30s`. The value is null for `infinity`. */
export const parseSystemdTimespan = (text: string): Known<Millis | null> => {
  if (text === 'infinity') return known(null, SYSTEMD_SOURCE)
  const parts = text.split(' ').map((part) => /^(\d+(?:\.\d+)?)([a-z]+)$/.exec(part))
  const sum = sumBy(parts, (part) => Number(part?.[1]) * (SECONDS_PER_UNIT[part?.[2] ?? ''] ?? Number.NaN))
  if (!Number.isNaN(sum)) return known(seconds(sum), SYSTEMD_SOURCE)
  return unknown(`systemd does not say how long it may take to stop${text === '' ? '' : `: ${text}`}`, SYSTEMD_SOURCE)
}

/** Returns the limit in bytes, or null if there is none. Older versions of systemd print a huge number for no limit. */
const parseMemoryLimit = (text: string | undefined): number | null => {
  const bytes = Number(text ?? Number.NaN)
  return Number.isNaN(bytes) || bytes > 2 ** 60 ? null : bytes
}

/**
 * Returns the systemd settings that protect each data node, with the commands that would improve them. `formatSsh`
 * formats the ssh command that runs the given words on a host.
 */
export const listHostPrecautions = (
  nodes: readonly HostNode[],
  formatSsh: (host: string, words: readonly string[]) => string,
): readonly NodePrecautions[] =>
  nodes.filter(keepsClusterData).flatMap(({ name, host, unit }): readonly NodePrecautions[] => {
    if (unit === null) return []
    const toRemedy = (words: string, ...verbs: readonly string[]) => ({
      advice: `${words} in the section [Service] of ${unit.name}`,
      commands: verbs.map((verb) => formatSsh(host, ['sudo', 'systemctl', verb, unit.name])),
    })
    const precautions: NodePrecautions = {
      member: name,
      grace: parseSystemdTimespan(getProperty(unit, 'TimeoutStopUSec')),
      heap: known(parseMaxHeapBytes((unit.process?.args ?? []).join(' ')), 'its command line'),
      ...(/^(?:disabled|masked)/.test(getProperty(unit, 'UnitFileState')) ? { boots: false } : {}),
      restartsAfterError: restartsAfterError(unit),
      memory: known(parseMemoryLimit(unit.properties.get('MemoryMax')), SYSTEMD_SOURCE),
      remedies: {
        grace: toRemedy('set TimeoutStopSec=120', 'edit'),
        memory: toRemedy('raise MemoryMax', 'edit'),
        restart: toRemedy('set Restart=on-failure', 'enable', 'edit'),
      },
    }
    return [precautions]
  })
