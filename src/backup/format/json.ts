// Reads stored JSON strictly: by its schema and its checksum, with limits on memory, and piece by piece if it is large.
// The first invalid field rejects the whole text.
import * as v from 'valibot'
import type { KdrError } from '../../errors.ts'
import { CHECKSUM_MISMATCH_TEXT, matchesChecksum, splitChecksum } from '../../model/formats/checksum.ts'
import { KIB, MIB, parseInstant } from '../../units.ts'
import { ArchiveDamageError } from './errors.ts'

/** Builds the error for an invalid file from the reason. */
type InvalidFileErrorFactory = (why: string, hint?: string) => KdrError

/** The hint after a wrong checksum in a file that people may edit. */
const CHECKSUM_HINT = 'use an intact copy; if you edited the file on purpose, delete its field "checksum"'

/** Parses JSON, and throws the error from `toError` if the text is invalid. */
export const parseStrictJson = (text: string, toError: (why: string) => Error): unknown => {
  try {
    return JSON.parse(text)
  } catch {
    throw toError('it is not JSON')
  }
}

/** Parses JSON like `parseStrictJson`, but accepts a byte-order mark. */
export const parseJsonOrThrow = (text: string, toError: InvalidFileErrorFactory): unknown =>
  parseStrictJson(text.replace(/^\uFEFF/, ''), toError)

/** Describes an invalid field more plainly than valibot's `Invalid type: Expected string but received 7`. */
const describeInvalidField = (issue: v.BaseIssue<unknown>): string => {
  const { input, message, expected, received } = issue
  const path = v.getDotPath(issue) ?? 'the file'
  if (input === undefined) return `${path} is missing`
  if (!message.startsWith('Invalid ')) return `${path}: ${message}`
  if (expected === 'never') return `${path} is an unknown field`
  return `${path} is ${received}, ${expected === null ? 'which is not valid there' : `but should be ${expected}`}`
}

/** Validates parsed JSON by its schema. Throws the error from `toError`, with the first invalid field. */
export const validateStoredJson = <Shape extends v.GenericSchema>(
  schema: Shape,
  json: unknown,
  toError: InvalidFileErrorFactory,
): v.InferOutput<Shape> => {
  const parsed = v.safeParse(schema, json, { abortEarly: true })
  if (parsed.success) return parsed.output
  throw toError(describeInvalidField(parsed.issues[0]))
}

/** Parses JSON, and checks its schema and its field `checksum`. Throws the error from `toError`, with the reason. */
export const parseChecksummedJson = <Shape extends v.GenericSchema>(
  schema: Shape,
  text: string,
  toError: InvalidFileErrorFactory,
): v.InferOutput<Shape> => {
  const stored = splitChecksum(parseJsonOrThrow(text, toError))
  const value = validateStoredJson(schema, stored.content, toError)
  if (!matchesChecksum(stored)) throw toError(CHECKSUM_MISMATCH_TEXT, CHECKSUM_HINT)
  return value
}

// The schema of a time in the store's JSON files. It also checks that JavaScript can parse the time, which is not true
// of every ISO 8601 time, such as one with the zone `+01`.

const INVALID_TIME_MESSAGE = 'expected an RFC 3339 time'

export const rfc3339TimeSchema = v.pipe(
  v.string(INVALID_TIME_MESSAGE),
  v.isoTimestamp(INVALID_TIME_MESSAGE),
  v.check((text) => !Number.isNaN(parseInstant(text)), INVALID_TIME_MESSAGE),
)

// Limits that reject JSON text which would fill the memory: `[],` has 3 bytes but takes 40 after parsing.

const QUOTE = 0x22
const BACKSLASH = 0x5c
const OPEN_BRACKET = 0x5b
const OPEN_BRACE = 0x7b
const SPACE = 0x20

/** The longest string in V8. */
const MAX_STRING_BYTES = 512 * MIB - 24
/**
 * The size that kdr accepts for any manifest (an archive's table of contents), however well it is compressed. That is
 * enough for 500,000 empty partitions. A larger text that was compressed more than a hundredfold is rejected as an
 * attempt to fill the memory.
 */
const BASE_LIMIT_BYTES = 192 * MIB
export const MAX_COMPRESSION_RATIO = 100

/**
 * Returns the most bytes that kdr accepts for a manifest with `length` compressed bytes. kdr reads it piece by piece.
 */
