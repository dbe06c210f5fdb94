// Tells a broker that has recovered from one that keeps pausing, as in long garbage collections, and works only in
// between. Reading the cluster once cannot show the difference: kdr waits for a broker that answers late, so it tends
// to see that broker at a moment when it works.
import { getBrokerStatus } from '../../judgement/brokers/status.ts'
import { isKnownTrue, isUnknownBecause } from '../../model/known.ts'
import { findBrokerById, type Survey } from '../../model/survey.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { seconds } from '../../units.ts'
import { observeNode } from '../nodes.ts'
import { surveyUntil } from '../polling.ts'

/**
 * How long kdr waits for a silent broker to answer. If a pause lasts much longer, the broker loses its session, and kdr
 * then classifies it as hung.
 */
const BROKER_ANSWER_TIMEOUT_MS = seconds(10)
/** kdr leaves a broker running once it has served for this long. The stability check finds a later failure. */
const RELAPSE_WATCH_MS = seconds(15)
/** How many missed answers count as a failure. A single one may be caused by kdr's own machine or network. */
const MIN_SILENT_SURVEYS = 2

/** Whether the broker keeps its session but has not answered in time, as during a long garbage collection. */
export const isBrokerSilent = (now: Survey, id: number): boolean => {
  const broker = findBrokerById(now, id)
  return (
    broker !== undefined &&
    isKnownTrue(broker.registered) &&
    isUnknownBecause(broker.reachable, 'timeout') &&
    getBrokerStatus(now, id).status === 'unknown'
  )
}

/** Takes a survey. If the broker is silent, waits some seconds for a survey that shows its state. */
export const surveyAfterSilence = (world: ReadWorld, broker: number): Promise<Survey> =>
  surveyUntil(world, (now) => !isBrokerSilent(now, broker), {
    survey: () => world.survey(undefined, ({ members }) => [members]),
    timeout: BROKER_ANSWER_TIMEOUT_MS,
    onWait: () => world.reportProgress({ detail: `waiting for broker ${broker} to answer` }),
  })

const isOnlySilentBroker = (now: Survey, broker: number): boolean =>
  isBrokerSilent(now, broker) &&
  now.brokers.known &&
  now.brokers.value.every(({ id, reachable }) => id === broker || isKnownTrue(reachable))

interface WatchedBroker {
  readonly broker: number
  readonly member: string
  /** The uid of the broker's process, container or pod that is running now. */
  readonly uid: string | null
  /** Whether the run has already seen this process fail. Missed answers count as a new failure only if it has. */
  readonly hasFailed: boolean
}

/** Watches a broker that serves, and returns whether the same process hangs again. */
export const watchForRelapse = async (world: ReadWorld, watched: WatchedBroker): Promise<boolean> => {
  const { broker, member, uid, hasFailed } = watched
  let silentSurveys = 0
  let hangs = false
  const isDecided = (now: Survey): boolean => {
    const observed = observeNode(now, member)
    if (observed === null) return false
    if (observed.uid !== uid || observed.state === 'stopped') return true

    if (hasFailed && isOnlySilentBroker(now, broker)) silentSurveys += 1
    hangs = getBrokerStatus(now, broker).status === 'hung' || silentSurveys >= MIN_SILENT_SURVEYS
    return hangs
  }

  // Read only these aspects: unlike a full survey, a partial one does not wait for a broker that answers late.
  await surveyUntil(world, isDecided, {
    aspects: ['members', 'brokers', 'coordination'],
    timeout: RELAPSE_WATCH_MS,
    onWait: () => world.reportProgress({ detail: `watching whether broker ${broker} keeps serving` }),
  })
  return hangs
}
