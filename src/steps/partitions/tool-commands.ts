import type { PlatformCommands } from '../../ports/platform.ts'

interface ToolPartitionEntry {
  readonly topic: string
  readonly partition: number
  /** The replicas to assign. */
  readonly replicas?: readonly number[]
}

/** `option` is the command's option for the file name. */
export const formatPartitionsCommand = (
  commands: PlatformCommands,
  tool: string,
  args: readonly string[],
  option: string,
  partitions: readonly ToolPartitionEntry[],
): string => commands.kafka(tool, [...args, option, '/dev/stdin'], { version: 1, partitions })

/** The command that assigns these replicas, in this order. */
export const formatReassignCommand = (commands: PlatformCommands, partitions: readonly Required<ToolPartitionEntry>[]): string =>
  formatPartitionsCommand(commands, 'kafka-reassign-partitions', ['--execute'], '--reassignment-json-file', partitions)

/** The command that sets a consumer group to these offsets. */
export const formatResetOffsetsCommand = (
  commands: PlatformCommands,
  { group, offsets }: { readonly group: string; readonly offsets: readonly { readonly topic: string; readonly partition: number; readonly offset: bigint }[] },
): string =>
  commands.kafka(
    'kafka-consumer-groups',
    ['--reset-offsets', '--group', group, '--from-file', '/dev/stdin', '--execute'],
    offsets.map(({ topic, partition, offset }) => `${topic},${partition},${offset}`),
  )

/** The command that changes settings; null removes one. */
export const formatAlterConfigCommand = (
  commands: PlatformCommands,
  { type, name }: { readonly type: 'broker' | 'topic'; readonly name: string },
  changes: Readonly<Record<string, string | null>>,
): string => {
  const set = Object.entries(changes).flatMap(([key, value]) => (value === null ? [] : [`${key}=${value.includes(',') ? `[${value}]` : value}`]))
  const unset = Object.entries(changes).flatMap(([key, value]) => (value === null ? [key] : []))
  const how = [...(set.length > 0 ? ['--add-config', set.join(',')] : []), ...(unset.length > 0 ? ['--delete-config', unset.join(',')] : [])]
  return commands.kafka('kafka-configs', ['--alter', '--entity-type', `${type}s`, '--entity-name', name, ...how])
}
