// Finds brokers that "flap": they leave the cluster and come back, again and again. Between two absences they look
// healthy, and only logs show the history. To save time, kdr reads a log only if the broker has lately been away.
import { isKnownAs, isKnownFalse, known, valueOrSafeChoice } from '../model/known.ts'
import type { ClusterNode } from '../model/node.ts'
import type { Survey, SurveyedBroker } from '../model/survey.ts'
import { mapConcurrently } from '../ports/async.ts'
import { formatDuration, type Instant, type Millis, minutes, seconds } from '../units.ts'
import type { DiscoveryResult } from './discovery.ts'
import { listLogTimes, parseLogSignals, parseLogTime, TIMESTAMP_PATTERN } from './log-signals.ts'
import { noteIfUnread, readInWave, type SurveyContext } from './requests.ts'
import { listSeenNodes } from './seen-nodes.ts'

/** How many absences within `FLAP_WINDOW_MS` count as flapping. It ends once the broker has stayed for `CALM_MS`. */
const MIN_FLAPS = 3
export const FLAP_WINDOW_MS: Millis = minutes(10)
const CALM_MS: Millis = minutes(3)
const FLAPPING_TAIL_LINES = 5000

/**
 * These patterns match the end of a broker's session. With ZooKeeper, the line is in the broker's own log. With KRaft,
 * it is in the log of the leading controller.
 */
const ZOOKEEPER_SESSION_PATTERN = /\[ZooKeeperClient Kafka server\] Session expired/
const buildFencingPattern = (id: number): RegExp => new RegExp(`Fencing broker ${id} .*session has timed out`)

/**
 * Cuts a controller's log at the broker's last registration. The session of its previous process may time out after the
 * current one has started, but always before that one registers.
 */
const sinceRegistration = (log: readonly string[], id: number): readonly string[] =>
  log.slice(log.findLastIndex((line) => line.includes(`RegisterBrokerRecord(brokerId=${id},`)) + 1)

const readLog = async (context: SurveyContext, { name }: ClusterNode, previous: boolean) => {
  const read = (signal: AbortSignal) =>
    context.ports.platform.logs(name, { tail: FLAPPING_TAIL_LINES, previous }, signal)
  const log = await readInWave(context, 'last', `log of ${name}`, read)
  return valueOrSafeChoice(noteIfUnread(context, 'whether a broker flaps', log), [])
}

/** Reports flapping if the broker's sessions ended often, at the times in `ends`. Only its current process counts. */
const judgeSessionLosses = (
  ends: readonly Instant[],
  id: number,
  startedAt: Instant,
  now: Instant,
): SurveyedBroker['flaps'] => {
  const since = Math.max(startedAt, now - FLAP_WINDOW_MS)
  const times = ends.filter((at) => at >= since)
  if (times.length < MIN_FLAPS || now - Math.max(...times) > CALM_MS) return undefined
  const because = `broker ${id} flaps: its session ended ${times.length} times within ${formatDuration(FLAP_WINDOW_MS)}`
  return { kind: 'session', because }
}

/**
 * Reports flapping if the broker's previous process finished its start and crashed soon after. A process that never
 * finished its start does not count: that is a failed start. Nor does a broker that has now run longer than its
 * previous process, because it may have been repaired.
 */
const judgeCrashes = (
  previousLog: readonly string[],
  id: number,
  restarts: number,
  uptime: Millis,
): SurveyedBroker['flaps'] => {
  const signals = parseLogSignals(previousLog)
  const started = signals.find(({ kind }) => kind === 'started')
  if (started === undefined || signals.some(({ kind }) => kind === 'controlled-shutdown')) return undefined

  const cameUpAt = parseLogTime(started.line)
  const lastLoggedAt = parseLogTime(previousLog.findLast((line) => TIMESTAMP_PATTERN.test(line)) ?? '')
  if (cameUpAt === null || lastLoggedAt === null) return undefined

  const previousUptime = lastLoggedAt - cameUpAt
  // The broker counts as repaired only when it has outlived its previous process by a margin.
  if (previousUptime > FLAP_WINDOW_MS || uptime > previousUptime + seconds(90)) return undefined
  const last = signals.at(-1)
  const cause = last === undefined || last === started ? '' : `, and ended with: ${last.line}`
  const because = `broker ${id} flaps: it was restarted ${restarts} times. Its last process had come up${cause}`
  return { kind: 'crashes', because }
}

