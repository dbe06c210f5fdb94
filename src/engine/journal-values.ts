// Converts the targets of tasks and the options of a run to JSON for the journal, and back. Bigints are encoded, so
// that offsets and zxids survive a crash. For a resume, this file also detects fields that a journalled value lacks,
// and restores redacted options.
import { isPlainObject } from '../collections.ts'
import { isAdvice, type Message, spellCommands } from '../model/advice.ts'
import { toCanonicalJson } from '../model/formats/checksum.ts'
import type { CommandSelection } from '../model/kdr-command.ts'
import { REDACTED } from './redact.ts'

const BIGINT_KEY = '$bigint'
/**
 * Offsets and zxids have 19 digits. A much longer value, or one that is no number, does not come from
 * `encodeJournalValue` and stays as it is.
 */
const BIGINT_PATTERN = /^-?\d{1,100}$/

/**
 * Returns a copy of `value` that JSON can hold. Advice becomes text, with the flags of `selection` in its commands. The
 * value must not contain functions or symbols.
 */
export const encodeJournalValue = (value: unknown, selection?: CommandSelection): unknown =>
  JSON.parse(
    JSON.stringify(selection === undefined ? value : spellCommands(value, selection), (_, item: unknown) =>
      typeof item === 'bigint' ? { [BIGINT_KEY]: item.toString() } : item,
    ) ?? 'null',
  )

/** Reverses `encodeJournalValue` by restoring the bigints. */
export const decodeJournalValue = (value: unknown): unknown => {
  if (Array.isArray(value)) return value.map(decodeJournalValue)
  if (value === null || typeof value !== 'object') return value
  const entries = Object.entries(value)
  const [first] = entries
  if (
    entries.length === 1 &&
    first?.[0] === BIGINT_KEY &&
    typeof first[1] === 'string' &&
    BIGINT_PATTERN.test(first[1])
  )
    return BigInt(first[1])
  return Object.fromEntries(entries.map(([key, item]) => [key, decodeJournalValue(item)]))
}

/** Whether two targets are equal, with keys in any order. */
export const isSameTarget = (a: unknown, b: unknown): boolean =>
  toCanonicalJson(encodeJournalValue(a)) === toCanonicalJson(encodeJournalValue(b))

/**
 * Returns a copy of a plain value in which `change` was applied to every text, except in the fields named in `except`.
 * Redaction uses this to reach every part of a journal entry.
 */
export const mapStrings = (
  value: unknown,
  change: (text: Message) => string,
  except: ReadonlySet<string> = NO_FIELDS,
): unknown => {
  if (typeof value === 'string' || isAdvice(value)) return change(value)
  if (Array.isArray(value)) return value.map((item) => mapStrings(item, change, except))
  if (value === null || typeof value !== 'object') return value
  return Object.fromEntries(
    Object.entries(value).map(([key, item]) => [key, except.has(key) ? item : mapStrings(item, change, except)]),
  )
}

const NO_FIELDS: ReadonlySet<string> = new Set()

/** Adds the options that an older kdr did not have to the `journalled` ones, from `defaults` and at any depth. */
export const fillMissingOptions = (journalled: unknown, defaults: unknown): unknown => {
  if (journalled === undefined) return defaults
  if (!isPlainObject(journalled) || !isPlainObject(defaults)) return journalled
  const filled = Object.entries(defaults).map(([key, value]) => [key, fillMissingOptions(journalled[key], value)])
  return { ...journalled, ...Object.fromEntries(filled) }
}

// The following functions protect a resume from values that an older kdr journalled. Such a value may lack a field that
// today's tasks read. Most conditions would take `undefined` as "no", so reading a missing field throws instead.

/** Thrown when a task reads a field that a journalled value lacks. `key` is the task that wrote the value. */
export class MissingFieldError extends Error {
  readonly key: string

  constructor(key: string, field: string) {
    super(`the journalled value of ${key} has no field ${field}`)
    this.key = key
  }
}

/**
 * Matches the name of a field, but not the key of a dictionary of partitions, settings or nodes. Such keys have digits,
 * dots or dashes.
 */
