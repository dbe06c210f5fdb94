// Writes and reads the journal of a run: an append-only file of JSON lines, each synced to disk and carrying the hash
// of the line before it. The intent to change something is on disk before the change, and a resume rebuilds the state
// of the run from these lines. The hash chain makes edits visible, but does not prevent them.
//
// The file has two parts: the redaction of secrets, and the reader and writer. journal-schema.ts checks each line.

import { createHash } from 'node:crypto'
import { errorMessage, KdrError } from '../errors.ts'
import { advise, kdr, type Message, spellCommands, trackCommands } from '../model/advice.ts'
import { splitAtCommands } from '../model/command-layout.ts'
import type { CommandSelection } from '../model/kdr-command.ts'
import type { Clock } from '../ports/clock.ts'
import type { JournalFile, RunFolder } from '../ports/run-store.ts'
import { formatInstant } from '../units.ts'
import type {
  EntryCommands,
  EventSink,
  JournalEntry,
  RunEvent,
  StoredJournalEntry,
  TransientEntry,
  Unspelt,
} from './events.ts'
import { isJournalLine } from './journal-schema.ts'
import { mapStrings } from './journal-values.ts'
import { upgradeJournalLine } from './old-journals.ts'
import { withStepNumber } from './outline.ts'
import { REDACTED, UNAMBIGUOUS_SECRET_CHARS } from './redact.ts'
import { formatTaskTitle } from './task-titles.ts'

export type JournalLine = StoredJournalEntry &
  EntryCommands & {
    readonly v: 1
    readonly seq: number
    /** SHA-256 of the previous line in hexadecimal; 64 zeros in the first line. */
    readonly prev: string
    readonly at: string
  }

const RUN_NAME_FIELDS = [
  'type',
  'schema',
  'kdrVersion',
  'run',
  'scenario',
  'cluster',
  'platform',
  'identity',
  'location',
  'pairLocations',
  'planDigest',
  'config',
  'clusterFlags',
  'sharedIn',
  'earlierRuns',
]
const TASK_NAME_FIELDS = ['step', 'key', 'phase', 'choose', 'branch', 'effect']
/**
 * These fields are never redacted, because a resume needs the names in them. For example, a variable KAFKA_PASSWORD
 * with the value `kafka` must not make a run impossible to resume.
 */
const UNREDACTED_FIELDS: ReadonlySet<string> = new Set([
  ...RUN_NAME_FIELDS,
  ...TASK_NAME_FIELDS,
  'member',
  'uid',
  'topic',
  'alert',
  'resolves',
  'witness',
])

/**
 * These options of a run are never redacted, for the same reason. URLs are not in this list, because they may contain a
 * token. A resume takes them from the configuration.
 */
const UNREDACTED_OPTIONS: ReadonlySet<string> = new Set([
  'run',
  'earlierRuns',
  'store',
  'name',
  'what',
  'topic',
  'topics',
  'topicPrefix',
  'existing',
  'offsets',
  'deployment',
  'goneNodes',
  'path',
  'paths',
  'sha256',
])

/** Matches names, addresses and paths, but no sentences or URLs. */
const PLAIN_NAME_PATTERN = /^(?!.*:\/\/)[^\s=@]+$/

/**
 * Wraps a redactor for the target of a task. A plain name stays if only a short secret matches inside it, because a
 * resume needs that name. For example, if the password is `kafka`, the node kafka1 keeps its name.
 */
const redactExceptNames =
  (redact: (text: Message) => string) =>
  (text: Message): string => {
    const clean = redact(text)
    if (typeof text !== 'string') return clean
    const hiddenChars = text.length - clean.replaceAll(REDACTED, '').length
    return PLAIN_NAME_PATTERN.test(text) && hiddenChars < UNAMBIGUOUS_SECRET_CHARS ? text : clean
  }

