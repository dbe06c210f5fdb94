// Reads files that the operator has named: texts, and copies of a ZooKeeper server's data directory.
import { createHash } from 'node:crypto'
import { createReadStream } from 'node:fs'
import { type FileHandle, open, readdir, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { createGunzip } from 'node:zlib'
import { errorMessage, KdrError, onCode, usageError } from '../../errors.ts'
import { decodeText } from '../../model/formats/text.ts'
import { MAX_ZK_COPY_BYTES, MAX_ZK_SNAPSHOT_BYTES, type ZooKeeperFile } from '../../model/formats/zookeeper-data.ts'
import type { InputFileReader } from '../../ports/world.ts'
import { formatBytes, MIB } from '../../units.ts'
import { type ChunkCollector, readTarEntries } from './tar.ts'

/** How many more bytes kdr may keep in memory, for all files of a copy together. */
interface CopyMemoryBudget {
  left: number
}

const chargeBudget = (budget: CopyMemoryBudget, bytes: number): void => {
  budget.left -= bytes
  if (budget.left >= 0) return
  const hint = 'copy the newest snapshot and all later logs into a folder, and name that folder'
  throw usageError(
    `the copy is larger than ${formatBytes(MAX_ZK_COPY_BYTES)}, too much to keep in memory`,
    hint,
    'copy-too-large',
  )
}

const ZEROS = Buffer.alloc(MIB)

/**
 * Returns a collector for a ZooKeeper transaction log that drops the zeros at its end, because a server preallocates
 * each log with 64 MiB of them. No data is lost: the last entry ends with a byte that is not zero (`EOR`, 0x42).
 */
const createLogCollector = (budget: CopyMemoryBudget): ChunkCollector => {
  const parts: Buffer[] = []
  // Zeros are only counted at first. They are appended if data follows them.
  let pendingZeros = 0
  const append = (part: Buffer): void => {
    chargeBudget(budget, part.length)
    parts.push(part)
  }
  const add = (part: Buffer): void => {
    let end = part.equals(ZEROS.subarray(0, part.length)) ? 0 : part.length
    while (part[end - 1] === 0) end -= 1
    if (end > 0) {
      for (; pendingZeros > 0; pendingZeros -= Math.min(pendingZeros, ZEROS.length))
        append(ZEROS.subarray(0, pendingZeros))
      // A copy, because the caller reuses its memory.
      append(Buffer.from(part.subarray(0, end)))
    }
    pendingZeros += part.length - end
  }
  return { add, finish: () => Buffer.concat(parts) }
}

const createSnapshotCollector = (name: string, size: number, budget: CopyMemoryBudget): ChunkCollector => {
  const tooLarge = `${name} has ${formatBytes(size)}, but a snapshot has at most ${formatBytes(MAX_ZK_SNAPSHOT_BYTES)}`
  if (size > MAX_ZK_SNAPSHOT_BYTES) throw new KdrError(tooLarge, { code: 'bad-snapshot', exit: 'usage' })
  chargeBudget(budget, size)
  const content = Buffer.allocUnsafe(size)
  let at = 0
  const add = (part: Buffer): void => {
    if (at + part.length > size) throw new Error('the file grew while kdr read it')
    at += part.copy(content, at)
  }
  return { add, finish: () => content.subarray(0, at) }
}

// A copy of a ZooKeeper server's data directory is read into memory, because a recovery compares and installs it as a
// whole.

const unreadableFileError = (path: string, cause: unknown): KdrError =>
  new KdrError(`cannot read ${path}: ${errorMessage(cause)}`, { code: 'file-unreadable', exit: 'usage', cause })

/** Files that ZooKeeper writes into `version-2` (FileTxnSnapLog, QuorumPeer). */
const ZOOKEEPER_FILE_PATTERN =
  /^(?:(?:snapshot\.([0-9a-f]+)(?:\.(?:gz|snappy))?)|(?:log\.([0-9a-f]+))|acceptedEpoch|currentEpoch)$/

/** Returns the collector for a file's content, or null to skip the content. */
type ChooseCollector = (name: string, size: number) => ChunkCollector | null

const readIntoCollector = async (file: FileHandle, collector: ChunkCollector): Promise<Buffer> => {
  const buffer = Buffer.allocUnsafe(MIB)
  for (;;) {
    const { bytesRead } = await file.read(buffer, 0, buffer.length, null)
    if (bytesRead === 0) return collector.finish()
    collector.add(buffer.subarray(0, bytesRead))
  }
}

async function* readFolderFiles(path: string, chooseCollector: ChooseCollector): AsyncGenerator<ZooKeeperFile> {
  const folder = (await readdir(path)).includes('version-2') ? join(path, 'version-2') : path
  for (const name of await readdir(folder)) {
    if (!ZOOKEEPER_FILE_PATTERN.test(name)) continue
    const file = await open(join(folder, name))
    try {
      const collector = chooseCollector(name, (await file.stat()).size)
      yield { name, content: collector === null ? Buffer.alloc(0) : await readIntoCollector(file, collector) }
    } finally {
      await file.close()
    }
  }
}

const getBaseName = (path: string): string => path.split('/').at(-1) ?? ''

async function* readTarFiles(path: string, chooseCollector: ChooseCollector): AsyncGenerator<ZooKeeperFile> {
  // `pipe` does not pass errors on, so the file's errors are forwarded by hand.
  const file = createReadStream(path)
  const gunzip = createGunzip()
  file.on('error', (error) => gunzip.destroy(error)).pipe(gunzip)
  const chooseByBaseName: ChooseCollector = (name, size) =>
    ZOOKEEPER_FILE_PATTERN.test(getBaseName(name)) ? chooseCollector(getBaseName(name), size) : null
  for await (const { name, folder, content } of readTarEntries(gunzip, {
    chooseCollector: chooseByBaseName,
    requireEndMark: true,
  }))
    if (!folder && ZOOKEEPER_FILE_PATTERN.test(getBaseName(name))) yield { name: getBaseName(name), content }
}

const readAllFiles = async (
  paths: readonly string[],
  chooseCollector: ChooseCollector,
): Promise<readonly ZooKeeperFile[]> => {
  const files: ZooKeeperFile[] = []
  for (const path of paths) {
    try {
      for await (const file of ((await stat(path)).isDirectory() ? readFolderFiles : readTarFiles)(
        path,
        chooseCollector,
      ))
        files.push(file)
    } catch (cause) {
      throw cause instanceof KdrError ? cause : unreadableFileError(path, cause)
    }
  }
  return files
}

/**
 * How many snapshots kdr keeps of a large copy, because a server tries older ones if it cannot read the newest.
 * ZooKeeper's own purge keeps at least as many (autopurge.snapRetainCount).
 */
const SNAPSHOTS_TO_KEEP = 3

/**
 * Returns those of these names that a server reads at its start: the newest snapshots, and the logs since the oldest of
 * them.
 */
const selectNeededFiles = (names: readonly string[]): ReadonlySet<string> => {
  // Group 1 of the pattern has the zxid of a snapshot, and group 2 that of a log.
  const listNewestFirst = (group: 1 | 2) =>
    names
      .flatMap((name) => {
        const hex = ZOOKEEPER_FILE_PATTERN.exec(name)?.[group]
        return hex === undefined ? [] : [{ name, zxid: BigInt(`0x${hex}`) }]
      })
      .sort((one, other) => (one.zxid > other.zxid ? -1 : 1))
  const snapshots = listNewestFirst(1).slice(0, SNAPSHOTS_TO_KEEP)
  const logs = listNewestFirst(2)

  // A log is named after its first transaction, so the last log that begins at or before the oldest snapshot is needed
  // too.
  const oldestNeeded = logs.findIndex(({ zxid }) => zxid <= (snapshots.at(-1)?.zxid ?? 0n))
  const kept = [...snapshots, ...(oldestNeeded < 0 ? logs : logs.slice(0, oldestNeeded + 1))]
  return new Set([...kept.map(({ name }) => name), 'acceptedEpoch', 'currentEpoch'])
}

/** Reads the files whose names are wanted. Throws `file-unreadable` or `copy-too-large`. */
const readWantedFiles = async (
  paths: readonly string[],
  isWanted: (name: string) => boolean,
): Promise<readonly ZooKeeperFile[]> => {
  const budget = { left: MAX_ZK_COPY_BYTES }
  const files = await readAllFiles(paths, (name, size) => {
    if (!isWanted(name)) return null
    return name.startsWith('log.') ? createLogCollector(budget) : createSnapshotCollector(name, size, budget)
  })
  return files.filter(({ name }) => isWanted(name))
}

/** Reads all files of a copy. If they are too large for memory, it reads only those that a server needs to start. */
const readZooKeeperFiles = async (paths: readonly string[]): Promise<readonly ZooKeeperFile[]> => {
  const all = await readWantedFiles(paths, () => true).catch(onCode(null, 'copy-too-large'))
  if (all !== null) return all
  // This pass skips all contents, to get only the names.
  const needed = selectNeededFiles((await readAllFiles(paths, () => null)).map(({ name }) => name))
  return readWantedFiles(paths, (name) => needed.has(name))
}

/**
 * Reads one ZooKeeper server's files from folders or .tar.gz archives, and returns them with their SHA-256. Throws
 * `bad-snapshot` if a name occurs twice, which means that the copies are of several servers.
 */
export const readZooKeeperCopy: InputFileReader['readZooKeeperFiles'] = async (paths) => {
  const files = await readZooKeeperFiles(paths)
  const names = new Set<string>()
  // The set does not grow when a name is added a second time.
  const duplicate = files.find(({ name }) => names.size === names.add(name).size)?.name
  if (duplicate !== undefined)
    throw usageError(
      `${duplicate} is in ${paths.join(', ')} twice: these are copies of several nodes`,
      "name only one node's copy, the newest",
      'bad-snapshot',
    )
  const sorted = [...files].sort((a, b) => (a.name < b.name ? -1 : 1))
  const hash = createHash('sha256')
  for (const { name, content } of sorted) hash.update(`${name} ${content.length}\n`).update(content)
  return { files: sorted, sha256: hash.digest('hex') }
}

/** V8's limit for a string. */
const MAX_TEXT_FILE_BYTES = 512 * MIB - 24
const fileTooLargeError = (): RangeError => new RangeError(`it has more than ${formatBytes(MAX_TEXT_FILE_BYTES)}`)

/**
 * Reads a whole file, or throws `file-unreadable`. The size limit is checked while reading too, because a device or
 * pipe reports no size.
 */
const readFileBytes = async (path: string): Promise<Buffer> => {
  try {
    if ((await stat(path)).size > MAX_TEXT_FILE_BYTES) throw fileTooLargeError()
    const bytes = Buffer.concat(await createReadStream(path, { end: MAX_TEXT_FILE_BYTES }).toArray())
    if (bytes.length > MAX_TEXT_FILE_BYTES) throw fileTooLargeError()
    return bytes
  } catch (cause) {
    throw unreadableFileError(path, cause)
  }
}

/** Reads a file in UTF-8 or UTF-16. Throws `file-unreadable`, also for another encoding, which would be misread. */
const readFileText = async (path: string): Promise<string> => {
  const bytes = await readFileBytes(path)
  try {
    return decodeText(bytes, { fatal: true })
  } catch {
    throw unreadableFileError(path, new Error('it is not UTF-8: save it in that encoding'))
  }
}

export const createFileReader = (): InputFileReader & { readonly bytes: typeof readFileBytes } => ({
  bytes: readFileBytes,
  read: readFileText,
  digest: async (text) => createHash('sha256').update(text).digest('hex'),
  readZooKeeperFiles: readZooKeeperCopy,
})
