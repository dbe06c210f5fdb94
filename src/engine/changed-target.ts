// Explains that a run now reaches another cluster than the one on which it began, at a resume or before a change.
import { advise, kdr } from '../model/advice.ts'
import { formatLocation, isSameLocation } from '../model/location.ts'
import type { TargetIdentity } from '../model/node.ts'
import type { RunState } from './run-state.ts'

export const explainChangedTarget = ({ run, identity, location }: RunState, target: TargetIdentity) => {
  const hasMoved = location && target.location && !isSameLocation(location, target.location)
  const [before, now] = hasMoved ? [location, target.location].map(formatLocation) : [identity, target.identity]
  const resume = kdr('runs', 'resume', run, ...(hasMoved && 'server' in location ? ['--context', 'CONTEXT'] : []))
  return {
    why: `run ${run} belongs to ${before}, but the target is now ${now}`,
    hint: advise`start a new run only if that cluster was replaced. Otherwise switch back to it, then run ${resume}`,
  }
}
