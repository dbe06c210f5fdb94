// Reads the logs of nodes, and picks out their signals.
//
// The caller names the parts of the survey that it needs (`wants`). `signals` reads the logs of the nodes that do not
// serve, `all-signals` also those of serving brokers and of the quorum, and `stalls` those of brokers whose replicas do
// not catch up. The other nodes keep their signals from the previous survey (`base`).
import { compact, omitUndefined } from '../collections.ts'
import { hasDamageSignature } from '../model/damaged-files/table.ts'
import { FAILURE_CAUSES, findFailureCause, OPEN_FILES_PATTERN } from '../model/failure-causes.ts'
import { isStackFrame, shortenLogLine } from '../model/formats/log-lines.ts'
import { isKnownAs, isKnownTrue, type Known, listKnownValues, mapKnown, valueOrSafeChoice } from '../model/known.ts'
import { type ClusterNode, getFullLine, isNodeDown, isQuorumOnly, type LogSignal } from '../model/node.ts'
import type { Survey } from '../model/survey.ts'
import { mapConcurrently } from '../ports/async.ts'
import { type Instant, type Millis, minutes, parseInstant, seconds } from '../units.ts'
import { findDynamicSettings } from './dynamic-settings.ts'
import { listErrorSubjects } from './error-subjects.ts'
import {
  CAUSE_PATTERN,
  findFinalError,
  findFirstErrors,
  findOwnErrors,
  findPartitionErrors,
  findRepeatedLines,
  findRoot,
  RETRY_WINDOW_MS,
} from './logged-errors.ts'
import { findLoggedRefusals } from './logged-refusals.ts'
import { omitProvokedLines } from './provoked-lines.ts'
import { noteIfUnread, readInWave, readKnown, type SurveyContext } from './requests.ts'
import { mergeCleanerLog, parseReplicaEvents } from './stalls.ts'

type LogSignalKind = LogSignal['kind']

const STARTED_PATTERN = /\[KafkaServer id=-?\d+\] started|\[KafkaRaftServer nodeId=-?\d+\] Kafka Server started/

