// Breaks the disks of a lab's nodes: fills a disk, empties it, or damages its files.
//
// kdr never fills the machine's own disk. It fills a small tmpfs that it mounts over the broker's data directory, which
// needs root on Linux.
import {
  closeSync,
  existsSync,
  mkdirSync,
  openSync,
  readdirSync,
  readFileSync,
  realpathSync,
  rmSync,
  writeFileSync,
  writeSync,
} from 'node:fs'
import { mkdir, readdir, rename, rm, stat } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { parsePartitionDirName } from '../adapters/log-dir/replicas.ts'
import type { DiskShell } from '../adapters/log-dir/shell.ts'
import { isMountRoot, parseMountPoints } from '../adapters/process/volumes.ts'
import { isInsideFolder } from '../adapters/system/platforms.ts'
import { runProgramOrThrow } from '../adapters/system/programs.ts'
import { sumBy } from '../collections.ts'
import { errorMessage, hasCode, KdrError } from '../errors.ts'
import { BATCH_FIELD_OFFSET } from '../model/batches/batch.ts'
import { METADATA_LOG_DIR } from '../model/disks.ts'
import { LAB_SAMPLE_TOPIC } from '../model/lab.ts'
import { MIB } from '../units.ts'
import { waitForFaultEffect } from './fault-targets.ts'
import { probeBrokerIds } from './probe.ts'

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

/** The source name that kdr gives its tmpfs mounts. It unmounts only file systems with this name. */
const TMPFS_SOURCE = 'kdr-lab'

/**
 * Unmounts the lab's file systems at and below a folder. The unmount is lazy, because the kernel may still be ending a
 * killed broker.
 */
export const unmountLabDisks = async (folder: string): Promise<void> => {
  if (!existsSync('/proc/self/mounts') || !existsSync(folder)) return
  const realFolder = realpathSync(folder)
  const labMountLines = readFileSync('/proc/self/mounts', 'utf8').match(new RegExp(`^${TMPFS_SOURCE} .*`, 'gm')) ?? []
  const mounted = parseMountPoints(labMountLines.join('\n')).filter((path) => isInsideFolder(path, realFolder))
  // The latest mount goes first, because it may lie inside an earlier one.
  for (const path of mounted.reverse()) await runProgramOrThrow('umount', ['--lazy', path])
}

/** Returns the bytes that a folder really takes on its disk. A sparse file counts only with its allocated blocks. */
const measureFolder = async (folder: string): Promise<number> => {
  const entries = await readdir(folder, { recursive: true, withFileTypes: true })
  const sizes = await Promise.all(entries.map((entry) => stat(join(entry.parentPath, entry.name))))
  return sumBy(sizes, ({ blocks }) => blocks * 512)
}

/**
 * Moves a folder's data to a new tmpfs at the same path. The tmpfs has the same owner, and twice the size of the data
 * plus 64 MiB.
 */
const moveToTmpfs = async (folder: string): Promise<void> => {
  const sizeMib = Math.ceil((await measureFolder(folder)) / MIB) * 2 + 64
  const { uid, gid, mode } = await stat(folder)
  const oldFolder = join(dirname(folder), `before-${Date.now()}`)
  await rename(folder, oldFolder)
  await mkdir(folder)
  await runProgramOrThrow('mount', [
    '-t',
    'tmpfs',
    '-o',
    `size=${sizeMib}m,uid=${uid},gid=${gid},mode=${(mode & 0o7777).toString(8)}`,
    TMPFS_SOURCE,
    folder,
  ])
  // Kafka's indexes are sparse files, so a plain copy would fill the file system.
  await runProgramOrThrow('cp', ['-a', '--sparse=always', `${oldFolder}/.`, folder])
  await rm(oldFolder, { recursive: true })
}

/**
 * Gives each folder of the node `name` a file system of its own, unless it has one. The node must be stopped. Throws
 * `not-broken`, which is the code for a fault that could not be caused.
 */
export const mountLabDisks = async (name: string, folders: readonly string[]): Promise<void> => {
  try {
    for (const folder of folders) if (!(await isMountRoot(folder))) await moveToTmpfs(folder)
  } catch (cause) {
    throw new KdrError(`cannot give ${name} its own disk: ${errorMessage(cause)}`, { code: 'not-broken', cause })
  }
}

/**
 * Returns the path of the file that fills the disk. It looks like a deleted segment, so that Kafka removes it at its
 * next start. If the broker has no partition, this creates a folder that looks like a deleted partition.
 */
const chooseFillerFile = (folder: string): string => {
  const partition = readdirSync(folder).find((name) => parsePartitionDirName(name) !== null)
  if (partition !== undefined) return join(folder, partition, '00000000000000000000.log.deleted')
  const deleted = join(folder, `deleted-0.${'0'.repeat(32)}-delete`)
  mkdirSync(deleted, { recursive: true })
  return join(deleted, '00000000000000000000.log')
}

