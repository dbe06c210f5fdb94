// The result of a drill of a real backup: its exit code, its place in the store, and what kdr readiness makes of it.
import { describe, expect, it } from 'vitest'
import type { BackupManifest } from '../../../../src/backup/format/manifest.ts'
import { estimateLabBytes, requireLabSpace } from '../../../../src/drill/backup/disk-space.ts'
import {
  type BackupDrillFindings,
  buildBackupDrillReport,
  listStoredBackupDrills,
  storeBackupDrillReport,
} from '../../../../src/drill/backup/report.ts'
import { listStoredDrills } from '../../../../src/drill/report.ts'
import { checkReadiness } from '../../../../src/judgement/readiness/readiness.ts'
import { days, GIB } from '../../../../src/units.ts'
import { createMemoryStore } from '../../../helpers/memory-store.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'
import { makeReadyFacts } from '../../../helpers/readiness.ts'
import { asKnown, SURVEY_TIME } from '../../../helpers/survey.ts'

const MATCH = { partitions: 1, renumbered: 0, records: 5, groups: 0, differences: [] }
const DIFFERENT = { comparison: { ...MATCH, differences: ['orders-0: the record of offset 3 differs'] } }

const makeReport = (findings: Partial<BackupDrillFindings> = {}, daysAgo = 1, clusterId = 'ours') => {
  const backup = { name: 'nightly', date: '2026-01-01T00:00:00Z', cluster_id: clusterId } as BackupManifest
  return buildBackupDrillReport(
    { cluster: 'prod', kafka: '4', backup, at: SURVEY_TIME - days(daysAgo) },
    { scope: 'all', topics: 1, phases: [], problems: [], comparison: MATCH, ...findings },
  )
}

it.each<[string, Partial<BackupDrillFindings>, number]>([
  ['equal records', {}, 0],
  ['a difference', DIFFERENT, 24],
  ['an incomplete backup', { problems: [{ kind: 'incomplete', what: 'a gap' }] }, 20],
  ['a difference in an incomplete backup', { ...DIFFERENT, problems: [{ kind: 'incomplete', what: 'a gap' }] }, 24],
  ['a damaged archive', { comparison: null, problems: [{ kind: 'damaged', what: 'a checksum' }] }, 21],
  ['a failed restore', { comparison: null, problems: [{ kind: 'not-restored', what: 'a timeout' }] }, 1],
  ['an unfinished comparison', { comparison: null, problems: [{ kind: 'not-compared', what: 'a timeout' }] }, 7],
  ['a backup without records to compare', { comparison: { ...MATCH, records: 0 } }, 20],
])('gives a backup drill the matching exit code for %s', (_, findings, exitCode) => {
  expect(makeReport(findings)).toMatchObject({ exitCode, result: exitCode === 0 ? 'PASS' : 'FAIL' })
})

it('refuses a backup drill that would nearly fill the disk', () => {
  const needed = estimateLabBytes([{ bytes: 80 * GIB, replicationFactor: 3, replicas: null, replaced: false }])
  expect(() => requireLabSpace(needed, 120 * GIB, '/labs')).not.toThrow()
  expect(() => requireLabSpace(needed, 100 * GIB, '/labs')).toThrow(
    expect.objectContaining({ exit: 'refused', hint: expect.stringContaining('--topic') }),
  )
})

describe('the backup-drill check of kdr readiness', () => {
  const check = async (...reports: readonly ReturnType<typeof makeReport>[]) => {
    const store = createMemoryStore()
    for (const report of reports) await storeBackupDrillReport(store, report, NO_ABORT)
    expect(await listStoredDrills(store, NO_ABORT)).toEqual([])

    const results = asKnown(await listStoredBackupDrills(store, { cluster: 'prod', clusterId: 'ours' }, NO_ABORT))
    const judged = checkReadiness(makeReadyFacts({ backupDrills: { cluster: 'prod', results } }), [])
    const found = judged.find(({ id }) => id === 'backup-drill')
    return found?.result === 'FAIL' ? found.severity : found?.result
  }

  it('passes after a recent drill, also if an earlier one failed', async () => {
    expect(await check(makeReport(DIFFERENT, 2), makeReport())).toBe('PASS')
  })

  it('asks for a drill if the last one is too old, or was of another cluster', async () => {
    expect(await check(makeReport({}, 33))).toBe('low')
    expect(await check(makeReport({}, 1, 'theirs'))).toBe('low')
  })

  it('reports a failed drill, even if a later drill of only some topics has passed', async () => {
    expect(await check(makeReport({}, 3), makeReport(DIFFERENT, 2))).toBe('high')
    expect(await check(makeReport(DIFFERENT, 2), makeReport({ scope: 'some' }))).toBe('high')
  })
})
