// Reads the times that the operator types, such as that of --to-time, and says which moment kdr has understood.
//
// A time needs a zone, except in two spellings that scripts rely on: `2026-11-23T03:15:00` is local time, and a date
// alone is midnight in UTC. Kafka's logs and kdr's tables write `2026-11-23 03:15:00` in different zones, so kdr
// refuses that spelling and prints its readings.
import { InvalidArgumentError } from 'commander'
import { unique } from '../collections.ts'
import { days, formatExactUtcTime, formatInstant, type Instant, type Millis, minutes, parseInstant } from '../units.ts'

/** Intl has no name for a zone that TZ gives as a rule. */
const getZoneName = (): string => Intl.DateTimeFormat().resolvedOptions().timeZone ?? 'the zone in TZ'

/** Returns how far this machine's clock is ahead of UTC at that moment. */
const getZoneOffset = (at: Instant): Millis => -minutes(new Date(at).getTimezoneOffset())

interface TypedTime {
  readonly at: Instant
  /** Says which zone kdr has taken. Null if the time has its own. */
  readonly assumption: string | null
}

const DATE = String.raw`\d{4}-\d{2}-\d{2}`
const CLOCK = String.raw`\d{2}:\d{2}(?::\d{2}(?:[.,]\d+)?)?`
const ZONE = String.raw`Z|UTC|GMT|(?:UTC|GMT)?[+-]\d{2}(?::?\d{2})?`
const TIME_PATTERN = new RegExp(String.raw`^\[?(${DATE})(?:[T ](${CLOCK})(?: ?(${ZONE}))?)?\]?$`, 'i')
const LOCAL_TIME_PATTERN = new RegExp(`^${DATE}T[\\d:.]+$`)
const DATE_PATTERN = new RegExp(`^${DATE}$`)
/** A date with a word that has a clock time, and perhaps one more with a zone. No topic has a colon in its name. */
const SPLIT_TIME_PATTERN = new RegExp(String.raw`^\[?${DATE} \d+:\S+(?: (?:${ZONE}))?$`)
/** The spelling that every release reads as the same moment on every machine. */
const PORTABLE_PATTERN = new RegExp(`^${DATE}T[\\d:.]+(?:Z|[+-]\\d{2}:?\\d{2})$`)

const SPELLINGS = 'Write a time as 2026-11-23T03:15:00Z, as 2026-11-23 04:15:00+01:00, or in epoch milliseconds.'

export const TIME_HELP = `
Write a moment as 2026-11-23T03:15:00Z, 2026-11-23 03:15:00 UTC,
2026-11-23 04:15:00+01:00, or in epoch milliseconds. Without a zone,
2026-11-23T03:15:00 is this machine's local time, and 2026-11-23 is 00:00 UTC.`

/** Formats a moment as it can be typed. */
const formatAsArgument = (at: Instant): string => formatInstant(at).replace('.000', '')

const formatUtcOffset = (offset: Millis): string =>
  `${offset < 0 ? '-' : '+'}${formatInstant(Math.abs(offset)).slice(11, 16)}`

/** Writes the reading of a clock with an offset. Such a reading, `wall`, is stored as if it were in UTC. */
const formatWithOffset = (wall: Instant, offset: Millis): string =>
  formatAsArgument(wall).replace('Z', formatUtcOffset(offset))

/**
 * Returns the offsets that this machine's zone has around that day, and those at which its clocks have really shown
 * `wall`, the earlier moment first. At a change of daylight saving time, they skip an hour or show it twice.
 */
const findOffsets = (wall: Instant) => {
  const nearby = unique([wall - days(1), wall + days(1)].map(getZoneOffset))
  return { nearby, valid: nearby.filter((offset) => getZoneOffset(wall - offset) === offset) }
}

const readLocalTime = (wall: Instant): TypedTime => {
  const { nearby, valid } = findOffsets(wall)
  const [offset, second] = valid
  if (offset === undefined)
    throw new InvalidArgumentError(
      `That time does not exist in ${getZoneName()}, where the clocks skip it. If it is UTC, write ` +
        `${formatAsArgument(wall)}. Otherwise add its offset: ${nearby.map(formatUtcOffset).join(' or ')}.`,
    )
  const local = `You gave no zone, so kdr took this machine's: ${getZoneName()}`
  if (offset === 0 && second === undefined) return { at: wall, assumption: `${local}.` }
  const twice =
    second === undefined
      ? ''
      : ` Its clocks show that time twice, and kdr took the first. For the second, add ${formatUtcOffset(second)}.`
  const forUtc = offset === 0 ? '' : ' For UTC, add Z.'
  return { at: wall - offset, assumption: `${local} (UTC${formatUtcOffset(offset)}).${twice}${forUtc}` }
}

