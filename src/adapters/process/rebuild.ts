// Rebuilds a cluster of local processes on empty disks, after a complete loss. `planProcessDeployment` lists the
// changes for the operator, and `deployProcessCluster` makes them:
//
// 1. Refuse if old data could get into the new cluster, from a disk or from a process that still runs.
// 2. Choose a new cluster id, and record it in the cluster's state file as `rebuilding`.
// 3. Start the controllers or ZooKeeper servers, and wait until they have a leader.
// 4. Start the brokers, and wait until they are registered.
// 5. Remove `rebuilding` from the state file.
//
// If kdr is killed at any point, the next call continues with the remaining nodes.
import { createHash } from 'node:crypto'
import { existsSync, mkdirSync, readFileSync, realpathSync, rmSync, statSync } from 'node:fs'
import { readdir } from 'node:fs/promises'
import { dirname, isAbsolute, join } from 'node:path'
import { unique } from '../../collections.ts'
import { hasCode, type KdrError, usageError } from '../../errors.ts'
import { advise, formatGoneCommand, kdrNext, type Message, shellLine } from '../../model/advice.ts'
import { isDataFileName, METADATA_LOG_DIR, mayBeUnmounted } from '../../model/disks.ts'
import { valueOrSafeChoice } from '../../model/known.ts'
import type { NodeVolume } from '../../model/node.ts'
import type { DeploymentChange, DeploymentPlan } from '../../model/rebuild.ts'
import type { DeployRequest } from '../../ports/platform.ts'
import { seconds } from '../../units.ts'
import { generateClusterId } from '../system/cluster-id.ts'
import {
  deploymentChangedError,
  hasLeaderInQuorumState,
  isTopicPartitionFolder,
  isVolumeProvenEmpty,
  keepsClusterData,
  refusedChangeError,
} from '../system/platforms.ts'
import { buildProcessCommands } from './commands.ts'
import {
  readNodeProcess,
  runAllFailFast,
  startNodeProcess,
  waitForNodeServing,
  waitForProcessBrokers,
} from './control.ts'
import { assignZooKeeperIds, planNewClusterFormat, replaceClusterIdArg } from './formatting.ts'
import { getDiskFolders, type ProcessNode, type ProcessState } from './state-file.ts'
import { readNodeProperties, readProcessVolumes, resolveLogDirs } from './volumes.ts'

interface ProcessDisk {
  readonly node: ProcessNode
  readonly volume: NodeVolume
  /** True if the disk has partitions of topics. Its cluster was then fully set up at some time. */
  readonly hasPartitions: boolean
  /** True if a broker has written there, even if only its lock file. The disk was then mounted and readable. */
  readonly wasWritten: boolean
}

const listDataProcessNodes = (state: ProcessState): readonly ProcessNode[] => state.nodes.filter(keepsClusterData)

const readDisk = async (node: ProcessNode, volume: NodeVolume): Promise<ProcessDisk> => {
  const onError = (error: unknown) => (hasCode(error, 'ENOENT') ? [] : null)
  const names = node.roles.includes('broker') ? await readdir(volume.path).catch(onError) : []
  // A disk that cannot be listed may have partitions.
  return {
    node,
    volume,
    hasPartitions: names?.some(isTopicPartitionFolder) ?? true,
    wasWritten: names?.some(isDataFileName) === true,
  }
}

const readDisks = async (state: ProcessState): Promise<readonly ProcessDisk[]> => {
  const folders = getDiskFolders(state)
  const all = listDataProcessNodes(state).map(async (node) =>
    Promise.all((await readProcessVolumes(node, folders)).map((volume) => readDisk(node, volume))),
  )
  return (await Promise.all(all)).flat()
}

const getDiskClusterId = ({ volume }: ProcessDisk): string | null => valueOrSafeChoice(volume.clusterId, null)

const isProvenEmpty = ({ volume }: ProcessDisk): boolean => isVolumeProvenEmpty(volume)

/**
 * Returns whether the data on a disk was written by the unfinished rebuild, which began with empty disks.
 *
 * With KRaft, the disk's cluster id shows this. With ZooKeeper, the brokers get their cluster id from ZooKeeper, so any
 * readable disk without partitions counts. That includes a disk with only a lock file, which a broker leaves if its
 * first start fails.
 */
