// Finds brokers that answer much more slowly than the others, even if the platform shows their processes as healthy.
// This runs beside a survey.
//
// 1. While the survey runs, kdr pings all brokers at the same moment, in rounds.
// 2. A ping is late if it takes both a noticeable time and a multiple of the other brokers' time in its round. A busy
//    machine or a slow network at kdr's end delays all pings alike, so it makes none late.
// 3. A late ping makes its broker a suspect, and the rounds then continue after the survey has ended. A few punctual
//    pings clear the suspect.
// 4. A suspect counts as slow once its late pings add up to some seconds.
import { sumBy } from '../collections.ts'
import { unlessAborted } from '../errors.ts'
import type { SlowBroker } from '../model/client-view.ts'
import { createSharedSignal } from '../ports/async.ts'
import type { ReadPorts } from '../ports/world.ts'
import { type Millis, seconds } from '../units.ts'
import { type RequestScope, readKnown } from './requests.ts'

const LATENCY_ROUND_PAUSE_MS: Millis = 200
const PING_TIMEOUT_MS = seconds(1)
/** The shortest ping that can be late. This is more than the round trip to another region. */
const MIN_LATE_MS: Millis = 250
/** A late ping takes at least this many times as long as the median ping of the other brokers. */
const LATE_FACTOR = 5
/** The number of rounds without a late ping after which a broker is no longer a suspect. */
const CLEARING_ROUNDS = 4
const SLOW_TOTAL_MS = seconds(2)

type LatencyScope = RequestScope & Pick<ReadPorts, 'kafka'>
type LatePing = Omit<SlowBroker, 'unanswered'>
type PingTime = Omit<LatePing, 'othersTime'>

interface Suspect {
  readonly late: readonly LatePing[]
  readonly lastLateRound: number
}

/** Times one ping. The list is empty if the connection fails, because such a broker is down, not slow. */
const timePing = async (scope: LatencyScope, broker: number, endpoint: string): Promise<readonly PingTime[]> => {
  const began = scope.clock.monotonic()
  const pings = await readKnown(scope, PING_TIMEOUT_MS, 'Metadata', (signal) => scope.kafka.ping([endpoint], signal))
  const time = scope.clock.monotonic() - began

  const timedOut = pings.known ? pings.value[0]?.timedOut === true : pings.code === 'timeout'
  const hasAnswered = pings.known && pings.value[0]?.answer === 'ready'
  return hasAnswered || timedOut ? [{ broker, time, timedOut }] : []
}

const listLatePings = (round: readonly PingTime[]): readonly LatePing[] =>
  round.flatMap((ping) => {
    const others = round.filter((other) => other !== ping).sort((a, b) => a.time - b.time)
    const median = others[Math.floor((others.length - 1) / 2)]
    const isLate = median !== undefined && ping.time >= Math.max(MIN_LATE_MS, LATE_FACTOR * median.time)
    return isLate ? [{ ...ping, othersTime: median.time }] : []
  })

/**
 * Returns the longest ping of each suspect whose late pings add up to `SLOW_TOTAL_MS`. Each ping counts at most with
 * its timeout, so a single long pause is not enough.
 */
const listSlowBrokers = (suspects: Iterable<Suspect>): readonly SlowBroker[] =>
  [...suspects]
    .filter(({ late }) => sumBy(late, ({ time }) => Math.min(time, PING_TIMEOUT_MS)) >= SLOW_TOTAL_MS)
    .flatMap(({ late }) => {
      const longest = late.toSorted((a, b) => b.time - a.time).slice(0, 1)
      return longest.map((ping) => ({ ...ping, unanswered: late.filter(({ timedOut }) => timedOut).length }))
    })

/**
 * Runs the rounds of pings. The caller aborts `surveyEnded` when the survey has ended. Throws only if the scope's
 * signal is aborted.
 */
export const findSlowBrokers = async (
  scope: LatencyScope,
  timeout: Millis,
  surveyEnded: AbortSignal,
): Promise<readonly SlowBroker[]> => {
  const { clock, kafka, surveySignal } = scope
  const deadline = clock.monotonic() + timeout
  const untilSurveyEnds = createSharedSignal(surveySignal, surveyEnded)
  const metadata = await readKnown(scope, timeout, 'Metadata', () => kafka.partialMetadata([], untilSurveyEnds))
  if (!metadata.known || metadata.value.brokers.length < 2) return []

  const suspects = new Map<number, Suspect>()
  for (let round = 0; clock.monotonic() + PING_TIMEOUT_MS < deadline; round += 1) {
    const times = await Promise.all(metadata.value.brokers.map(({ id, endpoint }) => timePing(scope, id, endpoint)))
    for (const ping of listLatePings(times.flat()))
      suspects.set(ping.broker, { late: [...(suspects.get(ping.broker)?.late ?? []), ping], lastLateRound: round })
    for (const [broker, { lastLateRound }] of suspects)
      if (round - lastLateRound >= CLEARING_ROUNDS) suspects.delete(broker)

    const slow = listSlowBrokers(suspects.values())
    if (slow.length > 0) return slow

    const pauseSignal = suspects.size > 0 ? surveySignal : untilSurveyEnds
    await clock.sleep(LATENCY_ROUND_PAUSE_MS, pauseSignal).catch(unlessAborted(surveySignal, () => undefined))
    if (suspects.size === 0 && surveyEnded.aborted) break
  }
  return []
}