export const computeMaxManifestBytes = (length: number): number => BASE_LIMIT_BYTES + length * MAX_COMPRESSION_RATIO

/**
 * Returns the most bytes that kdr accepts for other JSON with `length` compressed bytes. It is the limit for a
 * manifest, but at most the size of one string.
 */
export const computeMaxJsonBytes = (length: number): number =>
  Math.min(MAX_STRING_BYTES, computeMaxManifestBytes(length))

/**
 * kdr rejects JSON that has fewer bytes than this for each object or array. The files that kdr writes have at least 25.
 */
const MIN_BYTES_PER_BRACKET = 16
/** The number of brackets and blanks that any text may have, because so few need little memory. */
const FREE_ALLOWANCE_CHARS = 10_000

/** Returns whether the text has almost only blanks and brackets outside of its strings. */
const isJsonBomb = (content: Buffer): boolean => {
  const { length } = content
  let brackets = 0
  let blanks = 0
  for (let at = 0; at < length; at += 1) {
    const byte = content[at] as number
    if (byte === OPEN_BRACKET || byte === OPEN_BRACE) brackets += 1
    else if (byte <= SPACE) blanks += 1
    if (byte !== QUOTE) continue
    // Skip the string that begins here, with its escaped characters.
    for (at += 1; at < length && content[at] !== QUOTE; at += 1) if (content[at] === BACKSLASH) at += 1
  }

  return (
    brackets > FREE_ALLOWANCE_CHARS + length / MIN_BYTES_PER_BRACKET || blanks > FREE_ALLOWANCE_CHARS + (length * 7) / 8
  )
}

/** Decodes JSON bytes into a string. Throws ArchiveDamageError if parsing it would fill the memory. */
export const decodeJsonText = (content: Buffer): string => {
  if (isJsonBomb(content)) throw new ArchiveDamageError('its text has almost only blanks and brackets')
  return content.toString('utf8')
}

// Reads JSON with long lists piece by piece. The text of a manifest can have gigabytes, which is more than a string can
// hold. So kdr passes on the rows of its lists while it reads, and keeps only the rest.

const COMMA = 0x2c
const CLOSE_BRACKET = 0x5d
const CLOSE_BRACE = 0x7d

/** How much text of rows kdr parses at once. */
const PARSE_BATCH_BYTES = 64 * KIB
/** The longest text that is parsed without the check for blanks and brackets. It cannot fill the memory. */
const MAX_UNCHECKED_BYTES = MIB

/** The handler for the rows of each list, by the fields that lead to the list: `partitions`, `partitions.segments`. */
type JsonListHandlers = Readonly<Record<string, (rows: readonly unknown[]) => void>>

/** The state of a list that the parser is inside. The outermost one stands for the document itself. */
interface OpenJsonList {
  readonly name: string
  /**
   * Whether the list's rows contain other named lists. The rows of such an inner list reach their handler before the
   * outer row does, so the outer rows are passed on one by one, to keep them together.
   */
  readonly outer: boolean
  /** The nesting depth of the list's rows. */
  readonly depth: number
  /** The text of the rows that have not been passed to the handler yet. */
  text: Buffer[]
  bytes: number
  /** Whether some of its rows have been passed to the handler. */
  begun: boolean
}

export const notJsonError = (): ArchiveDamageError => new ArchiveDamageError('it is not JSON')

/**
 * Parses JSON that arrives in chunks. It scans only for strings, brackets and commas. The rows of the named lists go
 * through JSON.parse in batches, and on to their handlers. `end` returns the rest of the document.
 */
export class StreamingJsonParser {
  readonly #lists: JsonListHandlers
  readonly #open: OpenJsonList[] = []
  #current: OpenJsonList
  #depth = 0
  #inString = false
  #escaped = false
  /** The last string that was read in a row with inner lists. If a list follows, this is the name of its field. */
  #fieldName = ''
  /** Whether rows still go to their handlers. It is false after `skipRemainingRows`. */
  #passesRows = true

  constructor(lists: JsonListHandlers) {
    this.#lists = lists
    this.#current = this.#begin('')
  }

  skipRemainingRows(): void {
    this.#passesRows = false
  }

