// Lets a series of quick tasks judge one survey. About ten tasks precede each start of a broker, and most have nothing
// to do. With a survey for each, the starts of one group would be many seconds apart.
//
// A survey is shared only until something may have happened: a change, a question, a newer reading, or a short time.
// The guards that run right before a change never use it.
import { hasFacts } from '../model/facts.ts'
import { STANDARD_ASPECTS, type Survey, type SurveyAspect } from '../model/survey.ts'
import type { Clock } from '../ports/clock.ts'
import type { ReadWorld } from '../ports/world.ts'
import { type Millis, seconds } from '../units.ts'
import type { Task } from './task.ts'

const MAX_SHARED_SURVEY_AGE_MS = seconds(2)

export class SharedSurvey {
  readonly #clock: Clock
  #last: { readonly survey: Survey; readonly endedAt: Millis } | null = null

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** Takes each survey of the run, with the aspects that it has read. Only a whole one is shared. */
  note(survey: Survey, aspects: readonly SurveyAspect[] | undefined): void {
    if (aspects?.length === 0) return
    const isWhole = aspects === undefined && hasFacts(survey, 'members', 'brokers', 'partitions', 'coordination')
    this.#last = isWhole ? { survey, endedAt: this.#clock.monotonic() } : null
  }

  discard(): void {
    this.#last = null
  }

  /** For a task with `sharesSurvey`, answers the first call of `take` with the shared survey, or takes one to share. */
  offer({ sharesSurvey }: Pick<Task, 'sharesSurvey'>, take: ReadWorld['survey']): ReadWorld['survey'] {
    if (sharesSurvey !== true) return take
    let calls = 0
    return async (aspects, selectWanted) => {
      calls += 1
      const isStandard = aspects === undefined || (aspects.length > 0 && aspects.every(isStandardAspect))
      if (calls > 1 || !isStandard) return take(aspects, selectWanted)
      const last = this.#last
      const isUsable =
        last !== null &&
        this.#clock.monotonic() - last.endedAt < MAX_SHARED_SURVEY_AGE_MS &&
        (selectWanted?.(last.survey) ?? []).every(({ known }) => known)
      return isUsable ? last.survey : take(undefined, selectWanted)
    }
  }
}

const isStandardAspect = (aspect: SurveyAspect): boolean => STANDARD_ASPECTS.includes(aspect)
