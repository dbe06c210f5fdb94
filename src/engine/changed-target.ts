// Explains that a run now reaches another cluster than the one on which it began, at a resume or before a change.
import { advise, kdr } from '../model/advice.ts'
import { formatLocation, isSameLocation } from '../model/location.ts'
import { type TargetIdentity, toKafkaIdentity } from '../model/node.ts'
import type { RunState } from './run-state.ts'

const explainChange = (run: string, [before, now]: readonly string[], flags: readonly string[] = []) => {
  const resume = kdr('runs', 'resume', run, ...flags)
  return {
    why: `run ${run} belongs to ${before}, but the target is now ${now}`,
    hint: advise`start a new run only if that cluster was replaced. Otherwise switch back to it, then run ${resume}`,
  }
}

export const explainChangedTarget = ({ run, identity, location }: RunState, target: TargetIdentity) =>
  location && target.location && !isSameLocation(location, target.location)
    ? explainChange(
        run,
        [location, target.location].map(formatLocation),
        'server' in location ? ['--context', 'CONTEXT'] : [],
      )
    : explainChange(run, [identity, target.identity])

/** A platform keeps its identity if its Kafka cluster is replaced. Returns null unless two known ids differ. */
export const explainChangedClusterId = ({ run, clusterId }: RunState, now: string | null) =>
  clusterId === null || now === null || now === clusterId
    ? null
    : explainChange(run, [clusterId, now].map(toKafkaIdentity))