  /**
   * Parses the next bytes. The caller may reuse their memory afterwards. Throws ArchiveDamageError, and the errors of
   * the lists' handlers.
   */
  push(chunk: Buffer): void {
    const { length } = chunk
    // The bytes of the chunk before `from` have already been added to the text of a list.
    let from = 0
    for (let at = this.#inString ? this.#readString(chunk, 0) : 0; at < length; at += 1) {
      const byte = chunk[at] as number
      if (byte === QUOTE) {
        this.#fieldName = ''
        at = this.#readString(chunk, at + 1) - 1
      } else if (byte === COMMA) {
        if (
          this.#depth !== this.#current.depth ||
          (!this.#current.outer && this.#current.bytes + at - from < PARSE_BATCH_BYTES)
        )
          continue
        // This comma ends a row, and the rows so far are due for their handler.
        if (this.#passesRows) this.#keep(chunk.subarray(from, at))
        from = at + 1
        if (this.#passesRows) this.#pass()
      } else if (byte === OPEN_BRACE) this.#depth += 1
      else if (byte === OPEN_BRACKET) {
        const name = this.#namesFields() ? this.#listAt(this.#fieldName) : null
        this.#depth += 1
        if (name === null) continue
        // A list with a handler begins. Only its brackets stay in the text around it.
        this.#keep(chunk.subarray(from, at + 1))
        from = at + 1
        this.#current = this.#begin(name)
      } else if (byte === CLOSE_BRACKET || byte === CLOSE_BRACE) {
        if (this.#depth === this.#current.depth) {
          this.#keep(chunk.subarray(from, at))
          from = at
          this.#finish(byte)
        }
        this.#depth -= 1
      }
    }

    this.#keep(chunk.subarray(from))
  }

  /** Reads the rest of a string from `from` on, and returns the place after it. */
  #readString(chunk: Buffer, from: number): number {
    const { length } = chunk
    let escaped = this.#escaped
    let at = from
    for (; at < length; at += 1) {
      if (escaped) escaped = false
      else if (chunk[at] === QUOTE) break
      else escaped = chunk[at] === BACKSLASH
    }

    this.#escaped = escaped
    this.#inString = at === length
    if (this.#namesFields()) this.#fieldName += chunk.toString('latin1', from, at)
    return at + 1
  }

  /**
   * Ends the parsing, and returns the document. The lists that have a handler are empty in it. Throws
   * ArchiveDamageError.
   */
  end(): unknown {
    if (this.#open.length > 1 || this.#inString) throw notJsonError()
    return parseStrictJson(this.#takeText(), notJsonError)
  }

  /** Opens the list with this name. The name '' stands for the document itself. */
  #begin(name: string): OpenJsonList {
    const outer = Object.keys(this.#lists).some((list) => list.startsWith(name === '' ? '' : `${name}.`))
    const open = { name, outer, depth: this.#depth, text: [], bytes: 0, begun: false }
    this.#open.push(open)
    return open
  }

  /** Returns whether a string here may be the name of a field with a list. */
  #namesFields(): boolean {
    return this.#current.outer && this.#depth === this.#current.depth + 1
  }

  /** Returns the full name of the list in this field of the current row, or null if that list has no handler. */
  #listAt(field: string): string | null {
    const name = this.#current.name === '' ? field : `${this.#current.name}.${field}`
    return Object.hasOwn(this.#lists, name) ? name : null
  }

  /** Adds a copy of these bytes to the text of the current list. */
  #keep(text: Buffer): void {
    if (text.length === 0) return
    this.#current.text.push(Buffer.from(text))
    this.#current.bytes += text.length
  }

  #takeText(): string {
    const text = Buffer.concat(this.#current.text)
    this.#current.text = []
    this.#current.bytes = 0
    return text.length > MAX_UNCHECKED_BYTES ? decodeJsonText(text) : text.toString('utf8')
  }

  /** Parses the rows in `text`, and passes them to the handler of the current list. */
  #pass(text = this.#takeText()): void {
    const rows = parseStrictJson(`[${text}]`, notJsonError) as readonly unknown[]
    if (rows.length === 0 || this.#open.length === 1) throw notJsonError()
    this.#current.begun = true
    this.#lists[this.#current.name]?.(rows)
  }

  /** Passes on the last rows of the current list, and closes it. `byte` is the bracket that ends it. */
  #finish(byte: number): void {
    if (byte === CLOSE_BRACE || this.#open.length === 1) throw notJsonError()
    const text = this.#takeText()
    if (this.#passesRows && (this.#current.begun || text.trim() !== '')) this.#pass(text)
    this.#open.pop()
    this.#current = this.#open[this.#open.length - 1] as OpenJsonList
  }
}
