// A colleague without a configuration sees a run only by --store, so the commands that kdr advises repeat the flag.
import { mkdirSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { createFileRunStore } from '../../../../../src/adapters/system/run-store.ts'
import { REDACTED } from '../../../../../src/engine/redact.ts'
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
])(
  'keeps --store on the same line as the advised command when kdr runs %s %s advises %s',
  async (command, run, advice) => {
    const { out, err } = await kdr(['runs', command, run, '--store', 'kafka-backups'], { COLUMNS: '80' })
    expect(out + err).toContain(`${advice} --store kafka-backups`)
  },
)

it("kdr runs resume adds --store with the run's backup store to the command that it advises, even if it was given no --store", async () => {
  const run = '20261224-031855-complete-loss-dddddd'
  const store = path.join(kdr.home, 'kafka-backups')
  const rebuild = { backup: { store }, event: { url: `https://shop/${REDACTED}`, topic: 'orders' } }
  const started = makeRunStarted(run, { scenario: 'complete-loss', options: { rebuild }, cluster: 'prod' })
  writeRunJournal(createFileRunStore(path.join(kdr.home, 'state', 'kdr')), run, [started])
  const config = path.join(kdr.home, 'resume.yaml')
  const platform = { docker: { project: 'kafka', host: `unix://${kdr.home}/none.sock` } }
  writeFileSync(config, JSON.stringify({ clusters: { prod: { platform } } }))
  const { err } = await kdr(['runs', 'resume', run, '--config', config])
  expect(err).toMatch(new RegExp(`kdr runs resume .*--store ${store}`))
})
