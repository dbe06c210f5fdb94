import { joinTruncatedBy } from '../../judgement/findings.ts'
import type { TopicPartition } from '../../ports/kafka.ts'
import type { ClientSettings } from '../../ports/kafka-backup.ts'
import type { PlatformCommands } from '../../ports/platform.ts'

type ToolPartitions = readonly (TopicPartition & { readonly replicas?: readonly number[] })[]

/** The command that assigns these replicas, in this order. */
export const formatReassignCommand = (
  commands: PlatformCommands,
  partitions: ToolPartitions,
  action: '--execute' | '--cancel' = '--execute',
): string =>
  commands.kafka('kafka-reassign-partitions', [action, '--reassignment-json-file', '/dev/stdin'], {
    version: 1,
    partitions,
  })

export const formatElectionCommand = (
  commands: PlatformCommands,
  type: 'preferred' | 'unclean',
  elected: ToolPartitions,
): string => {
  const partitions = elected.map(({ topic, partition }) => ({ topic, partition }))
  return commands.kafka('kafka-leader-election', ['--election-type', type, '--path-to-json-file', '/dev/stdin'], {
    version: 1,
    partitions,
  })
}

export const formatUnderReplicatedCommand = (commands: PlatformCommands): string =>
  commands.kafka('kafka-topics', ['--describe', '--under-replicated-partitions'])

/** The command that sets a consumer group to these offsets. */
export const formatResetOffsetsCommand = (
  commands: PlatformCommands,
  {
    group,
    offsets,
  }: { readonly group: string; readonly offsets: readonly (TopicPartition & { readonly offset: bigint })[] },
): string => {
  const lines = offsets.map(({ topic, partition, offset }) => `${topic},${partition},${offset}`)
  return commands.kafka(
    'kafka-consumer-groups',
    ['--reset-offsets', '--group', group, '--from-file', '/dev/stdin', '--execute'],
    lines,
  )
}

/** The command that changes settings; null removes one. */
export const formatAlterConfigCommand = (
  commands: PlatformCommands,
  { type, name }: { readonly type: 'broker' | 'topic' | ClientSettings['type']; readonly name: string },
  changes: Readonly<Record<string, string | null>>,
): string => {
  const set = Object.entries(changes).flatMap(([key, value]) =>
    value === null ? [] : [`${key}=${value.includes(',') ? `[${value}]` : value}`],
  )
  const unset = Object.entries(changes).flatMap(([key, value]) => (value === null ? [key] : []))
  const how = [
    ...(set.length > 0 ? ['--add-config', set.join(',')] : []),
    ...(unset.length > 0 ? ['--delete-config', unset.join(',')] : []),
  ]
  return commands.kafka('kafka-configs', [
    '--alter',
    '--entity-type',
    type.endsWith('s') ? type : `${type}s`,
    '--entity-name',
    name,
    ...how,
  ])
}

/** Kafka's errors, by the names of the partitions or topics that it has refused. */
export const describeKafkaRefusals = (refused: Iterable<readonly [string, string]>, limit?: number): string =>
  joinTruncatedBy([...refused], ([name, error]) => `${name}: ${error}`, limit)
