// The output of kdr backup: text in 80 columns, and JSON.
import { describe, expect, it } from 'vitest'
import {
  type BackupListRow,
  formatBackupAge,
  formatBackupList,
  formatRestoreReport,
} from '../../../../../src/cli/commands/backup/output.ts'
import { formatTransferProgress } from '../../../../../src/cli/output/progress.ts'
import { measureColumns } from '../../../../../src/cli/output/text.ts'
import { createRestoreReporter } from '../../../../../src/cli/run/restore-report.ts'
import { claimGoodNews } from '../../../../../src/model/evidence.ts'
import { SAMPLE_EVIDENCE } from '../../../../helpers/grades.ts'

const NOW = Date.UTC(2026, 10, 23, 6, 0, 0)

const backup = (given: Partial<BackupListRow>): BackupListRow => ({
  name: 'full_backup_20261120_031500',
  type: 'full',
  status: claimGoodNews('complete', SAMPLE_EVIDENCE),
  date: '2026-11-20T03:15:00.000Z',
  chain: 'a1b2c3d4',
  sequence: 0,
  parent: null,
  bytes: 123_456_789,
  topics: 12,
  records: 1_000_000,
  encrypted: false,
  ...given,
})

const BACKUPS = [
  backup({
    name: 'full_backup_20251101_000000',
    status: 'lossy',
    chain: null,
    sequence: null,
    date: '2025-11-01T00:00:00Z',
  }),
  backup({}),
  backup({
    name: 'incremental_backup_20261123_031500',
    type: 'incremental',
    date: '2026-11-23T03:15:00Z',
    sequence: 1,
    status: 'incomplete',
  }),
]

describe('the table of kdr backup list', () => {
  it('fits 80 columns with the longest names', () => {
    const lines = formatBackupList(BACKUPS, NOW, 80)
    for (const line of lines) expect(measureColumns(line)).toBeLessThanOrEqual(80)
    expect(lines).toMatchInlineSnapshot(`
      [
        "NAME                                STATUS      AGE    FULL (UTC)    SIZE",
        "full_backup_20251101_000000         LOSSY       387 d  -             117.7 MiB",
        "full_backup_20261120_031500         complete    3 d    this one      117.7 MiB",
        "incremental_backup_20261123_031500  INCOMPLETE  2 h    20 Nov 03:15  117.7 MiB",
      ]
    `)
  })

  it('adds the date of each backup on a wide terminal', () => {
    expect(formatBackupList(BACKUPS, NOW, 120)[2]).toContain('2026-11-20 03:15:00 UTC')
  })

  it('shows which full backup each incremental backup builds on, or "not found" if that full backup is missing', () => {
    const fulls = [backup({ chain: 'a' }), backup({ chain: 'b', date: '2026-11-21T04:30:00Z' })]
    const incrementals = ['a', 'b', 'c'].map((chain) => backup({ chain, sequence: 1, type: 'incremental' }))
    expect(formatBackupList([...fulls, ...incrementals], NOW, 80).slice(3)).toEqual([
      expect.stringContaining('20 Nov 03:15'),
      expect.stringContaining('21 Nov 04:30'),
      expect.stringContaining('not found'),
    ])
  })

  it.each([
    ['2026-11-23T05:59:30Z', '0 min'],
    ['2026-11-23T04:00:00Z', '2 h'],
    ['2026-11-21T04:00:00Z', '2 d'],
    ['nonsense', '?'],
    [null, '?'],
  ])('shows the age of a backup from %s as %s', (date, words) => {
    expect(formatBackupAge(date, NOW)).toBe(words)
  })
})

describe('the progress line of a transfer', () => {
  it('shows percentage, size, speed and time left', () => {
    expect(formatTransferProgress({ doing: 'reading', bytes: 50 * 1024 ** 2, records: 1000, share: 0.5 }, 10_000)).toBe(
      '50 %, 50 MiB, 5 MiB/s, about 10 s left, reading, 1,000 records',
    )
  })

  it('shows no time left before there is enough to estimate it', () => {
    expect(formatTransferProgress({ doing: 'reading', bytes: 10, records: null, share: 0.001 }, 500)).toBe(
      '0 %, 10 B, reading',
    )
    expect(formatTransferProgress({ doing: 'reading', bytes: 2048, records: null, share: null }, 2000)).toBe(
      '2 KiB, 1 KiB/s, reading',
    )
  })
})

describe('the report of a restore', () => {
  const options = { name: 'full_backup_20261120_031500', what: 'all' } as const
  const target = {
    schema: 'kdr/restore/1',
    ...options,
    status: claimGoodNews('complete', SAMPLE_EVIDENCE),
    topics: 2,
    records: 1234,
    expiring: 0,
    leftOut: null,
    offsets: 'preserved',
    groups: 1,
    partitions: [],
    backedUpAt: '2026-11-20T03:15:00Z',
    undone: 0,
    inconsistent: [],
    notRestored: [{ what: 'user alice', why: 'Kafka gives no SCRAM secret away: set a new one' }],
  } as const

  it('takes the numbers of topics and records from the final step of the restore, and has no record count before that step', () => {
    const report = createRestoreReporter(options, { columns: 80 })
    expect(report.json({ run: 'r', exitCode: 5 })).toMatchObject({
      schema: 'kdr/restore/1',
      name: options.name,
      records: null,
      exitCode: 5,
    })
    report.sink({
      type: 'step.settled',
      at: '',
      step: 'report-restore',
      key: 'report-restore',
      effect: 'read',
      target,
      detail: '',
      seconds: 1,
      proves: null,
    })
    expect(report.json({ run: 'r', exitCode: 0 })).toMatchObject({
      schema: 'kdr/restore/1',
      topics: 2,
      records: 1234,
      offsets: 'preserved',
      exitCode: 0,
    })
    expect(report.lines()).toEqual(formatRestoreReport(target, { columns: 80 }))
  })

  it('claims no preserved offsets after a restore of metadata', () => {
    const lines = formatRestoreReport({ ...target, what: 'metadata', offsets: 'preserved' }, { columns: 80 })
    expect(lines.join()).not.toContain('preserved')
  })

  it('names everything that was not restored', () => {
    const lines = formatRestoreReport(target, { columns: 80 })
    expect(lines.join('\n')).toContain('- user alice: Kafka gives no SCRAM secret away')
    for (const line of lines.join('\n').split('\n')) expect(measureColumns(line)).toBeLessThanOrEqual(80)
  })
})