/** The fields in which kdr does not look for commands: they are not prose, or already have them as data. */
const DATA_FIELDS: ReadonlySet<string> = new Set(['target', 'options', 'receipt', 'advice', 'command', 'commands'])

/** Adds the commands in the entry's texts to it, including those that were spelt earlier in the run. */
export const withCommandLines = <Entry extends object>(entry: Entry, selection: CommandSelection | undefined) => {
  const [tracked, lines] = [trackCommands(selection), new Set<string>()]
  const collect = (message: Message): string => {
    const text = spellCommands(message, tracked)
    for (const part of splitAtCommands(text, [...tracked.spelt])) if (typeof part !== 'string') lines.add(part.line)
    return text
  }
  mapStrings(entry, collect, DATA_FIELDS)
  return lines.size === 0 ? entry : { ...entry, lines: [...lines] }
}

/** Returns the entry with its advice turned into text and its secrets hidden. */
const redactEntry = (entry: Unspelt<JournalEntry | TransientEntry>, deps: JournalDeps): unknown => {
  const redact = (text: Message): string => deps.redact(spellCommands(text, deps.selection))
  const clean = mapStrings(withCommandLines(entry, deps.selection), redact, UNREDACTED_FIELDS) as JournalEntry
  if ('target' in entry)
    return { ...clean, target: mapStrings(entry.target, redactExceptNames(redact), UNREDACTED_FIELDS) }
  // This entry identifies the process of a team's own step. A resume must find that process, so nothing is redacted.
  if (entry.type === 'step.acted' && entry.process !== undefined) return entry
  if (entry.type !== 'run.started') return clean
  const ownSteps = entry.ownSteps?.map((own) => ({ ...own, title: redact(own.title) }))
  return { ...clean, options: mapStrings(entry.options, redact, UNREDACTED_OPTIONS), ...(ownSteps && { ownSteps }) }
}

const INITIAL_HASH = '0'.repeat(64)
export const hashJournalLine = (line: string) => createHash('sha256').update(line).digest('hex')

export interface JournalContents {
  readonly lines: readonly JournalLine[]
  /** True if a crash has left the last line incomplete. The action that this line announces did not happen. */
  readonly torn: boolean
  /** A description of where the hash chain is broken, or null if it is intact. */
  readonly broken: string | null
}

/** Reads and checks the journal of a run, in today's format. A broken chain is reported, never repaired. */
export const readJournal = (folder: RunFolder): JournalContents => {
  const { lines: texts, torn } = folder.read()
  const lines: JournalLine[] = []
  let prev = INITIAL_HASH
  for (const [index, text] of texts.entries()) {
    const line = parseJournalLine(text)
    if (line === null) return { lines, torn, broken: `line ${index + 1} is not a valid journal entry` }
    if (line.prev !== prev || line.seq !== index)
      return { lines, torn, broken: `line ${index + 1} does not match the line before it` }
    lines.push(upgradeJournalLine(line, lines) as JournalLine)
    prev = hashJournalLine(text)
  }
  return { lines, torn, broken: null }
}

const parseJournalLine = (text: string): JournalLine | null => {
  try {
    const line: unknown = JSON.parse(text)
    return isJournalLine(line) ? (line as JournalLine) : null
  } catch {
    return null
  }
}

interface JournalDeps {
  readonly clock: Clock
  readonly redact: (text: string) => string
  readonly selection?: CommandSelection | undefined
  readonly events: EventSink
  /**
   * Throws `lock-lost` if another kdr has taken the run over. This process then journals only its ending.
   */
  readonly check: () => void
}

/** Writes entries to disk, and then shows them. It redacts all text, and adds the operator's flags to commands. */
export class Journal {
  readonly #file: JournalFile
  readonly #folder: RunFolder
  readonly #deps: JournalDeps
  #listener: EventSink = () => {}
  #seq: number
  #prev: string
  readonly #taskNames = new Map<string, string>()
  /** The task that has started last, until a line has its title. It may end without a result, which would name it. */
  #untitled: { readonly key: string; readonly title: string } | null = null
  /** The numbered step that the run is in. Entries of tasks and choices get this number. */
  stepNumber: number | null = null

