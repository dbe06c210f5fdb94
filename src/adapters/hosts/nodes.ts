// Describes the nodes on all hosts from systemd, /proc and their disks. A host that does not answer keeps its nodes in
// the list, with an unknown state: a failure of ssh says nothing about Kafka.
import { errorMessage } from '../../errors.ts'
import { type Known, known, unknown } from '../../model/known.ts'
import type { ClusterNode, NodeExitStatus, NodePrecautions, NodeRole, NodeState } from '../../model/node.ts'
import { type Millis, seconds } from '../../units.ts'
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
import { detectNodeRoles, findZooKeeperConnect, listNodeAddresses, listNodeDataPaths, type NodeEnvironment, parseMaxHeapBytes } from '../nodes/environment.ts'
import { type HostFacts, parseHostFacts, SCRIPT_EPILOGUE, SCRIPT_PROLOGUE, type SshClient } from './ssh.ts'
import { getUnitSettings, type HostUnits, parseUnitProperties, readHostUnits, type SystemdUnit, toImageVariables } from './units.ts'

// The data folders of one host, read with one script: names, identity files and free space.

/**
 * For each folder: its names, or why they cannot be read; whether it is the root of a file system of its own; small files; space.
 * For root, `-w` is false only where the file system is read-only.
 */
const READ_FOLDERS_SCRIPT = `${SCRIPT_PROLOGUE}
i=0; u=$(id -u)
for d in "$@"; do
  if l=$(ls -A "$d" 2>&1); then echo "$l" | say "names:$i"; else echo "$l" | say "why:$i"; i=$((i + 1)); continue; fi
  [ "$(stat -Lc %d "$d")" = "$(stat -Lc %d "$d/..")" ] || echo yes | say "own:$i"
  for f in meta.properties myid; do c=$(cat "$d/$f" 2> /dev/null) && echo "$c" | say "$f:$i"; done
  for f in version-2 __cluster_metadata-0; do l=$(ls -A "$d/$f" 2> /dev/null) && echo "$l" | say "$f:$i"; done
  s=$(df -Pk "$d") && echo "$s" | say "df:$i"
  [ "$u" != 0 ] || [ -w "$d" ] || echo yes | say "readonly:$i"
  i=$((i + 1))
done
${SCRIPT_EPILOGUE}`

interface HostFolder {
  readonly shelf: DirectoryReader
  /** An empty folder proves an empty disk only where it is the root of a file system of its own. */
  readonly own: boolean
}

const parseNames = (text: string): readonly string[] => text.split('\n').filter((name) => name !== '')

const parseDf = (path: string, df: string | undefined, readOnly: boolean): DataFolderSpace => {
  const by = `df of ${path}`
  const [total, , usable] =
    /^\S.*?\s(\d+)\s+(\d+)\s+(\d+)\s+\d+%/m
      .exec(df ?? '')
      ?.slice(1)
      .map(Number) ?? []
  if (total === undefined || usable === undefined) return { usable: unknown('df gave no answer', by), total: unknown('df gave no answer', by) }
  const size = { total: known(total * 1024, by) }
  return readOnly ? { ...size, usable: known(0, `${by}: it is mounted read-only`), readOnly } : { ...size, usable: known(usable * 1024, by) }
}

const parseFolder = (path: string, at: number, facts: HostFacts): HostFolder => {
  const fact = (key: string) => facts.get(`${key}:${at}`)
  const names = fact('names')
  const why = fact('why')
  const all = names === undefined ? null : parseNames(names)
  // Only "No such file" proves that a folder is missing: a folder that this login may not enter is unknown.
  if (all === null && !/No such file or directory/.test(why ?? '')) {
    const refuse = () => Promise.reject(new Error(why?.trim().replace(/^ls: /, '') || `${path} was not read`))
    return { own: false, shelf: { listsAllNames: true, text: refuse, names: refuse, space: refuse } }
  }
  /** A file or folder below the folder; null if it does not exist. Throws if it cannot be read. */
  const readChild = (childPath: string): string | null => {
    const name = childPath.slice(path.length + 1)
    if (all?.includes(name) !== true) return null
    const found = fact(name)
    if (found === undefined) throw new Error(`${childPath} cannot be read`)
    return found
  }
  const reader: DirectoryReader = {
    listsAllNames: true,
    text: async (childPath) => readChild(childPath),
    names: async (childPath) => {
      if (childPath === path) return all
      const text = readChild(childPath)
      return text === null ? null : parseNames(text)
    },
    space: async () => parseDf(path, fact('df'), fact('readonly') !== undefined),
  }
  return { shelf: reader, own: fact('own') !== undefined }
}

