// The survey that a run saves: complete for any secrets, and never missing without a message.
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, expect, it } from 'vitest'
import { fileRunStore } from '../../src/adapters/system/run-store.ts'
import { parseSavedSurvey } from '../../src/backup/surveys/parse.ts'
import { baselineOf } from '../../src/cli/run/saved-survey.ts'
import { createRedactor, REDACTED } from '../../src/engine/redact.ts'
import { startRun } from '../../src/engine/runner.ts'
import { savedSurveyText } from '../../src/model/saved-survey.ts'
import { takeSavedSurvey } from '../../src/survey/saved.ts'
import { formatInstant, seconds } from '../../src/units.ts'
import { slowed } from '../helpers/slowed.ts'
import { signal, source } from './restores.ts'
import { compose, open } from './stage.ts'

const root = mkdtempSync(join(tmpdir(), 'kdr-save-survey-'))
afterAll(() => rmSync(root, { recursive: true, force: true }))

it('keeps names and numbers that look like a secret, and hides secrets in errors', async () => {
  const cluster = await source()
  const survey = await takeSavedSurvey(cluster.ports, { cluster: 'simulated', within: seconds(60) }, signal)
  const redact = createRedactor([
    'orders',
    'hunter22',
    formatInstant(survey.takenAt).slice(0, 4),
    String(survey.columns.lastTimestamp.find((at) => at !== null)).slice(0, 5),
  ])
  const baseline = async () => savedSurveyText({ ...survey, missing: ['login hunter22 failed'] })
  const { run } = await startRun(compose(cluster, { store: fileRunStore(root), redact, baseline }).deps)
  const text = readFileSync(join(root, 'runs', run, 'evidence', 'saved-survey.json'), 'utf8')
  expect(parseSavedSurvey(text, 'x')).toEqual({ ...survey, missing: [`login ${REDACTED} failed`] })
})

it('says in the journal that no survey could be taken', async () => {
  const cluster = await source()
  const baseline = () => Promise.reject(new Error('no broker answered'))
  const { deps, events } = compose(cluster, { baseline })
  await startRun(deps)
  expect(events).toContainEqual(expect.objectContaining({ type: 'note', text: expect.stringContaining('no survey was saved before the run') }))
})

it.each([
  ['waits longer for a large cluster', 10_000, {}, true],
  ['gives up a small cluster that answers late', 3, {}, false],
  ['waits as long as --timeout says', 3, { timeout: seconds(30) }, true],
  ['waits no longer than --timeout says', 10_000, { timeout: seconds(9) }, false],
])('%s', async (_, partitions, chosen, saved) => {
  const cluster = open()
  const large = open({ topics: [{ name: 'orders', partitions, configs: {} }], groups: [] }).ports
  // The run is about a small cluster, so that only the saved survey takes long.
  const seen = await large.backup.topics(null, signal)
  const ports = { ...cluster.ports, backup: { ...cluster.ports.backup, topics: async () => seen } }
  const baseline = baselineOf({ name: 'simulated', ports: slowed(ports, { offsets: seconds(5.5) }), ...chosen })
  const { deps, events } = compose(cluster, { baseline })
  await startRun(deps)
  expect(events.some((event) => event.type === 'evidence.kept' && event.file.endsWith('saved-survey.json'))).toBe(saved)
})

it('names all the time that it gave a large cluster', async () => {
  const { ports } = open({ topics: [{ name: 'orders', partitions: 4000, configs: {} }], groups: [] })
  const taking = takeSavedSurvey(slowed(ports, { offsets: seconds(60) }), { cluster: 'simulated', within: seconds(8) }, signal)
  await expect(taking).rejects.toThrow(/^no answer within 9\.\d s$/)
})
