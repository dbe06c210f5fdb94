// Slow is not dead. A request has only a share of a survey's time, so that a hung broker costs little. But a broker may
// be in a long garbage collection, or wait for an election: it gets the rest of the time, and kdr then looks again.
import { onCode } from '../errors.ts'
import { isKnownAs, isKnownTrue, isUnknownBecause, valueOr } from '../model/known.ts'
import { filterNodesByRole } from '../model/node.ts'
import { mayBeElecting, type Survey } from '../model/survey.ts'
import type { BrokerPing } from '../ports/kafka.ts'
import { poll } from '../ports/retry.ts'
import type { ReadPorts } from '../ports/world.ts'
import { type Millis, seconds } from '../units.ts'
import type { SurveyTaker } from './observe.ts'
import { readKnown } from './requests.ts'

/** The same cluster, with requests that may take most of a survey's time. */
interface SlowAccess extends Pick<ReadPorts, 'clock' | 'kafka'> {
  readonly observe: SurveyTaker
}

/** If no broker has answered, none may be known as registered. Then those count that the platform runs. */
const listSilentEndpoints = ({ brokers, members: nodes }: Survey): readonly string[] => {
  const all = valueOr(brokers, [])
  const silent = all.filter(({ reachable }) => isUnknownBecause(reachable, 'timeout'))
  if (all.some(({ registered, reachable }) => registered.known || isKnownTrue(reachable)))
    return silent.flatMap(({ registered, endpoint }) => (isKnownTrue(registered) ? (endpoint ?? []) : []))
  return filterNodesByRole(nodes, 'broker')
    .filter(({ name, state }) => isKnownAs(state, 'running') && silent.some(({ member }) => isKnownAs(member, name)))
    .flatMap(({ addresses }) => addresses.slice(0, 1))
}

const QUORUM_LEADER = 'quorum leader'

const listSilent = (now: Survey): readonly string[] => (mayBeElecting(now) ? [QUORUM_LEADER] : listSilentEndpoints(now))

const waitForQuorumLeader = ({ clock, kafka }: SlowAccess, signal: AbortSignal) => {
  const hasLeader = async () =>
    ((await kafka.quorum(null, signal).catch(onCode(null, 'no-quorum-leader')))?.leaderId ?? -1) >= 0
  return poll(clock, hasLeader, { until: (has) => has, every: seconds(0.25), signal })
}

/** An expired certificate is an answer, too: only a survey that waits for the handshake can name it. */
const hasAnswered = ({ answer, certificateExpiredAt }: BrokerPing): boolean =>
  answer === 'ready' || certificateExpiredAt !== undefined

/** Whether all of them have answered. The wait also ends when the cluster has given them up. */
const waitForAnswers = async ({ clock, kafka }: SlowAccess, endpoints: readonly string[], limit: AbortSignal) => {
  const ended = new AbortController()
  const signal = AbortSignal.any([limit, ended.signal])
  const isAnyListed = async () =>
    (await kafka.partialMetadata([], signal)).brokers.some(({ endpoint }) => endpoints.includes(endpoint))
  return Promise.race([
    kafka.ping(endpoints, signal).then((pings) => pings.every(hasAnswered)),
    poll(clock, isAnyListed, { until: (isListed) => !isListed, every: seconds(1), signal }).then(() => false),
  ]).finally(() => ended.abort())
}

/** Waits once for each silence, and never in the partial surveys of a waiting step. */
export const withWaitForSlowBrokers = (
  observe: SurveyTaker,
  slow: SlowAccess,
  usualTimeout: Millis,
  firstTimeout = usualTimeout,
): SurveyTaker => {
  const { clock } = slow
  let waitedFor: readonly string[] = []
  let nextTimeout = firstTimeout
  return async (aspects, base, signal, ...rest) => {
    const timeout = nextTimeout
    nextTimeout = usualTimeout
    const began = clock.monotonic()
    const now = await observe(aspects, base, signal, ...rest)
    if (base !== null || !now.brokers.known) return now
    const silent = listSilent(now)
    const fresh = silent.filter((endpoint) => !waitedFor.includes(endpoint))
    waitedFor = silent
    const took = clock.monotonic() - began
    const isElection = fresh.includes(QUORUM_LEADER)
    // Without an answer, a second survey takes as long as the first. After an election, the first is always outdated.
    const repeats = isElection || 3 * took < timeout
    const left = timeout - (repeats ? 2 : 1) * took
    if (fresh.length === 0 || left <= 0) return now
    const answered = await readKnown({ clock, surveySignal: signal }, left, 'ApiVersions', (limit) =>
      isElection ? waitForQuorumLeader(slow, limit) : waitForAnswers(slow, fresh, limit),
    )
    if (!isKnownTrue(answered) && !repeats) return now
    const later = await (isKnownTrue(answered) && !isElection ? slow.observe : observe)(aspects, base, signal, ...rest)
    waitedFor = listSilent(later).filter((each) => silent.includes(each))
    return later
  }
}
