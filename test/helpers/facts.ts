import { explainUnread, type Fact, hasFacts, type SurveyWith } from '../../src/model/facts.ts'
import type { Known } from '../../src/model/known.ts'
import type { Survey } from '../../src/model/survey.ts'

/** Returns the survey for a function that needs these facts, and fails the test if one of them is unread. */
export const withFacts = <Needed extends Fact>(survey: Survey, ...needed: Needed[]): SurveyWith<Needed> => {
  if (!hasFacts(survey, ...needed)) throw new Error(explainUnread(survey, ...needed).unknown)
  return survey
}

/** For tests that poll or compare a value. The source has no such function: see `valueOrSafeChoice`. */
export const valueOr = <T, U>(observed: Known<T>, fallback: U): T | U => (observed.known ? observed.value : fallback)
