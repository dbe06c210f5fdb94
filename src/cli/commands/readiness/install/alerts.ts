// Builds the alert rules for Prometheus and the dashboard for Grafana that `kdr readiness install` prints.
//
// The queries depend on the source of the metrics: kdr itself, the JMX exporter with its example configuration for
// Kafka, kafka_exporter, or Strimzi, which deploys both exporters.
import type { ReadinessLimits } from '../../../../judgement/readiness/check.ts'
import { kdr, type Message, spellCommands } from '../../../../model/advice.ts'
import type { CommandSelection } from '../../../../model/kdr-command.ts'
import type { PairSettings } from '../../../../model/pair/pair.ts'
import { getBookmarkAgeLimit, getMirrorLagLimit } from '../../../../survey/mirror/pair-state.ts'

interface AlertDefinition {
  readonly name: string
  readonly severity: 'critical' | 'warning'
  /** The PromQL expression that is true while something is wrong. */
  readonly alert: string
  /** How long the expression must be true before the alert fires. */
  readonly for: string
  /** The text of the alert, as a Prometheus template. It contains no text from the operator. */
  readonly summary: string
  readonly next: Message
  /** The dashboard's panel for this alert. `figure` is the PromQL expression that it plots. */
  readonly panel: { readonly title: string; readonly figure: string; readonly legend: string; readonly unit: string }
}

export const METRICS_SOURCES = ['kdr', 'jmx', 'kafka-exporter', 'strimzi'] as const

export interface AlertScope {
  readonly source: (typeof METRICS_SOURCES)[number]
  /** The value of the label `cluster` in kdr's metrics. */
  readonly cluster: string
  /** The operator's name for the cluster, which becomes the label `cluster` of each alert. */
  readonly name: string
  /** The prefix of the names of the cluster's CronJobs. */
  readonly prefix: string
  /** The labels that select this cluster among the metrics of an exporter. */
  readonly labels: Readonly<Record<string, string>>
  /** The cluster's namespace, or null if it does not run on Kubernetes. */
  readonly namespace: string | null
  /** The namespace of kdr's own objects, or null likewise. */
  readonly ownNamespace: string | null
  /** The flags that the commands in the alerts need to select the cluster. */
  readonly selection?: CommandSelection | undefined
  readonly limits: ReadinessLimits
  /** Whether the kdr that produces the metrics can reach the backup store. */
  readonly seesBackups: boolean
  /** The failover pair that the cluster belongs to, or null. */
  readonly pair: PairSettings | null
}

/** Quotes a text for PromQL. The escapes are those of JSON, except for half of a surrogate pair. */
const quotePromQl = (text: string): string => JSON.stringify(text.replaceAll(/\p{Surrogate}/gu, '\ufffd'))

const formatSelector = (pairs: Readonly<Record<string, string | null>>): string => {
  const given = Object.entries(pairs).flatMap(([name, value]) =>
    value === null ? [] : [`${name}=${quotePromQl(value)}`],
  )
  return given.length === 0 ? '' : `{${given.join(',')}}`
}

/** The queries for running brokers, offline and under-replicated (`behind`) partitions, and consumer lag. */
type KafkaPromQueries = Readonly<Record<'brokers' | 'offline' | 'behind' | 'lag', string>>

const buildKafkaQueries = ({ source, cluster, namespace, labels }: AlertScope): KafkaPromQueries => {
  const clusterSelector = formatSelector({ cluster })
  const exporterSelector = formatSelector({ namespace, ...labels })
  const lag = `sum by (consumergroup, topic) (kafka_consumergroup_lag${exporterSelector})`
  const jmx = {
    brokers: `count(kafka_server_replicamanager_leadercount${exporterSelector})`,
    offline: `max(kafka_controller_kafkacontroller_offlinepartitionscount${exporterSelector})`,
    behind: `sum(kafka_server_replicamanager_underreplicatedpartitions${exporterSelector})`,
  }
  // Brokers do not export the lag of consumer groups by JMX.
  if (source === 'jmx') return { ...jmx, lag: `kdr_consumer_lag_records${clusterSelector}` }
  if (source === 'strimzi') return { ...jmx, lag }
  if (source === 'kafka-exporter')
    return {
      brokers: `max(kafka_brokers${exporterSelector})`,
      // kafka_exporter has no leader series for a partition without a leader.
      offline:
        `sum(kafka_topic_partitions${exporterSelector}) - ` +
        `(count(kafka_topic_partition_leader${exporterSelector}) or vector(0))`,
      behind: `sum(kafka_topic_partition_under_replicated_partition${exporterSelector})`,
      lag,
    }

  return {
    brokers: `sum(kdr_broker_up${clusterSelector})`,
    offline: `max(kdr_partitions_offline${clusterSelector})`,
    behind: `max(kdr_partitions_under_replicated${clusterSelector})`,
    lag: `max by (group, topic) (kdr_consumer_lag_records${clusterSelector})`,
  }
}

