// "Back to normal": what Prometheus measures now, against the same hour of last week.
import { expect, it } from 'vitest'
import { checkMetricTrends, type MetricTrend } from '../../../src/judgement/performance.ts'
import { known, unknown } from '../../../src/model/known.ts'

const judged = (metric: MetricTrend['metric'], now: number | null, lastWeek: number | null) => {
  const [check] = checkMetricTrends(known([{ metric, now, lastWeek }], 'Prometheus'), {
    throughput: 0.8,
    slowdown: 1.5,
  })
  return check?.result
}

it.each([
  // Incoming data may not fall below 80 %, and times may not grow beyond 1.5 times.
  ['bytes-in', 800, 1000, 'PASS'],
  ['bytes-in', 790, 1000, 'FAIL'],
  ['produce-time', 30, 20, 'PASS'],
  ['produce-time', 31, 20, 'FAIL'],
  ['group-lag', 15_000, 10_000, 'PASS'],
  ['group-lag', 15_100, 10_000, 'FAIL'],
  // A small lag means nothing, whatever it was.
  ['group-lag', 900, 0, 'PASS'],
  ['bytes-in', null, null, 'INCONCLUSIVE'],
  ['bytes-in', 5, null, 'INCONCLUSIVE'],
] as const)(
  'the comparison with last week grades the metric %s, with the value %s now and %s last week, as %s',
  (metric, now, lastWeek, result) => {
    expect(judged(metric, now, lastWeek)).toBe(result)
  },
)

it('reports the comparison with last week as unknown if Prometheus does not answer', () => {
  const checks = checkMetricTrends(unknown('it does not answer', 'Prometheus'), { throughput: 0.8, slowdown: 1.5 })
  expect(checks).toEqual([
    expect.objectContaining({ id: 'last-week', result: 'UNKNOWN', detail: 'not known: it does not answer' }),
  ])
})
