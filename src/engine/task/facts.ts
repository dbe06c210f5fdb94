// Gives the answers of a task that lacks a fact.

import { advise, type Message } from '../../model/advice.ts'
import { explainUnread, type Fact, hasFacts, type SurveyWith, type UnreadFact } from '../../model/facts.ts'
import type { Survey } from '../../model/survey.ts'
import type { TaskProgress, TaskResolution } from './results.ts'

/** Makes a task's `done` from a function that needs these facts. */
export const doneWith =
  <Needed extends Fact, T>(needed: readonly Needed[], judge: (now: SurveyWith<Needed>, target: T) => TaskProgress) =>
  (now: Survey, target: T): TaskProgress =>
    hasFacts(now, ...needed) ? judge(now, target) : { state: 'unknown', detail: explainUnread(now, ...needed).unknown }

/**
 * The answer of a task that has found no work, and that the run can do without. If a fact was `unread`, the task says
 * so instead of claiming that there is nothing to do. Use this only where a guard or a later check covers that work.
 */
export const nothingUnless = (unread: UnreadFact | null, nothing: Message): TaskResolution<never> =>
  unread === null ? { nothing } : { ...unread, mayContinue: true }

/** Turns the `unknown` of a task that the run can do without into its last word. */
export const continueIfAllowed = <T>(resolution: TaskResolution<T>): TaskResolution<T> =>
  'unknown' in resolution && resolution.mayContinue
    ? {
        nothing: advise`not checked: ${resolution.unknown}`,
        warning: resolution.toDo === undefined ? 'followed-up' : { toDo: resolution.toDo },
      }
    : resolution