  constructor(folder: RunFolder, deps: JournalDeps) {
    const { lines } = folder.read()
    const last = lines.at(-1)
    this.#seq = lines.length
    this.#prev = last === undefined ? INITIAL_HASH : hashJournalLine(last)
    this.#file = folder.open()
    this.#folder = folder
    this.#deps = deps
  }

  /** Returns when the entry is on disk. Throws `journal-failed`: then the announced action must not happen. */
  record(entry: Unspelt<JournalEntry>): void {
    this.#deps.check()
    this.#append(entry)
  }

  /**
   * Records why the run has ended, even after it has lost its lock. That is left out only if another process has
   * resumed the run and continues this very file.
   */
  recordEnding(entry: Unspelt<JournalEntry>): void {
    if (this.#folder.read().lines.length !== this.#seq) this.#deps.check()
    this.#append(entry)
  }

  #append(entry: Unspelt<JournalEntry>): void {
    const at = formatInstant(this.#deps.clock.now())
    const title = 'key' in entry && entry.key === this.#untitled?.key ? this.#untitled.title : undefined
    if (title !== undefined) this.#untitled = null
    const titled = title === undefined || 'title' in entry ? entry : { ...entry, title }
    const clean = redactEntry(withStepNumber(titled, this.stepNumber), this.#deps) as JournalEntry
    const text = JSON.stringify({ v: 1, seq: this.#seq, prev: this.#prev, at, ...clean })

    try {
      this.#file.append(text)
    } catch (error) {
      if (error instanceof KdrError || !(error instanceof Error) || !('code' in error)) throw error
      throw new KdrError(`kdr cannot write the journal in ${this.#folder.path}: ${errorMessage(error)}`, {
        code: 'journal-failed',
        hint: advise`free some disk space there, or copy its state folder to another disk and set XDG_STATE_HOME to that;
            then run ${kdr('runs', 'resume')}`,
        cause: error,
      })
    }

    this.#seq += 1
    this.#prev = hashJournalLine(text)
    const event = { at, ...clean } as RunEvent
    this.#deps.events(event)
    this.#listener(event)
  }

  /**
   * Records an entry like `record`, but returns false instead of throwing. This is for work in the background: an
   * unwritable journal or a lost lock ends the run at its next task, which reports it.
   */
  tryRecord(entry: Unspelt<JournalEntry>): boolean {
    try {
      this.record(entry)
      return true
    } catch {
      return false
    }
  }

  note(text: Message): void {
    this.record({ type: 'note', text })
  }

  /** Registers a sink that gets every new entry too. The sink may record entries of its own. */
  listen(sink: EventSink): void {
    this.#listener = sink
  }

  /** Shows an entry that is not journalled. */
  show(entry: Unspelt<TransientEntry | JournalEntry>): void {
    const { events, clock } = this.#deps
    if (entry.type === 'step.started') {
      this.#untitled = entry
      this.#taskNames.set(entry.key, formatTaskTitle(entry.title, entry))
    }
    const clean = redactEntry(withStepNumber(entry, this.stepNumber), this.#deps) as TransientEntry
    events({ at: formatInstant(clock.now()), ...clean } as RunEvent)
  }

  /** Names a task for people, if this process has come to it. Otherwise returns its key. */
  nameTask(key: string): string {
    return this.#taskNames.get(key) ?? key
  }

  close(): void {
    this.#file.close()
  }
}

/** Reads a journal. One that kdr may not read, or that is not a file, counts as damaged. */
export const tryReadJournal = (folder: RunFolder): JournalContents => {
  try {
    return readJournal(folder)
  } catch (error) {
    return { lines: [], torn: false, broken: errorMessage(error) }
  }
}
