// Finds errors in a log for which kdr has no specific pattern, so that it can at least quote them. These are the errors
// that a running server repeats, the first ones of a failed start, and the one at the end of a dead node's log. Secrets
// have already been removed from the lines.
import { compact, omitUndefined, takeTurns, unique } from '../collections.ts'
import { isStackFrame, maskNumberedWords, shortenLogLine } from '../model/formats/log-lines.ts'
import type { ClusterNode, LoggedError, PartitionFileError, RepeatedLine } from '../model/node.ts'
import { KDR_CLIENT_ID } from '../model/quotas.ts'
import { type Instant, type Millis, minutes, seconds } from '../units.ts'
import { findException, HEADER_PATTERN, TRACE_PATTERN } from './stalls.ts'

const MIN_REPEATS = 2
const MAX_REPEATED_ERRORS = 20
/** How much of a line is read. A line may have megabytes. */
const MAX_READ_CHARS = 2000
const MAX_QUOTED_CHARS = 160

const ERROR_LEVEL_PATTERN = /\b(?:WARN|ERROR|FATAL)\b/
const LEADER_PATTERN = /^(?:\[[\w-]+\] )?\[ReplicaFetcher replicaId=\d+, leaderId=(\d+)/
/** The parts of a broker that talk to other brokers or to the quorum, and the election of a ZooKeeper server. */
const CLUSTER_COMPONENT_PATTERN =
  /^(?:\[[\w-]+\] )?\[(?:ReplicaFetcher|BrokerLifecycleManager|RaftManager|(?:Node|Broker)ToController|ZooKeeperClient)|^Cannot open channel to /
/** ZooKeeper's own client names no component, only its logger. */
const ZOOKEEPER_CLIENT_PATTERN = /\(org\.apache\.zookeeper\.|^Unable to resolve address/
/**
 * The words of a failure. Kafka logs many as INFO, such as denied operations, failed logins and refused registrations.
 * A single word would also match the name of a topic or a group, or a consumer that "has failed" by going away.
 */
const FAILURE_PATTERN =
  /^(?:Unable to|Failed|Cannot|Could not|Refusing|Refused|Denied) |\b(?:(?:is|was|access|permission|authorization) denied|connection refused|(?:authentication|authorization|login) failed|not authori[sz]ed)\b/i
/**
 * Errors that only follow from another failure, and would hide it. Producers cause the first while replicas are missing.
 * Every election of a controller causes the second, and the sender then asks the new controller. KRaft logs the third
 * after each refused login.
 */
const CONSEQUENCE_PATTERN = /\b(?:NotEnoughReplicas|NotControllerException|Unexpected error NETWORK_EXCEPTION in )/
/**
 * ZooKeeper logs the first three when a client hangs up, as health checks do, and kdr itself after a timeout. A broker
 * logs the others when it starts without a clean stop, and when it deletes a topic.
 */
const HARMLESS_PATTERN =
  /^Error (?:sending data synchronously|closing PrintWriter)|Unable to read (?:additional data from client|the broker epoch)|Failed to delete .* because it does not exist/
/**
 * Kafka repeats its warnings about settings whenever it reads them. They explain no failure. The logger comes after the
 * message or before it, depending on the layout.
 */
const SETTINGS_LOGGER_PATTERN = / \([\w$.]+Config\)(?: \[[^\]]*\])?$|^.{0,200}?\wConfig(?::\d+)? +- /
/** A node that logs one of these exceptions for a request works, and has told its client no. */
const REFUSAL_PATTERN =
  /(?:Authorization|Authentication|AuthorizerNotReady|SecurityDisabled|Unsupported\w+|Invalid\w+|PolicyViolation)Exception/
/** A request that a broker has forwarded has the broker's header first, and the client's last. */
const REQUEST_CLIENT_PATTERN = /\bRequestHeader\(.{0,200}?\bclientId=([^,]*),/g
/** `[ReplicaFetcher …] ` before a message, and the logger and the thread after it. */
const COMPONENT_PATTERN = /^(?:\[[^\]]*\]:? )+/
/** Stands before the reason of a failed login, and would push that out of the quote. */
const CHANNEL_PATTERN = / \(channelId=[^)]*\)/
const LOGGER_PATTERN = / \([\w$]+(?:\.[\w$]+)+\)(?: \[[^\]]*\])?$/

interface ErrorEntry {
  /** The message with its component, but without time and level. */
  readonly message: string
  /** Whether its level is ERROR or FATAL. */
  readonly isSevere: boolean
  /** The start of its line, which has the time. */
  readonly header: string
  /** The root cause: the last exception of its stack trace. */
  exception: string | null
}

const stripLogger = (message: string): string =>
  message.replace(COMPONENT_PATTERN, '').replace(CHANNEL_PATTERN, '').replace(LOGGER_PATTERN, '').trim()

