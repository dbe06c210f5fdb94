// Reads the processes and small files of a container without running a program in it. On the Docker host itself, kdr
// reads them from /proc if it may, because Docker would start a process for each such request.
import { lstatSync, readFileSync, readlinkSync } from 'node:fs'
import type { IncomingMessage } from 'node:http'
import { posix } from 'node:path'
import { isOldDiskFolder } from '../../../model/disks.ts'
import { KIB, MIB, seconds } from '../../../units.ts'
import type { ContainerFile } from '../../nodes/command-evidence.ts'
import { createChunkCollector, readTarEntries } from '../../system/tar.ts'
import { type DockerContainer, hasProcess } from '../containers.ts'
import { type DockerEngine, onEngineStatus } from '../engine.ts'

export const MAX_SETTINGS_BYTES = 256 * KIB

export const getWorkingFolder = ({ inspected }: DockerContainer): string => inspected.Config.WorkingDir || '/'

const tryRead = <T>(read: () => T): T | null => {
  try {
    return read()
  } catch {
    return null
  }
}

/**
 * Returns the container's process id on this machine, or null. If kdr runs in another PID namespace, that id belongs to
 * a different process, so the process's control group must name the container.
 */
const findLocalPid = (container: DockerContainer): string | null => {
  const pid = String(container.inspected.State.Pid)
  return hasProcess(container) && tryRead(() => readFileSync(`/proc/${pid}/cgroup`, 'utf8'))?.includes(container.id)
    ? pid
    : null
}

interface ContainerProcess {
  readonly args: readonly string[]
  readonly folder: string
}

const listProcessTree = (pid: string, folder: string): readonly ContainerProcess[] => {
  const args = readFileSync(`/proc/${pid}/cmdline`, 'utf8').split('\0')
  // A Java process is the server itself, so its children are of no interest.
  const children = args[0]?.endsWith('java') ? '' : readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8')
  return [
    { args, folder: tryRead(() => readlinkSync(`/proc/${pid}/cwd`)) ?? folder },
    ...(children.match(/\d+/g) ?? []).flatMap((child) => tryRead(() => listProcessTree(child, folder)) ?? []),
  ]
}

export const listContainerProcesses = async (
  { docker, call }: DockerEngine,
  container: DockerContainer,
  signal: AbortSignal,
): Promise<readonly ContainerProcess[]> => {
  const [pid, folder] = [findLocalPid(container), getWorkingFolder(container)]
  const local = pid === null ? null : tryRead(() => listProcessTree(pid, folder))
  if (local !== null) return local
  const top: { readonly Processes?: readonly (readonly string[])[] } = await call(
    `list the processes of ${container.name}`,
    signal,
    (abortSignal) => docker.getContainer(container.id).top({ abortSignal }),
  )
  return (top.Processes ?? []).map((row) => ({ args: (row.at(-1) ?? '').split(/\s+/), folder }))
}

/**
 * Reads a small file of a container through /proc. Returns null for any other kind of file, and for a path with a
 * symbolic link in it, which could lead to a file of this machine.
 */
const readLocalFile = (pid: string, path: string) => {
  const [root, parts] = [`/proc/${pid}/root`, posix.resolve('/', path).split('/').slice(1)]
  const stats = parts.map((_, at) => lstatSync([root, ...parts.slice(0, at + 1)].join('/')))
  const file = stats.at(-1)
  if (stats.some((each) => each.isSymbolicLink()) || !file?.isFile() || file.size > MAX_SETTINGS_BYTES) return null
  return { content: readFileSync([root, ...parts].join('/')), modifiedAt: file.mtimeMs }
}

/** Passes a tar stream of the path to `use`, and closes it afterwards. Returns null if there is no such path. */
const withArchive = <T>(
  { docker, call }: DockerEngine,
  { id, name }: DockerContainer,
  path: string,
  use: (stream: IncomingMessage) => Promise<T>,
  signal: AbortSignal,
): Promise<T | null> =>
  call(`read ${path} of ${name}`, signal, async (abortSignal) => {
    const stream = (await docker.getContainer(id).getArchive({ path, abortSignal })) as IncomingMessage
    stream.on('error', () => {})
    return use(stream).finally(() => stream.destroy())
  }).catch(onEngineStatus(404))

/** Returns the file in a tar stream, or the target path if it is a symbolic link. Null for a folder or a large file. */
const readArchivedFile = async (stream: IncomingMessage) => {
  const header = Buffer.from(String(stream.headers['x-docker-container-path-stat'] ?? ''), 'base64').toString()
  const { size = 0, linkTarget }: { size?: number; linkTarget?: string } = JSON.parse(header || '{}')
  if (size > MAX_SETTINGS_BYTES) return null
  for await (const entry of readTarEntries(stream, { chooseCollector: createChunkCollector }))
    return entry.folder ? null : (entry.size === 0 && linkTarget) || entry
  return null
}

/** Reads a small text file of a container, and follows one symbolic link. Returns null if there is no such file. */
export const readContainerFile = async (
  engine: DockerEngine,
  container: DockerContainer,
  path: string,
  signal: AbortSignal,
): Promise<ContainerFile | null> => {
  const pid = findLocalPid(container)
  const readFromEngine = (each: string) => withArchive(engine, container, each, readArchivedFile, signal)
  const fileOrLink = (pid === null ? null : tryRead(() => readLocalFile(pid, path))) ?? (await readFromEngine(path))
  const file = typeof fileOrLink === 'string' ? await readFromEngine(fileOrLink) : fileOrLink
  // A string is a second link, and a zero byte shows a binary file.
  if (file === null || typeof file === 'string' || file.content.includes(0)) return null
  // A file that is older than the container comes from the image. The extra second allows for tar's whole seconds.
  return {
    text: file.content.toString('utf8'),
    isStock: file.modifiedAt + seconds(1) < Date.parse(container.inspected.Created),
  }
}

const DATA_ENTRY_PATTERN =
  /^(.*?)\/(?:meta\.properties|myid|version-2\/|__cluster_metadata-0\/|[\w-]+-offset-checkpoint|[^/]+-\d+\/\d{20}\.)/
const MAX_SCANNED = { entries: 200, fileBytes: MIB }

/**
 * Returns the first Kafka or ZooKeeper data folder on a mount, or null. It reads only the beginning of the mount's tar
 * stream, which would otherwise contain all the data.
 */
export const findArchivedDataFolder = (
  engine: DockerEngine,
  container: DockerContainer,
  mount: string,
  signal: AbortSignal,
): Promise<string | null> => {
  const scan = async (stream: IncomingMessage): Promise<string | null> => {
    let folder: string | undefined
    let count = 0
    // No content is collected. This callback is used because it sees each name before the file's bytes are read.
    const chooseCollector = (name: string, size: number) => {
      if (!name.split('/').some(isOldDiskFolder)) folder ??= DATA_ENTRY_PATTERN.exec(name)?.[1]
      count += 1
      if (folder !== undefined || size > MAX_SCANNED.fileBytes || count > MAX_SCANNED.entries) stream.destroy()
      return null
    }
    try {
      for await (const _ of readTarEntries(stream, { chooseCollector })) if (stream.destroyed) break
    } catch {
      // This error is expected, because kdr has closed the stream in the middle of a file.
    }
    // The names in the archive begin with the mount's own name, so they are relative to its parent.
    return folder === undefined ? null : posix.join(mount, '..', folder)
  }

  return withArchive(engine, container, mount, scan, signal)
}