const toWholeSeconds = (millis: number): number => Math.round(millis / 1000)

const buildAgeQuery = (timestamp: string): string => `time() - max(${timestamp})`

/**
 * Builds a query that fires if a timestamp is older than `limit`, or is missing. It is missing until a CronJob first
 * succeeds, and while kdr cannot read the backup store. The `max` inside `absent` gives both cases the same labels, so
 * that a series that comes and goes does not restart the alert's `for` timer.
 */
const buildStaleQuery = (timestamp: string, limit: number): string =>
  `${buildAgeQuery(timestamp)} > ${toWholeSeconds(limit)} or absent(max(${timestamp}))`

/**
 * Builds a template that shows the text `never` if there is no timestamp, and the text `aged` otherwise. No timestamp
 * appears either as the value 1, from `absent`, or as an age of decades, because kdr reports "never" as time 0.
 */
const buildAgeSummary = (never: string, aged: string): string =>
  `{{ if or (eq $value 1.0) (gt $value 1e9) }}${never}{{ else }}${aged}{{ end }}`

/**
 * Builds the alerts on disks and backups. On Kubernetes, they can use the kubelet's metrics of volumes, and those of
 * kube-state-metrics for the CronJobs.
 */
const buildStorageAlerts = ({
  source,
  cluster,
  namespace,
  ownNamespace,
  prefix,
  limits: { diskUsed, backup, verified },
  seesBackups,
}: AlertScope): readonly AlertDefinition[] => {
  const clusterSelector = formatSelector({ cluster })
  const namespaceSelector = formatSelector({ namespace })
  const usesKdrMetrics = source === 'kdr' || namespace === null
  // Returns the query for the last time that one of these CronJobs has succeeded.
  const job = (...names: readonly string[]) =>
    `kube_cronjob_status_last_successful_time{namespace=${quotePromQl(ownNamespace ?? '')},cronjob=~"${names.join('|')}"}`
  const disk = usesKdrMetrics
    ? `max by (broker, path) (kdr_disk_used_ratio${clusterSelector})`
    : `max by (persistentvolumeclaim) (1 - kubelet_volume_stats_available_bytes${namespaceSelector} / ` +
      `kubelet_volume_stats_capacity_bytes${namespaceSelector})`
  const [backedUpAt, verifiedAt] =
    usesKdrMetrics && seesBackups
      ? [`kdr_backup_timestamp_seconds${clusterSelector}`, `kdr_backup_verified_timestamp_seconds${clusterSelector}`]
      : [
          `${job(`${prefix}-backup`, `${prefix}-backup-full`)} or kdr_protect_restorable_timestamp_seconds${clusterSelector}`,
          `${job(`${prefix}-verify`)} or kdr_protect_verified_timestamp_seconds${clusterSelector}`,
        ]
  const buildLossQuery = (metric: string): string => {
    const ofReadiness = usesKdrMetrics && seesBackups ? `kdr_${metric}${clusterSelector} or ` : ''
    return `max(${ofReadiness}kdr_protect_${metric}${clusterSelector})`
  }
  const [reset, lost] = [buildLossQuery('reset_open'), buildLossQuery('lost_records')]

  return [
    {
      name: 'KafkaDiskFilling',
      severity: 'warning',
      alert: `${disk} > ${diskUsed}`,
      for: '5m',
      summary:
        '{{ if $labels.broker }}The disk of broker {{ $labels.broker }}' +
        '{{ else }}{{ $labels.persistentvolumeclaim }}{{ end }} is {{ $value | humanizePercentage }} full',
      next: kdr('recover', 'disk-full', '--dry-run'),
      panel: {
        title: 'Disks used',
        figure: disk,
        legend: usesKdrMetrics ? '{{broker}} {{path}}' : '{{persistentvolumeclaim}}',
        unit: 'percentunit',
      },
    },
    {
      name: 'KafkaReset',
      severity: 'critical',
      alert: `${reset} > 0`,
      for: '1m',
      summary: 'Kafka has lost data that only a backup still has',
      next: kdr('diagnose'),
      panel: { title: 'Open reset', figure: reset, legend: 'reset', unit: 'short' },
    },
    {
      name: 'KafkaRecordsLost',
      severity: 'warning',
      alert: `${lost} > 0`,
      for: '1m',
      summary: 'Kafka has lost records that only a backup still has; kdr has counted {{ $value }}',
      next: kdr('diagnose'),
      panel: { title: 'Lost records', figure: lost, legend: 'records', unit: 'short' },
    },
    {
      name: 'KafkaBackupOld',
      severity: 'critical',
      alert: buildStaleQuery(backedUpAt, backup),
      for: '10m',
      summary: buildAgeSummary(
        'No complete backup of Kafka is known',
        'The last complete backup of Kafka is {{ $value | humanizeDuration }} old',
      ),
      next: kdr('backup', 'create', '--incremental'),
      panel: { title: 'Age of the last backup', figure: buildAgeQuery(backedUpAt), legend: 'backup', unit: 's' },
    },
    {
      name: 'KafkaBackupUnverified',
      severity: 'warning',
      alert: buildStaleQuery(verifiedAt, verified),
      for: '10m',
      summary: buildAgeSummary(
        'No backup of Kafka is known to be intact',
        'No backup of Kafka was found intact for {{ $value | humanizeDuration }}',
      ),
      next: kdr('backup', 'verify', 'latest'),
      panel: {
        title: 'Time since a backup was verified',
        figure: buildAgeQuery(verifiedAt),
        legend: 'verified',
        unit: 's',
      },
    },
  ]
}

