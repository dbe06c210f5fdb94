// The codec for targets in the journal: JSON with bigints, so that offsets and zxids survive a crash.
import { canonicalJson } from '../model/checksum.ts'

const MARK = '$bigint'
/** Offsets and zxids have 19 digits. A much longer value, or one that is no number, does not come from `encode` and stays as it is. */
const WHOLE = /^-?\d{1,100}$/

/** A plain copy of `value` that JSON can hold; functions and symbols are not allowed in targets. */
export const encode = (value: unknown): unknown =>
  JSON.parse(JSON.stringify(value, (_, item: unknown) => (typeof item === 'bigint' ? { [MARK]: item.toString() } : item)) ?? 'null')

export const decode = (value: unknown): unknown => {
  if (Array.isArray(value)) return value.map(decode)
  if (value === null || typeof value !== 'object') return value
  const entries = Object.entries(value)
  const [first] = entries
  if (entries.length === 1 && first?.[0] === MARK && typeof first[1] === 'string' && WHOLE.test(first[1])) return BigInt(first[1])
  return Object.fromEntries(entries.map(([key, item]) => [key, decode(item)]))
}

/** Whether two targets are equal, with keys in any order. */
export const sameTarget = (a: unknown, b: unknown): boolean => canonicalJson(encode(a)) === canonicalJson(encode(b))

/** Changes every string in a plain value, except in the fields of `except`. Redaction uses this to reach a whole entry. */
export const mapStrings = (value: unknown, change: (text: string) => string, except: ReadonlySet<string> = NOTHING): unknown => {
  if (typeof value === 'string') return change(value)
  if (Array.isArray(value)) return value.map((item) => mapStrings(item, change, except))
  if (value === null || typeof value !== 'object') return value
  return Object.fromEntries(Object.entries(value).map(([key, item]) => [key, except.has(key) ? item : mapStrings(item, change, except)]))
}

const NOTHING: ReadonlySet<string> = new Set()

const isPlain = (value: unknown): value is Readonly<Record<string, unknown>> => typeof value === 'object' && value !== null && !Array.isArray(value)

/** `journalled` with missing fields taken from `defaults`, at any depth: options that an older kdr did not have. */
export const filledWith = (journalled: unknown, defaults: unknown): unknown => {
  if (journalled === undefined) return defaults
  if (!isPlain(journalled) || !isPlain(defaults)) return journalled
  const lacking = Object.entries(defaults).map(([key, value]) => [key, filledWith(journalled[key], value)])
  return { ...journalled, ...Object.fromEntries(lacking) }
}
