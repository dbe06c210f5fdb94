// The rule of the random faults about `Next:` must be able to fail.
import { expect, it } from 'vitest'
import { judgeAdvice, type WatchedRun } from '../chaos/circles.ts'

const failed = (next: string | null, more: Partial<WatchedRun> = {}): WatchedRun => ({
  id: 'first',
  command: 'multi-broker ',
  isResume: false,
  before: 'down',
  after: 'down',
  hasFailed: true,
  next: next?.split(' ') ?? null,
  ...more,
})

it.each([
  ['the same recovery', [failed('recover multi-broker --if-needed')]],
  ['its own resume', [failed('runs resume first')]],
  ['a diagnosis that advises it', [failed('diagnose')]],
  [
    'an earlier recovery',
    [failed('recover single-broker --broker 2'), failed('recover multi-broker', { command: 'single-broker 2' })],
  ],
])('finds the circle in advice that leads to %s', (_, runs) => {
  expect(judgeAdvice(runs, ['recover', 'multi-broker'])).toEqual([expect.stringMatching(/^circle/)])
})

it.each([
  ['names a repair first', failed(null)],
  ['follows a change of the state', failed('recover multi-broker', { after: 'half up' })],
  ['adds a grant', failed('runs resume first --allow lose-data')],
  ['gives brokers up', failed('recover multi-broker --gone 3')],
  ['names another recovery', failed('recover single-broker --broker 2')],
])('accepts advice that %s', (_, run) => {
  expect(judgeAdvice([run])).toEqual([])
})
