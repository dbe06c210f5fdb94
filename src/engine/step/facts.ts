// Wraps the functions of a task so that they run only on the facts that they need, and answer `unknown` without them.

import { explainUnread, type Fact, hasFacts, type SurveyWith } from '../../model/facts.ts'
import type { Survey } from '../../model/survey.ts'
import type { StepProgress } from './results.ts'

/** Makes a task's `done` from a function that needs these facts. */
export const doneWith =
  <Needed extends Fact, T>(needed: readonly Needed[], judge: (now: SurveyWith<Needed>, target: T) => StepProgress) =>
  (now: Survey, target: T): StepProgress =>
    hasFacts(now, ...needed) ? judge(now, target) : { state: 'unknown', detail: explainUnread(now, ...needed).unknown }
