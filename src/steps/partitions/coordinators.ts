// Checks after the repair of partitions that the coordinators of groups and transactions serve.
import { inspect, type Task } from '../../engine/task.ts'
import { checkCoordinators, listUncheckedCoordinators } from '../../judgement/diagnosis/coordinators.ts'
import { listUnloadableReplicas } from '../../judgement/plans/failed-coordinators.ts'
import { describeStallFindings } from '../../judgement/plans/stalled-replicas.ts'
import { advise, kdr } from '../../model/advice.ts'
import { explainUnread, hasFacts } from '../../model/facts.ts'
import { isProjected } from '../../survey/projection.ts'
import { plural, seconds } from '../../units.ts'

export const requireCoordinatorsServe = (): Task =>
  inspect<string>({
    id: 'demand-coordinators',
    title: 'Check that the coordinators serve',
    why: 'Groups and transactions work only while their coordinator has loaded its whole partition.',
    budget: { expected: seconds(3) },
    resolve: async (world) => {
      const now = await world.survey()
      if (!hasFacts(now, 'brokers', 'partitions')) return explainUnread(now, 'brokers', 'partitions')
      // A dry run cannot predict the answers after the repairs, so it counts only what kdr cannot repair.
      const failed = listUnloadableReplicas(now).filter(({ instead }) => instead !== null || !isProjected(now))
      const [first] = failed
      const unchecked = listUncheckedCoordinators(now).join('; ')
      if (first !== undefined) {
        const kept = advise`kdr deletes a copy only after it has seen the new coordinator answer. Not checked: ${unchecked}`
        return {
          blocked: describeStallFindings(failed),
          hint: first.instead ?? (unchecked === '' ? kdr('diagnose') : kept),
        }
      }

      const loading = checkCoordinators(now)
      if (loading.holds === true && !isProjected(now))
        return { blocked: loading.because, hint: loading.advice ?? kdr('diagnose') }
      const states = now.coordinators?.states ?? []
      const silent = states.find(({ status }) => status === 'silent' || status === 'hangs')
      if (silent !== undefined)
        return { unknown: `whether the coordinators on broker ${silent.broker} serve: ${silent.detail}` }
      const answering = states.filter(({ status }) => status === 'answers').length
      const text = `the coordinators of ${plural(answering, 'partition')} answer`
      if (unchecked !== '') return { target: `${text}; not checked: ${unchecked}` }
      return states.length === 0 ? { nothing: 'the cluster has no coordinator yet' } : { target: text }
    },
    summary: (text) => text,
  })
