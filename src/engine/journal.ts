// The journal: append-only, fsynced, hash-chained. An intent is on disk before its effect, and the state of a run is rebuilt from these
// lines. The chain makes edits visible, not impossible.
import { createHash } from 'node:crypto'
import { KdrError, wordsOf } from '../errors.ts'
import type { Clock } from '../ports/clock.ts'
import type { JournalFile, RunFolder } from '../ports/run-store.ts'
import { formatInstant } from '../units.ts'
import { mapStrings } from './codec.ts'
import type { EventSink, JournalEntry, RunEvent, StoredEntry, TransientEntry } from './events.ts'
import { isJournalLine } from './journal-shape.ts'
import { REDACTED } from './redact.ts'

export type JournalLine = StoredEntry & {
  readonly v: 1
  readonly seq: number
  /** SHA-256 of the previous line in hexadecimal; 64 zeros in the first line. */
  readonly prev: string
  readonly at: string
}

/** Names that a resume needs: a variable KAFKA_PASSWORD with the value `kafka` must not make a run impossible to resume. */
const NAMES: ReadonlySet<string> = new Set([
  'type',
  'schema',
  'run',
  'scenario',
  'cluster',
  'platform',
  'identity',
  'planDigest',
  'config',
  'clusterFlags',
  'step',
  'key',
  'phase',
  'choose',
  'branch',
  'effect',
  'member',
  'uid',
  'topic',
  'alert',
  'resolves',
])

/** The same for a run's options. A URL may have a token, so URLs are not in this list: a resume takes them from the configuration. */
const NAMED_OPTIONS: ReadonlySet<string> = new Set([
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

/** Names, addresses and paths, but no sentences or URLs. */
const NAME = /^(?!.*:\/\/)[^\s=@]+$/
/** A known secret of this length is in no name by accident. */
const TELLING = 16

/** Redacts the target of a step, which a resumed run needs: if the password is `kafka`, the node kafka1 keeps its name. */
const nameKept =
  (redact: (text: string) => string) =>
  (text: string): string => {
    const clean = redact(text)
    const hidden = text.length - clean.replaceAll(REDACTED, '').length
    return NAME.test(text) && hidden < TELLING ? text : clean
  }

const redacted = (entry: JournalEntry | TransientEntry, redact: (text: string) => string): unknown => {
  const clean = mapStrings(entry, redact, NAMES) as JournalEntry
  if ('target' in entry) return { ...clean, target: mapStrings(entry.target, nameKept(redact), NAMES) }
  return entry.type === 'run.started' ? { ...clean, options: mapStrings(entry.options, redact, NAMED_OPTIONS) } : clean
}

const START = '0'.repeat(64)
const hashOf = (line: string) => createHash('sha256').update(line).digest('hex')

export interface JournalReading {
  readonly lines: readonly JournalLine[]
  /** The last line is incomplete after a crash. What it announces did not happen. */
  readonly torn: boolean
  /** Where the chain is broken; null: it is not. */
  readonly broken: string | null
}

/** Reads and checks the journal of a run. A broken chain is reported, never repaired. */
export const readJournal = (folder: RunFolder): JournalReading => {
  const { lines: texts, torn } = folder.read()
  const lines: JournalLine[] = []
  let prev = START
  for (const [index, text] of texts.entries()) {
    const line = parse(text)
    if (line === null) return { lines, torn, broken: `line ${index + 1} is not a valid journal entry` }
    if (line.prev !== prev || line.seq !== index) return { lines, torn, broken: `line ${index + 1} does not match the line before it` }
    lines.push(line)
    prev = hashOf(text)
  }
  return { lines, torn, broken: null }
}

const parse = (text: string): JournalLine | null => {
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
  readonly events: EventSink
  /** Throws `lock-lost`: a process that has lost its lock must not write into the journal of the run that took over. */
  readonly check: () => void
}

/** Writes entries to disk, then shows them. All text is redacted here. */
export class Journal {
  readonly #file: JournalFile
  /** The path that error messages show. */
  readonly #path: string
  readonly #clock: Clock
  readonly #redact: (text: string) => string
  readonly #events: EventSink
  readonly #check: () => void
  #listener: EventSink = () => {}
  #seq: number
  #prev: string

  constructor(folder: RunFolder, deps: JournalDeps) {
    const { lines } = folder.read()
    const last = lines.at(-1)
    this.#seq = lines.length
    this.#prev = last === undefined ? START : hashOf(last)
    this.#file = folder.open()
    this.#path = folder.path
    this.#clock = deps.clock
    this.#redact = deps.redact
    this.#events = deps.events
    this.#check = deps.check
  }

  /** Returns when the entry is on disk. Throws `journal-failed`: then the announced action must not happen. */
  record(entry: JournalEntry): JournalEntry {
    this.#check()
    const at = formatInstant(this.#clock.now())
    const clean = redacted(entry, this.#redact) as JournalEntry
    const text = JSON.stringify({ v: 1, seq: this.#seq, prev: this.#prev, at, ...clean })
    try {
      this.#file.append(text)
    } catch (thrown) {
      if (thrown instanceof KdrError || !(thrown instanceof Error) || !('code' in thrown)) throw thrown
      throw new KdrError(`kdr cannot write the journal in ${this.#path}: ${wordsOf(thrown)}`, {
        code: 'journal-failed',
        hint: 'free some disk space there, or copy its state folder to another disk and set XDG_STATE_HOME to that; then run kdr runs resume',
        cause: thrown,
      })
    }
    this.#seq += 1
    this.#prev = hashOf(text)
    const event = { at, ...clean } as RunEvent
    this.#events(event)
    this.#listener(event)
    return clean
  }

  /** Also gives every new entry to this sink, which may record entries of its own. */
  listen(sink: EventSink): void {
    this.#listener = sink
  }

  /** Shows an entry that is not journalled. */
  show(entry: TransientEntry | JournalEntry): void {
    this.#events({ at: formatInstant(this.#clock.now()), ...(redacted(entry, this.#redact) as TransientEntry) } as RunEvent)
  }

  close(): void {
    this.#file.close()
  }
}
