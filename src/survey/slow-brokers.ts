// Slow is not dead. A request has only a share of a survey's time, so that a hung broker costs little. But a broker may
// be in a long garbage collection, or wait for an election: it gets the rest of the time, and kdr then looks again.
import { onCode } from '../errors.ts'
import { isKnownAs, isKnownTrue, isUnknownBecause, valueOr } from '../model/known.ts'
import { filterNodesByRole } from '../model/node.ts'
import { mayBeElecting, type Survey } from '../model/survey.ts'
import { poll } from '../ports/retry.ts'
import type { ReadPorts } from '../ports/world.ts'
import { type Millis, seconds } from '../units.ts'
import type { SurveyTaker } from './observe.ts'
import { readKnown } from './requests.ts'

/** The same cluster, with requests that may take most of a survey's time. */
interface SlowAccess extends Pick<ReadPorts, 'clock' | 'kafka'> {
  readonly observe: SurveyTaker
}

const listSilentEndpoints = ({ brokers }: Survey): readonly string[] =>
  valueOr(brokers, []).flatMap(({ registered, reachable, endpoint }) =>
    isKnownTrue(registered) && isUnknownBecause(reachable, 'timeout') ? (endpoint ?? []) : [],
  )

/** No broker has answered, so none is known as registered. But the platform runs one that may still answer. */
const areAllSlow = ({ brokers, members: nodes }: Survey): boolean => {
  const all = valueOr(brokers, [])
  const running = filterNodesByRole(nodes, 'broker').filter(({ state }) => isKnownAs(state, 'running'))
  return (
    all.every(({ registered, reachable }) => !registered.known && !isKnownTrue(reachable)) &&
    all.some(
      ({ reachable, member }) =>
        isUnknownBecause(reachable, 'timeout') && running.some(({ name }) => isKnownAs(member, name)),
    )
  )
}

const ANY_BROKER = 'any broker'
const QUORUM_LEADER = 'quorum leader'

/** Who may still answer: endpoints, or one of the two above. */
const listSilent = (now: Survey): readonly string[] => {
  if (areAllSlow(now)) return [ANY_BROKER]
  return mayBeElecting(now) ? [QUORUM_LEADER] : listSilentEndpoints(now)
}

const waitForQuorumLeader = ({ clock, kafka }: SlowAccess, signal: AbortSignal) => {
  const hasLeader = async () =>
    ((await kafka.quorum(null, signal).catch(onCode(null, 'no-quorum-leader')))?.leaderId ?? -1) >= 0
  return poll(clock, hasLeader, { until: (has) => has, every: seconds(0.25), signal })
}

/** Whether all of them have answered. The wait also ends when the cluster has given them up. */
const waitForAnswers = async ({ clock, kafka }: SlowAccess, endpoints: readonly string[], limit: AbortSignal) => {
  if (endpoints.includes(ANY_BROKER)) return (await kafka.partialMetadata([], limit)).brokers.length > 0
  const ended = new AbortController()
  const signal = AbortSignal.any([limit, ended.signal])
  const isAnyListed = async () =>
    (await kafka.partialMetadata([], signal)).brokers.some(({ endpoint }) => endpoints.includes(endpoint))
  return Promise.race([
    kafka.ping(endpoints, signal).then((pings) => pings.every(({ answer }) => answer === 'ready')),
    poll(clock, isAnyListed, { until: (isListed) => !isListed, every: seconds(1), signal }).then(() => false),
  ]).finally(() => ended.abort())
}

/** Waits once for each silence, and never in the partial surveys of a waiting step. */
export const withWaitForSlowBrokers = (observe: SurveyTaker, slow: SlowAccess, timeout: Millis): SurveyTaker => {
  const { clock } = slow
  let waitedFor: readonly string[] = []
  return async (aspects, base, signal, ...rest) => {
    const began = clock.monotonic()
    const now = await observe(aspects, base, signal, ...rest)
    if (base !== null || !now.brokers.known) return now
    const silent = listSilent(now)
    const fresh = silent.filter((endpoint) => !waitedFor.includes(endpoint))
    waitedFor = silent
    const took = clock.monotonic() - began
    if (fresh.length === 0 || took >= timeout) return now
    // Without an answer, a second survey takes as long as the first.
    const hasTimeToRepeat = 3 * took < timeout
    const left = timeout - (hasTimeToRepeat ? 2 : 1) * took
    const isElection = fresh.includes(QUORUM_LEADER)
    const answered = await readKnown({ clock, surveySignal: signal }, left, 'ApiVersions', (limit) =>
      isElection ? waitForQuorumLeader(slow, limit) : waitForAnswers(slow, fresh, limit),
    )
    if (!isKnownTrue(answered) && !hasTimeToRepeat) return now
    const later = await (isKnownTrue(answered) && !isElection ? slow.observe : observe)(aspects, base, signal, ...rest)
    waitedFor = listSilent(later)
    return later
  }
}
