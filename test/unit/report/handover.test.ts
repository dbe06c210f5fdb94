// The screen for the next shift, from a real state file, a real lock and a journal, through the binary.
import { realpathSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { createFileLock } from '../../../src/adapters/system/file-lock.ts'
import { createFileRunStore } from '../../../src/adapters/system/run-store.ts'
import type { JournalEntry } from '../../../src/engine/events.ts'
import { buildVerdict } from '../../../src/model/verdict.ts'
import type { Handover } from '../../../src/report/handover.ts'
import { writeDeadCluster } from '../../helpers/dead-cluster.ts'
import { createKdrRunner, type KdrRunner } from '../../helpers/kdr.ts'
import { makeRunFinished, makeRunStarted, writeRunJournal } from '../../helpers/runs.ts'

const OPEN = '20261224-021855-single-broker-aaaaaa'
const DONE = '20261224-011855-single-broker-bbbbbb'
const LONG = 'a reason that nobody can read on one line of a terminal, '.repeat(20)

let kdr: KdrRunner
let target: { platform: 'process'; cluster: string; identity: string }
const at = { step: 'start-broker', key: 'start-broker' }
const preview = { sentence: 'start kafka2 (broker 2) on its own disk', changes: [], commands: [] }

beforeAll(() => {
  kdr = createKdrRunner()
  writeDeadCluster(kdr.home, 9)
  writeFileSync(
    path.join(kdr.home, 'kdr.yaml'),
    JSON.stringify({
      clusters: { mine: { platform: { process: { state: 'lab.json' } }, kafka: { bootstrap: ['127.0.0.1:9'] } } },
    }),
  )
  target = { platform: 'process', cluster: 'mine', identity: `${realpathSync(path.join(kdr.home, 'lab.json'))}#abc` }
  const store = createFileRunStore(path.join(kdr.home, 'state', 'kdr'))
  const begun: readonly JournalEntry[] = [
    { type: 'phase.started', phase: 'restore', title: 'Bring the broker back' },
    { type: 'step.intent', ...at, effect: 'restart', target: {}, preview },
  ]
  writeRunJournal(store, DONE, [makeRunStarted(DONE, target), makeRunFinished(DONE, { why: LONG, hint: null })])
  writeRunJournal(store, OPEN, [makeRunStarted(OPEN, target), ...begun])
})
afterAll(() => kdr.remove())

const handover = async (...args: readonly string[]): Promise<Handover> =>
  JSON.parse((await kdr(['runs', 'handover', ...args, '--output', 'json'])).out) as Handover

it('the handover summary shows an unfinished run, the change that it has begun, and the command that resumes it', async () => {
  expect(await handover()).toMatchObject({
    run: OPEN,
    state: 'unfinished',
    underWay: expect.stringMatching(/^Start kafka2 \(broker 2\) on its own disk: begun .* ago, not yet seen to work$/),
    next: `kdr runs resume ${OPEN}`,
    doNot: expect.arrayContaining([
      'do not start kafka2 (broker 2) on its own disk by hand: kdr checks first whether it has worked',
    ]),
    lock: null,
    lockUnknown: null,
  })
})

it('the handover summary shows who holds the lock of a running recovery, and warns against starting a second one', async () => {
  const lock = await createFileLock(path.join(kdr.home, 'state', 'kdr')).acquire(target, OPEN, null)
  try {
    const now = await handover()
    expect(now).toMatchObject({ state: 'working', lock: { run: OPEN, pid: process.pid, alive: true } })
    expect(now.next).toContain(`kdr runs show ${OPEN} --follow`)
    expect(now.doNot).toContain('do not start another recovery of this cluster')
  } finally {
    await lock.release()
  }
})

it.each([OPEN, DONE])('fits the handover summary of run %s on a screen of 80 columns and 24 rows', async (run) => {
  const { out, code } = await kdr(['runs', 'handover', run], { COLUMNS: '80' })
  const lines = out.trimEnd().split('\n')
  expect(code).toBe(0)
  expect(lines.length).toBeLessThan(24)
  expect(lines.filter((line) => line.length > 80)).toEqual([])
  for (const part of ['Happened', 'Now', 'Under way', 'Next', 'Do not', 'Lock'])
    expect(out).toMatch(new RegExp(`^${part} `, 'm'))
})

const STOP_CLIENTS = { kind: 'stop-clients', when: 'before-opening', text: 'stop the clients', command: null } as const
const BLOCKED = `${LONG}Stop the producers of these topics`
const failed = { type: 'step.failed', ...at, title: 'Start it', why: BLOCKED, hint: null, kind: 'blocked' } as const
const stoppedBy = (cause: 'SIGINT' | null, why: string) => ({
  ...({ outcome: 'stopped', exitCode: 6, rtoSeconds: null, why, hint: null } as const),
  verdict: buildVerdict({ cause, detail: cause === null ? why : null }),
})

it.each([
  ['has ended at it', true, [failed], stoppedBy(null, BLOCKED)],
  ['got Ctrl-C at its question', true, [failed], stoppedBy('SIGINT', 'stopped by SIGINT')],
  ['was killed at its question', true, [failed], null],
  ['has passed it since', false, [failed, { type: 'step.nothing', ...at, why: 'it runs' }], null],
] as const)('shows the whole reason of a failed task if the run %s: %s', async (name, isShown, entries, end) => {
  const run = `20261223-011855-single-broker-${name.length}${Number(isShown)}${Number(end === null)}cc`
  writeRunJournal(createFileRunStore(path.join(kdr.home, 'state', 'kdr')), run, [
    makeRunStarted(run, target),
    { type: 'todo.foreseen', followUps: [{ ...STOP_CLIENTS, topics: ['orders'] }] },
    ...entries,
    ...(end === null ? [] : [makeRunFinished(run, end)]),
  ])
  const { out } = await kdr(['runs', 'handover', run], { COLUMNS: '80' })
  expect(/^Blocked .*Stop the producers of these topics/m.test(out.replaceAll(/\n +/g, ' ')), out).toBe(isShown)
  expect(out).toMatch(/^To do +stop the clients \(topic orders\)$/m)
  expect(out.split('\n').filter(({ length }) => length > 80)).toEqual([])
})
