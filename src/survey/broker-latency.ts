// Finds brokers that answer much more slowly than the others, even if the platform shows their processes as healthy.
// This runs beside a survey.
//
// 1. While the survey runs, kdr pings all brokers at the same moment, in rounds.
// 2. A ping is late if it takes both a noticeable time and a multiple of the other brokers' time in its round. A busy
//    machine or a slow network at kdr's end delays all pings alike, so it makes none late.
// 3. A late ping makes its broker a suspect, and the rounds then continue after the survey has ended. A few punctual
//    pings clear the suspect.
// 4. A suspect counts as slow once its late pings add up to some seconds.
// 5. A pause looks the same so far. So `confirmSlowBrokers` goes on, to see whether it is still slow after 30 s.
import { sumBy } from '../collections.ts'
import { unlessAborted } from '../errors.ts'
import { isUnresponsive, LASTING_SLOWNESS_MS, type SlowBroker } from '../model/client-view.ts'
import type { SurveyWith } from '../model/facts.ts'
import { isKnownFalse, isKnownTrue, isUnknownBecause } from '../model/known.ts'
import { createSharedSignal } from '../ports/async.ts'
import type { ReadPorts } from '../ports/world.ts'
import { type Instant, type Millis, seconds } from '../units.ts'
import { type RequestScope, readKnown } from './requests.ts'

const LATENCY_ROUND_PAUSE_MS: Millis = 200
const PING_TIMEOUT_MS = seconds(1)
/** The shortest ping that can be late. This is more than the round trip to another region. */
const MIN_LATE_MS: Millis = 250
/** A late ping takes at least this many times as long as the median ping of the other brokers. */
const LATE_FACTOR = 5
/** For each late ping so far, this many rounds without one clear the suspects. */
const CLEARING_ROUNDS = 4
const SLOW_TOTAL_MS = seconds(2)
/** A watched broker is cleared if its late pings add up to less than one timeout within this time. */
const CLEARING_WINDOW_MS = seconds(10)

type LatencyScope = RequestScope & { readonly kafka: Pick<ReadPorts['kafka'], 'ping' | 'partialMetadata'> }
type BrokerEndpoint = { readonly id: number; readonly endpoint: string }
type PingTime = Pick<SlowBroker, 'broker' | 'time' | 'timedOut'> & { readonly at: Instant }
type LatePing = PingTime & Pick<SlowBroker, 'othersTime'>
/** The pings of all brokers at one moment. */
type PingRound = readonly PingTime[]
type Suspect = Pick<SlowBroker, 'broker' | 'since'>

/** Times one ping. The list is empty if the connection fails, because such a broker is down, not slow. */
const timePing = async (scope: LatencyScope, broker: number, endpoint: string): Promise<readonly PingTime[]> => {
  const [at, began] = [scope.clock.now(), scope.clock.monotonic()]
  const pings = await readKnown(scope, PING_TIMEOUT_MS, 'Metadata', (signal) => scope.kafka.ping([endpoint], signal))
  const time = scope.clock.monotonic() - began

  const timedOut = pings.known ? pings.value[0]?.timedOut === true : pings.code === 'timeout'
  const hasAnswered = pings.known && pings.value[0]?.answer === 'ready'
  return hasAnswered || timedOut ? [{ broker, time, timedOut, at }] : []
}

const pingAll = async (scope: LatencyScope, brokers: readonly BrokerEndpoint[]): Promise<PingRound> =>
  (await Promise.all(brokers.map(({ id, endpoint }) => timePing(scope, id, endpoint)))).flat()

const listLatePings = (round: PingRound): readonly LatePing[] =>
  round.flatMap((ping) => {
    const others = round.filter((other) => other !== ping).sort((a, b) => a.time - b.time)
    const median = others[Math.floor((others.length - 1) / 2)]
    const isLate = median !== undefined && ping.time >= Math.max(MIN_LATE_MS, LATE_FACTOR * median.time)
    return isLate ? [{ ...ping, othersTime: median.time }] : []
  })

/** Each ping counts at most with its timeout, so that a stall of kdr's own machine adds little. */
const sumLateness = (late: readonly LatePing[], id: number, from: Instant = 0): Millis =>
  sumBy(late, ({ broker, time, at }) => (broker === id && at >= from ? Math.min(time, PING_TIMEOUT_MS) : 0))

/** Describes the brokers whose late pings add up to `SLOW_TOTAL_MS`, each by its longest ping. */
export const listSlowBrokers = (rounds: readonly PingRound[]): readonly SlowBroker[] =>
  [...Map.groupBy(rounds.flatMap(listLatePings), ({ broker }) => broker)]
    .filter(([broker, pings]) => sumLateness(pings, broker) >= SLOW_TOTAL_MS)
    .map(([, pings]) => ({
      ...pings.reduce((longest, each) => (each.time > longest.time ? each : longest)),
      unanswered: pings.filter(({ timedOut }) => timedOut).length,
      since: Math.min(...pings.map(({ at }) => at)),
      isLasting: false,
    }))

