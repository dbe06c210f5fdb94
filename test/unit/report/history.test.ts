// Journals of earlier runs: kdr skips unreadable ones and copies.
import fs from 'node:fs'
import { join } from 'node:path'
import { beforeEach, expect, it } from 'vitest'
import { createFileRunStore } from '../../../src/adapters/system/run-store.ts'
import {
  describeUnreadableRun,
  findLatestResumableRun,
  listPastRtoSeconds,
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
  record('20261201-a', true)
  record('20261202-b', false)
  fs.cpSync(path('20261201-a'), path('20261201-a (copy)'), { recursive: true })
  fs.cpSync(path('20261202-b'), path('20261209-b'), { recursive: true })
  fs.cpSync(path('20261201-a'), path('.old'), { recursive: true })
  fs.mkdirSync(path('20261203-c', 'journal.ndjson'), { recursive: true })
  fs.mkdirSync(path('20261204-d'))
  fs.writeFileSync(path('20261204-d', 'journal.ndjson'), '{"seq":0,"type":"run.started"}\n')
  const store = createFileRunStore(root)
  expect(listPastRtoSeconds(store, 'single-broker', 'x')).toEqual([12])
  expect(findLatestResumableRun(store).run).toBe('20261202-b')
  expect(
    Object.fromEntries(listRunSummaries(store).map((summary) => [summary.run, describeUnreadableRun(summary)])),
  ).toEqual({
    '20261201-a': null,
    '20261202-b': null,
    '20261201-a (copy)': 'it holds the journal of run 20261201-a',
    '20261209-b': 'it holds the journal of run 20261202-b',
    '.old': 'it holds the journal of run 20261201-a',
    '20261203-c': expect.stringContaining('EISDIR'),
    '20261204-d': 'line 1 is not a valid journal entry',
  })
})

it('kdr runs resume picks the latest unfinished run of the cluster that the user names', () => {
  const store = createFileRunStore(root)
  const runs = {
    '20261201-a': { cluster: 'prod' },
    '20261202-b': { cluster: 'eu/kafka', clusterFlags: ['--context', 'eu', '--namespace', 'kafka'] },
    '20261203-c': { cluster: 'staging' },
  }
  for (const [run, fields] of Object.entries(runs)) writeRunJournal(store, run, [makeRunStarted(run, fields)])
  expect(findLatestResumableRun(store, 'prod').run).toBe('20261201-a')
  expect(findLatestResumableRun(store, undefined, ['kafka']).run).toBe('20261202-b')
  expect(() => findLatestResumableRun(store, 'test')).toThrow('there is no unfinished run on test')
})
