// Decides whether and how a start formats a KRaft node's new directories. It never formats a directory whose disk may
// only be unmounted.
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { unique } from '../../collections.ts'
import { usageError } from '../../errors.ts'
import { isOldDiskFolder } from '../../model/disks.ts'
import { parseServerProperties } from '../../model/formats/java-properties.ts'
import { deriveKafkaUuid } from '../system/cluster-id.ts'
import type { StorageFormat } from './start-script.ts'
import { hasFolderDisks, type ProcessNode, type ProcessState } from './state-file.ts'
import {
  getMyidPath,
  readKafkaDir,
  readMetaProperties,
  readNodeProperties,
  resolveLogDirs,
  WILDCARD_LISTENER_HOSTS,
} from './volumes.ts'

const IGNORE_FORMATTED_FLAG = '--ignore-formatted'

/** Returns the cluster id that the nodes' disks agree on, or null if they have no id or different ids. */
const readSharedClusterId = async (state: ProcessState): Promise<string | null> => {
  const paths = (
    await Promise.all(state.nodes.map(async (node) => resolveLogDirs(await readNodeProperties(node), node).paths))
  ).flat()
  const found = await Promise.all(
    paths.map(async (path) => (await readMetaProperties(path).catch(() => null))?.get('cluster.id')),
  )
  const [id, ...others] = new Set(found.flatMap((each) => each ?? []))
  return others.length > 0 ? null : (id ?? null)
}

const isDynamicVoter = (node: ProcessNode, properties: ReadonlyMap<string, string>): boolean =>
  node.roles.includes('controller') && !properties.get('controller.quorum.voters')

const ignoringFormatted = (argv: readonly string[]): readonly string[] =>
  argv.includes(IGNORE_FORMATTED_FLAG) ? argv : [...argv, IGNORE_FORMATTED_FLAG]

/**
 * Returns the command that formats the node's empty directories for the existing cluster, or null if the cluster id is
 * not known. A voter of a dynamic quorum (KIP-853) gets a flag that keeps it from creating a new quorum.
 */
const buildJoinFormatArgv = async (
  state: ProcessState,
  node: ProcessNode,
  properties: ReadonlyMap<string, string>,
): Promise<readonly string[] | null> => {
  const id = await readSharedClusterId(state)
  if (id === null) return null
  const tool = [
    join(state.tools, 'kafka-storage'),
    'format',
    IGNORE_FORMATTED_FLAG,
    '--cluster-id',
    id,
    '--config',
    node.file,
  ]
  return isDynamicVoter(node, properties) ? [...tool, '--no-initial-controllers'] : tool
}

/** Returns whether an entry proves that its directory is no empty mount point: Kafka or kdr has written it. */
const showsMountedDisk = (name: string): boolean => name === 'meta.properties' || isOldDiskFolder(name)

/**
 * Returns how to format the node's new directories at its next start, or null if nothing may be formatted. Brokers with
 * ZooKeeper need no formatting, and a dedicated controller is formatted by the operator. Nothing is formatted while one
 * of the directories may be the mount point of an unmounted disk.
 */
export const planStartFormat = async (state: ProcessState, node: ProcessNode): Promise<StorageFormat | null> => {
  const properties = await readNodeProperties(node)
  if (!node.roles.includes('broker') || (node.format === null && !properties.get('process.roles'))) return null

  // A directory may be an unmounted mount point unless it is a disk of its own, or has an entry that proves otherwise.
  const areFoldersDisks = hasFolderDisks(state)
  const { paths } = resolveLogDirs(properties, node)
  const dirs = await Promise.all(paths.map((path) => readKafkaDir(path, areFoldersDisks)))
  if (dirs.some(({ names, own: isDisk }) => !isDisk && names?.some(showsMountedDisk) !== true)) return null

  // `node.format` is the command from the cluster's state file, if that has one.
  const argv =
    node.format === null ? await buildJoinFormatArgv(state, node, properties) : ignoringFormatted(node.format)
  // With `guarded`, the start script formats only when kdr runs it. The script stays on disk, and an operator who runs
  // it after a reboot could otherwise format a mount point whose disk is not mounted yet.
  return argv === null ? null : { argv, dirs: paths, guarded: node.roles.includes('controller') || !areFoldersDisks }
}

/**
 * Returns how to format a controller's empty disk with the existing cluster id, as container images do at their start.
 * Labs use this to cause a failure on purpose.
 */
export const planJoinFormat = async (state: ProcessState, node: ProcessNode): Promise<StorageFormat | null> => {
  const properties = await readNodeProperties(node)
  const argv = await buildJoinFormatArgv(state, node, properties)
  return argv && { argv, dirs: resolveLogDirs(properties, node).paths, guarded: true }
}

// The functions below prepare the first start of a new cluster: all KRaft directories get the same new cluster id, and
// ZooKeeper servers get their server ids.

