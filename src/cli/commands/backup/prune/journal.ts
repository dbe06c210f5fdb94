// Writes the journal of `kdr backup prune`, and reads the journals of restores to find the backups that they still
// need.
//
// A prune's journal has the same format as that of a recovery, so it appears in `kdr runs list`. It records the
// question to the operator (a `Gate`), the answer, and every deletion before and after it happens. A prune does not use
// the recovery engine itself, because that needs a cluster.

import { createHash } from 'node:crypto'
import type { PrunePlan } from '../../../../backup/prune/plan.ts'
import { listBackupRemovals, type PruneResult, type RemovalJournal } from '../../../../backup/prune/remove.ts'
import type { BackupInUse, PrunePolicy } from '../../../../backup/prune/retention-rules.ts'
import { listReadBackups } from '../../../../backup/recover/recipe.ts'
import type { RestoreOptions } from '../../../../backup/restore/options.ts'
import type { Gate, JournalOutcome } from '../../../../engine/events.ts'
import { decodeJournalValue, encodeJournalValue } from '../../../../engine/journal-values.ts'
import { type ExitName, errorMessage, KdrError } from '../../../../errors.ts'
import { advise, joinAdvice, kdrNext } from '../../../../model/advice.ts'
import { claimGoodNews, toEvidence } from '../../../../model/evidence.ts'
import { PRUNE_RUNBOOK_ID } from '../../../../model/run-id.ts'
import { formatPruneAgainHint } from '../../../../operations/resume-command.ts'
import type { LocalState } from '../../../../operations/world.ts'
import type { RunStore } from '../../../../ports/run-store.ts'
import { isResumable, listRunsOf, type RunSummary } from '../../../../report/history.ts'
import { RESTORE_RUNBOOK_ID } from '../../../../scenarios/restore/runbook.ts'
import type { RecoveryOptions } from '../../../../scenarios/shared/scenario.ts'
import { migrateCombinedTopics } from '../../../../steps/data/combine-records.ts'
import { migrateTopicIncidents } from '../../../../steps/data/find-topic.ts'
import { days, type Instant, plural } from '../../../../units.ts'
import { type ApprovalInvocation, canAskOperator } from '../../../run/approval.ts'
import {
  createCommandRunId,
  formatRunStamp,
  type JournalledDeletion,
  openCommandJournal,
} from '../../../run/command-journal.ts'

const PRUNE_GATE_REF = { step: 'prune', key: 'prune' } as const

/** Returns a hash of all deletions that a prune plans. */
const computePruneDigest = (plan: PrunePlan): string =>
  createHash('sha256')
    .update(JSON.stringify(listBackupRemovals(plan)))
    .digest('hex')
    .slice(0, 16)

export interface PruneJournal {
  readonly id: string
  /** Writes the question to the journal. */
  asked(gate: Gate): void
  answered(answer: {
    readonly approved: boolean
    readonly by: 'operator' | 'grant' | 'drill'
    readonly answer: string
  }): void
  /** Makes an error count the deletions of this plan, which may be smaller than the approved one. */
  replanned(plan: PrunePlan): void
  /** Writes each deletion to the journal, before and after it happens. */
  readonly record: RemovalJournal
  finish(exit: ExitName, why: string): void
  /** Ends the run after an error. Returns the error for the operator, with the deletions made so far. */
  failed(error: unknown): unknown
}

const PRUNE_OUTCOMES: Partial<Readonly<Record<ExitName, JournalOutcome>>> = {
  ok: 'ended',
  declined: 'declined',
  refused: 'refused',
  approvalMissing: 'declined',
  stopped: 'stopped',
  interrupted: 'stopped',
  terminated: 'stopped',
}

const describePruneResult = (plan: PrunePlan, { removed, locked, stopped }: PruneResult): string => {
  const left = listBackupRemovals(plan).length - removed.length - locked.length
  const impossible = locked.length === 0 ? '' : `, ${locked.length} not possible`
  const interruption = stopped ? `, then interrupted; ${left} left` : ''
  return `${plural(removed.length, 'deletion')} made${impossible}${interruption}`
}

/**
 * Returns the exit of a prune, and a sentence that says what it has deleted. `signalExit` is the exit for the signal
 * that has interrupted it, which applies only if nothing was deleted yet.
 */
