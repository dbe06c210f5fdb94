import { explainUnread, type Fact, hasFacts, type SurveyWith } from '../../src/model/facts.ts'
import type { Survey } from '../../src/model/survey.ts'

/** Returns the survey for a function that needs these facts, and fails the test if one of them is unread. */
export const withFacts = <Needed extends Fact>(survey: Survey, ...needed: Needed[]): SurveyWith<Needed> => {
  if (!hasFacts(survey, ...needed)) throw new Error(explainUnread(survey, ...needed).unknown)
  return survey
}
