// Formats the commands of Kafka's own tools that tasks show to the operator, and Kafka's refusals for error messages.

import { joinTruncatedBy } from '../judgement/findings.ts'
import { buildGroupResetCall, listGroupTools } from '../model/kafka-tools.ts'
import type { Survey } from '../model/survey.ts'
import type { TopicPartition } from '../ports/kafka.ts'
import type { PlatformCommands } from '../ports/platform.ts'

type ToolPartitions = readonly (TopicPartition & { readonly replicas?: readonly number[] })[]

/** Returns the command that assigns these replicas, in this order. */
export const formatReassignCommand = (
  commands: PlatformCommands,
  partitions: ToolPartitions,
  // The tool needs --additional while any reassignment runs.
  action: '--execute' | '--execute --additional' | '--cancel' = '--execute',
): string =>
  commands.kafka('kafka-reassign-partitions', [...action.split(' '), '--reassignment-json-file', '/dev/stdin'], {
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

/**
 * Returns the command that sets a consumer group to these offsets, with one call for each topic and offset. It avoids
 * `--from-file`: the tool reads that file twice, so with a pipe in its place it sets nothing and still exits 0.
 */
export const formatResetOffsetsCommand = (
  commands: PlatformCommands,
  {
    offsets,
    ...group
  }: Parameters<typeof buildGroupResetCall>[0] & {
    readonly offsets: readonly (TopicPartition & { readonly offset: bigint })[]
  },
  now: Survey | null = null,
): string => {
  const named = listSurveyedStreamsGroups(now).includes(group.group) ? ({ ...group, isStreams: true } as const) : group
  const calls = [...Map.groupBy(offsets, ({ topic, offset }) => `${topic} ${offset}`).values()].flatMap((alike) => {
    const [first] = alike
    if (first === undefined) return []
    const partitions = `${first.topic}:${alike.map(({ partition }) => partition).join(',')}`
    return commands.kafka(...buildGroupResetCall(named, [partitions], '--to-offset', `${first.offset}`))
  })
  return calls.join(' && ')
}

/** Lists the groups of the streams protocol, as far as the survey shows them. */
export const listSurveyedStreamsGroups = (now: Survey | null): readonly string[] =>
  now?.rights.known && now.rights.value.groups.known
    ? [...now.rights.value.groups.value].flatMap(([group, { isStreams }]) => (isStreams ? group : []))
    : []

/** Returns the commands that describe all groups, with a tool for each protocol that the survey shows. */
export const formatDescribeGroupsCommands = (
  commands: PlatformCommands,
  now: Survey | null,
  ...flags: readonly string[]
) =>
  listGroupTools(listSurveyedStreamsGroups(now).length > 0).map((tool) =>
    commands.kafka(tool, ['--describe', '--all-groups', ...flags]),
  )

/** Formats Kafka's errors, each with the name of the partition or topic that it has refused. */
export const describeKafkaRefusals = (refused: Iterable<readonly [string, string]>, limit?: number): string =>
  joinTruncatedBy([...refused], ([name, error]) => `${name}: ${error}`, limit)
