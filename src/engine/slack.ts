// Extra time for the canary and the verification. After a recovery, brokers of a large cluster are busy for longer.
import { type Millis, seconds } from '../units.ts'
import type { Context } from './context.ts'
import type { Step } from './step.ts'

const PER_THOUSAND = seconds(3)
/** A step may need the extra time for several waits in a row: the canary for its topic, and for each round. */
const WAITS = 4

/** For one wait: by the partitions of the last survey, or the operator's timeout if that is longer. */
export const slackOf = ({ deps: { timeout = 0 }, notes: { last } }: Context): Millis =>
  Math.max(timeout, last?.partitions.known === true ? Math.floor(last.partitions.value.size / 1000) * PER_THOUSAND : 0)

export const deadlineOf = (context: Context, { budget }: Step): Millis => budget.deadline + (budget.grows ? WAITS * slackOf(context) : 0)
