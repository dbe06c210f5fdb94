// What each command says that a run has achieved: no reassuring word for a run that stopped, lost records, or was no
// recovery.
import { readFileSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { createFileRunStore } from '../../../src/adapters/system/run-store.ts'
import type { StoredJournalEntry } from '../../../src/engine/events.ts'
import type { ReportSample } from '../../../src/report/report-data.ts'
import { summarizeSamples } from '../../../src/report/samples.ts'
import { createKdrRunner, type KdrRunner } from '../../helpers/kdr.ts'
import { makeRunFinished, makeRunStarted, writeRunJournal } from '../../helpers/runs.ts'

const preview = { sentence: 'start kafka2', changes: [], commands: [] }
const intent: StoredJournalEntry = {
  type: 'step.intent',
  step: 'start-broker',
  key: 'start-broker',
  effect: 'restart',
  target: {},
  preview,
}
const inStore = { platform: 'store', rtoTargetSeconds: 0 } as const
const untimed = { rtoSeconds: null, rpoRecords: null }
const inTime = { scenario: 'complete-loss', rpoTargetRecords: null, rpoTargetSeconds: 3600 }

/** Oldest first. Tests, prunes and Jobs are as an older kdr wrote them, with the outcome `recovered`. */
const RUNS: Readonly<Record<string, (run: string) => readonly StoredJournalEntry[]>> = {
  '000001': (run) => [makeRunStarted(run), makeRunFinished(run)],
  '000002': (run) => [
    makeRunStarted(run, { mode: 'drill' }),
    makeRunFinished(run),
    { type: 'drill.scored', acknowledged: 90, lost: 4, problems: ['4 of 90 acknowledged records were lost'] },
  ],
  '000003': (run) => [
    makeRunStarted(run, inTime),
    intent,
    makeRunFinished(run, { outcome: 'stopped', exitCode: 6, rpoSeconds: 30, why: 'stopped by SIGINT part-way' }),
  ],
  '000004': (run) => [
    makeRunStarted(run, inTime),
    makeRunFinished(run, { rpoRecords: null, rpoSeconds: 30, lossAccepted: ['all'] }),
  ],
  '000005': (run) => [makeRunStarted(run, { scenario: 'verify' }), makeRunFinished(run)],
  '000006': (run) => [
    makeRunStarted(run, { scenario: 'escalate', ...inStore }),
    { type: 'page.begun', role: 'On call', by: 'Slack', cause: 'test', text: 'a test' },
    makeRunFinished(run, untimed),
  ],
  '000007': (run) => [makeRunStarted(run, { scenario: 'prune-backups', ...inStore }), makeRunFinished(run, untimed)],
  '000008': (run) => [makeRunStarted(run, { scenario: 'run-in-pods', ...inStore }), makeRunFinished(run, untimed)],
  '000009': (run) => [makeRunStarted(run, { scenario: 'restore-backup', cluster: 'test' }), makeRunFinished(run)],
  '000010': (run) => [makeRunStarted(run, { mode: 'drill', scenario: 'multi-broker' }), intent],
  '000011': (run) => [
    makeRunStarted(run, inTime),
    makeRunFinished(run, { outcome: 'refused', exitCode: 5, ...untimed }),
  ],
  '000012': (run) => [
    makeRunStarted(run, { scenario: 'zookeeper' }),
    makeRunFinished(run, { outcome: 'refused', exitCode: 5, why: 'there is nothing to recover', ...untimed }),
  ],
}

let kdr: KdrRunner
beforeAll(() => {
  kdr = createKdrRunner()
  const store = createFileRunStore(path.join(kdr.home, 'state', 'kdr'))
  for (const [id, entries] of Object.entries(RUNS))
    writeRunJournal(store, `20261224-${id}-run-${id}`, entries(`20261224-${id}-run-${id}`))
})
afterAll(() => kdr.remove())

const out = async (...args: readonly string[]): Promise<string> => (await kdr(args, { COLUMNS: '200' })).out

it('kdr runs list words the outcome to suit the kind of run, such as "recovered", "restored" or "pruned"', async () => {
  const rows = (await out('runs', 'list')).trimEnd().split('\n').slice(1)
  expect(rows.map((row) => row.split(/ {2,}/).slice(-2))).toEqual([
    ['-', 'refused'],
    ['-', 'refused'],
    ['-', 'unfinished, can be resumed'],
    ['12 s', 'restored'],
    ['-', 'Job ended'],
    ['-', 'pruned'],
    ['-', 'test delivered'],
    ['-', 'passed'],
    ['12 s', 'recovered, the records of 30 s lost'],
    ['-', 'stopped, can be resumed'],
    ['12 s', 'recovered, the drill failed'],
    ['12 s', 'recovered'],
  ])
})

describe('a run that was stopped after a verification', () => {
  it('is shown as stopped in the handover summary, with its step and the change that may still be running', async () => {
    const screen = await out('runs', 'handover', '000003')
    expect(screen).toMatch(/^A broker is down on lab: stopped, can be resumed/)
    expect(screen).toContain('The run ended at “Start broker”')
    expect(screen).toMatch(/^Under way +Start kafka2: begun/m)
    expect(JSON.parse(await out('runs', 'handover', '000003', '--output', 'json'))).toMatchObject({
      state: 'unfinished',
      outcome: 'stopped',
    })
  })

  it('claims neither that an objective was met nor that nothing was lost', async () => {
    const timeline = await out('runs', 'show', '000003')
    expect(timeline).toContain('Loss: the last 30 s of records, which no one has accepted; RPO 1 h\n')
    expect(timeline).not.toMatch(/target met|finished|lost: 0/)
    expect(JSON.parse(await out('runs', 'report', '000003', '--output', 'json'))).toMatchObject({
      summary: 'Stopped before the end. The records of 30 s were lost.',
      resolvedAt: null,
      budget: { verified: false },
      loss: { records: null, seconds: 30 },
    })
  })
})

it.each([
  [
    '000001',
    'good',
    'Recovered and verified, in at least 12 s (this run: 12 s). That does not show whether the time target of 10 min was met. No record was lost.',
  ],
  [
    '000002',
    'warn',
    'Recovered and verified, in at least 12 s (this run: 12 s), but: the drill failed. That does not show whether the time target of 10 min was met. 4 records were lost.',
  ],
  [
    '000004',
    'warn',
    'Recovered and verified, in at least 12 s (this run: 12 s). That does not show whether the time target of 10 min was met. The records of 30 s were lost.',
  ],
  ['000005', 'good', 'Passed.'],
  ['000006', 'good', 'Test delivered.'],
])('gives the HTML report of run %s a headline with the style "%s"', async (run, mood, summary) => {
  await out('runs', 'report', run, '--html', 'page.html')
  expect(readFileSync(path.join(kdr.home, 'page.html'), 'utf8')).toContain(`<p class="outcome ${mood}">${summary}</p>`)
})

it.each(['report', 'handover'])(
  'defaults to the latest real recovery in kdr runs %s, not to later tests, drills or refused runs',
  async (command) => {
    expect(JSON.parse(await out('runs', command, '--output', 'json')).run).toMatch(/000004$/)
    expect(JSON.parse(await out('runs', command, '--cluster', 'test', '--output', 'json')).run).toMatch(/000009$/)
  },
)

it("kdr objectives compares the failovers of a cluster pair with that pair's objectives if --cluster names one of its clusters", async () => {
  const own = createKdrRunner()
  const run = '20261224-000001-failover-000001'
  const started = makeRunStarted(run, { scenario: 'failover', cluster: 'shop' })
  writeRunJournal(createFileRunStore(path.join(own.home, 'state', 'kdr')), run, [started, makeRunFinished(run)])
  const [config, cluster] = [path.join(own.home, 'kdr.yaml'), { kafka: { bootstrap: '127.0.0.1:1' } }]
  const shop = { clusters: { a: 'east', b: 'west' }, mirror: { manual: true }, objectives: { rto: '2m', rpo: '30s' } }
  writeFileSync(config, JSON.stringify({ clusters: { east: cluster, west: cluster }, pairs: { shop } }))
  const shown = await own(['objectives', '--config', config, '--cluster', 'west']).finally(own.remove)
  expect(shown.out, shown.err).toMatch(/^failover +2 min +1 run +≥12 s[\s\S]*^failover +30 s +1 run/m)
  expect(shown.out).toMatch(/^failback +4 h +no run yet/m)
})

it('leaves the figures of a failed drill out of kdr objectives', async () => {
  const { scenarios } = JSON.parse(await out('objectives', '--output', 'json'))
  expect(scenarios).toContainEqual(
    expect.objectContaining({
      scenario: 'single-broker',
      drills: expect.objectContaining({ runs: 1, recovered: 0, rpoRecords: null }),
    }),
  )
})

describe('the summary of partitions in a report', () => {
  const sample = (seconds: number, partitions: number | null, leaderless = 0): ReportSample => {
    const counts =
      partitions === null ? { underReplicated: null, leaderless: null } : { underReplicated: 0, leaderless }
    return { at: '', seconds, partitions, ...counts, consumerLag: null, outage: false }
  }

  it('names the period in which the run could read no partition', () => {
    expect(summarizeSamples([sample(0, null), sample(80, 24)])).toContain(
      'kdr saw no partition from the start of the run until 1 min 20 s after the start: they may all have been offline. Of the 24 partitions that the run saw at other times, none lacked replicas.',
    )
  })

  it('names partitions that have every replica in their ISR but no leader', () => {
    expect(summarizeSamples([sample(0, 24, 3)])).toContain('Up to 3 partitions had no leader.')
  })
})