const isFromThisRebuild = (disk: ProcessDisk, { rebuilding, mode }: ProcessState): boolean => {
  if (rebuilding === undefined || disk.hasPartitions) return false
  return mode === 'zookeeper' ? disk.volume.state.known || disk.wasWritten : getDiskClusterId(disk) === rebuilding
}

/** Returns whether kdr still has to create or format the disk's directory for the new cluster. */
const needsFormatting = (disk: ProcessDisk, { rebuilding }: ProcessState): boolean =>
  isProvenEmpty(disk) && (rebuilding === undefined || getDiskClusterId(disk) !== rebuilding)

/** Returns whether an earlier rebuild is unfinished, and all data on the disks comes from that rebuild. */
const isRebuildInterrupted = (disks: readonly ProcessDisk[], state: ProcessState): boolean =>
  state.rebuilding !== undefined && disks.every((disk) => isProvenEmpty(disk) || isFromThisRebuild(disk, state))

const oldFolderDataError = ({ node, volume }: ProcessDisk, why: string, hint: Message): KdrError =>
  refusedChangeError(`${volume.path} of ${node.name} ${why}`, hint, 'old-data')

/** Throws the refusal `old-data` if a disk may have data of the old cluster, which must never get into the new one. */
const refuseOldFolderData = (disks: readonly ProcessDisk[], state: ProcessState): void => {
  const unmounted = disks.filter(({ volume }) => mayBeUnmounted(volume.state)).map(({ volume }) => volume.path)
  const goneCommand = formatGoneCommand([...(state.lost ?? []), ...unmounted])
  for (const disk of disks) {
    const diskState = disk.volume.state
    if (diskState.known || isFromThisRebuild(disk, state)) continue
    const goneHint = mayBeUnmounted(diskState) ? advise`. If it is lost for good, start a new run: ${goneCommand}` : ''
    throw oldFolderDataError(
      disk,
      `may hold data: ${diskState.why}`,
      advise`Mount its disk, or an empty one in its place${goneHint}`,
    )
  }

  // If no disk is empty, kdr formats nothing: the nodes still form one cluster, and only need to be started.
  const old = disks.some(isProvenEmpty)
    ? disks.find((disk) => !isProvenEmpty(disk) && !isFromThisRebuild(disk, state))
    : undefined
  if (old !== undefined)
    throw oldFolderDataError(
      old,
      'holds data',
      advise`${kdrNext('diagnose')} shows how to keep the data. If you do not need it, move the directory away`,
    )
}

/**
 * Throws the refusal `still-running` if a node still runs although its disk is lost. Such a process would write the old
 * cluster's state to the new disk.
 */
const refuseSurvivingProcesses = async (disks: readonly ProcessDisk[], state: ProcessState): Promise<void> => {
  if (state.rebuilding !== undefined) return
  for (const { node, volume } of disks.filter(isProvenEmpty)) {
    if ((await readNodeProcess(node)) === null) continue
    const hint = advise`Stop it first: ${shellLine(buildProcessCommands(state).stop(node.name, seconds(30)))}`
    throw refusedChangeError(`${node.name} still runs, though its disk is lost: ${volume.path}`, hint, 'still-running')
  }
}

/**
 * Returns the id for the rebuilt cluster. An interrupted rebuild keeps its id if a node or disk may already use it.
 * Otherwise the id is new, so that Kafka refuses an old disk that turns up later.
 */
const chooseClusterId = async (disks: readonly ProcessDisk[], { rebuilding, nodes }: ProcessState): Promise<string> => {
  if (rebuilding === undefined) return generateClusterId()
  const running = await Promise.all(nodes.filter(keepsClusterData).map(readNodeProcess))
  return running.some((each) => each !== null) || disks.some((disk) => getDiskClusterId(disk) === rebuilding)
    ? rebuilding
    : generateClusterId()
}

/** Removes the cluster id of another cluster from a disk that is formatted and otherwise empty. */
const removeForeignClusterIds = (disks: readonly ProcessDisk[], clusterId: string): void => {
  for (const disk of disks) {
    if (isProvenEmpty(disk) && ![null, clusterId].includes(getDiskClusterId(disk)))
      rmSync(join(disk.volume.path, 'meta.properties'), { force: true })
  }
}

