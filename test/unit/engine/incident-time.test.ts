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

const stopped = (member: string, since: string | null = null) => ({ member, hasProcess: false, since })
const LATER = '2026-01-15T02:45:00Z'
const hung = (member: string, since: string) => ({ member, hasProcess: true, since })

it.each([
  ['its node runs again', false, [stopped('a')], [stopped('b')]],
  ['its node has worked, and stopped again', false, [stopped('a')], [{ ...stopped('a', JUST_NOW), workedFrom: LATER }]],
  ['its node has worked, and hangs now', false, [stopped('a')], [{ ...hung('a', LATER), workedFrom: LATER }]],
  ['its node worked only before', true, [hung('a', LAST_WEEK)], [{ ...hung('a', LAST_WEEK), workedFrom: LAST_WEEK }]],
  ['its node has only started and exited again', true, [stopped('a')], [stopped('a', JUST_NOW)]],
  ['its node has just started again', true, [stopped('a')], [hung('a', JUST_NOW)]],
  ['it saw no node down', false, [], [stopped('a')]],
  ['its node is still down', true, [stopped('a', LAST_WEEK)], [stopped('a', LAST_WEEK)]],
  ['one of its nodes has no known run since', true, [stopped('a'), stopped('b')], [stopped('b')]],
  ['its broker still hangs', true, [hung('a', LAST_WEEK)], [hung('a', LAST_WEEK)]],
  ['its hung broker was killed', true, [hung('a', LAST_WEEK)], [stopped('a', JUST_NOW)]],
  ['the same failure takes no node down', true, [], []],
  ['an older kdr has not recorded what it saw', true, undefined, [stopped('b')]],
])('if %s, a run that changed nothing counts for the time: %s', (_, counts, downThen, downNow) => {
  const earlier = toJournal([sample({}, { down: downThen, at: EARLIER })], { at: EARLIER })
  const time = measureIncident(toJournal([sample({}, { down: downNow })]), [earlier], END)
  expect(time?.seconds).toBe(counts ? 1230 : 30)
})

it.each([
  ['as often as a crash loop does', true, 40, LAST_WEEK],
  ['too seldom for a crash loop', false, 9, LAST_WEEK],
  ['not at all, because it cannot start', true, 4, LAST_WEEK],
  ['a few times since someone has just replaced it', true, 5, EARLIER],
  ['a few times since it was replaced long ago', false, 5, '2026-01-15T00:10:00Z'],
])('if a pod has restarted %s, a run of 3 h ago counts for the time: %s', (_, counts, count, since) => {
  const at = '2026-01-15T00:00:00Z'
  const looping = (restarts: object) => [{ ...stopped('a'), restarts: { lastSeconds: 10, ...restarts } }]
  const earlier = toJournal([sample({}, { down: looping({ count: 4, since: LAST_WEEK }), at })], { at })
  const time = measureIncident(toJournal([sample({}, { down: looping({ count, since }) })]), [earlier], END)
  expect(time?.seconds).toBe(counts ? 10_830 : 30)
})

it('dates a crash loop by its earliest exit, also if kdr first saw the node running', () => {
  const seen = { type: 'cluster.sampled', down: [{ ...hung('a', JUST_NOW), failingSince: EARLIER }] }
  expect(measureIncident(toJournal([seen]), [], { ...END, running: ['a'] })).toEqual({
    failedAt: EARLIER,
    seconds: 1230,
    isLowerBound: true,
    isTargetMissed: true,
  })
})

it('misses the target while the incident goes on', () => {
  const time = measureIncident(toJournal([]), [], { seconds: 601, running: null, isOver: false })
  expect(time?.isTargetMissed).toBe(true)
})

it('counts a run whose node kdr has started, in that run or a later one', () => {
  const seen = sample({}, { down: [stopped('a')], at: EARLIER })
  const started = { ...start('a'), at: JUST_NOW }
  const own = toJournal([sample({}, { down: [] })])
  for (const earlier of [
    [toJournal([seen, started], { at: EARLIER })],
    [toJournal([seen], { at: EARLIER }), toJournal([started], { at: JUST_NOW })],
  ])
    expect(measureIncident(own, earlier, END)?.seconds).toBe(1230)
})

it.each(['verify', 'restore-backup', 'failback'])('measures no incident for %s', (scenario) => {
  expect(measureIncident(toJournal([], { scenario }), [], END)).toBeUndefined()
})
