// kdr runs: names that are cut short, and a run that somebody else watches.

import { spawnSync } from 'node:child_process'
import { mkdirSync } from 'node:fs'
import { hostname } from 'node:os'
import path from 'node:path'
import { afterEach, expect, it } from 'vitest'
import { systemClock } from '../../../../../src/adapters/system/clock.ts'
import { createFileRunStore } from '../../../../../src/adapters/system/run-store.ts'
import { Journal } from '../../../../../src/engine/journal.ts'
import { buildVerdict } from '../../../../../src/model/verdict.ts'
import { createKdrRunner } from '../../../../helpers/kdr.ts'
import { makeRecoveredOutcome } from '../../../../helpers/runs.ts'

const kdr = createKdrRunner()
afterEach(() => kdr.remove())

const begun = (run: string, actor = { user: 'ops', host: hostname(), pid: process.pid }) => {
  const root = path.join(kdr.home, 'state', 'kdr')
  mkdirSync(root, { recursive: true })
  const folder = createFileRunStore(root).create(run)
  const journal = new Journal(folder, { clock: systemClock, events: () => {}, redact: (text) => text, check: () => {} })
  journal.record({
    ...{
      type: 'run.started',
      schema: 'kdr/events/1',
      run,
      scenario: 'single-broker',
      title: 'Single broker failure',
      cluster: 'prod',
      platform: 'docker',
    },
    ...{
      identity: 'x',
      options: null,
      mode: 'interactive',
      actor,
      rtoTargetSeconds: 600,
      rpoTargetRecords: 0,
      pastRunsSeconds: [],
      fence: 1,
      planDigest: '',
    },
  } as never)
  return journal
}

it('kdr runs show --follow finds a run by the last characters of its id, and follows it until it finishes', async () => {
  const run = '20261224-000417-single-broker-d990a4'
  const journal = begun(run)
  begun('20261224-000418-single-broker-d990a5').close()
  expect((await kdr(['runs', 'list'])).out).toMatch(/^d990a4 .*single-broker +prod/m)
  expect(await kdr(['runs', 'show', '20261224'])).toMatchObject({
    code: 2,
    err: expect.stringContaining('2 runs match 20261224'),
  })
  const followed = kdr(['runs', 'show', 'd990a4', '--follow'])
  await new Promise((resolve) => setTimeout(resolve, 1500))
  journal.record({ type: 'note', text: 'written while somebody watches' })
  const loss = { rtoSeconds: 60, rpoRecords: 0, rpoSeconds: null, lossAccepted: [] }
  journal.record({
    type: 'run.finished',
    run,
    outcome: makeRecoveredOutcome('brokers'),
    exitCode: 0,
    ...loss,
    why: 'verified',
    hint: null,
    advice: null,
    verdict: buildVerdict({}),
  })
  journal.close()
  const { code, out } = await followed
  expect(code).toBe(0)
  expect(out).toMatch(/written while somebody watches[\s\S]*RECOVERED/)
})

it("kdr runs show --follow stops if the run's process is gone, and advises resuming the run", async () => {
  const { pid } = spawnSync('true')
  begun('20261224-000417-single-broker-d990a4', { user: 'ops', host: hostname(), pid }).close()
  expect(await kdr(['runs', 'show', '--follow'])).toMatchObject({
    code: 6,
    err: expect.stringMatching(/the run is unfinished[\s\S]*kdr runs resume/),
  })
})
