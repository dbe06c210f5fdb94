// The exit code of a restore: 20 if it is incomplete, even if it also missed an objective.
import { describe, expect, it } from 'vitest'
import type { RestoreReport } from '../../../../../../src/backup/restore/options.ts'
import { createRebuildReporter } from '../../../../../../src/cli/run/data-recovery.ts'
import { applyRestoreStatus } from '../../../../../../src/cli/run/session.ts'
import type { RunResult } from '../../../../../../src/engine/interaction.ts'
import { encodeJournalValue } from '../../../../../../src/engine/journal-values.ts'
import type { ExitName } from '../../../../../../src/errors.ts'
import { claimGoodNews } from '../../../../../../src/model/evidence.ts'
import { SAMPLE_EVIDENCE } from '../../../../../helpers/grades.ts'
import { makeRecoveredOutcome } from '../../../../../helpers/runs.ts'

const COMPLETE = claimGoodNews('complete', SAMPLE_EVIDENCE)

const result = (exit: ExitName): RunResult => ({
  run: 'r',
  outcome: makeRecoveredOutcome('log end offsets'),
  exit,
  why: '',
  hint: null,
  rtoSeconds: null,
  rpoRecords: null,
  rpoSeconds: null,
  lossAccepted: [],
  survey: null,
  finding: {},
  gates: [],
})
const report = (status: RestoreReport['status']): RestoreReport => ({
  schema: 'kdr/restore/1',
  name: 'full',
  what: 'all',
  status,
  topics: 1,
  records: 1,
  offsets: 'preserved',
  groups: 0,
  partitions: [],
  backedUpAt: '2026-11-20T03:15:00Z',
  undone: 0,
  inconsistent: [],
  notRestored: [],
})

describe('the exit of a restore', () => {
  it.each<[ExitName, RestoreReport['status'] | null, ExitName]>([
    ['ok', COMPLETE, 'ok'],
    ['ok', 'incomplete', 'backupIncomplete'],
    ['breached', 'incomplete', 'backupIncomplete'],
    ['breached', COMPLETE, 'breached'],
    ['failed', 'incomplete', 'failed'],
    ['ok', null, 'ok'],
  ])('%s, with a report that is %s, becomes %s', (exit, status, wanted) => {
    expect(applyRestoreStatus(result(exit), status === null ? null : report(status)).exit).toBe(wanted)
  })
})

describe('the exit of a recovery from complete loss', () => {
  it.each([
    { backup: COMPLETE, behind: [], restore: COMPLETE, exit: 'ok' },
    { backup: COMPLETE, behind: [], restore: 'incomplete', exit: 'backupIncomplete' },
    { backup: 'incomplete', behind: [], restore: 'incomplete', exit: 'ok' },
    { backup: 'incomplete', behind: ['billing'], restore: 'incomplete', exit: 'backupIncomplete' },
  ] as const)(
    'is $exit: backup $backup, restore $restore, groups behind: $behind',
    ({ backup, behind, restore, exit }) => {
      const reporter = createRebuildReporter(80)
      const targets = {
        'choose-backup': { status: backup },
        'map-groups': { behind },
        'report-restore': report(restore),
      }
      for (const [step, target] of Object.entries(targets))
        reporter.sink({
          type: 'step.settled',
          at: '',
          step,
          key: step,
          effect: 'read',
          target: encodeJournalValue(target),
          detail: '',
          seconds: 0,
          proves: null,
        })
      expect(reporter.applyStatus(result('ok')).exit).toBe(exit)
    },
  )
})
