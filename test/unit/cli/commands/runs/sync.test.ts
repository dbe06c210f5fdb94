// The worker process of shared runs, and what a journal from the store may decide on this machine.
import { execFileSync } from 'node:child_process'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { createFileRunStore } from '../../../../../src/adapters/system/run-store.ts'
import { encodeJournalCopy, JOURNAL_COPIES_FOLDER } from '../../../../../src/backup/runs/journal-copy.ts'
import { createKdrRunner, type KdrRunner } from '../../../../helpers/kdr.ts'
import { makeRunStarted, writeRunJournal } from '../../../../helpers/runs.ts'

const WORKER = ['runs', 'sync', '--worker']

let kdr: KdrRunner
beforeAll(() => {
  kdr = createKdrRunner()
})
afterAll(() => kdr.remove())

it('kdr runs sync succeeds even if no shared store is configured, so that any CI job can end with it', async () => {
  expect(await kdr(['runs', 'sync'])).toMatchObject({ code: 0, out: expect.stringContaining('Nothing to sync') })
})

it('the background process that uploads journals exits cleanly if its input ends in the middle of a line', async () => {
  expect(await kdr(WORKER, {}, '{"id":7,"name":"ho')).toMatchObject({ code: 0, err: '' })
})

it('the background process that uploads journals ends even if one of its threads hangs, as on a dead mount', async () => {
  const [pipe, preload] = [join(kdr.home, 'pipe'), join(kdr.home, 'hang.cjs')]
  execFileSync('mkfifo', [pipe])
  writeFileSync(preload, `require('node:fs').open(${JSON.stringify(pipe)}, () => {})`)
  expect(await kdr(WORKER, { NODE_OPTIONS: `--require "${preload}"` })).toMatchObject({ code: null, err: '' })
})

it("kdr runs resume does not load a configuration file that a colleague's journal names, because such a file can run commands", async () => {
  const run = '20261224-021855-single-broker-aaaaaa'
  const [store, config] = [join(kdr.home, 'store'), join(kdr.home, 'theirs.yaml')]
  writeFileSync(config, 'clusters: { theirs: { platform: { process: { state: ./lab.json } } } }')
  const theirs = createFileRunStore(join(kdr.home, 'colleague'))
  writeRunJournal(theirs, run, [makeRunStarted(run, { cluster: 'theirs', config })])
  const { content } = await encodeJournalCopy(theirs.find(run).read().lines, { by: 'ana@pc', complete: true }, null)
  mkdirSync(join(store, JOURNAL_COPIES_FOLDER), { recursive: true })
  writeFileSync(join(store, JOURNAL_COPIES_FOLDER, `${run}.00000001`), content)
  const { code, err } = await kdr(['runs', 'resume', '--store', store, '--cluster', 'other'])
  expect([code, err]).toEqual([2, expect.stringContaining('there is no unfinished run on other')])
  expect((await kdr(['runs', 'resume', '--store', store])).err.replaceAll(/\s+/g, ' ')).toMatch(
    /name your own with --config.*there is no cluster theirs/,
  )
})
