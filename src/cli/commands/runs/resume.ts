// kdr runs resume [run]: continues a recovery, restore or failover that has stopped or crashed, on this machine or on a
// colleague's. It takes the options from the run's journal, and checks on the live cluster what is still left to do.
import { existsSync } from 'node:fs'
import type { RestoreOptions } from '../../../backup/restore/options.ts'
import { teamLockedError } from '../../../backup/runs/sharing.ts'
import { mayTakeTeamLock, toTeamLockName } from '../../../backup/runs/team-lock.ts'
import { type AbandonOptions, readAbandonAttempt, runAbandonedError } from '../../../engine/abandonment.ts'
import { decodeJournalValue } from '../../../engine/journal-values.ts'
import { type ExitName, usageError } from '../../../errors.ts'
import { advise, asNext, kdr, kdrNext } from '../../../model/advice.ts'
import { isPairRunKind } from '../../../model/pair/pair.ts'
import { VERIFY_RUNBOOK_ID } from '../../../model/run-id.ts'
import { executeAbandon } from '../../../operations/abandon/prepare.ts'
import { runPairMove } from '../../../operations/move/prepare.ts'
import { openScenarioSession } from '../../../operations/recover/prepare.ts'
import type { World } from '../../../operations/world.ts'
import { RETENTION_RUNBOOK_ID } from '../../../report/journal-summary.ts'
import type { PairRunOptions } from '../../../scenarios/failover.ts'
import { RESTORE_RUNBOOK_ID } from '../../../scenarios/restore-backup.ts'
import type { RecoveryOptions } from '../../../scenarios/scenario.ts'
import { parseInstant } from '../../../units.ts'
import {
  APPROVAL_FLAGS,
  CLUSTER_FLAGS,
  DEPLOYMENT_FLAG,
  STORE_FLAG,
  STREAMING_FORMATS,
  UNFENCED_FLAG,
} from '../../flags.ts'
import { defineCommand, type InvocationOf } from '../../invocation.ts'
import { formatResumeCommand, getFollowJobCommand } from '../../output/run-messages.ts'
import { buildResumedOptions, resolveScenario } from '../../run/scenario.ts'
import { buildRunDeps } from '../../run/session.ts'
import type { ResumedRun } from '../../run/team-deps.ts'
import { isFromColleague } from '../../run/team-history.ts'
import { selectPair } from '../../wiring/pair.ts'
import { openWorld } from '../../wiring/world.ts'
import { resumeRestore } from '../backup/restore/restore.ts'
import { runRetentionRestore } from '../backup/restore/retention.ts'
import { findUnfinishedRun, selectClusterOfRun } from './find-run.ts'
import { addConfirmations, listRepeatableFlags, requireSameFlags } from './repeated-flags.ts'

const OWN_FLAGS = { ...APPROVAL_FLAGS, ...UNFENCED_FLAG, ...STORE_FLAG, ...DEPLOYMENT_FLAG, ...CLUSTER_FLAGS }
const REPEATABLE_FLAGS = listRepeatableFlags(OWN_FLAGS)

export const spec = defineCommand({
  // The type leaves the repeatable flags out, because a resume takes its options from the journal.
  flags: { ...OWN_FLAGS, ...REPEATABLE_FLAGS } as typeof OWN_FLAGS,
  moreHelp: () => '\nIt also takes every flag of the command that began the run, with the same value.',
  examples: [
    'kdr runs resume',
    'kdr runs resume <run> --non-interactive --allow restart',
    'kdr runs resume <run> --take-over <run> --store s3://kafka-backups/prod',
  ],
  formats: STREAMING_FORMATS,
})

type ResumeInvocation = InvocationOf<typeof spec>

/**
 * Throws `locked` if the lock in the backup store forbids this resume. The engine checks that again later, but this
 * early check keeps a refused resume out of the journal.
 */
const requireTeamLock = (invocation: ResumeInvocation, { past: { run, started }, history }: ResumedRun): void => {
  if (started === null || started.platform === 'store' || started.mode === 'drill') return
  const { platform, identity } = started
  const lock = history.views
    .flatMap(({ locks }) => locks)
    .find(({ name }) => name === toTeamLockName({ platform, identity }))
  if (lock !== undefined && !mayTakeTeamLock(lock, { run, platform, takeOver: invocation.options.takeOver ?? null }))
    throw teamLockedError(lock)
}

