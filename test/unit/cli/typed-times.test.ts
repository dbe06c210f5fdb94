// The times that an operator types: which moment kdr takes, what it says about it, and what it refuses.
import { afterEach, beforeEach, expect, it, vi } from 'vitest'
import { joinTimeWords, parseTimeFlag, resolveTimeFlags } from '../../../src/cli/typed-times.ts'
import { formatExactUtcTime, formatInstant, formatUtcTime } from '../../../src/units.ts'

beforeEach(() => void vi.stubEnv('TZ', 'Europe/Berlin'))
afterEach(() => void vi.unstubAllEnvs())

const MOMENT = Date.UTC(2027, 0, 4, 16, 23)

it.each(['2027-01-04T16:23z', '2027-01-04T16:23:30+0100', '2027-01-04T16:23:30-03:30'])(
  'reads %s as JavaScript does, on which scripts rely',
  (text) => {
    expect(parseTimeFlag(text)).toBe(Date.parse(text))
  },
)

it.each(['2027-01-04', '2028-02-29', '2027-01-04T16:23', '2027-07-04T16:23:30.123456789', '2027-01-04T24:00'])(
  'reads %s, without a zone, only on a machine in UTC',
  (text) => {
    for (const zone of ['Europe/Berlin', 'Europe/London', 'America/Lima']) {
      vi.stubEnv('TZ', zone)
      expect(() => parseTimeFlag(text), zone).toThrow('It has no zone')
    }
    for (const zone of ['UTC', 'Etc/UTC', 'UTC0']) {
      vi.stubEnv('TZ', zone)
      expect(parseTimeFlag(text), zone).toBe(Date.parse(text))
    }
  },
)

it.each([
  formatInstant(MOMENT),
  formatUtcTime(MOMENT),
  '2027-01-04 16:23 UTC',
  '2027-01-04 16:23:00Z',
  '2027-01-04 17:23:00,000 +0100',
  '2027-01-04 11:23:00-05',
  String(MOMENT),
])('reads %s as the same moment', (text) => {
  expect(parseTimeFlag(text)).toBe(MOMENT)
})

it('reads back a moment with milliseconds as it has printed it', () => {
  expect(parseTimeFlag(formatExactUtcTime(MOMENT + 7))).toBe(MOMENT + 7)
})

it.each([
  ['2027-07-04T16:23:00', '2027-07-04T16:23:00Z', '2027-07-04T16:23:00+02:00 (2027-07-04 14:23:00 UTC)'],
  ['2027-01-04', '2027-01-04T00:00:00Z', '2027-01-04T00:00:00+01:00 (2027-01-03 23:00:00 UTC)'],
  [
    '2027-10-31T02:30:00',
    '2027-10-31T02:30:00Z',
    '2027-10-31T02:30:00+02:00 (2027-10-31 00:30:00 UTC) or 2027-10-31T02:30:00+01:00 (2027-10-31 01:30:00 UTC)',
  ],
])('refuses %s in Berlin, and prints its readings', (text, utc, local) => {
  expect(() => parseTimeFlag(text)).toThrow(
    `If it is UTC, write ${utc}. If it is local time in Europe/Berlin, write ${local}.`,
  )
})

it.each([
  ['2027-02-30T10:00:00Z', 'The date 2027-02-30 does not exist'],
  ['2027-02-29', 'The date 2027-02-29 does not exist'],
  ['2027-13-01', 'The date 2027-13-01 does not exist'],
  ['2027-01-04 25:00:00 UTC', 'does not exist'],
  ['1799079780', 'write 1799079780000'],
  ['2027-01-04 16:23:00 CET', 'Write a time as'],
  ['04.01.2027 16:23', 'Write a time as'],
])('refuses %s', (text, says) => {
  expect(() => parseTimeFlag(text)).toThrow(says)
})

it.each(['2027-01-04 16:23:00,250', '[2027-01-04 16:23:00,250]', '2027-01-04T16:23:00,250'])(
  "refuses %s from Kafka's logs, and prints both readings",
  (text) => {
    expect(() => parseTimeFlag(text)).toThrow(
      'If it is UTC, write 2027-01-04T16:23:00.250Z. If it is local time in Europe/Berlin, ' +
        'write 2027-01-04T16:23:00.250+01:00 (2027-01-04 15:23:00.250 UTC).',
    )
  },
)

it("refuses a time from Kafka's logs on a machine in UTC too, because the broker may be in another zone", () => {
  vi.stubEnv('TZ', 'UTC')
  expect(() => parseTimeFlag('2027-01-04 16:23:00,250')).toThrow('Otherwise add its offset')
})

it('joins a time that was pasted without quotes, and no other words', () => {
  const join = (line: string) => joinTimeWords(line.split(' '))
  expect(join('--to-time 2027-01-04 16:23:00 UTC orders')).toEqual(['--to-time', '2027-01-04 16:23:00 UTC', 'orders'])
  expect(join('--detected=2027-01-04 16:23 +01:00 -v')).toEqual(['--detected=2027-01-04 16:23 +01:00', '-v'])
  expect(join('--against 2027-01-04 16:23:00 UTC')).toEqual(['--against', '2027-01-04 16:23:00 UTC'])
  // These are valid names of topics.
  expect(join('--to-time 2027-01-04T16:23 utc')).toHaveLength(3)
  expect(join('--to-time 2027-01-04 1623')).toHaveLength(3)
})

it('rewrites a command so that it means the same moment in every zone', () => {
  const typed = ['--to-time=2027-01-04 17:23 +01', '--store-as-of', '2027-01-04T17:23:00+01:00']
  const { words, notes } = resolveTimeFlags(typed, { toTime: MOMENT, storeAsOf: MOMENT })
  expect(words).toEqual(['--to-time=2027-01-04T16:23:00Z', ...typed.slice(1)])
  expect([...notes.values()]).toEqual([
    '--to-time is 2027-01-04 16:23:00 UTC.',
    '--store-as-of is 2027-01-04 16:23:00 UTC.',
  ])
})
