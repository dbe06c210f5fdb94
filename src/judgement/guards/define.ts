// Builds a guard from the facts that it needs and a check that runs only on those facts.

import type { Guard, GuardRefusal } from '../../engine/task.ts'
import { explainUnread, type Fact, hasFacts, type SurveyWith } from '../../model/facts.ts'
import type { GuardId } from '../../model/guards.ts'
import { buildRefusal } from '../findings.ts'

/**
 * The answers of one or more checks, where null means no objection. A check may return early only with a refusal that
 * cannot be forced. After any other it must go on, or `--force` would also override the checks that never ran.
 */
export type Refusals = GuardRefusal | null | readonly Refusals[]

export const listRefusals = (found: Refusals): readonly GuardRefusal[] => {
  if (found === null) return []
  return 'guard' in found ? [found] : found.flatMap(listRefusals)
}

/** Begins the reason of each refusal with `context`. */
export const prefixRefusals = (context: string, found: Refusals): readonly GuardRefusal[] =>
  listRefusals(found).map((refusal) => ({ ...refusal, because: `${context}: ${refusal.because}` }))

interface GuardDefinition<T, Needed extends Fact> {
  readonly name: GuardId
  /**
   * The guard refuses while one of these facts is unread. A fact that an outage hides does not belong here if the
   * change is what ends that outage: `check` must then decide without it.
   */
  readonly needs: readonly Needed[]
  /** Names what the refusal for an unread fact protects. */
  readonly protects?: (target: T) => readonly string[]
  /** Lets `--force` override the refusal for an unread fact. */
  readonly forceUnread?: GuardRefusal['force']
  /** False if this target leaves the guard nothing to protect, whatever the state of the cluster. */
  readonly appliesTo?: (target: T) => boolean
  readonly check: (now: SurveyWith<NoInfer<Needed>>, target: T) => Refusals
}

export const defineGuard = <T, Needed extends Fact = never>({
  name,
  needs,
  protects = () => [],
  forceUnread = null,
  appliesTo = () => true,
  check,
}: GuardDefinition<T, Needed>): Guard<T> => ({
  name,
  check: (now, target) => {
    if (!appliesTo(target)) return []
    if (hasFacts(now, ...needs)) return listRefusals(check(now, target))
    const { unknown, hint } = explainUnread(now, ...needs)
    return [buildRefusal(name, unknown, protects(target), hint, { force: forceUnread, lacksData: true })]
  },
})