/** Writes until the file system has no byte left. After each ENOSPC, it tries again with half the size. */
const fillFileSystem = (folder: string): void => {
  const file = openSync(chooseFillerFile(folder), 'a')
  try {
    for (let size = MIB; size >= 1;) {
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

/**
 * Damages several small files of Kafka, as a power cut and fsck might. Each argument is a log directory, or a mount
 * with one below it. Any one of these damages makes Kafka exit. The exception is the snapshot, which older versions do
 * not load while they have the whole log.
 */
const DAMAGE_SCRIPT = `
zeros() { rm -f "$1" && head -c 4096 /dev/zero > "$1" && chmod a+r "$1" || exit 1; }
for d in "$@"; do for l in "$d" "$d"/*; do
  [ -f "$l/meta.properties" ] || continue
  m=$l/${METADATA_LOG_DIR}
  if [ -d "$m" ]; then
    s=$m/00000000000000000010-0000000001.checkpoint
    for f in "$m"/*.checkpoint; do case $f in *[*]* | */00000000000000000000-*) ;; *) s=$f ;; esac; done
    zeros "$s"; zeros "$m/quorum-state"; zeros "$m/leader-epoch-checkpoint"; zeros "$l/bootstrap.checkpoint"
  fi
  [ -f "$l/replication-offset-checkpoint" ] || continue
  zeros "$l/replication-offset-checkpoint"
  mkdir -p "$l/lost+found" || exit 1
  n=0
  for p in "$l"/${LAB_SAMPLE_TOPIC}-*[0-9] "$l"/__kdr_ledger_*[0-9]; do
    [ -d "$p" ] && n=$((n + 1)) || continue
    case $n in 1) zeros "$p/leader-epoch-checkpoint" ;; 2) : > "$p/partition.metadata" ;; esac
  done
done; done
`

/** Runs `DAMAGE_SCRIPT` on these paths. Throws `not-broken` if the script fails. */
export const damageLabFiles = async (run: DiskShell, paths: readonly string[]): Promise<void> => {
  const { code, stderr } = await run(['sh', '-c', DAMAGE_SCRIPT, 'kdr', ...paths])
  if (code !== 0) throw new KdrError(`cannot damage ${paths.join(', ')}: ${stderr.trim()}`, { code: 'not-broken' })
}

/** Deletes everything in a folder, except the entries named in `kept`. */
export const emptyLabFolder = (path: string, kept: readonly string[] = []): void => {
  for (const name of readdirSync(path))
    if (!kept.includes(name)) rmSync(join(path, name), { recursive: true, force: true })
}

/** Waits until a broker answers again after its restart on a tmpfs. Throws `not-broken` at the timeout. */
export const waitForBrokerReturn = (name: string, address: string, signal: AbortSignal): Promise<void> =>
  waitForFaultEffect(
    `the return of ${name} on its own disk`,
    async () => (await probeBrokerIds(address)) !== null,
    signal,
  )

/**
 * Fills the file systems of these folders, and waits until the broker has exited. Throws `not-broken` at the timeout.
 */
export const fillLabDisks = async (
  name: string,
  folders: readonly string[],
  hasEnded: () => Promise<boolean>,
  signal: AbortSignal,
): Promise<void> => {
  for (const folder of folders) fillFileSystem(folder)
  await waitForFaultEffect(`the end of ${name} on its full disk`, hasEnded, signal)
}

/** The ways to damage a segment. They assume uncompressed batches, each with one record of 100 bytes or more. */
const SEGMENT_DAMAGE = {
  /** Overwrites the last bytes of the last record, so that its checksum is wrong. */
  value: (segment: Buffer) => segment.write('rust', segment.length - 8),
  /** Gives the second batch the offset of the first. No checksum covers that field. */
  offset: (segment: Buffer) =>
    segment.writeBigInt64BE(0n, BATCH_FIELD_OFFSET.leaderEpoch + segment.readInt32BE(BATCH_FIELD_OFFSET.length)),
  magic: (segment: Buffer) => segment.writeInt8(9, BATCH_FIELD_OFFSET.magic),
}
export type SegmentDamage = keyof typeof SEGMENT_DAMAGE

/**
 * Damages the first segment of a partition in place, also under a running broker. Returns a function that repairs it
 * again.
 */
export const damageLabSegment = (dirs: readonly string[], partition: string, damage: SegmentDamage): (() => void) => {
  const file = dirs.map((dir) => join(dir, partition, `${'0'.repeat(20)}.log`)).find((path) => existsSync(path))
  if (file === undefined)
    throw new KdrError(`${dirs.join(', ')} has no segment of ${partition}`, { code: 'not-broken' })
  const intact = readFileSync(file)
  const damaged = Buffer.from(intact)
  SEGMENT_DAMAGE[damage](damaged)
  writeFileSync(file, damaged, { flag: 'r+' })
  return () => writeFileSync(file, intact, { flag: 'r+' })
}

/**
 * Writes an offset that is not a number into the log cleaner's checkpoint. Returns a function that repairs the file.
 */
export const damageCleanerCheckpoint = ([dir = '']: readonly string[]): (() => void) => {
  const file = join(dir, 'cleaner-offset-checkpoint')
  const intact = readFileSync(file)
  writeFileSync(file, '0\n1\norders 0 rust\n')
  return () => writeFileSync(file, intact)
}