/** Returns the format command `argv` with its cluster id replaced by `id`. */
export const replaceClusterIdArg = (argv: readonly string[], id: string): string[] =>
  argv.map((arg, at) =>
    ['--cluster-id', '-t'].includes(argv[at - 1] ?? '') ? id : arg.replace(/^(--cluster-id=).*/, `$1${id}`),
  )

/**
 * Returns `id@host:port:directory id`, the entry of one voter in `--initial-controllers` (KIP-853). The directory id is
 * derived from the cluster id and node id, because every voter must get the same list.
 */
const formatInitialVoter = (properties: ReadonlyMap<string, string>, clusterId: string): string => {
  const listenerName = properties.get('controller.listener.names')?.split(',')[0]?.trim() ?? 'CONTROLLER'
  const listeners = ['advertised.listeners', 'listeners'].flatMap((key) =>
    (properties.get(key) ?? '').split(',').map((each) => each.trim()),
  )
  const [host = '', port = ''] =
    /^(.*):(\d+)$/
      .exec(listeners.find((each) => each.startsWith(`${listenerName}://`))?.slice(listenerName.length + 3) ?? '')
      ?.slice(1) ?? []
  const id = properties.get('node.id') ?? ''
  const voterHost = WILDCARD_LISTENER_HOSTS.has(host) ? 'localhost' : host
  const directoryId = deriveKafkaUuid(`${clusterId} ${id}`)
  return `${id}@${voterHost}:${port}:${directoryId}`
}

const formatInitialVoters = async (state: ProcessState, clusterId: string): Promise<string> => {
  const all = await Promise.all(state.nodes.filter(({ roles }) => roles.includes('controller')).map(readNodeProperties))
  return all.map((properties) => formatInitialVoter(properties, clusterId)).join(',')
}

/** Returns how to format a node for a new cluster, or null for a cluster with ZooKeeper, which needs no formatting. */
export const planNewClusterFormat = async (
  state: ProcessState,
  node: ProcessNode,
  clusterId: string,
): Promise<StorageFormat | null> => {
  if (state.mode === 'zookeeper') return null
  const properties = await readNodeProperties(node)
  const tool = [join(state.tools, 'kafka-storage'), 'format', '--cluster-id', clusterId, '--config', node.file]
  const base = node.format === null ? tool : replaceClusterIdArg(node.format, clusterId)
  const voters = isDynamicVoter(node, properties)
    ? ['--initial-controllers', await formatInitialVoters(state, clusterId)]
    : []
  return { argv: [...ignoringFormatted(base), ...voters], dirs: resolveLogDirs(properties, node).paths, guarded: true }
}

/**
 * Returns the N of each `server.N` line in a ZooKeeper server's static and dynamic configuration. The list is empty for
 * a standalone server.
 */
const readServerIds = async (node: ProcessNode): Promise<readonly string[]> => {
  const properties = await readNodeProperties(node)
  const dynamicFile = properties.get('dynamicConfigFile')
  const dynamic =
    dynamicFile === undefined || !existsSync(resolve(node.home, dynamicFile))
      ? []
      : [...parseServerProperties(readFileSync(resolve(node.home, dynamicFile), 'utf8')).keys()]
  return unique([...properties.keys(), ...dynamic].flatMap((key) => /^server\.(\d+)$/.exec(key)?.[1] ?? []))
}

/**
 * Writes the `myid` file of each ZooKeeper server that has lost it with its disk. On one machine, any server can take
 * any id of the ensemble, as long as the ids differ. Each takes the number at the end of its name, or else a free id.
 * Throws the usage error `no-deployment` if no id fits.
 */
export const assignZooKeeperIds = async (ensemble: readonly ProcessNode[]): Promise<void> => {
  const hasMyid = (node: ProcessNode) => existsSync(getMyidPath(node))
  const taken = new Set(ensemble.filter(hasMyid).map((node) => readFileSync(getMyidPath(node), 'utf8').trim()))
  for (const node of ensemble.filter((each) => !hasMyid(each))) {
    const servers = await readServerIds(node)
    if (servers.length === 0) continue
    // `zk1` takes id 1, but `zk11` does not. Any other free id fits only if all servers are on this machine.
    const free = servers.filter((id) => !taken.has(id))
    const id =
      free.find((each) => node.name.endsWith(each) && !/\d$/.test(node.name.slice(0, -each.length))) ??
      (servers.length === ensemble.length ? free[0] : undefined)
    if (id === undefined)
      throw usageError(
        `${node.name} lost its ZooKeeper server id with its disk`,
        `Write the N of its server.N line to ${getMyidPath(node)}`,
        'no-deployment',
      )
    taken.add(id)
    mkdirSync(join(getMyidPath(node), '..'), { recursive: true })
    writeFileSync(getMyidPath(node), `${id}\n`)
  }
}