export const summarisePrune = (
  plan: PrunePlan,
  result: PruneResult,
  signalExit: ExitName,
): { exit: ExitName; why: string } => {
  const { removed, locked, stopped } = result
  const why = describePruneResult(plan, result)
  if (stopped) return { exit: removed.length === 0 ? signalExit : 'stopped', why }
  if (locked.length === 0) return { exit: 'ok', why }
  return { exit: removed.length === 0 ? 'refused' : 'failed', why }
}

/** The deletions so far. An error message reports them, so that the operator knows which backups are gone. */
interface PruneProgress {
  /** The number of planned deletions. `gone` counts those that are done. */
  of: number
  gone: number
  /** The backup whose deletion has begun, with an unknown result. */
  open: string | null
}

const partialPruneError = (
  error: unknown,
  { of, gone, open }: PruneProgress,
  storeLocation: string,
  run: string,
): KdrError => {
  const counts = `${gone} of ${plural(of, 'deletion')} made, ${of - gone} left`
  const partial = open === null ? '' : `; ${open} may be partly deleted`
  const causeHint = error instanceof KdrError && error.code !== 'journal-failed' ? error.hint : undefined
  const next = advise`${kdrNext('runs', 'show', run)} lists the deleted backups, ${formatPruneAgainHint(storeLocation)}`
  return new KdrError(`kdr could not finish pruning ${storeLocation}: ${counts}${partial}: ${errorMessage(error)}`, {
    code: error instanceof KdrError ? error.code : 'failed',
    hint: causeHint === undefined ? next : joinAdvice([causeHint, next], '; '),
    cause: error,
  })
}

/** Adds the deletions made so far to an error. An error before the first deletion stays as it is. */
const addPruneProgress = (error: unknown, progress: PruneProgress, storeLocation: string, run: string): unknown => {
  if (progress.gone !== 0 || progress.open !== null) return partialPruneError(error, progress, storeLocation, run)
  if (!(error instanceof KdrError && error.code === 'journal-failed')) return error
  const hint = advise`free disk space or fix the permissions of the run folder; ${formatPruneAgainHint(storeLocation)}`
  return new KdrError(error.text, { code: error.code, exit: error.exit, hint, cause: error })
}

/**
 * Starts the journal of a prune. Throws `run-store-unwritable` or `journal-failed`, because kdr deletes nothing without
 * a journal.
 */
export const openPruneJournal = (
  invocation: ApprovalInvocation,
  localState: LocalState,
  storeLocation: string,
  plan: PrunePlan,
  policy: PrunePolicy,
): PruneJournal => {
  const { clock, actor } = localState
  const id = createCommandRunId(clock, PRUNE_RUNBOOK_ID)
  const journal = openCommandJournal(localState, invocation.terminal, invocation.interruption.watch, {
    run: id,
    scenario: PRUNE_RUNBOOK_ID,
    title: 'Prune backups',
    cluster: storeLocation,
    options: encodeJournalValue(policy),
    mode: canAskOperator(invocation) ? 'interactive' : 'scripted',
    actor,
    planDigest: computePruneDigest(plan),
  })

  let deletion: JournalledDeletion | undefined
  const progress: PruneProgress = { of: listBackupRemovals(plan).length, gone: 0, open: null }
  const finish = (exit: ExitName, why: string): void => {
    // The outcome `finished` needs evidence, which is the number of deletions. `toEvidence` returns null for 0, so a
    // prune that has deleted nothing only counts as `ended`.
    const evidence = exit === 'ok' ? toEvidence(progress.gone, 'deletion') : null
    const outcome = evidence === null ? (PRUNE_OUTCOMES[exit] ?? 'failed') : claimGoodNews('finished', evidence)
    journal.finish({ outcome, examined: evidence }, exit, why)
  }
  return {
    id,
    asked: (gate) => void journal.record({ type: 'gate.asked', ...PRUNE_GATE_REF, gate }),
    answered: (answer) => void journal.record({ type: 'gate.answered', ...PRUNE_GATE_REF, ...answer }),
    replanned: (current) => {
      progress.of = listBackupRemovals(current).length
    },
    record: {
      recordIntent: ({ name, objects }) => {
        deletion = journal.beginDeletion(name, name, objects)
        progress.open = name
      },
      recordRemoved: ({ objects }) => {
        progress.gone += 1
        progress.open = null
        deletion?.settle('deleted', { objects })
      },
      recordKept: (_, why) => {
        progress.open = null
        deletion?.fail(why, 'refused')
      },
    },
    finish,
    failed: (error) => {
      const reported = addPruneProgress(error, progress, storeLocation, id)
      try {
        if (progress.open !== null) deletion?.fail(errorMessage(error), 'failed')
        finish(reported instanceof KdrError ? reported.exit : 'failed', errorMessage(reported))
      } catch {
        // The journal itself may have failed. The operator still gets the first error.
      }
      return reported
    },
  }
}