/** Uses the locally configured deployment files if those that a colleague's run names are not on this machine. */
const relocateDeployment =
  ({ settings }: World) =>
  (options: RecoveryOptions): RecoveryOptions => {
    const { rebuild } = options
    const deployment = settings.rebuild?.deployment ?? []
    const isMoved = rebuild !== undefined && deployment.length > 0 && !rebuild.deployment.every(existsSync)
    return isMoved ? { ...options, rebuild: { ...rebuild, deployment } } : options
  }

export const run = async (invocation: ResumeInvocation): Promise<ExitName> => {
  const resumed = await findUnfinishedRun(invocation)
  const { past, history } = resumed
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

  const { executeRun, loadRunState } = await import('../../../engine/runner.ts')
  // Load the journal now, so that a corrupt one fails before kdr connects to a cluster.
  const { cluster, scenario: id, options } = loadRunState(history.store.find(past.run))
  if (past.abandoned !== undefined) throw runAbandonedError(past.run, past.abandoned)
  const abandoning = readAbandonAttempt(past.lines)
  if (abandoning !== null) {
    const {
      topics = abandoning.options.topics,
      producersStopped = false,
      startApplications = false,
    } = invocation.options as Partial<AbandonOptions>
    if (topics !== abandoning.options.topics)
      throw usageError(
        `run ${past.run} did not begin with --topics ${topics}`,
        kdr('runs', 'abandon', abandoning.options.run, '--topics', `${topics}`),
      )
    requireTeamLock(invocation, resumed)
    return executeAbandon(invocation, history, { ...abandoning.options, producersStopped, startApplications }, past)
  }

  const { runInvocation, store } = selectClusterOfRun(invocation, past)
  if (past.started !== null) requireSameFlags(invocation.argv ?? [], past.started, REPEATABLE_FLAGS)
  requireTeamLock(invocation, resumed)
  if (id === RESTORE_RUNBOOK_ID)
    return resumeRestore(runInvocation, decodeJournalValue(options) as RestoreOptions, resumed)
  if (id === RETENTION_RUNBOOK_ID)
    return runRetentionRestore(runInvocation, decodeJournalValue(options) as RestoreOptions, resumed)
  if (isPairRunKind(id)) {
    const request = { ...(decodeJournalValue(options) as PairRunOptions), kind: id }
    return runPairMove(runInvocation, await selectPair(runInvocation, cluster), request, { resumed })
  }

  const scenario = resolveScenario(id)
  // Pass on the run's backup store. If containers are gone, only that store still knows which roles they had.
  const worldOptions = { ...(store !== undefined && { store }), ...runInvocation.options }
  const world = await openWorld(
    { ...runInvocation, options: worldOptions, usesRebuildLogin: scenario.rebuilds === true },
    'write',
  )
  const began = past.started === null ? undefined : parseInstant(past.started.at)
  const session = await openScenarioSession(runInvocation, world, scenario, { began, store })

  try {
    session.recall(past.lines)
    const resumedOptions = await buildResumedOptions(options, world.settings, scenario)
    // A rebuild gets the same preparation as at its start: its namespace may be gone, and the platform needs the
    // resources and services that the backup has saved.
    if (resumedOptions.rebuild?.deployment.length) world.ports.platform.rebuild?.allowLostNamespace?.()
    if (resumedOptions.rebuild?.fromBackup !== undefined)
      await (await import('../../../operations/recover/rebuild-options.ts')).useSavedDeployment(
        runInvocation,
        world,
        resumedOptions.rebuild,
      )
    if (resumedOptions.rebuild)
      await (await import('../../../operations/recover/rebuild-options.ts')).useSavedServices(
        runInvocation,
        world,
        resumedOptions.rebuild,
      )

    const need = scenario.need(resumedOptions)
    const relocate = isFromColleague(past) ? relocateDeployment(world) : (options: RecoveryOptions) => options
    return await session.run(resumedOptions, async (runbook, runWorld) =>
      executeRun(
        await buildRunDeps(runInvocation, runWorld, session, {
          scenario: runbook,
          options: resumedOptions,
          need,
          resumed,
        }),
        past.run,
        (options) => addConfirmations(relocate(options), invocation.argv ?? [], REPEATABLE_FLAGS),
      ),
    )
  } finally {
    session.close()
    await world.close()
  }
}
