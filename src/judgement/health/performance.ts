// Compares the speed of a cluster with what it was: kdr's own records with a baseline, and the metrics of Prometheus with those of last week.

import { examined } from '../../model/evidence.ts'
import type { Known } from '../../model/known.ts'
import { formatBytes, formatDuration, type Instant, type Millis } from '../../units.ts'
import { measured } from './check.ts'
import type { Graded } from './graded.ts'

/** The result of a bounded load of kdr's own records. */
export interface Load {
  readonly at: Instant
  readonly bytesPerSecond: number
  /** The 99th percentile of the time that a broker took to store a batch on every replica in sync. */
  readonly p99: Millis
}

export interface SpeedThresholds {
  /** Throughput must reach this share of the baseline, 0 to 1. */
  readonly throughput: number
  /** Latency and lag may grow to this multiple of the baseline. */
  readonly slowdown: number
}

type Finding = Pick<Graded, 'result' | 'detail'>

const percent = (now: number, then: number): string => `${Math.round((now / then) * 100)} %`
const rate = (bytes: number): string => `${formatBytes(bytes)}/s`

const NO_BASELINE = 'no baseline to compare with'
const KEEP_ONE = `${NO_BASELINE}: on a healthy day, kdr verify --save-baseline keeps one`

/** `now` is a reason if no load was sent; undefined: none was wanted. */
export const checkLoad = (now: Known<Load> | undefined, baseline: Load | null, { throughput, slowdown }: SpeedThresholds): readonly Graded[] => {
  const [speed, latency] = [
    { id: 'throughput', title: 'Throughput of test records', source: 'load test' },
    { id: 'latency', title: 'Latency of test records', source: 'load test' },
  ] as const
  const both = (finding: Finding): readonly Graded[] => [
    { ...speed, ...finding },
    { ...latency, ...finding },
  ]
  if (now === undefined) return both({ result: 'INCONCLUSIVE', detail: baseline === null ? KEEP_ONE : 'not measured: kdr verify performance does' })
  if (!now.known) return both({ result: 'UNKNOWN', detail: `not known: ${now.why}` })
  const { bytesPerSecond, p99 } = now.value
  if (baseline === null)
    return [
      { ...speed, result: 'INCONCLUSIVE', detail: `${rate(bytesPerSecond)}; ${NO_BASELINE}` },
      { ...latency, result: 'INCONCLUSIVE', detail: `p99 ${formatDuration(p99)}; ${NO_BASELINE}` },
    ]
  // A load without throughput has stored nothing, and a baseline without one makes every speed look good.
  const loads = examined(bytesPerSecond > 0 && baseline.bytesPerSecond > 0 ? 2 : 0, 'load test')
  const fast = `${rate(bytesPerSecond)}, ${percent(bytesPerSecond, baseline.bytesPerSecond)} of the baseline; at least ${percent(throughput, 1)} is needed`
  const quick = `p99 ${formatDuration(p99)}, was ${formatDuration(baseline.p99)}; at most ${slowdown} times as much is allowed`
  return [
    { ...speed, ...measured(bytesPerSecond >= baseline.bytesPerSecond * throughput, loads, fast) },
    { ...latency, ...measured(p99 <= baseline.p99 * slowdown, loads, quick) },
  ]
}

/** A value now, and in the same hour of last week; null: Prometheus has no such value. */
export interface Trend {
  readonly metric: 'bytes-in' | 'produce-time' | 'group-lag'
  readonly now: number | null
  readonly lastWeek: number | null
}

/** Below this many records, a lag means nothing. */
const SMALL_LAG = 1000

const METRICS: Readonly<Record<Trend['metric'], { readonly title: string; readonly words: (value: number) => string }>> = {
  'bytes-in': { title: 'Incoming data, against last week', words: rate },
  'produce-time': { title: 'Time of produce requests, against last week', words: formatDuration },
  'group-lag': { title: 'Lag of all consumer groups, against last week', words: (value) => `${Math.round(value)} records` },
}

const trend = ({ metric, now, lastWeek }: Trend, { throughput, slowdown }: SpeedThresholds): Finding => {
  const { words } = METRICS[metric]
  if (now === null) return { result: 'INCONCLUSIVE', detail: 'Prometheus has no such metric of this cluster' }
  if (lastWeek === null) return { result: 'INCONCLUSIVE', detail: `${words(now)}; Prometheus has no value of last week` }
  if (metric === 'bytes-in' && lastWeek === 0) return { result: 'INCONCLUSIVE', detail: `${words(now)}; no data came in the same hour of last week` }
  const isNormal =
    metric === 'bytes-in' ? now >= lastWeek * throughput : now <= (metric === 'group-lag' ? Math.max(SMALL_LAG, lastWeek * slowdown) : lastWeek * slowdown)
  return measured(
    isNormal,
    examined([now, lastWeek].filter(Number.isFinite).length, 'value'),
    `${words(now)}, in the same hour of last week ${words(lastWeek)}`,
  )
}

export const checkTrends = (trends: Known<readonly Trend[]>, thresholds: SpeedThresholds): readonly Graded[] => {
  const { by: source } = trends
  if (!trends.known) return [{ id: 'last-week', title: 'Metrics, against last week', source, result: 'UNKNOWN', detail: `not known: ${trends.why}` }]
  return trends.value.map((each) => ({ id: each.metric, title: METRICS[each.metric].title, source, ...trend(each, thresholds) }))
}
