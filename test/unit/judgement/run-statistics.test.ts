// What runs have achieved: only recoveries count, and what is not known is no zero.
import { expect, it } from 'vitest'
import { computeAchievedObjectives, type RunMeasurements } from '../../../src/judgement/run-statistics.ts'

const run = (rtoSeconds: number | null, more: Partial<RunMeasurements> = {}): RunMeasurements => ({
  scenario: 'single-broker',
  drill: false,
  recovered: true,
  rtoSeconds,
  rpoRecords: 0,
  rpoSeconds: null,
  ...more,
})

it('computes the last, median and worst recovery time and loss over the runs that recovered', () => {
  const runs = [
    run(50),
    run(900, { recovered: false }),
    run(10),
    run(70, { rpoRecords: null }),
    run(60),
    run(5, { drill: true }),
    run(1, { scenario: 'zookeeper' }),
  ]
  expect(computeAchievedObjectives(runs, 'single-broker', false)).toEqual({
    incidentSeconds: { last: 50, median: 60, worst: 70 },
    runs: 5,
    recovered: 4,
    rtoSeconds: { last: 50, median: 60, worst: 70 },
    rpoRecords: { last: 0, median: 0, worst: 0 },
    rpoSeconds: null,
  })
})

it('gives no recovery time or loss if no run has measured them', () => {
  expect(computeAchievedObjectives([run(null, { rpoRecords: null })], 'single-broker', false)).toEqual({
    incidentSeconds: null,
    runs: 1,
    recovered: 1,
    rtoSeconds: null,
    rpoRecords: null,
    rpoSeconds: null,
  })
})