/** By path. Throws `host-unreachable`, `answer-incomplete`. */
const readHostFolders = async (ssh: SshClient, host: string, paths: readonly string[], signal: AbortSignal): Promise<ReadonlyMap<string, HostFolder>> => {
  if (paths.length === 0) return new Map()
  const facts = parseHostFacts(host, await ssh.run(host, ['sh', '-c', READ_FOLDERS_SCRIPT, 'kdr', ...paths], signal))
  return new Map(paths.map((path, at) => [path, parseFolder(path, at, facts)]))
}

const SYSTEMD_SOURCE = 'systemctl show'

/** `kafka-1/kafka`: the host as in the configuration, and the service without its ending. */
const formatNodeName = (host: string, unit: string): string => `${host}/${unit.replace(/\.service$/, '')}`

export interface HostNode extends ConfiguredNode {
  readonly host: string
  /** null: the host did not answer. */
  readonly unit: SystemdUnit | null
  readonly uid: string | null
  readonly member: ClusterNode
}

const getUnitProperty = ({ properties }: SystemdUnit, key: string): string => properties.get(key) ?? ''

/** Identifies this start of the service; '' if systemd runs nothing. Before version 232, only the start time identifies it. */
export const getInvocationId = (unit: SystemdUnit): string =>
  ['inactive', 'failed'].includes(getUnitProperty(unit, 'ActiveState'))
    ? ''
    : getUnitProperty(unit, 'InvocationID') || `start${getUnitProperty(unit, 'ExecMainStartTimestampMonotonic')}`

const toNodeState = (unit: SystemdUnit): Known<NodeState> => {
  const active = getUnitProperty(unit, 'ActiveState')
  if (unit.process?.state === 'T') return known('paused', `process ${unit.process.pid} is stopped (SIGSTOP)`)
  // Its Java process decides: a service may count as active without one (Type=oneshot, RemainAfterExit).
  if (unit.process !== null) return known('running', SYSTEMD_SOURCE)
  if (['activating', 'deactivating', 'reloading'].includes(active)) return known('pending', SYSTEMD_SOURCE)
  // A start script that has not come to Java yet, or a service whose processes have all ended.
  if (active === 'active')
    return known(Number(getUnitProperty(unit, 'MainPID')) > 0 ? 'pending' : 'stopped', `${SYSTEMD_SOURCE}: active, but without a Java process`)
  return ['inactive', 'failed'].includes(active) ? known('stopped', SYSTEMD_SOURCE) : unknown(`systemd calls it ${active || 'nothing'}`, SYSTEMD_SOURCE)
}

const SIGNAL_NAMES: Readonly<Record<string, string>> = { '6': 'SIGABRT', '9': 'SIGKILL', '11': 'SIGSEGV', '15': 'SIGTERM' }

/** ExecMainCode: 0 while it runs, 1 after an exit, 2 or 3 after a signal (CLD_EXITED, CLD_KILLED, CLD_DUMPED). */
const getLastExit = (unit: SystemdUnit): Known<NodeExitStatus | null> => {
  const [code, status] = [getUnitProperty(unit, 'ExecMainCode'), getUnitProperty(unit, 'ExecMainStatus')]
  if (unit.process !== null || code === '0' || code === '') {
    return unit.process === null && getUnitProperty(unit, 'ExecMainStartTimestampMonotonic') === '0'
      ? known(null, `${SYSTEMD_SOURCE}: it was not started since the host booted`)
      : unknown('systemd remembers only the last end', SYSTEMD_SOURCE)
  }
  const oomKilled = getUnitProperty(unit, 'Result') === 'oom-kill'
  return known(
    code === '1' ? { code: Number(status), signal: null, oomKilled } : { code: null, signal: SIGNAL_NAMES[status] ?? `signal ${status}`, oomKilled },
    SYSTEMD_SOURCE,
  )
}

const getWaitingReason = (unit: SystemdUnit): ClusterNode['waiting'] => {
  if (getUnitProperty(unit, 'LoadState') === 'masked')
    return known({ reason: 'Masked', message: `${unit.name} is masked, so that it cannot start: systemctl unmask ${unit.name}` }, SYSTEMD_SOURCE)
  if (getUnitProperty(unit, 'SubState') === 'auto-restart')
    return known({ reason: 'Restarting', message: `systemd restarts it; ${getUnitProperty(unit, 'NRestarts') || 'several'} restarts so far` }, SYSTEMD_SOURCE)
  return known(null, SYSTEMD_SOURCE)
}