/**
 * Lists the brokers that are the preferred leader of a partition but do not lead it, which is a sign of a recent
 * absence.
 */
const listDisplacedBrokers = (partitions: Survey['partitions']): ReadonlySet<number> => {
  const ids = new Set<number>()
  for (const { replicas, leader } of valueOrSafeChoice(partitions, null)?.rows() ?? [])
    if (replicas[0] !== undefined && replicas[0] !== leader) ids.add(replicas[0])
  return ids
}

/** Returns a function that reads from a log when the sessions of one broker ended. */
const createSessionLogReader = (
  context: SurveyContext,
  discovered: DiscoveryResult,
  partitions: Survey['partitions'],
) => {
  const view = valueOrSafeChoice(discovered.coordination, null)
  if (view?.kind !== 'kraft') {
    const registrations = discovered.zookeeper === null ? [] : valueOrSafeChoice(discovered.zookeeper.registrations, [])
    return async ({ id, registered }: SurveyedBroker, node: ClusterNode, startedAt: Instant) => {
      const registeredAt = registrations.find((each) => each.id === id)?.since ?? 0

      // A broker has been away if it is not registered, or if it has registered lately and well after the start of its
      // process, which means that it had an earlier session.
      const wasAway =
        isKnownFalse(registered) ||
        (context.clock.now() - registeredAt < CALM_MS && registeredAt > startedAt + seconds(15))
      const log = wasAway ? await readLog(context, node, false) : []
      return listLogTimes(log, ZOOKEEPER_SESSION_PATTERN, context.clock.now())
    }
  }

  const leaderId = valueOrSafeChoice(view.leaderId, null)
  const leader = listSeenNodes(discovered.members, 'controller').find(
    ({ id }) => leaderId !== null && isKnownAs(id, leaderId),
  )
  const displaced = listDisplacedBrokers(partitions)
  let log: Promise<readonly string[]> | undefined

  return async ({ id }: SurveyedBroker) => {
    if (leader === undefined || !displaced.has(id)) return []
    log ??= readLog(context, leader, false)
    return listLogTimes(sinceRegistration(await log, id), buildFencingPattern(id), context.clock.now())
  }
}

/** Returns the brokers, with `flaps` set where a log shows that they flap. */
export const findFlappingBrokers = async (
  context: SurveyContext,
  discovered: DiscoveryResult,
  brokers: Survey['brokers'],
  partitions: Survey['partitions'],
): Promise<Survey['brokers']> => {
  if (!brokers.known || context.quick || !context.wants('signals') || !context.wants('brokers')) return brokers

  const now = context.clock.now()
  const readSessionLosses = createSessionLogReader(context, discovered, partitions)
  const judge = async (broker: SurveyedBroker): Promise<SurveyedBroker> => {
    const node = listSeenNodes(discovered.members, 'broker').find(({ name }) => isKnownAs(broker.member, name))
    if (!node?.startedAt.known || node.startedAt.value === null) return broker
    const startedAt = node.startedAt.value
    const [restarts, uptime] = [valueOrSafeChoice(node.restarts, 0), now - startedAt]
    const crashes =
      restarts >= MIN_FLAPS && uptime < FLAP_WINDOW_MS
        ? judgeCrashes(await readLog(context, node, true), broker.id, restarts, uptime)
        : undefined
    const flaps =
      crashes ?? judgeSessionLosses(await readSessionLosses(broker, node, startedAt), broker.id, startedAt, now)
    return flaps === undefined ? broker : { ...broker, flaps }
  }

  const judged = await mapConcurrently(brokers.value, 8, judge)
  // If all of them lose their sessions, the cause is the quorum or the network.
  const doAllLoseSessions = judged.length > 1 && judged.every(({ flaps }) => flaps?.kind === 'session')
  return doAllLoseSessions ? brokers : known(judged, brokers.by)
}
