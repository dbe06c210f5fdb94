// The report advises only what its incident supports.
import { expect, it } from 'vitest'
import type { JournalLine } from '../../../src/engine/journal.ts'
import { buildVerdict } from '../../../src/model/verdict.ts'
import { renderHtmlReport } from '../../../src/report/html.ts'
import { isLineType } from '../../../src/report/journal-summary.ts'
import { buildIncidentReport } from '../../../src/report/report.ts'
import { formatInstant } from '../../../src/units.ts'
import { makeRunFinished, makeRunStarted } from '../../helpers/runs.ts'

const toTime = (seconds: number) => Date.UTC(2026, 11, 24, 3) + seconds * 1000
const toLines = (...entries: readonly (readonly [seconds: number, entry: object])[]) =>
  entries.map(([seconds, entry], seq) => ({ ...entry, seq, at: formatInstant(toTime(seconds)) }) as JournalLine)

const task = { step: 'classify-failure', key: 'classify-failure' }
const FOUND = { type: 'step.settled', ...task, effect: 'read', detail: 'not serving: kafka1 hangs', proves: null }

/** A recovered run with a time target of 10 min. `late` is the time from the failure until its start. */
const reportOn = ({
  seconds = 60,
  answer = 0,
  late = 0,
  isLowerBound = false,
  started = {},
  finished = {},
  more = {},
}) => {
  const total = late + seconds
  const incidentTime = {
    failedAt: formatInstant(toTime(-late)),
    seconds: total,
    isLowerBound,
    isTargetMissed: total > 600,
  }
  const lines = toLines(
    [0, { ...makeRunStarted('one'), rtoTargetSeconds: 600, mode: 'interactive', ...started }],
    [0, { type: 'phase.started', phase: 'repair', title: 'Repair' }],
    [0, FOUND],
    [0, { type: 'gate.asked', ...task, gate: { effect: 'restart', text: ['start it'] } }],
    [answer, { type: 'gate.answered', ...task, approved: true, by: 'operator', answer: 'y' }],
    [seconds, { ...makeRunFinished('one'), rtoSeconds: seconds, verdict: buildVerdict({ incidentTime }), ...finished }],
  )
  const given = { torn: false, broken: null, unreadable: null, detected: null, earlier: null, next: null }
  return buildIncidentReport({
    lines,
    run: 'one',
    finished: lines.findLast(isLineType('run.finished'))!,
    ...given,
    ...more,
  })
}

const lost = (rpoSeconds: number, scenario = 'complete-loss') => ({
  started: { scenario, rpoTargetRecords: null, rpoTargetSeconds: 3600 },
  finished: { rpoSeconds },
})

it.each([
  ['a question that was read for 39 s', { answer: 39 }, []],
  ['a backup of 10 s before the loss', lost(10), []],
  ['records that an election has lost', { finished: { rpoRecords: 40 } }, []],
  ['a backup beyond the target', lost(7200), ['Find out why the restored state was 2 h old: the target is 1 h']],
  [
    'a mirror beyond the target',
    lost(7200, 'failover'),
    ['Find out why the standby was 2 h behind: the target is 1 h'],
  ],
  ['a late answer', { seconds: 700, answer: 660 }, ["Agree on who answers kdr's questions: it waited 11 min"]],
  ['a late start', { late: 900 }, ['Begin sooner: 15 min passed from the failure until kdr was started']],
  ['a slow run', { seconds: 720, late: 20 }, ['Shorten the recovery: the phase “Repair” took 12 min']],
])('advises on the process after %s', (_, given, expected) => {
  expect(reportOn(given).actions.process).toEqual(expected)
})

it.each([
  ['a failure', true, {}],
  ['a drill', false, { mode: 'drill' }],
  ['a planned failover', false, { scenario: 'failover-planned' }],
  ['a verification', false, { scenario: 'verify' }],
])('asks for the cause and the alert after %s: %s', (_, asks, started) => {
  const { immediate, monitoring } = reportOn({ started }).actions
  expect(immediate).toEqual(asks ? ['Find out why this happened: kafka1 hangs'] : [])
  expect(monitoring).toHaveLength(Number(asks))
})

it('counts the time after an alert until the first run, not until the last', () => {
  const incidentRuns = [toLines([-1200, makeRunStarted('first')])]
  const { detectionGaps, actions } = reportOn({ more: { incidentRuns, detected: toTime(-1260) } })
  expect(detectionGaps).toEqual(['1 min passed from the first alert until kdr was started'])
  expect(actions.monitoring).toEqual([])
})

it('does not show a time that is only a lower bound as a target that was met', () => {
  const report = reportOn({ late: 240, isLowerBound: true })
  expect(report.summary).toContain(
    'in at least 5 min (this run: 1 min). That does not show whether the time target of 10 min was met.',
  )
  expect(renderHtmlReport(report)).toContain('at least 50 % used')
})