// The plan of a rebuild lists what would be created or started. It is computed from the state file, the nodes'
// properties files and their start commands.

/** Rejects any `--deployment` file other than the state file, which is the only description of such a cluster. */
const checkDeploymentFiles = (files: readonly string[], stateFile: string): void => {
  const own = [stateFile, dirname(stateFile)].map((path) => realpathSync(path))
  const other = files.find((file) => !existsSync(file) || !own.includes(realpathSync(file)))
  if (other === undefined) return
  throw usageError(
    `${other} does not describe this cluster: its processes are started as ${stateFile} says`,
    'Run the command without --deployment',
    'bad-deployment',
  )
}

const readNodePropertiesText = (node: ProcessNode): string => {
  if (existsSync(node.file)) return readFileSync(node.file, 'utf8')
  throw usageError(
    `the properties file of ${node.name} is gone: ${node.file}`,
    'Restore the file from its backup or repository',
    'no-deployment',
  )
}

/**
 * Returns a hash of the nodes' definitions, with which kdr notices a change after the operator has seen the plan. The
 * progress of the rebuild does not affect it.
 */
const computeNodesDigest = (state: ProcessState): string => {
  const parts = listDataProcessNodes(state).map((node) => [
    node.name,
    node.roles,
    node.dataDirs,
    node.argv,
    readNodePropertiesText(node),
  ])
  return createHash('sha256').update(JSON.stringify(parts)).digest('hex')
}

/**
 * Returns the directories that a rebuild would create and the nodes that it would start. It changes nothing. Throws the
 * usage error `bad-deployment` for a wrong file in `files`, and `no-deployment` if a properties file is gone.
 */
export const planProcessDeployment = async (
  state: ProcessState,
  stateFile: string,
  files: readonly string[],
): Promise<DeploymentPlan> => {
  checkDeploymentFiles(files, stateFile)
  const digest = computeNodesDigest(state)
  const nodes = listDataProcessNodes(state)
  const running = await Promise.all(nodes.map(readNodeProcess))
  const down = nodes.filter((_, at) => running[at] === null)

  const change = (what: string, how: DeploymentChange['change'] = 'create'): DeploymentChange => ({
    what,
    change: how,
    diff: [],
  })

  const all = await readDisks(state)
  // The list includes disks that may only be unmounted. `deployProcessCluster` refuses to use such a disk unless the
  // operator has declared it lost.
  const disks = all.filter(
    (disk) => down.includes(disk.node) && (needsFormatting(disk, state) || mayBeUnmounted(disk.volume.state)),
  )

  /** A node that keeps its disk is only started. */
  const isNewNode = (node: ProcessNode) => disks.some((disk) => disk.node === node)
  const formatted = state.mode === 'kraft' ? ', formatted for a new cluster' : ''
  return {
    source: `the start scripts of ${state.cluster}`,
    digest,
    ...(isRebuildInterrupted(all, state) ? { begun: true as const } : {}),
    changes: [
      ...disks.map(({ volume }) => change(`directory ${volume.path}${formatted}`)),
      ...down.map((node) => change(`node ${node.name}`, isNewNode(node) ? 'create' : 'change')),
      // All nodes run, but kdr was interrupted before it saw the brokers registered. The only change that remains is to
      // wait for that, and then to mark the rebuild as finished.
      ...(state.rebuilding !== undefined && down.length === 0
        ? [change('the record of the rebuild: it is finished once every broker is registered', 'change')]
        : []),
    ],
  }
}

interface ProcessRebuildContext {
  readonly stateFile: string
  readonly state: () => ProcessState
  /** Writes the state file durably before it returns. */
  readonly save: (state: ProcessState) => void
}

/**
 * Returns whether a ZooKeeper server has joined its ensemble since it started. A server writes `currentEpoch` after
 * each election (QuorumPeer). A standalone server never does, so its `version-2` folder is enough.
 */
const hasJoinedEnsemble = async (node: ProcessNode, isStandalone: boolean): Promise<boolean> => {
  const epoch = join(node.dataDirs[0] ?? node.home, 'version-2', 'currentEpoch')
  if (isStandalone) return existsSync(join(epoch, '..'))
  const running = await readNodeProcess(node)
  return (
    existsSync(epoch) &&
    Number(readFileSync(epoch, 'utf8')) > 0 &&
    statSync(epoch).mtimeMs >= (running?.startedAt ?? Number.POSITIVE_INFINITY)
  )
}

