// Finds errors in a log for which kdr has no specific pattern, so that it can at least quote them. These are the errors
// that a running broker repeats, and the one at the end of a dead node's log. Secrets have already been removed from
// the lines.
import { groupBy, omitUndefined } from '../collections.ts'
import { isStackFrame, shortenLogLine } from '../model/formats/log-lines.ts'
import type { ClusterNode, RepeatedError } from '../model/node.ts'
import { findException, HEADER_PATTERN, TRACE_PATTERN } from './stalls.ts'

const MIN_REPEATS = 2
const MAX_REPEATED_ERRORS = 20
/** How much of a line is read. A line may have megabytes. */
const MAX_READ_CHARS = 2000
const MAX_QUOTED_CHARS = 160

const ERROR_LEVEL_PATTERN = /\b(?:WARN|ERROR|FATAL)\b/
const LEADER_PATTERN = /^(?:\[[\w-]+\] )?\[ReplicaFetcher replicaId=\d+, leaderId=(\d+)/
/** The parts of a broker that talk to other brokers or to the quorum. */
const CLUSTER_COMPONENT_PATTERN =
  /^(?:\[[\w-]+\] )?\[(?:ReplicaFetcher|BrokerLifecycleManager|RaftManager|(?:Node|Broker)ToController|ZooKeeperClient)/
/** ZooKeeper's own client names no component, only its logger. */
const ZOOKEEPER_CLIENT_PATTERN = /\(org\.apache\.zookeeper\.|^Unable to resolve address/
/** These parts log some failures as INFO, such as a registration that the controller refuses. */
const FAILURE_PATTERN = /\]:? (?:Unable to|Failed|Cannot|Could not) /
/** Producers cause this error on every write while replicas are missing. It would hide the reason why they are. */
const CONSEQUENCE_PATTERN = /^NotEnoughReplicas/
/** Kafka repeats its warnings about deprecated or unused settings at every start. They explain no failure. */
const SETTINGS_LOGGER_PATTERN = / \([\w$.]+Config\)(?: \[[^\]]*\])?$/
/** `[ReplicaFetcher …] ` before a message, and the logger and the thread after it. */
const COMPONENT_PATTERN = /^(?:\[[^\]]*\]:? )+/
const LOGGER_PATTERN = / \([\w$]+(?:\.[\w$]+)+\)(?: \[[^\]]*\])?$/

interface ErrorEntry {
  /** The message with its component, but without time and level. */
  readonly message: string
  /** Whether its level is ERROR or FATAL. */
  readonly isSevere: boolean
  /** The root cause: the last exception of its stack trace. */
  exception: string | null
}

const parseErrorEntry = (line: string): ErrorEntry | null => {
  const header = HEADER_PATTERN.exec(line)?.[0]
  if (header === undefined) return null

  const message = line.slice(header.length)
  if (/\bWARN\b/.test(header) && SETTINGS_LOGGER_PATTERN.test(message)) return null

  const isError =
    ERROR_LEVEL_PATTERN.test(header) || (CLUSTER_COMPONENT_PATTERN.test(message) && FAILURE_PATTERN.test(message))
  return isError ? { message, isSevere: /\b(?:ERROR|FATAL)\b/.test(header), exception: null } : null
}

/** Lists the errors in these lines, each with the last exception of the stack trace that follows it. */
const listErrorEntries = (lines: readonly string[]): readonly ErrorEntry[] => {
  const entries: ErrorEntry[] = []
  let current: ErrorEntry | null = null
  for (const rawLine of lines) {
    const line = shortenLogLine(rawLine, MAX_READ_CHARS)
    if (!TRACE_PATTERN.test(line)) {
      current = parseErrorEntry(line)
      if (current !== null) entries.push(current)
    } else if (current !== null && !/^\s/.test(line)) current.exception = findException(line) ?? current.exception
  }
  return entries.filter(({ exception }) => !CONSEQUENCE_PATTERN.test(exception ?? ''))
}

