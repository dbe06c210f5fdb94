// Helpers for writing to the state folder, where kdr keeps its journals and locks. They check its free space, explain
// why it cannot be written, suggest another folder, and replace small files atomically. This matters because the state
// folder is often on the same disk as a broker's data, which may be full.
import fs from 'node:fs'
import { homedir } from 'node:os'
import { basename, dirname, join } from 'node:path'
import type { ErrorCode } from '../../error-codes.ts'
import { errorCode, errorMessage, KdrError } from '../../errors.ts'
import { formatBytes, KIB, MIB } from '../../units.ts'

const UNWRITABLE_REASONS: Readonly<Record<string, string>> = {
  ENOSPC: 'is full',
  EDQUOT: 'is full: the quota is used up',
  EROFS: 'is read-only',
  EACCES: 'is not writable for this user',
  EPERM: 'is not writable for this user',
}

/**
 * Returns why a folder cannot be written, such as `is full`. Returns null if the error is not about space or
 * permissions.
 */
export const describeUnwritable = (error: unknown): string | null => UNWRITABLE_REASONS[errorCode(error) ?? ''] ?? null

const findExistingStateAncestor = (path: string): string =>
  fs.existsSync(path) || dirname(path) === path ? path : findExistingStateAncestor(dirname(path))

/** Returns the bytes that this user can still write to a folder, or to the parent in which it would be created. */
export const readFreeBytes = (path: string): number => {
  const { bavail, bsize } = fs.statfsSync(findExistingStateAncestor(path))
  return bavail * bsize
}

/** Magic numbers of statfs(2): tmpfs and ramfs. */
const IN_MEMORY_FS_TYPES: ReadonlySet<number> = new Set([0x01021994, 0x858458f6])

/** Returns whether the path is on a file system in memory, which is lost at a reboot. */
export const isOnMemoryFileSystem = (path: string): boolean => {
  try {
    return process.platform === 'linux' && IN_MEMORY_FS_TYPES.has(fs.statfsSync(findExistingStateAncestor(path)).type)
  } catch {
    return false
  }
}

const MIN_FREE_BYTES = 64 * MIB

/**
 * Finds a writable folder with free space on another file system than `root`, and not in memory. Returns null if there
 * is none.
 */
const findOtherDisk = (root: string): string | null => {
  const rootDevice = fs.statSync(findExistingStateAncestor(root)).dev
  const fits = (path: string): boolean => {
    try {
      fs.accessSync(path, fs.constants.W_OK | fs.constants.X_OK)
      const { bavail, bsize } = fs.statfsSync(path)
      return fs.statSync(path).dev !== rootDevice && bavail * bsize >= MIN_FREE_BYTES && !isOnMemoryFileSystem(path)
    } catch {
      return false
    }
  }
  return (
    [join(homedir(), '.local', 'state'), homedir(), '/var/tmp', '/var/lib', '/srv', '/opt', '/tmp', process.cwd()].find(
      fits,
    ) ?? null
  )
}

/**
 * Returns the hint on how to run the same command with another state folder. If there are labs, the hint keeps their
 * old folder.
 */
const formatOtherFolderHint = (root: string): string => {
  const found = findOtherDisk(root)
  if (found === null) return 'free some space there, or use a folder on another disk: XDG_STATE_HOME=<folder> kdr …'
  const labs = join(root, 'labs')
  const keepLabs = fs.existsSync(labs) && fs.readdirSync(labs).length > 0 ? ` KDR_LABS=${labs}` : ''
  return (
    'free some space there, or continue with a folder on another disk: ' +
    `XDG_STATE_HOME=${join(found, 'kdr-state')}${keepLabs} kdr …`
  )
}

/**
 * Builds the error for a state folder that cannot be written. `what` names what kdr wanted to store, such as "a
 * journal".
 */
export const stateFolderError = (root: string, what: string, code: ErrorCode, error: unknown): KdrError => {
  const why = describeUnwritable(error)
  const message =
    why === null
      ? `cannot keep ${what} in ${root}: ${errorMessage(error)}`
      : `the state folder ${root} ${why}: it cannot keep ${what}`
  return new KdrError(message, { code, hint: formatOtherFolderHint(root), cause: error })
}

/** The space that kdr requires for a journal. The recovery of a single broker writes about this much. */
const JOURNAL_RESERVE_BYTES = 16 * KIB

/** Writes and syncs as many bytes as a journal may need, then removes them. Throws the file system's error. */
export const probeJournalSpace = (path: string): void => {
  const handle = fs.openSync(path, 'a', 0o600)
  try {
    for (let at = 0; at < JOURNAL_RESERVE_BYTES;) at += fs.writeSync(handle, Buffer.alloc(JOURNAL_RESERVE_BYTES - at))
    fs.fsyncSync(handle)
  } finally {
    try {
      fs.ftruncateSync(handle, 0)
    } finally {
      fs.closeSync(handle)
    }
  }
}

/** Throws ENOSPC if writing `bytes` of other files would use the space that the journal still needs. */
export const requireJournalReserve = (path: string, bytes: number): void => {
  const { bavail, bsize } = fs.statfsSync(path)
  const free = bavail * bsize
  if (free < bytes + 2 * JOURNAL_RESERVE_BYTES)
    throw Object.assign(new Error(`${formatBytes(free)} free, which the journal needs`), { code: 'ENOSPC' })
}

/**
 * Tests the state folder, or the parent in which it would be created, by writing to it. Returns the error, or null if
 * there is space for a journal.
 */
export const checkStateFolderWritable = (root: string): KdrError | null => {
  try {
    const trial = fs.mkdtempSync(join(findExistingStateAncestor(root), '.kdr-trial-'))
    try {
      probeJournalSpace(join(trial, 'journal'))
    } finally {
      fs.rmSync(trial, { recursive: true, force: true })
    }
    return null
  } catch (error) {
    return stateFolderError(root, 'a journal', 'run-store-unwritable', error)
  }
}

/** Replaces a small file of kdr's own in one step: a reader sees the old file or the new one, never half of it. */
export const replaceFileAtomically = (file: string, text: string, mode = 0o600): void => {
  const temporary = join(dirname(file), `.${basename(file)}.${process.pid}`)
  try {
    // A single write may be short on a nearly full disk, which the package write-file-atomic does not notice. This
    // function writes everything, or throws.
    fs.writeFileSync(temporary, text, { mode, flush: true })
    fs.renameSync(temporary, file)
  } finally {
    fs.rmSync(temporary, { force: true })
  }
}