const parseErrorEntry = (line: string): ErrorEntry | null => {
  const header = HEADER_PATTERN.exec(line)?.[0]
  if (header === undefined) return null

  const message = line.slice(header.length)
  if (/\bWARN\b/.test(header) && SETTINGS_LOGGER_PATTERN.test(line)) return null

  const isError = ERROR_LEVEL_PATTERN.test(header) || FAILURE_PATTERN.test(stripLogger(message))
  return isError ? { message, header, isSevere: /\b(?:ERROR|FATAL)\b/.test(header), exception: null } : null
}

/** Removes the entries in which the node has refused a request of one of these clients, with their stack traces. */
const omitRefusals = (lines: readonly string[], isOmitted: (client: string) => boolean): readonly string[] => {
  let isInRefusal = false
  return lines.filter((line, at) => {
    if (TRACE_PATTERN.test(line)) return !isInRefusal
    const client = [...line.slice(0, MAX_READ_CHARS).matchAll(REQUEST_CLIENT_PATTERN)].at(-1)?.[1]
    isInRefusal =
      client !== undefined && isOmitted(client) && REFUSAL_PATTERN.test(lines[at + 1]?.slice(0, MAX_QUOTED_CHARS) ?? '')
    return !isInRefusal
  })
}

/** kdr asks for more than some logins may read. What it provokes that way says nothing about the node. */
const omitRefusalsOfKdr = (lines: readonly string[]) => omitRefusals(lines, (client) => client === KDR_CLIENT_ID)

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
  return entries.filter(
    ({ message, exception }) =>
      !CONSEQUENCE_PATTERN.test(exception ?? message) && !HARMLESS_PATTERN.test(`${message} ${exception}`),
  )
}

