// The forecast of a restore, and what its plan says of high offsets.
import { expect, it } from 'vitest'
import { describeForecast, forecastRestore, migrateForecast } from '../../../../src/backup/restore/forecast.ts'
import { DEFAULT_RESTORE_OPTIONS } from '../../../../src/backup/restore/options.ts'
import { planRestore } from '../../../../src/backup/restore/plan.ts'
import { PartitionMap } from '../../../../src/model/partitions.ts'
import { getStoredPartition } from '../../../../src/steps/restore/context.ts'
import { findReadinessIssues, makeReadyFacts } from '../../../helpers/readiness.ts'
import { asKnown } from '../../../helpers/survey.ts'

const WORK = {
  bytes: 5e12,
  weight: 1,
  isWeightGuessed: false,
  filledOffsets: 1e11,
  expiredBytes: 2e12,
  largestTopics: [
    { topic: 'clicks', bytes: 4e12, weight: 1 },
    { topic: 'orders', bytes: 2e9, weight: 1 },
    { topic: 'people', bytes: 1e6, weight: 1 },
  ],
}
const TRIAL = {
  run: 'trial',
  at: '2026-11-23T03:15:00Z',
  bytes: 2e9,
  weight: null,
  seconds: 20,
  workers: 1,
  offsetsPerSecond: null,
}
const pods = { workers: 4, image: null, secret: null, claim: null }

it.each([
  [{}, 60_000],
  [{ pods }, 22_500],
  [{ pods, bytesPerSecond: 50e6 }, 110_000],
  [{ shards: 4, bytesPerSecond: 50e6 }, 35_000],
])('forecasts a restore with the options %o to take %i s', (means, expected) => {
  expect(forecastRestore(WORK, [TRIAL], { bytesPerSecond: null, ...means }).seconds).toBe(expected)
})

it("the forecast of a restore's duration uses the speed of a past restore that had the same number of workers", () => {
  const loads = [TRIAL, { ...TRIAL, workers: 4, seconds: 10, offsetsPerSecond: 1e8 }]
  expect(forecastRestore(WORK, loads, { bytesPerSecond: null, pods }).seconds).toBe(26_000)
})

it('converts the rate of a trial with other batches, and prefers a trial with similar ones', () => {
  const work = { ...WORK, filledOffsets: 0, weight: 4 }
  const light = { ...TRIAL, weight: 1 }
  const converted = forecastRestore(work, [light, TRIAL], null)
  expect(converted.seconds).toBe(200_000)
  expect(describeForecast(converted)[0]).toContain('converted from batches of another kind')
  expect(forecastRestore(work, [light, { ...TRIAL, weight: 5 }], null).seconds).toBe(40_000)
  expect(forecastRestore(work, [TRIAL], null).seconds).toBe(50_000)
})

it('errs on the long side when it converts the rate of a trial with heavier batches', () => {
  expect(forecastRestore({ ...WORK, filledOffsets: 0 }, [{ ...TRIAL, weight: 6 }], null).seconds).toBe(12_500)
})

it("kdr does not forecast a restore's duration from a very small past restore, and suggests a larger trial restore", () => {
  const forecast = forecastRestore(WORK, [{ ...TRIAL, bytes: 60_000 }], null)
  expect(forecast.seconds).toBeNull()
  expect(describeForecast(forecast).at(-1)).toContain(
    'kdr backup restore latest all --topic orders --topic-prefix trial.',
  )
})

it.each([
  [
    [TRIAL],
    { severity: 'high', fix: expect.stringMatching(/--workers 7 .*--offsets mapped.*--restore-purged.*clicks/) },
  ],
  [[], { severity: 'low', commands: [expect.stringContaining('--topic orders')] }],
  [[{ ...TRIAL, seconds: 1, offsetsPerSecond: 1e8 }], undefined],
])(
  'compares the restore forecast with the recovery time objective in the readiness report (case %#)',
  (loads, expected) => {
    const restore = asKnown({ work: WORK, needs: [], forecast: forecastRestore(WORK, loads, null) })
    expect(findReadinessIssues(makeReadyFacts({ restore })).get('restore-time')).toEqual(
      expected && expect.objectContaining(expected),
    )
  },
)

