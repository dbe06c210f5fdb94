// One bad survey must not end a recovery: a node that is just starting, stopping or voting does not answer for a few seconds.
import type { StepResolution } from '../../engine/step.ts'
import type { Survey } from '../../model/survey.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { type Millis, seconds } from '../../units.ts'

const DEFAULT_TIMEOUT_MS = seconds(20)

interface RetryUnknownOptions {
  /** Default: a survey of everything. */
  readonly survey?: () => Promise<Survey>
  readonly timeout?: Millis
}

/** Takes new surveys while the result is `unknown`. In a dry run the survey does not change, so kdr stops at the first repeat. */
export const retryWhileUnknown = async <T>(
  world: ReadWorld,
  resolve: (now: Survey) => StepResolution<T> | Promise<StepResolution<T>>,
  { survey = () => world.survey(), timeout = DEFAULT_TIMEOUT_MS }: RetryUnknownOptions = {},
): Promise<StepResolution<T>> => {
  const deadline = world.clock.monotonic() + timeout
  for (let last: Survey | null = null; ; ) {
    const now = await survey()
    const resolution = await resolve(now)
    if (!('unknown' in resolution) || now === last || world.clock.monotonic() >= deadline) return resolution
    last = now
    world.reportProgress({ detail: `looking again: ${resolution.unknown}` })
    await world.clock.sleep(seconds(1))
  }
}