/**
 * Builds the alerts that fire if kdr's own metrics are stale or incomplete. Otherwise an old good value could hide a
 * disaster.
 */
const buildSelfAlerts = (
  { source, cluster, seesBackups }: AlertScope,
  { brokers }: KafkaPromQueries,
): readonly AlertDefinition[] => {
  if (source !== 'kdr') return []
  const clusterSelector = formatSelector({ cluster })
  const unseen = `kdr_unseen${seesBackups ? clusterSelector : `{cluster=${quotePromQl(cluster)},what!="backups"}`}`
  const givenUp = `kdr_reads_given_up${clusterSelector}`
  const silence = `time() - max(kdr_look_timestamp_seconds${clusterSelector})`

  return [
    {
      name: 'KdrSilent',
      severity: 'critical',
      alert: `${silence} > 600 or absent(kdr_look_timestamp_seconds${clusterSelector})`,
      for: '5m',
      summary: 'kdr has written no new metrics for 10 min, so that no other alert of kdr can fire',
      next: kdr('readiness', '--format', 'prometheus'),
      panel: { title: 'Age of the metrics', figure: silence, legend: 'age', unit: 's' },
    },
    {
      name: 'KdrBlind',
      severity: 'warning',
      alert: `max by (what) (${unseen}) > 0`,
      for: '10m',
      summary: 'kdr cannot see {{ $labels.what }}',
      next: kdr('doctor'),
      panel: { title: 'Not seen', figure: `count(${unseen}) or (0 * ${brokers})`, legend: 'things', unit: 'short' },
    },
    {
      name: 'KdrStoppedAsking',
      severity: 'critical',
      alert: `max by (broker, needs, next) (${givenUp}) > 0`,
      for: '2m',
      summary:
        'Broker {{ $labels.broker }} has left reads unanswered that need its {{ $labels.needs }}. {{ $labels.next }}',
      next: kdr('diagnose'),
      panel: {
        title: 'Reads given up',
        figure: `count(${givenUp}) or (0 * ${brokers})`,
        legend: 'reads',
        unit: 'short',
      },
    },
  ]
}

/**
 * Builds the alerts on `kdr protect`, the continuous backup process. They do not fire where it has never run. If two
 * such processes run, the healthier one counts.
 */
