// Reads the times that the operator types, such as that of --to-time, and says which moment kdr has understood.
//
// A time needs a zone, because a wrong guess can remove good records. Only a machine in UTC takes a time or a date
// without one, since both readings are the same there. The spelling of Kafka's logs, `2026-11-23 03:15:00`, is in the
// zone of the broker's machine, so kdr refuses it everywhere.
import { InvalidArgumentError } from 'commander'
import { unique } from '../collections.ts'
import { days, formatExactUtcTime, formatInstant, type Instant, type Millis, minutes, parseInstant } from '../units.ts'

/** Intl has no name for a zone that TZ gives as a rule. */
const getZoneName = (): string => Intl.DateTimeFormat().resolvedOptions().timeZone ?? 'the zone in TZ'

/** Returns how far this machine's clock is ahead of UTC at that moment. */
const getZoneOffset = (at: Instant): Millis => -minutes(new Date(at).getTimezoneOffset())

const DATE = String.raw`\d{4}-\d{2}-\d{2}`
const CLOCK = String.raw`\d{2}:\d{2}(?::\d{2}(?:[.,]\d+)?)?`
const ZONE = String.raw`Z|UTC|GMT|(?:UTC|GMT)?[+-]\d{2}(?::?\d{2})?`
const TIME_PATTERN = new RegExp(String.raw`^\[?(${DATE})(?:[T ](${CLOCK})(?: ?(${ZONE}))?)?\]?$`, 'i')
/** A date, or a time in the spelling of ISO 8601, without a zone. */
const ISO_PATTERN = new RegExp(`^${DATE}(?:T[\\d:.]+)?$`)
/** A date with a word that has a clock time, and perhaps one more with a zone. No topic has a colon in its name. */
const SPLIT_TIME_PATTERN = new RegExp(String.raw`^\[?${DATE} \d+:\S+(?: (?:${ZONE}))?$`)
/** The spelling that every release reads as the same moment on every machine. */
const PORTABLE_PATTERN = new RegExp(`^${DATE}T[\\d:.]+(?:Z|[+-]\\d{2}:?\\d{2})$`)

const SPELLINGS = 'Write a time as 2026-11-23T03:15:00Z, as 2026-11-23 04:15:00+01:00, or in epoch milliseconds.'

export const TIME_HELP = `
Write a moment as 2026-11-23T03:15:00Z, 2026-11-23 03:15:00 UTC,
2026-11-23 04:15:00+01:00, or in epoch milliseconds. Only a machine in UTC
also takes 2026-11-23T03:15:00 and 2026-11-23, without a zone.`

/** Formats a moment as it can be typed. */
const formatAsArgument = (at: Instant): string => formatInstant(at).replace('.000', '')

const formatUtcOffset = (offset: Millis): string =>
  `${offset < 0 ? '-' : '+'}${formatInstant(Math.abs(offset)).slice(11, 16)}`

/** Writes the reading of a clock with an offset. Such a reading, `wall`, is stored as if it were in UTC. */
const formatWithOffset = (wall: Instant, offset: Millis): string =>
  formatAsArgument(wall).replace('Z', formatUtcOffset(offset))

/**
 * Returns the offsets at which this machine's clocks have shown `wall`, the earlier moment first. At a change of
 * daylight saving time, they skip an hour or show it twice.
 */
const findOffsets = (wall: Instant): readonly Millis[] =>
  unique([wall - days(1), wall + days(1)].map(getZoneOffset)).filter(
    (offset) => getZoneOffset(wall - offset) === offset,
  )

/** Whether this machine's clocks show UTC in both halves of that year. Those in London do so only in winter. */
const isMachineInUtc = (at: Instant): boolean => [at, at + days(182)].every((moment) => getZoneOffset(moment) === 0)

const describeReadings = (wall: Instant): string => {
  const local = findOffsets(wall)
    .filter((offset) => offset !== 0)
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

/** Returns whether the value of a flag that also takes names is meant as a time. */
export const isTypedTime = (text: string): boolean => TIME_PATTERN.test(text) || /^\d{13}$/.test(text)

/** Throws an `InvalidArgumentError` that says how to write the time. */
export const parseTimeFlag = (text: string): Instant => {
  if (/^\d{13}$/.test(text)) return Number(text)
  if (/^\d{10}$/.test(text)) throw new InvalidArgumentError(`If these are epoch seconds, write ${text}000.`)
  const [, date, clock = '00:00', typedZone] = TIME_PATTERN.exec(text) ?? []
  if (date === undefined) throw new InvalidArgumentError(SPELLINGS)

  // JavaScript takes 30 February for a day in March.
  const midnight = parseInstant(`${date}T00:00Z`)
  if (Number.isNaN(midnight) || !formatInstant(midnight).startsWith(date))
    throw new InvalidArgumentError(`The date ${date} does not exist. The order is year, month, day.`)

  const at = parseInstant(`${date}T${clock.replace(',', '.')}${toRfcZone(typedZone ?? 'Z')}`)
  if (Number.isNaN(at)) throw new InvalidArgumentError(`The time ${clock}${typedZone ?? ''} does not exist.`)
  if (typedZone !== undefined || (ISO_PATTERN.test(text) && isMachineInUtc(at))) return at
  throw new InvalidArgumentError(describeReadings(at))
}

/** Every flag that `parseTimeFlag` reads, by the name of its option. */
export const TIME_FLAGS = {
  fromTime: '--from-time',
  toTime: '--to-time',
  deletedSince: '--deleted-since',
  storeAsOf: '--store-as-of',
  detected: '--detected',
} as const

/** `--against` takes a time or a name. */
const TIME_FLAG_NAMES: readonly string[] = [...Object.values(TIME_FLAGS), '--against']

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
export const describeTimeFlag = (flag: string, at: Instant): string => `${flag} is ${formatExactUtcTime(at)}.`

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
    const at = parseTimeFlag(value.text)
    notes.set(value.flag, describeTimeFlag(value.flag, at))
    isTypedInUtc &&= /(?:Z|UTC)$/.test(value.text)
    return PORTABLE_PATTERN.test(value.text) ? word : `${value.prefix}${formatAsArgument(at)}`
  })
  return { words, notes, isTypedInUtc }
}
