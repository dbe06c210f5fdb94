// Takes a saved survey. kdr later compares the cluster with it to find out what was lost.
import { errorMessage, KdrError } from '../errors.ts'
import { kdr } from '../model/advice.ts'
import { type SavedSurvey, serializeSavedSurvey } from '../model/saved-survey.ts'
import { minutes, seconds } from '../units.ts'
import type { World } from './world.ts'

/** The default timeout. It is long enough to read tens of thousands of partitions through a tunnel. */
const SAVED_SURVEY_TIMEOUT_MS = minutes(1)
/**
 * The timeout for the snapshot at the start of a recovery. It is short, so that a broken cluster does not delay its own
 * recovery. A large cluster gets more time.
 */
const BASELINE_SURVEY_TIMEOUT_MS = seconds(8)

type SurveyableWorld = Pick<World, 'name' | 'ports' | 'timeout'>

/** Takes a survey that can be saved and compared. Throws `cluster-not-seen` (exit 7) if the cluster does not answer. */
export const captureSavedSurvey = async (
  world: SurveyableWorld,
  signal: AbortSignal,
  { defaultTimeout = SAVED_SURVEY_TIMEOUT_MS, isMinutely = false } = {},
): Promise<SavedSurvey> => {
  const { takeSavedSurvey } = await import('../survey/saved-survey.ts')
  try {
    return await takeSavedSurvey(
      world.ports,
      { cluster: world.name, timeout: world.timeout ?? defaultTimeout, fixed: world.timeout !== undefined, isMinutely },
      signal,
    )
  } catch (cause) {
    signal.throwIfAborted()
    throw new KdrError(`kdr could not read the state of ${world.name}: ${errorMessage(cause)}`, {
      code: 'cluster-not-seen',
      exit: 'unknown',
      hint: kdr('diagnose'),
      cause,
    })
  }
}

/** Returns the function that takes the survey which a run saves before it changes anything. */
export const createBaselineCapture =
  (world: SurveyableWorld) =>
  async (signal: AbortSignal): Promise<string> =>
    serializeSavedSurvey(await captureSavedSurvey(world, signal, { defaultTimeout: BASELINE_SURVEY_TIMEOUT_MS }))