const buildProtectAlerts = ({ cluster }: AlertScope): readonly AlertDefinition[] => {
  const metric = (name: string) => `kdr_protect_${name}${formatSelector({ cluster })}`
  const age = buildAgeQuery(metric('restorable_timestamp_seconds'))
  const failing = `max by (task) (${metric('failing')})`
  const running = `count(${metric('healthy')})`
  const inconsistent = `max by (application) (${metric('inconsistent')})`

  return [
    {
      name: 'KafkaUnprotected',
      severity: 'critical',
      alert: `${age} and max(${metric('healthy')}) == 0`,
      for: '5m',
      summary: buildAgeSummary(
        'kdr protect knows no restorable moment',
        'The last restorable moment of Kafka is {{ $value | humanizeDuration }} old',
      ),
      next: 'read the log of kdr protect, or its /healthz',
      panel: { title: 'Age of the last restorable moment', figure: age, legend: 'age', unit: 's' },
    },
    {
      name: 'KafkaBackupInconsistent',
      severity: 'warning',
      alert: `${inconsistent} > 0`,
      for: '2m',
      summary: 'The backups of kdr protect are no restorable moment for {{ $labels.application }}',
      next: kdr('backup', 'show', 'latest'),
      panel: {
        title: 'Applications without a consistent backup',
        figure: inconsistent,
        legend: '{{application}}',
        unit: 'short',
      },
    },
    {
      name: 'KdrProtectDown',
      severity: 'critical',
      alert: `count(last_over_time(${metric('healthy')}[1d])) unless ${running}`,
      for: '2m',
      summary: 'kdr protect no longer runs, or Prometheus cannot reach it',
      next: 'start kdr protect again',
      panel: { title: 'Processes of kdr protect', figure: running, legend: 'processes', unit: 'short' },
    },
    {
      name: 'KdrProtectFailing',
      severity: 'warning',
      alert: `${failing} > 0`,
      for: '30m',
      summary: 'The task {{ $labels.task }} of kdr protect keeps failing',
      next: 'read the log of kdr protect',
      panel: { title: 'Failing tasks of kdr protect', figure: failing, legend: '{{task}}', unit: 'short' },
    },
  ]
}

/**
 * Builds the alerts for a cluster with a standby: on MirrorMaker's lag, and on the age of the bookmarks. They also fire
 * if the value is missing.
 */
const buildPairAlerts = ({ pair }: AlertScope): readonly AlertDefinition[] => {
  if (pair === null) return []
  const selector = formatSelector({ pair: pair.name })
  const toFigure = (name: string) => `min(kdr_${name}_seconds${selector} or kdr_protect_${name}_seconds${selector})`
  const [lag, age] = [toFigure('mirror_lag'), toFigure('bookmarks_age')]

  return [
    {
      name: 'KafkaMirrorBehind',
      severity: 'critical',
      alert: `${lag} > ${toWholeSeconds(getMirrorLagLimit(pair))} or absent(${lag})`,
      for: '2m',
      summary: buildAgeSummary(
        'The lag of the mirror is not known: no heartbeat is seen on the standby',
        'The standby is {{ $value | humanizeDuration }} behind',
      ),
      next: kdr('readiness'),
      panel: { title: 'Lag of the mirror', figure: lag, legend: 'lag', unit: 's' },
    },
    {
      name: 'KafkaBookmarksOld',
      severity: 'warning',
      alert: `${age} > ${toWholeSeconds(getBookmarkAgeLimit(pair))} or absent(${age})`,
      for: '10m',
      summary: buildAgeSummary(
        'The standby has no bookmarks',
        'The bookmarks on the standby are {{ $value | humanizeDuration }} old',
      ),
      next: 'start kdr protect, or read its log',
      panel: { title: 'Age of the bookmarks', figure: age, legend: 'age', unit: 's' },
    },
  ]
}

const buildStandbyAlerts = ({ pair, cluster }: AlertScope): readonly AlertDefinition[] => {
  const selector = `cluster=${quotePromQl(cluster)},check=~"mirror-.*",result="fail",severity!="low"`
  const failed = `max by (check) (kdr_readiness_check{${selector}})`
  const alert = {
    name: 'KafkaStandbyUnready',
    severity: 'warning',
    alert: `${failed} > 0`,
    for: '15m',
    summary: 'The check {{ $labels.check }} of the standby fails',
    next: kdr('readiness'),
    panel: { title: 'Failing checks of the standby', figure: failed, legend: '{{check}}', unit: 'short' },
  } as const
  return pair === null ? [] : [alert]
}