/**
 * Runs the rounds of pings beside a survey. The caller aborts `surveyEnded` when the survey has ended. Throws only if
 * the scope's signal is aborted.
 */
export const pingInRounds = async (
  scope: LatencyScope,
  timeout: Millis,
  surveyEnded: AbortSignal,
): Promise<readonly PingRound[]> => {
  const { clock, kafka, surveySignal } = scope
  const deadline = clock.monotonic() + timeout
  const untilSurveyEnds = createSharedSignal(surveySignal, surveyEnded)
  const metadata = await readKnown(scope, timeout, 'Metadata', () => kafka.partialMetadata([], untilSurveyEnds))
  if (!metadata.known || metadata.value.brokers.length < 2) return []

  const rounds: PingRound[] = []
  while (clock.monotonic() + PING_TIMEOUT_MS < deadline) {
    rounds.push(await pingAll(scope, metadata.value.brokers))
    const late = rounds.map(listLatePings)
    const punctualRounds = late.length - 1 - late.findLastIndex(({ length }) => length > 0)
    const isUndecided = punctualRounds < CLEARING_ROUNDS * late.flat().length && listSlowBrokers(rounds).length === 0

    const pauseSignal = isUndecided ? surveySignal : untilSurveyEnds
    await clock.sleep(LATENCY_ROUND_PAUSE_MS, pauseSignal).catch(unlessAborted(surveySignal, () => undefined))
    if (!isUndecided && surveyEnded.aborted) break
  }
  return rounds
}

/**
 * Lists the brokers that are worth a wait: the slow ones whose answers come near the timeout, and those with a late ping
 * that have let a request of the survey time out. A broker that has given no answer at all may hang, which the diagnosis
 * of the servers judges.
 */
export const listSuspects = ({ brokers }: SurveyWith<'brokers'>, rounds: readonly PingRound[]): readonly Suspect[] =>
  brokers.value.flatMap(({ id, reachable, logDirs }) => {
    const late = rounds.flatMap(listLatePings).filter(({ broker }) => broker === id)
    const hasAnswered = isKnownTrue(reachable) || rounds.flat().some((each) => each.broker === id && !each.timedOut)
    const mayTimeOut =
      listSlowBrokers(rounds).some(({ broker, time }) => broker === id && time >= PING_TIMEOUT_MS / 2) ||
      [reachable, logDirs].some((fact) => isUnknownBecause(fact, 'timeout'))
    return late[0] !== undefined && hasAnswered && mayTimeOut ? [{ broker: id, since: late[0].at }] : []
  })

const listBrokerEndpoints = ({ brokers }: SurveyWith<'brokers'>): readonly BrokerEndpoint[] =>
  brokers.value.flatMap(({ id, endpoint, registered }) =>
    endpoint && !isKnownFalse(registered) ? { id, endpoint } : [],
  )

/** Pings all brokers once, and returns whether one is late. */
export const isAnyPingLate = async (scope: LatencyScope, survey: SurveyWith<'brokers'>): Promise<boolean> =>
  listLatePings(await pingAll(scope, listBrokerEndpoints(survey))).length > 0

/**
 * Pings the brokers until a suspect is still slow 30 s after its `since`, or until none keeps timing out. Returns the
 * brokers that are slow at that time.
 */
export const confirmSlowBrokers = async (
  scope: LatencyScope,
  survey: SurveyWith<'brokers'>,
  suspects: readonly Suspect[],
): Promise<readonly SlowBroker[]> => {
  const { clock, surveySignal } = scope
  const brokers = listBrokerEndpoints(survey)
  const began = clock.now()
  const due = Math.max(began, Math.min(...suspects.map(({ since }) => since)) + LASTING_SLOWNESS_MS)
  const findSuspect = (id: number) => suspects.find(({ broker }) => broker === id)
  const rounds: PingRound[] = []
  for (;;) {
    rounds.push(await pingAll(scope, brokers))
    const [now, late] = [clock.now(), rounds.flatMap(listLatePings)]
    // A lossy link at kdr's end makes every broker late in turn, so a slow one must also stand out in the sums.
    const sums = brokers.map(({ id }) => ({ broker: id, time: sumLateness(late, id), timedOut: false, at: now }))
    const slow = listSlowBrokers(rounds)
      .filter(({ broker }) => listLatePings(sums).some((each) => each.broker === broker))
      .filter(({ broker }) => sumLateness(late, broker, now - CLEARING_WINDOW_MS) >= PING_TIMEOUT_MS)
      .map((each) => ({ ...each, since: findSuspect(each.broker)?.since ?? each.since }))

    const suspected = slow.filter(({ broker }) => findSuspect(broker) !== undefined)
    if (suspected.some((each) => isUnresponsive(each) && sumLateness(late, each.broker, due) >= PING_TIMEOUT_MS))
      return slow.map((each) => ({ ...each, isLasting: isUnresponsive(each) }))
    const mayLast = suspected.some(({ unanswered }) => unanswered > 0)
    if (now >= (mayLast ? due : began) + CLEARING_WINDOW_MS) return slow
    await clock.sleep(LATENCY_ROUND_PAUSE_MS, surveySignal)
  }
}
