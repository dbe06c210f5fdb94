// The contents of a cluster for a restore or a verification: topics with their settings and offsets, ACLs and quotas as
// keys that can be compared, and how far the consumer groups have read.
import { errorMessage } from '../errors.ts'
import {
  type AccessAndGroups,
  type ClusterContents,
  type GroupProgress,
  type OffsetExtent,
  type TopicContents,
  toAclKey,
  toBrokerSettingKey,
  toQuotaKeys,
  toScramUserKey,
} from '../model/contents.ts'
import { type Known, known, mapKnown, unknown } from '../model/known.ts'
import { formatPartition, PartitionMap } from '../model/partitions.ts'
import type { GroupOffsets, TopicMetadata } from '../ports/kafka-backup.ts'
import type { ReadPorts } from '../ports/world.ts'
import { createLeaderOffsetReader, LIST_OFFSETS_CHUNK_SIZE } from './replica-details.ts'

/** Broker settings that limit what a topic may have. */
const BROKER_DEFAULT_KEYS: readonly string[] = [
  'log.message.timestamp.difference.max.ms',
  'log.message.timestamp.before.max.ms',
  'log.message.timestamp.after.max.ms',
  'authorizer.class.name',
  'log.cleanup.policy',
  'log.retention.ms',
  'log.retention.minutes',
  'log.retention.hours',
  'log.retention.bytes',
  'message.max.bytes',
  'compression.zstd.level',
  'log.message.downconversion.enable',
  'min.insync.replicas',
]

/** How many brokers are asked for their settings, because one of them may be down. */
const MAX_BROKERS_ASKED = 3

type ContentsPorts = Pick<ReadPorts, 'kafka' | 'backup'>

const UNANSWERED_OFFSET = unknown<never>('no answer', 'ListOffsets')

const toExtent = (start: Known<bigint> = UNANSWERED_OFFSET, end: Known<bigint> = UNANSWERED_OFFSET): Known<OffsetExtent> =>
  start.known ? mapKnown(end, (value) => ({ start: start.value, end: value })) : start

/** For all partitions of these topics, in order. */
const readExtents = async ({ kafka }: ContentsPorts, topics: readonly TopicMetadata[], signal: AbortSignal): Promise<readonly Known<OffsetExtent>[]> => {
  const all = topics.flatMap(({ name, partitions }) => partitions.map(({ partition, leader }) => ({ topic: name, partition, leader })))
  const listOffsets = createLeaderOffsetReader(kafka, signal)
  const extents: Known<OffsetExtent>[] = []
  for (let from = 0; from < all.length; from += LIST_OFFSETS_CHUNK_SIZE) {
    const at = all.slice(from, from + LIST_OFFSETS_CHUNK_SIZE)
    const [starts, ends] = await Promise.all([listOffsets('log-start', at), listOffsets('high-watermark', at)])
    for (const index of at.keys()) extents.push(toExtent(starts[index]?.offset, ends[index]?.offset))
  }
  return extents
}

/** `topicNames`: the topics to read, as far as they exist; null: all. `onPartitionCount` is called before kdr asks about their partitions. */
export const readClusterContents = async (
  ports: ContentsPorts,
  topicNames: readonly string[] | null,
  signal: AbortSignal,
  onPartitionCount: (partitions: number) => void,
): Promise<ClusterContents> => {
  const { topics, brokers, complete } = await ports.backup.topics(topicNames, signal)
  onPartitionCount(topics.reduce((sum, { partitions }) => sum + partitions.length, 0))
  const names = topics.map(({ name }) => name)
  const [extents, overrides, defaults] = await Promise.all([
    readExtents(ports, topics, signal),
    ports.backup.topicOverrides(names, signal),
    ports.kafka.configs(
      'broker',
      brokers.slice(0, MAX_BROKERS_ASKED).map(({ id }) => String(id)),
      BROKER_DEFAULT_KEYS,
      signal,
    ),
  ])
  const contents = new Map<string, TopicContents>()
  let next = 0
  for (const { name, partitions } of topics) {
    const [{ replicas } = { replicas: [] }] = partitions
    contents.set(name, {
      partitions: extents.slice(next, next + partitions.length),
      replicationFactor: replicas.length,
      overrides: overrides.get(name) ?? unknown('no answer', 'DescribeConfigs'),
    })
    next += partitions.length
  }
  return {
    brokers: brokers.length,
    topics: contents,
    complete,
    defaults: [...defaults.values()].find(({ known: seen }) => seen) ?? [...defaults.values()][0] ?? unknown('no broker answers', 'DescribeConfigs'),
  }
}

const toGroupContents = (groups: readonly GroupOffsets[]) =>
  new Map(
    groups.map(({ group, state, offsets }) => [
      group,
      { state, offsets: new PartitionMap(offsets.map((row) => [row, { offset: row.offset, metadata: row.metadata }])) },
    ]),
  )

export const readAccessAndGroups = async ({ backup }: Pick<ReadPorts, 'backup'>, signal: AbortSignal): Promise<AccessAndGroups> => {
  const orUnknown = async <T>(read: Promise<Known<T>>, by: string): Promise<Known<T>> => read.catch((error: unknown) => unknown(errorMessage(error), by))
  const [acls, quotas, users, settings, groups] = await Promise.all([
    backup.acls(signal),
    backup.quotas(signal),
    orUnknown(backup.scramUsers(signal), 'DescribeUserScramCredentials'),
    orUnknown(backup.brokerSettings(signal), 'DescribeConfigs'),
    backup.groupOffsets(null, signal).then(
      (all): AccessAndGroups['groups'] => known(toGroupContents(all), 'OffsetFetch'),
      (error): AccessAndGroups['groups'] => unknown(errorMessage(error), 'OffsetFetch'),
    ),
  ])
  return {
    acls: mapKnown(acls, (all) => new Set(all.map(toAclKey))),
    quotas: mapKnown(quotas, (all) => new Set(all.flatMap(toQuotaKeys))),
    users: mapKnown(users, (all) => new Set(all.flatMap(({ user, mechanisms }) => mechanisms.map((each) => toScramUserKey(user, each))))),
    settings: mapKnown(
      settings,
      (all) => new Set(all.flatMap(({ broker, configs }) => Object.entries(configs).map(([key, value]) => toBrokerSettingKey(broker, key, value)))),
    ),
    groups,
  }
}

/** Reads the committed offsets first: a group that reads on never looks as if it were beyond the end. */
export const readGroupProgress = async ({ backup, kafka }: Pick<ReadPorts, 'backup' | 'kafka'>, signal: AbortSignal): Promise<readonly GroupProgress[]> => {
  const groups = await backup.groupOffsets(null, signal)
  const partitions = new Map(
    groups.flatMap(({ offsets }) => offsets.map(({ topic, partition }) => [formatPartition({ topic, partition }), { topic, partition }])),
  )
  const answers = partitions.size === 0 ? [] : await kafka.offsets({ ask: 'high-watermark' }, [...partitions.values()], signal)
  const ends = new Map(answers.map((answer) => [formatPartition(answer), answer.offset]))
  return groups.map(({ group, state, offsets }) => ({
    group,
    state,
    partitions: offsets.map(({ topic, partition, offset }) => {
      const end = ends.get(formatPartition({ topic, partition }))
      return { topic, partition, committed: offset, end: end?.known === true ? end.value : null }
    }),
  }))
}