const buildAlerts = (scope: AlertScope): readonly AlertDefinition[] => {
  const queries = buildKafkaQueries(scope)
  const { brokers, offline, behind, lag } = queries
  const fewerBrokers = `${brokers} < max_over_time((${brokers})[1d:1m])`

  return [
    {
      name: 'KafkaBrokerDown',
      severity: 'critical',
      alert:
        scope.source === 'kdr'
          ? `max by (broker) (kdr_broker_up${formatSelector({ cluster: scope.cluster })}) == 0`
          : `${fewerBrokers} or absent(${brokers})`,
      for: '1m',
      summary:
        scope.source === 'kdr'
          ? 'Kafka broker {{ $labels.broker }} is down'
          : 'Fewer Kafka brokers run than within the last day',
      next: kdr('diagnose'),
      panel: { title: 'Brokers up', figure: brokers, legend: 'brokers', unit: 'short' },
    },
    {
      name: 'KafkaPartitionsOffline',
      severity: 'critical',
      alert: `${offline} > 0`,
      for: '1m',
      summary: '{{ $value }} partitions have no leader: clients cannot use them',
      next: kdr('diagnose'),
      panel: { title: 'Partitions without a leader', figure: offline, legend: 'partitions', unit: 'short' },
    },
    {
      name: 'KafkaUnderReplicated',
      severity: 'warning',
      alert: `${behind} > 0`,
      for: '5m',
      summary: '{{ $value }} partitions are under-replicated',
      next: kdr('diagnose'),
      panel: { title: 'Under-replicated partitions', figure: behind, legend: 'partitions', unit: 'short' },
    },
    {
      name: 'KafkaConsumerLag',
      severity: 'warning',
      alert: `${lag} > 1000 and deriv((${lag})[15m:1m]) > 0`,
      for: '15m',
      summary:
        'Consumer group {{ $labels.group }}{{ $labels.consumergroup }} falls behind on {{ $labels.topic }}: ' +
        '{{ $value }} records',
      next: 'look at the consumers of this group',
      panel: { title: 'Consumer lag', figure: lag, legend: '{{group}}{{consumergroup}} {{topic}}', unit: 'short' },
    },
    ...buildStorageAlerts(scope),
    ...buildProtectAlerts(scope),
    ...buildPairAlerts(scope),
    ...buildStandbyAlerts(scope),
    ...buildSelfAlerts(scope, queries),
  ]
}

/** Whether the alerts use metrics of `kdr readiness`, which then has to be scheduled too. */
export const needsKdrMetrics = (scope: AlertScope): boolean =>
  buildAlerts(scope).some(({ alert }) => /\bkdr_(?!protect_)/.test(alert))

const escapeTemplate = (text: string): string => text.replaceAll('{{', '{{ "{{" }}')

/**
 * Builds the rule file for Prometheus. Each alert has its cluster as a label, because Alertmanager merges alerts with
 * equal labels. The name is escaped, because a label's value is a template.
 */
export const buildAlertGroups = (scope: AlertScope) => {
  const toRule = (each: AlertDefinition) => ({
    alert: each.name,
    expr: each.alert,
    for: each.for,
    labels: { severity: each.severity, cluster: escapeTemplate(scope.name) },
    annotations: { summary: each.summary, next: escapeTemplate(spellCommands(each.next, scope.selection)) },
  })
  return { groups: [{ name: `kdr ${scope.name}`, rules: buildAlerts(scope).map(toRule) }] }
}

const [PANEL_WIDTH, PANEL_HEIGHT] = [8, 7]

const buildPanel = ({ panel: { title, figure, legend, unit } }: AlertDefinition, at: number) => ({
  id: at + 1,
  title,
  type: 'timeseries',
  // biome-ignore lint/suspicious/noTemplateCurlyInString: a variable of the dashboard
  datasource: { type: 'prometheus', uid: '${datasource}' },
  gridPos: { x: (at % 3) * PANEL_WIDTH, y: Math.floor(at / 3) * PANEL_HEIGHT, w: PANEL_WIDTH, h: PANEL_HEIGHT },
  fieldConfig: { defaults: { unit, min: 0 }, overrides: [] },
  options: { legend: { displayMode: 'list', placement: 'bottom' }, tooltip: { mode: 'multi' } },
  targets: [{ refId: 'A', expr: figure, legendFormat: legend }],
})

export const buildGrafanaDashboard = (scope: AlertScope) => ({
  title: `Kafka ${scope.name}`,
  tags: ['kafka', 'kdr'],
  schemaVersion: 39,
  refresh: '1m',
  time: { from: 'now-6h', to: 'now' },
  templating: { list: [{ name: 'datasource', label: 'Prometheus', type: 'datasource', query: 'prometheus' }] },
  panels: buildAlerts(scope).map(buildPanel),
})
