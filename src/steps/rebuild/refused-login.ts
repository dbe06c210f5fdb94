// Handles new brokers that refuse kdr's login while a rebuild waits for them. kdr reports the refusal at once, but
// keeps waiting for two minutes, because a deployment may create its users and ACLs just after the start. If a
// Kubernetes operator creates the login, kdr waits until the task's deadline.
import type { TaskProgress } from '../../engine/task.ts'
import { findOperator } from '../../judgement/operator.ts'
import { advise, kdr, type Message } from '../../model/advice.ts'
import { hasFacts } from '../../model/facts.ts'
import { valueOrSafeChoice } from '../../model/known.ts'
import type { Survey } from '../../model/survey.ts'
import { formatDuration, type Instant, minutes } from '../../units.ts'

const REFUSAL_TIMEOUT_MS = minutes(2)

/**
 * Returns the time since which the brokers have refused kdr's login, or null if they accept it. `since` is the previous
 * result, which stays valid if no broker answers.
 */
export const trackRefusal = ({ refusal, takenAt }: Survey, since: Instant | null): Instant | null => {
  if (refusal?.known !== true) return since
  return refusal.value === null ? null : (since ?? takenAt)
}

const adviseOnRefusal = (): Message =>
  advise`an empty cluster has no ACLs and no SCRAM users. Name a super user as rebuildLogin in the configuration, or
    have an administrator create kdr's user and its ACLs. Then run ${kdr('runs', 'resume')}`

/**
 * Adds a refused login to the progress of a wait, and makes it fatal after the timeout. `since` is from `trackRefusal`.
 */
export const applyRefusal = (progress: TaskProgress, now: Survey, since: Instant | null): TaskProgress => {
  const why = now.refusal === undefined ? null : valueOrSafeChoice(now.refusal, null)
  if (why === null) return progress

  const waiting = { ...progress, state: 'under-way' as const }
  // An operator may still create the login, so kdr gives up only if it sees that there is none.
  if (!hasFacts(now, 'members')) return waiting
  const operator = findOperator(now)
  if (operator !== null)
    return { ...waiting, detail: `the brokers refuse kdr until ${operator.name} has created its login: ${why}` }

  const timeout = formatDuration(REFUSAL_TIMEOUT_MS)
  if (since === null || now.takenAt - since < REFUSAL_TIMEOUT_MS)
    return { ...waiting, detail: `the brokers refuse kdr: ${why}; it waits at most ${timeout} for that to change` }

  const fatalReason = `the brokers have refused kdr for ${timeout}: ${why}`
  return { ...waiting, detail: fatalReason, fatalReason, repair: adviseOnRefusal() }
}
