// Small functions on lists and objects that JavaScript lacks.

/**
 * Parses JSON. Returns null if `bytes` is null, or if the value is neither an object nor an array. Throws SyntaxError.
 */
export const parseJsonObject = (bytes: Buffer | null): Readonly<Record<string, unknown>> | null => {
  const value: unknown = bytes === null ? null : JSON.parse(bytes.toString('utf8'))
  return typeof value === 'object' ? (value as Record<string, unknown> | null) : null
}

/** Drops `undefined`, `null` and `false`, and keeps `''` and 0: `compact([title, failed && reason])`. */
export const compact = <T>(items: readonly (T | undefined | null | false)[]): T[] =>
  items.filter((item): item is T => item !== undefined && item !== null && item !== false)

/** Each item once, in the order of their first appearance. */
export const unique = <T>(items: Iterable<T>): T[] => [...new Set(items)]

const toSortKey = (name: string): string => name.toLowerCase().replace(/\d+/g, (digits) => digits.padStart(20, '0'))

/**
 * Orders names as people do: `kafka-2` comes before `kafka-10`. `localeCompare` would first load Unicode's tables,
 * which a short command notices.
 */
export const compareNames = (a: string, b: string): number => {
  const [keyA, keyB] = [toSortKey(a), toSortKey(b)]
  return Number(keyA > keyB) - Number(keyA < keyB)
}

export const isPlainObject = (value: unknown): value is Readonly<Record<string, unknown>> =>
  typeof value === 'object' && value !== null && !Array.isArray(value)

type WithoutUndefined<T> = { [Key in keyof T as undefined extends T[Key] ? never : Key]: T[Key] } & {
  [Key in keyof T as undefined extends T[Key] ? Key : never]?: Exclude<T[Key], undefined>
}

/** The object without its fields that are `undefined`, for types whose optional fields must be absent. */
export const omitUndefined = <const T extends object>(fields: T): WithoutUndefined<T> =>
  Object.fromEntries(Object.entries(fields).filter(([, value]) => value !== undefined)) as WithoutUndefined<T>

/** A new object with only these fields. It leaves out those that are `undefined`. Methods are not bound. */
export const pick = <T extends object, Key extends keyof T>(source: T, keys: readonly Key[]): Pick<T, Key> =>
  Object.fromEntries(keys.flatMap((key) => (source[key] === undefined ? [] : [[key, source[key]]]))) as Pick<T, Key>

export const pushToGroup = <T, Key>(groups: Map<Key, T[]>, key: Key, item: T): void =>
  void groups.getOrInsertComputed(key, () => []).push(item)

/** Merges lists: the first item of each, then the second of each, and so on. */
export const takeTurns = <T>(lists: readonly (readonly T[])[]): T[] =>
  lists
    .flatMap((list) => list.map((item, turn) => ({ item, turn })))
    .sort((a, b) => a.turn - b.turn)
    .map(({ item }) => item)

export const sumBy = <T>(items: Iterable<T>, getNumber: (item: T) => number): number => {
  let sum = 0
  for (const item of items) sum += getNumber(item)
  return sum
}

/** The items in lists whose sizes add up to at most `maxSize`. A larger item gets a list of its own. */
export function* inChunksBySize<T>(
  items: Iterable<T>,
  getSize: (item: T) => number,
  maxSize: number,
  maxItems = Number.POSITIVE_INFINITY,
): Generator<T[]> {
  let chunk: T[] = []
  let size = 0
  for (const item of items) {
    if (chunk.length > 0 && (chunk.length >= maxItems || size + getSize(item) > maxSize)) {
      yield chunk
      chunk = []
      size = 0
    }
    chunk.push(item)
    size += getSize(item)
  }
  if (chunk.length > 0) yield chunk
}

/** The items in lists of `size`; the last one may be shorter. Reads only as many items as the next list needs. */
export function* inChunks<T>(items: Iterable<T>, size: number): Generator<T[]> {
  let chunk: T[] = []
  for (const item of items) {
    if (chunk.push(item) < size) continue
    yield chunk
    chunk = []
  }
  if (chunk.length > 0) yield chunk
}

/** Joins the first `limit` names, as in `a, b and 3 more`, so that a message never lists thousands of them. */
export const joinTruncated = (names: readonly (string | number)[], limit = 5): string =>
  joinTruncatedBy(names, String, limit)

/** Works like `joinTruncated`, but gets the names from `getName`, and calls that only for the items that it shows. */
export const joinTruncatedBy = <T>(items: readonly T[], getName: (item: T) => string, limit = 5): string => {
  const names = items.slice(0, limit).map(getName).join(', ')
  return items.length <= limit ? names : `${names} and ${items.length - limit} more`
}

export const countBytes = (pieces: readonly Uint8Array[]): number => sumBy(pieces, ({ length }) => length)

/** Splits a list at its commas, and drops blanks and empty items. */
export const splitList = (text = ''): readonly string[] => text.split(',').flatMap((item) => item.trim() || [])

export const isNumeric = (value: unknown): boolean => typeof value === 'number' || typeof value === 'bigint'

export const sumBytes = (items: readonly { readonly bytes: number }[]): number => sumBy(items, ({ bytes }) => bytes)
