// Builds and serves the Prometheus metrics of `kdr readiness`: the cluster's state, the age of its backups and drills,
// and the result of each check. The alert rules of `kdr readiness install` watch them.
//
// A value that kdr could not read is left out, and the metric `kdr_unseen` names it, so that an alert fires for that
// too.

import { once } from 'node:events'
import { createServer } from 'node:http'
import { compact } from '../../../collections.ts'
import { type ExitName, errorMessage, KdrError } from '../../../errors.ts'
import { getBrokerStatus } from '../../../judgement/brokers/status.ts'
import type { ReadinessFacts } from '../../../judgement/readiness/check.ts'
import type { ReadinessResult } from '../../../judgement/readiness/readiness.ts'
import { countOpenLosses, type TopicComparison } from '../../../judgement/store-evidence.ts'
import type { GroupProgress } from '../../../model/contents.ts'
import { type Known, valueForDisplay } from '../../../model/known.ts'
import type { OwedAnswer } from '../../../model/owed-answers.ts'
import { getEffectiveMinIsr } from '../../../model/partitions.ts'
import type { Clock } from '../../../ports/clock.ts'
import { minutes } from '../../../units.ts'
import type { Invocation } from '../../invocation.ts'

interface GaugeSample {
  readonly labels: Readonly<Record<string, string>>
  readonly value: number
}

interface GaugeMetric {
  readonly name: string
  readonly help: string
  readonly samples: readonly GaugeSample[]
}

// biome-ignore lint/suspicious/noControlCharactersInRegex: the pattern looks for them
const CONTROL_CHARACTER_PATTERN = /[\u0000-\u001f\u007f-\u009f\u2028\u2029\u202a-\u202e\u2066-\u2069]/g

/** Escapes the value of a label. The format has no escape for most control characters, so they become `\uXXXX` text. */
const escapeLabelValue = (text: string): string =>
  text
    .replaceAll(CONTROL_CHARACTER_PATTERN, (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`)
    .replaceAll(/\p{Surrogate}/gu, '\ufffd')
    .replaceAll('\\', '\\\\')
    .replaceAll('"', '\\"')

const formatLabels = (labels: GaugeSample['labels']): string => {
  const pairs = Object.entries(labels).map(([name, value]) => `${name}="${escapeLabelValue(value)}"`)
  return pairs.length === 0 ? '' : `{${pairs.join(',')}}`
}

/**
 * Formats metrics in the text format of Prometheus, without those that have no sample. Of two samples with the same
 * labels only the last is kept, because a duplicate would make the whole file invalid.
 */
export const formatPrometheusText = (metrics: readonly GaugeMetric[]): readonly string[] =>
  metrics.flatMap(({ name, help, samples }) => {
    const lines = new Map(samples.map(({ labels, value }) => [`${name}${formatLabels(labels)}`, value]))
    return lines.size === 0
      ? []
      : [
          `# HELP ${name} ${help}`,
          `# TYPE ${name} ${name.endsWith('_total') ? 'counter' : 'gauge'}`,
          ...Array.from(lines, ([series, value]) => `${series} ${value === Number.POSITIVE_INFINITY ? '+Inf' : value}`),
        ]
  })

interface MetricsInput {
  readonly cluster: string
  readonly facts: ReadinessFacts
  readonly judged: readonly ReadinessResult[]
  readonly groups: Known<readonly GroupProgress[]>
  /** The open losses. Omitted without a store, or if kdr could not compare the cluster with it. */
  readonly losses?: TopicComparison | undefined
  readonly owed?: readonly OwedAnswer[] | undefined
}

export const RESET_METRIC_HELP = '1 while the cluster has a reset that is neither restored nor accepted, else 0.'
export const LOST_METRIC_HELP =
  'Backed-up records that the cluster has lost without a reset, until they are restored, counted or accepted. ' +
  'If the size of a loss is unknown, this is a minimum.'

const toUnixSeconds = (at: number): number => Math.floor(at / 1000)

