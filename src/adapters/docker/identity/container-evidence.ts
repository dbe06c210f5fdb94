// Gathers the evidence from which kdr decides whether a container is a Kafka or ZooKeeper node, and with which
// settings. It tries these sources in order, and stops at the first that has all settings:
//
// 1. The command line of the running server, and its settings file.
// 2. The container's command, followed through mounted files.
// 3. The settings that the server has logged at its start.
// 4. The container's command, followed through the scripts of the image.
// 5. The data on its volumes, and a mounted settings file.
//
// A source that kdr may not read is skipped.
import { posix } from 'node:path'
import { compact } from '../../../collections.ts'
import {
  type CommandEvidence,
  type ContainerCommand,
  type ContainerFileReader,
  findMountedSettings,
  findServerProcess,
  readCommandEvidence,
  readServerSettings,
} from '../../nodes/command-evidence.ts'
import { findDataFolders, readDiskEvidence } from '../../nodes/disk-evidence.ts'
import { hasAllSettings, isDataNode, type NodeEvidence, type ProcessEvidence } from '../../nodes/identify.ts'
import { findLoggedSettings, findLoggedZooKeeperFile } from '../../nodes/properties.ts'
import { UNKNOWN_TEXT } from '../../nodes/start-command.ts'
import { isInsideFolder } from '../../system/platforms.ts'
import { type DockerContainer, hasProcess } from '../containers.ts'
import type { DockerEngine } from '../engine.ts'
import { readStartOfLog } from '../logs.ts'
import { listContainerDataPaths, openContainerReader } from '../volumes.ts'
import {
  findArchivedDataFolder,
  getWorkingFolder,
  listContainerProcesses,
  readContainerFile,
} from './container-reads.ts'

export interface GatheredEvidence extends CommandEvidence, Pick<NodeEvidence, 'disk' | 'mounted'> {
  /** True if the container runs, but none of its processes is a server. */
  readonly runsNoServer?: boolean
}

/**
 * Guesses from names and ports whether a container may run a server. This only decides whether the slow reads are worth
 * making, and never decides the container's role.
 */
export const mayRunServer = ({
  roles,
  service,
  env,
  inspected: { Config, Path, Args, Mounts },
}: DockerContainer): boolean =>
  isDataNode(roles) ||
  /kafka|zookeeper|zoo\.cfg|\bzk|broker|server\.properties|\b(?:9092|2181)\/tcp/i.test(
    [
      service,
      Config.Image,
      Path,
      ...Args,
      ...Object.keys(Config.ExposedPorts ?? {}),
      ...Mounts.map(({ Destination }) => Destination),
      ...[...env.keys()].filter((name) => /_(?:HOME|OPTS)$/.test(name)),
    ].join(' '),
  )

const toCommand = (container: DockerContainer): ContainerCommand => {
  const { Entrypoint, Cmd, Hostname } = container.inspected.Config
  const variables = new Map([['HOSTNAME', Hostname], ...container.env])
  return { entrypoint: [Entrypoint ?? []].flat(), command: Cmd ?? [], variables, folder: getWorkingFolder(container) }
}

/** Returns readers for any file of the container, and for its bind-mounted files only. Each file is fetched once. */
const openFileReaders = (engine: DockerEngine, container: DockerContainer, signal: AbortSignal) => {
  const binds = container.inspected.Mounts.filter(({ Type }) => Type === 'bind').map(({ Destination }) => Destination)
  const isMounted = (path: string) => binds.some((bind) => isInsideFolder(path, bind))
  const files = new Map<string, ReturnType<ContainerFileReader>>()

  const readAny: ContainerFileReader = async (path) => {
    if (path.includes(UNKNOWN_TEXT)) return null
    if (!files.has(path))
      files.set(
        path,
        readContainerFile(engine, container, path, signal).catch(() => null),
      )
    const file = (await files.get(path)) ?? null
    return file && { ...file, isStock: file.isStock && !isMounted(path) }
  }

  const readMounted: ContainerFileReader = async (path) => (isMounted(path) ? readAny(path) : null)
  return { binds, readAny, readMounted }
}

