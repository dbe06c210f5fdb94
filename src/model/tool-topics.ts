// Recognises tool topics: those that the cluster's own tools fill with metrics and probes, such as Cruise Control's.
// These tools write as soon as a broker runs, and need none of their old records. So records in a tool topic do not
// show that a cluster is in use, their absence is no loss, and a restore leaves such a topic out unless it is named.
import { unique } from '../collections.ts'
import type { Known } from './known.ts'

/** The fields of a `ClusterNode` that say what its reporters write. */
interface ReportingNode {
  readonly configured?: Known<Readonly<Record<string, string>>>
  readonly reporterTopic?: string
}

/** Only exact names count, because a team may have a topic like `strimzi.cruisecontrol.metrics.archive`. */
const DEFAULT_TOOL_TOPICS: ReadonlySet<string> = new Set([
  // Cruise Control under Strimzi
  'strimzi.cruisecontrol.metrics',
  'strimzi.cruisecontrol.modeltrainingsamples',
  'strimzi.cruisecontrol.partitionmetricsamples',
  // Cruise Control by itself
  '__CruiseControlMetrics',
  '__KafkaCruiseControlModelTrainingSamples',
  '__KafkaCruiseControlPartitionMetricSamples',
  // The reporters and the balancer inside Confluent's brokers
  '_confluent-metrics',
  '_confluent-telemetry-metrics',
  '_confluent_balancer_api_state',
  '_confluent_balancer_broker_samples',
  '_confluent_balancer_partition_samples',
  '_confluent-monitoring',
  '__confluent.support.metrics',
  // What Confluent Server writes at its start. Its role bindings and its audit log are a team's data, and are not here.
  '_confluent-command',
  '_confluent-license',
  '_confluent-link-metadata',
  '__internal_confluent_only_broker_info',
  // The canaries of Amazon MSK, Strimzi, KMinion and Xinfra Monitor
  'kminion-end-to-end',
  'xinfra-monitor-topic',
  '__amazon_msk_canary',
  '__amazon_msk_canary_state',
  '__strimzi_canary',
])

/** `reporterTopics` is the result of `listReporterTopics`. Without it, only the default names count. */
export const isToolTopic = (topic: string, reporterTopics: readonly string[] = []): boolean =>
  DEFAULT_TOOL_TOPICS.has(topic) || reporterTopics.includes(topic)

const REPORTERS_KEY = 'metric.reporters'

/** The metrics reporters that write to a topic: the class without its package, and the setting that names the topic. */
const REPORTERS = [
  { className: 'CruiseControlMetricsReporter', topicKey: 'cruise.control.metrics.topic' },
  { className: 'ConfluentMetricsReporter', topicKey: 'confluent.metrics.reporter.topic' },
] as const

export const REPORTER_SETTING_KEYS: readonly string[] = [REPORTERS_KEY, ...REPORTERS.map(({ topicKey }) => topicKey)]

const listTopicsOfReporters = ({ configured }: ReportingNode): readonly string[] => {
  if (configured?.known !== true) return []
  const classes = (configured.value[REPORTERS_KEY] ?? '').split(',').map((name) => name.trim().split('.').at(-1))
  return REPORTERS.flatMap(({ className, topicKey }) =>
    classes.includes(className) ? configured.value[topicKey]?.trim() || [] : [],
  )
}

/**
 * Lists the topics that the brokers' metrics reporters are set to write. Only the platform can show them, because
 * DescribeConfigs hides the values of settings that Kafka does not know. A topic whose setting kdr cannot read counts
 * as an application's, which is the safe side: kdr then restores it, and builds on no cluster that has it.
 */
export const listReporterTopics = (nodes: Known<readonly ReportingNode[]>): readonly string[] =>
  nodes.known ? unique(nodes.value.flatMap((node) => node.reporterTopic ?? listTopicsOfReporters(node))) : []
