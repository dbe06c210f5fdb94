// The guard that checks that the applications which kdr has stopped are still stopped. A person or a tool such as Argo
// CD may have started them again, and kdr cannot see whether such a tool is paused.
import { unique } from '../../collections.ts'
import type { Guard } from '../../engine/task.ts'
import { advise, joinAdvice, kdr } from '../../model/advice.ts'
import { explainUnread, hasFacts, type SurveyWith } from '../../model/facts.ts'
import { valueForDisplay } from '../../model/known.ts'
import { adviseToolPause } from '../../model/node.ts'
import type { KafkaApplication } from '../../model/rebuild.ts'
import type { Survey } from '../../model/survey.ts'
import { joinTruncatedNames, listNames } from '../findings.ts'
import { defineGuard } from './define.ts'
import { buildForcibleRefusal, buildForcibleUnknown } from './platform.ts'

/**
 * Lists the applications that run again although kdr has stopped them. When kdr stops an application, it leaves a mark
 * (`savedReplicas`) on the platform until it starts the application again. So this also works across runs. Platforms
 * that drop the mark as soon as the application runs set `isHoldBroken` instead.
 */
const listRestarted = ({ applications }: SurveyWith<'applications'>): readonly KafkaApplication[] =>
  applications.value.filter(
    ({ savedReplicas, replicas, isHoldBroken }) => isHoldBroken || (savedReplicas !== null && replicas > 0),
  )

/** Names the applications that were started again, or returns null if kdr sees none. */
export const describeRestartedApplications = (now: SurveyWith<'applications'>): string | null => {
  const restarted = listRestarted(now)
  if (restarted.length === 0) return null
  return `kdr had stopped ${joinTruncatedNames(restarted)}, which a tool or a person has started again`
}

/**
 * Returns the guard that refuses if a stopped application runs again. `getSide` picks the state of the cluster whose
 * applications are checked, which in a failover may be the other cluster. If it returns null, the guard passes.
 */
export const stillStoppedGuard = (getSide: (now: Survey) => Survey | null): Guard<unknown> =>
  defineGuard({
    name: 'still-stopped',
    needs: [],
    check: (now) => {
      const side = getSide(now)
      if (side === null) return null
      if (!hasFacts(side, 'applications'))
        return buildForcibleUnknown('still-stopped', explainUnread(side, 'applications').unknown, [])

      const because = describeRestartedApplications(side)
      if (because === null) return null
      const restarted = listRestarted(side)
      const tools = restarted
        .flatMap(({ owner }) => valueForDisplay(owner, null) ?? [])
        .filter(({ pause }) => pause !== null)
      const instead = [
        ...unique(tools.map(adviseToolPause)),
        advise`stop ${joinTruncatedNames(restarted)}, then resume the run: ${kdr('runs', 'resume')}`,
      ]
      return buildForcibleRefusal('still-stopped', because, listNames(restarted), joinAdvice(instead, '; '))
    },
  })
