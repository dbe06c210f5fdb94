// The lessons-learned page of journals as kdr wrote them: whole, resumed, unfinished, refused, damaged, by an old
// version.
import { readFileSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { createFileRunStore } from '../../../src/adapters/system/run-store.ts'
import { readJournal } from '../../../src/engine/journal.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { renderMarkdownReport } from '../../../src/report/page.ts'
import { buildIncidentReport } from '../../../src/report/report.ts'
import type { IncidentReport } from '../../../src/report/report-data.ts'
import { createKdrRunner, type KdrRunner } from '../../helpers/kdr.ts'
import { createMemoryStore } from '../../helpers/memory-store.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { makeRunFinished, makeRunStarted, writeRunJournal } from '../../helpers/runs.ts'
import { createTestFolder } from '../../helpers/temp-folder.ts'
import { type ReleasedSamples, UNFINISHED_RUNS, unpackReleasedSamples } from '../../released/release-samples.ts'
import { composeRun, openSimulation } from '../../simulated/harness.ts'
import { backUpSimulation, composeRestore, openSourceCluster } from '../../simulated/restore-setup.ts'

const RECOVERED = '20261218-151130-single-broker-e63796'
const UNFINISHED = UNFINISHED_RUNS['0.1.0'].run

let kdr: KdrRunner
let released: ReleasedSamples
beforeAll(() => {
  kdr = createKdrRunner()
  released = unpackReleasedSamples('0.1.0')
  const runs = createFileRunStore(path.join(kdr.home, 'state', 'kdr'))
  for (const run of [RECOVERED, UNFINISHED]) {
    const text = readFileSync(path.join(released.folder, 'runs', run, 'journal.ndjson'))
    writeFileSync(path.join(runs.create(run).path, 'journal.ndjson'), text)
  }
})
afterAll(() => {
  kdr.remove()
  released.remove()
})

const reportOn = async (...args: readonly string[]): Promise<IncidentReport> => {
  const { out, err } = await kdr(['runs', 'report', ...args, '--output', 'json'])
  expect(err).toBe('')
  return JSON.parse(out) as IncidentReport
}

describe('the report on a run of an old release', () => {
  it("shows the run's times, the cause of the incident and the operator's decisions", async () => {
    const report = await reportOn(RECOVERED, '--detected', '2026-12-18T15:01:30Z')
    expect(report).toMatchObject({
      schema: 'kdr/report/1',
      state: 'finished',
      outcome: 'recovered',
      resolvedAt: '2026-12-18T15:16:57.889Z',
      budget: { targetSeconds: 600, usedSeconds: 327.52, verified: true, answersSeconds: 0 },
      cause: { text: 'kafka2 was killed (SIGKILL)', files: ['evidence/kafka2.log', 'evidence/survey.json'] },
      samples: [],
    })
    expect(report.budget?.interruptedSeconds).toBeCloseTo(12.8, 1)
    expect(report.decisions.map(({ what, who }) => `${who}: ${what}`)).toEqual([
      'root@vm, beforehand by --allow restart: Start kafka2, broker 2, on its own disk',
      'root@vm, beforehand by --allow change: Elect broker 2 as leader of 2 partitions',
      'kdr, unattended: Stop: Verify recovery',
    ])
    expect(report.detectionGaps[0]).toBe('10 min passed from the first alert until kdr was started')
    expect(report.phases.map(({ phase, spans }) => [phase, spans.length])).toEqual([
      ['look', 2],
      ['restore', 2],
      ['verify', 2],
    ])
  })

  it('says how to resume the run if it was killed', async () => {
    const report = await reportOn(UNFINISHED)
    expect(report).toMatchObject({ state: 'unfinished', outcome: null, resolvedAt: null })
    expect(report.actions.immediate[0]).toBe(`Finish the recovery: kdr runs resume ${UNFINISHED}`)
    expect(report.missing).toHaveLength(1)
  })
})

it('shows a damaged journal up to the damage, and ends with exit 21', async () => {
  const store = createFileRunStore(path.join(kdr.home, 'state', 'kdr'))
  const folder = writeRunJournal(store, 'damaged', [
    makeRunStarted('damaged'),
    { type: 'note', text: 'before' },
    { type: 'note', text: 'changed' },
    makeRunFinished('damaged'),
  ])
  const file = path.join(folder, 'journal.ndjson')
  writeFileSync(file, readFileSync(file, 'utf8').replace('changed', 'altered'))
  const { code, out } = await kdr(['runs', 'report', 'damaged'])
  expect(code).toBe(21)
  expect(out).toContain('**Note:** The journal is corrupted: line 4 does not match the line before it')
  expect(out).toContain('Not known how it ended: the journal is corrupted.')
  expect(out).toMatch(/\| before \|/)
})

it('says in the report that the beginning is missing if a journal lacks its first line', async () => {
  const store = createFileRunStore(path.join(kdr.home, 'state', 'kdr'))
  writeRunJournal(store, 'headless', [{ type: 'note', text: 'alone' }])
  const { code, out } = await kdr(['runs', 'report', 'headless'])
  expect([code, out.includes('The beginning of the journal is missing.')]).toEqual([0, true])
})

it('the timeline of a report has one row for each attempt of a change', async () => {
  const at = { step: 'start-broker', key: 'start-broker' }
  const title = 'Start the failed broker'
  const preview = { sentence: 'start kafka2', changes: [], commands: [] }
  const canary = { step: 'canary', key: 'canary' }
  writeRunJournal(createFileRunStore(path.join(kdr.home, 'state', 'kdr')), 'twice', [
    makeRunStarted('twice'),
    { type: 'step.intent', ...at, effect: 'restart', target: {}, preview },
    { type: 'step.failed', ...at, title, why: 'it exited again', hint: null, kind: 'failed' },
    { type: 'failure.answered', ...at, choice: 'retry', by: 'operator' },
    {
      type: 'step.settled',
      ...at,
      title,
      effect: 'restart',
      target: {},
      detail: 'it is registered again',
      seconds: 3,
      proves: null,
    },
    { type: 'step.intent', ...canary, effect: 'probe', target: {}, preview: { ...preview, sentence: 'send records' } },
    { type: 'step.failed', ...canary, title: 'Send records', why: 'none came back', hint: null, kind: 'failed' },
    makeRunFinished('twice', { outcome: 'failed', exitCode: 1, rtoSeconds: null, why: 'none came back' }),
  ])
  const { timeline, decisions } = await reportOn('twice')
  expect(timeline.map(({ text }) => text)).toEqual([
    'u@h started kdr: A broker is down',
    'Start kafka2: failed: it exited again',
    'Start the failed broker: it is registered again (3 s)',
    'Failed: Send records: none came back',
    'The run ended: failed',
  ])
  expect(decisions).toMatchObject([{ who: 'u@h', what: 'Try again: Start the failed broker', why: 'it exited again' }])
})

it("every report format redacts a secret from the reader's environment, even if the journal has it in plain text", async () => {
  const store = createFileRunStore(path.join(kdr.home, 'state', 'kdr'))
  writeRunJournal(store, 'secret', [makeRunStarted('secret'), { type: 'note', text: 'login with <hunter2&co> failed' }])
  for (const format of [[], ['--output', 'json'], ['--html', 'secret.html']]) {
    const { out } = await kdr(['runs', 'report', 'secret', ...format], { KAFKA_PASSWORD: '<hunter2&co>' })
    const text = out + (format[0] === '--html' ? readFileSync(path.join(kdr.home, 'secret.html'), 'utf8') : '')
    expect(text).toContain('‹redacted›')
    expect(text).not.toContain('hunter2')
  }
})

it('charts the under-replicated partitions of a run from the samples in its journal', async () => {
  const home = createTestFolder('report')
  const simulation = openSimulation()
  await simulation.faults.inject('kill-broker', {}, NO_ABORT)
  const store = createFileRunStore(home)
  const { run } = await executeRun(composeRun(simulation, { store }).deps)
  const { lines, torn, broken } = readJournal(store.find(run))
  const end = lines.at(-1)
  const report = buildIncidentReport({
    lines,
    torn,
    broken,
    run,
    unreadable: null,
    finished: end?.type === 'run.finished' ? end : null,
    detected: null,
    earlier: null,
    next: null,
  })
  expect(Math.max(...report.samples.map(({ underReplicated }) => underReplicated ?? 0))).toBeGreaterThan(0)
  expect(report.samples.at(-1)).toMatchObject({ underReplicated: 0, consumerLag: null })
  expect(renderMarkdownReport(report)).toContainEqual(
    expect.stringMatching(/Up to \d+ partitions lacked replicas.*This run did not look at consumer lag\./),
  )
})

it('charts the lag of the consumer groups that a restore has read', async () => {
  const store = createMemoryStore()
  const name = await backUpSimulation(await openSourceCluster(), store)
  const { deps, events } = composeRestore(openSimulation({ topics: [] }), store, { name })
  const { run } = await executeRun(deps)
  const { lines, torn, broken } = readJournal(deps.store.find(run))
  const report = buildIncidentReport({
    lines,
    torn,
    broken,
    run,
    unreadable: null,
    finished: null,
    detected: null,
    earlier: null,
    next: null,
  })
  expect(events.at(-1)).toMatchObject({ outcome: 'recovered' })
  // Offsets 55 to 57 are committed, and the partitions end at 100, 120 and 140.
  expect(report.samples.at(-1)).toMatchObject({ consumerLag: 192 })
  expect(renderMarkdownReport(report).join()).toContain('Consumer groups were up to 192 records behind.')
})

it("the report on a copy of a run's folder marks the journal as unusable, and names the original run", async () => {
  writeRunJournal(createFileRunStore(path.join(kdr.home, 'state', 'kdr')), 'copy', [
    makeRunStarted('original'),
    makeRunFinished('original'),
  ])
  const { missing, state } = await reportOn('copy')
  expect({ missing, state }).toEqual({
    missing: ['kdr does not go by this journal: it holds the journal of run original'],
    state: 'unreadable',
  })
})
