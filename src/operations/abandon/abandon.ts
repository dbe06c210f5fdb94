// The operation `abandon`: gives up an unfinished run, and undoes its temporary changes.
import {
  type AbandonOptions,
  listAbandonAttempts,
  readAbandonAttempt,
  type TopicChoice,
} from '../../engine/abandonment.ts'
import type { RunResult } from '../../engine/interaction.ts'
import { isRunFinal } from '../../engine/run-state.ts'
import { loadRunState } from '../../engine/runner.ts'
import { usageError } from '../../errors.ts'
import { kdr } from '../../model/advice.ts'
import { isResumable, type RunSummary, readRunSummary } from '../../report/history.ts'
import { getRunKind } from '../../report/journal-summary.ts'
import { readAbandonedRun } from '../../scenarios/abandon/read-run.ts'
import { needsTopicChoice, readAbandonedRestore } from '../../steps/abandon/restore.ts'
import { runPlan } from '../plans.ts'
import type { FoundRun, OperationPorts } from '../ports.ts'
import type { RunRequest } from '../requests.ts'
import type { RunBasis } from '../run.ts'

interface AbandonRequest extends RunRequest {
  /** The default is the latest run that can be resumed. */
  readonly run?: string | undefined
  readonly topics?: TopicChoice | undefined
  readonly producersStopped?: boolean | undefined
  readonly startApplications?: boolean | undefined
  /** Asks what becomes of the topics of an unfinished restore, if nothing else says so. */
  readonly askTopics: (run: string) => Promise<TopicChoice>
}

/** Throws a usage error unless the run is one that could have been resumed. */
const requireAbandonable = ({ run, started, finished, copyOf }: RunSummary): void => {
  if (copyOf !== null)
    throw usageError(`${run} is a copy of run ${copyOf}`, kdr('runs', 'abandon', copyOf), 'not-resumable')
  if (started && (['store', 'simulated'].includes(started.platform) || getRunKind(started) === 'verification'))
    throw usageError(`run ${run} leaves nothing to abandon on a cluster`, kdr('runs', 'show', run), 'not-resumable')
  if (finished !== null && isRunFinal(finished))
    throw usageError(`run ${run} has finished, and kdr undoes no repair`, kdr('runs', 'show', run), 'run-finished')
}

/** Finds the run to give up, and the earlier attempts to do so. */
export const findRunToAbandon = async (ports: OperationPorts, named: string | undefined) => {
  const found = await ports.findRun(named)
  const { store } = found.history
  // An abandoning run stands for the run that it gives up.
  const past = readRunSummary(store, readAbandonAttempt(found.past.lines)?.options.run ?? found.past.run)
  requireAbandonable(past)
  // Load the journal now, so that a corrupt one fails before any question.
  loadRunState(store.find(past.run))
  const attempts = listAbandonAttempts(store)
    .filter(({ options }) => options.run === past.run)
    .map(({ id, options }) => ({ options, summary: readRunSummary(store, id) }))
  const earlierRuns = attempts.map(({ summary }) => summary.run)
  return { found, past, attempts, earlierRuns, abandoned: readAbandonedRun(store, past.run) }
}

/** Gives up the run `options.run`. `resumed` is an unfinished attempt to continue. */
export const runAbandon = ({ history, openCluster }: FoundRun, options: AbandonOptions, basis: RunBasis) => {
  const past = readRunSummary(history.store, options.run)
  const { ports, store } = openCluster(past, basis.resumed ?? past)
  return runPlan(ports.select({ store }), { kind: 'abandon', options, history }, basis)
}

export const abandon = async (request: AbandonRequest, ports: OperationPorts): Promise<RunResult> => {
  const { producersStopped = false, startApplications = false, dryRun } = request
  const { found, past, attempts, earlierRuns, abandoned } = await findRunToAbandon(ports, request.run)
  const open = attempts.findLast(({ summary }) => isResumable(summary))
  const restore = readAbandonedRestore(abandoned)
  const chosen = restore && (request.topics ?? open?.options.topics ?? past.abandoned?.topics ?? null)
  const topics = chosen ?? (restore && needsTopicChoice(restore) ? await request.askTopics(past.run) : null)

  // The same request continues an attempt that was cut off. Another choice of topics needs a new run. So does a
  // deletion, because its resume would confirm that the producers are stopped.
  const isRepeat = open !== undefined && open.options.topics === topics && topics !== 'delete' && !dryRun
  const options = { run: past.run, earlierRuns, topics, producersStopped, startApplications }
  return runAbandon(found, options, { ...request, resumed: isRepeat ? open.summary : undefined })
}
