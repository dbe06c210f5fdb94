// Writes the journal of a command that changes something but is not a recovery: pruning backups, running a Kubernetes
// Job, or calling people. The journal makes the command appear in `kdr runs list`. Such a command takes no lock on a
// cluster, and has no RTO or RPO.

import type { EventSink, JournalOutcome } from '../../engine/events.ts'
import { Journal } from '../../engine/journal.ts'
import { EXIT_CODES, type ExitName } from '../../errors.ts'
import { pinAdvice, toAdviceRecord } from '../../model/advice.ts'
import type { Evidence } from '../../model/evidence.ts'
import { buildVerdict } from '../../model/verdict.ts'
import type { LocalState } from '../../operations/world.ts'
import type { Clock } from '../../ports/clock.ts'
import { formatInstant, type Instant, plural } from '../../units.ts'
import { BUILD_VERSION } from '../../version.ts'
import type { RunEventOfType } from '../output/run-messages.ts'
import type { Terminal } from '../terminal.ts'

type CommandRunStart = Pick<
  RunEventOfType<'run.started'>,
  'run' | 'scenario' | 'title' | 'cluster' | 'options' | 'mode' | 'actor'
> & {
  readonly planDigest?: string
}

export interface JournalledDeletion {
  /** Records that the deletion is done. `result` goes into the journal beside the name of the store. */
  settle(detail: string, result: object): void
  fail(why: string, kind: 'failed' | 'refused'): void
}

export interface CommandJournal {
  /** Records that kdr is about to delete these objects from the backup store. `key` must be unique in this journal. */
  beginDeletion(key: string, what: string, objects: readonly string[]): JournalledDeletion
  readonly record: Journal['record']
  /** Writes the end of the run and closes the journal. */
  finish(
    result: { readonly outcome: JournalOutcome; readonly examined?: Evidence | null },
    exit: ExitName,
    why: string,
    hint?: string | null,
  ): void
}

/** Formats a time as the beginning of a run's id, such as `20261122-171530`. */
export const formatRunStamp = (at: Instant): string =>
  formatInstant(at).slice(0, 19).replaceAll(/[-:]/g, '').replace('T', '-')

export const createCommandRunId = (clock: Clock, scenario: string): string =>
  `${formatRunStamp(clock.now())}-${scenario}-${clock.randomHex(3)}`

/** Starts the journal. Throws `run-store-unwritable` or `journal-failed`, and the command must then change nothing. */
export const openCommandJournal = (
  { store, clock }: LocalState,
  { redact, selection }: Pick<Terminal, 'redact' | 'selection'>,
  events: EventSink,
  start: CommandRunStart,
): CommandJournal => {
  const { run, scenario, title, cluster, planDigest = '', ...otherFields } = start
  const journal = new Journal(store.create(run), { clock, redact, selection, events, check: () => {} })
  // The event requires these fields of a recovery. `fence` is the fencing token of a cluster's lock.
  const noTargets = { rtoTargetSeconds: 0, rpoTargetRecords: 0, pastRunsSeconds: [], fence: 0 }
  journal.record({
    type: 'run.started',
    schema: 'kdr/events/1',
    kdrVersion: BUILD_VERSION,
    run,
    scenario,
    title,
    cluster,
    platform: 'store',
    identity: cluster,
    ...otherFields,
    ...noTargets,
    planDigest,
  })

  return {
    beginDeletion: (key, what, objects) => {
      const [ref, where, startedAt] = [
        { step: 'delete-backup', key: `delete-backup/${key}` },
        cluster,
        clock.monotonic(),
      ]
      const preview = {
        sentence: `Delete ${what} from ${where}`,
        changes: [`deletes ${plural(objects.length, 'object')}`],
        commands: [],
      }
      journal.record({ type: 'step.intent', ...ref, effect: 'delete', target: { where, objects }, preview })

      return {
        settle: (detail, result) => {
          const [target, seconds] = [{ where, ...result }, (clock.monotonic() - startedAt) / 1000]
          journal.record({ type: 'step.settled', ...ref, effect: 'delete', target, detail, seconds, proves: null })
        },
        fail: (why, kind) => journal.record({ type: 'step.failed', ...ref, why, hint: null, kind }),
      }
    },
    record: (entry) => journal.record(entry),
    finish: (result, exit, why, hint = null) => {
      journal.record({
        type: 'run.finished',
        run,
        ...result,
        exitCode: EXIT_CODES[exit].code,
        rtoSeconds: null,
        rpoRecords: null,
        why,
        hint,
        advice: hint === null ? null : pinAdvice(toAdviceRecord(hint), selection),
        verdict: buildVerdict({ detail: why }),
      })
      journal.close()
    },
  }
}
