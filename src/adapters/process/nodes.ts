// Reads the state of each node of a cluster of local processes, from the process table and the node's disks. The
// cluster's state file (see state-file.ts) says which nodes there are.

import { readFile, stat } from 'node:fs/promises'
import { hostname } from 'node:os'
import { join, resolve } from 'node:path'
import { unique } from '../../collections.ts'
import { known, unknown } from '../../model/known.ts'
import { type ClusterNode, collectFolderSettings, collectSettingKeys, type WaitingReason } from '../../model/node.ts'
import { poll } from '../../ports/retry.ts'
import type { Millis } from '../../units.ts'
import { STALLED_DISK_REASON } from '../log-dir/stalled-disk.ts'
import { systemClock } from '../system/clock.ts'
import { keepsClusterData } from '../system/platforms.ts'
import { canConnect } from '../system/streams.ts'
import { readChangedFiles } from './changed-files.ts'
import { isWithoutClients } from './connections.ts'
import { findNodeProcess, type NodeProcess, type ProcessTableRow, readProcessTable } from './process-table.ts'
import { buildStalledVolumes, hasStalledDisk, isKilledButAlive } from './stalled-disk.ts'
import { readProcessLastExit } from './start-script.ts'
import { type DiskFolders, getDiskFolders, type ProcessNode, type ProcessState } from './state-file.ts'
import {
  findUnwritableReason,
  readNodeProperties,
  readProcessNodeId,
  readProcessSettings,
  readProcessVolumes,
  resolveLogDirs,
  WILDCARD_LISTENER_HOSTS,
} from './volumes.ts'

/** The timeout is short, because a port on this machine answers at once or not at all. */
const LOCAL_CONNECT_TIMEOUT_MS: Millis = 500

/** Returns every address that the node binds, including its controller listener. */
const listBoundAddresses = (node: ProcessNode, properties: ReadonlyMap<string, string>): readonly string[] => {
  const fromListeners = (properties.get('listeners') ?? '').split(',').flatMap((each) => {
    const [, host, port] = /^\s*[^:]+:\/\/(.*):(\d+)\s*$/.exec(each) ?? []
    return host === undefined || port === undefined || port === '0'
      ? []
      : [`${WILDCARD_LISTENER_HOSTS.has(host) ? '127.0.0.1' : host}:${port}`]
  })
  return unique(fromListeners.length > 0 ? fromListeners : node.listeners)
}

/** Returns whether a program on this machine accepts connections at `host:port`. */
export const isPortListening = (address: string): Promise<boolean> => {
  const colon = address.lastIndexOf(':')
  return canConnect(
    { host: address.slice(0, colon).replace(/^\[|\]$/g, ''), port: Number(address.slice(colon + 1)) },
    LOCAL_CONNECT_TIMEOUT_MS,
  )
}

const findBusyPort = async (
  node: ProcessNode,
  properties: ReadonlyMap<string, string>,
): Promise<WaitingReason | null> => {
  const all = await Promise.all(
    listBoundAddresses(node, properties).map(async (address) => ({ address, busy: await isPortListening(address) })),
  )
  const taken = all.find(({ busy }) => busy)?.address
  if (taken === undefined) return null
  return {
    reason: 'PortInUse',
    message:
      `${taken}, where ${node.name} listens, is in use: ` +
      `ss -ltnp 'sport = :${taken.slice(taken.lastIndexOf(':') + 1)}'`,
  }
}

/** Formats a device number as `major:minor`, as it appears in /proc/locks (see glibc's makedev). */
const formatDevice = (dev: number): string => {
  const hex = (value: number) => value.toString(16).padStart(2, '0')
  return `${hex((dev >>> 8) & 0xfff)}:${hex((dev & 0xff) | ((dev >>> 12) & 0xfff00))}`
}

/**
 * Reports the process that has locked a log directory, or null if there is none. `locks` is the text of /proc/locks.
 * The `.lock` file alone blocks no start: only a lock on it does, and that ends with its process.
 */
const findDirectoryLock = async (path: string, locks: string): Promise<WaitingReason | null> => {
  const file = await stat(join(path, '.lock')).catch(() => null)
  if (file === null) return null
  const line = locks.split('\n').find((each) => each.includes(` ${formatDevice(file.dev)}:${file.ino} `))
  const pid = /WRITE\s+(\d+)/.exec(line ?? '')?.[1]
  if (line === undefined) return null
  return pid !== undefined && isKilledButAlive(Number(pid))
    ? { reason: 'DiskStalled', message: `process ${pid} was killed, but still waits in the kernel, and locks ${path}` }
    : { reason: 'DirectoryInUse', message: `process ${pid ?? 'unknown'} holds the lock of ${path}` }
}

const findUnusableDirectory = async (paths: readonly string[]): Promise<WaitingReason | null> => {
  const locks = await readFile('/proc/locks', 'utf8').catch(() => '')
  for (const path of paths) {
    const lock = await findDirectoryLock(path, locks)
    if (lock !== null) return lock
  }
  const reasons = await Promise.all(paths.map(findUnwritableReason))
  // A broker starts with one writable directory, and runs without the others.
  if (paths.length === 0 || reasons.includes(null)) return null
  if (reasons.includes('forbidden'))
    return { reason: 'NoPermission', message: `this user may not write ${paths.join(', ')}` }
  return { reason: 'ReadOnly', message: `${paths.join(', ')} is mounted read-only` }
}

const PROCESS_TABLE_SOURCE = 'process table'

