// Journals of earlier runs, written as kdr writes them.
import { systemClock } from '../../src/adapters/system/clock.ts'
import type { JournalEntry, RunOutcome, StoredJournalEntry } from '../../src/engine/events.ts'
import { Journal } from '../../src/engine/journal.ts'
import { claimGoodNews, toEvidence } from '../../src/model/evidence.ts'
import type { Clock } from '../../src/ports/clock.ts'
import type { RunStore } from '../../src/ports/run-store.ts'

type EntryOfType<T extends StoredJournalEntry['type']> = Extract<StoredJournalEntry, { readonly type: T }>

export const makeRunStarted = (
  run: string,
  more: Partial<EntryOfType<'run.started'>> = {},
): EntryOfType<'run.started'> => ({
  type: 'run.started',
  schema: 'kdr/events/1',
  run,
  scenario: 'single-broker',
  title: 'A broker is down',
  cluster: 'lab',
  platform: 'process',
  identity: 'x',
  options: {},
  mode: 'interactive',
  actor: { user: 'u', host: 'h', pid: 1 },
  rtoTargetSeconds: 600,
  rpoTargetRecords: 0,
  pastRunsSeconds: [],
  fence: 1,
  planDigest: 'x',
  ...more,
})

/** Without a `verdict`, it is the entry of an older kdr, which `readJournal` completes. */
export const makeRunFinished = (
  run: string,
  more: Partial<EntryOfType<'run.finished'>> = {},
): EntryOfType<'run.finished'> =>
  ({
    type: 'run.finished',
    run,
    outcome: 'recovered',
    exitCode: 0,
    rtoSeconds: 12,
    rpoRecords: 0,
    why: 'done',
    hint: null,
    ...more,
  }) as EntryOfType<'run.finished'>

/** Returns the run's folder. The entries are given as a journal has them, so an outcome needs no evidence. */
export const writeRunJournal = (
  store: RunStore,
  run: string,
  entries: readonly StoredJournalEntry[],
  clock: Clock = systemClock,
): string => {
  const folder = store.create(run)
  const journal = new Journal(folder, { clock, redact: (text) => text, events: () => {}, check: () => {} })
  for (const entry of entries) journal.record(entry as JournalEntry)
  journal.close()
  return folder.path
}

/** The outcome of a run whose verification has passed these checks. */
export const makeRecoveredOutcome = (...checks: readonly string[]): RunOutcome => {
  const evidence = toEvidence(checks.length, 'check')
  return evidence === null ? 'unverified' : claimGoodNews('recovered', evidence)
}
