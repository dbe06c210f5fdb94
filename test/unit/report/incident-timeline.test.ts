// Which stop of a node is the beginning of the failure.
import { expect, it } from 'vitest'
import type { JournalLine } from '../../../src/engine/journal.ts'
import { findFailureStart } from '../../../src/report/incident-timeline.ts'

const [LAST_WEEK, EARLIER, JUST_NOW] = ['2026-01-08T03:00:00Z', '2026-01-15T02:40:00Z', '2026-01-15T02:58:00Z']
const sample = (stoppedAt: object, outage = false) => ({ type: 'cluster.sampled', stoppedAt, outage })
const start = (startsNode: string) => ({ type: 'step.intent', effect: 'restart', startsNode })

it.each([
  ['the first of the recent stops', [sample({ a: LAST_WEEK, b: EARLIER, c: JUST_NOW }), start('a')], EARLIER],
  ['no old stop of another node', [sample({ a: LAST_WEEK }), start('b')], null],
  ['an old stop of the recovered node', [sample({ a: LAST_WEEK }), start('a')], LAST_WEEK],
  ['an old stop of the last broker', [sample({ a: LAST_WEEK }, true)], LAST_WEEK],
  ["no stop that appears after kdr's first change", [start('b'), sample({ a: JUST_NOW })], null],
])('takes %s as the beginning of the failure', (_, entries, expected) => {
  const lines = entries.map((entry) => ({ at: '2026-01-15T03:00:00Z', ...entry }) as JournalLine)
  expect(findFailureStart([lines])).toBe(expected)
})
