// A colleague without a configuration sees a run only by --store, so the commands that kdr advises repeat the flag.
import { mkdirSync } from 'node:fs'
import path from 'node:path'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { createFileRunStore } from '../../../../../src/adapters/system/run-store.ts'
import { createKdrRunner, type KdrRunner } from '../../../../helpers/kdr.ts'
import { makeRunFinished, makeRunStarted, writeRunJournal } from '../../../../helpers/runs.ts'

const OPEN = '20261224-021855-single-broker-aaaaaa'
const DONE = '20261224-011855-single-broker-bbbbbb'

let kdr: KdrRunner
beforeAll(() => {
  kdr = createKdrRunner()
  mkdirSync(path.join(kdr.home, 'kafka-backups'))
  const store = createFileRunStore(path.join(kdr.home, 'state', 'kdr'))
  writeRunJournal(store, DONE, [makeRunStarted(DONE), makeRunFinished(DONE, { hint: null })])
  writeRunJournal(store, OPEN, [makeRunStarted(OPEN)])
})
afterAll(() => kdr.remove())

it.each([
  ['report', OPEN, `kdr runs resume ${OPEN}`],
  ['handover', OPEN, `kdr runs resume ${OPEN}`],
  ['show', DONE, `kdr runs report ${DONE}`],
  ['resume', 'cccccc', 'kdr runs list'],
])('kdr runs %s %s advises %s, on one line', async (command, run, advice) => {
  const { out, err } = await kdr(['runs', command, run, '--store', 'kafka-backups'], { COLUMNS: '80' })
  expect(out + err).toContain(`${advice} --store kafka-backups`)
})
