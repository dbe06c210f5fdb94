// The tasks of `kdr recover topic` for topics that leave the run after its plan:
// - A later run has taken the topic over, so a resume of this one must not touch it.
// - A client has written to it before its records were loaded. kdr finishes the other topics, and then stops. The run
//   stays open, because that topic keeps its fence and the settings of the load.
import { TAKEN_TOPICS_TASK_ID } from '../../backup/restore/task-ids.ts'
import { joinTruncated, unique } from '../../collections.ts'
import { type Decision, decide, inspect, type Task } from '../../engine/task.ts'
import { advise, formatKdrCommand } from '../../model/advice.ts'
import { minutes, plural, seconds } from '../../units.ts'
import { type DataRecoveryOptions, type TopicObstacle, UNWRITTEN_TOPICS_TASK_ID } from '../data-context.ts'
import type { RestoreContext } from '../restore/context.ts'
import { listPastRestores } from '../restore/earlier-restores.ts'
import { listPlannedTopics } from '../restore/plan-views.ts'
import { formatRecovery, type RecoveryProgress } from './report-topics.ts'

const BUDGET = { expected: seconds(1), deadline: minutes(10) }

interface TakenTopics {
  readonly topics: readonly string[]
  /** Those that the later run has not finished. */
  readonly obstacles: readonly TopicObstacle[]
}

/** Builds the task that finds, at each resume, the planned topics on which a later run has worked. */
export const findTakenTopics = (
  options: DataRecoveryOptions,
  planned: Pick<RestoreContext, 'plan'>,
  { isResumed, listObstacles }: Pick<RecoveryProgress, 'listObstacles'> & { readonly isResumed: () => boolean },
): Decision<TakenTopics> => {
  const taken: Decision<TakenTopics> = decide<TakenTopics>({
    id: TAKEN_TOPICS_TASK_ID,
    title: 'Leave out the topics that a later run has taken over',
    why: 'Clients may use them again, so they must not go back into the load.',
    budget: BUDGET,
    isProvisional: () => true,
    resolve: async (world) => {
      if (!isResumed()) return { target: { topics: [], obstacles: [] } }
      const restores = listPastRestores(world, await world.survey([]))
      const own = restores.find(({ run }) => run === world.history?.own)
      const topics = unique([...(taken.valueOrNull()?.topics ?? []), ...(own?.takenOver.keys() ?? [])])
      const finished = topics.filter((topic) => restores.some((each) => each.topics.get(topic)?.state === 'open'))

      // A fence that is planned, but not yet raised, would also cover the topics of the later run.
      const names = listPlannedTopics(planned)
      if (topics.length > 0 && (topics.length === names.length || !world.hasSettled('record-fence'))) {
        const left = unique([...names, ...listObstacles().map(({ topic }) => topic)])
        const rest = left.filter((topic) => !finished.includes(topic))
        const hint = rest.length === 0 ? 'no topic is left to recover' : formatKdrCommand(formatRecovery(options, rest))
        return { blocked: `a later run has taken over ${joinTruncated(topics)}`, hint }
      }
      const why = 'a later run has taken it over, and has not finished it'
      return {
        target: { topics, obstacles: topics.flatMap((topic) => (finished.includes(topic) ? [] : { topic, why })) },
      }
    },
    isRoutine: ({ topics }) => topics.length === 0,
    summary: ({ topics }) => (topics.length === 0 ? 'none' : `left to a later run: ${joinTruncated(topics)}`),
  })
  return taken
}

/**
 * Builds the tasks that stop a run in which clients have written to topics: `afterLoad` if no other topic is left, and
 * `atEnd` otherwise. The advised command has every unfinished topic.
 */
export const stopForWrittenTopics = (
  options: DataRecoveryOptions,
  listWritten: () => readonly string[],
  { listTopics, listObstacles }: RecoveryProgress,
) => {
  const build = (id: string, mayGoOn: () => boolean): Task =>
    inspect({
      id,
      title: 'Check that no client has written to a topic too early',
      why: 'New records must come after the restored ones. A new run saves them, and appends them.',
      budget: BUDGET,
      resolve: async () => {
        if (listWritten().length === 0 || mayGoOn()) return { target: listTopics().length }
        const names = joinTruncated(listWritten(), 10)
        const others = listTopics().map(({ topic }) => topic)
        const rest = listObstacles().map(({ topic }) => topic)
        const next = formatKdrCommand(formatRecovery(options, rest))
        return {
          blocked:
            `another client writes to ${names}, so kdr could not load the old records` +
            (others.length === 0 ? '' : `. It has recovered ${joinTruncated(others, 10)}`),
          hint: advise`stop the clients of ${names}. This command keeps their records: ${next}`,
        }
      },
      isRoutine: () => true,
      summary: (count) => plural(count, 'topic'),
    })
  return {
    afterLoad: build('require-loaded-topics', () => listTopics().length > 0),
    atEnd: build(UNWRITTEN_TOPICS_TASK_ID, () => false),
  }
}
