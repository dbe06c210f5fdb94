// Values that an earlier process journalled, and that newer steps read. A missing field must not count as `undefined`, because most
// conditions read that as "no": reading it throws instead.

/** The current steps read a field that the journalled value lacks; `key` is the step that wrote it. */
export class Unreadable extends Error {
  readonly key: string

  constructor(key: string, field: string) {
    super(`the journalled value of ${key} has no field ${field}`)
    this.key = key
  }
}

/** Names of fields match this. Keys of dictionaries (partitions, settings, nodes) have digits, dots or dashes. */
const FIELD = /^[a-z][A-Za-z]*$/
/** `await` and `JSON.stringify` look for these fields in every value. */
const LOOKED_FOR: ReadonlySet<string> = new Set(['then', 'toJSON'])

/** The same value, which calls `onRead` before any of its fields is read, at any depth. */
const listenedTo = (value: unknown, onRead: (of: object, field: string) => void): unknown => {
  // One proxy for each object, because `includes` and `indexOf` compare identities.
  const views = new WeakMap<object, object>()
  const view = (item: unknown): unknown => {
    if (item === null || typeof item !== 'object') return item
    const known = views.get(item)
    if (known !== undefined) return known
    const made = new Proxy(item, {
      get: (of, name) => {
        if (typeof name === 'string' && FIELD.test(name) && !LOOKED_FOR.has(name)) onRead(of, name)
        return view(Reflect.get(of, name))
      },
    })
    views.set(item, made)
    return made
  }
  return view(value)
}

/** The value journalled for `key`. Reading a field that it lacks throws `Unreadable`. */
export const asWritten = (value: unknown, key: string): unknown =>
  listenedTo(value, (of, field) => {
    if (!(field in of)) throw new Unreadable(key, field)
  })

/** The value, which calls `onRead` whenever a part of it is read. */
export const noticed = (value: unknown, onRead: () => void): unknown => listenedTo(value, onRead)

/** For a type with optional fields, `Whole<T>` demands a field that no value has: journalled values must have `null`, otherwise a missing field could not be recognised. */
export type Whole<T> = true extends HasOptional<T> ? { readonly 'a target has no optional fields, use null': never } : unknown

type HasOptional<T> = T extends string
  ? never
  : T extends readonly (infer Item)[]
    ? HasOptional<Item>
    : T extends object
      ? string extends keyof T
        ? HasOptional<T[keyof T]>
        : { [Key in keyof T]-?: Record<never, never> extends Pick<T, Key> ? true : HasOptional<T[Key]> }[keyof T]
      : never
