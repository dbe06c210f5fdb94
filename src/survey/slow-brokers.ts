// Slow is not dead. A request has only a share of a survey's time, so that a hung broker costs little. But a broker that
// is still registered may be in a long garbage collection: it gets the rest of the time, and kdr then looks again.
import { isKnownTrue, isUnknownBecause, valueOr } from '../model/known.ts'
import type { Survey } from '../model/survey.ts'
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

/** Whether all of them have answered. The wait also ends when the cluster has given them up. */
const waitForAnswers = async ({ clock, kafka }: SlowAccess, endpoints: readonly string[], limit: AbortSignal) => {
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
    const silent = listSilentEndpoints(now)
    const fresh = silent.filter((endpoint) => !waitedFor.includes(endpoint))
    waitedFor = silent
    const took = clock.monotonic() - began
    if (fresh.length === 0 || took >= timeout) return now
    // Without an answer, a second survey takes as long as the first.
    const hasTimeToRepeat = 3 * took < timeout
    const left = timeout - (hasTimeToRepeat ? 2 : 1) * took
    const answered = await readKnown({ clock, surveySignal: signal }, left, 'ApiVersions', (limit) =>
      waitForAnswers(slow, fresh, limit),
    )
    if (!isKnownTrue(answered) && !hasTimeToRepeat) return now
    const later = await (isKnownTrue(answered) ? slow.observe : observe)(aspects, base, signal, ...rest)
    waitedFor = listSilentEndpoints(later)
    return later
  }
}