/** Shortens a message to its words. A long one usually has a whole request in parentheses, which is left out. */
const summarizeMessage = (message: string): string => {
  const text = message.replace(COMPONENT_PATTERN, '').replace(LOGGER_PATTERN, '').trim()
  if (text.length <= MAX_QUOTED_CHARS) return text

  const beforeRequest = text.split(/ \((?=\w+=)/, 1)[0] ?? text
  return beforeRequest.length <= MAX_QUOTED_CHARS ? beforeRequest : `${shortenLogLine(text, MAX_QUOTED_CHARS)} …`
}

/** Returns the broker that a replica fetcher reads from, or null if no fetcher has logged the entry. */
const findLeader = ({ message }: ErrorEntry): number | null => {
  const leader = LEADER_PATTERN.exec(message)?.[1]
  return leader === undefined ? null : Number(leader)
}

/**
 * Returns a key that is equal for entries that differ only in words with digits: offsets, addresses, ids, partitions.
 */
const toErrorKey = (entry: ErrorEntry): string =>
  `${findLeader(entry)} ${summarizeMessage(entry.message).replace(/\S+/g, (word) => (/\d/.test(word) ? '#' : word))}`

const quoteEntry = ({ message, exception }: ErrorEntry): string =>
  exception === null ? summarizeMessage(message) : `${summarizeMessage(message).replace(/[.:]$/, '')}: ${exception}`

/**
 * Finds the errors that occur several times among these entries, each in its latest form. Errors between nodes of the
 * cluster come first, because clients cause many of the others. Then the most frequent comes first.
 */
const listRepeated = (entries: readonly ErrorEntry[]): readonly RepeatedError[] => {
  const repeated = [...groupBy(entries, toErrorKey).values()].flatMap((same) => {
    const latest = same.at(-1)
    return latest === undefined || same.length < MIN_REPEATS ? [] : [{ latest, count: same.length }]
  })

  const rank = ({ message }: ErrorEntry): number => Number(CLUSTER_COMPONENT_PATTERN.test(message))
  return repeated
    .sort((a, b) => rank(b.latest) - rank(a.latest) || b.count - a.count)
    .slice(0, MAX_REPEATED_ERRORS)
    .map(({ latest }) => ({ text: quoteEntry(latest), leader: findLeader(latest) }))
}

export const findRepeatedErrors = (lines: readonly string[]): readonly RepeatedError[] =>
  listRepeated(listErrorEntries(lines))

/** A fetcher gets these answers whenever a topic is created or deleted. */
const TOPIC_CHANGE_PATTERN = /UNKNOWN_TOPIC|UnknownTopic|INCONSISTENT_TOPIC_ID/

/** Returns the error that one fetcher has logged in each of these periods. A fetcher retries every second. */
const findFailingFetcher = (periods: readonly (readonly string[])[]): string | undefined => {
  const [first = [], ...others] = periods.map((lines) =>
    listErrorEntries(lines)
      .filter((entry) => findLeader(entry) !== null)
      .map(quoteEntry),
  )
  return first.find((text) => !TOPIC_CHANGE_PATTERN.test(text) && others.every((texts) => texts.includes(text)))
}

const isBetweenNodes = ({ message }: ErrorEntry): boolean =>
  CLUSTER_COMPONENT_PATTERN.test(message) || ZOOKEEPER_CLIENT_PATTERN.test(message)

/**
 * Finds the errors of a broker that serves. Warnings do not count, because a healthy broker logs many. An error between
 * nodes counts only if it is also among the `newest` lines, because every outage leaves some behind. `periods` are
 * the lines of the last seconds, in which a fetcher's warnings count too.
 */
export const findServingErrors = (
  lines: Readonly<Record<'all' | 'recent' | 'newest', readonly string[]>>,
  periods: readonly (readonly string[])[] = [],
): ClusterNode['servingErrors'] => {
  const listSevere = (some: readonly string[]) => listErrorEntries(some).filter(({ isSevere }) => isSevere)
  const fetcher = findFailingFetcher(periods)
  const [last = fetcher] = listSevere(lines.all).slice(-1).map(quoteEntry)
  if (last === undefined) return undefined

  const ongoing = new Set(listSevere(lines.newest).map(toErrorKey))
  const current = listSevere(lines.recent).filter((entry) => !isBetweenNodes(entry) || ongoing.has(toErrorKey(entry)))
  return { repeated: listRepeated(current).map(({ text }) => text), last, ...omitUndefined({ fetcher }) }
}

/** How many of the last lines can say why a process ended. */
const FINAL_LINES = 10
const ROUTINE_LEVEL_PATTERN = /\b(?:TRACE|DEBUG|INFO|WARN)\b/
const ERROR_WORD_PATTERN = /\b(?:error|fatal|failed)\b|(?:Exception|Error)\b/i
// biome-ignore lint/suspicious/noControlCharactersInRegex: the start scripts of some images write colours
const COLOUR_PATTERN = /\u001b\[[\d;]*m/g

/**
 * Finds the last error at the end of a log. The start script of an image may end without a word like "error", so a last
 * line without a log level counts too. Returns undefined if the log ends with routine entries.
 */
export const findFinalError = (lines: readonly string[]): string | undefined => {
  const finalLines = lines
    .filter((line) => line.trim() !== '' && !isStackFrame(line))
    .slice(-FINAL_LINES)
    .map((line) => shortenLogLine(line.replace(COLOUR_PATTERN, '')))
  const candidates = finalLines.filter((line) => !ROUTINE_LEVEL_PATTERN.test(line))
  const error = candidates.findLast((line) => ERROR_WORD_PATTERN.test(line))
  return (error ?? (candidates.at(-1) === finalLines.at(-1) ? finalLines.at(-1) : undefined))?.trim()
}
