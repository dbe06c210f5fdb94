// The task of a rebuild that starts the platform's other services: those that were running at the time of the backup
// and are not among the Kafka applications, such as a web front end.
import { act, doneWith, type Task } from '../../engine/task.ts'
import { errorMessage, unlessAborted } from '../../errors.ts'
import { explainUnread, hasFacts, type SurveyWith } from '../../model/facts.ts'
import { projectPart } from '../../survey/projection.ts'
import { minutes, plural } from '../../units.ts'

interface OtherServicesTarget {
  readonly names: readonly string[]
}

/** Returns the services to start, without the applications, which have their own task and order. */
const listServicesToStart = ({
  deployment,
  applications,
}: SurveyWith<'applications' | 'deployment'>): readonly string[] =>
  (deployment.value.servicesToStart ?? []).filter((name) => applications.value.every((each) => each.name !== name))

/** Builds the task that starts the services. Kafka works without them, so a failure is only reported at the end. */
export const startOtherServices = (): Task => {
  /** The platform's error for each service that this process could not start. */
  const errors = new Map<string, string>()
  return act<OtherServicesTarget>({
    id: 'start-other-services',
    title: 'Start the other services that ran at the backup',
    brief: true,
    why: 'Their containers are gone too, and the users of the applications may need them.',
    effect: 'change',
    recheckOnResume: true,
    aspects: ['applications', 'deployment'],
    guards: [],
    budget: { expected: minutes(1), deadline: minutes(30) },
    resolve: async (world) => {
      const now = await world.survey(['applications', 'deployment'], (each) => [each.applications, each.deployment])
      // The applications must not wait for these services. The last task asks the operator to check them.
      if (!hasFacts(now, 'applications', 'deployment'))
        return {
          ...explainUnread(now, 'applications', 'deployment'),
          mayContinue: true,
          toDo: 'start the other services',
        }
      const names = listServicesToStart(now)
      return names.length === 0 ? { nothing: 'no other service of the backup is missing' } : { target: { names } }
    },
    preview: ({ names }) => ({
      sentence: `start ${names.join(', ')}`,
      changes: ['a service whose volume was lost starts on an empty one'],
    }),
    act: async (world, { names }, signal) => {
      errors.clear()
      for (const [done, name] of names.entries()) {
        world.reportProgress({ detail: name, measure: { done, total: names.length, unit: 'services' } })
        await world.change.platform.builder
          ?.startService?.(name, signal)
          .catch(unlessAborted(signal, (error) => errors.set(name, errorMessage(error))))
      }
    },
    expect: (now) => projectPart(now, 'deployment', ({ servicesToStart: _, ...plan }) => plan),
    done: doneWith(['applications', 'deployment'], (now, { names }) => {
      const left = listServicesToStart(now).filter((name) => names.includes(name) && !errors.has(name))
      if (left.length > 0) return { state: 'not-started', detail: `${left.join(', ')} has no container yet` }

      const failures = Array.from(errors, ([name, why]) => `; NOT STARTED: ${name}: ${why}`).join('')
      return {
        state: 'done',
        detail: `${plural(names.length - errors.size, 'service')} started${failures}`,
        warning: errors.size > 0 && 'followed-up',
      }
    }),
  })
}
