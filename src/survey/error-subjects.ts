// Finds what the error of an exit is about: a port, a file or a setting. The innermost exception, which kdr quotes,
// often has only the words of the system, such as "Address already in use". The exceptions around it name the thing. If
// they name nothing, the stack trace shows which part of Kafka has failed, and so which settings to look at.
// Kafka's defaults work, so the suspects are the settings that the node has itself.

import { joinTruncated, unique } from '../collections.ts'
import { stripListenerPrefix } from '../model/client-limits.ts'
import { isStackFrame, shortenLogLine } from '../model/formats/log-lines.ts'
import { findSizingSettings } from './sizing-settings.ts'
import { HEADER_PATTERN } from './stalls.ts'

const MAX_SUBJECTS = 3
const MAX_OWN_SETTINGS = 6
const MAX_SUBJECT_TRACE_LINES = 500

const PORT_PATTERN = /\bport\b[^\d/]{0,25}(\d{2,5})\b|\bbind\w* .{0,80}?:(\d{2,5})\b/gi
const FILE_PATTERN = /(?<=^|[\s'"=([])(?:\/[\w@+.-]+)+(?<!\.)/g
/** Java writes an address as `/10.0.0.1`. */
const ADDRESS_PATTERN = /^\/[\d.]+$/
/** A key has small letters only, unlike a class. Without a word such as "property", it could be the name of a host. */
const SETTING_PATTERN =
  /\b(?:config(?:uration)?|propert(?:y|ies)|setting|option|key|for)\b:? ["'`]?((?:[a-z][a-z\d_-]*\.)+[a-z][a-z\d_-]*)(?![\w$:]|\.\w)/g

/** These errors come from the machine or from another node, whichever part of Kafka meets them. */
const EXPLAINED_PATTERN = /Timeout|Timed out|NodeExists|IOException|OutOfMemory|Corrupt|Cancellation/

const AUTHORIZER_SETTINGS = 'authorizer.class.name or super.users'

/** The settings of each part of Kafka, by the classes in a stack trace. The frame nearest to the error decides. */
const SETTINGS_BY_CLASS: readonly (readonly [RegExp, string])[] = [
  [/\.security\.(?:Jaas|authenticator|kerberos|oauthbearer|plain|scram)/, 'sasl.* or listener.security.protocol.map'],
  [/\.security\.ssl\./, 'ssl.*'],
  [/Authorizer/, AUTHORIZER_SETTINGS],
  [/\.log\.remote\./, 'remote.log.*'],
  [/Metrics?Reporter/, 'metric.reporters'],
  [/\.LogCleaner|\.SkimpyOffsetMap/, 'log.cleaner.*'],
  [/\.coordinator\.group\./, 'group.* or offsets.*'],
  [/\.coordinator\.transaction\./, 'transaction.*'],
  [/\.zookeeper\.ZooKeeperClient/, 'zookeeper.*'],
  [/kafka\.network\.(?:SocketServer|\w*Acceptor)/, 'listeners or socket.*'],
]

const findPartSettings = (frames: readonly string[]): string | undefined =>
  frames.flatMap((frame) => SETTINGS_BY_CLASS.find(([pattern]) => pattern.test(frame))?.[1] ?? [])[0]

const listSubjectsOfLine = (line: string): readonly string[] => [
  ...[...line.matchAll(PORT_PATTERN)].map(([, named, bound]) => `port ${named ?? bound}`),
  ...(line.match(FILE_PATTERN) ?? []).filter((path) => !ADDRESS_PATTERN.test(path)),
  ...[...line.matchAll(SETTING_PATTERN)].flatMap(([, key]) => key ?? []),
]

/** A shorter word, such as "logdirs" or "nodeid", occurs in errors that have other causes. */
const MIN_STEM_CHARS = 9
/** A shorter value may be in an error by chance. */
const MIN_VALUE_CHARS = 8

const toLetters = (text: string): string => text.toLowerCase().replaceAll(/[^a-z]/g, '')

/** Finds the keys whose first two words the text has, as "SSL key store" has those of ssl.keystore.type. */
const matchKeysByName = (keys: readonly string[], text: string): readonly string[] => {
  const letters = toLetters(text)
  return keys.filter((key) => {
    const stem = toLetters(stripListenerPrefix(key).split('.', 2).join(''))
    return stem.length >= MIN_STEM_CHARS && letters.includes(stem)
  })
}

/** Kafka logs the values at its start. */
const findLoggedValue = (lines: readonly string[], key: string): string =>
  lines.findLast((line) => line.startsWith(`\t${key} = `))?.slice(key.length + 4) ?? ''

/** Finds the keys whose value the text has, such as a class or a host. */
const matchKeysByValue = (keys: readonly string[], text: string, lines: readonly string[]): readonly string[] =>
  keys.filter((key) => {
    const items = findLoggedValue(lines, key)
      .replace(/^\[|\]$/g, '')
      .split(/, ?/)
    // A folder is in the path of every file of the node.
    return items.some((item) => item.length >= MIN_VALUE_CHARS && !item.startsWith('/') && text.includes(item))
  })

/** Finds the keys that fit a list of `SETTINGS_BY_CLASS`. */
const matchKeysOfPart = (keys: readonly string[], settings: string): readonly string[] => {
  const prefixes = settings.split(' or ').map((name) => name.replace('*', ''))
  return keys.filter((key) => prefixes.some((prefix) => stripListenerPrefix(key).startsWith(prefix)))
}

const nameOwnSettings = (keys: readonly string[]): readonly string[] =>
  keys.length === 0
    ? []
    : [`its ${keys.length === 1 ? 'setting' : 'settings'} ${joinTruncated(unique(keys), MAX_OWN_SETTINGS)}`]

/**
 * Lists the subjects of the error that has the line at `index`, from its log entry to the end of its stack trace.
 * `ownKeys` are the settings that the node has.
 */
export const listErrorSubjects = (
  lines: readonly string[],
  index: number,
  ownKeys: readonly string[],
): readonly string[] => {
  const above = lines.slice(Math.max(0, index - MAX_SUBJECT_TRACE_LINES), index + 1)
  const below = lines.slice(index + 1, index + MAX_SUBJECT_TRACE_LINES)
  const isEntry = (line: string) => HEADER_PATTERN.test(line)
  const [start, end] = [above.findLastIndex(isEntry), below.findIndex(isEntry)]
  // The JVM and start scripts write without a log entry, so the entry above their lines may be an unrelated one.
  const isOwnEntry = /\b(?:ERROR|FATAL)\b/.test(HEADER_PATTERN.exec(above[start] ?? '')?.[0] ?? '')
  const error = [...above.slice(isOwnEntry ? start : start + 1), ...below.slice(0, end < 0 ? undefined : end)]
  const messages = error.filter((line) => !isStackFrame(line) && /Exception|Error|ERROR|FATAL/.test(line))
  const named = unique(messages.flatMap((line) => listSubjectsOfLine(shortenLogLine(line)))).slice(0, MAX_SUBJECTS)
  const text = messages.map((line) => shortenLogLine(line)).join('\n')
  const sizing = findSizingSettings(error.join('\n'), ownKeys, (key) => findLoggedValue(lines, key))
  if (sizing !== null)
    return [`its need for ${sizing.resource}, raised by ${joinTruncated(sizing.settings, MAX_OWN_SETTINGS)}`]

  const mentioned = [
    ...matchKeysByValue(ownKeys, text, lines),
    ...matchKeysByName(ownKeys, text),
    ...(/Authoriz/i.test(text) ? matchKeysOfPart(ownKeys, AUTHORIZER_SETTINGS) : []),
  ]
  // An error that names a setting needs no guess.
  const suspects = ownKeys.some((key) => key.includes('.') && text.includes(key)) ? [] : mentioned
  // A property of the JVM says nothing about the setting of Kafka that has made it necessary.
  if (named.some((subject) => !subject.startsWith('java.')) || EXPLAINED_PATTERN.test(text))
    return [...named, ...nameOwnSettings(suspects)]

  const frames = error.filter(isStackFrame)
  const part = findPartSettings(frames)
  const ofFrames = part === undefined ? matchKeysByName(ownKeys, frames.join()) : matchKeysOfPart(ownKeys, part)
  const own = nameOwnSettings([...suspects, ...ofFrames])
  if (own.length > 0) return own
  return part === undefined ? named : [`the settings ${part}`]
}
