// What people have after some years, in any size: long journals, many runs, large configurations.
import { createHash } from 'node:crypto'
import { mkdirSync, writeFileSync } from 'node:fs'
import path from 'node:path'

const at = '2026-12-01T03:00:00.000Z'

const started = (run) => ({
  ...{
    type: 'run.started',
    schema: 'kdr/events/1',
    run,
    scenario: 'single-broker',
    title: 'A broker is down',
    cluster: 'prod',
    platform: 'docker',
  },
  ...{
    identity: 'prod',
    options: {},
    mode: 'interactive',
    actor: { user: 'ops', host: 'h', pid: 1 },
    rtoTargetSeconds: 600,
    rpoTargetRecords: 0,
  },
  ...{ pastRunsSeconds: [], fence: 1, planDigest: 'd' },
})
const settled = (index) => ({
  ...{
    type: 'step.settled',
    step: 'load',
    key: `load-${index}`,
    effect: 'change',
    target: { from: { $bigint: String(index) } },
  },
  ...{ detail: `record ${index}`, seconds: 1, proves: null },
})
const finished = (run) => ({
  type: 'run.finished',
  run,
  outcome: 'recovered',
  exitCode: 0,
  rtoSeconds: 60,
  rpoRecords: 0,
  why: 'verified',
  hint: null,
})

const writeJournal = (state, run, entries) => {
  let prev = '0'.repeat(64)
  const lines = entries.map((entry, seq) => {
    const line = JSON.stringify({ v: 1, seq, prev, at, ...entry })
    prev = createHash('sha256').update(line).digest('hex')
    return line
  })
  const folder = path.join(state, 'kdr', 'runs', run)
  mkdirSync(folder, { recursive: true })
  writeFileSync(path.join(folder, 'journal.ndjson'), `${lines.join('\n')}\n`)
}

/** A run of so many steps below the state folder. */
export const writeRun = (state, run, steps) =>
  writeJournal(state, run, [
    started(run),
    ...Array.from({ length: steps }, (_, index) => settled(index)),
    finished(run),
  ])

/** The journals of a year of kdr protect: every 5 min, it deletes 30 backups and 5 merged archives. */
export const writeYearOfDeletions = (state) => {
  const where = 's3://kafka-backups/prod'
  const objects = Array.from(
    { length: 70 },
    (_, index) => `incremental_backup_20261201_0300${10_000 + index}.manifest.json`,
  )
  const batches = Array.from({ length: 288 }, (_, index) => {
    const step = { step: 'delete-backup', key: `delete-backup/${index}`, effect: 'delete' }
    const preview = { sentence: `Delete 35 merged archives from ${where}`, changes: [], commands: [] }
    return [
      { type: 'step.intent', ...step, target: { where, objects }, preview },
      { ...settled(index), ...step, target: { where, kept: [] } },
    ]
  }).flat()
  for (let day = 1; day <= 365; day += 1) {
    const date = new Date(Date.now() - day * 86_400_000).toISOString().slice(0, 10).replaceAll('-', '')
    const run = `${date}-030000-prune-backups-3f2a1c`
    const about = { scenario: 'prune-backups', title: 'Deletions of kdr protect', cluster: where, platform: 'store' }
    writeJournal(state, run, [{ ...started(run), ...about }, ...batches, { ...finished(run), outcome: 'ended' }])
  }
}

const cluster = (index) => `  c${index}:
    kafka: { bootstrap: [k-${index}-1:9092, k-${index}-2:9092], sasl: { mechanism: plain, username: kdr, password: { env: PW } } }
    schemaRegistry: { urls: ['http://r-${index}:8081'] }
`

export const writeConfig = (file, clusters) =>
  writeFileSync(file, `clusters:\n${Array.from({ length: clusters }, (_, index) => cluster(index)).join('')}`)
