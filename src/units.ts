// Time and size as plain numbers with one meaning each, and how they are parsed and formatted.

/** A time in milliseconds since the epoch. The current time comes from the interface `Clock`, never from `Date`. */
export type Instant = number
/** A length of time in milliseconds. */
export type Millis = number

export const seconds = (count: number): Millis => count * 1000
export const minutes = (count: number): Millis => count * 60_000
export const hours = (count: number): Millis => count * 3_600_000
export const days = (count: number): Millis => count * 86_400_000

/** The units of a duration, largest first, each with its spellings. */
const DURATION_UNITS = [
  ['d|days?', days(1)],
  ['h|hrs?|hours?', hours(1)],
  ['m|mins?|minutes?', minutes(1)],
  ['s|secs?|seconds?', seconds(1)],
  ['ms|milliseconds?', 1],
] as const
const DURATION_PATTERN = new RegExp(
  `^(?=.)${DURATION_UNITS.map(([names]) => String.raw`(?:(\d+(?:\.\d+)?)(?:${names}))?`).join('')}$`,
  'i',
)

/** Parses a duration such as `90s`, `10 minutes`, `1h30m` or `2 h 30 min`. Returns undefined for any other text. */
export const parseDuration = (text: string): Millis | undefined => {
  const counts = DURATION_PATTERN.exec(text.replaceAll(/\s/g, ''))?.slice(1)
  return counts && Math.round(DURATION_UNITS.reduce((sum, [, length], at) => sum + Number(counts[at] ?? 0) * length, 0))
}

/** Formats a number with one decimal, and drops that decimal if it is zero: `12.3`, but `15`. */
const formatTenths = (value: number): string => value.toFixed(1).replace(/\.0$/, '')

/** Formats a duration briefly, such as `12.3 s`, `10 min`, `2 min 5 s` or `1 h 3 min`. */
export const formatDuration = (length: Millis): string => {
  if (length < 1000) return `${Math.max(0, Math.round(length))} ms`
  // From 59.95 s on, one decimal would round to `60 s`, which should be `1 min`.
  if (length < 59_950) return `${formatTenths(length / 1000)} s`

  const wholeSeconds = Math.round(length / 1000)
  const wholeMinutes = Math.floor(wholeSeconds / 60)
  const [large, small] =
    wholeSeconds < 3600
      ? [`${wholeMinutes} min`, `${wholeSeconds % 60} s`]
      : [`${Math.floor(wholeSeconds / 3600)} h`, `${wholeMinutes % 60} min`]
  return small.startsWith('0 ') ? large : `${large} ${small}`
}

const BYTE_UNITS = ['B', 'KiB', 'MiB', 'GiB', 'TiB']

export const formatBytes = (bytes: number): string => {
  let value = bytes
  let unit = 0
  while (value >= 1024 && unit < BYTE_UNITS.length - 1) {
    value /= 1024
    unit += 1
  }
  return `${unit === 0 ? Math.round(value) : formatTenths(value)} ${BYTE_UNITS[unit]}`
}

/** Whether the value is a number that a `Date` can hold. */
export const isInstant = (value: unknown): value is Instant =>
  typeof value === 'number' && !Number.isNaN(new Date(value).getTime())

/**
 * The latest time that a `Date` can hold. Other systems may store later ones, such as nanoseconds taken for
 * milliseconds.
 */
export const MAX_INSTANT: Instant = 8_640_000_000_000_000

/** RFC 3339 in UTC. Times outside the range of `Date` are clamped. */
export const formatInstant = (at: Instant): string =>
  new Date(Math.max(-MAX_INSTANT, Math.min(MAX_INSTANT, at))).toISOString()

/** Formats an instant, or its RFC 3339 text, as `2026-11-23 03:15:00 UTC`. */
export const formatUtcTime = (at: Instant | string): string =>
  (typeof at === 'string' ? at : formatInstant(at)).replace('T', ' ').replace(/(?:\.\d+)?Z$/, ' UTC')

/** Like `formatUtcTime`, but keeps the milliseconds if there are any, as a limit for records needs them. */
export const formatExactUtcTime = (at: Instant): string =>
  formatInstant(at)
    .replace('T', ' ')
    .replace(/(?:\.000)?Z$/, ' UTC')

/** The instant of an RFC 3339 text; NaN when it is not one. */
export const parseInstant = (text: string): Instant => Date.parse(text)

/** Converts a time that another system reports. Returns null if it is missing or invalid. */
export const toInstantOrNull = (time: Date | string | null | undefined): Instant | null => {
  const at = time === null || time === undefined ? Number.NaN : new Date(time).getTime()
  return Number.isNaN(at) ? null : at
}

/** Formats a count with its noun, such as `1 topic` or `3 topics`. */
export const plural = (count: number | bigint, one: string, many = `${one}s`): string =>
  `${count} ${Number(count) === 1 ? one : many}`

export const KIB = 1024
export const MIB = 1024 * KIB
export const GIB = 1024 * MIB

export const TAR_BLOCK_BYTES = 512
