// The task of a rebuild that checks, after all records are restored, that the applications which kdr stopped have not
// started in the meantime.
import { decide, type Task } from '../../engine/task.ts'
import { describeRestartedApplications } from '../../judgement/guards/still-stopped.ts'
import { explainUnread, hasFacts } from '../../model/facts.ts'
import { seconds } from '../../units.ts'

/**
 * Builds the task that reports applications which started too early. It does not stop the run, because the restored
 * records have already been verified.
 */
export const checkStillStopped = (): Task =>
  decide<{ readonly problem: string | null }>({
    id: 'check-still-stopped',
    title: 'Check that the applications have stayed stopped',
    why: 'An application that started during the restore has seen only a part of the records.',
    budget: { expected: seconds(1) },
    resolve: (world) =>
      world
        .survey(['applications'])
        .then((now) =>
          hasFacts(now, 'applications')
            ? { target: { problem: describeRestartedApplications(now) } }
            : explainUnread(now, 'applications'),
        ),
    isRoutine: ({ problem }) => problem === null,
    summary: ({ problem }) => problem ?? 'no application has started early',
    followUps: ({ problem }) =>
      problem === null
        ? []
        : [{ text: `restart each application that ran during the restore: ${problem}`, command: null }],
  }).step
