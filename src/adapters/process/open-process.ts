// Implements kdr's platform interfaces (`PlatformReader` and `PlatformWriter`) for a cluster whose nodes are Java
// processes on this machine. kdr's labs run in this way.
import { realpathSync } from 'node:fs'
import { connect, Socket } from 'node:net'
import type { Duplex } from 'node:stream'
import { usageError } from '../../errors.ts'
import { advise, kdr } from '../../model/advice.ts'
import {
  meansPreviousStart,
  type PlatformReader,
  type PlatformWriter,
  type ReceiveBuffer,
} from '../../ports/platform.ts'
import { archiveFolderByShell } from '../log-dir/archive-by-shell.ts'
import { findKafkaLogsDir, readCleanerLogByShell } from '../log-dir/cleaner-log.ts'
import { copyReplicasByShell } from '../log-dir/copy-replicas.ts'
import { moveAsideByShell, openLocalShell, readDataFilesByShell } from '../log-dir/data-files.ts'
import { deleteLogDirLeftovers, measureDiskUsage } from '../log-dir/disk-usage.ts'
import { createLocalInstaller, installZkData } from '../log-dir/install-files.ts'
import { installMetadataLog, listLocalMetadataDir, readMetadataLog } from '../log-dir/metadata-log.ts'
import { readLogDirReplicas } from '../log-dir/replicas.ts'
import { READ_PROBE_SECONDS, stalledDiskError } from '../log-dir/stalled-disk.ts'
import { sortMetadataDirFirst } from '../nodes/environment.ts'
import { rejectUnsupported, unknownNodeNameError } from '../system/platforms.ts'
import { buildOnReadOptions } from '../system/streams.ts'
import { holdProcessApplication, listProcessApplications, releaseProcessApplication } from './applications.ts'
import { buildProcessCommands } from './commands.ts'
import { readNodeProcess, recheckNodeProcess, startNodeProcess, stopNodeProcess } from './control.ts'
import { planStartFormat } from './formatting.ts'
import { listProcessNodes } from './nodes.ts'
import { deployProcessCluster, planProcessDeployment } from './rebuild.ts'
import { hasStalledDisk } from './stalled-disk.ts'
import { getNodeLogPath, readFileTail } from './start-script.ts'
import {
  getDiskFolders,
  type ProcessNode,
  type ProcessState,
  readProcessState,
  writeProcessState,
} from './state-file.ts'
import { findUnmountedDataDirs, listNodeDataDirs, readKafkaDir, readNodeProperties, resolveLogDirs } from './volumes.ts'

/** Refuses a cluster that is still being set up: some of its nodes are missing. */
const requireCompleteSetup = (state: ProcessState, file: string): ProcessState => {
  if (state.settingUp === null) return state
  const hint = advise`Wait until it is ready, or remove it: ${kdr('lab', 'down', '--name', state.cluster)} (${file})`
  throw usageError(`${state.cluster} is still being set up, or its setup was interrupted`, hint, 'lab-incomplete')
}

/** Runs `read` unless `signal` is aborted. Local reads are short, so they are not interrupted once they have begun. */
const unlessCancelled = async <T>(signal: AbortSignal, read: () => Promise<T>): Promise<T> => {
  signal.throwIfAborted()
  return read()
}

const listProcessKraftDirs = async (node: ProcessNode): Promise<readonly string[]> => {
  const { paths, metadata } = resolveLogDirs(await readNodeProperties(node), node)
  return sortMetadataDirFirst(paths, metadata)
}

/** Opens a TCP connection from this machine. Every failure is reported as an `error` event of the socket. */
export const dialLocal = (host: string, port: number, intake?: ReceiveBuffer): Duplex => {
  try {
    return connect({ host, port, ...buildOnReadOptions(intake) }).setNoDelay(true)
  } catch (cause) {
    // For a port out of range, connect throws at once, but callers listen for `error`.
    const socket = new Socket()
    process.nextTick(() => socket.destroy(cause instanceof Error ? cause : new Error(String(cause))))
    return socket
  }
}

/**
 * Opens the cluster that a state file describes. Throws `state-file-unreadable`, `state-file-invalid`,
 * `lab-incomplete` (exit usage). Calls with an unknown node name throw `no-such-member`.
 */