/**
 * Returns what would make a stopped node fail right at its start: a port in use, or a directory that is locked or not
 * writable. kdr measures this instead of reading the last log, whose causes may have been repaired.
 *
 * The value is null if nothing blocks the start. It is also null if the node has started during the check, because
 * then the node itself uses the ports and directories.
 */
const getProcessWaitingReason = async (
  node: ProcessNode,
  properties: ReadonlyMap<string, string>,
  isStalled: boolean,
): Promise<ClusterNode['waiting']> => {
  if (!keepsClusterData(node)) return known(null, 'this machine')
  const { paths } = resolveLogDirs(properties, node)
  if (isStalled)
    return known({ reason: 'DiskStalled', message: `${paths.join(', ')}: ${STALLED_DISK_REASON}` }, 'this machine')
  const blocker = (await findUnusableDirectory(paths)) ?? (await findBusyPort(node, properties))
  const isOwnUse = async () =>
    blocker?.reason !== 'DiskStalled' && findNodeProcess(await readProcessTable(), node) !== null
  return known(blocker === null || (await isOwnUse()) ? null : blocker, 'this machine')
}

const getProcessNodeState = (running: NodeProcess | null): 'stopped' | 'paused' | 'pending' | 'running' => {
  if (running === null) return 'stopped'
  if (running.paused) return 'paused'
  // If only the start script runs, the node is about to start, perhaps after formatting its disk. kdr must not start it
  // a second time.
  return running.shell ? 'pending' : 'running'
}

/** Reads whether a running broker needs a restart for its files, and whether that would interrupt a client. */
const readRestartFacts = async (
  node: ProcessNode,
  properties: ReadonlyMap<string, string>,
  { pid, startedAt }: NodeProcess,
): Promise<Pick<ClusterNode, 'changedFile' | 'renewedAddresses' | 'hasNoClients' | 'listenAddresses'>> => {
  const listenAddresses = listBoundAddresses(node, properties)
  const changes = {
    listenAddresses,
    ...(await readChangedFiles({ ...node, properties, startedAt }, systemClock.now())),
  }
  if (changes.renewedAddresses === undefined) return changes
  const addresses = [...node.listeners, ...listenAddresses]
  return (await isWithoutClients(pid, addresses, systemClock)) ? { ...changes, hasNoClients: true } : changes
}

const readProcessNode = async (
  node: ProcessNode,
  table: readonly ProcessTableRow[],
  folders: DiskFolders,
): Promise<ClusterNode> => {
  const [properties, isStalled] = await Promise.all([readNodeProperties(node), hasStalledDisk(node)])
  const found = findNodeProcess(table, node)
  const waiting =
    found === null || isScriptIdle(table, node)
      ? await getProcessWaitingReason(node, properties, isStalled)
      : known(null, PROCESS_TABLE_SOURCE)
  // The start script outlives a killed server for as long as the disk holds one of its threads.
  const running = waiting.known && waiting.value?.reason === 'DiskStalled' ? null : found
  const zookeeperConnect = node.roles.includes('broker') ? properties.get('zookeeper.connect') : undefined
  const volumes = isStalled ? await buildStalledVolumes(node) : await readProcessVolumes(node, folders)
  const state = getProcessNodeState(running)
  const isRunningBroker = running !== null && state === 'running' && node.roles.includes('broker') && !isStalled

  return {
    name: node.name,
    roles: node.roles,
    id: await readProcessNodeId(node, isStalled ? [] : volumes),
    uid: known(running?.uid ?? null, PROCESS_TABLE_SOURCE),
    state: known(state, PROCESS_TABLE_SOURCE),
    startedAt: known(running?.startedAt ?? null, PROCESS_TABLE_SOURCE),
    restarts: known(0, 'nothing restarts a local process by itself'),
    lastExit: await readProcessLastExit(node, running !== null && !running.shell),
    waiting,
    restartPolicy: 'never',
    machine: known(hostname(), 'this machine'),
    nodeTrouble: known(null, 'this machine'),
    disruption: known(null, 'local processes have no disruption budget'),
    workload: known(null, PROCESS_TABLE_SOURCE),
    addresses: node.listeners,
    volumes,
    configured: await readProcessSettings(node),
    ...collectSettingKeys(node.roles, properties.keys()),
    ...(isRunningBroker && (await readRestartFacts(node, properties, running))),
    ...collectFolderSettings(
      node.roles,
      (key) => properties.get(key),
      (path) => resolve(node.home, path),
    ),
    ...(zookeeperConnect ? { zookeeperConnect } : {}),
    owner: known(null, 'local processes have no other manager'),
    signals: unknown('logs were not read', PROCESS_TABLE_SOURCE),
  }
}

/** How long the start script may need to notice that its server has died, or to start it. */
const SCRIPT_SETTLE_MS: Millis = 2000

/** Whether the node's start script runs neither its server nor the formatter. Both name the node's properties file. */
const isScriptIdle = (table: readonly ProcessTableRow[], node: ProcessNode): boolean =>
  findNodeProcess(table, node)?.shell === true && !table.some(({ command }) => command.includes(node.file))

/** Returns the state of every node, running or not. Throws `process-table-unreadable`. */
export const listProcessNodes = async (state: ProcessState): Promise<readonly ClusterNode[]> => {
  // A script outlives its server for a moment, in which a dead node would look as if it were starting.
  const table = await poll(systemClock, readProcessTable, {
    until: (rows) => !state.nodes.some((node) => isScriptIdle(rows, node)),
    every: 50,
    timeout: SCRIPT_SETTLE_MS,
  })
  const folders = getDiskFolders(state)
  return Promise.all(state.nodes.map((node) => readProcessNode(node, table, folders)))
}
