// Finds the cause of a failure in the log of a node of any role, and the words to quote for it.
import { FAILURE_CAUSES, type FailureCause } from '../../model/failure-causes.ts'
import { type ClusterNode, isNodeDown, type LoggedError, type LogSignal } from '../../model/node.ts'
import { hasDied } from '../survey-views.ts'

/** Matches the log of a broker that could not reach the metadata quorum. It can start once the quorum is back. */
export const NO_QUORUM_PATTERN = /ZooKeeperClientTimeoutException|unable to register with the controller quorum/

/** Drops the signals up to the last completed start. Those errors did not stop the node. */
export const listSignalsSinceStart = (signals: readonly LogSignal[]): readonly LogSignal[] =>
  signals.slice(signals.findLastIndex(({ kind }) => kind === 'started') + 1)

const stripCausedBy = (line: string): string => line.replace(/^Caused by: /, '')

const getExceptionMessage = (line: string): string => stripCausedBy(line).replace(/^[\w.$]+: /, '')

/** Quotes a line with the root of its stack trace, unless the line already has the root's message. */
const quoteWithRoot = ({ line, root = line }: LoggedError): string =>
  line.includes(getExceptionMessage(root))
    ? stripCausedBy(line)
    : `${stripCausedBy(line)}, caused by ${stripCausedBy(root)}`

export interface LoggedCause {
  readonly cause: FailureCause
  readonly line: string
}

/** Returns the known cause in these signals that comes first in `FAILURE_CAUSES`. */
export const findLoggedCause = (signals: readonly LogSignal[], died = hasDied(signals)): LoggedCause | undefined =>
  FAILURE_CAUSES.flatMap((cause) => {
    const ofCause = signals.filter(({ kind }) => kind === cause.signal)
    const signal = ofCause.findLast(({ root }) => root !== undefined) ?? ofCause.at(-1)
    return signal === undefined || (cause.onlyIfFatal && !died) ? [] : [{ cause, line: quoteWithRoot(signal) }]
  })[0]

/** Matches the fatal lines that only say that the process gives up. */
const GIVING_UP_PATTERN =
  /Exiting Kafka due to|Fatal error during|Received a fatal error while|CancellationException|exiting abnormally|initialization of VM|Could not create the Java|A JNI error|fatal fault: caught exception|Exiting JVM/

/** Quotes the innermost exception of the first fatal error. Later ones come from the shutdown that it has begun. */
export const quoteFatalError = (signals: readonly LogSignal[]): string | undefined => {
  const roots = signals.flatMap(({ kind, line, root = line }) => (kind === 'fatal' ? [stripCausedBy(root)] : []))
  return roots.find((root) => !GIVING_UP_PATTERN.test(root)) ?? roots.at(-1)
}

/** Picks the signal that best explains the exit of a node, with the words to quote as its line. */
export const pickCauseSignal = (signals: readonly LogSignal[]): LogSignal | undefined => {
  const logged = findLoggedCause(signals, true)
  if (logged !== undefined) return { kind: logged.cause.signal, line: logged.line }
  const line = quoteFatalError(signals)
  const other = signals.findLast(({ kind }) => kind === 'corrupt-data' || kind === 'node-exists')
  return other ?? (line === undefined ? undefined : { kind: 'fatal', line })
}

/** Whether the process is known to have ended by itself with an error. A Unix signal gives a code of 128 or more. */
export const hasExitedWithError = (node: ClusterNode): boolean => {
  if (!node.lastExit.known || !isNodeDown(node)) return false
  const code = node.lastExit.value?.code ?? 0
  return code > 0 && code < 128
}

/** Returns the known cause with which the log ends after an error exit. The JVM logs no fatal line of Kafka. */
export const findFinalCause = (node: ClusterNode): LoggedCause | undefined => {
  const line = findUnrecognisedError(node)
  const cause = line === undefined ? undefined : FAILURE_CAUSES.find(({ pattern }) => pattern.test(line))
  return line === undefined || cause === undefined ? undefined : { cause, line: stripCausedBy(line) }
}

/** Returns the error at the end of the log of a process that has exited with an error code. */
const findUnrecognisedError = (node: ClusterNode): string | undefined =>
  hasExitedWithError(node) ? node.finalError : undefined

const COMPARED_CHARS = 200

/** Quotes the parts of an error that `quoted` lacks, or returns null if it adds nothing. */
const quoteNewParts = ({ line, root }: LoggedError, quoted: string): string | null => {
  // Quotes of one long line may be cut at different places.
  const isNew = (text: string) =>
    !GIVING_UP_PATTERN.test(text) && !quoted.includes(getExceptionMessage(text).slice(0, COMPARED_CHARS))
  if (root === undefined || !isNew(root)) return isNew(line) ? line : null
  return isNew(line) ? quoteWithRoot({ line, root }) : stripCausedBy(root)
}

const addFirstErrors = ({ startErrors = [] }: ClusterNode, cause: string): string =>
  startErrors.reduce((quoted, error, at) => {
    const text = quoteNewParts(error, quoted)
    return text === null ? quoted : `${quoted}; ${at === 0 ? 'its first error' : 'it then repeated'}: ${text}`
  }, cause)

/**
 * Adds to `cause` the first errors of a failed start, and the port, file or setting that it omits. The last words of a
 * process often name only a consequence.
 */
export const addStartErrors = (node: ClusterNode, cause: string): string => {
  const quoted = addFirstErrors(node, cause)
  const missing = (node.errorSubjects ?? []).filter((subject) => !quoted.includes(subject.replace(/^port /, '')))
  return missing.length === 0 ? quoted : `${quoted} (the error concerns ${missing.join(', ')})`
}

/** Whether the node has exited because it did not reach the quorum, and has logged no reason for that. */
export const hasOnlyMissedQuorum = (node: ClusterNode): boolean => {
  const line = findLastWords(node) ?? ''
  return NO_QUORUM_PATTERN.test(line) && addFirstErrors(node, line) === line
}

const findLastWords = (node: ClusterNode): string | undefined => {
  if (!node.signals.known) return undefined
  const signals = listSignalsSinceStart(node.signals.value)
  if (hasDied(signals)) return pickCauseSignal(signals)?.line
  // The JVM may end without a fatal line of Kafka when it gets no memory.
  const logged = findLoggedCause(signals)
  const lacksMemory = logged?.cause.kind === 'oom' || logged?.cause.kind === 'memory-maps'
  return lacksMemory ? logged?.line : findUnrecognisedError(node)
}

/** Quotes from its log why the node has exited. Undefined if the log has no error, or was not read. */
export const findExitCause = (node: ClusterNode): string | undefined => {
  const cause = findLastWords(node) ?? node.startErrors?.map(quoteWithRoot)[0]
  return cause === undefined ? undefined : addStartErrors(node, cause)
}