const countPartitionStates = ({ survey: { partitions } }: ReadinessFacts) => {
  if (!partitions.known) return null
  const counts = { all: partitions.value.size, under: 0, offline: 0, refusing: 0 }
  for (const row of partitions.value.rows()) {
    const minIsr = getEffectiveMinIsr(partitions.value, row)
    if (row.isr.length < row.replicas.length) counts.under += 1
    if (row.leader < 0) counts.offline += 1
    if (minIsr.known && row.isr.length < minIsr.value) counts.refusing += 1
  }
  return counts
}

/**
 * Sums the records that a group has not read yet, by topic. It skips partitions without a leader, whose end is unknown.
 */
const sumLagByTopic = ({ group, partitions }: GroupProgress) => {
  const topics = new Map<string, number>()
  for (const { topic, committed, end } of partitions)
    if (end !== null) topics.set(topic, (topics.get(topic) ?? 0) + Math.max(0, Number(end - committed)))
  return Array.from(topics, ([topic, records]) => ({ group, topic, records }))
}

/** Turns the gathered facts and the results of the checks into metrics. */
export const buildReadinessMetrics = ({
  cluster,
  facts,
  judged,
  groups,
  losses,
  owed = [],
}: MetricsInput): readonly GaugeMetric[] => {
  const { survey, backups, drills, drillsUnseen } = facts
  const pair = facts.pair?.known ? facts.pair.value : null
  const pairLabels = { pair: pair?.pair.name ?? '' }
  // Returns a list with one sample, or an empty list if the value is not known.
  const toSamples = (value: number | null | undefined, labels: GaugeSample['labels'] = {}): readonly GaugeSample[] =>
    value === null || value === undefined ? [] : [{ labels: { cluster, ...labels }, value }]
  const brokers = valueForDisplay(survey.brokers, [])
  const status = brokers.map(({ id }) => ({ broker: String(id), ...getBrokerStatus(survey, id) }))
  const partitions = countPartitionStates(facts)
  const dirs = brokers.flatMap(({ id, logDirs }) =>
    logDirs.known ? logDirs.value.map((dir) => ({ broker: String(id), ...dir })) : [],
  )
  const unseen = compact([
    !survey.brokers.known && 'brokers',
    ...status.flatMap(({ broker, status: state }) => (state === 'unknown' ? [`broker ${broker}`] : [])),
    partitions === null && 'partitions',
    !groups.known && 'consumer lag',
    !backups.known && 'backups',
  ])

  return [
    {
      name: 'kdr_look_timestamp_seconds',
      help: 'When kdr last looked at the cluster.',
      samples: toSamples(toUnixSeconds(survey.takenAt)),
    },
    {
      name: 'kdr_unseen',
      help: '1 for each thing that kdr could not see.',
      samples: unseen.flatMap((what) => toSamples(1, { what })),
    },
    {
      name: 'kdr_reads_given_up',
      help: '1 if backups no longer repeat a read that the broker has left unanswered. The label next says what to do.',
      samples: owed.flatMap(({ broker, needs, isAtLimit, nextTry }) =>
        isAtLimit ? toSamples(1, { broker: String(broker), needs, next: nextTry }) : [],
      ),
    },
    {
      name: 'kdr_broker_up',
      help: '1 if the broker runs, is registered and answers, else 0.',
      samples: status
        .filter(({ status: state }) => state !== 'unknown')
        .flatMap(({ broker, status: state }) => toSamples(state === 'up' ? 1 : 0, { broker })),
    },
    { name: 'kdr_partitions', help: 'Partitions of the cluster.', samples: toSamples(partitions?.all) },
    {
      name: 'kdr_partitions_under_replicated',
      help: 'Partitions with a replica that is not in sync.',
      samples: toSamples(partitions?.under),
    },
    { name: 'kdr_partitions_offline', help: 'Partitions without a leader.', samples: toSamples(partitions?.offline) },
    {
      name: 'kdr_partitions_under_min_isr',
      help: 'Partitions that refuse writes with acks=all.',
      samples: toSamples(partitions?.refusing),
    },
    {
      name: 'kdr_disk_used_ratio',
      help: 'Used share of the disk of a log directory, 0 to 1.',
      samples: dirs.flatMap(({ broker, path, usableBytes, totalBytes }) =>
        usableBytes === null || totalBytes === null || totalBytes === 0
          ? []
          : toSamples(Number((1 - usableBytes / totalBytes).toFixed(4)), { broker, path }),
      ),
    },
    {
      name: 'kdr_consumer_lag_records',
      help: 'Records of a topic that a consumer group has not read yet.',
      samples: groups.known
        ? groups.value
            .flatMap(sumLagByTopic)
            .flatMap(({ group, topic, records }) => toSamples(records, { group, topic }))
        : [],
    },
    {
      name: 'kdr_backup_timestamp_seconds',
      help: 'When the last complete backup of the cluster began; 0 if there is none.',
      samples: backups.known ? toSamples(toUnixSeconds(backups.value.last?.at ?? 0)) : [],
    },
    {
      name: 'kdr_backup_verified_timestamp_seconds',
      help: 'When a backup of the cluster was last found intact; 0 if never.',
      samples: backups.known
        ? toSamples(backups.value.verified?.outcome === 'intact' ? toUnixSeconds(backups.value.verified.at) : 0)
        : [],
    },
    {
      name: 'kdr_reset_open',
      help: RESET_METRIC_HELP,
      samples: toSamples(losses && Number(losses.reset !== null)),
    },
    {
      name: 'kdr_lost_records',
      help: LOST_METRIC_HELP,
      samples: toSamples(losses && countOpenLosses(losses)),
    },
    {
      name: 'kdr_drill_timestamp_seconds',
      help: 'When the scenario was last drilled; 0 if never.',
      samples:
        drillsUnseen === undefined
          ? drills.flatMap(({ scenario, last }) => toSamples(toUnixSeconds(last ?? 0), { scenario }))
          : [],
    },
    {
      name: 'kdr_mirror_lag_seconds',
      help: 'Age of the newest heartbeat that the mirror has copied; left out if none is known.',
      samples: pair?.lag.known ? toSamples(pair.lag.value / 1000, pairLabels) : [],
    },
    {
      name: 'kdr_bookmarks_age_seconds',
      help: 'Age of the last bookmarks on the standby; left out if there are none.',
      samples: pair?.bookmarks.known
        ? toSamples(Math.max(0, pair.at - pair.bookmarks.value.at) / 1000, pairLabels)
        : [],
    },
    {
      name: 'kdr_readiness_check',
      help: 'Always 1; the label result has pass, fail, unknown, not_checked or accepted.',
      samples: judged.flatMap(({ id, severity, result, accepted }) =>
        toSamples(1, { check: id, severity, result: accepted ? 'accepted' : result.toLowerCase() }),
      ),
    },
  ]
}

