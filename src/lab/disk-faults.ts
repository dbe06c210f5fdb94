// Disk faults on this machine: fills the disk of one node, empties it, or removes the disks of all.
import { closeSync, existsSync, mkdirSync, openSync, readdirSync, readFileSync, realpathSync, rmdirSync, rmSync, writeSync } from 'node:fs'
import { mkdir, readdir, rename, rm, stat } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { parsePartitionDirName } from '../adapters/log-dir/replicas.ts'
import { killNodeProcess, readNodeProcess, startNodeProcess, stopNodeProcess } from '../adapters/process/control.ts'
import { hasFolderDisks, type ProcessNode, type ProcessState } from '../adapters/process/state-file.ts'
import { isMountRoot, listNodeDataDirs, parseMountPoints } from '../adapters/process/volumes.ts'
import { isInsideFolder } from '../adapters/system/platforms.ts'
import { runProgramOrThrow } from '../adapters/system/programs.ts'
import { sumBy } from '../collections.ts'
import { errorMessage, hasCode, KdrError } from '../errors.ts'
import { MIB, minutes } from '../units.ts'
import { waitForFaultEffect } from './fault-targets.ts'
import { probeBrokerIds } from './probe.ts'

// A fault never fills the machine's disk. It fills a small tmpfs, mounted over the broker's data directory. Mounting needs root on Linux.

/** Mounting needs this Linux capability. */
const CAP_SYS_ADMIN = 1n << 21n

/** Whether this process may mount file systems. Root in a container often may not. */
export const canMountTmpfs = (): boolean => {
  try {
    const [, capabilities = '0'] = /^CapEff:\s*([0-9a-f]+)$/m.exec(readFileSync('/proc/self/status', 'utf8')) ?? []
    return (BigInt(`0x${capabilities}`) & CAP_SYS_ADMIN) !== 0n
  } catch {
    return false
  }
}

/** The name of these file systems in the kernel's list: kdr unmounts no others. */
const TMPFS_SOURCE = 'kdr-lab'

/** Unmounts the lab's file systems at and below a folder. Lazily, because the kernel may still be ending a killed broker. */
export const unmountLabDisks = async (folder: string): Promise<void> => {
  if (!existsSync('/proc/self/mounts') || !existsSync(folder)) return
  const real = realpathSync(folder)
  const own = readFileSync('/proc/self/mounts', 'utf8').match(new RegExp(`^${TMPFS_SOURCE} .*`, 'gm')) ?? []
  const mounted = parseMountPoints(own.join('\n')).filter((path) => isInsideFolder(path, real))
  for (const path of mounted.reverse()) await runProgramOrThrow('umount', ['--lazy', path])
}

const measureFolder = async (folder: string): Promise<number> => {
  const entries = await readdir(folder, { recursive: true, withFileTypes: true })
  const sizes = await Promise.all(entries.map((entry) => stat(join(entry.parentPath, entry.name))))
  return sumBy(sizes, ({ blocks }) => blocks * 512)
}

/** Moves the data to a separate file system, with twice the space and 64 MiB more, and the same owner. */
const moveToTmpfs = async (folder: string): Promise<void> => {
  const size = Math.ceil((await measureFolder(folder)) / MIB) * 2 + 64
  const { uid, gid, mode } = await stat(folder)
  const aside = join(dirname(folder), `before-${Date.now()}`)
  await rename(folder, aside)
  await mkdir(folder)
  await runProgramOrThrow('mount', ['-t', 'tmpfs', '-o', `size=${size}m,uid=${uid},gid=${gid},mode=${(mode & 0o7777).toString(8)}`, TMPFS_SOURCE, folder])
  // Kafka's indexes are mostly holes: a plain copy would fill the file system.
  await runProgramOrThrow('cp', ['-a', '--sparse=always', `${aside}/.`, folder])
  await rm(aside, { recursive: true })
}

/** Gives each folder a file system of its own, unless it has one. Nothing may use them meanwhile. Throws `not-broken`. */
export const mountLabDisks = async (name: string, folders: readonly string[]): Promise<void> => {
  try {
    for (const folder of folders) if (!(await isMountRoot(folder))) await moveToTmpfs(folder)
  } catch (cause) {
    throw new KdrError(`cannot give ${name} its own disk: ${errorMessage(cause)}`, { code: 'not-broken', cause })
  }
}

/** The file to fill: one that Kafka would delete at its start, in a partition or, if there is none, in a deleted partition. */
const chooseFillerFile = (folder: string): string => {
  const partition = readdirSync(folder).find((name) => parsePartitionDirName(name) !== null)
  if (partition !== undefined) return join(folder, partition, '00000000000000000000.log.deleted')
  const deleted = join(folder, `deleted-0.${'0'.repeat(32)}-delete`)
  mkdirSync(deleted, { recursive: true })
  return join(deleted, '00000000000000000000.log')
}

/** Writes until the file system has no byte left. */
export const fillFileSystem = (folder: string): void => {
  const file = openSync(chooseFillerFile(folder), 'a')
  try {
    for (let size = MIB; size >= 1; ) {
      try {
        writeSync(file, Buffer.alloc(size))
      } catch (error) {
        if (!hasCode(error, 'ENOSPC')) throw error
        size = Math.floor(size / 2)
      }
    }
  } finally {
    closeSync(file)
  }
}

const emptyFolder = (path: string, kept: readonly string[] = []): void => {
  for (const name of readdirSync(path)) if (!kept.includes(name)) rmSync(join(path, name), { recursive: true, force: true })
}

export const wipeProcessNode = async (node: ProcessNode, signal: AbortSignal): Promise<void> => {
  await killNodeProcess(node, signal)
  // Keeps a ZooKeeper server's id: containers write it again at every start, but nothing does so here.
  for (const path of node.dataDirs) emptyFolder(path, ['myid'])
}

/** Kills all nodes before it removes disks: a node that still ran would write again. Applications run on and fail. */
export const destroyProcessCluster = async (state: ProcessState, signal: AbortSignal): Promise<readonly ProcessNode[]> => {
  const nodes = state.nodes.filter(({ roles }) => roles.some((role) => role !== 'service'))
  await Promise.all(nodes.map((node) => killNodeProcess(node, signal)))
  const paths = (await Promise.all(nodes.map(listNodeDataDirs))).flat()
  for (const path of paths) {
    // A disk that a fault has filled is lost as a whole.
    await unmountLabDisks(path)
    emptyFolder(path)
    // A lost disk leaves its mount point behind.
    if (hasFolderDisks(state)) rmdirSync(path)
  }
  return nodes
}

/** Throws `not-broken`. */
export const fillProcessDisk = async (node: ProcessNode, signal: AbortSignal): Promise<void> => {
  const folders = await listNodeDataDirs(node)
  const running = await readNodeProcess(node)
  await stopNodeProcess(node, { name: node.name, uid: running?.uid ?? null }, minutes(2), signal)
  await mountLabDisks(node.name, folders)
  await startNodeProcess(node, { name: node.name, uid: null }, signal)
  await waitForFaultEffect(`the return of ${node.name} on its own disk`, async () => (await probeBrokerIds(node.listeners[0] ?? '')) !== null, signal)
  for (const folder of folders) fillFileSystem(folder)
  await waitForFaultEffect(`the end of ${node.name} on its full disk`, async () => (await readNodeProcess(node)) === null, signal)
}