export const openProcess = (stateFile: string): PlatformReader & PlatformWriter => {
  let state = requireCompleteSetup(readProcessState(stateFile), stateFile)

  const getNode = (name: string): ProcessNode => {
    const node = state.nodes.find((each) => each.name === name)
    if (node !== undefined) return node
    throw unknownNodeNameError(state.cluster, name, state.nodes)
  }

  /** Returns the node's data directories. Throws `data-unreachable` if a read of them would hang. */
  const listDataDirs = (nodeName: string, signal: AbortSignal) =>
    unlessCancelled(signal, async () => {
      if (await hasStalledDisk(getNode(nodeName), READ_PROBE_SECONDS, signal)) throw stalledDiskError(nodeName)
      return listNodeDataDirs(getNode(nodeName))
    })

  const save = (next: ProcessState) => {
    writeProcessState(stateFile, next)
    state = next
  }

  return {
    kind: 'process',
    commands: buildProcessCommands(state),
    identity: async () => ({
      platform: 'process',
      cluster: state.cluster,
      identity: `${realpathSync(stateFile)}#${state.id}`,
    }),
    members: (signal) => unlessCancelled(signal, () => listProcessNodes(state)),
    logs: (nodeName, range, signal) =>
      unlessCancelled(signal, async () => {
        const node = getNode(nodeName)
        // The process table is read only if the answer matters.
        const isRunning = range.wasStopped === true && (await readNodeProcess(node)) !== null
        const previous = meansPreviousStart(range, isRunning)
        return readFileTail(getNodeLogPath(node, previous), range.tail)
      }),
    cleanerLog: async (nodeName, tail, signal) => {
      const folder = findKafkaLogsDir(getNode(nodeName).argv)
      return folder === undefined ? [] : readCleanerLogByShell(openLocalShell(signal), folder, tail)
    },
    archiveDataDirs: async (nodeName, signal) => {
      const paths = await listDataDirs(nodeName, signal)
      return paths.map((path) => ({ path, tar: archiveFolderByShell(openLocalShell(signal), path) }))
    },
    replicas: async (nodeName, signal) => {
      const dirs = await Promise.all(
        (await listDataDirs(nodeName, signal)).map((path) => readKafkaDir(path, getDiskFolders(state))),
      )
      // A missing directory that is itself the disk (`own`) is lost, and has no replicas. Any other missing directory
      // may only be unmounted, so it is read anyway, and that read throws.
      return (
        await Promise.all(
          dirs.filter(({ names, own }) => names !== null || !own).map(({ path }) => readLogDirReplicas(path)),
        )
      ).flat()
    },
    dataFiles: async (nodeName, paths, signal) => {
      // This throws for an unknown name, and for a stalled disk.
      await listDataDirs(nodeName, signal)
      return readDataFilesByShell(openLocalShell(signal), paths)
    },
    moveAside: async (ref, entries, signal) => {
      await recheckNodeProcess(getNode(ref.name), ref)
      return moveAsideByShell(openLocalShell(signal), entries)
    },
    copyReplicas: async ({ from, to, ...request }, signal) => {
      const open = async (name: string) => ({ run: openLocalShell(signal), paths: await listDataDirs(name, signal) })
      const requireStopped = () => Promise.all([from, to].map((ref) => recheckNodeProcess(getNode(ref.name), ref)))
      return copyReplicasByShell(await open(from.name), { ...(await open(to.name)), requireStopped }, request)
    },
    metadataLog: async (nodeName, previous, signal) => {
      const [dir = ''] = await listProcessKraftDirs(getNode(nodeName))
      return readMetadataLog(() => listLocalMetadataDir(dir), previous, signal)
    },
    // The system keeps no record of events for local processes.
    events: async () => [],
    dial: dialLocal,
    permissions: async () => [],
    close: async () => {},
    stop: async (ref, { grace }, signal) => stopNodeProcess(getNode(ref.name), ref, grace, signal),
    start: async (ref, signal) =>
      startNodeProcess(getNode(ref.name), ref, signal, await planStartFormat(state, getNode(ref.name))),
    reconnect: async ({ name }) =>
      rejectUnsupported(`${getNode(name).name} is a process of this machine, without a network of its own`),
    exec: async ({ name }) =>
      rejectUnsupported(
        `${getNode(name).name} is a process of this machine: there is no container to run a command in`,
      ),
    inspect: async ({ name }) =>
      rejectUnsupported(`no need to mount the disk of ${getNode(name).name}: it is a folder of this machine`),
    installZooKeeperData: async (ref, files, signal) => {
      const node = getNode(ref.name)
      await recheckNodeProcess(node, ref)
      signal.throwIfAborted()
      const [data = node.home, log = data] = node.dataDirs
      return installZkData(createLocalInstaller(), { data, log }, files)
    },
    installMetadataLog: async (ref, install, signal) => {
      const node = getNode(ref.name)
      await recheckNodeProcess(node, ref)
      signal.throwIfAborted()
      return installMetadataLog(createLocalInstaller(), await listProcessKraftDirs(node), install)
    },
    disks: {
      usage: async (nodeName, all, signal) => measureDiskUsage(await listNodeDataDirs(getNode(nodeName)), all, signal),
      claim: null,
      canClearUninspected: false,
    },
    diskSpace: {
      clear: async (nodeName, signal) => {
        const node = getNode(nodeName)
        // With `uid: null`, this throws unless the node is stopped.
        await recheckNodeProcess(node, { name: nodeName, uid: null })
        return deleteLogDirLeftovers(await listNodeDataDirs(node), signal)
      },
      grow: () => rejectUnsupported('a folder of this machine has no volume claim'),
    },
    workloads: null,
    rebuild: {
      applications: (named, signal) => unlessCancelled(signal, () => listProcessApplications(state, named)),
      unusedVolumes: (signal) => unlessCancelled(signal, () => findUnmountedDataDirs(state)),
      plan: (files, signal) => unlessCancelled(signal, () => planProcessDeployment(state, stateFile, files)),
    },
    builder: {
      hold: (application, signal, grace) => holdProcessApplication(state, application, signal, grace),
      release: (application, replicas, signal) => releaseProcessApplication(state, application, replicas, signal),
      deploy: (files, plan, signal) =>
        deployProcessCluster({ stateFile, state: () => state, save }, files, plan, signal),
    },
  }
}
