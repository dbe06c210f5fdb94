// Stores each run in a folder that only its owner may read. The journal (journal.ndjson) records the run's events, and
// is appended and synced line by line. Beside it is the evidence: files that the run has saved, such as logs, which are
// never overwritten. All calls go through the object `fs`, so that a test can preload a module that watches or breaks
// them.
import fs from 'node:fs'
import { basename, dirname, join, normalize, sep } from 'node:path'
import { hasCode, KdrError, usageError } from '../../errors.ts'
import { kdr } from '../../model/advice.ts'
import type { JournalFile, RunFolder, RunStore, StateFiles } from '../../ports/run-store.ts'
import {
  describeUnwritable,
  probeJournalSpace,
  replaceFileAtomically,
  requireJournalReserve,
  stateFolderError,
} from './state-folder.ts'

/** Syncs a folder to disk. A new file in it survives a crash only after that. */
const syncFolder = (path: string): void => {
  const handle = fs.openSync(path, 'r')
  try {
    fs.fsyncSync(handle)
  } finally {
    fs.closeSync(handle)
  }
}

const makeFolderDurably = (path: string): void => {
  if (fs.existsSync(path)) return
  makeFolderDurably(dirname(path))
  try {
    fs.mkdirSync(path, { mode: 0o700 })
  } catch (error) {
    if (!hasCode(error, 'EEXIST')) throw error
  }
  syncFolder(dirname(path))
}

const writeAll = (handle: number, bytes: Buffer): void => {
  for (let at = 0; at < bytes.length;) at += fs.writeSync(handle, bytes, at, bytes.length - at)
}

/** Returns a free path for evidence, relative to the run's folder. A taken name becomes `name-2` and so on. */
const chooseEvidencePath = (folder: string, name: string): string => {
  const plain = normalize(name)
  if (plain.startsWith('..') || plain.startsWith(sep))
    throw new KdrError(`evidence ${name} would leave the run's folder`, { code: 'bad-evidence-name' })
  let candidate = join('evidence', plain)
  const [, stem = candidate, extension = ''] = /^(.*?)(\.[^./]+)?$/.exec(candidate) ?? []
  for (let count = 2; fs.existsSync(join(folder, candidate)); count += 1) candidate = `${stem}-${count}${extension}`
  return candidate
}

const writeEvidence = (folder: string, name: string, content: string): string => {
  const relative = chooseEvidencePath(folder, name)
  const path = join(folder, relative)
  const bytes = Buffer.from(content)
  requireJournalReserve(folder, bytes.length)
  makeFolderDurably(dirname(path))
  const handle = fs.openSync(path, 'wx', 0o600)
  try {
    writeAll(handle, bytes)
    fs.fsyncSync(handle)
  } catch (error) {
    // Remove the incomplete file. It is useless, and takes space that the journal needs.
    fs.rmSync(path, { force: true })
    throw error
  } finally {
    fs.closeSync(handle)
  }
  syncFolder(dirname(path))
  return relative
}

/** Turns the error of a full or read-only disk into one that names the folder. */
const toEvidenceError = (root: string, error: unknown): unknown =>
  describeUnwritable(error) === null ? error : stateFolderError(root, 'evidence', 'no-room', error)

/** Writes to a temporary name and renames the file when it is complete, because half a copy is useless. */
const streamEvidence = async (folder: string, name: string, source: AsyncIterable<Uint8Array>): Promise<string> => {
  const relative = chooseEvidencePath(folder, name)
  const path = join(folder, relative)
  makeFolderDurably(dirname(path))
  const part = `${path}.part`
  fs.rmSync(part, { force: true })
  const handle = fs.openSync(part, 'wx', 0o600)
  try {
    for await (const chunk of source) writeAll(handle, Buffer.from(chunk))
    fs.fsyncSync(handle)
    fs.renameSync(part, path)
  } catch (error) {
    fs.rmSync(part, { force: true })
    throw error
  } finally {
    fs.closeSync(handle)
  }
  syncFolder(dirname(path))
  return relative
}

const JOURNAL_FILE = 'journal.ndjson'
const RUN_ID_PATTERN = /^[A-Za-z0-9][\w.-]*$/

/**
 * Returns the length of a journal up to and including its last line end. Anything after that is a line that a crash has
 * cut off.
 */
const measureCompleteLines = (bytes: Buffer): number => bytes.lastIndexOf(0x0a) + 1

/** Opens a journal for appending, after it has removed a last line that a crash has cut off. */
const openJournalFile = (path: string): JournalFile => {
  const handle = fs.openSync(path, 'r+')
  let size = measureCompleteLines(fs.readFileSync(path))
  if (fs.fstatSync(handle).size > size) {
    fs.ftruncateSync(handle, size)
    fs.fsyncSync(handle)
  }
  let open = true
  return {
    append: (line) => {
      const bytes = Buffer.from(`${line}\n`)
      try {
        for (let at = 0; at < bytes.length;) at += fs.writeSync(handle, bytes, at, bytes.length - at, size + at)
        fs.fsyncSync(handle)
      } catch (error) {
        truncatePartialLine(handle, size)
        throw error
      }
      size += bytes.length
    },
    close: () => {
      if (open) fs.closeSync(handle)
      open = false
    },
  }
}

