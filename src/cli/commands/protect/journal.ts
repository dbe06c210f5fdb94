// Checks that `kdr protect`, the continuous backup process, may delete from the backup store, and records its
// deletions. It needs the same flags as an unattended `kdr backup prune`. Each batch of deletions is written to a
// journal before it happens, and kdr starts a new journal every day. These journals expire with the backups.
import type { ProtectDeletions } from '../../../backup/protect/status.ts'
import type { PrunePolicy } from '../../../backup/prune/retention-rules.ts'
import { createGrantApprover } from '../../../engine/approval.ts'
import type { AskedGate } from '../../../engine/events.ts'
import { formatRequirements, requireEffect, toGateFields } from '../../../engine/gate-requirements.ts'
import { encodeJournalValue } from '../../../engine/journal-values.ts'
import { errorMessage } from '../../../errors.ts'
import { claimGoodNews, toEvidence } from '../../../model/evidence.ts'
import { formatRunId, isRunOfScenario, PRUNE_RUNBOOK_ID } from '../../../model/run-id.ts'
import type { LocalState } from '../../../operations/world.ts'
import { readRunSummary } from '../../../report/history.ts'
import { days, plural } from '../../../units.ts'
import { type ApprovalInvocation, parseGrants } from '../../run/approval.ts'
import { createCommandRunId, type JournalledDeletion, openCommandJournal } from '../../run/command-journal.ts'
import { createInUseLister } from '../backup/prune/in-use.ts'

/** Lists the flags that allow unattended deletions from the backup store `where`. */
export const listDeleteGrantFlags = (where: string): readonly string[] =>
  formatRequirements(requireEffect('delete', where))

/** How long kdr writes to one journal before it starts the next. */
const RUN_LENGTH_MS = days(1)

/** A journal with this title is one of `kdr protect`. Those of `kdr backup prune` have the same scenario. */
const JOURNAL_TITLE = 'Deletions of kdr protect'

/** How long the journals stay if the retention has no rule of days. */
const DEFAULT_JOURNAL_DAYS = 30

/** Deletes the journals of `kdr protect` for this store whose last day is older than the retention. */
const removeExpiredJournals = ({ store, clock }: LocalState, where: string, policy: PrunePolicy | null): void => {
  const oldest = formatRunId(clock.now() - days(policy?.keepDays ?? DEFAULT_JOURNAL_DAYS) - RUN_LENGTH_MS, '', '')
  for (const run of store.list().filter((each) => each < oldest && isRunOfScenario(each, PRUNE_RUNBOOK_ID))) {
    const { started } = readRunSummary(store, run)
    if (started?.title === JOURNAL_TITLE && started.cluster === where) store.remove?.(run)
  }
}

/**
 * Returns the object through which kdr protect deletes, or null if the command line allows no deletion. Throws
 * `approval-missing` (exit 4) if --allow or --confirm is missing, or if --confirm names another store.
 */
export const openProtectDeletions = async (
  invocation: ApprovalInvocation,
  localState: LocalState,
  where: string,
  policy: PrunePolicy | null,
): Promise<(ProtectDeletions & { close(): void }) | null> => {
  const { clock, actor } = localState
  const grants = parseGrants(invocation)
  if (grants.allow.length === 0 && grants.confirm === null) return null

  // The flags answer the question that `kdr backup prune` would ask. Each journal records that answer.
  const gate: AskedGate = {
    effect: 'delete',
    ask: 'type',
    challenge: where,
    text: [`delete merged archives, old saved states and old chains from ${where} (delete)`],
    ...toGateFields(requireEffect('delete', where)),
  }

  const answer = await createGrantApprover(grants, where).ask(gate, invocation.interruption.signal)
  const openRun = () => {
    const journal = openCommandJournal(localState, invocation.terminal, () => {}, {
      run: createCommandRunId(clock, PRUNE_RUNBOOK_ID),
      scenario: PRUNE_RUNBOOK_ID,
      title: JOURNAL_TITLE,
      cluster: where,
      options: encodeJournalValue(policy ?? {}),
      mode: 'scripted',
      actor,
    })
    removeExpiredJournals(localState, where, policy)
    journal.record({ type: 'gate.asked', step: 'prune', key: 'prune', gate })
    journal.record({ type: 'gate.answered', step: 'prune', key: 'prune', ...answer })
    return { journal, since: clock.now(), batches: 0, deleted: 0, failures: 0 }
  }

  let run: ReturnType<typeof openRun> | null = null
  const close = (): void => {
    if (run === null) return
    const { journal, deleted, failures } = run
    run = null
    // The outcome `finished` needs evidence, so a journal without a deleted object only counts as `ended`.
    const examined = toEvidence(deleted, 'deletion')
    const why = `${plural(deleted, 'object')} deleted`
    if (failures > 0)
      journal.finish({ outcome: 'failed' }, 'failed', `${why}; ${plural(failures, 'batch', 'batches')} failed`)
    else
      journal.finish(
        { outcome: examined === null ? 'ended' : claimGoodNews('finished', examined), examined },
        'ok',
        why,
      )
  }

  const listInUse = createInUseLister(invocation, localState, where)
  return {
    policy,
    close,
    listInUse: () => listInUse(clock.now()),
    journal: async (what, objects, remove) => {
      if (run !== null && clock.now() - run.since > RUN_LENGTH_MS) close()
      run ??= openRun()
      const current = run
      current.batches += 1

      let deletion: JournalledDeletion
      try {
        deletion = current.journal.beginDeletion(`${current.batches}`, what, objects)
      } catch (error) {
        // A journal that has failed accepts no more lines. Drop it, so that the next batch starts a new one.
        run = null
        throw error
      }

      const kept = await remove().catch((error: unknown) => {
        current.failures += 1
        deletion.fail(errorMessage(error), 'failed')
        throw error
      })
      current.deleted += objects.length - kept.length
      deletion.settle(`deleted ${objects.length - kept.length} of ${plural(objects.length, 'object')}`, { kept })
    },
  }
}