/** Shortens a message to its words. A long one usually ends with the details of a request, which are left out. */
const summarizeMessage = (message: string): string => {
  const text = stripLogger(message)
  if (text.length <= MAX_QUOTED_CHARS) return text

  // The resource of a denial comes last, and its principal may be the whole subject of a certificate.
  const denial = /^Principal = .*(?= for request = )/.exec(text)?.[0]
  if (denial !== undefined) return shortenLogLine(denial)
  const beforeRequest = text.split(/ \((?=\w+=)/, 1)[0] ?? text
  return beforeRequest.length <= MAX_QUOTED_CHARS ? beforeRequest : `${shortenLogLine(text, MAX_QUOTED_CHARS)} …`
}

/** Returns the broker that a replica fetcher reads from, or null if no fetcher has logged the entry. */
const findLeader = ({ message }: ErrorEntry): number | null => {
  const leader = LEADER_PATTERN.exec(message)?.[1]
  return leader === undefined ? null : Number(leader)
}

/** Returns a key that is equal for the repetitions of one entry. */
const toErrorKey = (entry: ErrorEntry): string =>
  `${findLeader(entry)} ${maskNumberedWords(summarizeMessage(entry.message))}`

const quoteEntry = ({ message, exception }: ErrorEntry): string =>
  exception === null ? summarizeMessage(message) : `${summarizeMessage(message).replace(/[.:]$/, '')}: ${exception}`

const isBetweenNodes = ({ message }: ErrorEntry): boolean =>
  CLUSTER_COMPONENT_PATTERN.test(message) || ZOOKEEPER_CLIENT_PATTERN.test(message)

/** Nodes retry their requests to each other within seconds. An error between them that is older than this is over. */
export const RETRY_WINDOW_MS: Millis = seconds(10)

/** A process logs the warnings of its start within this time. */
const START_WARNINGS_MS = minutes(2)

interface LogTiming {
  /** When kdr asked for the log. */
  readonly readAt: Instant
  /** When the process started, or null if that is not known, or if the lines begin after its start. */
  readonly startedAt: Instant | null
  readonly parseTime: (line: string) => Instant | null
}

/** Lines that are closer than this belong to one attempt. */
const MIN_RETRY_PAUSE_MS: Millis = 500
/** How many of the latest pauses show the pace of the retries. An earlier one may lie between two restarts of a peer. */
const PACE_PAUSES = 3

/** Whether an error has been absent for longer than a retry takes. A retry after a timeout comes at a slower pace. */
const hasStopped = (times: readonly Instant[], readAt: Instant): boolean => {
  const pauses = times.map((time, at) => time - (times[at - 1] ?? time)).filter((pause) => pause >= MIN_RETRY_PAUSE_MS)
  return readAt - (times.at(-1) ?? readAt) > Math.max(RETRY_WINDOW_MS, 2 * Math.max(0, ...pauses.slice(-PACE_PAUSES)))
}

/**
 * Whether these entries of one error still matter. An error between nodes recurs until the peer answers again. Another
 * warning must also have outlasted the start. Any other error may have done lasting harm.
 */
const isCurrent = (same: readonly ErrorEntry[], { readAt, startedAt, parseTime }: LogTiming): boolean => {
  const times = same.flatMap(({ header }) => parseTime(header) ?? [])
  if (same.some(isBetweenNodes)) return !hasStopped(times, readAt)
  if (same.some(({ isSevere }) => isSevere)) return true
  return !hasStopped(times, readAt) && (startedAt === null || (times.at(-1) ?? readAt) > startedAt + START_WARNINGS_MS)
}

/**
 * Lists the entries that are repeated, each in its latest form. Those between nodes of the cluster come first, because
 * clients cause many of the others. Then the most frequent comes first.
 */
const listRepeatedEntries = (entries: readonly ErrorEntry[], timing: LogTiming): readonly RepeatedLine[] => {
  const rank = ({ message }: ErrorEntry): number => Number(CLUSTER_COMPONENT_PATTERN.test(message))
  return [...Map.groupBy(entries, toErrorKey).values()]
    .filter((same) => same.length >= MIN_REPEATS && isCurrent(same, timing))
    .flatMap((same) => same.slice(-1).map((latest) => ({ latest, count: same.length })))
    .sort((a, b) => rank(b.latest) - rank(a.latest) || b.count - a.count)
    .map(({ latest, count }) => ({
      text: quoteEntry(latest),
      message: summarizeMessage(latest.message),
      exception: latest.exception,
      leader: findLeader(latest),
      count,
      isSevere: latest.isSevere,
    }))
}

/** Finds the repeated errors that can be why a running node fails. A node that refuses a client works. */
export const findOwnErrors = (lines: readonly string[], timing: LogTiming): readonly RepeatedLine[] => {
  const entries = listErrorEntries(omitRefusals(lines, () => true)).filter(
    ({ header, message }) => ERROR_LEVEL_PATTERN.test(header) || CLUSTER_COMPONENT_PATTERN.test(message),
  )
  return listRepeatedEntries(entries, timing).slice(0, MAX_REPEATED_ERRORS)
}

/** Kafka says this to a follower whenever a topic is created or deleted. If it lasts, the replica falls out of sync. */
const TRANSIENT_PATTERN = /This error may be returned transiently/

/** Finds all failures that a running node repeats. Lines that begin alike take turns, so that a flood hides no other. */
export const findRepeatedLines = (lines: readonly string[], timing: LogTiming): readonly RepeatedLine[] => {
  const entries = listErrorEntries(omitRefusalsOfKdr(lines))
  const repeated = listRepeatedEntries(
    entries.filter(({ message }) => !TRANSIENT_PATTERN.test(message)),
    timing,
  )
  const alike = Map.groupBy(repeated, ({ message }) => message.split(' ', 3).join())
  return takeTurns([...alike.values()]).slice(0, MAX_REPEATED_ERRORS)
}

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

const PARTITION_FILE_PATTERN = /\/([\w.-]+-\d+)\/(\d{20}\.\w+|leader-epoch-checkpoint|partition\.metadata)/
/** This error names no file. The id "in memory" is the one that the broker has read from partition.metadata. */
const TOPIC_ID_PATTERN =
  /does not match the topic I[Dd] for partition ([\w.-]+) (?:received|provided in the request): ([\w-]+)/

const toFileError = (entry: ErrorEntry): PartitionFileError | null => {
  const [whole, text] = [`${entry.message} ${entry.exception}`, quoteEntry(entry)]
  const [, mismatched, topicId] = TOPIC_ID_PATTERN.exec(whole) ?? []
  if (mismatched && topicId) return { partition: mismatched, file: 'partition.metadata', text, topicId }
  const [, partition, file] = PARTITION_FILE_PATTERN.exec(whole) ?? []
  return partition && file ? { partition, file, text } : null
}

const listFileErrors = (entries: readonly ErrorEntry[]): readonly PartitionFileError[] => {
  const lastByPartition = new Map(compact(entries.map(toFileError)).map((error) => [error.partition, error]))
  return [...lastByPartition.values()].slice(-MAX_REPEATED_ERRORS)
}

/**
 * Finds the errors of a serving broker that can explain why its partitions fail. `periods` are the lines of the last
 * seconds, in which a fetcher's warnings count too.
 */
export const findPartitionErrors = (
  lines: readonly string[],
  periods: readonly (readonly string[])[] = [],
): ClusterNode['servingErrors'] => {
  const fetcher = findFailingFetcher(periods)
  const severe = listErrorEntries(omitRefusalsOfKdr(lines)).filter(({ isSevere }) => isSevere)
  const [last = fetcher] = severe.slice(-1).map(quoteEntry)
  if (last === undefined) return undefined

  const files = listFileErrors(severe)
  return { last, ...omitUndefined({ fetcher }), ...(files.length > 0 && { files }) }
}

/** Matches the lines after a fatal line, which name its cause. The root cause is last. */
export const CAUSE_PATTERN = /^(?:Caused by: )?(?:[a-z][\w$]*\.)+[A-Z][\w$]*(?:Exception|Error|Throwable|Fault)\b/
/** The JVM gives the reason for these errors in the next line, without a stack trace. */
const JVM_HEADING_PATTERN = /^Error occurred during initialization of VM|^Error: LinkageError /
const MAX_TRACE_LINES = 500

/** Finds the innermost exception of the stack trace below this line. The message of an exception may span lines. */
export const findRoot = (lines: readonly string[], index: number): string | undefined => {
  const [line = '', ...below] = lines.slice(index, index + MAX_TRACE_LINES)
  if (JVM_HEADING_PATTERN.test(line)) return below[0]?.trim() || undefined

  let root: string | undefined
  for (const [at, next] of below.entries()) {
    const text = shortenLogLine(next.replaceAll('\0', ''))
    const isException = CAUSE_PATTERN.test(text)
    if (text.startsWith('Caused by: ') || (isException && at === 0 && !CAUSE_PATTERN.test(line))) root = text
    else if (isException || HEADER_PATTERN.test(text)) break
  }
  return root
}

/** Finds the root exception of an error. Kafka may log only its message at first, and the stack trace further down. */
const findRootOfError = (lines: readonly string[], index: number): string | undefined => {
  const [error = '', ...below] = lines.slice(index, index + MAX_TRACE_LINES)
  const trace = below.findIndex((line) => CAUSE_PATTERN.test(line) && error.includes(line.replace(/^[\w.$]+: /, ': ')))
  return findRoot(lines, index) ?? (trace < 0 ? undefined : findRoot(below, trace))
}

/**
 * Errors of starts that succeed as well: those of Log4j about itself, of a ZooKeeper server that is alone, and of a
 * controller whose peers do not answer yet.
 */
const ROUTINE_ERROR_PATTERN =
  /^log4j:|\bmain ERROR |ERROR Status(?:Logger|Console)|only one server specified|Unexpected error UNKNOWN_SERVER_ERROR in |channel manager timed out/

/**
 * Finds the first error up to the line that `isLast`, and the first one that is repeated. The second matters if a plugin
 * logs a harmless error at every start: a true cause either ends the process at once, or recurs with each retry.
 */
export const findFirstErrors = (all: readonly string[], isLast: (line: string) => boolean): readonly LoggedError[] => {
  const lines = omitRefusalsOfKdr(all)
  const last = lines.findIndex(isLast)
  const errors = lines.slice(0, last < 0 ? undefined : last + 1).flatMap((line, index) => {
    const entry = TRACE_PATTERN.test(line) ? null : parseErrorEntry(line.replace(COLOUR_PATTERN, ''))
    if (!entry?.isSevere || ROUTINE_ERROR_PATTERN.test(line)) return []
    return CONSEQUENCE_PATTERN.test(findRoot(lines, index) ?? line) ? [] : [{ ...entry, index }]
  })
  const repeated = [...Map.groupBy(errors, toErrorKey).values()].find(({ length }) => length >= MIN_REPEATS)
  return unique(compact([errors[0], repeated?.[0]])).map(({ message, index }) => ({
    line: stripLogger(message),
    ...omitUndefined({ root: findRootOfError(lines, index) }),
  }))
}

/** How many of the last lines can say why a process ended. */
const FINAL_LINES = 10
/** Java itself prints `WARNING:` at any time, for example when a broker first loads the library of a codec. */
const ROUTINE_LEVEL_PATTERN = /\b(?:TRACE|DEBUG|INFO|WARN)\b|^WARNING: /
const ERROR_WORD_PATTERN = /\b(?:error|fatal|failed)\b|(?:Exception|Error)\b/i
// biome-ignore lint/suspicious/noControlCharactersInRegex: the start scripts of some images write colours
const COLOUR_PATTERN = /\u001b\[[\d;]*m/g

/**
 * Finds the last error at the end of a log. The start script of an image may end without a word like "error", so a last
 * line without a log level counts too. Returns undefined if the log ends with routine entries.
 */
export const findFinalError = (lines: readonly string[]): string | undefined => {
  const finalLines = omitRefusalsOfKdr(lines)
    .filter((line) => line.trim() !== '' && !isStackFrame(line))
    .slice(-FINAL_LINES)
    .map((line) => shortenLogLine(line.replace(COLOUR_PATTERN, '')))
  const candidates = finalLines.filter((line) => !ROUTINE_LEVEL_PATTERN.test(line))
  const error = candidates.findLast((line) => ERROR_WORD_PATTERN.test(line))
  return (error ?? (candidates.at(-1) === finalLines.at(-1) ? finalLines.at(-1) : undefined))?.trim()
}
