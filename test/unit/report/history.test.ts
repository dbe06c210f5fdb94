// Journals of earlier runs: kdr skips unreadable ones and copies.
import fs from 'node:fs'
import { join } from 'node:path'
import { beforeEach, expect, it } from 'vitest'
import { createFileRunStore } from '../../../src/adapters/system/run-store.ts'
import {
  describeUnreadableRun,
  findLatestResumableRun,
  listPastRtoSeconds,
  listRecentRuns,
  listRunSummaries,
} from '../../../src/report/history.ts'
import { makeRunFinished, makeRunStarted, writeRunJournal } from '../../helpers/runs.ts'
import { createTestFolder } from '../../helpers/temp-folder.ts'

let root = ''
beforeEach(() => {
  root = createTestFolder('runs')
})

const record = (run: string, ended: boolean): void => {
  writeRunJournal(createFileRunStore(root), run, [makeRunStarted(run), ...(ended ? [makeRunFinished(run)] : [])])
}

const path = (...names: readonly string[]) => join(root, 'runs', ...names)

it('the list of past runs skips copied folders, renamed folders and invalid journals, and gives the reason for each', () => {
  record('20261201-single-broker-a', true)
  record('20261202-single-broker-b', false)
  fs.cpSync(path('20261201-single-broker-a'), path('20261201-single-broker-a (copy)'), { recursive: true })
  fs.cpSync(path('20261202-single-broker-b'), path('20261209-single-broker-b'), { recursive: true })
  fs.cpSync(path('20261201-single-broker-a'), path('.old'), { recursive: true })
  fs.mkdirSync(path('20261203-single-broker-c', 'journal.ndjson'), { recursive: true })
  fs.mkdirSync(path('20261204-single-broker-d'))
  fs.writeFileSync(path('20261204-single-broker-d', 'journal.ndjson'), '{"seq":0,"type":"run.started"}\n')
  const store = createFileRunStore(root)
  expect(listPastRtoSeconds(store, 'single-broker', 'x')).toEqual([12])
  expect(findLatestResumableRun(store).run).toBe('20261202-single-broker-b')
  expect(
    Object.fromEntries(listRunSummaries(store).map((summary) => [summary.run, describeUnreadableRun(summary)])),
  ).toEqual({
    '20261201-single-broker-a': null,
    '20261202-single-broker-b': null,
    '20261201-single-broker-a (copy)': 'it holds the journal of run 20261201-single-broker-a',
    '20261209-single-broker-b': 'it holds the journal of run 20261202-single-broker-b',
    '.old': 'it holds the journal of run 20261201-single-broker-a',
    '20261203-single-broker-c': expect.stringContaining('EISDIR'),
    '20261204-single-broker-d': 'line 1 is not a valid journal entry',
  })
})

it('kdr runs resume picks the latest unfinished run of the cluster that the user names', () => {
  const store = createFileRunStore(root)
  const runs = {
    '20261201-single-broker-a': { cluster: 'prod' },
    '20261202-single-broker-b': { cluster: 'eu/kafka', clusterFlags: ['--context', 'eu', '--namespace', 'kafka'] },
    '20261203-single-broker-c': { cluster: 'staging' },
  }
  for (const [run, fields] of Object.entries(runs)) writeRunJournal(store, run, [makeRunStarted(run, fields)])
  expect(findLatestResumableRun(store, 'prod').run).toBe('20261201-single-broker-a')
  expect(findLatestResumableRun(store, undefined, ['kafka']).run).toBe('20261202-single-broker-b')
  expect(() => findLatestResumableRun(store, 'test')).toThrow('there is no unfinished run on test')
})

it('opens only the latest journal of deletions, however many there are', () => {
  const prunes = ['20261202', '20261203', '20261204'].map((day) => `${day}-000000-prune-backups-abcdef`)
  for (const run of ['20261201-000000-single-broker-abcdef', ...prunes]) record(run, true)
  const files = createFileRunStore(root)
  const opened = new Set<string>()
  const store = { ...files, find: (run: string) => files.find(opened.add(run) && run) }

  expect(listPastRtoSeconds(store, 'single-broker', 'x')).toEqual([12])
  expect([...listRecentRuns(store)]).toHaveLength(1)
  expect([...opened]).toEqual(['20261201-000000-single-broker-abcdef'])
  expect(listRunSummaries(store).map(({ run }) => run)).toEqual([prunes[2], '20261201-000000-single-broker-abcdef'])
})
