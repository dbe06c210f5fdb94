// Describes the nodes of a state file, from the process table and their disks.
import { readFile, stat } from 'node:fs/promises'
import { connect } from 'node:net'
import { hostname } from 'node:os'
import { join } from 'node:path'
import { known, unknown } from '../../model/known.ts'
import type { ClusterNode } from '../../model/node.ts'
import type { Millis } from '../../units.ts'
import { findNodeProcess, type NodeProcess, readProcessTable } from './process-table.ts'
import { readProcessLastExit } from './start-script.ts'
import { type DiskFolders, getDiskFolders, type ProcessNode, type ProcessState } from './state-file.ts'
import { findUnwritableReason, readNodeProperties, readProcessNodeId, readProcessSettings, readProcessVolumes, resolveLogDirs } from './volumes.ts'

// Finds what would end a broker's start at once, measured on this machine: a port in use, a directory that another
// process uses or that this user cannot write. The last log is no proof: its causes may have been repaired since.

type ProcessStartBlocker = { readonly reason: string; readonly message: string }

/** This machine answers at once, or not at all. */
const CONNECT_TIMEOUT_MS: Millis = 500
const WILDCARD_HOSTS = new Set(['', '0.0.0.0', '[::]'])

/** Every address that the node binds, its controller listener included. */
const listBoundAddresses = (node: ProcessNode, properties: ReadonlyMap<string, string>): readonly string[] => {
  const named = (properties.get('listeners') ?? '').split(',').flatMap((each) => {
    const [, host, port] = /^\s*[^:]+:\/\/(.*):(\d+)\s*$/.exec(each) ?? []
    return host === undefined || port === undefined || port === '0' ? [] : [`${WILDCARD_HOSTS.has(host) ? '127.0.0.1' : host}:${port}`]
  })
  return [...new Set(named.length > 0 ? named : node.listeners)]
}

/** Whether something on this machine accepts connections at `host:port`. */
export const isPortListening = (address: string): Promise<boolean> => {
  const at = address.lastIndexOf(':')
  return new Promise((resolve) => {
    const socket = connect({ host: address.slice(0, at).replace(/^\[|\]$/g, ''), port: Number(address.slice(at + 1)) })
    const end = (answer: boolean) => {
      socket.destroy()
      resolve(answer)
    }
    socket.setTimeout(CONNECT_TIMEOUT_MS, () => end(false))
    socket.once('connect', () => end(true)).once('error', () => end(false))
  })
}

const findBusyPort = async (node: ProcessNode, properties: ReadonlyMap<string, string>): Promise<ProcessStartBlocker | null> => {
  const all = await Promise.all(listBoundAddresses(node, properties).map(async (address) => ({ address, busy: await isPortListening(address) })))
  const taken = all.find(({ busy }) => busy)?.address
  if (taken === undefined) return null
  return { reason: 'PortInUse', message: `${taken}, where ${node.name} listens, is in use: ss -ltnp 'sport = :${taken.slice(taken.lastIndexOf(':') + 1)}'` }
}

/** Major and minor number as /proc/locks has them (glibc's makedev). */
const formatDevice = (dev: number): string => {
  const hex = (value: number) => value.toString(16).padStart(2, '0')
  return `${hex((dev >>> 8) & 0xfff)}:${hex((dev & 0xff) | ((dev >>> 12) & 0xfff00))}`
}

/** A `.lock` file alone blocks no start. Only the lock on it counts, and that ends with its process. */
const findDirectoryLock = async (path: string, locks: string): Promise<ProcessStartBlocker | null> => {
  const file = await stat(join(path, '.lock')).catch(() => null)
  if (file === null) return null
  const line = locks.split('\n').find((each) => each.includes(` ${formatDevice(file.dev)}:${file.ino} `))
  const pid = /WRITE\s+(\d+)/.exec(line ?? '')?.[1]
  return line === undefined ? null : { reason: 'DirectoryInUse', message: `process ${pid ?? 'unknown'} holds the lock of ${path}` }
}

const findUnusableDirectory = async (paths: readonly string[]): Promise<ProcessStartBlocker | null> => {
  const locks = await readFile('/proc/locks', 'utf8').catch(() => '')
  for (const path of paths) {
    const lock = await findDirectoryLock(path, locks)
    if (lock !== null) return lock
  }
  const reasons = await Promise.all(paths.map(findUnwritableReason))
  // A broker starts with one writable directory, and runs without the others.
  if (paths.length === 0 || reasons.includes(null)) return null
  const pathList = paths.join(', ')
  return reasons.includes('forbidden')
    ? { reason: 'NoPermission', message: `this user may not write ${pathList}` }
    : { reason: 'ReadOnly', message: `${pathList} is mounted read-only` }
}

/** For a broker that does not run; null where nothing blocks its start. */
const findStartBlocker = async (node: ProcessNode, properties: ReadonlyMap<string, string>, paths: readonly string[]): Promise<ProcessStartBlocker | null> =>
  (await findUnusableDirectory(paths)) ?? (await findBusyPort(node, properties))

const PROCESS_TABLE_SOURCE = 'process table'

/** null, too, when the node has started meanwhile: then it holds its ports and directories itself. */
const getWaitingReason = async (node: ProcessNode, properties: ReadonlyMap<string, string>): Promise<ClusterNode['waiting']> => {
  const blocker = node.roles.includes('broker') ? await findStartBlocker(node, properties, resolveLogDirs(properties, node).paths) : null
  return known(blocker === null || findNodeProcess(await readProcessTable(), node) !== null ? null : blocker, 'this machine')
}

const readProcessNode = async (node: ProcessNode, running: NodeProcess | null, folders: DiskFolders): Promise<ClusterNode> => {
  const properties = await readNodeProperties(node)
  const zookeeperConnect = node.roles.includes('broker') ? properties.get('zookeeper.connect') : undefined
  const volumes = await readProcessVolumes(node, folders)
  // A supervising shell alone means that the node is about to run, perhaps while its disk is formatted:
  // kdr must not start it again.
  const state = running === null ? 'stopped' : running.paused ? 'paused' : running.shell ? 'pending' : 'running'
  return {
    name: node.name,
    roles: node.roles,
    id: await readProcessNodeId(node, volumes),
    uid: known(running?.uid ?? null, PROCESS_TABLE_SOURCE),
    state: known(state, PROCESS_TABLE_SOURCE),
    startedAt: known(running?.startedAt ?? null, PROCESS_TABLE_SOURCE),
    restarts: known(0, 'nothing restarts a local process by itself'),
    lastExit: await readProcessLastExit(node, running !== null && !running.shell),
    waiting: running === null ? await getWaitingReason(node, properties) : known(null, PROCESS_TABLE_SOURCE),
    revives: 'never',
    node: known(hostname(), 'this machine'),
    nodeTrouble: known(null, 'this machine'),
    disruption: known(null, 'local processes have no disruption budget'),
    workload: known(null, PROCESS_TABLE_SOURCE),
    addresses: node.listeners,
    volumes,
    configured: await readProcessSettings(node),
    ...(zookeeperConnect ? { zookeeperConnect } : {}),
    owner: known(null, 'local processes have no other manager'),
    signals: unknown('logs were not read', PROCESS_TABLE_SOURCE),
  }
}

/** Every node, running or not, from one reading of the process table. Throws `process-table-unreadable`. */
export const listProcessNodes = async (state: ProcessState): Promise<readonly ClusterNode[]> => {
  const table = await readProcessTable()
  const folders = getDiskFolders(state)
  return Promise.all(state.nodes.map((node) => readProcessNode(node, findNodeProcess(table, node), folders)))
}