const getStartTime = (unit: SystemdUnit, booted: number): ClusterNode['startedAt'] => {
  if (unit.process === null) return known(null, SYSTEMD_SOURCE)
  const since = Number(getUnitProperty(unit, 'ExecMainStartTimestampMonotonic'))
  return since > 0 && booted > 0 ? known(booted * 1000 + Math.round(since / 1000), SYSTEMD_SOURCE) : unknown('systemd does not say since when', SYSTEMD_SOURCE)
}

const SHARED_NODE_FIELDS = {
  disruption: known(null, 'hosts have no disruption budgets'),
  workload: known(null, 'systemd has none'),
  owner: known(null, 'no other tool is known to manage these services'),
  signals: unknown('logs were not read', SYSTEMD_SOURCE),
} as const

const readUnitNode = async (ssh: SshClient, { hostname, booted }: HostUnits, unit: SystemdUnit, signal: AbortSignal): Promise<HostNode> => {
  const properties = parseUnitProperties(unit)
  const env = toImageVariables(properties)
  const named = { name: formatNodeName(unit.host, unit.name), roles: detectNodeRoles(env), env }
  const { configured, defaults } = listNodeDataPaths(env, named.roles)
  const paths = configured.length > 0 ? configured : named.roles.includes('zookeeper') ? defaults.slice(0, 1) : []
  const folders = await readHostFolders(ssh, unit.host, paths, signal)
  const read = await Promise.all(
    [...folders].map(async ([path, { shelf: reader, own }]): Promise<DataFolder & ClusterNode['volumes'][number]> => {
      const [folder, { usable, total, ...more }] = await Promise.all([
        readDataFolder(Promise.resolve(reader), named, { path, own }, signal),
        measureFolderSpace(reader, path, named.name, signal),
      ])
      return { ...folder, name: path, usableBytes: usable, totalBytes: total, ...more, backing: null }
    }),
  )
  const connect = named.roles.includes('broker') ? findZooKeeperConnect(env, []) : null
  const state = toNodeState(unit)
  const uid = state.known && state.value === 'stopped' ? null : getInvocationId(unit) || null
  const fromFile = resolveNodeId(named, read)
  const member: ClusterNode = {
    ...SHARED_NODE_FIELDS,
    name: named.name,
    roles: named.roles,
    id: read.every(({ id }) => id === null) && fromFile.known ? known(fromFile.value, `${unit.file}, as no disk has one`) : fromFile,
    uid: known(uid, SYSTEMD_SOURCE),
    state,
    startedAt: getStartTime(unit, booted),
    restarts: /^\d+$/.test(getUnitProperty(unit, 'NRestarts'))
      ? known(Number(getUnitProperty(unit, 'NRestarts')), SYSTEMD_SOURCE)
      : unknown('this systemd does not count them', SYSTEMD_SOURCE),
    lastExit: getLastExit(unit),
    waiting: getWaitingReason(unit),
    revives: getUnitProperty(unit, 'Restart') === 'no' ? 'never' : 'crashes',
    node: known(hostname, 'hostname'),
    nodeTrouble: known(null, 'the host answers'),
    addresses: listNodeAddresses(env, named.roles, hostname),
    volumes: toNodeVolumes(named, read),
    configured: getUnitSettings(unit, named.roles, properties),
    ...(connect === null ? {} : { zookeeperConnect: connect }),
  }
  return { ...named, host: unit.host, unit, uid, member }
}

const NO_SETTINGS: NodeEnvironment = new Map()

/** For a host that does not answer: its services as configured, with the roles that they have on the other hosts. */
const buildUnreachableNode = (host: string, unit: string, roles: readonly NodeRole[], why: string): HostNode => {
  const missing = unknown<never>(why, `ssh ${host}`)
  const name = formatNodeName(host, unit)
  const member: ClusterNode = {
    ...SHARED_NODE_FIELDS,
    ...{ name, roles, id: missing, uid: missing, state: missing, startedAt: missing, restarts: missing, lastExit: missing, waiting: missing },
    ...{ revives: 'never', node: known(host, 'configuration'), nodeTrouble: missing, addresses: [], volumes: [], signals: missing },
  }
  return { name, roles, env: NO_SETTINGS, host, unit: null, uid: null, member }
}

