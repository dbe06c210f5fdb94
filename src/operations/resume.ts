// The operation `resume`: continues a run that has stopped or crashed, on this machine or on a colleague's. It takes
// the options from the run's journal, and checks on the live cluster what is still left to do.
import type { RestoreOptions } from '../backup/restore/options.ts'
import { teamLockedError } from '../backup/runs/sharing.ts'
import { mayTakeTeamLock, toTeamLockName } from '../backup/runs/team-lock.ts'
import { type AbandonOptions, readAbandonAttempt, runAbandonedError } from '../engine/abandonment.ts'
import type { RunStarted } from '../engine/events.ts'
import type { RunResult } from '../engine/interaction.ts'
import { decodeJournalValue } from '../engine/journal-values.ts'
import { isRunFinal, type RunState } from '../engine/run-state.ts'
import { loadRunState } from '../engine/runner.ts'
import { usageError } from '../errors.ts'
import { advise, asNext, kdr, kdrNext } from '../model/advice.ts'
import { isPairRunKind } from '../model/pair/pair.ts'
import { KEEP_VOLUMES_RUNBOOK_ID, VERIFY_RUNBOOK_ID } from '../model/run-id.ts'
import type { VolumeDeletion } from '../model/volume-deletion.ts'
import type { RunSummary } from '../report/history.ts'
import { RETENTION_RUNBOOK_ID } from '../report/journal-summary.ts'
import type { PairRunOptions } from '../scenarios/failover/runbook.ts'
import { RESTORE_RUNBOOK_ID } from '../scenarios/restore/runbook.ts'
import type { RecoveryOptions } from '../scenarios/shared/scenario.ts'
import {
  DATA_REPORT_TASK_ID,
  type TopicsReport,
  toTopicNames,
  UNWRITTEN_TOPICS_TASK_ID,
} from '../steps/data-context.ts'
import { runAbandon } from './abandon/abandon.ts'
import { runPlan } from './plans.ts'
import type { FoundRun, OperationPorts } from './ports.ts'
import { resolveScenario } from './recover/options.ts'
import type { RecoveryPlan, RunRequest } from './requests.ts'
import { formatResumeCommand, getFollowJobCommand } from './resume-command.ts'

export interface ResumeRequest extends Omit<RunRequest, 'dryRun'> {
  /** The default is the latest run that can be resumed. */
  readonly run?: string | undefined
  /** What the operator confirms now. `topics` must be the choice with which an abandoning run began. */
  readonly confirms?: Partial<Pick<AbandonOptions, 'topics' | 'producersStopped' | 'startApplications'>> & {
    readonly connectStopped?: boolean
  }
  /** Throws if the operator has asked for other choices than those with which the run began. */
  readonly requireSameChoices?: (started: RunStarted) => void
}

const requireResumable = (past: RunSummary): void => {
  if (past.copyOf !== null)
    throw usageError(`${past.run} is a copy of run ${past.copyOf}`, kdr('runs', 'resume', past.copyOf), 'not-resumable')
  if (past.started?.platform === 'store') {
    const { started } = past
    const what =
      getFollowJobCommand(started.options) === null
        ? `works on the store ${started.cluster}`
        : `follows a Job beside ${started.cluster}`
    throw usageError(
      `run ${past.run} ${what}; kdr cannot resume such a run`,
      formatResumeCommand(started),
      'not-resumable',
    )
  }
  if (past.started?.scenario === VERIFY_RUNBOOK_ID)
    throw usageError(
      `run ${past.run} is a verification; kdr cannot resume it`,
      advise`${kdrNext('verify')} begins a new one`,
      'not-resumable',
    )
  if (past.started?.platform === 'simulated')
    throw usageError(
      `run ${past.run} was simulated, and its cluster ended with it`,
      advise`${asNext(formatResumeCommand(past.started))} begins a new one`,
      'not-resumable',
    )
}

/**
 * Throws `locked` if the lock in the backup store forbids this resume. The engine checks that again later, but this
 * early check keeps a refused resume out of the journal.
 */
