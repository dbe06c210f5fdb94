// The metrics of a cluster: what the alert rules of kdr readiness install watch, and the result of each check. What could not be seen
// has no value: kdr_unseen names it, and an alert rule watches that, too.

import { brokerStatus } from '../../../judgement/diagnosis/status.ts'
import type { Facts } from '../../../judgement/readiness/check.ts'
import type { Judged } from '../../../judgement/readiness/readiness.ts'
import type { GroupProgress } from '../../../model/groups.ts'
import type { Known } from '../../../model/known.ts'
import { minIsrOf } from '../../../model/partitions.ts'
import type { Metric, Sample } from './exposition.ts'

interface Input {
  readonly cluster: string
  readonly facts: Facts
  readonly judged: readonly Judged[]
  readonly groups: Known<readonly GroupProgress[]>
}

const seconds = (at: number): number => Math.floor(at / 1000)

const partitionsOf = ({ survey: { partitions } }: Facts) => {
  if (!partitions.known) return null
  const counts = { all: partitions.value.size, under: 0, offline: 0, refusing: 0 }
  for (const row of partitions.value.rows()) {
    const minIsr = minIsrOf(partitions.value, row)
    if (row.isr.length < row.replicas.length) counts.under += 1
    if (row.leader < 0) counts.offline += 1
    if (minIsr.known && row.isr.length < minIsr.value) counts.refusing += 1
  }
  return counts
}

/** Records that each group has not read yet, by topic. A partition without a leader has an alert of its own. */
const lagOf = ({ group, partitions }: GroupProgress) => {
  const topics = new Map<string, number>()
  for (const { topic, committed, end } of partitions) if (end !== null) topics.set(topic, (topics.get(topic) ?? 0) + Math.max(0, Number(end - committed)))
  return Array.from(topics, ([topic, records]) => ({ group, topic, records }))
}

export const metricsOf = ({ cluster, facts, judged, groups }: Input): readonly Metric[] => {
  const { survey, backups, drills, drillsUnseen } = facts
  const one = (value: number | null | undefined, labels: Sample['labels'] = {}): readonly Sample[] =>
    value === null || value === undefined ? [] : [{ labels: { cluster, ...labels }, value }]
  const brokers = survey.brokers.known ? survey.brokers.value : []
  const status = brokers.map(({ id }) => ({ broker: String(id), ...brokerStatus(survey, id) }))
  const partitions = partitionsOf(facts)
  const dirs = brokers.flatMap(({ id, logDirs }) => (logDirs.known ? logDirs.value.map((dir) => ({ broker: String(id), ...dir })) : []))
  const unseen = [
    ...(survey.brokers.known ? [] : ['brokers']),
    ...status.flatMap(({ broker, status: is }) => (is === 'unknown' ? [`broker ${broker}`] : [])),
    ...(partitions === null ? ['partitions'] : []),
    ...(groups.known ? [] : ['consumer lag']),
    ...(backups.known ? [] : ['backups']),
  ]
  return [
    { name: 'kdr_look_timestamp_seconds', help: 'When kdr last looked at the cluster.', samples: one(seconds(survey.takenAt)) },
    { name: 'kdr_unseen', help: '1 for each thing that kdr could not see.', samples: unseen.flatMap((what) => one(1, { what })) },
    {
      name: 'kdr_broker_up',
      help: '1 if the broker runs, is registered and answers, else 0.',
      samples: status.flatMap(({ broker, status: is }) => (is === 'unknown' ? [] : one(is === 'up' ? 1 : 0, { broker }))),
    },
    { name: 'kdr_partitions', help: 'Partitions of the cluster.', samples: one(partitions?.all) },
    { name: 'kdr_partitions_under_replicated', help: 'Partitions with a replica that is not in sync.', samples: one(partitions?.under) },
    { name: 'kdr_partitions_offline', help: 'Partitions without a leader.', samples: one(partitions?.offline) },
    { name: 'kdr_partitions_under_min_isr', help: 'Partitions that refuse writes with acks=all.', samples: one(partitions?.refusing) },
    {
      name: 'kdr_disk_used_ratio',
      help: 'Used share of the disk of a log directory, 0 to 1.',
      samples: dirs.flatMap(({ broker, path, usableBytes, totalBytes }) =>
        usableBytes === null || totalBytes === null || totalBytes === 0 ? [] : one(Number((1 - usableBytes / totalBytes).toFixed(4)), { broker, path }),
      ),
    },
    {
      name: 'kdr_consumer_lag_records',
      help: 'Records of a topic that a consumer group has not read yet.',
      samples: groups.known ? groups.value.flatMap(lagOf).flatMap(({ group, topic, records }) => one(records, { group, topic })) : [],
    },
    {
      name: 'kdr_backup_timestamp_seconds',
      help: 'When the last complete backup of the cluster began; 0 if there is none.',
      samples: backups.known ? one(seconds(backups.value.last?.at ?? 0)) : [],
    },
    {
      name: 'kdr_backup_verified_timestamp_seconds',
      help: 'When a backup of the cluster was last found intact; 0 if never.',
      samples: backups.known ? one(backups.value.verified?.outcome === 'intact' ? seconds(backups.value.verified.at) : 0) : [],
    },
    {
      name: 'kdr_drill_timestamp_seconds',
      help: 'When the scenario was last drilled; 0 if never.',
      samples: drillsUnseen === undefined ? drills.flatMap(({ scenario, last }) => one(seconds(last ?? 0), { scenario })) : [],
    },
    {
      name: 'kdr_readiness_check',
      help: 'Always 1; the label result has pass, fail, unknown or accepted.',
      samples: judged.flatMap(({ id, severity, result, accepted }) => one(1, { check: id, severity, result: accepted ? 'accepted' : result.toLowerCase() })),
    },
  ]
}
