// Marks the running nodes that have been crashing. A node in a crash loop may register and answer for a moment at each
// start, so it counts as healed only once one process has served for the stability interval.
import { omitUndefined } from '../collections.ts'
import { isKnownAs, type Known, known, mapKnown, valueOrSafeChoice } from '../model/known.ts'
import { CLEAN_EXIT_CODES, type ClusterNode, MIN_LOOP_RESTARTS, type PreviousExit } from '../model/node.ts'
import { mapConcurrently } from '../ports/async.ts'
import { minutes } from '../units.ts'
import { findExitErrors, findServingTime, findStartErrors, parseLogSignals } from './log-signals.ts'
import { type CrashHistory, readInWave, type SurveyContext } from './requests.ts'

/** How long a start is taken to last if the log does not say when it ended, as with the level WARN. */
const UNLOGGED_START_MS = minutes(2)
/** kdr reads no log of a process that has run for this long beyond the interval. The kubelet forgets crashes then too. */
const LONG_RUN_MS = minutes(10)
const CRASH_TAIL_LINES = 5000

/** Whether the platform has restarted the node after an error of its own, or repeatedly after any unclean end. */
const wasRestartedAfterCrash = ({ restartPolicy, restarts, lastExit, roles }: ClusterNode): boolean => {
  if (restartPolicy === 'never' || roles.includes('service') || roles.includes('connect')) return false
  // Docker soon forgets how a process has ended.
  const code = lastExit.known ? lastExit.value?.code : null
  if (code === undefined || CLEAN_EXIT_CODES.includes(code)) return false
  return valueOrSafeChoice(restarts, 0) >= (code !== null && code < 128 ? 1 : MIN_LOOP_RESTARTS)
}

const readCrashLog = (context: SurveyContext, { name }: ClusterNode, previous: boolean) =>
  readInWave(context, 'last', `log of ${name}`, (signal) =>
    context.ports.platform.logs(name, { tail: CRASH_TAIL_LINES, previous }, signal),
  )

const toPreviousExit = (node: ClusterNode, log: Known<readonly string[]>): PreviousExit | undefined =>
  log.known
    ? {
        signals: mapKnown(log, parseLogSignals),
        ...findExitErrors(log.value, node.settingKeys),
        ...omitUndefined({ startErrors: findStartErrors(log.value) }),
      }
    : undefined

/** Adds what the logs show of the node's running process. Each fact is read only until it is known. */
const completeHistory = async (context: SurveyContext, node: ClusterNode, history: CrashHistory) => {
  const [servesSince, previousExit] = await Promise.all([
    history.servesSince ??
      readCrashLog(context, node, false).then((log) =>
        log.known ? findServingTime(log.value, context.clock.now()) : undefined,
      ),
    history.previousExit ?? readCrashLog(context, node, true).then((log) => toPreviousExit(node, log)),
  ])
  return { ...history, ...omitUndefined({ servesSince, previousExit }) }
}

const markNode = async (context: SurveyContext, node: ClusterNode): Promise<ClusterNode> => {
  const { crashHistories: histories = new Map<string, CrashHistory>(), settings, clock } = context
  const { stability = 0 } = settings
  const earlier = histories.get(node.name)
  if (earlier === undefined && !wasRestartedAfterCrash(node)) return node

  const uid = valueOrSafeChoice(node.uid, null)
  const kept = earlier?.uid === uid ? earlier : { uid }
  histories.set(node.name, kept)
  const startedAt = isKnownAs(node.state, 'running') ? valueOrSafeChoice(node.startedAt, null) : null
  if (startedAt === null) return node

  const history = clock.now() - startedAt < LONG_RUN_MS + stability ? await completeHistory(context, node, kept) : kept
  histories.set(node.name, history)
  if (clock.now() - Math.max(startedAt, history.servesSince ?? startedAt + UNLOGGED_START_MS) < stability)
    return { ...node, hasBeenCrashing: true, ...omitUndefined({ previousExit: history.previousExit }) }
  if (history.servesSince !== undefined && !wasRestartedAfterCrash(node)) histories.delete(node.name)
  return node
}

/** Returns the nodes, with `hasBeenCrashing` where it applies. Without a stability interval, it applies to none. */
export const markCrashingNodes = async (
  context: SurveyContext,
  nodes: Known<readonly ClusterNode[]>,
): Promise<Known<readonly ClusterNode[]>> =>
  nodes.known && context.settings.stability && context.wants('members', 'signals')
    ? known(await mapConcurrently(nodes.value, 8, (node) => markNode(context, node)), nodes.by)
    : nodes