const requireTeamLock = ({ past: { run, started }, history }: FoundRun, takeOver: string | null): void => {
  if (started === null || started.platform === 'store' || started.mode === 'drill') return
  const { platform, identity } = started
  const lock = history.views
    .flatMap(({ locks }) => locks)
    .find(({ name }) => name === toTeamLockName({ platform, identity }))
  if (lock !== undefined && !mayTakeTeamLock(lock, { run, platform, takeOver })) throw teamLockedError(lock)
}

/** Reads from a journal what the request of its run had planned. */
const readRequestPlan = ({ scenario: id, cluster, options }: RunState, extras: Partial<RecoveryPlan>) => {
  const decoded = decodeJournalValue(options)
  if (id === RESTORE_RUNBOOK_ID) return { kind: 'restore', options: decoded as RestoreOptions } as const
  if (id === RETENTION_RUNBOOK_ID) return { kind: 'retention', options: decoded as RestoreOptions } as const
  if (id === KEEP_VOLUMES_RUNBOOK_ID) return { kind: 'keep-volumes', deletion: decoded as VolumeDeletion } as const
  if (isPairRunKind(id)) return { ...(decoded as PairRunOptions), kind: 'move', move: id, pair: cluster } as const
  return { ...extras, kind: 'recovery', scenario: resolveScenario(id), choices: {} } as const
}

/**
 * Returns the options for the topics that a recovery has left out at its end, or null if there are none. They get a run
 * of their own, because clients use the other topics again.
 */
const findTopicsLeftOut = ({ scenario, options, finished, lastFailure }: RunState, { lines }: RunSummary) => {
  const report = lines.findLast((line) => line.type === 'step.settled' && line.step === DATA_REPORT_TASK_ID)
  const isAtEnd = finished !== null && (isRunFinal(finished) || lastFailure?.key === UNWRITTEN_TOPICS_TASK_ID)
  if (scenario !== 'topic' || !isAtEnd || report?.type !== 'step.settled') return null
  const { notRecovered = [] } = report.target as Partial<TopicsReport>
  const { data } = decodeJournalValue(options) as RecoveryOptions
  if (data === undefined || notRecovered.length === 0) return null
  const { topics: _, ...choices } = data
  return { ...choices, ...toTopicNames(notRecovered.map(({ topic }) => topic)) }
}

export const resume = async (request: ResumeRequest, ports: OperationPorts): Promise<RunResult> => {
  const { takeOver = null, confirms = {} } = request
  const found = await ports.findRun(request.run)
  const { past, history } = found
  const basis = { ...request, resumed: past }
  requireResumable(past)
  // Load the journal now, so that a corrupt one fails before kdr connects to a cluster.
  const state = loadRunState(history.store.find(past.run))
  if (past.abandoned !== undefined) throw runAbandonedError(past.run, past.abandoned)

  const abandoning = readAbandonAttempt(past.lines)?.options
  if (abandoning !== undefined) {
    const { topics = abandoning.topics, producersStopped = false, startApplications = false } = confirms
    if (topics !== abandoning.topics)
      throw usageError(
        `run ${past.run} did not begin with --topics ${topics}`,
        kdr('runs', 'abandon', abandoning.run, '--topics', `${topics}`),
      )
    requireTeamLock(found, takeOver)
    return runAbandon(found, { ...abandoning, producersStopped, startApplications }, basis)
  }

  const { ports: portsOfRun, store } = found.openCluster(past, past)
  if (past.started !== null) request.requireSameChoices?.(past.started)
  const data = findTopicsLeftOut(state, past)
  if (data !== null) {
    const plan = { kind: 'recovery', scenario: resolveScenario(state.scenario), choices: { data }, store } as const
    return runPlan(portsOfRun, plan, request)
  }
  requireTeamLock(found, takeOver)
  return runPlan(portsOfRun, readRequestPlan(state, { store, connectStopped: confirms.connectStopped }), basis)
}
