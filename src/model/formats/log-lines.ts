// Turns log entries in JSON into the lines of Kafka's default layout, so that every parser reads one format. It knows
// the templates of Log4j 2 (ECS, Logstash, GELF, GCP), its JsonLayout, and Logback's Logstash encoder.
import { formatInstant, isInstant, parseInstant } from '../../units.ts'

const FIELDS = {
  message: ['message', 'msg', 'short_message', '@message'],
  time: ['@timestamp', 'timestamp', 'time', 'ts', 'timeMillis', 'instant.epochSecond', 'timestampSeconds'],
  level: ['log.level', 'level', 'severity'],
  logger: ['log.logger', 'logger_name', 'loggerName', 'logger', '_logger'],
} as const

const STACK_TRACE_PATTERN = /\n(?:\s+at |Caused by: )|^(?:[a-z][\w$]*\.)+[A-Z][\w$]*(?:Exception|Error)(?:: |\n)/
const LEVEL_PATTERN = /^(?:TRACE|DEBUG|INFO|WARN|ERROR|FATAL)/
/** The levels by their syslog numbers, which GELF uses. */
const SYSLOG_LEVELS = ['FATAL', 'FATAL', 'FATAL', 'ERROR', 'WARN', 'INFO', 'INFO', 'DEBUG']
/** A numeric time below this limit is in seconds, and a larger one is in milliseconds. */
const MAX_EPOCH_SECONDS = 1e11
const MAX_LOG_FIELD_DEPTH = 12

type Fields = ReadonlyMap<string, unknown>

/** Flattens nested fields into keys with dots, so that `{ log: { level } }` and `{ "log.level" }` give the same key. */
const flatten = (value: unknown, path: readonly string[] = []): readonly (readonly [string, unknown])[] =>
  typeof value === 'object' && value !== null
    ? Object.entries(path.length < MAX_LOG_FIELD_DEPTH ? value : {}).flatMap(([key, inner]) =>
        flatten(inner, [...path, key]),
      )
    : [[path.join('.'), value]]

const parseFields = (line: string): Fields => {
  try {
    return new Map(flatten(JSON.parse(line)))
  } catch {
    return new Map()
  }
}

/** Formats a time in UTC for the start of a line. A time without a zone stays as it is written. */
const formatLogLineTime = (time: unknown): string => {
  const unit = Number(time) < MAX_EPOCH_SECONDS ? 1000 : 1
  const text = String(time).replace(',', '.')
  const at = typeof time === 'number' ? time * unit : parseInstant(text.replace(/[T ]([\d:.]+)$/, 'T$1Z'))
  return isInstant(at) ? `[${formatInstant(at).replace(/T(.*)\.(\d+)Z/, ' $1,$2')}] ` : ''
}

const formatLevel = (level: unknown): string =>
  (typeof level === 'number' ? SYSLOG_LEVELS[level] : LEVEL_PATTERN.exec(String(level).toUpperCase())?.[0]) ?? 'INFO'

/** JsonLayout has an exception as an object, with its cause inside. */
const formatThrown = (fields: Fields, key: string): readonly string[] =>
  fields.has(`${key}.name`)
    ? [
        [fields.get(`${key}.name`), fields.get(`${key}.message`)].filter(Boolean).join(': '),
        ...formatThrown(fields, `${key}.cause`),
      ]
    : []

/**
 * Finds the stack trace of an entry. Its field can have any name, so kdr recognises it by its text. If several fields
 * match, the longest has the whole trace.
 */
const findStackTrace = (fields: Fields, message: string): string =>
  [...fields.values(), formatThrown(fields, 'thrown').join('\nCaused by: ')]
    .filter((value) => typeof value === 'string')
    .filter((text) => text !== message && STACK_TRACE_PATTERN.test(text))
    .sort((a, b) => b.length - a.length)[0] ?? ''

/**
 * Converts a JSON entry into the line `[time] LEVEL message (logger)`, followed by the lines of its stack trace. Any
 * other line is returned as it is.
 */
export const unfoldLogLine = (line: string): readonly string[] => {
  if (!line.startsWith('{')) return [line]
  const fields = parseFields(line)
  const get = (name: keyof typeof FIELDS) => FIELDS[name].map((key) => fields.get(key)).find(Boolean)
  const [message, logger] = [get('message'), get('logger')]
  if (typeof message !== 'string') return [line]
  const entry = `${formatLogLineTime(get('time'))}${formatLevel(get('level'))} ${message}${logger ? ` (${logger})` : ''}`
  return `${entry}\n${findStackTrace(fields, message)}`.trimEnd().split(/\r?\n/)
}

/** The usual length to which a log line is cut for display. */
const MAX_SHOWN_CHARS = 400

/** Shortens a line. It cuts between words, because redaction would not recognise half a secret. */
export const shortenLogLine = (line: string, max = MAX_SHOWN_CHARS): string =>
  line.length <= max ? line : line.slice(0, Math.max(0, line.lastIndexOf(' ', max)) || max)

export const isStackFrame = (line: string): boolean => /^\s+(?:at |\.\.\. \d+ more)/.test(line)

/** The timestamp, in Log4j's layout or a chart's own, and the level after it. */
const LOG_TIMESTAMP_PATTERN =
  /^\[?\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d(?:[.,]\d+)?(?:Z|[+-]\d\d:?\d\d)?\]?\s*(?:\[?(?:FATAL|ERROR|WARN|INFO)\]?\s+)?/

/** Removes the time and the level from a line, so that two crashes with the same cause give the same text. */
export const stripLogTimestamp = (line: string): string => line.replace(LOG_TIMESTAMP_PATTERN, '')

/** Removes digits, so that two errors match although their nodes, paths and counts differ. */
export const omitDigits = (text: string): string => text.replace(/\d+/g, '')

/** Makes texts equal that differ only in words with digits: offsets, addresses, ids, partitions. */
export const maskNumberedWords = (text: string): string =>
  text.replace(/\S+/g, (word) => (/\d/.test(word) ? '#' : word))
