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

/** A run of so many steps below the state folder. */
export const writeRun = (state, run, steps) => {
  let prev = '0'.repeat(64)
  const entries = [started(run), ...Array.from({ length: steps }, (_, index) => settled(index)), finished(run)]
  const lines = entries.map((entry, seq) => {
    const line = JSON.stringify({ v: 1, seq, prev, at, ...entry })
    prev = createHash('sha256').update(line).digest('hex')
    return line
  })
  const folder = path.join(state, 'kdr', 'runs', run)
  mkdirSync(folder, { recursive: true })
  writeFileSync(path.join(folder, 'journal.ndjson'), `${lines.join('\n')}\n`)
}

const cluster = (index) => `  c${index}:
    kafka: { bootstrap: [k-${index}-1:9092, k-${index}-2:9092], sasl: { mechanism: plain, username: kdr, password: { env: PW } } }
    schemaRegistry: { urls: ['http://r-${index}:8081'] }
`

export const writeConfig = (file, clusters) =>
  writeFileSync(file, `clusters:\n${Array.from({ length: clusters }, (_, index) => cluster(index)).join('')}`)