const hasLeader = async (node: ProcessNode): Promise<boolean> => {
  const { paths, metadata } = resolveLogDirs(await readNodeProperties(node), node)
  const file = join(metadata ?? paths[0] ?? node.home, METADATA_LOG_DIR, 'quorum-state')
  return existsSync(file) && hasLeaderInQuorumState(readFileSync(file, 'utf8'))
}

/**
 * Waits until the controllers or ZooKeeper servers have elected a leader. A broker that starts without one exits after
 * 18 s (ZooKeeper) or 1 min (KRaft).
 */
const waitForProcessQuorum = (quorum: readonly ProcessNode[], signal: AbortSignal): Promise<void> => {
  const elected = (node: ProcessNode) =>
    node.roles.includes('zookeeper') ? hasJoinedEnsemble(node, quorum.length === 1) : hasLeader(node)
  return runAllFailFast(quorum, signal, (node, taskSignal) => waitForNodeServing(node, () => elected(node), taskSignal))
}

/**
 * Checks the disks, records the rebuild in the state file, and returns the new cluster id. Data that is written after
 * this belongs to the new cluster. `lost` lists the directories that the operator has declared lost. Throws the
 * refusals `old-data` and `still-running`.
 */
const beginRebuild = async ({ state, save }: ProcessRebuildContext, lost: readonly string[]): Promise<string> => {
  const current = { ...state(), lost: unique([...(state().lost ?? []), ...lost.filter(isAbsolute)]) }
  const disks = await readDisks(current)
  refuseOldFolderData(disks, current)
  await refuseSurvivingProcesses(disks, current)
  const clusterId = await chooseClusterId(disks, current)
  if (!disks.some(isProvenEmpty)) return clusterId
  const nodes = current.nodes.map((node) =>
    node.format === null ? node : { ...node, format: replaceClusterIdArg(node.format, clusterId) },
  )
  save({ ...current, rebuilding: clusterId, nodes })
  removeForeignClusterIds(disks, clusterId)
  if (current.mode === 'zookeeper') for (const { volume } of disks) mkdirSync(volume.path, { recursive: true })
  return clusterId
}

/**
 * Rebuilds the cluster as the header of this file describes. Schema Registries and applications are not started,
 * because their data is not restored yet. Throws the refusals `deployment-changed`, `old-data` and `still-running`, and
 * `start-failed` if a node does not come up.
 */
export const deployProcessCluster = async (
  context: ProcessRebuildContext,
  files: readonly string[],
  request: DeployRequest,
  signal: AbortSignal,
): Promise<void> => {
  const { digest, lost = [], registered } = request
  const plan = await planProcessDeployment(context.state(), context.stateFile, files)
  if (plan.digest !== digest)
    throw deploymentChangedError(
      `the properties or start commands of ${context.state().cluster} have changed since kdr showed them`,
    )

  signal.throwIfAborted()
  const clusterId = await beginRebuild(context, lost)
  const state = context.state()

  const start = async (node: ProcessNode, taskSignal: AbortSignal) => {
    const running = await readNodeProcess(node)
    if (running === null || running.shell)
      await startNodeProcess(
        node,
        { name: node.name, uid: null },
        taskSignal,
        await planNewClusterFormat(state, node, clusterId),
      )
  }

  const quorum = state.nodes.filter(({ roles }) => roles.includes('zookeeper') || roles.includes('controller'))
  await assignZooKeeperIds(quorum.filter(({ roles }) => roles.includes('zookeeper')))
  await runAllFailFast(quorum, signal, start)
  await waitForProcessQuorum(quorum, signal)
  const brokers = state.nodes.filter(({ roles }) => roles.includes('broker'))
  const plainBrokers = brokers.filter((node) => !quorum.includes(node))
  await runAllFailFast(plainBrokers, signal, start)
  if (registered !== undefined) await waitForProcessBrokers(brokers, registered, signal)
  const { rebuilding: _, lost: __, ...finished } = state
  if (state.rebuilding !== undefined) context.save(finished)
}
