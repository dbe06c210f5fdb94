// What kdr 0.3.0 wrote opens in this one, whole. Its open runs go on, also in the middle of a load.
import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, expect, it } from 'vitest'
import { openDirectoryStore } from '../../src/adapters/directory/open-directory.ts'
import { listSavedSurveys, readSavedSurvey } from '../../src/backup/store/saved-surveys.ts'
import { toRunListJson } from '../../src/cli/commands/runs/list.ts'
import { readRunSummary } from '../../src/report/history.ts'
import { NO_ABORT } from '../helpers/no-abort.ts'
import { unpackReleasedSamples } from './release-samples.ts'
import { readSampleJournal, testInterruptedLoads, testOpenRuns, testProtectedStore } from './samples.suite.ts'

const released = unpackReleasedSamples('0.3.0')
afterAll(released.remove)
const at = (...path: readonly string[]) => join(released.folder, ...path)

testProtectedStore(at, '2026-12-29T05:00:00Z', [7n])

it('reads the cluster state that an earlier release saved', async () => {
  const store = openDirectoryStore({ path: at('store') })
  const [survey] = await listSavedSurveys(store, NO_ABORT)
  expect(await readSavedSurvey(store, survey!.name, NO_ABORT)).toMatchObject({ cluster: '127.0.0.1:30484' })
})

it.each(readdirSync(at('open')))('shows the outcome of a finished %s run of an earlier release', (id) => {
  const { run, lines, install } = readSampleJournal(at, `open/${id}`)
  const { verdict } = lines.findLast((line) => line.type === 'run.finished')!
  expect(toRunListJson(readRunSummary(install(lines.length), run))).toMatchObject({ exitCode: 0, verdict })
})

testOpenRuns(at)

testInterruptedLoads(at, 'each kind of write')