const FIELD_NAME_PATTERN = /^[a-z][A-Za-z]*$/
/** `await` and `JSON.stringify` look for these fields in every value. */
const IMPLICITLY_READ_FIELDS: ReadonlySet<string> = new Set(['then', 'toJSON'])

/** Wraps a value in a proxy that calls `onRead` before any of its fields is read, at any depth. */
const createReadProxy = (value: unknown, onRead: (object: object, field: string) => void): unknown => {
  // One proxy for each object, because `includes` and `indexOf` compare identities.
  const views = new WeakMap<object, object>()
  const view = (item: unknown): unknown => {
    if (item === null || typeof item !== 'object') return item
    const existing = views.get(item)
    if (existing !== undefined) return existing
    const proxy = new Proxy(item, {
      get: (object, name) => {
        if (typeof name === 'string' && FIELD_NAME_PATTERN.test(name) && !IMPLICITLY_READ_FIELDS.has(name))
          onRead(object, name)
        return view(Reflect.get(object, name))
      },
    })
    views.set(item, proxy)
    return proxy
  }
  return view(value)
}

/** Wraps the value that the task `key` journalled, so that reading a missing field throws `MissingFieldError`. */
export const throwOnMissingField = (value: unknown, key: string): unknown =>
  createReadProxy(value, (object, field) => {
    if (!(field in object)) throw new MissingFieldError(key, field)
  })

/** Wraps a value so that `onRead` is called whenever a part of it is read. */
export const trackReads = (value: unknown, onRead: () => void): unknown => createReadProxy(value, onRead)

/**
 * Causes a compile error if `T` has optional fields. Journalled values must use `null` instead, because a field that an
 * older kdr did not write could otherwise not be recognised.
 */
export type NoOptionalFields<T> =
  true extends HasOptional<T> ? { readonly 'a target has no optional fields, use null': never } : unknown

type HasOptional<T> = T extends Message
  ? never
  : T extends readonly (infer Item)[]
    ? HasOptional<Item>
    : T extends object
      ? string extends keyof T
        ? HasOptional<T[keyof T]>
        : { [Key in keyof T]-?: Record<never, never> extends Pick<T, Key> ? true : HasOptional<T[Key]> }[keyof T]
      : never

// Secrets in a run's options are redacted in the journal, but a resume needs them. The following functions take each
// redacted option from the options of the current command instead.

const isRedacted = (value: unknown): value is string => typeof value === 'string' && value.includes(REDACTED)

const getField = (value: unknown, key: string): unknown =>
  typeof value === 'object' && value !== null ? Reflect.get(value, key) : undefined

/** Finds the counterpart of `item` in the list `current`: by name, or by position if it has no name. */
const findMatchingItem = (item: unknown, index: number, current: unknown): unknown => {
  if (!Array.isArray(current)) return undefined
  const name = getField(item, 'name')
  return name === undefined ? current[index] : current.find((each) => getField(each, 'name') === name)
}

/** Replaces every redacted text in `journalled` with the one in `current`. Without one, the text stays redacted. */
export const restoreRedactedOptions = (journalled: unknown, current: unknown): unknown => {
  if (isRedacted(journalled)) return typeof current === 'string' ? current : journalled
  if (Array.isArray(journalled)) {
    // Plain texts have no names, so a list with a redacted one is replaced as a whole.
    if (journalled.some(isRedacted) && Array.isArray(current) && current.length > 0) return current
    return journalled.map((item, index) => restoreRedactedOptions(item, findMatchingItem(item, index, current)))
  }
  if (typeof journalled !== 'object' || journalled === null) return journalled
  return Object.fromEntries(
    Object.entries(journalled).map(([key, item]) => [key, restoreRedactedOptions(item, getField(current, key))]),
  )
}

/** Returns the first text that is still redacted, or null if there is none. */
export const findRedactedText = (value: unknown): string | null => {
  if (isRedacted(value)) return value
  if (typeof value !== 'object' || value === null) return null
  for (const item of Object.values(value)) {
    const redacted = findRedactedText(item)
    if (redacted !== null) return redacted
  }
  return null
}