const REFRESH_INTERVAL_MS = minutes(1)

/**
 * Serves the metrics to Prometheus until a signal comes, for clusters without a node exporter. Each response has the
 * last result of `measure`. If that keeps failing, the metrics grow old, and an alert rule watches their age. Throws
 * `port-taken`.
 */
export const serveMetrics = async (
  invocation: Invocation,
  clock: Clock,
  port: number,
  measure: () => Promise<string>,
): Promise<ExitName> => {
  const { terminal } = invocation
  const { signal } = invocation.interruption
  let lastMetrics: string | null = null
  const server = createServer((request, response) => {
    if (request.url !== '/metrics') response.writeHead(404).end('see /metrics\n')
    else if (lastMetrics === null) response.writeHead(503).end('kdr has not looked at the cluster yet\n')
    else response.writeHead(200, { 'content-type': 'text/plain; version=0.0.4; charset=utf-8' }).end(lastMetrics)
  })

  try {
    await once(server.listen(port), 'listening')
  } catch (cause) {
    throw new KdrError(`kdr cannot serve on port ${port}: ${errorMessage(cause)}`, {
      code: 'port-taken',
      exit: 'usage',
      hint: 'name a free port',
      cause,
    })
  }

  terminal.err(`Serving http://localhost:${port}/metrics, refreshed every minute`)
  try {
    while (!signal.aborted) {
      try {
        lastMetrics = await measure()
      } catch (error) {
        signal.throwIfAborted()
        terminal.err(`kdr could not look: ${errorMessage(error)}`)
      }
      await clock.sleep(REFRESH_INTERVAL_MS, signal)
    }
  } catch (error) {
    if (!signal.aborted) throw error
  } finally {
    server.close()
    server.closeAllConnections()
  }

  return 'ok'
}
