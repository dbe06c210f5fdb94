// The printed alert rules, by Prometheus' own tool: valid for every source of metrics, and each fires while something
// is wrong and goes quiet again.
import { spawnSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { parse, stringify } from 'yaml'
import { createKdrRunner, type KdrRunner } from '../helpers/kdr.ts'
import { expectExit } from './kdr-run.ts'

interface Rule {
  readonly alert: string
  readonly expr: string
  readonly labels: Readonly<Record<string, string>>
  readonly annotations: Readonly<Record<string, string>>
}

const noTool = spawnSync('promtool', ['--version']).status !== 0

let kdr: KdrRunner
beforeAll(() => {
  kdr = createKdrRunner()
  const clusters = {
    inside: { platform: { kubernetes: { namespace: 'kafka' } } },
    outside: { platform: { hosts: { ssh: ['kafka-1'] } } },
    east: { kafka: { bootstrap: ['east:9092'] } },
    west: { kafka: { bootstrap: ['west:9092'] } },
    folder: { platform: { kubernetes: { namespace: 'kafka', context: 'other' } }, backup: { store: '/backups' } },
  }
  const pairs = { shop: { clusters: { a: 'east', b: 'west' }, mirror: 'manual' } }
  writeFileSync(join(kdr.home, 'kdr.yaml'), stringify({ clusters, pairs }))
})
afterAll(() => kdr.remove())

const rulesFor = async (cluster: string, source: string): Promise<readonly Rule[]> => {
  const { out } = expectExit(
    await kdr(['readiness', 'install', 'alerts', '--cluster', cluster, '--metrics', source]),
    0,
  )
  writeFileSync(join(kdr.home, 'kdr.rules.yml'), out)
  return (parse(out) as { readonly groups: readonly { readonly rules: readonly Rule[] }[] }).groups.flatMap(
    ({ rules }) => rules,
  )
}

const promtool = (...args: readonly string[]) => {
  const { status, stdout, stderr } = spawnSync('promtool', args, { cwd: kdr.home, encoding: 'utf8' })
  return { status, said: stdout + stderr }
}

interface Case {
  readonly alert: string
  readonly source: string
  readonly cluster?: string
  readonly series: Readonly<Record<string, string>>
  /** Minutes at which it fires, and at which it is quiet again. */
  readonly fires: number
  readonly quiet: number
  readonly labels?: Readonly<Record<string, string>>
  readonly summary: string
}

const OWN = 'cluster="outside"'
const LEADERS = 'kafka_server_replicamanager_leadercount'
const FEWER = 'Fewer Kafka brokers run than within the last day'

const CASES: readonly Case[] = [
  {
    alert: 'KafkaBrokerDown',
    source: 'kdr',
    series: { [`kdr_broker_up{${OWN},broker="1"}`]: '1x40', [`kdr_broker_up{${OWN},broker="2"}`]: '1x4 0x9 1x20' },
    ...{ fires: 8, quiet: 18, labels: { broker: '2' }, summary: 'Kafka broker 2 is down' },
  },
  {
    alert: 'KafkaUnderReplicated',
    source: 'kdr',
    series: { [`kdr_partitions_under_replicated{${OWN}}`]: '0x4 7x14 0x20' },
    ...{ fires: 15, quiet: 25, summary: '7 partitions are under-replicated' },
  },
  {
    alert: 'KafkaConsumerLag',
    source: 'kdr',
    series: { [`kdr_consumer_lag_records{${OWN},group="billing",topic="orders"}`]: '0x4 2000+100x39 0x40' },
    ...{
      fires: 40,
      quiet: 80,
      labels: { group: 'billing', topic: 'orders' },
      summary: 'Consumer group billing falls behind on orders: 5500 records',
    },
  },
  {
    alert: 'KafkaDiskFilling',
    source: 'kdr',
    series: { [`kdr_disk_used_ratio{${OWN},broker="1",path="/data"}`]: '0.5x4 0.9x14 0.5x20' },
    ...{ fires: 15, quiet: 25, labels: { broker: '1', path: '/data' }, summary: 'The disk of broker 1 is 90% full' },
  },
  {
    alert: 'KafkaBackupOld',
    source: 'kdr',
    series: { [`kdr_backup_timestamp_seconds{${OWN}}`]: '0x90 5400x30' },
    ...{ fires: 75, quiet: 95, summary: 'The last complete backup of Kafka is 1h 15m 0s old' },
  },
  {
    alert: 'KafkaReset',
    source: 'kdr',
    series: { [`kdr_protect_reset_open{${OWN}}`]: '0x4 1x9 0x20' },
    ...{ fires: 8, quiet: 18, summary: 'Kafka has lost data that only a backup still has' },
  },
  {
    alert: 'KafkaRecordsLost',
    source: 'kdr',
    series: { [`kdr_protect_lost_records{${OWN}}`]: '0x4 9x9 0x20' },
    ...{ fires: 8, quiet: 18, summary: 'Kafka has lost records that only a backup still has; kdr has counted 9' },
  },
  {
    alert: 'KafkaUnprotected',
    source: 'kdr',
    series: {
      [`kdr_protect_healthy{${OWN}}`]: '1x4 0x14 1x20',
      [`kdr_protect_restorable_timestamp_seconds{${OWN}}`]: '0+60x4 240x14 1200+60x20',
    },
    ...{ fires: 15, quiet: 25, summary: 'The last restorable moment of Kafka is 11m 0s old' },
  },
  {
    alert: 'KafkaBackupInconsistent',
    source: 'kdr',
    series: { [`kdr_protect_inconsistent{${OWN},application="group billing"}`]: '_x5 1x9 stale' },
    ...{ fires: 10, quiet: 18, labels: { application: 'group billing' } },
    summary: 'The backups of kdr protect are no restorable moment for group billing',
  },
  {
    alert: 'KdrProtectDown',
    source: 'kdr',
    series: { [`kdr_protect_healthy{${OWN}}`]: '1x4 stale _x9 1x20' },
    ...{ fires: 10, quiet: 18, summary: 'kdr protect no longer runs, or Prometheus cannot reach it' },
  },
  {
    alert: 'KdrProtectFailing',
    source: 'kdr',
    series: { [`kdr_protect_failing{${OWN},task="merge"}`]: '0x4 1x39 0x20' },
    ...{ fires: 40, quiet: 50, labels: { task: 'merge' }, summary: 'The task merge of kdr protect keeps failing' },
  },
  {
    // No CronJob makes backups where kdr protect does.
    alert: 'KafkaBackupOld',
    source: 'kdr',
    cluster: 'folder',
    series: { 'kdr_protect_restorable_timestamp_seconds{cluster="folder"}': '0x90 5400x30' },
    ...{ fires: 75, quiet: 95, summary: 'The last complete backup of Kafka is 1h 15m 0s old' },
  },
  {
    alert: 'KdrSilent',
    source: 'kdr',
    series: { [`kdr_look_timestamp_seconds{${OWN}}`]: '0x30 1800x5' },
    ...{
      fires: 20,
      quiet: 32,
      summary: 'kdr has written no new metrics for 10 min, so that no other alert of kdr can fire',
    },
  },
  {
    alert: 'KafkaBrokerDown',
    source: 'jmx',
    series: { [`${LEADERS}{instance="a"}`]: '5x40', [`${LEADERS}{instance="b"}`]: '5x9 stale _x9 5x20' },
    ...{ fires: 15, quiet: 25, summary: FEWER },
  },
  {
    alert: 'KafkaBrokerDown',
    source: 'kafka-exporter',
    series: { kafka_brokers: '3x4 2x9 3x20' },
    ...{ fires: 8, quiet: 18, summary: FEWER },
  },
  {
    alert: 'KafkaPartitionsOffline',
    source: 'kafka-exporter',
    series: {
      'kafka_topic_partitions{topic="orders"}': '1x40',
      'kafka_topic_partition_leader{topic="orders",partition="0"}': '1x4 stale _x9 1x20',
    },
    ...{ fires: 10, quiet: 18, summary: '1 partitions have no leader: clients cannot use them' },
  },
  {
    alert: 'KafkaUnderReplicated',
    source: 'strimzi',
    cluster: 'inside',
    series: {
      'kafka_server_replicamanager_underreplicatedpartitions{namespace="kafka"}': '0x4 7x14 0x20',
      'kafka_server_replicamanager_underreplicatedpartitions{namespace="other"}': '9x40',
    },
    ...{ fires: 15, quiet: 25, summary: '7 partitions are under-replicated' },
  },
  {
    alert: 'KafkaDiskFilling',
    source: 'strimzi',
    cluster: 'inside',
    series: {
      'kubelet_volume_stats_available_bytes{namespace="kafka",persistentvolumeclaim="data-kafka-0"}':
        '50x4 10x14 50x20',
      'kubelet_volume_stats_capacity_bytes{namespace="kafka",persistentvolumeclaim="data-kafka-0"}': '100x40',
    },
    ...{ fires: 15, quiet: 25, labels: { persistentvolumeclaim: 'data-kafka-0' }, summary: 'data-kafka-0 is 90% full' },
  },
  {
    alert: 'KafkaBackupOld',
    source: 'strimzi',
    cluster: 'inside',
    series: { 'kube_cronjob_status_last_successful_time{namespace="kafka",cronjob="kdr-backup"}': '0x90 5400x30' },
    ...{ fires: 75, quiet: 95, summary: 'The last complete backup of Kafka is 1h 15m 0s old' },
  },
  {
    // The pod that measures does not see a folder with backups.
    alert: 'KafkaBackupOld',
    source: 'kdr',
    cluster: 'folder',
    series: { 'kube_cronjob_status_last_successful_time{namespace="kafka",cronjob="kdr-backup"}': '0x90 5400x30' },
    ...{ fires: 75, quiet: 95, summary: 'The last complete backup of Kafka is 1h 15m 0s old' },
  },
  {
    alert: 'KdrBlind',
    source: 'kdr',
    cluster: 'folder',
    series: {
      'kdr_unseen{cluster="folder",what="backups"}': '1x40',
      'kdr_unseen{cluster="folder",what="partitions"}': '0x4 1x15 0x20',
    },
    ...{ fires: 18, quiet: 25, labels: { what: 'partitions' }, summary: 'kdr cannot see partitions' },
  },
  {
    alert: 'KdrStoppedAsking',
    source: 'kdr',
    cluster: 'folder',
    series: { 'kdr_reads_given_up{cluster="folder",broker="1",needs="disk",next="Delete it"}': '0x4 1x9 0x20' },
    ...{ fires: 10, quiet: 18, labels: { broker: '1', needs: 'disk', next: 'Delete it' } },
    summary: 'Broker 1 has left reads unanswered that need its disk. Delete it',
  },
  {
    alert: 'KafkaMirrorBehind',
    source: 'kdr',
    cluster: 'east',
    series: { 'kdr_protect_mirror_lag_seconds{cluster="west",pair="shop"}': '1x4 90x9 1x20' },
    ...{ fires: 10, quiet: 18, summary: 'The standby is 1m 30s behind' },
  },
  {
    alert: 'KafkaMirrorBehind',
    source: 'jmx',
    cluster: 'west',
    series: { 'kdr_mirror_lag_seconds{cluster="west",pair="shop"}': '1x4 stale _x9 1x20' },
    ...{ fires: 10, quiet: 18, summary: 'The lag of the mirror is not known: no heartbeat is seen on the standby' },
  },
  {
    alert: 'KafkaBookmarksOld',
    source: 'kdr',
    cluster: 'east',
    series: { 'kdr_bookmarks_age_seconds{cluster="east",pair="shop"}': '3x4 600x14 3x20' },
    ...{ fires: 18, quiet: 25, summary: 'The bookmarks on the standby are 10m 0s old' },
  },
  {
    alert: 'KafkaStandbyUnready',
    source: 'kdr',
    cluster: 'east',
    series: { 'kdr_readiness_check{cluster="east",check="mirror-topics",severity="high",result="fail"}': '1x20 stale' },
    ...{
      fires: 18,
      quiet: 25,
      labels: { check: 'mirror-topics' },
      summary: 'The check mirror-topics of the standby fails',
    },
  },
]

const VARIANTS = ['inside', 'outside', 'folder'].flatMap((cluster) =>
  ['kdr', 'jmx', 'kafka-exporter', 'strimzi'].map((source) => [source, cluster] as const),
)

describe.skipIf(noTool)('the alert rules', () => {
  it.each(VARIANTS)(
    'pass promtool\'s check with the metrics source %s and the cluster "%s"',
    async (source, cluster) => {
      const rules = await rulesFor(cluster, source)
      const { status, said } = promtool('check', 'rules', 'kdr.rules.yml')
      expect(status, said).toBe(0)
      expect(said).toContain(`${rules.length} rules found`)
      expect(new Set(rules.map(({ labels }) => labels['cluster']))).toEqual(new Set([cluster]))
    },
  )

  it.each(VARIANTS)(
    'fire if no backup ever succeeded, with the metrics source %s and the cluster "%s"',
    async (source, cluster) => {
      const rules = await rulesFor(cluster, source)
      const summaries = {
        KafkaBackupOld: 'No complete backup of Kafka is known',
        KafkaBackupUnverified: 'No backup of Kafka is known to be intact',
      }
      const expected = Object.entries(summaries).map(([alertname, summary]) => {
        const rule = rules.find(({ alert }) => alert === alertname)
        return {
          eval_time: '15m',
          alertname,
          exp_alerts: [{ exp_labels: rule?.labels, exp_annotations: { ...rule?.annotations, summary } }],
        }
      })
      // Another cluster has backups, which must not count.
      const others = [
        'kube_cronjob_status_last_successful_time{namespace="other",cronjob="kdr-backup"}',
        'kdr_backup_timestamp_seconds{cluster="other"}',
      ]
      const tests = [
        {
          interval: '1m',
          input_series: others.map((series) => ({ series, values: '0+60x20' })),
          alert_rule_test: expected,
        },
      ]
      writeFileSync(
        join(kdr.home, 'test.yml'),
        stringify({ rule_files: ['kdr.rules.yml'], evaluation_interval: '1m', tests }),
      )
      const { status, said } = promtool('test', 'rules', 'test.yml')
      expect(status, said).toBe(0)
    },
  )

  it.each(CASES)(
    'fire and clear $alert with the metrics source $source',
    async ({ alert, source, cluster = 'outside', series, fires, quiet, labels = {}, summary }) => {
      const rule = (await rulesFor(cluster, source)).find((each) => each.alert === alert)
      const firing = { exp_labels: { ...rule?.labels, ...labels }, exp_annotations: { ...rule?.annotations, summary } }
      const times = [
        { eval_time: '3m', alertname: alert, exp_alerts: [] },
        { eval_time: `${fires}m`, alertname: alert, exp_alerts: [firing] },
        { eval_time: `${quiet}m`, alertname: alert, exp_alerts: [] },
      ]
      const input = Object.entries(series).map(([name, values]) => ({ series: name, values }))
      const tests = [{ interval: '1m', input_series: input, alert_rule_test: times }]
      writeFileSync(
        join(kdr.home, 'test.yml'),
        stringify({ rule_files: ['kdr.rules.yml'], evaluation_interval: '1m', tests }),
      )
      const { status, said } = promtool('test', 'rules', 'test.yml')
      expect(status, said).toBe(0)
    },
  )
})
