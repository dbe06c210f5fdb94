// When an incident begins, and whether its time is exact.
import { expect, it } from 'vitest'
import { measureIncident } from '../../../src/engine/incident-time.ts'
import type { JournalLine } from '../../../src/engine/journal.ts'

const [LAST_WEEK, EARLIER, JUST_NOW] = ['2026-01-08T03:00:00Z', '2026-01-15T02:40:00Z', '2026-01-15T02:58:00Z']
const sample = (stoppedAt: object, more = {}) => ({ type: 'cluster.sampled', stoppedAt, untimed: [], ...more })
const start = (startsNode: string) => ({ type: 'step.intent', effect: 'restart', startsNode })
const DEPLOY = { type: 'step.intent', effect: 'change', step: 'apply-deployment' }
const toJournal = (entries: readonly object[], started = {}) =>
  [
    { type: 'run.started', scenario: 'single-broker', rtoTargetSeconds: 600, earlierRuns: [], ...started },
    ...entries,
  ].map((entry) => ({ at: '2026-01-15T03:00:00Z', ...entry }) as unknown as JournalLine)
const END = { seconds: 30, running: [], isOver: true }

it.each([
  [
    'the first stop of a started node',
    [sample({ a: LAST_WEEK, b: EARLIER, c: JUST_NOW }), start('c'), start('b')],
    [],
    EARLIER,
  ],
  ['the stop of a node that the platform has started', [sample({ a: EARLIER, b: JUST_NOW })], ['b'], JUST_NOW],
  ['no recent stop of a node that stays down', [sample({ a: JUST_NOW }), start('b')], ['b'], null],
  ['an old stop of the recovered node', [sample({ a: LAST_WEEK, b: JUST_NOW }), start('a')], ['b'], LAST_WEEK],
  ['no stop from long before a complete loss', [sample({ a: LAST_WEEK, b: EARLIER }), DEPLOY], ['a', 'b'], EARLIER],
  ['the first recent stop before any start', [sample({ a: LAST_WEEK, b: EARLIER, c: JUST_NOW })], null, EARLIER],
  ['no old stop of another node', [sample({ a: LAST_WEEK }), start('b')], null, null],
  ['an old stop of the last broker', [sample({ a: LAST_WEEK }, { outage: true })], null, LAST_WEEK],
  ["no stop that appears after kdr's first change", [start('b'), sample({ a: JUST_NOW })], ['a'], null],
])('takes %s as the beginning of the failure', (_, entries, running, expected) => {
  expect(measureIncident(toJournal(entries), [], { ...END, running })?.failedAt).toBe(expected)
})

it.each([
  ['every started node has a stop time', false, [sample({ a: JUST_NOW }, { untimed: ['b'] }), start('a')], true],
  ['one node has none', true, [sample({ a: JUST_NOW }), start('a'), start('b')], true],
  ['the node was in a crash loop', true, [sample({ a: JUST_NOW }, { untimed: ['a'] }), start('a')], true],
  ['0.7.0 has not recorded crash loops', true, [sample({ a: JUST_NOW }, { untimed: undefined }), start('a')], true],
  ['the incident goes on', true, [sample({ a: JUST_NOW }), start('a')], false],
])('if %s, the time is a lower bound: %s', (_, isLowerBound, entries, isOver) => {
  expect(measureIncident(toJournal(entries), [], { ...END, isOver })).toMatchObject({ seconds: 150, isLowerBound })
})

it('begins with the first run if that is earlier than the stop', () => {
  const time = measureIncident(toJournal([sample({ a: JUST_NOW }), start('a')]), [toJournal([], { at: EARLIER })], END)
  expect(time).toMatchObject({ seconds: 1230, isLowerBound: true, isTargetMissed: true })
})

it.each(['verify', 'restore-backup', 'failback'])('measures no incident for %s', (scenario) => {
  expect(measureIncident(toJournal([], { scenario }), [], END)).toBeUndefined()
})
