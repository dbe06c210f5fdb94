// Keeps a slow broker from being taken for a dead one in a survey.
//
// Each request of a survey has only a share of its time, so that a hung broker delays it little. But a broker that
// misses that timeout may only be in a long garbage collection, or wait for an election of the quorum's leader. kdr
// then waits for it for the rest of the survey's time, and takes the survey again.
import { onCode } from '../errors.ts'
import { isKnownAs, isKnownTrue, isUnknownBecause, valueOrSafeChoice } from '../model/known.ts'
import { isNodeDown } from '../model/node.ts'
import { findNodeByName, mayBeElecting, type Survey } from '../model/survey.ts'
import { createSharedSignal } from '../ports/async.ts'
import type { BrokerPing } from '../ports/kafka.ts'
import { poll } from '../ports/retry.ts'
import type { ReadPorts } from '../ports/world.ts'
import { type Millis, seconds } from '../units.ts'
import type { SurveyTaker } from './observe.ts'
import { readKnown } from './requests.ts'
import { listSeenNodes } from './seen-nodes.ts'

/** Access to the same cluster, with requests that may take most of a survey's time. */
interface SlowAccess extends Pick<ReadPorts, 'clock' | 'kafka'> {
  readonly observe: SurveyTaker
}

/**
 * Lists the addresses of the registered brokers that timed out. If no broker has answered, kdr may not know which are
 * registered. It then takes those that run according to the platform.
 */
const listSilentEndpoints = ({ brokers, members: nodes }: Survey): readonly string[] => {
  const all = valueOrSafeChoice(brokers, [])
  const silent = all.filter(({ reachable }) => isUnknownBecause(reachable, 'timeout'))
  if (all.some(({ registered, reachable }) => registered.known || isKnownTrue(reachable)))
    return silent.flatMap(({ registered, endpoint }) => (isKnownTrue(registered) ? (endpoint ?? []) : []))
  return listSeenNodes(nodes, 'broker')
    .filter(({ name, state }) => isKnownAs(state, 'running') && silent.some(({ member }) => isKnownAs(member, name)))
    .flatMap(({ addresses }) => addresses.slice(0, 1))
}

/** Stands for the leader of the quorum in a list of silent addresses. */
const QUORUM_LEADER = 'quorum leader'

/** Whether ZooKeeper may be in an election: a majority answers without a leader. */
const mayZooKeeperBeElecting = (now: Survey): boolean => {
  const view = valueOrSafeChoice(now.coordination, null)
  if (view?.kind !== 'zookeeper' || isKnownTrue(view.quorum) || !view.majority?.known) return false
  const answering = view.servers.filter(({ member, mode }) => {
    const node = findNodeByName(now, member)
    return mode.known && (node === undefined || !isNodeDown(node))
  })
  return answering.length >= view.majority.value
}

/** Lists what kdr could wait for: the quorum's leader during an election, and otherwise the silent brokers. */
const listSilent = (now: Survey): readonly string[] =>
  mayBeElecting(now) || mayZooKeeperBeElecting(now) ? [QUORUM_LEADER] : listSilentEndpoints(now)

/**
 * How long kdr waits for ZooKeeper's election, which takes about 1.5 s. Servers that cannot elect still answer, so a
 * longer wait would only delay the repair.
 */
const ZOOKEEPER_ELECTION_TIMEOUT_MS = seconds(4)

const waitForZooKeeperLeader = ({ clock, observe }: SlowAccess, now: Survey, signal: AbortSignal) => {
  const hasEnded = async () => !mayZooKeeperBeElecting(await observe(['coordination'], now, signal))
  return poll(clock, hasEnded, { until: (has) => has, every: seconds(0.25), signal })
}

const waitForQuorumLeader = ({ clock, kafka }: SlowAccess, signal: AbortSignal) => {
  const hasLeader = async () =>
    ((await kafka.quorum(null, signal).catch(onCode(null, 'no-quorum-leader')))?.leaderId ?? -1) >= 0
  return poll(clock, hasLeader, { until: (has) => has, every: seconds(0.25), signal })
}

/**
 * Whether the broker has answered the ping. A handshake that failed on an expired certificate counts too, because a
 * second survey can then report that cause.
 */
const hasAnswered = ({ answer, certificateExpiredAt }: BrokerPing): boolean =>
  answer === 'ready' || certificateExpiredAt !== undefined

/**
 * Waits for these brokers, and returns whether all have answered. The wait also ends when Metadata no longer lists
 * them.
 */
const waitForAnswers = async ({ clock, kafka }: SlowAccess, endpoints: readonly string[], limit: AbortSignal) => {
  const ended = new AbortController()
  const signal = createSharedSignal(limit, ended.signal)
  const isAnyListed = async () =>
    (await kafka.partialMetadata([], signal)).brokers.some(({ endpoint }) => endpoints.includes(endpoint))
  return Promise.race([
    kafka.ping(endpoints, signal).then((pings) => pings.every(hasAnswered)),
    poll(clock, isAnyListed, { until: (isListed) => !isListed, every: seconds(1), signal }).then(() => false),
  ]).finally(() => ended.abort())
}

/**
 * Wraps the function that takes surveys, so that it waits once whenever a broker newly falls silent. It does not wait
 * if the survey only refreshes parts of an earlier one (`base`), as happens while a step polls for a result.
 */
export const withWaitForSlowBrokers = (
  observe: SurveyTaker,
  slowAccess: SlowAccess,
  usualTimeout: Millis,
  firstTimeout = usualTimeout,
): SurveyTaker => {
  const { clock } = slowAccess
  let waitedFor: readonly string[] = []
  let nextTimeout = firstTimeout

  return async (aspects, base, signal, ...rest) => {
    const timeout = nextTimeout
    nextTimeout = usualTimeout
    const began = clock.monotonic()
    const now = await observe(aspects, base, signal, ...rest)
    if (base !== null || !now.brokers.known) return now

    const silent = listSilent(now)
    const newlySilent = silent.filter((endpoint) => !waitedFor.includes(endpoint))
    waitedFor = silent
    const surveyDuration = clock.monotonic() - began
    const isElection = newlySilent.includes(QUORUM_LEADER)

    // If the broker stays silent, a second survey takes as long as the first, so it is repeated only if there is time
    // for that. After an election it is always repeated, because the first is outdated.
    const alwaysRepeats = isElection || 3 * surveyDuration < timeout

    const waitLimit = timeout - (alwaysRepeats ? 2 : 1) * surveyDuration
    if (newlySilent.length === 0 || waitLimit <= 0) return now

    const scope = { clock, surveySignal: signal }
    const answered = mayZooKeeperBeElecting(now)
      ? await readKnown(scope, Math.min(waitLimit, ZOOKEEPER_ELECTION_TIMEOUT_MS), 'srvr', (limit) =>
          waitForZooKeeperLeader(slowAccess, now, limit),
        )
      : await readKnown(scope, waitLimit, 'ApiVersions', (limit) =>
          isElection ? waitForQuorumLeader(slowAccess, limit) : waitForAnswers(slowAccess, newlySilent, limit),
        )
    if (!isKnownTrue(answered) && !alwaysRepeats) return now

    // A broker that has answered late may be slow again, so it is surveyed with the longer timeouts.
    const secondSurvey = await (isKnownTrue(answered) && !isElection ? slowAccess.observe : observe)(
      aspects,
      base,
      signal,
      ...rest,
    )
    // A broker that only the second survey found silent has not been waited for yet.
    waitedFor = listSilent(secondSurvey).filter((each) => silent.includes(each))
    return secondSurvey
  }
}
