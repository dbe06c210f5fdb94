// How a duration may be written.
import { expect, it } from 'vitest'
import { formatDuration, parseDuration } from '../../src/units.ts'

it.each([
  ['10 minutes', 600_000],
  ['1h30m', 5_400_000],
  ['1 day 2 Hours', 93_600_000],
  ['30 sec', 30_000],
  ['1.5h', 5_400_000],
  ['5ms', 5],
  ['1m5s', 65_000],
  ['0s', 0],
])('reads %s', (text, length) => {
  expect(parseDuration(text)).toBe(length)
})

it.each([0, 250, 12_300, 125_000, 9_000_000, 172_800_000])('reads %i ms as kdr prints it', (length) => {
  expect(parseDuration(formatDuration(length))).toBe(length)
})

it.each(['', ' ', '5', 'm', '1h30', '30m1h', '5m5m', '-5m', '1 month', '1,5h'])('refuses "%s"', (text) => {
  expect(parseDuration(text)).toBeUndefined()
})
