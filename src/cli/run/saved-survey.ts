// Surveys a cluster in the form that kdr saves and compares.
import { KdrError, wordsOf } from '../../errors.ts'
import { type SavedSurvey, savedSurveyText } from '../../model/saved-survey.ts'
import { type Millis, minutes, seconds } from '../../units.ts'
import type { World } from '../wiring/open-world.ts'

/** Enough for tens of thousands of partitions through a tunnel. */
const WITHIN = minutes(1)
/** A broken cluster must not delay its own recovery for long. A large cluster gets more time. */
const IN_A_HURRY = seconds(8)

type Surveyed = Pick<World, 'name' | 'ports' | 'timeout'>

/** Throws `cluster-not-seen` (exit 7): without an answer from the cluster, its losses are unknown. */
export const surveyOf = async (world: Surveyed, signal: AbortSignal, usual: Millis = WITHIN): Promise<SavedSurvey> => {
  const { takeSavedSurvey } = await import('../../survey/saved.ts')
  try {
    return await takeSavedSurvey(world.ports, { cluster: world.name, within: world.timeout ?? usual, fixed: world.timeout !== undefined }, signal)
  } catch (cause) {
    signal.throwIfAborted()
    throw new KdrError(`kdr could not survey ${world.name}: ${wordsOf(cause)}`, { code: 'cluster-not-seen', exit: 'unknown', hint: 'kdr diagnose', cause })
  }
}

/** The survey that a run saves before it changes anything. */
export const baselineOf =
  (world: Surveyed) =>
  async (signal: AbortSignal): Promise<string> =>
    savedSurveyText(await surveyOf(world, signal, IN_A_HURRY))
