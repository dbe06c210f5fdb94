// Finds the cause of a node's exit in its log. This works for brokers, controllers and ZooKeeper servers. A "signal" is
// a log line that kdr has recognised (`LogSignal`).
import { valueOr } from '../../model/known.ts'
import { type ClusterNode, isNodeDown, type LogSignal } from '../../model/node.ts'
import { hasDied } from '../survey-views.ts'

/** Picks the last signal with a known cause, or else the last fatal line, which is the root of its stack trace. */
export const pickCauseSignal = (signals: readonly LogSignal[]): LogSignal | undefined => {
  const causes = signals.filter(({ kind }) => !['started', 'log-recovery', 'controlled-shutdown'].includes(kind))
  return causes.findLast(({ kind }) => kind !== 'fatal') ?? causes.at(-1)
}

/**
 * Returns the error at the end of the log, if the process has ended by itself with an error code. A code of 128 or more
 * means that the process was ended by a Unix signal.
 */
export const findUnrecognisedError = (node: ClusterNode): string | undefined => {
  const code = valueOr(node.lastExit, null)?.code ?? 0
  return isNodeDown(node) && code > 0 && code < 128 ? node.finalError : undefined
}

/**
 * Returns the log line that says why the node has exited, if there is one. A client can make a working node log most of
 * these errors, so they count only if the log also says that the node died.
 */
export const findExitCause = (node: ClusterNode): string | undefined => {
  const all = valueOr(node.signals, [])
  const signals = all.slice(all.findLastIndex(({ kind }) => kind === 'started') + 1)
  if (hasDied(signals)) return pickCauseSignal(signals)?.line
  return signals.findLast(({ kind }) => kind === 'out-of-memory')?.line ?? findUnrecognisedError(node)
}