// The rest of this file finds the backups that unfinished restores still need. A restore takes hours, and does not lock
// the backup store, so kdr looks through the journals of this machine.

/** After 7 days without progress, a restore counts as abandoned. */
const RESTORE_ABANDONED_AFTER_MS = days(7)

const isRestoreOpen = (summary: RunSummary, now: Instant): boolean =>
  summary.started !== null &&
  summary.started.mode !== 'dry-run' &&
  (summary.state !== 'finished' || isResumable(summary)) &&
  Date.parse(summary.lines.at(-1)?.at ?? '') > now - RESTORE_ABANDONED_AFTER_MS

/**
 * Returns the summary unchanged. Throws `journal-corrupt` if the first line of a recent journal is damaged, because kdr
 * then cannot tell which backup that run needs.
 */
const requireReadableStart = (summary: RunSummary, now: Instant): RunSummary => {
  if (
    summary.started !== null ||
    summary.broken === null ||
    // A run's id begins with its start time, so this comparison tells its age without the journal.
    summary.run < formatRunStamp(now - RESTORE_ABANDONED_AFTER_MS)
  )
    return summary
  throw new KdrError(`kdr cannot tell which backup run ${summary.run} restores from: ${summary.broken}`, {
    code: 'journal-corrupt',
    exit: 'corrupt',
    hint: `when that restore has ended, move ${summary.path} to another folder`,
  })
}

const RESTORING_SCENARIOS = [RESTORE_RUNBOOK_ID, 'complete-loss', 'topic']

/** Returns the store and the name of the backup that a restore or a rebuild reads, or null if it has none. */
const getRestoreSource = (started: RunSummary['started']): Pick<RestoreOptions, 'store' | 'name'> | null => {
  const options = decodeJournalValue(started?.options)
  return started?.scenario === RESTORE_RUNBOOK_ID
    ? (options as RestoreOptions | null)
    : ((options as RecoveryOptions | null)?.rebuild?.backup ?? null)
}

/** Lists the backups that a `kdr recover topic` reads. Its steps choose them, so they are not in its options. */
const listBackupsOfTopicRun = (lines: RunSummary['lines']): readonly string[] =>
  lines.flatMap((line) => {
    if (line.type !== 'step.settled') return []
    if (line.step === 'combine-records')
      return migrateCombinedTopics(line.target as object).topics.flatMap(({ saved }) => saved?.name ?? [])
    return line.step === 'find-topic'
      ? migrateTopicIncidents(line.target as object).topics.flatMap(({ sources }) => listReadBackups(sources))
      : []
  })

/** Lists the backups that running, killed or stopped restores from the store `where` still need. */
export const listBackupsInUse = (store: RunStore, storeLocation: string, now: Instant): readonly BackupInUse[] =>
  listRunsOf(store, ...RESTORING_SCENARIOS)
    .filter((summary) => summary.copyOf === null && isRestoreOpen(requireReadableStart(summary, now), now))
    .flatMap(({ run, started, lines }) => {
      // Only the recovery of a topic has the option `data`.
      const data = (decodeJournalValue(started?.options) as RecoveryOptions | null)?.data
      if (data?.store === storeLocation) return listBackupsOfTopicRun(lines).map((backup) => ({ backup, run }))
      const source = getRestoreSource(started)
      return source?.store === storeLocation ? [{ backup: source.name, run }] : []
    })