/** A service that is no part of Kafka, such as an exporter, has no settings that kdr knows. */
const isKafkaService = ({ roles }: HostNode): boolean => !roles.includes('service')

/** Every node. Throws when no host answers at all. */
export const listHostNodes = async (ssh: SshClient, hosts: readonly string[], named: readonly string[], signal: AbortSignal): Promise<readonly HostNode[]> => {
  const results = await Promise.all(
    hosts.map(async (host) => {
      try {
        const all = await readHostUnits(ssh, host, named, signal)
        return { host, nodes: await Promise.all(all.units.map((unit) => readUnitNode(ssh, all, unit, signal))) }
      } catch (error) {
        signal.throwIfAborted()
        return { host, thrown: error }
      }
    }),
  )
  const reachable = results.flatMap(({ nodes }) => (nodes ?? []).filter((node) => named.length > 0 || isKafkaService(node)))
  const failed = results.flatMap((result) => ('thrown' in result ? [result] : []))
  const [first] = failed
  if (first !== undefined && failed.length === hosts.length) throw first.thrown
  const services = new Map(reachable.map(({ unit, roles }) => [unit?.name ?? '', roles]))
  const unreachable = failed.flatMap(({ host, thrown: error }) =>
    [...services].map(([unit, roles]) => buildUnreachableNode(host, unit, roles, errorMessage(error))),
  )
  return [...reachable, ...unreachable].sort((a, b) => a.name.localeCompare(b.name, 'en', { numeric: true }))
}

// How systemd runs the services that keep data: time to stop, memory limit, and whether it starts them again.

const SECONDS_PER_UNIT: Readonly<Record<string, number>> = { us: 0.000_001, ms: 0.001, s: 1, min: 60, h: 3600, d: 86_400, w: 604_800 }

/** `1min 30s`, as systemctl prints spans; null: infinity. */
export const parseSystemdTimespan = (text: string): Known<Millis | null> => {
  if (text === 'infinity') return known(null, SYSTEMD_SOURCE)
  const parts = text.split(' ').map((part) => /^(\d+(?:\.\d+)?)([a-z]+)$/.exec(part))
  const lengths = parts.map((part) => Number(part?.[1]) * (SECONDS_PER_UNIT[part?.[2] ?? ''] ?? Number.NaN))
  const sum = lengths.reduce((total, length) => total + length, 0)
  return Number.isNaN(sum)
    ? unknown(`systemd does not say how long it may take to stop${text === '' ? '' : `: ${text}`}`, SYSTEMD_SOURCE)
    : known(seconds(sum), SYSTEMD_SOURCE)
}

/** Older versions of systemd print the largest number instead of infinity. */
const parseMemoryLimit = (text: string | undefined): number | null => {
  const bytes = Number(text ?? Number.NaN)
  return Number.isNaN(bytes) || bytes > 2 ** 60 ? null : bytes
}

/** `formatSsh` formats the ssh command that runs these arguments on a host. */
export const listHostPrecautions = (nodes: readonly HostNode[], formatSsh: (host: string, words: readonly string[]) => string): readonly NodePrecautions[] =>
  nodes
    .filter(({ roles, unit }) => unit !== null && roles.some((role) => role === 'broker' || role === 'controller' || role === 'zookeeper'))
    .map(({ name, host, unit }): NodePrecautions => {
      const properties = unit?.properties ?? new Map<string, string>()
      const service = unit?.name ?? ''
      const edit = (words: string) => ({
        words: `${words} in the section [Service] of ${service}`,
        commands: [formatSsh(host, ['sudo', 'systemctl', 'edit', service])],
      })
      return {
        member: name,
        grace: parseSystemdTimespan(properties.get('TimeoutStopUSec') ?? ''),
        heap: known(parseMaxHeapBytes((unit?.process?.args ?? []).join(' ')), 'its command line'),
        ...(/^(?:disabled|masked)/.test(properties.get('UnitFileState') ?? '') ? { boots: false } : {}),
        memory: known(parseMemoryLimit(properties.get('MemoryMax')), SYSTEMD_SOURCE),
        remedies: {
          grace: edit('set TimeoutStopSec=120'),
          memory: edit('raise MemoryMax'),
          restart: {
            ...edit('set Restart=on-failure'),
            commands: [formatSsh(host, ['sudo', 'systemctl', 'enable', service]), formatSsh(host, ['sudo', 'systemctl', 'edit', service])],
          },
        },
      }
    })