/**
 * Removes half a line, so that a later attempt does not continue it. If that fails, too, the next opening removes it.
 */
const truncatePartialLine = (handle: number, size: number): void => {
  try {
    fs.ftruncateSync(handle, size)
  } catch {
    // The caller throws the first error, which explains the problem.
  }
}

const readJournalLines = (path: string): { readonly lines: readonly string[]; readonly torn: boolean } => {
  const bytes = fs.readFileSync(path)
  const completeBytes = measureCompleteLines(bytes)
  const lines = bytes.toString('utf8', 0, completeBytes).split('\n').slice(0, -1)
  return { lines, torn: completeBytes < bytes.length }
}

const openRunFolder = (root: string, id: string, path: string): RunFolder => ({
  id,
  path,
  read: () => readJournalLines(join(path, JOURNAL_FILE)),
  open: () => openJournalFile(join(path, JOURNAL_FILE)),
  // Both `evidence` and `keep` save a file of evidence: the first from a text, the second from a stream.
  evidence: (name, content) => {
    try {
      return writeEvidence(path, name, content)
    } catch (error) {
      throw toEvidenceError(root, error)
    }
  },
  keep: (name, source) =>
    streamEvidence(path, name, source).catch((error: unknown) => {
      throw toEvidenceError(root, error)
    }),
})

const createRunFolder = (root: string, runs: string, id: string): RunFolder => {
  if (!RUN_ID_PATTERN.test(id))
    throw new KdrError(`${id} is not a name for a run`, { code: 'bad-run-name', exit: 'usage' })
  const path = join(runs, id)
  let isCreated = false
  try {
    makeFolderDurably(runs)
    fs.mkdirSync(path, { mode: 0o700 })
    isCreated = true
    // Check the free space first. It is better not to start than to have the journal run out of space half-way.
    probeJournalSpace(join(path, JOURNAL_FILE))
    syncFolder(path)
    syncFolder(runs)
  } catch (error) {
    if (isCreated) fs.rmSync(path, { recursive: true, force: true })
    throw stateFolderError(root, 'a journal', 'run-store-unwritable', error)
  }
  return openRunFolder(root, id, path)
}

/** Returns the store that keeps each run in `<root>/runs/<run>/`. `root` is usually $XDG_STATE_HOME/kdr. */
export const createFileRunStore = (root: string): RunStore => {
  const runs = join(root, 'runs')
  const hasJournal = (id: string) => fs.existsSync(join(runs, id, JOURNAL_FILE))
  return {
    create: (id) => createRunFolder(root, runs, id),
    find: (id) => {
      // Accepts copies and renamed folders, but no name that leads out of the folder.
      if (basename(id) === id && id !== '..' && hasJournal(id)) return openRunFolder(root, id, join(runs, id))
      throw usageError(`there is no run ${id}`, kdr('runs', 'list'), 'run-not-found')
    },
    // Run ids begin with their time, so their order is the runs' order.
    list: () => (fs.existsSync(runs) ? fs.readdirSync(runs).filter(hasJournal).sort().reverse() : []),
    remove: (id) => fs.rmSync(join(runs, basename(id)), { recursive: true, force: true }),
    incidentEnds: openStateFiles(join(root, 'incident-ends')),
  }
}

const replaceFile = (path: string, text: string): void => {
  makeFolderDurably(dirname(path))
  replaceFileAtomically(path, text)
}

/**
 * Writes the journal of a run that kdr has fetched from the team's shared store, and creates the run on this machine if
 * needed. An existing journal that contradicts these lines is saved as evidence. Throws `run-store-unwritable`.
 */
export const installJournal = (root: string, id: string, lines: readonly string[]): RunFolder => {
  const store = createFileRunStore(root)
  const folder = store.list().includes(id) ? store.find(id) : store.create(id)
  const localLines = folder.read().lines
  if (localLines.some((line, at) => line !== lines[at]))
    folder.evidence('journal-diverged.ndjson', `${localLines.join('\n')}\n`)
  try {
    replaceFile(join(folder.path, JOURNAL_FILE), `${lines.join('\n')}\n`)
    syncFolder(folder.path)
  } catch (error) {
    throw stateFolderError(root, 'a journal', 'run-store-unwritable', error)
  }
  return folder
}

/** Opens a folder of small JSON files, each of which is replaced atomically. The first write creates the folder. */
export const openStateFiles = <Value>(folder: string): StateFiles<Value> => ({
  list: () => (fs.existsSync(folder) ? fs.readdirSync(folder).filter((name) => !name.startsWith('.')) : []),
  read: (name) => {
    try {
      return JSON.parse(fs.readFileSync(join(folder, name), 'utf8')) as Value
    } catch {
      return null
    }
  },
  write: (name, value) => replaceFile(join(folder, name), JSON.stringify(value)),
  remove: (name) => fs.rmSync(join(folder, name), { force: true }),
})