const describeReadings = (wall: Instant): string => {
  const local = findOffsets(wall)
    .valid.filter((offset) => offset !== 0)
    .map((offset) => `${formatWithOffset(wall, offset)} (${formatExactUtcTime(wall - offset)})`)
  const otherwise =
    local.length === 0
      ? `Otherwise add its offset, as in ${formatWithOffset(wall, minutes(60))}.`
      : `If it is local time in ${getZoneName()}, write ${local.join(' or ')}.`
  return (
    "It has no zone: kdr prints UTC, but Kafka logs in the zone of the broker's machine. " +
    `If it is UTC, write ${formatAsArgument(wall)}. ${otherwise}`
  )
}

/** Converts a typed zone, such as `UTC` or `+01`, to its form in RFC 3339. */
const toRfcZone = (typed: string): string => {
  const [, hour, minute = '00'] = /([+-]\d{2}):?(\d{2})?/.exec(typed) ?? []
  return hour === undefined ? 'Z' : `${hour}:${minute}`
}

/** Throws an `InvalidArgumentError` that says how to write the time. */
export const readTypedTime = (text: string): TypedTime => {
  if (/^\d{13}$/.test(text)) return { at: Number(text), assumption: null }
  if (/^\d{10}$/.test(text)) throw new InvalidArgumentError(`If these are epoch seconds, write ${text}000.`)
  const [, date, clock, typedZone] = TIME_PATTERN.exec(text) ?? []
  if (date === undefined) throw new InvalidArgumentError(SPELLINGS)

  // JavaScript takes 30 February for a day in March.
  const midnight = parseInstant(`${date}T00:00Z`)
  if (Number.isNaN(midnight) || !formatInstant(midnight).startsWith(date))
    throw new InvalidArgumentError(`The date ${date} does not exist. The order is year, month, day.`)
  if (DATE_PATTERN.test(text)) return { at: midnight, assumption: 'You gave only a date, so kdr took midnight in UTC.' }
  if (clock === undefined) throw new InvalidArgumentError(SPELLINGS)

  const at = parseInstant(`${date}T${clock.replace(',', '.')}${toRfcZone(typedZone ?? 'Z')}`)
  if (Number.isNaN(at)) throw new InvalidArgumentError(`The time ${clock}${typedZone ?? ''} does not exist.`)
  if (typedZone !== undefined) return { at, assumption: null }
  if (LOCAL_TIME_PATTERN.test(text)) return readLocalTime(at)
  throw new InvalidArgumentError(describeReadings(at))
}

export const parseTimeFlag = (value: string): Instant => readTypedTime(value).at

/** Every flag that `parseTimeFlag` reads, by the name of its option. */
export const TIME_FLAGS = { toTime: '--to-time', storeAsOf: '--store-as-of', detected: '--detected' } as const

const TIME_FLAG_NAMES: readonly string[] = Object.values(TIME_FLAGS)

/** Finds the words that have the value of a time flag. `prefix` is the flag, if it is part of the same word. */
const findTimeValue = (words: readonly string[], index: number) => {
  const [word = '', before = ''] = [words[index], words[index - 1]]
  if (TIME_FLAG_NAMES.includes(before)) return { flag: before, prefix: '', text: word }
  const flag = TIME_FLAG_NAMES.find((name) => word.startsWith(`${name}=`))
  return flag === undefined ? null : { flag, prefix: `${flag}=`, text: word.slice(flag.length + 1) }
}

/**
 * Joins a time that was pasted without quotes, such as `2026-11-23 03:15:00 UTC`, into one word. Otherwise the flag
 * would get only the date, and the rest would pass for names of topics.
 */
export const joinTimeWords = (typed: readonly string[]): readonly string[] => {
  const words: string[] = []
  for (const word of typed) {
    const value = findTimeValue(words, words.length - 1)
    if (value !== null && SPLIT_TIME_PATTERN.test(`${value.text} ${word}`)) words.push(`${words.pop()} ${word}`)
    else words.push(word)
  }
  return words
}

/** Says which moment a flag stands for. */
export const describeTimeFlag = (flag: string, at: Instant, assumption: string | null = null): string =>
  `${flag} is ${formatExactUtcTime(at)}.${assumption === null ? '' : ` ${assumption}`}`

/**
 * Reads the time flags of a command that was parsed into `options`. `notes` says what kdr has understood, by flag.
 * `words` is the command with its times in UTC, so that it means the same when kdr suggests it or writes it to a
 * journal, and someone in another zone repeats it.
 */
export const resolveTimeFlags = (typed: readonly string[], options: object) => {
  const given = Object.entries(TIME_FLAGS).flatMap(([option, flag]): string[] => (option in options ? [flag] : []))
  const notes = new Map<string, string>()
  let isTypedInUtc = true
  const words = typed.map((word, index) => {
    const value = findTimeValue(typed, index)
    if (value === null || !given.includes(value.flag)) return word
    const { at, assumption } = readTypedTime(value.text)
    notes.set(value.flag, describeTimeFlag(value.flag, at, assumption))
    isTypedInUtc &&= /(?:Z|UTC)$/.test(value.text)
    return PORTABLE_PATTERN.test(value.text) ? word : `${value.prefix}${formatAsArgument(at)}`
  })
  return { words, notes, isTypedInUtc }
}