/** Returns the server's settings from the log of the container's start, or null if the log does not show them. */
const readLoggedServer = async (
  engine: DockerEngine,
  container: DockerContainer,
  read: ContainerFileReader,
  signal: AbortSignal,
): Promise<ProcessEvidence | null> => {
  const lines = await readStartOfLog(engine, container, signal).catch(() => [])
  const settings = findLoggedSettings(lines)
  if (settings !== null) return { program: 'kafka', settings, isComplete: true, by: 'the log of its start' }
  const [file, folder] = [findLoggedZooKeeperFile(lines), getWorkingFolder(container)]
  // A broker's container may start its own ZooKeeper first.
  if (file === null || container.roles.includes('broker')) return null
  const server = await readServerSettings(
    { program: 'zookeeper', files: [posix.resolve(folder, file)], args: [], folder },
    read,
    'the log of its start',
  )
  return server.settings.has('ZOO_DATA_DIR') ? server : null
}

/**
 * Searches the container's writable mounts for a node's data. A mount whose name has an extension is taken for a file.
 */
const searchDisks = async (engine: DockerEngine, container: DockerContainer, signal: AbortSignal) => {
  const mounts = container.inspected.Mounts.filter(({ RW, Destination }) => RW && !/\.[a-z]+$/.test(Destination))
  const found = mounts.map(async ({ Destination: mount }) => {
    const reader = await openContainerReader(engine, container, mount, signal)
    const paths = reader.listsAllNames
      ? await findDataFolders(reader, mount)
      : compact([mayRunServer(container) && (await findArchivedDataFolder(engine, container, mount, signal))])
    return paths.map((path) => ({ path, reader }))
  })
  return readDiskEvidence((await Promise.all(found)).flat().sort((a, b) => a.path.localeCompare(b.path)))
}

/** Returns the first complete evidence, or else the first that there is. */
const pickBest = (...all: readonly (ProcessEvidence | null | undefined)[]): ProcessEvidence | null =>
  all.find((each) => each?.isComplete) ?? all.find(Boolean) ?? null

/** Returns the evidence on one container. Its `roles` and `env` must still be those of its variables alone. */
export const gatherContainerEvidence = async (
  engine: DockerEngine,
  container: DockerContainer,
  signal: AbortSignal,
): Promise<GatheredEvidence> => {
  const { binds, readAny, readMounted } = openFileReaders(engine, container, signal)

  // Source 1 of the header.
  const processes = hasProcess(container)
    ? await listContainerProcesses(engine, container, signal).catch(() => null)
    : null
  const server = findServerProcess(processes ?? [])
  const ofProcess = server && (await readServerSettings(server, readAny, 'its process'))
  if (hasAllSettings(ofProcess)) return { isTool: false, process: ofProcess }

  const runsNoServer = processes !== null && server === null
  if (runsNoServer && !mayRunServer(container)) return { isTool: false, runsNoServer }

  // Source 2. A mounted file comes before the log, because the operator may have corrected it since the start.
  const ofMountedFiles = await readCommandEvidence(toCommand(container), readMounted)
  if (server === null && (ofMountedFiles.isTool || hasAllSettings(ofMountedFiles.process)))
    return { ...ofMountedFiles, runsNoServer }

  // Sources 3 and 4.
  const mayHaveLogged = !runsNoServer && container.startedAt !== null
  const logged = mayHaveLogged ? await readLoggedServer(engine, container, readAny, signal) : null
  if (logged !== null) return { isTool: false, process: logged }
  const ofImageScripts =
    mayHaveLogged && mayRunServer(container)
      ? await readCommandEvidence(toCommand(container), readAny, !isDataNode(container.roles))
      : null
  const process = pickBest(ofProcess, ofImageScripts?.process, ofMountedFiles.process)
  if (hasAllSettings(process)) return { isTool: false, process }

  // Source 5. The disks of a container that runs no server are searched only if it may be about to start one: it has
  // exited before, or its command starts a server.
  const mayBeStarting = container.finishedAt !== null || process !== null
  const needsDisk = listContainerDataPaths(container).length === 0 && (!runsNoServer || mayBeStarting)
  const [disk, mounted] = await Promise.all([
    needsDisk ? searchDisks(engine, container, signal).catch(() => null) : null,
    mayRunServer(container) ? findMountedSettings(binds, readMounted) : null,
  ])
  return { ...ofMountedFiles, isTool: false, runsNoServer, process, disk, mounted }
}
