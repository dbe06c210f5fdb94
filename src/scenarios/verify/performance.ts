// Holds the part of `kdr verify` that checks performance. It compares a limited load test with the result of an earlier
// verification (the baseline), and the metrics of Prometheus with those of last week.
import type { Decision } from '../../engine/task.ts'
import { errorMessage } from '../../errors.ts'
import { checkLoadTest, checkMetricTrends, type LoadTestResult, type MetricTrend } from '../../judgement/performance.ts'
import { spellCommands } from '../../model/advice.ts'
import { shellQuote } from '../../model/escaping.ts'
import { type Known, known, unknown } from '../../model/known.ts'
import type { MetricsReader } from '../../ports/services.ts'
import type { ProbeFailures } from '../../steps/checks/verify-probes.ts'
import { minutes, seconds } from '../../units.ts'
import { buildVerifyTask, type VerifyPartReport, type VerifySetup } from './report.ts'

/** The PromQL range for the hour around the same time of last week, which ends half an hour less than 7 days ago. */
const LAST_WEEK_RANGE = '[1h:5m] offset 167h30m'

/**
 * Builds the Prometheus query for a metric. Exporters use different names, and the first one with a value counts. An
 * empty `topic` label selects the sum over all topics, if an exporter also has a series for each.
 */
const buildPromQuery = (metric: MetricTrend['metric'], selector: string): string => {
  const series = (name: string, ...labels: readonly string[]): string =>
    `${name}{${[...labels, selector].filter((each) => each !== '').join(',')}}`
  if (metric === 'group-lag')
    return `sum(${series('kafka_consumergroup_lag')}) or sum(${series('kafka_consumergroup_group_lag')})`
  if (metric === 'produce-time') {
    const labels = ['request="Produce"', 'quantile="0.99"'] as const
    return (
      `max(${series('kafka_network_requestmetrics_totaltimems', ...labels)}) or ` +
      `max(${series('kafka_network_RequestMetrics_99thPercentile', 'name="TotalTimeMs"', labels[0])})`
    )
  }
  const counter = series('kafka_server_brokertopicmetrics_bytesin_total', 'topic=""')
  const gauge = series('kafka_server_BrokerTopicMetrics_OneMinuteRate', 'name="BytesInPerSec"', 'topic=""')
  return `sum(rate(${counter}[5m])) or sum(${gauge})`
}

const TREND_METRICS = ['bytes-in', 'produce-time', 'group-lag'] as const

/** The commands to run the same queries by hand, by the id of the check. */
export const listTrendCommands = ({ url, selector }: MetricsReader): ReadonlyMap<string, readonly string[]> => {
  const queries = TREND_METRICS.map(
    (metric) =>
      [metric, [`promtool query instant ${shellQuote(url)} ${shellQuote(buildPromQuery(metric, selector))}`]] as const,
  )
  return new Map<string, readonly string[]>([...queries, ['last-week', [`curl -i ${shellQuote(`${url}/-/ready`)}`]]])
}

/** Reads each metric for now, and for the same hour of last week. */
export const readMetricTrends = async (
  metrics: MetricsReader,
  signal: AbortSignal,
): Promise<Known<readonly MetricTrend[]>> => {
  const by = 'Prometheus'
  try {
    const trends: MetricTrend[] = []
    for (const metric of TREND_METRICS) {
      const expression = buildPromQuery(metric, metrics.selector)
      const now = await metrics.value(expression, signal)
      trends.push({
        metric,
        now,
        lastWeek: now === null ? null : await metrics.value(`avg_over_time((${expression})${LAST_WEEK_RANGE})`, signal),
      })
    }
    return known(trends, by)
  } catch (error) {
    signal.throwIfAborted()
    return unknown(errorMessage(error), by)
  }
}

/** Holds the result of the load test once it has run. */
export interface LoadTestHolder {
  load?: Known<LoadTestResult> | undefined
}

const PROMETHEUS_TIMEOUT_MS = minutes(1)

/** Builds the step that judges the load test and the metrics. `probeFailures` says why the load test could not run. */
export const verifyPerformance = (
  options: VerifySetup,
  metrics: MetricsReader | null,
  measured: LoadTestHolder,
  probeFailures: ProbeFailures,
): Decision<VerifyPartReport> =>
  buildVerifyTask('performance', options, {
    title: 'Compare the speed with what it was',
    why: 'After a recovery, a cluster may work and still be much slower than before.',
    budget: { expected: seconds(3) },
    judge: async (world) => {
      const { thresholds, baseline } = options
      const failedLoad =
        options.load === null
          ? undefined
          : unknown<LoadTestResult>(spellCommands(probeFailures.get('send-load') ?? 'no load was sent'), 'load test')
      const load = measured.load ?? failedLoad
      const trends =
        metrics === null
          ? []
          : checkMetricTrends(await readMetricTrends(metrics, world.clock.deadline(PROMETHEUS_TIMEOUT_MS)), thresholds)
      return {
        now: await world.survey([]),
        checks: [...checkLoadTest(load, baseline?.load ?? null, thresholds), ...trends],
        ...(metrics === null ? {} : { manualCommands: listTrendCommands(metrics) }),
        notChecked: metrics === null ? [{ what: 'Metrics of last week', why: 'not configured: set prometheus' }] : [],
        load: load?.known === true ? load.value : null,
      }
    },
  })