/** Kafka counts the logs that it has loaded, after a clean stop as well as after a crash. */
const LOADED_LOG_PATTERN = /Completed load of .{0,2000}(\(\d+\/\d+ (?:completed|loaded) in )/

/**
 * Matches every line about the loading of a partition, such as the rebuild of its indexes. A serving broker also loads
 * each new partition, but logs only that it has nothing to read. Kafka before 3.0 has no LogLoader.
 */
const LOADING_PATTERN =
  /\[LogLoader partition=(?!__cluster_metadata|.{0,2000} till offset 0\b)|\[Log partition=.{0,2000} rebuilding index files/

/** The signals that are not in `FAILURE_CAUSES`. The first match wins. */
const EVENT_PATTERNS: readonly (readonly [LogSignalKind, RegExp])[] = [
  // The broker's old registration still exists. With ZooKeeper that is /brokers/ids/N of the old session. With KRaft,
  // the broker retries until the old registration expires.
  [
    'node-exists',
    /Error while creating ephemeral at \/brokers\/ids\/|KeeperException\$NodeExistsException|DUPLICATE_BROKER_REGISTRATION/,
  ],
  [
    'log-recovery',
    /Recovering unflushed segment (?!.*__cluster_metadata)|(?:Recovering \d+|Attempting recovery for all) logs (?:from|in) .{0,400} since no clean shutdown file/,
  ],
  ['log-recovery', LOADED_LOG_PATTERN],
  ['log-recovery', LOADING_PATTERN],
  ['started', STARTED_PATTERN],
  [
    'controlled-shutdown',
    /Terminating process due to signal SIG(?:TERM|INT)|Starting controlled shutdown|Beginning controlled shutdown/,
  ],
  [
    'fatal',
    /Exiting Kafka due to fatal exception|Received a fatal error while |Fatal error during \S+ startup|Encountered fatal fault|(?:Unexpected exception|Invalid config), exiting abnormally|Severe unrecoverable error, exiting|ZooKeeperClientTimeoutException|unable to register with the controller quorum/,
  ],
  // These come from the JVM itself, before Kafka has logged anything.
  [
    'fatal',
    /^Error: (?:Could not |LinkageError |A JNI error )|^Error occurred during initialization of VM|^Exception in thread "main" |^Error opening zip file or JAR /,
  ],
]

/** Matches the first lines of a new process. The lines before them come from an earlier one. */
const PROCESS_START_PATTERN =
  /Registered `?kafka:type=kafka\.Log4jController`? MBean|Registered signal handlers for |^===> User$|\bstarting \(kafka\.server\.KafkaServer\)|\bKafkaServer(?::\d+)? +- starting$|Starting quorum peer/
const INVALID_FETCH_PATTERN = /\[ReplicaFetcher [^\]]*\] (?:Found invalid messages during fetch|Error) for partition /
const RECOVERY_DONE_PATTERN = /Loaded \d+ logs in \d+ ?ms/
const UNCAUGHT_PREFIX = 'Exception in thread "main" '
/**
 * How much of a line is matched. A line may have megabytes, and this is enough for a message with two very long paths.
 */
const MAX_MATCHED_CHARS = 10_000

/** Kafka's hint for a wrong node id ends with removing all data. kdr does not pass it on. */
const REMOVE_DATA_HINT_PATTERN = / If you moved your data, .*/

const toQuote = (line: string): string =>
  shortenLogLine(line.replace(REMOVE_DATA_HINT_PATTERN, '').replace(LOADED_LOG_PATTERN, 'Completed load of … $1'))

const toSignal = (kind: LogSignalKind, fullLine: string): LogSignal => {
  const line = toQuote(fullLine)
  return line === fullLine ? { kind, line } : { kind, line, fullLine }
}

const classifyEvent = (line: string): LogSignalKind | undefined =>
  EVENT_PATTERNS.find(([, pattern]) => pattern.test(line))?.[0]

const classifyLine = (line: string): LogSignalKind | null => {
  const cause = FAILURE_CAUSES.find(({ pattern }) => pattern.test(line))?.signal
  // A damaged file is one reason why a log directory fails.
  if ((cause === undefined || cause === 'log-dir-failure') && hasDamageSignature(line)) return 'corrupt-data'
  return cause ?? classifyEvent(line) ?? null
}

/**
 * Matches the line that precedes an error in the metadata log. The error itself names no file, so only this line shows
 * that it concerns the metadata log.
 */
const METADATA_ERROR_PATTERN = /Got exception while starting SharedServer|Unexpected error in raft IO thread/

/** Puts the heading from the line before in front of an error, if the two together name a damaged file. */
const joinHeading = (heading: string | undefined, line: string): string =>
  heading !== undefined && hasDamageSignature(`${heading}: ${line}`) ? `${heading}: ${line}` : line

/** The most signals of damage that are kept. Kafka repeats a damaged file for every partition. */
const MAX_DAMAGE_SIGNALS = 50

const isNewDamage = (signals: readonly LogSignal[], line: string): boolean => {
  const damages = signals.filter(({ kind }) => kind === 'corrupt-data')
  return damages.length < MAX_DAMAGE_SIGNALS && damages.every((signal) => getFullLine(signal) !== line)
}

/**
 * Returns the signals of the latest process in `lines`, oldest first. A repeated signal appears once, but every fatal
 * line is kept with its cause. A finished log recovery is no signal. For a running one the newest line is kept, because
 * it shows the progress.
 */
export const parseLogSignals = (lines: readonly string[]): readonly LogSignal[] => {
  let signals: LogSignal[] = []
  let followsFatal = false
  let heading: string | undefined
  let isFetchError = false
  for (const [index, rawLine] of lines.entries()) {
    // A line may quote a file of zeros.
    const text = shortenLogLine(rawLine.replaceAll('\0', ''), MAX_MATCHED_CHARS)
    const line = joinHeading(heading, text)
    heading = METADATA_ERROR_PATTERN.exec(text)?.[0]

    if (PROCESS_START_PATTERN.test(line)) signals = []
    if (RECOVERY_DONE_PATTERN.test(line)) signals = signals.filter((signal) => signal.kind !== 'log-recovery')
    if (isStackFrame(line)) continue

    const kind: LogSignalKind | null = classifyLine(line) ?? (followsFatal && CAUSE_PATTERN.test(line) ? 'fatal' : null)
    followsFatal = kind === 'fatal'

    // Corruption that is reported by a replica fetcher is in the leader's copy, not on this broker's disk. It may be
    // named in the fetcher's own line or in the next one.
    const isLeadersDamage = isFetchError && kind === 'corrupt-data'
    isFetchError = INVALID_FETCH_PATTERN.test(line)
    if (kind === null || isLeadersDamage || (isFetchError && kind === 'corrupt-data')) continue

    // Most container images run kafka-storage before the broker. If that tool fails, it exits with just this one
    // line, so the line is also the fatal one.
    if (findFailureCause(kind)?.onlyIfFatal && line.startsWith(UNCAUGHT_PREFIX)) signals.push(toSignal('fatal', line))

    // Other threads go on loading after an error, and must not hide it as the last signal.
    if (kind === 'log-recovery' && signals.some((signal) => signal.kind === 'fatal')) continue
    // A KRaft broker loads its logs only once it has registered, so an earlier refusal of that is over.
    if (kind === 'log-recovery')
      signals = signals.filter((signal) => signal.kind !== kind && signal.kind !== 'node-exists')

    const last = signals.at(-1)
    if (last?.kind !== kind || (kind === 'fatal' && getFullLine(last) !== line)) {
      const root = findRoot(lines, index)
      signals.push({ ...toSignal(kind, line), ...(root !== undefined && { root: toQuote(root) }) })
    } else if (kind === 'corrupt-data' && isNewDamage(signals, line)) signals.push(toSignal(kind, line))
  }
  return signals
}

export const TIMESTAMP_PATTERN = /(\d{4}-\d\d-\d\d)[T ](\d\d:\d\d:\d\d)/
const MAX_LOG_LINE_SKEW_MS = minutes(1)

/** Parses the time of a log line, or returns null. `zone` is Z for UTC, or empty for the zone of this machine. */
export const parseLogTime = (line: string, zone: 'Z' | '' = 'Z'): Instant | null => {
  const [, day, time] = TIMESTAMP_PATTERN.exec(line) ?? []
  return day === undefined ? null : parseInstant(`${day}T${time}${zone}`)
}

/**
 * Guesses the time zone of a log, since Log4j writes none. Containers have UTC, and processes the zone of this machine:
 * kdr takes the one in which the log ends last, but not in the future. Returns undefined if neither fits.
 */
const findLogZone = (lines: readonly string[], now: Instant): 'Z' | '' | undefined => {
  const last = lines.findLast((line) => TIMESTAMP_PATTERN.test(line)) ?? ''
  const getEnd = (zone: 'Z' | '') => parseLogTime(last, zone) ?? Number.POSITIVE_INFINITY
  return (['Z', ''] as const)
    .filter((each) => getEnd(each) < now + MAX_LOG_LINE_SKEW_MS)
    .sort((a, b) => getEnd(b) - getEnd(a))[0]
}

/** Lists when the lines with this pattern were logged. A line of a stack trace has the time of the line above it. */
export const listLogTimes = (lines: readonly string[], pattern: RegExp, now: Instant): readonly Instant[] => {
  const zone = findLogZone(lines, now)
  if (zone === undefined) return []
  let lastLineWithTime = ''
  return lines.flatMap((line) => {
    if (TIMESTAMP_PATTERN.test(line)) lastLineWithTime = line
    return pattern.test(line) ? (parseLogTime(lastLineWithTime, zone) ?? []) : []
  })
}

/**
 * Whether the node is out of file descriptors now. Only recent log lines count. If the problem persists there are some,
 * because Kafka logs the error continuously while a connection waits, and kdr's ping has just opened one.
 */
const isOutOfFiles = (lines: readonly string[], node: ClusterNode, now: Instant): boolean =>
  listLogTimes(lines, OPEN_FILES_PATTERN, now).some((at) => at >= limitToProcess(now - MAX_LOG_LINE_SKEW_MS, node))

/** Moves a time forward to the start of the process. Lines are read in whole seconds, so they may seem 1 s older. */
const limitToProcess = (since: Instant, { startedAt }: ClusterNode): Instant =>
  startedAt.known && startedAt.value !== null ? Math.max(since, startedAt.value - seconds(1)) : since

/** How far back kdr looks for repeated errors. A fetcher that gets no answer logs an error only every 30 s. */
const REPEAT_WINDOW_MS = minutes(2)

/** Returns the lines that the running process has logged within this time. */
export const listRecentLines = (
  lines: readonly string[],
  node: ClusterNode,
  now: Instant,
  window = REPEAT_WINDOW_MS,
) => {
  const zone = findLogZone(lines, now)
  const since = limitToProcess(now - window, node)
  const firstRecentIndex = zone === undefined ? -1 : lines.findIndex((line) => (parseLogTime(line, zone) ?? 0) >= since)
  return firstRecentIndex < 0 ? [] : lines.slice(firstRecentIndex)
}

/** Lists the repeated errors that can be why a running node fails. `readAt` is when kdr asked for the lines. */
export const listRepeatedErrors = (lines: readonly string[], node: ClusterNode, readAt: Instant) => {
  const zone = findLogZone(lines, readAt)
  return findOwnErrors(listRecentLines(lines, node, readAt), {
    readAt,
    startedAt: valueOrSafeChoice(node.startedAt, null),
    parseTime: (line) => parseLogTime(line, zone),
  }).map(({ text, leader }) => ({ text, leader }))
}

const findRecentErrors = (lines: readonly string[], node: ClusterNode, readAt: Instant) => {
  const repeatedErrors = listRepeatedErrors(lines, node, readAt)
  return repeatedErrors.length === 0 ? {} : { repeatedErrors }
}

/** A fetcher keeps failing if it has failed in each of the last three periods of this length. */
const FETCH_PERIOD_MS = seconds(3)

/** Errors from before the latest start of a broker or a quorum node belong to the outage that this start has ended. */
const computeErrorWindow = (nodes: readonly ClusterNode[], now: Instant): Millis => {
  const servers = nodes.filter(({ roles }) =>
    roles.some((role) => ['broker', 'controller', 'zookeeper'].includes(role)),
  )
  const ages = compact(listKnownValues(servers.map(({ startedAt }) => startedAt))).map((at) => now - at)
  return Math.max(RETRY_WINDOW_MS, Math.min(REPEAT_WINDOW_MS, ...ages.map((age) => age - RETRY_WINDOW_MS)))
}

/** Finds what a running server has repeated since the latest start of a server. */
const readRepeatedLines = (
  all: readonly string[],
  node: ClusterNode,
  nodes: readonly ClusterNode[],
  readAt: Instant,
) => {
  const zone = findLogZone(all, readAt)
  const lines = listRecentLines(all, node, readAt, computeErrorWindow(nodes, readAt))
  const repeatedLines = findRepeatedLines(lines, {
    readAt,
    startedAt: null,
    parseTime: (line) => parseLogTime(line, zone),
  })
  return repeatedLines.length === 0 ? {} : { repeatedLines }
}

const readServingErrors = (all: readonly string[], node: ClusterNode, now: Instant) => {
  // No period is older, so the other lines are searched only once.
  const candidates = listRecentLines(all, node, now, 3 * FETCH_PERIOD_MS)
  const tails = [1, 2, 3].map((count) => listRecentLines(candidates, node, now, count * FETCH_PERIOD_MS))
  return findPartitionErrors(
    all,
    tails.map((lines, at) => lines.slice(0, lines.length - (tails[at - 1]?.length ?? 0))),
  )
}

/** Finds what the log of a running broker shows about the settings that refuse clients. */
const findLoggedLimits = (lines: readonly string[], node: ClusterNode, now: Instant) => {
  const zone = findLogZone(lines, now)
  const refusals = findLoggedRefusals(listRecentLines(lines, node, now), (line) => parseLogTime(line, zone))
  return { ...(refusals.length > 0 && { refusals }), ...omitUndefined({ dynamicSettings: findDynamicSettings(lines) }) }
}

const QUORUM_UNREACHED_PATTERN =
  /Unable to send a heartbeat|Client session timed out|\[(?:RaftManager|(?:Node|Broker)ToController).{0,300}(?:could not be established|due to .{0,30}timeout)/

/** Whether the broker has failed to reach its quorum after a completed start, or for as far back as the lines go. */
const hasLostQuorum = (lines: readonly string[]): boolean => {
  const findLast = (pattern: RegExp) => lines.findLastIndex((line) => pattern.test(line))
  const startedIndex = findLast(STARTED_PATTERN)
  return startedIndex >= findLast(PROCESS_START_PATTERN) && findLast(QUORUM_UNREACHED_PATTERN) > startedIndex
}

/** Returns when a broker finished loading its logs, unless it has completed its start since. */
const findLoadEnd = (lines: readonly string[], now: Instant): Instant | undefined => {
  const since = lines.findLastIndex((line) => STARTED_PATTERN.test(line) || PROCESS_START_PATTERN.test(line))
  return listLogTimes(lines.slice(since + 1), RECOVERY_DONE_PATTERN, now).at(-1)
}

/** ZooKeeper and the Schema Registry log these lines once they serve. */
const SERVING_PATTERN =
  /Peer state changed: \w+ - broadcast|Using checkIntervalMs=|Server started, listening for requests/

/** Returns when the latest process in `lines` began to serve, or undefined if they do not show that. */
export const findServingTime = (lines: readonly string[], now: Instant): Instant | undefined => {
  const own = lines.slice(lines.findLastIndex((line) => PROCESS_START_PATTERN.test(line)) + 1)
  return [STARTED_PATTERN, SERVING_PATTERN].flatMap((pattern) => listLogTimes(own, pattern, now))[0]
}

/** Matches a line that shows a failed start, even if kdr has not read the beginning of that start. */
const FAILED_START_PATTERN = /Fatal error during \S+ startup|Exiting Kafka due to|Error starting the schema registry/

const hasLine = (lines: readonly string[], pattern: RegExp): boolean => lines.some((line) => pattern.test(line))

/**
 * Returns the first errors of a process that has ended during its start, or undefined if it may have served. Errors
 * after the first fatal line come from the shutdown, and do not count.
 */
export const findStartErrors = (all: readonly string[]): ClusterNode['startErrors'] => {
  const beginning = all.findLastIndex((line) => PROCESS_START_PATTERN.test(line))
  const lines = all.slice(beginning + 1).map((line) => shortenLogLine(line.replaceAll('\0', ''), MAX_MATCHED_CHARS))
  if (hasLine(lines, STARTED_PATTERN) || hasLine(lines, SERVING_PATTERN)) return undefined
  const isShortAndFailed = all.length < STOPPED_TAIL_LINES && findFinalError(lines) !== undefined
  if (beginning < 0 && !isShortAndFailed && !hasLine(lines, FAILED_START_PATTERN)) return undefined

  const isShutdown = (line: string) => ['fatal', 'controlled-shutdown'].includes(classifyEvent(line) ?? '')
  return findFirstErrors(lines, isShutdown).map(({ line, root }) => ({
    line: toQuote(line),
    ...(root !== undefined && { root: toQuote(root) }),
  }))
}

/**
 * Finds the error at the end of a stopped node's log, and the subjects of the first fatal error or else of that one.
 */
export const findExitErrors = (
  lines: readonly string[],
  settingKeys: readonly string[] = [],
): Pick<ClusterNode, 'finalError' | 'errorSubjects'> => {
  const finalError = findFinalError(lines)
  const since = lines.findLastIndex((line) => PROCESS_START_PATTERN.test(line) || STARTED_PATTERN.test(line))
  const isFatal = (line: string) => classifyEvent(shortenLogLine(line, MAX_MATCHED_CHARS)) === 'fatal'
  const fatal = lines.flatMap((line, at) => (at > since && isFatal(line) ? [at] : []))
  const final = finalError === undefined ? [] : [lines.findLastIndex((line) => line.includes(finalError.slice(0, 40)))]
  const errorSubjects = (fatal.length > 0 ? fatal : final)
    .map((at) => listErrorSubjects(lines, at, settingKeys))
    .find(({ length }) => length > 0)
  return omitUndefined({ finalError, errorSubjects })
}

/** Finds what the log of a node that does not serve shows beside its signals. */
const findLoggedErrors = (
  lines: readonly string[],
  node: ClusterNode,
  readAt: Instant,
  now: Instant,
): Partial<ClusterNode> => ({
  ...(isNodeDown(node) ? findExitErrors(lines, node.settingKeys) : findRecentErrors(lines, node, readAt)),
  // A node in a crash loop may run again, while the lines are those of its failed start.
  ...((isNodeDown(node) || hasLine(lines, FAILED_START_PATTERN)) &&
    omitUndefined({ startErrors: findStartErrors(lines) })),
  ...(isOutOfFiles(lines, node, now) && { isOutOfFiles: true }),
  ...(!isNodeDown(node) && hasLostQuorum(lines) && { hasLostQuorum: true }),
  ...(!isNodeDown(node) && omitUndefined({ logsLoadedAt: findLoadEnd(lines, now) })),
})

const withoutLoggedErrors = (node: ClusterNode): ClusterNode => {
  const {
    isOutOfFiles: _a,
    hasLostQuorum: _b,
    repeatedErrors: _c,
    servingErrors: _d,
    finalError: _e,
    logsLoadedAt: _f,
    startErrors: _g,
    errorSubjects: _h,
    refusals: _i,
    dynamicSettings: _j,
    repeatedLines: _k,
    ...rest
  } = node
  return rest
}

/** How many log lines are searched for signals. */
const RUNNING_TAIL_LINES = 200
/**
 * How many lines are searched for a broker that does not run. The cause may come before the stack traces of every
 * partition, and the log no longer changes.
 */
const STOPPED_TAIL_LINES = 5000
/** How many lines are searched for the beginning of a failed start. A refused login fills 8,000 lines a minute. */
const FAILED_START_TAIL_LINES = 50_000

/**
 * How many lines are searched for a server that runs. A broker logs only once that it has stopped fetching a partition,
 * and the consequences of a failure can push its cause far back.
 */
export const SERVING_TAIL_LINES = 3000

/** How long a survey waits for the log of a running controller or ZooKeeper server. */
const QUORUM_LOG_TIMEOUT_MS = seconds(2)

const isRunningQuorumNode = (node: ClusterNode): boolean => isQuorumOnly(node) && isKnownAs(node.state, 'running')

/** These lines are only shown, so a log that kdr cannot read leaves no question open. */
const readQuorumLog = async (context: SurveyContext, node: ClusterNode, nodes: readonly ClusterNode[]) => {
  const readAt = context.clock.now()
  const timeout = Math.min(QUORUM_LOG_TIMEOUT_MS, context.timeLeft('last'))
  const lines = await readKnown(context, timeout, `log of ${node.name}`, (signal) =>
    context.ports.platform.logs(node.name, { tail: SERVING_TAIL_LINES, previous: false }, signal),
  )
  return lines.known ? readRepeatedLines(omitProvokedLines(context, lines.value, false), node, nodes, readAt) : {}
}

const isExitedServer = (node: ClusterNode): boolean =>
  node.roles.some((role) => ['controller', 'zookeeper', 'schema-registry'].includes(role)) && isNodeDown(node)

/**
 * Returns the nodes with the signals from their logs. The log of a broker that is certainly up is read only if the
 * caller has asked for `all-signals`, or if its replicas do not catch up. Those logs and the quorum's are read in
 * queues of their own, so they delay neither each other nor the logs of failed brokers.
 */
export const readLogSignals = async (
  context: SurveyContext,
  nodes: Known<readonly ClusterNode[]>,
  brokers: Survey['brokers'],
  isStalled: (broker: number) => Promise<boolean>,
): Promise<Known<readonly ClusterNode[]>> => {
  if (!nodes.known) return nodes

  const { wants, base } = context
  const previousNodes = base?.members.known ? base.members.value : []
  const findPrevious = ({ name, uid }: ClusterNode) =>
    previousNodes.find((old) => old.name === name && uid.known && isKnownAs(old.uid, uid.value))
  // If the brokers are unknown, none counts as serving, and so every log is read.
  const serving = valueOrSafeChoice(brokers, []).filter(
    ({ registered, reachable }) => isKnownTrue(registered) && isKnownTrue(reachable),
  )
  const findServing = ({ name, state }: ClusterNode) =>
    isKnownAs(state, 'running') ? serving.find(({ member }) => isKnownAs(member, name)) : undefined

  const readNode = async (node: ClusterNode): Promise<ClusterNode> => {
    const withKeptSignals = wants('signals', 'all-signals')
      ? node
      : { ...node, signals: findPrevious(node)?.signals ?? node.signals }
    // Only the logs of brokers, of other servers that are down, and of pods that cannot start in a rollout have signals.
    if (!node.roles.includes('broker') && !isExitedServer(node) && node.rollout === undefined)
      return wants('all-signals') && isRunningQuorumNode(node)
        ? { ...withoutLoggedErrors(node), ...(await readQuorumLog(context, node, nodes.value)) }
        : withKeptSignals

    const broker = findServing(node)
    if (broker === undefined) {
      if (!wants('signals', 'all-signals')) {
        const { isOutOfFiles, hasLostQuorum, finalError, errorSubjects, startErrors, logsLoadedAt } =
          findPrevious(node) ?? {}
        return {
          ...withKeptSignals,
          ...omitUndefined({ isOutOfFiles, hasLostQuorum, finalError, errorSubjects, startErrors, logsLoadedAt }),
        }
      }
      const readAt = context.clock.now()
      const lines = await readLastStart(context, node)
      const errors = lines.known && findLoggedErrors(lines.value, node, readAt, context.clock.now())
      const noticed = lines.known && (await readNoticedFacts(context, node, nodes.value, lines.value))
      const signals = mapKnown(lines, parseLogSignals)
      return { ...withoutLoggedErrors(node), signals, ...errors, ...noticed }
    }

    const withoutOldErrors = withoutLoggedErrors(withKeptSignals)
    // If this survey does not read the stalled replicas again, keep the errors that the previous survey found for them.
    const earlierErrors = wants('stalls') ? {} : omitUndefined({ repeatedErrors: findPrevious(node)?.repeatedErrors })
    if (!wants('all-signals') && !(await isStalled(broker.id))) return { ...withoutOldErrors, ...earlierErrors }

    const readAt = context.clock.now()
    const [lines, cleanerLines] = await readServingLogs(context, node)
    const signals = wants('all-signals') ? mapKnown(lines, parseLogSignals) : withKeptSignals.signals
    noteIfUnread(
      context,
      'whether the brokers log errors, and their log cleaners work',
      lines.known ? cleanerLines : lines,
    )
    if (!lines.known) return { ...withoutLoggedErrors(node), signals }

    const processStartIndex = lines.value.findLastIndex((line) => PROCESS_START_PATTERN.test(line))
    const currentLines = lines.value.slice(processStartIndex + 1)
    const hasStart = processStartIndex >= 0 || currentLines.some((line) => STARTED_PATTERN.test(line))
    const replicaEvents = parseReplicaEvents(
      cleanerLines.known ? mergeCleanerLog(currentLines, cleanerLines.value, hasStart) : currentLines,
    )
    const errors = (await isStalled(broker.id)) ? findRecentErrors(currentLines, node, readAt) : earlierErrors
    const servingErrors = readServingErrors(currentLines, node, context.clock.now())
    return {
      ...withoutOldErrors,
      signals,
      replicaEvents,
      ...errors,
      ...findLoggedLimits(currentLines, node, context.clock.now()),
      ...readRepeatedLines(omitProvokedLines(context, currentLines, true), node, nodes.value, readAt),
      ...omitUndefined({ servingErrors }),
    }
  }

  const toQueue = (node: ClusterNode) => `${isQuorumOnly(node)} ${findServing(node) === undefined}`
  const queues = [...Map.groupBy(nodes.value, toQueue).values()]
  const readQueues = await Promise.all(queues.map((queue) => mapConcurrently(queue, 8, readNode)))
  const byName = new Map(readQueues.flat().map((node) => [node.name, node]))
  return mapKnown(nodes, (all) => all.map((node) => byName.get(node.name) ?? node))
}

/** Reads the main log and the log cleaner's log of the current process. Errors of earlier processes no longer apply. */
const readServingLogs = (context: SurveyContext, { name }: ClusterNode) => {
  const { platform } = context.ports
  const tail = SERVING_TAIL_LINES
  return Promise.all([
    readInWave(context, 'last', `log of ${name}`, (signal) => platform.logs(name, { tail, previous: false }, signal)),
    readInWave(context, 'last', `cleaner log of ${name}`, async (signal) =>
      context.wants('all-signals') ? ((await platform.cleanerLog?.(name, tail, signal)) ?? []) : [],
    ),
  ])
}

/** Looks further back than `end` for a diagnosis, because Kafka logs all its settings after a change of one. */
const readNoticedFacts = async (
  context: SurveyContext,
  node: ClusterNode,
  nodes: readonly ClusterNode[],
  end: readonly string[],
) => {
  if (!isKnownAs(node.state, 'running') || !context.wants('all-signals')) return {}
  const readAt = context.clock.now()
  const more = end.length < RUNNING_TAIL_LINES ? null : await readNodeLog(context, node, SERVING_TAIL_LINES)
  const lines = more?.known ? more.value : end
  const start = lines.findLastIndex((line) => PROCESS_START_PATTERN.test(line))
  return {
    ...findLoggedLimits(lines.slice(start + 1), node, context.clock.now()),
    ...readRepeatedLines(omitProvokedLines(context, lines, false), node, nodes, readAt),
  }
}

/** Reads the end of a node's log, and further back if that shows a failed start without its beginning. */
const readLastStart = async (context: SurveyContext, node: ClusterNode): Promise<Known<readonly string[]>> => {
  const tail = isKnownAs(node.state, 'running') ? RUNNING_TAIL_LINES : STOPPED_TAIL_LINES
  const end = await readNodeLog(context, node, tail)
  if (!end.known || end.value.length < tail) return end
  if (hasLine(end.value, PROCESS_START_PATTERN) || !hasLine(end.value, FAILED_START_PATTERN)) return end
  const whole = await readNodeLog(context, node, FAILED_START_TAIL_LINES)
  return whole.known ? whole : end
}

/**
 * Reads the last lines of the process that the survey saw, or of the one before it if there are none yet. Seconds may
 * have passed since the survey read the node's state, and a node in a crash loop may run again by now.
 */
const readNodeLog = (context: SurveyContext, node: ClusterNode, tail: number): Promise<Known<readonly string[]>> => {
  const { platform } = context.ports
  return readInWave(context, 'last', `log of ${node.name}`, async (signal) => {
    // Docker and systemd report a node as pending while it waits for its restart.
    const isRestarting = isKnownAs(node.state, 'pending') && node.lastExit.known && node.lastExit.value !== null
    const wasStopped = isKnownAs(node.state, 'stopped') || isRestarting
    const current = await platform.logs(node.name, { tail, previous: false, wasStopped }, signal)
    // A pod in a crash loop may have just restarted and not logged its error yet. Then read its previous log.
    const mayNotHaveFailedYet = node.rollout !== undefined && !isNodeDown(node) && parseLogSignals(current).length === 0
    return current.length > 0 && !mayNotHaveFailedYet
      ? current
      : platform.logs(node.name, { tail, previous: true }, signal)
  })
}