/** A load of this many seconds, against the target of 4 h. */
const forecastLoadOf = (seconds: number) =>
  forecastRestore({ ...WORK, filledOffsets: 0, bytes: seconds * 100e6 }, [TRIAL], null)

it.each([
  [9600, 'within', 'within the target of 4 h', undefined],
  [9601, 'too-close', 'TOO CLOSE to the target of 4 h', 'low'],
  [14_400, 'too-close', 'it can take up to 6 h, without the time to rebuild the cluster', 'low'],
  [14_401, 'over', 'OVER the target of 4 h', 'high'],
])('calls a load of %i s %s, in the plan and in the readiness report', (seconds, verdict, words, severity) => {
  const forecast = forecastLoadOf(seconds)
  expect(forecast.verdict).toBe(verdict)
  const lines = describeForecast(forecast)
  expect(lines.slice(0, 2)).toEqual([expect.stringContaining(words), expect.stringContaining('--workers')])
  const { verdict: _, ...ofOlderRelease } = forecast
  expect(migrateForecast(ofOlderRelease)).toEqual(forecast)

  const facts = makeReadyFacts({ restore: asKnown({ work: WORK, needs: [], forecast }) })
  expect(findReadinessIssues(facts).get('restore-time')).toEqual(
    severity && expect.objectContaining({ severity, evidence: lines[0], fix: expect.stringContaining('--workers') }),
  )
})

it.each([
  [9e10, 'unknown', 'no restore has measured how long'],
  [1e11, 'too-close', 'keeping the offsets alone takes about 2 h 46 min'],
])('without a measured rate, calls %d filler records %s', (filledOffsets, verdict, words) => {
  const forecast = forecastRestore({ ...WORK, filledOffsets }, [], null)
  expect([forecast.verdict, describeForecast(forecast)[0]]).toEqual([verdict, expect.stringContaining(words)])
})

it('does not pass the check of the restore time on a guess', () => {
  const work = { ...WORK, isWeightGuessed: true }
  const restore = asKnown({ work, needs: [], forecast: forecastRestore(work, [{ ...TRIAL, seconds: 1 }], null) })
  expect(findReadinessIssues(makeReadyFacts({ restore })).get('restore-time')).toMatchObject({
    severity: 'low',
    evidence: expect.stringContaining('this is a guess'),
  })
})

const planPartitionAt = (first: bigint, freeBytes: number, isTopicRecovery = false) => {
  const empty = getStoredPartition(new PartitionMap([]), { topic: 'orders', partition: 0 })
  const stored = { ...empty, records: 10, bytes: 1000, first, end: first + 10n }
  const source = { name: 'orders', id: null, partitions: 1, replicationFactor: 1, configs: {} }
  return planRestore({
    options: { ...DEFAULT_RESTORE_OPTIONS, store: '', name: '', topics: [], isTopicRecovery },
    selected: [{ name: 'orders', source: source as never }],
    partitions: new Map([['orders', [{ stored, records: 10, preserve: first, checkpoint: null }]]]),
    contents: { brokers: 1, topics: new Map(), complete: asKnown(true as const), defaults: asKnown(new Map()) },
    lossy: null,
    ids: new Map(),
    disks: [{ broker: 1, freeBytes }],
    replicas: new Map(),
    emptyTopics: new Set(),
  })
}

it.each([
  [100_000_000n, /needs about [\d.]+ MiB.*100000000 empty records: about 10 s/],
  [1_500_000_000n, /the offsets of orders-0 are not kept: the first offset is above the limit/],
])('explains in the restore plan how a partition that begins at offset %s is handled', (first, expected) => {
  const result = planPartitionAt(first, 1e9)
  expect('plan' in result && result.plan.notes.join('; ')).toMatch(expected)
})

it('a restore is refused if the filler records that preserve the original offsets would not fit on disk, with --offsets mapped as the advice where possible', () => {
  expect(planPartitionAt(100_000_000n, 1e6, true)).toMatchObject({ hint: expect.not.stringContaining('--offsets') })
  expect(planPartitionAt(100_000_000n, 1e6)).toMatchObject({ hint: expect.stringContaining('--offsets mapped') })
})
