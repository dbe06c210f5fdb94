// kdr runs abandon [run]: gives up an unfinished run. This file chooses the run and the options, and execute.ts runs it.
import {
  type AbandonOptions,
  listAbandonAttempts,
  readAbandonAttempt,
  TOPIC_CHOICES,
} from '../../../../engine/abandonment.ts'
import { isRunFinal } from '../../../../engine/run-state.ts'
import { loadRunState } from '../../../../engine/runner.ts'
import { type ExitName, usageError } from '../../../../errors.ts'
import { kdr } from '../../../../model/advice.ts'
import { executeAbandon } from '../../../../operations/abandon/prepare.ts'
import type { RunStore } from '../../../../ports/run-store.ts'
import { isResumable, type RunSummary, readRunSummary } from '../../../../report/history.ts'
import { getRunKind } from '../../../../report/journal-summary.ts'
import { readAbandonedRun } from '../../../../scenarios/abandon/read-run.ts'
import { needsTopicChoice, readAbandonedRestore } from '../../../../steps/abandon/restore.ts'
import {
  APPROVAL_FLAGS,
  CLUSTER_FLAGS,
  DEPLOYMENT_FLAG,
  DRY_RUN_FLAG,
  STORE_FLAG,
  STREAMING_FORMATS,
} from '../../../flags.ts'
import { defineCommand, type InvocationOf } from '../../../invocation.ts'
import { parseForcedGuards, parseGrants } from '../../../run/approval.ts'
import { findUnfinishedRun } from '../find-run.ts'
import { closeWithoutCluster } from './close-only.ts'
import { askTopicChoice } from './topic-choice.ts'

const { '--step <id=answer>': _, ...ABANDON_APPROVAL_FLAGS } = APPROVAL_FLAGS

export const spec = defineCommand({
  flags: {
    '--topics <choice>': {
      help: 'for an unfinished restore: keep its topics as they are and open them, or delete them to start again',
      choices: TOPIC_CHOICES,
    },
    '--producers-stopped': 'you confirm that no producer writes to these topics; needed to delete them without a fence',
    '--start-applications': {
      help: 'start the applications that a rebuild has stopped, on the topics that you have kept',
      conflicts: 'closeOnly',
    },
    '--close-only': {
      help: 'for a cluster that is gone: close the run on this machine, and undo nothing',
      conflicts: 'topics',
    },
    ...DRY_RUN_FLAG,
    ...ABANDON_APPROVAL_FLAGS,
    ...STORE_FLAG,
    ...DEPLOYMENT_FLAG,
    ...CLUSTER_FLAGS,
  },
  moreHelp: () =>
    '\nkdr undoes the temporary changes that are safe to undo, and names the others.\n' +
    'It undoes no repair, and never reverses a failover.',
  examples: [
    'kdr runs abandon --dry-run',
    'kdr runs abandon <run> --topics delete',
    'kdr runs abandon <run> --non-interactive --allow change',
  ],
  formats: STREAMING_FORMATS,
})

/** Throws a usage error unless the run is one that could have been resumed. */
const requireAbandonable = ({ run, started, finished, copyOf }: RunSummary): void => {
  if (copyOf !== null)
    throw usageError(`${run} is a copy of run ${copyOf}`, kdr('runs', 'abandon', copyOf), 'not-resumable')
  if (started && (['store', 'simulated'].includes(started.platform) || getRunKind(started) === 'verification'))
    throw usageError(`run ${run} leaves nothing to abandon on a cluster`, kdr('runs', 'show', run), 'not-resumable')
  if (finished !== null && isRunFinal(finished))
    throw usageError(`run ${run} has finished, and kdr undoes no repair`, kdr('runs', 'show', run), 'run-finished')
}

/** Reads a run that may be abandoned, and then the attempts to abandon it. */
const readWithAttempts = (store: RunStore, run: string): readonly RunSummary[] => {
  const past = readRunSummary(store, run)
  requireAbandonable(past)
  const attempts = listAbandonAttempts(store).filter(({ options }) => options.run === run)
  return [past, ...attempts.map(({ id }) => readRunSummary(store, id))]
}

export const run = async (invocation: InvocationOf<typeof spec>): Promise<ExitName> => {
  // Parse these flags only for their errors, so that a typo is reported before the cluster is opened.
  parseForcedGuards(invocation)
  parseGrants(invocation)

  const { past: found, history } = await findUnfinishedRun(invocation)
  // An abandoning run stands for the run that it gives up.
  const past = readRunSummary(history.store, readAbandonAttempt(found.lines)?.options.run ?? found.run)
  requireAbandonable(past)
  // Load the journal now, so that a corrupt one fails before any question.
  loadRunState(history.store.find(past.run))

  const attempts = listAbandonAttempts(history.store).filter(({ options }) => options.run === past.run)
  const open = attempts.findLast(({ id }) => isResumable(readRunSummary(history.store, id)))
  const { producersStopped = false, startApplications = false, dryRun, closeOnly } = invocation.options
  const earlierRuns = attempts.map(({ id }) => id)
  const abandoned = readAbandonedRun(history.store, past.run)
  if (closeOnly) {
    const readAgain = async () =>
      readWithAttempts((await findUnfinishedRun({ ...invocation, args: [past.run] })).history.store, past.run)
    return closeWithoutCluster(invocation, readWithAttempts(history.store, past.run), readAgain, abandoned, {
      run: past.run,
      earlierRuns,
      topics: null,
      producersStopped,
    })
  }

  const restore = readAbandonedRestore(abandoned)
  const chosen = restore && (invocation.options.topics ?? open?.options.topics ?? past.abandoned?.topics ?? null)
  const topics = chosen ?? (restore && needsTopicChoice(restore) ? await askTopicChoice(invocation, past.run) : null)
  const options: AbandonOptions = { run: past.run, earlierRuns, topics, producersStopped, startApplications }

  // The same command continues an attempt that was cut off. Another choice of topics needs a new run. So does a
  // deletion, because its resume would confirm that the producers are stopped.
  const isRepeat = open !== undefined && open.options.topics === topics && topics !== 'delete' && !dryRun
  return executeAbandon(invocation, history, options, isRepeat ? readRunSummary(history.store, open.id) : undefined)
}
